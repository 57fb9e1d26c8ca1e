/* server/request/fanout.h - scatter-gather: one client request becomes a subrequest to
 * each data group, or only to the owner of a range that lies within one {tag}.
 *
 * A round sends all subrequests at once and ends when the last one has completed. A
 * group may reply before subrequest_group() returns; the fan-out hides that case from
 * its callers, and calls finish() exactly once per round.
 *
 * A fan-out is planned from one cluster map. Groups at the versions of one map own each
 * slot exactly once, so replies at those versions cover every slot exactly once,
 * whenever each was served. A reply at another version, or a part whose group was
 * retired, sets `is_outdated`. gather() still gets that reply.
 *
 * A caller that needs every slot must check this in finish():
 *
 *   if (fanout_replan(f, arena)) {
 *       discard the gathered results, and reload any pointer to f->parts;
 *       fanout_round(f);
 *   } else if (f->error.code != 0) {
 *       fail;
 *   }
 *
 * A caller that cannot repeat its parts reads `is_outdated` instead. The groups'
 * replies must carry rpc_at.version: those to write parts and those that
 * group_read_answer() builds do, but group_at() alone does not set it.
 *
 * A caller that needs one point in time (server/txn/atomic_read.h) begins with
 * fanout_attempt(), and repeats that while fanout_has_changed().
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REQUEST_FANOUT_H
#define KV_SERVER_REQUEST_FANOUT_H

#include "server/node.h"
#include "server/request/verdict.h"
#include "server/request/subrequest.h"
#include "server/txn/atomic_read.h"

/* One group's share. First member of the caller's per-group state. */
struct fanout_part {
    struct fanout *fanout;
    group_id group;
    uint64_t version; /* Of the group, in the map of the plan. */
    uint64_t since;   /* Its base revision, if the fan-out is atomic. */
    struct rpc_at at; /* Of its last successful reply; zero before. */
    bool is_due, is_sending, is_in_flight;
};

/* What a fan-out keeps from one plan to the next. */
struct fanout_retry {
    uint32_t count;    /* Outdated plans. After the first, reads are linearizable. */
    uint64_t start_ms; /* Subrequests wait until then. */
    struct atomic_read read;
};

/* First member of the caller's state. */
struct fanout {
    const struct fanout_ops *ops;
    struct node *node;
    struct request *req;    /* Set it to NULL after completing it within a round. */
    uint64_t deadline_ms;   /* Of subrequests; initially the request's. */
    struct rpc_error error; /* The first, except of retired groups; code 0: none. */
    void *parts;            /* Array of the caller's per-group state. */
    uint32_t parts_count, parts_cap;
    uint64_t layout;  /* Of the map of the plan. */
    bool is_outdated; /* The replies may omit or repeat slots. */
    struct fanout_retry retry;
    uint32_t pending; /* Subrequests in flight, plus one during fanout_round(). */

    bool is_atomic;     /* The subrequests have the option since. */
    size_t changed_len; /* The lowest key that they have reported; 0: none. */
    uint8_t changed[KV_BOUND_BYTES_MAX];
};

struct fanout_ops {
    size_t state_bytes, part_bytes; /* Sizes of the caller's two structs. */
    uint64_t options; /* RPC_OPT_BIT() of the request's options that parts inherit. */
    /* Adjusts or replaces a subrequest, which starts with the request's method, bounds
     * and `options`. Returns false to skip the part. May be NULL. */
    bool (*prepare)(void *state, void *part, struct rpc_request *io_q);
    /* Takes a reply, which may be an error. Returns true to have another subrequest
     * prepared for the part in this round. */
    bool (*gather)(void *state, void *part, const struct rpc_reply *reply);
    /* Starts the first round after fanout_attempt(). May be NULL. */
    void (*start)(void *state);
    /* The round has ended. May start another round, or free the state. */
    void (*finish)(void *state);
};

/* Completes `req` with an error if the groups are not known yet, or if cut_off_admit()
 * does so for a group that `req` needs. */
KV_MUST_CHECK enum request_verdict fanout_admit(const struct node *n,
                                                struct request *req);

/* Allocates zeroed state with a part for each data group in `arena`, and moves `req` to
 * REQ_WAITING. Returns the state, or NULL if memory runs out. */
void *fanout_new(const struct fanout_ops *ops, struct request *req,
                 struct arena *arena);

/* Starts a round. finish() may have run when this returns. */
void fanout_round(struct fanout *f);

/* Sets *out to the subrequest that prepare() starts from. */
void fanout_request(const struct fanout *f, struct rpc_request *out);

/* As fanout_round(), but sends `t` to every part, without calling prepare(). */
void fanout_round_template(struct fanout *f, const struct subrequest_template *t);

/* For finish(). If the plan is outdated and no subrequest has failed, replaces the
 * parts with zeroed ones for the current map and returns true. Their next round starts
 * after a short pause, unless the layout has changed. Returns false and sets `error` if
 * the deadline is too near or `arena` has no memory. */
KV_MUST_CHECK bool fanout_replan(struct fanout *f, struct arena *arena);

/* Replaces the parts with zeroed ones for the current map. Returns false and sets
 * `error` if `arena` has no memory. */
KV_MUST_CHECK bool fanout_reset(struct fanout *f, struct arena *arena);

/* Begins an attempt to read the request's range at one point in time, if the request is
 * linearizable and the feature level allows it. Calls start(), or finish() with `error`
 * set; possibly before it returns. `until` is where the result is expected to end, or
 * empty. Only up to there does the attempt wait for locks, or hold writers back. */
void fanout_attempt(struct fanout *f, struct arena *arena, struct kv_bytes until);

/* Records the field `changed` of a part that was read without a subrequest. */
void fanout_changed_add(struct fanout *f, struct kv_bytes key);

/* Returns true if a key below `until` may have changed during the attempt. An empty
 * `until` is the end of the range. */
bool fanout_has_changed(const struct fanout *f, struct kv_bytes until);

/* Call before another attempt. The leaders grant no read claims to an impaired node, so
 * it forwards a read that needs them to another node. */
KV_MUST_CHECK enum request_verdict fanout_hand_over(struct request *req,
                                                    const struct fanout_retry *retry);

/* Returns the `until` of the next attempt, given where the result of this one ends. */
struct kv_bytes fanout_until_next(const struct fanout *f, struct kv_bytes result_end);

/* Ends an attempt, so that writers need not wait for its claims to expire. */
void fanout_release(struct fanout *f);

/* Returns the `at` of every part, without the version, as an array in `arena`; or NULL
 * if memory runs out. */
struct rpc_at *fanout_ats(const struct fanout *f, struct arena *arena);

#endif
