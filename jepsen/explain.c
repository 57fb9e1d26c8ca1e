/* jepsen/explain.c - puts the verdict of a run into words; see explain.h. */
#include "jepsen/explain.h"

#include <inttypes.h>
#include <string.h>

#include "jepsen/checker/words.h"
#include "jepsen/text.h"
#include "common/base/duration.h"

#define ADD(array, ...) text_add(array, sizeof(array), __VA_ARGS__)

enum {
    FAULTS_NAMED_MAX = 3,
};

/* The meaning of each checker's verdicts, within the gaps of checker/README.md. */
static const struct claim {
    const char *checker, *valid, *invalid;
} claims[] = {
    {"linear",
     "the history of every key is linearizable: the clients saw what a single "
     "copy of the data could have shown",
     "No order of the operations explains what the clients saw"},
    {"replay", NULL, "The responses contradict the revisions that they report"},
    {"append", "no violation of strict serializability was found",
     "The transactions are not strictly serializable"},
    {"graph", "no violation was found", NULL},
    {"set", "no element was lost, duplicated or invented",
     "A read of a set contradicts what was added"},
    {"counter", "every read of a counter was within what had been added",
     "A read of a counter contradicts other operations"},
    {"once", "the final values match the acknowledged increments", NULL},
    {"unique", "no id was issued twice", NULL},
    {"session", "no session read older data than it had seen",
     "A session guarantee was violated"},
    {"bank", "every read of the accounts had the right total", NULL},
    {"leases", "no two owners held a lock within their leases", NULL},
    {"leased", "each leased key was found during its lease, and never after it", NULL},
    {"marks", "every marked version of a watch was a consistent state", NULL},
};

static struct claim claim_of(const struct verdict *v)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(claims); i++) {
        if (strcmp(claims[i].checker, v->checker) == 0) {
            return claims[i];
        }
    }
    return (struct claim){0};
}

/* ---- without a violation ---- */

static void scope_add(const struct run *r, struct run_explanation *e)
{
    const uint64_t count = r->count.ok + r->count.fail + r->count.info;
    const char *noun = "partition";

    for (uint32_t i = 0; i < r->faults_count; i++) {
        if (strcmp(r->faults[i].kind, "partition") != 0) {
            noun = "fault";
        }
    }
    ADD(e->text, "%sIn %" PRIu64 " operation%s", e->text[0] != '\0' ? " " : "", count,
        count == 1 ? "" : "s");
    if (r->nemesis.effective > 0) {
        ADD(e->text, " under %u %s%s", r->nemesis.effective, noun,
            r->nemesis.effective > 1 ? "s" : "");
    } else if (r->times.faults_ns != 0) { /* Not a stored history. */
        ADD(e->text, " without a confirmed fault");
    }
}

static void proof_add(const struct run *r, struct run_explanation *e)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < r->verdicts_count; i++) {
        const struct verdict *v = &r->verdicts[i];

        if (v->valid == VERDICT_VALID && !v->is_vacuous && claim_of(v).valid != NULL) {
            if (count++ == 0) {
                scope_add(r, e);
            }
            ADD(e->text, ", %s%s", count > 1 ? "and " : "", claim_of(v).valid);
        }
    }
    if (count > 0) {
        ADD(e->text, ".");
    } else if (e->text[0] == '\0') {
        ADD(e->text, "The history has nothing to check.");
    }
}

/* ---- stale reads ---- */

/* Returns the value that a register has after the operation. */
static int64_t value_of(const struct history *h, const struct history_op *op)
{
    if (op->value.count == 0) {
        return HISTORY_NIL_INT;
    }
    return history_ints(h, &op->value)[op->value.count - 1];
}

/* Returns the completion of an operation of the anomaly that shows a later value than
 * `read` does, before that read began, or NULL. Values repeat, so either the revisions
 * must show the order, or every write of the value that was read must precede that
 * operation. */
static const struct history_op *witness_find(const struct history *h,
                                             const struct verdict_anomaly *a,
                                             const struct history_op *read)
{
    const struct history_op *witness = NULL;
    bool has_existed = value_of(h, read) == HISTORY_NIL_INT;
    uint64_t written_until = 0; /* The last row at which that value may be written. */

    for (const struct history_op *call = h->ops; call < read; call++) {
        const struct history_op *end =
            call->mate == HISTORY_NO_MATE ? call : &h->ops[call->mate];
        const bool writes = history_writes(h, call);

        if (call->type != HISTORY_INVOKE || call->key != read->key ||
            end->type == HISTORY_FAIL) {
            continue;
        }
        if (value_of(h, writes ? call : end) != value_of(h, read)) {
            if (end->type == HISTORY_OK && end->index < read->mate &&
                verdict_anomaly_has(a, end->index)) {
                witness = end;
            }
        } else if (writes) {
            has_existed = true;
            written_until = KV_MAX(written_until,
                                   end->type == HISTORY_OK ? end->index : UINT64_MAX);
        }
    }
    if (witness == NULL || !has_existed) {
        return NULL;
    }
    if (written_until <= witness->mate ||
        (read->at_rev != 0 && read->group == witness->group &&
         read->at_rev < witness->rev)) {
        return witness;
    }
    return NULL;
}

/* Replaces the search's description of an anomaly, if its last row is a stale read. */
static void stale_read_describe(const struct history *h, struct verdict_anomaly *a)
{
    const struct history_op *read = &h->ops[a->shown_row], *witness;
    struct verdict_anomaly stale = {.key = a->key, .shown_row = a->shown_row};
    bool has_written;

    if (read->type != HISTORY_OK || read->f != HISTORY_READ) {
        return;
    }
    witness = witness_find(h, a, read);
    /* The histories of other tools may lack nodes and times. */
    if (witness == NULL || h->ops[read->mate].node == 0 ||
        h->ops[witness->mate].node == 0 ||
        h->ops[read->mate].time_ns <= witness->time_ns) {
        return;
    }
    has_written = history_writes(h, witness);
    ADD(stale.kind, "%s", a->kind);
    ADD(stale.name, "Stale read of key %u", a->key);
    words_stale_read(h, witness, has_written,
                     value_of(h, has_written ? &h->ops[witness->mate] : witness), read,
                     value_of(h, read), &stale);
    *a = stale;
}

/* ---- violations ---- */

/* Returns when a fault had been healed. */
static int64_t healed_ns(const struct run *r, const struct run_fault *f)
{
    return f->ended ? f->ended_ns : r->times.heal_ns;
}

/* Names the fault that was healed last of the first `begun`, none of which overlaps the
 * anomaly. */
static void last_healed_add(const struct run *r, uint32_t begun,
                            struct run_explanation *e)
{
    const struct run_fault *last = r->faults;

    ADD(e->faults, "No fault was recorded at that time");
    if (begun == 0) {
        return;
    }
    for (const struct run_fault *f = r->faults; f < r->faults + begun; f++) {
        if (healed_ns(r, f) > healed_ns(r, last)) {
            last = f;
        }
    }
    ADD(e->faults, ". The last one had ended %.2f s earlier: #%td %s",
        (double)(e->begin_ns - healed_ns(r, last)) / NS_PER_S, last - r->faults + 1,
        last->text);
}

/* Names the last faults that overlap the anomaly. */
static void faults_add(const struct run *r, struct run_explanation *e)
{
    const char *separator = e->node != 0
                                ? "Faults at that time:"
                                : "Faults during and between those operations:";
    uint32_t begun = 0, overlapping = 0, left;

    for (; begun < r->faults_count && r->faults[begun].begin_ns <= e->end_ns; begun++) {
        if (healed_ns(r, &r->faults[begun]) >= e->begin_ns) {
            overlapping++;
        }
    }
    left = overlapping;
    for (const struct run_fault *f = r->faults; f < r->faults + begun; f++) {
        if (healed_ns(r, f) < e->begin_ns) {
            continue;
        }
        if (left <= FAULTS_NAMED_MAX) {
            ADD(e->faults, "%s #%td %s%s", separator, f - r->faults + 1, f->text,
                f->effective ? "" : " (not confirmed)");
            separator = ";";
        }
        left--;
    }
    if (overlapping > FAULTS_NAMED_MAX) {
        ADD(e->faults, "; and %u earlier", overlapping - FAULTS_NAMED_MAX);
    } else if (overlapping == 0) {
        last_healed_add(r, begun, e);
    }
    ADD(e->faults, ".");
}

static void checker_quote(const struct verdict *v, const char *text,
                          struct run_explanation *e)
{
    if (claim_of(v).invalid != NULL) {
        ADD(e->text, "%s: %s.", claim_of(v).invalid, text);
    } else {
        ADD(e->text, "The check \"%s\" failed: %s.", v->checker, text);
    }
}

/* Explains the first anomaly of a verdict. */
static void anomaly_explain(const struct run *r, struct verdict *v,
                            struct run_explanation *e)
{
    const struct history *h = &r->history;
    struct verdict_anomaly *a = &v->anomalies[0];
    const bool has_rows = a->ops_count > 0 && a->shown_row < h->count;

    if (has_rows && strcmp(v->checker, "linear") == 0) {
        stale_read_describe(h, a);
    }
    *e = (struct run_explanation){.anomaly = a, .node = a->node};
    if (a->name[0] != '\0') {
        ADD(e->text, "%s: %s.", a->name, a->text);
    } else {
        checker_quote(v, a->text, e);
    }
    if (has_rows) {
        e->begin_ns = h->ops[a->ops[0]].time_ns;
        e->end_ns = h->ops[a->shown_row].time_ns;
    }
    if (has_rows && r->times.faults_ns != 0) {
        faults_add(r, e);
    }
}

/* Should `a` be explained rather than `b`? Both have anomalies. A violation of the
 * workload's guarantee comes before findings about revisions, outages or nodes. */
static bool precedes(const struct verdict *a, const struct verdict *b)
{
    const bool is_guarantee = claim_of(a).valid != NULL;

    if (is_guarantee != (claim_of(b).valid != NULL)) {
        return is_guarantee;
    }
    return a->anomalies[0].shown_row < b->anomalies[0].shown_row;
}

static void violation_explain(struct run *r)
{
    struct verdict *first = NULL;

    for (struct verdict *v = r->verdicts; v < r->verdicts + r->verdicts_count; v++) {
        if (v->anomalies_count > 0 && (first == NULL || precedes(v, first))) {
            first = v;
        }
    }
    if (first != NULL) {
        anomaly_explain(r, first, &r->explanation);
    }
    if (r->explanation.node != 0 && options_level(r->o) == KV_LEVEL_STALE) {
        ADD(r->explanation.text,
            " That is not linearizable, as expected with --read-level stale.");
    } else if (r->explanation.node != 0 && r->workload == &workload_lockset_unfenced) {
        ADD(r->explanation.text,
            " That is expected, because this workload does not send its tokens.");
    }
}

void explain_run(struct run *r)
{
    struct run_explanation *e = &r->explanation;
    const struct verdict *worst = r->verdicts;

    *e = (struct run_explanation){0};
    if (r->program != NULL && program_explain(r)) {
        return;
    }
    while (worst->valid != r->valid) {
        worst++;
    }
    if (r->valid == VERDICT_INVALID) {
        checker_quote(worst, worst->text, e); /* In case no anomaly was kept. */
        violation_explain(r);
        return;
    }
    if (r->cut_short[0] != '\0') {
        ADD(e->text, "The run ended early: %s.", r->cut_short);
    } else if (r->valid == VERDICT_UNKNOWN) {
        ADD(e->text, "The result is inconclusive: %s.", worst->text);
    }
    proof_add(r, e);
}
