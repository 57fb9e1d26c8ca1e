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
#include "rpc/admin/fault_tolerance.h"
#include "server/admin/diagnostics.h"
#include "server/admin/diagnostics_collect.h"
#include "server/auth/auth.h"
#include "server/cluster/hash_check.h"
#include "server/cluster/balance.h"
#include "server/group/group.h"
#include "server/request/conn.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/moves.h"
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
           "Requests of clients that this node answered, by method and outcome.");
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
           "Time from a request's last byte to its reply, by method.");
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
    X("group_has_leader", "gauge", "1 when this replica knows a leader.",              \
      group_leader_node(g) != 0 ? 1 : 0)                                               \
    X("group_is_leader", "gauge", "1 when this replica leads the group.",              \
      group_is_leader(g) ? 1 : 0)                                                      \
    X("group_term", "gauge", "Current Raft term.", st.term)                            \
    X("group_last_index", "gauge", "Index of the last log entry.", st.last.index)      \
    X("group_durable_index", "gauge", "Last log entry on this node's disk.",           \
      st.last_durable)                                                                 \
    X("group_commit_index", "gauge", "Last committed log entry.", st.commit)           \
    X("group_applied_index", "gauge", "Last applied log entry.", st.applied)           \
    X("group_base_index", "gauge", "Log entries up to here are compacted.",            \
      st.base.pos.index)                                                               \
    X("group_rows", "gauge", "Rows; replaced ones until a checkpoint.",                \
      meta->rows_count)                                                                \
    X("group_rows_bytes", "gauge", "Bytes of keys and values of the group's state.",   \
      meta->rows_bytes)                                                                \
    X("group_delta_bytes", "gauge", "Bytes applied and not yet checkpointed.",         \
      gs.delta_bytes)                                                                  \
    X("group_tail_bytes", "gauge", "Bytes of log entries held in memory.",             \
      gs.tail_bytes)                                                                   \
    X("group_requests_waiting", "gauge", "Requests that wait in the group.",           \
      group_requests_count(g))                                                         \
    X("group_proposals_total", "counter", "Writes proposed.", gs.proposals)            \
    X("group_applied_total", "counter", "Entries applied.", gs.applied)                \
    X("group_reads_total", "counter", "Reads served.", gs.reads)                       \
    X("group_reads_following_total", "counter",                                        \
      "Linearizable reads served at the index of another node, which leads.",          \
      gs.reads_following)                                                              \
    X("group_reads_cold_total", "counter",                                             \
      "Reads that waited until their rows were read from the disk.", gs.reads_cold)    \
    X("group_unknown_total", "counter", "Writes that ended with unknown outcome.",     \
      gs.unknown)                                                                      \
    X("group_busy_total", "counter", "Requests refused because a queue was full.",     \
      gs.busy)                                                                         \
    X("group_role_changes_total", "counter", "Changes of role, leader or term.",       \
      gs.role_changes)                                                                 \
    X("group_elections_won_total", "counter", "Elections won.", gs.elections_won)      \
    X("group_elections_asked_total", "counter",                                        \
      "Elections won because the leader before handed over.", gs.elections_asked)      \
    X("group_checkpoints_total", "counter", "Checkpoints written.", gs.checkpoints)    \
    X("group_snapshots_made_total", "counter", "Snapshots made for other nodes.",      \
      gs.snapshots_made)                                                               \
    X("group_snapshots_installed_total", "counter",                                    \
      "Snapshots received and installed.", gs.snapshots_installed)                     \
    X("group_compactions_total", "counter", "Log compactions.", gs.compactions)        \
    X("txn_open", "gauge", "Parts of transactions over groups that hold locks.",       \
      gs.txn_open)                                                                     \
    X("txn_decisions", "gauge", "Decisions that are kept until all parts have heard.", \
      gs.txn_decisions)                                                                \
    X("txn_waits_total", "counter", "Requests that waited for a transaction's keys.",  \
      gs.txn_waits)                                                                    \
    X("txn_steps_back_total", "counter", "Tries that were sent back by a lock.",       \
      gs.txn_steps_back)                                                               \
    X("txn_asked_total", "counter", "Questions what has become of a part.",            \
      gs.txn_asked)

struct group_facts {
    const struct group *g;
    struct raft_status st;
    struct group_stats gs;
    const struct state_meta *meta;
    group_id id;
};

static void write_groups(struct node *n, struct buf *b)
{
    struct group_facts *diag = kv_mem_zalloc(n->groups_cap * sizeof(*diag));
    uint32_t count = 0, i;

    if (diag == NULL) {
        b->error = KV_ENOMEM;
        return;
    }
    for (i = 0; i < n->groups_cap; i++) {
        if (n->groups[i] != NULL) {
            struct group_facts *f = &diag[count++];

            f->g = n->groups[i];
            f->id = i;
            group_raft_status(f->g, &f->st);
            group_stats_get(f->g, &f->gs);
            f->meta = group_state_meta(f->g);
        }
    }
#define METRICS_GROUP_FAMILY(name, type, help, value)                                  \
    family(b, name, type, help);                                                       \
    for (i = 0; i < count; i++) {                                                      \
        const struct group *g = diag[i].g;                                             \
        const struct raft_status st = diag[i].st;                                      \
        const struct group_stats gs = diag[i].gs;                                      \
        const struct state_meta *meta = diag[i].meta;                                  \
                                                                                       \
        (void)g, (void)st, (void)gs, (void)meta;                                       \
        line(b, "kvd_%s{group=\"%u\"} %" PRIu64, name, diag[i].id, (uint64_t)(value)); \
    }
    METRICS_GROUP_MAP(METRICS_GROUP_FAMILY)
#undef METRICS_GROUP_FAMILY
    kv_mem_free(diag);
}

static void write_cluster(struct node *n, struct buf *b)
{
    uint32_t states[MOVE_STATES_COUNT] = {0};
    group_id group = 0;
    struct move move;

    while (moves_next(n, &group, &move)) {
        states[move.state]++;
    }
    family(b, "moves", "gauge", "Groups whose replicas move, by state.");
    for (uint32_t i = 0; i < MOVE_STATES_COUNT; i++) {
        line(b, "kvd_moves{state=\"%s\"} %u", moves_state_word((enum move_state)i),
             states[i]);
    }
    counter(b, "move_bytes_total", moves_bytes_copied(n),
            "Bytes that groups led here copied to new replicas.");
    gauge(b, "replicas_missing", moves_replicas_missing(n),
          "Replicas that the map wants and that do not vote yet.");
    gauge(b, "level", n->map.level, "Feature level of the cluster.");
    gauge(b, "groups_differing", hash_check_disputed(n),
          "Groups whose replicas hold different data.");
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
           "Time of commits to the log, waiting for the disk thread included.");
    line(b, "kvd_log_commit_duration_seconds_sum %.6f", seconds(d.log_us_total));
    line(b, "kvd_log_commit_duration_seconds_count %" PRIu64, d.log_jobs);
    counter(b, "log_loop_commits_total", 0,
            "Deprecated and always 0: the disk thread writes every commit.");
    counter(b, "log_writes_total", d.log_writes,
            "Groups' writes in commits to the log.");
    counter(b, "log_records_total", d.log_records, "Log entries written.");
    counter(b, "log_written_bytes_total", d.log_bytes, "Bytes of log entries written.");
    gauge(b, "log_queued_writes", d.log_queued,
          "Writes that wait for the disk thread.");
    family(b, "state_jobs_total", "counter", "Jobs of the state thread, by kind.");
    for (i = 0; i < DISK_KINDS_COUNT; i++) {
        if (disk_job_lane((enum disk_kind)i) == DISK_LANE_STATE) {
            line(b, "kvd_state_jobs_total{kind=\"%s\"} %" PRIu64,
                 disk_kind_text((enum disk_kind)i), d.state_jobs[i]);
        }
    }
    family(b, "store_used_bytes", "gauge", "Bytes in use, by environment.");
    line(b, "kvd_store_used_bytes{env=\"log\"} %" PRIu64, s.log_bytes);
    line(b, "kvd_store_used_bytes{env=\"state\"} %" PRIu64, s.state_bytes);
    family(b, "store_quota_bytes", "gauge", "Most bytes that may be in use.");
    line(b, "kvd_store_quota_bytes{env=\"log\"} %" PRIu64, s.log_bytes_max);
    line(b, "kvd_store_quota_bytes{env=\"state\"} %" PRIu64, s.state_bytes_max);
    family(b, "store_file_bytes", "gauge", "Size of the LMDB file, by environment.");
    line(b, "kvd_store_file_bytes{env=\"log\"} %" PRIu64, s.log_file_bytes);
    line(b, "kvd_store_file_bytes{env=\"state\"} %" PRIu64, s.state_file_bytes);
    counter(b, "store_defrags_total", u.defrags,
            "LMDB files that were defragmented to return space.");
    gauge(b, "disk_no_space", disk_no_space(n->disk) ? 1 : 0,
          "1 while ordinary writes are refused because the disk or the quota is full.");
    counter(b, "scrubbed_bytes_total", u.scrub_bytes,
            "Bytes that the scrubber verified.");
    counter(b, "scrub_rounds_total", u.scrub_rounds, "Passes of the scrubber.");
    counter(b, "damages_found_total", u.damages, "Damaged records that it found.");
}

static void write_watches(struct node *n, struct buf *b)
{
    struct watches_stats w;

    watches_stats_get(n->watches, &w);
    gauge(b, "watches", w.open, "Watches of clients.");
    gauge(b, "watches_behind", w.behind, "Watches that have not been told everything.");
    gauge(b, "watches_bytes", w.bytes, "Memory of the watches.");
    counter(b, "watch_events_total", w.events, "Events sent to watches.");
    counter(b, "watch_overflows_total", w.overflows,
            "Watches ended because the client read too slowly.");
}

static void write_network(struct node *n, struct buf *b)
{
    struct peers_stats p;
    struct conns_stats c;
    struct router_stats r;

    peers_stats_get(n, &p);
    conns_stats_get(n->conns, &c);
    router_stats_get(n->router, &r);
    gauge(b, "peers_up", p.up, "Other nodes with a link that is up.");
    family(b, "peer_frames_total", "counter", "Frames between nodes, by direction.");
    line(b, "kvd_peer_frames_total{direction=\"in\"} %" PRIu64, p.frames_in);
    line(b, "kvd_peer_frames_total{direction=\"out\"} %" PRIu64, p.frames_out);
    family(b, "peer_bytes_total", "counter", "Bytes between nodes, by direction.");
    line(b, "kvd_peer_bytes_total{direction=\"in\"} %" PRIu64, p.bytes_in);
    line(b, "kvd_peer_bytes_total{direction=\"out\"} %" PRIu64, p.bytes_out);
    family(b, "raft_messages_total", "counter", "Raft messages, by direction.");
    line(b, "kvd_raft_messages_total{direction=\"in\"} %" PRIu64, p.messages_in);
    line(b, "kvd_raft_messages_total{direction=\"out\"} %" PRIu64, p.messages_out);
    counter(b, "raft_messages_dropped_total", p.messages_dropped,
            "Raft messages not sent: no link, or its queue was full.");
    counter(b, "peers_refused_total", p.refused,
            "Other nodes' hellos that were refused.");
    counter(b, "peer_protocol_errors_total", p.closed_protocol,
            "Links closed because of broken frames.");
    gauge(b, "peer_queued_bytes", p.queued_bytes,
          "Bytes that wait to be sent to nodes.");
    gauge(b, "connections", c.open, "Clients' connections.");
    gauge(b, "connections_paused", c.paused, "Connections that are not read for now.");
    counter(b, "connections_accepted_total", c.accepted, "Connections accepted.");
    counter(b, "connections_refused_total", c.refused, "Connections above the limit.");
    counter(b, "connections_slow_total", c.closed_slow,
            "Connections closed because the client read or sent too slowly.");
    counter(b, "client_protocol_errors_total", c.closed_protocol,
            "Connections closed because of bytes that are no request.");
    family(b, "client_bytes_total", "counter", "Bytes of clients, by direction.");
    line(b, "kvd_client_bytes_total{direction=\"in\"} %" PRIu64, c.bytes_in);
    line(b, "kvd_client_bytes_total{direction=\"out\"} %" PRIu64, c.bytes_out);
    counter(b, "requests_busy_total", c.busy,
            "Requests refused before they were read.");
    family(b, "lane_busy_total", "counter", "Requests refused for load, by lane.");
    for (enum lane lane = 0; lane < LANES_COUNT; lane++) {
        line(b, "kvd_lane_busy_total{lane=\"%s\"} %" PRIu64, lane_name(lane),
             request_pool_refusals(n->requests)[lane]);
    }
    gauge(b, "requests_waiting_for_leader", r.waiting,
          "Requests that wait for a leader.");
    gauge(b, "requests_forwarded", r.forwarded, "Requests under way at other nodes.");
    counter(b, "forwards_total", r.forwards, "Requests passed on to other nodes.");
    counter(b, "forward_retries_total", r.retries, "Requests passed on again.");
    counter(b, "forwards_unknown_total", r.forwards_unknown,
            "Writes passed on whose outcome stayed unknown.");
}

static void write_node(struct node *n, struct buf *b)
{
    struct conns_stats c;

    conns_stats_get(n->conns, &c);
    family(b, "build_info", "gauge", "Version of the program.");
    line(b, "kvd_build_info{version=\"%s\"} 1", KV_VERSION_STRING);
    family(b, "node_info", "gauge", "Which node of which cluster this is.");
    line(b, "kvd_node_info{node=\"%u\",cluster=\"%016" PRIx64 "\"} 1", n->config.id,
         bootstrap_cluster(n));
    family(b, "uptime_seconds", "gauge", "Time since the process began.");
    line(b, "kvd_uptime_seconds %.3f", (double)(n->now_ms - n->start_ms) / 1e3);
    gauge(b, "map_epoch", n->map.epoch, "Epoch of the cluster map; 0: none yet.");
    gauge(b, "groups_led", balance_leading(n),
          "Groups that this node leads, meta included.");
    counter(b, "balance_transfers_total", balance_transfers(n),
            "Leaderships handed over to spread them.");
    gauge(b, "requests_in_use", request_pool_count(n->requests), "Requests under way.");
    family(b, "memory_bytes", "gauge",
           "Bytes of the node's budget in use, by purpose.");
    line(b, "kvd_memory_bytes{purpose=\"requests\"} %zu",
         request_pool_bytes(n->requests));
    line(b, "kvd_memory_bytes{purpose=\"client_input\"} %zu", c.input_bytes);
    line(b, "kvd_memory_bytes{purpose=\"client_output\"} %zu", c.output_bytes);
    line(b, "kvd_memory_bytes{purpose=\"deltas\"} %zu", n->deltas.bytes);
    gauge(b, "memory_budget_bytes", n->config.memory_bytes_max,
          "The node's memory budget.");
    gauge(b, "ranges", ranges_count(n->ranges), "Range requests under way.");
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
           "Until a certificate ends; below 0: since.");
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
    counter(b, "tls_handshakes_total", tls.handshakes, "Handshakes that were done.");
    counter(b, "tls_refusals_total", tls.refusals,
            "Connections that ended for their TLS, or for the lack of it.");
    counter(b, "tls_reloads_total", tls.reloads, "New sets of certificates taken.");
    counter(b, "tls_reloads_failed_total", tls.reloads_failed,
            "New sets of certificates refused; the old one stayed.");
}

static void write_auth(struct node *n, struct buf *b)
{
    struct auth_stats d;

    if (n->auth == NULL) {
        return;
    }
    auth_stats_get(n, &d);
    gauge(b, "users", d.users, "Users, roles and cuts in this node's table.");
    gauge(b, "users_behind", d.is_behind,
          "1: it serves no user; its table may be old.");
    gauge(b, "connections_outside", d.strangers, "Clients that have not logged in.");
    counter(b, "logins_total", d.logins, "Logins by a secret or password.");
    counter(b, "logins_refused_total", d.logins_refused, "Wrong ones.");
    counter(b, "password_hashes_total", d.hashes, "Passwords that were hashed.");
    counter(b, "denied_total", d.denied, "Requests that were answered with DENIED.");
    counter(b, "limited_total", d.limited, "Requests beyond their user's limit.");
    counter(b, "thrown_out_total", d.thrown_out,
            "Connections whose secret or certificate counted no more.");
    counter(b, "audit_lines_total", d.audit_lines, "Lines of the audit log.");
    counter(b, "audit_lost_total", d.audit_lost, "Lines that found no room.");
}

/* ---- from the report of the cluster ---- */

#define CLUSTER "cluster=\"%016" PRIx64 "\""

/* is_gathered: the other nodes were asked. Else nothing is said of them. */
static void write_spare(struct buf *b, const struct diag_report *r, bool is_gathered)
{
    struct fault_tolerance spare =
        is_gathered ? fault_tolerance_find(r, 0) : (struct fault_tolerance){0};

    family(b, "spare_nodes", "gauge",
           "Nodes that the cluster can still lose; -1: a group has too few already.");
    if (spare.is_known) {
        line(b, "kvd_spare_nodes{" CLUSTER "} %d", r->cluster, spare.nodes);
    }
    family(b, "spare_nodes_whole", "gauge", "Nodes that it could lose if all were up.");
    if (spare.is_known) {
        line(b, "kvd_spare_nodes_whole{" CLUSTER "} %d", r->cluster, spare.nodes_whole);
    }
    family(b, "clock_offset_seconds", "gauge", "A node's clock less that of this one.");
    for (uint32_t i = 0; is_gathered && i < r->nodes_count; i++) {
        if (r->nodes[i].answer == DIAG_GIVEN) {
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

static void write_own(struct buf *b, const struct diag_report *r)
{
    static const char *const notes[] = {"backup", "drill"};
    const struct diag *f = &diag_node_find(r, r->asked)->diag;

    family(b, "hears", "gauge", "1 when this node hears that other one.");
    for (uint32_t i = 0; i < f->peers_count; i++) {
        line(b, "kvd_hears{" CLUSTER ",node=\"%" PRIu64 "\"} %d", r->cluster,
             f->peers[i].id, f->peers[i].is_heard);
    }
    family(b, "store_free_bytes", "gauge",
           "What is left of the quota, or of the disk if that is less.");
    line(b, "kvd_store_free_bytes{" CLUSTER ",env=\"log\"} %" PRIu64, r->cluster,
         free_bytes(f, f->log_bytes, f->log_quota_bytes));
    line(b, "kvd_store_free_bytes{" CLUSTER ",env=\"state\"} %" PRIu64, r->cluster,
         free_bytes(f, f->state_bytes, f->state_quota_bytes));
    family(
        b, "note_timestamp_seconds", "gauge",
        "Time of the last backup, or drill; without one, of the cluster's founding.");
    for (size_t i = 0; r->keeps_notes && i < KV_ARRAY_COUNT(notes); i++) {
        uint64_t at_ms = diag_note_at_ms(r, notes[i]);

        line(b, "kvd_note_timestamp_seconds{" CLUSTER ",note=\"%s\"} %" PRIu64,
             r->cluster, notes[i], (at_ms != 0 ? at_ms : r->created_at_ms) / 1000);
    }
}

/* A scrape never waits for other nodes: the first one only has them asked. */
static void write_report(struct node *n, struct buf *b)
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
        write_own(b, &own);
        write_spare(b, gathered != NULL ? gathered : &own, gathered != NULL);
    }
    arena_close(&arena);
}

static void write_stages(const struct node *n, struct buf *b)
{
    struct series s = {.name = "stage_duration_seconds", .bounds_us = stages_bucket_us};

    family(b, s.name, "histogram",
           "Time that the requests carried out here spent in each stage.");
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

void metrics_write(struct node *n, struct buf *b)
{
    write_node(n, b);
    write_requests(n->request_stats, b);
    write_latency(n->request_stats, b);
    write_groups(n, b);
    write_cluster(n, b);
    write_disk(n, b);
    write_network(n, b);
    write_tls(n, b);
    write_auth(n, b);
    write_watches(n, b);
    write_stages(n, b);
    write_report(n, b);
}
