/* tests/rpc/test_resp.c - the RESP scanner, inline commands, numbers and replies. */
#include "tests/rpc/rpc_test.h"

#include "common/base/err.h"
#include "common/base/prng.h"
#include "rpc/resp.h"

static const char *const commands[] = {"*2\r\n$3\r\nGET\r\n$4\r\n\r\n*\n\r\n",
                                       "*1\r\n$0\r\n\r\n",
                                       "*0\r\n",
                                       "*-1\r\n",
                                       "GET k\r\n",
                                       "\n"};

static int feed(struct resp_scan *s, const char *text, size_t len, size_t *out_used)
{
    return resp_scan_feed(s, (const uint8_t *)text, len, out_used);
}

static void a_command_is_found_wherever_the_stream_is_cut(void **state)
{
    struct resp_scan s = {0};
    char text[64];
    size_t used;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(commands); i++) {
        size_t len = strlen(commands[i]);

        (void)snprintf(text, sizeof text, "%s*1", commands[i]);
        assert_true(resp_begins((uint8_t)text[0]));
        for (size_t cut = 0; cut < len; cut++) {
            assert_int_equal(feed(&s, text, cut, &used), KV_EAGAIN);
            assert_int_equal(used, cut);
            assert_int_equal(feed(&s, text + cut, len + 2 - cut, &used), 0);
            assert_int_equal(used, len - cut);
            assert_int_equal(s.is_inline, text[0] != '*');
        }
        for (size_t at = 0; at < len; at++) {
            assert_int_equal(feed(&s, text + at, 1, &used),
                             at + 1 < len ? KV_EAGAIN : 0);
        }
    }
    assert_false(resp_begins(0x94) || resp_begins(0x16));
}

/* A complete command takes the scanner's fast path. */
static void fast_path_agrees_with_the_bytewise_scan(void **state)
{
    static const char whole[] = "*2\r\n$3\r\nGET\r\n$11\r\n0\r\n34567890\r\n*1\r\n";
    char text[sizeof whole];

    (void)state;
    for (size_t i = 0; i < 256 * sizeof whole; i++) {
        struct resp_scan once = {0}, slow = {0};
        size_t used, one, at = 0;
        int rc = KV_EAGAIN;

        memcpy(text, whole, sizeof whole);
        text[i / 256] = (char)i;
        while (rc == KV_EAGAIN && at < sizeof text) {
            rc = feed(&slow, text + at++, 1, &one);
        }
        assert_int_equal(feed(&once, text, sizeof text, &used), rc);
        assert_int_equal(used, at);
        assert_true(once.seen == slow.seen && once.is_inline == slow.is_inline);
    }
}

static void hostile_lengths_are_refused(void **state)
{
    static const char *const all[] = {"*1048577",
                                      "*99999999999999999999",
                                      "*\r",
                                      "*01",
                                      "*--",
                                      "*-0",
                                      "*1\rx",
                                      "*1\r\n:",
                                      "*1\r\n$-",
                                      "*1\r\n$536870913",
                                      "*1\r\n$4294967297",
                                      "*1\r\n$1\r\nab",
                                      "*1\r\n$1\r\na\rb",
                                      "GET \x01"};
    size_t used;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(all); i++) {
        struct resp_scan s = {0};

        assert_int_equal(feed(&s, all[i], strlen(all[i]), &used), KV_EPROTO);
        assert_non_null(s.why);
    }
}

static void skips_oversized_commands_but_rejects_endless_lines(void **state)
{
    static char filler[KV_VALUE_BYTES_MAX + 1];
    struct resp_scan s = {0};
    char head[32];
    size_t used;

    (void)state;
    memset(filler, 'x', sizeof filler);
    for (size_t len = sizeof filler; len >= KV_VALUE_BYTES_MAX; len--) {
        (void)snprintf(head, sizeof head, "*1\r\n$%zu\r\n", len);
        assert_int_equal(feed(&s, head, strlen(head), &used), KV_EAGAIN);
        assert_int_equal(feed(&s, filler, len, &used), KV_EAGAIN);
        assert_int_equal(feed(&s, "\r\n", 2, &used), 0);
        assert_int_equal(s.is_too_large, len > KV_VALUE_BYTES_MAX);
    }
    assert_int_equal(feed(&s, filler, KV_RESP_LINE_BYTES_MAX, &used), KV_EAGAIN);
    assert_int_equal(feed(&s, filler, 1, &used), KV_EPROTO);
}

static void lines_are_split_with_their_quotes(void **state)
{
    static const char *const all[][2] = {
        {" a\tbc \r\n", "*2\r\n$1\r\na\r\n$2\r\nbc\r\n"},
        {"\"a \\x41\\n\\\"\" ''", "*2\r\n$5\r\na A\n\"\r\n$0\r\n\r\n"},
        {"'\\n\\''", "*1\r\n$3\r\n\\n'\r\n"},
        {"\"\\xg\"", "*1\r\n$2\r\nxg\r\n"},
        {"\r\n", "*0\r\n"},
        {"\"a", NULL},
        {"'a'b", NULL},
        {"\"a\\", NULL}};
    struct buf b;

    (void)state;
    buf_init(&b, 1024);
    for (size_t i = 0; i < KV_ARRAY_COUNT(all); i++) {
        buf_reset(&b);
        assert_int_equal(resp_line_convert(kv_bytes_str(all[i][0]), &b),
                         all[i][1] != NULL);
        if (all[i][1] != NULL) {
            test_assert_text(buf_bytes(&b), all[i][1]);
        }
    }
    buf_close(&b);
}

static void lines_of_http_and_proxies_are_foreign(void **state)
{
    (void)state;
    assert_true(resp_line_is_foreign(kv_bytes_str("POST /\r\n")));
    assert_true(resp_line_is_foreign(kv_bytes_str("GET / HTTP/1.1\r\n")));
    assert_true(resp_line_is_foreign(kv_bytes_str("host:a\n")));
    assert_true(resp_line_is_foreign(kv_bytes_str("PROXY TCP4\r\n")));
    assert_false(resp_line_is_foreign(kv_bytes_str("GET post\r\n")));
    assert_false(resp_line_is_foreign(kv_bytes_str("\r\n")));
}

static void only_whole_commands_are_split(void **state)
{
    struct kv_bytes rest, bomb = kv_bytes_str("*999999999999\r\n$0\r\n\r\n");
    struct resp_args a;
    struct arena arena;

    (void)state;
    arena_init(&arena, 256, 4096);
    for (size_t len = 0; len < strlen(commands[0]); len++) {
        rest = kv_bytes(commands[0], len);
        assert_int_equal(resp_split(&rest, &arena, &a), KV_EPROTO);
    }
    assert_int_equal(resp_split(&bomb, &arena, &a), KV_EPROTO);
    rest = kv_bytes_str(commands[0]);
    assert_int_equal(resp_split(&rest, &arena, &a), 0);
    assert_true(rest.len == 0 && a.count == 2 && resp_is(a.v[0], "get"));
    assert_false(resp_is(a.v[0], "ge") || resp_is(a.v[0], "gets"));
    test_assert_text(a.v[1], "\r\n*\n");
    arena_close(&arena);
}

static void numbers_are_read_strictly(void **state)
{
    static const char *const no_ints[] = {"",
                                          "-",
                                          "-0",
                                          "+1",
                                          "01",
                                          " 1",
                                          "1 ",
                                          "1.0",
                                          "9223372036854775808",
                                          "-9223372036854775809"};
    static const char *const no_doubles[] = {"", " 1", "1x", "nan", "1e999", "1e-999"};
    int64_t whole;
    double number;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(no_ints); i++) {
        assert_false(resp_parse_int(kv_bytes_str(no_ints[i]), &whole));
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(no_doubles); i++) {
        assert_false(resp_parse_double(kv_bytes_str(no_doubles[i]), &number));
    }
    assert_true(resp_parse_int(kv_bytes_str("-9223372036854775808"), &whole));
    assert_true(whole == INT64_MIN);
}

static void doubles_are_printed_short_and_read_back(void **state)
{
    static const char *const all[] = {"0",
                                      "-3",
                                      "0.1",
                                      "-0.0001",
                                      "1e-05",
                                      "1e+17",
                                      "inf",
                                      "-inf",
                                      "1700000000.123456",
                                      "0.30000000000000004",
                                      "10000000000000000"};
    char room[RESP_NUMBER_BYTES];
    struct prng prng;
    double number, again, scale = 1;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(all); i++) {
        assert_true(resp_parse_double(kv_bytes_str(all[i]), &number));
        test_assert_text(resp_print_double(number, room), all[i]);
    }
    prng_init(&prng, 1);
    for (int i = 0; i < 50000; i++) {
        scale = i % 23 == 0 ? 1 : scale * -10;
        number = (double)(prng_next(&prng) >> i % 64) / scale;
        assert_true(resp_parse_double(resp_print_double(number, room), &again));
        assert_true(again == number);
    }
}

static void write_all(struct resp_out o)
{
    resp_simple(o, "a\r\nb");
    resp_error(o, "ERR %d", 1);
    resp_list(o, RESP_MAP, 1);
    resp_str(o, "k");
    resp_int(o, -1);
    resp_list(o, RESP_SET, 1);
    resp_double(o, 1.5);
    resp_bool(o, true);
    resp_verbatim(o, kv_bytes_str("v"));
    resp_nil(o);
    resp_nil_array(o);
    resp_list_before(o, 0, RESP_PUSH, 8);
}

static void answers_are_written_and_read_in_both_versions(void **state)
{
    static const char *const want[] = {
        "*8\r\n+a  b\r\n-ERR 1\r\n*2\r\n$1\r\nk\r\n:-1\r\n*1\r\n$3\r\n1.5\r\n:1\r\n"
        "$1\r\nv\r\n$-1\r\n*-1\r\n",
        ">8\r\n+a  b\r\n-ERR 1\r\n%1\r\n$1\r\nk\r\n:-1\r\n~1\r\n,1.5\r\n#t\r\n"
        "=5\r\ntxt:v\r\n_\r\n_\r\n"};
    static const char *const types[] = {"*+-*$:*$:$__", ">+-%$:~,#=__"};
    struct resp_item item;
    struct kv_bytes rest;
    struct buf b;

    (void)state;
    for (int v = 0; v < 2; v++) {
        for (size_t len = 1; len <= strlen(want[v]); len++) {
            bool is_whole = len == strlen(want[v]);

            buf_init(&b, len);
            write_all((struct resp_out){&b, v == 1});
            assert_int_equal(b.error == 0, is_whole);
            assert_true(!is_whole || memcmp(b.data, want[v], len) == 0);
            buf_close(&b);
            rest = kv_bytes(want[v], len);
            assert_int_equal(resp_skip(&rest), is_whole);
        }
        rest = kv_bytes_str(want[v]);
        for (const char *type = types[v]; *type != '\0'; type++) {
            assert_true(resp_next(&rest, &item));
            assert_int_equal(item.type, *type);
        }
    }
    rest = kv_bytes_str("%9223372036854775807\r\n:1\r\n");
    assert_false(resp_skip(&rest));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_command_is_found_wherever_the_stream_is_cut),
        cmocka_unit_test(fast_path_agrees_with_the_bytewise_scan),
        cmocka_unit_test(hostile_lengths_are_refused),
        cmocka_unit_test(skips_oversized_commands_but_rejects_endless_lines),
        cmocka_unit_test(lines_are_split_with_their_quotes),
        cmocka_unit_test(lines_of_http_and_proxies_are_foreign),
        cmocka_unit_test(only_whole_commands_are_split),
        cmocka_unit_test(numbers_are_read_strictly),
        cmocka_unit_test(doubles_are_printed_short_and_read_back),
        cmocka_unit_test(answers_are_written_and_read_in_both_versions),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("rpc/resp", tests, NULL, NULL);
}
