/* rpc/option.h - the options of a request, generated from the rows in rpc/tables.h.
 *
 * Decoded bytes are views into the message. Include rpc/msg.h, which includes this.
 *
 * Threads:  any.
 */
#include "rpc/msg.h" /* Before the guard: it needs this header for rpc/request.h. */

#ifndef KV_RPC_OPTION_H
#define KV_RPC_OPTION_H

#include "rpc/waits.h"

enum rpc_option {
#define RPC_OPTION_ENUM(name, ...) RPC_OPT_##name,
    RPC_OPTION_MAP(RPC_OPTION_ENUM)
#undef RPC_OPTION_ENUM
    RPC_OPTIONS_COUNT,
};

_Static_assert(RPC_OPTIONS_COUNT <= 64, "each option has a bit");

/* Options that rpc_options_refuse() rejects. A caller that implements one for the
 * request's method clears its bit first. */
#define RPC_OPTIONS_RESERVED RPC_OPT(wait_ms)

enum option_type {
    OPTION_TYPE_BOOL,
    OPTION_TYPE_U32,
    OPTION_TYPE_U64,
    OPTION_TYPE_BYTES,
    OPTION_TYPE_TOKEN,        /* Bytes in the format of rpc/token.h; hex in JSON. */
    OPTION_TYPE_CONSISTENCY,  /* The name of an enum rpc_level. */
    OPTION_TYPE_EVENT_FILTER, /* "put" or "del": RPC_ONLY_PUT or RPC_ONLY_DEL. */
    OPTION_TYPE_LOCKS,        /* A list of [lock, token], decoded as in rpc/waits.h. */
    OPTION_TYPE_FENCE,        /* [lock, token] or [lock, token, oldest] */
    OPTION_TYPE_LEASE,        /* [lock, token] */
    OPTION_TYPE_PREFIX,       /* A bool, or the bytes of the prefix. */
    OPTION_TYPE_TRACE,        /* A bool, or a traceparent (rpc/trace.h). */
};

/* What the value nil means. */
enum option_nil {
    OPTION_NIL_ABSENT,  /* The option was not given. */
    OPTION_NIL_READS,   /* Likewise in a read, but a write is refused. */
    OPTION_NIL_REFUSED, /* The request is refused. */
};

/* M(C type, member): the member of struct rpc_options for an option of each type. */
#define OPTION_MEMBER_BOOL(M, name)         M(bool, name)
#define OPTION_MEMBER_U32(M, name)          M(uint32_t, name)
#define OPTION_MEMBER_U64(M, name)          M(uint64_t, name)
#define OPTION_MEMBER_BYTES(M, name)        M(struct kv_bytes, name)
#define OPTION_MEMBER_TOKEN(M, name)        M(struct kv_bytes, name)
#define OPTION_MEMBER_CONSISTENCY(M, name)  M(enum rpc_level, name)
#define OPTION_MEMBER_EVENT_FILTER(M, name) M(uint8_t, name)
#define OPTION_MEMBER_LOCKS(M, name)        M(struct kv_bytes, name)
#define OPTION_MEMBER_FENCE(M, name)        M(struct kv_bytes, name##_lock)
#define OPTION_MEMBER_LEASE(M, name)        M(struct rpc_under, name)
#define OPTION_MEMBER_PREFIX(M, name)       M(bool, name)
#define OPTION_MEMBER_TRACE(M, name)        M(bool, name)

/* An option that was not given has its bit in `has` clear and is zero, except for
 * `forward`, which is true. */
struct rpc_options {
    uint64_t has; /* RPC_OPT() of each option that was given. */
#define OPTION_DECLARE(type, member)   type member;
#define OPTION_MEMBER(name, type, ...) OPTION_MEMBER_##type(OPTION_DECLARE, name)
    RPC_OPTION_MAP(OPTION_MEMBER)
#undef OPTION_MEMBER
#undef OPTION_DECLARE
    bool is_list; /* The map was sent as an empty array; see rpc_request_normalize(). */
    /* The other parts of the options `fence`, `prefix` and `trace`. */
    uint64_t fence_token;
    uint64_t fence_oldest;        /* At most fence_token; 0 stands for fence_token. */
    struct kv_bytes prefix_bytes; /* `data` is NULL if the option was a bool. */
    struct kv_bytes trace_parent; /* Empty if the option was a bool. */
};

/* The values of the option `only`. RPC_ONLY_DEL includes expired keys. */
enum {
    RPC_ONLY_PUT = 1,
    RPC_ONLY_DEL = 2,
};

struct option_row {
    const char *name;
    uint64_t least;
    uint64_t most;
    uint16_t offset; /* In struct rpc_options. */
    uint8_t name_len;
    uint8_t type; /* enum option_type */
    uint8_t nil;  /* enum option_nil */
};

extern const struct option_row option_rows[RPC_OPTIONS_COUNT];

/* Returns true if `method` takes the option, and does not treat nil as absent. */
bool rpc_option_refuses_nil(enum rpc_option option, enum rpc_method method);

struct msgpack_object;

/* Decodes the options of a request into *io, which holds the defaults. The bytes of
 * `under` are allocated in `d`.
 * Returns 0, or KV_EBADREQUEST or KV_ENOMEM with *out_error set. */
KV_MUST_CHECK int rpc_options_decode(struct rpc_decoder *d,
                                     const struct msgpack_object *map,
                                     enum rpc_method method, struct rpc_options *io,
                                     struct rpc_error *out_error);

/* Appends a map of the options whose bit in `has` is set. */
void rpc_options_encode(struct buf *b, const struct rpc_options *options);

/* Rejects a reserved option, or a consistency level whose bit (1u << level) is not in
 * `levels`. Returns 0, or KV_EBADREQUEST with a text that names the option or level. */
KV_MUST_CHECK int rpc_options_refuse(const struct rpc_options *options, uint32_t levels,
                                     struct rpc_error *out_error);

#endif
