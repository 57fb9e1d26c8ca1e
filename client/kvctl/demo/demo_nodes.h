/* client/kvctl/demo/demo_nodes.h - injects faults into the demo's nodes and polls them.
 *
 * Threads:  the event loop's. */
#ifndef KV_CLIENT_KVCTL_DEMO_DEMO_NODES_H
#define KV_CLIENT_KVCTL_DEMO_DEMO_NODES_H

#include "client/kvctl/core/local.h"
#include "client/kvctl/demo/demo_load.h"

struct demo_node {
    struct demo_nodes *all;
    uint32_t id;
    struct kv_client *client; /* Connects only to this node. */
    bool is_asked;
    bool has_answered; /* Since its last start. */
    uint64_t heard_at; /* Time of the last response or repair; 0: not polled yet. */
    uint32_t leads;
    enum demo_state fault; /* DEMO_SERVES: none. */
    uint64_t fault_at;
};

/* Starts zeroed. Must not move, because its nodes point to it. */
struct demo_nodes {
    struct local *local;
    const struct demo_load *clock;
    uint32_t count;
    uint32_t cut;                               /* See local_partition(). */
    struct demo_node nodes[DEMO_NODES_MAX + 1]; /* Indexed by node ID. */
};

/* Must precede the start of the nodes. Returns CTL_OK, or an exit status after a
 * message. */
int demo_nodes_open(struct demo_nodes *all, struct local *local,
                    const struct demo_load *clock);
void demo_nodes_close(struct demo_nodes *all);

/* Injects DEMO_KILLED, DEMO_PAUSED or DEMO_CUT, replacing the node's previous fault.
 * Does nothing if the node is not running. Returns 0 or an errno. */
int demo_nodes_break(struct demo_nodes *all, uint32_t id, enum demo_state fault);
/* Removes the fault and restarts the node if necessary. Returns 0 or an errno. */
int demo_nodes_repair(struct demo_nodes *all, uint32_t id);
/* Pauses all nodes if `on`. Otherwise resumes those whose fault is not DEMO_PAUSED. */
void demo_nodes_hold(struct demo_nodes *all, bool on);

/* Polls each node's status and trims its log. Call it a few times per second. */
void demo_nodes_ask(struct demo_nodes *all);
/* Fills in the nodes of a view. */
void demo_nodes_view(const struct demo_nodes *all, struct demo_view *out);

#endif
