/* tests/sim/raise.c - old first maps, and crashes during the raise to LEVEL_MIN. */
#include "tests/sim/raise.h"

#include "rpc/feature_level.h"
#include "server/group/group_internal.h"
#include "server/node_parts.h"
#include "tests/lib/old_first_map.h"

enum {
    RAISE_CRASHES_MAX = 6,
    RAISE_CALLS_MAX = 12, /* Calls to the outside that a doomed node still makes. */
};

void raise_init(struct sim *s)
{
    struct sim_raise *r = &s->raise;
    bool is_upgraded = s->swarm.f.upgrade_every_ms != 0;

    prng_init(&r->prng, s->seed ^ 0x7261697365);
    if (is_upgraded && prng_below(&r->prng, 2) == 0) {
        /* The first two formats lack the most. */
        uint32_t most = prng_below(&r->prng, 2) == 0 ? LEVEL_MEMBERS : LEVEL_MIN - 1;

        r->first_level = (uint32_t)prng_between(&r->prng, LEVEL_FIRST, most);
        r->crashes_left = (uint32_t)prng_below(&r->prng, RAISE_CRASHES_MAX + 1);
    }
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        bool is_previous =
            is_upgraded && (r->first_level == 0 || prng_below(&r->prng, 4) == 0);

        s->nodes[i].level_max = is_previous ? LEVEL_MIN : LEVEL_NEWEST;
    }
}

void raise_turn(struct sim *s, uint32_t node)
{
    struct sim_raise *r = &s->raise;
    struct sim_node *n = &s->nodes[node];
    bool is_leader = node_leads(n->node, NODE_META_GROUP);

    if (r->first_level == 0) {
        return;
    }
    if (is_leader && !n->node->map_known) {
        raft_term term = n->node->groups[NODE_META_GROUP]->term;

        if (term > r->proposed_term && old_first_map_propose(n->node, r->first_level)) {
            r->proposed_term = term;
        }
    }
    if (n->node->map_known && n->node->map.level < LEVEL_MIN && r->crashes_left > 0 &&
        n->doom_in == 0 && !s->healed &&
        prng_below(&r->prng, is_leader ? 3 : 12) == 0) {
        n->doom_in = (uint32_t)prng_between(&r->prng, 1, RAISE_CALLS_MAX);
        r->crashes_left--;
        s->counts.raise_crashes++;
    }
}

void raise_check(struct sim *s, uint32_t node)
{
    const struct node *n = s->nodes[node].node;

    if (!n->map_known) {
        return;
    }
    s->level_seen = KV_MAX(s->level_seen, (uint32_t)n->map.level);
    if (n->map.level < LEVEL_MIN && s->counts.old_maps == 0) {
        s->counts.old_maps++;
    }
    if (s->counts.old_maps != 0 && n->map.level > LEVEL_MIN && !s->is_upgrading) {
        judge_fail(&s->judge, JUDGE_LEVEL,
                   "node %u has feature level %u, although no operator has asked", node,
                   n->map.level);
    }
    for (group_id id = 1; s->level_seen < LEVEL_MIN && id < n->groups_end; id++) {
        if (n->groups[id] != NULL && n->groups[id]->apply.has_slots) {
            judge_fail(&s->judge, JUDGE_LEVEL,
                       "group %u has applied a command at feature level %u", id,
                       n->map.level);
        }
    }
}
