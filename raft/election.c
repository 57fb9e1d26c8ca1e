/* raft/election.c - who may stand, who has won, and who steps down. */
#include "raft/election.h"

#include "common/base/err.h"
#include "raft/read.h"
#include "raft/replication.h"
#include "raft/state.h"
#include "raft/update.h"

enum {
    UNFIT_HEARTBEATS = 6, /* Between campaigns against an unfit leader, at most. */
};

/* ---- timer ---- */

static uint64_t late_ms(const struct raft *r)
{
    return r->preference.campaigns_late ? r->o.election_timeout_ms : 0;
}

static bool has_unfit_leader(const struct raft *r)
{
    return r->preference.unfit_count > 0 &&
           raft_quorum_lists(r->preference.unfit, r->preference.unfit_count, r->leader);
}

/* Returns a random time up to `max_ms`. An early replica leaves the others a moment to
 * miss the leader too, or they would refuse their pre-votes. */
static uint64_t jitter_ms(struct raft *r, uint64_t max_ms)
{
    switch (r->preference.timer_part) {
    case RAFT_TIMER_EARLY:
        return prng_between(&r->prng, max_ms / 8, max_ms / 4);
    case RAFT_TIMER_LATE:
        return prng_between(&r->prng, max_ms / 2, max_ms);
    case RAFT_TIMER_ANYWHERE:
        break;
    }
    return prng_between(&r->prng, 0, max_ms);
}

void raft_election_timer_reset(struct raft *r)
{
    uint64_t shortest = r->o.election_timeout_ms;

    r->election_at_ms = r->now_ms + late_ms(r) + shortest + jitter_ms(r, shortest - 1);
}

/* While the leader is known dead, waiting a whole timeout would be a waste. */
static void timer_set_soon(struct raft *r, uint64_t from_ms)
{
    r->election_at_ms = from_ms + late_ms(r) +
                        jitter_ms(r, KV_MAX(r->o.heartbeat_ms / 2, 2 * r->trip_ms));
}

void raft_election_timing(struct raft *r, const struct raft_timing *t)
{
    KV_ASSERT(t->election_timeout_ms > r->o.heartbeat_ms && t->window_scale >= 1);
    if (t->election_timeout_ms < r->o.election_timeout_ms) {
        uint64_t at_ms = r->now_ms + t->election_timeout_ms;

        r->check_quorum_at_ms = KV_MIN(r->check_quorum_at_ms, at_ms);
        r->election_at_ms =
            KV_MIN(r->election_at_ms,
                   at_ms + late_ms(r) + prng_below(&r->prng, t->election_timeout_ms));
    }
    r->o.election_timeout_ms = t->election_timeout_ms;
    r->trip_ms = t->trip_ms;
    r->commit_ms = t->commit_ms;
    r->window_scale = t->window_scale;
}

/* The election timeout may have grown with the round trip to that very leader. */
static void timer_limit_for_unfit(struct raft *r)
{
    uint64_t span_ms = (uint64_t)UNFIT_HEARTBEATS * r->o.heartbeat_ms;
    uint64_t from_ms = r->now_ms + (r->preference.campaigns_late ? span_ms : 0);

    if (r->election_at_ms > from_ms + span_ms) {
        r->election_at_ms = from_ms + prng_between(&r->prng, span_ms / 4, span_ms);
    }
}

void raft_election_prefer(struct raft *r, const struct raft_preference *preference)
{
    bool has_new_part = preference->timer_part != r->preference.timer_part;

    KV_ASSERT(preference->unfit_count <= RAFT_REPLICAS_MAX);
    /* After a restart, the timer is set before the first preference arrives. */
    if (preference->campaigns_late && !r->preference.campaigns_late &&
        r->role == RAFT_FOLLOWER) {
        r->election_at_ms += r->o.election_timeout_ms;
    }
    r->preference = *preference;
    /* The same for the first election. Later, each heartbeat sets the timer anew. */
    if (has_new_part && r->role == RAFT_FOLLOWER && r->heard_ms == 0) {
        uint64_t at_ms = r->election_at_ms;

        raft_election_timer_reset(r);
        if (preference->timer_part != RAFT_TIMER_LATE) {
            r->election_at_ms = KV_MIN(r->election_at_ms, at_ms);
        }
    }
    if (r->role == RAFT_FOLLOWER && has_unfit_leader(r)) {
        timer_limit_for_unfit(r);
    }
}

/* ---- votes ---- */

static uint64_t tally_of(const void *ctx, raft_id id)
{
    const struct raft_tally *tally = ctx;

    return raft_quorum_lists(tally->granted, tally->count, id);
}

/* A majority of each half said yes. */
static bool tally_wins(const struct raft *r, const struct raft_tally *tally)
{
    return raft_quorum_majority(&r->configs.now, tally_of, tally) == 1;
}

static void tally_start(const struct raft *r, struct raft_tally *tally)
{
    tally->count = 1;
    tally->granted[0] = r->o.id;
}

/* Counts each voter of this configuration once. */
static void tally_add(const struct raft *r, struct raft_tally *tally, raft_id voter)
{
    if (!raft_quorum_votes(&r->configs.now, voter) ||
        raft_quorum_lists(tally->granted, tally->count, voter)) {
        return;
    }
    KV_ASSERT(tally->count < KV_ARRAY_COUNT(tally->granted));
    tally->granted[tally->count++] = voter;
}

static void ask(struct raft *r, enum raft_msg_type type, raft_id id)
{
    struct raft_msg *m = raft_update_message(r, type, id);

    if (m == NULL) {
        return; /* Asked again after the next timeout. */
    }
    m->last = r->log.last;
    m->hash = raft_rollback_voters_hash(r);
    m->hint = r->hint;
    if (type == RAFT_MSG_PRE_VOTE) {
        m->term = r->term + 1;
    } else {
        m->transfer = r->campaign_transfer;
    }
}

/* Asks every other voter of both halves. */
static void ask_voters(struct raft *r, enum raft_msg_type type)
{
    const struct raft_config *c = &r->configs.now;

    for (uint32_t i = 0; i < c->voters_count + c->voters_old_count; i++) {
        bool old = i >= c->voters_count;
        raft_id id = old ? c->voters_old[i - c->voters_count] : c->voters[i];

        if (id != r->o.id &&
            !(old && raft_quorum_lists(c->voters, c->voters_count, id))) {
            ask(r, type, id);
        }
    }
}

void raft_election_ask(struct raft *r)
{
    ask_voters(r, RAFT_MSG_PRE_VOTE);
    /* Who has asked us takes us for a voter, and may wait to hear of our log. */
    for (uint32_t i = 0; i < r->rollback.logs_seen_count; i++) {
        if (!raft_quorum_votes(&r->configs.now, r->rollback.logs_seen[i])) {
            ask(r, RAFT_MSG_PRE_VOTE, r->rollback.logs_seen[i]);
        }
    }
}

void raft_election_announce(struct raft *r, raft_id old_leader)
{
    if (r->role == RAFT_CANDIDATE && r->campaign_transfer && !r->votes_asked) {
        ask(r, RAFT_MSG_PRE_VOTE, old_leader);
    }
}

void raft_election_vote(struct raft *r, raft_id candidate)
{
    KV_ASSERT(r->vote == 0 || r->vote == candidate); /* Once per term (§5.2). */
    KV_ASSERT(!r->impaired);
    if (r->vote == 0) {
        r->vote = candidate;
        r->hard_dirty = true;
    }
}

bool raft_election_up_to_date(const struct raft *r, struct raft_pos last)
{
    /* §5.4.1: the later term wins; only equal terms are compared by length. */
    if (last.term != r->log.last.term) {
        return last.term > r->log.last.term;
    }
    return last.index >= r->log.last.index;
}

bool raft_election_leased(const struct raft *r)
{
    if (raft_leads(r)) {
        return true; /* Check-quorum ends that. */
    }
    return r->leader != 0 && !r->hint && !has_unfit_leader(r) &&
           r->now_ms - r->heard_ms < r->o.election_timeout_ms;
}

bool raft_election_awaits_floor(const struct raft *r)
{
    return r->floor.last.index > 0 && !raft_pos_is_newer(r->log.last, r->floor.last);
}

bool raft_election_must_lead(const struct raft *r)
{
    return r->floor.must_lead && r->commit <= r->floor.last.index &&
           r->configs.now.voters_count > 0;
}

bool raft_election_may_campaign(const struct raft *r)
{
    const struct raft_configs *c = &r->configs;
    /* diss. §4.2.2: while the configuration that leaves us out is not known to be
     * committed, our log may be needed to commit it; our own vote does not count. */
    bool votes = raft_quorum_votes(&c->now, r->o.id) ||
                 (c->now_index > r->commit && raft_quorum_votes(&c->before, r->o.id));

    if (raft_pos_is_newer(r->floor.last, r->log.last)) {
        return false;
    }
    votes = votes || raft_election_must_lead(r);
    return votes && !raft_impaired(r) && !r->rollback.on && !raft_installing(r);
}

/* ---- roles ---- */

/* What belongs to one term ends with it. */
static void enter_term(struct raft *r, raft_term term, raft_id vote)
{
    KV_ASSERT(term > r->term);
    r->term = term;
    r->vote = vote;
    r->hard_dirty = true;
    r->proven = r->commit;
    r->round_seen = 0;
    r->rival_wait_ms = 0;
    r->owed = (struct raft_owed){0};
}

void raft_election_follow(struct raft *r, raft_term term, raft_id leader)
{
    KV_ASSERT(term >= r->term);
    KV_ASSERT(leader != r->o.id);
    if (raft_leads(r)) {
        raft_read_fail_all(r);
        raft_replication_stop(r);
    }
    if (term > r->term) {
        enter_term(r, term, 0);
    }
    if (r->role != RAFT_FOLLOWER) {
        r->role = RAFT_FOLLOWER;
        r->votes.count = 0;
        raft_election_timer_reset(r);
    }
    r->leader = leader;
}

void raft_election_campaign(struct raft *r, bool transfer)
{
    KV_ASSERT(raft_election_may_campaign(r));
    KV_ASSERT(!raft_leads(r));
    enter_term(r, r->term + 1, r->o.id);
    r->role = RAFT_CANDIDATE;
    r->leader = 0;
    r->votes_asked = false;
    r->campaign_ms = r->now_ms;
    r->campaign_transfer = transfer;
    tally_start(r, &r->votes);
    raft_election_timer_reset(r);
}

/* diss. §9.6: would others vote for us? Nothing changes before they said so. */
static void pre_campaign(struct raft *r)
{
    r->role = RAFT_PRE_CANDIDATE;
    r->leader = 0;
    r->pull.source = 0;
    tally_start(r, &r->pre_votes);
    raft_election_timer_reset(r);
    if (r->hint) {
        timer_set_soon(r, r->now_ms + r->o.heartbeat_ms + r->trip_ms);
    }
    if (tally_wins(r, &r->pre_votes)) {
        raft_election_campaign(r, false);
        return;
    }
    ask_voters(r, RAFT_MSG_PRE_VOTE);
}

static void lead(struct raft *r)
{
    KV_ASSERT(r->role == RAFT_CANDIDATE);
    KV_ASSERT(r->term_durable == r->term && r->vote_durable == r->o.id);
    /* Jobs end in order, so everything older than our vote is on disk too. */
    KV_ASSERT(r->log.last_durable == r->log.last.index);
    r->role = RAFT_LEADER;
    r->leader = r->o.id;
    r->hint = false;
    r->votes.count = 0;
    r->incoming.state = RAFT_INCOMING_NONE; /* Half a snapshot is of no use any more. */
    raft_replication_start(r);
}

/* ---- events ---- */

void raft_election_tick(struct raft *r)
{
    KV_ASSERT(!raft_leads(r));
    if (r->now_ms < r->election_at_ms) {
        return;
    }
    if (r->role == RAFT_CANDIDATE && !r->votes_asked) {
        raft_election_timer_reset(r); /* Another term would begin at the disk again. */
        return;
    }
    if (raft_election_may_campaign(r) && raft_hard_is_durable(r) && !r->pull.is_due) {
        pre_campaign(r);
        return;
    }
    /* A replica that cannot campaign yet only forgets the silent leader. */
    raft_election_follow(r, r->term, 0);
    if (raft_election_awaits_floor(r) && !r->impaired) {
        raft_election_ask(r); /* A suspected rollback waits for a report of this log. */
    }
    raft_election_timer_reset(r);
}

void raft_election_heard(struct raft *r)
{
    KV_ASSERT(r->role == RAFT_FOLLOWER && r->leader != 0);
    r->heard_ms = r->now_ms;
    r->hint = false;
    if (has_unfit_leader(r)) {
        timer_limit_for_unfit(r);
    } else {
        raft_election_timer_reset(r);
    }
}

void raft_election_pre_vote_granted(struct raft *r, raft_id voter)
{
    KV_ASSERT(r->role == RAFT_PRE_CANDIDATE);
    tally_add(r, &r->pre_votes, voter);
    if (tally_wins(r, &r->pre_votes)) {
        raft_election_campaign(r, false);
    }
}

/* A late vote is as good as any: a pre-vote changes neither term, vote nor log. */
void raft_election_vote_granted(struct raft *r, raft_id voter)
{
    if (r->votes.count == 0) {
        return;
    }
    tally_add(r, &r->votes, voter);
    if (tally_wins(r, &r->votes)) {
        r->role = RAFT_CANDIDATE; /* raft_election_settle() makes it the leader. */
    }
}

/* The other votes may take as long to become durable as our own just did. Rival
 * candidates could otherwise form the majority that abandons the election. A single
 * very slow write may have been a hang, so it counts in full only if the previous
 * campaign confirms it. */
static void timer_allow_for_disks(struct raft *r)
{
    uint64_t limit_ms =
        KV_MAX(20 * (uint64_t)r->o.election_timeout_ms, r->votes_wait_ms);
    uint64_t wait_ms;

    r->votes_wait_ms = 3 * (r->now_ms - r->campaign_ms);
    wait_ms = KV_MIN(r->votes_wait_ms, limit_ms);
    if (r->now_ms + wait_ms > r->election_at_ms) {
        /* §5.2: with equal waits, rivals would repeat a split vote forever. */
        r->election_at_ms =
            r->now_ms + prng_between(&r->prng, wait_ms, wait_ms + wait_ms / 3);
        r->rival_wait_ms = wait_ms;
    }
}

void raft_election_settle(struct raft *r)
{
    if (r->role != RAFT_CANDIDATE || r->term_durable != r->term ||
        r->vote_durable != r->o.id) {
        return;
    }
    if (!r->votes_asked) {
        /* Asked only now: else a crash could bring us back into this term with a
         * shorter log, while votes for the longer one are still on their way. */
        r->votes_asked = true;
        ask_voters(r, RAFT_MSG_VOTE);
        timer_allow_for_disks(r);
    }
    if (tally_wins(r, &r->votes)) {
        lead(r);
    }
}

/* After a hint, all followers campaign within half a heartbeat, so pre-votes often
 * cross. If both sides granted and then voted for themselves, the group would wait for
 * an election timeout. A follower therefore waits for the rival, and of two
 * pre-candidates the one with the higher id withdraws. Only once per hint, because the
 * rival may be unable to receive replies. */
void raft_election_yield(struct raft *r, raft_id rival)
{
    /* On slow disks, the rival asks for votes long after its pre-vote. */
    if (r->votes.count > 0 && r->rival_wait_ms > 0) {
        r->election_at_ms = KV_MAX(r->election_at_ms, r->now_ms + r->rival_wait_ms);
        r->rival_wait_ms = 0;
    }
    if (!r->hint || r->has_yielded || r->votes.count > 0 ||
        (r->role == RAFT_PRE_CANDIDATE && r->o.id < rival)) {
        return;
    }
    r->has_yielded = true;
    raft_election_follow(r, r->term, r->leader);
    timer_set_soon(r, r->now_ms + r->o.heartbeat_ms + r->trip_ms);
}

void raft_election_peer_down(struct raft *r, raft_id peer)
{
    if (raft_leads(r)) {
        struct raft_progress *p = raft_replication_find(r, peer);

        /* What was in flight to that process is lost. */
        if (p != NULL && p->state == RAFT_PROGRESS_REPLICATE) {
            raft_progress_probe(p, p->match + 1);
        }
        return;
    }
    if (r->role == RAFT_FOLLOWER && peer != 0 && r->leader == peer) {
        uint64_t at_ms = r->election_at_ms;

        r->hint = true;
        r->has_yielded = false;
        timer_set_soon(r, r->now_ms);
        r->election_at_ms = KV_MIN(r->election_at_ms, at_ms);
    }
}

static void step_back(struct raft *r)
{
    raft_election_follow(r, r->term, raft_leads(r) ? 0 : r->leader);
}

void raft_election_state_lost(struct raft *r, raft_index least)
{
    r->state_lost = true;
    r->state_least = least;
    step_back(r);
}

void raft_election_rollback_suspected(struct raft *r)
{
    raft_rollback_begin(r);
    r->owed.votes_count = 0;
    step_back(r);
}

void raft_election_floor(struct raft *r, struct raft_floor floor, bool was_compared)
{
    r->floor = floor;
    r->rollback.on = r->rollback.on && !was_compared;
    step_back(r);
}

int raft_election_impaired(struct raft *r, const struct raft_impaired *how)
{
    struct raft_configs known = r->configs;

    if (how->is_impaired) {
        r->impaired = true;
        r->owed.votes_count = 0;
        step_back(r);
        return 0;
    }
    if (r->impaired) {
        int rc = raft_log_repair(&r->log);

        if (rc == 0) {
            /* What was damaged may lie between the configurations that we know. */
            raft_config_init(r, how->config, how->config_index);
            rc = raft_config_scan(r, how->applied, &known, false);
            r->config_changed = rc == 0 && r->configs.now_index != known.now_index;
        }
        if (rc != 0) {
            r->configs = known;
            return rc;
        }
        r->impaired = false;
    }
    return 0;
}
