/* server/feature/group_time.c - group time, the timestamp that the next entry would
 * carry.
 *
 * README.md describes how it continues across leader changes and reboots. An empty log
 * starts at the latest time of this node's groups, and a cluster's first group at the
 * wall clock, so that a client's stamp is valid in every group. */
#include "server/feature/group_time.h"

#include "common/base/duration.h"
#include "server/cluster/desired_config.h"
#include "server/peer/peers.h"
#include "server/times.h"

GROUP_FEATURE_STATE(time);

static uint64_t now_ms(const struct group *g)
{
    return KV_MAX(g->now_ms, g->node->now_ms);
}

uint64_t group_time_ms(const struct group *g)
{
    uint64_t time_ms = clock_at(&g->time_state->own.clock, now_ms(g));

    return time_ms != 0 ? time_ms : times_latest_ms(g->node);
}

const struct clock *group_clock(const struct group *g, raft_term *out_term)
{
    *out_term = g->time_state->own.term;
    return &g->time_state->own.clock;
}

/* ---- the log ---- */

static void wait_begin(struct group *g)
{
    g->time_state->wait_until_ms = now_ms(g) + GROUP_TIME_WAIT_MS;
    g->time_state->answered_count = 0;
}

void group_time_open(struct group *g)
{
    struct replica_time *own = &g->time_state->own;
    struct raft_base last = raft_last(g->raft);
    struct clock saved = times_saved(g->node, g->id, last.pos.term);

    time_rule_open(own, last, saved, TIMES_DRIFT_MS_MAX, g->now_ms);
    /* An empty log is of a new group, or of a learner, which reads its leader's clock
     * before it can be elected. */
    if (own->clock.origin == 0 && last.pos.index != 0) {
        wait_begin(g);
    }
}

/* The bodies of transactions, Redis commands and moves are not searched for TTLs. */
static bool is_grant(const struct command *c)
{
    enum command_keys keys = command_traits(c->kind)->keys;

    return c->idem.key.len > 0 ||
           (command_is(c->kind, COMMAND_TTL) && c->ttl_ms != 0) ||
           keys == COMMAND_KEYS_TXN || keys == COMMAND_KEYS_WIDE ||
           keys == COMMAND_KEYS_RUN || c->part.len > 0 || c->step.len > 0;
}

static void end_note(struct group *g, struct raft_pos pos, uint64_t time_ms,
                     bool grants)
{
    struct replica_time *own = &g->time_state->own;
    bool had_origin = own->clock.origin != 0;

    if (own->last.index == 0) {
        peers_time_ask(g->node); /* No reading counts for an empty log. */
    }
    time_rule_append(own, pos, time_ms, grants, g->now_ms);
    if (had_origin && own->clock.origin == 0) {
        wait_begin(g);
        peers_time_ask(g->node);
    }
}

void group_time_appended(struct group *g, const struct raft_entry *e,
                         const struct command *c)
{
    end_note(g, e->pos, e->time_ms,
             c != NULL ? is_grant(c) : e->type == RAFT_ENTRY_COMMAND);
}

void group_time_learn(struct group *g)
{
    struct replica_time *own = &g->time_state->own;
    struct raft_base last = raft_last(g->raft);

    if (last.pos.index != own->last.index || last.pos.term != own->last.term) {
        /* A snapshot has replaced the log. */
        end_note(g, last.pos, last.time_ms, true);
    }
    if (g->role == RAFT_LEADER) {
        time_rule_lead(own);
    }
}

/* ---- the other replicas ---- */

bool group_time_read(const struct group *g, struct time_reading *out)
{
    const struct replica_time *own = &g->time_state->own;

    if (g->halted != 0 || own->clock.time_ms == 0) {
        return false;
    }
    *out = (struct time_reading){.time_ms = clock_at(&own->clock, now_ms(g)),
                                 .origin = own->clock.origin,
                                 .last = own->last,
                                 .is_from_leader = g->role == RAFT_LEADER};
    return true;
}

/* True until some reading has shown that no time is missing from before this term. */
static bool is_waiting(const struct group *g)
{
    const struct group_time *t = g->time_state;

    return now_ms(g) < t->wait_until_ms &&
           (t->own.clock.origin == 0 || t->own.clock.origin == g->term);
}

void group_time_on_reading(struct group *g, raft_id from, const struct time_reading *r)
{
    struct group_time *t = g->time_state;
    raft_term origin = t->own.clock.origin;
    bool was_waiting = is_waiting(g);

    time_rule_read(&t->own, r, g->role == RAFT_LEADER, now_ms(g));
    if (t->own.clock.origin != origin) {
        t->wait_until_ms = 0;
    } else if (was_waiting && time_rule_is_older(&t->own, r)) {
        peers_time_ask(g->node); /* One of the two logs must first catch up. */
    } else if (was_waiting && t->answered_count < RAFT_REPLICAS_MAX &&
               !members_list_has(t->answered, t->answered_count, from)) {
        t->answered[t->answered_count++] = from;
    }
    if (was_waiting || t->own.clock.origin != origin) {
        group_wake(g);
    }
}

/* The first grant would rule out every later time, so it waits for the other voters. */
bool group_time_holds(const struct group *g)
{
    const struct group_time *t = g->time_state;
    const struct raft_config *config;

    if (!is_waiting(g) || !group_is_leader(g) ||
        (group_has_applied_term(g) && !g->apply.has_ttls)) {
        return false;
    }
    config = group_config(g);
    for (uint32_t i = 0; i < config->voters_count; i++) {
        raft_id voter = config->voters[i];

        if (!members_list_has(t->answered, t->answered_count, voter) &&
            peers_may_tell_time(g->node, node_of_replica(g->node, g->id, voter))) {
            return true;
        }
    }
    return false;
}

bool group_time_holds_command(const struct group *g, const struct command *c)
{
    return is_grant(c) && group_time_holds(g);
}

uint64_t group_time_deadline_ms(const struct group *g)
{
    uint64_t until_ms = g->time_state->wait_until_ms;

    return until_ms != 0 && group_leads(g) ? until_ms : UINT64_MAX;
}

/* ---- wall clock times ---- */

/* Returns the wall clock minus the monotonic clock. Microseconds keep the result from
 * alternating between two values. */
static int64_t wall_lead_ms(struct env *env)
{
    uint64_t wall_us, steady_us;

    if (env->ops->wall_us == NULL) {
        return (int64_t)env->ops->wall_ms(env) - (int64_t)env->ops->now_ms(env);
    }
    wall_us = env->ops->wall_us(env);
    steady_us = env->ops->now_us(env);
    return ((int64_t)wall_us - (int64_t)steady_us) / US_PER_MS;
}

uint64_t group_time_wall_ms(const struct group *g, uint64_t time_ms)
{
    int64_t wall_ms = (int64_t)time_ms + g->time_state->wall.ms;

    return time_ms != 0 && wall_ms > 0 ? (uint64_t)wall_ms : 0;
}

/* Group time stands still while all machines are down, and falls behind for good. The
 * clock gives an entry's age only if no time is missing since the entry's term. Older
 * entries, which a start replays, keep the offset of the entries before them. */
void group_time_applying(struct group *g, const struct raft_entry *e)
{
    struct group_time *t = g->time_state;
    const struct clock *clock = &t->own.clock;

    if (clock->origin != 0 && clock->origin <= e->pos.term && clock->time_ms != 0 &&
        t->wall_measured_ms != now_ms(g)) {
        struct wall_offset measured = {.ms = wall_lead_ms(g->node->env) +
                                             (int64_t)clock->steady_ms -
                                             (int64_t)clock->time_ms,
                                       .term = e->pos.term,
                                       .steady_ms = now_ms(g)};

        t->wall_measured_ms = now_ms(g);
        if (wall_offset_is_better(measured, t->wall)) {
            t->wall = measured;
        }
    }
    g->history.time_ms = group_time_wall_ms(g, e->time_ms);
}

void group_time_wall_resume(struct group *g, uint64_t wall_ms)
{
    g->time_state->wall.ms =
        (int64_t)wall_ms - (int64_t)group_state_meta(g)->applied.time_ms;
}

/* ---- catching up with other groups ---- */

bool group_time_keeps_idem(const struct group *g)
{
    return g->apply.idem_until_ms != 0 && g->apply.idem_until_ms >= group_time_ms(g);
}

/* An idle group without TTLs writes no entries, so after a restart its time may come
 * from an entry that is weeks old. Once per term, its leader therefore advances to the
 * latest time of the node's other groups. The group has no TTLs, so no key can expire
 * early.
 *
 * The jump waits until all idempotency keys have expired. They may have been stored
 * while this group's time lagged, and if the jump expired one early, a restarted
 * program would apply its write again. Sessions are not affected: their retries carry
 * the original stamp, and are rejected once the receipt may have been deleted. */
void group_time_flush(struct group *g)
{
    struct group_time *t = g->time_state;
    struct clock *clock = &t->own.clock;
    uint64_t latest_ms;

    if (g->now_ms >= t->wait_until_ms) {
        t->wait_until_ms = 0;
    }
    if (g->apply.has_ttls) {
        times_check(g->node, g->id, t->own.term, clock);
    }
    if (t->caught_up_term == g->term || !group_leads(g) ||
        group_applied(g) < g->last.index || !g->apply.is_idem_known ||
        group_time_keeps_idem(g)) {
        return;
    }
    t->caught_up_term = g->term;
    latest_ms = times_latest_ms(g->node);
    if (!g->apply.has_ttls && latest_ms > clock_at(clock, g->now_ms)) {
        clock->time_ms = latest_ms;
        clock->steady_ms = g->now_ms;
    }
}
