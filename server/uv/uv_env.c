/* server/uv/uv_env.c - turns, clock, chance, logging, halting: struct env over
 * libuv. */
#include "server/uv/uv_env.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/util/shell.h"
#include "server/node.h"
#include "server/uv/uv_machine.h"
#include "server/uv/uv_memory.h"
#include "server/uv/uv_tunnel.h"
#include "server/uv/uv_monitor.h"

static struct uv_env *env_of(struct env *env)
{
    struct uv_env *e = (struct uv_env *)env;

    KV_ASSERT(e->magic == UV_ENV_MAGIC);
    return e;
}

/* ---- time and chance ---- */

/* Goes on while the machine sleeps: what was heard before that is old then. */
static uint64_t clock_us(void)
{
    struct timespec now;

    if (clock_gettime(CLOCK_BOOTTIME, &now) != 0) {
        return uv_hrtime() / 1000;
    }
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

static uint64_t clock_ms(void)
{
    return clock_us() / 1000;
}

uint64_t uv_env_now_ms(struct uv_env *e)
{
    return e->turn_now_ms != 0 ? e->turn_now_ms : clock_ms();
}

static uint64_t op_now_ms(struct env *env)
{
    return uv_env_now_ms(env_of(env));
}

static uint64_t op_cpu_us(struct env *env)
{
    struct timespec t = {0};

    (void)env;
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (uint64_t)t.tv_sec * 1000000 + (uint64_t)t.tv_nsec / 1000;
}

static uint64_t op_now_us(struct env *env)
{
    (void)env;
    return uv_hrtime() / 1000;
}

static uint64_t op_wall_us(struct env *env)
{
    struct timespec now;

    (void)env;
    if (clock_gettime(CLOCK_REALTIME, &now) != 0) {
        return 0;
    }
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

static uint64_t wall_ms(void)
{
    return op_wall_us(NULL) / 1000;
}

static uint64_t op_wall_ms(struct env *env)
{
    (void)env;
    return wall_ms();
}

/* Names what CLOCK_BOOTTIME counts from: the machine's start, and the time namespace,
 * in which the clock can be shifted for some processes alone. */
static uint64_t steady_name(void)
{
    char text[128] = "";
    int fd = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);
    ssize_t boot = fd < 0 ? 0 : read(fd, text, sizeof text / 2);
    ssize_t shift;

    if (fd >= 0) {
        (void)close(fd);
    }
    if (boot <= 0) {
        return 0;
    }
    shift = readlink("/proc/self/ns/time", text + boot, sizeof text / 2);
    return kv_hash64(text, (size_t)(boot + KV_MAX(shift, 0)));
}

static uint64_t op_steady_name(struct env *env)
{
    return env_of(env)->steady_name;
}

static uint64_t op_random(struct env *env)
{
    uint64_t value;
    ssize_t got;

    (void)env;
    do {
        got = getrandom(&value, sizeof value, 0);
    } while (got < 0 && errno == EINTR);
    /* Up to 256 bytes come whole from an initialised pool; a kernel without the call
     * is not supported: identities must never be guessed. */
    KV_ASSERT(got == (ssize_t)sizeof value);
    return value;
}

/* ---- speaking ---- */

void uv_env_log(struct uv_env *e, enum log_level level, const char *format, ...)
{
    char line[LOG_LINE_BYTES_MAX];
    va_list args;

    if (e->log == NULL || level > e->log->level) {
        return;
    }
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    log_sink_write(e->log, level, wall_ms(), line);
}

static void op_log(struct env *env, enum log_level level, const char *line)
{
    struct uv_env *e = env_of(env);

    if (e->log != NULL) {
        log_sink_write(e->log, level, wall_ms(), line);
    }
}

enum {
    ADVICE_DIR_BYTES = 256, /* Quoted. */
    ADVICE_BYTES = ADVICE_DIR_BYTES + 128,
};

/* Returns what the operator should do. The text may be in `room`. */
static const char *halt_advice(const struct uv_env *e, int code,
                               char room[ADVICE_BYTES])
{
    const char *dir = e->data_dir != NULL ? e->data_dir : "DIR";
    char quoted[ADVICE_DIR_BYTES];

    switch (code) {
    case KV_EIO:
        return "repair the disk, then restart this node";
    case KV_ENOSPACE:
        return "free space on the data directory's file system, then restart this node";
    case KV_ELOST:
        return "restore this node's current data directory, unless the node was "
               "replaced or the cluster restored";
    case KV_EDAMAGED:
        (void)snprintf(
            room, ADVICE_BYTES,
            "restart this node, which checks its stored data; if it halts again, "
            "run kvd --data-dir %s --verify and follow its advice",
            shell_quote(kv_bytes_str(dir), quoted, sizeof quoted));
        return room;
    default:
        return "leave the data directory untouched and report this as a bug";
    }
}

void uv_env_halt(struct uv_env *e, int code, const char *why, const char *remedy)
{
    if (e->halted) {
        return;
    }
    e->halted = true;
    e->halt_code = code;
    snprintf(e->halt_why, sizeof e->halt_why, "%s", why);
    if (code == KV_ECLOSED) {
        uv_env_log(e, LOG_INFO, "ends=1 why=\"%s\"", e->halt_why);
    } else {
        uv_env_log(e, LOG_ERROR, "halted=1 code=%s why=\"%s\" next=\"%s\"",
                   kv_err_name(code), e->halt_why, remedy);
    }
    uv_stop(&e->loop);
}

static void op_halt(struct env *env, int code, const char *why)
{
    struct uv_env *e = env_of(env);
    char advice[ADVICE_BYTES];

    uv_env_halt(e, code, why, halt_advice(e, code, advice));
}

/* ---- the rest of the seam ---- */

static void op_disk_submit(struct env *env, struct disk_job *job)
{
    struct uv_env *e = env_of(env);

    if (!e->halted) {
        uv_disk_submit(&e->disk, job);
    }
}

static uint64_t op_link_dial(struct env *env, const char *host, uint16_t port)
{
    struct uv_env *e = env_of(env);

    return e->halted ? UINT64_MAX : uv_net_dial(&e->net, host, port);
}

static uint64_t op_link_dial_plain(struct env *env, const char *host, uint16_t port)
{
    struct uv_env *e = env_of(env);

    return e->halted ? UINT64_MAX : uv_net_dial_plain(&e->net, host, port);
}

static void op_link_join(struct env *env, uint64_t a, uint64_t b)
{
    uv_tunnel_join(&env_of(env)->net, a, b);
}

static void op_link_secure(struct env *env, uint64_t link)
{
    uv_tunnel_secure(&env_of(env)->net, link);
}

static int op_link_send(struct env *env, uint64_t link, struct kv_bytes frames)
{
    struct uv_env *e = env_of(env);

    return e->halted ? KV_ECLOSED : uv_sock_send(&e->net, link, false, frames);
}

static uint64_t op_link_queued(struct env *env, uint64_t link)
{
    return uv_sock_queued(&env_of(env)->net, link, false);
}

static bool op_link_stats(struct env *env, uint64_t link, struct env_link_stats *out)
{
    return uv_sock_link_stats(&env_of(env)->net, link, out);
}

static bool op_link_is_preparing(struct env *env, uint64_t link)
{
    return uv_sock_is_preparing(&env_of(env)->net, link);
}

static void op_link_close(struct env *env, uint64_t link)
{
    uv_sock_end(&env_of(env)->net, link, false, true);
}

static int op_conn_send(struct env *env, uint64_t conn, struct kv_bytes messages)
{
    struct uv_env *e = env_of(env);

    return e->halted ? KV_ECLOSED : uv_sock_send(&e->net, conn, true, messages);
}

static uint64_t op_conn_queued(struct env *env, uint64_t conn)
{
    return uv_sock_queued(&env_of(env)->net, conn, true);
}

static uint64_t op_conns_held(struct env *env)
{
    return env_of(env)->net.clients_queued;
}

static void op_conn_close(struct env *env, uint64_t conn, bool now)
{
    uv_sock_end(&env_of(env)->net, conn, true, now);
}

static void op_conn_read(struct env *env, uint64_t conn, bool on)
{
    uv_sock_read(&env_of(env)->net, conn, on);
}

static uint64_t op_conn_abandoned_ms(struct env *env, uint64_t conn)
{
    return uv_sock_abandoned_ms(&env_of(env)->net, conn);
}

static void op_conns_mark(struct env *env)
{
    uv_net_mark_clients(&env_of(env)->net);
}

static bool op_conn_is_marked(struct env *env, uint64_t conn)
{
    return uv_sock_is_marked(&env_of(env)->net, conn);
}

static bool op_conn_is_drained(struct env *env, uint64_t conn)
{
    return uv_sock_is_drained(&env_of(env)->net, conn);
}

static void op_certificates(struct env *env, struct rpc_auth *out)
{
    uv_tls_auth(&env_of(env)->tls, out);
}

static bool op_tls(struct env *env, struct env_tls *out)
{
    return uv_tls_state(&env_of(env)->tls, out);
}

static void op_memory(struct env *env, struct memory_usage *out)
{
    uv_memory_measure(env_of(env), out);
}

static void op_machine(struct env *env, struct diag *out)
{
    const struct uv_env *e = env_of(env);

    uv_machine_diag(e->monitor == NULL ? e->data_dir : NULL, out);
    if (e->monitor != NULL) {
        uv_monitor_disk_diag(e->monitor, out);
    }
    out->lookup_ms = uv_net_slow_lookup_ms(&e->net, clock_ms());
    out->is_uring_off = e->net.streams.batch.ring == NULL;
}

static const struct env_ops uv_env_ops = {
    .now_ms = op_now_ms,
    .now_us = op_now_us,
    .cpu_us = op_cpu_us,
    .wall_ms = op_wall_ms,
    .wall_us = op_wall_us,
    .steady_name = op_steady_name,
    .random = op_random,
    .disk_submit = op_disk_submit,
    .link_dial = op_link_dial,
    .link_send = op_link_send,
    .link_is_preparing = op_link_is_preparing,
    .link_queued = op_link_queued,
    .link_stats = op_link_stats,
    .link_close = op_link_close,
    .link_dial_plain = op_link_dial_plain,
    .link_join = op_link_join,
    .link_secure = op_link_secure,
    .conn_send = op_conn_send,
    .conn_queued = op_conn_queued,
    .conn_close = op_conn_close,
    .conn_read = op_conn_read,
    .conn_abandoned_ms = op_conn_abandoned_ms,
    .conns_held = op_conns_held,
    .conns_mark = op_conns_mark,
    .conn_is_marked = op_conn_is_marked,
    .conn_is_drained = op_conn_is_drained,
    .certificates = op_certificates,
    .tls = op_tls,
    .machine = op_machine,
    .memory = op_memory,
    .log = op_log,
    .halt = op_halt,
};

/* ---- the turn ---- */

void uv_env_touch(struct uv_env *e)
{
    if (e->turn_now_ms == 0) {
        e->turn_now_ms = clock_ms();
    }
    e->dirty = true;
}

static void on_timer(uv_timer_t *timer)
{
    struct uv_env *e = timer->data;

    e->timer_at_ms = 0;
    if (e->node != NULL && !e->halted) {
        uv_env_touch(e);
        e->tick_ms = e->turn_now_ms;
        node_tick(e->node);
    }
}

/* Sets the timer to what the node wants; most turns leave it as it is. What is due
 * stays armed as it is: turns that follow each other quickly must not push it on. */
static void timer_arm(struct uv_env *e)
{
    uint64_t now = clock_ms();
    uint64_t deadline = node_deadline_ms(e->node);
    uint64_t at = KV_MAX(deadline, now);

    /* At most one tick per millisecond, so that no mistake becomes a busy loop. */
    at = at == e->tick_ms ? at + 1 : at;
    if (e->timer_at_ms == at || (e->timer_at_ms != 0 && e->timer_at_ms <= now)) {
        return;
    }
    uv_update_time(&e->loop);
    uv_timer_start(&e->timer, on_timer, at - now, 0);
    e->timer_at_ms = at;
}

/* Notes how long the turn took, and says so when others had to wait for long. */
static void turn_measure(struct uv_env *e)
{
    uint64_t spent_ms = clock_ms() - e->turn_now_ms;

    e->turn_ms_max = KV_MAX(e->turn_ms_max, spent_ms);
    if (spent_ms >= UV_ENV_SLOW_TURN_MS) {
        uv_env_log(e, LOG_WARN, "loop=slow turn_ms=%llu", (unsigned long long)spent_ms);
        node_stalled(e->node, (uint32_t)KV_MIN(spent_ms, (uint64_t)UINT32_MAX));
    }
}

/* Ends the turn if one is open. */
static void turn_end(struct uv_env *e)
{
    if (!e->dirty || e->node == NULL || e->halted) {
        return;
    }
    KV_ASSERT(e->turn_now_ms != 0);
    node_turn_end(e->node);
    e->dirty = false;
    if (e->halted) {
        return; /* What this turn queued is not written any more. */
    }
    e->turns++;
    uv_sock_flush_all(&e->net);
    uv_sock_look_all(&e->net, e->turn_now_ms);
    turn_measure(e);
    timer_arm(e);
    if (e->stopping &&
        (node_stopped(e->node) || e->turn_now_ms >= e->stop_deadline_ms)) {
        uv_stop(&e->loop);
    }
    e->turn_now_ms = 0;
    if (e->on_turn != NULL) {
        e->on_turn(e->on_turn_ctx);
    }
}

static void on_prepare(uv_prepare_t *prepare)
{
    turn_end(prepare->data);
}

static void on_check(uv_check_t *check)
{
    struct uv_env *e = check->data;

    stream_set_read(&e->net.streams);
    uv_pace_renew(&e->net.pace, clock_us());
    turn_end(e);
}

/* Gives memory back after a burst of writes: the blocks of deltas come and go by
 * megabytes and lie between smaller objects that stay. Never in the middle of one. */
static void memory_rest(struct uv_env *e, uint64_t now_ms)
{
    uint64_t jobs =
        e->disk.lanes[DISK_LANE_LOG].submitted + e->disk.log_bytes / UV_ENV_JOB_BYTES;

    if (jobs - e->rest_jobs > UV_ENV_REST_JOBS || e->rest_ms == 0) {
        e->rest_ms = now_ms;
    } else if (now_ms >= e->rest_ms + UV_ENV_REST_MS &&
               jobs - e->trim_jobs >= UV_ENV_TRIM_JOBS) {
        uint64_t begin_us = uv_hrtime() / 1000;

        e->trim_jobs = jobs;
        kv_mem_trim();
        uv_env_log(e, LOG_DEBUG, "memory=trimmed us=%llu",
                   (unsigned long long)(uv_hrtime() / 1000 - begin_us));
    }
    e->rest_jobs = jobs;
}

static void on_sweep(uv_timer_t *timer)
{
    struct uv_env *e = timer->data;
    uint64_t now = clock_ms();

    uv_net_sweep(&e->net, now);
    uv_tls_sweep(&e->tls, now);
    uv_partition_poll(e);
    memory_rest(e, now);
    if (e->log != NULL) {
        log_sink_flush(e->log, wall_ms(), false);
    }
    if (e->stopping) {
        uv_env_touch(e); /* So that a turn sees that patience ended. */
    }
}

static void on_disk_done(void *ctx, struct disk_job *job)
{
    struct uv_env *e = ctx;

    if (e->node != NULL && !e->halted) {
        uv_env_touch(e);
        node_disk_done(e->node, job);
    }
}

/* ---- life ---- */

/* Handles of the loop itself; their init cannot fail. */
static void handles_init(struct uv_env *e)
{
    int rc = uv_prepare_init(&e->loop, &e->prepare) |
             uv_check_init(&e->loop, &e->check) | uv_timer_init(&e->loop, &e->timer) |
             uv_timer_init(&e->loop, &e->sweep);

    e->prepare.data = e;
    e->check.data = e;
    e->timer.data = e;
    e->sweep.data = e;
    rc |= uv_prepare_start(&e->prepare, on_prepare) |
          uv_check_start(&e->check, on_check) |
          uv_timer_start(&e->sweep, on_sweep, UV_ENV_SWEEP_MS, UV_ENV_SWEEP_MS);
    KV_ASSERT(rc == 0);
}

/* Closes the loop's own handles and runs the loop until nothing is left in it. */
static void loop_drain(struct uv_env *e)
{
    uv_close((uv_handle_t *)&e->prepare, NULL);
    uv_close((uv_handle_t *)&e->check, NULL);
    uv_close((uv_handle_t *)&e->timer, NULL);
    uv_close((uv_handle_t *)&e->sweep, NULL);
    while (uv_run(&e->loop, UV_RUN_DEFAULT) != 0) {
        /* A pending uv_stop() has ended that run. */
    }
    KV_ASSERT(uv_loop_close(&e->loop) == 0);
}

int uv_env_init(struct uv_env *e, const struct uv_env_options *o)
{
    int rc;

    *e = (struct uv_env){.magic = UV_ENV_MAGIC, .log = o->log};
    e->env.ops = &uv_env_ops;
    e->steady_name = steady_name();
    e->data_dir = o->data_dir;
    if (uv_loop_init(&e->loop) != 0) {
        return KV_ENOMEM;
    }
    e->loop.data = e;
    handles_init(e);
    rc = uv_net_init(&e->net, e, o->max_connections, o->slow_ms, o->clients_out_max);
    if (rc == 0) {
        e->net.unacked_ms = o->unacked_ms;
        e->net.files_short = o->files_short;
        rc = uv_disk_init(&e->disk, &e->loop, on_disk_done, e);
    }
    if (rc != 0) {
        uv_env_close(e);
    }
    return rc;
}

void uv_env_attach(struct uv_env *e, struct node *n)
{
    KV_ASSERT(e->node == NULL);
    e->node = n;
    uv_partition_poll(e);
    uv_timer_start(&e->timer, on_timer, 0, 0);
}

int uv_env_run(struct uv_env *e)
{
    uv_run(&e->loop, UV_RUN_DEFAULT);
    if (!e->halted) {
        return 0;
    }
    uv_sock_answer_halted(&e->net);
    if (e->log != NULL) {
        log_sink_flush(e->log, wall_ms(), true);
    }
    switch (e->halt_code) {
    case KV_ECLOSED:
        return 0;
    case KV_EIO:
    case KV_ENOSPACE:
    case KV_EDAMAGED:
    case KV_ELOST:
    case KV_EFORMAT:
        return UV_ENV_EXIT_DATA;
    default:
        return UV_ENV_EXIT_BROKEN;
    }
}

void uv_env_stop(struct uv_env *e)
{
    if (e->stopping) {
        return;
    }
    e->stopping = true;
    e->stop_deadline_ms = clock_ms() + UV_ENV_STOP_MS;
    if (e->node != NULL && !e->halted) {
        uv_env_touch(e);
        node_stop(e->node);
    }
}

void uv_env_close(struct uv_env *e)
{
    e->node = NULL;
    e->halted = true; /* What the node still says until it is freed goes nowhere. */
    uv_disk_stop(&e->disk);
    uv_net_stop(&e->net);
    uv_handshakes_stop(&e->handshakes);
    loop_drain(e);
    uv_net_close(&e->net);
    uv_handshakes_close(&e->handshakes);
    uv_tls_close(&e->tls);
    if (e->log != NULL) {
        log_sink_flush(e->log, wall_ms(), true);
    }
}
