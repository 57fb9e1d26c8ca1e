/* jepsen/run_data.c - what is kept of a run: life, verdicts, times to recover. */
#include <stdio.h>
#include <string.h>

#include "jepsen/run.h"
#include "jepsen/text.h"
#include "common/base/arena.h"
#include "common/base/err.h"

/* ---- life ---- */

/* A user's program records no operations. */
static const struct workload no_workload = {.name = OPTIONS_PROGRAM_WORKLOAD};

int run_open(struct run *r, const struct options *o)
{
    memset(r, 0, sizeof *r);
    r->o = o;
    r->workload = o->program != NULL ? &no_workload : workload_find(o->workload);
    if (r->workload == NULL) {
        snprintf(r->error, sizeof r->error, "--workload %s: no such workload",
                 o->workload);
        text_add_nearest(r->error, sizeof r->error, o->workload, "", workload_name_at);
        return KV_EINVAL;
    }
    history_init(&r->history);
    options_command(o, r->command, sizeof r->command);
    r->faults = kv_mem_zalloc(RUN_FAULTS_MAX * sizeof *r->faults);
    r->observed = kv_mem_zalloc(sizeof *r->observed);
    if (o->program != NULL) {
        r->program = kv_mem_zalloc(sizeof *r->program);
    }
    if (r->faults == NULL || r->observed == NULL ||
        (o->program != NULL && r->program == NULL)) {
        run_close(r);
        return KV_ENOMEM;
    }
    return 0;
}

void run_close(struct run *r)
{
    for (uint32_t i = 0; i < r->verdicts_count; i++) {
        verdict_close(&r->verdicts[i]);
    }
    r->verdicts_count = 0;
    history_close(&r->history);
    kv_mem_free(r->faults);
    r->faults = NULL;
    kv_mem_free(r->observed);
    r->observed = NULL;
    kv_mem_free(r->program);
    r->program = NULL;
}

struct verdict *run_verdict(struct run *r, const char *checker)
{
    struct verdict *v = &r->verdicts[KV_MIN(r->verdicts_count, RUN_VERDICTS_MAX - 1)];

    if (r->verdicts_count < RUN_VERDICTS_MAX) {
        r->verdicts_count++;
        verdict_init(v, checker);
    }
    return v;
}

/* ---- recovery ---- */

int64_t run_fault_end_ns(const struct run *r, const struct run_fault *f)
{
    return f->ended ? f->end_ns : r->times.faults_ns;
}

bool run_ended_stalled(const struct run *r)
{
    const int64_t begin_ns = r->times.faults_ns, end_ns = r->times.final_ns;

    return end_ns > begin_ns &&
           2 * stalls_overlap_ns(&r->stalls, begin_ns, end_ns) >= end_ns - begin_ns;
}

uint32_t run_lane_of(const struct run *r, const struct history_op *op)
{
    return (uint32_t)op->process % r->o->concurrency % r->o->keys;
}

bool run_group_in_use(const struct run *r, uint32_t *out_group)
{
    const struct history *h = &r->history;
    /* Each operation has two rows, and the lanes share the rate. */
    const size_t rows = KV_MIN(h->count, (size_t)4 * r->o->ops_per_key * r->o->keys);
    const struct history_op *latest = NULL;
    uint32_t count = 0;

    for (size_t i = h->count; i > h->count - rows; i--) {
        const struct history_op *op = &h->ops[i - 1];

        if (latest == NULL && op->type == HISTORY_OK && op->group != 0) {
            latest = op;
        }
        count += latest != NULL && op->type == HISTORY_INVOKE && op->key == latest->key;
    }
    *out_group = latest != NULL ? latest->group : 0;
    return latest != NULL && count < r->o->ops_per_key / 2;
}

/* From `from_ns` until the last lane had a write that began after it; -1 when one lane
 * had none that ended before `until_ns`. */
static double recovery(const struct run *r, int64_t from_ns, int64_t until_ns)
{
    const struct history *h = &r->history;
    bool seen[WORKLOAD_LANES_MAX] = {false};
    uint32_t left = r->o->keys;

    for (size_t i = history_row_at(h, from_ns); i < h->count && left > 0; i++) {
        const struct history_op *op = &h->ops[i];
        uint32_t lane;

        if (op->type != HISTORY_OK || !history_f_may_write(op->f) ||
            h->ops[op->mate].time_ns < from_ns) {
            continue;
        }
        if (op->time_ns >= until_ns) {
            break;
        }
        lane = run_lane_of(r, op);
        if (!seen[lane]) {
            seen[lane] = true;
            left--;
        }
        if (left == 0) {
            return stalls_excluded_ms(&r->pauses, from_ns, op->time_ns);
        }
    }
    return -1;
}

void run_recoveries(struct run *r)
{
    for (uint32_t i = 0; i < r->faults_count; i++) {
        struct run_fault *f = &r->faults[i];
        int64_t end = run_fault_end_ns(r, f);
        /* Until a fault command exits, writes may precede its effect. */
        int64_t from = f->node != 0 ? KV_MAX(f->begin_ns, f->begun_ns) : f->begin_ns;

        f->recover_ms = recovery(r, from, end);
        if (f->recover_ms >= 0) {
            f->recover_ms += stalls_excluded_ms(&r->pauses, f->begin_ns, from);
        }
        f->recover_end_ms =
            recovery(r, end, r->times.quiet_ns > 0 ? r->times.quiet_ns : INT64_MAX);
    }
}
