/* server/group/group_cold.c - reads and entries that wait until their pages are in the
 * page cache.
 *
 * A read is parked with its index applied. The state only moves forward, so the read
 * may be answered later, whichever replica leads then. */
#include "server/group/group_cold.h"

#include "common/base/step_size.h"
#include "raft/record.h"
#include "server/group/group_internal.h"
#include "server/lock/group_fence.h"
#include "server/request/admission.h"

enum {
    LOG_AHEAD_ENTRIES = 1024, /* Fetched at once, */
    LOG_AHEAD_BYTES = 1024 * 1024,
    BACKGROUND_AHEAD_KEYS = 8192, /* A move sends a short batch after each fetch. */
    REHEARSAL_BLOCK_BYTES = 16 * 1024,
};

/* ---- missing spans ---- */

static void span_want(struct group *g, enum warm_queue queue,
                      const struct store_span *span)
{
    struct group_cold *c = &g->cold;
    uint64_t ticket;

    c->is_refused = warm_want(g->node, queue, span, &ticket) != 0 || c->is_refused;
    if (queue >= warm_queue_of(c->missed)) { /* A scan probably ends last. */
        c->missed = ticket;
    }
    c->has_missed = true;
}

/* The state's gate (storage/state.h). */
static bool span_admit(void *ctx, const struct store_span *span,
                       const struct store_span *ahead)
{
    struct group *g = ctx;
    enum warm_queue queue = WARM_POINTS;

    if (warm_has(g->node, span)) {
        return true;
    }
    if (g->cold.work == GROUP_COLD_BACKGROUND ||
        (g->cold.work == GROUP_COLD_REQUEST && ahead != NULL &&
         ahead->rows_max > GROUP_COLD_SCAN_ROWS)) {
        queue = WARM_SCANS;
    }
    span_want(g, queue, span);
    if (ahead != NULL) {
        struct store_span more = *ahead;

        if (g->cold.work == GROUP_COLD_BACKGROUND && more.keys_only) {
            more.rows_max = KV_MAX(more.rows_max, (uint32_t)BACKGROUND_AHEAD_KEYS);
        }
        span_want(g, queue, &more);
    }
    return false;
}

void group_cold_open(struct group *g)
{
    if (g->id != NODE_META_GROUP) {
        state_gate_set(g->st, span_admit, g);
    }
}

void group_cold_skip(struct group *g)
{
    g->cold.missed = 0;
    g->cold.has_missed = g->cold.is_refused = false;
}

/* No miss may be pending between two pieces of work. */
static void unhandled_note(struct group *g)
{
    if (g->cold.has_missed) {
        g->cold.has_unhandled = true;
        group_cold_skip(g);
    }
}

static void wait_begin(struct group *g, struct warm_wait *w)
{
    KV_ASSERT(g->cold.has_missed);
    w->ticket = g->cold.missed;
    w->rounds++;
    if (warm_is_done(g->node, w->ticket)) {
        group_wake(g); /* There was no memory to queue the span. */
    }
    group_cold_skip(g);
}

/* ---- work that is repeated ---- */

bool group_cold_begin(struct group *g, const struct warm_wait *w,
                      enum group_cold_work work)
{
    if (!warm_is_done(g->node, w->ticket)) {
        return false;
    }
    unhandled_note(g);
    g->cold.work = work;
    (void)state_wait(g->st, w->rounds >= GROUP_COLD_ROUNDS_MAX);
    return true;
}

int group_cold_end(struct group *g, struct warm_wait *w, int rc)
{
    g->cold.work = GROUP_COLD_REQUEST;
    (void)state_wait(g->st, false);
    if (rc == KV_ECOLD) {
        wait_begin(g, w);
    } else {
        *w = (struct warm_wait){0};
    }
    return rc;
}

/* ---- the log ---- */

static struct store_span log_span(const struct group *g, raft_index index,
                                  uint32_t count, size_t bytes_max)
{
    return (struct store_span){.group = g->id,
                               .kind = STORE_SPAN_LOG,
                               .index = index,
                               .rows_max = count,
                               .bytes_max = bytes_max};
}

int group_cold_log(struct group *g, struct warm_wait *w, raft_index index,
                   uint32_t count, size_t bytes_max)
{
    struct store_span span = log_span(g, index, count, bytes_max);

    if (!warm_is_done(g->node, w->ticket)) {
        return KV_ECOLD;
    }
    if (w->rounds >= GROUP_COLD_ROUNDS_MAX || warm_has(g->node, &span)) {
        *w = (struct warm_wait){0};
        return 0;
    }
    span.rows_max = KV_MAX(count, (uint32_t)LOG_AHEAD_ENTRIES);
    span.bytes_max = KV_MAX(bytes_max, (size_t)LOG_AHEAD_BYTES);
    span_want(g, WARM_POINTS, &span);
    wait_begin(g, w);
    return KV_ECOLD;
}

int group_cold_log_sizes(struct group *g, struct warm_wait *w, raft_index index,
                         uint32_t count)
{
    struct store_span span = log_span(g, index, count, SIZE_MAX);

    span.keys_only = true;
    if (!warm_is_done(g->node, w->ticket)) {
        return KV_ECOLD;
    }
    if (w->rounds >= GROUP_COLD_ROUNDS_MAX || warm_has(g->node, &span)) {
        *w = (struct warm_wait){0};
        return 0;
    }
    span_want(g, WARM_SCANS, &span);
    wait_begin(g, w);
    return KV_ECOLD;
}

void group_cold_log_wait(struct group *g, raft_index index)
{
    struct store_span span = log_span(g, index, 1, 1);
    struct store *s = g->node->store;

    if (!warm_has(g->node, &span)) {
        span = log_span(g, index, LOG_AHEAD_ENTRIES, LOG_AHEAD_BYTES);
        s->ops->spans_warm(s, &span);
    }
}

/* ---- entries ---- */

/* Runs an entry without effect. *io_bytes grows by what it read. */
static int rehearse(struct group *g, const struct raft_entry *entry, size_t *io_bytes)
{
    struct apply_result result;
    struct arena keep;
    int rc;

    arena_init(&keep, REHEARSAL_BLOCK_BYTES, 0);
    /* An entry reads more for its result, which a request or a witness may need. */
    rc = apply_rehearse(&g->apply, entry, &keep, &result);
    *io_bytes += entry->payload.len + g->apply.scratch.used_bytes + keep.used_bytes;
    arena_close(&keep);
    return rc;
}

/* Queues the missing rows of the entries after `index`, so that the disk reads them
 * together. These entries may yet be replaced, and see an older state. */
static void rehearse_ahead(struct group *g, raft_index index)
{
    raft_index last = KV_MIN(g->last.index, index + step_size(GROUP_COLD_ENTRIES));
    raft_index *at = &g->cold.rehearsed;
    struct raft_entry entry;
    struct kv_bytes record;
    size_t bytes = 0;

    *at = *at > last ? index : KV_MAX(*at, index);
    while (*at < last && bytes < GROUP_APPLY_BYTES && !warm_is_busy(g->node) &&
           group_apply_peek(g, *at + 1, &record) &&
           raft_record_decode(record, &entry) == 0) {
        (void)rehearse(g, &entry, &bytes);
        (*at)++;
    }
    group_cold_skip(g);
}

bool group_cold_delays(struct group *g, const struct raft_entry *entry)
{
    struct warm_wait *w = &g->cold.apply;
    size_t bytes = 0;

    if (!warm_is_needed(g->node) || g->id == NODE_META_GROUP ||
        w->rounds >= GROUP_COLD_ROUNDS_MAX) {
        *w = (struct warm_wait){0};
        return false;
    }
    unhandled_note(g);
    g->cold.work = GROUP_COLD_LOG;
    if (rehearse(g, entry, &bytes) == KV_ECOLD) {
        wait_begin(g, w);
        rehearse_ahead(g, entry->pos.index);
    } else {
        *w = (struct warm_wait){0};
    }
    g->cold.work = GROUP_COLD_REQUEST;
    return w->rounds > 0;
}

/* ---- read requests ---- */

uint32_t group_cold_count(const struct group *g)
{
    return g->cold.reads[WARM_POINTS].count + g->cold.reads[WARM_SCANS].count;
}

void group_cold_park(struct group *g, struct request *req)
{
    if (g->cold.is_refused && req->warm.rounds == 0 &&
        req->priority != PRIORITY_URGENT) {
        group_cold_skip(g);
        g->stats.busy++;
        admission_reply(req, group_cold_count(g),
                        "group %u: too many reads are waiting for the disk; try again",
                        g->id);
        return;
    }
    g->stats.reads_cold += req->warm.rounds == 0;
    wait_begin(g, &req->warm);
    stages_enter(req, TRACE_DISK, node_recent_us(g->node));
    group_wait(g, &g->cold.reads[warm_queue_of(req->warm.ticket)], req);
}

/* What failed attempts have allocated stays in the request's arena. */
bool group_cold_gives_up(const struct request *req)
{
    return req->warm.rounds >= GROUP_COLD_ROUNDS_MAX ||
           (req->warm.rounds > 0 && req->arena.used_bytes > req->arena.max_bytes / 4);
}

void group_on_warm(struct group *g)
{
    KV_ASSERT(g->magic == GROUP_MAGIC);
    group_wake(g);
}

static void reads_serve(struct group *g, struct request_list *l)
{
    for (uint32_t left = l->count; left > 0 && l->head != NULL; left--) {
        struct request *req = l->head;
        bool waited, passes;

        if (!warm_is_done(g->node, req->warm.ticket) ||
            (req->priority != PRIORITY_URGENT && group_share_is_used(g))) {
            return;
        }
        request_list_remove(l, req);
        if (req->is_local) {
            request_list_push(&g->reads_local, req); /* Served in this flush. */
            continue;
        }
        waited = state_wait(g->st, group_cold_gives_up(req));
        passes = group_fence_admit_answer(g, req) == REQUEST_PASSED;
        (void)state_wait(g->st, waited);
        if (passes) {
            group_read_answer(g, req);
        }
    }
}

void group_cold_serve(struct group *g)
{
    struct group_cold *c = &g->cold;

    unhandled_note(g);
    if (c->send.ticket != 0 && warm_is_done(g->node, c->send.ticket)) {
        c->send.ticket = 0;
        (void)group_feed_kind(g, RAFT_EV_TICK); /* The core sends after any event. */
    }
    if (g->install_phase == GROUP_INSTALL_NONE && group_cold_count(g) > 0) {
        reads_serve(g, &c->reads[WARM_POINTS]);
        reads_serve(g, &c->reads[WARM_SCANS]);
    }
}

void group_cold_late(struct group *g, struct request *req)
{
    g->stats.not_done++;
    reply_error(
        req, KV_ETIMEOUT,
        "group %u: timed out while node %u was reading from its disk; try again", g->id,
        g->node->config.id);
}
