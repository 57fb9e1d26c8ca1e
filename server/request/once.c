/* server/request/once.c - sessions, sequence numbers and stamps of the node's own. */
#include "server/request/once.h"

#include "common/base/err.h"
#include "rpc/error_detail.h"
#include "server/apply/apply_move.h"
#include "server/group/group.h"
#include "server/request/delrange.h"
#include "server/request/router.h"
#include "server/times.h"

enum {
    ONCE_RESENDS_MAX = 2, /* With one group's time. */
    /* Receipts are stored per slot and session, so the first write of every slot shares
     * one session. Only transactions and concurrent writes of a slot need others. */
    ONCE_SLOT_IDS = KV_SLOTS + KV_CONNECTIONS_MAX,
};

struct once_group {
    struct buf idle; /* A stack of unused ids of ONCE_GROUP, u32 each. */
    uint32_t ids_count;
    uint64_t skew_ms; /* The group's time minus now_ms, from a refusal; or 0. */
};

struct once {
    uint64_t session; /* Random, from the first write on. Ids are added to it. */
    uint64_t seq;
    uint64_t latest_ms, latest_at_ms; /* Caches times_latest_ms(). */
    uint32_t in_flight;
    uint64_t slot_ids_used[ONCE_SLOT_IDS / 64];
    struct once_group groups[KV_GROUPS_MAX];
};

int once_new(struct once **out)
{
    *out = kv_mem_zalloc(sizeof **out);
    return *out == NULL ? KV_ENOMEM : 0;
}

void once_free(struct once *o)
{
    for (group_id id = 0; o != NULL && id < KV_GROUPS_MAX; id++) {
        if (o->groups[id].ids_count > 0) {
            buf_close(&o->groups[id].idle);
        }
    }
    kv_mem_free(o);
}

/* ---- stamps ---- */

static group_id group_of(const struct node *n, uint16_t slot)
{
    return n->map.slots[slot] % KV_GROUPS_MAX;
}

uint64_t once_stamp(const struct node *n, uint16_t slot)
{
    struct once *o = n->once;
    group_id id = group_of(n, slot);
    const struct group *g = n->map_known ? node_group(n, id) : NULL;
    raft_term term;
    uint64_t time_ms = 0;

    if (g != NULL) {
        time_ms = clock_at(group_clock(g, &term), n->now_ms);
    }
    if (o->groups[id].skew_ms != 0 && (g == NULL || !group_is_leader(g))) {
        return n->now_ms + o->groups[id].skew_ms;
    }
    if (o->latest_at_ms != n->now_ms || o->latest_ms == 0) {
        o->latest_at_ms = n->now_ms;
        o->latest_ms = times_latest_ms(n);
    }
    if (time_ms == 0) {
        return o->latest_ms;
    }
    /* The local replica may lag behind its leader, but not the other way round. */
    time_ms = move_rule_stamp_time(time_ms, group_move_state(g)->stamp_floor_ms);
    return KV_MIN(KV_MAX(o->latest_ms, time_ms), time_ms + KV_STAMP_AHEAD_MS_MAX / 2);
}

/* Returns the group's time if the error refuses a stamp, or else 0. No copy of such a
 * write has been applied, or the error would be UNKNOWN (server/request/reply.c). */
static uint64_t refusal_time_ms(int code, struct kv_bytes text)
{
    struct rpc_error_detail detail = rpc_error_detail_parse(code, text);

    return rpc_cause_is_stamp(detail.cause) ? detail.number : 0;
}

/* Replaces the stamp of the request and of its message. Returns false, and changes
 * nothing, if memory runs out. */
static bool stamp_replace(struct request *req, uint64_t time_ms)
{
    struct buf stripped, stamped;
    bool is_replaced = false;

    buf_init(&stripped, KV_REQUEST_BYTES_MAX);
    buf_init(&stamped, KV_REQUEST_BYTES_MAX);
    rpc_option_strip(&stripped, req->message, "stamp");
    if (stripped.error != 0) {
        goto close;
    }
    rpc_option_add(&stamped, buf_bytes(&stripped), "stamp", time_ms);
    if (stamped.error != 0) {
        goto close;
    }
    if (arena_copy(&req->arena, buf_bytes(&stamped), &req->message) != 0) {
        goto close;
    }
    req->rpc.options.stamp = time_ms;
    is_replaced = true;
close:
    buf_close(&stripped);
    buf_close(&stamped);
    return is_replaced;
}

bool once_restamp(struct node *n, struct request *req, int code, struct kv_bytes text)
{
    uint64_t time_ms = code == 0 ? 0 : refusal_time_ms(code, text);

    if (time_ms == 0) {
        return false;
    }
    n->once->groups[req->group % KV_GROUPS_MAX].skew_ms = time_ms - n->now_ms;
    if (req->restamps_left == 0 || req->may_be_held) {
        return false;
    }
    req->restamps_left--;
    return stamp_replace(req, time_ms);
}

enum request_verdict once_resubmit(struct request *req, int code, struct kv_bytes text)
{
    if (!once_restamp(req->node, req, code, text)) {
        return REQUEST_PASSED;
    }
    request_move(req, REQ_WAITING);
    req->parked = NULL;
    if (req->rpc.method == RPC_KV_DELRANGE) {
        delrange_submit(req->node, req);
    } else {
        router_submit(req->node, req);
    }
    return REQUEST_TAKEN;
}

/* ---- sessions ---- */

/* Returns `first` if it is unused, or else the lowest unused id from KV_SLOTS on.
 * Returns ONCE_SLOT_IDS if there is none. */
static uint32_t slot_id_find(const struct once *o, uint32_t first)
{
    const uint64_t *used = o->slot_ids_used;

    if ((used[first / 64] >> (first % 64) & 1) == 0) {
        return first;
    }
    for (uint32_t word = KV_SLOTS / 64; word < ONCE_SLOT_IDS / 64; word++) {
        if (used[word] != UINT64_MAX) {
            return word * 64 + (uint32_t)__builtin_ctzll(~used[word]);
        }
    }
    return ONCE_SLOT_IDS;
}

static uint32_t group_id_take(struct once_group *g)
{
    uint32_t id;

    if (g->idle.len > 0) {
        buf_rewind(&g->idle, g->idle.len - sizeof id);
        memcpy(&id, g->idle.data + g->idle.len, sizeof id);
        return id;
    }
    if (g->ids_count == 0) {
        buf_init(&g->idle, SIZE_MAX / 2);
    }
    return g->ids_count++;
}

bool once_begin(struct node *n, enum once_scope scope, uint16_t slot,
                struct once_ticket *io_ticket)
{
    struct once *o = n->once;
    struct once_ticket *t = io_ticket;
    group_id group = group_of(n, slot);

    if (o->session == 0) {
        o->session = (n->env->ops->random(n->env) >> 2) + 1;
    }
    if (scope == ONCE_GROUP) {
        t->id = group_id_take(&o->groups[group]);
        t->session = o->session + ((uint64_t)group << 32 | t->id);
    } else {
        t->id = slot_id_find(o, scope == ONCE_SLOT ? slot : (uint32_t)KV_SLOTS);
        if (t->id == ONCE_SLOT_IDS) {
            return false;
        }
        o->slot_ids_used[t->id / 64] |= (uint64_t)1 << (t->id % 64);
        t->session = o->session + (t->id < KV_SLOTS ? 0 : t->id);
    }
    /* A slot that has moved has a group with another clock. */
    if (t->skew_ms == 0 || group != t->group) {
        t->resends = 0;
    }
    t->scope = (uint8_t)scope;
    t->group = group;
    t->seq = ++o->seq;
    /* Until this node learns of a handoff, two groups answer for one, so a resent write
     * uses the time that it was told. */
    if (t->skew_ms != 0) {
        t->stamp_ms = n->now_ms + t->skew_ms;
    } else {
        t->stamp_ms = once_stamp(n, slot);
    }
    t->skew_ms = 0;
    o->in_flight++;
    return true;
}

enum once_next once_end(struct node *n, struct once_ticket *io_ticket, int code,
                        struct kv_bytes text)
{
    struct once *o = n->once;
    struct once_ticket *t = io_ticket;
    uint64_t time_ms = code == 0 ? 0 : refusal_time_ms(code, text);

    if (t->session == 0) {
        return ONCE_DONE;
    }
    if (t->scope == ONCE_GROUP) {
        struct buf *idle = &o->groups[t->group].idle;

        buf_append(idle, &t->id, sizeof t->id);
        buf_rewind(idle, idle->len); /* Without memory, the id is not used again. */
    } else {
        o->slot_ids_used[t->id / 64] &= ~((uint64_t)1 << (t->id % 64));
    }
    t->session = 0;
    o->in_flight--;
    if (time_ms == 0 || t->resends++ == ONCE_RESENDS_MAX) {
        return ONCE_DONE;
    }
    t->skew_ms = time_ms - n->now_ms;
    return ONCE_RESEND;
}

uint32_t once_in_flight(const struct node *n)
{
    return n->once->in_flight;
}

bool once_owns_session(const struct node *n, uint64_t session)
{
    uint64_t first = n->once->session;

    return first != 0 && session >= first &&
           session - first < (uint64_t)KV_GROUPS_MAX << 32;
}
