/* tests/rpc/test_user.c - user row limits; range permissions against per-key checks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/prng.h"
#include "rpc/user.h"

enum {
    LETTERS = 4,
    WORD_BYTES = 4,
    WORDS = 1 + 4 + 16 + 64 + 256,
};

/* Adjacent byte values, so any key between two test keys has the first as a prefix. */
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

static void assert_range(struct kv_bytes permissions, struct kv_bytes begin,
                         struct kv_bytes end)
{
    uint32_t all = USER_ALL, some = 0;
    uint8_t room[WORD_BYTES];

    for (uint64_t i = 0; i < 2 * WORDS; i++) {
        struct kv_bytes key = word(i / 2, room);

        if (i % 2 == 1 && key.len > 0 && room[key.len - 1] == 0) {
            room[key.len - 1] = 1; /* Represents all bytes outside `letters`. */
        }
        if (kv_bytes_compare(begin, key) <= 0 &&
            (end.len == 0 || kv_bytes_compare(key, end) < 0)) {
            all &= user_actions_on(permissions, key);
            some |= user_actions_on(permissions, key);
        }
    }
    assert_int_equal(user_actions_over(permissions, begin, end), all);
    assert_int_equal(user_actions_within(permissions, begin, end), some);
}

static void a_range_has_the_permissions_common_to_all_its_keys(void **state)
{
    uint8_t rooms[2][WORD_BYTES];
    struct prng prng;
    struct buf permissions;

    (void)state;
    prng_init(&prng, 20);
    buf_init(&permissions, USER_ROW_BYTES_MAX);
    for (int round = 0; round < 4000; round++) {
        struct kv_bytes begin, end;

        buf_reset(&permissions);
        for (uint64_t left = prng_below(&prng, 12); left > 0; left--) {
            user_permission_append(
                &permissions,
                (struct user_permission){(uint16_t)(1 + prng_below(&prng, 7)),
                                         word(prng_below(&prng, 21), rooms[0])});
        }
        begin = word(prng_below(&prng, 85), rooms[0]);
        end = word(round % 4 == 0 ? 0 : prng_below(&prng, 85), rooms[1]);
        if (end.len == 0 || kv_bytes_compare(begin, end) < 0) {
            assert_range(buf_bytes(&permissions), begin, end);
        }
    }
    buf_close(&permissions);
}

static void a_row_comes_back_and_is_read_only_whole(void **state)
{
    struct user u = {.certificates_from_ms = USER_NEVER,
                     .connections_max = 3,
                     .per_s_max = UINT32_MAX,
                     .secrets_count = USER_SECRETS_MAX,
                     .roles_count = USER_ROLES_MAX};
    struct buf row, again;
    struct user back;
    size_t head;

    (void)state;
    for (uint8_t i = 0; i < (uint8_t)USER_ROLES_MAX; i++) {
        u.secrets[i % USER_SECRETS_MAX] =
            (struct user_secret){(uint8_t)(1 + i % 2), i, {[15] = i}, {[31] = i}};
        u.roles[i] = kv_bytes_str("a.b@c-d_0");
    }
    buf_init(&row, 2 * (size_t)USER_ROW_BYTES_MAX);
    buf_init(&again, USER_ROW_BYTES_MAX);
    user_encode(&row, &u);
    head = row.len;
    for (int i = 0; i < USER_PERMISSIONS_MAX; i++) {
        user_permission_append(&row,
                               (struct user_permission){USER_AUDIT, kv_bytes_str("p")});
    }
    for (size_t len = 0; len <= row.len; len++) {
        assert_int_equal(user_decode(kv_bytes(row.data, len), &back),
                         len >= head && (len - head) % 5 == 0);
    }
    user_encode(&again, &back);
    assert_true(kv_bytes_equal(buf_bytes(&again), buf_bytes(&row)));
    assert_true(back.per_s_max == UINT32_MAX && back.secrets[3].hash[31] == 7);
    user_permission_append(&row,
                           (struct user_permission){USER_READ, kv_bytes_str("p")});
    assert_false(user_decode(buf_bytes(&row), &back));
    buf_close(&row);
    buf_close(&again);
}

static void rejects_invalid_and_reserved_user_names(void **state)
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

#define LITERAL(text) kv_bytes(text, sizeof(text) - 1)
#define SALT          "0123456789abcdef"
#define HASH          "ABCDEFGHIJKLMNOPQRSTUVWXYZ+-*/=!"
#define HEAD   \
    "\1"       \
    "fromwhen" \
    "conn"     \
    "rate"
#define SECRET \
    "\2"       \
    "untilthe" SALT HASH

static void assert_bytes(struct kv_bytes got, struct kv_bytes want)
{
    assert_true(kv_bytes_equal(got, want));
}

static void a_row_has_the_form_that_the_header_shows(void **state)
{
    const struct kv_bytes row = LITERAL(HEAD "\1" SECRET "\2\1x\2yz"
                                             "\3\0\2\0p/");
    struct user u;
    struct buf b;

    (void)state;
    memset(&u, 0xff, sizeof u);
    assert_true(user_decode(row, &u));
    assert_int_equal(u.certificates_from_ms, 0x6e6568776d6f7266);
    assert_true(u.connections_max == 0x6e6e6f63 && u.per_s_max == 0x65746172);
    assert_true(u.secrets_count == 1 && u.secrets[0].kind == USER_SECRET_PASSWORD);
    assert_int_equal(u.secrets[0].until_ms, 0x6568746c69746e75);
    assert_memory_equal(u.secrets[0].salt, SALT, USER_SALT_BYTES);
    assert_memory_equal(u.secrets[0].hash, HASH, USER_HASH_BYTES);
    assert_int_equal(u.roles_count, 2);
    assert_bytes(u.roles[0], LITERAL("x"));
    assert_bytes(u.roles[1], LITERAL("yz"));
    assert_int_equal(user_actions_on(u.permissions, LITERAL("p/")),
                     USER_READ | USER_WRITE);
    assert_int_equal(user_actions_on(u.permissions, LITERAL("p.")), 0);
    assert_int_equal(user_actions_on(u.permissions, kv_bytes("p/", 1)), 0);
    buf_init(&b, 1024);
    user_encode(&b, &u);
    assert_bytes(buf_bytes(&b), row);
    buf_close(&b);
}

static void rejects_invalid_rows(void **state)
{
#define LIKES "\1a\1a\1a\1a\1a\1a\1a\1a"
    const struct {
        struct kv_bytes right, wrong;
    } rows[] = {
        {LITERAL(HEAD "\0\0"), LITERAL("\2fromwhenconnrate\0\0")},
        {LITERAL(HEAD "\0\0"), LITERAL("\0fromwhenconnrate\0\0")},
        {LITERAL(HEAD "\4" SECRET SECRET SECRET SECRET "\0"),
         LITERAL(HEAD "\5" SECRET SECRET SECRET SECRET SECRET "\0")},
        {LITERAL(HEAD "\1\1untilthe" SALT HASH "\0"),
         LITERAL(HEAD "\1\0untilthe" SALT HASH "\0")},
        {LITERAL(HEAD "\1" SECRET "\0"), LITERAL(HEAD "\1\3untilthe" SALT HASH "\0")},
        {LITERAL(HEAD "\0\10" LIKES), LITERAL(HEAD "\0\11" LIKES "\1a")},
        {LITERAL(HEAD "\0\1\4roof"), LITERAL(HEAD "\0\1\4root")},
        {LITERAL(HEAD "\0\1\1a"), LITERAL(HEAD "\0\1\0")},
        {LITERAL(HEAD "\0\0\1\0\0\0"), LITERAL(HEAD "\0\0\0\0\0\0")},
        {LITERAL(HEAD "\0\0\377\0\0\0"), LITERAL(HEAD "\0\0\0\1\0\0")},
        {LITERAL(HEAD "\0\0\137\0\1\0p"), LITERAL(HEAD "\0\0\40\0\1\0p")},
    };
    struct user u;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_true(user_decode(rows[i].right, &u));
        assert_false(user_decode(rows[i].wrong, &u));
    }
}

static void rows_and_prefixes_have_a_greatest_length(void **state)
{
    static const uint8_t zeroes[KV_KEY_BYTES_MAX];
    struct user u;
    struct buf b;

    (void)state;
    buf_init(&b, 2 * (size_t)USER_ROW_BYTES_MAX);
    for (size_t more = 0; more < 2; more++) {
        buf_reset(&b);
        user_encode(&b, &(struct user){0});
        while (b.len < USER_ROW_BYTES_MAX) {
            size_t len = KV_MIN(USER_ROW_BYTES_MAX + more - b.len - 4, sizeof zeroes);

            user_permission_append(
                &b, (struct user_permission){USER_READ, kv_bytes(zeroes, len)});
        }
        assert_int_equal(b.len, USER_ROW_BYTES_MAX + more);
        assert_int_equal(user_decode(buf_bytes(&b), &u), more == 0);
    }
    buf_reset(&b);
    buf_append_bytes(&b, LITERAL(HEAD "\0\0\1\0\xe1\1x")); /* 481 bytes. */
    buf_append(&b, zeroes, sizeof zeroes);
    assert_false(user_decode(buf_bytes(&b), &u));
    buf_close(&b);
}

static void a_table_is_read_item_by_item_and_only_whole(void **state)
{
    const struct kv_bytes table = LITERAL("\3ann"
                                          "revision"
                                          "\2\0\0\0ro"
                                          "\1b"
                                          "\7\0\0\0\0\0\0\0"
                                          "\0\0\0\0");
    struct kv_bytes rest = table;
    struct user_item items[3];
    struct buf b;

    (void)state;
    assert_true(user_item_next(&rest, &items[0]) && user_item_next(&rest, &items[1]));
    assert_false(user_item_next(&rest, &items[2]));
    assert_bytes(items[0].name, LITERAL("ann"));
    assert_bytes(items[0].row, LITERAL("ro"));
    assert_true(items[0].rev == 0x6e6f697369766572 && items[1].rev == 7);
    buf_init(&b, 1024);
    user_item_append(&b, &items[0]);
    for (size_t len = 0; len < b.len; len++) {
        rest = kv_bytes(b.data, len);
        assert_false(user_item_next(&rest, &items[2]));
    }
    user_item_append(&b, &items[1]);
    assert_bytes(buf_bytes(&b), table);
    buf_close(&b);
}

static void option_by_has_a_name_and_then_permissions(void **state)
{
    struct kv_bytes permissions;

    (void)state;
    assert_bytes(user_by_name(LITERAL("\3annrest"), &permissions), LITERAL("ann"));
    assert_bytes(permissions, LITERAL("rest"));
    assert_int_equal(user_by_name(LITERAL("\4ann"), &permissions).len, 0);
    assert_int_equal(permissions.len, 0);
    assert_bytes(user_by_name(LITERAL("\3ann"), NULL), LITERAL("ann"));
    assert_int_equal(user_by_name(kv_bytes(NULL, 0), NULL).len, 0);
    assert_string_equal(user_action_word(USER_LOCK | USER_AUDIT), "lock");
    assert_string_equal(user_action_word(0), "");
}

static void validates_each_byte_of_user_and_node_names(void **state)
{
    (void)state;
    for (int c = 0; c < 256; c++) {
        const uint8_t first[] = {'n', 'o', 'd', 'e', '/', (uint8_t)c};
        const uint8_t later[] = {'n', 'o', 'd', 'e', '/', '1', (uint8_t)c};
        bool is_digit = c >= '0' && c <= '9';

        assert_int_equal(user_name_is_valid(kv_bytes(first + 5, 1)),
                         is_digit || (c >= 'a' && c <= 'z') || c == '.' || c == '_' ||
                             c == '@' || c == '-');
        assert_int_equal(user_name_is_reserved(kv_bytes(first, 6)),
                         is_digit && c != '0');
        assert_int_equal(user_name_is_reserved(kv_bytes(later, 7)), is_digit);
    }
    assert_false(user_name_is_reserved(LITERAL("node/12345678901")));
    assert_true(user_name_is_reserved(kv_bytes("node/123", 6)));
}

static void a_span_ends_after_its_widest_prefix_or_at_the_next(void **state)
{
    static const char *const prefixes[] = {"m", "dd", "d", "g", "x\xff", "\xff"};
    static const struct {
        const char *from, *until;
        bool is_allowed;
    } rows[] = {{"", "d", false},     {"d", "e", true},  {"ddd", "e", true},
                {"e", "g", false},    {"h", "m", false}, {"x\xff!", "y", true},
                {"y", "\xff", false}, {"\xff", "", true}};
    uint8_t room[KV_KEY_BYTES_MAX];
    struct kv_bytes until;
    struct buf b;

    (void)state;
    buf_init(&b, 1024);
    user_permission_append(&b, (struct user_permission){USER_WRITE, LITERAL("e")});
    for (size_t i = 0; i < KV_ARRAY_COUNT(prefixes); i++) {
        user_permission_append(
            &b, (struct user_permission){USER_READ, kv_bytes_str(prefixes[i])});
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(user_span_find(buf_bytes(&b), USER_READ,
                                        kv_bytes_str(rows[i].from), room, &until),
                         rows[i].is_allowed);
        assert_bytes(until, kv_bytes_str(rows[i].until));
    }
    assert_false(user_span_find(buf_bytes(&b), USER_WRITE, LITERAL("f"), room, &until));
    assert_int_equal(until.len, 0);
    buf_close(&b);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_range_has_the_permissions_common_to_all_its_keys),
        cmocka_unit_test(a_row_comes_back_and_is_read_only_whole),
        cmocka_unit_test(rejects_invalid_and_reserved_user_names),
        cmocka_unit_test(a_row_has_the_form_that_the_header_shows),
        cmocka_unit_test(rejects_invalid_rows),
        cmocka_unit_test(rows_and_prefixes_have_a_greatest_length),
        cmocka_unit_test(a_table_is_read_item_by_item_and_only_whole),
        cmocka_unit_test(option_by_has_a_name_and_then_permissions),
        cmocka_unit_test(validates_each_byte_of_user_and_node_names),
        cmocka_unit_test(a_span_ends_after_its_widest_prefix_or_at_the_next),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
