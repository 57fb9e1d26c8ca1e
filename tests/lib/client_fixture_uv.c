/* tests/lib/client_fixture_uv.c - single-threaded replacements for libuv and
 * common/io/stream.h. They take precedence over the real symbols at link time. */
#include "tests/lib/client_fixture.h"

enum {
    FX_CALLBACKS_MAX = 2000, /* More without time passing indicate an endless loop. */
};

static int take_error(int *error)
{
    int rc = *error;

    *error = 0;
    return rc;
}

static uint32_t node_of(const void *tcp)
{
    uint32_t node = FX_NODES;

    while (node > 0 && (const void *)fx.nodes[node].tcp != tcp) {
        node--;
    }
    return node;
}

/* ---- time ---- */

uint64_t uv_hrtime(void)
{
    return fx.now * 1000000;
}

void uv_update_time(uv_loop_t *loop)
{
    (void)loop;
}

void uv_sleep(unsigned ms)
{
    TRACE("sleep %u\n", ms);
    fx.now += ms;
}

static int handle_init(void *handle, uv_handle_type type)
{
    ((uv_handle_t *)handle)->type = type;
    fx.handles++;
    return 0;
}

int uv_timer_init(uv_loop_t *loop, uv_timer_t *timer)
{
    (void)loop;
    return handle_init(timer, UV_TIMER);
}

int uv_timer_stop(uv_timer_t *timer)
{
    for (uint32_t i = 0; i < FX_HANDLES; i++) {
        if (fx.timers[i].timer == timer) {
            fx.timers[i].timer = NULL;
        }
    }
    return 0;
}

int uv_timer_start(uv_timer_t *timer, uv_timer_cb callback, uint64_t ms,
                   uint64_t repeat)
{
    uint32_t i = 0;

    if (timer->type != UV_TIMER) {
        return UV_EINVAL; /* The timer is closing. */
    }
    (void)uv_timer_stop(timer);
    while (fx.timers[i].timer != NULL) {
        KV_ASSERT(i + 1 < FX_HANDLES);
        i++;
    }
    fx.timers[i] =
        (struct fx_timer){timer, callback, fx.now + ms, repeat, fx.timers_order++};
    return 0;
}

struct fx_timer *fx_timer_next(void)
{
    struct fx_timer *first = NULL;

    for (struct fx_timer *t = fx.timers; t < fx.timers + FX_HANDLES; t++) {
        if (t->timer != NULL && (first == NULL || t->at < first->at ||
                                 (t->at == first->at && t->order < first->order))) {
            first = t;
        }
    }
    return first;
}

/* ---- sockets ---- */

int stream_set_init(struct stream_set *set, const struct stream_ops *ops)
{
    *set = (struct stream_set){.ops = ops};
    return 0;
}

bool stream_set_open_ring(struct stream_set *set, size_t piece_bytes)
{
    (void)set, (void)piece_bytes;
    return true;
}

void stream_set_close(struct stream_set *set)
{
    (void)set;
}

/* Data arrives through fx_deliver() instead. */
void stream_set_read(struct stream_set *set)
{
    (void)set;
}

void stream_set_write(struct stream_set *set, struct batch_op *ops, uint32_t count)
{
    (void)set, (void)ops, (void)count;
    fail_msg("a set without a ring writes each stream by itself");
}

int stream_init(struct stream *s, struct stream_set *set, uv_loop_t *loop, void *data)
{
    int rc = take_error(&fx.init_error);

    (void)loop;
    *s = (struct stream){
        .data = data, .set = set, .ops = set->ops, .fd = -1, .tcp.data = s};
    return rc != 0 ? rc : handle_init(&s->tcp, UV_TCP);
}

static void stream_closed(uv_handle_t *handle)
{
    struct stream *s = handle->data;

    s->ops->on_closed(s);
}

void stream_close(struct stream *s)
{
    uv_close((uv_handle_t *)&s->tcp, stream_closed);
}

int uv_tcp_connect(uv_connect_t *request, uv_tcp_t *tcp, const struct sockaddr *to,
                   uv_connect_cb callback)
{
    uint32_t node = ntohs(((const struct sockaddr_in *)to)->sin_port) - FX_PORT;
    char address[64];
    struct fx_node *n;

    assert_in_range(node, 1, FX_NODES);
    node = fx.nodes[node].tcp != NULL && fx.second_node != 0 ? fx.second_node : node;
    n = &fx.nodes[node];
    assert_null(n->tcp);
    if (fx.connect_error != 0) {
        return take_error(&fx.connect_error);
    }
    assert_int_equal(uv_ip_name(to, address, sizeof address), 0);
    if (fx.traces_sockets) {
        TRACE("%u dialled at %s\n", node, address);
    }
    n->tcp = tcp;
    n->connect = request;
    n->on_connect = callback;
    fx.depth++;
    fake_auth_open(&n->auth, &n->lock, node);
    fx.depth--;
    return 0;
}

int stream_open(struct stream *s)
{
    (void)s;
    return 0;
}

int stream_read_start(struct stream *s)
{
    fx.nodes[node_of(&s->tcp)].reader = s;
    return take_error(&fx.read_error);
}

ssize_t stream_try_write(struct stream *s, struct kv_bytes bytes)
{
    struct fx_node *n = &fx.nodes[node_of(&s->tcp)];
    size_t len =
        n->write_bytes_max != 0 ? KV_MIN(n->write_bytes_max, bytes.len) : bytes.len;

    assert_null(n->write);
    if (n->write_error != 0) {
        return take_error(&n->write_error);
    }
    fx.depth++;
    buf_append(&n->in, bytes.data, len);
    fx.depth--;
    return (ssize_t)len;
}

/* The write stays in flight until fx_complete_write(). */
int stream_write(struct stream *s, struct kv_bytes bytes)
{
    struct fx_node *n = &fx.nodes[node_of(&s->tcp)];

    assert_null(n->write);
    if (fx.write_error != 0) {
        return take_error(&fx.write_error);
    }
    n->write = s;
    n->unwritten = bytes;
    return 0;
}

int lookup_start(uv_loop_t *loop, struct lookup *lookup, lookup_done_fn *on_done,
                 const char *host, const char *port)
{
    (void)loop;
    assert_null(fx.lookup);
    if (fx.lookup_error != 0) {
        return take_error(&fx.lookup_error);
    }
    TRACE("lookup of %s, port %s\n", host, port);
    fx.lookup = lookup;
    fx.on_lookup = on_done;
    return 0;
}

void lookup_cancel(struct lookup *lookup)
{
    assert_ptr_equal(lookup, fx.lookup);
    TRACE("lookup cancelled\n");
}

/* ---- the loop ---- */

int uv_loop_init(uv_loop_t *loop)
{
    (void)loop;
    return 0;
}

int uv_loop_close(uv_loop_t *loop)
{
    (void)loop;
    return fx.handles == 0 ? 0 : UV_EBUSY;
}

void uv_stop(uv_loop_t *loop)
{
    (void)loop;
}

void uv_ref(uv_handle_t *handle)
{
    (void)handle;
}

void uv_unref(uv_handle_t *handle)
{
    (void)handle;
}

static size_t idle_index(const uv_idle_t *idle)
{
    const struct kv_io *io = idle->data;

    return idle == &io->pacer ? 0 : 1;
}

int uv_idle_init(uv_loop_t *loop, uv_idle_t *idle)
{
    (void)loop;
    return handle_init(idle, UV_IDLE);
}

int uv_idle_start(uv_idle_t *idle, uv_idle_cb callback)
{
    fx.idles[idle_index(idle)] = idle;
    fx.on_idles[idle_index(idle)] = callback;
    return 0;
}

int uv_idle_stop(uv_idle_t *idle)
{
    fx.idles[idle_index(idle)] = NULL;
    return 0;
}

/* Check handles never fire: the client has written everything before the loop polls. */
int uv_check_init(uv_loop_t *loop, uv_check_t *check)
{
    (void)loop;
    return handle_init(check, UV_CHECK);
}

int uv_check_start(uv_check_t *check, uv_check_cb callback)
{
    (void)check;
    (void)callback;
    return 0;
}

int uv_check_stop(uv_check_t *check)
{
    (void)check;
    return 0;
}

void uv_close(uv_handle_t *handle, uv_close_cb callback)
{
    struct fx_node *n = &fx.nodes[node_of(handle)];

    assert_int_not_equal(handle->type, UV_UNKNOWN_HANDLE);
    KV_ASSERT(fx.closing_count < FX_HANDLES);
    if (handle->type == UV_TIMER) {
        (void)uv_timer_stop((uv_timer_t *)handle);
    } else if (handle->type == UV_IDLE) {
        (void)uv_idle_stop((uv_idle_t *)handle);
    } else if (n != fx.nodes) {
        n->reader = NULL;
        if (fx.traces_sockets) {
            TRACE("%u closed\n", node_of(handle));
        }
    }
    handle->type = UV_UNKNOWN_HANDLE;
    fx.closing[fx.closing_count] = handle;
    fx.on_closed[fx.closing_count++] = callback;
}

static void close_one(void)
{
    uv_handle_t *handle = fx.closing[--fx.closing_count];
    uv_close_cb callback = fx.on_closed[fx.closing_count];
    struct fx_node *n = &fx.nodes[node_of(handle)];

    if (n->connect != NULL) {
        n->on_connect(n->connect, UV_ECANCELED);
    }
    if (n->write != NULL) {
        n->write->ops->on_written(n->write, UV_ECANCELED);
    }
    n->tcp = NULL;
    n->connect = NULL;
    n->write = NULL;
    n->pending_count = 0;
    n->in_plain = 0;
    buf_close(&n->in);
    fake_auth_close(&n->auth);
    fx.handles--;
    callback(handle);
}

/* Runs one callback. Returns false if none is due. */
static bool fx_run_one(void)
{
    struct fx_timer *next = fx_timer_next();

    if (fx.closing_count > 0) {
        close_one();
        return true;
    }
    if (next != NULL && next->at <= fx.now) {
        struct fx_timer t = *next;

        next->at = fx.now + t.repeat;
        next->timer = t.repeat != 0 ? t.timer : NULL;
        t.callback(t.timer);
        return true;
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(fx.idles); i++) {
        if (fx.idles[i] != NULL) {
            fx.on_idles[i](fx.idles[i]);
            return true;
        }
    }
    for (uint32_t node = 1; node <= FX_NODES; node++) {
        struct fx_node *n = &fx.nodes[node];
        uv_connect_t *request = n->connect;

        if (request != NULL && n->connect_result != FX_HANGS) {
            n->connect = NULL;
            n->on_connect(request, n->connect_result);
            return true;
        }
        if (n->reader != NULL && !n->is_stalled && fx_node_read(node)) {
            return true;
        }
    }
    return false;
}

bool fx_run(void)
{
    uint32_t turns = 0;

    while (fx_run_one()) {
        assert_true(++turns < FX_CALLBACKS_MAX);
    }
    return turns > 0;
}

/* Called only by blocking clients. */
int uv_run(uv_loop_t *loop, uv_run_mode mode)
{
    (void)loop;
    if (fx_run() || mode != UV_RUN_ONCE) {
        return 0;
    }
    if (fx.on_block != NULL && fx.nodes[1].pending_count > 0) {
        fx.on_block();
    } else {
        const struct fx_timer *next = fx_timer_next();

        KV_ASSERT(next != NULL);
        fx.now = next->at;
    }
    return 0;
}
