/* client/kvctl/backup/backup_barrier.c - obtains the backup barrier, the revision of
 * each group up to which a backup includes changes.
 *
 * A node determines the revisions while the groups briefly hold their writes
 * (server/backup/backup_barrier.h). */
#include <stdio.h>

#include "client/kvctl/backup/backup_take.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"

enum {
    BARRIER_RETRY =
        -2, /* Instead of a status; unlike BACKUP_RESTART, keeps the scan. */
    BARRIER_HOLDS = 12,
    BARRIER_HOLD_MS_MIN = 100, /* Doubles with each attempt. */
    BARRIER_PAUSE_US_MIN = 20 * 1000,
};

/* Returns BARRIER_RETRY if *out_group did not hold its writes in time. */
static int hold_attempt(struct backup *b, uint32_t hold_ms, uint64_t *revs,
                        uint32_t *out_group)
{
    struct kv_request request = kv_request_make(KV_OP_MOMENT, kv_nil());
    uint64_t began_us = monotonic_us();
    const struct kv_result *r;
    struct kv_bytes token;
    int status;

    request.delta = hold_ms;
    request.deadline_ms = hold_ms;
    request.lock_token = b->layout;
    b->end.moment_ms = backup_clock_ms(&b->out.clock);
    status = backup_ask(b, request, KV_ERR_DENIED, &r);
    if (status != CTL_OK) {
        return status;
    }
    b->end.took_us = monotonic_us() - began_us;
    token = kv_bytes(r->value.data, r->value.len);
    if (r->error != 0) {
        status = backup_denied(b, "the admin permission for the backup barrier");
    } else if (!r->found) {
        *out_group = r->ats_count > 0 ? r->ats[0].group : 0;
        status = BARRIER_RETRY;
    } else if (token.len == 0 || !token_is_valid(token, b->header.cluster)) {
        status = ctl_fail(CTL_REFUSED, "the endpoints belong to different clusters");
    } else {
        (void)token_raise(token, revs);
    }
    kv_result_free(r);
    return status;
}

static int revs_hold(struct backup *b, uint64_t *revs)
{
    uint32_t hold_ms = BARRIER_HOLD_MS_MIN, group = 0;
    int status = hold_attempt(b, hold_ms, revs, &group);

    for (int attempts = 1; status == BARRIER_RETRY; attempts++) {
        /* A group refuses a new hold for as long as the last one lasted. The jitter
         * below keeps two backups from retrying in lockstep. */
        uint64_t pause_us = KV_MIN(b->end.took_us, (uint64_t)hold_ms * US_PER_MS) +
                            ((uint64_t)BARRIER_PAUSE_US_MIN << KV_MIN(attempts / 2, 4));

        if (attempts == BARRIER_HOLDS) {
            return ctl_fail(
                CTL_REFUSED,
                "the backup barrier failed %d times; in the last attempt, group %u did "
                "not pause its writes within %u ms. The backup is incomplete; look for "
                "a slow node or disk: kvctl check",
                attempts, group, hold_ms);
        }
        pause_us += (b->header.id >> 4 * attempts) % pause_us;
        hold_ms = KV_MIN(2 * hold_ms, (uint32_t)KV_MOMENT_HOLD_MS_MAX);
        status = backup_pause(b, &pause_us);
        if (status != CTL_OK) {
            return status;
        }
        status = hold_attempt(b, hold_ms, revs, &group);
    }
    return status;
}

int backup_barrier_take(struct backup *b)
{
    uint64_t revs[KV_GROUPS_MAX] = {0};
    struct token_at ats[KV_GROUPS_MAX];
    uint32_t count = 0;
    int status = revs_hold(b, revs);

    if (status != CTL_OK) {
        return status;
    }
    b->end.rev = 0;
    for (uint32_t group = 0; group < KV_GROUPS_MAX; group++) {
        if (revs[group] != 0) {
            ats[count++] = (struct token_at){group, revs[group]};
            b->end.rev = KV_MAX(b->end.rev, revs[group]);
        }
    }
    if (count == 0 || !backup_merge_barrier(&b->merge, ats, count)) {
        (void)snprintf(b->watch_why, sizeof b->watch_why, "the groups have changed");
        return BACKUP_RESTART;
    }
    return CTL_OK;
}
