/* server/lock/deadlock.c - polls groups for lock waits and cancels deadlock victims. */
#include "server/lock/deadlock.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/apply/fields.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/request/subrequest.h"
#include "server/lock/wait_graph.h"

enum {
    DEADLOCK_PAUSE_MS = 300,    /* Pause between two rounds. */
    DEADLOCK_TIMEOUT_MS = 1000, /* A slower group is left out of the round. */
    DEADLOCK_ROUND_BYTES_MAX = 4 * 1024 * 1024,
};

/* Exists from the first notification until no group has waits with `under`. */
struct deadlock {
    uint64_t groups[NODE_GROUP_WORDS]; /* The groups to poll in the next round. */
    /* The groups that this round has yet to poll. */
    uint64_t unpolled[NODE_GROUP_WORDS];
    bool was_busy;          /* The latest reply was BUSY. */
    struct buf before, now; /* The replies of the last two rounds. */
    uint32_t in_flight;     /* Polls and cancellations in flight. */
    bool is_round;          /* `now` has not been analyzed yet. */
    uint64_t next_ms;       /* When the next round is due. */
};

/* Sends `lock.waits` to a group, as subrequest_group() does. */
static void deadlock_send(struct node *n, group_id group, struct kv_bytes body,
                          request_done *done, void *owner)
{
    uint64_t deadline_ms = n->now_ms + node_timeout_ms(n, DEADLOCK_TIMEOUT_MS, 3);
    struct rpc_request q;

    rpc_request_init(&q, RPC_LOCK_WAITS, 0);
    q.value = body;
    subrequest_group(n, group, &q, deadline_ms, done, owner);
}

/* ---- notifications ---- */

static void notify_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    (void)n; /* A lost notification is repeated. */
    (void)owner;
    (void)reply;
}

void deadlock_notify(struct node *n, group_id group)
{
    uint8_t body[3] = {DEADLOCK_NOTIFY};

    (void)fields_put_u16(body + 1, group);
    deadlock_send(n, NODE_META_GROUP, kv_bytes(body, sizeof body), notify_done, NULL);
}

void deadlock_on_notify(struct node *n, group_id group)
{
    struct deadlock *d = n->deadlock;

    if (group == NODE_META_GROUP || group >= KV_GROUPS_MAX) {
        return;
    }
    if (d == NULL) {
        d = kv_mem_zalloc(sizeof *d);
        if (d == NULL) {
            return;
        }
        buf_init(&d->before, DEADLOCK_ROUND_BYTES_MAX);
        buf_init(&d->now, DEADLOCK_ROUND_BYTES_MAX);
        d->next_ms = n->now_ms;
        n->deadlock = d;
    }
    d->groups[group / 64] |= (uint64_t)1 << (group % 64);
}

/* ---- rounds ---- */

/* Completes a poll or a cancellation. A group that lists no waits is not polled again
 * until it sends another notification. */
static void on_reply(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct deadlock *d = owner;
    size_t mark = buf_mark(&d->now);

    KV_ASSERT(d->in_flight > 0);
    d->in_flight--;
    d->was_busy = reply->error == KV_EBUSY;
    if (reply->error == 0 && reply->value.len > 0) {
        deadlock_on_notify(n, reply->at.group);
        buf_append_bytes(&d->now, reply->value);
        if (d->now.error != 0) {
            buf_rewind(&d->now, mark);
        }
    }
}

/* Polls the remaining groups of the round. Returns false if there was none. */
static bool round_poll(struct node *n, struct deadlock *d)
{
    static const uint8_t body[] = {DEADLOCK_LIST};
    bool has_polled = false;
    uint32_t cursor = 0;
    group_id group;

    while (node_bits_next(d->unpolled, &cursor, &group)) {
        has_polled = true;
        d->was_busy = false;
        d->in_flight++;
        deadlock_send(n, group, kv_bytes(body, sizeof body), on_reply, d);
        /* Waiters may fill the node's request pool. The other polls then go first, or
         * the same groups would be missing from every round. */
        if (d->was_busy && d->in_flight > 0) {
            break;
        }
        d->unpolled[group / 64] &= ~((uint64_t)1 << (group % 64));
    }
    return has_polled;
}

static void round_begin(struct node *n, struct deadlock *d)
{
    struct buf oldest = d->before;

    d->before = d->now;
    d->now = oldest;
    buf_reset(&d->now);
    memcpy(d->unpolled, d->groups, sizeof d->groups);
    memset(d->groups, 0, sizeof d->groups);
    d->is_round = round_poll(n, d);
}

static void victim_cancel(struct node *n, struct deadlock *d,
                          const struct wait_graph_victim *v)
{
    uint8_t body[11 + KV_LOCK_NAME_BYTES_MAX + WAITS_TEXT_BYTES] = {DEADLOCK_CANCEL};
    uint8_t *p = fields_put_u16(fields_put_u64(body + 1, v->id), v->lock.len);

    p = fields_put_bytes(fields_put_bytes(p, v->lock), kv_bytes_str(v->why));
    d->in_flight++;
    deadlock_send(n, map_group_for_key(&n->map, v->lock),
                  kv_bytes(body, (size_t)(p - body)), on_reply, d);
}

static void round_analyze(struct node *n, struct deadlock *d)
{
    /* With authentication, do not reveal lock names that the victim may lack permission
     * to read. */
    struct wait_graph_rounds rounds = {.before = buf_bytes(&d->before),
                                       .now = buf_bytes(&d->now),
                                       .names_all = n->auth == NULL};
    struct wait_graph_victim *victims = NULL;
    struct arena arena;
    uint32_t count = 0;

    d->is_round = false;
    d->next_ms = n->now_ms + DEADLOCK_PAUSE_MS;
    arena_init(&arena, 16384, 0);
    if (wait_graph_find_victims(&rounds, &arena, &victims, &count) == 0 && count > 0) {
        node_log(n, LOG_INFO, "deadlocks=%u: canceling the newest wait in each cycle",
                 count);
        for (uint32_t i = 0; i < count; i++) {
            victim_cancel(n, d, &victims[i]);
        }
    }
    arena_close(&arena);
}

void deadlock_tick(struct node *n)
{
    struct deadlock *d = n->deadlock;
    const struct group *meta = node_group(n, NODE_META_GROUP);

    if (n->now_ms < deadlock_deadline_ms(n)) {
        return;
    }
    if (meta == NULL || !group_is_leader(meta)) {
        deadlock_free(n);
    } else if (d->is_round) {
        bool has_polled = round_poll(n, d);

        if (!has_polled) {
            round_analyze(n, d);
        }
    } else {
        round_begin(n, d);
        if (!d->is_round) {
            deadlock_free(n);
        }
    }
}

uint64_t deadlock_deadline_ms(const struct node *n)
{
    const struct deadlock *d = n->deadlock;

    if (d == NULL || d->in_flight > 0) {
        return UINT64_MAX;
    }
    return d->is_round ? n->now_ms : d->next_ms;
}

void deadlock_free(struct node *n)
{
    if (n->deadlock != NULL) {
        buf_close(&n->deadlock->before);
        buf_close(&n->deadlock->now);
        kv_mem_free(n->deadlock);
        n->deadlock = NULL;
    }
}
