/* rpc/admin/health_internal.h - what the files of the advice share.
 *
 * Private to rpc/. Want of memory is remembered, and looked at once, at the end.
 *
 * Threads:  one owner at a time.
 */
#ifndef KV_RPC_ADMIN_HEALTH_INTERNAL_H
#define KV_RPC_ADMIN_HEALTH_INTERNAL_H

#include <inttypes.h>

#include "rpc/admin/health.h"

#define ADVICE_MINUTE_MS UINT64_C(60000)
#define ADVICE_DAY_MS    UINT64_C(86400000)

enum {
    ADVICE_FINDINGS_MAX = 384,
    ADVICE_SILENT_MS = 5000, /* Then a node is down, or a link broken. */
};

struct judge {
    const struct diag_report *r;
    struct arena *arena;
    struct advice *out;
    const struct diag_replica **views; /* spare_view() of each of r->groups, */
    uint64_t *leaders;                  /* and spare_leader(). */
    /* Several nodes, all on loopback: somebody tries kvd out. What would endanger data
     * that matter is only a note there. */
    bool is_trial;
    bool is_strict; /* For advice_without(): nothing is given time to pass. */
    bool is_starved;
    struct advice_finding *findings; /* In the order of their making. */
    uint32_t count;
};

/* What a finding is, without its words. */
struct topic {
    enum advice_severity severity;
    const char *id;
    uint64_t node;
};

/* Numbers for a sentence: "nodes 1 2", "groups meta 3 4 and 9 more". */
struct advice_list {
    uint64_t first[8];
    uint32_t count;
};

static inline void advice_list_add(struct advice_list *l, uint64_t id)
{
    if (l->count < KV_ARRAY_COUNT(l->first)) {
        l->first[l->count] = id;
    }
    l->count++;
}

/* The node of a topic. */
static inline uint64_t advice_list_one(const struct advice_list *l)
{
    return l->count == 1 ? l->first[0] : 0;
}

static inline const char *advice_or_empty(const char *text)
{
    return text != NULL ? text : "";
}

/* ---- health.c ---- */

/* These give texts in the arena; "" without memory. */
const char *advice_text(struct judge *j, const char *format, ...) KV_PRINTF(2, 3);
const char *advice_nodes(struct judge *j, const struct advice_list *l);
const char *advice_groups(struct judge *j, const struct advice_list *l);
const char *advice_span(struct judge *j, uint64_t ms);
const char *advice_size(struct judge *j, uint64_t bytes);

/* `command` must outlive the advice. */
void advice_add(struct judge *j, struct topic t, const char *command,
                const char *format, ...) KV_PRINTF(4, 5);
/* Says that it is in order, unless there is a finding with this id. */
void advice_ok(struct judge *j, const char *id, const char *format, ...)
    KV_PRINTF(3, 4);

/* ---- health_cluster.c: is everything there? ---- */

void advice_of_whole(struct judge *j);
void advice_of_spare(struct judge *j);

/* ---- health_node.c: disks, clocks, limits, doors ---- */

void advice_of_machines(struct judge *j);

/* ---- health_operations.c: backups, versions, placement ---- */

void advice_of_care(struct judge *j);
/* Returns true if only its own machine can reach the node. */
bool advice_is_local(const struct diag_node *n);
bool advice_share_machine(const struct diag_node *a, const struct diag_node *b);

#endif
