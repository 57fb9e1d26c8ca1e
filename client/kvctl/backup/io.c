/* client/kvctl/backup/io.c - `export`: keys and values as JSON lines, which `import`
 * reads.
 *
 *   {"key":"user/1","value":"ann","rev":12}
 *   {"key":"code","value":"4711","rev":7,"ttl_ms":2951}      what is left of it
 *   {"key_b64":"/w==","value_b64":"AAE="}       what is not UTF-8
 *
 * A linearizable export is one point in time: a single page by itself, and several by
 * the means of export.h. Where these are unavailable, the pages are printed as they
 * arrive, and a message says why. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/backup/commands.h"
#include "client/kvctl/backup/export.h"
#include "client/kvctl/backup/restore.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/level.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/scan.h"
#include "common/io/monotonic.h"

enum {
    IO_KEY_MAX = 480,
    IO_BATCH_KEYS = 1000,       /* A failed write loses at most this many lines. */
    IO_AGE_UNKNOWN = INT32_MAX, /* Of an answer: no leader was heard of. */
};

/* ---- export ---- */

static void key_print(const struct backup_change *key, uint64_t now_ms)
{
    json_t *line = json_object();

    ctl_json_bytes(line, "key", kv_mem(key->key.data, key->key.len));
    ctl_json_bytes(line, "value", kv_mem(key->value.data, key->value.len));
    ctl_json_set(line, "rev", json_integer((json_int_t)key->rev));
    if (key->until_ms != 0) {
        uint64_t ttl_ms = key->until_ms > now_ms ? key->until_ms - now_ms : 1;

        ctl_json_set(line, "ttl_ms", json_integer((json_int_t)ttl_ms));
    }
    ctl_json_print(line);
}

/* How long the file is that is written to; -1: it is none. */
static off_t file_end(void)
{
    struct stat st;

    return fstat(STDOUT_FILENO, &st) == 0 && S_ISREG(st.st_mode) ? st.st_size : -1;
}

/* Where an export stands. */
struct export
{
    struct ctl *ctl;
    uint8_t begin[IO_KEY_MAX + 1];
    uint8_t end[IO_KEY_MAX + 1];
    size_t begin_len, end_len;
    uint8_t resume[IO_KEY_MAX + 1]; /* Follows the last key that was printed. */
    size_t resume_len;
    struct ctl_progress progress, spooled;
    struct buf page;  /* The last one, as a queue. */
    uint64_t read_ms; /* The time for which TTLs are printed. */
    bool is_spooling; /* Pages go to `spool`, and changes to `point`. */
    struct export_spool spool;
    struct export_point point;
    char why_paged[2 * EXPORT_WHY_BYTES]; /* Why there is no point in time, or "". */
    bool has_lost_point;                  /* The reason is a failure. */
    struct ctl_scan scan;
    struct kv_extension extension;
    enum kv_level fallback; /* Where there is no leader; DEFAULT: none. */
    uint64_t age_ms;        /* The oldest answer. */
    bool is_old;            /* Some answer may lack writes. */
    uint64_t filters;       /* Bloom filters, whose bits an export lacks. */
    uint8_t first_filter[IO_KEY_MAX];
    size_t first_filter_len;
};

/* Bounds and level out of the command line. CTL_OK, or CTL_USAGE after a message. */
static int export_begin(const struct ctl *ctl, struct export *e)
{
    const char *prefix = ctl->words_count > 0 ? ctl->words[0] : "";
    struct kv_options options = {0};
    int status;

    if (strlen(prefix) > IO_KEY_MAX) {
        return ctl_fail(CTL_USAGE, "the prefix is longer than 480 bytes");
    }
    e->end_len = ctl_prefix_end(prefix, e->end);
    e->begin_len = strlen(prefix);
    memcpy(e->begin, prefix, e->begin_len);
    if (ctl_has(ctl, CTL_OPT_FROM)) {
        e->begin_len =
            ctl_unescape(ctl->values[CTL_OPT_FROM], e->begin, sizeof e->begin);
    }
    if (kv_bytes_compare(kv_bytes(e->begin, e->begin_len), kv_bytes_str(prefix)) < 0) {
        return ctl_fail(CTL_USAGE, "the --from key sorts before the prefix");
    }
    e->point = (struct export_point){
        .ctl = e->ctl, .prefix = prefix, .from = kv_bytes(e->begin, e->begin_len)};
    e->scan.request =
        kv_extend(kv_range(kv_mem(e->begin, e->begin_len), kv_mem(e->end, e->end_len)),
                  &e->extension, sizeof e->extension);
    e->scan.request.with_ttl = true;
    e->scan.request.change |= KV_CHANGE_LONG_TTL;
    e->extension.leased = true;
    status = ctl_level_take(ctl, &e->scan.request);
    if (status == CTL_OK && e->scan.request.level == KV_LEVEL_DEFAULT) {
        /* An export is kept: of an old state only where there is no newer one. */
        e->scan.request.level = KV_LEVEL_LINEARIZABLE;
        status = ctl_level_default(&options);
        e->fallback =
            options.level == KV_LEVEL_STALE || options.level == KV_LEVEL_SESSION
                ? options.level
                : KV_LEVEL_DEFAULT;
    }
    return status;
}

/* ---- printing ---- */

static void filter_count(struct export *e, const struct backup_change *key)
{
    if (!filter_is_head(kv_mem(key->value.data, key->value.len))) {
        return;
    }
    if (e->filters == 0) {
        e->first_filter_len = KV_MIN(key->key.len, sizeof e->first_filter);
        memcpy(e->first_filter, key->key.data, e->first_filter_len);
    }
    e->filters++;
}

/* Prints the next keys of a queue, all of them or none, and advances *io_at. */
static int batch_print(struct export *e, const struct buf *keys, size_t *io_at)
{
    struct backup_change key = {0};
    off_t whole = file_end();
    uint64_t count = 0;
    int status;

    for (; *io_at < keys->len && count < IO_BATCH_KEYS; count++) {
        key = backup_change_next(keys, io_at);
        key_print(&key, e->read_ms);
        filter_count(e, &key);
    }
    status = ctl_flush(CTL_OK);
    if (status != CTL_OK) {
        /* Half a line would stay on a full disk. */
        if (whole >= 0 && ftruncate(STDOUT_FILENO, whole) == 0) {
            (void)lseek(STDOUT_FILENO, whole, SEEK_SET);
        }
        return status;
    }
    if (count > 0) {
        e->resume_len = KV_MIN(key.key.len, (size_t)IO_KEY_MAX);
        memcpy(e->resume, key.key.data, e->resume_len);
        e->resume[e->resume_len++] = '\0';
    }
    ctl_progress_show(&e->progress, e->progress.count + count);
    return CTL_OK;
}

static int keys_print(struct export *e, const struct buf *keys)
{
    int status = CTL_OK;

    if (keys->error != 0) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    for (size_t at = 0; at < keys->len && status == CTL_OK;) {
        status = batch_print(e, keys, &at);
    }
    return status;
}

/* Like keys_print(), but stops after a signal; an export_print_fn. */
static int spooled_print(void *ctx, const struct buf *keys)
{
    struct export *e = ctx;
    int signal;

    ctl_loop_turn(e->ctl, 0);
    signal = ctl_loop_signal(e->ctl);
    if (signal != 0) {
        e->ctl->ended_by = signal;
        return CTL_UNKNOWN;
    }
    return keys_print(e, keys);
}

/* ---- one point in time ---- */

/* Prints the pages that were held back, with the changes if the point was reached. */
static int spool_print(struct export *e)
{
    int status;

    if (!e->is_spooling) {
        return CTL_OK;
    }
    e->is_spooling = false;
    ctl_progress_end(&e->spooled);
    if (e->point.error != 0 || e->point.merge.phase != BACKUP_DONE) {
        export_point_close(&e->point);
    }
    status = export_spool_replay(&e->spool, &e->point.changes, spooled_print, e);
    export_point_close(&e->point);
    return status;
}

/* Notes why the watch has failed, and prints the pages so far as they are. */
static int point_abandon(struct export *e)
{
    struct ctl *ctl = e->ctl;

    if (e->point.error == KV_ERR_DENIED) {
        (void)snprintf(
            e->why_paged, sizeof e->why_paged,
            "that needs the watch permission; grant it with: kvctl user "
            "allow %s %s",
            ctl_quoted(ctl, kv_user(ctl->client)),
            ctl_quoted(ctl, ctl_text(ctl, "read,watch:%s", e->point.prefix)));
    } else {
        e->has_lost_point = true;
        (void)snprintf(e->why_paged, sizeof e->why_paged, "%s; repeat the command",
                       e->point.why);
    }
    return spool_print(e);
}

/* Call after the first of several pages. */
static void point_begin(struct export *e)
{
    if (e->scan.request.level != KV_LEVEL_LINEARIZABLE) {
        return;
    }
    e->is_spooling = true;
    export_point_begin(&e->point);
}

/* Holds back e->page. If that is impossible, ends the spooling. */
static int page_spool(struct export *e, const struct kv_result *page)
{
    export_point_page(&e->point, page);
    if (e->point.error != 0) {
        return point_abandon(e);
    }
    if (!export_spool_add(&e->spool, &e->page)) {
        e->has_lost_point = true;
        (void)snprintf(e->why_paged, sizeof e->why_paged,
                       "its temporary file in %s has failed: %s. Set TMPDIR to another "
                       "directory",
                       source_dir(), strerror(errno));
        return spool_print(e);
    }
    ctl_progress_show(&e->spooled, e->spooled.count + page->items_count);
    return CTL_OK;
}

/* ---- pages ---- */

/* Fills e->page. A leased key is left out, because an export has no locks. */
static void page_convert(struct export *e, const struct kv_result *page)
{
    e->read_ms = monotonic_ms();
    buf_reset(&e->page);
    for (size_t i = 0; i < page->items_count; i++) {
        const struct kv_item *item = &page->items[i];
        uint64_t ttl_ms = kv_item_ttl_ms(item);
        const struct backup_change key = {
            .key = kv_bytes(item->key.data, item->key.len),
            .value = kv_bytes(item->value.data, item->value.len),
            .rev = item->rev,
            .until_ms = ttl_ms == 0 ? 0 : e->read_ms + ttl_ms};

        if ((ttl_ms & KV_TTL_LEASED) == 0) {
            backup_change_push(&e->page, &key);
        }
    }
    for (size_t i = 0; i < page->ats_count; i++) {
        const struct kv_at *at = &page->ats[i];

        if (at->level == KV_LEVEL_STALE || at->level == KV_LEVEL_SESSION) {
            e->is_old = true;
            e->age_ms = KV_MAX(e->age_ms, at->age_ms);
        }
    }
}

static int export_take(struct ctl *ctl, struct ctl_scan *scan,
                       const struct kv_result *page)
{
    struct export *e = scan->ctx;

    (void)ctl;
    page_convert(e, page);
    if (e->page.error != 0) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    if (scan->pages_count == 1 && page->more) {
        point_begin(e);
    }
    if (e->is_spooling) {
        int status = page_spool(e, page);

        if (status != CTL_OK || e->is_spooling) {
            return status;
        }
    }
    return keys_print(e, &e->page);
}

/* Exports the remaining pages. After a failure, prints those that were read, so that
 * --from can resume. */
static int export_scan(struct ctl *ctl, struct export *e)
{
    int status = ctl_scan_run(ctl, &e->scan);
    int print_status;

    if (status == CTL_OK && e->is_spooling) {
        status = export_point_wait(&e->point);
        e->read_ms = monotonic_ms();
        if (status == CTL_OK && e->point.error != 0) {
            return point_abandon(e);
        }
    }
    print_status = spool_print(e);
    return print_status != CTL_OK ? print_status : status;
}

/* Exports all pages, and continues at the level of KVCTL_LEVEL if one is refused. */
static int export_pages(struct ctl *ctl, struct export *e)
{
    int status = export_scan(ctl, e);

    if (status != CTL_REFUSED || e->fallback == KV_LEVEL_DEFAULT) {
        return status;
    }
    ctl_say("continuing with possibly stale data from replicas (KVCTL_LEVEL=%s)",
            ctl_level_name(e->fallback));
    e->scan.request.level = e->fallback;
    return export_scan(ctl, e);
}

/* ---- the command ---- */

/* Returns the exit status of an export that has printed all keys. */
static int export_tell_paged(const struct export *e)
{
    const char *why = e->why_paged;

    if (why[0] == '\0' && e->scan.request.level != KV_LEVEL_LINEARIZABLE) {
        why = "that needs --level linearizable";
    }
    if (why[0] == '\0' || e->scan.pages_count == 1) {
        return CTL_OK;
    }
    return ctl_fail(e->has_lost_point ? CTL_NO : CTL_OK,
                    "the export was read in pages and is not one point in time: %s",
                    why);
}

/* The user of the file must know that writes may be missing. */
static void export_tell_age(const struct export *e)
{
    if (e->is_old && e->age_ms >= IO_AGE_UNKNOWN) {
        (void)ctl_fail(
            CTL_OK,
            "the data is from replicas that have had no contact with a leader since "
            "they started; newer writes may be missing");
    } else if (e->is_old) {
        (void)ctl_fail(
            CTL_OK,
            "the data is from replicas; writes of the last %llu ms may be missing",
            (unsigned long long)e->age_ms);
    }
}

int ctl_export(struct ctl *ctl)
{
    struct export e = {.ctl = ctl,
                       .progress = {.what = "keys exported"},
                       .spooled = {.what = "keys read"},
                       .scan = {.take = export_take, .ctx = &e}};
    int status = export_begin(ctl, &e);

    if (status == CTL_OK) {
        status = ctl_loop_open(ctl);
    }
    if (status == CTL_OK) {
        buf_init(&e.page, EXPORT_BYTES_MAX);
        status = export_pages(ctl, &e);
        buf_close(&e.page);
    }
    ctl_progress_end(&e.progress);
    export_tell_age(&e);
    if (status != CTL_OK && e.progress.count > 0) {
        ctl_resume_print(ctl, &e.progress, "exported", kv_mem(e.resume, e.resume_len));
    }
    if (status != CTL_OK) {
        return status;
    }
    status = export_tell_paged(&e);
    if (e.filters > 0) {
        return ctl_fail(
            CTL_NO,
            "the export lacks the bits of %s, the first \"%s\"; to save them: "
            "kvctl backup FILE",
            restore_count(ctl, e.filters, "Bloom filter"),
            ctl_escape(ctl, kv_mem(e.first_filter, e.first_filter_len)));
    }
    return status;
}
