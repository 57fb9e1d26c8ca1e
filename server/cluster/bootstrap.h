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
KV_MUST_CHECK int forming_new(const struct node *n, struct forming **out);
void forming_free(struct forming *f);

/* A formed node runs at once, another one begins to form. 0 or errors of
 * cluster_map_start. */
KV_MUST_CHECK int forming_start(struct node *n);

/* Cluster id: the stored one, before that the founding one. */
uint64_t forming_cluster(const struct node *n);
/* The same for clients: 0 until the cluster is formed. */
uint64_t forming_cluster_told(const struct node *n);
/* The id by which nodes find each other: what a configuration makes of ids, addresses,
 * groups and replicas. Two clusters can have the same. */
uint64_t forming_founding_id(const struct node_config *c);
/* May a frame with this id come from a node of ours? */
bool forming_is_ours(const struct node *n, uint64_t cluster);
/* A formed node tells the id of its cluster. False: this node has not stored that node,
 * or not this incarnation of it. */
bool forming_told(struct node *n, uint32_t node, uint64_t incarnation,
                  uint64_t cluster);

enum forming_verdict {
    FORMING_KNOWN,    /* This incarnation of the node is stored durably. */
    FORMING_STORING,  /* It will be: peers_identity_stored() follows. */
    FORMING_REPLACED, /* Another incarnation of that node is known: refuse it. */
    FORMING_FOREIGN, /* No node of this cluster. */
};

/* A map came that has this empty data folder in it: the cluster lets it in, in place of
 * one that was lost. False: another node's map, or another folder's. */
bool forming_join(struct node *n, const struct map *map);
/* The other nodes know this node with another data folder: it waits to be let in. */
void forming_replaces(struct node *n);
/* A node of a formed cluster does not know this node as a member. */
void forming_refused(struct node *n, uint32_t by);
/* This node's replica of `meta`, if it was let in; 0: it founded the cluster. */
raft_id forming_replica(const struct node *n);
/* Has a map told this empty folder that it may join? Then others may know it from a
 * newer map before it does. */
bool forming_is_awaited(const struct node *n);
/* Epoch of the map that let it in: older ones, as it meets them in the log of `meta`,
 * do not know it; 0: a founder. */
uint64_t forming_epoch(const struct node *n);

/* Does this empty folder wait until an operator lets it in? */
bool forming_is_blank(const struct node *n);

/* A node said hello. */
enum forming_verdict forming_met(struct node *n, uint32_t node, uint64_t incarnation);

/* Is this incarnation stored here since this node formed the cluster? */
bool forming_was_met(const struct node *n, uint32_t node, uint64_t incarnation);

/* Turn end: stores what is to be stored. */
void forming_flush(struct node *n);
uint64_t forming_deadline_ms(const struct node *n);
/* An identity job is done. */
void forming_on_job(struct node *n, struct disk_job *job);

#endif
