/* rpc/trace.h - where the time of a request went: option `trace`, and its answer.
 *
 * Threads:  any.
 * Source:   docs/troubleshooting.md; W3C Trace Context, section 3.2 (traceparent).
 */
#ifndef KV_RPC_TRACE_H
#define KV_RPC_TRACE_H

#include <stdbool.h>
#include <stdint.h>

#include "common/util/buf.h"

/* X(name, word). What a request waits for; it is in exactly one at any time. */
#define TRACE_STAGE_MAP(X)                                                       \
    X(TRACE_QUEUE, "queue")   /* Its turn, or a leader. */                       \
    X(TRACE_DISK, "disk")     /* This node's disk. */                            \
    X(TRACE_PEERS, "peers")   /* Other nodes; a range: all groups. */            \
    X(TRACE_APPLY, "apply")   /* Entries before it, and its own, are applied. */ \
    X(TRACE_ANSWER, "answer") /* Rows are read, the answer is made. */

enum trace_stage {
#define TRACE_STAGE_ENUM(name, word) name,
    TRACE_STAGE_MAP(TRACE_STAGE_ENUM)
#undef TRACE_STAGE_ENUM
    TRACE_STAGES,
};

enum {
    TRACE_PARENT_BYTES = 55, /* "00-" 32 hex "-" 16 hex "-" 2 hex */
    TRACE_ID_AT = 3,         /* In it: the id of the whole trace. */
    TRACE_ID_BYTES = 32,
};

/* The field `trace` of a result. */
struct rpc_trace {
    uint32_t node;  /* Whose stages these are; 0: the result has no trace. */
    uint32_t asked; /* The node that the client asked. */
    uint32_t us[TRACE_STAGES];
};

const char *rpc_trace_stage_word(enum trace_stage stage);

/* Is it a traceparent of version 00? Then it has only hex digits and dashes. */
bool rpc_trace_parent_is_valid(struct kv_bytes text);

/* Adds the field to the result of the response that begins at `mark` and ends the
 * buffer. An error stays as it is, and so does a result for which there is no room. */
void rpc_trace_add(struct buf *b, size_t mark, const struct rpc_trace *t);

/* Appends a request without its option `name`, for a node that would refuse that.
 * rpc_request_decode() has taken `message`, and has found the option in it. No other
 * option's name may end with `name`. */
void rpc_option_strip(struct buf *b, struct kv_bytes message, const char *name);

#endif
