/* server/request/conn_late.c - tracks which connections may still have input that was
 * sent before the end of a pause (server/pause.h).
 *
 * After a pause every connection is late, including those in the listen backlog. It
 * stays late until it is drained: the kernel, its buffers and its protocol's session
 * hold no input. An idle connection is drained at once, and a client that waits for
 * each reply before that reply is sent. */
#include "server/request/conn_internal.h"

enum {
    LATE_LOOK_MS = 100, /* Between checks of connections that get no replies. */
    /* More input than this may have filled the socket's buffer. The client's kernel
     * then sends the rest only after the node has read, so the connection stays late
     * for LATE_SETTLE_MS after it was first drained. */
    LATE_BULK_BYTES = 4096,
    LATE_SETTLE_MS = 1000,
};

static void late_begin(struct node *n, struct conn *c)
{
    if (!c->is_late) {
        n->pause.late_conns++;
    }
    c->is_late = true;
    c->late_bytes = 0;
    c->settled_ms = 0;
    /* The check waits for a tick: input may have been read and not yet delivered. */
    c->conns->late_look_ms = n->now_ms;
}

void conns_late_begin(struct node *n)
{
    uint32_t cursor = 0;
    struct conn *c;

    n->env->ops->conns_mark(n->env);
    while ((c = idmap_next(&n->conns->table, &cursor)) != NULL) {
        late_begin(n, c);
        if (c->is_partial) {
            c->partial_ms = n->now_ms; /* It is not the client that was slow. */
        }
    }
}

void conn_late_open(struct node *n, struct conn *c)
{
    if (n->pause.count > 0 && n->env->ops->conn_is_marked(n->env, c->id)) {
        late_begin(n, c);
    }
}

bool conn_is_late(const struct node *n, uint64_t conn)
{
    const struct conn *c = idmap_find(&n->conns->table, conn);

    return c != NULL && c->is_late;
}

static bool is_drained(struct node *n, const struct conn *c)
{
    /* A full session may hold a request that it submits later, as after a login. */
    if (c->is_partial || c->rest.len > 0 || conn_is_full(c)) {
        return false;
    }
    if (c->protocol->has_input != NULL && c->protocol->has_input(c->session)) {
        return false;
    }
    return n->env->ops->conn_is_drained(n->env, c->id);
}

void conn_late_look(struct node *n, struct conn *c)
{
    if (!is_drained(n, c)) {
        return;
    }
    if (c->late_bytes > LATE_BULK_BYTES && c->settled_ms == 0) {
        c->settled_ms = n->now_ms + LATE_SETTLE_MS;
    }
    if (n->now_ms < c->settled_ms) {
        return;
    }
    c->is_late = false;
    n->pause.late_conns--;
    if (c->protocol->late_end != NULL) {
        c->protocol->late_end(c->session);
    }
}

void conns_late_tick(struct node *n)
{
    struct conns *cs = n->conns;
    uint32_t cursor = 0;
    struct conn *c;

    if (n->pause.late_conns == 0 || n->now_ms < cs->late_look_ms) {
        return;
    }
    cs->late_look_ms = n->now_ms + LATE_LOOK_MS;
    while ((c = idmap_next(&cs->table, &cursor)) != NULL) {
        if (c->is_late) {
            conn_late_look(n, c);
        }
    }
}
