/* tests/server/admin/test_service.c - notifications to systemd. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/admin/service.h"

static const char *heard(int fd)
{
    static char text[1024];
    ssize_t len = recv(fd, text, sizeof text - 1, MSG_DONTWAIT);

    text[len > 0 ? len : 0] = '\0';
    return text;
}

static void ready_is_resent_until_delivered_then_only_changes(void **state)
{
    int fd = socket(AF_UNIX, SOCK_DGRAM, 0);
    struct service s;
    char name[32];

    (void)state;
    snprintf(name, sizeof name, "@kvd-test-%d", (int)getpid());
    assert_true(service_open(&s, name));
    service_ready(&s, "one");
    assert_int_equal(bind(fd, (const struct sockaddr *)&s.address, s.address_len), 0);
    service_ready(&s, "one");
    assert_string_equal(heard(fd), "READY=1\nSTATUS=one\n");
    service_ready(&s, "one");
    assert_string_equal(heard(fd), "");
    service_ready(&s, "two\nlines");
    assert_string_equal(heard(fd), "STATUS=two?lines\n");
    service_stopping(&s);
    assert_string_equal(heard(fd), "STOPPING=1\nSTATUS=stopping\n");
    service_close(&s);
    close(fd);
}

static void without_a_socket_nothing_is_sent(void **state)
{
    char name[200] = "";
    struct service s;

    (void)state;
    assert_true(service_open(&s, NULL));
    service_ready(&s, "one");
    assert_false(s.is_open);
    assert_false(service_open(&s, "vsock:2:1"));
    memset(name, '/', sizeof name - 1);
    assert_false(service_open(&s, name));
    service_close(&s);
}

static void sanitizes_and_truncates_the_status(void **state)
{
    int fd = socket(AF_UNIX, SOCK_DGRAM, 0);
    char dir[] = "/tmp/kvd-service.XXXXXX", status[SERVICE_STATUS_BYTES + 9] = "";
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    struct service s;

    (void)state;
    assert_non_null(mkdtemp(dir));
    snprintf(at.sun_path, sizeof at.sun_path, "%s/s", dir);
    assert_int_equal(bind(fd, (const struct sockaddr *)&at, sizeof at), 0);
    assert_true(service_open(&s, at.sun_path));
    service_ready(&s, "\x1f ~\x7f\xc3");
    assert_string_equal(heard(fd), "READY=1\nSTATUS=? ~??\n");
    memset(status, 'x', sizeof status - 1);
    service_ready(&s, status);
    assert_int_equal(strlen(heard(fd)), strlen("STATUS=\n") + SERVICE_STATUS_BYTES - 1);
    service_close(&s);
    service_close(&s);
    service_stopping(&s);
    assert_string_equal(heard(fd), "");
    assert_int_equal(close(fd) | unlink(at.sun_path), 0);
    assert_int_equal(rmdir(dir), 0);
}

static void a_name_must_fit_an_address(void **state)
{
    struct service s;
    char name[sizeof s.address.sun_path + 1] = "";

    (void)state;
    assert_true(service_open(&s, name) && !s.is_open);
    memset(name, '@', sizeof name - 2);
    assert_true(service_open(&s, name) && s.is_open);
    assert_int_equal(s.address.sun_path[0], '\0');
    assert_memory_equal(s.address.sun_path + 1, name + 1, sizeof name - 2);
    service_close(&s);
    name[sizeof name - 2] = 'x';
    errno = 0;
    assert_false(service_open(&s, name));
    assert_int_equal(errno, EINVAL);
}

static void the_journal_is_known_by_device_and_inode(void **state)
{
    int fd = socket(AF_UNIX, SOCK_DGRAM, 0), other = socket(AF_UNIX, SOCK_DGRAM, 0);
    char stream[64];
    struct stat st;

    (void)state;
    assert_int_equal(fstat(fd, &st), 0);
    snprintf(stream, sizeof stream, "%llu:%llu", (unsigned long long)st.st_dev,
             (unsigned long long)st.st_ino);
    assert_true(service_is_journal(stream, fd));
    assert_false(service_is_journal(stream, other));
    assert_false(service_is_journal(stream, -1));
    assert_false(service_is_journal(NULL, fd));
    close(fd);
    close(other);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ready_is_resent_until_delivered_then_only_changes),
        cmocka_unit_test(without_a_socket_nothing_is_sent),
        cmocka_unit_test(sanitizes_and_truncates_the_status),
        cmocka_unit_test(a_name_must_fit_an_address),
        cmocka_unit_test(the_journal_is_known_by_device_and_inode),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/service", tests, NULL, NULL);
}
