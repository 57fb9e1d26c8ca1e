/* tests/lib/replies.h - encodes the replies of fake servers, one function per result.
 *
 * Threads:  any. */
#ifndef KV_TESTS_LIB_REPLIES_H
#define KV_TESTS_LIB_REPLIES_H

#include "rpc/msg.h"

#define REPLY_WITH(method, ...) \
    rpc_reply_result(b, msgid, method, &(struct rpc_result){.at = *at, __VA_ARGS__})

struct rpc_cas_result {
    bool swapped;
    uint64_t rev;
    bool has_value;
    struct kv_bytes value;
};

static inline void rpc_reply_cas(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                                 const struct rpc_cas_result *r)
{
    REPLY_WITH(RPC_KV_CAS, .swapped = r->swapped, .rev = r->rev,
               .has_value = r->has_value, .value = r->value);
}

static inline void rpc_reply_del(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                                 bool deleted, uint64_t rev)
{
    REPLY_WITH(RPC_KV_DEL, .deleted = deleted, .rev = rev);
}

static inline void rpc_reply_incr(struct buf *b, uint32_t msgid,
                                  const struct rpc_at *at, int64_t value, uint64_t rev)
{
    REPLY_WITH(RPC_KV_INCR, .number = value, .rev = rev);
}

static inline void rpc_reply_add(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                                 struct kv_bytes key, uint64_t rev)
{
    REPLY_WITH(RPC_KV_ADD, .value = key, .rev = rev);
}

static inline void rpc_reply_run(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                                 struct kv_bytes answers, uint32_t count)
{
    REPLY_WITH(RPC_REDIS_WRITE, .value = answers, .number = count);
}

static inline void rpc_reply_acquire(struct buf *b, uint32_t msgid,
                                     const struct rpc_at *at,
                                     const struct rpc_lock_result *lock)
{
    REPLY_WITH(RPC_LOCK_ACQUIRE, .lock = *lock);
}

static inline void rpc_reply_keepalive(struct buf *b, uint32_t msgid,
                                       const struct rpc_at *at, uint32_t ttl_ms)
{
    REPLY_WITH(RPC_LOCK_KEEPALIVE, .lock.ttl_ms = ttl_ms);
}

static inline void rpc_reply_release(struct buf *b, uint32_t msgid,
                                     const struct rpc_at *at, bool released)
{
    REPLY_WITH(RPC_LOCK_RELEASE, .released = released);
}

static inline void rpc_reply_set_w(struct buf *b, uint32_t msgid,
                                   const struct rpc_at *at, uint32_t w)
{
    REPLY_WITH(RPC_CLUSTER_SET_W, .w = w);
}

#endif
