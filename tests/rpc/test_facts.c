/* tests/rpc/test_facts.c - reports as bytes: there and back, later names, junk. */
#include "tests/rpc/facts_world.h"

#include "raft/base/err.h"
#include "rpc/advice.h"

#define LITERAL(text) kv_bytes(text, sizeof(text) - 1)

static struct arena arena;
static struct buf bytes;
static struct facts_report got;

static int set_up(void **state)
{
    (void)state;
    arena_init(&arena, 64 * 1024, FACTS_ARENA_BYTES);
    buf_init(&bytes, KV_RESPONSE_BYTES_MAX - 1024);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    arena_close(&arena);
    buf_close(&bytes);
    return 0;
}

static void there_and_back(void)
{
    buf_reset(&bytes);
    facts_encode(&bytes, &world.r);
    assert_int_equal(bytes.error, 0);
    assert_int_equal(facts_decode(buf_bytes(&bytes), &arena, &got), 0);
}

/* Every number and flag is 1 in each byte, so one that the table lacks comes back 0. */
static void no_field_of_a_node_is_lost(void **state)
{
    struct facts *f = world_facts(1);
    struct facts back;

    (void)state;
    world_make(1, 0, 1);
    memset(f, 1, sizeof *f);
    f->version = f->data_dir = f->fs = f->tls_cluster = "text";
    f->peers_count = f->replicas_count = f->slow_count = 0;
    there_and_back();
    back = got.nodes[0].facts;
    assert_string_equal(back.version, "text");
    assert_string_equal(back.data_dir, "text");
    assert_string_equal(back.fs, "text");
    assert_string_equal(back.tls_cluster, "text");
    for (size_t at = 0; at < offsetof(struct facts, peers); at += sizeof(uint64_t)) {
        uint64_t word;

        memcpy(&word, (const char *)&back + at, sizeof word);
        assert_true(word != 0);
    }
    assert_true(back.is_full && back.is_reserve_gone);
}

static void lists_come_back(void **state)
{
    static const struct facts_slow slow = {7, "kv.put", 2, {1, 2, 3, 4, 5}, NULL};
    static const uint32_t to[] = {3};
    static const struct facts_move move = {.group = 1, .state = "stuck", .to = {to, 1}};
    const struct facts *f;

    (void)state;
    world_make_joint(4, 3, 3, 1);
    world.nodes[1].clock_ms = -700;
    world.nodes[1].zone = "a\033[2J\xc3\xa4";
    world_facts(2)->slow = &slow;
    world_facts(2)->slow_count = 1;
    world_deafen(2, 4, 6000)->trouble = "another cluster";
    world.r.moves = &move;
    world.r.moves_count = 1;
    there_and_back();
    f = &facts_node_find(&got, 2)->facts;
    assert_true(got.nodes[1].clock_ms == -700);
    assert_string_equal(got.nodes[1].zone, "a?[2J??");
    assert_string_equal(got.nodes[0].zone, "");
    assert_int_equal(f->slow[0].us[FACTS_ANSWER], 5);
    assert_string_equal(f->slow[0].trace, "");
    assert_string_equal(facts_peer_find(f, 4)->trouble, "another cluster");
    assert_true(facts_ids_have(facts_replica_find(f, 2)->voters_old, 2));
    assert_false(facts_ids_have(facts_replica_find(f, 2)->voters, 2));
    assert_true(facts_ids_have(got.moves[0].to, 3));
    assert_int_equal(facts_note_at_ms(&got, "drill"), world.notes[1].at_ms);
    assert_int_equal(facts_note_at_ms(&got, "restore"), 0);
    assert_null(facts_replica_find(f, 3));
    assert_null(facts_node_find(&got, 5));
}

static void the_largest_report_fits_into_an_answer(void **state)
{
    struct advice advice;

    (void)state;
    world_make_joint(KV_NODES_MAX, KV_GROUPS_MAX, KV_REPLICAS_MAX, KV_REPLICAS_MAX);
    there_and_back();
    print_message("%zu bytes\n", bytes.len);
    assert_true(bytes.len < KV_RESPONSE_BYTES_MAX / 2); /* Ids may be longer. */
    assert_int_equal(advice_give(&got, &arena, &advice), 0);
    assert_int_equal(advice.spare.nodes, 3);
}

static void passes_over_later_names_and_misses_none(void **state)
{
    (void)state;
    assert_int_equal(
        facts_decode(LITERAL("\x83\xa3new\x91\x80\xa5"
                             "asked\x02\xa5nodes\x92\x92\xa1x\xa2id\x92\xc0\x07"),
                     &arena, &got),
        0);
    assert_int_equal(got.asked, 2);
    assert_int_equal(got.nodes_count, 1);
    assert_int_equal(got.nodes[0].id, 7);
    assert_string_equal(got.nodes[0].facts.version, "");
}

static void refuses_what_is_no_report(void **state)
{
    const struct kv_bytes wrong[] = {
        LITERAL("\x90"),
        LITERAL("\x80\x80"),
        LITERAL("\x81\x01\x01"),
        LITERAL("\x81\xa5level\xa1x"),
        LITERAL("\x82\xa5level\x01\xa5level\x01"),
        LITERAL("\x81\xa5nodes\x90"),
        LITERAL("\x81\xa5nodes\x92\x91\xa2id\x90"),
        LITERAL("\x81\xa5nodes\x93\x91\xa2id\x91\x02\x91\x02"),
        LITERAL("\x81\xa5nodes\xdd\x7f\xff\xff\xff"),
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(wrong); i++) {
        assert_int_equal(facts_decode(wrong[i], &arena, &got), KV_EPROTO);
        assert_int_equal(got.nodes_count, 0);
    }
    world_make(2, 2, 2);
    there_and_back();
    for (size_t len = 0; len < bytes.len; len++) {
        assert_int_equal(facts_decode(kv_bytes(bytes.data, len), &arena, &got),
                         KV_EPROTO);
    }
}

static void what_is_decoded_can_be_judged(void **state)
{
    uint32_t judged = 0;
    struct advice advice;
    struct prng p;

    (void)state;
    test_seed(&p, 7);
    world_make_joint(4, 3, 3, 1);
    there_and_back();
    for (int round = 0; round < 3000; round++) {
        size_t at = prng_below(&p, bytes.len);
        uint8_t was = bytes.data[at];

        arena_reset(&arena);
        bytes.data[at] = (uint8_t)(prng_next(&p) >> (56 + prng_below(&p, 8)));
        if (facts_decode(buf_bytes(&bytes), &arena, &got) == 0) {
            assert_int_equal(advice_give(&got, &arena, &advice), 0);
            assert_int_equal(advice_without(&got, 2, &arena, &advice), 0);
            judged++;
        } else {
            bytes.data[at] = was;
        }
        if (round % 30 == 0) {
            there_and_back();
        }
    }
    assert_true(judged > 1000);
}

static void says_when_memory_is_missing(void **state)
{
    struct advice advice;
    int rc = KV_ENOMEM;

    (void)state;
    world_make(3, 3, 3);
    there_and_back();
    for (size_t most = 128; rc == KV_ENOMEM; most += 128) {
        struct arena small;

        arena_init(&small, 64, most);
        rc = facts_decode(buf_bytes(&bytes), &small, &got);
        rc = rc != 0 ? rc : advice_give(&got, &small, &advice);
        if (rc == 0) {
            assert_string_equal(advice.verdict, "This cluster can lose 1 more node.");
        }
        arena_close(&small);
    }
    assert_int_equal(rc, 0);
}

static void finds_quantiles_of_what_came_since(void **state)
{
    const struct facts_times before = {{1000}}, now = {{1000, 98, 0, 2}};
    const struct facts_times endless = {.buckets[FACTS_BUCKETS - 1] = 1};

    (void)state;
    assert_int_equal(facts_quantile_us(&now, &before, 490), 175);
    assert_int_equal(facts_quantile_us(&now, &before, 990), 750);
    assert_int_equal(facts_quantile_us(&now, NULL, 500), 55);
    assert_int_equal(facts_quantile_us(&now, &now, 500), 0);
    assert_int_equal(facts_quantile_us(&before, &now, 500), 0);
    assert_int_equal(facts_quantile_us(&endless, NULL, 500), 10000000);
}

/* With KV_WRITE_SEEDS=1 it is written anew. */
static void the_seed_of_the_fuzzer_is_a_report(void **state)
{
    const char *path = "tests/fuzz/corpus/facts/joint";
    uint8_t seed[16 * 1024];
    FILE *file;

    (void)state;
    if (getenv("KV_WRITE_SEEDS") != NULL) {
        world_make_joint(4, 2, 3, 1);
        world_kill(3, 9000);
        there_and_back();
        file = fopen(path, "wb");
        assert_non_null(file);
        assert_int_equal(fwrite(bytes.data, 1, bytes.len, file), bytes.len);
        assert_int_equal(fclose(file), 0);
    }
    file = fopen(path, "rb");
    assert_non_null(file);
    assert_int_equal(
        facts_decode(kv_bytes(seed, fread(seed, 1, sizeof seed, file)), &arena, &got),
        0);
    (void)fclose(file);
    assert_int_equal(spare_find(&got, 0).nodes_whole, 1);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

static const struct CMUnitTest tests[] = {
    CASE(no_field_of_a_node_is_lost),
    CASE(lists_come_back),
    CASE(the_largest_report_fits_into_an_answer),
    CASE(passes_over_later_names_and_misses_none),
    CASE(refuses_what_is_no_report),
    CASE(what_is_decoded_can_be_judged),
    CASE(says_when_memory_is_missing),
    CASE(finds_quantiles_of_what_came_since),
    CASE(the_seed_of_the_fuzzer_is_a_report),
};

TEST_MAIN("rpc/facts", tests)
