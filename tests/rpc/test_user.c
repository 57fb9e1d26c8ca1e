/* tests/rpc/test_user.c - rows at their limits; ranges against asking key by key. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "raft/base/prng.h"
#include "rpc/user.h"

enum {
    LETTERS = 4,
    WORD_BYTES = 4,
    WORDS = 1 + 4 + 16 + 64 + 256,
};

/* Neighbours, so that no key lies between two of them unless it begins with the
 * first. */
static const uint8_t letters[LETTERS] = {0x00, 0xfd, 0xfe, 0xff};

/* Shorter ones first. */
static struct kv_bytes word(uint64_t number, uint8_t room[WORD_BYTES])
{
    size_t len = 0;

    for (; number > 0; number = (number - 1) / LETTERS) {
        room[len++] = letters[(number - 1) % LETTERS];
    }
    return kv_bytes(room, len);
}

static void assert_range(struct kv_bytes rights, struct kv_bytes begin,
                         struct kv_bytes end)
{
    uint32_t all = USER_ALL, some = 0;
    uint8_t room[WORD_BYTES];

    for (uint64_t i = 0; i < 2 * WORDS; i++) {
        struct kv_bytes key = word(i / 2, room);

        if (i % 2 == 1 && key.len > 0 && room[key.len - 1] == 0) {
            room[key.len - 1] = 1; /* For all the bytes that are no letters. */
        }
        if (kv_bytes_compare(begin, key) <= 0 &&
            (end.len == 0 || kv_bytes_compare(key, end) < 0)) {
            all &= user_actions_on(rights, key);
            some |= user_actions_on(rights, key);
        }
    }
    assert_int_equal(user_actions_over(rights, begin, end), all);
    assert_int_equal(user_actions_within(rights, begin, end), some);
}

static void a_range_has_what_each_of_its_keys_has(void **state)
{
    uint8_t rooms[2][WORD_BYTES];
    struct prng prng;
    struct buf rights;

    (void)state;
    prng_init(&prng, 20);
    buf_init(&rights, USER_ROW_BYTES_MAX);
    for (int round = 0; round < 4000; round++) {
        struct kv_bytes begin, end;

        buf_reset(&rights);
        for (uint64_t left = prng_below(&prng, 12); left > 0; left--) {
            user_right_append(
                &rights, (struct user_right){(uint16_t)(1 + prng_below(&prng, 7)),
                                             word(prng_below(&prng, 21), rooms[0])});
        }
        begin = word(prng_below(&prng, 85), rooms[0]);
        end = word(round % 4 == 0 ? 0 : prng_below(&prng, 85), rooms[1]);
        if (end.len == 0 || kv_bytes_compare(begin, end) < 0) {
            assert_range(buf_bytes(&rights), begin, end);
        }
    }
    buf_close(&rights);
}

static void a_row_comes_back_and_is_read_only_whole(void **state)
{
    struct user u = {.certificates_from_ms = USER_NEVER,
                     .connections_max = 3,
                     .per_s_max = UINT32_MAX,
                     .secrets_count = USER_SECRETS_MAX,
                     .likes_count = USER_LIKES_MAX};
    struct buf row, again;
    struct user back;
    size_t head;

    (void)state;
    for (uint8_t i = 0; i < (uint8_t)USER_LIKES_MAX; i++) {
        u.secrets[i % USER_SECRETS_MAX] =
            (struct user_secret){(uint8_t)(1 + i % 2), i, {[15] = i}, {[31] = i}};
        u.likes[i] = kv_bytes_str("a.b@c-d_0");
    }
    buf_init(&row, 2 * (size_t)USER_ROW_BYTES_MAX);
    buf_init(&again, USER_ROW_BYTES_MAX);
    user_encode(&row, &u);
    head = row.len;
    for (int i = 0; i < USER_RIGHTS_MAX; i++) {
        user_right_append(&row, (struct user_right){USER_AUDIT, kv_bytes_str("p")});
    }
    for (size_t len = 0; len <= row.len; len++) {
        assert_int_equal(user_decode(kv_bytes(row.data, len), &back),
                         len >= head && (len - head) % 5 == 0);
    }
    user_encode(&again, &back);
    assert_true(kv_bytes_equal(buf_bytes(&again), buf_bytes(&row)));
    assert_true(back.per_s_max == UINT32_MAX && back.secrets[3].hash[31] == 7);
    user_right_append(&row, (struct user_right){USER_READ, kv_bytes_str("p")});
    assert_false(user_decode(buf_bytes(&row), &back));
    buf_close(&row);
    buf_close(&again);
}

static void names_are_plain(void **state)
{
    static const char many[USER_NAME_BYTES_MAX + 2] =
        "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
    static const char *const neither[] = {"",        "Ann",     "a b", "a/b", "node/",
                                          "node/03", "node/3x", "ä",   many};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(neither); i++) {
        assert_false(user_name_is_valid(kv_bytes_str(neither[i])));
        assert_false(user_name_is_reserved(kv_bytes_str(neither[i])));
    }
    assert_false(user_name_is_valid(kv_bytes("a\0b", 3)));
    assert_false(user_name_is_valid(kv_bytes_str("root")));
    assert_true(user_name_is_valid(kv_bytes_str(many + 1)));
    assert_true(user_name_is_reserved(kv_bytes_str("root")));
    assert_true(user_name_is_reserved(kv_bytes_str("node/4294967295")));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_range_has_what_each_of_its_keys_has),
        cmocka_unit_test(a_row_comes_back_and_is_read_only_whole),
        cmocka_unit_test(names_are_plain),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
