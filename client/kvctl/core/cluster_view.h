/* client/kvctl/core/cluster_view.h - cluster status, merged from all nodes.
 *
 * The cluster map comes from one node. Then every node of the map and every endpoint is
 * queried directly, for up to ctl_node_ms(). If the nodes' advertised addresses are
 * unreachable, an endpoint may be a load balancer, so it is queried repeatedly to reach
 * the other nodes.
 *
 * Functions that return int return CTL_OK, or an exit status after a message.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_CLUSTER_VIEW_H
#define KV_CLIENT_KVCTL_CORE_CLUSTER_VIEW_H

#include "client/kvctl/core/ctl.h"
#include "rpc/admin/diagnostics.h"

/* One node's response. */
struct node_view {
    struct ctl *ctl;
    const struct kv_node *node; /* The map entry; NULL for an endpoint. */
    const char *address;
    const char *reached_at; /* `address`, or the endpoint that reached the node. */
    bool is_up;
    bool is_minority;  /* See view_is_minority(). */
    bool is_endpoint;  /* It has responded at one of the endpoints. */
    bool is_empty;     /* It runs, but with an empty data directory. */
    const char *error; /* Why the node is not up. */
    uint32_t id;       /* The ID that the node reported. */
    uint64_t cluster;  /* The cluster ID that it reported. */
    uint64_t epoch;
    uint32_t level;
    uint32_t level_max;
    uint32_t differing;
    uint32_t moving;
    const uint32_t *joining; /* Nodes that were added but have not joined. */
    size_t joining_count;
    const uint32_t *leaving; /* Nodes whose replicas are moving away. */
    size_t leaving_count;
    const uint32_t *away; /* This and the following are as in struct kv_cluster. */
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
    int code; /* The error of the failed request, or 0. */
    bool wants_auth;
    bool has_auth; /* The node has reported its authentication status. */
    struct kv_door_info auth;
    const char *waiting; /* Why the node has no cluster map; NULL if it has one. */
    const struct diag_report *report; /* With `waiting`: its report; may be empty. */
};

struct waiting_node {
    uint32_t id;
    const char *reason;
};

struct status {
    const struct kv_cluster *map;
    const struct kv_sharding *sharding; /* NULL if the cluster has never resharded. */
    struct node_view *views;            /* One per node of the map. */
    struct kv_group *groups;            /* The most recent view of each group. */
    size_t groups_count;
    size_t groups_max;
    /* A node responded through an endpoint, but not at its own address. */
    bool is_indirect;
    const char *foreign; /* An endpoint that serves another cluster, or NULL. */
    bool is_unformed;    /* No node has a cluster map; see cluster_find.h. */
    struct waiting_node waiting[CTL_ENDPOINTS_MAX]; /* Endpoints without a map. */
    size_t waiting_count;
    const struct kv_move *moves; /* Set by view_moves(). */
    size_t moves_count;
    const struct kv_job *job; /* Set by view_moves(); NULL without a resharding job. */
};

/* Reads the cluster map and queries all nodes. *out owns the map; the caller must free
 * it. */
int view_all(struct ctl *ctl, struct status *s, const struct kv_result **out);

/* view_auth() is view_all() plus each node's authentication status. view_auth_again()
 * repeats the queries without rereading the map. */
int view_auth(struct ctl *ctl, struct status *s, const struct kv_result **out);
int view_auth_again(struct ctl *ctl, struct status *s);

typedef bool view_test(const struct node_view *v, const void *ctx);

/* Queries views of which `ctl` and `address` are set, in parallel, until a response
 * `wins`. Without one, it ends after ctl_node_ms() if any node has responded, and
 * otherwise after three quarters of the time left. Measures ctl->reach_ms. */
int view_race(struct node_view *views, size_t count, view_test *wins, const void *ctx);

/* Takes one node's map or status. Returns true if that node may lack the current map
 * and users, and cannot forward a change of either. */
bool view_is_minority(const struct kv_cluster *c);

/* Returns the number of groups whose leader is known. */
size_t view_leaders_count(const struct kv_group *groups, size_t count);

/* Returns true if the node has responded, and not as one of a minority. */
bool view_is_in_majority(const struct node_view *v);

/* Returns true if the majority of `meta` does not hear the node. */
bool view_is_cut_off(const struct status *s, const struct node_view *v);

/* Returns true if the node responds and is not cut off, or if kvctl reaches the cluster
 * only through its endpoints and the other nodes have had recent contact with the
 * node. */
bool view_is_running(const struct status *s, uint32_t node);

/* Requests the cluster's report from a node, or only its own diagnostics if `is_alone`.
 * The caller frees the result. Returns NULL if out of memory. */
const struct kv_result *view_diagnostics(const struct node_view *v, bool is_alone);

/* Sets s->moves and s->job if there are any and a node lists them in time. Returns
 * the result that owns them, which the caller must free, or NULL. */
const struct kv_result *view_moves(struct status *s);

/* view_node() and view_group() return NULL for an unknown ID. */
const struct node_view *view_node(const struct status *s, uint32_t node);
const struct kv_group *view_group(const struct kv_group *groups, size_t count,
                                  uint32_t id);
bool view_has(const struct kv_group *g, uint32_t node);
const char *view_address(struct ctl *ctl, const struct kv_node *node);
/* Returns the view with the newest map, preferably the majority's. Its counts are 0 if
 * no node responded. */
const struct node_view *view_newest(const struct status *s);

static inline bool view_has_job(const struct kv_sharding *sharding)
{
    return sharding != NULL && sharding->has_job;
}

/* Returns "6 moves (1270 slots) to go" for a resharding job. */
const char *view_job_left(struct ctl *ctl, const struct kv_sharding *sharding);

#endif
