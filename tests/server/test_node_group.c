/* tests/server/test_node_group.c - which replicas a node opens, and how it schedules
 * them.
 *
 * Groups and the store are stubs. The node has id 2 of 1 to 3; in the map, a replica's
 * id is its node's id plus 10. */
#include "rpc/feature_level.h"
#include "server/cluster/balance.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/reconcile.h"
#include "server/cluster/status_broadcast.h"
#include "server/recovery/rollback_detect.h"
#include "server/group/group.h"
#include "server/history/history_disk.h"
#include "server/peer/peers.h"
#include "server/cluster/replica_gc.h"
#include "server/node_parts.h"
#include "server/request/router.h"
#include "server/cluster/leader_cache.h"
#include "tests/lib/node_trace.h"

enum {
    FAR = 70,
    LAST = KV_GROUPS_MAX - 1,
    MIB = 1024 * 1024,
};

struct group {
    group_id id;
    bool is_busy, is_clean, halts, is_going, has_followed, is_dropped;
    uint32_t requests, watches, leader;
    uint64_t deadline_ms, log_index;
    enum raft_role role;
    int open_error, log_error, state_error;
};

static struct world {
    struct node node;
    struct timers timers;
    struct store store;
    struct group groups[KV_GROUPS_MAX], *open[KV_GROUPS_MAX];
    struct group_options options; /* Of the last one that was opened. */
    raft_id joined_as;
} world;

static struct node *const self = &world.node;
static struct group *const groups = world.groups;

/* ---- stubs ---- */

void node_log(struct node *n, enum log_level level, const char *format, ...)
{
    char line[256];
    va_list args;

    (void)n;
    va_start(args, format);
    (void)vsnprintf(line, sizeof line, format, args);
    va_end(args);
    trace_log(level, line);
}

uint32_t node_position(const struct node *n, uint32_t node)
{
    return node >= 1 && node <= n->config.nodes_count ? node - 1 : UINT32_MAX;
}

raft_id bootstrap_replica(const struct node *n)
{
    (void)n;
    return world.joined_as;
}

int group_open(struct node *n, const struct group_options *o, struct group **out)
{
    (void)n;
    world.options = *o;
    trace("open %u as %u w=%u", o->id, o->self, o->initial.w);
    trace_list("voters", o->initial.voters, o->initial.voters_count);
    if (o->initial.learners_count > 0) {
        trace_list("learners", o->initial.learners, o->initial.learners_count);
    }
    trace("\n");
    *out = &groups[o->id];
    return groups[o->id].open_error;
}

uint64_t group_rev(const struct group *g)
{
    return g->log_index;
}

const struct state_meta *group_state_meta(const struct group *g)
{
    static const struct state_meta meta;

    (void)g;
    return &meta;
}

void history_disk_open(struct history_disk *d, group_id group, struct history_point at)
{
    (void)d, (void)group, (void)at;
}

struct history *group_history(struct group *g)
{
    static struct history history;

    (void)g;
    return &history;
}

uint64_t history_disk_end_ms(const struct history_disk *d, group_id group)
{
    (void)d, (void)group;
    return 0;
}

void group_time_wall_resume(struct group *g, uint64_t wall_ms);
void group_time_wall_resume(struct group *g, uint64_t wall_ms)
{
    (void)g, (void)wall_ms;
    fail();
}

static void does(const struct group *g, const char *what)
{
    trace("%s %u\n", what, g->id);
    self->phase = g->halts ? NODE_HALTED : self->phase;
}

void group_close(struct group *g)
{
    assert_null(node_group(self, g->id));
    does(g, "close");
}

void group_leave(struct group *g)
{
    assert_null(node_group(self, g->id));
    does(g, "leave");
}

void group_flush(struct group *g)
{
    does(g, "flush");
}

void group_tick(struct group *g)
{
    does(g, "tick");
}

void group_expire(struct group *g, uint64_t now_ms)
{
    assert_int_equal(now_ms, self->now_ms);
    does(g, "expire");
}

void group_announce_map(struct group *g)
{
    does(g, "announce");
}

group_id group_id_get(const struct group *g)
{
    return g->id;
}

bool group_is_idle(const struct group *g)
{
    return !g->is_busy;
}

void group_on_timing(struct group *g)
{
    (void)g;
}

void group_on_read_round(struct group *g)
{
    (void)g;
}

bool peers_any_is_near(const struct node *n)
{
    (void)n;
    return false;
}

bool group_is_dirty(const struct group *g)
{
    return !g->is_clean;
}

const char *group_step_down_take(struct group *g)
{
    (void)g;
    return NULL;
}

bool group_is_leader(const struct group *g)
{
    return g->role == RAFT_LEADER;
}

uint32_t group_leader_node(const struct group *g)
{
    return g->leader;
}

uint64_t group_deadline_ms(const struct group *g)
{
    return g->deadline_ms;
}

uint32_t group_requests_count(const struct group *g)
{
    return g->requests;
}

void group_raft_status(const struct group *g, struct raft_status *out)
{
    *out = (struct raft_status){.term = 9, .role = g->role};
}

void leader_cache_seen(struct node *n, group_id group, uint32_t leader, raft_term term)
{
    (void)n;
    trace("seen %u leader=%u term=%llu, ", group, leader, LLU(term));
}

void balance_expect_election(struct node *n)
{
    (void)n;
}

void balance_note(struct node *n, group_id group, bool leads)
{
    (void)n;
    trace("balance %u leads=%d, ", group, leads);
}

void reconcile_leading(struct node *n, group_id group)
{
    (void)n;
    trace("members %u, ", group);
}

void peers_state_changed(struct node *n, group_id group)
{
    (void)n;
    trace("peers %u, ", group);
}

void router_wake(struct node *n, group_id group)
{
    (void)n;
    trace("router %u\n", group);
}

bool reconcile_is_confirmed(const struct node *n, group_id group)
{
    (void)n;
    return groups[group].has_followed;
}

void rollback_detect_review(struct node *n)
{
    (void)n;
}

bool replica_gc_is_deleting(const struct node *n, group_id group)
{
    (void)n;
    return groups[group].is_going;
}

static uint32_t watches_count(const struct node *n, group_id group)
{
    (void)n;
    return groups[group].watches;
}

/* Only node_group_status() calls these three; test_node_status.c tests it. */
const struct raft_config *group_config(const struct group *g)
{
    (void)g;
    KV_UNREACHABLE();
}

uint32_t leader_cache_find(const struct node *n, group_id group)
{
    (void)n, (void)group;
    KV_UNREACHABLE();
}

bool status_broadcast_of_group(const struct node *n, group_id group,
                               struct peer_status_group *out)
{
    (void)n, (void)group, (void)out;
    KV_UNREACHABLE();
}

static int log_load(struct store *s, group_id group, struct log_state *out)
{
    (void)s;
    *out = (struct log_state){.last.pos.index = groups[group].log_index};
    return groups[group].log_error;
}

static int state_load(struct store *s, group_id group, struct state_meta *out)
{
    (void)s;
    *out = (struct state_meta){.rows_count =
                                   groups[group].is_dropped ? STATE_ROWS_DROPPED : 0};
    return groups[group].state_error;
}

/* ---- helpers ---- */

static void nodes_are(uint32_t count)
{
    self->config.nodes_count = self->map.nodes_count = count;
    for (uint32_t i = 0; i < count; i++) {
        self->config.nodes[i].id = i + 1;
        self->map.nodes[i] =
            (struct map_node){.id = i + 1, .meta = 11 + i, .incarnation = 0xd0};
    }
}

/* Nodes are written as their digits. */
static void map_has(group_id id, const char *nodes, const char *bootstrap_nodes)
{
    struct map_group *g = &self->map.groups[self->map.groups_count++];

    *g = (struct map_group){.id = (uint16_t)id, .w = 2};
    for (; *nodes != '\0'; nodes++) {
        uint32_t node = (uint32_t)(*nodes - '0');

        g->replicas[g->replicas_count++] = (struct map_replica){10 + node, node};
    }
    for (; *bootstrap_nodes != '\0'; bootstrap_nodes++) {
        g->bootstrap_nodes[g->bootstrap_nodes_count++] =
            10 + (raft_id)(*bootstrap_nodes - '0');
    }
}

static struct group *holds(group_id id)
{
    self->groups[id] = &groups[id];
    node_group_touch(self, id);
    return &groups[id];
}

static void turn(void)
{
    (void)node_groups_flush(self);
    node_groups_settle(self);
}

static int setup(void **state)
{
    static const struct store_ops ops = {.log_load = log_load,
                                         .state_load = state_load};
    static const struct node_hooks hooks = {.watches_count = watches_count};

    (void)state;
    memset(&world, 0, sizeof world);
    trace_clear();
    world.store.ops = &ops;
    timers_init(&world.timers, KV_GROUPS_MAX);
    for (group_id id = 0; id < KV_GROUPS_MAX; id++) {
        groups[id] = (struct group){.id = id, .deadline_ms = TIMERS_NEVER};
    }
    self->phase = NODE_RUNNING;
    self->config.id = 2;
    self->now_ms = 1000;
    self->hooks = &hooks;
    self->store = &world.store;
    self->timers = &world.timers;
    self->groups = world.open;
    self->groups_cap = KV_GROUPS_MAX;
    self->map_known = true;
    nodes_are(3);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    assert_trace("");
    return 0;
}

/* ---- replica placement ---- */

static void replicas_and_nodes_find_each_other_with_and_without_a_map(void **state)
{
    static const struct {
        bool has_map;
        raft_id joined_as;
        const char *want;
    } rows[] = {
        {false, 0, "on 2 3 0, 0 0 0; of 3 0, 0 0; own 2 0"},
        {false, 44, "on 44 3 0, 0 0 0; of 3 0, 0 0; own 44 0"},
        {true, 44, "on 12 13 0, 0 13 0; of 0 3, 2 3; own 12 12"},
    };

    (void)state;
    map_has(5, "13", "13");
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        self->map_known = rows[i].has_map;
        world.joined_as = rows[i].joined_as;
        trace("on %u %u %u, %u %u %u; ", node_replica_on(self, 0, 2),
              node_replica_on(self, 0, 3), node_replica_on(self, 0, 4),
              node_replica_on(self, 5, 2), node_replica_on(self, 5, 3),
              node_replica_on(self, 6, 3));
        trace("of %u %u, %u %u; own %u %u", node_of_replica(self, 0, 3),
              node_of_replica(self, 0, 13), node_of_replica(self, 5, 12),
              node_of_replica(self, 5, 13), node_own_replica(self, 0),
              node_own_replica(self, 5));
        assert_trace(rows[i].want);
        assert_int_equal(node_replica_on(self, 65536 + 5, 3), 0);
    }
}

static void a_replica_is_unwanted_where_the_map_has_no_place_for_it(void **state)
{
    (void)state;
    map_has(5, "13", "13");
    map_has(6, "12", "12");
    assert_false(node_group_is_unwanted(self, 5));
    holds(0), holds(5), holds(6);
    assert_true(node_group_is_unwanted(self, 5));
    assert_false(node_group_is_unwanted(self, 6));
    nodes_are(16);
    for (uint32_t id = 1; id <= 17; id++) {
        self->config.id = id;
        assert_int_equal(node_is_in_meta(self, id), id <= 15);
        assert_int_equal(node_group_is_unwanted(self, 0), id == 16);
    }
    self->config.id = 16;
    self->map.nodes[15].state = MAP_LEAVING;
    assert_false(node_group_is_unwanted(self, 0));
    self->map_known = false;
    assert_false(node_group_is_unwanted(self, 5));
    assert_true(node_is_in_meta(self, 16));
}

/* ---- opening ---- */

static void meta_begins_with_its_bootstrap_nodes_and_others_need_a_log(void **state)
{
    static const struct {
        uint32_t nodes, id;
        raft_id joined_as;
        uint64_t log_index;
        int log_error;
        const char *want;
    } rows[] = {
        {1, 1, 0, 0, 0, "open 0 as 1 w=0 voters=[1]\n"},
        {6, 6, 0, 0, 0, "open 0 as 6 w=0 voters=[1 2 3 4 5] learners=[6]\n"},
        {16, 16, 0, 0, 0,
         "open 0 as 16 w=0 voters=[1 2 3 4 5] learners=[6 7 8 9 10 11 12 13 14 15 "
         "16]\n"},
        {17, 2, 0, 0, 0,
         "open 0 as 2 w=0 voters=[1 2 3 4 5] learners=[6 7 8 9 10 11 12 13 14 15]\n"},
        {17, 16, 0, 0, 0, ""},
        {17, 16, 0, 1, 0, "open 0 as 16 w=0 voters=[]\n"},
        {3, 2, 3, 0, 0, ""},
        {3, 2, 44, 0, KV_EDAMAGED, "open 0 as 44 w=0 voters=[]\n"},
    };

    (void)state;
    self->map_known = false;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        nodes_are(rows[i].nodes);
        self->config.id = rows[i].id;
        world.joined_as = rows[i].joined_as;
        groups[0].log_index = rows[i].log_index;
        groups[0].log_error = rows[i].log_error;
        self->groups[0] = NULL;
        assert_int_equal(node_groups_open(self, true), 0);
        assert_int_equal(node_meta_open(self), 0);
        assert_trace(rows[i].want);
    }
}

static void a_group_gets_the_settings_of_its_node(void **state)
{
    static const size_t tails[][3] = {
        /* node memory, configured value, memory per group */
        {(size_t)16 * MIB, 0, MIB / 4},
        {(size_t)128 * MIB, 0, MIB},
        {(size_t)16 * MIB, 1, 1},
    };
    const struct group_options *o = &world.options;
    struct node_config *c = &self->config;

    (void)state;
    for (group_id id = 1; id <= 6; id++) {
        map_has(id, "", "");
    }
    map_has(FAR, "321", "24");
    c->groups = 1; /* Memory is divided by the seven groups of the map. */
    c->election_timeout_ms = 21;
    c->heartbeat_ms = 22;
    c->log_window = 23;
    c->log_bytes_max = 24;
    c->delta_bytes_max = 25;
    c->checkpoint_ms_max = 26;
    memset(&c->limits, 3, sizeof c->limits);
    c->limits.raft.window = RAFT_ENTRIES_MAX;
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(tails); i++) {
        c->memory_bytes_max = tails[i][0];
        c->tail_bytes_max = tails[i][1];
        self->groups[FAR] = NULL;
        assert_int_equal(node_group_open(self, FAR), 0);
        assert_trace("open 70 as 12 w=2 voters=[12 14]\n");
        assert_int_equal(o->tail_bytes_max, tails[i][2]);
    }
    trace("%u %u %u %llu %zu %u", o->election_timeout_ms, o->heartbeat_ms,
          o->log_window, LLU(o->log_bytes_max), o->delta_bytes_max,
          o->checkpoint_ms_max);
    assert_trace("21 22 23 24 25 26");
    assert_memory_equal(&o->limits, &c->limits, sizeof c->limits);
    assert_int_equal(self->groups_end, FAR + 1);
    turn();
    assert_trace("flush 70\n");
}

static void replicas_are_opened_that_the_map_wants_or_a_group_may_need(void **state)
{
    (void)state;
    map_has(1, "12", "13");
    map_has(2, "12", "12");
    groups[2].is_going = true;
    map_has(3, "13", "13");
    map_has(4, "13", "21");
    for (group_id id = 5; id <= 9; id++) {
        map_has(id, "13", "13");
        groups[id].log_index = 1;
    }
    groups[6].has_followed = true;
    groups[7].log_error = groups[8].state_error = groups[9].state_error = KV_EDAMAGED;
    groups[8].is_dropped = true;
    assert_int_equal(node_groups_open(self, true), 0);
    assert_trace("open 0 as 12 w=0 voters=[]\nopen 1 as 12 w=0 voters=[]\nannounce 1\n"
                 "open 4 as 12 w=2 voters=[11 12]\nannounce 4\n"
                 "open 5 as 12 w=0 voters=[]\nannounce 5\n"
                 "open 9 as 12 w=0 voters=[]\nannounce 9\n");
    holds(LAST);
    node_groups_close(self);
    assert_trace("close 1023\nclose 9\nclose 5\nclose 4\nclose 1\nclose 0\n");
}

static void opening_ends_at_the_first_group_that_fails(void **state)
{
    (void)state;
    map_has(3, "2", "2");
    map_has(4, "2", "2");
    groups[0].open_error = KV_ENOMEM;
    assert_int_equal(node_groups_open(self, true), KV_ENOMEM);
    assert_trace("open 0 as 12 w=0 voters=[]\n"
                 "error: group=0 node=2 open=failed error=KV_ENOMEM\n");
    holds(0);
    groups[3].open_error = KV_ECORRUPT;
    assert_int_equal(node_groups_open(self, true), KV_ECORRUPT);
    assert_trace("open 3 as 12 w=2 voters=[12]\n"
                 "error: group=3 node=2 open=failed error=KV_ECORRUPT\n");
    assert_null(node_group(self, 3));
}

static void a_replica_leaves_when_idle_and_its_deadlines_with_it(void **state)
{
    struct group *g = holds(FAR);

    (void)state;
    g->deadline_ms = 1500;
    g->requests = 1;
    turn();
    g->is_busy = true;
    assert_false(node_group_leave(self, FAR));
    g->is_busy = false;
    g->watches = 1;
    assert_false(node_group_leave(self, FAR));
    g->watches = 0;
    assert_int_equal(timers_first_ms(self->timers), 1500);
    assert_true(node_group_leave(self, FAR));
    turn();
    assert_trace("flush 70\nbalance 70 leads=0, leave 70\n");
    assert_int_equal(timers_first_ms(self->timers), TIMERS_NEVER);
    assert_int_equal(self->waiting[1], 0);
}

/* ---- changes and scheduling ---- */

static void a_role_change_is_logged_and_notifies_each_module(void **state)
{
    static const struct {
        enum raft_role role;
        uint32_t leader;
        const char *level, *name;
    } rows[] = {
        {RAFT_FOLLOWER, 0, "debug", "follower"},
        {RAFT_PRE_CANDIDATE, 0, "debug", "pre_candidate"},
        {RAFT_CANDIDATE, 0, "info", "candidate"},
        {RAFT_LEADER, 2, "info", "leader"},
        {RAFT_FOLLOWER, 1, "info", "follower"},
    };
    struct group *g = holds(5);

    (void)state;
    turn();
    assert_trace("flush 5\n");
    assert_false(node_leads(self, 6));
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        bool leads = rows[i].role == RAFT_LEADER;
        char want[256];

        g->role = rows[i].role;
        g->leader = rows[i].leader;
        node_group_changed(self, g);
        turn();
        (void)snprintf(want, sizeof want,
                       "%s: group=5 node=2 term=9 became=%s leader=%u\n"
                       "seen 5 leader=%u term=9, balance 5 leads=%d, %speers 5, "
                       "router 5\nflush 5\n",
                       rows[i].level, rows[i].name, g->leader, g->leader, leads,
                       leads ? "members 5, " : "");
        assert_trace(want);
        assert_int_equal(node_leads(self, 5), leads);
    }
}

static void an_iteration_flushes_each_group_once_in_rotating_order(void **state)
{
    (void)state;
    node_group_touch(self, 9);
    assert_false(node_groups_flush(self));
    holds(0), holds(63), holds(64), holds(FAR), holds(LAST);
    node_group_touch(self, 65);
    self->flush_first = 64;
    assert_true(node_groups_flush(self));
    assert_false(node_groups_flush(self));
    assert_trace("flush 64\nflush 70\nflush 1023\nflush 0\nflush 63\n");
    holds(0), holds(63), holds(FAR);
    self->flush_first = 1;
    groups[FAR].is_clean = true;
    groups[FAR].deadline_ms = 1700;
    turn();
    assert_trace("flush 63\nflush 0\n");
    groups[FAR].deadline_ms = 1800; /* Read only after an event. */
    turn();
    assert_int_equal(timers_first_ms(self->timers), 1700);
    holds(0)->halts = true;
    holds(63);
    self->flush_first = 0;
    turn();
    assert_trace("flush 0\n");
}

static void groups_tick_when_due_and_requests_expire_every_20_ms(void **state)
{
    (void)state;
    holds(0)->deadline_ms = holds(1)->deadline_ms = 1010;
    holds(2)->deadline_ms = 1011;
    holds(FAR)->requests = holds(FAR + 1)->requests = holds(3)->requests = 1;
    turn();
    trace_clear();
    timers_set(self->timers, 9, 1005); /* A timer of a closed group. */
    self->now_ms = 1010;
    node_groups_tick(self);
    assert_trace("tick 0\ntick 1\nexpire 3\nexpire 70\nexpire 71\n");
    groups[0].deadline_ms = groups[1].deadline_ms = TIMERS_NEVER;
    groups[FAR].requests = 0;
    turn();
    assert_trace("flush 0\nflush 1\nflush 3\nflush 70\nflush 71\n");
    assert_int_equal(timers_first_ms(self->timers), 1011);
    self->now_ms = 1029;
    node_groups_tick(self);
    assert_trace("tick 2\n");
    self->now_ms = 1030;
    node_groups_tick(self);
    assert_trace("tick 2\nexpire 3\nexpire 71\n");
    timers_set(self->timers, 3, 1030);
    groups[2].halts = true;
    self->now_ms = 1050;
    node_groups_tick(self);
    assert_trace("tick 2\n");
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(replicas_and_nodes_find_each_other_with_and_without_a_map),
        T(a_replica_is_unwanted_where_the_map_has_no_place_for_it),
        T(meta_begins_with_its_bootstrap_nodes_and_others_need_a_log),
        T(a_group_gets_the_settings_of_its_node),
        T(replicas_are_opened_that_the_map_wants_or_a_group_may_need),
        T(opening_ends_at_the_first_group_that_fails),
        T(a_replica_leaves_when_idle_and_its_deadlines_with_it),
        T(a_role_change_is_logged_and_notifies_each_module),
        T(an_iteration_flushes_each_group_once_in_rotating_order),
        T(groups_tick_when_due_and_requests_expire_every_20_ms),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/node_group", tests, NULL, NULL);
}
