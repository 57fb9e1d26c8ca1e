/* tests/server/watch/test_watch_stubs.h - the watch module on a node made of stubs.
 *
 * Histories are real; groups, connections and the clock are stubs. The node has id 2.
 * Key "t" is in group 3, "f" in FAR, and all others in group 1. */
#ifndef KV_TESTS_SERVER_WATCH_TEST_WATCH_STUBS_H
#define KV_TESTS_SERVER_WATCH_TEST_WATCH_STUBS_H

#include <stdlib.h>

#include <msgpack.h>

#include "common/base/step_size.h"
#include "rpc/event.h"
#include "rpc/slot.h"
#include "server/apply/apply_move.h"
#include "server/cluster/bootstrap.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "server/auth/principal.h"
#include "server/request/conn.h"
#include "server/request/cut_off.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/request/subrequest.h"
#include "server/reshard/token_check.h"
#include "server/cluster/leader_cache.h"
#include "server/txn/snapshot_range.h"
#include "server/watch/watch_parts.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/node_trace.h"

enum {
    CLUSTER = 0xc1,
    FAR = 70,
    CONNS = 3,
    MIB = 1024 * 1024,
    WIDE = 64 * MIB,
    NARROW = 8 * MIB,
    LOOK_MS = 20,
};

struct group {
    group_id id;
    struct history history;
    uint64_t rev, age_ms;
    bool is_hidden, is_unwanted;
    struct apply_move move;
    struct move_handoff handoffs[4];
    uint32_t handoffs_count;
};

static struct world {
    struct node node;
    struct group groups[FAR + 1], *open[KV_GROUPS_MAX];
    struct buf conns[CONNS + 2];
    struct rpc_decoder decoder;
    uint32_t leader, room; /* room: further sends that a connection accepts. */
    uint32_t notes;
    bool is_brief, is_mute, has_permissions, fails_token_test;
    int handoff_error;
} world;

static struct node *const self = &world.node;
static const group_id ids[] = {1, 3, FAR};
static const uint8_t zeroes[MIB];
static uint32_t fails_in;

static inline bool malloc_fails(void)
{
    return fails_in > 0 && --fails_in == 0;
}

/* ---- stubs ---- */

group_id group_id_get(const struct group *g)
{
    return g->id;
}

struct history *group_history(struct group *g)
{
    return &g->history;
}

uint64_t group_rev(const struct group *g)
{
    return g->rev;
}

const struct apply_move *group_move_state(const struct group *g)
{
    return &g->move;
}

uint64_t group_version(const struct group *g)
{
    return g->move.rule.version;
}

int group_handoff_before(struct group *g, uint64_t move, struct move_handoff *out)
{
    for (uint32_t i = g->handoffs_count; i-- > 0;) {
        if (g->handoffs[i].move < move) {
            *out = g->handoffs[i];
            return world.handoff_error;
        }
    }
    return KV_ENOTFOUND;
}

bool token_check_passes(const struct node *n, struct kv_bytes token, group_id except)
{
    (void)n, (void)token, (void)except;
    return !world.fails_token_test;
}

bool group_can_show(const struct group *g)
{
    return !g->is_hidden;
}

uint64_t group_age_ms(const struct group *g)
{
    return g->age_ms;
}

uint64_t group_left_ms(const struct group *g, uint64_t until_ms, bool is_long)
{
    (void)g;
    (void)is_long;
    return until_ms / 10;
}

size_t group_history_bytes(const struct node *n, bool is_watched)
{
    (void)n;
    return is_watched ? WIDE : NARROW;
}

/* This node keeps no history on disk. */
void disk_submit(struct disk *d, struct disk_job *job)
{
    (void)d, (void)job;
    fail();
}

raft_id node_replica_on(const struct node *n, group_id group, uint32_t node)
{
    assert_int_equal(node, n->config.id);
    return world.groups[group].is_unwanted ? 0 : 12;
}

uint64_t bootstrap_cluster(const struct node *n)
{
    (void)n;
    return CLUSTER;
}

uint32_t leader_cache_find(const struct node *n, group_id group)
{
    (void)n, (void)group;
    return world.leader;
}

void peers_tell_state(struct node *n)
{
    (void)n;
    trace("tell peers\n");
}

bool principal_permissions(const struct principal *g, struct kv_bytes *out_permissions)
{
    (void)g;
    *out_permissions = kv_bytes_str("");
    return world.has_permissions;
}

struct buf *conn_notify_begin(struct node *n, uint64_t conn)
{
    (void)n;
    if (world.room == 0) {
        return NULL;
    }
    world.room--;
    return &world.conns[conn];
}

size_t conn_output_room(const struct node *n)
{
    (void)n;
    return SIZE_MAX;
}

void conn_output_add(struct node *n, size_t bytes)
{
    (void)n, (void)bytes;
}

bool cut_off_is_from(const struct node *n, group_id group)
{
    (void)n;
    (void)group;
    return false;
}

/* The stub node is below the feature level of relays. */
#define NOT_CALLED(signature, ...) \
    signature                      \
    {                              \
        __VA_ARGS__;               \
        abort();                   \
    }
NOT_CALLED(void conn_output_hold(struct node *n, int64_t bytes), (void)n, (void)bytes)
NOT_CALLED(void request_move(struct request *req, enum request_phase to), (void)req,
           (void)to)
NOT_CALLED(enum request_verdict cut_off_admit(const struct node *n, struct request *req,
                                              group_id group),
           (void)n, (void)req, (void)group)
NOT_CALLED(bool peers_is_stuck(const struct node *n, uint32_t node), (void)n,
           (void)node)
NOT_CALLED(bool peers_is_slow(const struct node *n, uint32_t node), (void)n, (void)node)
NOT_CALLED(bool peers_is_responsive(const struct node *n, uint32_t node), (void)n,
           (void)node)
NOT_CALLED(bool leader_cache_is_subscribed(const struct node *n, uint64_t conn),
           (void)n, (void)conn)
NOT_CALLED(uint64_t router_ask(struct node *n, uint32_t node, struct kv_bytes message,
                               uint32_t deadline_ms, bool may_overtake),
           (void)n, (void)node, (void)message, (void)deadline_ms, (void)may_overtake)
NOT_CALLED(struct request *subrequest_create(struct node *n,
                                             const struct rpc_request *q,
                                             uint64_t deadline_ms, request_done *done,
                                             void *owner),
           (void)n, (void)q, (void)deadline_ms, (void)done, (void)owner)
NOT_CALLED(void snapshot_token_submit(struct node *n, const struct snapshot_keys *keys,
                                      uint32_t count, const struct rpc_options *options,
                                      uint64_t deadline_ms, request_done *done,
                                      void *owner),
           (void)n, (void)keys, (void)count, (void)options, (void)deadline_ms,
           (void)done, (void)owner)

void router_send_to(struct node *n, struct request *req, uint32_t leader)
{
    (void)n;
    trace("group %u is at %u\n", req->group, leader);
}

void reply_error(struct request *req, int code, const char *format, ...)
{
    char text[KV_ERROR_TEXT_MAX + 1];
    va_list args;

    (void)req;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    trace("%s %s\n", kv_err_word(code), text);
}

static inline void trace_pos(struct kv_bytes pos)
{
    assert_true(token_is_valid(pos, CLUSTER));
    trace(" |");
    for (group_id id = 0; id <= FAR; id++) {
        if (token_rev(pos, id) != 0) {
            trace(" %u:%llu", id, LLU(token_rev(pos, id)));
        }
    }
    trace("\n");
}

bool reply_encoded(struct request *req, struct buf *b)
{
    struct rpc_reply r;

    if (b->error != 0) {
        trace("no answer\n");
        return false;
    }
    assert_int_equal(
        rpc_reply_decode(&world.decoder, buf_bytes(b), req->rpc.method, &r), 0);
    assert_int_equal(r.at.node, 2);
    if (req->rpc.method == RPC_KV_UNWATCH) {
        trace("ended=%d\n", r.ended);
    } else if (!world.is_mute) {
        trace("watch %llu r%u@%llu age=%llu", LLU(r.watch), r.at.group, LLU(r.at.rev),
              LLU(r.at.age_ms));
        trace_pos(r.pos);
    }
    return true;
}

/* ---- helpers ---- */

static inline void trace_note(uint32_t conn, struct kv_bytes message)
{
    struct rpc_events events;
    struct rpc_event e;
    uint32_t prevs = 0;

    assert_int_equal(rpc_events_decode(&world.decoder, message, &events), 0);
    trace("%u/%llu:", conn, LLU(events.watch));
    for (uint32_t i = 0; i < events.events.count; i++) {
        rpc_event_get(&events, i, &e);
        prevs += e.has_prev;
        if (!world.is_brief) {
            trace(" %s %.*s%s%.*s@%llu%s%.*s", rpc_event_name(e.type), TEXT(e.key),
                  e.has_value ? "=" : "", TEXT(e.value), LLU(e.rev),
                  e.has_prev ? " was " : "", TEXT(e.prev));
        }
        if (e.ttl_ms != 0) {
            trace(" ttl=%u", (unsigned)e.ttl_ms);
        }
    }
    if (world.is_brief) {
        trace(" %u events, %u before", events.events.count, prevs);
    }
    trace_pos(events.pos);
}

/* Ends an event loop iteration. The buffers then hold only whole notifications. */
static inline void flush(void)
{
    watches_flush(self);
    watches_check(self->watches, false);
    for (uint32_t conn = 1; conn <= CONNS; conn++) {
        struct buf *b = &world.conns[conn];

        assert_int_equal(b->error, 0);
        for (size_t at = 0, end = 0; at < b->len; at = end) {
            msgpack_unpacked one;

            msgpack_unpacked_init(&one);
            assert_true(msgpack_unpack_next(&one, (char *)b->data, b->len, &end) > 0);
            msgpack_unpacked_destroy(&one);
            world.notes++;
            if (!world.is_mute) {
                trace_note(conn, kv_bytes(b->data + at, end - at));
            }
        }
        buf_reset(b);
    }
}

static inline void after(uint64_t ms)
{
    self->now_ms += ms;
    watches_tick(self);
    flush();
}

static inline uint64_t due_in_ms(void)
{
    return watches_deadline_ms(self) - self->now_ms;
}

static inline void buffer_takes(size_t bytes)
{
    buf_close(&world.conns[1]);
    buf_init(&world.conns[1], bytes);
}

static inline void watch(uint64_t conn, const char *key, struct rpc_options options)
{
    struct request req = {.node = self, .origin = REQ_FROM_CONN, .conn = conn};

    rpc_request_init(&req.rpc, RPC_KV_WATCH, 0);
    req.rpc.key = kv_bytes_str(key);
    req.rpc.options = options;
    watch_submit(self, &req);
    watches_check(self->watches, false);
}

#define WATCH(conn, key, ...) watch(conn, key, (struct rpc_options){__VA_ARGS__})

static inline void unwatch(uint64_t conn, uint64_t id)
{
    struct request req = {.node = self, .origin = REQ_FROM_CONN, .conn = conn};

    rpc_request_init(&req.rpc, RPC_KV_UNWATCH, 0);
    req.rpc.watch = id;
    watch_end_submit(self, &req);
    watches_check(self->watches, false);
}

static inline struct kv_bytes pos_of(group_id id, uint64_t rev)
{
    static uint8_t token[TOKEN_ONE_BYTES_MAX];

    return kv_bytes(token, token_make(CLUSTER, id, rev, token));
}

static inline struct history *entry_begin(group_id id, enum history_cause cause)
{
    struct group *g = &world.groups[id];

    history_begin(&g->history, ++g->rev, cause);
    g->history.is_distinct = true;
    return &g->history;
}

static inline void entry_end(group_id id)
{
    assert_int_equal(history_commit(&world.groups[id].history), 1);
    watches_on_batch(self, &world.groups[id]);
}

static inline void row_change(struct history *h, const char *key,
                              struct kv_bytes before, struct kv_bytes value)
{
    struct row old = {.kind = ROW_KV, .key = kv_bytes_str(key), .value = before};
    struct row now = {.kind = ROW_KV, .key = old.key, .value = value};

    now.deleted = h->cause != HISTORY_PUT && h->cause != HISTORY_TOUCH;
    history_changing(h, before.len > 0 ? &old : NULL, &now);
}

static inline void put_bytes(group_id id, const char *key, size_t bytes)
{
    row_change(entry_begin(id, HISTORY_PUT), key, kv_bytes(zeroes, 0),
               kv_bytes(zeroes, bytes));
    entry_end(id);
}

static inline void put(group_id id, const char *key)
{
    put_bytes(id, key, 0);
}

static inline void snapshot(group_id id, uint64_t rev)
{
    world.groups[id].rev = rev;
    history_reset(&world.groups[id].history, rev);
    watches_on_reset(self, &world.groups[id]);
    assert_trace("");
}

static inline void stats_are(uint32_t open, uint32_t behind, uint64_t events,
                             uint64_t over)
{
    struct watches_stats s;

    watches_stats_get(self->watches, &s);
    assert_int_equal(s.open, open);
    assert_int_equal(s.behind, behind);
    assert_int_equal(s.events, events);
    assert_int_equal(s.overflows, over);
}

static inline int setup(void **state)
{
    (void)state;
    memset(&world, 0, sizeof world);
    trace_clear();
    step_size_set(UINT32_MAX);
    world.room = UINT32_MAX;
    self->config.id = 2;
    self->config.max_connections = CONNS;
    self->start_ms = 500;
    self->now_ms = 100000;
    self->groups = world.open;
    self->groups_cap = KV_GROUPS_MAX;
    self->groups_end = FAR + 1;
    self->map_known = true;
    for (size_t i = 0; i < KV_ARRAY_COUNT(ids); i++) {
        struct group *g = world.open[ids[i]] = &world.groups[ids[i]];

        *g = (struct group){.id = ids[i], .rev = 100 * (uint64_t)ids[i]};
        history_init(&g->history, NARROW);
        history_reset(&g->history, g->rev);
        self->map.groups[self->map.groups_count++] = (struct map_group){
            .id = (uint16_t)g->id, .replicas_count = 1, .replicas = {{15, 5}}};
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(self->map.slots); i++) {
        self->map.slots[i] = 1;
    }
    self->map.slots[slot_of(kv_bytes_str("t"))] = 3;
    self->map.slots[slot_of(kv_bytes_str("f"))] = FAR;
    for (size_t i = 0; i < KV_ARRAY_COUNT(world.conns); i++) {
        buf_init(&world.conns[i], WIDE);
    }
    assert_int_equal(watches_new(self, WIDE, &self->watches), 0);
    after(0);
    return rpc_decoder_init(&world.decoder);
}

static inline int teardown(void **state)
{
    (void)state;
    fails_in = 0;
    watches_free(self->watches);
    for (size_t i = 0; i < KV_ARRAY_COUNT(ids); i++) {
        history_close(&world.groups[ids[i]].history);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(world.conns); i++) {
        buf_close(&world.conns[i]);
    }
    rpc_decoder_close(&world.decoder);
    assert_trace("");
    return 0;
}

#endif
