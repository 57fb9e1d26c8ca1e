/* tests/rpc/test_diagnostics.c - report round trips, unknown fields and bad input. */
#include "tests/rpc/diagnostics_sample.h"

#include "common/base/err.h"
#include "rpc/admin/health.h"
#include "rpc/pack.h"
#include "tests/rpc/spoil.h"
#include "tests/lib/fault_sample.h"

#define LITERAL(text) kv_bytes(text, sizeof(text) - 1)

static struct arena arena;
static struct buf bytes;
static struct diag_report got;

static int set_up(void **state)
{
    (void)state;
    arena_init(&arena, 64 * 1024, DIAG_ARENA_BYTES);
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
    diag_encode(&bytes, &world.r);
    assert_int_equal(bytes.error, 0);
    assert_int_equal(diag_decode(buf_bytes(&bytes), &arena, &got), 0);
}

/* Sets every byte to 1, so a member that is missing from the table decodes as 0. */
static void no_field_of_a_node_is_lost(void **state)
{
    struct diag *f = world_diag(1);
    struct diag back;

    (void)state;
    world_make(1, 0, 1);
    memset(f, 1, sizeof *f);
    f->version = f->data_dir = f->fs = f->tls_cluster = f->waiting = "text";
    f->discarded_file = f->save_failure = "text";
    f->peers_count = f->replicas_count = f->slow_count = 0;
    f->foreign.count = f->ignored_count = 0;
    f->credentials_count = f->resources_count = 0;
    there_and_back();
    back = got.nodes[0].diag;
    assert_string_equal(back.version, "text");
    assert_string_equal(back.data_dir, "text");
    assert_string_equal(back.fs, "text");
    assert_string_equal(back.tls_cluster, "text");
    for (size_t at = 0; at < offsetof(struct diag, peers); at += sizeof(uint64_t)) {
        uint64_t word;

        memcpy(&word, (const char *)&back + at, sizeof word);
        assert_true(word != 0);
    }
    assert_true(back.is_full && back.is_reserve_gone && back.wants_to_lead);
}

static void lists_of_a_report_round_trip(void **state)
{
    static const struct diag_slow slow = {7, "kv.put", 2, {1, 2, 3, 4, 5}, NULL};
    static const uint32_t to[] = {3};
    static const struct diag_move move = {.group = 1, .state = "stuck", .to = {to, 1}};
    const struct diag *f;

    (void)state;
    world_make_joint(4, 3, 3, 1);
    world.nodes[1].clock_ms = -700;
    world.nodes[1].zone = "a\033[2J\xc3\xa4";
    world_diag(2)->slow = &slow;
    world_diag(2)->slow_count = 1;
    world_deafen(2, 4, 6000)->trouble = "another cluster";
    world.nodes[1].is_drained = true;
    world_impair_node(1);
    world.peers[1][0].delay_ms = 840;
    world.peers[1][0].loss_permille = 195;
    world.r.moves = &move;
    world.r.moves_count = 1;
    there_and_back();
    f = &diag_node_find(&got, 2)->diag;
    assert_true(got.nodes[1].clock_ms == -700);
    assert_string_equal(got.nodes[1].zone, "a?[2J??");
    assert_string_equal(got.nodes[0].zone, "");
    assert_int_equal(f->slow[0].us[DIAG_ANSWER], 5);
    assert_string_equal(f->slow[0].trace, "");
    assert_string_equal(diag_peer_find(f, 4)->trouble, "another cluster");
    assert_true(got.nodes[0].diag.is_impaired && got.nodes[1].is_drained);
    assert_true(f->peers[0].is_impaired && f->peers[0].is_node_impaired);
    assert_int_equal(f->peers[0].delay_ms, 840);
    assert_int_equal(f->peers[0].loss_permille, 195);
    assert_true(diag_ids_have(diag_replica_find(f, 2)->voters_old, 2));
    assert_false(diag_ids_have(diag_replica_find(f, 2)->voters, 2));
    assert_true(diag_ids_have(got.moves[0].to, 3));
    assert_int_equal(diag_note_at_ms(&got, "drill"), world.notes[1].at_ms);
    assert_int_equal(diag_note_at_ms(&got, "restore"), 0);
    assert_null(diag_replica_find(f, 3));
    assert_null(diag_node_find(&got, 5));
}

static void the_largest_report_fits_into_an_answer(void **state)
{
    struct health health;

    (void)state;
    world_make_joint(KV_NODES_MAX, KV_GROUPS_MAX, KV_REPLICAS_MAX, KV_REPLICAS_MAX);
    there_and_back();
    print_message("%zu bytes\n", bytes.len);
    assert_true(bytes.len < KV_RESPONSE_BYTES_MAX / 2); /* Ids may be longer. */
    assert_int_equal(health_check(&got, &arena, &health), 0);
    assert_int_equal(health.spare.nodes, 3);
}

static void skips_unknown_fields_and_tolerates_missing_ones(void **state)
{
    (void)state;
    assert_int_equal(
        diag_decode(LITERAL("\x83\xa3new\x91\x80\xa5"
                            "asked\x02\xa5nodes\x92\x92\xa1x\xa2id\x92\xc0\x07"),
                    &arena, &got),
        0);
    assert_int_equal(got.asked, 2);
    assert_int_equal(got.nodes_count, 1);
    assert_int_equal(got.nodes[0].id, 7);
    assert_string_equal(got.nodes[0].diag.version, "");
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
        assert_int_equal(diag_decode(wrong[i], &arena, &got), KV_EPROTO);
        assert_int_equal(got.nodes_count, 0);
    }
    world_make(2, 2, 2);
    there_and_back();
    for (size_t len = 0; len < bytes.len; len++) {
        assert_int_equal(diag_decode(kv_bytes(bytes.data, len), &arena, &got),
                         KV_EPROTO);
    }
}

static void a_decoded_report_can_be_checked(void **state)
{
    uint32_t judged = 0;
    struct health health;
    struct prng p;

    (void)state;
    test_seed(&p, 7);
    world_make_joint(4, 3, 3, 1);
    there_and_back();
    for (uint32_t round = 0; round < fault_sample_count(3000); round++) {
        size_t at = prng_below(&p, bytes.len);
        uint8_t was = bytes.data[at];

        arena_reset(&arena);
        bytes.data[at] = (uint8_t)(prng_next(&p) >> (56 + prng_below(&p, 8)));
        if (diag_decode(buf_bytes(&bytes), &arena, &got) == 0) {
            assert_int_equal(health_check(&got, &arena, &health), 0);
            assert_int_equal(health_without(&got, 2, &arena, &health), 0);
            judged++;
        } else {
            bytes.data[at] = was;
        }
        if (round % 30 == 0) {
            there_and_back();
        }
    }
    assert_true(judged > fault_sample_count(1000));
}

static void reports_allocation_failures(void **state)
{
    struct health health;
    int rc = KV_ENOMEM;

    (void)state;
    world_make(3, 3, 3);
    there_and_back();
    for (size_t most = 128; rc == KV_ENOMEM; most += 128) {
        struct arena small;

        arena_init(&small, 64, most);
        rc = diag_decode(buf_bytes(&bytes), &small, &got);
        rc = rc != 0 ? rc : health_check(&got, &small, &health);
        if (rc == 0) {
            assert_string_equal(health.verdict, "This cluster can lose 1 more node.");
        }
        arena_close(&small);
    }
    assert_int_equal(rc, 0);
}

static void computes_quantiles_between_two_reports(void **state)
{
    const struct diag_times before = {{1000}}, now = {{1000, 98, 0, 2}};
    const struct diag_times endless = {.buckets[DIAG_BUCKETS - 1] = 1};

    (void)state;
    assert_int_equal(diag_quantile_us(&now, &before, 490), 175);
    assert_int_equal(diag_quantile_us(&now, &before, 990), 750);
    assert_int_equal(diag_quantile_us(&now, NULL, 500), 55);
    assert_int_equal(diag_quantile_us(&now, &now, 500), 0);
    assert_int_equal(diag_quantile_us(&before, &now, 500), 0);
    assert_int_equal(diag_quantile_us(&endless, NULL, 500), 10000000);
}

/* KV_WRITE_SEEDS=1 regenerates the seed. */
static void the_seed_of_the_fuzzer_is_a_report(void **state)
{
    const char *path = "tests/fuzz/corpus/diagnostics/joint";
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
        diag_decode(kv_bytes(seed, fread(seed, 1, sizeof seed, file)), &arena, &got),
        0);
    (void)fclose(file);
    assert_int_equal(fault_tolerance_find(&got, 0).nodes_whole, 1);
}

static int decoded(void)
{
    assert_int_equal(bytes.error, 0);
    return diag_decode(buf_bytes(&bytes), &arena, &got);
}

/* Begins a report that has one list of `rows` rows with one column. */
static void list_begin(const char *list, const char *column, uint32_t rows)
{
    buf_reset(&bytes);
    pack_map(&bytes, 1);
    pack_str(&bytes, list);
    pack_array(&bytes, rows + 1);
    pack_array(&bytes, 1);
    pack_str(&bytes, column);
}

static void what_is_empty_is_left_out_of_maps_but_not_of_rows(void **state)
{
    static const uint32_t wanted[] = {6, UINT32_MAX};
    static const struct diag_group groups[] = {{0}, {4, 5, {wanted, 2}}};
    static const struct diag_note note = {NULL, 7};
    const struct diag_report r = {.epoch = 1,
                                  .asked = 3,
                                  .is_restoring = true,
                                  .groups = groups,
                                  .groups_count = 2,
                                  .notes = &note,
                                  .notes_count = 1};
    struct diag_node node = {.diag = {.version = "", .fs = "x"}};

    (void)state;
    diag_encode(&bytes, &r);
    assert_string_equal(test_print(&bytes),
                        "{\"epoch\"=>1, \"asked\"=>3, \"is_restoring\"=>true, "
                        "\"groups\"=>[[\"id\", \"slots\", \"wanted\"], [0, 0, []], "
                        "[4, 5, [6, 4294967295]]], "
                        "\"notes\"=>[[\"name\", \"at_ms\"], [\"\", 7]]}");
    assert_int_equal(decoded(), 0);
    assert_memory_equal(got.groups[1].wanted.ids, wanted, sizeof wanted);
    assert_true(got.groups[0].wanted.count == 0 && got.groups[1].wanted.count == 2);
    buf_reset(&bytes);
    diag_encode(&bytes, &(struct diag_report){.nodes = &node, .nodes_count = 1});
    assert_non_null(strstr(test_print(&bytes),
                           "[0, \"\", \"\", 0, 0, 0, false, false, 0, 0, 0, "
                           "{\"fs\"=>\"x\", "
                           "\"syncs\"=>[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0], "));
    assert_int_equal(diag_decode(LITERAL("\x80"), &arena, &got), 0);
    assert_true(got.epoch == 0 && got.nodes == NULL);
}

static void each_value_must_have_its_type(void **state)
{
    static const struct diag_slow slow = {7, "kv.put", 2, {1, 2, 3, 4, 5}, "t"};
    char field[SPOIL_FIELD_BYTES];
    struct buf spoiled;
    uint32_t n = 0;

    (void)state;
    world_make_joint(2, 1, 1, 1);
    world_diag(2)->slow = &slow;
    world_diag(2)->slow_count = 1;
    there_and_back();
    buf_init(&spoiled, KV_RESPONSE_BYTES_MAX);
    for (; spoil(buf_bytes(&bytes), n, &spoiled, field); n++) {
        arena_reset(&arena);
        assert_int_equal(diag_decode(buf_bytes(&spoiled), &arena, &got), KV_EPROTO);
        assert_true(got.nodes == NULL && got.asked == 0);
    }
    assert_true(n > 200);
    buf_close(&spoiled);
}

static void lists_have_a_greatest_length_and_some_ascend(void **state)
{
    static const struct {
        const char *list, *column;
        uint32_t most;
        bool ascends;
    } rows[] = {{"nodes", "id", KV_NODES_MAX, true},
                {"groups", "id", KV_GROUPS_MAX, true},
                {"moves", "group", KV_GROUPS_MAX, false},
                {"notes", "at_ms", DIAG_NOTES_MAX, false}};
    static const struct {
        uint64_t first, second;
        bool is_in_order;
    } pairs[] = {{0, 1, true},  {0, 0, false},         {5, 5, false},
                 {5, 4, false}, {1, UINT32_MAX, true}, {1, UINT32_MAX + 1ull, false}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const uint32_t counts[] = {0, 1, rows[i].most, rows[i].most + 1};

        for (size_t k = 0; k < KV_ARRAY_COUNT(counts); k++) {
            list_begin(rows[i].list, rows[i].column, counts[k]);
            for (uint32_t id = 0; id < counts[k]; id++) {
                pack_array(&bytes, 1);
                pack_uint(&bytes, id);
            }
            assert_int_equal(decoded(), k == 3 ? KV_EPROTO : 0);
            assert_int_equal(got.nodes_count + got.groups_count + got.moves_count +
                                 got.notes_count,
                             k == 3 ? 0 : counts[k]);
        }
        for (size_t k = 0; k < KV_ARRAY_COUNT(pairs); k++) {
            list_begin(rows[i].list, rows[i].column, 2);
            pack_array(&bytes, 1);
            pack_uint(&bytes, pairs[k].first);
            pack_array(&bytes, 1);
            pack_uint(&bytes, pairs[k].second);
            assert_int_equal(decoded(),
                             pairs[k].is_in_order || !rows[i].ascends ? 0 : KV_EPROTO);
        }
    }
}

static void of_the_lists_of_a_node_only_replicas_ascend(void **state)
{
    static const struct diag_peer peers[] = {{.id = 3}, {.id = 2}};
    static const struct diag_replica replicas[] = {{.group = 3}, {.group = 2}};
    static const struct diag_slow slow[DIAG_SLOW_MAX + 1];
    struct diag_node node = {.diag = {.peers = peers,
                                      .peers_count = 2,
                                      .slow = slow,
                                      .slow_count = DIAG_SLOW_MAX + 1,
                                      .replicas = replicas}};
    const struct diag_report r = {.nodes = &node, .nodes_count = 1};

    (void)state;
    diag_encode(&bytes, &r);
    assert_int_equal(decoded(), 0);
    assert_int_equal(got.nodes[0].diag.slow_count, DIAG_SLOW_MAX);
    node.diag.replicas_count = 2;
    buf_reset(&bytes);
    diag_encode(&bytes, &r);
    assert_int_equal(decoded(), KV_EPROTO);
}

static void ids_columns_and_buckets_have_a_greatest_number(void **state)
{
    (void)state;
    for (uint32_t more = 0; more < 2; more++) {
        list_begin("groups", "wanted", 1);
        pack_array(&bytes, 1);
        pack_array(&bytes, KV_NODES_MAX + more);
        for (uint32_t i = 0; i < KV_NODES_MAX + more; i++) {
            pack_uint(&bytes, i);
        }
        assert_int_equal(decoded(), more ? KV_EPROTO : 0);

        buf_reset(&bytes);
        buf_append_bytes(&bytes, LITERAL("\x81\xa5notes\x91"));
        pack_array(&bytes, 255 + more);
        for (uint32_t i = 0; i < 255 + more; i++) {
            pack_str(&bytes, "later");
        }
        assert_int_equal(decoded(), more ? KV_EPROTO : 0);
    }
    /* A later version may have more buckets, or fewer. */
    for (uint32_t count = DIAG_BUCKETS - 1; count <= DIAG_BUCKETS + 1; count++) {
        list_begin("nodes", "facts", 1);
        buf_append_bytes(&bytes, LITERAL("\x91\x81\xa5syncs"));
        pack_array(&bytes, count);
        for (uint32_t i = 0; i < count; i++) {
            pack_uint(&bytes, 10 + i);
        }
        assert_int_equal(decoded(), 0);
        for (uint32_t i = 0; i < DIAG_BUCKETS; i++) {
            assert_int_equal(got.nodes[0].diag.syncs.buckets[i],
                             i < count ? 10 + i : 0);
        }
        assert_int_equal(got.nodes[0].diag.sync_p99_us, 0);
    }
    assert_int_equal(
        diag_decode(LITERAL("\x81\xa5nodes\x92\x92\xa2id\xa2id\x92\x01\x01"), &arena,
                    &got),
        KV_EPROTO);
}

static void the_reason_to_wait_may_be_longer_than_other_texts(void **state)
{
    char text[DIAG_WAITING_MAX + 2] = {0};
    struct diag_node node = {.id = 1, .diag.waiting = text};

    (void)state;
    memset(text, 'x', DIAG_WAITING_MAX + 1);
    buf_reset(&bytes);
    diag_encode(&bytes, &(struct diag_report){.nodes = &node, .nodes_count = 1});
    assert_int_equal(decoded(), 0);
    assert_string_equal(got.nodes[0].diag.waiting, text + 1);
}

static void texts_are_cut_and_made_printable(void **state)
{
    char text[DIAG_TEXT_MAX + 2] = {0};
    struct diag_note note = {text, 1};
    size_t len;

    (void)state;
    for (int c = 0; c < 256; c++) {
        text[0] = (char)c;
        list_begin("notes", "name", 1);
        pack_array(&bytes, 1);
        pack_str_bytes(&bytes, kv_bytes(text, 1));
        assert_int_equal(decoded(), 0);
        text[0] = (char)(c >= 0x20 && c < 0x7f ? c : '?');
        assert_string_equal(got.notes[0].name, text);
    }
    memset(text, 'x', DIAG_TEXT_MAX + 1);
    list_begin("notes", "name", 1);
    pack_array(&bytes, 1);
    pack_str(&bytes, text);
    assert_int_equal(decoded(), 0);
    assert_string_equal(got.notes[0].name, text + 1);
    buf_reset(&bytes);
    diag_encode(&bytes, &(struct diag_report){.notes = &note, .notes_count = 1});
    len = bytes.len;
    note.name = text + 1;
    diag_encode(&bytes, &(struct diag_report){.notes = &note, .notes_count = 1});
    assert_int_equal(bytes.len, 2 * len);
}

/* Elements past a list's count must not be found. */
static void finds_each_item_of_a_list_and_no_other(void **state)
{
    struct diag_replica replicas[9];
    struct diag_peer peers[9];
    struct diag_node nodes[9];
    struct diag_note notes[] = {{NULL, 4}, {"b", 5}, {"a", 6}};
    uint32_t ids[9];

    (void)state;
    for (uint32_t i = 0; i < 9; i++) {
        replicas[i].group = peers[i].id = nodes[i].id = ids[i] = 2 * i + 1;
    }
    for (uint32_t count = 0; count < 9; count++) {
        const struct diag f = {.peers = peers,
                               .peers_count = count,
                               .replicas = replicas,
                               .replicas_count = count};
        const struct diag_report r = {.nodes = nodes, .nodes_count = count};

        for (uint64_t id = 0; id < 19; id++) {
            bool is = id % 2 == 1 && id / 2 < count;

            assert_ptr_equal(diag_replica_find(&f, id), is ? &replicas[id / 2] : NULL);
            assert_ptr_equal(diag_peer_find(&f, id), is ? &peers[id / 2] : NULL);
            assert_ptr_equal(diag_node_find(&r, id), is ? &nodes[id / 2] : NULL);
            assert_int_equal(diag_ids_have((struct diag_ids){ids, count}, id), is);
        }
    }
    got = (struct diag_report){.notes = notes, .notes_count = 2};
    assert_int_equal(diag_note_at_ms(&got, "b"), 5);
    assert_int_equal(diag_note_at_ms(&got, "a"), 0);
    got.notes++;
    assert_int_equal(diag_note_at_ms(&got, "b"), 5);
}

static void a_quantile_lies_between_the_bounds_of_its_bucket(void **state)
{
    static const uint64_t bounds[] = {0,      100,    250,     500,     1000,
                                      2500,   5000,   10000,   25000,   50000,
                                      100000, 250000, 1000000, 10000000};
    const struct diag_times two = {{1, 0, 0, 1}};

    (void)state;
    for (uint32_t i = 0; i + 1 < DIAG_BUCKETS; i++) {
        struct diag_times times = {0};

        times.buckets[i] = 1;
        assert_int_equal(diag_quantile_us(&times, NULL, 0), KV_MAX(bounds[i], 1));
        assert_int_equal(diag_quantile_us(&times, NULL, 500),
                         (bounds[i] + bounds[i + 1]) / 2);
        assert_int_equal(diag_quantile_us(&times, NULL, 1000), bounds[i + 1]);
    }
    assert_int_equal(diag_quantile_us(&two, NULL, 500), 100);
    assert_int_equal(diag_quantile_us(&two, NULL, 750), 750);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

static const struct CMUnitTest tests[] = {
    CASE(no_field_of_a_node_is_lost),
    CASE(lists_of_a_report_round_trip),
    CASE(the_largest_report_fits_into_an_answer),
    CASE(skips_unknown_fields_and_tolerates_missing_ones),
    CASE(refuses_what_is_no_report),
    CASE(a_decoded_report_can_be_checked),
    CASE(reports_allocation_failures),
    CASE(computes_quantiles_between_two_reports),
    CASE(the_seed_of_the_fuzzer_is_a_report),
    CASE(what_is_empty_is_left_out_of_maps_but_not_of_rows),
    CASE(each_value_must_have_its_type),
    CASE(lists_have_a_greatest_length_and_some_ascend),
    CASE(of_the_lists_of_a_node_only_replicas_ascend),
    CASE(ids_columns_and_buckets_have_a_greatest_number),
    CASE(the_reason_to_wait_may_be_longer_than_other_texts),
    CASE(texts_are_cut_and_made_printable),
    CASE(finds_each_item_of_a_list_and_no_other),
    CASE(a_quantile_lies_between_the_bounds_of_its_bucket),
};

TEST_MAIN("rpc/diagnostics", tests)
