/* server/lock/lease_remainder.c - the steps of a lease, and its stored remainder. */
#include "server/lock/lease_remainder.h"

enum {
    REMAINDER_RETRY_MS = 20, /* After a deletion that could not be proposed. */
};

/* Lets the lease end `left_ms` after `from_ms`, and be due after `step_ms` at most. */
static void step_begin(struct leases *t, struct lease *l, uint64_t from_ms,
                       uint32_t left_ms, uint32_t step_ms)
{
    step_ms = KV_MIN(step_ms, left_ms);
    leases_postpone(t, l, from_ms + step_ms);
    l->later_ms = left_ms - step_ms;
}

void lease_remainder_begin(struct group *g, struct leases *t, struct lease *l,
                           const struct lock_claim *claim)
{
    uint32_t left_ms = claim->ttl_ms;

    if (claim->remainder_ms != 0) {
        left_ms = claim->remainder_ms;
        l->remainder = REMAINDER_STORED;
    }
    step_begin(t, l, g->now_ms, left_ms, g->options.limits.lease_step_ms);
}

void lease_remainder_restart(struct group *g, struct leases *t, struct lease *l)
{
    uint32_t step_ms = g->options.limits.lease_step_ms;

    l->remainder = lease_rule_renewed(l->remainder);
    if (l->remainder == REMAINDER_OUTDATED) {
        /* The caller may be applying an entry, so the flush makes the proposal. */
        step_ms = 0;
        group_wake(g);
    }
    step_begin(t, l, g->now_ms, l->ttl_ms, step_ms);
}

/* A remainder of 0 deletes the stored one. Returns 0 or group_propose()'s error. */
static int remainder_propose(struct group *g, const struct lease *l,
                             uint32_t remainder_ms)
{
    struct command c = {.kind = COMMAND_LOCK_REMAINDER,
                        .slot = l->slot,
                        .key = l->name,
                        .token = l->id,
                        .remainder_ms = remainder_ms};

    return group_propose(g, &c);
}

void lease_remainder_step(struct group *g, struct leases *t, struct lease *l)
{
    uint32_t step_ms = g->options.limits.lease_step_ms;

    if (l->remainder == REMAINDER_OUTDATED) {
        int rc = remainder_propose(g, l, 0);

        if (rc == 0) {
            l->remainder = REMAINDER_DELETING;
        } else {
            step_ms = REMAINDER_RETRY_MS; /* A renewal is waiting for it. */
        }
    } else if (lease_rule_may_store(l->remainder)) {
        /* If this fails, a new leader only gives the lease one more step. */
        int rc = remainder_propose(g, l, l->later_ms);

        if (rc == 0) {
            l->remainder = REMAINDER_STORED;
        }
    }
    /* From now, not from the deadline: a late loop may have left a keepalive unread. */
    step_begin(t, l, g->now_ms, l->later_ms, step_ms);
}

void lease_remainder_deleted(struct leases *t, struct kv_bytes name, uint64_t id)
{
    struct lease *l = leases_find(t, name, id);

    if (l != NULL) {
        l->remainder = lease_rule_deleted(l->remainder);
    }
}

bool lease_remainder_is_absent(const struct lease *l, const struct lock_claim *claim)
{
    if (l == NULL) {
        return claim->remainder_ms == 0;
    }
    return lease_rule_may_acknowledge(l->remainder);
}
