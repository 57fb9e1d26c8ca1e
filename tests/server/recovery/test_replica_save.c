/* tests/server/recovery/test_replica_save.c - a restore gives up the history of node 3,
 * whose keys must then be in files.
 * Tier: ci */
#include "server/admin/admin.h"
#include "tests/lib/fault_sample.h"
#include "tests/lib/generation_fixture.h"
#include "tests/lib/node_admin_fixture.h"

static void all_restore(void)
{
    stop("123");
    declare("123");
    start("123");
}

enum fate {
    FATE_DISCARDED, /* Raft finds the conflict. */
    FATE_TRUNCATED, /* The entries are not known to be committed. */
    FATE_SNAPSHOT,  /* The leader has compacted the entries that differ. */
};

/* Only node 3 has the key "only3" after this, and the others have another history. */
static void histories_split(enum fate fate)
{
    snapshot("12");
    assert_int_equal(net_put(net, 1, "only3", "lost"), 0);
    if (fate != FATE_TRUNCATED) {
        marks(true, "given up");
    }
    net_run_ms(net, fate == FATE_TRUNCATED ? 10 : 3000);
    stop("123");
    for (uint32_t id = 1; id <= 2; id++) {
        mem_store_put_back(net->nodes[id].store, images[id], true);
        if (fate == FATE_SNAPSHOT) {
            net->nodes[id].config.log_window = 8;
        }
        assert_int_equal(net_start(net, id), 0);
    }
    net_run_ms(net, 2000);
    for (uint32_t i = 0; i < (fate == FATE_SNAPSHOT ? 12 : 1); i++) {
        marks(true, "chosen");
        net_run_ms(net, 3000);
    }
    net->lines_count = 0;
}

static void begin(enum fate fate)
{
    net = cluster_new(3, 3, 3);
    histories_split(fate);
}

static uint32_t saved_count(void)
{
    return mem_store_discarded_count(net->nodes[3].store, "", "\"value\":\"lost\"");
}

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

/* Node 3 makes a majority with node 1, and has the chosen history. */
static void assert_recovers(void)
{
    char got[64];
    bool found = true;

    net_run_ms(net, 20000);
    assert_false(check_says("\"unsaved\""));
    net_kill(net, 2);
    net_run_ms(net, 3000);
    marks(true, "again");
    assert_int_equal(net_get(net, 3, "only3", &found, got), 0);
    assert_false(found);
    assert_int_equal(net_start(net, 2), 0);
}

static void keys_are_saved_however_the_replica_is_replaced(void **state)
{
    (void)state;
    for (enum fate fate = FATE_DISCARDED; fate <= FATE_SNAPSHOT; fate++) {
        begin(fate);
        all_restore();
        assert_recovers();
        assert_int_equal(net_lines(net, "replica=discarded") > 0,
                         fate == FATE_DISCARDED);
        assert_int_equal(saved_count(), 1);
        assert_int_equal(mem_store_discarded_count(net->nodes[1].store, "", "\n"), 0);
        cluster_free();
    }
}

/* Node 3 is a founder, but its directory is only known to be a copy. */
static void others_restore(void)
{
    struct mem_image *image = mem_store_image(net->nodes[3].store);

    mem_store_put_back(net->nodes[3].store, image, false);
    mem_image_free(image);
    stop("12");
    declare("12");
    start("123");
}

/* Node 3 returns after the others have begun a generation without it. */
static void others_trust(void)
{
    snapshot("12");
    restore("12", false);
    trust("12");
    start("12");
    net_run_ms(net, 20000);
    start("3");
}

/* No generation begins, because the running nodes are a majority. */
static void only_3_restores(void)
{
    declare("3");
    start("3");
}

static void keys_are_saved_in_every_procedure(void **state)
{
    void (*const procedures[])(void) = {others_restore, others_trust, only_3_restores};

    (void)state;
    for (uint32_t row = 0; row < 2 * KV_ARRAY_COUNT(procedures); row++) {
        begin(row % 2 == 0 ? FATE_TRUNCATED : FATE_SNAPSHOT);
        procedures[row / 2]();
        assert_recovers();
        assert_int_equal(saved_count(), 1);
        cluster_free();
    }
}

static void a_replica_that_catches_up_from_the_log_gets_no_file(void **state)
{
    (void)state;
    cluster_begin(3, 3);
    snapshot("3");
    marks(true, "later");
    restore("3", true);
    all_restore();
    assert_serves("123", "later");
    assert_int_equal(net_lines(net, "replica=saved"), 0);
    cluster_free();
}

static void a_replica_that_the_chosen_map_lacks_is_saved_first(void **state)
{
    uint32_t moved;

    (void)state;
    cluster_begin(4, 3);
    snapshot("3");
    add("4");
    net_run_ms(net, 3000); /* The others delete the replicas that they have closed. */
    moved = GROUPS - replicas_on(net, 1, 3);
    assert_true(moved > 0);
    restore("3", true);
    mem_store_discarded_set(net->nodes[3].store, true, false);
    stop("124");
    declare("124");
    net->lines_count = 0;
    start("1234");
    net_run_ms(net, 30000);
    assert_int_equal(net_lines(net, "node=3 replica=closed"), 0);
    assert_true(check_says("cannot save the keys"));
    mem_store_discarded_set(net->nodes[3].store, false, false);
    settle(net);
    assert_int_equal(net_lines(net, "node=3 replica=closed"), moved);
    assert_int_equal(net_lines(net, "replica=saved"), moved);
    assert_true(mem_store_discarded_count(net->nodes[3].store, "", "\"old\"") > 0);
    cluster_free();
}

static void without_space_the_replica_waits_for_the_operator(void **state)
{
    (void)state;
    for (uint32_t row = 0; row < 6; row++) {
        bool waives = row % 2 == 1;

        begin((enum fate)(row / 2));
        mem_store_discarded_set(net->nodes[3].store, true, false);
        all_restore();
        net_run_ms(net, 30000);
        assert_true(check_says("cannot save the keys"));
        assert_false(check_says("\"conflict\""));
        marks(true, "meanwhile");
        mem_store_discarded_set(net->nodes[3].store, waives, waives);
        assert_recovers();
        assert_int_equal(saved_count(), !waives);
        cluster_free();
    }
}

static void a_halted_replica_says_why_it_serves_no_stale_read(void **state)
{
    struct rpc_request q;

    (void)state;
    begin(FATE_DISCARDED);
    mem_store_discarded_set(net->nodes[3].store, true, false);
    all_restore();
    net_run_ms(net, 10000);
    stop("12");
    net_run_ms(net, 3000);
    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str("only3");
    q.options.level = RPC_STALE;
    q.options.has |= RPC_OPT(level);
    assert_reply(net, q, KV_ETIMEOUT, "replica is halted");
    cluster_free();
}

static void the_files_are_named_until_they_are_deleted(void **state)
{
    (void)state;
    begin(FATE_DISCARDED);
    all_restore();
    assert_recovers();
    histories_split(FATE_DISCARDED);
    all_restore();
    assert_recovers();
    assert_int_equal(saved_count(), 2);
    net_kill(net, 3);
    net->lines_count = 0;
    assert_int_equal(net_start(net, 3), 0);
    net_run_ms(net, 3000);
    assert_int_equal(net_lines(net, "first=discarded/node3-group"), 1);
    assert_true(check_says("a discarded replica in discarded/node3-group"));
    mem_store_discarded_delete(net->nodes[3].store);
    net_run_ms(net, 3000);
    assert_false(check_says("\"discarded\""));
    cluster_free();
}

static bool has_entered(struct net *of, void *ctx)
{
    (void)ctx;
    return !serving_waits_for(of->nodes[3].node, SERVING_GENERATION);
}

static void a_crash_at_any_time_loses_no_key(void **state)
{
    (void)state;
    for (uint32_t row = 0; row < 48; row++) {
        if (!fault_sample_has(row)) {
            continue;
        }
        begin(row % 2 == 0 ? FATE_DISCARDED : FATE_TRUNCATED);
        all_restore();
        assert_true(net_run_until(net, has_entered, NULL, 20000));
        net->disk_us = 10000;
        net_run_ms(net, 20 * (uint64_t)row);
        net_kill(net, 3);
        net->disk_us = 1000;
        assert_int_equal(net_start(net, 3), 0);
        assert_recovers();
        assert_int_equal(saved_count(), 1);
        cluster_free();
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_are_saved_however_the_replica_is_replaced),
        cmocka_unit_test(keys_are_saved_in_every_procedure),
        cmocka_unit_test(a_replica_that_catches_up_from_the_log_gets_no_file),
        cmocka_unit_test(a_replica_that_the_chosen_map_lacks_is_saved_first),
        cmocka_unit_test(without_space_the_replica_waits_for_the_operator),
        cmocka_unit_test(a_halted_replica_says_why_it_serves_no_stale_read),
        cmocka_unit_test(the_files_are_named_until_they_are_deleted),
        cmocka_unit_test(a_crash_at_any_time_loses_no_key),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/replica_save", tests, NULL, NULL);
}
