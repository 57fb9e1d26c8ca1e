/* tests/server/lone_client.h - clients of the node of lone.h, and the leaders that it
 * passes their requests to.
 *
 * Messages are written as text, in and out: [a list], {key value}, numbers, nil, true,
 * false, '' for no bytes, and words. @7 is a key of group 7, % a prefix with a tag.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SERVER_LONE_CLIENT_H
#define KV_TESTS_SERVER_LONE_CLIENT_H

#define STORY(name) cmocka_unit_test_setup_teardown(name, clients_begin, clients_end)

#include <msgpack.h>
#include <stdlib.h>

#include "rpc/pack.h"
#include "server/apply/txn_message.h"
#include "server/request/conn.h"
#include "server/request/router.h"
#include "tests/server/lone.h"

enum {
    CLIENTS = 8,
    FORWARDS = 256,
};

static struct clients {
    uint32_t msgid;
    uint64_t unread[CLIENTS]; /* By conn. */
    int send_error;
    bool is_quiet; /* Answers are not said. */
    uint64_t bytes_out;
    struct buf reply;       /* Of a leader, as a whole response. */
    uint64_t last[FAR + 1]; /* The last forward of a group's part; 0: of a whole one. */
    uint64_t links[FORWARDS]; /* By forward. */
} clients;

/* ---- text ---- */

static inline void say_bytes(const char *data, uint32_t len)
{
    bool is_text = true;

    for (uint32_t i = 0; i < len; i++) {
        is_text = is_text && (data[i] == '\0' || (data[i] >= ' ' && data[i] <= '~'));
    }
    if (!is_text || len > 200) {
        say("<%u bytes>", len);
        return;
    }
    for (uint32_t i = 0; i < len; i++) {
        say("%c", data[i] == '\0' ? '~' : data[i]);
    }
    say("%s", len == 0 ? "''" : "");
}

static inline void say_object(const msgpack_object *o)
{
    if (o->type == MSGPACK_OBJECT_ARRAY) {
        say("[");
        for (uint32_t i = 0; i < o->via.array.size; i++) {
            say("%s", i > 0 ? " " : "");
            say_object(&o->via.array.ptr[i]);
        }
        say("]");
    } else if (o->type == MSGPACK_OBJECT_MAP) {
        say("{");
        for (uint32_t i = 0; i < o->via.map.size; i++) {
            say("%s", i > 0 ? ", " : "");
            say_object(&o->via.map.ptr[i].key);
            say(" ");
            say_object(&o->via.map.ptr[i].val);
        }
        say("}");
    } else if (o->type == MSGPACK_OBJECT_STR) {
        say("%.*s", (int)o->via.str.size, o->via.str.size > 0 ? o->via.str.ptr : "");
    } else if (o->type == MSGPACK_OBJECT_BIN) {
        say_bytes(o->via.bin.ptr, o->via.bin.size);
    } else if (o->type == MSGPACK_OBJECT_BOOLEAN) {
        say("%s", o->via.boolean ? "true" : "false");
    } else if (o->type == MSGPACK_OBJECT_NIL) {
        say("nil");
    } else {
        say("%lld", (long long)o->via.i64);
    }
}

static inline const char *key_of(uint32_t group)
{
    static char key[16];

    for (uint32_t i = 0;; i++) {
        (void)snprintf(key, sizeof key, "k%u", i);
        if (map_group_for_key(&self->map, kv_bytes_str(key)) == group) {
            return key;
        }
    }
}

/* Packs what stands before the next closing bracket. Returns how many items. */
static inline uint32_t items_pack(struct buf *b, const char **io_text)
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

/* "kv.get [a]" */
static inline void request_pack(struct buf *b, const char *text)
{
    pack_array(b, 4);
    pack_uint(b, RPC_REQUEST);
    pack_uint(b, ++clients.msgid);
    assert_int_equal(items_pack(b, &text), 2);
}

/* ---- what the node does ---- */

static inline int clients_send(struct env *e, uint64_t conn, struct kv_bytes messages)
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
        say_when();
        if (conn != 1) {
            say("conn %llu, ", LLU(conn));
        }
        say("#");
        say_object(&o[1]);
        say(" ");
        say_object(
            &o[u.data.via.array.size == 4 && o[2].type == MSGPACK_OBJECT_NIL ? 3 : 2]);
        say("\n");
    }
    msgpack_unpacked_destroy(&u);
    return clients.send_error;
}

static inline uint64_t clients_queued(struct env *e, uint64_t conn)
{
    (void)e;
    return clients.unread[conn];
}

static inline void clients_close(struct env *e, uint64_t conn, bool now)
{
    (void)e;
    say_when();
    say("conn %llu closed%s\n", LLU(conn), now ? " at once" : "");
}

static inline void clients_read(struct env *e, uint64_t conn, bool on)
{
    (void)e;
    say_when();
    say("conn %llu %s\n", LLU(conn), on ? "is read" : "is not read");
}

static inline void say_part(struct kv_bytes bytes)
{
    struct part p;

    assert_true(part_decode(bytes, &p));
    say(" flags=%u list=%d rev=%llu", p.flags, (int)p.list, LLU(p.rev));
    if (p.id.number != 0) {
        say(" try=%u.%llu.%llu", p.id.group, LLU(p.id.term),
            LLU(p.id.number - self->boot_nonce));
    }
    if (p.txn.len > 0) {
        say(" items=%u,%u,%u", p.txn.data[0], p.txn.data[1], p.txn.data[2]);
    }
}

static inline void clients_forward(const struct peer_frame *f,
                                   const struct peer_forward *forward)
{
    struct rpc_request q;
    struct rpc_error error;
    msgpack_unpacked u;
    const msgpack_object *o;
    size_t at = 0;

    clients.last[f->head.flags & ~FLAG(PART)] = forward->id;
    clients.links[forward->id % FORWARDS] = f->head.to == 1 ? 101 : 1;
    assert_int_equal(rpc_request_decode(&lone.decoder, forward->request, &q, &error),
                     0);
    msgpack_unpacked_init(&u);
    assert_int_equal(msgpack_unpack_next(&u, (const char *)forward->request.data,
                                         forward->request.len, &at),
                     MSGPACK_UNPACK_SUCCESS);
    o = &u.data.via.array.ptr[3];
    say(" %s", rpc_method_name(q.method));
    if (rpc_method_kind(q.method) == RPC_KIND_PART) {
        say_part(q.value);
        o = o->via.array.size > 1 ? &o->via.array.ptr[1] : NULL;
    }
    if (q.method == RPC_MOMENT_HOLD) {
        say(" round=%u ticket=%llu", q.value.data[0],
            LLU(kv_get_u64le(q.value.data + 1)));
    } else if (o != NULL) {
        say(" ");
        say_object(o);
    }
    msgpack_unpacked_destroy(&u);
}

/* ---- clients ---- */

static inline void ask_on(uint64_t conn, const char *text)
{
    struct buf b;

    buf_init(&b, 4096);
    request_pack(&b, text);
    node_conn_data(self, conn, b.data, b.len);
    buf_close(&b);
}

static inline void ask(const char *text)
{
    ask_on(1, text);
    turn();
}

/* Node 3 passes a request on; part_of: the group of which it is a part, or 0. */
static inline void passed_on(group_id part_of, uint32_t left_ms, const char *text)
{
    struct buf b;

    buf_init(&b, 4096);
    request_pack(&b, text);
    peer_forward_encode(&lone.body,
                        &(struct peer_forward){clients.msgid, left_ms, buf_bytes(&b)});
    buf_close(&b);
    frame(1, PEER_FORWARD, (uint16_t)(part_of != 0 ? FLAG(PART) | part_of : 0));
}

/* ---- leaders ---- */

/* Where node 1 answered; each group has revisions of its own. */
static inline struct rpc_at at_of(group_id group)
{
    return (struct rpc_at){
        .group = group, .node = 1, .rev = 100 * (uint64_t)group + 11, .term = 7};
}

/* clients.reply is the answer to this forward. */
static inline void replied(uint64_t forward)
{
    struct peer_forward_reply reply = {.id = forward};
    uint32_t msgid;

    assert_int_equal(rpc_response_split(buf_bytes(&clients.reply), &msgid, &reply.tail),
                     0);
    peer_forward_reply_encode(&lone.body, &reply);
    buf_reset(&clients.reply);
    frame(clients.links[forward % FORWARDS], PEER_FORWARD_REPLY, 0);
}

static inline void fails(group_id part_of, int code, const char *text)
{
    struct rpc_error error;

    (void)rpc_error_set(&error, code, "%s", text);
    rpc_reply_error(&clients.reply, 0, &error);
    replied(clients.last[part_of]);
}

static inline void say_router(void)
{
    struct router_stats s;

    router_stats_get(self->router, &s);
    say("waiting=%u forwarded=%u forwards=%llu retries=%llu unknown=%llu stale=%llu\n",
        s.waiting, s.forwarded, LLU(s.forwards), LLU(s.retries),
        LLU(s.forwards_unknown), LLU(s.forwards_stale));
}

/* ---- life ---- */

/* Time passes, and the other nodes are heard meanwhile. */
static inline void later(uint64_t ms)
{
    while (ms > 0) {
        uint64_t step = KV_MIN(ms, 1000u);

        pass(step);
        ms -= step;
        for (uint64_t link = 1; link <= 101; link += 100) {
            peer_state_encode(&lone.body, NULL, 0);
            frame(link, PEER_STATE, 0);
        }
    }
    node_check(self, false);
}

/* The node has client 1, and leads FAR if that is here; no other leader is known. */
static inline void serving(void)
{
    linked();
    later(1000);
    assert_true(node_conn_open(self, 1, NULL));
    from_now();
}

/* Node 1 leads all groups that are not here alone. */
static inline void led(void)
{
    serving();
    for (uint32_t i = 0; i < lone.map.groups_count; i++) {
        if (!node_leads(self, lone.map.groups[i].id)) {
            state_comes(101, lone.map.groups[i].id, 1, 7);
        }
    }
}

/* The same, and this node has no replica of any. */
static inline void led_elsewhere(void)
{
    lone.map.groups[0] = lone.map.groups[2] = lone.map.groups[1];
    lone.map.groups[0].id = 1;
    lone.map.groups[2].id = FAR;
    led();
}

/* It is formed and has client 1, but no map. */
static inline void without_a_map(void)
{
    lone.config.election_timeout_ms = 50000;
    disk_is_formed(false);
    assert_int_equal(start(), 0);
    hello(incoming(), .from = 3, .flags = USUAL);
    pass(0);
    assert_true(node_conn_open(self, 1, NULL));
    from_now();
}

static inline int clients_begin(void **state)
{
    int rc = lone_begin(state);

    memset(&clients, 0, sizeof clients);
    buf_init(&clients.reply, KV_RESPONSE_BYTES_MAX);
    lone_ops.conn_send = clients_send;
    lone_ops.conn_queued = clients_queued;
    lone_ops.conn_close = clients_close;
    lone_ops.conn_read = clients_read;
    lone.on_forward = clients_forward;
    lone.shown &= ~KIND(HELLO);
    lone.config.counts_from_one = true;
    return rc;
}

static inline int clients_end(void **state)
{
    if (self != NULL) {
        node_check(self, false);
    }
    buf_close(&clients.reply);
    return lone_end(state);
}

#endif
