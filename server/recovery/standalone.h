/* server/recovery/standalone.h - keeps a node that bootstraps alone from standing in
 * for a member of another cluster.
 *
 * The first node of a cluster that has grown still has the flags of a single node, so
 * it would bootstrap again after losing its disk. Only the other members can tell: they
 * dial its address and ask for its id. Such a dial is a *claim*.
 *
 *   empty ──no claim during config.alone_wait_ms──► serves ──claim──► displaced
 *     └──claim──► blank (bootstrap.h)                  ▲                 │
 *                                                      └──--standalone───┘
 *
 * A displaced node keeps its data, but looks like a blank node to clients. A claim
 * takes effect at once and is then stored, so that a restart does not undo it while the
 * claimant is down. Any node that may open a link can claim; with TLS it needs a node
 * certificate that this node accepts.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_RECOVERY_STANDALONE_H
#define KV_SERVER_RECOVERY_STANDALONE_H

#include "rpc/peer/peer.h"
#include "server/node.h"

struct standalone_facts {
    bool is_formed;      /* The node has stored a cluster id. */
    bool has_peer_flags; /* It has --join, or other nodes in --initial-cluster. */
    bool has_had_peers;  /* Its cluster has or had another member. */
    bool is_restored;    /* kvctl restore has finished in its cluster. */
    bool is_confirmed;   /* By standalone_confirm(). */
    bool is_map_current; /* Otherwise the log may still add a member or a restore. */
    bool was_accepted;   /* The claim has had an effect before. */
};

enum standalone_verdict {
    STANDALONE_IGNORE,
    STANDALONE_UNDECIDED, /* Until the map is current. */
    STANDALONE_BLANK,     /* Wait for kvctl node replace. */
    STANDALONE_DISPLACED, /* Stop serving. */
};

/* Decides what a claim does to a node. */
enum standalone_verdict standalone_decide(const struct standalone_facts *facts);

/* Returns true if a node with these settings and an empty data directory bootstraps a
 * cluster by itself. */
static inline bool standalone_would_bootstrap(const struct node_config *c)
{
    return c->join == 0 && c->nodes_count == 1 && !c->never_bootstraps;
}

/* Loads the stored claim or confirmation. Returns 0, KV_EFORMAT or an error of the
 * store. */
KV_MUST_CHECK int standalone_load(struct node *n);
/* Reports a HELLO on a link that a node with a cluster id has dialed. */
void standalone_dialed(struct node *n, const struct peer_head *hello);
/* Acts on a claim and stores it. Returns true if the node must not bootstrap. */
bool standalone_flush(struct node *n);
/* Returns true while a node that would bootstrap alone still waits for a claim. */
bool standalone_is_listening(const struct node *n);

/* Confirms that a stopped node belongs to a cluster of its own, so that no claim has an
 * effect. Returns 0 or an error of the store. */
KV_MUST_CHECK int standalone_confirm(struct store *s);
bool standalone_is_confirmed(const struct node *n);

#endif
