/* tests/rpc/test_resp_bytes.c - RESP with every byte value, and at its size limits. */
#include "tests/rpc/rpc_test.h"

#include <ctype.h>

#include "common/base/err.h"
#include "rpc/resp.h"

static struct buf b;

static int set_up(void **state)
{
    (void)state;
    buf_init(&b, 8 * 1024 * 1024);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    buf_close(&b);
    return 0;
}

static bool is_in(const char *bytes, int c)
{
    return c != 0 && strchr(bytes, c) != NULL;
}

static void classifies_every_byte_of_an_inline_command(void **state)
{
    (void)state;
    for (int c = 0; c < 256; c++) {
        const uint8_t line[] = {'a', (uint8_t)c};
        const char lower[] = {(char)tolower(c), '\0'};
        struct resp_scan s = {0};
        size_t used;

        assert_int_equal(resp_begins((uint8_t)c), isalpha(c) || is_in("*\r\n ", c));
        assert_int_equal(resp_scan_feed(&s, line, 2, &used),
                         c == '\n'                      ? 0
                         : c >= ' ' || is_in("\t\r", c) ? KV_EAGAIN
                                                        : KV_EPROTO);
        assert_int_equal(resp_is(kv_bytes(line + 1, 1), lower), c != 0);
    }
}

static void each_error_has_its_text_and_offset(void **state)
{
    static const char count[] = "invalid multibulk length",
                      bulk[] = "invalid bulk length", end[] = "expected CR LF";
    static const char *const rows[][2] = {
        {"*1048576\r\n", NULL},
        {"*1048577", count},
        {"*-9\r", NULL},
        {"*1-", count},
        {"*-\r", count},
        {"*/", count},
        {"*:", count},
        {"*00", count},
        {"*1\r$", end},
        {"*1\r\n\n", "expected '$'"},
        {"*1\r\n$536870912\r\n", NULL},
        {"*1\r\n$536870913", bulk},
        {"*1\r\n$\r", bulk},
        {"*1\r\n$00", bulk},
        {"*1\r\n$9\r$", end},
        {"*1\r\n$0\r\n$", end},
        {"*1\r\n$0\r\n\r$", end},
        {"\x1f", "a control character in an inline request"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct kv_bytes in = kv_bytes_str(rows[i][0]);
        struct resp_scan s = {0};
        size_t used;

        assert_int_equal(resp_scan_feed(&s, in.data, in.len, &used),
                         rows[i][1] != NULL ? KV_EPROTO : KV_EAGAIN);
        assert_int_equal(used, in.len);
        assert_string_equal(s.why != NULL ? s.why : "",
                            rows[i][1] != NULL ? rows[i][1] : "");
    }
}

/* Uses arguments that are short enough for the fast path. */
static void a_command_is_too_large_by_one_byte(void **state)
{
    enum {
        ARG = 60000,
        HEAD = 10,
        COUNT = KV_RESP_COMMAND_BYTES_MAX / (ARG + HEAD)
    };
    static const uint8_t bytes[ARG];
    const struct resp_out o = {.buf = &b};

    (void)state;
    for (size_t i = 0; i < 4; i++) {
        const size_t len = KV_RESP_COMMAND_BYTES_MAX + i % 2, first = i / 2;
        struct resp_scan s = {0};
        size_t used, rest;

        buf_reset(&b);
        resp_list(o, RESP_ARRAY, COUNT + 1);
        for (size_t k = 0; k < COUNT; k++) {
            resp_bulk(o, kv_bytes(bytes, ARG));
        }
        rest = len - b.len - 5;
        resp_bulk(o, kv_bytes(bytes, rest - (size_t)snprintf(NULL, 0, "%zu", rest)));
        assert_int_equal(b.len, len);
        assert_int_equal(resp_scan_feed(&s, b.data, first, &used), KV_EAGAIN);
        assert_int_equal(resp_scan_feed(&s, b.data + first, len - first, &used), 0);
        assert_int_equal(s.seen, len);
        assert_int_equal(s.is_too_large, i % 2);
        assert_int_equal(
            resp_scan_feed(&s, (const uint8_t *)"*1\r\n$1\r\na\r\n", 11, &used), 0);
        assert_false(s.is_too_large);
    }
}

static void expect_word(struct kv_bytes line, const void *word, size_t len)
{
    struct kv_bytes rest;
    struct resp_item item;

    buf_reset(&b);
    assert_true(resp_line_convert(line, &b));
    rest = buf_bytes(&b);
    assert_true(resp_next(&rest, &item) && item.type == '*' && item.number == 1);
    assert_true(resp_next(&rest, &item) && rest.len == 0);
    assert_true(kv_bytes_equal(item.text, kv_bytes(word, len)));
}

static void any_byte_may_follow_a_backslash(void **state)
{
    (void)state;
    for (int c = 0; c < 256; c++) {
        const char byte = (char)c, digit[] = {byte, '\0'};
        const char meant = (char)(c == 'n'   ? '\n'
                                  : c == 'r' ? '\r'
                                  : c == 't' ? '\t'
                                  : c == 'b' ? '\b'
                                  : c == 'a' ? '\a'
                                             : c);
        const char quoted[] = {'"', '\\', byte, '"'};
        const char high[] = {'"', '\\', 'x', byte, '7', '"'};
        const char low[] = {'"', '\\', 'x', '7', byte, '"'};
        const long value = strtol(digit, NULL, 16);

        expect_word(kv_bytes(quoted, sizeof quoted), &meant, 1);
        if (isxdigit(c)) {
            expect_word(kv_bytes(high, 6), &(char){(char)(value * 16 + 7)}, 1);
            expect_word(kv_bytes(low, 6), &(char){(char)(0x70 + value)}, 1);
        } else if (!is_in("\"\\", c)) {
            expect_word(kv_bytes(high, 6), high + 2, 3);
            expect_word(kv_bytes(low, 6), low + 2, 3);
        }
    }
    expect_word(kv_bytes_str("a\\n"), "a\\n", 3);
    expect_word(kv_bytes_str("a\"b ' c\"\t"), "ab ' c", 6);
    expect_word(kv_bytes_str("'\"'"), "\"", 1);
}

/* The byte after the line would close its quote. */
static void does_not_read_past_the_line(void **state)
{
    static const char *const lines[] = {"\"\\x41\"", "\"\\\"\"", "'\\''"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(lines); i++) {
        for (size_t len = 1; len < strlen(lines[i]); len++) {
            assert_false(resp_line_convert(kv_bytes(lines[i], len), &b));
        }
    }
    buf_reset(&b);
    assert_false(resp_line_convert(kv_bytes("\"\\x41", 4), &b));
    test_assert_text(buf_bytes(&b), "*1\r\n$2\r\nx4\r\n");
    assert_true(resp_line_convert(kv_bytes("a bc", 3), &b));
    test_assert_text(buf_bytes(&b), "*1\r\n$2\r\nx4\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n");
}

static void only_the_first_word_and_the_last_make_a_line_foreign(void **state)
{
    static const char *const foreign[] = {
        "post", "proxy\n", "Host:", "host: ", " HTTP/1.0", "a HTTP/1.1 \t\r\n"};
    static const char *const ours[] = {
        "",      "posts",    "proxy2",      "host",
        "hosts", "HTTP/1.1", "a HTTP/1.10", "a HTTP:1.1"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(foreign); i++) {
        assert_true(resp_line_is_foreign(kv_bytes_str(foreign[i])));
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(ours); i++) {
        assert_false(resp_line_is_foreign(kv_bytes_str(ours[i])));
    }
    assert_true(resp_line_is_foreign(kv_bytes("posts", 4)));
    assert_false(resp_line_is_foreign(kv_bytes("host:", 4)));
}

static void a_command_has_bulk_strings_only(void **state)
{
    static const struct {
        const char *in, *again; /* NULL if the input is invalid. */
    } rows[] = {
        {"*0\r\n", "*0\r\n"},
        {"*-1\r\n", "*0\r\n"},
        {"*1\r\n$0\r\n\r\n", "*1\r\n$0\r\n\r\n"},
        {"*2\r\n$0\r\n\r\n$9\r\n123456789\r\n", "*2\r\n$0\r\n\r\n$9\r\n123456789\r\n"},
        {"*1\r\n:1234\r\n", NULL},
        {"*1\r\n+abcd\r\n", NULL},
        {"*1\r\n$-1\r\n\r\n", NULL},
        {"*1\r\n$01\r\na\r\n", NULL},
        {"*01\r\n$1\r\na\r\n", NULL},
        {"~1\r\n$1\r\na\r\n", NULL},
        {"*1\r\n$2\r\na\r\n", NULL},
    };
    struct resp_args args;
    struct kv_bytes rest;
    struct arena arena;

    (void)state;
    arena_init(&arena, 256, 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        rest = kv_bytes_str(rows[i].in);
        assert_int_equal(resp_split(&rest, &arena, &args),
                         rows[i].again != NULL ? 0 : KV_EPROTO);
        if (rows[i].again != NULL) {
            assert_int_equal(rest.len, 0);
            buf_reset(&b);
            resp_command(&b, args);
            test_assert_text(buf_bytes(&b), rows[i].again);
        }
    }
    arena_close(&arena);
    arena_init(&arena, 256, 1);
    rest = kv_bytes_str(rows[2].in);
    assert_int_equal(resp_split(&rest, &arena, &args), KV_ENOMEM);
    arena_close(&arena);
}

static void numbers_come_back_as_they_were(void **state)
{
    static const int64_t ints[] = {0, 1, -1, 9, 10, -90, INT64_MAX, INT64_MIN};
    static const struct {
        const char *text;
        bool is_short;
    } doubles[] = {
        {"1", true},
        {"-1", true},
        {"0.5", true},
        {"-0.25", true},
        {"0.0001", true},
        {"9e-05", false},
        {"-12.034", true},
        {"0.57", true},
        {"-0.57", true},
        {"1e+17", false},
        {"1.1e+100", false},
        {"0.1234567890123456", true},
        {"0.7999999999999999", false},
    };
    char room[RESP_NUMBER_BYTES], text[401];
    int64_t whole;
    double number;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(ints); i++) {
        (void)snprintf(text, sizeof text, "%lld", (long long)ints[i]);
        test_assert_text(resp_print_int(ints[i], room), text);
        assert_true(resp_parse_int(kv_bytes_str(text), &whole) && whole == ints[i]);
    }
    assert_false(resp_parse_int(kv_bytes_str("18446744073709551617"), &whole));
    assert_false(resp_parse_int(kv_bytes_str("1:"), &whole));
    assert_false(resp_parse_int(kv_bytes_str("1/"), &whole));
    for (size_t i = 0; i < KV_ARRAY_COUNT(doubles); i++) {
        assert_true(resp_parse_double(kv_bytes_str(doubles[i].text), &number));
        test_assert_text(resp_print_double(number, room), doubles[i].text);
        assert_int_equal(resp_double_is_short(number), doubles[i].is_short);
    }
    memset(text, '0', sizeof text);
    assert_true(resp_parse_double(kv_bytes(text, 399), &number) && number == 0);
    assert_false(resp_parse_double(kv_bytes(text, 400), &number));
    assert_false(resp_parse_double(kv_bytes_str("1e999"), &number));
    assert_true(
        resp_parse_double(kv_bytes_str("0"), &number)); /* Whatever errno was. */
    assert_true(resp_parse_double(kv_bytes_str("1e-320"), &number) && number > 0);
}

static void each_item_is_read_whole_or_not_at_all(void **state)
{
    static const struct {
        const char *in;
        char type;
        int64_t number;
        const char *text;
    } rows[] = {
        {"+OK\r\n", '+', 0, "OK"},
        {"+\r\n", '+', 0, ""},
        {":-7\r\n", ':', -7, "-7"},
        {"#t\r\n", '#', 1, "t"},
        {"#f\r\n", '#', 0, "f"},
        {",1.5\r\n", ',', 0, "1.5"},
        {"$0\r\n\r\n", '$', 0, ""},
        {"$3\r\na\r\n\r\n", '$', 3, "a\r\n"},
        {"=5\r\ntxt:v\r\n", '=', 5, "txt:v"},
        {"$-1\r\n", '_', -1, "-1"},
        {"*0\r\n", '*', 0, "0"},
        {"%2\r\n", '%', 2, "2"},
        {"~3\r\n", '~', 3, "3"},
        {">4\r\n", '>', 4, "4"},
    };
    static const char *const none[] = {":x\r\n", "$\r\n\r\n", "*+1\r\n"};
    struct resp_item item;
    struct kv_bytes rest;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        for (size_t len = 0; len <= strlen(rows[i].in); len++) {
            rest = kv_bytes(rows[i].in, len);
            assert_int_equal(resp_next(&rest, &item), rows[i].in[len] == '\0');
        }
        assert_int_equal(rest.len, 0);
        assert_int_equal(item.type, rows[i].type);
        assert_int_equal(item.number, rows[i].number);
        test_assert_text(item.text, rows[i].text);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(none); i++) {
        rest = kv_bytes_str(none[i]);
        assert_false(resp_next(&rest, &item));
    }
    rest = kv_bytes_str("*0\r\n");
    assert_true(resp_skip(&rest) && rest.len == 0);
}

static void inserts_a_list_header_before_its_items(void **state)
{
    const struct resp_out three = {&b, true}, two = {&b, false};
    size_t mark;

    (void)state;
    resp_bool(three, false);
    resp_bool(two, false);
    mark = buf_mark(&b);
    resp_int(two, 5);
    resp_list_before(two, mark, RESP_MAP, 6);
    test_assert_text(buf_bytes(&b), "#f\r\n:0\r\n*12\r\n:5\r\n");
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

static const struct CMUnitTest tests[] = {
    CASE(classifies_every_byte_of_an_inline_command),
    CASE(each_error_has_its_text_and_offset),
    CASE(a_command_is_too_large_by_one_byte),
    CASE(any_byte_may_follow_a_backslash),
    CASE(does_not_read_past_the_line),
    CASE(only_the_first_word_and_the_last_make_a_line_foreign),
    CASE(a_command_has_bulk_strings_only),
    CASE(numbers_come_back_as_they_were),
    CASE(each_item_is_read_whole_or_not_at_all),
    CASE(inserts_a_list_header_before_its_items),
};

TEST_MAIN("rpc/resp_bytes", tests)
