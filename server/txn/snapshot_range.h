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

#include "server/request/request.h"

/* The range [begin, end), or the key `begin`. */
struct snapshot_keys {
    struct kv_bytes begin, end;
    bool is_key;
};

/* Takes a client's decoded request, and completes it now or later. */
void snapshot_range_submit(struct node *n, struct request *req);
/* Runs one snapshot of up to KV_TXN_WIDE_RANGES_MAX `keys` that reads no rows, so that
 * its cost depends only on the number of groups. `done` gets the token in its reply,
 * and is called as in subrequest_group(). The snapshot has the fences of `options`,
 * which may be NULL. */
void snapshot_token_submit(struct node *n, const struct snapshot_keys *keys,
                           uint32_t count, const struct rpc_options *options,
                           uint64_t deadline_ms, request_done *done, void *owner);

#endif
