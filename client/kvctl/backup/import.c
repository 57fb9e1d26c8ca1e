/* client/kvctl/backup/import.c - `import`: puts keys and values from a file.
 *
 * A small file is collected, and written as one transaction (import_unit.h). For any
 * other, puts are pipelined. After a failure, kvctl prints the number of lines before
 * the first incomplete put, from which --skip resumes. Two puts of one key are never in
 * flight together, so the last value in the file wins. A backup is recognized by its
 * first bytes and passed to import_backup.c.
 *
 * The dump of another store is read to its end before its first put. If a tool has
 * decoded its base64, only a later string may show that, and the earlier ones would be
 * stored wrongly. */
#include <errno.h>
#include <fcntl.h>
#include <iconv.h>
#include <poll.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/backup/commands.h"
#include "client/kvctl/backup/import_unit.h"
#include "client/kvctl/backup/restore.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/fence.h"
#include "client/kvctl/core/loop.h"
#include "common/io/monotonic.h"
#include "common/util/parse.h"

enum {
    IO_OBJECT_MAX = 8 * 1024 * 1024, /* A value of 1 MiB, each byte as \u00XX. */
    IO_SHOW_LINES = 16,              /* Objects between progress updates. */
    IO_BUFFER_BYTES = 64 * 1024,
    IO_TEXT_BYTES = IO_BUFFER_BYTES * 3 / 2, /* The buffer's UTF-16 as UTF-8. */
    IO_BUCKETS = 4096,
    IO_COLLECT_MS = 1000, /* The time in which a pipe must end to be one unit. */
    IO_KEY_SHOWN = 80,    /* Bytes of a key in a message. */
};

/* ---- puts in flight ---- */

struct import;

struct import_slot {
    struct import *im;
    uint64_t line;   /* First line of the put's object; 0 if the slot is free. */
    uint64_t resume; /* Line from which to read that object again. */
    uint64_t hash;   /* Hash of the key. */
    struct import_slot *next; /* In its bucket, or in the free list. */
    struct window_ticket ticket;
};

/* The keys that are skipped for one reason, which makes the import fail. */
struct import_skipped {
    uint64_t count;
    const char *first; /* Names the first key and its line. */
};

struct import {
    struct ctl *ctl;
    uv_loop_t *loop;
    struct kv_request put; /* Options common to all puts, such as a fence. */
    const char *name;      /* The file's name, for messages. */
    int file;
    uint64_t file_bytes; /* 0: unknown. */
    uint8_t *raw;        /* Input that is not decoded yet. */
    size_t raw_len;
    bool is_utf16;
    iconv_t to_utf8; /* Open if is_utf16. */
    char *text;      /* Decoded input, parsed up to text_at. */
    size_t text_at;
    size_t text_end;
    uint64_t bytes_read;
    struct objects objects;
    struct record record;
    struct held held;
    /* Line from which to read the current object again; 0 once its put has started. */
    uint64_t current_resume;
    struct kv_bytes prefix;
    struct unit unit;
    bool is_pipelined;       /* The input is no unit. */
    uint32_t unit_started;   /* The collected records whose puts have started. */
    uint64_t collect_end_ms; /* 0: no limit. */
    struct updates updates;
    struct {
        uint64_t elsewhere; /* Keys outside the prefix. */
        struct import_skipped leased, too_long, filters;
    } left;
    bool is_foreign; /* The input is a dump of another store. */
    bool is_partial; /* The dump is marked as incomplete. */
    bool is_backup;
    struct flight flight;
    bool is_ended;   /* No more objects are read. */
    bool is_dropped; /* Puts in flight are abandoned. */
    bool is_refused; /* The whole file was rejected. */
    int status;      /* Exit status of the first failure. */
    struct ctl_progress progress;
    struct import_lost {
        uint64_t count;
        uint64_t line; /* First line with this loss. */
    } lost[RECORD_LOSSES];
    struct import_slot slots[FLIGHT_PUTS_MAX];
    uint32_t slots_count; /* Of those that have been used. */
    struct import_slot *free;
    struct import_slot *buckets[IO_BUCKETS]; /* The occupied slots, by hash. */
};

/* Returns the number of leading lines that are certainly imported. */
static uint64_t lines_done(const struct import *im)
{
    uint64_t least =
        im->current_resume != 0 ? im->current_resume : objects_lines(&im->objects) + 1;

    /* A dump that has not passed its check must be checked again as a whole. */
    if (im->is_foreign && im->held.taken == 0) {
        return im->objects.skip;
    }
    if (im->unit_started < im->unit.count) {
        least = KV_MIN(least, im->unit.records[im->unit_started].resume);
    }
    if (im->held.resume != 0) {
        least = KV_MIN(least, im->held.resume);
    }
    for (uint32_t i = 0; i < im->slots_count; i++) {
        if (im->slots[i].line != 0 && im->slots[i].resume < least) {
            least = im->slots[i].resume;
        }
    }
    return least - 1;
}

/* Stops reading, and reports the failure if it is the first. */
static void line_wrong(struct import *im, int status, uint64_t line, const char *why)
{
    im->is_ended = true;
    if (im->status == CTL_OK) {
        ctl_progress_end(&im->progress);
        im->status = ctl_fail(status, "%s: line %llu: %s", im->name,
                              (unsigned long long)line, why);
    }
}

static int failure_status(const struct kv_result *r)
{
    if (r->outcome == KV_UNKNOWN) {
        return CTL_UNKNOWN;
    }
    switch (r->error) {
    case KV_ERR_CONNECT:
        return CTL_CONNECT;
    case KV_ERR_DENIED:
        return CTL_AUTH;
    case KV_ERR_BAD_REQUEST:
        return CTL_USAGE;
    default:
        return CTL_REFUSED;
    }
}

/* Returns the link to the occupied slot with this hash, or the NULL link that ends its
 * bucket. */
static struct import_slot **slot_find(struct import *im, uint64_t hash)
{
    struct import_slot **link = &im->buckets[hash % IO_BUCKETS];

    while (*link != NULL && (*link)->hash != hash) {
        link = &(*link)->next;
    }
    return link;
}

static void on_put(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct import_slot *slot = ctx;
    struct import *im = slot->im;

    (void)client;
    flight_end(&im->flight, slot->ticket, r);
    uv_stop(im->loop); /* Lets the caller of uv_run() check its condition. */
    if (r->error == 0) {
        *slot_find(im, slot->hash) = slot->next;
        *slot = (struct import_slot){.next = im->free};
        im->free = slot;
        return;
    }
    /* The slot stays occupied, so that lines_done() excludes this line. */
    line_wrong(im, failure_status(r), slot->line, ctl_advice(im->ctl, r->text));
}

static uint64_t hash_of(struct kv_view key)
{
    const uint8_t *p = key.data;
    uint64_t hash = 14695981039346656037u;

    for (size_t i = 0; i < key.len; i++) {
        hash = (hash ^ p[i]) * 1099511628211u;
    }
    return hash;
}

/* Checks for signals. The first stops reading and waits for the puts in flight; the
 * second abandons them. */
static void import_look(struct import *im)
{
    int signal = ctl_loop_signal(im->ctl);

    if (signal != 0) {
        im->is_dropped = im->ctl->ended_by != 0; /* A second signal. */
        im->ctl->ended_by = signal;
        im->is_ended = true;
        if (im->status == CTL_OK) {
            im->status = CTL_UNKNOWN;
        }
    }
}

/* Waits until the window has room and no put of this key is in flight. Returns false if
 * a failure or a signal ends the import meanwhile. */
static bool room_wait(struct import *im, uint64_t hash)
{
    while (!im->is_ended) {
        if (*slot_find(im, hash) == NULL && flight_admit(&im->flight)) {
            return true;
        }
        (void)uv_run(im->loop, UV_RUN_ONCE);
        import_look(im);
    }
    return false;
}

static struct import_slot *slot_take(struct import *im)
{
    struct import_slot *slot = im->free;

    if (slot == NULL) {
        KV_ASSERT(im->slots_count < KV_ARRAY_COUNT(im->slots));
        return &im->slots[im->slots_count++];
    }
    im->free = slot->next;
    return slot;
}

static void lost_count(struct import *im, const struct record *r)
{
    for (uint32_t i = 0; i < RECORD_LOSSES; i++) {
        if ((r->lost & 1u << i) == 0) {
            continue;
        }
        if (im->lost[i].count == 0) {
            im->lost[i].line = r->line;
        }
        im->lost[i].count++;
    }
}

/* Returns false if the import has ended instead. */
static bool put_start(struct import *im, const struct record *r)
{
    struct kv_request request = kv_with_ttl(im->put, r->ttl_ms);
    uint64_t hash = hash_of(r->key);
    struct import_slot *slot;
    int rc;

    if (!room_wait(im, hash)) {
        return false;
    }
    slot = slot_take(im);
    request.key = r->key;
    request.value = r->value;
    rc = update_start(&im->updates, im->ctl->client, request, on_put, slot);
    while (rc == KV_ERR_BUSY && im->flight.puts > 0 && !im->is_ended) {
        (void)uv_run(im->loop, UV_RUN_ONCE); /* The connection to a node is full. */
        import_look(im);
        if (!im->is_ended) {
            rc = update_start(&im->updates, im->ctl->client, request, on_put, slot);
        }
    }
    if (rc != 0) { /* Only the first failure is reported. */
        line_wrong(im, CTL_DATA, r->line, kv_last_error(im->ctl->client));
        return false;
    }
    *slot = (struct import_slot){.im = im,
                                 .line = r->line,
                                 .resume = r->resume,
                                 .hash = hash,
                                 .ticket = flight_begin(&im->flight, &request)};
    *slot_find(im, hash) = slot;
    lost_count(im, r);
    return true;
}

/* ---- the unit ---- */

/* Gives up on one transaction, and starts the puts of the collected records. */
static void pipeline_begin(struct import *im)
{
    im->is_pipelined = true;
    im->collect_end_ms = 0;
    while (im->unit_started < im->unit.count &&
           put_start(im, &im->unit.records[im->unit_started])) {
        im->unit_started++;
    }
}

static void record_put(struct import *im)
{
    if (!im->is_pipelined && unit_add(&im->unit, &im->record)) {
        /* A stream may never end, and its keys must not wait for that. */
        if (im->file_bytes == 0 && im->unit.count == 1) {
            im->collect_end_ms = monotonic_ms() + IO_COLLECT_MS;
        }
        im->current_resume = 0;
        return;
    }
    pipeline_begin(im);
    if (put_start(im, &im->record)) {
        im->current_resume = 0;
    }
}

static void unit_end(struct import *im)
{
    const struct kv_result *failure = NULL;

    ctl_progress_end(&im->progress);
    im->progress.shown_ms = 0;
    im->status = unit_write(&im->unit, &im->updates, &im->put, &failure);
    im->is_dropped = im->ctl->ended_by != 0;
    if (im->status != CTL_OK) {
        return;
    }
    if (failure == NULL) {
        while (im->unit_started < im->unit.count) {
            lost_count(im, &im->unit.records[im->unit_started++]);
        }
    } else if (unit_failure_needs_puts(&im->updates, failure)) {
        im->is_ended = false;
        pipeline_begin(im);
    } else {
        im->status = ctl_fail(failure_status(failure), "%s: %s", im->name,
                              ctl_advice(im->ctl, failure->text));
    }
    kv_result_free(failure);
}

static void skipped_count(struct import *im, struct import_skipped *skipped)
{
    const struct record *r = &im->record;
    struct kv_view shown =
        kv_mem(r->key.data, KV_MIN(r->key.len, (size_t)IO_KEY_SHOWN));

    if (skipped->count == 0) {
        skipped->first =
            ctl_text(im->ctl, "\"%s%s\" in line %llu", ctl_escape(im->ctl, shown),
                     shown.len < r->key.len ? "..." : "", (unsigned long long)r->line);
    }
    skipped->count++;
}

/* Returns true if the record is skipped, and counts the reason. */
static bool record_is_left(struct import *im)
{
    const struct record *r = &im->record;

    if (r->key.len < im->prefix.len ||
        memcmp(r->key.data, im->prefix.data, im->prefix.len) != 0) {
        im->left.elsewhere++;
    } else if ((r->lost & RECORD_LOSS(LEASE)) != 0 &&
               !ctl_has(im->ctl, CTL_OPT_LEASED)) {
        skipped_count(im, &im->left.leased);
    } else if (r->is_long) {
        skipped_count(im, &im->left.too_long);
    } else if (filter_is_head(r->value)) {
        skipped_count(im, &im->left.filters);
    } else {
        return false;
    }
    return true;
}

/* ---- input ---- */

/* Returns a timeout for poll(). */
static int input_wait_ms(const struct import *im)
{
    uint64_t now_ms = monotonic_ms();

    if (im->collect_end_ms == 0) {
        return uv_backend_timeout(im->loop);
    }
    /* Nothing has been sent yet, so the client needs no timer. */
    return (int)(KV_MAX(im->collect_end_ms, now_ms) - now_ms);
}

/* Waits for input while the puts in flight proceed. Returns false after a failure or a
 * signal. */
static bool input_wait(struct import *im)
{
    struct pollfd fds[] = {{.fd = im->file, .events = POLLIN},
                           {.fd = uv_backend_fd(im->loop), .events = POLLIN}};

    while (fds[0].revents == 0 && !im->is_ended) {
        (void)poll(fds, 2, input_wait_ms(im));
        (void)uv_run(im->loop, UV_RUN_NOWAIT);
        import_look(im);
        if (fds[0].revents == 0 && im->collect_end_ms != 0 &&
            monotonic_ms() >= im->collect_end_ms) {
            pipeline_begin(im);
        }
    }
    return !im->is_ended;
}

/* Appends input to im->raw. Returns false at the end of the input, or if the import has
 * ended. */
static bool raw_read(struct import *im)
{
    ssize_t len = -1;

    if (!input_wait(im)) {
        return false;
    }
    do {
        len = read(im->file, im->raw + im->raw_len, IO_BUFFER_BYTES - im->raw_len);
    } while (len < 0 && errno == EINTR);
    if (len < 0) {
        im->is_ended = true;
        im->status =
            ctl_fail(CTL_DATA, "cannot read %s: %s", im->name, strerror(errno));
        return false;
    }
    im->raw_len += (size_t)len;
    im->bytes_read += (size_t)len;
    return len > 0;
}

/* Detects the file's format and encoding. Returns false if it is a backup, or after an
 * error. */
static bool input_begin(struct import *im)
{
    const char *what;

    while (im->raw_len < UTF_DETECT_BYTES && raw_read(im)) {
    }
    if (!im->is_ended && backup_has_magic(kv_mem(im->raw, im->raw_len))) {
        im->is_backup = true;
        im->is_ended = true;
        return false;
    }
    what = utf_detect(im->ctl, kv_bytes(im->raw, im->raw_len), "import");
    if (what == NULL && parse_has_utf16_mark(kv_bytes(im->raw, im->raw_len))) {
        im->to_utf8 = iconv_open("UTF-8", "UTF-16");
        im->is_utf16 = (intptr_t)im->to_utf8 != -1;
        if (!im->is_utf16) { /* glibc loads the converter from a file. */
            what = "encoded as UTF-16, which this system's iconv cannot convert; save "
                   "it as UTF-8";
        }
    }
    if (what != NULL && im->status == CTL_OK) {
        im->is_refused = true;
        im->is_ended = true;
        im->status = ctl_fail(CTL_DATA, "%s is %s", im->name, what);
    }
    return !im->is_ended;
}

/* Moves the complete characters of im->raw to im->text. Returns false after an
 * error. */
static bool raw_decode(struct import *im)
{
    size_t room = IO_TEXT_BYTES;
    char *in = (char *)im->raw;
    char *out = im->text;
    size_t rc;

    if (!im->is_utf16) {
        memcpy(im->text, im->raw, im->raw_len);
        im->text_end = im->raw_len;
        im->raw_len = 0;
        return true;
    }
    rc = iconv(im->to_utf8, &in, &im->raw_len, &out, &room);
    if (rc == (size_t)-1 && errno == EILSEQ) {
        im->is_ended = true;
        im->status = ctl_fail(CTL_DATA, "%s: invalid UTF-16 at byte %llu", im->name,
                              (unsigned long long)(im->bytes_read - im->raw_len));
        return false;
    }
    memmove(im->raw, in, im->raw_len);
    im->text_end = (size_t)(out - im->text);
    return true;
}

/* Refills im->text once it is consumed. Returns false if there is no more input. */
static bool input_read(struct import *im)
{
    bool is_first = im->bytes_read == 0;
    bool has_input;

    im->text_at = 0;
    im->text_end = 0;
    if (is_first) {
        has_input = input_begin(im);
    } else {
        has_input = raw_read(im);
    }
    if (!has_input) {
        return false;
    }
    if (!raw_decode(im)) {
        return false;
    }
    if (is_first && memchr(im->text, '\n', im->text_end) == NULL &&
        memchr(im->text, '\r', im->text_end) != NULL) {
        im->objects.newline = '\r';
    }
    return im->bytes_read > 0;
}

static enum objects_found object_find(struct import *im)
{
    enum objects_found found = OBJECTS_NONE;

    while (found == OBJECTS_NONE) {
        if (im->text_at == im->text_end && !input_read(im)) {
            if (im->is_ended) {
                return OBJECTS_NONE;
            }
            return objects_end(&im->objects);
        }
        im->text_at += objects_take(&im->objects, im->text + im->text_at,
                                    im->text_end - im->text_at, &found);
    }
    return found;
}

/* Stops after a failure that has been reported, unless `status` is CTL_OK. */
static void status_take(struct import *im, int status)
{
    if (status != CTL_OK) {
        im->is_ended = true;
        im->status = status;
    }
}

/* Reads the next object, and holds its record or starts its put. */
static void object_next(struct import *im)
{
    enum objects_found found = object_find(im);
    const char *why = NULL;
    json_t *object;

    if (found == OBJECTS_NONE) {
        im->is_ended = true;
        return;
    }
    im->current_resume = im->objects.resume;
    object = record_parse(im->ctl, &im->objects, found, &why);
    if (object != NULL) {
        why = record_read(im->ctl, object, &im->objects, &im->record);
    }
    im->is_foreign = im->is_foreign || im->record.is_foreign;
    im->is_partial = im->is_partial || im->record.is_partial;
    if (why != NULL) {
        line_wrong(im, CTL_DATA, im->objects.begin, why);
    } else if (im->record.is_frame || record_is_left(im)) {
        im->current_resume = 0;
    } else if (im->is_foreign) {
        status_take(im, held_add(&im->held, &im->record));
        im->current_resume = 0;
    } else {
        record_put(im);
    }
    json_decref(object);
}

/* Starts the put of the next held record. */
static void held_next(struct import *im)
{
    if (im->held.taken == im->held.count) {
        im->held.resume = 0; /* Every put has started. */
        im->is_ended = true;
        return;
    }
    status_take(im, held_take(&im->held, &im->record));
    if (!im->is_ended) {
        im->current_resume = im->record.resume;
        record_put(im);
    }
}

/* ---- the command ---- */

static void import_progress(struct import *im)
{
    uint64_t at = im->bytes_read - (im->text_end - im->text_at);

    if (im->held.count > 0) {
        im->progress.percent = (int)(im->held.taken * 100 / im->held.count);
    } else if (im->file_bytes > 0) {
        im->progress.percent = (int)(at * 100 / im->file_bytes);
    }
    ctl_progress_show(&im->progress, lines_done(im));
}

static void steps_run(struct import *im, void (*step)(struct import *im))
{
    for (uint64_t count = 1; !im->is_ended; count++) {
        step(im);
        (void)uv_run(im->loop, UV_RUN_NOWAIT);
        import_look(im);
        if (count % IO_SHOW_LINES == 0) {
            import_progress(im);
        }
    }
}

static void import_run(struct import *im)
{
    steps_run(im, object_next);
    if (im->status == CTL_OK && im->held.count > 0) {
        im->is_ended = false;
        steps_run(im, held_next);
    }
    if (im->status == CTL_OK && !im->is_pipelined && im->unit.count > 0) {
        unit_end(im);
    }
    while (im->flight.puts > 0 && !im->is_dropped) {
        (void)uv_run(im->loop, UV_RUN_ONCE);
        import_look(im);
    }
    if (!im->is_backup && (im->status == CTL_OK || im->ctl->ended_by != 0)) {
        import_progress(im);
        ctl_progress_end(&im->progress);
    }
}

/* Creates the client on kvctl's event loop. Returns CTL_OK, or prints an error and
 * returns an exit status. */
static int import_open(struct import *im)
{
    struct ctl *ctl = im->ctl;
    struct kv_options options;
    int rc = ctl_endpoints(ctl);

    if (rc != CTL_OK) {
        return rc;
    }
    im->loop = ctl_loop_uv(ctl);
    ctl_options(ctl, ctl->endpoints, &options);
    options.deadline_ms = ctl->timeout_ms;
    options.connect_rounds = 1;
    options.loop = im->loop;
    rc = kv_new(&options, &ctl->client);
    if (rc == 0) {
        kv_keep_slow_connections(ctl->client, ctl->timeout_ms);
        return CTL_OK;
    }
    if (rc == KV_ERR_INVALID) {
        return ctl_endpoints_wrong(ctl);
    }
    return ctl_fail(CTL_DATA, "%s", kv_strerror(rc));
}

/* Opens the file or stdin. Returns CTL_OK, or prints an error and returns an exit
 * status. */
static int input_open(struct import *im)
{
    const char *path = im->ctl->words[0];
    int status = source_file(im->ctl, path, &im->file);
    struct stat about = {0};

    if (strcmp(path, "-") == 0) {
        im->name = "stdin";
    } else {
        im->name = ctl_escape(im->ctl, kv_str(path));
    }
    if (status != CTL_OK) {
        return status;
    }
    if (fstat(im->file, &about) == 0 && S_ISREG(about.st_mode)) {
        im->file_bytes = (uint64_t)about.st_size;
    }
    im->is_backup = S_ISDIR(about.st_mode);
    return CTL_OK;
}

static void left_print(const struct import *im, uint64_t count, const char *why)
{
    if (count > 0) {
        fprintf(stderr, "; %s %s", restore_count(im->ctl, count, NULL), why);
    }
}

static void skipped_print(const struct import *im, const struct import_skipped *skipped,
                          const char *why)
{
    if (skipped->count > 0) {
        fprintf(stderr, "; %s skipped, the first %s: %s",
                restore_count(im->ctl, skipped->count, NULL), skipped->first, why);
    }
}

static const char *written_text(const struct import *im)
{
    if (im->is_foreign) { /* One line may hold all its keys. */
        return restore_count(im->ctl, im->updates.written, "key");
    }
    return ctl_text(im->ctl, "%llu lines", (unsigned long long)im->updates.written);
}

static void import_report(const struct import *im, uint64_t skip)
{
    static const char *const texts[] = {
#define LOSS_TEXT(name, text) text,
        RECORD_LOSS_MAP(LOSS_TEXT)
#undef LOSS_TEXT
    };

    if (im->is_refused) {
        return;
    }
    for (int i = 0; i < RECORD_LOSSES; i++) {
        if (im->lost[i].count > 0) {
            fprintf(stderr, "kvctl: keys with %s: %llu, the first in line %llu\n",
                    texts[i], (unsigned long long)im->lost[i].count,
                    (unsigned long long)im->lost[i].line);
        }
    }
    if (im->is_partial) {
        ctl_say("%s is marked as a partial dump; was it created with --limit?",
                im->name);
    }
    fprintf(stderr, "kvctl: %s", updates_text(&im->updates, written_text(im)));
    if (im->is_pipelined && im->status == CTL_OK && im->updates.written > 1) {
        (void)fputs("; not as one transaction", stderr);
    }
    left_print(im, im->left.elsewhere, "outside the prefix");
    skipped_print(im, &im->left.leased,
                  "they had a lease and would never expire (--leased imports them)");
    skipped_print(im, &im->left.too_long,
                  "the key exceeds 480 bytes or the value exceeds 1 MiB");
    skipped_print(im, &im->left.filters,
                  "only a backup has the bits of a Bloom filter");
    if (im->status != CTL_OK && !im->updates.is_dry_run) {
        fprintf(stderr, "; resume with: --skip %llu", (unsigned long long)skip);
    } else if (im->status == CTL_OK && im->bytes_read == 0) {
        fprintf(stderr, ": %s is empty", im->name);
    }
    (void)fputc('\n', stderr);
}

/* Empty input counts, because that is what a failed export leaves. */
static bool is_incomplete(const struct import *im)
{
    return im->left.leased.count > 0 || im->left.too_long.count > 0 ||
           im->left.filters.count > 0 || im->is_partial || im->bytes_read == 0;
}

static int import_all(struct import *im)
{
    struct ctl *ctl = im->ctl;
    int status = input_open(im);
    uint64_t skip;

    if (im->is_backup) { /* A directory. */
        ctl_loop_close(ctl);
        return import_backup(ctl, im->file, kv_nil());
    }
    if (status == CTL_OK) {
        status = import_open(im);
    }
    if (status != CTL_OK) {
        return status;
    }
    ctl_loop_hold(ctl, true);
    import_run(im);
    ctl_loop_hold(ctl, false);
    skip = lines_done(im);
    if (im->is_dropped) {
        kv_free(ctl->client);
    } else {
        kv_close(ctl->client, NULL, NULL);
    }
    ctl->client = NULL;
    ctl_loop_drain(im->loop);
    if (im->is_utf16) {
        (void)iconv_close(im->to_utf8);
    }
    if (im->is_backup) {
        ctl_loop_close(ctl); /* Signals end kvctl at once during verification. */
        return import_backup(ctl, im->file, kv_mem(im->raw, im->raw_len));
    }
    import_report(im, skip);
    if (im->status == CTL_OK && is_incomplete(im)) {
        return CTL_NO;
    }
    return im->status;
}

int ctl_import(struct ctl *ctl)
{
    struct import *im = arena_zalloc(&ctl->arena, sizeof *im);
    struct flight flight;
    uint64_t skip = 0;
    char *object;
    int status;

    if (ctl_has(ctl, CTL_OPT_SKIP) &&
        !ctl_number_parse(ctl->values[CTL_OPT_SKIP], INT64_MAX, &skip)) {
        return ctl_fail(CTL_USAGE, "\"%s\" is not a number of lines",
                        ctl->values[CTL_OPT_SKIP]);
    }
    status = flight_init(&flight, ctl);
    if (status != CTL_OK) {
        return status;
    }
    object = arena_alloc(&ctl->arena, IO_OBJECT_MAX);
    if (im != NULL) {
        im->raw = arena_alloc(&ctl->arena, IO_BUFFER_BYTES);
        im->text = arena_alloc(&ctl->arena, IO_TEXT_BYTES);
        im->record.bytes = arena_alloc(&ctl->arena, RECORD_BYTES);
    }
    if (im == NULL || object == NULL || im->raw == NULL || im->text == NULL ||
        im->record.bytes == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    objects_init(&im->objects, object, IO_OBJECT_MAX, skip);
    im->put = kv_put(kv_nil(), kv_nil());
    im->put.has_if_rev = ctl_has(ctl, CTL_OPT_MISSING);
    im->prefix = kv_bytes_str(ctl->words_count > 1 ? ctl->words[1] : "");
    im->file = -1;
    status = ctl_fence(ctl, &im->put);
    if (status == CTL_OK) {
        status = ctl_loop_open(ctl);
    }
    if (status != CTL_OK) {
        return status;
    }
    im->ctl = ctl;
    im->updates = updates_of(ctl);
    im->is_pipelined = flight.is_fixed;
    im->flight = flight;
    im->progress.what = "lines done"; /* Includes the lines skipped by --skip. */
    status = import_all(im);
    held_close(&im->held);
    if (im->file >= 0) {
        (void)close(im->file);
    }
    return status;
}
