/* server/group/group_snapshot.h - makes, receives and installs snapshots.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_GROUP_GROUP_SNAPSHOT_H
#define KV_SERVER_GROUP_GROUP_SNAPSHOT_H

#include "server/group/group_internal.h"

/* Takes over what an update of the Raft core says about snapshots. */
void group_snapshot_note(struct group *g, const struct raft_update *up);
/* Handles a finished disk job of a snapshot. */
void group_snapshot_job(struct group *g, struct disk_job *job);
/* Call when log writes have become durable; an installation may wait for one. */
void group_snapshot_written(struct group *g);
/* True if no snapshot is being written, received or installed. */
bool group_snapshot_is_idle(const struct group *g);
/* True if the core wants a snapshot, and none exists or is being written. */
bool group_snapshot_is_missing(const struct group *g);
/* Returns the index at which, or after which, the snapshot for followers ends;
 * UINT64_MAX if there is none. */
raft_index group_snapshot_index(const struct group *g);
/* Returns the size of the latest snapshot that was made for followers, or 0. */
uint64_t group_snapshot_bytes(const struct group *g);

#endif
