/* tests/server/admin/test_banner.c - what a node says of itself at start and later. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "server/admin/banner.h"
#include "server/admin/readiness.h"
#include "server/group/group.h"
#include "server/node_parts.h"

/* Stubs instead of server/group/group.c and server/admin/readiness.c. */
struct group {
    bool led_here;
};

static const char *awaited;

bool group_is_leader(const struct group *g)
{
    return g->led_here;
}

bool readiness_get(const struct node *n, struct readiness *out)
{
    (void)n;
    (void)out;
    return awaited[0] == '\0';
}

const char *readiness_awaited(const struct readiness *r)
{
    (void)r;
    return awaited;
}

static struct node node;
static struct config config;
static struct group groups[4];
static struct group *table[8];
static char text[2048];

static int setup(void **state)
{
    (void)state;
    memset(&node, 0, sizeof node);
    awaited = "for the cluster map";
    memset(&config, 0, sizeof config);
    memset(groups, 0, sizeof groups);
    memset(table, 0, sizeof table);
    node.config.id = 1;
    node.config.nodes_count = 3;
    node.config.groups = 8;
    node.config.replicas = 3;
    node.groups = table;
    node.groups_cap = 8;
    snprintf(config.data_dir, sizeof config.data_dir, "cluster/n1");
    snprintf(config.listen.host, sizeof config.listen.host, "127.0.0.1");
    snprintf(config.peer.host, sizeof config.peer.host, "127.0.0.1");
    snprintf(config.http.host, sizeof config.http.host, "127.0.0.1");
    config.listen.port = 7410;
    config.peer.port = 7411;
    config.http.port = 7412;
    return 0;
}

static void a_forming_node_says_what_it_waits_for(void **state)
{
    (void)state;
    awaited = "node 2; start kvd --id 2";
    banner_start(&config, &node, text, sizeof text);
    assert_string_equal(text, "kvd " KV_VERSION_STRING "\n"
                              "  node      1 of 3\n"
                              "  data      cluster/n1 (start 0)\n"
                              "  clients   127.0.0.1:7410\n"
                              "  peers     127.0.0.1:7411\n"
                              "  http      http://127.0.0.1:7412/readyz?verbose\n"
                              "  cluster   not bootstrapped yet\n"
                              "  groups    8, 3 replicas each\n"
                              "  node=1 waiting: node 2; start kvd --id 2\n");
}

static void without_the_flag_replicas_come_from_the_map(void **state)
{
    (void)state;
    node.config.auto_replicas = true;
    node.config.nodes_count = 5;
    banner_start(&config, &node, text, sizeof text);
    assert_non_null(strstr(text, "8, 5 replicas each if the cluster is new\n"));
    node.identity.cluster = 0xabc;
    banner_start(&config, &node, text, sizeof text);
    assert_null(strstr(text, "replicas each"));
    node.map_known = true;
    node.map.copies = 3;
    banner_start(&config, &node, text, sizeof text);
    assert_non_null(strstr(text, ", 3 replicas each\n"));
}

static void one_that_joins_does_not_count_the_nodes(void **state)
{
    (void)state;
    node.config.join = 1;
    banner_start(&config, &node, text, sizeof text);
    assert_non_null(strstr(text, "  node      1\n"));
}

static void a_formed_one_names_its_cluster_and_zone_and_danger(void **state)
{
    (void)state;
    node.identity.cluster = 0xabc;
    node.identity.boots = 7;
    snprintf(config.node.zone, sizeof config.node.zone, "east");
    snprintf(config.listen.host, sizeof config.listen.host, "::");
    config.insecure = true;
    banner_start(&config, &node, text, sizeof text);
    assert_string_equal(text, "kvd " KV_VERSION_STRING "\n"
                              "  node      1, zone east\n"
                              "  data      cluster/n1 (start 7)\n"
                              "  clients   [::]:7410\n"
                              "  peers     127.0.0.1:7411\n"
                              "  http      http://127.0.0.1:7412/readyz?verbose\n"
                              "  cluster   0000000000000abc\n"
                              "  groups    8, 3 replicas each\n"
                              "  INSECURE: no TLS, no authentication; "
                              "node=1 waiting: for the cluster map\n");
}

static void a_ready_node_counts_its_data_groups(void **state)
{
    struct banner_state s;

    (void)state;
    for (int i = 0; i < 4; i++) {
        groups[i].led_here = i % 2 == 0;
        table[i] = &groups[i];
    }
    awaited = "";
    banner_state_get(&node, &s);
    assert_true(s.ready);
    banner_status(&node, &s, text, sizeof text);
    assert_string_equal(
        text, "node=1 ready: leads 1 of 8 groups, hosts 3; cluster=0000000000000000");
}

static void a_small_buffer_is_not_overrun(void **state)
{
    char small[40];

    (void)state;
    assert_int_equal(banner_start(&config, &node, small, sizeof small), 39);
    assert_int_equal(strlen(small), 39);
}

static bool certificate(struct env *e, struct env_tls *out)
{
    (void)e;
    *out = (struct env_tls){
        .own = {
            .kind = TLS_NODE, .cluster = "prod", .node = 1, .until_ms = 1700006399999}};
    return true;
}

static void one_with_tls_names_its_certificate(void **state)
{
    static const struct env_ops ops = {.tls = certificate};
    static struct env env = {&ops};

    (void)state;
    node.env = &env;
    config.insecure = true;
    snprintf(config.tls_dir, sizeof config.tls_dir, "t");
    banner_start(&config, &node, text, sizeof text);
    assert_string_equal(
        strstr(text, "  http "),
        "  http      https://127.0.0.1:7412/readyz?verbose\n"
        "  tls       t: kvd://prod/node/1, expires 2023-11-14\n"
        "  cluster   not bootstrapped yet\n"
        "  groups    8, 3 replicas each\n"
        "  INSECURE: TLS and authentication are optional; node=1 waiting: for the "
        "cluster map\n");
}

static void the_map_says_how_many_groups_and_nodes_there_are(void **state)
{
    struct banner_state s;

    (void)state;
    node.map.groups_count = 1;
    node.map.nodes_count = 5;
    table[0] = &groups[0];
    table[7] = &groups[1];
    banner_state_get(&node, &s);
    assert_true(s.groups == 1 && s.nodes == 0 && s.hosted == 1);
    node.map_known = true;
    banner_state_get(&node, &s);
    assert_int_equal(s.nodes, 5);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(a_forming_node_says_what_it_waits_for, setup),
        cmocka_unit_test_setup(without_the_flag_replicas_come_from_the_map, setup),
        cmocka_unit_test_setup(one_that_joins_does_not_count_the_nodes, setup),
        cmocka_unit_test_setup(a_formed_one_names_its_cluster_and_zone_and_danger,
                               setup),
        cmocka_unit_test_setup(a_ready_node_counts_its_data_groups, setup),
        cmocka_unit_test_setup(a_small_buffer_is_not_overrun, setup),
        cmocka_unit_test_setup(one_with_tls_names_its_certificate, setup),
        cmocka_unit_test_setup(the_map_says_how_many_groups_and_nodes_there_are, setup),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/banner", tests, NULL, NULL);
}
