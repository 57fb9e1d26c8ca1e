/* server/group/group_command.c - translates a request into a log command. */
#include "rpc/feature_level.h"
#include "server/cluster/change.h"
#include "server/group/group_internal.h"
#include "server/lock/group_fence.h"
#include "server/lock/group_lock.h"

/* Sets the session or idempotency prefix. node_request() has validated the options. */
static void prefixes_of(const struct group *g, const struct request *req,
                        struct command *c)
{
    const struct rpc_options *o = &req->rpc.options;

    if (o->session != 0) {
        c->session = (struct command_session){
            .session = o->session,
            .seq = o->seq,
            .ack = (o->has & RPC_OPT_BIT(RPC_OPT_ack)) != 0 ? o->ack : o->seq,
            .stamp_ms = o->stamp,
        };
    }
    if (o->idem.len > 0) {
        c->idem = (struct command_idem){
            .key = o->idem,
            .stamp_ms = o->stamp,
            .ttl_ms = o->idem_ttl_ms != 0 ? o->idem_ttl_ms : (uint32_t)KV_RETENTION_MS,
            .is_wide =
                g->node->map.level >= LEVEL_ATTEMPTS &&
                (req->is_wide || rpc_method_kind(req->rpc.method) == RPC_KIND_PART),
        };
    }
}

uint16_t group_any_slot(const struct group *g)
{
    uint16_t slot = 0;

    while (slot < KV_SLOTS - 1 && !apply_owns(&g->apply, slot)) {
        slot++;
    }
    return slot;
}

static void delrange_command(const struct group *g, const struct rpc_request *q,
                             struct command *c)
{
    uint32_t limit = q->options.limit;

    c->kind = COMMAND_KV_DELRANGE;
    c->slot = group_any_slot(g);
    c->begin = q->begin;
    c->end = q->end;
    c->rows_max = (uint16_t)(limit == 0 ? (uint32_t)KV_RANGE_ITEMS_DEFAULT : limit);
}

static uint64_t put_ttl_ms(const struct rpc_options *o)
{
    return o->long_ttl_ms != 0 ? o->long_ttl_ms : o->ttl_ms;
}

/* Copies the TTL options of a cas or incr. Returns false if it has none. */
static bool ttl_take(const struct rpc_options *o, struct command *c)
{
    c->ttl_ms = o->ttl_ms;
    c->keep_ttl = o->keep_ttl;
    return o->ttl_ms != 0 || o->keep_ttl;
}

static void cas_command(const struct rpc_request *q, struct command *c)
{
    c->kind = ttl_take(&q->options, c) ? COMMAND_KV_CAS_TTL : COMMAND_KV_CAS;
    c->has_expected = q->has_expected;
    c->has_replacement = q->has_replacement;
    c->expected = q->has_expected ? q->expected : kv_bytes(NULL, 0);
    c->replacement = q->has_replacement ? q->replacement : kv_bytes(NULL, 0);
}

static void part_command(const struct request *req, struct command *c)
{
    c->kind = req->rpc.method == RPC_TXN_PREPARE  ? COMMAND_TXN_PREPARE
              : req->rpc.method == RPC_TXN_DECIDE ? COMMAND_TXN_DECIDE
                                                  : COMMAND_TXN_END;
    c->part = req->rpc.value;
    c->txn = req->txn;
}

struct command group_command_of(const struct group *g, const struct request *req)
{
    const struct rpc_request *q = &req->rpc;
    struct command c = {.slot = req->slot, .key = q->key};

    prefixes_of(g, req, &c);
    c.has_if_rev = (q->options.has & RPC_OPT_BIT(RPC_OPT_if_rev)) != 0;
    c.if_rev = q->options.if_rev;
    group_fence_command(req, &c);
    if (c.kind == COMMAND_FENCE_MARK) {
        return c;
    }
    switch (q->method) {
    case RPC_KV_PUT:
        c.kind = COMMAND_KV_PUT;
        c.value = q->value;
        c.ttl_ms = put_ttl_ms(&q->options);
        return c;
    case RPC_KV_DEL:
        c.kind = COMMAND_KV_DEL;
        return c;
    case RPC_KV_TOUCH:
        c.kind = COMMAND_KV_TOUCH;
        c.ttl_ms = q->count;
        return c;
    case RPC_KV_CAS:
        cas_command(q, &c);
        return c;
    case RPC_KV_GETSET:
        c.kind = COMMAND_KV_GETSET;
        c.value = q->value;
        c.ttl_ms = q->options.ttl_ms;
        return c;
    case RPC_KV_INCR:
        c.kind = ttl_take(&q->options, &c) ? COMMAND_KV_INCR_TTL : COMMAND_KV_INCR;
        c.delta = q->delta;
        return c;
    case RPC_KV_TXN:
    case RPC_KV_ADD:
        c.kind = req->is_wide ? COMMAND_TXN_WIDE : COMMAND_KV_TXN;
        c.txn = req->txn;
        return c;
    case RPC_TXN_PREPARE:
    case RPC_TXN_DECIDE:
    case RPC_TXN_END:
        part_command(req, &c);
        return c;
    case RPC_KV_DELRANGE:
        delrange_command(g, q, &c);
        return c;
    case RPC_USER_SET:
        return (struct command){.kind = COMMAND_USER_SET,
                                .rev_replaced = q->options.if_rev,
                                .owner = user_by_name(q->options.by, NULL),
                                .key = q->key,
                                .value = q->value};
    case RPC_AUDIT_SEAL:
        c = (struct command){.kind = COMMAND_AUDIT_SEAL};
        KV_ASSERT(
            audit_seal_next(&(struct kv_bytes){q->value.data, q->value.len}, &c.seal));
        return c;
    case RPC_CHANGES:
        c.kind = COMMAND_MAP_SET;
        c.epoch_replaced = req->change->epoch_replaced;
        c.epoch = req->change->told.epoch;
        c.map = req->change->map;
        return c;
    default:
        KV_ASSERT(rpc_method_lock(q->method) != RPC_UNKNOWN);
        group_lock_command(req, &c);
        return c;
    }
}
