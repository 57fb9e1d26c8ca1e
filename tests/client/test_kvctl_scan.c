/* tests/client/test_kvctl_scan.c - commands that page through many keys. The keys have
 * the maximum length and each ends a page, so the continuation key is one byte
 * longer. */
#include "tests/lib/kvctl_fixture.h"

#include "client/kvctl/core/memory.h"
#include "client/kvctl/core/scan.h"
#include "rpc/event.h"
#include "rpc/reply.h"

enum {
    KEYS = 6,
    KEY_BYTES = 480,
    PAGES = 100,
    PAGE_ITEMS = 50,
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

/* Without --level, an export of several pages ends with a mark from its watch. */
static void watch_answer(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_at at = {.group = 1, .node = 1, .term = 3, .rev = 1};
    uint64_t watch = (uint64_t)q->msgid + 1;
    struct rpc_event_writer w;

    rpc_reply_watch(b, q->msgid, &at, watch, q->options.pos);
    if (q->options.mark_now) {
        rpc_event_begin(&w, b, watch);
        rpc_event_add(&w, &(struct rpc_event){.type = RPC_EVENT_MARK});
        rpc_event_end(&w, q->options.pos);
    }
}

/* The watch begins at the client's session token, which needs a cluster id. */
static void marks_script(struct box *box)
{
    struct map *map = fake_server_map(&box->server, 1, 1, 1);

    fake_server_set_map(box->server, map, (const uint32_t[]){1});
    kv_mem_free(map);
    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_WATCH,
                                                       .action = FAKE_SAYS,
                                                       .says = watch_answer,
                                                       .times = FAKE_FOREVER});
}

static void exports_go_on_where_they_ended(void **state)
{
    struct box *box = *state;

    fill(box);
    marks_script(box);
    assert_int_equal(run_on(box, "export p", RPC_KV_RANGE), KEYS);
    assert_null(strstr(box->err, "not one point in time"));
    assert_int_equal(run_on(box, "export p --level session", RPC_KV_RANGE), KEYS);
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

static void the_timeout_applies_to_each_page(void **state)
{
    static const struct {
        const char *words;
        enum rpc_method method;
    } rows[] = {{"range", RPC_KV_RANGE},
                {"range -o json", RPC_KV_RANGE},
                {"export", RPC_KV_RANGE},
                {"export --level session", RPC_KV_RANGE},
                {"del --prefix p", RPC_KV_DELRANGE}};
    struct box *box = *state;

    fill(box);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        marks_script(box);
        fake_server_script(box->server, (struct fake_step){.method = rows[i].method,
                                                           .action = FAKE_OK_LATE,
                                                           .ms = 2000,
                                                           .times = KEYS});
        assert_int_equal(run(box, rows[i].words), 0);
        fake_server_forget_script(box->server);
    }
}

/* Leaves requests for large pages unanswered. */
static void small_page_answer(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_at at = {.group = 1, .node = 1, .term = 3, .rev = 1};

    if (q->options.limit < 100) {
        rpc_reply_range(b, q->msgid,
                        &(struct rpc_range_result){.ats = &at, .ats_count = 1});
    }
}

static void a_page_that_times_out_is_requested_once_more(void **state)
{
    static const char *const commands[] = {"range", "export"};
    struct box *box = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(commands); i++) {
        fake_server_script(box->server, (struct fake_step){.method = RPC_KV_RANGE,
                                                           .action = FAKE_SAYS,
                                                           .says = small_page_answer,
                                                           .times = FAKE_FOREVER});
        assert_int_equal(run(box, commands[i]), CTL_OK);
        fake_server_forget_script(box->server);
        fake_server_script(box->server, (struct fake_step){.method = RPC_KV_RANGE,
                                                           .action = FAKE_SILENT,
                                                           .times = FAKE_FOREVER});
        assert_int_equal(run(box, commands[i]), CTL_REFUSED);
        fake_server_forget_script(box->server);
    }
}

static void json_that_was_cut_short_is_invalid(void **state)
{
    struct box *box = *state;

    fill(box);
    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_RANGE});
    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_RANGE,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_EDENIED});
    assert_int_equal(run(box, "range -o json"), CTL_AUTH);
    assert_non_null(strstr(box->out, "{\"items\":[{\"key\":\"p."));
    assert_null(json_loads(box->out, 0, NULL));
}

/* ---- memory ---- */

static atomic_size_t pages_count, held_early_bytes, held_last_bytes;

static void page_answer(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_at at = {.group = 1, .node = 1, .term = 3, .rev = 1};
    struct rpc_item items[PAGE_ITEMS];
    size_t page = ++pages_count;

    for (size_t i = 0; i < PAGE_ITEMS; i++) {
        items[i] = (struct rpc_item){
            .key = kv_bytes_str("{svc/web}/a"), .value = kv_bytes_str("1"), .rev = 1};
    }
    held_last_bytes = kv_mem_held().bytes;
    if (page == 3) {
        held_early_bytes = held_last_bytes;
    }
    rpc_reply_range(b, q->msgid,
                    &(struct rpc_range_result){.ats = &at,
                                               .ats_count = 1,
                                               .items = items,
                                               .items_count = PAGE_ITEMS,
                                               .more = page < PAGES,
                                               .next = kv_bytes_str("{svc/web}/b")});
}

static void memory_does_not_grow_with_a_listing(void **state)
{
    static const char *const commands[] = {
        "range",  "range -o json",          "range -o table",
        "export", "export --level session", "service list web -o json"};
    struct box *box = *state;

    box->runs_here = true;
    ctl_memory_require_for_json(); /* So that kv_mem_held() counts JSON. */
    marks_script(box);
    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_RANGE,
                                                       .action = FAKE_SAYS,
                                                       .says = page_answer,
                                                       .times = FAKE_FOREVER});
    for (size_t i = 0; i < KV_ARRAY_COUNT(commands); i++) {
        pages_count = 0;
        assert_int_equal(run(box, commands[i]), 0);
        assert_int_equal(pages_count, PAGES);
        assert_in_range(held_last_bytes, 0, held_early_bytes + 32 * 1024);
    }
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
    WITH_BOX(the_timeout_applies_to_each_page),
    WITH_BOX(a_page_that_times_out_is_requested_once_more),
    WITH_BOX(json_that_was_cut_short_is_invalid),
    WITH_BOX(memory_does_not_grow_with_a_listing),
};

BOX_MAIN("client/kvctl_scan", tests)
