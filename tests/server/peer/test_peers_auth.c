/* tests/server/peer/test_peers_auth.c - certificates on peer links, and nodes with
 * optional authentication. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "server/admin/admin.h"
#include "server/admin/expiry.h"
#include "server/peer/peers_parts.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"

static struct net *cluster_with_auth(void)
{
    return auth_net((struct net_options){.nodes = 3, .groups = 2, .replicas = 3},
                    RPC_AUTH_REQUIRED);
}

static struct env_from node_from(uint32_t node, uint64_t from_ms)
{
    return (struct env_from){
        .is_tls = true, .name = {.kind = TLS_NODE, .node = node, .from_ms = from_ms}};
}

/* Node 3's HELLO at node 1, on a link with that certificate; returns the refusal. */
static enum peers_refusal hello_with(struct net *net, struct env_from from)
{
    struct peer_head head = peers_head(net->nodes[3].node, 1, PEER_HELLO);
    struct node *n = net->nodes[1].node;
    uint64_t link = net_raw_open(net, 1);
    struct peer_frame f;
    struct kv_bytes got;
    struct buf b;
    size_t mark;
    bool is_open;

    (void)hello_prove(n, idmap_find(&n->peers->links, link), &from);
    head.flags = PEERS_FLAG_ASK;
    buf_init(&b, 4096);
    mark = peer_frame_begin(&b, &head);
    peer_hello_encode(&b, peers_hello_get(n, 3));
    assert_int_equal(peer_frame_end(&b, mark), 0);
    net_raw_send(net, link, buf_bytes(&b));
    buf_close(&b);
    net_run_ms(net, 5);
    got = net_raw_received(net, link, &is_open);
    assert_int_equal(peer_frame_decode(got.data, got.len, &f, &mark), 0);
    return (enum peers_refusal)(f.head.flags >> 8);
}

static void a_hello_must_be_of_the_certificates_node(void **state)
{
    struct net *net = cluster_with_auth();

    (void)state;
    assert_int_equal(hello_with(net, node_from(2, 0)), REFUSAL_CERTIFICATE);
    assert_int_equal(hello_with(net, node_from(3, 0)), REFUSAL_NONE);
    net_free(net);
}

static void the_dialled_node_must_be_the_certificates(void **state)
{
    struct net *net = cluster_with_auth();
    struct node *n = net->nodes[3].node;
    struct peer *p = peers_find(n->peers, 1);
    struct env_from from = node_from(2, 0);

    (void)state;
    link_drop(n, p->link); /* It dials again at once. */
    node_link_open(n, p->link->id, true, &from);
    assert_int_equal(p->link->state, LINK_REFUSED);
    assert_int_equal(p->trouble, REFUSAL_WRONG_NODE);
    link_drop(n, p->link);
    node_turn_end(n);
    net_free(net);
}

static void a_cut_certificate_loses_its_link_and_gets_no_other(void **state)
{
    struct net *net = cluster_with_auth();
    struct peers *ps = net->nodes[1].node->peers;
    uint64_t cut_ms = wall_of(net), links[2];

    (void)state;
    for (uint32_t i = 0; i < 2; i++) {
        peers_find(ps, 2 + i)->link->proven = node_from(2 + i, cut_ms - 1).name;
        links[i] = peers_find(ps, 2 + i)->link->id;
    }
    user_store(net, "node/3", (struct user){.certificates_from_ms = cut_ms}, "");
    net_run_ms(net, 500);
    assert_non_null(idmap_find(&ps->links, links[0]));
    assert_null(idmap_find(&ps->links, links[1]));
    assert_int_equal(hello_with(net, node_from(3, cut_ms - 1)), REFUSAL_CUT);
    assert_int_equal(hello_with(net, node_from(3, cut_ms)), REFUSAL_NONE);
    net_free(net);
}

/* Returns true if node 1 asks for a tunnel to node 2, after its dial to node 3 has met
 * this certificate. */
static bool asks_for_tunnel(struct net *net, struct env_from from)
{
    struct node *n = net->nodes[1].node;
    struct link *l = tunnel_dial(n, peers_find(n->peers, 2), 3, 0);
    uint64_t id;

    assert_non_null(l);
    id = l->id;
    net_run_us(net, net->delay_us); /* Node 3 accepts the connection. */
    node_link_open(n, id, true, &from);
    l = idmap_find(&n->peers->links, id);
    if (l != NULL) {
        assert_int_equal(l->state, LINK_TUNNEL);
        link_drop(n, l);
    }
    node_turn_end(n);
    return l != NULL;
}

static void an_intermediate_node_needs_its_own_valid_certificate(void **state)
{
    struct net *net = cluster_with_auth();
    uint64_t revoked_ms = wall_of(net);

    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].node->config.disable_indirect_links = false;
    }
    user_store(net, "node/3", (struct user){.certificates_from_ms = revoked_ms}, "");
    net_run_ms(net, 2 * PEERS_STATE_MS);
    assert_true(asks_for_tunnel(net, node_from(3, revoked_ms)));
    assert_false(asks_for_tunnel(net, node_from(2, revoked_ms)));
    assert_false(asks_for_tunnel(net, node_from(3, revoked_ms - 1)));
    net_free(net);
}

static void a_cut_link_sends_nothing_before_it_is_closed(void **state)
{
    struct net *net = cluster_with_auth();
    struct node *n = net->nodes[1].node;
    struct peer *p = peers_find(n->peers, 2);
    uint64_t before = n->peers->stats.bytes_out;

    (void)state;
    p->state_due = true;
    node_turn_end(n);
    assert_true(n->peers->stats.bytes_out > before);
    before = n->peers->stats.bytes_out;
    p->state_due = p->link->is_cut = true;
    node_turn_end(n);
    assert_int_equal(n->peers->stats.bytes_out, before);
    net_free(net);
}

static bool readyz_has(struct net *net, const char *words)
{
    const char *type;
    struct buf b;
    bool has;

    buf_init(&b, 4096);
    assert_int_equal(admin_get(net->nodes[1].node, "/readyz", "verbose", &b, &type),
                     200);
    has = memmem(b.data, b.len, words, strlen(words)) != NULL;
    buf_close(&b);
    return has;
}

static void each_node_knows_where_authentication_is_optional(void **state)
{
    struct net *net = cluster_with_auth();

    (void)state;
    assert_false(readyz_has(net, "door"));
    net->nodes[2].node->config.auth = RPC_AUTH_OPTIONAL;
    net_run_ms(net, 2 * PEERS_STATE_MS);
    assert_true(readyz_has(net, "[-]authentication is not required at node 2: "));
    assert_false(readyz_has(net, "authentication is not required at node 3"));
    net_free(net);
}

static void expiry_is_reported_in_the_warning_period(void **state)
{
    const uint64_t day = 24ull * 3600 * 1000;
    struct env_tls tls = {.own = {.cluster = "prod", .until_ms = 100 * day},
                          .authority_until_ms = 900 * day,
                          .warnings = {60 * day, 60 * day, 60 * day}};
    struct expiry e;

    (void)state;
    expiry_check(&tls, 40 * day - 1, &e);
    assert_string_equal(e.words, "");
    tls.public_until_ms = 69 * day;
    expiry_check(&tls, 69 * day, &e);
    assert_string_equal(
        e.words, "node certificate expires in 31 days: kvctl cert renew prod; "
                 "public certificate has expired: replace public.crt and public.key");
    assert_true(e.has_ended && !e.is_rejected_by_clients);
    expiry_check(&tls, 100 * day, &e);
    assert_true(e.is_rejected_by_clients);

    tls.public_until_ms = 0;
    tls.warnings = (struct tls_warnings){7 * day, day, day, true};
    expiry_check(&tls, 93 * day - 1, &e);
    assert_string_equal(e.words, "");
    expiry_check(&tls, 93 * day, &e);
    assert_string_equal(e.words, "intermediate CA certificate expires in 7 days: "
                                 "put the renewed certificate into tls.crt");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_hello_must_be_of_the_certificates_node),
        cmocka_unit_test(the_dialled_node_must_be_the_certificates),
        cmocka_unit_test(a_cut_certificate_loses_its_link_and_gets_no_other),
        cmocka_unit_test(an_intermediate_node_needs_its_own_valid_certificate),
        cmocka_unit_test(a_cut_link_sends_nothing_before_it_is_closed),
        cmocka_unit_test(each_node_knows_where_authentication_is_optional),
        cmocka_unit_test(expiry_is_reported_in_the_warning_period),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/peers_auth", tests, NULL, NULL);
}
