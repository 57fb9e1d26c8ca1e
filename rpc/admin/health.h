/* rpc/admin/health.h - from the facts of all nodes to what somebody has to do.
 *
 * `kvctl check` and the page show the same, since both call this.
 *
 * Threads:  any.
 */
#ifndef KV_RPC_ADMIN_HEALTH_H
#define KV_RPC_ADMIN_HEALTH_H

#include "rpc/admin/diagnostics.h"
#include "rpc/admin/fault_tolerance.h"

enum health_severity {
    HEALTH_OK,   /* It was looked at, and is in order. */
    HEALTH_NOTE, /* Worth knowing; nobody has to act. */
    HEALTH_WARN, /* Somebody has to do something, */
    HEALTH_BAD,  /* and now: requests fail, or data is in danger. */
};

enum {
    HEALTH_EACH_MAX =
        8, /* Findings with one id; one more says how many are left out. */
    HEALTH_VERDICT_BYTES = 96,
};

/* The texts are printable ASCII, but may hold what a node or an operator chose. */
struct health_finding {
    enum health_severity severity;
    const char *id;      /* "node-down": stays as it is, for programs. */
    uint32_t node;       /* That it is about; 0: none, or several. */
    const char *what;    /* A sentence without a full stop. */
    const char *command; /* What to type or do; "": nothing. */
};

struct health {
    const struct health_finding *findings; /* The worst first, those in order last. */
    uint32_t count;
    enum health_severity worst;
    struct fault_tolerance spare;
    const char *verdict; /* "This cluster can lose 1 more node."; "": not known. */
    uint32_t down;       /* Nodes that gave no answer, and that nobody hears. */
    uint32_t leaderless; /* Groups. */
};

/* Judges a report, decoded or made by hand; the result lives in the arena.
 * Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int health_check(const struct diag_report *r, struct arena *arena,
                               struct health *out);

/* May the node be stopped for a while? Only if the cluster is whole, and all groups go
 * on without it: then there is no finding. What is no reason to wait, as an old backup,
 * is left out. `spare` and `verdict` are those without the node. */
KV_MUST_CHECK int health_without(const struct diag_report *r, uint32_t node,
                                 struct arena *arena, struct health *out);

/* "This cluster can lose 1 more node."; "": it is not known. Returns out. */
const char *health_verdict(const struct fault_tolerance *s,
                           char out[HEALTH_VERDICT_BYTES]);

/* An ignored --initial-cluster is HEALTH_WARN, because the cluster lacks nodes that its
 * operator counts on. Other ignored settings are HEALTH_NOTE. */
enum health_severity health_of_ignored(const struct diag_ignored *setting);

/* Returns true for 127.0.0.0/8, ::1 and localhost. */
bool health_is_loopback(const char *host);

/* "ok", "note", "warn", "bad" */
const char *health_severity_word(enum health_severity severity);

#endif
