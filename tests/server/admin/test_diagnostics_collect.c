/* tests/server/admin/test_diagnostics_collect.c - collecting and caching reports. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/admin/diagnostics_collect.h"
#include "server/request/router.h"
#include "tests/lib/node_net.h"

struct fixture {
    struct net *net;
    struct rpc_decoder decoder;
    struct arena arena;
    struct diag_report r; /* The last report. */
    uint64_t took_ms;     /* Its latency. */
};

static int setup(void **state)
{
    static struct fixture f;

    f = (struct fixture){.net = net_ready(3, 4)};
    assert_int_equal(rpc_decoder_init(&f.decoder), 0);
    arena_init(&f.arena, 4096, 0);
    *state = &f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    net_free(f->net);
    rpc_decoder_close(&f->decoder);
    arena_close(&f->arena);
    return 0;
}

static void ask_with(struct fixture *f, uint32_t node, struct rpc_options options)
{
    struct net_client *c = net_connect(f->net, node);
    uint64_t begin_us = f->net->now_us;
    struct rpc_request q;
    struct rpc_reply reply;

    rpc_request_init(&q, RPC_CLUSTER_FACTS, 0);
    q.options = options;
    assert_int_equal(net_call(f->net, c, &q, &f->decoder, &reply), 0);
    f->took_ms = (f->net->now_us - begin_us) / 1000;
    assert_int_equal(reply.error, 0);
    assert_int_equal(diag_decode(reply.value, &f->arena, &f->r), 0);
    net_disconnect(f->net, c);
}

static void ask(struct fixture *f, uint32_t node)
{
    ask_with(f, node, (struct rpc_options){0});
}

/* A letter for each node: Given, no More, or - */
static const char *answers(const struct diag_report *r)
{
    static char text[KV_NODES_MAX + 1];

    for (uint32_t i = 0; i < r->nodes_count; i++) {
        text[i] = "-MG"[r->nodes[i].answer];
    }
    text[r->nodes_count] = '\0';
    return text;
}

static uint32_t questions;

/* Counts the queries between nodes. */
static bool count_questions(struct net *net, uint32_t from, uint32_t to,
                            struct kv_bytes frames)
{
    (void)net, (void)from, (void)to;
    questions += memmem(frames.data, frames.len, "cluster.facts", 13) != NULL;
    return false;
}

static void listen_in(struct net *net)
{
    questions = 0;
    net->lose = count_questions;
}

/* ---- the method ---- */

static void each_node_reports_its_own_state(void **state)
{
    struct fixture *f = *state;
    struct router_stats router;

    f->net->nodes[3].wall_off_ms = -700;
    ask(f, 2);

    assert_string_equal(answers(&f->r), "GGG");
    assert_true(f->took_ms < 10);
    assert_int_equal(f->r.asked, 2);
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(f->r.nodes[i].diag.id, i + 1);
        assert_int_equal(f->r.nodes[i].client_port, NET_CLIENT_PORT + i + 1);
        assert_int_equal(f->r.nodes[i].diag.replicas_count, 5);
    }
    assert_in_range(f->r.nodes[0].clock_ms + 1, 0, 2);
    assert_in_range(f->r.nodes[2].clock_ms + 701, 0, 2);
    assert_null(f->net->nodes[2].node->diag_collect);
    router_stats_get(f->net->nodes[2].node->router, &router);
    assert_int_equal(router.forwards_stale, 0);
}

static void without_forward_nobody_is_asked(void **state)
{
    struct fixture *f = *state;

    listen_in(f->net);
    ask_with(f, 2, (struct rpc_options){.has = RPC_OPT_BIT(RPC_OPT_forward)});

    assert_string_equal(answers(&f->r), "-G-");
    assert_int_equal(f->r.groups_count, 5);
    assert_int_equal(questions, 0);
}

static void a_silent_node_is_waited_for_and_a_dead_one_is_not(void **state)
{
    struct fixture *f = *state;

    net_cut(f->net, 1, 3, true);
    ask(f, 1);
    assert_string_equal(answers(&f->r), "GG-");
    assert_in_range(f->took_ms, DIAG_COLLECT_ROUND_MS - 1, DIAG_COLLECT_ROUND_MS + 2);

    net_cut(f->net, 1, 3, false);
    net_kill(f->net, 3);
    net_run_ms(f->net, 100);
    ask(f, 1);
    assert_string_equal(answers(&f->r), "GG-");
    assert_true(f->took_ms < 10);
}

static void a_short_deadline_gets_what_is_there_and_cuts_no_round_short(void **state)
{
    struct fixture *f = *state;
    struct net_client *patient = net_connect(f->net, 1);
    struct kv_bytes message;
    struct rpc_request q;

    net_cut(f->net, 1, 3, true);
    listen_in(f->net);
    rpc_request_init(&q, RPC_CLUSTER_FACTS, 0);
    (void)net_ask(f->net, patient, &q);
    ask_with(f, 1,
             (struct rpc_options){.has = RPC_OPT_BIT(RPC_OPT_deadline_ms),
                                  .deadline_ms = 40});

    assert_string_equal(answers(&f->r), "GG-");
    assert_in_range(f->took_ms, 20, 39);
    assert_false(net_take(patient, &message));
    net_run_ms(f->net, DIAG_COLLECT_ROUND_MS);
    assert_true(net_take(patient, &message));
    assert_in_range(questions, 1, 2); /* One round for both. */
}

static void too_many_at_once_are_refused_and_the_rest_end_with_the_node(void **state)
{
    struct fixture *f = *state;
    struct net_answer a;
    struct rpc_request q;

    net_cut(f->net, 1, 3, true);
    rpc_request_init(&q, RPC_CLUSTER_FACTS, 0);
    for (uint32_t i = 0; i < 4; i++) {
        struct net_client *c = net_connect(f->net, 1);

        for (uint32_t k = 0; k < DIAG_COLLECT_WAITING_MAX / 4; k++) {
            (void)net_ask(f->net, c, &q);
        }
    }
    assert_int_equal(net_call_once(f->net, 1, &q, &a), KV_EBUSY);
    net_kill(f->net, 1);
}

static void before_bootstrap_a_node_reports_its_own_state(void **state)
{
    struct net_options o = {.nodes = 3, .groups = 2, .replicas = 3};
    struct fixture *f = *state;

    net_free(f->net);
    f->net = net_new(&o);
    assert_int_equal(net_start(f->net, 2), 0);
    ask(f, 2);

    assert_string_equal(answers(&f->r), "-G-");
    assert_int_equal(f->r.nodes[1].id, 2);
    assert_int_equal(f->r.epoch, 0);
}

/* ---- the newest report ---- */

static const struct diag_report *newest_report(struct net *net,
                                               enum diag_collect_consumer who,
                                               uint64_t *out_age_ms)
{
    return diag_collect_newest(net->nodes[1].node, who, out_age_ms);
}

static void a_polling_page_gets_a_new_report_each_second(void **state)
{
    struct fixture *f = *state;
    uint64_t age_ms;

    listen_in(f->net);
    net_run_ms(f->net, 3000);
    assert_int_equal(questions, 0);

    assert_null(newest_report(f->net, DIAG_COLLECT_PAGE, &age_ms));
    for (uint32_t i = 0; i < 20; i++) {
        net_run_ms(f->net, 490);
        assert_string_equal(answers(newest_report(f->net, DIAG_COLLECT_PAGE, &age_ms)),
                            "GGG");
        assert_true(age_ms <= 1000);
    }
    assert_int_equal(questions, 2 * 10);

    net_run_ms(f->net, 6000);
    assert_null(f->net->nodes[1].node->diag_collect);
    questions = 0;
    net_run_ms(f->net, 3000);
    assert_int_equal(questions, 0);
}

static void metrics_refresh_the_report_every_15_seconds(void **state)
{
    struct fixture *f = *state;
    uint64_t age_ms;

    listen_in(f->net);
    assert_null(newest_report(f->net, DIAG_COLLECT_METRICS, &age_ms));
    net_run_ms(f->net, 40000);

    assert_string_equal(answers(newest_report(f->net, DIAG_COLLECT_METRICS, &age_ms)),
                        "GGG");
    assert_in_range(age_ms, 9800, 10000);
    assert_int_equal(questions, 2 * 3);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

static const struct CMUnitTest tests[] = {
    TEST(each_node_reports_its_own_state),
    TEST(without_forward_nobody_is_asked),
    TEST(a_silent_node_is_waited_for_and_a_dead_one_is_not),
    TEST(a_short_deadline_gets_what_is_there_and_cuts_no_round_short),
    TEST(too_many_at_once_are_refused_and_the_rest_end_with_the_node),
    TEST(before_bootstrap_a_node_reports_its_own_state),
    TEST(a_polling_page_gets_a_new_report_each_second),
    TEST(metrics_refresh_the_report_every_15_seconds),
};

int main(void)
{
    return cmocka_run_group_tests_name("server/gather", tests, NULL, NULL);
}
