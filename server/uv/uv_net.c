/* server/uv/uv_net.c - listeners, accepting and dialling, deadlines of all sockets. */
#include "server/uv/uv_net.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/base/hash.h"
#include "server/uv/uv_env.h"

_Static_assert(KV_CONNECTIONS_MAX + UV_NET_LINKS_IN_MAX + UV_NET_LINKS_OUT_MAX +
                       UV_NET_MONITORING_MAX <
                   1 << UV_SOCK_SLOT_BITS,
               "every socket has a slot");

/* ---- descriptors ---- */

/* Reopens the spare descriptors. If that fails, new connections must be closed. */
static bool spare_files_open(struct uv_net *net)
{
    bool all = true;

    for (size_t i = 0; i < UV_NET_SPARE_FILES; i++) {
        if (net->spare_files[i] < 0) {
            net->spare_files[i] = open("/dev/null", O_RDONLY | O_CLOEXEC);
        }
        all = all && net->spare_files[i] >= 0;
    }
    return all;
}

/* Frees one descriptor. Returns false if no spare is left. */
static bool spare_file_close(struct uv_net *net)
{
    for (size_t i = 0; i < UV_NET_SPARE_FILES; i++) {
        if (net->spare_files[i] >= 0) {
            close(net->spare_files[i]);
            net->spare_files[i] = -1;
            return true;
        }
    }
    return false;
}

/* Can one more file be opened? If not, clients are turned away, and the disk's next
 * file fails. */
static void files_look(struct uv_net *net, uint64_t now_ms)
{
    int fd = open("/dev/null", O_RDONLY | O_CLOEXEC);

    if (fd >= 0) {
        close(fd);
        (void)spare_files_open(net);
    } else if (errno == EMFILE && now_ms >= net->used_up_ms) {
        net->used_up_ms = now_ms + UV_NET_AWAY_MS;
        uv_env_log(
            net->e, LOG_WARN,
            "open_files=used_up clients=%u next=\"raise ulimit -n or the service's "
            "LimitNOFILE=, then restart\"",
            net->counts[UV_SOCK_CLIENT]);
    }
}

/* ---- listeners ---- */

static bool sock_take(struct uv_listener *l, int fd);

static void listener_block(struct uv_listener *l)
{
    l->blocked = true;
    (void)uv_poll_stop(&l->poll);
}

/* Returns the next connection of the backlog, or -1. */
static int listener_accept(struct uv_listener *l)
{
    int fd, error;

    /* Without a free descriptor, a spare one serves to turn the connection away. */
    do {
        fd = accept4(l->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        error = fd < 0 ? errno : 0;
    } while ((error == EMFILE || error == ENFILE) && spare_file_close(l->net));
    if (error != 0 && error != EAGAIN && error != ECONNABORTED) {
        uv_env_log(l->net->e, LOG_WARN, "accept=failed cause=\"%s\"",
                   uv_strerror(uv_translate_sys_error(error)));
        listener_block(l); /* The socket stays readable, so polling it would spin. */
    }
    return fd;
}

static void on_listener_readable(uv_poll_t *poll, int status, int events)
{
    struct uv_listener *l = poll->data;
    const struct uv_pace *pace = &l->net->pace;
    uint32_t max = l->kind == UV_SOCK_LINK_IN ? UV_NET_LINKS_IN_MAX : pace->accepts_max;
    int fd;

    (void)events;
    if (status < 0) {
        listener_block(l);
    }
    /* libuv polls several times in an iteration in which many sockets are ready. */
    if (l->round != pace->round) {
        l->round = pace->round;
        l->accepts = 0;
    }
    while (l->open && !l->blocked && l->accepts < max &&
           (fd = listener_accept(l)) >= 0) {
        l->accepts++;
        if (!sock_take(l, fd)) {
            l->waiting_fd = fd;
            listener_block(l);
        }
    }
}

static void listener_resume(struct uv_listener *l)
{
    if (l->blocked && (l->waiting_fd < 0 || sock_take(l, l->waiting_fd))) {
        l->waiting_fd = -1;
        l->blocked = uv_poll_start(&l->poll, UV_READABLE, on_listener_readable) != 0;
    }
}

/* Moves the listening socket from `tcp` to `poll`. Returns 0 or a libuv code. */
static int listener_start(struct uv_listener *l)
{
    int rc = uv_fileno((uv_handle_t *)&l->tcp, &l->fd);

    KV_ASSERT(rc == 0);
    l->fd = fcntl(l->fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    if (l->fd < 0) {
        return uv_translate_sys_error(errno);
    }
    rc = uv_poll_init_socket(&l->net->e->loop, &l->poll, l->fd);
    if (rc != 0) {
        close(l->fd);
        return rc;
    }
    l->poll.data = l;
    l->waiting_fd = -1;
    l->open = true;
    return uv_poll_start(&l->poll, UV_READABLE, on_listener_readable);
}

static void listener_close(struct uv_listener *l)
{
    if (!l->open) {
        return;
    }
    l->open = l->blocked = false;
    uv_close((uv_handle_t *)&l->poll, NULL);
    close(l->fd);
    if (l->waiting_fd >= 0) {
        close(l->waiting_fd);
    }
}

/* ---- accept ---- */

/* Says which clients are turned away and what helps, once and then rarely. */
static void away_log(struct uv_listener *l, uint32_t max, bool has_files)
{
    struct uv_net *net = l->net;
    uint64_t now_ms = uv_env_now_ms(net->e);
    const char *next = "";

    l->away++;
    if (now_ms < l->away_ms || l->kind == UV_SOCK_MONITORING) {
        return;
    }
    if (!has_files || (l->kind == UV_SOCK_CLIENT && net->files_short)) {
        next =
            " cause=\"the open file limit is too low\" next=\"raise ulimit -n or the "
            "service's LimitNOFILE=, then restart\"";
    } else if (l->kind == UV_SOCK_CLIENT) {
        next = " next=\"raise --max-connections\"";
    }
    uv_env_log(net->e, LOG_WARN, "%s=turned_away count=%u open=%u max=%u%s",
               l->kind == UV_SOCK_CLIENT ? "client" : "peer", l->away,
               net->counts[l->kind], max, next);
    l->away = 0;
    l->away_ms = now_ms + UV_NET_AWAY_MS;
}

/* Closes the oldest monitoring socket that is not open, preferably a lingering one. */
static void monitoring_evict(struct uv_net *net)
{
    struct uv_sock *oldest[2] = {NULL, NULL};

    for (struct uv_sock *s = net->timed; s != NULL; s = s->timed_next) {
        struct uv_sock **at = &oldest[s->phase != UV_SOCK_LINGERING];

        if (s->kind == UV_SOCK_MONITORING && s->phase != UV_SOCK_OPEN &&
            (*at == NULL || s->id < (*at)->id)) {
            *at = s;
        }
    }
    if (oldest[0] != NULL || oldest[1] != NULL) {
        uv_sock_close(oldest[oldest[0] == NULL]);
    }
}

/* stream_open() briefly needs a second descriptor. A health check gets a spare one. */
static int sock_connected(struct uv_sock *s)
{
    int rc = uv_sock_connected(s);

    if (rc == UV_EMFILE && s->kind == UV_SOCK_MONITORING && spare_file_close(s->net)) {
        rc = uv_sock_connected(s);
        (void)spare_files_open(s->net);
    }
    return rc;
}

/* Takes ownership of an accepted socket and returns true, or returns false to block the
 * listener. listener_resume() then offers the same socket again. */
static bool sock_take(struct uv_listener *l, int fd)
{
    struct uv_net *net = l->net;
    uint32_t max = l->kind == UV_SOCK_CLIENT    ? net->max_connections
                   : l->kind == UV_SOCK_LINK_IN ? UV_NET_LINKS_IN_MAX
                                                : UV_NET_MONITORING_MAX;
    bool has_tls = net->e->tls.context != NULL;
    bool has_files = spare_files_open(net);
    struct uv_sock *s;

    if (l->kind == UV_SOCK_MONITORING) {
        if (net->counts[l->kind] >= UV_NET_MONITORING_KEPT) {
            monitoring_evict(net);
        }
    } else if (has_tls && !uv_handshakes_make_room(&net->e->handshakes, l->kind, max)) {
        return false;
    }
    if (net->e->node == NULL || net->e->halted || !has_files ||
        net->counts[l->kind] >= max) {
        away_log(l, max, has_files);
        net->stats.turned_away++;
        l->marked -= l->marked > 0;
        close(fd);
        return true;
    }
    s = uv_sock_new(net, l->kind);
    if (s == NULL || !uv_sock_place(net, s)) {
        if (s != NULL) {
            net->unplaced++;
            s->phase = UV_SOCK_OPEN;
            uv_sock_close(s);
        }
        return false;
    }
    s->phase = has_tls ? UV_SOCK_LISTENING : UV_SOCK_OPEN;
    s->is_wary = true;
    s->is_marked = l->marked > 0;
    l->marked -= s->is_marked;
    if (uv_tcp_open(&s->stream.tcp, fd) != 0) {
        close(fd);
        uv_sock_close(s);
    } else if (sock_connected(s) != 0) {
        /* It got the last free descriptor, and stream_open() needs another. */
        away_log(l, max, false);
        net->stats.turned_away++;
        uv_sock_close(s);
    } else if (has_tls) {
        uv_handshake_begin(s);
    } else {
        uv_sock_open(s);
    }
    return true;
}

void uv_net_mark_clients(struct uv_net *net)
{
    struct uv_listener *l = &net->clients;
    struct tcp_info info;
    socklen_t len = sizeof info;

    for (uint32_t i = 0; i < net->slots_cap; i++) {
        if (net->slots[i] != NULL) {
            net->slots[i]->is_marked = true;
        }
    }
    if (!l->open) {
        return;
    }
    /* For a listening socket, tcpi_unacked is the length of the backlog, which is
     * accepted in order. */
    if (getsockopt(l->fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0) {
        info.tcpi_unacked = UV_NET_BACKLOG;
    }
    l->marked = info.tcpi_unacked + (l->waiting_fd >= 0);
}

void uv_net_accept_again(struct uv_net *net)
{
    listener_resume(&net->clients);
    listener_resume(&net->peers);
    listener_resume(&net->monitoring);
}

/* Takes a name's address number `turn`, counting in a circle with IPv4 first. 0 or a
 * libuv code. */
static int address_pick(const struct addrinfo *found, uint32_t turn, uint16_t port,
                        struct sockaddr_storage *out)
{
    static const int families[] = {AF_INET, AF_INET6};
    const struct addrinfo *all[UINT8_MAX], *best;
    uint32_t count = 0;

    for (size_t i = 0; i < KV_ARRAY_COUNT(families); i++) {
        for (const struct addrinfo *a = found; a != NULL; a = a->ai_next) {
            if (a->ai_family == families[i] && count < KV_ARRAY_COUNT(all)) {
                all[count++] = a;
            }
        }
    }
    best = count == 0 ? NULL : all[turn % count];
    if (best == NULL || best->ai_addrlen > sizeof *out) {
        return UV_EAI_NONAME;
    }
    memset(out, 0, sizeof *out);
    memcpy(out, best->ai_addr, best->ai_addrlen);
    if (best->ai_family == AF_INET) {
        ((struct sockaddr_in *)out)->sin_port = htons(port);
    } else {
        ((struct sockaddr_in6 *)out)->sin6_port = htons(port);
    }
    return 0;
}

/* Reads an address written in numbers. False when it is a name. */
static bool address_number(const char *host, uint16_t port,
                           struct sockaddr_storage *out)
{
    memset(out, 0, sizeof *out);
    return uv_ip4_addr(host, port, (struct sockaddr_in *)out) == 0 ||
           uv_ip6_addr(host, port, (struct sockaddr_in6 *)out) == 0;
}

/* Resolves and blocks; only at start. 0 or a libuv code. */
static int address_lookup(uv_loop_t *loop, const char *host, uint16_t port,
                          struct sockaddr_storage *out)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    uv_getaddrinfo_t request;
    int rc;

    if (address_number(host, port, out)) {
        return 0;
    }
    rc = uv_getaddrinfo(loop, &request, NULL, host, NULL, &hints);
    if (rc == 0) {
        rc = address_pick(request.addrinfo, 0, port, out);
        uv_freeaddrinfo(request.addrinfo);
    }
    return rc;
}

static const char *bind_hint(int rc)
{
    switch (rc) {
    case UV_EADDRINUSE:
        return "stop the process that uses the port, or choose another port";
    case UV_EACCES:
        return "ports below 1024 require root; choose another port";
    case UV_EADDRNOTAVAIL:
        return "use an address of this machine";
    default:
        return "use a host name that resolves, or an address of this machine";
    }
}

static int listener_open(struct uv_listener *l, const char *flag,
                         const struct config_address *at, uint16_t *out_port,
                         char *error, size_t error_bytes)
{
    struct uv_env *e = l->net->e;
    uv_tcp_t *tcp = &l->tcp;
    struct sockaddr_storage address;
    char text[ADDRESS_TEXT_BYTES];
    int length = sizeof address;
    int rc = uv_tcp_init(&e->loop, tcp);

    KV_ASSERT(rc == 0);
    rc = address_lookup(&e->loop, at->host, at->port, &address);
    if (rc == 0) {
        rc = uv_tcp_bind(tcp, (const struct sockaddr *)&address, 0);
    }
    if (rc == 0) {
        /* Connections in the backlog inherit this; see uv_sock_is_drained(). */
        (void)uv_tcp_keepalive(tcp, 1, UV_SOCK_KEEPALIVE_S);
        rc = uv_listen((uv_stream_t *)tcp, UV_NET_BACKLOG, NULL);
    }
    if (rc == 0) {
        rc = uv_tcp_getsockname(tcp, (struct sockaddr *)&address, &length);
    }
    if (rc == 0) {
        rc = listener_start(l);
    }
    uv_close((uv_handle_t *)tcp, NULL);
    if (rc != 0) {
        snprintf(error, error_bytes, "--%s %s: cannot listen: %s; %s", flag,
                 address_print(at->host, at->port, text), uv_strerror(rc),
                 bind_hint(rc));
        listener_close(l);
        return KV_ECONNECT;
    }
    *out_port = ntohs(address.ss_family == AF_INET
                          ? ((struct sockaddr_in *)&address)->sin_port
                          : ((struct sockaddr_in6 *)&address)->sin6_port);
    return 0;
}

int uv_net_listen(struct uv_net *net, enum uv_sock_kind kind,
                  const struct config_address *at, uint16_t *out_port, char *error,
                  size_t error_bytes)
{
    static const char *const flags[UV_SOCK_KINDS_COUNT] = {
        [UV_SOCK_CLIENT] = "listen",
        [UV_SOCK_LINK_IN] = "peer",
        [UV_SOCK_MONITORING] = "http",
    };
    struct uv_listener *l = kind == UV_SOCK_CLIENT    ? &net->clients
                            : kind == UV_SOCK_LINK_IN ? &net->peers
                                                      : &net->monitoring;

    KV_ASSERT(kind != UV_SOCK_LINK_OUT && !l->open);
    *l = (struct uv_listener){.net = net, .kind = kind};
    return listener_open(l, flags[kind], at, out_port, error, error_bytes);
}

/* ---- dial ---- */

/* The dial's end: open, or closed with the reason noted. */
static void dial_done(struct uv_sock *s, int status)
{
    if (s->phase == UV_SOCK_CLOSING) {
        return;
    }
    KV_ASSERT(s->phase == UV_SOCK_DIALING);
    uv_sock_deadline(s, 0);
    if (status != 0 || s->net->e->node == NULL || uv_sock_connected(s) != 0) {
        s->refused = status == UV_ECONNREFUSED;
        uv_sock_close(s);
        return;
    }
    if (s->turn != NULL) {
        --*s->turn; /* This address works. */
        s->turn = NULL;
    }
    if (s->net->e->tls.context != NULL && !s->is_plain) {
        uv_handshake_begin(s);
        return;
    }
    uv_sock_move(s, UV_SOCK_OPEN);
    uv_sock_open(s);
}

static void on_connect(uv_connect_t *request, int status)
{
    dial_done(request->data, status);
}

void uv_net_connect(struct uv_sock *s)
{
    int rc;

    if (s->deadline_ms == 0) {
        uv_sock_deadline(s, uv_env_now_ms(s->net->e) + UV_NET_DIAL_MS);
    }
    s->dial.connect.request.data = s;
    rc = uv_tcp_connect(&s->dial.connect.request, &s->stream.tcp,
                        (const struct sockaddr *)&s->dial.connect.address, on_connect);
    if (rc != 0) {
        dial_done(s, rc);
    }
}

static void dial_connect(struct uv_sock *s, const struct sockaddr_storage *address)
{
    s->dial.connect.address = *address;
    uv_net_connect(s);
}

static void lookup_report(struct uv_net *net, const struct uv_lookup *lookup)
{
    uint64_t now_ms = uv_env_now_ms(net->e), ms = now_ms - lookup->begin_ms;

    if (ms <= UV_NET_LOOKUP_SLOW_MS) {
        return;
    }
    if (now_ms >= net->slow_lookup_until_ms) {
        uv_env_log(net->e, LOG_WARN,
                   "dns=slow host=%s lookup_ms=%llu next=\"check the name servers in "
                   "/etc/resolv.conf\"",
                   lookup->host, (unsigned long long)ms);
    }
    net->slow_lookup_ms = ms;
    net->slow_lookup_until_ms = now_ms + UV_NET_LOOKUP_REPORT_MS;
}

static void on_abandoned_resolved(struct lookup *request, int status,
                                  const struct addrinfo *found)
{
    struct uv_net *net = request->data;

    (void)found;
    net->has_abandoned = false;
    if (status != UV_ECANCELED) {
        lookup_report(net, &net->abandoned);
    }
}

/* A peer that dials this node ends this node's own dial long before its lookup counts
 * as slow. The slow name server would then go unnoticed until the node depends on
 * it. */
void uv_net_lookup_abandon(struct uv_net *net, struct uv_lookup *lookup)
{
    struct uv_lookup *own = &net->abandoned;

    if (!net->has_abandoned) {
        int rc;

        memcpy(own->host, lookup->host, sizeof own->host);
        own->begin_ms = lookup->begin_ms;
        own->request.data = net;
        /* This joins the query that is in flight. */
        rc = lookup_start(&net->e->loop, &own->request, on_abandoned_resolved,
                          own->host, "0");
        net->has_abandoned = rc == 0;
    }
    lookup_cancel(&lookup->request);
}

/* Returns the age of a lookup in flight if it is slow, or else 0. */
static uint64_t slow_age_ms(const struct uv_lookup *lookup, uint64_t now_ms)
{
    return now_ms > lookup->begin_ms + UV_NET_LOOKUP_SLOW_MS ? now_ms - lookup->begin_ms
                                                             : 0;
}

uint64_t uv_net_slow_lookup_ms(const struct uv_net *net, uint64_t now_ms)
{
    uint64_t ms = now_ms < net->slow_lookup_until_ms ? net->slow_lookup_ms : 0;

    for (const struct uv_sock *s = net->timed; s != NULL; s = s->timed_next) {
        if (s->resolving) {
            ms = KV_MAX(ms, slow_age_ms(&s->dial.resolve, now_ms));
        }
    }
    if (net->has_abandoned) {
        ms = KV_MAX(ms, slow_age_ms(&net->abandoned, now_ms));
    }
    return ms;
}

static void dial_fail_unresolved(struct uv_sock *s, int status)
{
    uv_env_log(s->net->e, LOG_WARN,
               "dial=failed host=%s cause=\"the name does not resolve: %s\"",
               s->dial.resolve.host, uv_strerror(status));
    dial_done(s, status);
}

static void on_resolved(struct lookup *request, int status,
                        const struct addrinfo *found)
{
    struct uv_sock *s = request->data;
    struct sockaddr_storage address;

    KV_ASSERT(s->magic == UV_SOCK_MAGIC && s->resolving);
    s->resolving = false;
    if (s->phase == UV_SOCK_CLOSING) {
        uv_sock_free(s);
    } else {
        const char *host = s->dial.resolve.host;

        lookup_report(s->net, &s->dial.resolve);
        s->turn =
            &s->net->turns[kv_hash64_seed(host, strlen(host), s->port) % UV_NET_TURNS];
        if (status == 0) {
            status = address_pick(found, (*s->turn)++, s->port, &address);
        }
        if (status == 0) {
            uv_sock_deadline(s, uv_env_now_ms(s->net->e) + UV_NET_DIAL_MS);
            dial_connect(s, &address);
        } else {
            dial_fail_unresolved(s, status);
        }
    }
}

/* Looks a name up; the dial goes on in on_resolved(). */
static void dial_resolve(struct uv_sock *s, const char *host)
{
    struct uv_net *net = s->net;
    int rc;

    s->dial.resolve.request.data = s;
    s->dial.resolve.begin_ms = uv_env_now_ms(net->e);
    uv_sock_deadline(s, s->dial.resolve.begin_ms + UV_NET_LOOKUP_MS);
    (void)snprintf(s->dial.resolve.host, sizeof s->dial.resolve.host, "%s", host);
    rc = lookup_start(&net->e->loop, &s->dial.resolve.request, on_resolved, host, "0");
    s->resolving = rc == 0;
    if (rc != 0) {
        dial_fail_unresolved(s, rc);
    }
}

static uint64_t dial(struct uv_net *net, const char *host, uint16_t port, bool is_plain)
{
    struct uv_sock *s;
    struct sockaddr_storage address;

    /* Sockets that are closing still count. The node's own timeout ends this dial. */
    if (net->counts[UV_SOCK_LINK_OUT] >= UV_NET_LINKS_OUT_MAX) {
        return ++net->id_counter << UV_SOCK_SLOT_BITS;
    }
    s = uv_sock_new(net, UV_SOCK_LINK_OUT);
    if (s == NULL || !uv_sock_place(net, s)) {
        net->e->env.ops->halt(&net->e->env, KV_ENOMEM, "out of memory for a socket");
        return ++net->id_counter << UV_SOCK_SLOT_BITS;
    }
    s->phase = UV_SOCK_DIALING;
    s->tell = true;
    s->port = port;
    s->is_plain = is_plain;
    uv_sock_deadline(s, uv_env_now_ms(net->e) + UV_NET_DIAL_MS);
    if (address_number(host, port, &address)) {
        dial_connect(s, &address);
    } else {
        dial_resolve(s, host);
    }
    return s->id;
}

uint64_t uv_net_dial(struct uv_net *net, const char *host, uint16_t port)
{
    return dial(net, host, port, false);
}

uint64_t uv_net_dial_plain(struct uv_net *net, const char *host, uint16_t port)
{
    return dial(net, host, port, true);
}

/* ---- deadlines, life ---- */

void uv_net_sweep(struct uv_net *net, uint64_t now_ms)
{
    struct uv_sock *next;

    for (struct uv_sock *s = net->timed; s != NULL; s = next) {
        next = s->timed_next;
        if (s->writing && s->kind != UV_SOCK_MONITORING) {
            size_t left = s->stream.unsent.len;

            if (left < s->stalled_bytes) {
                s->stalled_bytes = left;
                s->deadline_ms = now_ms + net->slow_ms;
            }
        }
        if (s->deadline_ms == 0 || now_ms < s->deadline_ms) {
            continue;
        }
        if (s->handshake != NULL) {
            uv_handshake_overdue(s, now_ms);
            continue;
        }
        if (s->writing && s->kind != UV_SOCK_MONITORING) {
            net->stats.stalled++;
            uv_env_log(net->e, LOG_WARN,
                       "%s=closed cause=\"stopped reading\" waited_ms=%u",
                       s->kind == UV_SOCK_CLIENT ? "client" : "peer", net->slow_ms);
        }
        uv_sock_close(s);
    }
    files_look(net, now_ms);
    uv_net_accept_again(net);
}

uint32_t uv_net_count(const struct uv_net *net)
{
    uint32_t count = net->unplaced;

    for (int i = 0; i < UV_SOCK_KINDS_COUNT; i++) {
        count += net->counts[i];
    }
    return count;
}

int uv_net_init(struct uv_net *net, struct uv_env *e, uint32_t max_connections,
                uint32_t slow_ms, size_t clients_out_max)
{
    KV_ASSERT(max_connections >= 1 && max_connections <= KV_CONNECTIONS_MAX);
    KV_ASSERT(slow_ms >= 1 && clients_out_max >= 1);
    *net = (struct uv_net){
        .e = e,
        .pace.accepts_max = UV_PACE_CLIENTS_MIN,
        .max_connections = max_connections,
        .slow_ms = slow_ms,
        .clients_out_max = clients_out_max,
        .slots_cap = max_connections + UV_NET_LINKS_IN_MAX + UV_NET_LINKS_OUT_MAX +
                     UV_NET_MONITORING_MAX,
    };
    memset(net->spare_files, -1, sizeof net->spare_files);
    (void)spare_files_open(net);
    net->slots = kv_mem_zalloc(net->slots_cap * sizeof(struct uv_sock *));
    net->slots_free = kv_mem_zalloc(net->slots_cap * sizeof net->slots_free[0]);
    if (net->slots == NULL || net->slots_free == NULL ||
        stream_set_init(&net->streams, &uv_sock_stream_ops) != 0) {
        return KV_ENOMEM;
    }
    for (uint32_t i = net->slots_cap; i > 0; i--) {
        net->slots_free[net->slots_free_count++] = i - 1;
    }
    (void)stream_set_open_ring(&net->streams, UV_NET_PIECE_BYTES);
    return 0;
}

void uv_net_listen_stop(struct uv_net *net)
{
    listener_close(&net->clients);
    listener_close(&net->peers);
    listener_close(&net->monitoring);
}

void uv_net_stop(struct uv_net *net)
{
    uv_net_listen_stop(net);
    for (uint32_t i = 0; net->slots != NULL && i < net->slots_cap; i++) {
        if (net->slots[i] != NULL) {
            net->slots[i]->tell = false;
            uv_sock_close(net->slots[i]);
        }
    }
    if (net->has_abandoned) {
        lookup_cancel(&net->abandoned.request);
    }
}

void uv_net_close(struct uv_net *net)
{
    if (net->e == NULL) {
        return; /* uv_env_init() has failed before it came to us. */
    }
    KV_ASSERT(uv_net_count(net) == 0 && net->clients_queued == 0);
    while (net->spares_count > 0) {
        buf_close(&net->spares[--net->spares_count]);
    }
    for (size_t i = 0; i < UV_NET_SPARE_FILES; i++) {
        if (net->spare_files[i] >= 0) {
            close(net->spare_files[i]);
        }
    }
    stream_set_close(&net->streams);
    kv_mem_free(net->slots);
    kv_mem_free(net->slots_free);
    net->slots = NULL;
    net->slots_free = NULL;
    net->slots_cap = 0;
}
