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
    c.fence = (struct command_fence){kv_bytes_str(lock), token, 0, {0}};
    return machine_run(m, &c).code;
}

static enum fence_verdict look(struct machine *m, const char *lock, uint64_t token)
{
    struct command_fence fence = {kv_bytes_str(lock), token, 0, {0}};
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
    c.fence = (struct command_fence){kv_bytes_str("s"), token, oldest, {0}};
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

        c.fence = (struct command_fence){kv_bytes_str("l"), 4, 0, {0}};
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
        cmocka_unit_test(marks_are_counted_when_a_state_is_opened),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/apply_fence", tests, NULL, NULL);
}
