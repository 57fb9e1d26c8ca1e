/* rpc/waits.h - encodings for deadlock detection: option `under` and wait lists.
 *
 * All integers are little-endian. `under` lists the locks that a waiter holds, each as
 * u64 token, u16 length, name. A wait list has a record for each lock, followed by
 * records for all its holders and some of its waiters (see docs/protocol.md):
 *
 *   0  u8   kind: 1 lock, 2 holder, 3 waiter, 4 the list is truncated
 *   1  u8   waiter: 1 while a request is waiting for the grant
 *   2  u16  lock: permits; waiter: queue position
 *   4  u32  waiter: ms since the leader learned of it
 *   8  u64  holder: token; waiter: revision at which it was queued
 *   16 u16  length of text: the lock's name, or else the value or owner, truncated
 *   18 u16  length of the waiter's `under`
 *   20 ...  text, under
 *
 * Threads:  any. */
#ifndef KV_RPC_WAITS_H
#define KV_RPC_WAITS_H

#include "common/util/buf.h"
#include "rpc/limits.h"

enum {
    RPC_UNDER_MAX = 16, /* Locks in option under. */
    RPC_UNDER_HEAD_BYTES = 10,
    RPC_UNDER_BYTES_MAX =
        RPC_UNDER_MAX * (RPC_UNDER_HEAD_BYTES + KV_LOCK_NAME_BYTES_MAX),
    RPC_WAIT_WHO_BYTES_MAX = 80,
};

/* A held lock: an element of `under`, or the option `lease`. */
struct rpc_under {
    struct kv_bytes lock;
    uint64_t token;
};

/* Writes one element at `p` and returns the address after it. */
uint8_t *rpc_under_put(uint8_t *p, const struct rpc_under *one);
/* Removes the first element. Returns false if no complete element is left. */
bool rpc_under_next(struct kv_bytes *io_rest, struct rpc_under *out);

enum rpc_wait_kind {
    RPC_WAIT_LOCK = 1,
    RPC_WAIT_HOLDER,
    RPC_WAIT_WAITER,
    RPC_WAIT_CUT,
};

/* A decoded record. Its kv_bytes are borrowed from the list. */
struct rpc_wait {
    enum rpc_wait_kind kind;
    bool is_asked;
    uint16_t number;
    uint32_t age_ms;
    uint64_t id;
    struct kv_bytes text;
    struct kv_bytes under;
};

void rpc_wait_append(struct buf *b, const struct rpc_wait *w);
/* Removes the first record. Returns false if no complete record is left. */
bool rpc_wait_next(struct kv_bytes *io_rest, struct rpc_wait *out);

#endif
