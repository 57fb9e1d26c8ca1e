/* tests/storage/test_row.c - rows and small records as bytes: right, or refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/arena.h"
#include "common/base/crc.h"
#include "common/base/err.h"
#include "storage/meta.h"
#include "storage/row.h"

static const struct row sample = {.kind = ROW_KV,
                                  .slot = 16383,
                                  .rev = 0x123456789abcdef0,
                                  .key = {(const uint8_t *)"a key", 5},
                                  .value = {(const uint8_t *)"its value", 9}};

static void a_row_comes_back_as_it_went_in(void **unused)
{
    uint8_t bytes[64];
    struct row r;

    (void)unused;
    row_encode(7, &sample, bytes);
    assert_int_equal(
        row_decode(7, ROW_KV, sample.key, kv_bytes(bytes, ROW_HEAD_BYTES + 9), &r), 0);
    assert_int_equal(r.slot, sample.slot);
    assert_int_equal(r.rev, sample.rev);
    assert_true(kv_bytes_equal(r.value, sample.value));
    assert_int_equal(row_hash(&r), row_hash(&sample));
}

/* And a copy stands for itself: nothing of it lies where the row lay. */
static void a_row_of_any_size_comes_back_and_is_copied(void **unused)
{
    uint8_t key[20];
    uint8_t value[40];
    struct arena arena;

    (void)unused;
    arena_init(&arena, 4096, 0);
    for (size_t i = 0; i < sizeof key * (sizeof value + 1); i++) {
        uint8_t bytes[ROW_HEAD_BYTES + sizeof value] = {0};
        struct row in = {.kind = ROW_META, .slot = 5, .rev = i};
        struct row out;
        struct row copy;
        uint64_t hash;

        memset(key, 'a' + (int)(i % 26), sizeof key);
        memset(value, 'A' + (int)(i % 26), sizeof value);
        in.key = kv_bytes(key, 1 + i % sizeof key);
        in.value = kv_bytes(value, i / sizeof key);
        hash = row_hash(&in);
        row_encode(3, &in, bytes);
        assert_int_equal(row_decode(3, ROW_META, in.key,
                                    kv_bytes(bytes, ROW_HEAD_BYTES + in.value.len),
                                    &out),
                         0);
        assert_int_equal(row_hash(&out), hash);
        assert_int_equal(row_copy(&arena, &out, &copy), 0);
        memset(key, 0, sizeof key);
        memset(bytes, 0, sizeof bytes);
        assert_int_equal(row_hash(&copy), hash);
    }
    arena_close(&arena);
}

/* A row of these lengths, with the checksum that row.h describes: 0, or why not. */
static int decode_of(uint8_t *bytes, size_t key_len, size_t value_len)
{
    const uint8_t head[5] = {7, 0, 0, 0, ROW_KV};
    struct kv_bytes key = kv_bytes(bytes, key_len);
    uint8_t *value = bytes + key_len;
    size_t len = ROW_HEAD_BYTES + value_len;
    struct row r;
    uint32_t crc = kv_crc32c(kv_crc32c(0, head, sizeof head), key.data, key.len);

    memset(value, 0, len);
    value[4] = ROW_VERSION;
    value[5] = ROW_KV;
    kv_put_u32le(value, kv_crc32c(crc, value + 4, len - 4));
    return row_decode(7, ROW_KV, key, kv_bytes(value, len), &r);
}

static void a_row_has_its_limits(void **unused)
{
    static const struct {
        size_t key, value;
        bool fits;
    } cases[] = {
        {1, 0, true},
        {ROW_KEY_BYTES_MAX, ROW_VALUE_BYTES_MAX, true},
        {0, 0, false},
        {ROW_KEY_BYTES_MAX + 1, 0, false},
        {1, ROW_VALUE_BYTES_MAX + 1, false},
    };
    uint8_t *bytes = kv_mem_zalloc(2 * ROW_VALUE_BYTES_MAX);

    (void)unused;
    assert_non_null(bytes);
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        const struct row r = {.kind = ROW_KV,
                              .key = kv_bytes(bytes, cases[i].key),
                              .value = kv_bytes(bytes, cases[i].value)};

        assert_int_equal(row_fits(&r), cases[i].fits);
        assert_int_equal(decode_of(bytes, cases[i].key, cases[i].value),
                         cases[i].fits ? 0 : KV_EDAMAGED);
    }
    kv_mem_free(bytes);
}

static void a_row_under_another_key_kind_or_group_is_damage(void **unused)
{
    uint8_t bytes[64];
    struct kv_bytes value = kv_bytes(bytes, ROW_HEAD_BYTES + 9);
    struct row r;

    (void)unused;
    row_encode(7, &sample, bytes);
    assert_int_equal(row_decode(8, ROW_KV, sample.key, value, &r), KV_EDAMAGED);
    assert_int_equal(row_decode(7, ROW_META, sample.key, value, &r), KV_EDAMAGED);
    assert_int_equal(row_decode(7, ROW_KV, kv_bytes_str("a kez"), value, &r),
                     KV_EDAMAGED);
    for (size_t bit = 0; bit < value.len * 8; bit++) {
        bytes[bit / 8] ^= (uint8_t)(1U << bit % 8);
        assert_int_equal(row_decode(7, ROW_KV, sample.key, value, &r), KV_EDAMAGED);
        bytes[bit / 8] ^= (uint8_t)(1U << bit % 8);
    }
    for (size_t len = 0; len < value.len; len++) {
        assert_int_equal(row_decode(7, ROW_KV, sample.key, kv_bytes(bytes, len), &r),
                         KV_EDAMAGED);
    }
}

/* Every field counts, and bytes cannot move from the key to the value. */
static void the_hash_covers_every_field(void **unused)
{
    struct row r = sample;

    (void)unused;
    r.kind = ROW_META;
    assert_int_not_equal(row_hash(&r), row_hash(&sample));
    r = sample;
    r.slot--;
    assert_int_not_equal(row_hash(&r), row_hash(&sample));
    r = sample;
    r.rev++;
    assert_int_not_equal(row_hash(&r), row_hash(&sample));
    r = sample;
    r.key = kv_bytes("a keyits", 8);
    r.value = kv_bytes(" value", 6);
    assert_int_not_equal(row_hash(&r), row_hash(&sample));
}

static void a_log_record_comes_back_and_every_bit_counts(void **unused)
{
    uint8_t bytes[META_LOG_BYTES];
    uint8_t again[META_LOG_BYTES];
    struct log_state in = {.term = 9,
                           .vote = 2,
                           .base = {.pos = {5, 3}, .hash = 11, .time_ms = 12},
                           .last = {.pos = {50, 8},
                                    .type = 2,
                                    .payload_bytes = 77,
                                    .time_ms = 13,
                                    .hash = 14},
                           .commit_hint = 40};
    struct log_state out;

    (void)unused;
    meta_log_encode(3, &in, bytes);
    assert_int_equal(meta_log_decode(3, kv_bytes(bytes, sizeof bytes), &out), 0);
    meta_log_encode(3, &out, again);
    assert_memory_equal(bytes, again, sizeof bytes);
    assert_int_equal(out.term, 9);
    assert_int_equal(out.vote, 2);
    assert_int_equal(out.commit_hint, 40);
    assert_memory_equal(&out.base, &in.base, sizeof in.base);
    assert_memory_equal(&out.last.pos, &in.last.pos, sizeof in.last.pos);
    assert_int_equal(out.last.type, 2);
    assert_int_equal(out.last.payload_bytes, 77);
    assert_int_equal(out.last.time_ms, 13);
    assert_int_equal(out.last.hash, 14);
    assert_int_equal(meta_log_decode(4, kv_bytes(bytes, sizeof bytes), &out),
                     KV_EDAMAGED);
    for (size_t bit = 0; bit < sizeof bytes * 8; bit++) {
        bytes[bit / 8] ^= (uint8_t)(1U << bit % 8);
        assert_int_equal(meta_log_decode(3, kv_bytes(bytes, sizeof bytes), &out),
                         KV_EDAMAGED);
        bytes[bit / 8] ^= (uint8_t)(1U << bit % 8);
    }
}

static void a_state_record_comes_back_with_its_configuration(void **unused)
{
    uint8_t bytes[META_STATE_BYTES_MAX];
    struct state_meta in = {.applied = {.pos = {5, 3}, .hash = 11, .time_ms = 12},
                            .config = {.voters_count = 2, .voters = {1, 4}, .w = 2},
                            .config_index = 3,
                            .state_hash = 99,
                            .rows_count = 7,
                            .rows_bytes = 70,
                            .changes_hash = 101,
                            .mark = true};
    struct state_meta out;
    uint32_t generation;
    size_t len;

    (void)unused;
    len = meta_state_encode(3, &in, 6, bytes);
    assert_int_equal(meta_state_decode(3, kv_bytes(bytes, len), &out, &generation), 0);
    assert_memory_equal(&out.applied, &in.applied, sizeof in.applied);
    assert_memory_equal(&out.config, &in.config, sizeof in.config);
    assert_int_equal(out.config_index, 3);
    assert_int_equal(out.state_hash, 99);
    assert_int_equal(out.rows_count, 7);
    assert_int_equal(out.rows_bytes, 70);
    assert_int_equal(out.changes_hash, 101);
    assert_true(out.mark);
    assert_int_equal(generation, 6);
    for (size_t cut = 0; cut < len; cut++) {
        assert_int_equal(meta_state_decode(3, kv_bytes(bytes, cut), &out, &generation),
                         KV_EDAMAGED);
    }
    for (size_t bit = 0; bit < len * 8; bit++) {
        bytes[bit / 8] ^= (uint8_t)(1U << bit % 8);
        assert_int_equal(meta_state_decode(3, kv_bytes(bytes, len), &out, &generation),
                         KV_EDAMAGED);
        bytes[bit / 8] ^= (uint8_t)(1U << bit % 8);
    }
    in.config = (struct raft_config){0}; /* A replica that waits to be told. */
    len = meta_state_encode(3, &in, 6, bytes);
    assert_int_equal(meta_state_decode(3, kv_bytes(bytes, len), &out, &generation), 0);
    assert_int_equal(out.config.voters_count, 0);
}

static void an_identity_comes_back_with_its_peers(void **unused)
{
    uint8_t bytes[META_IDENTITY_BYTES_MAX];
    struct store_identity in = {.cluster = 1,
                                .node = 2,
                                .incarnation = 3,
                                .boots = 4,
                                .peers_count = STORE_NODES_MAX};
    struct store_identity out;
    size_t len;

    (void)unused;
    for (uint32_t i = 0; i < STORE_NODES_MAX; i++) {
        in.peers[i].node = i + 1;
        in.peers[i].incarnation = 1000 + i;
    }
    len = meta_identity_encode(&in, bytes);
    assert_int_equal(meta_identity_decode(kv_bytes(bytes, len), &out), 0);
    assert_int_equal(out.cluster, 1);
    assert_int_equal(out.node, 2);
    assert_int_equal(out.incarnation, 3);
    assert_int_equal(out.boots, 4);
    assert_int_equal(out.peers_count, STORE_NODES_MAX);
    assert_int_equal(out.peers[63].node, 64);
    assert_int_equal(out.peers[63].incarnation, 1063);
    assert_int_equal(meta_identity_decode(kv_bytes(bytes, len - 12), &out),
                     KV_EDAMAGED);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_row_comes_back_as_it_went_in),
        cmocka_unit_test(a_row_of_any_size_comes_back_and_is_copied),
        cmocka_unit_test(a_row_has_its_limits),
        cmocka_unit_test(a_row_under_another_key_kind_or_group_is_damage),
        cmocka_unit_test(the_hash_covers_every_field),
        cmocka_unit_test(a_log_record_comes_back_and_every_bit_counts),
        cmocka_unit_test(a_state_record_comes_back_with_its_configuration),
        cmocka_unit_test(an_identity_comes_back_with_its_peers),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/row", tests, NULL, NULL);
}
