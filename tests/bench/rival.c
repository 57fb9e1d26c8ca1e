/* tests/bench/rival.c - kvrival: puts or gets per second of etcd, redis-server or kvd.
 *
 *     kvrival etcd|redis|kvd -e H:P,... [-m put|get|fill|gap] [-c 64] [-f 1] [-t 10]
 *             [-w 1] [-v 256] [-k 100000] [-s] [-r 1]
 *             [-W WORKLOAD [-p bench/] [-S] [-T DIR] [-l TTL] [-R RATE]]
 *
 *     -e  endpoints; clients are dealt out to them in turn
 *     -m  fill: puts every key once, with 1,024 requests under way, and ends
 *         gap: writers that outlive a server, as failover.sh needs them (rival_gap.c)
 *     -c  clients, a connection each        -f  requests under way on each
 *     -t  seconds, after -w of warm-up      -v  bytes of a value
 *     -k  keys, drawn evenly                -r  random seed
 *     -s  the clients share one connection per endpoint (etcd, or with -W)
 *     -W  runs a workload of rival_work.c instead of -m, on etcd or through libkv
 *     -p  the prefix of that workload's keys
 *     -S  that workload uses libkv's sessions; etcd has no equivalent and ignores it
 *     -T  that workload uses mutual TLS, with ca.crt, tls.crt and tls.key of DIR
 *     -l  that workload's keys are leases with this TTL in seconds
 *     -R  that workload is an open loop with this many transactions per second
 *
 * The systems etcd-http and kvd-http take -m put and get as JSON (rival_http.c).
 *
 * Prints one line: done per_s p50_ms p99_ms p99.9_ms max_ms failed.
 */
#include "tests/bench/rival.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/check.h"
#include "common/io/batch.h"
#include "tests/bench/rival_work.h"

enum {
    IN_BYTES = 64 * 1024,
    FILL_FLIGHT = 16,
    PATIENCE_MS = 10000, /* Without any answer. */
};

uint64_t rival_now_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
}

_Noreturn void rival_die(const char *what)
{
    fprintf(stderr, "kvrival: %s\n", what);
    exit(1);
}

/* ---- requests ---- */

uint8_t *rival_out(struct rival_client *c, size_t len)
{
    if (c->out_cap - c->out_len < len) {
        c->out_cap = 2 * c->out_cap + len;
        c->out = kv_mem_realloc(c->out, c->out_cap);
        if (c->out == NULL) {
            rival_die("out of memory");
        }
    }
    c->out_len += len;
    return c->out + c->out_len - len;
}

size_t rival_key(struct rival *r, char key[RIVAL_KEY_BYTES])
{
    uint64_t number = r->filled ? r->next_key++ : prng_below(&r->prng, r->keys);

    return (size_t)snprintf(key, RIVAL_KEY_BYTES, "bench/%010" PRIu64, number);
}

/* May another request begin? */
static bool goes_on(const struct rival *r, uint64_t now)
{
    return r->filled ? r->next_key < r->keys : now < r->end_ns;
}

void rival_done(struct rival_client *c, uint64_t begun_ns, bool good)
{
    struct rival *r = c->rival;
    uint64_t now = rival_now_ns();

    c->flying--;
    if (r->on_done != NULL) {
        r->on_done(c, good);
        return;
    }
    if (!good) {
        r->failed++;
    } else if (now >= r->count_ns && (r->filled || now < r->end_ns)) {
        r->done++;
        hist_record(&r->hist, now - begun_ns);
    }
    if (goes_on(r, now)) {
        c->flying++;
        r->wire->request(c, now);
    }
}

/* ---- connections ---- */

/* The system took `n` bytes of the output, or answered with -errno. */
static void client_wrote(struct rival_client *c, ssize_t n)
{
    if (n == -EAGAIN) {
        return; /* The next answer brings us back. */
    }
    if (n <= 0) {
        rival_die(strerror((int)-n));
    }
    c->out_len -= (size_t)n;
    memmove(c->out, c->out + n, c->out_len);
}

static void client_heard(struct rival_client *c, const uint8_t *in, ssize_t n)
{
    if (n == -EAGAIN) {
        return;
    }
    if (n <= 0) {
        rival_die("the server closed a connection");
    }
    c->rival->wire->take(c, in, (size_t)n);
}

static void client_write(struct rival_client *c)
{
    ssize_t n = write(c->fd, c->out, c->out_len);

    client_wrote(c, n < 0 ? -errno : n);
}

/* Reads one connection and writes what that gave. */
static void client_turn(struct rival_client *c, uint8_t *in)
{
    ssize_t n = read(c->fd, in, IN_BYTES);

    client_heard(c, in, n < 0 ? -errno : n);
    if (c->out_len > 0) {
        client_write(c);
    }
}

/* The same for many of them, with one call for all reads and one for all writes, as
 * kvctl bench does it. in [count][IN_BYTES] */
static void clients_turn(struct batch *batch, const struct epoll_event *events,
                         uint32_t count, uint8_t *in)
{
    struct rival_client *writers[BATCH_OPS_MAX];
    struct batch_op ops[BATCH_OPS_MAX];
    uint32_t writing = 0;

    for (uint32_t i = 0; i < count; i++) {
        const struct rival_client *c = events[i].data.ptr;

        ops[i] = (struct batch_op){
            .fd = c->fd, .data = in + (size_t)i * IN_BYTES, .len = IN_BYTES};
    }
    batch_run(batch, BATCH_RECV, ops, count);
    for (uint32_t i = 0; i < count; i++) {
        client_heard(events[i].data.ptr, ops[i].data, ops[i].result);
    }
    for (uint32_t i = 0; i < count; i++) {
        struct rival_client *c = events[i].data.ptr;

        if (c->out_len > 0) {
            writers[writing] = c;
            ops[writing++] =
                (struct batch_op){.fd = c->fd, .data = c->out, .len = c->out_len};
        }
    }
    batch_run(batch, BATCH_SEND, ops, writing);
    for (uint32_t i = 0; i < writing; i++) {
        client_wrote(writers[i], ops[i].result);
    }
}

int rival_dial(const char *endpoint)
{
    struct sockaddr_in at = {.sin_family = AF_INET};
    const char *colon = strchr(endpoint, ':');
    char host[64];
    int one = 1;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (colon == NULL || (size_t)(colon - endpoint) >= sizeof host) {
        rival_die("an endpoint is ADDRESS:PORT");
    }
    snprintf(host, sizeof host, "%.*s", (int)(colon - endpoint), endpoint);
    at.sin_port = htons((uint16_t)strtoul(colon + 1, NULL, 10));
    if (inet_pton(AF_INET, host, &at.sin_addr) != 1) {
        rival_die("an endpoint is ADDRESS:PORT");
    }
    if (fd < 0) {
        return -1;
    }
    if (connect(fd, (struct sockaddr *)&at, sizeof at) != 0) {
        close(fd);
        return -1;
    }
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    fcntl(fd, F_SETFL, O_NONBLOCK);
    return fd;
}

uint32_t rival_endpoints_count(const char *list)
{
    uint32_t count = 1;

    for (const char *at = list; (at = strchr(at, ',')) != NULL; at++) {
        count++;
    }
    return count;
}

const char *rival_endpoint(const char *list, uint32_t n)
{
    for (n %= rival_endpoints_count(list); n > 0; n--) {
        list = strchr(list, ',') + 1;
    }
    return list;
}

/* ---- the run ---- */

static void run(struct rival *r, const char *endpoints)
{
    struct epoll_event events[256];
    uint32_t flying = 1, requests = r->clients * r->flight;
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    struct rival_client *clients = kv_mem_zalloc(r->clients * sizeof *clients);
    uint8_t *in = kv_mem_zalloc((size_t)BATCH_OPS_MAX * IN_BYTES);
    struct batch batch = {0};
    bool has_ring = batch_open(&batch);

    KV_ASSERT(r->wire != NULL);
    if (clients == NULL || in == NULL || epoll < 0) {
        rival_die("out of memory");
    }
    if (r->shared) {
        r->clients = KV_MIN(r->clients, rival_endpoints_count(endpoints));
    }
    for (uint32_t i = 0; i < r->clients; i++) {
        uint32_t flight = (requests + i) / r->clients;
        struct rival_client *c = &clients[i];
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = c};

        c->rival = r;
        c->fd = rival_dial(rival_endpoint(endpoints, i));
        if (c->fd < 0) {
            rival_die("cannot connect");
        }
        epoll_ctl(epoll, EPOLL_CTL_ADD, c->fd, &event);
        r->wire->open(c);
        for (; c->flying < flight && goes_on(r, rival_now_ns()); c->flying++) {
            r->wire->request(c, rival_now_ns());
        }
        if (c->out_len > 0) {
            client_write(c);
        }
    }
    while (flying > 0) {
        int n = epoll_wait(epoll, events, 256, PATIENCE_MS);

        if (n == 0) {
            rival_die("no response for ten seconds");
        }
        for (int i = 0, step; i < n; i += step) {
            step = has_ring ? KV_MIN(n - i, (int)BATCH_OPS_MAX) : 1;
            if (step > 1) {
                clients_turn(&batch, &events[i], (uint32_t)step, in);
            } else {
                client_turn(events[i].data.ptr, in);
            }
        }
        flying = 0;
        for (uint32_t i = 0; i < r->clients; i++) {
            flying += clients[i].flying;
        }
    }
    for (uint32_t i = 0; i < r->clients; i++) {
        close(clients[i].fd);
    }
    batch_close(&batch);
}

void rival_print(const struct rival *r, uint64_t spent_ns)
{
    printf("%" PRIu64 " %.1f %.3f %.3f %.3f %.3f %" PRIu64, r->done,
           (double)r->done * 1e9 / (double)spent_ns,
           (double)hist_quantile(&r->hist, 0.5) / 1e6,
           (double)hist_quantile(&r->hist, 0.99) / 1e6,
           (double)hist_quantile(&r->hist, 0.999) / 1e6, (double)r->hist.max / 1e6,
           r->failed);
}

static uint32_t number(const char *text, uint32_t most)
{
    unsigned long value = strtoul(text, NULL, 10);

    if (value > most) {
        rival_die("a number is out of range");
    }
    return (uint32_t)value;
}

/* Seconds, also a part of one. */
static uint64_t milliseconds(const char *text)
{
    char *end;
    double seconds = strtod(text, &end);

    if (*end != '\0' || !(seconds >= 0 && seconds <= 86400)) {
        rival_die("a duration must be 0 to 86400 seconds");
    }
    return (uint64_t)(seconds * 1000);
}

static const char *options_read(struct rival *r, int argc, char **argv, bool *out_gap,
                                uint64_t *out_warmup_ms, uint64_t *out_ms)
{
    const char *endpoints = NULL;
    int option;

    while ((option = getopt(argc, argv, "e:m:c:f:t:w:v:k:sW:p:r:ST:l:R:")) != -1) {
        switch (option) {
        case 'e':
            endpoints = optarg;
            break;
        case 'm':
            r->filled = strcmp(optarg, "fill") == 0;
            r->put = strcmp(optarg, "get") != 0;
            *out_gap = strcmp(optarg, "gap") == 0;
            break;
        case 'c':
            r->clients = KV_MAX(number(optarg, RIVAL_CLIENTS_MAX), 1u);
            break;
        case 'f':
            r->flight = KV_MAX(number(optarg, RIVAL_FLIGHT_MAX), 1u);
            break;
        case 't':
            *out_ms = milliseconds(optarg);
            break;
        case 'w':
            *out_warmup_ms = milliseconds(optarg);
            break;
        case 'v':
            r->value_bytes = number(optarg, RIVAL_VALUE_MAX);
            break;
        case 'k':
            r->keys = KV_MAX(number(optarg, 1000000000), 1u);
            break;
        case 's':
            r->shared = true;
            break;
        case 'W':
            r->workload = optarg;
            break;
        case 'p':
            r->prefix = optarg;
            break;
        case 'S':
            r->has_sessions = true;
            break;
        case 'T':
            r->tls_dir = optarg;
            break;
        case 'l':
            r->lease_s = number(optarg, 86400);
            break;
        case 'R':
            r->rate = number(optarg, 1000000);
            break;
        case 'r':
            prng_init(&r->prng, number(optarg, UINT32_MAX));
            break;
        default:
            rival_die("for usage, see the comment at the top of tests/bench/rival.c");
        }
    }
    return endpoints;
}

static const struct rival_wire *wire_find(const char *name)
{
    static const struct rival_wire *const wires[] = {
        &rival_etcd, &rival_redis, &rival_kvd, &rival_etcd_http, &rival_kvd_http};

    for (size_t i = 0; i < KV_ARRAY_COUNT(wires); i++) {
        if (strcmp(wires[i]->name, name) == 0) {
            return wires[i];
        }
    }
    rival_die("missing system; usage: kvrival etcd|redis|kvd -e 127.0.0.1:PORT,...");
}

int main(int argc, char **argv)
{
    uint8_t *value;
    static struct rival r = {.put = true,
                             .clients = 64,
                             .flight = 1,
                             .value_bytes = 256,
                             .keys = 100000,
                             .prefix = "bench/"};
    uint64_t warmup_ms = 1000, ms = 10000, begin, spent;
    const char *endpoints;
    bool gap = false;

    r.wire = wire_find(argc < 2 ? "" : argv[1]);
    prng_init(&r.prng, 1);
    endpoints = options_read(&r, argc - 1, argv + 1, &gap, &warmup_ms, &ms);
    if (endpoints == NULL) {
        rival_die("missing endpoints; pass -e 127.0.0.1:PORT,...");
    }
    value = kv_mem_zalloc(r.value_bytes + 1);
    if (value == NULL) {
        rival_die("out of memory");
    }
    for (uint32_t i = 0; i < r.value_bytes; i++) {
        value[i] = (uint8_t)prng_below(&r.prng, 256);
    }
    r.value = value;
    if (r.workload != NULL) {
        return rival_work_run(&r, endpoints, warmup_ms, ms);
    }
    if (r.has_sessions || r.tls_dir != NULL || r.rate != 0) {
        rival_die("-R, -S and -T need -W");
    }
    if (r.shared && r.wire != &rival_etcd) {
        rival_die("-s needs etcd or -W");
    }
    if (gap) {
        return rival_gap(&r, endpoints, ms / 1000);
    }
    if (r.filled) {
        r.clients = 64;
        r.flight = FILL_FLIGHT;
        warmup_ms = 0;
    }
    begin = rival_now_ns();
    r.count_ns = begin + warmup_ms * 1000000;
    r.end_ns = r.count_ns + ms * 1000000;
    run(&r, endpoints);
    spent = r.filled ? rival_now_ns() - begin : r.end_ns - r.count_ns;
    rival_print(&r, spent);
    printf("\n");
    return r.done > 0 && r.failed == 0 ? 0 : 1;
}
