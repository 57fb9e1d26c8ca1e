/* tests/sim/rescue.c - simulates permanent quorum loss and the rescue after it. */
#include "tests/sim/rescue.h"

#include <inttypes.h>

#include "rpc/feature_level.h"
#include "server/cluster/reconcile.h"
#include "server/recovery/rescue.h"
#include "server/recovery/revision_jump.h"
#include "server/recovery/rollback_detect.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "tests/lib/mem_store.h"
#include "tests/sim/ask.h"
#include "tests/sim/disks.h"
#include "tests/sim/shards.h"

enum {
    RESCUE_CUT_MS = 1000,  /* The survivors are partitioned for about this long. */
    RESCUE_LOST_MS = 1000, /* A restore loses the writes of up to this long. */
    RESCUE_FOUND_MS = 300, /* Restored nodes meet within about this long. */
    RESCUE_NAME_BYTES = 40,
    RESCUE_KEYS = 12,      /* With the fault `groups`. */
    RESCUE_MOVE_MS = 3000, /* The longest wait for a move to interrupt. */
};

/* What was acknowledged to clients for one key. Keys are numbered from 1. Without the
 * fault `groups` there is one in each group, and it has the group's number. */
struct told {
    uint64_t rev; /* The highest revision or token. */
    int64_t count;
};

struct rescue {
    struct told told[SIM_GROUPS_MAX];
    struct told before[SIM_CLIENTS_MAX]; /* When the request in flight was sent. */
    uint32_t key[SIM_CLIENTS_MAX];       /* The key of that request. */
    bool has_counted[SIM_GROUPS_MAX];    /* Since the rescue. */
    bool has_locked[SIM_GROUPS_MAX];
    bool left[SIM_NODES_MAX + 1]; /* By node: its disk survives. */
    uint32_t outsider;            /* The node that may exit as abandoned now, or 0. */
    char why[256];                /* The condition being awaited. */
};

/* ---- clients ---- */

static uint32_t keys_count(const struct sim *s)
{
    return s->shards != NULL ? KV_MIN(SIM_GROUPS_MAX - 1, RESCUE_KEYS)
                             : s->swarm.groups;
}

/* Returns false if no node knows the groups. */
static bool name_of(struct sim *s, uint32_t key, char out[RESCUE_NAME_BYTES])
{
    for (uint32_t i = s->shards != NULL ? key : 0;; i++) {
        uint32_t found;

        snprintf(out, RESCUE_NAME_BYTES, "rescue-%u", i);
        found = s->shards != NULL ? key : kinds_group_of(s, kv_bytes_str(out));
        if (found == key || found == 0) {
            return found != 0;
        }
    }
}

/* Returns the first key without both an increment and a lock since the rescue, or
 * 0. */
static uint32_t key_to_hear(const struct sim *s)
{
    for (uint32_t key = 1; key <= keys_count(s); key++) {
        if (!s->rescue->has_counted[key] || !s->rescue->has_locked[key]) {
            return key;
        }
    }
    return 0;
}

static bool rescue_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct rescue *r = s->rescue;
    uint32_t key = s->is_rescued && ask_chance(c, 2) ? key_to_hear(s) : 0;
    char name[RESCUE_NAME_BYTES], owner[RESCUE_NAME_BYTES];
    bool locks = ask_chance(c, 3);
    struct rpc_request q;

    key = key != 0 ? key : (uint32_t)prng_between(&c->prng, 1, keys_count(s));
    if (!name_of(s, key, name)) {
        return false;
    }
    ask_begin(s, c, &q, locks ? RPC_LOCK_ACQUIRE : RPC_KV_INCR, LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS + key;
    r->key[c->number] = key;
    r->before[c->number] = r->told[key];
    q.key = kv_bytes_str(name);
    if (locks) { /* A new owner gets a new token. */
        snprintf(owner, sizeof owner, "c%u-%u", c->number, c->msgid);
        q.options.owner = kv_bytes_str(owner);
        q.options.ttl_ms = KV_LOCK_TTL_MS_MIN;
        q.options.has |= RPC_OPT_BIT(RPC_OPT_owner) | RPC_OPT_BIT(RPC_OPT_ttl_ms);
    } else {
        q.delta = 1;
    }
    ask_send(s, c, &q, b);
    return true;
}

/* Invariant 23. */
static void number_given(struct sim *s, const struct sim_client *c, uint32_t group,
                         const char *what, uint64_t number)
{
    struct rescue *r = s->rescue;
    uint32_t key = r->key[c->number];
    uint64_t before =
        KV_MAX(r->before[c->number].rev, c->least[group % SIM_GROUPS_MAX]);

    if (number <= before) {
        judge_fail(&s->judge, JUDGE_NUMBERS,
                   "group %u gives the %s %" PRIu64 ", and was at %" PRIu64 " before",
                   group, what, number, before);
    }
    r->told[key].rev = KV_MAX(r->told[key].rev, number);
}

static void rescue_answer(struct sim *s, struct sim_client *c,
                          const struct rpc_reply *reply)
{
    struct rescue *r = s->rescue;
    uint32_t key = r->key[c->number];

    if (reply->error == 0 && c->method == RPC_KV_INCR) {
        number_given(s, c, reply->at.group, "revision", reply->rev);
        if (reply->number <= r->before[c->number].count) {
            judge_fail(&s->judge, JUDGE_COMPLETENESS,
                       "key %u counts %" PRId64 " and had acknowledged %" PRId64
                       ", though nothing was to be missing",
                       key, reply->number, r->before[c->number].count);
        }
        r->told[key].count = KV_MAX(r->told[key].count, reply->number);
        r->has_counted[key] = s->is_rescued;
    } else if (reply->error == 0 && reply->acquired) {
        number_given(s, c, reply->at.group, "token", reply->lock_token);
        r->has_locked[key] = s->is_rescued;
    }
    ask_finish(s, c, reply->error == 0 ? LINEAR_OK : ask_outcome(reply->error),
               reply->error);
}

const struct client_kind kind_rescue = {.choose = rescue_choose,
                                        .answer = rescue_answer};

/* ---- conditions ---- */

static void await(struct sim *s, bool (*is_so)(struct sim *s))
{
    uint64_t until_us = s->now_us + (uint64_t)PEACE_LIMIT_MS * 1000;

    while (!sim_failed(s) && !is_so(s)) {
        if (s->now_us >= until_us) {
            judge_fail(&s->judge, JUDGE_LIVENESS, "a rescue is stuck for %d s: %s",
                       PEACE_LIMIT_MS / 1000, s->rescue->why);
        }
        sim_run_for(s, PEACE_STEP_MS);
    }
}

static bool clients_are_idle(struct sim *s)
{
    snprintf(s->rescue->why, sizeof s->rescue->why, "a client waits for an answer");
    return client_all_idle(s);
}

static bool groups_write(struct sim *s)
{
    uint32_t key = key_to_hear(s);

    snprintf(s->rescue->why, sizeof s->rescue->why, "key %u accepts no write or lock",
             key);
    return key == 0;
}

/* The operator starts each lost node on an empty disk, and admits that disk. */
static bool disks_are_replaced(struct sim *s)
{
    const struct map *map = disks_newest_map(s);

    for (uint32_t i = 0; i < map->nodes_count; i++) {
        const struct map_node *m = &map->nodes[i];
        struct sim_node *n = &s->nodes[m->id];

        if (m->incarnation != RESCUE_NO_DIR || m->state == MAP_LEAVING) {
            continue;
        }
        snprintf(s->rescue->why, sizeof s->rescue->why, "node %u is not admitted",
                 n->id);
        if (n->is_gone) {
            s->counts.rescue_replaced++;
            n->is_gone = false;
            mem_store_wipe(n->disk, faults_draw(s) | 1);
            world_start_node(s, n->id);
        } else {
            disks_ask(s, RPC_CLUSTER_REPLACE, n->id);
        }
        return false;
    }
    return true;
}

/* Returns whether every desired replica on a running node matches the leader. */
static bool group_is_whole(const struct sim *s, uint32_t group)
{
    uint32_t leader = operator_leader(s, group);
    const struct node *at = s->nodes[leader].node;
    const struct state_meta *wanted;

    if (leader == 0 || (!s->swarm.lmdb && !reconcile_matches_map(at, group))) {
        return false;
    }
    wanted = group_state_meta(node_group(at, group));
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        const struct node *n = s->nodes[i].node;
        const struct group *g = n == NULL ? NULL : node_group(n, group);

        if (n != NULL && node_replica_on(at, group, i) != 0 &&
            (g == NULL ||
             group_state_meta(g)->applied.pos.index != wanted->applied.pos.index ||
             group_state_meta(g)->changes_hash != wanted->changes_hash)) {
            return false;
        }
    }
    return true;
}

static bool groups_are_whole(struct sim *s)
{
    const struct map *map = disks_newest_map(s);

    for (uint32_t i = 0; i <= map->groups_count; i++) {
        uint32_t group = i == 0 ? NODE_META_GROUP : map->groups[i - 1].id;

        if (!group_is_whole(s, group)) {
            snprintf(s->rescue->why, sizeof s->rescue->why,
                     "group %u lacks a leader or a member, or its replicas differ",
                     group);
            return false;
        }
    }
    return true;
}

static bool job_has_ended(struct sim *s)
{
    const struct map *map = disks_newest_map(s);

    snprintf(s->rescue->why, sizeof s->rescue->why,
             "the resharding job has not ended; move %" PRIu64
             " from %u to %u is in phase %u",
             map->move.id, map->move.from, map->move.to, map->move.phase);
    return map->job == MAP_JOB_NONE;
}

/* Invariant 40, except for the slots of a move that waits for lost nodes. */
static void owners_check(struct sim *s)
{
    const struct map *map = disks_newest_map(s);

    for (uint32_t i = 0; i < map->groups_count && !sim_failed(s); i++) {
        uint32_t id = map->groups[i].id;
        const struct group *g = node_group(s->nodes[operator_leader(s, id)].node, id);

        for (uint32_t slot = 0; slot < KV_SLOTS && !sim_failed(s); slot++) {
            if ((map->move.id == 0 || !map_move_has_slot(&map->move, slot)) &&
                group_owns(g, (uint16_t)slot) != (map->slots[slot] == id)) {
                judge_fail(&s->judge, JUDGE_OWNERS,
                           "after a rescue, group %u and the map disagree on slot %u",
                           id, slot);
            }
        }
    }
}

/* ---- the scenario ---- */

/* Runs to a random point of a move, if one begins soon. */
static void move_await(struct sim *s)
{
    for (uint32_t ms = 0; ms < RESCUE_MOVE_MS && !sim_failed(s); ms++) {
        if (s->shards->map.move.id != 0 && faults_draw_between(s, 0, 15) == 0) {
            return;
        }
        sim_run_for(s, 1);
    }
}

static void clients_go_on(struct sim *s)
{
    s->end_us = UINT64_MAX;
    client_wake_all(s);
}

static void clients_stop(struct sim *s)
{
    s->end_us = s->now_us;
    await(s, clients_are_idle);
}

/* Chooses the survivors: more often few than many, and never all nodes. */
static void left_choose(struct sim *s)
{
    uint32_t a = faults_draw_between(s, 1, s->swarm.nodes - 1);
    uint32_t b = faults_draw_between(s, 1, s->swarm.nodes - 1);

    for (uint32_t i = 0; i < KV_MIN(a, b); i++) {
        s->rescue->left[faults_draw_between(s, 1, s->swarm.nodes)] = true;
    }
}

/* Strikes while faults and the operator's changes are in progress. */
static void disaster(struct sim *s)
{
    bool *left = s->rescue->left;

    faults_heal(s); /* Nodes excluded from the liveness phase return. */
    s->healed = false;
    faults_start(s);
    clients_go_on(s);
    sim_run_for(s, s->swarm.f.rescue_ms);
    if (s->shards != NULL) {
        move_await(s);
    }
    left_choose(s);
    for (uint32_t a = 1; a <= s->swarm.nodes; a++) {
        for (uint32_t b = 1; b <= s->swarm.nodes; b++) {
            s->cut[a][b] = left[a] != left[b];
        }
    }
    sim_note(s, 0, "the survivors are partitioned");
    sim_run_for(s, faults_draw_between(s, 0, 2 * RESCUE_CUT_MS));
    s->healed = true;
    for (uint32_t i = 1; i <= s->swarm.nodes && !sim_failed(s); i++) {
        world_crash_node(s, i);
        faults_disk_heal(s, i);
        left[i] = left[i] && !s->nodes[i].is_gone;
        s->nodes[i].is_gone = true;
    }
    clients_stop(s);
}

static void go_on(struct sim *s, const bool *is_whole)
{
    struct rescue *r = s->rescue;
    bool are_all_whole = true;

    s->counts.rescues++;
    s->is_rescued = true;
    for (uint32_t group = 0; group < SIM_GROUPS_MAX; group++) {
        are_all_whole = are_all_whole && is_whole[group];
    }
    for (uint32_t key = 1; key <= keys_count(s); key++) {
        if (!(s->shards != NULL ? are_all_whole : is_whole[key])) {
            r->told[key].count = 0;
        }
    }
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        s->nodes[i].is_gone = !r->left[i];
        s->nodes[i].level_max = LEVEL_NEWEST; /* Only the newest kvd executes a plan. */
    }
    faults_heal(s);
    clients_go_on(s);
    await(s, groups_write);
    if (!s->swarm.lmdb) { /* The LMDB simulation cannot replace a disk. */
        await(s, disks_are_replaced);
        /* The job may wait for replicas that cannot catch up under load. */
        for (uint32_t ms = 0;
             ms < PEACE_LIMIT_MS && !sim_failed(s) && !job_has_ended(s);
             ms += PEACE_STEP_MS) {
            sim_run_for(s, PEACE_STEP_MS);
        }
    }
    clients_stop(s);
    if (!s->swarm.lmdb) {
        await(s, job_has_ended);
    }
    await(s, groups_are_whole);
    owners_check(s);
}

void rescue_run(struct sim *s)
{
    struct rescue r = {0};
    bool is_whole[SIM_GROUPS_MAX];

    memset(is_whole, true, sizeof is_whole); /* For groups that the plan lacks. */
    s->rescue = &r;
    disaster(s);
    if (!sim_failed(s) && rescue_simulate(s, r.left, is_whole)) {
        go_on(s, is_whole);
    } else {
        s->counts.rescues_refused++;
    }
    s->rescue = NULL;
}

/* ---- restored volumes ---- */

static bool claims_have_ended(struct sim *s)
{
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        const struct node *n = s->nodes[i].node;

        if (n == NULL || revision_jump_own(n) != ROLLBACK_NONE) {
            snprintf(s->rescue->why, sizeof s->rescue->why,
                     "node %u is down or still suspects a rollback", i);
            return false;
        }
    }
    return true;
}

struct restore {
    uint32_t nodes;      /* A bit for each restored node. */
    bool is_block_level; /* Nodes cannot detect that, so the operator declares it. */
    bool is_staggered;   /* The copies are of different moments. */
    uint32_t outsider;   /* It starts late, with the abandoned history; 0: none. */
    int64_t counts[SIM_GROUPS_MAX]; /* By key: acknowledged before the first copy. */
};

static uint32_t voters_min(const struct sim *s)
{
    uint32_t least = s->swarm.nodes;

    for (uint32_t group = 0; group <= s->last_group; group++) {
        const struct node *n = s->nodes[operator_leader(s, group)].node;

        least = n == NULL
                    ? 0
                    : KV_MIN(least, group_config(node_group(n, group))->voters_count);
    }
    return least;
}

/* A move would be torn unless all volumes are restored, and to one moment. Only a new
 * generation combines different moments, and it needs all nodes. */
static struct restore restore_draw(struct sim *s)
{
    struct restore plan = {.nodes = UINT32_MAX, .is_block_level = faults_coin(s)};

    if (s->shards != NULL) {
        return plan;
    }
    plan.is_staggered = faults_draw_between(s, 0, 3) != 0;
    if (!plan.is_staggered) {
        plan.nodes = faults_majority_draw(s);
    } else if (plan.is_block_level && voters_min(s) >= 3) {
        plan.outsider = faults_draw_between(s, 0, s->swarm.nodes);
    }
    return plan;
}

/* The outsider's copy is the oldest, so that the new generation continues it. */
static void volumes_copy(struct sim *s, struct restore *plan)
{
    uint32_t first = plan->outsider != 0 ? plan->outsider
                                         : faults_draw_between(s, 1, s->swarm.nodes);

    if (plan->is_staggered && plan->outsider == 0) {
        clients_go_on(s);
        sim_run_for(s, RESCUE_LOST_MS);
    }
    for (uint32_t key = 1; key <= keys_count(s); key++) {
        plan->counts[key] = s->rescue->told[key].count;
    }
    for (uint32_t i = 0; i < s->swarm.nodes; i++) {
        struct sim_node *n = &s->nodes[1 + (first - 1 + i) % s->swarm.nodes];

        mem_image_free(n->image);
        n->image = mem_store_image(n->disk);
        if (n->id == plan->outsider) {
            await(s, groups_are_whole);
            sim_run_for(s, RESCUE_LOST_MS); /* Until the others have stored that. */
        }
        if (plan->is_staggered) {
            clients_go_on(s);
            sim_run_for(s, faults_draw_between(s, 0, RESCUE_LOST_MS / 2));
        }
    }
}

static void volume_restore(struct sim *s, const struct restore *plan, uint32_t id)
{
    struct sim_node *n = &s->nodes[id];

    if ((plan->nodes >> id & 1) != 0) {
        sim_note(s, id, "its volume is restored");
        mem_store_put_back(n->disk, n->image, plan->is_block_level);
    }
    if (plan->is_block_level && rollback_detect_declare(store_of(n), s->now_us) != 0) {
        sim_fail(s, "node %u: --restored fails", id);
    }
    if (plan->outsider != 0 && id != plan->outsider &&
        rollback_detect_trust(store_of(n)) != 0) {
        sim_fail(s, "node %u: --trusted fails", id);
    }
}

static void volumes_restore(struct sim *s, const struct restore *plan)
{
    s->counts.majorities_restored++;
    s->is_rescued = true;
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        if (i != plan->outsider) {
            volume_restore(s, plan, i);
        } else {
            s->nodes[i].is_gone = true;
        }
    }
    for (uint32_t key = 1; key <= keys_count(s); key++) {
        s->rescue->told[key].count = plan->counts[key];
    }
}

/* An outsider that has nothing beyond the copies enters the generation. */
static bool outsider_is_judged(struct sim *s)
{
    uint32_t id = s->rescue->outsider;
    const struct node *n = s->nodes[id].node;

    snprintf(s->rescue->why, sizeof s->rescue->why,
             "node %u has neither exited nor entered the generation", id);
    return n == NULL || peers_is_up(n, 1 + id % s->swarm.nodes);
}

bool rescue_excuse_halt(struct sim *s, uint32_t node)
{
    if (s->rescue == NULL || s->rescue->outsider != node ||
        strstr(s->nodes[node].halt_why, "abandoned history") == NULL) {
        return false;
    }
    s->counts.abandoned_refused++;
    s->nodes[node].is_gone = true;
    return true;
}

static bool none_is_held(struct sim *s)
{
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        if (s->nodes[i].node != NULL &&
            serving_waits_for(s->nodes[i].node, SERVING_GENERATION)) {
            snprintf(s->rescue->why, sizeof s->rescue->why, "node %u is held", i);
            return false;
        }
    }
    return true;
}

/* After the refusal, the operator restores that volume too. */
static void outsider_await(struct sim *s, const struct restore *plan)
{
    await(s, none_is_held);
    s->rescue->outsider = plan->outsider;
    s->nodes[plan->outsider].is_gone = false;
    faults_heal(s);
    await(s, outsider_is_judged);
    s->rescue->outsider = 0;
    if (!sim_failed(s) && !world_is_up(s, plan->outsider)) {
        volume_restore(s, plan, plan->outsider);
        s->nodes[plan->outsider].is_gone = false;
        faults_heal(s);
    }
}

static bool can_restore(const struct sim *s)
{
    bool can = s->counts.ruined + s->counts.newest_copies_lost +
                   s->counts.newest_copies_given_up ==
               0;

    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        const struct node *n = s->nodes[i].node;

        can = can && n != NULL && n->map.level >= LEVEL_MIN;
    }
    return can;
}

void rescue_restore_run(struct sim *s)
{
    struct rescue r = {0};
    struct restore plan;

    if (!can_restore(s)) {
        return;
    }
    s->rescue = &r;
    await(s, claims_have_ended);
    plan = restore_draw(s);
    volumes_copy(s, &plan);
    clients_go_on(s);
    sim_run_for(s, faults_draw_between(s, 0, RESCUE_LOST_MS));
    for (uint32_t i = 1; i <= s->swarm.nodes && !sim_failed(s); i++) {
        world_crash_node(s, i);
    }
    clients_stop(s);
    if (!sim_failed(s)) {
        volumes_restore(s, &plan);
        faults_heal(s);
        if (plan.outsider != 0) {
            outsider_await(s, &plan);
        } else if (faults_coin(s)) { /* Perhaps while the generation begins. */
            sim_run_for(s, faults_draw_between(s, 0, RESCUE_FOUND_MS));
            world_crash_node(s, faults_draw_between(s, 1, s->swarm.nodes));
            faults_heal(s);
        }
        clients_go_on(s);
        await(s, groups_write);
        clients_stop(s);
        await(s, claims_have_ended);
        await(s, groups_are_whole);
    }
    s->rescue = NULL;
}
