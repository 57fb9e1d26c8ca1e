/* tests/client/test_kvctl_rescue_decide.c - which groups are rescued, and from what.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "client/kvctl/cluster/rescue.h"

enum {
    NODES_MAX = 8,
    GROUP = 1, /* The one that tests look at; `meta` is on all nodes. */
};

/* Reports of nodes 1, 2, ... Replicas have ten more than their nodes' numbers. */
struct world {
    uint32_t count;
    struct rescue_node nodes[NODES_MAX];
    struct rescue_replica replicas[2 * NODES_MAX];
    uint32_t replicas_count;
    struct rescue_log logs[NODES_MAX][2];
    struct rescue_report reports[NODES_MAX];
    struct rescue_group groups[2 * NODES_MAX];
    struct rescue_plan plan;
    char why[RESCUE_WHY_BYTES];
};

/* `nodes` nodes, the first `members` of which have and vote in the group. */
static struct world *world(uint32_t nodes, uint32_t members)
{
    static struct world w;

    w = (struct world){.count = nodes, .plan = {.groups = w.groups}};
    for (uint32_t group = 0; group <= GROUP; group++) {
        for (uint32_t i = 0; i < (group == 0 ? nodes : members); i++) {
            w.replicas[w.replicas_count++] =
                (struct rescue_replica){group, 10 + i + 1, i + 1};
        }
    }
    for (uint32_t i = 0; i < nodes; i++) {
        static const char *const names[] = {"n1", "n2", "n3", "n4",
                                            "n5", "n6", "n7", "n8"};

        w.nodes[i] = (struct rescue_node){i + 1, 100 + i};
        for (uint32_t group = 0; group <= GROUP; group++) {
            struct rescue_log *log = &w.logs[i][group];

            *log = (struct rescue_log){
                .group = group, .term = 5, .end_index = 50, .end_term = 5};
            for (uint32_t v = 0; v < (group == 0 ? nodes : members); v++) {
                log->voters.ids[log->voters.count++] = 10 + v + 1;
            }
        }
        w.reports[i] = (struct rescue_report){.name = names[i],
                                              .cluster = 7,
                                              .self = w.nodes[i],
                                              .epoch = 3,
                                              .nodes = w.nodes,
                                              .nodes_count = nodes,
                                              .replicas = w.replicas,
                                              .replicas_count = w.replicas_count,
                                              .map = "00",
                                              .logs = w.logs[i],
                                              .logs_count = i < members ? 2 : 1};
    }
    return &w;
}

/* Nodes from `left` + 1 on are lost. */
static bool decide(struct world *w, uint32_t left)
{
    uint32_t lost[NODES_MAX];

    for (uint32_t i = left; i < w->count; i++) {
        lost[i - left] = i + 1;
    }
    return rescue_decide(w->reports, left, lost, w->count - left, &w->plan, w->why);
}

/* Collects the group's rows and returns their number. */
static uint32_t rows(const struct world *w, const struct rescue_group **out)
{
    uint32_t count = 0;

    for (uint32_t i = w->plan.groups_count; i-- > 0;) {
        if (w->plan.groups[i].id == GROUP) {
            *out = &w->plan.groups[i];
            count++;
        }
    }
    return count;
}

static const struct rescue_group *row(const struct world *w)
{
    const struct rescue_group *g = NULL;

    assert_int_equal(rows(w, &g), 1);
    return g;
}

static void assert_voters(const struct rescue_group *g, const char *want)
{
    char text[64] = "";

    for (uint32_t i = 0; i < g->voters.count; i++) {
        (void)snprintf(text + strlen(text), sizeof text - strlen(text), "%s%u",
                       i > 0 ? " " : "", g->voters.ids[i]);
    }
    assert_string_equal(text, want);
}

/* ---- groups ---- */

/* The map has one replica of each group, but all five nodes still vote, with W = 5. */
static void plan_may_have_more_rows_than_the_map_has_replicas(void **state)
{
    enum {
        NODES = 5,
        SURVIVORS = 4,
        GROUPS = 3
    };
    struct world *w = world(NODES, NODES);
    struct rescue_log logs[SURVIVORS][1 + GROUPS];

    (void)state;
    for (uint32_t group = 1; group <= GROUPS; group++) {
        w->replicas[NODES + group - 1] = (struct rescue_replica){group, 11, 1};
    }
    for (uint32_t i = 0; i < SURVIVORS; i++) {
        logs[i][0] = w->logs[i][0];
        for (uint32_t group = 1; group <= GROUPS; group++) {
            logs[i][group] = w->logs[i][GROUP];
            logs[i][group].group = group;
            logs[i][group].w = NODES;
        }
        w->reports[i].logs = logs[i];
        w->reports[i].logs_count = 1 + GROUPS;
        w->reports[i].replicas_count = NODES + GROUPS;
    }
    assert_true(decide(w, SURVIVORS));
    assert_int_equal(w->plan.groups_count, 1 + GROUPS * SURVIVORS);
    assert_true(w->plan.groups_count <= rescue_rows_max(w->reports, SURVIVORS));
}

static void most_up_to_date_log_is_chosen(void **state)
{
    struct world *w = world(5, 5);

    (void)state;
    w->logs[0][GROUP].end_index = 90; /* Longer, but of an older term. */
    w->logs[0][GROUP].end_term = 4;
    w->logs[0][GROUP].term = 9;
    w->logs[1][GROUP].end_index = 51;
    assert_true(decide(w, 2));
    assert_int_equal(row(w)->way, RESCUE_CONTINUE);
    assert_int_equal(row(w)->node, 2);
    assert_ptr_equal(row(w)->log, &w->logs[1][GROUP]);
    assert_int_equal(row(w)->term, 10);
    assert_voters(row(w), "11 12");
    assert_false(row(w)->is_whole);
}

static void a_majority_is_left_alone(void **state)
{
    struct world *w = world(5, 3);

    (void)state;
    assert_true(decide(w, 2)); /* But `meta` has lost its own. */
    assert_int_equal(row(w)->way, RESCUE_KEEP);
    assert_int_equal(w->plan.groups[0].way, RESCUE_CONTINUE);
    assert_false(decide(w, 3));
    assert_non_null(strstr(w->why, "every group still has a write quorum"));
}

static void both_halves_of_a_change_need_a_majority(void **state)
{
    struct world *w = world(5, 3);

    (void)state;
    for (uint32_t i = 0; i < 3; i++) {
        w->logs[i][GROUP].voters_old = (struct rescue_voters){3, {11, 14, 15}};
    }
    assert_true(decide(w, 2));
    assert_int_equal(row(w)->way, RESCUE_CONTINUE);
    assert_voters(row(w), "11 12");
}

/* The old voters may have elected another leader, and gone on without the change. */
static void a_change_that_was_begun_may_hide_writes(void **state)
{
    struct world *w = world(3, 3);

    (void)state;
    w->logs[0][GROUP].voters_old = w->logs[0][GROUP].voters;
    w->logs[0][GROUP].voters = (struct rescue_voters){1, {11}};
    assert_true(decide(w, 1));
    assert_int_equal(row(w)->way, RESCUE_CONTINUE);
    assert_false(row(w)->is_whole);
}

/* W = 3 of 3, and one is lost: each write that was acknowledged is on both others. */
static void a_group_that_cannot_write_is_rescued(void **state)
{
    struct world *w = world(3, 3);

    (void)state;
    assert_false(decide(w, 2));
    for (uint32_t i = 0; i < 3; i++) {
        w->logs[i][GROUP].w = 3;
    }
    assert_true(decide(w, 2));
    assert_int_equal(row(w)->way, RESCUE_CONTINUE);
    assert_true(row(w)->is_whole);
    assert_voters(row(w), "11 12");
}

/* Three of the four could elect a leader without the best log: so all go on, and their
 * order stays what it is. */
static void continues_all_logs_if_a_majority_could_skip_the_best(void **state)
{
    struct world *w = world(5, 5);
    const struct rescue_group *g = NULL;
    static const uint64_t ends[] = {52, 50, 53, 50};
    static const uint32_t order[] = {4, 2, 1, 3};

    (void)state;
    for (uint32_t i = 0; i < 5; i++) {
        w->logs[i][GROUP].w = 5;
        w->logs[i][GROUP].end_index = i < 4 ? ends[i] : 0;
    }
    assert_true(decide(w, 4));
    assert_int_equal(rows(w, &g), 4);
    for (uint32_t i = 0; i < 4; i++) {
        assert_int_equal(g[i].node, order[i]);
        assert_int_equal(g[i].term, 6 + i);
        assert_voters(&g[i], "11 12 13 14");
    }
}

/* The replica was replaced since: two that are gone are no majority. */
static void only_replicas_of_the_newest_map_count(void **state)
{
    struct world *w = world(3, 3);
    struct rescue_replica newer[2 * NODES_MAX];

    (void)state;
    memcpy(newer, w->replicas, sizeof newer);
    newer[1].replica = 77; /* Of node 2, in `meta` as in all groups. */
    w->reports[0].replicas = newer;
    w->reports[0].epoch = 4;
    assert_true(decide(w, 2));
    assert_ptr_equal(w->plan.newest, &w->reports[0]);
    assert_int_equal(row(w)->way, RESCUE_CONTINUE);
    assert_int_equal(row(w)->node, 1);
    assert_voters(row(w), "11");
}

/* The map wants the group elsewhere, and the copying had just begun. */
static void a_log_on_a_node_that_the_map_has_unassigned_counts(void **state)
{
    struct world *w = world(4, 3);

    (void)state;
    w->replicas[4].replica = 14; /* Node 4 in place of node 1. */
    w->replicas[4].node = 4;
    w->logs[3][GROUP].end_index = 3;
    w->logs[3][GROUP].voters = (struct rescue_voters){0};
    w->reports[3].logs_count = 2;
    w->reports[1] = w->reports[3]; /* Nodes 1 and 4 are left. */
    w->nodes[1] = (struct rescue_node){4, 103};
    w->nodes[3] = (struct rescue_node){2, 101};
    assert_true(rescue_decide(w->reports, 2, (uint32_t[]){2, 3}, 2, &w->plan, w->why));
    assert_int_equal(row(w)->way, RESCUE_CONTINUE);
    assert_int_equal(row(w)->node, 1);
    /* What was given away is no copy. */
    w->logs[0][GROUP].is_dropped = true;
    assert_true(rescue_decide(w->reports, 2, (uint32_t[]){2, 3}, 2, &w->plan, w->why));
    assert_int_equal(row(w)->node, 4);
}

static void a_learner_with_the_longest_log_becomes_a_voter(void **state)
{
    struct world *w = world(4, 4);

    (void)state;
    for (uint32_t i = 0; i < 4; i++) {
        w->logs[i][GROUP].voters = (struct rescue_voters){3, {12, 13, 14}};
    }
    w->logs[0][GROUP].end_index = 51;
    assert_true(decide(w, 2));
    assert_int_equal(row(w)->node, 1);
    assert_voters(row(w), "11 12");
}

/* A shorter one would contradict what the other node knows to be committed. */
static void group_starts_after_the_longest_removed_log(void **state)
{
    struct world *w = world(3, 3);

    (void)state;
    w->logs[0][GROUP].is_dropped = w->logs[1][GROUP].is_dropped = true;
    w->logs[1][GROUP].end_index = 51;
    assert_true(decide(w, 2));
    assert_int_equal(row(w)->way, RESCUE_RECREATE);
    assert_int_equal(row(w)->node, 2);
}

static void group_without_a_log_starts_empty(void **state)
{
    struct world *w = world(5, 3);

    (void)state;
    for (uint32_t i = 0; i < 2; i++) { /* Those that are left have no replica, */
        w->replicas[5 + i].node = 4 + i;
    }
    w->replicas[7].node = 3;
    w->reports[0].logs_count = w->reports[1].logs_count = 1;
    assert_true(decide(w, 2));
    assert_int_equal(row(w)->way, RESCUE_RECREATE);
    assert_int_equal(row(w)->node, 1);
    w->replicas[7].node = 2; /* or one that has not got anything yet. */
    assert_true(decide(w, 2));
    assert_int_equal(row(w)->node, 2);
    w->reports[0].logs_count = w->reports[1].logs_count = 0;
    assert_false(decide(w, 2));
    assert_non_null(strstr(w->why, "intact copy of group 0"));
}

/* The longer log has a gap that only other nodes can repair. */
static void a_damaged_log_only_follows(void **state)
{
    struct world *w = world(5, 5);

    (void)state;
    w->logs[0][GROUP].end_index = 60;
    w->logs[0][GROUP].is_damaged = true;
    assert_true(decide(w, 2));
    assert_int_equal(row(w)->node, 2);
    assert_voters(row(w), "11 12");
    w->logs[1][GROUP].is_damaged = true;
    assert_false(decide(w, 2));
    assert_non_null(strstr(w->why, "intact copy of group 1"));
    w->logs[2][GROUP].is_damaged = true; /* A majority can repair each other's logs. */
    assert_false(decide(w, 3));
    assert_non_null(strstr(w->why, "every group still has a write quorum"));
}

static void a_replica_without_voters_is_no_write_quorum(void **state)
{
    struct world *w = world(5, 5);

    (void)state;
    for (int i = 0; i < 2; i++) {
        w->logs[i][GROUP].is_damaged = true;
        w->logs[i][GROUP].voters.count = 0;
    }
    assert_false(decide(w, 2));
    assert_non_null(strstr(w->why, "intact copy of group 1"));
}

/* ---- refusals ---- */

static void assert_refused(struct world *w, uint32_t left, const char *why)
{
    assert_false(decide(w, left));
    if (strstr(w->why, why) == NULL) {
        fail_msg("wanted: %s, got: %s", why, w->why);
    }
}

static void reports_must_fit_together(void **state)
{
    static const uint32_t lost[] = {1, 3, 9};
    struct world *w = world(3, 3);

    (void)state;
    assert_false(rescue_decide(w->reports, 1, &lost[1], 1, &w->plan, w->why));
    assert_non_null(strstr(w->why, "node 2 has no report"));
    assert_false(rescue_decide(w->reports, 1, lost, 1, &w->plan, w->why));
    assert_non_null(
        strstr(w->why, "--lost names node 1, but n1 is a report of that node"));
    assert_false(rescue_decide(w->reports, 1, &lost[2], 1, &w->plan, w->why));
    assert_non_null(strstr(w->why, "names node 9, which is not in the cluster"));

    w->reports[1].self.incarnation = 4711;
    assert_refused(w, 2,
                   "n2 is from a data directory of node 2 that has been replaced");
    w->reports[1].self = w->reports[0].self;
    assert_refused(w, 2, "n1 and n2 are both reports of node 1");
    w->reports[1].cluster = 8;
    assert_refused(w, 2, "n1 and n2 are from different clusters");
}

/* ---- after resharding ---- */

/* The group's last cleared handoff is entry 40 of term 4. */
static struct world *resharded_world(uint32_t nodes, uint32_t members)
{
    static const struct rescue_shard shard = {GROUP, 100, {40, 4}};
    struct world *w = world(nodes, members);

    for (uint32_t i = 0; i < nodes; i++) {
        w->reports[i].shards = &shard;
        w->reports[i].shards_count = 1;
        w->reports[i].last_group = 3;
        w->reports[i].is_resharded = true;
    }
    return w;
}

static void a_log_without_the_last_handoff_counts_as_lost(void **state)
{
    static const struct {
        struct rescue_pos end, terms[2];
        bool has_handoff;
    } logs[] = {
        {{40, 4}, {{0}}, true},
        {{39, 4}, {{0}}, false},
        {{50, 3}, {{0}}, false},
        {{50, 5}, {{30, 4}, {41, 5}}, true},
        {{50, 5}, {{30, 4}, {40, 5}}, false}, /* From a leader that never committed. */
        {{50, 5}, {{30, 3}, {45, 5}}, false},
    };

    (void)state;
    for (size_t i = 0; i < sizeof logs / sizeof *logs; i++) {
        struct world *w = resharded_world(3, 3);
        struct rescue_log *log = &w->logs[0][GROUP];

        log->end_index = logs[i].end.index;
        log->end_term = logs[i].end.term;
        memcpy(log->terms, logs[i].terms, sizeof logs[i].terms);
        log->terms_count = logs[i].terms[0].index > 0 ? 2 : 0;
        assert_true(decide(w, 1));
        assert_int_equal(row(w)->way,
                         logs[i].has_handoff ? RESCUE_CONTINUE : RESCUE_RECREATE);
        assert_int_equal(row(w)->node, 1);
        assert_int_equal(rescue_drops(&w->plan, log), !logs[i].has_handoff);
    }
}

static void an_outdated_log_follows_a_current_one_and_keeps_its_rows(void **state)
{
    struct world *w = resharded_world(3, 3);

    (void)state;
    w->logs[1][GROUP].end_index = 39;
    w->logs[1][GROUP].term = 9;
    assert_true(decide(w, 2));
    assert_int_equal(row(w)->way, RESCUE_CONTINUE);
    assert_voters(row(w), "11");
    assert_int_equal(row(w)->term, 10);
    assert_false(row(w)->is_whole || rescue_drops(&w->plan, &w->logs[1][GROUP]));
}

static void revisions_and_group_ids_continue_above_all_reports(void **state)
{
    struct world *w = resharded_world(5, 1);

    (void)state;
    w->logs[0][GROUP].rev = 70;
    w->logs[1][1] = (struct rescue_log){.group = 2, .end_index = 1, .rev = 900};
    w->reports[1].logs_count = 2; /* Of a retired group. */
    assert_true(decide(w, 2));
    assert_true(w->plan.rev_least == 900 + (1 << 21) && w->plan.last_group == 3);
    w->reports[0].is_resharded = false;
    assert_true(decide(w, 2));
    assert_true(w->plan.rev_least == 0 && w->plan.last_group == 0);
    w->logs[1][1].group = 4; /* Only the lost nodes stored the map that added it. */
    assert_true(decide(w, 2));
    assert_true(w->plan.rev_least == 900 + (1 << 21) && w->plan.last_group == 4);
}

static void voters_of_a_new_group_count_without_a_log(void **state)
{
    static const struct rescue_shard shard = {.group = GROUP};
    struct world *w = resharded_world(7, 3);

    (void)state;
    w->reports[1].logs_count = 1;
    assert_true(decide(w, 2));
    assert_int_equal(row(w)->way, RESCUE_CONTINUE);
    w->reports[0].shards = &shard;
    assert_true(decide(w, 2));
    assert_int_equal(row(w)->way, RESCUE_KEEP);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(plan_may_have_more_rows_than_the_map_has_replicas),
        cmocka_unit_test(most_up_to_date_log_is_chosen),
        cmocka_unit_test(a_majority_is_left_alone),
        cmocka_unit_test(both_halves_of_a_change_need_a_majority),
        cmocka_unit_test(a_change_that_was_begun_may_hide_writes),
        cmocka_unit_test(a_group_that_cannot_write_is_rescued),
        cmocka_unit_test(continues_all_logs_if_a_majority_could_skip_the_best),
        cmocka_unit_test(only_replicas_of_the_newest_map_count),
        cmocka_unit_test(a_log_on_a_node_that_the_map_has_unassigned_counts),
        cmocka_unit_test(a_learner_with_the_longest_log_becomes_a_voter),
        cmocka_unit_test(group_starts_after_the_longest_removed_log),
        cmocka_unit_test(group_without_a_log_starts_empty),
        cmocka_unit_test(a_damaged_log_only_follows),
        cmocka_unit_test(a_replica_without_voters_is_no_write_quorum),
        cmocka_unit_test(a_log_without_the_last_handoff_counts_as_lost),
        cmocka_unit_test(an_outdated_log_follows_a_current_one_and_keeps_its_rows),
        cmocka_unit_test(revisions_and_group_ids_continue_above_all_reports),
        cmocka_unit_test(voters_of_a_new_group_count_without_a_log),
        cmocka_unit_test(reports_must_fit_together),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
