/* tests/lib/fake_server_auth.c - TLS and logins of a fake node's connection. */
#include "tests/lib/fake_server_auth.h"

#include "common/base/err.h"

void fake_auth_open(struct fake_auth *d, const struct fake_lock *lock, uint32_t node)
{
    const struct tls_source source = {.dir = lock->dir, .node = node};
    struct tls_context *context = NULL;
    char why[TLS_WHY_BYTES];
    int rc;

    *d = (struct fake_auth){.lock = *lock};
    if (lock->dir == NULL) {
        return;
    }
    rc = tls_context_new(&source, &context, why);
    KV_ASSERT(rc == 0);
    rc = tls_new(context, TLS_SERVES_CLIENTS, NULL, &d->tls);
    KV_ASSERT(rc == 0);
    tls_context_free(context);
}

void fake_auth_close(struct fake_auth *d)
{
    if (d->tls != NULL) {
        tls_destroy(d->tls);
    }
    d->tls = NULL;
}

bool fake_auth_take(struct fake_auth *d, struct buf *in, size_t from, struct buf *out)
{
    uint8_t plain[4096];
    struct kv_bytes rest;
    struct buf sealed;
    size_t len = 1;
    int rc = 0;

    buf_init(&sealed, in->max);
    buf_append(&sealed, in->data + from, in->len - from);
    buf_rewind(in, from);
    rest = buf_bytes(&sealed);
    if (!d->is_shaken) {
        rc = tls_handshake(d->tls, &rest, out);
        d->is_shaken = rc == 0;
    }
    while (rc == 0 && len > 0) {
        rc = tls_open(d->tls, &rest, plain, sizeof plain, &len, out);
        buf_append(in, plain, rc == 0 ? len : 0);
    }
    buf_close(&sealed);
    return rc == 0 || rc == KV_EAGAIN;
}

static bool is_text(struct kv_bytes bytes, const char *text)
{
    return text != NULL && bytes.len == strlen(text) &&
           memcmp(bytes.data, text, bytes.len) == 0;
}

void fake_auth_hello(const struct fake_auth *d, const struct rpc_request *q,
                     struct rpc_hello hello, struct buf *out)
{
    const struct tls_name *peer = tls_peer(d->tls);
    const struct rpc_at at = {.node = hello.node};
    struct rpc_error error = {0};

    if (q->options.secret.len > 0) {
        if (!is_text(q->options.user, d->lock.user) ||
            !is_text(q->options.secret, d->lock.secret)) {
            rpc_error_set(&error, KV_EDENIED, "wrong user or secret");
            rpc_reply_error(out, q->msgid, &error);
            return;
        }
        hello.user = q->options.user;
    } else if (peer->kind == TLS_ROOT) {
        hello.user = kv_bytes_str(USER_ROOT);
    } else if (peer->kind == TLS_USER &&
               is_text(kv_bytes_str(peer->user), d->lock.user)) {
        hello.user = kv_bytes_str(peer->user);
    } else {
        hello = (struct rpc_hello){.server = hello.server, .proto = hello.proto};
    }
    rpc_reply_hello(out, q->msgid, &at, &hello);
}
