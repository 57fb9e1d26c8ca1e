/* tests/server/redis/test_redis_walk.c - SCAN, KEYS, DBSIZE, FLUSHDB and WAIT over all
 * groups. */
#include <stdlib.h>

#include "common/base/step_size.h"
#include "server/group/group_internal.h"
#include "tests/lib/node_fixture.h"

enum {
    KEYS = 60
};

/* Keys "k0"... in three databases, and some of database 0 right beside the others. */
static void fill(struct net *net, struct net_client *c)
{
    static const int databases[] = {1, 10, 0};

    for (size_t i = 0; i < KV_ARRAY_COUNT(databases); i++) {
        say(net, c, "select %d\n", databases[i]);
        for (int k = 0; k < KEYS; k++) {
            say(net, c, "set k%d v\n", k);
        }
        (void)hear(net, c, KEYS + 1);
    }
    assert_asks(c, "set {db1 v\nset {db1~ v\nset {db16}k v\nset \"\\xff\\xff\" v",
                "+OK +OK +OK +OK");
}

/* Scans to the end and returns the number of keys. Each "k<number>" must appear
 * once. */
static uint32_t scan_all(struct net *net, struct net_client *c, const char *options)
{
    bool seen[KEYS] = {false};
    char cursor[RESP_NUMBER_BYTES] = "0";
    uint32_t count = 0;

    do {
        struct kv_bytes answer;
        struct resp_item item;

        say(net, c, "scan %s %s\n", cursor, options);
        answer = hear_raw(net, c);
        assert_true(resp_next(&answer, &item) && item.type == '*' &&
                    resp_next(&answer, &item));
        (void)snprintf(cursor, sizeof cursor, "%.*s", (int)item.text.len,
                       (const char *)item.text.data);
        assert_true(strtoull(cursor, NULL, 10) < (uint64_t)1 << 53);
        assert_true(resp_next(&answer, &item));
        for (; answer.len > 0 && resp_next(&answer, &item); count++) {
            if (item.text.data[0] == 'k') {
                long number = strtol((const char *)item.text.data + 1, NULL, 10);

                assert_false(seen[number]);
                seen[number] = true;
            }
        }
    } while (strcmp(cursor, "0") != 0);
    return count;
}

static void scan_finds_each_key_of_its_database_once_at_any_step(void **state)
{
    static const char *const steps[] = {"count 1", "count 2",  "count 3",
                                        "",        "count 59", "count 1000"};
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    fill(net, c);
    for (size_t i = 0; i < KV_ARRAY_COUNT(steps); i++) {
        assert_asks(c, "select 0", "+OK");
        assert_int_equal(scan_all(net, c, steps[i]), KEYS + 4);
        assert_asks(c, "select 1", "+OK");
        assert_int_equal(scan_all(net, c, steps[i]), KEYS);
    }
    assert_asks(c, "hset h a 1", ":1");
    assert_int_equal(scan_all(net, c, "match k1* count 2"), 11);
    assert_int_equal(scan_all(net, c, "match *[05]"), 12);
    assert_int_equal(scan_all(net, c, "type HASH"), 1);
    assert_has(ask(net, c, "scan 12345 match k7 count 100"), "*2 0 *1 k7");
    assert_asks(c, "scan x\nscan 0 count 0", "-ERR invalid cursor -ERR syntax error");
}

static void keys_of_the_greatest_length_are_walked_over(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_asks(c, "select 12", "+OK");
    for (int i = 0; i < 3; i++) {
        say(net, c, "set %0*d v\n", KV_KEY_BYTES_MAX - 6, i);
    }
    say(net, c, "set %0*d v\n", KV_KEY_BYTES_MAX - 5, 0);
    assert_has(hear(net, c, 4), "+OK +OK +OK -ERR the key has 475 bytes");
    assert_int_equal(scan_all(net, c, "count 1"), 3);
    say(net, c, "keys %0*d\n", KV_KEY_BYTES_MAX - 6, 2);
    assert_has(hear(net, c, 1), "*1 000");
}

static void a_scan_whose_position_was_evicted_omits_no_key(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    unsigned long long cursor;

    assert_asks(c, "select 1\nmset a 1 b 1 c 1 d 1", "+OK +OK");
    cursor = strtoull(ask(net, c, "scan 0 count 1") + strlen("*2 "), NULL, 10);
    assert_int_not_equal(cursor, 0);
    net->nodes[1].node->redis->cursor_next += REDIS_SCANS_MAX - 1;
    assert_has(ask(net, c, "scan 0 count 3"), "*3 a b c");
    say(net, c, "scan %llu\n", cursor);
    assert_string_equal(hear(net, c, 1), "*2 0 *4 a b c d");
}

static void all_nodes_count_all_keys_and_flushes_keep_to_their_database(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    for (uint32_t step = 1; step <= 2; step++) {
        fill(net, c);
        step_size_set(step);
        for (uint32_t id = 1; id <= NODES; id++) {
            assert_formatted(ask(net, net_connect(net, id), "dbsize"), ":%d", KEYS + 4);
        }
        assert_has(ask(net, c, "info keyspace"),
                   "db0:keys=64,expires=0,avg_ttl=0\r\ndb1:keys=60,");
        assert_asks(c, "flushdb\nkeys *\nrandomkey", "+OK *0 _");
        assert_asks(c, "select 1\ndbsize\nkeys k59\nflushdb async\ndbsize",
                    "+OK :60 *1 k59 +OK :0");
        assert_has(ask(net, c, "select 10\ndbsize\nrandomkey"), "+OK :60 k");
        assert_asks(c, "flushall\ndbsize", "+OK :0");
        step_size_set(0);
    }
}

/* A round trip between nodes takes 10 ms. */
static void walks_ask_the_groups_in_parallel(void **state)
{
    static const char *const commands[] = {"scan 0 count 1000", "scan 0 match k7",
                                           "keys *", "dbsize", "randomkey"};
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    fill(net, c);
    step_size_set(UINT32_MAX);
    for (uint32_t id = 1; id <= NODES; id++) {
        net->nodes[id].far_us = 5000;
        for (group_id g = 1; g < net->nodes[id].node->groups_end; g++) {
            net->nodes[id].node->groups[g]->options.limits.count_max = 10000;
        }
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(commands); i++) {
        uint64_t begin_us = net->now_us;

        assert_int_not_equal(ask(net, c, commands[i])[0], '-');
        assert_in_range(net->now_us - begin_us, 10000, 15000);
    }
    step_size_set(0);
}

static void plain_info_has_the_keys_counted_without_waiting(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_asks(c, "set k v", "+OK");
    assert_null(strstr(ask(net, c, "info"), "db0:"));
    net_run_ms(net, 100);
    assert_has(ask(net, c, "info"), "db0:keys=1,");
}

static const struct store_ops *real_ops;
static uint64_t keys_read;
static bool has_stored_counts;

static int keys_watched(struct store *s, const struct store_span *span,
                        struct arena *arena, struct row **out_rows, uint32_t *out_count)
{
    int rc = real_ops->state_range(s, span, arena, out_rows, out_count);

    keys_read += span->keys_only ? *out_count : 0;
    return rc;
}

static bool counts_watched(struct store *s, group_id group, struct key_counts *out)
{
    return has_stored_counts && real_ops->key_counts(s, group, out);
}

/* Stores 2,500 keys in database 0 and in database 12, half of them with a TTL, and two
 * in database 1. The keys that are read from the store are then added up. */
static struct net_client *large_fill(struct net *net)
{
    static struct store_ops watched;
    struct net_client *c = net_connect(net, 1);
    struct store *s = net->nodes[1].node->store;

    step_size_set(UINT32_MAX); /* The tests count the steps of the usual size. */
    for (group_id id = 1; id < net->nodes[1].node->groups_end; id++) {
        net->nodes[1].node->groups[id]->options.limits.count_max = 10000;
    }
    for (int k = 0; k < 5000; k += 100) {
        say(net, c, "select %d\n", k < 2500 ? 0 : 12);
        for (int i = k; i < k + 100; i++) {
            say(net, c, "set k%d v%s\n", i, i % 2 == 0 ? " ex 999" : "");
        }
        (void)hear(net, c, 101);
    }
    assert_asks(c, "select 1\nmset a 1 b 2", "+OK +OK");
    net_run_ms(net, 3000); /* For the checkpoints. */
    real_ops = s->ops;
    watched = *s->ops;
    watched.state_range = keys_watched;
    watched.key_counts = counts_watched;
    s->ops = &watched;
    keys_read = 0;
    return c;
}

static void info_reads_no_keys_of_large_databases(void **state)
{
    static const char all[] = "db0:keys=2500,expires=0,avg_ttl=0\r\n"
                              "db1:keys=3,expires=0,avg_ttl=0\r\ndb12:keys=2500,";
    struct net *net = *state;
    struct net_client *c = large_fill(net);

    has_stored_counts = true;
    assert_asks(c, "set c 3", "+OK");
    (void)ask(net, c, "info everything");
    net_run_ms(net, 100);
    assert_has(ask(net, c, "info"), all);
    assert_has(ask(net, c, "info keyspace"), all);
    assert_in_range(keys_read, 1, 4);
    has_stored_counts = false;
    assert_has(ask(net, c, "info keyspace"), all);
    assert_true(keys_read > 5000);
    has_stored_counts = true;
    assert_asks(c, "flushall\ninfo keyspace", "+OK # Keyspace\r\n");
    step_size_set(0);
}

/* Each step has its own deadline, so its size decides whether DBSIZE finishes. */
static void dbsize_is_exact_and_counts_1000_keys_per_step(void **state)
{
    struct net *net = *state;
    struct net_client *c = large_fill(net);
    struct group *g =
        net->nodes[1]
            .node
            ->groups[net->nodes[1].node->map.slots[slot_of(kv_bytes_str("{db12}"))]];
    struct group_stats before, after;

    assert_asks(c, "select 12\nset new v", "+OK +OK");
    group_stats_get(g, &before);
    assert_asks(c, "dbsize", ":2501");
    group_stats_get(g, &after);
    assert_int_equal(after.reads - before.reads, 3);
    step_size_set(0);
}

static void wait_counts_the_disks_that_hold_what_was_written(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, leader_of(net, "k"));
    uint64_t begin_us;

    assert_asks(c, "set k v\nwait 1 0\nwait 2 0\nwait 9 0\nwaitaof 1 1 0",
                "+OK :1 :2 :2 *2 :1 :1");
    net_kill(net, follower_of(net, "k"));
    begin_us = net->now_us;
    assert_asks(c, "set k w\nwait 2 300", "+OK :1");
    assert_in_range(net->now_us - begin_us, 300000, 400000);
}

static void a_client_may_go_in_the_middle_of_a_walk(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    fill(net, c);
    say(net, c, "keys *\nscan 0\n");
    net_run_ms(net, 1);
    net_disconnect(net, c);
    net_run_ms(net, 500);
    assert_null(redis_session_first(net->nodes[1].node->redis));
    say(net, net_connect(net, 2), "info\nflushall\n");
    net_run_ms(net, 1);
    net_kill(net, 2);
}

REDIS_TESTS_MAIN(
    REDIS_TEST(scan_finds_each_key_of_its_database_once_at_any_step),
    REDIS_TEST(keys_of_the_greatest_length_are_walked_over),
    REDIS_TEST(a_scan_whose_position_was_evicted_omits_no_key),
    REDIS_TEST(all_nodes_count_all_keys_and_flushes_keep_to_their_database),
    REDIS_TEST(walks_ask_the_groups_in_parallel),
    REDIS_TEST(plain_info_has_the_keys_counted_without_waiting),
    ALONE_TEST(info_reads_no_keys_of_large_databases),
    ALONE_TEST(dbsize_is_exact_and_counts_1000_keys_per_step),
    REDIS_TEST(wait_counts_the_disks_that_hold_what_was_written),
    REDIS_TEST(a_client_may_go_in_the_middle_of_a_walk))
