/* server/request/conn_input.c - splits client input into messages and executes them.
 *
 * Input is scanned in place; only an incomplete message is copied. If the memory for
 * input is exhausted, a message is scanned to its end, discarded and answered with
 * BUSY. A paused connection buffers the input that was already read, and scans it when
 * it resumes. Once the event loop iteration has spent its work budget, connections with
 * more than WORK_SMALL_BYTES of input are paused too, and resume in order of
 * arrival. */
#include "server/request/conn_internal.h"

#include "common/base/err.h"
#include "common/base/prefetch.h"
#include "rpc/resp.h"
#include "server/request/admission.h"

/* Returns true if the message at `data` must wait. A connection at its limit of
 * requests in flight is still read, up to the first request that is not urgent. A
 * fragment that is too short to show its method is accepted. */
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
    return priority_of_message(head) != PRIORITY_URGENT &&
           (len >= CONN_HEAD_BYTES || rpc_head_method(head) != RPC_UNKNOWN);
}

static void conn_blame(struct node *n, const struct conn *c, const char *why)
{
    if (n->now_ms >= c->conns->broken_ms) { /* Limits the rate of warnings. */
        c->conns->broken_ms = n->now_ms + CONN_BROKEN_MS;
        node_log(n, LOG_WARN, "client=closed node=%u why=\"%s\" speaks=\"%s\"",
                 n->config.id, why, conn_rpc_guess_protocol(&c->rpc));
    }
    c->conns->stats.closed_protocol++;
    node_log(n, LOG_DEBUG, "conn=%llu node=%u closed=protocol why=\"%s\"",
             (unsigned long long)c->id, n->config.id, why);
}

/* Handles a protocol error: flushes pending replies, then closes the connection. */
static void conn_break(struct node *n, struct conn *c, const char *why)
{
    conn_blame(n, c, why);
    c->is_closing = true;
    conn_mark(c->conns, c);
}

/* ---- input ---- */

static bool conn_append(struct conns *cs, struct buf *b, const uint8_t *data,
                        size_t len)
{
    size_t before = b->cap;

    buf_append(b, data, len);
    cs->stats.input_bytes += b->cap - before;
    return b->error == 0;
}

/* A connection's own message may exceed the limit if no other input is buffered, so
 * that every limit admits the largest message. */
static bool input_fits(const struct conn *c, size_t len)
{
    size_t others = c->conns->stats.input_bytes - c->in.cap;

    return others == 0 || others + len <= c->conns->input_bytes_max;
}

/* Buffers part of the current message; returns false if memory is exhausted. Each
 * connection may buffer PRIORITY_URGENT_BYTES_MAX regardless of the shared limit, so
 * that urgent requests are never dropped. */
static bool conn_keep(struct conns *cs, struct conn *c, const uint8_t *data, size_t len)
{
    if (!input_fits(c, len) && c->in.len + len > PRIORITY_URGENT_BYTES_MAX) {
        return false;
    }
    return conn_append(cs, &c->in, data, len);
}

/* Buffers the one or two reads that arrived before the pause took effect, even above
 * the shared limit for input. This is safe because a connection is paused only if it
 * has much work in flight, which has its own limit, or if its input fits. */
static void conn_keep_rest(struct node *n, struct conn *c, const uint8_t *data,
                           size_t len)
{
    if (!conn_append(c->conns, &c->rest, data, len)) {
        conn_break(n, c, "too much input while the connection was paused");
    }
}

static void conn_in_release(struct conns *cs, struct conn *c)
{
    cs->stats.input_bytes -= c->in.cap;
    buf_close(&c->in);
}

/* libkv takes any reply to `hello` as proof that the node serves it, and would send
 * writes whose outcome then stays unknown. */
static void excess_refuse(struct node *n, struct conn *c)
{
    if (rpc_head_method(kv_bytes(c->rpc.head, c->rpc.head_len)) != RPC_HELLO) {
        c->protocol->refuse(c->session, KV_EBUSY,
                            "max number of clients reached; try another node, or raise "
                            "--max-connections");
    }
    conn_finish(n, c->id, false);
}

/* Handles a complete message. `data` holds its last `len` bytes, and c->in the rest. */
static void conn_whole(struct node *n, struct conn *c, const uint8_t *data, size_t len)
{
    struct conns *cs = c->conns;

    partial_end(cs, c);
    if (c->in.len > 0 && !c->is_dropping && !conn_keep(cs, c, data, len)) {
        c->is_dropping = true;
    }
    if (c->is_excess) {
        excess_refuse(n, c);
    } else if (c->is_dropping) {
        struct rpc_error error;

        cs->stats.busy++;
        admission_error(n, PRIORITY_ORDINARY, cs->stats.input_bytes / 1024,
                        "the node's memory for input is used up; try again later",
                        &error);
        c->protocol->dropped(c->session, error.text);
    } else {
        struct kv_bytes message =
            c->in.len > 0 ? buf_bytes(&c->in) : kv_bytes(data, len);

        if (!c->protocol->execute(c->session, message)) {
            conn_break(n, c, "not a request");
        }
    }
    conn_in_release(cs, c);
    c->is_dropping = false;
}

/* Pauses a connection whose input must wait, and buffers that input. Returns false if
 * it need not wait. `is_its_turn` means that the connection has just reached the head
 * of the deferred queue. */
static bool conn_waits(struct node *n, struct conn *c, struct kv_bytes input,
                       bool is_its_turn)
{
    struct conns *cs = c->conns;

    if (c->is_partial || c->is_excess || !conn_holds_back(c, input.data, input.len)) {
        if (c->in.len + input.len <= WORK_SMALL_BYTES || c->protocol->queues_input ||
            c->is_dropping || c->is_excess ||
            (work_budget_lasts(&cs->budget) &&
             (is_its_turn || dlist_is_empty(&cs->deferred)))) {
            return false;
        }
        if (!input_fits(c, input.len)) {
            c->is_dropping = true;
            return false;
        }
        deferred_begin(cs, c);
    }
    conn_pause(n, c);
    conn_keep_rest(n, c, input.data, input.len);
    return true;
}

/* Scans new input and executes each complete message. */
static void conn_feed(struct node *n, struct conn *c, const uint8_t *data, size_t len,
                      bool is_its_turn)
{
    struct conns *cs = c->conns;

    while (len > 0 && !c->is_closing &&
           !conn_waits(n, c, kv_bytes(data, len), is_its_turn)) {
        bool is_timed = c->in.len + len > WORK_SMALL_BYTES;
        uint64_t begin_us = 0;
        size_t part;
        int rc;

        if (is_timed) { /* Only large input counts against the work budget. */
            begin_us = node_recent_us(n);
        }
        rc = c->protocol->feed(c->session, data, len, &part, &c->is_dropping);
        if (c->principal != NULL &&
            !principal_takes(c->principal, rc == 0 ? part : len, rc == 0)) {
            conn_break(n, c, "too much input before authentication");
            return;
        }
        if (rc == KV_EAGAIN) { /* The message is incomplete. */
            partial_begin(n, c);
            if (c->is_dropping || c->is_excess || !conn_keep(cs, c, data, len)) {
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
        if (is_timed) {
            work_budget_charge(&cs->budget, begin_us, node_clock_us(n));
        }
        data += part;
        len -= part;
    }
}

/* ---- events ---- */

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
    struct conns *cs = c->conns;
    bool has_waited = c->in.len > 0;
    struct kv_bytes first = data;
    bool is_kept = true;
    struct buf waiting;
    int rc;

    if (has_waited) {
        is_kept = conn_append(cs, &c->in, data.data, data.len);
        first = buf_bytes(&c->in);
    }
    rc = cs->http->detect(first);
    if (rc == KV_EAGAIN && !has_waited) {
        is_kept = conn_append(cs, &c->in, data.data, data.len);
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
    /* A connection starts with MessagePack-RPC, which needs no other session. */
    if ((!has_waited && !resp_begins(data.data[0])) ||
        conn_speak(n, c, rc == 0 ? cs->http : cs->resp, first)) {
        conn_feed(n, c, first.data, first.len, false);
    }
    buf_close(&waiting);
}

void conn_data(struct node *n, uint64_t id, const uint8_t *data, size_t len)
{
    struct conn *c = conn_find(n, id);

    kv_prefetch(c, sizeof *c);
    if (c == NULL || c->is_closing) {
        return;
    }
    KV_ASSERT(c->magic == CONN_MAGIC);
    principal_prefetch(c->principal);
    kv_prefetch(c->session, c->protocol->prefetch_bytes);
    c->conns->stats.bytes_in += len;
    c->late_bytes += len;
    if (!c->has_spoken && len > 0) {
        conn_first_data(n, c, kv_bytes(data, len));
        return;
    }
    if (c->rest.len > 0) {
        conn_keep_rest(n, c, data, len); /* After the input that is buffered. */
        return;
    }
    conn_feed(n, c, data, len, false);
}

size_t conns_input_bytes(const struct conns *cs)
{
    return cs->stats.input_bytes;
}

static void conn_resume(struct node *n, struct conn *c)
{
    struct conns *cs = c->conns;
    struct buf waiting = c->rest;
    bool is_its_turn = c->is_deferred;

    deferred_end(cs, c);
    c->is_paused = false;
    cs->stats.paused--;
    n->env->ops->conn_read(n->env, c->id, true);
    if (c->is_partial) { /* Restarts the timeout, since reading was paused. */
        partial_end(cs, c);
        partial_begin(n, c);
    }
    cs->stats.input_bytes -= waiting.cap;
    buf_init(&c->rest, waiting.max);
    conn_feed(n, c, waiting.data, waiting.len, is_its_turn);
    buf_close(&waiting);
}

static void port_resume(struct node *n, struct conns *cs)
{
    uint32_t cursor = 0;
    struct conn *c;

    while (!dlist_is_empty(&cs->deferred) && work_budget_lasts(&cs->budget)) {
        conn_resume(n, DLIST_ITEM(cs->deferred.first, struct conn, deferred_link));
    }
    if (cs->resumable == 0) {
        return;
    }
    cs->resumable = 0;
    while (cs->stats.paused > 0 && (c = idmap_next(&cs->table, &cursor)) != NULL) {
        if (c->is_paused && !c->is_deferred && !c->is_closing && conn_has_room(c)) {
            conn_resume(n, c);
        }
    }
}

void conns_resume(struct node *n)
{
    for (struct conns *cs = n->conns; cs != NULL; cs = cs->next) {
        port_resume(n, cs);
    }
}
