/* tests/server/auth/test_auth_limits.c - exact table sizes, timeouts and limits of
 * authentication. */
#include "server/audit/audit_internal.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/mem_store_parts.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"

enum {
    WRITE_MS = 100,
    AGAIN_MS = 5000,
    BEHIND_MS = 5000,
    SEAL_MS = 20 * 1000,
};

static const struct net *starved;
static uint32_t mallocs_left; /* Countdown to a failure; 0: off. */

static bool malloc_fails(void)
{
    return mallocs_left > 0 && (starved == NULL || starved->in_node) &&
           --mallocs_left == 0;
}

static int setup_auth_alone(void **state)
{
    *state = auth_net((struct net_options){.nodes = 1, .groups = 1, .replicas = 1},
                      RPC_AUTH_REQUIRED);
    return 0;
}

#define AUTH_ALONE_TEST(name) \
    cmocka_unit_test_setup_teardown(name, setup_auth_alone, teardown)

static struct node *node_of(struct net *net)
{
    return net->nodes[1].node;
}

static struct auth_stats stats_of(struct net *net)
{
    struct auth_stats stats;

    auth_stats_get(node_of(net), &stats);
    return stats;
}

static void run_to(struct net *net, uint64_t ms)
{
    assert_true(ms * 1000 >= net->now_us);
    net_run_us(net, ms * 1000 - net->now_us);
}

static struct env_from from_at(struct net *net, const char *format, uint32_t number)
{
    struct env_from from = from_of(net, NULL);

    (void)snprintf(from.address, sizeof from.address, "%s%u", format, number);
    return from;
}

/* Counts `part` in node 1's audit files. */
static uint32_t noted(struct net *net, const char *part)
{
    uint32_t count = 0;

    for (const struct mem_audit_file *f = net->nodes[1].store->audit; f != NULL;
         f = f->next) {
        for (const uint8_t *at = f->data;
             (at = memmem(at, f->len - (size_t)(at - f->data), part, strlen(part))) !=
             NULL;
             at++) {
            count++;
        }
    }
    return count;
}

/* ---- user table ---- */

static void table_add(struct buf *table, const char *name, struct user u,
                      const char *words)
{
    struct buf row;

    buf_init(&row, USER_ROW_BYTES_MAX);
    user_row_encode(&row, u, words);
    user_item_append(table,
                     &(struct user_item){kv_bytes_str(name), buf_bytes(&row), 1});
    buf_close(&row);
}

static int table_try(struct buf *table)
{
    struct users u = {0};
    int rc = users_init(&u, buf_bytes(table), 1, &(struct users){0});

    users_close(&u);
    assert_true(u.count == 0 && u.accounts == NULL && u.rev == 0);
    buf_reset(table);
    return rc;
}

static void a_table_is_ascending_whole_and_bounded(void **state)
{
    struct user none = {0};
    struct buf table;
    char name[USER_NAME_BYTES_MAX + 2];

    (void)state;
    buf_init(&table, USERS_BYTES_MAX);
    assert_int_equal(table_try(&table), 0);
    for (int i = 0; i < 3; i++) {
        table_add(&table, "b", none, "");
        table_add(&table, (char[]){(char)('a' + i), '\0'}, none, "");
        assert_int_equal(table_try(&table), i == 2 ? 0 : KV_EPROTO);
    }
    table_add(&table, "a", none, "r:");
    buf_rewind(&table, table.len - 1);
    assert_int_equal(table_try(&table), KV_EPROTO);
    user_item_append(&table,
                     &(struct user_item){kv_bytes_str("a"), kv_bytes_str("x"), 1});
    assert_int_equal(table_try(&table), KV_EPROTO);
    (void)snprintf(name, sizeof name, "%0*d", USER_NAME_BYTES_MAX, 0);
    table_add(&table, name, none, "");
    assert_int_equal(table_try(&table), 0);
    for (int more = 0; more <= 1; more++) {
        for (int i = 0; i < USERS_MAX + more; i++) {
            (void)snprintf(name, sizeof name, "%05d", i);
            table_add(&table, name, none, "");
        }
        assert_int_equal(table_try(&table), more ? KV_EPROTO : 0);
    }
    table_add(&table, "a", none, "");
    starved = NULL;
    mallocs_left = 1;
    assert_int_equal(table_try(&table), KV_ENOMEM);
    buf_close(&table);
}

static void rate_limits_reset_each_second_and_survive_a_new_table(void **state)
{
    static uint8_t room[USER_BY_BYTES_MAX];
    struct users first, second;
    struct kv_bytes permissions;
    struct account *a;
    struct buf table;

    (void)state;
    buf_init(&table, USERS_BYTES_MAX);
    table_add(&table, "a", (struct user){0}, "r:aa");
    table_add(&table, "b", (struct user){.per_s_max = 2},
              "w:b like:gone like:c like:a");
    table_add(&table, "c", (struct user){0}, "d:ccc");
    assert_int_equal(users_init(&first, buf_bytes(&table), 7, &(struct users){0}), 0);
    a = users_find(&first, kv_bytes_str("b"));
    permissions = users_permissions(&first, a, room);
    assert_int_equal(permissions.len, 3 * 4 + 6);
    assert_int_equal(user_actions_on(permissions, kv_bytes_str("aa")), USER_READ);
    assert_int_equal(user_actions_on(permissions, kv_bytes_str("b")), USER_WRITE);
    assert_int_equal(user_actions_on(permissions, kv_bytes_str("ccc")), USER_DELETE);
    assert_true(users_spend(a, 5000) && users_spend_lease(a, 5500));

    assert_int_equal(users_init(&second, buf_bytes(&table), 8, &first), 0);
    a = users_find(&second, kv_bytes_str("b"));
    for (uint64_t ms = 5999; ms < 8000; ms += 1000) {
        assert_true(users_spend(a, ms) && users_spend_lease(a, ms));
        assert_false(users_spend(a, ms) || users_spend_lease(a, ms));
        assert_true(users_spend(a, ms + 1) && users_spend_lease(a, ms + 1));
    }
    users_close(&first);
    users_close(&second);
    buf_close(&table);
}

static void a_node_refuses_clients_5_s_after_missing_a_table(void **state)
{
    struct net *net = *state;
    uint32_t id = net_leader(net, NODE_META_GROUP) % NODES + 1;
    struct node *n = net->nodes[id].node;
    struct env_from holder = from_of(net, "ann");
    struct kv_bytes none = {0};
    struct auth_stats stats;
    struct net_client *c;

    user_put(net, "ann", "r:");
    c = connect_as(net, id, "ann");
    for (int round = 0; round < 2; round++) {
        uint64_t begin_ms;

        net_isolate(net, id, true);
        auth_users_rev_seen(n, n->auth->users.rev);
        net_run_ms(net, 1000);
        assert_int_equal(call_on_key(net, c, RPC_CLUSTER_MAP, "a").error, 0);
        begin_ms = n->now_ms;
        auth_users_rev_seen(n, n->auth->users.rev + 1);
        net_run_ms(net, 1000);
        auth_users_rev_seen(n, n->auth->users.rev + 2);
        run_to(net, begin_ms + BEHIND_MS - 2);
        assert_int_equal(call_on_key(net, c, RPC_CLUSTER_MAP, "a").error, 0);
        run_to(net, begin_ms + BEHIND_MS);
        assert_has(call_on_key(net, c, RPC_CLUSTER_MAP, "a").text,
                   " does not have the current user table; try another node, or run "
                   "kvctl status as root");
        assert_int_equal(auth_http(n, &holder, none, none), KV_ENOLEADER);
        assert_int_equal(
            call_on_key(net, connect_tls(net, id, "root"), RPC_CLUSTER_MAP, "a").error,
            0);
        assert_has(ask(net, connect_tls(net, id, NULL), "auth ann " SECRET),
                   "-CLUSTERDOWN node");
        auth_stats_get(n, &stats);
        assert_true(stats.is_behind && stats.users == 1);

        /* A leader whose table differs takes precedence. */
        net_isolate(net, id, false);
        assert_true(net_run_until(net, all_have_users, NULL, PATIENCE_MS));
        assert_int_equal(call_on_key(net, c, RPC_CLUSTER_MAP, "a").error, 0);
        net_run_ms(net, 3000);
    }
}

static void a_change_reaches_all_nodes_at_once(void **state)
{
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root");

    for (int round = 0; round < 4; round++) {
        struct outcome said =
            user_set_call(net, root, "ann", (struct user){0}, round % 2 ? "r:" : "w:");

        assert_true(net_run_until(net, all_have_users, &said.reply.rev, 200));
    }
}

static bool is_fetching_as(struct net *net, void *ctx)
{
    uint32_t id = *(const uint32_t *)ctx;

    return net->nodes[id / 2].node->auth->is_fetching == (id % 2 == 1);
}

/* Runs until the node begins or finishes fetching the user table. Returns the elapsed
 * ms. */
static uint64_t fetch_await(struct net *net, uint32_t id, bool begins)
{
    uint64_t begin_us = net->now_us;

    assert_true(
        net_run_until(net, is_fetching_as, &(uint32_t){2 * id + begins}, PATIENCE_MS));
    return (net->now_us - begin_us) / 1000;
}

static void the_table_is_asked_for_each_second_and_sooner_without_an_answer(
    void **state)
{
    struct net *net = *state;
    uint32_t id = net_leader(net, NODE_META_GROUP) % NODES + 1;

    (void)fetch_await(net, id, true);
    for (int round = 0; round < 2; round++) {
        (void)fetch_await(net, id, false);
        assert_in_range(fetch_await(net, id, true), 998, 1001);
    }
    (void)fetch_await(net, id, false);
    net_isolate(net, id, true);
    (void)fetch_await(net, id, true);
    for (int round = 0; round < 2; round++) {
        assert_in_range(fetch_await(net, id, false), 1900, 2100);
        assert_in_range(fetch_await(net, id, true), 48, 51);
    }
}

static void auth_setup_without_memory_leaks_nothing(void **state)
{
    struct net *net = *state;
    struct node *n = node_of(net);
    struct env_from from = from_of(net, NULL);
    int rc = KV_ENOMEM;

    starved = NULL;
    for (uint32_t nth = 1; rc != 0; nth++) {
        struct auth *d = NULL;

        mallocs_left = nth;
        rc = auth_new(n, &d);
        assert_int_equal(rc, mallocs_left == 0 ? KV_ENOMEM : 0);
        mallocs_left = 0;
        auth_free(d);
    }
    mallocs_left = 1;
    assert_null(principal_new(n, 1, &from));
}

static void hashes_are_listed_only_when_asked_for(void **state)
{
    struct net *net = *state;
    struct user u = {.secrets_count = 2,
                     .secrets = {secret_of("kvd_a", 1), secret_of("kvd_b", 2)}};
    struct net_client *root = connect_tls(net, 1, "root");
    struct rpc_decoder d;
    struct rpc_request q;

    user_store(net, "ann", u, "r:");
    user_store(net, "bob", u, "w:");
    assert_int_equal(rpc_decoder_init(&d), 0);
    for (int hashes = 1; hashes >= 0; hashes--) {
        struct rpc_reply reply;
        struct user_item item;
        struct user row;

        rpc_request_init(&q, RPC_USER_LIST, 0);
        q.options.hashes = hashes;
        q.options.has = hashes ? RPC_OPT_BIT(RPC_OPT_hashes) : 0;
        assert_int_equal(net_call(net, root, &q, &d, &reply), 0);
        assert_int_equal(reply.rev, stats_of(net).users_rev);
        for (int i = 0; i < 4; i++) {
            assert_true(i % 2 == 1 || user_item_next(&reply.value, &item));
            assert_true(user_decode(item.row, &row));
            assert_memory_equal(item.name.data, i < 2 ? "ann" : "bob", 3);
            assert_memory_equal(row.secrets[i % 2].hash,
                                hashes ? u.secrets[i % 2].hash : u.secrets[2].hash,
                                USER_HASH_BYTES);
        }
        assert_int_equal(reply.value.len, 0);
    }
    rpc_decoder_close(&d);
}

/* ---- principals ---- */

static void secrets_and_certificates_expire_on_time(void **state)
{
    struct net *net = *state;
    struct node *n = node_of(net);
    struct kv_bytes ann = kv_bytes_str("ann"), none = {0};
    struct user u = with_secret(SECRET);
    char longest[USER_SECRET_BYTES_MAX + 2];
    struct env_from from;

    u.secrets[0].until_ms = wall_of(net) + 60 * 1000;
    u.certificates_from_ms = wall_of(net);
    for (int more = 0; more <= 1; more++) {
        (void)snprintf(longest, sizeof longest, "kvd_%0*d",
                       USER_SECRET_BYTES_MAX - 4 + more, 0);
        u.secrets[u.secrets_count++] = secret_of(longest, (uint8_t)(2 + more));
    }
    u.secrets[u.secrets_count++] = secret_of("x", 4);
    user_store(net, "ann", u, "");
    from = from_of(net, "ann");
    assert_int_equal(auth_http(n, &from, ann, kv_bytes_str(longest)), KV_EDENIED);
    assert_int_equal(auth_http(n, &from, ann, kv_bytes(longest, USER_SECRET_BYTES_MAX)),
                     0);
    assert_int_equal(login(net, connect_tls(net, 1, NULL), "ann", "x").error, 0);
    for (uint64_t late = 0; late <= 1; late++) {
        int want = late ? KV_EDENIED : 0;

        from = from_of(net, "ann");
        from.name.from_ms = u.certificates_from_ms - late;
        assert_int_equal(auth_http(n, &from, none, none), want);
        from = from_of(net, "ann");
        from.name.until_ms = wall_of(net) + 1 - late;
        assert_int_equal(auth_http(n, &from, none, none), want);
        net->nodes[1].wall_off_ms =
            (int64_t)(u.secrets[0].until_ms - 1 + late - wall_of(net));
        assert_int_equal(auth_http(n, &from, ann, kv_bytes_str(SECRET)), want);
        net->nodes[1].wall_off_ms = 0;
    }
}

static void a_login_expires_with_its_credential(void **state)
{
    struct net *net = *state;
    struct user u = with_secret(SECRET);
    struct net_client *by_secret, *by_certificate;
    struct env_from from = from_of(net, "ann");

    u.secrets[0].until_ms = wall_of(net) + 3000;
    from.name.until_ms = wall_of(net) + 6000;
    user_store(net, "ann", u, "");
    by_secret = connect_as(net, 1, "ann");
    by_certificate = net_connect_from(net, 1, &from);
    net_run_ms(net, 2800);
    assert_true(by_secret->open);
    net_run_ms(net, 1400);
    assert_true(!by_secret->open && by_certificate->open);
    net_run_ms(net, 3000);
    assert_false(by_certificate->open);
    assert_int_equal(stats_of(net).thrown_out, 2);
}

static void the_login_timeout_starts_when_a_client_loses_its_user(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    user_put(net, "ann", "r:");
    c = connect_as(net, 1, "ann");
    net_run_ms(net, 3333);
    assert_asks(connect_tls(net, 1, "ann"), "ping", "+PONG");
    assert_int_equal(login(net, c, "ann", "kvd_wrong").error, KV_EDENIED);
    net_run_ms(net, PRINCIPAL_LOGIN_TIMEOUT_MS - 3);
    assert_true(c->open);
    net_run_ms(net, 5);
    assert_false(c->open);
}

static void a_full_node_reports_its_reserved_connections(void **state)
{
    struct net *net = *state;
    struct net_client *c[6], *late;

    user_put(net, "ann", "r:");
    node_of(net)->config.max_connections = 8;
    for (size_t i = 0; i < KV_ARRAY_COUNT(c); i++) {
        c[i] = connect_as(net, 1, "ann");
    }
    late = connect_tls(net, 1, NULL);
    assert_string_equal(
        login(net, late, "ann", SECRET).text,
        "node 1 has 6 clients and reserves the rest of --max-connections for logins "
        "and administrators");
    assert_int_equal(login(net, c[0], "ann", SECRET).error, 0);
    net_disconnect(net, c[0]);
    net_run_ms(net, 5);
    assert_int_equal(login(net, late, "ann", SECRET).error, 0);
}

static const char *anonymous_clients(struct net *net, struct net_client *root)
{
    static struct rpc_auth auth;
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply reply;

    net_request_of(&q, RPC_CLUSTER_DOOR);
    assert_int_equal(rpc_decoder_init(&d), 0);
    assert_int_equal(net_call(net, root, &q, &d, &reply), 0);
    rpc_reply_auth_get(&reply, &auth);
    rpc_decoder_close(&d);
    return auth.strangers;
}

static void recent_anonymous_clients_are_listed_up_to_a_limit(void **state)
{
    static const uint32_t order[] = {1, 2, 3, 4, 5, 6, 7, 8, 9, 5, 2};
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root");
    struct env_from from;

    for (size_t i = 0; i < KV_ARRAY_COUNT(order); i++) {
        struct net_client *c;

        from = from_at(net, "::", order[i]);
        c = net_connect_from(net, 1, &from);
        assert_asks(c, "ping", "+PONG");
        net_disconnect(net, c);
        net_run_ms(net, 1010);
    }
    assert_string_equal(anonymous_clients(net, root),
                        "::2 1 s ago,::5 2 s ago,::9 3 s ago,::8 4 s ago,::7 5 s ago,"
                        "::6 6 s ago,::4 8 s ago,::3 9 s ago");
    /* Twelve take 504 bytes with commas; one of 6 is too long, one of 5 is not. */
    for (uint32_t i = 10; i < 24; i++) {
        from = from_at(net,
                       i < 22    ? "1111:2222:3333:4444:5555:6666:7777:8888"
                       : i == 22 ? "::12"
                                 : "::1",
                       i);
        assert_asks(net_connect_from(net, 1, &from), "ping", "+PONG");
    }
    assert_string_equal(anonymous_clients(net, root) + 12 * 42 - 7, "888821,::123");
}

static void the_batch_limit_includes_the_permissions(void **state)
{
    struct net *net = *state;
    char words[30 * 400] = "rw:";
    struct net_client *c;

    for (int i = 0; i < 25; i++) {
        (void)snprintf(words + strlen(words), sizeof words - strlen(words), " r:%0396d",
                       i);
    }
    user_put(net, "ann", words);
    c = connect_tls(net, 1, "ann");
    for (size_t more = 0; more <= 1; more++) {
        /* Subtract header, kvd.exec and framing, then the name and the permissions. */
        size_t last = KV_REQUEST_BYTES_MAX - 1024 - 1000000 - (4 + 25 + 32 + 31) -
                      (1 + 3 + 10004);

        say(net, c, "multi\n");
        say_large(net, c, "set", "k", 1000000);
        say_large(net, c, "set", "k", last + more);
        assert_string_equal(hear(net, c, 3), "+OK +QUEUED +QUEUED");
        assert_asks(
            c, "exec",
            more == 0
                ? "*2 +OK +OK"
                : "-ERR the request and the 10004 bytes of your permissions exceed "
                  "1571840 bytes; send less at a time");
    }
}

/* ---- passwords ---- */

static int http_try(struct net *net, uint32_t address, const char *password)
{
    struct env_from from = from_at(net, "10.0.1.", address);
    int rc;

    while ((rc = auth_http(node_of(net), &from, kv_bytes_str("ann"),
                           kv_bytes_str(password))) == KV_EAGAIN) {
        net_run_ms(net, 1);
    }
    return rc;
}

static void the_lockout_minute_starts_at_the_first_wrong_password(void **state)
{
    struct net *net = *state;
    struct net_client *c = connect_tls(net, 1, "root");
    struct node *n = node_of(net);
    struct env_from from = from_at(net, "10.0.1.", 1);
    uint64_t begin_ms;

    user_store(net, "ann", with_secret(PASSWORD), "");
    assert_int_equal(http_try(net, 1, PASSWORD), 0);
    assert_int_equal(http_try(net, 1, "guess"), KV_EDENIED);
    begin_ms = n->now_ms;
    net_run_ms(net, 5000);
    for (int i = 1; i < PASSWORD_WRONG_OF_USER_MAX; i++) {
        assert_int_equal(http_try(net, 1, "guess"), KV_EDENIED);
    }
    assert_asks(net_connect_from(net, 1, &from), "auth ann \"" PASSWORD "\"",
                "-WRONGPASS too many wrong passwords from this address; wait a minute");
    assert_int_equal(http_try(net, 11, PASSWORD), 0);
    for (uint64_t late = 0; late <= 1; late++) {
        run_to(net, begin_ms + PASSWORD_MINUTE_MS - 1 + late);
        assert_asks(c, "ping", "+PONG"); /* Makes the node read its clock. */
        assert_int_equal(http_try(net, 1, PASSWORD), late ? 0 : KV_EDENIED);
    }
    assert_int_equal(stats_of(net).hashes, 2);
    assert_int_equal(stats_of(net).logins_refused, PASSWORD_WRONG_OF_USER_MAX + 2);
}

static void passwords_in_a_queue_get_each_its_own_verdict(void **state)
{
    static const char *const tried[] = {"wrong one", "second one", "first one", "bad"};
    struct net *net = *state;
    struct user u = {.secrets_count = 2,
                     .secrets = {secret_of(tried[2], 1), secret_of(tried[1], 2)}};
    struct net_client *c[4];

    user_store(net, "ann", u, "");
    net->disk_us = 5000;
    for (size_t i = 0; i < KV_ARRAY_COUNT(c); i++) {
        c[i] = connect_tls(net, 1, NULL);
        say(net, c[i], "auth ann \"%s\"\nacl whoami\n", tried[i]);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(c); i++) {
        assert_has(hear(net, c[i], 2), i % 3 == 0 ? "-NOAUTH" : "+OK ann");
    }
    assert_int_equal(stats_of(net).hashes, 4);
    u.secrets_count = 1;
    user_store(net, "ann", u, "");
    assert_true(!c[1]->open && c[2]->open);
}

static void a_login_that_waits_too_long_is_refused(void **state)
{
    struct net *net = *state;
    struct rpc_request hello = hello_of("ann", PASSWORD);
    struct net_client *c = connect_tls(net, 1, "root");
    uint64_t begin_us = net->now_us;
    struct outcome said;

    net->disk_us = 2 * 1000 * 1000;
    hello.options.deadline_ms = 300;
    hello.options.has |= RPC_OPT_BIT(RPC_OPT_deadline_ms);
    said = call(net, c, &hello);
    assert_string_equal(said.text, "too many password checks are pending; try again");
    assert_in_range(net->now_us - begin_us, 299 * 1000, 360 * 1000);
    assert_int_equal(call_on_key(net, c, RPC_KV_GET, "a").error, KV_EBUSY);
    net->disk_us = 300;
}

/* ---- the audit log ---- */

static void line_make(struct net *net, struct net_client *c)
{
    assert_asks(c, "publish a m", ":0");
}

static void lines_are_written_every_100_ms_and_tried_again_after_5_s(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    user_put(net, "ann", "wU:");
    c = connect_tls(net, 1, "ann");
    for (uint32_t round = 1; round <= 2; round++) {
        uint64_t lines, begin_ms;

        net_run_ms(net, 1000);
        lines = stats_of(net).audit_lines;
        line_make(net, c);
        begin_ms = node_of(net)->now_ms;
        net_run_ms(net, 3);
        line_make(net, c);
        line_make(net, c);
        run_to(net, begin_ms + WRITE_MS - 2);
        assert_int_equal(stats_of(net).audit_lines, lines + 1);
        run_to(net, begin_ms + WRITE_MS + 3);
        assert_int_equal(stats_of(net).audit_lines, lines + 3);

        net_run_ms(net, 1000);
        net->nodes[1].store->is_full = true;
        line_make(net, c);
        begin_ms = node_of(net)->now_ms;
        net_run_ms(net, 3);
        net->nodes[1].store->is_full = false;
        run_to(net, begin_ms + WRITE_MS + AGAIN_MS - 2);
        assert_int_equal(noted(net, "\"audit.lost\",\"lines\":1,"), round - 1);
        run_to(net, begin_ms + WRITE_MS + AGAIN_MS + 3);
        assert_int_equal(noted(net, "\"audit.lost\",\"lines\":1,"), round);
        assert_int_equal(net_lines(net, "audit lines=lost error=KV_ENOSPACE (check"),
                         round);
        assert_int_equal(net_lines(net, "audit lines=written"), round);
    }
    assert_int_equal(net_lines(net, "audit lines=written lost=2"), 1);
    assert_int_equal(noted(net, "\"t\":\"2023-11-14T"), noted(net, "\n"));
}

static void logins_beyond_the_tally_are_counted_each_minute(void **state)
{
    struct net *net = *state;
    struct node *n = node_of(net);

    for (uint32_t round = 1; round <= 2; round++) {
        uint64_t begin_ms;

        net_run_ms(net, 7000);
        begin_ms = n->now_ms;
        for (uint32_t i = 0; i < AUDIT_TALLY_MAX + 3; i++) {
            struct env_from from = from_at(net, "::", i);

            audit_login(n->auth, &from, kv_bytes_str("ann"), "secret", 0);
            net_run_ms(net, i == 0 ? 2000 : 0);
        }
        run_to(net, begin_ms + AUDIT_TALLY_MS - 2);
        assert_int_equal(noted(net, "\"audit.logins\",\"times\":3,"), round - 1);
        net_run_ms(net, 5);
        assert_int_equal(noted(net, "\"audit.logins\",\"times\":3,"), round);
        assert_int_equal(noted(net, "\"login\""), round * AUDIT_TALLY_MAX);
    }
    assert_int_equal(noted(net, "times"), 2);
}

static void a_space_does_not_terminate_a_prefix(void **state)
{
    struct net *net = *state;
    struct rpc_request q;
    struct buf permissions, row;

    buf_init(&permissions, 100);
    buf_init(&row, 200);
    user_permission_append(&permissions,
                           (struct user_permission){USER_READ, kv_bytes_str("a b\"")});
    user_encode(&row, &(struct user){.permissions = buf_bytes(&permissions)});
    net_request_of(&q, RPC_USER_SET);
    q.key = kv_bytes_str("ann");
    q.replacement = buf_bytes(&row);
    assert_true(call(net, connect_tls(net, 1, "root"), &q).reply.swapped);
    net_run_ms(net, 2 * WRITE_MS);
    assert_int_equal(noted(net, "\"what\":\"ann add read:a\\\\x20b\\\"\","), 1);
    buf_close(&permissions);
    buf_close(&row);
}

static bool is_sealed(struct net *net, void *ctx)
{
    const struct audit *a = node_of(net)->auth->audit;

    (void)ctx;
    return a->sealed.heads[AUDIT_USE].n == a->durable.heads[AUDIT_USE].n;
}

static bool has_stopped(struct net *net, void *ctx)
{
    (void)ctx;
    return node_stopped(node_of(net));
}

static void a_seal_that_fails_is_tried_again_and_keeps_no_node_up(void **state)
{
    struct net *net = *state;
    struct net_client *c;
    uint64_t begin_ms;

    user_put(net, "ann", "wU:");
    net_kill(net, 1);
    net->nodes[1].config.audit_seal_ms = SEAL_MS;
    begin_ms = net->now_us / 1000;
    assert_int_equal(net_start(net, 1), 0);
    net_run_ms(net, 4000);
    c = connect_tls(net, 1, "ann");
    for (uint64_t round = 1; round <= 2; round++) {
        line_make(net, c);
        run_to(net, begin_ms + round * SEAL_MS - 2);
        assert_false(is_sealed(net, NULL));
        assert_true(net_run_until(net, is_sealed, NULL, 50));
    }
    line_make(net, c);
    run_to(net, begin_ms + 3 * SEAL_MS - 2);
    net_isolate(net, 1, true);
    net_run_ms(net, 2000);
    net_isolate(net, 1, false);
    net_run_ms(net, AGAIN_MS - 1100);
    assert_false(is_sealed(net, NULL));
    assert_true(net_run_until(net, is_sealed, NULL, 2000));

    line_make(net, c);
    net_isolate(net, 1, true);
    net_run_ms(net, 3000);
    node_stop(node_of(net));
    assert_false(net_run_until(net, has_stopped, NULL, 400));
    assert_true(net_run_until(net, has_stopped, NULL, 1700));
}

static void the_audit_log_has_a_deadline_and_delays_a_stop_by_2_s(void **state)
{
    struct net *net = *state;
    struct node *n = node_of(net);
    struct env_from from = from_of(net, NULL);
    uint64_t begin_ms = n->now_ms;

    audit_login(n->auth, &from, kv_bytes_str("ann"), "secret", 0);
    assert_int_equal(audit_deadline_ms(n->auth->audit), begin_ms);
    assert_int_equal(auth_deadline_ms(n), begin_ms);
    net_run_ms(net, 1000);
    assert_int_equal(audit_deadline_ms(n->auth->audit), begin_ms + AUDIT_TALLY_MS);

    net->disk_us = 10 * 1000 * 1000;
    audit_login(n->auth, &from, kv_bytes_str("ann"), "secret", 0);
    node_stop(n);
    begin_ms = net->now_us / 1000;
    run_to(net, begin_ms + 1990);
    assert_false(audit_is_drained(n));
    net_run_ms(net, 1200);
    assert_true(audit_is_drained(n));
    net->disk_us = 300;
    net_kill(net, 1);
}

/* ---- allocation failures ---- */

static bool has_message_or_ends(struct net *net, void *ctx)
{
    const struct net_client *c = ctx;

    (void)net;
    return c->in.len > 0 || !c->open;
}

static void without_memory_a_line_is_written_or_counted_as_lost(void **state)
{
    struct net *net = *state;

    user_put(net, "ann", "rwU:");
    starved = net;
    for (int redis = 0; redis <= 1; redis++) {
        bool has_failed = true;

        for (uint32_t nth = 1; has_failed; nth++) {
            struct net_client *c = connect_tls(net, 1, "ann");
            struct auth_stats before, after;
            struct rpc_request q;

            net_run_ms(net, 2 * WRITE_MS);
            before = stats_of(net);
            net_request_of(&q, RPC_KV_GET);
            mallocs_left = nth;
            if (redis) {
                say(net, c, "get a\n");
            } else {
                (void)net_ask(net, c, &q);
            }
            assert_true(net_run_until(net, has_message_or_ends, c, PATIENCE_MS));
            net_run_ms(net, 2);
            has_failed = mallocs_left == 0;
            mallocs_left = 0;
            net_run_ms(net, 2 * WRITE_MS);
            after = stats_of(net);
            assert_in_range(after.audit_lines + after.audit_lost - before.audit_lines -
                                before.audit_lost,
                            !has_failed || (c->in.len > 0 && c->in.data[0] == '$'), 1);
            net_disconnect(net, c);
        }
    }
}

REDIS_TESTS_MAIN(
    cmocka_unit_test(a_table_is_ascending_whole_and_bounded),
    cmocka_unit_test(rate_limits_reset_each_second_and_survive_a_new_table),
    AUTH_TEST(a_node_refuses_clients_5_s_after_missing_a_table),
    AUTH_TEST(a_change_reaches_all_nodes_at_once),
    AUTH_TEST(the_table_is_asked_for_each_second_and_sooner_without_an_answer),
    AUTH_ALONE_TEST(auth_setup_without_memory_leaks_nothing),
    AUTH_ALONE_TEST(the_audit_log_has_a_deadline_and_delays_a_stop_by_2_s),
    AUTH_ALONE_TEST(hashes_are_listed_only_when_asked_for),
    AUTH_ALONE_TEST(secrets_and_certificates_expire_on_time),
    AUTH_ALONE_TEST(a_login_expires_with_its_credential),
    AUTH_ALONE_TEST(the_login_timeout_starts_when_a_client_loses_its_user),
    AUTH_ALONE_TEST(a_full_node_reports_its_reserved_connections),
    OPTIONAL_AUTH_TEST(recent_anonymous_clients_are_listed_up_to_a_limit),
    AUTH_ALONE_TEST(the_batch_limit_includes_the_permissions),
    AUTH_ALONE_TEST(the_lockout_minute_starts_at_the_first_wrong_password),
    AUTH_ALONE_TEST(passwords_in_a_queue_get_each_its_own_verdict),
    AUTH_ALONE_TEST(a_login_that_waits_too_long_is_refused),
    AUTH_ALONE_TEST(lines_are_written_every_100_ms_and_tried_again_after_5_s),
    AUTH_ALONE_TEST(logins_beyond_the_tally_are_counted_each_minute),
    AUTH_ALONE_TEST(a_space_does_not_terminate_a_prefix),
    AUTH_TEST(a_seal_that_fails_is_tried_again_and_keeps_no_node_up),
    AUTH_ALONE_TEST(without_memory_a_line_is_written_or_counted_as_lost))
