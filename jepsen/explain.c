/* jepsen/explain.c - puts the verdict of a run into words; see explain.h. */
#include "jepsen/explain.h"

#include <inttypes.h>
#include <string.h>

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
    {"versions", "the reported revisions are strictly serializable",
     "The transactions are not strictly serializable"},
    {"set", "no element was lost, duplicated or invented",
     "A read of a set contradicts what was added"},
    {"counter", "every read of a counter was within what had been added",
     "A read of a counter contradicts other operations"},
    {"once", "the final values match the acknowledged increments", NULL},
    {"unique", "no id was issued twice", NULL},
    {"session", "no session read older data than it had seen",
     "A session guarantee was violated"},
    {"bank", "every read of the accounts had the right total", NULL},
    {"watch", "no watch skipped, repeated or reordered an acknowledged change", NULL},
    {"leases", "no two owners held a lock within their leases", NULL},
    {"leased", "each leased key was found during its lease, and never after it", NULL},
    {"scan", "every scan returned each key exactly once", NULL},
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
    const char *noun = "partition";

    for (uint32_t i = 0; i < r->faults_count; i++) {
        if (strcmp(r->faults[i].kind, "partition") != 0) {
            noun = "fault";
        }
    }
    ADD(e->text, "%sIn %" PRIu64 " operations", e->text[0] != '\0' ? " " : "",
        r->count.ok + r->count.fail + r->count.info);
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

static bool has_row(const struct verdict_anomaly *a, uint64_t row)
{
    uint32_t at = 0;

    while (at < a->ops_count && a->ops[at] != row) {
        at++;
    }
    return at < a->ops_count;
}

/* Returns the completion of a write of the anomaly that had replaced the value of
 * `read` before that read began, or NULL. Values repeat, so either the revisions must
 * show the order, or every write of the value that was read must precede the returned
 * one. */
static const struct history_op *missed_write_find(const struct history *h,
                                                  const struct verdict_anomaly *a,
                                                  const struct history_op *read)
{
    const struct history_op *missed = NULL;
    bool has_existed = value_of(h, read) == HISTORY_NIL_INT;
    uint64_t written_until = 0; /* The last row at which that value may be written. */

    for (const struct history_op *call = h->ops; call < read; call++) {
        const struct history_op *end =
            call->mate == HISTORY_NO_MATE ? call : &h->ops[call->mate];

        if (call->type != HISTORY_INVOKE || call->key != read->key ||
            !history_writes(h, call) || end->type == HISTORY_FAIL) {
            continue;
        }
        if (value_of(h, call) == value_of(h, read)) {
            has_existed = true;
            written_until = KV_MAX(written_until,
                                   end->type == HISTORY_OK ? end->index : UINT64_MAX);
        } else if (end->type == HISTORY_OK && end->index < read->mate &&
                   has_row(a, end->index)) {
            missed = end;
        }
    }
    if (missed == NULL || !has_existed) {
        return NULL;
    }
    if (written_until <= missed->mate) {
        return missed;
    }
    if (read->at_rev != 0 && read->group == missed->group &&
        read->at_rev < missed->rev) {
        return missed;
    }
    return NULL;
}

static bool stale_read_explain(const struct history *h, const struct history_op *read,
                               struct run_explanation *e)
{
    const struct history_op *write;

    if (read->type != HISTORY_OK || read->f != HISTORY_READ) {
        return false;
    }
    write = missed_write_find(h, e->anomaly, read);
    /* The histories of other tools may lack nodes and times. */
    if (write == NULL || h->ops[read->mate].node == 0 ||
        h->ops[write->mate].node == 0 || h->ops[read->mate].time_ns <= write->time_ns) {
        return false;
    }
    e->begin_ns = write->time_ns;
    e->end_ns = read->time_ns;
    e->node = h->ops[read->mate].node;
    ADD(e->text,
        "Stale read of key %u: node %u acknowledged a write of %" PRId64
        " at %.3f s, but a read that began %.2f ms later through node %u ",
        read->key, h->ops[write->mate].node, value_of(h, write),
        (double)write->time_ns / NS_PER_S,
        (double)(h->ops[read->mate].time_ns - write->time_ns) / NS_PER_MS, e->node);
    if (value_of(h, read) == HISTORY_NIL_INT) {
        ADD(e->text, "found no value.");
    } else {
        ADD(e->text, "returned the older value %" PRId64 ".", value_of(h, read));
    }
    return true;
}

/* ---- violations ---- */

/* Names the faults that overlap the anomaly. Returns false if there are none. */
static bool faults_add(const struct run *r, struct run_explanation *e)
{
    const char *label = e->node != 0 ? "Faults at that time:"
                                     : "Faults during and between those operations:";
    int64_t healed_ns = 0;
    uint32_t count = 0, last = 0;

    for (uint32_t i = 0; i < r->faults_count && r->faults[i].begin_ns <= e->end_ns;
         i++) {
        const struct run_fault *f = &r->faults[i];
        int64_t until_ns = f->ended ? f->ended_ns : r->times.heal_ns;

        bool overlaps = until_ns >= e->begin_ns;

        if (overlaps) {
            count++;
        }
        if (overlaps && count <= FAULTS_NAMED_MAX) {
            ADD(e->faults, "%s #%u %s%s", count == 1 ? label : ";", i + 1, f->text,
                f->effective ? "" : " (not confirmed)");
        } else if (until_ns > healed_ns) {
            healed_ns = until_ns;
            last = i;
        }
    }
    if (count > FAULTS_NAMED_MAX) {
        ADD(e->faults, "; and %u more", count - FAULTS_NAMED_MAX);
    } else if (count == 0) {
        ADD(e->faults, "No fault was recorded at that time");
        if (healed_ns != 0) {
            ADD(e->faults, ". The last one had ended %.2f s earlier: #%u %s",
                (double)(e->begin_ns - healed_ns) / NS_PER_S, last + 1,
                r->faults[last].text);
        }
    }
    ADD(e->faults, ".");
    return count > 0;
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

/* Returns a rank, which is higher for an anomaly that tells the reader more. */
static int anomaly_explain(const struct run *r, const struct verdict *v,
                           const struct verdict_anomaly *a, struct run_explanation *e)
{
    const struct history *h = &r->history;
    bool has_rows = a->ops_count > 0 && a->ops[a->ops_count - 1] < h->count;
    bool is_stale = false, has_faults = false;
    int rank = 2;

    *e = (struct run_explanation){.anomaly = a};
    if (has_rows) {
        e->begin_ns = h->ops[a->ops[0]].time_ns;
        e->end_ns = h->ops[a->ops[a->ops_count - 1]].time_ns;
    }
    if (has_rows && strcmp(v->checker, "linear") == 0) {
        for (uint32_t i = a->ops_count; i > 0 && !is_stale; i--) {
            is_stale = stale_read_explain(h, &h->ops[a->ops[i - 1]], e);
        }
    }
    if (!is_stale) {
        checker_quote(v, a->text, e);
    }
    if (has_rows && r->times.faults_ns != 0) {
        has_faults = faults_add(r, e);
    }
    if (claim_of(v).valid == NULL) {
        return 1;
    }
    if (is_stale) {
        rank += 2;
    }
    if (has_faults) {
        rank++;
    }
    return rank;
}

static void violation_explain(struct run *r)
{
    int best = 0;

    for (const struct verdict *v = r->verdicts; v < r->verdicts + r->verdicts_count;
         v++) {
        for (uint32_t i = 0; i < v->anomalies_count; i++) {
            struct run_explanation e;
            int rank = anomaly_explain(r, v, &v->anomalies[i], &e);

            if (rank > best ||
                (rank == best &&
                 e.anomaly->ops_count < r->explanation.anomaly->ops_count)) {
                best = rank;
                r->explanation = e;
            }
        }
    }
    if (r->explanation.node != 0 && options_level(r->o) == KV_LEVEL_STALE) {
        ADD(r->explanation.text,
            " That is not linearizable, as expected with --read-level stale.");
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
