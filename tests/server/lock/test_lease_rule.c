/* tests/server/lock/test_lease_rule.c - an exhaustive model of stored remainders.
 *
 * One lease lasts TTL steps of time. Its holder may renew it at any moment, or stay
 * silent. The leader's proposals may fail, and its entries are applied after any delay.
 * A new leader keeps any prefix of the unapplied entries. */
#include "server/lock/lease_rule.h"
#include "tests/server/model_search.h"

enum {
    TTL = 4,
    LOG_MAX = 4,
};

enum bug {
    BUG_NONE,
    BUG_ACKNOWLEDGES_BY_STATE,   /* It overlooks a remainder that is only proposed. */
    BUG_ACKNOWLEDGES_UNAPPLIED,  /* It does not wait for the deletion. */
    BUG_STORES_BEHIND_DELETION,  /* It takes an older deletion for the newest. */
    BUG_NEW_LEADER_ASSUMES_NONE, /* It does not delete its predecessor's remainder. */
};

static const char early[] = "the lease ends before the time that its holder was told";

struct state {
    uint8_t promised;     /* Steps for which the holder may still rely on the lease. */
    uint8_t left;         /* Of the lease in the leader's memory. */
    uint8_t remainder;    /* enum lease_remainder */
    uint8_t stored;       /* In the applied state; 0: none. */
    uint8_t log[LOG_MAX]; /* Unapplied remainders; 0 is a deletion. */
    uint8_t log_count;
    uint8_t unused[7];
};

static void time_passes(struct search *search, struct state s)
{
    s.left--;
    if (s.promised > 0) {
        s.promised--;
    }
    search_add(search, &s);
}

static void holder_renews(struct search *search, struct state s, enum bug bug)
{
    s.left = TTL;
    s.remainder = (uint8_t)lease_rule_renewed(s.remainder);
    search_add(search, &s); /* The reply may be lost. */
    if (lease_rule_may_acknowledge(s.remainder) ||
        (bug == BUG_ACKNOWLEDGES_BY_STATE && s.stored == 0) ||
        (bug == BUG_ACKNOWLEDGES_UNAPPLIED && s.remainder == REMAINDER_DELETING)) {
        s.promised = TTL;
        search_add(search, &s);
    }
}

static void leader_proposes(struct search *search, struct state s, enum bug bug)
{
    if (s.remainder == REMAINDER_OUTDATED) {
        s.log[s.log_count++] = 0;
        s.remainder = REMAINDER_DELETING;
    } else if (s.left < TTL && (lease_rule_may_store(s.remainder) ||
                                bug == BUG_STORES_BEHIND_DELETION)) {
        s.log[s.log_count++] = s.left;
        s.remainder = REMAINDER_STORED;
    }
    search_add(search, &s);
}

static struct state entry_applied(struct state s)
{
    s.stored = s.log[0];
    memmove(s.log, s.log + 1, LOG_MAX - 1);
    s.log[LOG_MAX - 1] = 0;
    s.log_count--;
    if (s.stored == 0) {
        s.remainder = (uint8_t)lease_rule_deleted(s.remainder);
    }
    return s;
}

/* The entries that are not applied yet are lost. To keep some, apply them first. */
static void leader_changes(struct search *search, struct state s, enum bug bug)
{
    struct state next = {.promised = s.promised, .left = TTL, .stored = s.stored};

    if (s.stored != 0) {
        next.left = s.stored;
        next.remainder =
            bug == BUG_NEW_LEADER_ASSUMES_NONE ? REMAINDER_NONE : REMAINDER_STORED;
    }
    search_add(search, &next);
}

static const char *explore(enum bug bug)
{
    struct state s = {.promised = TTL, .left = TTL};
    struct search search;

    search_init(&search, sizeof s);
    search_add(&search, &s);
    while (search_next(&search, &s)) {
        if (s.left == 0) {
            search_require(&search, s.promised == 0, early);
            continue;
        }
        time_passes(&search, s);
        holder_renews(&search, s, bug);
        leader_changes(&search, s, bug);
        if (s.log_count < LOG_MAX) {
            leader_proposes(&search, s, bug);
        }
        if (s.log_count > 0) {
            struct state next = entry_applied(s);

            search_add(&search, &next);
        }
    }
    search_close(&search);
    return search.violation;
}

static void no_lease_ends_before_its_promised_time(void **state)
{
    (void)state;
    assert_violation(BUG_NONE, explore(BUG_NONE), NULL);
}

static void each_rule_is_needed(void **state)
{
    (void)state;
    for (enum bug bug = BUG_NONE + 1; bug <= BUG_NEW_LEADER_ASSUMES_NONE; bug++) {
        assert_violation((int)bug, explore(bug), early);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_lease_ends_before_its_promised_time),
        cmocka_unit_test(each_rule_is_needed),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/lease_rule", tests, NULL, NULL);
}
