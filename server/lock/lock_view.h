/* server/lock/lock_view.h - a cache of the locks that fence keys of other groups,
 * used to verify fencing tokens (server/lock/group_fence.c).
 *
 * A view is the state of a lock at one revision of its group. A view never becomes
 * wrong: tokens are revisions, so all later tokens are above it. A fixed-size table
 * keeps the newest views, and a miss costs a query.
 *
 * All requests for a lock in one event loop iteration share one query: a `lock.info`,
 * which every kvd version supports. The query is sent after the requests arrived, so
 * its view covers every token that their clients can have received.
 *
 * After a handoff of slots, a leader needs views that are *recent*: taken after the
 * last call of lock_views_outdate(). The reply to the first query sent to a group after
 * that call sets the group's *barrier* to the reply's revision. Queries are
 * linearizable, so every view from that group at or above the barrier is recent,
 * whatever its lock, and even if it comes from a local replica.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_LOCK_LOCK_VIEW_H
#define KV_SERVER_LOCK_LOCK_VIEW_H

#include "server/request/request.h"

/* oldest <= newest <= rev; all three are equal if the lock is not held. */
struct lock_view {
    uint64_t rev;    /* Of the lock's group. */
    uint64_t newest; /* No higher token was issued up to `rev`. */
    uint64_t oldest; /* No lower token is held, at `rev` or later. */
};

/* What a recent view says about a token. */
enum lock_token_state {
    LOCK_TOKEN_UNKNOWN, /* No recent view covers the token. */
    LOCK_TOKEN_HELD,
    LOCK_TOKEN_NOT_HELD, /* It is never held again. */
};

struct lock_views;

KV_MUST_CHECK int lock_views_new(struct lock_views **out);
/* Fails the unsent queries. Call before router_free(), which fails the sent ones. */
void lock_views_free(struct node *n);

/* Returns the cached view of a lock, or all zeroes. */
struct lock_view lock_view_find(const struct node *n, struct kv_bytes name);
/* Caches a view, unless a newer view of the lock is cached. */
void lock_view_note(struct node *n, struct kv_bytes name, const struct lock_view *view);
/* Call after lock_view_note() with the view's `rev`, its group, and its number of
 * holders. Returns room for the holders' tokens, which the caller must fill; or NULL if
 * they are not needed or memory runs out. Only a view with holders can be recent. */
uint64_t *lock_view_add_holders(struct node *n, struct kv_bytes name, uint64_t rev,
                                group_id group, uint32_t count);
/* Makes all views, including those of queries in flight, count as not recent. */
void lock_views_outdate(struct node *n);
/* Returns 0 if the group has no barrier yet. */
uint64_t lock_views_barrier(const struct node *n, group_id group);
/* Looks a token up in the cached view. After LOCK_TOKEN_NOT_HELD, the token is never
 * reported as held: the eviction of such a view calls lock_views_outdate(). */
enum lock_token_state lock_view_check_token(struct node *n, struct kv_bytes name,
                                            uint64_t token);
/* Queries the lock that fences `req`, which must be in REQ_WAITING, and then passes
 * `req` to group_fence_heard(). Completes `req` with BUSY if memory runs out. */
void lock_view_query(struct node *n, struct request *req);

/* Sends the unsent queries; called at the end of an event loop iteration. */
void lock_views_flush(struct node *n);

#endif
