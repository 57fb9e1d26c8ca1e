/* tests/common/test_parse.c - quotes, encodings, escapes, sizes and durations. */
#include "tests/rpc/rpc_test.h"

#include "common/util/parse.h"

static void assert_bytes(struct kv_bytes got, const char *want)
{
    assert_int_equal(got.len, strlen(want));
    assert_memory_equal(got.data, want, got.len);
}

static void strips_white_space_and_one_pair_of_quotes(void **state)
{
    static const char *const same[] = {
        "a b",
        " a b\t\r\n",
        "\"a b\"",
        "'a b'\r",
        "\xef\xbb\xbf"
        "a b",
        "a b\xc2\xa0",
        "\xe2\x80\x8b"
        "a b\xe2\x80\x8b",
        "\xc2\xa0"
        "a b",
        "\xe2\x80\x9c"
        "a b"
        "\xe2\x80\x9d",
        "\xe2\x80\x9e"
        "a b"
        "\xe2\x80\x9c",
        "\xe2\x80\x98"
        "a b"
        "\xe2\x80\x99",
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(same); i++) {
        assert_bytes(parse_bare(kv_bytes_str(same[i])), "a b");
    }
    assert_bytes(parse_bare(kv_bytes_str("\"a'")), "\"a'");
    assert_bytes(parse_bare(kv_bytes_str("\" a \"")), " a ");
    assert_bytes(parse_bare(kv_bytes_str("\"")), "\"");
    assert_bytes(parse_bare(kv_bytes_str("\"\"")), "");
    assert_bytes(parse_bare(kv_bytes_str("''a''")), "'a'");
    assert_bytes(parse_bare(kv_bytes_str(" \r\n")), "");
}

static void a_file_reads_the_same_from_every_editor(void **state)
{
    static const struct kv_bytes same[] = {
        {(const uint8_t *)"a=\xc3\xa4\nb", 6},
        {(const uint8_t *)"\xef\xbb\xbf"
                          "a=\xc3\xa4\r\nb",
         10},
        {(const uint8_t *)"a=\xc3\xa4\rb", 6},
    };
    struct buf out;

    (void)state;
    buf_init(&out, 64);
    for (size_t i = 0; i < KV_ARRAY_COUNT(same); i++) {
        buf_reset(&out);
        assert_null(parse_text_fault(same[i]));
        assert_true(parse_decode(same[i], &out));
        assert_bytes(kv_bytes(out.data, out.len), "a=\xc3\xa4\nb");
    }
    buf_close(&out);
}

static void utf16_is_refused_with_its_cause(void **state)
{
    static const char *const rows[][2] = {
        {"\xff\xfe=\0", "UTF-16"},
        {"\xfe\xff\0=", "UTF-16"},
        {"a\0=\0", "NUL"},
        {"\0a\0=", "NUL"},
    };
    struct buf out;

    (void)state;
    buf_init(&out, 64);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_bytes file = kv_bytes(rows[i][0], 4);

        assert_non_null(strstr(parse_text_fault(file), rows[i][1]));
        assert_false(parse_decode(file, &out));
        assert_int_equal(out.len, 0);
    }
}

/* RFC 3629, section 4: the valid second bytes for each first byte. */
static const struct {
    uint8_t first[2];
    uint8_t second[2];
    size_t len;
} utf8_rows[] = {
    {{0x00, 0x7f}, {0x00, 0xff}, 1}, {{0xc2, 0xdf}, {0x80, 0xbf}, 2},
    {{0xe0, 0xe0}, {0xa0, 0xbf}, 3}, {{0xe1, 0xec}, {0x80, 0xbf}, 3},
    {{0xed, 0xed}, {0x80, 0x9f}, 3}, {{0xee, 0xef}, {0x80, 0xbf}, 3},
    {{0xf0, 0xf0}, {0x90, 0xbf}, 4}, {{0xf1, 0xf3}, {0x80, 0xbf}, 4},
    {{0xf4, 0xf4}, {0x80, 0x8f}, 4},
};

static bool is_within(uint8_t byte, const uint8_t range[2])
{
    return byte >= range[0] && byte <= range[1];
}

static size_t utf8_len(const uint8_t *p, size_t left)
{
    static const uint8_t tail[2] = {0x80, 0xbf};

    for (size_t i = 0; i < KV_ARRAY_COUNT(utf8_rows); i++) {
        size_t len = utf8_rows[i].len;

        if (is_within(p[0], utf8_rows[i].first)) {
            return len <= left && is_within(p[1], utf8_rows[i].second) &&
                           (len < 3 || is_within(p[2], tail)) &&
                           (len < 4 || is_within(p[3], tail))
                       ? len
                       : 0;
        }
    }
    return 0;
}

static void utf8_is_what_its_specification_says(void **state)
{
    static const uint8_t edges[] = {0x00, 0x7f, 0x80, 0xbf, 0xc0, 0xff};

    (void)state;
    for (uint32_t i = 0; i < 256 * 256 * 36; i++) {
        const uint8_t p[4] = {(uint8_t)i, (uint8_t)(i >> 8), edges[(i >> 16) % 6],
                              edges[(i >> 16) / 6]};
        size_t left = 1 + (i >> 16) % 4;

        if (parse_char_len(p, 4) != utf8_len(p, 4) ||
            parse_char_len(p, left) != utf8_len(p, left)) {
            fail_msg("%02x %02x %02x %02x, %zu bytes", p[0], p[1], p[2], p[3], left);
        }
    }
}

static void every_code_point_but_a_surrogate_encodes_to_valid_utf8(void **state)
{
    uint8_t utf8[4];

    (void)state;
    for (uint32_t code = 0; code <= 0x10ffff; code += code < 0x11000 ? 1 : 251) {
        bool is_half = code >= 0xd800 && code <= 0xdfff;
        size_t len = parse_utf8_write(code, utf8);

        assert_int_equal(parse_char_len(utf8, len), is_half ? 0 : len);
    }
    assert_bytes(kv_bytes(utf8, parse_utf8_write(0xe4, utf8)), "\xc3\xa4");
    assert_bytes(kv_bytes(utf8, parse_utf8_write(0x1f600, utf8)), "\xf0\x9f\x98\x80");
}

static void a_text_is_utf8_if_all_its_characters_are(void **state)
{
    static const char text[] = "a\xc3\xa4\xe2\x82\xac\xf0\x9f\x98\x80";

    (void)state;
    for (size_t len = 0; len < sizeof text;
         len++) { /* Bytes past the end are ignored. */
        assert_int_equal(parse_is_utf8(kv_bytes(text, len)),
                         len <= 1 || len == 3 || len == 6 || len == 10);
    }
    for (size_t i = 0; i < sizeof text - 1; i++) {
        uint8_t bad[sizeof text];

        memcpy(bad, text, sizeof text);
        bad[i] = 0xff;
        assert_false(parse_is_utf8(kv_bytes(bad, sizeof text - 1)));
    }
}

static void line_ends_are_counted_right(void **state)
{
    static const char *const cases[][2] = {
        {"\r\n\r\n", "\n\n"}, {"\r\r\n\n", "\n\n\n"}, {"\n\r", "\n\n"}, {"", ""}};
    struct buf out;

    (void)state;
    buf_init(&out, 64);
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        buf_reset(&out);
        assert_true(parse_decode(kv_bytes_str(cases[i][0]), &out));
        assert_bytes(kv_bytes(out.data, out.len), cases[i][1]);
    }
    buf_close(&out);
}

static void control_bytes_are_shown(void **state)
{
    char out[16];

    (void)state;
    parse_escape("a\r\n\x1b[\xc3\xa4", out, sizeof out);
    assert_string_equal(out, "a\\r\\n\\x1b[\xc3\xa4");
    parse_escape("0123456789abcde\r", out, sizeof out);
    assert_string_equal(out, "0123456789abcde");
    parse_escape("0123456789abcd\r", out, sizeof out);
    assert_string_equal(out, "0123456789abcd");
    for (int byte = 1; byte < 256; byte++) {
        const char text[] = {(char)byte, '.', '\0'};
        char want[8];

        (void)snprintf(want, sizeof want,
                       byte == '\r'                  ? "\\r."
                       : byte == '\n'                ? "\\n."
                       : byte == '\t'                ? "\\t."
                       : byte < 0x20 || byte == 0x7f ? "\\x%02x."
                                                     : "%c.",
                       byte);
        parse_escape(text, out, sizeof out);
        assert_string_equal(out, want);
    }
}

/* Covers upper and lower case, with and without a space. */
static void each_name_of_a_unit_is_known(void **state)
{
    static const struct {
        const char *names;
        uint64_t factor;
        bool is_time;
    } units[] = {
        {"b byte bytes", 1, false},
        {"k kb ki kib", UINT64_C(1) << 10, false},
        {"m mb mi mib", UINT64_C(1) << 20, false},
        {"g gb gi gib", UINT64_C(1) << 30, false},
        {"t tb ti tib", UINT64_C(1) << 40, false},
        {"ms msec msecs millisecond milliseconds", 1, true},
        {"s sec secs second seconds", 1000, true},
        {"m min mins minute minutes", 60000, true},
        {"h hr hrs hour hours", 3600000, true},
        {"d day days", 86400000, true},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(units); i++) {
        for (const char *name = units[i].names; *name != '\0';
             name += strcspn(name, " "), name += strspn(name, " ")) {
            int len = (int)strcspn(name, " ");

            for (int form = 0; form < 4; form++) {
                uint64_t got = 0;
                char text[32];

                (void)snprintf(text, sizeof text, form % 2 == 0 ? "3%.*s" : " 3  %.*s ",
                               len, name);
                for (char *c = text; *c != '\0' && form > 1; c++) {
                    *c = (char)(*c >= 'a' ? *c - 0x20 : *c);
                }
                assert_true(units[i].is_time ? parse_time(text, 7, &got)
                                             : parse_size(text, &got));
                assert_int_equal(got, 3 * units[i].factor);
            }
        }
    }
}

static void sizes_have_the_units_that_people_write(void **state)
{
    static const struct {
        const char *text;
        uint64_t bytes;
    } good[] = {
        {"0", 0},           {"4096", 4096},
        {"64M", 64 << 20},  {"64mb", 64 << 20},
        {"1 GiB", 1 << 30}, {"1.5G", 3ull << 29},
        {"10kB", 10240},    {"2T", 2ull << 40},
        {"12 bytes", 12},   {"8185452T", UINT64_C(8185452) << 40},
    };
    static const char *const bad[] = {
        "",      " ",    "G",          "-1",  "1X",  "1 000",        "0x10",
        "1.000", "1,5G", "1G1",        "inf", "nan", "99999999999G", "8185453T",
        "0X1",   "1kk",  "12 byteses", "1/",  "1K."};
    uint64_t bytes;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(good); i++) {
        assert_true(parse_size(good[i].text, &bytes));
        assert_int_equal(bytes, good[i].bytes);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(bad); i++) {
        if (parse_size(bad[i], &bytes)) {
            fail_msg("accepted \"%s\"", bad[i]);
        }
    }
}

static void times_have_the_units_that_people_write(void **state)
{
    static const struct {
        const char *text;
        uint64_t ms;
    } good[] = {
        {"3", 3000},       {"300ms", 300}, {"5 s", 5000},     {"1m30s", 90000},
        {"1.5h", 5400000}, {".5s", 500},   {"2 min", 120000}, {"7 Days", 604800000},
    };
    static const char *const bad[] = {"", "s", "5x", "-5s", "1m30", "5s,", "m5"};
    uint64_t ms;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(good); i++) {
        assert_true(parse_time(good[i].text, 1000, &ms));
        assert_int_equal(ms, good[i].ms);
    }
    assert_true(parse_time("300", 1, &ms));
    assert_int_equal(ms, 300);
    for (size_t i = 0; i < KV_ARRAY_COUNT(bad); i++) {
        if (parse_time(bad[i], 1000, &ms)) {
            fail_msg("accepted \"%s\"", bad[i]);
        }
    }
}

static void a_tilde_is_the_home_dir(void **state)
{
    char out[12];

    (void)state;
    assert_true(parse_home("~/seen", "/h", out, sizeof out));
    assert_string_equal(out, "/h/seen");
    assert_true(parse_home("~", "/h", out, sizeof out));
    assert_string_equal(out, "/h");
    assert_false(parse_home("~bob/x", "/h", out, sizeof out));
    assert_false(parse_home("a~/x", "/h", out, sizeof out));
    assert_false(parse_home("~/x", NULL, out, sizeof out));
    assert_false(parse_home("~/x", "", out, sizeof out));
    assert_true(parse_home("~/01234567", "/h", out, sizeof out));
    assert_string_equal(out, "/h/01234567");
    assert_false(parse_home("~/012345678", "/h", out, sizeof out));
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(strips_white_space_and_one_pair_of_quotes),
    cmocka_unit_test(a_file_reads_the_same_from_every_editor),
    cmocka_unit_test(utf8_is_what_its_specification_says),
    cmocka_unit_test(utf16_is_refused_with_its_cause),
    cmocka_unit_test(every_code_point_but_a_surrogate_encodes_to_valid_utf8),
    cmocka_unit_test(a_text_is_utf8_if_all_its_characters_are),
    cmocka_unit_test(line_ends_are_counted_right),
    cmocka_unit_test(control_bytes_are_shown),
    cmocka_unit_test(each_name_of_a_unit_is_known),
    cmocka_unit_test(sizes_have_the_units_that_people_write),
    cmocka_unit_test(times_have_the_units_that_people_write),
    cmocka_unit_test(a_tilde_is_the_home_dir),
};

TEST_MAIN("common/parse", tests)
