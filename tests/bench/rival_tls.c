/* tests/bench/rival_tls.c - mutual TLS on a connection to etcd.
 *
 * It uses OpenSSL directly, because HTTP/2 needs ALPN, which common/tls does not offer.
 */
#include <errno.h>
#include <limits.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tests/bench/rival.h"

enum {
    HANDSHAKE_WAIT_MS = 10000,
    READ_AHEAD_BYTES = 256 * 1024,
};

static void check(bool is_ok)
{
    if (!is_ok) {
        ERR_print_errors_fp(stderr);
        rival_die("TLS failed");
    }
}

static const char *path_of(const char *dir, const char *name, char path[PATH_MAX])
{
    (void)snprintf(path, PATH_MAX, "%s/%s", dir, name);
    return path;
}

static SSL_CTX *context_new(const char *dir)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_client_method());
    char path[PATH_MAX];

    check(ctx != NULL);
    check(SSL_CTX_load_verify_file(ctx, path_of(dir, "ca.crt", path)) == 1);
    check(SSL_CTX_use_certificate_chain_file(ctx, path_of(dir, "tls.crt", path)) == 1);
    check(SSL_CTX_use_PrivateKey_file(ctx, path_of(dir, "tls.key", path),
                                      SSL_FILETYPE_PEM) == 1);
    check(SSL_CTX_set_alpn_protos(ctx, (const uint8_t *)"\2h2", 3) == 0);
    SSL_CTX_set_verify(ctx, SSL_VERIFY_PEER, NULL);
    /* One system call reads many records, as in libkv. */
    SSL_CTX_set_read_ahead(ctx, 1);
    SSL_CTX_set_default_read_buffer_len(ctx, READ_AHEAD_BYTES);
    SSL_CTX_set_mode(ctx, SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    return ctx;
}

/* Turns the result of a call on `ssl` into that of a call on a socket. */
static ssize_t result_of(SSL *ssl, int rc)
{
    int error;

    if (rc > 0) {
        return rc;
    }
    error = SSL_get_error(ssl, rc);
    check(error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE);
    errno = EAGAIN;
    return -1;
}

void rival_tls_open(struct rival_client *c, const char *endpoint)
{
    SSL_CTX *ctx = context_new(c->rival->tls_dir);
    SSL *ssl = SSL_new(ctx);
    char host[64];

    SSL_CTX_free(ctx);
    (void)snprintf(host, sizeof host, "%.*s", (int)strcspn(endpoint, ":"), endpoint);
    check(ssl != NULL && SSL_set_fd(ssl, c->fd) == 1);
    check(X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), host) == 1);
    while (result_of(ssl, SSL_connect(ssl)) < 0) {
        struct pollfd wait = {.fd = c->fd,
                              .events = SSL_want_write(ssl) ? POLLOUT : POLLIN};

        check(poll(&wait, 1, HANDSHAKE_WAIT_MS) == 1);
    }
    c->tls = ssl;
}

ssize_t rival_read(struct rival_client *c, uint8_t *in, size_t room)
{
    return c->tls == NULL ? read(c->fd, in, room)
                          : result_of(c->tls, SSL_read(c->tls, in, (int)room));
}

bool rival_has_input(const struct rival_client *c)
{
    return c->tls != NULL && SSL_has_pending(c->tls) == 1;
}

ssize_t rival_write(struct rival_client *c)
{
    return c->tls == NULL
               ? write(c->fd, c->out, c->out_len)
               : result_of(c->tls, SSL_write(c->tls, c->out, (int)c->out_len));
}
