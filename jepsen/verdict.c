/* jepsen/verdict.c - what a checker says about a history. */
#include "jepsen/verdict.h"

#include <stdarg.h>
#include <stdio.h>

#include "common/base/arena.h"

void verdict_init(struct verdict *v, const char *checker)
{
    memset(v, 0, sizeof *v);
    snprintf(v->checker, sizeof v->checker, "%s", checker);
}

void verdict_close(struct verdict *v)
{
    kv_mem_free(v->anomalies);
    v->anomalies = NULL;
    v->anomalies_count = 0;
}

/* Ascending, each row once. */
static void rows_sort(struct verdict_anomaly *a)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < a->ops_count; i++) {
        uint64_t row = a->ops[i];
        uint32_t at = n;

        while (at > 0 && a->ops[at - 1] > row) {
            at--;
        }
        if (at > 0 && a->ops[at - 1] == row) {
            continue;
        }
        memmove(&a->ops[at + 1], &a->ops[at], (n - at) * sizeof a->ops[0]);
        a->ops[at] = row;
        n++;
    }
    a->ops_count = n;
}

/* Inserts an anomaly after those that show at the same row or earlier. */
static void anomaly_insert(struct verdict *v, const struct verdict_anomaly *a)
{
    uint32_t at = v->anomalies_count;

    while (at > 0 && v->anomalies[at - 1].shown_row > a->shown_row) {
        at--;
    }
    if (at == VERDICT_ANOMALIES_MAX) {
        return;
    }
    if (v->anomalies_count < VERDICT_ANOMALIES_MAX) {
        v->anomalies_count++;
    }
    memmove(&v->anomalies[at + 1], &v->anomalies[at],
            (v->anomalies_count - 1 - at) * sizeof *a);
    v->anomalies[at] = *a;
}

void verdict_add(struct verdict *v, const struct verdict_anomaly *anomaly)
{
    struct verdict_anomaly a = *anomaly;
    const char *reason = a.text;

    KV_ASSERT(a.ops_count <= VERDICT_OPS_MAX);
    rows_sort(&a);
    if (a.shown_row == 0) {
        a.shown_row = a.ops_count > 0 ? a.ops[a.ops_count - 1] : VERDICT_NO_ROW;
    }
    if (v->anomalies == NULL) {
        v->anomalies = kv_mem_zalloc(VERDICT_ANOMALIES_MAX * sizeof *v->anomalies);
    }
    if (v->anomalies != NULL) {
        anomaly_insert(v, &a);
        reason = v->anomalies[0].text;
    }
    v->valid = VERDICT_INVALID;
    v->anomalies_total++;
    snprintf(v->text, sizeof v->text, "%s", reason);
}

bool verdict_anomaly_has(const struct verdict_anomaly *a, uint64_t row)
{
    uint32_t at = 0;

    while (at < a->ops_count && a->ops[at] != row) {
        at++;
    }
    return at < a->ops_count;
}

void verdict_anomaly_show(struct verdict_anomaly *a, const struct history_op *op)
{
    if (a->ops_count + 2 > VERDICT_OPS_MAX || verdict_anomaly_has(a, op->index)) {
        return;
    }
    a->ops[a->ops_count++] = op->index;
    if (op->mate != HISTORY_NO_MATE) {
        a->ops[a->ops_count++] = op->mate;
    }
}

void verdict_doubt(struct verdict *v, const char *format, ...)
{
    va_list args;

    if (v->valid != VERDICT_VALID) {
        return;
    }
    v->valid = VERDICT_UNKNOWN;
    va_start(args, format);
    vsnprintf(v->text, sizeof v->text, format, args);
    va_end(args);
}

void verdict_vacuous(struct verdict *v, const char *reason)
{
    v->is_vacuous = v->valid == VERDICT_VALID;
    verdict_doubt(v, "%s", reason);
}

void verdict_fact(struct verdict *v, const char *name, double value)
{
    struct verdict_fact *f = &v->facts[v->facts_count];

    if (v->facts_count == KV_ARRAY_COUNT(v->facts)) {
        return;
    }
    snprintf(f->name, sizeof f->name, "%s", name);
    f->value = value;
    v->facts_count++;
}

double verdict_fact_rounded(const struct verdict_fact *fact)
{
    double scale = fact->value >= 100 ? 1 : 1000;

    return fact->value < 0 ? fact->value
                           : (double)(uint64_t)(fact->value * scale + 0.5) / scale;
}

enum verdict_valid verdict_worse(enum verdict_valid a, enum verdict_valid b)
{
    return a > b ? a : b;
}

const char *verdict_name(enum verdict_valid valid)
{
    static const char *const names[] = {"valid", "unknown", "invalid"};

    KV_ASSERT((unsigned)valid < KV_ARRAY_COUNT(names));
    return names[valid];
}

const char *verdict_label(const struct verdict *v)
{
    return v->is_measured ? "measured" : verdict_name(v->valid);
}
