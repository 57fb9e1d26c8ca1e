/* server/peer/peers_impaired.c - decides which links are impaired.
 *
 *   healthy ──bad seconds, or a peer's report──► tested ──only it fails──► impaired
 *      ▲                                                                      │
 *      └─────────────────── hold-down time, then four passed tests ───────────┘
 *
 * Each node decides for its own links, and reports the impaired ones in its PINGs
 * (peers_impaired_nodes.c). Only preferences depend on the result, so nodes need not
 * agree. README.md gives the reasons for the rules. */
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
};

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

/* Returns true if the link is impaired, but its last seconds were good. */
static bool seems_repaired(const struct peer *p)
{
    return path_is_direct(p) && p->impairment.is_impaired &&
           link_history_is_clean(&p->probes.history);
}

/* Returns the nearest eligible peer, a random one among equals, or NULL. */
static struct peer *reference_choose(struct node *n, const struct peer *suspected,
                                     bool (*is_eligible)(const struct peer *p))
{
    struct peers *ps = n->peers;
    uint64_t best_cost = UINT64_MAX;
    struct peer *best = NULL;

    for (struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        uint64_t cost;

        if (p == suspected || !is_eligible(p) || !ping_is_supported(n, p) ||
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

/* Lets the impaired links begin their recovery tests now. */
static void holds_end(struct node *n)
{
    struct peers *ps = n->peers;

    for (struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        struct holddown *hold = &p->impairment.hold;

        hold->until_ms = KV_MIN(hold->until_ms, n->now_ms);
    }
}

/* Another link is tested first, so that a full link gets no burst in vain. */
static void comparison_begin(struct node *n, struct peer *p)
{
    struct peer_impairment *m = &p->impairment;
    struct peer *reference = reference_choose(n, p, is_clean);
    bool is_far = ping_trip_ms(p) > link_delay_ms_max(probe_distance_ms(n, p));
    struct link_burst burst;

    /* Without a clean link, a hold-down time would hide this fault, and keep the
     * leaders from a repaired node that is now the better one. */
    if (reference == NULL) {
        holds_end(n);
        reference = reference_choose(n, p, seems_repaired);
    }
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
        m->retry.until_ms = n->now_ms + FAIL_PAUSE_MS; /* Outlasts holds_end(). */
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

void impaired_link_look(struct node *n, struct peer *p)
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
    report = impaired_report_find_any(n, p);
    if (report != NULL && n->now_ms >= m->refuted_until_ms) {
        m->purpose = PEER_TEST_CONFIRM;
        m->demand = (struct link_demand){report->bytes_per_s, report->forbids_loss};
        test_begin(n, p, &m->test, m->demand);
    } else if (is_suspected(p) && n->now_ms >= m->retry.until_ms) {
        comparison_begin(n, p);
    }
}

/* ---- for the choice of paths ---- */

bool impaired_path(const struct peer *p)
{
    return p->impairment.is_impaired || p->impairment.is_reported;
}

bool impaired_allows_leg(const struct node *n, const struct peer *p)
{
    return is_clean(p) && (impaired_report_find_any(n, p) == NULL ||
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
