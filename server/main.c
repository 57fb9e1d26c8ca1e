/* server/main.c - kvd: one node as a process. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/io/std_streams.h"
#include "common/tls/heap.h"
#include "rpc/feature_level.h"
#include "common/util/parse.h"
#include "server/admin/banner.h"
#include "server/config/config.h"
#include "server/admin/log.h"
#include "server/admin/preflight.h"
#include "server/admin/reach_log.h"
#include "server/admin/service.h"
#include "server/admin/verdict.h"
#include "server/recovery/rebuild.h"
#include "server/main_internal.h"
#include "server/node.h"
#include "server/offline.h"
#include "server/request/conn.h"
#include "server/uv/uv_cgroup.h"
#include "server/uv/uv_env.h"
#include "server/uv/uv_log.h"
#include "server/uv/uv_machine.h"
#include "server/uv/uv_monitor.h"
#include "server/uv/uv_store.h"
#include "storage/failpoint.h"
#include "storage/store.h"
#include "storage/suspicion.h"

enum {
    LOG_DRAIN_MS = 1000, /* How long an exit waits for the log file. */
    STATUS_MS = 500,     /* How often the status is looked at. */
    /* Descriptors for LMDB, snapshots, and monitoring sockets that are not open. */
    OTHER_FILES = 256,
    CLIENTS_LEAST = 16,    /* Connections of clients, however few files there may be. */
    CLIENTS_OUT_SHARE = 4, /* Part of the memory budget for unread output: 1/4. */
    /* Below this memory limit, what malloc keeps after large values does not fit. */
    TIGHT_LIMIT_BYTES = 1024 * 1024 * 1024,
    TRIM_PERCENT = 40, /* Of such a limit. */
};

/* ---- signals ---- */

static void on_early_signal(int number)
{
    _exit(128 + number);
}

/* The kernel discards a signal for which process 1 has no handler. */
static void signals_prepare_early(void)
{
    struct sigaction end = {.sa_handler = on_early_signal};

    if (getpid() == 1) {
        sigaction(SIGTERM, &end, NULL);
        sigaction(SIGINT, &end, NULL);
    }
}

static void signals_prepare(void)
{
    struct sigaction ignore = {.sa_handler = SIG_IGN};

    sigaction(SIGPIPE, &ignore, NULL);
}

static void on_terminate(uv_signal_t *handle, int number)
{
    struct kvd *k = handle->data;

    if (k->env.stopping) {
        uv_env_log(&k->env, LOG_WARN, "signal=%d second=1 ends=now", number);
        uv_log_drain(&k->log_writer, LOG_DRAIN_MS);
        _exit(128 + number);
    }
    uv_env_log(&k->env, LOG_INFO, "signal=%d stop=begin", number);
    service_stopping(&k->service);
    uv_env_stop(&k->env);
}

static void on_hangup(uv_signal_t *handle, int number)
{
    struct kvd *k = handle->data;

    (void)number;
    uv_tls_reload(&k->env.tls);
}

/* ---- limits ---- */

static bool memory_is_tight(const struct config *c)
{
    return c->node.memory_limit_bytes != 0 &&
           c->node.memory_limit_bytes < TIGHT_LIMIT_BYTES;
}

static void memory_fit(struct config *c)
{
    config_memory_fit(c, uv_cgroup_memory_limit(""), (uint32_t)sysconf(_SC_PAGESIZE));
    if (memory_is_tight(c)) {
        kv_mem_be_frugal();
    }
}

/* Large objects cannot reuse what small ones have freed, so a node that is short of
 * memory does not wait until it is idle to give that back. */
static void memory_relieve(const struct config *c)
{
    if (memory_is_tight(c) && uv_machine_anonymous_bytes() >
                                  c->node.memory_limit_bytes / 100 * TRIM_PERCENT) {
        kv_mem_trim();
    }
}

/* Raises the limit of open files so that it fits all connections. If it cannot, clients
 * get less: peers, HTTP and the disk must not wait for them. Returns the limit that is
 * too low, or 0. */
static uint64_t files_raise(struct config *c)
{
    const rlim_t others =
        UV_NET_LINKS_IN_MAX + UV_NET_LINKS_OUT_MAX + CONN_MONITORING_MAX + OTHER_FILES;
    rlim_t want = (rlim_t)c->node.max_connections + others;
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur >= want) {
        return 0;
    }
    limit.rlim_cur = want;
    if (limit.rlim_max < want) {
        limit.rlim_max = want; /* Only root may. */
    }
    if (setrlimit(RLIMIT_NOFILE, &limit) == 0 ||
        getrlimit(RLIMIT_NOFILE, &limit) != 0) {
        return 0;
    }
    limit.rlim_cur = limit.rlim_max;
    (void)setrlimit(RLIMIT_NOFILE, &limit);
    c->node.max_connections =
        limit.rlim_cur > others + CLIENTS_LEAST
            ? (uint32_t)KV_MIN(limit.rlim_cur - others, (rlim_t)c->node.max_connections)
            : KV_MIN(c->node.max_connections, (uint32_t)CLIENTS_LEAST);
    return limit.rlim_cur;
}

/* Grows the table of descriptors now, before there are threads. With threads the kernel
 * stops the caller for tens of milliseconds at each doubling. */
static void files_reserve(uint32_t count)
{
    int fd = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, (int)count);

    if (fd >= 0) {
        (void)close(fd);
    }
}

/* ---- status ---- */

/* The status line, which systemd hears whenever it changes; ops/restart.sh reads it. */
static void status_tell(struct kvd *k, struct banner_state *now, char *line,
                        size_t size)
{
    char text[SERVICE_STATUS_BYTES];

    banner_state_get(k->node, now);
    banner_status(k->node, now, line, size);
    snprintf(text, sizeof text, "%.400s; nodes=%u", line, now->nodes);
    service_ready(&k->service, text);
}

/* Prints a status line when readiness changes. */
static void on_status(uv_timer_t *timer)
{
    struct kvd *k = timer->data;
    struct banner_state now;
    char line[512];

    memory_relieve(&k->config);
    if (k->env.stopping) {
        return;
    }
    /* A snapshot repairs damaged rows, but not the pages around them. */
    if (k->damages_seen != k->node->damages_found) {
        k->damages_seen = k->node->damages_found;
        suspicion_doubt_state();
    }
    if (k->node->map_known) {
        uv_monitor_level_set(k->env.monitor, k->node->map.level);
    }
    reach_log_update(&k->reach, k->node);
    status_tell(k, &now, line, sizeof line);
    if (k->shown_once && now.ready == k->shown.ready) {
        return;
    }
    k->shown_once = true;
    k->shown = now;
    uv_env_log(&k->env, now.ready ? LOG_INFO : LOG_WARN, "%s", line);
}

/* ---- from start to end ---- */

/* What a line on stderr begins with, if it does not go through the log. */
static const char *mark(enum log_level level)
{
    return service_is_journal(getenv("JOURNAL_STREAM"), STDERR_FILENO)
               ? log_journal_mark(level)
               : "";
}

static int complain(const char *text)
{
    fprintf(stderr, "%skvd: %s\n", mark(LOG_ERROR), text);
    return -1;
}

/* Listens on all three ports. 0 or an exit status. */
static int kvd_listen(struct kvd *k)
{
    struct config *c = &k->config;
    char error[CONFIG_ERROR_BYTES];
    uint16_t port;
    int rc;

    rc = uv_net_listen(&k->env.net, UV_SOCK_CLIENT, &c->listen, &port, error,
                       sizeof error);
    if (rc == 0) {
        rc = uv_net_listen(&k->env.net, UV_SOCK_LINK_IN, &c->peer, &port, error,
                           sizeof error);
    }
    if (rc == 0) {
        rc = uv_net_listen(&k->env.net, UV_SOCK_MONITORING, &c->http, &port, error,
                           sizeof error);
    }
    if (rc != 0) {
        complain(error);
        return EXIT_LISTEN;
    }
    return 0;
}

/* Reads the certificates. 0 or an exit status. */
static int kvd_tls_open(struct kvd *k)
{
    const struct config *c = &k->config;
    struct sigaction ignore = {.sa_handler = SIG_IGN};
    char why[TLS_WHY_BYTES], error[CONFIG_ERROR_BYTES + TLS_WHY_BYTES];
    char line[sizeof error];

    /* Until the loop runs, and for good without TLS: `systemctl reload` sends SIGHUP,
     * and systemd does not restart a service that dies of it. */
    sigaction(SIGHUP, &ignore, NULL);
    if (c->node.auth == RPC_AUTH_OFF) {
        return 0;
    }
    (void)prctl(PR_SET_DUMPABLE, 0); /* A core file would hold the key. */
    if (uv_tls_start(&k->env, c->tls_dir, c->node.id, c->node.auth, why) != 0) {
        snprintf(line, sizeof line, "--tls %s: %s", c->tls_dir, why);
        parse_escape(line, error, sizeof error);
        complain(error);
        return EXIT_USAGE;
    }
    return 0;
}

static void local_names_set(struct config *c)
{
    size_t bytes = sizeof c->node.local_names[0];

    (void)snprintf(c->node.local_names[1], bytes, "%s", c->http.host);
    (void)uv_os_gethostname(c->node.local_names[0], &bytes);
}

/* Opens certificates, store, node and ports. 0 or an exit status. */
static int kvd_open(struct kvd *k)
{
    char error[CONFIG_ERROR_BYTES] = "cannot start";
    int rc = kvd_tls_open(k);

    if (rc == 0) {
        rc = uv_store_open(&k->opener, &k->store);
    }
    if (rc != 0) {
        return rc;
    }
    local_names_set(&k->config);
#ifdef KV_WITHOUT_LUA
    k->config.node.disable_scripts = true;
#endif
    rc =
        node_new(&k->config.node, &k->env.env, k->store, &k->node, error, sizeof error);
    if (rc == KV_EDENIED) {
        (void)fprintf(stderr, "%skvd: --data-dir %s %s\n", mark(LOG_ERROR),
                      k->config.data_dir, error);
        return UV_ENV_EXIT_DATA;
    }
    if (rc == KV_EDAMAGED) {
        suspicion_record(SUSPICION_STATE);
    }
    if (rc != 0) {
        complain(error);
        return rc == KV_EINVAL ? EXIT_USAGE : UV_ENV_EXIT_DATA;
    }
    return kvd_listen(k);
}

static int kvd_handles_start(struct kvd *k)
{
    uv_loop_t *loop = &k->env.loop;
    int rc = uv_signal_init(loop, &k->terminate) | uv_signal_init(loop, &k->interrupt) |
             uv_signal_init(loop, &k->hangup) | uv_timer_init(loop, &k->status);

    k->terminate.data = k;
    k->interrupt.data = k;
    k->hangup.data = k;
    k->status.data = k;
    if (k->config.node.auth != RPC_AUTH_OFF) {
        rc |= uv_signal_start(&k->hangup, on_hangup, SIGHUP);
    }
    return rc | uv_signal_start(&k->terminate, on_terminate, SIGTERM) |
           uv_signal_start(&k->interrupt, on_terminate, SIGINT) |
           uv_timer_start(&k->status, on_status, STATUS_MS, STATUS_MS);
}

static void kvd_handles_close(struct kvd *k)
{
    uv_close((uv_handle_t *)&k->terminate, NULL);
    uv_close((uv_handle_t *)&k->interrupt, NULL);
    uv_close((uv_handle_t *)&k->hangup, NULL);
    uv_close((uv_handle_t *)&k->status, NULL);
}

/* Moves the whole log into LMDB. A failure loses nothing, so the stop continues. */
static void kvd_store_seal(struct kvd *k)
{
    int rc = store_seal(k->store);
    const char *why = rc == KV_EIO && errno != 0 ? strerror(errno) : kv_err_text(rc);

    if (rc != 0) {
        fprintf(stderr,
                "%skvd: cannot move the journal into LMDB: %s; keep %s/log/*.journal, "
                "the next start needs it\n",
                mark(LOG_WARN), why, k->config.data_dir);
    }
}

/* Ends everything in order: threads, sockets, node, store. */
static void kvd_close(struct kvd *k, bool is_clean)
{
    (void)KV_FAILPOINT(stop_loop);
    uv_env_close(&k->env);
    (void)KV_FAILPOINT(stop_threads);
    if (k->node != NULL) {
        node_free(k->node);
    }
    (void)KV_FAILPOINT(stop_node);
    if (k->store != NULL) {
        if (is_clean) {
            kvd_store_seal(k);
        }
        k->store->ops->close(k->store);
    }
    suspicion_watch_stop();
    (void)KV_FAILPOINT(stop_done);
}

static void memory_warn(struct kvd *k)
{
    const struct node_config *c = &k->config.node;
    const char *remedy = diag_memory_remedy(c->memory_limit_bytes, c->memory_bytes_max);

    if (remedy != NULL) {
        uv_env_log(&k->env, LOG_WARN,
                   "memory_limit=too_small limit_bytes=%llu budget_bytes=%zu "
                   "next=\"%s\"",
                   (unsigned long long)c->memory_limit_bytes, c->memory_bytes_max,
                   remedy);
    }
}

static int kvd_run(struct kvd *k)
{
    struct banner_state now;
    char text[4096];
    char *rest = text;
    int status;

    banner_start(&k->config, k->node, text, sizeof text);
    while (rest != NULL && rest[0] != '\0') {
        fprintf(stderr, "%s%s\n", mark(LOG_INFO), strsep(&rest, "\n"));
    }
    if (k->files_short != 0) {
        uv_env_log(
            &k->env, LOG_WARN,
            "open_files=%llu max_connections=%u next=\"raise the limit with ulimit "
            "-n\"",
            (unsigned long long)k->files_short, k->config.node.max_connections);
    }
    memory_warn(k);
    if (kvd_handles_start(k) != 0) {
        complain("cannot install signal handlers: out of file descriptors or memory");
        return UV_ENV_EXIT_BROKEN;
    }
    if (uv_monitor_start(&k->env, k->store) != 0) {
        complain("cannot start: out of memory or threads");
        _exit(UV_ENV_EXIT_BROKEN);
    }
    k->env.partition = (struct uv_partition){.path = k->config.partition_file,
                                             .self = k->config.node.id};
    uv_env_attach(&k->env, k->node);
    /* Ready with open ports, not with a leader: the first of three has none. */
    if (!service_open(&k->service, getenv("NOTIFY_SOCKET"))) {
        uv_env_log(&k->env, LOG_WARN, "systemd=not_told why=\"NOTIFY_SOCKET: %s\"",
                   strerror(errno));
    }
    status_tell(k, &now, text, sizeof text);
    uv_log_start(&k->log_writer, &k->log);
    status = uv_env_run(&k->env);
    if (status == 0) {
        uv_monitor_stop(
            &k->env); /* A clean stop must not write into a restored copy. */
        status = k->env.halt_code == KV_ELOST ? UV_ENV_EXIT_DATA : 0;
    }
    if (k->env.halt_code == KV_EDAMAGED || k->env.halt_code == KV_EFORMAT) {
        suspicion_record(SUSPICION_STATE);
    }
    if (status != 0) {
        uv_log_drain(&k->log_writer, LOG_DRAIN_MS);
        _exit(status); /* Nothing in memory may be believed any more. */
    }
    uv_log_stop(&k->log_writer);
    kvd_handles_close(k);
    service_close(&k->service);
    return 0;
}

/* --check: what a start would meet. 0, or the status that it would end with. */
static int kvd_check(struct kvd *k)
{
    const struct verify_finding *finding;
    struct preflight p;
    enum verdict v;
    int status = kvd_tls_open(k);

    if (status != 0) {
        return status;
    }
    preflight_probe(&k->config, &p);
    uv_machine_diag(p.dir, &p.machine);
    p.files_short = k->files_short;
    if (!p.is_in_use && p.error == 0) {
        suspicion_predict(k->config.data_dir, KV_GROUPS_MAX, &p.stored);
        p.stored.has_only_copy = rebuild_lacks_replica(k->config.data_dir, &p.stored);
    }
    status = p.is_in_use ? 0 : kvd_listen(k);
    p.is_deaf = status != 0;
    if (preflight_print(&k->config, &p, stdout)) {
        return status;
    }
    v = verdict_of(&p.stored, &finding);
    return v == VERDICT_REPLACE || v == VERDICT_RESTORE ? UV_ENV_EXIT_REPLACE
                                                        : UV_ENV_EXIT_DATA;
}

static int kvd_do(struct kvd *k, enum config_action action)
{
    int status;

    switch (action) {
    case CONFIG_CHECK:
        return kvd_check(k);
    case CONFIG_VERIFY:
        return uv_store_verify(&k->opener);
    case CONFIG_REPORT:
        return offline_report(k);
    case CONFIG_RESCUE:
        return offline_rescue(k);
    case CONFIG_RESTORED:
    case CONFIG_TRUSTED:
    case CONFIG_CLONE:
        return offline_declare(k, action);
    case CONFIG_STANDALONE:
        return offline_standalone(k);
    default:
        status = kvd_open(k);
        return status != 0 ? status : kvd_run(k);
    }
}

static int kvd_main(struct kvd *k, enum config_action action)
{
    struct uv_env_options o = {
        .slow_ms = k->config.slow_ms,
        .unacked_ms = KV_MAX((uint32_t)UV_ENV_UNACKED_MS_MIN,
                             4 * k->config.node.election_timeout_ms),
        .clients_out_max =
            k->config.node.memory_bytes_max / CLIENTS_OUT_SHARE + CONN_REPLY_BYTES_MAX,
        .log = &k->log,
        .data_dir = k->config.data_dir,
    };
    int status;

    k->files_short = files_raise(&k->config);
    files_reserve(k->config.node.max_connections + OTHER_FILES);
    o.max_connections = KV_MIN(k->config.node.max_connections +
                                   (k->files_short != 0 ? 0 : CONN_EXCESS_MAX),
                               (uint32_t)KV_CONNECTIONS_MAX);
    o.files_short = k->files_short != 0;
    signals_prepare();
    log_sink_init(&k->log, STDERR_FILENO, k->config.log_level);
    k->log.is_journal = service_is_journal(getenv("JOURNAL_STREAM"), STDERR_FILENO);
    k->opener = (struct uv_store){.config = &k->config,
                                  .env = &k->env,
                                  .prefix = mark(LOG_ERROR),
                                  .is_offline = action != CONFIG_RUN};
    if (uv_env_init(&k->env, &o) != 0 || uv_store_guard(&k->opener) != 0) {
        complain("cannot start: out of memory or threads");
        return UV_ENV_EXIT_BROKEN;
    }
    status = kvd_do(k, action);
    kvd_close(k, status == 0);
    if (status == 0 && action == CONFIG_RUN) {
        fprintf(stderr, "%skvd: stopped\n", mark(LOG_INFO));
    }
    return status;
}

/* ---- failpoints, in test builds ---- */

#ifdef KV_FAILPOINTS
/* Arms what the environment asks for. -1: go on; else the exit status. */
static int failpoints_begin(int argc, char **argv)
{
    const char *armed = getenv("KVD_FAILPOINTS");
    struct failpoint_about about;

    if (argc == 2 && strcmp(argv[1], "--failpoints") == 0) {
        for (size_t i = 0; failpoint_about(i, &about); i++) {
            printf("%-20s %-6s %s => %s\n", about.name, about.kinds, about.where,
                   about.leaves);
        }
        return 0;
    }
    if (armed != NULL && armed[0] != '\0' && !failpoint_arm(armed)) {
        complain("KVD_FAILPOINTS: unknown failpoint or unsupported action; see kvd "
                 "--failpoints");
        return EXIT_USAGE;
    }
    return -1;
}
#else
#define failpoints_begin(argc, argv) (-1)
#endif

static void version_print(void)
{
    puts("kvd " KV_VERSION_STRING);
#ifdef KV_WITHOUT_LUA
    puts("built without Lua: Redis scripts are refused");
#endif
#ifdef KV_WITHOUT_URING
    puts("built without liburing");
#endif
#ifdef KV_WITHOUT_ISAL
    puts("built without ISA-L");
#endif
}

int main(int argc, char **argv)
{
    char error[CONFIG_ERROR_BYTES];
    enum config_action action = CONFIG_RUN;
    struct kvd *k = kv_mem_zalloc(sizeof *k);
    int status = failpoints_begin(argc, argv);

    if (status >= 0) {
        kv_mem_free(k);
        return status;
    }
    signals_prepare_early();
    if (!std_streams_hold() || k == NULL) {
        complain("out of memory, or /dev/null is missing");
        return UV_ENV_EXIT_BROKEN;
    }
    if (config_parse(argc, argv, &k->config, &action, error, sizeof error) != 0) {
        if (k->config.doubtful_name[0] != '\0') {
            config_name_explain(&k->config, error, sizeof error);
        }
        complain(error);
        status = EXIT_USAGE;
    } else if (action == CONFIG_HELP) {
        config_help(stdout);
        status = 0;
    } else if (action == CONFIG_MAN || action == CONFIG_MAN_FILE) {
        (action == CONFIG_MAN ? config_man : config_man_file)(stdout);
        status = fflush(stdout) == 0 ? 0 : UV_ENV_EXIT_DATA;
    } else if (action == CONFIG_VERSION) {
        version_print();
        status = 0;
    } else if (action == CONFIG_DUMP_LOG) {
        signals_prepare();
        status = offline_dump_log(&k->config);
    } else {
        memory_fit(&k->config);
        tls_heap_count();
        status = kvd_main(k, action);
    }
    kv_mem_free(k);
    return status;
}
