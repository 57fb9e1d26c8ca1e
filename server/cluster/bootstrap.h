/* server/cluster/bootstrap.h - forming the cluster: who belongs to it, and its id.
 *
 *   new directory ──► every initial node's incarnation is stored here, and each has
 *   confirmed that it stored ours ──► the cluster id, which all of them make out of all
 *   incarnations, is stored ──► NODE_RUNNING: cluster_map.h goes on
 *
 * Why so: a node that lost its directory has lost its votes and acks. It comes back
 * with another incarnation, and every node that ever counted its votes knows the first.
 *
 * An empty directory in place of a lost one waits until an operator lets it in
 * (change.h). Then the others know it by the cluster map, and send it that:
 *
 *   refused by all ──► waiting ──map with this incarnation──► its replica's number,
 *   then the cluster id are stored ──► NODE_RUNNING
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_CLUSTER_BOOTSTRAP_H
#define KV_SERVER_CLUSTER_BOOTSTRAP_H

#include "server/node.h"

/* 0 or KV_ENOMEM. */
KV_MUST_CHECK int bootstrap_new(const struct node *n, struct bootstrap **out);
void bootstrap_free(struct bootstrap *f);

/* A formed node runs at once, another one begins to form. 0 or errors of
 * cluster_map_start. */
KV_MUST_CHECK int bootstrap_start(struct node *n);

/* Cluster id: the stored one, before that the founding one. */
uint64_t bootstrap_cluster(const struct node *n);
/* The same for clients: 0 until the cluster is formed. */
uint64_t bootstrap_cluster_told(const struct node *n);
/* The id by which nodes find each other: what a configuration makes of ids, addresses,
 * groups and replicas. Two clusters can have the same. */
uint64_t bootstrap_initial_id(const struct node_config *c);
/* May a frame with this id come from a node of ours? */
bool bootstrap_is_ours(const struct node *n, uint64_t cluster);
/* A formed node tells the id of its cluster. False: this node has not stored that node,
 * or not this incarnation of it. */
bool bootstrap_told(struct node *n, uint32_t node, uint64_t incarnation,
                    uint64_t cluster);

enum bootstrap_verdict {
    BOOTSTRAP_KNOWN,    /* This incarnation of the node is stored durably. */
    BOOTSTRAP_STORING,  /* It will be: peers_identity_stored() follows. */
    BOOTSTRAP_REPLACED, /* Another incarnation of that node is known: refuse it. */
    BOOTSTRAP_FOREIGN,  /* No node of this cluster. */
};

/* A map came that has this empty data folder in it: the cluster lets it in, in place of
 * one that was lost. False: another node's map, or another folder's. */
bool bootstrap_join(struct node *n, const struct map *map);
/* The other nodes know this node with another data folder: it waits to be let in. */
void bootstrap_replaces(struct node *n);
/* A node of a formed cluster does not know this node as a member. */
void bootstrap_refused(struct node *n, uint32_t by);
/* This node's replica of `meta`, if it was let in; 0: it founded the cluster. */
raft_id bootstrap_replica(const struct node *n);
/* Has a map told this empty folder that it may join? Then others may know it from a
 * newer map before it does. */
bool bootstrap_is_awaited(const struct node *n);
/* Epoch of the map that let it in: older ones, as it meets them in the log of `meta`,
 * do not know it; 0: a founder. */
uint64_t bootstrap_epoch(const struct node *n);

/* Does this empty folder wait until an operator lets it in? */
bool bootstrap_is_blank(const struct node *n);

/* A node said hello. */
enum bootstrap_verdict bootstrap_met(struct node *n, uint32_t node,
                                     uint64_t incarnation);

/* Is this incarnation stored here since this node formed the cluster? */
bool bootstrap_was_met(const struct node *n, uint32_t node, uint64_t incarnation);

/* Turn end: stores what is to be stored. */
void bootstrap_flush(struct node *n);
uint64_t bootstrap_deadline_ms(const struct node *n);
/* An identity job is done. */
void bootstrap_on_job(struct node *n, struct disk_job *job);

#endif
