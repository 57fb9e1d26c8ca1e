/* tests/sim/steady.c - invariant 42: a slow network alone is not a fault.
 *
 * A steady seed has a wide-area network, kvd's default timeouts and no random faults.
 * It measures single requests, saturates the links with large values, and stops a
 * leader. No request may fail, except for a few puts that overload would make late. No
 * replica may start an election while its group has a leader. The bounds come from the
 * simulated network, not from kvd's estimates. */
#include <inttypes.h>
#include <stdio.h>

#include "rpc/txn.h"
#include "server/group/group.h"
#include "tests/sim/ask.h"
#include "tests/sim/options.h"
#include "tests/sim/wan.h"

enum {
    STEADY_ONE_IN = 32, /* Of the seeds. */
    STEADY_CLIENTS = 16,
    STEADY_LOAD_REQUESTS = 128,
    STEADY_LOAD_REFUSALS_MAX = 16, /* As many as there are clients. */
    STEADY_STEP_MS = 5,
    STEADY_SLACK_US =
        15000, /* Of a request: for disks, jitter and the client's hops. */
    STEADY_COMMIT_US = 2000, /* The same for each further round trip. */
    STEADY_READS = 12,
    STEADY_QUEUES_US = 50000, /* Added to a round trip on saturated links. */
    STEADY_TXN_GROUPS = 3,
    /* To the coordinator, the prepare and its commit, the decision, the end and its
     * commit; and a witness for each of these entries whose rows had no preview. */
    STEADY_TXN_TRIPS = 6 + 3,
    STEADY_WIRE_PERCENT = 150, /* Of the bytes of values that have to cross a link. */
    STEADY_ELECT_MS = 10000,   /* Until all groups have leaders, */
    STEADY_ELECT_TRIPS = 40,   /* plus this many round trips. */
};

enum steady_request {
    STEADY_GET,
    STEADY_PUT,
    STEADY_TXN,
    STEADY_LARGE,
};

struct steady {
    const char *phase; /* For messages. */
    enum steady_request request;
    uint32_t group;    /* Of a STEADY_GET. */
    uint32_t node;     /* Only its clients send; 0: all do. */
    uint32_t left;     /* Requests that are still to be sent. */
    uint64_t took_us;  /* The latency of the latest request. */
    uint64_t needed;   /* Bytes of large values that had to cross a link. */
    uint32_t refusals; /* Of large puts. */
    uint64_t moved_us[SIM_GROUPS_MAX]; /* When each group last had no settled leader. */
    uint64_t campaigns;                /* campaigns() when all groups had leaders. */
    bool is_transferring; /* A group has had no leader since a transfer's campaign. */
};

void steady_swarm(struct sim *s, const struct sim_swarm *fixed)
{
    const struct sim_options *o = s->options;
    struct sim_swarm *w = &s->swarm;
    struct prng own;

    prng_init(&own, s->seed ^ 0x737465616479);
    if ((prng_below(&own, STEADY_ONE_IN) != 0 || options_are_restricted(o)) &&
        !o->steady) {
        return;
    }
    w->is_steady = true;
    w->nodes = w->replicas = w->nodes < 5 ? 3 : 5;
    w->groups = fixed->groups != 0 ? w->groups : (uint32_t)prng_between(&own, 3, 5);
    w->clients = STEADY_CLIENTS;
    w->kinds = 1u << KINDS_large;
    w->ops_per_s = 4 * STEADY_CLIENTS;
    swarm_calm(w);
    /* The proportions of 1 MiB values, 100 to 200 Mbit/s and kvd's default windows. */
    w->f = (struct sim_strengths){.wan_ms = WAN_TRIP_MS_MAX,
                                  .bandwidth = 12 * w->value_bytes,
                                  .limit_append_bytes = w->value_bytes / 2,
                                  .limit_flight_bytes = 4 * w->value_bytes};
}

/* ---- the network and the leaders ---- */

static uint64_t trip_us(const struct sim *s, uint32_t a, uint32_t b)
{
    return s->paths[a][b].delay_us + s->paths[b][a].delay_us;
}

/* The round trip within which a node reaches `count` nodes, itself included. */
static uint64_t reach_us(const struct sim *s, uint32_t node, uint32_t count)
{
    uint64_t least_us = UINT64_MAX;

    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        uint32_t within = 0;

        for (uint32_t k = 1; k <= s->swarm.nodes; k++) {
            within += trip_us(s, node, k) <= trip_us(s, node, i);
        }
        least_us = within >= count ? KV_MIN(least_us, trip_us(s, node, i)) : least_us;
    }
    return least_us;
}

static uint64_t quorum_us(const struct sim *s, uint32_t leader)
{
    return reach_us(s, leader, s->swarm.nodes / 2 + 1);
}

/* The target of a transfer is never a pre-candidate, and does not count. */
static uint64_t campaigns(const struct sim *s)
{
    return s->cover.role[RAFT_PRE_CANDIDATE];
}

/* Do all running nodes follow one running leader, which has committed in its term? */
static bool has_leader(const struct sim *s, uint32_t group)
{
    uint32_t leader = operator_leader(s, group);

    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        const struct node *n = s->nodes[i].node;
        const struct group *g = n == NULL ? NULL : node_group(n, group);

        if (leader == 0 ||
            (n != NULL && (g == NULL || group_leader_node(g) != leader))) {
            return false;
        }
        if (i == leader && group_state_meta(g)->applied.pos.term !=
                               judge_leader_term(&s->judge, group)) {
            return false;
        }
    }
    return true;
}

/* Runs the world for a step. Returns whether all groups have leaders after it.
 * A transfer that reaches its target too late deposes the leader and elects nobody, so
 * the election after it does not count. */
static bool step_run(struct sim *s)
{
    struct steady *st = s->steady;
    uint64_t transfers = s->cover.transfer_campaign;
    bool all = true;

    sim_run_for(s, STEADY_STEP_MS);
    for (uint32_t group = 0; group <= s->last_group; group++) {
        if (!has_leader(s, group)) {
            st->moved_us[group] = s->now_us;
            all = false;
        }
    }
    st->is_transferring =
        st->is_transferring || transfers != s->cover.transfer_campaign;
    st->campaigns = st->is_transferring ? campaigns(s) : st->campaigns;
    st->is_transferring = st->is_transferring && !all;
    return all;
}

/* ---- clients ---- */

/* A key of the group that no earlier request has used. */
static struct kv_bytes key_new(struct sim *s, uint32_t group, char *out)
{
    do {
        snprintf(out, ASK_NAME_BYTES, "steady-%u", (unsigned)++s->next_value);
    } while (kinds_group_of(s, kv_bytes_str(out)) != group);
    return kv_bytes_str(out);
}

static void txn_send(struct sim *s, struct sim_client *c, struct buf *b)
{
    char names[STEADY_TXN_GROUPS][ASK_NAME_BYTES];
    struct rpc_txn_op ops[STEADY_TXN_GROUPS];
    struct rpc_txn txn = {.ops = {ops}, .ops_count = {STEADY_TXN_GROUPS}};
    uint32_t first = (uint32_t)prng_below(&c->prng, s->last_group);
    struct rpc_request q;
    struct buf packed;

    for (uint32_t i = 0; i < STEADY_TXN_GROUPS; i++) {
        ops[i] = (struct rpc_txn_op){
            .verb = RPC_TXN_INCR,
            .key = key_new(s, 1 + (first + i) % s->last_group, names[i]),
            .delta = 1};
    }
    ask_begin(s, c, &q, RPC_KV_TXN, LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS;
    buf_init(&packed, 4096);
    rpc_txn_encode(&packed, &txn);
    q.txn_packed = buf_bytes(&packed);
    ask_send(s, c, &q, b);
    buf_close(&packed);
}

static bool steady_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct steady *st = s->steady;
    char name[ASK_NAME_BYTES];
    struct rpc_request q;

    if (st == NULL || st->left == 0 || (st->node != 0 && st->node != c->node)) {
        return false;
    }
    st->left--;
    if (st->request == STEADY_LARGE) {
        return kind_large.choose(s, c, b);
    }
    if (st->request == STEADY_TXN) {
        txn_send(s, c, b);
        return true;
    }
    if (st->request == STEADY_GET) {
        ask_begin(s, c, &q, RPC_KV_GET, LINEAR_READ);
        q.key = key_new(s, st->group, name);
    } else {
        ask_begin(s, c, &q, RPC_KV_PUT, LINEAR_WRITE);
        q.key = q.value = key_new(s, 1 + st->left % s->last_group, name);
    }
    c->op.key = ASK_OTHER_KEYS;
    ask_send(s, c, &q, b);
    return true;
}

/* Confirmation rounds do not wait behind data. A read may wait for the round before its
 * own. */
static void loaded_read_check(struct sim *s, const struct sim_client *c,
                              const struct rpc_reply *r)
{
    uint64_t most_us = 2 * (quorum_us(s, c->node) + STEADY_QUEUES_US);

    if (r->at.node != c->node || operator_leader(s, r->at.group) != c->node ||
        s->steady->moved_us[r->at.group] >= c->op.call_us) {
        return;
    }
    s->counts.steady_latencies++;
    if (s->steady->took_us > most_us) {
        judge_fail(&s->judge, JUDGE_STEADY,
                   "large values: a leader's read at node %u takes %" PRIu64
                   " ms; its quorum is %" PRIu64 " ms away",
                   c->node, s->steady->took_us / 1000, quorum_us(s, c->node) / 1000);
    }
}

static bool says(const struct rpc_reply *r, const char *text)
{
    return memmem(r->error_text.data, r->error_text.len, text, strlen(text)) != NULL;
}

/* Saturated links can make a queue long enough for that (docs/troubleshooting.md,
 * "Overload"). No other cause of BUSY is expected. */
static bool is_refused_as_late(const struct rpc_reply *r)
{
    return r->error == KV_EBUSY &&
           (says(r, "ms of writes are waiting") || says(r, "the link to its leader"));
}

static void steady_answer(struct sim *s, struct sim_client *c,
                          const struct rpc_reply *r)
{
    struct steady *st = s->steady;

    if (is_refused_as_late(r) && st->request == STEADY_LARGE &&
        c->method == RPC_KV_PUT && st->refusals < STEADY_LOAD_REFUSALS_MAX) {
        st->refusals++;
    } else if (r->error != 0) {
        judge_fail(&s->judge, JUDGE_STEADY, "%s: %s at node %u fails with %s: %.*s",
                   st->phase, rpc_method_name(c->method), c->node,
                   kv_err_name(r->error), (int)r->error_text.len,
                   (const char *)r->error_text.data);
    }
    st->took_us = s->now_us - c->op.call_us;
    if (st->request != STEADY_LARGE) {
        ask_finish(s, c, r->error == 0 ? LINEAR_OK : ask_outcome(r->error), r->error);
        return;
    }
    if (c->method == RPC_KV_GET && r->error == 0) {
        loaded_read_check(s, c, r);
    }
    /* A value goes to each follower, and between the client's node and the leader. */
    st->needed +=
        (uint64_t)s->swarm.value_bytes *
        ((c->method == RPC_KV_PUT && r->error == 0 ? s->swarm.replicas - 1 : 0) +
         (r->at.node != c->node && (c->method == RPC_KV_PUT || r->found)));
    c->wake_us = s->now_us;
    kind_large.answer(s, c, r);
}

static void steady_silence(struct sim *s, struct sim_client *c)
{
    judge_fail(&s->judge, JUDGE_STEADY, "%s: %s at node %u gets no answer",
               s->steady->phase, rpc_method_name(c->method), c->node);
}

const struct client_kind kind_steady = {
    .choose = steady_choose, .answer = steady_answer, .silence = steady_silence};

/* ---- phases ---- */

static void leaders_await(struct sim *s, const char *phase)
{
    uint64_t limit_ms =
        STEADY_ELECT_MS + STEADY_ELECT_TRIPS * wan_longest_trip_us(s) / 1000;
    uint64_t ms = 0;

    for (; !sim_failed(s) && !step_run(s); ms += STEADY_STEP_MS) {
        if (ms > limit_ms) {
            judge_fail(&s->judge, JUDGE_STEADY,
                       "%s: a group has no leader after %" PRIu64
                       " ms, with round trips of up to %" PRIu64 " ms",
                       phase, ms, wan_longest_trip_us(s) / 1000);
        }
    }
    s->steady->phase = phase;
    s->steady->campaigns = campaigns(s);
}

/* Lets the clients of a node (0: of all nodes) complete `count` requests. Returns
 * whether all groups had leaders throughout. */
static bool requests_run(struct sim *s, enum steady_request request, uint32_t node,
                         uint32_t count)
{
    struct steady *st = s->steady;
    bool all = true;

    st->request = request;
    st->node = node;
    st->left = count;
    if (node != 0) {
        client_prompt(s, node - 1, s->now_us);
    }
    while (!sim_failed(s) && (st->left > 0 || !client_all_idle(s))) {
        all = step_run(s) && all;
        if (campaigns(s) != st->campaigns) {
            judge_fail(&s->judge, JUDGE_STEADY,
                       "%s: a replica starts an election although its leader is up",
                       st->phase);
        }
    }
    return all;
}

/* Sends one request, which may take a tenth longer than the network makes necessary.
 * A request during which a leadership is transferred is not measured. */
static void latency_check(struct sim *s, enum steady_request request, uint32_t node,
                          uint64_t network_us)
{
    uint64_t transfers = s->cover.event[RAFT_EV_TRANSFER];

    if (!requests_run(s, request, node, 1) ||
        transfers != s->cover.event[RAFT_EV_TRANSFER]) {
        return;
    }
    s->counts.steady_latencies++;
    if (s->steady->took_us > network_us + network_us / 10 + STEADY_SLACK_US) {
        judge_fail(&s->judge, JUDGE_STEADY,
                   "%s at node %u takes %" PRIu64
                   " ms; its round trips explain %" PRIu64 " ms",
                   s->steady->phase, node, s->steady->took_us / 1000,
                   network_us / 1000);
    }
}

/* A leader that asks a far follower also asks the others after a timeout, which grows
 * with each such round. The latency therefore shows only in a series of reads. */
static void reads_check(struct sim *s, uint32_t group)
{
    uint32_t leader = KV_MAX(operator_leader(s, group), 1u);
    uint64_t far_us = reach_us(s, leader, s->swarm.nodes);
    uint32_t count = far_us > 2 * quorum_us(s, leader) ? STEADY_READS : 2;

    s->steady->group = group;
    for (uint32_t i = 0; i <= count && !sim_failed(s); i++) {
        uint32_t node;
        bool has_round;

        leader = KV_MAX(operator_leader(s, group), 1u);
        node = i < count ? leader : faults_draw_between(s, 1, s->swarm.nodes);
        s->steady->phase = node == leader ? "a leader's read" : "a follower read";
        has_round = node == leader || s->swarm.replicas > 3;
        latency_check(s, STEADY_GET, node,
                      trip_us(s, node, leader) +
                          (has_round ? quorum_us(s, leader) : 0));
        sim_run_for(s, count == STEADY_READS ? (uint32_t)(far_us / 2000) : 0);
    }
}

static void latencies_check(struct sim *s)
{
    struct steady *st = s->steady;

    for (uint32_t group = 1; group <= s->last_group; group++) {
        reads_check(s, group);
    }
    st->phase = "a transaction across groups";
    for (uint32_t node = 1; node <= 3; node++) {
        latency_check(s, STEADY_TXN, node,
                      STEADY_TXN_TRIPS * (wan_longest_trip_us(s) + STEADY_COMMIT_US));
    }
}

static void load_check(struct sim *s)
{
    struct steady *st = s->steady;
    uint64_t before = s->counts.wan_bytes, sent;

    st->phase = "large values";
    requests_run(s, STEADY_LARGE, 0, STEADY_LOAD_REQUESTS);
    sent = s->counts.wan_bytes - before;
    if (sent * 100 > st->needed * STEADY_WIRE_PERCENT) {
        judge_fail(&s->judge, JUDGE_STEADY,
                   "the nodes send %" PRIu64 " bytes for values of %" PRIu64 " bytes",
                   sent, st->needed);
    }
}

/* A leader's process exits, or its machine disappears and refuses no connection. */
static void failover_check(struct sim *s)
{
    uint32_t node = KV_MAX(operator_leader(s, 1), 1u);
    bool is_silent = faults_coin(s);

    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        s->cut[node][i] = s->cut[i][node] = is_silent && i != node;
    }
    world_crash_node(s, node);
    leaders_await(s, "after a failover");
    requests_run(s, STEADY_PUT, 0, 4 * STEADY_CLIENTS);
    s->counts.steady_failovers++;
}

void steady_run(struct sim *s)
{
    struct steady st = {0};

    s->steady = &st;
    leaders_await(s, "after the start");
    requests_run(s, STEADY_PUT, 0, STEADY_CLIENTS);
    sim_run_for(s, 2 * WAN_TRIP_MS_MAX); /* All replicas apply these puts. */
    latencies_check(s);
    load_check(s);
    if (!sim_failed(s)) {
        failover_check(s);
    }
    s->steady = NULL;
}
