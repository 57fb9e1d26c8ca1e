/* tests/server/lock/test_group_lock.c - leases, waiting and fences through whole
 * nodes. */
#include "tests/lib/node_lock_fixture.h"

/* Starts an acquire on a connection of its own. */
static struct net_client *acquire_begin(struct fixture *f, uint32_t node,
                                        const char *owner, uint32_t wait_ms)
{
    struct net_client *c = net_connect(f->net, node);
    struct rpc_request q = acquire_of("l", owner, wait_ms);

    assert_non_null(c);
    (void)net_ask(f->net, c, &q);
    net_run_ms(f->net, 100);
    return c;
}

/* True when its answer is there: in f->reply. */
static bool acquire_end(struct fixture *f, struct net_client *c)
{
    struct kv_bytes message;

    if (!net_take(c, &message)) {
        return false;
    }
    assert_int_equal(
        rpc_reply_decode(&f->decoder, message, RPC_LOCK_ACQUIRE, &f->reply), 0);
    return true;
}

static void a_release_answers_the_first_who_waits_and_nobody_else(void **state)
{
    struct fixture *f = *state;
    uint64_t token = acquire(f, "l", "a");
    struct net_client *b = acquire_begin(f, 2, "b", 3500);
    struct net_client *c = acquire_begin(f, 3, "c", 3500);

    assert_true(token > 0);
    assert_int_equal(acquire(f, "l", "d"), 0); /* Does not wait. */
    assert_false(acquire_end(f, b));
    assert_true(release(f, "l", token));
    net_run_ms(f->net, 100);
    assert_false(acquire_end(f, c));
    assert_true(acquire_end(f, b));
    assert_int_equal(f->reply.error, 0);
    assert_true(f->reply.acquired);
    assert_true(f->reply.lock_token > token);
    assert_false(release(f, "l", token));
    info(f, "l");
    assert_int_equal(f->reply.holders.count, 1);
    assert_int_equal(f->reply.waiting, 1);
}

static void who_waits_in_vain_hears_it_in_time_and_leaves_the_queue(void **state)
{
    struct fixture *f = *state;
    struct net_client *b;

    assert_true(acquire(f, "l", "a") > 0);
    b = acquire_begin(f, 2, "b", 300);
    net_run_ms(f->net, 150);
    assert_false(acquire_end(f, b));
    net_run_ms(f->net, 150);
    assert_true(acquire_end(f, b));
    assert_int_equal(f->reply.error, 0);
    assert_false(f->reply.acquired);
    info(f, "l");
    assert_int_equal(f->reply.waiting, 0);
}

static void release_of(struct fixture *f, const char *owner)
{
    struct rpc_request q = request_of(RPC_LOCK_RELEASE, "l");

    q.options.owner = kv_bytes_str(owner);
    q.options.has |= RPC_OPT_BIT(RPC_OPT_owner);
    assert_int_equal(call(f, &q), 0);
    assert_true(f->reply.released);
}

static void who_gives_its_place_back_waits_no_more(void **state)
{
    struct fixture *f = *state;
    uint64_t token = acquire(f, "l", "a");
    struct net_client *b = acquire_begin(f, 2, "b", 3500);

    release_of(f, "b");
    net_run_ms(f->net, 100);
    assert_true(acquire_end(f, b));
    assert_int_equal(f->reply.error, 0);
    assert_false(f->reply.acquired);
    assert_int_equal(f->reply.place, 0);
    info(f, "l");
    assert_int_equal(f->reply.waiting, 0);
    assert_true(release(f, "l", token));
    info(f, "l");
    assert_int_equal(f->reply.holders.count, 0);
}

static void a_place_outlives_a_deadline_that_comes_before_the_wait_ends(void **state)
{
    struct fixture *f = *state;
    uint64_t token = acquire(f, "l", "a");
    struct net_client *b = acquire_begin(f, 2, "b", 60000);

    for (int i = 0; i < 8; i++) {
        net_run_ms(f->net, 500);
        assert_int_equal(keepalive(f, "l", token), 0);
    }
    assert_true(acquire_end(f, b));
    assert_int_equal(f->reply.error, 0);
    assert_false(f->reply.acquired);
    assert_int_equal(f->reply.place, 1);
    b = acquire_begin(f, 3, "b", 60000);
    assert_true(release(f, "l", token));
    net_run_ms(f->net, 100);
    assert_true(acquire_end(f, b));
    assert_true(f->reply.acquired);
}

static void a_lease_that_nobody_keeps_alive_ends_and_the_next_one_holds(void **state)
{
    struct fixture *f = *state;
    uint64_t token = acquire(f, "l", "a");
    struct net_client *b = acquire_begin(f, 2, "b", 3500);

    net_run_ms(f->net, TTL_MS - 300);
    assert_false(acquire_end(f, b));
    net_run_ms(f->net, 500);
    assert_true(acquire_end(f, b));
    assert_true(f->reply.acquired);
    assert_true(f->reply.lock_token > token);
    assert_int_equal(keepalive(f, "l", token), KV_EFENCED);
}

static void a_keepalive_gives_the_full_time_again(void **state)
{
    struct fixture *f = *state;
    uint64_t token = acquire(f, "l", "a");

    for (int i = 0; i < 10; i++) {
        net_run_ms(f->net, TTL_MS - 200);
        assert_int_equal(keepalive(f, "l", token), 0);
        assert_int_equal(f->reply.ttl_ms, TTL_MS);
    }
    net_run_ms(f->net, TTL_MS + 300);
    assert_int_equal(keepalive(f, "l", token), KV_EFENCED);
}

/* The machine stood still; the keepalives sent meanwhile come a little later. */
static void no_lease_ends_while_keepalives_may_wait_behind_a_late_loop(void **state)
{
    struct fixture *f = *state;
    uint64_t tokens[10];
    char name[16];

    for (int i = 0; i < 10; i++) {
        (void)snprintf(name, sizeof name, "l%d", i);
        tokens[i] = acquire(f, name, "a");
    }
    net_run_ms(f->net, TTL_MS / 2);
    f->net->now_us += UINT64_C(3000) * TTL_MS;
    net_run_ms(f->net, 100);
    for (int i = 0; i < 10; i++) {
        (void)snprintf(name, sizeof name, "l%d", i);
        assert_int_equal(keepalive(f, name, tokens[i]), 0);
    }
    net_run_ms(f->net, 3 * TTL_MS);
    assert_int_equal(keepalive(f, "l0", tokens[0]), KV_EFENCED);
}

/* With a slow disk, time passes between a lease's end and the entry that says so. */
static void what_a_keepalive_was_promised_is_kept(void **state)
{
    struct fixture *f = *state;
    uint32_t lost = 0;
    char name[16];

    f->net->disk_us = 20000;
    for (uint32_t i = 0; i < 40; i++) {
        uint64_t token;
        int rc;

        (void)snprintf(name, sizeof name, "l%u", i);
        token = acquire(f, name, "a");
        net_run_ms(f->net, TTL_MS - 60 + 2 * i);
        rc = keepalive(f, name, token);
        if (rc == 0) {
            net_run_ms(f->net, TTL_MS / 2);
            assert_int_equal(keepalive(f, name, token), 0);
        } else {
            assert_int_equal(rc, KV_EFENCED);
            lost++;
        }
    }
    assert_in_range(lost, 1, 39); /* The times were such that both happened. */
}

static void a_new_leader_gives_each_lease_its_full_time(void **state)
{
    struct fixture *f = *state;
    uint32_t group = group_of(f, "l");
    uint32_t leader = net_leader(f->net, group);
    uint64_t token = acquire(f, "l", "a");

    net_run_ms(f->net, TTL_MS - 100);
    net_kill(f->net, leader);
    net_run_ms(f->net, 100);
    if (leader == 1) {
        f->client = net_connect(f->net, 2);
    }
    while (net_leader(f->net, group) == 0) {
        net_run_ms(f->net, 10);
    }
    /* The old one would have let it end by now. */
    net_run_ms(f->net, TTL_MS - 300);
    assert_int_equal(keepalive(f, "l", token), 0);
    net_run_ms(f->net, TTL_MS + 300);
    assert_int_equal(keepalive(f, "l", token), KV_EFENCED);
}

/* Whatever a new leader reads of the locks in one step. */
static void a_new_leader_ends_all_leases_that_nobody_keeps_alive(void **state)
{
    enum {
        LOCKS = 5
    };
    struct fixture *f = *state;
    char name[16];

    for (uint32_t step = 0; step <= 3; step++) {
        uint32_t group = group_of(f, "{l}0");
        uint32_t leader = net_leader(f->net, group);

        step_size_set(step);
        f->client = net_connect(f->net, leader % 3 + 1);
        for (int i = 0; i < LOCKS; i++) {
            snprintf(name, sizeof name, "{l}%d", i);
            assert_true(acquire(f, name, "dead") != 0);
        }
        net_kill(f->net, leader);
        while (net_leader(f->net, group) == 0) {
            net_run_ms(f->net, 10);
        }
        net_run_ms(f->net, 2 * TTL_MS);
        for (int i = 0; i < LOCKS; i++) {
            uint64_t token;

            snprintf(name, sizeof name, "{l}%d", i);
            token = acquire(f, name, "next");
            assert_true(token != 0);
            assert_true(release(f, name, token));
        }
        assert_int_equal(net_start(f->net, leader), 0);
        assert_true(net_run_until(f->net, net_is_ready, NULL, 20000));
    }
    step_size_set(0);
}

static void who_waits_is_led_to_the_next_leader(void **state)
{
    struct fixture *f = *state;
    uint32_t leader = net_leader(f->net, group_of(f, "l"));
    uint32_t other = leader == 1 ? 2 : 1;
    uint64_t token;
    struct net_client *b;

    f->client = net_connect(f->net, other);
    token = acquire(f, "l", "a");
    b = acquire_begin(f, other, "b", 3900);
    net_isolate(f->net, leader, true);
    net_run_ms(f->net, 1500);
    net_isolate(f->net, leader, false);
    net_run_ms(f->net, 500);
    (void)release(f, "l", token);
    net_run_ms(f->net, 1500);
    assert_true(acquire_end(f, b));
    assert_int_equal(f->reply.error, 0);
    assert_true(f->reply.acquired);
}

static void an_older_token_is_refused_once_a_newer_one_was_seen(void **state)
{
    struct fixture *f = *state;
    uint64_t old = acquire(f, "l", "a");
    uint64_t new;
    char key[16];

    key_near(f, "l", false, key);
    assert_int_equal(fenced_put(f, key, "l", old), 0);
    assert_int_equal(fenced_get(f, key, "l", old), 0);
    assert_true(release(f, "l", old));
    new = acquire(f, "l", "b");
    assert_int_equal(fenced_put(f, key, "l", old), 0); /* The group knows no newer. */
    assert_int_equal(fenced_get(f, key, "l", new), 0); /* A read does. */
    assert_int_equal(fenced_put(f, key, "l", old), KV_EFENCED);
    assert_int_equal(fenced_get(f, key, "l", old), KV_EFENCED);
    assert_int_equal(fenced_put(f, key, "l", new), 0);
    old = acquire(f, "other", "ann");
    assert_int_equal(fenced_put(f, key, "other", old), 0); /* Another lock. */
}

/* Two requests in one piece, so that one node takes both in the same turn. */
static void ask_both(struct fixture *f, struct rpc_request *first,
                     struct rpc_request *second)
{
    struct buf both;

    buf_init(&both, 4096);
    first->msgid = 1001;
    second->msgid = 1002;
    rpc_request_encode(&both, first);
    rpc_request_encode(&both, second);
    assert_int_equal(both.error, 0);
    net_send(f->net, f->client, both.data, both.len);
    buf_close(&both);
    net_run_ms(f->net, 500);
}

/* The older token's read is noted, the newer one's write follows, both are applied at
 * once: the read must not see it. */
static void an_old_token_reads_nothing_that_a_newer_one_wrote_beside_it(void **state)
{
    struct fixture *f = *state;
    uint64_t old = acquire(f, "l", "a");
    struct rpc_request get, put;
    struct kv_bytes message;
    uint64_t new;
    char key[16];

    key_near(f, "l", false, key);
    put = request_of(RPC_KV_PUT, key);
    put.value = kv_bytes_str("before");
    assert_int_equal(call(f, &put), 0);
    assert_true(release(f, "l", old));
    new = acquire(f, "l", "b");
    get = request_of(RPC_KV_GET, key);
    fence(&get, "l", old);
    put.value = kv_bytes_str("after");
    fence(&put, "l", new);
    ask_both(f, &get, &put);
    for (int i = 0; i < 2; i++) {
        assert_true(net_take(f->client, &message));
        assert_int_equal(rpc_reply_decode(&f->decoder, message, RPC_KV_PUT, &f->reply),
                         0);
        if (f->reply.msgid == get.msgid) {
            assert_int_equal(f->reply.error, KV_EFENCED);
        } else {
            assert_int_equal(f->reply.error, 0);
        }
    }
}

/* A fenced read has to note its token, which a full disk must not keep it from. */
static void a_fenced_read_goes_on_where_the_disk_is_full(void **state)
{
    struct fixture *f = *state;
    uint64_t token = acquire(f, "l", "a");
    struct rpc_request put;
    char key[16];

    key_near(f, "l", false, key);
    put = request_of(RPC_KV_PUT, key);
    put.value = kv_bytes_str("v");
    assert_int_equal(call(f, &put), 0);
    mem_store_full(f->net->nodes[1].store, true);
    (void)call(f, &put); /* By this one it is noticed. */
    assert_int_equal(call(f, &put), KV_ENOSPACE);
    assert_int_equal(fenced_get(f, key, "l", token), 0);
}

static void the_locks_own_group_asks_the_lock(void **state)
{
    struct fixture *f = *state;
    uint64_t token = acquire(f, "l", "a");
    char key[16];

    key_near(f, "l", true, key);
    assert_int_equal(fenced_put(f, key, "l", token), 0);
    assert_int_equal(fenced_get(f, key, "l", token), 0);
    assert_int_equal(fenced_put(f, key, "l", token + 1000), KV_EFENCED);
    assert_true(release(f, "l", token));
    assert_int_equal(fenced_put(f, key, "l", token), KV_EFENCED);
    assert_int_equal(fenced_get(f, key, "l", token), KV_EFENCED);
}

static void a_fenced_range_tells_every_group(void **state)
{
    struct fixture *f = *state;
    uint64_t old = acquire(f, "l", "a");
    struct rpc_request q = request_of(RPC_KV_RANGE, "");
    char key[16];
    uint64_t new;

    key_near(f, "l", false, key);
    assert_true(release(f, "l", old));
    new = acquire(f, "l", "b");
    fence(&q, "l", new);
    assert_int_equal(call(f, &q), 0);
    assert_int_equal(fenced_put(f, key, "l", old), KV_EFENCED);
}

static void a_semaphore_has_as_many_holders_as_permits(void **state)
{
    struct fixture *f = *state;
    const char *owners[] = {"a", "b", "c"};

    for (int i = 0; i < 3; i++) {
        struct rpc_request q = acquire_of("s", owners[i], 0);

        q.method = RPC_SEM_ACQUIRE;
        q.permits = 2;
        assert_int_equal(call(f, &q), 0);
        assert_int_equal(f->reply.acquired, i < 2);
    }
    assert_int_equal(acquire(f, "l", "a") > 0, true);
    {
        struct rpc_request q = acquire_of("s", "d", 0); /* With one permit. */

        assert_int_equal(call(f, &q), KV_EBADREQUEST);
    }
}

/* Then others are told so at once; a place that comes free can be taken. */
static void so_many_hold_or_wait_and_no_more(void **state)
{
    struct fixture *f = *state;
    struct net_client *c = net_connect(f->net, 1);
    struct rpc_request q;
    char owner[16];

    for (uint32_t i = 0; i < KV_LOCK_CLAIMS_MAX; i++) {
        (void)snprintf(owner, sizeof owner, "o%u", i);
        q = acquire_of("l", owner, 60000);
        q.options.ttl_ms = q.options.deadline_ms = 60000;
        (void)net_ask(f->net, c, &q);
    }
    net_run_ms(f->net, 100);
    q = acquire_of("l", "late", 0);
    assert_int_equal(call(f, &q), 0); /* It would not wait. */
    assert_false(f->reply.acquired);
    q = acquire_of("l", "late", 1000);
    assert_int_equal(call(f, &q), KV_EBUSY);
    assert_non_null(memmem(f->reply.error_text.data, f->reply.error_text.len,
                           "2000 ms: the lock has reached its limit of 1024", 47));
    release_of(f, "o500");
    q = acquire_of("l", "late", 100);
    assert_int_equal(call(f, &q), 0);
    assert_false(f->reply.acquired);
}

/* In another group than the semaphore's, holders do not shut each other out. */
static void a_semaphores_fence_refuses_only_former_holders(void **state)
{
    struct fixture *f = *state;
    const char *owners[] = {"a", "b", "c"};
    uint64_t tokens[3];
    uint64_t oldest[3];
    char key[16];

    key_near(f, "s", false, key);
    for (int i = 0; i < 3; i++) {
        struct rpc_request q = acquire_of("s", owners[i], 0);

        q.method = RPC_SEM_ACQUIRE;
        q.permits = 2;
        q.options.ttl_ms = 60000;
        assert_int_equal(call(f, &q), 0);
        assert_true(f->reply.acquired);
        tokens[i] = f->reply.lock_token;
        oldest[i] = f->reply.oldest;
        assert_int_equal(fenced_put_beside(f, key, tokens[i], oldest[i]), 0);
        if (i == 1) { /* It holds beside the first one, which ends then. */
            assert_true(oldest[1] == tokens[0]);
            assert_int_equal(fenced_put_beside(f, key, tokens[0], oldest[0]), 0);
            assert_true(release(f, "s", tokens[0]));
        }
    }
    assert_int_equal(fenced_put_beside(f, key, tokens[0], oldest[0]), KV_EFENCED);
    assert_int_equal(fenced_put_beside(f, key, tokens[1], oldest[1]), 0);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(a_release_answers_the_first_who_waits_and_nobody_else),
        CASE(who_waits_in_vain_hears_it_in_time_and_leaves_the_queue),
        CASE(who_gives_its_place_back_waits_no_more),
        CASE(a_place_outlives_a_deadline_that_comes_before_the_wait_ends),
        CASE(a_lease_that_nobody_keeps_alive_ends_and_the_next_one_holds),
        CASE(a_keepalive_gives_the_full_time_again),
        ALONE(no_lease_ends_while_keepalives_may_wait_behind_a_late_loop),
        ALONE(what_a_keepalive_was_promised_is_kept),
        CASE(a_new_leader_gives_each_lease_its_full_time),
        CASE(a_new_leader_ends_all_leases_that_nobody_keeps_alive),
        CASE(who_waits_is_led_to_the_next_leader),
        CASE(an_older_token_is_refused_once_a_newer_one_was_seen),
        ALONE(an_old_token_reads_nothing_that_a_newer_one_wrote_beside_it),
        ALONE(a_fenced_read_goes_on_where_the_disk_is_full),
        CASE(the_locks_own_group_asks_the_lock),
        CASE(a_fenced_range_tells_every_group),
        CASE(a_semaphore_has_as_many_holders_as_permits),
        ALONE(so_many_hold_or_wait_and_no_more),
        CASE(a_semaphores_fence_refuses_only_former_holders),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/group_lock", tests, NULL, NULL);
}
