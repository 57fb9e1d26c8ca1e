/* server/feature/group_time_rule.c - when a replica's clock follows a log entry or the
 * clock of another replica. */
#include "server/feature/group_time_rule.h"

#include "common/base/check.h"

/* Restates the clock at the later time of a grant by the leader that it follows. Since
 * the last correction, it may have gained on that leader's clock by drift. */
static void drift_deduct(struct clock *c, uint64_t time_ms, uint64_t drift_ms_max,
                         uint64_t now_ms)
{
    uint64_t passed_ms;

    if (time_ms <= c->time_ms) {
        return;
    }
    passed_ms = time_ms - c->time_ms;
    passed_ms += KV_MIN(passed_ms / TIME_RULE_DRIFT_PARTS, drift_ms_max);
    c->time_ms = time_ms;
    c->steady_ms = KV_MIN(c->steady_ms + passed_ms, now_ms);
}

void time_rule_open(struct replica_time *t, struct raft_base last, struct clock saved,
                    uint64_t error_ms, uint64_t now_ms)
{
    *t = (struct replica_time){.clock = {.time_ms = last.time_ms, .steady_ms = now_ms},
                               .term = last.pos.term,
                               .last = last.pos,
                               .grant = last.pos};
    if (saved.time_ms != 0 && clock_at(&saved, now_ms) + error_ms >= last.time_ms) {
        t->clock = saved;
        drift_deduct(&t->clock, last.time_ms, error_ms, now_ms);
    }
}

void time_rule_append(struct replica_time *t, struct raft_pos pos, uint64_t time_ms,
                      bool is_grant, uint64_t now_ms)
{
    uint64_t own_ms = clock_at(&t->clock, now_ms);
    bool is_late = own_ms > time_ms + TIME_RULE_TRANSIT_MS;

    t->last = pos;
    if (is_grant) {
        t->grant = pos;
    }
    /* The entry is old, or its leader's clock has a gap. No TTL depends on which. */
    if (is_late && !is_grant) {
        return;
    }
    /* The grant is old, because a leader's clock never goes back. */
    if (is_late && pos.term == t->term) {
        drift_deduct(&t->clock, time_ms, UINT64_MAX, now_ms);
        return;
    }
    /* The clock does not bear the entry out, so the entry may have any age. */
    if (is_late || time_ms > own_ms + TIME_RULE_TRANSIT_MS) {
        t->clock.origin = 0;
    }
    t->clock.time_ms = time_ms;
    t->clock.steady_ms = now_ms;
    t->term = pos.term;
}

void time_rule_lead(struct replica_time *t)
{
    if (t->clock.origin == 0) {
        t->clock.origin = t->last.term;
    }
}

bool time_rule_is_older(const struct replica_time *t, const struct time_reading *r)
{
    return r->origin != 0 && (t->clock.origin == 0 || r->origin < t->clock.origin);
}

/* True if a log that ends at `last` has all grants of this one. Two logs with entries
 * of one term agree up to the earlier of those entries (§5.3). */
static bool covers_grants(const struct replica_time *t, struct raft_pos last)
{
    return (last.term == t->last.term || last.term == t->grant.term) &&
           last.index >= t->grant.index;
}

void time_rule_read(struct replica_time *t, const struct time_reading *r, bool leads,
                    uint64_t now_ms)
{
    struct clock read = {r->time_ms, now_ms, r->origin};
    bool is_older = time_rule_is_older(t, r);
    bool is_from_own_leader = r->is_from_leader && r->last.term == t->last.term;

    if (!covers_grants(t, r->last)) {
        return;
    }
    /* Also backwards, so that a follower's drift does not add up. */
    if (is_from_own_leader && (is_older || r->origin == t->clock.origin)) {
        t->clock = read;
        t->term = r->last.term;
        return;
    }
    /* The origin decreases, so two clocks cannot keep raising each other. */
    if (is_older && r->time_ms > clock_at(&t->clock, now_ms)) {
        t->clock = read;
        if (!leads) {
            t->term = 0;
        }
    } else if (is_older) {
        t->clock.origin = r->origin;
    }
}
