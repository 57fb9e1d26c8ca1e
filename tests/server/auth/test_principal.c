/* tests/server/auth/test_principal.c - unauthenticated clients, logins, per-user limits
 * and expiry of credentials. */
#include "rpc/event.h"
#include "server/admin/metrics.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"

static void a_client_without_login_learns_nothing(void **state)
{
    struct net *net = *state;
    struct net_client *c = connect_tls(net, 1, NULL);
    struct outcome said = call_on_key(net, c, RPC_HELLO, "a");
    struct buf page;

    assert_int_equal(said.error, 0);
    assert_true(said.reply.node == 0 && said.reply.cluster == 0 &&
                said.reply.time_ms == 0 && said.reply.version.len == 0);
    assert_has(call_on_key(net, c, RPC_CLUSTER_MAP, "a").text,
               "log in first: kvctl login kvds://USER@");
    user_put(net, "ann", "r:");
    assert_string_equal(login(net, c, "ann", "kvd_other").text, "wrong user or secret");
    assert_string_equal(login(net, c, "bob", SECRET).text, "wrong user or secret");
    assert_string_equal(login(net, c, "root", SECRET).text, "wrong user or secret");
    assert_int_equal(login(net, c, "ann", SECRET).reply.node, 1);
    /* Still logged in. */
    assert_int_equal(call_on_key(net, c, RPC_HELLO, "a").reply.node, 1);
    assert_int_equal(call_on_key(net, c, RPC_KV_GET, "a").error, 0);

    buf_init(&page, (size_t)1024 * 1024);
    metrics_write(net->nodes[1].node, &page);
    buf_append(&page, "", 1);
    assert_has((const char *)page.data, "\nkvd_logins_refused_total 3\n");
    assert_has((const char *)page.data, "\nkvd_denied_total 1\n");
    buf_close(&page);
}

static void a_plaintext_client_gets_one_error(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1), *redis = net_connect(net, 1);

    user_put(net, "ann", "r:");
    assert_has(login(net, c, "ann", SECRET).text, "wants TLS; write kvds://");
    assert_has(ask(net, redis, "auth ann " SECRET), "-DENIED this port requires TLS");
    net_run_ms(net, 5);
    assert_false(c->open || redis->open);
}

static void a_client_without_login_has_limits(void **state)
{
    static const uint8_t begun[PRINCIPAL_INPUT_BYTES_MAX + 1] = {0x94, 0, 1,
                                                                 0xc6, 0, 1};
    struct net *net = *state;
    struct net_client *slow = connect_tls(net, 1, NULL),
                      *large = connect_tls(net, 1, NULL);
    struct net_client *chatty = connect_tls(net, 1, NULL),
                      *root = connect_tls(net, 1, "root");

    net_send(net, large, begun, sizeof begun - 1);
    for (int i = 0; i < PRINCIPAL_MESSAGES_MAX; i++) {
        assert_asks(chatty, "ping", "-NOAUTH Authentication required.");
    }
    assert_true(large->open && chatty->open);
    net_send(net, large, begun, 1);
    say(net, chatty, "ping\n");
    net_run_ms(net, PRINCIPAL_LOGIN_TIMEOUT_MS - 1000);
    assert_true(slow->open && !large->open && !chatty->open);
    net_run_ms(net, 1000);
    assert_true(!slow->open && root->open);
}

static void connections_are_reserved_for_logins_and_admins(void **state)
{
    struct net *net = *state;
    uint32_t all = net->nodes[1].config.max_connections;
    struct net_client *oldest = connect_tls(net, 1, NULL),
                      *second = connect_tls(net, 1, NULL);

    user_put(net, "ann", "r:");
    user_put(net, "boss", "A");
    for (uint32_t i = 2; i <= all / 4; i++) {
        (void)connect_tls(net, 1, NULL);
    }
    net_run_ms(net, 100);
    assert_true(!oldest->open && second->open);
    net_run_ms(net, PRINCIPAL_LOGIN_TIMEOUT_MS);
    for (uint32_t i = 0; i < all - all / 4; i++) {
        (void)connect_as(net, 1, "ann");
    }
    assert_int_equal(login(net, connect_tls(net, 1, NULL), "ann", SECRET).error,
                     KV_EBUSY);
    assert_int_equal(
        call_on_key(net, connect_tls(net, 1, "ann"), RPC_KV_GET, "a").error, KV_EBUSY);
    (void)connect_as(net, 1, "boss");
    assert_int_equal(
        call_on_key(net, connect_tls(net, 1, "root"), RPC_KV_GET, "a").error, 0);
}

static void limits_count_per_user_and_node(void **state)
{
    struct net *net = *state;
    struct user u = with_secret(SECRET);
    struct rpc_decoder decoder;
    struct net_client *c[2];

    assert_int_equal(rpc_decoder_init(&decoder), 0);
    u.connections_max = 2;
    u.per_s_max = 3;
    user_store(net, "ann", u, "r:");
    c[0] = connect_as(net, 1, "ann");
    c[1] = connect_tls(net, 1, "ann");
    for (int round = 0; round < 2; round++) {
        net_run_ms(net, 1000);
        assert_asks(c[1], "get a\nget b", "_ _");
        assert_int_equal(call_on_key(net, c[0], RPC_KV_GET, "a").error, 0);
        user_put(net, "bob", "");
        assert_int_equal(call_on_key(net, c[0], RPC_KV_GET, "a").error, KV_EBUSY);
        assert_has(ask(net, c[1], "get a"),
                   "-TRYAGAIN user ann has reached the limit of 3 requests");
        for (int i = 0; i < 4;
             /* Leases are counted separately; the user may not take this lock. */
             i++) {
            struct rpc_request q;
            struct rpc_reply r;

            net_request_of(&q, RPC_LOCK_KEEPALIVE);
            assert_int_equal(net_call(net, c[0], &q, &decoder, &r), 0);
            assert_int_equal(r.error, i < 3 ? KV_EDENIED : KV_EBUSY);
        }
        assert_int_equal(login(net, connect_tls(net, 1, NULL), "ann", SECRET).error,
                         KV_EBUSY);
        assert_int_equal(login(net, c[0], "ann", SECRET).error, 0);
        net_disconnect(net, c[0]);
        net_run_ms(net, 5);
        c[0] = connect_as(net, 1, "ann");
    }
    assert_int_equal(call_on_key(net, connect_as(net, 2, "ann"), RPC_KV_GET, "a").error,
                     0);
    rpc_decoder_close(&decoder);
}

static void a_connection_closes_with_its_credential(void **state)
{
    struct net *net = *state;
    struct user u = with_secret(SECRET);
    struct net_client *old, *fresh, *holder;

    user_store(net, "ann", u, "r:");
    old = connect_as(net, 1, "ann");
    holder = connect_tls(net, 2, "ann");
    u.secrets[0].until_ms = wall_of(net) + 60 * 1000;
    u.secrets[u.secrets_count++] = secret_of("kvd_new", 2);
    user_store(net, "ann", u, "r:");
    fresh = connect_tls(net, 3, NULL);
    assert_int_equal(login(net, fresh, "ann", "kvd_new").error, 0);
    net_run_ms(net, 58 * 1000);
    assert_true(old->open);
    net_run_ms(net, 4000);
    assert_true(!old->open && fresh->open && holder->open);
    assert_int_equal(login(net, connect_tls(net, 1, NULL), "ann", SECRET).error,
                     KV_EDENIED);

    u.certificates_from_ms = wall_of(net);
    user_store(net, "ann", u, "r:");
    assert_true(fresh->open && !holder->open);
    holder = connect_tls(net, 2, "ann");
    assert_int_equal(call_on_key(net, holder, RPC_KV_GET, "a").error, 0);
    user_store(net, "ann", u, NULL);
    assert_true(!fresh->open && !holder->open);
    assert_has(call_on_key(net, connect_tls(net, 2, "ann"), RPC_KV_GET, "a").text,
               "the certificate of ann predates kvctl user add or user cut, or the");
}

static void roots_certificate_expires_and_can_be_revoked(void **state)
{
    struct net *net = *state;
    struct env_from brief = from_of(net, "root"), stolen = brief;
    struct net_client *c, *thief = net_connect_from(net, 2, &stolen);

    brief.name.until_ms = wall_of(net) + 3000;
    c = net_connect_from(net, 1, &brief);
    net_run_ms(net, 5000);
    assert_true(!c->open && thief->open);
    user_store(net, "root", (struct user){.certificates_from_ms = wall_of(net)}, "");
    assert_false(thief->open);
    thief = net_connect_from(net, 2, &stolen);
    assert_int_equal(call_on_key(net, thief, RPC_KV_GET, "a").error, KV_EDENIED);
    assert_int_equal(
        call_on_key(net, connect_tls(net, 2, "root"), RPC_KV_GET, "a").error, 0);
    stolen.name.kind = TLS_NODE;
    stolen.name.from_ms = wall_of(net);
    thief = net_connect_from(net, 2, &stolen);
    assert_int_equal(call_on_key(net, thief, RPC_KV_GET, "a").error, KV_EDENIED);
}

/* Returns the types of the received events as letters, and stores the last position in
 * `pos`. */
static const char *events_of(struct net_client *c, struct buf *pos)
{
    static char types[16];
    struct kv_bytes message;
    struct rpc_events events;
    struct rpc_decoder d;
    size_t len = 0;

    assert_int_equal(rpc_decoder_init(&d), 0);
    while (net_take(c, &message)) {
        assert_int_equal(rpc_events_decode(&d, message, &events), 0);
        for (uint32_t i = 0; i < events.events.count; i++) {
            struct rpc_event e;

            rpc_event_get(&events, i, &e);
            types[len] = (char)(e.type == RPC_EVENT_END ? e.value.data[0] : 'p');
            len += e.type != RPC_EVENT_PROGRESS;
        }
        buf_reset(pos);
        buf_append_bytes(pos, events.pos);
    }
    rpc_decoder_close(&d);
    types[len] = '\0';
    return types;
}

static void a_watch_ends_with_its_permission_and_resumes_without_a_gap(void **state)
{
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root"), *c;
    struct rpc_request q;
    struct buf pos;

    buf_init(&pos, KV_TOKEN_BYTES_MAX);
    user_put(net, "role", "rn:a");
    user_put(net, "ann", "like:role");
    user_put(net, "bob", "r:a");
    c = connect_as(net, 2, "ann");
    rpc_request_init(&q, RPC_KV_WATCH, 0);
    q.key = kv_bytes_str("a");
    q.options.prefix = true;
    q.options.has = RPC_OPT_BIT(RPC_OPT_prefix);
    assert_int_equal(call(net, c, &q).error, 0);
    assert_int_equal(call_on_key(net, root, RPC_KV_PUT, "a1").error, 0);
    user_put(net, "role", "r:a n:a1");
    assert_int_equal(call_on_key(net, root, RPC_KV_PUT, "a2").error, 0);
    net_run_ms(net, 200);
    assert_string_equal(events_of(c, &pos), "pD");

    user_put(net, "role", "rn:a");
    q.options.pos = buf_bytes(&pos);
    q.options.has |= RPC_OPT_BIT(RPC_OPT_pos);
    assert_int_equal(call(net, c, &q).error, 0);
    net_run_ms(net, 200);
    assert_string_equal(events_of(c, &pos), "p");
    assert_int_equal(login(net, c, "bob", SECRET).error, 0);
    net_run_ms(net, 5);
    assert_string_equal(events_of(c, &pos), "D");
    buf_close(&pos);
}

static void optional_auth_serves_anonymous_clients_until_a_login_fails(void **state)
{
    struct net *net = *state;
    struct net_client *plain = net_connect(net, 1), *c = connect_tls(net, 1, NULL);
    struct rpc_auth auth;

    user_put(net, "ann", "r:");
    net_run_ms(net, 2 * (uint64_t)PRINCIPAL_LOGIN_TIMEOUT_MS);
    assert_int_equal(call_on_key(net, plain, RPC_KV_PUT, "a").error, 0);
    assert_int_equal(call_on_key(net, c, RPC_KV_PUT, "a").error, 0);
    assert_int_equal(user_set_call(net, c, "eve", (struct user){0}, "A").error,
                     KV_EDENIED);
    assert_int_equal(call_on_key(net, c, RPC_USER_LIST, "ann").error, KV_EDENIED);
    for (int round = 0; round < 2; round++) {
        struct outcome said = call_on_key(net, c, RPC_CLUSTER_DOOR, "a");

        rpc_reply_auth_get(&said.reply, &auth);
        assert_int_equal(auth.state, RPC_AUTH_OPTIONAL);
        assert_string_equal(auth.strangers, round == 0 ? "127.0.0.1,10.0.0.7"
                                                       : "10.0.0.7,127.0.0.1 3 s ago");
        net_disconnect(net, plain);
        net_run_ms(net, 3100);
        plain = net_connect(net, 1);
    }

    assert_has(login(net, plain, "ann", SECRET).text, "a login requires TLS");
    assert_int_equal(login(net, c, "ann", "kvd_other").error, KV_EDENIED);
    assert_int_equal(call_on_key(net, c, RPC_KV_PUT, "a").error, KV_EDENIED);
    assert_int_equal(login(net, c, "ann", SECRET).error, 0);
    assert_has(call_on_key(net, c, RPC_KV_PUT, "a").text,
               "ann lacks the write permission on a");
}

REDIS_TESTS_MAIN(
    AUTH_TEST(a_client_without_login_learns_nothing),
    AUTH_TEST(a_plaintext_client_gets_one_error),
    AUTH_TEST(a_client_without_login_has_limits),
    AUTH_TEST(connections_are_reserved_for_logins_and_admins),
    AUTH_TEST(limits_count_per_user_and_node),
    AUTH_TEST(a_connection_closes_with_its_credential),
    AUTH_TEST(roots_certificate_expires_and_can_be_revoked),
    AUTH_TEST(a_watch_ends_with_its_permission_and_resumes_without_a_gap),
    OPTIONAL_AUTH_TEST(optional_auth_serves_anonymous_clients_until_a_login_fails))
