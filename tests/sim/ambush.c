/* tests/sim/ambush.c - injects faults into prepared parts; replays messages. */
#include "tests/sim/ambush.h"

#include "server/group/group_internal.h"
#include "server/request/subrequest.h"
#include "server/txn/coordinator_internal.h"
#include "server/txn/group_txn.h"
#include "tests/sim/kinds.h"
#include "tests/sim/shards.h"

enum {
    AMBUSH_DOOM_CALLS = 60, /* Environment calls; about the rest of an attempt. */
    AMBUSH_PAUSE_MS = 1500,
    AMBUSH_STALL_MS = 500,
    AMBUSH_TRANSFER_MS = 300, /* At least, between two transfers. */
    AMBUSH_ECHO_DEADLINE_MS = 500,
    AMBUSH_JOB_MS = 100, /* Well below the delay of a FORGET. */
};

static void crash(struct sim *s, uint32_t first, uint32_t node)
{
    s->nodes[faults_coin(s) ? first : node].doom_in =
        faults_draw_between(s, 1, AMBUSH_DOOM_CALLS);
    s->counts.cross_crashes++;
}

/* Stalls every log. Leaders stay and confirm reads, but commit nothing. */
static void stall(struct sim *s, uint64_t us)
{
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        faults_stall_log(s, i, us);
    }
}

static bool is_leaving(const struct sim *s, uint32_t group)
{
    const struct map_group *g = map_group_find(&s->shards->map, (uint16_t)group);

    return g != NULL && g->state == MAP_GROUP_LEAVING;
}

static void late_save(const struct sim *s, struct ambush *a, uint32_t group,
                      struct kv_bytes part)
{
    struct ambush_late *late = &a->late[part_of(part).id.group];

    if (s->shards != NULL && !is_leaving(s, group) &&
        part.len <= sizeof late->prepare &&
        !shards_is_retired(s, part_of(part).id.group)) {
        late->group = group;
        late->len = part.len;
        memcpy(late->prepare, part.data, part.len);
    }
}

void ambush_prepared(struct sim *s, struct ambush *a, uint32_t node, uint32_t group,
                     struct kv_bytes part)
{
    const struct sim_strengths *f = &s->swarm.f;
    struct attempt_id id = part_of(part).id;
    uint32_t first = operator_leader(s, id.group), dice;

    late_save(s, a, group, part);
    if (a->stall_us != 0 && attempt_id_equal(&id, &a->stalled) && !s->healed) {
        stall(s, a->stall_us);
        a->stall_us = 0;
    }
    if (f->single_ms + f->ambush_ms == 0 || s->healed || s->now_us < a->next_us ||
        first == 0) {
        return;
    }
    if (f->single_ms != 0) {
        a->next_us = s->now_us + 1000 * (uint64_t)(f->crash_ms + f->single_ms);
        crash(s, first, node);
        return;
    }
    a->next_us = s->now_us + 1000 * (uint64_t)f->ambush_ms;
    dice = faults_draw_between(s, 0, 9);
    s->counts.cross_ambushes++;
    if (dice == 0) {
        crash(s, first, node);
    } else if (dice < 4) {
        s->nodes[first].paused_until_us = faults_until_us(s, AMBUSH_PAUSE_MS);
        sim_note(s, first, "paused during a transaction");
    } else if (dice < 8) {
        stall(s, 1000 * (uint64_t)faults_draw_between(s, 100, AMBUSH_STALL_MS));
    } else if (part.len <= sizeof a->prepare) {
        a->echo = AMBUSH_AWAITS_END;
        a->group = group;
        a->prepare_len = part.len;
        memcpy(a->prepare, part.data, part.len);
    }
}

void ambush_ended(struct ambush *a, uint32_t group, struct kv_bytes part)
{
    struct part end, prepare;

    if (a->echo != AMBUSH_AWAITS_END || group != a->group) {
        return;
    }
    end = part_of(part);
    prepare = part_of(kv_bytes(a->prepare, a->prepare_len));
    if (attempt_id_equal(&end.id, &prepare.id)) {
        KV_ASSERT(part.len <= sizeof a->end);
        a->end_len = part.len;
        memcpy(a->end, part.data, part.len);
        a->echo = AMBUSH_PREPARE_IS_DUE;
    }
}

static void echo_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct ambush *a = owner;

    (void)n;
    if (a->echo == AMBUSH_AWAITS_VOTE) {
        a->echo = reply->error == 0 ? AMBUSH_END_IS_DUE : AMBUSH_SILENT;
    }
}

static void late_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    (void)n;
    (void)owner;
    (void)reply;
}

static void late_send(struct sim *s, struct ambush_late *late)
{
    uint32_t group = late->group, node = operator_leader(s, group);
    struct rpc_request q;
    struct node *n;

    if (node == 0) {
        return;
    }
    late->group = 0;
    rpc_request_init(&q, RPC_TXN_PREPARE, 0);
    q.value = kv_bytes(late->prepare, late->len);
    sim_note(s, node, "a PREPARE of a retired group arrives");
    n = s->nodes[node].node;
    node_tick(n);
    subrequest_group(n, group, &q, n->now_ms + AMBUSH_ECHO_DEADLINE_MS, late_done,
                     NULL);
    node_group_touch(n, group);
    world_turn_end(s, node);
}

/* Makes all leaders scan their decisions, as they do after a failed proposal. */
static void decisions_rescan(struct sim *s)
{
    for (uint32_t node = 1; node <= s->swarm.nodes; node++) {
        for (uint32_t id = 1; id <= s->last_group && world_is_up(s, node); id++) {
            struct node *n = s->nodes[node].node;
            struct group *g = node_group(n, id);

            if (g != NULL && group_leads(g)) {
                node_tick(n);
                group_txn_in_doubt(g);
                node_group_touch(n, id);
                world_turn_end(s, node);
            }
        }
    }
}

/* A group is retired 10 s after it is drained, and a decision lasts about a second. In
 * one seed of four the leaving groups keep theirs, and in another all other groups. */
static void forgets_lose(struct sim *s, struct ambush *a)
{
    bool has_leaving = false;

    for (uint32_t id = 1; id <= s->last_group && !s->healed; id++) {
        has_leaving |= is_leaving(s, id);
    }
    for (uint32_t id = 1; id <= s->last_group && has_leaving; id++) {
        uint32_t node = operator_leader(s, id);

        if (node != 0 && s->seed % 4 == (is_leaving(s, id) ? 1 : 2)) {
            node_group(s->nodes[node].node, id)->txn_state->forget_count = 0;
            a->has_lost_forgets = true;
        }
    }
    if (a->has_lost_forgets && !has_leaving) {
        a->has_lost_forgets = false;
        decisions_rescan(s);
    }
}

static void job_examine(struct sim *s, struct ambush *a)
{
    a->job_us = s->now_us + 1000 * (uint64_t)AMBUSH_JOB_MS;
    if ((s->swarm.kinds & 1u << KINDS_backup) == 0) { /* A barrier waits for FORGET. */
        forgets_lose(s, a);
    }
    for (uint32_t id = 1; id <= s->last_group && !s->healed; id++) {
        if (a->late[id].group != 0 && shards_is_retired(s, id)) {
            late_send(s, &a->late[id]);
        }
    }
}

/* Returns the request of a leader's last entry if that is a PREPARE of a coordinator on
 * the same node. Otherwise returns NULL. */
static const struct request *prepare_find(const struct group *g)
{
    const struct request *req;

    if (g == NULL || !group_is_leader(g) || g->proposed_count == 0) {
        return NULL;
    }
    req = g->ring[g->last.index % g->options.limits.ring_max];
    if (req == NULL || req->rpc.method != RPC_TXN_PREPARE ||
        req->origin != REQ_FROM_INTERNAL || req->on_done == echo_done ||
        req->on_done == late_done) {
        return NULL;
    }
    return req;
}

/* True if each group of a parallel attempt has voted or has its PREPARE as the last
 * entry, and if a group other than the first may decide. */
static bool is_target(const struct cross *x)
{
    bool has_other_decider = false;

    for (const struct share *p = x->shares; p < x->shares + x->shares_count; p++) {
        const struct request *req = prepare_find(node_group(x->node, p->member.group));

        if (!p->has_vote && (req == NULL || req->owner != p)) {
            return false;
        }
        has_other_decider |= p != x->shares && p->member.lists != 0;
    }
    return x->is_parallel && has_other_decider;
}

/* The ENDs are proposed in the same turn as the last vote, so the transfer must begin
 * while the PREPAREs are in the logs. Its group still votes, but refuses its END. A
 * stall beyond the client's deadline then leaves the other groups' ENDs in doubt. */
void ambush_turn(struct sim *s, struct ambush *a, const struct group *g)
{
    const struct request *prepare;
    uint32_t place = 0;
    uint64_t left_ms;
    struct cross *x;

    if (s->swarm.f.ambush_ms == 0 || s->healed || s->rescue != NULL ||
        s->now_us < a->transfer_us) {
        return;
    }
    prepare = prepare_find(g);
    if (prepare == NULL) {
        return;
    }
    x = ((const struct share *)prepare->owner)->cross;
    if (!is_target(x)) {
        return;
    }
    if (faults_coin(s)) { /* The first group has a role of its own. */
        place = faults_draw_between(s, 0, x->shares_count - 1);
    }
    a->transfer_us = s->now_us + 1000 * (uint64_t)AMBUSH_TRANSFER_MS;
    a->transfer_group = x->shares[place].member.group;
    a->stalled = x->id;
    a->stall_us = 0;
    left_ms = prepare->deadline_ms - KV_MIN(prepare->deadline_ms, x->node->now_ms);
    if (left_ms <= AMBUSH_STALL_MS && faults_draw_between(s, 0, 3) != 0) {
        /* Few clients choose so short a deadline. No subrequest has a later one. */
        x->req->deadline_ms = prepare->deadline_ms;
        a->stall_us = 1000 * left_ms;
    }
}

static void transfer_begin(struct sim *s, struct ambush *a)
{
    uint32_t node = operator_transfer_to(s, a->transfer_group, 0);

    a->transfer_group = 0;
    if (node != 0) {
        s->counts.cross_handovers++;
        sim_note(s, node, "transfers a group during a parallel commit");
    }
}

void ambush_event(struct sim *s, struct ambush *a)
{
    bool is_end;
    struct rpc_request q;
    struct node *n;
    uint32_t node;

    if (s->shards != NULL && s->rescue == NULL && s->now_us >= a->job_us) {
        job_examine(s, a);
    }
    if (a->transfer_group != 0) {
        transfer_begin(s, a);
    }
    is_end = a->echo == AMBUSH_END_IS_DUE;
    if (!is_end && a->echo != AMBUSH_PREPARE_IS_DUE) {
        return;
    }
    node = operator_leader(s, a->group);
    a->echo = AMBUSH_SILENT;
    if (node == 0 || s->healed || s->rescue != NULL) {
        return;
    }
    a->echo = is_end ? AMBUSH_SILENT : AMBUSH_AWAITS_VOTE;
    rpc_request_init(&q, is_end ? RPC_TXN_END : RPC_TXN_PREPARE, 0);
    q.value =
        is_end ? kv_bytes(a->end, a->end_len) : kv_bytes(a->prepare, a->prepare_len);
    n = s->nodes[node].node;
    node_tick(n);
    subrequest_group(n, a->group, &q, n->now_ms + AMBUSH_ECHO_DEADLINE_MS, echo_done,
                     a);
    node_group_touch(n, a->group);
    world_turn_end(s, node);
}
