/* server/group/fill.h - fill tokens: who computes a key that is missing or ends soon.
 *
 *   get with fill_ms ──miss──► leader ──nobody fills──► token N ──put with N──► stored
 *                                └──somebody does──► the old value, or it waits
 *
 * Tokens are in the leader's memory. The promise: a put with N is stored only if no
 * other write of its key lies in the log between the state that the get with N has
 * shown and that put. So what was computed before an invalidation is never stored after
 * it. Four steps, in the order of the leader's log:
 *
 *   1. N is given only when all entries that may write the key are applied. The get
 *      shows them, and a value on its way is not computed a second time.
 *   2. Each later write ends N before it is appended, whether it changes anything or
 *      not. One that is still queued when N is given comes by here afterwards.
 *   3. The put is judged where it is encoded, behind all that comes before it in the
 *      log. If its entry is ever applied, those before it are the ones this leader had.
 *   4. N is forgotten with the term: other leaders' writes did not come by here. It is
 *      a random number, so no other leader or process takes it for one of its own.
 *
 * Time only ends tokens. A key that ends by its time to live ends none: that is what an
 * early refresh is for. A put whose token does not stand is logged with an if_rev that
 * never holds, so that a copy of one that was stored still meets its receipt.
 *
 * Threads:  loop thread.
 * Source:   leases of "Scaling Memcache at Facebook", NSDI 2013.
 */
#ifndef KV_SERVER_GROUP_FILL_H
#define KV_SERVER_GROUP_FILL_H

#include "server/request/request.h"
#include "common/util/name_table.h"

struct command;
struct fill;
struct group;

enum {
    FILL_KEYS_MAX = 65536,   /* With a token or waiters; the groups share them. */
    FILL_WAITERS_MAX = 4096, /* Of one group. */
};

/* Zeroed, it is empty. */
struct fills {
    struct name_table keys; /* struct fill */
    struct fill
        *changed;     /* Their waiters are looked at, once their writes are applied. */
    raft_term term;   /* Of all in `keys`. */
    uint64_t look_ms; /* No token or wait is looked at before. */
    uint32_t waiting_count;
};

static inline bool fill_is_asked(const struct request *req)
{
    return (req->rpc.options.has &
            (RPC_OPT_BIT(RPC_OPT_fill) | RPC_OPT_BIT(RPC_OPT_fill_ms) |
             RPC_OPT_BIT(RPC_OPT_early_ms))) != 0;
}

/* ---- requests for which fill_is_asked() ---- */

/* It has just come. True: its options or the feature level are wrong; it was
 * answered. */
bool fill_refuses(struct node *n, struct request *req);
/* A get that `io` would answer; its token is added. False: it waits, goes to the
 * leader, or was refused. */
bool fill_get(struct group *g, struct request *req, struct reply_result *io);
/* A put is encoded: unless its token stands, the command will change nothing. */
void fill_put(struct group *g, const struct request *req, struct command *io);
/* It was appended, at req->pos. */
void fill_put_appended(struct group *g, const struct request *req);

/* ---- other writes; only of use while g->fills.keys.count > 0 ---- */

/* The entry at `index` will be this command, or write this key, or keys of this range
 * (an empty end: to the last). */
void fill_end_command(struct group *g, const struct command *c, raft_index index);
void fill_end_key(struct group *g, struct kv_bytes key, raft_index index);
void fill_end_range(struct group *g, struct kv_bytes begin, struct kv_bytes end,
                    raft_index index);

/* ---- the group's turn ---- */

void fill_flush(struct group *g);
void fill_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms);
/* Forgets all tokens; who waits goes back to the router. */
void fill_stop(struct group *g);

#endif
