/* client/kvctl/coord/queue_work.c - `kvctl queue work`: runs one job after another.
 *
 *   ready ──take──► running ──status 0──► deleted
 *     ▲              │  └────failure────► delayed, or dead after the last attempt
 *     └─ w/ID gone ──┴────────────────────┘
 *
 * Each transition by a worker is one transaction. Taking a job already counts the
 * attempt, because the job may kill its worker. queue_line.h decides which idle worker
 * takes a job.
 *
 * A job usually costs two round trips, to take and to complete it. An idle worker
 * learns of a small job from its watch, and a busy one scans the queue while it
 * completes the previous job. What they know may be outdated, and then the take
 * fails. */
#include "client/kvctl/coord/job.h"

#include <stdio.h>

#include "client/kvctl/coord/queue_line.h"
#include "client/kvctl/core/out.h"
#include "common/base/duration.h"

enum {
    WORK_ATTEMPTS_DEFAULT = 5,
    WORK_ATTEMPTS_MAX = 1000 * 1000,
    WORK_BACKOFF_MS_DEFAULT = 1000,
    WORK_PAGE = 16, /* Jobs in the first page of a scan. */
};

struct work {
    struct jobs *j;
    uint64_t attempts_max;
    uint32_t backoff_ms;
    uint32_t jitter;   /* Random; changes with each attempt. */
    bool is_contended; /* Another worker won the last job. */
    bool is_current;   /* The job to take was read after the last completion. */
    struct job_page page, waits;
    struct job_page tries; /* Of the jobs in `page`; unknown without a result. */
    /* The scan beside the last completion, and where it began. */
    struct job_ahead page_ahead, waits_ahead, tries_ahead;
    char ahead_from[JOB_ID_BYTES];
    bool is_ahead;
    struct queue_line line;
};

/* The current job's keys, other than those in struct job_lease. */
struct work_keys {
    char job[JOB_KEY_BYTES], since[JOB_KEY_BYTES], dead[JOB_KEY_BYTES];
};

static struct kv_txn_op op_of(enum kv_op op, const char *key, struct kv_view value)
{
    return (struct kv_txn_op){.op = op, .key = kv_str(key), .value = value};
}

/* ---- scanning ahead ---- */

/* Returns where a scan begins. "g" sorts after all IDs, so j->from then records the
 * events during the scan. */
static void scan_begin(struct jobs *j, char out_from[JOB_ID_BYTES])
{
    memcpy(out_from, j->from, JOB_ID_BYTES);
    (void)snprintf(j->from, sizeof j->from, "g");
}

/* No job before `from` was ready. */
static void scan_end(struct jobs *j, const char from[JOB_ID_BYTES])
{
    if (strcmp(from, j->from) < 0) {
        memcpy(j->from, from, sizeof j->from);
    }
}

static void ahead_begin(struct work *w)
{
    scan_begin(w->j, w->ahead_from);
    job_ahead_ask(w->j, 'q', w->ahead_from, WORK_PAGE, &w->page_ahead);
    job_ahead_ask(w->j, 'w', w->ahead_from, WORK_PAGE, &w->waits_ahead);
    job_ahead_ask(w->j, 't', w->ahead_from, WORK_PAGE, &w->tries_ahead);
    w->is_ahead = true;
}

static void ahead_drop(struct work *w)
{
    if (w->is_ahead) {
        scan_end(w->j, w->ahead_from);
    }
    job_ahead_drop(&w->page_ahead);
    job_ahead_drop(&w->waits_ahead);
    job_ahead_drop(&w->tries_ahead);
    w->is_ahead = false;
}

/* ---- completing an attempt ---- */

/* Deletes the job. If `dead` is not NULL, also stores it as a dead job. */
static int work_remove(struct work *w, const struct work_keys *k,
                       const struct job *dead, bool *out_done)
{
    const struct kv_txn_op ops[] = {
        op_of(KV_OP_DEL, k->job, kv_nil()),
        op_of(KV_OP_DEL, k->since, kv_nil()),
        op_of(KV_OP_DEL, w->j->lease.proof_key, kv_nil()),
        op_of(KV_OP_DEL, w->j->lease.key, kv_nil()),
        op_of(KV_OP_PUT, k->dead, dead != NULL ? dead->value : kv_nil()),
    };

    return job_end(w->j,
                   &(struct kv_txn){.then = ops, .then_count = dead != NULL ? 5 : 4},
                   out_done);
}

/* Releases the job with so many `attempts` used. It becomes ready after `ms`. */
static int work_leave(struct work *w, uint64_t attempts, uint32_t ms, bool *out_done)
{
    char text[JOB_PROOF_BYTES];
    struct kv_txn_op ops[2];

    (void)snprintf(text, sizeof text, "%llu", (unsigned long long)attempts);
    ops[0] = op_of(KV_OP_PUT, w->j->lease.proof_key, kv_str(text));
    ops[1] = op_of(ms > 0 ? KV_OP_PUT : KV_OP_DEL, w->j->lease.key, kv_str("later"));
    ops[1].ttl_ms = ms;
    return job_end(w->j, &(struct kv_txn){.then = ops, .then_count = 2}, out_done);
}

static int work_fail(struct work *w, const struct work_keys *k, const struct job *job,
                     uint64_t attempts, const char *why)
{
    uint32_t ms = job_backoff_ms(w->backoff_ms, attempts, w->jitter);
    bool is_unsure = w->j->is_unsure;
    bool is_dead = attempts >= w->attempts_max;
    bool is_ours;
    int status;

    if (is_dead) {
        status = work_remove(w, k, job, &is_ours);
    } else {
        status = work_leave(w, attempts, ms, &is_ours);
    }
    if (status != CTL_OK) {
        return status;
    }
    if (is_ours && is_dead) {
        ctl_say(
            "%s: job %s, attempt %llu: %s; marked as dead, see: kvctl queue dead %s",
            w->j->name, job->id, (unsigned long long)attempts, why, w->j->operand);
    } else if (is_ours) {
        ctl_say("%s: job %s, attempt %llu: %s; retrying in %.1fs", w->j->name, job->id,
                (unsigned long long)attempts, why, (double)ms / MS_PER_S);
    } else if (!is_unsure && !w->j->is_unsure) {
        ctl_say("%s: job %s, attempt %llu: another worker has taken over the job",
                w->j->name, job->id, (unsigned long long)attempts);
    }
    return CTL_OK;
}

static int work_run(struct work *w, const struct work_keys *k, const struct job *job,
                    uint64_t attempts)
{
    struct jobs *j = w->j;
    char why[JOB_PROOF_BYTES];
    bool is_done = false;
    int ended = 0;
    int status;

    if (attempts > w->attempts_max) {
        return work_fail(w, k, job, attempts - 1, "the worker did not report a result");
    }
    if (j->signal != 0) {
        return work_leave(w, attempts - 1, 0, &is_done);
    }
    j->runs_left--;
    j->ctl->has_effect = true;
    status = job_run(j, job, attempts, &ended);
    if (status != CTL_OK || (ended != 0 && j->signal != 0)) { /* Refund the attempt. */
        int left = work_leave(w, attempts - 1, 0, &is_done);

        return status != CTL_OK ? status : left;
    }
    if (ended != 0) {
        (void)snprintf(why, sizeof why, "exit status %d", ended);
        return work_fail(w, k, job, attempts, why);
    }
    if (j->runs_left > 0 && j->signal == 0) {
        ahead_begin(w);
    }
    status = work_remove(w, k, NULL, &is_done);
    if (is_done || (status != CTL_OK && !j->is_refused)) {
        return status;
    }
    ahead_drop(w); /* The job becomes ready again. */
    return work_fail(w, k, job, attempts,
                     status != CTL_OK ? "its txn --at-end was rejected"
                                      : "a comparison in its txn --at-end was false");
}

/* ---- taking a job ---- */

static int work_take(struct work *w, const struct work_keys *k, const struct job *job,
                     uint64_t attempts_rev, bool *out_taken)
{
    const struct job_lease *l = &w->j->lease;
    const struct kv_compare compares[] = {
        {.what = KV_WHAT_REV, .key = kv_str(k->job), .rev = job->rev},
        {.what = KV_WHAT_REV, .key = kv_str(l->proof_key), .rev = attempts_rev},
        {.what = KV_WHAT_EXISTS, .key = kv_str(l->key), .exists = false},
    };
    struct kv_txn_op ops[3] = {op_of(KV_OP_PUT, l->proof_key, kv_str(l->proof)),
                               job_renewal(w->j)};
    struct kv_txn txn = {
        .compares = compares, .compares_count = 3, .then = ops, .then_count = 2};

    if (queue_line_leave(&w->line, &ops[2])) {
        txn.then_count++;
    }
    return job_take(w->j, &txn, out_taken);
}

/* `tries` is the job's key of that kind, and zeroed if it is missing. If it is
 * outdated, the job is not taken. */
static int work_attempt(struct work *w, const struct job *job, const struct job *tries)
{
    struct jobs *j = w->j;
    uint64_t attempts = job_number_read(tries->value) + 1;
    char since[JOB_ID_BYTES];
    struct work_keys k;
    bool is_taken = false;
    int status;

    ahead_drop(w);
    job_id_next(job->id, since);
    (void)job_key(j->name, 'q', job->id, k.job);
    (void)job_key(j->name, 's', since, k.since);
    (void)job_key(j->name, 'd', job->id, k.dead);
    (void)job_key(j->name, 'w', job->id, j->lease.key);
    (void)job_key(j->name, 't', job->id, j->lease.proof_key);
    status = job_proof_generate(j, attempts, &w->jitter);
    if (status == CTL_OK) {
        status = work_take(w, &k, job, tries->rev, &is_taken);
    }
    w->is_contended = !is_taken && w->is_current;
    if (status != CTL_OK || !is_taken) {
        return status;
    }
    return work_run(w, &k, job, attempts);
}

static int work_attempt_after_get(struct work *w, const struct job *job)
{
    const struct kv_result *r = NULL;
    char key[JOB_KEY_BYTES];
    int status = job_call(w->j, kv_get(job_key(w->j->name, 't', job->id, key)), &r);

    if (status == CTL_OK) {
        status = work_attempt(w, job, &(struct job){.value = r->value, .rev = r->rev});
    }
    kv_result_free(r);
    return status;
}

/* Tries a job of w->page. */
static int work_attempt_found(struct work *w, const struct job *job)
{
    const struct job_page *tries = &w->tries;
    uint32_t at = 0;

    while (at < tries->count && strcmp(tries->jobs[at].id, job->id) < 0) {
        at++;
    }
    if (tries->result == NULL || (at == tries->count && tries->result->more)) {
        return work_attempt_after_get(w, job);
    }
    if (at < tries->count && strcmp(tries->jobs[at].id, job->id) == 0) {
        return work_attempt(w, job, &tries->jobs[at]);
    }
    return work_attempt(w, job, &(struct job){0});
}

/* Tries the job that the line has assigned to this worker. */
static int work_attempt_own(struct work *w)
{
    struct queue_line *line = &w->line;
    const struct kv_result *r = NULL;
    char key[JOB_KEY_BYTES];
    struct job job = {.rev = line->own_rev};
    int status;

    memcpy(job.id, line->own_job, sizeof job.id);
    line->own_job[0] = '\0';
    w->is_current = false;
    if (job.rev != 0) { /* The line changes the value only while this worker waits. */
        job.value = kv_mem(line->own_value, line->own_value_len);
        return work_attempt(w, &job, &(struct job){0});
    }
    status = job_call(w->j, kv_get(job_key(w->j->name, 'q', job.id, key)), &r);
    if (status == CTL_OK && r->found) {
        job.value = r->value;
        job.rev = r->rev;
        status = work_attempt_after_get(w, &job);
    }
    kv_result_free(r);
    return status;
}

/* Removes from w->page the jobs that are running, delayed or assigned to other workers,
 * as well as those beyond the end of w->waits, whose state is unknown. `next` is where
 * to continue if no job remains. */
static void page_filter_ready(struct work *w, char next[JOB_ID_BYTES])
{
    const struct job_page *waits = &w->waits;
    uint32_t ready = 0, at = 0;

    for (uint32_t i = 0; i < w->page.count; i++) {
        const struct job job = w->page.jobs[i];

        while (at < waits->count && strcmp(waits->jobs[at].id, job.id) < 0) {
            at++;
        }
        if (at == waits->count && waits->result->more) {
            memcpy(next, job.id, JOB_ID_BYTES);
            break;
        }
        if ((at == waits->count || strcmp(waits->jobs[at].id, job.id) != 0) &&
            !queue_line_is_assigned(&w->line, job.id)) {
            w->page.jobs[ready++] = job;
        }
        job_id_after(job.id, next);
    }
    w->page.count = ready;
}

/* Returns true if the scan beside the last completion has found ready jobs. Its pages
 * may differ on the job that was completed, whose key in j->lease is therefore
 * skipped. */
static bool ahead_take(struct work *w)
{
    struct job_page *page = &w->page;
    char next[JOB_ID_BYTES], key[JOB_KEY_BYTES];
    uint32_t count = 0;

    if (!w->is_ahead || !job_ahead_take(&w->page_ahead, page) ||
        !job_ahead_take(&w->waits_ahead, &w->waits) ||
        !job_ahead_take(&w->tries_ahead, &w->tries)) {
        return false;
    }
    for (uint32_t i = 0; i < page->count; i++) {
        (void)job_key(w->j->name, 'w', page->jobs[i].id, key);
        if (strcmp(key, w->j->lease.key) != 0) {
            page->jobs[count++] = page->jobs[i];
        }
    }
    page->count = count;
    page_filter_ready(w, next);
    if (page->count == 0) {
        return false;
    }
    /* An earlier job that has become ready since this scan is found by the next. */
    memcpy(w->ahead_from, page->jobs[0].id, sizeof w->ahead_from);
    return true;
}

/* Fills w->page with ready jobs, if there are any. No job before j->from is ready; the
 * watches lower j->from when an earlier job may have become ready. */
static int work_find(struct work *w)
{
    struct jobs *j = w->j;
    char from[JOB_ID_BYTES];
    uint32_t limit = WORK_PAGE;
    bool has_more = true;
    int status = CTL_OK;
    bool is_found = ahead_take(w);

    ahead_drop(w);
    w->is_current = !is_found;
    if (is_found) {
        return CTL_OK;
    }
    scan_begin(j, from);
    job_page_close(&w->page);
    job_page_close(&w->tries);
    while (status == CTL_OK && w->page.count == 0 && has_more && j->signal == 0) {
        status = job_page_read(j, 'q', from, limit, &w->page);
        has_more = w->page.count > 0 && w->page.result->more;
        if (w->page.count > 0) {
            status = job_page_read(j, 'w', w->page.jobs[0].id, limit, &w->waits);
        }
        if (status == CTL_OK && w->page.count > 0) {
            page_filter_ready(w, from);
            has_more = has_more || w->waits.result->more;
        }
        limit = KV_MIN(4 * limit, (uint32_t)JOB_PAGE_MAX);
    }
    if (w->page.count > 0) {
        memcpy(from, w->page.jobs[0].id, sizeof from);
    }
    scan_end(j, from);
    return status;
}

static int work_loop(struct work *w)
{
    struct jobs *j = w->j;
    int status = CTL_OK;

    while (status == CTL_OK && j->signal == 0 && j->runs_left > 0) {
        if (w->line.own_job[0] != '\0') {
            status = work_attempt_own(w);
            continue;
        }
        /* Busy workers must notice expired leases too. */
        status = queue_line_wait(&w->line, 0);
        if (status == CTL_OK) {
            status = work_find(w);
        }
        if (status != CTL_OK || j->signal != 0) {
            break;
        }
        if (w->page.count > 0) {
            uint32_t place = w->is_contended ? w->jitter % w->page.count : 0;

            status = work_attempt_found(w, &w->page.jobs[place]);
            continue;
        }
        w->is_contended = false;
        if (ctl_has(j->ctl, CTL_OPT_DRAIN)) {
            status = job_page_read(j, 'q', "", 1, &w->page);
            if (w->page.count == 0) {
                break;
            }
        }
        status = queue_line_wait(&w->line, JOB_POLL_MS);
    }
    return status;
}

int queue_work(struct ctl *ctl)
{
    struct work *w = arena_zalloc(&ctl->arena, sizeof *w);
    int status;

    if (w == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    w->attempts_max = WORK_ATTEMPTS_DEFAULT;
    w->backoff_ms = WORK_BACKOFF_MS_DEFAULT;
    if (ctl_has(ctl, CTL_OPT_TRIES) &&
        (!ctl_number_parse(ctl->values[CTL_OPT_TRIES], WORK_ATTEMPTS_MAX,
                           &w->attempts_max) ||
         w->attempts_max == 0)) {
        return ctl_fail(CTL_USAGE, "--tries takes a number from 1 to %d",
                        WORK_ATTEMPTS_MAX);
    }
    ctl->is_long_running = true;
    status = job_time_option(ctl, CTL_OPT_BACKOFF, 1, &w->backoff_ms);
    if (status != CTL_OK) {
        return status;
    }
    status = job_open(ctl, ctl->words[1], 2, &w->j);
    if (status != CTL_OK) {
        return status;
    }
    w->j->lease.value = "work";
    w->line.jobs = w->j;
    status = work_loop(w);
    queue_line_stop(&w->line);
    job_page_close(&w->page);
    job_page_close(&w->waits);
    job_page_close(&w->tries);
    ahead_drop(w);
    return job_close(w->j, status);
}
