/* server/cluster/moves.h - replicas on their way: whose turn it is, how far each is,
 * and why one is stuck.
 *
 *   waiting ──its turn──► copying ──has caught up──► voting ──► no move any more
 *
 * A move is a group whose voters are not those that the map wants; nothing else is kept
 * of it. Its leader measures it, status_broadcast.h brings that to all, and any node
 * can tell.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CLUSTER_MOVES_H
#define KV_SERVER_CLUSTER_MOVES_H

#include "rpc/msg.h"
#include "rpc/peer/peer.h"
#include "server/cluster/desired_config.h"
#include "server/node.h"

enum {
    MOVES_AT_A_TIME = 2,                 /* Copies to one node; */
    MOVES_SMALL_BYTES = 8 * 1024 * 1024, /* smaller groups do not count. */
    MOVES_STUCK_MS = 10 * 1000,          /* Without getting on, for a known cause; */
    MOVES_SLOW_MS = 60 * 1000,           /* for none. A snapshot takes time to make. */
    MOVES_WHY_BYTES = 128,
};

/* X(name, word) */
#define MOVE_STATE_MAP(X)      \
    X(MOVE_WAITING, "waiting") \
    X(MOVE_COPYING, "copying") \
    X(MOVE_VOTING, "voting")   \
    X(MOVE_STUCK, "stuck")

enum move_state {
#define MOVE_STATE_ENUM(name, word) name,
    MOVE_STATE_MAP(MOVE_STATE_ENUM)
#undef MOVE_STATE_ENUM
    MOVE_STATES_COUNT,
};

struct move {
    enum move_state state;
    struct rpc_move told; /* `why` points into this struct. */
    char why[MOVES_WHY_BYTES];
};

struct moves; /* One per node. */

KV_MUST_CHECK int moves_new(struct moves **out);
void moves_free(struct moves *m);

/* ---- at a group's leader ---- */

/* Notes how far the group is. False: it is to wait until others are copied. */
KV_MUST_CHECK bool moves_look(struct node *n, group_id group,
                              const struct desired_config *wish);
/* Adds that to its news. */
void moves_tell(const struct node *n, group_id group, struct peer_status_group *out);
/* Of keys and values, by the groups that were led here. */
uint64_t moves_bytes_copied(const struct node *n);

/* ---- at any node ---- */

/* The move of the first group from *io_group on that has one. False: none has. */
bool moves_next(const struct node *n, group_id *io_group, struct move *out);
/* Of the replicas that groups with keys shall have, those that do not vote where they
 * shall. */
uint32_t moves_replicas_missing(const struct node *n);
const char *moves_state_word(enum move_state state);

#endif
