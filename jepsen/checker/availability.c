/* jepsen/checker/availability.c - how long did nothing succeed, per kind of fault? */
#include "jepsen/checker/availability.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/base/arena.h"

#define PROMPT_NS (AVAILABILITY_PROMPT_MS * INT64_C(1000000))

enum {
    NODES_MAX = 65, /* Node ids are lower. */
};

static bool is_success(const struct history_op *op)
{
    return op->type == HISTORY_OK && op->process != HISTORY_NEMESIS;
}

double availability_gap_ms(const struct history *h, const struct stalls *pauses,
                           int64_t begin_ns, int64_t end_ns)
{
    size_t i = history_row_at(h, begin_ns);
    int64_t last = h->count == 0 ? begin_ns : h->ops[0].time_ns;
    double ms, longest_ms = 0;

    /* From the last success before the fault on, to the first behind it. */
    for (size_t j = i; j > 0; j--) {
        if (is_success(&h->ops[j - 1])) {
            last = h->ops[j - 1].time_ns;
            break;
        }
    }
    for (; i < h->count; i++) {
        if (!is_success(&h->ops[i])) {
            continue;
        }
        ms = stalls_excluded_ms(pauses, last, h->ops[i].time_ns);
        longest_ms = KV_MAX(longest_ms, ms);
        last = h->ops[i].time_ns;
        if (last >= end_ns) {
            return longest_ms;
        }
    }
    ms = stalls_excluded_ms(pauses, last, end_ns);
    return KV_MAX(longest_ms, ms);
}

static int by_value(const void *a, const void *b)
{
    const double *x = a;
    const double *y = b;

    return *x < *y ? -1 : *x > *y;
}

static void fact(struct verdict *v, const char *kind, const char *what, double value)
{
    char name[32];

    snprintf(name, sizeof name, "%.15s_%s", kind, what);
    verdict_fact(v, name, value);
}

/* The faults of faults[first]'s kind. `times` has room for all. */
static void kind_measure(const struct history *h, const struct stalls *pauses,
                         const struct availability_fault *faults, size_t count,
                         size_t first, double *times, struct verdict *v)
{
    const char *kind = faults[first].kind;
    double gap = 0;
    size_t never = 0;
    size_t n = 0;

    for (size_t i = first; i < count; i++) {
        if (strcmp(faults[i].kind, kind) != 0) {
            continue;
        }
        gap = KV_MAX(
            gap, availability_gap_ms(h, pauses, faults[i].begin_ns, faults[i].end_ns));
        if (faults[i].recover_ms < 0) {
            never += faults[i].recover_ms > AVAILABILITY_UNMEASURED;
        } else {
            times[n++] = faults[i].recover_ms;
        }
    }
    if (n > 0) {
        qsort(times, n, sizeof *times, by_value);
        fact(v, kind, "recover_p50_ms", times[n / 2]);
        fact(v, kind, "recover_p99_ms", times[KV_MIN(n * 99 / 100, n - 1)]);
        fact(v, kind, "recover_max_ms", times[n - 1]);
    }
    fact(v, kind, "gap_max_ms", gap);
    fact(v, kind, "never", (double)never);
}

bool availability_is_error(const struct history_op *op)
{
    return op->type == HISTORY_INFO ||
           (op->type == HISTORY_FAIL && op->at_rev == 0 && !history_is_mismatch(op));
}

/* May a stall of the machine have delayed a request? */
static bool is_stalled(const struct stalls *stalls, const struct availability_fault *f,
                       int64_t call_ns, int64_t reply_ns)
{
    /* Stalled nodes cannot judge their links, so they may not have reacted yet. */
    if (call_ns < f->serves_ns + stalls_overlap_ns(stalls, f->begin_ns, call_ns)) {
        return true;
    }
    /* An election or a backlog outlasts the stall that caused it. */
    return stalls_overlap_ns(stalls, call_ns - PROMPT_NS, reply_ns) > 0;
}

/* Keeps the completion that came first. */
static void example_note(const struct history_op **io_example,
                         const struct history_op *reply)
{
    if (*io_example == NULL || reply->index < (*io_example)->index) {
        *io_example = reply;
    }
}

static void service_check(const struct history *h, const struct availability_fault *f,
                          const struct stalls *pauses, struct verdict *v)
{
    struct {
        uint32_t all, failed;
        const struct history_op *example; /* The first failure. */
    } nodes[NODES_MAX] = {{0}};
    uint32_t total = 0;

    for (size_t i = history_row_at(h, f->serves_ns);
         i < h->count && h->ops[i].time_ns < f->end_ns; i++) {
        const struct history_op *op = &h->ops[i];

        if (op->type == HISTORY_INVOKE && op->mate != HISTORY_NO_MATE &&
            op->node < NODES_MAX &&
            !is_stalled(pauses, f, op->time_ns, h->ops[op->mate].time_ns)) {
            total++;
            nodes[op->node].all++;
            if (availability_is_error(&h->ops[op->mate])) {
                nodes[op->node].failed++;
                example_note(&nodes[op->node].example, &h->ops[op->mate]);
            }
        }
    }
    if (total == 0) {
        verdict_doubt(v, "no request began while %s had to be tolerated", f->kind);
    }
    for (uint32_t node = 0; node < NODES_MAX; node++) {
        const struct history_op *op = nodes[node].example;
        struct verdict_anomaly a = {.kind = "unavailable", .key = VERDICT_NO_KEY};

        if (op != NULL &&
            100 * nodes[node].failed > AVAILABILITY_FAILED_PERCENT * nodes[node].all) {
            snprintf(a.text, sizeof a.text,
                     "%s left a healthy majority, but %u of %u later requests through "
                     "node %u failed: %.300s",
                     f->kind, nodes[node].failed, nodes[node].all, node,
                     op->text != NULL ? op->text : "");
            a.ops[a.ops_count++] = op->mate;
            a.ops[a.ops_count++] = op->index;
            verdict_add(v, &a);
        }
    }
}

/* ---- degraded links ---- */

/* The requests of one kind through the healthy nodes. */
struct service {
    uint32_t all;
    uint32_t missed;  /* Failed or late. */
    uint32_t stalled; /* Those of `missed` that a stall of the machine may explain. */
    const struct history_op *example; /* The first completion of the others. */
};

static void services_count(const struct history *h, const struct availability_fault *f,
                           const struct stalls *stalls,
                           struct service out[HISTORY_F_COUNT])
{
    for (size_t i = history_row_at(h, f->serves_ns);
         i < h->count && h->ops[i].time_ns < f->end_ns; i++) {
        const struct history_op *call = &h->ops[i], *reply;
        struct service *s = &out[call->f];

        if (call->type != HISTORY_INVOKE || call->mate == HISTORY_NO_MATE ||
            (f->healthy & CLUSTER_BIT(call->node)) == 0) {
            continue;
        }
        reply = &h->ops[call->mate];
        s->all++;
        /* A watch lasts as long as its client chooses. */
        if (!availability_is_error(reply) &&
            (call->f == HISTORY_WATCH || reply->time_ns - call->time_ns <= PROMPT_NS)) {
            continue;
        }
        s->missed++;
        if (is_stalled(stalls, f, call->time_ns, reply->time_ns)) {
            s->stalled++;
        } else {
            example_note(&s->example, reply);
        }
    }
}

static void missed_add(const struct history *h, const struct availability_fault *f,
                       const struct service *s, struct verdict *v)
{
    const struct history_op *reply = s->example, *call = &h->ops[reply->mate];
    struct verdict_anomaly a = {.kind = "unavailable",
                                .key = VERDICT_NO_KEY,
                                .ops = {call->index, reply->index},
                                .ops_count = 2};

    snprintf(
        a.text, sizeof a.text,
        "from %.0f s after the fault %s, %u of %u %s operations through the healthy "
        "nodes failed or took over %u ms; one took %.0f ms through node %u: %.200s",
        (double)(f->serves_ns - f->begin_ns) / 1e9, f->kind, s->missed, s->all,
        history_f_name(call->f), AVAILABILITY_PROMPT_MS,
        (double)(reply->time_ns - call->time_ns) / 1e6, call->node,
        reply->text != NULL ? reply->text : history_type_name(reply->type));
    verdict_add(v, &a);
}

/* Adds the requests that it has judged to *io_total. Returns false if it judges none,
 * because stalls may explain why too many were missed. */
static bool healthy_check(const struct history *h, const struct availability_fault *f,
                          const struct stalls *stalls, struct service *io_total,
                          struct verdict *v)
{
    struct service kinds[HISTORY_F_COUNT] = {{0}};
    uint32_t all = 0, missed = 0;
    bool is_violated = false, is_excused = false;

    services_count(h, f, stalls, kinds);
    for (const struct service *s = kinds; s < kinds + HISTORY_F_COUNT; s++) {
        uint32_t allowed = s->all * AVAILABILITY_MISSED_PERCENT / 100;

        if (s->missed - s->stalled > allowed) {
            missed_add(h, f, s, v);
            is_violated = true;
        } else if (s->missed > allowed) {
            is_excused = true;
        }
        all += s->all;
        missed += s->missed;
    }
    if (all == 0) {
        is_excused = stalls_overlap_ns(stalls, f->serves_ns, f->end_ns) > 0;
    }
    if (is_excused && !is_violated) {
        return false;
    }
    if (all == 0) {
        verdict_doubt(v, "no request began at a healthy node during %s", f->kind);
    }
    io_total->all += all;
    io_total->missed += missed;
    return true;
}

/* ---- all ---- */

void availability_check(const struct history *h,
                        const struct availability_fault *faults, size_t count,
                        const struct stalls *stalls, const struct stalls *pauses,
                        struct verdict *out)
{
    double *times = kv_mem_zalloc((count + 1) * sizeof *times);
    struct service total = {0};
    size_t kinds = 0;

    verdict_init(out, "availability");
    if (times == NULL) {
        verdict_doubt(out, "out of memory");
        return;
    }
    for (size_t i = 0; i < count && kinds < AVAILABILITY_KINDS_MAX; i++) {
        bool is_first = true;

        for (size_t j = 0; j < i && is_first; j++) {
            is_first = strcmp(faults[j].kind, faults[i].kind) != 0;
        }
        if (is_first) {
            kind_measure(h, pauses, faults, count, i, times, out);
            kinds++;
        }
    }
    out->is_measured = true;
    for (size_t i = 0; i < count; i++) {
        if (faults[i].serves_ns == 0) {
            continue;
        }
        if (faults[i].healthy == 0) {
            service_check(h, &faults[i], pauses, out);
            out->is_measured = false;
        } else if (healthy_check(h, &faults[i], stalls, &total, out)) {
            out->is_measured = false;
        } else if (faults[i].out_is_stalled != NULL) {
            *faults[i].out_is_stalled = true;
        }
    }
    if (total.all > 0 && out->valid == VERDICT_VALID) {
        snprintf(
            out->text, sizeof out->text,
            "%u of %u operations through the healthy nodes failed or took over %u ms",
            total.missed, total.all, AVAILABILITY_PROMPT_MS);
    }
    kv_mem_free(times);
}
