/* rpc/request_encode.c - requests as clients send them. */
#include "rpc/method.h"
#include "rpc/pack.h"
#include "rpc/request.h"
#include "rpc/scan.h"
#include "rpc/waits.h"

/* Flags, what else a watch takes, and what a lock shows. */
static void encode_flag(struct buf *b, const struct rpc_options *o,
                        enum rpc_option option)
{
    if (option == RPC_OPT_group) {
        pack_uint(b, o->group);
    } else if (option == RPC_OPT_value) {
        pack_bin(b, o->value);
    } else if (option == RPC_OPT_token) {
        pack_bin(b, o->token);
    } else if (option == RPC_OPT_pos) {
        pack_bin(b, o->pos);
    } else if (option == RPC_OPT_owner) {
        pack_bin(b, o->owner);
    } else if (option == RPC_OPT_idem) {
        pack_bin(b, o->idem);
    } else if (option == RPC_OPT_others) {
        pack_bin(b, o->others);
    } else if (option == RPC_OPT_user) {
        pack_bin(b, o->user);
    } else if (option == RPC_OPT_secret) {
        pack_bin(b, o->secret);
    } else if (option == RPC_OPT_by) {
        pack_bin(b, o->by);
    } else if (option == RPC_OPT_trace && o->trace_parent.len > 0) {
        pack_str_bytes(b, o->trace_parent);
    } else if (option == RPC_OPT_trace) {
        pack_bool(b, o->trace);
    } else if (option == RPC_OPT_prefix && o->prefix_bytes.data != NULL) {
        pack_bin(b, o->prefix_bytes);
    } else if (option == RPC_OPT_only) {
        pack_str(b, o->only == RPC_ONLY_PUT ? "put" : "del");
    } else {
        pack_bool(b, option == RPC_OPT_forward        ? o->forward
                     : option == RPC_OPT_prev         ? o->prev
                     : option == RPC_OPT_leaders      ? o->leaders
                     : option == RPC_OPT_dry_run      ? o->dry_run
                     : option == RPC_OPT_disk_is_gone ? o->disk_is_gone
                     : option == RPC_OPT_hashes       ? o->hashes
                     : option == RPC_OPT_reader       ? o->reader
                     : option == RPC_OPT_one_slot     ? o->one_slot
                     : option == RPC_OPT_long_ttl     ? o->long_ttl
                     : option == RPC_OPT_keep_ttl     ? o->keep_ttl
                     : option == RPC_OPT_ttl          ? o->ttl
                                                      : o->prefix);
    }
}

static void pack_fence(struct buf *b, const struct rpc_options *o)
{
    pack_array(b, o->fence_oldest == 0 ? 2 : 3);
    pack_bin(b, o->fence_lock);
    pack_uint(b, o->fence_token);
    if (o->fence_oldest != 0) {
        pack_uint(b, o->fence_oldest);
    }
}

static void pack_under(struct buf *b, struct kv_bytes under)
{
    struct kv_bytes rest = under;
    struct rpc_under one;
    uint32_t count = 0;

    while (rpc_under_next(&rest, &one)) {
        count++;
    }
    pack_array(b, count);
    while (rpc_under_next(&under, &one)) {
        pack_array(b, 2);
        pack_bin(b, one.lock);
        pack_uint(b, one.token);
    }
}

static uint64_t number_of(const struct rpc_options *o, enum rpc_option option)
{
    switch (option) {
    case RPC_OPT_r:
        return o->r;
    case RPC_OPT_w:
        return o->w;
    case RPC_OPT_max_age_ms:
        return o->max_age_ms;
    case RPC_OPT_session:
        return o->session;
    case RPC_OPT_if_rev:
        return o->if_rev;
    case RPC_OPT_seq:
        return o->seq;
    case RPC_OPT_ack:
        return o->ack;
    case RPC_OPT_idem_ttl_ms:
        return o->idem_ttl_ms;
    case RPC_OPT_stamp:
        return o->stamp;
    case RPC_OPT_restore:
        return o->restore;
    case RPC_OPT_fill:
        return o->fill;
    case RPC_OPT_fill_ms:
        return o->fill_ms;
    case RPC_OPT_early_ms:
        return o->early_ms;
    case RPC_OPT_ttl_ms:
        return o->ttl_ms;
    case RPC_OPT_long_ttl_ms:
        return o->long_ttl_ms;
    case RPC_OPT_layout:
        return o->layout;
    case RPC_OPT_attempt:
        return o->attempt;
    case RPC_OPT_waiter:
        return o->waiter;
    case RPC_OPT_limit_bytes:
        return o->limit_bytes;
    case RPC_OPT_wait_ms:
        return o->wait_ms;
    case RPC_OPT_deadline_ms:
        return o->deadline_ms;
    case RPC_OPT_limit:
        return o->limit;
    default:
        KV_UNREACHABLE();
    }
}

static void encode_option(struct buf *b, const struct rpc_options *o,
                          enum rpc_option option)
{
    switch (option) {
    case RPC_OPT_level:
        pack_str(b, rpc_level_name(o->level));
        break;
    case RPC_OPT_r:
    case RPC_OPT_w:
    case RPC_OPT_max_age_ms:
    case RPC_OPT_session:
    case RPC_OPT_if_rev:
    case RPC_OPT_seq:
    case RPC_OPT_ack:
    case RPC_OPT_idem_ttl_ms:
    case RPC_OPT_stamp:
    case RPC_OPT_restore:
    case RPC_OPT_fill:
    case RPC_OPT_fill_ms:
    case RPC_OPT_early_ms:
    case RPC_OPT_ttl_ms:
    case RPC_OPT_long_ttl_ms:
    case RPC_OPT_layout:
    case RPC_OPT_attempt:
    case RPC_OPT_waiter:
    case RPC_OPT_limit_bytes:
    case RPC_OPT_wait_ms:
    case RPC_OPT_deadline_ms:
    case RPC_OPT_limit:
        pack_uint(b, number_of(o, option));
        break;
    case RPC_OPT_under:
        pack_under(b, o->under);
        break;
    case RPC_OPT_after:
        pack_uint(b, o->after);
        break;
    case RPC_OPT_fence:
        pack_fence(b, o);
        break;
    case RPC_OPT_token:
    case RPC_OPT_owner:
    case RPC_OPT_idem:
    case RPC_OPT_forward:
    case RPC_OPT_prefix:
    case RPC_OPT_prev:
    case RPC_OPT_only:
    case RPC_OPT_pos:
    case RPC_OPT_group:
    case RPC_OPT_value:
    case RPC_OPT_leaders:
    case RPC_OPT_ttl:
    case RPC_OPT_dry_run:
    case RPC_OPT_disk_is_gone:
    case RPC_OPT_hashes:
    case RPC_OPT_reader:
    case RPC_OPT_one_slot:
    case RPC_OPT_long_ttl:
    case RPC_OPT_keep_ttl:
    case RPC_OPT_others:
    case RPC_OPT_user:
    case RPC_OPT_secret:
    case RPC_OPT_by:
    case RPC_OPT_trace:
        encode_flag(b, o, option);
        break;
    case RPC_OPTIONS_COUNT:
        KV_UNREACHABLE();
    }
}

static void encode_options(struct buf *b, const struct rpc_options *o)
{
    static const char *const names[RPC_OPTIONS_COUNT] = {
#define OPTION_NAME(name) [RPC_OPT_##name] = #name,
        RPC_OPTION_MAP(OPTION_NAME)
#undef OPTION_NAME
    };

    pack_map(b, (uint32_t)__builtin_popcountll(o->has));
    for (uint32_t i = 0; i < RPC_OPTIONS_COUNT; i++) {
        if ((o->has & RPC_OPT_BIT(i)) != 0) {
            pack_str(b, names[i]);
            encode_option(b, o, (enum rpc_option)i);
        }
    }
}

static void encode_watched(struct buf *b, const struct rpc_request *q)
{
    if (q->is_range) {
        pack_array(b, 2);
        pack_bin(b, q->begin);
        pack_bin(b, q->end);
    } else {
        pack_bin(b, q->key);
    }
}

static void encode_items(struct buf *b, const struct rpc_request *q)
{
    pack_array(b, q->items_count);
    for (uint32_t i = 0; i < q->items_count; i++) {
        pack_bin(b, q->items[i]);
    }
}

static void encode_param(struct buf *b, const struct rpc_request *q,
                         enum method_param param)
{
    switch (param) {
    case P_KEY:
    case P_NAME:
    case P_USER:
        pack_bin(b, q->key);
        break;
    case P_VALUE:
    case P_TEXT:
    case P_RUN:
        pack_bin(b, q->value);
        break;
    case P_EXPECTED:
        pack_bin_or_nil(b, q->has_expected, q->expected);
        break;
    case P_NEW:
    case P_ROW:
        pack_bin_or_nil(b, q->has_replacement, q->replacement);
        break;
    case P_DELTA:
        pack_int(b, q->delta);
        break;
    case P_BEGIN:
        pack_bin(b, q->begin);
        break;
    case P_END:
        pack_bin(b, q->end);
        break;
    case P_COMPARE:
        buf_append_bytes(b, q->txn_packed); /* All three lists. */
        break;
    case P_THEN:
    case P_ELSE:
    case P_NONE:
        break;
    case P_GROUP:
        pack_uint(b, q->group);
        break;
    case P_W:
        pack_uint(b, q->w);
        break;
    case P_SESSION:
        pack_uint(b, q->session);
        break;
    case P_WATCHED:
        encode_watched(b, q);
        break;
    case P_WATCH:
        pack_uint(b, q->watch);
        break;
    case P_PERMITS:
        pack_uint(b, q->permits);
        break;
    case P_TOKEN:
        pack_uint(b, q->token);
        break;
    case P_COUNT:
        pack_uint(b, q->count);
        break;
    case P_NODE:
        pack_uint(b, q->node);
        break;
    case P_ONE_IN:
    case P_CAPACITY:
        pack_uint(b, param == P_ONE_IN ? q->one_in : q->capacity);
        break;
    case P_ITEMS:
        encode_items(b, q);
        break;
    }
}

void rpc_request_encode(struct buf *b, const struct rpc_request *q)
{
    uint32_t count = method_params_count(q->method);

    KV_ASSERT(q->method != RPC_UNKNOWN && q->method < RPC_METHODS_COUNT);
    KV_ASSERT(q->type == RPC_REQUEST || q->type == RPC_NOTIFICATION);
    if (q->type == RPC_REQUEST) {
        pack_array(b, 4);
        pack_uint(b, RPC_REQUEST);
        pack_uint(b, q->msgid);
    } else {
        pack_array(b, 3);
        pack_uint(b, RPC_NOTIFICATION);
    }
    pack_str(b, rpc_method_name(q->method));
    pack_array(b, count + (q->options.has != 0 ? 1 : 0));
    for (uint32_t i = 0; i < count; i++) {
        encode_param(b, q, (enum method_param)method_rows[q->method].params[i]);
    }
    if (q->options.has != 0) {
        encode_options(b, &q->options);
    }
}

bool rpc_request_normalize(const struct rpc_request *q, uint8_t *message, size_t len)
{
    bool is_list = q->options.is_list && message[len - 1] == 0x90;

    if (is_list) {
        message[len - 1] = 0x80; /* The options come last. */
    }
    return scan_floats_normalize(message, len) > 0 || is_list;
}
