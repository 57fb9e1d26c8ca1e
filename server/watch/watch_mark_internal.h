/* server/watch/watch_mark_internal.h - what watch_mark.c and watch_ticket.c share.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_WATCH_WATCH_MARK_INTERNAL_H
#define KV_SERVER_WATCH_WATCH_MARK_INTERNAL_H

#include "server/watch/watch_relay.h"

enum {
    MARK_OVERDUE_MS = 10 * 1000,
};

/* The result of a snapshot. */
struct watch_cut {
    uint32_t refs;
    uint32_t users_count; /* Watches that have taken it. */
    uint64_t number;
    uint32_t last_group; /* Of the map when it began. */
    struct buf token;
    struct buf bounds; /* Holds the bytes of `keys`. */
    uint32_t keys_count;
    struct watch_node keys[];
};

/* The wait of a watch or of a ticket for its next mark. */
struct watch_marks {
    struct watch *watch; /* NULL for a ticket. */
    uint64_t id;         /* Of the watch or the ticket. */
    const struct watch_node *keys;
    struct dlist_link link; /* In `list`. */
    enum mark_list_id list;
    bool needs_mark;      /* The client has unmarked events, or has asked for a mark. */
    bool is_withheld;     /* An event waits for a cut. */
    bool needs_later;     /* The mark must be later than the request, */
    uint64_t begun_count; /* when this many snapshots had begun. */
    bool is_reading;      /* One slot: its snapshot is in flight. */
    bool is_poll;         /* The poll reports an overdue mark itself. */
    bool has_advanced;    /* Toward a cut. */
    uint32_t interval_ms;
    uint64_t due_ms;     /* No mark is sent earlier. */
    uint64_t overdue_ms; /* 0 unless it waits for a cut, or for progress toward one. */
    struct watch_cut *cut;
    uint64_t epoch;  /* Of the latest map with which the cut was compared. */
    uint64_t serial; /* Of a poll's ticket, or 0. */
};

/* These iterate over a list, and return NULL at the end. */
static inline struct watch_marks *watch_marks_first(const struct watches *ws,
                                                    enum mark_list_id list)
{
    return DLIST_ITEM(ws->snapshots.lists[list].first, struct watch_marks, link);
}

static inline struct watch_marks *watch_marks_next(const struct watch_marks *m)
{
    return DLIST_ITEM(m->link.next, struct watch_marks, link);
}

/* ---- watch_mark.c ---- */

void watch_mark_move(struct watches *ws, struct watch_marks *m, enum mark_list_id list);
/* Returns a cut at `token`, or NULL without memory. */
struct watch_cut *watch_cut_of_token(const struct node *n, struct kv_bytes token);
void watch_cut_release(struct watch_cut **io_cut);
/* May a watch that opens at `pos` take a cut of its keys? */
bool watch_cut_fits(struct watches *ws, const struct watch_cut *cut,
                    const struct watch *w, struct kv_bytes pos);

/* ---- watch_ticket.c ---- */

/* If `target` is a ticket, lets a watch that opens at `pos` continue that wait, and
 * returns true. */
bool watch_ticket_redeem(struct watches *ws, struct watch_marks *m, struct kv_bytes pos,
                         struct kv_bytes target);
/* Ends a ticket's wait with a copy of `cut`, which is NULL after a failure. */
void watch_ticket_keep(struct watches *ws, struct watch_marks *ticket,
                       const struct watch_cut *cut);
/* Returns the ticket with this id, or NULL. */
struct watch_marks *watch_ticket_find(const struct watches *ws, uint64_t id);
/* Frees the ticket of a watch, if it has one. */
void watch_ticket_drop(struct watches *ws, struct watch_marks *m);
void watch_tickets_expire(struct watches *ws);
void watch_tickets_close(struct watches *ws);

#endif
