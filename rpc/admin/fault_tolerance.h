/* rpc/admin/fault_tolerance.h - how many more nodes a cluster can lose, found by
 * trying.
 *
 * A group goes on while one of its voters hears enough of them: the higher of W and the
 * majority, in both halves of a joint configuration. Two hear each other if both say
 * so. A replica does not count if its node gave no facts, is full or stops, or if it
 * lags, is damaged or in doubt. So what is not known makes the number lower.
 *
 * Threads:  any. */
#ifndef KV_RPC_ADMIN_FAULT_TOLERANCE_H
#define KV_RPC_ADMIN_FAULT_TOLERANCE_H

#include "rpc/admin/diagnostics.h"

enum {
    FAULT_TOLERANCE_BEHIND_ENTRIES = 10000,
    FAULT_TOLERANCE_BEHIND_MS = 5000,
    FAULT_TOLERANCE_NODES_MAX = 4, /* More is not tried: seven voters can lose three. */
};

/* -1: a group lacks voters already. */
struct fault_tolerance {
    bool is_known;       /* False: a voter's kvd is too old to say. The rest is 0. */
    int32_t nodes;       /* Any so many may fail, and all groups go on. */
    uint32_t group;      /* The first that allows no more; 0: `meta`. */
    int32_t nodes_whole; /* The same if all were up and well. */
    bool has_zones;      /* The map names at least two. */
    int32_t zones;       /* A node without one is a zone of its own. */
    uint32_t zones_group;
};

/* without: a node that is taken to be down; 0: none. */
struct fault_tolerance fault_tolerance_find(const struct diag_report *r,
                                            uint64_t without);

/* The replica that knows most of a group: the highest commit, then its leader, then the
 * highest term. NULL: no node that gave facts has one. */
const struct diag_replica *fault_tolerance_view(const struct diag_report *r,
                                                uint64_t group);

/* The node that says itself that it leads the group in the highest term, or that has
 * given no facts and is followed by one that hears it; 0: none. */
uint64_t fault_tolerance_leader(const struct diag_report *r, uint64_t group);

/* Entries that are committed in `view` and that the replica has not applied. */
uint64_t fault_tolerance_behind(const struct diag_replica *view,
                                const struct diag_replica *of);

/* Is it FAULT_TOLERANCE_BEHIND_ENTRIES behind, or behind at all with a state older than
 * `ms`? */
bool fault_tolerance_lags(const struct diag_replica *view,
                          const struct diag_replica *of, uint64_t ms);

/* Does the node vote in one of the halves? */
static inline bool fault_tolerance_votes(const struct diag_replica *view, uint64_t node)
{
    return diag_ids_have(view->voters, node) || diag_ids_have(view->voters_old, node);
}

#endif
