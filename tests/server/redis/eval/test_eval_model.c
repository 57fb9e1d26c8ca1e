/* tests/server/redis/eval/test_eval_model.c - exhaustive model check of command batch
 * replication.
 *
 * The leader evaluates a batch and logs only its effects (server/feature/group_eval.c).
 * The guarantee: when the entry is applied, the effects equal those of evaluating the
 * batch at that log position, and a batch with a sequence number takes effect once.
 *
 * The model has one key, two numbered INCRs that may each arrive twice, a plain put, a
 * TTL that expires, a Raft core that refuses a proposal, and leader changes. It
 * explores every order of these events, with all rules and then without each rule. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum rule {
    RULE_AHEAD,   /* A batch sees the effects of batches not yet applied. */
    RULE_OTHERS,  /* A batch waits for other entries that may change its keys. */
    RULE_TERM,    /* A new leader first applies its inherited entries. */
    RULE_REFUSED, /* Effects that the core did not append are discarded. */
    RULE_DUE,     /* An expired key is absent even before it is deleted. */
    RULE_RECEIPT, /* The stored result is looked up before evaluation. */
    RULES_COUNT,
};

enum kind {
    NOOP,
    PUT,
    EXPIRE,
    RUN
};

enum event {
    RUN_A,
    RUN_B,
    RUN_REFUSED,
    DO_PUT,
    DO_EXPIRE,
    TICK,
    APPLY,
    NEW_LEADER_KEEPS,
    NEW_LEADER_CUTS,
    EVENTS_COUNT,
};

enum {
    LOG_MAX = 6,
    DEPTH = 8
};

struct rows {
    int value;        /* 0: no such key. */
    bool ends;        /* Expires at time 1. */
    bool receipts[2]; /* One per batch. */
};

struct entry {
    enum kind kind;
    int time, who;
    bool has_effects;
    struct rows after;
};

struct world {
    struct rows state;
    struct entry log[LOG_MAX]; /* [applied, last) wait. */
    int applied, last, time;
    int term_begin;    /* Entries before it are of other leaders. */
    int ahead_index;   /* `ahead` counts while applied is below it. */
    struct rows ahead; /* Written by this leader's batches. */
    int wait_for;
    int sent[2];
};

struct walk {
    enum rule without; /* RULES_COUNT: all hold. */
    uint64_t orders, runs_applied;
    bool is_broken;
};

static struct rows incr(struct rows r, int who, bool is_due)
{
    if (r.ends && is_due) {
        r.value = 0;
        r.ends = false;
    }
    r.value++;
    r.receipts[who] = true;
    return r;
}

static bool append(struct world *w, struct entry e)
{
    if (w->last == LOG_MAX) {
        return false;
    }
    e.time = w->time;
    w->log[w->last++] = e;
    return true;
}

static bool may_evaluate(const struct walk *k, const struct world *w)
{
    for (int i = w->applied; i < w->last; i++) {
        if (w->log[i].kind == PUT && k->without != RULE_OTHERS) {
            return false;
        }
    }
    return w->applied >= w->wait_for &&
           (w->applied >= w->term_begin || k->without == RULE_TERM);
}

static bool run(const struct walk *k, struct world *w, int who, bool is_refused)
{
    bool is_ahead = w->applied < w->ahead_index && k->without != RULE_AHEAD;
    struct rows seen = is_ahead ? w->ahead : w->state;
    struct entry e = {.kind = RUN, .who = who};

    if (w->sent[who] == 2 || w->last == LOG_MAX || !may_evaluate(k, w)) {
        return false;
    }
    e.has_effects = !seen.receipts[who] || k->without == RULE_RECEIPT;
    if (e.has_effects) {
        e.after = incr(seen, who, w->time >= 1 && k->without != RULE_DUE);
        w->ahead = e.after;
        w->ahead_index = w->last + 1;
    }
    if (is_refused && k->without != RULE_REFUSED) {
        w->ahead_index = 0;
        w->wait_for = w->last;
    }
    w->sent[who] += !is_refused;
    return is_refused || append(w, e);
}

static void apply(struct walk *k, struct world *w)
{
    const struct entry *e = &w->log[w->applied++];
    struct rows *s = &w->state;

    if (e->kind == PUT) {
        s->value = 10;
        s->ends = false;
    } else if (e->kind == EXPIRE && s->ends && e->time >= 1) {
        s->value = 0;
        s->ends = false;
    } else if (e->kind == RUN) {
        struct rows right = incr(*s, e->who, e->time >= 1);

        k->runs_applied++;
        k->is_broken |= e->has_effects == s->receipts[e->who];
        if (e->has_effects) {
            k->is_broken |=
                e->after.value != right.value || e->after.ends != right.ends;
            *s = right;
        }
    }
}

static bool new_leader(struct world *w, bool cuts)
{
    if (cuts && w->last == w->applied) {
        return false;
    }
    w->last -= cuts;
    w->ahead_index = 0;
    w->wait_for = 0;
    w->term_begin = w->last + 1;
    return append(w, (struct entry){.kind = NOOP});
}

/* Returns false if the event is impossible in this state. */
static bool happen(struct walk *k, struct world *w, enum event e)
{
    switch (e) {
    case RUN_A:
    case RUN_B:
        return run(k, w, e == RUN_B, false);
    case RUN_REFUSED:
        return run(k, w, 1, true);
    case DO_PUT:
    case DO_EXPIRE:
        return append(w, (struct entry){.kind = e == DO_PUT ? PUT : EXPIRE});
    case TICK:
        return w->time++ == 0;
    case APPLY:
        if (w->applied == w->last) {
            return false;
        }
        apply(k, w);
        return true;
    default:
        return new_leader(w, e == NEW_LEADER_CUTS);
    }
}

/* NOLINTNEXTLINE(misc-no-recursion): DEPTH bounds it. */
static void walk(struct walk *k, struct world w, int depth)
{
    for (int e = 0; e < EVENTS_COUNT && depth < DEPTH && !k->is_broken; e++) {
        struct world next = w;

        if (happen(k, &next, (enum event)e)) {
            walk(k, next, depth + 1);
        }
    }
    while (w.applied < w.last) {
        apply(k, &w);
    }
    k->orders++;
}

static struct walk walk_without(enum rule rule)
{
    struct walk k = {.without = rule};

    walk(&k, (struct world){.state = {.value = 5, .ends = true}}, 0);
    return k;
}

static void effects_are_those_of_the_entrys_place_in_every_order(void **state)
{
    struct walk k = walk_without(RULES_COUNT);

    (void)state;
    assert_false(k.is_broken);
    assert_true(k.orders > 100000 && k.runs_applied > 100000);
}

static void each_rule_is_needed(void **state)
{
    (void)state;
    for (int rule = 0; rule < RULES_COUNT; rule++) {
        if (!walk_without((enum rule)rule).is_broken) {
            fail_msg("nothing breaks without rule %d", rule);
        }
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(effects_are_those_of_the_entrys_place_in_every_order),
        cmocka_unit_test(each_rule_is_needed),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
