/* jepsen/verdict.h - what a checker says about a history.
 *
 * A verdict is valid, unknown or invalid, with a few lines that a person can read and
 * the rows that show it. Verdicts of several checkers merge: the worst one wins.
 *
 * Threads:  any, one at a time.
 * Source:   Jepsen's merge-valid: false > unknown > true.
 */
#ifndef KV_JEPSEN_VERDICT_H
#define KV_JEPSEN_VERDICT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "jepsen/history.h"

/* In order of weight, and the exit status of kvjepsen but for their order. */
enum verdict_valid {
    VERDICT_VALID,
    VERDICT_UNKNOWN, /* The run proves nothing, or the check ran out of its bounds. */
    VERDICT_INVALID,
};

enum {
    VERDICT_ANOMALIES_MAX = 64, /* More are counted, not kept. */
    VERDICT_OPS_MAX = 64,       /* Rows kept per anomaly. */
    VERDICT_EDGES_MAX = 16,     /* Edges kept per cycle. */
};

#define VERDICT_NO_KEY UINT32_MAX
#define VERDICT_NO_ROW UINT64_MAX

/* One thing that is wrong, and the fewest rows that show it. */
struct verdict_anomaly {
    char kind[32]; /* "stale-read", "G1c", "lost-element" ... */
    char
        name[64]; /* In words, to precede the text: "Stale read of key 3". May be "". */
    char text[512];
    /* Of a cycle: a line per edge, and the invocations that it calls T1, T2 and so on.
     * Edge i leads from path[i] to path[i + 1]. */
    char edges[VERDICT_EDGES_MAX * 192];
    uint64_t path[VERDICT_EDGES_MAX + 1];
    uint32_t edges_count;
    uint32_t node; /* That returned a wrong result; 0: unknown. */
    uint32_t key;  /* VERDICT_NO_KEY: of several, as a circle of transactions. */
    uint64_t ops[VERDICT_OPS_MAX]; /* Indices of rows, ascending. */
    uint32_t ops_count;
    /* The first row at which the history shows it. verdict_add() replaces 0 by the last
     * of `ops`, or without any by VERDICT_NO_ROW. */
    uint64_t shown_row;
};

/* A number worth printing. */
struct verdict_fact {
    char name[32]; /* "ops", "keys", "longest_s" */
    double value;
};

struct verdict {
    char checker[32];
    enum verdict_valid valid;
    bool is_measured;                  /* Valid only because nothing was judged. */
    bool is_vacuous;                   /* See verdict_vacuous(). */
    char text[512];                    /* One line: the reason. */
    struct verdict_anomaly *anomalies; /* [anomalies_count], owned. */
    uint32_t anomalies_count;
    uint64_t anomalies_total; /* With those that were not kept. */
    struct verdict_fact facts[32];
    uint32_t facts_count;
};

/* Makes a valid verdict without anomalies. `checker` is copied. */
void verdict_init(struct verdict *v, const char *checker);

/* Gives its memory back. */
void verdict_close(struct verdict *v);

/* Adds a copy of an anomaly, with its rows sorted, and makes the verdict invalid. The
 * anomalies are ordered by shown_row, whatever the order of the calls, and the first
 * one's text is the reason. Those beyond VERDICT_ANOMALIES_MAX are only counted. */
void verdict_add(struct verdict *v, const struct verdict_anomaly *anomaly);

/* Adds both rows of an operation to an anomaly, if it has room. */
void verdict_anomaly_show(struct verdict_anomaly *a, const struct history_op *op);

bool verdict_anomaly_has(const struct verdict_anomaly *a, uint64_t row);

/* Makes a valid verdict unknown, with the reason; any other stays as it is. */
void verdict_doubt(struct verdict *v, const char *format, ...) KV_PRINTF(2, 3);

/* Like verdict_doubt(), for a history that has nothing to check. That makes a run
 * useless, but Jepsen's corresponding checker calls such a history valid. */
void verdict_vacuous(struct verdict *v, const char *reason);

/* Adds a number; at most 32 of them, later ones are dropped. */
void verdict_fact(struct verdict *v, const char *name, double value);

/* Returns a fact's value as people read it: a whole number from 100 on, and otherwise
 * with three decimals. */
double verdict_fact_rounded(const struct verdict_fact *fact);

/* The worse of two. */
enum verdict_valid verdict_worse(enum verdict_valid a, enum verdict_valid b);

/* "valid", "unknown", "invalid". Static. */
const char *verdict_name(enum verdict_valid valid);

/* Returns verdict_name(), or "measured". Static. */
const char *verdict_label(const struct verdict *v);

#endif
