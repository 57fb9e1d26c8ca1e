/* tests/lib/uv_fixture.h - server/uv/ over loopback sockets, with a stub node.
 *
 * The fixture interposes on clock_gettime(), calloc(), getpeername() and some libuv
 * calls. They behave normally until a test sets `sys`, which is thread-local and so
 * affects only the test's thread.
 */
#ifndef KV_TESTS_LIB_UV_FIXTURE_H
#define KV_TESTS_LIB_UV_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include "common/tls/tls_internal.h"
#include "tests/common/certs.h"
#include "tests/lib/uv_fixture_node.h"

enum {
    FIXTURE_BEGIN_MS = 7654321,
    FIXTURE_SLOW_MS = 30000,
};

extern struct edge edge;

/* ---- the event loop ---- */

/* Checks the accounting of sockets. Call between iterations. */
void edge_check(struct edge *self);

void edge_close(struct edge *self);

/* Runs the loop until node_turn_end() has followed all events. Since libuv 1.45, timers
 * run last in an iteration, so their events need a further iteration. */
void edge_round(struct edge *self);

/* Runs the loop for at least `ms` of real time. */
void edge_spin(struct edge *self, unsigned ms);

/* Runs the loop until `expr` holds, for at most a minute. */
#define EDGE_UNTIL(edge, expr)                             \
    do {                                                   \
        uint64_t until_end = uv_hrtime() + 60000000000ull; \
        while (!(expr) && uv_hrtime() < until_end) {       \
            edge_round(edge);                              \
            uv_sleep(1);                                   \
        }                                                  \
        assert_true(expr);                                 \
        edge_check(edge);                                  \
    } while (0)

struct uv_sock *sock_of(uint64_t id);

/* Returns an integer socket option of a libuv handle. */
int option_of(const void *handle, int level, int name);

/* ---- fake clocks and failing calls ---- */

struct fake_system {
    uint64_t now_ms, wall_ms, cpu_ms; /* 0: use the real clock. */
    bool has_no_clocks;
    const char *failing; /* See sys_fail(). */
    int skips, rc;
    const char *remote_ip;           /* If set, getpeername() reports it. */
    struct sockaddr_storage dialled; /* Of the last bind or connect. */
    const uv_timer_t *timer;         /* Its last timeout is kept in `timer_ms`. */
    uint64_t timer_ms;
    int log_fd;
    off_t log_at;
};

extern _Thread_local struct fake_system sys;

/* Opens `edge` with a frozen clock and a captured log. Only sweep_after() runs the
 * periodic sweep. */
void fixture_open(uint32_t max_connections);

void fixture_close(void);

/* Returns what was logged since the last call, in a static buffer. */
const char *logged(void);

/* Runs enough iterations to finish all work that does not wait for a remote end. */
void rounds(void);

/* Advances the frozen clock by `ms` and runs one sweep. */
void sweep_after(uint64_t ms);

/* Makes the named call fail once with `rc`, after `skips` successful calls. */
void sys_fail(const char *name, int skips, int rc);

/* Returns true if the named call must fail now. */
bool sys_fails(const char *name);

/* Defines a libuv call that sys_fail() can fail. `first` runs in either case. */
#define MAY_FAIL(name, parameters, arguments, first)       \
    int name parameters                                    \
    {                                                      \
        __typeof__(name) *real;                            \
        void *found = dlsym(RTLD_NEXT, #name);             \
                                                           \
        memcpy(&real, &found, sizeof real);                \
        first;                                             \
        return sys_fails(#name) ? sys.rc : real arguments; \
    }

#ifdef __SANITIZE_THREAD__ /* ThreadSanitizer needs its own calloc(). */
#define SKIP_UNLESS_CALLOC_CAN_FAIL() skip()
#else
#define SKIP_UNLESS_CALLOC_CAN_FAIL() (void)0
#endif

/* ---- remote ends ---- */

/* Connects to a port of 127.0.0.1 and returns the descriptor. */
int fd_dial(uint16_t port);

void fd_write(int fd, const char *text);
bool fd_is_closed(int fd);

/* Appends the received bytes to `text`. Returns true if the connection is closed. */
bool fd_read(int fd, char *text, size_t size);

/* The remote end of a TLS connection. */
struct remote {
    int fd;
    struct end end, wire; /* wire.out: received, not yet decrypted. */
    struct buf plain;
    bool has_ended;
};

/* Connects and sends the ClientHello. */
void remote_init(struct remote *g, struct tls_context *c, uint16_t port);

/* Runs the handshake, but does not yet send the client's last message. */
void remote_handshake(struct remote *g, struct tls_context *c, uint16_t port);

/* Sends pending output, then receives and decrypts input. Returns its argument. */
struct remote *remote_pump(struct remote *g);

/* Encrypts `text` into the pending output. */
void remote_write(struct remote *g, const char *text);

void remote_send(struct remote *g);
bool remote_has(struct remote *g, const char *text);
void remote_close(struct remote *g);

#endif
