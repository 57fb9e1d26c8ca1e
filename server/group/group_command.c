/* server/group/group_command.c - translates a request into a log command. */
#include "server/cluster/change.h"
#include "server/group/group_internal.h"
#include "server/lock/group_fence.h"

/* Sets the session or idempotency prefix. node_request() has validated the options. */
static void prefixes_of(const struct request *req, struct command *c)
{
    const struct rpc_options *o = &req->rpc.options;

    if (o->session != 0) {
        c->session = (struct command_session){
            .session = o->session,
            .seq = o->seq,
            .ack = (o->has & RPC_OPT_BIT(RPC_OPT_ack)) != 0 ? o->ack : o->seq,
            .stamp_ms = o->stamp,
            .ack_all = o->ack_all,
        };
    }
    if (o->idem.len > 0) {
        c->idem = (struct command_idem){
            .key = o->idem,
            .stamp_ms = o->stamp,
            .ttl_ms = o->idem_ttl_ms != 0 ? o->idem_ttl_ms : (uint32_t)KV_RETENTION_MS,
            .is_wide =
                req->is_wide || rpc_method_kind(req->rpc.method) == RPC_KIND_PART,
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

/* Copies the TTL options of a cas or incr. Returns false if the plain kind of command
 * does what they ask for. */
static bool ttl_take(const struct rpc_options *o, struct command *c)
{
    c->ttl_ms = o->ttl_ms;
    c->keep_ttl = o->keep_ttl;
    return o->ttl_ms != 0 || o->keep_ttl || (o->has & RPC_OPT(keep_ttl)) != 0;
}

void group_command_put(const struct group *g, const struct request *req,
                       struct command *io)
{
    (void)g;
    io->kind = COMMAND_KV_PUT;
    io->lease_lock = req->rpc.options.lease.lock;
    io->token = req->rpc.options.lease.token;
    io->value = req->rpc.value;
    io->ttl_ms = req->rpc.options.long_ttl_ms != 0 ? req->rpc.options.long_ttl_ms
                                                   : req->rpc.options.ttl_ms;
}

void group_command_del(const struct group *g, const struct request *req,
                       struct command *io)
{
    (void)g;
    (void)req;
    io->kind = COMMAND_KV_DEL;
}

void group_command_touch(const struct group *g, const struct request *req,
                         struct command *io)
{
    (void)g;
    io->kind = COMMAND_KV_TOUCH;
    io->ttl_ms = req->rpc.count;
}

void group_command_cas(const struct group *g, const struct request *req,
                       struct command *io)
{
    const struct rpc_request *q = &req->rpc;

    (void)g;
    if (ttl_take(&q->options, io)) {
        io->kind = COMMAND_KV_CAS_TTL;
    } else {
        io->kind = COMMAND_KV_CAS;
    }
    io->has_expected = q->has_expected;
    io->has_replacement = q->has_replacement;
    io->expected = q->has_expected ? q->expected : kv_bytes(NULL, 0);
    io->replacement = q->has_replacement ? q->replacement : kv_bytes(NULL, 0);
}

void group_command_getset(const struct group *g, const struct request *req,
                          struct command *io)
{
    (void)g;
    io->kind = COMMAND_KV_GETSET;
    io->value = req->rpc.value;
    io->ttl_ms = req->rpc.options.ttl_ms;
}

void group_command_incr(const struct group *g, const struct request *req,
                        struct command *io)
{
    (void)g;
    if (ttl_take(&req->rpc.options, io)) {
        io->kind = COMMAND_KV_INCR_TTL;
    } else {
        io->kind = COMMAND_KV_INCR;
    }
    io->delta = req->rpc.delta;
}

void group_command_txn(const struct group *g, const struct request *req,
                       struct command *io)
{
    (void)g;
    io->kind = req->is_wide ? COMMAND_TXN_WIDE : COMMAND_KV_TXN;
    io->keeps_results = req->rpc.method == RPC_KV_TXN &&
                        (io->session.session != 0 || io->idem.key.len > 0);
    io->txn = req->txn;
}

void group_command_delrange(const struct group *g, const struct request *req,
                            struct command *io)
{
    uint32_t limit = req->rpc.options.limit;

    io->kind = COMMAND_KV_DELRANGE;
    io->slot = group_any_slot(g);
    io->begin = req->rpc.begin;
    io->end = req->rpc.end;
    io->rows_max = (uint16_t)(limit == 0 ? (uint32_t)KV_RANGE_ITEMS_DEFAULT : limit);
}

void group_command_map(const struct group *g, const struct request *req,
                       struct command *io)
{
    (void)g;
    io->kind = COMMAND_MAP_SET;
    io->epoch_replaced = req->change->epoch_replaced;
    io->epoch = req->change->told.epoch;
    io->map = req->change->map;
}

void group_command_of(const struct group *g, const struct request *req,
                      struct command *out)
{
    const struct rpc_request *q = &req->rpc;

    *out = (struct command){0};
    if (q->method == RPC_TXN_ASK) {
        out->kind = COMMAND_TXN_ASK;
        out->value = q->value;
        return;
    }
    out->slot = req->slot;
    out->key = q->key;
    if (req->is_write) { /* The mark of a read leaves no receipt. */
        prefixes_of(req, out);
    }
    out->has_if_rev = (q->options.has & RPC_OPT_BIT(RPC_OPT_if_rev)) != 0;
    out->if_rev = q->options.if_rev;
    group_fence_command(req, out);
    if (out->kind != COMMAND_FENCE_MARK) {
        KV_ASSERT(group_handlers[q->method].command != NULL);
        group_handlers[q->method].command(g, req, out);
    }
    out->preserves = command_is(out->kind, COMMAND_PRESERVES);
}

enum request_verdict group_command_propose(struct group *g, struct request *req,
                                           struct write_batch *b)
{
    if (!b->is_evaluated) {
        group_command_of(g, req, &b->command);
    }
    return REQUEST_PASSED;
}
