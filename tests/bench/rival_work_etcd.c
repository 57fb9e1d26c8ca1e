/* tests/bench/rival_work_etcd.c - the operations of rival_work.h, in etcd's gRPC API.
 *
 * Locks use etcd's lock service, with one lease per worker. The field numbers are those
 * of etcd's rpc.proto, kv.proto and v3lock.proto. Requests of one loop iteration are
 * written together, as libkv writes them. */
#include <errno.h>
#include <string.h>

#include "common/base/arena.h"
#include "tests/bench/rival_work.h"

enum {
    IN_BYTES = 256 * 1024,
    BODY_EXTRA = 128, /* Of a request, beyond its value. */
    LOCK_KEY_BYTES = 64,
    WIRE_VARINT = 0,
    WIRE_BYTES = 2,
    /* Fields of responses. */
    RANGE_KVS = 2,
    KV_KEY = 1,
    KV_VALUE = 5,
    LEASE_ID = 2,
    LEASE_TTL = 3,
    LOCK_KEY = 2,
    WATCH_CREATED = 3,
    WATCH_CANCELED = 4,
    WATCH_EVENTS = 11,
    EVENT_KV = 2,
};

struct etcd_connection {
    struct rival_client client;
    uv_poll_t poll;
    uv_prepare_t flush; /* Active while there are new calls or unwritten bytes. */
    int events;         /* That `poll` waits for. */
};

struct etcd_worker {
    struct etcd_connection *connection;
    struct rival_call call, watch;
    uint64_t lease;
    uint8_t lock_key[LOCK_KEY_BYTES]; /* Proves ownership to Unlock. */
    size_t lock_key_len;
    uint8_t watch_body[BODY_EXTRA];
    uint8_t body[];
};

/* ---- protobuf ---- */

/* The unread part of a message, or one field's content. */
struct proto {
    const uint8_t *data;
    size_t len;
    uint64_t number; /* The value of a varint field. */
};

static uint64_t varint_take(struct proto *p)
{
    uint64_t number = 0;

    for (unsigned shift = 0; p->len > 0 && shift < 64; shift += 7) {
        uint8_t byte = *p->data++;

        p->len--;
        number |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80) {
            return number;
        }
    }
    rival_die("a malformed response");
}

/* Advances past the next occurrence of a field. Returns false if there is none. */
static bool field_next(struct proto *p, uint64_t field, struct proto *out)
{
    while (p->len > 0) {
        uint64_t tag = varint_take(p);
        uint64_t number = varint_take(p);
        size_t len = (tag & 7) == WIRE_BYTES ? number : 0;

        if (((tag & 7) != WIRE_BYTES && (tag & 7) != WIRE_VARINT) || len > p->len) {
            rival_die("a malformed response");
        }
        p->data += len;
        p->len -= len;
        if (tag >> 3 == field) {
            *out = (struct proto){p->data - len, len, number};
            return true;
        }
    }
    return false;
}

/* Returns the first occurrence of a field. An absent field is empty and 0. */
static struct proto field_find(struct proto message, uint64_t field)
{
    struct proto found = {.data = message.data};

    (void)field_next(&message, field, &found);
    return found;
}

/* ---- connections ---- */

static void on_poll(uv_poll_t *poll, int status, int events);

static void on_flush(uv_prepare_t *flush)
{
    struct etcd_connection *e = flush->data;
    struct rival_client *c = &e->client;
    int events;

    (void)uv_prepare_stop(flush);
    rival_grpc_flush(c);
    if (c->out_len > 0) {
        ssize_t n = rival_write(c);

        if (n > 0) {
            c->out_len -= (size_t)n;
            memmove(c->out, c->out + n, c->out_len);
        } else if (errno != EAGAIN) {
            rival_die(strerror(errno));
        }
    }
    events = UV_READABLE | (c->out_len > 0 ? UV_WRITABLE : 0);
    if (events != e->events) {
        e->events = events;
        (void)uv_poll_start(&e->poll, events, on_poll);
    }
}

static void on_poll(uv_poll_t *poll, int status, int events)
{
    static uint8_t in[IN_BYTES];
    struct etcd_connection *e = poll->data;
    ssize_t n;

    (void)events;
    do {
        n = rival_read(&e->client, in, sizeof in);
        if (n > 0) {
            rival_etcd.take(&e->client, in, (size_t)n);
        } else if (status < 0 || n == 0 || errno != EAGAIN) {
            rival_die("the server closed a connection");
        }
    } while (n > 0 && rival_has_input(&e->client));
    (void)uv_prepare_start(&e->flush, on_flush);
}

static struct etcd_connection *connection_open(const struct rival_setup *setup,
                                               uint32_t n)
{
    struct etcd_connection *e = kv_mem_zalloc(sizeof *e);

    if (e == NULL) {
        rival_die("out of memory");
    }
    e->client.rival = setup->rival;
    e->client.fd = rival_dial(rival_endpoint(setup->endpoints, n));
    if (e->client.fd < 0 || uv_poll_init(setup->loop, &e->poll, e->client.fd) != 0) {
        rival_die("cannot connect");
    }
    if (setup->rival->tls_dir != NULL) {
        rival_tls_open(&e->client, rival_endpoint(setup->endpoints, n));
    }
    (void)uv_prepare_init(setup->loop, &e->flush);
    e->poll.data = e->flush.data = e;
    rival_etcd.open(&e->client);
    return e;
}

/* Starts a call whose message ends at `end`. */
static void call_start(struct etcd_worker *e, const char *path, struct rival_call *call,
                       const uint8_t *end)
{
    call->body_len = (size_t)(end - call->body);
    rival_grpc_start(&e->connection->client, path, call);
    (void)uv_prepare_start(&e->connection->flush, on_flush);
}

/* ---- operations ---- */

static void op_on_message(struct rival_call *call, const uint8_t *data, size_t len)
{
    struct rival_worker *w = call->ctx;
    struct etcd_worker *e = w->store;
    struct proto message = {.data = data, .len = len}, kv;

    if (w->op == RIVAL_LOCK) {
        struct proto key = field_find(message, LOCK_KEY);

        if (key.len == 0 || key.len > sizeof e->lock_key) {
            rival_die("a malformed response");
        }
        memcpy(e->lock_key, key.data, key.len);
        e->lock_key_len = key.len;
    }
    while ((w->op == RIVAL_GET || w->op == RIVAL_SCAN) &&
           field_next(&message, RANGE_KVS, &kv)) {
        struct proto key = field_find(kv, KV_KEY);

        rival_work_row(w, key.data, key.len, field_find(kv, KV_VALUE).len);
    }
}

static void op_on_close(struct rival_client *c, struct rival_call *call, bool good)
{
    (void)c;
    rival_work_done(call->ctx, good ? NULL : "etcd returned an error");
}

static void renew_on_message(struct rival_call *call, const uint8_t *data, size_t len)
{
    struct rival_worker *w = call->ctx;
    struct proto message = {.data = data, .len = len};
    bool is_renewed = field_find(message, LEASE_ID).number == w->number + 1 &&
                      field_find(message, LEASE_TTL).number > 0;

    rival_work_done(w, is_renewed ? NULL : "a lease has expired");
}

static void stream_on_close(struct rival_client *c, struct rival_call *call, bool good)
{
    (void)c, (void)call, (void)good;
    rival_die("etcd closed a stream");
}

/* As in etcd's client, all renewals of a worker use one stream. */
static void renew_send(struct rival_worker *w)
{
    struct etcd_worker *e = w->store;
    uint8_t *end = rival_proto_number(e->body + RIVAL_GRPC_HEAD, 1, w->number + 1);

    if (e->call.stays_open) {
        e->call.body_len = (size_t)(end - e->body);
        rival_grpc_continue(&e->connection->client, &e->call);
        (void)uv_prepare_start(&e->connection->flush, on_flush);
        return;
    }
    e->call.stays_open = true;
    e->call.on_message = renew_on_message;
    e->call.on_close = stream_on_close;
    call_start(e, "/etcdserverpb.Lease/LeaseKeepAlive", &e->call, end);
}

static void etcd_send(const struct rival_setup *setup, struct rival_worker *w)
{
    struct etcd_worker *e = w->store;
    uint8_t *begin = e->body + RIVAL_GRPC_HEAD;
    uint8_t *at = rival_proto_bytes(begin, 1, w->key, strlen(w->key));
    const char *path = "/etcdserverpb.KV/Range";

    switch (w->op) {
    case RIVAL_GET:
        break;
    case RIVAL_PUT:
        path = "/etcdserverpb.KV/Put";
        at = rival_proto_bytes(at, 2, setup->rival->value, setup->rival->value_bytes);
        break;
    case RIVAL_SCAN:
        at = rival_proto_bytes(at, 2, setup->prefix_end, strlen(setup->prefix_end));
        at = rival_proto_number(at, 3, w->rows_left);
        break;
    case RIVAL_LOCK:
        path = "/v3lockpb.Lock/Lock";
        at = rival_proto_number(at, 2, e->lease);
        break;
    case RIVAL_UNLOCK:
        path = "/v3lockpb.Lock/Unlock";
        at = rival_proto_bytes(begin, 1, e->lock_key, e->lock_key_len);
        break;
    case RIVAL_GRANT:
        path = "/etcdserverpb.Lease/LeaseGrant";
        at = rival_proto_number(begin, 1, setup->rival->lease_s);
        at = rival_proto_number(at, 2, w->number + 1);
        break;
    case RIVAL_RENEW:
        renew_send(w);
        return;
    }
    e->call.on_message = op_on_message;
    e->call.on_close = op_on_close;
    call_start(e, path, &e->call, at);
}

/* ---- leases and watches ---- */

static void lease_on_message(struct rival_call *call, const uint8_t *data, size_t len)
{
    struct rival_worker *w = call->ctx;
    struct etcd_worker *e = w->store;

    e->lease = field_find((struct proto){.data = data, .len = len}, LEASE_ID).number;
}

static void lease_on_close(struct rival_client *c, struct rival_call *call, bool good)
{
    (void)c;
    if (!good) {
        rival_die("etcd granted no lease");
    }
    rival_work_ready(call->ctx);
}

static void watch_on_message(struct rival_call *call, const uint8_t *data, size_t len)
{
    struct proto message = {.data = data, .len = len}, event;

    if (field_find(message, WATCH_CANCELED).number != 0) {
        rival_die("etcd canceled a watch");
    }
    if (field_find(message, WATCH_CREATED).number != 0) {
        rival_work_ready(call->ctx);
    }
    while (field_next(&message, WATCH_EVENTS, &event)) {
        struct proto value = field_find(field_find(event, EVENT_KV), KV_VALUE);

        rival_work_event(call->ctx, value.data, value.len);
    }
    rival_work_mark(call->ctx); /* A response has only whole revisions. */
}

static void watch_start(const struct rival_setup *setup, struct rival_worker *w)
{
    struct etcd_worker *e = w->store;
    const char *key = setup->caches ? setup->rival->prefix : w->key;
    uint8_t create[2 * (2 + RIVAL_KEY_BYTES)];
    uint8_t *end = rival_proto_bytes(create, 1, key, strlen(key));

    if (setup->caches) {
        end = rival_proto_bytes(end, 2, setup->prefix_end, strlen(setup->prefix_end));
    }
    e->watch = (struct rival_call){.body = e->watch_body,
                                   .stays_open = true,
                                   .on_message = watch_on_message,
                                   .on_close = stream_on_close,
                                   .ctx = w};
    end = rival_proto_bytes(e->watch_body + RIVAL_GRPC_HEAD, 1, create,
                            (size_t)(end - create));
    call_start(e, "/etcdserverpb.Watch/Watch", &e->watch, end);
}

static void etcd_open(const struct rival_setup *setup, struct rival_worker *w)
{
    uint32_t endpoints = rival_endpoints_count(setup->endpoints);
    struct etcd_worker *e =
        kv_mem_zalloc(sizeof *e + BODY_EXTRA + setup->rival->value_bytes);

    if (e == NULL) {
        rival_die("out of memory");
    }
    w->store = e;
    e->call = (struct rival_call){.body = e->body, .ctx = w};
    e->call.timeout_ms = setup->cancels ? setup->deadline_ms : 0;
    if (w->id % setup->workers_per_client != 0) {
        e->connection = ((struct etcd_worker *)w[-1].store)->connection;
    } else if (setup->rival->shared && w->id >= endpoints) {
        e->connection = ((struct etcd_worker *)(w - endpoints)->store)->connection;
    } else {
        e->connection = connection_open(setup, w->id);
    }
    if (setup->watches) {
        watch_start(setup, w);
    } else if (setup->lease_s > 0) {
        e->call.on_message = lease_on_message;
        e->call.on_close = lease_on_close;
        call_start(e, "/etcdserverpb.Lease/LeaseGrant", &e->call,
                   rival_proto_number(e->body + RIVAL_GRPC_HEAD, 1, setup->lease_s));
    } else {
        rival_work_ready(w);
    }
}

const struct rival_store rival_store_etcd = {etcd_open, etcd_send};
