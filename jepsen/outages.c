/* jepsen/outages.c - the service of each node during faults; see outages.h. */
#include "jepsen/outages.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/base/duration.h"
#include "jepsen/text.h"

enum {
    UNTRIED_MS = 3000, /* So long without an operation in flight ends an outage. */
    NODE_IDS = 65,
    BACKLOG_MS = 1000, /* A stall so shortly before a fault still delays requests. */
    TIMED_OUT_PERCENT = 1,
};

/* The part of a history that is measured. */
struct window {
    const struct run *r;
    int64_t begin_ns, end_ns;
    size_t first; /* The first row that can belong to it. */
};

/* The state behind an entry of struct outages. Times are those of window_ms(). */
struct tally {
    bool is_open;        /* An operation has begun since the last success: a gap. */
    double since_ms;     /* The start of that gap. */
    double unserved_ms;  /* Operations show that there was no service until then. */
    double completed_ms; /* The latest completion. */
    /* By node: the start of its latest operation if that is a write which may have been
     * lost, or else -1. The node may have been able to serve ever since. */
    double lost_ms[NODE_IDS];
    uint32_t in_flight;
    uint64_t row; /* The invocation that began the gap. */
};

static bool fails_over(const struct run *r)
{
    return r->workload->retries || r->workload->knows_all;
}

static bool is_write(const struct history_op *op)
{
    return history_f_may_write(op->f);
}

static struct window window_of(const struct run *r, int64_t begin_ns, int64_t end_ns)
{
    /* All workers of a node may still wait for earlier operations. */
    const int64_t from_ns = begin_ns - r->o->deadline_ms * NS_PER_MS;

    return (struct window){r, begin_ns, end_ns, history_row_at(&r->history, from_ns)};
}

/* Returns the time since the window began, without pauses. */
static double window_ms(const struct window *w, int64_t time_ns)
{
    return stalls_excluded_ms(&w->r->pauses, w->begin_ns, KV_MAX(time_ns, w->begin_ns));
}

/* Returns the invocation of a row's operation, or NULL if the row does not count. */
static const struct history_op *call_find(const struct window *w,
                                          const struct history_op *op)
{
    const struct history_op *ops = w->r->history.ops, *call, *reply;

    if (op->f == HISTORY_FAULT || op->mate < w->first) {
        return NULL;
    }
    if (op->mate == HISTORY_NO_MATE) {
        return op->type == HISTORY_INVOKE ? op : NULL;
    }
    call = &ops[KV_MIN(op->index, op->mate)];
    reply = &ops[KV_MAX(op->index, op->mate)];
    /* A deadline also expires during a pause. */
    if (availability_is_error(reply) &&
        stalls_overlap_ns(&w->r->pauses, call->time_ns, reply->time_ns) > 0) {
        return NULL;
    }
    return reply->time_ns >= w->begin_ns ? call : NULL;
}

static void gap_begin(struct tally *t, const struct history_op *call, double ms)
{
    t->is_open = true;
    t->since_ms = t->unserved_ms = ms;
    t->row = call->index;
    for (uint32_t i = 0; i < NODE_IDS; i++) {
        t->lost_ms[i] = -1;
    }
}

static void gap_end(struct outage *o, struct tally *t, double ms)
{
    const double gap_ms = ms - t->since_ms;
    double until_ms = KV_MIN(ms, t->unserved_ms), outage_ms;

    /* Failures at a node that is cut off say nothing about one whose writers wait. */
    for (uint32_t i = 0; i < NODE_IDS; i++) {
        if (t->lost_ms[i] >= 0) {
            until_ms = KV_MIN(until_ms, t->lost_ms[i]);
        }
    }
    outage_ms = until_ms - t->since_ms;
    if (outage_ms > o->longest_ms) {
        o->longest_ms = outage_ms;
        o->row = t->row;
    }
    if (gap_ms > o->gap_ms && gap_ms > OUTAGES_LATENCY_MS) {
        o->recover_ms = -1;
        o->is_failing = outage_ms > OUTAGES_LATENCY_MS && 2 * outage_ms > gap_ms;
    }
    o->gap_ms = KV_MAX(o->gap_ms, gap_ms);
    t->is_open = false;
}

/* Notes what an operation of an open gap shows, which depends on how it ends. */
static void call_count(const struct window *w, struct tally *t,
                       const struct history_op *call, double ms)
{
    const struct history_op *reply =
        call->mate != HISTORY_NO_MATE ? &w->r->history.ops[call->mate] : NULL;
    const bool is_complete = reply != NULL && reply->time_ns < w->end_ns;
    const bool is_error = reply != NULL && availability_is_error(reply);
    const double done_ms = window_ms(w, is_complete ? reply->time_ns : w->end_ns);
    /* A lost write ends as unknown, or succeeds when the healed network delivers it. */
    const bool may_be_lost =
        is_write(call) && (is_error ? reply->type == HISTORY_INFO : !is_complete);

    /* A prompt success shows no outage during the time since the previous failure. */
    if (!is_error && done_ms - ms <= OUTAGES_LATENCY_MS && t->row != call->index) {
        return;
    }
    if (may_be_lost) {
        t->lost_ms[call->node % NODE_IDS] = ms;
        t->unserved_ms = KV_MAX(t->unserved_ms, ms);
    } else {
        t->lost_ms[call->node % NODE_IDS] = -1;
        t->unserved_ms = KV_MAX(t->unserved_ms, done_ms);
    }
}

/* Counts a row for the entry of `node` and `f`. */
static void row_count(const struct window *w, struct outages *all,
                      struct tally *tallies, uint32_t node, enum history_f f,
                      const struct history_op *op)
{
    const double ms = window_ms(w, op->time_ns);
    struct outage *o = all->list;
    struct tally *t;

    while (o < all->list + all->count && (o->node != node || o->f != f)) {
        o++;
    }
    if (o == all->list + all->count) {
        KV_ASSERT(all->count < KV_ARRAY_COUNT(all->list));
        all->count++;
        *o = (struct outage){.node = node, .f = f, .recover_ms = -1};
    }
    t = &tallies[o - all->list];
    if (op->type == HISTORY_INVOKE) {
        /* A long time without any operation shows nothing about the cluster, so it ends
         * the gap. */
        if (t->is_open && t->in_flight == 0 && ms > t->completed_ms + UNTRIED_MS) {
            gap_end(o, t, t->completed_ms);
        }
        if (!t->is_open) {
            gap_begin(t, op, ms);
        }
        t->in_flight++;
        call_count(w, t, op, ms);
        return;
    }
    t->in_flight--;
    t->completed_ms = ms;
    if (availability_is_error(op)) {
        o->error_ms = ms;
        return;
    }
    if (t->is_open) {
        gap_end(o, t, ms);
    }
    if (o->recover_ms < 0) {
        o->recover_ms = ms;
    }
    o->is_failing = false;
}

static int by_node_and_kind(const void *a, const void *b)
{
    const struct outage *x = a, *y = b;

    if (x->node != y->node) {
        return x->node < y->node ? -1 : 1;
    }
    return (int)x->f - (int)y->f;
}

static void tallies_end(const struct window *w, struct outages *all,
                        struct tally *tallies)
{
    for (uint32_t i = 0; i < all->count; i++) {
        struct tally *t = &tallies[i];

        if (t->is_open) {
            gap_end(&all->list[i], t,
                    t->in_flight > 0 ? window_ms(w, w->end_ns) : t->completed_ms);
        }
    }
    qsort(all->list, all->count, sizeof *all->list, by_node_and_kind);
}

static int64_t begin_ns_of(const struct run *r, const struct run_fault *f)
{
    return f != NULL ? f->begin_ns : r->times.clean_ns;
}

static int64_t end_ns_of(const struct run *r, const struct run_fault *f)
{
    return KV_MIN(f != NULL && f->ended ? f->end_ns : INT64_MAX, r->times.faults_ns);
}

void outages_measure(const struct run *r, const struct run_fault *fault,
                     struct outages *out)
{
    struct tally tallies[KV_ARRAY_COUNT(out->list)] = {{0}};
    const struct window w = window_of(r, begin_ns_of(r, fault), end_ns_of(r, fault));
    const struct history *h = &r->history;

    out->count = 0;
    for (size_t i = w.first; i < h->count && h->ops[i].time_ns < w.end_ns; i++) {
        const struct history_op *op = &h->ops[i], *call = call_find(&w, op);

        if (call == NULL) {
            continue;
        }
        row_count(&w, out, tallies, 0, op->f, op);
        if (!fails_over(r) && call->node != 0) {
            row_count(&w, out, tallies, call->node, op->f, op);
        }
    }
    tallies_end(&w, out, tallies);
}

/* Measures the writes through the nodes of the mask `only`, or with 0 through all. */
static void writes_measure(const struct window *w, uint32_t only,
                           struct outages *out_keys, struct outages *out_nodes)
{
    struct tally keys[WORKLOAD_LANES_MAX] = {{0}}, nodes[OPTIONS_NODES_MAX] = {{0}};
    const struct history *h = &w->r->history;

    out_keys->count = out_nodes->count = 0;
    for (size_t i = w->first; i < h->count && h->ops[i].time_ns < w->end_ns; i++) {
        const struct history_op *op = &h->ops[i], *call = call_find(w, op);

        if (call == NULL || !is_write(op) ||
            (only != 0 && (only & CLUSTER_BIT(call->node)) == 0)) {
            continue;
        }
        row_count(w, out_keys, keys, run_lane_of(w->r, op), HISTORY_WRITE, op);
        if (!fails_over(w->r)) {
            row_count(w, out_nodes, nodes, call->node, HISTORY_WRITE, op);
        }
    }
    tallies_end(w, out_keys, keys);
    tallies_end(w, out_nodes, nodes);
}

void outages_of_writes(const struct run *r, int64_t begin_ns, int64_t end_ns,
                       struct outages *out_keys, struct outages *out_nodes)
{
    const struct window w = window_of(r, begin_ns, end_ns);

    writes_measure(&w, 0, out_keys, out_nodes);
}

uint32_t outages_failing_count(const struct outages *all)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < all->count; i++) {
        if (all->list[i].is_failing) {
            count++;
        }
    }
    return count;
}

double outages_recover_ms(const struct run *r, const struct run_fault *f, bool is_after)
{
    const double ms = is_after ? f->recover_end_ms : f->recover_ms;
    const int64_t end_ns = run_fault_end_ns(r, f);
    struct outages keys, nodes;

    if (ms >= 0) {
        return ms;
    }
    if (is_after) {
        outages_of_writes(r, end_ns, KV_MAX(end_ns, r->times.quiet_ns), &keys, &nodes);
    } else {
        outages_of_writes(r, f->begin_ns, end_ns, &keys, &nodes);
    }
    return outages_failing_count(&keys) > 0 ? AVAILABILITY_NEVER
                                            : AVAILABILITY_UNMEASURED;
}

/* ---- the verdict ---- */

/* What the entries of one fault show. */
struct judgement {
    double stalled_ms; /* So much of an outage may be due to the machine. */
    double longest_ms; /* Of the outages that were judged; -1: there is none. */
    bool is_excused;   /* Only the machine may have made one too long. */
    bool is_violated;
};

const struct stalls *outages_stalls(const struct run *r)
{
    static const struct stalls always = {.list = {{0, INT64_MAX}}, .count = 1};
    /* kvd ends a request a little before its client's deadline. */
    const int64_t late_ns = r->o->deadline_ms * NS_PER_MS * 9 / 10;
    const struct history *h = &r->history;
    uint64_t all = 0, timed_out = 0;

    /* Without stalls, timeouts are kvd's own. */
    if (4 * stalls_overlap_ns(&r->stalls, 0, r->times.clean_ns) <= r->times.clean_ns) {
        return &r->stalls;
    }
    for (size_t i = 0; i < h->count && h->ops[i].time_ns < r->times.clean_ns; i++) {
        const struct history_op *op = &h->ops[i];

        if (op->type == HISTORY_INVOKE || op->mate == HISTORY_NO_MATE ||
            op->f == HISTORY_FAULT || op->f == HISTORY_WATCH) {
            continue;
        }
        all++;
        if (availability_is_error(op) &&
            op->time_ns - h->ops[op->mate].time_ns >= late_ns) {
            timed_out++;
        }
    }
    return 100 * timed_out > TIMED_OUT_PERCENT * all ? &always : &r->stalls;
}

static bool must_serve(const struct run *r, const struct run_fault *f, uint32_t node)
{
    if (f == NULL) {
        return node == 0;
    }
    /* A client that knows all nodes may stay with one that is cut off. */
    if (node == 0) {
        return fails_over(r) && f->tolerated == CLUSTER_ALL(r->o->nodes);
    }
    return (f->tolerated & CLUSTER_BIT(node)) != 0;
}

/* The mixed workload draws some kinds so rarely that their gaps say nothing. */
static bool is_frequent(const struct run *r, enum history_f f)
{
    return r->workload->preset == NULL || f == HISTORY_WRITE || f == HISTORY_TXN;
}

/* Judges one entry, of which `what` says "no read succeeded through node 2". */
static void outage_judge(const struct run *r, const struct run_fault *f,
                         const struct outage *o, const char *what, struct judgement *j,
                         struct verdict *v)
{
    struct verdict_anomaly a = {.kind = "unavailable", .key = VERDICT_NO_KEY};
    const char *kind = f != NULL ? f->kind : "phase";
    const double begin_s = (double)begin_ns_of(r, f) / NS_PER_S;
    const double unserved_ms = is_frequent(r, o->f) ? o->gap_ms : o->longest_ms;

    if (o->longest_ms - j->stalled_ms > r->o->recovery_max_ms) {
        a.ops[a.ops_count++] = o->row;
        if (r->history.ops[o->row].mate != HISTORY_NO_MATE) {
            a.ops[a.ops_count++] = r->history.ops[o->row].mate;
        }
        snprintf(
            a.text, sizeof a.text,
            "%s for %.0f ms of the fault %s that began at %.1f s; --recovery-max is %u",
            what, o->longest_ms, kind, begin_s, r->o->recovery_max_ms);
        verdict_add(v, &a);
        j->is_violated = true;
    } else if (unserved_ms > r->o->recovery_max_ms &&
               unserved_ms - j->stalled_ms <= r->o->recovery_max_ms) {
        j->is_excused = true;
    } else if (unserved_ms > r->o->recovery_max_ms) {
        verdict_doubt(
            v,
            "during the fault %s at %.1f s, the clients were waiting or idle when "
            "--recovery-max passed; lower --deadline or raise --rate",
            kind, begin_s);
    }
    j->longest_ms = KV_MAX(j->longest_ms, o->longest_ms);
}

/* A node that serves some groups would hide that another group has no leader. */
static void keys_judge(const struct run *r, const struct run_fault *f,
                       struct judgement *j, struct verdict *v)
{
    const struct window w = window_of(r, f->begin_ns, end_ns_of(r, f));
    struct outages keys, nodes;

    if (f->tolerated == 0 || fails_over(r)) {
        return;
    }
    writes_measure(&w, f->tolerated, &keys, &nodes);
    for (const struct outage *o = keys.list; o < keys.list + keys.count; o++) {
        char what[96];

        snprintf(what, sizeof what,
                 "no write to key %u succeeded through the nodes with a quorum",
                 r->history.ops[o->row].key);
        outage_judge(r, f, o, what, j, v);
    }
    /* Of many kinds of writes, each is tried too rarely to show all of an outage. */
    for (uint32_t i = 0; i < nodes.count && r->workload->preset != NULL; i++) {
        char what[96];

        snprintf(what, sizeof what, "no kind of write succeeded through node %u",
                 nodes.list[i].node);
        outage_judge(r, f, &nodes.list[i], what, j, v);
    }
}

static void nodes_judge(const struct run *r, const struct run_fault *f,
                        struct judgement *j, struct verdict *v)
{
    struct outages all;

    outages_measure(r, f, &all);
    for (const struct outage *o = all.list; o < all.list + all.count; o++) {
        char node[24], what[96];

        if (!must_serve(r, f, o->node)) {
            continue;
        }
        snprintf(node, sizeof node, "node %u", o->node);
        snprintf(what, sizeof what, "no %s succeeded through %s", history_f_name(o->f),
                 o->node != 0 ? node : "any node");
        outage_judge(r, f, o, what, j, v);
    }
}

/* Judges a fault or, with NULL, the fault phase. Raises *io_longest_ms to the longest
 * outage that it has judged. */
static enum run_service fault_judge(const struct run *r, const struct run_fault *f,
                                    const struct stalls *stalls, double *io_longest_ms,
                                    struct verdict *v)
{
    const int64_t begin_ns = begin_ns_of(r, f), end_ns = end_ns_of(r, f);
    const int64_t from_ns = begin_ns - BACKLOG_MS * NS_PER_MS;
    /* No outage includes the pauses, which are stalls too. */
    const int64_t stalled_ns = stalls_overlap_ns(stalls, from_ns, end_ns) -
                               stalls_overlap_ns(&r->pauses, begin_ns, end_ns);
    struct judgement j = {.stalled_ms = (double)KV_MAX(stalled_ns, 0) / NS_PER_MS,
                          .longest_ms = -1};

    if (end_ns - begin_ns <= r->o->recovery_max_ms * NS_PER_MS ||
        (f != NULL && f->tolerated == 0)) {
        return RUN_SERVICE_UNJUDGED;
    }
    if (stalls_excluded_ms(&r->pauses, begin_ns, end_ns) <= r->o->recovery_max_ms) {
        return RUN_SERVICE_MACHINE_TOO_SLOW;
    }
    if (f != NULL) {
        keys_judge(r, f, &j, v);
    }
    nodes_judge(r, f, &j, v);
    if (j.is_excused && !j.is_violated) {
        return RUN_SERVICE_MACHINE_TOO_SLOW;
    }
    /* Clients that fail over could hide a node that serves nothing. */
    if (j.longest_ms < 0 || (f != NULL && fails_over(r) && !j.is_violated)) {
        return RUN_SERVICE_UNJUDGED;
    }
    *io_longest_ms = KV_MAX(*io_longest_ms, j.longest_ms);
    return RUN_SERVICE_JUDGED;
}

static bool had_long_partition(const struct run *r)
{
    for (uint32_t i = 0; options_tests_guarantees(r->o) && i < r->faults_count; i++) {
        const struct run_fault *f = &r->faults[i];

        if (end_ns_of(r, f) - f->begin_ns > r->o->recovery_max_ms * NS_PER_MS) {
            return true;
        }
    }
    return r->o->long_partition_ms > r->o->recovery_max_ms;
}

/* Returns why no outage was judged. */
static const char *unjudged_reason(const struct run *r)
{
    if (r->is_existing) {
        return "to judge it, give a --recovery-max that is shorter than the run";
    }
    if (fails_over(r)) {
        return "the clients of this workload fail over, so no node was judged";
    }
    if (had_long_partition(r)) {
        return "not judged: the long partition left no quorum, was not confirmed, or "
               "was cut short";
    }
    if (r->o->long_partition_ms != 0 || options_tests_guarantees(r->o)) {
        return "not judged: the run is too short; its longest partition must "
               "outlast --recovery-max";
    }
    if (r->has_indirect) {
        return "not judged: that needs a tolerated fault with a --fault-ms above "
               "--recovery-max";
    }
    return "not judged: that needs a --fault-ms above --recovery-max, and for a "
           "partial partition --indirect-links on";
}

/* Returns the longest outage that was judged, or -1. */
static double faults_judge(struct run *r, struct verdict *v)
{
    const struct stalls *stalls = outages_stalls(r);
    enum run_service phase = RUN_SERVICE_UNJUDGED;
    double longest_ms = -1;

    if (r->is_existing && options_has(r->o, "recovery-max")) {
        phase = fault_judge(r, NULL, stalls, &longest_ms, v);
    }
    /* The user has asked for this verdict. */
    if (phase == RUN_SERVICE_MACHINE_TOO_SLOW) {
        verdict_doubt(
            v, "kvjepsen was paused for too much of the fault to judge availability; "
               "repeat the run");
    }
    for (struct run_fault *f = r->faults; f < r->faults + r->faults_count; f++) {
        if (r->is_existing) {
            f->service = phase;
        } else if (f->service == RUN_SERVICE_UNJUDGED) {
            f->service = fault_judge(r, f, stalls, &longest_ms, v);
        }
    }
    return longest_ms;
}

void outages_judge(struct run *r, struct verdict *v)
{
    const double longest_ms = faults_judge(r, v);
    uint32_t slow = 0;

    if (longest_ms >= 0) {
        verdict_fact(v, "outage_max_ms", longest_ms);
    }
    if (longest_ms >= 0 || v->valid != VERDICT_VALID) {
        v->is_measured = false;
    }
    if (v->valid != VERDICT_VALID) {
        return;
    }
    for (uint32_t i = 0; i < r->faults_count; i++) {
        slow += r->faults[i].service == RUN_SERVICE_MACHINE_TOO_SLOW;
    }
    if (longest_ms >= 0) {
        snprintf(v->text, sizeof v->text,
                 "the longest judged outage was %.0f ms; --recovery-max is %u",
                 longest_ms, r->o->recovery_max_ms);
    } else if (v->is_measured && slow == 0) {
        snprintf(v->text, sizeof v->text, "%s", unjudged_reason(r));
    }
    if (slow > 0) {
        text_add(v->text, sizeof v->text,
                 "%sthe machine was too slow to judge %u fault%s",
                 v->text[0] != '\0' ? "; " : "", slow, slow > 1 ? "s" : "");
    }
}
