/* server/condition.h - the one description of a node's own condition.
 *
 * Each consumer draws its conclusion from the same facts:
 *
 *                    leadership and balancing     /readyz      kvctl check
 *   disk full        hand over if W have space    ready        disk-full
 *   disk stuck       hand over                    ready        nothing yet
 *   disk hung        hand over                    not ready    disk-hung
 *   replica damaged  the replica steps down       ready        damaged
 *   links impaired   hand over, or be deposed     not ready(*) node-impaired
 *   links recovering hand over, or be deposed     ready        nothing
 *   drained          hand over if another can     ready        drained
 *   not caught up    receives no leadership       not ready    behind
 *
 * (*) Unless a quorum depends on impaired nodes.
 *
 * A node tells its peers whether its disk is full or stuck. The leader of a group
 * learns of damage and lag from Raft.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CONDITION_H
#define KV_SERVER_CONDITION_H

#include "server/node.h"

struct condition {
    bool is_full;     /* Writes other than deletes do not fit. */
    bool is_stuck;    /* A log commit is taking much longer than usual. */
    bool is_hung;     /* It is taking longer than any working disk needs. */
    uint32_t damaged; /* Replicas that wait for a repair, or have halted. */
    /* Replicas that have not caught up since the node started, which means applying a
     * commit index that their leader reported after they were opened (raft/fresh.h).
     * Once all have, this stays 0: later lag, or a replica that moves here, does not
     * count. Neither does a replica that a full disk keeps from catching up. */
    uint32_t behind;
};

/* Takes time in proportion to the number of groups. */
struct condition condition_get(const struct node *n);

/* Returns true unless the disk of this node or peer is known to be full or stuck. */
bool condition_may_lead(const struct node *n, uint32_t node);

/* Returns true if this node or peer should lead only where no other node can, although
 * its disk works: it is impaired or drained. */
bool condition_is_avoided(const struct node *n, uint32_t node);

/* Returns true if this node or peer is impaired, and its links are still failing. */
bool condition_is_impaired(const struct node *n, uint32_t node);

/* How well a node or peer is suited to lead, from worst to best. */
enum condition_fitness {
    CONDITION_BAD_DISK,
    CONDITION_IMPAIRED,
    CONDITION_DRAINED,
    CONDITION_RECOVERING, /* It is impaired only until its hold-down time ends. */
    CONDITION_FIT,
};
enum condition_fitness condition_fitness(const struct node *n, uint32_t node);
/* Returns true if the peer is better suited to lead than this node. Both are judged by
 * the link between them, so that they do not each find the other one better. */
bool condition_is_fitter(const struct node *n, uint32_t peer);

/* Where a write that needs space can be served. */
enum condition_space {
    CONDITION_SPACE_HERE,
    CONDITION_SPACE_ELSEWHERE, /* By another leader: this one must hand over. */
    CONDITION_SPACE_NONE,      /* Full disks leave fewer than W voters. */
};

/* Decides that for a group that this node leads. */
enum condition_space condition_space(const struct node *n, const struct group *g);

/* Tells the peers when the disk's condition changes. Returns true in the one call that
 * finds that the node has caught up. */
bool condition_tick(struct node *n);

#endif
