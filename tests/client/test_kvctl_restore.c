/* tests/client/test_kvctl_restore.c - applying a backup, and detecting a cluster with
 * other contents: client/kvctl/backup/{restore_*,import_backup}.c.
 * Tier: ci */
#include "tests/lib/kvctl_fixture.h"

#include "client/kvctl/backup/restore.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/loop.h"
#include "rpc/reply.h"

enum {
    MOMENT_MS = 1000 * 1000,
    FILE_BYTES = 1024 * 1024,
};

#define KEY(k, v)                                                \
    {                                                            \
        .kind = BACKUP_KEY, .key = kv_str(k), .value = kv_str(v) \
    }
#define ENDS(k, ms)                                                                  \
    {                                                                                \
        .kind = BACKUP_KEY, .key = kv_str(k), .value = kv_str("1"), .until_ms = (ms) \
    }
#define GONE(k)                               \
    {                                         \
        .kind = BACKUP_GONE, .key = kv_str(k) \
    }
#define AGAIN                                            \
    {                                                    \
        .kind = BACKUP_AGAIN, .key = kv_str("COMPACTED") \
    }

/* Writes the file "b"; returns its bytes. */
static size_t backup_make(const struct backup_line *lines, size_t count)
{
    const struct backup_header header = {.level = 1, .id = 7, .cluster = 9};
    const struct backup_end end = {.moment_ms = MOMENT_MS, .w = "1 of 1"};
    FILE *file = fopen("b", "we");
    struct backup_writer w;
    struct buf b;
    size_t len;

    assert_non_null(file);
    buf_init(&b, FILE_BYTES);
    backup_write_header(&w, &b, &header);
    for (size_t i = 0; i < count; i++) {
        backup_write_line(&w, &lines[i]);
    }
    backup_write_end(&w, &end);
    len = fwrite(b.data, 1, b.len, file);
    assert_int_equal(fclose(file), 0);
    buf_close(&b);
    return len;
}

/* The file "b", and a client of the box's server. */
struct bench {
    struct ctl ctl;
    struct source source;
    struct putter putter;
    char seen[256];
};

static struct bench *bench_open(const struct box *box)
{
    struct bench *b = kv_mem_zalloc(sizeof *b);
    int fd = -1;

    assert_non_null(b);
    arena_init(&b->ctl.arena, FILE_BYTES, 0);
    b->ctl.command = ctl_command_find("restore");
    b->ctl.values[CTL_OPT_ENDPOINTS] = fake_server_endpoint(box->server);
    b->ctl.timeout_ms = RUN_SECONDS_MAX * 1000;
    assert_int_equal(source_file(&b->ctl, "b", &fd), CTL_OK);
    assert_int_equal(source_open(&b->source, &b->ctl, "b", fd, kv_nil()), CTL_OK);
    (void)close(fd);
    assert_int_equal(putter_init(&b->putter, &b->ctl, &b->source), CTL_OK);
    assert_int_equal(ctl_loop_open(&b->ctl), CTL_OK);
    assert_int_equal(ctl_open(&b->ctl), CTL_OK);
    return b;
}

static void bench_close(struct bench *b)
{
    source_close(&b->source);
    kv_free(b->ctl.client);
    ctl_loop_close(&b->ctl);
    arena_close(&b->ctl.arena);
    kv_mem_free(b);
}

static int see(void *ctx, const struct backup_line *l)
{
    struct bench *b = ctx;
    size_t len = strlen(b->seen);

    (void)snprintf(b->seen + len, sizeof b->seen - len, "%.*s=%.*s ", (int)l->key.len,
                   (const char *)l->key.data, (int)l->value.len,
                   (const char *)l->value.data);
    return CTL_OK;
}

static int fill(const struct box *box, bool goes_on)
{
    struct bench *b = bench_open(box);
    uint64_t keys;
    int status = restore_fill(&b->putter, &b->source, goes_on, &keys);

    bench_close(b);
    return status;
}

static void a_key_takes_one_row_however_often_it_changes(void **state)
{
    const uint64_t keys = 3000;
    struct later l = {0};

    (void)state;
    for (uint64_t line = 0; line < 20 * keys; line++) {
        uint64_t key = line % keys;

        assert_true(later_add(&l, kv_mem(&key, sizeof key), line));
    }
    later_end(&l);

    assert_int_equal(l.count, keys);
    assert_true(l.cap <= 2 * keys);
    for (uint64_t key = 0; key < keys; key++) {
        assert_true(later_has(&l, kv_mem(&key, sizeof key), 19 * keys + key - 1));
        assert_false(later_has(&l, kv_mem(&key, sizeof key), 19 * keys + key));
    }
    assert_false(later_has(&l, kv_str("other"), 0));
    later_close(&l);
}

static void the_last_line_of_a_key_counts(void **state)
{
    const struct backup_line lines[] = {
        KEY("void", "1"), KEY("d", "0"), AGAIN,         KEY("a", "1"), KEY("b", "1"),
        KEY("a", "2"),    KEY("c", "1"), GONE("c"),     KEY("d", "1"), GONE("b"),
        KEY("a", "3"),    GONE("e"),     KEY("e", "1"), KEY("b", "2")};
    struct bench *b;

    (void)backup_make(lines, KV_ARRAY_COUNT(lines));
    b = bench_open(*state);

    assert_int_equal(source_walk(&b->source, see, b), CTL_OK);
    assert_string_equal(b->seen, "d=1 a=3 e=1 b=2 ");
    assert_int_equal(b->source.later.count, 4);

    (void)backup_make(lines, 2); /* Whole, and another. */
    assert_int_equal(source_walk(&b->source, see, b), CTL_DATA);
    bench_close(b);
}

static void nothing_is_put_of_a_file_that_is_cut(void **state)
{
    const struct backup_line lines[] = {KEY("a", "1"), KEY("b", "1")};
    struct box *box = *state;

    for (size_t len = backup_make(lines, 2) - 2; len > 0; len--) {
        assert_int_equal(truncate("b", (off_t)len), 0);
        assert_int_equal(run(box, "import b"), CTL_DATA);
    }
    assert_int_equal(fake_server_requests(box->server, RPC_KV_PUT), 0);
}

static void an_import_gives_keys_the_time_that_they_had_left(void **state)
{
    const struct backup_line lines[] = {
        ENDS("a", MOMENT_MS + 5), ENDS("b", MOMENT_MS - 5),
        ENDS("c", MOMENT_MS + 2 * (uint64_t)KV_TTL_MS_MAX), KEY("d", "1"), GONE("e")};
    const uint64_t ttls[] = {5, 1, 2 * (uint64_t)KV_TTL_MS_MAX, 0};
    struct box *box = *state;
    struct rpc_options options;

    (void)backup_make(lines, KV_ARRAY_COUNT(lines));

    assert_int_equal(run(box, "import b --flight 1"), CTL_OK);
    assert_string_equal(
        box->err,
        "kvctl: the TTL of 1 key may be too short: a backup of feature level 1 "
        "records at most 49 days; set longer TTLs again with EXPIRE\n"
        "kvctl: 4 keys imported\n");
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(ttls); i++) {
        assert_true(fake_server_options_at(box->server, RPC_KV_PUT, i, &options));
        assert_int_equal(options.ttl_ms + options.long_ttl_ms, ttls[i]);
    }
    assert_int_equal(fake_server_requests(box->server, RPC_KV_DEL), 0);
    assert_int_equal(run(box, "import b dd"), CTL_OK);
    assert_message(box, "0 keys imported: no key in the backup begins with \"dd\"");
}

static void resuming_puts_only_missing_keys(void **state)
{
    const struct backup_line lines[] = {KEY("a", "1"), KEY("b", "1"), KEY("c", "1"),
                                        KEY("d", "1"), KEY("e", "1"), KEY("f", "1")};
    struct box *box = *state;

    (void)backup_make(lines, KV_ARRAY_COUNT(lines));
    fake_server_limit(box->server, 2);
    fake_server_put(box->server, "a", "1");
    fake_server_put(box->server, "b", "1");
    fake_server_put(box->server, "c", "1");
    fake_server_put(box->server, "e", "1");

    assert_int_equal(fill(box, true), CTL_OK);
    assert_int_equal(fake_server_requests(box->server, RPC_KV_PUT), 2);
}

static void a_cluster_that_holds_something_else_is_noticed(void **state)
{
    const struct backup_line lines[] = {KEY("a", "1")};
    struct box *box = *state;

    (void)backup_make(lines, 1);
    fake_server_put(box->server, "a", "2");
    assert_int_equal(fill(box, true), CTL_DATA);

    fake_server_put(box->server, "a", "1");
    assert_int_equal(fill(box, true), CTL_OK);

    fake_server_put(box->server, "one more", "");
    assert_int_equal(fill(box, true), CTL_DATA);
}

/* Says so, and puts nothing. */
static void put_says(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_at at = {
        .group = 1, .node = 1, .rev = 1, .term = 3, .level = RPC_LINEARIZABLE};

    rpc_reply_put(b, q->msgid, &at, 1);
}

static uint64_t ttl_said_ms;

static void get_says(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_at at = {
        .group = 1, .node = 1, .rev = 1, .term = 3, .ttl_ms = ttl_said_ms};
    const struct rpc_item item = {.value = kv_bytes_str("1"), .rev = 1};

    rpc_reply_get(b, q->msgid, &at, &item);
}

static void the_ttl_that_is_read_back_is_compared(void **state)
{
    const uint64_t year_ms = UINT64_C(365) * 24 * 3600 * 1000;
    const struct backup_line lines[] = {ENDS("a", MOMENT_MS + year_ms)};
    const struct {
        uint64_t said_ms;
        int status;
    } rows[] = {
        {year_ms, CTL_OK},
        {year_ms - 500, CTL_OK},
        {0, CTL_DATA},
        {KV_TTL_MS_MAX, CTL_DATA},
        {UINT32_MAX, CTL_DATA},
        {year_ms + 3600000, CTL_DATA},
        {year_ms - 3600000, CTL_DATA},
    };
    struct box *box = *state;

    (void)backup_make(lines, 1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        ttl_said_ms = rows[i].said_ms;
        fake_server_script(box->server, (struct fake_step){.method = RPC_KV_PUT,
                                                           .action = FAKE_SAYS,
                                                           .says = put_says});
        fake_server_script(box->server, (struct fake_step){.method = RPC_KV_GET,
                                                           .action = FAKE_SAYS,
                                                           .says = get_says});
        assert_int_equal(fill(box, false), rows[i].status);
    }
}

static void expiring_key_is_read_back(void **state)
{
    const struct backup_line lines[] = {ENDS("a", (uint64_t)2 * MOMENT_MS)};
    struct fake_step liar = {
        .method = RPC_KV_PUT, .action = FAKE_SAYS, .says = put_says};
    struct box *box = *state;

    (void)backup_make(lines, 1);
    fake_server_script(box->server, liar);

    assert_int_equal(fill(box, false), CTL_DATA);
    assert_int_equal(fake_server_requests(box->server, RPC_KV_GET), 1);
}

static void numbers_have_commas(void **state)
{
    struct ctl ctl = {.timeout_ms = 0};

    (void)state;
    arena_init(&ctl.arena, FILE_BYTES, 0);
    assert_string_equal(restore_count(&ctl, 1, "key"), "1 key");
    assert_string_equal(restore_count(&ctl, 999, NULL), "999");
    assert_string_equal(restore_count(&ctl, 1004012, "key"), "1,004,012 keys");
    arena_close(&ctl.arena);
}

static int file_teardown(void **state)
{
    (void)unlink("b");
    return box_teardown(state);
}

#define WITH_FILE(test) cmocka_unit_test_setup_teardown(test, box_setup, file_teardown)

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(a_key_takes_one_row_however_often_it_changes),
    cmocka_unit_test(numbers_have_commas),
    WITH_FILE(the_last_line_of_a_key_counts),
    WITH_FILE(nothing_is_put_of_a_file_that_is_cut),
    WITH_FILE(an_import_gives_keys_the_time_that_they_had_left),
    WITH_FILE(resuming_puts_only_missing_keys),
    WITH_FILE(a_cluster_that_holds_something_else_is_noticed),
    WITH_FILE(expiring_key_is_read_back),
    WITH_FILE(the_ttl_that_is_read_back_is_compared),
};

BOX_MAIN("client/kvctl_restore", tests)
