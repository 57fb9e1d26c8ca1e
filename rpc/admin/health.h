/* rpc/admin/health.h - health checks: derives findings from a diagnostics report.
 *
 * `kvctl check` and the web page both use these functions, so their results agree.
 *
 * Threads:  any. */
#ifndef KV_RPC_ADMIN_HEALTH_H
#define KV_RPC_ADMIN_HEALTH_H

#include "rpc/admin/diagnostics.h"
#include "rpc/admin/fault_tolerance.h"
#include "rpc/admin/reach.h"

enum health_severity {
    HEALTH_OK,   /* The check passed. */
    HEALTH_NOTE, /* Informational; no action is needed. */
    HEALTH_WARN, /* Needs action. */
    HEALTH_BAD,  /* Needs action now: requests fail or data is at risk. */
};

enum {
    HEALTH_EACH_MAX = 8, /* Findings per id; the rest are summarized. */
    HEALTH_VERDICT_BYTES = 96,
    HEALTH_ADVICE_BYTES = 320,
};

/* The texts are printable ASCII, but may contain strings from nodes or operators. */
struct health_finding {
    enum health_severity severity;
    const char *id;      /* A stable identifier for programs, such as "node-down". */
    uint32_t node;       /* The affected node; 0 for none or several. */
    const char *what;    /* The condition, without a final period. */
    const char *command; /* The remedy, or "". */
};

struct health {
    const struct health_finding *findings; /* By descending severity. */
    uint32_t count;
    enum health_severity worst;
    struct fault_tolerance spare;
    struct reach reach;
    const char *verdict; /* See health_verdict(). */
    uint32_t down;       /* Nodes that did not answer and that no peer reaches. */
    uint32_t leaderless; /* Groups without a leader. */
    /* All nodes run, and a change of leader may explain a finding, so check again. */
    bool may_settle;
};

/* Runs all checks. The result is allocated in `arena`. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int health_check(const struct diag_report *r, struct arena *arena,
                               struct health *out);

/* Checks whether `node` can be stopped temporarily. There are no findings if the
 * cluster is healthy, all groups stay available without the node, and it knows no
 * obstacle to its restart. Skips unrelated checks, such as backup age, and the
 * impairment of the node or its links. A node that is down has a finding, because
 * scripts also use this check to wait for its return. `spare` and `verdict` assume that
 * the node is down. */
KV_MUST_CHECK int health_without(const struct diag_report *r, uint32_t node,
                                 struct arena *arena, struct health *out);

/* Writes a sentence such as "This cluster can lose 1 more node.", or "" if the fault
 * tolerance is unknown. Returns `out`. */
const char *health_verdict(const struct fault_tolerance *s,
                           char out[HEALTH_VERDICT_BYTES]);

/* Writes the remedy for groups that wait for their newest restored copy, which was on
 * `node`. Returns `out`. */
const char *health_newest_copy_advice(uint32_t node, char out[HEALTH_ADVICE_BYTES]);

/* An ignored --initial-cluster is HEALTH_WARN, because the cluster lacks nodes that its
 * operator expects. Other ignored settings are HEALTH_NOTE. */
enum health_severity health_of_ignored(const struct diag_ignored *setting);

/* Returns true for 127.0.0.0/8, ::1 and localhost. */
bool health_is_loopback(const char *host);

/* Returns "ok", "note", "warn" or "bad". */
const char *health_severity_word(enum health_severity severity);

#endif
