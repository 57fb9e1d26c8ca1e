/* server/request/conn_rpc.c - MessagePack-RPC on a client connection: framing, protocol
 * errors and the submission of requests. */
#include "server/request/conn_rpc.h"

#include <string.h>

#include "common/base/err.h"
#include "rpc/msg.h"
#include "rpc/reply.h"
#include "server/request/admission.h"
#include "server/request/conn_internal.h"

/* ---- framing and errors ---- */

void conn_rpc_init(struct conn_rpc *r)
{
    scan_init(&r->scan, &scan_limits_request);
    r->head_len = 0;
}

int conn_rpc_feed(struct conn_rpc *r, const uint8_t *data, size_t len, size_t *out_part)
{
    size_t begun = r->scan.done ? 0 : r->scan.seen;
    size_t head, used;
    int rc;

    if (begun == 0) {
        r->head_len = 0;
    }
    head = KV_MIN(len, (size_t)CONN_RPC_HEAD_BYTES - r->head_len);
    memcpy(r->head + r->head_len, data, head);
    r->head_len = (uint8_t)(r->head_len + head);
    rc = scan_feed(&r->scan, data, len, &used);
    if (rc == 0) {
        KV_ASSERT(used > begun && used - begun <= len);
        *out_part = used - begun;
    }
    return rc;
}

void conn_rpc_keep_head(struct conn_rpc *r, struct kv_bytes first)
{
    r->head_len = (uint8_t)KV_MIN(first.len, (size_t)CONN_RPC_HEAD_BYTES);
    memcpy(r->head, first.data, r->head_len);
}

const char *conn_rpc_why(const struct conn_rpc *r)
{
    return scan_why(&r->scan);
}

uint32_t conn_rpc_seen(const struct conn_rpc *r)
{
    return r->scan.seen;
}

int conn_rpc_check(struct kv_bytes message, bool *out_is_request)
{
    enum rpc_type type;
    uint32_t msgid;

    if (rpc_peek(message, &type, &msgid) != 0 || type == RPC_RESPONSE) {
        return KV_EPROTO;
    }
    *out_is_request = type == RPC_REQUEST;
    return 0;
}

void conn_rpc_refuse(const struct conn_rpc *r, int code, const char *text,
                     struct buf *out)
{
    struct rpc_error error = {0};
    uint32_t msgid;

    if (rpc_head_msgid(kv_bytes(r->head, r->head_len), &msgid)) {
        (void)rpc_error_set(&error, code, "%s", text);
        rpc_reply_error(out, msgid, &error);
    }
}

const char *conn_rpc_guess_protocol(const struct conn_rpc *r)
{
    static const struct {
        const char *begin, *text;
    } rows[] = {
        {"\x16\x03", "TLS\" next=\"disable TLS in the client, or start kvd with --tls"},
        {"PROXY ", "the PROXY protocol\" next=\"turn it off in the proxy"},
        {"\r\n\r\n", "the PROXY protocol\" next=\"turn it off in the proxy"},
        {"GET ", "HTTP\" next=\"see docs/http.md"},
        {"HEAD", "HTTP\" next=\"see docs/http.md"},
        {"POST", "HTTP\" next=\"see docs/http.md"},
        {"PUT ", "HTTP\" next=\"see docs/http.md"},
        {"DELETE ", "HTTP\" next=\"see docs/http.md"},
        {"PRI ",
         "HTTP/2 or gRPC\" next=\"use HTTP/1.1, MessagePack-RPC or a Redis client"},
    };

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        size_t len = strlen(rows[i].begin);

        if (r->head_len >= len && memcmp(r->head, rows[i].begin, len) == 0) {
            return rows[i].text;
        }
    }
    return "no MessagePack-RPC\" next=\"see docs/protocol.md";
}

/* ---- the protocol of a connection ---- */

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

    return c->inflight >= priority_bound(PRIORITY_URGENT, KV_INFLIGHT_PER_CONN_MAX) ||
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

const struct conn_protocol conn_rpc_protocol = {
    .feed = rpc_feed,
    .reject = rpc_reject,
    .execute = rpc_execute,
    .dropped = rpc_dropped,
    .refuse = rpc_refuse,
    .is_full = rpc_is_full,
    .has_room = rpc_has_room,
};
