/* server/feature/group_pace.c - back pressure on bulk work.
 *
 * A bulk step is an entry that is small in the log, may take many disk reads to apply,
 * and is followed by the next step as soon as the leader has applied it: a step of a
 * purge, of a long range delete, of mass expiry or of a receipt sweep. A follower whose
 * state is not in the page cache could fall far behind in applying them, and its group
 * would be unavailable for that long if it won an election.
 *
 * Followers therefore report their applied index after each bulk step, and the leader
 * delays the next step while a voter is behind. Only steps that the voter has
 * acknowledged count against the window, so its distance from the leader costs nothing.
 * The delay is bounded, and ends for a voter that is down or makes no progress.
 *
 * Bulk steps also wait while the leader's checkpoints are behind. Otherwise they would
 * fill the delta, and clients' writes would be refused. Steps that only match the
 * clients' writes never wait (group_ttl.c, group_receipt.c).
 *
 * Only timing depends on the reports. They may be lost. */
#include "server/feature/group_pace.h"

#include "server/group/group_store.h"
#include "server/peer/peers.h"

enum {
    PACE_STEPS = 64,      /* Bulk steps whose indexes a leader remembers. */
    PACE_WINDOW = 4,      /* Steps in a voter's log that it has not applied. */
    PACE_DELAY_MS = 1000, /* The longest delay of one step. */
    PACE_STALL_MS = 3000, /* A voter without progress for this long is ignored. */
};

struct group_pace_voter {
    uint32_t node;
    raft_index applied; /* As last reported. */
    uint64_t stall_ms;  /* It is ignored from then on, until it reports; 0: not set. */
};

struct group_pace {
    uint64_t until_ms; /* The next step waits, at most until then; 0: it does not. */
    bool is_expiring;  /* The last EXPIRE left keys that are due. */
    raft_term term;    /* Of the steps. */
    uint32_t steps_count;
    raft_index steps[PACE_STEPS]; /* The latest ones, as a ring. */
    struct group_pace_voter voters[RAFT_REPLICAS_MAX];
};

GROUP_FEATURE_STATE(pace);

bool group_pace_waits(const struct group *g)
{
    return g->pace_state->until_ms != 0;
}

bool group_pace_is_expiring(const struct group *g)
{
    return g->pace_state->is_expiring;
}

static bool is_bulk_step(const struct group *g, enum command_kind kind,
                         const struct apply_result *result)
{
    switch (kind) {
    case COMMAND_KV_DELRANGE:
        return result->more;
    case COMMAND_EXPIRE:
        return g->apply.due_ms <= g->apply.time_ms;
    case COMMAND_MOVE_PURGE:
    case COMMAND_RECEIPT_SWEEP:
        return true;
    default:
        return false;
    }
}

/* Returns the record of the voter at this position of the configuration. */
static struct group_pace_voter *voter_at(struct group *g, uint32_t i)
{
    struct group_pace_voter *v = &g->pace_state->voters[i];
    uint32_t node = node_of_replica(g->node, g->id, group_config(g)->voters[i]);

    if (v->node != node) {
        *v = (struct group_pace_voter){.node = node};
    }
    return v;
}

static bool is_behind(const struct group *g, const struct raft_status *s, raft_id voter,
                      raft_index applied)
{
    uint32_t unapplied = 0, stored = 0;
    raft_index match = 0;

    for (uint32_t i = 0; i < s->peers_count; i++) {
        if (s->peers[i].id == voter) {
            match = s->peers[i].match;
        }
    }
    for (uint32_t i = 0; i < PACE_STEPS; i++) {
        raft_index step = g->pace_state->steps[i];

        if (step <= applied) {
            continue;
        }
        unapplied++;
        if (step <= match) {
            stored++;
        }
    }
    return stored >= PACE_WINDOW || unapplied == PACE_STEPS;
}

/* Returns true if the next step should wait for some voter. */
static bool voters_check(struct group *g)
{
    const struct raft_config *c = group_config(g);
    struct raft_status s;
    bool waits = false;

    raft_status_get(g->raft, &s);
    for (uint32_t i = 0; i < c->voters_count; i++) {
        struct group_pace_voter *v = voter_at(g, i);

        if (c->voters[i] == g->self || !peers_is_responsive(g->node, v->node) ||
            peers_is_slow(g->node, v->node) ||
            !is_behind(g, &s, c->voters[i], v->applied)) {
            continue;
        }
        if (v->stall_ms == 0) {
            v->stall_ms = g->now_ms + node_timeout_ms(g->node, PACE_STALL_MS, 2);
        }
        waits = waits || g->now_ms < v->stall_ms;
    }
    return waits;
}

bool group_pace_awaits_checkpoint(const struct group *g)
{
    return group_store_is_writing(g) && state_is_due(g->st);
}

static bool must_wait(struct group *g)
{
    return voters_check(g) || group_pace_awaits_checkpoint(g);
}

static void command_applied(struct group *g, const struct raft_entry *entry,
                            const struct apply_result *result)
{
    struct group_pace *p = g->pace_state;
    enum command_kind kind = command_kind_of(entry->payload);
    bool is_bulk = is_bulk_step(g, kind, result);

    if (kind == COMMAND_EXPIRE) {
        p->is_expiring = is_bulk;
    }
    if (!is_bulk) {
        return;
    }
    if (!group_leads(g)) {
        peers_state_changed(g->node, g->id);
    } else if (entry->pos.term == g->term) {
        if (p->term != g->term) {
            *p = (struct group_pace){.term = g->term, .is_expiring = p->is_expiring};
        }
        p->steps[p->steps_count++ % PACE_STEPS] = entry->pos.index;
        if (p->until_ms == 0 && must_wait(g)) {
            p->until_ms = g->now_ms + PACE_DELAY_MS;
        }
    }
}

void group_pace_applied(struct group *g, struct applied_entry *a)
{
    if (a->entry->type == RAFT_ENTRY_COMMAND) {
        command_applied(g, a->entry, a->result);
    }
}

void group_on_peer_applied(struct group *g, uint32_t node, raft_index applied)
{
    for (uint32_t i = 0; i < group_config(g)->voters_count; i++) {
        struct group_pace_voter *v = voter_at(g, i);

        if (v->node == node && v->applied != applied) {
            *v = (struct group_pace_voter){.node = node, .applied = applied};
        }
    }
    if (group_pace_waits(g)) {
        node_group_touch(g->node, g->id);
        group_wake(g);
    }
}

void group_pace_flush(struct group *g)
{
    if (group_pace_waits(g) &&
        (!group_leads(g) || g->now_ms >= g->pace_state->until_ms || !must_wait(g))) {
        g->pace_state->until_ms = 0;
    }
}

uint64_t group_pace_deadline_ms(const struct group *g)
{
    return group_pace_waits(g) ? g->pace_state->until_ms : UINT64_MAX;
}
