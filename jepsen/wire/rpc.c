/* jepsen/wire/rpc.c - reads MessagePack-RPC, and classifies kvd's methods. */
#include "jepsen/wire/wire_internal.h"

#include <stdio.h>

#include "common/base/hash.h"
#include "rpc/scan.h"
#include "rpc/unpack.h"

struct state {
    struct scan scans[2];
    struct rpc_decoder decoder;
    bool is_open;
};

/* ---- methods and results ---- */

static enum wire_kind kind_of(enum rpc_method method, bool writes)
{
    if (method == RPC_UNKNOWN) {
        return WIRE_OTHER;
    }
    switch (rpc_method_lock(method)) {
    case RPC_LOCK_ACQUIRE:
        return WIRE_ACQUIRE;
    case RPC_LOCK_KEEPALIVE:
        return WIRE_RENEW;
    case RPC_LOCK_RELEASE:
        return WIRE_RELEASE;
    default:
        break;
    }
    if (method == RPC_KV_WATCH) {
        return WIRE_WAIT;
    }
    if (method == RPC_KV_TXN) {
        return writes ? WIRE_WRITE : WIRE_READ;
    }
    if (rpc_method_claims(method) == RPC_CLAIMS_NONE) {
        return WIRE_OTHER;
    }
    return rpc_method_is_write(method) ? WIRE_WRITE : WIRE_READ;
}

static bool has_write_op(const struct wire_request *request)
{
    return request->writes_if_true || request->writes_if_false;
}

void wire_op_add(struct wire_request *request, bool is_then, enum rpc_txn_verb verb,
                 struct kv_bytes key, struct kv_bytes end)
{
    const bool writes = verb != RPC_TXN_GET && verb != RPC_TXN_RANGE;

    if (!writes && has_write_op(request)) {
        return;
    }
    if (writes && !has_write_op(request)) {
        request->spans_count = 0; /* The writes replace the reads. */
    }
    if (is_then) {
        request->writes_if_true = request->writes_if_true || writes;
    } else {
        request->writes_if_false = request->writes_if_false || writes;
    }
    if (verb == RPC_TXN_RANGE) {
        wire_range_add(request, key, end);
    } else {
        wire_key_add(request, key, false);
    }
}

void wire_method_set(struct wire_request *request, enum rpc_method method, bool waits)
{
    request->kind = kind_of(method, has_write_op(request));
    if (request->kind == WIRE_READ && waits) {
        request->kind = WIRE_WAIT;
    }
    request->is_refusable = request->kind == WIRE_READ || request->kind == WIRE_WRITE;
    snprintf(request->method, sizeof request->method, "%s", rpc_method_name(method));
}

uint64_t wire_call(struct kv_bytes idem, uint64_t session, uint64_t seq)
{
    if (idem.len > 0) {
        return kv_hash64(idem.data, idem.len);
    }
    return session != 0 ? kv_hash64_seed(&seq, sizeof seq, session) : 0;
}

bool wire_denies_effect(struct kv_bytes name, bool value,
                        const struct wire_request *request)
{
    if (kv_bytes_equal(name, kv_bytes_str("succeeded"))) {
        return !(value ? request->writes_if_true : request->writes_if_false);
    }
    if (value) {
        return false;
    }
    return kv_bytes_equal(name, kv_bytes_str("swapped")) ||
           kv_bytes_equal(name, kv_bytes_str("deleted")) ||
           kv_bytes_equal(name, kv_bytes_str("acquired"));
}

static void result_read(const msgpack_object *result, struct wire_message *m)
{
    m->is_ok = m->has_effect = true;
    if (result->type != MSGPACK_OBJECT_MAP) {
        return;
    }
    for (uint32_t i = 0; i < result->via.map.size; i++) {
        const msgpack_object_kv *member = &result->via.map.ptr[i];
        struct kv_bytes name;
        bool flag;

        if (!unpack_bytes(&member->key, &name)) {
            continue;
        }
        if (unpack_bool(&member->val, &flag) &&
            wire_denies_effect(name, flag, &m->request)) {
            m->has_effect = false;
        } else if (kv_bytes_equal(name, kv_bytes_str("token"))) {
            (void)unpack_uint(&member->val, UINT64_MAX, &m->token);
        }
    }
}

void wire_result_read(struct rpc_decoder *d, struct kv_bytes result,
                      struct wire_message *m)
{
    msgpack_object object;

    if (scan_whole(&scan_limits_peer, result.data, result.len) != 0) {
        return;
    }
    if (unpack_message(d, result, &object) == 0) {
        result_read(&object, m);
    }
}

/* ---- the protocol ---- */

static int rpc_scan(void *state, const struct wire *w, enum wire_side side,
                    struct kv_bytes bytes, size_t seen, size_t *out_len)
{
    struct state *s = state;

    (void)w;
    if (!s->is_open) {
        if (rpc_decoder_init(&s->decoder) != 0) {
            return KV_ENOMEM;
        }
        scan_init(&s->scans[WIRE_CLIENT], &scan_limits_request);
        scan_init(&s->scans[WIRE_NODE], &scan_limits_response);
        s->is_open = true;
    }
    return scan_feed(&s->scans[side], bytes.data + seen, bytes.len - seen, out_len);
}

static void ops_read(const struct rpc_txn_items *ops, bool is_then,
                     struct wire_request *request)
{
    for (uint32_t i = 0; i < ops->count; i++) {
        struct rpc_txn_op op;

        rpc_txn_op_get(ops, i, &op);
        wire_op_add(request, is_then, op.verb, op.key, op.value);
    }
}

static void rpc_request_read(void *state, struct wire_message *m)
{
    struct state *s = state;
    struct wire_request *request = &m->request;
    struct rpc_request q;
    struct rpc_error error;
    const int rc = rpc_request_decode(&s->decoder, m->bytes, &q, &error);

    request->msgid = q.msgid;
    if (rc != 0 || q.type != RPC_REQUEST) {
        return;
    }
    if (q.method == RPC_KV_TXN) {
        ops_read(&q.txn[RPC_TXN_THEN], true, request);
        ops_read(&q.txn[RPC_TXN_ELSE], false, request);
    } else if (q.key.len > 0) {
        wire_key_add(request, q.key, q.options.prefix);
    } else if (q.options.prefix_bytes.len > 0) {
        wire_key_add(request, q.options.prefix_bytes, true);
    } else {
        wire_range_add(request, q.begin, q.end);
    }
    wire_method_set(request, q.method, q.options.wait_ms > 0);
    request->is_fenced = (q.options.has & RPC_TAKES_FENCES) != 0;
    wire_owner_set(request, q.options.owner);
    request->may_be_stale =
        q.options.level == RPC_STALE || q.options.level == RPC_SESSION;
    request->token = q.token;
    request->call = wire_call(q.options.idem, q.options.session, q.options.seq);
    request->deadline_ms = q.options.deadline_ms;
    request->ttl_ms = q.options.ttl_ms;
}

static void rpc_response_read(void *state, struct wire *w, struct wire_message *m)
{
    struct state *s = state;
    msgpack_object error, result;
    struct kv_bytes tail;
    size_t result_at;
    uint32_t msgid;

    if (rpc_response_split(m->bytes, &msgid, &tail) != 0) {
        return; /* A notification. */
    }
    if (!wire_answer(w, msgid, m)) {
        return;
    }
    if (unpack_pair(&s->decoder, tail, &error, &result, &result_at) == 0 &&
        unpack_is_nil(&error)) {
        result_read(&result, m);
    }
}

static void rpc_refuse(const struct wire_request *request, struct buf *out)
{
    struct rpc_error error;

    (void)rpc_error_set(&error, KV_ENOLEADER, WIRE_REFUSAL_TEXT);
    rpc_reply_error(out, request->msgid, &error);
}

static void rpc_close(void *state)
{
    struct state *s = state;

    if (s->is_open) {
        rpc_decoder_close(&s->decoder);
    }
}

const struct wire_protocol wire_rpc = {
    .state_bytes = sizeof(struct state),
    .scan = rpc_scan,
    .request_read = rpc_request_read,
    .response_read = rpc_response_read,
    .refuse = rpc_refuse,
    .close = rpc_close,
};
