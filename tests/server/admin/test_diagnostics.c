/* tests/server/admin/test_diagnostics.c - the diagnostics report of a running node. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "server/admin/diagnostics.h"
#include "tests/lib/node_net.h"

struct fixture {
    struct net *net;
    struct arena arena;
    struct diag_report r; /* The last one. */
};

static int setup(void **state)
{
    static struct fixture f;

    f = (struct fixture){.net = net_ready(3, 4)};
    arena_init(&f.arena, 4096, 0);
    *state = &f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    net_free(f->net);
    arena_close(&f->arena);
    return 0;
}

static const struct diag *diag_of(struct fixture *f, uint32_t node)
{
    assert_int_equal(diag_own_report(f->net->nodes[node].node, true, &f->arena, &f->r),
                     0);
    return &diag_node_find(&f->r, node)->diag;
}

static void the_report_has_the_map_and_each_replica(void **state)
{
    struct fixture *f = *state;
    const struct diag *own = diag_of(f, 2);
    uint64_t slots = 0;

    assert_int_equal(f->r.nodes_count, 3);
    assert_int_equal(f->r.groups_count, 5);
    assert_int_equal(own->replicas_count, 5);
    for (uint32_t i = 0; i < 5; i++) {
        const struct diag_replica *replica = &own->replicas[i];

        slots += f->r.groups[i].slots;
        assert_int_equal(f->r.groups[i].wanted.count, i == 0 ? 0 : 3);
        assert_int_equal(replica->group, i);
        assert_int_equal(replica->leader, net_leader(f->net, i));
        assert_true(replica->applied > 0 && replica->applied == replica->last);
        assert_true(diag_ids_have(replica->voters, 3));
        assert_int_equal(replica->uncounted.count, 0);
        assert_false(replica->is_damaged || replica->is_rollback_suspected ||
                     replica->is_unaged);
    }
    assert_int_equal(slots, KV_SLOTS);
    assert_true(f->r.created_at_ms > 0);
}

static void reports_peer_contact_and_leader_age(void **state)
{
    struct fixture *f = *state;
    uint32_t leader, other;
    const struct diag *own;

    net_run_ms(f->net, 20000);
    leader = net_leader(f->net, 1);
    other = leader % 3 + 1;
    assert_true(diag_peer_find(diag_of(f, other), leader)->is_heard);
    assert_true(diag_replica_find(diag_of(f, other), 1)->leader_ms > 5000);

    net_isolate(f->net, leader, true);
    net_run_ms(f->net, 3000);
    own = diag_of(f, other);
    assert_false(diag_peer_find(own, leader)->is_heard);
    /* An idle main link carries one frame per second. */
    assert_in_range(diag_peer_find(own, leader)->silent_ms, 2900, 4000);
    assert_in_range(diag_replica_find(own, 1)->leader_ms, 1, 3000);
    assert_int_equal(diag_replica_find(diag_of(f, leader), 1)->leader, 0);
}

static void the_report_lists_a_slow_request(void **state)
{
    struct fixture *f = *state;
    const struct diag *own;

    f->net->disk_us = 20000;
    assert_int_equal(net_put(f->net, 1, "k", "v"), 0);
    net_run_ms(f->net, 1000);
    own = diag_of(f, 1);

    assert_int_equal(own->writes, 1);
    assert_int_equal(own->slow_count, 1);
    assert_string_equal(own->slow[0].method, "kv.put");
    assert_in_range(own->slow[0].ago_ms, 900, 1100);
}

static void without_memory_there_is_no_report(void **state)
{
    struct fixture *f = *state;
    int rc = KV_ENOMEM;

    for (size_t bytes = 128; rc == KV_ENOMEM; bytes += 64) {
        struct arena small;

        arena_init(&small, 64, bytes);
        rc = diag_own_report(f->net->nodes[1].node, true, &small, &f->r);
        if (rc == 0) {
            assert_true(bytes > 1024);
            assert_int_equal(f->r.groups[4].wanted.count, 3);
        }
        arena_close(&small);
    }
    assert_int_equal(rc, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

static const struct CMUnitTest tests[] = {
    TEST(the_report_has_the_map_and_each_replica),
    TEST(reports_peer_contact_and_leader_age),
    TEST(the_report_lists_a_slow_request),
    TEST(without_memory_there_is_no_report),
};

int main(void)
{
    return cmocka_run_group_tests_name("server/diagnostics", tests, NULL, NULL);
}
