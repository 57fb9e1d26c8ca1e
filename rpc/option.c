/* rpc/option.c - decodes and encodes the options of a request by their rows. */
#include <stddef.h>

#include "common/util/text.h"
#include "rpc/method.h"
#include "rpc/pack.h"
#include "rpc/unpack.h"

const struct option_row option_rows[RPC_OPTIONS_COUNT] = {
#define OPTION_OFFSET(type, member) offsetof(struct rpc_options, member)
#define OPTION_ROW(id, of, from, to, since, if_nil, ...) \
    {.name = #id,                                        \
     .name_len = sizeof #id - 1,                         \
     .nil = OPTION_NIL_##if_nil,                         \
     .type = OPTION_TYPE_##of,                           \
     .offset = OPTION_MEMBER_##of(OPTION_OFFSET, id),    \
     .least = (from),                                    \
     .most = (to)},
    RPC_OPTION_MAP(OPTION_ROW)
#undef OPTION_ROW
#undef OPTION_OFFSET
};

bool rpc_option_refuses_nil(enum rpc_option option, enum rpc_method method)
{
    enum option_nil nil = option_rows[option].nil;

    return rpc_method_takes(method, RPC_OPT_BIT(option)) &&
           (nil == OPTION_NIL_REFUSED ||
            (nil == OPTION_NIL_READS && rpc_method_is_write(method)));
}

/* ---- decoding ---- */

struct parse {
    struct rpc_decoder *decoder;
    enum rpc_method method;
    struct rpc_options *options;
    struct rpc_error *error;
};

#define REFUSE(p, format, ...)                               \
    rpc_error_set((p)->error, KV_EBADREQUEST, "%s: " format, \
                  rpc_method_name((p)->method), __VA_ARGS__)
/* Rejects the value of the option in `row`; `what` is a format. */
#define MUST_BE(p, row, what, ...) \
    REFUSE(p, "option %s must be " what, (row)->name, __VA_ARGS__)

static int refuse_range(const struct parse *p, const struct option_row *row,
                        uint64_t most)
{
    return MUST_BE(p, row, "an int from %llu to %llu", (unsigned long long)row->least,
                   (unsigned long long)most);
}

static int decode_u32(const struct parse *p, const struct option_row *row,
                      const msgpack_object *o, uint32_t *out)
{
    bool is_lease = row == &option_rows[RPC_OPT_ttl_ms] &&
                    rpc_method_kind(p->method) == RPC_KIND_LOCK;
    uint32_t most = is_lease ? KV_OPTION_MS_MAX : (uint32_t)row->most;

    if (!unpack_u32(o, most, out) || *out < row->least) {
        return refuse_range(p, row, most);
    }
    return 0;
}

static int decode_u64(const struct parse *p, const struct option_row *row,
                      const msgpack_object *o, uint64_t *out)
{
    if (!unpack_uint(o, UINT64_MAX, out)) {
        return MUST_BE(p, row, "%s", "a non-negative int");
    }
    if (*out < row->least || *out > row->most) {
        return refuse_range(p, row, row->most);
    }
    return 0;
}

static int decode_bool(const struct parse *p, const struct option_row *row,
                       const msgpack_object *o, bool *out)
{
    if (!unpack_bool(o, out)) {
        return MUST_BE(p, row, "%s", "true or false");
    }
    return 0;
}

static bool unpack_bounded(const struct option_row *row, const msgpack_object *o,
                           struct kv_bytes *out)
{
    return unpack_bytes(o, out) && out->len >= row->least && out->len <= row->most;
}

static int decode_event_filter(const struct parse *p, const struct option_row *row,
                               const msgpack_object *o, uint8_t *out)
{
    struct kv_bytes name = {0};

    (void)unpack_bytes(o, &name);
    *out = kv_bytes_equal(name, kv_bytes_str("put"))   ? RPC_ONLY_PUT
           : kv_bytes_equal(name, kv_bytes_str("del")) ? RPC_ONLY_DEL
                                                       : 0;
    if (*out == 0) {
        return MUST_BE(p, row, "%s", "put or del");
    }
    return 0;
}

static int decode_locks(const struct parse *p, const struct option_row *row,
                        const msgpack_object *o, struct kv_bytes *out)
{
    bool ok = o->type == MSGPACK_OBJECT_ARRAY && o->via.array.size <= RPC_UNDER_MAX;
    uint8_t *bytes = msgpack_zone_malloc(p->decoder->zone, RPC_UNDER_BYTES_MAX);
    uint8_t *end = bytes;
    struct rpc_under one;

    if (bytes == NULL) {
        return rpc_error_set(p->error, KV_ENOMEM, "out of memory");
    }
    for (uint32_t i = 0; ok && i < o->via.array.size; i++) {
        ok = unpack_lock(&o->via.array.ptr[i], &one);
        if (ok) {
            end = rpc_under_put(end, &one);
        }
    }
    if (!ok) {
        return MUST_BE(p, row,
                       "an array of up to %d [lock, token] pairs, with a lock of 1 to "
                       "%d bytes and a token of at least 1",
                       RPC_UNDER_MAX, KV_LOCK_NAME_BYTES_MAX);
    }
    *out = kv_bytes(bytes, (size_t)(end - bytes));
    return 0;
}

static int decode_fence(const struct parse *p, const struct option_row *row,
                        const msgpack_object *o)
{
    struct rpc_options *options = p->options;

    if ((!unpack_is_array(o, 2) && !unpack_is_array(o, 3)) ||
        !unpack_uint(&o->via.array.ptr[1], UINT64_MAX, &options->fence_token)) {
        return MUST_BE(p, row, "%s", "[lock, token]");
    }
    if (o->via.array.size == 3 &&
        (!unpack_uint(&o->via.array.ptr[2], UINT64_MAX, &options->fence_oldest) ||
         options->fence_oldest == 0 || options->fence_oldest > options->fence_token)) {
        return REFUSE(
            p, "option %s: the oldest token must be between 1 and the fencing token",
            row->name);
    }
    if (!unpack_bounded(row, &o->via.array.ptr[0], &options->fence_lock) ||
        options->fence_token == 0) {
        return MUST_BE(
            p, row,
            "[lock, token] with a lock of 1 to %u bytes and a token of at least 1",
            (unsigned)row->most);
    }
    return 0;
}

static int decode_prefix(const struct parse *p, const struct option_row *row,
                         const msgpack_object *o, bool *out)
{
    if (rpc_method_kind(p->method) == RPC_KIND_WATCH ||
        o->type == MSGPACK_OBJECT_BOOLEAN) {
        return decode_bool(p, row, o, out);
    }
    *out = unpack_bounded(row, o, &p->options->prefix_bytes);
    if (!*out) {
        return MUST_BE(p, row, "true, false, or up to %u bytes", (unsigned)row->most);
    }
    return 0;
}

static int decode_trace(const struct parse *p, const struct option_row *row,
                        const msgpack_object *o, bool *out)
{
    struct kv_bytes parent;

    if (unpack_bytes(o, &parent) && rpc_trace_parent_is_valid(parent)) {
        *out = true;
        p->options->trace_parent = parent;
    } else if (!unpack_bool(o, out)) {
        return MUST_BE(p, row, "true, false or a traceparent: %s",
                       "00-(32 hex digits)-(16 hex digits)-01");
    }
    return 0;
}

static int decode_value(const struct parse *p, const struct option_row *row,
                        const msgpack_object *o)
{
    void *member = (char *)p->options + row->offset;
    struct kv_bytes name;

    switch ((enum option_type)row->type) {
    case OPTION_TYPE_BOOL:
        return decode_bool(p, row, o, member);
    case OPTION_TYPE_U32:
        return decode_u32(p, row, o, member);
    case OPTION_TYPE_U64:
        return decode_u64(p, row, o, member);
    case OPTION_TYPE_BYTES:
    case OPTION_TYPE_TOKEN:
        if (!unpack_bounded(row, o, member)) {
            return MUST_BE(p, row, "bin or str of %u to %u bytes", (unsigned)row->least,
                           (unsigned)row->most);
        }
        return 0;
    case OPTION_TYPE_CONSISTENCY:
        if (!unpack_bytes(o, &name) || !method_find_level(name, member)) {
            return MUST_BE(p, row, "%s", "linearizable, quorum, session or stale");
        }
        return 0;
    case OPTION_TYPE_EVENT_FILTER:
        return decode_event_filter(p, row, o, member);
    case OPTION_TYPE_LOCKS:
        return decode_locks(p, row, o, member);
    case OPTION_TYPE_FENCE:
        return decode_fence(p, row, o);
    case OPTION_TYPE_LEASE:
        if (!unpack_lock(o, member)) {
            return MUST_BE(p, row,
                           "[lock, token] with a lock of 1 to %u bytes and a token of "
                           "at least 1",
                           (unsigned)row->most);
        }
        return 0;
    case OPTION_TYPE_PREFIX:
        return decode_prefix(p, row, o, member);
    case OPTION_TYPE_TRACE:
        return decode_trace(p, row, o, member);
    }
    KV_UNREACHABLE();
}

/* Returns RPC_OPTIONS_COUNT for an unknown name. */
static uint32_t option_find(struct kv_bytes name)
{
    uint32_t i = 0;

    while (i < RPC_OPTIONS_COUNT &&
           (option_rows[i].name_len != name.len ||
            memcmp(option_rows[i].name, name.data, name.len) != 0)) {
        i++;
    }
    return i;
}

/* *io_seen has a bit for each option so far, including those that were nil. */
static int decode_pair(const struct parse *p, const msgpack_object_kv *pair,
                       uint64_t *io_seen)
{
    char quoted[TEXT_QUOTE_BYTES];
    struct kv_bytes name;
    uint32_t option;
    int rc;

    if (!unpack_bytes(&pair->key, &name)) {
        return REFUSE(p, "option names must be str, got %s",
                      unpack_type_name(&pair->key));
    }
    option = option_find(name);
    if (option == RPC_OPTIONS_COUNT) {
        /* hello ignores unknown options, for the sake of newer clients. */
        if (p->method == RPC_HELLO) {
            return 0;
        }
        return REFUSE(p, "unknown option %s", text_quote(name, quoted));
    }
    if ((*io_seen & RPC_OPT_BIT(option)) != 0) {
        return REFUSE(p, "option %s is given twice", option_rows[option].name);
    }
    *io_seen |= RPC_OPT_BIT(option);
    if (unpack_is_nil(&pair->val)) {
        if (rpc_option_refuses_nil(option, p->method)) {
            return REFUSE(p, "option %s is nil; give it a value, or omit it",
                          option_rows[option].name);
        }
        return 0;
    }
    if ((method_rows[p->method].options & RPC_OPT_BIT(option)) == 0) {
        return rpc_error_set(p->error, KV_EBADREQUEST, "%s takes no option %s",
                             rpc_method_name(p->method), option_rows[option].name);
    }
    rc = decode_value(p, &option_rows[option], &pair->val);
    if (rc == 0) {
        p->options->has |= RPC_OPT_BIT(option);
    }
    return rc;
}

/* Returns what is wrong with the combination of deduplication options, or NULL. */
static const char *deduplication_error(const struct rpc_options *o)
{
    bool has_session = (o->has & RPC_OPT(session)) != 0;
    bool has_idem = (o->has & RPC_OPT(idem)) != 0;
    bool has_stamp = (o->has & RPC_OPT(stamp)) != 0;

    if (has_session && has_idem) {
        return "options session and idem are mutually exclusive";
    }
    if (has_session && o->session == 0) {
        return "option session must not be 0";
    }
    if (has_session && (o->has & RPC_OPT(seq)) == 0) {
        return "option session needs seq";
    }
    if (!has_session && (o->has & (RPC_OPT(seq) | RPC_OPT(ack))) != 0) {
        return "options seq and ack need session";
    }
    if (!has_session && (o->has & RPC_OPT(ack_all)) != 0) {
        return "option ack_all needs session";
    }
    if (o->ack > o->seq) {
        return "option ack must not exceed seq";
    }
    if (has_session && !has_stamp) {
        return "option session needs stamp: the cluster time of the first attempt, in "
               "ms";
    }
    if (!has_idem && (o->has & RPC_OPT(idem_ttl_ms)) != 0) {
        return "option idem_ttl_ms needs idem";
    }
    if (has_stamp && !has_session && !has_idem) {
        return "option stamp needs session or idem";
    }
    return NULL;
}

int rpc_options_decode(struct rpc_decoder *d, const msgpack_object *map,
                       enum rpc_method method, struct rpc_options *io,
                       struct rpc_error *out_error)
{
    const struct parse p = {d, method, io, out_error};
    uint64_t seen = 0;
    const char *why;

    /* Some languages have a single type for empty arrays and maps. */
    io->is_list = unpack_is_array(map, 0);
    if (io->is_list || unpack_is_nil(map)) {
        return 0;
    }
    if (map->type != MSGPACK_OBJECT_MAP) {
        return REFUSE(&p, "the options must be a map, got %s", unpack_type_name(map));
    }
    for (uint32_t i = 0; i < map->via.map.size; i++) {
        int rc = decode_pair(&p, &map->via.map.ptr[i], &seen);

        if (rc != 0) {
            return rc;
        }
    }
    why = deduplication_error(io);
    if (why != NULL) {
        return REFUSE(&p, "%s", why);
    }
    return 0;
}

int rpc_options_refuse(const struct rpc_options *options, uint32_t levels,
                       struct rpc_error *out_error)
{
    uint64_t reserved = options->has & RPC_OPTIONS_RESERVED;

    if (reserved != 0) {
        return rpc_error_set(out_error, KV_EBADREQUEST,
                             "option %s is not supported by this version",
                             option_rows[__builtin_ctzll(reserved)].name);
    }
    if ((levels & (1u << options->level)) == 0) {
        return rpc_error_set(out_error, KV_EBADREQUEST,
                             "consistency level %s is not supported by this version",
                             rpc_level_name(options->level));
    }
    return 0;
}

/* ---- encoding ---- */

static void encode_locks(struct buf *b, struct kv_bytes locks)
{
    struct kv_bytes rest = locks;
    struct rpc_under one;
    uint32_t count = 0;

    while (rpc_under_next(&rest, &one)) {
        count++;
    }
    pack_array(b, count);
    while (rpc_under_next(&locks, &one)) {
        pack_lock(b, &one);
    }
}

static void encode_value(struct buf *b, const struct option_row *row,
                         const struct rpc_options *o)
{
    const void *member = (const char *)o + row->offset;

    switch ((enum option_type)row->type) {
    case OPTION_TYPE_BOOL:
        pack_bool(b, *(const bool *)member);
        break;
    case OPTION_TYPE_U32:
        pack_uint(b, *(const uint32_t *)member);
        break;
    case OPTION_TYPE_U64:
        pack_uint(b, *(const uint64_t *)member);
        break;
    case OPTION_TYPE_BYTES:
    case OPTION_TYPE_TOKEN:
        pack_bin(b, *(const struct kv_bytes *)member);
        break;
    case OPTION_TYPE_CONSISTENCY:
        pack_str(b, rpc_level_name(*(const enum rpc_level *)member));
        break;
    case OPTION_TYPE_EVENT_FILTER:
        pack_str(b, *(const uint8_t *)member == RPC_ONLY_PUT ? "put" : "del");
        break;
    case OPTION_TYPE_LOCKS:
        encode_locks(b, *(const struct kv_bytes *)member);
        break;
    case OPTION_TYPE_FENCE:
        pack_array(b, o->fence_oldest == 0 ? 2 : 3);
        pack_bin(b, o->fence_lock);
        pack_uint(b, o->fence_token);
        if (o->fence_oldest != 0) {
            pack_uint(b, o->fence_oldest);
        }
        break;
    case OPTION_TYPE_LEASE:
        pack_lock(b, member);
        break;
    case OPTION_TYPE_PREFIX:
        if (o->prefix_bytes.data != NULL) {
            pack_bin(b, o->prefix_bytes);
        } else {
            pack_bool(b, o->prefix);
        }
        break;
    case OPTION_TYPE_TRACE:
        if (o->trace_parent.len > 0) {
            pack_str_bytes(b, o->trace_parent);
        } else {
            pack_bool(b, o->trace);
        }
        break;
    }
}

void rpc_options_encode(struct buf *b, const struct rpc_options *options)
{
    pack_map(b, (uint32_t)__builtin_popcountll(options->has));
    for (uint64_t rest = options->has; rest != 0; rest &= rest - 1) {
        const struct option_row *row = &option_rows[__builtin_ctzll(rest)];

        KV_ASSERT(row < option_rows + RPC_OPTIONS_COUNT);
        pack_str_bytes(b, kv_bytes(row->name, row->name_len));
        encode_value(b, row, options);
    }
}
