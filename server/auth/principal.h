/* server/auth/principal.h - one client at a node that has a door.
 *
 *   STRANGER ──certificate, or login──► USER, ROOT ──what he came with ends──► closed
 *      │  ▲                               │
 *      ▼  └───────── REFUSED ◄────────────┘ a login that fails
 *    closed: too slow, too much input, or the oldest of too many
 *
 * A guest keeps no copy of his rights: each question goes to the table of now. The
 * functions that only ask take NULL, the guest of an open door, who may everything.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_AUTH_PRINCIPAL_H
#define KV_SERVER_AUTH_PRINCIPAL_H

#include "server/node.h"

enum {
    /* Before a login at a locked door. So few messages have few bytes of answers. */
    PRINCIPAL_INPUT_BYTES_MAX = 16 * 1024,
    PRINCIPAL_MESSAGES_MAX = 32,
    PRINCIPAL_LOGIN_TIMEOUT_MS = 10 * 1000,
};

struct principal;

/* ---- life ---- */

/* Only where n->door is. Closes the oldest stranger if there are too many. NULL: no
 * memory. */
struct principal *principal_new(struct node *n, uint64_t conn,
                                const struct env_from *from);
/* His conn has ended; it still has to release him. */
void principal_closed(struct principal *g);
/* A Redis session outlives its conn. */
struct principal *principal_keep(struct principal *g);
void principal_release(struct principal *g);

/* ---- coming in ---- */

/* Counts input, and with `is_whole` a message. False: a stranger has sent too much. */
bool principal_takes(struct principal *g, size_t bytes, bool is_whole);

struct login_error {
    struct rpc_error rpc;
    /* The user or secret is wrong. False for every other KV_EDENIED, such as a login
     * without TLS or from a throttled address. */
    bool is_wrong_secret;
};

/* 0; an error for the client; KV_EAGAIN: a password is being hashed. Then `hello` is
 * held and comes to node_answer() again; without one the Redis session is woken. */
KV_MUST_CHECK int principal_login(struct principal *g, struct kv_bytes user,
                                  struct kv_bytes secret, struct request *hello,
                                  struct login_error *out_error);
/* He is what he was when he connected. */
void principal_logout(struct principal *g);

/* ---- asking ---- */

/* 0: he is served. Else why not. `is_counted`: as one request of his limit. */
KV_MUST_CHECK int principal_admit(struct principal *g, bool is_counted,
                                  struct rpc_error *out_error);
/* The same for a keepalive or release, which are counted apart. */
KV_MUST_CHECK int principal_admit_lease(struct principal *g,
                                        struct rpc_error *out_error);
/* Is he behind a locked door without TLS? Then he gets one answer. */
bool principal_is_plain(const struct principal *g);
/* Has he to log in before he is served? */
bool principal_is_outside(const struct principal *g);
/* Returns true if the client must log in because its certificate names a role. */
bool principal_has_role_certificate(const struct principal *g);
/* Nothing more of him may begin until his password is hashed. */
bool principal_waits(const struct principal *g);
/* Its bytes have come (common/base/prefetch.h). NULL is fine. */
void principal_fetch(const struct principal *g);
/* Empty: he has not logged in. */
struct kv_bytes principal_name(const struct principal *g);
bool principal_is_root(const struct principal *g);
/* False: he may everything. Else *out_permissions is what he may (rpc/user.h), valid
 * until the next call. */
bool principal_permissions(const struct principal *g, struct kv_bytes *out_permissions);
/* Has he all these actions on a key, or on the name of a lock or channel? */
bool principal_may(const struct principal *g, uint32_t actions, struct kv_bytes key);

#endif
