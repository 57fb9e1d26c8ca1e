/* tests/lib/kvctl_fixture_nodes.c - stand-ins for local nodes. */
#include "tests/lib/kvctl_fixture_nodes.h"

struct ports ports;

int nodes_bind(int fd, const struct sockaddr *to, socklen_t len) __asm__("bind");
int nodes_bind(int fd, const struct sockaddr *to, socklen_t len)
{
    int (*real)(int, const struct sockaddr *, socklen_t);
    struct sockaddr_in a;
    uint16_t port;

    next_symbol("bind", &real);
    if (ports.server == 0 || to->sa_family != AF_INET) {
        return real(fd, to, len);
    }
    memcpy(&a, to, sizeof a);
    port = ntohs(a.sin_port);
    if (port != 0 && port >= ports.from && port <= ports.to) {
        errno = ports.error;
        return -1;
    }
    if (port != 0) {
        text_add(&ports.bound, " %u:%u", ntohl(a.sin_addr.s_addr) & 0xff, port);
    }
    a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    a.sin_port = 0;
    return real(fd, (const struct sockaddr *)&a, sizeof a);
}

static void page_close(void)
{
    if (ports.page >= 0) {
        (void)close(ports.page);
    }
    ports.page = -1;
}

static int page_connect(int fd, uint16_t port)
{
    const char *answer = ports.unready > 0 ? "HTTP/1.1 503 No" : "HTTP/1.1 200 OK";
    int ends[2];

    text_add(&ports.asked, " %u", port);
    if (ports.connect_error != 0) {
        errno = ports.connect_error;
        return -1;
    }
    ports.unready -= ports.unready > 0;
    page_close();
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends), 0);
    assert_int_equal(write(ends[0], answer, strlen(answer)), strlen(answer));
    assert_int_equal(dup3(ends[1], fd, O_CLOEXEC), fd);
    ports.page = ends[0];
    return close(ends[1]);
}

int nodes_connect(int fd, const struct sockaddr *to, socklen_t len) __asm__("connect");
int nodes_connect(int fd, const struct sockaddr *to, socklen_t len)
{
    int (*real)(int, const struct sockaddr *, socklen_t);
    struct sockaddr_in a;

    next_symbol("connect", &real);
    if (ports.server == 0 || to->sa_family != AF_INET) {
        return real(fd, to, len);
    }
    memcpy(&a, to, sizeof a);
    if (ntohs(a.sin_port) != ports.server && ntohs(a.sin_port) % 10 == LOCAL_HTTP) {
        return page_connect(fd, ntohs(a.sin_port));
    }
    a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    a.sin_port = htons(ports.server);
    return real(fd, (const struct sockaddr *)&a, sizeof a);
}

void kvd_write(const char *path, const char *script)
{
    file_create(path, textf("#!/bin/sh\nPATH=/usr/bin:/bin\n%s\n", script));
    assert_int_equal(chmod(path, 0700), 0);
}

const char *lines_await(const char *path, uint32_t count)
{
    static char text[OUT_MAX];

    for (uint32_t lines = 0; lines < count; (void)usleep(500)) {
        lines = 0;
        for (size_t i = slurp(path, text); i > 0; i--) {
            lines += text[i - 1] == '\n';
        }
    }
    return text;
}

void assert_paused(pid_t pid)
{
    siginfo_t info;

    assert_int_equal(waitid(P_PID, (id_t)pid, &info, WSTOPPED | WNOWAIT), 0);
}

void assert_not_paused(pid_t pid)
{
    siginfo_t info = {0};

    assert_int_equal(waitid(P_PID, (id_t)pid, &info, WSTOPPED | WNOWAIT | WNOHANG), 0);
    assert_int_equal(info.si_pid, 0);
}

int nodes_setup(void **state)
{
    struct box *box;

    memset(&ports, 0, sizeof ports);
    (void)frozen_setup(state);
    box = *state;
    ports.page = -1;
    ports.server = fake_server_port(box->server);
    kvd_write("bin/kvd", KVD_SLEEPS);
    variable_set("PATH", "bin");
    return 0;
}

int nodes_teardown(void **state)
{
    page_close();
    assert_int_equal(waitpid(-1, NULL, WNOHANG), -1);
    return transcript_teardown(state);
}
