/* tests/server/lock/test_attempt_rule.c - an exhaustive model of lock attempts.
 *
 * One owner sends up to ATTEMPTS requests, each an acquire or a release. It may abandon
 * a request and send the next. Every request that was ever sent can be applied at any
 * later time and any number of times, which covers delays without bound, duplicates and
 * closed connections. A rival takes and frees the lock, leases expire, and records are
 * deleted, also with the stamps of other owners in the slot. */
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
};

static const char lost[] = "the owner has lost the lock within its lease";
static const char abandoned[] = "the lock is held for an owner that was told otherwise";

struct state {
    uint8_t sent;     /* The stamps are 1 to `sent`. */
    uint8_t acquires; /* Bit s: request s is an acquire. */
    uint8_t holder, belief;
    uint8_t recorded, floor;
    uint8_t unused[2];
};

static void request_apply(struct search *search, struct state s, uint8_t stamp,
                          enum bug bug)
{
    bool is_acquire = (s.acquires >> stamp & 1) != 0;
    enum attempt_verdict verdict =
        bug == BUG_NO_STAMPS ? ATTEMPT_NEW
                             : attempt_rule_verdict(stamp, s.recorded, s.floor);

    if (verdict == ATTEMPT_SUPERSEDED || verdict == ATTEMPT_FORGOTTEN) {
        return;
    }
    s.recorded = stamp;
    if ((verdict == ATTEMPT_NEW || bug == BUG_REPEAT_ACTS) &&
        s.holder == (is_acquire ? NOBODY : OWNER)) {
        s.holder = is_acquire ? OWNER : NOBODY;
    }
    search_add(search, &s); /* The reply is lost. */
    if (stamp == s.sent && s.belief == UNKNOWN) {
        s.belief = s.holder == OWNER ? HOLDS : LACKS;
        search_add(search, &s);
    }
}

static void state_expand(struct search *search, struct state s, enum bug bug)
{
    struct state next = s;

    for (uint8_t stamp = 1; stamp <= s.sent; stamp++) {
        request_apply(search, s, stamp, bug);
    }
    for (int is_acquire = 0; is_acquire <= 1 && s.sent < ATTEMPTS; is_acquire++) {
        next = s;
        next.sent++;
        next.acquires |= (uint8_t)(is_acquire << next.sent);
        next.belief = UNKNOWN;
        search_add(search, &next);
    }
    next = s; /* The lease expires or is released by token, or the rival acts. */
    next.holder = s.holder == NOBODY ? RIVAL : NOBODY;
    next.belief = s.belief == HOLDS ? LACKS : s.belief;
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
    struct search search;
    struct state s = {0};

    search_init(&search, sizeof s);
    search_add(&search, &s);
    while (search_next(&search, &s)) {
        search_require(&search,
                       wanted == lost ? s.belief != HOLDS || s.holder == OWNER
                                      : s.belief != LACKS || s.holder != OWNER,
                       wanted);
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
}

static void each_rule_is_needed(void **state)
{
    (void)state;
    assert_violation(BUG_NO_STAMPS, explore(BUG_NO_STAMPS, lost), lost);
    assert_violation(BUG_NO_STAMPS, explore(BUG_NO_STAMPS, abandoned), abandoned);
    assert_violation(BUG_NO_FLOOR, explore(BUG_NO_FLOOR, lost), lost);
    assert_violation(BUG_REPEAT_ACTS, explore(BUG_REPEAT_ACTS, abandoned), abandoned);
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
