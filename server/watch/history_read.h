/* server/watch/history_read.h - kv.history, which reads the watch history in pages.
 *
 * A request names a group, a node and a position, and gets what that node's replica
 * retains after the position (rpc/history_page.h). The node keeps nothing between
 * pages. The client chooses the replicas and merges the groups.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_WATCH_HISTORY_READ_H
#define KV_SERVER_WATCH_HISTORY_READ_H

#include "server/node.h"

enum {
    HISTORY_READS_MAX = 16, /* Pages that a node fills at a time; more get BUSY. */
};

/* Takes a kv.history, or passes it to the node that it names. */
void history_read_submit(struct node *n, struct request *req);
/* Continues the pages at the end of an event loop iteration. Returns true if it has
 * completed one. Call it after watches_flush(), so that watches get the disk first. */
bool history_reads_flush(struct node *n);
/* Completes all requests with an error. */
void history_reads_close(struct node *n);

#endif
