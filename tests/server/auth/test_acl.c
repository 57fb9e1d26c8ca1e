/* tests/server/auth/test_acl.c - the permissions that each method, option and verb
 * requires. */
#include "rpc/waits.h"
#include "server/node_parts.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"

/* Returns the permissions that a method requires on the keys of net_request_of(). "A"
 * is admin; "" requires only a login. */
static const char *needs_of(enum rpc_method method)
{
    static const struct {
        const char *names, *needs;
    } rows[] = {
        {"kv.get kv.range kv.count bf.exists bf.mexists bf.info ", "r"},
        {"kv.put kv.add ", "w"},
        {"kv.touch ", "wd"},
        {"kv.del kv.delrange ", "d"},
        {"kv.cas kv.incr kv.getset bf.reserve bf.add bf.madd bf.load ", "rw"},
        {"kv.txn ", "r"},
        {"kv.watch ", "rn"},
        {"kv.history ", "rnh"},
        {"hello kv.unwatch session.open session.keepalive session.close cluster.status "
         "cluster.map cluster.moves cluster.door cluster.facts cluster.waits "
         "lock.list ",
         ""},
    };
    char name[64];

    (void)snprintf(name, sizeof name, "%s ", rpc_method_name(method));
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        if (strstr(rows[i].names, name) != NULL) {
            return rows[i].needs;
        }
    }
    return rpc_method_kind(method) == RPC_KIND_LOCK ? "l" : "A";
}

/* The request succeeds with exactly `needs` on `prefix`, and fails if any of those
 * permissions is missing. */
static void assert_needs(struct net *net, struct rpc_request *q, const char *needs,
                         const char *prefix)
{
    struct net_client *c;
    char words[128];

    for (const char *lacking = needs; *lacking != '\0'; lacking++) {
        size_t len = 0;

        for (const char *at = "rwdlnhA"; *at != '\0'; at++) {
            len += (size_t)snprintf(words + len, sizeof words - len, "%c:%s ", *at,
                                    *at == *lacking && *at != 'A' ? "z" : "");
            len -= *at == *lacking && *at == 'A' ? 3 : 0;
        }
        words[len] = '\0';
        user_put(net, "ann", words);
        c = connect_as(net, 2, "ann");
        if (call(net, c, q).error != KV_EDENIED) {
            fail_msg("%s is served with %s", rpc_method_name(q->method), words);
        }
        net_disconnect(net, c);
    }
    (void)snprintf(words, sizeof words, "%s%s%s", needs, *needs != '\0' ? ":" : "",
                   *needs == 'A' || *needs == '\0' ? "" : prefix);
    user_put(net, "ann", words);
    c = connect_as(net, 2, "ann");
    if (call(net, c, q).error == KV_EDENIED) {
        fail_msg("%s is refused with %s", rpc_method_name(q->method), words);
    }
    net_disconnect(net, c);
}

static void each_method_needs_its_permissions_and_no_more(void **state)
{
    struct net *net = *state;

    for (int method = RPC_UNKNOWN + 1; method < RPC_METHODS_COUNT; method++) {
        struct net_client *anonymous = connect_tls(net, 1, NULL);
        struct rpc_request q;
        char prefix[64];

        net_request_of(&q, (enum rpc_method)method);
        assert_int_equal(call(net, anonymous, &q).error,
                         method == RPC_HELLO ? 0 : KV_EDENIED);
        net_disconnect(net, anonymous);
        if (net_is_for_nodes(q.method)) {
            assert_int_equal(call(net, connect_tls(net, 1, "root"), &q).error,
                             net_error_of(q.method));
            continue;
        }
        (void)snprintf(prefix, sizeof prefix, "%.*s", (int)q.key.len,
                       (const char *)q.key.data);
        q.options.dry_run = rpc_method_changes_map(q.method);
        q.options.has |= q.options.dry_run ? RPC_OPT_BIT(RPC_OPT_dry_run) : 0;
        assert_needs(net, &q, needs_of(q.method), prefix);
    }
}

static void options_require_additional_permissions(void **state)
{
    struct net *net = *state;
    struct rpc_request q;

    net_request_of(&q, RPC_KV_PUT);
    q.options.ttl_ms = 5000;
    q.options.has = RPC_OPT_BIT(RPC_OPT_ttl_ms);
    assert_needs(net, &q, "wd", "a");
    q.method = RPC_KV_GETSET;
    assert_needs(net, &q, "rwd", "a");

    net_request_of(&q, RPC_KV_PUT);
    q.options.long_ttl_ms = UINT64_C(1) << 32;
    q.options.has = RPC_OPT_BIT(RPC_OPT_long_ttl_ms);
    assert_needs(net, &q, "wd", "a");

    net_request_of(&q, RPC_KV_GET);
    q.options.fill_ms = 1;
    q.options.has = RPC_OPT_BIT(RPC_OPT_fill_ms);
    assert_needs(net, &q, "rw", "a");

    net_request_of(&q, RPC_KV_CAS);
    q.has_replacement = false;
    assert_needs(net, &q, "rd", "a");

    net_request_of(&q, RPC_KV_GET);
    q.options.fence_lock = kv_bytes_str("alock");
    q.options.fence_token = 1;
    q.options.has = RPC_OPT_BIT(RPC_OPT_fence);
    assert_needs(net, &q, "rl", "a");

    net_request_of(&q, RPC_KV_GET);
    q.options.has = RPC_OPT_BIT(RPC_OPT_level);
    for (int level = 0; level < RPC_LEVELS_COUNT; level++) {
        q.options.level = (enum rpc_level)level;
        assert_needs(net, &q, "r", "a");
    }
}

static void assert_txn_needs(struct net *net, const struct rpc_txn *txn,
                             const char *needs)
{
    struct rpc_request q;
    struct buf packed;

    buf_init(&packed, 4096);
    rpc_txn_encode(&packed, txn);
    rpc_request_init(&q, RPC_KV_TXN, 0);
    q.txn_packed = buf_bytes(&packed);
    assert_needs(net, &q, needs, "{a}");
    buf_close(&packed);
}

static void each_item_of_a_transaction_needs_what_its_method_does(void **state)
{
    static const char *const needs[RPC_TXN_VERBS_COUNT] = {
        [RPC_TXN_GET] = "r",   [RPC_TXN_PUT] = "w",   [RPC_TXN_DEL] = "d",
        [RPC_TXN_INCR] = "rw", [RPC_TXN_RANGE] = "r", [RPC_TXN_ADD] = "w"};
    struct rpc_txn_compare compare = {.key = kv_bytes_str("{a}x"), .rev = 1};
    struct rpc_txn_op op = {.key = compare.key, .value = kv_bytes_str("{a}y")};
    struct net *net = *state;

    for (int what = 0; what < RPC_TXN_WHATS_COUNT; what++) {
        compare.what = (enum rpc_txn_what)what;
        assert_txn_needs(net,
                         &(struct rpc_txn){.compares = &compare, .compares_count = 1},
                         what == RPC_TXN_LOCK ? "l" : "r");
    }
    for (int i = 0; i < 2 * RPC_TXN_VERBS_COUNT; i++) {
        struct rpc_txn txn = {.ops = {&op, &op}};

        op.verb = (enum rpc_txn_verb)(i / 2);
        txn.ops_count[i % 2] = 1;
        assert_txn_needs(net, &txn, needs[op.verb]);
    }
    op = (struct rpc_txn_op){.verb = RPC_TXN_PUT, .key = op.key, .ttl_ms = 1000};
    assert_txn_needs(net, &(struct rpc_txn){.ops = {&op}, .ops_count = {1}}, "wd");
    op.verb = RPC_TXN_INCR;
    assert_txn_needs(net, &(struct rpc_txn){.ops = {&op}, .ops_count = {1}}, "rwd");
}

static struct outcome over(struct net *net, struct net_client *c,
                           enum rpc_method method, const char *begin, const char *end)
{
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    q.group = q.node = 1; /* For kv.history. */
    q.is_range = true;
    q.begin = kv_bytes_str(begin);
    q.end = kv_bytes_str(end);
    return call(net, c, &q);
}

static void a_range_needs_permission_for_all_of_its_keys(void **state)
{
    static const enum rpc_method methods[] = {
        RPC_KV_RANGE, RPC_KV_COUNT, RPC_KV_DELRANGE, RPC_KV_WATCH, RPC_KV_HISTORY};
    struct net *net = *state;
    struct net_client *c;

    user_put(net, "role", "*h:c");
    user_put(net, "ann", "*h:b like:role");
    c = connect_as(net, 1, "ann");
    for (size_t i = 0; i < KV_ARRAY_COUNT(methods); i++) {
        assert_int_equal(over(net, c, methods[i], "b", "d").error, 0);
        assert_int_equal(over(net, c, methods[i], "b", "d\1").error, KV_EDENIED);
        assert_int_equal(over(net, c, methods[i], "a\377", "c").error, KV_EDENIED);
        assert_int_equal(over(net, c, methods[i], "b", "").error, KV_EDENIED);
        assert_int_equal(over(net, c, methods[i], "", "c").error, KV_EDENIED);
    }
}

static void refusals_say_what_to_do(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    user_put(net, "shop", "*:shop/ r:rates/");
    c = connect_as(net, 1, "shop");
    assert_string_equal(
        call_on_key(net, c, RPC_KV_PUT, "pay/7").text,
        "user shop lacks the write permission on pay/7; grant it with: kvctl user "
        "allow shop write:pay/");
    assert_string_equal(
        over(net, c, RPC_KV_RANGE, "", "").text,
        "user shop may read only part of this range: rates/ shop/; try: kvctl range "
        "--prefix shop/");
    assert_has(call_on_key(net, c, RPC_KV_GET, "{a,b}/c").text, "shop read:'{a,b}/'");
    assert_has(over(net, c, RPC_KV_DELRANGE, "a", "z").text, "del --prefix shop/");
    assert_has(over(net, c, RPC_KV_DELRANGE, "shop/5", "z").text,
               "del --prefix PREFIX");
    assert_has(over(net, c, RPC_KV_DELRANGE, "a", "shop/5").text,
               "del --prefix PREFIX");
    assert_has(call_on_key(net, c, RPC_KV_GET, "$(reboot)/a").text,
               "allow shop read:PREFIX");
    assert_has(call_on_key(net, c, RPC_USER_LIST, "shop").text,
               "user allow shop admin");
    assert_has(over(net, c, RPC_KV_HISTORY, "shop/", "shop0").text,
               "user allow shop history:shop/");
    user_put(net, "ann", "r:a");
    assert_has(over(net, connect_as(net, 1, "ann"), RPC_KV_HISTORY, "b/", "b0").text,
               "kvctl user allow ann read,watch,history:b/");
    user_put(net, "ann", "*: h:shop/");
    assert_string_equal(
        over(net, connect_as(net, 1, "ann"), RPC_KV_HISTORY, "", "").text,
        "user ann may see the history of only part of this range: shop/; try: kvctl "
        "history --prefix shop/");
}

static void a_lock_declared_as_held_needs_permission(void **state)
{
    struct net *net = *state;
    uint8_t under[128], *end = under;
    struct rpc_request q;

    user_put(net, "ann", "l:lock l:mine");
    end = rpc_under_put(end,
                        &(struct rpc_under){.lock = kv_bytes_str("mine"), .token = 1});
    end = rpc_under_put(end,
                        &(struct rpc_under){.lock = kv_bytes_str("other"), .token = 1});
    net_request_of(&q, RPC_LOCK_ACQUIRE);
    q.options.under = kv_bytes(under, (size_t)(end - under));
    q.options.has |= RPC_OPT_BIT(RPC_OPT_under);
    assert_has(call(net, connect_as(net, 1, "ann"), &q).text,
               "ann lacks the lock permission on other;");
}

static void a_client_cannot_act_as_another_user(void **state)
{
    struct net *net = *state;
    struct rpc_request q;

    user_put(net, "ann", "A");
    net_request_of(&q, RPC_USER_SET);
    q.key = kv_bytes_str("root");
    q.options.by = kv_bytes_str("\4root");
    q.options.has = RPC_OPT_BIT(RPC_OPT_by);
    assert_string_equal(call(net, connect_as(net, 1, "ann"), &q).text,
                        "option by is reserved for nodes");
}

static void note_error(struct node *n, void *owner, const struct rpc_reply *reply)
{
    (void)n;
    *(int *)owner = reply->error;
}

static void a_request_without_a_principal_may_do_nothing(void **state)
{
    struct node *n = ((struct net *)*state)->nodes[1].node;
    struct request *req;
    int error = 0;

    assert_int_equal(request_new(n->requests, kv_bytes(NULL, 0), &req), 0);
    net_request_of(&req->rpc, RPC_KV_GET);
    req->origin = REQ_FROM_REDIS;
    req->on_done = note_error;
    req->owner = &error;
    node_request(n, req);
    assert_int_equal(error, KV_EDENIED);
}

REDIS_TESTS_MAIN(AUTH_TEST(each_method_needs_its_permissions_and_no_more),
                 AUTH_TEST(options_require_additional_permissions),
                 AUTH_TEST(each_item_of_a_transaction_needs_what_its_method_does),
                 AUTH_TEST(a_range_needs_permission_for_all_of_its_keys),
                 AUTH_TEST(refusals_say_what_to_do),
                 AUTH_TEST(a_lock_declared_as_held_needs_permission),
                 AUTH_TEST(a_client_cannot_act_as_another_user),
                 AUTH_TEST(a_request_without_a_principal_may_do_nothing))
