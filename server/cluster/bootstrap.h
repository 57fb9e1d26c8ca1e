/* server/cluster/bootstrap.h - establishes the initial members and the cluster id, or
 * joins a cluster.
 *
 *   new data directory ──► store the incarnation of every initial node, and wait until
 *   each has stored ours ──► store the cluster id, a hash of all incarnations ──►
 *   NODE_RUNNING (continued in cluster_map.h)
 *
 * A node that loses its data directory loses its votes and acknowledgments. It returns
 * with a new incarnation, which is detected because every node that ever counted its
 * votes has stored the original one.
 *
 * Such a blank node waits until an operator admits it (change.h). The other nodes then
 * recognize it by the cluster map, and send it that map:
 *
 *   rejected by all ──► waiting ──map with this incarnation──► store the replica id,
 *   then the cluster id ──► NODE_RUNNING
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CLUSTER_BOOTSTRAP_H
#define KV_SERVER_CLUSTER_BOOTSTRAP_H

#include "server/node.h"

/* Returns 0, KV_ENOMEM, KV_EFORMAT or an error of the store. */
KV_MUST_CHECK int bootstrap_new(const struct node *n, struct bootstrap **out);
void bootstrap_free(struct bootstrap *f);

/* Starts a node that has a cluster id, or begins the bootstrap. Returns 0 or an error
 * of cluster_map_start(). */
KV_MUST_CHECK int bootstrap_start(struct node *n);

/* Returns the stored cluster id, or the initial id during bootstrap. */
uint64_t bootstrap_cluster(const struct node *n);
/* Returns the cluster id to report to clients, which is 0 during bootstrap and while
 * the node is displaced (standalone.h). */
uint64_t bootstrap_cluster_for_clients(const struct node *n);
/* Returns the initial id, by which nodes recognize each other during bootstrap: a hash
 * of the configured node ids, addresses, groups and replicas. It is not unique to a
 * cluster. */
uint64_t bootstrap_initial_id(const struct node_config *c);
/* Gives a stopped node the cluster id of the clone called `name`, which depends only on
 * that name, and declares a rollback (rollback_detect.h). Returns 0, KV_ENOTFOUND if
 * the node has never been in a cluster, or an error of the store. */
KV_MUST_CHECK int bootstrap_clone(struct store *s, const char *name, uint64_t ticket,
                                  uint64_t *out_id);
/* Returns true if a frame with this cluster id may come from a node of this cluster. */
bool bootstrap_is_ours(const struct node *n, uint64_t cluster);
/* Records the cluster id reported by a node that has completed its bootstrap. Returns
 * false, and ignores the id, unless that incarnation of the node is stored here. */
bool bootstrap_cluster_reported(struct node *n, uint32_t node, uint64_t incarnation,
                                uint64_t cluster);

enum bootstrap_verdict {
    BOOTSTRAP_KNOWN,    /* This incarnation of the node is stored durably. */
    BOOTSTRAP_STORING,  /* Not durable yet; peers_identity_stored() follows. */
    BOOTSTRAP_REPLACED, /* Another incarnation of the node is known; reject this one. */
    BOOTSTRAP_FOREIGN,  /* Not a member of this cluster. */
};

/* Processes a map received before this node has a cluster id. Returns true if the map
 * admits this data directory and the node begins to store its membership. */
bool bootstrap_join(struct node *n, const struct map *map);
/* Reports that the other nodes know this node with another data directory, so that it
 * must wait to be admitted. */
void bootstrap_replaces(struct node *n);
/* Reports that node `by` of an existing cluster rejected this node as a non-member. */
void bootstrap_refused(struct node *n, uint32_t by);
/* Returns this node's replica id in `meta` if it was admitted later, or 0 for an
 * initial node. */
raft_id bootstrap_replica(const struct node *n);
/* After the node's notes were lost: takes that id from the map, which must be known.
 * Returns true once it is durable. */
bool bootstrap_replica_ensure(struct node *n);
/* Returns true if a map has listed this blank node as joining. Other nodes may then
 * receive the map that admits it before it does. */
bool bootstrap_is_awaited(const struct node *n);
/* Returns the epoch of the map that admitted this node, or 0 for an initial node. Older
 * maps in the log of `meta` do not contain the node and must be skipped. */
uint64_t bootstrap_epoch(const struct node *n);

/* Returns true if this node has an empty data directory and waits to be admitted. */
bool bootstrap_is_blank(const struct node *n);

/* Classifies the sender of a HELLO. During bootstrap, schedules storing a new
 * incarnation. */
enum bootstrap_verdict bootstrap_met(struct node *n, uint32_t node,
                                     uint64_t incarnation);

/* Returns true if this is an initial node and it stored that incarnation during
 * bootstrap. */
bool bootstrap_was_met(const struct node *n, uint32_t node, uint64_t incarnation);

/* Submits pending writes at the end of an event loop iteration. */
void bootstrap_flush(struct node *n);
/* Completes a DISK_IDENTITY job. */
void bootstrap_on_job(struct node *n, struct disk_job *job);

#endif
