/* tests/server/admin/test_admin_parts.c - each module's values appear in the right
 * place in /readyz, /v1/status, /metrics and the diagnostics. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "server/admin/admin.h"
#include "server/admin/banner.h"
#include "server/admin/diagnostics.h"
#include "server/admin/page.h"
#include "storage/failpoint.h"
#include "tests/server/admin/admin_parts.h"

#define ALL_OK                                                                       \
    "[+]formed ok\n[+]map ok\n[+]groups ok\n[+]disk ok\n[+]running ok\n[+]data ok\n" \
    "[+]catchup ok\n[+]network ok\n"
#define OURS  "cluster=\"00000000000000c2\""
#define PLAIN "text/plain; charset=utf-8"

static const int64_t DAY_MS = 24ll * 3600 * 1000;
static struct node *const n = &parts.node;
static struct diag_report r;
static struct arena arena;
static char body[1 << 18];
static const char *type;

static int setup(void **state)
{
    (void)state;
    parts_open();
    arena_init(&arena, 4096, 0);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    kv_mem_free(n->request_stats);
    arena_close(&arena);
    return 0;
}

static const char *get(const char *path, const char *query, int status)
{
    struct buf b;

    buf_init(&b, sizeof body - 1);
    assert_int_equal(admin_get(n, path, query, &b, &type), status);
    snprintf(body, sizeof body, "%.*s", (int)b.len, b.len > 0 ? (char *)b.data : "");
    buf_close(&b);
    return body;
}

/* Returns the lines of `body` that start with `begin`, without that prefix. */
static const char *lines(const char *begin)
{
    static char out[1 << 16];
    size_t len = 0, skip = strlen(begin);

    for (const char *at = body; *at != '\0'; at = strchr(at, '\n') + 1) {
        if (strncmp(at, begin, skip) == 0) {
            size_t bytes = strcspn(at, "\n") + 1 - skip;

            memcpy(out + len, at + skip, bytes);
            len += bytes;
        }
    }
    out[len] = '\0';
    return out;
}

/* ---- /readyz ---- */

static const char *status_line(void)
{
    static char line[512];
    struct banner_state s;

    banner_state_get(n, &s);
    banner_status(n, &s, line, sizeof line);
    return line;
}

static void status_line_agrees(int status)
{
    const char *start = status == 200 ? "node=5 ready: " : "node=5 waiting: ";

    if (strncmp(status_line(), start, strlen(start)) != 0) {
        fail_msg("/readyz returns %d, but the line is: %s", status, status_line());
    }
}

static void fails_with(int status, const char *failed)
{
    status_line_agrees(status);
    (void)get("/readyz", "verbose", status);
    assert_string_equal(lines("[-]"), failed);
    assert_string_equal(lines("readyz check "),
                        status == 200 ? "passed\n" : "failed\n");
    assert_string_equal(get("/health", "brief", status),
                        status == 200 ? "ok\n" : "readyz check failed\n");
    (void)get("/readyz", NULL, status);
    assert_string_equal(lines("[-]"), status == 200 ? "" : failed);
}

static void each_readiness_check_fails_independently(void **state)
{
    (void)state;
    fails_with(200, "");
    parts.has_no_space = true;
    fails_with(
        200,
        "disk failed: disk full: puts depend on the other nodes; free or add space\n");
    parts.has_no_space = false;
    parts.is_rollback_suspected = true;
    fails_with(
        503,
        "data failed: suspected rollback: the data directory was copied or restored; "
        "this node votes again after contact with all other nodes\n");
    parts.is_rollback_suspected = false;
    parts.groups[3].leader = 0;
    fails_with(503,
               "groups failed: 1 groups have no known leader, starting with group 3\n");
    parts.groups[0].leader = 0;
    fails_with(503,
               "groups failed: 2 groups have no known leader, starting with group 0\n");
    parts.groups[0].is_unwanted = parts.groups[3].is_unwanted = true;
    fails_with(200, "");
    n->phase = NODE_HALTED;
    fails_with(503, "running failed: the node is stopping\n");
    n->phase = NODE_RUNNING;
    n->map_known = false;
    serving_reason_set(n, SERVING_MAP);
    serving_reason_describe(n, SERVING_MAP, "for a map");
    fails_with(503, "map failed: waiting: for a map\n");
}

static void the_status_line_names_the_first_failed_check(void **state)
{
    (void)state;
    parts.has_no_space = true; /* It is tolerated, so it is never named. */
    parts.is_rollback_suspected = true;
    assert_non_null(strstr(status_line(), "node=5 waiting: suspected rollback: "));
    parts.groups[3].leader = 0;
    assert_string_equal(status_line(),
                        "node=5 waiting: for leaders in 1 groups; a majority of each "
                        "group's nodes must be up and reachable");
    n->map_known = false;
    assert_string_equal(status_line(), "node=5 waiting: for the cluster map");
    serving_reason_set(n, SERVING_GENERATION);
    serving_reason_describe(n, SERVING_GENERATION, "for node 2");
    assert_string_equal(status_line(), "node=5 waiting: for node 2");
}

static void the_status_line_counts_replicas_that_are_behind(void **state)
{
    (void)state;
    n->has_caught_up = false;
    parts.groups[3].age_ms = RPC_AGE_UNKNOWN;
    assert_string_equal(status_line(), "node=5 waiting: for 1 replicas to catch up");
}

static void an_impaired_node_is_ready_only_if_a_quorum_needs_it(void **state)
{
    static const char failed[] = "network failed: this node is impaired: its links are "
                                 "slow or lossy; see: kvctl check\n";
    struct raft_config *c = &parts.groups[3].config;

    (void)state;
    *c = (struct raft_config){.voters = {35, 37, 39}, .voters_count = 3};
    parts.links[7].is_node_impaired = true;
    fails_with(200, "");
    parts.links[5].is_node_impaired = true;
    fails_with(200, failed);
    parts.links[7].is_node_impaired = false;
    fails_with(503, failed);
    assert_string_equal(get("/livez", NULL, 200), "ok\n");
    parts.links[5].is_repaired = true;
    fails_with(200, "");
    parts.links[5].is_repaired = false;

    parts.links[9].is_port_closed = true;
    fails_with(200, failed);
    parts.links[9].is_port_closed = false;
    parts.links[9].more_silent_ms = DIAG_IMPAIRED_SILENT_MS;
    fails_with(200, failed);
    parts.links[9].more_silent_ms = 0;
    c->w = 3;
    fails_with(200, failed);
    *c = (struct raft_config){
        .voters = {37}, .voters_count = 1, .voters_old = {35}, .voters_old_count = 1};
    fails_with(200, failed);
    parts.groups[3].is_unwanted = true;
    fails_with(503, failed);
}

static void certificate_expiry_is_checked_to_the_day(void **state)
{
    const struct {
        int64_t own_ms, ca_ms, public_ms; /* From now; public_ms 0: none. */
        bool is_stale;
        int status;
        const char *line;
    } rows[] = {
        {60 * DAY_MS + 1, 99 * DAY_MS, 0, false, 200, "[+]certificates ok"},
        {60 * DAY_MS, 99 * DAY_MS, 99 * DAY_MS, false, 200,
         "[+]certificates ok, node certificate expires in 60 days: kvctl cert renew "
         "prod"},
        {1, DAY_MS + 1, DAY_MS, false, 200,
         "[+]certificates ok, node certificate expires in 1 day: kvctl cert renew "
         "prod; CA certificate expires in 2 days: kvctl cert rotate prod; public "
         "certificate expires in 1 day: replace public.crt and public.key"},
        {0, DAY_MS, 0, false, 503,
         "[-]certificates failed: node certificate has expired: kvctl cert renew prod; "
         "CA certificate expires in 1 day: kvctl cert rotate prod"},
        {99 * DAY_MS, -1, 0, true, 503,
         "[-]certificates failed: CA certificate has expired: kvctl cert rotate prod; "
         "the new certificate files were rejected, see the log"},
        {99 * DAY_MS, 99 * DAY_MS, -1, false, 200,
         "[-]certificates failed: public certificate has expired: replace public.crt "
         "and public.key"},
        {99 * DAY_MS, 99 * DAY_MS, 0, true, 200,
         "[+]certificates ok, the new certificate files were rejected, see the log"},
    };

    (void)state;
    parts.has_tls = true;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        bool is_ready = rows[i].status == 200;
        char want[512];

        parts.tls.own.until_ms = parts.wall_ms + (uint64_t)rows[i].own_ms;
        parts.tls.authority_until_ms = parts.wall_ms + (uint64_t)rows[i].ca_ms;
        parts.tls.public_until_ms =
            rows[i].public_ms == 0 ? 0 : parts.wall_ms + (uint64_t)rows[i].public_ms;
        parts.tls.is_stale = rows[i].is_stale;
        snprintf(want, sizeof want, ALL_OK "%s\nreadyz check %s\n", rows[i].line,
                 is_ready ? "passed" : "failed");
        status_line_agrees(rows[i].status);
        assert_string_equal(get("/readyz", "a&verbose", rows[i].status), want);
        assert_string_equal(get("/readyz", "", rows[i].status),
                            is_ready ? "ok\n" : want);
        assert_string_equal(get("/readyz", "brief", rows[i].status),
                            is_ready ? "ok\n" : "readyz check failed\n");
    }
}

static void resharding_leaves_the_node_ready(void **state)
{
    (void)state;
    parts.groups[3].leader = 0;
    n->map.groups_count = 1;
    n->map.groups[0] = (struct map_group){.id = 3, .state = MAP_GROUP_JOINING};
    fails_with(200, "");
    parts.reshard = (struct reshard_status){.is_stuck = true, .why = "no way"};
    assert_string_equal(get("/readyz", "verbose", 200),
                        ALL_OK "[-]resharding is stuck: no way\nreadyz check passed\n");
    n->map.groups[0].version = 9; /* It has acquired slots. */
    (void)get("/readyz", NULL, 503);
}

static void missing_auth_and_stuck_moves_are_reported_on_request(void **state)
{
    (void)state;
    parts.auth[2] = parts.auth[9] = 1 + RPC_AUTH_OFF;
    assert_string_equal(get("/readyz", "verbose", 200), ALL_OK "readyz check passed\n");
    parts.auth[2] = 1 + RPC_AUTH_OPTIONAL;
    parts.moves_count = 3;
    for (int i = 0; i < 2; i++) {
        assert_string_equal(
            get("/readyz", "verbose", 200), ALL_OK
            "[-]authentication is not required at node 2: once all nodes use --tls and "
            "all clients authenticate, restart it without --insecure\n"
            "[-]authentication is not required at node 9: restart it with --tls DIR "
            "--insecure\n"
            "[-]move of group 3 is stuck: no way\n"
            "readyz check passed\n");
        assert_string_equal(get("/readyz", NULL, 200), "ok\n");
        parts.auth[5] = 1 + RPC_AUTH_REQUIRED;
    }
}

/* ---- JSON ---- */

static const char *unquoted(void)
{
    for (char *c = strchr(body, '"'); c != NULL; c = strchr(c, '"')) {
        *c = '\'';
    }
    return body;
}

static void the_status_has_each_field(void **state)
{
    (void)state;
    n->phase = NODE_STOPPING;
    serving_reason_set(n, SERVING_MAP);
    serving_reason_describe(n, SERVING_MAP, "\x1f ~\x7f");
    (void)get("/v1/status", NULL, 200);
    assert_string_equal(
        unquoted(),
        "{'node':5,'cluster':'00000000000000c1','version':'" KV_VERSION_STRING "',"
        "'phase':'stopping','uptime_ms':12345,'waiting_for':'\\u001F ~\x7f',"
        "'epoch':811,'nodes':[{'id':2,'host':'a','client':10,'peer':20,'http':30,"
        "'zone':'w','up':true,'trouble':''},{'id':5,'host':'b','client':11,'peer':21,"
        "'http':31,'zone':'x','up':true,'trouble':''},{'id':7,'host':'c','client':12,"
        "'peer':22,'http':32,'zone':'y','up':true,'trouble':'odd'},{'id':9,'host':'d',"
        "'client':13,'peer':23,'http':33,'zone':'z','up':false,'trouble':'odd'}],"
        "'meta':{'id':0,'leader':7,'term':20,'commit':40,'applied':30,'w':2,"
        "'voters':[5,7,9],'state_index':0,'state_hash':'0000000000000000'},"
        "'groups':[{'id':1,'leader':7,'term':21,'commit':41,'applied':31,'w':2,"
        "'voters':[5,7,9]},{'id':3,'leader':7,'term':23,'commit':43,'applied':33,"
        "'w':2,'voters':[5,7,9],'state_index':111,"
        "'state_hash':'0000000000000abc'}]}\n");
}

static void slots_and_the_cluster_are_shown_by_a_node_that_is_in_it(void **state)
{
    static const char *const wrong[] = {"n=000001", "nx1", "m=1", "n=99999"};

    (void)state;
    (void)get("/v1/slot", "n=16383", 200);
    assert_string_equal(unquoted(),
                        "{'slot':16383,'group':3,'leader':7,'replicas':[5,7,9]}\n");
    assert_string_equal(type, "application/json");
    for (size_t i = 0; i < KV_ARRAY_COUNT(wrong); i++) {
        (void)get("/v1/slot", wrong[i], 400);
    }
    assert_int_equal(diag_own_report(n, true, &arena, &r), 0);
    parts.gathered = &r;
    parts.looker = DIAG_COLLECT_METRICS;
    parts.gathered_age_ms = 2000;
    assert_memory_equal(get("/v1/cluster", NULL, 200),
                        "{\"cluster\":\"00000000000000c2", 28);
    assert_int_equal(parts.looker, DIAG_COLLECT_PAGE);
    parts.gathered_age_ms++;
    assert_string_equal(get("/v1/cluster", NULL, ADMIN_LATER), "");
    n->map_known = false;
    serving_reason_set(n, SERVING_MAP);
    serving_reason_describe(n, SERVING_MAP, "for a map");
    assert_string_equal(get("/v1/slot", "n=0", 503), "node 5 is waiting: for a map\n");
    n->map_known = true;
    for (n->phase = NODE_STOPPING; n->phase <= NODE_HALTED; n->phase++) {
        assert_string_equal(get("/v1/cluster", NULL, 503), "node 5 is stopping\n");
        assert_string_equal(type, PLAIN);
    }
}

static void serves_the_page_failpoints_and_error_responses(void **state)
{
    struct buf b;

    (void)state;
    assert_string_equal(get("/index.html", NULL, 200), (const char *)page_html().data);
    assert_string_equal(
        get("/x", NULL, 404),
        "not found; try /livez, /readyz?verbose, /metrics, /v1/status, /v1/cluster, "
        "or / in a browser\n");
    buf_init(&b, 100);
    assert_int_equal(admin_get(n, "/v1/status", NULL, &b, &type), 500);
    assert_true(kv_bytes_equal(buf_bytes(&b),
                               kv_bytes_str("out of memory for the response\n")));
    assert_string_equal(type, PLAIN);
    buf_close(&b);
#ifdef KV_FAILPOINTS
    struct failpoint_about about;
    char want[8192] = "";

    for (size_t i = 0, len = 0; failpoint_about(i, &about); i++) {
        len += (size_t)snprintf(want + len, sizeof want - len, "%s 0\n", about.name);
    }
    assert_string_equal(get("/debug/failpoints", NULL, 200), want);
    assert_string_equal(get("/debug/failpoints", "", 200), want);
    assert_string_equal(
        get("/debug/failpoints", "x", 404),
        "unknown failpoint or unsupported action; see kvd --failpoints\n");
#endif
}

/* ---- /metrics ---- */

/* Expects the space-separated samples in `all`, given without the prefix "kvd_". */
static void samples_are(const char *labels, const char *all)
{
    for (const char *at = all; *at != '\0'; at += strspn(at, " ")) {
        int name = (int)strcspn(at, " ");
        int value = (int)strcspn(at + name + 1, " ");
        char begin[160], want[32];

        snprintf(begin, sizeof begin, "kvd_%.*s%s ", name, at, labels);
        snprintf(want, sizeof want, "%.*s\n", value, at + name + 1);
        if (strcmp(lines(begin), want) != 0) {
            fail_msg("%s is not %s but %s", begin, want, lines(begin));
        }
        at += name + 1 + value;
    }
}

static void each_metric_comes_from_its_module(void **state)
{
    (void)state;
    parts.moves_count = 3;
    parts.has_no_space = true;
    (void)get("/metrics", NULL, 200);
    samples_are(
        "{group=\"3\"}",
        "group_has_leader 1 group_is_leader 0 group_term 103 group_last_index 104 "
        "group_durable_index 105 group_commit_index 106 group_applied_index 107 "
        "group_base_index 108 group_rows 109 group_rows_bytes 110 "
        "group_delta_bytes 112 group_tail_bytes 113 group_lease_bytes 153 "
        "group_requests_waiting 101 group_expiry_overdue_seconds 12 "
        "group_proposals_total 114 group_applied_total 115 group_reads_total 116 "
        "group_reads_following_total 117 group_reads_cold_total 118 "
        "group_unknown_total 119 group_busy_total 120 group_role_changes_total 121 "
        "group_elections_won_total 122 group_elections_asked_total 123 "
        "group_checkpoints_total 124 group_snapshots_made_total 125 "
        "group_snapshots_installed_total 126 group_compactions_total 127 "
        "group_receipts_scanned_total 141 group_receipts_expired_total 142 "
        "txn_open 128 "
        "txn_decisions 129 txn_waits_total 130 txn_steps_back_total 131 "
        "txn_asked_total 132");
    assert_string_equal(lines("kvd_group_is_leader"),
                        "{group=\"0\"} 1\n{group=\"3\"} 0\n");
    samples_are(
        "", "uptime_seconds 12.345 map_epoch 811 groups_differing 201 groups_led 202 "
            "balance_transfers_total 203 move_bytes_total 204 replicas_missing 205 "
            "requests_in_use 214 ranges 216 memory_budget_bytes 803 "
            "lease_share_bytes 817 memory_limit_bytes 804 "
            "log_commit_duration_seconds_sum 2.500001 "
            "log_commit_duration_seconds_count 302 log_writes_total 303 "
            "log_records_total 304 log_written_bytes_total 305 log_queued_writes 306 "
            "disk_no_space 1 scrubbed_bytes_total 311 "
            "scrub_rounds_total 312 damages_found_total 313 "
            "store_defrags_total 314 watches 321 watches_behind 322 "
            "watches_bytes 323 watch_events_total 324 watch_overflows_total 325 "
            "tunnels 412 indirect_links_total 413 "
            "peers_up 401 raft_messages_dropped_total 408 peers_refused_total 409 "
            "peer_protocol_errors_total 410 peer_queued_bytes 411 connections 421 "
            "connections_paused 422 connections_accepted_total 423 "
            "connections_refused_total 424 connections_slow_total 425 "
            "client_protocol_errors_total 426 requests_busy_total 429 "
            "requests_waiting_for_leader 441 requests_forwarded 442 forwards_total 443 "
            "forward_retries_total 444 forwards_unknown_total 445");
    samples_are("{direction=\"in\"}",
                "peer_frames_total 402 peer_bytes_total 404 raft_messages_total 406 "
                "client_bytes_total 427");
    samples_are("{direction=\"out\"}",
                "peer_frames_total 403 peer_bytes_total 405 raft_messages_total 407 "
                "client_bytes_total 428");
    samples_are("{env=\"log\"}",
                "store_used_bytes 701 store_quota_bytes 1702 store_file_bytes 706");
    samples_are("{env=\"state\"}",
                "store_used_bytes 703 store_quota_bytes 2705 store_file_bytes 707");
    samples_are("{kind=\"checkpoint\"}", "state_jobs_total 307");
    samples_are("{node=\"5\",cluster=\"00000000000000c1\"}", "node_info 1");
    assert_string_equal(
        lines("kvd_memory_bytes{purpose="),
        "\"requests\"} 215\n\"client_input\"} 430\n\"client_output\"} 431\n"
        "\"deltas\"} 0\n");
    assert_string_equal(lines("kvd_lane_busy_total{lane="),
                        "\"ordinary\"} 211\n\"urgent\"} 212\n\"bulk\"} 213\n");
    assert_string_equal(
        lines("kvd_moves{state="),
        "\"waiting\"} 0\n\"copying\"} 2\n\"voting\"} 0\n\"stuck\"} 1\n");
    assert_string_equal(
        lines("kvd_stage_duration_seconds_bucket{cluster=\"00000000000000c1\","
              "kind=\"write\",stage=\"disk\",le="),
        "\"0.0015\"} 21\n\"+Inf\"} 121\n");
    samples_are("{cluster=\"00000000000000c1\",kind=\"read\",stage=\"answer\"}",
                "stage_duration_seconds_sum 0.007004 stage_duration_seconds_count 114");
    assert_string_equal(lines("kvd_tls"), "");
    assert_string_equal(lines("kvd_users"), "");
}

static void resharding_metrics_omit_retired_groups(void **state)
{
    (void)state;
    parts.reshard = (struct reshard_status){.is_stuck = true, .job.slots_left = 77};
    n->move_stats = (struct move_stats){
        .attempts = 5, .bytes = 1000, .pauses = 4, .pause_us = 1500000};
    n->map.last_group = 3;
    n->map.groups_count = 1;
    n->map.groups[0].id = 1;
    (void)get("/metrics", NULL, 200);
    samples_are("", "slots_to_move 77 reshard_stuck 1 move_attempts_total 5 "
                    "move_bytes_total 1204 move_pause_seconds_sum 1.500000 "
                    "move_pause_seconds_count 4");
    assert_string_equal(lines("kvd_group_is_leader"), "{group=\"0\"} 1\n");
}

static void auth_adds_metrics(void **state)
{
    (void)state;
    parts.has_tls = true;
    n->auth = (struct auth *)&parts;
    (void)get("/metrics", NULL, 200);
    samples_are("",
                "users 501 users_behind 1 connections_outside 502 logins_total 503 "
                "logins_refused_total 504 password_hashes_total 505 denied_total 506 "
                "limited_total 507 thrown_out_total 508 audit_lines_total 509 "
                "audit_lost_total 510 tls_handshakes_total 521 tls_refusals_total 522 "
                "tls_reloads_total 523 tls_reloads_failed_total 524");
    assert_string_equal(lines("# TYPE kvd_certificate_seconds "), "gauge\n");
    assert_string_equal(lines("kvd_certificate_seconds{file="),
                        "\"tls.crt\"} 100000000\n\"ca.crt\"} 200000000\n");
    parts.tls.public_until_ms = parts.wall_ms - 5000;
    parts.tls.warnings = (struct tls_warnings){1000, 2000, 3000, false};
    (void)get("/metrics", NULL, 200);
    samples_are("{file=\"public.crt\"}", "certificate_seconds -5");
    assert_string_equal(lines("kvd_certificate_warning_seconds{file="),
                        "\"tls.crt\"} 1\n\"ca.crt\"} 2\n\"public.crt\"} 3\n");
}

static void requests_count_by_outcome_and_in_the_bucket_of_their_time(void **state)
{
    (void)state;
    for (size_t i = 0; i < DIAG_BUCKETS - 1; i++) {
        request_stats_add(n->request_stats, RPC_KV_GET, 0, diag_bucket_us[i]);
        request_stats_add(n->request_stats, RPC_KV_GET, KV_EBUSY,
                          diag_bucket_us[i] + 1);
    }
    request_stats_add(n->request_stats, RPC_UNKNOWN, KV_EBADREQUEST, 1);
    for (int code = KV_ERR_FIRST; code <= KV_ERR_LAST; code++) {
        request_stats_add(n->request_stats, RPC_KV_PUT, code, 1);
        assert_int_equal(request_stats_count(n->request_stats, RPC_KV_PUT, code), 1);
    }
    (void)get("/metrics", NULL, 200);
    assert_string_equal(
        lines("kvd_request_duration_seconds_bucket{method=\"kv.get\",le="),
        "\"0.0001\"} 1\n\"0.00025\"} 3\n\"0.0005\"} 5\n\"0.001\"} 7\n\"0.0025\"} 9\n"
        "\"0.005\"} 11\n\"0.01\"} 13\n\"0.025\"} 15\n\"0.05\"} 17\n\"0.1\"} 19\n"
        "\"0.25\"} 21\n\"1\"} 23\n\"10\"} 25\n\"+Inf\"} 26\n");
    samples_are("{method=\"kv.get\"}", "request_duration_seconds_sum 22.888713");
    assert_string_equal(lines("kvd_requests_total{method=\"kv.get\",outcome="),
                        "\"ok\"} 13\n\"BUSY\"} 13\n");
    assert_string_equal(lines("kvd_requests_total{method=\"unknown\",outcome="),
                        "\"BAD_REQUEST\"} 1\n");
    samples_are("{method=\"kv.put\",outcome=\"ok\"}", "requests_total 0");
    assert_null(strstr(body, "outcome=\"\""));
}

static void each_link_has_its_marks_and_figures(void **state)
{
    const struct diag_peer *peers;

    (void)state;
    parts.links[2].is_impaired = true;
    parts.links[7].is_node_impaired = parts.links[9].is_node_impaired = true;
    parts.links[9].more_silent_ms = DIAG_IMPAIRED_SILENT_MS;
    (void)get("/metrics", NULL, 200);
    assert_string_equal(lines("kvd_link_impaired{" OURS ",peer="),
                        "\"2\"} 1\n\"7\"} 1\n\"9\"} 0\n");
    assert_string_equal(lines("kvd_peer_impaired{" OURS ",peer="),
                        "\"2\"} 0\n\"7\"} 1\n\"9\"} 0\n");
    samples_are("{" OURS ",peer=\"7\"}",
                "link_delay_seconds 0.017 link_packets_total 3007 "
                "link_retransmissions_total 407");

    parts.links[7].is_port_closed = true;
    assert_int_equal(diag_links_report(n, &arena, &r), 0);
    peers = diag_node_find(&r, 5)->diag.peers;
    assert_false(peers[0].is_heard); /* An older kvctl must not count on it. */
    assert_true(diag_peer_is_up(&peers[0]));
    assert_false(diag_peer_is_up(&peers[1]) || peers[1].is_node_impaired);
    assert_int_equal(peers[0].delay_ms, 900);
    assert_int_equal(peers[0].loss_permille, 200);
    assert_int_equal(peers[1].delay_ms, 17);
    assert_int_equal(peers[1].loss_permille, 7);

    parts.links[2].is_impaired = false;
    parts.links[5].is_node_impaired = true;
    assert_int_equal(diag_links_report(n, &arena, &r), 0);
    assert_true(diag_node_find(&r, 5)->diag.is_impaired);
    assert_true(diag_node_find(&r, 5)->diag.peers[0].is_impaired);

    /* The marks and the tunnel outlast the fault. */
    parts.links[2].is_impaired = parts.links[2].is_indirect = true;
    parts.links[2].is_repaired = parts.links[5].is_repaired = true;
    assert_int_equal(diag_links_report(n, &arena, &r), 0);
    peers = diag_node_find(&r, 5)->diag.peers;
    assert_false(diag_node_find(&r, 5)->diag.is_impaired);
    assert_true(peers[0].is_heard);
    assert_false(peers[0].is_impaired || peers[0].is_indirect);
    (void)get("/metrics", NULL, 200);
    assert_string_equal(lines("kvd_link_indirect{" OURS ",peer="),
                        "\"2\"} 1\n\"7\"} 0\n\"9\"} 0\n");
    assert_string_equal(lines("kvd_link_impaired{" OURS ",peer="),
                        "\"2\"} 1\n\"7\"} 0\n\"9\"} 0\n");
}

static void cluster_metrics_come_from_the_report(void **state)
{
    (void)state;
    n->map.notes_ms[MAP_NOTE_DRILL] = 1650000000999;
    n->map.nodes[1].is_drained = true;
    (void)get("/metrics", NULL, 200);
    samples_are("{" OURS "}", "drained 1");
    assert_int_equal(parts.looker, DIAG_COLLECT_METRICS);
    assert_string_equal(lines("kvd_hears{" OURS ",node="),
                        "\"2\"} 1\n\"7\"} 0\n\"9\"} 0\n");
    assert_string_equal(lines("kvd_store_free_bytes{" OURS ",env="),
                        "\"log\"} 1001\n\"state\"} 2002\n");
    assert_string_equal(lines("kvd_note_timestamp_seconds{" OURS ",note="),
                        "\"backup\"} 1600000000\n\"drill\"} 1650000000\n");
    assert_string_equal(lines("kvd_clock_offset"), "");
    assert_int_equal(diag_own_report(n, true, &arena, &r), 0);
    r.nodes[0].answer = DIAG_RECEIVED;
    r.nodes[0].clock_ms = -1234;
    parts.gathered = &r;
    parts.disk_bytes = 9000;
    parts.disk_free_bytes = 1500;
    parts.sizes.log_bytes = 1703;
    (void)get("/metrics", NULL, 200);
    assert_string_equal(lines("kvd_clock_offset_seconds{" OURS ",node="),
                        "\"2\"} -1.234\n\"5\"} 0.000\n");
    assert_string_equal(lines("kvd_store_free_bytes{" OURS ",env="),
                        "\"log\"} 0\n\"state\"} 1500\n");
    n->map_known = false;
    assert_null(strstr(get("/metrics", NULL, 200), "kvd_hears"));
}

static void a_recovery_point_has_metrics_and_counts_as_a_backup(void **state)
{
    static const char backup[] =
        "kvd_note_timestamp_seconds{" OURS ",note=\"backup\"} ";

    (void)state;
    n->map.notes_ms[MAP_NOTE_BACKUP] = 1650000000000;
    parts.point = (struct peer_status_point){1, 1660000000999, 2500};
    (void)get("/metrics", NULL, 200);
    assert_string_equal(lines("kvd_recovery_point_"),
                        "timestamp_seconds{" OURS "} 1660000000\n"
                        "interval_seconds{" OURS "} 2.500\n");
    parts.point.every_ms = 0;
    (void)get("/metrics", NULL, 200);
    assert_string_equal(lines("kvd_recovery_point_"), "");
    assert_string_equal(lines(backup), "1660000000\n");
    n->map.notes_ms[MAP_NOTE_BACKUP] = 1670000000000;
    (void)get("/metrics", NULL, 200);
    assert_string_equal(lines(backup), "1670000000\n");
}

/* ---- diagnostics ---- */

KV_PRINTF(2, 3) static void is_text(const char *want, const char *format, ...)
{
    char text[512];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    assert_string_equal(text, want);
}

static void numbers_are(const uint64_t *values, size_t count, const char *want)
{
    char text[512] = "";

    for (size_t i = 0, len = 0; i < count; i++) {
        len += (size_t)snprintf(text + len, sizeof text - len, "%s%llu",
                                i > 0 ? " " : "", (unsigned long long)values[i]);
    }
    assert_string_equal(text, want);
}

#define ARE(want, ...) \
    numbers_are((uint64_t[]){__VA_ARGS__}, sizeof((uint64_t[]){__VA_ARGS__}) / 8, want)

static void ids_are(struct diag_ids ids, const char *want)
{
    uint64_t values[KV_NODES_MAX] = {0};

    for (uint32_t i = 0; i < ids.count; i++) {
        values[i] = ids.ids[i];
    }
    numbers_are(values, ids.count, want);
}

static const struct diag *own(bool is_whole)
{
    assert_int_equal(diag_own_report(n, is_whole, &arena, &r), 0);
    return &diag_node_find(&r, n->config.id)->diag;
}

static void node_diagnostics_come_from_the_modules(void **state)
{
    const struct diag *f = own(false);

    (void)state;
    ARE("5 99 811 12345 0 1700000000000 421 801", f->id, f->level_max, f->epoch,
        f->uptime_ms, f->is_stopping, f->wall_at_ms, f->connections,
        f->connections_max);
    ARE("803 804", f->memory_budget_bytes, f->memory_limit_bytes);
    ARE("701 1702 703 2705 0 802 312 313 201 601", f->log_bytes, f->log_quota_bytes,
        f->state_bytes, f->state_quota_bytes, f->is_full, f->scrub_bytes_per_s,
        f->scrub_rounds, f->damages, f->differing, f->reads);
    assert_int_equal(f->level, LEVEL_MIN);
    assert_int_equal(f->auth, RPC_AUTH_REQUIRED);
    assert_null(f->tls_cluster);
    ARE("2 611 3 2 3 4 5 6 612", f->slow_count, f->slow[0].ago_ms, f->slow[0].group,
        f->slow[0].us[0], f->slow[0].us[1], f->slow[0].us[2], f->slow[0].us[3],
        f->slow[0].us[4], f->slow[1].ago_ms);
    is_text("kv.get f, kv.put , " KV_VERSION_STRING, "%s %s, %s %s, %s",
            f->slow[0].method, f->slow[0].trace, f->slow[1].method, f->slow[1].trace,
            f->version);
    ARE("3 2 1 1002 7 0 9 1009", f->peers_count, f->peers[0].id, f->peers[0].is_heard,
        f->peers[0].silent_ms, f->peers[1].id, f->peers[1].is_heard, f->peers[2].id,
        f->peers[2].silent_ms);
    assert_string_equal(f->peers[2].trouble, "odd");
    parts.has_tls = parts.has_no_space = true;
    parts.tls.public_until_ms = 77;
    parts.tls.warnings = (struct tls_warnings){11, 12, 13, true};
    n->phase = NODE_STOPPING;
    f = own(false);
    ARE("1 1 1800000000000 1900000000000 77", f->is_stopping, f->is_full,
        f->cert_until_at_ms, f->authority_until_at_ms, f->public_until_at_ms);
    ARE("11 12 13 1", f->cert_warn_ms, f->authority_warn_ms, f->public_warn_ms,
        f->is_intermediate_first);
    assert_string_equal(f->tls_cluster, "prod");
    parts.has_no_space = false;
    parts.sizes.state_full = true;
    assert_true(own(false)->is_full);
}

static void replica_diagnostics_come_from_the_group(void **state)
{
    struct group *g = &parts.groups[3];
    const struct diag_replica *one;

    (void)state;
    g->status.peers_count = 6;
    g->status.peers[0] =
        (struct raft_peer_status){.id = 31, .amnesiac = true, .has_state = true};
    g->status.peers[1] = (struct raft_peer_status){.id = 32}; /* Never responded. */
    g->status.peers[2] =
        (struct raft_peer_status){.id = 33, .in_snapshot = true, .has_state = true};
    g->status.peers[3] =
        (struct raft_peer_status){.id = 34, .active_ms = 1, .has_state = true};
    g->status.peers[5] = (struct raft_peer_status){.id = 36, .active_ms = 1};
    g->status.peers[6] = (struct raft_peer_status){.id = 37, .amnesiac = true};
    assert_int_equal(own(false)->replicas_count, 2);
    assert_int_equal(own(false)->replicas[0].leader_ms, 12345);
    one = &own(false)->replicas[1];
    ARE("3 103 7 345 104 106 107 102 110 3 2 0 0 0", one->group, one->term, one->leader,
        one->leader_ms, one->last, one->commit, one->applied, one->age_ms, one->bytes,
        one->w, one->w_old, one->is_unaged, one->is_damaged,
        one->is_rollback_suspected);
    ids_are(one->voters, "5 7 9");
    ids_are(one->voters_old, "2 5");
    ids_are(one->uncounted, "1 3 6");
    g->age_ms = RPC_AGE_UNKNOWN;
    g->status.doubtful = true;
    for (int i = 0; i < 3; i++) {
        g->status.impaired = i == 0;
        g->stats.state_lost = i == 1;
        g->halted = i == 2 ? KV_EIO : 0;
        one = &own(false)->replicas[1];
        ARE("0 1 1 1", one->age_ms, one->is_unaged, one->is_damaged,
            one->is_rollback_suspected);
    }
}

static void the_whole_report_has_the_map_with_moves_and_notes(void **state)
{
    (void)state;
    parts.moves_count = 2;
    n->map.notes_ms[MAP_NOTE_BACKUP] = 1;
    n->map.notes_ms[MAP_NOTE_RESTORE] = 52;
    (void)own(true);
    ARE("194 811 5 1700000000000 1600000000999 1 0", r.cluster, r.epoch, r.asked,
        r.wall_at_ms, r.created_at_ms, r.keeps_notes, r.is_restoring);
    ARE("4 3 2 2", r.nodes_count, r.groups_count, r.moves_count, r.notes_count);
    ARE("7 12 32 2 1 0", r.nodes[2].id, r.nodes[2].client_port, r.nodes[2].http_port,
        r.nodes[2].state, r.nodes[2].is_reader, r.nodes[2].answer);
    is_text("c y", "%s %s", r.nodes[2].host, r.nodes[2].zone);
    ARE("0 0 1 100 3 16283", r.groups[0].id, r.groups[0].slots, r.groups[1].id,
        r.groups[1].slots, r.groups[2].id, r.groups[2].slots);
    ids_are(r.groups[2].wanted, "5 9");
    ARE("1 3 901 903 904", r.moves[0].group, r.moves[1].group, r.moves[1].age_ms,
        r.moves[1].bytes, r.moves[1].copied);
    is_text("copying , stuck no way", "%s %s, %s %s", r.moves[0].state, r.moves[0].why,
            r.moves[1].state, r.moves[1].why);
    ids_are(r.moves[1].from, "2");
    ids_are(r.moves[1].to, "7 9");
    ARE("1 52", diag_note_at_ms(&r, "backup"), diag_note_at_ms(&r, "restore"));
    n->map.closed = 1;
    n->map.groups[0].id = NODE_META_GROUP;
    parts.groups[0].stats.created_ms = 1;
    (void)own(true);
    ARE("1 1 2", r.is_restoring, r.created_at_ms, r.groups_count);
    parts.groups[0].stats.created_ms = parts.groups[3].stats.created_ms = 0;
    (void)own(false);
    ARE("0 1 0 0 0", r.created_at_ms, r.nodes_count, r.groups_count, r.moves_count,
        r.notes_count);
}

static void a_node_that_the_map_lacks_has_its_place_in_the_report(void **state)
{
    static const struct {
        uint32_t id;
        const char *ids;
    } rows[] = {
        {1, "1 2 5 7 9"}, {3, "2 3 5 7 9"}, {8, "2 5 7 8 9"}, {10, "2 5 7 9 10"}};
    static const struct node_address contacts[] = {{.id = 12, .client_port = 71}, {0}};
    const struct diag_node *self;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        n->config.id = rows[i].id;
        (void)own(true);
        assert_int_equal(r.nodes_count, 5);
        ARE(rows[i].ids, r.nodes[0].id, r.nodes[1].id, r.nodes[2].id, r.nodes[3].id,
            r.nodes[4].id);
        assert_null(diag_node_find(&r, rows[i].id)->host);
    }
    parts.has_address = true;
    n->map_known = false;
    memcpy(n->nodes, contacts, sizeof contacts);
    n->nodes_end = KV_ARRAY_COUNT(contacts);
    (void)own(true);
    self = &r.nodes[0];
    ARE("12 71", r.nodes[1].id, r.nodes[1].client_port);
    ARE("2 10 61 63 2", r.nodes_count, self->id, self->client_port, self->http_port,
        self->answer);
    is_text("own here", "%s %s", self->host, self->zone);
}

static void a_report_is_whole_or_there_is_none(void **state)
{
    struct buf whole, got;
    int rc = KV_ENOMEM;

    (void)state;
    parts.has_tls = true;
    parts.moves_count = 2;
    n->map.notes_ms[MAP_NOTE_DRILL] = 51;
    (void)own(true);
    buf_init(&whole, 1 << 20);
    buf_init(&got, 1 << 20);
    diag_encode(&whole, &r);
    for (size_t bytes = 64; rc != 0; bytes += 8) {
        struct arena small;

        arena_init(&small, 64, bytes);
        rc = diag_own_report(n, true, &small, &r);
        assert_true(rc == 0 || rc == KV_ENOMEM);
        if (rc == 0) {
            diag_encode(&got, &r);
        }
        arena_close(&small);
    }
    assert_true(kv_bytes_equal(buf_bytes(&got), buf_bytes(&whole)));
    buf_close(&whole);
    buf_close(&got);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(each_readiness_check_fails_independently),
        T(the_status_line_names_the_first_failed_check),
        T(the_status_line_counts_replicas_that_are_behind),
        T(an_impaired_node_is_ready_only_if_a_quorum_needs_it),
        T(each_link_has_its_marks_and_figures),
        T(certificate_expiry_is_checked_to_the_day),
        T(resharding_leaves_the_node_ready),
        T(missing_auth_and_stuck_moves_are_reported_on_request),
        T(the_status_has_each_field),
        T(slots_and_the_cluster_are_shown_by_a_node_that_is_in_it),
        T(serves_the_page_failpoints_and_error_responses),
        T(each_metric_comes_from_its_module),
        T(resharding_metrics_omit_retired_groups),
        T(auth_adds_metrics),
        T(requests_count_by_outcome_and_in_the_bucket_of_their_time),
        T(cluster_metrics_come_from_the_report),
        T(a_recovery_point_has_metrics_and_counts_as_a_backup),
        T(node_diagnostics_come_from_the_modules),
        T(replica_diagnostics_come_from_the_group),
        T(the_whole_report_has_the_map_with_moves_and_notes),
        T(a_node_that_the_map_lacks_has_its_place_in_the_report),
        T(a_report_is_whole_or_there_is_none),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/admin_parts", tests, NULL, NULL);
}
