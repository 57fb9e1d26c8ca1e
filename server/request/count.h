/* server/request/count.h - kv.count: the number of keys in a range, over all groups.
 *
 * Each group counts a bounded number of keys per step and returns only numbers. A step
 * is atomic and has the request's consistency level. Keys that are written or deleted
 * between two steps may or may not be counted. The count starts over if slots change
 * their group meanwhile (fanout.h).
 *
 * With the option `partial`, the groups advance in rounds, and none gets more than two
 * steps ahead of the others. When its time is up, the count settles on the lowest key
 * that all groups have reached: the others count again from their last position below
 * it. The client continues from that key, which is valid under any layout of groups.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_REQUEST_COUNT_H
#define KV_SERVER_REQUEST_COUNT_H

#include "server/node.h"

/* Executes and completes a client's decoded kv.count. */
void count_submit(struct node *n, struct request *req);

#endif
