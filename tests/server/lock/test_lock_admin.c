/* tests/server/lock/test_lock_admin.c - lock.list and lock.revoke, and the feature
 * level that they share with numeric compares and long TTLs. */
#include "rpc/feature_level.h"
#include "rpc/method.h"
#include "rpc/waits.h"
#include "server/group/group_internal.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"

enum {
    NAMES_BYTES = 1024,
    FENCED_KEYS = 32, /* Enough to reach every group. */
};

/* Takes a permit and returns its token. */
static uint64_t acquire(struct net *net, struct net_client *c, const char *name,
                        const char *owner, uint32_t permits)
{
    struct rpc_request q;
    struct outcome said;

    net_request_of(&q, RPC_SEM_ACQUIRE);
    q.key = kv_bytes_str(name);
    q.permits = permits;
    q.options.owner = kv_bytes_str(owner);
    q.options.ttl_ms = 600 * 1000;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_ttl_ms);
    said = call(net, c, &q);
    assert_true(said.error == 0 && said.reply.acquired);
    return said.reply.lock_token;
}

static bool revoke_token(struct net *net, struct net_client *c, const char *name,
                         uint64_t token)
{
    struct rpc_request q;
    struct outcome said;

    net_request_of(&q, RPC_LOCK_REVOKE);
    q.key = kv_bytes_str(name);
    q.token = token;
    said = call(net, c, &q);
    assert_string_equal(said.text, "");
    return said.reply.released;
}

/* Returns how many of FENCED_KEYS puts with this fence are accepted. */
static int fenced_puts(struct net *net, struct net_client *c, const char *name,
                       uint64_t token)
{
    int accepted = 0;

    for (int i = 0; i < FENCED_KEYS; i++) {
        struct rpc_request q;
        char key[16];
        int error;

        net_request_of(&q, RPC_KV_PUT);
        q.key = kv_bytes(key, (size_t)snprintf(key, sizeof key, "key%d", i));
        q.options.fence_lock = kv_bytes_str(name);
        q.options.fence_token = token;
        q.options.has = RPC_OPT_BIT(RPC_OPT_fence);
        error = call(net, c, &q).error;
        assert_true(error == 0 || error == KV_EFENCED);
        accepted += error == 0;
    }
    return accepted;
}

/* Reads all pages of [begin, end), and checks that no cursor reveals a name. */
static const char *names_list(struct net *net, struct net_client *c, const char *begin,
                              const char *end, uint32_t limit)
{
    static char names[NAMES_BYTES];
    uint8_t next[KV_BOUND_BYTES_MAX];
    struct rpc_reply r = {.more = true};
    struct rpc_item item = {0};
    struct rpc_decoder d;
    struct rpc_request q;
    size_t len = 0;

    names[0] = '\0';
    net_request_of(&q, RPC_LOCK_LIST);
    q.begin = kv_bytes_str(begin);
    q.end = kv_bytes_str(end);
    q.options.limit = limit;
    q.options.has = RPC_OPT_BIT(RPC_OPT_limit);
    assert_int_equal(rpc_decoder_init(&d), 0);
    while (r.more) {
        assert_int_equal(net_call(net, c, &q, &d, &r), 0);
        assert_int_equal(r.error, 0);
        assert_true(r.items.count <= limit);
        for (uint32_t i = 0; i < r.items.count; i++) {
            rpc_reply_list_item_get(&r.items, i, &item);
            len += (size_t)snprintf(names + len, sizeof names - len, "%.*s ",
                                    (int)item.key.len, (const char *)item.key.data);
        }
        if (r.more) {
            assert_int_equal(r.next.len, item.key.len + 1);
            assert_memory_equal(r.next.data, item.key.data, item.key.len);
            memcpy(next, r.next.data, r.next.len);
            q.begin = kv_bytes(next, r.next.len);
        }
    }
    rpc_decoder_close(&d);
    return names;
}

static void lists_the_permitted_locks_in_pages_of_any_size(void **state)
{
    static const char *const held[] = {"a1", "a2",    "a3",    "b1",    "c1",
                                       "c2", "{t}a1", "{t}a2", "{t}b1", "{t}c1"};
    static const struct {
        const char *permissions, *begin, *end, *names;
    } rows[] = {
        {"l:", "", "", "a1 a2 a3 b1 c1 c2 {t}a1 {t}a2 {t}b1 {t}c1 "},
        {"l:", "a2", "c2", "a2 a3 b1 c1 "},
        {"l:a l:c r:", "", "", "a1 a2 a3 c1 c2 "},
        {"l:a l:c", "a3", "c2", "a3 c1 "},
        {"l:a l:c", "b", "c", ""},
        {"l:{t}a l:{t}c l:{t}d", "", "", "{t}a1 {t}a2 {t}c1 "},
        {"rwd:", "", "", ""},
        {"", "", "", ""},
    };
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root");

    for (size_t i = 0; i < KV_ARRAY_COUNT(held); i++) {
        (void)acquire(net, root, held[i], "owner", 1 + (uint32_t)i % 2);
    }
    assert_true(revoke_token(net, root, "a4", acquire(net, root, "a4", "owner", 1)));
    assert_int_equal(call_on_key(net, root, RPC_KV_PUT, "a0").error, 0);
    assert_string_equal(names_list(net, root, "", "", 100), rows[0].names);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct net_client *ann;

        user_put(net, "ann", rows[i].permissions);
        ann = connect_as(net, 1 + (uint32_t)i % NODES, "ann");
        for (uint32_t limit = 1; limit <= 4; limit++) {
            assert_string_equal(names_list(net, ann, rows[i].begin, rows[i].end, limit),
                                rows[i].names);
        }
        net_disconnect(net, ann);
    }
}

static void no_group_accepts_a_revoked_token(void **state)
{
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root");
    uint64_t token = acquire(net, root, "job", "old", 1);
    struct rpc_request keepalive;

    user_put(net, "ann", "l:job"); /* Revoking needs no permission for keys. */
    assert_int_equal(fenced_puts(net, root, "job", token), FENCED_KEYS);
    assert_true(revoke_token(net, connect_as(net, 2, "ann"), "job", token));
    assert_int_equal(fenced_puts(net, root, "job", token), 0);

    net_request_of(&keepalive, RPC_LOCK_KEEPALIVE);
    keepalive.key = kv_bytes_str("job");
    keepalive.token = token;
    assert_int_equal(call(net, root, &keepalive).error, KV_EFENCED);
    token = acquire(net, root, "job", "new", 1);
    assert_int_equal(fenced_puts(net, root, "job", token), FENCED_KEYS);
}

static void revoking_another_token_leaves_the_holder_alone(void **state)
{
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root");
    uint64_t old = acquire(net, root, "job", "old", 1);
    uint64_t token;

    assert_true(revoke_token(net, root, "job", old));
    token = acquire(net, root, "job", "new", 1);
    assert_false(revoke_token(net, root, "job", old));
    assert_false(revoke_token(net, root, "job", token - 1));
    assert_false(revoke_token(net, root, "job", token + 1));
    assert_false(revoke_token(net, root, "job", UINT64_MAX));
    assert_int_equal(fenced_puts(net, root, "job", token), FENCED_KEYS);
}

static void revoking_a_permit_leaves_the_other_holders_alone(void **state)
{
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root");
    uint64_t first = acquire(net, root, "cpu", "first", 3);
    uint64_t second = acquire(net, root, "cpu", "second", 3);
    uint64_t third = acquire(net, root, "cpu", "third", 3);

    assert_true(revoke_token(net, root, "cpu", second));
    assert_int_equal(fenced_puts(net, root, "cpu", first), FENCED_KEYS);
    assert_int_equal(fenced_puts(net, root, "cpu", third), FENCED_KEYS);
}

static void a_batch_of_keepalives_needs_every_permission(void **state)
{
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root");
    struct rpc_under other = {.lock = kv_bytes_str("{t}b")};
    uint8_t under[RPC_UNDER_BYTES_MAX];
    struct rpc_request q;

    other.token = acquire(net, root, "{t}b", "owner", 1);
    net_request_of(&q, RPC_LOCK_KEEPALIVE);
    q.key = kv_bytes_str("{t}a");
    q.token = acquire(net, root, "{t}a", "owner", 1);
    q.options.under = kv_bytes(under, (size_t)(rpc_under_put(under, &other) - under));
    q.options.has |= RPC_OPT(under);
    user_put(net, "ann", "l:{t}a");
    user_put(net, "bob", "l:{t}");
    for (uint32_t node = 1; node <= 3; node++) { /* Two of them forward it. */
        assert_int_equal(call(net, connect_as(net, node, "ann"), &q).error, KV_EDENIED);
        assert_int_equal(call(net, connect_as(net, node, "bob"), &q).reply.count, 1);
    }
}

static void long_ttls_are_capped_only_for_readers_without_the_option(void **state)
{
    static const uint64_t ttls_ms[] = {KV_TTL_MS_MAX + UINT64_C(1), UINT32_MAX,
                                       UINT64_C(1) << 32, UINT64_C(1) << 62};
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root");

    for (size_t i = 0; i < KV_ARRAY_COUNT(ttls_ms); i++) {
        uint64_t capped_ms = KV_MIN(ttls_ms[i], (uint64_t)UINT32_MAX);
        struct rpc_request q;

        net_request_of(&q, RPC_KV_PUT);
        q.options.long_ttl_ms = ttls_ms[i];
        q.options.has = RPC_OPT_BIT(RPC_OPT_long_ttl_ms);
        assert_int_equal(call(net, root, &q).error, 0);
        net_request_of(&q, RPC_KV_GET);
        assert_in_range(call(net, root, &q).reply.ttl_ms, capped_ms - 1000, capped_ms);
        q.options.long_ttl = true;
        q.options.has = RPC_OPT_BIT(RPC_OPT_long_ttl);
        assert_in_range(call(net, root, &q).reply.ttl_ms, ttls_ms[i] - 1000,
                        ttls_ms[i]);
    }
}

/* The last of the locks {t}a0 to {t}a3 takes the page beyond KV_SCAN_BYTES_MAX. */
static void a_page_of_large_locks_ends_between_two_permissions(void **state)
{
    static const uint8_t value[KV_SCAN_BYTES_MAX / 4];
    static const char *const names[] = {"{t}a0", "{t}a1", "{t}a2",
                                        "{t}a3", "{t}b",  "{t}c"};
    struct net *net = *state;
    struct net_client *ann;
    struct node *n = net->nodes[leader_of(net, "{t}")].node;
    struct state *st =
        group_state(node_group(n, map_group_for_key(&n->map, kv_bytes_str("{t}"))));
    bool existed;

    user_put(net, "ann", "l:{t}a l:{t}c");
    ann = connect_as(net, leader_of(net, "{t}"), "ann");
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) { /* A list decodes no row. */
        struct row row = {.kind = ROW_LOCK,
                          .rev = 1,
                          .key = kv_bytes_str(names[i]),
                          .value = kv_bytes(value, sizeof value)};

        assert_int_equal(state_put(st, &row), 0);
    }
    assert_string_equal(names_list(net, ann, "", "", 100),
                        "{t}a0 {t}a1 {t}a2 {t}a3 {t}c ");
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        assert_int_equal(state_del(st, ROW_LOCK, kv_bytes_str(names[i]), &existed), 0);
    }
}

REDIS_TESTS_MAIN(AUTH_TEST(lists_the_permitted_locks_in_pages_of_any_size),
                 AUTH_TEST(no_group_accepts_a_revoked_token),
                 AUTH_TEST(revoking_another_token_leaves_the_holder_alone),
                 AUTH_TEST(revoking_a_permit_leaves_the_other_holders_alone),
                 AUTH_TEST(a_batch_of_keepalives_needs_every_permission),
                 AUTH_TEST(long_ttls_are_capped_only_for_readers_without_the_option),
                 AUTH_TEST(a_page_of_large_locks_ends_between_two_permissions))
