/* tests/server/watch/test_watch_bounds.c - the keys and groups that a watch covers,
 * refusals, and progress notifications. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "rpc/event.h"
#include "rpc/slot.h"
#include "server/cluster/leader_cache.h"
#include "server/watch/watch_parts.h"
#include "tests/lib/node_net.h"

static struct net *net;
static struct net_client *client;
static struct rpc_decoder decoder;
static struct rpc_reply reply;
static struct node *n; /* The client's node. */

static int setup(void **state)
{
    (void)state;
    return rpc_decoder_init(&decoder);
}

static int teardown(void **state)
{
    (void)state;
    net_free(net);
    rpc_decoder_close(&decoder);
    return 0;
}

static void connect_to(uint32_t node)
{
    n = net->nodes[node].node;
    client = net_connect(net, node);
}

static void begin(uint32_t nodes, uint32_t groups)
{
    net = net_ready(nodes, groups);
    net_run_ms(net, 500);
    connect_to(nodes);
}

/* end: NULL for a key, "*" for a prefix. */
static struct rpc_request watch_of(const char *first, const char *end)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_WATCH, 0);
    if (end == NULL || end[0] == '*') {
        q.key = kv_bytes_str(first);
        q.options.prefix = end != NULL;
        q.options.has = end != NULL ? RPC_OPT_BIT(RPC_OPT_prefix) : 0;
    } else {
        q.is_range = true;
        q.begin = kv_bytes_str(first);
        q.end = kv_bytes_str(end);
    }
    return q;
}

static int call(struct rpc_request q)
{
    assert_int_equal(net_call(net, client, &q, &decoder, &reply), 0);
    return reply.error;
}

static void unwatch(uint64_t id)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_UNWATCH, 0);
    q.watch = id;
    assert_int_equal(call(q), 0);
}

KV_PRINTF(3, 4)
static void is_refused(struct rpc_request q, int code, const char *format, ...)
{
    char want[256], got[256];
    va_list args;

    va_start(args, format);
    vsnprintf(want, sizeof want, format, args);
    va_end(args);
    assert_int_equal(call(q), code);
    snprintf(got, sizeof got, "%.*s", (int)reply.error_detail.len,
             (const char *)reply.error_detail.data);
    assert_string_equal(got, want);
}

static struct watches_stats stats(void)
{
    struct watches_stats out;

    watches_stats_get(n->watches, &out);
    return out;
}

static uint64_t progress_rev; /* Of the last progress notification. */

/* Returns the keys of the received events, each followed by a space; "+" is a progress
 * notification. */
static const char *heard(void)
{
    static char text[512];
    struct kv_bytes message;
    size_t len = 0;

    text[0] = '\0';
    while (net_take(client, &message)) {
        struct rpc_events events;
        struct rpc_event e;

        assert_int_equal(rpc_events_decode(&decoder, message, &events), 0);
        for (uint32_t i = 0; i < events.events.count; i++) {
            rpc_event_get(&events, i, &e);
            if (e.type == RPC_EVENT_PROGRESS) {
                progress_rev = e.rev;
                e.key = kv_bytes_str("+");
            } else if (e.type == RPC_EVENT_END) {
                e.key = e.value;
            }
            len += (size_t)snprintf(text + len, sizeof text - len, "%.*s ",
                                    (int)e.key.len, (const char *)e.key.data);
        }
    }
    return text;
}

/* Runs until just after a round of progress notifications. */
static void round_pass(void)
{
    net_run_ms(net, 1);
    if (n->watches->progress_ms > net->now_us / 1000) {
        net_run_ms(net, n->watches->progress_ms - net->now_us / 1000 + 1);
    }
}

static void a_watch_hears_the_keys_between_its_ends(void **state)
{
    static const char *const keys[] = {"a", "a\xfe", "a\xff", "a\xff\xff",
                                       "b", "c",     "\xff",  "\xff\xff!"};
    static const char *const rows[][3] = {
        {"a", NULL, "a "},
        {"a", "*", "a a\xfe a\xff a\xff\xff "},
        {"a\xfe", "*", "a\xfe "},
        {"a\xff", "*", "a\xff a\xff\xff "},
        {"\xff", "*", "\xff \xff\xff! "},
        {"\xff\xff", "*", "\xff\xff! "},
        {"a\xff\xff", "c", "a\xff\xff b "},
        {"c", "", "c \xff \xff\xff! "},
    };

    (void)state;
    begin(1, 1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t id, events = stats().events;

        assert_int_equal(call(watch_of(rows[i][0], rows[i][1])), 0);
        id = reply.watch;
        assert_int_equal(id, i + 1);
        round_pass();
        for (size_t k = 0; k < KV_ARRAY_COUNT(keys); k++) {
            assert_int_equal(net_put(net, 1, keys[k], "v"), 0);
        }
        net_run_ms(net, 5);
        assert_string_equal(heard(), rows[i][2]);
        for (const char *c = rows[i][2]; *c != '\0'; c++) {
            events += *c == ' ';
        }
        assert_int_equal(stats().events, events);
        unwatch(id);
    }
}

static void keys_of_one_tag_need_one_group(void **state)
{
    static const struct {
        const char *first, *end;
        bool is_one;
    } rows[] = {
        {"t", NULL, true},     {"{t}", "*", true},        {"{t", "*", false},
        {"t", "*", false},     {"{t}", "{t}z", true},     {"x{t}a", "x{t}b", true},
        {"{t}a", "{t~", true}, {"{t}a", "{u", false},     {"{t}a", "", false},
        {"ta", "tb", false},   {"x{t}a", "y{t}b", false}, {"t", "tu", false},
    };
    group_id own;

    (void)state;
    begin(2, 4);
    own = n->map.slots[slot_of(kv_bytes_str("t"))];
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(call(watch_of(rows[i].first, rows[i].end)), 0);
        for (group_id id = 0; id <= 4; id++) {
            assert_int_equal(watches_of_group(n, id),
                             rows[i].is_one ? id == own : id != 0);
        }
        assert_int_equal(reply.at.node, 2);
        assert_int_equal(reply.at.level, RPC_STALE);
        assert_int_equal(reply.at.group, rows[i].is_one ? own : 0);
        assert_int_equal(reply.at.rev,
                         rows[i].is_one ? group_rev(node_group(n, own)) : 0);
        unwatch(reply.watch);
    }
}

static void watches_have_their_share_of_the_memory(void **state)
{
    size_t bytes;

    (void)state;
    begin(2, 1);
    assert_int_equal(n->watches->bytes_max, n->config.memory_bytes_max / 8);
    assert_int_equal(call(watch_of("ab", "cde")), 0);
    bytes = stats().bytes;
    assert_int_equal(bytes, sizeof(struct watch) + sizeof(struct watch_part) + 5);
    n->watches->bytes_max = 2 * bytes - 1;
    is_refused(watch_of("ab", "cde"), KV_EBUSY,
               "node 2 has no capacity for more watches (1 are open)");
    n->watches->bytes_max++;
    assert_int_equal(call(watch_of("ab", "cde")), 0);
    assert_int_equal(reply.watch, 2);
}

static void a_node_says_why_it_cannot_serve_a_watch(void **state)
{
    struct rpc_request q = watch_of("k", NULL);
    uint16_t *owner, was;
    uint32_t outsider = 1;

    (void)state;
    begin(5, 1);
    while (node_group(net->nodes[outsider].node, 1) != NULL) {
        outsider++;
    }
    connect_to(outsider);
    leader_cache_subscribe(n, client->conn); /* As libkv, which chooses its nodes. */
    net_run_ms(net, 10);
    client->at = client->in.len;
    is_refused(
        watch_of("k", "*"), KV_EBADREQUEST,
        "node %u has no replica of group 1, and a watch over several groups needs a "
        "replica of each; watch each group separately (option group), single keys, or "
        "the keys of one {tag}",
        outsider);
    q.options.group = 2;
    q.options.has = RPC_OPT_BIT(RPC_OPT_group);
    is_refused(q, KV_EBADREQUEST, "group 2 does not exist or owns none of these keys");
    owner = &n->map.slots[slot_of(q.key)];
    was = *owner;
    *owner = UINT16_MAX;
    is_refused(watch_of("k", NULL), KV_ENOLEADER,
               "no group owns these keys yet; try again");
    *owner = was;
    assert_int_equal(stats().open, 0);
}

static void a_compacted_position_gets_the_oldest_available_one(void **state)
{
    struct rpc_request q = watch_of("k", NULL);
    uint8_t token[TOKEN_ONE_BYTES_MAX];
    char hex[2 * TOKEN_ONE_BYTES_MAX + 1] = "";
    uint64_t floor, cluster;
    size_t len;

    (void)state;
    begin(2, 1);
    assert_int_equal(net_put(net, 2, "k", "v"), 0);
    net_run_ms(net, 6000); /* A checkpoint. */
    net_kill(net, 2);
    assert_int_equal(net_start(net, 2), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    assert_int_equal(net_put(net, 2, "k", "v"), 0);
    net_run_ms(net, 200);
    connect_to(2);
    floor = history_floor(group_history(node_group(n, 1)), false);
    cluster = n->identity.cluster;
    len = token_make(cluster, 1, floor, token);
    for (size_t i = 0; i < len; i++) {
        snprintf(hex + 2 * i, 3, "%02x", token[i]);
    }
    q.options.has = RPC_OPT_BIT(RPC_OPT_pos);
    q.options.pos = kv_bytes(token, token_make(cluster, 1, floor - 1, token));
    is_refused(
        q, KV_ECOMPACTED,
        "node 2 retains changes of group 1 only after revision %llu, position %s; try "
        "another node, or read the keys and start a new watch",
        (unsigned long long)floor, hex);
    q.options.pos = kv_bytes(token, token_make(cluster, 1, floor, token));
    assert_int_equal(call(q), 0);
    assert_int_equal(reply.at.rev, floor);
    net_run_ms(net, 5);
    assert_string_equal(heard(), "k ");
}

static void a_position_that_has_moved_is_told_once_with_the_next_round(void **state)
{
    (void)state;
    begin(1, 1);
    assert_int_equal(watches_deadline_ms(n), UINT64_MAX);
    assert_int_equal(call(watch_of("k", NULL)), 0);
    for (int i = 0; i < 2; i++) {
        uint64_t due_ms;

        round_pass();
        assert_string_equal(heard(), "");
        due_ms = watches_deadline_ms(n);
        assert_in_range(due_ms - net->now_us / 1000, WATCH_PROGRESS_MS - 2,
                        WATCH_PROGRESS_MS);
        assert_int_equal(net_put(net, 1, "other", "v"), 0);
        net_run_ms(net, due_ms - 1 - net->now_us / 1000);
        assert_string_equal(heard(), "");
        net_run_ms(net, 2);
        assert_string_equal(heard(), "+ ");
        assert_int_equal(progress_rev, group_rev(node_group(n, 1)));
    }
    /* An event reports the position too. */
    assert_int_equal(net_put(net, 1, "k", "v"), 0);
    round_pass();
    assert_string_equal(heard(), "k ");
}

static void a_watch_that_had_to_wait_is_tried_again_soon(void **state)
{
    struct rpc_request change, put;
    struct net_answer a;

    (void)state;
    begin(1, 1);
    assert_int_equal(call(watch_of("k", "*")), 0);
    for (uint64_t restore = 7; restore < 9; restore++) {
        round_pass();
        (void)heard();
        rpc_request_init(&change, RPC_CLUSTER_CLOSE, 0);
        change.token = restore;
        assert_int_equal(net_call_once(net, 1, &change, &a), 0);
        rpc_request_init(&put, RPC_KV_PUT, 0);
        put.key = put.value = kv_bytes_str("k1");
        put.options.restore = restore;
        put.options.has = RPC_OPT_BIT(RPC_OPT_restore);
        assert_int_equal(net_call_once(net, 1, &put, &a), 0);
        net_run_ms(net, 50);
        assert_string_equal(heard(), "");
        assert_int_equal(stats().behind, 1);
        assert_in_range(watches_deadline_ms(n) - n->now_ms, 1, 20);
        change.method = RPC_CLUSTER_OPEN;
        assert_int_equal(net_call_once(net, 1, &change, &a), 0);
        net_run_ms(net, 21);
        assert_string_equal(heard(), "k1 ");
        assert_int_equal(stats().behind + stats().overflows, 0);
    }
}

static void a_node_that_is_cut_off_ends_its_watches_after_ten_seconds(void **state)
{
    char want[256];

    (void)state;
    begin(3, 1);
    net_run_ms(net, 10000);
    assert_int_equal(call(watch_of("k", NULL)), 0);
    net_isolate(net, 3, true);
    net_run_ms(net, 9500);
    assert_string_equal(heard(), "");
    net_run_ms(net, 600 + WATCH_PROGRESS_MS);
    snprintf(
        want, sizeof want,
        "NO_LEADER node 3 has lost contact with the leader of a group (local revision "
        "%llu); resume from pos on another node ",
        (unsigned long long)group_rev(node_group(n, 1)));
    assert_string_equal(heard(), want);
    assert_int_equal(stats().open + stats().overflows, 0);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(a_watch_hears_the_keys_between_its_ends),
        T(keys_of_one_tag_need_one_group),
        T(watches_have_their_share_of_the_memory),
        T(a_node_says_why_it_cannot_serve_a_watch),
        T(a_compacted_position_gets_the_oldest_available_one),
        T(a_position_that_has_moved_is_told_once_with_the_next_round),
        T(a_watch_that_had_to_wait_is_tried_again_soon),
        T(a_node_that_is_cut_off_ends_its_watches_after_ten_seconds),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/watch_bounds", tests, NULL, NULL);
}
