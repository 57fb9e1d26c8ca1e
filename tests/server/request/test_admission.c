/* tests/server/request/test_admission.c - admission control: which requests get BUSY
 * under overload. */
#include <stdlib.h>

#include "server/node_parts.h"
#include "server/request/conn.h"
#include "tests/lib/node_lock_fixture.h"

enum {
    ROOM = 40, /* The value of the limit under test. */
    FLOOD = 200,
};

/* The replies that a client has received. */
struct heard {
    uint32_t all, busy;
    uint32_t wait_ms; /* Of the last BUSY; 0 if absent. */
};

/* Starts `nodes` nodes with one group, after applying `change` to their settings. */
static struct fixture *make(void **state, uint32_t nodes,
                            void (*change)(struct node_config *c))
{
    struct net_options o = {.nodes = nodes, .groups = 1, .replicas = nodes};
    struct fixture *f = kv_mem_zalloc(sizeof *f);

    assert_non_null(f);
    *state = f;
    f->net = net_new(&o);
    for (uint32_t i = 1; change != NULL && i <= nodes; i++) {
        change(&f->net->nodes[i].config);
    }
    assert_int_equal(rpc_decoder_init(&f->decoder), 0);
    net_start_ready(f->net);
    net_run_ms(f->net, 3000); /* Leadership has been balanced. */
    f->client = net_connect(f->net, net_leader(f->net, 1));
    return f;
}

static void small_pool(struct node_config *c)
{
    c->requests_max = ROOM;
}

static void small_queue(struct node_config *c)
{
    c->limits.queued_max = ROOM;
    c->limits.ring_max = c->limits.batch_max = 4;
}

static void small_lists(struct node_config *c)
{
    c->waiting_max = ROOM;
}

static void small_memory(struct node_config *c)
{
    c->memory_bytes_max = (size_t)16 * 1024 * 1024;
}

static void small_share(struct node_config *c)
{
    c->limits.serve_bytes_max = 1;
    c->limits.read_batches_max = 3;
    c->limits.read_count_max = FLOOD;
}

static uint32_t follower(struct fixture *f)
{
    return net_leader(f->net, 1) % 3 + 1;
}

/* Sends `count` copies of `q` in one piece. */
static void send_many(struct fixture *f, struct net_client *c, struct rpc_request q,
                      uint32_t count)
{
    struct buf b;

    buf_init(&b, 16 << 20);
    for (uint32_t i = 0; i < count; i++) {
        q.msgid = ++c->msgid;
        rpc_request_encode(&b, &q);
    }
    assert_int_equal(b.error, 0);
    net_send(f->net, c, b.data, b.len);
    buf_close(&b);
}

static struct net_client *flood(struct fixture *f, uint32_t node, struct rpc_request q,
                                uint32_t count)
{
    struct net_client *c = net_connect(f->net, node);

    send_many(f, c, q, count);
    return c;
}

static struct heard hear(struct net_client *c)
{
    struct heard h = {0};
    struct kv_bytes m, tail, text;
    uint32_t msgid;

    while (net_take(c, &m)) {
        assert_int_equal(rpc_response_split(m, &msgid, &tail), 0);
        h.all++;
        if (rpc_tail_error(tail, &text) == KV_EBUSY) {
            char line[KV_ERROR_TEXT_MAX + 1], *end;

            (void)snprintf(line, sizeof line, "%.*s", (int)text.len, text.data);
            h.busy++;
            h.wait_ms = (uint32_t)strtoul(line, &end, 10);
            h.wait_ms = strncmp(end, " ms: ", 5) == 0 ? h.wait_ms : 0;
        }
    }
    return h;
}

static void assert_refused(struct net_client *c)
{
    struct heard h = hear(c);

    assert_true(h.busy > 0);
    assert_true(h.wait_ms > 0);
}

static struct rpc_request of_token(enum rpc_method method, uint64_t token)
{
    struct rpc_request q = request_of(method, "l");

    q.token = token;
    return q;
}

/* Fills the request pool with lock waiters, which stay there indefinitely. */
static void park(struct fixture *f, uint32_t node, uint32_t count)
{
    struct net_client *c = net_connect(f->net, node);
    static uint32_t owners;
    char name[16], owner[16];

    for (uint32_t i = 0; i < count; i++) {
        struct rpc_request q;

        (void)snprintf(owner, sizeof owner, "o%u", owners++);
        (void)snprintf(name, sizeof name, "taken%u", i / 500);
        q = acquire_of(name, owner, 50000);
        q.options.deadline_ms = q.options.ttl_ms = 60000;
        if (i % 500 == 0) {
            q.options.wait_ms = 0; /* Its holder. */
            assert_int_equal(call(f, &q), 0);
            q.options.wait_ms = 50000;
            owner[0] = 'w';
        }
        (void)net_ask(f->net, c, &q);
    }
    net_run_ms(f->net, 50);
}

static int ask(struct fixture *f, enum rpc_method method)
{
    struct rpc_request q;

    net_request_of(&q, method);
    return call(f, &q);
}

static void a_lease_outlives_a_full_pool(void **state)
{
    struct fixture *f = make(state, 3, small_pool);
    uint64_t token = acquire(f, "l", "me");
    uint32_t leader = net_leader(f->net, 1), other = follower(f);

    park(f, other, 2 * ROOM); /* Fills both nodes. */
    for (uint32_t i = 0; i < 10; i++) {
        f->client = net_connect(f->net, i % 2 == 0 ? leader : other);
        assert_int_equal(ask(f, RPC_KV_PUT), KV_EBUSY);
        assert_int_equal(keepalive(f, "l", token), 0);
        assert_int_equal(ask(f, RPC_HELLO), 0);
        assert_int_equal(ask(f, RPC_CLUSTER_STATUS), 0);
        assert_int_equal(ask(f, RPC_CLUSTER_MAP), 0);
        assert_int_equal(ask(f, RPC_CLUSTER_FACTS), 0);
        net_run_ms(f->net, TTL_MS / 3);
    }
    assert_true(release(f, "l", token));
}

static void a_lease_outlives_a_pool_without_bytes(void **state)
{
    static const uint8_t value[100 * 1000];
    struct fixture *f = make(state, 1, small_memory);
    uint64_t token = acquire(f, "l", "me");
    struct rpc_request q = request_of(RPC_KV_PUT, "k");
    struct net_client *large, *small;

    net_hang(f->net, 1, true);
    q.value = kv_bytes(value, sizeof value);
    large = flood(f, 1, q, 100);
    small = flood(f, 1, request_of(RPC_KV_PUT, "k"), FLOOD);
    net_run_ms(f->net, 10);
    assert_int_equal(keepalive(f, "l", token), 0);
    assert_refused(large);
    assert_refused(small);
    net_hang(f->net, 1, false);
}

static void bulk_gives_way_first(void **state)
{
    struct fixture *f = make(state, 1, small_pool);
    struct rpc_request few = request_of(RPC_KV_RANGE, "");

    few.options.limit = 100;
    few.options.has |= RPC_OPT_BIT(RPC_OPT_limit);
    park(f, 1, ROOM / 2 - 2); /* A count and its part fit. */
    assert_int_equal(ask(f, RPC_KV_COUNT), 0);
    (void)flood(f, 1, acquire_of("taken0", "last", 3000), 1);
    (void)flood(f, 1, acquire_of("l", "a", 0), 1);
    (void)flood(f, 1, acquire_of("l", "b", 3000), 1);
    net_run_ms(f->net, 10);
    assert_int_equal(ask(f, RPC_KV_COUNT), KV_EBUSY);
    assert_int_equal(ask(f, RPC_KV_DELRANGE), KV_EBUSY);
    assert_int_equal(call(f, &few), 0);
    few.options.limit++;
    assert_int_equal(call(f, &few), KV_EBUSY);
    assert_int_equal(ask(f, RPC_KV_PUT), 0);
}

static void a_flood_of_keepalives_is_bounded(void **state)
{
    struct fixture *f = make(state, 3, small_pool);
    uint32_t leader = net_leader(f->net, 1);
    struct net_client *c;

    net_isolate(f->net, leader, true);
    c = flood(f, leader, of_token(RPC_LOCK_KEEPALIVE, 1), 1000);
    net_run_ms(f->net, 10);
    assert_in_range(request_pool_count(f->net->nodes[leader].node->requests), ROOM,
                    FLOOD);
    assert_refused(c);
}

static void a_release_passes_a_full_queue_of_writes(void **state)
{
    struct fixture *f = make(state, 3, small_queue);
    uint64_t token = acquire(f, "l", "me");
    struct net_client *c =
        flood(f, net_leader(f->net, 1), request_of(RPC_KV_PUT, "k"), FLOOD);
    struct heard h;

    send_many(f, c, request_of(RPC_KV_PUT, "k"), FLOOD); /* After the first batch. */
    assert_true(release(f, "l", token));
    h = hear(c);
    assert_true(h.busy > 0 && h.wait_ms > 0);
    assert_in_range(h.all - h.busy, 0, ROOM / 2);
}

static void a_release_waits_for_writes_with_its_token(void **state)
{
    struct fixture *f = make(state, 3, small_queue);
    uint64_t token = acquire(f, "l", "me");
    struct rpc_request put = request_of(RPC_KV_PUT, "k");
    char value[64];
    bool found;

    (void)flood(f, net_leader(f->net, 1), request_of(RPC_KV_PUT, "other"), ROOM / 2);
    put.value = kv_bytes_str("v");
    fence(&put, "l", token);
    (void)flood(f, net_leader(f->net, 1), put, 1);
    assert_true(release(f, "l", token));
    assert_int_equal(net_get(f->net, 1, "k", &found, value), 0);
    assert_true(found);
}

static void a_keepalive_does_not_wait_for_other_reads(void **state)
{
    struct fixture *f = make(state, 1, small_share);
    uint64_t token = acquire(f, "l", "me");
    uint32_t before = 0, msgid = 0;
    struct kv_bytes m, tail;

    assert_int_equal(net_put(f->net, 1, "k", "value"), 0);
    /* Each event loop iteration serves one get. Flood more iterations than there are
     * batches. */
    for (uint32_t i = 0; i < 6; i++) {
        send_many(f, f->client, request_of(RPC_KV_GET, "k"), FLOOD / 2);
    }
    send_many(f, f->client, of_token(RPC_LOCK_KEEPALIVE, token), 1);
    net_run_ms(f->net, TTL_MS);
    for (; msgid != f->client->msgid; before++) {
        assert_true(net_take(f->client, &m));
        assert_int_equal(rpc_response_split(m, &msgid, &tail), 0);
    }
    assert_in_range(before, 1, 20);
    assert_int_equal(before + hear(f->client).all, 3 * FLOOD + 1);
}

static void a_keepalive_finds_room_to_wait_for_a_leader(void **state)
{
    struct fixture *f = make(state, 3, small_lists);
    struct rpc_request q = acquire_of("l", "me", 0);
    uint32_t node = follower(f);
    struct net_client *c;
    uint64_t token;

    q.options.ttl_ms = 30000;
    assert_int_equal(call(f, &q), 0);
    token = f->reply.lock_token;
    net_isolate(f->net, node, true);
    net_run_ms(f->net, 2000);
    c = flood(f, node, request_of(RPC_KV_PUT, "k"), FLOOD);
    f->client = flood(f, node, of_token(RPC_LOCK_KEEPALIVE, token), 1);
    net_run_ms(f->net, 10);
    assert_refused(c);
    assert_int_equal(hear(f->client).all, 0);
}

static void a_keepalive_is_passed_on_over_a_full_link(void **state)
{
    struct fixture *f = make(state, 3, NULL);
    uint64_t token = acquire(f, "l", "me");
    struct net_client *c;

    f->client = net_connect(f->net, follower(f));
    f->net->link_queued = (uint64_t)33 * 1024 * 1024;
    c = flood(f, follower(f), request_of(RPC_LOCK_INFO, "l"), 1);
    assert_int_equal(keepalive(f, "l", token), 0);
    assert_int_equal(hear(c).all, 0);
    f->net->link_queued = 0;
}

static void a_connection_with_all_its_requests_open_takes_a_keepalive(void **state)
{
    struct fixture *f = make(state, 1, NULL);
    uint64_t token = acquire(f, "l", "me");

    net_hang(f->net, 1, true);
    send_many(f, f->client, request_of(RPC_KV_PUT, "k"), KV_INFLIGHT_PER_CONN_MAX);
    net_run_ms(f->net, 10);
    assert_true(f->client->reading);
    assert_int_equal(keepalive(f, "l", token), 0);
    send_many(f, f->client, request_of(RPC_KV_PUT, "k"), 1);
    net_run_ms(f->net, 10);
    assert_false(f->client->reading);
    net_hang(f->net, 1, false);
}

static void a_keepalive_in_pieces_needs_no_memory_of_others(void **state)
{
    static const uint8_t value[1000 * 1000];
    struct fixture *f = make(state, 1, small_memory);
    struct rpc_request q = request_of(RPC_KV_PUT, "k");
    uint64_t token = acquire(f, "l", "me");
    struct conns_stats stats = {0};
    struct heard h;
    struct buf b;

    buf_init(&b, 2 << 20);
    q.value = kv_bytes(value, sizeof value);
    rpc_request_encode(&b, &q);
    for (uint32_t i = 0; i < 2; i++) {
        net_send(f->net, net_connect(f->net, 1), b.data, b.len - 1);
    }
    net_run_ms(f->net, 10);
    conns_stats_get(f->net->nodes[1].node->conns, &stats);
    assert_true(stats.input_bytes >= (size_t)2 * 1024 * 1024);
    buf_reset(&b);
    q = of_token(RPC_LOCK_KEEPALIVE, token);
    rpc_request_encode(&b, &q);
    for (size_t i = 0; i < b.len; i++) {
        net_send(f->net, f->client, b.data + i, 1);
    }
    buf_close(&b);
    net_run_ms(f->net, 10);
    h = hear(f->client);
    assert_int_equal(h.all, 1);
    assert_int_equal(h.busy, 0);
}

static void redis_clients_leave_room(void **state)
{
    static const char set[] = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";
    struct fixture *f = make(state, 1, small_pool);
    uint64_t token = acquire(f, "l", "me");
    struct net_client *c = NULL;

    net_hang(f->net, 1, true);
    for (uint32_t i = 0; i <= ROOM; i++) {
        c = net_connect(f->net, 1);
        net_send(f->net, c, set, sizeof set - 1);
    }
    net_run_ms(f->net, 10);
    assert_int_equal(keepalive(f, "l", token), 0);
    assert_true(c->in.len > 17);
    assert_memory_equal(c->in.data, "-TRYAGAIN 10 ms: ", 17);
    net_hang(f->net, 1, false);
}

int main(int argc, char **argv)
{
#define T(name) cmocka_unit_test_teardown(name, teardown)
    const struct CMUnitTest tests[] = {
        T(a_lease_outlives_a_full_pool),
        T(a_lease_outlives_a_pool_without_bytes),
        T(bulk_gives_way_first),
        T(a_flood_of_keepalives_is_bounded),
        T(a_release_passes_a_full_queue_of_writes),
        T(a_release_waits_for_writes_with_its_token),
        T(a_keepalive_does_not_wait_for_other_reads),
        T(a_keepalive_finds_room_to_wait_for_a_leader),
        T(a_keepalive_is_passed_on_over_a_full_link),
        T(a_connection_with_all_its_requests_open_takes_a_keepalive),
        T(a_keepalive_in_pieces_needs_no_memory_of_others),
        T(redis_clients_leave_room),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/admission", tests, NULL, NULL);
}
