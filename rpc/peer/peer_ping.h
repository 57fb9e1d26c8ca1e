/* rpc/peer/peer_ping.h - the body of PING.
 *
 *   [stamp, is_reply]
 *   [stamp, is_reply, stalled_ms, packets, retransmits,
 *    [[node, bytes_per_s, forbids_loss]...], padding (bin)]
 *
 * The first form only opens a control link.
 *
 * Threads:  a decoder has one owner at a time. */
#ifndef KV_RPC_PEER_PEER_PING_H
#define KV_RPC_PEER_PEER_PING_H

#include "common/base/check.h"
#include "common/util/buf.h"
#include "rpc/msg.h"

enum {
    PEER_PING_LINKS_MAX = 8,
    PEER_PING_PAD_BYTES_MAX = 2000,
};

/* Of the sender's process, toward the receiver. They wrap around. */
struct peer_ping_counters {
    uint32_t stalled_ms; /* Time in which it did not keep up with its input. */
    uint32_t packets, retransmits; /* That it has sent. */
};

/* An impaired link of the sender, and the demand that the link fails. The demand is
 * empty if the link only waits for the end of its hold-down time. */
struct peer_ping_link {
    uint32_t node;
    uint32_t bytes_per_s;
    bool forbids_loss;
};

struct peer_ping {
    uint64_t stamp; /* Chosen by the sender, and returned unchanged in the reply. */
    bool is_reply;
    bool is_extended; /* It has the second form, and so the other fields. */
    struct peer_ping_counters counters;
    uint32_t links_count;
    struct peer_ping_link links[PEER_PING_LINKS_MAX];
    uint32_t pad_bytes;
};

void peer_ping_encode(struct buf *b, const struct peer_ping *ping);
/* Returns 0, KV_EPROTO, KV_ETOOLARGE or KV_ENOMEM. After an error *out is undefined. */
KV_MUST_CHECK int peer_ping_decode(struct rpc_decoder *d, struct kv_bytes body,
                                   struct peer_ping *out);

#endif
