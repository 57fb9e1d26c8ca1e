/* rpc/admin/fault_tolerance.h - computes how many more nodes or zones may fail.
 *
 * A group is available while one voter reaches a write quorum: the larger of W and a
 * majority, in both halves of a joint configuration. A link counts only if both nodes
 * report it up. A replica does not count if its node sent no diagnostics, is full, hung
 * or stopping, or if the replica lags, is damaged or is suspected of a rollback.
 * Missing information therefore lowers the result. An indirect link counts only while
 * no further node fails, because that may be the node which carries it. So does an
 * impaired link, because requests fail if a quorum depends on it.
 *
 * Threads:  any. */
#ifndef KV_RPC_ADMIN_FAULT_TOLERANCE_H
#define KV_RPC_ADMIN_FAULT_TOLERANCE_H

#include "rpc/admin/diagnostics.h"

enum {
    FAULT_TOLERANCE_BEHIND_ENTRIES = 10000,
    FAULT_TOLERANCE_BEHIND_MS = 5000,
    FAULT_TOLERANCE_NODES_MAX = 4, /* Search limit; seven voters can lose only three. */
};

/* A tolerance of -1 means that a group already lacks a quorum. */
struct fault_tolerance {
    bool is_known;  /* False, and all else 0, if a voter's kvd is too old to report. */
    int32_t nodes;  /* All groups survive the loss of any this many nodes. */
    uint32_t group; /* The first group that limits `nodes`; 0 is `meta`. */
    int32_t nodes_whole; /* The value of `nodes` if all nodes were healthy. */
    bool has_zones;      /* The map has at least two zones. */
    int32_t zones;       /* Like `nodes`. A node without a zone is its own zone. */
    uint32_t zones_group;
};

/* Computes the fault tolerance, treating node `without` as down unless it is 0. */
struct fault_tolerance fault_tolerance_find(const struct diag_report *r,
                                            uint64_t without);

/* Returns the most up-to-date replica of a group: by commit index, then leadership,
 * then term. Returns NULL if no node reported a replica. */
const struct diag_replica *fault_tolerance_view(const struct diag_report *r,
                                                uint64_t group);

/* Returns the leader with the highest term, or 0. The leader must either report that it
 * leads, or have sent no diagnostics and be named by a follower that reaches it. */
uint64_t fault_tolerance_leader(const struct diag_report *r, uint64_t group);

/* Returns how many entries are committed in `view` but not applied by `of`. */
uint64_t fault_tolerance_behind(const struct diag_replica *view,
                                const struct diag_replica *of);

/* Returns true if `of` is FAULT_TOLERANCE_BEHIND_ENTRIES behind, or is behind at all
 * and its state is older than `ms` or of unknown age. */
bool fault_tolerance_lags(const struct diag_replica *view,
                          const struct diag_replica *of, uint64_t ms);

/* Returns true if the node is a voter in either half of the configuration. */
static inline bool fault_tolerance_votes(const struct diag_replica *view, uint64_t node)
{
    return diag_ids_have(view->voters, node) || diag_ids_have(view->voters_old, node);
}

#endif
