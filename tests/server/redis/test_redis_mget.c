/* tests/server/redis/test_redis_mget.c - MGET and EXISTS of keys in several slots. */
#include <stdlib.h>

#include "common/base/step_size.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_transcript.h"

enum {
    KEYS = 8,
    ROUNDS = 150,
};

/* A writer and a reader at different nodes, with a third node far away. */
struct race {
    struct net_client *writer, *reader;
    uint32_t written, replies_due;
    struct prng prng;
};

static struct race race_begin(struct net *net)
{
    struct race r = {.writer = net_connect(net, 2), .reader = net_connect(net, 1)};

    prng_init(&r.prng, 1);
    net->nodes[3].far_us = 3000;
    return r;
}

static void writer_drive(struct net *net, struct race *r, const char *options)
{
    char step[64];

    for (; r->replies_due > 0 && has_answer(net, r->writer); r->replies_due--) {
        assert_no_errors(net, r->writer, 1);
    }
    if (r->replies_due == 0) {
        (void)snprintf(step, sizeof step, "<%d*set k# %u %s ; >ping", KEYS,
                       ++r->written, options);
        r->replies_due = send_step(net, r->writer, step);
    }
}

/* Sends a read while the writer sets k0 to k7 to ever larger numbers. */
static const char *race_read(struct net *net, struct race *r, const char *options,
                             const char *read)
{
    for (uint64_t i = prng_below(&r->prng, 20); i > 0; i--) {
        writer_drive(net, r, options);
        net_run_us(net, 200);
    }
    (void)send_step(net, r->reader, read);
    while (!has_answer(net, r->reader)) {
        writer_drive(net, r, options);
        net_run_us(net, 200);
    }
    return hear(net, r->reader, 1);
}

/* With a TTL the SETs are separate writes, and without one a transaction. */
static void mget_shows_a_state_that_existed(void **state)
{
    static const char *const options[] = {"", "ex 999"};
    struct net *net = *state;
    struct race r = race_begin(net);

    step_size_set(UINT32_MAX); /* Small steps would divide the transaction. */
    assert_no_errors(net, r.reader, send_step(net, r.reader, "<8*set k# 0 ; >ping"));
    for (uint32_t round = 0; round < ROUNDS; round++) {
        const char *said =
            race_read(net, &r, options[2 * round / ROUNDS], "mget <8*k# >");
        long values[KEYS];
        char *at;

        assert_memory_equal(said, "*8 ", 3);
        values[0] = strtol(said + 3, &at, 10);
        for (int i = 1; i < KEYS; i++) {
            values[i] = strtol(at, &at, 10);
            if (values[i] > values[i - 1] ||
                values[i] < values[0] - 2 * (long)round / ROUNDS) {
                fail_msg("round %u: %s", round, said);
            }
        }
    }
    assert_true(r.written > 20);
    step_size_set(0);
}

/* A round trip takes 300 ms, and a transaction holds its locks for several. */
static void distant_writers_do_not_make_mget_fail(void **state)
{
    struct net *net = *state;
    struct race r = race_begin(net);

    assert_no_errors(net, r.reader, send_step(net, r.reader, "<8*set k# 0 ; >ping"));
    for (uint32_t id = 1; id <= NODES; id++) {
        net->nodes[id].far_us = 75000;
    }
    net_run_ms(net, 10000);
    for (uint32_t round = 0; round < 10; round++) {
        assert_memory_equal(race_read(net, &r, "", "mget <8*k# >"), "*8 ", 3);
    }
}

static int key_led_by(struct net *net, uint32_t node)
{
    char key[16];

    for (int i = 0; i < 1000; i++) {
        (void)snprintf(key, sizeof key, "k%d", i);
        if (leader_of(net, key) == node) {
            return i;
        }
    }
    fail_msg("node %u leads no group", node);
    return 0;
}

static bool holds_frames_to_node_3(struct net *net, const struct peer_frame *frame)
{
    (void)net;
    return frame->head.from == 1 && frame->head.to == 3;
}

/* The new key is read before it is created, and the old one after its deletion. */
static void exists_finds_one_of_two_keys_that_replace_each_other(void **state)
{
    struct net *net = *state;
    struct net_client *reader = net_connect(net, 1), *writer = net_connect(net, 2);
    int new = key_led_by(net, 2), old = key_led_by(net, 3);

    say(net, writer, "set k%d v\n", old);
    assert_no_errors(net, writer, 1);
    net_run_ms(net, 100);
    net->hold = holds_frames_to_node_3;
    say(net, reader, "exists k%d k%d\n", old, new);
    net_run_ms(net, 5);
    say(net, writer, "set k%d v\ndel k%d\n", new, old);
    assert_no_errors(net, writer, 2);
    net_release(net);
    assert_string_equal(hear(net, reader, 1), ":1");
}

static void other_types_and_expired_keys_read_as_in_one_slot(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_asks(c, "set a 1\nhset b f 1\nset c 1 px 20\nbf.add d x\nset e \"\"",
                "+OK :1 +OK :1 +OK");
    net_run_ms(net, 50);
    assert_asks(c, "mget a b c d none a\nexists a b c d e none a\ntouch a c",
                "*6 1 _ _ _ _ 1 :5 :1");
    assert_has(ask(net, c, "mget a \"\""), "-ERR the key has 0 bytes");
    (void)ask(net, c, "hello 3");
    say(net, c, "mget a b\n");
    assert_true(
        kv_bytes_equal(hear_raw(net, c), kv_bytes_str("*2\r\n$1\r\n1\r\n_\r\n")));
}

/* A round trip between nodes takes 10 ms. */
static void reads_of_10000_keys_and_pipelines_take_one_round_trip(void **state)
{
    static const struct {
        const char *step, *reply;
    } rows[] = {
        {"exists <10000*k# >", ":40"},
        {"mget <10000*k# >", "*10000 v v"},
        {"exists k0 k1 ; exists k2 k3 ; get k4 ; mget k5 k6", ":2 :2 v *2 v v"},
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    step_size_set(UINT32_MAX);
    assert_no_errors(net, c, send_step(net, c, "<40*set k# v ; >ping"));
    for (uint32_t id = 1; id <= NODES; id++) {
        net->nodes[id].far_us = 5000;
    }
    net_run_ms(net, 500);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t begin_us = net->now_us;

        assert_memory_equal(hear(net, c, send_step(net, c, rows[i].step)),
                            rows[i].reply, strlen(rows[i].reply));
        assert_in_range(net->now_us - begin_us, 10000, 15000);
    }
    assert_string_equal(hear(net, c, send_step(net, c, "exists <10001*k# >")), ":40");
    step_size_set(0);
}

static void values_beyond_a_snapshot_are_still_returned(void **state)
{
    const size_t item_bytes = KV_VALUE_BYTES_MAX + strlen("$1048576\r\n\r\n");
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_no_errors(net, c, send_step(net, c, "<16*setrange k# 1048575 x ; >ping"));
    (void)send_step(net, c, "mget <15*k# >");
    assert_int_equal(hear_raw(net, c).len, strlen("*15\r\n") + 15 * item_bytes);
    assert_string_equal(hear(net, c, send_step(net, c, "mget <16*k# >")),
                        "-ERR the reply exceeds 16 MiB; request fewer keys");
    assert_string_equal(hear(net, c, send_step(net, c, "exists k0 <127*k1 >")), ":128");
}

static void a_node_may_end_in_the_middle_of_a_read(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    net_isolate(net, 1, true);
    assert_memory_equal(ask(net, c, "mget a b c"), "-CLUSTERDOWN ", 13);
    say(net, c, "mget a b c\n");
    net_run_ms(net, 1);
    net_kill(net, 1);
}

REDIS_TESTS_MAIN(REDIS_TEST(mget_shows_a_state_that_existed),
                 REDIS_TEST(distant_writers_do_not_make_mget_fail),
                 REDIS_TEST(exists_finds_one_of_two_keys_that_replace_each_other),
                 REDIS_TEST(other_types_and_expired_keys_read_as_in_one_slot),
                 REDIS_TEST(reads_of_10000_keys_and_pipelines_take_one_round_trip),
                 ALONE_TEST(values_beyond_a_snapshot_are_still_returned),
                 REDIS_TEST(a_node_may_end_in_the_middle_of_a_read))
