/* tests/sim/ambush.c - injects faults into prepared parts; replays messages. */
#include "tests/sim/ambush.h"

#include "server/request/subrequest.h"

enum {
    AMBUSH_DOOM_CALLS = 60, /* Environment calls; about the rest of an attempt. */
    AMBUSH_PAUSE_MS = 1500,
    AMBUSH_STALL_MS = 500,
    AMBUSH_ECHO_DEADLINE_MS = 500,
};

static void crash(struct sim *s, uint32_t first, uint32_t node)
{
    s->nodes[faults_coin(s) ? first : node].doom_in =
        faults_draw_between(s, 1, AMBUSH_DOOM_CALLS);
    s->counts.cross_crashes++;
}

/* Stalls every log. Leaders stay and confirm reads, but commit nothing. */
static void stall(struct sim *s)
{
    uint64_t us = 1000 * (uint64_t)faults_draw_between(s, 100, AMBUSH_STALL_MS);

    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        faults_stall_log(s, i, us);
    }
}

void ambush_prepared(struct sim *s, struct ambush *a, uint32_t node, uint32_t group,
                     struct kv_bytes part)
{
    const struct sim_strengths *f = &s->swarm.f;
    uint32_t first = operator_leader(s, part_of(part).id.group), dice;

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
        stall(s);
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
    if (try_id_equal(&end.id, &prepare.id)) {
        KV_ASSERT(part.len == sizeof a->end);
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

void ambush_event(struct sim *s, struct ambush *a)
{
    bool is_end = a->echo == AMBUSH_END_IS_DUE;
    struct rpc_request q;
    struct node *n;
    uint32_t node;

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
        is_end ? kv_bytes(a->end, sizeof a->end) : kv_bytes(a->prepare, a->prepare_len);
    n = s->nodes[node].node;
    node_tick(n);
    subrequest_group(n, a->group, &q, n->now_ms + AMBUSH_ECHO_DEADLINE_MS, echo_done,
                     a);
    node_group_touch(n, a->group);
    world_turn_end(s, node);
}
