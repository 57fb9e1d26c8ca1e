/* tests/client/test_kvctl_cache.c - long outputs, long commands and stale values.
 *
 * The rest of `kvctl cache` is in tests/scenarios/kvctl/420_cache.txt.
 */
#include "tests/lib/kvctl_fixture.h"

#include <sys/prctl.h>

enum {
    TOKEN = 77,
    MIB = 1024 * 1024,
};

/* The first part is more than a pipe holds: kvctl reads before a second goes by. */
#define SLOW "sh -c 'head -c 300000 /dev/zero; truncate -s 1000 ahead; echo; echo'"

static void reply(struct buf *b, const struct rpc_request *q,
                  const struct rpc_item *item)
{
    const struct rpc_at at = {.group = 1, .node = 1, .term = 3, .fill = TOKEN};

    rpc_reply_get(b, q->msgid, &at, item);
}

static void says_token(struct buf *b, const struct rpc_request *q)
{
    reply(b, q, NULL);
}

static void says_stale(struct buf *b, const struct rpc_request *q)
{
    reply(b, q, &(struct rpc_item){.value = kv_bytes_str("old"), .rev = 5});
}

static void gets_say(struct box *box,
                     void (*says)(struct buf *, const struct rpc_request *),
                     uint32_t times)
{
    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_GET,
                                                       .action = FAKE_SAYS,
                                                       .says = says,
                                                       .times = times});
}

static struct rpc_options options_of(struct box *box, enum rpc_method method)
{
    struct rpc_options o;

    assert_true(fake_server_options(box->server, method, &o));
    return o;
}

static size_t out_bytes(void)
{
    struct stat st;

    assert_int_equal(stat("out", &st), 0);
    return (size_t)st.st_size;
}

/* What was stored. */
static size_t value_bytes(struct box *box)
{
    fake_server_forget_script(box->server);
    assert_int_equal(run(box, "get --raw k"), 0);
    return out_bytes();
}

static int run_slowly(struct box *box, const char *words)
{
    int status;

    assert_int_equal(setenv("KV_TEST_AHEAD", "1", 1), 0);
    status = run(box, words);
    assert_int_equal(unlink("ahead"), 0);
    return status;
}

static void caches_output_of_one_mib(void **state)
{
    struct box *box = *state;

    gets_say(box, says_token, FAKE_FOREVER);
    assert_int_equal(run(box, "cache k --ttl 5m -- head -c 1048576 /dev/zero"), 0);
    assert_string_equal(box->err, "");
    assert_int_equal(out_bytes(), MIB);
    assert_int_equal(value_bytes(box), MIB);
}

static void larger_output_is_printed_and_releases_the_fill_token(void **state)
{
    static const size_t sizes[] = {MIB + 1, MIB + 2, 2 * MIB + 9};
    struct box *box = *state;
    char words[128];

    gets_say(box, says_token, FAKE_FOREVER);
    for (size_t i = 0; i < KV_ARRAY_COUNT(sizes); i++) {
        uint32_t before = fake_server_requests(box->server, RPC_KV_GET);
        uint32_t returns = 0;
        struct rpc_options o;

        (void)snprintf(words, sizeof words, "cache k --ttl 5m -- head -c %zu /dev/zero",
                       sizes[i]);
        assert_int_equal(run(box, words), 0);
        assert_string_equal(
            box->err,
            "kvctl: the output exceeds 1 MiB and was not cached; compress it\n");
        assert_int_equal(out_bytes(), sizes[i]);
        while (fake_server_options_at(box->server, RPC_KV_GET, before++, &o)) {
            returns += o.fill == TOKEN && o.fill_ms == 0;
        }
        assert_int_equal(returns, 1);
    }
    assert_int_equal(fake_server_requests(box->server, RPC_KV_PUT), 0);
}

static void the_token_is_renewed_each_second(void **state)
{
    struct box *box = *state;

    gets_say(box, says_token, FAKE_FOREVER);
    assert_int_equal(run_slowly(box, "cache k --ttl 5m -- " SLOW), 0);
    assert_in_range(fake_server_requests(box->server, RPC_KV_GET), 2,
                    1 + RUN_SECONDS_MAX);
    assert_int_equal(options_of(box, RPC_KV_GET).fill, TOKEN);
    assert_int_equal(options_of(box, RPC_KV_GET).fill_ms, 5000);
    assert_in_range(options_of(box, RPC_KV_GET).deadline_ms, 1, 2500);
    assert_int_equal(options_of(box, RPC_KV_PUT).fill, TOKEN);
    assert_int_equal(value_bytes(box), 300002);
}

static void expired_token_stores_nothing(void **state)
{
    struct box *box = *state;

    gets_say(box, says_token, 1);
    assert_int_equal(run_slowly(box, "cache k --ttl 5m -- " SLOW), 0);
    assert_string_equal(box->err, "");
    assert_int_equal(out_bytes(), 300002);
    assert_int_equal(fake_server_requests(box->server, RPC_KV_GET), 2);
    assert_int_equal(fake_server_requests(box->server, RPC_KV_PUT), 0);
}

static void token_may_survive_a_failed_renewal(void **state)
{
    struct box *box = *state;

    gets_say(box, says_token, 1);
    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_GET,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_EDENIED,
                                                       .times = FAKE_FOREVER});
    assert_int_equal(run_slowly(box, "cache k --ttl 5m -- " SLOW), 0);
    assert_int_equal(options_of(box, RPC_KV_PUT).fill, TOKEN);
}

/* Its command waits until kvctl has ended, and says which streams it has and whether
 * its kvctl leads a session. */
static void a_stale_value_is_refreshed_by_a_process_of_its_own(void **state)
{
    struct box *box = *state;
    int status = -1;
    FILE *go;

    assert_int_equal(prctl(PR_SET_CHILD_SUBREAPER, 1), 0);
    gets_say(box, says_stale, FAKE_FOREVER);
    assert_int_equal(run(box, "cache k --ttl 5m --stale 1h -- sh -c '"
                              "until [ -e go -o ! -e in ]; do sleep 0.01; done; "
                              "readlink /proc/$$/fd/0 /proc/$$/fd/2; "
                              "set -- $(cat /proc/$PPID/stat); echo $(($4 - $6))'"),
                     0);
    assert_string_equal(box->out, "old");
    assert_string_equal(box->err, "");
    go = fopen("go", "we");
    assert_non_null(go);
    (void)fclose(go);
    assert_true(wait(&status) > 0);
    assert_int_equal(unlink("go"), 0);
    assert_int_equal(status, 0);
    assert_int_equal(options_of(box, RPC_KV_PUT).fill, TOKEN);
    assert_int_equal(options_of(box, RPC_KV_PUT).ttl_ms, 3900000);
    (void)value_bytes(box);
    assert_string_equal(box->out, "/dev/null\n/dev/null\n0\n");
}

static const struct CMUnitTest tests[] = {
    WITH_BOX(caches_output_of_one_mib),
    WITH_BOX(larger_output_is_printed_and_releases_the_fill_token),
    WITH_BOX(the_token_is_renewed_each_second),
    WITH_BOX(expired_token_stores_nothing),
    WITH_BOX(token_may_survive_a_failed_renewal),
    WITH_BOX(a_stale_value_is_refreshed_by_a_process_of_its_own),
};

BOX_MAIN("client/kvctl_cache", tests)
