/* client/kvctl/cluster/model.h - the collected and evaluated state of the cluster.
 *
 * `status` and `check` only print a model. Its core is the diagnostics report, which
 * rpc/admin/health.h evaluates. The nodes' replies to cluster.status add what a report
 * lacks: which nodes kvctl itself reaches, the progress of healing, and the groups and
 * feature levels of nodes that send no diagnostics.
 *
 * The functions that return int return CTL_OK, after which the caller must call
 * model_close(), or an exit status after a message. They set ctl->view_of if kvctl may
 * have reached only a minority. A model lives in ctl->arena.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_MODEL_H
#define KV_CLIENT_KVCTL_CLUSTER_MODEL_H

#include "client/kvctl/core/cluster_view.h"
#include "rpc/admin/health.h"

/* A node has the first state that applies. */
enum model_state {
    MODEL_BAD_LINKS, /* A link is broken, indirect or impaired; see `reach`. */
    MODEL_RELAYED,   /* Only another node has returned its diagnostics. */
    /* The node has not responded to kvctl: */
    MODEL_NOT_JOINED,
    MODEL_EMPTY,        /* It runs with an empty data directory. */
    MODEL_AWAY,         /* Healing has moved its replicas to other nodes. */
    MODEL_HEAL_PENDING, /* Healing starts when `silent_ms` reaches set-heal. */
    MODEL_HEAL_DUE,     /* That time has passed. */
    MODEL_NOT_REACHED,  /* The other nodes report that it runs. */
    MODEL_SILENT,
    /* The node has responded: */
    MODEL_FAULTY, /* See `fault`. */
    MODEL_LEAVING,
    MODEL_READER,
    MODEL_COPYING, /* It is receiving replicas. */
    MODEL_UP,
};

/* A node of the cluster map. */
struct model_node {
    const struct node_view *view;
    enum model_state state;
    struct reach_node reach;
    const char *fault;  /* See model_fault(). */
    bool responds;      /* To kvctl, or through another node behind a load balancer. */
    uint64_t silent_ms; /* For how long the other nodes have not heard it, or 0. */
    uint32_t leads, votes; /* Groups that it leads, and of which it is a voter. */
    uint32_t replicas, replicas_wanted; /* Both include `meta`. */
};

struct model {
    struct diag_report report;
    struct health health;
    struct status status;
    struct model_node *nodes; /* In the order of status.map->nodes. */
    uint32_t nodes_count;
    uint32_t down;       /* Nodes that do not respond, except those that run empty. */
    uint32_t leaderless; /* Of status.groups. */
    uint32_t differing;  /* Groups whose replicas hold different data. */
    uint32_t level;      /* The cluster's feature level. */
    uint32_t level_max;  /* The highest that all nodes support; 0 if one is down. */
    const struct kv_result *map, *moves; /* They own parts of `status`; may be NULL. */
};

/* Collects a model that includes authentication and moves. If no node returns
 * diagnostics, the report shows only which nodes are up. */
int model_open(struct ctl *ctl, struct model *out);

/* Collects a model for a health check, which fails without diagnostics. Unless
 * `without` is 0, `health` is the result of health_without() for that node. */
int model_open_checked(struct ctl *ctl, uint32_t without, struct model *out);

void model_close(struct model *m);

/* Returns what keeps a running node from counting toward a quorum, or NULL. */
const char *model_fault(const struct diag_node *n);

#endif
