/* client/client.c - the client handle: options, life and death, looking in. */
#include "client/client.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/auth.h"
#include "client/fill.h"
#include "client/share.h"
#include "common/io/std_streams.h"
#include "rpc/slot.h"

enum {
    CLIENT_MAGIC = 0x6b76636c,
    DEADLINE_MS_DEFAULT = 5000,
    CONNECT_MS_DEFAULT = 1000,
    RESULTS_BYTES_MAX = 16 * 1024 * 1024, /* Lists of one result. */
};

/* ---- options ---- */

void kv_options_init_sized(struct kv_options *options, size_t size)
{
    memset(options, 0, size);
    options->size = size;
    options->deadline_ms = DEADLINE_MS_DEFAULT;
    options->connect_ms = CONNECT_MS_DEFAULT;
    options->retries = KV_RETRIES_UNLIMITED;
}

void(kv_options_init)(struct kv_options *options)
{
    kv_options_init_sized(options, offsetof(struct kv_options, user));
}

/* Makes a connection for each endpoint of the list. Returns 0, KV_EINVAL, KV_ENOMEM. */
static int endpoints_parse(struct kv_client *c, const struct url *url)
{
    struct kv_bytes list = url->hosts;
    struct kv_bytes item;
    char host[ADDRESS_HOST_BYTES];
    uint16_t port;

    while (address_next(&list, &item)) {
        const char *wrong = c->conns_count == CLIENT_ENDPOINTS_MAX
                                ? "exceeds the limit of 32 endpoints"
                                : address_parse(item, host, &port);
        struct kv_conn *conn;

        if (wrong != NULL && url->scheme == URL_TLS) {
            /* It may be a secret whose @ is missing. */
            kv_client_log(c, KV_LOG_WARN, "host %u of the URL %s", c->conns_count + 1,
                          wrong);
            return KV_EINVAL;
        }
        if (wrong != NULL) {
            kv_client_log(c, KV_LOG_WARN, "%.*s: %s", (int)KV_MIN(item.len, 255u),
                          (const char *)item.data, wrong);
            return KV_EINVAL;
        }
        conn = kv_client_conn(c, host, port);
        if (conn == NULL) {
            return KV_ENOMEM;
        }
        conn->is_endpoint = true;
    }
    c->endpoints_count = c->conns_count;
    return c->endpoints_count == 0 ? KV_EINVAL : 0;
}

/* Takes the nodes, and how to get in there. Returns 0, KV_EINVAL, KV_ENOMEM. */
static int url_take(struct kv_client *c)
{
    const char *text = c->options.endpoints == NULL ? "" : c->options.endpoints;
    struct url url;
    const char *wrong = url_parse(kv_bytes_str(text), &url);
    int rc;

    if (wrong != NULL) {
        kv_client_log(c, KV_LOG_WARN, "the URL %s", wrong);
        return KV_EINVAL;
    }
    rc = endpoints_parse(c, &url);
    if (rc == 0) {
        rc = kv_auth_init(c, &url);
    }
    url_wipe(&url);
    /* The caller's texts need not live on. */
    c->options.endpoints = NULL;
    c->options.user = NULL;
    c->options.secret = NULL;
    c->options.tls_dir = NULL;
    return rc;
}

/* ---- life ---- */

/* Gives back all memory; handles have closed or never were. */
static void client_destroy(struct kv_client *c)
{
    void (*on_closed)(void *ctx) = c->on_closed;
    void *ctx = c->on_closed_ctx;

    KV_ASSERT(c->handles == 0 && c->heap_count == 0);
    for (uint32_t i = 0; i < c->conns_count; i++) {
        kv_conn_free(c->conns[i]);
    }
    kv_route_unhold(c->route.held);
    kv_auth_close(c);
    arena_close(&c->results);
    kv_mem_free(c->heap);
    kv_mem_free(c->fills);
    kv_mem_free(c->session.slot_attempts);
    c->magic = 0;
    kv_mem_free(c);
    if (on_closed != NULL) {
        on_closed(ctx);
    }
}

/* Makes the private loop. Returns 0, KV_ENOMEM, KV_EIO. */
static int loop_make(struct kv_client *c)
{
    c->own_loop = kv_mem_zalloc(sizeof *c->own_loop);
    if (c->own_loop == NULL) {
        return KV_ENOMEM;
    }
    if (uv_loop_init(c->own_loop) != 0) {
        kv_mem_free(c->own_loop);
        c->own_loop = NULL;
        return KV_EIO;
    }
    c->loop = c->own_loop;
    return 0;
}

static void loop_free(uv_loop_t *loop)
{
    int rc = uv_loop_close(loop);

    KV_ASSERT(rc == 0);
    kv_mem_free(loop);
}

/* Copies the options that the caller's struct has. */
static int options_take(struct kv_client *c, const struct kv_options *options)
{
    if (options == NULL || options->size < offsetof(struct kv_options, log_ctx) ||
        options->size > sizeof *options) {
        return KV_EINVAL;
    }
    kv_options_init(&c->options);
    memcpy(&c->options, options, options->size);
    if (c->options.deadline_ms == 0) {
        c->options.deadline_ms = DEADLINE_MS_DEFAULT;
    }
    if (c->options.connect_ms == 0) {
        c->options.connect_ms = CONNECT_MS_DEFAULT;
    }
    /* A program that keeps the default has said nothing about the network's speed. A
     * longer limit would keep a call at a load balancer's silent node. */
    if (c->options.connect_ms == CONNECT_MS_DEFAULT) {
        c->slow_connect_ms = c->options.deadline_ms / 3;
    }
    if (c->options.deadline_ms > KV_OPTION_MS_MAX ||
        c->options.connect_ms > KV_OPTION_MS_MAX ||
        c->options.retries < KV_RETRIES_UNLIMITED ||
        (uint32_t)c->options.sessions > KV_SESSIONS_OFF ||
        (uint32_t)c->options.jitter > KV_JITTER_NONE ||
        (c->options.hedge_ms > KV_OPTION_MS_MAX &&
         c->options.hedge_ms != KV_HEDGE_AUTO) ||
        (uint32_t)c->options.level > KV_LEVEL_STALE ||
        c->options.max_age_ms > KV_OPTION_MS_MAX || c->options.r > KV_QUORUM_MAX ||
        (c->options.r != 0 && c->options.level != KV_LEVEL_QUORUM)) {
        return KV_EINVAL;
    }
    if (c->options.beside != NULL &&
        (c->options.loop == NULL || c->options.beside->state == CLIENT_ENDING ||
         c->options.beside->loop != c->options.loop ||
         c->options.beside->pid != c->pid)) {
        return KV_EINVAL;
    }
    return 0;
}

/* Everything but the loop's handles. */
static int client_init(struct kv_client *c, const struct kv_options *options)
{
    uint64_t seed;
    int rc;

    c->magic = CLIENT_MAGIC;
    c->pid = getpid();
    arena_init(&c->results, 16 * 1024, RESULTS_BYTES_MAX);
    rc = options_take(c, options);
    if (rc == 0) {
        rc = kv_session_init(c);
    }
    if (rc == 0) {
        rc = url_take(c);
    }
    if (rc != 0) {
        return rc;
    }
    c->loop = c->options.loop;
    seed = c->options.seed != 0 ? c->options.seed : uv_hrtime() ^ (uintptr_t)c;
    prng_init(&c->prng, seed);
    if (c->options.routing == KV_ROUTE_LEADER) {
        c->cursor = (uint32_t)prng_below(&c->prng, c->endpoints_count);
    }
    return 0;
}

int kv_new(const struct kv_options *options, struct kv_client **out_client)
{
    struct kv_client *c = kv_mem_zalloc(sizeof *c);
    struct kv_io *io = NULL;
    int rc;

    if (c == NULL) {
        return KV_ENOMEM;
    }
    rc = client_init(c, options);
    if (rc == 0 && !std_streams_hold()) {
        rc = KV_EIO;
    }
    if (rc == 0 && c->loop == NULL) {
        rc = loop_make(c);
    }
    if (rc == 0) {
        io = c->options.beside != NULL ? c->options.beside->io : kv_io_new();
        rc = io == NULL ? KV_ENOMEM : 0;
    }
    if (rc == 0 && uv_timer_init(c->loop, &c->timer) != 0) {
        rc = KV_EIO; /* Cannot happen with today's libuv. */
    }
    if (rc != 0) {
        uv_loop_t *own_loop = c->own_loop;

        if (io != NULL && io->clients_count == 0) {
            kv_io_free(io);
        }
        client_destroy(c);
        if (own_loop != NULL) {
            loop_free(own_loop);
        }
        return rc;
    }
    kv_io_join(io, c);
    if (c->options.beside != NULL) {
        kv_share_pair(c, c->options.beside);
    }
    c->options.beside = NULL; /* It may end before this one. */
    c->timer.data = c;
    c->handles++;
    *out_client = c;
    return 0;
}

struct kv_conn *kv_client_new_internal(const struct kv_conn *like)
{
    const struct kv_client *from = like->client;
    struct kv_client *c = kv_mem_zalloc(sizeof *c);
    struct kv_conn *conn;

    if (c == NULL) {
        return NULL;
    }
    conn = kv_client_conn(c, like->host, (uint32_t)strtoul(like->port, NULL, 10));
    if (conn == NULL) {
        kv_mem_free(c);
        return NULL;
    }
    conn->is_endpoint = like->is_endpoint;
    c->magic = CLIENT_MAGIC;
    c->pid = from->pid;
    c->loop = from->loop;
    c->options.routing = from->options.routing;
    c->options.connect_ms = from->options.connect_ms;
    c->prng = from->prng;
    arena_init(&c->results, 16 * 1024, RESULTS_BYTES_MAX);
    kv_auth_copy(c, from);
    kv_io_join(from->io, c);
    (void)uv_timer_init(c->loop, &c->timer);
    c->timer.data = c;
    c->handles++;
    return conn;
}

int kv_open(const char *endpoints, struct kv_client **out_client)
{
    struct kv_options options;

    kv_options_init(&options);
    options.endpoints = endpoints;
    return kv_new(&options, out_client);
}

/* ---- death ---- */

static void on_handle_closed(uv_handle_t *handle)
{
    kv_client_unhold(handle->data);
}

void kv_client_unhold(struct kv_client *c)
{
    KV_ASSERT(c->handles > 0);
    c->handles--;
    if (c->handles == 0) {
        KV_ASSERT(c->state == CLIENT_ENDING);
        client_destroy(c);
    }
}

void kv_client_end(struct kv_client *c)
{
    KV_ASSERT(c->state != CLIENT_ENDING && c->heap_count == 0);
    kv_fill_end_all(c);
    c->state = CLIENT_ENDING;
    for (uint32_t i = 0; i < c->conns_count; i++) {
        kv_conn_end(c->conns[i]);
    }
    uv_close((uv_handle_t *)&c->timer, on_handle_closed);
    kv_io_leave(c);
    if (c->has_watch_timer) {
        uv_close((uv_handle_t *)&c->watch_timer, on_handle_closed);
    }
}

void kv_client_settle(struct kv_client *c)
{
    if (c->state == CLIENT_CLOSING && !c->is_freeing && c->calls_count == 0) {
        c->is_freeing = true; /* Callbacks may call kv_free(). */
        kv_call_end_all(c, true);
        kv_watch_end_all(c);
        kv_client_end(c);
    }
}

/* Runs the private loop until nothing is left of the client. */
static void own_loop_finish(uv_loop_t *loop)
{
    (void)uv_run(loop, UV_RUN_DEFAULT);
    loop_free(loop);
}

void kv_close(struct kv_client *c, void (*on_closed)(void *ctx), void *ctx)
{
    uv_loop_t *own_loop;

    KV_ASSERT(c->magic == CLIENT_MAGIC);
    if (c->state != CLIENT_OPEN || !kv_fork_prepare_close(c)) {
        return;
    }
    own_loop = c->own_loop;
    c->state = CLIENT_CLOSING;
    c->on_closed = on_closed;
    c->on_closed_ctx = ctx;
    kv_client_settle(c);
    if (own_loop != NULL) {
        own_loop_finish(own_loop);
    }
}

void kv_free(struct kv_client *c)
{
    uv_loop_t *own_loop;

    if (c == NULL) {
        return;
    }
    KV_ASSERT(c->magic == CLIENT_MAGIC);
    if (c->is_freeing || c->state == CLIENT_ENDING) {
        return; /* A callback asks once more. */
    }
    if (!kv_fork_prepare_close(c)) {
        return;
    }
    own_loop = c->own_loop;
    c->is_freeing = true;
    c->state = CLIENT_CLOSING;
    kv_call_end_all(c, false);
    kv_watch_end_all(c);
    kv_client_end(c);
    if (own_loop != NULL) {
        own_loop_finish(own_loop);
    }
}

/* ---- connections ---- */

struct kv_conn *kv_client_conn(struct kv_client *c, const char *host, uint32_t port)
{
    struct kv_conn *unused = NULL;
    struct kv_conn *conn;
    char port_text[8];

    (void)snprintf(port_text, sizeof port_text, "%u", port);
    for (uint32_t i = 0; i < c->conns_count; i++) {
        conn = c->conns[i];
        if (strcmp(conn->host, host) == 0 && strcmp(conn->port, port_text) == 0) {
            conn->is_retired = false;
            return conn;
        }
        if (conn->is_retired && conn->state == CONN_IDLE && conn->calls_count == 0 &&
            !conn->gai_busy && !conn->is_spare && conn->spare == NULL) {
            unused = conn;
        }
    }
    if (c->conns_count < CLIENT_CONNS_MAX) {
        conn = kv_conn_new(c, c->conns_count, host, port);
        if (conn != NULL) {
            c->conns[c->conns_count++] = conn;
        }
        return conn;
    }
    if (unused != NULL) {
        kv_conn_name(unused, host, port);
    }
    return unused;
}

/* ---- looking in ---- */

uint64_t kv_client_now(const struct kv_client *c)
{
    (void)c;
    return uv_hrtime() / 1000000;
}

uint64_t kv_client_now_us(void)
{
    return uv_hrtime() / 1000;
}

void kv_client_log(const struct kv_client *c, enum kv_log_level level,
                   const char *format, ...)
{
    char line[CLIENT_TEXT_MAX];
    va_list args;

    if (c->options.log == NULL) {
        return;
    }
    va_start(args, format);
    (void)vsnprintf(line, sizeof line, format, args);
    va_end(args);
    c->options.log(c->options.log_ctx, level, line);
}

const char *kv_last_error(const struct kv_client *c)
{
    return c->last_error;
}

size_t kv_calls_count(const struct kv_client *c)
{
    return c->calls_count;
}

uint64_t kv_map_epoch(const struct kv_client *c)
{
    return c->route.map != NULL ? c->route.map->epoch : 0;
}

uint32_t kv_slot(struct kv_view key)
{
    return slot_of(kv_bytes(key.data, key.len));
}
