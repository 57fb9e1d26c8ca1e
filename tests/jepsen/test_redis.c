/* tests/jepsen/test_redis.c - the Redis client's commands, and its outcome for each
 * reply. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "jepsen/redis.h"
#include "jepsen/workload/workload.h"
#include "common/base/err.h"
#include "rpc/resp.h"

enum {
    PATIENCE_MS = 60000,
};

static uv_loop_t loop;
static struct redis_client *client;
static int listener, peer;
static uint32_t connections;
static struct kv_result result;
static char value[64];
static bool has_result;

static void on_result(struct kv_client *none, const struct kv_result *r, void *ctx)
{
    (void)none;
    (void)ctx;
    assert_false(has_result);
    has_result = true;
    result = *r;
    snprintf(value, sizeof value, "%.*s", (int)r->value.len,
             r->value.len == 0 ? "" : (const char *)r->value.data);
}

/* Starts an HTTP client if the case has a state. */
static int begin(void **state)
{
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof at;
    char endpoint[32];
    const struct redis_client_options o = {.loop = &loop,
                                           .endpoint = endpoint,
                                           .node = 2,
                                           .connect_ms = PATIENCE_MS,
                                           .is_http = *state != NULL,
                                           .on_result = on_result};

    peer = -1;
    connections = 0;
    listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&at, len), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&at, &len), 0);
    assert_int_equal(listen(listener, 8), 0);
    snprintf(endpoint, sizeof endpoint, "127.0.0.1:%u", ntohs(at.sin_port));
    uv_loop_init(&loop);
    return redis_client_new(&o, &client);
}

static int end(void **state)
{
    (void)state;
    redis_client_free(client);
    uv_run(&loop, UV_RUN_DEFAULT);
    close(listener);
    if (peer >= 0) {
        close(peer);
    }
    return uv_loop_close(&loop);
}

static void start_for(struct kv_request request, uint32_t ms)
{
    has_result = false;
    request.deadline_ms = ms;
    uv_update_time(&loop);
    redis_client_start(client, request);
    assert_false(has_result);
}

static void start(struct kv_request request)
{
    start_for(request, PATIENCE_MS);
}

/* Waits for the client's next bytes, and returns their count. */
static size_t receive(char *in, size_t capacity)
{
    ssize_t got = 0;

    while (got <= 0) {
        int fd = accept(listener, NULL, NULL);

        if (fd >= 0) {
            if (peer >= 0) {
                close(peer);
            }
            peer = fd;
            connections++;
        }
        uv_run(&loop, UV_RUN_NOWAIT);
        assert_false(has_result);
        got = peer < 0 ? 0 : recv(peer, in, capacity, MSG_DONTWAIT);
    }
    return (size_t)got;
}

/* Expects a command that begins with `head` and ends with `tail`, and replies to it. */
static void serve_like(const char *head, const char *tail, const char *answer)
{
    char in[512], words[512];
    struct kv_bytes rest = kv_bytes(in, receive(in, sizeof in));
    struct resp_item item;
    size_t len = 0;

    assert_true(resp_next(&rest, &item) && item.type == '*');
    while (resp_next(&rest, &item)) {
        len += (size_t)snprintf(words + len, sizeof words - len, "%s%.*s",
                                len == 0 ? "" : " ", (int)item.text.len,
                                (const char *)item.text.data);
    }
    assert_true(len >= strlen(tail));
    assert_memory_equal(words, head, strlen(head));
    assert_string_equal(words + len - strlen(tail), tail);
    assert_int_equal(write(peer, answer, strlen(answer)), strlen(answer));
}

static void serve(const char *command, const char *answer)
{
    serve_like(command, command, answer);
}

static enum kv_result_outcome outcome(void)
{
    while (!has_result) {
        uv_run(&loop, UV_RUN_ONCE);
    }
    assert_int_equal(result.at.node, 2);
    assert_int_equal(result.error == 0, result.outcome == KV_DONE);
    return result.outcome;
}

static enum kv_result_outcome incr(const char *answer)
{
    start(kv_incr(kv_str("k"), 3));
    serve("INCRBY k 3", answer);
    return outcome();
}

/* Runs the IFEQ and EVAL forms of cas as mismatches, then the WATCH form up to the
 * reply to GET. */
static void watch_begin(const char *seen)
{
    const struct kv_request cas = kv_cas(kv_str("k"), kv_str("1"), kv_str("2"));

    start(cas);
    serve("SET k 2 IFEQ 1", "$-1\r\n");
    assert_true(outcome() == KV_DONE && !result.swapped);
    start(cas);
    serve_like("EVAL ", " 1 k 1 2", ":0\r\n");
    assert_true(outcome() == KV_DONE && !result.swapped);
    start(cas);
    serve("WATCH k", "+OK\r\n");
    serve("GET k", seen);
}

static enum kv_result_outcome exec(const char *answer)
{
    watch_begin("$1\r\n1\r\n");
    serve("MULTI", "+OK\r\n");
    serve("SET k 2", "+QUEUED\r\n");
    serve("EXEC", answer);
    return outcome();
}

static void gets_puts_and_increments_share_a_connection(void **state)
{
    (void)state;
    start(kv_put(kv_str("k"), kv_str("42")));
    serve("SET k 42", "+OK\r\n");
    assert_int_equal(outcome(), KV_DONE);
    start(kv_get(kv_str("k")));
    serve("GET k", "$2\r\n4");
    uv_run(&loop, UV_RUN_ONCE);
    assert_int_equal(write(peer, "2\r\n", 3), 3);
    assert_true(outcome() == KV_DONE && result.found);
    assert_string_equal(value, "42");
    start(kv_get(kv_str("k")));
    serve("GET k", "$-1\r\n");
    assert_true(outcome() == KV_DONE && !result.found);
    assert_true(incr(":45\r\n") == KV_DONE && result.number == 45);
    assert_int_equal(connections, 1);
}

static void a_cas_rotates_through_three_forms(void **state)
{
    const struct kv_request cas = kv_cas(kv_str("k"), kv_str("1"), kv_str("2"));

    (void)state;
    assert_true(exec("*1\r\n+OK\r\n") == KV_DONE && result.swapped);
    watch_begin("$1\r\n3\r\n");
    serve("UNWATCH", "+OK\r\n");
    assert_true(outcome() == KV_DONE && !result.swapped);
    start(cas);
    serve("SET k 2 IFEQ 1", "+OK\r\n");
    assert_true(outcome() == KV_DONE && result.swapped);
    start(cas);
    serve_like("EVAL ", " 1 k 1 2", ":1\r\n");
    assert_true(outcome() == KV_DONE && result.swapped);
}

static void a_transaction_is_not_done_before_its_exec(void **state)
{
    (void)state;
    assert_int_equal(exec("*-1\r\n"), KV_NOT_DONE);
    assert_int_equal(exec("-CLUSTERDOWN x\r\n"), KV_NOT_DONE);
    assert_int_equal(exec("-UNKNOWN x\r\n"), KV_UNKNOWN);
    watch_begin("$1\r\n1\r\n");
    serve("MULTI", "-TRYAGAIN x\r\n");
    assert_int_equal(outcome(), KV_NOT_DONE);
    watch_begin("-UNKNOWN x\r\n");
    assert_int_equal(outcome(), KV_NOT_DONE);
    assert_int_equal(connections, 4); /* A connection that may watch is not reused. */
}

static void errors_say_whether_it_may_be_done(void **state)
{
    (void)state;
    assert_int_equal(incr("-CLUSTERDOWN x\r\n"), KV_NOT_DONE);
    assert_int_equal(incr("-TRYAGAIN x\r\n"), KV_NOT_DONE);
    assert_int_equal(incr("-OOM x\r\n"), KV_NOT_DONE);
    assert_int_equal(incr("-ERR x\r\n"), KV_NOT_DONE);
    assert_int_equal(incr("-UNKNOWN x\r\n"), KV_UNKNOWN);
    assert_int_equal(connections, 1);
    assert_int_equal(incr(":1\r\n"), KV_DONE);
    assert_int_equal(connections, 2);
}

static void silence_and_a_broken_connection_are_unknown(void **state)
{
    (void)state;
    assert_int_equal(incr(":1\r\n"), KV_DONE);
    start_for(kv_incr(kv_str("k"), 3), 20);
    assert_true(outcome() == KV_UNKNOWN && result.error == KV_ERR_TIMEOUT);
    close(peer);
    peer = -1;
    start(kv_incr(kv_str("k"), 3));
    serve("INCRBY k 3", "");
    shutdown(peer, SHUT_RDWR);
    assert_true(outcome() == KV_UNKNOWN && result.error == KV_ERR_CLOSED);
    assert_int_equal(connections, 2);
}

static void without_a_connection_nothing_is_done(void **state)
{
    const struct redis_client_options o = {.loop = &loop, .endpoint = "127.0.0.1"};
    struct redis_client *none;

    (void)state;
    shutdown(listener, SHUT_RDWR);
    start(kv_incr(kv_str("k"), 3));
    assert_int_equal(outcome(), KV_NOT_DONE);
    assert_int_equal(redis_client_new(&o, &none), KV_EINVAL);
}

static void an_invalid_reply_is_reported_with_its_bytes(void **state)
{
    static const char *const bad[] = {"+OK\r\n", "-WRONGTYPE x\r\n", ":1\r\n:2\r\n",
                                      ":1\r\n:", ":1x\r\n",          "?\r\n",
                                      "$-2\r\n"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(bad); i++) {
        assert_true(incr(bad[i]) == KV_UNKNOWN && result.error == KV_ERR_PROTOCOL);
        assert_string_equal(value, bad[i]);
    }
}

static void a_request_ends_with_its_client(void **state)
{
    (void)state;
    start(kv_incr(kv_str("k"), 3)); /* The client is still connecting. */
    redis_client_free(client);
    client = NULL;
    assert_int_equal(outcome(), KV_NOT_DONE);
}

/* Starts a put over HTTP, expects a request that begins with `head`, and replies. */
static void http_put(const char *head, const char *answer)
{
    char in[512];

    start(kv_put(kv_str("k"), kv_str("1")));
    assert_true(receive(in, sizeof in) > strlen(head));
    assert_memory_equal(in, head, strlen(head));
    assert_int_equal(write(peer, answer, strlen(answer)), strlen(answer));
}

static void an_http_write_without_a_whole_reply_is_unknown(void **state)
{
    (void)state;
    http_put("PUT ", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{\"rev\":7}");
    assert_int_equal(outcome(), KV_DONE);
    http_put("POST ", "HTTP/1.1 200 OK\r\nConnection: close\r\n"
                      "Content-Length: 9\r\n\r\n{\"rev\":7}");
    assert_int_equal(outcome(), KV_DONE);
    assert_int_equal(connections, 1);
    http_put("PUT ", "HTTP/1.1 503 X\r\nContent-Length: 9\r\n\r\n{");
    shutdown(peer, SHUT_RDWR);
    assert_true(outcome() == KV_UNKNOWN && result.error == KV_ERR_CLOSED);
    assert_int_equal(connections, 2);
    http_put("POST ", "+OK\r\n");
    assert_true(outcome() == KV_UNKNOWN && result.error == KV_ERR_PROTOCOL);
}

static void redis_workloads_use_only_supported_requests(void **state)
{
    const struct workload_setup setup = {
        .keys = 1, .workers = 2, .nodes = 1, .ops_per_key = 100};
    static struct workload_state s;
    const struct workload *w;
    struct prng prng;

    (void)state;
    assert_true(workload_find("redis-register")->speaks_redis);
    assert_true(workload_find("redis-counter")->speaks_redis);
    prng_init(&prng, 7);
    workload_state_init(&s, &setup, &prng);
    for (uint32_t at = 0; (w = workload_at(at)) != NULL; at++) {
        for (uint32_t i = 0; w->speaks_redis && i < 100; i++) {
            struct work k = {.worker = i % 2, .prng = &prng};
            enum kv_op op;

            assert_false(w->takes_level || w->passes_tokens || w->retries);
            w->next(&s, &k);
            op = w->request(&s, &k).op;
            assert_true(op == KV_OP_GET || op == KV_OP_PUT || op == KV_OP_CAS ||
                        op == KV_OP_INCR);
            workload_work_close(&k);
        }
    }
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(int argc, char **argv)
{
    const struct sigaction ignore = {.sa_handler = SIG_IGN};
    const struct CMUnitTest tests[] = {
        CASE(gets_puts_and_increments_share_a_connection),
        CASE(a_cas_rotates_through_three_forms),
        CASE(a_transaction_is_not_done_before_its_exec),
        CASE(errors_say_whether_it_may_be_done),
        CASE(silence_and_a_broken_connection_are_unknown),
        CASE(without_a_connection_nothing_is_done),
        CASE(an_invalid_reply_is_reported_with_its_bytes),
        CASE(a_request_ends_with_its_client),
        cmocka_unit_test_prestate_setup_teardown(
            an_http_write_without_a_whole_reply_is_unknown, begin, end, "http"),
        cmocka_unit_test(redis_workloads_use_only_supported_requests),
    };

    sigaction(SIGPIPE, &ignore, NULL);
    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
