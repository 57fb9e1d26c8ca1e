/* client/txn.c - kv_transact(): lists to bytes, and results back. */
#include "client/client.h"

#include "rpc/slot.h"
#include "rpc/txn.h"

enum {
    PACK_BYTES_MAX =
        16 * 1024, /* All that is not key or value: 384 items and options. */
};

_Static_assert((int)KV_WHAT_NUMBER == (int)RPC_TXN_NUMBER, "the same numbers");
_Static_assert((int)KV_TEST_GE == (int)RPC_TXN_GE, "the same numbers");

/* The lists as rpc/ wants them. */
struct lists {
    struct rpc_txn_compare compares[KV_TXN_OPS_MAX];
    struct rpc_txn_op ops[2][KV_TXN_OPS_MAX];
    struct rpc_under lease; /* For KV_TXN_LEASE. */
};

static int wrong_set(const char **out_wrong, int error, const char *wrong)
{
    *out_wrong = wrong;
    return error;
}

/* A view of the user's; the first key is kept for routing. */
static int key_take(struct kv_view key, struct kv_view *io_first, struct kv_bytes *out,
                    const char **out_wrong)
{
    if (key.data == NULL || key.len < KV_KEY_BYTES_MIN) {
        return wrong_set(out_wrong, KV_EINVAL, "a key in the transaction is empty");
    }
    if (key.len > KV_KEY_BYTES_MAX) {
        return wrong_set(out_wrong, KV_ETOOLARGE,
                         "a key in the transaction is longer than 480 bytes");
    }
    if (io_first->data == NULL) {
        *io_first = key;
    }
    *out = kv_bytes(key.data, key.len);
    return 0;
}

static int value_take(struct kv_view value, struct kv_bytes *out,
                      const char **out_wrong)
{
    if (value.data == NULL) {
        return wrong_set(out_wrong, KV_EINVAL, "a value in the transaction is nil");
    }
    if (value.len > KV_VALUE_BYTES_MAX) {
        return wrong_set(out_wrong, KV_ETOOLARGE,
                         "a value in the transaction is longer than 1 MiB");
    }
    *out = kv_bytes(value.data, value.len);
    return 0;
}

static int compare_take(const struct kv_compare *from, struct kv_view *io_first,
                        struct rpc_txn_compare *out, const char **out_wrong)
{
    int rc = key_take(from->key, io_first, &out->key, out_wrong);

    if (rc == 0 &&
        ((uint32_t)from->what > KV_WHAT_NUMBER || (uint32_t)from->test > KV_TEST_GE ||
         ((from->what == KV_WHAT_EXISTS || from->what == KV_WHAT_LOCK) &&
          from->test > KV_TEST_NE))) {
        rc = wrong_set(out_wrong, KV_EINVAL,
                       "a comparison has an invalid target or operator");
    }
    if (rc == 0 && from->what == KV_WHAT_LOCK &&
        (from->key.len > KV_LOCK_NAME_BYTES_MAX || from->rev == 0)) {
        rc = wrong_set(
            out_wrong, KV_EINVAL,
            "a lock comparison needs a name of up to 256 bytes and a nonzero token");
    }
    if (rc == 0 && from->what == KV_WHAT_VALUE) {
        rc = value_take(from->value, &out->value, out_wrong);
    }
    out->what = (enum rpc_txn_what)from->what;
    out->test = (enum rpc_txn_test)from->test;
    out->rev = from->rev;
    out->exists = from->exists;
    return rc;
}

static int ttl_take(const struct kv_txn_op *from, struct rpc_txn_op *out,
                    const char **out_wrong)
{
    out->ttl_ms = from->ttl_ms;
    out->keep_ttl = from->op != KV_OP_ADD && from->limit == KV_TXN_KEEP_TTL;
    return from->ttl_ms > KV_TTL_MS_MAX
               ? wrong_set(out_wrong, KV_EINVAL,
                           "a ttl_ms in the transaction exceeds 30 days")
               : 0;
}

static int lease_take(const struct kv_txn_op *from, const struct rpc_under *lease,
                      struct rpc_txn_op *out, const char **out_wrong)
{
    out->lease = *lease;
    return from->op != KV_OP_PUT || from->ttl_ms != 0 || lease->token == 0
               ? wrong_set(out_wrong, KV_EINVAL,
                           "KV_TXN_LEASE needs a put without a TTL, and a lease in the "
                           "request's kv_extension")
               : 0;
}

static int op_take(const struct kv_txn_op *from, const struct rpc_under *lease,
                   struct kv_view *io_first, struct rpc_txn_op *out,
                   const char **out_wrong)
{
    int rc = 0;

    if (from->op != KV_OP_RANGE || from->key.len > 0) {
        rc = key_take(from->key, io_first, &out->key, out_wrong);
    } else if (io_first->data == NULL) {
        *io_first = kv_str("");
    }
    if (rc == 0 && from->limit == KV_TXN_LEASE) {
        rc = lease_take(from, lease, out, out_wrong);
    }
    if (rc != 0) {
        return rc;
    }
    out->delta = from->delta;
    out->limit = from->limit;
    switch (from->op) {
    case KV_OP_GET:
        out->verb = RPC_TXN_GET;
        return 0;
    case KV_OP_PUT:
    case KV_OP_ADD:
        out->verb = from->op == KV_OP_ADD ? RPC_TXN_ADD : RPC_TXN_PUT;
        rc = ttl_take(from, out, out_wrong);
        return rc != 0 ? rc : value_take(from->value, &out->value, out_wrong);
    case KV_OP_DEL:
        out->verb = RPC_TXN_DEL;
        return 0;
    case KV_OP_INCR:
        out->verb = RPC_TXN_INCR;
        out->drops_ttl = from->limit == KV_TXN_SET_TTL && from->ttl_ms == 0;
        return ttl_take(from, out, out_wrong);
    case KV_OP_RANGE:
        out->verb = RPC_TXN_RANGE;
        return from->limit > KV_RANGE_ITEMS_MAX
                   ? wrong_set(out_wrong, KV_EINVAL, "the limit is greater than 10000")
                   : value_take(from->value, &out->value, out_wrong);
    default:
        return wrong_set(
            out_wrong, KV_EINVAL,
            "a transaction supports only get, put, del, incr, range and add");
    }
}

/* Fills in the lists. */
static int lists_take(const struct kv_txn *txn, struct lists *l,
                      struct kv_view *out_key, const char **out_wrong)
{
    const struct kv_txn_op *from[2] = {txn->then, txn->otherwise};
    size_t counts[2] = {txn->then_count, txn->otherwise_count};
    int rc = 0;

    for (size_t i = 0; i < txn->compares_count && rc == 0; i++) {
        rc = compare_take(&txn->compares[i], out_key, &l->compares[i], out_wrong);
    }
    for (size_t k = 0; k < 2; k++) {
        for (size_t i = 0; i < counts[k] && rc == 0; i++) {
            rc = op_take(&from[k][i], &l->lease, out_key, &l->ops[k][i], out_wrong);
        }
    }
    return rc;
}

/* Bytes of all keys and values. */
static size_t lists_bytes(const struct kv_txn *txn, const struct lists *l)
{
    size_t bytes = 0;

    for (size_t i = 0; i < txn->compares_count; i++) {
        bytes += l->compares[i].key.len + l->compares[i].value.len;
    }
    for (size_t i = 0; i < txn->then_count; i++) {
        bytes +=
            l->ops[0][i].key.len + l->ops[0][i].value.len + l->ops[0][i].lease.lock.len;
    }
    for (size_t i = 0; i < txn->otherwise_count; i++) {
        bytes +=
            l->ops[1][i].key.len + l->ops[1][i].value.len + l->ops[1][i].lease.lock.len;
    }
    return bytes;
}

int kv_txn_pack(const struct kv_txn *txn, const struct kv_extension *extension,
                struct buf *out, struct kv_view *out_key, const char **out_wrong)
{
    struct lists *l;
    struct rpc_txn packed;
    int rc;

    if (txn == NULL) {
        return wrong_set(out_wrong, KV_EINVAL, "the transaction is NULL");
    }
    if (txn->compares_count > KV_TXN_OPS_MAX || txn->then_count > KV_TXN_OPS_MAX ||
        txn->otherwise_count > KV_TXN_OPS_MAX) {
        return wrong_set(out_wrong, KV_ETOOLARGE,
                         "a list in the transaction has more than 128 items");
    }
    l = kv_mem_zalloc(sizeof *l);
    if (l == NULL) {
        return wrong_set(out_wrong, KV_ENOMEM, "out of memory");
    }
    l->lease = (struct rpc_under){
        kv_bytes(extension->lease_lock.data, extension->lease_lock.len),
        extension->lease_token};
    *out_key = kv_nil();
    rc = lists_take(txn, l, out_key, out_wrong);
    if (rc == 0 && out_key->data == NULL) {
        rc = wrong_set(out_wrong, KV_EINVAL, "the transaction is empty");
    }
    if (rc == 0 && lists_bytes(txn, l) > KV_REQUEST_BYTES_MAX - PACK_BYTES_MAX) {
        rc = wrong_set(out_wrong, KV_ETOOLARGE,
                       "the transaction is larger than 1.5 MiB");
    }
    if (rc == 0) {
        packed = (struct rpc_txn){
            .compares = l->compares,
            .ops = {l->ops[0], l->ops[1]},
            .compares_count = (uint32_t)txn->compares_count,
            .ops_count = {(uint32_t)txn->then_count, (uint32_t)txn->otherwise_count},
        };
        rpc_txn_encode(out, &packed);
        if (out->error != 0) {
            rc = wrong_set(out_wrong, out->error, "out of memory");
        }
    }
    kv_mem_free(l);
    return rc;
}

static bool list_only_reads(const struct kv_txn_op *ops, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (ops[i].op != KV_OP_GET && ops[i].op != KV_OP_RANGE) {
            return false;
        }
    }
    return true;
}

bool kv_txn_only_reads(const struct kv_request *request)
{
    const struct kv_txn *txn = request->txn;

    return request->idem.len == 0 && request->w == 0 &&
           list_only_reads(txn->then, txn->then_count) &&
           list_only_reads(txn->otherwise, txn->otherwise_count);
}

int kv_txn_results(struct kv_client *c, const struct rpc_reply *reply,
                   struct kv_result *out)
{
    struct kv_txn_result *results;
    struct rpc_reply_op op;
    int rc = 0;

    if (reply->results.count == 0) {
        return 0;
    }
    results = arena_zalloc(&c->results, reply->results.count * sizeof *results);
    if (results == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < reply->results.count && rc == 0; i++) {
        rpc_reply_result_get(reply, i, &op);
        results[i].found = op.found;
        results[i].deleted = op.deleted;
        results[i].more = op.more;
        results[i].value = op.has_value ? kv_result_view(op.value) : kv_nil();
        results[i].number = op.number;
        results[i].rev = op.rev;
        results[i].next = op.more ? kv_result_view(op.next) : kv_nil();
        rc = kv_result_items(c, &op.items, &results[i].items, &results[i].items_count);
    }
    out->results = results;
    out->results_count = reply->results.count;
    return rc;
}
