/* server/request/resolve.c - prefixes, stamps, and the level of TTL options. */
#include "server/request/resolve.h"

#include "common/base/err.h"
#include "rpc/slot.h"
#include "server/apply/txn.h"
#include "server/node.h"
#include "server/request/once.h"
#include "server/request/reply.h"

#define BIT(name) RPC_OPT_BIT(RPC_OPT_##name)

enum {
    RESOLVE_RESTAMPS_MAX = 2
};

/* Narrows [begin, end) to the keys that begin with the prefix. */
static int bounds_narrow(struct request *req, struct rpc_error *out_error)
{
    struct rpc_request *q = &req->rpc;
    struct kv_bytes prefix =
        q->options.prefix_bytes.data != NULL ? q->options.prefix_bytes : q->begin;
    size_t len = prefix.len;
    uint8_t *end;

    if (len == 0 && rpc_method_is_write(q->method)) {
        return rpc_error_set(
            out_error, KV_EBADREQUEST,
            "%s: the prefix is empty; to delete all keys, give empty bounds "
            "and no prefix",
            rpc_method_name(q->method));
    }
    if (kv_bytes_compare(q->begin, prefix) < 0) {
        q->begin = prefix;
    }
    while (len > 0 && prefix.data[len - 1] == 0xff) {
        len--;
    }
    if (len == 0) {
        return 0; /* No key sorts after those with this prefix. */
    }
    end = arena_alloc(&req->arena, len);
    if (end == NULL) {
        return KV_ENOMEM;
    }
    memcpy(end, prefix.data, len);
    end[len - 1]++;
    if (q->end.len == 0 || kv_bytes_compare(kv_bytes(end, len), q->end) < 0) {
        q->end = kv_bytes(end, len);
    }
    return 0;
}

uint16_t resolve_first_slot(const struct rpc_request *q)
{
    struct rpc_txn_compare compare;
    struct rpc_txn_op op;

    if (q->txn[RPC_TXN_COMPARES].count > 0) {
        rpc_txn_compare_get(&q->txn[RPC_TXN_COMPARES], 0, &compare);
        return slot_of(compare.key);
    }
    if (q->txn[RPC_TXN_THEN].count > 0) {
        rpc_txn_op_get(&q->txn[RPC_TXN_THEN], 0, &op);
        return slot_of(op.key);
    }
    return slot_of(q->key);
}

/* Appends req->message with the options that were added for an idempotency key. The
 * message is edited, because the lists of a decoded transaction cannot be encoded. */
static void idem_options_add(const struct request *req, bool adds_ttl, struct buf *out)
{
    const struct rpc_options *o = &req->rpc.options;
    struct buf stamped;

    if (!adds_ttl) {
        rpc_option_add(out, req->message, "stamp", o->stamp);
        return;
    }
    buf_init(&stamped, out->max);
    rpc_option_add(&stamped, req->message, "stamp", o->stamp);
    if (stamped.error == 0) {
        rpc_option_add(out, buf_bytes(&stamped), "idem_ttl_ms", o->idem_ttl_ms);
    } else {
        out->error = stamped.error;
    }
    buf_close(&stamped);
}

int resolve_options(const struct node *n, struct request *req,
                    struct rpc_error *out_error)
{
    struct rpc_options *o = &req->rpc.options;
    bool has_prefix = (o->has & BIT(prefix)) != 0 &&
                      rpc_method_claims(req->rpc.method) == RPC_CLAIMS_RANGE;
    bool needs_stamp = (o->has & (BIT(idem) | BIT(stamp))) == BIT(idem);
    bool needs_ttl = needs_stamp && (o->has & BIT(idem_ttl_ms)) == 0;
    struct buf b;
    int rc;

    if (!has_prefix && !needs_stamp) {
        return 0;
    }
    if (o->prefix) {
        rc = bounds_narrow(req, out_error);
        if (rc != 0) {
            return rc;
        }
    }
    if (needs_stamp) {
        o->stamp = once_stamp(n, resolve_first_slot(&req->rpc));
        req->restamps_left = RESOLVE_RESTAMPS_MAX;
        o->has |= BIT(stamp);
    }
    if (needs_ttl) {
        o->idem_ttl_ms = KV_IDEM_TTL_MS_MAX;
        o->has |= BIT(idem_ttl_ms);
    }
    o->has &= ~BIT(prefix);
    o->prefix = false;
    /* The message may be forwarded, so it must carry the resolved options too. */
    buf_init(&b, KV_REQUEST_BYTES_MAX + 64);
    if (has_prefix) {
        rpc_request_encode(&b, &req->rpc);
    } else {
        idem_options_add(req, needs_ttl, &b);
    }
    if (b.len > KV_REQUEST_BYTES_MAX) {
        rc = rpc_error_set(out_error, KV_ETOOLARGE,
                           "%s: the request and its stamp exceed %d bytes; send less",
                           rpc_method_name(req->rpc.method), KV_REQUEST_BYTES_MAX);
    } else if (b.error != 0) {
        rc = KV_ENOMEM;
    } else {
        rc = arena_copy(&req->arena, buf_bytes(&b), &req->message);
    }
    buf_close(&b);
    return rc;
}
