/* tests/server/watch/test_history_read.c - kv.history, on whole nodes.
 *
 * The nth put has the number n in its value. The history in memory holds a few puts
 * only. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "rpc/history_page.h"
#include "server/history/history_block.h"
#include "server/watch/history_read.h"
#include "tests/lib/node_net.h"

enum {
    VALUE_BYTES = 1000,
    BUDGET_BYTES = 8 * 1024 * 1024,
    CHECKPOINT_MS = 1100, /* An idle group has written its checkpoint. */
    PUTS_MAX = 1000,
    HOUR_MS = 3600 * 1000,
    TOLERANCE_MS = 10,
};

struct cluster {
    struct net *net;
    uint32_t count;
    uint64_t put_ms[PUTS_MAX + 1]; /* The wall clock when each put was sent. */
};

/* All pages of one replica. */
struct listing {
    struct history_page first; /* Without changes. */
    uint32_t pages_count, count;
    struct history_page_change changes[PUTS_MAX]; /* Without keys and values. */
    uint32_t numbers[PUTS_MAX];
};

static struct rpc_decoder decoder;

static struct cluster cluster_start(uint32_t nodes, uint64_t budget)
{
    struct net_options o = {.nodes = nodes, .groups = 1, .replicas = nodes};
    struct cluster c = {.net = net_new(&o)};

    for (uint32_t id = 1; id <= nodes; id++) {
        c.net->nodes[id].config.history_bytes_max = 8192;
        c.net->nodes[id].config.history_disk_bytes = budget;
    }
    net_start_ready(c.net);
    net_run_ms(c.net, 100);
    return c;
}

static void write_one(struct cluster *c, struct rpc_request *q)
{
    struct net_answer answer;

    assert_int_equal(net_call_once(c->net, 1, q, &answer), 0);
}

static void put_many(struct cluster *c, uint32_t count)
{
    struct env *env = &c->net->nodes[1].env;
    uint8_t value[VALUE_BYTES] = {0};
    struct rpc_request q;
    char key[16];

    for (uint32_t i = 0; i < count; i++) {
        assert_true(++c->count <= PUTS_MAX);
        c->put_ms[c->count] = env->ops->wall_ms(env);
        kv_put_u32le(value, c->count);
        (void)snprintf(key, sizeof key, "k%u", c->count);
        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes_str(key);
        q.value = kv_bytes(value, sizeof value);
        write_one(c, &q);
        net_run_ms(c->net, 2 * TOLERANCE_MS);
    }
}

static struct rpc_request request_of(const char *key, bool is_prefix, uint32_t node)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_HISTORY, 0);
    q.key = kv_bytes_str(key);
    q.group = 1;
    q.node = node;
    q.options.prefix = is_prefix;
    q.options.has = RPC_OPT(prefix) | RPC_OPT(after) | RPC_OPT(skip);
    return q;
}

static struct history_page page_fetch(struct cluster *c, struct rpc_request *q,
                                      struct listing *io)
{
    struct net_client *client = net_connect(c->net, 1);
    struct history_page_change change;
    struct history_page page;
    struct rpc_reply reply;

    assert_int_equal(net_call(c->net, client, q, &decoder, &reply), 0);
    assert_int_equal(reply.error, 0);
    assert_int_equal(reply.at.node, q->node);
    assert_true(history_page_decode(reply.value, &page));
    io->pages_count += page.changes.len > 0;
    while (history_page_take(&page.changes, &change)) {
        assert_true(io->count < PUTS_MAX);
        io->numbers[io->count] =
            change.value.len > 0 ? kv_get_u32le(change.value.data) : 0;
        io->changes[io->count++] = change;
    }
    net_disconnect(c->net, client);
    return page;
}

static const struct listing *list(struct cluster *c, struct rpc_request q)
{
    static struct listing all;
    struct history_page page;

    all = (struct listing){0};
    all.first = page_fetch(c, &q, &all);
    assert_int_equal(all.count, 0);
    page.next = (struct history_position){.rev = all.first.floor};
    while (page.next.rev < all.first.applied_rev) {
        struct history_position before = page.next;

        q.options.after = page.next.rev;
        q.options.skip = page.next.skip;
        page = page_fetch(c, &q, &all);
        assert_true(history_position_is_before(before, page.next));
    }
    return &all;
}

/* The listing must end with the last put, and have each one since its start. */
static void assert_puts(const struct cluster *c, const struct listing *l)
{
    for (uint32_t i = 0; i < l->count; i++) {
        uint32_t number = c->count - l->count + 1 + i;

        assert_int_equal(l->numbers[i], number);
        assert_in_range(l->changes[i].time_ms, c->put_ms[number] - TOLERANCE_MS,
                        c->put_ms[number] + TOLERANCE_MS);
    }
}

static void every_replica_lists_each_put_with_its_time_after_restarts(void **state)
{
    struct cluster c = cluster_start(3, BUDGET_BYTES);

    (void)state;
    for (uint32_t node = 1; node <= 3; node++) {
        put_many(&c, 20);
        net_run_ms(c.net, CHECKPOINT_MS);
        put_many(&c, 20);
        net_kill(c.net, node);
        net_run_ms(c.net, 3000);
        assert_int_equal(net_start(c.net, node), 0);
        assert_true(net_run_until(c.net, net_is_ready, NULL, 10000));
        net_run_ms(c.net, 1000);
    }
    for (uint32_t node = 1; node <= 3; node++) {
        const struct listing *l = list(&c, request_of("k", true, node));

        assert_true(l->first.is_complete);
        assert_int_equal(l->count, c.count);
        assert_puts(&c, l);
    }
    assert_int_equal(list(&c, request_of("k1", false, 2))->count, 1);
    net_free(c.net);
}

static void times_stay_right_although_group_time_misses_an_outage(void **state)
{
    struct cluster c = cluster_start(1, BUDGET_BYTES);

    (void)state;
    for (int outage = 0; outage < 3; outage++) {
        put_many(&c, 5);
        net_run_ms(c.net, CHECKPOINT_MS);
        put_many(&c, 5); /* The start replays these. */
        net_kill(c.net, 1);
        c.net->nodes[1].boots++;
        net_run_ms(c.net, HOUR_MS);
        net_start_ready(c.net);
    }
    put_many(&c, 5);
    assert_int_equal(list(&c, request_of("k", true, 1))->count, c.count);
    assert_puts(&c, list(&c, request_of("k", true, 1)));
    net_free(c.net);
}

static void a_follower_that_gets_entries_late_keeps_their_times(void **state)
{
    struct cluster c = cluster_start(3, BUDGET_BYTES);
    uint32_t follower = group_is_leader(node_group(c.net->nodes[3].node, 1)) ? 2 : 3;

    (void)state;
    put_many(&c, 5);
    c.net->nodes[follower].far_us = 4 * TOLERANCE_MS * 1000;
    put_many(&c, 20);
    net_run_ms(c.net, 200);
    assert_int_equal(list(&c, request_of("k", true, follower))->count, c.count);
    assert_puts(&c, list(&c, request_of("k", true, follower)));
    net_free(c.net);
}

static void a_group_without_writes_stays_complete_after_a_restart(void **state)
{
    struct cluster c = cluster_start(1, BUDGET_BYTES);

    (void)state;
    for (int start = 0; start < 3; start++) {
        assert_true(list(&c, request_of("", true, 1))->first.is_complete);
        net_run_ms(c.net, CHECKPOINT_MS);
        net_kill(c.net, 1);
        net_start_ready(c.net);
        net_run_ms(c.net, 100);
    }
    net_free(c.net);
}

static void reports_the_time_of_the_last_forgotten_change(void **state)
{
    static const uint64_t budgets[] = {0, 64 * 1024};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(budgets); i++) {
        struct cluster c = cluster_start(1, budgets[i]);
        const struct listing *l;
        uint64_t forgotten_ms;

        put_many(&c, 100);
        l = list(&c, request_of("k", true, 1));
        assert_in_range(l->count, 1 + budgets[i] / 2 / VALUE_BYTES, c.count - 1);
        assert_puts(&c, l);
        assert_false(l->first.is_complete);
        forgotten_ms = c.put_ms[c.count - l->count];
        assert_in_range(l->first.since_ms, forgotten_ms, forgotten_ms + TOLERANCE_MS);
        net_free(c.net);
    }
}

static void a_replay_after_an_outage_does_not_overstate_the_history(void **state)
{
    struct cluster c = cluster_start(1, 0);
    const struct listing *l;

    (void)state;
    for (int outage = 0; outage < 2; outage++) {
        put_many(&c, 20); /* The start replays these, and forgets the first ones. */
        net_kill(c.net, 1);
        c.net->nodes[1].boots++;
        net_run_ms(c.net, HOUR_MS);
        net_start_ready(c.net);
    }
    net_run_ms(c.net, 100);
    l = list(&c, request_of("k", true, 1));
    assert_in_range(l->count, 1, 19);
    assert_true(l->first.since_ms >= c.put_ms[c.count - l->count]);
    net_free(c.net);
}

static void a_page_ends_within_a_revision_at_the_change_that_fills_it(void **state)
{
    enum {
        KEYS = 8,
        PUT_BYTES = HISTORY_PAGE_CHANGE_BYTES + 2 + VALUE_BYTES,
    };
    static const struct {
        uint32_t limit_bytes, pages_count;
    } rows[] = {{1, 2 * KEYS}, {PUT_BYTES, KEYS + 1}, {PUT_BYTES + 1, KEYS / 2 + 1}};
    struct cluster c = cluster_start(1, BUDGET_BYTES);
    struct rpc_request q;

    (void)state;
    put_many(&c, KEYS);
    rpc_request_init(&q, RPC_KV_DELRANGE, 0);
    q.begin = kv_bytes_str("k");
    write_one(&c, &q);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct listing *l;

        q = request_of("k", true, 1);
        q.options.limit_bytes = rows[i].limit_bytes;
        q.options.has |= RPC_OPT(limit_bytes);
        l = list(&c, q);
        assert_int_equal(l->count, 2 * KEYS);
        if (step_size(HISTORY_PAGE_BYTES_MAX) > rows[i].limit_bytes) {
            assert_int_equal(l->pages_count, rows[i].pages_count);
        }
        for (uint32_t k = KEYS; k < 2 * KEYS; k++) {
            assert_int_equal(l->changes[k].type, RPC_EVENT_DELRANGE);
            assert_int_equal(l->changes[k].rev, l->changes[KEYS].rev);
        }
    }
    net_free(c.net);
}

static void refuses_at_once_what_another_node_must_answer(void **state)
{
    static const struct {
        uint32_t group, node;
        uint64_t layout;
        int error;
    } rows[] = {
        {0, 1, 0, KV_EBADREQUEST}, {7, 1, 0, KV_ECOMPACTED}, {1, 9, 0, KV_ECOMPACTED},
        {1, 2, 5, KV_ECOMPACTED},  {1, 3, 0, KV_ETIMEOUT},
    };
    struct cluster c = cluster_start(3, BUDGET_BYTES);

    (void)state;
    net_kill(c.net, 3);
    net_run_ms(c.net, 2000);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct rpc_request q = request_of("k", false, rows[i].node);
        uint64_t begin_us = c.net->now_us;
        struct net_answer answer;

        q.group = rows[i].group;
        q.options.layout = rows[i].layout;
        q.options.has |= RPC_OPT(layout);
        assert_int_equal(net_call_once(c.net, 1, &q, &answer), rows[i].error);
        assert_true(c.net->now_us - begin_us < 100 * 1000);
    }
    net_free(c.net);
}

static void pages_that_wait_for_the_disk_are_limited_and_end_in_time(void **state)
{
    struct cluster c = cluster_start(1, BUDGET_BYTES);
    struct rpc_request q = request_of("k", true, 1);
    struct net_client *clients[HISTORY_READS_MAX];
    struct net_answer answer;

    (void)state;
    q.options.after = list(&c, q)->first.floor;
    net_hang_states(c.net, true); /* A block is read only after it was written. */
    put_many(&c, 20);
    for (uint32_t i = 0; i < HISTORY_READS_MAX; i++) {
        clients[i] = net_connect(c.net, 1);
        (void)net_ask(c.net, clients[i], &q);
    }
    net_run_ms(c.net, 100);
    assert_int_equal(net_call_once(c.net, 1, &q, &answer), KV_EBUSY);
    for (uint32_t i = 0; i < HISTORY_READS_MAX; i++) {
        assert_true(net_run_until(c.net, net_has_reply, clients[i], 1000));
    }
    (void)net_ask(c.net, clients[0], &q); /* The node stops with this one open. */
    net_run_ms(c.net, 100);
    net_free(c.net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_replica_lists_each_put_with_its_time_after_restarts),
        cmocka_unit_test(times_stay_right_although_group_time_misses_an_outage),
        cmocka_unit_test(a_follower_that_gets_entries_late_keeps_their_times),
        cmocka_unit_test(a_group_without_writes_stays_complete_after_a_restart),
        cmocka_unit_test(reports_the_time_of_the_last_forgotten_change),
        cmocka_unit_test(a_replay_after_an_outage_does_not_overstate_the_history),
        cmocka_unit_test(a_page_ends_within_a_revision_at_the_change_that_fills_it),
        cmocka_unit_test(refuses_at_once_what_another_node_must_answer),
        cmocka_unit_test(pages_that_wait_for_the_disk_are_limited_and_end_in_time),
    };
    int failed;

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    if (rpc_decoder_init(&decoder) != 0) {
        return 1;
    }
    failed = cmocka_run_group_tests_name("server/history_read", tests, NULL, NULL);
    rpc_decoder_close(&decoder);
    return failed;
}
