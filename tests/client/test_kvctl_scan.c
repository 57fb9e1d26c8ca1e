/* tests/client/test_kvctl_scan.c - commands that page through many keys. The keys have
 * the maximum length and each ends a page, so the continuation key is one byte
 * longer. */
#include "tests/lib/kvctl_fixture.h"

#include "client/kvctl/core/scan.h"

enum {
    KEYS = 6,
    KEY_BYTES = 480,
};

static void fill(struct box *box)
{
    char key[KEY_BYTES + 1] = "p";

    memset(key + 1, '.', KEY_BYTES - 1);
    for (int i = 0; i < KEYS; i++) {
        key[KEY_BYTES - 1] = (char)('a' + i);
        fake_server_put(box->server, key, "v");
    }
    fake_server_limit(box->server, 1);
}

static int lines(const struct box *box)
{
    int count = 0;

    for (const char *p = box->out; *p != '\0'; p++) {
        count += *p == '\n';
    }
    return count;
}

/* The command fails at its third page, once more at the third from there, and each time
 * says where to go on. Returns how many keys it has printed over all. */
static int run_on(struct box *box, const char *words, enum rpc_method method)
{
    char line[OWN_MAX];
    int printed = 0;

    (void)snprintf(line, sizeof line, "%s", words);
    for (int i = 0; i < 2; i++) {
        char *from, *end;

        fake_server_script(
            box->server,
            (struct fake_step){.method = method, .action = FAKE_OK, .times = 2});
        fake_server_script(box->server, (struct fake_step){.method = method,
                                                           .action = FAKE_ERROR,
                                                           .code = KV_EDENIED});
        assert_int_equal(run(box, line), 6);
        printed += lines(box);
        from = strstr(box->err, "--from '");
        assert_non_null(from);
        end = strchr(from + 8, '\'');
        assert_non_null(end);
        (void)snprintf(line, sizeof line, "%s --from %.*s", words,
                       (int)(end - from - 8), from + 8);
    }
    assert_int_equal(run(box, line), 0);
    return printed + lines(box);
}

static void ranges_continue_after_the_longest_keys(void **state)
{
    struct box *box = *state;

    fill(box);
    assert_int_equal(run(box, "range"), 0);
    assert_int_equal(lines(box), KEYS);
    for (int i = 0; i < KEYS; i++) {
        const char *line = box->out + i * (KEY_BYTES + 3); /* key, tab, v, line end */

        assert_int_equal(line[KEY_BYTES - 1], 'a' + i);
        assert_int_equal(line[KEY_BYTES], '\t');
    }
}

static void exports_go_on_where_they_ended(void **state)
{
    struct box *box = *state;

    fill(box);
    assert_int_equal(run_on(box, "export p", RPC_KV_RANGE), KEYS);
}

static void deletions_go_on_where_they_ended(void **state)
{
    struct box *box = *state;

    fill(box);
    (void)run_on(box, "del --prefix p", RPC_KV_DELRANGE);
    assert_string_equal(box->out, "2\n"); /* The last part. */
    assert_int_equal(run(box, "range"), 0);
    assert_string_equal(box->out, "");
}

/* ---- bytes ---- */

static void prefix_ends_after_its_last_key(void **state)
{
    static const char *const rows[][2] = {{"", ""},
                                          {"a", "b"},
                                          {"ab", "ac"},
                                          {"a\xff", "b"},
                                          {"a\xff\xff", "b"},
                                          {"\xff", ""},
                                          {"\xff\xff", ""},
                                          {"\xff"
                                           "a",
                                           "\xff"
                                           "b"}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint8_t out[8] = {0};

        assert_int_equal(ctl_prefix_end(rows[i][0], out), strlen(rows[i][1]));
        assert_memory_equal(out, rows[i][1], strlen(rows[i][1]));
    }
}

static void hex_is_read_in_pairs(void **state)
{
    static const struct {
        const char *text;
        const char *bytes; /* NULL: it is none. */
    } rows[] = {{"", ""},       {"61", "a"},          {"6162", "ab"},
                {"7A7a", "zz"}, {"aFfA", "\xaf\xfa"}, {"6", NULL},
                {"616", NULL},  {"6g", NULL},         {"g6", NULL},
                {"6/", NULL},   {"6:", NULL},         {"6@", NULL},
                {"6`", NULL},   {"6G", NULL}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        size_t len = rows[i].bytes == NULL ? 0 : strlen(rows[i].bytes);
        uint8_t out[8] = {0};

        assert_int_equal(ctl_hex_read(kv_str(rows[i].text), out), len);
        assert_memory_equal(out, len > 0 ? rows[i].bytes : "", len);
    }
}

static void escapes_are_read_as_they_are_written(void **state)
{
    static const char *const rows[][2] = {
        {"a\\x62c", "abc"}, {"\\x5cx41", "\\x41"}, {"\\x6", "\\x6"}, {"\\xg1", "\\xg1"},
        {"\\y61", "\\y61"}, {"\\", "\\"},          {"a\\x", "a\\x"}, {"", ""}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        size_t len = strlen(rows[i][1]);
        uint8_t out[16];

        assert_int_equal(ctl_unescape(rows[i][0], out, sizeof out), len);
        assert_memory_equal(out, rows[i][1], len);
        assert_int_equal(ctl_unescape(rows[i][0], out, 1), KV_MIN(len, 1u));
    }
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(prefix_ends_after_its_last_key),
    cmocka_unit_test(hex_is_read_in_pairs),
    cmocka_unit_test(escapes_are_read_as_they_are_written),
    WITH_BOX(ranges_continue_after_the_longest_keys),
    WITH_BOX(exports_go_on_where_they_ended),
    WITH_BOX(deletions_go_on_where_they_ended),
};

BOX_MAIN("client/kvctl_scan", tests)
