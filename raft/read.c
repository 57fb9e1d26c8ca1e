/* raft/read.c - reads wait for a round, rounds wait for a majority. */
#include "raft/read.h"

#include "common/base/err.h"
#include "raft/replication.h"
#include "raft/state.h"
#include "raft/update.h"

enum {
    ASK_VOTERS_MAX = 3, /* Of so many, one and the leader are a majority. */
    ASK_MS_MIN = 2,     /* Clocks have milliseconds: at least one has passed. */
};

/* Does any read wait for the answers to a round? */
static bool is_under_way(const struct raft *r)
{
    for (uint32_t i = 0; i < r->reads_waiting_count; i++) {
        if (r->reads_waiting[i].round != 0) {
            return true;
        }
    }
    return false;
}

int raft_read_add(struct raft *r, uint64_t tag, raft_id ask, bool overlaps)
{
    if (!raft_leads(r)) {
        return KV_ENOTLEADER;
    }
    if (r->reads_waiting_count == RAFT_READS_MAX) {
        return KV_EBUSY;
    }
    r->reads_waiting[r->reads_waiting_count++] = (struct raft_read_wait){
        .tag = tag,
        /* Before the no-op is committed the leader does not know what else is: the
         * no-op itself lies behind everything that an earlier leader acknowledged. */
        .index = KV_MAX(r->commit, r->term_begin),
    };
    r->read_ask = ask;
    if (overlaps && is_under_way(r)) {
        raft_read_round(r, true);
    }
    return 0;
}

/* Whether the answer of `id` is enough, and likely to come soon. */
static bool can_ask_alone(struct raft *r, raft_id id)
{
    const struct raft_config *c = &r->configs.now;
    const struct raft_progress *p = id == 0 ? NULL : raft_replication_find(r, id);

    return p != NULL && !p->amnesiac && c->voters_old_count == 0 &&
           c->voters_count <= ASK_VOTERS_MAX &&
           raft_quorum_lists(c->voters, c->voters_count, id) &&
           raft_quorum_lists(c->voters, c->voters_count, r->o.id) &&
           p->round >= r->read_late_round &&
           r->now_ms < p->active_ms + 2 * (uint64_t)r->o.heartbeat_ms;
}

static void read_round(struct raft *r, bool voters_only, raft_id only)
{
    raft_replication_round(r, voters_only, only);
    r->read_all_at_ms = only == 0 ? 0 : r->now_ms + 2 * r->read_trip_ms + ASK_MS_MIN;
    for (uint32_t i = 0; i < r->reads_waiting_count; i++) {
        if (r->reads_waiting[i].round == 0) {
            r->reads_waiting[i].round = r->round;
        }
    }
}

void raft_read_round(struct raft *r, bool voters_only)
{
    read_round(r, voters_only, 0);
}

void raft_read_tick(struct raft *r)
{
    if (r->read_all_at_ms != 0 && r->now_ms >= r->read_all_at_ms) {
        r->read_trip_ms = r->now_ms - r->read_began_ms;
        read_round(r, true, 0);
        r->read_late_round = r->round;
    }
}

/* The last round that `id` answered, as far as it counts. */
static uint64_t answered_by(const void *ctx, raft_id id)
{
    const struct raft *r = ctx;

    if (id == r->o.id) {
        return r->round;
    }
    for (uint32_t i = 0; i < r->peers_count; i++) {
        if (r->peers[i].id == id) {
            return r->peers[i].amnesiac ? 0 : r->peers[i].round;
        }
    }
    return 0;
}

uint64_t raft_read_confirmed(const struct raft *r)
{
    return raft_quorum_majority(&r->configs.now, answered_by, r);
}

/* Answers every read whose round is confirmed. */
static void answer_confirmed(struct raft *r)
{
    uint64_t confirmed = raft_read_confirmed(r);
    uint32_t kept = 0;

    KV_ASSERT(confirmed <= r->round);
    for (uint32_t i = 0; i < r->reads_waiting_count; i++) {
        const struct raft_read_wait *w = &r->reads_waiting[i];

        if (w->round != 0 && w->round <= confirmed) {
            KV_ASSERT(w->index <= r->commit);
            raft_update_read(r, w->tag, w->index, 0);
        } else {
            r->reads_waiting[kept++] = *w;
        }
    }
    r->reads_waiting_count = kept;
}

void raft_read_advance(struct raft *r)
{
    raft_fresh_confirmed(r, raft_read_confirmed(r));
    if (r->reads_waiting_count == 0) {
        return;
    }
    if (raft_leads_surely(r)) {
        answer_confirmed(r);
    }
    if (is_under_way(r)) {
        return;
    }
    if (r->read_all_at_ms != 0) { /* The one that was asked has answered. */
        r->read_trip_ms = r->now_ms - r->read_began_ms;
        r->read_all_at_ms = 0;
    }
    if (r->reads_waiting_count > 0) {
        r->read_began_ms = r->now_ms;
        read_round(r, true, can_ask_alone(r, r->read_ask) ? r->read_ask : 0);
        if (raft_leads_surely(r)) {
            answer_confirmed(r); /* A majority of one. */
        }
    }
}

void raft_read_fail_all(struct raft *r)
{
    for (uint32_t i = 0; i < r->reads_waiting_count; i++) {
        raft_update_read(r, r->reads_waiting[i].tag, 0, KV_ENOTLEADER);
    }
    r->reads_waiting_count = 0;
}

/* ---- confirmations that come with a read ---- */

struct raft_confirmation raft_confirmation_get(const struct raft *r)
{
    /* A rollback can erase a term. The leader's node reports a rollback before it sends
     * any Raft message, so a replica that has no leader yet may not know of its own. */
    if (r->leader == 0 || r->rollback.on || r->impaired) {
        return (struct raft_confirmation){0};
    }
    return (struct raft_confirmation){.term = r->term, .from = r->o.id};
}

static uint64_t is_in_pair(const void *pair, raft_id id)
{
    return raft_quorum_lists(pair, 2, id);
}

static bool is_counted(const struct raft *r, raft_id id)
{
    for (uint32_t i = 0; i < r->peers_count; i++) {
        if (r->peers[i].id == id) {
            return !r->peers[i].amnesiac;
        }
    }
    return false;
}

bool raft_confirmation_suffices(const struct raft *r, struct raft_confirmation c,
                                raft_index *out_index)
{
    const raft_id pair[] = {r->o.id, c.from};

    if (!raft_leads_surely(r) || c.term != r->term || !is_counted(r, c.from)) {
        return false;
    }
    /* Elections need a majority whatever W is. */
    if (raft_quorum_majority(&r->configs.now, is_in_pair, pair) == 0) {
        return false;
    }
    *out_index = r->commit;
    return true;
}
