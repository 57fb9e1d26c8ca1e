/* tests/sim/degraded_traffic.c - the requests, locks and large puts of a degraded seed,
 * and the rule that judges them. */
#include <inttypes.h>

#include "server/request/subrequest.h"
#include "tests/sim/ask.h"
#include "tests/sim/degraded.h"

enum {
    PERIOD_US = 400000, /* Between two requests of a client. */
    SERVED_PERCENT = 99,
    LOAD_IN_FLIGHT_MAX = 256,
    LOAD_DEADLINE_MS = 5000,
    LOCK_TTL_US = KV_LOCK_TTL_MS_DEFAULT * 1000,
};

static bool has_node(uint32_t nodes, uint32_t node)
{
    return (nodes >> node & 1) != 0;
}

static uint32_t node_of(const struct sim *s, const struct sim_client *c)
{
    return 1 + c->number % s->swarm.nodes;
}

/* A client has one request at a time, so the node itself sends those that overlap. */
static void node_ask(struct sim *s, uint32_t node, const struct rpc_request *q,
                     uint32_t deadline_ms, request_done *done, void *owner)
{
    struct node *n = s->nodes[node].node;

    node_tick(n);
    subrequest_key(n, q, n->now_ms + deadline_ms, done, owner);
    world_turn_end(s, node);
}

/* ---- locks ---- */

static void lock_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct degraded_lock *lock = owner;

    (void)n;
    if (reply->error == 0) {
        lock->token = lock->token == 0 ? reply->lock_token : lock->token;
        lock->renewed_us = lock->sent_us;
    }
    lock->is_asking = false;
}

/* As libkv does, a node renews its lock after a third of the TTL, and gives the lock up
 * after a whole TTL without success. */
static void lock_step(struct sim *s, uint32_t node, uint32_t group)
{
    struct degraded *d = s->degraded;
    struct degraded_lock *lock = &d->locks[node][group];
    char name[ASK_NAME_BYTES];
    struct rpc_request q;

    if (lock->token != 0 && s->now_us >= lock->renewed_us + LOCK_TTL_US) {
        judge_fail(&s->judge, JUDGE_DEGRADED,
                   "%s: node %u loses its lock in group %u, %" PRIu64
                   " ms after the fault",
                   d->scenario, node, group, (s->now_us - d->fault_us) / 1000);
    }
    if (lock->is_asking ||
        (lock->token != 0 && s->now_us < lock->renewed_us + LOCK_TTL_US / 3)) {
        return;
    }
    rpc_request_init(&q, lock->token == 0 ? RPC_LOCK_ACQUIRE : RPC_LOCK_KEEPALIVE, 0);
    q.key = partition_name_in(s, group, "kept", node, name);
    q.token = lock->token;
    if (lock->token == 0) {
        q.permits = 1;
        q.options.owner = q.key;
        q.options.ttl_ms = KV_LOCK_TTL_MS_DEFAULT;
        q.options.has |= RPC_OPT(owner) | RPC_OPT(ttl_ms);
    }
    lock->is_asking = true;
    lock->sent_us = s->now_us;
    node_ask(s, node, &q, KV_LOCK_TTL_MS_DEFAULT / 3, lock_done, lock);
}

static void locks_step(struct sim *s)
{
    const struct degraded *d = s->degraded;

    for (uint32_t node = 1; d->keeps_locks && node <= s->swarm.nodes; node++) {
        for (uint32_t group = 1; has_node(d->healthy, node) && group <= s->last_group;
             group++) {
            lock_step(s, node, group);
        }
    }
}

/* ---- large puts ---- */

static void load_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct degraded *d = owner;

    (void)n;
    d->load_in_flight--;
    d->load_done += reply->error == 0;
}

static void load_send(struct sim *s)
{
    static const uint8_t value[DEGRADED_VALUE_BYTES];
    struct degraded *d = s->degraded;
    uint32_t key = (uint32_t)(d->load_puts++ % d->load_keys);
    uint32_t group = d->load_group != 0 ? d->load_group : 1 + key % s->last_group;
    char name[ASK_NAME_BYTES];
    struct rpc_request q;
    uint32_t node;

    do {
        node = faults_draw_between(s, 1, s->swarm.nodes);
    } while (!has_node(d->healthy, node));
    if (!world_is_up(s, node) || s->now_us <= s->nodes[node].paused_until_us ||
        d->load_in_flight >= LOAD_IN_FLIGHT_MAX) {
        return;
    }
    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = partition_name_in(s, group, "load", key, name);
    q.value = kv_bytes(value, sizeof value);
    d->load_in_flight++;
    node_ask(s, node, &q, LOAD_DEADLINE_MS, load_done, d);
}

static void load_step(struct sim *s)
{
    struct degraded *d = s->degraded;

    if (d->load_bytes_per_s == 0) {
        d->load_due_us = s->now_us;
    }
    while (d->load_due_us < s->now_us) {
        d->load_due_us +=
            (uint64_t)DEGRADED_VALUE_BYTES * 1000000 / d->load_bytes_per_s;
        load_send(s);
    }
}

/* ---- small requests ---- */

/* A client that waits sends nothing, which would hide a stall. A late request therefore
 * also counts for those that would have been sent, and been late, meanwhile. */
static void request_count(struct sim *s, const struct sim_client *c,
                          struct partition_outcome o)
{
    const uint64_t deadline_us = (uint64_t)DEGRADED_DEADLINE_MS * 1000;
    struct degraded *d = s->degraded;
    struct degraded_tally *t = &d->tallies[c->number / s->swarm.nodes];
    uint64_t begun_us = d->begun_us[c->number];
    uint64_t at_us = begun_us;

    do {
        bool is_late = begun_us + o.took_us > at_us + deadline_us ||
                       (at_us == begun_us && o.error != 0);

        if (at_us >= d->judged_us && has_node(d->healthy, node_of(s, c))) {
            t->requests++;
            t->late += is_late;
            if (is_late && o.took_us >= t->slowest.took_us) {
                t->slowest = o;
                t->slowest_us = begun_us;
                t->node = node_of(s, c);
            }
        }
        at_us += PERIOD_US;
    } while (at_us < begun_us + o.took_us);
}

static void request_step(struct sim *s, struct sim_client *c)
{
    struct degraded *d = s->degraded;
    struct partition_outcome o = partition_request_outcome(s, c);

    if (!o.is_over) {
        return;
    }
    if (d->is_open[c->number]) {
        request_count(s, c, o);
        d->is_open[c->number] = false;
    }
    if (has_node(d->askers, node_of(s, c)) &&
        s->now_us >= d->begun_us[c->number] + PERIOD_US) {
        d->begun_us[c->number] = s->now_us;
        d->is_open[c->number] = true;
        partition_request_begin(s, c);
    }
}

void degraded_traffic_run(struct sim *s, uint32_t ms)
{
    for (uint32_t at = 0; at < ms && !sim_failed(s); at += DEGRADED_STEP_MS) {
        load_step(s);
        locks_step(s);
        for (uint32_t i = 0; i < s->swarm.clients; i++) {
            request_step(s, &s->clients[i]);
        }
        sim_run_for(s, DEGRADED_STEP_MS);
    }
}

void degraded_traffic_check(struct sim *s)
{
    struct degraded *d = s->degraded;

    for (uint32_t i = 0; i < s->swarm.clients; i++) {
        if (d->is_open[i]) {
            request_count(s, &s->clients[i],
                          partition_request_outcome(s, &s->clients[i]));
        }
    }
    for (uint32_t i = 0; i < PARTITION_REQUESTS; i++) {
        const struct degraded_tally *t = &d->tallies[i];

        s->counts.degraded_requests += t->requests;
        s->counts.degraded_late += t->late;
        if ((t->requests - t->late) * 100 < t->requests * SERVED_PERCENT) {
            judge_fail(&s->judge, JUDGE_DEGRADED,
                       "%s: %u of %u requests (%s) fail or are late; one at node %u, "
                       "%" PRIu64 " ms after the fault, takes %" PRIu64 " ms (%s)",
                       d->scenario, t->late, t->requests,
                       partition_request_name((enum partition_request)i), t->node,
                       (t->slowest_us - d->fault_us) / 1000, t->slowest.took_us / 1000,
                       t->slowest.error == 0 ? "no error"
                                             : kv_err_name(t->slowest.error));
        }
    }
    d->judged_us = UINT64_MAX;
}
