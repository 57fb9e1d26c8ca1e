/* server/peer/peers_impaired.c - decides which links and nodes are impaired.
 *
 *   healthy ──bad seconds, or a peer's report──► tested ──only it fails──► impaired
 *      ▲                                                                      │
 *      └─────────────────── hold-down time, then four passed tests ───────────┘
 *
 * Each node decides for its own links, and reports the impaired ones in its PINGs.
 * Only preferences depend on the result, so nodes need not agree. README.md gives the
 * reasons for the rules. */
#include "server/cluster/cluster_map.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"

enum {
    HOLD_MS_MIN = 10000,
    HOLD_MS_MAX = 320000,
    PASSES_MIN = 4,       /* Consecutive tests after which a link has recovered. */
    PASS_PAUSE_MS = 500,  /* Between them, */
    FAIL_PAUSE_MS = 5000, /* and after one that has failed. */
    RETRY_MS_MIN = 1000,  /* Until a suspected link is tested again. */
    RETRY_MS_MAX = 16000,
    REPORTED_FAILURES = 2,    /* Tests that confirm a peer's report. */
    REPORTED_PASS_MS = 30000, /* For so long, a passed test refutes that report. */
    REPORT_MS = 600, /* Until all nodes have a report, and offer tunnels accordingly. */
    REPORT_FRESH_MS = 5000,
    SETTLE_MS = 15000, /* The links of an impaired node recover within this time. */
};

/* ---- reports ---- */

void impaired_report_fill(const struct node *n, struct peer_ping *io_ping)
{
    const struct peers *ps = n->peers;

    for (const struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        const struct peer_impairment *m = &p->impairment;

        if (m->is_impaired && io_ping->links_count < PEER_PING_LINKS_MAX) {
            io_ping->links[io_ping->links_count++] = (struct peer_ping_link){
                p->node, m->demand.bytes_per_s, m->demand.forbids_loss};
        }
    }
}

void impaired_report_take(struct node *n, struct peer *p, const struct peer_ping *ping)
{
    struct peer_impairment *m = &p->impairment;

    m->reported_until_ms = n->now_ms + REPORT_FRESH_MS;
    m->reported_count = ping->links_count;
    memcpy(m->reported, ping->links, ping->links_count * sizeof ping->links[0]);
}

static bool has_fresh_report(const struct node *n, const struct peer *p)
{
    return n->now_ms < p->impairment.reported_until_ms;
}

/* Returns what `by` reports of its link to `node`, or NULL if that is not impaired. */
static const struct peer_ping_link *report_find(const struct node *n,
                                                const struct peer *by, uint32_t node)
{
    const struct peer_impairment *m = &by->impairment;

    for (uint32_t i = 0; i < m->reported_count && has_fresh_report(n, by); i++) {
        if (m->reported[i].node == node) {
            return &m->reported[i];
        }
    }
    return NULL;
}

/* Returns any other peer's report of an impaired link to `p`, or NULL. */
static const struct peer_ping_link *any_report_find(const struct node *n,
                                                    const struct peer *p)
{
    const struct peers *ps = n->peers;

    for (const struct peer *by = ps->peers; by < ps->peers + ps->count; by++) {
        const struct peer_ping_link *link = report_find(n, by, p->node);

        if (link != NULL) {
            return link;
        }
    }
    return NULL;
}

/* ---- one link ---- */

static void impair(struct node *n, struct peer *p)
{
    struct peer_impairment *m = &p->impairment;
    uint32_t loss = link_history_loss(&p->probes.history);

    m->is_impaired = true;
    m->count = 0;
    m->retry = (struct holddown){0};
    m->refuted_until_ms = 0;
    m->delay_ms = p->probes.delay_ms;
    m->loss = loss;
    holddown_begin(&m->hold, n->now_ms, HOLD_MS_MIN, HOLD_MS_MAX);
    /* Only later seconds extend the hold-down time. */
    p->probes.history = (struct link_history){0};
    node_log(n, LOG_WARN,
             "peer=%u node=%u link=impaired delay_ms=%u loss=%u.%u%% hold_ms=%u "
             "next=\"check the network between the two peer ports; see: kvctl check\"",
             p->node, n->config.id, m->delay_ms, loss / 10, loss % 10, m->hold.hold_ms);
}

static bool is_suspected(const struct peer *p)
{
    /* The link fell silent and got a tunnel before it had enough bad seconds. */
    if (p->up_since_ms != 0 && p->link->is_indirect) {
        return !link_history_is_clean(&p->probes.history);
    }
    return link_history_is_bad(&p->probes.history);
}

static bool is_clean(const struct peer *p)
{
    return path_is_direct(p) && !impaired_path(p) &&
           link_history_is_clean(&p->probes.history);
}

/* Returns the nearest peer with a clean link, a random one among equals, or NULL. */
static struct peer *reference_choose(struct node *n, const struct peer *suspected)
{
    struct peers *ps = n->peers;
    uint64_t best_cost = UINT64_MAX;
    struct peer *best = NULL;

    for (struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        uint64_t cost;

        if (p == suspected || !is_clean(p) || !ping_is_supported(n, p) ||
            !peers_is_responsive(n, p->node)) {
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

/* Another link is tested first, so that a full link gets no burst in vain. */
static void comparison_begin(struct node *n, struct peer *p)
{
    struct peer_impairment *m = &p->impairment;
    struct peer *reference = reference_choose(n, p);
    bool is_far = ping_trip_ms(p) > link_delay_ms_max(probe_distance_ms(n, p));
    struct link_burst burst;

    m->demand = link_demand_of(&p->probes.history, is_far);
    if (reference == NULL ||
        !link_burst_of(m->demand, probe_distance_ms(n, reference), &burst)) {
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
        impair(n, p);
        return;
    }
    node_log(n, LOG_INFO,
             "peer=%u node=%u link=suspected delay_ms=%u test_bytes=%u test=%s "
             "other_link=%s",
             p->node, n->config.id, p->probes.delay_ms, m->reference_test.burst.bytes,
             names[own], names[other]);
    /* No later second replaces the history of a link that has a tunnel. */
    if (own == PEER_TEST_PASSED && p->up_since_ms != 0 && p->link->is_indirect) {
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

    if (m->reference_test.result != PEER_TEST_PASSED) {
        comparison_end(n, p);
        return;
    }
    m->purpose = PEER_TEST_COMPARE;
    test_begin(n, p, &m->test, m->demand);
    /* Of two equal links, one may just pass and the other just fail. */
    m->test.failure_ms += m->test.failure_ms / 2;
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
    if (m->count == REPORTED_FAILURES) {
        impair(n, p);
    }
}

static void recovery_end(struct node *n, struct peer *p)
{
    struct peer_impairment *m = &p->impairment;

    if (m->test.result == PEER_TEST_FAILED) {
        m->count = 0;
        m->hold.until_ms = KV_MAX(m->hold.until_ms, n->now_ms + FAIL_PAUSE_MS);
        p->path.turn++;
        return;
    }
    m->retry.until_ms = n->now_ms + PASS_PAUSE_MS;
    if (m->test.result == PEER_TEST_PASSED) {
        m->count++;
    }
    if (m->count == PASSES_MIN) {
        m->is_impaired = false;
        m->count = 0;
        m->refuted_until_ms = n->now_ms + REPORTED_PASS_MS;
        p->probes.history = (struct link_history){0};
        node_log(n, LOG_INFO, "peer=%u node=%u link=recovered", p->node, n->config.id);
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
    case PEER_TEST_RECOVER:
        recovery_end(n, p);
        break;
    case PEER_TEST_IDLE:
        break;
    }
}

static void recovery_look(struct node *n, struct peer *p)
{
    struct peer_impairment *m = &p->impairment;

    if (path_is_direct(p) && link_history_is_bad(&p->probes.history)) {
        m->count = 0;
        m->delay_ms = p->probes.delay_ms;
        m->loss = link_history_loss(&p->probes.history);
        holddown_extend(&m->hold, n->now_ms);
    }
    if (n->now_ms >= KV_MAX(m->hold.until_ms, m->retry.until_ms) &&
        p->up_since_ms != 0) {
        m->purpose = PEER_TEST_RECOVER;
        test_begin(n, p, &m->test, m->demand);
    }
}

static void link_look(struct node *n, struct peer *p)
{
    struct peer_impairment *m = &p->impairment;
    const struct peer_ping_link *report;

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
        return;
    }
    /* A dead node fails every test. */
    if (path_silent_ms(n, p) >= PEERS_SILENT_MS_MAX ||
        peers_is_port_closed(n, p->node) || !ping_is_supported(n, p)) {
        return;
    }
    report = any_report_find(n, p);
    if (report != NULL && n->now_ms >= m->refuted_until_ms) {
        m->purpose = PEER_TEST_CONFIRM;
        m->demand = (struct link_demand){report->bytes_per_s, report->forbids_loss};
        test_begin(n, p, &m->test, m->demand);
    } else if (is_suspected(p) && n->now_ms >= m->retry.until_ms) {
        comparison_begin(n, p);
    }
}

/* ---- nodes ---- */

static bool may_vote(const struct node *n, uint32_t node)
{
    const struct map_node *m = map_node_find(&n->map, node);

    return m != NULL && !m->is_reader;
}

/* Returns true if most of the other nodes that report have an impaired link to the
 * node. `p` is its peer, or NULL for this node. */
static bool is_reported_by_most(const struct node *n, uint32_t node,
                                const struct peer *p)
{
    const struct peers *ps = n->peers;
    uint32_t reporters = 0, impaired = 0;

    if (p != NULL && may_vote(n, n->config.id)) {
        reporters++;
        if (p->impairment.is_impaired) {
            impaired++;
        }
    }
    for (const struct peer *by = ps->peers; by < ps->peers + ps->count; by++) {
        if (by != p && has_fresh_report(n, by) && may_vote(n, by->node)) {
            reporters++;
            if (report_find(n, by, node) != NULL) {
                impaired++;
            }
        }
    }
    return 2 * impaired > reporters;
}

static bool knows_impaired_links(const struct node *n)
{
    const struct peers *ps = n->peers;

    for (const struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        if (p->impairment.is_impaired ||
            (p->impairment.reported_count > 0 && has_fresh_report(n, p))) {
            return true;
        }
    }
    return false;
}

static void node_judge(struct node *n, uint32_t node, struct node_impairment *io,
                       bool is_impaired)
{
    if (is_impaired && !io->is_impaired) {
        node_log(n, LOG_WARN,
                 "node=%u impaired_node=%u text=\"its links are slow or lose packets, "
                 "so other nodes lead its groups\"",
                 n->config.id, node);
    } else if (!is_impaired && io->is_impaired) {
        node_log(n, LOG_INFO, "node=%u recovered_node=%u", n->config.id, node);
    }
    io->is_impaired = is_impaired;
    if (is_impaired) {
        io->settled_ms = n->now_ms + SETTLE_MS;
    }
}

void impaired_look(struct node *n)
{
    struct peers *ps = n->peers;
    bool is_any;

    /* A test needs a map at both ends, because the answer to its HELLO is one. */
    if (n->phase != NODE_RUNNING || n->is_held || !n->map_known) {
        return;
    }
    is_any = knows_impaired_links(n);
    for (struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        struct peer_impairment *m = &p->impairment;

        if (p->node != 0 && (is_any || m->purpose != PEER_TEST_IDLE ||
                             !link_history_is_clean(&p->probes.history))) {
            link_look(n, p);
        }
        is_any = is_any || m->is_impaired;
        m->is_reported = is_any && report_find(n, p, n->config.id) != NULL;
        if (!impaired_path(p)) {
            m->healthy_ms = n->now_ms;
        }
        node_judge(n, p->node, &m->node, is_any && is_reported_by_most(n, p->node, p));
    }
    node_judge(n, n->config.id, &ps->own_impairment,
               is_any && is_reported_by_most(n, n->config.id, NULL));
    ps->knows_impaired_links = is_any;
}

/* ---- for the choice of paths ---- */

bool impaired_path(const struct peer *p)
{
    return p->impairment.is_impaired || p->impairment.is_reported;
}

bool impaired_needs_tunnel(const struct node *n, const struct peer *p)
{
    const struct peers *ps = n->peers;
    const struct peer *via;

    /* Every path to an impaired node is as bad as this one. */
    if (!ps->knows_impaired_links || p->up_since_ms == 0 ||
        n->now_ms <
            KV_MAX(p->impairment.node.settled_ms, ps->own_impairment.settled_ms)) {
        return false;
    }
    if (!p->link->is_indirect) {
        return impaired_path(p) && n->now_ms >= p->impairment.healthy_ms + REPORT_MS;
    }
    via = peers_find(n->peers, p->link->via);
    return via != NULL && (impaired_path(via) || report_find(n, via, p->node) != NULL);
}

bool impaired_allows_leg(const struct node *n, const struct peer *p)
{
    return is_clean(p) && (any_report_find(n, p) == NULL ||
                           n->now_ms < p->impairment.refuted_until_ms);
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

bool peers_knows_impaired_links(const struct node *n)
{
    return n->peers->knows_impaired_links;
}

bool peers_link_is_impaired(const struct node *n, uint32_t node)
{
    const struct peer *p = peers_find(n->peers, node);

    return p != NULL && impaired_path(p);
}

bool peers_node_is_impaired(const struct node *n, uint32_t node)
{
    const struct peer *p;

    if (node == n->config.id) {
        return n->peers->own_impairment.is_impaired;
    }
    p = peers_find(n->peers, node);
    return p != NULL && p->impairment.node.is_impaired;
}

bool peers_is_slow(const struct node *n, uint32_t node)
{
    const struct peer *p;

    if (!n->peers->knows_impaired_links) {
        return false;
    }
    p = peers_find(n->peers, node);
    return p != NULL &&
           (p->impairment.node.is_impaired || (path_is_direct(p) && impaired_path(p)));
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
