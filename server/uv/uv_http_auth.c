/* server/uv/uv_http_auth.c - TLS and authentication on the HTTP port.
 *
 * Source: RFC 7617. */
#include <stdio.h>
#include <strings.h>

#include "common/base/err.h"
#include "server/auth/auth.h"
#include "server/http/http_basic.h"
#include "server/uv/uv_env.h"
#include "common/tls/secret.h"

/* Returns the descriptor, for getpeername() only; -1 if the connection is closed. */
static int conn_fd(const struct uv_http_conn *c)
{
    uv_os_fd_t fd;

    return uv_fileno((const uv_handle_t *)&c->tcp, &fd) == 0 ? fd : -1;
}

/* ---- TLS ---- */

void uv_http_put(struct uv_http_conn *c, struct kv_bytes bytes)
{
    if (c->tls == NULL) {
        buf_append_bytes(&c->out, bytes);
    } else if (tls_seal(c->tls, bytes, &c->out) != 0) {
        uv_http_conn_close(c);
    }
}

static void records_decrypt(struct uv_http_conn *c, struct kv_bytes in)
{
    uint8_t *plain = c->http->e->tls.plain;
    size_t len = 1;
    int rc = 0;

    while (rc == 0 && len > 0 && !c->ending && !c->closing) {
        rc = tls_open(c->tls, &in, plain, UV_TLS_PLAIN_BYTES, &len, &c->out);
        if (rc == 0) {
            uv_http_conn_data(c, kv_bytes(plain, len));
        }
    }
    if (rc != 0) {
        c->ending = true;
        uv_http_conn_flush(c);
    }
}

static void step_finish(struct uv_step *step)
{
    struct uv_http_conn *c = step->owner;
    struct uv_env *e = c->http->e;

    c->tls = step->tls;
    c->phase = UV_HTTP_SHAKING;
    (void)uv_http_conn_resume(c); /* The step has consumed the held input. */
    buf_append_bytes(&c->out, buf_bytes(&step->out));
    if (c->out.error != 0 || e->node == NULL || e->halted) {
        uv_http_conn_close(c);
    } else if (step->rc == 0 && uv_tls_admit(&e->tls, c->tls)) {
        c->phase = UV_HTTP_SERVING;
        c->deadline_ms = uv_env_now_ms(e) + UV_HTTP_HEAD_MS;
        records_decrypt(c, step->rest);
    } else if (step->rc != KV_EAGAIN) {
        if (step->rc == KV_EDENIED) {
            uv_tls_refused(&e->tls, "http", conn_fd(c), tls_why(c->tls));
        }
        c->ending = true;
    }
    uv_http_conn_flush(c);
}

bool uv_http_step(struct uv_http *h, struct uv_step *out)
{
    struct uv_http_conn *c = NULL;

    for (uint32_t i = 0; i < UV_HTTP_PLACES; i++) {
        struct uv_http_conn *one = &h->conns[i];

        if (one->used && !one->closing && one->phase == UV_HTTP_STEP_DUE &&
            (c == NULL || one->used_at > c->used_at)) {
            c = one;
        }
    }
    if (c == NULL) {
        return false;
    }
    *out = (struct uv_step){
        .owner = c, .finish = step_finish, .tls = c->tls, .came = c->held};
    c->tls = NULL;
    buf_init(&c->held, out->came.max);
    c->phase = UV_HTTP_STEPPING;
    return true;
}

static void handshake_begin(struct uv_http_conn *c)
{
    struct uv_env *e = c->http->e;

    if (e->tls.context == NULL) {
        buf_append_bytes(&c->out, tls_refusal());
        c->ending = true;
        uv_http_conn_flush(c);
    } else if (tls_new(e->tls.context, TLS_SERVES_HTTP, NULL, &c->tls) != 0) {
        uv_http_conn_close(c);
    } else {
        c->phase = UV_HTTP_SHAKING;
        c->deadline_ms = KV_MIN(c->deadline_ms, uv_env_now_ms(e) + UV_HANDSHAKE_MS);
    }
}

void uv_http_received(struct uv_http_conn *c, struct kv_bytes bytes)
{
    if (c->phase == UV_HTTP_LISTENING && bytes.data[0] == TLS_FIRST_BYTE) {
        handshake_begin(c);
    } else if (c->phase == UV_HTTP_LISTENING) {
        c->phase = UV_HTTP_SERVING;
    }
    if (c->phase == UV_HTTP_SHAKING) {
        uv_http_conn_hold(c, UV_HTTP_STEP_DUE, bytes);
        uv_handshake_worker_wake(&c->http->e->handshakes.steps);
    } else if (c->phase == UV_HTTP_SERVING && c->tls != NULL) {
        records_decrypt(c, bytes);
    } else if (c->phase == UV_HTTP_SERVING) {
        uv_http_conn_data(c, bytes);
    }
}

/* ---- Basic authentication ---- */

static int credentials_check(struct uv_http_conn *c, const struct env_from *from)
{
    uint8_t text[HTTP_LOGIN_BYTES];
    struct kv_bytes user = {0}, secret = {0};
    int rc = KV_EDENIED;

    if (c->login_bytes == 0 ||
        (c->login_bytes <= sizeof c->login &&
         http_basic_decode(kv_bytes(c->login, c->login_bytes), text, &user, &secret))) {
        uv_env_touch(c->http->e);
        rc = auth_http(c->http->e->node, from, user, secret);
    }
    secret_wipe(text, sizeof text);
    return rc;
}

/* ---- requests that need no authentication ---- */

/* Returns true for names and addresses that always lead to the local machine. */
static bool host_is_loopback(const char *host)
{
    const char *dot = strrchr(host, '.');

    return config_host_is_loopback(host) || strcmp(host, "0.0.0.0") == 0 ||
           strcmp(host, "::") == 0 ||
           (dot != NULL && strcasecmp(dot, ".localhost") == 0); /* RFC 6761 */
}

/* A loopback name is accepted with any port, so that SSH tunnels work. The machine's
 * other names are accepted only with this listener's port, because another port means a
 * proxy. */
static bool host_is_local(const struct uv_http_conn *c)
{
    const struct uv_http *h = c->http;
    char text[sizeof c->host + sizeof ":80"], host[ADDRESS_HOST_BYTES];
    uint16_t port;

    if (c->host_bytes == 0) {
        return true; /* Browsers always send a Host header. */
    }
    (void)snprintf(text, sizeof text, "%.*s:80", (int)c->host_bytes, c->host);
    if (c->host_bytes == sizeof c->host ||
        (address_parse(kv_bytes(text, c->host_bytes), host, &port) != NULL &&
         address_parse(kv_bytes_str(text), host, &port) != NULL)) {
        return false;
    }
    for (uint32_t i = 0; i < h->names_count; i++) {
        if (port == h->port && strcasecmp(host, h->names[i]) == 0) {
            return true;
        }
    }
    return host_is_loopback(host);
}

bool uv_http_is_health_route(const char *path)
{
    return strcmp(path, "/livez") == 0 || strcmp(path, "/readyz") == 0 ||
           strcmp(path, "/health") == 0;
}

int uv_http_authorize(struct uv_http_conn *c, const char *path, const char **io_query)
{
    enum rpc_auth_state auth = c->http->e->tls.auth;
    struct env_from from;
    bool is_local;

    if (auth == RPC_AUTH_OFF || strcmp(path, "/livez") == 0 ||
        (auth == RPC_AUTH_OPTIONAL && c->tls == NULL)) {
        return 0;
    }
    uv_tls_from(conn_fd(c), c->tls, &from);
    is_local = from.is_loopback && !c->is_proxied && host_is_local(c);
    if (c->tls == NULL && is_local) {
        return 0;
    }
    if (c->is_health && strstr(*io_query, "verbose") == NULL) {
        *io_query = is_local ? *io_query : "brief";
        return 0;
    }
    if (c->tls == NULL) {
        return from.is_loopback ? KV_EINVAL : KV_EPROTO;
    }
    return credentials_check(c, &from);
}
