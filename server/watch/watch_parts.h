/* server/watch/watch_parts.h - what the files of the watches share. Private to them.
 *
 *   watch.c          life, requests, lists
 *   watch_feed.c     events and progress into clients' buffers
 *   watch_note.c     the size of a notification, and option `coalesce`
 *   watch_handoff.c  moves of slots between groups
 *   watch_relay*.c   watches that poll replicas, alone or through a shared feed
 *   watch_mark.c     the marks of consistent watches
 *   watch_ticket.c   the wait for a mark between a client's polls
 *   watch_poll.c     the replicas' side of those polls
 *   watch_mirror.c   the relay for Redis keyspace notifications
 *   history_read.c   the pages of kv.history
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_WATCH_WATCH_PARTS_H
#define KV_SERVER_WATCH_WATCH_PARTS_H

#include "common/base/step_size.h"
#include "rpc/event.h"
#include "rpc/token.h"
#include "server/apply/history.h"
#include "server/history/history_disk.h"
#include "common/util/dlist.h"
#include "common/util/idmap.h"
#include "server/request/request.h"
#include "server/watch/watch.h"
#include "server/watch/watch_index.h"

enum {
    WATCH_KEEP_MS = 10 * 60 * 1000, /* What watches need, behind the last one. */
    WATCH_START_MS = 10 * 1000,     /* After a start watches come back, and others tell
                                     * of theirs. */
    WATCH_EVENT_BYTES = 48,         /* Of one event, beside key and values, at most. */
    WATCH_CUT_OFF_MS = 10 * 1000,   /* Without a leader: others know more. */
    WATCH_MATCHES_MAX = 256 * 1024, /* Of changes and watches, in a turn. */
    POLL_WAIT_MS = 4000,
};

/* A watch's place in one group. Not pending: it was told everything that the group has
 * applied, or `after`, whichever is further (it may begin ahead of this replica). */
struct watch_part {
    group_id group;
    bool is_pending;         /* Something behind `after` may be for it. */
    uint64_t after;          /* Told up to this revision. */
    uint64_t told;           /* Position that the client was given last. */
    struct history_place at; /* Pending: behind `after`; valid while floor < after. */
    /* Not 0: the part must not pass this revision, which the group has applied, and
     * stays pending. At the limit the watch ends, unless `source` is set: then it waits
     * until its part in that group has reached `released_rev`. */
    uint64_t limit;
    group_id source;
    uint64_t released_rev;
};

enum watch_scope {
    WATCH_ALL,   /* Every group. */
    WATCH_SLOT,  /* One key, or keys with one {tag}. */
    WATCH_GROUP, /* Option `group` alone. */
    WATCH_PART,  /* Options `group` and `layout`. */
};

enum watch_list_id {
    WATCH_IDLE,
    WATCH_READY,
    WATCH_BLOCKED,
    WATCH_READING,
    WATCH_NEXT_TURN,
    WATCH_LISTS_COUNT,
};

/* Takes the notifications of a watch that has no connection. */
struct watch_sink {
    struct watch *watch; /* NULL after it has ended. */
    struct buf notes;
    /* A poll with the option `skip` may end within a revision. */
    bool may_split;
    uint32_t skip_count, seen_count; /* Of the changes after its position. */
};

struct watch {
    struct watch_node node; /* First member; its bytes lie behind the parts. */
    uint64_t id;
    uint64_t conn;             /* 0 for a poll, the mirror and the source of a feed. */
    struct watch_sink *sink;   /* Of a poll and of the mirror. */
    struct watch_marks *marks; /* NULL unless it is consistent. */
    struct watch_relay
        *relay; /* Not NULL: it has no `parts`, and is not in the index. */
    struct watch *prev_of_conn, *next_of_conn;
    struct watch *prev, *next; /* Of its list. */
    enum watch_list_id list;
    bool wants_prev;
    bool wants_ttl, wants_long_ttl, wants_leased;
    bool coalesces, fails_fast;
    uint8_t only;       /* RPC_ONLY_*; 0: all. */
    int end_code;       /* 0; else it is over, and the client has to be told. */
    uint64_t end_floor; /* end_code: what the history begins behind. */
    bool is_too_large;  /* It ends at a revision that exceeds a poll. */
    bool is_at_gap;     /* It ends at a gap in the history on disk. */
    enum watch_scope scope;
    uint16_t slot;          /* WATCH_SLOT */
    bool is_resharding;     /* watch_handoff_advance() may have work. */
    bool has_retired_group; /* It ends once its pending events are sent. */
    bool is_rerouted;       /* It ends because of resharding. */
    bool owes_progress; /* The client's other parts may wait for its next position. */
    uint64_t layout;    /* Of the map when it opened. */
    uint64_t cut_rev;   /* Of a poll: its relay's next mark, or 0. */
    size_t bytes;
    uint32_t parts_count;
    struct watch_part parts[]; /* Ascending groups. */
};

/* Of a group: how many watches cover it, and since when none does. */
struct watch_group {
    uint32_t count;
    bool is_wide;        /* Its history has the large bound. */
    bool is_all_pending; /* In this turn no further change can wake a watch. */
    uint64_t idle_ms;
    uint64_t marked_bytes; /* Of its history, when positions were told last. */
};

enum mark_list_id {
    MARK_UNLISTED,
    MARK_LATER,   /* Its next mark is not due yet. */
    MARK_TO_READ, /* It has one slot, and needs a linearizable read. */
    MARK_WAITING, /* For the next snapshot. */
    MARK_RUNNING, /* For the current snapshot. */
    MARK_KEPT,    /* A ticket whose snapshot has ended; the oldest is first. */
    MARK_LISTS_COUNT,
};

enum snapshot_phase {
    SNAPSHOT_IDLE,
    SNAPSHOT_RUNNING,
    SNAPSHOT_REACHING,
};

/* The node's snapshots for marks (watch_mark.c). */
struct watch_snapshots {
    enum snapshot_phase phase;
    bool is_failing; /* The last one has failed. */
    struct watch_cut *running, *latest;
    uint64_t begun_count;
    uint64_t begun_ms, ended_ms;
    uint32_t took_ms;  /* Of the last one that succeeded. */
    uint64_t later_ms; /* When MARK_LATER is checked next. */
    struct dlist lists[MARK_LISTS_COUNT];
};

struct watches {
    struct node *node;
    struct idmap table;   /* By id. */
    struct idmap by_conn; /* The first watch of each conn. */
    struct watch_index index;
    struct {
        struct watch *head, *tail;
    } lists[WATCH_LISTS_COUNT]; /* WATCH_IDLE is not kept. */
    uint64_t last_id;
    uint32_t prev_count; /* Watches that want values before. */
    uint64_t prev_ms;    /* Until when histories keep them. */
    size_t bytes_max;
    uint64_t look_ms;           /* When the blocked are tried again. */
    uint64_t progress_ms;       /* When positions are told next. */
    uint64_t marked_disk_bytes; /* Written to disk when positions were told last. */
    size_t looked_bytes;        /* Of histories, in this turn. */
    uint64_t matches_before;    /* stats.matches when this turn began. */
    bool is_sweeping;           /* They are being told, */
    uint32_t sweep;             /* from here on. */
    uint32_t cut_off_count;     /* Groups from which the node is cut off. */
    uint64_t cut_off_check_ms;  /* When they are counted next. */
    uint32_t hints;             /* Rotates the nodes that redirects name. */
    struct idmap polls;         /* Those that this node serves; made for the first. */
    struct dlist polls_by_age;  /* The oldest is first. */
    struct idmap asks; /* The polls of this node's relays; made for the first. */
    struct dlist relays;
    uint64_t relays_ms;      /* When they are checked next. */
    uint32_t catch_up_count; /* Parts of the clients' relays over all groups. */
    struct relay_feed *feeds;
    size_t feeds_bytes;      /* Of their notifications. */
    uint64_t feeds_retry_ms; /* No feed starts earlier. */
    struct watch_snapshots snapshots;
    struct idmap tickets; /* Made for the first. */
    size_t tickets_bytes;
    struct note_table *note_table; /* Made for the first watch that coalesces. */
    struct watch_sink mirror;
    bool has_mirror, was_mirror_open;
    uint64_t complete_epoch; /* Of the latest map for which no mirror was needed. */
    struct watches_stats stats;
    struct watch_group groups[KV_GROUPS_MAX];
    struct token_at ats[KV_GROUPS_MAX];
    uint8_t token[KV_TOKEN_BYTES_MAX];
    /* Two positions by group id. They are all 0 between uses. */
    uint64_t revs[KV_GROUPS_MAX], cut_revs[KV_GROUPS_MAX];
};

static inline bool watches_have_matched_enough(const struct watches *ws)
{
    return ws->stats.matches - ws->matches_before > step_size(WATCH_MATCHES_MAX);
}

static inline bool watch_part_is_at_limit(const struct watch_part *part)
{
    return part->limit != 0 && part->after >= part->limit;
}

/* True if the poll's relay has only a part of a revision. */
static inline bool watch_sink_is_split(const struct watch_sink *sink)
{
    return sink != NULL && sink->skip_count > 0 && sink->seen_count <= sink->skip_count;
}

static inline bool watch_has_layout(const struct rpc_request *q)
{
    return (q->options.has & RPC_OPT_BIT(RPC_OPT_layout)) != 0;
}

/* ---- watch.c ---- */

/* Moves a watch to a list. */
void watch_move(struct watches *ws, struct watch *w, enum watch_list_id list);
/* Adds a watch without parts or a connection, which copies `keys` and reports at least
 * what `like` reports of them. Returns NULL without memory. */
struct watch *watch_add_bare(struct watches *ws, const struct watch *like,
                             const struct watch_node *keys);
/* Takes it out of everything. */
void watch_remove(struct watches *ws, struct watch *w);
/* Its place in a group; NULL: it does not cover it. */
struct watch_part *watch_part_of(struct watch *w, group_id group);
/* Up to where it was told what there is. */
uint64_t watch_position(const struct node *n, const struct watch_part *part);
/* Histories begin or stop to keep values before, if it is time. */
void watches_prev_look(struct watches *ws);
/* Returns the oldest revision from which memory and disk have all changes. */
uint64_t watch_floor(struct node *n, group_id group, bool wants_prev);
/* Completes the request that has opened the watch. This may remove the watch. */
void watch_reply(struct watches *ws, struct request *req, struct watch *w);
/* All positions as a token, in ws->token; once it is on its way, they were told. */
struct kv_bytes watch_token(struct watches *ws, const struct watch *w);
void watch_told(struct watches *ws, struct watch *w);

/* ---- watch_feed.c ---- */

/* Returns the buffer for the watch's notifications, or NULL if it has no room. */
struct buf *watch_out(struct watches *ws, struct watch *w);
enum rpc_event_type watch_event_type(enum history_cause cause);
/* Ends the watch at the next flush, without sending its pending events. */
void watch_over(struct watches *ws, struct watch *w, int code, uint64_t floor);
/* True if a replica of the watch has stopped, has lost its state or its leader, or is
 * to be closed. *out_rev is then that replica's revision. */
bool watch_is_cut_off(const struct node *n, const struct watch *w, uint64_t *out_rev);

/* ---- watch_fail_fast.c ---- */

/* If the watch has the option fail_fast and the node is cut off from all its groups,
 * returns one of them. Otherwise returns 0. */
group_id watch_fail_fast_group(const struct node *n, const struct watch *w);
/* Counts the groups from which the node is cut off, if that is due. Returns true if
 * they have become more, so that open watches must be checked. */
bool watches_fail_fast_update(struct watches *ws);

/* ---- watch_handoff.c ---- */

/* Checks a request against the map. */
enum request_verdict watch_handoff_admit(struct node *n, struct request *req,
                                         enum watch_scope scope);
/* For a watch over all groups on a node that lacks one. Redirects a client that cannot
 * watch the groups separately. */
enum request_verdict watch_handoff_redirect(struct node *n, struct request *req);
/* Adjusts the group, `after` (0: now) and the limit of a new part to the handoffs since
 * the request's position, or fails the request. All parts must have their groups. */
enum request_verdict watch_handoff_begin(struct node *n, struct request *req,
                                         struct watch *w, struct watch_part *part);
/* Refuses a position that is past an ACQUIRE but before its RELEASE, as a session token
 * can be: the source's older changes would be the last ones sent. All parts must have
 * their positions. */
enum request_verdict watch_handoff_check_order(struct node *n, struct request *req,
                                               struct watch *w);
/* Called when all events up to the limits are sent: ends the watch, or lifts the limits
 * that it may pass. Returns true if there may be more events to send. */
bool watch_handoff_advance(struct watches *ws, struct watch *w);
/* Ends a watch whose position survives a snapshot that may have skipped a handoff. */
void watch_handoff_on_reset(struct watches *ws, struct watch *w,
                            struct watch_part *part);

/* ---- watch_relay.c ---- */

/* These iterate over the watches that are relays, and return NULL at the end. */
struct watch *watch_relay_first(const struct watches *ws);
struct watch *watch_relay_next(const struct watch *w);
/* Makes `w`, which has no parts, a relay. It takes `req`, which is NULL without a
 * client. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int watch_relay_new(struct watches *ws, struct watch *w,
                                  struct request *req);
/* Returns NULL, or the request of a relay that has not opened and the error for it. */
struct request *watch_relay_free(struct watches *ws, struct watch *w,
                                 struct rpc_error *out_error);
/* Continues a relay, and returns the list in which it must wait. If it has just opened,
 * the caller completes *out_opened. It may have ended: see end_code. */
enum watch_list_id watch_relay_step(struct watches *ws, struct watch *w,
                                    struct request **out_opened);
/* Describes why it has ended. */
void watch_relay_why(const struct watch *w, const struct node *n,
                     struct rpc_error *out);
/* Wakes the relays whose map has changed or whose replica does not respond. */
void watch_relays_tick(struct watches *ws);

bool watch_relay_is_open(const struct watch *w);
/* True if a replica or the feed may have changes that the client lacks. */
bool watch_relay_is_behind(const struct watch *w);
/* True if the position has moved since watch_relay_told() or the last event. */
bool watch_relay_has_moved(const struct watch *w);
/* The result may be in ws->token. */
struct kv_bytes watch_relay_pos(struct watches *ws, const struct watch *w);
void watch_relay_told(struct watches *ws, struct watch *w);

/* ---- watch_relay_feed.c ---- */

/* Wakes the feeds that must reach a position for a mark. */
void relay_feeds_hurry(struct watches *ws);

/* ---- watch_mark.c ---- */

/* Makes a watch consistent. `target` is empty, or from watch_ticket_issue(). Returns
 * 0 or KV_ENOMEM. */
KV_MUST_CHECK int watch_mark_new(struct watches *ws, struct watch *w,
                                 const struct rpc_options *o, struct kv_bytes target);
void watch_mark_free(struct watches *ws, struct watch *w);
/* True if the client is to get a mark without any further change. */
bool watch_mark_is_pending(const struct watch *w);
/* Returns the position of that mark, which it must not pass; empty if that is
 * unknown. */
struct kv_bytes watch_mark_goal(const struct watch *w);
/* Declares a consistent watch a poll, and adds the state of its mark. */
void watch_mark_poll(struct watches *ws, struct watch *w, struct watch_state *io_state);
void watch_marks_tick(struct watches *ws);
/* Wakes the watches whose snapshot is ready. Returns true if there was one. */
bool watch_marks_flush(struct watches *ws);
uint64_t watch_marks_deadline_ms(const struct watches *ws);
/* Call after the node's requests have completed. */
void watch_marks_close(struct watches *ws);

/* ---- watch_ticket.c ---- */

/* Implements watches_poll_target(). */
struct kv_bytes watch_ticket_issue(struct watches *ws, struct watch *w,
                                   uint8_t room[TOKEN_ONE_BYTES_MAX]);

/* ---- watch_poll.c ---- */

/* Returns how many polls the node serves at once. */
uint32_t watch_polls_max(const struct node *n);
/* Takes a node's request and the watch that it has opened. */
void watch_poll_begin(struct watches *ws, struct request *req, struct watch *w);
/* Answers the poll if its watch has sent something, or has caught up and need not
 * wait. */
void watch_poll_written(struct watches *ws, struct watch_sink *sink);
/* Answers this poll now, if it is still open. */
void watch_poll_cancel(struct watches *ws, const struct request_asker *asker);
void watch_polls_expire(struct watches *ws, uint64_t now_ms);
uint64_t watch_polls_deadline_ms(const struct watches *ws);

#endif
