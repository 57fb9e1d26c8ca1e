/* tests/server/admin/admin_parts.h - stubs of the modules that admin.c, diagnostics.c
 * and metrics.c query. All stub values differ, so a misplaced value is detected.
 *
 * The stubs replace the real symbols at link time. Only test_admin_parts.c includes
 * this file. */
#ifndef KV_TESTS_SERVER_ADMIN_ADMIN_PARTS_H
#define KV_TESTS_SERVER_ADMIN_ADMIN_PARTS_H

#include "rpc/feature_level.h"
#include "server/admin/diagnostics_collect.h"
#include "server/admin/ignored.h"
#include "server/admin/metrics.h"
#include "server/cluster/colocation.h"
#include "server/cluster/hash_check.h"
#include "server/cluster/balance.h"
#include "server/recovery/rollback_detect.h"
#include "server/cluster/bootstrap.h"
#include "server/recovery/generation.h"
#include "server/cluster/handover.h"
#include "server/cluster/moves.h"
#include "server/recovery/rebuild.h"
#include "server/cluster/recovery_point.h"
#include "server/recovery/replica_save.h"
#include "server/cluster/status_broadcast.h"
#include "server/cluster/nodes.h"
#include "server/reshard/reshard_status.h"
#include "server/group/group.h"
#include "server/lock/lock_memory.h"
#include "server/peer/peers.h"
#include "server/auth/auth.h"
#include "server/node_parts.h"
#include "server/request/conn.h"
#include "server/request/range.h"
#include "server/request/request_stats.h"
#include "server/request/router.h"
#include "server/stages.h"
#include "server/upkeep.h"
#include "server/watch/watch.h"

struct group {
    group_id id;
    uint32_t leader, requests;
    uint64_t age_ms;
    int halted;
    bool is_unwanted;
    struct raft_status status;
    struct group_stats stats;
    struct state_meta meta;
    struct raft_config config;
};

static struct {
    struct node node;
    struct env env;
    struct store store;
    struct group groups[4], *open[4];
    struct store_stats sizes;
    struct env_tls tls;
    bool has_tls, has_no_space, is_rollback_suspected, has_address;
    uint64_t wall_ms;
    struct peer_status_point point;
    int auth[10]; /* By node: 1 + its rpc_auth_state; 0: unknown. */
    struct {
        bool is_impaired, is_node_impaired, is_port_closed, is_repaired, is_indirect;
        uint64_t more_silent_ms;
    } links[10]; /* By node. */
    struct move moves[3];
    uint32_t moves_count;
    struct reshard_status reshard;
    const struct diag_report *gathered;
    uint64_t gathered_age_ms, disk_bytes, disk_free_bytes;
    enum diag_collect_consumer looker;
} parts;

/* clang-format off */
#define RETURNS(type, call, value) type call { return value; }
#define FILLS(call, type, ...) void call { *out = (struct type){__VA_ARGS__}; }
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wunused-parameter"

/* ---- groups ---- */

RETURNS(group_id, group_id_get(const struct group *g), g->id)
RETURNS(uint32_t, group_leader_node(const struct group *g), g->leader)
RETURNS(bool, group_is_leader(const struct group *g), g->leader == parts.node.config.id)
RETURNS(uint32_t, group_requests_count(const struct group *g), g->requests)
RETURNS(size_t, lock_memory_bytes(const struct group *g), 150 + g->id)
RETURNS(size_t, lock_memory_share_bytes(const struct node *n), 817)
RETURNS(uint64_t, group_age_ms(const struct group *g), g->age_ms)
RETURNS(int, group_halted(const struct group *g), g->halted)
RETURNS(const struct state_meta *, group_state_meta(const struct group *g), &g->meta)
RETURNS(const struct raft_config *, group_config(const struct group *g), &g->config)
RETURNS(bool, node_group_is_unwanted(const struct node *n, group_id id),
        parts.groups[id].is_unwanted)
RETURNS(uint32_t, node_of_replica(const struct node *n,
                                  group_id group, raft_id replica),
        replica - 10 * group)
FILLS(node_group_status(const struct node *n, group_id id,
                        struct rpc_group_status *out), rpc_group_status,
      .id = id, .leader = 7, .term = 20 + id, .commit = 40 + id, .applied = 30 + id,
      .w = 2, .voters_count = 3, .voters = {5, 7, 9})

void group_stats_get(const struct group *g, struct group_stats *out)
{
    *out = g->stats;
}

void group_raft_status(const struct group *g, struct raft_status *out)
{
    *out = g->status;
}

/* ---- the cluster: node 2 is up and responsive, 7 only up, 9 neither ---- */

RETURNS(bool, peers_is_up(const struct node *n, uint32_t node), node == 2 || node == 7)
RETURNS(bool, peers_is_responsive(const struct node *n, uint32_t node), node == 2)
RETURNS(uint64_t, peers_silent_ms(const struct node *n, uint32_t node),
        1000 + node + parts.links[node].more_silent_ms)
RETURNS(const char *, peers_trouble(const struct node *n, uint32_t node),
        node == 2 ? "" : "odd")
RETURNS(const char *, peers_outdated(const struct node *n), NULL)
RETURNS(bool, peers_auth(const struct node *n, uint32_t node, enum rpc_auth_state *out),
        (*out = (enum rpc_auth_state)(KV_MAX(parts.auth[node], 1) - 1),
         parts.auth[node] != 0))
RETURNS(uint32_t,
        peers_foreign(const struct node *n, uint32_t out[PEERS_FOREIGN_MAX]), 0)
RETURNS(uint32_t, ignored_find(const struct node *n,
                               struct ignored_setting out[DIAG_IGNORED_MAX]), 0)
RETURNS(const struct peer_hello *,
        peers_twin(const struct node *n, uint32_t node), NULL)
RETURNS(bool, peers_is_port_closed(const struct node *n, uint32_t node),
        parts.links[node].is_port_closed)
RETURNS(bool, peers_link_is_impaired(const struct node *n, uint32_t node),
        parts.links[node].is_impaired)
RETURNS(bool, peers_link_is_failing(const struct node *n, uint32_t node),
        !parts.links[node].is_repaired)
RETURNS(bool, peers_node_is_impaired(const struct node *n, uint32_t node),
        parts.links[node].is_node_impaired)
RETURNS(bool,
        peers_quality(const struct node *n, uint32_t node, struct peers_quality *out),
        (*out = (struct peers_quality){
             .delay_ms = 10 + node, .loss = node,
             .impaired_delay_ms = parts.links[node].is_impaired ? 900 : 0,
             .impaired_loss = parts.links[node].is_impaired ? 200 : 0,
             .packets = 3000 + node, .retransmits = 400 + node}, true))
RETURNS(bool, peers_is_partitioned(const struct node *n, uint32_t node), false)
RETURNS(bool, peers_is_indirect(const struct node *n, uint32_t node),
        parts.links[node].is_indirect)
RETURNS(uint32_t, peers_via(const struct node *n, uint32_t node), 0)
RETURNS(const char *, peers_source(const struct node *n, uint32_t node), "")
RETURNS(bool, bootstrap_is_blank(const struct node *n), false)
RETURNS(bool, peers_is_stuck(const struct node *n, uint32_t node), false)
RETURNS(bool, status_broadcast_is_full(const struct node *n, uint32_t node), false)
RETURNS(uint32_t, handover_successor(const struct node *n, const struct group *g,
                                     uint32_t preferred), 0)
void peers_tell_state(struct node *n) {}
void replica_save_diag(const struct node *n, struct diag *out) {}
RETURNS(uint64_t, bootstrap_cluster(const struct node *n), 0xc1)
RETURNS(uint64_t, bootstrap_cluster_for_clients(const struct node *n), 0xc2)
RETURNS(bool, rollback_detect_is_suspected(const struct node *n),
        parts.is_rollback_suspected)
RETURNS(uint32_t, generation_awaited_node(const struct node *n, group_id group), 0)
RETURNS(bool, replica_save_is_pending(const struct node *n, group_id group), false)
RETURNS(uint64_t, recovery_point_at_ms(const struct node *n), parts.point.at_ms)
RETURNS(uint32_t, recovery_point_every_ms(const struct node *n), parts.point.every_ms)
RETURNS(uint32_t, hash_check_disputed(const struct node *n), 201)
RETURNS(bool, rebuild_lacks_space(const struct node *n), false)
RETURNS(uint32_t, balance_leading(const struct node *n), 202)
RETURNS(bool, colocation_is_on(const struct node *n), false)
RETURNS(bool, colocation_is_saturated(const struct node *n), false)
RETURNS(uint64_t, balance_transfers(const struct node *n), 203)
RETURNS(uint64_t, moves_bytes_copied(const struct node *n), 204)
RETURNS(uint32_t, moves_replicas_missing(const struct node *n), 205)
RETURNS(int, reshard_status_get(const struct node *n, struct reshard_status *out),
        (*out = parts.reshard, 0))
#define PARTS_WORD(name, word) state == (name) ? (word) :
RETURNS(const char *, moves_state_word(enum moves_state state),
        MOVE_STATE_MAP(PARTS_WORD) "")
RETURNS(const struct diag_report *,
        diag_collect_newest(struct node *n, enum diag_collect_consumer who,
                            uint64_t *out_age_ms),
        (parts.looker = who, *out_age_ms = parts.gathered_age_ms, parts.gathered))

bool moves_next(const struct node *n, group_id *io_group, struct move *out)
{
    if (*io_group >= parts.moves_count) {
        return false;
    }
    *out = parts.moves[(*io_group)++];
    return true;
}

const struct node_address *node_address_find(const struct node *n, uint32_t node)
{
    static const struct node_address own = {
        .host = "own", .client_port = 61, .peer_port = 62, .http_port = 63};

    return parts.has_address && node == n->config.id ? &own : NULL;
}

/* ---- counts ---- */

static uint64_t parts_refusals[PRIORITIES_COUNT] = {211, 212, 213};

RETURNS(uint64_t *, request_pool_refusals(struct request_pool *p), parts_refusals)
RETURNS(uint32_t, request_pool_count(const struct request_pool *p), 214)
RETURNS(size_t, request_pool_bytes(const struct request_pool *p), 215)
RETURNS(uint32_t, ranges_count(const struct ranges *rs), 216)
RETURNS(uint64_t, disk_stuck_ms(const struct disk *d), UINT64_MAX)
RETURNS(uint64_t, disk_hung_ms(const struct disk *d), UINT64_MAX)
RETURNS(bool, disk_no_space(const struct disk *d), parts.has_no_space)
FILLS(disk_stats_get(const struct disk *d, struct disk_stats *out), disk_stats,
      .log_us_total = 2500001, .log_jobs = 302, .log_writes = 303, .log_records = 304,
      .log_bytes = 305, .log_queued = 306, .state_jobs = {[DISK_CHECKPOINT] = 307})
FILLS(upkeep_stats_get(const struct upkeep *u, struct upkeep_stats *out), upkeep_stats,
      .scrub_bytes = 311, .scrub_rounds = 312, .defrags = 314)
FILLS(watches_stats_get(const struct watches *ws, struct watches_stats *out),
      watches_stats,
      .open = 321, .behind = 322, .bytes = 323, .events = 324, .overflows = 325)
FILLS(peers_stats_get(const struct node *n, struct peers_stats *out), peers_stats,
      .up = 401, .frames_in = 402, .frames_out = 403, .bytes_in = 404, .bytes_out = 405,
      .messages_in = 406, .messages_out = 407, .messages_dropped = 408, .refused = 409,
      .closed_protocol = 410, .queued_bytes = 411, .tunnels = 412,
      .indirect_total = 413)
FILLS(conns_stats_get(const struct conns *cs, struct conns_stats *out), conns_stats,
      .open = 421, .paused = 422, .accepted = 423, .refused = 424, .closed_slow = 425,
      .closed_protocol = 426, .bytes_in = 427, .bytes_out = 428, .busy = 429,
      .input_bytes = 430, .output_bytes = 431)
FILLS(router_stats_get(const struct router *r, struct router_stats *out), router_stats,
      .waiting = 441, .forwarded = 442, .forwards = 443, .retries = 444,
      .forwards_unknown = 445)
FILLS(auth_stats_get(const struct node *n, struct auth_stats *out), auth_stats,
      .users = 501, .is_behind = true, .strangers = 502, .logins = 503,
      .logins_refused = 504, .hashes = 505, .denied = 506, .limited = 507,
      .thrown_out = 508, .audit_lines = 509, .audit_lost = 510)

RETURNS(uint32_t, auth_credentials_list(struct node *n, struct diag_credential *out), 0)

/* ---- stages ---- */

const uint64_t stages_bucket_us[STAGES_BUCKETS] = {1500, UINT64_MAX};

RETURNS(const char *, stages_kind_word(enum stages_kind kind),
        kind == STAGES_READ ? "read" : "write")

const struct stages_histogram *stages_histogram(const struct node *n,
                                                enum stages_kind kind,
                                                enum trace_stage stage)
{
    static struct stages_histogram h;

    h = (struct stages_histogram){{10 * (kind + 1) + stage, 100}, 7000 + stage};
    return &h;
}

void stages_diag(struct node *n, struct diag *out)
{
    out->reads = 601;
}

uint32_t stages_slowest(const struct node *n, struct stages_slow out[STAGES_SLOWEST])
{
    out[0] = (struct stages_slow){.end_ms = n->now_ms - 611, .us = {2, 3, 4, 5, 6},
                                  .method = RPC_KV_GET, .group = 3, .trace_id = "f"};
    out[1] = (struct stages_slow){.end_ms = n->now_ms - 612, .method = RPC_KV_PUT};
    return 2;
}

/* ---- the environment and the store ---- */

RETURNS(static uint64_t, parts_wall_ms(struct env *e), parts.wall_ms)
RETURNS(static bool, parts_tls(struct env *e, struct env_tls *out),
        (*out = parts.tls, parts.has_tls))

static void parts_machine(struct env *e, struct diag *out)
{
    out->disk_bytes = parts.disk_bytes;
    out->disk_free_bytes = parts.disk_free_bytes;
}

static void parts_sizes(struct store *s, struct store_stats *out)
{
    *out = parts.sizes;
}

#pragma GCC diagnostic pop
/* clang-format on */

static inline void parts_tls_open(void)
{
    parts.tls = (struct env_tls){.own = {.cluster = "prod", .until_ms = 1800000000000},
                                 .authority_until_ms = 1900000000000,
                                 .warnings = {5184000000, 5184000000, 5184000000},
                                 .handshakes = 521,
                                 .refusals = 522,
                                 .reloads = 523,
                                 .reloads_failed = 524};
}

/* Node 5 of 2, 5, 7 and 9. It has `meta` and group 3, and not group 1. */
static inline void parts_open(void)
{
    static const struct env_ops env_ops = {
        .wall_ms = parts_wall_ms, .tls = parts_tls, .machine = parts_machine};
    static const struct store_ops store_ops = {.stats = parts_sizes};
    static const uint32_t ids[] = {2, 5, 7, 9};
    struct node *n = &parts.node;

    memset(&parts, 0, sizeof parts);
    parts.env.ops = &env_ops;
    parts.store.ops = &store_ops;
    parts.wall_ms = 1700000000000;
    parts.sizes = (struct store_stats){.log_bytes = 701,
                                       .log_bytes_max = 1702,
                                       .log_file_bytes = 706,
                                       .state_file_bytes = 707,
                                       .state_bytes = 703,
                                       .state_bytes_max = 2705};
    n->env = &parts.env;
    n->store = &parts.store;
    n->phase = NODE_RUNNING;
    n->config = (struct node_config){.id = 5,
                                     .zone = "here",
                                     .level_max = 99,
                                     .max_connections = 801,
                                     .scrub_bytes_per_s = 802,
                                     .memory_bytes_max = 803,
                                     .memory_limit_bytes = 804,
                                     .auth = RPC_AUTH_REQUIRED};
    n->damages_found = 313;
    n->start_ms = 10000;
    n->now_ms = 22345;
    n->map_known = true;
    n->map.epoch = 811;
    n->map.level = LEVEL_MIN;
    for (; n->map.nodes_count < 4; n->map.nodes_count++) {
        uint32_t i = n->map.nodes_count;

        n->map.nodes[i] = (struct map_node){.id = ids[i],
                                            .client_port = (uint16_t)(10 + i),
                                            .peer_port = (uint16_t)(20 + i),
                                            .http_port = (uint16_t)(30 + i),
                                            .host = {(char)('a' + i)},
                                            .zone = {(char)('w' + i)},
                                            .state = (uint8_t)i,
                                            .is_reader = i == 2};
    }
    n->map.groups_count = 2;
    n->map.groups[0] =
        (struct map_group){.id = 1, .replicas_count = 1, .replicas = {{17, 7}}};
    n->map.groups[1] = (struct map_group){
        .id = 3, .replicas_count = 2, .replicas = {{35, 5}, {39, 9}}};
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        n->map.slots[slot] = slot == 1 ? UINT16_MAX : slot < 101 ? 1 : 3;
    }
    n->groups = parts.open;
    n->groups_cap = n->groups_end = 4;
    parts.open[0] = &parts.groups[0];
    parts.open[3] = &parts.groups[3];
    parts.groups[0].leader = 5;
    parts.groups[3] = (struct group){.id = 3,
                                     .leader = 7,
                                     .requests = 101,
                                     .age_ms = 102,
                                     .status = {.term = 103,
                                                .last.index = 104,
                                                .last_durable = 105,
                                                .commit = 106,
                                                .applied = 107,
                                                .base.pos.index = 108},
                                     .meta = {.rows_count = 109,
                                              .rows_bytes = 110,
                                              .applied.pos.index = 111,
                                              .changes_hash = 0xabc},
                                     .stats = {.delta_bytes = 112,
                                               .tail_bytes = 113,
                                               .proposals = 114,
                                               .applied = 115,
                                               .reads = 116,
                                               .reads_following = 117,
                                               .reads_cold = 118,
                                               .unknown = 119,
                                               .busy = 120,
                                               .role_changes = 121,
                                               .elections_won = 122,
                                               .elections_asked = 123,
                                               .checkpoints = 124,
                                               .snapshots_made = 125,
                                               .snapshots_installed = 126,
                                               .compactions = 127,
                                               .receipts_scanned = 141,
                                               .receipts_expired = 142,
                                               .txn_open = 128,
                                               .overdue_ms = 12999,
                                               .txn_decisions = 129,
                                               .txn_waits = 130,
                                               .txn_steps_back = 131,
                                               .txn_asked = 132,
                                               .leader_since_ms = 22000,
                                               .created_ms = 1600000000999},
                                     .config = {.voters = {35, 37, 39},
                                                .voters_count = 3,
                                                .voters_old = {32, 35},
                                                .voters_old_count = 2,
                                                .w = 3,
                                                .w_old = 2}};
    parts.moves[0] = (struct move){.state = MOVE_COPYING, .told.group = 1};
    parts.moves[1] = (struct move){.state = MOVE_STUCK,
                                   .why = "no way",
                                   .told = {.group = 3,
                                            .age_ms = 901,
                                            .still_ms = 902,
                                            .bytes = 903,
                                            .copied = 904,
                                            .why = kv_bytes("no way out", 6),
                                            .from_count = 1,
                                            .from = {2},
                                            .to_count = 2,
                                            .to = {7, 9}}};
    parts.moves[2] = parts.moves[0];
    parts_tls_open();
    n->request_stats = kv_mem_zalloc(sizeof *n->request_stats);
}

#endif
