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

enum advice_severity {
    ADVICE_OK,   /* It was looked at, and is in order. */
    ADVICE_NOTE, /* Worth knowing; nobody has to act. */
    ADVICE_WARN, /* Somebody has to do something, */
    ADVICE_BAD,  /* and now: requests fail, or data is in danger. */
};

enum {
    ADVICE_EACH_MAX =
        8, /* Findings with one id; one more says how many are left out. */
    ADVICE_VERDICT_BYTES = 96,
};

/* The texts are printable ASCII, but may hold what a node or an operator chose. */
struct advice_finding {
    enum advice_severity severity;
    const char *id;      /* "node-down": stays as it is, for programs. */
    uint32_t node;       /* That it is about; 0: none, or several. */
    const char *what;    /* A sentence without a full stop. */
    const char *command; /* What to type or do; "": nothing. */
};

struct advice {
    const struct advice_finding *findings; /* The worst first, those in order last. */
    uint32_t count;
    enum advice_severity worst;
    struct spare spare;
    const char *verdict; /* "This cluster can lose 1 more node."; "": not known. */
    uint32_t down;       /* Nodes that gave no answer, and that nobody hears. */
    uint32_t leaderless; /* Groups. */
};

/* Judges a report, decoded or made by hand; the result lives in the arena.
 * Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int advice_give(const struct diag_report *r, struct arena *arena,
                              struct advice *out);

/* May the node be stopped for a while? Only if the cluster is whole, and all groups go
 * on without it: then there is no finding. What is no reason to wait, as an old backup,
 * is left out. `spare` and `verdict` are those without the node. */
KV_MUST_CHECK int advice_without(const struct diag_report *r, uint32_t node,
                                 struct arena *arena, struct advice *out);

/* "This cluster can lose 1 more node."; "": it is not known. Returns out. */
const char *advice_verdict(const struct spare *s, char out[ADVICE_VERDICT_BYTES]);

/* An ignored --initial-cluster is ADVICE_WARN, because the cluster lacks nodes that its
 * operator counts on. Other ignored settings are ADVICE_NOTE. */
enum advice_severity advice_of_ignored(const struct diag_ignored *setting);

/* Returns true for 127.0.0.0/8, ::1 and localhost. */
bool advice_is_loopback(const char *host);

/* "ok", "note", "warn", "bad" */
const char *advice_severity_word(enum advice_severity severity);

#endif
