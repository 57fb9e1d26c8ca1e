/* tests/server/request/test_eval_quorum.c - Redis reads after KVD LEVEL quorum. */
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"

static bool holds_raft(struct net *net, const struct peer_frame *frame)
{
    (void)net;
    return frame->head.kind == PEER_RAFT;
}

/* All links stay up, but no group can confirm or elect a leader. */
static void leaders_end(struct net *net)
{
    net_run_ms(net, 200);
    net->hold = holds_raft;
    net_run_ms(net, 1000);
}

static struct net_client *connect_quorum(struct net *net, uint32_t node)
{
    struct net_client *c = net_connect(net, node);

    assert_asks(c, "select 1\nkvd level quorum", "+OK +OK");
    return c;
}

static void reads_give_the_same_replies_without_a_leader(void **state)
{
    static const char reads[] =
        "get s\nget none\nget h\nmget s none h t\nexists s none s\nstrlen s\nttl s\n"
        "ttl none\ngetrange s 1 2\ntype z\nkvd rev s\nhget h f\nhgetall h\nhscan h 0\n"
        "smembers a\nsinter a b\nsismember b 3\nzrange z 0 -1 withscores\nzrank z y";
    struct net *net = *state;
    struct net_client *plain = net_connect(net, 1), *c = connect_quorum(net, 2);
    char want[512];

    assert_no_errors(net, plain,
                     send_step(net, plain,
                               "select 1 ; set s text ; set t 1 ex 100 ; hset h f v ; "
                               "sadd a 1 2 ; sadd b 2 3 ; zadd z 1 x 2 y ; select 0 ; "
                               "set x 1 ; set y 2 ; select 1"));
    (void)snprintf(want, sizeof want, "%s", ask(net, plain, reads));
    leaders_end(net);
    assert_asks(c, reads, want);
    assert_asks(c, "ttl t\nselect 0\nmget x y none\nexists x y", ":99 +OK *3 1 2 _ :2");
    assert_has(ask(net, c, "multi\nget x\nexec"), "+QUEUED -CLUSTERDOWN");
    assert_has(ask(net, c, "eval_ro \"return 1\" 1 x"), "-CLUSTERDOWN");
    assert_has(ask(net, c, "kvd level linearizable\nget x"), "+OK -CLUSTERDOWN");
    assert_has(ask(net, c, "kvd level quorum\nreset\nget x"), "+RESET -CLUSTERDOWN");
}

static void a_pipeline_reads_its_own_writes_and_a_minority_reads_nothing(void **state)
{
    struct net *net = *state;
    uint32_t node = follower_of(net, "{db1}");
    struct net_client *c = connect_quorum(net, node);

    assert_asks(c, "get n\nincr n\nget n\nget n\nincr n\nmget n n\ndel n\nexists n",
                "_ :1 1 1 :2 *2 2 2 :1 :0");
    assert_has(ask(net, c, "bf.exists f x\nexpiretime n\nselect 0\nsinter x y"),
               ":0 :-2 +OK -CROSSSLOT");
    net_isolate(net, node, true);
    assert_has(ask(net, c, "get n"), "-CLUSTERDOWN");
}

static void mget_never_sees_half_of_an_mset(void **state)
{
    struct net *net = *state;
    struct net_client *writer = net_connect(net, leader_of(net, "{db1}"));
    struct net_client *c = connect_quorum(net, follower_of(net, "{db1}"));

    assert_asks(writer, "select 1\nmset a 0 b 0", "+OK +OK");
    for (uint32_t i = 1; i <= 9; i++) {
        const char *said;

        say(net, c, "mget a x x x x x x x x x x x x x x x x x x x x x x x x x x x b\n");
        net_run_us(net, (uint64_t)i * net->delay_us);
        say(net, writer, "mset a %u b %u\n", i, i);
        said = hear(net, c, 1);
        assert_int_equal(said[strlen("*29 ")], said[strlen(said) - 1]);
        assert_string_equal(hear(net, writer, 1), "+OK");
    }
}

static void a_read_of_more_than_100_keys_counts_all(void **state)
{
    struct net *net = *state;
    struct net_client *c = connect_quorum(net, 1);
    char line[512] = "exists";
    size_t len = strlen(line);

    assert_asks(c, "mset 1 v 100 v 101 v", "+OK");
    for (int key = 1; key <= 101; key++) {
        len += (size_t)snprintf(line + len, sizeof line - len, " %d", key);
        if (key >= 100) {
            assert_asks(c, line, key == 100 ? ":2" : ":3");
        }
    }
}

/* The leader deletes expired keys in steps, and Redis clients must not see the rest. */
static void an_expired_key_is_missing_before_it_is_deleted(void **state)
{
    struct net *net = *state;
    struct net_client *plain = net_connect(net, leader_of(net, "{db1}"));
    struct net_client *c = connect_quorum(net, follower_of(net, "{db1}"));
    char value[64];
    bool found;

    assert_asks(
        plain,
        "select 1\neval \"for i = 1, 2000 do redis.call('set', i, 1, 'px', 200) "
        "end redis.call('set', 'k', 1, 'px', 201)\" 0",
        "+OK _");
    while (strcmp(ask(net, plain, "get 2000"), "_") != 0 ||
           strcmp(ask(net, plain, "get k"), "_") != 0) {
        net_run_ms(net, 1);
    }
    assert_asks(c, "get k\nttl k", "_ :-2");
    assert_int_equal(net_get(net, 1, "{db1}k", &found, value), 0);
    assert_true(found);
}

/* Between two steps of deleting, a write to another slot can be what expires a key. */
static void an_undecided_entry_after_the_expiry_time_is_pending(void **state)
{
    struct net *net = *state;
    uint32_t group = group_of(net, "{db1}"), leader = leader_of(net, "{db1}");
    struct net_client *c = net_connect(net, leader);
    struct peer_quorum_answer a;
    struct arena arena;
    char other[] = "a";

    while (group_of(net, other) != group) {
        other[0]++;
    }
    assert_asks(c, "select 1\nset first 1 px 200\nset k 1 px 207\nselect 0",
                "+OK +OK +OK +OK");
    while (strcmp(ask(net, c, "get {db1}first"), "_") != 0) {
        net_run_us(net, 100);
    }
    net->hold = holds_raft;
    net_run_ms(net, 7);
    say(net, c, "set %s 1\n", other);
    net_run_ms(net, 1);
    arena_init(&arena, 4096, 0);
    assert_true(group_quorum_answer(node_group(net->nodes[leader].node, group),
                                    kv_bytes_str("{db1}k"), &(struct warm_wait){0},
                                    &arena, &a));
    arena_close(&arena);
    assert_true(a.found && a.ttl_ms != PEER_QUORUM_EXPIRED);
    assert_int_equal(a.pending, 0);
    assert_int_equal(a.redis_pending, a.applied + 1);
}

static void quorum_reads_need_the_read_permission(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    user_put(net, "ann", "rw:{t}a");
    c = connect_tls(net, 2, "ann");
    assert_asks(c, "set {t}a 1\nkvd level quorum\nget {t}a", "+OK +OK 1");
    assert_has(ask(net, c, "get {t}b"), "-NOPERM user ann lacks the read permission");
    assert_has(ask(net, c, "mget {t}a {t}b"), "-NOPERM");
}

REDIS_TESTS_MAIN(
    REDIS_TEST(reads_give_the_same_replies_without_a_leader),
    REDIS_TEST(a_pipeline_reads_its_own_writes_and_a_minority_reads_nothing),
    REDIS_TEST(mget_never_sees_half_of_an_mset),
    REDIS_TEST(a_read_of_more_than_100_keys_counts_all),
    REDIS_TEST(an_expired_key_is_missing_before_it_is_deleted),
    REDIS_TEST(an_undecided_entry_after_the_expiry_time_is_pending),
    AUTH_TEST(quorum_reads_need_the_read_permission))
