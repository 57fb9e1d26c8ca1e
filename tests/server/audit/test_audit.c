/* tests/server/audit/test_audit.c - audit records and seals on three nodes with
 * authentication.
 * Tier: ci */
#include "common/base/step_size.h"
#include "rpc/admin/audit_check.h"
#include "server/audit/audit_internal.h"
#include "server/group/group_internal.h"
#include "tests/lib/mem_store_parts.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"
#include "tests/lib/node_http_fixture.h"

enum {
    FILE_BYTES = 16 * 1024,
    SEAL_MS = 3000,
    WRITTEN_MS = 300,
};

static int setup_small(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = NODES, .groups = GROUPS, .replicas = 3});

    for (uint32_t id = 1; id <= NODES; id++) {
        net->nodes[id].config.auth = RPC_AUTH_REQUIRED;
        net->nodes[id].config.audit_file_bytes = FILE_BYTES;
        net->nodes[id].config.audit_seal_ms = SEAL_MS;
    }
    net_start_ready(net);
    assert_true(net_run_until(net, all_have_users, NULL, PATIENCE_MS));
    net_run_ms(net, 500);
    *state = net;
    return 0;
}

#define SMALL_TEST(name) cmocka_unit_test_setup_teardown(name, setup_small, teardown)

static bool file_read(void *ctx, const char *name, struct kv_bytes *out)
{
    for (const struct mem_audit_file *f = ((struct mem_store *)ctx)->audit; f != NULL;
         f = f->next) {
        if (strcmp(f->name, name) == 0) {
            *out = kv_bytes(f->data, f->len);
            return true;
        }
    }
    return false;
}

static uint64_t newest_of(struct net *net, uint32_t id, enum audit_chain chain,
                          uint32_t *out_count)
{
    uint64_t newest = 0;

    *out_count = 0;
    for (const struct mem_audit_file *f = net->nodes[id].store->audit; f != NULL;
         f = f->next) {
        newest = KV_MAX(newest, audit_file_number(chain, f->name));
        *out_count += audit_file_number(chain, f->name) != 0;
    }
    return newest;
}

/* Waits for pending writes, then counts the text in a node's audit files. ' stands for
 * a double quote. */
static uint32_t noted(struct net *net, uint32_t id, enum audit_chain chain,
                      const char *format, ...)
{
    char part[512];
    uint32_t count = 0;
    va_list args;

    va_start(args, format);
    (void)vsnprintf(part, sizeof part, format, args);
    va_end(args);
    for (char *quote; (quote = strchr(part, '\'')) != NULL;) {
        *quote = '"';
    }
    net_run_ms(net, WRITTEN_MS);
    for (const struct mem_audit_file *f = net->nodes[id].store->audit; f != NULL;
         f = f->next) {
        for (const uint8_t *at = f->data;
             audit_file_number(chain, f->name) != 0 &&
             (at = memmem(at, f->len - (size_t)(at - f->data), part, strlen(part))) !=
                 NULL;
             at++) {
            count++;
        }
    }
    return count;
}

#define assert_use(count, ...) \
    assert_int_equal(noted(net, 1, AUDIT_USE, __VA_ARGS__), count)
#define assert_admin(count, ...) \
    assert_int_equal(noted(net, 1, AUDIT_ADMIN, __VA_ARGS__), count)

/* Valid until the next call. */
static struct kv_bytes seals_of(struct net *net, uint32_t id)
{
    static uint8_t room[AUDIT_SEALS_MAX * AUDIT_SEAL_BYTES];
    struct net_client *root = connect_tls(net, 3, "root");
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply reply;

    rpc_request_init(&q, RPC_AUDIT_SEALS, 0);
    q.node = id;
    assert_int_equal(rpc_decoder_init(&d), 0);
    assert_int_equal(net_call(net, root, &q, &d, &reply), 0);
    assert_int_equal(reply.error, 0);
    assert_in_range(reply.value.len, 0, sizeof room);
    if (reply.value.len > 0) {
        memcpy(room, reply.value.data, reply.value.len);
    }
    rpc_decoder_close(&d);
    net_disconnect(net, root);
    return kv_bytes(room, reply.value.len);
}

static struct audit_verdict checked(struct net *net, enum audit_chain chain)
{
    struct audit_check c = {.chain = chain,
                            .node = 1,
                            .directory = net->nodes[1].store->identity.incarnation,
                            .seals = seals_of(net, 1),
                            .sha256 = secret_hash,
                            .read = file_read,
                            .ctx = net->nodes[1].store};
    struct audit_verdict v;
    uint32_t count;

    c.newest = newest_of(net, 1, chain, &count);
    audit_check(&c, &v);
    return v;
}

static void assert_sealed(struct net *net, enum audit_chain chain)
{
    struct audit_verdict v = checked(net, chain);

    assert_string_equal(v.finding, "");
    assert_true(v.last_n > 0 && !v.is_torn);
    assert_int_equal(v.sealed_n, v.last_n);
}

static void restart(struct net *net)
{
    assert_int_equal(net_start(net, 1), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, PATIENCE_MS));
    assert_true(net_run_until(net, all_have_users, NULL, PATIENCE_MS));
    net_run_ms(net, 500);
}

static struct auth_stats stats_of(struct net *net)
{
    struct auth_stats stats;

    auth_stats_get(net->nodes[1].node, &stats);
    return stats;
}

/* ---- users and administrators ---- */

static void each_node_says_what_has_changed_of_a_user(void **state)
{
    struct net *net = *state;
    struct user u = with_secret(SECRET);

    user_store(net, "web", (struct user){0}, "r:web/");
    user_put(net, "shop", "*:shop/ like:web");
    user_put(net, "shop", "*:shop/ r:pay/ like:web");
    user_put(net, "shop", "rw:shop/ A");
    u.secrets[0].until_ms = wall_of(net) + 60000;
    u.secrets[u.secrets_count++] = secret_of("kvd_other", 2);
    u.per_s_max = 1000;
    user_store(net, "shop", u, "rw:shop/ A");
    user_store(net, "shop", (struct user){.certificates_from_ms = 1}, "rw:shop/ A");
    user_store(net, "shop", u, NULL);

    for (uint32_t id = 1; id <= NODES; id++) {
        static const char *const lines[] = {
            "web add read:web/",
            "shop add all:shop/ like:web; secret",
            "shop allow read:pay/",
            "shop allow admin; revoke delete,lock,watch:shop/ read:pay/ like:web",
            "shop an old secret ends sooner; secret; --limit 1000/s",
            "shop cut; an old secret is gone; an old secret is gone; --limit 0/s",
            "shop del",
        };

        for (size_t i = 0; i < KV_ARRAY_COUNT(lines); i++) {
            assert_int_equal(
                noted(net, id, AUDIT_ADMIN,
                      "'who':'root','did':'user.set','what':'%s','ok':true", lines[i]),
                1);
        }
    }
}

static void a_change_is_noted_once_over_restarts(void **state)
{
    struct net *net = *state;

    user_put(net, "shop", "r:a/");
    assert_admin(1, "shop add");
    net_kill(net, 1);
    assert_true(net_run_until(net, net_is_ready, NULL, PATIENCE_MS));
    net_run_ms(net, 1000);
    user_put(net, "shop", "r:a/ r:b/");
    restart(net);
    assert_admin(1, "shop allow read:b/");

    user_put(net, "shop", "r:b/");
    net_kill(net, 1); /* Applied, and perhaps not written. */
    restart(net);
    assert_admin(1, "shop add");
    assert_admin(1, "shop allow read:b/");
    assert_admin(1, "shop revoke read:a/");
    assert_string_equal(checked(net, AUDIT_ADMIN).finding, "");
}

static void resharding_requests_are_logged_with_their_groups(void **state)
{
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root");
    struct rpc_request q;

    net_request_of(&q, RPC_CLUSTER_SET_GROUPS);
    q.value = kv_bytes_str("1-8,10");
    assert_int_equal(call(net, root, &q).error, KV_EBADREQUEST);
    net_request_of(&q, RPC_CLUSTER_CANCEL_GROUPS);
    assert_int_equal(call(net, root, &q).error, 0);
    assert_admin(1, "'cluster.set_groups','what':'groups 1-8,10','ok':false");
    assert_admin(1, "'cluster.cancel_groups','what':'resharding job','ok':true");
}

static void requests_of_administrators_have_files_of_their_own(void **state)
{
    struct net *net = *state;
    struct env_from from = from_of(net, "root");
    struct net_client *root;
    struct rpc_request q;

    user_put(net, "shop", "*:");
    (void)snprintf(from.name.user, sizeof from.name.user, "ann");
    root = net_connect_from(net, 1, &from);
    assert_int_equal(call_on_key(net, root, RPC_USER_LIST, "shop").error, 0);
    assert_int_equal(call_on_key(net, root, RPC_USER_LIST, "kvd_misplaced").error, 0);
    net_request_of(&q, RPC_CLUSTER_ADD);
    q.node = 4;
    q.token = 987654321;
    assert_int_equal(call(net, root, &q).error, KV_EBADREQUEST);
    assert_int_equal(
        call_on_key(net, connect_as(net, 1, "shop"), RPC_AUDIT_SEALS, "").error,
        KV_EDENIED);
    assert_int_equal(call_on_key(net, root, RPC_AUDIT_SEAL, "").error, KV_EDENIED);

    assert_admin(1, "'who':'root','person':'ann','from':'10.0.0.7','did':'user.list',"
                    "'what':'shop','ok':true");
    assert_admin(1, "'did':'user.list','ok':true");
    assert_admin(1, "'cluster.add','what':'node 4 1','ok':false,'error':'BAD_REQUEST'");
    assert_admin(0, "misplaced");
    assert_admin(0, "987654321");
    assert_admin(0, "audit.seals");
    assert_use(1, "'who':'shop','from':'10.0.0.7','did':'audit.seals','ok':false");
    assert_use(1,
               "'person':'ann','from':'10.0.0.7','did':'login','what':'certificate'");
}

/* ---- logins and refusals ---- */

static void repeated_events_are_summarized_once_a_minute(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    user_put(net, "shop", "r:a/");
    c = connect_as(net, 1, "shop");
    for (int i = 0; i < 5; i++) {
        assert_int_equal(call_on_key(net, c, RPC_KV_PUT, "a/1").error, KV_EDENIED);
        assert_int_equal(login(net, connect_tls(net, 1, NULL), "shop", "kvd_bad").error,
                         KV_EDENIED);
        assert_int_equal(
            login(net, connect_tls(net, 1, NULL), "kvd_oops", "kvd_bad").error,
            KV_EDENIED);
    }
    assert_use(1, "'who':'shop','from':'10.0.0.7','did':'login','what':'secret',"
                  "'ok':true");
    assert_use(1, "'did':'kv.put','key':'a/1','ok':false,'error':'DENIED'");
    assert_use(2, "'did':'login','what':'secret','ok':false");
    assert_use(0, "kvd_");

    net_run_ms(net, AUDIT_TALLY_MS);
    assert_use(3, "'error':'DENIED','times':4,");
    assert_int_equal(call_on_key(net, c, RPC_KV_PUT, "a/1").error, KV_EDENIED);
    assert_use(2, "'key':'a/1'");
    net_run_ms(net, AUDIT_TALLY_MS);
    assert_use(1, "'key':'a/1','ok':false,'error':'DENIED','times':1,");

    user_store(net, "shop", (struct user){0}, NULL);
    assert_use(1, "'who':'shop','from':'10.0.0.7','did':'thrown_out'");
}

static void a_denial_names_the_key_whose_check_failed(void **state)
{
    static const char *const requests[][2] = {
        {"kv.txn", "{'then':[['del','shop/1'],['del','pay/1']]}"},
        {"kv.txn", "{'compare':[['exists','pay/2','=',true]]}"},
        {"kv.put", "{'key':'shop/1','value':'','fence':['pay/3',1]}"},
        {"lock.acquire", "{'name':'shop/l','owner':'a','under':[['pay/4',1]]}"},
    };
    struct net *net = *state;
    struct net_client *c;

    user_put(net, "shop", "*:shop/");
    c = connect_tls(net, 1, "shop");
    for (size_t i = 0; i < KV_ARRAY_COUNT(requests); i++) {
        assert_response(web_call(net, c, requests[i][0], requests[i][1]), 403, "");
        assert_use(1, "'did':'%s','key':'pay/%zu','ok':false", requests[i][0], i + 1);
    }
    c = connect_tls(net, 1, "shop");
    assert_has(ask(net, c, "del shop/1 pay/5"), "-NOPERM");
    assert_has(ask(net, c, "subscribe pay/6"), "-NOPERM");
    assert_use(1, "'did':'del','key':'pay/5','ok':false");
    assert_use(1, "'did':'subscribe','key':'pay/6','ok':false");
    assert_use(0, "'key':'shop/");
}

static void certificates_are_logged_on_both_ports(void **state)
{
    struct net *net = *state;
    struct env_from from = from_of(net, "shop");
    struct node *n = net->nodes[1].node;
    struct kv_bytes none = {0};

    user_put(net, "shop", "r:a/");
    assert_int_equal(auth_http(n, &from, none, none), 0);
    assert_use(1,
               "'who':'shop','from':'10.0.0.7','did':'login','what':'http','ok':true");

    user_store(net, "shop", (struct user){.certificates_from_ms = wall_of(net) + 1},
               "r:a/");
    assert_int_equal(auth_http(n, &from, none, none), KV_EDENIED);
    assert_use(1, "'did':'login','what':'http','ok':false");
    (void)net_connect_from(net, 1, &from);
    assert_use(1, "'did':'login','what':'certificate','ok':false");
}

static void subscriptions_that_reach_audited_keys_are_logged(void **state)
{
    static const struct {
        const char *command, *name;
        uint32_t lines;
    } rows[] = {
        {"psubscribe", "__keyspace@0__:pay/*", 1},
        {"psubscribe", "__keyspace@0__:p?y/1", 1},
        {"psubscribe", "__keyspace@*__:shop/*", 1},
        {"subscribe", "__keyspace@0__:pay/7", 1},
        {"subscribe", "__keyevent@0__:del", 1},
        {"subscribe", "pay/news", 1},
        {"psubscribe", "pa*", 1},
        {"psubscribe", "__keyspace@0__:shop/*", 0},
        {"subscribe", "__keyspace@0__:pay", 0},
        {"subscribe", "__keyspace@1__:pay/7", 0},
        {"subscribe", "shop/news", 0},
    };
    struct net *net = *state;

    user_put(net, "shop", "*: U:pay/");
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct net_client *c = connect_tls(net, 1, "shop");

        say(net, c, "%s %s\n", rows[i].command, rows[i].name);
        assert_has(hear(net, c, 1), ":1");
        assert_use(rows[i].lines, "'did':'%s','key':'%s','ok':true", rows[i].command,
                   rows[i].name);
    }
}

static void refusals_are_bounded_and_crowd_no_login_out(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    user_put(net, "shop", "r:a/");
    user_put(net, "web", "r:a/");
    c = connect_as(net, 1, "shop");
    for (int i = 0; i < AUDIT_TALLY_MAX + 10; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "b/%d", i);
        assert_int_equal(call_on_key(net, c, RPC_KV_GET, key).error, KV_EDENIED);
    }
    (void)connect_as(net, 1, "web");
    net_run_ms(net, AUDIT_TALLY_MS);

    assert_use(AUDIT_TALLY_MAX, "'did':'kv.get'");
    assert_use(1, "'did':'audit.refusals','times':10,");
    assert_use(1, "'who':'web'");
}

/* ---- audited prefixes ---- */

static void audited_keys_are_noted_with_their_revision(void **state)
{
    struct net *net = *state;
    struct net_client *c;
    struct rpc_request q;
    uint32_t forwarded = 0;

    user_store(net, "role", (struct user){0}, "U:pay/");
    user_put(net, "shop", "*: like:role");
    c = connect_as(net, 1, "shop");
    for (int i = 0; i < 12; i++) {
        char key[16];
        unsigned long long rev;

        (void)snprintf(key, sizeof key, "pay/%d", i);
        net_request_of(&q, RPC_KV_PUT);
        q.key = kv_bytes_str(key);
        q.value = kv_bytes_str("precious");
        rev = call(net, c, &q).reply.rev;
        assert_int_equal(call_on_key(net, c, RPC_KV_GET, key).error, 0);
        assert_use(1, "'kv.put','key':'%s','ok':true,'rev':%llu,", key, rev);
        assert_use(1, "'kv.get','key':'%s','ok':true,'rev':%llu,", key, rev);
        forwarded += leader_of(net, key) != 1;
    }
    assert_in_range(forwarded, 1, 11);
    assert_int_equal(call_on_key(net, c, RPC_KV_PUT, "other").error, 0);
    assert_int_equal(call_on_key(net, c, RPC_KV_CAS, "pay/1").error, 0);
    assert_int_equal(call_on_key(net, c, RPC_LOCK_ACQUIRE, "pay/\"\\\n\xff").error, 0);
    net_request_of(&q, RPC_KV_RANGE);
    assert_int_equal(call(net, c, &q).error, 0);
    q.end = kv_bytes(NULL, 0);
    assert_int_equal(call(net, c, &q).error, 0);
    net_request_of(&q, RPC_KV_WATCH);
    q.key = kv_bytes_str("p");
    q.options.prefix = true;
    q.options.has = RPC_OPT_BIT(RPC_OPT_prefix);
    assert_int_equal(call(net, c, &q).error, 0);

    assert_use(1, "'kv.cas','key':'pay/1','ok':true,'swapped':false");
    assert_use(1, "%s",
               "'lock.acquire','key':'pay/\\'\\\\x5c\\\\x0a\\\\xff','ok':true");
    assert_use(1, "'kv.range'");
    assert_use(1, "'kv.range','key':'a','end':'','ok':true");
    assert_use(1, "'kv.watch','what':'prefix','key':'p','ok':true");
    assert_use(0, "other");
    assert_use(0, "precious");
}

static void of_a_txn_the_branch_that_was_taken_is_noted(void **state)
{
    const struct rpc_txn_op then[] = {
        {.verb = RPC_TXN_PUT, .key = kv_bytes_str("{t}a"), .value = kv_bytes_str("zz")},
        {.verb = RPC_TXN_GET, .key = kv_bytes_str("{t}b")}};
    const struct rpc_txn_op other[] = {
        {.verb = RPC_TXN_DEL, .key = kv_bytes_str("{t}a")}};
    struct net *net = *state;
    struct rpc_request q;
    struct buf lists;

    user_put(net, "shop", "*: U:{t}a");
    buf_init(&lists, 1024);
    rpc_txn_encode(&lists, &(struct rpc_txn){NULL, {then, other}, 0, {2, 1}});
    rpc_request_init(&q, RPC_KV_TXN, 0);
    q.txn_packed = buf_bytes(&lists);
    assert_true(call(net, connect_as(net, 1, "shop"), &q).reply.succeeded);
    buf_close(&lists);

    assert_use(1, "kv.txn");
    assert_use(1, "'kv.txn','what':'put','key':'{t}a','ok':true,'rev':");
    assert_use(0, "zz");
}

static void redis_commands_are_noted_by_the_keys_that_they_name(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    user_put(net, "shop", "*:pay/ *:{p} *:free/ *:{db1} U:pay/ U:{p} U:{db1}x");
    c = connect_tls(net, 1, NULL);
    assert_has(ask(net, c, "GET pay/0"), "NOAUTH");
    assert_has(ask(net, c, "AUTH shop " SECRET), "OK");
    for (int i = 0; i < 8; i++) {
        char line[64];

        (void)snprintf(line, sizeof line, "SET pay/%d precious", i);
        assert_has(ask(net, c, line), "OK");
        assert_use(1, "'did':'set','key':'pay/%d','ok':true,'rev':", i);
    }
    assert_has(ask(net, c, "SET free/1 v"), "OK");
    assert_has(ask(net, c, "MGET pay/1 free/1 pay/2"), "precious");
    assert_has(ask(net, c, "INCR pay/1"), "ERR");
    assert_has(ask(net, c, "GET closed/1"), "NOPERM");
    (void)ask(net, c, "MULTI\nSET {p}a 1\nDEL {p}b\nEXEC");
    (void)ask(net, c, "KVD ONCE n APPEND {p}c 1");
    (void)ask(net, c, "EVAL return 1 {p}d precious");
    (void)ask(net, c, "KEYS *");
    (void)ask(net, c, "PUBLISH pay/news precious");
    assert_has(ask(net, c, "ACL USERS"), "NOPERM");
    (void)ask(net, c, "SELECT 1\nSET x1 1\nSET y1 1");

    assert_use(1, "'from':'10.0.0.7','did':'get','ok':false,'error':'DENIED'");
    assert_use(2, "'did':'mget','key':'pay/");
    assert_use(1, "'did':'incr','key':'pay/1','ok':false,'error':'BAD_REQUEST'");
    assert_use(1, "'did':'get','key':'closed/1','ok':false,'error':'DENIED'");
    assert_use(1, "'did':'set','key':'{p}a','ok':true");
    assert_use(1, "'did':'del','key':'{p}b','ok':true");
    assert_use(1, "'did':'append','key':'{p}c','ok':true");
    assert_use(1, "'did':'eval','key':'{p}d','ok':true");
    assert_use(1, "'did':'keys','db':0,'ok':true");
    assert_use(1, "'did':'publish','key':'pay/news','ok':true");
    assert_use(1, "'did':'acl','ok':false");
    assert_use(1, "'did':'set','key':'{db1}x1'");
    assert_use(0, "y1");
    assert_use(0, "free/");
    assert_use(0, "precious");
    assert_use(0, SECRET);
}

/* Each row runs on the leader of its keys and on a follower. `line` is logged once. */
static void redis_keys_and_outcomes_come_from_the_evaluation(void **state)
{
    static const struct {
        const char *commands, *line;
    } rows[] = {
        {"zunionstore u 1 pay/a", "'zunionstore','key':'{db1}pay/a','ok':true"},
        {"zinterstore u 2 x pay/b", "'zinterstore','key':'{db1}pay/b','ok':true"},
        {"kvd once n zunionstore u 1 pay/c", "'key':'{db1}pay/c','ok':true"},
        {"eval \"redis.call('incr', KEYS[1]) return {err = 'LIMIT x'}\" 1 pay/d",
         "'eval','key':'{db1}pay/d','ok':true"},
        {"eval \"redis.call('incr', KEYS[1]) return {err = 'NOPERM x'}\" 1 pay/e",
         "'eval','key':'{db1}pay/e','ok':true"},
        {"eval \"redis.call('incr', 'pay/f') redis.call('incr', 'pay/f')\" 0",
         "'eval','key':'{db1}pay/f','ok':true"},
        {"eval \"redis.call('incr', 'pay/g') error('NOPERM x', 0)\" 0",
         "'eval','key':'{db1}pay/g','ok':false,'error':'BAD_REQUEST'"},
        {"eval \"redis.call('get', 'pay/h') redis.call('publish', 'closed', 1)\" 0",
         "'eval','key':'{db1}pay/h','ok':false,'error':'DENIED'"},
        {"eval \"redis.call('publish', 'closed2', 1)\" 1 x",
         "'eval','key':'closed2','ok':false,'error':'DENIED'"},
        {"eval \"return redis.call('keys', '*')\" 0", "'keys','db':1,'ok':true"},
        {"multi\nincr pay/i\nhlen pay/i\nexec",
         "'incr','key':'{db1}pay/i','ok':false,'error':'BAD_REQUEST'"},
        {"incr x1\neval \"redis.call('incr', 'pay/j') error()\" 0\nincr x1",
         "'key':'{db1}pay/j'"},
        {"get pay/k", "'get','key':'{db1}pay/k','ok':true"},
        {"select 0\neval \"redis.call('get', 'loose')\" 0\nselect 1", "'key':'loose'"},
    };
    struct net *net = *state;
    uint32_t nodes[] = {leader_of(net, "{db1}"), follower_of(net, "{db1}")};

    user_put(net, "shop", "*:{db1} U:{db1}pay/ rU:loose");
    for (size_t n = 0; n < KV_ARRAY_COUNT(nodes); n++) {
        struct net_client *c = connect_tls(net, nodes[n], "shop");

        assert_asks(c, "select 1", "+OK");
        for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
            (void)ask(net, c, rows[i].commands);
            if (noted(net, nodes[n], AUDIT_USE, "%s", rows[i].line) != 1) {
                fail_msg("node %u: %s", nodes[n], rows[i].line);
            }
        }
        assert_int_equal(noted(net, nodes[n], AUDIT_USE, "DENIED"),
                         3); /* pay/h, both channels */
    }
}

/* The leader dies after the commit; its successor replies from the stored result. */
static void without_a_report_the_error_reply_of_a_script_is_unknown(void **state)
{
    struct net *net = *state;
    uint32_t leader = leader_of(net, "{db1}"), node = follower_of(net, "{db1}");
    struct group *g = node_group(net->nodes[leader].node, group_of(net, "{db1}"));
    struct net_client *c;
    raft_index applied;

    user_put(net, "shop", "*:{db1} U:{db1}pay/");
    c = connect_tls(net, node, "shop");
    assert_asks(c, "select 1\nset x 1", "+OK +OK");
    applied = group_applied(g);
    say(net, c,
        "eval \"redis.call('incr', KEYS[1]) return {err = 'NOPERM x'}\" 1 pay/a\n");
    net_run_us(net, net->delay_us + 1);
    net_cut(net, leader, node, true);
    net_run_ms(net, 20);
    assert_true(group_applied(g) > applied);
    net_kill(net, leader);
    assert_string_equal(hear(net, c, 1), "-NOPERM x");

    assert_int_equal(noted(net, node, AUDIT_USE,
                           "'eval','key':'{db1}pay/a','ok':false,'error':'UNKNOWN'"),
                     1);
    assert_asks(c, "get pay/a", "1");
}

static void audit_lines_that_exceed_a_report_are_counted_as_lost(void **state)
{
    struct net *net = *state;
    uint32_t logged;

    user_put(net, "shop", "*:{db1} U:{db1}");
    assert_asks(connect_tls(net, 1, "shop"),
                "select 1\neval \"local k = ('k'):rep(400) for i = 1, 3000 do "
                "redis.call('get', k .. i) end\" 0",
                "+OK _");
    logged = noted(net, 1, AUDIT_USE, "'did':'eval'");
    assert_in_range(logged, 2000, 2999);
    assert_int_equal(stats_of(net).audit_lost, 3000 - logged);
}

static void redis_lock_commands_are_logged_as_the_native_methods(void **state)
{
    struct net *net = *state;
    struct net_client *c;
    char token[32];

    user_put(net, "shop", "*:pay/ U:pay/");
    c = connect_tls(net, 1, "shop");
    (void)snprintf(token, sizeof token, "%s", ask(net, c, "kvd lock pay/l a 5000") + 1);
    say(net, c, "kvd renew pay/l %s\nkvd unlock pay/l %s\n", token, token);
    assert_string_equal(hear(net, c, 2), ":5000 :1");
    assert_has(ask(net, c, "kvd lock closed a 5000"), "-NOPERM");
    assert_has(ask(net, c, "kvd fence pay/l 1 set pay/k 1"), "-FENCED");

    assert_use(1, "'who':'shop','from':'10.0.0.7','did':'lock.acquire','key':'pay/l',"
                  "'ok':true");
    assert_use(1, "'lock.keepalive','key':'pay/l','ok':true");
    assert_use(1, "'lock.release','key':'pay/l','ok':true");
    assert_use(1, "'lock.acquire','key':'closed','ok':false,'error':'DENIED'");
    assert_use(1, "'set','key':'pay/k','ok':false,'error':'FENCED'");
}

static void a_del_over_slots_is_noted_once_and_only_if_it_is_done(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    user_put(net, "shop", "*:pay/ *:free/ U:pay/");
    c = connect_tls(net, 1, "shop");
    assert_has(ask(net, c, "DEL pay/1 closed/1"), "-NOPERM");
    assert_use(0, "pay/1");
    assert_asks(c, "DEL pay/1 free/1", ":0");
    assert_use(1, "'did':'del','key':'pay/1','ok':true");
}

/* ---- files ---- */

static void reads_make(struct net *net, uint32_t count)
{
    struct net_client *c = connect_as(net, 1, "shop");

    for (uint32_t i = 0; i < count; i++) {
        assert_int_equal(call_on_key(net, c, RPC_KV_GET, "a").error, 0);
    }
    net_disconnect(net, c);
    net_run_ms(net, WRITTEN_MS);
}

static void a_flood_of_lines_takes_only_its_own_oldest_files(void **state)
{
    struct net *net = *state;
    uint32_t count;

    user_put(net, "shop", "rU:");
    net->nodes[1].node->config.audit_seal_ms = 600 * 1000;
    net_run_ms(net, 2 * SEAL_MS);
    reads_make(net, 20 * FILE_BYTES / 150);
    assert_true(checked(net, AUDIT_USE).sealed_n > checked(net, AUDIT_USE).first_n);
    net->nodes[1].node->auth->audit->seal_ms = 0;
    net->nodes[1].node->config.audit_seal_ms = SEAL_MS;
    net_run_ms(net, 2 * SEAL_MS);

    assert_true(newest_of(net, 1, AUDIT_USE, &count) > 17);
    assert_int_equal(count, 16);
    for (const struct mem_audit_file *f = net->nodes[1].store->audit; f != NULL;
         f = f->next) {
        assert_in_range(f->len, 1, FILE_BYTES + 256);
    }
    assert_admin(1, "shop add");
    assert_sealed(net, AUDIT_USE);
    assert_sealed(net, AUDIT_ADMIN);
}

static void the_chain_continues_after_a_torn_line(void **state)
{
    static const char half[] = "{\"n\":99,\"t\":\"20";
    struct net *net = *state;
    struct store *s = &net->nodes[1].store->base;
    struct kv_bytes file = {0};

    user_put(net, "shop", "rU:");
    for (int in_new_file = 0; in_new_file <= 1; in_new_file++) {
        reads_make(net, 1);
        net_kill(net, 1);
        assert_true(file_read(s, "1.jsonl", &file));
        assert_int_equal(s->ops->audit_append(s, in_new_file ? "2.jsonl" : "1.jsonl",
                                              in_new_file ? 0 : file.len,
                                              kv_bytes_str(half)),
                         0);
        restart(net);
    }
    reads_make(net, 1);
    net_run_ms(net, 2 * SEAL_MS);

    assert_use(2, "'did':'audit.torn','bytes':%zu,", strlen(half));
    assert_use(3, "kv.get");
    assert_sealed(net, AUDIT_USE);
}

static void a_full_disk_loses_lines_and_stops_nothing(void **state)
{
    struct net *net = *state;
    struct net_client *c;
    uint64_t lines;

    user_put(net, "shop", "rU:");
    c = connect_as(net, 1, "shop");
    net_run_ms(net, 2 * SEAL_MS);
    lines = stats_of(net).audit_lines;
    net->nodes[1].store->is_full = true;
    for (int i = 0; i < 7; i++) {
        assert_int_equal(call_on_key(net, c, RPC_KV_GET, "a").error, 0);
        net_run_ms(net, WRITTEN_MS);
    }
    assert_int_equal(stats_of(net).audit_lost, 7);
    assert_int_equal(stats_of(net).audit_lines, lines);
    assert_int_equal(net_lines(net, "audit lines=lost"), 1);

    net->nodes[1].store->is_full = false;
    net_run_ms(net, 5000 + 2 * SEAL_MS);
    assert_use(1, "'did':'audit.lost','lines':7,");
    assert_sealed(net, AUDIT_USE);
}

static void a_disk_that_lags_loses_what_the_queue_cannot_hold(void **state)
{
    struct net *net = *state;
    struct audit *a = net->nodes[1].node->auth->audit;
    uint32_t count = 0;

    for (; stats_of(net).audit_lost < 3; count++) {
        assert_true(count < AUDIT_QUEUE_BYTES_MAX);
        (void)audit_begin(a, &(struct audit_who){0}, "test");
        audit_queue(a, AUDIT_USE, (struct audit_record){0});
    }
    step_size_set(UINT32_MAX); /* The store in memory copies its file at each write. */
    net_run_ms(net, 2000);
    step_size_set(0);

    assert_use(1, "'did':'audit.lost','lines':3,");
    assert_int_equal(stats_of(net).audit_lines, count - 3);
}

static void a_file_that_was_cut_stays_as_it_is(void **state)
{
    struct net *net = *state;
    struct store *s = &net->nodes[1].store->base;

    user_put(net, "shop", "rU:");
    reads_make(net, 3);
    assert_int_equal(s->ops->audit_cut(s, "1.jsonl", 0), 0);
    reads_make(net, 1);

    assert_use(1, "kv.get");
    assert_string_equal(checked(net, AUDIT_USE).finding, "1.jsonl: is missing");
}

static void nothing_is_audited_without_authentication(void **state)
{
    struct net *net = *state;

    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    net_run_ms(net, 2000);
    assert_null(net->nodes[1].store->audit);
}

/* ---- seals ---- */

static bool has_stopped(struct net *net, void *ctx)
{
    (void)ctx;
    return node_stopped(net->nodes[1].node);
}

static void a_clean_stop_writes_what_was_counted_and_seals(void **state)
{
    struct net *net = *state;

    user_put(net, "shop", "r:");
    (void)connect_as(net, 1, "shop");
    (void)connect_as(net, 1, "shop");
    assert_int_equal(seals_of(net, 1).len, 0);
    node_stop(net->nodes[1].node);
    assert_true(net_run_until(net, has_stopped, NULL, PATIENCE_MS));
    net_kill(net, 1);

    assert_use(1, "'what':'secret','ok':true,'times':1,");
    assert_sealed(net, AUDIT_USE);
    assert_sealed(net, AUDIT_ADMIN);
}

static void only_what_is_new_is_sealed_and_the_last_ones_are_kept(void **state)
{
    struct net *net = *state;
    struct audit_seal first, later;
    struct kv_bytes seals;
    struct net_client *c;

    user_put(net, "shop", "rU:");
    net_run_ms(net, 5 * SEAL_MS);
    net_kill(net, 1);
    restart(net);
    net_run_ms(net, 2 * SEAL_MS);
    seals = seals_of(net, 1);
    assert_true(audit_seal_next(&seals, &first));
    assert_int_equal(seals.len, 0);

    net->nodes[1].node->config.audit_seal_ms = 1;
    c = connect_as(net, 1, "shop");
    for (int i = 0; i < AUDIT_SEALS_MAX + 20; i++) {
        assert_int_equal(call_on_key(net, c, RPC_KV_GET, "a").error, 0);
        net_run_ms(net, 110);
    }
    seals = seals_of(net, 1);
    assert_int_equal(seals.len, AUDIT_SEALS_MAX * AUDIT_SEAL_BYTES);
    assert_true(audit_seal_next(&seals, &later));
    assert_true(later.heads[AUDIT_USE].n > first.heads[AUDIT_USE].n + 10);
    assert_sealed(net, AUDIT_USE);
}

REDIS_TESTS_MAIN(AUTH_TEST(each_node_says_what_has_changed_of_a_user),
                 AUTH_TEST(a_change_is_noted_once_over_restarts),
                 AUTH_TEST(resharding_requests_are_logged_with_their_groups),
                 AUTH_TEST(requests_of_administrators_have_files_of_their_own),
                 AUTH_TEST(repeated_events_are_summarized_once_a_minute),
                 AUTH_TEST(a_denial_names_the_key_whose_check_failed),
                 AUTH_TEST(certificates_are_logged_on_both_ports),
                 AUTH_TEST(subscriptions_that_reach_audited_keys_are_logged),
                 AUTH_TEST(refusals_are_bounded_and_crowd_no_login_out),
                 AUTH_TEST(audited_keys_are_noted_with_their_revision),
                 AUTH_TEST(of_a_txn_the_branch_that_was_taken_is_noted),
                 AUTH_TEST(redis_commands_are_noted_by_the_keys_that_they_name),
                 AUTH_TEST(redis_keys_and_outcomes_come_from_the_evaluation),
                 AUTH_TEST(without_a_report_the_error_reply_of_a_script_is_unknown),
                 AUTH_TEST(audit_lines_that_exceed_a_report_are_counted_as_lost),
                 AUTH_TEST(redis_lock_commands_are_logged_as_the_native_methods),
                 AUTH_TEST(a_del_over_slots_is_noted_once_and_only_if_it_is_done),
                 SMALL_TEST(a_flood_of_lines_takes_only_its_own_oldest_files),
                 SMALL_TEST(the_chain_continues_after_a_torn_line),
                 SMALL_TEST(a_full_disk_loses_lines_and_stops_nothing),
                 AUTH_TEST(a_disk_that_lags_loses_what_the_queue_cannot_hold),
                 AUTH_TEST(a_file_that_was_cut_stays_as_it_is),
                 REDIS_TEST(nothing_is_audited_without_authentication),
                 AUTH_TEST(a_clean_stop_writes_what_was_counted_and_seals),
                 SMALL_TEST(only_what_is_new_is_sealed_and_the_last_ones_are_kept))
