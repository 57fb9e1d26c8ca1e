/* tests/server/recovery/test_generation.c - whole clusters whose volumes are
 * restored.
 * Tier: ci */
#include "rpc/feature_level.h"
#include "server/admin/admin.h"
#include "server/apply/apply.h"
#include "server/recovery/generation.h"
#include "server/recovery/generation_rule.h"
#include "server/recovery/generation_store.h"
#include "server/recovery/rescue.h"
#include "server/recovery/rollback_detect.h"
#include "server/group/group.h"
#include "tests/lib/fault_sample.h"
#include "tests/lib/generation_fixture.h"
#include "tests/lib/node_admin_fixture.h"

static void a_node_added_after_the_copies_is_refused(void **state)
{
    (void)state;
    for (uint32_t row = 0; row < 8; row++) {
        bool starts_first = (row & 1) != 0;

        cluster_begin(4, 3);
        snapshot("123");
        add("4");
        marks(true, "new");
        stop("4");
        restore("123", (row & 2) != 0);
        declare((row & 4) != 0 ? "4" : "");
        start(starts_first ? "41" : "123");
        net_run_ms(net, 8000);
        start(starts_first ? "23" : "4");
        assert_serves("123", "old");
        assert_abandoned("4", "kvctl node add");

        net_wipe(net, 4);
        add("4");
        stop("1234");
        start("1234");
        assert_serves("1234", "again");
        cluster_free();
    }
}

static void a_running_majority_of_later_nodes_stops(void **state)
{
    (void)state;
    cluster_begin(7, 3);
    snapshot("123");
    add("4567");
    marks(true, "new");
    restore("123", true);
    start("123");
    assert_serves("123", "old");
    assert_abandoned("4567", "kvctl node add");
    cluster_free();
}

/* The copies are taken after --restored, so only the meeting tells the two apart. */
static void two_restores_of_the_same_copies_differ(void **state)
{
    (void)state;
    cluster_begin(4, 3);
    stop("123");
    declare("123");
    snapshot("123");
    start("123");
    assert_serves("123", "old");
    add("4");
    restore("123", false);
    start("123");
    assert_serves("123", "old");
    assert_abandoned("4", "kvctl node add");
    cluster_free();
}

static void copies_across_a_membership_change_continue_from_the_newest(void **state)
{
    static const char *const rows[][2] = {{"1", "234"}, {"12", "34"}, {"23", "14"}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        cluster_begin(4, 3);
        snapshot(rows[i][0]);
        add("4");
        marks(true, "new");
        snapshot(rows[i][1]);
        marks(true, "lost");
        restore("1234", true);
        start("1234");
        assert_serves("1234", "new");
        cluster_free();
    }
}

/* Node 6 is a learner of `meta`, which elects a leader between the copies. */
static void a_learner_with_the_newest_copy_passes_it_on(void **state)
{
    (void)state;
    cluster_begin(6, 6);
    snapshot("12345");
    stop("12345");
    start("12345");
    snapshot("6");
    restore("123456", true);
    start("123456");
    assert_serves("123456", "old");
    assert_true(generation_floor(net->nodes[6].node, NODE_META_GROUP).must_lead);
    assert_in_range(net_leader(net, NODE_META_GROUP), 1, 5);
    cluster_free();
}

static void copies_that_would_mix_two_maps_do_not_start(void **state)
{
    (void)state;
    cluster_begin(7, 6);
    snapshot("12345");
    add("7");
    marks(true, "new");
    stop("67");
    restore("12345", true);
    declare("67");
    start("1234567");
    assert_waits(6, "restore copies of one moment");
    assert_waits(1, "node 6 has yet to start");
    cluster_free();
}

static void a_member_with_later_data_is_named(void **state)
{
    (void)state;
    cluster_begin(3, 3);
    snapshot("123");
    marks(true, "new");
    restore("12", true);
    start("12");
    assert_waits(1, "node 3 runs with later data; stop node 3, run kvd --restored");
    assert_waits(2, "3 stay");
    restore("3", true);
    start("3");
    assert_serves("123", "old");
    cluster_free();
}

static void a_voter_that_another_node_reaches_is_not_absent(void **state)
{
    (void)state;
    cluster_begin(3, 3);
    snapshot("12");
    marks(true, "new");
    restore("12", true);
    trust("12");
    net_cut(net, 1, 3, true);
    start("12");
    assert_waits(1, "only other nodes reach node 3");
    assert_waits(2, "node 3 runs with later data");
    cluster_free();
}

static void trust_needs_voters_of_every_group(void **state)
{
    char absent[3] = "", present[6] = "";

    (void)state;
    cluster_begin(5, 5);
    for (uint32_t id = 1; id <= 5; id++) {
        char *set = absent[1] == '\0' && node_group(net->nodes[id].node, 1) != NULL
                        ? absent
                        : present;

        set[strlen(set)] = (char)('0' + id);
    }
    stop(absent);
    trust(present);
    start(present);
    assert_waits((uint32_t)(present[0] - '0'), "kvctl help rescue");
    start(absent);
    assert_serves("12345", "old");
    cluster_free();
}

static void a_crash_during_a_call_loses_neither_a_write_nor_the_jump(void **state)
{
    static const char *const victims[] = {"1", "2", "12"};

    (void)state;
    for (uint32_t row = 0; row < 36; row++) {
        uint64_t rev;

        if (!fault_sample_has(row)) {
            continue;
        }
        cluster_begin(3, 3);
        snapshot("1");
        marks(true, "new");
        net_run_ms(net, 100);
        rev = rev_of(2);
        stop("3");
        restore("1", false);
        trust("1");
        start("1");
        while (!serving_waits_for(net->nodes[2].node, SERVING_GENERATION)) {
            net_run_ms(net, 10);
            assert_null(strstr(serving_text(net->nodes[1].node), "--restored"));
            assert_true(net->nodes[1].node->now_ms <
                        net->nodes[1].node->start_ms + 20000);
        }
        net_run_ms(net, (uint64_t)row * row);
        stop(victims[row % 3]);
        start(victims[row % 3]);
        net_run_ms(net, 5000);
        assert_serves("12", "new");
        assert_true(rev_of(2) - rev > 100000);
        cluster_free();
    }
}

static void a_disk_that_the_copies_do_not_know_is_named(void **state)
{
    (void)state;
    cluster_begin(3, 3);
    snapshot("12");
    stop("3");
    net_wipe(net, 3);
    start("3");
    net_run_ms(net, 5000);
    assert_done(net, RPC_CLUSTER_REPLACE, 3, 0);
    settle(net);
    marks(true, "new");
    restore("12", false);
    start("12");
    assert_waits(1, "node 3 runs with later data; rescue the cluster from node 3");
    assert_waits(2, "The writes that only node 3 has are given up");
    cluster_free();
}

static void an_empty_member_learns_why_it_waits(void **state)
{
    (void)state;
    cluster_begin(3, 3);
    snapshot("12");
    stop("3");
    net_wipe(net, 3);
    restore("12", true);
    start("123");
    assert_waits(1, "waits for node 3, whose disk is empty");
    assert_waits(3, "kvctl node replace 3");
    cluster_free();
}

/* Also from the generation before the current one. */
static void one_restored_node_catches_up(void **state)
{
    (void)state;
    cluster_begin(3, 3);
    snapshot("123");
    marks(true, "new");
    restore("3", true);
    start("3");
    assert_serves("123", "new");
    assert_false(generation_is_in_use(net->nodes[3].node));
    restore("123", true);
    start("123");
    assert_serves("123", "old");
    restore("3", true);
    start("3");
    assert_serves("123", "again");
    cluster_free();
}

static void a_crash_at_any_time_leaves_one_generation(void **state)
{
    (void)state;
    for (uint64_t us = 100, row = 0; us < 400000; us += us / 2, row++) {
        cluster_begin(3, 3);
        snapshot("12");
        marks(true, "new");
        snapshot("3");
        restore("123", row % 2 == 0);
        start("123");
        net_run_us(net, us);
        stop(row % 3 == 0 ? "123" : row % 3 == 1 ? "1" : "3");
        start(row % 3 == 0 ? "123" : row % 3 == 1 ? "1" : "3");
        assert_serves("123", "new");
        cluster_free();
    }
}

static void a_full_disk_only_delays_the_generation(void **state)
{
    (void)state;
    cluster_begin(3, 3);
    snapshot("123");
    restore("123", true);
    net->notes_fail = true;
    start("123");
    assert_waits(1, "free or add space");
    net->notes_fail = false;
    assert_serves("123", "old");
    cluster_free();
}

static void generation_note_clear(uint32_t id)
{
    struct generation_report *empty = kv_mem_zalloc(sizeof *empty);
    struct store *s = offline(id);
    struct buf note;

    buf_init(&note, STORE_NOTE_BYTES_MAX);
    peer_generation_encode(&note, empty);
    assert_int_equal(s->ops->note_save(s, GENERATION_NOTE, buf_bytes(&note)), 0);
    buf_close(&note);
    kv_mem_free(empty);
}

/* A node that has rejoined while it ran a release without generations has no note. Only
 * old releases raised the epoch after a restore, so the test edits the maps. */
static void an_old_map_with_the_raised_epoch_proves_a_rejoin(void **state)
{
    static const struct {
        uint32_t level;
        bool is_raised, enters;
    } rows[] = {{LEVEL_PROGRESS - 1, true, true},
                {LEVEL_PROGRESS - 1, false, false},
                {LEVEL_PROGRESS, true, false}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        cluster_begin(3, 3);
        snapshot("123");
        restore("123", true);
        start("123");
        assert_serves("123", "old");
        stop("2");
        generation_note_clear(2);
        start("2");
        net->nodes[2].node->map.level = rows[i].level;
        EACH(id, rows[i].is_raised ? "123" : "")
        {
            net->nodes[id].node->map.epoch += RESCUE_STEP;
        }
        net_run_ms(net, 3000);
        assert_int_equal(
            net->nodes[2].up &&
                !serving_waits_for(net->nodes[2].node, SERVING_GENERATION) &&
                generation_is_in_use(net->nodes[2].node),
            rows[i].enters);
        cluster_free();
    }
}

static void remove_nodes(const char *nodes)
{
    EACH(id, nodes)
    {
        assert_done(net, RPC_CLUSTER_REMOVE, id, 0);
        assert_true(net_run_until(net, is_forgotten, &id, 60000));
        net_run_ms(net, 3000);
    }
    stop(nodes);
}

static void a_copy_catches_up_after_all_its_members_have_left(void **state)
{
    (void)state;
    cluster_begin(5, 3);
    snapshot("1");
    add("45");
    remove_nodes("23");
    marks(true, "new");
    restore("1", false);
    start("1");
    assert_serves("145", "new");
    cluster_free();
}

static void one_restored_node_does_not_wait_for_a_removed_one(void **state)
{
    (void)state;
    cluster_begin(4, 3);
    snapshot("1");
    add("4");
    remove_nodes("3");
    marks(true, "new");
    restore("1", true);
    start("1");
    assert_serves("124", "new");
    cluster_free();
}

/* Without its map, node 1 knows only the cluster of one that it has bootstrapped. */
static void a_node_with_a_damaged_map_founds_nothing(void **state)
{
    static const char *const rows[] = {"1", "123"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        net = cluster_new(3, 1, 1);
        add("23");
        assert_done(net, RPC_CLUSTER_SET_REPLICAS, 0, 3);
        settle(net);
        marks(true, "old");
        net_run_ms(net, 10000);
        snapshot(rows[i]);
        restore(rows[i], true);
        assert_true(mem_store_flip_row(net->nodes[1].store, NODE_META_GROUP, ROW_META,
                                       kv_bytes_str(APPLY_MAP_KEY), 100));
        start(rows[i]);
        assert_serves("123", "old");
        cluster_free();
    }
}

/* At new addresses, a reader knows only the node that --join names. */
static void a_restored_reader_needs_only_one_voter(void **state)
{
    struct rpc_request q = admin_request(RPC_CLUSTER_ADD, 4, 0);

    (void)state;
    cluster_begin(4, 3);
    q.options.has = RPC_OPT_BIT(RPC_OPT_reader);
    q.options.reader = true;
    assert_reply(net, q, 0, "");
    start_joining(net, 4, SECRET + 4, 1);
    net_run_ms(net, 10000);
    snapshot("1234");
    restore("1234", true);
    start("123");
    assert_serves("123", "old");
    net_cut(net, 4, 2, true);
    net_cut(net, 4, 3, true);
    start("4");
    net_run_ms(net, 3000);
    assert_false(serving_waits_for(net->nodes[4].node, SERVING_GENERATION));
    net_isolate(net, 4, false);
    assert_serves("1234", "again");
    cluster_free();
}

static bool first_has_founded(struct net *at, void *ctx)
{
    (void)ctx;
    return !serving_waits_for(at->nodes[1].node, SERVING_GENERATION);
}

static void a_learner_with_the_newest_copy_may_restart(void **state)
{
    (void)state;
    cluster_begin(6, 6);
    snapshot("12345");
    stop("12345");
    start("12345");
    snapshot("6");
    restore("123456", true);
    start("123456");
    assert_true(net_run_until(net, first_has_founded, NULL, 10000));
    stop("6");
    start("6");
    assert_serves("123456", "old");
    assert_in_range(net_leader(net, NODE_META_GROUP), 1, 5);
    cluster_free();
}

/* Returns true if the findings of node 1 contain `words`. */
static bool check_says(const char *words)
{
    const char *type;
    struct buf b;
    bool says = false;

    for (uint64_t ms = 0; ms <= 1200; ms += 1200) { /* The first starts a collection. */
        net_run_ms(net, ms);
        buf_init(&b, 1 << 20);
        (void)admin_get(net->nodes[1].node, "/v1/cluster", "", &b, &type);
        says = b.len > 0 && memmem(b.data, b.len, words, strlen(words)) != NULL;
        buf_close(&b);
    }
    return says;
}

/* Reverts machines to their snapshots, starts them undeclared, and writes. */
static void boot_reverted(const char *nodes, const char *value)
{
    stop("123");
    EACH(id, nodes)
    {
        mem_store_put_back(net->nodes[id].store, images[id], true);
    }
    start(nodes);
    net_run_ms(net, 2000);
    marks(true, value);
    marks(true, value);
}

static void all_declare(void)
{
    stop("123");
    declare("123");
    start("123");
}

/* Every replica has the leader's log, also after a restart. */
static void assert_one_history(const char *value)
{
    net_run_ms(net, 15000);
    assert_false(check_says("\"conflict\""));
    net->lines_count = 0;
    assert_serves("123", value);
    stop("123");
    start("13");
    assert_serves("13", "again");
}

/* Node 3 has a shorter or longer log, with an older, equal or newer term. */
static void a_declared_restore_continues_the_log_of_the_majority(void **state)
{
    (void)state;
    for (uint32_t row = 0; row < 18; row++) {
        if (!fault_sample_has(row)) {
            continue;
        }
        cluster_begin(3, 3);
        snapshot("12");
        for (uint32_t i = 0; i < row % 3; i++) {
            stop("123");
            net_start_ready(net);
        }
        assert_done(net, RPC_CLUSTER_SET_HEAL, 0, 3600000);
        for (uint32_t i = 0; i <= row / 3 % 3; i++) {
            marks(true, "lost");
        }
        boot_reverted("12", "boot");
        all_declare();
        if (row >= 9) {
            net_run_ms(net, 100 * (uint64_t)(row - 8));
            stop("3");
            start("3");
        }
        net_run_ms(net, 5000);
        assert_true(net_lines(net, "node=3 group=1 replica=discarded") > 0);
        assert_one_history("boot");
        cluster_free();
    }
}

static void a_compacted_log_of_another_history_is_not_chosen(void **state)
{
    (void)state;
    cluster_begin(3, 3);
    snapshot("12");
    net->nodes[3].config.log_window = 8;
    for (uint32_t i = 0; i < 6; i++) {
        stop("123");
        net_start_ready(net);
        marks(true, "lost");
        net_run_ms(net, 3000);
    }
    boot_reverted("12", "boot");
    all_declare();
    net_run_ms(net, 5000);
    assert_int_equal(net_lines(net, "node=3 group=0 replica=discarded"), 1);
    assert_int_equal(net_lines(net, "state=differs"), 0);
    assert_one_history("boot");
    cluster_free();
}

static void three_conflicting_copies_become_one(void **state)
{
    struct mem_image *third;

    (void)state;
    cluster_begin(3, 3);
    snapshot("123");
    boot_reverted("13", "any");
    boot_reverted("12", "other");
    marks(true, "any");
    third = mem_store_image(net->nodes[3].store);

    boot_reverted("13", "further");
    marks(true, "any");
    stop("3");
    mem_store_put_back(net->nodes[3].store, third, true);
    mem_image_free(third);
    all_declare();
    assert_one_history("any");
    cluster_free();
}

/* Node 2 was not declared, and its logs end where the chosen ones do. */
static void a_log_that_only_looks_like_the_chosen_one_does_not_lead(void **state)
{
    struct mem_image *other;

    (void)state;
    cluster_begin(3, 3);
    snapshot("123");
    boot_reverted("12", "other");
    stop("12");
    other = mem_store_image(net->nodes[2].store);
    boot_reverted("13", "boot");
    stop("13");
    mem_store_put_back(net->nodes[2].store, other, false);
    mem_image_free(other);
    declare("13");
    start("123");
    net_run_ms(net, 15000);
    marks(false, "boot");
    assert_true(check_says("node 2 has a log that conflicts"));
    all_declare();
    assert_one_history("boot");
    cluster_free();
}

/* The reverted machines have the later terms, and node 2 has the later writes. */
static void a_called_founder_enters_although_a_replica_conflicts(void **state)
{
    (void)state;
    net = cluster_new(5, 5, 5);
    marks(true, "old");
    snapshot("134");
    for (uint32_t i = 0; i < 4; i++) {
        marks(true, "lost");
    }
    stop("12345");
    boot_reverted("134", "boot");
    stop("134");
    declare("134");
    trust("134");
    start("1234");
    net_run_ms(net, 25000);
    assert_true(net->nodes[2].up && generation_is_in_use(net->nodes[2].node));
    assert_true(check_says("node 2 has a log that conflicts"));
    assert_int_equal(net_lines(net, "replica=discarded"), 0);
    cluster_free();
}

static void a_conflict_in_later_entries_still_halts(void **state)
{
    (void)state;
    cluster_begin(3, 3);
    snapshot("3");
    marks(true, "new");
    restore("3", true);
    all_declare();
    assert_serves("123", "new");
    snapshot("12");
    marks(true, "lost");
    boot_reverted("12", "boot");
    start("3");
    net_run_ms(net, 10000);
    assert_true(check_says("node 3 has a log that conflicts"));
    assert_true(check_says("run kvd --restored on each node"));
    assert_int_equal(net_lines(net, "replica=discarded"), 0);
    all_declare();
    assert_one_history("boot");
    cluster_free();
}

enum loss {
    LOSS_DOWN,
    LOSS_NEW_DISK,
    LOSS_REPLACED, /* A new disk that the operator has already admitted. */
    LOSS_ROLLED_BACK,
    LOSS_DAMAGED_ENTRY,
    LOSSES_COUNT,
};

/* Restores the cluster, and loses node 3's copies before any election. Only they have
 * the value "new". */
static void newest_copy_lose(enum loss loss)
{
    struct mem_image *older;

    cluster_begin(3, 3);
    snapshot("123");
    older = mem_store_image(net->nodes[3].store);
    marks(true, "new");
    snapshot("3");
    restore("123", true);
    start("123");
    assert_true(net_run_until(net, first_has_founded, NULL, 10000));
    stop("3");
    if (loss == LOSS_NEW_DISK || loss == LOSS_REPLACED) {
        net_wipe(net, 3);
    } else if (loss == LOSS_ROLLED_BACK) {
        mem_store_put_back(net->nodes[3].store, older, false);
    } else if (loss == LOSS_DAMAGED_ENTRY) {
        raft_index last = generation_floor(net->nodes[1].node, 1).last.index;

        assert_true(mem_store_flip_entry(net->nodes[3].store, 1, last, 100));
    }
    mem_image_free(older);
    start(loss == LOSS_DOWN ? "" : "3");
    net_run_ms(net, 5000);
    if (loss == LOSS_REPLACED) {
        assert_done(net, RPC_CLUSTER_REPLACE, 3, 0);
    }
    net_run_ms(net, 15000);
}

static void a_lost_newest_copy_is_reported_with_a_remedy_that_works(void **state)
{
    static const char advice[] =
        "stop all nodes, move the data directory of node 3 away, run kvd --restored "
        "and then kvd --trusted on each other node, start all nodes, and run: kvctl "
        "node replace 3";

    (void)state;
    for (enum loss loss = 0; loss < LOSSES_COUNT; loss++) {
        newest_copy_lose(loss);
        assert_int_equal(net_leader(net, 1), 0);
        assert_true(net_lines(net, "group=1 newest_copy=3 ") > 0);
        assert_true(check_says("the newest restored copy, which was on node 3"));
        assert_true(check_says(advice));
        assert_false(check_says("running replicas repair it"));

        stop("123");
        net->lines_count = 0; /* Node 3 may have logged its damage. */
        net_wipe(net, 3);
        declare("12");
        trust("12");
        start("123");
        net_run_ms(net, 10000);
        assert_done(net, RPC_CLUSTER_REPLACE, 3, 0);
        settle(net);
        assert_false(check_says("newest-copy"));
        if (loss == LOSS_DAMAGED_ENTRY) { /* The other groups got node 3's copies. */
            marks(true, "old");
        }
        assert_serves("123", "old");
        cluster_free();
    }
}

static void a_newest_copy_that_returns_loses_nothing(void **state)
{
    (void)state;
    newest_copy_lose(LOSS_DOWN);
    assert_true(check_says("start node 3"));
    start("3");
    assert_serves("123", "new");
    assert_false(check_says("newest-copy"));
    cluster_free();
}

static struct generation_report reports[3];

/* Returns node 1's view of `count` members in this state. */
static struct generation_view view_of(uint32_t count, enum generation_state state)
{
    memset(reports, 0, sizeof reports);
    for (uint32_t i = 0; i < count; i++) {
        struct generation_report *r = &reports[i];

        r->node = r->incarnation = i + 1;
        r->known_incarnation = 1;
        r->state = state;
        r->ticket = r->epoch = 100;
        for (uint32_t id = 1; id <= count; id++) {
            r->members[r->members_count++] = (struct generation_member){id, id};
        }
    }
    return (struct generation_view){.own = &reports[0],
                                    .count = count - 1,
                                    .others = {&reports[1], &reports[2]},
                                    .has_waited = true};
}

/* The quorum was lost when only node 2 had stored the generation of both. */
static void a_rescue_completes_an_interrupted_generation(void **state)
{
    struct generation_view view = view_of(2, GENERATION_RESCUED);
    struct generation *g = &reports[1].generation;

    (void)state;
    g->id = g->number = g->epoch = 1;
    g->founders[g->founders_count++].node = 2;
    assert_int_equal(generation_decide(&view).step, GENERATION_MISMATCH);
    g->founders[g->founders_count++].node = 1;
    assert_int_equal(generation_decide(&view).step, GENERATION_ADVANCE);
}

/* Node 3 has founded a generation with node 1, and node 2 was never restored. */
static void a_trusted_founder_does_not_follow_the_abandoned_node(void **state)
{
    struct generation_view view = view_of(3, GENERATION_RUNNING);
    struct generation *g = &reports[2].generation;

    (void)state;
    reports[0].state = GENERATION_RESTORED;
    reports[0].is_trusted = g->id = g->number = 1;
    g->founders[g->founders_count++] =
        (struct generation_founder){.node = 1, .ticket = reports[0].ticket};
    assert_int_equal(generation_decide(&view).step, GENERATION_ENTER);
    assert_int_equal(generation_decide(&view).node, 3);
}

/* As after a power failure and chown on all nodes. */
static void current_copies_do_not_wait_for_a_healed_node(void **state)
{
    (void)state;
    cluster_begin(4, 4);
    assert_done(net, RPC_CLUSTER_SET_HEAL, 0, 5000);
    stop("4");
    net_run_ms(net, 10000);
    settle(net);
    marks(true, "new");
    snapshot("123");
    restore("123", false);
    start("123");
    assert_serves("123", "new");
    start("4");
    assert_serves("1234", "again");
    cluster_free();
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_node_added_after_the_copies_is_refused),
        cmocka_unit_test(a_running_majority_of_later_nodes_stops),
        cmocka_unit_test(two_restores_of_the_same_copies_differ),
        cmocka_unit_test(copies_across_a_membership_change_continue_from_the_newest),
        cmocka_unit_test(a_learner_with_the_newest_copy_passes_it_on),
        cmocka_unit_test(copies_that_would_mix_two_maps_do_not_start),
        cmocka_unit_test(a_member_with_later_data_is_named),
        cmocka_unit_test(a_voter_that_another_node_reaches_is_not_absent),
        cmocka_unit_test(trust_needs_voters_of_every_group),
        cmocka_unit_test(a_crash_during_a_call_loses_neither_a_write_nor_the_jump),
        cmocka_unit_test(a_declared_restore_continues_the_log_of_the_majority),
        cmocka_unit_test(a_compacted_log_of_another_history_is_not_chosen),
        cmocka_unit_test(three_conflicting_copies_become_one),
        cmocka_unit_test(a_log_that_only_looks_like_the_chosen_one_does_not_lead),
        cmocka_unit_test(a_called_founder_enters_although_a_replica_conflicts),
        cmocka_unit_test(a_conflict_in_later_entries_still_halts),
        cmocka_unit_test(a_disk_that_the_copies_do_not_know_is_named),
        cmocka_unit_test(an_empty_member_learns_why_it_waits),
        cmocka_unit_test(one_restored_node_catches_up),
        cmocka_unit_test(a_crash_at_any_time_leaves_one_generation),
        cmocka_unit_test(a_full_disk_only_delays_the_generation),
        cmocka_unit_test(an_old_map_with_the_raised_epoch_proves_a_rejoin),
        cmocka_unit_test(a_copy_catches_up_after_all_its_members_have_left),
        cmocka_unit_test(one_restored_node_does_not_wait_for_a_removed_one),
        cmocka_unit_test(a_node_with_a_damaged_map_founds_nothing),
        cmocka_unit_test(a_restored_reader_needs_only_one_voter),
        cmocka_unit_test(a_learner_with_the_newest_copy_may_restart),
        cmocka_unit_test(a_lost_newest_copy_is_reported_with_a_remedy_that_works),
        cmocka_unit_test(a_newest_copy_that_returns_loses_nothing),
        cmocka_unit_test(a_rescue_completes_an_interrupted_generation),
        cmocka_unit_test(a_trusted_founder_does_not_follow_the_abandoned_node),
        cmocka_unit_test(current_copies_do_not_wait_for_a_healed_node),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/generation", tests, NULL, NULL);
}
