/* tests/bench/delay.c - kvdelay: a TCP proxy that slows the links between local nodes.
 *
 *     kvdelay RTT_MS MBIT_PER_S PORT:PIDFILE...        0 means no delay or no limit
 *
 * Each PORT:PIDFILE is a node. Its peers connect to the proxy at 127.0.0.1:PORT, and
 * the node listens on 127.0.0.2:PORT. Every byte is delayed by half of RTT_MS.
 *
 * The rate limit applies to each direction between two nodes, however many connections
 * they have and whichever node opened them. The proxy therefore looks up in /proc which
 * node's process owns a connection, and knows nothing of the protocol. The connections
 * of a link take turns in chunks of 16 KiB. No data is lost, and opening a connection
 * takes no extra time. It needs no privileges, and runs until it is killed.
 *
 * Threads: one. */
#include <arpa/inet.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/check.h"

enum {
    NODES_MAX = 9,
    FLOWS_MAX = 512,
    CHUNK_BYTES = 16 * 1024,
    FLOW_BYTES_MAX = 8 * 1024 * 1024, /* Reading stops at this backlog. */
    LIMITED_RCVBUF_BYTES = 128 * 1024,
    NS_PER_MS = 1000 * 1000,
    NS_PER_S = 1000 * NS_PER_MS,
    LINK_QUEUE_NS = 10 * NS_PER_MS, /* Reading stops while a link is booked this far. */
};

struct chunk {
    struct chunk *next;
    uint64_t due_ns;
    size_t len, written; /* A length of 0 marks the end of the stream. */
    uint8_t data[];
};

/* One direction of a connection. Flow i ^ 1 is the other direction. */
struct flow {
    struct link *link; /* NULL if the slot is free. */
    int fd;
    bool has_ended;
    struct chunk *first, *last;
    size_t bytes;
};

/* One direction between two nodes. */
struct link {
    uint64_t idle_ns; /* When it has transmitted all that was read for it. */
    uint32_t last;    /* The flow that was read last. */
};

struct proxy {
    uint64_t delay_ns, mbit_per_s;
    uint32_t nodes, flows_used;
    uint16_t ports[NODES_MAX];
    const char *pid_files[NODES_MAX];
    struct link links[NODES_MAX][NODES_MAX];
    struct flow flows[FLOWS_MAX];
    struct pollfd polls[NODES_MAX + FLOWS_MAX]; /* The listeners, then the flows. */
};

static _Noreturn void die(const char *what)
{
    fprintf(stderr, "kvdelay: %s\n", what);
    exit(1);
}

static uint64_t now_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_nsec;
}

/* ---- the node that opened a connection ---- */

/* Writes the /proc/PID/fd name of the socket that connects the two ports, or "". */
static void socket_name(uint16_t from, uint16_t to, char *out, size_t room)
{
    FILE *table = fopen("/proc/net/tcp", "re");
    char line[256], local[8], remote[8], inode[24];

    out[0] = '\0';
    if (table == NULL) {
        die("cannot read /proc/net/tcp");
    }
    while (fgets(line, sizeof line, table) != NULL) {
        if (sscanf(line, "%*s %*8s:%4s %*8s:%4s 01 %*s %*s %*s %*s %*s %23s", local,
                   remote, inode) == 3 &&
            strtoul(local, NULL, 16) == from && strtoul(remote, NULL, 16) == to) {
            (void)snprintf(out, room, "socket:[%s]", inode);
            break;
        }
    }
    (void)fclose(table);
}

static bool process_has(const char *pid_file, const char *name)
{
    FILE *file = fopen(pid_file, "re");
    char pid[16] = "", path[64], target[64];
    const struct dirent *entry;
    bool found = false;
    DIR *fds;

    if (file == NULL) {
        return false;
    }
    (void)!fscanf(file, "%15s", pid);
    (void)fclose(file);
    (void)snprintf(path, sizeof path, "/proc/%s/fd", pid);
    fds = opendir(path);
    if (fds == NULL) {
        return false;
    }
    while (!found && (entry = readdir(fds)) != NULL) {
        ssize_t n = readlinkat(dirfd(fds), entry->d_name, target, sizeof target);

        found =
            n > 0 && (size_t)n == strlen(name) && memcmp(target, name, (size_t)n) == 0;
    }
    (void)closedir(fds);
    return found;
}

/* Returns p->nodes if no node owns the connection. */
static uint32_t dialer_find(const struct proxy *p, uint16_t from, uint16_t to)
{
    uint32_t node = 0;
    char name[40];

    socket_name(from, to, name, sizeof name);
    while (node < p->nodes && !process_has(p->pid_files[node], name)) {
        node++;
    }
    return node;
}

/* ---- connections ---- */

static struct sockaddr_in loopback(uint32_t host, uint16_t port)
{
    return (struct sockaddr_in){.sin_family = AF_INET,
                                .sin_port = htons(port),
                                .sin_addr.s_addr = htonl(0x7f000000 + host)};
}

/* With a rate limit, a small receive buffer leaves the backlog with the sender. */
static int socket_open(const struct proxy *p)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int one = 1, bytes = LIMITED_RCVBUF_BYTES;

    if (fd < 0) {
        die(strerror(errno));
    }
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    if (p->mbit_per_s > 0) {
        (void)setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &bytes, sizeof bytes);
    }
    return fd;
}

static void connection_accept(struct proxy *p, uint32_t node)
{
    struct sockaddr_in from = {0}, to = loopback(2, p->ports[node]);
    socklen_t len = sizeof from;
    int in = accept4(p->polls[node].fd, (struct sockaddr *)&from, &len, SOCK_CLOEXEC);
    uint32_t dialer, i = 0;
    int out;

    if (in < 0) {
        return;
    }
    dialer = dialer_find(p, ntohs(from.sin_port), p->ports[node]);
    while (i < FLOWS_MAX && p->flows[i].link != NULL) {
        i += 2;
    }
    out = socket_open(p);
    if (dialer == p->nodes || i == FLOWS_MAX ||
        connect(out, (struct sockaddr *)&to, sizeof to) != 0) {
        close(in);
        close(out);
        return;
    }
    p->flows[i] = (struct flow){.link = &p->links[dialer][node], .fd = in};
    p->flows[i + 1] = (struct flow){.link = &p->links[node][dialer], .fd = out};
    p->flows_used = KV_MAX(p->flows_used, i + 2);
}

static void connection_close(struct proxy *p, uint32_t flow)
{
    for (uint32_t i = flow & ~1u; i <= (flow | 1); i++) {
        for (struct chunk *c = p->flows[i].first, *next; c != NULL; c = next) {
            next = c->next;
            kv_mem_free(c);
        }
        close(p->flows[i].fd);
        p->flows[i] = (struct flow){0};
    }
}

/* ---- data ---- */

static bool flow_has_room(const struct flow *f)
{
    return f->link != NULL && !f->has_ended && f->bytes < FLOW_BYTES_MAX;
}

static bool link_is_booked(const struct link *link, uint64_t now)
{
    return link->idle_ns > now + LINK_QUEUE_NS;
}

static void flow_read(struct proxy *p, uint32_t i, uint64_t now)
{
    struct flow *f = &p->flows[i];
    uint8_t data[CHUNK_BYTES];
    ssize_t n = recv(f->fd, data, sizeof data, MSG_DONTWAIT);
    size_t len = n > 0 ? (size_t)n : 0;
    struct chunk *c;

    if (n < 0 && errno == EAGAIN) {
        return;
    }
    c = kv_mem_zalloc(sizeof *c + len);
    if (c == NULL) {
        die("out of memory");
    }
    f->link->last = i;
    f->link->idle_ns = KV_MAX(f->link->idle_ns, now);
    if (p->mbit_per_s > 0) {
        f->link->idle_ns += len * 8 * 1000 / p->mbit_per_s;
    }
    c->due_ns = f->link->idle_ns + p->delay_ns;
    c->len = len;
    memcpy(c->data, data, len);
    *(f->first == NULL ? &f->first : &f->last->next) = c;
    f->last = c;
    f->bytes += len;
    f->has_ended = len == 0;
}

/* Reads one chunk from each readable flow while its link has room, beginning after the
 * flow that the link served last. */
static void flows_read(struct proxy *p)
{
    uint64_t now = now_ns();

    for (int pass = 0; pass < 2; pass++) {
        for (uint32_t i = 0; i < p->flows_used; i++) {
            const struct flow *f = &p->flows[i];
            struct pollfd *poll = &p->polls[p->nodes + i];

            if ((poll->revents & ~POLLOUT) != 0 && flow_has_room(f) &&
                !link_is_booked(f->link, now) && (pass == 1 || i > f->link->last)) {
                poll->revents = 0;
                flow_read(p, i, now);
            }
        }
    }
}

/* Writes the chunks that are due. */
static void flow_write(struct proxy *p, uint32_t i, uint64_t now)
{
    struct flow *f = &p->flows[i];

    while (f->first != NULL && f->first->due_ns <= now) {
        struct chunk *c = f->first;
        ssize_t n = send(p->flows[i ^ 1].fd, c->data + c->written, c->len - c->written,
                         MSG_DONTWAIT | MSG_NOSIGNAL);

        if (c->len == 0 || (n < 0 && errno != EAGAIN)) {
            connection_close(p, i);
            return;
        }
        c->written += n > 0 ? (size_t)n : 0;
        if (c->written < c->len) {
            return;
        }
        f->first = c->next;
        f->bytes -= c->len;
        kv_mem_free(c);
    }
}

/* Waits for a socket, for a chunk to become due, or for a link to have room. */
static void proxy_wait(struct proxy *p, uint64_t now)
{
    uint64_t wait_ns = NS_PER_S - 1;
    struct timespec timeout = {0};

    for (uint32_t i = 0; i < p->flows_used; i++) {
        const struct flow *f = &p->flows[i];
        const struct chunk *back = p->flows[i ^ 1].first;
        short events = back != NULL && back->due_ns <= now ? POLLOUT : 0;

        if (flow_has_room(f) && link_is_booked(f->link, now)) {
            wait_ns = KV_MIN(wait_ns, f->link->idle_ns - LINK_QUEUE_NS - now);
        } else if (flow_has_room(f)) {
            events |= POLLIN;
        }
        if (f->first != NULL && f->first->due_ns > now) {
            wait_ns = KV_MIN(wait_ns, f->first->due_ns - now);
        }
        p->polls[p->nodes + i] =
            (struct pollfd){.fd = events != 0 ? f->fd : -1, .events = events};
    }
    timeout.tv_nsec = (long)wait_ns;
    if (ppoll(p->polls, p->nodes + p->flows_used, &timeout, NULL) < 0 &&
        errno != EINTR) {
        die(strerror(errno));
    }
}

/* Parses a number up to 65,535 that is followed by `after`. */
static uint16_t number_parse(const char *text, char after)
{
    char *end;
    unsigned long number = strtoul(text, &end, 10);

    if (end == text || *end != after || number > UINT16_MAX) {
        die("usage: kvdelay RTT_MS MBIT_PER_S PORT:PIDFILE...");
    }
    return (uint16_t)number;
}

int main(int argc, char **argv)
{
    static struct proxy p;

    if (argc < 5 || argc > 3 + NODES_MAX) {
        die("usage: kvdelay RTT_MS MBIT_PER_S PORT:PIDFILE... (2 to 9 nodes)");
    }
    p.delay_ns = (uint64_t)number_parse(argv[1], '\0') * NS_PER_MS / 2;
    p.mbit_per_s = number_parse(argv[2], '\0');
    for (; p.nodes < (uint32_t)argc - 3; p.nodes++) {
        const char *node = argv[3 + p.nodes];
        struct sockaddr_in at = loopback(1, number_parse(node, ':'));
        int fd = socket_open(&p);

        if (bind(fd, (struct sockaddr *)&at, sizeof at) != 0 || listen(fd, 64) != 0 ||
            fcntl(fd, F_SETFL, O_NONBLOCK) != 0) {
            die(strerror(errno));
        }
        p.ports[p.nodes] = ntohs(at.sin_port);
        p.pid_files[p.nodes] = strchr(node, ':') + 1;
        p.polls[p.nodes] = (struct pollfd){.fd = fd, .events = POLLIN};
    }
    for (;;) {
        uint64_t now = now_ns();

        for (uint32_t i = 0; i < p.flows_used; i++) {
            flow_write(&p, i, now);
        }
        proxy_wait(&p, now);
        flows_read(&p);
        for (uint32_t i = 0; i < p.nodes; i++) {
            if (p.polls[i].revents != 0) {
                connection_accept(&p, i);
            }
        }
    }
}
