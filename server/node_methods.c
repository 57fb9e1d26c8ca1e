/* server/node_methods.c - what a node answers by itself: hello, status, map,
 * sessions. */
#include "common/base/duration.h"
#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/msg.h"
#include "server/cluster/recovery_point.h"
#include "server/cluster/hash_check.h"
#include "server/cluster/cluster_map.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/reconcile.h"
#include "server/cluster/moves.h"
#include "server/request/level_gate.h"
#include "server/reshard/reshard_status.h"
#include "server/cluster/status_broadcast.h"
#include "server/peer/peers.h"
#include "server/auth/auth.h"
#include "server/auth/principal.h"
#include "server/node_parts.h"
#include "server/request/cut_off.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/times.h"
#include "server/cluster/leader_cache.h"

/* What hello can say for all reads of a connection. */
static const uint64_t read_defaults = RPC_OPT_BIT(RPC_OPT_level) |
                                      RPC_OPT_BIT(RPC_OPT_r) |
                                      RPC_OPT_BIT(RPC_OPT_max_age_ms);

/* Sessions are below it: clients whose numbers are doubles keep them exactly. */
#define NODE_SESSION_MAX ((uint64_t)1 << 53)

static struct rpc_at node_at(const struct node *n)
{
    return (struct rpc_at){.node = n->config.id, .level = RPC_LINEARIZABLE};
}

/* False: it was answered, or comes again when its password is hashed. */
static bool hello_login(struct request *req)
{
    const struct rpc_options *o = &req->rpc.options;
    struct login_error error;
    int rc;

    if (req->principal == NULL || o->user.len + o->secret.len == 0) {
        rc = principal_greet(req->principal, &error.rpc);
    } else {
        rc = principal_login(req->principal, o->user, o->secret, req, &error);
    }
    if (rc != 0 && rc != KV_EAGAIN) {
        reply_error(req, rc, "%s", error.rpc.text);
    }
    return rc == 0;
}

void node_hello(struct node *n, struct request *req)
{
    const struct rpc_options *o = &req->rpc.options;
    struct rpc_hello hello = {.server = kv_bytes_str("kvd"), .proto = RPC_PROTO};
    struct rpc_at at = {0};
    struct buf b;

    if (req->defaults != NULL && (o->has & read_defaults) != 0) {
        *req->defaults = (struct read_defaults){.has = o->has & read_defaults,
                                                .level = o->level,
                                                .r = o->r,
                                                .max_age_ms = o->max_age_ms};
    }
    req->defaults = NULL;
    if (!hello_login(req)) {
        return;
    }
    if (!principal_must_log_in(req->principal)) {
        at = node_at(n);
        hello.version = kv_bytes_str(KV_VERSION_STRING);
        hello.node = n->config.id;
        hello.cluster = bootstrap_cluster_for_clients(n);
        hello.time_ms = times_latest_ms(n);
        hello.clock_ms = n->env->ops->wall_ms(n->env); /* kvjepsen sees wrong ones. */
        if (n->map_known && !serving_forbids(n, SERVING_CLIENTS)) {
            hello.level = n->map.level;
        }
        hello.user = principal_name(req->principal);
        if (o->leaders && req->origin == REQ_FROM_CONN &&
            !serving_forbids(n, SERVING_CLIENTS)) {
            leader_cache_subscribe(n, req->conn);
        }
    }
    buf_init(&b, 64 * 1024);
    rpc_reply_hello(&b, 0, &at, &hello);
    reply_encoded(req, &b);
    buf_close(&b);
}

/* A session is a number: groups hear of it with its first write. */
void node_session(struct node *n, struct request *req)
{
    struct rpc_at at = node_at(n);
    struct rpc_session session = {.ttl_ms = n->config.limits.retention_ms,
                                  .time_ms = times_latest_ms(n)};
    struct buf b;

    buf_init(&b, 4096);
    if (req->rpc.method == RPC_SESSION_CLOSE) {
        rpc_reply_session_closed(&b, 0, &at);
    } else {
        if (req->rpc.method == RPC_SESSION_OPEN) {
            session.session = 1 + n->env->ops->random(n->env) % (NODE_SESSION_MAX - 1);
        }
        rpc_reply_session(&b, 0, &at, &session);
    }
    reply_encoded(req, &b);
    buf_close(&b);
}

/* Replies as a blank node does, with epoch 0, so that kvctl asks other endpoints. */
static void status_of_displaced(struct node *n, struct request *req)
{
    const struct rpc_cluster cluster = {.level = n->map.level};
    struct map *map = kv_mem_zalloc(sizeof *map);
    struct rpc_at at = node_at(n);
    struct buf b;

    if (map == NULL) {
        reply_error(req, KV_EBUSY, "out of memory for the reply");
        return;
    }
    map_init(map, bootstrap_initial_id(&n->config));
    map->vnodes = n->map.vnodes;
    map->nodes[map->nodes_count++] = n->map.nodes[0];
    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    rpc_reply_status(&b, 0, &at, map, &cluster, NULL, 0);
    reply_encoded(req, &b);
    buf_close(&b);
    kv_mem_free(map);
}

void node_cluster_status(struct node *n, struct request *req)
{
    struct rpc_at at = node_at(n);
    struct rpc_cluster cluster = {.level = n->map.level,
                                  .level_max = cluster_map_level_max(n),
                                  .min_client = LEVEL_RESHARD,
                                  .differing = hash_check_disputed(n),
                                  .moving = reconcile_moving(n),
                                  .is_cut_off = cut_off_is_from(n, NODE_META_GROUP)};
    struct rpc_group_status *groups;
    uint32_t count = 0, i;
    struct buf b;

    if (serving_forbids(n, SERVING_CLIENTS)) {
        status_of_displaced(n, req);
        return;
    }
    groups = arena_alloc(&req->arena, (n->map.groups_count + 1) * sizeof(*groups));
    if (groups == NULL) {
        reply_error(req, KV_EBUSY, "out of memory for the reply");
        return;
    }
    for (i = 0; i < n->map.groups_count; i++) {
        node_group_status(n, n->map.groups[i].id, &groups[count++]);
    }
    for (i = 0; i < n->map.nodes_count; i++) {
        uint64_t ms = peers_silent_ms(n, n->map.nodes[i].id);

        if (ms >= STATUS_BROADCAST_FRESH_MS) {
            cluster.silent[cluster.silent_count] = n->map.nodes[i].id;
            cluster.silent_s[cluster.silent_count++] = (uint32_t)(ms / MS_PER_S);
        }
    }
    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    rpc_reply_status(&b, 0, &at, &n->map, &cluster, groups, count);
    reply_encoded(req, &b);
    buf_close(&b);
}

/* Lists the moves of replicas in the request's arena. Returns NULL if that is full. */
static struct rpc_move *moves_list(struct node *n, struct request *req,
                                   uint32_t *out_count)
{
    struct rpc_move *moves =
        arena_alloc(&req->arena, (n->map.groups_count + 1) * sizeof *moves);
    uint32_t count = 0;
    group_id group = 0;
    struct move move;

    if (moves == NULL) {
        return NULL;
    }
    for (; moves_next(n, &group, &move); count++) {
        moves[count] = move.told;
        if (arena_copy(&req->arena, move.told.why, &moves[count].why) != 0) {
            return NULL;
        }
    }
    *out_count = count;
    return moves;
}

void node_cluster_moves(struct node *n, struct request *req)
{
    struct rpc_at at = node_at(n);
    struct rpc_move *moves = NULL;
    struct reshard_status reshard;
    uint32_t count = 0;
    struct buf b;

    if (reshard_status_get(n, &reshard) == 0) {
        moves = moves_list(n, req, &count);
    }
    if (moves == NULL) {
        reply_error(req, KV_EBUSY, "out of memory for the reply");
        return;
    }
    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    rpc_reply_moves(&b, 0, &at, moves, count, reshard.has_job ? &reshard.job : NULL);
    reply_encoded(req, &b);
    buf_close(&b);
}

void node_cluster_map(struct node *n, struct request *req)
{
    struct rpc_at at = node_at(n);
    uint32_t *leaders;
    uint32_t i;
    struct buf b;

    leaders = arena_alloc(&req->arena, (n->map.groups_count + 1) * sizeof(*leaders));
    if (leaders == NULL) {
        reply_error(req, KV_EBUSY, "out of memory for the reply");
        return;
    }
    for (i = 0; i < n->map.groups_count; i++) {
        leaders[i] = leader_cache_find(n, n->map.groups[i].id);
    }
    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    rpc_reply_map(&b, 0, &at, &n->map, leaders, cut_off_is_from(n, NODE_META_GROUP));
    reply_encoded(req, &b);
    buf_close(&b);
}

void node_cluster_point(struct node *n, struct request *req)
{
    const struct rpc_request *q = &req->rpc;
    uint64_t wall_ms = n->env->ops->wall_ms(n->env);
    struct rpc_change change = {.epoch = n->map.epoch, .level = n->map.level};
    const char *outcome = "this recovery point or a later one is recorded";
    struct rpc_at at = node_at(n);
    struct buf b;

    if (level_gate_admit_map(n, req) == REQUEST_TAKEN) {
        return;
    }
    if (q->count != 0 && q->token > wall_ms + NODE_NOTE_AHEAD_MS_MAX) {
        reply_error(req, KV_EBADREQUEST,
                    "the time of this recovery point is %llu s ahead of the clock of "
                    "node %u; correct the wrong clock",
                    (unsigned long long)(q->token - wall_ms) / MS_PER_S, n->config.id);
        return;
    }
    if (recovery_point_report(n, q->token, q->count)) {
        outcome = q->count != 0 ? "the recovery point is recorded"
                                : "recovery points are no longer monitored";
        /* The next report may go to another node, which must order it after this. */
        status_broadcast_now(n);
    }
    change.told = kv_bytes_str(outcome);
    buf_init(&b, 4096);
    rpc_reply_change(&b, 0, &at, &change);
    reply_encoded(req, &b);
    buf_close(&b);
}
