/* rpc/admin/health_internal.h - state and helpers shared by the health checks.
 *
 * An allocation failure is recorded in the state and reported once, at the end.
 *
 * Threads:  one owner at a time. */
#ifndef KV_RPC_ADMIN_HEALTH_INTERNAL_H
#define KV_RPC_ADMIN_HEALTH_INTERNAL_H

#include <inttypes.h>

#include "common/base/duration.h"
#include "rpc/admin/health.h"

enum {
    HEALTH_FINDINGS_MAX = 384,
    HEALTH_SILENT_MS = 5000, /* After this silence a node or link is down. */
};

struct checker {
    const struct diag_report *r;
    struct arena *arena;
    struct health *out;
    const struct diag_replica *
        *views;        /* fault_tolerance_view() of each of r->groups. */
    uint64_t *leaders; /* fault_tolerance_leader() of each of r->groups. */
    /* A test cluster of several nodes, all on loopback. Risks to data are only
     * notes. */
    bool is_test_cluster;
    bool is_strict;   /* For health_without(): transient conditions are warnings. */
    uint32_t without; /* For health_without(): the node to stop. */
    bool has_waiting; /* A member waits, and its own remedy comes first. */
    bool is_unformed; /* No node has a cluster map. */
    bool may_serve_elsewhere; /* Unreachable nodes may have the missing majorities. */
    bool is_out_of_memory;
    struct health_finding *findings; /* In order of creation. */
    uint32_t count;
};

/* A finding without its texts. */
struct topic {
    enum health_severity severity;
    const char *id;
    uint64_t node;
};

/* Ids to print in a finding: "nodes 1 2", "groups meta 3 4 and 9 more". */
struct health_list {
    uint64_t first[8];
    uint32_t count;
};

static inline void health_list_add(struct health_list *l, uint64_t id)
{
    if (l->count < KV_ARRAY_COUNT(l->first)) {
        l->first[l->count] = id;
    }
    l->count++;
}

/* Returns the list's only id, or 0 if it has none or several. */
static inline uint64_t health_list_one(const struct health_list *l)
{
    return l->count == 1 ? l->first[0] : 0;
}

static inline const char *text_or_empty(const char *text)
{
    return text != NULL ? text : "";
}

/* Returns the severity of a condition that needs action only in some cases. */
static inline enum health_severity health_warn_if(bool needs_action)
{
    return needs_action ? HEALTH_WARN : HEALTH_NOTE;
}

/* Returns the ending of a noun that follows `count`. */
static inline const char *health_plural(uint64_t count)
{
    return count == 1 ? "" : "s";
}

/* Returns the voters of r->groups[at], or the desired ones if no replica reports. */
static inline struct diag_ids health_voters(const struct checker *j, uint32_t at)
{
    return j->views[at] != NULL ? j->views[at]->voters : j->r->groups[at].wanted;
}

/* The finding about an impaired node also explains its lag and its missing answers. */
static inline bool health_is_impaired(const struct checker *j,
                                      const struct diag_node *n)
{
    return reach_of(&j->out->reach, j->r, n).is_impaired;
}

/* ---- health.c ---- */

/* These return strings in the arena, or "" if it is exhausted. */
const char *health_text(struct checker *j, const char *format, ...) KV_PRINTF(2, 3);
const char *health_nodes(struct checker *j, const struct health_list *l);
const char *health_groups(struct checker *j, const struct health_list *l);
const char *health_span(struct checker *j, uint64_t ms);
const char *health_size(struct checker *j, uint64_t bytes);

/* Adds a finding. `command` is not copied and must outlive the result. */
void health_add(struct checker *j, struct topic t, const char *command,
                const char *format, ...) KV_PRINTF(4, 5);
/* Adds a HEALTH_OK finding, unless there is already a finding with this id. */
void health_ok(struct checker *j, const char *id, const char *format, ...)
    KV_PRINTF(3, 4);

/* ---- health_links.c: partitions, and broken, indirect and impaired links ---- */

void health_of_links(struct checker *j);

/* ---- health_cluster.c: nodes, leaders, replicas ---- */

void health_of_cluster(struct checker *j);
/* True if the other nodes refuse this one for its old release. */
bool health_is_outdated(const struct checker *j, uint64_t id);
void health_of_fault_tolerance(struct checker *j);

/* ---- health_node.c: disks, clocks, limits, certificates, authentication ---- */

void health_of_machines(struct checker *j);
/* Finds the reasons for which `node` would not return after a stop. */
void health_of_restart(struct checker *j, uint32_t node);

/* Returns the cluster name if it is safe to paste into a shell command, else "DIR". */
const char *health_cert_dir(const struct diag *f);

/* ---- health_expiry.c: client credentials, and resources that run out ---- */

void health_of_expiry(struct checker *j);

/* ---- health_operations.c: backups, versions, placement ---- */

void health_of_operations(struct checker *j);
/* Returns true if only its own machine can reach the node. */
bool health_is_local(const struct diag_node *n);
bool health_share_machine(const struct diag_node *a, const struct diag_node *b);

#endif
