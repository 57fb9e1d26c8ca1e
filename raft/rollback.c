/* raft/rollback.c - recovery of a replica whose disk may have been rolled back. */
#include "raft/rollback.h"

#include "common/base/hash.h"
#include "raft/election.h"
#include "raft/quorum.h"
#include "raft/reply.h"
#include "raft/state.h"

enum {
    ROLLBACK_REPORTERS_MAX = 11, /* is_sum_of() takes 3 to this power of steps. */
};

void raft_rollback_begin(struct raft *r)
{
    r->rollback = (struct raft_rollback){.on = true};
}

static void id_add(raft_id *ids, uint32_t *count, raft_id id)
{
    if (!raft_quorum_lists(ids, *count, id) && *count < RAFT_REPLICAS_MAX) {
        ids[(*count)++] = id;
    }
}

void raft_rollback_on_term(struct raft *r, raft_id from)
{
    if (r->rollback.on) {
        id_add(r->rollback.terms_seen, &r->rollback.terms_seen_count, from);
    }
}

void raft_rollback_on_vote_request(struct raft *r, const struct raft_msg *m)
{
    struct raft_rollback *d = &r->rollback;
    /* A pre-vote request carries the sender's term plus one. */
    raft_term term = m->type == RAFT_MSG_PRE_VOTE ? m->term - 1 : m->term;

    if (!d->on) {
        /* The newest log may be that of a learner that still waits for our report. */
        if (raft_election_awaits_floor(r)) {
            id_add(d->logs_seen, &d->logs_seen_count, m->from);
        }
        return;
    }
    if (term > r->term) {
        raft_election_follow(r, term, 0);
    }
    if (!raft_quorum_lists(d->logs_seen, d->logs_seen_count, m->from) &&
        !raft_quorum_votes(&r->configs.now, m->from)) {
        d->terms_known = false; /* A forgotten voter may have our vote in this term. */
    }
    raft_rollback_on_term(r, m->from);
    id_add(d->logs_seen, &d->logs_seen_count, m->from);
    if (raft_pos_is_newer(m->last, d->newest)) {
        d->newest = m->last;
        d->newest_voters = m->hash;
    }
}

void raft_rollback_on_append(struct raft *r, const struct raft_msg *m)
{
    struct raft_rollback *d = &r->rollback;

    /* A usable goal stays fixed: under load, a slow disk would never reach the latest
     * commit index. This is as safe as a delay of the later messages. */
    if (d->on && (!d->terms_known || d->commit_term != m->term ||
                  raft_rollback_needs_commit(r))) {
        if (d->commit_term == m->term) {
            d->commit = KV_MAX(d->commit, m->commit);
        } else {
            d->commit = m->commit;
        }
        d->commit_term = m->term;
    }
}

static raft_id voter_at(const struct raft_config *c, uint32_t i)
{
    return i < c->voters_count ? c->voters[i] : c->voters_old[i - c->voters_count];
}

uint64_t raft_rollback_voters_hash(const struct raft *r)
{
    const struct raft_config *c = &r->configs.now;
    uint64_t sum = 0;

    for (uint32_t i = 0; i < c->voters_count + c->voters_old_count; i++) {
        sum += kv_hash64_seed("", 0, voter_at(c, i));
    }
    return sum;
}

/* Returns true if the voters are known and `ids` lists all of them except this one. */
static bool all_in(const struct raft *r, const raft_id *ids, uint32_t count)
{
    const struct raft_config *c = &r->configs.now;

    for (uint32_t i = 0; i < c->voters_count + c->voters_old_count; i++) {
        if (voter_at(c, i) != r->o.id &&
            !raft_quorum_lists(ids, count, voter_at(c, i))) {
            return false;
        }
    }
    return c->voters_count > 0;
}

/* Returns true if the leader's reported commit index is an entry of its own term. Only
 * then does it cover everything that earlier leaders committed (§5.4.2). */
static bool commit_is_current(const struct raft *r)
{
    const struct raft_rollback *d = &r->rollback;
    struct raft_meta last;

    return d->commit_term == r->term && d->commit > 0 &&
           raft_log_meta(&r->log, d->commit, &last) == 0 && last.pos.term == r->term;
}

/* Returns true if the log holds everything that the leader has committed. */
static bool has_caught_up(const struct raft *r)
{
    return r->leader != 0 && raft_reply_match(r) >= r->rollback.commit &&
           !r->impaired && commit_is_current(r);
}

bool raft_rollback_needs_commit(const struct raft *r)
{
    return r->rollback.on && r->rollback.commit <= r->log.last.index &&
           !commit_is_current(r);
}

/* Returns true if the log is durable and no voter has a newer one. */
static bool has_newest(const struct raft *r)
{
    const struct raft_rollback *d = &r->rollback;

    return all_in(r, d->logs_seen, d->logs_seen_count) &&
           !raft_pos_is_newer(d->newest, r->log.last) &&
           r->log.last_durable == r->log.last.index && !r->impaired;
}

void raft_rollback_settle(struct raft *r)
{
    struct raft_rollback *d = &r->rollback;

    if (!d->on) {
        return;
    }
    if (!all_in(r, d->terms_seen, d->terms_seen_count)) {
        d->terms_known = false;
    } else if (!d->terms_known) {
        d->terms_known = true;
        /* A forgotten vote may belong to this very term. */
        if (r->vote == 0 && r->term > 0) {
            r->vote = r->o.id;
            r->hard_dirty = true;
        }
    }
    /* Leave the rollback state only once term, vote and log are durable. */
    if (d->terms_known && raft_hard_is_durable(r) &&
        (has_caught_up(r) || has_newest(r))) {
        d->on = false;
        return;
    }
    /* Pre-votes also report our log to other replicas that suspect a rollback. */
    if (r->now_ms >= d->poll_ms && (!d->terms_known || r->leader == 0)) {
        d->poll_ms = r->now_ms + r->o.heartbeat_ms;
        raft_election_ask(r);
    }
}

bool raft_rollback_is_silent(const struct raft *r)
{
    const struct raft_rollback *d = &r->rollback;

    /* The current event may have changed the set of voters. */
    return d->on && !(d->terms_known && all_in(r, d->terms_seen, d->terms_seen_count));
}

/* Returns true if `sum` has each of the hashes at most twice, and nothing else. A voter
 * counts twice if it is in both halves of a joint configuration. */
static bool is_sum_of(uint64_t sum, const uint64_t *hashes, uint32_t count)
{
    uint8_t times[ROLLBACK_REPORTERS_MAX] = {0};

    while (sum != 0) {
        uint32_t i = 0;

        for (; i < count && times[i] == 2; i++) {
            times[i] = 0;
            sum += 2 * hashes[i];
        }
        if (i == count) {
            return false;
        }
        times[i]++;
        sum -= hashes[i];
    }
    return true;
}

/* Returns true if a log newer than ours may have a voter that has not reported. */
static bool misses_a_voter(const struct raft *r)
{
    const struct raft_rollback *d = &r->rollback;
    uint64_t hashes[ROLLBACK_REPORTERS_MAX] = {kv_hash64_seed("", 0, r->o.id)};
    uint32_t count = 1;

    if (!raft_pos_is_newer(d->newest, r->log.last) ||
        d->newest_voters == raft_rollback_voters_hash(r)) {
        return false;
    }
    for (; count <= d->logs_seen_count && count < ROLLBACK_REPORTERS_MAX; count++) {
        hashes[count] = kv_hash64_seed("", 0, d->logs_seen[count - 1]);
    }
    return !is_sum_of(d->newest_voters, hashes, count);
}

bool raft_rollback_may_vote(const struct raft *r, struct raft_pos last)
{
    const struct raft_rollback *d = &r->rollback;

    return !d->on || (d->terms_known && all_in(r, d->logs_seen, d->logs_seen_count) &&
                      !raft_pos_is_newer(d->newest, last) && !misses_a_voter(r));
}
