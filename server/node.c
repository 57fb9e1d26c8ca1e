/* server/node.c - a node's life, its events, and the end of a turn. */
#include "server/node.h"

#include <stdio.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "rpc/admin/audit.h"
#include "rpc/feature_level.h"
#include "server/cluster/colocation.h"
#include "server/cluster/hash_check.h"
#include "server/group/group.h"
#include "server/history/history_disk.h"
#include "server/request/conn.h"
#include "server/recovery/generation.h"
#include "server/recovery/rollback_detect.h"
#include "server/cluster/cluster_map.h"
#include "server/cluster/bootstrap.h"
#include "server/recovery/standalone.h"
#include "server/admin/admin.h"
#include "server/admin/diagnostics_collect.h"
#include "server/admin/ignored.h"
#include "server/condition.h"
#include "server/cluster/leader_cache.h"
#include "server/lock/deadlock.h"
#include "server/audit/audit.h"
#include "server/auth/auth.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"
#include "server/recovery/rebuild.h"
#include "server/cluster/recovery_point.h"
#include "server/cluster/replica_gc.h"
#include "server/recovery/replica_save.h"
#include "server/txn/coordinator.h"
#include "server/request/index_read.h"
#include "server/lock/lock_view.h"
#include "server/request/quorum_read.h"
#include "server/request/range.h"
#include "server/request/request_stats.h"
#include "server/request/router.h"
#include "server/http/http.h"
#include "server/redis/redis.h"
#include "server/redis/eval/eval.h"
#include "server/stages.h"
#include "server/request/once.h"
#include "server/times.h"
#include "server/upkeep.h"
#include "server/warm.h"
#include "server/watch/history_read.h"
#include "server/watch/watch.h"
#include "storage/failpoint.h"

/* ---- configuration ---- */

void node_config_init(struct node_config *c)
{
    *c = (struct node_config){
        .groups = 8,
        .replicas = 3,
        .vnodes = KV_VNODES_DEFAULT,
        .max_connections = KV_CONNECTIONS_DEFAULT,
        .election_timeout_ms = 200, /* Heartbeats of a busy machine come late. */
        .heartbeat_ms = 50,
        .log_window = 32768,
        .log_bytes_max = (uint64_t)128 * 1024 * 1024,
        .memory_bytes_max = (size_t)256 * 1024 * 1024,
        .cold_bytes_min = (uint64_t)256 * 1024 * 1024, /* Opening reads so much. */
        .history_bytes_max = (size_t)8 * 1024 * 1024,
        .history_disk_bytes = (uint64_t)256 * 1024 * 1024,
        .checkpoint_ms_max = 30000,
        .scrub_bytes_per_s = (uint64_t)8 * 1024 * 1024,
        .scrub_pause_s = 600,
        .request_deadline_ms = 5000,
        .redis_deadline_ms = 1500, /* Some clients send again after 2 s. */
        .audit_file_bytes = AUDIT_FILE_BYTES,
        .audit_seal_ms = 10 * 60 * 1000,
        .requests_max = 65536,
        .waiting_max = 8192,
        .level_max = LEVEL_NEWEST,
    };
    group_limits_init(&c->limits);
}

static const char *config_wrong_node(const struct node_config *c)
{
    bool found = false;
    uint32_t i;

    if (c->nodes_count < 1 || c->nodes_count > KV_NODES_MAX) {
        return "initial-cluster must name 1 to 64 nodes";
    }
    for (i = 0; i < c->nodes_count; i++) {
        if (c->nodes[i].id == 0 || c->nodes[i].host[0] == '\0') {
            return "initial-cluster: every node needs a positive id and a host";
        }
        if (i > 0 && c->nodes[i].id <= c->nodes[i - 1].id) {
            return "initial-cluster: ids must be unique and ascending";
        }
        found = found || c->nodes[i].id == c->id;
    }
    return found ? NULL : "initial-cluster does not name this node's id";
}

static const char *config_wrong(const struct node_config *c)
{
    if (c->vnodes < 1 || c->vnodes > KV_VNODES_MAX) {
        return "vnodes must be 1 to 4096";
    }
    if (c->groups < 1 || c->groups >= KV_GROUPS_MAX) {
        return "groups must be 1 to 1023";
    }
    if (c->replicas < 1 || c->replicas > KV_REPLICAS_MAX) {
        return "replicas must be 1 to 7";
    }
    if (c->max_connections < 1 || c->max_connections > KV_CONNECTIONS_MAX) {
        return "max-connections must be 1 to 65536";
    }
    if (c->heartbeat_ms < 1 || c->election_timeout_ms < 2 * c->heartbeat_ms) {
        return "the election timeout must be at least two heartbeats";
    }
    if (c->memory_bytes_max < (size_t)16 * 1024 * 1024) {
        return "memory must be at least 16 MiB";
    }
    if (c->request_deadline_ms < 1 || c->request_deadline_ms > NODE_DEADLINE_MS_MAX) {
        return "the request deadline must be 1 to 60000 ms";
    }
    return config_wrong_node(c);
}

/* ---- hooks ---- */

static void on_batch_applied(struct node *n, struct group *g)
{
    history_disk_add(n->history_disk, group_id_get(g), group_history_point(g),
                     group_history(g));
    watches_on_batch(n, g);
    redis_on_batch(n, group_history(g));
}

static void on_history_reset(struct node *n, struct group *g, bool has_gap)
{
    struct history_point at = group_history_point(g);

    at.rev = history_floor(group_history(g), false);
    history_disk_open(n->history_disk, group_id_get(g), at);
    if (has_gap) {
        redis_on_reset(n, g);
    }
    watches_on_reset(n, g);
}

static void on_handoff_applied(struct node *n, struct group *g)
{
    watches_on_handoff(n, g);
    redis_on_handoff(n, g);
}

static bool on_peer_reply(struct node *n, uint32_t from, uint64_t id,
                          struct kv_bytes tail)
{
    return watches_on_peer_reply(n, from, id, tail) ||
           diag_collect_on_reply(n, from, id, tail);
}

static void on_peer_lost(struct node *n, uint32_t node)
{
    redis_link_lost(n, node);
    watches_on_peer_lost(n, node);
}

static const struct diag_report *rebuild_report(struct node *n)
{
    uint64_t age_ms;

    return diag_collect_newest(n, DIAG_COLLECT_REBUILD, &age_ms);
}

static const struct node_hooks hooks = {
    .dispatch = node_request,
    .resubmit = once_resubmit,
    .hello_resume = node_hello,
    .monitoring_get = admin_serve,
    .rebuild_report = rebuild_report,
    .conn_closed = watches_conn_closed,
    .permissions_changed = watches_reauthorize,
    .batch_applied = on_batch_applied,
    .history_reset = on_history_reset,
    .handoff_applied = on_handoff_applied,
    .layout_changed = watches_on_layout,
    .watches_count = watches_of_group,
    .has_watchers = watches_exist,
    .wants_prev_values = watches_want_prev,
    .peer_wants_prev_values = watches_prev_wanted,
    .subscribers_count = redis_listeners,
    .publish = redis_publish_all,
    .peer_channels = redis_channels_take,
    .peer_reply = on_peer_reply,
    .peer_lost = on_peer_lost,
};

/* ---- life ---- */

static int services_new(struct node *n)
{
    bool is_complete = true;

#define STATE_NEW(name, tick, deadline, state)               \
    WHEN(state, n->name = kv_mem_zalloc(name##_state_bytes); \
         is_complete = is_complete && n->name != NULL;)
    NODE_SERVICES(STATE_NEW)
    return is_complete ? 0 : KV_ENOMEM;
}

/* Everything but groups. After an error node_free() cleans up. */
static int parts_new(struct node *n)
{
    size_t memory = n->config.memory_bytes_max;
    int rc;

    n->history_pool.bytes_max = memory / 4;
    n->groups_cap = KV_GROUPS_MAX;
    n->groups = kv_mem_zalloc(n->groups_cap * sizeof(struct group *));
    n->timers = kv_mem_zalloc(sizeof(*n->timers));
    n->request_stats = kv_mem_zalloc(sizeof(*n->request_stats));
    if (n->groups == NULL || n->timers == NULL || n->request_stats == NULL) {
        return KV_ENOMEM;
    }
    timers_init(n->timers, KV_GROUPS_MAX);
    rc = rpc_decoder_init(&n->decoder);
    if (rc != 0) {
        return rc;
    }
    n->decoder_open = true;
    /* A half for requests, a quarter for clients' buffers; the rest is left to peers'
     * queues and ranges, which have bounds of their own. */
    rc = request_pool_new(n, n->config.requests_max, memory / 2, &n->requests);
    rc = rc != 0 ? rc : index_reads_new(&n->index_reads);
    rc = rc != 0 ? rc : disk_new(n, n->env, n->store, &n->disk);
    rc = rc != 0 ? rc : warm_new(n, &n->warm);
    rc = rc != 0 ? rc : history_disk_new(n, &n->history_disk);
    rc = rc != 0 ? rc
                 : conns_new(&redis_protocol, &http_protocol, &http_monitoring_protocol,
                             n->config.max_connections, memory / 4, &n->conns);
    rc = rc != 0 ? rc : auth_new(n, &n->auth);
    rc = rc != 0 ? rc : peers_new(n, &n->peers);
    rc = rc != 0 ? rc : router_new(n, n->config.requests_max, &n->router);
    rc = rc != 0 ? rc : ranges_new(n, memory / 8, &n->ranges);
    rc = rc != 0 ? rc : quorums_new(&n->quorums);
    rc = rc != 0 ? rc : lock_views_new(&n->lock_views);
    rc = rc != 0 ? rc : watches_new(n, memory / 8, &n->watches);
    rc = rc != 0 ? rc : leader_cache_new(n, n->config.max_connections, &n->leaders);
    rc = rc != 0 ? rc : services_new(n);
    rc = rc != 0 ? rc : hash_check_new(&n->hash_check);
    rc = rc != 0 ? rc : upkeep_new(n, &n->upkeep);
    rc = rc != 0 ? rc : rollback_detect_new(n, &n->rollback_detect);
    rc = rc != 0 ? rc : times_new(n, &n->times);
    rc = rc != 0 ? rc : once_new(&n->once);
    rc = rc != 0 ? rc : bootstrap_new(n, &n->bootstrap);
    rc = rc != 0 ? rc : cluster_map_new(n, bootstrap_cluster(n), &n->cluster_map);
    return rc;
}

/* Takes the identity from the directory. Writes a line on what is wrong. */
static int identity_take(struct node *n, char *error_text, size_t error_bytes)
{
    int rc = n->store->ops->identity_load(n->store, &n->identity);

    if (rc != 0) {
        snprintf(error_text, error_bytes, "the node's identity cannot be read: %s",
                 kv_err_text(rc));
        return rc;
    }
    if (n->identity.node != 0 && n->identity.node != n->config.id) {
        snprintf(error_text, error_bytes,
                 "this data directory belongs to node %u, not to node %u; "
                 "give each node its own --data-dir",
                 n->identity.node, n->config.id);
        return KV_ELOST;
    }
    return 0;
}

int node_new(const struct node_config *c, struct env *env, struct store *store,
             struct node **out, char *error_text, size_t error_bytes)
{
    const char *wrong = config_wrong(c);
    struct node *n;
    int rc;

    if (wrong != NULL) {
        snprintf(error_text, error_bytes, "%s", wrong);
        return KV_EINVAL;
    }
    n = kv_mem_zalloc(sizeof(*n));
    if (n == NULL) {
        snprintf(error_text, error_bytes, "out of memory");
        return KV_ENOMEM;
    }
    n->magic = NODE_MAGIC;
    n->phase = NODE_FORMING;
    n->config = *c;
    n->hooks = &hooks;
    n->env = env;
    n->store = store;
    nodes_init(n);
    n->now_ms = env->ops->now_ms(env);
    n->start_ms = n->now_ms;
    pause_init(n);
    rc = identity_take(n, error_text, error_bytes);
    n->boot_nonce = rollback_detect_nonce(n, env->ops->random(env));
    if (rc == 0) {
        snprintf(error_text, error_bytes, "out of memory");
        rc = parts_new(n);
    }
    if (rc == 0) {
        rebuild_init(n);
        recovery_point_load(n);
        rc = generation_new(n, &n->generations);
        snprintf(error_text, error_bytes, "the node's generation cannot be read: %s",
                 kv_err_text(rc));
    }
    if (rc == 0) {
        rc = standalone_load(n);
        snprintf(error_text, error_bytes, "the node's metadata cannot be read: %s",
                 kv_err_text(rc));
    }
    if (rc == 0) {
        rc = bootstrap_start(n);
        snprintf(error_text, error_bytes, "the stored groups cannot be opened: %s",
                 kv_err_text(rc));
    }
    if (rc == 0) {
        rc = ignored_start_check(n, error_text, error_bytes);
    }
    if (rc == 0) {
        rc = auth_start(n);
        snprintf(
            error_text, error_bytes, "%s",
            "has users, but without --tls clients are not authenticated; add --tls "
            "DIR, or --insecure");
    }
    if (rc != 0) {
        node_free(n);
        return rc;
    }
    error_text[0] = '\0';
    (void)KV_FAILPOINT(node_start);
    *out = n;
    return 0;
}

void node_free(struct node *n)
{
    if (n == NULL) {
        return;
    }
    KV_ASSERT(n->magic == NODE_MAGIC);
    n->phase = NODE_HALTED;
    watches_close(n->watches);
    history_reads_close(n);
    if (n->groups != NULL) {
        node_groups_close(n);
    }
    index_reads_free(n);
    lock_views_free(n);
    diag_collect_free(n);
    router_free(n->router);
    coordinator_free(n);
    deadlock_free(n);
    quorums_free(n->quorums);
    ranges_free(n->ranges);
    cluster_map_free(n->cluster_map);
    bootstrap_free(n->bootstrap);
    generation_free(n->generations);
    replica_save_close(n);
    rollback_detect_free(n->rollback_detect);
    upkeep_free(n->upkeep);
    times_free(n->times);
    once_free(n->once);
    hash_check_free(n->hash_check);
    peers_free(n->peers);
    conns_free(n->conns);
    redis_free(n->redis);
    http_free(n->http);
    eval_free(n->run);
    auth_free(n->auth);
    watches_free(n->watches);
    leader_cache_free(n->leaders);
    history_disk_free(n->history_disk);
    warm_free(n->warm);
    disk_free(n->disk);
    kv_mem_free(n->request_stats);
#define STATE_FREE(name, tick, deadline, state) WHEN(state, kv_mem_free(n->name);)
    NODE_SERVICES(STATE_FREE)
    request_pool_free(n->requests);
    if (n->decoder_open) {
        rpc_decoder_close(&n->decoder);
    }
    kv_mem_free(n->timers);
    kv_mem_free(n->groups);
    n->magic = 0;
    kv_mem_free(n);
}

/* ---- events ---- */

/* Every event begins here. False when the node is halted and nothing counts. */
static bool node_event_begin(struct node *n)
{
    uint64_t now = n->env->ops->now_ms(n->env);

    KV_ASSERT(n->magic == NODE_MAGIC && !n->in_turn_end);
    n->now_ms = KV_MAX(n->now_ms, now);
    n->now_us = 0;
    if (n->phase == NODE_HALTED) {
        return false;
    }
    if (n->now_ms > n->pause.limit_ms) {
        pause_notice(n);
        redis_on_pause(n);
    }
    return true;
}

void node_link_open(struct node *n, uint64_t link, bool dialed,
                    const struct env_from *from)
{
    if (node_event_begin(n)) {
        peers_link_open(n, link, dialed, from);
    }
}

void node_link_data(struct node *n, uint64_t link, const uint8_t *data, size_t len)
{
    if (node_event_begin(n)) {
        peers_link_data(n, link, data, len);
    }
}

void node_link_denied(struct node *n, uint64_t link)
{
    peers_link_denied(n, link);
}

void node_link_closed(struct node *n, uint64_t link, bool refused)
{
    if (node_event_begin(n)) {
        peers_link_closed(n, link, refused);
    }
}

void node_partition_set(struct node *n, const struct node_partition *partition)
{
    peers_partition_set(n, partition);
}

bool node_conn_open(struct node *n, uint64_t conn, const struct env_from *from)
{
    return node_event_begin(n) && conn_open(n, conn, from);
}

bool node_input_is_short(const struct node *n)
{
    return conns_input_bytes(n->conns) >= n->config.memory_bytes_max;
}

void node_conn_data(struct node *n, uint64_t conn, const uint8_t *data, size_t len)
{
    if (node_event_begin(n)) {
        conn_data(n, conn, data, len);
    }
}

void node_conn_closed(struct node *n, uint64_t conn)
{
    if (node_event_begin(n)) {
        conn_closed(n, conn);
    }
}

/* The node's own jobs; disk_done() has seen to those of groups. */
static void node_on_job(struct node *n, struct disk_job *job)
{
    if (job->kind == DISK_IDENTITY) {
        bootstrap_on_job(n, job);
    } else if (job->kind == DISK_LOG_SWEEP || job->kind == DISK_SWEEP ||
               job->kind == DISK_SCRUB) {
        upkeep_on_job(n, job);
        history_disk_tick(n->history_disk);
    } else if (job->kind == DISK_NOTE) {
        job->u.note.done(n, job);
    } else if (job->kind == DISK_WARM || job->kind == DISK_WARM_SCAN) {
        warm_on_job(n, job);
    } else if (job->kind == DISK_DROP || job->kind == DISK_CLEAR) {
        replica_gc_on_job(n, job);
    } else if (job->kind == DISK_SAVE) {
        replica_save_on_job(n);
    } else if (job->kind == DISK_SET_ASIDE || job->kind == DISK_REBUILT ||
               job->kind == DISK_CHUNK_STORE || job->kind == DISK_INSTALL) {
        rebuild_on_job(n, job);
    } else if (job->kind == DISK_HASH) {
        auth_on_job(n, job);
    } else if (job->kind == DISK_AUDIT) {
        audit_on_job(n);
    } else if (job->kind == DISK_HISTORY || job->kind == DISK_HISTORY_READ) {
        history_disk_on_job(n->history_disk, job);
        watches_on_disk(n);
    }
}

void node_disk_done(struct node *n, struct disk_job *job)
{
    uint32_t i;

    if (!node_event_begin(n)) {
        return;
    }
    if (job->kind == DISK_LOG) {
        stages_synced(n, job->done_us - KV_MIN(job->done_us, job->submit_us));
        upkeep_on_commit(n, job);
        for (i = 0; i < job->u.log.count; i++) {
            node_group_touch(n, job->u.log.writes[i].group);
        }
    } else if (job->group < n->groups_cap) {
        node_group_touch(n, job->group);
    }
    if (job->kind == DISK_INSTALL || job->kind == DISK_DROP ||
        job->kind == DISK_CLEAR) {
        upkeep_rows_replaced(n, job->group);
    }
    disk_done(n->disk, job);
    if (n->phase != NODE_HALTED) {
        node_on_job(n, job);
        upkeep_limits_update(n);
    }
}

void node_condition_tick(struct node *n)
{
    if (condition_tick(n)) {
        ignored_log(n); /* Before, the map may have been out of date. */
    }
}

void node_tick(struct node *n)
{
    if (!node_event_begin(n)) {
        return;
    }
    node_groups_tick(n);
#define TICK(name, tick, ...) WHEN(tick, name##_tick(n);)
    NODE_SERVICES(TICK)
    if (n->phase == NODE_STOPPING) {
        node_stop_tick(n);
    }
}

uint64_t node_deadline_ms(const struct node *n)
{
    uint64_t first, next;
    uint32_t i;

    if (n->phase == NODE_HALTED) {
        return UINT64_MAX;
    }
    first = timers_first_ms(n->timers);
    first = KV_MIN(first, index_reads_deadline_ms(n));
#define DEADLINE(name, tick, deadline, ...) \
    WHEN(deadline, next = name##_deadline_ms(n); first = KV_MIN(first, next);)
    NODE_SERVICES(DEADLINE)
    for (i = 0; i < NODE_GROUP_WORDS; i++) {
        if (n->touched[i] != 0) {
            return n->now_ms;
        }
        if (n->read_round.waiting[i] != 0) {
            first = KV_MIN(first, n->read_round.until_ms);
        }
        if (n->waiting[i] != 0) {
            first = KV_MIN(first, n->expire_next_ms);
        }
    }
    if (n->phase == NODE_STOPPING) {
        first = KV_MIN(first, KV_MIN(n->stop_next_ms, n->now_ms + NODE_EXPIRE_MS));
    }
    return first;
}

/* Groups propose, read, apply and answer; what they give back is routed again; a map
 * that was applied is adopted. Bounded: what is left waits for the next turn. */
static void turn_settle(struct node *n)
{
    uint32_t pass;
    bool busy = true;

    for (pass = 0; busy && pass < step_size(NODE_PASSES_MAX) && n->phase != NODE_HALTED;
         pass++) {
        redis_flush(n);
        http_flush(n);
        busy = router_flush(n);
        busy = node_groups_flush(n) || busy;
        if (n->phase != NODE_HALTED) {
            busy = coordinator_flush(n) || busy;
            bootstrap_flush(n);
            busy = cluster_map_flush(n) || busy;
        }
    }
    /* Only now are all questions of this turn known. Where this node leads, they become
     * a ReadIndex round, which would otherwise wait for a timer. */
    if (n->phase != NODE_HALTED && index_reads_flush(n)) {
        (void)node_groups_flush(n);
    }
    if (n->phase != NODE_HALTED) {
        lock_views_flush(n);
        quorum_flush(n);
    }
    node_groups_settle(n);
}

void node_stalled(struct node *n, uint32_t ms)
{
    if (n->phase == NODE_RUNNING) {
        peers_loop_stalled(n, ms);
    }
}

void node_turn_end(struct node *n)
{
    if (!node_event_begin(n)) {
        return;
    }
    n->in_turn_end = true;
    n->served_bytes = 0;
    n->apply_budget = (struct work_budget){0};
    n->apply_ticket_first = n->apply_ticket_lowest;
    n->apply_ticket_lowest = 0;
    if (n->unserved != 0) {
        n->flush_first = n->unserved;
        n->unserved = 0;
        node_group_touch(n, n->flush_first);
    }
    conns_resume(n);
    if (colocation_only_follows(n)) {
        /* No write is proposed here, so the disk can begin before entries are
         * applied. */
        disk_flush(n->disk);
    }
    turn_settle(n);
    if (n->phase != NODE_HALTED) {
        (void)KV_FAILPOINT(turn_disk);
        disk_flush(n->disk);
        times_flush(n);
        warm_flush(n);
        (void)KV_FAILPOINT(turn_peers);
        redis_flush_peers(n);
        peers_flush(n);
        (void)KV_FAILPOINT(turn_clients);
        if (watches_flush(n)) {
            peers_flush(n);
        }
        if (http_polls_flush(n)) {
            peers_flush(n);
        }
        if (history_reads_flush(n)) {
            peers_flush(n);
        }
        leader_cache_flush(n);
        conns_flush(n);
        peers_flush_late(n);
        http_turn_end(n);
        (void)KV_FAILPOINT(turn_done);
    }
    n->in_turn_end = false;
}
