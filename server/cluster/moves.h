/* server/cluster/moves.h - schedules replica moves, tracks their progress and diagnoses
 * stuck ones.
 *
 *   waiting ──scheduled──► copying ──caught up──► voting ──► complete
 *
 * A move has no stored record: it is any group whose voters differ from the map. The
 * group's leader measures the progress and broadcasts it (status_broadcast.h), so that
 * any node can report it.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CLUSTER_MOVES_H
#define KV_SERVER_CLUSTER_MOVES_H

#include "rpc/msg.h"
#include "rpc/peer/peer.h"
#include "server/cluster/desired_config.h"
#include "server/node.h"

enum {
    MOVES_AT_A_TIME = 2,                 /* Concurrent copies to one node. */
    MOVES_SMALL_BYTES = 8 * 1024 * 1024, /* Smaller groups are not limited. */
    MOVES_STUCK_MS = 10 * 1000,          /* Without progress, if a cause is known. */
    MOVES_SLOW_MS = 60 * 1000, /* Otherwise; creating a snapshot takes time. */
    MOVES_WHY_BYTES = 128,
};

/* X(name, word) */
#define MOVE_STATE_MAP(X)      \
    X(MOVE_WAITING, "waiting") \
    X(MOVE_COPYING, "copying") \
    X(MOVE_VOTING, "voting")   \
    X(MOVE_STUCK, "stuck")

enum moves_state {
#define MOVE_STATE_ENUM(name, word) name,
    MOVE_STATE_MAP(MOVE_STATE_ENUM)
#undef MOVE_STATE_ENUM
    MOVE_STATES_COUNT,
};

struct move {
    enum moves_state state;
    struct rpc_move told; /* `why` points into this struct. */
    char why[MOVES_WHY_BYTES];
};

/* ---- at a group's leader ---- */

/* Updates the progress of the group's move. Returns false if the move must wait for
 * other copies. */
KV_MUST_CHECK bool moves_update(struct node *n, group_id group,
                                const struct desired_config *desired);
/* Adds the progress to the group's status. */
void moves_status_fill(const struct node *n, group_id group,
                       struct peer_status_group *out);
/* Returns the bytes of keys and values copied by groups while this node led them. */
uint64_t moves_bytes_copied(const struct node *n);

/* ---- at any node ---- */

/* Finds the next move from group *io_group on, and advances *io_group. Returns false if
 * there is none. */
bool moves_next(const struct node *n, group_id *io_group, struct move *out);
/* Counts the desired replicas of data groups that are not yet voters on their assigned
 * nodes. */
uint32_t moves_replicas_missing(const struct node *n);
/* Describes a known problem of a node and its remedy, to follow "node N ". Returns NULL
 * if there is none. */
const char *moves_node_trouble(const struct node *n, uint32_t node);
const char *moves_state_word(enum moves_state state);

#endif
