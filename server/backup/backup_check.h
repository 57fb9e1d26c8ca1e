/* server/backup/backup_check.h - cluster.check_rows, by which a backup verifies the
 * replicas that it has read.
 *
 * A lost disk write leaves stale rows with valid checksums. They show once the page has
 * left the page cache, and contradict the group's sums from then on, until a snapshot
 * replaces all rows. What a client has read from a replica was therefore right if
 *
 *   1. the replica passes a check (server/upkeep.h) begun after the last read, and
 *   2. it has had the same rows since before the first read.
 *
 * Only the client knows which replicas have answered it, so it names a node and groups.
 * The node keeps nothing for the client. It answers at once, with a ticket until the
 * checks have passed, and with the time for which it has had the rows. The client
 * compares that with its own clock when the reply arrives, so a delay is never unsafe.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_BACKUP_BACKUP_CHECK_H
#define KV_SERVER_BACKUP_BACKUP_CHECK_H

#include "server/request/request.h"

/* Completes a cluster.check_rows, or passes it to the node that it names. */
void backup_check_submit(struct node *n, struct request *req);

#endif
