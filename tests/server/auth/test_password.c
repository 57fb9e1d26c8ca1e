/* tests/server/auth/test_password.c - password hashing: caching, queueing and
 * throttling of guesses. */
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"

static uint64_t hashes(const struct net *net)
{
    return net->nodes[1].node->auth->stats.hashes;
}

static struct net_client *come_from(struct net *net, const char *address)
{
    struct env_from from = from_of(net, NULL);

    (void)snprintf(from.address, sizeof from.address, "%s", address);
    return net_connect_from(net, 1, &from);
}

static struct outcome try_from(struct net *net, const char *address, const char *user,
                               const char *secret)
{
    struct net_client *c = come_from(net, address);
    struct outcome said = login(net, c, user, secret);

    net_disconnect(net, c);
    return said;
}

/* Returns the error code of the next reply. */
static int answer_of(struct net_client *c)
{
    struct kv_bytes message, tail, text;
    uint32_t msgid;

    assert_true(net_take(c, &message));
    assert_int_equal(rpc_response_split(message, &msgid, &tail), 0);
    return rpc_tail_error(tail, &text);
}

static void concurrent_logins_with_one_password_share_a_hash(void **state)
{
    struct net *net = *state;
    struct rpc_request hello = hello_of("ann", PASSWORD), put;
    struct net_client *c[20], *redis = connect_tls(net, 1, NULL),
                              *gone = connect_tls(net, 1, NULL);

    user_store(net, "ann", with_secret(PASSWORD), "rw:");
    net_request_of(&put, RPC_KV_PUT);
    net->disk_us = 70 * 1000;
    for (size_t i = 0; i < KV_ARRAY_COUNT(c); i++) {
        c[i] = connect_tls(net, 1, NULL);
        (void)net_ask(net, c[i], &hello);
        (void)net_ask(net, c[i], &put);
    }
    (void)net_ask(net, gone, &hello);
    say(net, redis, "auth ann \"" PASSWORD "\"\n");
    say_large(net, redis, "set", "b", 100 * 1000);
    net_run_ms(net, 20);
    net->disk_us = 1000;
    net_disconnect(net, gone);
    assert_int_equal(c[0]->in.len + redis->in.len, 0);
    assert_string_equal(hear(net, redis, 2), "+OK +OK");
    net_run_ms(net, 200);
    for (size_t i = 0; i < KV_ARRAY_COUNT(c); i++) {
        assert_int_equal(answer_of(c[i]), 0);
        assert_int_equal(answer_of(c[i]), 0);
    }
    assert_int_equal(try_from(net, "10.0.0.8", "ann", PASSWORD).error, 0);
    assert_int_equal(hashes(net), 1);
}

static void a_cached_password_is_dropped_when_its_user_changes(void **state)
{
    struct net *net = *state;

    user_store(net, "ann", with_secret(PASSWORD), "");
    assert_int_equal(try_from(net, "10.0.0.1", "ann", PASSWORD).error, 0);
    assert_int_equal(try_from(net, "10.0.0.1", "ann", "another one").error, KV_EDENIED);
    user_store(net, "ann", with_secret("another one"), "");
    assert_int_equal(try_from(net, "10.0.0.1", "ann", PASSWORD).error, KV_EDENIED);
    assert_int_equal(try_from(net, "10.0.0.1", "ann", "another one").error, 0);
    user_store(net, "ann", (struct user){0}, NULL);
    assert_int_equal(try_from(net, "10.0.0.1", "ann", "another one").error, KV_EDENIED);
    assert_int_equal(hashes(net), 5); /* Also for an unknown user. */
}

static void wrong_passwords_block_their_address_for_a_minute(void **state)
{
    struct net *net = *state;
    struct user u = with_secret(PASSWORD);
    const char *one = "2001:db8::1", *neighbour = "2001:db8::2";

    u.secrets[u.secrets_count++] = secret_of(SECRET, 2);
    user_store(net, "ann", u, "");
    user_store(net, "bob", u, "");
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < PASSWORD_WRONG_OF_USER_MAX; i++) {
            assert_int_equal(try_from(net, one, "ann", PASSWORD).error, 0);
            assert_has(try_from(net, one, "ann", "guess").text, "wrong user");
        }
        assert_has(try_from(net, neighbour, "ann", PASSWORD).text, "wait a minute");
        assert_int_equal(try_from(net, one, "ann", SECRET).error, 0);
        assert_int_equal(try_from(net, "2001:db8:1::1", "ann", PASSWORD).error, 0);
        for (int i = PASSWORD_WRONG_OF_USER_MAX; i < PASSWORD_WRONG_MAX; i++) {
            char name[] = {(char)('a' + i / 10), '\0'};

            assert_int_equal(try_from(net, one, "bob", PASSWORD).error, 0);
            assert_has(try_from(net, one, name, "guess").text, "wrong user");
        }
        assert_has(try_from(net, one, "bob", PASSWORD).text, "wait a minute");
        net_run_ms(net, PASSWORD_MINUTE_MS);
    }
}

static void one_address_fills_no_queue_and_nobody_waits_for_ever(void **state)
{
    struct net *net = *state;
    struct net_client *c[PASSWORD_JOBS_MAX + 2];
    struct rpc_request hello;

    net->disk_us = 60 * 1000 * 1000;
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(c); i++) {
        char text[32];

        (void)snprintf(text, sizeof text, "10.0.0.%u",
                       i <= PASSWORD_JOBS_OF_ADDRESS_MAX ? 0 : i);
        c[i] = come_from(net, text);
        (void)snprintf(text, sizeof text, "guess %u", i);
        hello = hello_of("ann", text);
        (void)net_ask(net, c[i], &hello);
        net_run_ms(net, 1);
        assert_int_equal(c[i]->in.len > 0,
                         i == PASSWORD_JOBS_OF_ADDRESS_MAX || i > PASSWORD_JOBS_MAX);
    }
    net_run_ms(net, 6000);
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(c); i++) {
        assert_int_equal(answer_of(c[i]), KV_EBUSY);
    }
}

static void http_accepts_the_same_credentials_as_other_ports(void **state)
{
    struct net *net = *state;
    struct node *n = net->nodes[1].node;
    struct kv_bytes ann = kv_bytes_str("ann"), none = {0};
    struct env_from tls = from_of(net, NULL), holder = from_of(net, "ann");

    assert_int_equal(auth_http(n, &holder, none, none), KV_EDENIED);
    user_store(net, "ann", with_secret(PASSWORD), "");
    assert_int_equal(auth_http(n, &holder, none, none), 0);
    assert_int_equal(auth_http(n, &tls, none, none), KV_EDENIED);
    assert_int_equal(auth_http(n, &tls, ann, none), KV_EDENIED);
    assert_int_equal(auth_http(n, &tls, ann, kv_bytes_str(PASSWORD)), KV_EAGAIN);
    net_run_ms(net, 100);
    assert_int_equal(auth_http(n, &tls, ann, kv_bytes_str(PASSWORD)), 0);
    tls.is_tls = false;
    assert_int_equal(auth_http(n, &tls, ann, kv_bytes_str(PASSWORD)), KV_EDENIED);
    tls.is_loopback = true;
    assert_int_equal(auth_http(n, &tls, none, none), 0);
}

REDIS_TESTS_MAIN(AUTH_TEST(concurrent_logins_with_one_password_share_a_hash),
                 AUTH_TEST(a_cached_password_is_dropped_when_its_user_changes),
                 AUTH_TEST(wrong_passwords_block_their_address_for_a_minute),
                 AUTH_TEST(one_address_fills_no_queue_and_nobody_waits_for_ever),
                 AUTH_TEST(http_accepts_the_same_credentials_as_other_ports))
