/* server/http/http.c - sessions and their timers; frames the client port's requests. */
#include "server/cluster/colocation.h"
#include "server/http/http_internal.h"

#include <stdarg.h>
#include <stdio.h>

#define HTTP_CHALLENGE "WWW-Authenticate: Basic realm=\"kvd\", charset=\"UTF-8\"\r\n"

enum {
    HTTP_SCRATCH_BYTES_MAX = 64 * 1024, /* An empty scratch buffer keeps this much, */
    HTTP_IDLE_BYTES_MAX = 512,          /* and an idle session this much. */
    HTTP_SWEEP_MS = 10,                 /* Minimum interval between deadline checks. */
    /* Unread output above which a monitoring connection is not read. */
    HTTP_MONITORING_PAUSE_BYTES = 256 * 1024,
    HTTP_BLANK_LINE = 0x0d0a0d0a,
};

/* ---- life cycle ---- */

static struct http *frontend_new(struct node *n)
{
    struct http *frontend = kv_mem_zalloc(sizeof *frontend);

    if (frontend == NULL || rpc_decoder_init(&frontend->decoder) != 0) {
        kv_mem_free(frontend);
        return NULL;
    }
    frontend->node = n;
    frontend->ready_end = &frontend->ready;
    frontend->sweep_ms = UINT64_MAX;
    frontend->salt = n->env->ops->random(n->env);
    buf_init(&frontend->message, HTTP_BODY_BYTES_MAX);
    buf_init(&frontend->spare, HTTP_BODY_BYTES_MAX);
    buf_init(&frontend->openapi, KV_RESPONSE_BYTES_MAX);
    buf_init(&frontend->body, CONN_OUTPUT_BYTES_MAX);
    return frontend;
}

void *http_session_new(struct node *n, uint64_t conn, size_t bytes)
{
    struct http_session *s;

    if (n->http == NULL) {
        n->http = frontend_new(n);
    }
    if (n->http == NULL) {
        return NULL;
    }
    s = kv_mem_zalloc(bytes);
    if (s == NULL) {
        return NULL;
    }
    s->frontend = n->http;
    s->conn = conn;
    buf_init(&s->held, CONN_OUTPUT_BYTES_MAX);
    dlist_prepend(&n->http->sessions, &s->link);
    return s;
}

static void *session_open(struct node *n, uint64_t conn, struct principal *principal)
{
    struct http_session *s = http_session_new(n, conn, sizeof *s);

    if (s != NULL) {
        s->principal = principal;
    }
    return s;
}

/* The session is freed by http_flush(), where it may still send a request. */
void http_session_close(void *session)
{
    struct http_session *s = session;

    s->is_closed = true;
    s->principal = NULL;
    http_wake(s);
}

static void session_free(struct http_session *s)
{
    dlist_remove(&s->frontend->sessions, &s->link);
    if (s->state == HTTP_STATE_LOGIN || s->is_monitoring) {
        secret_wipe(s->held.data, s->held.len);
    }
    buf_close(&s->held);
    kv_mem_free(s);
}

void http_free(struct http *frontend)
{
    if (frontend == NULL) {
        return;
    }
    while (!dlist_is_empty(&frontend->sessions)) {
        session_free(http_session_first(frontend));
    }
    rpc_decoder_close(&frontend->decoder);
    buf_close(&frontend->message);
    buf_close(&frontend->spare);
    buf_close(&frontend->openapi);
    buf_close(&frontend->body);
    kv_mem_free(frontend);
}

void http_buf_reset(struct buf *b)
{
    if (b->cap > HTTP_SCRATCH_BYTES_MAX) {
        buf_close(b);
    }
    buf_reset(b);
}

/* ---- responses ---- */

/* If memory runs out, conn.c closes the connection, so the outcome is unknown. */
void http_respond(struct http_session *s, int status, const char *headers,
                  struct kv_bytes body)
{
    const struct http_request *r = &s->request;
    struct node *n = s->frontend->node;
    uint32_t leader = colocation_sole_leader(n);
    /* During an election, there is nothing to say. */
    bool has_advice = leader != 0 ? leader != n->config.id : colocation_is_spreading(n);
    const struct http_response response = {.status = status,
                                           .names_leader = status == 200 && has_advice,
                                           .leader = leader,
                                           .headers = headers,
                                           .body = body,
                                           .omits_body = r->omits_body,
                                           .keeps_alive = r->keeps_alive,
                                           .is_1_0 = r->is_1_0};

    http_response_append(conn_resp_out(n, s->conn), &response);
    if (!r->keeps_alive) {
        conn_finish(n, s->conn, false);
    }
    if (s->held.cap > HTTP_IDLE_BYTES_MAX) {
        buf_close(&s->held);
    }
    buf_reset(&s->held);
    s->request = (struct http_request){0};
    s->state = HTTP_STATE_HEAD;
    conn_resp_go_on(n, s->conn);
}

static const char *json_headers(const struct http_request *r, int status)
{
    if (status == 401) {
        return HTTP_CHALLENGE HTTP_JSON_TYPE;
    }
    if (status != 405) {
        return HTTP_JSON_TYPE;
    }
    if (r->is_raw) {
        return HTTP_JSON_TYPE "Allow: GET, HEAD, PUT, DELETE\r\n";
    }
    if (r->method == RPC_UNKNOWN) {
        return HTTP_JSON_TYPE "Allow: GET, HEAD\r\n";
    }
    return HTTP_JSON_TYPE "Allow: POST\r\n";
}

void http_respond_json(struct http_session *s, int status)
{
    struct buf *body = &s->frontend->body;

    if (body->error != 0) {
        http_respond(s, 500, HTTP_JSON_TYPE,
                     kv_bytes_str("{\"error\":\"UNKNOWN\",\"message\":\"no memory for "
                                  "the response\",\"outcome\":\"unknown\"}\n"));
    } else {
        http_respond(s, status, json_headers(&s->request, status), buf_bytes(body));
    }
    http_buf_reset(body);
}

void http_refuse(struct http_session *s, int status, int code, const char *format, ...)
{
    char text[KV_ERROR_TEXT_MAX + 1];
    va_list args;
    int usual;

    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    buf_reset(&s->frontend->body);
    usual = http_json_error(code, kv_bytes_str(text), &s->frontend->body);
    http_respond_json(s, status != 0 ? status : usual);
}

/* Refuses a request that has not arrived in time, and closes the connection. The code
 * is not BAD_REQUEST, which clients take for the outcome of earlier attempts too. */
static void timeout_refuse(struct http_session *s, const char *why)
{
    s->request.keeps_alive = false;
    http_refuse(s, 408, KV_ETIMEOUT, "%s", why);
}

/* Refuses a request whose end cannot be found, and closes the connection. */
static int framing_error(struct http_session *s, int status, const char *why)
{
    int code = status == 413 || status == 431 ? KV_ETOOLARGE : KV_EBADREQUEST;

    s->request.keeps_alive = false;
    http_refuse(s, status, code, "%s", why);
    return code;
}

/* ---- chunked bodies ---- */

static int chunks_on_body(llhttp_t *parser, const char *at, size_t len)
{
    if (parser->data != NULL) {
        buf_append(parser->data, at, len);
    }
    return 0;
}

static int chunks_on_complete(llhttp_t *parser)
{
    (void)parser;
    return HPE_PAUSED;
}

/* Prepares `parser` for the first chunk. The data goes to `out`, unless it is NULL. */
static void chunks_begin(llhttp_t *parser, struct buf *out)
{
    static const char head[] = "PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";
    static const llhttp_settings_t settings = {
        .on_body = chunks_on_body, .on_message_complete = chunks_on_complete};

    llhttp_init(parser, HTTP_REQUEST, &settings);
    parser->data = out;
    (void)llhttp_execute(parser, head, sizeof head - 1);
}

static int chunks_feed(struct http_session *s, struct kv_bytes in, size_t *out_part)
{
    const char *text = (const char *)in.data;
    llhttp_errno_t rc = llhttp_execute(&s->scanner, text, in.len);

    if (rc != HPE_OK && rc != HPE_PAUSED) {
        return framing_error(s, 400, "the chunked encoding of the body is malformed");
    }
    *out_part = in.len;
    if (rc == HPE_PAUSED) {
        *out_part = (size_t)(llhttp_get_error_pos(&s->scanner) - text);
    }
    if (*out_part > HTTP_BODY_BYTES_MAX - s->request.scanned_bytes) {
        return framing_error(s, 413,
                             s->request.is_raw
                                 ? "the value exceeds 1 MiB; store it in several keys"
                                 : "the body exceeds 3 MiB; send less at a time");
    }
    s->request.scanned_bytes += (uint32_t)*out_part;
    return rc == HPE_OK ? KV_EAGAIN : 0;
}

/* ---- input ---- */

/* Finds the blank line. Only CRLF may end a line, so that neither llhttp nor a proxy
 * can see the head end elsewhere. An empty line before a request is a message by
 * itself. */
static int head_feed(struct http_session *s, struct kv_bytes in, size_t *out_part)
{
    struct http_request *r = &s->request;
    size_t len = KV_MIN(in.len, (size_t)HTTP_HEAD_BYTES_MAX - r->scanned_bytes);
    uint32_t last = r->last_four;

    for (size_t i = 0; i < len; i++) {
        if (((last & 0xff) == '\r') != (in.data[i] == '\n')) {
            return framing_error(s, 400, "each line of a request must end with CRLF");
        }
        last = last << 8 | in.data[i];
        if (last == HTTP_BLANK_LINE || last == (HTTP_BLANK_LINE & 0xffff)) {
            r->scanned_bytes = r->last_four = 0;
            *out_part = i + 1;
            return 0;
        }
    }
    r->last_four = last;
    r->scanned_bytes += (uint32_t)len;
    if (r->scanned_bytes < HTTP_HEAD_BYTES_MAX) {
        return KV_EAGAIN;
    }
    return framing_error(s, 431, "the request line and headers exceed 16 KiB");
}

static int session_feed(void *session, const uint8_t *data, size_t len,
                        size_t *out_part, bool *io_drops)
{
    struct http_session *s = session;
    struct http_request *r = &s->request;

    (void)io_drops; /* A message that is too large is an error here. */
    if (s->state == HTTP_STATE_HEAD) {
        return head_feed(s, kv_bytes(data, len), out_part);
    }
    KV_ASSERT(s->state == HTTP_STATE_BODY);
    if (r->is_chunked) {
        return chunks_feed(s, kv_bytes(data, len), out_part);
    }
    *out_part = KV_MIN(len, (size_t)r->body_bytes - r->scanned_bytes);
    r->scanned_bytes += (uint32_t)*out_part;
    return r->scanned_bytes < r->body_bytes ? KV_EAGAIN : 0;
}

/* session_feed() has written the response. */
static const char *session_reject(void *session, int code)
{
    (void)session;
    return code == KV_ETOOLARGE ? "the request is too large" : "not a request";
}

static void session_dropped(void *session, const char *busy)
{
    struct http_session *s = session;

    if (s->state != HTTP_STATE_BODY) {
        /* Without its header, a body has no known end. */
        s->request.keeps_alive = false;
    }
    http_refuse(s, 0, KV_EBUSY, "%s", busy);
}

static void session_refuse(void *session, int code, const char *why)
{
    struct http_session *s = session;

    if (code == KV_ETIMEOUT) {
        timeout_refuse(s, why);
        return;
    }
    s->request.keeps_alive = false;
    http_refuse(s, 0, code, "%s", why);
}

/* Keeps `bytes` for `state`. Returns false after it has refused the request. */
static bool hold(struct http_session *s, enum http_state state, struct kv_bytes bytes)
{
    buf_append_bytes(&s->held, bytes);
    if (s->held.error != 0) {
        s->request.keeps_alive = false;
        http_refuse(s, 0, KV_EBUSY, "no memory for the request; try again");
        return false;
    }
    s->state = state;
    return true;
}

/* Keeps what the call needs until the body has arrived. */
static void body_await(struct http_session *s, const struct http_head *h,
                       struct kv_bytes target)
{
    struct node *n = s->frontend->node;

    if (!hold(s, HTTP_STATE_BODY, h->headers[HTTP_IDEMPOTENCY_KEY])) {
        return;
    }
    if (!hold(s, HTTP_STATE_BODY, target)) {
        return;
    }
    http_wake_at(s, n->now_ms + CONN_PARTIAL_MS_MAX);
    if (h->is_chunked) {
        chunks_begin(&s->scanner, NULL);
    }
    if (h->headers[HTTP_EXPECT].data != NULL && !h->is_1_0) {
        buf_append_bytes(conn_resp_out(n, s->conn),
                         kv_bytes_str("HTTP/1.1 100 Continue\r\n\r\n"));
    }
}

/* Returns false if the head is malformed. */
static bool head_execute(struct http_session *s, struct kv_bytes bytes)
{
    struct kv_bytes target = {0};
    struct http_head h;
    const char *why = http_head_parse(bytes, &h);
    int rc;

    if (why != NULL) {
        http_refuse(s, 0, KV_EBADREQUEST, "malformed HTTP request: %s", why);
        return false;
    }
    rc = http_head_admit(s, &h, &target);
    if (rc == KV_EAGAIN) {
        (void)hold(s, HTTP_STATE_LOGIN, bytes);
    } else if (rc == 0 && !h.is_chunked && h.body_bytes == 0) {
        http_call_begin(s, h.headers[HTTP_IDEMPOTENCY_KEY], target, kv_bytes(NULL, 0));
    } else if (rc == 0) {
        body_await(s, &h, target);
    }
    return true;
}

static void body_execute(struct http_session *s, struct kv_bytes bytes)
{
    struct kv_bytes idem = kv_bytes(s->held.data, s->request.idem_bytes);
    struct kv_bytes target = buf_bytes(&s->held);
    struct buf joined;

    if (idem.len > 0) {
        target = kv_bytes(target.data + idem.len, target.len - idem.len);
    }
    s->request.deadline_ms = 0;
    if (!s->request.is_chunked) {
        http_call_begin(s, idem, target, bytes);
        return;
    }
    buf_init(&joined, HTTP_BODY_BYTES_MAX);
    chunks_begin(&s->scanner, &joined);
    (void)llhttp_execute(&s->scanner, (const char *)bytes.data, bytes.len);
    if (joined.error != 0) {
        session_dropped(s, "no memory for the request; try again");
    } else {
        http_call_begin(s, idem, target, buf_bytes(&joined));
    }
    buf_close(&joined);
}

static bool session_execute(void *session, struct kv_bytes message)
{
    struct http_session *s = session;

    if (s->state == HTTP_STATE_BODY) {
        body_execute(s, message);
        return true;
    }
    return message.len == strlen("\r\n") || head_execute(s, message);
}

/* ---- backpressure ---- */

bool http_session_is_full(const void *session)
{
    const struct http_session *s = session;
    size_t unread_max =
        s->is_monitoring ? HTTP_MONITORING_PAUSE_BYTES : CONN_OUTPUT_PAUSE_BYTES;
    bool is_tight;

    if (s->state != HTTP_STATE_HEAD) {
        return s->state != HTTP_STATE_BODY;
    }
    return conn_resp_unread(s->frontend->node, s->conn, &is_tight) > unread_max;
}

bool http_session_has_room(const void *session)
{
    return !http_session_is_full(session);
}

void http_session_drained(void *session)
{
    const struct http_session *s = session;

    conn_resp_go_on(s->frontend->node, s->conn);
}

static void session_reauthorize(void *session)
{
    struct http_session *s = session;

    if (s->state == HTTP_STATE_LOGIN && !principal_waits(s->principal)) {
        http_wake(s);
    }
}

const struct conn_protocol http_protocol = {
    .detect = http_detect,
    .open = session_open,
    .close = http_session_close,
    .prefetch_bytes = offsetof(struct http_session, scanner),
    .feed = session_feed,
    .reject = session_reject,
    .execute = session_execute,
    .dropped = session_dropped,
    .refuse = session_refuse,
    .is_full = http_session_is_full,
    .has_room = http_session_has_room,
    .pauses_on_input = true,
    .drained = http_session_drained,
    .reauthorize = session_reauthorize,
    .reply = http_call_reply,
    .notify = http_poll_notify,
};

/* ---- event loop ---- */

void http_wake(struct http_session *s)
{
    if (!s->is_ready) {
        s->is_ready = true;
        s->next_ready = NULL;
        *s->frontend->ready_end = s;
        s->frontend->ready_end = &s->next_ready;
    }
}

void http_wake_at(struct http_session *s, uint64_t deadline_ms)
{
    struct http *frontend = s->frontend;

    s->request.deadline_ms = deadline_ms;
    frontend->sweep_ms =
        KV_MIN(frontend->sweep_ms,
               KV_MAX(deadline_ms, frontend->node->now_ms + HTTP_SWEEP_MS));
}

static void sweep(struct http *frontend)
{
    frontend->sweep_ms = UINT64_MAX;
    for (struct http_session *s = http_session_first(frontend); s != NULL;
         s = http_session_next(s)) {
        if (s->request.deadline_ms > frontend->node->now_ms) {
            http_wake_at(s, s->request.deadline_ms);
        } else if (s->request.deadline_ms != 0) {
            http_wake(s);
        }
    }
}

static void login_resume(struct http_session *s)
{
    struct buf head = s->held;

    buf_init(&s->held, head.max);
    s->state = HTTP_STATE_HEAD;
    (void)head_execute(s, buf_bytes(&head));
    secret_wipe(head.data, head.len);
    buf_close(&head);
    conn_resp_go_on(s->frontend->node, s->conn);
}

static void session_step(struct http_session *s)
{
    if (s->is_closed) {
        http_call_cancel(s);
        session_free(s);
    } else if (s->is_monitoring) {
        http_monitoring_step(s);
    } else if (s->state == HTTP_STATE_LOGIN) {
        login_resume(s);
    } else if (s->state == HTTP_STATE_RESEND) {
        http_call_resend(s);
    } else if (s->state == HTTP_STATE_REPLY) {
        http_call_convert(s);
    } else if (s->state == HTTP_STATE_POLL) {
        http_poll_step(s);
    } else if (s->state == HTTP_STATE_BODY &&
               s->request.deadline_ms <= s->frontend->node->now_ms) {
        timeout_refuse(s, "the body did not arrive within 30 s");
    }
}

/* Takes the session at *link out of the ready list, and runs it. */
static void ready_run(struct http *frontend, struct http_session **link)
{
    struct http_session *s = *link;
    uint64_t begin_us = node_clock_us(frontend->node);

    *link = s->next_ready;
    if (*link == NULL) {
        frontend->ready_end = link;
    }
    s->is_ready = false;
    session_step(s);
    work_budget_charge(&frontend->budget, begin_us, node_clock_us(frontend->node));
}

void http_flush(struct node *n)
{
    struct http *frontend = n->http;
    struct http_session **end;
    bool is_last = false;

    if (frontend == NULL) {
        return;
    }
    if (n->now_ms >= frontend->sweep_ms) {
        sweep(frontend);
    }
    /* Sessions that wake during this pass run in the next one. */
    end = frontend->ready_end;
    while (!is_last && frontend->ready != NULL &&
           work_budget_lasts(&frontend->budget)) {
        is_last = end == &frontend->ready->next_ready;
        ready_run(frontend, &frontend->ready);
    }
}

bool http_polls_flush(struct node *n)
{
    struct http *frontend = n->http;
    struct http_session **link;
    bool has_run = false;

    if (frontend == NULL) {
        return false;
    }
    link = &frontend->ready;
    while (*link != NULL && work_budget_lasts(&frontend->budget)) {
        if ((*link)->state == HTTP_STATE_POLL && !(*link)->is_closed) {
            ready_run(frontend, link);
            has_run = true;
        } else {
            link = &(*link)->next_ready;
        }
    }
    return has_run;
}

void http_turn_end(struct node *n)
{
    if (n->http != NULL) {
        n->http->budget.spent_us = 0;
    }
}

/* Returns when http_flush() has work, or UINT64_MAX. */
uint64_t http_deadline_ms(const struct node *n)
{
    if (n->http == NULL) {
        return UINT64_MAX;
    }
    return n->http->ready != NULL ? 0 : n->http->sweep_ms;
}
