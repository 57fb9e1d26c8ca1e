/* tests/server/request/test_subrequest.c - internal requests to one group, wherever its
 * leader is. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "server/node_parts.h"
#include "server/request/subrequest.h"
#include "tests/lib/node_net.h"

enum {
    GROUPS = 2,
    PATIENCE_MS = 500,
};

/* The outcome of a subrequest. */
struct heard {
    uint32_t times;
    int error;
    uint32_t group, items;
    uint64_t deleted;
};

static void on_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct heard *h = owner;

    assert_int_equal(n->magic, NODE_MAGIC);
    h->times++;
    h->error = reply->error;
    h->group = reply->at.group;
    h->items = reply->items.count;
    h->deleted = reply->deleted_count;
}

static void ask(struct net *net, uint32_t node, group_id group, enum rpc_method method,
                struct heard *out)
{
    struct node *n = net->nodes[node].node;
    struct rpc_request q;

    *out = (struct heard){0};
    rpc_request_init(&q, method, 0);
    subrequest_group(n, group, &q, n->now_ms + PATIENCE_MS, on_done, out);
}

static void fill(struct net *net)
{
    for (char key[] = "a"; key[0] <= 'z'; key[0]++) {
        assert_int_equal(net_put(net, 1, key, "v"), 0);
    }
}

static void a_group_answers_for_itself_at_any_node(void **state)
{
    struct net *net = net_ready(3, GROUPS);
    struct heard h;

    (void)state;
    fill(net);
    for (uint32_t node = 1; node <= 3; node++) {
        uint32_t items = 0;

        for (group_id group = 1; group <= GROUPS; group++) {
            ask(net, node, group, RPC_KV_RANGE, &h);
            net_run_ms(net, 100);
            assert_int_equal(h.times, 1);
            assert_int_equal(h.error, 0);
            assert_int_equal(h.group, group);
            assert_in_range(h.items, 1, 25);
            items += h.items;
        }
        assert_int_equal(items, 26);
    }
    net_free(net);
}

static void a_write_is_done_in_that_group_only(void **state)
{
    struct net *net = net_ready(3, GROUPS);
    struct heard h;
    uint64_t deleted;

    (void)state;
    fill(net);
    ask(net, net_leader(net, 1) % 3 + 1, 1, RPC_KV_DELRANGE, &h);
    net_run_ms(net, 100);
    assert_int_equal(h.error, 0);
    deleted = h.deleted;
    assert_in_range(deleted, 1, 25);
    ask(net, 1, 2, RPC_KV_RANGE, &h);
    net_run_ms(net, 100);
    assert_int_equal(h.items, 26 - deleted);
    net_free(net);
}

static void fails_at_once_for_an_unknown_group_or_a_full_pool(void **state)
{
    struct net *net = net_ready(3, GROUPS);
    struct heard lost, first, second;

    (void)state;
    ask(net, 1, GROUPS + 1, RPC_KV_RANGE, &lost);
    assert_int_equal(lost.times, 1);
    assert_int_equal(lost.error, KV_ENOLEADER);
    net_kill(net, 1);
    net->nodes[1].config.requests_max = 1;
    net_start(net, 1);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    ask(net, 1, 1, RPC_KV_RANGE, &first);
    ask(net, 1, 1, RPC_KV_RANGE, &second);
    assert_int_equal(second.times, 1);
    assert_int_equal(second.error, KV_EBUSY);
    net_run_ms(net, 100);
    assert_int_equal(first.times, 1);
    assert_int_equal(first.error, 0);
    net_free(net);
}

static void silence_ends_at_the_deadline(void **state)
{
    struct net *net = net_ready(3, GROUPS);
    struct heard h;

    (void)state;
    net_kill(net, 2);
    net_kill(net, 3);
    net_run_ms(net, 5000); /* Nobody leads any more. */
    ask(net, 1, 1, RPC_KV_RANGE, &h);
    net_run_ms(net, PATIENCE_MS - 50);
    assert_int_equal(h.times, 0);
    net_run_ms(net, 100);
    assert_int_equal(h.times, 1);
    assert_int_equal(h.error, KV_ENOLEADER);
    net_free(net);
}

static void write_three_times(struct node *n, void *owner,
                              const struct rpc_reply *reply)
{
    struct heard *h = owner;
    struct rpc_request q;

    if (reply != NULL) {
        on_done(n, owner, reply);
    }
    if (h->times < 3) {
        rpc_request_init(&q, RPC_KV_DELRANGE, 0);
        subrequest_group(n, 1, &q, n->now_ms + 30, write_three_times, h);
    }
}

/* As a long wait for a lock does, with one request after another. */
static void a_request_sent_from_a_timeout_has_its_own_deadline(void **state)
{
    struct net *net = net_ready(3, GROUPS);
    uint32_t leader = net_leader(net, 1);
    struct heard h = {0};

    (void)state;
    net_isolate(net, leader, true);
    write_three_times(net->nodes[leader].node, &h, NULL);
    net_run_ms(net, 130);
    assert_int_equal(h.times, 3);
    assert_int_equal(h.error, KV_EUNKNOWN);
    net_free(net);
}

static void a_node_that_ends_tells_whoever_still_waits(void **state)
{
    struct net *net = net_ready(3, GROUPS);
    uint32_t node = net_leader(net, 1) % 3 + 1;
    struct heard read, write;

    (void)state;
    ask(net, node, 1, RPC_KV_RANGE, &read);
    ask(net, node, 1, RPC_KV_DELRANGE, &write);
    node_turn_end(net->nodes[node].node);
    net_kill(net, node);
    assert_int_equal(read.times, 1);
    assert_int_equal(read.error, KV_ENOLEADER);
    assert_int_equal(write.times, 1);
    assert_int_equal(write.error, KV_EUNKNOWN);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_group_answers_for_itself_at_any_node),
        cmocka_unit_test(a_write_is_done_in_that_group_only),
        cmocka_unit_test(fails_at_once_for_an_unknown_group_or_a_full_pool),
        cmocka_unit_test(silence_ends_at_the_deadline),
        cmocka_unit_test(a_request_sent_from_a_timeout_has_its_own_deadline),
        cmocka_unit_test(a_node_that_ends_tells_whoever_still_waits),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/subrequest", tests, NULL, NULL);
}
