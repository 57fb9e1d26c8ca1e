/* rpc/request_encode.c - requests as clients send them. */
#include "rpc/method.h"
#include "rpc/pack.h"
#include "rpc/request.h"
#include "rpc/scan.h"

static void encode_param(struct buf *b, const struct rpc_request *q,
                         enum method_param kind)
{
    const void *member = (const char *)q + param_rows[kind].offset;

    switch ((enum param_type)param_rows[kind].type) {
    case PARAM_BYTES:
    case PARAM_BOUND:
        pack_bin(b, *(const struct kv_bytes *)member);
        break;
    case PARAM_EXPECTED:
        pack_bin_or_nil(b, q->has_expected, q->expected);
        break;
    case PARAM_REPLACEMENT:
        pack_bin_or_nil(b, q->has_replacement, q->replacement);
        break;
    case PARAM_U32:
        pack_uint(b, *(const uint32_t *)member);
        break;
    case PARAM_U64:
        pack_uint(b, *(const uint64_t *)member);
        break;
    case PARAM_I64:
        pack_int(b, *(const int64_t *)member);
        break;
    case PARAM_TXN_LIST:
        if (kind == P_COMPARE) {
            buf_append_bytes(b, q->txn_packed); /* All three lists. */
        }
        break;
    case PARAM_WATCHED:
        if (q->is_range) {
            pack_array(b, 2);
            pack_bin(b, q->begin);
            pack_bin(b, q->end);
        } else {
            pack_bin(b, q->key);
        }
        break;
    case PARAM_ITEMS:
        pack_array(b, q->items_count);
        for (uint32_t i = 0; i < q->items_count; i++) {
            pack_bin(b, q->items[i]);
        }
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
        encode_param(b, q, method_rows[q->method].params[i].kind);
    }
    if (q->options.has != 0) {
        rpc_options_encode(b, &q->options);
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
