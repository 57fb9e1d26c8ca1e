/* tests/common/test_stream.c - each case runs with and without io_uring. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/io/stream.h"

enum {
    ENDS = BATCH_OPS_MAX + 6,
    PIECE_BYTES = 4096,
    PATIENCE_MS = 60000,
};

/* A stream, the plain socket at its other end, and what its callbacks reported. */
static struct end {
    struct stream stream;
    int peer;
    size_t received;
    int read_error, write_status;
    uint32_t writes, closes;
} ends[ENDS];

static uv_loop_t loop;
static uv_check_t check;
static struct stream_set set;
static int listener;
static void (*after_read)(struct end *e);
static uint8_t pattern[4 << 20];

#define RUN_UNTIL(condition)                                             \
    for (uint64_t end_ms = uv_now(&loop) + PATIENCE_MS; !(condition);) { \
        assert_true(uv_now(&loop) < end_ms);                             \
        (void)uv_run(&loop, UV_RUN_NOWAIT);                              \
    }

static void on_readable(struct stream *s)
{
    (void)s;
}

static void on_read(struct stream *s, const uint8_t *data, ssize_t count)
{
    struct end *e = s->data;

    assert_false(s->is_closing);
    assert_int_equal(e->read_error, 0);
    if (count < 0) {
        e->read_error = (int)count;
        return;
    }
    assert_memory_equal(data, pattern + e->received, (size_t)count);
    e->received += (size_t)count;
    if (after_read != NULL) {
        after_read(e);
    }
}

static void on_written(struct stream *s, int status)
{
    struct end *e = s->data;

    assert_int_equal(e->closes, 0);
    e->writes++;
    e->write_status = status;
}

static void on_closed(struct stream *s)
{
    ((struct end *)s->data)->closes++;
}

static void on_check(uv_check_t *handle)
{
    (void)handle;
    stream_set_read(&set);
}

/* Connects `tcp`, without opening the stream. */
static void end_connect(struct end *e)
{
    struct sockaddr_in at;
    socklen_t len = sizeof at;

    *e = (struct end){.peer = socket(AF_INET, SOCK_STREAM, 0)};
    assert_int_equal(getsockname(listener, (struct sockaddr *)&at, &len), 0);
    assert_int_equal(connect(e->peer, (struct sockaddr *)&at, len), 0);
    assert_int_equal(stream_init(&e->stream, &set, &loop, e), 0);
    assert_int_equal(uv_tcp_open(&e->stream.tcp, accept(listener, NULL, NULL)), 0);
}

static int setup_plain(void **state)
{
    static const struct stream_ops ops = {on_readable, on_read, on_written, on_closed};
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};

    (void)state;
    after_read = NULL;
    listener = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&at, sizeof at), 0);
    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(uv_loop_init(&loop), 0);
    assert_int_equal(uv_check_init(&loop, &check), 0);
    assert_int_equal(uv_check_start(&check, on_check), 0);
    assert_int_equal(stream_set_init(&set, &ops), 0);
    for (struct end *e = ends; e < ends + ENDS; e++) {
        end_connect(e);
        assert_int_equal(stream_open(&e->stream), 0);
        assert_int_equal(stream_read_start(&e->stream), 0);
    }
    return 0;
}

static int setup_ring(void **state)
{
    (void)setup_plain(state);
    (void)stream_set_open_ring(&set, PIECE_BYTES);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    for (struct end *e = ends; e < ends + ENDS; e++) {
        if (!e->stream.is_closing) {
            stream_close(&e->stream);
        }
        close(e->peer);
    }
    uv_close((uv_handle_t *)&check, NULL);
    stream_set_close(&set);
    memset(&set, 0, sizeof set); /* Closing streams must not need it. */
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    for (struct end *e = ends; e < ends + ENDS; e++) {
        assert_int_equal(e->closes, 1);
    }
    close(listener);
    return uv_loop_close(&loop);
}

static void wait_for(const struct end *e, short events)
{
    struct pollfd fd = {.fd = e->stream.fd, .events = events};

    assert_int_equal(poll(&fd, 1, PATIENCE_MS), 1);
}

/* The peer sends the next `len` bytes of the pattern, and they begin to arrive. */
static void peer_send(struct end *e, size_t len)
{
    assert_int_equal(send(e->peer, pattern + e->received, len, 0), len);
    wait_for(e, POLLIN);
}

static void peer_reset(struct end *e)
{
    struct linger linger = {.l_onoff = 1};

    assert_int_equal(setsockopt(e->peer, SOL_SOCKET, SO_LINGER, &linger, sizeof linger),
                     0);
    close(e->peer);
    e->peer = -1;
    wait_for(e, 0);
}

/* Begins a write that cannot complete while the peer does not read. */
static void write_jam(struct end *e)
{
    int small = 65536;

    assert_int_equal(
        setsockopt(e->stream.fd, SOL_SOCKET, SO_SNDBUF, &small, sizeof small), 0);
    assert_int_equal(stream_write(&e->stream, kv_bytes(pattern, sizeof pattern)), 0);
    RUN_UNTIL(e->stream.unsent.len < sizeof pattern);
    assert_int_equal(e->writes, 0);
}

static void delivers_all_bytes_in_order_and_then_the_end(void **state)
{
    (void)state;
    for (size_t i = 0; i < ENDS; i++) {
        peer_send(&ends[i], PIECE_BYTES - 3 + i);
        assert_int_equal(shutdown(ends[i].peer, SHUT_WR), 0);
    }
    for (size_t i = 0; i < ENDS; i++) {
        RUN_UNTIL(ends[i].read_error == UV_EOF);
        assert_int_equal(ends[i].received, PIECE_BYTES - 3 + i);
    }
}

static void a_stopped_stream_is_not_read_until_it_is_started(void **state)
{
    (void)state;
    stream_read_stop(&ends[0].stream);
    peer_send(&ends[0], 5);
    peer_send(&ends[1], 5);
    RUN_UNTIL(ends[1].received == 5);
    assert_int_equal(ends[0].received, 0);
    assert_int_equal(stream_read_start(&ends[0].stream), 0);
    RUN_UNTIL(ends[0].received == 5);
}

static void stop_reading(struct end *e)
{
    stream_read_stop(&e->stream);
}

static void a_read_takes_no_more_than_the_owner_allows(void **state)
{
    (void)state;
    after_read = stop_reading;
    for (size_t i = 0; i < ENDS; i++) {
        ends[i].stream.read_bytes = 100;
        peer_send(&ends[i], 1000);
    }
    for (size_t i = 0; i < ENDS; i++) {
        RUN_UNTIL(ends[i].received > 0);
        assert_int_equal(ends[i].received, 100);
    }
    after_read = NULL;
    assert_int_equal(stream_read_start(&ends[0].stream), 0);
    RUN_UNTIL(ends[0].received == 1000);
}

static void close_all(struct end *e)
{
    (void)e;
    for (size_t i = 0; i < ENDS; i++) {
        stream_close(&ends[i].stream);
    }
}

static void a_callback_may_close_every_stream(void **state)
{
    size_t received = 0;

    (void)state;
    for (size_t i = 0; i < ENDS; i++) {
        peer_send(&ends[i], 1);
    }
    after_read = close_all;
    RUN_UNTIL(ends[0].closes == 1);
    for (size_t i = 0; i < ENDS; i++) {
        received += ends[i].received;
    }
    assert_int_equal(received, 1);
}

static void a_reset_is_reported_as_such_after_the_data(void **state)
{
    (void)state;
    for (size_t len = 0; len < 2; len++) {
        if (len > 0) {
            peer_send(&ends[len], len);
        }
        peer_reset(&ends[len]);
    }
    for (size_t len = 0; len < 2; len++) {
        RUN_UNTIL(ends[len].read_error != 0);
        assert_int_equal(ends[len].read_error, UV_ECONNRESET);
        assert_int_equal(ends[len].received, len);
    }
}

static void a_long_write_completes_while_reading_continues(void **state)
{
    static uint8_t got[65536];
    struct end *e = &ends[0];
    size_t total = 0;
    ssize_t len;

    (void)state;
    write_jam(e);
    peer_send(e, 5);
    RUN_UNTIL(e->received == 5);
    while (total < sizeof pattern) {
        RUN_UNTIL((len = recv(e->peer, got, sizeof got, MSG_DONTWAIT)) > 0);
        assert_memory_equal(got, pattern + total, (size_t)len);
        total += (size_t)len;
    }
    assert_int_equal(e->writes, 1);
    assert_int_equal(e->write_status, 0);
    assert_int_equal(e->stream.events, UV_READABLE);
    assert_int_equal(stream_shutdown(&e->stream), 0);
    assert_int_equal(recv(e->peer, got, 1, 0), 0);
}

static void a_write_in_flight_ends_once_after_a_reset_or_a_close(void **state)
{
    (void)state;
    write_jam(&ends[0]);
    stream_read_stop(&ends[0].stream);
    peer_reset(&ends[0]);
    RUN_UNTIL(ends[0].writes == 1);
    assert_int_equal(ends[0].write_status, UV_ECONNRESET);
    assert_false(uv_is_active((uv_handle_t *)&ends[0].stream.poll));

    write_jam(&ends[1]);
    stream_close(&ends[1].stream);
    RUN_UNTIL(ends[1].closes == 1);
    assert_int_equal(ends[1].writes, 1);
    assert_int_equal(ends[1].write_status, UV_ECANCELED);
}

static void an_open_stream_holds_one_descriptor_that_exec_closes(void **state)
{
    struct end *e = &ends[0];
    struct rlimit before, none;
    uv_os_fd_t first;

    (void)state;
    stream_close(&e->stream);
    close(e->peer);
    RUN_UNTIL(e->closes == 1);
    end_connect(e);
    assert_int_equal(uv_fileno((uv_handle_t *)&e->stream.tcp, &first), 0);
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &before), 0);
    none = (struct rlimit){.rlim_cur = (rlim_t)first + 1, .rlim_max = before.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &none), 0);
    assert_int_equal(stream_open(&e->stream), UV_EMFILE);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &before), 0);
    assert_int_equal(stream_open(&e->stream), 0);
    assert_int_equal(fcntl(first, F_GETFD), -1);
    assert_int_equal(fcntl(e->stream.fd, F_GETFD), FD_CLOEXEC);
}

int main(int argc, char **argv)
{
#define T(name)                                                  \
    cmocka_unit_test_setup_teardown(name, setup_ring, teardown), \
        cmocka_unit_test_setup_teardown(name, setup_plain, teardown)
    const struct CMUnitTest tests[] = {
        T(delivers_all_bytes_in_order_and_then_the_end),
        T(a_stopped_stream_is_not_read_until_it_is_started),
        T(a_read_takes_no_more_than_the_owner_allows),
        T(a_callback_may_close_every_stream),
        T(a_reset_is_reported_as_such_after_the_data),
        T(a_long_write_completes_while_reading_continues),
        T(a_write_in_flight_ends_once_after_a_reset_or_a_close),
        T(an_open_stream_holds_one_descriptor_that_exec_closes),
    };

    for (size_t i = 0; i < sizeof pattern; i++) {
        pattern[i] = (uint8_t)(i * 31 + i / 251);
    }
    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("common/stream", tests, NULL, NULL);
}
