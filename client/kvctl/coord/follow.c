/* client/kvctl/coord/follow.c - `kvctl follow`: reads a queue's jobs in order.
 *
 * One follower of a consumer group holds the group's lease, and the others wait for it
 * to expire or be released. The holder reads the jobs after the group's offset. After
 * each command it advances the offset, in one transaction with the command's `txn
 * --at-end`. Watches only trigger the next read. */
#include "client/kvctl/coord/job.h"

#include <stdio.h>
#include <unistd.h>

#include "client/kvctl/coord/commands.h"
#include "client/kvctl/core/out.h"

enum {
    FOLLOW_PAGE = 64,
    FOLLOW_PAUSE_MS = 200, /* After a job that could not be committed. */
};

struct follow {
    struct jobs *j;
    const char *group; /* NULL if no offset is stored. */
    char offset_key[JOB_KEY_BYTES];
    char from[JOB_ID_BYTES];   /* Where the next read starts. */
    char offset[JOB_ID_BYTES]; /* The stored offset; "": none. */
    bool is_stale;             /* The offset must be read again. */
    struct job_page page;
};

/* ---- the consumer group ---- */

static int group_take(struct follow *f)
{
    struct jobs *j = f->j;
    const struct kv_compare is_free = {.what = KV_WHAT_EXISTS,
                                       .key = kv_str(j->lease.key)};
    const struct kv_result *r = NULL;
    struct kv_txn_op put;
    uint32_t jitter;
    bool is_taken;
    /* Read first, so that a standby follower writes nothing. */
    int status = job_call(j, kv_get(is_free.key), &r);

    if (status == CTL_OK && !r->found) {
        status = job_proof_generate(j, (uint64_t)getpid(), &jitter);
        put = job_renewal(j);
        if (status == CTL_OK) {
            status = job_take(j,
                              &(struct kv_txn){.compares = &is_free,
                                               .compares_count = 1,
                                               .then = &put,
                                               .then_count = 1},
                              &is_taken);
        }
    }
    kv_result_free(r);
    f->is_stale = true;
    if (status != CTL_OK || !j->lease.is_lost) {
        return status;
    }
    return job_wait(j, 'l', JOB_POLL_MS);
}

static int group_leave(struct follow *f)
{
    const struct kv_txn_op del = {.op = KV_OP_DEL, .key = kv_str(f->j->lease.key)};
    bool was_ours;

    f->j->at_end = (struct kv_txn){0};
    return job_end(f->j, &(struct kv_txn){.then = &del, .then_count = 1}, &was_ours);
}

static int offset_read(struct follow *f)
{
    const struct kv_result *r = NULL;
    int status = job_call(f->j, kv_get(kv_str(f->offset_key)), &r);

    f->offset[0] = '\0';
    f->from[0] = '\0';
    if (status == CTL_OK && r->found && job_id_read(r->value, 0, f->offset)) {
        job_id_after(f->offset, f->from);
    } else if (status == CTL_OK && r->found) {
        status = ctl_fail(
            CTL_DATA,
            "the offset key %s does not contain a job ID of 18 hex digits; set it to "
            "an ID, or delete it to start from the first job",
            f->offset_key);
    }
    f->is_stale = false;
    kv_result_free(r);
    return status;
}

static int follow_fail(const struct follow *f, const struct job *job, int status,
                       const char *why)
{
    return ctl_fail(status, "%s: job %s: %s; group %s will resume with this job",
                    f->j->name, job->id, why, f->group);
}

/* Advances the offset to this job. If the lease was lost or the offset was changed,
 * gives up the lease so that both are read again. If the command's `txn --at-end`
 * fails, returns an exit status. */
static int offset_move(struct follow *f, const struct job *job)
{
    struct jobs *j = f->j;
    const struct kv_compare same = {.what = f->offset[0] != '\0' ? KV_WHAT_VALUE
                                                                 : KV_WHAT_EXISTS,
                                    .key = kv_str(f->offset_key),
                                    .value = kv_str(f->offset)};
    const struct kv_txn_op ops[] = {
        {.op = KV_OP_PUT, .key = same.key, .value = kv_str(job->id)}, job_renewal(j)};
    const struct kv_txn own = {
        .compares = &same, .compares_count = 1, .then = ops, .then_count = 2};
    bool is_done, is_unsure, is_ours = false;
    int status = job_end(j, &own, &is_done);

    if (is_done) {
        memcpy(f->offset, job->id, sizeof f->offset);
        j->lease.asked_at = j->asked_at;
        return CTL_OK;
    }
    if (status != CTL_OK && j->is_refused) {
        return follow_fail(f, job, status, "its txn --at-end was rejected");
    }
    if (status != CTL_OK) {
        return status;
    }
    /* A comparison was false. If those of the lease and the offset hold when they are
     * tested alone, it was one of the command's. */
    is_unsure = j->is_unsure;
    status =
        job_end(j, &(struct kv_txn){.compares = &same, .compares_count = 1}, &is_ours);
    if (is_ours) {
        return follow_fail(f, job, CTL_NO,
                           "a comparison in its txn --at-end was false");
    }
    if (status != CTL_OK) {
        return status;
    }
    /* After an unknown outcome, an earlier attempt may have committed the job. */
    if (!is_unsure) {
        ctl_say("%s: job %s was not committed: the lease was lost or the offset was "
                "changed",
                j->name, job->id);
    }
    j->lease.is_lost = true;
    status = group_leave(f);
    job_pause(j, FOLLOW_PAUSE_MS);
    return status;
}

/* ---- the jobs ---- */

static int follow_one(struct follow *f, const struct job *job)
{
    struct jobs *j = f->j;
    int ended = 0;
    int status;

    j->runs_left--;
    if (j->command != NULL) {
        status = job_run(j, job, 0, &ended);
    } else {
        job_print(j->ctl, job);
        status = ctl_flush(CTL_OK);
    }
    if (status != CTL_OK || (ended != 0 && (j->lease.is_lost || j->signal != 0))) {
        return status;
    }
    if (ended != 0) {
        return follow_fail(f, job, ended, ctl_text(j->ctl, "exit status %d", ended));
    }
    job_id_after(job->id, f->from);
    if (f->group == NULL) {
        return CTL_OK;
    }
    return offset_move(f, job);
}

static bool should_continue(const struct jobs *j, int status)
{
    return status == CTL_OK && j->signal == 0 && j->runs_left > 0;
}

static int follow_loop(struct follow *f)
{
    struct jobs *j = f->j;
    int status = CTL_OK;

    while (should_continue(j, status)) {
        uint64_t ms = JOB_POLL_MS;

        if (f->group != NULL) {
            ms = job_lease_renew(j);
        }
        if (j->lease.is_lost) {
            status = group_take(f);
            continue;
        }
        if (f->is_stale) {
            status = offset_read(f);
        }
        if (status == CTL_OK) {
            status = job_page_read(j, 'q', f->from, FOLLOW_PAGE, &f->page);
        }
        for (uint32_t i = 0;
             i < f->page.count && should_continue(j, status) && !j->lease.is_lost;
             i++) {
            status = follow_one(f, &f->page.jobs[i]);
        }
        if (status == CTL_OK && f->page.count == 0) {
            if (ctl_has(j->ctl, CTL_OPT_DRAIN)) {
                break;
            }
            /* An operator may change it while we wait. */
            f->is_stale = f->group != NULL;
            status = job_wait(j, f->group != NULL ? 'l' : 0, ms);
        }
    }
    return status;
}

static int options_read(const struct ctl *ctl, struct follow *f)
{
    f->group = ctl->values[CTL_OPT_GROUP];
    /* Do not advance the offset without running anything. */
    if (ctl->words_ended == ctl->words_count) {
        return ctl_fail(CTL_USAGE, "a command must follow --; see: kvctl help follow");
    }
    if (f->group == NULL && (ctl->words_count > 1 || ctl_has(ctl, CTL_OPT_LEASE))) {
        return ctl_fail(
            CTL_USAGE,
            "a command or --lease needs a consumer group; usage: kvctl follow NAME "
            "--group G -- COMMAND");
    }
    if (ctl_has(ctl, CTL_OPT_FROM)) {
        if (f->group != NULL ||
            !job_id_read(kv_str(ctl->values[CTL_OPT_FROM]), 0, f->from)) {
            return ctl_fail(
                CTL_USAGE,
                "--from takes a job ID of 18 hex digits and cannot be used with "
                "--group; to move a group's offset, set the key {NAME}o/GROUP");
        }
        job_id_after(f->from, f->from);
    }
    if (f->group == NULL) {
        return CTL_OK;
    }
    return job_name_check(f->group);
}

int ctl_follow(struct ctl *ctl)
{
    struct follow *f = arena_zalloc(&ctl->arena, sizeof *f);
    struct jobs *j = NULL;
    int status;

    ctl->is_long_running = true;
    if (f == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    status = options_read(ctl, f);
    if (status != CTL_OK) {
        return status;
    }
    status = job_open(ctl, ctl->words[0], 1, &j);
    if (status != CTL_OK) {
        return status;
    }
    f->j = j;
    if (f->group != NULL) {
        (void)job_key(j->name, 'o', f->group, f->offset_key);
        (void)job_key(j->name, 'l', f->group, j->lease.key);
        (void)job_key(j->name, 'l', f->group, j->lease.proof_key);
        j->lease.value = j->lease.proof;
        j->lease.is_lost = true;
    }
    status = follow_loop(f);
    if (f->group != NULL && !j->lease.is_lost) {
        j->fails_fast = true;
        (void)group_leave(f); /* On failure the lease expires. */
    }
    job_page_close(&f->page);
    return job_close(j, status);
}
