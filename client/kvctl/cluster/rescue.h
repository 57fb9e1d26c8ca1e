/* client/kvctl/cluster/rescue.h - decides how each group recovers from permanent quorum
 * loss.
 *
 * The input is one report (kvd --report) per surviving node. The newest cluster map
 * among the reports determines which replicas count, so replaced replicas cannot form a
 * majority.
 *
 * A group that still has a majority and its write quorum W is left unchanged. Any other
 * group continues from the log with the highest (term, index), which contains every
 * committed entry that a surviving node knows. If only W is missed, other replicas
 * might elect a leader without that log. Their logs then continue too, in lower terms,
 * so that every majority has all acknowledged entries.
 *
 * After resharding, two more rules apply:
 *
 * - A log that lacks its group's last cleared handoff counts as lost, because it would
 *   own other slots than the map says. Every voter has stored that handoff, so only a
 *   learner, a former voter or an old copy lacks it. If no other log survives, the
 *   group restarts empty, and the rows of such replicas are dropped.
 * - A lost ACQUIRE may have raised a group's revisions to those of any other group. All
 *   rescued groups therefore continue RESCUE_REV_STEP above the highest revision in any
 *   report. Otherwise the tokens of former lock holders could exceed new ones.
 *
 * Pure and thread-safe. The caller owns all arrays and strings. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_RESCUE_H
#define KV_CLIENT_KVCTL_CLUSTER_RESCUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/check.h"

enum {
    RESCUE_VOTERS_MAX = 16,
    RESCUE_WHY_BYTES = 512,
    RESCUE_TERMS_MAX = 16,
    RESCUE_REV_STEP = 1 << 21,
};

struct rescue_pos {
    uint64_t index, term;
};

struct rescue_voters {
    uint32_t count;
    uint32_t ids[RESCUE_VOTERS_MAX];
};

struct rescue_log {
    uint32_t group;
    uint32_t w, w_old; /* Write quorums; 0 means a majority. */
    uint64_t term;     /* The highest term that this replica has seen. */
    uint64_t end_index, end_term;
    uint64_t hash;
    uint64_t time_ms; /* Time of the last entry. */
    /* Committed entries after end_index are unreadable. The replica can follow a leader
     * that has them, but the group cannot continue from this log. */
    bool is_damaged;
    bool is_dropped; /* The replica has moved to another node. */
    struct rescue_voters voters, voters_old;
    /* From feature level 12 on; see struct rescue_report_tail. */
    uint64_t rev;
    struct rescue_pos terms[RESCUE_TERMS_MAX];
    uint32_t terms_count;
};

/* What a map of feature level 12 or higher says of a data group. */
struct rescue_shard {
    uint32_t group;
    uint32_t slots_count;
    struct rescue_pos handoff; /* The last cleared one; index 0: none. */
};

struct rescue_node {
    uint32_t id;
    uint64_t incarnation;
};

struct rescue_replica {
    uint32_t group, replica, node;
};

struct rescue_report {
    const char *name; /* File name. */
    uint64_t cluster;
    struct rescue_node self;
    uint64_t epoch; /* Of the node's map, the source of the next fields. */
    const struct rescue_node *nodes;
    uint32_t nodes_count;
    const struct rescue_replica *replicas; /* Sorted by group; 0 is meta. */
    uint32_t replicas_count;
    const char *map; /* The encoded map, in hex. */
    const struct rescue_log *logs;
    uint32_t logs_count;
    /* All zero below feature level 12. */
    const struct rescue_shard *shards;
    uint32_t shards_count;
    uint32_t last_group; /* The highest id that a group has or had. */
    bool is_resharded;
    uint32_t move_from, move_to; /* The groups of the current move; 0: none. */
};

enum rescue_action {
    RESCUE_KEEP,     /* The group still has a write quorum. */
    RESCUE_CONTINUE, /* The group continues from one node's log. */
    RESCUE_RECREATE, /* No node has data of the group, so it restarts empty. */
};

/* The decision for a group. A group has one row for each log that continues. */
struct rescue_group {
    uint32_t id;
    enum rescue_action way;
    bool is_whole;                /* No acknowledged write is missing. */
    uint32_t node;                /* The node that continues or recreates the group. */
    const struct rescue_log *log; /* For RESCUE_CONTINUE: that node's log, */
    uint64_t term;                /* a term above all reported terms, */
    struct rescue_voters voters;  /* and the surviving voters. */
};

struct rescue_plan {
    const struct rescue_report *newest; /* The report with the newest map. */
    struct rescue_group *groups;        /* In: capacity for rescue_rows_max() rows. */
    uint32_t groups_count;
    uint64_t rev_least; /* Of rescued groups; 0 if the cluster has never resharded. */
    /* Covers groups that have a log although the newest map lacks them, so that they
     * count as retired. 0 if the cluster has never resharded. */
    uint32_t last_group;
};

/* Returns NULL below feature level 12, and for groups that the map lacks. */
const struct rescue_shard *rescue_shard_find(const struct rescue_report *map,
                                             uint32_t group);

/* Returns the last row of a group, which has its best log, or NULL. */
const struct rescue_group *rescue_group_find(const struct rescue_plan *p, uint32_t id);

/* True if the plan drops this log's replica. */
bool rescue_drops(const struct rescue_plan *p, const struct rescue_log *log);

/* Returns the most rows that a plan for these reports can have. */
uint32_t rescue_rows_max(const struct rescue_report *reports, uint32_t count);

/* Fills in the plan. Returns false if a rescue is unsafe or unnecessary, and writes the
 * reason and remedy to `why`, which has RESCUE_WHY_BYTES. */
KV_MUST_CHECK bool rescue_decide(const struct rescue_report *reports, uint32_t count,
                                 const uint32_t *lost, uint32_t lost_count,
                                 struct rescue_plan *io, char *why);

#endif
