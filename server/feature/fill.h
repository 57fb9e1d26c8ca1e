/* server/feature/fill.h - fill tokens, which let one client compute a cache entry that
 * is missing or about to expire.
 *
 *   get with fill_ms ──miss──► leader ──no token out──► token N ──put with N──► stored
 *                                └──token out──► the old value, or the get waits
 *
 * Tokens exist only in the leader's memory. The guarantee: a put with token N is stored
 * only if the log has no other write of the key between the state that the get returned
 * with N and that put. A value computed before an invalidation is therefore never
 * stored after it. The argument follows the order of the leader's log:
 *
 *   1. N is issued only when all entries that may write the key are applied. The get
 *      therefore reflects them, and a value that is in flight is not computed again.
 *   2. Every later write of the key invalidates N before it is appended, whether or
 *      not it changes anything. This includes writes that were queued when N was
 *      issued.
 *   3. The put's token is checked when the put is encoded, after all writes that
 *      precede it in the log. If its entry is ever applied, the preceding entries are
 *      the ones that this leader had (Log Matching, §5.3).
 *   4. N is discarded when the term ends, because this table does not see the writes
 *      of other leaders. N is random, so no other leader or process mistakes it for
 *      a token of its own.
 *
 * Safety does not depend on clocks, since a timeout can only invalidate a token. The
 * expiry of the key's TTL does not invalidate it: an early refresh must be able to
 * finish after the key expires.
 *
 * A put with an invalid token is still logged, with an if_rev that never matches. If it
 * is the retry of a put that was stored, it then finds its receipt.
 *
 * Threads: loop thread.
 *
 * Source: leases in "Scaling Memcache at Facebook", NSDI 2013. */
#ifndef KV_SERVER_FEATURE_FILL_H
#define KV_SERVER_FEATURE_FILL_H

#include "common/util/name_table.h"
#include "server/group/group_internal.h"

struct fill;

enum {
    FILL_KEYS_MAX = 65536, /* Keys with a token or waiters, divided among the groups. */
    FILL_WAITERS_MAX = 4096, /* Per group. */
};

/* A zeroed table is empty. */
struct group_fill {
    struct name_table keys; /* struct fill */
    struct fill
        *changed; /* Entries whose waiters are served once their writes are applied. */
    raft_term term;   /* The term in which all entries were created. */
    uint64_t look_ms; /* When to scan for expired tokens and waits. */
    uint32_t waiting_count;
};

static inline bool fill_is_asked(const struct request *req)
{
    return (req->rpc.options.has &
            (RPC_OPT_BIT(RPC_OPT_fill) | RPC_OPT_BIT(RPC_OPT_fill_ms) |
             RPC_OPT_BIT(RPC_OPT_early_ms))) != 0;
}

/* ---- requests for which fill_is_asked() is true ---- */

/* Completes a new request with an error if its options are invalid. */
enum request_verdict fill_validate(struct request *req);
/* Adds a token to `io`, the pending reply of a get, if one is issued or renewed. The
 * caller sends the reply if the request passes. */
enum request_verdict fill_get(struct group *g, struct request *req,
                              struct reply_result *io);

/* ---- all writes ---- */

/* Makes a put with an invalid token a no-op. Any other write invalidates the tokens of
 * its keys. */
group_propose_fn fill_propose;
/* Invalidates the token of a put that has been appended at req->pos. */
void fill_proposed(struct group *g, const struct request *req);
/* Adds to its reply whether it has stored the value. */
group_reply_fn fill_reply;

/* ---- other writes; needed only while fill_has_keys() ---- */

static inline bool fill_has_keys(const struct group *g)
{
    return g->fill_state->keys.count > 0;
}

/* Invalidate the tokens of the keys that the entry at `index` may write: one key, or a
 * range (an empty `end` is unbounded). */
void fill_end_key(struct group *g, struct kv_bytes key, raft_index index);
void fill_end_range(struct group *g, struct kv_bytes begin, struct kv_bytes end,
                    raft_index index);

/* ---- waiting reads ---- */

uint32_t fill_waiting_count(const struct group *g);
/* Ends the tokens and the waits whose time is over. */
void group_fill_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms);
/* Drops all tokens, and reroutes the waiting reads. */
void group_fill_stop(struct group *g);

#endif
