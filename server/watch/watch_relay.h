/* server/watch/watch_relay.h - the private interfaces of relayed watches.
 *
 *   watch_relay.c        a relay's steps
 *   watch_relay_poll.c   its polls of replicas
 *   watch_relay_write.c  its notifications and its position
 *   watch_relay_feed.c   feeds: relays whose events many watches read
 *   watch_mark.c         the marks of consistent watches
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_WATCH_WATCH_RELAY_H
#define KV_SERVER_WATCH_WATCH_RELAY_H

#include "server/watch/watch_note.h"

enum {
    RELAY_ANSWER_MS = 3000, /* For opening, and for a poll beyond its wait. */
};

struct watch_relay {
    struct watch *watch;
    struct dlist_link link; /* In the list of all relays. */
    struct request *req;    /* Of the client, until it is answered. */
    struct buf pos;
    bool is_open, has_moved;
    bool is_overdue;          /* It ends because its mark is. */
    uint64_t split_rev;       /* Within a step: a revision delivered in part, or 0. */
    uint64_t open_ms;         /* When opening fails. */
    uint64_t epoch;           /* Of the map at its last step. */
    struct relay_part *parts; /* NULL unless it polls. */
    uint32_t parts_count;
    struct rpc_error error; /* Of the last poll that failed. */

    struct relay_feed *filled; /* The feed that this relay fills, or NULL. */
    struct relay_feed *feed;   /* The feed that it reads or is to read, or NULL. */
    bool is_reader;
    /* A reader that is not pending is in the feed's index, and is as far as the
     * feed. */
    bool is_pending;
    uint64_t next_note; /* Of a pending reader. */
};

/* A notification of one group that a replica has sent. */
struct relay_note {
    group_id group;
    uint64_t rev;                    /* The group's position after it; 0 if unknown. */
    const struct rpc_events *events; /* NULL if only the position advances. */
};

/* True if the relay has a client, and needs a poll for each group to catch up. */
static inline bool relay_is_catch_up(const struct watch *w)
{
    return w->conn != 0 && w->scope == WATCH_ALL;
}

/* ---- watch_relay_poll.c ---- */

/* Makes the parts that the map requires, or ends the watch. Returns false if the relay
 * must wait, because too many others are catching up. */
bool relay_parts_update(struct watches *ws, struct watch *w);
void relay_parts_free(struct watches *ws, struct watch *w);
/* Returns true once every part has an answer. Without a position, the watch then starts
 * after those answers. */
bool relay_parts_open(struct watches *ws, struct watch *w);
/* Sends the polls that are due. A relay that is on its way to a mark or to a feed polls
 * only the groups that have not arrived. Returns the list in which the watch waits. */
enum watch_list_id relay_parts_poll(struct watches *ws, struct watch *w);
/* Pass the answers on: to the client, or to the feed that the relay fills. */
void relay_parts_deliver(struct watches *ws, struct watch *w);
void relay_parts_store(struct watches *ws, struct watch *w);
/* Gives up the polls whose replica does not respond. Returns true if there was one. */
bool relay_parts_expire(struct watches *ws, struct watch *w);
/* True if a replica may have changes that the relay has not passed on. */
bool relay_parts_lag(const struct watch_relay *r);
/* True if the relay's parts are those that this node's map requires. */
bool watch_relay_is_current(const struct node *n, const struct watch *w);

/* ---- watch_relay_write.c ---- */

/* Writes one notification of a relay. It uses ws->revs and ws->cut_revs. */
struct relay_writer {
    struct watches *ws;
    struct watch *watch;
    struct watch_note note;
    uint32_t groups_end; /* Of the entries of both arrays that are not 0. */
    bool holds;          /* It delivers no event. */
    bool is_at_cut;      /* One slot: all further events follow the next mark. */
    uint64_t split_rev;  /* Of the last event, until the position has reached it. */
};

void relay_writer_begin(struct relay_writer *writer, struct watches *ws,
                        struct watch *w, struct buf *b);
/* Adds an event, if it is new and the watch wants it. `age_ms` is the time since a
 * replica has sent it. Returns false if the event must wait for a later mark. */
bool relay_writer_add(struct relay_writer *writer, group_id group,
                      const struct rpc_event *event, uint64_t age_ms);
/* Advances the position after the group's events up to `rev`. Returns false if it has
 * stopped at the next mark instead. */
bool relay_writer_advance(struct relay_writer *writer, group_id group, uint64_t rev);
/* Returns false if there was no memory. The relay and its buffer are then unchanged. */
bool relay_writer_end(struct relay_writer *writer);
/* Ends a relay that has run out of memory within a revision, so that neither a mark nor
 * another group's events come between the notifications of that revision. */
void relay_end_if_split(struct watches *ws, struct watch *w);

/* Advances `io_pos` to `pos`, through ws->token. Returns false, and changes nothing, if
 * there is no memory. */
bool relay_pos_merge(struct watches *ws, struct buf *io_pos, struct kv_bytes pos);
/* Replaces `io_pos`, with the same result. */
bool relay_pos_set(struct buf *io_pos, struct kv_bytes pos);

/* ---- watch_relay_feed.c ---- */

/* Finds or starts the feed of a client's relay. Makes the relay a reader if the feed
 * has all changes after its position, and a relay that polls if it has fallen
 * behind. */
void relay_feed_follow(struct watches *ws, struct watch *w);
/* True if the relay has a feed, which has all changes after the relay's position. */
bool relay_feed_is_reached(const struct node *n, const struct watch *w);
/* Delivers what a reader has not read. Returns WATCH_IDLE or WATCH_BLOCKED. */
enum watch_list_id relay_feed_read(struct watches *ws, struct watch *w);
/* Lets the index wake a reader that has read everything. */
void relay_feed_rest(struct watch *w);
/* Call when a relay is freed. If it fills a feed, the feed ends. */
void relay_feed_leave(struct watches *ws, struct watch *w);

/* Returns the relay that fills the feed. */
struct watch *relay_feed_source(const struct relay_feed *f);
/* Returns the oldest position from which a relay can become a reader. It is empty while
 * the feed opens or passes a handoff. */
struct kv_bytes relay_feed_floor(const struct node *n, const struct relay_feed *f);
/* Asks the feed to reach a position, also if no watched key has changed up to there. */
void relay_feed_want(struct watches *ws, struct relay_feed *f, struct kv_bytes pos);
/* Returns that position, which is empty if there is none, and since when it is
 * wanted. */
struct kv_bytes relay_feed_wanted(const struct node *n, const struct relay_feed *f,
                                  uint64_t *out_since_ms);
/* Returns the keys of a feed that has `keys`, or else `keys`. */
const struct watch_node *relay_feeds_widen(const struct watches *ws,
                                           const struct watch_node *keys);
/* True if a feed has not reached its wanted position. */
bool relay_feeds_lag(const struct watches *ws);

/* Stores a notification, advances the source and wakes the readers. Returns false, and
 * changes nothing, if there is no memory. */
bool relay_feed_append(struct watches *ws, struct relay_feed *f,
                       const struct relay_note *note);
/* Reports whether the source has passed all handoffs of the map that it follows. */
void relay_feed_set_settled(struct watches *ws, struct relay_feed *f, bool is_settled);
/* Drops old notifications, and ends the feeds that nobody has used for a while. */
void relay_feeds_tick(struct watches *ws);

/* ---- watch_mark.c ---- */

enum watch_mark_step {
    MARK_STEP_DONE,   /* The watch is woken when there is more to do. */
    MARK_STEP_AGAIN,  /* It may deliver other events now. */
    MARK_STEP_BEHIND, /* It has not reached its goal, or has no memory for the mark. */
};

/* Call after a consistent watch has delivered what it may to `b`. Appends the mark if
 * it is due, also to a full buffer, or arranges for it. `b` is NULL if the client has
 * no room. */
enum watch_mark_step watch_mark_step(struct watches *ws, struct watch *w,
                                     struct buf *b);
/* True if the watch must deliver no event, because its next mark needs a snapshot. */
bool watch_mark_holds(const struct watches *ws, const struct watch *w);
/* Gives up the position of the next mark if it does not fit the node's map. */
void watch_mark_check_cut(struct watches *ws, struct watch *w);
/* True if it waits for a snapshot. Its position must then stay as it is. */
bool watch_mark_waits(const struct watches *ws, const struct watch *w);
/* Reports that a relay's position has moved. */
void watch_mark_advanced(struct watch *w);
void watch_mark_end_if_overdue(struct watches *ws, struct watch *w);
/* Counts the changes that a relay has delivered. */
void watch_count_events(struct watches *ws, struct watch *w, uint32_t count);
/* Reports that an event was not delivered because of watch_mark_holds(). */
void watch_mark_withheld(struct watch *w);

#endif
