/* tests/server/test_node_stop.c - graceful shutdown: leadership transfer and
 * completion. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "server/cluster/colocation.h"
#include "server/cluster/handover.h"
#include "server/condition.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "server/audit/audit.h"
#include "server/node_parts.h"
#include "server/times.h"

/* Stubs for the node's modules. A replica's id is its node's id plus 10. */
struct group {
    group_id id;
    bool leads;
    struct raft_status status;
    struct raft_config config;
};

static struct node node;
static struct group group, *groups[3] = {[2] = &group};
static struct {
    uint32_t down, full, stuck, unsettled, new, requests, handed_to;
    int transfer_rc, halt_code;
    bool has_times, has_audit;
    enum log_level level;
    char line[128];
} world;

bool group_is_leader(const struct group *g)
{
    return g->leads;
}

group_id group_id_get(const struct group *g)
{
    return g->id;
}

const struct raft_config *group_config(const struct group *g)
{
    return &g->config;
}

void group_raft_status(const struct group *g, struct raft_status *out)
{
    *out = g->status;
}

int group_transfer(struct group *g, uint32_t to)
{
    (void)g;
    world.handed_to = to;
    return world.transfer_rc;
}

uint32_t group_tried_successor(const struct group *g, uint64_t within_ms)
{
    (void)g;
    (void)within_ms;
    return 0;
}

uint32_t node_of_replica(const struct node *n, group_id id, raft_id replica)
{
    (void)n;
    assert_int_equal(id, 2);
    return replica - 10;
}

bool peers_is_responsive(const struct node *n, uint32_t id)
{
    (void)n;
    return id != world.down;
}

bool peers_is_stuck(const struct node *n, uint32_t id)
{
    (void)n;
    return id == world.stuck;
}

bool peers_is_settled(const struct node *n, uint32_t id)
{
    (void)n;
    return id != world.unsettled;
}

uint64_t peers_up_since_ms(const struct node *n, uint32_t id)
{
    return n->now_ms - HANDOVER_STABLE_MS + (id == world.new ? 1 : 0);
}

uint32_t colocation_node(const struct node *n, uint32_t except)
{
    (void)n;
    (void)except;
    return 0;
}

enum condition_fitness condition_fitness(const struct node *n, uint32_t id)
{
    return id == world.full || peers_is_stuck(n, id) ? CONDITION_BAD_DISK
                                                     : CONDITION_FIT;
}

uint32_t request_pool_count(const struct request_pool *p)
{
    (void)p;
    return world.requests;
}

bool times_are_saved(const struct node *n)
{
    (void)n;
    return !world.has_times;
}

bool audit_is_drained(const struct node *n)
{
    (void)n;
    return !world.has_audit;
}

static void on_log(struct env *e, enum log_level level, const char *line)
{
    (void)e;
    world.level = level;
    snprintf(world.line, sizeof world.line, "%s", line);
}

static void on_halt(struct env *e, int code, const char *why)
{
    world.halt_code = code;
    on_log(e, LOG_ERROR, why);
}

/* Node 5 leads. Among the voters, 4 has the longest log, then 1 and 3. Node 6 does not
 * vote, and no node hosts replica 10. */
static int setup(void **state)
{
    static const struct env_ops ops = {.log = on_log, .halt = on_halt};
    static struct env env = {&ops};

    (void)state;
    memset(&node, 0, sizeof node);
    memset(&world, 0, sizeof world);
    node.magic = NODE_MAGIC;
    node.phase = NODE_RUNNING;
    node.env = &env;
    node.config.id = 5;
    node.now_ms = 1000;
    node.groups = groups;
    node.groups_cap = KV_ARRAY_COUNT(groups);
    group = (struct group){
        .id = 2,
        .leads = true,
        .config = {.voters = {11, 10, 13, 15, 14, 16}, .voters_count = 5},
        .status = {.peers = {{.id = 11},
                             {.id = 15, .match = 9},
                             {.id = 13},
                             {.id = 16, .match = 9},
                             {.id = 10, .match = 9},
                             {.id = 14, .match = 1},
                             {.id = 13, .match = 9}},
                   .peers_count = 6}};
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    return 0;
}

static uint32_t successor(void)
{
    world.handed_to = 0;
    node.touched[0] = 0;
    handover_begin(&node, &group);
    assert_int_equal(node.touched[0], world.handed_to != 0 ? 1 << 2 : 0);
    return world.handed_to;
}

static void hands_over_to_the_most_up_to_date_healthy_voter(void **state)
{
    (void)state;
    assert_int_equal(successor(), 4);
    assert_string_equal(world.line, "group=2 node=5 transfer_to=4 result=begun");
    assert_int_equal(world.level, LOG_DEBUG);
    group.status.transferring = true;
    assert_int_equal(successor(), 0);
    group.status.transferring = group.leads = false;
    assert_int_equal(successor(), 0);
    group.leads = true;
    world.down = 4;
    assert_int_equal(successor(), 1);
    group.status.peers[0].amnesiac = true;
    world.transfer_rc = KV_EBUSY;
    assert_int_equal(successor(), 3);
    assert_string_equal(strstr(world.line, "result=") + 7, kv_err_name(KV_EBUSY));
    group.status.peers[2].in_snapshot = true;
    assert_int_equal(successor(), 0);
}

static void a_steady_voter_comes_first_and_then_the_preferred_one(void **state)
{
    (void)state;
    node.now_ms += HANDOVER_STABLE_MS;
    assert_int_equal(handover_successor(&node, &group, 3), 3);
    world.unsettled = 3;
    assert_int_equal(handover_successor(&node, &group, 3), 4);
    world.new = 4;
    assert_int_equal(handover_successor(&node, &group, 3), 1);
    world.full = 1;
    assert_int_equal(handover_successor(&node, &group, 3), 3);
    assert_int_equal(successor(), 4);
}

static void a_sick_voter_takes_over_last_or_never(void **state)
{
    (void)state;
    world.full = 4;
    assert_int_equal(successor(), 1);
    world.stuck = 1;
    assert_int_equal(successor(), 3);
    group.status.peers[2].active_ms = 1; /* It has answered, and lacks its state. */
    assert_int_equal(successor(), 4);
}

static void handover_starts_at_once_and_is_retried_periodically(void **state)
{
    static const struct {
        uint64_t ms;
        uint32_t to;
    } rows[] = {{0, 4}, {NODE_HAND_OVER_MS - 1, 0}, {1, 4}, {1, 0}};

    (void)state;
    world.requests = 7;
    node.stop_next_ms = UINT64_MAX;
    node_stop(&node);
    assert_string_equal(world.line, "node=5 stop=begin requests=7");
    assert_int_equal(world.level, LOG_INFO);
    groups[0] = &group;
    groups[2] = NULL;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        world.handed_to = 0;
        node.now_ms += rows[i].ms;
        node_stop_tick(&node);
        assert_int_equal(world.handed_to, rows[i].to);
        node_stop(&node); /* A second call changes nothing. */
    }
    assert_false(node_stopped(&node));
    groups[0] = NULL;
    groups[2] = &group;
}

static void a_stop_completes_when_no_handover_or_work_is_left(void **state)
{
    bool *const reasons[] = {&group.leads, &group.status.transferring, &world.has_times,
                             &world.has_audit};

    (void)state;
    group.leads = false;
    assert_false(node_stopped(&node));
    node_stop(&node);
    for (size_t i = 0; i < KV_ARRAY_COUNT(reasons); i++) {
        assert_true(node_stopped(&node));
        *reasons[i] = true;
        assert_false(node_stopped(&node));
        *reasons[i] = false;
    }
    group.leads = true;
    group.status.peers_count = 0;
    assert_true(node_stopped(&node));
    world.requests = 1;
    assert_false(node_stopped(&node));
}

static void a_node_halts_once_and_is_done_then(void **state)
{
    (void)state;
    world.requests = 1;
    node_halt(&node, KV_EIO, "first %d", 1);
    node_halt(&node, KV_ELOST, "second");
    node_stop(&node);
    assert_int_equal(node.phase, NODE_HALTED);
    assert_int_equal(world.halt_code, KV_EIO);
    assert_string_equal(world.line, "first 1");
    assert_true(node_stopped(&node));
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(hands_over_to_the_most_up_to_date_healthy_voter),
        T(a_steady_voter_comes_first_and_then_the_preferred_one),
        T(a_sick_voter_takes_over_last_or_never),
        T(handover_starts_at_once_and_is_retried_periodically),
        T(a_stop_completes_when_no_handover_or_work_is_left),
        T(a_node_halts_once_and_is_done_then),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/node_stop", tests, NULL, NULL);
}
