/* tests/client/test_kvctl_partition_proxy.c - what gets through the demo's proxy.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <errno.h>
#include <unistd.h>

#include "client/kvctl/demo/partition_proxy.h"
#include "rpc/peer/peer.h"

enum {
    TURNS_MAX = 60000,
    MANY_BYTES = 16 * 1024 * 1024,
};

static uv_loop_t loop;
static struct cut cut;
static int node; /* Where node 1 listens. */
static uint16_t port;

static int begin(void **state)
{
    struct sockaddr_in a;
    socklen_t len = sizeof a;

    (void)state;
    memset(&cut, 0, sizeof cut);
    assert_int_equal(uv_loop_init(&loop), 0);
    assert_int_equal(cut_listen(&cut, &loop, 1, 0), 0);
    assert_int_equal(
        uv_tcp_getsockname(&cut.ports[1].tcp, (struct sockaddr *)&a, (int *)&len), 0);
    port = cut.ports[1].port = ntohs(a.sin_port);
    node = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    assert_int_equal(uv_ip4_addr(LOCAL_HOST_BEHIND, port, &a), 0);
    assert_int_equal(setsockopt(node, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)),
                     0);
    assert_int_equal(bind(node, (struct sockaddr *)&a, sizeof a), 0);
    return listen(node, 16);
}

static int end(void **state)
{
    (void)state;
    (void)close(node);
    cut_close(&cut);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    return uv_loop_close(&loop);
}

static void turn(int *turns)
{
    assert_true((*turns)++ < TURNS_MAX);
    (void)uv_run(&loop, UV_RUN_NOWAIT);
    uv_sleep(1);
}

static void settle(void)
{
    for (int turns = 0; turns < 20;) {
        turn(&turns);
    }
}

/* Its first frame comes in two pieces. */
static int call(uint32_t from)
{
    uint8_t head[PEER_HEAD_BYTES] = {0};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in a;

    kv_put_u32le(head + 24, from);
    assert_int_equal(uv_ip4_addr(LOCAL_HOST, port, &a), 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&a, sizeof a), 0);
    assert_int_equal(send(fd, head, 10, 0), 10);
    (void)uv_run(&loop, UV_RUN_NOWAIT);
    (void)uv_run(&loop, UV_RUN_NOWAIT);
    assert_int_equal(send(fd, head + 10, sizeof head - 10, 0), sizeof head - 10);
    return fd;
}

/* Waits for bytes, or the end: 0. */
static ssize_t hear(int fd, uint8_t *out, size_t room)
{
    for (int turns = 0;; turn(&turns)) {
        ssize_t got = recv(fd, out, room, MSG_DONTWAIT);

        if (got >= 0 || errno != EAGAIN) {
            return KV_MAX(got, 0);
        }
    }
}

static int answer(uint32_t from)
{
    uint8_t head[PEER_HEAD_BYTES];
    int fd = accept(node, NULL, NULL);

    for (int turns = 0; fd < 0; fd = accept(node, NULL, NULL)) {
        turn(&turns);
    }
    assert_int_equal(hear(fd, head, sizeof head), sizeof head);
    assert_int_equal(kv_get_u32le(head + 24), from);
    return fd;
}

static bool is_silent(int fd)
{
    char byte;

    settle();
    return recv(fd, &byte, 1, MSG_DONTWAIT) < 0 && errno == EAGAIN;
}

static void a_slow_reader_gets_all_in_order(void **state)
{
    static uint8_t bytes[MANY_BYTES], got[MANY_BYTES];
    int caller = call(2), called = answer(2);
    size_t sent = 0, heard = 0;

    (void)state;
    for (size_t i = 0; i < sizeof bytes; i++) {
        bytes[i] = (uint8_t)(i % 251);
    }
    while (heard < sizeof bytes) {
        ssize_t len = send(called, bytes + sent, sizeof bytes - sent, MSG_DONTWAIT);

        sent += (size_t)KV_MAX(len, 0);
        for (int i = 0; i < 10; i++) {
            (void)uv_run(&loop, UV_RUN_NOWAIT);
        }
        len = hear(caller, got + heard, KV_MIN(sizeof got - heard, (size_t)100000));
        assert_true(len > 0);
        heard += (size_t)len;
    }
    assert_memory_equal(got, bytes, sizeof bytes);
    (void)close(called);
    assert_int_equal(hear(caller, got, 1), 0);
    (void)close(caller);
}

static void a_cut_is_silence_for_that_node_only(void **state)
{
    int two = call(2), of_two = answer(2), three = call(3), of_three = answer(3);
    uint8_t byte;

    (void)state;
    cut_set(&cut, 2, true);
    assert_int_equal(send(two, "a", 1, 0) + send(of_two, "b", 1, 0), 2);
    assert_int_equal(send(three, "c", 1, 0), 1);
    assert_int_equal(hear(of_three, &byte, 1), 1);
    assert_true(is_silent(two) && is_silent(of_two));
    (void)close(two);
    assert_true(is_silent(of_two));
    cut_set(&cut, 2, false);
    assert_int_equal(hear(of_two, &byte, 1), 0); /* Nothing goes on behind a hole. */
    assert_true(is_silent(of_three));
    (void)close(of_two);
    (void)close(three);
    (void)close(of_three);
}

static void no_call_reaches_a_node_that_is_cut_off(void **state)
{
    uint8_t byte;
    int caller;

    (void)state;
    cut_set(&cut, 1, true);
    caller = call(UINT32_MAX);
    assert_true(is_silent(caller));
    assert_true(accept(node, NULL, NULL) < 0);
    cut_set(&cut, 1, false);
    assert_int_equal(hear(caller, &byte, 1), 0);
    (void)close(caller);
    caller = call(UINT32_MAX);
    (void)close(answer(UINT32_MAX));
    (void)close(caller);
}

static void calls_that_pile_up_leave_room_for_others(void **state)
{
    int callers[CUT_LINKS_MAX + 8];
    int good = call(3), of_good = answer(3), late;

    (void)state;
    cut_set(&cut, 2, true);
    for (size_t i = 0; i < KV_ARRAY_COUNT(callers); i++) {
        callers[i] = call(2);
    }
    late = call(4);
    (void)close(answer(4));
    assert_true(is_silent(good));
    for (size_t i = 0; i < KV_ARRAY_COUNT(callers); i++) {
        (void)close(callers[i]);
    }
    (void)close(late);
    (void)close(good);
    (void)close(of_good);
}

static uint32_t links_count(void)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < CUT_LINKS_MAX; i++) {
        count += cut.links[i] != NULL;
    }
    return count;
}

static void links_wait(uint32_t count)
{
    (void)uv_run(&loop, UV_RUN_NOWAIT);
    for (int turns = 0; links_count() != count;) {
        turn(&turns);
    }
}

/* Says nothing yet. */
static int dial(void)
{
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in a;

    assert_int_equal(uv_ip4_addr(LOCAL_HOST, port, &a), 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&a, sizeof a), 0);
    return fd;
}

static void a_call_ends_when_the_node_does_not_listen(void **state)
{
    uint8_t byte;
    int caller;

    (void)state;
    assert_int_equal(shutdown(node, SHUT_RD), 0); /* The port stays ours. */
    caller = call(2);
    assert_int_equal(hear(caller, &byte, 1), 0);
    assert_int_equal(links_count(), 0);
    (void)close(caller);
}

static void the_end_of_a_caller_reaches_the_node(void **state)
{
    int first = call(2), of_first = answer(2), second = call(2), of_second = answer(2);
    uint8_t byte;

    (void)state;
    assert_int_equal(links_count(), 2); /* One that stands is not pushed out. */
    (void)close(first);
    assert_int_equal(hear(of_first, &byte, 1), 0);
    assert_int_equal(links_count(), 1);
    assert_int_equal(send(of_second, "x", 1, 0), 1);
    assert_int_equal(hear(second, &byte, 1), 1);
    (void)close(of_first);
    (void)close(second);
    (void)close(of_second);
}

static void nothing_passes_before_the_caller_is_known(void **state)
{
    uint8_t head[28] = {[24] = 2}, got[sizeof head + 1];
    int caller = dial(), called = -1;

    (void)state;
    assert_int_equal(send(caller, head, sizeof head - 1, 0), sizeof head - 1);
    links_wait(1);
    cut_set(&cut, 1, true); /* It has lost nothing by that. */
    cut_set(&cut, 1, false);
    assert_true(is_silent(caller));
    assert_true(accept(node, NULL, NULL) < 0);
    assert_int_equal(send(caller, "", 1, 0), 1);
    for (int turns = 0; called < 0; called = accept(node, NULL, NULL)) {
        turn(&turns);
    }
    assert_int_equal(hear(called, got, sizeof got), sizeof head);
    assert_memory_equal(got, head, sizeof head);
    (void)close(caller);
    (void)close(called);
}

static void a_cut_link_lasts_until_both_ends_are_gone(void **state)
{
    int caller = call(LOCAL_NODES_MAX), called = answer(LOCAL_NODES_MAX);

    (void)state;
    cut_set(&cut, LOCAL_NODES_MAX, true);
    cut_set(&cut, 2, false); /* Another one's joining ends no cut. */
    (void)close(called);
    assert_true(is_silent(caller));
    assert_int_equal(links_count(), 1);
    (void)close(caller);
    links_wait(0);
}

static void evicts_a_silent_connection_first(void **state)
{
    int good = call(3), of_good = answer(3), callers[CUT_LINKS_MAX];
    uint8_t byte;

    (void)state;
    for (uint32_t i = 0; i < CUT_LINKS_MAX; i++) {
        callers[i] = dial();
        links_wait(KV_MIN(i + 2, (uint32_t)CUT_LINKS_MAX));
    }
    assert_int_equal(hear(callers[CUT_LINKS_MAX - 2], &byte, 1), 0);
    assert_true(is_silent(good));
    assert_int_equal(links_count(), CUT_LINKS_MAX);
    for (uint32_t i = 0; i < CUT_LINKS_MAX; i++) {
        (void)close(callers[i]);
    }
    (void)close(good);
    (void)close(of_good);
}

static void a_port_that_is_taken_is_refused(void **state)
{
    (void)state;
    assert_int_equal(cut_listen(&cut, &loop, LOCAL_NODES_MAX, port), UV_EADDRINUSE);
    assert_int_equal(cut.ports[LOCAL_NODES_MAX].port, port);
    cut_close(&cut); /* Once more does no harm. */
}

static void closing_ends_all_calls(void **state)
{
    int caller = call(2), called = answer(2);
    uint8_t byte;

    (void)state;
    cut_close(&cut);
    assert_int_equal(links_count(), 0);
    assert_int_equal(hear(caller, &byte, 1), 0);
    assert_int_equal(hear(called, &byte, 1), 0);
    (void)close(caller);
    (void)close(called);
}

#define CASE(test) cmocka_unit_test_setup_teardown(test, begin, end)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_slow_reader_gets_all_in_order, begin, end),
        cmocka_unit_test_setup_teardown(a_cut_is_silence_for_that_node_only, begin,
                                        end),
        cmocka_unit_test_setup_teardown(no_call_reaches_a_node_that_is_cut_off, begin,
                                        end),
        cmocka_unit_test_setup_teardown(calls_that_pile_up_leave_room_for_others, begin,
                                        end),
        CASE(a_call_ends_when_the_node_does_not_listen),
        CASE(the_end_of_a_caller_reaches_the_node),
        CASE(nothing_passes_before_the_caller_is_known),
        CASE(a_cut_link_lasts_until_both_ends_are_gone),
        CASE(evicts_a_silent_connection_first),
        CASE(a_port_that_is_taken_is_refused),
        CASE(closing_ends_all_calls),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_partition_proxy", tests, NULL,
                                       NULL);
}
