/* jepsen/outages.c - the service of each node during faults; see outages.h. */
#include "jepsen/outages.h"

#include <stdio.h>
#include <stdlib.h>

#include "jepsen/checker/availability.h"

enum {
    UNTRIED_MS = 3000, /* So long without an operation in flight ends an outage. */
};

/* The state behind an entry of struct outages. Times count from the fault's start. */
struct tally {
    double since_ms, completed_ms;
    uint32_t in_flight;
    uint64_t row; /* The latest invocation. */
    bool is_failing;
};

static bool fails_over(const struct run *r)
{
    return r->workload->retries || r->workload->knows_all;
}

static void outage_extend(struct outage *o, const struct tally *t, double ms)
{
    if (ms - t->since_ms > o->longest_ms) {
        o->longest_ms = ms - t->since_ms;
        o->row = t->row;
        o->recover_ms = o->longest_ms > OUTAGES_LATENCY_MS ? -1 : o->recover_ms;
    }
}

static void row_count(struct outages *all, struct tally *tallies, uint32_t node,
                      const struct history_op *op, double ms)
{
    struct outage *o = all->list;
    struct tally *t;

    while (o < all->list + all->count && (o->node != node || o->f != op->f)) {
        o++;
    }
    if (o == all->list + all->count) {
        KV_ASSERT(all->count < KV_ARRAY_COUNT(all->list));
        all->count++;
        *o = (struct outage){.node = node, .f = op->f, .recover_ms = -1};
    }
    t = &tallies[o - all->list];
    if (op->type == HISTORY_INVOKE) {
        if (t->in_flight == 0 &&
            (!t->is_failing || ms > t->completed_ms + UNTRIED_MS)) {
            t->since_ms = ms;
        }
        t->in_flight++;
        t->row = op->index;
        return;
    }
    outage_extend(o, t, ms);
    t->in_flight--;
    t->completed_ms = ms;
    t->is_failing = availability_is_error(op);
    if (t->is_failing) {
        o->error_ms = ms;
    } else {
        t->since_ms = ms;
        o->recover_ms = o->recover_ms < 0 ? ms : o->recover_ms;
    }
}

static int by_node_and_kind(const void *a, const void *b)
{
    const struct outage *x = a, *y = b;

    return x->node != y->node ? (x->node < y->node ? -1 : 1) : (int)x->f - (int)y->f;
}

static void tallies_end(struct outages *all, const struct tally *tallies, double end_ms)
{
    for (uint32_t i = 0; i < all->count; i++) {
        if (tallies[i].in_flight > 0) {
            outage_extend(&all->list[i], &tallies[i], end_ms);
        }
    }
    qsort(all->list, all->count, sizeof *all->list, by_node_and_kind);
}

static int64_t begin_ns_of(const struct run *r, const struct run_fault *f)
{
    return f != NULL ? f->begin_ns : r->times.clean_ns;
}

static double duration_ms(const struct run *r, const struct run_fault *f)
{
    int64_t end_ns = f != NULL && f->ended ? f->end_ns : INT64_MAX;

    return (double)(KV_MIN(end_ns, r->times.faults_ns) - begin_ns_of(r, f)) / 1e6;
}

void outages_measure(const struct run *r, const struct run_fault *fault,
                     struct outages *out)
{
    struct tally tallies[KV_ARRAY_COUNT(out->list)] = {{0}};
    const struct history *h = &r->history;
    const int64_t begin_ns = begin_ns_of(r, fault);
    /* All workers of a node may still wait for earlier operations. */
    const size_t first =
        history_row_at(h, begin_ns - r->o->deadline_ms * INT64_C(1000000));
    const double end_ms = duration_ms(r, fault);

    out->count = 0;
    for (size_t i = first; i < h->count; i++) {
        const struct history_op *op = &h->ops[i], *call;
        double ms = (double)KV_MAX(op->time_ns - begin_ns, 0) / 1e6;

        if (ms >= end_ms) {
            break;
        }
        if (op->mate == HISTORY_NO_MATE || op->mate < first ||
            h->ops[KV_MAX(i, op->mate)].time_ns < begin_ns) {
            continue;
        }
        call = &h->ops[KV_MIN(i, op->mate)];
        row_count(out, tallies, 0, op, ms);
        if (!fails_over(r) && call->node != 0) {
            row_count(out, tallies, call->node, op, ms);
        }
    }
    tallies_end(out, tallies, end_ms);
}

void outages_of_writes(const struct run *r, int64_t begin_ns, int64_t end_ns,
                       struct outages *out_lanes, struct outages *out_nodes)
{
    struct tally lanes[WORKLOAD_LANES_MAX] = {{0}}, nodes[OPTIONS_NODES_MAX] = {{0}};
    const struct history *h = &r->history;
    const size_t first =
        history_row_at(h, begin_ns - r->o->deadline_ms * INT64_C(1000000));

    out_lanes->count = out_nodes->count = 0;
    for (size_t i = first; i < h->count && h->ops[i].time_ns < end_ns; i++) {
        struct history_op op = h->ops[i];
        double ms = (double)KV_MAX(op.time_ns - begin_ns, 0) / 1e6;

        if (op.f == HISTORY_READ || op.f == HISTORY_WATCH || op.f == HISTORY_FAULT ||
            op.mate < first ||
            (op.mate != HISTORY_NO_MATE &&
             h->ops[KV_MAX(i, op.mate)].time_ns < begin_ns)) {
            continue;
        }
        op.f = HISTORY_WRITE;
        row_count(out_lanes, lanes, run_lane_of(r, &op), &op, ms);
        if (!fails_over(r)) {
            row_count(out_nodes, nodes, h->ops[KV_MIN(i, op.mate)].node, &op, ms);
        }
    }
    tallies_end(out_lanes, lanes, (double)(end_ns - begin_ns) / 1e6);
    tallies_end(out_nodes, nodes, (double)(end_ns - begin_ns) / 1e6);
}

/* ---- the verdict ---- */

static bool must_serve(const struct run *r, const struct run_fault *f, uint32_t node)
{
    if (f == NULL) {
        return node == 0;
    }
    /* A client that knows all nodes may stay with one that is cut off. */
    return node == 0 ? fails_over(r) && f->tolerated == CLUSTER_ALL(r->o->nodes)
                     : (f->tolerated & CLUSTER_BIT(node)) != 0;
}

static void anomaly_add(const struct run *r, const struct run_fault *f,
                        const struct outage *o, struct verdict *v)
{
    struct verdict_anomaly a = {.kind = "unavailable",
                                .key = VERDICT_NO_KEY,
                                .ops = {o->row, r->history.ops[o->row].mate},
                                .ops_count = 2};
    char node[24];

    snprintf(node, sizeof node, "node %u", o->node);
    snprintf(a.text, sizeof a.text,
             "no %s succeeded through %s for %.0f ms of the fault %s that began at "
             "%.1f s; --recovery-max is %u",
             history_f_name(o->f), o->node != 0 ? node : "any node", o->longest_ms,
             f != NULL ? f->kind : "phase", (double)begin_ns_of(r, f) / 1e9,
             r->o->recovery_max_ms);
    verdict_add(v, &a);
}

/* Returns the longest outage that was judged, or -1. */
static double fault_judge(const struct run *r, const struct run_fault *f,
                          struct verdict *v)
{
    double longest_ms = -1;
    struct outages all;

    if (duration_ms(r, f) <= r->o->recovery_max_ms) {
        return -1;
    }
    outages_measure(r, f, &all);
    for (const struct outage *o = all.list; o < all.list + all.count; o++) {
        if (must_serve(r, f, o->node)) {
            longest_ms = KV_MAX(longest_ms, o->longest_ms);
            if (o->longest_ms > r->o->recovery_max_ms) {
                anomaly_add(r, f, o, v);
            }
        }
    }
    return longest_ms;
}

void outages_judge(const struct run *r, struct verdict *v)
{
    const char *reason =
        r->has_indirect
            ? "not judged: that needs a tolerated fault with a --fault-ms above "
              "--recovery-max"
            : "not judged: that needs a --fault-ms above --recovery-max, and for a "
              "partial partition --indirect-links on";
    double longest_ms = -1;

    for (uint32_t i = 0; !r->is_existing && i < r->faults_count; i++) {
        double ms = fault_judge(r, &r->faults[i], v);

        longest_ms = KV_MAX(longest_ms, ms);
    }
    if (r->is_existing) {
        reason = "to judge it, give a --recovery-max that is shorter than the run";
        longest_ms = options_has(r->o, "recovery-max") ? fault_judge(r, NULL, v) : -1;
    } else if (fails_over(r)) {
        reason = "the clients of this workload fail over, so no node was judged";
        longest_ms = -1;
    }
    if (longest_ms >= 0) {
        verdict_fact(v, "outage_max_ms", longest_ms);
    }
    v->is_measured &= longest_ms < 0 && v->valid == VERDICT_VALID;
    if (v->is_measured) {
        snprintf(v->text, sizeof v->text, "%s", reason);
    } else if (longest_ms >= 0 && v->valid == VERDICT_VALID) {
        snprintf(v->text, sizeof v->text,
                 "the longest judged outage was %.0f ms; --recovery-max is %u",
                 longest_ms, r->o->recovery_max_ms);
    }
}
