/* rpc/error_detail.h - the details of errors that programs act on.
 *
 * On the wire an error is a code and a text. These texts begin with a number and a
 * fixed phrase; only this module formats or parses them.
 *
 * Threads:  any. */
#ifndef KV_RPC_ERROR_DETAIL_H
#define KV_RPC_ERROR_DETAIL_H

#include "rpc/msg.h"

enum rpc_cause {
    RPC_CAUSE_OTHER,
    RPC_CAUSE_OVERLOAD, /* The number is the time in ms to wait before a retry. */
    /* Option fail_fast. The number is how long the node has lacked a quorum, in ms. */
    RPC_CAUSE_CUT_OFF,
    /* A duplicate whose values are not stored. The number is its result's `rev`. */
    RPC_CAUSE_NO_VALUES,
    /* Option stamp. The number is the group's time in ms. */
    RPC_CAUSE_STAMP_BEFORE_BOOTSTRAP,
    RPC_CAUSE_STAMP_OLD,
    RPC_CAUSE_STAMP_AHEAD,
    /* Option attempt. The number is the owner's latest attempt, the highest one that
     * the group has forgotten, or the node's clock in microseconds. */
    RPC_CAUSE_ATTEMPT_SUPERSEDED,
    RPC_CAUSE_ATTEMPT_OLD,
    RPC_CAUSE_ATTEMPT_AHEAD,
    RPC_CAUSES_COUNT,
};

struct rpc_error_detail {
    enum rpc_cause cause;
    uint64_t number;
};

static inline bool rpc_cause_is_stamp(enum rpc_cause cause)
{
    return cause >= RPC_CAUSE_STAMP_BEFORE_BOOTSTRAP && cause <= RPC_CAUSE_STAMP_AHEAD;
}

/* Sets the code and text for a cause that has no function of its own. `ahead_s` is
 * shown if a stamp or an attempt is ahead. */
void rpc_error_detail_format(struct rpc_error_detail detail, uint64_t ahead_s,
                             struct rpc_error *out);
void rpc_error_overload_format(uint32_t retry_ms, const char *why,
                               struct rpc_error *out);
/* `view` says what the node reaches, and what to do. */
void rpc_error_cut_off_format(uint64_t cut_off_ms, const char *view,
                              struct rpc_error *out);
struct rpc_error_detail rpc_error_detail_parse(int code, struct kv_bytes text);
/* Returns the JSON field for the number of a cause, or NULL for RPC_CAUSE_OTHER. */
const char *rpc_cause_field(enum rpc_cause cause);

/* Texts for people have the form "CONDITION[; nothing was changed][; REMEDY]". A layer
 * that passes one on adds a remedy only if there is none. If the layer's own call may
 * have had an effect, it keeps only the condition. Quoted parts are not searched. */
size_t rpc_error_condition_len(struct kv_bytes text);
bool rpc_error_has_remedy(struct kv_bytes text);

#endif
