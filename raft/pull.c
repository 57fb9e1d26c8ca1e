/* raft/pull.c - both ends of a pull: offers, requests, and entries without a leader. */
#include "raft/pull.h"

#include "common/base/err.h"
#include "raft/election.h"
#include "raft/recv.h"
#include "raft/replication.h"
#include "raft/state.h"
#include "raft/update.h"

/* A damaged log cannot be compared, and a restored one may be of another history. */
static bool log_is_usable(const struct raft *r)
{
    return !r->impaired && !r->rollback.on && !raft_election_awaits_floor(r) &&
           !raft_installing(r);
}

/* ---- the source ---- */

static bool may_supply(const struct raft *r)
{
    return r->state_lost && log_is_usable(r);
}

bool raft_pull_offers(const struct raft *r, struct raft_pos last)
{
    return may_supply(r) && !raft_election_leased(r) &&
           raft_pos_is_newer(r->log.last, last);
}

int raft_recv_pull(struct raft *r, const struct raft_msg *m)
{
    r->pull.puller = m->from;
    r->pull.puller_at = m->prev.index;
    return 0;
}

static void reply_send(struct raft *r)
{
    const struct raft_log_reader *reader = &r->log.reader;
    /* The puller may have uncommitted entries that reach our base. */
    raft_index at = KV_MAX(r->pull.puller_at, r->log.base.pos.index);
    struct raft_meta prev;
    struct raft_msg *m;
    uint32_t count = 0, bytes = 0;
    raft_id puller = r->pull.puller;
    int rc;

    if (!may_supply(r) || at >= r->log.last.index) {
        r->pull.puller = 0;
        return;
    }
    if (reader->is_ready != NULL && !reader->is_ready(reader->ctx, at + 1)) {
        return;
    }
    r->pull.puller = 0;
    rc = raft_log_meta(&r->log, at, &prev);
    if (rc == 0) {
        rc = raft_replication_batch(r, puller, at + 1, &count, &bytes);
    }
    if (rc != 0) {
        raft_update_defer(r, rc);
        return;
    }
    m = raft_update_message(r, RAFT_MSG_PULL_REPLY, puller);
    if (m != NULL) {
        m->last = r->log.last;
        m->prev = prev.pos;
        m->prev_hash = prev.hash;
        m->commit = r->commit;
        m->entries_count = count;
    }
}

/* ---- the puller ---- */

/* A candidate's log must stay the one for which it has requested votes. */
static bool may_pull(const struct raft *r)
{
    return !r->state_lost && log_is_usable(r) && r->leader == 0 &&
           r->role != RAFT_CANDIDATE;
}

static bool is_durable(const struct raft *r)
{
    return raft_hard_is_durable(r) && r->log.last_durable == r->log.last.index;
}

/* Returns the last entry that is known to be committed. */
static raft_index committed_end(const struct raft *r)
{
    return KV_MAX(r->commit, r->configs.before_index);
}

static void request_send(struct raft *r, raft_id source, raft_index after)
{
    struct raft_msg *m = raft_update_message(r, RAFT_MSG_PULL, source);

    if (m != NULL) {
        m->prev.index = after;
    }
}

void raft_pull_on_offer(struct raft *r, raft_id source)
{
    /* If the offer has raised our term, the next pre-vote gets another one. */
    if (may_pull(r) && is_durable(r) && r->pull.source == 0) {
        request_send(r, source, committed_end(r));
    }
}

/* Returns 0 if the log has this entry, KV_ENOTFOUND if it has another one or none
 * there, or the reader's error. */
static int entry_find(const struct raft *r, struct raft_pos pos, uint64_t hash,
                      struct raft_meta *out_meta)
{
    int rc = raft_log_meta(&r->log, pos.index, out_meta);

    if (rc == 0 && (out_meta->pos.term != pos.term || out_meta->hash != hash)) {
        return KV_ENOTFOUND;
    }
    return rc;
}

/* Counts the entries of the reply that the log has already. Returns false if the others
 * cannot follow them. */
static bool reply_compare(struct raft *r, const struct raft_msg *m, uint32_t *out_skip)
{
    struct raft_meta ours;
    uint32_t skip = 0;
    int rc = entry_find(r, m->prev, m->prev_hash, &ours);

    if (rc == KV_ENOTFOUND || (rc == 0 && m->entries[0].time_ms < ours.time_ms)) {
        return false; /* The source has compacted entries that we lack. */
    }
    while (rc == 0 && skip < m->entries_count) {
        rc = entry_find(r, m->entries[skip].pos, m->entries[skip].hash, &ours);
        if (rc == 0) {
            skip++;
        }
    }
    if (rc != 0 && rc != KV_ENOTFOUND) {
        raft_update_defer(r, rc);
        return false;
    }
    *out_skip = skip;
    /* Unlike a leader's log, a newer one may lack a committed entry (Figure 8). */
    return skip == m->entries_count || m->entries[skip].pos.index > committed_end(r);
}

static bool is_wanted(const struct raft *r, const struct raft_msg *m)
{
    const struct raft_pull *p = &r->pull;

    if (p->source != 0 &&
        (p->source != m->from || m->prev.index + m->entries_count <= p->proven)) {
        return false;
    }
    return may_pull(r) && is_durable(r) && raft_pos_is_newer(m->last, r->log.last);
}

int raft_recv_pull_reply(struct raft *r, const struct raft_msg *m)
{
    uint32_t skip = 0, end;
    int rc = raft_recv_check_entries(m);

    if (rc != 0) {
        return rc;
    }
    if (m->entries_count == 0 || m->last.term > m->term ||
        raft_pos_is_newer(m->entries[m->entries_count - 1].pos, m->last)) {
        return KV_EPROTO;
    }
    if (!is_wanted(r, m) || !reply_compare(r, m, &skip)) {
        return 0;
    }
    /* Votes for the previous log are void. No campaign begins while entries arrive. */
    raft_election_follow(r, KV_MAX(r->term, m->term), 0);
    raft_election_timer_reset(r);
    /* The first entry that the log lacks conflicts with one that it has (§5.3). */
    if (skip < m->entries_count && m->prev.index + skip < r->log.last.index) {
        raft_index from = m->entries[skip].pos.index;

        rc = raft_log_truncate(&r->log, from);
        if (rc != 0) {
            return rc;
        }
        raft_config_rollback(r, from);
        r->proven = KV_MIN(r->proven, from - 1);
    }
    end = KV_MIN(m->entries_count, skip + raft_update_entry_room(r));
    for (uint32_t i = skip; i < end; i++) {
        raft_update_entry(r, &m->entries[i]);
    }
    r->pull.source = m->from;
    r->pull.proven = m->prev.index + end;
    r->pull.is_due = r->pull.proven < m->last.index;
    r->commit = KV_MAX(r->commit, KV_MIN(m->commit, r->pull.proven));
    r->proven = KV_MAX(r->proven, r->commit);
    return 0;
}

void raft_pull_settle(struct raft *r)
{
    struct raft_pull *p = &r->pull;

    if (p->puller != 0 && raft_hard_is_durable(r)) {
        reply_send(r);
    }
    p->is_due = p->is_due && may_pull(r);
    if (p->is_due && is_durable(r)) {
        p->is_due = false;
        request_send(r, p->source, p->proven);
        raft_election_timer_reset(r);
    }
}
