/* jepsen/redis.c - requests as commands of Redis, and their answers as results. */
#include "jepsen/redis.h"

#include <stdio.h>
#include <string.h>

#include "raft/base/arena.h"
#include "raft/base/err.h"
#include "rpc/resp.h"
#include "tls/channel.h"

enum {
    REDIS_BYTES = 1024, /* Of a command, and of an answer. */
    REDIS_TEXT_BYTES = 160,
    REDIS_SEALED_BYTES = 16 * 1024,
};

/* The command whose answer is awaited. Those of a transaction go one by one: a SET
 * right behind a MULTI that was refused would be done without any comparison. */
enum redis_step {
    STEP_NONE,
    STEP_GET,
    STEP_SET,
    STEP_INCR,
    STEP_IFEQ,
    STEP_EVAL,
    STEP_WATCH, /* From here on the connection has a state. */
    STEP_LOOK,
    STEP_UNWATCH,
    STEP_MULTI,
    STEP_QUEUE,
    STEP_EXEC,
};

/* Outlives its client's interest, until libuv has closed it. */
struct redis_conn {
    uv_tcp_t tcp;
    uv_connect_t connect;
    struct redis_client *client;
    struct tls *tls; /* NULL: it is plain. */
    bool is_shaking;
    bool is_logging_in; /* The answer to AUTH is awaited. */
    uint8_t sealed[REDIS_BYTES];
    size_t in_len;
    uint8_t in[REDIS_BYTES];
};

struct redis_client {
    struct redis_client_options o;
    struct sockaddr_in address;
    uv_timer_t timer;
    struct redis_conn *conn; /* NULL: none. */
    char host[INET_ADDRSTRLEN + 1];
    struct buf out;
    struct buf sealed; /* Goes out with the next write. */
    struct kv_request request;
    enum redis_step step;
    uint64_t end_ms; /* Its deadline, as uv_now() counts. */
    uint32_t cas_count;
    bool may_be_done; /* A command that writes went out. */
};

static const char cas_script[] =
    "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end "
    "redis.call('SET', KEYS[1], ARGV[2]) return 1";

/* ---- the end of a request ---- */

static void on_closed(uv_handle_t *handle)
{
    kv_mem_free(handle->data);
}

static void conn_drop(struct redis_client *c)
{
    if (c->conn != NULL) {
        tls_free(c->conn->tls);
        uv_close((uv_handle_t *)&c->conn->tcp, on_closed);
        c->conn = NULL;
    }
}

static void finish(struct redis_client *c, struct kv_result r)
{
    r.op = c->request.op;
    r.at.node = c->o.node;
    c->step = STEP_NONE;
    uv_timer_stop(&c->timer);
    c->o.on_result(NULL, &r, c->o.ctx);
}

static void finish_done(struct redis_client *c, struct kv_result r)
{
    r.outcome = KV_DONE;
    r.text = "";
    finish(c, r);
}

/* Gives the connection up, and the request as it stands. */
static void give_up(struct redis_client *c, int error, const char *text,
                    struct kv_bytes answer)
{
    conn_drop(c);
    if (c->step != STEP_NONE) {
        finish(c, (struct kv_result){
                      .error = error,
                      .outcome = c->may_be_done ? KV_UNKNOWN : KV_NOT_DONE,
                      .text = text,
                      .value = kv_mem(answer.data, answer.len),
                  });
    }
}

static void broken(struct redis_client *c, int error, const char *text)
{
    give_up(c, error, text, kv_bytes(NULL, 0));
}

static void on_late(uv_timer_t *timer)
{
    struct redis_client *c = timer->data;

    broken(c, KV_ERR_TIMEOUT, "no answer in time");
}

/* ---- commands ---- */

static struct kv_bytes word(const char *text)
{
    return kv_bytes(text, strlen(text));
}

static void command_write(struct redis_client *c)
{
    static const char *const names[] = {
        [STEP_GET] = "GET",   [STEP_SET] = "SET",         [STEP_INCR] = "INCRBY",
        [STEP_IFEQ] = "SET",  [STEP_EVAL] = "EVAL",       [STEP_WATCH] = "WATCH",
        [STEP_LOOK] = "GET",  [STEP_UNWATCH] = "UNWATCH", [STEP_MULTI] = "MULTI",
        [STEP_QUEUE] = "SET", [STEP_EXEC] = "EXEC",
    };
    const struct kv_request *q = &c->request;
    struct kv_bytes key = kv_bytes(q->key.data, q->key.len);
    struct kv_bytes value = kv_bytes(q->value.data, q->value.len);
    struct kv_bytes expected = kv_bytes(q->expected.data, q->expected.len);
    struct kv_bytes v[6] = {word(names[c->step]), key, value, word("IFEQ"), expected};
    struct resp_args args = {.v = v, .count = 1};
    char room[RESP_NUMBER_BYTES];

    if (c->step == STEP_GET || c->step == STEP_WATCH || c->step == STEP_LOOK) {
        args.count = 2;
    } else if (c->step == STEP_SET || c->step == STEP_QUEUE) {
        args.count = 3;
    } else if (c->step == STEP_INCR) {
        v[2] = resp_print_int(q->delta, room);
        args.count = 3;
    } else if (c->step == STEP_IFEQ) {
        args.count = 5;
    } else if (c->step == STEP_EVAL) {
        v[1] = word(cas_script);
        v[2] = word("1");
        v[3] = key;
        v[5] = value;
        args.count = 6;
    }
    buf_reset(&c->out);
    resp_command(&c->out, args);
}

/* Writes c->out, with TLS behind what that has to say. False: not all of it went. */
static bool out_write(struct redis_client *c)
{
    struct tls *tls = c->conn->tls;
    struct buf *out = tls != NULL ? &c->sealed : &c->out;
    uv_buf_t b;

    if (c->out.error != 0 || (tls != NULL && c->out.len > 0 &&
                              tls_seal(tls, buf_bytes(&c->out), out) != 0)) {
        return false;
    }
    b = uv_buf_init((char *)out->data, (unsigned)out->len);
    buf_reset(out);
    return b.len == 0 ||
           uv_try_write((uv_stream_t *)&c->conn->tcp, &b, 1) == (int)b.len;
}

/* A socket on which all was answered takes one short command whole. Where it does not,
 * no command went out, and the timer says so. */
static void command_send(struct redis_client *c, enum redis_step step)
{
    c->step = step;
    command_write(c);
    if (!out_write(c)) {
        conn_drop(c);
        uv_timer_start(&c->timer, on_late, 0, 0);
        return;
    }
    c->may_be_done = (step >= STEP_SET && step <= STEP_EVAL) || step == STEP_EXEC;
}

/* ---- answers: false for one that makes no sense ---- */

static bool error_take(struct redis_client *c, struct kv_bytes line)
{
    static const struct {
        const char *begins;
        int error;
    } errors[] = {
        {"CLUSTERDOWN ", KV_ERR_NO_LEADER}, {"TRYAGAIN ", KV_ERR_BUSY},
        {"OOM ", KV_ERR_NO_SPACE},          {"ERR ", KV_ERR_BAD_REQUEST},
        {"EXECABORT ", KV_ERR_BAD_REQUEST}, {"UNKNOWN ", KV_ERR_UNKNOWN},
        {"NOAUTH ", KV_ERR_DENIED},         {"WRONGPASS ", KV_ERR_DENIED},
        {"NOPERM ", KV_ERR_DENIED},
    };
    char text[REDIS_TEXT_BYTES];

    snprintf(text, sizeof text, "%.*s", (int)line.len, (const char *)line.data);
    for (size_t i = 0; i < KV_ARRAY_COUNT(errors); i++) {
        int error = errors[i].error;

        if (strncmp(text, errors[i].begins, strlen(errors[i].begins)) != 0) {
            continue;
        }
        c->may_be_done = c->may_be_done && error == KV_ERR_UNKNOWN;
        if (error == KV_ERR_UNKNOWN || c->step >= STEP_WATCH ||
            c->conn->is_logging_in) {
            broken(c, error, text);
        } else {
            finish(c, (struct kv_result){
                          .error = error, .outcome = KV_NOT_DONE, .text = text});
        }
        return true;
    }
    return false;
}

static bool says(const struct resp_item *item, const char *text)
{
    return item->type == '+' && resp_is(item->text, text);
}

static bool txn_take(struct redis_client *c, const struct resp_item *item)
{
    struct kv_bytes expected =
        kv_bytes(c->request.expected.data, c->request.expected.len);

    if (c->step == STEP_LOOK && (item->type == '$' || item->type == '_')) {
        bool matches = item->type == '$' && kv_bytes_equal(item->text, expected);

        command_send(c, matches ? STEP_MULTI : STEP_UNWATCH);
    } else if (c->step == STEP_EXEC && item->type == '_') {
        /* Not "did not match": the key may have been set to what it was. */
        finish(c, (struct kv_result){.error = KV_ERR_BUSY,
                                     .outcome = KV_NOT_DONE,
                                     .text = "the watched key has changed"});
    } else if (c->step == STEP_LOOK ||
               !says(item, c->step == STEP_QUEUE ? "queued" : "ok")) {
        return false;
    } else if (c->step == STEP_UNWATCH || c->step == STEP_EXEC) {
        finish_done(c, (struct kv_result){.swapped = c->step == STEP_EXEC});
    } else {
        command_send(c, (enum redis_step)(c->step + 1));
    }
    return true;
}

static bool answer_take(struct redis_client *c, struct kv_bytes answer)
{
    struct kv_result r = {.value = kv_nil()};
    struct resp_item item;
    bool fits;

    if (c->step == STEP_NONE || !resp_next(&answer, &item)) {
        return false;
    }
    if (c->conn->is_logging_in && says(&item, "ok")) {
        c->conn->is_logging_in = false;
        command_send(c, c->step);
        return true;
    }
    if (c->conn->is_logging_in) {
        return item.type == '-' && error_take(c, item.text);
    }
    if (c->step == STEP_EXEC && item.type != '_' && item.type != '-' &&
        (item.type != '*' || item.number != 1 || !resp_next(&answer, &item) ||
         item.type == '_')) {
        return false;
    }
    if (item.type == '-') {
        return error_take(c, item.text);
    }
    if (c->step >= STEP_WATCH) {
        return txn_take(c, &item);
    }
    if (c->step == STEP_GET) {
        r.found = item.type == '$';
        r.value = r.found ? kv_mem(item.text.data, item.text.len) : kv_nil();
        fits = r.found || item.type == '_';
    } else if (c->step == STEP_INCR) {
        r.number = item.number;
        fits = item.type == ':';
    } else if (c->step == STEP_EVAL) {
        r.swapped = item.type == ':' && item.number == 1;
        fits = r.swapped || (item.type == ':' && item.number == 0);
    } else {
        r.swapped = says(&item, "ok");
        fits = r.swapped || (c->step == STEP_IFEQ && item.type == '_');
    }
    if (fits) {
        finish_done(c, r);
    }
    return fits;
}

/* ---- the connection ---- */

static void on_room(uv_handle_t *handle, size_t wanted, uv_buf_t *out)
{
    struct redis_conn *conn = handle->data;

    (void)wanted;
    *out = conn->tls != NULL ? uv_buf_init((char *)conn->sealed, sizeof conn->sealed)
                             : uv_buf_init((char *)conn->in + conn->in_len,
                                           (unsigned)(sizeof conn->in - conn->in_len));
}

/* Goes on with the handshake, and says AUTH behind it. */
static int conn_shake(struct redis_client *c, struct kv_bytes *io_in)
{
    struct kv_bytes v[] = {word("AUTH"), word(c->o.user), word(c->o.secret)};
    int rc = tls_shake(c->conn->tls, io_in, &c->sealed);

    buf_reset(&c->out);
    if (rc == 0) {
        c->conn->is_shaking = false;
        c->conn->is_logging_in = true;
        resp_command(&c->out, (struct resp_args){.v = v, .count = KV_ARRAY_COUNT(v)});
    } else if (rc != KV_EAGAIN) {
        return rc;
    }
    return out_write(c) ? 0 : KV_ECLOSED;
}

/* Takes sealed bytes; plain ones go to conn->in. False: the connection is over. */
static bool sealed_take(struct redis_client *c, struct kv_bytes in)
{
    struct redis_conn *conn = c->conn;
    int rc = conn->is_shaking ? conn_shake(c, &in) : 0;
    char why[TLS_WHY_BYTES];
    size_t len = 1;

    while (rc == 0 && !conn->is_shaking && len > 0 && conn->in_len < sizeof conn->in) {
        len = 0;
        rc = tls_open(conn->tls, &in, conn->in + conn->in_len,
                      sizeof conn->in - conn->in_len, &len, &c->sealed);
        conn->in_len += len;
    }
    if (rc != 0) {
        snprintf(why, sizeof why, "%s",
                 rc == KV_EDENIED ? tls_why(conn->tls) : kv_err_text(rc));
        broken(c, rc, why);
    }
    return rc == 0;
}

/* Certificates are read for each connection: the authority may be another by now. */
static void tls_begin(struct redis_client *c)
{
    const struct tls_source source = {.dir = c->o.tls_dir};
    struct tls_context *context = NULL;
    char why[TLS_WHY_BYTES] = "no memory";
    int rc = tls_context_new(&source, &context, why);

    if (rc == 0) {
        rc = tls_new(context, TLS_IS_CLIENT, c->host, &c->conn->tls);
        tls_context_free(context);
    }
    if (rc != 0) {
        broken(c, rc, why);
        return;
    }
    buf_reset(&c->sealed);
    c->conn->is_shaking = true;
    (void)sealed_take(c, kv_bytes(NULL, 0));
}

static void on_read(uv_stream_t *stream, ssize_t got, const uv_buf_t *unused)
{
    struct redis_conn *conn = stream->data;
    struct redis_client *c = conn->client;
    struct kv_bytes all, rest;

    (void)unused;
    if (got < 0) {
        broken(c, KV_ERR_CLOSED, uv_strerror((int)got));
        return;
    }
    if (conn->tls == NULL) {
        conn->in_len += (size_t)got;
    } else if (!sealed_take(c, kv_bytes(conn->sealed, (size_t)got))) {
        return;
    }
    all = rest = kv_bytes(conn->in, conn->in_len);
    if (!resp_skip(&rest) && conn->in_len < sizeof conn->in) {
        return;
    }
    conn->in_len = 0;
    if (rest.len > 0 || !answer_take(c, all)) {
        give_up(c, KV_ERR_PROTOCOL, "an answer that makes no sense", all);
    }
}

static void on_connect(uv_connect_t *connect, int status)
{
    struct redis_conn *conn = connect->handle->data;
    struct redis_client *c = conn->client;

    if (uv_is_closing((uv_handle_t *)&conn->tcp)) {
        return;
    }
    if (status == 0) {
        status = uv_read_start((uv_stream_t *)&conn->tcp, on_room, on_read);
    }
    if (status != 0) {
        broken(c, KV_ERR_CONNECT, uv_strerror(status));
        return;
    }
    uv_timer_start(&c->timer, on_late, c->end_ms - KV_MIN(c->end_ms, uv_now(c->o.loop)),
                   0);
    if (c->o.tls_dir != NULL) {
        tls_begin(c);
    } else {
        command_send(c, c->step);
    }
}

static void conn_open(struct redis_client *c)
{
    struct redis_conn *conn = kv_mem_zalloc(sizeof *conn);
    uint64_t ms = 0;

    if (conn != NULL) {
        uv_tcp_init(c->o.loop, &conn->tcp);
        uv_tcp_nodelay(&conn->tcp, 1);
        conn->tcp.data = conn;
        conn->client = c;
        c->conn = conn;
        if (uv_tcp_connect(&conn->connect, &conn->tcp,
                           (const struct sockaddr *)&c->address, on_connect) == 0) {
            ms = KV_MIN(c->o.connect_ms, c->request.deadline_ms);
        }
    }
    uv_timer_start(&c->timer, on_late, ms, 0);
}

/* ---- life ---- */

int redis_client_new(const struct redis_client_options *o, struct redis_client **out)
{
    const char *colon = strrchr(o->endpoint, ':');
    struct sockaddr_in address;
    struct redis_client *c;
    char host[INET_ADDRSTRLEN + 1];
    int64_t port;

    if (colon == NULL || !resp_parse_int(word(colon + 1), &port) || port < 1 ||
        port > UINT16_MAX) {
        return KV_EINVAL;
    }
    snprintf(host, sizeof host, "%.*s", (int)(colon - o->endpoint), o->endpoint);
    if (uv_ip4_addr(host, (int)port, &address) != 0) {
        return KV_EINVAL;
    }
    c = kv_mem_zalloc(sizeof *c);
    if (c == NULL) {
        return KV_ENOMEM;
    }
    c->o = *o;
    c->address = address;
    memcpy(c->host, host, sizeof host);
    buf_init(&c->out, REDIS_BYTES);
    buf_init(&c->sealed, REDIS_SEALED_BYTES);
    uv_timer_init(o->loop, &c->timer);
    c->timer.data = c;
    *out = c;
    return 0;
}

void redis_client_start(struct redis_client *c, struct kv_request request)
{
    static const enum redis_step cas_ways[] = {STEP_IFEQ, STEP_EVAL, STEP_WATCH};

    KV_ASSERT(c->step == STEP_NONE);
    if (request.op == KV_OP_CAS) {
        KV_ASSERT(request.expected.data != NULL);
        c->step = cas_ways[c->cas_count++ % KV_ARRAY_COUNT(cas_ways)];
    } else if (request.op == KV_OP_INCR) {
        c->step = STEP_INCR;
    } else {
        KV_ASSERT(request.op == KV_OP_GET || request.op == KV_OP_PUT);
        c->step = request.op == KV_OP_GET ? STEP_GET : STEP_SET;
    }
    c->request = request;
    c->end_ms = uv_now(c->o.loop) + request.deadline_ms;
    c->may_be_done = false;
    if (c->conn == NULL) {
        conn_open(c);
        return;
    }
    uv_timer_start(&c->timer, on_late, request.deadline_ms, 0);
    command_send(c, c->step);
}

void redis_client_free(struct redis_client *c)
{
    if (c != NULL) {
        broken(c, KV_ERR_CLOSED, "the client was closed");
        buf_close(&c->out);
        buf_close(&c->sealed);
        uv_close((uv_handle_t *)&c->timer, on_closed);
    }
}
