/* tests/bench/bare.c - a crowd of bare clients: handshake, hello, one get. */
#include "tests/bench/bare.h"

#include <stdio.h>
#include <stdlib.h>

#include "raft/base/err.h"
#include "rpc/address.h"
#include "rpc/reply.h"
#include "rpc/request.h"

enum {
    BYTES_MAX = 32 * 1024,
};

enum phase {
    SHAKING,
    GREETING,
    GETTING,
    ENDED,
};

struct bare {
    struct bare_crowd *crowd;
    enum phase phase;
    uv_tcp_t tcp;
    uv_connect_t connect;
    struct buf in; /* Of the handshake. */
    struct records records;
};

struct bare_crowd {
    struct url url;
    struct sockaddr_in to;
    struct kv_bytes key;
    struct bare_tls tls;
    struct rpc_decoder decoder;
    struct buf plain, out;
    uint8_t received[BYTES_MAX], opened[BYTES_MAX];
    uint32_t count, ended, failed;
    struct bare clients[];
};

/* why  NULL: he is in. */
static void end(struct bare *b, const char *why)
{
    if (b->phase == ENDED) {
        return;
    }
    b->phase = ENDED;
    b->crowd->ended++;
    (void)uv_read_stop((uv_stream_t *)&b->tcp);
    if (why != NULL && b->crowd->failed++ == 0) {
        fprintf(stderr, "kvstorm: a bare client: %s\n", why);
    }
}

/* So few bytes always find room. */
static void say(struct bare *b, const struct buf *out)
{
    uv_buf_t all = uv_buf_init((char *)out->data, (unsigned)out->len);

    if (uv_try_write((uv_stream_t *)&b->tcp, &all, 1) != (int)out->len) {
        end(b, "cannot write");
    }
}

static void ask(struct bare *b, enum phase phase)
{
    struct bare_crowd *c = b->crowd;
    struct rpc_request q;

    rpc_request_init(&q, phase == GREETING ? RPC_HELLO : RPC_KV_GET, phase);
    if (phase == GREETING) {
        q.options.user = kv_bytes_str(c->url.user);
        q.options.secret = kv_bytes_str(c->url.secret);
        q.options.has = RPC_OPT_BIT(RPC_OPT_user) | RPC_OPT_BIT(RPC_OPT_secret);
    } else {
        q.key = c->key;
    }
    b->phase = phase;
    buf_reset(&c->plain);
    rpc_request_encode(&c->plain, &q);
    KV_ASSERT(records_seal(&b->records, buf_bytes(&c->plain), &c->out) == 0);
    say(b, &c->out);
}

static int shake(struct bare *b, struct kv_bytes bytes)
{
    struct bare_crowd *c = b->crowd;

    buf_append_bytes(&b->in, bytes);
    return bare_tls_shake(&c->tls, buf_bytes(&b->in), &b->records, &c->out);
}

/* A record holds whole answers. */
static int hear(struct bare *b, struct kv_bytes bytes)
{
    struct bare_crowd *c = b->crowd;
    struct rpc_reply reply;
    size_t len;
    int rc = records_open(&b->records, &bytes, c->opened, BYTES_MAX, &len, &c->out);

    if (rc != 0 || len == 0) {
        return rc != 0 ? rc : KV_EAGAIN;
    }
    rc = rpc_reply_decode(&c->decoder, kv_bytes(c->opened, len),
                          b->phase == GREETING ? RPC_HELLO : RPC_KV_GET, &reply);
    return rc != 0 ? rc : reply.error;
}

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *out)
{
    const struct bare *b = handle->data;

    (void)suggested;
    *out = uv_buf_init((char *)b->crowd->received, BYTES_MAX);
}

static void on_read(uv_stream_t *stream, ssize_t count, const uv_buf_t *room)
{
    struct bare *b = stream->data;
    struct kv_bytes bytes = kv_bytes(room->base, count > 0 ? (size_t)count : 0);
    int rc;

    if (count < 0) {
        end(b, uv_strerror((int)count));
        return;
    }
    buf_reset(&b->crowd->out);
    rc = b->phase == SHAKING ? shake(b, bytes) : hear(b, bytes);
    if (rc == 0 && b->phase != GETTING) {
        ask(b, b->phase + 1);
    } else if (rc != KV_EAGAIN) {
        end(b, rc == 0 ? NULL : kv_err_name(rc));
    }
}

static void on_connect(uv_connect_t *request, int status)
{
    struct bare *b = request->handle->data;

    if (status == 0) {
        status = uv_read_start(request->handle, on_alloc, on_read);
    }
    if (status == 0) {
        say(b, &b->crowd->tls.hello);
    } else {
        end(b, uv_strerror(status));
    }
}

uint32_t bare_crowd_come(struct bare_crowd *c, uv_loop_t *loop, struct kv_bytes key)
{
    c->key = key;
    for (struct bare *b = c->clients; b < c->clients + c->count; b++) {
        int rc;

        b->crowd = c;
        buf_init(&b->in, BYTES_MAX);
        KV_ASSERT(uv_tcp_init(loop, &b->tcp) == 0);
        b->tcp.data = b;
        rc =
            uv_tcp_connect(&b->connect, &b->tcp, (struct sockaddr *)&c->to, on_connect);
        if (rc != 0) {
            end(b, uv_strerror(rc));
        }
    }
    while (c->ended < c->count) {
        (void)uv_run(loop, UV_RUN_ONCE);
    }
    return c->failed;
}

/* ---- life ---- */

struct bare_crowd *bare_crowd_new(const struct url *url, uint32_t count)
{
    struct bare_crowd *c = calloc(1, sizeof *c + count * sizeof c->clients[0]);
    char host[ADDRESS_HOST_BYTES];
    uint16_t port;

    KV_ASSERT(c != NULL && rpc_decoder_init(&c->decoder) == 0);
    if (url->scheme != URL_TLS || address_parse(url->hosts, host, &port) != NULL ||
        uv_ip4_addr(host, port, &c->to) != 0) {
        fprintf(stderr, "kvstorm: --bare needs kvds://USER:SECRET@N.N.N.N:PORT\n");
        exit(2);
    }
    c->url = *url;
    c->count = count;
    bare_tls_init(&c->tls);
    buf_init(&c->plain, BYTES_MAX);
    buf_init(&c->out, BYTES_MAX);
    return c;
}

void bare_crowd_free(struct bare_crowd *c, uv_loop_t *loop)
{
    for (struct bare *b = c->clients; b < c->clients + c->count; b++) {
        uv_close((uv_handle_t *)&b->tcp, NULL);
        buf_close(&b->in);
        records_close(&b->records);
    }
    (void)uv_run(loop, UV_RUN_DEFAULT);
    bare_tls_close(&c->tls);
    rpc_decoder_close(&c->decoder);
    buf_close(&c->plain);
    buf_close(&c->out);
    free(c);
}
