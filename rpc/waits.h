/* rpc/waits.h - who waits for which lock, as bytes: option `under`, and lists of waits.
 *
 * Little-endian. `under` is, for each lock: u64 token, u16 bytes of the name, the name.
 * A list is records: that of a lock, then all its holders, then some of its waiters.
 *
 *   0  u8   kind: 1 lock, 2 holder, 3 waiter, 4 the list was cut
 *   1  u8   waiter: 1 while a request waits for the answer
 *   2  u16  lock: permits; waiter: place
 *   4  u32  waiter: ms since the leader has known of it
 *   8  u64  holder: token; waiter: revision of its arrival
 *  16  u16  bytes of text: the lock's name; of a claim its value, else its owner, cut
 *  18  u16  bytes of the waiter's `under`
 *  20  ...  text, under
 *
 * Threads:  any.
 * Source:   docs/locks.md.
 */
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

struct rpc_under {
    struct kv_bytes lock;
    uint64_t token;
};

/* Writes one, and returns where the next goes. */
uint8_t *rpc_under_put(uint8_t *p, const struct rpc_under *one);
/* Takes the first one off *io_rest. False: there is no whole one. */
bool rpc_under_next(struct kv_bytes *io_rest, struct rpc_under *out);

enum rpc_wait_kind {
    RPC_WAIT_LOCK = 1,
    RPC_WAIT_HOLDER,
    RPC_WAIT_WAITER,
    RPC_WAIT_CUT,
};

/* One record; its bytes are views. */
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
/* Takes the first one off *io_rest. False: there is no whole one. */
bool rpc_wait_next(struct kv_bytes *io_rest, struct rpc_wait *out);

#endif
