/* server/recovery/generation_internal.h - what generation.c and generation_replica.c
 * share.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_RECOVERY_GENERATION_INTERNAL_H
#define KV_SERVER_RECOVERY_GENERATION_INTERNAL_H

#include "server/recovery/generation.h"
#include "server/recovery/generation_rule.h"
#include "server/disk.h"

struct generations {
    struct generation_report own;
    struct map *map; /* The one that `own` describes while the node is held, or NULL. */
    struct generation_heard {
        struct generation_report *report;
        uint64_t until_ms;
        bool has_say; /* Otherwise only the advice uses it. */
    } heard[KV_NODES_MAX];
    uint32_t heard_count;
    uint64_t poll_ms, log_ms;
    struct generation_advised { /* The wait that was last described. */
        uint64_t until_ms;
        enum generation_step step;
        uint32_t node;
        bool has_waited;
    } advised;
    uint64_t obeyed_ms;  /* By then the running nodes have obeyed a call. */
    uint64_t waited_ms;  /* When generation_view.has_waited becomes true. */
    uint64_t stalled_ms; /* The same for `is_stalled`; 0 while there are leaders. */
    bool has_news;       /* A report has changed since the logs were compared. */
    bool must_report;    /* The linked nodes lack the current `own`. */
    bool is_stopping;    /* After GENERATION_HOLD, until the logs are durable. */
    /* The logs with which it has founded its generation after --restored, or with which
     * it has entered otherwise (generation_entered_logs_note()). */
    uint64_t declared_count;
    struct generation_log declared[KV_GROUPS_MAX];
    struct generation_report *next; /* The note that is being stored, or NULL. */
    bool is_writing;
    struct buf note;
    struct disk_job job;
};

/* ---- generation_replica.c ---- */

/* Saves and then deletes each declared replica that has halted because its log
 * conflicts with the chosen one. */
void generation_conflicts_discard(struct node *n);
/* Adds the ends of this node's logs to the note of the generation that it enters. */
void generation_entered_logs_note(const struct node *n, bool is_founder,
                                  struct generation_report *next);
/* Warns of a group that may be waiting for its newest copy. */
void generation_awaited_log(struct node *n);

#endif
