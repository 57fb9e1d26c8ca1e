/* client/kvctl/backup/import_put.c - writes the records of an import.
 *
 * A small file is collected, and written as one transaction (import_unit.h). For any
 * other, puts are pipelined. Two puts of one key are never in flight together, so the
 * last value in the file wins. */
#include "client/kvctl/backup/import_parts.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/loop.h"
#include "common/io/monotonic.h"

enum {
    IO_COLLECT_MS = 1000, /* The time in which a pipe must end to be one unit. */
};

/* ---- puts in flight ---- */

uint64_t import_lines_done(const struct import *im)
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

void import_line_wrong(struct import *im, int status, uint64_t line, const char *why)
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
    /* The slot stays occupied, so that import_lines_done() excludes this line. */
    import_line_wrong(im, failure_status(r), slot->line, ctl_result_text(im->ctl, r));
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

void import_look(struct import *im)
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
        import_line_wrong(im, CTL_DATA, r->line, kv_last_error(im->ctl->client));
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

void import_pipeline_begin(struct import *im)
{
    im->is_pipelined = true;
    im->collect_end_ms = 0;
    while (im->unit_started < im->unit.count &&
           put_start(im, &im->unit.records[im->unit_started])) {
        im->unit_started++;
    }
}

void import_record_put(struct import *im)
{
    if (!im->is_pipelined && unit_add(&im->unit, &im->record)) {
        /* A stream may never end, and its keys must not wait for that. */
        if (im->file_bytes == 0 && im->unit.count == 1) {
            im->collect_end_ms = monotonic_ms() + IO_COLLECT_MS;
        }
        im->current_resume = 0;
        return;
    }
    import_pipeline_begin(im);
    if (put_start(im, &im->record)) {
        im->current_resume = 0;
    }
}

void import_unit_end(struct import *im)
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
        import_pipeline_begin(im);
    } else {
        im->ctl->has_effect = im->updates.is_unknown;
        im->status = ctl_fail(failure_status(failure), "%s: %s", im->name,
                              ctl_result_text(im->ctl, failure));
    }
    kv_result_free(failure);
}
