/* tests/server/peer/test_peers.c - who may join, broken frames, coalescing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "rpc/feature_level.h"
#include "server/cluster/bootstrap.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"
#include "server/redis/eval/eval.h"
#include "tests/lib/node_net.h"

static struct net *ready(void)
{
    struct net_options o = {.nodes = 3, .groups = 8, .replicas = 3};
    struct net *net = net_new(&o);

    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    return net;
}

static struct peers_stats stats(struct net *net, uint32_t id)
{
    struct peers_stats s;

    peers_stats_get(net->nodes[id].node, &s);
    return s;
}

/* The head that node `from` of the net would write to `to`. */
static struct peer_head head_of(struct net *net, uint32_t from, uint32_t to,
                                enum peer_kind kind)
{
    return peers_head(net->nodes[from].node, to, kind);
}

/* Of the map that a HELLO speaks of. */
static uint64_t epoch_told = 1;

static void frame(struct buf *b, const struct peer_head *h)
{
    struct peer_hello hello = {.host = "x",
                               .client_port = 1,
                               .peer_port = 2,
                               .level_max = LEVEL_NEWEST,
                               .epoch = epoch_told};
    size_t mark = peer_frame_begin(b, h);

    if (h->kind == PEER_HELLO) {
        peer_hello_encode(b, &hello);
    } else {
        peer_raft_begin(b, 0);
    }
    assert_int_equal(peer_frame_end(b, mark), 0);
}

/* Sends a HELLO on a fresh link to node 1; returns the refusal that came back. */
static enum peers_refusal hello(struct net *net, const struct peer_head *h)
{
    uint64_t link = net_raw_open(net, 1);
    struct kv_bytes got;
    struct peer_frame f;
    struct buf b;
    size_t need;
    bool open;

    buf_init(&b, 4096);
    frame(&b, h);
    net_raw_send(net, link, buf_bytes(&b));
    net_run_ms(net, 5);
    got = net_raw_received(net, link, &open);
    buf_close(&b);
    if (got.len == 0) {
        assert_false(open);
        return REFUSALS_COUNT;
    }
    assert_int_equal(peer_frame_decode(got.data, got.len, &f, &need), 0);
    assert_int_equal(f.head.kind, PEER_HELLO);
    if ((f.head.flags & PEERS_FLAG_REFUSED) == 0) {
        return REFUSAL_NONE;
    }
    /* It is closed a while later, so that the refusal can be read. */
    net_run_ms(net, 2000);
    net_raw_received(net, link, &open);
    assert_false(open);
    return (enum peers_refusal)(f.head.flags >> 8);
}

static void a_hello_must_fit_in_every_field(void **state)
{
    struct net *net = ready();
    struct peer_head good = head_of(net, 3, 1, PEER_HELLO), h;

    (void)state;
    good.flags = PEERS_FLAG_ASK;
    h = good;
    h.cluster++;
    assert_int_equal(hello(net, &h), REFUSAL_CLUSTER);
    h = good;
    h.to = 2;
    assert_int_equal(hello(net, &h), REFUSAL_WRONG_NODE);
    h = good;
    h.from = 9;
    assert_int_equal(hello(net, &h), REFUSAL_STRANGER);
    h = good;
    h.from = 1;
    assert_int_equal(hello(net, &h), REFUSAL_STRANGER);
    h = good;
    h.incarnation++;
    assert_int_equal(hello(net, &h), REFUSAL_INCARNATION);
    /* Two processes with one identity: the first one lives. */
    h = good;
    h.boot_nonce++;
    assert_int_equal(hello(net, &h), REFUSAL_TWIN);
    assert_true(peers_is_up(net->nodes[1].node, 3));
    assert_int_equal(stats(net, 1).refused, 6);
    assert_int_equal(net_lines(net, "why=\"two processes"), 1);

    /* The real one is not harmed. */
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    net_free(net);
}

/* It may have been let in since: its map tells, and comes next. */
static void who_has_a_newer_map_is_not_refused(void **state)
{
    struct net *net = ready();
    struct peer_head h = head_of(net, 3, 1, PEER_HELLO);

    (void)state;
    net_kill(net, 3);
    net_run_ms(net, 10);
    h.incarnation++;
    assert_int_equal(hello(net, &h), REFUSAL_INCARNATION);
    epoch_told = 2;
    assert_int_equal(hello(net, &h), REFUSAL_NONE);
    assert_false(peers_is_up(net->nodes[1].node, 3));
    epoch_told = 1;
    net_free(net);
}

/* Whoever dials may say that this node is refused. Only a node that it belongs with
 * can say that its data directory was lost, which ends it. */
static void only_nodes_of_its_cluster_can_end_a_node(void **state)
{
    struct net *net = ready();
    struct peer_head good = head_of(net, 3, 1, PEER_HELLO);

    (void)state;
    for (unsigned refusal = REFUSAL_NONE; refusal <= REFUSALS_COUNT; refusal++) {
        for (int wrong = 0; wrong < 4; wrong++) {
            struct peer_head h = good;

            if (refusal == REFUSAL_INCARNATION && wrong == 0) {
                continue;
            }
            h.flags = (uint16_t)(PEERS_FLAG_REFUSED | refusal << 8);
            h.cluster += wrong == 1;
            h.to += wrong == 2;
            h.from = wrong == 3 ? 9 : h.from;
            assert_int_equal(hello(net, &h), REFUSALS_COUNT); /* No answer. */
            assert_int_equal(net->nodes[1].halt_code, 0);
            assert_true(peers_is_up(net->nodes[1].node, 3));
        }
    }
    peers_check(net->nodes[1].node->peers);
    good.flags = PEERS_FLAG_REFUSED | REFUSAL_INCARNATION << 8;
    assert_int_equal(hello(net, &good), REFUSALS_COUNT);
    assert_int_equal(net->nodes[1].halt_code, KV_ELOST);
    net_free(net);
}

static void a_restarted_process_is_no_twin(void **state)
{
    struct net *net = ready();

    (void)state;
    net_kill(net, 3);
    assert_int_equal(net_start(net, 3), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 5000));
    assert_true(peers_is_up(net->nodes[1].node, 3));
    assert_int_equal(stats(net, 1).refused, 0);
    net_free(net);
}

static void nothing_is_believed_before_hello(void **state)
{
    struct net *net = ready();
    struct peer_head h = head_of(net, 3, 1, PEER_RAFT);
    uint64_t link = net_raw_open(net, 1);
    struct buf b;
    bool open;

    (void)state;
    buf_init(&b, 4096);
    frame(&b, &h);
    net_raw_send(net, link, buf_bytes(&b));
    net_run_ms(net, 5);
    net_raw_received(net, link, &open);
    assert_false(open);

    /* Nor waited for. */
    link = net_raw_open(net, 1);
    net_run_ms(net, PEERS_HELLO_MS_MAX + 2 * PEERS_LOOK_MS);
    net_raw_received(net, link, &open);
    assert_false(open);
    buf_close(&b);
    net_free(net);
}

static void closes_on_broken_bytes(void **state)
{
    struct net *net = ready();
    struct peer_head h = head_of(net, 3, 1, PEER_HELLO);
    struct buf b;
    uint64_t link;
    size_t i;
    bool open;

    (void)state;
    buf_init(&b, 4096);
    frame(&b, &h);
    for (i = 0; i < b.len; i++) {
        link = net_raw_open(net, 1);
        b.data[i] ^= 0x10;
        net_raw_send(net, link, buf_bytes(&b));
        b.data[i] ^= 0x10;
        /* More, in case that the length grew. */
        net_raw_send(net, link, buf_bytes(&b));
        net_raw_send(net, link, buf_bytes(&b));
        net_run_ms(net, 2);
        assert_true(peers_is_up(net->nodes[1].node, 3));
        net_run_ms(net, 3000);
        net_raw_received(net, link, &open);
        assert_false(open);
    }
    /* A stranger's frame that says it is large is not waited for. */
    link = net_raw_open(net, 1);
    kv_put_u32le(b.data + 8, 7 * 1024 * 1024);
    net_raw_send(net, link, kv_bytes(b.data, PEER_HEAD_BYTES));
    net_run_ms(net, 2);
    net_raw_received(net, link, &open);
    assert_false(open);
    buf_close(&b);
    net_free(net);
}

/* ---- frames of a link that is up ---- */

/* The test says HELLO in place of node 3, which is gone. */
static uint64_t link_up(struct net *net, const struct peer_head *good)
{
    uint64_t link = net_raw_open(net, 1);
    struct buf b;

    buf_init(&b, 4096);
    frame(&b, good);
    net_raw_send(net, link, buf_bytes(&b));
    buf_close(&b);
    net_run_ms(net, 2);
    assert_true(peers_is_up(net->nodes[1].node, 3));
    return link;
}

static void a_link_ends_with_the_first_frame_that_no_node_sends(void **state)
{
    static const struct {
        uint8_t kind;
        int cluster, from, to, nonce, incarnation;
    } rows[] = {
        {PEER_RAFT, 1, 0, 0, 0, 0},
        {PEER_RAFT, 0, -1, 0, 0, 0},
        {PEER_RAFT, 0, 0, 1, 0, 0},
        {PEER_RAFT, 0, 0, 0, 1, 0},
        {PEER_RAFT, 0, 0, 0, 0, 1},
        {PEER_HELLO, 0, 0, 0, 1, 0},
        {PEER_FORWARD, 0, 0, 0, 0, 0},
        {PEER_FORWARD_REPLY, 0, 0, 0, 0, 0},
        {PEER_STATE, 0, 0, 0, 0, 0},
        {PEER_QUORUM_ASK, 0, 0, 0, 0, 0},
        {PEER_FETCH_ENTRY, 0, 0, 0, 0, 0},
        {PEER_QUORUM_ANSWER, 0, 0, 0, 0, 0},
        {PEER_FETCH_ENTRY_REPLY, 0, 0, 0, 0, 0},
        {PEER_CHANNELS, 0, 0, 0, 0, 0},
        {PEER_MAP, 0, 0, 0, 0, 0},
        {PEER_MAP, 1, 0, 0, 0, 0},
    };
    struct net *net = ready();
    struct peer_head good = head_of(net, 3, 1, PEER_HELLO);

    (void)state;
    net_kill(net, 3);
    net_run_ms(net, 10);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t link = link_up(net, &good);
        uint64_t before = stats(net, 1).closed_protocol;
        struct peer_head h = good;
        struct buf b;
        size_t mark;
        bool open;

        h.kind = rows[i].kind;
        h.cluster += (uint64_t)rows[i].cluster;
        h.from += (uint32_t)rows[i].from;
        h.to += (uint32_t)rows[i].to;
        h.boot_nonce += (uint64_t)rows[i].nonce;
        h.incarnation += (uint64_t)rows[i].incarnation;
        buf_init(&b, 4096);
        if (h.kind == PEER_HELLO || h.kind == PEER_RAFT) {
            frame(&b, &h);
        } else { /* Of this kind, with a body of none. */
            mark = peer_frame_begin(&b, &h);
            buf_append(&b, "\xc1", 1);
            assert_int_equal(peer_frame_end(&b, mark), 0);
        }
        net_raw_send(net, link, buf_bytes(&b));
        net_run_ms(net, 2);
        net_raw_received(net, link, &open);
        assert_false(open);
        assert_false(peers_is_up(net->nodes[1].node, 3));
        assert_int_equal(stats(net, 1).closed_protocol - before, h.kind != PEER_HELLO);
        buf_close(&b);
    }
    net_free(net);
}

/* Its one record has a name and a message of so many bytes. */
static void a_channels_frame_has_its_limits(void **state)
{
    static const uint8_t fill[KV_VALUE_BYTES_MAX + 1];
    static const struct {
        int kind;
        uint32_t name, message;
        bool is_taken;
    } rows[] = {
        {0, 0, 0, true},
        {2, EVAL_CHANNEL_BYTES_MAX, KV_VALUE_BYTES_MAX, true},
        {0, EVAL_CHANNEL_BYTES_MAX + 1, 0, false},
        {0, 1, KV_VALUE_BYTES_MAX + 1, false},
        {-1, 1, 1, false},
        {4, 1, 1, false},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct net *net = ready();
        struct peer_head h = head_of(net, 3, 1, PEER_HELLO);
        struct buf b;
        struct resp_out out = {.buf = &b};
        uint64_t link;
        size_t mark;
        bool open;

        net_kill(net, 3);
        net_run_ms(net, 10);
        link = link_up(net, &h);
        h.kind = PEER_CHANNELS;
        buf_init(&b, PEER_FRAME_BYTES_MAX);
        mark = peer_frame_begin(&b, &h);
        resp_int(out, rows[i].kind);
        resp_bulk(out, kv_bytes(fill, rows[i].name));
        resp_bulk(out, kv_bytes(fill, rows[i].message));
        assert_int_equal(peer_frame_end(&b, mark), 0);
        net_raw_send(net, link, buf_bytes(&b));
        net_run_ms(net, 2);
        net_raw_received(net, link, &open);
        assert_int_equal(open, rows[i].is_taken);
        buf_close(&b);
        net_free(net);
    }
}

static void frames_may_come_in_any_pieces(void **state)
{
    struct net *net = ready();
    struct peer_head good = head_of(net, 3, 1, PEER_HELLO), h = good;
    uint64_t link, before;
    struct buf b;
    bool open;

    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    net_kill(net, 3);
    net_run_ms(net, 10);
    link = link_up(net, &good);
    h.kind = PEER_RAFT;
    buf_init(&b, 4096);
    frame(&b, &h);
    frame(&b, &h);
    before = stats(net, 1).frames_in;
    for (size_t i = 0; i <= b.len; i++) {
        uint64_t now;

        net_raw_send(net, link, kv_bytes(b.data, i));
        net_raw_send(net, link, kv_bytes(b.data + i, b.len - i));
        net_run_ms(net, 1);
        now = stats(net, 1).frames_in;
        assert_in_range(now - before, 2, 6); /* And those of node 2. */
        before = now;
    }
    for (size_t i = 0; i < b.len; i++) {
        net_raw_send(net, link, kv_bytes(b.data + i, 1));
    }
    net_run_ms(net, 1);
    net_raw_received(net, link, &open);
    assert_true(open);
    assert_true(peers_is_up(net->nodes[1].node, 3));
    assert_int_equal(stats(net, 1).closed_protocol, 0);
    buf_close(&b);
    net_free(net);
    step_size_set(0);
}

static void strangers_are_bounded(void **state)
{
    struct net *net = ready();
    uint32_t i, open_count = 0;
    uint64_t first = net_raw_open(net, 1);
    bool open;

    (void)state;
    for (i = 1; i < 200; i++) {
        (void)net_raw_open(net, 1);
    }
    for (i = 0; i < 200; i++) {
        net_raw_received(net, first + i, &open);
        open_count += open ? 1 : 0;
    }
    assert_int_equal(open_count, PEERS_STRANGERS_MAX);
    net_run_ms(net, 4000);
    assert_int_equal(net_put(net, 2, "a", "1"), 0);
    net_free(net);
}

/* ---- what leaves a node ---- */

struct count {
    uint32_t from;
    uint32_t sends, raft_frames, raft_messages;
};

static bool counting(struct net *net, uint32_t from, uint32_t to,
                     struct kv_bytes frames)
{
    struct count *c = net->lose_ctx;
    size_t at = 0;

    (void)to;
    if (from != c->from) {
        return false;
    }
    c->sends++;
    while (at < frames.len) {
        struct peer_frame f;
        size_t need;

        assert_int_equal(
            peer_frame_decode(frames.data + at, frames.len - at, &f, &need), 0);
        if (f.head.kind == PEER_RAFT) {
            struct rpc_decoder d;
            struct arena a;
            struct peer_raft *msgs;
            uint32_t n;

            arena_init(&a, 4096, 0);
            assert_int_equal(rpc_decoder_init(&d), 0);
            assert_int_equal(peer_raft_decode(&d, f.body, &a, &msgs, &n), 0);
            c->raft_frames++;
            c->raft_messages += n;
            rpc_decoder_close(&d);
            arena_close(&a);
        }
        at += f.frame_bytes;
    }
    return false;
}

static void heartbeats_of_all_groups_share_a_frame(void **state)
{
    struct net *net = ready();
    uint32_t leader = net_leader(net, 1), leads = 0, g;
    struct count c = {.from = leader};

    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    net_run_ms(net, 500);
    for (g = 0; g <= 8; g++) {
        leads += net_leader(net, g) == leader ? 1 : 0;
    }
    net->lose = counting;
    net->lose_ctx = &c;
    net_run_ms(net, 1000);
    net->lose = NULL;

    /* 20 intervals, 2 peers: own heartbeats in one frame, and answers to theirs. */
    assert_true(c.raft_messages >= leads * 2 * 19);
    assert_true(c.raft_frames <= 2 * 20 * 2 + 8);
    net_free(net);
    step_size_set(0);
}

/* node_check() says that no buffer for other nodes stays large. */
static void large_writes_of_a_turn_reach_all_nodes(void **state)
{
    enum {
        COUNT = 6,
        BYTES = 900 * 1000
    };
    struct net *net = ready();
    struct net_client *c = net_connect(net, 1);
    uint8_t *value = kv_mem_zalloc(BYTES);
    struct kv_bytes message;
    struct buf all;

    (void)state;
    buf_init(&all, 2 * COUNT * BYTES);
    for (uint32_t i = 0; i < COUNT; i++) {
        struct rpc_request q;

        rpc_request_init(&q, RPC_KV_PUT, i);
        q.key = kv_bytes_str("n");
        q.value = kv_bytes(value, BYTES);
        rpc_request_encode(&all, &q);
    }
    net_send(net, c, all.data, all.len);
    net_run_ms(net, 100);
    for (uint32_t i = 0; i < COUNT; i++) {
        assert_true(net_take(c, &message));
    }
    for (uint32_t id = 1; id <= 3; id++) {
        assert_int_equal(stats(net, id).closed_protocol, 0);
        assert_int_equal(stats(net, id).messages_dropped, 0);
    }
    kv_mem_free(value);
    buf_close(&all);
    net_free(net);
}

/* ---- links that are full ---- */

/* Reads a large value of another node, which has the only replica. */
static int read_large(struct net *net, struct net_client *c)
{
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply r;

    assert_int_equal(rpc_decoder_init(&d), 0);
    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str("n");
    q.options.deadline_ms = 300;
    q.options.has = RPC_OPT_BIT(RPC_OPT_deadline_ms);
    assert_int_equal(net_call(net, c, &q, &d, &r), 0);
    rpc_decoder_close(&d);
    return r.error;
}

/* Large answers to reads stop first, then everything that is passed on. */
static void a_full_link_takes_no_requests(void **state)
{
    enum {
        BYTES = 4000,
        HALF = PEERS_APPEND_QUEUE_BYTES_MAX / 2,
        ALL = 32 * 1024 * 1024,
    };
    static const struct {
        uint64_t queued;
        int read, write;
    } rows[] = {
        {0, 0, 0},
        {HALF, 0, 0},
        {HALF + 1, KV_EBUSY, 0},
        {ALL - 1, KV_EBUSY, 0},
        {ALL + 1, KV_ETIMEOUT, KV_ETIMEOUT},
    };
    struct net_options o = {.nodes = 2, .groups = 1, .replicas = 1};
    struct net *net = net_new(&o);
    static char value[BYTES + 1];
    struct net_client *c;
    uint32_t other;

    (void)state;
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    net_run_ms(net, 500);
    other = net_leader(net, 1) % 2 + 1;
    c = net_connect(net, other);
    memset(value, 'v', BYTES);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct rpc_request q;
        struct net_answer a;

        net->link_queued = rows[i].queued;
        assert_int_equal(stats(net, 1).queued_bytes, rows[i].queued);
        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes_str("n");
        q.value = kv_bytes_str(value);
        q.options.deadline_ms = 300;
        q.options.has = RPC_OPT_BIT(RPC_OPT_deadline_ms);
        assert_int_equal(net_call_once(net, other, &q, &a), rows[i].write);
        assert_int_equal(read_large(net, c), rows[i].read);
    }
    net->link_queued = 0;
    assert_int_equal(read_large(net, c), 0);
    net_free(net);
}

/* Entries wait, heartbeats do not: nobody else is elected. */
static void a_full_link_carries_heartbeats(void **state)
{
    struct net *net = ready();
    uint32_t leader = net_leader(net, 1);
    const struct node *n = net->nodes[leader].node;
    struct raft_status before, after;
    struct rpc_request q;
    struct net_answer a;

    (void)state;
    assert_int_equal(net_put(net, leader, "a", "1"), 0);
    group_raft_status(node_group(n, 1), &before);
    net->link_queued = PEERS_APPEND_QUEUE_BYTES_MAX;
    assert_int_equal(net_put(net, leader, "a", "2"), 0);
    net->link_queued = PEERS_APPEND_QUEUE_BYTES_MAX + 1;
    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = kv_bytes_str("a");
    q.options.deadline_ms = 2000;
    q.options.has = RPC_OPT_BIT(RPC_OPT_deadline_ms);
    assert_int_equal(net_call_once(net, leader, &q, &a), KV_EUNKNOWN);
    group_raft_status(node_group(n, 1), &after);
    assert_int_equal(after.term, before.term);
    assert_int_equal(net_leader(net, 1), leader);
    net->link_queued = 0;
    assert_int_equal(net_put(net, leader, "a", "3"), 0);
    net_free(net);
}

/* ---- a process that died, and one that is only cut off ---- */

static void a_refused_reconnect_starts_an_election_at_once(void **state)
{
    struct net *net = ready();
    uint32_t victim = net_leader(net, 1), g;
    uint64_t begin = net->now_us;

    (void)state;
    net_kill(net, victim);
    for (g = 1; g <= 8; g++) {
        while (net_leader(net, g) == 0) {
            net_run_ms(net, 1);
            assert_true(net->now_us - begin < 1000000);
        }
    }
    /* The hint saves the election timeout of 150 to 300 ms. */
    assert_true(net->now_us - begin < 140000);
    assert_true(net_lines(net, "process=gone") >= 2);
    net_free(net);
}

static void a_lost_link_alone_is_no_death(void **state)
{
    struct net *net = ready();
    uint32_t i;

    (void)state;
    for (i = 1; i <= 3; i++) {
        struct peer *p = peers_find(net->nodes[i].node->peers, i % 3 + 1);

        link_drop(net->nodes[i].node, p->link);
        node_turn_end(net->nodes[i].node);
    }
    net_run_ms(net, 100);
    assert_int_equal(net_lines(net, "process=gone"), 0);
    assert_true(peers_is_up(net->nodes[1].node, 2));
    assert_true(peers_is_up(net->nodes[2].node, 3));
    assert_true(peers_is_up(net->nodes[3].node, 1));
    net_free(net);
}

static void a_silent_link_is_closed_and_dialled_again(void **state)
{
    struct net *net = ready();

    (void)state;
    net_cut(net, 1, 2, true);
    net_run_ms(net, PEERS_SILENT_MS_MAX + 2 * PEERS_LOOK_MS);
    assert_false(peers_is_up(net->nodes[1].node, 2));
    assert_false(peers_is_up(net->nodes[2].node, 1));
    assert_int_equal(net_put(net, 3, "a", "1"), 0);
    net_cut(net, 1, 2, false);
    net_run_ms(net, 4000);
    assert_true(peers_is_up(net->nodes[1].node, 2));
    assert_true(peers_is_up(net->nodes[2].node, 1));
    net_free(net);
}

/* ---- forwards ---- */

/* Adds one to "n", as a forward with this id. */
static void forward(struct net *net, uint32_t from, uint32_t to, uint64_t id)
{
    struct peer_head h = head_of(net, from, to, PEER_FORWARD);
    struct peer *p = peers_find(net->nodes[to].node->peers, from);
    struct peer_forward f = {.id = id, .deadline_ms = 1000};
    struct rpc_request q;
    struct buf request, b;
    size_t mark;

    buf_init(&request, 4096);
    buf_init(&b, 4096);
    rpc_request_init(&q, RPC_KV_INCR, 0);
    q.key = kv_bytes_str("n");
    q.delta = 1;
    rpc_request_encode(&request, &q);
    f.request = buf_bytes(&request);
    mark = peer_frame_begin(&b, &h);
    peer_forward_encode(&b, &f);
    assert_int_equal(peer_frame_end(&b, mark), 0);
    node_link_data(net->nodes[to].node, p->link->id, b.data, b.len);
    node_turn_end(net->nodes[to].node);
    buf_close(&request);
    buf_close(&b);
}

/* In any order; one that comes more than 64 ids late is not carried out at all. */
static void a_forward_that_arrives_twice_is_carried_out_once(void **state)
{
    enum {
        IDS = 512
    };
    struct net *net = ready();
    uint32_t group = map_group_for_key(&net->nodes[1].node->map, kv_bytes_str("n"));
    uint32_t leader = net_leader(net, group), other = leader % 3 + 1;
    uint64_t first =
        peers_find(net->nodes[leader].node->peers, other)->forwards_seen.top + 1;
    bool seen[IDS] = {false};
    uint32_t top = 0, done = 0;
    char value[64], want[16];
    struct prng prng;
    bool found;

    (void)state;
    prng_init(&prng, 1);
    while (top < IDS - 80) {
        uint32_t back = (uint32_t)prng_below(&prng, 70);
        uint32_t id = prng_below(&prng, 4) == 0 ? top + (uint32_t)prng_below(&prng, 80)
                                                : top - KV_MIN(back, top);

        forward(net, other, leader, first + id);
        if (!seen[id] && id + 64 > top) {
            done++;
        }
        seen[id] = true;
        top = KV_MAX(top, id);
        net_run_ms(net, 2);
    }
    assert_int_equal(net_get(net, leader, "n", &found, value), 0);
    (void)snprintf(want, sizeof want, "%u", done);
    assert_string_equal(value, want);
    net_free(net);
}

static bool losing_forwards(struct net *net, uint32_t from, uint32_t to,
                            struct kv_bytes frames)
{
    struct peer_frame f;
    size_t need;

    (void)net;
    (void)from;
    (void)to;
    return peer_frame_decode(frames.data, frames.len, &f, &need) == 0 &&
           f.head.kind == PEER_FORWARD;
}

/* A node's new process numbers its requests from 1 on, as the old one did. An answer to
 * the old process must not end a request of the new one. */
static void an_answer_to_a_process_that_is_gone_reaches_nobody(void **state)
{
    static const uint8_t tail[] = {0xa4, 'B', 'U', 'S', 'Y', 0xc0};
    struct net *net = ready();
    uint32_t group = map_group_for_key(&net->nodes[1].node->map, kv_bytes_str("n"));
    uint32_t leader = net_leader(net, group), other = leader % 3 + 1;
    struct node *n = net->nodes[leader].node;
    struct request_asker gone = {other, peers_find(n->peers, other)->nonce, 1,
                                 false}; /* Its first request. */
    struct request_asker now;
    struct net_client *c;
    struct rpc_request q;
    struct kv_bytes message;

    (void)state;
    net_kill(net, other);
    assert_int_equal(net_start(net, other), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    net->lose = losing_forwards;
    c = net_connect(net, other);
    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str("n");
    (void)net_ask(net, c, &q);
    net_run_ms(net, 5);
    assert_int_equal(net_leader(net, group), leader);

    peers_forward_reply(n, &gone, kv_bytes(tail, sizeof tail), false);
    node_turn_end(n);
    net_run_ms(net, 5);
    assert_false(net_take(c, &message));

    now = gone;
    now.nonce = peers_find(n->peers, other)->nonce;
    assert_int_not_equal(now.nonce, gone.nonce);
    peers_forward_reply(n, &now, kv_bytes(tail, sizeof tail), false);
    node_turn_end(n);
    net_run_ms(net, 5);
    assert_true(net_take(c, &message));
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_hello_must_fit_in_every_field),
        cmocka_unit_test(who_has_a_newer_map_is_not_refused),
        cmocka_unit_test(only_nodes_of_its_cluster_can_end_a_node),
        cmocka_unit_test(a_restarted_process_is_no_twin),
        cmocka_unit_test(nothing_is_believed_before_hello),
        cmocka_unit_test(closes_on_broken_bytes),
        cmocka_unit_test(a_link_ends_with_the_first_frame_that_no_node_sends),
        cmocka_unit_test(a_channels_frame_has_its_limits),
        cmocka_unit_test(frames_may_come_in_any_pieces),
        cmocka_unit_test(strangers_are_bounded),
        cmocka_unit_test(heartbeats_of_all_groups_share_a_frame),
        cmocka_unit_test(large_writes_of_a_turn_reach_all_nodes),
        cmocka_unit_test(a_full_link_takes_no_requests),
        cmocka_unit_test(a_full_link_carries_heartbeats),
        cmocka_unit_test(a_refused_reconnect_starts_an_election_at_once),
        cmocka_unit_test(a_lost_link_alone_is_no_death),
        cmocka_unit_test(a_silent_link_is_closed_and_dialled_again),
        cmocka_unit_test(a_forward_that_arrives_twice_is_carried_out_once),
        cmocka_unit_test(an_answer_to_a_process_that_is_gone_reaches_nobody),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/peers", tests, NULL, NULL);
}
