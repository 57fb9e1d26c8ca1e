/* server/checkpoint_turns.h - lets nodes that share a group checkpoint one at a time.
 *
 * LMDB gives all pages of a commit to one fsync, which fills the disk's queue and slows
 * the node's log. Clients do not notice that while the other replicas form a quorum.
 *
 * This is Lamport's bakery algorithm. A replica with a due checkpoint takes a ticket
 * above all that its node has seen, and each node sends its lowest ticket in its STATUS
 * frames. The lowest ticket goes first, and node ids break ties.
 *
 * Only latency depends on the order. A peer's ticket expires, and group_store.c limits
 * the wait.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CHECKPOINT_TURNS_H
#define KV_SERVER_CHECKPOINT_TURNS_H

#include "rpc/limits.h"
#include "storage/store.h"

struct checkpoint_peer {
    uint32_t node;
    uint64_t ticket;   /* 0: none. */
    uint64_t until_ms; /* When the ticket expires. */
};

/* Starts zeroed. */
struct checkpoint_turns {
    uint64_t highest;      /* Of all tickets seen. */
    group_id first;        /* Has this node's lowest ticket, if there is one. */
    uint64_t announced_ms; /* By then, the peers know that this node waits. */
    uint64_t tickets[KV_GROUPS_MAX];            /* 0: none. */
    struct checkpoint_peer peers[KV_NODES_MAX]; /* By position (cluster/nodes.h). */
};

/* Returns the ticket that the node announces, or 0. */
static inline uint64_t checkpoint_turns_ticket(const struct checkpoint_turns *t)
{
    return t->tickets[t->first];
}

/* Give a ticket to a group that has none, and remove a group's ticket, if any. Both
 * return true if checkpoint_turns_ticket() has changed. */
bool checkpoint_turns_enter(struct checkpoint_turns *t, group_id group,
                            uint64_t announced_ms);
bool checkpoint_turns_leave(struct checkpoint_turns *t, group_id group);

void checkpoint_turns_heard(struct checkpoint_turns *t, uint32_t position,
                            struct checkpoint_peer peer);

/* Returns when the turn of a waiting group on node `self` begins if no ticket changes,
 * or UINT64_MAX. */
uint64_t checkpoint_turns_begin_ms(const struct checkpoint_turns *t, uint32_t self,
                                   group_id group);

#endif
