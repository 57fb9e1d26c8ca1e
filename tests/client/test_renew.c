/* tests/client/test_renew.c - kv_lock_renew(): batches, and the result of each
 * lease. */
#include "rpc/reply.h"
#include "rpc/waits.h"
#include "tests/lib/fake_server_fixture.h"
#include "tests/lib/fake_server_fixture_cluster.h"

enum {
    LEASES = 40,
    HELD = 7,
    LOST = 8,
    FORBIDDEN = 9,
    ELSEWHERE = 10, /* Held, but only a keepalive of its own renews it. */
};

struct renewing {
    struct kv_lease leases[LEASES];
    char names[LEASES][KV_LOCK_NAME_BYTES_MAX + 1];
    int calls;
};

/* Answers as a node would, according to the tokens. */
static void says_by_token(struct buf *b, const struct rpc_request *q)
{
    struct rpc_result result = {.lock.ttl_ms = 1000};
    struct kv_bytes rest = q->options.under;
    bool is_denied = q->token == FORBIDDEN;
    struct rpc_error error = {0};
    struct rpc_under one;

    for (uint32_t i = 0; rpc_under_next(&rest, &one); i++) {
        is_denied |= one.token == FORBIDDEN;
        result.number |= (int64_t)(one.token == HELD) << i;
    }
    if (is_denied || q->token == LOST) {
        (void)rpc_error_set(&error, is_denied ? KV_EDENIED : KV_EFENCED, "no");
        rpc_reply_error(b, q->msgid, &error);
    } else {
        rpc_reply_result(b, q->msgid, q->method, &result);
    }
}

static void cluster_prepare(struct cluster *c)
{
    struct kv_options options = cluster_options(c);

    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_script(c->servers[i],
                           (struct fake_step){.method = RPC_LOCK_KEEPALIVE,
                                              .action = FAKE_SAYS,
                                              .says = says_by_token,
                                              .times = FAKE_FOREVER});
    }
    options.deadline_ms = 60000;
    rig_client(&c->rig, &options);
    (void)rig_call(&c->rig, get_request());
    wait_for_map(c, 5);
}

/* With a tag as the prefix, all leases belong to one group. */
static void leases_init(struct renewing *r, const char *prefix, int digits)
{
    for (int i = 0; i < LEASES; i++) {
        (void)snprintf(r->names[i], sizeof r->names[i], "%s%0*d", prefix, digits, i);
        r->leases[i] = (struct kv_lease){.name = kv_str(r->names[i]), .token = HELD};
    }
}

static void on_renewed(struct kv_client *client, struct kv_lease *leases, size_t count,
                       void *ctx)
{
    struct renewing *r = ctx;

    (void)client;
    assert_ptr_equal(leases, r->leases);
    assert_int_equal(count, LEASES);
    r->calls++;
}

static uint32_t keepalives_count(struct cluster *c)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < NODES; i++) {
        count += fake_server_requests(c->servers[i], RPC_LOCK_KEEPALIVE);
    }
    return count;
}

/* Checks each lease's result against its token, and returns the number of requests. */
static uint32_t renew(struct cluster *c, struct renewing *r)
{
    static const int errors[ELSEWHERE + 1] = {
        [LOST] = KV_ERR_FENCED, [FORBIDDEN] = KV_ERR_DENIED};
    uint32_t before = keepalives_count(c);

    r->calls = 0;
    assert_int_equal(kv_lock_renew(c->rig.client, r->leases, LEASES, on_renewed, r), 0);
    assert_int_equal(r->calls, 0);
    while (r->calls == 0) {
        (void)uv_run(&c->rig.loop, UV_RUN_ONCE);
    }
    assert_int_equal(r->calls, 1);
    for (int i = 0; i < LEASES; i++) {
        assert_int_equal(r->leases[i].error, errors[r->leases[i].token]);
    }
    return keepalives_count(c) - before;
}

static void a_batch_has_one_group_17_leases_and_less_than_a_kib(void **state)
{
    struct cluster *c = *state;
    struct renewing r;
    struct buf heard;

    cluster_prepare(c);
    leases_init(&r, "{t}", 2);
    assert_int_equal(renew(c, &r), 3);
    leases_init(&r, "lease/", 2);
    assert_int_equal(renew(c, &r), GROUPS);
    leases_init(&r, "{t}", 209); /* Four of these fill a batch exactly. */
    assert_int_equal(renew(c, &r), LEASES / 4);
    buf_init(&heard, 4096);
    for (uint32_t i = 0; i < NODES; i++) {
        buf_reset(&heard);
        fake_server_heard(c->servers[i], RPC_LOCK_KEEPALIVE, &heard);
        assert_true(heard.len <= 1024);
    }
    buf_close(&heard);
}

static void no_lease_affects_the_result_of_another(void **state)
{
    struct cluster *c = *state;
    struct renewing r;

    cluster_prepare(c);
    for (uint64_t token = LOST; token <= ELSEWHERE; token++) {
        for (int i = 0; i < LEASES; i++) {
            leases_init(&r, "{t}", 2);
            r.leases[i].token = token;
            assert_in_range(renew(c, &r), 3, 3 + 1 + RPC_UNDER_MAX);
        }
    }
}

static void freeing_the_client_fails_every_lease(void **state)
{
    struct cluster *c = *state;
    struct renewing r = {0};

    cluster_prepare(c);
    leases_init(&r, "{t}", 2);
    assert_int_equal(kv_lock_renew(c->rig.client, r.leases, LEASES, on_renewed, &r), 0);
    kv_free(c->rig.client);
    c->rig.client = NULL;
    assert_int_equal(r.calls, 1);
    for (int i = 0; i < LEASES; i++) {
        assert_int_equal(r.leases[i].error, KV_ERR_CLOSED);
    }
}

static void invalid_leases_are_refused(void **state)
{
    struct cluster *c = *state;
    struct kv_client *client = c->rig.client;
    struct renewing r = {0};

    leases_init(&r, "{t}", 2);
    assert_int_equal(kv_lock_renew(client, r.leases, 0, on_renewed, &r),
                     KV_ERR_INVALID);
    assert_int_equal(kv_lock_renew(client, r.leases, KV_RENEW_MAX + 1, on_renewed, &r),
                     KV_ERR_INVALID);
    assert_int_equal(kv_lock_renew(client, r.leases, 1, NULL, &r), KV_ERR_INVALID);
    r.leases[1].token = 0;
    assert_int_equal(kv_lock_renew(client, r.leases, 2, on_renewed, &r),
                     KV_ERR_INVALID);
    r.leases[0].name.len = KV_LOCK_NAME_BYTES_MAX + 1;
    assert_int_equal(kv_lock_renew(client, r.leases, 1, on_renewed, &r),
                     KV_ERR_INVALID);
    assert_int_equal(r.calls, 0);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_CLUSTER(a_batch_has_one_group_17_leases_and_less_than_a_kib),
        WITH_CLUSTER(no_lease_affects_the_result_of_another),
        WITH_CLUSTER(freeing_the_client_fails_every_lease),
        WITH_CLUSTER(invalid_leases_are_refused),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/renew", tests, NULL, NULL);
}
