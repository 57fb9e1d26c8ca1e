/* rpc/peer/peer_witness.h - the body of WITNESS, by which replicas compare what their
 * entries read (server/feature/group_witness.h).
 *
 *   WITNESS  [group, verb, first index, count, digests (bin)]
 *
 * A report has a little-endian u32 for each of its entries, which is 0 if the sender
 * has no digest of the entry. A preview has, in little-endian order:
 *
 *   u64 the sender's applied index, u32 its digest of that entry or 0, and a u64 for
 *   each fingerprint, sorted as strings of bytes
 *
 * The other verbs have no digests.
 *
 * Threads:  a decoder has one owner at a time.
 */
#ifndef KV_RPC_PEER_PEER_WITNESS_H
#define KV_RPC_PEER_PEER_WITNESS_H

#include "rpc/peer/peer.h"

enum {
    PEER_WITNESS_ENTRIES_MAX = 4096,
    PEER_WITNESS_DIGEST_BYTES = 4,
    PEER_PREVIEW_HEAD_BYTES = 8 + PEER_WITNESS_DIGEST_BYTES,
    PEER_PREVIEW_FINGERPRINT_BYTES = 8,
    PEER_PREVIEW_BYTES_MAX = 256 * 1024,
};

enum peer_witness_verb {
    PEER_WITNESS_ASK,     /* Report these entries as you reach them. */
    PEER_WITNESS_DISPUTE, /* The same; and check your rows, since our digests differ. */
    PEER_WITNESS_REPORT,
    /* The rows that these entries name, before their commit. 3 and 4 are unused. */
    PEER_WITNESS_PREVIEW = 5,
};

struct peer_witness {
    uint32_t group;
    uint32_t verb;           /* enum peer_witness_verb */
    raft_index first;        /* >= 1 */
    uint32_t count;          /* 1..PEER_WITNESS_ENTRIES_MAX */
    struct kv_bytes digests; /* Borrowed. */
};

void peer_witness_encode(struct buf *b, const struct peer_witness *w);
/* Returns 0, KV_EPROTO, KV_ETOOLARGE or KV_ENOMEM. */
KV_MUST_CHECK int peer_witness_decode(struct rpc_decoder *d, struct kv_bytes body,
                                      struct peer_witness *out);

#endif
