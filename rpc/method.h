/* rpc/method.h - the table of methods, for the codecs in rpc/ and server/http/.
 *
 * Threads:  any.
 */
#ifndef KV_RPC_METHOD_H
#define KV_RPC_METHOD_H

#include "rpc/msg.h"

/* What stands in front of the options. Each fills its own fields of struct
 * rpc_request. */
enum method_param {
    P_NONE, /* Behind the last one. */
    P_KEY,
    P_VALUE,
    P_EXPECTED, /* A value or nil. */
    P_NEW,      /* A value or nil. */
    P_DELTA,
    P_BEGIN,
    P_END,
    P_COMPARE, /* The three lists of a txn, always together. */
    P_THEN,
    P_ELSE,
    P_GROUP,
    P_W,
    P_SESSION,
    P_WATCHED, /* A key, or [begin, end]. */
    P_WATCH,
    P_NAME, /* Of a lock. */
    P_TEXT, /* What a lock's info shows of its holder. */
    P_PERMITS,
    P_TOKEN,
    P_NODE,
    P_COUNT,
    P_ONE_IN, /* Of a filter. */
    P_CAPACITY,
    P_ITEMS,
    P_RUN, /* server/redis/eval/eval.h, server/apply/txn_message.h */
    P_USER,
    P_ROW, /* rpc/user.h, or nil. */
};

enum {
    METHOD_PARAMS_MAX = 3,
};

struct method_row {
    const char *name;
    uint64_t options; /* RPC_OPT_BIT(...) of each that it takes. */
    uint16_t needs;   /* enum rpc_needs */
    uint8_t name_len;
    uint8_t kind; /* enum rpc_kind */
    uint8_t diag;
    uint8_t params[METHOD_PARAMS_MAX]; /* enum method_param; behind them P_NONE. */
};

extern const struct method_row method_rows[RPC_METHODS_COUNT];

/* Parameters without the options. */
uint32_t method_params_count(enum rpc_method method);

/* RPC_UNKNOWN for an unknown name. */
enum rpc_method method_find(struct kv_bytes name);

/* False when there is no such level. */
bool method_find_level(struct kv_bytes name, enum rpc_level *out);

#endif
