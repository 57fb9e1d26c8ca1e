/* tests/server/admin/test_metrics.c - counting, and the rules of the text format. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/peer/peer.h"
#include "server/admin/metrics.h"
#include "server/peer/peers.h"
#include "server/request/request_stats.h"
#include "tests/lib/node_net.h"

static char text[1 << 20];

static struct net *ready(void)
{
    struct net_options o = {.nodes = 3, .groups = 4, .replicas = 3};
    struct net *net = net_new(&o);

    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    return net;
}

static void scrape(struct net *net, uint32_t id)
{
    struct buf b;

    buf_init(&b, sizeof(text) - 1);
    metrics_write(net->nodes[id].node, &b);
    assert_int_equal(b.error, 0);
    memcpy(text, b.data, b.len);
    text[b.len] = '\0';
    buf_close(&b);
}

/* The value of a sample by its exact name and labels; -1 when it is not there. */
static double value(const char *name)
{
    const char *at = text;
    size_t len = strlen(name);

    while ((at = strstr(at, name)) != NULL) {
        if ((at == text || at[-1] == '\n') && at[len] == ' ') {
            return strtod(at + len, NULL);
        }
        at += len;
    }
    return -1;
}

static void counts_by_method_and_outcome(void **state)
{
    struct net *net = ready();
    struct rpc_request q;
    bool found;
    char v[64];

    (void)state;
    (void)q;
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    assert_int_equal(net_put(net, 1, "b", "1"), 0);
    assert_int_equal(net_get(net, 1, "a", &found, v), 0);
    node_stop(net->nodes[1].node);
    assert_int_equal(net_put(net, 1, "a", "1"), KV_ENOLEADER);

    scrape(net, 1);
    assert_int_equal(value("kvd_requests_total{method=\"kv.put\",outcome=\"ok\"}"), 2);
    assert_int_equal(
        value("kvd_requests_total{method=\"kv.put\",outcome=\"NO_LEADER\"}"), 1);
    assert_int_equal(value("kvd_requests_total{method=\"kv.get\",outcome=\"ok\"}"), 1);
    assert_int_equal(value("kvd_request_duration_seconds_count{method=\"kv.put\"}"), 3);
    assert_int_equal(
        value("kvd_request_duration_seconds_bucket{method=\"kv.put\",le=\"+Inf\"}"), 3);
    assert_true(value("kvd_request_duration_seconds_sum{method=\"kv.put\"}") > 0);
    assert_int_equal(
        request_stats_count(net->nodes[1].node->request_stats, RPC_KV_PUT, 0), 2);
    /* Forwarded ones are counted where they came in, once. */
    scrape(net, 2);
    assert_int_equal(value("kvd_requests_total{method=\"kv.put\",outcome=\"ok\"}"), 0);
    net_free(net);
}

static void groups_have_their_figures(void **state)
{
    struct net *net = ready();
    char name[64];
    uint32_t g, id, leaders;

    (void)state;
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    for (g = 0; g <= 4; g++) {
        leaders = 0;
        for (id = 1; id <= 3; id++) {
            scrape(net, id);
            snprintf(name, sizeof(name), "kvd_group_has_leader{group=\"%u\"}", g);
            assert_int_equal(value(name), 1);
            snprintf(name, sizeof(name), "kvd_group_is_leader{group=\"%u\"}", g);
            leaders += value(name) == 1 ? 1 : 0;
            snprintf(name, sizeof(name), "kvd_group_applied_index{group=\"%u\"}", g);
            assert_true(value(name) >= 1);
        }
        assert_int_equal(leaders, 1);
    }
    net_free(net);
}

/* A sample with the label `cluster`, and `more` behind it. */
static double of_cluster(struct net *net, const char *family, const char *more)
{
    char name[160];

    snprintf(name, sizeof name, "kvd_%s{cluster=\"%016llx\"%s}", family,
             (unsigned long long)net->nodes[1].node->identity.cluster, more);
    return value(name);
}

static void scrapes_alone_keep_the_spare_nodes_up_to_date(void **state)
{
    struct net *net = ready();

    (void)state;
    scrape(net, 1);
    assert_null(strstr(text, "\nkvd_spare_nodes"));
    assert_int_equal(of_cluster(net, "hears", ",node=\"3\""), 1);
    net_run_ms(net, 60000);
    scrape(net, 1);
    assert_int_equal(of_cluster(net, "spare_nodes", ""), 1);
    assert_non_null(strstr(text, "\nkvd_clock_offset_seconds{"));

    net_kill(net, 3);
    net_run_ms(net, 60000);
    scrape(net, 1);
    assert_int_equal(of_cluster(net, "spare_nodes", ""), 0);
    assert_int_equal(of_cluster(net, "spare_nodes_whole", ""), 1);
    assert_int_equal(of_cluster(net, "hears", ",node=\"2\""), 1);
    assert_int_equal(of_cluster(net, "hears", ",node=\"3\""), 0);
    assert_true(of_cluster(net, "clock_offset_seconds", ",node=\"3\"") == -1);
    net_free(net);
}

static void a_write_counts_once_in_each_stage(void **state)
{
    struct net *net = ready();
    double disk = 0, apply = 0, reads = 0;

    (void)state;
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    for (uint32_t id = 1; id <= 3; id++) {
        scrape(net, id);
        disk += of_cluster(net, "stage_duration_seconds_count",
                           ",kind=\"write\",stage=\"disk\"");
        apply += of_cluster(net, "stage_duration_seconds_bucket",
                            ",kind=\"write\",stage=\"apply\",le=\"+Inf\"");
        reads += of_cluster(net, "stage_duration_seconds_count",
                            ",kind=\"read\",stage=\"disk\"");
    }
    assert_int_equal(disk, 1);
    assert_int_equal(apply, 1);
    assert_int_equal(reads, 0);
    net_free(net);
}

/* What promtool would say: HELP and TYPE before each family, once; names in order. */
static void follows_the_text_format(void **state)
{
    struct net *net = ready();
    char *save = NULL, *l;
    char current[128] = "";
    uint32_t families = 0;

    (void)state;
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    scrape(net, 1);
    assert_int_equal(text[strlen(text) - 1], '\n');
    for (l = strtok_r(text, "\n", &save); l != NULL; l = strtok_r(NULL, "\n", &save)) {
        if (strncmp(l, "# HELP ", 7) == 0) {
            size_t len = strcspn(l + 7, " ");

            assert_true(len < sizeof(current));
            memcpy(current, l + 7, len);
            current[len] = '\0';
            assert_true(strlen(l + 7 + len) > 1);
            families++;
            l = strtok_r(NULL, "\n", &save);
            assert_non_null(l);
            assert_int_equal(strncmp(l, "# TYPE ", 7), 0);
            assert_int_equal(strncmp(l + 7, current, len), 0);
            if (strcmp(l + 7 + len, " counter") == 0) {
                assert_string_equal(current + len - 6, "_total");
            }
        } else {
            const char *rest;
            char *end;

            assert_int_equal(strncmp(l, "kvd_", 4), 0);
            assert_int_equal(strncmp(l, current, strlen(current)), 0);
            rest = l + strlen(current) +
                   strspn(l + strlen(current), "_abcdefghijklmnopqrstuvwxyz");
            assert_true(*rest == ' ' || *rest == '{');
            rest = strrchr(l, ' ');
            assert_non_null(rest);
            (void)strtod(rest + 1, &end);
            assert_true(end != rest + 1 && *end == '\0');
        }
    }
    assert_true(families > 50);
    net_free(net);
}

/* Boards and alarms that people have made go on: a family that is there stays. */
static void every_family_is_listed(void **state)
{
    FILE *file = fopen("tests/server/admin/metrics.txt", "r");
    struct net *net = ready();
    char *save = NULL;
    int wrong = 0;

    (void)state;
    assert_non_null(file);
    scrape(net, 1);
    for (char *l = strtok_r(text, "\n", &save); l != NULL;
         l = strtok_r(NULL, "\n", &save)) {
        char listed[128] = "";

        if (strncmp(l, "# TYPE kvd_", 11) == 0) {
            (void)!fgets(listed, sizeof listed, file);
            listed[strcspn(listed, "\n")] = '\0';
            if (strcmp(listed, l + 11) != 0) {
                print_message("%s\n", l + 11);
                wrong++;
            }
        }
    }
    assert_int_equal(wrong, 0);
    assert_int_equal(fgetc(file), EOF);
    (void)fclose(file);
    net_free(net);
}

static void buckets_add_up(void **state)
{
    struct net *net = ready();
    struct request_stats *m = net->nodes[1].node->request_stats;
    static const uint64_t us[] = {0, 100, 101, 999999, 10000000, 10000001, 99999999};
    double last = 0;
    static const char *const bounds[] = {
        "0.0001", "0.00025", "0.0005", "0.001", "0.0025", "0.005", "0.01",
        "0.025",  "0.05",    "0.1",    "0.25",  "1",      "10",    "+Inf"};
    uint32_t i;

    (void)state;
    for (i = 0; i < KV_ARRAY_COUNT(us); i++) {
        request_stats_add(m, RPC_KV_CAS, 0, us[i]);
    }
    scrape(net, 1);
    for (i = 0; i < KV_ARRAY_COUNT(bounds); i++) {
        char name[128];

        snprintf(name, sizeof(name),
                 "kvd_request_duration_seconds_bucket{method=\"kv.cas\",le=\"%s\"}",
                 bounds[i]);
        assert_true(value(name) >= last);
        last = value(name);
        if (i == 0) {
            assert_int_equal(last, 2);
        }
        if (i == 12) {
            assert_int_equal(last, 5);
        }
    }
    assert_int_equal(last, 7);
    net_free(net);
}

/* ---- the whole page of a node that did and met all kinds of things ---- */

/* All others are 0. Those of groups: of the only one with keys. */
static const struct figure {
    const char *name;
    double least, most;
} figures[] = {
    {"uptime_seconds", 5, 7},
    {"map_epoch", 1, 1},
    {"level", LEVEL_NEWEST, LEVEL_NEWEST},
    {"groups_led", 2, 2},
    {"requests_in_use", 2, 2}, /* The waiting acquire and its subrequest. */
    {"memory_bytes{purpose=\"requests\"}", 1, 10000},
    {"memory_bytes{purpose=\"client_input\"}", 1, 10000},
    {"memory_bytes{purpose=\"client_output\"}", 1200100, 1200100},
    {"memory_bytes{purpose=\"deltas\"}", 600000, 610000},
    {"memory_budget_bytes", 67108864, 67108864},
    {"lease_share_bytes", 33554432, 33554432},
    {"requests_total{method=\"kv.get\",outcome=\"ok\"}", 5, 5},
    {"requests_total{method=\"kv.put\",outcome=\"ok\"}", 6, 6},
    {"requests_total{method=\"kv.watch\",outcome=\"ok\"}", 1, 1},
    {"requests_total{method=\"lock.acquire\",outcome=\"ok\"}", 1, 1},
    {"group_has_leader{group=\"1\"}", 1, 1},
    {"group_is_leader{group=\"1\"}", 1, 1},
    {"group_term{group=\"1\"}", 1, 1},
    {"group_last_index{group=\"1\"}", 10, 10},
    {"group_durable_index{group=\"1\"}", 10, 10},
    {"group_commit_index{group=\"1\"}", 10, 10},
    {"group_applied_index{group=\"1\"}", 10, 10},
    {"group_rows{group=\"1\"}", 5, 5},
    {"group_rows_bytes{group=\"1\"}", 600000, 610000},
    {"group_delta_bytes{group=\"1\"}", 600000, 610000},
    {"group_tail_bytes{group=\"1\"}", 600000, 610000},
    {"group_lease_bytes{group=\"1\"}", 2 * 280, 2 * 300}, /* A holder and a waiter. */
    {"group_proposals_total{group=\"1\"}", 8, 8},
    {"group_applied_total{group=\"1\"}", 10, 10},
    {"group_reads_total{group=\"1\"}", 5, 5},
    {"group_role_changes_total{group=\"1\"}", 2, 2},
    {"group_elections_won_total{group=\"1\"}", 1, 1},
    {"group_checkpoints_total{group=\"1\"}", 1, 1},
    {"log_writes_total", 13, 13},
    {"log_records_total", 12, 12},
    {"log_written_bytes_total", 600000, 610000},
    {"state_jobs_total{kind=\"checkpoint\"}", 2, 2},
    {"state_jobs_total{kind=\"sweep\"}", 1, 50},
    {"state_jobs_total{kind=\"scrub\"}", 1, 500},
    {"state_jobs_total{kind=\"note\"}", 2, 2},
    {"scrubbed_bytes_total", 1000, 1000000},
    {"scrub_rounds_total", 1, 500},
    {"connections_limit", 6, 6},
    {"connections", 6, 6},
    {"connections_paused", 1, 1},
    {"connections_accepted_total", 15, 15},
    {"connections_refused_total", 1, 1},
    {"client_protocol_errors_total", 1, 1},
    {"client_bytes_total{direction=\"in\"}", 600334, 600334},
    {"client_bytes_total{direction=\"out\"}", 1200741, 1200741},
    {"watches", 1, 1},
    {"watches_bytes", 1, 1000},
    {"watch_events_total", 2, 2},
};

static struct net_client *ask(struct net *net, enum rpc_method method, const char *key,
                              uint32_t wait_ms)
{
    struct net_client *c = net_connect(net, 1);
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    q.key = kv_bytes_str(key);
    if (method == RPC_LOCK_ACQUIRE) {
        q.options.owner = kv_bytes_str(wait_ms == 0 ? "a" : "b");
        q.options.wait_ms = wait_ms;
        q.options.has = RPC_OPT_BIT(RPC_OPT_owner) | RPC_OPT_BIT(RPC_OPT_wait_ms);
    }
    (void)net_ask(net, c, &q);
    net_run_ms(net, 10);
    return c;
}

static struct net *eventful(void)
{
    struct net_options o = {.nodes = 1, .groups = 1, .replicas = 1};
    struct net *net = net_new(&o);
    static uint8_t big[600 * 1000];
    struct rpc_request q;
    struct net_client *c;
    char v[64];
    bool found;

    net->nodes[1].config.max_connections = 6;
    net->nodes[1].config.counts_from_one = true; /* Longer numbers are more bytes. */
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    net_run_ms(net, 500);
    (void)ask(net, RPC_KV_WATCH, "b", 0);
    for (int i = 0; i < 5; i++) {
        assert_int_equal(net_put(net, 1, i % 2 == 0 ? "a" : "b", "value"), 0);
    }
    for (int i = 0; i < 3; i++) {
        assert_int_equal(net_get(net, 1, "a", &found, v), 0);
    }
    net_run_ms(net, 5000); /* Quiet: a checkpoint. */
    c = net_connect(net, 1);
    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = kv_bytes_str("big");
    q.value = kv_bytes(big, sizeof big);
    (void)net_ask(net, c, &q);
    net_run_ms(net, 10);

    (void)ask(net, RPC_LOCK_ACQUIRE, "l", 0);
    (void)ask(net, RPC_LOCK_ACQUIRE, "l", 2000);
    net_send(net, net_connect(net, 1), "\x94\x00\x01\xa6kv", 6); /* And no more. */
    net_send(net, net_connect(net, 1), "*not a command\r\n", 16);
    net_run_ms(net, 1);
    net_stall(c, true);
    for (int i = 0; i < 3; i++) { /* It is read no more: more is unread than may be. */
        rpc_request_init(&q, RPC_KV_GET, 0);
        q.key = kv_bytes_str("big");
        (void)net_ask(net, c, &q);
        net_run_ms(net, 1);
    }
    assert_non_null(net_connect(net, 1));
    assert_non_null(net_connect(net, 1)); /* Its first request would get BUSY. */
    return net;
}

static void each_figure_follows_from_what_happened(void **state)
{
    struct net *net = eventful();
    size_t seen = 0, wrong = 0;
    char *save = NULL;
    char infos[2][128];

    (void)state;
    (void)snprintf(infos[0], sizeof infos[0], "kvd_build_info{version=\"%s\"} 1",
                   KV_VERSION_STRING);
    (void)snprintf(infos[1], sizeof infos[1],
                   "kvd_node_info{node=\"1\",cluster=\"%016llx\"} 1",
                   (unsigned long long)net->nodes[1].node->identity.cluster);
    scrape(net, 1);
    for (char *l = strtok_r(text, "\n", &save); l != NULL;
         l = strtok_r(NULL, "\n", &save)) {
        char *at = strrchr(l, ' ');
        double got = strtod(at, NULL);
        size_t i = 0;

        if (l[0] == '#' || strstr(l, "{group=\"0\"}") != NULL ||
            strstr(l, "kvd_resource_") != NULL ||      /* test_credential_use.c */
            strstr(l, "_duration_seconds_") != NULL) { /* buckets_add_up() */
            continue;
        }
        if (strcmp(l, infos[0]) == 0 || strcmp(l, infos[1]) == 0) {
            seen++;
            continue;
        }
        *at = '\0';
        while (i < KV_ARRAY_COUNT(figures) && strcmp(figures[i].name, l + 4) != 0) {
            i++;
        }
        if (i == KV_ARRAY_COUNT(figures)
                ? got != 0
                : got < figures[i].least || got > figures[i].most) {
            print_error("%s is %.0f\n", l, got);
            wrong++;
        }
        seen += i < KV_ARRAY_COUNT(figures);
    }
    assert_int_equal(wrong, 0);
    assert_int_equal(seen, KV_ARRAY_COUNT(figures) + 2);
    net_free(net);
}

/* ---- what nodes count is what went over the wire ---- */

struct wire {
    uint64_t frames, bytes, messages; /* Raft messages. */
};

struct wires {
    struct wire out[4], in[4]; /* By node. */
    uint32_t kinds;            /* Frames of these kinds were seen. */
    struct rpc_decoder decoder;
};

static bool wire_tap(struct net *net, uint32_t from, uint32_t to,
                     struct kv_bytes frames)
{
    struct wires *w = net->lose_ctx;
    struct wire seen = {.bytes = frames.len};

    for (size_t at = 0; at < frames.len; seen.frames++) {
        struct peer_frame f;
        size_t need;

        assert_int_equal(
            peer_frame_decode(frames.data + at, frames.len - at, &f, &need), 0);
        if (f.head.kind == PEER_RAFT) {
            struct peer_raft *msgs;
            struct arena arena;
            uint32_t count;

            arena_init(&arena, 4096, 0);
            assert_int_equal(
                peer_raft_decode(&w->decoder, f.body, &arena, &msgs, &count), 0);
            seen.messages += count;
            arena_close(&arena);
        }
        w->kinds |= 1u << f.head.kind;
        at += f.frame_bytes;
    }
    for (int i = 0; i < 2; i++) {
        struct wire *end = i == 0 ? &w->out[from] : &w->in[to];

        end->frames += seen.frames;
        end->bytes += seen.bytes;
        end->messages += seen.messages;
    }
    return false;
}

static bool nothing_is_on_its_way(struct net *net, void *ctx)
{
    (void)ctx;
    return net->heap_count == 0;
}

/* A sample of kvd_peer_... by direction. */
static uint64_t peer_figure(const char *family, const char *direction)
{
    char name[64];

    snprintf(name, sizeof name, "kvd_%s{direction=\"%s\"}", family, direction);
    return (uint64_t)value(name);
}

static void read_of(struct net *net, uint32_t node, enum rpc_level level)
{
    struct net_answer answer;
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str("a");
    q.options.level = level;
    q.options.has = RPC_OPT_BIT(RPC_OPT_level);
    assert_int_equal(net_call_once(net, node, &q, &answer), 0);
    assert_string_equal(answer.value, "1");
}

static void figures_of_links_are_those_of_the_wire(void **state)
{
    struct net *net = ready();
    struct wires w = {0};
    struct wire before[4][2];

    (void)state;
    assert_int_equal(rpc_decoder_init(&w.decoder), 0);
    net->lose_ctx = &w;
    for (int round = 0; round < 2; round++) {
        assert_true(net_run_until(net, nothing_is_on_its_way, NULL, 1000));
        net->lose = wire_tap;
        for (uint32_t id = 1; id <= 3; id++) {
            for (int in = 0; in < 2; in++) {
                const char *direction = in ? "in" : "out";
                const struct wire *seen = in ? &w.in[id] : &w.out[id];
                struct wire now;

                scrape(net, id);
                now.frames = peer_figure("peer_frames_total", direction);
                now.bytes = peer_figure("peer_bytes_total", direction);
                now.messages = peer_figure("raft_messages_total", direction);
                if (round > 0) {
                    assert_int_equal(now.frames - before[id][in].frames, seen->frames);
                    assert_int_equal(now.bytes - before[id][in].bytes, seen->bytes);
                    assert_int_equal(now.messages - before[id][in].messages,
                                     seen->messages);
                }
                before[id][in] = now;
            }
        }
        for (uint32_t id = 1; id <= 3 && round == 0; id++) {
            assert_int_equal(net_put(net, id, "a", "1"), 0);
            for (int level = 0; level < RPC_LEVELS_COUNT; level++) {
                read_of(net, id, (enum rpc_level)level);
            }
            peers_fetch_entry(net->nodes[id].node, node_group(net->nodes[id].node, 1),
                              1, 0); /* As if it was damaged. */
            assert_int_equal(net_put(net, id, "a", "1"), 0);
        }
    }
    assert_true((w.kinds & 1u << PEER_FORWARD) != 0);
    assert_true((w.kinds & 1u << PEER_QUORUM_ASK) != 0);
    assert_true((w.kinds & 1u << PEER_FETCH_ENTRY_REPLY) != 0);
    rpc_decoder_close(&w.decoder);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_figure_follows_from_what_happened),
        cmocka_unit_test(figures_of_links_are_those_of_the_wire),
        cmocka_unit_test(counts_by_method_and_outcome),
        cmocka_unit_test(groups_have_their_figures),
        cmocka_unit_test(scrapes_alone_keep_the_spare_nodes_up_to_date),
        cmocka_unit_test(a_write_counts_once_in_each_stage),
        cmocka_unit_test(follows_the_text_format),
        cmocka_unit_test(every_family_is_listed),
        cmocka_unit_test(buckets_add_up),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/metrics", tests, NULL, NULL);
}
