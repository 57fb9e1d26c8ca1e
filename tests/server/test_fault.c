/* tests/server/test_fault.c - allocation and disk failures at every point where a node
 * can encounter them.
 * Tier: ci */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/err.h"
#include "server/node_parts.h"
#include "server/watch/watch.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/mem_store_parts.h"
#include "tests/lib/node_net.h"
#include "tests/lib/fault_sample.h"

static struct net *net;
static uint32_t taken;   /* Allocations by nodes since fail_next(). */
static uint32_t fail_at; /* The allocation that fails; 0: none. */

static bool malloc_fails(void)
{
    return net != NULL && net->in_node && ++taken == fail_at;
}

static void fail_next(uint32_t nth)
{
    taken = 0;
    fail_at = nth;
}

static bool has_failed(void)
{
    return fail_at != 0 && taken >= fail_at;
}

static struct net *make(void)
{
    struct net_options o = {.nodes = 1, .groups = 2, .replicas = 1};

    return net_new(&o);
}

/* Fails each allocation in turn until a start succeeds. Returns their number. */
static uint32_t start(void)
{
    uint32_t nth = 0;

    do {
        fail_next(++nth);
        if (net_start(net, 1) == 0) {
            assert_false(has_failed());
        } else {
            assert_true(has_failed());
            assert_non_null(strstr(net->nodes[1].error_text, "out of memory"));
        }
    } while (!net->nodes[1].up);
    fail_next(0);
    return nth;
}

static void a_start_without_memory_says_so_and_can_be_repeated(void **state)
{
    char value[64];
    bool found;

    (void)state;
    net = make();
    assert_true(start() > 20);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    net_run_ms(net, 2000);
    net_kill(net, 1);
    assert_true(start() > 40); /* With groups. */
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    assert_int_equal(net_get(net, 1, "a", &found, value), 0);
    assert_string_equal(value, "1");
    net_free(net);
    net = NULL;
}

/* Restarts the nodes that halted for lack of memory. */
static uint32_t restart_all(void)
{
    uint32_t count = 0;

    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        if (!net->nodes[id].up) {
            assert_int_equal(net->nodes[id].halt_code, KV_ENOMEM);
            assert_int_equal(net_start(net, id), 0);
            count++;
        }
    }
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    return count;
}

/* After a failure the node either retries or halts and is restarted. */
static void a_cluster_is_formed_without_memory_at_any_place(void **state)
{
    bool failed = true;

    (void)state;
    for (uint32_t nth = 1; failed; nth++) {
        net = make();
        for (group_id g = 0; g <= 2; g++) {
            (void)mem_store_group(net->nodes[1].store, g); /* It cannot fail there. */
        }
        assert_int_equal(net_start(net, 1), 0);
        fail_next(nth);
        while (!has_failed() && !net_is_ready(net, NULL)) {
            net_run_ms(net, 10);
        }
        failed = has_failed();
        fail_next(0);
        (void)restart_all();
        assert_int_equal(net_put(net, 1, "a", "1"), 0);
        net_free(net);
        net = NULL;
    }
}

/* Is this reply acceptable after an allocation failure? */
static bool is_fair(const struct rpc_request *q, const struct net_answer *a)
{
    return a->error == 0 || a->error == KV_EBUSY || a->error == KV_ECLOSED ||
           a->error == net_error_of(q->method) ||
           /* A node that lacked memory is down for a while. */
           (a->error == KV_EBADREQUEST && rpc_method_changes_map(q->method)) ||
           (a->error == KV_EUNKNOWN && rpc_method_is_write(q->method));
}

/* The failure hits the node that receives the request or any other node involved. */
static void each_method_survives_each_allocation_failure(void **state)
{
    uint32_t failures = 0;
    bool failed;

    (void)state;
    net = net_ready(3, 2);
    for (int method = RPC_UNKNOWN + 1; method < RPC_METHODS_COUNT; method++) {
        uint32_t nth = 0;

        do {
            struct net_answer a;
            struct rpc_request q;

            net_request_of(&q, (enum rpc_method)method);
            q.w = 0; /* The majority. */
            fail_next(++nth);
            (void)net_call_once(net, 1 + nth % 3, &q, &a);
            failed = has_failed();
            failures += failed;
            fail_next(0);
            if (!is_fair(&q, &a)) {
                fail_msg("%s: %s", rpc_method_name((enum rpc_method)method), a.text);
            }
            (void)restart_all();
        } while (failed);
    }
    assert_true(failures > 40);
    net_free(net);
    net = NULL;
}

static void a_watch_whose_reply_lacked_memory_is_not_open(void **state)
{
    struct rpc_decoder decoder;
    uint32_t refusals = 0;
    bool failed = true;

    (void)state;
    assert_int_equal(rpc_decoder_init(&decoder), 0);
    for (uint32_t nth = 1; failed; nth++) {
        struct watches_stats stats;
        struct net_client *c;
        struct rpc_request q;
        struct rpc_reply reply;
        int rc;

        net = net_ready(1, 1);
        c = net_connect(net, 1);
        net_run_ms(net, 10);
        net_request_of(&q, RPC_KV_WATCH);
        fail_next(nth);
        rc = net_call(net, c, &q, &decoder, &reply);
        failed = has_failed();
        fail_next(0);
        if (rc == 0) {
            watches_stats_get(net->nodes[1].node->watches, &stats);
            assert_int_equal(stats.open, reply.error == 0);
            refusals += reply.error != 0;
        }
        net_free(net);
        net = NULL;
    }
    assert_true(refusals > 0);
    rpc_decoder_close(&decoder);
}

/* Requests of any kind, without the buffers that earlier requests leave behind. */
static void first_requests_survive_each_allocation_failure(void **state)
{
    bool failed = true;

    (void)state;
    for (uint32_t nth = 1; failed; nth++) {
        if (!fault_sample_has(nth)) {
            continue;
        }
        net = net_ready(3, 2);
        fail_next(nth);
        for (int method = RPC_UNKNOWN + 1; method < RPC_METHODS_COUNT; method++) {
            struct net_answer a;
            struct rpc_request q;

            net_request_of(&q, (enum rpc_method)method);
            q.w = 0;
            (void)net_call_once(net, 1 + (nth + (uint32_t)method) % 3, &q, &a);
            if (!is_fair(&q, &a)) {
                fail_msg("%s: %s", rpc_method_name((enum rpc_method)method), a.text);
            }
            (void)restart_all();
        }
        failed = has_failed();
        fail_next(0);
        net_free(net);
        net = NULL;
    }
}

/* ---- disks ---- */

/* Checks that the halt message names the disk job and its error. */
static void start_again(uint32_t id)
{
    assert_int_equal(net->nodes[id].halt_code, KV_EIO);
    assert_non_null(strstr(net->nodes[id].halt_text, kv_err_text(KV_EIO)));
    assert_int_equal(net_start(net, id), 0);
}

/* A fault that occurs once, at the nth disk call from now. */
enum disk_fault {
    MISREAD, /* An intact row or entry reads as damaged. */
    FULL,
    BROKEN,    /* The write fails and is lost. */
    AMBIGUOUS, /* The write fails but takes effect. */
    DISK_FAULTS,
};

static void disk_fail(struct mem_store *m, enum disk_fault fault, uint32_t nth)
{
    if (fault == MISREAD) {
        mem_store_misread(m, nth);
    } else {
        mem_store_fail(m, nth, fault == FULL ? KV_ENOSPACE : KV_EIO,
                       fault == AMBIGUOUS);
    }
}

/* A failure before bootstrap only delays it. */
static void a_cluster_is_formed_whatever_write_fails(void **state)
{
    uint32_t halts = 0;

    (void)state;
    for (int fault = FULL; fault < DISK_FAULTS; fault++) {
        for (uint32_t nth = 1; nth <= 12; nth++) {
            struct net_options o = {.nodes = 3, .groups = 1, .replicas = 3};
            uint32_t id = 1 + nth % 3;

            net = net_new(&o);
            disk_fail(net->nodes[id].store, (enum disk_fault)fault, nth);
            net_start_all(net);
            for (int i = 0; i < 40; i++) {
                net_run_ms(net, 100);
                if (!net->nodes[id].up) {
                    start_again(id);
                    halts++;
                }
            }
            assert_int_equal(mem_store_faults_met(net->nodes[id].store), 1);
            assert_true(net_run_until(net, net_is_ready, NULL, 20000));
            assert_int_equal(net_put(net, id, "a", "1"), 0);
            net_free(net);
            net = NULL;
        }
    }
    assert_true(halts > 12);
}

/* A node whose disk fails may halt and is restarted. No acknowledged write is lost, and
 * all replicas converge. */
static void disks_may_fail_at_any_call(void **state)
{
    (void)state;
    for (int fault = 0; fault < DISK_FAULTS; fault++) {
        net = net_ready(3, 1);
        for (uint32_t round = 0; round < 60; round++) {
            uint32_t id = 1 + round % 3;
            struct mem_store *m = net->nodes[id].store;
            char key[16], text[16], value[64];
            struct rpc_request q;
            struct net_answer a;
            bool found;

            snprintf(key, sizeof key, "k%u", round % 5);
            snprintf(text, sizeof text, "%u", round);
            if (round % 4 == 0) {
                net_run_ms(net, 2000); /* The rows are on the disk only. */
            }
            disk_fail(m, (enum disk_fault)fault, 1 + round / 3 % 5);
            for (int method = RPC_UNKNOWN + 1; method < RPC_METHODS_COUNT; method++) {
                net_request_of(&q, (enum rpc_method)method);
                q.w = q.count = 0;
                if (method % 8 == (int)(round % 8)) {
                    (void)net_call_once(net, id, &q, &a);
                }
            }
            (void)net_put(net, id, key, text);
            net_run_ms(net, 100);
            disk_fail(m, (enum disk_fault)fault, 0);
            net_run_ms(net, 1500); /* Until it is tried again. */
            for (uint32_t i = 1; i <= 3; i++) {
                if (!net->nodes[i].up) {
                    start_again(i);
                }
            }
            assert_true(net_run_until(net, net_is_ready, NULL, 20000));
            assert_int_equal(net_put(net, id, key, text), 0);
            for (uint32_t i = 1; i <= 3; i++) {
                assert_int_equal(net_get(net, i, key, &found, value), 0);
                assert_string_equal(value, text);
            }
        }
        for (uint32_t i = 1; i <= 3; i++) {
            assert_true(mem_store_faults_met(net->nodes[i].store) > 3);
        }
        net_free(net);
        net = NULL;
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_start_without_memory_says_so_and_can_be_repeated),
        cmocka_unit_test(a_cluster_is_formed_without_memory_at_any_place),
        cmocka_unit_test(each_method_survives_each_allocation_failure),
        cmocka_unit_test(a_watch_whose_reply_lacked_memory_is_not_open),
        cmocka_unit_test(first_requests_survive_each_allocation_failure),
        cmocka_unit_test(a_cluster_is_formed_whatever_write_fails),
        cmocka_unit_test(disks_may_fail_at_any_call),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/fault", tests, NULL, NULL);
}
