/* client/kvctl/backup/import.c - `import`: puts keys and values from a file.
 *
 * After a failure, kvctl prints the number of lines before the first incomplete put,
 * from which --skip resumes. A backup is recognized by its first bytes and passed to
 * import_backup.c.
 *
 * The dump of another store is read to its end before its first put. If a tool has
 * decoded its base64, only a later string may show that, and the earlier ones would be
 * stored wrongly. */
#include <unistd.h>

#include "client/kvctl/backup/commands.h"
#include "client/kvctl/backup/import_parts.h"
#include "client/kvctl/backup/restore.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/fence.h"
#include "client/kvctl/core/loop.h"

enum {
    IO_OBJECT_MAX = 8 * 1024 * 1024, /* A value of 1 MiB, each byte as \u00XX. */
    IO_SHOW_LINES = 16,              /* Objects between progress updates. */
    IO_KEY_SHOWN = 80,               /* Bytes of a key in a message. */
};

/* ---- records ---- */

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
    enum objects_found found = import_object_find(im);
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
        import_line_wrong(im, CTL_DATA, im->objects.begin, why);
    } else if (im->record.is_frame || record_is_left(im)) {
        im->current_resume = 0;
    } else if (im->is_foreign) {
        status_take(im, held_add(&im->held, &im->record));
        im->current_resume = 0;
    } else {
        import_record_put(im);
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
        import_record_put(im);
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
    ctl_progress_show(&im->progress, import_lines_done(im));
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
        import_unit_end(im);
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

/* Empty input counts, because that is what a failed export leaves. */
static bool is_incomplete(const struct import *im)
{
    return im->left.leased.count > 0 || im->left.too_long.count > 0 ||
           im->left.filters.count > 0 || im->is_partial || im->bytes_read == 0;
}

static int import_all(struct import *im)
{
    struct ctl *ctl = im->ctl;
    int status = import_input_open(im);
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
    skip = import_lines_done(im);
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
