/* server/request/conn_rpc.c - MessagePack-RPC framing and protocol errors. */
#include "server/request/conn_rpc.h"

#include <string.h>

#include "common/base/err.h"
#include "rpc/msg.h"
#include "rpc/reply.h"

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
