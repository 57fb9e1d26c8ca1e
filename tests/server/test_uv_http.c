/* tests/server/test_uv_http.c - requests good and bad over a real socket. */
#include <fcntl.h>
#include <openssl/evp.h>
#include <stdlib.h>
#include <unistd.h>

#include "server/admin/page.h"
#include "tests/lib/uv_fixture.h"

static char answer[4 * 1024 * 1024];
static size_t answer_len;

static int setup(void **state)
{
    (void)state;
    sys.now_ms = FIXTURE_BEGIN_MS; /* No deadline passes by itself. */
    edge_open(&edge, 100, 30000, -1);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    edge_close(&edge);
    return 0;
}

/* The receive buffer is small, so that answers wait in the node. */
static int dial(void)
{
    int small = 4096;

    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_port = htons(edge.http_port),
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    assert_true(fd >= 0);
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &small, sizeof small), 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&at, sizeof at), 0);
    assert_int_equal(fcntl(fd, F_SETFL, O_NONBLOCK), 0);
    return fd;
}

/* Sends as much as is taken, running the loop meanwhile. */
static void send_all(int fd, const char *text, size_t len)
{
    size_t at = 0;

    for (int i = 0; i < 10000 && at < len; i++) {
        ssize_t n = send(fd, text + at, len - at, MSG_NOSIGNAL);

        uv_run(&edge.e.loop, UV_RUN_NOWAIT);
        if (n < 0 && errno != EAGAIN) {
            return;
        }
        at += n > 0 ? (size_t)n : 0;
    }
}

/* A single answer's length is that of its body, and a refusal says why. */
static void assert_whole(void)
{
    const char *length = strstr(answer, "\r\nContent-Length: ");
    const char *body = strstr(answer, "\r\n\r\n");

    assert_non_null(length);
    assert_non_null(body);
    assert_int_equal(strtoul(length + 18, NULL, 10), strlen(body + 4));
    if (strncmp(answer + 9, "200", 3) != 0 && strncmp(answer + 9, "404", 3) != 0) {
        char line[64]; /* "405 Method Not Allowed" */

        (void)snprintf(line, sizeof line, "%.*s", (int)strcspn(answer + 9, "\r"),
                       answer + 9);
        assert_int_equal(strncmp(body + 4, line, strlen(line)), 0);
        assert_int_equal(strncmp(body + 4 + strlen(line), ": ", 2), 0);
        assert_int_equal(strstr(answer, "\r\nAllow: GET, HEAD\r\n") != NULL,
                         strncmp(line, "405", 3) == 0);
        assert_non_null(strstr(answer, "\r\nConnection: close\r\n"));
    }
}

/* Reads into `answer` until `end` stands in it, or the connection ends. True when it
 * ended. At most a minute. */
static bool receive(int fd, const char *end)
{
    uint64_t until = uv_hrtime() + 60000000000ull;

    answer_len = 0;
    while (uv_hrtime() < until) {
        ssize_t n;

        uv_run(&edge.e.loop, UV_RUN_NOWAIT);
        n = recv(fd, answer + answer_len, sizeof answer - 1 - answer_len, 0);
        if (n == 0 || (n < 0 && errno != EAGAIN)) {
            answer[answer_len] = '\0';
            return true;
        }
        answer_len += n > 0 ? (size_t)n : 0;
        answer[answer_len] = '\0';
        if (n > 0 && end != NULL && strstr(answer, end) != NULL) {
            return false;
        }
    }
    fail_msg("no end after: %.200s", answer);
    return false;
}

/* Counts how often `what` stands in the answer. */
static int times(const char *what)
{
    int count = 0;

    for (const char *p = strstr(answer, what); p != NULL; p = strstr(p + 1, what)) {
        count++;
    }
    return count;
}

/* Sends `request`; the answer must begin with `status` and the connection end. */
static void refused(const char *request, const char *status)
{
    int fd = dial();

    send_all(fd, request, strlen(request));
    assert_true(receive(fd, NULL));
    if (strncmp(answer, status, strlen(status)) != 0) {
        fail_msg("wanted %s, got %.200s", status, answer);
    }
    assert_whole();
    close(fd);
}

static void answers_get_and_keeps_the_connection(void **state)
{
    int fd = dial();

    (void)state;
    for (int i = 0; i < 3; i++) {
        const char *get = "GET /readyz?verbose HTTP/1.1\r\nHost: x\r\n\r\n";

        send_all(fd, get, strlen(get));
        assert_false(receive(fd, "query=verbose\n"));
        assert_memory_equal(answer, "HTTP/1.1 200 OK\r\nDate: ", 23);
        assert_string_equal(strstr(answer, "Content-Type"),
                            "Content-Type: text/plain; charset=utf-8\r\n"
                            "Content-Length: 27\r\n"
                            "Cache-Control: no-store\r\n"
                            "Content-Security-Policy: default-src 'none'\r\n"
                            "X-Content-Type-Options: nosniff\r\n\r\n"
                            "path=/readyz query=verbose\n");
    }
    close(fd);
}

static void only_a_browser_gets_the_page_at_the_root(void **state)
{
    static const char *const rows[][3] = {
        {"/", "Accept: text/html,application/xml;q=0.9\r\n", "path=/index.html "},
        {"/", "Accept: */*\r\n", "path=/ "},
        {"/?a", "accept: text/plain, text/html\r\n", "path=/index.html "},
        {"/", "", "path=/ "},
        {"/", "X-Accept: text/html\r\n", "path=/ "},
        {"/metrics", "Accept: text/html\r\n", "path=/metrics "},
    };
    int fd = dial();

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        char get[128];
        int len = snprintf(get, sizeof get, "GET %s HTTP/1.1\r\nHost: x\r\n%s\r\n",
                           rows[i][0], rows[i][1]);

        for (int at = 0; at < len; at++) {
            send_all(fd, get + at, 1);
        }
        assert_false(receive(fd, "query="));
        assert_non_null(strstr(answer, rows[i][2]));
    }
    close(fd);
}

static void an_answer_that_comes_later_keeps_its_place(void **state)
{
    const char *two = "GET /later HTTP/1.1\r\nHost: x\r\n\r\n"
                      "GET /next HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    int fd = dial();

    (void)state;
    stub.laters = 20;
    send_all(fd, two, strlen(two));
    assert_true(receive(fd, NULL));
    assert_int_equal(stub.laters, 0);
    assert_non_null(strstr(answer, "path=/later query=\nHTTP/1.1 200 OK"));
    assert_non_null(strstr(answer, "path=/next"));
    close(fd);
}

static void answers_a_probe_with_bare_line_feeds(void **state)
{
    static const char *const probes[] = {"GET /livez HTTP/1.0\n\n",
                                         "GET /livez HTTP/1.0\nHost: x\n\n",
                                         "GET /livez HTTP/1.0\r\nHost: x\r\n\n"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(probes); i++) {
        int fd = dial();

        send_all(fd, probes[i], strlen(probes[i]));
        assert_true(receive(fd, NULL));
        assert_memory_equal(answer, "HTTP/1.1 200 OK", 15);
        close(fd);
    }
}

static void answers_head_without_a_body(void **state)
{
    int fd = dial();
    const char *head = "HEAD /livez HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";

    (void)state;
    send_all(fd, head, strlen(head));
    assert_true(receive(fd, NULL));
    assert_non_null(strstr(answer, "Content-Length: 19\r\n"));
    assert_string_equal(answer + answer_len - 4, "\r\n\r\n");
    close(fd);
}

static void answers_byte_by_byte(void **state)
{
    int fd = dial();
    const char *get = "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n";

    (void)state;
    for (const char *p = get; *p != '\0'; p++) {
        send_all(fd, p, 1);
        edge_spin(&edge, 1);
    }
    assert_false(receive(fd, "path=/livez"));
    close(fd);
}

static void answers_pipelined_requests_in_order(void **state)
{
    int fd = dial();
    char text[4096];
    size_t len = 0;

    (void)state;
    for (int i = 0; i < 50; i++) {
        len += (size_t)snprintf(text + len, sizeof text - len,
                                "GET /p%d HTTP/1.1\r\nHost: x\r\n\r\n", i);
    }
    send_all(fd, text, len);
    assert_false(receive(fd, "path=/p49 "));
    assert_int_equal(times("HTTP/1.1 200 OK"), 50);
    assert_true(strstr(answer, "path=/p7 ") < strstr(answer, "path=/p8 "));
    close(fd);
}

static void http_1_0_closes_unless_asked(void **state)
{
    int fd = dial();
    const char *stay = "GET /a HTTP/1.0\r\nConnection: keep-alive\r\n\r\n";
    const char *go = "GET /b HTTP/1.0\r\n\r\n";

    (void)state;
    send_all(fd, stay, strlen(stay));
    assert_false(receive(fd, "path=/a"));
    assert_non_null(strstr(answer, "Connection: keep-alive\r\n"));
    send_all(fd, go, strlen(go));
    assert_true(receive(fd, NULL));
    assert_non_null(strstr(answer, "path=/b"));
    close(fd);
}

static void the_nodes_status_is_passed_on(void **state)
{
    int fd = dial();
    const char *get = "GET /nothing HTTP/1.1\r\nHost: x\r\n\r\n";

    (void)state;
    send_all(fd, get, strlen(get));
    assert_false(receive(fd, "path=/nothing"));
    assert_int_equal(strncmp(answer, "HTTP/1.1 404 Not Found\r\n", 24), 0);
    close(fd);
}

static void large_answers_arrive_whole(void **state)
{
    int fd = dial();
    const char *get = "GET /big HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";

    (void)state;
    send_all(fd, get, strlen(get));
    assert_true(receive(fd, NULL));
    assert_true(answer_len > 1024 * 1024);
    assert_int_equal(answer[answer_len - 1], 'x');
    close(fd);
}

static void bad_requests_get_a_status_and_an_end(void **state)
{
    static char large[40000];
    size_t len;

    (void)state;
    refused("POST /x HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 405 ");
    refused("DELETE /x HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
            "HTTP/1.1 405 ");
    refused("BREW /x HTTP/1.1\r\n\r\n", "HTTP/1.1 405 ");
    refused("CONNECT x:1 HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 405 ");
    refused("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "HTTP/1.1 4");
    refused("\x17\x03\x01\x02hello hello hello\r\n\r\n", "HTTP/1.1 40");
    refused("\x93\x01\x02\x03", "HTTP/1.1 40");
    refused("GET /x HTTP/3.7\r\n\r\n", "HTTP/1.1 400 ");
    refused("GET /x SMTP/1.1\r\n\r\n", "HTTP/1.1 400 ");
    refused("GET x HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 400 ");
    refused("GET http:///x HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 400 ");
    refused("GET /x HTTP/1.1\r\n\r\n", "HTTP/1.1 400 ");
    refused("GET /x HTTP/1.1\r\nHosts: x\r\nGhost: x\r\n\r\n", "HTTP/1.1 400 ");
    refused("GET /x HTTP/1.1\r\nHost: x\r\nhost: x\r\n\r\n", "HTTP/1.1 400 ");
    refused("GET /x HTTP/1.0\r\nHost: x\r\nHost: x\r\n\r\n", "HTTP/1.1 400 ");
    refused("GET /x HTTP/1.1\r\nHost: x, y\r\n\r\n", "HTTP/1.1 400 ");
    refused("GET /x HTTP/1.1\r\nHost: x y\r\n\r\n", "HTTP/1.1 400 ");
    refused("OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 405 ");
    refused("GET /x HTTP/1.1\r\nHost x\r\n\r\n", "HTTP/1.1 400 ");
    refused("GET /x HTTP/1.1\r\nContent-Length: 5\r\n\r\nhello", "HTTP/1.1 413 ");
    refused("GET /x HTTP/1.1\r\nContent-Length: 99999999999999999999\r\n\r\n",
            "HTTP/1.1 400 ");
    refused(
        "GET /x HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n",
        "HTTP/1.1 413 ");

    len = (size_t)snprintf(large, sizeof large, "GET /");
    memset(large + len, 'a', UV_HTTP_URL_BYTES_MAX);
    snprintf(large + len + UV_HTTP_URL_BYTES_MAX, 100, " HTTP/1.1\r\nHost: x\r\n\r\n");
    refused(large, "HTTP/1.1 414 ");

    memset(large, 'a', sizeof large - 1);
    memcpy(large, "GET /", 5);
    refused(large, "HTTP/1.1 414 ");

    memset(large, 'a', sizeof large - 1);
    memcpy(large, "GET /x HTTP/1.1\r\nLong: ", 23);
    refused(large, "HTTP/1.1 431 ");
}

/* As proxies and old clients write it. Source: RFC 9112, 3.2. */
static void every_form_of_target_and_host_is_understood(void **state)
{
    static const struct {
        const char *request, *answer;
    } rows[] = {
        {"GET http://a.example:80/x?q HTTP/1.1\r\nHost: b\r\n", "path=/x query=q\n"},
        {"GET HTTPS://a/x HTTP/1.1\r\nHost: a\r\n", "path=/x query=\n"},
        {"GET http://a?q HTTP/1.1\r\nHost: a\r\n", "path=/ query=q\n"},
        {"GET http://a HTTP/1.1\r\nHost: a\r\n", "path=/ query=\n"},
        {"GET /x HTTP/1.1\r\nHOST:\r\nAccept: a\r\n", "path=/x query=\n"},
        {"GET /x HTTP/1.1\r\nAccept: a\r\nhost:  [::1]:7412 \r\n", "path=/x query=\n"},
        {"GET /x HTTP/1.0\r\n", "path=/x query=\n"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        int fd = dial();

        send_all(fd, rows[i].request, strlen(rows[i].request));
        send_all(fd, "Connection: close\r\n\r\n", 21);
        assert_true(receive(fd, NULL));
        assert_int_equal(strncmp(answer, "HTTP/1.1 200 OK\r\n", 17), 0);
        assert_string_equal(strstr(answer, "\r\n\r\n") + 4, rows[i].answer);
        close(fd);
    }
}

static void what_follows_a_bad_request_is_not_answered(void **state)
{
    int fd = dial();
    const char *text =
        "POST /x HTTP/1.1\r\nHost: x\r\n\r\nGET /y HTTP/1.1\r\nHost: x\r\n\r\n";

    (void)state;
    send_all(fd, text, strlen(text));
    assert_true(receive(fd, NULL));
    assert_int_equal(times("HTTP/1.1 "), 1);
    close(fd);
}

static void an_upgrade_is_answered_plainly_and_ends(void **state)
{
    int fd = dial();
    const char *text = "GET /x HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\n"
                       "Upgrade: websocket\r\n\r\n";

    (void)state;
    send_all(fd, text, strlen(text));
    assert_true(receive(fd, NULL));
    assert_int_equal(strncmp(answer, "HTTP/1.1 200 OK\r\n", 17), 0);
    close(fd);
}

/* Moves the clock on for deadlines, without waiting. */
static void later(uint64_t ms)
{
    uv_http_sweep(&edge.e.http, uv_env_now_ms(&edge.e) + ms);
}

static void a_slow_request_runs_out_of_time(void **state)
{
    int fd = dial();

    (void)state;
    send_all(fd, "GET /x HTTP/1.1\r\nHo", 19);
    EDGE_UNTIL(&edge, edge.e.http.count == 1);
    edge_spin(&edge, 5);
    later(UV_HTTP_HEAD_MS - 100);
    edge_spin(&edge, 5);
    assert_int_equal(recv(fd, answer, 10, 0), -1);
    later(UV_HTTP_HEAD_MS + 10);
    assert_true(receive(fd, NULL));
    assert_int_equal(strncmp(answer, "HTTP/1.1 408 ", 13), 0);
    assert_whole();
    close(fd);
}

static void trickling_bytes_do_not_buy_time(void **state)
{
    int fd = dial();
    uint64_t deadline;

    (void)state;
    send_all(fd, "GET /x", 6);
    edge_spin(&edge, 5);
    deadline = edge.e.http.conns[0].deadline_ms;
    for (int i = 0; i < 5; i++) {
        sys.now_ms += 10;
        send_all(fd, "x", 1);
    }
    edge_spin(&edge, 5);
    assert_int_equal(edge.e.http.conns[0].deadline_ms, deadline);
    close(fd);
}

static void silent_connections_are_closed(void **state)
{
    int fd = dial();
    int idle = dial();
    const char *get = "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n";

    (void)state;
    send_all(idle, get, strlen(get));
    assert_false(receive(idle, "path=/livez"));
    EDGE_UNTIL(&edge, edge.e.http.count == 2);
    later(UV_HTTP_HEAD_MS + 10);
    EDGE_UNTIL(&edge, edge.e.http.count == 1);
    later(UV_HTTP_IDLE_MS + 10);
    EDGE_UNTIL(&edge, edge.e.http.count == 0);
    close(fd);
    close(idle);
}

static void the_least_useful_makes_room_when_all_are_taken(void **state)
{
    int fds[300];
    int check;
    int witness = dial();
    const char *get = "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n";

    (void)state;
    for (int i = 0; i < 300; i++) {
        fds[i] = dial();
        send_all(fds[i], "GET /me", 7);
        if (i % 40 == 0) {
            send_all(witness, get, strlen(get));
            assert_false(receive(witness, "path=/livez"));
        }
    }
    check = dial();
    send_all(check, get, strlen(get));
    assert_false(receive(check, "path=/livez"));
    edge_spin(&edge, 10);
    assert_true(edge.e.http.count <= UV_HTTP_CONNS_MAX);
    for (int i = 0; i < 300; i++) {
        close(fds[i]);
    }
    close(check);
    close(witness);
    EDGE_UNTIL(&edge, edge.e.http.count == 0);
}

static void too_many_busy_connections_are_told_so(void **state)
{
    int fds[UV_HTTP_CONNS_MAX];
    const char *get = "GET /big HTTP/1.1\r\nHost: x\r\n\r\n";
    uint32_t writing = 0;

    (void)state;
    for (int i = 0; i < UV_HTTP_CONNS_MAX; i++) {
        fds[i] = dial();
        EDGE_UNTIL(&edge, edge.e.http.count == (uint32_t)i + 1);
    }
    /* The kernel's buffers grow for a while. */
    for (int k = 0; k < 20 * UV_HTTP_CONNS_MAX; k++) {
        if (!edge.e.http.conns[k % UV_HTTP_CONNS_MAX].writing) {
            send_all(fds[k % UV_HTTP_CONNS_MAX], get, strlen(get));
            edge_spin(&edge, 1);
        }
    }
    for (int i = 0; i < UV_HTTP_PLACES; i++) {
        writing += edge.e.http.conns[i].used && edge.e.http.conns[i].writing;
    }
    assert_int_equal(writing, UV_HTTP_CONNS_MAX);
    for (int i = 0; i < 5; i++) {
        int extra = dial();

        assert_true(receive(extra, NULL));
        assert_int_equal(strncmp(answer, "HTTP/1.1 503 ", 13), 0);
        assert_non_null(strstr(answer, "\r\nContent-Length: 0\r\n"));
        assert_string_equal(strstr(answer, "\r\n\r\n"), "\r\n\r\n");
        close(extra);
    }
    for (int i = 0; i < UV_HTTP_CONNS_MAX; i++) {
        close(fds[i]);
    }
    EDGE_UNTIL(&edge, edge.e.http.count == 0);
}

static void a_client_that_asks_much_and_reads_nothing_costs_little(void **state)
{
    int fd = dial();
    static char text[60000];
    size_t len = 0;
    const char *get = "GET /big HTTP/1.1\r\nHost: x\r\n\r\n";

    (void)state;
    while (len + strlen(get) < sizeof text) {
        memcpy(text + len, get, strlen(get));
        len += strlen(get);
    }
    send_all(fd, text, len);
    edge_spin(&edge, 50);
    assert_true(edge.e.http.conns[0].out.len + edge.e.http.conns[0].flying.len <
                4 * 1024 * 1024);
    assert_true(edge.e.http.requests < 10);
    later(UV_HTTP_WRITE_MS + 10);
    EDGE_UNTIL(&edge, edge.e.http.count == 0);
    close(fd);
}

static void without_a_node_it_is_unavailable(void **state)
{
    int fd = dial();
    const char *get = "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n";

    (void)state;
    edge.e.node = NULL;
    send_all(fd, get, strlen(get));
    assert_true(receive(fd, NULL));
    assert_int_equal(strncmp(answer, "HTTP/1.1 503 ", 13), 0);
    assert_whole();
    close(fd);
}

/* Source: W3C, Content Security Policy Level 3, 2.3.1. */
static void the_policy_of_the_page_names_its_script_by_its_hash(void **state)
{
    const char *page = (const char *)page_html().data;
    const char *script = strstr(page, "<script>") + 8;
    char policy[PAGE_POLICY_BYTES], want[PAGE_POLICY_BYTES];
    uint8_t hash[32], digits[48];

    (void)state;
    assert_int_equal(EVP_Digest(script, (size_t)(strstr(page, "</script>") - script),
                                hash, NULL, EVP_sha256(), NULL),
                     1);
    assert_int_equal(EVP_EncodeBlock(digits, hash, sizeof hash), 44);
    snprintf(want, sizeof want,
             "default-src 'none'; script-src 'sha256-%s'; style-src 'unsafe-inline'; "
             "img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'; "
             "frame-ancestors 'none'; require-trusted-types-for 'script'",
             digits);
    memset(policy, 'x', sizeof policy);
    page_policy(policy);
    assert_string_equal(policy, want);
    for (int i = 0; i < 2; i++) {
        const char *get =
            i == 0 ? "GET /html HTTP/1.0\r\n\r\n" : "GET /x HTTP/1.0\r\n\r\n";
        int fd = dial();

        send_all(fd, get, strlen(get));
        assert_true(receive(fd, NULL));
        assert_int_equal(times(want), i == 0);
        close(fd);
    }
}

int main(int argc, char **argv)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(answers_get_and_keeps_the_connection),
        T(only_a_browser_gets_the_page_at_the_root),
        T(an_answer_that_comes_later_keeps_its_place),
        T(answers_a_probe_with_bare_line_feeds),
        T(answers_head_without_a_body),
        T(answers_byte_by_byte),
        T(answers_pipelined_requests_in_order),
        T(http_1_0_closes_unless_asked),
        T(the_nodes_status_is_passed_on),
        T(large_answers_arrive_whole),
        T(bad_requests_get_a_status_and_an_end),
        T(every_form_of_target_and_host_is_understood),
        T(what_follows_a_bad_request_is_not_answered),
        T(an_upgrade_is_answered_plainly_and_ends),
        T(a_slow_request_runs_out_of_time),
        T(trickling_bytes_do_not_buy_time),
        T(silent_connections_are_closed),
        T(the_least_useful_makes_room_when_all_are_taken),
        T(too_many_busy_connections_are_told_so),
        T(a_client_that_asks_much_and_reads_nothing_costs_little),
        T(without_a_node_it_is_unavailable),
        T(the_policy_of_the_page_names_its_script_by_its_hash),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/uv_http", tests, NULL, NULL);
}
