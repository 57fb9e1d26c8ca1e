/* client/kvctl/demo/demo_nodes.h - the nodes of the demo: their faults, and how they
 * are.
 *
 * Threads:  that of the loop. */
#ifndef KV_CLIENT_KVCTL_DEMO_DEMO_NODES_H
#define KV_CLIENT_KVCTL_DEMO_DEMO_NODES_H

#include "client/kvctl/demo/partition_proxy.h"
#include "client/kvctl/demo/demo_load.h"

struct demo_node {
    struct demo_nodes *all;
    uint32_t id;
    struct kv_client *client; /* Asks only it. */
    bool is_asked;
    bool has_answered; /* Since it was started. */
    uint64_t heard_at; /* Or was brought back; 0: not asked yet. */
    uint32_t leads;
    enum demo_state fault; /* DEMO_SERVES: none. */
    uint64_t fault_at;
};

/* All 0 at first. It stays in its place, as its `cut` does. */
struct demo_nodes {
    struct local *local;
    const struct demo_load *clock;
    uint32_t count;
    struct cut cut;
    struct demo_node nodes[DEMO_NODES_MAX + 1]; /* By id. */
};

/* Before the nodes start. CTL_OK, or a status after a message. */
int demo_nodes_open(struct demo_nodes *all, struct local *local,
                    const struct demo_load *clock);
void demo_nodes_close(struct demo_nodes *all);

/* DEMO_KILLED, DEMO_PAUSED or DEMO_CUT, in place of the fault before. Nothing happens
 * to a node that does not run. */
void demo_nodes_break(struct demo_nodes *all, uint32_t id, enum demo_state fault);
/* Returns 0, or the errno with which it could not be started. */
int demo_nodes_repair(struct demo_nodes *all, uint32_t id);
/* Pauses all; or lets those go on that are not paused as their fault. */
void demo_nodes_hold(struct demo_nodes *all, bool on);

/* Asks each what it leads, and keeps its log short; a few times a second. */
void demo_nodes_ask(struct demo_nodes *all);
/* Fills in the nodes of a view. */
void demo_nodes_view(const struct demo_nodes *all, struct demo_view *out);

#endif
