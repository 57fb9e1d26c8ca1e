/* tests/server/lock/test_group_lock_batch.c - keepalives that name further leases. */
#include "rpc/waits.h"
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

static struct request *acquire(const char *name, const char *owner, uint32_t ttl_ms,
                               uint32_t wait_ms)
{
    struct request *req = with_ttl(ttl_ms, request_of(RPC_LOCK_ACQUIRE, name, "v"));

    req->rpc.permits = 1;
    OPTION(req, owner, kv_bytes_str(owner));
    OPTION(req, wait_ms, wait_ms);
    return req;
}

static struct request *with_token(enum rpc_method method, uint64_t token)
{
    struct request *req = request_of(method, "L", NULL);

    req->rpc.token = token;
    return req;
}

static struct request *keepalive(uint64_t token)
{
    return with_token(RPC_LOCK_KEEPALIVE, token);
}

/* Ann holds L with token 1004. */
static void hold(uint32_t ttl_ms)
{
    submit(acquire("L", "ann", ttl_ms, 0));
    trace_clear();
}

/* Drops the entries in flight, so that only the leader has the proposed expiry. */
static void lose_entries(void)
{
    for (struct fake_msg *m = world->head; m != NULL; m = m->next) {
        if (m->msg.entries_count > 0) {
            m->msg.to = 14;
        }
    }
}

/* Adds a further lease to a keepalive. */
static struct request *also(const char *name, uint64_t token, struct request *req)
{
    struct kv_bytes before = req->rpc.options.under;
    uint8_t *space = alloc_in(req, before.len + RPC_UNDER_HEAD_BYTES + strlen(name));
    uint8_t *end = fields_put_bytes(space, before);

    end = rpc_under_put(end, &(struct rpc_under){kv_bytes_str(name), token});
    OPTION(req, under, kv_bytes(space, (size_t)(end - space)));
    return req;
}

/* The trace shows the mask `renewed` as `count`. */
static void a_batch_renews_exactly_its_held_leases(void **state)
{
    struct request *req;

    (void)state;
    hold(9000);
    submit(acquire("M", "bob", 500, 0));
    submit(acquire("N", "cy", 100, 0));
    submit(acquire("O", "di", 600, 0));
    submit(acquire("M", "ed", 9000, 5000));
    advance(300);
    trace_clear();
    req = also("N", 1006, keepalive(1004)); /* It has expired. */
    req = also("M", 1005, req);
    req = also("O", 1005, req); /* The token of another lock. */
    req = also("M", 1008, req); /* A waiter's id. */
    req = also(FOREIGN, 1005, req);
    submit(also("L", 1004, req));
    advance(600);
    expect("#6 at 1009 count=34 ttl=9000\n"
           "+300 1010 LOCK_EXPIRE O 1007\n"
           "+500 1011 LOCK_EXPIRE M 1005\n"
           "+500 #5 at 1011 acquired token=1011 ttl=9000\n"
           "= reads+1");
}

static void a_batch_extends_its_leases_when_it_arrives(void **state)
{
    (void)state;
    hold(9000);
    submit(acquire("M", "bob", 730, 0));
    advance(700);
    trace_clear();
    stubs.net_paused = true;
    submit(also("M", 1005, keepalive(1004)));
    advance(110);
    resume_network();
    expect("+110 #3 at 1005 count=1 ttl=9000\n"
           "= reads+1");
}

static void a_batch_omits_a_lease_whose_expiry_is_proposed(void **state)
{
    (void)state;
    hold(9000);
    submit(acquire("M", "bob", 130, 0));
    stubs.net_paused = true;
    advance(130);
    lose_entries();
    stubs.log_paused = true;
    mem_store_full_to_the_brim(world->nodes[1].mem);
    mem_store_full_to_the_brim(world->nodes[2].mem);
    trace_clear();
    submit(also("L", 1004, also("M", 1005, keepalive(1004))));
    resume_network();
    expect("#3 at 1005 count=2 ttl=9000\n"
           "= reads+1");
}

/* A new leader would continue from the remainder, not from the acknowledged TTL. */
static void a_batch_omits_a_lease_whose_remainder_is_stored(void **state)
{
    (void)state;
    me->group->options.limits.lease_step_ms = 1000;
    hold(9000);
    submit(acquire("M", "bob", 9000, 0));
    advance(600);
    submit(keepalive(1004));
    advance(500);
    trace_clear();
    submit(also("L", 1004, also("M", 1005, keepalive(1004))));
    submit(also("L", 1004, also("M", 1005, keepalive(1004))));
    expect("#4 at 1006 count=2 ttl=9000\n"
           "1007 LOCK_REMAINDER M 1005\n"
           "#5 at 1007 count=3 ttl=9000\n"
           "= reads+2");
}

/* The lease is in the leader's memory, but no majority confirms that leader. */
static void a_deposed_leader_acknowledges_no_keepalive(void **state)
{
    (void)state;
    hold(9000);
    stubs.net_paused = true;
    submit(keepalive(1004));
    submit(also("L", 1004, keepalive(1004)));
    expect("= waiting:2");
    depose(true);
    advance(1000);
    expect("#2 back\n"
           "#3 back");
}

GROUP_TESTS_MAIN("server/group_lock_batch",
                 TRACE_TEST(a_batch_renews_exactly_its_held_leases),
                 TRACE_TEST(a_batch_extends_its_leases_when_it_arrives),
                 TRACE_TEST(a_batch_omits_a_lease_whose_expiry_is_proposed),
                 TRACE_TEST(a_batch_omits_a_lease_whose_remainder_is_stored),
                 TRACE_TEST(a_deposed_leader_acknowledges_no_keepalive))
