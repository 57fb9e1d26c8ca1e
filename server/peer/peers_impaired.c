/* server/peer/peers_impaired.c - decides which links are impaired.
 *
 *   healthy ──bad seconds, or a peer's demand──► tested ──only it fails──► impaired
 *      ▲                                                                      │
 *      └─────────── hold-down time in which it carries its present load ──────┘
 *
 * Each node decides for its own links, and reports the impaired ones in its PINGs
 * (peers_impaired_nodes.c). Only preferences depend on the result, so nodes need not
 * agree. Health checks use impaired_is_failing(), which depends on no earlier
 * measurement. README.md gives the reasons for the rules. */
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"

enum {
    HOLD_MS_MIN = 10000,
    HOLD_MS_MAX = 320000,
    RECHECK_MS = 5000,         /* Between the tests of an impaired link, on average; */
    RECHECK_PASSED_MS = 20000, /* after a direct link has passed one. */
    RETRY_MS_MIN = 1000,       /* Until a suspected link is tested again. */
    RETRY_MS_MAX = 16000,
    REPORTED_FAILURES = 2,    /* Tests that confirm a peer's report. */
    REPORTED_PASS_MS = 30000, /* For so long, a passed test refutes that report. */
    /* Consecutive tests of the direct path beside a tunnel. A pair without a hold-down
     * has returned after fewer, and a loss of 5 % shows only in the larger number. */
    PATH_TESTS = 5,
    PATH_TESTS_LOSSY = 12,
};

/* ---- one link ---- */

static bool has_tunnel(const struct peer *p)
{
    return p->up_since_ms != 0 && p->link->is_indirect;
}

bool impaired_is_failing(const struct peer *p)
{
    const struct peer_impairment *m = &p->impairment;
    bool was_lossy = m->is_impaired && m->demand.forbids_loss;

    if (m->has_failed_test) {
        return true;
    }
    if (has_tunnel(p)) {
        return p->path.tests < (was_lossy ? PATH_TESTS_LOSSY : PATH_TESTS);
    }
    return !link_history_is_clean(&p->probes.history);
}

/* Keeps what later decisions and messages need of the link's bad seconds. */
static void figures_keep(struct peer *p, struct link_demand demand)
{
    struct peer_impairment *m = &p->impairment;

    m->demand = demand;
    m->carried_bytes_per_s = link_carried_of(demand, p->probes.load_bytes_per_s);
    m->delay_ms = p->probes.delay_ms;
    m->loss = link_history_loss(&p->probes.history);
}

static void impair(struct node *n, struct peer *p, struct link_demand demand)
{
    struct peer_impairment *m = &p->impairment;

    m->is_impaired = true;
    m->has_failed_test = true;
    m->recheck_ms = n->now_ms + RECHECK_MS;
    m->count = 0;
    m->retry = (struct holddown){0};
    m->refuted_until_ms = 0;
    figures_keep(p, demand);
    holddown_begin(&m->hold, n->now_ms, HOLD_MS_MIN, HOLD_MS_MAX);
    node_log(n, LOG_WARN,
             "peer=%u node=%u link=impaired delay_ms=%u loss=%u.%u%% hold_ms=%u "
             "next=\"check the network between the two peer ports; see: kvctl check\"",
             p->node, n->config.id, m->delay_ms, m->loss / 10, m->loss % 10,
             m->hold.hold_ms);
}

static bool is_suspected(const struct peer *p)
{
    /* The link fell silent and got a tunnel before it had enough bad seconds. */
    if (has_tunnel(p)) {
        return !link_history_is_clean(&p->probes.history);
    }
    return link_history_is_bad(&p->probes.history);
}

static bool is_clean(const struct peer *p)
{
    return path_is_direct(p) && !impaired_path(p) &&
           link_history_is_clean(&p->probes.history);
}

static bool is_working(const struct peer *p)
{
    return path_is_direct(p) && !impaired_is_failing(p);
}

/* Returns the nearest other peer whose link qualifies, a random one among equals, or
 * NULL. */
static struct peer *nearest_choose(struct node *n, const struct peer *suspected,
                                   bool (*qualifies)(const struct peer *p))
{
    struct peers *ps = n->peers;
    uint64_t best_cost = UINT64_MAX;
    struct peer *best = NULL;

    for (struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        uint64_t cost;

        if (p == suspected || !qualifies(p) || !peers_is_responsive(n, p->node)) {
            continue;
        }
        cost = path_cost(n, p);
        if (cost < best_cost) {
            best_cost = cost;
            best = p;
        }
    }
    return best;
}

/* Returns the peer to compare with, or NULL. All links of a node in its hold-down time
 * are marked, and the others may need its report to find the next impaired node. */
static struct peer *reference_choose(struct node *n, const struct peer *suspected)
{
    struct peer *clean = nearest_choose(n, suspected, is_clean);

    if (clean != NULL) {
        return clean;
    }
    return nearest_choose(n, suspected, is_working);
}

/* Lets the impaired links recover as soon as they work, unless a clean link is left.
 * A hold-down time would keep the leaders from a repaired node that is now the better
 * one. */
static void holds_end(struct node *n, const struct peer *suspected)
{
    struct peers *ps = n->peers;

    if (nearest_choose(n, suspected, is_clean) != NULL) {
        return;
    }
    for (struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        struct holddown *hold = &p->impairment.hold;

        hold->until_ms = KV_MIN(hold->until_ms, n->now_ms);
    }
}

uint64_t impaired_shared_bytes_per_s(const struct node *n)
{
    const struct peers *ps = n->peers;
    uint32_t count = 0;
    uint64_t sum = 0;

    for (const struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        if (path_is_direct(p) && probe_is_narrow(n, p)) {
            count++;
            sum += link_history_rate(&p->probes.history);
        }
    }
    return count > 1 ? sum : 0;
}

static struct link_demand demand_of(const struct node *n, const struct peer *p)
{
    bool is_far = ping_trip_ms(p) > link_delay_ms_max(probe_distance_ms(n, p));

    return link_demand_of(&p->probes.history, is_far);
}

/* The link may have only a small share of a full uplink. An equal but idle uplink must
 * not pass for a better one, so it has to carry more than all the shares together. */
static struct link_demand comparison_demand_of(const struct node *n,
                                               const struct peer *p)
{
    struct link_demand demand = demand_of(n, p);
    uint64_t uplink = KV_MAX(p->shared_bytes_per_s, impaired_shared_bytes_per_s(n));

    demand.bytes_per_s = (uint32_t)KV_MIN(
        KV_MAX(uplink * 3 / 2, (uint64_t)demand.bytes_per_s), (uint64_t)UINT32_MAX);
    return demand;
}

/* This node is then overloaded, or its own connection is at fault, which the others
 * judge. Its tests would only add to the load. */
static bool most_links_are_bad(const struct node *n)
{
    const struct peers *ps = n->peers;
    uint32_t direct = 0, bad = 0;

    for (const struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        if (path_is_direct(p) && !impaired_path(p)) {
            direct++;
            bad += !link_history_is_clean(&p->probes.history);
        }
    }
    return bad > 1 && 2 * bad > direct;
}

/* Another link is tested first, so that a full link gets no burst in vain. */
static void comparison_begin(struct node *n, struct peer *p)
{
    struct peer_impairment *m = &p->impairment;
    struct peer *reference = reference_choose(n, p);
    struct link_burst burst;

    holds_end(n, p);
    if (reference == NULL || most_links_are_bad(n)) {
        return;
    }
    m->demand = comparison_demand_of(n, p);
    if (!link_burst_of(m->demand, probe_distance_ms(n, reference), &burst)) {
        return;
    }
    m->purpose = PEER_TEST_REFERENCE;
    m->test.result = PEER_TEST_UNCLEAR;
    test_begin(n, reference, &m->reference_test, m->demand);
}

static void comparison_end(struct node *n, struct peer *p)
{
    struct peer_impairment *m = &p->impairment;
    enum peer_test_result own = m->test.result, other = m->reference_test.result;
    static const char *const names[] = {[PEER_TEST_FAILED] = "failed",
                                        [PEER_TEST_PASSED] = "passed",
                                        [PEER_TEST_UNCLEAR] = "unclear"};

    if (own == PEER_TEST_FAILED && other == PEER_TEST_PASSED) {
        impair(n, p, m->demand);
        return;
    }
    node_log(n, LOG_INFO,
             "peer=%u node=%u link=suspected delay_ms=%u test_bytes=%u test=%s "
             "other_link=%s",
             p->node, n->config.id, p->probes.delay_ms, m->reference_test.burst.bytes,
             names[own], names[other]);
    /* No later second replaces the history of a link that has a tunnel. */
    if (own == PEER_TEST_PASSED && has_tunnel(p)) {
        p->probes.history = (struct link_history){0};
    }
    if (own == PEER_TEST_PASSED || other == PEER_TEST_FAILED) {
        holddown_begin(&m->retry, n->now_ms, RETRY_MS_MIN, RETRY_MS_MAX);
    } else {
        m->retry.until_ms = n->now_ms + RETRY_MS_MIN;
    }
}

static void reference_end(struct node *n, struct peer *p)
{
    struct peer_impairment *m = &p->impairment;
    struct peer *reference;
    struct link_burst burst;

    if (m->reference_test.result != PEER_TEST_PASSED) {
        comparison_end(n, p);
        return;
    }
    reference = reference_choose(n, p);
    if (reference == NULL ||
        !link_burst_of(m->demand, probe_distance_ms(n, reference), &burst)) {
        return;
    }
    /* Only simultaneous tests compare the links. If they share a bottleneck, such as
     * this node's interface, the first test may have passed in a gap of the load. */
    m->purpose = PEER_TEST_COMPARE;
    test_begin(n, reference, &m->reference_test, m->demand);
    test_begin(n, p, &m->test, m->demand);
    /* Of two equal links, one may just pass and the other just fail. */
    m->test.failure_ms += m->test.failure_ms / 2;
}

static void recover(struct node *n, struct peer *p)
{
    p->impairment.is_impaired = false;
    /* With a tunnel, the history is still that which caused the impairment. */
    p->probes.history = (struct link_history){0};
    node_log(n, LOG_INFO, "peer=%u node=%u link=recovered", p->node, n->config.id);
}

/* Begins to test whether the link shares the fault that another node has with this
 * peer. Returns false if no node has one, or a test has shown that it does not. */
static bool confirmation_begin(struct node *n, struct peer *p)
{
    struct peer_impairment *m = &p->impairment;
    struct link_demand demand;

    if (n->now_ms < m->refuted_until_ms || !impaired_demand_find(n, p, &demand)) {
        return false;
    }
    m->purpose = PEER_TEST_CONFIRM;
    test_begin(n, p, &m->test, demand);
    return true;
}

/* The reporter has done the comparison, so this link is tested alone. */
static void confirmation_end(struct node *n, struct peer *p)
{
    struct peer_impairment *m = &p->impairment;

    if (m->test.result == PEER_TEST_PASSED) {
        m->count = 0;
        m->refuted_until_ms = n->now_ms + REPORTED_PASS_MS;
    } else if (m->test.result == PEER_TEST_FAILED) {
        m->count++;
    }
    if (m->count < REPORTED_FAILURES) {
        return;
    }
    if (m->is_impaired) {
        /* The fault goes on, which is no relapse. This pause outlasts holds_end(). */
        m->count = 0;
        m->retry.until_ms = n->now_ms + HOLD_MS_MIN;
    } else {
        holds_end(n, p);
        /* A demand that is passed on would outlive the fault. */
        impair(n, p, (struct link_demand){0});
    }
}

/* Probes show whether a direct link carries its load, but not that it loses large
 * packets. Only a link whose load has moved to a tunnel needs a test of its rate. */
static void recheck_begin(struct node *n, struct peer *p)
{
    struct peer_impairment *m = &p->impairment;
    struct link_demand demand = {0};

    if (m->is_impaired && has_tunnel(p)) {
        demand =
            link_demand_to_return(m->carried_bytes_per_s, p->probes.load_bytes_per_s);
    }
    m->purpose = PEER_TEST_RECHECK;
    /* A node's links may share a bottleneck, which simultaneous tests would fill. */
    m->recheck_ms =
        n->now_ms + RECHECK_MS * 3 / 4 + n->env->ops->random(n->env) % (RECHECK_MS / 2);
    test_begin(n, p, &m->test, demand);
    m->test.burst.limit_ms = link_burst_ms_max(m->test.burst, demand);
    m->test.failure_ms = m->test.burst.limit_ms;
}

static void recheck_end(struct peer *p)
{
    struct peer_impairment *m = &p->impairment;

    if (m->test.result == PEER_TEST_PASSED) {
        m->has_failed_test = false;
    } else if (m->test.result == PEER_TEST_FAILED) {
        m->has_failed_test = true;
        p->path.turn++;
    }
}

static void tests_end(struct node *n, struct peer *p)
{
    enum peer_test_purpose purpose = p->impairment.purpose;

    p->impairment.purpose = PEER_TEST_IDLE;
    switch (purpose) {
    case PEER_TEST_REFERENCE:
        reference_end(n, p);
        break;
    case PEER_TEST_COMPARE:
        comparison_end(n, p);
        break;
    case PEER_TEST_CONFIRM:
        confirmation_end(n, p);
        break;
    case PEER_TEST_RECHECK:
        recheck_end(p);
        break;
    case PEER_TEST_IDLE:
        break;
    }
}

static void recovery_look(struct node *n, struct peer *p)
{
    struct peer_impairment *m = &p->impairment;

    if (path_is_direct(p) && link_history_is_bad(&p->probes.history)) {
        figures_keep(p, demand_of(n, p));
        holddown_extend(&m->hold, n->now_ms);
    }
    if (n->now_ms < KV_MAX(m->hold.until_ms, m->retry.until_ms) ||
        p->up_since_ms == 0 || impaired_is_failing(p)) {
        return;
    }
    /* An idle link to a narrow node looks healthy while the loaded ones fail. */
    if (!confirmation_begin(n, p)) {
        recover(n, p);
    }
}

static void suspicion_look(struct node *n, struct peer *p)
{
    /* A dead node fails every test. */
    if (path_silent_ms(n, p) >= PEERS_SILENT_MS_MAX ||
        peers_is_port_closed(n, p->node)) {
        return;
    }
    if (confirmation_begin(n, p)) {
        return;
    }
    if (is_suspected(p) && n->now_ms >= p->impairment.retry.until_ms) {
        comparison_begin(n, p);
    }
}

/* The tests themselves must not keep a narrow link bad. */
static uint64_t recheck_due_ms(const struct peer *p)
{
    const struct peer_impairment *m = &p->impairment;

    if (m->has_failed_test || has_tunnel(p)) {
        return m->recheck_ms;
    }
    return m->recheck_ms + RECHECK_PASSED_MS - RECHECK_MS;
}

void impaired_link_look(struct node *n, struct peer *p)
{
    struct peer_impairment *m = &p->impairment;

    test_look(n, &m->test);
    test_look(n, &m->reference_test);
    if (m->test.link != NULL || m->reference_test.link != NULL) {
        return;
    }
    tests_end(n, p);
    if (m->purpose != PEER_TEST_IDLE) {
        return;
    }
    if (m->is_impaired) {
        recovery_look(n, p);
    } else {
        suspicion_look(n, p);
    }
    if (m->purpose == PEER_TEST_IDLE && impaired_path(p) && p->up_since_ms != 0 &&
        n->now_ms >= recheck_due_ms(p)) {
        recheck_begin(n, p);
    }
}

/* ---- for the choice of paths ---- */

bool impaired_path(const struct peer *p)
{
    return p->impairment.is_impaired || p->impairment.is_reported;
}

bool impaired_allows_leg(const struct node *n, const struct peer *p)
{
    struct link_demand demand;

    return is_clean(p) && (n->now_ms < p->impairment.refuted_until_ms ||
                           !impaired_demand_find(n, p, &demand));
}

void impaired_node_gone(struct node *n, struct peer *p)
{
    struct peers *ps = n->peers;

    for (struct peer *o = ps->peers; o < ps->peers + ps->count; o++) {
        struct link *reference = o->impairment.reference_test.link;

        if (reference != NULL && (o == p || reference->peer == p)) {
            link_drop(n, reference);
        }
    }
    if (p->impairment.test.link != NULL) {
        link_drop(n, p->impairment.test.link);
    }
}

/* ---- looking in ---- */

bool peers_link_is_impaired(const struct node *n, uint32_t node)
{
    const struct peer *p = peers_find(n->peers, node);

    return p != NULL && impaired_path(p);
}

bool peers_quality(const struct node *n, uint32_t node, struct peers_quality *out)
{
    const struct peer *p = peers_find(n->peers, node);

    if (p == NULL) {
        return false;
    }
    *out = (struct peers_quality){
        .delay_ms = p->probes.delay_ms,
        .loss = link_history_loss(&p->probes.history),
        .packets = p->probes.packets_total,
        .retransmits = p->probes.retransmits_total,
    };
    if (p->impairment.is_impaired) {
        out->impaired_delay_ms = p->impairment.delay_ms;
        out->impaired_loss = p->impairment.loss;
    }
    return true;
}
