/* jepsen/coverage.c - counts the tests of each guarantee; see coverage.h. */
#include "jepsen/coverage.h"

#include "common/base/duration.h"

/* ---- how often a completion tests a guarantee ---- */

static uint64_t steps_count(const struct run *r, const struct history_op *op,
                            enum history_step_kind kind)
{
    const struct history_steps steps = history_steps(&r->history, op);
    uint64_t count = 0;

    for (const struct history_step *s = steps.begin; s != steps.end; s++) {
        count += s->kind == kind;
    }
    return count;
}

static bool has_mark(const struct run *r, const struct history_op *end,
                     enum history_mark_kind kind)
{
    for (uint32_t i = 0; i < end->marks_count; i++) {
        if (history_mark_at(&r->history, end, i).kind == kind) {
            return true;
        }
    }
    return false;
}

/* Returns the level of a successful read, or KV_LEVEL_DEFAULT for any other row. */
static enum kv_level level_of(const struct run *r, const struct history_op *end)
{
    const enum kv_level level = options_level(r->o) != KV_LEVEL_DEFAULT
                                    ? options_level(r->o)
                                    : r->workload->level;
    const bool reads_list =
        end->value.kind == HISTORY_MICRO && !history_writes(&r->history, end);

    if (end->type != HISTORY_OK) {
        return KV_LEVEL_DEFAULT;
    }
    if (end->f == HISTORY_READ || reads_list) {
        return level == KV_LEVEL_DEFAULT ? KV_LEVEL_LINEARIZABLE : level;
    }
    return end->f == HISTORY_QUORUM_READ ? KV_LEVEL_QUORUM : KV_LEVEL_DEFAULT;
}

static uint64_t successes(const struct run *r, const struct history_op *end)
{
    (void)r;
    return history_is_reply(end);
}

static uint64_t writes(const struct run *r, const struct history_op *end)
{
    return end->type == HISTORY_OK && history_writes(&r->history, end);
}

static uint64_t failed_writes(const struct run *r, const struct history_op *end)
{
    return end->type == HISTORY_FAIL &&
           history_writes(&r->history, &r->history.ops[end->mate]);
}

static uint64_t reads(const struct run *r, const struct history_op *end)
{
    return level_of(r, end) == KV_LEVEL_LINEARIZABLE;
}

static uint64_t quorum_reads(const struct run *r, const struct history_op *end)
{
    return level_of(r, end) == KV_LEVEL_QUORUM;
}

static uint64_t session_reads(const struct run *r, const struct history_op *end)
{
    return r->workload->passes_tokens && level_of(r, end) == KV_LEVEL_SESSION;
}

static uint64_t retries(const struct run *r, const struct history_op *end)
{
    return has_mark(r, end, HISTORY_MARK_RETRY);
}

static uint64_t transactions(const struct run *r, const struct history_op *end)
{
    (void)r;
    return end->value.kind == HISTORY_STEPS && end->type == HISTORY_OK &&
           (end->f == HISTORY_TXN || end->f == HISTORY_READ_TXN);
}

static uint64_t commits_across_groups(const struct run *r, const struct history_op *end)
{
    return writes(r, end) != 0 && has_mark(r, end, HISTORY_MARK_AT);
}

static uint64_t ranges(const struct run *r, const struct history_op *end)
{
    (void)r;
    return end->type == HISTORY_OK &&
           (end->f == HISTORY_RANGE || end->f == HISTORY_COUNT);
}

static uint64_t old_tokens(const struct run *r, const struct history_op *end)
{
    const struct history_step *fence =
        history_step_find(&r->history, &r->history.ops[end->mate], STEP_FENCE);

    return fence != NULL && fence->rev != 0 && end->text != NULL &&
           strcmp(end->text, HISTORY_FENCED) == 0;
}

static uint64_t ttls(const struct run *r, const struct history_op *end)
{
    return end->type == HISTORY_OK
               ? steps_count(r, &r->history.ops[end->mate], STEP_TTL)
               : 0;
}

static uint64_t expiries(const struct run *r, const struct history_op *end)
{
    return steps_count(r, end, STEP_EXPIRE);
}

static uint64_t events(const struct run *r, const struct history_op *end)
{
    if (end->f == HISTORY_WATCH && end->type == HISTORY_OK &&
        end->value.kind == HISTORY_LIST) {
        return 1; /* The workload marks records no single events. */
    }
    return steps_count(r, end, STEP_EVENT) + steps_count(r, end, STEP_EXPIRE);
}

/* ---- the faults that a guarantee needs ---- */

static bool is_power_loss(const struct run_fault *f)
{
    return strcmp(f->kind, "power") == 0;
}

static bool is_clock_jump(const struct run_fault *f)
{
    return strcmp(f->kind, "clock") == 0;
}

static bool is_resharding(const struct run_fault *f)
{
    return strcmp(f->kind, "groups") == 0;
}

static bool is_slow_node(const struct run_fault *f)
{
    return f->service != RUN_SERVICE_UNJUDGED && f->healthy != 0;
}

static bool is_tolerated(const struct run_fault *f)
{
    return f->service != RUN_SERVICE_UNJUDGED && f->healthy == 0;
}

/* ---- all ---- */

#define NOT_SENT "not tested: no such request succeeded in this run"

static const struct guarantee {
    const char *name, *checked, *unchecked;
    uint64_t (*times)(const struct run *r, const struct history_op *end);
    bool (*needs)(const struct run_fault *f); /* NULL: the whole run counts. */
} guarantees[] = {
    {"Durable writes", "an acknowledged write was kept", NOT_SENT, writes, NULL},
    {"fsync", "a write was kept across a power loss",
     "not tested: no node lost power during writes", writes, is_power_loss},
    {"Linearizable reads", "a read saw all acknowledged writes", NOT_SENT, reads, NULL},
    {"Quorum reads", "R replicas had all acknowledged writes", NOT_SENT, quorum_reads,
     NULL},
    {"Session reads", "a read saw what its session had seen",
     "not tested: that needs --workload session", session_reads, NULL},
    {"Three outcomes", "a failed write had no effect", "not tested: no write failed",
     failed_writes, NULL},
    {"Exactly-once writes", "a retry was not applied again",
     "not tested: no applied write was sent again", retries, NULL},
    {"Transactions", "a transaction was strictly serializable", NOT_SENT, transactions,
     NULL},
    {"Two-phase commit", "a commit across groups was atomic", NOT_SENT,
     commits_across_groups, NULL},
    {"Ranges and counts", "a result showed one point in time", NOT_SENT, ranges, NULL},
    {"Fencing tokens", "a former holder was refused",
     "not tested: no request with an old token was refused", old_tokens, NULL},
    {"Watches", "a change arrived once, and in order", NOT_SENT, events, NULL},
    {"TTLs", "a watch saw a key expire, and not early",
     "not tested: no watcher saw a key expire", expiries, NULL},
    {"Wall clocks", "a TTL was kept beside a wrong clock",
     "not tested: no TTL was set while a wall clock was wrong", ttls, is_clock_jump},
    {"Availability", "a majority served during a long fault",
     "not tested: no tolerated fault outlasted --recovery-max", successes,
     is_tolerated},
    {"Slow nodes", "the others served beside a slow node",
     "not tested: no node was slow for long enough", successes, is_slow_node},
    {"Resharding", "a request succeeded while slots moved",
     "not tested: kvjepsen added and removed no group", successes, is_resharding},
};

/* Counts the tests that completed in [begin_ns, end_ns). */
static uint64_t times_between(const struct run *r, const struct guarantee *g,
                              int64_t begin_ns, int64_t end_ns)
{
    const struct history *h = &r->history;
    uint64_t times = 0;

    for (size_t i = history_row_at(h, begin_ns);
         i < h->count && h->ops[i].time_ns < end_ns; i++) {
        if (h->ops[i].type != HISTORY_INVOKE && h->ops[i].f != HISTORY_FAULT) {
            times += g->times(r, &h->ops[i]);
        }
    }
    return times;
}

bool coverage_line(const struct run *r, uint32_t at, struct coverage_line *out)
{
    const struct guarantee *g;
    bool was_too_slow = false;

    if (at >= KV_ARRAY_COUNT(guarantees) || r->valid != VERDICT_VALID ||
        r->program != NULL || r->times.faults_ns == 0) {
        return false;
    }
    g = &guarantees[at];
    *out = (struct coverage_line){.name = g->name, .text = g->checked};
    for (const struct run_fault *f = r->faults; f < r->faults + r->faults_count; f++) {
        /* A power loss tests the writes just before it. */
        const int64_t begin_ns = f->begin_ns - (is_power_loss(f) ? NS_PER_S : 0);
        const bool judges_service =
            g->needs == is_tolerated || g->needs == is_slow_node;
        uint64_t times;

        if (!f->effective || (g->needs != NULL && !g->needs(f))) {
            continue;
        }
        if (judges_service && f->service == RUN_SERVICE_MACHINE_TOO_SLOW) {
            was_too_slow = true;
            continue;
        }
        times = times_between(r, g, begin_ns, run_fault_end_ns(r, f));
        out->faults += times > 0;
        out->times += times;
    }
    if (g->needs == NULL) {
        out->times = times_between(r, g, 0, INT64_MAX);
    }
    if (out->times == 0) {
        out->text = was_too_slow ? "not tested: this machine was too slow to judge it"
                                 : g->unchecked;
    }
    return true;
}
