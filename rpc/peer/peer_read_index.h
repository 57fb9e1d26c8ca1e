/* rpc/peer/peer_read_index.h - the bodies of READ_INDEX and READ_INDEX_REPLY, which
 * confirm the reads of many groups in one round trip (server/request/index_read.h).
 *
 *   READ_INDEX        [id, [[group, replica, term, is_from_leader]...]]
 *   READ_INDEX_REPLY  [id, [answer...]], in the order of the questions
 *
 * A follower names its own replica and term, and the answer is the leader's commit
 * index. A leader names the receiver's replica and its own term, and the answer is 1 if
 * that replica has that term. The answer 0 confirms nothing.
 *
 * Threads:  a decoder has one owner at a time.
 */
#ifndef KV_RPC_PEER_PEER_READ_INDEX_H
#define KV_RPC_PEER_PEER_READ_INDEX_H

#include "rpc/peer/peer.h"

enum {
    PEER_QUESTIONS_MAX = 256, /* In one frame. */
};

struct peer_question {
    uint32_t group;
    bool is_from_leader;
    struct raft_confirmation confirmation; /* Its term is not 0. */
};

struct peer_read_index {
    uint64_t id; /* The sender's, echoed in the reply. */
    uint32_t count;
    struct peer_question questions[PEER_QUESTIONS_MAX];
};

struct peer_read_index_reply {
    uint64_t id;
    uint32_t count;
    uint64_t answers[PEER_QUESTIONS_MAX];
};

/* The decoders return 0, KV_EPROTO, KV_ETOOLARGE or KV_ENOMEM. */
void peer_read_index_encode(struct buf *b, const struct peer_read_index *ask);
KV_MUST_CHECK int peer_read_index_decode(struct rpc_decoder *d, struct kv_bytes body,
                                         struct peer_read_index *out);
void peer_read_index_reply_encode(struct buf *b,
                                  const struct peer_read_index_reply *reply);
KV_MUST_CHECK int peer_read_index_reply_decode(struct rpc_decoder *d,
                                               struct kv_bytes body,
                                               struct peer_read_index_reply *out);

#endif
