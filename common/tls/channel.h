/* common/tls/channel.h - one TLS connection: bytes in, bytes out, no socket.
 *
 *   tls_new ──► tls_handshake until it is done ──► tls_open and tls_seal ──► tls_free
 *
 * What is to be sent is appended to `out`, also after an error: that is the alert.
 * Writing never says "try again".
 *
 * Threads:  a context's channels have its owner. tls_handshake() alone may run in
 * another
 *           thread, beside calls for other channels. */
#ifndef KV_COMMON_TLS_CHANNEL_H
#define KV_COMMON_TLS_CHANNEL_H

#include "common/util/buf.h"
#include "common/tls/context.h"

enum {
    TLS_FIRST_BYTE = 0x16,               /* Of each handshake. */
    TLS_HANDSHAKE_BYTES_MAX = 16 * 1024, /* Of a handshake, from a stranger. */
    TLS_EARLY_MS = 5 * 60 * 1000, /* A certificate counts so long before it begins. */
};

enum tls_role {
    TLS_SERVES_CLIENTS, /* A certificate is asked for, and may be missing. */
    TLS_SERVES_HTTP,
    /* Both must have a node's certificate; its time does not count. */
    TLS_SERVES_NODES,
    TLS_DIALS_NODE,
    TLS_IS_CLIENT, /* The node's certificate must be for `host`. */
};

struct tls;

/* host  TLS_IS_CLIENT: a name or a numeric address; else NULL. 0 or KV_ENOMEM. */
KV_MUST_CHECK int tls_new(struct tls_context *c, enum tls_role role, const char *host,
                          struct tls **out);
void tls_free(struct tls *t);

/* Takes bytes off the front of *io_in; whoever dials begins with none. 0: done, and
 * what is left of *io_in is for tls_open(). KV_EAGAIN: all were taken, more are needed.
 * KV_EDENIED: see tls_why(). KV_ENOMEM. */
KV_MUST_CHECK int tls_handshake(struct tls *t, struct kv_bytes *io_in, struct buf *out);

/* Bytes that sealing `len` makes, at most. */
size_t tls_sealed_bytes(size_t len);
/* All of it; after an error the connection is over. */
KV_MUST_CHECK int tls_seal(struct tls *t, struct kv_bytes plain, struct buf *out);
/* Takes bytes off the front of *io_in, and gives up to `room` plain ones. To be called
 * until *out_len is 0: then all were taken. KV_ECLOSED: the other side has said
 * goodbye. KV_EDENIED: see tls_why(); a client hears here that its certificate was
 * refused. */
KV_MUST_CHECK int tls_open(struct tls *t, struct kv_bytes *io_in, uint8_t *to,
                           size_t room, size_t *out_len, struct buf *out);
void tls_goodbye(struct tls *t, struct buf *out);
/* It has its turn soon (common/base/prefetch.h). NULL is fine. */
void tls_fetch(const struct tls *t);

/* What a port without TLS answers to TLS_FIRST_BYTE: an alert. */
struct kv_bytes tls_refusal(void);

/* After KV_EDENIED: one line for a person. */
const char *tls_why(const struct tls *t);

/* After the handshake: whose certificate the other side has shown. until_ms is the
 * earliest expiry in its chain. */
const struct tls_name *tls_peer(const struct tls *t);
/* The hash of the authority that has vouched for it; NULL: it has shown none. */
const uint8_t *tls_peer_authority(const struct tls *t);
/* TLS_IS_CLIENT: appends that authority's certificate as PEM. False: it is not
 * known. */
bool tls_peer_authority_pem(const struct tls *t, struct buf *out);

#endif
