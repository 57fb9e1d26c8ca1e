/* rpc/peer/peer_time.h - the body of TIME, with which nodes read each other's group
 * times (server/peer/peers_time.c).
 *
 *   [asked_ms, asked_us, is_reply, [[group, time_ms, origin, index, term, leads]...]]
 *
 * A request has no groups. Its reply repeats the first two fields.
 *
 * Threads:  a decoder has one owner at a time.
 */
#ifndef KV_RPC_PEER_PEER_TIME_H
#define KV_RPC_PEER_PEER_TIME_H

#include "rpc/peer/peer.h"

/* The clock of one of the sender's replicas. */
struct peer_time_group {
    uint32_t group;
    uint64_t time_ms;
    raft_term origin;     /* As in struct clock. */
    struct raft_pos last; /* The end of its log. */
    bool leads;
};

struct peer_time {
    uint64_t asked_ms, asked_us; /* The two monotonic clocks of the node that asks. */
    bool is_reply;
    uint32_t groups_count; /* Up to KV_GROUPS_MAX. */
    struct peer_time_group *groups;
};

void peer_time_encode(struct buf *b, const struct peer_time *t);
/* The groups lie in `arena`. Returns 0, KV_EPROTO, KV_ETOOLARGE or KV_ENOMEM. */
KV_MUST_CHECK int peer_time_decode(struct rpc_decoder *d, struct kv_bytes body,
                                   struct arena *arena, struct peer_time *out);

#endif
