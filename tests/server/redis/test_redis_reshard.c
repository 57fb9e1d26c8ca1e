/* tests/server/redis/test_redis_reshard.c - Redis clients while slots move between
 * groups.
 * Tier: ci */
#include <stdlib.h>

#include "common/base/step_size.h"
#include "server/feature/group_time.h"
#include "server/group/group_internal.h"
#include "server/request/router.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_reshard_fixture.h"

enum {
    KEYS = 100,
    HOUR_MS = 60 * 60 * 1000,
    DUMP_BYTES = 4 + 4096,
};

KV_PRINTF(4, 5)
static const char *call(struct net *net, struct net_client *c, uint32_t replies,
                        const char *format, ...)
{
    char text[512];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    say(net, c, "%s\n", text);
    return hear(net, c, replies);
}

/* KEYS keys in database 0, and one in each of the others. */
static struct net_client *fill(struct net *net)
{
    struct net_client *c = net_connect(net, 1);

    for (int db = EVAL_DATABASES - 1; db > 0; db--) {
        say(net, c, "select %d\nset k v\n", db);
    }
    say(net, c, "select 0\n");
    for (int k = 0; k < KEYS; k++) {
        say(net, c, "set k%d v\n", k);
    }
    assert_no_errors(net, c, 2 * (EVAL_DATABASES - 1) + 1 + KEYS);
    return c;
}

static bool job_runs(const struct net *net)
{
    return reshard_map(net)->job != MAP_JOB_NONE;
}

static bool group_has_slots(const struct net *net, group_id group)
{
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        if (reshard_map(net)->slots[slot] == group) {
            return true;
        }
    }
    return false;
}

static void keys_mark(struct kv_bytes answer, bool seen[KEYS])
{
    struct resp_item item;

    assert_true(resp_next(&answer, &item) && item.type == '*');
    while (answer.len > 0 && resp_next(&answer, &item)) {
        seen[strtol((const char *)item.text.data + 1, NULL, 10)] = true;
    }
}

static uint64_t scan_step(struct net *net, struct net_client *c, uint64_t cursor,
                          int count, bool seen[KEYS])
{
    struct kv_bytes answer;
    struct resp_item item;

    say(net, c, "scan %llu count %d\n", (unsigned long long)cursor, count);
    answer = hear_raw(net, c);
    assert_true(resp_next(&answer, &item) && item.type == '*');
    assert_true(resp_next(&answer, &item));
    keys_mark(answer, seen);
    return strtoull((const char *)item.text.data, NULL, 10);
}

static void assert_all_seen(const bool seen[KEYS])
{
    for (int k = 0; k < KEYS; k++) {
        assert_true(seen[k]);
    }
}

/* ---- walks ---- */

static void scan_finds_keys_that_move_to_a_group_it_has_passed(void **state)
{
    struct net *net = *state;
    struct net_client *c = fill(net);
    bool seen[KEYS] = {false};
    uint64_t cursor = scan_step(net, c, 0, KEYS / 2, seen);

    assert_true(cursor != 0);
    reshard_to(net, "1-3");
    while (cursor != 0) {
        cursor = scan_step(net, c, cursor, 10, seen);
    }
    assert_all_seen(seen);
}

static void assert_exact_walks(struct net *net, struct net_client *c)
{
    bool seen[KEYS] = {false};
    struct kv_bytes answer;

    say(net, c, "keys *\n");
    answer = hear_raw(net, c);
    assert_memory_equal(answer.data, "*100\r\n", 6);
    keys_mark(answer, seen);
    assert_all_seen(seen);
    assert_int_equal(ask(net, c, "randomkey")[0], 'k');
    assert_asks(c, "dbsize", ":100");
    assert_has(ask(net, c, "info keyspace"), "db0:keys=100,");
    for (int db = 0; db < EVAL_DATABASES; db++) {
        assert_int_equal(net->nodes[1].node->redis->keys[db], db == 0 ? KEYS : 1);
    }
}

static void walks_are_exact_during_and_after_a_job(void **state)
{
    struct net *net = *state;
    struct net_client *c = fill(net);

    reshard_start(net, "1,3-5");
    while (group_has_slots(net, 2)) {
        assert_exact_walks(net, c);
    }
    assert_true(job_runs(net));
    assert_exact_walks(net, c);
    reshard_finish(net);
    assert_exact_walks(net, c);
}

static void sets_and_exists_reach_all_keys_during_a_job(void **state)
{
    struct net *net = *state;
    struct net_client *c = fill(net);

    reshard_start(net, "1,3-5");
    while (group_has_slots(net, 2)) {
        assert_no_errors(net, c, send_step(net, c, "<20*set k# w ; >ping"));
        for (int i = 0; i < 10; i++) {
            assert_string_equal(hear(net, c, send_step(net, c, "exists <100*k# >")),
                                ":100");
        }
    }
}

/* The parts of a long transaction grow beyond their limit when groups merge. */
static void long_loads_of_sets_continue_while_groups_merge(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char step[64];

    step_size_set(UINT32_MAX);
    reshard_start(net, "1");
    for (uint32_t round = 0;
         group_has_slots(net, 2) || group_has_slots(net, 3) || group_has_slots(net, 4);
         round++) {
        (void)snprintf(step, sizeof step, "<380*set k# %u ; >ping", round);
        assert_no_errors(net, c, send_step(net, c, step));
        assert_formatted(ask(net, c, "mget k0 k200 k379"), "*3 %u %u %u", round, round,
                         round);
    }
    assert_asks(c, "dbsize", ":380");
    step_size_set(0);
}

static void flushdb_deletes_only_its_database_during_a_job(void **state)
{
    struct net *net = *state;
    struct net_client *c = fill(net);

    reshard_start(net, "1");
    while (group_has_slots(net, 2) || group_has_slots(net, 3) ||
           group_has_slots(net, 4)) {
        assert_asks(c, "set a v\nset b v\nset c v\nset d v\nflushdb\nexists a b c d",
                    "+OK +OK +OK +OK +OK :0");
    }
    assert_asks(c, "flushdb\nkeys *", "+OK *0");
    for (int db = 1; db < EVAL_DATABASES; db++) {
        assert_string_equal(call(net, c, 2, "select %d\ndbsize", db), "+OK :1");
    }
}

/* ---- writes ---- */

static void pipelines_keep_their_order_and_wait_counts_all_replicas(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char key[RESHARD_KEY_BYTES];
    int count = 0;

    reshard_key(net, "k", 0, 4, 1, 3, key);
    reshard_start(net, "1-3");
    for (; group_has_slots(net, 4); count += 2) {
        say(net, c, "incr %s\n", key);
        net_run_us(net, 100);
        assert_formatted(call(net, c, 4, "incr %s\nget %s\nwait 2 0", key, key),
                         ":%d :%d %d :2", count + 1, count + 2, count + 2);
    }
    assert_true(count > 0 && job_runs(net));
    assert_asks(c, "wait 2 0", ":2"); /* Group 4 has no slots. */
    reshard_finish(net);
    assert_asks(c, "wait 2 0", ":2");
}

static bool loses_next_reply(struct net *net, const struct peer_frame *frame)
{
    if (frame->head.kind != PEER_FORWARD_REPLY) {
        return false;
    }
    net->hold = NULL;
    return true;
}

static bool is_reply_lost(struct net *net, void *ctx)
{
    (void)ctx;
    return net->hold == NULL;
}

static bool is_in_group_5(struct net *net, void *key)
{
    return group_of(net, key) == 5;
}

static void a_retry_in_the_destination_gets_the_stored_reply(void **state)
{
    struct net *net = *state;
    char key[RESHARD_KEY_BYTES];
    struct net_client *c;
    uint32_t leader;

    reshard_key(net, "k", 0, 1, 5, 5, key);
    leader = leader_of(net, key);
    c = net_connect(net, follower_of(net, key));
    net->nodes[c->node].node->config.redis_deadline_ms = NODE_DEADLINE_MS_MAX;
    net->hold = loses_next_reply;
    say(net, c, "incr %s\n", key);
    reshard_run_until(net, is_reply_lost, NULL);
    reshard_start(net, "1-5");
    assert_true(net_run_until(net, is_in_group_5, key, PATIENCE_MS));
    assert_false(has_answer(net, c));
    router_link_lost(net->nodes[c->node].node, leader);
    assert_formatted(call(net, c, 2, "get %s", key), ":%d 1", 1);
}

static void writes_pass_a_stamp_floor_that_is_hours_ahead(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, follower_of(net, "k"));
    struct node *n = net->nodes[c->node].node;
    group_id group = group_of(net, "k");
    struct group *leader = node_group(net->nodes[leader_of(net, "k")].node, group);
    uint64_t floor_ms = group_time_ms(leader) + (uint64_t)5 * HOUR_MS;

    leader->apply.move.stamp_floor_ms = floor_ms;
    assert_asks(c, "incr k", ":1");
    assert_in_range(once_stamp(n, slot_of(kv_bytes_str("k"))), floor_ms,
                    floor_ms + 1000);
    net_run_ms(net, 2 * (uint64_t)RETENTION_MS);
    assert_asks(c, "incr k", ":2");
}

/* ---- Bloom filters ---- */

static uint32_t filter_rows(struct net *net, group_id group)
{
    struct group *g = node_group(net->nodes[net_leader(net, group)].node, group);
    struct kv_bytes next, none = kv_bytes(NULL, 0);
    struct arena arena;
    uint32_t count = 0;

    arena_init(&arena, 4096, 0);
    assert_int_equal(
        state_count(g->st, ROW_BLOOM, none, none, UINT32_MAX, &arena, &count, &next),
        0);
    arena_close(&arena);
    return count;
}

struct rows_wanted {
    group_id group;
    uint32_t count;
};

static bool has_rows(struct net *net, void *ctx)
{
    const struct rows_wanted *want = ctx;

    return filter_rows(net, want->group) == want->count;
}

static void rows_await(struct net *net, group_id group, uint32_t count)
{
    assert_true(
        net_run_until(net, has_rows, &(struct rows_wanted){group, count}, PATIENCE_MS));
}

static long long rev_after_set(struct net *net, struct net_client *c, const char *key)
{
    return strtoll(call(net, c, 2, "set %s v\nkvd rev %s", key, key) + strlen("+OK :"),
                   NULL, 10);
}

/* Creates two filters with equal ids, which contain the items "a" and "b". */
static void twins_make(struct net *net, struct net_client *c, const char *a,
                       const char *b)
{
    long long rev_a = rev_after_set(net, c, a), rev_b = rev_after_set(net, c, b);

    for (int i = 0; rev_a != rev_b; i++) {
        assert_true(i < 100);
        if (rev_a < rev_b) {
            rev_a = rev_after_set(net, c, a);
        } else {
            rev_b = rev_after_set(net, c, b);
        }
    }
    assert_string_equal(call(net, c, 1, "del %s %s", a, b), ":2");
    assert_formatted(
        call(net, c, 4, "bf.add %s a\nbf.add %s b\nkvd rev %s\nkvd rev %s", a, b, a, b),
        ":1 :1 :%lld :%lld", rev_a + 2, rev_a + 2);
}

/* Sends a native request, and copies the reply's value. Returns its length. */
static size_t native(struct net *net, enum rpc_method method, const char *key,
                     struct kv_bytes value, uint8_t *out)
{
    struct net_client *c = net_connect(net, 1);
    struct rpc_decoder decoder;
    struct rpc_request q;
    struct rpc_reply reply;

    assert_int_equal(rpc_decoder_init(&decoder), 0);
    rpc_request_init(&q, method, 0);
    q.key = kv_bytes_str(key);
    q.value = value;
    assert_int_equal(net_call(net, c, &q, &decoder, &reply), 0);
    assert_int_equal(reply.error, 0);
    assert_true(reply.value.len <= DUMP_BYTES);
    if (out != NULL && reply.value.len > 0) {
        memcpy(out, reply.value.data, reply.value.len);
    }
    rpc_decoder_close(&decoder);
    net_disconnect(net, c);
    return reply.value.len;
}

static void filters_with_equal_ids_stay_separate_in_one_group(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char a[RESHARD_KEY_BYTES], b[RESHARD_KEY_BYTES];
    uint8_t from[4 + DUMP_BYTES] = {0}, bits[DUMP_BYTES];
    struct kv_bytes position = {.data = from}, none = kv_bytes(NULL, 0);

    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    reshard_key(net, "f", 0, 1, 1, 3, a);
    reshard_key(net, "f", 0, 4, 1, 3, b);
    twins_make(net, c, a, b);
    reshard_to(net, "1-3");
    assert_string_equal(call(net, c, 2, "bf.mexists %s a b\nbf.mexists %s a b", a, b),
                        "*2 :1 :0 *2 :0 :1");

    /* The imported filter is dumped, loaded into both filters, and renamed. */
    position.len = 4 + native(net, RPC_KV_GET, b, none, from + 4);
    assert_int_equal(native(net, RPC_BF_DUMP, b, position, bits), DUMP_BYTES);
    (void)native(net, RPC_BF_LOAD, a, kv_bytes(bits, DUMP_BYTES), NULL);
    (void)native(net, RPC_BF_LOAD, b, kv_bytes(bits, DUMP_BYTES), NULL);
    assert_string_equal(call(net, c, 3,
                             "rename %s {%s}\nbf.add {%s} c\n"
                             "bf.mexists {%s} a b c",
                             b, b, b, b),
                        "+OK :1 *3 :0 :1 :1");
    net_run_ms(net, 2500);
    assert_int_equal(filter_rows(net, 1), 4);

    assert_string_equal(call(net, c, 1, "del {%s}", b), ":1");
    rows_await(net, 1, 2);
    assert_int_equal(native(net, RPC_BF_DUMP, b, position, bits), 0);
    assert_string_equal(call(net, c, 2, "bf.mexists %s a b c\ndel %s", a, a),
                        "*3 :1 :1 :0 :1");
    rows_await(net, 1, 0);
    step_size_set(0);
}

static void a_filter_moves_away_and_back(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char key[RESHARD_KEY_BYTES];

    reshard_key(net, "f", 0, 1, 5, 5, key);
    assert_string_equal(call(net, c, 1, "bf.add %s a", key), ":1");
    reshard_to(net, "1-5");
    rows_await(net, 1, 0);
    assert_string_equal(call(net, c, 1, "bf.add %s b", key), ":1");
    reshard_to(net, "1-4");
    assert_string_equal(call(net, c, 1, "bf.mexists %s a b c", key), "*3 :1 :1 :0");
    assert_int_equal(filter_rows(net, 1), 2);
}

/* ---- keyspace notifications ---- */

static void subscribers_see_no_move_unless_the_destination_is_remote(void **state)
{
    struct net *net = *state;
    struct net_client *c = fill(net), *subscriber = net_connect(net, 2);
    struct node *n = net->nodes[2].node;
    struct group *destination;
    char key[RESHARD_KEY_BYTES];
    group_id peer;

    reshard_key(net, "k", 0, 4, 1, 3, key);
    (void)ask(net, subscriber, "psubscribe __keyevent*");
    reshard_start(net, "1-3");
    while (group_has_slots(net, 4) || reshard_map(net)->move.id != 0) {
        net_run_ms(net, 10);
    }
    assert_string_equal(call(net, c, 1, "set %s v", key), "+OK");
    assert_formatted(hear(net, subscriber, 1),
                     "*4 pmessage __keyevent* __keyevent@0__:set %s", key);

    peer = group_move_state(node_group(n, 4))->last.peer;
    destination = n->groups[peer];
    n->groups[peer] = NULL;
    redis_on_handoff(n, node_group(n, 4));
    n->groups[peer] = destination;
    net_run_ms(net, 100);
    assert_false(subscriber->open);
}

static const struct group *only_replica(struct net *net, group_id id)
{
    return node_group(net->nodes[1].node, id);
}

/* Starts to move 11 keys on one node, and stops after the first, `out_tag`. */
static struct net *net_copying(char out_tag[RESHARD_KEY_BYTES])
{
    struct net *net = net_ready(1, 1);
    group_id to = 2;

    reshard_key(net, "~", 0, 1, 2, 2, out_tag);
    assert_int_equal(net_put(net, 1, out_tag, "v"), 0);
    for (int i = 0; i < 10; i++) {
        char key[2 * RESHARD_KEY_BYTES];

        (void)snprintf(key, sizeof key, "~~{%s}%d", out_tag, i);
        assert_int_equal(net_put(net, 1, key, "v"), 0);
    }
    reshard_start(net, "1-2");
    reshard_run_until(net, reshard_has_imported, &to);
    return net;
}

static bool has_another_attempt(struct net *net, void *ctx)
{
    return group_move_state(only_replica(net, 2))->rule.attempt > *(uint64_t *)ctx;
}

static void a_move_starts_over_if_too_many_keys_change(void **state)
{
    char tag[RESHARD_KEY_BYTES];
    struct net_client *c;
    struct net *net;
    uint64_t attempt;

    (void)state;
    step_size_set(1); /* A copy tracks 1 MiB of changed keys. */
    net = net_copying(tag);
    attempt = group_move_state(only_replica(net, 2))->rule.attempt;
    c = net_connect(net, 1);
    say(net, c,
        "eval \"for i=1,2300 do redis.call('set',KEYS[1]..i,i) end "
        "return redis.call('del',KEYS[2])\" 2 {%s}%0450d %s\n",
        tag, 0, tag);
    assert_true(net_run_until(net, has_another_attempt, &attempt, 1000));
    assert_string_equal(hear(net, c, 1), ":1");
    step_size_set(UINT32_MAX);
    reshard_finish(net);
    say(net, c, "dbsize\nexists %s\n", tag);
    assert_string_equal(hear(net, c, 2), ":2310 :0");
    net_free(net);
    step_size_set(0);
}

static void all_due_keys_expire_before_a_handoff(void **state)
{
    char tag[RESHARD_KEY_BYTES], staying[RESHARD_KEY_BYTES];
    struct net_client *c;
    struct net *net;
    group_id from = 1;

    (void)state;
    step_size_set(1); /* One key per EXPIRE. */
    net = net_copying(tag);
    c = net_connect(net, 1);
    reshard_key(net, "s", 0, 1, 1, 2, staying);
    /* The moving key is the last of a backlog that does not delay the copy. */
    say(net, c,
        "eval \"for i=1,300 do redis.call('set',KEYS[1]..i,i,'px',1) end\" 1 {%s}\n"
        "pexpire %s 2\n",
        staying, tag);
    assert_no_errors(net, c, 2);
    assert_false(reshard_has_handed_off(net, &from));
    reshard_run_until(net, reshard_has_handed_off, &from);
    assert_int_equal(only_replica(net, from)->apply.due_ms, UINT64_MAX);
    reshard_finish(net);
    assert_asks(c, "dbsize", ":10");
    net_free(net);
    step_size_set(0);
}

REDIS_TESTS_MAIN(REDIS_TEST(scan_finds_keys_that_move_to_a_group_it_has_passed),
                 REDIS_TEST(walks_are_exact_during_and_after_a_job),
                 REDIS_TEST(sets_and_exists_reach_all_keys_during_a_job),
                 REDIS_TEST(long_loads_of_sets_continue_while_groups_merge),
                 REDIS_TEST(flushdb_deletes_only_its_database_during_a_job),
                 REDIS_TEST(pipelines_keep_their_order_and_wait_counts_all_replicas),
                 REDIS_TEST(a_retry_in_the_destination_gets_the_stored_reply),
                 REDIS_TEST(writes_pass_a_stamp_floor_that_is_hours_ahead),
                 REDIS_TEST(filters_with_equal_ids_stay_separate_in_one_group),
                 REDIS_TEST(a_filter_moves_away_and_back),
                 REDIS_TEST(subscribers_see_no_move_unless_the_destination_is_remote),
                 cmocka_unit_test(a_move_starts_over_if_too_many_keys_change),
                 cmocka_unit_test(all_due_keys_expire_before_a_handoff))
