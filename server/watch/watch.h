/* server/watch/watch.h - clients that watch keys, and how events get to them.
 *
 *   IDLE ──a batch matches──► READY ──told up to the newest──► IDLE
 *                              │  ▲
 *                 no room ──►  ▼  │ every 20 ms
 *                            BLOCKED ──its history was dropped──► ended (OVERFLOW)
 *
 * A watch has no queue: it has a place in the history of each group that it covers
 * (server/apply/history.h), and takes from there what its connection has room for. So a
 * slow reader costs nothing but its place; when the history passes that, it is told so
 * and ended, with the position to go on from. An idle watch costs nothing per change:
 * an index finds the ones that a change belongs to. What is told was applied, so it was
 * committed: nothing is ever taken back, whichever replica serves.
 *
 * A watch that needs a block from disk (server/history/history_disk.h) is READING until
 * the next history job ends, and then READY again.
 *
 * Order: the revisions of one group, each whole. Between groups none is promised.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_WATCH_WATCH_H
#define KV_SERVER_WATCH_WATCH_H

#include "server/node.h"

struct watches;

enum {
    WATCHES_MAX = 65536,           /* Of a node; more get BUSY. */
    WATCH_NOTE_BYTES = 256 * 1024, /* A notification ends with the batch behind it. */
    WATCH_FEED_LINGER_MS = 10 * 1000, /* A feed outlives its last watch by this. */
    WATCH_PROGRESS_MS = 5000,         /* A position that moved is told so often. */
};

/* ---- life ---- */

/* bytes_max  of all watches together. 0 or KV_ENOMEM. */
KV_MUST_CHECK int watches_new(struct node *n, size_t bytes_max, struct watches **out);
/* Completes the requests that watches hold. Call it before the connections are
 * freed. */
void watches_close(struct watches *ws);
void watches_free(struct watches *ws);

/* ---- requests ---- */

/* kv.watch and kv.unwatch, from a client or as a poll from a node. */
void watch_submit(struct node *n, struct request *req);
void watch_end_submit(struct node *n, struct request *req);
/* As watch_submit(), once the groups of the watched keys have accepted the request's
 * fencing tokens. */
void watch_fence_submit(struct node *n, struct request *req);

/* ---- events ---- */

/* The group applied an entry that changed keys: the newest batch of its history. */
void watches_on_batch(struct node *n, struct group *g);
/* The group's history begins anew: watches that would miss a change end. */
void watches_on_reset(struct node *n, struct group *g);
/* A job of the history on disk has ended. */
void watches_on_disk(struct node *n);
/* The group has applied RELEASE or ACQUIRE. */
void watches_on_handoff(struct node *n, struct group *g);
/* The node has adopted a map with another layout or other groups. */
void watches_on_layout(struct node *n);
/* Another node says that a watch there wants values before: it may go on here. */
void watches_prev_wanted(struct node *n);
/* Does one here want them? */
bool watches_want_prev(const struct node *n);
/* Returns true if this node has any watch. */
bool watches_exist(const struct node *n);
/* Ends the watches of a client that he may not have any more. */
void watches_reauthorize(struct node *n, uint64_t conn,
                         const struct principal *principal);
/* Takes a node's answer to a poll. Returns false if `id` is not that of a poll. */
bool watches_on_peer_reply(struct node *n, uint32_t from, uint64_t id,
                           struct kv_bytes tail);
/* The link to a node has ended: its polls expire, even if a new link is up at once. */
void watches_on_peer_lost(struct node *n, uint32_t node);
/* A client has gone. */
void watches_conn_closed(struct node *n, uint64_t conn);
/* Turn end, before conns_flush(): writes what clients have room for. Returns true if it
 * may have sent something to other nodes. */
bool watches_flush(struct node *n);

/* ---- the mirror: all changes in the groups that this node has no replica of ---- */

/* Starts the mirror if it is needed. Returns 0 if every change from now on is applied
 * here or mirrored, KV_EAGAIN while the mirror opens, or KV_ENOLEADER once after it has
 * failed or ended. */
KV_MUST_CHECK int watch_mirror_open(struct node *n);
/* Returns the mirror's notifications, which the caller removes, or NULL. */
struct buf *watch_mirror_notes(const struct node *n);
/* True if the mirror has notifications, or has opened or ended since the last call of
 * watch_mirror_open(). */
bool watch_mirror_has_news(const struct node *n);
void watch_mirror_close(struct node *n);

/* ---- looking in ---- */

/* Watches that cover the group. */
uint32_t watches_of_group(const struct node *n, group_id group);

/* The text of NO_LEADER for an overdue mark. It takes the node's id. */
#define WATCH_OVERDUE_FORMAT                                                          \
    "node %u could not confirm the watched keys with all their groups for 10 s; try " \
    "another node, or see: kvctl check"

struct watch_state {
    struct kv_bytes pos;
    bool is_behind; /* It has more to send, which a later poll would fetch again. */
    bool awaits_mark;
    uint64_t overdue_ms; /* When that mark is overdue, or UINT64_MAX. */
};
/* Gets the state of a connection's only watch, which is valid until the next call into
 * this module. The caller then reports an overdue mark, and the watch does not end for
 * it. Returns false if the connection has no watch. */
bool watches_poll_state(struct node *n, uint64_t conn, struct watch_state *out);
/* Call when a poll that awaits a mark ends. Returns the target for its position, with
 * which the next poll continues that wait. `room` takes TOKEN_ONE_BYTES_MAX bytes. The
 * poll's state stays valid. */
struct kv_bytes watches_poll_target(struct node *n, uint64_t conn, uint8_t *room);

struct watches_stats {
    uint32_t open;
    uint32_t behind;    /* Not told everything yet. */
    uint64_t events;    /* Sent, without progress. */
    uint64_t overflows; /* Ended because they were too slow. */
    uint64_t matches;   /* Pairs of a change and a watch that the index has found. */
    uint64_t marks;     /* Sent by consistent watches, */
    uint64_t snapshots; /* and the snapshots that the node has run for them. */
    size_t bytes;       /* That the watches take. */
    uint64_t history_bytes; /* On disk. */
};
/* Part of node_check(). */
void watches_check(const struct watches *ws, bool is_quiet);
void watches_stats_get(const struct watches *ws, struct watches_stats *out);

#endif
