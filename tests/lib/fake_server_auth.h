/* tests/lib/fake_server_auth.h - TLS and logins of a fake node's connection.
 *
 * Used by:  fake_server.c.
 * Threads:  the server's.
 */
#ifndef KV_TESTS_LIB_FAKE_SERVER_AUTH_H
#define KV_TESTS_LIB_FAKE_SERVER_AUTH_H

#include "tests/lib/fake_server.h"
#include "common/tls/channel.h"

struct fake_auth {
    struct tls *tls; /* NULL: the connection is plain. */
    bool is_shaken;
    struct fake_lock lock; /* As it was when the connection came. */
};

void fake_auth_open(struct fake_auth *d, const struct fake_lock *lock, uint32_t node);
void fake_auth_close(struct fake_auth *d);

/* Opens what stands in `in` behind `from`, in its place. False: the connection is over
 * when `out` is sent. */
bool fake_auth_take(struct fake_auth *d, struct buf *in, size_t from, struct buf *out);

/* Answers hello; `hello` is what who is logged in is told. */
void fake_auth_hello(const struct fake_auth *d, const struct rpc_request *q,
                     struct rpc_hello hello, struct buf *out);

#endif
