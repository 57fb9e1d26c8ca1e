/* server/uv/uv_tls.h - loads the node's certificates, reloads them and warns of their
 * expiry.
 *
 * The directory is reloaded on SIGHUP, and when changed files have been stable for
 * UV_TLS_SETTLE_MS. A reload is atomic: it takes all new files or none. Connections
 * survive it, with two exceptions. Connections that were authenticated by a removed CA
 * are closed. If the node's own certificate is from a different CA, its peer links are
 * reconnected, so that no link depends on the old CA.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_UV_UV_TLS_H
#define KV_SERVER_UV_UV_TLS_H

#include <uv.h>

#include "rpc/user.h"
#include "server/env.h"
#include "common/tls/channel.h"

struct uv_env;

enum {
    UV_TLS_POLL_MS = 1000,    /* Interval between polls of the files. */
    UV_TLS_SETTLE_MS = 10000, /* Changed files must be stable this long. */
    UV_TLS_LINES_MAX = 4,     /* Rejections logged per poll interval. */
    /* The plaintext of one read: its bytes, plus the record that they complete. */
    UV_TLS_PLAIN_BYTES = (64 + 16) * 1024,
};

struct uv_tls {
    struct uv_env *e;
    enum rpc_auth_state auth;
    struct tls_context *context; /* NULL without --tls; all other members are then 0. */
    struct tls_source source;
    /* The decryption buffer of all sockets, followed by that of outer sessions. Each
     * has UV_TLS_PLAIN_BYTES. */
    uint8_t *plain;

    uint64_t stamp;      /* Hash of the files' metadata at the last poll. */
    uint64_t changed_ms; /* When `stamp` changed; 0 if the files were loaded since. */
    uint32_t rest_ms;
    uint64_t look_ms;
    uint64_t recent_refusals; /* Rejections since the last poll. */
    uint64_t warn_ms;         /* Earliest time of the next expiry warning. */
    uint64_t handshakes, refusals, reloads, reloads_failed; /* Since startup. */
    bool is_stale; /* The last reload failed. */
};

/* ---- life cycle ---- */

/* Loads `dir`, which is borrowed until uv_tls_close(). Call it before any port listens.
 * Returns 0, or KV_ENOMEM or KV_EINVAL with a one-line reason in `why`. */
KV_MUST_CHECK int uv_tls_start(struct uv_env *e, const char *dir, uint32_t node,
                               enum rpc_auth_state auth, char why[TLS_WHY_BYTES]);
void uv_tls_close(struct uv_tls *t);

/* ---- events ---- */

void uv_tls_reload(struct uv_tls *t);
void uv_tls_sweep(struct uv_tls *t, uint64_t now_ms);

/* Counts a completed handshake. Returns false if the peer's CA was removed during
 * it. */
bool uv_tls_admit(struct uv_tls *t, const struct tls *channel);
/* Counts and logs a rejected connection. `port` is "client", "peer" or "http". */
void uv_tls_refused(struct uv_tls *t, const char *port, int fd, const char *why);

/* ---- queries ---- */

/* Describes the other end of a connection. `channel` is NULL for plaintext. */
void uv_tls_from(int fd, const struct tls *channel, struct env_from *out);
/* These implement env_ops.certificates and env_ops.tls. */
void uv_tls_auth(const struct uv_tls *t, struct rpc_auth *out);
bool uv_tls_state(const struct uv_tls *t, struct env_tls *out);

#endif
