/* tests/server/auth/test_auth.c - user changes and their replication. A node whose user
 * table may be stale does not authorize requests.
 * Tier: ci */
#include "rpc/feature_level.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"

static uint32_t beside_meta(struct net *net)
{
    return net_leader(net, NODE_META_GROUP) % NODES + 1;
}

static void a_change_that_makes_no_sense_is_refused(void **state)
{
    struct net *net = *state;
    struct user none = {0}, cut = {.certificates_from_ms = wall_of(net) + 60 * 1000};
    struct net_client *root = connect_tls(net, beside_meta(net), "root"), *boss;

    user_put(net, "boss", "A");
    user_put(net, "role", "r:");
    user_put(net, "ann", "like:role");
    boss = connect_as(net, beside_meta(net), "boss");
    assert_has(user_set_call(net, boss, "Ann", none, "").text,
               "is not a valid user name");
    assert_has(user_set_call(net, boss, "", none, "").text, "is not a valid user name");
    assert_has(user_set_call(net, boss, "root", none, "").text,
               "only root may change root");
    assert_has(user_set_call(net, boss, "node/3", none, NULL).text, "only root may");
    assert_has(user_set_call(net, root, "node/3", none, "r:").text,
               "only kvctl user cut applies");
    assert_has(user_set_call(net, root, "root", cut, "").text,
               "s ahead of the clock of node");
    cut.certificates_from_ms = USER_NEVER;
    assert_has(user_set_call(net, root, "root", cut, "").text,
               "only kvctl user cut applies");
    assert_has(user_set_call(net, boss, "bob", none, "like:eve").text,
               "does not exist");
    assert_has(user_set_call(net, boss, "bob", none, "like:ann").text,
               "roles cannot be nested");
    assert_has(user_set_call(net, boss, "role", none, NULL).text,
               "ann has the role role");
    assert_has(user_set_call(net, boss, "role", none, "like:boss").text,
               "ann has the role role");
    assert_has(user_set_call(net, boss, "bob", none, "A:x").text,
               "the user record is invalid");
    assert_true(user_set_call(net, boss, "bob", cut, "like:role").reply.swapped);
}

static void hashes_are_never_listed_and_are_kept_by_their_salt(void **state)
{
    static const uint8_t zeroes[USER_HASH_BYTES];
    struct net *net = *state;
    struct net_client *root = connect_tls(net, beside_meta(net), "root");
    struct kv_bytes table;
    struct user_item item;
    struct rpc_request q;
    struct outcome said;
    struct user row;

    user_put(net, "ann", "r:");
    user_put(net, "bob", "r:");
    table = call_on_key(net, root, RPC_USER_LIST, "ann").reply.value;
    assert_true(user_item_next(&table, &item) && table.len == 0);
    assert_true(user_decode(item.row, &row));
    assert_memory_equal(row.secrets[0].hash, zeroes, sizeof zeroes);
    user_store(net, "ann", row, "w:");
    assert_int_equal(call_on_key(net, connect_as(net, 1, "ann"), RPC_KV_PUT, "a").error,
                     0);
    assert_has(user_set_call(net, root, "eve", row, "").text,
               "no stored secret with this salt");

    rpc_request_init(&q, RPC_USER_SET, 0);
    q.key = kv_bytes_str("ann");
    q.options.if_rev = item.rev;
    q.options.has = RPC_OPT_BIT(RPC_OPT_if_rev);
    said = call(net, root, &q);
    assert_true(said.error == 0 && !said.reply.swapped && said.reply.rev > item.rev);
    q.options.if_rev = said.reply.rev;
    assert_true(call(net, root, &q).reply.swapped);
}

static void of_two_changes_of_one_revision_one_is_made(void **state)
{
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root");
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply reply;
    struct kv_bytes message;
    struct buf row;
    int made = 0, answers = 0;

    buf_init(&row, USER_ROW_BYTES_MAX);
    user_row_encode(&row, (struct user){0}, "r:");
    net_request_of(&q, RPC_USER_SET);
    q.replacement = buf_bytes(&row);
    q.options.has = RPC_OPT_BIT(RPC_OPT_if_rev);
    (void)net_ask(net, root, &q);
    (void)net_ask(net, root, &q);
    net_run_ms(net, 100);
    assert_int_equal(rpc_decoder_init(&d), 0);
    for (; net_take(root, &message); answers++) {
        assert_int_equal(rpc_reply_decode(&d, message, RPC_USER_SET, &reply), 0);
        made += reply.swapped;
    }
    assert_true(answers == 2 && made == 1);
    rpc_decoder_close(&d);
    buf_close(&row);
}

static void the_largest_table_reaches_all_nodes(void **state)
{
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root");
    char words[34 * KV_KEY_BYTES_MAX], name[16];
    struct outcome said = {0};
    uint32_t count = 0;

    for (size_t i = 0; i < sizeof words; i++) {
        words[i] = "r:x "[i % KV_KEY_BYTES_MAX == KV_KEY_BYTES_MAX - 1
                              ? 3
                              : KV_MIN(i % KV_KEY_BYTES_MAX, (size_t)2)];
    }
    words[sizeof words - 1] = '\0';
    for (; said.error == 0; count++) {
        (void)snprintf(name, sizeof name, "u%u", count);
        said = user_set_call(net, root, name, (struct user){0}, words);
    }
    assert_int_equal(said.error, KV_ETOOLARGE);
    assert_in_range(count, USERS_BYTES_MAX / USER_ROW_BYTES_MAX, 200);
    user_store(net, "u0", (struct user){0}, NULL);
    user_store(net, name, (struct user){0}, words);
    assert_int_equal(net->nodes[3].node->auth->users.count, count - 1);
    assert_true(call_on_key(net, root, RPC_USER_LIST, "").reply.value.len >
                USERS_BYTES_MAX - USER_ROW_BYTES_MAX);
}

static void a_node_with_stale_users_does_not_authorize(void **state)
{
    struct net *net = *state;
    uint32_t node = beside_meta(net);
    struct rpc_request stale;
    struct net_client *root, *holder;

    net_request_of(&stale, RPC_KV_GET);
    stale.options.level = RPC_STALE;
    stale.options.has = RPC_OPT_BIT(RPC_OPT_level);
    for (int round = 0; round < 2; round++) {
        user_put(net, "ann", "r:");
        net_run_ms(net, 40 * 1000); /* A checkpoint includes the user. */
        net_kill(net, node);
        user_store(net, "ann", (struct user){0}, NULL);
        net_isolate(net, node, true);
        assert_int_equal(net_start(net, node), 0);
        net_run_ms(net, 1000);
        root = connect_tls(net, node, "root");
        holder = connect_tls(net, node, "ann");
        assert_int_equal(login(net, connect_tls(net, node, NULL), "ann", SECRET).error,
                         KV_ENOLEADER);
        assert_int_equal(call(net, holder, &stale).error, KV_ENOLEADER);
        assert_int_equal(call(net, root, &stale).error, 0);
        assert_has(call_on_key(net, root, RPC_KV_PUT, "a").text,
                   "serves only stale reads");
        net_isolate(net, node, false);
        assert_true(net_run_until(net, all_have_users, NULL, PATIENCE_MS));
        net_run_ms(net, 2000);
        assert_false(holder->open);
        assert_int_equal(call_on_key(net, root, RPC_KV_PUT, "a").error, 0);
        node = beside_meta(net);
    }
}

static void a_cut_off_node_serves_until_it_hears_of_newer_users(void **state)
{
    struct net *net = *state;
    uint32_t node = beside_meta(net);
    struct net_client *c;
    struct outcome said;

    user_put(net, "ann", "r:");
    net_isolate(net, node, true);
    net_run_ms(net, 30 * 1000);
    c = connect_as(net, node, "ann");

    net_isolate(net, node, false);
    net_cut(net, node, net_leader(net, NODE_META_GROUP), true);
    said =
        user_set_call(net, connect_tls(net, net_leader(net, NODE_META_GROUP), "root"),
                      "ann", with_secret(SECRET), "");
    assert_true(said.reply.swapped);
    net_run_ms(net, 4000);
    assert_int_equal(call_on_key(net, c, RPC_CLUSTER_MAP, "a").error, 0);
    net_run_ms(net, 5000);
    assert_int_equal(call_on_key(net, c, RPC_CLUSTER_MAP, "a").error, KV_ENOLEADER);
    net_isolate(net, node, false);
    assert_true(net_run_until(net, all_have_users, &said.reply.rev, PATIENCE_MS));
    assert_int_equal(call_on_key(net, c, RPC_KV_GET, "a").error, KV_EDENIED);
}

static void a_cut_off_node_does_not_deny_what_the_majority_may_allow(void **state)
{
    struct net *net = *state;
    uint32_t node = beside_meta(net);
    struct net_client *root =
        connect_tls(net, net_leader(net, NODE_META_GROUP), "root");
    struct net_client *ann;
    struct rpc_request put;

    user_put(net, "ann", "r:");
    net_isolate(net, node, true);
    net_run_ms(net, 2000);
    assert_true(
        user_set_call(net, root, "bob", with_secret(SECRET), "r:").reply.swapped);
    assert_int_equal(login(net, connect_tls(net, node, NULL), "bob", SECRET).error,
                     KV_ENOLEADER);
    net_request_of(&put, RPC_KV_PUT);
    assert_int_equal(call(net, connect_tls(net, node, "bob"), &put).error,
                     KV_ENOLEADER);
    ann = connect_as(net, node, "ann");
    assert_int_equal(call(net, ann, &put).error, KV_EDENIED);
    put.options.fail_fast = true;
    put.options.has |= RPC_OPT(fail_fast);
    assert_has(call(net, ann, &put).text, "without a quorum");
    assert_int_equal(call(net, connect_tls(net, node, NULL), &put).error, KV_EDENIED);
}

static void a_node_without_a_place_in_meta_has_the_users(void **state)
{
    struct net *net =
        auth_net((struct net_options){.nodes = 20, .groups = 2, .replicas = 3},
                 RPC_AUTH_REQUIRED);
    uint32_t node = 1;

    (void)state;
    while (node_group(net->nodes[node].node, NODE_META_GROUP) != NULL) {
        assert_true(++node <= net->nodes_count);
    }
    user_put(net, "ann", "w:");
    assert_int_equal(
        call_on_key(net, connect_as(net, node, "ann"), RPC_KV_PUT, "a").error, 0);
    net_free(net);
}

static void a_data_dir_with_users_requires_authentication(void **state)
{
    struct net *net = *state;

    user_put(net, "ann", "r:");
    net_run_ms(net, 40 * 1000);
    net_kill(net, 1);
    net->nodes[1].config.auth = RPC_AUTH_OFF;
    assert_int_equal(net_start(net, 1), KV_EDENIED);
    assert_has(net->nodes[1].error_text, "has users, but without --tls");
    net->nodes[1].config.is_insecure = true;
    assert_int_equal(net_start(net, 1), 0);
}

static void without_authentication_there_are_no_users(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_null(net->nodes[1].node->auth);
    assert_string_equal(login(net, c, "ann", SECRET).text, "");
    assert_has(user_set_call(net, c, "ann", (struct user){0}, "").text,
               "users require TLS");
    assert_has(call_on_key(net, c, RPC_USER_FETCH, "a").text,
               "user.fetch is reserved for nodes");
}

REDIS_TESTS_MAIN(AUTH_TEST(a_change_that_makes_no_sense_is_refused),
                 AUTH_TEST(hashes_are_never_listed_and_are_kept_by_their_salt),
                 AUTH_TEST(of_two_changes_of_one_revision_one_is_made),
                 AUTH_TEST(the_largest_table_reaches_all_nodes),
                 AUTH_TEST(a_node_with_stale_users_does_not_authorize),
                 AUTH_TEST(a_cut_off_node_does_not_deny_what_the_majority_may_allow),
                 AUTH_TEST(a_cut_off_node_serves_until_it_hears_of_newer_users),
                 cmocka_unit_test(a_node_without_a_place_in_meta_has_the_users),
                 AUTH_TEST(a_data_dir_with_users_requires_authentication),
                 REDIS_TEST(without_authentication_there_are_no_users))
