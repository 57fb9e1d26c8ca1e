/* tests/lib/fake_server_auth.h - TLS and logins of a fake node's connection.
 *
 * Used by:  fake_server.c.
 * Threads:  the server's.
 */
#ifndef KV_TESTS_LIB_FAKE_SERVER_AUTH_H
#define KV_TESTS_LIB_FAKE_SERVER_AUTH_H

#include "tests/lib/fake_server.h"
#include "common/tls/channel.h"

struct fake_door {
    struct tls *tls; /* NULL: the connection is plain. */
    bool is_shaken;
    struct fake_lock lock; /* As it was when the connection came. */
};

void fake_door_open(struct fake_door *d, const struct fake_lock *lock, uint32_t node);
void fake_door_close(struct fake_door *d);

/* Opens what stands in `in` behind `from`, in its place. False: the connection is over
 * when `out` is sent. */
bool fake_door_take(struct fake_door *d, struct buf *in, size_t from, struct buf *out);

/* Answers hello; `hello` is what who is logged in is told. */
void fake_door_hello(const struct fake_door *d, const struct rpc_request *q,
                     struct rpc_hello hello, struct buf *out);

#endif
