/* tests/server/test_condition.c - sick nodes, and the table "States and signals" of
 * docs/monitoring-reference.md, which supplies the expected values. Its life-cycle
 * states are tested in tests/e2e/356_life_cycle.sh.
 * Tier: ci */
#include <jansson.h>
#include <stdlib.h>

#include "rpc/admin/diagnostics.h"
#include "server/admin/admin.h"
#include "tests/lib/node_admin_fixture.h"

enum {
    SICK = 3, /* The affected node. */
    TEXT_BYTES = 1 << 20,
};

static struct env_ops sick_ops;

static struct net *cluster(void)
{
    struct net *net = cluster_new(3, 3, 3);

    net_run_ms(net, 20000); /* Leaders are balanced, and rows are checkpointed. */
    sick_ops = *net->nodes[SICK].env.ops;
    net->nodes[SICK].env.ops = &sick_ops;
    return net;
}

/* Writes each key through node 1. Returns the number of writes that fail. */
static uint32_t failed_puts(struct net *net)
{
    uint32_t failed = 0;

    for (uint32_t i = 0; i < KEYS; i++) {
        char key[16];

        snprintf(key, sizeof key, "k%u", i);
        failed += net_put(net, 1, key, key) != 0;
    }
    return failed;
}

static uint32_t groups_led_by(struct net *net, uint32_t node)
{
    uint32_t count = 0;

    for (uint32_t group = 0; group <= GROUPS; group++) {
        count += net_leader(net, group) == node;
    }
    return count;
}

/* ---- states ---- */

static void one_down(struct net *net)
{
    net_kill(net, SICK);
}

static void two_down(struct net *net)
{
    net_kill(net, 2);
    net_kill(net, SICK);
}

static void one_down_of_w(struct net *net)
{
    struct rpc_request q = admin_request(RPC_CLUSTER_SET_W, 1, 0);

    q.w = 3;
    assert_reply(net, q, 0, "");
    net_kill(net, SICK);
}

static void one_full(struct net *net)
{
    mem_store_full(net->nodes[SICK].store, true);
}

static void two_full(struct net *net)
{
    mem_store_full(net->nodes[2].store, true);
    one_full(net);
}

static void one_hung(struct net *net)
{
    net_hang(net, SICK, true);
}

static void damage(struct net *net, uint32_t node)
{
    group_on_damage(node_group(net->nodes[node].node, 1),
                    &(struct store_damage){.group = 1, .in_state = true});
    node_group_touch(net->nodes[node].node, 1);
}

static void one_damaged(struct net *net)
{
    damage(net, SICK);
}

static void all_damaged(struct net *net)
{
    for (uint32_t node = 1; node <= 3; node++) {
        damage(net, node);
    }
}

static void copied(struct net *net)
{
    struct mem_image *image;

    /* Only the others detect a reverted snapshot, so the node is running by then. */
    image = mem_store_image(net->nodes[SICK].store);
    net_kill(net, SICK);
    assert_int_equal(net_start(net, SICK), 0);
    net_run_ms(net, 3000);
    two_down(net);
    mem_store_put_back(net->nodes[SICK].store, image, true);
    mem_image_free(image);
    assert_int_equal(net_start(net, SICK), 0);
}

static void twin(struct net *net)
{
    twin_connect(net, SICK, 1);
}

static void closed(struct net *net)
{
    struct rpc_request q = admin_request(RPC_CLUSTER_CLOSE, 0, 0);

    q.value = kv_bytes_str("");
    assert_reply(net, q, 0, "closed");
}

static bool stale_tls(struct env *e, struct env_tls *out)
{
    (void)e;
    *out = (struct env_tls){.own.until_ms = UINT64_MAX / 2,
                            .authority_until_ms = UINT64_MAX / 2,
                            .is_stale = true};
    return true;
}

static void rejected(struct net *net)
{
    (void)net;
    sick_ops.tls = stale_tls;
}

static void slow_machine(struct env *e, struct diag *out)
{
    (void)e;
    out->lookup_ms = 2000;
}

static void slow_lookups(struct net *net)
{
    (void)net;
    sick_ops.machine = slow_machine;
}

static void restart(struct net *net, uint32_t node)
{
    net_kill(net, node);
    assert_int_equal(net_start(net, node), 0);
    net_run_ms(net, 3000);
}

static void crowd(struct net *net, uint32_t node, uint32_t limit, uint32_t clients)
{
    net->nodes[node].config.max_connections = limit;
    restart(net, node);
    for (uint32_t i = 0; i < clients; i++) {
        assert_non_null(net_connect(net, node));
    }
}

static void one_crowded(struct net *net)
{
    crowd(net, SICK, 20, 17);
}

static void all_crowded(struct net *net)
{
    for (uint32_t node = 1; node <= 3; node++) {
        crowd(net, node, 20, 15);
    }
}

static void isolated(struct net *net)
{
    net_isolate(net, SICK, true);
}

static void all_isolated(struct net *net)
{
    isolated(net);
    net_cut(net, 1, 2, true);
}

static void tunnels_allow(struct net *net)
{
    for (uint32_t node = 1; node <= 3; node++) {
        net->nodes[node].config.disable_indirect_links = false;
        restart(net, node);
    }
}

static void bridged(struct net *net)
{
    tunnels_allow(net);
    net_cut(net, 1, SICK, true);
}

static void one_way(struct net *net)
{
    tunnels_allow(net);
    node_partition_set(net->nodes[SICK].node, &(struct node_partition){{1}, 1});
}

static void distant(struct net *net)
{
    tunnels_allow(net);
    net->nodes[SICK].far_us = 400 * 1000;
}

/* ---- remedies ---- */

static void bring_near(struct net *net)
{
    net_kill(net, SICK); /* On an open link, a shorter delay would reorder frames. */
    net_run_ms(net, 1000);
    net->nodes[SICK].far_us = 0;
    assert_int_equal(net_start(net, SICK), 0);
}

static void reconnect(struct net *net)
{
    net_isolate(net, SICK, false);
    net_cut(net, 1, 2, false);
    node_partition_set(net->nodes[SICK].node, &(struct node_partition){0});
}

static void start_all(struct net *net)
{
    for (uint32_t node = 1; node <= 3; node++) {
        assert_true(net->nodes[node].up || net_start(net, node) == 0);
    }
}

static void mend_machines(struct net *net)
{
    mem_store_full(net->nodes[2].store, false);
    mem_store_full(net->nodes[SICK].store, false);
    net_hang(net, SICK, false);
    sick_ops = *net->nodes[1].env.ops;
}

static void restart_plain(struct net *net)
{
    restart(net, SICK);
}

static void stop_twin(struct net *net)
{
    (void)net; /* It dials no more. */
}

static void raise_limits(struct net *net)
{
    for (uint32_t node = 1; node <= 3; node++) {
        crowd(net, node, 40, 17);
    }
}

/* ---- signals ---- */

static const char *page(struct net *net, uint32_t node, const char *path,
                        int *out_status)
{
    static char text[TEXT_BYTES];
    const char *type;
    struct buf b;

    for (uint64_t ms = 0; ms <= 1200; ms += 1200) { /* The first starts a collection. */
        net_run_ms(net, ms);
        buf_init(&b, sizeof text - 1);
        *out_status = admin_get(net->nodes[node].node, path, "", &b, &type);
        snprintf(text, sizeof text, "%.*s", (int)b.len,
                 b.len > 0 ? (char *)b.data : "");
        buf_close(&b);
    }
    return text;
}

static bool has_finding(struct net *net, const char *id)
{
    int status;
    json_t *report = json_loads(page(net, 1, "/v1/cluster", &status), 0, NULL);
    const json_t *findings = json_object_get(report, "findings");
    bool has = false;

    assert_non_null(findings);
    for (size_t i = 0; i < json_array_size(findings); i++) {
        const char *name, *severity;

        assert_int_equal(json_unpack(json_array_get(findings, i), "{s:s,s:s}", "id",
                                     &name, "severity", &severity),
                         0);
        has = has || (strcmp(name, id) == 0 &&
                      (strcmp(severity, "warn") == 0 || strcmp(severity, "bad") == 0));
    }
    json_decref(report);
    return has;
}

static bool has_metric(struct net *net, uint32_t node, const char *name,
                       const char *value)
{
    char head[64], got[32];
    const char *line;
    int status;

    snprintf(head, sizeof head, "\n%s", name);
    line = strstr(page(net, node, "/metrics", &status), head);
    if (line != NULL && strcmp(name, "kvd_peer_impaired") == 0) {
        line = strstr(line + 1, head); /* The second peer is the affected node. */
    }
    return line != NULL && sscanf(line, "%*s %31s", got) == 1 &&
           strcmp(got, value) == 0;
}

/* Returns the text of a file from `start` on, valid until the next call. */
static char *text_from(const char *path, const char *start)
{
    static char text[TEXT_BYTES];
    FILE *file = fopen(path, "re");
    char *at;

    assert_non_null(file);
    text[fread(text, 1, sizeof text - 1, file)] = '\0';
    assert_int_equal(fclose(file), 0);
    at = strstr(text, start);
    if (at == NULL) {
        fail_msg("%s lacks %s", path, start);
        abort();
    }
    return at;
}

static const struct state_row {
    const char *name;
    void (*enter)(struct net *net);
    const char *advice; /* Words of the report's remedy, which `follow` carries out. */
    void (*follow)(struct net *net); /* NULL for a restore, which needs kvctl. */
} states[] = {
    {"One node is down", one_down, "start kvd on node3", start_all},
    {"Two nodes are down", two_down, "start the nodes that are down", start_all},
    {"One node is down, with W = 3", one_down_of_w, "start kvd on node3", start_all},
    {"One node is cut off from both others", isolated, "check the network", reconnect},
    {"All nodes are cut off from each other", all_isolated, "check the network first",
     reconnect},
    {"One link is broken", bridged, "check the network", reconnect},
    {"One link is broken in one direction", one_way, "make heal", reconnect},
    {"One node has a round trip of 800 ms", distant, "check the network of node3",
     bring_near},
    {"One disk is full", one_full, "delete keys", mend_machines},
    {"Two disks are full", two_full, "delete keys", mend_machines},
    {"One disk is hung", one_hung, "recovers when its disk does", mend_machines},
    {"A replica was damaged and repaired", one_damaged, "then restart it",
     restart_plain},
    {"All replicas of a group are damaged", all_damaged, "kvctl help restore", NULL},
    {"A reverted node was detected, and another is down", copied,
     "start all other nodes", start_all},
    {"A twin is refused", twin, "stop the process", stop_twin},
    {"A restore has not completed", closed, "kvctl restore FILE", NULL},
    {"New certificate files were rejected", rejected, "copy tls.crt", mend_machines},
    {"Name lookups are slow", slow_lookups, "check the name servers", mend_machines},
    {"17 of a node's 20 connections are in use", one_crowded, "raise --max-connections",
     raise_limits},
    {"15 of 20 connections are in use on each node", all_crowded,
     "raise --max-connections", raise_limits},
};

#define assert_signal(holds, signal)                         \
    do {                                                     \
        if (!(holds)) {                                      \
            fail_msg("%s: wrong for %s", row->name, signal); \
        }                                                    \
    } while (0)

static void signals_check(const struct state_row *row)
{
    char head[80], writes[16], ready[8], finding[32], metric[48], value[8], alert[48];
    uint32_t at = row->enter == twin || row->enter == distant ? 1 : SICK;
    struct net *net = cluster();
    char *rule;
    int status;

    snprintf(head, sizeof head, "| %s |", row->name);
    assert_int_equal(
        sscanf(text_from("docs/monitoring-reference.md", head) + strlen(head),
               "%15s | %7s | `%31[^`]` | `%47[^`]` %7s | %47s", writes, ready, finding,
               metric, value, alert),
        6);
    assert_signal(!has_finding(net, finding), "the finding beforehand");
    assert_signal(!has_metric(net, at, metric, value), "the metric beforehand");
    row->enter(net);
    (void)failed_puts(net); /* A disk's fault shows when it is used. */
    net_run_ms(net, 22000); /* Metrics use a report that is up to 15 s old. */
    assert_signal((failed_puts(net) == 0) == (strcmp(writes, "succeed") == 0),
                  "writes");
    if (row->enter == twin) {
        twin(net); /* It keeps dialing. */
    }
    assert_signal(has_finding(net, finding), "the finding");
    if (net->nodes[SICK].up) {
        (void)page(net, SICK, "/readyz", &status);
        assert_signal(status == strtol(ready, NULL, 10), "/readyz");
    } else {
        assert_string_equal(ready, "none");
    }
    assert_signal(has_metric(net, net->nodes[at].up ? at : 1, metric, value),
                  "the metric");
    snprintf(head, sizeof head, "- alert: %s\n", alert);
    rule = text_from("ops/alerts.yml", head);
    assert_signal(strstr(rule, metric) != NULL &&
                      strstr(rule, metric) < strstr(rule, "labels:"),
                  "the alert");
    assert_signal(strstr(page(net, 1, "/v1/cluster", &status), row->advice) != NULL,
                  "the advice");
    if (row->follow != NULL) {
        row->follow(net);
        net_run_ms(net, 22000);
        assert_signal(failed_puts(net) == 0, "writes afterwards");
        assert_signal(!has_finding(net, finding), "the finding afterwards");
    }
    net_free(net);
}

static void each_state_shows_in_its_signals(void **state)
{
    const char *line = text_from("docs/monitoring-reference.md", "| State | Writes |");
    size_t lines = 0;

    (void)state;
    for (; *line == '|'; line = strchr(line, '\n') + 1) {
        lines++;
    }
    assert_int_equal(lines - 2, KV_ARRAY_COUNT(states));
    for (size_t i = 0; i < KV_ARRAY_COUNT(states); i++) {
        signals_check(&states[i]);
    }
}

/* ---- leadership ---- */

static void a_leader_logs_once_why_it_stepped_down(void **state)
{
    static const struct {
        void (*enter)(struct net *net);
        const char *line;
    } rows[] = {
        {isolated, "stepped_down=yes why=\"no majority has answered"},
        {one_full, "stepped_down=yes why=\"it has transferred"},
        {all_damaged, "stepped_down=yes why=\"its replica is damaged"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct net *net = cluster();
        uint32_t led = rows[i].enter == all_damaged ? 1 : groups_led_by(net, SICK);
        uint32_t before = net_lines(net, rows[i].line);

        assert_true(led > 0);
        rows[i].enter(net);
        (void)failed_puts(net);
        net_run_ms(net, 2000);
        assert_int_equal(net_lines(net, rows[i].line) - before, led);
        net_free(net);
    }
}

static void a_sick_node_leads_nothing_until_it_recovers(void **state)
{
    (void)state;
    for (int is_hung = 0; is_hung <= 1; is_hung++) {
        struct net *net = cluster();

        assert_true(groups_led_by(net, SICK) > 0);
        (is_hung ? one_hung : one_full)(net);
        assert_in_range(failed_puts(net), 0, is_hung ? 0 : 1);
        for (int i = 0; i < 30; i++) {
            net_run_ms(net, 3000);
            assert_int_equal(groups_led_by(net, SICK), 0);
        }
        assert_int_equal(failed_puts(net), 0);
        mem_store_full(net->nodes[SICK].store, false);
        net_hang(net, SICK, false);
        net_run_ms(net, 60000);
        assert_true(groups_led_by(net, SICK) > 0);
        assert_keys(net);
        net_free(net);
    }
}

static void without_space_on_w_voters_any_leader_refuses_at_once(void **state)
{
    struct net *net = cluster();
    struct rpc_request del;
    struct net_answer a;
    uint64_t begin_us;

    (void)state;
    two_full(net);
    (void)failed_puts(net);
    net_run_ms(net, 3000);
    assert_true(groups_led_by(net, 1) > 0 && groups_led_by(net, SICK) > 0);
    begin_us = net->now_us;
    for (uint32_t i = 0; i < KEYS; i++) {
        char key[16];

        snprintf(key, sizeof key, "k%u", i);
        assert_int_equal(net_put(net, 1, key, key), KV_ENOSPACE);
    }
    assert_true(net->now_us - begin_us < 1000000);
    rpc_request_init(&del, RPC_KV_DEL, 0);
    del.key = kv_bytes_str("absent");
    assert_int_equal(net_call_once(net, SICK, &del, &a), 0);
    net_free(net);
}

static void a_restarted_full_node_is_ready(void **state)
{
    struct net *net = cluster();
    int status;

    (void)state;
    net_kill(net, SICK);
    net_run_ms(net, 2000);
    assert_int_equal(failed_puts(net), 0);
    assert_int_equal(net_start(net, SICK), 0);
    mem_store_full_to_the_brim(net->nodes[SICK].store);
    (void)page(net, SICK, "/readyz", &status);
    assert_false(net->nodes[SICK].node->has_caught_up);
    assert_int_equal(status, 200);
    net_free(net);
}

/* Sends a put every 700 ms for a minute, and returns the sum of all groups' terms. */
static raft_term terms_after_load(struct net *net)
{
    struct net_client *client = net_connect(net, 1);
    raft_term terms = 0;

    for (uint32_t ms = 0; ms < 60000; ms += 700) {
        struct rpc_request q;

        net_request_of(&q, RPC_KV_PUT);
        (void)net_ask(net, client, &q);
        net_run_ms(net, 700);
    }
    net_disconnect(net, client);
    for (group_id id = 0; id <= GROUPS; id++) {
        struct raft_status status;

        group_raft_status(node_group(net->nodes[1].node, id), &status);
        terms += status.term;
    }
    return terms;
}

static void leaders_stay_on_slow_disks_but_leave_a_hung_one(void **state)
{
    struct net *net = cluster();
    raft_term terms;

    (void)state;
    terms = terms_after_load(net);
    net->disk_us = 2500 * 1000;
    assert_int_equal(terms_after_load(net), terms);
    assert_int_equal(groups_led_by(net, 0), 0);
    assert_true(groups_led_by(net, SICK) > 0);
    one_hung(net);
    (void)terms_after_load(net);
    assert_int_equal(groups_led_by(net, 1) + groups_led_by(net, 2), GROUPS + 1);
    net->disk_us = 300;
    net_hang(net, SICK, false);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_state_shows_in_its_signals),
        cmocka_unit_test(a_leader_logs_once_why_it_stepped_down),
        cmocka_unit_test(a_sick_node_leads_nothing_until_it_recovers),
        cmocka_unit_test(without_space_on_w_voters_any_leader_refuses_at_once),
        cmocka_unit_test(a_restarted_full_node_is_ready),
        cmocka_unit_test(leaders_stay_on_slow_disks_but_leave_a_hung_one),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/condition", tests, NULL, NULL);
}
