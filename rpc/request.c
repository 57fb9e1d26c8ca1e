/* rpc/request.c - requests checked field by field, with one clear line on refusal. */
#include "rpc/request.h"

#include "rpc/method.h"
#include "common/util/text.h"
#include "rpc/unpack.h"
#include "rpc/waits.h"

/* Where an error text is to say it happened. */
struct request_parse {
    struct rpc_request *q;
    struct rpc_error *error;
    struct rpc_decoder *decoder;
};

static const char *request_name(const struct request_parse *p)
{
    return rpc_method_name(p->q->method);
}

/* ---- options ---- */

static const char *const option_names[RPC_OPTIONS_COUNT] = {
#define OPTION_NAME(name) [RPC_OPT_##name] = #name,
    RPC_OPTION_MAP(OPTION_NAME)
#undef OPTION_NAME
};

#define BIT(name) RPC_OPT_BIT(RPC_OPT_##name)

static bool option_find(struct kv_bytes name, uint32_t *out)
{
    for (uint32_t i = 0; i < RPC_OPTIONS_COUNT; i++) {
        if (kv_bytes_equal(kv_bytes_str(option_names[i]), name)) {
            *out = i;
            return true;
        }
    }
    return false;
}

/* A number in [least, most]. */
static int option_u32(const struct request_parse *p, uint32_t option,
                      const msgpack_object *o, uint32_t least, uint32_t *out)
{
    uint32_t most = KV_OPTION_MS_MAX;
    uint32_t value;

    if (option == RPC_OPT_r || option == RPC_OPT_w) {
        most = KV_QUORUM_MAX;
    } else if (option == RPC_OPT_limit) {
        most = KV_RANGE_ITEMS_MAX;
    } else if (option == RPC_OPT_limit_bytes) {
        most = KV_RANGE_BYTES_MAX;
    } else if ((option == RPC_OPT_ttl_ms || option == RPC_OPT_early_ms) &&
               rpc_method_kind(p->q->method) != RPC_KIND_LOCK) {
        most = KV_TTL_MS_MAX;
    } else if (option == RPC_OPT_idem_ttl_ms) {
        most = KV_IDEM_TTL_MS_MAX;
    } else if (option == RPC_OPT_group) {
        most = KV_GROUPS_MAX - 1;
    }
    if (!unpack_u32(o, most, &value) || value < least) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: option %s must be an int from %u to %u",
                             request_name(p), option_names[option], least, most);
    }
    *out = value;
    return 0;
}

static int option_u64(const struct request_parse *p, uint32_t option,
                      const msgpack_object *o, uint64_t *out)
{
    if (!unpack_uint(o, UINT64_MAX, out)) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: option %s must be a non-negative int",
                             request_name(p), option_names[option]);
    }
    if (option == RPC_OPT_long_ttl_ms && (*out == 0 || *out > KV_LONG_TTL_MS_MAX)) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: option long_ttl_ms must be an int from 1 to %llu",
                             request_name(p), (unsigned long long)KV_LONG_TTL_MS_MAX);
    }
    return 0;
}

static int option_opaque(const struct request_parse *p, uint32_t option,
                         const msgpack_object *o, uint32_t most, struct kv_bytes *out)
{
    if (!unpack_bytes(o, out) || out->len == 0 || out->len > most) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: option %s must be bin or str of 1 to %u bytes",
                             request_name(p), option_names[option], most);
    }
    return 0;
}

/* Its content is judged by code that knows the cluster (rpc/token.h). */
static int option_token(const struct request_parse *p, uint32_t option,
                        const msgpack_object *o, struct kv_bytes *out)
{
    if (!unpack_bytes(o, out) || out->len > KV_TOKEN_BYTES_MAX) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: option %s must be bin or str of 0 to %d bytes",
                             request_name(p), option_names[option], KV_TOKEN_BYTES_MAX);
    }
    return 0;
}

static int option_only(const struct request_parse *p, const msgpack_object *o)
{
    struct kv_bytes name;

    if (unpack_bytes(o, &name)) {
        p->q->options.only = kv_bytes_equal(name, kv_bytes_str("put"))   ? RPC_ONLY_PUT
                             : kv_bytes_equal(name, kv_bytes_str("del")) ? RPC_ONLY_DEL
                                                                         : 0;
    }
    return p->q->options.only != 0
               ? 0
               : rpc_error_set(p->error, KV_EBADREQUEST,
                               "%s: option only must be put or del", request_name(p));
}

static int option_bool(const struct request_parse *p, uint32_t option,
                       const msgpack_object *o, bool *out)
{
    return unpack_bool(o, out) ? 0
                               : rpc_error_set(p->error, KV_EBADREQUEST,
                                               "%s: option %s must be true or false",
                                               request_name(p), option_names[option]);
}

static int option_prefix(const struct request_parse *p, const msgpack_object *o)
{
    struct rpc_options *options = &p->q->options;

    if (p->q->method == RPC_KV_WATCH || o->type == MSGPACK_OBJECT_BOOLEAN) {
        return option_bool(p, RPC_OPT_prefix, o, &options->prefix);
    }
    options->prefix = unpack_bytes(o, &options->prefix_bytes) &&
                      options->prefix_bytes.len <= KV_KEY_BYTES_MAX;
    return options->prefix
               ? 0
               : rpc_error_set(
                     p->error, KV_EBADREQUEST,
                     "%s: option prefix must be true, false, or up to %d bytes",
                     request_name(p), KV_KEY_BYTES_MAX);
}

static int option_fence(const struct request_parse *p, const msgpack_object *o)
{
    struct rpc_options *options = &p->q->options;

    if ((!unpack_is_array(o, 2) && !unpack_is_array(o, 3)) ||
        !unpack_uint(&o->via.array.ptr[1], UINT64_MAX, &options->fence_token)) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: option fence must be [lock, token]", request_name(p));
    }
    if (o->via.array.size == 3 &&
        (!unpack_uint(&o->via.array.ptr[2], UINT64_MAX, &options->fence_oldest) ||
         options->fence_oldest == 0 || options->fence_oldest > options->fence_token)) {
        return rpc_error_set(
            p->error, KV_EBADREQUEST,
            "%s: option fence: the oldest token must be between 1 and the fencing "
            "token",
            request_name(p));
    }
    if (!unpack_bytes(&o->via.array.ptr[0], &options->fence_lock) ||
        options->fence_lock.len == 0 ||
        options->fence_lock.len > KV_LOCK_NAME_BYTES_MAX || options->fence_token == 0) {
        return rpc_error_set(
            p->error, KV_EBADREQUEST,
            "%s: option fence must be [lock, token] with a lock of 1 to "
            "%d bytes and a token of at least 1",
            request_name(p), KV_LOCK_NAME_BYTES_MAX);
    }
    return 0;
}

static bool under_read(const msgpack_object *o, struct rpc_under *out)
{
    return unpack_is_array(o, 2) && unpack_bytes(&o->via.array.ptr[0], &out->lock) &&
           out->lock.len >= 1 && out->lock.len <= KV_LOCK_NAME_BYTES_MAX &&
           unpack_uint(&o->via.array.ptr[1], UINT64_MAX, &out->token) && out->token > 0;
}

static int option_under(const struct request_parse *p, const msgpack_object *o)
{
    bool ok = o->type == MSGPACK_OBJECT_ARRAY && o->via.array.size <= RPC_UNDER_MAX;
    uint8_t *bytes = msgpack_zone_malloc(p->decoder->zone, RPC_UNDER_BYTES_MAX);
    uint8_t *end = bytes;
    struct rpc_under one;

    if (bytes == NULL) {
        return rpc_error_set(p->error, KV_ENOMEM, "out of memory");
    }
    for (uint32_t i = 0; ok && i < o->via.array.size; i++) {
        ok = under_read(&o->via.array.ptr[i], &one);
        end = ok ? rpc_under_put(end, &one) : end;
    }
    if (!ok) {
        return rpc_error_set(
            p->error, KV_EBADREQUEST,
            "%s: option under must be an array of up to %d [lock, token] pairs, with a "
            "lock of 1 to %d bytes and a token of at least 1",
            request_name(p), RPC_UNDER_MAX, KV_LOCK_NAME_BYTES_MAX);
    }
    p->q->options.under = kv_bytes(bytes, (size_t)(end - bytes));
    return 0;
}

static int option_level(const struct request_parse *p, const msgpack_object *o)
{
    struct kv_bytes name;

    if (!unpack_bytes(o, &name) || !method_find_level(name, &p->q->options.level)) {
        return rpc_error_set(
            p->error, KV_EBADREQUEST,
            "%s: option level must be linearizable, quorum, session or stale",
            request_name(p));
    }
    return 0;
}

static int option_trace(const struct request_parse *p, const msgpack_object *o)
{
    struct rpc_options *options = &p->q->options;
    struct kv_bytes parent;

    if (unpack_bytes(o, &parent) && rpc_trace_parent_is_valid(parent)) {
        options->trace = true;
        options->trace_parent = parent;
    } else if (!unpack_bool(o, &options->trace)) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: option trace must be true, false or a traceparent: "
                             "00-(32 hex digits)-(16 hex digits)-01",
                             request_name(p));
    }
    return 0;
}

static int option_bytes(const struct request_parse *p, uint32_t option,
                        const msgpack_object *o)
{
    struct rpc_options *options = &p->q->options;

    switch (option) {
    case RPC_OPT_idem:
        return option_opaque(p, option, o, KV_IDEM_BYTES_MAX, &options->idem);
    case RPC_OPT_others:
        return option_opaque(p, option, o, KV_OTHERS_BYTES_MAX, &options->others);
    case RPC_OPT_owner:
        return option_opaque(p, option, o, KV_LOCK_OWNER_BYTES_MAX, &options->owner);
    case RPC_OPT_value:
        return option_opaque(p, option, o, KV_LOCK_VALUE_BYTES_MAX, &options->value);
    case RPC_OPT_user:
        return option_opaque(p, option, o, USER_NAME_BYTES_MAX, &options->user);
    case RPC_OPT_secret:
        return option_opaque(p, option, o, USER_SECRET_BYTES_MAX, &options->secret);
    default:
        return option_opaque(p, option, o, USER_BY_BYTES_MAX, &options->by);
    }
}

static bool *flag_of(struct rpc_options *options, uint32_t option)
{
    switch (option) {
    case RPC_OPT_keep_ttl:
        return &options->keep_ttl;
    case RPC_OPT_prev:
        return &options->prev;
    case RPC_OPT_ttl:
        return &options->ttl;
    case RPC_OPT_leaders:
        return &options->leaders;
    case RPC_OPT_dry_run:
        return &options->dry_run;
    case RPC_OPT_disk_is_gone:
        return &options->disk_is_gone;
    case RPC_OPT_hashes:
        return &options->hashes;
    case RPC_OPT_reader:
        return &options->reader;
    case RPC_OPT_long_ttl:
        return &options->long_ttl;
    case RPC_OPT_one_slot:
        return &options->one_slot;
    case RPC_OPT_forward:
        return &options->forward;
    default:
        KV_UNREACHABLE();
    }
}

static uint64_t *number_of(struct rpc_options *options, uint32_t option)
{
    switch (option) {
    case RPC_OPT_if_rev:
        return &options->if_rev;
    case RPC_OPT_session:
        return &options->session;
    case RPC_OPT_seq:
        return &options->seq;
    case RPC_OPT_ack:
        return &options->ack;
    case RPC_OPT_stamp:
        return &options->stamp;
    case RPC_OPT_after:
        return &options->after;
    case RPC_OPT_fill:
        return &options->fill;
    case RPC_OPT_long_ttl_ms:
        return &options->long_ttl_ms;
    case RPC_OPT_layout:
        return &options->layout;
    case RPC_OPT_attempt:
        return &options->attempt;
    case RPC_OPT_waiter:
        return &options->waiter;
    default:
        return &options->restore;
    }
}

/* Times that may be 0. */
static uint32_t *span_of(struct rpc_options *options, uint32_t option)
{
    return option == RPC_OPT_max_age_ms ? &options->max_age_ms
           : option == RPC_OPT_wait_ms  ? &options->wait_ms
           : option == RPC_OPT_fill_ms  ? &options->fill_ms
                                        : &options->early_ms;
}

static uint32_t *limit_of(struct rpc_options *options, uint32_t option)
{
    return option == RPC_OPT_r             ? &options->r
           : option == RPC_OPT_w           ? &options->w
           : option == RPC_OPT_limit       ? &options->limit
           : option == RPC_OPT_limit_bytes ? &options->limit_bytes
           : option == RPC_OPT_ttl_ms      ? &options->ttl_ms
           : option == RPC_OPT_idem_ttl_ms ? &options->idem_ttl_ms
                                           : &options->deadline_ms;
}

static struct kv_bytes *token_of(struct rpc_options *options, uint32_t option)
{
    return option == RPC_OPT_token ? &options->token : &options->pos;
}

static int option_value(const struct request_parse *p, uint32_t option,
                        const msgpack_object *o)
{
    struct rpc_options *options = &p->q->options;

    switch ((enum rpc_option)option) {
    case RPC_OPT_level:
        return option_level(p, o);
    case RPC_OPT_r:
    case RPC_OPT_w:
    case RPC_OPT_limit:
    case RPC_OPT_limit_bytes:
    case RPC_OPT_deadline_ms:
    case RPC_OPT_ttl_ms:
    case RPC_OPT_idem_ttl_ms:
        return option_u32(p, option, o, 1, limit_of(options, option));
    case RPC_OPT_if_rev:
    case RPC_OPT_session:
    case RPC_OPT_seq:
    case RPC_OPT_ack:
    case RPC_OPT_stamp:
    case RPC_OPT_after:
    case RPC_OPT_fill:
    case RPC_OPT_restore:
    case RPC_OPT_long_ttl_ms:
    case RPC_OPT_layout:
    case RPC_OPT_attempt:
    case RPC_OPT_waiter:
        return option_u64(p, option, o, number_of(options, option));
    case RPC_OPT_max_age_ms:
    case RPC_OPT_wait_ms:
    case RPC_OPT_fill_ms:
    case RPC_OPT_early_ms:
        return option_u32(p, option, o, 0, span_of(options, option));
    case RPC_OPT_token:
    case RPC_OPT_pos:
        return option_token(p, option, o, token_of(options, option));
    case RPC_OPT_group:
        return option_u32(p, option, o, 1, &options->group);
    case RPC_OPT_under:
        return option_under(p, o);
    case RPC_OPT_only:
        return option_only(p, o);
    case RPC_OPT_prefix:
        return option_prefix(p, o);
    case RPC_OPT_keep_ttl:
    case RPC_OPT_prev:
    case RPC_OPT_ttl:
    case RPC_OPT_leaders:
    case RPC_OPT_dry_run:
    case RPC_OPT_disk_is_gone:
    case RPC_OPT_hashes:
    case RPC_OPT_reader:
    case RPC_OPT_one_slot:
    case RPC_OPT_long_ttl:
    case RPC_OPT_forward:
        return option_bool(p, option, o, flag_of(options, option));
    case RPC_OPT_trace:
        return option_trace(p, o);
    case RPC_OPT_fence:
        return option_fence(p, o);
    case RPC_OPT_idem:
    case RPC_OPT_others:
    case RPC_OPT_owner:
    case RPC_OPT_value:
    case RPC_OPT_user:
    case RPC_OPT_secret:
    case RPC_OPT_by:
        return option_bytes(p, option, o);
    case RPC_OPTIONS_COUNT:
        break;
    }
    KV_UNREACHABLE();
}

/* One key and value of the map; *io_seen has a bit per option met. */
static int request_option(const struct request_parse *p, const msgpack_object_kv *pair,
                          uint64_t *io_seen)
{
    char quoted[TEXT_QUOTE_BYTES];
    struct kv_bytes name;
    uint32_t option;
    int rc;

    if (!unpack_bytes(&pair->key, &name)) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: option names must be str, got %s", request_name(p),
                             unpack_type_name(&pair->key));
    }
    if (!option_find(name, &option)) {
        /* hello takes what it does not know: later clients introduce themselves. */
        return p->q->method == RPC_HELLO
                   ? 0
                   : rpc_error_set(p->error, KV_EBADREQUEST, "%s: unknown option %s",
                                   request_name(p), text_quote(name, quoted));
    }
    if ((*io_seen & RPC_OPT_BIT(option)) != 0) {
        return rpc_error_set(p->error, KV_EBADREQUEST, "%s: option %s is given twice",
                             request_name(p), option_names[option]);
    }
    *io_seen |= RPC_OPT_BIT(option);
    if (unpack_is_nil(&pair->val)) {
        return 0;
    }
    if ((method_rows[p->q->method].options & RPC_OPT_BIT(option)) == 0) {
        return rpc_error_set(p->error, KV_EBADREQUEST, "%s takes no option %s",
                             request_name(p), option_names[option]);
    }
    rc = option_value(p, option, &pair->val);
    if (rc == 0) {
        p->q->options.has |= RPC_OPT_BIT(option);
    }
    return rc;
}

/* Options of exactly once: which need which. */
static int request_once(const struct request_parse *p)
{
    const struct rpc_options *o = &p->q->options;
    const char *why = NULL;

    if ((o->has & (BIT(session) | BIT(idem))) == (BIT(session) | BIT(idem))) {
        why = "options session and idem are mutually exclusive";
    } else if ((o->has & BIT(session)) != 0 && o->session == 0) {
        why = "option session must not be 0";
    } else if ((o->has & BIT(session)) != 0 && (o->has & BIT(seq)) == 0) {
        why = "option session needs seq";
    } else if ((o->has & (BIT(seq) | BIT(ack))) != 0 && (o->has & BIT(session)) == 0) {
        why = "options seq and ack need session";
    } else if ((o->has & BIT(ack)) != 0 && o->ack > o->seq) {
        why = "option ack must not exceed seq";
    } else if ((o->has & (BIT(session) | BIT(stamp))) == BIT(session)) {
        why =
            "option session needs stamp: the cluster time of the first attempt, in ms";
    } else if ((o->has & BIT(idem_ttl_ms)) != 0 && (o->has & BIT(idem)) == 0) {
        why = "option idem_ttl_ms needs idem";
    } else if ((o->has & BIT(stamp)) != 0 &&
               (o->has & (BIT(session) | BIT(idem))) == 0) {
        why = "option stamp needs session or idem";
    }
    return why == NULL ? 0
                       : rpc_error_set(p->error, KV_EBADREQUEST, "%s: %s",
                                       request_name(p), why);
}

static int request_options(const struct request_parse *p, const msgpack_object *o)
{
    uint64_t seen = 0;

    if (unpack_is_nil(o)) {
        return 0;
    }
    if (unpack_is_array(o, 0)) { /* Some languages have one empty container. */
        p->q->options.is_list = true;
        return 0;
    }
    if (o->type != MSGPACK_OBJECT_MAP) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: the options must be a map, got %s", request_name(p),
                             unpack_type_name(o));
    }
    for (uint32_t i = 0; i < o->via.map.size; i++) {
        int rc = request_option(p, &o->via.map.ptr[i], &seen);

        if (rc != 0) {
            return rc;
        }
    }
    return request_once(p);
}

int rpc_options_refuse(const struct rpc_options *options, uint32_t levels,
                       struct rpc_error *out_error)
{
    for (uint32_t i = 0; i < RPC_OPTIONS_COUNT; i++) {
        if ((options->has & RPC_OPTIONS_RESERVED & RPC_OPT_BIT(i)) != 0) {
            return rpc_error_set(out_error, KV_EBADREQUEST,
                                 "option %s is not supported by this version",
                                 option_names[i]);
        }
    }
    if ((levels & (1u << options->level)) == 0) {
        return rpc_error_set(out_error, KV_EBADREQUEST,
                             "consistency level %s is not supported by this version",
                             rpc_level_name(options->level));
    }
    return 0;
}

/* ---- parameters ---- */

/* Bytes of least..most; `what` names the parameter, `number` counts from 1. */
struct request_field {
    const char *what;
    uint32_t number;
    uint32_t least;
    uint32_t most;
};

static int request_bytes(const struct request_parse *p, const msgpack_object *o,
                         const struct request_field *field, struct kv_bytes *out)
{
    if (!unpack_bytes(o, out)) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: parameter %u (%s) must be bin or str, got %s",
                             request_name(p), field->number, field->what,
                             unpack_type_name(o));
    }
    if (out->len < field->least) {
        return rpc_error_set(p->error, KV_EBADREQUEST, "%s: parameter %u (%s) is empty",
                             request_name(p), field->number, field->what);
    }
    if (out->len > field->most) {
        return rpc_error_set(
            p->error, KV_ETOOLARGE,
            "%s: parameter %u (%s) has %zu bytes, at most %u are allowed",
            request_name(p), field->number, field->what, out->len, field->most);
    }
    return 0;
}

/* A value, a bound of a range or nil. */
static int request_bytes_or_nil(const struct request_parse *p, const msgpack_object *o,
                                const struct request_field *field, bool *out_has,
                                struct kv_bytes *out)
{
    *out_has = !unpack_is_nil(o);
    return *out_has ? request_bytes(p, o, field, out) : 0;
}

static int request_delta(const struct request_parse *p, const msgpack_object *o)
{
    if (!unpack_int(o, &p->q->delta)) {
        return rpc_error_set(
            p->error, KV_EBADREQUEST,
            "%s: parameter 2 (delta) must be a signed 64-bit int, got %s",
            request_name(p), unpack_type_name(o));
    }
    return 0;
}

static int request_permits(const struct request_parse *p, const msgpack_object *o)
{
    if (!unpack_u32(o, KV_LOCK_PERMITS_MAX, &p->q->permits) || p->q->permits == 0) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: parameter 2 (permits) must be an int from 1 to %d",
                             request_name(p), KV_LOCK_PERMITS_MAX);
    }
    return 0;
}

static int request_token(const struct request_parse *p, const msgpack_object *o)
{
    if (!unpack_uint(o, UINT64_MAX, &p->q->token)) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: parameter 2 (token) must be a non-negative int",
                             request_name(p));
    }
    return 0;
}

/* What a lock's parameters and options must be together. */
static int request_lock_check(const struct request_parse *p)
{
    struct rpc_request *q = p->q;
    const struct rpc_options *o = &q->options;

    if ((o->has & BIT(ttl_ms)) != 0 && o->ttl_ms < KV_LOCK_TTL_MS_MIN) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: option ttl_ms must be at least %d", request_name(p),
                             KV_LOCK_TTL_MS_MIN);
    }
    if (rpc_method_lock(q->method) == RPC_LOCK_ACQUIRE && o->owner.len == 0) {
        return rpc_error_set(
            p->error, KV_EBADREQUEST,
            "%s: option owner is required: a name that is unique among holders and "
            "unchanged on retries",
            request_name(p));
    }
    if ((o->has & BIT(attempt)) != 0 && o->attempt == 0) {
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
        (o->has & (BIT(wait_ms) | BIT(after))) == BIT(wait_ms)) {
        return rpc_error_set(
            p->error, KV_EBADREQUEST,
            "%s: option wait_ms needs option after: the latest known last_token, or 0",
            request_name(p));
    }
    if ((o->has & BIT(value)) != 0) {
        q->value = o->value;
    }
    return 0;
}

/* A group or its W. */
static int request_set_w(const struct request_parse *p, const msgpack_object *o,
                         uint32_t most, uint32_t *out)
{
    if (!unpack_u32(o, most, out)) {
        return rpc_error_set(
            p->error, KV_EBADREQUEST,
            "%s: the parameters must be a group (0 to %d) and W (0 to %d)",
            request_name(p), KV_GROUPS_MAX - 1, KV_QUORUM_MAX);
    }
    return 0;
}

static int request_session(const struct request_parse *p, const msgpack_object *o)
{
    if (!unpack_uint(o, UINT64_MAX, &p->q->session) || p->q->session == 0) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: parameter 1 (session) must be an int above 0",
                             request_name(p));
    }
    return 0;
}

/* The first parameter, which is any number. */
static int request_number(const struct request_parse *p, const msgpack_object *o,
                          const char *what, uint32_t *out)
{
    return unpack_u32(o, UINT32_MAX, out)
               ? 0
               : rpc_error_set(p->error, KV_EBADREQUEST,
                               "%s: parameter 1 (%s) must be an int from 0 to %u",
                               request_name(p), what, UINT32_MAX);
}

/* A key, or [begin, end]. An empty key is the prefix of all; request_watch() checks. */
static int request_watched(const struct request_parse *p, const msgpack_object *o)
{
    static const struct request_field key = {"key", 1, 0, KV_KEY_BYTES_MAX};
    static const struct request_field begin = {"begin", 1, 0, KV_BOUND_BYTES_MAX};
    static const struct request_field end = {"end", 2, 0, KV_BOUND_BYTES_MAX};
    struct rpc_request *q = p->q;
    bool has;
    int rc;

    if (o->type != MSGPACK_OBJECT_ARRAY) {
        return request_bytes(p, o, &key, &q->key);
    }
    if (!unpack_is_array(o, 2)) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: parameter 1 must be a key or [begin, end]",
                             request_name(p));
    }
    q->is_range = true;
    rc = request_bytes_or_nil(p, &o->via.array.ptr[0], &begin, &has, &q->begin);
    return rc != 0 ? rc
                   : request_bytes_or_nil(p, &o->via.array.ptr[1], &end, &has, &q->end);
}

/* What a watch's parameter and options say together. */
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
    }
    return why == NULL ? 0
                       : rpc_error_set(p->error, KV_EBADREQUEST, "%s: %s",
                                       request_name(p), why);
}

static int request_unwatch(const struct request_parse *p, const msgpack_object *o)
{
    return unpack_uint(o, UINT64_MAX, &p->q->watch)
               ? 0
               : rpc_error_set(p->error, KV_EBADREQUEST,
                               "%s: parameter 1 (watch) must be an int",
                               request_name(p));
}

#define FIELD(what, least, most) (&(struct request_field){what, number, least, most})

static int request_size(const struct request_parse *p, const msgpack_object *o,
                        const struct request_field *field, uint32_t *out)
{
    if (!unpack_u32(o, field->most, out) || *out < field->least) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: parameter %u (%s) must be an int from %u to %u",
                             request_name(p), field->number, field->what, field->least,
                             field->most);
    }
    return 0;
}

static int request_items(const struct request_parse *p, const msgpack_object *o,
                         uint32_t number)
{
    uint32_t count = o->type == MSGPACK_OBJECT_ARRAY ? o->via.array.size : 0;
    struct kv_bytes *items;
    int rc = 0;

    if (count == 0 || count > KV_BLOOM_ITEMS_MAX) {
        return rpc_error_set(
            p->error, count == 0 ? KV_EBADREQUEST : KV_ETOOLARGE,
            "%s: parameter 2 (items) must be an array of 1 to %d items",
            request_name(p), KV_BLOOM_ITEMS_MAX);
    }
    items = msgpack_zone_malloc(p->decoder->zone, count * sizeof *items);
    if (items == NULL) {
        return rpc_error_set(p->error, KV_ENOMEM, "out of memory");
    }
    for (uint32_t i = 0; i < count && rc == 0; i++) {
        rc = request_bytes(p, &o->via.array.ptr[i],
                           FIELD("an item", 0, KV_VALUE_BYTES_MAX), &items[i]);
    }
    p->q->items = items;
    p->q->items_count = count;
    return rc;
}

/* One parameter; `number` counts from 1. */
static int request_param(const struct request_parse *p, enum method_param param,
                         uint32_t number, const msgpack_object *o)
{
    struct rpc_request *q = p->q;
    bool has;

    switch (param) {
    case P_KEY:
        return request_bytes(p, o, FIELD("key", KV_KEY_BYTES_MIN, KV_KEY_BYTES_MAX),
                             &q->key);
    case P_VALUE:
        return request_bytes(p, o, FIELD("value", 0, KV_VALUE_BYTES_MAX), &q->value);
    case P_EXPECTED:
        return request_bytes_or_nil(p, o, FIELD("expected", 0, KV_VALUE_BYTES_MAX),
                                    &q->has_expected, &q->expected);
    case P_NEW:
        return request_bytes_or_nil(p, o, FIELD("new", 0, KV_VALUE_BYTES_MAX),
                                    &q->has_replacement, &q->replacement);
    case P_DELTA:
        return request_delta(p, o);
    case P_BEGIN:
        return request_bytes_or_nil(p, o, FIELD("begin", 0, KV_BOUND_BYTES_MAX), &has,
                                    &q->begin);
    case P_END:
        return request_bytes_or_nil(p, o, FIELD("end", 0, KV_BOUND_BYTES_MAX), &has,
                                    &q->end);
    case P_COMPARE:
    case P_THEN:
    case P_ELSE:
        return rpc_txn_decode(o, (enum rpc_txn_list)(param - P_COMPARE),
                              &q->txn[param - P_COMPARE], p->error);
    case P_GROUP:
        return request_set_w(p, o, KV_GROUPS_MAX - 1, &q->group);
    case P_W:
        return request_set_w(p, o, KV_QUORUM_MAX, &q->w);
    case P_SESSION:
        return request_session(p, o);
    case P_WATCHED:
        return request_watched(p, o);
    case P_WATCH:
        return request_unwatch(p, o);
    case P_NAME:
        q->permits = 1;
        return request_bytes(p, o, FIELD("name", 1, KV_LOCK_NAME_BYTES_MAX), &q->key);
    case P_TEXT:
        return request_bytes(p, o, FIELD("value", 0, KV_LOCK_VALUE_BYTES_MAX),
                             &q->value);
    case P_PERMITS:
        return request_permits(p, o);
    case P_TOKEN:
        return request_token(p, o);
    case P_NODE:
        return request_number(p, o, "node", &q->node);
    case P_COUNT:
        return request_number(p, o, "number", &q->count);
    case P_ONE_IN:
        return request_size(p, o, FIELD("one_in", 2, UINT32_MAX), &q->one_in);
    case P_CAPACITY:
        return request_size(p, o, FIELD("capacity", 1, UINT32_MAX), &q->capacity);
    case P_ITEMS:
        return request_items(p, o, number);
    case P_RUN:
        return request_bytes(p, o, FIELD("run", 1, KV_RUN_BYTES_MAX), &q->value);
    case P_USER:
        return request_bytes(p, o, FIELD("name", 0, USER_NAME_BYTES_MAX), &q->key);
    case P_ROW:
        return request_bytes_or_nil(p, o, FIELD("row", 1, USER_ROW_BYTES_MAX),
                                    &q->has_replacement, &q->replacement);
    case P_NONE:
        break;
    }
    KV_UNREACHABLE();
}

/* The parameters in front of the options. */
static int request_params(const struct request_parse *p, const msgpack_object *params,
                          uint32_t count)
{
    const uint8_t *row = method_rows[p->q->method].params;
    int rc = 0;

    for (uint32_t i = 0; i < count && rc == 0; i++) {
        rc = request_param(p, (enum method_param)row[i], i + 1, &params[i]);
    }
    return rc;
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
    int rc;

    if (is_none && least == 0) {
        return 0;
    }
    if (params->type != MSGPACK_OBJECT_ARRAY) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: the parameters must be an array, got %s",
                             request_name(p), unpack_type_name(params));
    }
    count = params->via.array.size;
    if (count < least || count > least + 1) {
        return rpc_error_set(p->error, KV_EBADREQUEST,
                             "%s: %u parameters, expected %u to %u", request_name(p),
                             count, least, least + 1);
    }
    rc = request_params(p, params->via.array.ptr, least);
    if (rc == 0 && count > least) {
        rc = request_options(p, &params->via.array.ptr[least]);
    }
    if (rc == 0 && rpc_method_kind(p->q->method) == RPC_KIND_LOCK) {
        rc = request_lock_check(p);
    }
    return rc == 0 && p->q->method == RPC_KV_WATCH ? request_watch(p) : rc;
}

int rpc_request_decode(struct rpc_decoder *d, struct kv_bytes message,
                       struct rpc_request *out, struct rpc_error *out_error)
{
    struct request_parse p = {.q = out, .error = out_error, .decoder = d};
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
