/* tests/server/uv_rig.h - the thin edge with clocks that stand, a log that is read, and
 * calls that fail.
 *
 * A program's own symbols win over those of shared libraries. No sweep comes by itself.
 * To be included by one .c file of a test program.
 */
#ifndef KV_TESTS_SERVER_UV_RIG_H
#define KV_TESTS_SERVER_UV_RIG_H

#include <dlfcn.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "tests/server/uv_guest.h"

enum {
    RIG_BEGIN_MS = 7654321,
    RIG_SLOW_MS = 30000,
};

/* Only the thread of the test sees it. */
static _Thread_local struct {
    uint64_t now_ms, wall_ms, cpu_ms; /* 0: the system's. */
    bool has_no_clocks;
    const char *failing; /* The name of a call that fails once, */
    int skips;           /* after so many that do not, */
    int rc;              /* with this. */
    const char *other;   /* The address that all sockets seem to come from. */
    struct sockaddr_storage dialled;
    const uv_timer_t *timer; /* Was last started with `timer_ms`. */
    uint64_t timer_ms;
    int log_fd;
    off_t log_at;
} rig;

/* ---- in front of the system ---- */

int clock_gettime(clockid_t id, struct timespec *out)
{
    uint64_t ms = id == CLOCK_BOOTTIME            ? rig.now_ms
                  : id == CLOCK_REALTIME          ? rig.wall_ms
                  : id == CLOCK_THREAD_CPUTIME_ID ? rig.cpu_ms
                                                  : 0;

    if (ms == 0) {
        return (int)syscall(SYS_clock_gettime, id, out);
    }
    *out = (struct timespec){(time_t)(ms / 1000), (long)(ms % 1000 * 1000000 + 999999)};
    return rig.has_no_clocks ? -1 : 0;
}

static inline void rig_fail(const char *name, int skips, int rc)
{
    rig.failing = name;
    rig.skips = skips;
    rig.rc = rc;
}

static bool rig_fails(const char *name)
{
    if (rig.failing == NULL || strcmp(rig.failing, name) != 0 || rig.skips-- > 0) {
        return false;
    }
    rig.failing = NULL;
    return true;
}

/* Defines a call of libuv that may fail; `first` is done in any case. */
#define RIG_CALL(name, parameters, arguments, first)       \
    int name parameters                                    \
    {                                                      \
        __typeof__(name) *real;                            \
        void *found = dlsym(RTLD_NEXT, #name);             \
                                                           \
        memcpy(&real, &found, sizeof real);                \
        first;                                             \
        return rig_fails(#name) ? rig.rc : real arguments; \
    }

static bool rig_other(struct sockaddr *out)
{
    return rig.other != NULL &&
           (uv_ip4_addr(rig.other, 9, (struct sockaddr_in *)(void *)out) == 0 ||
            uv_ip6_addr(rig.other, 9, (struct sockaddr_in6 *)(void *)out) == 0);
}

static void rig_dialled(const struct sockaddr *to)
{
    memcpy(&rig.dialled, to,
           to->sa_family == AF_INET ? sizeof(struct sockaddr_in)
                                    : sizeof(struct sockaddr_in6));
}

/* clang-format off */
RIG_CALL(uv_tcp_init, (uv_loop_t *l, uv_tcp_t *t), (l, t), (void)0)
RIG_CALL(uv_listen, (uv_stream_t *s, int n, uv_connection_cb f), (s, n, f), (void)0)
RIG_CALL(uv_read_start, (uv_stream_t *s, uv_alloc_cb a, uv_read_cb f), (s, a, f),
         (void)0)
RIG_CALL(uv_try_write, (uv_stream_t *s, const uv_buf_t b[], unsigned n), (s, b, n),
         (void)0)
RIG_CALL(uv_write,
         (uv_write_t *w, uv_stream_t *s, const uv_buf_t b[], unsigned n, uv_write_cb f),
         (w, s, b, n, f), (void)0)
RIG_CALL(uv_tcp_bind, (uv_tcp_t *t, const struct sockaddr *a, unsigned flags),
         (t, a, flags), rig_dialled(a))
RIG_CALL(uv_tcp_connect,
         (uv_connect_t *c, uv_tcp_t *t, const struct sockaddr *a, uv_connect_cb f),
         (c, t, a, f), rig_dialled(a))
RIG_CALL(uv_poll_start, (uv_poll_t *p, int on, uv_poll_cb f), (p, on, f), (void)0)
RIG_CALL(uv_timer_start, (uv_timer_t *t, uv_timer_cb f, uint64_t ms, uint64_t again),
         (t, f, ms, again), if (t == rig.timer) { rig.timer_ms = ms; })
/* clang-format on */

/* The label avoids glibc's prototype, which has a transparent union. */
int rig_getpeername(int fd, struct sockaddr *out,
                    socklen_t *len) __asm__("getpeername");
int rig_getpeername(int fd, struct sockaddr *out, socklen_t *len)
{
    if (rig_other(out)) {
        return 0;
    }
    return rig_fails("getpeername") ? -1 : (int)syscall(SYS_getpeername, fd, out, len);
}

#ifdef __SANITIZE_THREAD__ /* It wants its own calloc(). */
#define RIG_NEEDS_MEMORY_TO_FAIL() skip()
#else
#define RIG_NEEDS_MEMORY_TO_FAIL() (void)0
void *__libc_calloc(size_t count, size_t size);
__attribute__((weak)) void *__interceptor_calloc(size_t count, size_t size);

/* kv_mem_zalloc() asks for one item. */
void *calloc(size_t count, size_t size)
{
    return count == 1 && rig_fails("calloc") ? NULL
           : __interceptor_calloc != NULL    ? __interceptor_calloc(count, size)
                                             : __libc_calloc(count, size);
}
#endif

/* ---- the edge ---- */

static inline void rig_open(uint32_t max_connections)
{
    memset(&rig, 0, sizeof rig);
    rig.now_ms = RIG_BEGIN_MS;
    rig.log_fd = memfd_create("log", MFD_CLOEXEC);
    edge_open(&edge, max_connections, RIG_SLOW_MS, rig.log_fd);
    edge.log.is_journal = true; /* Lines have a level, and no time. */
    assert_int_equal(uv_timer_stop(&edge.e.sweep), 0);
}

/* What was logged since the last call. */
static inline const char *logged(void)
{
    static char text[16384];
    ssize_t got = pread(rig.log_fd, text, sizeof text - 1, rig.log_at);

    assert_true(got >= 0);
    rig.log_at += got;
    text[got] = '\0';
    return text;
}

static inline void rig_close(void)
{
    assert_null(rig.failing);
    edge_close(&edge);
    close(rig.log_fd);
    memset(&rig, 0, sizeof rig);
}

/* Some rounds of the loop: what waits for no other side is done then. */
static inline void rounds(void)
{
    for (int i = 0; i < 4; i++) {
        edge_round(&edge);
    }
    edge_check(&edge);
}

/* Time passes, and then there is one sweep. */
static inline void sweep_after(uint64_t ms)
{
    rounds();
    rig.now_ms += ms;
    uv_timer_set_repeat(&edge.e.sweep, 1);
    assert_int_equal(uv_timer_again(&edge.e.sweep), 0);
    uv_timer_set_repeat(&edge.e.sweep, 0);
    while (uv_is_active((uv_handle_t *)&edge.e.sweep)) {
        edge_round(&edge);
    }
    rounds();
}

static inline void say(int fd, const char *text)
{
    assert_int_equal(send(fd, text, strlen(text), MSG_NOSIGNAL), strlen(text));
}

/* What has come, appended to `text`. True: the other side has ended. */
static inline bool hear(int fd, char *text, size_t size)
{
    size_t len = strlen(text);
    ssize_t got;

    while ((got = recv(fd, text + len, size - 1 - len, MSG_DONTWAIT)) > 0) {
        len += (size_t)got;
    }
    text[len] = '\0';
    return got == 0 || errno != EAGAIN;
}

static inline struct uv_sock *sock_of(uint64_t id)
{
    return edge.e.net.slots[id & ((1u << UV_SOCK_SLOT_BITS) - 1)];
}

static inline int option_of(const void *handle, int level, int name)
{
    int value = -1;
    socklen_t len = sizeof value;
    uv_os_fd_t fd;

    assert_int_equal(uv_fileno(handle, &fd), 0);
    assert_int_equal(getsockopt(fd, level, name, &value, &len), 0);
    return value;
}

#endif
