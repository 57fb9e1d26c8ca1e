/* server/peer/peers_time.c - the TIME frame: each node reads the clocks of the groups
 * that it shares with a peer (server/feature/README.md).
 *
 * A node asks when a link comes up, when a replica has lost the time, and once a
 * second. A reply repeats the time of its request, so one that waited in a queue or in
 * the socket of a paused process is recognized and dropped. */
#include "common/base/duration.h"
#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/peer/peer_time.h"
#include "server/feature/group_time.h"
#include "server/peer/peers_parts.h"

enum {
    TIME_EVERY_MS = 1000,
    TIME_TRIP_MS_MAX = 1000,
};

static void time_send(struct node *n, struct peer *p, const struct peer_time *t)
{
    struct peer_head head = peers_head(n, p->node, PEER_TIME);
    size_t mark = peer_frame_begin(&p->out.frames, &head);

    peer_time_encode(&p->out.frames, t);
    if (peer_frame_end(&p->out.frames, mark) == 0) {
        n->peers->stats.frames_out++;
    }
}

void time_look(struct node *n)
{
    struct peers *ps = n->peers;

    for (struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        if (p->up_since_ms != 0 && n->now_ms >= p->time_ask_ms) {
            struct peer_time ask = {.asked_ms = n->now_ms};

            ask.asked_us = node_clock_us(n);
            p->time_ask_ms = n->now_ms + TIME_EVERY_MS;
            time_send(n, p, &ask);
        }
    }
}

void peers_time_ask(struct node *n)
{
    for (uint32_t i = 0; i < n->peers->count; i++) {
        n->peers->peers[i].time_ask_ms = 0;
    }
}

bool peers_may_tell_time(const struct node *n, uint32_t node)
{
    return peers_find(n->peers, node) != NULL;
}

static int request_take(struct node *n, struct peer *p, struct peer_time t)
{
    t.is_reply = true;
    t.groups_count = 0;
    t.groups = arena_alloc(&n->peers->arena, n->groups_end * sizeof *t.groups);
    if (t.groups == NULL) {
        return KV_ENOMEM;
    }
    for (group_id id = 0; id < n->groups_end; id++) {
        const struct group *g = node_group(n, id);
        struct time_reading r;

        if (g != NULL && node_replica_on(n, id, p->node) != 0 &&
            group_time_read(g, &r)) {
            t.groups[t.groups_count++] = (struct peer_time_group){
                id, r.time_ms, r.origin, r.last, r.is_from_leader};
        }
    }
    time_send(n, p, &t);
    return 0;
}

static void reply_take(struct node *n, const struct peer *p, const struct peer_time *t)
{
    /* Only the first clock counts a suspend, and only the second advances in a turn. */
    uint64_t trip_ms = n->now_ms - t->asked_ms;
    uint64_t exact_ms = (node_clock_us(n) - t->asked_us) / US_PER_MS;
    /* The readings must hold at n->now_ms, which is rounded down, and may precede the
     * reply's arrival by the length of this turn. */
    uint64_t early_ms = 1 + (exact_ms - KV_MIN(exact_ms, trip_ms));

    if (KV_MAX(trip_ms, exact_ms) > TIME_TRIP_MS_MAX) {
        return;
    }
    for (uint32_t i = 0; i < t->groups_count; i++) {
        const struct peer_time_group *sent = &t->groups[i];
        struct group *g = node_group(n, sent->group);
        raft_id from = g == NULL ? 0 : node_replica_on(n, sent->group, p->node);

        if (from != 0 && sent->time_ms > early_ms) {
            struct time_reading r = {sent->time_ms - early_ms, sent->origin, sent->last,
                                     sent->leads};

            node_group_touch(n, sent->group);
            group_time_on_reading(g, from, &r);
        }
    }
}

int time_take(struct node *n, struct peer *p, struct kv_bytes body)
{
    struct peer_time t;
    int rc = peer_time_decode(&n->peers->decoder, body, &n->peers->arena, &t);

    if (rc != 0) {
        return rc;
    }
    if (!t.is_reply) {
        return request_take(n, p, t);
    }
    reply_take(n, p, &t);
    return 0;
}
