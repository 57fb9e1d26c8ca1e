/* server/request/conn.c - clients' connections: messages in, replies out, all bounded.
 *
 * The first byte selects the protocol; the first line if it may be an HTTP request.
 * conn_rpc.c, server/redis/ and server/http/ interpret the bytes.
 *
 * Input: bytes are scanned where they lie; only the rest of a message that did not
 * arrive whole is copied. A message that finds no memory is scanned to its end
 * without being kept and answered BUSY. A conn that is paused keeps what had been
 * read already, unscanned, and goes on with it when there is room again.
 */
#include "server/request/conn.h"

#include <stdio.h>

#include "common/base/err.h"
#include "common/base/prefetch.h"
#include "rpc/resp.h"
#include "common/util/idmap.h"
#include "server/auth/principal.h"
#include "server/request/conn_rpc.h"
#include "server/cluster/leader_cache.h"
#include "server/request/request_stats.h"
#include "server/request/admission.h"

enum {
    CONN_MAGIC = 0x434f4e4e,
    CONN_STALE_BYTES_MAX = 2 * 1024 * 1024, /* Unscanned bytes of a paused conn. */
    CONN_SPARE_BUFS = 64,                   /* Output buffers kept for the next turn. */
    CONN_SPARE_BYTES_MAX = 64 * 1024,
    CONN_OUTPUT_LEAST = 256 * 1024, /* Room for answers, however much is unread. */
    CONN_HEAD_BYTES = 64,   /* So many of a request hold the name of its method. */
    CONN_LOOK_MS = 20,      /* How often slow readers are looked at. */
    CONN_BROKEN_MS = 60000, /* Between two lines about what is no request. */
};

struct conn {
    uint32_t magic;
    uint64_t id;
    struct node *node;
    struct conn *prev_partial, *next_partial; /* Oldest begun message first. */
    struct conn *next_dirty;                  /* List of this turn. */
    struct conn *prev_slow, *next_slow;       /* Unread output. */
    struct conn_rpc rpc;
    const struct conn_protocol *protocol;
    void *session;
    struct principal *principal; /* NULL if authentication is off. */
    bool has_spoken;
    struct buf in;  /* Not paused: the message at hand, scanned. Paused: unscanned. */
    struct buf out; /* Replies of this turn. */
    bool is_dirty, is_partial, is_slow;
    bool is_dropping; /* The message at hand is scanned, but not kept. */
    bool is_paused;   /* Reading is off. */
    bool is_closing;  /* Nothing is read any more; closed at the turn's end. */
    uint32_t inflight;
    struct read_defaults reads;
    size_t queued;       /* Unread output when last looked at. */
    uint64_t partial_ms; /* When the message at hand was begun. */
};

struct conns {
    const struct conn_protocol *resp, *http;
    struct buf response; /* On its way to conn_protocol.reply(). */
    struct idmap table;
    struct conn *dirty;
    struct conn *partial_head, *partial_tail;
    struct conn *slow;
    uint32_t slow_count;
    size_t input_bytes_max, output_bytes_max;
    uint64_t look_ms;   /* When slow ones are looked at next. */
    uint64_t broken_ms; /* When a line may say again what is no request. */
    uint32_t resumable; /* Paused ones that may go on. */
    struct buf spare[CONN_SPARE_BUFS];
    uint32_t spare_count;
    struct conns_stats stats;
};

/* ---- life ---- */

int conns_new(const struct conn_protocol *resp, const struct conn_protocol *http,
              uint32_t connections_max, size_t memory_bytes_max, struct conns **out)
{
    struct conns *cs = kv_mem_zalloc(sizeof(*cs));

    if (cs == NULL) {
        return KV_ENOMEM;
    }
    if (idmap_init(&cs->table, connections_max) != 0) {
        kv_mem_free(cs);
        return KV_ENOMEM;
    }
    cs->resp = resp;
    cs->http = http;
    buf_init(&cs->response, KV_RESPONSE_BYTES_MAX);
    cs->input_bytes_max = memory_bytes_max / 2;
    cs->output_bytes_max = memory_bytes_max - memory_bytes_max / 2;
    *out = cs;
    return 0;
}

/* Gives a conn's buffers back. */
static void conn_release(struct conns *cs, struct conn *c)
{
    if (c->protocol->close != NULL) {
        c->protocol->close(c->session);
    }
    principal_release(c->principal);
    cs->stats.input_bytes -= c->in.cap;
    buf_close(&c->in);
    buf_close(&c->out);
    c->magic = 0;
    kv_mem_free(c);
}

void conns_free(struct conns *cs)
{
    uint32_t cursor = 0;
    struct conn *c;

    if (cs == NULL) {
        return;
    }
    while ((c = idmap_next(&cs->table, &cursor)) != NULL) {
        principal_closed(c->principal);
        conn_release(cs, c);
    }
    idmap_close(&cs->table);
    buf_close(&cs->response);
    while (cs->spare_count > 0) {
        buf_close(&cs->spare[--cs->spare_count]);
    }
    kv_mem_free(cs);
}

/* ---- lists ---- */

static void conn_mark(struct conns *cs, struct conn *c)
{
    if (!c->is_dirty) {
        c->is_dirty = true;
        c->next_dirty = cs->dirty;
        cs->dirty = c;
    }
}

static void partial_begin(struct node *n, struct conn *c)
{
    struct conns *cs = n->conns;

    if (c->is_partial) {
        return;
    }
    c->is_partial = true;
    c->partial_ms = n->now_ms;
    c->prev_partial = cs->partial_tail;
    c->next_partial = NULL;
    if (cs->partial_tail == NULL) {
        cs->partial_head = c;
    } else {
        cs->partial_tail->next_partial = c;
    }
    cs->partial_tail = c;
}

static void partial_end(struct conns *cs, struct conn *c)
{
    if (!c->is_partial) {
        return;
    }
    c->is_partial = false;
    if (c->prev_partial == NULL) {
        cs->partial_head = c->next_partial;
    } else {
        c->prev_partial->next_partial = c->next_partial;
    }
    if (c->next_partial == NULL) {
        cs->partial_tail = c->prev_partial;
    } else {
        c->next_partial->prev_partial = c->prev_partial;
    }
}

static void slow_set(struct conns *cs, struct conn *c, size_t queued)
{
    cs->stats.output_bytes = cs->stats.output_bytes - c->queued + queued;
    c->queued = queued;
    if (queued > 0 && !c->is_slow) {
        c->is_slow = true;
        c->prev_slow = NULL;
        c->next_slow = cs->slow;
        if (cs->slow != NULL) {
            cs->slow->prev_slow = c;
        }
        cs->slow = c;
        cs->slow_count++;
    } else if (queued == 0 && c->is_slow) {
        c->is_slow = false;
        if (c->prev_slow == NULL) {
            cs->slow = c->next_slow;
        } else {
            c->prev_slow->next_slow = c->next_slow;
        }
        if (c->next_slow != NULL) {
            c->next_slow->prev_slow = c->prev_slow;
        }
        cs->slow_count--;
    }
}

/* Takes the conn out of everything and frees it. */
static void conn_forget(struct conns *cs, struct conn *c)
{
    struct conn **at = &cs->dirty;

    principal_closed(c->principal);
    if (c->is_dirty) {
        while (*at != c) {
            at = &(*at)->next_dirty;
        }
        *at = c->next_dirty;
    }
    partial_end(cs, c);
    slow_set(cs, c, 0);
    cs->stats.paused -= c->is_paused ? 1 : 0;
    cs->stats.open--;
    KV_ASSERT(idmap_remove(&cs->table, c->id) == c);
    conn_release(cs, c);
}

/* ---- pausing ---- */

static bool conn_has_room(const struct conn *c)
{
    return c->protocol->has_room(c->session);
}

static bool conn_is_full(const struct conn *c)
{
    return c->protocol->is_full(c->session);
}

/* Must the message that begins here wait? With all its requests open a conn is still
 * read, until one comes that is not urgent. What is too short to tell is taken. */
static bool conn_holds_back(const struct conn *c, const uint8_t *data, size_t len)
{
    struct kv_bytes head;

    if (conn_is_full(c)) {
        return true;
    }
    if (c->inflight < KV_INFLIGHT_PER_CONN_MAX) {
        return false;
    }
    head = kv_bytes(data, KV_MIN(len, (size_t)CONN_HEAD_BYTES));
    return lane_of_message(head) != LANE_URGENT &&
           (len >= CONN_HEAD_BYTES || rpc_head_method(head) != RPC_UNKNOWN);
}

static void conn_pause(struct node *n, struct conn *c)
{
    if (!c->is_paused) {
        c->is_paused = true;
        n->conns->stats.paused++;
        n->env->ops->conn_read(n->env, c->id, false);
    }
}

static void conn_blame(struct node *n, const struct conn *c, const char *why)
{
    if (n->now_ms >= n->conns->broken_ms) { /* Rarely: there may be many. */
        n->conns->broken_ms = n->now_ms + CONN_BROKEN_MS;
        node_log(n, LOG_WARN, "client=closed node=%u why=\"%s\" speaks=\"%s\"",
                 n->config.id, why, conn_rpc_guess_protocol(&c->rpc));
    }
    n->conns->stats.closed_protocol++;
    node_log(n, LOG_DEBUG, "conn=%llu node=%u closed=protocol why=\"%s\"",
             (unsigned long long)c->id, n->config.id, why);
}

/* The client broke the protocol: what was answered is written, then it is closed. */
static void conn_break(struct node *n, struct conn *c, const char *why)
{
    conn_blame(n, c, why);
    c->is_closing = true;
    conn_mark(n->conns, c);
}

/* ---- output ---- */

/* What does not fit beside the unread output gets BUSY, which is small; a client that
 * reads, but not as fast as we serve, is not cut off. */
static struct buf *conn_out(struct conns *cs, struct conn *c)
{
    size_t unread =
        KV_MIN(c->queued, (size_t)(CONN_OUTPUT_BYTES_MAX - CONN_OUTPUT_LEAST));

    conn_mark(cs, c);
    if (c->out.data == NULL && cs->spare_count > 0) {
        c->out = cs->spare[--cs->spare_count];
    }
    c->out.max = KV_MAX(c->out.cap, CONN_OUTPUT_BYTES_MAX - unread);
    return &c->out;
}

static void conn_out_release(struct conns *cs, struct conn *c)
{
    if (c->out.data != NULL && c->out.cap <= CONN_SPARE_BYTES_MAX &&
        cs->spare_count < CONN_SPARE_BUFS) {
        buf_reset(&c->out);
        cs->spare[cs->spare_count++] = c->out;
        buf_init(&c->out, CONN_OUTPUT_BYTES_MAX);
    } else {
        buf_close(&c->out);
    }
}

struct buf *conn_resp_out(struct node *n, uint64_t conn)
{
    return conn_out(n->conns, idmap_find(&n->conns->table, conn));
}

size_t conn_resp_unread(const struct node *n, uint64_t conn, bool *out_is_tight)
{
    const struct conns *cs = n->conns;
    const struct conn *c = idmap_find(&cs->table, conn);

    *out_is_tight = c->queued > 0 && cs->stats.output_bytes > cs->output_bytes_max / 2;
    return c->queued + c->out.len;
}

void conn_resp_go_on(struct node *n, uint64_t conn)
{
    const struct conn *c = idmap_find(&n->conns->table, conn);

    n->conns->resumable += c->is_paused && conn_has_room(c);
}

void conn_finish(struct node *n, uint64_t conn, bool is_slow)
{
    struct conn *c = idmap_find(&n->conns->table, conn);

    c->is_closing = true;
    conn_out(n->conns, c)->error = is_slow ? KV_EBUSY : c->out.error;
}

void conn_reauthorize(struct node *n, uint64_t conn)
{
    const struct conn *c = conn == 0 ? NULL : idmap_find(&n->conns->table, conn);

    if (c == NULL) {
        return;
    }
    if (c->protocol->reauthorize != NULL) {
        c->protocol->reauthorize(c->session);
    }
    n->hooks->permissions_changed(n, conn, c->principal);
    conn_resp_go_on(n, conn);
}

struct buf *conn_reply_begin(struct node *n, const struct request *req)
{
    struct conn *c = idmap_find(&n->conns->table, req->conn);

    if (c == NULL) {
        return NULL;
    }
    KV_ASSERT(c->magic == CONN_MAGIC);
    return c->protocol->reply != NULL ? &n->conns->response : conn_out(n->conns, c);
}

bool conn_reply_has_room(const struct node *n, const struct request *req)
{
    const struct conns *cs = n->conns;
    const struct conn *c = idmap_find(&cs->table, req->conn);
    uint64_t unread; /* Of now; c->queued is what there was before the last writing. */

    if (c == NULL) {
        return false;
    }
    unread = n->env->ops->conn_queued(n->env, c->id);
    if (req->lane == LANE_URGENT && (lane_is_of_lease(req->rpc.method) ||
                                     unread + c->out.len < CONN_OUTPUT_LEAST)) {
        return true; /* Small; or whatever other clients leave unread. */
    }
    return unread + c->out.len + KV_RESPONSE_BYTES_MAX <= CONN_OUTPUT_BYTES_MAX &&
           (unread == 0 || cs->stats.output_bytes <= cs->output_bytes_max / 2);
}

struct buf *conn_notify_begin(struct node *n, uint64_t conn)
{
    struct conns *cs = n->conns;
    struct conn *c = idmap_find(&cs->table, conn);

    if (c == NULL || c->is_closing ||
        c->queued + c->out.len > CONN_OUTPUT_PAUSE_BYTES ||
        (c->queued > 0 && cs->stats.output_bytes > cs->output_bytes_max / 2)) {
        return NULL;
    }
    return c->protocol->notify != NULL ? c->protocol->notify(c->session)
                                       : conn_out(cs, c);
}

void conn_reply_end(struct node *n, const struct request *req, int code)
{
    struct conns *cs = n->conns;
    struct conn *c = idmap_find(&cs->table, req->conn);
    uint64_t now_us = node_clock_us(n);

    request_stats_add(n->request_stats, req->rpc.method, code,
                      now_us > req->begin_us ? now_us - req->begin_us : 0);
    if (c == NULL) {
        return;
    }
    KV_ASSERT(c->inflight > 0);
    c->inflight--;
    if (c->protocol->reply != NULL) {
        c->protocol->reply(c->session, req, buf_bytes(&cs->response));
        if (cs->response.cap > CONN_SPARE_BYTES_MAX) {
            buf_close(&cs->response);
        }
        buf_reset(&cs->response);
    }
    if (c->is_paused && !c->is_closing && conn_has_room(c)) {
        cs->resumable++;
    }
}

/* ---- MessagePack-RPC ---- */

static int submit(struct conn *c, struct kv_bytes message, bool may_resend,
                  struct rpc_error *out_error)
{
    struct node *n = c->node;
    struct request *req = admission_admit(n, message, out_error);

    if (req == NULL) {
        n->conns->stats.busy++;
        return KV_EBUSY;
    }
    req->origin = REQ_FROM_CONN;
    req->conn = c->id;
    req->defaults = &c->reads;
    req->principal = c->principal;
    req->may_resend = may_resend;
    c->inflight++;
    n->hooks->dispatch(n, req);
    return 0;
}

int conn_submit(struct node *n, uint64_t conn, struct kv_bytes message, bool may_resend,
                struct rpc_error *out_error)
{
    return submit(idmap_find(&n->conns->table, conn), message, may_resend, out_error);
}

static int rpc_feed(void *session, const uint8_t *data, size_t len, size_t *out_part,
                    bool *io_drops)
{
    struct conn *c = session;

    (void)io_drops; /* A message that is too large is an error here. */
    return conn_rpc_feed(&c->rpc, data, len, out_part);
}

static const char *rpc_reject(void *session, int code)
{
    struct conn *c = session;

    conn_rpc_refuse(&c->rpc, code == KV_ETOOLARGE ? KV_ETOOLARGE : KV_EBADREQUEST,
                    conn_rpc_why(&c->rpc), conn_out(c->node->conns, c));
    c->is_closing = true;
    return conn_rpc_why(&c->rpc);
}

static void rpc_refuse(void *session, int code, const char *why)
{
    struct conn *c = session;

    conn_rpc_refuse(&c->rpc, code, why, conn_out(c->node->conns, c));
}

static void rpc_dropped(void *session, const char *busy)
{
    rpc_refuse(session, KV_EBUSY, busy);
}

static bool rpc_execute(void *session, struct kv_bytes message)
{
    struct conn *c = session;
    struct node *n = c->node;
    struct rpc_error error;
    bool is_request;

    if (conn_rpc_check(message, &is_request) != 0) {
        return false;
    }
    if (!is_request) {
        return true;
    }
    if (submit(c, message, false, &error) != 0) {
        rpc_dropped(c, error.text);
        return true;
    }
    if (c->principal != NULL && principal_is_plain(c->principal)) {
        conn_finish(n, c->id, false);
    }
    return true;
}

static bool rpc_is_full(const void *session)
{
    const struct conn *c = session;

    return c->inflight >= lane_bound(LANE_URGENT, KV_INFLIGHT_PER_CONN_MAX) ||
           c->queued + c->out.len > CONN_OUTPUT_PAUSE_BYTES ||
           principal_waits(c->principal);
}

/* Requests that wait for long, as for a lock, must not keep those behind them from
 * being read. */
static bool rpc_has_room(const void *session)
{
    const struct conn *c = session;

    return c->inflight < KV_INFLIGHT_PER_CONN_MAX &&
           c->queued <= CONN_OUTPUT_PAUSE_BYTES / 2 && !principal_waits(c->principal);
}

static const struct conn_protocol rpc_protocol = {
    .feed = rpc_feed,
    .reject = rpc_reject,
    .execute = rpc_execute,
    .dropped = rpc_dropped,
    .refuse = rpc_refuse,
    .is_full = rpc_is_full,
    .has_room = rpc_has_room,
};

/* ---- input ---- */

static bool conn_append(struct conns *cs, struct conn *c, const uint8_t *data,
                        size_t len)
{
    size_t before = c->in.cap;

    buf_append(&c->in, data, len);
    cs->stats.input_bytes += c->in.cap - before;
    return c->in.error == 0;
}

/* Keeps bytes of the message at hand; false when there is no memory for them. As many
 * as an urgent request has are kept for each conn, whatever the others hold. */
static bool conn_keep(struct conns *cs, struct conn *c, const uint8_t *data, size_t len)
{
    return (cs->stats.input_bytes + len <= cs->input_bytes_max ||
            c->in.len + len <= LANE_URGENT_BYTES_MAX) &&
           conn_append(cs, c, data, len);
}

/* Keeps what was read before a pause reached the socket: a read or two, even if others
 * have used up the memory for input. Only conns with much under way are paused, and
 * what is under way has a bound of its own. */
static void conn_keep_rest(struct node *n, struct conn *c, const uint8_t *data,
                           size_t len)
{
    if (c->in.len + len > CONN_STALE_BYTES_MAX ||
        !conn_append(n->conns, c, data, len)) {
        conn_break(n, c, "too much input while the connection was paused");
    }
}

static void conn_in_release(struct conns *cs, struct conn *c)
{
    cs->stats.input_bytes -= c->in.cap;
    buf_close(&c->in);
}

/* A message is whole: `data` holds its last `len` bytes, c->in what came before. */
static void conn_whole(struct node *n, struct conn *c, const uint8_t *data, size_t len)
{
    struct conns *cs = n->conns;

    partial_end(cs, c);
    if (c->in.len > 0 && !c->is_dropping && !conn_keep(cs, c, data, len)) {
        c->is_dropping = true;
    }
    if (c->is_dropping) {
        struct rpc_error error;

        cs->stats.busy++;
        admission_error(n, LANE_ORDINARY, cs->stats.input_bytes / 1024,
                        "the node's memory for input is used up; try again later",
                        &error);
        c->protocol->dropped(c->session, error.text);
    } else if (!c->protocol->execute(c->session, c->in.len > 0 ? buf_bytes(&c->in)
                                                               : kv_bytes(data, len))) {
        conn_break(n, c, "not a request");
    }
    conn_in_release(cs, c);
    c->is_dropping = false;
}

/* Scans bytes that nobody has seen yet. */
static void conn_feed(struct node *n, struct conn *c, const uint8_t *data, size_t len)
{
    struct conns *cs = n->conns;

    while (len > 0 && !c->is_closing) {
        size_t part;
        int rc;

        if (!c->is_partial && conn_holds_back(c, data, len)) {
            conn_pause(n, c);
            conn_keep_rest(n, c, data, len);
            return;
        }
        rc = c->protocol->feed(c->session, data, len, &part, &c->is_dropping);
        if (c->principal != NULL &&
            !principal_takes(c->principal, rc == 0 ? part : len, rc == 0)) {
            conn_break(n, c, "too much input before authentication");
            return;
        }
        if (rc == KV_EAGAIN) {
            partial_begin(n, c);
            if (c->is_dropping || !conn_keep(cs, c, data, len)) {
                c->is_dropping = true;
                conn_in_release(cs, c);
            }
            return;
        }
        if (rc != 0) {
            const char *why = c->protocol->reject(c->session, rc);

            if (why != NULL) {
                conn_blame(n, c, why);
            }
            return;
        }
        conn_whole(n, c, data, part);
        data += part;
        len -= part;
    }
}

/* ---- events ---- */

bool conn_open(struct node *n, uint64_t id, const struct env_from *from)
{
    struct conns *cs = n->conns;
    struct conn *c = NULL;

    if (cs->table.count < cs->table.max) {
        c = kv_mem_zalloc(sizeof(*c));
    }
    if (c != NULL && n->auth != NULL &&
        (c->principal = principal_new(n, id, from)) == NULL) {
        kv_mem_free(c);
        c = NULL;
    }
    if (c == NULL) {
        cs->stats.refused++;
        node_log(n, LOG_WARN, "conn=%llu node=%u refused=too_many open=%u",
                 (unsigned long long)id, n->config.id, cs->table.count);
        return false;
    }
    c->magic = CONN_MAGIC;
    c->id = id;
    c->node = n;
    c->protocol = &rpc_protocol;
    c->session = c;
    conn_rpc_init(&c->rpc);
    buf_init(&c->in, KV_REQUEST_BYTES_MAX + CONN_STALE_BYTES_MAX);
    buf_init(&c->out, CONN_OUTPUT_BYTES_MAX);
    KV_ASSERT(idmap_add(&cs->table, id, c) == 0);
    cs->stats.accepted++;
    cs->stats.open++;
    return true;
}

/* Returns false if the protocol's session cannot be created. */
static bool conn_speak(struct node *n, struct conn *c, const struct conn_protocol *p,
                       struct kv_bytes first)
{
    void *session = p->open(n, c->id, c->principal);

    conn_rpc_keep_head(&c->rpc, first);
    if (session == NULL) {
        conn_finish(n, c->id, false);
        return false;
    }
    c->protocol = p;
    c->session = session;
    return true;
}

/* Selects the protocol. `GET ` begins both an HTTP request and an inline Redis command,
 * so such input waits in c->in until its first line is complete. */
static void conn_first_data(struct node *n, struct conn *c, struct kv_bytes data)
{
    struct conns *cs = n->conns;
    bool has_waited = c->in.len > 0;
    bool is_kept = !has_waited || conn_append(cs, c, data.data, data.len);
    struct kv_bytes first = has_waited ? buf_bytes(&c->in) : data;
    int rc = cs->http->detect(first);
    struct buf waiting;

    if (rc == KV_EAGAIN && !has_waited) {
        is_kept = conn_append(cs, c, data.data, data.len);
    }
    if (!is_kept) {
        conn_finish(n, c->id, false);
        return;
    }
    if (rc == KV_EAGAIN) {
        partial_begin(n, c);
        return;
    }
    c->has_spoken = true;
    partial_end(cs, c);
    waiting = c->in;
    cs->stats.input_bytes -= waiting.cap;
    buf_init(&c->in, waiting.max);
    if ((!has_waited && !resp_begins(data.data[0])) ||
        conn_speak(n, c, rc == 0 ? cs->http : cs->resp, first)) {
        conn_feed(n, c, first.data, first.len);
    }
    buf_close(&waiting);
}

void conn_data(struct node *n, uint64_t id, const uint8_t *data, size_t len)
{
    struct conns *cs = n->conns;
    struct conn *c = idmap_find(&cs->table, id);

    kv_prefetch(c, sizeof *c);
    if (c == NULL || c->is_closing) {
        return;
    }
    KV_ASSERT(c->magic == CONN_MAGIC);
    principal_prefetch(c->principal);
    kv_prefetch(c->session, c->protocol->prefetch_bytes);
    cs->stats.bytes_in += len;
    if (!c->has_spoken && len > 0) {
        conn_first_data(n, c, kv_bytes(data, len));
        return;
    }
    if (c->is_paused && c->in.len > 0 && !c->is_partial) {
        conn_keep_rest(n, c, data, len); /* Behind what waits already. */
        return;
    }
    conn_feed(n, c, data, len);
}

void conn_closed(struct node *n, uint64_t id)
{
    struct conn *c = idmap_find(&n->conns->table, id);

    if (c != NULL) {
        n->hooks->conn_closed(n, id);
        leader_cache_conn_closed(n, id);
        conn_forget(n->conns, c);
    }
}

/* Ends a conn from our side. */
static void conn_end(struct node *n, struct conn *c, bool now)
{
    n->env->ops->conn_close(n->env, c->id, now);
    n->hooks->conn_closed(n, c->id);
    leader_cache_conn_closed(n, c->id);
    conn_forget(n->conns, c);
}

static void conn_resume(struct node *n, struct conn *c)
{
    struct conns *cs = n->conns;
    struct buf waiting = c->in;

    c->is_paused = false;
    cs->stats.paused--;
    n->env->ops->conn_read(n->env, c->id, true);
    if (c->is_partial) { /* Its time begins anew: it could not be read. */
        partial_end(cs, c);
        partial_begin(n, c);
    }
    if (c->is_partial || waiting.len == 0) {
        return; /* c->in, if anything, is the message at hand. */
    }
    cs->stats.input_bytes -= waiting.cap;
    buf_init(&c->in, waiting.max);
    conn_feed(n, c, waiting.data, waiting.len);
    buf_close(&waiting);
}

void conns_resume(struct node *n)
{
    struct conns *cs = n->conns;
    uint32_t cursor = 0;
    struct conn *c;

    if (cs->resumable == 0) {
        return;
    }
    cs->resumable = 0;
    while (cs->stats.paused > 0 && (c = idmap_next(&cs->table, &cursor)) != NULL) {
        if (c->is_paused && !c->is_closing && conn_has_room(c)) {
            conn_resume(n, c);
        }
    }
}

/* Sends a conn's replies of this turn. False: the conn is gone. */
static bool conn_send(struct node *n, struct conn *c)
{
    struct conns *cs = n->conns;
    int rc = c->out.error;

    if (rc == 0 && c->out.len > 0) {
        cs->stats.bytes_out += c->out.len;
        rc = n->env->ops->conn_send(n->env, c->id, buf_bytes(&c->out));
        slow_set(cs, c, (size_t)n->env->ops->conn_queued(n->env, c->id));
    }
    if (rc != 0 || c->queued > CONN_OUTPUT_BYTES_MAX) {
        cs->stats.closed_slow++;
        node_log(n, LOG_WARN, "conn=%llu node=%u closed=slow_reader queued=%zu",
                 (unsigned long long)c->id, n->config.id, c->queued + c->out.len);
        conn_end(n, c, true);
        return false;
    }
    conn_out_release(cs, c);
    if (c->is_closing) {
        conn_end(n, c, false);
        return false;
    }
    if (c->protocol->drained != NULL) {
        c->protocol->drained(c->session);
    }
    if (!c->protocol->pauses_on_input && conn_is_full(c)) {
        conn_pause(n, c);
        cs->look_ms = KV_MIN(cs->look_ms, n->now_ms + 1); /* It may all be gone then. */
    }
    return true;
}

void conns_flush(struct node *n)
{
    struct conns *cs = n->conns;

    while (cs->dirty != NULL) {
        struct conn *c = cs->dirty;

        cs->dirty = c->next_dirty;
        c->is_dirty = false;
        (void)conn_send(n, c);
    }
}

/* ---- time ---- */

/* Looks how much the slow readers have taken; frees memory if that is needed. */
static void conns_look(struct node *n)
{
    struct conns *cs = n->conns;
    struct conn *c = cs->slow, *worst = NULL;

    while (c != NULL) {
        struct conn *next = c->next_slow;

        slow_set(cs, c, (size_t)n->env->ops->conn_queued(n->env, c->id));
        if (c->is_paused && conn_has_room(c)) {
            cs->resumable++;
        }
        if (c->protocol->drained != NULL) {
            c->protocol->drained(c->session);
        }
        worst = c->is_slow && (worst == NULL || c->queued > worst->queued) ? c : worst;
        c = next;
    }
    if (cs->stats.output_bytes > cs->output_bytes_max && worst != NULL) {
        cs->stats.closed_slow++;
        node_log(n, LOG_WARN, "conn=%llu node=%u closed=slow_reader queued=%zu all=%zu",
                 (unsigned long long)worst->id, n->config.id, worst->queued,
                 cs->stats.output_bytes);
        conn_end(n, worst, true);
    }
}

void conns_tick(struct node *n)
{
    struct conns *cs = n->conns;

    while (cs->partial_head != NULL &&
           n->now_ms >= cs->partial_head->partial_ms + CONN_PARTIAL_MS_MAX) {
        struct conn *c = cs->partial_head;

        /* The node has stopped reading, so the client is not to blame. But half a
         * message takes memory from others: it may stay only while there is enough. */
        if (c->is_paused && cs->stats.input_bytes <= cs->input_bytes_max / 2) {
            partial_end(cs, c);
            partial_begin(n, c);
            continue;
        }
        cs->stats.closed_slow++;
        node_log(n, LOG_INFO, "conn=%llu node=%u closed=slow_sender bytes=%u",
                 (unsigned long long)c->id, n->config.id, conn_rpc_seen(&c->rpc));
        partial_end(cs, c);
        c->protocol->refuse(c->session, KV_ETIMEOUT,
                            "the request did not arrive completely within 30 s");
        conn_finish(n, c->id, false);
    }
    if (cs->slow != NULL && n->now_ms >= cs->look_ms) {
        cs->look_ms = n->now_ms + CONN_LOOK_MS;
        conns_look(n);
    }
}

uint64_t conns_deadline_ms(const struct conns *cs)
{
    uint64_t first = UINT64_MAX;

    if (cs->resumable > 0) {
        return 0;
    }
    if (cs->partial_head != NULL) {
        first = cs->partial_head->partial_ms + CONN_PARTIAL_MS_MAX;
    }
    return cs->slow != NULL ? KV_MIN(first, cs->look_ms) : first;
}

void conns_stats_get(const struct conns *cs, struct conns_stats *out)
{
    *out = cs->stats;
}

/* ---- accounts ---- */

struct inflight_sum {
    const struct conns *cs;
    uint32_t count;
};

static void inflight_add(const struct request *req, void *ctx)
{
    struct inflight_sum *sum = ctx;

    sum->count +=
        req->origin == REQ_FROM_CONN && idmap_find(&sum->cs->table, req->conn) != NULL;
}

/* Messages at hand, oldest first; none is too old. */
static uint32_t partial_check(const struct node *n, uint64_t now_ms)
{
    uint64_t last_ms = 0;
    uint32_t count = 0;

    for (const struct conn *c = n->conns->partial_head; c != NULL;
         c = c->next_partial) {
        KV_ASSERT(c->is_partial && c->partial_ms >= last_ms);
        KV_ASSERT(now_ms <= c->partial_ms + CONN_PARTIAL_MS_MAX);
        last_ms = c->partial_ms;
        count++;
    }
    return count;
}

void conns_check(const struct node *n, uint64_t now_ms, bool is_quiet)
{
    const struct conns *cs = n->conns;
    struct inflight_sum under_way = {.cs = cs};
    struct conns_stats sum = {0};
    uint32_t slow = 0, partial = 0, inflight = 0, cursor = 0;
    const struct conn *c;

    while ((c = idmap_next(&cs->table, &cursor)) != NULL) {
        sum.open++;
        sum.paused += c->is_paused;
        sum.input_bytes += c->in.cap;
        sum.output_bytes += c->queued;
        slow += c->is_slow;
        partial += c->is_partial;
        KV_ASSERT(!c->is_dirty && c->out.len == 0); /* All answers have gone out. */
        KV_ASSERT_IMPLIES(c->is_paused && conn_has_room(c), cs->resumable > 0);
        inflight += c->inflight;
    }
    idmap_check(&cs->table);
    request_pool_each(n->requests, inflight_add, &under_way);
    KV_ASSERT(sum.open == cs->stats.open);
    KV_ASSERT(sum.paused == cs->stats.paused);
    KV_ASSERT(sum.input_bytes == cs->stats.input_bytes);
    KV_ASSERT(sum.output_bytes == cs->stats.output_bytes);
    KV_ASSERT(slow == cs->slow_count);
    KV_ASSERT(partial == partial_check(n, now_ms));
    KV_ASSERT(inflight == under_way.count);
    KV_ASSERT_IMPLIES(is_quiet, sum.open == 0);
}
