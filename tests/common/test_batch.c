/* tests/common/test_batch.c - each case runs with io_uring and with plain system
 * calls. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <errno.h>
#include <liburing.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/io/batch.h"

static struct batch batch;
static int pairs[BATCH_OPS_MAX][2];

/* Rejects the flag that only send() needs, as gVisor does. */
ssize_t recv(int fd, void *data, size_t len, int flags)
{
    if ((flags & MSG_NOSIGNAL) != 0) {
        errno = EINVAL;
        return -1;
    }
    return recvfrom(fd, data, len, flags, NULL, NULL);
}

/* The sockets are blocking: only the batch's flags keep them from waiting. */
static int setup_plain(void **state)
{
    (void)state;
    for (int i = 0; i < BATCH_OPS_MAX; i++) {
        assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, pairs[i]), 0);
    }
    return 0;
}

static int setup_ring(void **state)
{
    (void)batch_open(&batch);
    return setup_plain(state);
}

static int teardown(void **state)
{
    (void)state;
    batch_close(&batch);
    for (int i = 0; i < BATCH_OPS_MAX; i++) {
        close(pairs[i][0]);
        close(pairs[i][1]);
    }
    return 0;
}

static void uses_io_uring_where_the_kernel_offers_it(void **state)
{
    struct io_uring_params params = {0};
    struct io_uring ring;
    bool is_offered;

    (void)state;
    if (io_uring_queue_init_params(1, &ring, &params) != 0) {
        assert_null(batch.ring);
        skip();
    }
    io_uring_prep_nop(io_uring_get_sqe(&ring));
    is_offered =
        (params.features & IORING_FEAT_LINKED_FILE) != 0 && io_uring_submit(&ring) == 1;
    io_uring_queue_exit(&ring);
    assert_int_equal(batch.ring != NULL, is_offered);
}

static void sends_to_all_and_receives_from_all(void **state)
{
    static const uint32_t counts[] = {BATCH_OPS_MAX, 3, 1, 0, BATCH_OPS_MAX};
    static char text[] = "message";
    struct batch_op ops[BATCH_OPS_MAX];
    char got[BATCH_OPS_MAX][8];

    (void)state;
    for (size_t round = 0; round < sizeof counts / sizeof counts[0]; round++) {
        for (size_t i = 0; i < counts[round]; i++) {
            ops[i] = (struct batch_op){pairs[i][0], text + i % 7, 7 - i % 7, 0};
        }
        batch_run(&batch, BATCH_SEND, ops, counts[round]);
        for (size_t i = 0; i < counts[round]; i++) {
            assert_int_equal(ops[i].result, 7 - i % 7);
            ops[i] = (struct batch_op){pairs[i][1], got[i], sizeof got[i], 0};
        }
        batch_run(&batch, BATCH_RECV, ops, counts[round]);
        for (size_t i = 0; i < counts[round]; i++) {
            assert_int_equal(ops[i].result, 7 - i % 7);
            assert_memory_equal(got[i], text + i % 7, 7 - i % 7);
        }
    }
}

static void never_waits_and_never_receives_later(void **state)
{
    static char many[1 << 20];
    char got[8] = "nothing";
    struct batch_op sends[] = {{pairs[2][0], many, sizeof many, 0},
                               {pairs[2][0], many, sizeof many, 0}};
    struct batch_op receives[] = {{pairs[0][0], got, sizeof got, 0},
                                  {pairs[1][0], got, sizeof got, 0}};

    (void)state;
    batch_run(&batch, BATCH_RECV, receives, 2);
    assert_int_equal(receives[0].result, -EAGAIN);
    assert_int_equal(receives[1].result, -EAGAIN);
    assert_int_equal(write(pairs[0][1], "late", 4), 4);
    batch_run(&batch, BATCH_SEND, sends, 2);
    assert_in_range(sends[0].result, 1, sizeof many - 1);
    assert_int_equal(sends[1].result, -EAGAIN);
    assert_string_equal(got, "nothing");
    assert_int_equal(read(pairs[0][0], got, sizeof got), 4);
}

static void each_operation_has_its_own_error_and_no_sigpipe(void **state)
{
    char byte = 'x';
    struct batch_op ops[] = {
        {pairs[0][0], &byte, 1, 0}, {-1, &byte, 1, 0}, {pairs[1][0], &byte, 1, 0}};

    (void)state;
    assert_int_equal(shutdown(pairs[0][1], SHUT_RDWR), 0);
    batch_run(&batch, BATCH_SEND, ops, 3);
    assert_int_equal(ops[0].result, -EPIPE);
    assert_int_equal(ops[1].result, -EBADF);
    assert_int_equal(ops[2].result, 1);
    batch_run(&batch, BATCH_RECV, ops, 3);
    assert_int_equal(ops[0].result, 0);
    assert_int_equal(ops[1].result, -EBADF);
    assert_int_equal(ops[2].result, -EAGAIN);
}

static void a_child_that_closes_the_batch_does_not_affect_its_parent(void **state)
{
    pid_t child = fork();
    int status;

    if (child == 0) {
        batch_close(&batch);
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    sends_to_all_and_receives_from_all(state);
}

int main(int argc, char **argv)
{
#define T(name)                                                  \
    cmocka_unit_test_setup_teardown(name, setup_ring, teardown), \
        cmocka_unit_test_setup_teardown(name, setup_plain, teardown)
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(uses_io_uring_where_the_kernel_offers_it,
                                        setup_ring, teardown),
        T(sends_to_all_and_receives_from_all),
        T(never_waits_and_never_receives_later),
        T(each_operation_has_its_own_error_and_no_sigpipe),
        T(a_child_that_closes_the_batch_does_not_affect_its_parent),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("common/batch", tests, NULL, NULL);
}
