/* tests/jepsen/test_copies.c - finds the copy that owns a connection. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "jepsen/env/copies.h"

static int accepted;
static bool must_move;

/* Lets the child move its socket after its descriptors have been listed. */
ssize_t readlinkat(int dir, const char *restrict path, char *restrict out, size_t size)
{
    char byte = 0;

    if (must_move) {
        must_move = false;
        assert_int_equal(write(accepted, &byte, 1), 1);
        assert_int_equal(read(accepted, &byte, 1), 1);
    }
    return syscall(SYS_readlinkat, dir, path, out, size);
}

static _Noreturn void child_run(const struct sockaddr_in *address)
{
    const int fd = socket(AF_INET, SOCK_STREAM, 0);
    char byte;
    int moved;

    if (connect(fd, (const struct sockaddr *)address, sizeof *address) != 0) {
        _exit(1);
    }
    if (read(fd, &byte, 1) != 1) {
        _exit(1);
    }
    moved = dup2(fd, 200); /* The listing cannot have had this number. */
    (void)close(fd);
    if (write(moved, &byte, 1) != 1) {
        _exit(1);
    }
    _exit((int)read(moved, &byte, 1));
}

static void a_socket_that_changes_its_descriptor_is_found(void **state)
{
    static struct copies_sockets known;
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    const int listener = socket(AF_INET, SOCK_STREAM, 0);
    struct copies *copies = copies_new();
    const struct copy *owner;
    pid_t child;

    (void)state;
    assert_int_equal(bind(listener, (struct sockaddr *)&address, len), 0);
    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&address, &len), 0);
    child = fork();
    if (child == 0) {
        child_run(&address);
    }
    assert_true(child > 0);
    accepted = accept(listener, NULL, NULL);
    copies->count = 1;
    copies->list[0].root = getpid();
    must_move = true;
    owner = copies_find_owner(copies, &known, accepted);
    (void)close(accepted);
    (void)close(listener);
    assert_int_equal(waitpid(child, NULL, 0), child);
    assert_false(must_move);
    assert_ptr_equal(owner, &copies->list[0]);
    copies_free(copies);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_socket_that_changes_its_descriptor_is_found),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
