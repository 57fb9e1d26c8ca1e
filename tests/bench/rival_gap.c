/* tests/bench/rival_gap.c - kvrival -m gap: how long no client could write.
 *
 * Each writer has one put under way. Where a put fails, or is not answered in time, or
 * the connection ends, the writer goes on at the next endpoint: what a put that was
 * lost with a leader costs is not counted against the servers beyond that patience.
 * It differs from writer to writer, so that they do not all ask again at once.
 */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/check.h"
#include "tests/bench/rival.h"

enum {
    NS_PER_MS = 1000 * 1000,
    IN_BYTES = 64 * 1024,
    PATIENCE_MS = 50,     /* Of the first writer, */
    PATIENCE_STEP_MS = 5, /* and so much more of each next one, */
    PATIENCE_STEPS = 16,  /* counted round. */
    PAUSE_MS = 5,         /* Behind a failure. */
};

struct gap_writer {
    struct rival_client client; /* fd -1: not connected. */
    uint32_t endpoint;          /* Counted up. */
    uint64_t begun_ns;          /* The put under way. */
    uint64_t next_ns;           /* Nothing begins before. */
    uint64_t patience_ns;
    uint64_t *last_ns, *gap_ns; /* Of all writers: last success, longest gap. */
    bool failed;
};

static void writer_on_done(struct rival_client *c, bool good)
{
    struct gap_writer *w = (struct gap_writer *)c;
    uint64_t now = rival_now_ns();

    if (!good) {
        w->failed = true;
        return;
    }
    if (*w->last_ns != 0) {
        *w->gap_ns = KV_MAX(*w->gap_ns, now - *w->last_ns);
    }
    *w->last_ns = now;
    c->rival->done++;
}

/* Goes on at the next endpoint, a little later. */
static void writer_leave(struct gap_writer *w, uint64_t now)
{
    struct rival_client *c = &w->client;

    if (c->fd >= 0) {
        close(c->fd);
        c->rival->wire->close(c);
        c->rival->failed++;
    }
    c->fd = -1;
    c->out_len = 0;
    c->flying = 0;
    w->failed = false;
    w->endpoint++;
    w->next_ns = now + (uint64_t)PAUSE_MS * NS_PER_MS;
}

static void writer_read(struct gap_writer *w, uint8_t *in)
{
    struct rival_client *c = &w->client;
    ssize_t n = c->fd < 0 ? 0 : read(c->fd, in, IN_BYTES);

    if (n > 0) {
        c->rival->wire->take(c, in, (size_t)n);
    } else if (c->fd >= 0 && (n == 0 || errno != EAGAIN)) {
        w->failed = true;
    }
}

static void writer_step(struct gap_writer *w, const char *endpoints, int epoll)
{
    struct rival_client *c = &w->client;
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = w};
    uint64_t now = rival_now_ns();
    ssize_t n;

    if (w->failed || (c->flying > 0 && now - w->begun_ns > w->patience_ns)) {
        writer_leave(w, now);
    }
    if (now < w->next_ns) {
        return;
    }
    if (c->fd < 0) {
        c->fd = rival_dial(rival_endpoint(endpoints, w->endpoint));
        if (c->fd < 0) {
            writer_leave(w, now);
            return;
        }
        epoll_ctl(epoll, EPOLL_CTL_ADD, c->fd, &event);
        c->rival->wire->open(c);
    }
    if (c->flying == 0) {
        w->begun_ns = now;
        c->flying = 1;
        c->rival->wire->request(c, now);
    }
    if (c->out_len > 0) {
        n = write(c->fd, c->out, c->out_len);
        /* A request is far smaller than a socket's buffer: all of it, or an error. */
        w->failed = w->failed || n != (ssize_t)c->out_len;
        c->out_len = 0;
    }
}

int rival_gap(struct rival *r, const char *endpoints, uint64_t seconds)
{
    const struct sigaction ignore = {.sa_handler = SIG_IGN};
    struct gap_writer *writers = kv_mem_zalloc(r->clients * sizeof *writers);
    uint8_t *in = kv_mem_zalloc(IN_BYTES);
    struct epoll_event events[64];
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    uint64_t last_ns = 0, gap_ns = 0;
    uint64_t end_ns = rival_now_ns() + seconds * 1000 * NS_PER_MS;

    if (writers == NULL || in == NULL || epoll < 0) {
        rival_die("out of memory");
    }
    sigaction(SIGPIPE, &ignore, NULL);
    r->on_done = writer_on_done;
    for (uint32_t i = 0; i < r->clients; i++) {
        writers[i] = (struct gap_writer){
            .client = {.rival = r, .fd = -1},
            .endpoint = i,
            .patience_ns =
                (PATIENCE_MS + (uint64_t)PATIENCE_STEP_MS * (i % PATIENCE_STEPS)) *
                NS_PER_MS,
            .last_ns = &last_ns,
            .gap_ns = &gap_ns,
        };
    }
    while (rival_now_ns() < end_ns) {
        for (uint32_t i = 0; i < r->clients; i++) {
            writer_step(&writers[i], endpoints, epoll);
        }
        for (int i = 0, n = epoll_wait(epoll, events, 64, 1); i < n; i++) {
            writer_read(events[i].data.ptr, in);
        }
    }
    if (last_ns != 0) {
        gap_ns = KV_MAX(gap_ns, end_ns > last_ns ? end_ns - last_ns : 0);
    }
    printf("writes=%" PRIu64 " failed=%" PRIu64 " rate=%.0f gap_ms=%" PRIu64 "\n",
           r->done, r->failed, (double)r->done / (double)seconds, gap_ns / NS_PER_MS);
    return r->done > 0 ? 0 : 1;
}
