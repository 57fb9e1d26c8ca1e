/* tests/sim/shards.c - records slot ownership, and checks each change of it. */
#include "tests/sim/shards.h"

#include <inttypes.h>
#include <stdio.h>

#include "rpc/slot.h"
#include "server/group/group_internal.h"
#include "server/reshard/move_driver.h"
#include "server/request/subrequest.h"
#include "tests/sim/groups.h"
#include "tests/sim/jumps.h"
#include "tests/sim/kinds.h"

enum {
    SHARDS_REPLAY_DEADLINE_MS = 500,
};

void shards_open(struct sim *s)
{
    s->shards = kv_mem_zalloc(sizeof *s->shards);
    KV_ASSERT(s->shards != NULL);
}

void shards_close(struct sim *s)
{
    if (s->shards == NULL) {
        return;
    }
    for (uint32_t g = 0; g < SIM_GROUPS_MAX; g++) {
        kv_mem_free(s->shards->groups[g].eras);
    }
    shards_rows_free(s);
    kv_mem_free(s->shards->handoffs);
    kv_mem_free(s->shards);
}

/* ---- queries ---- */

/* Returns the era that contains a revision, or NULL if it precedes all eras. */
static const struct shards_era *era_of(const struct shards_group *g, uint64_t rev)
{
    uint32_t i = g->eras_count;

    while (i > 0 && g->eras[i - 1].rev > rev) {
        i--;
    }
    return i == 0 ? NULL : &g->eras[i - 1];
}

uint64_t shards_rev(const struct sim *s, uint32_t group, raft_index index)
{
    const struct shards_group *g = s->shards == NULL ? NULL : &s->shards->groups[group];

    for (uint32_t i = g == NULL ? 0 : g->eras_count; i > 0; i--) {
        if (g->eras[i - 1].index <= index) {
            return g->eras[i - 1].rev + (index - g->eras[i - 1].index);
        }
    }
    return jumps_rev(s, group, index);
}

raft_index shards_index(const struct sim *s, uint32_t group, uint64_t rev)
{
    const struct shards_group *g = s->shards == NULL ? NULL : &s->shards->groups[group];
    const struct shards_era *era, *next;
    raft_index index;

    if (g == NULL || g->eras_count == 0) {
        return jumps_index(s, group, rev);
    }
    era = era_of(g, rev);
    index = era == NULL ? rev : era->index + (rev - era->rev);
    next = era == NULL ? g->eras : era + 1;
    return next < g->eras + g->eras_count ? KV_MIN(index, next->index - 1) : index;
}

const uint8_t *shards_slots(const struct sim *s, uint32_t group, uint64_t rev)
{
    static const uint8_t none[MAP_SLOTS_BYTES];
    const struct shards_era *era =
        group < SIM_GROUPS_MAX ? era_of(&s->shards->groups[group], rev) : NULL;

    return era == NULL ? none : era->slots;
}

bool shards_owned(const struct sim *s, uint32_t group, uint64_t rev, uint32_t slot)
{
    return shards_has(shards_slots(s, group, rev), slot);
}

uint32_t shards_owner(const struct sim *s, struct kv_bytes key)
{
    return s->shards == NULL || s->is_rescued ? kinds_group_of(s, key)
                                              : s->shards->owners[slot_of(key)];
}

uint64_t shards_reached(const struct sim *s, const uint64_t revs[SIM_GROUPS_MAX],
                        uint32_t slot)
{
    uint64_t reached = 0;

    for (uint32_t id = 1; id <= s->last_group; id++) {
        const struct shards_group *g = &s->shards->groups[id];

        for (uint32_t i = 0; i < g->eras_count && g->eras[i].rev <= revs[id]; i++) {
            uint64_t last = i + 1 == g->eras_count
                                ? revs[id]
                                : shards_rev(s, id, g->eras[i + 1].index - 1);

            if (shards_has(g->eras[i].slots, slot)) {
                reached = KV_MAX(reached, KV_MIN(last, revs[id]));
            }
        }
    }
    return reached;
}

uint64_t shards_acquired_us(const struct sim *s, uint32_t group, uint64_t rev,
                            uint32_t slot)
{
    for (uint32_t i = shards_handoffs_count(s); i > 0; i--) {
        const struct shards_handoff *h = &s->shards->handoffs[i - 1];

        if (h->to == group && h->acquired_rev != 0 && h->acquired_rev <= rev &&
            shards_has(h->slots, slot)) {
            return h->acquired_us;
        }
    }
    return 0;
}

const struct shards_handoff *shards_missed(const struct sim *s, uint32_t node)
{
    uint32_t count = s->is_rescued ? 0 : shards_handoffs_count(s);
    const struct node *n = s->nodes[node].node;
    const struct shards_handoff *h;

    if (count == 0 || n == NULL) {
        return NULL;
    }
    h = &s->shards->handoffs[count - 1];
    return n->map.layout < h->move && h->move <= s->shards->map.layout ? h : NULL;
}

/* ---- invariants 23 and 40 ---- */

/* Returns the handoff that is between RELEASE and ACQUIRE, or NULL. */
static struct shards_handoff *handoff_open(const struct shards *all)
{
    struct shards_handoff *h =
        all->handoffs_count == 0 ? NULL : &all->handoffs[all->handoffs_count - 1];

    return h != NULL && h->acquired_rev == 0 ? h : NULL;
}

static void broken(struct sim *s, uint32_t group, uint64_t rev, const char *what)
{
    judge_fail(&s->judge, JUDGE_OWNERS, "group %u, revision %" PRIu64 ": %s", group,
               rev, what);
}

static void released(struct sim *s, uint32_t group, uint64_t rev, const uint8_t *lost,
                     const struct move_step *step)
{
    struct shards *all = s->shards;
    struct shards_handoff *h;

    if (handoff_open(all) != NULL) {
        broken(s, group, rev, "RELEASE while the slots of another move have no owner");
    }
    all->handoffs = kv_mem_realloc(all->handoffs, ++all->handoffs_count * sizeof *h);
    KV_ASSERT(all->handoffs != NULL);
    h = &all->handoffs[all->handoffs_count - 1];
    *h = (struct shards_handoff){
        .move = step->move, .from = group, .to = step->peer, .released_rev = rev};
    memcpy(h->slots, lost, sizeof h->slots);
}

static void acquired(struct sim *s, uint32_t group, uint64_t rev, const uint8_t *gained,
                     const struct move_step *step)
{
    struct shards_handoff *h = handoff_open(s->shards);

    if (h == NULL || h->move != step->move || h->to != group ||
        memcmp(h->slots, gained, sizeof h->slots) != 0) {
        broken(s, group, rev, "ACQUIRE does not take exactly what was released to it");
        return;
    }
    if (rev <= h->released_rev) {
        judge_fail(&s->judge, JUDGE_NUMBERS,
                   "group %u acquires at revision %" PRIu64
                   " slots that were at %" PRIu64,
                   group, rev, h->released_rev);
    }
    h->acquired_rev = rev;
    h->acquired_us = s->now_us;
    s->counts.groups_seeds_moved += s->counts.groups_handoffs++ == 0;
}

void shards_note(struct sim *s, uint32_t group, raft_index index, uint64_t rev,
                 const uint8_t *slots, const struct move_step *step)
{
    struct shards_group *g = &s->shards->groups[group];
    const uint8_t *before = shards_slots(s, group, UINT64_MAX);
    uint8_t gained[MAP_SLOTS_BYTES], lost[MAP_SLOTS_BYTES];
    bool releases = step != NULL && step->verb == MOVE_RELEASE;
    bool acquires = step != NULL && step->verb == MOVE_ACQUIRE;
    bool founds = g->eras_count == 0 && group <= s->swarm.groups;
    uint16_t *owners = s->shards->owners;

    for (uint32_t i = 0; i < MAP_SLOTS_BYTES; i++) {
        gained[i] = (uint8_t)(slots[i] & ~before[i]);
        lost[i] = (uint8_t)(before[i] & ~slots[i]);
    }
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        if (shards_has(gained, slot)) {
            if (owners[slot] != 0 || (!acquires && !founds)) {
                broken(s, group, rev, "it takes a slot that was not released");
            }
            owners[slot] = (uint16_t)group;
        } else if (shards_has(lost, slot)) {
            if (!releases) {
                broken(s, group, rev, "it loses a slot without RELEASE");
            }
            owners[slot] = 0;
        }
    }
    if (releases) {
        released(s, group, rev, lost, step);
    } else if (acquires) {
        acquired(s, group, rev, gained, step);
    }
    g->eras = kv_mem_realloc(g->eras, (g->eras_count + 1) * sizeof *g->eras);
    KV_ASSERT(g->eras != NULL);
    g->eras[g->eras_count] = (struct shards_era){.index = index, .rev = rev};
    memcpy(g->eras[g->eras_count++].slots, slots, MAP_SLOTS_BYTES);
}

/* ---- the cluster map ---- */

static void retire(struct sim *s, uint32_t group)
{
    struct shards_group *g = &s->shards->groups[group];

    if (g->decisions != 0) {
        judge_fail(&s->judge, JUDGE_OUTCOME, "group %u is retired with %u decisions",
                   group, g->decisions);
    }
    g->is_retired = true;
    s->counts.groups_retired++;
    /* Its logs are deleted, so no quorum has to hold them. */
    s->judge.groups[group].config.voters_count = 0;
}

/* The map may lag behind the groups only in the slots of its current move. */
static void table_check(struct sim *s, const struct map *m)
{
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        uint32_t owner = s->shards->owners[slot], routed = m->slots[slot];
        bool is_moving = m->move.id != 0 && m->move.phase != MAP_MOVE_SWITCHED &&
                         map_move_has_slot(&m->move, slot);
        bool has_begun =
            routed > s->swarm.groups || s->shards->groups[routed].eras_count > 0;

        if (owner != routed && !is_moving && has_begun) {
            judge_fail(&s->judge, JUDGE_OWNERS,
                       "map %" PRIu64 " gives slot %u to group %u, and its owner is %u",
                       m->epoch, slot, routed, owner);
            return;
        }
    }
}

static void map_seen(struct sim *s, struct kv_bytes encoded)
{
    struct map *m = &s->shards->map;
    bool had_job = shards_have_job(s);

    arena_reset(&s->peek);
    KV_ASSERT(map_decode(encoded, &s->peek, m) == 0);
    s->counts.groups_jobs_done += had_job && !shards_have_job(s);
    s->last_group = KV_MAX(s->last_group, m->last_group);
    KV_ASSERT(s->last_group < SIM_GROUPS_MAX);
    for (uint32_t id = 1; id <= s->last_group; id++) {
        if (!shards_is_retired(s, id) && map_group_find(m, (uint16_t)id) == NULL) {
            retire(s, id);
        }
    }
    if (m->last_group != 0) {
        table_check(s, m);
        groups_ambush(s, GROUPS_AT_MAP);
    }
}

/* ---- entries ---- */

static void import_save(struct shards *all, const struct move_step *step)
{
    const uint8_t ask = MOVE_ASK_QUORUM;
    struct buf b;

    buf_init(&b, sizeof all->import);
    buf_append(&b, &ask, 1);
    move_step_encode(&b, step);
    all->import_move = b.error == 0 ? step->move : 0;
    if (b.error == 0) {
        memcpy(all->import, b.data, b.len);
        all->import_len = b.len;
    }
    buf_close(&b);
}

static void import_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    (void)n;
    (void)owner;
    (void)reply;
}

void shards_import_replay(struct sim *s)
{
    uint32_t group = s->shards == NULL ? 0 : s->shards->import_group, node;
    struct rpc_request q;
    struct node *n;

    if (group == 0) {
        return;
    }
    s->shards->import_group = 0;
    node = operator_leader(s, group);
    if (node == 0 || s->healed) {
        return;
    }
    rpc_request_init(&q, RPC_MOVE_STEP, 0);
    q.value = kv_bytes(s->shards->import, s->shards->import_len);
    sim_note(s, node, "an IMPORT of an old attempt arrives");
    n = s->nodes[node].node;
    node_tick(n);
    subrequest_group(n, group, &q, n->now_ms + SHARDS_REPLAY_DEADLINE_MS, import_done,
                     NULL);
    node_group_touch(n, group);
    world_turn_end(s, node);
}

static void step_seen(struct sim *s, struct group *g, const struct move_step *step)
{
    struct shards_group *seen = &s->shards->groups[g->id];
    const struct move_state *before = &seen->rule, *now = &g->apply.move.rule;
    char line[96];

    if (now->move != 0 && now->move != before->move) {
        seen->begun_ms = g->apply.time_ms;
    }
    s->counts.groups_new_attempts += !now->is_inbound && now->move != 0 &&
                                     now->move == before->move &&
                                     now->attempt != before->attempt;
    s->counts.groups_aborts += step->verb == MOVE_ABORT && now->ended > before->ended &&
                               g->id == s->shards->map.move.from;
    s->counts.groups_imports += now->batch > before->batch;
    if (now->batch == 1 && before->batch == 0) {
        import_save(s->shards, step);
    } else if (now->is_inbound && now->move == s->shards->import_move &&
               now->hidden == MOVE_HIDDEN_NONE &&
               before->hidden == MOVE_HIDDEN_PURGING) {
        s->shards->import_group = g->id;
    }
    s->cover.method[RPC_MOVE_STEP]++;
    s->shards->progress_us = s->now_us;
    seen->rule = *now;
    snprintf(line, sizeof line,
             "group %u applies step %d of move %" PRIu64 " at %" PRIu64, g->id,
             (int)step->verb, step->move, group_rev(g));
    sim_note(s, 0, line);
    groups_ambush(s, step->verb);
}

static bool step_of(const struct raft_entry *entry, struct move_step *out)
{
    struct command c;

    return entry->type == RAFT_ENTRY_COMMAND &&
           command_decode(entry->payload, &c) == 0 && c.kind >= COMMAND_MOVE_BEGIN &&
           c.kind <= move_step_kind(MOVE_ADOPT) && move_step_decode(c.step, out);
}

void shards_applied(struct sim *s, uint32_t node, struct group *g,
                    const struct raft_entry *entry, const struct apply_result *result)
{
    struct shards_group *seen = &s->shards->groups[g->id];
    raft_index index = entry->pos.index;
    uint64_t rev = apply_rev(&g->apply, index);
    struct move_step step;
    bool is_step;

    if (s->is_rescued || index <= seen->applied) {
        return;
    }
    seen->applied = index;
    seen->decisions = g->apply.decisions_count;
    if (result->is_map && g->id == NODE_META_GROUP) { /* Others log older copies. */
        map_seen(s, result->map);
    }
    if (g->id == NODE_META_GROUP || !g->apply.has_slots) {
        return;
    }
    is_step = step_of(entry, &step);
    if (result->is_handoff || seen->eras_count == 0 ||
        rev != shards_rev(s, g->id, index) ||
        memcmp(g->apply.slots, shards_slots(s, g->id, rev), MAP_SLOTS_BYTES) != 0) {
        shards_note(s, g->id, index, rev, g->apply.slots, is_step ? &step : NULL);
    }
    if (result->is_change) {
        shards_changed(s, g, rev);
    }
    if (result->is_handoff && !sim_failed(s)) {
        const struct shards_handoff *h =
            &s->shards->handoffs[s->shards->handoffs_count - 1];

        /* A node that has missed the handoff relies on the gap to reject tokens. */
        if (h->acquired_rev != 0 &&
            rev < shards_rev(s, g->id, index - 1) + MOVE_REV_GAP) {
            judge_fail(&s->judge, JUDGE_NUMBERS,
                       "group %u acquires at revision %" PRIu64 " without a gap", g->id,
                       rev);
        }
        (h->acquired_rev == 0 ? shards_rows_save : shards_rows_compare)(s, node, g, h);
    }
    if (is_step) {
        step_seen(s, g, &step);
    }
}
