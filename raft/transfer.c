/* raft/transfer.c - one transfer at a time. */
#include "raft/transfer.h"

#include "common/base/err.h"
#include "raft/replication.h"
#include "raft/state.h"
#include "raft/update.h"

enum {
    TRANSFER_TIMEOUTS_MAX = 10, /* The target's disk may be hung. */
};

static bool fit(const struct raft *r, const struct raft_progress *p)
{
    const struct raft_config *c = &r->configs.now;

    return raft_quorum_lists(c->voters, c->voters_count, p->id) && !p->amnesiac &&
           p->state != RAFT_PROGRESS_SNAPSHOT && p->active_ms != 0 &&
           r->now_ms - p->active_ms < r->o.election_timeout_ms;
}

/* The voter that is alive and holds most; NULL when none is fit. */
static struct raft_progress *best_follower(struct raft *r)
{
    struct raft_progress *best = NULL;

    for (uint32_t i = 0; i < r->peers_count; i++) {
        struct raft_progress *p = &r->peers[i];

        if (fit(r, p) && (best == NULL || p->match > best->match)) {
            best = p;
        }
    }
    return best;
}

/* The target stores the entries in flight, and then its vote. */
static uint64_t step_timeout_ms(const struct raft *r)
{
    return KV_MAX(r->o.election_timeout_ms, 3 * r->commit_ms);
}

int raft_transfer_start(struct raft *r, raft_id to)
{
    const struct raft_config *c = &r->configs.now;

    if (!raft_leads(r)) {
        return KV_ENOTLEADER;
    }
    if (r->transfer_to != 0) {
        return KV_EBUSY;
    }
    if (to == 0) {
        struct raft_progress *best = best_follower(r);

        if (best == NULL) {
            return KV_EBUSY;
        }
        to = best->id;
    } else if (to == r->o.id || !raft_quorum_lists(c->voters, c->voters_count, to)) {
        return KV_EINVAL;
    }
    r->transfer_to = to;
    r->transfer_told = false;
    r->transfer_begin_ms = r->now_ms;
    r->transfer_until_ms = r->now_ms + step_timeout_ms(r);
    return 0;
}

void raft_transfer_advance(struct raft *r)
{
    struct raft_progress *p;

    if (r->transfer_to == 0) {
        return;
    }
    p = raft_replication_find(r, r->transfer_to);
    if (p == NULL || p->amnesiac || !raft_quorum_votes(&r->configs.now, p->id)) {
        r->transfer_to = 0; /* It can no longer become the leader. */
        return;
    }
    /* A campaign that starts after we have resumed appending would fail, and leave the
     * group without a leader. */
    if (!r->transfer_told && p->match == r->log.last.index &&
        r->now_ms + KV_MIN(r->trip_ms, r->o.election_timeout_ms / 4) <=
            r->transfer_until_ms) {
        r->transfer_told = raft_update_message(r, RAFT_MSG_TIMEOUT_NOW, p->id) != NULL;
    }
}

void raft_transfer_extend(struct raft *r, const struct raft_msg *pre_vote)
{
    uint64_t timeout_ms = r->o.election_timeout_ms;

    /* A pre-vote request carries the sender's term plus one. */
    if (pre_vote->from == r->transfer_to && pre_vote->term - 1 > r->term) {
        uint64_t until_ms =
            KV_MIN(r->now_ms + timeout_ms,
                   r->transfer_begin_ms + TRANSFER_TIMEOUTS_MAX * timeout_ms);

        r->transfer_until_ms = KV_MAX(r->transfer_until_ms, until_ms);
    }
}

void raft_transfer_tick(struct raft *r)
{
    if (r->transfer_to == 0) {
        return;
    }
    if (r->now_ms >= r->transfer_until_ms) {
        r->transfer_to = 0;
    } else if (r->now_ms >= r->heartbeat_at_ms) {
        r->transfer_told = false;
    }
}

void raft_transfer_farewell(struct raft *r)
{
    struct raft_progress *best = best_follower(r);

    if (best != NULL) {
        (void)raft_update_message(r, RAFT_MSG_TIMEOUT_NOW, best->id);
    }
}
