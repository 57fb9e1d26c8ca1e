/* client/kvctl/core/local.c - temporary kvd nodes on this machine. */
#include "client/kvctl/core/local.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/core/child.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"
#include "common/tls/make.h"

enum {
    PORT_BASE = 15000,
    PORT_STEP = 100,
    PORT_ATTEMPTS = 50,
    SERVE_MS = 120 * 1000,
    POLL_MS = 50,
    ASK_US = 200 * 1000,
    LOG_TAIL_BYTES = 1024,
    WORD_BYTES = 32,
    CANNOT_RUN = 127, /* Exit statuses, as in a shell. */
    BY_SIGNAL = 128,
};

/* ---- finding kvd ---- */

static bool is_program(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0 && S_ISREG(st.st_mode) && access(path, X_OK) == 0;
}

static const char *kvd_find(struct ctl *ctl)
{
    char own[PATH_MAX];
    ssize_t len = readlink("/proc/self/exe", own, sizeof own);
    const char *slash = len > 0 ? memrchr(own, '/', (size_t)len) : NULL;
    const char *list = getenv("PATH");
    const char *path = "";

    if (slash != NULL) {
        path = ctl_text(ctl, "%.*s/kvd", (int)(slash - own), own);
    }
    while (!is_program(path)) {
        size_t part;

        if (list == NULL || list[0] == '\0') {
            return NULL;
        }
        part = strcspn(list, ":");
        if (part > 0) {
            path = ctl_text(ctl, "%.*s/kvd", (int)part, list);
        }
        list += part;
        if (list[0] == ':') {
            list++;
        }
    }
    return path;
}

/* ---- ports ---- */

static struct sockaddr_in address_of(const char *host, uint16_t port)
{
    struct sockaddr_in a;

    (void)uv_ip4_addr(host, port, &a);
    return a;
}

/* Reserves a port. Binding without SO_REUSEADDR fails if the port is in use. Setting
 * the option afterwards lets kvd listen there, while neither another kvctl nor an
 * outgoing connection can take the port, even when the node is down. Returns the
 * socket, or -1 with errno set. */
static int port_hold(const char *host, uint16_t port)
{
    struct sockaddr_in a = address_of(host, port);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int on = 1, error;

    if (fd < 0) {
        return -1;
    }
    if (bind(fd, (const struct sockaddr *)&a, sizeof a) != 0) {
        goto fail;
    }
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0) {
        goto fail;
    }
    return fd;

fail:
    error = errno;
    (void)close(fd);
    errno = error;
    return -1;
}

static void ports_drop(struct local *l)
{
    for (uint32_t id = 1; id <= l->options.nodes; id++) {
        for (int i = 0; i < LOCAL_PORTS; i++) {
            if (l->nodes[id].held[i] >= 0) {
                (void)close(l->nodes[id].held[i]);
            }
            l->nodes[id].held[i] = -1;
        }
    }
}

/* Reserves all ports or none. Returns 0 or an errno. */
static int ports_hold(struct local *l)
{
    for (uint32_t id = 1; id <= l->options.nodes; id++) {
        for (int i = 0; i < LOCAL_PORTS; i++) {
            int fd = port_hold(LOCAL_HOST, local_port(l, id, (enum local_port)i));

            if (fd < 0) {
                int error = errno;

                ports_drop(l);
                return error;
            }
            l->nodes[id].held[i] = fd;
        }
    }
    return 0;
}

static int ports_take(struct local *l)
{
    uint32_t first = l->options.port_base != 0 ? l->options.port_base : PORT_BASE;
    int error = EADDRINUSE;

    for (uint32_t i = 0; i < PORT_ATTEMPTS && error == EADDRINUSE; i++) {
        l->port_base = (uint16_t)(first + i * PORT_STEP);
        error = ports_hold(l);
    }
    if (error != 0) {
        return ctl_fail(
            CTL_DATA, "cannot bind ports of " LOCAL_HOST " from %u to %u: %s. See: %s",
            first, l->port_base + PORT_STEP - 1u, strerror(error),
            error == EADDRINUSE ? "ss -tanp" : "ip address show lo");
    }
    l->endpoints = l->cluster = "";
    for (uint32_t id = 1; id <= l->options.nodes; id++) {
        const char *comma = id > 1 ? "," : "";
        uint16_t port = local_port(l, id, LOCAL_CLIENT);

        l->endpoints =
            ctl_text(l->ctl, "%s%s" LOCAL_HOST ":%u", l->endpoints, comma, port);
        l->cluster = ctl_text(l->ctl, "%s%s%u=" LOCAL_HOST ":%u:%u", l->cluster, comma,
                              id, port, local_port(l, id, LOCAL_PEER));
    }
    return CTL_OK;
}

/* ---- one node ---- */

static void path_of(const struct local *l, uint32_t id, const char *name,
                    char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s/n%u%s", l->directory, id, name);
}

static void redirect_or_exit(int from, int to)
{
    if (from < 0 || dup2(from, to) < 0) {
        _exit(CANNOT_RUN);
    }
}

/* Runs in the forked process. setsid() shields the node from the terminal's signals. */
static void node_exec(const char *const *words, int log, pid_t parent)
{
    /* These variables are meant for kvctl as a service, or for another kvd. */
    static const char *const foreign[] = {"NOTIFY_SOCKET", "JOURNAL_STREAM",
                                          "KVD_FAILPOINTS"};
    int input = open("/dev/null", O_RDONLY | O_CLOEXEC);

    /* SIGKILL also terminates a paused node. */
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0) {
        _exit(CANNOT_RUN);
    }
    /* kvctl may have exited before that signal was requested. */
    if (getppid() != parent) {
        _exit(CANNOT_RUN);
    }
    if (setsid() < 0) {
        _exit(CANNOT_RUN);
    }
    redirect_or_exit(input, STDIN_FILENO);
    redirect_or_exit(log, STDOUT_FILENO);
    redirect_or_exit(log, STDERR_FILENO);
    for (size_t i = 0; i < KV_ARRAY_COUNT(foreign); i++) {
        (void)unsetenv(foreign[i]);
    }
    (void)execv(words[0], (char *const *)(uintptr_t)words);
    (void)dprintf(STDERR_FILENO, "cannot run %s: %s\n", words[0], strerror(errno));
    _exit(CANNOT_RUN);
}

int local_partition(const struct local *l, uint32_t nodes)
{
    char path[PATH_MAX], next[PATH_MAX];
    FILE *file;

    (void)snprintf(path, sizeof path, "%s/partition", l->directory);
    (void)snprintf(next, sizeof next, "%s/partition.new", l->directory);
    if (nodes == 0) {
        if (unlink(path) != 0 && errno != ENOENT) {
            return errno;
        }
        return 0;
    }
    file = fopen(next, "we");
    if (file == NULL) {
        return errno;
    }
    for (uint32_t a = 1; a <= l->options.nodes; a++) {
        for (uint32_t b = a + 1; b <= l->options.nodes; b++) {
            if (((nodes >> a | nodes >> b) & 1) != 0) {
                (void)fprintf(file, "%u | %u\n", a, b);
            }
        }
    }
    if (fclose(file) != 0) {
        return errno;
    }
    if (rename(next, path) != 0) {
        return errno;
    }
    return 0;
}

int local_start(struct local *l, uint32_t id)
{
    char data[PATH_MAX], path[PATH_MAX], partition[PATH_MAX], tls[PATH_MAX];
    char number[WORD_BYTES], peer[WORD_BYTES], http[WORD_BYTES];
    const char *words[LOCAL_FLAGS_MAX + 16] = {
        l->kvd,     "--id",   number, "--data-dir", data, "--initial-cluster",
        l->cluster, "--peer", peer,   "--http",     http};
    size_t count = 0;
    pid_t parent = getpid(), pid;
    int log, error;

    KV_ASSERT(l->kvd != NULL);
    KV_ASSERT(l->nodes[id].pid == 0);
    (void)snprintf(number, sizeof number, "%u", id);
    (void)snprintf(peer, sizeof peer, LOCAL_HOST ":%u", local_port(l, id, LOCAL_PEER));
    (void)snprintf(http, sizeof http, LOCAL_HOST ":%u", local_port(l, id, LOCAL_HTTP));
    while (words[count] != NULL) {
        count++;
    }
    if (l->options.may_partition) {
        (void)snprintf(partition, sizeof partition, "%s/partition", l->directory);
        words[count++] = "--partition-file";
        words[count++] = partition;
    }
    if (l->options.is_private) {
        (void)snprintf(tls, sizeof tls, "%s/tls/node%u", l->directory, id);
        words[count++] = "--tls";
        words[count++] = tls;
    }
    for (size_t i = 0; l->options.flags != NULL && l->options.flags[i] != NULL; i++) {
        KV_ASSERT(i < LOCAL_FLAGS_MAX);
        words[count++] = l->options.flags[i];
    }
    /* The node's directory already exists if this is a restart. */
    path_of(l, id, "", path);
    if (mkdir(path, 0700) != 0 && errno != EEXIST) {
        return errno;
    }
    path_of(l, id, "/data", data);
    path_of(l, id, "/log", path);
    log = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (log < 0) {
        return errno;
    }
    pid = ctl_fork();
    if (pid == 0) {
        node_exec(words, log, parent);
    }
    error = pid < 0 ? errno : 0;
    (void)close(log);
    l->nodes[id].pid = KV_MAX(pid, 0);
    return error;
}

static void node_reap(struct local_node *n, int flags)
{
    int status = 0;
    pid_t pid;

    do {
        pid = waitpid(n->pid, &status, flags);
    } while (pid < 0 && errno == EINTR);
    if (pid != 0) {
        n->pid = 0;
        if (WIFEXITED(status)) {
            n->ended = WEXITSTATUS(status);
        } else {
            n->ended = BY_SIGNAL + WTERMSIG(status);
        }
    }
}

bool local_runs(struct local *l, uint32_t id)
{
    if (l->nodes[id].pid != 0) {
        node_reap(&l->nodes[id], WNOHANG);
    }
    return l->nodes[id].pid != 0;
}

void local_kill(struct local *l, uint32_t id)
{
    if (local_runs(l, id)) {
        (void)kill(l->nodes[id].pid, SIGKILL);
        node_reap(&l->nodes[id], 0);
    }
}

void local_pause(struct local *l, uint32_t id, bool on)
{
    if (local_runs(l, id)) {
        (void)kill(l->nodes[id].pid, on ? SIGSTOP : SIGCONT);
    }
}

void local_log_trim(const struct local *l, uint32_t id, uint64_t bytes_max)
{
    char path[PATH_MAX];
    struct stat st;

    path_of(l, id, "/log", path);
    if (stat(path, &st) != 0 || (uint64_t)st.st_size <= bytes_max) {
        return;
    }
    if (truncate(path, 0) != 0) {
        return; /* The next call tries again. */
    }
}

/* ---- waiting ---- */

/* Returns false with errno set on failure. */
static bool request_send(int fd, const struct sockaddr_in *to, const char *request)
{
    if (connect(fd, (const struct sockaddr *)to, sizeof *to) != 0) {
        return false;
    }
    return send(fd, request, strlen(request), MSG_NOSIGNAL) > 0;
}

/* Returns 0 if the node is ready, EAGAIN if not yet, or another errno. */
static int node_ask(const struct local *l, uint32_t id)
{
    static const char ask[] = "GET /readyz?brief HTTP/1.1\r\nHost: " LOCAL_HOST
                              "\r\nConnection: close\r\n\r\n";
    static const char yes[] = "HTTP/1.1 200";
    static const struct timeval timeout = {.tv_usec = ASK_US};
    static const struct linger at_once = {.l_onoff = 1};
    struct sockaddr_in a = address_of(LOCAL_HOST, local_port(l, id, LOCAL_HTTP));
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    char got[sizeof yes] = "";
    int error = EAGAIN;

    if (fd < 0) {
        return errno;
    }
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    (void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
    (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &at_once, sizeof at_once);
    if (request_send(fd, &a, ask)) {
        (void)recv(fd, got, sizeof got - 1, MSG_WAITALL);
    } else if (errno == ENETUNREACH) {
        error = errno;
    }
    (void)close(fd);
    return strcmp(got, yes) == 0 ? 0 : error;
}

/* Returns the last line of the node's log, which is deleted before the user can read
 * it. */
static const char *log_last_line(const struct local *l, uint32_t id)
{
    char path[PATH_MAX], tail[LOG_TAIL_BYTES];
    const char *line;
    ssize_t len = 0;
    int fd;

    path_of(l, id, "/log", path);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        off_t end = lseek(fd, 0, SEEK_END);

        len = pread(fd, tail, sizeof tail, KV_MAX(end - LOG_TAIL_BYTES, 0));
        (void)close(fd);
    }
    while (len > 0 && tail[len - 1] == '\n') {
        len--;
    }
    if (len <= 0) {
        return "its log is empty";
    }
    line = memrchr(tail, '\n', (size_t)len);
    line = line == NULL ? tail : line + 1;
    return ctl_text(l->ctl, "%.*s", (int)(tail + len - line), line);
}

/* Sleeps for one poll interval. Returns false if a signal arrived. */
static bool poll_sleep(struct ctl *ctl)
{
    uint64_t until = monotonic_ms() + POLL_MS;

    if (ctl->loop == NULL) {
        uv_sleep(POLL_MS);
        return true;
    }
    for (uint64_t now = monotonic_ms(); now < until && ctl->ended_by == 0;
         now = monotonic_ms()) {
        ctl_loop_turn(ctl, until - now);
        ctl->ended_by = ctl_loop_signal(ctl);
    }
    return ctl->ended_by == 0;
}

int local_run(struct local *l)
{
    uint64_t until = monotonic_ms() + SERVE_MS;
    uint32_t next = 1;

    for (uint32_t id = 1; id <= l->options.nodes; id++) {
        int error = local_start(l, id);

        if (error != 0) {
            return ctl_fail(CTL_DATA, "cannot start node %u in %s: %s", id,
                            l->directory, strerror(error));
        }
    }
    while (next <= l->options.nodes) {
        int error = node_ask(l, next);

        for (uint32_t id = 1; id <= l->options.nodes; id++) {
            if (!local_runs(l, id)) {
                return ctl_fail(CTL_DATA, "node %u exited with status %d: %s", id,
                                l->nodes[id].ended, log_last_line(l, id));
            }
        }
        if (error == 0) {
            next++;
        } else if (error != EAGAIN) {
            return ctl_fail(CTL_CONNECT, "cannot reach " LOCAL_HOST ": %s. See: %s",
                            strerror(error),
                            error == ENETUNREACH ? "ip address show lo" : "ulimit -n");
        } else if (monotonic_ms() > until) {
            return ctl_fail(CTL_CONNECT, "node %u is not ready after %d s: %s", next,
                            (int)(SERVE_MS / MS_PER_S), log_last_line(l, next));
        } else if (!poll_sleep(l->ctl)) {
            return CTL_UNKNOWN;
        }
    }
    return CTL_OK;
}

/* ---- opening and closing ---- */

static int certificates_make(const struct local *l)
{
    char why[TLS_WHY_BYTES];
    int rc = tls_make_cluster(ctl_text(l->ctl, "%s/tls", l->directory), l->options.name,
                              NULL, l->options.nodes, ctl_clock_ms(), why);

    if (rc != 0) {
        return ctl_fail(CTL_DATA, "%s", why);
    }
    return CTL_OK;
}

int local_open(struct local *l, struct ctl *ctl, const struct local_options *options)
{
    int status;

    KV_ASSERT(options->nodes >= 1 && options->nodes <= LOCAL_NODES_MAX);
    *l = (struct local){.ctl = ctl, .options = *options, .lock = -1};
    for (uint32_t id = 1; id <= options->nodes; id++) {
        for (int i = 0; i < LOCAL_PORTS; i++) {
            l->nodes[id].held[i] = -1;
        }
    }
    l->kvd = kvd_find(ctl);
    if (l->kvd == NULL) {
        return ctl_fail(
            CTL_USAGE,
            "cannot find kvd next to kvctl or in PATH; install the kvd package, or "
            "build it with: make");
    }
    status = ports_take(l);
    if (status != CTL_OK) {
        return status;
    }
    status = local_dir_take(l);
    if (status != CTL_OK || !options->is_private) {
        return status;
    }
    return certificates_make(l);
}

void local_point(const struct local *l, struct ctl *ctl)
{
    static const char *const names[] = {"KVCTL_ENDPOINTS", "KVCTL_CONTEXT",
                                        "KVCTL_LEVEL", "KVCTL_MAX_AGE", "KVCTL_FENCE"};
    static const enum ctl_option options[] = {CTL_OPT_ENDPOINTS, CTL_OPT_CONTEXT,
                                              CTL_OPT_SECRET_FILE, CTL_OPT_TOKEN,
                                              CTL_OPT_FENCE};

    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        (void)unsetenv(names[i]);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(options); i++) {
        ctl->given &= ~((ctl_bits)1 << options[i]);
        ctl->values[options[i]] = NULL;
    }
    kv_free(ctl->client);
    ctl->client = NULL;
    url_wipe(&ctl->url);
    ctl->context = ctl->tls_dir = ctl->cluster_dir = NULL;
    ctl->is_secret_typed = false;
    ctl->failures[0] = '\0';
    ctl->endpoints = l->endpoints;
    ctl->endpoints_from = l->directory;
    if (l->options.is_private) {
        ctl->url.scheme = URL_TLS;
        ctl->tls_dir = ctl_text(ctl, "%s/tls/" USER_ROOT, l->directory);
    }
}

bool local_close(struct local *l)
{
    int error = 0;

    for (uint32_t id = 1; id <= l->options.nodes; id++) {
        local_kill(l, id);
    }
    ports_drop(l);
    if (l->directory != NULL && l->options.keep == NULL) {
        error = local_dir_delete(l->directory, l->lock);
    }
    if (l->lock >= 0) {
        (void)close(l->lock);
    }
    l->lock = -1;
    if (error != 0) {
        ctl_say("cannot delete %s: %s", l->directory, strerror(error));
    }
    return error == 0;
}
