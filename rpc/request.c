/* rpc/request.c - decodes and validates a request's envelope and parameters. */
#include "rpc/request.h"

#include "rpc/method.h"
#include "common/util/text.h"
#include "rpc/slot.h"
#include "rpc/unpack.h"

/* Where an error text is to say it happened. */
struct request_parse {
    struct rpc_request *q;
    struct rpc_error *error;
    struct rpc_decoder *decoder;
    uint32_t txn_ops_max;
};

static const char *request_name(const struct request_parse *p)
{
    return rpc_method_name(p->q->method);
}

#define REFUSE(p, format, ...)                                                \
    rpc_error_set((p)->error, KV_EBADREQUEST, "%s: " format, request_name(p), \
                  __VA_ARGS__)

/* ---- parameters ---- */

/* In all of these, `number` is the position of the parameter, from 1. */

static int decode_bytes(const struct request_parse *p, const struct param_row *row,
                        uint32_t number, const msgpack_object *o, struct kv_bytes *out)
{
    if (!unpack_bytes(o, out)) {
        return REFUSE(p, "parameter %u (%s) must be bin or str, got %s", number,
                      row->label, unpack_type_name(o));
    }
    if (out->len < row->least) {
        return REFUSE(p, "parameter %u (%s) is empty", number, row->label);
    }
    if (out->len > row->most) {
        return rpc_error_set(
            p->error, KV_ETOOLARGE,
            "%s: parameter %u (%s) has %zu bytes, at most %u are allowed",
            request_name(p), number, row->label, out->len, (unsigned)row->most);
    }
    return 0;
}

static int decode_nullable(const struct request_parse *p, const struct param_row *row,
                           uint32_t number, const msgpack_object *o,
                           struct kv_bytes *out)
{
    return unpack_is_nil(o) ? 0 : decode_bytes(p, row, number, o, out);
}

static int refuse_number(const struct request_parse *p, enum method_param kind,
                         uint32_t number)
{
    const struct param_row *row = &param_rows[kind];

    switch (kind) {
    case P_GROUP:
    case P_W:
        return REFUSE(p, "the parameters must be a group (0 to %d) and W (0 to %d)",
                      KV_GROUPS_MAX - 1, KV_QUORUM_MAX);
    case P_SESSION:
        return REFUSE(p, "parameter 1 (%s) must be an int above 0", row->label);
    case P_WATCH:
        return REFUSE(p, "parameter 1 (%s) must be an int", row->label);
    case P_TOKEN:
        return REFUSE(p, "parameter %u (%s) must be a non-negative int", number,
                      row->label);
    default:
        return REFUSE(p, "parameter %u (%s) must be an int from %llu to %llu", number,
                      row->label, (unsigned long long)row->least,
                      (unsigned long long)row->most);
    }
}

/* An empty key is the prefix of all keys; request_watch() checks the option. */
static int decode_watched(const struct request_parse *p, const msgpack_object *o)
{
    struct rpc_request *q = p->q;
    int rc;

    if (o->type != MSGPACK_OBJECT_ARRAY) {
        return decode_bytes(p, &param_rows[P_WATCHED], 1, o, &q->key);
    }
    if (!unpack_is_array(o, 2)) {
        return REFUSE(p, "parameter 1 must be %s", "a key or [begin, end]");
    }
    q->is_range = true;
    rc = decode_nullable(p, &param_rows[P_BEGIN], 1, &o->via.array.ptr[0], &q->begin);
    return rc != 0 ? rc
                   : decode_nullable(p, &param_rows[P_END], 2, &o->via.array.ptr[1],
                                     &q->end);
}

static int decode_items(const struct request_parse *p, const struct param_row *row,
                        uint32_t number, const msgpack_object *o)
{
    uint32_t count = o->type == MSGPACK_OBJECT_ARRAY ? o->via.array.size : 0;
    struct kv_bytes *items;
    int rc = 0;

    if (count == 0 || count > KV_BLOOM_ITEMS_MAX) {
        return rpc_error_set(
            p->error, count == 0 ? KV_EBADREQUEST : KV_ETOOLARGE,
            "%s: parameter %u (items) must be an array of 1 to %d items",
            request_name(p), number, KV_BLOOM_ITEMS_MAX);
    }
    items = msgpack_zone_malloc(p->decoder->zone, count * sizeof *items);
    if (items == NULL) {
        return rpc_error_set(p->error, KV_ENOMEM, "out of memory");
    }
    for (uint32_t i = 0; i < count && rc == 0; i++) {
        rc = decode_bytes(p, row, number, &o->via.array.ptr[i], &items[i]);
    }
    p->q->items = items;
    p->q->items_count = count;
    return rc;
}

static int decode_param(const struct request_parse *p, enum method_param kind,
                        uint32_t number, const msgpack_object *o)
{
    const struct param_row *row = &param_rows[kind];
    void *member = (char *)p->q + row->offset;

    switch ((enum param_type)row->type) {
    case PARAM_BYTES:
        return decode_bytes(p, row, number, o, member);
    case PARAM_BOUND:
        return decode_nullable(p, row, number, o, member);
    case PARAM_EXPECTED:
        p->q->has_expected = !unpack_is_nil(o);
        return decode_nullable(p, row, number, o, member);
    case PARAM_REPLACEMENT:
        p->q->has_replacement = !unpack_is_nil(o);
        return decode_nullable(p, row, number, o, member);
    case PARAM_U32:
        return unpack_u32(o, (uint32_t)row->most, member) && o->via.u64 >= row->least
                   ? 0
                   : refuse_number(p, kind, number);
    case PARAM_U64:
        return unpack_uint(o, row->most, member) && o->via.u64 >= row->least
                   ? 0
                   : refuse_number(p, kind, number);
    case PARAM_I64:
        return unpack_int(o, member)
                   ? 0
                   : REFUSE(p, "parameter %u (%s) must be a signed 64-bit int, got %s",
                            number, row->label, unpack_type_name(o));
    case PARAM_TXN_LIST:
        return rpc_txn_decode(o, (enum rpc_txn_list)(kind - P_COMPARE), p->txn_ops_max,
                              member, p->error);
    case PARAM_WATCHED:
        return decode_watched(p, o);
    case PARAM_ITEMS:
        return decode_items(p, row, number, o);
    }
    KV_UNREACHABLE();
}

/* ---- combinations of parameters and options ---- */

static int request_lock_check(const struct request_parse *p)
{
    struct rpc_request *q = p->q;
    const struct rpc_options *o = &q->options;

    if ((o->has & RPC_OPT(ttl_ms)) != 0 && o->ttl_ms < KV_LOCK_TTL_MS_MIN) {
        return REFUSE(p, "option ttl_ms must be at least %d", KV_LOCK_TTL_MS_MIN);
    }
    if (rpc_method_lock(q->method) == RPC_LOCK_ACQUIRE && o->owner.len == 0) {
        return rpc_error_set(
            p->error, KV_EBADREQUEST,
            "%s: option owner is required: a name that is unique among holders and "
            "unchanged on retries",
            request_name(p));
    }
    if ((o->has & RPC_OPT(attempt)) != 0 && o->attempt == 0) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: option attempt must be the time in microseconds",
                             request_name(p));
    }
    if (q->method == RPC_LOCK_REVOKE && q->token == 0) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: parameter 2 (token) must be above 0",
                             request_name(p));
    }
    if (rpc_method_lock(q->method) == RPC_LOCK_RELEASE && q->token == 0 &&
        o->owner.len == 0) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: token 0 needs the option owner", request_name(p));
    }
    if (rpc_method_lock(q->method) == RPC_LOCK_INFO &&
        (o->has & (RPC_OPT(wait_ms) | RPC_OPT(after))) == RPC_OPT(wait_ms)) {
        return rpc_error_set(
            p->error, KV_EBADREQUEST,
            "%s: option wait_ms needs option after: the latest known last_token, or 0",
            request_name(p));
    }
    if ((o->has & RPC_OPT(value)) != 0) {
        q->value = o->value;
    }
    if (q->permits == 0) { /* Only sem.acquire has that parameter. */
        q->permits = 1;
    }
    return 0;
}

static int request_lease(const struct request_parse *p)
{
    const struct rpc_options *o = &p->q->options;
    uint64_t others = o->has & (RPC_OPT(ttl_ms) | RPC_OPT(long_ttl_ms) | RPC_OPT(fill));

    if (others != 0) {
        return REFUSE(p, "options lease and %s are mutually exclusive",
                      option_rows[__builtin_ctzll(others)].name);
    }
    return slot_may_lease(p->q->key, o->lease.lock)
               ? 0
               : rpc_error_set(p->error, KV_ECROSSSLOT, "kv.put: " SLOT_LEASE_TEXT);
}

static int request_snapshot(const struct request_parse *p)
{
    const struct rpc_options *o = &p->q->options;
    uint64_t others = o->has & (RPC_OPT(limit) | RPC_OPT(limit_bytes) | RPC_OPT(r) |
                                RPC_OPT(max_age_ms));

    others |= (o->ttl ? RPC_OPT(ttl) : 0) | (o->leased ? RPC_OPT(leased) : 0);
    if (others != 0) {
        return REFUSE(p, "options snapshot and %s are mutually exclusive",
                      option_rows[__builtin_ctzll(others)].name);
    }
    return o->level == RPC_LINEARIZABLE
               ? 0
               : REFUSE(p, "option snapshot requires consistency level %s",
                        "linearizable");
}

/* An undefined variable becomes nil, and must not delete the rest of the keys. */
static int request_delrange(const struct request_parse *p, const msgpack_object *bounds)
{
    if (p->q->options.prefix ||
        (!unpack_is_nil(&bounds[0]) && !unpack_is_nil(&bounds[1]))) {
        return 0;
    }
    return REFUSE(p,
                  "%s is nil or missing; give prefix, or both begin and end (an empty "
                  "string is unbounded)",
                  unpack_is_nil(&bounds[0]) ? "begin" : "end");
}

static int request_watch(const struct request_parse *p)
{
    const struct rpc_request *q = p->q;
    const char *why = NULL;

    if (q->is_range && q->options.prefix) {
        why = "option prefix needs a key, not [begin, end]";
    } else if (q->is_range && q->end.len > 0 &&
               kv_bytes_compare(q->begin, q->end) >= 0) {
        why = "the range is empty: begin must sort before end";
    } else if (!q->is_range && !q->options.prefix && q->key.len == 0) {
        why = "parameter 1 (key) is empty";
    } else if ((q->options.has & RPC_OPT(consistent)) == 0 &&
               (q->options.has & (RPC_OPT(mark_now) | RPC_OPT(mark_ms))) != 0) {
        why = (q->options.has & RPC_OPT(mark_now)) != 0
                  ? "option mark_now needs option consistent"
                  : "option mark_ms needs option consistent";
    } else if (q->options.consistent && q->options.group != 0) {
        why = "option consistent covers all groups; remove option group";
    }
    return why == NULL ? 0 : REFUSE(p, "%s", why);
}

/* ---- the whole ---- */

void rpc_request_init(struct rpc_request *q, enum rpc_method method, uint32_t msgid)
{
    *q = (struct rpc_request){
        .method = method,
        .msgid = msgid,
        .options = {.forward = true},
    };
}

/* Type and msgid: without them there is nobody to answer. */
static int request_head(const msgpack_object *o, struct rpc_request *out)
{
    const msgpack_object *items = o->via.array.ptr;
    uint32_t type;

    if (o->type != MSGPACK_OBJECT_ARRAY || o->via.array.size < 3 ||
        o->via.array.size > 4 || !unpack_u32(&items[0], RPC_NOTIFICATION, &type) ||
        type == RPC_RESPONSE) {
        return KV_EPROTO;
    }
    if (o->via.array.size != (type == RPC_NOTIFICATION ? 3u : 4u)) {
        return KV_EPROTO;
    }
    if (type == RPC_REQUEST && !unpack_u32(&items[1], UINT32_MAX, &out->msgid)) {
        return KV_EPROTO;
    }
    out->type = (enum rpc_type)type;
    return 0;
}

static int request_method(const struct request_parse *p, const msgpack_object *o)
{
    char quoted[TEXT_QUOTE_BYTES];
    struct kv_bytes name;

    if (!unpack_bytes(o, &name)) {
        return rpc_error_set(p->error, KV_EBADREQUEST, "the method must be str, got %s",
                             unpack_type_name(o));
    }
    p->q->method = method_find(name);
    if (p->q->method == RPC_UNKNOWN) {
        return rpc_error_set(p->error, KV_EBADREQUEST, "unknown method %s",
                             text_quote(name, quoted));
    }
    return 0;
}

static int request_body(const struct request_parse *p, const msgpack_object *params)
{
    uint32_t least = method_params_count(p->q->method);
    bool is_none = unpack_is_nil(params) ||
                   (params->type == MSGPACK_OBJECT_MAP && params->via.map.size == 0);
    uint32_t count;
    int rc = 0;

    if (is_none && least == 0) {
        return 0;
    }
    if (params->type != MSGPACK_OBJECT_ARRAY) {
        return REFUSE(p, "the parameters must be an array, got %s",
                      unpack_type_name(params));
    }
    count = params->via.array.size;
    if (count < least || count > least + 1) {
        return REFUSE(p, "%u parameters, expected %u to %u", count, least, least + 1);
    }
    for (uint32_t i = 0; i < least && rc == 0; i++) {
        rc = decode_param(p, method_rows[p->q->method].params[i].kind, i + 1,
                          &params->via.array.ptr[i]);
    }
    if (rc == 0 && count > least) {
        rc = rpc_options_decode(p->decoder, &params->via.array.ptr[least], p->q->method,
                                &p->q->options, p->error);
    }
    if (rc == 0 && rpc_method_kind(p->q->method) == RPC_KIND_LOCK) {
        rc = request_lock_check(p);
    }
    if (rc == 0 && p->q->options.lease.token != 0) {
        rc = request_lease(p);
    }
    if (rc == 0 && p->q->method == RPC_KV_DELRANGE) {
        rc = request_delrange(p, params->via.array.ptr);
    }
    if (rc == 0 && p->q->options.snapshot) {
        rc = request_snapshot(p);
    }
    if (rc == 0 && rpc_method_kind(p->q->method) == RPC_KIND_WATCH) {
        return request_watch(p);
    }
    return rc;
}

int rpc_request_decode(struct rpc_decoder *d, struct kv_bytes message,
                       struct rpc_request *out, struct rpc_error *out_error)
{
    return rpc_request_decode_long(d, message, KV_TXN_OPS_MAX, out, out_error);
}

int rpc_request_decode_long(struct rpc_decoder *d, struct kv_bytes message,
                            uint32_t txn_ops_max, struct rpc_request *out,
                            struct rpc_error *out_error)
{
    struct request_parse p = {
        .q = out, .error = out_error, .decoder = d, .txn_ops_max = txn_ops_max};
    const msgpack_object *method;
    msgpack_object o;
    int rc;

    rpc_request_init(out, RPC_UNKNOWN, 0);
    rc = unpack_message(d, message, &o);
    if (rc == 0) {
        rc = request_head(&o, out);
    }
    if (rc == KV_ENOMEM) {
        /* The head needs no memory: say who is to be answered. */
        out->type = RPC_NOTIFICATION;
        if (rpc_peek(message, &out->type, &out->msgid) != 0) {
            rc = KV_EPROTO;
        }
    }
    if (rc != 0) {
        return rpc_error_set(out_error, rc,
                             rc == KV_ENOMEM ? "out of memory"
                                             : "not a MessagePack-RPC request");
    }
    method = &o.via.array.ptr[out->type == RPC_NOTIFICATION ? 1 : 2];
    rc = request_method(&p, method);
    return rc != 0 ? rc : request_body(&p, method + 1);
}
