/* server/txn/snapshot_range.h - kv.range with the option snapshot.
 *
 * It runs as a read-only transaction of one range (coordinator.h), which orders it with
 * all other transactions. No key of the range changes in a group between the point at
 * which the transaction takes effect and the revision that the group reports, so those
 * revisions are a watch position for exactly the result.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_TXN_SNAPSHOT_RANGE_H
#define KV_SERVER_TXN_SNAPSHOT_RANGE_H

#include "server/node.h"

/* Takes a client's decoded request, and completes it now or later. */
void snapshot_range_submit(struct node *n, struct request *req);

#endif
