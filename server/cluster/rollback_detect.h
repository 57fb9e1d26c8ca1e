/* server/cluster/rollback_detect.h - is this data folder the newest that this node ever
 * had?
 *
 * A folder that was copied, or put back out of a backup, may lack votes and
 * acknowledgements that were given since. The node notes where its folder lies
 * (storage/store.h: place); if that changes, its replicas are in doubt
 * (raft/rollback.h). They stay so, over restarts, until all of them have heard every
 * other voter:
 *
 *   same place ───────────────────────────────────────────────────────────► trusted
 *   another place, or still in doubt ──► doubtful ──all have caught up────► trusted
 *                                           └──────────--trust-data───────┘
 *
 * If an older copy is put back in the same place, as with the snapshot of a virtual
 * machine, only the other nodes can tell. Each notes the newest start of every other
 * node, and tells a node that starts again with a number that was used.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CLUSTER_ROLLBACK_DETECT_H
#define KV_SERVER_CLUSTER_ROLLBACK_DETECT_H

#include "server/node.h"

struct rollback_detect; /* One per node. */

/* Reads the note: before any group is opened. 0, KV_ENOMEM. */
KV_MUST_CHECK int rollback_detect_new(struct node *n, struct rollback_detect **out);
void rollback_detect_free(struct rollback_detect *f);
/* The same of a stopped node's folder: would it be in doubt? */
bool rollback_detect_would_suspect(struct store *s);

/* A nonce for this process: the number of its start, and chance behind that. */
uint64_t rollback_detect_nonce(const struct node *n, uint64_t chance);
/* Another node has started, with this nonce. False: its folder had come further before,
 * so it is an older copy. */
bool rollback_detect_start_seen(struct node *n, uint32_t node, uint64_t nonce);
/* That node has noted it: from now on this start counts. */
void rollback_detect_start_known(struct node *n, uint32_t node, uint64_t nonce);
/* Another node says the same of this one. */
void rollback_detect_is_older(struct node *n);

/* The doubt is on the disk, or the operator trusts the data: no other node needs to
 * tell this one that its folder is an older copy. */
bool rollback_detect_is_stored(const struct node *n);

/* May promises of this node be missing in its folder? */
bool rollback_detect_is_suspected(const struct node *n);
void rollback_detect_tick(struct node *n);
uint64_t rollback_detect_deadline_ms(const struct node *n);

#endif
