/* tests/client/test_kvctl.c - kvctl as its users see it: output, messages, statuses.
 * Tier: test, asan-long */
#include "tests/lib/kvctl_fixture.h"
#include <ctype.h>

#include "rpc/token.h"

/* Runs kvctl in this process, on a clock that only the test advances. */
static int run_frozen(struct box *box, const char *words)
{
    int status;

    box->runs_here = true;
    fake_clock.is_frozen = true;
    fake_clock.timers = TIMERS_HOLD;
    status = run(box, words);
    box->runs_here = false;
    fake_clock.is_frozen = false;
    fake_clock.timers = TIMERS_REAL;
    return status;
}

/* ---- keys ---- */

static void range_goes_on_behind_the_first_page(void **state)
{
    struct box *box = *state;
    struct kv_client *client = NULL;
    char key[481];
    size_t lines = 0;

    assert_int_equal(kv_open(fake_server_endpoint(box->server), &client), 0);
    for (int i = 0; i < 2500; i++) {
        const struct kv_result *r;

        (void)snprintf(key, sizeof key, "k%04d", i);
        if (i == 999) { /* The last of a page: what is behind it has 481 bytes. */
            memset(key + 5, 'x', 475);
            key[480] = '\0';
        }
        r = kv_wait(client, kv_put(kv_str(key), kv_str("v")));
        assert_int_equal(r->error, 0);
        kv_result_free(r);
    }
    kv_free(client);
    assert_int_equal(run(box, "range --keys-only --timeout 5m"), 0);
    for (size_t i = 0; i < box->out_len; i++) {
        lines += box->out[i] == '\n';
    }
    assert_int_equal(lines, 2500);
    assert_non_null(strstr(box->out, "k2499\n"));
    assert_int_equal(run(box, "range --keys-only --limit 1500 --timeout 5m"), 0);
    assert_null(strstr(box->out, "k1500\n"));
    assert_non_null(strstr(box->out, "k1499\n"));
}

/* ---- formats ---- */

/* ---- the cluster ---- */

/* The endpoint is a port forward: the cluster has another address for the node. */
static void status_reaches_a_node_as_its_user_does(void **state)
{
    struct box *box = *state;
    const uint32_t leaders[] = {1, 2};
    struct fake_server *servers[2] = {box->server, box->server};
    struct map *map = fake_server_map(servers, 2, 2, 6);

    map->nodes[0].client_port = 1;
    map->nodes[1].client_port = 1;
    fake_server_set_map(box->server, map, leaders);
    assert_int_equal(run(box, "status"), 1);
    assert_message(box, "1 of 2 nodes do not respond");
    assert_non_null(strstr(box->out, "127.0.0.1:1  up"));
    assert_non_null(strstr(box->out, "unreachable from here (connection refused)"));
    kv_mem_free(map);
}

/* ---- statuses ---- */

/* What cannot be seen is shown. */
static void a_line_end_in_a_word_is_named(void **state)
{
    struct box *box = *state;

    assert_int_equal(run(box, "get\r a"), 2);
    assert_message(box, "unknown command \"get\\r\"; did you mean: kvctl get");
    assert_int_equal(fake_server_connections(box->server), 0);
}

static void refuse_after_a_minute(struct buf *b, const struct rpc_request *q)
{
    struct rpc_error error = {0};

    fake_clock.elapsed_ms += 60000;
    rpc_error_set(&error, KV_ENOLEADER, "group 3 has no leader");
    rpc_reply_error(b, q->msgid, &error);
}

static void a_refusal_exits_4(void **state)
{
    struct box *box = *state;

    fake_server_script(box->server, (struct fake_step){.action = FAKE_SAYS,
                                                       .says = refuse_after_a_minute});
    assert_int_equal(run_frozen(box, "put k v --timeout 1m"), 4);
    assert_message(box, "NO_LEADER: group 3 has no leader");
    assert_message(box, "it was not applied: try again\n");
}

static void garble_after_a_minute(struct buf *b, const struct rpc_request *q)
{
    (void)q;
    fake_clock.elapsed_ms += 60000;
    buf_append_bytes(b, kv_bytes_str("HTTP/1.1 400 Bad Request\r\n\r\n"));
}

static void an_unknown_outcome_exits_5(void **state)
{
    struct box *box = *state;

    fake_server_script(box->server, (struct fake_step){.action = FAKE_SAYS,
                                                       .says = garble_after_a_minute});
    assert_int_equal(run_frozen(box, "incr n --timeout=60s"), 5);
    assert_message(box, "read before you write again\n");
    assert_int_equal(fake_server_requests(box->server, RPC_KV_INCR), 1);
}

static void a_lost_answer_is_asked_for_again(void **state)
{
    struct box *box = *state;

    fake_server_script(box->server, (struct fake_step){.action = FAKE_DROP_DONE});
    assert_int_equal(run(box, "incr n"), 0);
    assert_string_equal(box->out, "1\n");
    assert_int_equal(fake_server_requests(box->server, RPC_KV_INCR), 2);
}

static void a_name_for_a_write_makes_it_happen_once(void **state)
{
    struct box *box = *state;

    assert_int_equal(run(box, "incr n --idem order-1 --idem-ttl 10m"), 0);
    assert_int_equal(run(box, "incr n --idem order-1 -o json"), 0);
    assert_non_null(strstr(box->out, "\"repeated\":true"));
    assert_int_equal(run(box, "incr n --idem order-2"), 0);
    assert_string_equal(box->out, "2\n");
    assert_int_equal(run(box, "incr n --idem-ttl 10m"), 2);
    assert_int_equal(run(box, "incr n --idem x --idem-ttl 25h"), 2);
    assert_int_equal(run(box, "get n --idem x"), 2);
}

static void a_token_is_kept_in_a_file(void **state)
{
    struct box *box = *state;
    struct map *map = fake_server_map(&box->server, 1, 1, 1);
    const uint32_t leaders[] = {1};
    char before[OUT_MAX];
    struct rpc_options o;

    fake_server_set_map(box->server, map, leaders);
    kv_mem_free(map);
    assert_int_equal(run(box, "put k v"), 0);
    assert_int_equal(run(box, "get k --token seen"), 0);
    (void)slurp("seen", before);
    assert_int_equal(strlen(before), 2 * 11 + 1);
    assert_int_equal(run(box, "put k w --token seen"), 0);
    assert_int_equal(run(box, "get k --token seen --level session"), 0);
    assert_true(fake_server_options(box->server, RPC_KV_GET, &o));
    assert_int_equal(o.level, RPC_SESSION);
    assert_true((o.has & RPC_OPT_BIT(RPC_OPT_token)) != 0);
    /* Saved by an editor: a byte-order mark, capitals, another line end. */
    box->in_len = (size_t)snprintf(box->in, OUT_MAX, "\xef\xbb\xbf%.22s\r\n", before);
    for (size_t i = 3; i < box->in_len; i++) {
        box->in[i] = (char)toupper(box->in[i]);
    }
    assert_int_equal(run(box, "get k --token in"), 0);
    box->in_len = 4;
    memcpy(box->in, "none", 4);
    assert_int_equal(run(box, "get k --token in"), 7); /* The file that is stdin. */
    assert_message(box, "in does not contain a session token");
    assert_int_equal(unlink("seen"), 0);
}

/* Writes a token as one line of hex. */
static void token_write(const char *path, uint64_t cluster, uint32_t group,
                        uint64_t rev)
{
    uint8_t token[TOKEN_ONE_BYTES_MAX];
    size_t len = token_make(cluster, group, rev, token);
    FILE *file = fopen(path, "we");

    assert_non_null(file);
    for (size_t i = 0; i < len; i++) {
        (void)fprintf(file, "%02x", token[i]);
    }
    (void)fputc('\n', file);
    assert_int_equal(fclose(file), 0);
}

/* What the token in a file says of a group. */
static uint64_t token_read(const char *path, uint32_t group)
{
    char text[OUT_MAX];
    uint8_t bytes[OUT_MAX / 2];
    size_t len = slurp(path, text) / 2;

    for (size_t i = 0; i < len; i++) {
        unsigned byte = 0;

        assert_int_equal(sscanf(text + 2 * i, "%2x", &byte), 1);
        bytes[i] = (uint8_t)byte;
    }
    assert_true(token_is_valid(kv_bytes(bytes, len), 0));
    return token_rev(kv_bytes(bytes, len), group);
}

static _Atomic uint64_t shared_cluster;

static void answer_after_another_run(struct buf *b, const struct rpc_request *q)
{
    token_write("seen", shared_cluster, 5, 70);
    rpc_reply_get(b, q->msgid, &(struct rpc_at){.group = 1, .node = 1, .rev = 1},
                  &(struct rpc_item){.value = kv_bytes_str("v"), .rev = 1});
}

/* Two runs share a file: what the one saw while the other was under way stays. */
static void runs_side_by_side_keep_what_both_saw(void **state)
{
    struct box *box = *state;
    struct map *map = fake_server_map(&box->server, 1, 1, 1);
    const uint32_t leaders[] = {1};

    fake_server_set_map(box->server, map, leaders);
    shared_cluster = map->cluster;
    fake_server_script(box->server,
                       (struct fake_step){.method = RPC_KV_GET,
                                          .action = FAKE_SAYS,
                                          .says = answer_after_another_run});
    assert_int_equal(run(box, "get k --token seen"), 0);
    assert_int_equal(token_read("seen", 5), 70);
    assert_int_equal(token_read("seen", 1), 1);

    token_write("seen", map->cluster + 1, 1, 9); /* Another cluster's. */
    assert_int_equal(run(box, "put k w --token seen"), 7);
    assert_message(box, "seen does not contain a session token of this cluster");
    assert_int_equal(token_read("seen", 1), 9);
    assert_int_equal(truncate("seen", 0), 0); /* As mktemp makes it. */
    assert_int_equal(run(box, "put k w --token seen"), 0);
    assert_true(token_read("seen", 1) > 0);
    assert_int_equal(unlink("seen"), 0);
    kv_mem_free(map);
}

static void reads_have_levels(void **state)
{
    struct box *box = *state;
    struct rpc_options o;
    json_t *out;

    assert_int_equal(run(box, "put k v --explain"), 0);
    assert_non_null(strstr(box->err, "level=linearizable group="));
    assert_int_equal(run(box, "get k --level quorum --r 2"), 0);
    assert_true(fake_server_options(box->server, RPC_KV_GET, &o));
    assert_int_equal(o.level, RPC_QUORUM);
    assert_int_equal(o.r, 2);
    assert_int_equal(run(box, "get k --r 2"), 2);
    assert_message(box, "r requires the consistency level quorum");
    assert_int_equal(run(box, "get k --level quorum --r 0"), 2);
    assert_int_equal(run(box, "get k --level best"), 2);
    assert_message(box, "--level \"best\" is not a consistency level");
    assert_int_equal(run(box, "range --level stale --max-age 1s -o json"), 0);
    assert_true(fake_server_options(box->server, RPC_KV_RANGE, &o));
    assert_int_equal(o.level, RPC_STALE);
    assert_int_equal(o.max_age_ms, 1000);
    out = parse(box);
    assert_int_equal(json_array_size(json_object_get(out, "at")), 1);
    json_decref(out);
    assert_int_equal(run(box, "export --level stale"), 0);
    assert_true(fake_server_options(box->server, RPC_KV_RANGE, &o));
    assert_int_equal(o.level, RPC_STALE);
    assert_message(box, "writes of the last 0 ms may be missing");

    assert_int_equal(setenv("KVCTL_LEVEL", "stale", 1), 0);
    assert_int_equal(setenv("KVCTL_MAX_AGE", "2s", 1), 0);
    assert_int_equal(run(box, "get k"), 0);
    assert_true(fake_server_options(box->server, RPC_KV_GET, &o));
    assert_int_equal(o.level, RPC_STALE);
    assert_int_equal(o.max_age_ms, 2000);
    assert_int_equal(run(box, "get k --level linearizable"), 0);
    assert_true(fake_server_options(box->server, RPC_KV_GET, &o));
    assert_int_equal(o.level, RPC_LINEARIZABLE);
    assert_int_equal(run(box, "export"), 0); /* It is kept: never of an old state. */
    assert_true(fake_server_options(box->server, RPC_KV_RANGE, &o));
    assert_int_equal(o.level, RPC_LINEARIZABLE);
    /* But rather that than nothing. */
    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_RANGE,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_ETIMEOUT,
                                                       .times = 2});
    assert_int_equal(run(box, "export"), 0);
    assert_true(fake_server_options(box->server, RPC_KV_RANGE, &o));
    assert_int_equal(o.level, RPC_STALE);
    assert_non_null(strstr(box->err, "may be missing"));
    assert_int_equal(setenv("KVCTL_LEVEL", "fresh", 1), 0);
    assert_int_equal(run(box, "get k"), 2);
    assert_message(box, "KVCTL_LEVEL \"fresh\" is not a consistency level");
}

static void the_timeout_is_for_the_whole_command(void **state)
{
    struct box *box = *state;
    struct rpc_options first, second;

    fake_server_put(box->server, "a", "1");
    fake_clock.step_ms = 100;
    /* With --trace, a get takes two requests. */
    assert_int_equal(run_frozen(box, "get a --trace --timeout 1m"), 0);
    fake_clock.step_ms = 0;
    assert_true(fake_server_options_at(box->server, RPC_CLUSTER_STATUS, 0, &first));
    assert_true(fake_server_options_at(box->server, RPC_KV_GET, 0, &second));
    /* The first request took several readings of the clock. */
    assert_true(second.deadline_ms < first.deadline_ms);
}

static void denied_exits_6_and_damage_7(void **state)
{
    struct box *box = *state;

    fake_server_script(box->server,
                       (struct fake_step){.action = FAKE_ERROR, .code = KV_EDENIED});
    assert_int_equal(run(box, "put k v"), 6);
    fake_server_script(box->server,
                       (struct fake_step){.action = FAKE_ERROR, .code = KV_EDAMAGED});
    assert_int_equal(run(box, "get k"), 7);
    fake_server_script(box->server, (struct fake_step){.action = FAKE_SAYS,
                                                       .says = garble_after_a_minute});
    assert_int_equal(run_frozen(box, "get k --timeout 1m"), 7);
}

/* ---- the rest ---- */

/* Puts of 8 MiB are on their way, and the next one waits: it is no wrong line. */
static void a_signal_ends_an_import_that_waits_for_room(void **state)
{
    static char value[1024 * 1024 + 1];
    struct box *box = *state;
    FILE *file;

#ifdef __SANITIZE_THREAD__
    skip(); /* So many bytes take it longer than a command may last. */
#endif
    file = fopen("lines", "we");
    assert_non_null(file);
    memset(value, 'v', sizeof value - 1);
    for (int i = 0; i < 10; i++) {
        (void)fprintf(file, "{\"key\":\"k%d\",\"value\":\"%s\"}\n", i, value);
    }
    assert_int_equal(fclose(file), 0);
    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_PUT,
                                                       .action = FAKE_SILENT,
                                                       .times = FAKE_FOREVER});
    box->stdin_path = "lines";
    box->signal = SIGTERM;
    box->signals_again = true;
    box->signal_at = RPC_KV_PUT;
    box->signal_after = 8;
    assert_int_equal(run(box, "import - --flight 1024 --timeout 10m"), -SIGTERM);
    assert_string_equal(box->err, "kvctl: 0 lines imported; resume with: --skip 0\n");
    assert_int_equal(fake_server_requests(box->server, RPC_KV_PUT), 8);
    (void)unlink("lines");
}

/* Writes one line to the pipe, and closes it after the server has seen a retry. */
static void *import_feed(void *server)
{
    static const char line[] = "{\"key\":\"k\",\"value\":\"v\"}\n";
    int fd = open("pipe", O_WRONLY | O_CLOEXEC);
    bool is_retried = false;

    KV_ASSERT(write(fd, line, sizeof line - 1) == sizeof line - 1);
    for (int ms = 0; ms < 60000 && !is_retried; ms++) {
        (void)usleep(1000);
        is_retried = fake_server_requests(server, RPC_KV_PUT) == 2;
    }
    (void)close(fd);
    return is_retried ? server : NULL;
}

static void an_import_retries_while_its_input_is_silent(void **state)
{
    struct box *box = *state;
    pthread_t feeder;
    void *retried;

    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_PUT,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_EBUSY,
                                                       .text = "later"});
    assert_int_equal(mkfifo("pipe", 0600), 0);
    assert_int_equal(pthread_create(&feeder, NULL, import_feed, box->server), 0);
    assert_int_equal(run(box, "import pipe --timeout 10m"), CTL_OK);
    assert_int_equal(pthread_join(feeder, &retried), 0);
    assert_int_equal(unlink("pipe"), 0);
    assert_non_null(retried);
}

static const struct CMUnitTest tests[] = {
    WITH_BOX(an_import_retries_while_its_input_is_silent),
    WITH_BOX(a_signal_ends_an_import_that_waits_for_room),
    WITH_BOX(range_goes_on_behind_the_first_page),
    WITH_BOX(status_reaches_a_node_as_its_user_does),
    WITH_BOX(a_line_end_in_a_word_is_named),
    WITH_BOX(a_refusal_exits_4),
    WITH_BOX(an_unknown_outcome_exits_5),
    WITH_BOX(a_lost_answer_is_asked_for_again),
    WITH_BOX(a_name_for_a_write_makes_it_happen_once),
    WITH_BOX(a_token_is_kept_in_a_file),
    WITH_BOX(runs_side_by_side_keep_what_both_saw),
    WITH_BOX(reads_have_levels),
    WITH_BOX(the_timeout_is_for_the_whole_command),
    WITH_BOX(denied_exits_6_and_damage_7),
};

BOX_MAIN("client/kvctl", tests)
