/* server/request/lane.c - classifies requests and computes each class's limits. */
#include "server/request/lane.h"

#include "server/handlers.h"

enum {
    LANE_SERVED_PER_MS = 50, /* The approximate throughput of a loaded node. */
};

bool lane_is_of_lease(enum rpc_method method)
{
    return rpc_method_kind(method) == RPC_KIND_LOCK &&
           handler_is(method, HANDLER_URGENT);
}

enum lane lane_of_message(struct kv_bytes message)
{
    enum rpc_method method = rpc_head_method(message);

    return handler_is(method, HANDLER_UNBLOCKS) ||
                   (handler_is(method, HANDLER_URGENT) &&
                    message.len <= LANE_URGENT_BYTES_MAX)
               ? LANE_URGENT
               : LANE_ORDINARY;
}

bool lane_is_bulk(const struct rpc_request *q, bool is_part)
{
    uint32_t limit = q->options.limit == 0 ? KV_RANGE_ITEMS_DEFAULT : q->options.limit;

    if (rpc_method_claims(q->method) != RPC_CLAIMS_RANGE) {
        /* Redis commands that read one whole group are a step of KEYS or SCAN. */
        return is_part && handler_is(q->method, HANDLER_RESP) &&
               !rpc_method_is_write(q->method);
    }
    if (rpc_method_is_write(q->method)) {
        return !is_part; /* A delete that has started is not rejected. */
    }
    if (!rpc_method_takes(q->method, RPC_OPT(limit))) {
        return true;
    }
    /* An empty range only requests the leader's read index. */
    return limit > LANE_RANGE_ITEMS_MAX &&
           (q->end.len == 0 || !kv_bytes_equal(q->begin, q->end));
}

uint64_t lane_bound(enum lane lane, uint64_t bound)
{
    if (lane == LANE_URGENT) {
        return bound + KV_MAX(bound / 8, (uint64_t)LANE_RESERVE_MIN);
    }
    return lane == LANE_BULK ? bound - bound / 2 : bound;
}

uint32_t lane_wait_ms(enum lane lane, uint64_t length)
{
    uint64_t ms = KV_MAX(length / LANE_SERVED_PER_MS, (uint64_t)LANE_WAIT_MS_MIN);

    ms = KV_MIN(ms, (uint64_t)LANE_WAIT_MS_MAX);
    return (uint32_t)(lane == LANE_BULK ? 2 * ms : ms);
}

const char *lane_name(enum lane lane)
{
    static const char *const names[LANES_COUNT] = {
        [LANE_ORDINARY] = "ordinary", [LANE_URGENT] = "urgent", [LANE_BULK] = "bulk"};

    KV_ASSERT(lane < LANES_COUNT);
    return names[lane];
}
