/* tests/server/lock/test_lock_view.c - validation of fencing tokens against the lock's
 * group. */
#include "rpc/feature_level.h"
#include "rpc/waits.h"
#include "server/group/group_internal.h"
#include "tests/lib/node_lock_fixture.h"

/* A forged high token would fence out all real holders. */
static void a_token_that_nobody_was_given_changes_nothing(void **state)
{
    struct fixture *f = *state;
    uint64_t token = acquire(f, "l", "ann");
    struct rpc_request q = request_of(RPC_KV_RANGE, "");
    char key[16];

    key_near(f, "l", false, key);
    assert_int_equal(fenced_put(f, key, "l", token + 1000), KV_EFENCED);
    assert_int_equal(fenced_get(f, key, "l", token + 1000), KV_EFENCED);
    fence(&q, "l", token + 1000);
    assert_int_equal(call(f, &q), KV_EFENCED);

    assert_int_equal(fenced_put(f, key, "l", token), 0);
    assert_int_equal(fenced_get(f, key, "l", token), 0);
}

/* A put with the fence of "inner", and that of "outer" in option `under`. */
static int nested_put(struct fixture *f, const char *key, uint64_t inner,
                      uint64_t outer)
{
    struct rpc_request q = request_of(RPC_KV_PUT, key);
    uint8_t under[RPC_UNDER_BYTES_MAX];
    uint8_t *end =
        rpc_under_put(under, &(struct rpc_under){kv_bytes_str("outer"), outer});

    q.value = kv_bytes_str("v");
    if (inner != 0) {
        fence(&q, "inner", inner);
    }
    q.options.under = kv_bytes(under, (size_t)(end - under));
    q.options.has |= RPC_OPT_BIT(RPC_OPT_under);
    return call(f, &q);
}

static void an_outer_fence_is_validated_checked_and_noted(void **state)
{
    struct fixture *f = *state;
    uint64_t inner = acquire(f, "inner", "ann");
    uint64_t former = acquire(f, "outer", "ann");
    uint64_t outer;
    char key[16];

    assert_true(release(f, "outer", former));
    outer = acquire(f, "outer", "bob");
    for (uint32_t k = 0; k < 8; k++) { /* In the groups of both locks, and in others. */
        (void)snprintf(key, sizeof key, "key%u", k);
        assert_int_equal(nested_put(f, key, inner, outer + 1000), KV_EFENCED);
        assert_int_equal(nested_put(f, key, inner + 1000, outer), KV_EFENCED);
        assert_int_equal(nested_put(f, key, inner, outer), 0);
        assert_int_equal(nested_put(f, key, inner, former), KV_EFENCED);
        assert_int_equal(fenced_put(f, key, "outer", former), KV_EFENCED);
    }
    assert_int_equal(nested_put(f, key, 0, outer), KV_EBADREQUEST);
}

/* The leader of the key's group does not know the lock at first, and queries it
 * once. */
static void a_new_token_is_believed_everywhere_at_once(void **state)
{
    struct fixture *f = *state;

    for (uint32_t i = 0; i < 12; i++) {
        uint64_t token = acquire(f, "l", "ann");
        char key[16];

        assert_true(token > 0);
        for (uint32_t k = 0; k < 8; k++) {
            uint64_t begin_us = f->net->now_us;

            (void)snprintf(key, sizeof key, "key%u", k);
            assert_int_equal(k % 2 == 0 ? fenced_put(f, key, "l", token)
                                        : fenced_get(f, key, "l", token),
                             0);
            assert_true(f->net->now_us - begin_us < 5000);
        }
        assert_true(release(f, "l", token));
    }
}

/* Drops the forwarded requests and replies of one group's leader. */
static bool lose_forwards(struct net *net, uint32_t from, uint32_t to,
                          struct kv_bytes frames)
{
    uint32_t home = *(const uint32_t *)net->lose_ctx;

    return (from == home || to == home) && frames.len > 5 &&
           (frames.data[5] == PEER_FORWARD || frames.data[5] == PEER_FORWARD_REPLY);
}

/* The token cannot be validated, so the write fails as not applied, before its
 * deadline. */
static void without_the_locks_group_nothing_is_done(void **state)
{
    struct fixture *f = *state;
    uint64_t token = acquire(f, "l", "ann");
    uint32_t home = net_leader(f->net, group_of(f, "l"));
    uint32_t leader = 0;
    uint64_t begin_ms;
    char key[16];

    for (uint32_t i = 0; i < 1000 && (leader == 0 || leader == home); i++) {
        (void)snprintf(key, sizeof key, "key%u", i);
        leader = net_leader(f->net, group_of(f, key));
    }
    assert_int_not_equal(leader, home);
    f->client = net_connect(f->net, leader);
    f->net->lose_ctx = &home;
    f->net->lose = lose_forwards;
    begin_ms = f->net->now_us / 1000;
    assert_int_equal(fenced_put(f, key, "l", token + 1000), KV_EBUSY);
    assert_true(f->net->now_us / 1000 - begin_ms <= 4000);
    f->net->lose = NULL;
    assert_int_equal(fenced_put(f, key, "l", token), 0);
}

/* Lets the group of `lock` reach a revision above all tokens so far, and returns it. */
static uint64_t rev_unused(struct fixture *f, const char *lock)
{
    char key[16];
    struct rpc_request q;

    key_near(f, lock, true, key);
    q = request_of(RPC_KV_PUT, key);
    q.value = kv_bytes_str("v");
    assert_int_equal(call(f, &q), 0);
    return f->reply.at.rev;
}

/* A key whose group is led by another node than that of `lock`, which is returned. */
static uint32_t key_led_elsewhere(struct fixture *f, const char *lock, char *out)
{
    uint32_t home = net_leader(f->net, group_of(f, lock));

    for (uint32_t i = 0; i < 1000; i++) {
        (void)snprintf(out, 16, "key%u", i);
        if (net_leader(f->net, group_of(f, out)) != home) {
            return home;
        }
    }
    fail_msg("one node leads all groups");
    return 0;
}

/* The lock's group used this revision for something other than a grant. */
static void a_revision_that_was_no_token_changes_nothing(void **state)
{
    static const enum rpc_method methods[] = {
        RPC_KV_PUT, RPC_KV_GET,   RPC_KV_DEL,   RPC_KV_GETSET,   RPC_KV_INCR,
        RPC_KV_CAS, RPC_KV_RANGE, RPC_KV_COUNT, RPC_KV_DELRANGE, RPC_KV_TXN};
    struct fixture *f = *state;
    uint64_t token = acquire(f, "l", "ann");
    uint64_t made_up = rev_unused(f, "l");
    char key[16];

    (void)key_led_elsewhere(f, "l", key);
    for (size_t i = 0; i < sizeof methods / sizeof *methods; i++) {
        struct rpc_request q;

        net_request_of(&q, methods[i]);
        q.key = kv_bytes_str(key);
        fence(&q, "l", made_up);
        assert_int_equal(call(f, &q), KV_EFENCED);
        assert_int_equal(fenced_put(f, key, "l", token), 0);
    }
    for (uint32_t k = 0; k < 32; k++) { /* Ranges went to all groups. */
        (void)snprintf(key, sizeof key, "key%u", k);
        assert_int_equal(fenced_put(f, key, "l", token), 0);
    }
}

/* A former token is indistinguishable from a forged one, but is lower than all future
 * tokens. */
static void a_former_token_passes_where_no_newer_one_was_seen(void **state)
{
    struct fixture *f = *state;
    uint64_t first = acquire(f, "l", "ann"), second, third;
    char key[16];

    (void)key_led_elsewhere(f, "l", key);
    assert_true(release(f, "l", first));
    second = acquire(f, "l", "bob");
    assert_int_equal(fenced_put(f, key, "l", first), 0); /* Another owner holds it. */
    assert_true(release(f, "l", second));
    third = acquire(f, "l", "cy");
    assert_true(release(f, "l", third));
    assert_int_equal(fenced_put(f, key, "l", third), 0); /* Nobody holds. */
    assert_int_equal(fenced_put(f, key, "l", second), KV_EFENCED);
    assert_int_equal(fenced_put(f, key, "l", third + 1000), KV_EFENCED);
    assert_int_equal(fenced_put(f, key, "l", acquire(f, "l", "di")), 0);
}

static uint64_t permit(struct fixture *f, const char *owner)
{
    struct rpc_request q = acquire_of("s", owner, 0);

    q.method = RPC_SEM_ACQUIRE;
    q.permits = 2;
    assert_int_equal(call(f, &q), 0);
    assert_true(f->reply.acquired);
    return f->reply.lock_token;
}

static void no_fence_shuts_out_a_semaphores_oldest_holder(void **state)
{
    struct fixture *f = *state;
    uint64_t first = permit(f, "ann");
    uint64_t between = rev_unused(f, "s");
    uint64_t second = permit(f, "bob");
    const uint64_t wrong[][2] = {{between, 0}, {second, between}, {second, 0}};
    char key[16];

    (void)key_led_elsewhere(f, "s", key);
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        assert_int_equal(fenced_put_beside(f, key, wrong[i][0], wrong[i][1]), 0);
        assert_int_equal(fenced_get(f, key, "s", wrong[i][0]), 0);
        assert_int_equal(fenced_put_beside(f, key, first, 0), 0);
    }
}

/* A forged token is refused even if it would not raise the key's fence. */
static void a_valid_oldest_token_does_not_admit_a_forged_token(void **state)
{
    struct fixture *f = *state;
    uint64_t token = permit(f, "ann");
    char key[16];

    (void)key_led_elsewhere(f, "s", key);
    assert_int_equal(fenced_put_beside(f, key, token, 0), 0);
    assert_int_equal(fenced_put_beside(f, key, token + 1000, token), KV_EFENCED);
}

/* Sends further requests to the leader of the key's group, and cuts that leader off
 * from `home`. */
static void cut_questions(struct fixture *f, const char *key, uint32_t *home)
{
    f->client = net_connect(f->net, net_leader(f->net, group_of(f, key)));
    f->net->lose_ctx = home;
    f->net->lose = lose_forwards;
}

static void a_local_replica_of_the_locks_group_validates_a_token(void **state)
{
    struct fixture *f = *state;
    uint64_t token = acquire(f, "l", "ann");
    char key[16];
    uint32_t home = key_led_elsewhere(f, "l", key);

    (void)rev_unused(f, "l"); /* Tells the followers that the grant is committed. */
    cut_questions(f, key, &home);
    assert_int_equal(fenced_put(f, key, "l", token), 0);
    f->net->lose = NULL;
}

/* A later holder's token stays above the key's fence. */
static void a_validated_token_is_cached(void **state)
{
    struct fixture *f = *state;
    uint64_t first = permit(f, "ann");
    uint64_t second = permit(f, "bob");
    char key[16];
    uint32_t home = key_led_elsewhere(f, "s", key);

    assert_int_equal(fenced_put_beside(f, key, second, first), 0);
    cut_questions(f, key, &home);
    assert_int_equal(fenced_put_beside(f, key, second, first), 0);
    f->net->lose = NULL;
}

/* The result is stored with the key, so a node can repeat it without knowing the
 * lock. */
static void a_repeated_write_needs_no_token_validation(void **state)
{
    struct fixture *f = *state;
    uint64_t token = acquire(f, "l", "ann");
    char key[16];
    uint32_t home = key_led_elsewhere(f, "l", key);
    uint32_t leader = net_leader(f->net, group_of(f, key));
    struct rpc_request q = request_of(RPC_KV_INCR, key);
    struct env *env = f->net->nodes[1].node->env;

    q.delta = 1;
    q.options.idem = kv_bytes_str("job");
    q.options.stamp = env->ops->wall_ms(env);
    q.options.has |= RPC_OPT_BIT(RPC_OPT_idem) | RPC_OPT_BIT(RPC_OPT_stamp);
    fence(&q, "l", token);
    assert_int_equal(call(f, &q), 0);
    net_kill(f->net, leader);
    assert_int_equal(net_start(f->net, leader), 0);
    assert_true(net_run_until(f->net, net_is_ready, NULL, 20000));

    cut_questions(f, key, &home);
    assert_int_equal(call(f, &q), 0);
    assert_int_equal(f->reply.number, 1);
    f->net->lose = NULL;
}

/* One iteration has more locks than the cache has views. Each request is validated
 * against its own lock. */
static void many_locks_are_asked_about_at_once(void **state)
{
    enum {
        LOCKS = 400
    };
    struct fixture *f = *state;
    uint64_t tokens[LOCKS];
    uint32_t passed = 0, refused = 0;
    struct kv_bytes message;
    char key[16], name[16];

    (void)key_led_elsewhere(f, "l", key);
    f->client = net_connect(f->net, net_leader(f->net, group_of(f, key)));
    for (uint32_t i = 0; i < LOCKS; i++) {
        (void)snprintf(name, sizeof name, "{l}%u", i);
        tokens[i] = acquire(f, name, "ann");
    }
    for (uint32_t i = 0; i < 2 * LOCKS; i++) { /* The next lock's token, and its own. */
        struct rpc_request q = request_of(RPC_KV_GET, key);

        (void)snprintf(name, sizeof name, "{l}%u", i / 2);
        fence(&q, name, tokens[i / 2] + (i % 2 == 0));
        (void)net_ask(f->net, f->client, &q);
    }
    for (uint32_t ms = 0; ms < 5000 && passed + refused < 2 * LOCKS; ms++) {
        net_run_ms(f->net, 1);
        while (net_take(f->client, &message)) {
            assert_int_equal(
                rpc_reply_decode(&f->decoder, message, RPC_KV_GET, &f->reply), 0);
            passed += f->reply.error == 0;
            refused += f->reply.error == KV_EFENCED;
        }
    }
    assert_int_equal(passed, LOCKS);
    assert_int_equal(refused, LOCKS);
}

static bool has_question(struct net *net, void *leader)
{
    return request_pool_count(net->nodes[*(uint32_t *)leader].node->requests) == 2;
}

static void a_node_ends_while_it_asks_about_a_lock(void **state)
{
    struct fixture *f = *state;
    char key[16];
    uint32_t home = key_led_elsewhere(f, "l", key);
    uint32_t leader = net_leader(f->net, group_of(f, key));
    struct rpc_request q = request_of(RPC_KV_GET, key);

    fence(&q, "l", acquire(f, "l", "ann"));
    cut_questions(f, key, &home);
    (void)net_ask(f->net, f->client, &q);
    assert_true(net_run_until(f->net, has_question, &leader, 1000));
    net_kill(f->net, leader); /* The sanitizers detect leaks and use after free. */
    f->net->lose = NULL;
}

/* ---- forgotten marks ---- */

enum {
    MARKS_MAX = 4
};

/* Uses new locks of the slot of `lock` at `key`, until its group has forgotten all
 * earlier marks. Their tokens are above all earlier ones. */
static void marks_displace(struct fixture *f, const char *lock, const char *key)
{
    for (uint32_t i = 1; i <= 5; i++) {
        struct node *n = f->net->nodes[i].node;
        struct group *g = n == NULL ? NULL : node_group(n, (group_id)group_of(f, key));

        if (g != NULL) {
            g->apply.marks_max = MARKS_MAX;
        }
    }
    for (uint32_t i = 0; i <= MARKS_MAX; i++) {
        char name[48];

        (void)snprintf(name, sizeof name, "{%s}%llu", lock,
                       (unsigned long long)rev_unused(f, lock));
        assert_int_equal(fenced_put(f, key, name, acquire(f, name, "other")), 0);
    }
}

static void a_forgotten_holder_passes_with_every_method(void **state)
{
    static const enum rpc_method methods[] = {
        RPC_KV_PUT, RPC_KV_GET,   RPC_KV_DEL,   RPC_KV_GETSET,   RPC_KV_INCR,
        RPC_KV_CAS, RPC_KV_RANGE, RPC_KV_COUNT, RPC_KV_DELRANGE, RPC_KV_TXN};
    struct fixture *f = *state;
    uint64_t former = acquire(f, "l", "ann");
    uint64_t token;
    char key[16];

    assert_true(release(f, "l", former));
    token = acquire(f, "l", "bob");
    (void)key_led_elsewhere(f, "l", key);
    for (size_t i = 0; i < KV_ARRAY_COUNT(methods); i++) {
        struct rpc_request q = request_of(RPC_KV_DEL, key);

        assert_int_equal(keepalive(f, "l", token), 0);
        marks_displace(f, "l", key);
        assert_int_equal(call(f, &q), 0); /* An increment needs a number or no key. */
        net_request_of(&q, methods[i]);
        q.key = kv_bytes_str(key);
        fence(&q, "l", token);
        assert_int_equal(call(f, &q), 0);

        marks_displace(f, "l", key);
        assert_int_equal(i % 2 == 0 ? fenced_put(f, key, "l", former)
                                    : fenced_get(f, key, "l", former),
                         KV_EFENCED);
    }
}

static void forgotten_holders_of_a_semaphore_pass_in_any_order(void **state)
{
    struct fixture *f = *state;
    uint64_t first = permit(f, "ann");
    uint64_t second;
    char key[16];

    (void)key_led_elsewhere(f, "s", key);
    marks_displace(f, "s", key);
    second = permit(f, "bob"); /* It is above the floor. */
    assert_int_equal(fenced_put_beside(f, key, second, first), 0);
    assert_int_equal(fenced_put_beside(f, key, first, 0), 0);
    marks_displace(f, "s", key);
    assert_int_equal(fenced_get(f, key, "s", second), 0);
    assert_int_equal(fenced_get(f, key, "s", first), 0);
}

static void forgotten_outer_fences_are_confirmed(void **state)
{
    struct fixture *f = *state;
    uint64_t former = acquire(f, "outer", "ann");
    uint64_t inner = acquire(f, "inner", "bob");
    uint64_t outer;
    char key[16];

    assert_true(release(f, "outer", former));
    outer = acquire(f, "outer", "bob");
    for (uint32_t k = 0; k < 8; k++) {
        (void)snprintf(key, sizeof key, "key%u", k);
        assert_int_equal(keepalive(f, "inner", inner), 0);
        assert_int_equal(keepalive(f, "outer", outer), 0);
        marks_displace(f, "inner", key);
        marks_displace(f, "outer", key);
        assert_int_equal(nested_put(f, key, inner, outer), 0);
        marks_displace(f, "outer", key);
        assert_int_equal(nested_put(f, key, inner, former), KV_EFENCED);
    }
}

/* Neither a cached view nor the local replica may replace the lock's leader. */
static void a_forgotten_token_waits_for_the_locks_group(void **state)
{
    struct fixture *f = *state;
    uint64_t token = acquire(f, "l", "ann");
    char key[16];
    uint32_t home = key_led_elsewhere(f, "l", key);

    assert_int_equal(fenced_put(f, key, "l", token), 0);
    marks_displace(f, "l", key);
    cut_questions(f, key, &home);
    assert_int_equal(fenced_put(f, key, "l", token), KV_EBUSY);
    assert_int_equal(fenced_get(f, key, "l", token), KV_EBUSY);
    f->net->lose = NULL;
}

static uint32_t asking_node, answering_node;

static bool hold_answers(struct net *net, const struct peer_frame *frame)
{
    (void)net;
    return frame->head.kind == PEER_FORWARD_REPLY &&
           frame->head.from == answering_node && frame->head.to == asking_node;
}

/* Begins a read with a forgotten token of "l". Only the answer to its query is held. */
static struct net_client *read_until_asked(struct fixture *f, char *out_key,
                                           uint64_t token)
{
    struct net_client *c;
    struct rpc_request q;

    answering_node = key_led_elsewhere(f, "l", out_key);
    asking_node = net_leader(f->net, group_of(f, out_key));
    assert_int_equal(fenced_put(f, out_key, "l", token), 0);
    marks_displace(f, "l", out_key);

    q = request_of(RPC_KV_GET, out_key);
    fence(&q, "l", token);
    c = net_connect(f->net, asking_node);
    f->net->hold = hold_answers;
    (void)net_ask(f->net, c, &q);
    net_run_ms(f->net, 10);
    assert_int_equal(f->net->held_count, 1);
    f->net->hold = NULL;
    return c;
}

/* Returns the error of that read. */
static int read_end(struct fixture *f, struct net_client *c)
{
    struct kv_bytes message;

    net_release(f->net);
    assert_true(net_run_until(f->net, net_has_reply, c, 1000));
    assert_true(net_take(c, &message));
    assert_int_equal(rpc_reply_decode(&f->decoder, message, RPC_KV_GET, &f->reply), 0);
    return f->reply.error;
}

static void an_answer_confirms_nothing_once_a_later_mark_is_forgotten(void **state)
{
    struct fixture *f = *state;
    uint64_t former = acquire(f, "l", "ann");
    char key[16];
    struct net_client *c = read_until_asked(f, key, former);

    assert_true(release(f, "l", former));
    assert_int_equal(fenced_put(f, key, "l", acquire(f, "l", "bob")), 0);
    marks_displace(f, "l", key);
    assert_int_equal(read_end(f, c), KV_EFENCED);
}

/* The keys that a handoff brings may have had higher marks in their former group. */
static void an_answer_from_before_a_handoff_confirms_nothing(void **state)
{
    struct fixture *f = *state;
    uint64_t token = acquire(f, "l", "ann");
    char key[16];
    struct net_client *c = read_until_asked(f, key, token);
    struct node *n = f->net->nodes[asking_node].node;

    node_group(n, (group_id)group_of(f, key))->apply.move.rule.version++;
    /* This leaves a recent view and no mark, so only the confirmation needs a query. */
    assert_int_equal(fenced_put(f, key, "l", token + 1000), KV_EFENCED);

    net_release(f->net);
    f->net->hold = hold_answers;
    assert_false(net_run_until(f->net, net_has_reply, c, 50));
    assert_int_equal(read_end(f, c), 0);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(a_token_that_nobody_was_given_changes_nothing),
        CASE(a_new_token_is_believed_everywhere_at_once),
        SPREAD(a_new_token_is_believed_everywhere_at_once),
        CASE(an_outer_fence_is_validated_checked_and_noted),
        SPREAD(an_outer_fence_is_validated_checked_and_noted),
        CASE(without_the_locks_group_nothing_is_done),
        CASE(a_revision_that_was_no_token_changes_nothing),
        SPREAD(a_revision_that_was_no_token_changes_nothing),
        CASE(a_former_token_passes_where_no_newer_one_was_seen),
        SPREAD(a_former_token_passes_where_no_newer_one_was_seen),
        CASE(no_fence_shuts_out_a_semaphores_oldest_holder),
        SPREAD(no_fence_shuts_out_a_semaphores_oldest_holder),
        CASE(a_valid_oldest_token_does_not_admit_a_forged_token),
        CASE(a_local_replica_of_the_locks_group_validates_a_token),
        SPREAD(a_validated_token_is_cached),
        SPREAD(a_repeated_write_needs_no_token_validation),
        SPREAD(many_locks_are_asked_about_at_once),
        SPREAD(a_node_ends_while_it_asks_about_a_lock),
        CASE(a_forgotten_holder_passes_with_every_method),
        SPREAD(a_forgotten_holder_passes_with_every_method),
        CASE(forgotten_holders_of_a_semaphore_pass_in_any_order),
        CASE(forgotten_outer_fences_are_confirmed),
        CASE(a_forgotten_token_waits_for_the_locks_group),
        SPREAD(an_answer_confirms_nothing_once_a_later_mark_is_forgotten),
        SPREAD(an_answer_from_before_a_handoff_confirms_nothing),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/lock_view", tests, NULL, NULL);
}
