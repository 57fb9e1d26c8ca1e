/* tests/server/lock/test_binding_model.c - a model of a leased key and the end of its
 * lease.
 *
 * One key and one lock share a slot. The lock is granted twice. The model follows every
 * order in which a leader proposes and applies puts with and without a lease, writes
 * that keep the binding, Redis writes, a cross-group transaction, the ends of leases
 * and expiry entries, beside a backup and a move of the slot. Quorum reads are covered
 * by what they rely on: only an entry that is pending for the key changes it. */
#include "server/apply/binding_rule.h"
#include "tests/server/model_search.h"

enum {
    LOG_MAX = 3, /* Unapplied entries. */
    WRITES_MAX = 3,
    TOKENS = 2,
};

enum entry {
    ENTRY_NONE,
    ENTRY_PUT, /* Plus the token, or 0 for no lease. */
    ENTRY_KEEP = ENTRY_PUT + TOKENS + 1,
    ENTRY_REDIS, /* Changes a part of the value that it has read, and keeps the TTL. */
    ENTRY_PREPARE,
    ENTRY_COMMIT,
    ENTRY_ABORT,
    ENTRY_RELEASE,
    ENTRY_EXPIRE,
};

enum bug {
    BUG_NONE,
    BUG_RELEASE_DELETES,
    BUG_REWRITE_STAYS_BOUND,
    BUG_KEEP_UNBINDS,
    BUG_LATE_PUT_PASSES,
    BUG_LATE_PREPARE_PASSES,
    BUG_COMMIT_BINDS,
    BUG_REPLY_AT_ONCE,
    BUG_REPLY_IGNORES_PREPARED,
    BUG_EVAL_AT_ONCE,
    BUG_EXPIRE_IGNORES_LOCKS,
    BUG_EXPIRE_IGNORES_BARRIER,
    BUG_BACKUP_IGNORES_LEASED,
    BUG_MOVE_DROPS_BINDING,
    BUG_MOVE_MISSES_END,
};

static const char EARLY[] = "a key is deleted although no lease of it has ended";
static const char STAYS[] = "a key outlives its lease and is not due";
static const char SEEN[] = "a key of a lease exists after the reply to its release";
static const char HIDDEN[] = "a key changes by an entry that quorum reads ignore";
static const char LOCKED[] = "a key changes while a transaction has locked it";
static const char BARRIER[] = "a key changes during a backup barrier";
static const char PATCH[] = "a Redis write changes a value that it has not read";
static const char BACKUP[] = "a backup has a leased key, or lacks another";

struct key {
    uint8_t exists, token, is_due;
};

struct world {
    struct key key, copy; /* `copy` is the destination's. */
    uint8_t log[LOG_MAX];
    uint8_t holder;   /* Tokens below it have ended; TOKENS + 1: the lock is free. */
    uint8_t prepared; /* The token of a prepared put. */
    /* A waiting reply covers the tokens up to this one, and the put that was prepared
     * when it began to wait. */
    uint8_t awaited, awaits_prepared;
    uint8_t writes, has_prepared, is_dirty, has_moved, barrier, in_backup;
    /* What the checks remember. */
    uint8_t lease;   /* The lease that the key's writers asked for. */
    uint8_t replied; /* The ends of tokens up to this one were reported. */
    uint8_t unused[3];
};

enum {
    BARRIER_HOLDS = 1,
    BARRIER_OVER
};

struct model {
    struct search search;
    enum bug bug;
};

static bool log_has(const struct world *w, enum entry entry)
{
    return memchr(w->log, (int)entry, LOG_MAX) != NULL;
}

/* ---- apply ---- */

/* Every write is an event, from which a backup learns whether the key is leased. */
static void key_write(const struct model *m, struct world *w, struct key key)
{
    w->key = key;
    w->is_dirty = true;
    if (key.token == 0 || m->bug != BUG_BACKUP_IGNORES_LEASED) {
        w->in_backup = key.exists && key.token == 0;
    }
}

static void put(const struct model *m, struct world *w, uint8_t token, bool is_decided)
{
    bool is_held = token == w->holder ||
                   (m->bug == BUG_LATE_PUT_PASSES && !is_decided) ||
                   (m->bug == BUG_COMMIT_BINDS && is_decided);
    enum binding_verdict verdict = binding_rule_put(is_held, is_decided);
    struct key key = {true, token, token != 0 && verdict == BINDING_DUE};

    if (token != 0 && verdict == BINDING_REFUSED) {
        return;
    }
    if (token == 0 && m->bug == BUG_REWRITE_STAYS_BOUND) {
        key.token = w->key.token;
    }
    w->lease = token;
    key_write(m, w, key);
}

static void keep(const struct model *m, struct world *w)
{
    struct key key = m->bug == BUG_KEEP_UNBINDS ? (struct key){0} : w->key;

    key.exists = true;
    key_write(m, w, key);
}

static void key_expire(struct model *m, struct world *w)
{
    search_require(&m->search, w->lease != 0 && w->lease < w->holder, EARLY);
    w->lease = 0;
    key_write(m, w, (struct key){0});
}

static void release(struct model *m, struct world *w)
{
    if (w->key.token != w->holder++) {
        return;
    }
    if (m->bug == BUG_RELEASE_DELETES) {
        key_expire(m, w);
    } else {
        w->key.is_due = true;
        w->is_dirty |= m->bug != BUG_MOVE_MISSES_END;
    }
}

/* A write that meets the key lock of the prepared put changes nothing. */
static void entry_apply(struct model *m, struct world *w, enum entry entry)
{
    if (entry == ENTRY_RELEASE) {
        release(m, w);
    } else if (entry == ENTRY_COMMIT || entry == ENTRY_ABORT) {
        if (entry == ENTRY_COMMIT && w->prepared != 0) {
            put(m, w, w->prepared, true);
        }
        w->prepared = w->awaits_prepared = 0;
    } else if (entry == ENTRY_EXPIRE) {
        if (w->key.is_due && (w->prepared == 0 || m->bug == BUG_EXPIRE_IGNORES_LOCKS)) {
            key_expire(m, w);
        }
    } else if (entry == ENTRY_REDIS) {
        search_require(&m->search, w->key.exists, PATCH);
        keep(m, w);
    } else if (w->prepared != 0) {
        return;
    } else if (entry == ENTRY_PREPARE && m->bug == BUG_LATE_PREPARE_PASSES) {
        w->prepared = w->holder - 1;
    } else if (entry == ENTRY_PREPARE) {
        /* With a former token, the vote refuses the put, which then never commits. */
        w->prepared = w->holder <= TOKENS ? w->holder : 0;
    } else if (entry == ENTRY_KEEP) {
        keep(m, w);
    } else {
        put(m, w, (uint8_t)(entry - ENTRY_PUT), false);
    }
}

static void apply(struct model *m, struct world w)
{
    enum entry entry = w.log[0];
    const struct world before = w;
    bool is_changed;

    memmove(w.log, w.log + 1, LOG_MAX - 1);
    w.log[LOG_MAX - 1] = ENTRY_NONE;
    entry_apply(m, &w, entry);
    is_changed = w.key.exists != before.key.exists;
    search_require(&m->search, !is_changed || entry != ENTRY_RELEASE, HIDDEN);
    search_require(&m->search,
                   !is_changed || before.prepared == 0 || entry == ENTRY_COMMIT,
                   LOCKED);
    search_require(&m->search,
                   !is_changed || w.barrier != BARRIER_HOLDS || entry == ENTRY_COMMIT,
                   BARRIER);
    search_add(&m->search, &w);
}

/* ---- the leader ---- */

static void propose(struct model *m, struct world w, int entry)
{
    uint8_t *end = memchr(w.log, ENTRY_NONE, LOG_MAX);

    if (end != NULL) {
        *end = (uint8_t)entry;
        search_add(&m->search, &w);
    }
}

/* A Redis write waits for key locks, and for other kinds of writes to its key. */
static bool may_evaluate(const struct model *m, const struct world *w)
{
    for (int i = 0; i < LOG_MAX; i++) {
        if (w->log[i] >= ENTRY_PUT && w->log[i] <= ENTRY_ABORT) {
            return false;
        }
    }
    return w->key.exists && w->prepared == 0 &&
           (m->bug == BUG_EVAL_AT_ONCE ||
            !binding_rule_delays_eval(w->key.token != 0, log_has(w, ENTRY_EXPIRE)));
}

static void writes_propose(struct model *m, struct world w)
{
    w.writes++;
    for (int token = 0; token <= TOKENS && token <= w.holder; token++) {
        propose(m, w, ENTRY_PUT + token);
    }
    propose(m, w, ENTRY_KEEP);
    if (may_evaluate(m, &w)) {
        propose(m, w, ENTRY_REDIS);
    }
    if (!w.has_prepared) {
        w.has_prepared = true;
        propose(m, w, ENTRY_PREPARE);
    }
}

static void reply(struct model *m, struct world w)
{
    bool has_prepared_put = w.awaits_prepared && w.prepared < w.holder &&
                            m->bug != BUG_REPLY_IGNORES_PREPARED;

    if (w.awaited == w.replied) {
        w.awaited = w.holder - 1;
        w.awaits_prepared = w.awaited != w.replied && w.prepared != 0;
    } else if (m->bug == BUG_REPLY_AT_ONCE ||
               !binding_rule_delays_reply(w.key.is_due, has_prepared_put)) {
        w.replied = w.awaited;
        w.awaits_prepared = false;
    }
    search_add(&m->search, &w);
}

/* The source copies changed rows, and hands the slot over once nothing is left. */
static void move(struct model *m, struct world w)
{
    if (w.is_dirty) {
        w.copy = m->bug == BUG_MOVE_DROPS_BINDING ? (struct key){w.key.exists, 0, false}
                                                  : w.key;
        w.is_dirty = false;
    } else if (w.log[0] == ENTRY_NONE && w.prepared == 0) {
        w.key = w.copy;
        w.has_moved = true;
    }
    search_add(&m->search, &w);
}

static void steps_add(struct model *m, const struct world *w)
{
    bool holds = w->barrier == BARRIER_HOLDS;
    struct world next = *w;

    if (w->log[0] != ENTRY_NONE) {
        apply(m, *w);
    }
    if (!holds && w->writes < WRITES_MAX) {
        writes_propose(m, *w);
    }
    if (w->holder <= TOKENS && !log_has(w, ENTRY_RELEASE)) {
        propose(m, *w, ENTRY_RELEASE);
    }
    /* Another key may be due, so an EXPIRE can be proposed at any time. */
    if ((!holds || m->bug == BUG_EXPIRE_IGNORES_BARRIER) && !log_has(w, ENTRY_EXPIRE)) {
        propose(m, *w, ENTRY_EXPIRE);
    }
    if (w->prepared != 0) {
        propose(m, *w, ENTRY_COMMIT);
        propose(m, *w, ENTRY_ABORT);
    }
    reply(m, *w);
    if (!w->has_moved) {
        move(m, *w);
    }
    if (holds || (w->barrier == 0 && w->log[0] == ENTRY_NONE)) {
        next.barrier++;
        search_add(&m->search, &next);
    }
}

static struct search model_run(enum bug bug)
{
    struct model m = {.bug = bug};
    struct world w = {.holder = 1};

    search_init(&m.search, sizeof w);
    search_add(&m.search, &w);
    while (search_next(&m.search, &w)) {
        bool has_ended = w.lease != 0 && w.lease < w.holder;

        search_require(&m.search, !has_ended || w.key.is_due, STAYS);
        search_require(&m.search, w.lease == 0 || w.lease > w.replied, SEEN);
        search_require(&m.search,
                       w.in_backup == (w.key.exists && w.key.token == 0) || w.has_moved,
                       BACKUP);
        steps_add(&m, &w);
    }
    search_close(&m.search);
    return m.search;
}

static void the_rules_hold_in_every_state(void **state)
{
    struct search s = model_run(BUG_NONE);

    (void)state;
    assert_violation(BUG_NONE, s.violation, NULL);
    print_message("%u states\n", s.count);
    assert_true(s.count > 10000);
}

static void each_rule_is_needed(void **state)
{
    static const char *const violations[] = {
        [BUG_RELEASE_DELETES] = HIDDEN,       [BUG_REWRITE_STAYS_BOUND] = EARLY,
        [BUG_KEEP_UNBINDS] = STAYS,           [BUG_LATE_PUT_PASSES] = STAYS,
        [BUG_COMMIT_BINDS] = STAYS,           [BUG_REPLY_AT_ONCE] = SEEN,
        [BUG_REPLY_IGNORES_PREPARED] = SEEN,  [BUG_EVAL_AT_ONCE] = PATCH,
        [BUG_EXPIRE_IGNORES_LOCKS] = LOCKED,  [BUG_EXPIRE_IGNORES_BARRIER] = BARRIER,
        [BUG_BACKUP_IGNORES_LEASED] = BACKUP, [BUG_MOVE_DROPS_BINDING] = STAYS,
        [BUG_MOVE_MISSES_END] = STAYS,        [BUG_LATE_PREPARE_PASSES] = SEEN,
    };

    (void)state;
    for (int bug = BUG_NONE + 1; bug <= BUG_MOVE_MISSES_END; bug++) {
        assert_violation(bug, model_run((enum bug)bug).violation, violations[bug]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_rules_hold_in_every_state),
        cmocka_unit_test(each_rule_is_needed),
    };

    return cmocka_run_group_tests_name("server/binding_model", tests, NULL, NULL);
}
