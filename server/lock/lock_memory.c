/* server/lock/lock_memory.c - limits and reports the memory of a leader's leases. */
#include "server/lock/lock_memory.h"

#include "common/base/err.h"
#include "server/lock/group_lock.h"

enum {
    LEASES_PART = 2, /* The divisor of --memory-bytes. */
    ROW_ARENA_BYTES = 1024,
};

/* ---- the limit ---- */

size_t lock_memory_share_bytes(const struct node *n)
{
    return n->config.memory_bytes_max / LEASES_PART /
           KV_MAX(node_data_groups_count(n), 1u);
}

size_t lock_memory_bytes(const struct group *g)
{
    return g->lock_state->leases.bytes;
}

/* Returns by how much the node's groups exceed their shares in total. */
static size_t excess_bytes(const struct node *n)
{
    size_t share = lock_memory_share_bytes(n);
    size_t excess = 0;

    for (group_id id = 0; id < n->groups_end; id++) {
        const struct group *g = n->groups[id];

        if (g != NULL && lock_memory_bytes(g) > share) {
            excess += lock_memory_bytes(g) - share;
        }
    }
    return excess;
}

bool lock_memory_is_full(const struct group *g)
{
    if (lock_memory_bytes(g) < lock_memory_share_bytes(g->node)) {
        return false;
    }
    return g->lock_state->leases.count > KV_LOCK_CLAIMS_MAX ||
           excess_bytes(g->node) >= LOCK_MEMORY_SPARE_BYTES;
}

/* ---- admission ---- */

/* Tries the acquire on a copy of the lock. It adds no claim if its owner has one, or if
 * the lock is held and it does not wait. Returns 0 or the error of reading the row. */
static int acquire_rehearse(struct group *g, const struct request *req,
                            bool *out_adds_claim)
{
    struct lock_ask ask = {.claim.owner = req->rpc.options.owner,
                           .permits = req->rpc.permits,
                           .may_wait = req->rpc.options.wait_ms > 0};
    struct lock_change change;
    struct arena arena;
    struct lock lock;
    int rc;

    arena_init(&arena, ROW_ARENA_BYTES, 0);
    rc = apply_lock_read(g->st, req->rpc.key, &arena, &lock);
    if (rc == 0) {
        lock_acquire(&lock, &ask, UINT64_MAX, &change);
        *out_adds_claim = change.changed;
    }
    arena_close(&arena);
    return rc;
}

/* Passes an acquire that needs no further lease. */
static enum request_verdict admit_at_limit(struct group *g, struct request *req)
{
    bool adds_claim = false;
    int rc = KV_ECOLD;

    if (group_cold_begin(g, &req->warm, GROUP_COLD_REQUEST)) {
        rc = acquire_rehearse(g, req, &adds_claim);
        rc = group_cold_end(g, &req->warm, rc);
    }
    if (rc == KV_ECOLD) {
        group_reroute(g, req, true);
        return REQUEST_TAKEN;
    }
    if (rc != 0) {
        group_read_fail(g, req, RPC_CLAIMS_LOCK, rc);
        return REQUEST_TAKEN;
    }
    if (!adds_claim) {
        return REQUEST_PASSED;
    }
    g->stats.busy++;
    reply_error(req, KV_EBUSY,
                "group %u has reached its limit of %zu KiB for the leases of locks; "
                "release locks, or raise --memory-bytes",
                g->id, lock_memory_share_bytes(g->node) / 1024);
    return REQUEST_TAKEN;
}

enum request_verdict lock_memory_admit(struct group *g, struct request *req)
{
    const struct group_lock *s = g->lock_state;

    if (rpc_method_lock(req->rpc.method) != RPC_LOCK_ACQUIRE) {
        return REQUEST_PASSED;
    }
    if (!lock_memory_is_full(g)) {
        if (s->is_scanning && s->scan_len > 0) {
            /* The leases are not all counted yet. Acquires during such a long scan
             * would raise the total with each change of leader. */
            group_reroute(g, req, true);
            return REQUEST_TAKEN;
        }
        return REQUEST_PASSED;
    }
    if (!group_can_show(g) || !apply_owns(&g->apply, req->slot)) {
        group_reroute(g, req, true); /* The lock's row is elsewhere. */
        return REQUEST_TAKEN;
    }
    return admit_at_limit(g, req);
}

/* ---- the report ---- */

void lock_memory_add(const struct group *g, struct memory_usage *u)
{
    const struct leases *t = &g->lock_state->leases;

    memory_add(u, MEMORY_LOCKS, t->heap);
    memory_add(u, MEMORY_LOCKS, t->cells);
    for (uint32_t i = 0; i < t->count; i++) {
        memory_add(u, MEMORY_LOCKS, t->heap[i]);
        memory_add(u, MEMORY_LOCKS, t->heap[i]->under.data);
    }
}
