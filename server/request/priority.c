/* server/request/priority.c - classifies requests and computes each class's limits. */
#include "server/request/priority.h"

#include "server/handlers.h"
#include "server/redis/eval/eval.h"

enum {
    PRIORITY_SERVED_PER_MS = 50, /* The approximate throughput of a loaded node. */
};

bool priority_is_of_lease(enum rpc_method method)
{
    return rpc_method_kind(method) == RPC_KIND_LOCK &&
           handler_is(method, HANDLER_URGENT);
}

enum priority priority_of_message(struct kv_bytes message)
{
    enum rpc_method method = rpc_head_method(message);

    if (handler_is(method, HANDLER_UNBLOCKS) ||
        (handler_is(method, HANDLER_URGENT) &&
         message.len <= PRIORITY_URGENT_BYTES_MAX)) {
        return PRIORITY_URGENT;
    }
    return PRIORITY_ORDINARY;
}

/* A Redis read that is addressed to a group is part of an MGET, or else a step of KEYS
 * or SCAN. */
static bool names_its_keys(struct kv_bytes body)
{
    struct eval_header header;

    return eval_header_decode(body, &header) && (header.flags & EVAL_ANY_SLOT) != 0;
}

bool priority_is_bulk(const struct rpc_request *q, bool is_part)
{
    uint32_t limit = q->options.limit == 0 ? KV_RANGE_ITEMS_MAX : q->options.limit;

    if (rpc_method_claims(q->method) != RPC_CLAIMS_RANGE) {
        return is_part && handler_is(q->method, HANDLER_RESP) &&
               !rpc_method_is_write(q->method) && !names_its_keys(q->value);
    }
    if (rpc_method_is_write(q->method)) {
        return !is_part; /* A delete that has started is not rejected. */
    }
    if (!rpc_method_takes(q->method, RPC_OPT(limit))) {
        return true;
    }
    /* An empty range only requests the leader's read index. */
    return limit > PRIORITY_RANGE_ITEMS_MAX &&
           (q->end.len == 0 || !kv_bytes_equal(q->begin, q->end));
}

uint64_t priority_bound(enum priority priority, uint64_t bound)
{
    if (priority == PRIORITY_URGENT) {
        return bound + KV_MAX(bound / 8, (uint64_t)PRIORITY_RESERVE_MIN);
    }
    return priority == PRIORITY_BULK ? bound - bound / 2 : bound;
}

uint32_t priority_wait_ms(enum priority priority, uint64_t length)
{
    uint64_t ms =
        KV_MAX(length / PRIORITY_SERVED_PER_MS, (uint64_t)PRIORITY_WAIT_MS_MIN);

    ms = KV_MIN(ms, (uint64_t)PRIORITY_WAIT_MS_MAX);
    return (uint32_t)(priority == PRIORITY_BULK ? 2 * ms : ms);
}

const char *priority_name(enum priority priority)
{
    static const char *const names[PRIORITIES_COUNT] = {
        [PRIORITY_ORDINARY] = "ordinary",
        [PRIORITY_URGENT] = "urgent",
        [PRIORITY_BULK] = "bulk",
    };

    KV_ASSERT(priority < PRIORITIES_COUNT);
    return names[priority];
}
