/* client/kvctl/core/cluster_view.h - the cluster as all its nodes together see it.
 *
 * The map comes from one node; then each node of the map, and each endpoint, is asked
 * by itself. An endpoint may be a load balancer: where the nodes' own addresses do not
 * work, it is asked repeatedly, to reach the other nodes behind it.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_CORE_CLUSTER_VIEW_H
#define KV_CLIENT_KVCTL_CORE_CLUSTER_VIEW_H

#include "client/kvctl/core/ctl.h"

/* What one node said. */
struct node_view {
    struct ctl *ctl;
    const struct kv_node *node; /* Of the map; NULL: the node at an endpoint. */
    const char *address;
    const char *reached_at; /* That, or the endpoint at which it answered. */
    bool is_up;
    bool is_relayed;   /* `status`: not reached, but another node got its facts. */
    bool is_empty;     /* It answers, with a data folder that waits to be let in. */
    const char *error; /* Why not, when it is not. */
    uint32_t id;       /* The node that said it, */
    uint64_t cluster;  /* and of which cluster. */
    uint64_t epoch;
    uint32_t level;
    uint32_t level_max;
    uint32_t differing;
    uint32_t moving;
    const uint32_t *joining; /* Nodes that were added and have not come, */
    size_t joining_count;
    const uint32_t *leaving; /* and that give their replicas away. */
    size_t leaving_count;
    const uint32_t *away; /* The rest as in struct kv_cluster. */
    size_t away_count;
    const uint32_t *readers;
    size_t readers_count;
    const uint32_t *silent;
    const uint32_t *silent_s;
    size_t silent_count;
    uint32_t heal_ms;
    struct kv_group *groups;
    size_t groups_count;
    struct kv_client *client;
    int code; /* Of the call that has failed; 0: none has. */
    bool wants_auth;
    bool has_auth; /* An older kvd has none. */
    struct kv_door_info auth;
};

/* The cluster as all nodes together see it. */
struct status {
    const struct kv_cluster *map;
    struct node_view *views; /* One per node of the map. */
    struct kv_group *groups; /* The best view of each. */
    size_t groups_count;
    size_t groups_max;
    bool is_indirect; /* A node answered at an endpoint, but not at its own address. */
    const struct kv_move *moves; /* Behind view_moves(). */
    size_t moves_count;
};

/* Asks for the map, then all nodes. The result is the caller's to free; it holds the
 * map. CTL_OK, or a status after a message. */
int view_all(struct ctl *ctl, struct status *s, const struct kv_result **out);

/* The same with each node's door; and once more by the same map. */
int view_auth(struct ctl *ctl, struct status *s, const struct kv_result **out);
int view_auth_again(struct ctl *ctl, struct status *s);

/* Adds the moves, if a node has said that there are any and tells them in time. The
 * result, or NULL, is the caller's to free. */
const struct kv_result *view_moves(struct status *s);

/* NULL: there is none with this id. */
const struct node_view *view_node(const struct status *s, uint32_t node);
const struct kv_group *view_group(const struct kv_group *groups, size_t count,
                                  uint32_t id);
bool view_has(const struct kv_group *g, uint32_t node);
const char *view_address(struct ctl *ctl, const struct kv_node *node);
/* What the node with the newest map says; its counts are 0 when none answered. */
const struct node_view *view_newest(const struct status *s);

#define LOOK_ALL UINT32_MAX

/* What is still to be done until the cluster is as the map of this epoch, or a later
 * one, wants it: "group 3 is copied to node 4". "": nothing. awaited: a node that has
 * to come; 0: none, LOOK_ALL: each that was added. CTL_OK, or a status after a
 * message. */
int view_pending(struct ctl *ctl, uint64_t epoch, uint32_t awaited, const char **out);

#endif
