/* tests/server/cluster/test_leader_cache_rules.c - which leader hints are trusted, and
 * which clients are notified. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "common/base/step_size.h"
#include "rpc/leaders.h"
#include "server/group/group.h"
#include "server/node.h"
#include "server/request/conn.h"
#include "server/request/router.h"
#include "server/cluster/leader_cache.h"

enum {
    CONNS = LEADERS_TURN_CONNS + 3,
};

/* Stubs instead of groups, the router and connections. */
struct group {
    uint32_t leader;
};

static struct node node;
static struct group group, *groups[3] = {[2] = &group};
static struct buf out[CONNS + 2]; /* By connection. */
static uint64_t deaf;             /* This connection is not writable. */
static char routed[32];

uint32_t group_leader_node(const struct group *g)
{
    return g->leader;
}

void router_new_leader(struct node *n, group_id id, uint32_t leader)
{
    (void)n;
    snprintf(routed, sizeof routed, "%u:%u", id, leader);
}

struct buf *conn_notify_begin(struct node *n, uint64_t conn)
{
    (void)n;
    return conn == deaf ? NULL : &out[conn];
}

static int setup(void **state)
{
    (void)state;
    memset(&node, 0, sizeof node);
    node.config.id = 9;
    node.now_ms = 123;
    node.groups = groups;
    node.groups_cap = KV_ARRAY_COUNT(groups);
    deaf = group.leader = 0;
    for (size_t i = 0; i < KV_ARRAY_COUNT(out); i++) {
        buf_init(&out[i], 4096);
    }
    return leader_cache_new(&node, CONNS, &node.leaders);
}

static int teardown(void **state)
{
    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(out); i++) {
        buf_close(&out[i]);
    }
    leader_cache_free(node.leaders);
    return 0;
}

/* Returns a connection's notifications in the next iteration: "group:node@term ". */
static const char *told(uint64_t conn)
{
    static char text[128];
    struct rpc_decoder d;
    struct rpc_list list = {0};

    text[0] = '\0';
    leader_cache_flush(&node);
    assert_int_equal(rpc_decoder_init(&d), 0);
    if (out[conn].len > 0) {
        assert_int_equal(rpc_leaders_decode(&d, buf_bytes(&out[conn]), &list), 0);
        assert_true(list.count > 0);
    }
    for (uint32_t i = 0; i < list.count; i++) {
        size_t len = strlen(text);
        struct rpc_leader l;

        rpc_leader_get(&list, i, &l);
        snprintf(text + len, sizeof text - len, "%u:%u@%u ", l.group, l.node,
                 (unsigned)l.term);
    }
    rpc_decoder_close(&d);
    buf_reset(&out[conn]);
    return text;
}

static void a_hint_counts_only_if_its_source_can_know(void **state)
{
    /* s: seen by the local replica; h: reported by `from`; m: not found at `from`. */
    static const struct {
        char how;
        uint32_t from, leader, term, found;
        const char *routed, *told;
    } rows[] = {
        {'h', 4, 3, 5, 3, "1:3", "1:3@5 "}, /* Nothing was known. */
        {'h', 3, 3, 5, 3, "", ""},          {'h', 4, 2, 6, 3, "", ""},
        {'h', 3, 0, 5, 3, "", ""},          {'h', 2, 2, 4, 3, "", ""},
        {'h', 3, 2, 6, 2, "1:2", "1:2@6 "}, /* Reported by the old leader. */
        {'h', 2, 0, 9, 0, "1:0", ""},       {'h', 2, 2, 6, 2, "1:2", "1:2@6 "},
        {'m', 3, 0, 0, 2, "", ""},          {'m', 2, 2, 0, 0, "", ""},
        {'m', 2, 4, 0, 4, "", ""},          {'h', 4, 4, 7, 4, "", "1:4@7 "},
        {'s', 0, 0, 7, 0, "", ""},          {'s', 0, 1, 8, 1, "1:1", "1:1@8 "},
        {'h', 1, 9, 9, 0, "1:9", "1:9@9 "}, /* A node knows whether it leads. */
    };

    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    leader_cache_subscribe(&node, 1);
    assert_string_equal(told(1), "");
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        routed[0] = '\0';
        if (rows[i].how == 'h') {
            leader_cache_heard(&node, rows[i].from, 1, rows[i].leader, rows[i].term);
        } else if (rows[i].how == 's') {
            leader_cache_seen(&node, 1, rows[i].leader, rows[i].term);
        } else {
            leader_cache_missed(&node, 1, rows[i].from, rows[i].leader);
        }
        assert_int_equal(leader_cache_find(&node, 1), rows[i].found);
        assert_string_equal(routed, rows[i].routed);
        assert_int_equal(leader_cache_deadline_ms(&node),
                         rows[i].told[0] != '\0' ? 123 : UINT64_MAX);
        assert_string_equal(told(1), rows[i].told);
    }
    leader_cache_heard(&node, 3, 2, 3, 1);
    assert_int_equal(leader_cache_find(&node, 2), 3);
    group.leader = 9;
    assert_int_equal(leader_cache_find(&node, 2), 9);
    assert_int_equal(leader_cache_find(&node, KV_GROUPS_MAX), 0);
    step_size_set(0);
}

static void a_blocked_client_gets_missed_hints_later(void **state)
{
    (void)state;
    leader_cache_seen(&node, KV_GROUPS_MAX - 1, 2, 3);
    leader_cache_seen(&node, 0, 4, 5);
    assert_string_equal(told(1), "");
    leader_cache_subscribe(&node, 1);
    assert_string_equal(told(1), "0:4@5 1023:2@3 ");
    leader_cache_subscribe(&node, 1);
    assert_string_equal(told(1), "");
    deaf = 1;
    leader_cache_seen(&node, 1, 6, 7);
    assert_string_equal(told(1), "");
    deaf = 0;
    buf_close(&out[1]);
    buf_init(&out[1], 8);
    buf_append(&out[1], "abc", 3);
    leader_cache_seen(&node, 2, 8, 9);
    leader_cache_flush(&node);
    assert_true(out[1].len == 3 && out[1].error == 0);
    buf_close(&out[1]);
    buf_init(&out[1], 4096);
    leader_cache_seen(&node, 3, 2, 4);
    assert_string_equal(told(1), "1:6@7 2:8@9 3:2@4 ");
    leader_cache_conn_closed(&node, 1);
    leader_cache_seen(&node, 3, 3, 5);
    assert_string_equal(told(1), "");
}

static uint32_t told_count(void)
{
    uint32_t count = 0;

    leader_cache_flush(&node);
    for (size_t i = 0; i < KV_ARRAY_COUNT(out); i++) {
        count += out[i].len > 0;
        buf_reset(&out[i]);
    }
    return count;
}

static void notifications_per_iteration_are_bounded(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    for (uint64_t conn = 1; conn <= CONNS + 1; conn++) { /* One too many. */
        leader_cache_subscribe(&node, conn);
    }
    for (uint32_t term = 1; term <= 2; term++) {
        leader_cache_seen(&node, 1, term, term);
        assert_int_equal(told_count(), LEADERS_TURN_CONNS);
        assert_int_equal(leader_cache_deadline_ms(&node), 123);
        assert_int_equal(told_count(), 3);
        assert_int_equal(leader_cache_deadline_ms(&node), UINT64_MAX);
    }
    /* Connections that are up to date do not count. */
    leader_cache_conn_closed(&node, 1);
    leader_cache_subscribe(&node, 1);
    assert_int_equal(told_count(), 1);
    assert_int_equal(leader_cache_deadline_ms(&node), UINT64_MAX);
    step_size_set(0);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(a_hint_counts_only_if_its_source_can_know),
        T(a_blocked_client_gets_missed_hints_later),
        T(notifications_per_iteration_are_bounded),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/leaders_rules", tests, NULL, NULL);
}
