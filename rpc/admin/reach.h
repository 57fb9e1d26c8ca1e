/* rpc/admin/reach.h - derives from a report whether each node runs, and whom it
 * reaches.
 *
 * `kvctl status`, `check`, `top`, the status page and the log all show this result.
 *
 * A silent node is down only if its port refuses connections. A firewall can refuse
 * them too, so the refusals that a minority sees are no evidence.
 *
 * Threads:  any. */
#ifndef KV_RPC_ADMIN_REACH_H
#define KV_RPC_ADMIN_REACH_H

#include "rpc/admin/diagnostics.h"

enum {
    REACH_SILENT_MS = 1500, /* After this silence a link is broken. */
    REACH_TEXT_BYTES = 160,
};

enum reach_state {
    REACH_UP,
    REACH_INDIRECT,    /* It reaches some node only through a third. */
    REACH_PARTIAL,     /* It lacks a link to a running node, but no quorum. */
    REACH_CUT_OFF,     /* It does not reach a group's majority, although that runs. */
    REACH_UNREACHABLE, /* It is stopped or cut off. */
    REACH_DOWN,
};

/* Sets of nodes are bit masks over the indexes of the report's nodes. */
struct reach_node {
    enum reach_state state;
    uint64_t direct, indirect; /* The running nodes to which it has such a link, */
    uint64_t broken;           /* and those to which it has lost its link. */
    uint64_t impaired;         /* Those of `direct` and `indirect` that are impaired. */
    bool is_impaired;          /* The node is impaired, and not cut off. */
};

struct reach {
    struct reach_node nodes[KV_NODES_MAX];
    uint32_t count;
    uint64_t running;     /* They answered, or a node that answered hears them. */
    uint64_t partitioned; /* They discard traffic because of --partition-file. */
    bool is_minority;     /* The unreachable nodes may be serving as a majority. */
};

/* Returns true if there is nothing to say about the node but that it is up. */
static inline bool reach_is_normal(struct reach_node n)
{
    return n.state == REACH_UP && n.impaired == 0 && !n.is_impaired;
}

void reach_find(const struct diag_report *r, struct reach *out);

/* Returns true if some node is in this state. */
bool reach_has(const struct reach *reach, enum reach_state state);

/* Returns the entry of a node of the report. `n` may be NULL, and is then
 * unreachable. */
struct reach_node reach_of(const struct reach *reach, const struct diag_report *r,
                           const struct diag_node *n);

/* Returns the state's name in JSON and logs, such as "cut-off". */
const char *reach_word(enum reach_state state);

/* Writes a phrase such as "up, cut off from 2 3" or "up, impaired". Returns `out`. */
const char *reach_text(const struct diag_report *r, struct reach_node n,
                       char out[REACH_TEXT_BYTES]);

/* Writes the ids of a set of nodes, and returns their number. */
uint32_t reach_ids(const struct diag_report *r, uint64_t set,
                   uint32_t out[KV_NODES_MAX]);

#endif
