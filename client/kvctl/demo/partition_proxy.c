/* client/kvctl/demo/partition_proxy.c - a TCP proxy that can partition local nodes. */
#include "client/kvctl/demo/partition_proxy.h"

#include "common/base/bytes.h"

enum {
    SENDER_AT = 24, /* Offset in the frame header; see rpc/peer/peer.h. */
    NAME_BYTES = SENDER_AT + 4,
    END_BYTES = 32 * 1024,
    BACKLOG = 128,
};

/* One socket. Reading pauses while `bytes` are being written to the other socket. */
struct cut_end {
    uv_tcp_t tcp;
    uv_write_t write;
    struct cut_link *link;
    bool is_open;
    size_t len; /* Bytes buffered until the sender's ID is complete. */
    uint8_t bytes[END_BYTES];
};

struct cut_link {
    struct cut *cut;
    struct cut_end caller, called;
    uv_connect_t connect;
    uint32_t place; /* Index in cut->links. */
    uint32_t from, to;
    uint32_t handles; /* The link is freed when its last handle has closed. */
    bool is_named;    /* `from` is known. */
    bool is_dialing;
    bool is_broken; /* The link was partitioned and drops all data. */
};

/* ---- closing ---- */

static void on_closed(uv_handle_t *handle)
{
    struct cut_link *k = ((struct cut_end *)handle->data)->link;

    if (--k->handles == 0) {
        kv_mem_free(k);
    }
}

static void end_close(struct cut_end *e)
{
    struct cut_link *k = e->link;

    if (!e->is_open) {
        return;
    }
    e->is_open = false;
    uv_close((uv_handle_t *)&e->tcp, on_closed);
    if (!k->caller.is_open && !k->called.is_open) {
        k->cut->links[k->place] = NULL;
    }
}

static void link_close(struct cut_link *k)
{
    end_close(&k->caller);
    end_close(&k->called);
}

/* A partition also hides from one side that the other has closed the connection. */
static void end_fail(struct cut_end *e)
{
    if (e->link->is_broken) {
        end_close(e);
    } else {
        link_close(e->link);
    }
}

/* ---- forwarding ---- */

static void on_read(uv_stream_t *stream, ssize_t got, const uv_buf_t *buf);

static struct cut_end *other_of(struct cut_end *e)
{
    return e == &e->link->caller ? &e->link->called : &e->link->caller;
}

static bool is_cut(const struct cut_link *k)
{
    return k->cut->is_off[k->to] ||
           (k->from <= LOCAL_NODES_MAX && k->cut->is_off[k->from]);
}

static void on_alloc(uv_handle_t *handle, size_t wanted, uv_buf_t *out)
{
    struct cut_end *e = handle->data;

    (void)wanted;
    *out = uv_buf_init((char *)e->bytes + e->len, (unsigned)(END_BYTES - e->len));
}

static void end_read(struct cut_end *e)
{
    if (e->is_open && uv_read_start((uv_stream_t *)&e->tcp, on_alloc, on_read) != 0) {
        end_fail(e);
    }
}

static void end_open(struct cut_end *e, struct cut_link *k, uv_loop_t *loop)
{
    int rc = uv_tcp_init(loop, &e->tcp);

    KV_ASSERT(rc == 0); /* Cannot fail, because it creates no socket. */
    (void)uv_tcp_nodelay(&e->tcp, 1);
    e->tcp.data = e->write.data = e;
    e->link = k;
    e->is_open = true;
    k->handles++;
}

static void on_written(uv_write_t *write, int status)
{
    struct cut_end *e = write->data;

    if (status != 0) {
        end_fail(other_of(e));
    }
    end_read(e);
}

static void end_pass(struct cut_end *e, size_t len)
{
    uv_stream_t *to = (uv_stream_t *)&other_of(e)->tcp;
    uv_buf_t all = uv_buf_init((char *)e->bytes, (unsigned)len);
    int tried = uv_try_write(to, &all, 1);
    size_t sent = tried > 0 ? (size_t)tried : 0;
    uv_buf_t rest = uv_buf_init(all.base + sent, (unsigned)(len - sent));

    if (sent == len) {
        return;
    }
    (void)uv_read_stop((uv_stream_t *)&e->tcp);
    if (uv_write(&e->write, to, &rest, 1, on_written) != 0) {
        link_close(e->link);
    }
}

static void on_connect(uv_connect_t *connect, int status)
{
    struct cut_link *k = connect->data;

    k->is_dialing = false;
    if (status != 0) {
        end_fail(&k->called);
    } else {
        end_read(&k->called);
    }
}

static void link_dial(struct cut_link *k)
{
    struct cut *c = k->cut;
    struct sockaddr_in a;

    /* A paused node eventually stops accepting, so close older connection attempts. */
    for (uint32_t i = 0; i < CUT_LINKS_MAX; i++) {
        struct cut_link *old = c->links[i];

        if (old != NULL && old->is_dialing && old->from == k->from &&
            old->to == k->to) {
            link_close(old);
        }
    }
    (void)uv_ip4_addr(LOCAL_HOST_BEHIND, c->ports[k->to].port, &a);
    end_open(&k->called, k, k->caller.tcp.loop);
    k->connect.data = k;
    k->is_dialing = true;
    if (uv_tcp_connect(&k->connect, &k->called.tcp, (const struct sockaddr *)&a,
                       on_connect) != 0) {
        link_close(k);
    }
}

static void on_read(uv_stream_t *stream, ssize_t got, const uv_buf_t *buf)
{
    struct cut_end *e = stream->data;
    struct cut_link *k = e->link;
    size_t len;

    (void)buf;
    if (got < 0) {
        end_fail(e);
        return;
    }
    len = e->len + (size_t)got;
    e->len = !k->is_named && len < NAME_BYTES ? len : 0;
    if (len == e->len) {
        return;
    }
    if (!k->is_named) {
        k->is_named = true;
        k->from = kv_get_u32le(e->bytes + SENDER_AT);
        k->is_broken = is_cut(k);
        if (!k->is_broken) {
            link_dial(k);
        }
    }
    if (!k->is_broken && e->is_open) {
        end_pass(e, len);
    }
}

/* ---- accepting ---- */

/* Returns a free index in c->links, evicting a link if necessary. Its node
 * reconnects. */
static uint32_t place_take(struct cut *c)
{
    uint32_t least = 0;

    for (uint32_t i = 0; i < CUT_LINKS_MAX; i++) {
        if (c->links[i] == NULL) {
            return i;
        }
        if (c->links[i]->is_broken || !c->links[i]->is_named) {
            least = i;
        }
    }
    link_close(c->links[least]);
    return least;
}

static void on_connection(uv_stream_t *listener, int status)
{
    struct cut_port *p = listener->data;
    struct cut_link *k = status == 0 ? kv_mem_zalloc(sizeof *k) : NULL;

    if (k == NULL) {
        return;
    }
    k->cut = p->cut;
    k->to = p->node;
    k->place = place_take(p->cut);
    p->cut->links[k->place] = k;
    end_open(&k->caller, k, listener->loop);
    if (uv_accept(listener, (uv_stream_t *)&k->caller.tcp) != 0) {
        link_close(k);
    }
    end_read(&k->caller);
}

int cut_listen(struct cut *c, uv_loop_t *loop, uint32_t node, uint16_t port)
{
    struct cut_port *p = &c->ports[node];
    struct sockaddr_in a;
    int rc = uv_tcp_init(loop, &p->tcp);

    if (rc != 0) {
        return rc;
    }
    p->tcp.data = p;
    p->cut = c;
    p->node = node;
    p->port = port;
    (void)uv_ip4_addr(LOCAL_HOST, port, &a);
    rc = uv_tcp_bind(&p->tcp, (const struct sockaddr *)&a, 0);
    return rc != 0 ? rc : uv_listen((uv_stream_t *)&p->tcp, BACKLOG, on_connection);
}

void cut_set(struct cut *c, uint32_t node, bool is_off)
{
    c->is_off[node] = is_off;
    for (uint32_t i = 0; i < CUT_LINKS_MAX; i++) {
        struct cut_link *k = c->links[i];

        if (k != NULL && k->is_named && is_cut(k)) {
            k->is_broken = true;
        } else if (k != NULL && k->is_broken) {
            link_close(k);
        }
    }
}

void cut_close(struct cut *c)
{
    for (uint32_t i = 0; i < CUT_LINKS_MAX; i++) {
        if (c->links[i] != NULL) {
            link_close(c->links[i]);
        }
    }
    for (uint32_t i = 0; i <= LOCAL_NODES_MAX; i++) {
        if (c->ports[i].cut != NULL) {
            uv_close((uv_handle_t *)&c->ports[i].tcp, NULL);
            c->ports[i].cut = NULL;
        }
    }
}
