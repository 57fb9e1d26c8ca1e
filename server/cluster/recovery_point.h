/* server/cluster/recovery_point.h - the newest recovery point of a continuous backup.
 *
 * The backup reports each point to one node (cluster.point). Nodes exchange the record
 * in their STATUS frames and store it as a note, so a report costs no log entry. The
 * record is used only for monitoring.
 *
 * Records are ordered by a hybrid logical clock instead of the time of the point, so a
 * time from a wrong clock does not block later reports.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CLUSTER_RECOVERY_POINT_H
#define KV_SERVER_CLUSTER_RECOVERY_POINT_H

#include "rpc/peer/peer.h"
#include "server/node.h"

enum {
    RECOVERY_POINT_SAVE_MS = 10 * 60 * 1000, /* Between writes of a newer time. */
    RECOVERY_POINT_FULL_MS = 30 * 1000,      /* Retry interval on a full disk. */
};

/* Loads the stored record, unless it is damaged or belongs to another cluster. */
void recovery_point_load(struct node *n);

/* Records a client's report. An `every_ms` of 0 ends the monitoring and ignores
 * `at_ms`. DIAG_POINT_NONE_MS withdraws the recorded point. Returns false if this
 * point or a later one is already recorded. */
bool recovery_point_report(struct node *n, uint64_t at_ms, uint32_t every_ms);

/* Returns the record to send to other nodes. */
struct peer_status_point recovery_point_record(const struct node *n);
/* Adopts another node's record if it is newer. */
void recovery_point_merge(struct node *n, struct peer_status_point record);

/* Returns the Unix time of the newest point, or 0. A time in the future is replaced by
 * the time at which this node noticed it, so that it cannot hide a stopped backup. */
uint64_t recovery_point_at_ms(const struct node *n);
/* Returns the interval between points, or 0 if they are not monitored. */
uint32_t recovery_point_every_ms(const struct node *n);

#endif
