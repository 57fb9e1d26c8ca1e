/* tests/server/recovery/test_generation_outvote.c - which logs a restore gives up, for
 * all logs of three founders. There are two histories, which share only entry 1. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "server/recovery/generation_rule.h"

enum {
    NODES = 3,
    ENTRIES = 3,
    COPIES = 2 * 2 * ENTRIES * ENTRIES,
};

static struct copy {
    uint64_t history, last, commit;
    bool is_in_term, is_outvoted;
} copies[NODES];

static uint64_t hash_of(const struct copy *copy, uint64_t index)
{
    return (2 * index + (index > 1 ? copy->history : 0)) << 32;
}

static enum generation_match match(void *ctx, uint32_t group, struct raft_base entry)
{
    const struct copy *own = ctx;

    (void)group;
    if (entry.pos.index > own->last) {
        return GENERATION_MATCH_BEYOND;
    }
    return entry.hash == hash_of(own, entry.pos.index) ? GENERATION_MATCH_SAME
                                                       : GENERATION_MATCH_DIFFERS;
}

static void report_set(struct generation_report *r, uint32_t at)
{
    const struct copy *c = &copies[at];

    r->node = r->incarnation = at + 1;
    r->state = GENERATION_RESTORED;
    for (r->members_count = 0; r->members_count < NODES; r->members_count++) {
        r->members[r->members_count] =
            (struct generation_member){r->members_count + 1, r->members_count + 1};
    }
    r->logs_count = r->details_count = 1;
    r->logs[0] = (struct generation_log){
        {.index = c->last, .term = 1},
        c->commit,
        hash_of(c, c->last) | GENERATION_LOG_MAPPED | GENERATION_LOG_VOTES |
            (c->is_in_term ? GENERATION_LOG_IN_TERM : 0)};
    r->details[0] = (struct generation_detail){hash_of(c, c->commit), 0, 7};
}

/* Fills `copies` with the next combination and its result; false after the last. */
static bool combination_next(uint32_t *io_number)
{
    static struct generation_report reports[NODES];

    for (uint32_t i = 0, n = *io_number; i < NODES; i++, n /= COPIES) {
        uint64_t last = 1 + n / 4 % ENTRIES, commit = 1 + n / 4 / ENTRIES % ENTRIES;

        copies[i] = (struct copy){n % 2, last, KV_MIN(commit, last), n / 2 % 2, false};
        report_set(&reports[i], i);
    }
    for (uint32_t i = 0; i < NODES; i++) {
        const struct generation_view view = {
            .own = &reports[i],
            .count = 2,
            .others = {&reports[(i + 1) % NODES], &reports[(i + 2) % NODES]}};

        (void)generation_outvote(&view, match, &copies[i], reports[i].logs);
        copies[i].is_outvoted = reports[i].logs[0].flags & GENERATION_LOG_OUTVOTED;
    }
    return (*io_number)++ < COPIES * COPIES * COPIES;
}

static void keeps_the_longest_log_of_a_majority(void **state)
{
    const struct copy *a = &copies[0], *b = &copies[1];

    (void)state;
    for (uint32_t n = 0; combination_next(&n);) {
        if (a->history == b->history && a->last >= b->last) {
            assert_false(a->is_outvoted);
        }
    }
}

static void gives_up_a_log_that_contradicts_a_proven_commit(void **state)
{
    const struct copy *a = &copies[0], *b = &copies[1], *other = &copies[2];

    (void)state;
    for (uint32_t n = 0; combination_next(&n);) {
        bool is_stored = a->commit > 1 && b->commit > 1;
        bool is_implied = a->last > 1 && a->last == b->last &&
                          (a->commit == a->last || (a->is_in_term && b->is_in_term));

        if (a->history == b->history && other->history != a->history &&
            (is_stored || (is_implied && other->commit >= a->last))) {
            assert_true(other->is_outvoted);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keeps_the_longest_log_of_a_majority),
        cmocka_unit_test(gives_up_a_log_that_contradicts_a_proven_commit),
    };

    return cmocka_run_group_tests_name("server/generation_outvote", tests, NULL, NULL);
}
