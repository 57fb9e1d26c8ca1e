/* tests/bench/rival_etcd.c - etcd's gRPC over HTTP/2: KV/Put and KV/Range.
 *
 * nghttp2 does the frames and the header compression. A request is one stream: headers,
 * then one gRPC message (a byte 0, the length, a protobuf message). It is answered by
 * headers, a message, and trailers with grpc-status. Gets are linearizable, as is
 * etcd's default; the answer must hold the key. rival_work_etcd.c makes other calls
 * with rival_grpc_start().
 */
#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <string.h>

#include "common/base/arena.h"
#include "common/base/bytes.h"
#include "tests/bench/rival.h"

enum {
    WINDOW = 1 << 24, /* Of a stream and of the connection: never in the way. */
    BODY_EXTRA = RIVAL_GRPC_HEAD + 64, /* Of a request, beyond its value. */
};

/* One request under way. */
struct etcd_stream {
    struct etcd_stream *next;  /* In the list of free ones. */
    struct etcd_stream *older; /* In the list of all. */
    uint64_t begun_ns;
    struct rival_call call;
    uint8_t body[];
};

struct etcd {
    nghttp2_session *session;
    struct etcd_stream *free;
    struct etcd_stream *newest;
};

static void check(int rc)
{
    if (rc < 0) {
        rival_die(nghttp2_strerror(rc));
    }
}

/* ---- the answer ---- */

static int on_header(nghttp2_session *session, const nghttp2_frame *frame,
                     const uint8_t *name, size_t name_len, const uint8_t *value,
                     size_t value_len, uint8_t flags, void *ctx)
{
    struct rival_call *s =
        nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);

    (void)flags, (void)ctx;
    if (s != NULL && name_len == 11 && memcmp(name, "grpc-status", 11) == 0) {
        s->status_ok = value_len == 1 && value[0] == '0';
    }
    return 0;
}

/* Buffers response bytes, and delivers the messages that they complete. */
static void messages_take(struct rival_call *s, const uint8_t *data, size_t len)
{
    if (s->in_cap - s->in_len < len) {
        s->in_cap = 2 * s->in_cap + len;
        s->in = kv_mem_realloc(s->in, s->in_cap);
        if (s->in == NULL) {
            rival_die("out of memory");
        }
    }
    memcpy(s->in + s->in_len, data, len);
    s->in_len += len;
    while (s->in_len >= RIVAL_GRPC_HEAD) {
        size_t whole = RIVAL_GRPC_HEAD + (size_t)kv_get_u32be(s->in + 1);

        if (s->in_len < whole) {
            return;
        }
        s->on_message(s, s->in + RIVAL_GRPC_HEAD, whole - RIVAL_GRPC_HEAD);
        s->in_len -= whole;
        memmove(s->in, s->in + whole, s->in_len);
    }
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id,
                   const uint8_t *data, size_t len, void *ctx)
{
    struct rival_call *s = nghttp2_session_get_stream_user_data(session, id);

    (void)flags, (void)ctx;
    if (s == NULL) {
        return 0;
    }
    s->got += len;
    if (s->on_message != NULL && len > 0) {
        messages_take(s, data, len);
    }
    return 0;
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t error,
                           void *ctx)
{
    struct rival_call *s = nghttp2_session_get_stream_user_data(session, id);

    if (s != NULL) {
        s->on_close(ctx, s, error == 0 && s->status_ok);
    }
    return 0;
}

static void request_on_close(struct rival_client *c, struct rival_call *call, bool good)
{
    struct etcd *w = c->wire;
    struct etcd_stream *s = call->ctx;
    /* A get that found its key brings the value along. */
    size_t least = RIVAL_GRPC_HEAD + (c->rival->put ? 0 : c->rival->value_bytes);

    s->next = w->free;
    w->free = s;
    rival_done(c, s->begun_ns, good && call->got >= least);
}

/* ---- the request ---- */

static ssize_t on_body(nghttp2_session *session, int32_t id, uint8_t *buf, size_t room,
                       uint32_t *flags, nghttp2_data_source *source, void *ctx)
{
    struct rival_call *s = source->ptr;
    size_t part = KV_MIN(room, s->body_len - s->body_at);

    (void)session, (void)id, (void)ctx;
    if (part == 0) {
        return NGHTTP2_ERR_DEFERRED; /* The stream stays open. */
    }
    memcpy(buf, s->body + s->body_at, part);
    s->body_at += part;
    if (s->body_at == s->body_len && !s->stays_open) {
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    }
    return (ssize_t)part;
}

static uint8_t *varint_put(uint8_t *at, uint64_t number)
{
    for (; number > 0x7f; number >>= 7) {
        *at++ = (uint8_t)(number | 0x80);
    }
    *at++ = (uint8_t)number;
    return at;
}

uint8_t *rival_proto_number(uint8_t *at, uint8_t field, uint64_t number)
{
    *at++ = (uint8_t)(field << 3);
    return varint_put(at, number);
}

uint8_t *rival_proto_bytes(uint8_t *at, uint8_t field, const void *data, size_t len)
{
    *at++ = (uint8_t)(field << 3 | 2);
    at = varint_put(at, len);
    memcpy(at, data, len);
    return at + len;
}

static void body_make(struct rival *r, struct etcd_stream *s)
{
    char key[RIVAL_KEY_BYTES];
    size_t len = rival_key(r, key);
    uint8_t *at = rival_proto_bytes(s->body + RIVAL_GRPC_HEAD, 1, key, len);

    if (r->put) {
        at = rival_proto_bytes(at, 2, r->value, r->value_bytes);
    }
    s->call.body_len = (size_t)(at - s->body);
}

#define HEADER(name, value)                                                        \
    {                                                                              \
        (uint8_t *)(uintptr_t)(name), (uint8_t *)(uintptr_t)(value), strlen(name), \
            strlen(value),                                                         \
            NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE           \
    }

static void body_frame(struct rival_call *call)
{
    call->body[0] = 0; /* Not compressed. */
    kv_put_u32be(call->body + 1, (uint32_t)(call->body_len - RIVAL_GRPC_HEAD));
    call->body_at = 0;
}

void rival_grpc_start(struct rival_client *c, const char *path, struct rival_call *call)
{
    const char *scheme = c->tls != NULL ? "https" : "http";
    nghttp2_nv headers[7] = {
        HEADER(":method", "POST"),
        HEADER(":scheme", scheme),
        HEADER(":path", path),
        HEADER(":authority", "localhost"),
        HEADER("content-type", "application/grpc"),
        HEADER("te", "trailers"),
    };
    size_t count = KV_ARRAY_COUNT(headers) - 1;
    char timeout[16];
    nghttp2_data_provider body = {.source.ptr = call, .read_callback = on_body};
    struct etcd *w = c->wire;

    if (call->timeout_ms != 0) {
        (void)snprintf(timeout, sizeof timeout, "%um", (unsigned)call->timeout_ms);
        headers[count] = (nghttp2_nv)HEADER("grpc-timeout", timeout);
        headers[count].flags = NGHTTP2_NV_FLAG_NO_COPY_NAME; /* The value is local. */
        count++;
    }
    body_frame(call);
    call->got = 0;
    call->in_len = 0;
    call->status_ok = false;
    call->stream =
        nghttp2_submit_request(w->session, NULL, headers, count, &body, call);
    check(call->stream);
}

void rival_grpc_continue(struct rival_client *c, struct rival_call *call)
{
    struct etcd *w = c->wire;
    int rc;

    body_frame(call);
    rc = nghttp2_session_resume_data(w->session, call->stream);
    /* After a full flow-control window, nghttp2 may not have suspended the stream. */
    check(rc == NGHTTP2_ERR_INVALID_ARGUMENT ? 0 : rc);
}

void rival_grpc_flush(struct rival_client *c)
{
    struct etcd *w = c->wire;
    const uint8_t *data;
    ssize_t n;

    while ((n = nghttp2_session_mem_send(w->session, &data)) > 0) {
        memcpy(rival_out(c, (size_t)n), data, (size_t)n);
    }
    check((int)n);
}

static void etcd_request(struct rival_client *c, uint64_t begun_ns)
{
    struct etcd *w = c->wire;
    struct etcd_stream *s = w->free;

    if (s == NULL) {
        s = kv_mem_zalloc(sizeof *s + BODY_EXTRA + c->rival->value_bytes);
        if (s == NULL) {
            rival_die("out of memory");
        }
        s->call = (struct rival_call){
            .body = s->body, .on_close = request_on_close, .ctx = s};
        s->older = w->newest;
        w->newest = s;
    } else {
        w->free = s->next;
    }
    s->begun_ns = begun_ns;
    body_make(c->rival, s);
    rival_grpc_start(
        c, c->rival->put ? "/etcdserverpb.KV/Put" : "/etcdserverpb.KV/Range", &s->call);
    if (!c->rival->in_take) {
        rival_grpc_flush(c);
    }
}

static void etcd_open(struct rival_client *c)
{
    static const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, WINDOW},
        {NGHTTP2_SETTINGS_ENABLE_PUSH, 0}};
    struct etcd *w = kv_mem_zalloc(sizeof *w);
    nghttp2_session_callbacks *calls = NULL;

    if (w == NULL || nghttp2_session_callbacks_new(&calls) != 0) {
        rival_die("out of memory");
    }
    nghttp2_session_callbacks_set_on_header_callback(calls, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(calls, on_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(calls, on_stream_close);
    check(nghttp2_session_client_new(&w->session, calls, c));
    nghttp2_session_callbacks_del(calls);
    check(nghttp2_submit_settings(w->session, NGHTTP2_FLAG_NONE, settings,
                                  KV_ARRAY_COUNT(settings)));
    check(nghttp2_session_set_local_window_size(w->session, NGHTTP2_FLAG_NONE, 0,
                                                WINDOW));
    c->wire = w;
}

static void etcd_take(struct rival_client *c, const uint8_t *data, size_t len)
{
    struct etcd *w = c->wire;
    ssize_t n;

    c->rival->in_take = true;
    n = nghttp2_session_mem_recv(w->session, data, len);
    c->rival->in_take = false;
    check((int)n);
    rival_grpc_flush(c);
}

static void etcd_close(struct rival_client *c)
{
    struct etcd *w = c->wire;

    nghttp2_session_del(w->session);
    for (struct etcd_stream *s = w->newest, *older; s != NULL; s = older) {
        older = s->older;
        kv_mem_free(s);
    }
    kv_mem_free(w);
}

const struct rival_wire rival_etcd = {"etcd", etcd_open, etcd_request, etcd_take,
                                      etcd_close};
