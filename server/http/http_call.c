/* server/http/http_call.c - submits a request to the node and converts its response.
 *
 * A write that another node executes is numbered (server/request/once.h), unless the
 * client has supplied a session or an idempotency key. */
#include "server/http/http_internal.h"

#include <stdio.h>

#include "rpc/error_detail.h"
#include "rpc/feature_level.h"
#include "server/apply/txn.h"
#include "server/group/group.h"
#include "server/http/openapi.h"
#include "server/lock/lock_wait.h"
#include "server/request/resolve.h"
#include "server/watch/watch.h"

#define BIT(name) RPC_OPT_BIT(RPC_OPT_##name)

enum {
    CALL_WATCH_WAIT_MS = 30 * 1000, /* Default of wait_ms. */
    CALL_DEDUP_BYTES = 64,          /* Of the options session, seq and stamp. */
};

/* ---- deduplication ---- */

/* The request that was written to frontend->spare replaces frontend->message. */
static void message_replace(struct http *frontend)
{
    struct buf before = frontend->message;

    frontend->message = frontend->spare;
    frontend->spare = before;
    if (before.error != 0) {
        frontend->message.error = before.error;
    }
    http_buf_reset(&frontend->spare);
}

static void option_add(struct http *frontend, const char *name, uint64_t value)
{
    if (frontend->message.error == 0) {
        rpc_option_add(&frontend->spare, buf_bytes(&frontend->message), name, value);
        message_replace(frontend);
    }
}

static void option_strip(struct http *frontend, const char *name)
{
    if (frontend->message.error == 0) {
        rpc_option_strip(&frontend->spare, buf_bytes(&frontend->message), name);
        message_replace(frontend);
    }
}

static void dedup_release(struct http_session *s)
{
    (void)once_end(s->frontend->node, &s->request.once, 0, kv_bytes(NULL, 0));
}

/* Numbers the write in frontend->message, if a session is free. */
static void dedup_begin(struct http_session *s)
{
    struct http_request *r = &s->request;

    if (once_begin(s->frontend->node,
                   r->method == RPC_KV_TXN ? ONCE_ANY_SLOT : ONCE_SLOT, r->slot,
                   &r->once)) {
        option_add(s->frontend, "session", r->once.session);
        option_add(s->frontend, "seq", r->once.seq);
        option_add(s->frontend, "stamp", r->once.stamp_ms);
    }
}

static bool txn_writes(const struct rpc_request *q)
{
    for (int list = RPC_TXN_THEN; list < RPC_TXN_LISTS_COUNT; list++) {
        for (uint32_t i = 0; i < q->txn[list].count; i++) {
            struct rpc_txn_op op;

            rpc_txn_op_get(&q->txn[list], i, &op);
            if (txn_verb_writes(op.verb)) {
                return true;
            }
        }
    }
    return false;
}

/* Numbers the write `q` in frontend->message, unless this node leads its group: the
 * client's connection then ends with the leader. */
static void dedup_number(struct http_session *s, const struct rpc_request *q)
{
    struct http *frontend = s->frontend;
    struct node *n = frontend->node;
    uint16_t slot = resolve_first_slot(q);
    const struct group *g = NULL;

    if (q->method != RPC_KV_TXN && n->map_known) {
        g = node_group(n, n->map.slots[slot]);
    }
    if ((g != NULL && group_is_leader(g)) ||
        frontend->message.len > KV_REQUEST_BYTES_MAX - CALL_DEDUP_BYTES) {
        return;
    }
    s->request.slot = slot;
    dedup_begin(s);
}

/* Schedules the write for another attempt with a new number and stamp. */
static void dedup_renumber(struct http_session *s, const struct request *req)
{
    struct http *frontend = s->frontend;

    buf_reset(&frontend->message);
    buf_append_bytes(&frontend->message, req->message);
    option_strip(frontend, "session");
    option_strip(frontend, "seq");
    option_strip(frontend, "stamp");
    dedup_begin(s);
    buf_close(&s->held);
    frontend->message.max = s->held.max;
    s->held = frontend->message; /* With its error, which submit() reports. */
    buf_init(&frontend->message, HTTP_BODY_BYTES_MAX);
    s->state = HTTP_STATE_RESEND;
    http_wake(s);
}

/* ---- requests ---- */

static void submit(struct http_session *s, const struct buf *message, bool may_resend)
{
    struct rpc_error error;
    int rc;

    s->state = HTTP_STATE_CALL;
    if (message->error != 0) {
        rc = rpc_error_set(&error, KV_EBUSY, "no memory for the request; try again");
    } else {
        rc = conn_submit(s->frontend->node, s->conn, buf_bytes(message), may_resend,
                         &error);
    }
    if (rc != 0) {
        dedup_release(s);
        http_refuse(s, 0, rc, "%s", error.text);
    }
}

/* Completes and submits `q`, which is frontend->message decoded. */
static void prepare_and_submit(struct http_session *s, struct rpc_request *q)
{
    struct http *frontend = s->frontend;
    struct rpc_options *o = &q->options;
    bool is_deduplicated = (o->has & (BIT(session) | BIT(idem))) != 0;

    if (s->request.is_raw && q->method == RPC_KV_GET &&
        (o->has & (BIT(fence) | BIT(fill) | BIT(fill_ms))) != 0) {
        http_refuse(
            s, 0, KV_EBADREQUEST,
            "GET takes neither fence nor fill options, because they change state; "
            "use POST /v1/kv.get");
        return;
    }
    s->request.is_conditional = (o->has & BIT(if_rev)) != 0 ||
                                (q->method == RPC_KV_PUT && (o->has & BIT(fill)) != 0);
    if (q->method == RPC_KV_WATCH) {
        http_poll_begin(s, o);
    } else if (q->method == RPC_KV_RANGE && (o->has & BIT(token)) == 0) {
        o->has |= BIT(token); /* The result's token is where a watch can start. */
        rpc_request_encode(&frontend->spare, q);
        message_replace(frontend);
    } else if (rpc_method_lock(q->method) == RPC_LOCK_ACQUIRE && o->wait_ms > 0) {
        option_add(frontend, "waiter", lock_wait_waiter_new(frontend->node));
        /* http_call_cancel() needs the request to leave the lock's queue. */
        buf_append_bytes(&s->held, buf_bytes(&frontend->message));
    } else if (q->method == RPC_KV_TXN &&
               (o->has & (BIT(idem) | BIT(stamp))) == BIT(idem) && !txn_writes(q)) {
        /* A duplicate may lack results, and reading again is harmless. */
        dedup_number(s, q);
        option_strip(frontend, "idem");
        if ((o->has & BIT(idem_ttl_ms)) != 0) {
            option_strip(frontend, "idem_ttl_ms");
        }
    } else if (rpc_method_is_once(q->method) && q->method != RPC_KV_DELRANGE &&
               !is_deduplicated) {
        dedup_number(s, q);
    }
    submit(s, &frontend->message, is_deduplicated || s->request.once.session != 0);
}

/* Submits frontend->message. */
static void decode_and_submit(struct http_session *s)
{
    struct buf *message = &s->frontend->message;
    struct rpc_request q;
    struct rpc_error error;
    int rc = rpc_request_decode(&s->frontend->decoder, buf_bytes(message), &q, &error);

    if (rc == 0) {
        prepare_and_submit(s, &q);
    } else {
        message->error = rc == KV_ENOMEM ? rc : 0;
        submit(s, message, false); /* The node refuses and counts it. */
    }
}

static void respond_openapi(struct http_session *s)
{
    struct buf *document = &s->frontend->openapi;

    if (document->len == 0) {
        openapi_write(document);
    }
    if (document->error != 0) {
        buf_reset(document);
        http_refuse(s, 0, KV_EBUSY, "no memory for the response");
    } else {
        http_respond(s, 200, HTTP_JSON_TYPE, buf_bytes(document));
    }
}

void http_call_begin(struct http_session *s, struct kv_bytes idem,
                     struct kv_bytes target, struct kv_bytes body)
{
    struct http *frontend = s->frontend;
    struct buf *message = &frontend->message;
    struct http_json_call call = {.method = s->request.method, .idem = idem};
    struct kv_bytes key = target, query = {0};
    const uint8_t *question = NULL;
    struct rpc_error error;
    int rc;

    if (call.method == RPC_UNKNOWN) {
        respond_openapi(s);
        return;
    }
    if (call.method == RPC_HELLO) {
        http_cluster_hello(s);
        return;
    }
    if (target.len > 0) {
        question = memchr(target.data, '?', target.len);
    }
    if (question != NULL) {
        key.len = (size_t)(question - target.data);
        query = kv_bytes(question + 1, target.len - key.len - 1);
    }
    if (s->request.is_raw) {
        rc = http_json_raw_request(&call, key, query, body, message, &error);
    } else {
        rc = http_json_request(&call, body, message, &error);
    }
    /* `idem` and `target` may be views into `held`, so it is emptied only now. */
    buf_reset(&s->held);
    s->request.wait_end_ms =
        frontend->node->now_ms + (call.has_wait ? call.wait_ms : CALL_WATCH_WAIT_MS);
    if (rc != 0) {
        http_refuse(s, 0, rc, "%s", error.text);
    } else if (call.cluster == 0 || http_cluster_admit(s, call.cluster)) {
        decode_and_submit(s);
    }
    http_buf_reset(message);
}

void http_call_resend(struct http_session *s)
{
    struct buf message = s->held;

    buf_init(&s->held, message.max);
    submit(s, &message, s->request.once.session != 0);
    buf_close(&message);
}

/* A waiting acquire has been authorized, because a denial would have completed it. */
void http_call_cancel(struct http_session *s)
{
    struct node *n = s->frontend->node;
    struct rpc_request q;
    struct rpc_error error;

    dedup_release(s);
    if (s->state == HTTP_STATE_REPLY) {
        conn_output_hold(n, -(int64_t)s->held.len);
    }
    if (s->state == HTTP_STATE_CALL && s->held.len > 0 &&
        rpc_request_decode(&s->frontend->decoder, buf_bytes(&s->held), &q, &error) ==
            0) {
        lock_wait_cancel(n, &q);
    }
}

/* ---- responses ---- */

static void respond_raw(struct http_session *s, const struct rpc_reply *reply)
{
    char headers[160];

    if (!reply->found) {
        buf_append_bytes(
            &s->frontend->body,
            kv_bytes_str("{\"error\":\"NOT_FOUND\",\"message\":\"the key does "
                         "not exist\",\"outcome\":\"not_done\"}\n"));
        http_respond_json(s, 404);
        return;
    }
    (void)snprintf(headers, sizeof headers,
                   "Content-Type: application/octet-stream\r\n"
                   "Cross-Origin-Resource-Policy: same-origin\r\n"
                   "Kvd-Revision: %llu\r\n",
                   (unsigned long long)reply->rev);
    http_respond(s, 200, headers, reply->value);
}

/* Returns true if every node gives this error to every copy of the request. Below the
 * newest feature level, another node may know an option that is refused here. */
static bool error_is_final(const struct node *n, int code)
{
    bool is_about_request = code == KV_EBADREQUEST || code == KV_ETOOLARGE ||
                            code == KV_ECROSSSLOT || code == KV_EOVERFLOW;

    return is_about_request && n->map_known && n->map.level == LEVEL_NEWEST;
}

static void respond_error(struct http_session *s, const struct request *req, int code,
                          struct kv_bytes text)
{
    const struct node *n = req->node;
    struct buf *body = &s->frontend->body;
    struct rpc_error_detail detail = rpc_error_detail_parse(code, text);
    int status = http_json_error(code, text, body);
    uint8_t slots[KV_SLOTS / 8];

    if (detail.cause == RPC_CAUSE_NO_VALUES ||
        (rpc_method_is_write(s->request.method) && error_is_final(n, code))) {
        http_json_error_add_true("final", body);
    }
    /* A client has no map, so it cannot tell which other keys have this group's time.
     * A range delete can be refused by any group. */
    if (rpc_cause_is_stamp(detail.cause) && n->map_known &&
        s->request.method != RPC_KV_DELRANGE) {
        http_cluster_slots(n, req->slot, slots);
        http_json_error_add_hex("slots", kv_bytes(slots, sizeof slots), body);
    }
    http_respond_json(s, status);
}

/* Handles the results that need more than a conversion. Returns false for others. */
static bool result_handle(struct http_session *s, struct kv_bytes tail)
{
    const struct http_request *r = &s->request;
    bool is_raw_get = r->is_raw && r->method == RPC_KV_GET;
    struct rpc_reply reply;

    if (r->method == RPC_KV_WATCH) {
        s->state = HTTP_STATE_POLL;
        http_wake(s);
        return true;
    }
    if (!is_raw_get && !(r->is_raw && r->is_conditional)) {
        return false;
    }
    if (rpc_reply_decode_tail(&s->frontend->decoder, tail, r->method, &reply) != 0) {
        http_refuse(s, 0, is_raw_get ? KV_EBUSY : KV_EUNKNOWN,
                    "no memory for the response");
    } else if (is_raw_get) {
        respond_raw(s, &reply);
    } else if (r->is_raw && !reply.swapped) {
        int status = http_json_reply(r->method, tail, &s->frontend->body);

        http_respond_json(s, status == 200 ? 412 : status);
    } else {
        return false;
    }
    return true;
}

/* A large result is converted in http_flush(), within the work budget. */
static void respond_converted(struct http_session *s, struct kv_bytes tail)
{
    if (tail.len > CONN_OUTPUT_SMALL_BYTES) {
        buf_reset(&s->held);
        buf_append_bytes(&s->held, tail);
        if (s->held.error == 0) {
            conn_output_hold(s->frontend->node, (int64_t)tail.len);
            s->state = HTTP_STATE_REPLY;
            http_wake(s);
            return;
        }
    }
    http_respond_json(s, http_json_reply(s->request.method, tail, &s->frontend->body));
}

/* The result follows the nil that a successful response has in place of an error. */
static void respond_msgpack(struct http_session *s, struct kv_bytes tail)
{
    http_respond(s, 200, "Content-Type: " HTTP_MSGPACK "\r\n",
                 kv_bytes(tail.data + 1, tail.len - 1));
}

void http_call_convert(struct http_session *s)
{
    struct node *n = s->frontend->node;
    struct buf *body = &s->frontend->body;
    int status;

    /* JSON can be six times as large as the result that was admitted. */
    if (conn_output_is_exceeded(n)) {
        http_wake_at(s, n->now_ms + HTTP_MEMORY_CHECK_MS);
        return;
    }
    status = http_json_reply(s->request.method, buf_bytes(&s->held), body);
    conn_output_hold(n, -(int64_t)s->held.len);
    conn_output_add(n, body->len);
    http_respond_json(s, status);
}

void http_call_reply(void *session, const struct request *req, struct kv_bytes response)
{
    struct http_session *s = session;
    struct kv_bytes tail = {0}, text = {0};
    uint32_t msgid;
    int code;

    KV_ASSERT(s->state == HTTP_STATE_CALL);
    if (rpc_response_split(response, &msgid, &tail) == 0) {
        code = rpc_tail_error(tail, &text);
    } else {
        code = KV_ENOMEM;
    }
    if (code != 0 && s->request.method == RPC_KV_WATCH) {
        watches_conn_closed(req->node, s->conn); /* It may be open without a reply. */
    }
    if (once_end(req->node, &s->request.once, code, text) == ONCE_RESEND) {
        dedup_renumber(s, req);
    } else if (code == KV_ENOMEM) {
        http_refuse(s, 0, req->is_write ? KV_EUNKNOWN : KV_EBUSY,
                    "no memory for the response");
    } else if (code != 0) {
        respond_error(s, req, code, text);
    } else if (result_handle(s, tail)) {
        return;
    } else if (s->request.prefers_msgpack) {
        respond_msgpack(s, tail);
    } else {
        respond_converted(s, tail);
    }
}
