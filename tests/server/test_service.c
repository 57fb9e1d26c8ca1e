/* tests/server/test_service.c - what systemd hears. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "server/admin/service.h"

static const char *heard(int fd)
{
    static char text[1024];
    ssize_t len = recv(fd, text, sizeof text - 1, MSG_DONTWAIT);

    text[len > 0 ? len : 0] = '\0';
    return text;
}

static void ready_is_said_until_it_is_heard_and_then_only_news(void **state)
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

static void without_a_socket_nothing_is_said(void **state)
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

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ready_is_said_until_it_is_heard_and_then_only_news),
        cmocka_unit_test(without_a_socket_nothing_is_said),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/service", tests, NULL, NULL);
}
