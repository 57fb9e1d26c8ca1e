/* tests/server/lock/test_group_lock_model.c - random clients of one lock against a
 * model.
 *
 * The model is docs/protocol.md, in the words of a queue and a clock. Every answer is
 * compared whole, and after each step all that lock.info says. It must not matter what
 * comes first: nothing is done within NEAR_MS of an end. When two ends are as near to
 * each other, all clients go and others begin.
 * Tier: ci
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "server/cluster/handover.h"
#include "tests/lib/node_net.h"

enum {
    OWNERS = 6,
    NEAR_MS = 20,
    ANSWER_MS = 50, /* Left of a deadline for the answer to come back. */
};

/* An owner's claim; holders first, then the queue. */
struct claim {
    uint32_t owner;
    uint64_t token;  /* 0: it waits. */
    uint64_t end_ms; /* Of the lease, the wait, or the place that is kept. */
    uint32_t ttl_ms;
    bool is_kept; /* The wait ends with the deadline, not with the place. */
};

struct model {
    struct net *net;
    struct net_client *caller; /* Of the last call. */
    struct rpc_decoder decoder;
    struct prng prng;
    uint32_t permits;
    uint64_t last_token;
    struct claim claims[OWNERS];
    uint32_t count, holders;
    bool is_tangled; /* Two ends are too near to each other. */
    uint32_t answers;
    /* Each owner's open acquire; NULL: none. */
    struct net_client *asking[OWNERS];
    uint32_t asked_ttl_ms[OWNERS];
};

static uint64_t now_ms(const struct model *m)
{
    return m->net->now_us / 1000;
}

static uint32_t below(struct model *m, uint32_t end)
{
    return (uint32_t)prng_below(&m->prng, end);
}

/* ---- answers ---- */

/* The owner's acquire is answered: with a token, or else with this place. */
static void expect_answer(struct model *m, uint32_t owner, struct claim *held,
                          uint32_t place)
{
    struct net_client *c = m->asking[owner];
    struct kv_bytes message;
    struct rpc_reply r;

    assert_non_null(c);
    assert_true(net_take(c, &message));
    assert_int_equal(rpc_reply_decode(&m->decoder, message, RPC_SEM_ACQUIRE, &r), 0);
    assert_int_equal(r.error, 0);
    assert_int_equal(r.acquired, held != NULL);
    assert_int_equal(r.place, place);
    if (held != NULL) {
        uint64_t oldest = held == m->claims ? 0 : m->claims[0].token;

        assert_true(held->token == 0 || held->token == r.lock_token);
        assert_int_equal(r.ttl_ms, held->ttl_ms);
        assert_int_equal(r.oldest, oldest);
        held->token = r.lock_token;
        m->last_token = KV_MAX(m->last_token, r.lock_token);
    } else {
        assert_int_equal(r.ttl_ms, m->asked_ttl_ms[owner]);
    }
    net_disconnect(m->net, c);
    m->asking[owner] = NULL;
    m->answers++;
}

/* ---- what happens to claims ---- */

static uint32_t find(const struct model *m, uint32_t owner)
{
    uint32_t i = 0;

    while (i < m->count && m->claims[i].owner != owner) {
        i++;
    }
    return i;
}

static uint32_t place_of(const struct model *m, uint32_t i)
{
    return i < m->holders ? 0 : i - m->holders + 1;
}

/* The first of the queue holds, from at_ms on. */
static void grant(struct model *m, uint64_t at_ms)
{
    struct claim *c = &m->claims[m->holders];

    if (m->count > m->holders && m->holders < m->permits) {
        m->holders++;
        c->end_ms = at_ms + c->ttl_ms;
        if (m->asking[c->owner] != NULL) {
            expect_answer(m, c->owner, c, 0);
        }
    }
}

static void claim_end(struct model *m, uint32_t i, uint64_t at_ms)
{
    bool held = i < m->holders;

    m->count--;
    m->holders -= held;
    memmove(&m->claims[i], &m->claims[i + 1], (m->count - i) * sizeof m->claims[0]);
    if (held) {
        grant(m, at_ms);
    }
}

static uint32_t first_due(const struct model *m)
{
    uint32_t first = 0;

    for (uint32_t i = 1; i < m->count; i++) {
        first = m->claims[i].end_ms < m->claims[first].end_ms ? i : first;
    }
    return first;
}

/* All that ends by itself, up to now. */
static void pass(struct model *m)
{
    while (m->count > 0) {
        uint32_t i = first_due(m);
        struct claim *c = &m->claims[i];
        uint32_t owner = c->owner;
        uint64_t end_ms = c->end_ms;

        if (end_ms > now_ms(m)) {
            return;
        }
        for (uint32_t k = 0; k < m->count; k++) {
            m->is_tangled =
                m->is_tangled || (k != i && m->claims[k].end_ms < end_ms + NEAR_MS);
        }
        if (m->is_tangled) {
            return;
        }
        if (i >= m->holders && c->is_kept) {
            expect_answer(m, owner, NULL, place_of(m, i));
            c->is_kept = false;
            c->end_ms += c->ttl_ms;
            continue;
        }
        if (i >= m->holders && m->asking[owner] != NULL) {
            expect_answer(m, owner, NULL, 0);
        }
        claim_end(m, i, end_ms);
    }
}

/* Runs for some time, and on until nothing is about to end. */
static void run(struct model *m, uint64_t ms)
{
    bool is_near = true;

    net_run_ms(m->net, ms);
    while (is_near) {
        is_near = false;
        for (uint32_t i = 0; i < m->count; i++) {
            uint64_t end_ms = m->claims[i].end_ms;

            is_near = is_near ||
                      (end_ms < now_ms(m) + NEAR_MS && now_ms(m) < end_ms + NEAR_MS);
        }
        if (is_near) {
            net_run_ms(m->net, NEAR_MS);
        }
    }
    pass(m);
}

/* ---- what clients do ---- */

static void request_init(struct rpc_request *q, enum rpc_method method)
{
    rpc_request_init(q, method, 0);
    q->key = kv_bytes_str("lock");
}

static struct kv_bytes name_of(uint32_t owner)
{
    static const char *const names[OWNERS] = {"ann", "bob", "cat", "dan", "eve", "fay"};

    return kv_bytes_str(names[owner]);
}

/* The reply is a view of the client, until the next call. */
static void call(struct model *m, struct rpc_request *q, struct rpc_reply *out)
{
    if (m->caller != NULL) {
        net_disconnect(m->net, m->caller);
    }
    m->caller = net_connect(m->net, 1);
    assert_int_equal(net_call(m->net, m->caller, q, &m->decoder, out), 0);
}

static void acquire(struct model *m, uint32_t owner)
{
    static const uint32_t waits[] = {0, 200, 900, 60000};
    struct claim c = {.owner = owner, .ttl_ms = 200 + 100 * below(m, 6)};
    uint32_t i = find(m, owner);
    struct rpc_request q;

    request_init(&q, RPC_SEM_ACQUIRE);
    q.permits = m->permits;
    q.options.value = name_of(owner);
    q.options.owner = name_of(owner);
    q.options.ttl_ms = c.ttl_ms;
    q.options.wait_ms = waits[below(m, KV_ARRAY_COUNT(waits))];
    q.options.deadline_ms = 1500;
    q.options.has = RPC_OPT_BIT(RPC_OPT_owner) | RPC_OPT_BIT(RPC_OPT_value) |
                    RPC_OPT_BIT(RPC_OPT_ttl_ms) | RPC_OPT_BIT(RPC_OPT_wait_ms) |
                    RPC_OPT_BIT(RPC_OPT_deadline_ms);
    if (i < m->count && m->asking[owner] != NULL) { /* The earlier one hears of it. */
        struct net_client *again = net_connect(m->net, 1);

        (void)net_ask(m->net, again, &q);
        net_run_ms(m->net, 5);
        expect_answer(m, owner, NULL, place_of(m, i));
        m->asking[owner] = again;
    } else {
        m->asking[owner] = net_connect(m->net, 1);
        (void)net_ask(m->net, m->asking[owner], &q);
        net_run_ms(m->net, 5);
    }
    m->asked_ttl_ms[owner] = c.ttl_ms;
    if (i == m->count && m->holders == m->permits && q.options.wait_ms == 0) {
        expect_answer(m, owner, NULL, 0);
        return;
    }
    if (i == m->count) {
        m->claims[m->count++] = c;
        m->holders += m->holders < m->permits;
    }
    if (i < m->holders) {
        struct claim *own = &m->claims[i];

        own->end_ms = KV_MAX(own->end_ms, now_ms(m) - 5 + own->ttl_ms);
        expect_answer(m, owner, own, 0);
    } else {
        m->claims[i].is_kept = q.options.wait_ms + ANSWER_MS >= q.options.deadline_ms;
        m->claims[i].end_ms = now_ms(m) - 5 +
                              (m->claims[i].is_kept ? q.options.deadline_ms - ANSWER_MS
                                                    : q.options.wait_ms);
        pass(m); /* Who does not wait gives its place up. */
    }
}

/* Of a holder, or a token that has ended. */
static void keepalive(struct model *m)
{
    uint32_t i = below(m, m->holders + 1);
    struct rpc_request q;
    struct rpc_reply r;

    request_init(&q, RPC_SEM_KEEPALIVE);
    q.token = i < m->holders ? m->claims[i].token : 1;
    call(m, &q, &r);
    assert_int_equal(r.error, i < m->holders ? 0 : KV_EFENCED);
    if (i < m->holders) {
        struct claim *c = &m->claims[i];

        assert_int_equal(r.ttl_ms, c->ttl_ms);
        c->end_ms = KV_MAX(c->end_ms, now_ms(m) + c->ttl_ms);
    }
}

static void release(struct model *m, bool by_owner)
{
    uint32_t owner = below(m, OWNERS);
    uint32_t i = by_owner ? find(m, owner) : below(m, m->holders + 1);
    bool is_there = i < (by_owner ? m->count : m->holders);
    struct rpc_request q;
    struct rpc_reply r;

    request_init(&q, RPC_SEM_RELEASE);
    if (by_owner) {
        q.options.owner = name_of(owner);
        q.options.has = RPC_OPT_BIT(RPC_OPT_owner);
    } else {
        q.token = is_there ? m->claims[i].token : 1;
    }
    call(m, &q, &r);
    net_run_ms(m->net, 2);
    assert_int_equal(r.error, 0);
    assert_int_equal(r.released, is_there);
    if (is_there) {
        owner = m->claims[i].owner;
        if (m->asking[owner] != NULL) {
            expect_answer(m, owner, NULL, 0);
        }
        claim_end(m, i, now_ms(m));
    }
}

static void info(struct model *m)
{
    struct rpc_request q;
    struct rpc_reply r;

    request_init(&q, RPC_SEM_INFO);
    call(m, &q, &r);
    assert_int_equal(r.error, 0);
    assert_int_equal(r.holders.count, m->holders);
    assert_int_equal(r.waiting, m->count - m->holders);
    assert_int_equal(r.permits, m->holders == 0 ? 0 : m->permits);
    for (uint32_t i = 0; i < m->holders; i++) {
        struct claim *c = &m->claims[i];
        struct rpc_lock_holder h;

        rpc_reply_holder_get(&r, i, &h);
        if (c->token == 0) { /* Nobody was told. */
            assert_true(h.token > m->last_token);
            c->token = h.token;
        }
        m->last_token = KV_MAX(m->last_token, h.token);
        assert_int_equal(h.token, c->token);
        assert_true(kv_bytes_equal(h.owner, name_of(c->owner)));
        assert_true(kv_bytes_equal(h.value, name_of(c->owner)));
        assert_in_range(h.left_ms + NEAR_MS / 2, c->end_ms - now_ms(m),
                        c->end_ms - now_ms(m) + NEAR_MS);
    }
    assert_int_equal(r.last_token, m->holders == 0 ? 0 : m->last_token);
    for (uint32_t owner = 0; owner < OWNERS; owner++) {
        struct kv_bytes message;

        assert_false(m->asking[owner] != NULL && net_take(m->asking[owner], &message));
    }
}

/* Removes all holders and waiters, whatever their state. */
static void reset_lock(struct model *m)
{
    for (uint32_t owner = 0; owner < OWNERS; owner++) {
        if (m->asking[owner] != NULL) {
            net_disconnect(m->net, m->asking[owner]);
            m->asking[owner] = NULL;
        }
    }
    net_run_ms(m->net, 10000);
    m->count = m->holders = 0;
    m->is_tangled = false;
}

static void every_answer_is_that_of_the_model(void **state)
{
    struct net *net = net_ready(1, 1);

    (void)state;
    for (uint32_t seed = 1; seed <= 12; seed++) {
        struct model m = {.net = net, .permits = 1 + seed % 3};

        assert_int_equal(rpc_decoder_init(&m.decoder), 0);
        prng_init(&m.prng, seed);
        for (int i = 0; i < 100; i++) {
            uint32_t what = below(&m, 10);

            if (what < 6) {
                acquire(&m, below(&m, OWNERS));
            } else if (what < 8) {
                keepalive(&m);
            } else {
                release(&m, what == 8);
            }
            if (!m.is_tangled) {
                run(&m, below(&m, 2) == 0 ? 0 : below(&m, 300));
            }
            if (m.is_tangled) {
                reset_lock(&m);
            }
            info(&m);
        }
        assert_true(m.answers > 30);
        reset_lock(&m);
        net_disconnect(net, m.caller);
        rpc_decoder_close(&m.decoder);
    }
    net_free(net);
}

/* ---- slow disks ---- */

/* An owner with one request at a time. */
struct party {
    struct net_client *client;
    bool is_asking;
    uint64_t ask_ms;        /* Else: when it does so again. */
    enum rpc_method method; /* Of that request. */
    uint64_t token;         /* 0: it holds nothing, as far as it knows. */
};

static void party_ask(struct model *m, struct party *p, uint32_t owner)
{
    struct rpc_request q;

    p->method = p->token == 0      ? RPC_LOCK_ACQUIRE
                : below(m, 4) == 0 ? RPC_LOCK_RELEASE
                                   : RPC_LOCK_KEEPALIVE;
    request_init(&q, p->method);
    q.token = p->token;
    q.options.deadline_ms = 50 + below(m, 1000);
    q.options.has = RPC_OPT_BIT(RPC_OPT_deadline_ms);
    if (p->method == RPC_LOCK_ACQUIRE) {
        q.options.owner = name_of(owner);
        q.options.ttl_ms = 100 + below(m, 200);
        q.options.wait_ms = below(m, 3) * 200;
        q.options.has |= RPC_OPT_BIT(RPC_OPT_owner) | RPC_OPT_BIT(RPC_OPT_ttl_ms) |
                         RPC_OPT_BIT(RPC_OPT_wait_ms);
    }
    (void)net_ask(m->net, p->client, &q);
    p->is_asking = true;
}

/* Committing an expiry takes as long as a lease, and leaders change meanwhile. A client
 * is told that it holds the lock only if no newer token has been granted. */
static void no_grant_is_reported_after_a_newer_token_was_issued(void **state)
{
    struct net *net = net_ready(3, 1);
    struct model m = {.net = net};
    struct party parties[OWNERS] = {{0}};
    uint32_t acquired = 0, lost = 0;

    (void)state;
    net->disk_us = 40 * 1000;
    assert_int_equal(rpc_decoder_init(&m.decoder), 0);
    prng_init(&m.prng, 3);
    for (uint32_t i = 0; i < OWNERS; i++) {
        parties[i].client = net_connect(net, 1 + i % 3);
    }
    for (uint32_t step = 0; step < 4000; step++) {
        struct kv_bytes message;
        struct rpc_reply r;

        if (step % 400 == 399) {
            struct node *n = net->nodes[1 + step / 400 % 3].node;

            handover_begin(n, node_group(n, 1));
            node_turn_end(n);
        }
        net_run_ms(net, 3);
        for (uint32_t i = 0; i < OWNERS; i++) {
            struct party *p = &parties[i];

            if (!p->is_asking && now_ms(&m) >= p->ask_ms) {
                party_ask(&m, p, i);
            }
            if (!p->is_asking || !net_take(p->client, &message)) {
                continue;
            }
            assert_int_equal(rpc_reply_decode(&m.decoder, message, p->method, &r), 0);
            if (p->method == RPC_LOCK_ACQUIRE && r.error == 0 && r.acquired) {
                assert_true(r.lock_token > m.last_token || r.lock_token == p->token);
                m.last_token = p->token = r.lock_token;
                acquired++;
            } else if (p->method == RPC_LOCK_KEEPALIVE && r.error == 0) {
                assert_int_equal(p->token, m.last_token);
            } else if (r.error == KV_EFENCED || p->method == RPC_LOCK_RELEASE) {
                lost += r.error == KV_EFENCED;
                p->token = 0;
            }
            p->is_asking = false;
            p->ask_ms = now_ms(&m) + below(&m, 3) * 150; /* Too late, now and then. */
        }
    }
    assert_true(acquired > 15 && lost > 10);
    rpc_decoder_close(&m.decoder);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_answer_is_that_of_the_model),
        cmocka_unit_test(no_grant_is_reported_after_a_newer_token_was_issued),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/group_lock_model", tests, NULL, NULL);
}
