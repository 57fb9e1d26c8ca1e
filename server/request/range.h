/* server/request/range.h - a range over all groups: parts in parallel, merged in key
 * order.
 *
 * Keys are spread over the groups by hash, so a range asks every group, unless it lies
 * within one {tag}. Each part is a request of its own (FROM_INTERNAL) that the router
 * sends to the group's leader. A part asks for little more than its share; if a group
 * has more in the merged order, it is asked again for twice as much, and so on.
 *
 * If this node's replica serves a part, the part is deferred: its subrequest only waits
 * until the replica is recent enough. When the round has ended, the merge reads the
 * rows from the replicas itself, and reads further where it runs short. A part that
 * cannot be read at that moment gets an ordinary subrequest (group_range_read()).
 *
 * A group returns only the key of a large value at first. Further rounds fetch the
 * values that belong to the page, so memory does not grow with the number of groups.
 *
 * A linearizable page is one point in time (server/txn/atomic_read.h). Each group names
 * the lowest key that has changed or is locked, and the range starts over if such a key
 * lies within the page. It also does if slots change their group meanwhile (fanout.h).
 *
 * A group with many hidden rows may return no items but a resume key. The merged page
 * ends at that key, and so may be empty although `more` is set.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REQUEST_RANGE_H
#define KV_SERVER_REQUEST_RANGE_H

#include "server/node.h"
#include "server/request/verdict.h"

/* memory_bytes_max  over the items that all ranges hold while they are merged; a new
 *                   range gets BUSY above it. 0 or KV_ENOMEM. */
KV_MUST_CHECK int ranges_new(struct node *n, size_t memory_bytes_max,
                             struct ranges **out);
/* All parts must have ended. */
void ranges_free(struct ranges *rs);

/* Takes a decoded kv.range or lock.list of a client. */
void range_submit(struct node *n, struct request *req);

/* In a cluster with one group that has never resharded, the client's request itself
 * goes to that group. Call this before such a request gets the group's reply. If a
 * resharding job has started since, it submits the request again. No move begins until
 * every node knows of the job, so the reply is complete otherwise. Any other request
 * passes. `req` must be in no list. */
KV_MUST_CHECK enum request_verdict range_resubmit(struct node *n, struct request *req);

/* Ranges under way. */
uint32_t ranges_count(const struct ranges *rs);
/* Part of node_check(). */
void ranges_check(const struct node *n, bool is_quiet);

/* A page ends with the item that reaches so many bytes of keys and values. */
static inline size_t range_bytes_max(const struct rpc_options *o)
{
    return o->limit_bytes != 0
               ? KV_MIN((size_t)o->limit_bytes, (size_t)KV_RANGE_BYTES_MAX)
               : KV_RANGE_BYTES_MAX;
}

/* Where a range goes on behind its last key: it and a NUL, in `a`. 0, KV_ENOMEM. */
static inline int range_next(struct arena *a, struct kv_bytes last,
                             struct kv_bytes *out)
{
    uint8_t *next = arena_alloc(a, last.len + 1);

    if (next == NULL) {
        return KV_ENOMEM;
    }
    memcpy(next, last.data, last.len);
    next[last.len] = 0;
    *out = kv_bytes(next, last.len + 1);
    return 0;
}

#endif
