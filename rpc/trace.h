/* rpc/trace.h - per-request latency breakdown: the `trace` option and result field.
 *
 * See docs/troubleshooting.md and W3C Trace Context, section 3.2 (traceparent).
 *
 * Threads:  any. */
#ifndef KV_RPC_TRACE_H
#define KV_RPC_TRACE_H

#include <stdbool.h>
#include <stdint.h>

#include "common/util/buf.h"
#include "rpc/limits.h"

/* X(name, word). What a request waits for. It is in exactly one stage at a time. */
#define TRACE_STAGE_MAP(X)                                                \
    X(TRACE_QUEUE, "queue")   /* Admission, or a leader. */               \
    X(TRACE_DISK, "disk")     /* This node's disk. */                     \
    X(TRACE_PEERS, "peers")   /* Other nodes; for a range, all groups. */ \
    X(TRACE_APPLY, "apply")   /* Applying the log up to its entry. */     \
    X(TRACE_ANSWER, "answer") /* Reading rows and encoding the reply. */

enum trace_stage {
#define TRACE_STAGE_ENUM(name, word) name,
    TRACE_STAGE_MAP(TRACE_STAGE_ENUM)
#undef TRACE_STAGE_ENUM
    TRACE_STAGES,
};

enum {
    TRACE_PARENT_BYTES = 55, /* "00-" 32 hex "-" 16 hex "-" 2 hex */
    TRACE_ID_AT = 3,         /* Offset of the trace id in a traceparent. */
    TRACE_ID_BYTES = 32,
};

/* The field `trace` of a result. */
struct rpc_trace {
    uint32_t node;  /* The node that measured the stages; 0 if there is no trace. */
    uint32_t asked; /* The node that received the client's request. */
    uint32_t us[TRACE_STAGES];
};

/* An element of the field `quorums` of a traced quorum read: a set of voters whose
 * write quorums the read had to overlap. */
struct rpc_quorum {
    uint32_t n, w, r;
    uint32_t replied_count;
    uint32_t replied[KV_REPLICAS_MAX]; /* Nodes whose replies counted, ascending. */
};

const char *rpc_trace_stage_word(enum trace_stage stage);

/* Returns true for a version 00 traceparent, which has only hex digits and dashes. */
bool rpc_trace_parent_is_valid(struct kv_bytes text);

/* Adds the `trace` field to the response that starts at `mark` and ends the buffer.
 * Leaves the response unchanged if it is an error or the field does not fit. */
void rpc_trace_add(struct buf *b, size_t mark, const struct rpc_trace *t);
/* As rpc_trace_add(), for the field `quorums`. */
void rpc_trace_quorums_add(struct buf *b, size_t mark, const struct rpc_quorum *quorums,
                           uint32_t count);

/* Appends `message` without option `name`, for a node that would reject the option.
 * rpc_request_decode() must have accepted `message` and found the option in it. No
 * other option's name may end with `name`. */
void rpc_option_strip(struct buf *b, struct kv_bytes message, const char *name);
/* Appends `message` with the integer option `name` added. rpc_request_decode() must
 * have accepted `message` and found some option in it. `name` must be absent or nil,
 * and no other option's name may end with it. */
void rpc_option_add(struct buf *b, struct kv_bytes message, const char *name,
                    uint64_t value);

#endif
