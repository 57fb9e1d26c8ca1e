/* server/config/config_memory.c - derives the memory budgets from the memory limit. */
#include "server/config/config.h"

/* Each is the divisor of the limit. The users of --memory-bytes have separate shares,
 * which add up to more than twice the budget. The page cache needs what is left. */
enum {
    BUDGET_PART = 8,
    COMMIT_PART = 8,      /* LMDB's dirty pages, which it keeps for the next commit. */
    COLD_PART = 4,        /* A larger state may not fit into the page cache. */
    IN_FLIGHT_PART = 256, /* Entries of one group on their way to a follower's disk. */
};

void config_memory_fit(struct config *c, uint64_t limit_bytes, uint32_t page_bytes)
{
    struct node_config *n = &c->node;
    struct raft_options *raft = &n->limits.raft;
    uint64_t bytes = KV_MAX(limit_bytes, (uint64_t)KV_MEMORY_LIMIT_BYTES_MIN);

    if (limit_bytes == 0) {
        return;
    }
    n->memory_limit_bytes = limit_bytes;
    if (!c->memory_given) {
        n->memory_bytes_max = (size_t)KV_MIN(n->memory_bytes_max, bytes / BUDGET_PART);
    }
    if (!c->cold_given) {
        n->cold_bytes_min = KV_MIN(n->cold_bytes_min, bytes / COLD_PART);
    }
    n->commit_bytes_max = (size_t)(bytes / COMMIT_PART);
    n->page_bytes = page_bytes;
    raft->flight_bytes_max =
        (uint32_t)KV_MIN(raft->flight_bytes_max, bytes / IN_FLIGHT_PART);
}
