/* tests/server/test_effect.c - round trips of effects and patches; invalid bodies. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/base/prng.h"
#include "rpc/limits.h"
#include "server/apply/effect.h"
#include "storage/store.h"

enum {
    VALUE_BYTES = 2000,
};

/* Overwrites, inserts or removes a few bytes. Returns the new length. */
static size_t edit(struct prng *prng, uint8_t *value, size_t len)
{
    size_t at = prng_below(prng, len + 1), gone = prng_below(prng, 40);
    size_t added = prng_below(prng, 2) == 0 ? gone : prng_below(prng, 40);

    gone = KV_MIN(gone, len - at);
    memmove(value + at + added, value + at + gone, len - at - gone);
    for (size_t i = 0; i < added; i++) {
        value[at + i] = (uint8_t)prng_below(prng, 3);
    }
    return len + added - gone;
}

static void a_patch_makes_the_new_value_of_the_old(void **state)
{
    static uint8_t before[VALUE_BYTES], after[2 * VALUE_BYTES];
    struct arena arena;
    struct prng prng;
    struct buf b;
    int patches = 0;

    (void)state;
    prng_init(&prng, 1);
    arena_init(&arena, 8192, 0);
    buf_init(&b, 8192);
    for (uint64_t round = 0; round < 3000; round++) {
        struct kv_bytes old = kv_bytes(before, prng_below(&prng, VALUE_BYTES)), rest;
        struct effect e = {EFFECT_PUT, ROW_KV, kv_bytes_str("k"), round,
                           kv_bytes(after, old.len)},
                      got;

        for (size_t i = 0; i < old.len; i++) {
            before[i] = after[i] = (uint8_t)prng_below(&prng, 1 + round % 5);
        }
        for (uint64_t n = prng_below(&prng, 4); n > 0; n--) {
            e.value.len = edit(&prng, after, e.value.len);
        }
        old.len = round % 7 == 0 ? 0 : old.len;
        buf_reset(&b);
        effect_encode(&b, &e, &old);
        rest = buf_bytes(&b);
        assert_true(effect_next(&rest, &got) && rest.len == 0);
        assert_true(got.until_ms == round && got.value.len <= e.value.len);
        if (got.verb == EFFECT_PATCH) {
            assert_int_equal(effect_patch(got.value, old, &arena, &got.value), 0);
            patches++;
        }
        assert_true(kv_bytes_equal(got.value, e.value));
        arena_reset(&arena);
    }
    assert_true(patches > 2000);
    buf_close(&b);
    arena_close(&arena);
}

static void a_body_that_is_cut_or_spoilt_is_invalid(void **state)
{
    /* Verb, kind, key bytes, a time for a filter's row; a patch's size, its tail, the
     * place of its piece, and that one's bytes. */
    static const uint8_t spoilt[][2] = {{0, 0},  {0, 4}, {1, ROW_META}, {2, 0},
                                        {3, 2},  {5, 1}, {19, 16},      {23, 1},
                                        {26, 2}, {29, 0}};
    static const uint8_t value[300] = {[10] = 1};
    struct effect e = {EFFECT_PUT, ROW_BLOOM, kv_bytes_str("k"), 0,
                       kv_bytes(value, sizeof value)};
    struct buf b;

    (void)state;
    buf_init(&b, 1024);
    effect_encode(&b, &e, &(struct kv_bytes){0});
    for (size_t len = 1; len <= b.len; len++) {
        assert_int_equal(effects_are_valid(kv_bytes(b.data, len)), len == b.len);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(spoilt); i++) {
        uint8_t was = b.data[spoilt[i][0]];

        b.data[spoilt[i][0]] = spoilt[i][1];
        assert_false(effects_are_valid(buf_bytes(&b)));
        b.data[spoilt[i][0]] = was;
    }
    buf_close(&b);
}

static void a_body_has_so_many_effects_and_no_more(void **state)
{
    struct effect e = {.verb = EFFECT_DEL, .kind = ROW_KV, .key = kv_bytes_str("k")};
    struct buf b;

    (void)state;
    buf_init(&b, KV_REQUEST_BYTES_MAX);
    for (int i = 0; i < EFFECTS_MAX; i++) {
        effect_encode(&b, &e, NULL);
    }
    assert_true(effects_are_valid(buf_bytes(&b)));
    effect_encode(&b, &e, NULL);
    assert_false(effects_are_valid(buf_bytes(&b)));
    buf_close(&b);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_patch_makes_the_new_value_of_the_old),
        cmocka_unit_test(a_body_that_is_cut_or_spoilt_is_invalid),
        cmocka_unit_test(a_body_has_so_many_effects_and_no_more),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/effect", tests, NULL, NULL);
}
