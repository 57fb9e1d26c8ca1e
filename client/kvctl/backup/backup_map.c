/* client/kvctl/backup/backup_map.c - the slot table of a backup, and resharding jobs.
 *
 * The merge assigns each change to a group by one slot table, so a handoff forces the
 * backup to restart. A backup therefore waits for the end of a resharding job. It goes
 * ahead if the job is stuck or has gone too long without a handoff. That is safe in any
 * case, because the barrier fails unless the table is still current. */
#include "client/kvctl/backup/backup_take.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"

enum {
    JOB_POLL_US = 250 * 1000,
    JOB_WAIT_US = 10 * S_PER_MINUTE * US_PER_S, /* For one handoff. */
};

/* Sets *out_has_job if a resharding job is in progress. */
static int slots_take(struct backup *b, bool *out_has_job)
{
    const struct kv_result *r;
    int status = backup_ask(b, kv_map(), 0, &r);

    if (status != CTL_OK) {
        return status;
    }
    for (uint32_t i = 0; i < KV_SLOTS_COUNT && status == CTL_OK; i++) {
        b->slots[i] = r->cluster->slots == NULL ? UINT16_MAX : r->cluster->slots[i];
        if (b->slots[i] >= KV_GROUPS_MAX) {
            status = ctl_fail(CTL_REFUSED,
                              "the cluster is not bootstrapped yet. See: kvctl status");
        }
    }
    b->layout = r->rev;
    *out_has_job = r->more;
    kv_result_free(r);
    return status;
}

/* Sets *out, and prints the cause, if the job is stuck. */
static int stuck_check(struct backup *b, bool *out)
{
    const struct kv_result *r;
    const struct kv_job *job;
    int status = backup_ask(b, kv_moves(), 0, &r);

    if (status != CTL_OK) {
        return status;
    }
    job = kv_result_job(r);
    *out = job != NULL && strcmp(job->state, "stuck") == 0;
    if (*out) {
        ctl_say("the resharding job is stuck, so the backup does not wait for it: %s",
                job->why);
    }
    kv_result_free(r);
    return CTL_OK;
}

int backup_map_take(struct backup *b)
{
    uint64_t until_us = monotonic_us() + JOB_WAIT_US;
    bool has_job = false, is_stuck = false;
    int status = slots_take(b, &has_job);

    for (bool is_first = true; status == CTL_OK && has_job; is_first = false) {
        uint64_t layout = b->layout, pause_us = JOB_POLL_US;

        status = stuck_check(b, &is_stuck);
        if (status != CTL_OK || is_stuck) {
            break;
        }
        if (monotonic_us() > until_us) {
            ctl_say(
                "the resharding job has moved no slots for 10 minutes, so the backup "
                "does not wait for it any longer");
            break;
        }
        if (is_first) {
            ctl_say("waiting for the resharding job to end; see: kvctl moves");
        }
        status = backup_pause(b, &pause_us);
        if (status == CTL_OK) {
            status = slots_take(b, &has_job);
        }
        if (b->layout > layout) {
            until_us = monotonic_us() + JOB_WAIT_US;
        }
    }
    return status;
}

int backup_map_has_changed(struct backup *b, bool *out)
{
    const struct kv_result *r;
    int status = backup_ask(b, kv_map(), 0, &r);

    if (status == CTL_OK) {
        *out = r->rev > b->layout;
        kv_result_free(r);
    }
    return status;
}
