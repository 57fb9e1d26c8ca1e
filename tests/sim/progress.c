/* tests/sim/progress.c - checks that expiry, elections and the event loop advance. */
#include "tests/sim/progress.h"

#include <inttypes.h>

#include "server/recovery/rollback_detect.h"
#include "server/backup/group_barrier.h"
#include "server/feature/group_pace.h"
#include "server/feature/group_time.h"
#include "server/reshard/group_move.h"
#include "server/txn/group_read_claim.h"
#include "server/txn/group_txn_wait.h"
#include "tests/sim/disks.h"
#include "tests/sim/peace.h"
#include "tests/sim/strain.h"
#include "tests/sim/tcp.h"

enum {
    ELECTION_SLACK_MS = 3000, /* For reconnecting. */
    ELECTION_TRIES = 20,      /* Each takes a timeout, a round trip and two fsyncs. */
    ELECTION_LOSS_PPM_MAX = 10000,
    ROUND_FETCHES = 256, /* Also end a round of expiry while the fetcher stays busy. */
    NOTICE_ROUNDS = 2,   /* Until the leader has queued a key that is due. */
    /* Readers, transactions and readers again; before them, an earlier key's turn. */
    HOLDER_TURNS = 4,
    /* At one instant. Allocations reveal a loop whose iterations are long. */
    SPIN_TURNS_MAX = 20000,
    SPIN_ALLOCATIONS_MAX = 500000,
};

/* No fault keeps the node from working at the speed that the seed has drawn. */
static bool is_healthy(const struct sim *s, uint32_t id)
{
    const struct sim_node *n = &s->nodes[id];

    return n->node != NULL && n->node->phase == NODE_RUNNING && !n->is_lost &&
           s->now_us >= KV_MAX(n->paused_until_us, n->disk_late_until_us) &&
           !disk_no_space(n->node->disk);
}

/* ---- 45: expiry, and the handover of locks ---- */

/* Backups, handoffs and back pressure delay expiry by design. */
static bool may_delay_expiry(const struct group *g)
{
    return group_barrier_holds(g) || group_move_holds(g) || group_pace_waits(g);
}

static bool has_earlier_holder(const struct group *g, const struct sim_overdue *o)
{
    const struct prepared *p;

    for (p = g->apply.locks.first; p != NULL; p = p->next) {
        if (p->part.rev <= o->holders_rev) {
            return true;
        }
    }
    for (p = g->apply.read_claims.first; p != NULL; p = p->next) {
        if (p->part.age <= o->readers_age) {
            return true;
        }
    }
    return false;
}

/* Transactions get a further turn only if readers have come in between. */
static bool may_wait_again(const struct group *g, const struct sim_overdue *o)
{
    return group_txn_wait_has_holders(g) && o->turns < HOLDER_TURNS &&
           (o->turns == 0 || o->readers_age != 0 || g->apply.read_claims.count > 0);
}

/* Returns true if the work `id` has been pending for too many rounds. The count starts
 * again after the transactions and readers that hold keys once the leader has noticed
 * the work. Later ones can do that only for a fixed number of turns. */
static bool rounds_count(struct sim *s, struct sim_overdue *o, const struct group *g,
                         uint64_t id)
{
    if (o->term != g->term || o->id != id) {
        *o = (struct sim_overdue){.term = g->term,
                                  .since_us = s->now_us,
                                  .read_jobs = s->counts.read_jobs,
                                  .id = id,
                                  .leased_gone = g->apply.bindings_cleared,
                                  .round_end = g->last.index};
        s->counts.overdue_behind_apply += group_applied(g) < g->commit;
        return false;
    }
    if (group_applied(g) < o->round_end) {
        return false;
    }
    /* Expiry may need several fetches, each behind those of the clients. */
    if (s->nodes[g->node->config.id].running[DISK_LANE_READ] != NULL &&
        s->counts.read_jobs < o->read_jobs + ROUND_FETCHES) {
        return false;
    }
    o->read_jobs = s->counts.read_jobs;
    o->round_end = g->last.index;
    o->rounds = has_earlier_holder(g, o) ? 0 : o->rounds + 1;
    if (o->rounds == NOTICE_ROUNDS && may_wait_again(g, o)) {
        o->holders_rev = apply_rev(&g->apply, g->last.index);
        o->readers_age = group_read_claim_ages(g, NULL).youngest;
        o->rounds = 0;
        o->turns++;
    }
    return o->rounds == PROGRESS_EXPIRY_ROUNDS;
}

static void overdue_fail(struct sim *s, const struct sim_overdue *o,
                         const struct group *g, const char *what)
{
    judge_fail(&s->judge, JUDGE_OVERDUE,
               "group %u: %s has been overdue for %" PRIu64
               " ms, or %u write latencies and %u turns of transactions; leader %u has "
               "%" PRIu64 " entries to apply",
               g->id, what, (s->now_us - o->since_us) / 1000, o->rounds, o->turns,
               g->node->config.id, g->commit - group_applied(g));
}

static void expiry_check(struct sim *s, uint32_t group)
{
    struct sim_overdue *key = &s->progress.overdue[group];
    struct sim_overdue *reply = &s->progress.handovers[group];
    uint32_t leader = operator_leader(s, group);
    const struct group *g =
        leader == 0 ? NULL : node_group(s->nodes[leader].node, group);
    const struct request *waiting;

    if (g == NULL || !is_healthy(s, leader) || may_delay_expiry(g)) {
        key->term = reply->term = 0;
        return;
    }
    if (key->leased_gone != g->apply.bindings_cleared) {
        key->term = 0;
    }
    if (!g->apply.has_ttls || g->apply.due_ms > group_time_ms(g)) {
        key->term = 0;
    } else if (rounds_count(s, key, g, g->apply.due_ms)) {
        overdue_fail(s, key, g, "a key");
    }
    /* While leased keys are due, their bound is that of the replies too. */
    waiting = g->waiting.bound_keys.head;
    if (waiting == NULL || g->apply.due_ms == BINDING_DUE_MS) {
        reply->term = 0;
    } else if (rounds_count(s, reply, g, waiting->held->at.rev)) {
        overdue_fail(s, reply, g, "the reply to a grant or release");
    }
}

/* ---- 46: elections ---- */

static bool is_blocked(const struct sim *s, uint32_t from, uint32_t to)
{
    return s->cut[from][to] || s->now_us < s->clogged_until_us[from][to] ||
           tcp_is_degraded(s, from, to);
}

/* Returns the node of the core that cannot reach the most others; 0 if all can. */
static uint32_t least_connected(const struct sim *s, const bool *core)
{
    uint32_t worst = 0, most = 0;

    for (uint32_t a = 1; a <= s->swarm.nodes; a++) {
        uint32_t count = 0;

        for (uint32_t b = 1; core[a] && b <= s->swarm.nodes; b++) {
            count += core[b] && a != b && (is_blocked(s, a, b) || is_blocked(s, b, a));
        }
        worst = count > most ? a : worst;
        most = KV_MAX(most, count);
    }
    return worst;
}

/* Finds healthy nodes that can all communicate with each other. */
static void core_find(const struct sim *s, bool *out_core)
{
    const struct sim_strengths *f = &s->swarm.f;
    bool delivers = s->healed || (f->loss_ppm <= ELECTION_LOSS_PPM_MAX &&
                                  f->capacity == 0 && f->stray_ppm == 0);

    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        out_core[id] = delivers && is_healthy(s, id) && disks_is_member(s, id) &&
                       s->now_us >= s->nodes[id].renews_us &&
                       !serving_waits_for(s->nodes[id].node, SERVING_GENERATION) &&
                       !rollback_detect_is_suspected(s->nodes[id].node);
    }
    for (uint32_t id; (id = least_connected(s, out_core)) != 0;) {
        out_core[id] = false;
    }
}

static uint32_t election_ms_max(const struct sim *s)
{
    uint32_t timeout_ms = 0;

    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        const struct node *n = s->nodes[id].node;

        timeout_ms = KV_MAX(timeout_ms, n == NULL ? 0 : n->config.election_timeout_ms);
    }
    return ELECTION_SLACK_MS +
           ELECTION_TRIES * (timeout_ms + s->swarm.f.wan_ms + 2 * s->swarm.f.fsync_ms);
}

/* A leader stops the count, but resets it only by applying an entry of its term. */
static void election_check(struct sim *s, const struct peace *p, uint32_t group)
{
    uint32_t *ms = &s->progress.leaderless_ms[group];

    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        const struct sim_node *n = &s->nodes[id];
        const struct group *g = n->node == NULL ? NULL : node_group(n->node, group);

        if (g != NULL && group_leads(g) && s->now_us >= n->paused_until_us) {
            *ms = group_state_meta(g)->applied.pos.term == g->term ? 0 : *ms;
            return;
        }
    }
    *ms = peace_lives(s, p, group) ? *ms + PROGRESS_STEP_MS : 0;
    s->progress.awaits_leader |= *ms != 0;
    if (*ms > election_ms_max(s)) {
        judge_fail(&s->judge, JUDGE_ELECTS,
                   "group %u: a connected quorum has had no leader for %u ms; an fsync "
                   "takes %u ms",
                   group, *ms, strain_fsync_ms(s) + s->swarm.disk_us_mean / 1000);
    }
}

void progress_event(struct sim *s)
{
    struct sim_progress *progress = &s->progress;
    uint64_t setbacks = s->counts.crashes + s->counts.resets;
    struct peace p;

    if (s->now_us < progress->due_us || s->is_rescued) {
        return;
    }
    progress->due_us = s->now_us + (uint64_t)PROGRESS_STEP_MS * 1000;
    progress->awaits_leader = false;
    if (setbacks != progress->setbacks) {
        progress->setbacks = setbacks;
        memset(progress->leaderless_ms, 0, sizeof progress->leaderless_ms);
    }
    p = (struct peace){0};
    core_find(s, p.core);
    for (uint32_t group = 0; group <= s->last_group; group++) {
        expiry_check(s, group);
        election_check(s, &p, group);
    }
}

bool progress_awaits_leader(const struct sim *s)
{
    return s->progress.awaits_leader;
}

/* ---- 47: the event loop ---- */

static const char *group_culprit(const struct group *g, uint64_t now_ms)
{
    const char *name = group_is_dirty(g) ? "group_wake" : "group_deadline_ms";

#define FEATURE(feature, flush, timer, ...)                                           \
    WHEN(timer, name = group_##feature##_deadline_ms(g) <= now_ms ? "group_" #feature \
                                                                    "_deadline_ms"    \
                                                                  : name;)
    GROUP_FEATURES(FEATURE)
#undef FEATURE
    return name;
}

/* Returns the name of a function that asks for an iteration now. */
static const char *culprit(const struct node *n)
{
    const char *name = "node_deadline_ms";

    for (group_id id = 0; id < n->groups_end; id++) {
        const struct group *g = node_group(n, id);

        if (g != NULL && group_deadline_ms(g) <= n->now_ms) {
            name = group_culprit(g, n->now_ms);
        }
    }
#define SERVICE(service, tick, deadline, ...)                              \
    WHEN(deadline, name = service##_deadline_ms(n) <= n->now_ms ? #service \
                              "_deadline_ms"                               \
                                                                : name;)
    NODE_SERVICES(SERVICE)
#undef SERVICE
    return name;
}

void progress_no_sleep(struct sim *s, uint32_t node)
{
    struct sim_node *n = &s->nodes[node];

    if (n->spin_us != s->now_us) {
        n->spin_us = s->now_us;
        n->spin_allocations = memory_allocations();
        n->spins = 0;
    }
    if (++n->spins == SPIN_TURNS_MAX ||
        memory_allocations() - n->spin_allocations > SPIN_ALLOCATIONS_MAX) {
        judge_fail(&s->judge, JUDGE_SPIN,
                   "node %u has run %u iterations at one instant, and %s() asks for "
                   "another",
                   node, n->spins, culprit(n->node));
    }
}
