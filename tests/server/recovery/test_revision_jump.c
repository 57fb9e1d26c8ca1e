/* tests/server/recovery/test_revision_jump.c - revisions after a rollback: model and
 * nodes. */
#include "server/apply/initial_rev.h"
#include "server/cluster/balance.h"
#include "server/cluster/bootstrap.h"
#include "server/recovery/revision_jump.h"
#include "server/recovery/rollback_detect.h"
#include "tests/lib/node_admin_fixture.h"
#include "tests/server/model_search.h"

/* ---- the model ----
 *
 * Some voters of one group were restored. The model follows one node at a time, through
 * all orders of connections, disconnections, elections, withdrawals and restarts, until
 * a jump is committed. Raft keeps it from then on. */

enum bug {
    BUG_NONE,
    BUG_FORGETS_CLAIM,   /* A lost connection erases the peer's claim. */
    BUG_VOTES_EARLY,     /* A suspicion ends before all voters were heard. */
    BUG_WITHDRAWS_EARLY, /* A certain claim ends together with the suspicion. */
    BUG_OLD_JUMP_COUNTS, /* A jump from before the rollback is replayed, and counts. */
    BUG_COUNTS_SILENCE,  /* A node that is not connected counts as restored. */
    BUGS_COUNT,
};

struct model {
    uint8_t claims[5]; /* Stored by each node. */
    uint8_t self;
    uint8_t connected, heard; /* Sets of nodes; `heard` were connected at some time. */
    uint8_t leads, has_seen_jump;
    uint8_t must_jump, may_jump, unused[4];
};

static const char reuse[] = "a leader serves before the jump";
static const char needless[] = "a restored minority causes a jump";

/* Updates the node's own claim. Returns true if it knows a certain one. */
static bool review(struct model *m, uint32_t nodes, enum bug bug)
{
    uint32_t known =
        (bug == BUG_FORGETS_CLAIM ? m->connected : m->heard) | 1u << m->self;
    enum rollback_claim view[5];
    bool is_certain = false;

    for (uint32_t i = 0; i < nodes; i++) {
        view[i] = (known >> i & 1) != 0       ? m->claims[i]
                  : bug == BUG_COUNTS_SILENCE ? ROLLBACK_SUSPECTED
                                              : ROLLBACK_NONE;
        is_certain = is_certain || view[i] == ROLLBACK_CERTAIN;
    }
    m->claims[m->self] = (uint8_t)revision_jump_decide(view[m->self], view, nodes);
    return is_certain || m->claims[m->self] == ROLLBACK_CERTAIN;
}

static void steps_add(struct search *s, struct model *m, uint32_t nodes, enum bug bug)
{
    bool is_due = review(m, nodes, bug) && !m->has_seen_jump;
    bool has_heard_all = (m->heard | 1u << m->self) == (1u << nodes) - 1;
    uint32_t votes = 0;
    struct model next;

    search_require(s, !m->must_jump || !m->leads || is_due, reuse);
    search_require(s, m->may_jump || !is_due, needless);
    for (uint32_t i = 0; i < nodes; i++) {
        next = *m; /* Another node, or a restart. */
        next.self = (uint8_t)i;
        next.connected = next.heard = next.leads = next.has_seen_jump = 0;
        search_add(s, &next);
        next = *m;
        next.connected ^= (uint8_t)((i != m->self) << i);
        next.heard |= next.connected;
        search_add(s, &next);
        votes += (i == m->self || (m->connected >> i & 1) != 0) &&
                 m->claims[i] != ROLLBACK_SUSPECTED;
    }
    next = *m;
    next.leads = votes > nodes / 2;
    search_add(s, &next);
    next = *m;
    next.has_seen_jump = bug == BUG_OLD_JUMP_COUNTS;
    search_add(s, &next);
    if (m->claims[m->self] == ROLLBACK_SUSPECTED
            ? has_heard_all || bug == BUG_VOTES_EARLY
            : !is_due || bug == BUG_WITHDRAWS_EARLY) {
        next = *m;
        next.claims[m->self] = ROLLBACK_NONE;
        search_add(s, &next);
    }
}

static const char *explore(uint32_t nodes, enum bug bug)
{
    struct search s;
    struct model m;

    search_init(&s, sizeof m);
    for (uint32_t restored = 0; restored <= nodes; restored++) {
        for (uint32_t declared = 0; declared <= restored; declared++) {
            m = (struct model){.must_jump = restored > nodes / 2,
                               .may_jump = restored > nodes / 2 || declared > 0};
            for (uint32_t i = 0; i < restored; i++) {
                m.claims[i] = i < declared ? ROLLBACK_CERTAIN : ROLLBACK_SUSPECTED;
            }
            search_add(&s, &m);
        }
    }
    while (search_next(&s, &m)) {
        steps_add(&s, &m, nodes, bug);
    }
    search_close(&s);
    return s.violation;
}

static void no_leader_of_a_restored_majority_serves_before_the_jump(void **state)
{
    (void)state;
    for (int bug = BUG_NONE; bug < BUGS_COUNT; bug++) {
        for (uint32_t nodes = 3; nodes <= 5; nodes += bug == BUG_NONE ? 1 : 2) {
            assert_violation(bug, explore(nodes, bug),
                             bug == BUG_NONE             ? NULL
                             : bug == BUG_COUNTS_SILENCE ? needless
                                                         : reuse);
        }
    }
}

/* ---- whole nodes ---- */

static const int64_t year_2027_ms = 100000000000; /* After the clock of node_net. */

static int put_rev(struct net *net, uint64_t *out_rev)
{
    struct rpc_request q;
    struct net_answer a;

    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = q.value = kv_bytes_str("counter");
    (void)net_call_once(net, 1, &q, &a);
    *out_rev = a.at.rev;
    return a.error;
}

static bool has_no_claims(struct net *net, void *ctx)
{
    (void)ctx;
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        if (net->nodes[id].node->may_owe_jump) {
            return false;
        }
    }
    return net_is_ready(net, NULL);
}

static void restart_all(struct net *net)
{
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        net_kill(net, id);
    }
    net_start_all(net);
}

/* Each letter says what happens to a node's volume: '-' nothing, 'c' an older copy is
 * put back, 'd' a block-level snapshot is put back and declared, 'n' the copy becomes a
 * clone. Returns the stopped cluster, and the last revision that it issued. */
static struct net *restored(const char *how, uint64_t *out_rev)
{
    const uint32_t nodes = (uint32_t)strlen(how);
    struct net *net = cluster_new(nodes, nodes, nodes);
    struct mem_image *images[NET_NODES_MAX];
    uint64_t id;

    net_run_ms(net, 3000);
    for (uint32_t i = 0; i < nodes; i++) {
        images[i] = mem_store_image(net->nodes[i + 1].store);
    }
    for (int i = 0; i < 5; i++) {
        assert_int_equal(put_rev(net, out_rev), 0);
    }
    for (uint32_t i = 0; i < nodes; i++) {
        struct net_node *n = &net->nodes[i + 1];

        net_kill(net, n->id);
        n->wall_off_ms = year_2027_ms;
        if (how[i] != '-') {
            mem_store_put_back(n->store, images[i], how[i] == 'd');
            assert_int_equal(mem_store_reopen(n->store), 0);
        }
        assert_int_equal(
            how[i] == 'd' ? rollback_detect_declare(mem_store_base(n->store), 1)
            : how[i] == 'n'
                ? bootstrap_clone(mem_store_base(n->store), "staging", 1, &id)
                : 0,
            0);
        mem_image_free(images[i]);
    }
    return net;
}

static void revisions_jump_once_and_only_after_a_rollback(void **state)
{
    static const struct {
        const char *how;
        bool jumps;
    } rows[] = {{"---", false},  {"--c", false},  {"-cc", true},   {"ccc", true},
                {"ddd", true},   {"nnn", true},   {"c", true},     {"d", true},
                {"ccccc", true}, {"ddddd", true}, {"---cc", false}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t old, first, second;
        struct net *net = restored(rows[i].how, &old);
        struct env *env = &net->nodes[1].env;
        uint64_t least = initial_rev_at(env->ops->wall_ms(env));

        net_start_all(net);
        while (put_rev(net, &first) != 0) {
            assert_true(net->now_us < 60000000);
        }
        if (first <= old || (first >= least) != rows[i].jumps) {
            fail_msg("%s: revision %llu after %llu", rows[i].how,
                     (unsigned long long)first, (unsigned long long)old);
        }
        assert_true(net_run_until(net, has_no_claims, NULL, 20000));
        assert_keys(net);
        net_run_ms(net, 3000);
        assert_int_equal(put_rev(net, &first), 0);
        restart_all(net);
        assert_true(net_run_until(net, has_no_claims, NULL, 20000));
        assert_int_equal(put_rev(net, &second), 0);
        assert_in_range(second, first + 1, first + 100);
        net_free(net);
    }
}

static void one_restored_node_causes_no_jump_while_another_is_down(void **state)
{
    uint64_t rev;
    struct net *net = restored("----c", &rev);

    (void)state;
    for (uint32_t id = 1; id <= 5; id++) {
        assert_int_equal(id == 3 || id == 4 ? 0 : net_start(net, id), 0);
    }
    net_run_ms(net, 3000);
    net_start_all(net);
    assert_true(net_run_until(net, has_no_claims, NULL, 20000));
    assert_int_equal(net_lines(net, "revisions=jump"), 0);
    net_free(net);
}

static bool has_jumped(struct net *net, void *ctx)
{
    (void)ctx;
    return net_lines(net, "revisions=jump") > 0;
}

/* Node 3 gets the jumps from later leaders. Its claim would make each new leader jump
 * again. */
static void a_claim_ends_although_its_node_missed_the_jump(void **state)
{
    uint64_t rev;
    struct net *net = restored("ccc", &rev);

    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].config.election_timeout_ms *= id == 3 ? 10 : 1;
        assert_int_equal(net_start(net, id), 0);
        balance_enable(net->nodes[id].node, false);
    }
    assert_true(net_run_until(net, has_jumped, NULL, 20000));
    net_isolate(net, 3, true);
    net_run_ms(net, 3000);
    net_isolate(net, 2, true);
    net_run_ms(net, 3000);
    net_isolate(net, 2, false);
    net_isolate(net, 3, false);
    assert_true(net_run_until(net, has_no_claims, NULL, 20000));
    net_free(net);
}

static void a_crash_at_any_time_does_not_lose_the_jump(void **state)
{
    (void)state;
    for (uint64_t ms = 1; ms < 3000; ms += 1 + ms / 2) {
        uint64_t old, rev;
        struct net *net = restored("ccc", &old);

        net_start_all(net);
        net_run_ms(net, ms);
        restart_all(net);
        assert_true(net_run_until(net, has_no_claims, NULL, 20000));
        assert_int_equal(put_rev(net, &rev), 0);
        assert_true(rev > old + 1000000);
        net_free(net);
    }
}

static void a_clone_and_its_original_reject_each_other(void **state)
{
    uint64_t rev;
    struct net *net = restored("--n", &rev);
    uint32_t foreign[PEERS_FOREIGN_MAX];

    (void)state;
    net_start_all(net);
    net_run_ms(net, 3000);
    assert_false(peers_is_up(net->nodes[1].node, 3));
    assert_int_equal(peers_foreign(net->nodes[1].node, foreign), 1);
    assert_int_equal(put_rev(net, &rev), 0);
    assert_int_equal(net_lines(net, "revisions=jump"), 0);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_leader_of_a_restored_majority_serves_before_the_jump),
        cmocka_unit_test(revisions_jump_once_and_only_after_a_rollback),
        cmocka_unit_test(one_restored_node_causes_no_jump_while_another_is_down),
        cmocka_unit_test(a_claim_ends_although_its_node_missed_the_jump),
        cmocka_unit_test(a_crash_at_any_time_does_not_lose_the_jump),
        cmocka_unit_test(a_clone_and_its_original_reject_each_other),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/revision_jump", tests, NULL, NULL);
}
