/* rpc/reply_decode.c - decodes replies by the rows of rpc/result.c.
 *
 * Unknown fields are skipped, because newer servers send more. Duplicate fields and
 * wrong types are errors. Lists are validated here, so that their getters cannot fail.
 */
#include "common/util/text.h"
#include "rpc/method.h"
#include "rpc/reply.h"
#include "rpc/result.h"
#include "rpc/unpack.h"

/* ---- values ---- */

static bool decode_at(const msgpack_object *o, struct rpc_at *out)
{
    const msgpack_object *items = o->via.array.ptr;
    struct kv_bytes level;

    return unpack_is_array(o, 6) && unpack_u32(&items[0], UINT32_MAX, &out->group) &&
           unpack_uint(&items[1], UINT64_MAX, &out->rev) &&
           unpack_uint(&items[2], UINT64_MAX, &out->term) &&
           unpack_u32(&items[3], UINT32_MAX, &out->node) &&
           unpack_bytes(&items[4], &level) && method_find_level(level, &out->level) &&
           unpack_uint(&items[5], UINT64_MAX, &out->age_ms);
}

static bool decode_item(const msgpack_object *o, struct rpc_item *out)
{
    const msgpack_object *items = o->via.array.ptr;

    out->ttl_ms = 0;
    out->leased = false;
    return (unpack_is_array(o, 3) ||
            ((unpack_is_array(o, 4) ||
              (unpack_is_array(o, 5) && unpack_bool(&items[4], &out->leased))) &&
             unpack_uint(&items[3], UINT64_MAX, &out->ttl_ms))) &&
           unpack_bytes(&items[0], &out->key) && unpack_bytes(&items[1], &out->value) &&
           unpack_uint(&items[2], UINT64_MAX, &out->rev);
}

static bool decode_trace(const msgpack_object *o, struct rpc_trace *out)
{
    bool ok = o->type == MSGPACK_OBJECT_MAP;

    for (uint32_t i = 0; ok && i < o->via.map.size; i++) {
        struct kv_bytes name = {0};
        uint32_t *member;

        ok = unpack_bytes(&o->via.map.ptr[i].key, &name);
        member = kv_bytes_equal(name, kv_bytes_str("node"))    ? &out->node
                 : kv_bytes_equal(name, kv_bytes_str("asked")) ? &out->asked
                                                               : NULL;
        for (enum trace_stage stage = 0; stage < TRACE_STAGES; stage++) {
            if (kv_bytes_equal(name, kv_bytes_str(rpc_trace_stage_word(stage)))) {
                member = &out->us[stage];
            }
        }
        ok = ok &&
             (member == NULL || unpack_u32(&o->via.map.ptr[i].val, UINT32_MAX, member));
    }
    return ok;
}

static bool decode_uint(const msgpack_object *o, enum result_ctype ctype, void *out)
{
    uint32_t flag;

    if (ctype == RESULT_C_U64) {
        return unpack_uint(o, UINT64_MAX, out);
    }
    if (ctype != RESULT_C_BOOL) {
        return unpack_u32(o, UINT32_MAX, out);
    }
    if (!unpack_u32(o, UINT32_MAX, &flag)) {
        return false;
    }
    *(bool *)out = flag != 0;
    return true;
}

static bool decode_numbers(const msgpack_object *o, size_t array_bytes, uint32_t *out,
                           uint32_t *out_count)
{
    bool ok = o->type == MSGPACK_OBJECT_ARRAY &&
              o->via.array.size <= array_bytes / sizeof *out;

    for (*out_count = 0; ok && *out_count < o->via.array.size; ++*out_count) {
        ok = unpack_u32(&o->via.array.ptr[*out_count], UINT32_MAX, &out[*out_count]);
    }
    return ok;
}

/* NOLINTBEGIN(misc-no-recursion): the rows nest at most three levels deep. */

static bool decode_fields(const msgpack_object *o, const struct result_shape *shape,
                          void *target);

/* Decodes into `out`, which is a member of `target` or stands for a list's element. */
static bool decode_value(const msgpack_object *o, const struct result_field *f,
                         void *target, void *out)
{
    struct kv_bytes bytes;

    switch ((enum result_type)f->type) {
    case RESULT_BOOL:
    case RESULT_TRUE:
        return unpack_bool(o, out);
    case RESULT_UINT:
        return decode_uint(o, (enum result_ctype)f->to.ctype, out);
    case RESULT_INT:
        return unpack_int(o, out);
    case RESULT_BIN:
    case RESULT_STR:
    case RESULT_TOKEN:
    case RESULT_NULLABLE:
        return unpack_bytes(o, out) ||
               (unpack_is_nil(o) &&
                (f->type == RESULT_NULLABLE || f->to_flag.ctype != RESULT_C_NONE));
    case RESULT_HEX64:
        return unpack_bytes(o, &bytes) && text_parse_hex64(bytes, out);
    case RESULT_HASH:
        if (!unpack_bytes(o, &bytes) || bytes.len != f->bytes) {
            return false;
        }
        memcpy(out, bytes.data, bytes.len);
        return true;
    case RESULT_NUMBERS: /* Only in records whose source and target are one type. */
        return decode_numbers(o, f->bytes, out,
                              (void *)((char *)target + f->extent.offset));
    case RESULT_AT:
        if (!f->is_list && ((struct rpc_reply *)target)->ats.count == 0) {
            ((struct rpc_reply *)target)->ats = (struct rpc_list){o, 1};
        }
        return decode_at(o, out);
    case RESULT_ITEM:
        return decode_item(o, out);
    case RESULT_RECORD:
        return decode_fields(o, f->record, out);
    case RESULT_TRACE:
        return decode_trace(o, out);
    case RESULT_MAP_NODES:
    case RESULT_MAP_GROUPS:
    case RESULT_MAP_SHARDING:
        break;
    }
    KV_UNREACHABLE();
}

static bool decode_field(const msgpack_object *o, const struct result_field *f,
                         void *target)
{
    void *member = (char *)target + f->to.offset;
    union result_element element;

    if (f->to.ctype == RESULT_C_NONE) {
        return true;
    }
    if (!f->is_list) {
        bool ok = decode_value(o, f, target, member);

        if (ok && f->to_flag.ctype != RESULT_C_NONE) {
            *(bool *)((char *)target + f->to_flag.offset) = !unpack_is_nil(o);
        }
        return ok;
    }
    if (o->type != MSGPACK_OBJECT_ARRAY) {
        return false;
    }
    for (uint32_t i = 0; i < o->via.array.size; i++) {
        if (!decode_value(&o->via.array.ptr[i], f, target, &element)) {
            return false;
        }
    }
    *(struct rpc_list *)member = (struct rpc_list){o->via.array.ptr, o->via.array.size};
    return true;
}

/* Decodes one pair of a map. *io_seen has a bit for each field so far. */
static bool decode_pair(const msgpack_object_kv *pair, const struct result_shape *shape,
                        void *target, uint64_t *io_seen)
{
    const struct result_field *f;
    struct kv_bytes name;

    if (!unpack_bytes(&pair->key, &name)) {
        return false;
    }
    f = result_field_find(shape, shape->count, name);
    if (f == NULL) {
        return true;
    }
    /* The `value` of a transaction's operation has one row for each of its types. */
    while (f != NULL) {
        uint32_t i = (uint32_t)(f - shape->fields);

        if (decode_field(&pair->val, f, target)) {
            bool is_duplicate = (*io_seen >> i & 1) != 0;

            *io_seen |= (uint64_t)1 << i;
            return !is_duplicate;
        }
        f = f->presence == RESULT_IF_VERB ? result_field_find(shape, i, name) : NULL;
    }
    return false;
}

/* Members whose fields are absent keep their values. */
static bool decode_fields(const msgpack_object *o, const struct result_shape *shape,
                          void *target)
{
    bool ok = o->type == MSGPACK_OBJECT_MAP;
    uint64_t seen = 0;

    for (uint32_t i = 0; ok && i < o->via.map.size; i++) {
        ok = decode_pair(&o->via.map.ptr[i], shape, target, &seen);
    }
    for (uint32_t i = 0; ok && i < shape->count; i++) {
        ok = shape->fields[i].presence != RESULT_REQUIRED || (seen >> i & 1) != 0;
    }
    return ok;
}

/* NOLINTEND(misc-no-recursion) */

/* ---- the elements of lists ---- */

/* The list's i-th object: the unpacked message's own memory. */
static const msgpack_object *list_object(const struct rpc_list *l, uint32_t i)
{
    KV_ASSERT(i < l->count);
    return (const msgpack_object *)l->objects + i;
}

void rpc_reply_at_get(const struct rpc_reply *r, uint32_t i, struct rpc_at *out)
{
    bool ok;

    *out = (struct rpc_at){0};
    ok = decode_at(list_object(&r->ats, i), out);
    KV_ASSERT(ok);
}

void rpc_reply_list_item_get(const struct rpc_list *l, uint32_t i, struct rpc_item *out)
{
    bool ok = decode_item(list_object(l, i), out);

    KV_ASSERT(ok);
}

void rpc_reply_item_get(const struct rpc_reply *r, uint32_t i, struct rpc_item *out)
{
    rpc_reply_list_item_get(&r->items, i, out);
}

static void record_get(const struct rpc_list *l, uint32_t i,
                       const struct result_shape *shape, void *out, size_t out_bytes)
{
    bool ok;

    memset(out, 0, out_bytes);
    ok = decode_fields(list_object(l, i), shape, out);
    KV_ASSERT(ok);
}

void rpc_reply_result_get(const struct rpc_reply *r, uint32_t i,
                          struct rpc_reply_op *out)
{
    record_get(&r->results, i, &result_operation, out, sizeof *out);
}

void rpc_reply_holder_get(const struct rpc_reply *r, uint32_t i,
                          struct rpc_lock_holder *out)
{
    record_get(&r->holders, i, &result_holder, out, sizeof *out);
}

void rpc_reply_group_get(const struct rpc_reply *r, uint32_t i,
                         struct rpc_group_status *out)
{
    record_get(&r->groups, i, &result_group, out, sizeof *out);
}

void rpc_reply_quorum_get(const struct rpc_reply *r, uint32_t i, struct rpc_quorum *out)
{
    record_get(&r->quorums, i, &result_quorum, out, sizeof *out);
}

void rpc_reply_move_get(const struct rpc_reply *r, uint32_t i, struct rpc_move *out)
{
    record_get(&r->moves, i, &result_move, out, sizeof *out);
}

void rpc_reply_job_get(const struct rpc_reply *r, uint32_t i, struct rpc_job *out)
{
    record_get(&r->jobs, i, &result_job, out, sizeof *out);
}

void rpc_reply_auth_get(const struct rpc_reply *r, struct rpc_auth *out)
{
    *out = (struct rpc_auth){
        .state = (enum rpc_auth_state)KV_MIN(r->auth, (uint32_t)RPC_AUTH_REQUIRED),
        .users_rev = r->rev,
        .until_ms = r->until_ms,
        .warn_ms = r->warn_ms,
        .authority_warn_ms = r->authority_warn_ms,
        .is_intermediate_first = r->intermediate,
        .authorities_count =
            KV_MIN(r->authorities.count, (uint32_t)RPC_AUTH_AUTHORITIES_MAX)};
    for (uint32_t i = 0; i < out->authorities_count; i++) {
        record_get(&r->authorities, i, &result_authority, &out->authorities[i],
                   sizeof out->authorities[i]);
    }
    if (r->strangers.len > 0) {
        memcpy(out->strangers, r->strangers.data,
               KV_MIN(r->strangers.len, sizeof out->strangers - 1));
    }
}

uint32_t rpc_reply_node_get(const struct rpc_list *nodes, uint32_t i)
{
    uint32_t node = 0;
    bool ok = unpack_u32(list_object(nodes, i), UINT32_MAX, &node);

    KV_ASSERT(ok);
    return node;
}

/* ---- the whole reply ---- */

static bool decode_result(const msgpack_object *o, enum rpc_method method,
                          struct rpc_reply *out)
{
    enum rpc_kind kind = rpc_method_kind(method);

    if (!decode_fields(o, method_rows[method].result, out)) {
        return false;
    }
    if (kind == RPC_KIND_RANGE) {
        /* Without `next`, a client would request the same page again. */
        return (!out->more || out->next.len > 0) &&
               (out->ats.count == 0 || decode_at(out->ats.objects, &out->at));
    }
    if (kind == RPC_KIND_KEYS || kind == RPC_KIND_PART) {
        return out->ats.count > 0;
    }
    return method != RPC_KV_GET || out->found == out->has_value;
}

/* "CODE text": the word decides, an unknown one is taken for KV_EUNKNOWN. */
static int decode_error(const msgpack_object *o, struct rpc_reply *out)
{
    struct kv_bytes text;

    if (!unpack_bytes(o, &text)) {
        out->error = KV_EUNKNOWN;
        out->error_text = kv_bytes_str("the server sent an error that is not a string");
        out->error_detail = out->error_text;
        return 0;
    }
    out->error = rpc_error_read(text, &out->error_detail);
    out->error_text = text;
    return 0;
}

int rpc_reply_decode_tail(struct rpc_decoder *d, struct kv_bytes tail,
                          enum rpc_method method, struct rpc_reply *out)
{
    msgpack_object error;
    msgpack_object result;
    size_t used;
    int rc;

    *out = (struct rpc_reply){0};
    rc = unpack_pair(d, tail, &error, &result, &used);
    if (rc != 0) {
        return rc;
    }
    if (!unpack_is_nil(&error)) {
        return decode_error(&error, out);
    }
    out->result = kv_bytes(tail.data + used, tail.len - used);
    return decode_result(&result, method, out) ? 0 : KV_EPROTO;
}

int rpc_reply_decode(struct rpc_decoder *d, struct kv_bytes message,
                     enum rpc_method method, struct rpc_reply *out)
{
    struct kv_bytes tail;
    uint32_t msgid;
    int rc = rpc_response_split(message, &msgid, &tail);

    if (rc == 0) {
        rc = rpc_reply_decode_tail(d, tail, method, out);
        out->msgid = msgid;
    }
    return rc;
}
