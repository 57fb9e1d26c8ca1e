/* server/lock/group_lock_batch.c - the further leases of a keepalive, in option
 * `under`.
 *
 * They share the keepalive's ReadIndex, and each is acknowledged by the same rule as a
 * keepalive of its own. The reply only says which were renewed. For any other lease,
 * the client sends a separate keepalive, which can be routed to another group, wait for
 * an entry, or report that the lock is lost. No such lease delays the batch. */
#include "server/lock/group_lock.h"

#include "rpc/waits.h"

void group_lock_batch_arrived(struct group *g, const struct request *req)
{
    struct kv_bytes rest = req->rpc.options.under;
    struct rpc_under one;

    while (rpc_under_next(&rest, &one)) {
        (void)group_lock_renew(g, one.lock, one.token);
    }
}

uint32_t group_lock_batch_serve(struct group *g, const struct request *req)
{
    struct kv_bytes rest = req->rpc.options.under;
    struct rpc_under one;
    uint32_t renewed = 0;

    _Static_assert(RPC_UNDER_MAX <= 32, "each lease has a bit");
    for (uint32_t i = 0; rpc_under_next(&rest, &one); i++) {
        const struct lease *l = group_lock_acknowledge(g, one.lock, one.token);

        if (l != NULL) {
            renewed |= UINT32_C(1) << i;
        }
    }
    return renewed;
}
