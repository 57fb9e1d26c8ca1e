/* tests/server/apply/test_effect.c - round trips of effects and patches; invalid
 * bodies. */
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

/* Encodes a PATCH, a SPLICE, or a SPLICE with arbitrary hints. */
static void encode_any(struct buf *b, const struct effect *e, struct kv_bytes old,
                       struct prng *prng)
{
    struct effect_hint items[3];
    uint32_t count = (uint32_t)prng_below(prng, 4), at = 0;

    for (uint32_t i = 0; i < count; i++) {
        at += (uint32_t)prng_below(prng, e->value.len - at + 1);
        items[i] = (struct effect_hint){at, (uint32_t)prng_below(prng, old.len + 1)};
    }
    if (prng_below(prng, 2) == 0) {
        effect_encode(b, e, &old);
    } else {
        effect_encode_splice(b, e, old, (struct effect_hints){items, count});
    }
}

static void a_patch_makes_the_new_value_of_the_old(void **state)
{
    static uint8_t before[VALUE_BYTES], after[2 * VALUE_BYTES];
    struct arena arena;
    struct prng prng;
    struct buf b;
    int patches = 0, splices = 0;

    (void)state;
    prng_init(&prng, 1);
    arena_init(&arena, 8192, 0);
    buf_init(&b, 8192);
    for (uint64_t round = 0; round < 6000; round++) {
        struct kv_bytes old = kv_bytes(before, prng_below(&prng, VALUE_BYTES)), rest;
        struct effect e = {EFFECT_PUT,
                           ROW_KV,
                           kv_bytes_str("k"),
                           round,
                           kv_bytes(after, old.len),
                           round / 3 % 2 * round},
                      got;

        for (size_t i = 0; i < old.len; i++) {
            before[i] = after[i] = (uint8_t)prng_below(&prng, 1 + round % 5);
        }
        for (uint64_t n = prng_below(&prng, 4); n > 0; n--) {
            e.value.len = edit(&prng, after, e.value.len);
        }
        old.len = round % 7 == 0 ? 0 : old.len;
        buf_reset(&b);
        encode_any(&b, &e, old, &prng);
        rest = buf_bytes(&b);
        assert_true(effect_next(&rest, &got) && rest.len == 0);
        assert_true(got.until_ms == round && got.value.len <= e.value.len);
        assert_int_equal(got.unix_ms, e.unix_ms);
        if (got.verb != EFFECT_PUT) {
            assert_int_equal(effect_patch(&got, old, &arena, &got.value), 0);
            patches += got.verb == EFFECT_PATCH;
            splices += got.verb == EFFECT_SPLICE;
        }
        assert_true(kv_bytes_equal(got.value, e.value));
        arena_reset(&arena);
    }
    assert_true(patches > 2000 && splices > 1500);
    buf_close(&b);
    arena_close(&arena);
}

static void a_body_that_is_cut_or_spoilt_is_invalid(void **state)
{
    /* Verb, kind, key bytes, a time for a filter's row; a patch's size, its tail, the
     * place of its piece, and that one's bytes. */
    static const uint8_t spoilt[][2] = {{0, 0},  {0, 5}, {1, ROW_META}, {2, 0},
                                        {3, 2},  {5, 1}, {19, 16},      {23, 1},
                                        {26, 2}, {29, 0}};
    static const uint8_t value[300] = {[10] = 1};
    struct effect e = {
        EFFECT_PUT, ROW_BLOOM, kv_bytes_str("k"), 0, kv_bytes(value, sizeof value), 0};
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

static void a_splice_stays_within_both_values(void **state)
{
    /* A value of 5 bytes: "n", and the 4 bytes at offset 1. Then an event. */
    uint8_t body[] = {EFFECT_SPLICE,
                      ROW_KV,
                      1,
                      0,
                      'k',
                      [13] = 17,
                      [17] = 5,
                      [21] = 1,
                      [25] = 'n',
                      1,
                      [30] = 4,
                      [34] = EFFECT_EVENTS,
                      0,
                      0,
                      1,
                      'e'};
    /* The flag of a Unix time, the size, the new bytes, the range, and the event. */
    static const uint8_t spoilt[][2] = {{0, 0x84}, {17, 4}, {17, 6}, {21, 2}, {28, 16},
                                        {29, 255}, {30, 5}, {35, 1}, {37, 0}, {37, 2}};
    struct kv_bytes rest = kv_bytes(body, sizeof body), value;
    struct arena arena;
    struct effect e;

    (void)state;
    arena_init(&arena, 64, 0);
    assert_true(effects_are_valid(rest) && effect_next(&rest, &e));
    assert_int_equal(effect_patch(&e, kv_bytes("abcdef", 3), &arena, &value), 0);
    assert_true(kv_bytes_equal(value, kv_bytes("nbc\0\0", 5)));
    for (size_t i = 0; i < KV_ARRAY_COUNT(spoilt); i++) {
        uint8_t was = body[spoilt[i][0]];

        body[spoilt[i][0]] = spoilt[i][1];
        assert_false(effects_are_valid(kv_bytes(body, sizeof body)));
        body[spoilt[i][0]] = was;
    }
    arena_close(&arena);
}

static void limits_the_number_of_effects_in_a_body(void **state)
{
    struct effect e = {.verb = EFFECT_DEL, .kind = ROW_KV, .key = kv_bytes_str("k")};
    struct buf b;

    (void)state;
    buf_init(&b, KV_REQUEST_BYTES_MAX);
    for (int i = 0; i < EFFECTS_WITH_DELETES_MAX; i++) {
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
        cmocka_unit_test(a_splice_stays_within_both_values),
        cmocka_unit_test(limits_the_number_of_effects_in_a_body),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/effect", tests, NULL, NULL);
}
