/* tests/server/lock/test_attempt_rule.c - an exhaustive model of lock attempts.
 *
 * One owner sends up to ATTEMPTS requests, each an acquire or a release. It may abandon
 * a request and send the next. Every request that was ever sent can be applied at any
 * later time and any number of times, which covers delays without bound, duplicates and
 * closed connections. A rival takes and frees the lock, leases expire, and records are
 * deleted, also with the stamps of other owners in the slot.
 *
 * The owner may also wait in the queue. The leader serves its repeated acquire from
 * memory, which a failover erases. */
#include "server/apply/attempt_rule.h"
#include "tests/server/model_search.h"

enum {
    ATTEMPTS = 5,
};

enum bug {
    BUG_NONE,
    BUG_NO_STAMPS, /* Requests are identified by their owner alone. */
    BUG_NO_FLOOR,
    BUG_REPEAT_ACTS,
    BUG_NEW_STAMP_IN_MEMORY, /* A waiter's higher stamp is known only to the leader. */
};

enum holder {
    NOBODY,
    OWNER,
    RIVAL,
};

enum belief {
    UNKNOWN, /* The latest request has no result yet, or the lease is over. */
    HOLDS,
    LACKS,
    WAITS,
};

static const char lost[] = "the owner has lost the lock within its lease";
static const char abandoned[] = "the lock is held for an owner that was told otherwise";
static const char dropped[] = "the owner has lost its place within its lease";

struct state {
    uint8_t sent;     /* The stamps are 1 to `sent`. */
    uint8_t acquires; /* Bit s: request s is an acquire. */
    uint8_t holder, belief;
    uint8_t recorded, floor;
    uint8_t is_queued;
    uint8_t applied; /* In the leader's memory, of a queued owner; 0 if unknown. */
};

static enum belief belief_of(struct state s)
{
    return s.holder == OWNER ? HOLDS : s.is_queued ? WAITS : LACKS;
}

/* Serves an acquire without a log entry, if the rule allows that. */
static void request_repeat(struct search *search, struct state s, uint8_t stamp,
                           enum bug bug)
{
    if ((s.acquires >> stamp & 1) == 0 || s.applied == 0 ||
        !(attempt_rule_is_repeat(stamp, s.applied) ||
          (bug == BUG_NEW_STAMP_IN_MEMORY && stamp > s.applied))) {
        return;
    }
    s.applied = stamp;
    s.belief = stamp == s.sent ? WAITS : s.belief;
    search_add(search, &s);
}

static void request_apply(struct search *search, struct state s, uint8_t stamp,
                          enum bug bug)
{
    bool is_acquire = (s.acquires >> stamp & 1) != 0;
    enum attempt_verdict verdict =
        bug == BUG_NO_STAMPS ? ATTEMPT_NEW
                             : attempt_rule_verdict(stamp, s.recorded, s.floor);

    if (verdict == ATTEMPT_SUPERSEDED || verdict == ATTEMPT_FORGOTTEN ||
        (bug == BUG_NEW_STAMP_IN_MEMORY && stamp < s.applied)) {
        return;
    }
    s.recorded = stamp;
    if ((verdict == ATTEMPT_NEW || bug == BUG_REPEAT_ACTS) &&
        s.holder == (is_acquire ? NOBODY : OWNER)) {
        s.holder = is_acquire ? OWNER : NOBODY;
    } else if (verdict == ATTEMPT_NEW && s.holder == RIVAL) {
        s.is_queued = is_acquire;
    }
    s.applied = s.is_queued ? stamp : 0;
    search_add(search, &s); /* The reply is lost. */
    if (stamp == s.sent && s.belief == UNKNOWN) {
        s.belief = (uint8_t)belief_of(s);
        search_add(search, &s);
    }
}

static void state_expand(struct search *search, struct state s, enum bug bug)
{
    struct state next = s;

    for (uint8_t stamp = 1; stamp <= s.sent; stamp++) {
        request_apply(search, s, stamp, bug);
        request_repeat(search, s, stamp, bug);
    }
    for (int is_acquire = 0; is_acquire <= 1 && s.sent < ATTEMPTS; is_acquire++) {
        next = s;
        next.sent++;
        next.acquires |= (uint8_t)(is_acquire << next.sent);
        next.belief = UNKNOWN;
        search_add(search, &next);
    }
    next = s; /* The lease expires or is released by token, or the rival acts. */
    next.holder = s.holder == NOBODY ? RIVAL : s.is_queued ? OWNER : NOBODY;
    next.is_queued = next.applied = 0;
    if (s.belief == HOLDS || s.belief == WAITS) {
        next.belief = (uint8_t)belief_of(next);
    }
    search_add(search, &next);

    next = s; /* The place expires, or the wait ends. */
    next.is_queued = next.applied = 0;
    next.belief = s.belief == WAITS ? LACKS : s.belief;
    search_add(search, &next);

    next = s; /* Another leader or group takes over. */
    next.applied = 0;
    search_add(search, &next);
    next.applied = s.is_queued ? s.recorded : 0; /* It reads the record. */
    search_add(search, &next);

    next = s; /* The record is deleted. */
    next.floor = bug != BUG_NO_FLOOR && s.recorded > s.floor ? s.recorded : s.floor;
    next.recorded = 0;
    search_add(search, &next);

    next = s; /* Another owner's record is deleted. */
    next.floor = (uint8_t)(s.floor + (s.floor < ATTEMPTS));
    search_add(search, &next);
}

/* Returns a violation of the kind `wanted`, or NULL. */
static const char *explore(enum bug bug, const char *wanted)
{
    enum belief belief = wanted == lost ? HOLDS : wanted == dropped ? WAITS : LACKS;
    struct search search;
    struct state s = {0};

    search_init(&search, sizeof s);
    search_add(&search, &s);
    while (search_next(&search, &s)) {
        search_require(&search, s.belief != belief || belief_of(s) == belief, wanted);
        state_expand(&search, s, bug);
    }
    search_close(&search);
    return search.violation;
}

static void no_late_request_changes_what_its_owner_was_told(void **state)
{
    (void)state;
    assert_null(explore(BUG_NONE, lost));
    assert_null(explore(BUG_NONE, abandoned));
    assert_null(explore(BUG_NONE, dropped));
}

static void each_rule_is_needed(void **state)
{
    (void)state;
    assert_violation(BUG_NO_STAMPS, explore(BUG_NO_STAMPS, lost), lost);
    assert_violation(BUG_NO_STAMPS, explore(BUG_NO_STAMPS, abandoned), abandoned);
    assert_violation(BUG_NO_FLOOR, explore(BUG_NO_FLOOR, lost), lost);
    assert_violation(BUG_REPEAT_ACTS, explore(BUG_REPEAT_ACTS, abandoned), abandoned);
    assert_violation(BUG_NEW_STAMP_IN_MEMORY, explore(BUG_NEW_STAMP_IN_MEMORY, lost),
                     lost);
    assert_violation(BUG_NEW_STAMP_IN_MEMORY, explore(BUG_NEW_STAMP_IN_MEMORY, dropped),
                     dropped);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_late_request_changes_what_its_owner_was_told),
        cmocka_unit_test(each_rule_is_needed),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/attempt_rule", tests, NULL, NULL);
}
