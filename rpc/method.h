/* rpc/method.h - the rows of rpc/tables.h as arrays, for the codecs.
 *
 * Threads:  any.
 */
#ifndef KV_RPC_METHOD_H
#define KV_RPC_METHOD_H

#include "rpc/msg.h"

enum method_param {
    P_NONE, /* Follows the last parameter. */
#define PARAM_ENUM(kind, ...) kind,
    RPC_PARAM_MAP(PARAM_ENUM)
#undef PARAM_ENUM
    PARAM_KINDS_COUNT,
};

enum param_type {
    PARAM_BYTES,
    PARAM_BOUND,       /* Bytes; nil is decoded as empty. */
    PARAM_EXPECTED,    /* Bytes, or nil for has_expected false. */
    PARAM_REPLACEMENT, /* Bytes, or nil for has_replacement false. */
    PARAM_U32,
    PARAM_U64,
    PARAM_I64,
    PARAM_TXN_LIST, /* The three lists always come together (rpc/txn.h). */
    PARAM_WATCHED,  /* A key, or [begin, end]. */
    PARAM_ITEMS,    /* A list of bytes; the bounds apply to each item. */
};

struct param_row {
    const char *label;
    uint64_t least;
    uint64_t most;
    uint16_t offset; /* In struct rpc_request. */
    uint8_t type;    /* enum param_type */
};

extern const struct param_row param_rows[PARAM_KINDS_COUNT];

enum {
    METHOD_PARAMS_MAX = 3,
};

struct method_row {
    const char *name;
    const struct result_shape *result; /* rpc/result.h */
    uint64_t options;                  /* RPC_OPT_BIT(...) of each that it takes. */
    uint16_t needs;                    /* enum rpc_needs */
    uint8_t name_len;
    uint8_t kind; /* enum rpc_kind */
    uint8_t flags;
    uint8_t claims; /* enum rpc_claims */
    uint8_t levels; /* RPC_SERVES_* */
    struct {
        enum method_param kind;
        const char *name;
    } params[METHOD_PARAMS_MAX];
};

extern const struct method_row method_rows[RPC_METHODS_COUNT];

/* Parameters without the options. */
uint32_t method_params_count(enum rpc_method method);

/* RPC_UNKNOWN for an unknown name. */
enum rpc_method method_find(struct kv_bytes name);

/* False when there is no such level. */
bool method_find_level(struct kv_bytes name, enum rpc_level *out);

#endif
