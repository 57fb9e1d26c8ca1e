/* tests/server/recovery/test_generation_dry_run.c - the dry run of a command, and its
 * wording, on reports of two histories that share only entry 1. Node 1 advises. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "rpc/admin/diagnostics.h"
#include "server/recovery/generation_advice.h"

/* A node's directory. All its groups have the same log. */
static struct copy {
    enum generation_state state;
    uint64_t last, commit;
    uint64_t history; /* 0 or 1. */
    uint64_t base;    /* Earlier entries are compacted. */
    bool is_absent;
} copies[KV_NODES_MAX];
static struct generation_report reports[KV_NODES_MAX];
static uint32_t nodes_count, groups_count = 1, first_id = 1;
static uint64_t fork_term = 2; /* Of history 1. That of history 0 is 1. */
static struct generation_outcome outcome;

static uint64_t hash_of(const struct copy *c, uint64_t index)
{
    return (2 * index + (index > 1 ? c->history : 0)) << 32;
}

static enum generation_match match(void *ctx, uint32_t group, struct raft_base entry)
{
    const struct copy *c = ctx;

    (void)group;
    if (entry.pos.index > c->last) {
        return GENERATION_MATCH_BEYOND;
    }
    if (entry.pos.index < c->base || entry.hash == 0) {
        return GENERATION_MATCH_UNKNOWN;
    }
    return entry.hash == hash_of(c, entry.pos.index) ? GENERATION_MATCH_SAME
                                                     : GENERATION_MATCH_DIFFERS;
}

static void report_set(uint32_t at)
{
    struct generation_report *r = &reports[at];
    const struct copy *c = &copies[at];
    uint32_t replicas = KV_MIN(nodes_count, 5u);

    r->node = r->incarnation = r->nonce = first_id + at;
    r->known_incarnation = first_id;
    r->epoch = r->is_extended = 1;
    r->state = c->state;
    r->ticket = c->state == GENERATION_RESTORED;
    r->is_suspected = c->state != GENERATION_RUNNING;
    r->members_count = nodes_count;
    r->reached = 0;
    for (uint32_t i = 0; i < nodes_count; i++) {
        r->members[i] = (struct generation_member){first_id + i, first_id + i};
        r->reached |= (uint64_t)!copies[i].is_absent << i;
    }
    r->logs_count = r->details_count = groups_count;
    for (uint32_t id = 0; id < groups_count; id++) {
        uint64_t voters = 0;

        for (uint32_t i = 0; i < replicas; i++) {
            voters |= (uint64_t)1 << (id + i) % nodes_count;
        }
        r->details[id] = (struct generation_detail){hash_of(c, c->commit), 0, voters};
        r->logs[id] = (struct generation_log){.flags = GENERATION_LOG_MAPPED};
        if (id == 0 || (voters >> at & 1) != 0) {
            r->logs[id].last = (struct raft_pos){
                .index = c->last, .term = c->history && c->last > 1 ? fork_term : 1};
            r->logs[id].commit = c->commit;
            r->logs[id].flags |= hash_of(c, c->last) | GENERATION_LOG_VOTES;
        }
    }
}

static struct generation_view view_of(uint32_t at)
{
    struct generation_view view = {.own = &reports[at], .has_waited = true};

    for (uint32_t i = 0; i < nodes_count; i++) {
        if (i != at && !copies[i].is_absent &&
            (copies[at].state != GENERATION_RUNNING ||
             copies[i].state != GENERATION_RUNNING)) {
            view.others[view.count++] = &reports[i];
        }
    }
    return view;
}

/* Builds the reports of the first `count` copies, after the nodes have met. */
static void meet(uint32_t count)
{
    nodes_count = count;
    for (uint32_t i = 0; i < count; i++) {
        report_set(i);
    }
    for (uint32_t i = 0; i < count; i++) {
        struct generation_view view = view_of(i);

        (void)generation_outvote(&view, match, &copies[i], reports[i].logs);
        (void)generation_dry_run_prepare(&view, match, &copies[i], reports[i].logs);
    }
}

#define MEET(...)                                  \
    do {                                           \
        const struct copy given[] = {__VA_ARGS__}; \
                                                   \
        memcpy(copies, given, sizeof given);       \
        meet(KV_ARRAY_COUNT(given));               \
    } while (0)
#define COPY(its_state, index, ...)                                          \
    {                                                                        \
        .state = GENERATION_##its_state, .last = (index), .commit = (index), \
        __VA_ARGS__                                                          \
    }

static const char *advice(void)
{
    static char text[2 * DIAG_WAITING_MAX];
    struct generation_evidence evidence = {view_of(0), match, &copies[0]};
    struct generation_view view = {.own = &reports[0], .has_waited = true};

    for (uint32_t i = 0; i < evidence.view.count; i++) {
        if (generation_has_say(view.own, evidence.view.others[i])) {
            view.others[view.count++] = evidence.view.others[i];
        }
    }
    generation_advice(&evidence, generation_decide(&view), false, text, sizeof text);
    assert_in_range(strlen(text), 1, DIAG_WAITING_MAX);
    return text;
}

static void assert_says(const char *words)
{
    if (strstr(advice(), words) == NULL) {
        fail_msg("\"%s\"", advice());
    }
}

/* Declares all three nodes restored, and returns the copy that they then choose. */
static struct copy chosen_copy(void)
{
    static struct generation founded;
    struct generation_view view;

    copies[2].state = GENERATION_RESTORED;
    meet(3);
    view = view_of(0);
    generation_found(&view, 1, &founded);
    return copies[(uint32_t)founded.starts[0].node - 1];
}

static bool has_entry(const struct copy *in, const struct copy *of, uint64_t index)
{
    return index <= in->last && hash_of(in, index) == hash_of(of, index);
}

static void every_prediction_for_three_logs_comes_true(void **state)
{
    enum {
        COPIES = 2 * 2 * 2 * 3
    };
    uint32_t staying = 0, given_up = 0, undetermined = 0;

    (void)state;
    for (uint32_t all = 0; all < 2 * COPIES * COPIES * COPIES; all++) {
        struct generation_evidence evidence = {.match = match, .ctx = &copies[0]};
        struct copy chosen;

        fork_term = 2 - all % 2;
        for (uint32_t i = 0, n = all / 2; i < 3; i++, n /= COPIES) {
            uint64_t last = 2 + n / 8 % 3, commit = last - n % 2;

            copies[i] = (struct copy){i < 2 ? GENERATION_RESTORED : GENERATION_RUNNING,
                                      last,
                                      commit,
                                      n / 2 % 2,
                                      n / 4 % 2 * commit,
                                      false};
        }
        meet(3);
        evidence.view = view_of(0);
        generation_dry_run(&evidence, GENERATION_COMMAND_RESTORED, &outcome);
        chosen = chosen_copy();
        for (uint32_t i = 0; i < 3; i++) {
            const struct copy *c = &copies[i];

            assert_false(generation_nodes_have(&outcome.staying, i + 1) &&
                         !has_entry(&chosen, c, c->last));
            assert_false(generation_nodes_have(&outcome.given_up, i + 1) &&
                         has_entry(&chosen, c, c->commit));
        }
        assert_int_equal(outcome.staying.count + outcome.given_up.count +
                             outcome.undetermined.count,
                         3);
        staying += outcome.staying.count;
        given_up += outcome.given_up.count;
        undetermined += outcome.undetermined.count;
    }
    print_message("%u stay, %u given up, %u undetermined\n", staying, given_up,
                  undetermined);
    assert_true(given_up > 0 && staying + given_up > undetermined);
}

static void later_data_that_continues_the_copies_stays(void **state)
{
    (void)state;
    MEET(COPY(RESTORED, 3), COPY(RESTORED, 5), COPY(RUNNING, 9));
    assert_string_equal(advice(),
                        "node 3 was not declared restored, and node 3 runs with later "
                        "data; stop node 3, run kvd --restored on its present "
                        "directory, and start it. The writes of nodes 1, 2 and 3 stay");
}

static void nothing_is_promised_for_compacted_entries(void **state)
{
    (void)state;
    MEET(COPY(RESTORED, 3), COPY(RESTORED, 5), COPY(RUNNING, 9, .base = 7));
    assert_says("later data; stop node 3");
    assert_says("For nodes 1 and 2 the result is not determined. The writes of node 3 "
                "stay");
}

static void the_rescue_comes_first_for_an_outvoted_node(void **state)
{
    (void)state;
    MEET(COPY(RESTORED, 3, .history = 1), COPY(RESTORED, 3, .history = 1),
         COPY(RUNNING, 9));
    assert_says("node 3 runs with later data; rescue the cluster from node 3: kvctl "
                "help rescue. Otherwise stop node 3");
    assert_says("The writes that only node 3 has are given up. The writes of nodes 1 "
                "and 2 stay");
}

static void a_rescue_that_loses_a_group_says_so(void **state)
{
    (void)state;
    groups_count = 2;
    MEET(COPY(RESTORED, 3, .history = 1), COPY(RESTORED, 3, .history = 1),
         COPY(RUNNING, 9));
    assert_null(strstr(advice(), "empties"));
    reports[2].logs[1] = (struct generation_log){0};
    assert_says("kvctl help rescue. That empties the groups that it lacks. Otherwise");
}

static void trust_gives_up_the_absent_node(void **state)
{
    (void)state;
    MEET(COPY(COPIED, 3), COPY(COPIED, 5), COPY(RUNNING, 9, .is_absent = true));
    assert_string_equal(
        advice(),
        "this node suspects a rollback and waits for node 3; start all nodes. "
        "If a disk is lost, stop each waiting node, run kvd --trusted on it, "
        "and start it. The writes that only node 3 has are given up. The "
        "writes of nodes 1 and 2 stay");
}

static void trust_gives_up_a_conflicting_copy(void **state)
{
    (void)state;
    MEET(COPY(RESTORED, 5), COPY(RESTORED, 3, .history = 1),
         COPY(RUNNING, 9, .is_absent = true));
    assert_says("only nodes 1 and 3 have are given up. The writes of node 2 stay");
}

static void a_disk_that_the_map_lacks_is_named(void **state)
{
    (void)state;
    MEET(COPY(COPIED, 3), COPY(COPIED, 3), COPY(RUNNING, 9));
    reports[2].incarnation = reports[2].members[2].incarnation = 33;
    reports[2].epoch = 2;
    reports[0].reached = reports[1].reached = 3;
    assert_says("waits for another disk of node 3, and node 3 runs with later data; "
                "rescue the cluster from node 3");
    assert_says("only node 3 has are given up. The writes of nodes 1 and 2 stay");
}

static void beside_an_intact_quorum_no_command_is_advised(void **state)
{
    (void)state;
    MEET(COPY(RESTORED, 3), COPY(RUNNING, 9), COPY(RUNNING, 9),
         COPY(RUNNING, 9, .is_absent = true));
    for (uint32_t i = 0; i < 3; i++) {
        reports[i].details[0].voters = 7;
    }
    assert_says("does not vote until the absent node returns or is replaced");
    assert_null(strstr(advice(), "kvd --"));
}

static void a_voter_that_the_map_lacks_has_no_id(void **state)
{
    (void)state;
    MEET(COPY(COPIED, 3), COPY(COPIED, 3));
    for (uint32_t i = 0; i < 2; i++) {
        reports[i].is_trusted = reports[i].configs_count = 1;
        reports[i].configs[0].voters_count = 5;
    }
    assert_says("waits for a voter whose disk was replaced or removed");
    assert_says("kvctl help rescue");
}

static void an_older_release_gets_no_promise(void **state)
{
    (void)state;
    MEET(COPY(RESTORED, 3), COPY(RESTORED, 3), COPY(RUNNING, 9));
    reports[2].logs[0].flags = reports[2].details[0].commit_hash = 0;
    assert_says("later data; rescue the cluster from node 3");
    assert_says("For nodes 1, 2 and 3 the result is not determined");
    assert_null(strstr(advice(), "stay"));
}

static void a_node_that_only_others_hear_prevents_a_promise(void **state)
{
    (void)state;
    MEET(COPY(RESTORED, 3), COPY(RESTORED, 3), COPY(RUNNING, 9));
    reports[1].members[reports[1].members_count++] = (struct generation_member){4, 4};
    reports[1].reached |= 8;
    assert_null(strstr(advice(), "stay"));
}

static void the_largest_cluster_fits_into_the_text(void **state)
{
    (void)state;
    first_id = 999999900;
    groups_count = KV_GROUPS_MAX;
    for (uint32_t i = 0; i < KV_NODES_MAX; i++) {
        copies[i] = (struct copy)COPY(RESTORED, 3 + i % 3);
        if (i >= 40) {
            copies[i] = (struct copy)COPY(RUNNING, 9 + i % 4, .history = i == 50);
        }
    }
    meet(KV_NODES_MAX);
    assert_says("and 20 more run with later data");
    assert_says("and 20 more, run kvd --restored on their present directories");
}

static int set_up(void **state)
{
    (void)state;
    memset(reports, 0, sizeof reports);
    groups_count = first_id = 1;
    fork_term = 2;
    return 0;
}

#define T(name) cmocka_unit_test_setup(name, set_up)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(every_prediction_for_three_logs_comes_true),
        T(later_data_that_continues_the_copies_stays),
        T(nothing_is_promised_for_compacted_entries),
        T(the_rescue_comes_first_for_an_outvoted_node),
        T(a_rescue_that_loses_a_group_says_so),
        T(trust_gives_up_the_absent_node),
        T(trust_gives_up_a_conflicting_copy),
        T(a_disk_that_the_map_lacks_is_named),
        T(beside_an_intact_quorum_no_command_is_advised),
        T(a_voter_that_the_map_lacks_has_no_id),
        T(an_older_release_gets_no_promise),
        T(a_node_that_only_others_hear_prevents_a_promise),
        T(the_largest_cluster_fits_into_the_text),
    };

    return cmocka_run_group_tests_name("server/generation_dry_run", tests, NULL, NULL);
}
