/* tests/server/reshard/test_move_model.c - explores all states of a move, over
 * move_rule.h.
 *
 * The handoff model runs one move beside a retried two-phase commit, a delete, a leader
 * change, a cancel and the source's retirement. Messages are delayed, lost and
 * repeated. It has no write pause, because safety must not depend on one. The rescue
 * model lets up to three rescues interrupt a move at any point.
 *
 * Both check safety in every state, and that the move can end from every state without
 * clients, operators or faults. Each planted bug must cause its expected violation.
 * KV_MODEL_SHOW=1 prints the steps that lead to it.
 * Tier: ci */
#include "tests/server/reshard/move_model.h"

/* ---- the handoff model ----
 *
 * A Raft group is one atomic state machine. A transaction, which is sent twice,
 * increments the counters of a moving and of a fixed key. */

enum {
    MOVING,
    FIXED
}; /* Keys. */
enum {
    COUNT,
    RECEIPT,
    EXTRA
}; /* Rows. A client deletes EXTRA. */
enum {
    OVER,
    SENT,
    HELD
}; /* The states of a PREPARE. */
enum {
    ONE_GROUP = 1,
    TWO_GROUPS
}; /* A receipt's hash. */

struct handoff {
    struct group g[2];
    struct map map;
    uint8_t fixed[3], attempts, sendings;
    struct {
        uint8_t attempt, dirty, batch, is_waiting;
    } driver;
    struct {
        uint8_t attempt, batch, is_late;
    } proposal; /* RELEASE. */
    struct message {
        uint8_t is_sent, batch, mask, rows[3];
    } net[3]; /* The latest of each attempt; batch 0 is BEGIN. */
    struct sending {
        uint8_t coordinator, participant, is_open, prepare, has_decision;
    } t[2];
    uint8_t is_retired, has_crashed;
    uint8_t committed, is_deleted; /* What a single group would hold. */
};

static uint8_t *rows_of(struct handoff *w, int group, int key)
{
    return key == MOVING ? w->g[group].rows : w->fixed;
}

static bool admits(const struct handoff *w, int group, int key)
{
    return key == FIXED || w->g[group].owns || k.bug == NO_OWNERSHIP_CHECK;
}

static bool is_locked(const struct handoff *w, int group)
{
    return (w->t[0].prepare == HELD && w->t[0].participant == group) ||
           (w->t[1].prepare == HELD && w->t[1].participant == group);
}

/* Any entry in the source takes the index that a proposed RELEASE needs. */
static void take_index(struct handoff *w, int group)
{
    w->proposal.is_late |= group == S && w->proposal.attempt != 0;
}

static void write_row(struct handoff *w, int group, int key, int row, int value)
{
    rows_of(w, group, key)[row] = (uint8_t)value;
    if (key == MOVING && group == S && w->driver.attempt != 0 &&
        (value != 0 || k.bug != DELETES_NOT_TRACKED)) {
        w->driver.dirty |= (uint8_t)(1 << row);
    }
    take_index(w, group);
}

static void increment(struct handoff *w, int group, int key)
{
    write_row(w, group, key, COUNT, rows_of(w, group, key)[COUNT] + 1);
}

/* Adds `w` without what can have no further effect, and resets it to the current state.
 * check_old_messages() covers the messages that this drops. */
static void next(struct handoff *w, const char *step)
{
    const struct group *d = &w->g[D];

    for (int a = 1; a <= 3 && k.bug != IMPORT_OF_OLD_ATTEMPT; a++) {
        if (d->ended == M || a < d->attempt ||
            (a == d->attempt && w->net[a - 1].batch <= d->batch)) {
            w->net[a - 1] = (struct message){0};
        }
    }
    if (w->g[S].ended == M) {
        memset(&w->driver, 0, sizeof(w->driver));
        w->has_crashed = w->map.is_canceled = true;
        if (d->ended == M) {
            memset(&w->proposal, 0, sizeof(w->proposal));
            w->attempts = 2;
            w->g[S].final_attempt = w->g[S].final_batch = 0;
        }
    }
    for (struct sending *t = w->t; t < w->t + 2; t++) {
        if (!t->is_open && t->prepare == OVER && !t->has_decision) {
            *t = (struct sending){0};
        }
    }
    if (memcmp(&w->t[0], &w->t[1], sizeof(w->t[0])) < 0) {
        struct sending t = w->t[0];

        w->t[0] = w->t[1];
        w->t[1] = t;
    }
    add(w, step);
    memcpy(w, k.nodes[k.current].words, sizeof(*w));
}

static void decide(struct handoff *w, struct sending *t)
{
    int group = t->coordinator;
    int first = k.scenario->first;
    int hash = t->participant == group ? ONE_GROUP : TWO_GROUPS;
    int receipt = rows_of(w, group, first)[RECEIPT];

    t->is_open = false;
    t->has_decision = receipt == 0 && hash == TWO_GROUPS;
    take_index(w, group);
    if (receipt != 0) {
        require(receipt == hash || k.bug != NO_ALTERNATE_HASH, WRONG_ANSWER);
        return;
    }
    increment(w, group, first);
    if (hash == ONE_GROUP) {
        increment(w, group, !first);
    }
    write_row(w, group, first, RECEIPT, hash);
    w->committed++;
}

static void transaction_steps(struct handoff *w, struct sending *t)
{
    int here = t->coordinator;
    int there = t->participant;
    int first = k.scenario->first;
    bool is_free = admits(w, there, !first) && !is_locked(w, there);
    bool is_gone = here == S && w->is_retired;

    if (t->is_open) {
        t->is_open = false;
        next(w, "the coordinator gives up");
    }
    if (t->is_open && admits(w, here, first) &&
        (here == there ? is_free : t->prepare == HELD)) {
        decide(w, t);
        next(w, "DECIDE");
    }
    if (t->prepare == SENT) {
        t->prepare = OVER;
        next(w, "PREPARE is lost");
    }
    if (t->prepare == SENT && is_free) {
        t->prepare = HELD;
        take_index(w, there);
        next(w, "PREPARE");
    }
    if (t->prepare == HELD &&
        (is_gone ? k.bug != RETIRED_COORDINATOR_AWAITED : !t->is_open)) {
        if (t->has_decision && !is_gone) {
            increment(w, there, !first);
        }
        t->prepare = OVER;
        take_index(w, there);
        next(w, "the participant ends its part");
    }
    if (t->has_decision && t->prepare == OVER &&
        !(there == S && w->is_retired && k.bug == RETIRED_PARTICIPANT_AWAITED)) {
        t->has_decision = false;
        take_index(w, here);
        next(w, "the decision is deleted");
    }
}

static void send_batch(struct handoff *w, int mask)
{
    struct message *m = &w->net[w->driver.attempt - 1];

    w->driver.dirty &= (uint8_t)~mask;
    w->driver.is_waiting = true;
    mask &= k.bug == RECEIPTS_NOT_COPIED ? ~(1 << RECEIPT) : ~0;
    *m = (struct message){true, ++w->driver.batch, (uint8_t)mask, {0}};
    for (int row = 0; row < 3; row++) {
        m->rows[row] = (mask >> row & 1) != 0 ? w->g[S].rows[row] : 0;
    }
    next(w, "the driver sends IMPORT");
}

static void copy_steps(struct handoff *w)
{
    const uint8_t *rows = w->g[S].rows;

    if (w->driver.attempt == 0) {
        if (applies(&w->g[S], STEP(MOVE_BEGIN, .attempt = w->attempts + 1U)) ||
            (k.bug == BEGIN_AFTER_RELEASE && w->attempts < 2)) {
            take_index(w, S);
            w->net[w->attempts].is_sent = w->driver.is_waiting = true;
            w->driver.attempt = ++w->attempts;
            w->driver.dirty =
                (uint8_t)((rows[0] != 0) + 2 * (rows[1] != 0) + 4 * (rows[2] != 0));
            next(w, "BEGIN in S");
        }
        return;
    }
    if (w->driver.is_waiting && w->g[D].attempt == w->driver.attempt &&
        w->g[D].batch == w->driver.batch) {
        w->driver.is_waiting = false;
        next(w, "D acknowledges");
    }
    if (w->proposal.attempt == 0 && w->driver.dirty != 0 && !w->driver.is_waiting) {
        send_batch(w, w->driver.dirty);
        send_batch(w, w->driver.dirty & -w->driver.dirty);
    }
    if (w->proposal.attempt == 0 && w->driver.dirty == 0 &&
        (!w->driver.is_waiting || k.bug == RELEASE_BEFORE_ACK)) {
        w->proposal.attempt = w->driver.attempt;
        w->proposal.batch = w->driver.batch;
        next(w, "the driver proposes RELEASE");
    }
}

static void source_steps(struct handoff *w, enum move_goal goal)
{
    /* A leader whose map lacks the cancel goes on, so only the rule stops a copy. */
    copy_steps(w);
    if (w->proposal.attempt != 0) {
        struct move_step release = *STEP(
            MOVE_RELEASE, .attempt = w->proposal.attempt, .batch = w->proposal.batch,
            .number = w->proposal.is_late && k.bug != RELEASE_AT_ANY_INDEX);

        memset(&w->proposal, 0, sizeof(w->proposal));
        next(w, "RELEASE is lost");
        memset(&w->proposal, 0, sizeof(w->proposal));
        apply(&w->g[S], &release, is_locked(w, S) && k.bug != PARTS_NOT_DRAINED);
        next(w, "RELEASE");
    }
    /* An ABORT can have been proposed before RELEASE was applied. */
    if ((goal == MOVE_GOAL_ABORT || goal == MOVE_GOAL_FINISH) &&
        applies(&w->g[S], STEP(MOVE_ABORT))) {
        take_index(w, S);
        next(w, "ABORT in S");
    }
    if (goal == MOVE_GOAL_FINISH && w->map.is_switched &&
        applies(&w->g[S], STEP(MOVE_PURGE))) {
        next(w, "PURGE in S");
    }
    if (goal == MOVE_GOAL_FINISH
            ? is_idle(&w->g[S])
            : goal == MOVE_GOAL_UNDO && w->g[D].ended == M && is_idle(&w->g[D])) {
        w->map.has_move = false;
        next(w, "meta clears the move");
    }
    bool has_decision = (w->t[0].has_decision && w->t[0].coordinator == S) ||
                        (w->t[1].has_decision && w->t[1].coordinator == S);
    if (w->map.is_switched && !w->map.has_move && k.scenario->home != S &&
        (!has_decision || k.bug == RETIRED_WITH_DECISION)) {
        w->is_retired = true;
        next(w, "S is retired");
    }
}

static void deliver(struct handoff *w, uint8_t attempt, const struct message *m)
{
    struct group *d = &w->g[D];

    if (m->batch != 0 && k.bug == IMPORT_OF_OLD_ATTEMPT) {
        attempt = d->attempt;
    }
    if (applies(d, STEP(m->batch == 0 ? MOVE_BEGIN : MOVE_IMPORT, .is_inbound = true,
                        .attempt = attempt, .batch = m->batch))) {
        for (int row = 0; row < 3; row++) {
            d->rows[row] = (m->mask >> row & 1) != 0 ? m->rows[row] : d->rows[row];
        }
        if (k.bug == NO_PURGE_BETWEEN_ATTEMPTS && d->hidden == MOVE_HIDDEN_PURGING) {
            d->hidden = MOVE_HIDDEN_IMPORTED;
        }
        next(w, m->batch == 0 ? "BEGIN in D" : "IMPORT");
    }
}

static void destination_steps(struct handoff *w, enum move_goal goal)
{
    struct group *d = &w->g[D];
    bool is_early = k.bug == ACQUIRE_ON_PROPOSAL && w->proposal.attempt != 0;

    for (uint8_t a = 1; a <= 3; a++) {
        if (w->net[a - 1].is_sent) {
            deliver(w, a, &w->net[a - 1]);
        }
    }
    if ((goal == MOVE_GOAL_FINISH || is_early) &&
        applies(d, STEP(MOVE_ACQUIRE,
                        .attempt = is_early ? d->attempt : w->g[S].final_attempt,
                        .batch = is_early ? d->batch : w->g[S].final_batch))) {
        next(w, "ACQUIRE");
    }
    bool is_unnamed = d->move == M && (!w->map.has_move || k.bug == ABORT_ON_OLDER_MAP);
    if ((goal == MOVE_GOAL_UNDO || is_unnamed ||
         (w->map.is_canceled && k.bug == ABORT_WITHOUT_SOURCE)) &&
        applies(d, STEP(MOVE_ABORT))) {
        next(w, "ABORT in D");
    }
    if (k.bug != NO_UNASKED_PURGE &&
        applies(d, &(struct move_step){.verb = MOVE_PURGE})) {
        next(w, "PURGE in D");
    }
    if (goal == MOVE_GOAL_FINISH && d->version == M) {
        w->map.is_switched = true;
        next(w, "meta switches the map");
    }
}

static void outside_steps(struct handoff *w)
{
    int first = k.scenario->first;

    for (int group = S; group <= w->map.is_switched; group++) { /* Any map so far. */
        uint8_t at[] = {[MOVING] = (uint8_t)group, [FIXED] = k.scenario->home};

        if (w->sendings < 2) {
            w->sendings++;
            w->t[1] = (struct sending){at[first], at[!first], true,
                                       at[0] == at[1] ? OVER : SENT, false};
            next(w, "the client sends the transaction");
        }
        if (!w->is_deleted && admits(w, group, MOVING)) {
            w->is_deleted = true;
            write_row(w, group, MOVING, EXTRA, 0);
            next(w, "the client deletes a key");
        }
    }
    if (w->driver.attempt != 0 && !w->has_crashed) {
        memset(&w->driver, 0, sizeof(w->driver));
        w->has_crashed = true;
        next(w, "the leader of S changes");
    }
    if (!w->map.is_canceled) {
        w->map.is_canceled = true;
        next(w, "the operator cancels");
    }
}

/* Repeats the oldest and the newest of the messages that next() has dropped. */
static void check_old_messages(const struct group *d)
{
    for (unsigned a = 1; a <= (d->ended == M ? 2U : d->attempt); a++) {
        const struct move_step *old[] = {
            STEP(MOVE_BEGIN, .is_inbound = true, .attempt = a),
            STEP(MOVE_IMPORT, .attempt = a,
                 .batch = d->batch + (a != d->attempt ? 1U : 0)),
        };

        require(verdict_of(*d, old[0]) != MOVE_APPLY, OLD_MESSAGE);
        require(verdict_of(*d, old[1]) != MOVE_APPLY, OLD_MESSAGE);
    }
}

static bool handoff_visit(const void *world)
{
    struct handoff w;

    memcpy(&w, world, sizeof(w));
    const struct group *s = &w.g[S];
    const struct group *d = &w.g[D];
    enum move_goal goal = goal_of(s, &w.map);

    require(!s->owns || !d->owns, TWO_OWNERS);
    require(s->owns || d->owns ||
                (d->attempt == s->final_attempt && d->batch == s->final_batch &&
                 d->move == M),
            NO_COPY);
    require(w.map.has_move || w.g[w.map.is_switched].owns, WRONG_OWNER);
    require(w.committed <= 1, WRONG_ROWS);
    for (int key = MOVING; key <= FIXED; key++) {
        int group = key == FIXED ? k.scenario->home : d->owns;
        const uint8_t *rows = rows_of(&w, group, key);

        if (key == FIXED || w.g[group].owns) {
            require(rows[COUNT] == w.committed ||
                        (key != k.scenario->first && is_locked(&w, group)),
                    WRONG_ROWS);
            require(key == FIXED || rows[EXTRA] == !w.is_deleted, WRONG_ROWS);
        }
    }
    check_old_messages(d);
    source_steps(&w, goal);
    destination_steps(&w, goal);
    transaction_steps(&w, &w.t[0]);
    transaction_steps(&w, &w.t[1]);
    k.is_progress = false;
    outside_steps(&w);
    return !w.map.has_move && is_idle(s) && is_idle(d) && !w.t[0].is_open &&
           w.t[0].prepare == OVER && !w.t[0].has_decision;
}

static void handoff_run(void)
{
    struct handoff w = {.g[S] = {.owns = true, .rows[EXTRA] = 1}, .map.has_move = true};

    explore(&w, sizeof(w), handoff_visit);
}

/* ---- the rescue model ----
 *
 * Each group has a committed log and a survivor: the voter whose log a rescue uses.
 * A log is represented by the state to which it leads. The survivor can stop receiving
 * entries at any point, possibly after one that is never committed, and can catch up.
 * So it has any prefix that includes what the driver has seen on all voters. The map
 * has a survivor too. Messages are not delayed here. */

enum {
    NEW = 2
}; /* The row that clients write. The other two precede the move. */
enum {
    KEEPS_QUORUM,
    FROM_SURVIVOR,
    FROM_NOTHING
};
enum {
    REFOUND_STEP = 1 << 20,
    RESCUE_STEP = 1 << 21,
    FAR_AHEAD = 1 << 24
};

struct log {
    struct group g;
    uint32_t rev; /* Only writes, ACQUIRE and rescues raise it. */
};

struct rescue {
    struct log log[2], survivor[2];
    uint32_t issued; /* The slot's highest revision that a client has seen. */
    struct map map, stored;
    uint8_t stage, attempt; /* The driver's. The stage counts its entries. */
    uint8_t promised;       /* A mask of the rows that the owner must have. */
    uint8_t rescues, has_crashed, has_proposed, has_lost_source;
    uint8_t
        is_releasing; /* RELEASE was in flight when S's quorum outlasted a rescue. */
};

static void rescue_add(struct rescue w, const char *step)
{
    if (w.rescues == k.scenario->rescues) { /* Survivors have no further use. */
        memcpy(w.survivor, w.log, sizeof(w.log));
        w.stored = w.map;
        w.has_crashed = w.has_lost_source = true;
    }
    w.has_proposed |= w.rescues > 0;
    w.is_releasing &= w.log[S].g.move == M;
    if (w.stage == 0) { /* The next attempt only has to exceed those in the logs. */
        w.attempt = 0;
    }
    add(&w, step);
}

static bool on_all_voters(const struct rescue *w, int group)
{
    return memcmp(&w->log[group], &w->survivor[group], sizeof(struct log)) == 0;
}

static bool on_all_nodes(const struct rescue *w)
{
    return memcmp(&w->map, &w->stored, sizeof(w->map)) == 0;
}

/* Appends an entry that leads to `after`, with or without the survivor, or in the
 * survivor alone, which makes the driver start over. */
static void append(struct rescue w, int group, struct log after, const char *step)
{
    struct log before = w.log[group];
    bool is_current = on_all_voters(&w, group) && w.rescues < k.scenario->rescues;
    bool is_progress = k.is_progress;

    w.log[group] = after;
    rescue_add(w, step);
    if (is_current && !w.has_crashed && is_progress) {
        w.log[group] = before;
        w.survivor[group] = after;
        w.stage = 0;
        w.has_crashed = true;
        k.is_progress = false;
        rescue_add(w, group == S ? "only the survivor of S gets the next entry"
                                 : "only the survivor of D gets the next entry");
        k.is_progress = true;
    }
}

static enum move_verdict propose(const struct rescue *w, int group,
                                 const struct move_step *step, const char *name)
{
    struct log after = w->log[group];
    enum move_verdict verdict = apply(&after.g, step, false);

    if (verdict != MOVE_APPLY) {
        return verdict;
    }
    if (step->verb == MOVE_IMPORT) { /* The first batch has one row. */
        size_t from = step->batch - 1;

        memcpy(after.g.rows + from, w->log[S].g.rows + from, step->batch);
    } else if (step->verb == MOVE_ACQUIRE && k.scenario->writes) {
        after.rev = (uint32_t)move_rule_acquire_rev(w->log[S].rev, after.rev);
    }
    append(*w, group, after, name);
    return verdict;
}

/* The driver's next entry. A copy of kept rows is forced, and needs only quorums. */
static void rescue_copy_step(struct rescue w, bool is_forced)
{
    bool waits = !is_forced && k.bug != COPY_ON_QUORUMS;
    int stage = w.stage++;

    if (stage == 0) {
        for (int group = S; group <= D; group++) {
            const struct group *a = &w.log[group].g;
            const struct group *b = &w.survivor[group].g;

            w.attempt = KV_MAX(w.attempt, KV_MAX(a->attempt, a->final_attempt));
            w.attempt = KV_MAX(w.attempt, KV_MAX(b->attempt, b->final_attempt));
        }
        w.attempt++;
    }
    struct move_step *step = STEP(MOVE_BEGIN, .attempt = w.attempt,
                                  .is_forced = is_forced, .is_inbound = stage == 1);

    if (stage == 0) {
        if (is_forced || w.stored.has_move || k.bug == BEGIN_BEFORE_MAP_STORED) {
            propose(&w, S, step, "BEGIN in S");
        }
    } else if (waits && ((stage % 2 == 1 && !on_all_voters(&w, S)) ||
                         (stage > 1 && !on_all_voters(&w, D)))) {
        return; /* Stage 1 waits for BEGIN in S, and stage 3 for F. */
    } else if (stage == 1) {
        propose(&w, D, step, "BEGIN in D");
    } else if (stage <= 3) {
        propose(&w, D,
                STEP(MOVE_IMPORT, .attempt = w.attempt, .batch = (uint64_t)stage - 1),
                "IMPORT");
    } else {
        step = STEP(is_forced ? MOVE_ACQUIRE : MOVE_RELEASE, .attempt = w.attempt,
                    .batch = 2);
        w.stage = 0;
        w.has_proposed = true;
        propose(&w, is_forced ? D : S, step, is_forced ? "ACQUIRE" : "RELEASE");
    }
}

static void set_map(struct rescue w, struct map map, const char *step)
{
    w.map = map;
    rescue_add(w, step);
}

static void finish_steps(const struct rescue *w)
{
    const struct group *s = &w->log[S].g;
    enum move_verdict verdict = propose(
        w, D, STEP(MOVE_ACQUIRE, .attempt = s->final_attempt, .batch = s->final_batch),
        "ACQUIRE");
    bool is_held = (w->survivor[S].g.version == M && w->survivor[D].g.version == M) ||
                   k.bug == HANDOFF_CLEARED_ON_QUORUMS;

    if (verdict == MOVE_REFUSE && w->map.is_unsettled) {
        if (s->hidden == MOVE_HIDDEN_KEPT && k.bug != NO_SECOND_COPY) {
            rescue_copy_step(*w, true);
        } else if (k.bug != NO_FORCED_ACQUIRE) {
            propose(w, D, STEP(MOVE_ACQUIRE, .is_forced = true), "forced ACQUIRE");
        }
    } else if (verdict == MOVE_REPEAT && (!w->map.is_switched || w->map.is_unsettled)) {
        set_map(*w, (struct map){.has_move = true, .is_switched = true},
                "meta switches the map");
    } else if (verdict == MOVE_REPEAT && on_all_nodes(w) &&
               (is_held || k.bug == PURGE_ON_QUORUMS) &&
               propose(w, S, STEP(MOVE_PURGE), "PURGE in S") == MOVE_REPEAT &&
               is_held) {
        set_map(*w, (struct map){.is_switched = true}, "meta clears the move");
    }
}

static void settle_steps(const struct rescue *w)
{
    enum move_verdict verdict = propose(w, D, STEP(MOVE_ABORT), "ABORT in D");
    bool is_cleared = k.bug == SETTLE_CLEARS_ON_QUORUMS;

    if (verdict == MOVE_REFUSE && k.bug != SETTLE_IGNORES_DESTINATION) {
        propose(w, S, STEP(MOVE_RELEASE, .is_forced = true), "forced RELEASE");
    } else if (verdict != MOVE_APPLY &&
               propose(w, S, STEP(MOVE_ABORT), "ABORT in S") == MOVE_REPEAT) {
        /* Clients are served again. MOVE_GOAL_UNDO waits for all voters. */
        set_map(*w, (struct map){.has_move = !is_cleared, .is_canceled = !is_cleared},
                "meta settles the move as canceled");
    }
}

static bool has_aborted(const struct group *g)
{
    return (g->ended == M && g->version != M) || k.bug == ABORT_CLEARED_ON_QUORUMS;
}

static void driver_steps(struct rescue w)
{
    enum move_goal goal = goal_of(&w.log[S].g, &w.map);

    if (goal == MOVE_GOAL_COPY) {
        rescue_copy_step(w, false);
    } else if (goal == MOVE_GOAL_ABORT) {
        w.stage = 0;
        propose(&w, S, STEP(MOVE_ABORT), "ABORT in S");
    } else if (goal == MOVE_GOAL_UNDO && has_aborted(&w.survivor[S].g) &&
               propose(&w, D, STEP(MOVE_ABORT), "ABORT in D") == MOVE_REPEAT &&
               has_aborted(&w.survivor[D].g) && is_idle(&w.log[D].g)) {
        set_map(w, (struct map){0}, "meta clears the move");
    } else if (goal == MOVE_GOAL_SETTLE) {
        settle_steps(&w);
    } else if (goal == MOVE_GOAL_FORCE) {
        propose(&w, S, STEP(MOVE_RELEASE, .is_forced = true), "forced RELEASE");
    } else if (goal == MOVE_GOAL_FINISH) {
        finish_steps(&w);
    }
}

/* What a group does without the driver. The map is never older than the move. */
static void group_steps(struct rescue w, int group)
{
    bool is_unnamed = !w.map.has_move;

    if (w.log[group].g.move == M && is_unnamed && k.bug != UNNAMED_MOVE_STAYS_OPEN) {
        propose(&w, group, STEP(MOVE_ABORT), "ABORT of a move that the map lacks");
    }
    if (w.log[group].g.hidden != MOVE_HIDDEN_NONE) {
        struct move_step purge = {.verb = MOVE_PURGE};

        purge.move = is_unnamed && k.bug != UNNAMED_ROWS_STAY ? M : 0;
        propose(&w, group, &purge, "unasked PURGE");
    }
    if (!on_all_voters(&w, group)) {
        w.survivor[group] = w.log[group];
        rescue_add(w, group == S ? "all voters of S catch up"
                                 : "all voters of D catch up");
    }
}

static void adopt(struct log *log, int group, const struct map *m)
{
    bool has_handoff = m->is_switched && (!m->has_move || k.bug == ADOPT_TAKES_MOVE);

    *log = (struct log){.g.owns = group == S ? !m->is_switched : has_handoff};
    assert_true(applies(
        &log->g, &(struct move_step){.verb = MOVE_ADOPT, .move = has_handoff ? M : 0}));
}

/* A rescue may lose recent writes. Older rows must outlast it if a voter of each group
 * survives. The first loss of a whole group is also harmless while the other group has
 * the rows and the move can end there. */
static void limit_promise(struct rescue *w, const int fate[2])
{
    const struct group *s = &w->log[S].g;
    bool has_rows = s->owns || (s->hidden == MOVE_HIDDEN_KEPT &&
                                w->survivor[S].g.hidden != MOVE_HIDDEN_PURGING);

    w->has_lost_source |= fate[S] == FROM_NOTHING;
    w->promised &= (1 << NEW) - 1;
    if ((w->has_lost_source || fate[D] == FROM_NOTHING) &&
        (w->rescues > 0 || fate[S] == fate[D] ||
         (fate[S] == FROM_NOTHING && !w->log[D].g.owns && !w->map.is_switched) ||
         (fate[D] == FROM_NOTHING && !(has_rows && (s->owns || w->map.has_move))))) {
        w->promised = 0;
    }
}

static void rescue(struct rescue w, const int fate[2], struct map map)
{
    static const char *const names[3][3] = {
        {"rescue of meta", "rescue of D", "rescue, D empty"},
        {"rescue of S", "rescue of S and D", "rescue of S, D empty"},
        {"rescue, S empty", "rescue of D, S empty", "rescue, both empty"},
    };
    uint32_t reported = 0;
    uint32_t unreported = 0;

    w.is_releasing = fate[S] == KEEPS_QUORUM && map.has_move && w.stage == 4 &&
                     w.log[S].g.owns && on_all_voters(&w, D);
    w.has_crashed = false;
    map.is_unsettled = map.has_move;
    w.map = w.stored = map;
    for (int group = S; group <= D; group++) {
        if (fate[group] == FROM_SURVIVOR) {
            w.log[group] = w.survivor[group];
        } else if (fate[group] == FROM_NOTHING) {
            unreported = KV_MAX(unreported, w.log[group].rev);
            adopt(&w.log[group], group, &map);
        }
        w.log[group].g.rows[NEW] = w.survivor[group].g.rows[NEW] = 0;
        reported = KV_MAX(reported, w.log[group].rev);
    }
    for (int group = S; group <= D; group++) {
        struct log *log = &w.log[group];

        if (fate[group] != KEEPS_QUORUM) {
            log->rev = k.bug == REVISIONS_REUSED ? log->rev + REFOUND_STEP
                       : k.scenario->writes      ? reported + RESCUE_STEP
                                                 : 0;
            w.survivor[group] = *log;
        }
    }
    /* If a group that is far ahead of all reports is lost entirely, only the wall clock
     * keeps revisions from repeating. That is not modeled. */
    if (unreported > reported + REFOUND_STEP) {
        w.issued = 0;
    }
    limit_promise(&w, fate);
    w.rescues++;
    w.stage = 0;
    rescue_add(w, names[fate[S]][fate[D]]);
}

static bool serves(const struct rescue *w, int group)
{
    return w->log[group].g.owns &&
           (!w->map.is_unsettled || k.bug == UNSETTLED_GROUP_SERVES);
}

static void client_steps(struct rescue w, int group)
{
    struct log after = w.log[group];

    for (int row = 0; row < 3; row++) {
        require(after.g.rows[row] != 0 || (w.promised >> row & 1) == 0, WRONG_ROWS);
    }
    require(after.rev >= w.issued, OLD_REVISION);
    /* From the last IMPORT on, a write would only make RELEASE fail. */
    if (k.scenario->writes && after.g.rows[NEW] == 0 && w.stage < 4) {
        after.g.rows[NEW] = 1;
        w.issued = ++after.rev;
        w.promised |= 1 << NEW;
        append(w, group, after, group == S ? "a write in S" : "a write in D");
    }
}

static bool rescue_visit(const void *world)
{
    struct rescue w;

    memcpy(&w, world, sizeof(w));
    const struct group *named = &w.log[w.map.is_switched].g;

    require(!serves(&w, S) || !serves(&w, D), TWO_OWNERS);
    require(w.map.has_move || (named->owns && !w.log[!w.map.is_switched].g.owns),
            WRONG_OWNER);
    for (int group = S; group <= D; group++) {
        require(w.map.has_move || w.log[group].g.version == (w.map.is_switched ? M : 0),
                WRONG_OWNER);
        group_steps(w, group);
    }
    driver_steps(w);
    if (!on_all_nodes(&w)) {
        struct rescue after = w;

        after.stored = w.map;
        rescue_add(after, "all nodes store the map");
    }
    k.is_progress = false;
    for (int group = S; group <= D; group++) {
        if (serves(&w, group)) {
            client_steps(w, group);
        }
    }
    if (w.is_releasing) {
        propose(&w, S, STEP(MOVE_RELEASE, .attempt = w.log[S].g.attempt, .batch = 2),
                "a late RELEASE");
    }
    if (w.map.has_move && !w.map.is_switched && !w.map.is_unsettled) {
        set_map(w, (struct map){.has_move = true, .is_canceled = true}, "cancel");
    }
    for (int i = 0; i < 9 && w.rescues < k.scenario->rescues; i++) {
        int fate[] = {i / 3, i % 3};

        rescue(w, fate, w.map);
        if (!on_all_nodes(&w)) {
            rescue(w, fate, w.stored);
        }
        if (!w.has_proposed) { /* An old copy of the map, from before the move. */
            rescue(w, fate, (struct map){0});
        }
    }
    return !w.map.has_move && is_idle(&w.log[S].g) && is_idle(&w.log[D].g);
}

static void rescue_run(void)
{
    struct rescue w = {.log[S].g = {.owns = true, .rows = {1, 1}},
                       .map.has_move = true,
                       .promised = (1 << NEW) - 1};

    w.log[k.scenario->ahead].rev = k.scenario->writes ? FAR_AHEAD : 0;
    memcpy(w.survivor, w.log, sizeof(w.log));
    explore(&w, sizeof(w), rescue_visit);
}

/* ---- tests ---- */

static const struct scenario scenarios[] = {
    {handoff_run, .home = D, .first = MOVING},
    {handoff_run, .home = D, .first = FIXED},
    {handoff_run, .home = S, .first = MOVING},
    {handoff_run, .home = S, .first = FIXED},
    {handoff_run, .home = OTHER, .first = MOVING},
    {handoff_run, .home = OTHER, .first = FIXED},
    {rescue_run, .rescues = 1, .writes = true, .ahead = S},
    {rescue_run, .rescues = 1, .writes = true, .ahead = D},
    {rescue_run, .rescues = 3},
    {rescue_run, .rescues = 2, .writes = true, .ahead = D},
};

static void run(size_t scenario, enum bug bug, const char *expected)
{
    k.scenario = &scenarios[scenario];
    k.bug = bug;
    k.scenario->run();
    if (k.violation != expected || getenv("KV_MODEL_SHOW") != NULL) {
        print_message("scenario %zu, bug %d: %s\n", scenario, (int)bug,
                      k.violation != NULL ? k.violation : "no violation");
        print_path();
    }
    assert_ptr_equal(k.violation, expected);
}

static void rules_hold_in_every_state(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof(scenarios) / sizeof(scenarios[0]); i++) {
        run(i, NO_BUG, NULL);
        print_message("%7u states: scenario %zu (%s)\n", k.count, i,
                      scenarios[i].rescues > 0 ? "rescue" : "handoff");
    }
}

static void each_handoff_bug_is_found(void **state)
{
    (void)state;
    run(0, RELEASE_AT_ANY_INDEX, WRONG_ROWS);
    run(0, RELEASE_BEFORE_ACK, NO_COPY);
    run(0, ACQUIRE_ON_PROPOSAL, TWO_OWNERS);
    run(0, BEGIN_AFTER_RELEASE, NO_COPY);
    run(0, ABORT_WITHOUT_SOURCE, NO_COPY);
    run(0, IMPORT_OF_OLD_ATTEMPT, NO_COPY);
    run(0, NO_PURGE_BETWEEN_ATTEMPTS, WRONG_ROWS);
    run(0, DELETES_NOT_TRACKED, WRONG_ROWS);
    run(0, RECEIPTS_NOT_COPIED, WRONG_ROWS);
    run(0, NO_OWNERSHIP_CHECK, WRONG_ROWS);
    run(1, PARTS_NOT_DRAINED, WRONG_ROWS);
    run(0, NO_ALTERNATE_HASH, WRONG_ANSWER);
    run(0, RETIRED_WITH_DECISION, WRONG_ROWS);
    run(0, RETIRED_COORDINATOR_AWAITED, NO_END);
    run(1, RETIRED_PARTICIPANT_AWAITED, NO_END);
    run(0, ABORT_ON_OLDER_MAP, NO_COPY);
    run(2, NO_UNASKED_PURGE, NO_END);
}

static void each_rescue_bug_is_found(void **state)
{
    (void)state;
    run(6, UNSETTLED_GROUP_SERVES, TWO_OWNERS);
    run(7, REVISIONS_REUSED, OLD_REVISION);
    run(8, PURGE_ON_QUORUMS, WRONG_ROWS);
    run(6, HANDOFF_CLEARED_ON_QUORUMS, WRONG_OWNER);
    run(6, BEGIN_BEFORE_MAP_STORED, WRONG_OWNER);
    run(6, COPY_ON_QUORUMS, WRONG_ROWS);
    run(6, ABORT_CLEARED_ON_QUORUMS, WRONG_OWNER);
    run(8, SETTLE_CLEARS_ON_QUORUMS, WRONG_OWNER);
    run(6, SETTLE_IGNORES_DESTINATION, TWO_OWNERS);
    run(6, ADOPT_TAKES_MOVE, WRONG_ROWS);
    run(6, NO_SECOND_COPY, WRONG_ROWS);
    run(6, NO_FORCED_ACQUIRE, NO_END);
    run(6, UNNAMED_MOVE_STAYS_OPEN, NO_END);
    run(6, UNNAMED_ROWS_STAY, NO_END);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rules_hold_in_every_state),
        cmocka_unit_test(each_handoff_bug_is_found),
        cmocka_unit_test(each_rescue_bug_is_found),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/move_model", tests, NULL, NULL);
}
