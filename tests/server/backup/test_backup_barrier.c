/* tests/server/backup/test_backup_barrier.c - the backup barrier (cluster.moment) and
 * the write hold that it places on each group's leader. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "rpc/feature_level.h"
#include "rpc/token.h"
#include "server/backup/group_barrier.h"
#include "server/group/group_internal.h"
#include "server/request/subrequest.h"
#include "server/backup/backup_barrier.h"
#include "server/request/router.h"
#include "server/reshard/group_move.h"
#include "tests/lib/node_reshard_fixture.h"

enum {
    GROUPS = 3,
    SOON_MS = 40, /* Enough for anything that does not wait. */
    HOLD_MS = 600,
};

struct fixture {
    struct net *net;
    struct rpc_decoder decoder;
    char keys[GROUPS + 1][16]; /* One of each group. */
    const char *lost;          /* Sends with this text are dropped. */
};

/* A group's reply to moment.hold. */
struct word {
    bool is_said, yes;
    int error;
    uint64_t ticket;
};

static struct node *leader_of(struct fixture *f, group_id group)
{
    return f->net->nodes[net_leader(f->net, group)].node;
}

static struct group *group_of(struct fixture *f, group_id group)
{
    return node_group(leader_of(f, group), group);
}

static bool lose(struct net *net, uint32_t from, uint32_t to, struct kv_bytes frames)
{
    const struct fixture *f = net->lose_ctx;

    (void)from;
    (void)to;
    return f->lost != NULL &&
           memmem(frames.data, frames.len, f->lost, strlen(f->lost)) != NULL;
}

static int setup(void **state)
{
    struct fixture *f = *state = kv_mem_zalloc(sizeof *f);

    f->net = net_ready(3, GROUPS);
    f->net->lose = lose;
    f->net->lose_ctx = f;
    net_run_ms(f->net, 1000);
    for (int i = 0; i < 100; i++) {
        char key[sizeof f->keys[0]];

        (void)snprintf(key, sizeof key, "k%d", i);
        memcpy(f->keys[map_group_for_key(&leader_of(f, 1)->map, kv_bytes_str(key))],
               key, sizeof key);
    }
    return rpc_decoder_init(&f->decoder);
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    rpc_decoder_close(&f->decoder);
    net_free(f->net);
    kv_mem_free(f);
    return 0;
}

/* ---- asynchronous clients ---- */

static struct net_client *begin(struct fixture *f, uint32_t node, struct rpc_request *q)
{
    struct net_client *c = net_connect(f->net, node);

    (void)net_ask(f->net, c, q);
    net_run_ms(f->net, SOON_MS);
    return c;
}

static bool is_answered(const struct net_client *c)
{
    return c->in.len > c->at;
}

static struct rpc_reply answer(struct fixture *f, struct net_client *c,
                               enum rpc_method method)
{
    struct kv_bytes message;
    struct rpc_reply r;

    assert_true(net_take(c, &message));
    assert_int_equal(rpc_reply_decode(&f->decoder, message, method, &r), 0);
    return r;
}

static struct rpc_request request_of(struct fixture *f, enum rpc_method method,
                                     group_id group)
{
    struct rpc_request q;

    net_request_of(&q, method);
    q.key = kv_bytes_str(f->keys[group]);
    return q;
}

static struct net_client *put(struct fixture *f, group_id group)
{
    struct rpc_request q = request_of(f, RPC_KV_PUT, group);

    return begin(f, net_leader(f->net, group), &q);
}

static struct net_client *moment(struct fixture *f, uint32_t node, uint32_t hold_ms)
{
    struct rpc_request q;

    net_request_of(&q, RPC_CLUSTER_MOMENT);
    q.count = hold_ms;
    return begin(f, node, &q);
}

/* Group 1 coordinates; the other participant is a group that another node leads. */
static struct net_client *transfer(struct fixture *f, group_id *out_other)
{
    group_id other = *out_other =
        net_leader(f->net, 2) != net_leader(f->net, 1) ? 2 : 3;
    struct rpc_txn_op ops[] = {
        {.verb = RPC_TXN_INCR, .key = kv_bytes_str(f->keys[1]), .delta = -1},
        {.verb = RPC_TXN_INCR, .key = kv_bytes_str(f->keys[other]), .delta = 1}};
    struct net_client *c;
    struct rpc_request q;
    struct buf packed;

    assert_int_not_equal(net_leader(f->net, other), net_leader(f->net, 1));
    buf_init(&packed, 4096);
    rpc_txn_encode(&packed, &(struct rpc_txn){.ops = {ops}, .ops_count = {2}});
    net_request_of(&q, RPC_KV_TXN);
    q.txn_packed = buf_bytes(&packed);
    c = begin(f, net_leader(f->net, 1), &q);
    buf_close(&packed);
    return c;
}

/* ---- subrequests to one group ---- */

static void on_word(struct node *n, void *owner, const struct rpc_reply *reply)
{
    (void)n;
    *(struct word *)owner = (struct word){true, reply->found, reply->error, reply->rev};
}

static void round_ask(struct fixture *f, group_id group, enum moment_round round,
                      uint64_t ticket, struct word *out)
{
    struct node *n = leader_of(f, group);
    uint8_t body[MOMENT_ASK_BYTES] = {(uint8_t)round};
    struct rpc_request q;

    kv_put_u64le(body + 1, ticket);
    rpc_request_init(&q, RPC_MOMENT_HOLD, 0);
    q.value = kv_bytes(body, sizeof body);
    *out = (struct word){0};
    subrequest_group(n, group, &q, n->now_ms + HOLD_MS, on_word, out);
    (void)moment(f, n->config.id, 0); /* Refused, but runs the event loop. */
}

/* Returns 0 if the group refuses. */
static uint64_t hold(struct fixture *f, group_id group)
{
    struct word w;

    round_ask(f, group, MOMENT_HOLD, 0, &w);
    assert_true(w.is_said && w.error == 0);
    return w.yes ? w.ticket : 0;
}

static bool end(struct fixture *f, group_id group, uint64_t ticket)
{
    struct word w;

    round_ask(f, group, MOMENT_END, ticket, &w);
    assert_true(w.is_said && w.error == 0);
    return w.yes;
}

/* ---- one group ---- */

static void writes_wait_for_the_end_and_keep_their_order(void **state)
{
    struct fixture *f = *state;
    uint64_t ticket = hold(f, 1), rev;
    struct net_client *first = put(f, 1), *second = put(f, 1);

    assert_false(is_answered(first) || is_answered(second));
    assert_true(is_answered(put(f, 2)));
    assert_false(end(f, 1, ticket + 2));
    assert_false(is_answered(first));

    assert_true(end(f, 1, ticket));
    rev = answer(f, first, RPC_KV_PUT).rev;
    assert_true(rev > 0 && answer(f, second, RPC_KV_PUT).rev > rev);
}

static void locks_and_reads_do_not_wait(void **state)
{
    static const enum rpc_method methods[] = {RPC_LOCK_ACQUIRE, RPC_LOCK_KEEPALIVE,
                                              RPC_LOCK_RELEASE, RPC_KV_GET};
    struct fixture *f = *state;
    uint64_t ticket = hold(f, 1), token = 0;

    (void)put(f, 1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(methods); i++) {
        struct rpc_request q = request_of(f, methods[i], 1);
        struct rpc_reply r;

        q.token = token;
        r = answer(f, begin(f, 1, &q), q.method);
        assert_int_equal(r.error, 0);
        token = KV_MAX(token, r.lock_token);
    }
    assert_true(end(f, 1, ticket));
}

static void no_key_expires_during_a_hold(void **state)
{
    struct fixture *f = *state;
    struct rpc_request q = request_of(f, RPC_KV_PUT, 1);
    raft_index last;
    uint64_t ticket;

    q.options.ttl_ms = 200;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_ttl_ms);
    (void)begin(f, 1, &q);
    ticket = hold(f, 1);
    last = group_of(f, 1)->last.index;
    net_run_ms(f->net, 300);
    assert_int_equal(group_of(f, 1)->last.index, last);

    assert_true(end(f, 1, ticket));
    assert_true(group_of(f, 1)->last.index > last);
}

static void a_hold_times_out_and_blocks_new_holds_for_as_long(void **state)
{
    struct fixture *f = *state;
    uint64_t ticket = hold(f, 1);
    struct net_client *c = put(f, 1);

    assert_int_equal(hold(f, 1), 0);
    net_run_ms(f->net, HOLD_MS - 2 * SOON_MS);
    assert_int_equal(answer(f, c, RPC_KV_PUT).error, 0);
    assert_int_equal(hold(f, 1), 0);

    net_run_ms(f->net, HOLD_MS);
    assert_int_not_equal(hold(f, 1), 0);
    assert_false(end(f, 1, ticket));
}

static void a_write_that_waits_has_its_deadline_and_a_bound(void **state)
{
    struct fixture *f = *state;
    struct rpc_request q = request_of(f, RPC_KV_PUT, 1);
    uint64_t ticket = hold(f, 1);

    q.options.deadline_ms = SOON_MS / 2;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_deadline_ms);
    assert_int_equal(answer(f, begin(f, net_leader(f->net, 1), &q), q.method).error,
                     KV_ETIMEOUT);
    group_of(f, 1)->options.limits.queued_max = 1;
    assert_false(is_answered(put(f, 1)));
    assert_int_equal(answer(f, put(f, 1), q.method).error, KV_EBUSY);
    assert_true(end(f, 1, ticket));
}

static void a_hold_ends_with_the_leadership(void **state)
{
    struct fixture *f = *state;
    uint32_t leader = net_leader(f->net, 1);
    uint64_t ticket = hold(f, 1);
    struct net_client *c = put(f, 1);

    assert_int_equal(group_transfer(group_of(f, 1), leader % 3 + 1), 0);
    node_group_touch(f->net->nodes[leader].node, 1);
    (void)moment(f, leader, 0);
    net_run_ms(f->net, 2 * SOON_MS);
    assert_int_not_equal(net_leader(f->net, 1), leader);
    assert_int_equal(answer(f, c, RPC_KV_PUT).error, 0);
    assert_false(end(f, 1, ticket));
}

static void disks_hang(struct fixture *f, bool hang)
{
    for (uint32_t id = 1; id <= 3; id++) {
        net_hang(f->net, id, hang);
    }
}

static void a_hold_waits_for_what_is_in_the_log(void **state)
{
    struct fixture *f = *state;
    struct word w;

    disks_hang(f, true);
    (void)put(f, 1);
    round_ask(f, 1, MOMENT_HOLD, 0, &w);
    assert_true(group_barrier_holds(group_of(f, 1)));
    assert_false(w.is_said);

    disks_hang(f, false);
    net_run_ms(f->net, SOON_MS);
    assert_true(w.yes);
}

static void a_hold_waits_until_its_decisions_are_carried_out(void **state)
{
    struct fixture *f = *state;
    struct net_client *c;
    group_id other;
    struct word w;

    f->lost = "txn.end";
    c = transfer(f, &other);
    assert_int_not_equal(hold(f, other), 0); /* A prepared part does not matter. */
    round_ask(f, 1, MOMENT_HOLD, 0, &w);
    assert_int_equal(group_of(f, 1)->apply.decisions_count, 1);
    assert_false(w.is_said || is_answered(c));

    f->lost = NULL; /* The END is sent again, and passes the other group's hold. */
    router_link_lost(leader_of(f, 1), net_leader(f->net, other));
    (void)moment(f, net_leader(f->net, 1), 0);
    net_run_ms(f->net, SOON_MS);
    assert_true(group_barrier_holds(group_of(f, other)));
    assert_true(w.yes && is_answered(c));
}

static void nothing_is_decided_during_a_hold(void **state)
{
    struct fixture *f = *state;
    uint64_t ticket = hold(f, 1);
    group_id other;
    struct net_client *c = transfer(f, &other);

    assert_int_equal(group_of(f, other)->apply.locks.count, 1);
    assert_false(is_answered(c));
    assert_true(end(f, 1, ticket));
    assert_true(answer(f, c, RPC_KV_TXN).succeeded);
}

/* ---- all groups ---- */

static void a_barrier_covers_exactly_the_acknowledged_writes(void **state)
{
    struct fixture *f = *state;
    uint64_t before = answer(f, put(f, 2), RPC_KV_PUT).rev, rev;
    struct rpc_reply r = answer(f, moment(f, 1, HOLD_MS), RPC_CLUSTER_MOMENT);

    assert_true(r.found && token_is_valid(r.value, leader_of(f, 1)->identity.cluster));
    assert_int_equal(token_rev(r.value, 0), 0);
    assert_true(token_rev(r.value, 1) > 0 && token_rev(r.value, GROUPS) > 0);
    rev = token_rev(r.value, 2);
    assert_true(before <= rev && rev < answer(f, put(f, 2), RPC_KV_PUT).rev);
}

static void no_group_goes_on_before_all_are_read(void **state)
{
    struct fixture *f = *state;
    struct net_client *c, *writer;
    struct rpc_reply r;

    f->lost = "moment.hold\x91\xc4\x09\x02";
    c = moment(f, net_leader(f->net, 1), HOLD_MS);
    writer = put(f, 1);
    assert_false(is_answered(c) || is_answered(writer));

    net_run_ms(f->net, HOLD_MS);
    r = answer(f, c, RPC_CLUSTER_MOMENT);
    assert_true(r.error == 0 && !r.found && r.at.group > 1);
    assert_int_equal(answer(f, writer, RPC_KV_PUT).error, 0);
}

static void a_failed_barrier_releases_all_groups_at_once(void **state)
{
    struct fixture *f = *state;
    uint64_t ticket = hold(f, 2);
    struct rpc_reply r = answer(f, moment(f, 1, HOLD_MS), RPC_CLUSTER_MOMENT);

    assert_true(r.error == 0 && !r.found && r.at.group == 2);
    assert_true(is_answered(put(f, 1)));
    assert_true(end(f, 2, ticket));
}

static void a_group_that_does_not_answer_is_named_and_holds_nobody(void **state)
{
    struct fixture *f = *state;
    struct net_client *c;
    struct rpc_reply r;

    f->lost = "moment.hold";
    c = moment(f, net_leader(f->net, 1), HOLD_MS);
    assert_true(is_answered(put(f, 1)));
    net_run_ms(f->net, leader_of(f, 1)->config.request_deadline_ms);
    r = answer(f, c, RPC_CLUSTER_MOMENT);
    assert_int_equal(r.error, KV_ETIMEOUT);
    assert_memory_equal(r.error_detail.data, "group ", 6);
}

static void a_node_may_exit_during_a_barrier(void **state)
{
    struct fixture *f = *state;
    uint32_t node = net_leader(f->net, 1);

    f->lost = "moment.hold\x91\xc4\x09\x02";
    (void)moment(f, node, HOLD_MS);
    (void)put(f, 1);
    net_kill(f->net, node);
    net_run_ms(f->net, 2000);
    for (group_id group = 1; group <= GROUPS; group++) {
        assert_int_equal(answer(f, put(f, group), RPC_KV_PUT).error, 0);
    }
}

static void refuses_invalid_barrier_requests(void **state)
{
    struct fixture *f = *state;
    struct word w;

    assert_int_equal(answer(f, moment(f, 1, 0), RPC_CLUSTER_MOMENT).error,
                     KV_EBADREQUEST);
    assert_int_equal(
        answer(f, moment(f, 1, KV_MOMENT_HOLD_MS_MAX + 1), RPC_CLUSTER_MOMENT).error,
        KV_EBADREQUEST);
    round_ask(f, 1, MOMENT_END + 1, 0, &w);
    assert_int_equal(w.error, KV_EBADREQUEST);
    round_ask(f, NODE_META_GROUP, MOMENT_HOLD, 0, &w);
    assert_int_equal(w.error, KV_EBADREQUEST);
}

/* ---- resharding ---- */

static void a_hold_waits_for_the_pause_of_a_move(void **state)
{
    struct fixture *f = *state;
    struct word w;

    for (int i = 0; i < 2; i++) {
        struct group *g = group_of(f, 1);

        g->move_state->is_draining = i == 0;
        g->move_state->is_paused = i == 1;
        round_ask(f, 1, MOMENT_HOLD, 0, &w);
        assert_true(w.is_said && !w.yes);
    }
}

static struct rpc_reply moment_at(struct fixture *f, uint64_t layout)
{
    struct rpc_request q;

    net_request_of(&q, RPC_CLUSTER_MOMENT);
    q.count = HOLD_MS;
    q.options.layout = layout;
    q.options.has |= layout != 0 ? RPC_OPT_BIT(RPC_OPT_layout) : 0;
    return answer(f, begin(f, 1, &q), q.method);
}

static void a_barrier_needs_the_layout_of_the_map_and_the_groups(void **state)
{
    struct fixture *f = *state;
    struct map *map = &f->net->nodes[1].node->map;
    struct rpc_reply r;

    reshard_to(f->net, "1,3");
    assert_int_equal(moment_at(f, 0).error, KV_ECOMPACTED);
    assert_int_equal(moment_at(f, map->layout - 1).error, KV_ECOMPACTED);
    assert_int_equal(moment_at(f, map->layout + 1).error, KV_EBUSY);
    r = moment_at(f, map->layout);
    assert_true(r.error == 0 && r.found && r.at.version == 0);
    assert_true(token_rev(r.value, 1) > 0 && token_rev(r.value, 2) == 0);
    assert_int_equal(token_rev(r.value, 3), group_rev(group_of(f, 3)));

    net_run_ms(f->net, HOLD_MS);
    map->groups[1].version--; /* As if group 3 had a handoff that the map lacks. */
    r = moment_at(f, map->layout);
    assert_true(r.error == 0 && !r.found && r.at.group == 3);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(writes_wait_for_the_end_and_keep_their_order),
        TEST(locks_and_reads_do_not_wait),
        TEST(no_key_expires_during_a_hold),
        TEST(a_hold_times_out_and_blocks_new_holds_for_as_long),
        TEST(a_write_that_waits_has_its_deadline_and_a_bound),
        TEST(a_hold_ends_with_the_leadership),
        TEST(a_hold_waits_for_what_is_in_the_log),
        TEST(a_hold_waits_until_its_decisions_are_carried_out),
        TEST(nothing_is_decided_during_a_hold),
        TEST(a_barrier_covers_exactly_the_acknowledged_writes),
        TEST(no_group_goes_on_before_all_are_read),
        TEST(a_failed_barrier_releases_all_groups_at_once),
        TEST(a_group_that_does_not_answer_is_named_and_holds_nobody),
        TEST(a_node_may_exit_during_a_barrier),
        TEST(refuses_invalid_barrier_requests),
        TEST(a_hold_waits_for_the_pause_of_a_move),
        TEST(a_barrier_needs_the_layout_of_the_map_and_the_groups),
    };

    return cmocka_run_group_tests_name("server/backup_barrier", tests, NULL, NULL);
}
