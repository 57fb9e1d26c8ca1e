/* tests/rpc/test_token.c - session tokens: small, checked, merged. */
#include "tests/rpc/rpc_test.h"

#include "common/base/crc.h"
#include "common/base/prng.h"
#include "rpc/token.h"

enum {
    CLUSTER = 77
};

struct tok {
    uint8_t bytes[KV_TOKEN_BYTES_MAX];
    size_t len;
};

static struct kv_bytes view(const struct tok *t)
{
    return kv_bytes(t->bytes, t->len);
}

static void add(struct tok *t, uint32_t group, uint64_t rev)
{
    struct kv_bytes token = view(t);
    struct arena a;

    arena_init(&a, 1024, 2 * KV_TOKEN_BYTES_MAX);
    assert_true(token_add(&a, CLUSTER, group, rev, &token));
    assert_true(token.len <= t->len + TOKEN_ONE_BYTES_MAX);
    memcpy(t->bytes, token.data, token.len);
    t->len = token.len;
    arena_close(&a);
}

static void positions_only_grow(void **state)
{
    struct tok *t = calloc(1, sizeof *t);
    uint64_t naive[64] = {0};
    struct prng p;

    (void)state;
    prng_init(&p, 5);
    t->len = 0;
    for (uint32_t i = 0; i < 2000; i++) {
        uint32_t group = (uint32_t)prng_below(&p, 64);
        uint64_t rev = prng_next(&p) >> prng_below(&p, 64);

        naive[group] = rev > naive[group] ? rev : naive[group];
        add(t, group, rev);
        assert_true(token_is_valid(view(t), CLUSTER));
        for (uint32_t g = 0; g < 64; g++) {
            assert_true(token_rev(view(t), g) == naive[g]);
        }
    }
    free(t);
}

static void an_array_of_revisions_makes_the_same_token(void **state)
{
    static uint64_t revs[KV_GROUPS_MAX];
    static uint8_t bytes[KV_TOKEN_BYTES_MAX];
    struct tok *t = calloc(1, sizeof *t);

    (void)state;
    assert_int_equal(token_pack(token_fold(CLUSTER), revs, KV_GROUPS_MAX, bytes), 0);
    assert_int_equal(token_raise(kv_bytes(NULL, 0), revs), 0);
    t->len = 0;
    for (uint32_t i = 0; i < 40; i++) {
        uint32_t group = i * i * 37 % KV_GROUPS_MAX;

        add(t, group, 1000 + 7919 * i);
        assert_in_range(token_raise(view(t), revs), group + 1, KV_GROUPS_MAX);
        assert_int_equal(revs[group], token_rev(view(t), group));
        assert_int_equal(token_pack(token_cluster(view(t)), revs, KV_GROUPS_MAX, bytes),
                         t->len);
        assert_memory_equal(bytes, t->bytes, t->len);
    }
    add(t, 3, 1);
    revs[3] = 9;
    (void)token_raise(view(t), revs);
    assert_int_equal(revs[3], 9);
    free(t);
}

static void eight_groups_take_few_bytes(void **state)
{
    struct tok *t = calloc(1, sizeof *t);

    (void)state;
    t->len = 0;
    add(t, 3, 1000000);
    assert_int_equal(t->len, 13);
    for (uint32_t g = 1; g <= 8; g++) {
        add(t, g, 1000000);
    }
    assert_int_equal(t->len, 41);
    for (uint32_t g = 0; g < KV_GROUPS_MAX; g++) {
        add(t, g, UINT64_MAX);
    }
    assert_true(t->len <= KV_TOKEN_BYTES_MAX);
    assert_true(token_is_valid(view(t), CLUSTER));
    free(t);
}

static void what_is_changed_or_foreign_is_refused(void **state)
{
    struct tok *t = calloc(1, sizeof *t);

    (void)state;
    t->len = 0;
    assert_true(token_is_valid(view(t), CLUSTER));
    add(t, 2, 300);
    add(t, 9, 70000);
    assert_true(token_is_valid(view(t), 0));
    assert_false(token_is_valid(view(t), CLUSTER + 1));
    for (size_t i = 0; i < t->len * 8; i++) {
        t->bytes[i / 8] ^= (uint8_t)(1u << i % 8);
        assert_false(token_is_valid(view(t), CLUSTER));
        t->bytes[i / 8] ^= (uint8_t)(1u << i % 8);
    }
    for (size_t len = 1; len < t->len; len++) {
        assert_false(token_is_valid(kv_bytes(t->bytes, len), CLUSTER));
    }
    free(t);
}

/* Two tokens that say the same are the same bytes. */
static void each_position_has_one_form(void **state)
{
    static const struct {
        const char *bytes; /* Of a group's distance and its revision. */
        size_t len;
        bool is_valid;
    } rows[] = {
        {"\x01\x05", 2, true},
        {"\x81\x00\x05", 3, false}, /* 1 and 5, but longer. */
        {"\x01\x85\x00", 3, false},
        {"\x01\x85\x80\x00", 4, false},
        {"\x01\x80\x01", 3, true},
        {"\x00\x05", 2, false}, /* Both are at least 1. */
        {"\x01\x00", 2, false},
        {"\x01", 1, false},
        {"\x01\x85", 2, false},
        {"\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", 11, true},
        {"\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02", 11, false},
        {"\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x81\x00", 12, false},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint8_t token[TOKEN_ONE_BYTES_MAX + 8] = {1};
        size_t len = TOKEN_HEAD_BYTES + rows[i].len;

        kv_put_u32le(token + 5, token_fold(CLUSTER));
        memcpy(token + TOKEN_HEAD_BYTES, rows[i].bytes, rows[i].len);
        kv_put_u32le(token + 1, kv_crc32c(0, token + 5, len - 5));
        if (token_is_valid(kv_bytes(token, len), CLUSTER) != rows[i].is_valid) {
            fail_msg("row %zu", i);
        }
    }
}

static void tokens_are_compared_by_group(void **state)
{
    struct tok a = {0}, limit = {0};

    (void)state;
    add(&a, 1, 300);
    add(&a, 2, 5);
    add(&a, 9, 7);
    add(&limit, 2, 6);
    assert_true(token_covers(view(&a), kv_bytes(NULL, 0)));
    assert_true(token_covers(view(&a), view(&a)));
    assert_false(token_covers(view(&a), view(&limit)));
    add(&a, 2, 6);
    assert_true(token_covers(view(&a), view(&limit)));
    add(&limit, 3, 1);
    assert_false(token_covers(view(&a), view(&limit)));
    assert_false(token_covers(kv_bytes(NULL, 0), view(&limit)));
}

static void an_unmarked_position_keeps_its_target(void **state)
{
    static uint8_t room[KV_TOKEN_BYTES_MAX], large[KV_TOKEN_BYTES_MAX];
    struct tok a = {0}, b = {0};
    struct kv_bytes pos, target;

    (void)state;
    add(&a, 1, 3);
    add(&b, 1, 400);
    pos = view(&a);
    assert_false(token_unmarked_split(&pos, &target));
    pos = kv_bytes(room, token_unmarked_make(view(&a), view(&b), room));
    assert_false(token_is_valid(pos, 0));
    assert_true(token_unmarked_split(&pos, &target));
    assert_true(kv_bytes_equal(pos, view(&a)));
    assert_true(kv_bytes_equal(target, view(&b)));

    pos = kv_bytes(room,
                   token_unmarked_make(view(&a), kv_bytes(large, sizeof large), room));
    assert_false(token_unmarked_split(&(struct kv_bytes){room, pos.len - 1}, &target));
    assert_true(token_unmarked_split(&pos, &target));
    assert_int_equal(target.len, 0);
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(tokens_are_compared_by_group),
    cmocka_unit_test(an_unmarked_position_keeps_its_target),
    cmocka_unit_test(positions_only_grow),
    cmocka_unit_test(an_array_of_revisions_makes_the_same_token),
    cmocka_unit_test(eight_groups_take_few_bytes),
    cmocka_unit_test(what_is_changed_or_foreign_is_refused),
    cmocka_unit_test(each_position_has_one_form),
};

TEST_MAIN("token", tests)
