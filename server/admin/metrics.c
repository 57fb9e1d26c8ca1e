/* server/admin/metrics.c - writing what Prometheus reads.
 *
 * Each family is written whole, HELP and TYPE first, as the text format wants. Names
 * end in their unit; counters in _total. Source: prometheus.io, exposition formats.
 */
#include "server/admin/metrics.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "common/base/err.h"
#include "common/util/memory_usage.h"
#include "rpc/admin/credentials.h"
#include "rpc/admin/fault_tolerance.h"
#include "server/admin/diagnostics.h"
#include "server/admin/diagnostics_collect.h"
#include "server/admin/readiness.h"
#include "server/auth/auth.h"
#include "server/cluster/hash_check.h"
#include "server/cluster/balance.h"
#include "server/condition.h"
#include "server/group/group.h"
#include "server/lock/lock_memory.h"
#include "server/request/conn.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/moves.h"
#include "server/reshard/reshard_status.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"
#include "server/request/range.h"
#include "server/request/request_stats.h"
#include "server/request/router.h"
#include "server/stages.h"
#include "server/upkeep.h"
#include "server/watch/watch.h"

enum {
    METRICS_LINE_BYTES = 512,
    METRICS_BLOCK_BYTES = 16 * 1024,
};

static void line(struct buf *b, const char *format, ...) KV_PRINTF(2, 3);
static void line(struct buf *b, const char *format, ...)
{
    char text[METRICS_LINE_BYTES];
    va_list args;
    int len;

    va_start(args, format);
    len = vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    KV_ASSERT(len > 0 && (size_t)len < sizeof(text));
    buf_append(b, text, (size_t)len);
    buf_append(b, "\n", 1);
}

static void family(struct buf *b, const char *name, const char *type, const char *help)
{
    line(b, "# HELP kvd_%s %s", name, help);
    line(b, "# TYPE kvd_%s %s", name, type);
}

static void counter(struct buf *b, const char *name, uint64_t value, const char *help)
{
    family(b, name, "counter", help);
    line(b, "kvd_%s %" PRIu64, name, value);
}

static void gauge(struct buf *b, const char *name, uint64_t value, const char *help)
{
    family(b, name, "gauge", help);
    line(b, "kvd_%s %" PRIu64, name, value);
}

static double seconds(uint64_t us)
{
    return (double)us / 1e6;
}

static const char *method_label(uint32_t method)
{
    return method == RPC_UNKNOWN ? "unknown" : rpc_method_name((enum rpc_method)method);
}

static void write_requests(const struct request_stats *m, struct buf *b)
{
    uint32_t method, slot;

    family(b, "requests_total", "counter",
           "Client requests that this node completed, by method and outcome.");
    for (method = 0; method < RPC_METHODS_COUNT; method++) {
        for (slot = 0; slot < REQUEST_STATS_OUTCOMES; slot++) {
            const char *word =
                slot == 0 ? "ok" : kv_err_word((int)slot - 1 + KV_ERR_FIRST);

            if (m->requests[method][slot] == 0 &&
                (slot != 0 || method == RPC_UNKNOWN)) {
                continue;
            }
            line(b, "kvd_requests_total{method=\"%s\",outcome=\"%s\"} %" PRIu64,
                 method_label(method), word[0] != '\0' ? word : "INTERNAL",
                 m->requests[method][slot]);
        }
    }
}

/* One series of a histogram. The last bound is UINT64_MAX. */
struct series {
    const char *name;
    char labels[96];
    const uint64_t *bounds_us, *buckets;
    uint64_t sum_us;
};

static void write_series(struct buf *b, const struct series *s)
{
    uint64_t sum = s->buckets[0];

    for (uint32_t i = 0; s->bounds_us[i] != UINT64_MAX; sum += s->buckets[++i]) {
        line(b, "kvd_%s_bucket{%s,le=\"%g\"} %" PRIu64, s->name, s->labels,
             seconds(s->bounds_us[i]), sum);
    }
    line(b, "kvd_%s_bucket{%s,le=\"+Inf\"} %" PRIu64, s->name, s->labels, sum);
    line(b, "kvd_%s_sum{%s} %.6f", s->name, s->labels, seconds(s->sum_us));
    line(b, "kvd_%s_count{%s} %" PRIu64, s->name, s->labels, sum);
}

static void write_latency(const struct request_stats *m, struct buf *b)
{
    struct series s = {.name = "request_duration_seconds",
                       .bounds_us = request_stats_bucket_us};

    family(b, s.name, "histogram",
           "Time from receiving a request's last byte to its reply, by method.");
    for (uint32_t method = RPC_UNKNOWN + 1; method < RPC_METHODS_COUNT; method++) {
        (void)snprintf(s.labels, sizeof s.labels, "method=\"%s\"",
                       method_label(method));
        s.buckets = m->latency[method].buckets;
        s.sum_us = m->latency[method].sum_us;
        write_series(b, &s);
    }
}

/* X(family, type, help, format of the value, expression over g, st, gs, meta) */
#define METRICS_GROUP_MAP(X)                                                           \
    X("group_has_leader", "gauge", "1 if this replica knows its group's leader.",      \
      group_leader_node(g) != 0 ? 1 : 0)                                               \
    X("group_is_leader", "gauge", "1 if this replica is its group's leader.",          \
      group_is_leader(g) ? 1 : 0)                                                      \
    X("group_term", "gauge", "Current Raft term.", st.term)                            \
    X("group_last_index", "gauge", "Index of the last log entry.", st.last.index)      \
    X("group_durable_index", "gauge",                                                  \
      "Index of the last log entry that is durable on this node.", st.last_durable)    \
    X("group_commit_index", "gauge", "Index of the last committed log entry.",         \
      st.commit)                                                                       \
    X("group_applied_index", "gauge", "Index of the last applied log entry.",          \
      st.applied)                                                                      \
    X("group_base_index", "gauge", "Index up to which the log is compacted.",          \
      st.base.pos.index)                                                               \
    X("group_rows", "gauge",                                                           \
      "Rows in the group's state; overwritten rows may count until a checkpoint.",     \
      meta->rows_count)                                                                \
    X("group_rows_bytes", "gauge", "Bytes of keys and values in the group's state.",   \
      meta->rows_bytes)                                                                \
    X("group_delta_bytes", "gauge",                                                    \
      "Bytes of applied changes that are not yet checkpointed.", gs.delta_bytes)       \
    X("group_tail_bytes", "gauge", "Bytes of log entries held in memory.",             \
      gs.tail_bytes)                                                                   \
    X("group_lease_bytes", "gauge",                                                    \
      "Bytes of the leases of lock holders and waiters; leader only.",                 \
      lock_memory_bytes(g))                                                            \
    X("group_requests_waiting", "gauge", "Requests waiting in the group.",             \
      group_requests_count(g))                                                         \
    X("group_expiry_overdue_seconds", "gauge",                                         \
      "How long the oldest overdue key has outlived its TTL or lease; leader only.",   \
      gs.overdue_ms / 1000)                                                            \
    X("group_proposals_total", "counter", "Writes proposed to Raft.", gs.proposals)    \
    X("group_applied_total", "counter", "Log entries applied.", gs.applied)            \
    X("group_reads_total", "counter", "Reads served by this replica.", gs.reads)       \
    X("group_reads_following_total", "counter",                                        \
      "Linearizable reads served as a follower, using the leader's ReadIndex.",        \
      gs.reads_following)                                                              \
    X("group_reads_cold_total", "counter",                                             \
      "Reads that waited for pages that were not in the page cache.", gs.reads_cold)   \
    X("group_unknown_total", "counter",                                                \
      "Writes that completed with an unknown outcome.", gs.unknown)                    \
    X("group_busy_total", "counter",                                                   \
      "Requests that the group rejected for overload, or lack of memory or space.",    \
      gs.busy)                                                                         \
    X("group_role_changes_total", "counter", "Changes of Raft role, leader or term.",  \
      gs.role_changes)                                                                 \
    X("group_elections_won_total", "counter", "Raft elections won.", gs.elections_won) \
    X("group_elections_asked_total", "counter",                                        \
      "Raft elections won through a leadership transfer.", gs.elections_asked)         \
    X("group_checkpoints_total", "counter", "Checkpoints written.", gs.checkpoints)    \
    X("group_snapshots_made_total", "counter", "Snapshots created for other nodes.",   \
      gs.snapshots_made)                                                               \
    X("group_snapshots_installed_total", "counter",                                    \
      "Snapshots received and installed.", gs.snapshots_installed)                     \
    X("group_compactions_total", "counter", "Log compactions.", gs.compactions)        \
    X("group_receipts_scanned_total", "counter",                                       \
      "Receipts that the leader has read to find the expired ones.",                   \
      gs.receipts_scanned)                                                             \
    X("group_receipts_expired_total", "counter",                                       \
      "Receipts of exactly-once writes deleted after their expiry.",                   \
      gs.receipts_expired)                                                             \
    X("txn_open", "gauge",                                                             \
      "Prepared cross-group transactions that hold locks in the group.", gs.txn_open)  \
    X("txn_decisions", "gauge",                                                        \
      "Transaction decisions retained until all participants have received them.",     \
      gs.txn_decisions)                                                                \
    X("txn_waits_total", "counter",                                                    \
      "Requests that waited for keys locked by a transaction.", gs.txn_waits)          \
    X("txn_steps_back_total", "counter",                                               \
      "Transaction attempts that backed off because of a lock conflict.",              \
      gs.txn_steps_back)                                                               \
    X("txn_asked_total", "counter",                                                    \
      "Queries for the outcome of a prepared transaction.", gs.txn_asked)

struct group_sample {
    const struct group *g;
    struct raft_status st;
    struct group_stats gs;
    const struct state_meta *meta;
    group_id id;
};

static void write_groups(struct node *n, struct buf *b)
{
    struct group_sample *samples = kv_mem_zalloc(n->groups_cap * sizeof(*samples));
    uint32_t count = 0, i;

    if (samples == NULL) {
        b->error = KV_ENOMEM;
        return;
    }
    for (i = 0; i < n->groups_cap; i++) {
        if (n->groups[i] != NULL && !map_group_is_retired(&n->map, i)) {
            struct group_sample *f = &samples[count++];

            f->g = n->groups[i];
            f->id = i;
            group_raft_status(f->g, &f->st);
            group_stats_get(f->g, &f->gs);
            f->meta = group_state_meta(f->g);
        }
    }
#define METRICS_GROUP_FAMILY(name, type, help, value)                 \
    family(b, name, type, help);                                      \
    for (i = 0; i < count; i++) {                                     \
        const struct group *g = samples[i].g;                         \
        const struct raft_status st = samples[i].st;                  \
        const struct group_stats gs = samples[i].gs;                  \
        const struct state_meta *meta = samples[i].meta;              \
                                                                      \
        (void)g, (void)st, (void)gs, (void)meta;                      \
        line(b, "kvd_%s{group=\"%u\"} %" PRIu64, name, samples[i].id, \
             (uint64_t)(value));                                      \
    }
    METRICS_GROUP_MAP(METRICS_GROUP_FAMILY)
#undef METRICS_GROUP_FAMILY
    kv_mem_free(samples);
}

static void write_cluster(struct node *n, struct buf *b)
{
    uint32_t states[MOVE_STATES_COUNT] = {0};
    group_id group = 0;
    struct move move;

    while (moves_next(n, &group, &move)) {
        states[move.state]++;
    }
    family(b, "moves", "gauge", "Groups with a replica move in progress, by state.");
    for (uint32_t i = 0; i < MOVE_STATES_COUNT; i++) {
        line(b, "kvd_moves{state=\"%s\"} %u", moves_state_word((enum moves_state)i),
             states[i]);
    }
    counter(
        b, "move_bytes_total", moves_bytes_copied(n) + n->move_stats.bytes,
        "Bytes that this node's leaders copied to new replicas or to other groups.");
    gauge(b, "replicas_missing", moves_replicas_missing(n),
          "Replicas in the cluster map that are not voters yet.");
    gauge(b, "level", n->map.level, "Feature level of the cluster.");
    gauge(b, "groups_differing", hash_check_disputed(n),
          "Groups whose replicas hold different data.");
}

static void write_reshard(const struct node *n, struct buf *b)
{
    struct reshard_status reshard;

    if (reshard_status_get(n, &reshard) != 0) {
        b->error = KV_ENOMEM;
    }
    gauge(b, "slots_to_move", reshard.job.slots_left,
          "Slots that the resharding job has yet to move.");
    gauge(b, "reshard_stuck", reshard.is_stuck, "1 if the resharding job is stuck.");
    counter(b, "move_attempts_total", n->move_stats.attempts,
            "Attempts of this node's leaders to move slots to another group.");
    family(b, "move_pause_seconds", "summary",
           "Time for which this node's leaders paused writes to hand off slots.");
    line(b, "kvd_move_pause_seconds_sum %.6f", seconds(n->move_stats.pause_us));
    line(b, "kvd_move_pause_seconds_count %" PRIu64, n->move_stats.pauses);
}

static void write_disk(struct node *n, struct buf *b)
{
    struct disk_stats d;
    struct store_stats s;
    struct upkeep_stats u;
    uint32_t i;

    disk_stats_get(n->disk, &d);
    n->store->ops->stats(n->store, &s);
    upkeep_stats_get(n->upkeep, &u);
    family(b, "log_commit_duration_seconds", "summary",
           "Duration of Raft log commits, including the wait for the disk thread.");
    line(b, "kvd_log_commit_duration_seconds_sum %.6f", seconds(d.log_us_total));
    line(b, "kvd_log_commit_duration_seconds_count %" PRIu64, d.log_jobs);
    counter(b, "log_writes_total", d.log_writes,
            "Per-group writes included in Raft log commits.");
    counter(b, "log_records_total", d.log_records, "Raft log entries written.");
    counter(b, "log_written_bytes_total", d.log_bytes,
            "Bytes of Raft log entries written.");
    gauge(b, "log_queued_writes", d.log_queued,
          "Raft log writes queued for the disk thread.");
    gauge(b, "journal_free_bytes", s.journal_room_bytes,
          "Journal space that writes can use before the next sweep; 0 without a "
          "journal.");
    family(b, "checkpoint_duration_seconds", "summary",
           "Duration of checkpoints, including the wait for the disk thread.");
    line(b, "kvd_checkpoint_duration_seconds_sum %.6f", seconds(d.checkpoint_us_total));
    line(b, "kvd_checkpoint_duration_seconds_count %" PRIu64,
         d.state_jobs[DISK_CHECKPOINT]);
    counter(b, "throttles_total", n->throttles,
            "Times that writes were delayed because checkpoints or journal sweeps were "
            "behind.");
    family(b, "state_jobs_total", "counter",
           "Jobs run by the disk thread for the state, by kind.");
    for (i = 0; i < DISK_KINDS_COUNT; i++) {
        if (disk_job_lane((enum disk_kind)i) == DISK_LANE_STATE) {
            line(b, "kvd_state_jobs_total{kind=\"%s\"} %" PRIu64,
                 disk_kind_text((enum disk_kind)i), d.state_jobs[i]);
        }
    }
    family(b, "store_used_bytes", "gauge",
           "Bytes in use, by LMDB environment (log or state).");
    line(b, "kvd_store_used_bytes{env=\"log\"} %" PRIu64, s.log_bytes);
    line(b, "kvd_store_used_bytes{env=\"state\"} %" PRIu64, s.state_bytes);
    family(b, "store_quota_bytes", "gauge",
           "Quota in bytes, by LMDB environment (log or state).");
    line(b, "kvd_store_quota_bytes{env=\"log\"} %" PRIu64, s.log_bytes_max);
    line(b, "kvd_store_quota_bytes{env=\"state\"} %" PRIu64, s.state_bytes_max);
    family(b, "store_file_bytes", "gauge",
           "Size of the data file, by LMDB environment (log or state).");
    line(b, "kvd_store_file_bytes{env=\"log\"} %" PRIu64, s.log_file_bytes);
    line(b, "kvd_store_file_bytes{env=\"state\"} %" PRIu64, s.state_file_bytes);
    counter(b, "store_defrags_total", u.defrags,
            "LMDB file defragmentations completed.");
    counter(b, "scrubbed_bytes_total", u.scrub_bytes,
            "Bytes that the scrubber verified.");
    counter(b, "scrub_rounds_total", u.scrub_rounds,
            "Completed passes of the scrubber over all stored data.");
}

static void write_condition(struct node *n, struct buf *b)
{
    const struct condition c = condition_get(n);
    struct readiness r;
    uint32_t twins = 0;

    (void)readiness_get(n, &r);
    for (uint32_t i = 0; i < n->map.nodes_count; i++) {
        twins += peers_twin(n, n->map.nodes[i].id) != NULL;
    }
    gauge(
        b, "disk_no_space", c.is_full,
        "1 if the disk or the quota is full, so that puts depend on the other nodes.");
    gauge(b, "disk_hung", r.checks[READINESS_DISK].result == READINESS_FAILED,
          "1 if a Raft log commit has not completed within 5 seconds.");
    counter(b, "damages_found_total", n->damages_found,
            "Damaged log entries and states that this node found.");
    gauge(b, "state_repairs", store_rebuild_get(n->store).repairs,
          "Damaged state files that this node has set aside. Deleting REPAIRED in the "
          "data directory resets it.");
    gauge(b, "replicas_damaged", c.damaged,
          "Replicas on this node that are damaged and not yet repaired.");
    gauge(b, "rollback_suspected", r.checks[READINESS_DATA].result == READINESS_FAILED,
          "1 if this node does not vote, because its data may be an older copy.");
    gauge(b, "waiting", r.checks[READINESS_MAP].result == READINESS_FAILED,
          "1 if this node does not serve, because it is waiting for its cluster.");
    gauge(b, "twins", twins,
          "Nodes for which this node is refusing a second process with the same id.");
    gauge(b, "cluster_closed", n->map.closed != 0,
          "1 if the cluster refuses requests until a restore completes.");
}

static void write_watches(struct node *n, struct buf *b)
{
    struct watches_stats w;

    watches_stats_get(n->watches, &w);
    gauge(b, "watches", w.open, "Open watches.");
    gauge(b, "watches_behind", w.behind, "Watches with events that are not yet sent.");
    gauge(b, "watches_bytes", w.bytes, "Bytes of memory used by watches.");
    gauge(b, "watch_history_bytes", w.history_bytes,
          "Bytes of recent changes on disk, from which watches resume.");
    counter(b, "watch_events_total", w.events, "Events sent to watches.");
    counter(b, "watch_marks_total", w.marks, "Marks sent to consistent watches.");
    counter(b, "watch_snapshots_total", w.snapshots,
            "Snapshots that the node has run for those marks.");
    counter(b, "watch_overflows_total", w.overflows,
            "Watches canceled because the client read too slowly.");
}

static void write_network(struct node *n, struct buf *b)
{
    struct peers_stats p;
    struct conns_stats c;
    struct router_stats r;

    peers_stats_get(n, &p);
    conns_stats_get(n->conns, &c);
    router_stats_get(n->router, &r);
    gauge(b, "peers_up", p.up, "Other nodes that this node is connected to.");
    gauge(b, "tunnels", p.tunnels,
          "Connections that this node carries for indirect links; two for each link.");
    counter(b, "indirect_links_total", p.indirect_total,
            "Times that a link of this node came up through a third node.");
    family(b, "peer_frames_total", "counter",
           "Frames exchanged with other nodes, by direction.");
    line(b, "kvd_peer_frames_total{direction=\"in\"} %" PRIu64, p.frames_in);
    line(b, "kvd_peer_frames_total{direction=\"out\"} %" PRIu64, p.frames_out);
    family(b, "peer_bytes_total", "counter",
           "Bytes exchanged with other nodes, by direction.");
    line(b, "kvd_peer_bytes_total{direction=\"in\"} %" PRIu64, p.bytes_in);
    line(b, "kvd_peer_bytes_total{direction=\"out\"} %" PRIu64, p.bytes_out);
    family(b, "raft_messages_total", "counter", "Raft messages, by direction.");
    line(b, "kvd_raft_messages_total{direction=\"in\"} %" PRIu64, p.messages_in);
    line(b, "kvd_raft_messages_total{direction=\"out\"} %" PRIu64, p.messages_out);
    counter(b, "raft_messages_dropped_total", p.messages_dropped,
            "Raft messages dropped because the peer was disconnected or its queue was "
            "full.");
    counter(b, "peers_refused_total", p.refused,
            "Peer handshakes that this node rejected.");
    counter(b, "peer_protocol_errors_total", p.closed_protocol,
            "Peer connections closed because of malformed frames.");
    gauge(b, "peer_queued_bytes", p.queued_bytes,
          "Bytes queued for sending to other nodes.");
    gauge(b, "connections", c.open, "Open client connections.");
    gauge(b, "connections_limit",
          diag_connections_limit(n->config.max_connections, n->config.auth),
          "Client connections that users without the admin permission can get.");
    gauge(b, "connections_paused", c.paused,
          "Client connections from which reading is paused.");
    counter(b, "connections_accepted_total", c.accepted,
            "Client connections accepted.");
    counter(b, "connections_refused_total", c.refused,
            "Client connections rejected at the connection limit.");
    counter(b, "connections_slow_total", c.closed_slow,
            "Client connections closed for reading or sending too slowly.");
    counter(b, "pauses_total", n->pause.count,
            "Times that the node did not run for more than 60 s.");
    counter(b, "pause_refusals_total", n->pause.refusals,
            "Writes refused because they waited while the node was paused.");
    counter(b, "client_protocol_errors_total", c.closed_protocol,
            "Client connections closed because of malformed input.");
    family(b, "client_bytes_total", "counter",
           "Bytes exchanged with clients, by direction.");
    line(b, "kvd_client_bytes_total{direction=\"in\"} %" PRIu64, c.bytes_in);
    line(b, "kvd_client_bytes_total{direction=\"out\"} %" PRIu64, c.bytes_out);
    counter(b, "requests_busy_total", c.busy,
            "Requests rejected with BUSY before they were decoded.");
    family(b, "lane_busy_total", "counter",
           "Requests rejected because of overload, by priority class.");
    for (enum priority priority = 0; priority < PRIORITIES_COUNT; priority++) {
        line(b, "kvd_lane_busy_total{lane=\"%s\"} %" PRIu64, priority_name(priority),
             request_pool_refusals(n->requests)[priority]);
    }
    gauge(b, "requests_waiting_for_leader", r.waiting,
          "Requests waiting for a group to have a leader.");
    gauge(b, "requests_forwarded", r.forwarded,
          "Forwarded requests in flight at other nodes.");
    counter(b, "forwards_total", r.forwards, "Requests forwarded to other nodes.");
    counter(b, "forward_retries_total", r.retries, "Retries of forwarded requests.");
    counter(b, "forwards_unknown_total", r.forwards_unknown,
            "Forwarded writes that completed with an unknown outcome.");
}

static void write_node(struct node *n, struct buf *b)
{
    struct conns_stats c;

    conns_stats_get(n->conns, &c);
    family(b, "build_info", "gauge", "Always 1; the label holds the version of kvd.");
    line(b, "kvd_build_info{version=\"%s\"} 1", KV_VERSION_STRING);
    family(b, "node_info", "gauge",
           "Always 1; the labels hold the node id and the cluster id.");
    line(b, "kvd_node_info{node=\"%u\",cluster=\"%016" PRIx64 "\"} 1", n->config.id,
         bootstrap_cluster(n));
    family(b, "uptime_seconds", "gauge", "Time since the process started.");
    line(b, "kvd_uptime_seconds %.3f", (double)(n->now_ms - n->start_ms) / 1e3);
    gauge(b, "map_epoch", n->map.epoch,
          "Epoch (version) of the cluster map; 0 until this node has one.");
    gauge(b, "groups_led", balance_leading(n),
          "Groups that this node leads, including meta.");
    counter(
        b, "balance_transfers_total", balance_transfers(n),
        "Leadership transfers made to gather leaders on one node, or to spread them.");
    gauge(b, "requests_in_use", request_pool_count(n->requests),
          "Requests in flight on this node.");
    family(b, "memory_bytes", "gauge",
           "Bytes of the memory budget in use, by purpose.");
    line(b, "kvd_memory_bytes{purpose=\"requests\"} %zu",
         request_pool_bytes(n->requests));
    line(b, "kvd_memory_bytes{purpose=\"client_input\"} %zu", c.input_bytes);
    line(b, "kvd_memory_bytes{purpose=\"client_output\"} %zu", c.output_bytes);
    line(b, "kvd_memory_bytes{purpose=\"deltas\"} %zu", n->deltas.bytes);
    gauge(b, "memory_budget_bytes", n->config.memory_bytes_max,
          "The memory budget (--memory-bytes).");
    gauge(b, "lease_share_bytes", lock_memory_share_bytes(n),
          "Each group's limit for kvd_group_lease_bytes; then new acquires get BUSY.");
    gauge(b, "memory_limit_bytes", n->config.memory_limit_bytes,
          "The cgroup's memory limit at startup, or physical memory; 0 if unknown.");
    gauge(b, "ranges", ranges_count(n->ranges), "Range requests in flight.");
}

static void write_memory(struct node *n, struct buf *b)
{
    struct memory_usage u;

    if (n->env->ops->memory == NULL) {
        return;
    }
    n->env->ops->memory(n->env, &u);
    gauge(b, "memory_anonymous_bytes", u.anonymous_bytes,
          "Resident memory of the process that no file backs (RssAnon); 0 if unknown.");
    family(b, "memory_resident_bytes", "gauge",
           "The part of kvd_memory_anonymous_bytes that serves each purpose.");
    for (enum memory_purpose p = 0; p < MEMORY_PURPOSES_COUNT; p++) {
        line(b, "kvd_memory_resident_bytes{purpose=\"%s\"} %zu",
             memory_purpose_label(p), u.resident_bytes[p]);
    }
}

static void seconds_left(struct buf *b, const char *file, uint64_t until_ms,
                         uint64_t wall_ms)
{
    line(b, "kvd_certificate_seconds{file=\"%s\"} %" PRId64, file,
         ((int64_t)until_ms - (int64_t)wall_ms) / 1000);
}

static void seconds_warned(struct buf *b, const char *file, uint64_t warn_ms)
{
    line(b, "kvd_certificate_warning_seconds{file=\"%s\"} %" PRIu64, file,
         warn_ms / 1000);
}

static void write_tls(struct node *n, struct buf *b)
{
    struct env_tls tls;
    uint64_t wall_ms;

    if (n->env->ops->tls == NULL || !n->env->ops->tls(n->env, &tls)) {
        return;
    }
    wall_ms = n->env->ops->wall_ms(n->env);
    family(b, "certificate_seconds", "gauge",
           "Time until a certificate expires; negative once it has expired.");
    seconds_left(b, "tls.crt", tls.own.until_ms, wall_ms);
    seconds_left(b, "ca.crt", tls.authority_until_ms, wall_ms);
    if (tls.public_until_ms != 0) {
        seconds_left(b, "public.crt", tls.public_until_ms, wall_ms);
    }
    family(b, "certificate_warning_seconds", "gauge",
           "Renewal is overdue when kvd_certificate_seconds falls below this.");
    seconds_warned(b, "tls.crt", tls.warnings.own_ms);
    seconds_warned(b, "ca.crt", tls.warnings.authority_ms);
    if (tls.public_until_ms != 0) {
        seconds_warned(b, "public.crt", tls.warnings.public_ms);
    }
    counter(b, "tls_handshakes_total", tls.handshakes, "TLS handshakes completed.");
    counter(b, "tls_refusals_total", tls.refusals,
            "Connections closed because TLS failed or was not used.");
    counter(b, "tls_reloads_total", tls.reloads, "Successful certificate reloads.");
    counter(b, "tls_reloads_failed_total", tls.reloads_failed,
            "Failed certificate reloads; the previous certificates stayed in use.");
    gauge(b, "tls_files_rejected", tls.is_stale,
          "1 if the certificate files are unusable, so that a restart would fail.");
}

static void write_auth(struct node *n, struct buf *b)
{
    struct auth_stats d;

    if (n->auth == NULL) {
        return;
    }
    auth_stats_get(n, &d);
    gauge(b, "users", d.users,
          "Users, roles and credential revocations in this node's user table.");
    gauge(b, "users_behind", d.is_behind,
          "1 if this node serves only root because its user table may be stale.");
    gauge(b, "connections_outside", d.strangers,
          "Client connections that are not authenticated.");
    counter(b, "logins_total", d.logins, "Logins with a secret or password.");
    counter(b, "logins_refused_total", d.logins_refused,
            "Logins rejected because of wrong credentials.");
    counter(b, "password_hashes_total", d.hashes, "Password hashes computed.");
    counter(b, "denied_total", d.denied, "Requests rejected with DENIED.");
    counter(b, "limited_total", d.limited, "Requests rejected by a per-user limit.");
    counter(b, "thrown_out_total", d.thrown_out,
            "Connections closed because their secret or certificate became invalid.");
    counter(b, "audit_lines_total", d.audit_lines, "Audit records written.");
    counter(b, "audit_lost_total", d.audit_lost,
            "Audit records dropped for lack of memory or disk space.");
}

/* ---- from the report of the cluster ---- */

#define CLUSTER "cluster=\"%016" PRIx64 "\""

/* is_gathered: the other nodes were asked. Else nothing is said of them. */
static void write_spare(struct buf *b, const struct diag_report *r, bool is_gathered)
{
    struct fault_tolerance spare =
        is_gathered ? fault_tolerance_find(r, 0) : (struct fault_tolerance){0};

    family(
        b, "spare_nodes", "gauge",
        "Further node failures that the cluster tolerates; -1 if a group has already "
        "lost its quorum.");
    if (spare.is_known) {
        line(b, "kvd_spare_nodes{" CLUSTER "} %d", r->cluster, spare.nodes);
    }
    family(b, "spare_nodes_whole", "gauge",
           "Node failures that the cluster would tolerate if all nodes were up.");
    if (spare.is_known) {
        line(b, "kvd_spare_nodes_whole{" CLUSTER "} %d", r->cluster, spare.nodes_whole);
    }
    family(b, "clock_offset_seconds", "gauge",
           "The labeled node's clock minus this node's clock.");
    for (uint32_t i = 0; is_gathered && i < r->nodes_count; i++) {
        if (r->nodes[i].answer == DIAG_RECEIVED) {
            line(b, "kvd_clock_offset_seconds{" CLUSTER ",node=\"%" PRIu64 "\"} %.3f",
                 r->cluster, r->nodes[i].id, (double)r->nodes[i].clock_ms / 1e3);
        }
    }
}

static uint64_t free_bytes(const struct diag *f, uint64_t used, uint64_t quota)
{
    uint64_t left = quota - KV_MIN(used, quota);

    return f->disk_bytes != 0 ? KV_MIN(left, f->disk_free_bytes) : left;
}

/* Unlike the diagnostics, the metrics include hold-down times, so that alerts fire for
 * a link that keeps failing. They show no mark of a peer that is down. */
static bool shows_marks(const struct diag_peer *p)
{
    return !p->is_port_closed && p->silent_ms < DIAG_IMPAIRED_SILENT_MS;
}

static bool link_is_marked(const struct node *n, uint32_t peer)
{
    return peers_link_is_impaired(n, peer) || peers_node_is_impaired(n, peer) ||
           peers_node_is_impaired(n, n->config.id);
}

/* X(family, type, help, format, expression over the diag_peer p and its quality q) */
#define METRICS_LINK_MAP(X)                                                        \
    X("link_indirect", "gauge",                                                    \
      "1 if the link to the labeled node passes through a third node.", "%d",      \
      peers_is_indirect(n, (uint32_t)p->id))                                       \
    X("link_impaired", "gauge",                                                    \
      "1 if the link to the labeled node, or either node, is impaired.", "%d",     \
      shows_marks(p) && link_is_marked(n, (uint32_t)p->id))                        \
    X("peer_impaired", "gauge",                                                    \
      "1 if most links of the labeled node are slow or lossy.", "%d",              \
      shows_marks(p) && peers_node_is_impaired(n, (uint32_t)p->id))                \
    X("link_delay_seconds", "gauge",                                               \
      "Round trip of the last probe to the labeled node, behind the queued data.", \
      "%.3f", q.delay_ms / 1e3)                                                    \
    X("link_packets_total", "counter", "Packets sent to the labeled node.",        \
      "%" PRIu64, q.packets)                                                       \
    X("link_retransmissions_total", "counter",                                     \
      "Packets retransmitted to the labeled node.", "%" PRIu64, q.retransmits)

static void write_links(const struct node *n, struct buf *b,
                        const struct diag_report *r)
{
    const struct diag *f = &diag_node_find(r, r->asked)->diag;

#define METRICS_LINK_FAMILY(name, type, help, format, value)                          \
    family(b, name, type, help);                                                      \
    for (const struct diag_peer *p = f->peers; p < f->peers + f->peers_count; p++) {  \
        struct peers_quality q = {0};                                                 \
                                                                                      \
        (void)peers_quality(n, (uint32_t)p->id, &q);                                  \
        line(b, "kvd_%s{" CLUSTER ",peer=\"%" PRIu64 "\"} " format, name, r->cluster, \
             p->id, value);                                                           \
    }
    METRICS_LINK_MAP(METRICS_LINK_FAMILY)
#undef METRICS_LINK_FAMILY
}

static void write_own(struct buf *b, const struct diag_report *r)
{
    static const char *const notes[] = {"backup", "drill"};
    const struct diag *f = &diag_node_find(r, r->asked)->diag;

    family(b, "hears", "gauge",
           "1 if this node is receiving messages from the labeled node.");
    for (uint32_t i = 0; i < f->peers_count; i++) {
        line(b, "kvd_hears{" CLUSTER ",node=\"%" PRIu64 "\"} %d", r->cluster,
             f->peers[i].id, diag_peer_is_up(&f->peers[i]));
    }
    family(b, "drained", "gauge",
           "1 if this node is drained, so that it avoids leading.");
    line(b, "kvd_drained{" CLUSTER "} %d", r->cluster,
         diag_node_find(r, r->asked)->is_drained);
    family(b, "slow_lookup_seconds", "gauge",
           "Duration of a recent host name lookup that took over a second, or 0.");
    line(b, "kvd_slow_lookup_seconds{" CLUSTER "} %.3f", r->cluster,
         (double)f->lookup_ms / 1e3);
    family(
        b, "store_free_bytes", "gauge",
        "Remaining quota or free disk space, whichever is less, by LMDB environment.");
    line(b, "kvd_store_free_bytes{" CLUSTER ",env=\"log\"} %" PRIu64, r->cluster,
         free_bytes(f, f->log_bytes, f->log_quota_bytes));
    line(b, "kvd_store_free_bytes{" CLUSTER ",env=\"state\"} %" PRIu64, r->cluster,
         free_bytes(f, f->state_bytes, f->state_quota_bytes));
    family(
        b, "note_timestamp_seconds", "gauge",
        "Unix time of the last backup or drill, or of the cluster's bootstrap if there "
        "was none.");
    for (size_t i = 0; r->keeps_notes && i < KV_ARRAY_COUNT(notes); i++) {
        uint64_t at_ms = diag_note_at_ms(r, notes[i]);

        line(b, "kvd_note_timestamp_seconds{" CLUSTER ",note=\"%s\"} %" PRIu64,
             r->cluster, notes[i], (at_ms != 0 ? at_ms : r->created_at_ms) / 1000);
    }
}

static void write_recovery_point(struct buf *b, const struct diag_report *r)
{
    family(b, "recovery_point_timestamp_seconds", "gauge",
           "Unix time of the last recovery point, while a continuous backup is "
           "monitored.");
    if (r->point_every_ms != 0) {
        line(b, "kvd_recovery_point_timestamp_seconds{" CLUSTER "} %" PRIu64,
             r->cluster, r->point_at_ms / 1000);
    }
    family(b, "recovery_point_interval_seconds", "gauge",
           "Configured time between recovery points, while a continuous backup is "
           "monitored.");
    if (r->point_every_ms != 0) {
        line(b, "kvd_recovery_point_interval_seconds{" CLUSTER "} %.3f", r->cluster,
             (double)r->point_every_ms / 1e3);
    }
}

/* Returns the credential of this node that expires first among those in their warning
 * period, or else among all; NULL if there is none. */
static const struct diag_credential *credential_first(
    const struct diag_report *own, const struct diag_report *gathered, bool is_secret)
{
    const struct diag *f = &diag_node_find(own, own->asked)->diag;
    const struct diag_credential *first = NULL;
    bool is_first_due = false;

    for (uint32_t i = 0; i < f->credentials_count; i++) {
        const struct diag_credential *c = &f->credentials[i];
        bool is_due = credential_warn_at_ms(c) <= own->wall_at_ms;

        if (c->is_secret != is_secret || c->until_at_ms == UINT64_MAX ||
            (gathered != NULL && credentials_replace(gathered, c))) {
            continue;
        }
        if (first == NULL || (is_due && !is_first_due) ||
            (is_due == is_first_due && c->until_at_ms < first->until_at_ms)) {
            first = c;
            is_first_due = is_due;
        }
    }
    return first;
}

/* One series per kind, however many users there are. A user's name needs no escaping
 * (user_name_is_valid()). */
static void write_credentials(struct buf *b, const struct diag_report *own,
                              const struct diag_report *gathered, bool with_users)
{
    static const char *const kinds[] = {"certificate", "secret"};
    const struct diag_credential *first[] = {credential_first(own, gathered, false),
                                             credential_first(own, gathered, true)};

    family(b, "client_credential_seconds", "gauge",
           "Time until the most urgent credential that clients used recently expires.");
    for (size_t i = 0; i < KV_ARRAY_COUNT(kinds); i++) {
        if (first[i] != NULL) {
            line(b,
                 "kvd_client_credential_seconds{" CLUSTER
                 ",kind=\"%s\",user=\"%s\"} %" PRId64,
                 own->cluster, kinds[i], with_users ? first[i]->user : "",
                 (int64_t)(first[i]->until_at_ms - own->wall_at_ms) / 1000);
        }
    }
    family(b, "client_credential_warning_seconds", "gauge",
           "Renewal is overdue when kvd_client_credential_seconds falls below this.");
    for (size_t i = 0; i < KV_ARRAY_COUNT(kinds); i++) {
        if (first[i] != NULL) {
            line(b,
                 "kvd_client_credential_warning_seconds{" CLUSTER
                 ",kind=\"%s\",user=\"%s\"} %" PRIu64,
                 own->cluster, kinds[i], with_users ? first[i]->user : "",
                 first[i]->warn_ms / 1000);
        }
    }
}

static void write_resources(struct buf *b, const struct diag_report *r)
{
    const struct diag *f = &diag_node_find(r, r->asked)->diag;

    family(b, "resource_left", "gauge",
           "What is left of a resource that use consumes, such as group ids.");
    for (uint32_t i = 0; i < f->resources_count; i++) {
        line(b, "kvd_resource_left{" CLUSTER ",resource=\"%s\"} %" PRIu64, r->cluster,
             f->resources[i].name, f->resources[i].left);
    }
    family(b, "resource_warning_left", "gauge",
           "A resource is running out when kvd_resource_left falls below this.");
    for (uint32_t i = 0; i < f->resources_count; i++) {
        line(b, "kvd_resource_warning_left{" CLUSTER ",resource=\"%s\"} %" PRIu64,
             r->cluster, f->resources[i].name, f->resources[i].warn_left);
    }
}

/* A scrape never waits for other nodes: the first one only has them asked. */
static void write_report(struct node *n, struct buf *b, bool with_users)
{
    const struct diag_report *gathered;
    struct diag_report own;
    struct arena arena;
    uint64_t age_ms;

    if (!n->map_known) {
        return;
    }
    gathered = diag_collect_newest(n, DIAG_COLLECT_METRICS, &age_ms);
    arena_init(&arena, METRICS_BLOCK_BYTES, DIAG_ARENA_BYTES);
    if (diag_own_report(n, true, &arena, &own) != 0) {
        b->error = KV_ENOMEM;
    } else if (diag_node_find(&own, own.asked) != NULL) { /* Not if it was removed. */
        write_links(n, b, &own);
        write_own(b, &own);
        write_recovery_point(b, &own);
        write_credentials(b, &own, gathered, with_users);
        write_resources(b, &own);
        write_spare(b, gathered != NULL ? gathered : &own, gathered != NULL);
    }
    arena_close(&arena);
}

static void write_stages(const struct node *n, struct buf *b)
{
    struct series s = {.name = "stage_duration_seconds", .bounds_us = stages_bucket_us};

    family(b, s.name, "histogram",
           "Time that requests executed on this node spent in each stage.");
    for (enum stages_kind kind = 0; kind < STAGES_KINDS; kind++) {
        for (enum trace_stage stage = 0; stage < TRACE_STAGES; stage++) {
            const struct stages_histogram *h = stages_histogram(n, kind, stage);

            (void)snprintf(s.labels, sizeof s.labels,
                           CLUSTER ",kind=\"%s\",stage=\"%s\"", bootstrap_cluster(n),
                           stages_kind_word(kind), rpc_trace_stage_word(stage));
            s.buckets = h->buckets;
            s.sum_us = h->sum_us;
            write_series(b, &s);
        }
    }
}

static void write_all(struct node *n, struct buf *b, bool with_users)
{
    write_node(n, b);
    write_memory(n, b);
    write_requests(n->request_stats, b);
    write_latency(n->request_stats, b);
    write_groups(n, b);
    write_cluster(n, b);
    write_reshard(n, b);
    write_disk(n, b);
    write_condition(n, b);
    write_network(n, b);
    write_tls(n, b);
    write_auth(n, b);
    write_watches(n, b);
    write_stages(n, b);
    write_report(n, b, with_users);
}

void metrics_write(struct node *n, struct buf *b)
{
    write_all(n, b, false);
}

void metrics_write_with_users(struct node *n, struct buf *b)
{
    write_all(n, b, true);
}
