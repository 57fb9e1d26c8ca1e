/* tests/client/test_auth.c - logins, certificate checks and denials over sockets. */
#include "tests/lib/fake_server_fixture.h"
#include "tests/lib/fake_server_fixture_tls.h"

#define SHOP "shop:" LOCKED_SECRET "@"

static uint32_t hellos(struct locked *l, uint32_t i)
{
    return fake_server_requests(l->servers[i], RPC_HELLO);
}

static void assert_put_works(struct locked *l)
{
    assert_string_equal(rig_call(&l->rig, put_request()).text, "");
}

/* ---- logins ---- */

static void the_url_logs_in(void **state)
{
    struct locked *l = *state;

    locked_client(l, SHOP, 1);
    assert_string_equal(kv_user(l->rig.client), "");

    assert_put_works(l);
    assert_string_equal(kv_user(l->rig.client), "shop");
    assert_int_equal(hellos(l, 0), 1);
}

static void options_override_the_url_and_are_copied(void **state)
{
    struct locked *l = *state;
    struct kv_options options = locked_options(l, "ann:other@", 1, NULL);
    char secret[] = LOCKED_SECRET;

    options.user = "shop";
    options.secret = secret;
    rig_client(&l->rig, &options);
    memset(secret, 0, sizeof secret);

    assert_put_works(l);
}

static void a_tls_directory_logs_in_without_a_url_scheme(void **state)
{
    struct locked *l = *state;
    struct kv_options options = locked_options(l, "", 1, NULL);

    options.endpoints = fake_server_endpoint(l->servers[0]);
    options.tls_dir = locked_path(l, "prod/root");
    rig_client(&l->rig, &options);

    assert_put_works(l);
    assert_string_equal(kv_user(l->rig.client), "root");
}

static void option_errors_do_not_leak_the_secret(void **state)
{
    static const struct {
        const char *url, *user, *secret, *dir, *why;
    } rows[] = {
        {"127.0.0.1:1", "shop", "hush", NULL, "logging in requires TLS, to protect"},
        {"kvd://127.0.0.1:1", NULL, "hush", NULL,
         "logging in requires TLS, to protect"},
        {"kvd://shop:hush@127.0.0.1:1", NULL, NULL, NULL,
         "has a user, but logging in requires TLS"},
        {"kvd://127.0.0.1:1", NULL, NULL, "dir", "kvd:// does not use TLS"},
        {"kvds://127.0.0.1:1", NULL, "hush", NULL, "without a user"},
        {"kvds://127.0.0.1:1", "Hush hush", NULL, NULL, "user name"},
        {"kvds://shop:hush", NULL, NULL, NULL, "host 1 of the URL has no port"},
        {"kvds://127.0.0.1:1/?ca=no-such-file", NULL, NULL, NULL, "no-such-file"},
    };
    struct locked *l = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_options options = locked_options(l, "", 1, NULL);

        options.endpoints = rows[i].url;
        options.user = rows[i].user;
        options.secret = rows[i].secret;
        options.tls_dir = rows[i].dir;
        l->log[0] = '\0';
        assert_int_equal(kv_new(&options, &l->rig.client), KV_ERR_INVALID);
        assert_non_null(strstr(l->log, rows[i].why));
    }
}

/* ---- refusals ---- */

static void the_only_node_is_asked_once_for_many_calls(void **state)
{
    struct locked *l = *state;
    uint64_t begin = uv_hrtime();

    locked_client(l, "shop:kvd_hush2@", 1);
    for (int i = 0; i < 5; i++) {
        locked_assert_fails(l, KV_ERR_DENIED, "wrong user or secret");
    }
    assert_in_range(hellos(l, 0), 1, 1 + (uv_hrtime() - begin) / 1000000000);
}

static void login_fails_after_two_nodes_deny_it(void **state)
{
    struct locked *l = *state;

    locked_client(l, "shop:kvd_hush2@", 3);
    locked_assert_fails(l, KV_ERR_DENIED, "wrong user or secret");

    assert_int_equal(hellos(l, 0) + hellos(l, 1) + hellos(l, 2), 2);
}

static void one_node_that_refuses_ends_no_call(void **state)
{
    struct locked *l = *state;

    locked_lock(l, 0, "prod", "kvd_older");
    locked_client(l, SHOP, 3);

    assert_put_works(l);
    assert_int_equal(hellos(l, 0), 1);
}

static void reports_a_denial_if_no_other_node_is_reachable(void **state)
{
    struct locked *l = *state;
    struct kv_options options = locked_options(l, "shop:kvd_hush2@", 2, NULL);

    fake_server_stop(l->servers[1]);
    l->servers[1] = NULL;
    options.connect_rounds = 1;
    rig_client(&l->rig, &options);

    locked_assert_fails(l, KV_ERR_DENIED, "wrong user or secret");
}

static void a_node_that_is_busy_or_behind_is_asked_again(void **state)
{
    struct locked *l = *state;
    struct kv_options options = locked_options(l, SHOP, 1, NULL);

    fake_server_script(l->servers[0],
                       (struct fake_step){RPC_HELLO, FAKE_ERROR, .code = KV_EBUSY});
    fake_server_script(l->servers[0],
                       (struct fake_step){RPC_HELLO, FAKE_ERROR, .code = KV_ENOLEADER});
    options.connect_rounds = 1;
    rig_client(&l->rig, &options);

    assert_put_works(l);
    assert_int_equal(hellos(l, 0), 3);
    assert_int_equal(fake_server_requests(l->servers[0], RPC_KV_PUT), 1);
}

static void unauthenticated_client_gets_a_login_hint(void **state)
{
    struct locked *l = *state;
    struct kv_options options;

    locked_client(l, "", 1);
    locked_assert_fails(l, KV_ERR_DENIED, "log in first: kvctl login kvds://USER@127.");

    options = locked_options(l, "", 1, NULL);
    options.tls_dir = locked_path(l, "prod/node2");
    rig_client(&l->rig, &options);
    locked_assert_fails(l, KV_ERR_DENIED, "kvd://prod/node/2 cannot be used to log in");
}

static void plaintext_client_learns_that_tls_is_required(void **state)
{
    struct locked *l = *state;
    struct kv_options options = rig_options(&l->rig);

    fake_server_lock(l->servers[0], (struct fake_lock){0});
    fake_server_script(l->servers[0],
                       (struct fake_step){RPC_HELLO, FAKE_ERROR, .code = KV_EDENIED,
                                          .text = "it wants TLS"});
    rig_client(&l->rig, &options);

    locked_assert_fails(l, KV_ERR_DENIED, "it wants TLS");
}

static void a_denied_call_ends_at_once(void **state)
{
    struct locked *l = *state;
    struct probe p;

    fake_server_script(l->servers[0],
                       (struct fake_step){RPC_KV_PUT, FAKE_ERROR, .code = KV_EDENIED});
    locked_client(l, SHOP, 3);
    p = rig_call(&l->rig, put_request());

    assert_int_equal(p.error, KV_ERR_DENIED);
    assert_int_equal(p.sendings, 1);
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct probe *p = ctx; /* One probe for the start and one for the failure. */

    (void)client;
    (void)watch;
    p += batch->error != 0;
    p->calls = 1;
    p->error = batch->error;
    p->items_count = batch->pos.len;
}

static void watch_fails_when_its_login_is_revoked(void **state)
{
    struct locked *l = *state;
    struct kv_watch_options options;
    struct probe probes[2] = {0};
    struct kv_watch *watch;

    locked_client(l, SHOP, 2);
    assert_put_works(l);
    kv_watch_options_init(&options);
    options.key = kv_str("k");
    options.callback = on_batch;
    options.ctx = probes;
    assert_int_equal(kv_watch_start(l->rig.client, &options, &watch), 0);
    rig_run(&l->rig, probes, 1);

    locked_lock(l, 0, "prod", "kvd_newer");
    locked_lock(l, 1, "prod", "kvd_newer");
    fake_server_drop_all(l->servers[0]);
    rig_run(&l->rig, probes, 2);

    assert_int_equal(probes[1].error, KV_ERR_DENIED);
    assert_true(probes[1].items_count > 0);
}

/* ---- certificate checks ---- */

static void node_of_another_ca_gets_no_secret(void **state)
{
    struct locked *l = *state;

    locked_lock(l, 0, "other", LOCKED_SECRET);
    locked_client(l, SHOP, 1);

    locked_assert_fails(l, KV_ERR_DENIED, "is not signed by");
    assert_int_equal(hellos(l, 0), 0);
}

static void a_node_without_tls_gets_no_secret(void **state)
{
    struct locked *l = *state;
    struct kv_options options = locked_options(l, SHOP, 1, NULL);

    fake_server_lock(l->servers[0], (struct fake_lock){0});
    options.connect_rounds = 1;
    rig_client(&l->rig, &options);

    locked_assert_fails(l, KV_ERR_CONNECT, "without --tls");
    assert_int_equal(hellos(l, 0), 0);
}

static void nodes_from_the_map_need_the_same_ca(void **state)
{
    static const uint32_t leaders[] = {2};
    struct locked *l = *state;
    struct map *map = fake_server_map(l->servers, 2, 1, 5);
    struct kv_options options = locked_options(l, SHOP, 1, NULL);
    uint64_t begin = uv_hrtime() / 1000000;

    fake_server_set_map(l->servers[0], map, leaders);
    fake_server_set_map(l->servers[1], map, leaders);
    kv_mem_free(map);
    locked_lock(l, 1, "other", LOCKED_SECRET);
    options.routing = KV_ROUTE_LEADER;
    rig_client(&l->rig, &options);

    while (strstr(l->log, "is not signed by a CA") == NULL) {
        assert_put_works(l);
        assert_true(uv_hrtime() / 1000000 - begin < PROBE_WAIT_MS);
    }
    assert_put_works(l);
    assert_int_equal(hellos(l, 1), 0);
}

static void hash_of(struct locked *l, const char *cluster, char *out)
{
    struct tls_signers signers;
    char why[TLS_WHY_BYTES];

    assert_int_equal(tls_signers_read(locked_path(l, cluster), NULL, &signers, why), 0);
    for (size_t i = 0; i < TLS_HASH_BYTES; i++) {
        (void)snprintf(out + 2 * i, 3, "%02x", signers.all[0].hash[i]);
    }
}

static void pinned_hash_selects_the_ca_certificate(void **state)
{
    struct locked *l = *state;
    FILE *file = fopen(locked_path(l, "prod/ca.crt"), "r");
    char hash[2 * TLS_HASH_BYTES + 1];
    struct kv_options options;
    char pem[4096] = "";

    assert_true(fread(pem, 1, sizeof pem - 1, file) > 0);
    assert_int_equal(fclose(file), 0);
    hash_of(l, "other", hash);
    options = locked_options(l, SHOP, 1, hash);
    rig_client(&l->rig, &options);
    locked_assert_fails(l, KV_ERR_DENIED, "is not signed by");
    assert_string_equal(kv_authority_pem(l->rig.client), "");

    hash_of(l, "prod", hash);
    options = locked_options(l, SHOP, 1, hash);
    rig_client(&l->rig, &options);
    assert_put_works(l);
    assert_string_equal(kv_authority_pem(l->rig.client), pem);
}

static void changed_certificates_count_from_the_next_connection_on(void **state)
{
    struct locked *l = *state;
    const char *ca = locked_path(l, "prod/ca.crt");
    char why[TLS_WHY_BYTES];

    locked_client(l, SHOP, 1);
    assert_int_equal(tls_make_file(locked_path(l, "prod"), "ca.crt",
                                   kv_bytes_str("half"), false, why),
                     0);
    assert_put_works(l); /* Uses the certificate loaded earlier. */

    assert_int_equal(rename(locked_path(l, "other/ca.crt"), ca), 0);
    locked_lock(l, 0, "other", LOCKED_SECRET);
    fake_server_drop_all(l->servers[0]);
    assert_string_equal(rig_call(&l->rig, get_request()).value, "v");
    assert_int_equal(hellos(l, 0), 2);
}

static void neighbouring_clients_keep_separate_cas(void **state)
{
    struct locked *l = *state;
    struct kv_options options = locked_options(l, SHOP, 1, NULL);

    assert_int_equal(kv_new(&options, &l->rig.neighbour), 0);
    options = locked_options(l, SHOP, 1, locked_path(l, "other/ca.crt"));
    rig_client(&l->rig, &options);
    locked_assert_fails(l, KV_ERR_DENIED, "is not signed by");

    locked_client(l, SHOP, 1);
    kv_free(l->rig.neighbour);
    l->rig.neighbour = NULL;
    assert_put_works(l);
}

/* ---- users and authentication state ---- */

static void says_auth(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_at at = {.node = 1};
    const struct rpc_auth auth = {
        RPC_AUTH_OPTIONAL, 7, 8, 2,    {{.until_ms = 1}, {{9}, 10, 11, true}},
        "10.0.0.7",        0, 0, false};

    rpc_reply_auth(b, q->msgid, &at, &auth);
}

static void the_auth_status_result_outlives_the_client(void **state)
{
    struct locked *l = *state;
    struct kv_options options = locked_options(l, SHOP, 1, NULL);
    const struct kv_result *r;
    struct kv_client *c;

    fake_server_script(l->servers[0], (struct fake_step){RPC_CLUSTER_DOOR, FAKE_SAYS,
                                                         .says = says_auth});
    options.loop = NULL;
    assert_int_equal(kv_new(&options, &c), 0);
    r = kv_wait(c, kv_auth_status());
    kv_free(c);

    assert_int_equal(r->error, 0);
    assert_int_equal(r->door->state, KV_DOOR_MOVING);
    assert_int_equal(r->door->users_rev, 7);
    assert_int_equal(r->door->until_ms, 8);
    assert_int_equal(r->door->authorities_count, 2);
    assert_int_equal(r->door->authorities[1].hash[0], 9);
    assert_int_equal(r->door->authorities[1].until_ms, 10);
    assert_int_equal(r->door->authorities[1].connections, 11);
    assert_true(r->door->authorities[1].signs_node);
    assert_string_equal(r->door->strangers, "10.0.0.7");
    kv_result_free(r);
}

static void a_conditional_user_change_is_not_resent(void **state)
{
    struct locked *l = *state;
    struct kv_options options = locked_options(l, SHOP, 1, NULL);
    struct kv_request request = kv_user_set(kv_str("ann"), kv_nil());
    struct rpc_options heard;

    fake_server_script(l->servers[0],
                       (struct fake_step){RPC_USER_SET, FAKE_DROP, .times = 1});
    options.sessions = KV_SESSIONS_ON;
    rig_client(&l->rig, &options);
    request.has_if_rev = true;
    request.if_rev = 5;

    assert_int_equal(rig_call(&l->rig, request).outcome, KV_UNKNOWN);
    assert_int_equal(fake_server_requests(l->servers[0], RPC_USER_SET), 1);
    assert_true(fake_server_options(l->servers[0], RPC_USER_SET, &heard));
    assert_int_equal(heard.if_rev, 5);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        LOCKED(the_url_logs_in),
        LOCKED(options_override_the_url_and_are_copied),
        LOCKED(a_tls_directory_logs_in_without_a_url_scheme),
        LOCKED(option_errors_do_not_leak_the_secret),
        LOCKED(the_only_node_is_asked_once_for_many_calls),
        LOCKED(login_fails_after_two_nodes_deny_it),
        LOCKED(one_node_that_refuses_ends_no_call),
        LOCKED(reports_a_denial_if_no_other_node_is_reachable),
        LOCKED(a_node_that_is_busy_or_behind_is_asked_again),
        LOCKED(unauthenticated_client_gets_a_login_hint),
        LOCKED(plaintext_client_learns_that_tls_is_required),
        LOCKED(a_denied_call_ends_at_once),
        LOCKED(watch_fails_when_its_login_is_revoked),
        LOCKED(node_of_another_ca_gets_no_secret),
        LOCKED(a_node_without_tls_gets_no_secret),
        LOCKED(nodes_from_the_map_need_the_same_ca),
        LOCKED(pinned_hash_selects_the_ca_certificate),
        LOCKED(changed_certificates_count_from_the_next_connection_on),
        LOCKED(neighbouring_clients_keep_separate_cas),
        LOCKED(the_auth_status_result_outlives_the_client),
        LOCKED(a_conditional_user_change_is_not_resent),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/auth", tests, NULL, NULL);
}
