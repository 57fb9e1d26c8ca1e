/* server/apply/move_rule.h - the rules by which slots move from one group to another.
 *
 * A move takes slots from a source group to a destination. Its id is the epoch of the
 * cluster map that announced it. The source's leader drives it:
 *
 *   source       BEGIN ───────────────────────► RELEASE ──────────────────► PURGE...
 *   destination        BEGIN ──► IMPORT...              ──► ACQUIRE
 *   meta                                                          ──► switch ──► clear
 *
 * RELEASE decides the handoff. It counts only if it directly follows the entry whose
 * state the destination has copied, so a write that slips through makes it fail. The
 * source's log orders RELEASE against ABORT, and the destination never gives up by
 * itself. No clock decides who owns a slot. server/reshard/move_driver.c has the steps,
 * and docs/sharding.md the overview.
 *
 * The rules are pure functions so that the models in
 * tests/server/reshard/test_move_model*.c can check them in every reachable state.
 *
 * Threads: any. */
#ifndef KV_SERVER_APPLY_MOVE_RULE_H
#define KV_SERVER_APPLY_MOVE_RULE_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/base/check.h"

enum {
    /* ACQUIRE skips this many revisions. A revision that is so far ahead of what a node
     * knows of the group tells the node that it may have missed a handoff. */
    MOVE_REV_GAP = 65536,
    /* An imported key that is due before ACQUIRE is kept for this much longer. */
    MOVE_POSTPONE_MS = 1000,
};

/* In the order of the entry kinds COMMAND_MOVE_*. */
enum move_verb {
    MOVE_BEGIN,
    MOVE_IMPORT,
    MOVE_RELEASE,
    MOVE_ACQUIRE,
    MOVE_ABORT,
    MOVE_PURGE,
    MOVE_ADOPT, /* After a rescue, an empty group takes slots and a version. */
};

/* The body of an entry. Fields that a verb does not use are zero. */
struct move_step {
    enum move_verb verb;
    uint64_t move;    /* ADOPT: the version. PURGE: 0, or the move whose rows may go. */
    bool is_inbound;  /* BEGIN: in the destination. */
    bool is_forced;   /* After a rescue: the group's log may lack earlier steps. */
    uint16_t peer;    /* BEGIN, RELEASE, ACQUIRE: the other group. */
    uint64_t attempt; /* The revision of the source's BEGIN. */
    uint64_t batch;   /* IMPORT: its number, from 1. RELEASE, ACQUIRE: the last one. */
    /* RELEASE: the index of the entry that it must follow. ACQUIRE: the revision of
     * RELEASE. PURGE: the number of rows to examine. ADOPT: the least revision. */
    uint64_t number;
    uint64_t time_ms;    /* IMPORT: the source's time. ACQUIRE: the stamp floor. */
    uint64_t created_ms; /* ACQUIRE: when the source was created. */
    /* IMPORT: rows. BEGIN, RELEASE, ACQUIRE, ADOPT: a bitmap of slots. */
    struct kv_bytes data;
};

/* Rows of slots that the group does not own. No client sees them. */
enum move_hidden {
    MOVE_HIDDEN_NONE,
    MOVE_HIDDEN_IMPORTED, /* The copy of the open move. */
    MOVE_HIDDEN_KEPT,     /* Released, but kept in case a rescue needs them. */
    MOVE_HIDDEN_PURGING,
};

/* A group's replicated part in moves. */
struct move_state {
    uint64_t version; /* The move of its latest handoff; 0: none. */
    uint64_t ended;   /* The latest move that was handed off or aborted here. */
    uint64_t move;    /* The open move; 0: none, and the next three are zero too. */
    uint64_t attempt;
    uint64_t batch; /* The last IMPORT. */
    bool is_inbound;
    enum move_hidden hidden;
};

/* What else is true of the group when the entry is applied. */
struct move_facts {
    uint64_t index;    /* Of the entry. */
    bool has_slots;    /* OWN_SLOTS or ADOPT is applied. */
    bool owns_all;     /* Of the step's slots. */
    bool owns_any;     /* The same. */
    bool has_prepared; /* A part of a cross-group transaction holds locks. */
};

enum move_verdict {
    MOVE_APPLY,
    MOVE_REPEAT, /* It has already taken effect. */
    MOVE_WAIT,   /* It can take effect later, for example after a purge. */
    MOVE_REFUSE,
};

/* ---- entries ---- */

static inline bool move_rule_is_current(const struct move_state *s,
                                        const struct move_step *step, bool is_inbound)
{
    return s->move == step->move && s->attempt == step->attempt &&
           s->is_inbound == is_inbound;
}

static inline enum move_verdict move_rule_begin_out(const struct move_state *s,
                                                    const struct move_step *step,
                                                    const struct move_facts *f)
{
    if (step->is_forced) { /* It only numbers an attempt to copy the kept rows. */
        return s->version == step->move ? MOVE_APPLY : MOVE_REFUSE;
    }
    if (step->move <= s->ended || step->move < s->move || !f->owns_all) {
        return MOVE_REFUSE;
    }
    /* A purge that outlasted RELEASE would delete rows that must be kept. */
    return s->hidden == MOVE_HIDDEN_NONE ? MOVE_APPLY : MOVE_WAIT;
}

static inline enum move_verdict move_rule_begin_in(const struct move_state *s,
                                                   const struct move_step *step,
                                                   const struct move_facts *f)
{
    if (move_rule_is_current(s, step, true)) {
        return MOVE_REPEAT;
    }
    if (step->move <= (step->is_forced ? s->version : s->ended) || f->owns_any ||
        step->move < s->move || (step->move == s->move && step->attempt < s->attempt)) {
        return MOVE_REFUSE;
    }
    return MOVE_APPLY;
}

static inline enum move_verdict move_rule_import(const struct move_state *s,
                                                 const struct move_step *step)
{
    if (!move_rule_is_current(s, step, true) || step->batch > s->batch + 1) {
        return MOVE_REFUSE;
    }
    if (step->batch <= s->batch) {
        return MOVE_REPEAT;
    }
    return s->hidden == MOVE_HIDDEN_PURGING ? MOVE_WAIT : MOVE_APPLY;
}

static inline enum move_verdict move_rule_handoff(const struct move_state *s,
                                                  const struct move_step *step,
                                                  const struct move_facts *f)
{
    bool is_inbound = step->verb == MOVE_ACQUIRE;
    bool is_ready;

    if (step->move <= s->version) {
        return MOVE_REPEAT;
    }
    if (step->is_forced) {
        return MOVE_APPLY;
    }
    if (!move_rule_is_current(s, step, is_inbound)) {
        return MOVE_REFUSE;
    }
    if (is_inbound) {
        is_ready = step->batch == s->batch && s->hidden != MOVE_HIDDEN_PURGING;
    } else {
        is_ready = f->index == step->number + 1 && !f->has_prepared;
    }
    return is_ready ? MOVE_APPLY : MOVE_REFUSE;
}

/* Decides whether an entry takes effect. Only MOVE_APPLY changes the state. */
static inline enum move_verdict move_rule_check(const struct move_state *s,
                                                const struct move_step *step,
                                                const struct move_facts *f)
{
    if (!f->has_slots) {
        return step->verb == MOVE_ADOPT ? MOVE_APPLY : MOVE_WAIT;
    }
    switch (step->verb) {
    case MOVE_BEGIN:
        if (step->is_inbound) {
            return move_rule_begin_in(s, step, f);
        }
        return move_rule_begin_out(s, step, f);
    case MOVE_IMPORT:
        return move_rule_import(s, step);
    case MOVE_RELEASE:
    case MOVE_ACQUIRE:
        return move_rule_handoff(s, step, f);
    case MOVE_ABORT:
        if (step->move <= s->version) {
            return MOVE_REFUSE;
        }
        if (step->move <= s->ended && s->move != step->move) {
            return MOVE_REPEAT;
        }
        return MOVE_APPLY;
    case MOVE_PURGE:
        if (s->hidden == MOVE_HIDDEN_PURGING ||
            (s->hidden == MOVE_HIDDEN_KEPT && step->move == s->version)) {
            return MOVE_APPLY;
        }
        return MOVE_REPEAT;
    case MOVE_ADOPT:
        break;
    }
    return MOVE_REFUSE;
}

static inline void move_rule_end(struct move_state *s, uint64_t move)
{
    s->ended = KV_MAX(s->ended, move);
    if (s->move <= move) {
        s->move = s->attempt = s->batch = 0;
        s->is_inbound = false;
        if (s->hidden == MOVE_HIDDEN_IMPORTED) {
            s->hidden = MOVE_HIDDEN_PURGING;
        }
    }
}

/* The effect of an entry with the verdict MOVE_APPLY and the revision `rev`. After a
 * PURGE that finds no more rows, the caller sets `hidden` to MOVE_HIDDEN_NONE. */
static inline void move_rule_apply(struct move_state *s, const struct move_step *step,
                                   const struct move_facts *f, uint64_t rev)
{
    bool has_hidden = s->hidden != MOVE_HIDDEN_NONE;

    if (step->verb == MOVE_BEGIN && (step->is_inbound || !step->is_forced)) {
        s->move = step->move;
        s->attempt = step->is_inbound ? step->attempt : rev;
        s->batch = 0;
        s->is_inbound = step->is_inbound;
        s->hidden = has_hidden ? MOVE_HIDDEN_PURGING : MOVE_HIDDEN_NONE;
    } else if (step->verb == MOVE_IMPORT) {
        s->batch = step->batch;
        s->hidden = MOVE_HIDDEN_IMPORTED;
    } else if (step->verb == MOVE_PURGE) {
        s->hidden = MOVE_HIDDEN_PURGING;
    } else if (step->verb == MOVE_ABORT) {
        move_rule_end(s, step->move);
    } else if (step->verb != MOVE_BEGIN) {
        if (step->verb == MOVE_RELEASE && !has_hidden && f->owns_any) {
            s->hidden = MOVE_HIDDEN_KEPT;
        } else if (step->verb == MOVE_ACQUIRE && s->hidden == MOVE_HIDDEN_IMPORTED &&
                   s->move == step->move) {
            s->hidden = MOVE_HIDDEN_NONE;
        } else if (has_hidden) {
            s->hidden = MOVE_HIDDEN_PURGING;
        }
        s->version = step->move;
        move_rule_end(s, step->move);
    }
}

/* The revision of ACQUIRE. It is above every revision that the slots had, and far above
 * every revision that the destination had. */
static inline uint64_t move_rule_acquire_rev(uint64_t release_rev, uint64_t own_rev)
{
    return KV_MAX(release_rev, own_rev) + MOVE_REV_GAP;
}

/* ---- the source's leader ---- */

/* What the cluster map says of the current move. */
struct move_order {
    uint64_t move;
    bool is_canceled;
    bool is_switched;  /* The map routes the slots to the destination. */
    bool is_unsettled; /* A rescue interrupted it. Neither group serves clients. */
};

enum move_goal {
    MOVE_GOAL_NONE,
    MOVE_GOAL_COPY,  /* BEGIN in both groups, IMPORT, RELEASE. */
    MOVE_GOAL_ABORT, /* ABORT in the source. */
    MOVE_GOAL_UNDO,  /* ABORT in the destination, then clear the move. */
    /* ABORT in the destination, then in the source. The move then counts as settled and
     * canceled, because it must not be cleared before all voters hold ABORT. If the
     * destination refuses, it has acquired the slots, and RELEASE is forced. */
    MOVE_GOAL_SETTLE,
    MOVE_GOAL_FORCE, /* A forced RELEASE. */
    /* ACQUIRE, switch the map, PURGE, clear the move. If the move is unsettled and the
     * destination refuses ACQUIRE, the kept rows are copied in a new attempt; without
     * kept rows, ACQUIRE is forced. */
    MOVE_GOAL_FINISH,
};

/* What the source's leader does next, once it has applied the log that it inherited. */
static inline enum move_goal move_rule_goal(const struct move_state *s,
                                            const struct move_order *o)
{
    if (s->version >= o->move) {
        return s->version == o->move ? MOVE_GOAL_FINISH : MOVE_GOAL_NONE;
    }
    if (o->is_unsettled) {
        return o->is_switched ? MOVE_GOAL_FORCE : MOVE_GOAL_SETTLE;
    }
    if (o->is_switched) {
        return MOVE_GOAL_NONE; /* This leader was deposed before RELEASE. */
    }
    return s->ended >= o->move ? MOVE_GOAL_UNDO
           : o->is_canceled    ? MOVE_GOAL_ABORT
                               : MOVE_GOAL_COPY;
}

/* ---- time ----
 *
 * Group clocks can differ by hours, so a handoff adjusts neither clock. Expiry times
 * are translated instead. */

/* When an imported key expires: it keeps the lifetime that it had left at `source_ms`,
 * and so never expires early. */
static inline uint64_t move_rule_key_until(uint64_t until_ms, uint64_t source_ms,
                                           uint64_t own_ms)
{
    return own_ms + (until_ms > source_ms ? until_ms - source_ms : 1);
}

/* A receipt must last as long as a retry's stamp is accepted, which depends on the
 * original expiry, and an idempotency key for its remaining lifetime. */
static inline uint64_t move_rule_receipt_until(uint64_t until_ms, uint64_t source_ms,
                                               uint64_t own_ms)
{
    return KV_MAX(until_ms, move_rule_key_until(until_ms, source_ms, own_ms));
}

/* The time against which a request's stamp is checked. The source has deleted the
 * receipts that expired by its own clock, so ACQUIRE raises the destination's stamp
 * floor to the source's stamp time at RELEASE. Receipts expire by group time alone. */
static inline uint64_t move_rule_stamp_time(uint64_t time_ms, uint64_t stamp_floor_ms)
{
    return KV_MAX(time_ms, stamp_floor_ms);
}

#endif
