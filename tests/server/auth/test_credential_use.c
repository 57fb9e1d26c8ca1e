/* tests/server/auth/test_credential_use.c - warnings about the expiry of the
 * certificates and secrets that clients use, and about resources that run out. */
#include "rpc/admin/health.h"
#include "server/admin/metrics.h"
#include "server/admin/resources.h"
#include "server/recovery/rollback_detect.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"

#define HOUR_MS UINT64_C(3600000)
#define DAY_MS  (24 * HOUR_MS)

/* ---- the table ---- */

static struct credential_table table;
static struct diag_credential listed[DIAG_CREDENTIALS_MAX];

/* Records a short connection on day `day` with a certificate that ends on `until`. */
static void use(const char *user, const char *address, uint64_t day, uint64_t until)
{
    credential_table_record(&table,
                            &(struct diag_credential){.user = user,
                                                      .address = address,
                                                      .until_at_ms = until * DAY_MS,
                                                      .warn_ms = 60 * DAY_MS,
                                                      .login_at_ms = day * DAY_MS,
                                                      .seen_at_ms = day * DAY_MS},
                            0);
}

/* Returns the last day of the most urgent certificate, or 0 if there is none. */
static uint64_t first_on(uint64_t day)
{
    uint32_t count = credential_table_list(&table, day * DAY_MS, listed);

    return count == 0 ? 0 : listed[0].until_at_ms / DAY_MS;
}

static void a_weekly_job_is_remembered(void **state)
{
    (void)state;
    memset(&table, 0, sizeof table);
    use("backup", "a", 310, 365);
    assert_int_equal(first_on(318), 365);
    assert_int_equal(first_on(319), 0);
}

static void a_renewal_replaces_only_its_own_machines_certificate(void **state)
{
    (void)state;
    memset(&table, 0, sizeof table);
    use("shop", "a", 310, 365);
    use("shop", "b", 310, 366);
    use("other", "b", 311, 700);
    use("shop", "a", 311, 700);
    assert_int_equal(first_on(311), 366);
    use("shop", "b", 311, 366);
    use("shop", "a", 312, 700);
    assert_int_equal(first_on(312), 366);
    /* Machine b is gone, as a pod is. */
    assert_int_equal(first_on(313), 700);
}

static void two_programs_at_one_address_do_not_hide_each_other(void **state)
{
    (void)state;
    memset(&table, 0, sizeof table);
    use("shop", "a", 310, 700);
    use("shop", "a", 311, 365);
    use("shop", "a", 312, 700);
    assert_int_equal(first_on(312), 365);
}

static void a_full_table_keeps_the_earliest(void **state)
{
    char user[16];

    (void)state;
    memset(&table, 0, sizeof table);
    for (uint32_t i = 0; i < 20 * CREDENTIAL_TABLE_ENTRIES; i++) {
        (void)snprintf(user, sizeof user, "u%u", i);
        use(user, "a", 310, i == 5000 ? 365 : 400 + i % 100);
    }
    assert_int_equal(credential_table_list(&table, 311 * DAY_MS, listed),
                     DIAG_CREDENTIALS_MAX);
    assert_string_equal(listed[0].user, "u5000");
}

/* ---- a cluster ---- */

static struct net_client *connect_with(struct net *net, uint32_t node, const char *user,
                                       uint64_t until_ms)
{
    struct env_from from = from_of(net, user);
    struct net_client *c;

    from.name.until_ms = until_ms;
    from.name.warn_ms = 60 * DAY_MS;
    c = net_connect_from(net, node, &from);
    assert_int_equal(call_on_key(net, c, RPC_HELLO, "a").error, 0);
    return c;
}

static void hang_up(struct net *net, struct net_client *c)
{
    net_disconnect(net, c);
    net_run_ms(net, 10);
}

/* Returns the findings with this id, with their remedies, as the client gets them. */
static const char *findings_for(struct net *net, struct net_client *c, const char *id)
{
    static char text[2048];
    struct diag_report report;
    struct rpc_decoder decoder;
    struct rpc_request q;
    struct rpc_reply reply;
    struct health health;
    struct arena arena;
    size_t len = 0;

    rpc_request_init(&q, RPC_CLUSTER_FACTS, 0);
    arena_init(&arena, 4096, DIAG_ARENA_BYTES);
    assert_int_equal(rpc_decoder_init(&decoder), 0);
    assert_int_equal(net_call(net, c, &q, &decoder, &reply), 0);
    assert_int_equal(reply.error, 0);
    assert_int_equal(diag_decode(reply.value, &arena, &report), 0);
    assert_int_equal(health_check(&report, &arena, &health), 0);
    text[0] = '\0';
    for (uint32_t i = 0; i < health.count; i++) {
        if (strcmp(health.findings[i].id, id) == 0) {
            len +=
                (size_t)snprintf(text + len, sizeof text - len, "%s: %s\n",
                                 health.findings[i].what, health.findings[i].command);
            assert_true(len < sizeof text);
        }
    }
    rpc_decoder_close(&decoder);
    arena_close(&arena);
    return text;
}

static const char *warnings_for(struct net *net, struct net_client *c)
{
    return findings_for(net, c, "client-credential");
}

static bool metrics_have(struct net *net, void (*write)(struct node *, struct buf *),
                         const char *text)
{
    struct buf page;
    bool has;

    buf_init(&page, (size_t)1024 * 1024);
    write(net->nodes[1].node, &page);
    has = memmem(page.data, page.len, text, strlen(text)) != NULL;
    buf_close(&page);
    return has;
}

static void a_renewal_on_another_node_ends_the_warning(void **state)
{
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root"), *old;

    user_put(net, "shop", "r:");
    hang_up(net, connect_with(net, 2, "shop", wall_of(net) + 61 * DAY_MS));
    assert_string_equal(warnings_for(net, root), "");
    old = connect_with(net, 2, "shop", wall_of(net) + 20 * DAY_MS + HOUR_MS);
    assert_has(warnings_for(net, root),
               "the certificate of user shop expires in 20 days (connected from ");
    hang_up(net, connect_with(net, 3, "shop", wall_of(net) + 365 * DAY_MS));
    assert_has(warnings_for(net, root), "then reconnect the client");
    hang_up(net, old);
    assert_string_equal(warnings_for(net, root), "");
}

static void a_short_connection_warns_until_its_user_is_removed(void **state)
{
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root");

    user_put(net, "shop", "r:");
    hang_up(net, connect_with(net, 3, "shop", wall_of(net) + 20 * DAY_MS + HOUR_MS));
    assert_has(warnings_for(net, root), "user shop expires in 20 days (last used ");
    assert_int_equal(user_set_call(net, root, "shop", (struct user){0}, NULL).error, 0);
    net_run_ms(net, 2000);
    assert_string_equal(warnings_for(net, root), "");
}

static void only_administrators_see_the_user(void **state)
{
    struct net *net = *state;

    user_put(net, "shop", "r:");
    user_put(net, "ann", "r:");
    user_put(net, "boss", "A");
    (void)connect_with(net, 1, "shop", wall_of(net) + 20 * DAY_MS + HOUR_MS);
    assert_has(warnings_for(net, connect_as(net, 2, "boss")), "user shop");
    assert_string_equal(warnings_for(net, connect_as(net, 2, "ann")),
                        "the certificate of a client expires in 20 days (connected): "
                        "run kvctl check as an administrator to see the user\n");
    assert_true(metrics_have(net, metrics_write_with_users, "user=\"shop\"} 1731"));
    assert_true(metrics_have(net, metrics_write, "user=\"\"} 1731"));
    assert_false(metrics_have(net, metrics_write, "shop"));
}

static void an_anonymous_client_does_not_see_the_user(void **state)
{
    struct net *net = *state;

    user_put(net, "shop", "r:");
    (void)connect_with(net, 1, "shop", wall_of(net) + 20 * DAY_MS);
    assert_has(warnings_for(net, net_connect(net, 1)), "the certificate of a client");
}

static void a_client_that_keeps_a_rotated_secret_is_reported(void **state)
{
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root"), *old;
    struct user u = with_secret(SECRET);

    user_store(net, "shop", u, "r:");
    old = connect_as(net, 2, "shop");
    assert_string_equal(warnings_for(net, root), "");
    u.secrets[0].until_ms = wall_of(net) + DAY_MS;
    u.secrets[u.secrets_count++] = secret_of("kvd_next", 9);
    user_store(net, "shop", u, "r:");
    assert_has(warnings_for(net, root), "the secret of user shop expires in ");
    hang_up(net, old);
    assert_has(warnings_for(net, root), "the secret of user shop expires in ");
    assert_int_equal(login(net, connect_tls(net, 3, NULL), "shop", "kvd_next").error,
                     0);
    assert_string_equal(warnings_for(net, root), "");
}

/* ---- resources ---- */

static bool is_low(const struct node *n, const char *name)
{
    struct diag_resource all[DIAG_RESOURCES_MAX];
    uint32_t count = resources_list(n, all);

    for (uint32_t i = 0; i < count; i++) {
        if (strcmp(all[i].name, name) == 0) {
            return all[i].left < all[i].warn_left;
        }
    }
    fail_msg("no resource %s", name);
    return false;
}

/* Sets a field to the last value without a warning, and to the first with one. */
#define WARNS_AFTER(n, name, field, last, step) \
    do {                                        \
        __typeof__(field) before = (field);     \
        (field) = (last);                       \
        assert_false(is_low(n, name));          \
        (field) += (step);                      \
        assert_true(is_low(n, name));           \
        (field) = before;                       \
    } while (0)

static void each_resource_warns_before_it_runs_out(void **state)
{
    struct net *net = *state;
    struct node *n = net->nodes[1].node;
    const uint64_t start = UINT64_C(1) << ROLLBACK_START_SHIFT;
    uint32_t spare = KV_GROUPS_MAX - 1 - map_last_group(&n->map);

    assert_true(metrics_have(net, metrics_write, "\"node_ids\"} 999999996\n"));
    assert_true(metrics_have(net, metrics_write, "\"node_ids\"} 1000\n"));
    WARNS_AFTER(n, "group_ids", n->map.last_group, KV_GROUPS_MAX - 1 - (spare + 4) / 5,
                1);
    WARNS_AFTER(n, "node_ids", n->map.last_node, 999999999 - 1000, 1);
    WARNS_AFTER(n, "replica_ids", n->map.next, UINT32_MAX - (16u << 20), 1);
    WARNS_AFTER(n, "starts", n->boot_nonce, 13421772 * start, start);
    WARNS_AFTER(n, "users", n->auth->users.count, 8000, 1);
    WARNS_AFTER(n, "user_bytes", n->auth->users.bytes, 2516582, 1);
    assert_string_equal(findings_for(net, connect_tls(net, 1, "root"), "running-out"),
                        "");
}

REDIS_TESTS_MAIN(cmocka_unit_test(a_weekly_job_is_remembered),
                 cmocka_unit_test(a_renewal_replaces_only_its_own_machines_certificate),
                 cmocka_unit_test(two_programs_at_one_address_do_not_hide_each_other),
                 cmocka_unit_test(a_full_table_keeps_the_earliest),
                 AUTH_TEST(a_renewal_on_another_node_ends_the_warning),
                 AUTH_TEST(a_short_connection_warns_until_its_user_is_removed),
                 AUTH_TEST(only_administrators_see_the_user),
                 OPTIONAL_AUTH_TEST(an_anonymous_client_does_not_see_the_user),
                 AUTH_TEST(a_client_that_keeps_a_rotated_secret_is_reported),
                 AUTH_TEST(each_resource_warns_before_it_runs_out))
