/* tests/server/group/test_group_notice.c - who learns of a commit at once. */
#include "server/peer/peers_parts.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_txn.h"
#include "tests/lib/node_http_fixture.h"
#include "tests/lib/node_watch_fixture.h"

enum {
    AT_ONCE_MS = 3, /* Some round trips, and far less than a heartbeat. */
    QUIET_MS =
        3 * PEERS_STATE_MS, /* A node reports within it that it has no readers. */
};

/* The APPENDs of group A without entries, by receiving node. */
static uint32_t notices[NODES + 1];

static bool count_notices(struct net *net, const struct peer_frame *f)
{
    struct peer_raft *msgs;
    struct rpc_decoder decoder;
    struct arena arena;
    uint32_t count;

    (void)net;
    if (f->head.kind != PEER_RAFT) {
        return false;
    }
    arena_init(&arena, 4096, 0);
    assert_int_equal(rpc_decoder_init(&decoder), 0);
    assert_int_equal(peer_raft_decode(&decoder, f->body, &arena, &msgs, &count), 0);
    for (const struct peer_raft *m = msgs; m < msgs + count; m++) {
        notices[f->head.to] += m->group == group_named("A") &&
                               m->msg.type == RAFT_MSG_APPEND &&
                               m->msg.entries_count == 0;
    }
    rpc_decoder_close(&decoder);
    arena_close(&arena);
    return false;
}

static int notice_setup(void **state)
{
    (void)cross_setup(state);
    net_run_ms(the_net, QUIET_MS);
    the_net->hold = count_notices;
    return 0;
}

#define NOTICE_TEST(name) \
    cmocka_unit_test_setup_teardown(name, notice_setup, cross_teardown)

static bool is_current(uint32_t node)
{
    return group_applied(replica(node, "A")) == group_applied(replica(1, "A"));
}

/* Runs a write at the leader, and counts its notices. */
static void write_alone(struct rpc_request q)
{
    memset(notices, 0, sizeof notices);
    (void)run(1, q);
    assert_int_equal(last.reply.error, 0);
    net_run_ms(the_net, AT_ONCE_MS);
}

/* Only the node `reader` gets the commit of a put at once; 0: no node does. */
static void assert_put_is_announced_to(uint32_t reader)
{
    write_alone(on(RPC_KV_PUT, "A2", "x"));
    assert_int_equal(notices[2], reader == 2);
    assert_int_equal(notices[3], reader == 3);
    assert_true(reader == 0 || is_current(reader));
}

/* Node 2 gets notices from `reading_begin` until its client has gone. */
static void assert_is_reader(struct net_client *(*reading_begin)(void))
{
    struct net_client *c;

    assert_put_is_announced_to(0);
    assert_false(is_current(2));
    c = reading_begin();
    net_run_ms(the_net, AT_ONCE_MS);
    assert_int_equal(notices[2], 1);
    assert_true(is_current(2));
    assert_put_is_announced_to(2);

    if (c != NULL) {
        net_run_ms(the_net, QUIET_MS);
        assert_put_is_announced_to(2);
        net_disconnect(the_net, c);
    }
    net_run_ms(the_net, QUIET_MS);
    assert_put_is_announced_to(0);
}

static void a_follower_without_readers_gets_a_commit_with_the_heartbeat(void **state)
{
    assert_put_is_announced_to(0);
    assert_false(is_current(2) || is_current(3));
    net_run_ms(*state, 2 * (uint64_t)replica(1, "A")->options.heartbeat_ms);
    assert_true(is_current(2) && is_current(3));
    assert_int_equal(notices[2] + notices[3], 0);
}

static struct net_client *watch_begin(void)
{
    struct stream s;

    stream_open(the_net, &s, 2, key("A"), (struct rpc_options){0});
    return s.client;
}

static void a_watcher_gets_commits_at_once(void **state)
{
    (void)state;
    assert_is_reader(watch_begin);
}

static struct net_client *redis_begin(void)
{
    struct net_client *c = net_connect(the_net, 2);

    assert_has(ask(the_net, c, "PSUBSCRIBE __keyevent*"), "psubscribe");
    assert_true(is_current(2)); /* It gets no event for the earlier put. */
    return c;
}

static void a_keyspace_subscriber_gets_commits_at_once(void **state)
{
    (void)state;
    assert_is_reader(redis_begin);
}

static struct net_client *stale_read(void)
{
    struct rpc_request q = on(RPC_KV_GET, "A1", "");

    OPTION(q, level, RPC_STALE);
    assert_string_equal(run(2, q), "100");
    return NULL;
}

static void a_follower_that_is_read_gets_commits_at_once(void **state)
{
    (void)state;
    assert_is_reader(stale_read);
}

static void a_forwarded_write_is_announced_to_its_node(void **state)
{
    assert_put_is_announced_to(0);
    assert_string_equal(run(2, on(RPC_KV_PUT, "A1", "new")), "ok");
    net_run_ms(*state, AT_ONCE_MS);
    assert_true(is_current(2));
    assert_false(is_current(3));
}

static void a_range_delete_is_announced_to_all(void **state)
{
    (void)state;
    write_alone(on(RPC_KV_DELRANGE, "A1", "A4"));
    assert_true(notices[2] > 0 && notices[3] > 0);
    assert_true(is_current(2) && is_current(3));
    assert_put_is_announced_to(0);
}

static void a_new_leaders_first_entry_is_announced_to_all(void **state)
{
    node_group_touch(the_net->nodes[1].node, group_named("A"));
    memset(notices, 0, sizeof notices);
    assert_int_equal(group_transfer(replica(1, "A"), 2), 0);
    net_run_ms(*state, 4 * AT_ONCE_MS);
    assert_true(group_leads(replica(2, "A")));
    assert_true(notices[1] > 0 && notices[3] > 0);
    assert_int_equal(group_applied(replica(1, "A")), replica(2, "A")->last.index);
    assert_true(is_current(3));
}

REDIS_TESTS_MAIN(
    NOTICE_TEST(a_follower_without_readers_gets_a_commit_with_the_heartbeat),
    NOTICE_TEST(a_watcher_gets_commits_at_once),
    NOTICE_TEST(a_keyspace_subscriber_gets_commits_at_once),
    NOTICE_TEST(a_follower_that_is_read_gets_commits_at_once),
    NOTICE_TEST(a_forwarded_write_is_announced_to_its_node),
    NOTICE_TEST(a_range_delete_is_announced_to_all),
    NOTICE_TEST(a_new_leaders_first_entry_is_announced_to_all))
