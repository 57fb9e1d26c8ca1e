/* tests/client/test_kvctl_service.c - `kvctl service`: the requests of join and their
 * timing, and the output of list and follow. */
#include "tests/lib/kvctl_fixture.h"
#include "tests/lib/kvctl_fixture_transcript.h"

#include "rpc/reply.h"
#include "tests/lib/replies.h"

/* ---- join ---- */

/* Scripts one run of join. */
struct join_script {
    /* One letter per request: n, condition false; d, denied; b, bad request; f, failed;
     * u, unknown outcome. Other letters and further requests succeed. */
    const char *answers;
    uint64_t signal_ms; /* When `signal` comes. */
    int signal;
    bool awaits_children; /* They take no time. */
    const char *awaits;   /* A file that is there before the signal comes. */
};

static struct join_script join_script;
static pthread_mutex_t heard_lock = PTHREAD_MUTEX_INITIALIZER;
static struct text heard;
static uint32_t heard_count;

static void key_answer(struct buf *b, const struct rpc_request *q)
{
    struct rpc_at at = {.group = 1, .node = 1, .term = 3, .rev = 1};
    bool has_if_rev = (q->options.has & RPC_OPT_BIT(RPC_OPT_if_rev)) != 0;
    struct rpc_error error = {0};
    uint64_t rev;
    char letter;

    (void)pthread_mutex_lock(&heard_lock);
    letter =
        join_script.answers[KV_MIN((size_t)heard_count, strlen(join_script.answers))];
    rev = 11 + heard_count++;
    text_add(&heard, "> %llu: %s %.*s", (unsigned long long)fake_clock.elapsed_ms,
             rpc_method_name(q->method), (int)KV_MIN(q->key.len, 20u),
             (const char *)q->key.data);
    if (q->method == RPC_KV_PUT) {
        text_add(&heard, " %.*s", (int)q->value.len, (const char *)q->value.data);
    }
    text_add(&heard, " ttl=%u within=%u",
             q->method == RPC_KV_TOUCH ? q->count : q->options.ttl_ms,
             q->options.deadline_ms);
    if (has_if_rev) {
        text_add(&heard, " if_rev=%llu", (unsigned long long)q->options.if_rev);
    }
    text_add(&heard, "\n");
    (void)pthread_mutex_unlock(&heard_lock);
    at.has_swapped = has_if_rev && q->method != RPC_KV_TOUCH;
    at.swapped = letter != 'n';
    fake_clock.elapsed_ms += letter == 'u' ? 1000 : 0; /* Else libkv would ask again. */
    if (letter != '\0' && strchr("dbfu", letter) != NULL) {
        rpc_error_set(&error,
                      letter == 'd'   ? KV_EDENIED
                      : letter == 'b' ? KV_EBADREQUEST
                      : letter == 'f' ? KV_ENOSPACE
                                      : KV_EUNKNOWN,
                      "no");
        rpc_reply_error(b, q->msgid, &error);
    } else if (q->method == RPC_KV_TOUCH) {
        rpc_reply_cas(b, q->msgid, &at,
                      &(struct rpc_cas_result){.swapped = letter != 'n', .rev = rev});
    } else if (q->method == RPC_KV_DEL) {
        rpc_reply_del(b, q->msgid, &at, true, rev);
    } else {
        rpc_reply_put(b, q->msgid, &at, rev);
    }
}

static bool join_wait(uint64_t ms)
{
    if (join_script.awaits_children && child_await()) {
        return false;
    }
    if (join_script.signal == 0) {
        return true;
    }
    if (fake_clock.elapsed_ms + ms < join_script.signal_ms) {
        fake_clock.elapsed_ms += ms;
        return false;
    }
    while (join_script.awaits != NULL && access(join_script.awaits, F_OK) != 0) {
        (void)usleep(500);
    }
    fake_clock.elapsed_ms += join_script.signal_ms - fake_clock.elapsed_ms;
    signal_self(join_script.signal);
    join_script.signal = 0;
    return false;
}

/* The requests with their times, then the rest. */
static const char *joined(struct box *box, struct join_script with, const char *words)
{
    static const enum rpc_method methods[] = {RPC_KV_PUT, RPC_KV_TOUCH, RPC_KV_DEL};
    const struct text *all;

    (void)pthread_mutex_lock(&heard_lock);
    join_script = with;
    join_script.answers = with.answers != NULL ? with.answers : "";
    heard_count = 0;
    text_clear(&heard);
    (void)pthread_mutex_unlock(&heard_lock);
    for (size_t i = 0; i < KV_ARRAY_COUNT(methods); i++) {
        fake_server_script(box->server, (struct fake_step){.method = methods[i],
                                                           .action = FAKE_SAYS,
                                                           .says = key_answer,
                                                           .times = FAKE_FOREVER});
    }
    /* Without the lock permission, the key has a TTL instead of a lease. */
    fake_server_script(box->server, (struct fake_step){.method = RPC_LOCK_ACQUIRE,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_EDENIED});
    fake_clock.elapsed_ms = 0;
    loop_hooks.on_wait = join_wait;
    all = transcript(box,
                     textf("--endpoints %s service join %s",
                           fake_server_endpoint(box->server), words),
                     run_hooked);
    fake_server_forget_script(box->server);
    (void)pthread_mutex_lock(&heard_lock);
    text_add(&heard, "%s", all->bytes);
    (void)pthread_mutex_unlock(&heard_lock);
    return heard.bytes;
}

#define JOIN_SCRIPT(...) ((struct join_script){__VA_ARGS__})

static void key_is_touched_three_times_per_ttl_and_deleted_on_exit(void **state)
{
    struct box *box = *state;

    assert_string_equal(
        joined(box, JOIN_SCRIPT("", 12000, SIGINT, false, NULL),
               "web a:80 --timeout 9s"),
        "> 0: kv.put {svc/web}/a:80 1900000000000 ttl=15000 within=4900\n"
        "> 5000: kv.touch {svc/web}/a:80 ttl=15000 within=4900 if_rev=11\n"
        "> 10000: kv.touch {svc/web}/a:80 ttl=15000 within=4900 if_rev=12\n"
        "> 12000: kv.del {svc/web}/a:80 ttl=0 within=4900 if_rev=13\n"
        "= signal 2\n");
    assert_string_equal(
        joined(box, JOIN_SCRIPT("", 150, SIGHUP, false, NULL), "web a --ttl 300ms"),
        "> 0: kv.put {svc/web}/a 1900000000000 ttl=300 within=95\n"
        "> 100: kv.touch {svc/web}/a ttl=300 within=95 if_rev=11\n"
        "> 150: kv.del {svc/web}/a ttl=0 within=95 if_rev=12\n"
        "= signal 1\n");
    assert_string_equal(joined(box, JOIN_SCRIPT("", 1, SIGTERM, false, NULL),
                               "web a --ttl 1m --timeout 7s"),
                        "> 0: kv.put {svc/web}/a 1900000000000 ttl=60000 within=6900\n"
                        "> 1: kv.del {svc/web}/a ttl=0 within=6900 if_rev=11\n"
                        "= signal 15\n");
    (void)joined(box, JOIN_SCRIPT(".f", 1, SIGTERM, false, NULL), "web a");
    assert_int_equal(heard_count, 2); /* One try to delete it. */
    assert_string_equal(
        joined(box, JOIN_SCRIPT(".d", 1, SIGTERM, false, NULL), "web a"),
        "> 0: kv.put {svc/web}/a 1900000000000 ttl=15000 within=4900\n"
        "> 1: kv.del {svc/web}/a ttl=0 within=4900 if_rev=11\n"
        "= signal 15\n");
}

static void a_key_that_has_gone_is_put_again_unless_another_has_it(void **state)
{
    struct box *box = *state;

    assert_string_equal(
        joined(box, JOIN_SCRIPT(".nn..n", 4500, SIGINT, false, NULL), "web a --ttl 3s"),
        "> 0: kv.put {svc/web}/a 1900000000000 ttl=3000 within=950\n"
        "> 1000: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=11\n"
        "> 1000: kv.put {svc/web}/a 1900000000000 ttl=3000 within=950 if_rev=0\n"
        "> 2000: kv.put {svc/web}/a 1900000000000 ttl=3000 within=950 if_rev=0\n"
        "> 3000: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=14\n"
        "> 4000: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=15\n"
        "> 4000: kv.put {svc/web}/a 1900000000000 ttl=3000 within=950 if_rev=0\n"
        "> 4500: kv.del {svc/web}/a ttl=0 within=950 if_rev=17\n"
        "= signal 2\n");
    assert_string_equal(
        joined(box, JOIN_SCRIPT(".nn", 1500, SIGINT, false, NULL), "web a --ttl 3s"),
        "> 0: kv.put {svc/web}/a 1900000000000 ttl=3000 within=950\n"
        "> 1000: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=11\n"
        "> 1000: kv.put {svc/web}/a 1900000000000 ttl=3000 within=950 if_rev=0\n"
        "= signal 2\n");
}

static void failures_are_reported_once_and_retried_soon(void **state)
{
    struct box *box = *state;

    assert_string_equal(
        joined(box, JOIN_SCRIPT("ff.ff", 1900, SIGINT, false, NULL), "web a --ttl 3s"),
        "> 0: kv.put {svc/web}/a 1900000000000 ttl=3000 within=950\n"
        "> 100: kv.put {svc/web}/a 1900000000000 ttl=3000 within=950\n"
        "> 200: kv.put {svc/web}/a 1900000000000 ttl=3000 within=950\n"
        "> 1200: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=13\n"
        "> 1300: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=13\n"
        "> 1400: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=13\n"
        "> 1900: kv.del {svc/web}/a ttl=0 within=950 if_rev=16\n"
        "! kvctl: {svc/web}/a may not be registered; retrying: kv.put \"{svc/web}/a\": "
        "NO_SPACE: no (127.0.0.1:PORT1)\n"
        "! kvctl: {svc/web}/a may not be registered; retrying: kv.touch "
        "\"{svc/web}/a\": NO_SPACE: no (127.0.0.1:PORT1)\n"
        "= signal 2\n");
    assert_string_equal(
        joined(box, JOIN_SCRIPT(".nfu", 2900, SIGINT, false, NULL), "web a --ttl 3s"),
        "> 0: kv.put {svc/web}/a 1900000000000 ttl=3000 within=950\n"
        "> 1000: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=11\n"
        "> 1000: kv.put {svc/web}/a 1900000000000 ttl=3000 within=950 if_rev=0\n"
        "> 1100: kv.put {svc/web}/a 1900000000000 ttl=3000 within=950 if_rev=0\n"
        "> 2200: kv.put {svc/web}/a 1900000000000 ttl=3000 within=950\n"
        "> 2900: kv.del {svc/web}/a ttl=0 within=950 if_rev=15\n"
        "! kvctl: {svc/web}/a may not be registered; retrying: kv.put \"{svc/web}/a\": "
        "NO_SPACE: no (127.0.0.1:PORT1)\n"
        "= signal 2\n");
}

static void join_exits_when_the_cluster_refuses_a_request(void **state)
{
    struct box *box = *state;

    assert_string_equal(joined(box, JOIN_SCRIPT("d", 0, 0, false, NULL), "web a"),
                        "> 0: kv.put {svc/web}/a 1900000000000 ttl=15000 within=4900\n"
                        "! kvctl: DENIED no\n"
                        "= 6\n");
    assert_string_equal(
        joined(box, JOIN_SCRIPT(".b", 9000, SIGINT, false, NULL), "web a"),
        "> 0: kv.put {svc/web}/a 1900000000000 ttl=15000 within=4900\n"
        "> 5000: kv.touch {svc/web}/a ttl=15000 within=4900 if_rev=11\n"
        "> 5000: kv.del {svc/web}/a ttl=0 within=4900 if_rev=11\n"
        "! kvctl: kv.touch \"{svc/web}/a\": BAD_REQUEST: no (127.0.0.1:PORT1). "
        "See: kvctl help\n"
        "= 4\n");
    assert_string_equal(
        joined(box, JOIN_SCRIPT("d", 0, 0, false, NULL), "web a -- sleep 300"),
        "> 0: kv.put {svc/web}/a 1900000000000 ttl=15000 within=4900\n"
        "! kvctl: DENIED no\n"
        "= 6\n");
}

static void join_exits_with_the_status_of_its_command(void **state)
{
    struct box *box = *state;

    assert_string_equal(joined(box, JOIN_SCRIPT("", 0, 0, true, NULL),
                               "web a -- sh -c 'echo $KVCTL_ENDPOINTS; exit 9'"),
                        "> 0: kv.put {svc/web}/a 1900000000000 ttl=15000 within=4900\n"
                        "> 0: kv.del {svc/web}/a ttl=0 within=4900 if_rev=11\n"
                        "| 127.0.0.1:PORT1\n"
                        "= 9\n");
    assert_string_equal(joined(box, JOIN_SCRIPT("", 0, 0, true, NULL),
                               "web a -- sh -c 'kill -USR1 $$'"),
                        "> 0: kv.put {svc/web}/a 1900000000000 ttl=15000 within=4900\n"
                        "> 0: kv.del {svc/web}/a ttl=0 within=4900 if_rev=11\n"
                        "= 138\n");
    assert_string_equal(
        joined(box, JOIN_SCRIPT("", 10, SIGHUP, false, NULL), "web a -- sleep 300"),
        "> 0: kv.put {svc/web}/a 1900000000000 ttl=15000 within=4900\n"
        "> 10: kv.del {svc/web}/a ttl=0 within=4900 if_rev=11\n"
        "= signal 1\n");
    assert_string_equal(
        joined(box, JOIN_SCRIPT("", 10, SIGINT, false, "ready"),
               "web a -- sh -c 'trap \"exit 3\" INT; : > ready; while :; do :; done'"),
        "> 0: kv.put {svc/web}/a 1900000000000 ttl=15000 within=4900\n"
        "> 10: kv.del {svc/web}/a ttl=0 within=4900 if_rev=11\n"
        "= 3\n");
}

static bool is_signalled_at_fork;

static void signal_at_fork(void)
{
    if (is_signalled_at_fork) {
        (void)kill(getpid(), SIGHUP);
    }
}

/* On a busy machine kvctl may pass a signal on before the child has run at all. */
static void a_signal_between_fork_and_exec_ends_the_command(void **state)
{
    const char *said;

    assert_int_equal(pthread_atfork(NULL, NULL, signal_at_fork), 0);
    is_signalled_at_fork = true;
    said = joined(*state, JOIN_SCRIPT("", 0, 0, true, NULL), "web a -- true");
    is_signalled_at_fork = false;
    assert_string_equal(said,
                        "> 0: kv.put {svc/web}/a 1900000000000 ttl=15000 within=4900\n"
                        "> 0: kv.del {svc/web}/a ttl=0 within=4900 if_rev=11\n"
                        "= 129\n");
}

static void deregisters_after_three_failed_checks_in_a_row(void **state)
{
    struct box *box = *state;

    /* The check succeeds in these of its runs, and what it writes is not shown. */
    file_create(
        "check",
        "echo >> runs; echo noise; ! read line && case $(wc -l < runs) in 5|8|13) ;; "
        "*) false ;; esac");
    stdin_set(box, "not for the check\n");
    assert_string_equal(
        joined(box, JOIN_SCRIPT("", 12500, SIGINT, true, NULL),
               "web a --ttl 3s --check '. ./check'"),
        "> 4000: kv.put {svc/web}/a 1900000004000 ttl=3000 within=950\n"
        "> 5000: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=11\n"
        "> 6000: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=12\n"
        "> 7000: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=13\n"
        "> 8000: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=14\n"
        "> 9000: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=15\n"
        "> 10000: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=16\n"
        "> 10000: kv.del {svc/web}/a ttl=0 within=950 if_rev=17\n"
        "> 12000: kv.put {svc/web}/a 1900000012000 ttl=3000 within=950 if_rev=0\n"
        "> 12500: kv.del {svc/web}/a ttl=0 within=950 if_rev=19\n"
        "! kvctl: {svc/web}/a is not registered yet: its health check has failed three "
        "times\n"
        "! kvctl: registering {svc/web}/a: its health check succeeded\n"
        "! kvctl: deregistering {svc/web}/a: its health check has failed three times\n"
        "! kvctl: registering {svc/web}/a: its health check succeeded\n"
        "= signal 2\n");
    file_create("check", "echo >> runs2; [ $(wc -l < runs2) = 1 ]");
    assert_string_equal(
        joined(box, JOIN_SCRIPT("", 6500, SIGINT, true, NULL),
               "web a --ttl 3s --check '. ./check'"),
        "> 0: kv.put {svc/web}/a 1900000000000 ttl=3000 within=950\n"
        "> 1000: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=11\n"
        "> 2000: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=12\n"
        "> 3000: kv.touch {svc/web}/a ttl=3000 within=950 if_rev=13\n"
        "> 3000: kv.del {svc/web}/a ttl=0 within=950 if_rev=14\n"
        "! kvctl: registering {svc/web}/a: its health check succeeded\n"
        "! kvctl: deregistering {svc/web}/a: its health check has failed three times\n"
        "= signal 2\n");
}

static void a_check_that_takes_too_long_has_failed_and_is_ended(void **state)
{
    struct box *box = *state;

    assert_string_equal(joined(box, JOIN_SCRIPT("", 2999, SIGINT, false, NULL),
                               "web a --ttl 3s --check 'exec sleep 300'"),
                        "= signal 2\n");
    assert_string_equal(
        joined(box, JOIN_SCRIPT("", 3001, SIGINT, false, NULL),
               "web a --ttl 3s --check 'exec sleep 300'"),
        "! kvctl: {svc/web}/a is not registered yet: its health check has failed three "
        "times\n"
        "= signal 2\n");
    assert_false(child_await());
}

static void rejects_invalid_arguments(void **state)
{
    struct box *box = *state;

    box->without_endpoints = false;
    says(box, "service join web",
         "! kvctl: an argument is missing; usage: kvctl service join NAME ADDRESS [-- "
         "COMMAND...]\n"
         "= 2\n");
    says(box, "service join web a b",
         "! kvctl: service join takes NAME ADDRESS, optionally followed by -- COMMAND; "
         "see: kvctl help service\n"
         "= 2\n");
    says(box, "service join web a --",
         "! kvctl: service join takes NAME ADDRESS, optionally followed by -- COMMAND; "
         "see: kvctl help service\n"
         "= 2\n");
    says(box, "service join web -- a",
         "! kvctl: service join takes NAME ADDRESS, optionally followed by -- COMMAND; "
         "see: kvctl help service\n"
         "= 2\n");
    says(
        box, "service join '' a",
        "! kvctl: \"\" is not a valid service name; use 1 to 128 bytes without { or }\n"
        "= 2\n");
    says(
        box, "service join a{b a",
        "! kvctl: \"a{b\" is not a valid service name; use 1 to 128 bytes without { or "
        "}\n"
        "= 2\n");
    says(
        box, "service list a}b",
        "! kvctl: \"a}b\" is not a valid service name; use 1 to 128 bytes without { or "
        "}\n"
        "= 2\n");
    says(
        box, "service join web ''",
        "! kvctl: \"\" is not a valid address; use 1 to 300 printable ASCII characters "
        "without spaces, such as 10.0.0.7:80\n"
        "= 2\n");
    says(box, "service join web 'a b'",
         "! kvctl: \"a b\" is not a valid address; use 1 to 300 printable ASCII "
         "characters without spaces, such as 10.0.0.7:80\n"
         "= 2\n");
    says(box, "service join web a --ttl 299ms",
         "! kvctl: --ttl takes a duration from 300ms to 30d; for example: --ttl 15s\n"
         "= 2\n");
    says(box, "service join web a --count 1",
         "! kvctl: service join has no option --count; see: kvctl help service\n"
         "= 2\n");
    says(box, "service list",
         "! kvctl: an argument is missing; usage: kvctl service list NAME\n"
         "= 2\n");
    says(box, "service list web more",
         "! kvctl: too many arguments; usage: kvctl service list NAME\n"
         "= 2\n");
    says(box, "service list web --ttl 1s",
         "! kvctl: service list has no option --ttl; see: kvctl help service\n"
         "= 2\n");
    says(box, "service follow web more",
         "! kvctl: service follow takes NAME, optionally followed by -- COMMAND; see: "
         "kvctl help service\n"
         "= 2\n");
    says(box, "service follow web --",
         "! kvctl: service follow takes NAME, optionally followed by -- COMMAND; see: "
         "kvctl help service\n"
         "= 2\n");
    says(box, "service follow web --count 0",
         "! kvctl: --count takes a number of lists, at least 1\n"
         "= 2\n");
    says(box, "service follow web --count x",
         "! kvctl: --count takes a number of lists, at least 1\n"
         "= 2\n");
    assert_int_equal(run(box, textf("service list %s", repeated('n', 129))), CTL_USAGE);
    assert_int_equal(run(box, textf("service join web %s", repeated('a', 301))),
                     CTL_USAGE);
    assert_int_equal(fake_server_connections(box->server), 0);
    assert_int_equal(run(box, textf("service list %s", repeated('n', 128))), CTL_NO);
    assert_string_equal(
        joined(box, JOIN_SCRIPT("d", 0, 0, false, NULL),
               textf("w %s", repeated('a', 300))),
        "> 0: kv.put {svc/w}/aaaaaaaaaaaa 1900000000000 ttl=15000 within=4900\n"
        "! kvctl: DENIED no\n"
        "= 6\n");
}

/* ---- list and follow ---- */

static void fails(struct fake_server *server, enum rpc_method method, int code,
                  uint32_t times)
{
    fake_server_script(server, (struct fake_step){.method = method,
                                                  .action = FAKE_ERROR,
                                                  .code = code,
                                                  .text = "no",
                                                  .times = times});
}

static void a_list_has_the_addresses_and_since_when(void **state)
{
    struct box *box = *state;
    struct rpc_options o;

    box->without_endpoints = false;
    says(box, "service list web", "= 1\n");
    says(box, "service list web -o json",
         "| {\"instances\":[]}\n"
         "= 1\n");
    fake_server_put(box->server, "{svc/web}/", "1");
    fake_server_put(box->server, "{svc/web}/a", "1899999995000");
    fake_server_put(box->server, "{svc/web}/b b", "1");
    fake_server_put(box->server, "{svc/web}/c:3", "soon");
    fake_server_put(box->server, "{svc/web}/d:4", "1900000009000");
    fake_server_put(box->server, "{svc/web}/e:5", "00000000001899992800000");
    fake_server_put(box->server, "{svc/web}/f:6", "000000000001899992800000");
    fake_server_put(box->server, "{svc/web}0", "1");
    fake_server_put(box->server, "{svc/web2}/g:7", "1");
    says(box, "service list web --timeout 7s",
         "| a  since 5 s\n"
         "| c:3\n"
         "| d:4  since 0.0 s\n"
         "| e:5  since 2 h\n"
         "| f:6\n");
    assert_true(fake_server_options(box->server, RPC_KV_RANGE, &o));
    assert_int_equal(o.deadline_ms, 6900); /* The rest is for the way back. */
    fake_server_limit(box->server, 2);
    says(box, "service list web -o json",
         "| {\"instances\":[{\"address\":\"a\",\"since\":1899999995000},"
         "{\"address\":\"c:3\",\"since\":0},{\"address\":\"d:4\","
         "\"since\":1900000009000},{\"address\":\"e:5\",\"since\":1899992800000},"
         "{\"address\":\"f:6\",\"since\":0}]}\n");
    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_RANGE});
    fails(box->server, RPC_KV_RANGE, KV_EDENIED, 1);
    says(box, "service list web -o json",
         "| {\"instances\":[{\"address\":\"a\",\"since\":1899999995000}\n"
         "! kvctl: DENIED no\n"
         "= 6\n");
    fails(box->server, RPC_CLUSTER_STATUS, KV_EDENIED, 3);
    says(box, "service list web",
         "! kvctl: DENIED no\n"
         "= 6\n");
    says(box, "service follow web",
         "! kvctl: DENIED no\n"
         "= 6\n");
    says(box, "service join web a",
         "! kvctl: DENIED no\n"
         "= 6\n");
}

/* The event after each range request: "a" puts that key and one with an invalid
 * address, "!" sends a signal, "?" cancels the watch, "-a" also fails two requests, ""
 * does nothing. */
static struct {
    struct fake_server *server;
    const char *const *events;
    uint32_t lists;
    uint64_t listed_ms;
    struct text times;
} follow_script;

static bool follow_wait(uint64_t ms)
{
    uint32_t lists = fake_server_requests(follow_script.server, RPC_KV_RANGE);

    (void)ms;
    if (child_await()) {
        return false;
    }
    if (lists > follow_script.lists && *follow_script.events != NULL) {
        const char *event = *follow_script.events++;

        follow_script.lists = lists;
        follow_script.listed_ms = fake_clock.elapsed_ms;
        text_add(&follow_script.times, " %llu",
                 (unsigned long long)fake_clock.elapsed_ms);
        if (event[0] == '!') {
            signal_self(SIGTERM);
        } else if (event[0] == '?') {
            fake_server_end_watches(follow_script.server, event + 1);
        } else if (event[0] == '-') {
            fails(follow_script.server, RPC_KV_RANGE, KV_EBADREQUEST, 2);
        }
        if (event[0] != '\0' && event[0] != '!' && event[0] != '?') {
            fake_server_put(follow_script.server, "{svc/web}/no name", "77");
            fake_server_put(follow_script.server,
                            textf("{svc/web}/%s", event + (event[0] == '-')), "77");
        }
    }
    if (follow_script.listed_ms == UINT64_MAX ||
        fake_clock.elapsed_ms >= follow_script.listed_ms + 200) {
        return true;
    }
    fake_clock.elapsed_ms += 50;
    (void)usleep(1000);
    return false;
}

static const char *followed(struct box *box, const char *const *events,
                            const char *words)
{
    struct text *all;

    follow_script.server = box->server;
    follow_script.events = events;
    follow_script.lists = fake_server_requests(box->server, RPC_KV_RANGE);
    follow_script.listed_ms = UINT64_MAX;
    text_clear(&follow_script.times);
    fake_clock.elapsed_ms = 0;
    loop_hooks.on_wait = follow_wait;
    all = transcript(box,
                     textf("--endpoints %s service follow web %s",
                           fake_server_endpoint(box->server), words),
                     run_hooked);
    text_add(all, "asked at%s\n", follow_script.times.bytes);
    return all->bytes;
}

#define EVENTS(...) ((const char *const[]){__VA_ARGS__, NULL})

static void follow_prints_each_changed_list(void **state)
{
    struct box *box = *state;
    struct rpc_options o;

    assert_string_equal(followed(box, EVENTS("b", "b", "a"), "--count 3"),
                        "|\n"
                        "| b\n"
                        "|\n"
                        "| a\n"
                        "| b\n"
                        "|\n"
                        "asked at 0 200 400\n");
    assert_true(fake_server_options(box->server, RPC_KV_RANGE, &o));
    assert_int_equal(o.limit, 1); /* Only the changed key was read. */
    assert_string_equal(
        followed(box, EVENTS("c", "!"), "-o json"),
        "| {\"instances\":[{\"address\":\"a\",\"since\":77},{\"address\":\"b\","
        "\"since\":77}]}\n"
        "| {\"instances\":[{\"address\":\"a\",\"since\":77},{\"address\":\"b\","
        "\"since\":77},{\"address\":\"c\",\"since\":77}]}\n"
        "= signal 15\n"
        "asked at 0 200\n");
    assert_int_equal(fake_server_requests(box->server, RPC_KV_WATCH), 2);
}

static void failed_reads_are_reported_once_and_retried(void **state)
{
    struct box *box = *state;

    assert_string_equal(followed(box, EVENTS("-a", "", "", "-b", "", "", "!"), ""),
                        "|\n"
                        "| a\n"
                        "|\n"
                        "| a\n"
                        "| b\n"
                        "|\n"
                        "! kvctl: the last list may be out of date; retrying: kv.range "
                        "\"{svc/web}/a\": BAD_REQUEST: no (127.0.0.1:PORT1)\n"
                        "! kvctl: the last list may be out of date; retrying: kv.range "
                        "\"{svc/web}/b\": BAD_REQUEST: no (127.0.0.1:PORT1)\n"
                        "= signal 15\n"
                        "asked at 0 200 400 600 800 1000 1200\n");
}

static void a_watch_that_is_refused_ends_follow(void **state)
{
    struct box *box = *state;

    assert_string_equal(followed(box, EVENTS("?DENIED no more"), ""),
                        "|\n"
                        "! kvctl: DENIED: no more\n"
                        "= 6\n"
                        "asked at 0\n");
}

static void a_command_gets_each_list_unless_it_cannot_run(void **state)
{
    struct box *box = *state;

    fake_server_put(box->server, "{svc/web}/a", "1");
    assert_string_equal(
        followed(box, EVENTS("b"), "--count 2 -- sh -c 'echo $KVCTL_ENDPOINTS; cat'"),
        "| 127.0.0.1:PORT1\n"
        "| a\n"
        "| 127.0.0.1:PORT1\n"
        "| a\n"
        "| b\n"
        "asked at 0\n");
    assert_string_equal(followed(box, EVENTS(NULL), "-- sh -c 'exit 127'"),
                        "= 127\n"
                        "asked at\n");
}

static const struct CMUnitTest tests[] = {
    WITH_FROZEN_CLOCK(key_is_touched_three_times_per_ttl_and_deleted_on_exit),
    WITH_FROZEN_CLOCK(a_key_that_has_gone_is_put_again_unless_another_has_it),
    WITH_FROZEN_CLOCK(failures_are_reported_once_and_retried_soon),
    WITH_FROZEN_CLOCK(join_exits_when_the_cluster_refuses_a_request),
    WITH_FROZEN_CLOCK(join_exits_with_the_status_of_its_command),
    WITH_FROZEN_CLOCK(a_signal_between_fork_and_exec_ends_the_command),
    WITH_FROZEN_CLOCK(deregisters_after_three_failed_checks_in_a_row),
    WITH_FROZEN_CLOCK(a_check_that_takes_too_long_has_failed_and_is_ended),
    WITH_FROZEN_CLOCK(rejects_invalid_arguments),
    WITH_FROZEN_CLOCK(a_list_has_the_addresses_and_since_when),
    WITH_FROZEN_CLOCK(follow_prints_each_changed_list),
    WITH_FROZEN_CLOCK(failed_reads_are_reported_once_and_retried),
    WITH_FROZEN_CLOCK(a_watch_that_is_refused_ends_follow),
    WITH_FROZEN_CLOCK(a_command_gets_each_list_unless_it_cannot_run),
};

BOX_MAIN("client/kvctl_service", tests)
