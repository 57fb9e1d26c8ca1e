/* server/group/group_admission.c - applies write_flow.h to a leader's queue. */
#include "server/feature/group_retry.h"
#include "server/group/group_internal.h"
#include "server/peer/peers.h"
#include "server/request/admission.h"
#include "server/request/quorum_rule.h"

enum {
    SHED_WRITES_PER_MS = 256, /* Spaces the passes over a long queue. */
    LATENCY_EVERY_MS = 50,
    RECENT_MS = 5000, /* For how long a refusal or a full link is reported. */
};

static bool is_recent(const struct group *g, uint64_t at_ms)
{
    return at_ms != 0 && g->node->now_ms < at_ms + RECENT_MS;
}

static uint64_t backlog_of(const struct group *g)
{
    /* Truncated entries count until the log is applied (group_store_flush()). */
    return group_applied(g) >= g->last.index ? 0 : g->backlog_bytes;
}

/* Returns the highest value that at least `needed` of the values reach, or 0. */
static uint64_t quorum_value(const uint64_t *values, uint32_t count, uint32_t needed)
{
    uint64_t most = 0;

    for (uint32_t i = 0; i < count; i++) {
        uint32_t reaching = 0;

        for (uint32_t k = 0; k < count; k++) {
            reaching += values[k] >= values[i];
        }
        if (reaching >= needed) {
            most = KV_MAX(most, values[i]);
        }
    }
    return most;
}

/* Adds the room and the width that the links to some majority all have. */
static void majority_links_get(const struct group *g, struct write_flow_load *io_load)
{
    const struct raft_config *c = group_config(g);
    uint64_t rooms[RAFT_REPLICAS_MAX];
    uint32_t majority = c->voters_count / 2 + 1;
    uint32_t wide_count = 0;

    for (uint32_t i = 0; i < c->voters_count; i++) {
        raft_id id = c->voters[i];

        rooms[i] = id == g->self ? UINT64_MAX : peers_raft_room(g->node, g->id, id);
        wide_count += id == g->self || peers_raft_is_wide(g->node, g->id, id);
    }
    io_load->link_room_bytes = quorum_value(rooms, c->voters_count, majority);
    io_load->has_wide_links = wide_count >= majority;
}

/* Returns the time in which the fastest W voters store a small entry. A silent voter is
 * an outage or is gone, and neither is latency. */
static uint64_t quorum_latency_ms(const struct group *g)
{
    const struct raft_config *c = group_config(g);
    uint32_t w = quorum_w_of(c->voters_count, c->w);
    uint64_t speeds[RAFT_REPLICAS_MAX]; /* The faster voter has the higher value. */
    uint32_t count = 0;

    for (uint32_t i = 0; i < c->voters_count; i++) {
        uint32_t ms = c->voters[i] == g->self
                          ? disk_latency_ms(g->node->disk)
                          : peers_raft_latency_ms(g->node, g->id, c->voters[i]);

        if (ms != UINT32_MAX) {
            speeds[count++] = UINT64_MAX - ms;
        }
    }
    return count == 0 ? 0 : UINT64_MAX - quorum_value(speeds, count, KV_MIN(w, count));
}

/* Followers can commit entries that the leader's disk has yet to store, so the backlog
 * does not bound those. The tail's first, last and spare chunk may be empty. */
static bool is_memory_full(const struct group *g)
{
    size_t bytes_max = g->options.tail_bytes_max +
                       g->options.limits.undurable_bytes_max +
                       3 * (size_t)TAIL_CHUNK_BYTES;

    return g->tail.chunks_bytes > bytes_max || state_full(g->st);
}

/* Counts the first queued writes that begin within `room_bytes` or may exceed them, up
 * to `max`. */
static uint32_t count_within(const struct group *g, uint64_t room_bytes,
                             bool passes_small, uint32_t max)
{
    uint64_t backlog_count = g->last.index - group_applied(g);
    uint64_t bytes = 0;
    uint32_t count = 0;

    for (const struct request *req = g->queued.head; req != NULL && count < max;
         req = req->next) {
        bool may_exceed =
            req->priority == PRIORITY_URGENT ||
            (passes_small &&
             write_flow_is_small(&g->flow, req->message.len, backlog_count + count));

        if (bytes >= room_bytes && !may_exceed) {
            return count;
        }
        bytes += req->message.len;
        count++;
    }
    return max;
}

uint32_t group_admission_count(struct group *g, uint32_t max)
{
    struct write_flow_load load = {.backlog_bytes = backlog_of(g),
                                   .node_backlog_bytes = g->node->backlog.bytes};

    if (is_memory_full(g)) {
        return count_within(g, 0, false, max);
    }
    /* Most batches are too small to depend on the links. */
    if (count_within(g, write_flow_room(&g->flow, &load), true, max) == max) {
        return max;
    }
    majority_links_get(g, &load);
    if (load.link_room_bytes < FLOW_FREE_BYTES) {
        g->links_full_ms = g->now_ms;
    }
    return count_within(g, write_flow_room(&g->flow, &load), true, max);
}

static void late_refuse(struct group *g, struct request *req, uint64_t waiting_ms)
{
    g->stats.busy++;
    g->refused_ms = g->node->now_ms;
    admission_reply_late(req, waiting_ms,
                         "group %u: %llu ms of writes are waiting for %s; write less, "
                         "or use a longer timeout",
                         g->id, (unsigned long long)waiting_ms,
                         is_recent(g, g->links_full_ms)
                             ? "the links between nodes"
                             : "replication, disks or CPU time");
}

enum request_verdict group_admission_admit_in_time(struct group *g, struct request *req)
{
    struct write_flow_load load = {.backlog_bytes = backlog_of(g),
                                   .node_backlog_bytes = g->node->backlog.bytes,
                                   .is_refusing = g->refused_ms != 0 &&
                                                  g->node->now_ms <
                                                      g->refused_ms + FLOW_REFUSING_MS};
    uint64_t needed_ms = write_flow_needed_ms(&g->flow, &load);

    if (needed_ms == 0 || g->node->now_ms + needed_ms <= req->deadline_ms ||
        !admission_may_be_late(req) || group_retry_find(g, req) != 0) {
        return REQUEST_PASSED;
    }
    /* A third of that time is a margin. */
    late_refuse(g, req, needed_ms * 2 / 3);
    return REQUEST_TAKEN;
}

/* Takes the writes that would be late out of the queue, and the retries of writes that
 * have been appended meanwhile. */
static void queue_shed(struct group *g)
{
    struct request_list late = {0};
    uint64_t backlog = backlog_of(g);
    uint64_t queued = 0;
    struct request *req, *next;

    for (req = g->queued.head; req != NULL; req = next) {
        uint64_t left_ms = req->deadline_ms - KV_MIN(req->deadline_ms, g->now_ms);
        raft_index first = group_retry_find(g, req);

        next = req->next;
        if (first != 0) {
            request_list_remove(&g->queued, req);
            group_retry_wait(g, req, first);
        } else if (admission_may_be_late(req) &&
                   write_flow_is_late(&g->flow, backlog + req->message.len, queued,
                                      left_ms)) {
            request_list_remove(&g->queued, req);
            request_list_push(&late, req);
        } else {
            queued += req->message.len;
        }
    }
    /* A reply to an internal request may submit another, so none is sent above. */
    while ((req = request_list_pop(&late)) != NULL) {
        late_refuse(g, req, write_flow_time_ms(&g->flow, backlog + queued));
    }
}

void group_admission_shed(struct group *g)
{
    if (g->now_ms >= g->flow_latency_ms) {
        g->flow_latency_ms = g->now_ms + LATENCY_EVERY_MS;
        write_flow_latency(&g->flow, quorum_latency_ms(g));
        if (g->flow.is_saturated) {
            peers_saturated(g->node);
        }
    }
    write_flow_hold(&g->flow, g->now_ms, g->queued.head != NULL);
    if (g->flow.is_held &&
        g->now_ms >= g->shed_ms + g->queued.count / SHED_WRITES_PER_MS) {
        g->shed_ms = g->now_ms;
        queue_shed(g);
    }
}

void group_admission_stats_get(const struct group *g, struct group_stats *out)
{
    if (!group_leads(g)) {
        return;
    }
    if (g->latency.index != 0) {
        out->uncommitted_ms = g->node->now_ms - g->latency.since_ms;
    }
    out->is_overloaded = is_recent(g, g->refused_ms);
    out->has_full_links = is_recent(g, g->links_full_ms);
    out->excess_ms = KV_MAX(g->refused_ms, g->links_full_ms);
}
