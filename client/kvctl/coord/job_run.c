/* client/kvctl/coord/job_run.c - a job's lease, command and deferred transaction.
 *
 * `kvctl txn --at-end` appends its arguments, each followed by a NUL, to a memfd of the
 * kvctl that runs the command. KVCTL_AT_END identifies that file as
 * PID:DESCRIPTOR:INODE. The inode keeps a leftover process of an earlier job from
 * writing to a later job's file. */
#include "client/kvctl/coord/job.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/core/child.h"
#include "client/kvctl/core/fence.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/kv/commands.h"
#include "common/io/monotonic.h"
#include "rpc/limits.h"

enum {
    JOB_RENEW_PAUSE_MS = 200,
    JOB_VARIABLE_BYTES = 96,
};

/* ---- the lease ---- */

int job_proof_generate(struct jobs *j, uint64_t number, uint32_t *out_jitter)
{
    unsigned long long drawn[3];

    if (getrandom(drawn, sizeof drawn, 0) != (ssize_t)sizeof drawn) {
        return ctl_fail(CTL_DATA, "cannot get random bytes: %s", strerror(errno));
    }
    (void)snprintf(j->lease.proof, sizeof j->lease.proof, "%llu %016llx%016llx",
                   (unsigned long long)number, drawn[0], drawn[1]);
    *out_jitter = (uint32_t)drawn[2];
    return CTL_OK;
}

struct kv_compare job_proof(const struct jobs *j)
{
    return (struct kv_compare){.what = KV_WHAT_VALUE,
                               .key = kv_str(j->lease.proof_key),
                               .value = kv_str(j->lease.proof)};
}

struct kv_txn_op job_renewal(const struct jobs *j)
{
    return (struct kv_txn_op){.op = KV_OP_PUT,
                              .key = kv_str(j->lease.key),
                              .value = kv_str(j->lease.value),
                              .ttl_ms = j->lease.ms};
}

int job_take(struct jobs *j, const struct kv_txn *txn, bool *out_taken)
{
    const struct kv_compare proof = job_proof(j);
    const struct kv_txn_op put = job_renewal(j);
    const struct kv_txn renew = {
        .compares = &proof, .compares_count = 1, .then = &put, .then_count = 1};
    int status;
    bool must_verify;

    while (j->lease.is_asking) { /* Let a renewal of the previous lease complete. */
        job_poll(j, JOB_POLL_MS);
    }
    status = job_transact(j, txn, out_taken);
    /* Verify by renewing: a slowly granted lease may have expired, and a failed
     * comparison may be the effect of our own first attempt. */
    if (*out_taken) {
        must_verify = monotonic_ms() > j->asked_at + j->lease.ms / 3;
    } else {
        must_verify = j->is_unsure;
    }
    if (status == CTL_OK && must_verify) {
        status = job_transact(j, &renew, out_taken);
    }
    j->lease.asked_at = j->asked_at;
    j->lease.is_lost = !*out_taken;
    return status;
}

static void on_renewed(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct jobs *j = ctx;

    (void)client;
    j->lease.is_asking = false;
    if (r->error == 0 && r->succeeded) {
        j->lease.asked_at = KV_MAX(j->lease.asked_at, j->lease.sent_at);
    } else if (r->error == 0 || r->error == KV_ERR_FENCED ||
               r->error == KV_ERR_OTHER_CLUSTER) {
        j->lease.is_lost = true;
    }
}

uint64_t job_lease_renew(struct jobs *j)
{
    struct job_lease *l = &j->lease;
    uint64_t now = monotonic_ms();
    uint64_t due = KV_MAX(l->asked_at + l->ms / 3, l->sent_at + JOB_RENEW_PAUSE_MS);
    const struct kv_compare proof = job_proof(j);
    const struct kv_txn_op put = job_renewal(j);
    const struct kv_txn renew = {
        .compares = &proof, .compares_count = 1, .then = &put, .then_count = 1};
    struct kv_request request = kv_transact(&renew);

    l->is_lost = l->is_lost || now >= l->asked_at + l->ms;
    if (l->is_lost) {
        return 0;
    }
    if (!l->is_asking && now >= due) {
        request.deadline_ms = KV_MIN(l->ms / 3, j->ctl->timeout_ms);
        l->sent_at = now;
        if (ctl_fence(j->ctl, &request) == CTL_OK) {
            l->is_asking = kv_start(j->ctl->client, request, on_renewed, j) == 0;
        }
    }
    return due > now ? due - now : JOB_RENEW_PAUSE_MS;
}

/* ---- txn --at-end ---- */

/* Parses the file into j->at_end. */
static int at_end_read(struct jobs *j, int file)
{
    off_t size = lseek(file, 0, SEEK_END);
    const char **words;
    char *bytes;
    int count = 0;

    if (size == 0) {
        return CTL_OK;
    }
    if (size < 0 || size > KV_REQUEST_BYTES_MAX) {
        return ctl_fail(CTL_USAGE,
                        "txn --at-end: the deferred transaction exceeds 1.5 MiB");
    }
    bytes = arena_zalloc(&j->scratch, (size_t)size + 1);
    words = arena_alloc(&j->scratch, (size_t)size * sizeof *words);
    if (bytes == NULL || words == NULL || pread(file, bytes, (size_t)size, 0) != size) {
        return ctl_fail(CTL_DATA,
                        "cannot read the transaction that txn --at-end deferred");
    }
    for (const char *at = bytes; at < bytes + size; at += strlen(at) + 1) {
        words[count++] = at;
    }
    return ctl_txn_parse(&j->scratch, words, count, &j->at_end);
}

int job_end(struct jobs *j, const struct kv_txn *own, bool *out_succeeded)
{
    struct kv_compare compares[KV_TXN_OPS_MAX + JOB_OWN_OPS_MAX];
    struct kv_txn_op ops[KV_TXN_OPS_MAX + JOB_OWN_OPS_MAX];
    const struct kv_txn *parts[] = {&j->at_end, own};
    struct kv_txn txn = {.compares = compares, .then = ops, .compares_count = 1};

    KV_ASSERT(own->compares_count < JOB_OWN_OPS_MAX &&
              own->then_count <= JOB_OWN_OPS_MAX);
    compares[0] = job_proof(j);
    for (size_t p = 0; p < KV_ARRAY_COUNT(parts); p++) {
        for (size_t i = 0; i < parts[p]->compares_count; i++) {
            compares[txn.compares_count++] = parts[p]->compares[i];
        }
        for (size_t i = 0; i < parts[p]->then_count; i++) {
            ops[txn.then_count++] = parts[p]->then[i];
        }
    }
    j->at_end = (struct kv_txn){0};
    return job_transact(j, &txn, out_succeeded);
}

/* ---- the command ---- */

/* Returns the ms until the command must be told to stop, so that it has exited when the
 * lease expires. At 0 the lease counts as lost. */
static uint64_t lease_left_ms(struct jobs *j)
{
    uint64_t stop_at =
        j->lease.asked_at + j->lease.ms - ctl_child_grace_ms(j->lease.ms);
    uint64_t now = monotonic_ms();

    j->lease.is_lost = j->lease.is_lost || now >= stop_at;
    return j->lease.is_lost ? 0 : stop_at - now;
}

/* Renews the lease until the command has exited. A first signal lets the command
 * finish; a second signal or a lost lease stops it. */
static void command_wait(struct jobs *j, const struct job *job, struct ctl_child *child)
{
    bool is_stopping = false, has_reported = false;

    do {
        uint64_t left_ms = lease_left_ms(j);
        uint64_t renew_ms = job_lease_renew(j);

        if (!is_stopping && (j->lease.is_lost || j->signals_count > 1)) {
            ctl_say("%s: job %s: %s; stopping its command", j->name, job->id,
                    j->lease.is_lost ? "the lease was lost"
                                     : "received a second signal");
            ctl_child_stop(child, j->lease.asked_at + j->lease.ms);
            is_stopping = true;
        } else if (!is_stopping && j->signal != 0 && !has_reported) {
            ctl_say("%s: exiting after job %s; a second signal stops the job now",
                    j->name, job->id);
            has_reported = true;
        }
        job_poll(j, j->lease.is_lost ? JOB_POLL_MS : KV_MIN(left_ms, renew_ms));
    } while (!ctl_child_poll(child, false));
}

static int command_run(struct jobs *j, const struct job *job, uint64_t attempt,
                       const int files[2], int *out_status)
{
    char texts[3][JOB_VARIABLE_BYTES] = {"", "", "KVCTL_TRY"};
    const char *const variables[] = {texts[0],        texts[1],        texts[2],
                                     j->variables[0], j->variables[1], NULL};
    struct ctl_child c = {.words = j->command,
                          .variables = variables,
                          .input = files[0],
                          .lease_ms = j->lease.ms};
    struct stat st;
    int status;

    if (files[0] < 0 || files[1] < 0 || fstat(files[1], &st) != 0) {
        return ctl_fail(CTL_DATA, "cannot create a temporary file for the job: %s",
                        strerror(errno));
    }
    (void)snprintf(texts[0], sizeof texts[0], "KVCTL_JOB=%s", job->id);
    (void)snprintf(texts[1], sizeof texts[1], "KVCTL_AT_END=%d:%d:%llu", (int)getpid(),
                   files[1], (unsigned long long)st.st_ino);
    if (attempt > 0) {
        (void)snprintf(texts[2], sizeof texts[2], "KVCTL_TRY=%llu",
                       (unsigned long long)attempt);
    }
    if (lease_left_ms(j) == 0) { /* Reading the job took too long. */
        *out_status = CTL_CHILD_SIGNALED + SIGTERM;
        return CTL_OK;
    }
    status = ctl_child_start(&c, &j->scratch);
    if (status != CTL_OK) {
        return status;
    }
    command_wait(j, job, &c);
    *out_status = c.status;
    if (c.status == 0) {
        *out_status = at_end_read(j, files[1]);
    }
    return CTL_OK;
}

int job_run(struct jobs *j, const struct job *job, uint64_t attempt, int *out_status)
{
    const int files[2] = {ctl_child_input(job->value),
                          memfd_create("kvctl at end", MFD_CLOEXEC)};
    int status;

    arena_reset(&j->scratch);
    j->at_end = (struct kv_txn){0};
    status = command_run(j, job, attempt, files, out_status);
    for (size_t i = 0; i < KV_ARRAY_COUNT(files); i++) {
        if (files[i] >= 0) {
            (void)close(files[i]);
        }
    }
    return status;
}
