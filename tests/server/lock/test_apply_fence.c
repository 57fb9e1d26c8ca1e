/* tests/server/lock/test_apply_fence.c - tokens of locks: marks, floors, the lock
 * itself. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "rpc/slot.h"
#include "tests/lib/machine.h"

static struct machine *ready(void)
{
    struct machine *m = machine_new();

    (void)machine_own_all(m, 100);
    return m;
}

/* The group owns only the slots of keys, not those of locks. */
static void disown(struct machine *m, const char *lock)
{
    uint16_t slot = slot_of(kv_bytes_str(lock));

    m->apply.slots[slot / 8] &= (uint8_t) ~(1u << (slot % 8));
}

static int put(struct machine *m, const char *lock, uint64_t token)
{
    struct command c = machine_command(COMMAND_KV_PUT, "key");

    c.value = kv_bytes_str("v");
    c.fence = (struct command_fence){.lock = kv_bytes_str(lock), .token = token};
    return machine_run(m, &c).code;
}

static enum fence_verdict look(struct machine *m, const char *lock, uint64_t token)
{
    struct command_fence fence = {.lock = kv_bytes_str(lock), .token = token};
    enum fence_verdict verdict;

    assert_int_equal(apply_fence_look(&m->apply, &fence, &verdict), 0);
    return verdict;
}

static void a_mark_only_goes_up(void **state)
{
    struct machine *m = ready();

    (void)state;
    disown(m, "l");
    assert_int_equal(put(m, "l", 5), 0);
    assert_int_equal(put(m, "l", 5), 0);
    assert_int_equal(put(m, "l", 4), KV_EFENCED);
    assert_int_equal(put(m, "l", 9), 0);
    assert_int_equal(put(m, "l", 5), KV_EFENCED);
    assert_int_equal(m->apply.marks_count, 1);
    machine_free(m);
}

/* A write by a holder of a semaphore. */
static int put_beside(struct machine *m, uint64_t token, uint64_t oldest)
{
    struct command c = machine_command(COMMAND_KV_PUT, "key");

    c.value = kv_bytes_str("v");
    c.fence = (struct command_fence){
        .lock = kv_bytes_str("s"), .token = token, .oldest = oldest};
    return machine_run(m, &c).code;
}

/* Two permits: 5 and 6 hold, then 5 ends and 8 comes, then 6 ends and 9 comes. */
static void holders_of_a_semaphore_pass_beside_each_other(void **state)
{
    struct machine *m = ready();
    struct command c = machine_command(COMMAND_FENCE_MARK, "s");

    (void)state;
    disown(m, "s");
    assert_int_equal(put_beside(m, 6, 5), 0);
    assert_int_equal(put_beside(m, 5, 0), 0);
    assert_int_equal(put_beside(m, 6, 5), 0);
    assert_int_equal(put_beside(m, 8, 6), 0);
    assert_int_equal(put_beside(m, 5, 0), KV_EFENCED);
    assert_int_equal(put_beside(m, 6, 5), 0);
    c.token = 9;
    c.fence.oldest = 8;
    assert_int_equal(machine_run(m, &c).code, 0);
    assert_int_equal(put_beside(m, 6, 5), KV_EFENCED);
    assert_int_equal(put_beside(m, 8, 6), 0);
    assert_int_equal(m->apply.marks_count, 1);
    machine_free(m);
}

static void a_token_that_is_not_held_is_refused_and_leaves_no_mark(void **state)
{
    struct machine *m = ready();

    (void)state;
    disown(m, "s");
    assert_int_equal(put_beside(m, 6, COMMAND_FENCE_NOT_HELD), KV_EFENCED);
    assert_int_equal(m->apply.marks_count, 0);
    assert_int_equal(put_beside(m, 5, 0), 0);
    assert_int_equal(put_beside(m, 6, COMMAND_FENCE_NOT_HELD), KV_EFENCED);
    assert_int_equal(put_beside(m, 5, 0), 0);
    machine_free(m);
}

static void a_mark_from_before_the_handoff_is_rewritten_but_not_lowered(void **state)
{
    struct machine *m = ready();

    (void)state;
    disown(m, "s");
    assert_int_equal(put_beside(m, 6, 0), 0);
    assert_int_equal(look(m, "s", 6), FENCE_PASSES);
    m->apply.move.version_rev = m->apply.entry_rev + 1;
    assert_int_equal(put_beside(m, 5, 0), KV_EFENCED);
    assert_int_equal(look(m, "s", 6), FENCE_MARK);
    assert_int_equal(put_beside(m, 7, 4), 0);
    assert_int_equal(look(m, "s", 6), FENCE_PASSES);
    assert_int_equal(look(m, "s", 5), FENCE_STALE);
    assert_int_equal(m->apply.marks_count, 1);
    machine_free(m);
}

/* What a forgotten mark refused stays refused when a holder with an older one beside
 * it makes a new mark. */
static void a_floor_holds_under_a_new_mark(void **state)
{
    struct machine *m = ready();
    char lock[16];

    (void)state;
    m->apply.marks_max = 16;
    disown(m, "s");
    assert_int_equal(put_beside(m, 8, 0), 0);
    for (int i = 0; i < 32; i++) {
        (void)snprintf(lock, sizeof lock, "l%d", i);
        disown(m, lock);
        assert_int_equal(put(m, lock, 1000), 0);
    }
    assert_int_equal(put_beside(m, 7, 0), KV_EFENCED);
    assert_int_equal(put_beside(m, 9, 6), 0);
    assert_int_equal(put_beside(m, 7, 0), KV_EFENCED);
    machine_free(m);
}

static void a_fenced_write_changes_nothing(void **state)
{
    struct machine *m = ready();
    struct row row;

    (void)state;
    disown(m, "l");
    assert_int_equal(put(m, "l", 5), 0);
    {
        struct command c = machine_command(COMMAND_KV_DEL, "key");

        c.fence = (struct command_fence){.lock = kv_bytes_str("l"), .token = 4};
        assert_int_equal(machine_run(m, &c).code, KV_EFENCED);
    }
    assert_int_equal(state_get(m->st, ROW_KV, kv_bytes_str("key"), &m->keep, &row), 0);
    machine_free(m);
}

static void a_read_notes_its_token_by_an_entry(void **state)
{
    struct machine *m = ready();
    struct command c = machine_command(COMMAND_FENCE_MARK, "l");

    (void)state;
    disown(m, "l");
    assert_int_equal(look(m, "l", 7), FENCE_MARK);
    c.token = 7;
    assert_int_equal(machine_run(m, &c).code, 0);
    assert_int_equal(look(m, "l", 7), FENCE_PASSES);
    assert_int_equal(look(m, "l", 6), FENCE_STALE);
    c.token = 6;
    assert_int_equal(machine_run(m, &c).code, KV_EFENCED);
    machine_free(m);
}

static void where_the_lock_lives_it_must_be_held(void **state)
{
    struct machine *m = ready();
    struct command c = machine_command(COMMAND_LOCK_ACQUIRE, "l");
    uint64_t token;

    (void)state;
    assert_int_equal(put(m, "l", 1), KV_EFENCED);
    c.owner = kv_bytes_str("a");
    c.permits = 1;
    c.ttl_ms = 1000;
    token = machine_run(m, &c).lock.token;
    assert_int_equal(put(m, "l", token), 0);
    assert_int_equal(put(m, "l", token + 1), KV_EFENCED);
    assert_int_equal(m->apply.marks_count, 0);
    machine_free(m);
}

/* Every token that a mark refuses is refused when the mark is forgotten; the token of
 * the mark itself passes, and so do later ones. */
static void forgotten_marks_leave_floors(void **state)
{
    struct machine *m = ready();
    char lock[16];

    (void)state;
    m->apply.marks_max = 16;
    for (int i = 0; i < 200; i++) {
        (void)snprintf(lock, sizeof lock, "l%d", i);
        disown(m, lock);
        assert_int_equal(put(m, lock, 1000), 0);
        assert_true(m->apply.marks_count <= 16);
    }
    for (int i = 0; i < 200; i++) {
        (void)snprintf(lock, sizeof lock, "l%d", i);
        assert_int_equal(put(m, lock, 999), KV_EFENCED);
        assert_int_not_equal(look(m, lock, 1000), FENCE_STALE);
    }
    assert_int_equal(apply_reload(&m->apply), 0); /* Counts the rows. */
    assert_true(m->apply.marks_count <= 16);
    assert_int_equal(look(m, "never seen", 1), FENCE_STALE); /* Its slot is owned. */
    machine_free(m);
}

/* Of as many marks as there may be, an eighth, at least one: those that were not raised
 * for the longest time. */
static void forget_marks(uint32_t max, uint32_t raised)
{
    uint32_t gone = KV_MAX(max / 8, 1u), first = raised == 0 && max > 1;
    struct machine *m = ready();
    char lock[16];

    m->apply.marks_max = max;
    for (uint32_t k = 0; k < max; k++) {
        (void)snprintf(lock, sizeof lock, "l%u", k);
        disown(m, lock);
        assert_int_equal(put(m, lock, 1000), 0);
    }
    (void)snprintf(lock, sizeof lock, "l%u", raised);
    assert_int_equal(put(m, lock, 1001), 0); /* The newest now. */
    disown(m, "more");
    assert_int_equal(put(m, "more", 1000), 0);
    assert_int_equal(m->apply.marks_count, max - gone + 1);
    for (uint32_t k = 0; k < max; k++) {
        bool is_gone = k >= first && k < first + gone;

        (void)snprintf(lock, sizeof lock, "l%u", k);
        if (k != raised) { /* Its mark lets it pass; without one it needs one. */
            assert_int_equal(look(m, lock, 1000), is_gone ? FENCE_MARK : FENCE_PASSES);
        }
    }
    machine_free(m);
}

static void the_oldest_eighth_of_the_marks_is_forgotten(void **state)
{
    static const uint32_t sizes[] = {1, 7, 8, 16, 23, 24, 200};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(sizes); i++) {
        forget_marks(sizes[i], 0);
        forget_marks(sizes[i], sizes[i] - 1);
    }
}

/* ---- exact fences ---- */

static struct command exact_put_of(const char *lock, uint64_t token, uint64_t oldest)
{
    struct command c = machine_command(COMMAND_KV_PUT, "key");

    c.value = kv_bytes_str("v");
    c.fence = (struct command_fence){
        .lock = kv_bytes_str(lock), .token = token, .oldest = oldest, .is_exact = true};
    return c;
}

static int exact_put(struct machine *m, const char *lock, uint64_t token,
                     uint64_t oldest)
{
    struct command c = exact_put_of(lock, token, oldest);

    return machine_run(m, &c).code;
}

static int confirm(struct machine *m, const char *lock, uint64_t oldest, uint64_t rev)
{
    struct command c = machine_command(COMMAND_FENCE_MARK, lock);

    c.token = oldest;
    c.fence = (struct command_fence){.is_exact = true, .confirmed_rev = rev};
    return machine_run(m, &c).code;
}

/* Uses `count` new locks of the slot of "{l}", all with the token 1000. */
static void others_use(struct machine *m, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        char lock[32];

        (void)snprintf(lock, sizeof lock, "{l}%llu",
                       (unsigned long long)m->apply.entry_rev);
        assert_int_equal(exact_put(m, lock, 1000, 0), 0);
        assert_true(m->apply.marks_count <= m->apply.marks_max);
    }
}

/* The slot of "{l}" has the floor 1000. */
static struct machine *ready_with_floor(uint32_t marks_max)
{
    struct machine *m = ready();

    m->apply.marks_max = marks_max;
    disown(m, "{l}");
    others_use(m, marks_max + 1);
    return m;
}

static void below_the_floor_only_a_confirmed_mark_decides(void **state)
{
    struct machine *m = ready_with_floor(16);
    struct command c = exact_put_of("{l}", 70, 0);
    struct apply_result result;

    (void)state;
    c.session = (struct command_session){1, 1, 1, m->apply.time_ms, false};
    assert_int_equal(machine_run(m, &c).code, KV_ENOTFOUND);
    assert_int_equal(exact_put(m, "{l}", 69, 0), KV_ENOTFOUND);
    assert_int_equal(confirm(m, "{l}", 70, m->apply.entry_rev), 0);
    result = machine_run(m, &c);
    assert_int_equal(result.code, 0);
    assert_false(result.is_repeated); /* The first entry has left no receipt. */
    assert_int_equal(exact_put(m, "{l}", 69, 0), KV_EFENCED);
    machine_free(m);
}

/* The floor would become the mark, and refuse the semaphore's older holder. */
static void a_newer_holder_does_not_inherit_the_floor(void **state)
{
    struct machine *m = ready_with_floor(16);

    (void)state;
    assert_int_equal(exact_put(m, "{l}", 1001, 70), KV_ENOTFOUND);
    assert_int_equal(confirm(m, "{l}", 70, m->apply.entry_rev), 0);
    assert_int_equal(exact_put(m, "{l}", 1001, 70), 0);
    assert_int_equal(exact_put(m, "{l}", 70, 0), 0);
    machine_free(m);
}

/* While the confirmation of 70 is in flight, 71 supersedes it. 71 is below the floor,
 * so the floor does not change when that mark is forgotten. */
static void a_late_confirmation_lowers_no_mark(void **state)
{
    static const uint32_t sizes[] = {1, 2, 16, 40};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(sizes); i++) {
        struct machine *m = ready_with_floor(sizes[i]);
        uint64_t asked_rev = m->apply.entry_rev;

        assert_int_equal(confirm(m, "{l}", 71, asked_rev), 0);
        assert_int_equal(confirm(m, "{l}", 70, asked_rev), KV_EFENCED);
        others_use(m, sizes[i]);
        assert_int_equal(confirm(m, "{l}", 70, asked_rev), KV_ENOTFOUND);
        assert_int_equal(exact_put(m, "{l}", 70, 0), KV_ENOTFOUND);
        machine_free(m);
    }
}

/* The one mark that is older than the query is the last in the order of the keys. */
static void a_confirmation_counts_while_only_older_marks_are_forgotten(void **state)
{
    struct machine *m = ready_with_floor(7);
    uint64_t asked_rev;

    (void)state;
    m->apply.marks_max = 40;
    assert_int_equal(exact_put(m, "{l}~", 1000, 0), 0);
    asked_rev = m->apply.entry_rev;
    others_use(m, 32);
    m->apply.marks_max = 34;
    others_use(m, 1);
    assert_int_equal(m->apply.marks_count, 34);
    assert_int_equal(confirm(m, "{l}", 70, asked_rev), 0);
    machine_free(m);
}

static void an_entry_does_not_forget_the_mark_of_its_own_outer_fence(void **state)
{
    struct machine *m = ready_with_floor(1);
    struct command c = exact_put_of("{l}inner", 1000, 0);
    struct command_fence outer = {.lock = kv_bytes_str("{l}"), .token = 70};
    uint8_t bytes[32];

    (void)state;
    c.fence.outer =
        kv_bytes(bytes, (size_t)(command_outer_fence_put(bytes, &outer) - bytes));
    assert_int_equal(machine_run(m, &c).code, KV_ENOTFOUND);
    assert_int_equal(confirm(m, "{l}", 70, m->apply.entry_rev), 0);
    assert_int_equal(machine_run(m, &c).code, 0);
    machine_free(m);
}

static void marks_are_counted_when_a_state_is_opened(void **state)
{
    struct machine *m = ready();
    char lock[16];

    (void)state;
    for (int i = 0; i < 1200; i++) {
        (void)snprintf(lock, sizeof lock, "l%d", i);
        disown(m, lock);
        assert_int_equal(put(m, lock, 7), 0);
    }
    assert_int_equal(m->apply.marks_count, 1200);
    assert_int_equal(apply_reload(&m->apply), 0);
    assert_int_equal(m->apply.marks_count, 1200);
    machine_free(m);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_mark_only_goes_up),
        cmocka_unit_test(holders_of_a_semaphore_pass_beside_each_other),
        cmocka_unit_test(a_token_that_is_not_held_is_refused_and_leaves_no_mark),
        cmocka_unit_test(a_mark_from_before_the_handoff_is_rewritten_but_not_lowered),
        cmocka_unit_test(a_floor_holds_under_a_new_mark),
        cmocka_unit_test(a_fenced_write_changes_nothing),
        cmocka_unit_test(a_read_notes_its_token_by_an_entry),
        cmocka_unit_test(where_the_lock_lives_it_must_be_held),
        cmocka_unit_test(forgotten_marks_leave_floors),
        cmocka_unit_test(the_oldest_eighth_of_the_marks_is_forgotten),
        cmocka_unit_test(below_the_floor_only_a_confirmed_mark_decides),
        cmocka_unit_test(a_newer_holder_does_not_inherit_the_floor),
        cmocka_unit_test(a_late_confirmation_lowers_no_mark),
        cmocka_unit_test(a_confirmation_counts_while_only_older_marks_are_forgotten),
        cmocka_unit_test(an_entry_does_not_forget_the_mark_of_its_own_outer_fence),
        cmocka_unit_test(marks_are_counted_when_a_state_is_opened),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/apply_fence", tests, NULL, NULL);
}
