/* client/fork.c - clients that a child process inherits from fork().
 *
 * The child shares the parent's sockets, epoll set and io_uring, and has a copy of its
 * session. Reading a socket would take the parent's replies, closing a handle would
 * remove it from the parent's epoll set, and the server would take writes in the same
 * session for retries of the parent's.
 *
 * A client with a private loop therefore starts again with a new loop, session and
 * connections. It abandons the old ones instead of closing them: a daemon may have
 * closed the descriptors and reused their numbers.
 *
 * A client on the caller's loop cannot leave that loop, so it refuses new calls. If the
 * child runs the loop, common/io/batch.h refuses all I/O on the client's sockets.
 */
#include "client/client.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/io/monotonic.h"
#include "common/io/std_streams.h"

static bool is_inherited(const struct kv_client *c)
{
    /* A client that is being closed may have left its `io`. */
    if (c->state != CLIENT_OPEN) {
        return c->pid != getpid();
    }
    return fork_mark_is_inherited(&c->io->streams.batch.owner);
}

/* Creates new connections to the endpoints, in `conns`. Returns 0 or KV_ENOMEM. */
static int endpoints_copy(struct kv_client *c, struct kv_conn **conns)
{
    for (uint32_t i = 0; i < c->endpoints_count; i++) {
        conns[i] = kv_conn_new(c, i, c->conns[i]->host,
                               (uint32_t)strtoul(c->conns[i]->port, NULL, 10));
        if (conns[i] == NULL) {
            return KV_ENOMEM;
        }
        conns[i]->is_endpoint = true;
    }
    return 0;
}

/* Drops all state that refers to the old loop. The session token, the credentials and
 * the cluster id are kept. */
static void loop_replace(struct kv_client *c, uv_loop_t *loop, struct kv_io *io,
                         struct kv_conn *const *conns)
{
    bool reports_other_cluster = c->route.reports_other_cluster;

    c->pid = getpid();
    c->loop = c->own_loop = loop;
    c->is_writer = false;
    c->heap_count = 0;
    c->calls_count = 0;
    c->conns_count = c->endpoints_count;
    memcpy(c->conns, conns, c->endpoints_count * sizeof(struct kv_conn *));
    memset(&c->route, 0, sizeof c->route);
    c->route.reports_other_cluster = reports_other_cluster;
    kv_io_join(io, c);
    (void)uv_timer_init(loop, &c->timer);
    c->timer.data = c;
    c->timer_at = 0;
    c->handles = 1;
    /* Siblings must not all choose the same endpoints and retry pauses. */
    prng_init(&c->prng, monotonic_ns() ^ (uint64_t)c->pid);
}

/* Returns 0, KV_ENOMEM or KV_EIO. After an error it may be called again. */
static int client_renew(struct kv_client *c)
{
    struct kv_conn *conns[CLIENT_ENDPOINTS_MAX] = {0};
    uv_loop_t *loop = kv_mem_zalloc(sizeof *loop);
    struct kv_io *io = kv_io_new();
    int rc = KV_ENOMEM;

    if (loop != NULL && io != NULL) {
        rc = endpoints_copy(c, conns);
    }
    if (rc == 0) {
        c->session.id = 0;
        rc = kv_session_init(c);
    }
    if (rc != 0) {
        goto fail;
    }
    if (!std_streams_hold() || uv_loop_init(loop) != 0) {
        rc = KV_EIO;
        goto fail;
    }
    loop_replace(c, loop, io, conns);
    return 0;

fail:
    for (uint32_t i = 0; i < c->endpoints_count && conns[i] != NULL; i++) {
        kv_conn_free(conns[i]);
    }
    if (io != NULL) {
        kv_io_free(io);
    }
    kv_mem_free(loop);
    return rc;
}

int kv_fork_enter(struct kv_client *c)
{
    int rc;

    if (!is_inherited(c)) {
        return 0;
    }
    rc = KV_EINVAL;
    if (c->own_loop != NULL) {
        rc = client_renew(c);
    }
    if (rc != 0) {
        (void)snprintf(c->last_error, sizeof c->last_error, "%s: %s", kv_errname(rc),
                       rc == KV_EINVAL ? "this client is on a loop of the parent "
                                         "process; create a new client after fork()"
                                       : "cannot create a new session after fork()");
    }
    return rc;
}

bool kv_fork_prepare_close(struct kv_client *c)
{
    if (!is_inherited(c)) {
        return true;
    }
    if (c->own_loop != NULL) {
        return client_renew(c) == 0;
    }
    for (uint32_t i = 0; i < c->heap_count; i++) {
        struct kv_call *call = c->heap[i];

        /* The parent sends the call, even if it was still queued at the fork. */
        if (call->is_write || call->op == KV_OP_LOCK) {
            call->is_unknown = true;
        }
    }
    return std_streams_hold() && uv_loop_fork(c->loop) == 0;
}
