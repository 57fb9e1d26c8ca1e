/* common/tls/channel.h - one TLS connection over byte buffers, without a socket.
 *
 *   tls_new ──► tls_handshake until done ──► tls_open and tls_seal ──► tls_destroy
 *
 * Functions append the bytes to send to `out`. Send them after an error too: they
 * contain the alert. A write never returns KV_EAGAIN.
 *
 * Threads:  a channel belongs to the owner of its context. Only tls_handshake() may run
 * on another thread, concurrently with calls for other channels. */
#ifndef KV_COMMON_TLS_CHANNEL_H
#define KV_COMMON_TLS_CHANNEL_H

#include "common/util/buf.h"
#include "common/tls/context.h"

enum {
    TLS_FIRST_BYTE = 0x16,               /* The record type that starts a handshake. */
    TLS_HANDSHAKE_BYTES_MAX = 16 * 1024, /* Limit on input to the accepting side. */
    TLS_EARLY_MS = 5 * 60 * 1000,        /* Clock skew allowed before notBefore. */
};

enum tls_role {
    TLS_SERVES_CLIENTS, /* Requests a client certificate, which is optional. */
    TLS_SERVES_HTTP,
    /* Between nodes, both sides need a node certificate. Validity dates are ignored. */
    TLS_SERVES_NODES,
    TLS_DIALS_NODE,
    TLS_IS_CLIENT, /* The node's certificate must match `host`. */
};

struct tls;

/* Creates a channel that holds a reference to `c`. `host` is the node's name or IP
 * address for TLS_IS_CLIENT, otherwise NULL. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int tls_new(struct tls_context *c, enum tls_role role, const char *host,
                          struct tls **out);
void tls_destroy(struct tls *t);

/* Advances the handshake, consuming bytes from *io_in. The connecting side starts with
 * empty input. Returns 0 when done (pass the remaining input to tls_open()), KV_EAGAIN
 * if more input is needed, KV_EDENIED (see tls_why()) or KV_ENOMEM. */
KV_MUST_CHECK int tls_handshake(struct tls *t, struct kv_bytes *io_in, struct buf *out);

/* Returns an upper bound on the output of tls_seal() for `len` bytes. */
size_t tls_sealed_bytes(size_t len);
/* Encrypts all of `plain`. After an error the connection is unusable. */
KV_MUST_CHECK int tls_seal(struct tls *t, struct kv_bytes plain, struct buf *out);
/* Decrypts up to `capacity` bytes from *io_in. Call it until *out_len is 0; all input
 * is then consumed. Returns 0, KV_ENOMEM, KV_ECLOSED after close_notify, or KV_EDENIED
 * (see tls_why()), which is also how a client learns that its certificate was
 * rejected. */
KV_MUST_CHECK int tls_open(struct tls *t, struct kv_bytes *io_in, uint8_t *to,
                           size_t capacity, size_t *out_len, struct buf *out);
void tls_shutdown(struct tls *t, struct buf *out);
/* Prefetches the channel's hot fields. `t` may be NULL. */
void tls_prefetch(const struct tls *t);

/* Returns the alert that a plaintext port sends in reply to TLS_FIRST_BYTE. */
struct kv_bytes tls_refusal(void);

/* Returns a one-line explanation of KV_EDENIED. */
const char *tls_why(const struct tls *t);

/* Returns the peer's identity after the handshake. until_ms is the earliest expiry in
 * its chain. */
const struct tls_name *tls_peer(const struct tls *t);
/* Returns the key hash of the peer's CA; NULL if the peer sent no certificate. */
const uint8_t *tls_peer_authority(const struct tls *t);
/* Appends the certificate of the peer's CA as PEM. Returns false if it is unknown. */
bool tls_peer_authority_pem(const struct tls *t, struct buf *out);

#endif
