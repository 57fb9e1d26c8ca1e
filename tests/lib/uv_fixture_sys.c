/* tests/lib/uv_fixture_sys.c - interposed calls. A program's own symbols take
 * precedence over those of shared libraries. */
#include "tests/lib/uv_fixture.h"

_Thread_local struct fake_system sys;

int clock_gettime(clockid_t id, struct timespec *out)
{
    uint64_t ms = id == CLOCK_BOOTTIME            ? sys.now_ms
                  : id == CLOCK_REALTIME          ? sys.wall_ms
                  : id == CLOCK_THREAD_CPUTIME_ID ? sys.cpu_ms
                                                  : 0;

    if (ms == 0) {
        return (int)syscall(SYS_clock_gettime, id, out);
    }
    *out = (struct timespec){(time_t)(ms / 1000), (long)(ms % 1000 * 1000000 + 999999)};
    return sys.has_no_clocks ? -1 : 0;
}

void sys_fail(const char *name, int skips, int rc)
{
    sys.failing = name;
    sys.skips = skips;
    sys.rc = rc;
}

bool sys_fails(const char *name)
{
    if (sys.failing == NULL || strcmp(sys.failing, name) != 0 || sys.skips-- > 0) {
        return false;
    }
    sys.failing = NULL;
    return true;
}

static bool sys_remote_address(struct sockaddr *out)
{
    return sys.remote_ip != NULL &&
           (uv_ip4_addr(sys.remote_ip, 9, (struct sockaddr_in *)(void *)out) == 0 ||
            uv_ip6_addr(sys.remote_ip, 9, (struct sockaddr_in6 *)(void *)out) == 0);
}

static void sys_note_address(const struct sockaddr *to)
{
    memcpy(&sys.dialled, to,
           to->sa_family == AF_INET ? sizeof(struct sockaddr_in)
                                    : sizeof(struct sockaddr_in6));
}

/* clang-format off */
MAY_FAIL(uv_tcp_init, (uv_loop_t *l, uv_tcp_t *t), (l, t), (void)0)
MAY_FAIL(uv_listen, (uv_stream_t *s, int n, uv_connection_cb f), (s, n, f), (void)0)
MAY_FAIL(uv_tcp_bind, (uv_tcp_t *t, const struct sockaddr *a, unsigned flags),
         (t, a, flags), sys_note_address(a))
MAY_FAIL(uv_tcp_connect,
         (uv_connect_t *c, uv_tcp_t *t, const struct sockaddr *a, uv_connect_cb f),
         (c, t, a, f), sys_note_address(a))
MAY_FAIL(uv_poll_start, (uv_poll_t *p, int on, uv_poll_cb f), (p, on, f), (void)0)
MAY_FAIL(uv_timer_start, (uv_timer_t *t, uv_timer_cb f, uint64_t ms, uint64_t again),
         (t, f, ms, again), if (t == sys.timer) { sys.timer_ms = ms; })
/* clang-format on */

/* The label avoids glibc's prototype, which has a transparent union. */
int sys_getpeername(int fd, struct sockaddr *out,
                    socklen_t *len) __asm__("getpeername");
int sys_getpeername(int fd, struct sockaddr *out, socklen_t *len)
{
    if (sys_remote_address(out)) {
        return 0;
    }
    return sys_fails("getpeername") ? -1 : (int)syscall(SYS_getpeername, fd, out, len);
}

#ifndef __SANITIZE_THREAD__
void *__libc_calloc(size_t count, size_t size);
__attribute__((weak)) void *__interceptor_calloc(size_t count, size_t size);

/* kv_mem_zalloc() allocates one item. */
void *calloc(size_t count, size_t size)
{
    return count == 1 && sys_fails("calloc") ? NULL
           : __interceptor_calloc != NULL    ? __interceptor_calloc(count, size)
                                             : __libc_calloc(count, size);
}
#endif
