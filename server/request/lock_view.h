/* server/request/lock_view.h - what this node knows of locks that live in other groups
 * than the keys which they guard (server/group/group_fence.c).
 *
 * A view is a lock as it was at one revision of its group. What it says stays true:
 * tokens are revisions, so all later ones lie above it. The newest views are kept in a
 * table of fixed size; one that was displaced costs a question.
 *
 * One question per lock and turn serves all requests of that turn: a `lock.info`, which
 * nodes of every version answer. It leaves after they came, so its view covers every
 * token that their clients can have been given.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REQUEST_LOCK_VIEW_H
#define KV_SERVER_REQUEST_LOCK_VIEW_H

#include "server/request/request.h"

/* oldest <= newest <= rev; all are the same for a lock that nobody holds. */
struct lock_view {
    uint64_t rev;    /* Of the lock's group. */
    uint64_t newest; /* No token above it was given until then. */
    uint64_t oldest; /* No token below it is held, then or later. */
};

struct lock_views;

KV_MUST_CHECK int lock_views_new(struct lock_views **out);
/* Ends what it holds; before the router goes, which has the questions under way. */
void lock_views_free(struct node *n);

/* The newest view of a lock that is kept; all 0: none. */
struct lock_view lock_view_find(const struct node *n, struct kv_bytes name);
/* Keeps a view, unless a newer one of that lock is there. */
void lock_view_note(struct node *n, struct kv_bytes name, const struct lock_view *view);
/* Asks about the lock in the fence of a request in phase WAITING, which goes to
 * group_fence_heard() with the answer. Without memory it is refused. */
void lock_view_ask(struct node *n, struct request *req);

/* Turn end: sends the questions of this turn. */
void lock_views_flush(struct node *n);

#endif
