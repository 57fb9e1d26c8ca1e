/* tests/lib/node_peer_fixture_client.c - messages as text; clients and leaders. */
#include "tests/lib/node_peer_fixture_client.h"

#include <msgpack.h>

struct clients clients;

static void trace_bytes(const char *data, uint32_t len)
{
    bool is_text = true;

    for (uint32_t i = 0; i < len; i++) {
        is_text = is_text && (data[i] == '\0' || (data[i] >= ' ' && data[i] <= '~'));
    }
    if (!is_text || len > 200) {
        trace("<%u bytes>", len);
        return;
    }
    for (uint32_t i = 0; i < len; i++) {
        trace("%c", data[i] == '\0' ? '~' : data[i]);
    }
    trace("%s", len == 0 ? "''" : "");
}

static void trace_object(const msgpack_object *o)
{
    if (o->type == MSGPACK_OBJECT_ARRAY) {
        trace("[");
        for (uint32_t i = 0; i < o->via.array.size; i++) {
            trace("%s", i > 0 ? " " : "");
            trace_object(&o->via.array.ptr[i]);
        }
        trace("]");
    } else if (o->type == MSGPACK_OBJECT_MAP) {
        trace("{");
        for (uint32_t i = 0; i < o->via.map.size; i++) {
            trace("%s", i > 0 ? ", " : "");
            trace_object(&o->via.map.ptr[i].key);
            trace(" ");
            trace_object(&o->via.map.ptr[i].val);
        }
        trace("}");
    } else if (o->type == MSGPACK_OBJECT_STR) {
        trace("%.*s", (int)o->via.str.size, o->via.str.size > 0 ? o->via.str.ptr : "");
    } else if (o->type == MSGPACK_OBJECT_BIN) {
        trace_bytes(o->via.bin.ptr, o->via.bin.size);
    } else if (o->type == MSGPACK_OBJECT_BOOLEAN) {
        trace("%s", o->via.boolean ? "true" : "false");
    } else if (o->type == MSGPACK_OBJECT_NIL) {
        trace("nil");
    } else {
        trace("%lld", (long long)o->via.i64);
    }
}

const char *key_of(uint32_t group)
{
    static char key[16];

    for (uint32_t i = 0;; i++) {
        (void)snprintf(key, sizeof key, "k%u", i);
        if (map_group_for_key(&self->map, kv_bytes_str(key)) == group) {
            return key;
        }
    }
}

/* Packs the items before the next closing bracket. Returns their count. */
static uint32_t items_pack(struct buf *b, const char **io_text)
{
    uint32_t count = 0;

    for (;; count++) {
        const char *at = *io_text + strspn(*io_text, " ,");
        struct kv_bytes word = kv_bytes(at, strcspn(at, " ,[]{}"));

        *io_text = at + (word.len > 0 ? word.len : *at != '\0');
        if (*at == '[' || *at == '{') {
            struct buf inner;
            uint32_t items;

            buf_init(&inner, 4096);
            items = items_pack(&inner, io_text);
            *at == '[' ? pack_array(b, items) : pack_map(b, items / 2);
            buf_append_bytes(b, buf_bytes(&inner));
            buf_close(&inner);
        } else if (word.len == 0) {
            return count;
        } else if (*at >= '0' && *at <= '9') {
            pack_uint(b, strtoull(at, NULL, 10));
        } else if (*at == '%') {
            pack_str(b, "{t}q/");
        } else if (*at == '@') {
            pack_str(b, key_of((uint32_t)strtoul(at + 1, NULL, 10)));
        } else if (kv_bytes_equal(word, kv_bytes_str("nil"))) {
            pack_nil(b);
        } else if (kv_bytes_equal(word, kv_bytes_str("true")) ||
                   kv_bytes_equal(word, kv_bytes_str("false"))) {
            pack_bool(b, *at == 't');
        } else {
            pack_str_bytes(b, *at == '\'' ? kv_bytes_str("") : word);
        }
    }
}

void request_pack(struct buf *b, const char *text)
{
    pack_array(b, 4);
    pack_uint(b, RPC_REQUEST);
    pack_uint(b, ++clients.msgid);
    assert_int_equal(items_pack(b, &text), 2);
}

static int clients_send(struct env *e, uint64_t conn, struct kv_bytes messages)
{
    msgpack_unpacked u;
    size_t at = 0;

    (void)e;
    clients.bytes_out += messages.len;
    msgpack_unpacked_init(&u);
    while (!clients.is_quiet && at < messages.len) {
        const msgpack_object *o;

        assert_int_equal(
            msgpack_unpack_next(&u, (const char *)messages.data, messages.len, &at),
            MSGPACK_UNPACK_SUCCESS);
        o = u.data.via.array.ptr;
        trace_when();
        if (conn != 1) {
            trace("conn %llu, ", LLU(conn));
        }
        trace("#");
        trace_object(&o[1]);
        trace(" ");
        trace_object(
            &o[u.data.via.array.size == 4 && o[2].type == MSGPACK_OBJECT_NIL ? 3 : 2]);
        trace("\n");
    }
    msgpack_unpacked_destroy(&u);
    return clients.send_error;
}

static uint64_t clients_queued(struct env *e, uint64_t conn)
{
    (void)e;
    return clients.unread[conn];
}

static void clients_close(struct env *e, uint64_t conn, bool now)
{
    (void)e;
    trace_when();
    trace("conn %llu closed%s\n", LLU(conn), now ? " at once" : "");
}

static void clients_read(struct env *e, uint64_t conn, bool on)
{
    (void)e;
    trace_when();
    trace("conn %llu %s\n", LLU(conn), on ? "is read" : "is not read");
}

static void trace_part(struct kv_bytes bytes)
{
    struct part p;

    assert_true(part_decode(bytes, &p));
    trace(" flags=%u list=%d rev=%llu", p.flags, (int)p.list, LLU(p.rev));
    if (p.id.number != 0) {
        trace(" try=%u.%llu.%llu", p.id.group, LLU(p.id.term),
              LLU(__builtin_bswap64(p.id.number) - self->boot_nonce));
    }
    if (p.txn.len > 0) {
        trace(" items=%u,%u,%u", p.txn.data[0], p.txn.data[1], p.txn.data[2]);
    }
}

static void clients_forward(const struct peer_frame *f,
                            const struct peer_forward *forward)
{
    struct rpc_request q;
    struct rpc_error error;
    msgpack_unpacked u;
    const msgpack_object *o;
    size_t at = 0;

    clients.last[f->head.flags & ~FLAG(PART)] = forward->id;
    clients.links[forward->id % FORWARDS] = f->head.to == 1 ? 101 : 1;
    assert_int_equal(rpc_request_decode(&fx.decoder, forward->request, &q, &error), 0);
    msgpack_unpacked_init(&u);
    assert_int_equal(msgpack_unpack_next(&u, (const char *)forward->request.data,
                                         forward->request.len, &at),
                     MSGPACK_UNPACK_SUCCESS);
    o = &u.data.via.array.ptr[3];
    trace(" %s", rpc_method_name(q.method));
    if (rpc_method_kind(q.method) == RPC_KIND_PART) {
        trace_part(q.value);
        o = o->via.array.size > 1 ? &o->via.array.ptr[1] : NULL;
    }
    if (q.method == RPC_MOMENT_HOLD) {
        trace(" round=%u ticket=%llu", q.value.data[0],
              LLU(kv_get_u64le(q.value.data + 1)));
    } else if (o != NULL) {
        trace(" ");
        trace_object(o);
    }
    msgpack_unpacked_destroy(&u);
}

void ask_on(uint64_t conn, const char *text)
{
    struct buf b;

    buf_init(&b, 4096);
    request_pack(&b, text);
    node_conn_data(self, conn, b.data, b.len);
    buf_close(&b);
}

void ask(const char *text)
{
    ask_on(1, text);
    run_loop();
}

void receive_forward(group_id part_of, uint32_t left_ms, const char *text)
{
    struct buf b;

    buf_init(&b, 4096);
    request_pack(&b, text);
    peer_forward_encode(&fx.body, &(struct peer_forward){.id = clients.msgid,
                                                         .deadline_ms = left_ms,
                                                         .request = buf_bytes(&b)});
    buf_close(&b);
    receive_frame(1, PEER_FORWARD, (uint16_t)(part_of != 0 ? FLAG(PART) | part_of : 0));
}

struct rpc_at at_of(group_id group)
{
    return (struct rpc_at){
        .group = group, .node = 1, .rev = 100 * (uint64_t)group + 11, .term = 7};
}

void leader_replies(uint64_t forward)
{
    struct peer_forward_reply reply = {.id = forward};
    uint32_t msgid;

    assert_int_equal(rpc_response_split(buf_bytes(&clients.reply), &msgid, &reply.tail),
                     0);
    peer_forward_reply_encode(&fx.body, &reply);
    buf_reset(&clients.reply);
    receive_frame(clients.links[forward % FORWARDS], PEER_FORWARD_REPLY, 0);
}

void leader_fails(group_id part_of, int code, const char *text)
{
    struct rpc_error error;

    (void)rpc_error_set(&error, code, "%s", text);
    rpc_reply_error(&clients.reply, 0, &error);
    leader_replies(clients.last[part_of]);
}

void trace_router(void)
{
    struct router_stats s;

    router_stats_get(self->router, &s);
    trace(
        "waiting=%u forwarded=%u forwards=%llu retries=%llu unknown=%llu stale=%llu\n",
        s.waiting, s.forwarded, LLU(s.forwards), LLU(s.retries),
        LLU(s.forwards_unknown), LLU(s.forwards_stale));
}

void advance_linked(uint64_t ms)
{
    while (ms > 0) {
        uint64_t step = KV_MIN(ms, 1000u);

        advance(step);
        ms -= step;
        for (uint64_t link = 1; link <= 101; link += 100) {
            peer_state_encode(&fx.body, NULL, 0);
            receive_frame(link, PEER_STATE, 0);
        }
    }
    node_check(self, false);
}

void start_serving(void)
{
    start_linked();
    advance_linked(1000);
    assert_true(node_conn_open(self, 1, NULL));
    trace_restart();
}

void start_led(void)
{
    start_serving();
    for (uint32_t i = 0; i < fx.map.groups_count; i++) {
        if (!node_leads(self, fx.map.groups[i].id)) {
            receive_state(101, fx.map.groups[i].id, 1, 7);
        }
    }
}

void start_led_remotely(void)
{
    fx.map.groups[0] = fx.map.groups[2] = fx.map.groups[1];
    fx.map.groups[0].id = 1;
    fx.map.groups[2].id = FAR;
    start_led();
}

void start_without_map(void)
{
    fx.config.election_timeout_ms = 50000;
    store_identity(false);
    assert_int_equal(start_node(), 0);
    hello(accept_link(), .from = 3, .flags = USUAL);
    advance(0);
    assert_true(node_conn_open(self, 1, NULL));
    trace_restart();
}

int clients_setup(void **state)
{
    int rc = peer_setup(state);

    memset(&clients, 0, sizeof clients);
    buf_init(&clients.reply, KV_RESPONSE_BYTES_MAX);
    fx.ops.conn_send = clients_send;
    fx.ops.conn_queued = clients_queued;
    fx.ops.conn_close = clients_close;
    fx.ops.conn_read = clients_read;
    fx.on_forward = clients_forward;
    fx.shown &= ~KIND(HELLO);
    fx.config.counts_from_one = true;
    return rc;
}

int clients_teardown(void **state)
{
    if (self != NULL) {
        node_check(self, false);
    }
    buf_close(&clients.reply);
    return peer_teardown(state);
}
