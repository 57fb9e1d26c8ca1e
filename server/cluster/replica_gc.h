/* server/cluster/replica_gc.h - deletes the local replicas that the map has moved
 * elsewhere.
 *
 *   open ──the group matches the map──► closed ──► rows deleted
 *
 * A replica votes and serves requests until it is closed. Its term, vote and last log
 * position stay on disk, so it can later return under the same replica id and receive a
 * snapshot. A replica of `meta` is closed but keeps its rows.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CLUSTER_REPLICA_GC_H
#define KV_SERVER_CLUSTER_REPLICA_GC_H

#include "server/node.h"

void replica_gc_map_changed(struct node *n);
void replica_gc_on_job(struct node *n, struct disk_job *job);

/* Closes a replica, deletes its log and state, and opens it again with its term and
 * vote. Returns false if the replica cannot be closed yet. */
bool replica_gc_clear(struct node *n, group_id group);

/* Returns true while the group's rows are being deleted; it must not be opened then. */
bool replica_gc_is_deleting(const struct node *n, group_id group);

#endif
