/* jepsen/judge.c - what a run has to show, and which checkers judge it. */
#include "jepsen/judge.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "jepsen/checker/append.h"
#include "jepsen/checker/bank.h"
#include "jepsen/checker/availability.h"
#include "jepsen/checker/counter.h"
#include "jepsen/checker/graph.h"
#include "jepsen/checker/leased.h"
#include "jepsen/checker/leases.h"
#include "jepsen/checker/linear.h"
#include "jepsen/checker/marks.h"
#include "jepsen/checker/once.h"
#include "jepsen/checker/replay.h"
#include "jepsen/checker/session.h"
#include "jepsen/checker/set.h"
#include "jepsen/checker/unique.h"
#include "jepsen/explain.h"
#include "jepsen/handoffs.h"
#include "jepsen/outages.h"
#include "common/base/arena.h"

#define NS_PER_MS INT64_C(1000000)

enum {
    JUDGE_LINE_BYTES = 512
};

static void anomaly(struct verdict *v, const char *kind, const char *format, ...)
    KV_PRINTF(3, 4);
static void anomaly(struct verdict *v, const char *kind, const char *format, ...)
{
    struct verdict_anomaly a = {.key = 0};
    va_list args;

    snprintf(a.kind, sizeof a.kind, "%s", kind);
    va_start(args, format);
    vsnprintf(a.text, sizeof a.text, format, args);
    va_end(args);
    verdict_add(v, &a);
}

/* ---- what makes a run worth believing ---- */

static void judge_rate(struct run *r)
{
    struct verdict *v = run_verdict(r, "rate");

    verdict_fact(v, "ops_per_s", r->clean_rate);
    if (r->o->clean_s > 0 && r->clean_rate < r->o->rate_min) {
        verdict_doubt(
            v,
            "only %.0f operations per second before the first fault; --rate-min is %u",
            r->clean_rate, r->o->rate_min);
    }
}

static void judge_stats(struct run *r)
{
    struct verdict *v = run_verdict(r, "stats");
    const struct workload *w = r->workload;

    verdict_fact(v, "ok", (double)r->count.ok);
    verdict_fact(v, "fail", (double)r->count.fail);
    verdict_fact(v, "info", (double)r->count.info);
    for (uint32_t i = 0; i < w->fs_count; i++) {
        verdict_fact(v, history_f_name(w->fs[i]), (double)r->ok_by_f[w->fs[i]]);
        if (r->ok_by_f[w->fs[i]] == 0) {
            verdict_doubt(v, "no %s ever succeeded", history_f_name(w->fs[i]));
        }
    }
    if (r->bad[0] != '\0') {
        anomaly(v, "nonsense", "%s", r->bad);
    }
}

/* Each fault of the list stands for a guarantee, so each must have an effect. */
static void judge_listed(const struct run *r, struct verdict *v)
{
    for (const struct run_fault *f = r->faults; f < r->faults + r->faults_count; f++) {
        const int64_t stalled_ns =
            stalls_overlap_ns(outages_stalls(r), f->begin_ns, f->begun_ns);

        /* The probes have timeouts. */
        if (!f->effective && 2 * stalled_ns < f->begun_ns - f->begin_ns) {
            verdict_doubt(v, "#%u (%s) was not confirmed: %s", f->number, f->text,
                          f->why);
        } else if (!f->effective && v->valid == VERDICT_VALID) {
            snprintf(v->text, sizeof v->text, "the machine was too slow to confirm #%u",
                     f->number);
        }
    }
}

static void judge_nemesis(struct run *r)
{
    struct verdict *v = run_verdict(r, "nemesis");
    const struct nemesis_summary *s = &r->nemesis;
    bool wanted =
        r->is_existing ? r->o->fault_start != NULL : strcmp(r->o->nemesis, "none") != 0;
    bool draws = strstr(r->o->nemesis, "swarm") != NULL;

    verdict_fact(v, "begun", s->begun);
    verdict_fact(v, "effective", s->effective);
    verdict_fact(v, "without_effect", s->failed);
    if (s->wrongs > 0) {
        anomaly(v, "not-refused", "%u times: %s", s->wrongs, s->wrong);
    }
    if (s->replacements > 0) {
        verdict_fact(v, "replacements", s->replacements);
    }
    if (s->points > 0) {
        verdict_fact(v, "failpoints", s->points);
    }
    if (wanted && (s->begun == 0 || s->effective == 0)) {
        verdict_doubt(v, "no fault had an effect that a probe could confirm");
    }
    if (!draws && s->kinds_unproven > 0) { /* A swarm may not have drawn them. */
        verdict_doubt(v, "%u of %u fault kinds never had an effect", s->kinds_unproven,
                      s->kinds);
    }
    if (options_tests_guarantees(r->o)) {
        judge_listed(r, v);
    }
}

/* Returns why the history cannot show the service of the healthy nodes, or NULL. */
static const char *healthy_refusal(const struct run *r)
{
    if (r->workload->retries || r->workload->knows_all) {
        return "the clients of this workload fail over, so no node was judged";
    }
    if (r->o->deadline_ms < AVAILABILITY_PROMPT_MS) {
        return "not judged: that needs a --deadline of at least 1 s";
    }
    return NULL;
}

/* Returns how long the healthy nodes may be slow after links were degraded. */
static int64_t impaired_ns(const struct options *o)
{
    const uint32_t least_ms = options_tests_guarantees(o) ? NEMESIS_IMPAIRED_MS : 0;

    return KV_MAX(o->recovery_max_ms, least_ms) * NS_PER_MS;
}

static void judge_availability(struct run *r)
{
    struct verdict *v = run_verdict(r, "availability");
    struct availability_fault *faults =
        kv_mem_zalloc((r->faults_count + 1) * sizeof *faults);
    bool is_stalled[RUN_FAULTS_MAX] = {false};
    const char *refusal = NULL;
    size_t count = 0;

    if (faults == NULL) {
        verdict_doubt(v, "out of memory");
        return;
    }
    for (uint32_t i = 0; i < r->faults_count; i++) {
        struct run_fault *f = &r->faults[i];
        bool must_serve = f->serves_ns != 0 || f->healthy != 0;
        int64_t end_ns =
            f->ended || must_serve ? run_fault_end_ns(r, f) : r->times.heal_ns;
        int64_t settled_ns = f->begin_ns + impaired_ns(r->o);
        struct availability_fault *a;

        f->service = RUN_SERVICE_UNJUDGED;
        if (!f->effective || end_ns <= f->begin_ns) {
            continue;
        }
        a = &faults[count++];
        *a = (struct availability_fault){.kind = f->kind,
                                         .begin_ns = f->begin_ns,
                                         .end_ns = end_ns,
                                         .recover_ms = outages_recover_ms(r, f, false),
                                         .serves_ns = f->serves_ns,
                                         .out_is_stalled = &is_stalled[i]};
        /* A shorter rest of the fault has too few requests to judge. */
        if (f->healthy != 0 &&
            end_ns - settled_ns >= AVAILABILITY_PROMPT_MS * NS_PER_MS) {
            refusal = healthy_refusal(r);
            a->serves_ns = refusal == NULL ? settled_ns : 0;
            a->healthy = f->healthy;
        }
        if (a->serves_ns != 0) {
            f->service = RUN_SERVICE_JUDGED;
        }
    }
    availability_check(&r->history, faults, count, outages_stalls(r), &r->pauses, v);
    for (uint32_t i = 0; i < r->faults_count; i++) {
        if (is_stalled[i]) {
            r->faults[i].service = RUN_SERVICE_MACHINE_TOO_SLOW;
        }
    }
    outages_judge(r, v);
    if (refusal != NULL && v->is_measured) {
        snprintf(v->text, sizeof v->text, "%s", refusal);
    }
    kv_mem_free(faults);
}

static void judge_health(struct run *r)
{
    const struct nemesis_summary *s = &r->nemesis;
    struct verdict *v = s->reports > 0 ? run_verdict(r, "health") : NULL;

    if (v != NULL) {
        verdict_fact(v, "reports", s->reports);
    }
    if (v != NULL && s->misreports > 0) {
        anomaly(v, "misreported", "%u times: %s", s->misreports, s->misreport);
    }
}

/* ---- nodes ---- */

/* Reports that kvd has missed a timeout of the harness after the faults. */
static void lateness_add(const struct run *r, struct verdict *v, const char *kind,
                         const char *text)
{
    if (run_ended_stalled(r)) {
        verdict_doubt(v, "the machine was too slow: %s", text);
    } else {
        anomaly(v, kind, "%s", text);
    }
}

static void judge_ending(const struct run *r, struct verdict *v)
{
    char text[JUDGE_LINE_BYTES];

    for (uint32_t i = 1; i <= r->o->nodes; i++) {
        if ((r->final_failed & ~r->damaged & CLUSTER_BIT(i)) != 0) {
            snprintf(text, sizeof text,
                     "no final read through node %u succeeded after the faults ended",
                     i);
            lateness_add(r, v, "no-final-read", text);
        }
    }
    if (r->cut_short[0] != '\0') {
        verdict_doubt(v, "the run ended early: %s", r->cut_short);
    }
}

static void judge_nodes(struct run *r)
{
    struct verdict *v = run_verdict(r, "nodes");
    char text[JUDGE_LINE_BYTES];
    uint32_t starts = 0;

    if (!r->healed) {
        snprintf(text, sizeof text,
                 "the cluster did not become ready after the faults ended: %s",
                 r->heal_why);
        lateness_add(r, v, "not-healed", text);
    }
    for (uint32_t i = 0; i < r->o->nodes; i++) {
        const struct cluster_node_info *n = &r->nodes[i];

        starts += n->starts;
        if (n->deaths > r->nemesis.supervised_exits[i] &&
            (r->damaged & CLUSTER_BIT(i + 1)) == 0) {
            anomaly(
                v, "died",
                "node %u exited unexpectedly or crashed during shutdown %u times; see "
                "its log",
                i + 1, n->deaths);
        }
        if ((r->stops_late & CLUSTER_BIT(i + 1)) != 0) {
            snprintf(text, sizeof text, "node %u did not exit in time after SIGTERM",
                     i + 1);
            lateness_add(r, v, "no-end", text);
        }
    }
    verdict_fact(v, "starts", starts);
    judge_ending(r, v);
}

/* Blanks the run's folder out: its name may be that of a nemesis. */
static void folder_blank(char *line, const char *log_path)
{
    const char *slash = strrchr(log_path, '/');
    size_t len = slash == NULL ? 0 : (size_t)(slash - log_path);

    for (char *p = line; len > 0 && *p != '\0'; p++) {
        if (strncmp(p, log_path, len) == 0) {
            memset(p, '.', len);
        }
    }
}

void judge_log(const char *path, uint32_t node, struct verdict *v)
{
    static const char *const patterns[] = {
        "assertion failed", "Sanitizer", "runtime error", "panic", "segmentation fault",
    };
    char line[JUDGE_LINE_BYTES];
    FILE *f = fopen(path, "re");

    if (f == NULL) {
        verdict_doubt(v, "node %u has no log", node);
        return;
    }
    while (fgets(line, sizeof line, f) != NULL) {
        if (strncmp(line, "kvd: failpoint ", 15) == 0) {
            continue; /* The nemesis wanted it. */
        }
        folder_blank(line, path);
        for (size_t i = 0; i < KV_ARRAY_COUNT(patterns); i++) {
            if (strcasestr(line, patterns[i]) != NULL) {
                line[strcspn(line, "\n")] = '\0';
                anomaly(v, "log", "node %u: %.400s", node, line);
                break;
            }
        }
    }
    fclose(f);
}

static void judge_logs(struct run *r)
{
    struct verdict *v = run_verdict(r, "logs");

    for (uint32_t i = 0; i < r->o->nodes; i++) {
        if ((r->damaged & CLUSTER_BIT(i + 1)) == 0) {
            judge_log(r->nodes[i].log_path, i + 1, v);
        }
    }
}

/* ---- what clients saw ---- */

static struct bank_rules bank_rules(const struct run *r)
{
    struct bank_rules rules = {.total = BANK_TOTAL_UNKNOWN,
                               .allows_negative = r->o->negative_balances,
                               .allows_omissions = r->is_foreign};

    if (options_has(r->o, "total")) {
        rules.total = (int64_t)r->o->total;
    }
    return rules;
}

static void check_run(struct run *r, enum workload_check check)
{
    struct verdict *v = run_verdict(r, "append");

    switch (check) {
    case WORKLOAD_CHECK_LINEAR:
        linear_check_from(&r->history,
                          options_has(r->o, "initial") ? (int64_t)r->o->initial
                                                       : HISTORY_NIL_INT,
                          &LINEAR_LIMITS_DEFAULT, v);
        break;
    case WORKLOAD_CHECK_REPLAY:
        if (options_level(r->o) == KV_LEVEL_QUORUM) {
            replay_check_values(&r->history, v);
        } else {
            replay_check(&r->history, v);
        }
        break;
    case WORKLOAD_CHECK_SET: /* A read asks group after group: it is no one look. */
        set_check(&r->history, r->allows_stale ? SET_EVENTUAL : SET_FRESH, v);
        break;
    case WORKLOAD_CHECK_COUNTER:
        counter_check(&r->history, v);
        break;
    case WORKLOAD_CHECK_IDS:
        unique_check(&r->history, v);
        break;
    case WORKLOAD_CHECK_ONCE:
        once_check(&r->history, v);
        break;
    case WORKLOAD_CHECK_SESSION:
        session_check(&r->history, v);
        break;
    case WORKLOAD_CHECK_APPEND:
        append_check(&r->history, v);
        break;
    case WORKLOAD_CHECK_BANK: /* Of all banks at once: each has the same total. */
        bank_check(&r->history, bank_rules(r), v);
        break;
    case WORKLOAD_CHECK_GRAPH:
        graph_check(&r->history, v);
        break;
    case WORKLOAD_CHECK_LEASES:
        leases_check(&r->history, v);
        break;
    case WORKLOAD_CHECK_LEASED:
        leased_check(&r->history, v);
        break;
    case WORKLOAD_CHECK_MARKS:
        marks_check(&r->history, v);
        break;
    case WORKLOAD_CHECK_END:
        break;
    }
}

/* ---- all ---- */

void judge_history(struct run *r)
{
    for (const enum workload_check *c = r->workload->checks; *c != WORKLOAD_CHECK_END;
         c++) {
        if (!r->is_foreign || *c != WORKLOAD_CHECK_REPLAY) {
            check_run(r, *c);
        }
    }
    r->valid = VERDICT_VALID;
    for (uint32_t i = 0; i < r->verdicts_count; i++) {
        struct verdict *v = &r->verdicts[i];

        if (r->is_foreign && v->is_vacuous) {
            v->valid = VERDICT_VALID;
        }
        r->valid = verdict_worse(r->valid, v->valid);
    }
    explain_run(r);
}

void judge_beside(struct run *r, struct run *side)
{
    const struct verdict *worst = side->verdicts;
    char name[sizeof worst->checker];
    struct verdict *v;

    judge_rate(side);
    judge_stats(side);
    judge_availability(side);
    judge_ending(side, run_verdict(side, "nodes"));
    judge_history(side);
    while (worst->valid != side->valid) {
        worst++;
    }
    snprintf(name, sizeof name, "beside/%s", side->workload->name);
    v = run_verdict(r, name);
    verdict_fact(v, "ok", (double)side->count.ok);
    verdict_fact(v, "fail", (double)side->count.fail);
    verdict_fact(v, "info", (double)side->count.info);
    if (side->valid == VERDICT_INVALID) {
        anomaly(v, worst->checker, "%s", worst->text);
    } else if (side->valid == VERDICT_UNKNOWN) {
        verdict_doubt(v, "%s", worst->text);
    }
}

void judge_run(struct run *r)
{
    if (r->program != NULL) {
        program_judge(r);
    } else {
        judge_rate(r);
        judge_stats(r);
    }
    judge_nemesis(r);
    handoffs_judge(r);
    if (r->program == NULL) {
        judge_availability(r);
    }
    if (!r->is_existing) {
        judge_health(r);
        judge_nodes(r);
        judge_logs(r);
    }
    judge_history(r);
}
