/* client/kvctl/backup/backup_take.h - reads the contents of a backup from a cluster.
 *
 * Functions that return int return CTL_OK, or a status after a message. CTL_UNKNOWN
 * without a message means that a signal arrived; see ctl->ended_by. Single-threaded. */
#ifndef KV_CLIENT_KVCTL_BACKUP_BACKUP_TAKE_H
#define KV_CLIENT_KVCTL_BACKUP_BACKUP_TAKE_H

#include "client/kvctl/backup/backup_file.h"
#include "client/kvctl/backup/backup_latest.h"
#include "client/kvctl/backup/backup_out.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/scan.h"

enum {
    BACKUP_RESTART = -1, /* Instead of a status: repeat the attempt. */
    BACKUP_RETRY = -3,   /* Instead of a status: a request failed; see `stall`. */
    BACKUP_WHY_BYTES = 512,
    BACKUP_POLL_US = 20 * 1000, /* Between calls of backup_sources_poll(). */
};

#define BACKUP_MOVED "slots have moved between groups" /* A reason to restart. */

/* A node whose replicas have supplied rows that are not verified yet. */
struct backup_source {
    uint32_t node;
    uint8_t groups[KV_GROUPS_MAX / 8]; /* A bitmap. */
    uint64_t first_us;                 /* When the first request for them was sent. */
    uint64_t ticket;                   /* Of the node's check; 0 before that. */
    uint64_t silent_us;                /* Since when it has not answered; 0: it has. */
};

struct backup {
    struct ctl *ctl;
    struct backup_out out;
    struct backup_writer writer;
    struct backup_header header;
    struct backup_end end;
    struct ctl_progress progress;
    bool has_started;  /* From then on, transient failures are retried. */
    uint64_t pause_us; /* Throttling delay not yet served. */
    /* State of one attempt: */
    uint16_t slots[KV_SLOTS_COUNT];
    uint64_t layout; /* Of `slots`. */
    struct backup_merge merge;
    struct kv_watch *watch;           /* NULL once the watch has stopped. */
    int watch_error;                  /* The error that stopped it. */
    char watch_why[BACKUP_WHY_BYTES]; /* The error text, or what the watch waits for. */
    json_t *filters; /* Key -> head, if the key's last line is a Bloom filter. */
    uint32_t filters_lost;
    struct backup_source sources[KV_NODES_MAX];
    uint32_t sources_count;
    bool is_unverified; /* That is the reason for BACKUP_RESTART. */
    bool is_starved;
    /* Only in a continuous backup: BACKUP_WHY_BYTES for the reason of BACKUP_RETRY. */
    char *stall;
    /* Only for change files, which get the rows that differ from those written: */
    json_t *rows;                /* Of Bloom filters; see backup_filter.c. */
    size_t row_copies;           /* The number of whole rows in `rows`. */
    json_t *users;               /* Name -> row. */
    uint64_t users_rev;          /* Of `users`; 0: the file has no users yet. */
    struct backup_latest latest; /* Also serves the base that is in progress. */
    /* For narrow links (follow_watch.c), in monotonic_us(): */
    uint64_t queued_us;      /* When the queue was last empty. */
    uint64_t polls_until_us; /* Until then, the watch stops at each mark. */
    uint64_t watch_at_us;    /* Until then, only a recovery point starts the watch. */
};

/* ---- backup_take.c ---- */

/* Fills in b->header and checks that the user may read everything that a backup needs.
 * Call ctl_loop_open() and ctl_open() first. */
int backup_prepare(struct backup *b);

/* Reads the cluster's ID, feature level and write quorum into b->header and b->end. */
int backup_cluster_read(struct backup *b);
/* Prepares b->header for a new file: gives it a new ID and the current time. */
void backup_header_renew(struct backup *b);

/* Discards what `b` keeps between recovery points. Call it when the change file and the
 * base are abandoned, and at the end. */
void backup_forget(struct backup *b);

/* Writes all lines to b->out and drains it. */
int backup_take(struct backup *b);

/* Sets the options of a watch on all keys, except for the callback. */
void backup_watch_options(struct kv_watch_options *out);
/* Converts event `i` of that watch, except for the change's group. */
struct backup_change backup_change_of(const struct kv_watch_batch *batch, size_t i,
                                      uint64_t now_ms);
/* Writes a change to the struct backup `ctx`; a backup_keep_fn. */
void backup_change_write(void *ctx, const struct backup_change *change);
/* Reads and writes the next page of keys, and advances b->merge. */
int backup_page_take(struct backup *b);

/* ---- backup_users.c ---- */

/* Writes the users. Without `writes`, only checks the permission. */
int backup_users_take(struct backup *b, bool writes);

/* ---- backup_ask.c ---- */

/* Reports that the user lacks `what`, and returns CTL_AUTH. */
int backup_denied(const struct backup *b, const char *what);
/* Reports that the endpoints have changed their cluster, and returns CTL_CONNECT. */
int backup_other_cluster(const struct backup *b);
/* Checks for a signal, a failed watch and memory exhaustion. */
int backup_errors_check(struct backup *b);
/* Waits until at most to_bytes are buffered for the output. */
int backup_drain(struct backup *b, size_t to_bytes);
/* Runs the event loop for *io_us. A remainder below 1 ms stays in *io_us. */
int backup_pause(struct backup *b, uint64_t *io_us);
/* Returns the pause that throttles a step that started at began_us. */
uint64_t backup_pause_us(const struct backup *b, uint64_t began_us);
/* Throttles after a step that started at began_us, and lets the output catch up. */
int backup_pace(struct backup *b, uint64_t began_us);
/* Sends a request, retrying transient failures once the backup has started. On CTL_OK
 * the caller frees *out, whose error is 0 or `expected`. request.deadline_ms is added
 * to --timeout. A barrier for an outdated layout returns BACKUP_RESTART. With b->stall,
 * a transient failure returns BACKUP_RETRY. */
int backup_ask(struct backup *b, struct kv_request request, int expected,
               const struct kv_result **out);
/* Waits until the watch has advanced the merge out of `phase`. */
int backup_watch_wait(struct backup *b, enum backup_phase phase);

/* ---- backup_map.c ---- */

/* Waits while a resharding job makes progress, then fills in b->slots and b->layout. */
int backup_map_take(struct backup *b);
/* Sets *out if slots have moved since backup_map_take(). */
int backup_map_has_changed(struct backup *b, bool *out);

/* ---- backup_barrier.c ---- */

/* After the last page, passes the barrier's revisions to the merge and fills in
 * b->end. */
int backup_barrier_take(struct backup *b);

/* ---- backup_sources.c ---- */

/* Notes the replicas that have answered a request which was sent at `began_us`. */
void backup_sources_note(struct backup *b, const struct kv_result *r,
                         uint64_t began_us);
/* Asks each source once for a check of its rows, and removes those that have passed. No
 * row may be read until all have. Returns BACKUP_RESTART, with the reason in
 * b->watch_why, if one cannot confirm what it has supplied. */
int backup_sources_poll(struct backup *b);
/* Polls until no source is left. */
int backup_sources_verify(struct backup *b);

/* ---- backup_filter.c ---- */

/* Call for each KEY or GONE line written, to track which keys are Bloom filters. */
void backup_filter_note(struct backup *b, const struct backup_line *line);
/* Call before a file gets its new ID. If no more rows can be copied, forgets the
 * filters that have not changed in the previous file. */
void backup_filters_trim(struct backup *b);
/* Writes the bits of all filters in b->filters, and removes them from it. No change may
 * be written meanwhile. */
int backup_filters_take(struct backup *b);

#endif
