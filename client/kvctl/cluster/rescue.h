/* client/kvctl/cluster/rescue.h - what becomes of groups whose majority is lost: the
 * decision.
 *
 * Each node that is left has a report (kvd --report). The newest map of all says which
 * replicas count; two that were replaced are no majority. A group that has a majority,
 * and as many replicas as its writes need (W), is left alone. Of another one the log
 * with the highest (term, index) goes on: it has everything that was committed and that
 * any node that is left knows of. Where others could elect a leader without that log,
 * as only W is missed, theirs go on as well, in lower terms: then every majority has
 * all that was acknowledged.
 *
 * Threads:  any; pure. Lists and texts belong to the caller. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_RESCUE_H
#define KV_CLIENT_KVCTL_CLUSTER_RESCUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/check.h"

enum {
    RESCUE_VOTERS_MAX = 16,
    RESCUE_WHY_BYTES = 512,
};

struct rescue_voters {
    uint32_t count;
    uint32_t ids[RESCUE_VOTERS_MAX];
};

struct rescue_log {
    uint32_t group;
    uint32_t w, w_old; /* Replicas that a write needs; 0: the majority. */
    uint64_t term;     /* The newest that this replica has heard of. */
    uint64_t end_index, end_term;
    uint64_t hash;
    uint64_t time_ms; /* Of the last entry. */
    bool is_damaged; /* Committed entries behind the end cannot be read: it can follow a
                       * leader, who has them, but not go on by itself. */
    bool is_dropped; /* The replica was given away: nothing of it is left. */
    struct rescue_voters voters, voters_old;
};

struct rescue_node {
    uint32_t id;
    uint64_t incarnation;
};

struct rescue_replica {
    uint32_t group, replica, node;
};

struct rescue_report {
    const char *name; /* Of the file. */
    uint64_t cluster;
    struct rescue_node self;
    uint64_t epoch; /* Of the map that it knows: */
    const struct rescue_node *nodes;
    uint32_t nodes_count;
    const struct rescue_replica *replicas; /* By group; 0 is meta. */
    uint32_t replicas_count;
    const char *map; /* As hex. */
    const struct rescue_log *logs;
    uint32_t logs_count;
};

enum rescue_way {
    RESCUE_LEAVE, /* It can write. */
    RESCUE_GO_ON, /* From the log of one node. */
    RESCUE_BEGIN, /* Empty: nobody has anything of it. */
};

/* A group, or one of its logs where several go on. */
struct rescue_group {
    uint32_t id;
    enum rescue_way way;
    bool is_whole;                /* GO_ON: nothing that was acknowledged is missing. */
    uint32_t node;                /* GO_ON, BEGIN: which one. */
    const struct rescue_log *log; /* GO_ON: its own. */
    uint64_t term;                /* GO_ON: above all that were reported. */
    struct rescue_voters voters;  /* GO_ON: those that are left. */
};

struct rescue_plan {
    const struct rescue_report *newest; /* The map to go on from. */
    struct rescue_group *groups;        /* [in] Room for all replicas of that map. */
    uint32_t groups_count;
};

/* Decides. why  RESCUE_WHY_BYTES. False: refused, and why says what to do instead. */
KV_MUST_CHECK bool rescue_decide(const struct rescue_report *reports, uint32_t count,
                                 const uint32_t *lost, uint32_t lost_count,
                                 struct rescue_plan *io, char *why);

#endif
