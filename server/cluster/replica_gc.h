/* server/cluster/replica_gc.h - replicas that the map does not want here any more.
 *
 *   open ──its group follows the map──► closed ──► its rows are dropped
 *
 * Until then it votes, and serves what it is asked. What it promised stays on the disk:
 * term, vote, and how far its log went. So it can come back under its number, and gets
 * its rows by a snapshot. A replica of `meta` keeps its one row: an old map.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_CLUSTER_REPLICA_GC_H
#define KV_SERVER_CLUSTER_REPLICA_GC_H

#include "server/node.h"

struct replica_gc; /* One per node. */

KV_MUST_CHECK int replica_gc_new(struct replica_gc **out);
void replica_gc_free(struct replica_gc *u);

void replica_gc_map_changed(struct node *n);
void replica_gc_tick(struct node *n);
uint64_t replica_gc_deadline_ms(const struct node *n);
void replica_gc_on_job(struct node *n, struct disk_job *job);

/* Its rows are to go first: it must not be opened now. */
bool replica_gc_is_going(const struct node *n, group_id group);

#endif
