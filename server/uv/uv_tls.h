/* server/uv/uv_tls.h - the node's certificates: read, read again, and warned of.
 *
 * The folder is read again at SIGHUP, and when changed files have rested. A new set is
 * taken as a whole or not at all. Connections live on, but for two cases: those that a
 * removed authority has vouched for end; and a node whose certificate is of another
 * authority now makes its links anew, so that nobody comes by the old one any more.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_UV_UV_TLS_H
#define KV_SERVER_UV_UV_TLS_H

#include <uv.h>

#include "rpc/user.h"
#include "server/env.h"
#include "common/tls/channel.h"

struct uv_env;

enum {
    UV_TLS_LOOK_MS = 1000,  /* Between two looks at the files. */
    UV_TLS_REST_MS = 10000, /* Unchanged for so long, they are read. */
    UV_TLS_LINES_MAX = 4,   /* On refusals, from one look to the next. */
    /* What one read opens to: its bytes, and the record that they complete. */
    UV_TLS_PLAIN_BYTES = (64 + 16) * 1024,
};

struct uv_tls {
    struct uv_env *e;
    enum rpc_auth_state auth;
    struct tls_context *context; /* NULL: without --tls, and all else here is 0. */
    struct tls_source source;
    uint8_t *plain; /* UV_TLS_PLAIN_BYTES: records of all sockets are opened into it. */

    uint64_t stamp;      /* Of the files at the last look. */
    uint64_t changed_ms; /* When that became another; 0: they were read since. */
    uint32_t rest_ms;
    uint64_t look_ms;
    uint64_t said_count; /* Refusals since the last look. */
    uint64_t warn_ms;    /* When a line may tell again of a certificate's end. */
    uint64_t handshakes, refusals, reloads, reloads_failed; /* Since start. */
    bool is_stale; /* The last reload has failed. */
};

/* ---- life ---- */

/* Reads the folder [borrowed until uv_tls_close]. To be called before anything listens.
 * 0, KV_ENOMEM or KV_EINVAL, with one line. */
KV_MUST_CHECK int uv_tls_start(struct uv_env *e, const char *dir, uint32_t node,
                               enum rpc_auth_state auth, char why[TLS_WHY_BYTES]);
void uv_tls_close(struct uv_tls *t);

/* ---- work ---- */

void uv_tls_reload(struct uv_tls *t);
void uv_tls_sweep(struct uv_tls *t, uint64_t now_ms);

/* Counts a handshake that is done. False: its authority was removed meanwhile. */
bool uv_tls_admit(struct uv_tls *t, const struct tls *channel);
/* Counts and logs. port: "client", "peer" or "http". */
void uv_tls_refused(struct uv_tls *t, const char *port, int fd, const char *why);

/* ---- looking in ---- */

/* Who is at the other end; channel may be NULL. */
void uv_tls_from(int fd, const struct tls *channel, struct env_from *out);
/* As env_ops.certificates and env_ops.tls. */
void uv_tls_auth(const struct uv_tls *t, struct rpc_auth *out);
bool uv_tls_state(const struct uv_tls *t, struct env_tls *out);

#endif
