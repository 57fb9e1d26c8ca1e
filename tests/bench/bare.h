/* tests/bench/bare.h - clients that cost their machine as little as TLS 1.3 allows.
 *
 * A node does for them all that it does for libkv: key exchange, signature, login. They
 * themselves share one key, and read no certificate. So they believe anybody, and are
 * good only for measuring a node that has to share its processors with them.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_BENCH_BARE_H
#define KV_TESTS_BENCH_BARE_H

#include <uv.h>

#include "client/url.h"
#include "tls/records.h"

/* ---- bare_tls.c ---- */

struct bare_tls {
    EVP_PKEY *key;
    EVP_PKEY *theirs; /* Of the handshake at hand. */
    EVP_PKEY_CTX *exchange;
    struct aead aead;
    struct buf hello; /* The first record of each. */
    struct buf said;  /* The messages of the handshake at hand. */
};

void bare_tls_init(struct bare_tls *b);
void bare_tls_close(struct bare_tls *b);

/* `answer`: all that a node has sent behind b->hello. 0: the handshake's end was
 * appended to `out`, and *out_records does the rest. KV_EAGAIN: more must come.
 * KV_EDENIED. */
KV_MUST_CHECK int bare_tls_shake(struct bare_tls *b, struct kv_bytes answer,
                                 struct records *out_records, struct buf *out);

/* ---- bare.c ---- */

struct bare_crowd;

/* For the URL's first host, which must be a numeric address. */
struct bare_crowd *bare_crowd_new(const struct url *url, uint32_t count);
/* All connect at once, log in and get `key`. Returns, when none is left to wait for,
 * how many have failed: nobody tries twice. */
uint32_t bare_crowd_come(struct bare_crowd *c, uv_loop_t *loop, struct kv_bytes key);
/* After bare_crowd_come(). */
void bare_crowd_free(struct bare_crowd *c, uv_loop_t *loop);

#endif
