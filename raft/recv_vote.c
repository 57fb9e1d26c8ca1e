/* raft/recv_vote.c - pre-votes and votes, asked and answered. */
#include "raft/election.h"
#include "raft/recv.h"
#include "raft/quorum.h"
#include "raft/reply.h"
#include "raft/state.h"
#include "raft/transfer.h"
#include "raft/update.h"

enum {
    ABSTAIN_TIMEOUTS = 20, /* Election timeouts without a leader. */
};

static bool abstains(const struct raft *r)
{
    return r->floor.was_discarded && raft_pos_is_newer(r->floor.last, r->log.last) &&
           r->now_ms - KV_MAX(r->heard_ms, r->fresh.begin_ms) <
               (uint64_t)ABSTAIN_TIMEOUTS * r->o.election_timeout_ms;
}

/* Would, or do, we vote for the sender in m->term? It is not older than ours. */
static bool would_grant(const struct raft *r, const struct raft_msg *m)
{
    bool free_vote;

    KV_ASSERT(m->term >= r->term);
    /* §5.2: one vote per term; a new term brings a new one. */
    free_vote =
        m->term > r->term || r->vote == m->from || (r->vote == 0 && r->leader == 0);
    if (raft_pos_is_newer(r->floor.last, m->last) || abstains(r)) {
        return false;
    }
    return free_vote && !r->impaired && raft_rollback_may_vote(r, m->last) &&
           raft_election_up_to_date(r, m->last);
}

int raft_recv_pre_vote(struct raft *r, const struct raft_msg *m)
{
    bool granted;
    struct raft_msg *reply;

    raft_rollback_on_vote_request(r, m);
    raft_transfer_extend(r, m);
    /* Our term and vote do not change, whatever we answer. */
    granted = m->term >= r->term && raft_hard_is_durable(r) &&
              !raft_election_leased(r) && would_grant(r, m);
    if (r->impaired || (!granted && r->term_durable != r->term)) {
        return 0;
    }
    if (granted) {
        raft_election_yield(r, m->from);
    }
    reply = raft_update_message(r, RAFT_MSG_PRE_VOTE_REPLY, m->from);
    if (reply != NULL) {
        reply->granted = granted;
        reply->rejected = raft_pull_offers(r, m->last);
        /* A yes names the term asked for, a no our own. */
        reply->term = granted ? m->term : r->term;
    }
    /* We vote only in the candidate's newer log. Restored replicas need a report of our
     * log before they vote for that one (rollback.h). */
    if (granted && !r->rollback.on && !raft_quorum_votes(&r->configs.now, r->o.id) &&
        (m->last.index != r->log.last.index || m->last.term != r->log.last.term)) {
        raft_election_ask(r);
    }
    return 0;
}

int raft_recv_pre_vote_reply(struct raft *r, const struct raft_msg *m)
{
    if (m->granted) {
        if (r->role == RAFT_PRE_CANDIDATE && m->term == r->term + 1) {
            raft_election_pre_vote_granted(r, m->from);
        }
        return 0;
    }
    if (m->term > r->term) {
        raft_election_follow(r, m->term, 0);
    }
    raft_rollback_on_term(r, m->from);
    if (m->rejected && m->term > 0) {
        raft_pull_on_offer(r, m->from);
    }
    return 0;
}

int raft_recv_vote(struct raft *r, const struct raft_msg *m)
{
    bool granted;

    if (m->term < r->term) {
        raft_reply_stale(r, m);
        return 0;
    }
    /* diss. §4.2.3: while a leader is heard, no other one is needed, and not even the
     * term of the message is taken over. A transfer is the leader's own wish. */
    if (m->term > r->term && !m->transfer && raft_election_leased(r)) {
        return 0;
    }
    raft_rollback_on_vote_request(r, m);
    granted = would_grant(r, m);
    if (m->term > r->term) {
        raft_election_follow(r, m->term, 0);
    }
    if (granted) {
        raft_election_vote(r, m->from);
        raft_election_timer_reset(r);
    }
    raft_reply_owe_vote(r, m->from, granted);
    return 0;
}

int raft_recv_vote_reply(struct raft *r, const struct raft_msg *m)
{
    if (m->term > r->term) {
        raft_election_follow(r, m->term, 0);
        return 0;
    }
    /* Answers of an older term are void. */
    if (m->term == r->term && m->granted) {
        raft_election_vote_granted(r, m->from);
    }
    return 0;
}
