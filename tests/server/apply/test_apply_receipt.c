/* tests/server/apply/test_apply_receipt.c - a write that comes again, too late, or
 * changed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "rpc/slot.h"
#include "server/apply/apply_receipt.h"
#include "tests/lib/machine.h"

enum {
    T0 = 1000000, /* Replicated time when a test begins, ms. */
    RETENTION = 1000,
    RESULTS = 4,
    SESSION = 77,
};

static int setup(void **state)
{
    struct machine *m = machine_new();

    m->apply.retention_ms = RETENTION;
    m->apply.results_max = RESULTS;
    m->time_ms = T0;
    (void)machine_own_all(m, 0);
    *state = m;
    return 0;
}

static int teardown(void **state)
{
    machine_free(*state);
    return 0;
}

static struct command incr(uint64_t seq, uint64_t ack, int64_t delta)
{
    struct command c = {.kind = COMMAND_KV_INCR, .delta = delta};

    c.key = kv_bytes_str("{c}ounter");
    c.slot = slot_of(c.key);
    c.session = (struct command_session){SESSION, seq, ack, T0, false};
    return c;
}

static struct command cas(uint64_t seq, const char *expected, const char *value)
{
    struct command c = incr(seq, 1, 0);

    c.kind = COMMAND_KV_CAS;
    c.key = kv_bytes_str("{c}as");
    c.has_expected = expected != NULL;
    c.expected = expected != NULL ? kv_bytes_str(expected) : kv_bytes(NULL, 0);
    c.has_replacement = true;
    c.replacement = kv_bytes_str(value);
    return c;
}

static int64_t value_of_counter(struct machine *m)
{
    struct command c = incr(0, 0, 0);

    c.session.session = 0;
    return machine_run(m, &c).number;
}

static uint64_t receipts(struct machine *m)
{
    struct row *rows;
    uint32_t count;
    bool more;

    assert_int_equal(state_range(m->st, ROW_RECEIPT, kv_bytes(NULL, 0),
                                 kv_bytes(NULL, 0), 10000, 1 << 20, &m->keep, &rows,
                                 &count, &more),
                     0);
    return count;
}

/* ---- coming again ---- */

static void what_a_fence_refused_stays_refused(void **state)
{
    struct machine *m = *state;
    struct command c = incr(1, 1, 5);
    struct apply_result again;

    memset(m->apply.slots, 0, sizeof m->apply.slots); /* The lock is another group's. */
    command_slot_set(m->apply.slots, c.slot);
    c.fence = (struct command_fence){.lock = kv_bytes_str("lock"), .token = 9};
    assert_int_equal(machine_run(m, &c).code, 0);
    c = incr(2, 2, 5);
    c.fence = (struct command_fence){.lock = kv_bytes_str("lock"), .token = 8};
    assert_int_equal(machine_run(m, &c).code, KV_EFENCED);
    again = machine_run(m, &c);
    assert_int_equal(again.code, KV_EFENCED);
    assert_true(again.is_repeated);
    assert_int_equal(value_of_counter(m), 5);
}

/* The lock's next holder does the same job under the same key. */
static void a_fence_does_not_use_an_idempotency_key_up(void **state)
{
    struct machine *m = *state;
    struct command c = incr(0, 0, 5);

    memset(m->apply.slots, 0, sizeof m->apply.slots);
    command_slot_set(m->apply.slots, c.slot);
    c.session.session = 0;
    c.idem = (struct command_idem){kv_bytes_str("job-1"), T0, RETENTION, false};
    c.fence = (struct command_fence){.lock = kv_bytes_str("lock"), .token = 9};
    assert_int_equal(machine_run(m, &c).code, 0);
    c.idem.key = kv_bytes_str("job-2");
    c.fence.token = 8;
    assert_int_equal(machine_run(m, &c).code, KV_EFENCED);
    c.fence.token = 10;
    assert_int_equal(machine_run(m, &c).code, 0);
    c.fence.token = 8; /* The first sending comes late. */
    assert_true(machine_run(m, &c).is_repeated);
    assert_int_equal(value_of_counter(m), 10);
}

/* A former holder is told of the rest only what it knew: where it began. */
static void a_repeated_range_shows_a_former_holder_no_new_keys(void **state)
{
    struct machine *m = *state;
    struct command c = incr(1, 1, 0);
    struct command put = incr(0, 0, 0);
    struct apply_result r;

    memset(m->apply.slots, 0, sizeof m->apply.slots); /* The lock is another group's. */
    command_slot_set(m->apply.slots, c.slot);
    c.kind = COMMAND_KV_DELRANGE;
    c.rows_max = 10;
    c.begin = kv_bytes_str("{c}a");
    c.end = kv_bytes_str("{c}z");
    c.fence = (struct command_fence){.lock = kv_bytes_str("lock"), .token = 9};
    r = machine_run(m, &c);
    assert_true(r.code == 0 && !r.more);
    put.kind = COMMAND_KV_PUT;
    put.session.session = 0;
    put.key = kv_bytes_str("{c}secret");
    put.fence = (struct command_fence){.lock = kv_bytes_str("lock"), .token = 10};
    assert_int_equal(machine_run(m, &put).code, 0);
    r = machine_run(m, &c);
    assert_true(r.code == 0 && r.is_repeated && r.more);
    assert_true(kv_bytes_equal(r.next, c.begin));
    c.begin = kv_bytes(NULL, 0); /* From the first key on. */
    c.session.seq = 2;
    c.fence.token = 10;
    assert_int_equal(machine_run(m, &c).code, 0);
    put.fence.token = 11;
    assert_int_equal(machine_run(m, &put).code, 0);
    r = machine_run(m, &c);
    assert_true(r.is_repeated && r.more && r.next.len == 1 && r.next.data[0] == 0);
}

static void a_write_that_comes_again_is_answered_and_not_applied(void **state)
{
    struct machine *m = *state;
    struct command c = incr(1, 1, 5);
    struct apply_result first = machine_run(m, &c);
    struct apply_result again = machine_run(m, &c);

    assert_int_equal(first.code, 0);
    assert_false(first.is_repeated);
    assert_int_equal(again.code, 0);
    assert_true(again.is_repeated);
    assert_true(again.number == 5 && again.rev == first.rev);
    assert_true(value_of_counter(m) == 5);
}

static void results_of_other_requests_stay_until_they_are_acknowledged(void **state)
{
    struct machine *m = *state;
    struct command c[3] = {incr(1, 1, 1), incr(2, 1, 10), incr(3, 1, 100)};

    for (int i = 2; i >= 0; i--) {
        assert_false(machine_run(m, &c[i]).is_repeated);
    }
    for (int i = 0; i < 3; i++) {
        assert_true(machine_run(m, &c[i]).is_repeated);
    }
    assert_true(value_of_counter(m) == 111);
}

static void another_request_under_the_same_number_is_refused(void **state)
{
    struct machine *m = *state;
    struct command c = incr(1, 1, 5);

    (void)machine_run(m, &c);
    c.delta = 6;
    assert_int_equal(machine_run(m, &c).code, KV_EEXIST);
    c = cas(1, NULL, "v"); /* Another key and kind, of the same slot. */
    assert_int_equal(machine_run(m, &c).code, KV_EEXIST);
    assert_true(value_of_counter(m) == 5);
}

static void sequence_numbers_of_different_sessions_are_independent(void **state)
{
    struct machine *m = *state;
    struct command c = incr(1, 1, 5);

    (void)machine_run(m, &c);
    c.session.session++;
    assert_false(machine_run(m, &c).is_repeated);
    assert_true(value_of_counter(m) == 10);
}

static void a_cas_that_did_not_swap_never_swaps(void **state)
{
    struct machine *m = *state;
    struct command c = cas(1, "b", "c");
    struct command put = {.kind = COMMAND_KV_PUT, .slot = c.slot, .key = c.key};
    struct apply_result r;
    uint64_t rev;

    put.value = kv_bytes_str("a");
    rev = machine_run(m, &put).rev;
    assert_false(machine_run(m, &c).swapped);

    r = machine_run(m, &c); /* It repeats the value while it is the same, */
    assert_true(r.is_repeated && !r.swapped && r.has_value && r.rev == rev);
    assert_true(kv_bytes_equal(r.value, kv_bytes_str("a")));

    put.value = kv_bytes_str("b");
    (void)machine_run(m, &put);
    r = machine_run(m, &c); /* and its revision afterwards. */
    assert_true(r.is_repeated && !r.swapped && !r.has_value && r.rev == rev);
    c.session.seq = 2;
    assert_true(machine_run(m, &c).swapped);
}

static void a_del_that_found_nothing_never_deletes(void **state)
{
    struct machine *m = *state;
    struct command c = incr(1, 1, 0);
    struct command put = incr(2, 1, 7);

    c.kind = COMMAND_KV_DEL;
    assert_false(machine_run(m, &c).deleted);
    (void)machine_run(m, &put);
    assert_true(machine_run(m, &c).is_repeated);
    assert_true(value_of_counter(m) == 7);
}

static void errors_are_repeated_like_results(void **state)
{
    struct machine *m = *state;
    struct command put = {.kind = COMMAND_KV_PUT};
    struct command c = incr(1, 1, INT64_MAX);
    struct command d = incr(2, 1, 1);
    struct command e = incr(3, 1, 1);
    struct apply_result r;

    (void)machine_run(m, &c);
    assert_int_equal(machine_run(m, &d).code, KV_EOVERFLOW);
    put.key = d.key;
    put.slot = d.slot;
    put.value = kv_bytes_str("text");
    (void)machine_run(m, &put);
    r = machine_run(m, &d);
    assert_int_equal(r.code, KV_EOVERFLOW);
    assert_true(r.is_repeated);
    assert_int_equal(machine_run(m, &e).code, KV_EBADREQUEST);
    put.value = kv_bytes_str("1");
    (void)machine_run(m, &put);
    assert_int_equal(machine_run(m, &e).code, KV_EBADREQUEST);
    assert_true(value_of_counter(m) == 1);
}

/* ---- what has ended ---- */

static void below_the_floor_everything_is_refused(void **state)
{
    struct machine *m = *state;
    struct command old = incr(1, 1, 1);
    struct command c = incr(5, 5, 10);

    (void)machine_run(m, &old);
    (void)machine_run(m, &c);
    assert_int_equal(machine_run(m, &old).code, KV_ESESSION); /* Its result is gone. */
    old = incr(4, 1, 1);                                      /* It never came. */
    assert_int_equal(machine_run(m, &old).code, KV_ESESSION);
    assert_true(value_of_counter(m) == 11);
}

static void a_later_request_with_a_lower_ack_does_not_lower_the_floor(void **state)
{
    struct machine *m = *state;
    struct command c = incr(5, 5, 10);

    (void)machine_run(m, &c);
    c = incr(6, 2, 10);
    (void)machine_run(m, &c);
    c = incr(4, 1, 1);
    assert_int_equal(machine_run(m, &c).code, KV_ESESSION);
}

static void too_many_results_are_refused_before_anything_is_applied(void **state)
{
    struct machine *m = *state;
    struct command c;

    for (uint64_t seq = 1; seq <= RESULTS; seq++) {
        c = incr(seq, 1, 1);
        assert_int_equal(machine_run(m, &c).code, 0);
    }
    c = incr(RESULTS + 1, 1, 1);
    assert_int_equal(machine_run(m, &c).code, KV_EBUSY);
    assert_true(value_of_counter(m) == RESULTS);
    c.session.ack = 2; /* One of them may go. */
    assert_int_equal(machine_run(m, &c).code, 0);
    assert_true(value_of_counter(m) == RESULTS + 1);
}

/* ---- time ---- */

static void refuses_a_new_request_older_than_the_retention(void **state)
{
    struct machine *m = *state;
    struct command c = incr(1, 1, 1);

    m->time_ms = T0 + RETENTION + 1;
    assert_int_equal(machine_run(m, &c).code, KV_ESESSION);
    c.session.stamp_ms = T0 + 1;
    assert_int_equal(machine_run(m, &c).code, 0);
    m->time_ms += 5 * RETENTION; /* Not yet swept: the answer is still there. */
    assert_true(machine_run(m, &c).is_repeated);
    assert_int_equal(machine_run(m, &c).code, 0);
    assert_true(value_of_counter(m) == 1);
}

static void sweep(struct machine *m, const char *from)
{
    struct command c = {.kind = COMMAND_RECEIPT_SWEEP, .rows_max = 100};

    c.key = kv_bytes_str(from);
    assert_int_equal(machine_run(m, &c).code, 0);
}

/* Forgotten is only what is refused from then on: for each stamp, at each time. */
static void a_retry_is_refused_once_its_receipt_is_swept(void **state)
{
    struct machine *m = *state;

    for (uint64_t ahead = 0; ahead <= 3000; ahead += 500) {
        struct command c = incr(1, 1, 1);
        uint64_t begin_ms = m->time_ms;
        int64_t before = value_of_counter(m);
        bool was_forgotten = false;

        c.session.session += 1 + ahead;
        c.session.stamp_ms = begin_ms + ahead;
        assert_int_equal(machine_run(m, &c).code, 0);
        while (!was_forgotten) {
            struct apply_result r;

            sweep(m, "\1");
            was_forgotten = receipts(m) == 0;
            r = machine_run(m, &c);
            assert_true(was_forgotten ? r.code == KV_ESESSION : r.is_repeated);
            m->time_ms += 100;
            assert_true(m->time_ms < begin_ms + 10 * RETENTION);
        }
        assert_true(value_of_counter(m) == before + 1);
    }
}

static void a_recreated_session_refuses_requests_of_the_swept_one(void **state)
{
    struct machine *m = *state;
    struct command old = incr(9, 1, 1);
    struct command c = incr(10, 1, 10);

    (void)machine_run(m, &old);
    m->time_ms = T0 + RETENTION + 1;
    sweep(m, "\1");
    assert_int_equal(receipts(m), 0);
    c.session.stamp_ms = m->time_ms;
    (void)machine_run(m, &c); /* Floor 1: seq 9 is not below it. */
    assert_int_equal(machine_run(m, &old).code, KV_ESESSION);
}

static void a_stamp_far_ahead_has_to_wait(void **state)
{
    struct machine *m = *state;
    struct command c = incr(1, 1, 1);

    c.session.stamp_ms = T0 + KV_STAMP_AHEAD_MS_MAX + 1;
    assert_int_equal(machine_run(m, &c).code, KV_EAGAIN);
    c.session.stamp_ms = UINT64_MAX;
    assert_int_equal(machine_run(m, &c).code, KV_EAGAIN);
    c.session.stamp_ms = T0 + KV_STAMP_AHEAD_MS_MAX;
    assert_int_equal(machine_run(m, &c).code, 0);
}

static void a_sweep_keeps_live_receipts_and_those_before_its_start(void **state)
{
    struct machine *m = *state;
    struct command c = incr(1, 1, 1);

    (void)machine_run(m, &c);
    m->time_ms = T0 + RETENTION / 2;
    c.session.session++;
    (void)machine_run(m, &c);
    m->time_ms = T0 + RETENTION; /* To the very millisecond. */
    sweep(m, "\1");
    assert_int_equal(receipts(m), 2);
    m->time_ms++;
    sweep(m, "\xff\xff");
    assert_int_equal(receipts(m), 2);
    sweep(m, "\1");
    assert_int_equal(receipts(m), 1);
}

/* ---- idempotency keys ---- */

static void an_idempotency_key_is_over_before_it_is_swept(void **state)
{
    struct machine *m = *state;
    struct command c = incr(0, 0, 3);

    c.session.session = 0;
    c.idem = (struct command_idem){kv_bytes_str("click"), T0, 10000, false};
    assert_int_equal(machine_run(m, &c).number, 3);
    m->time_ms += 10001;
    assert_int_equal(machine_run(m, &c).code, KV_ESESSION); /* A late copy. */
    c.idem.stamp_ms = m->time_ms;
    assert_false(machine_run(m, &c).is_repeated);
    assert_true(machine_run(m, &c).is_repeated);
    assert_true(value_of_counter(m) == 6);
}

static void an_idempotency_key_keeps_its_result_for_its_own_time(void **state)
{
    struct machine *m = *state;
    struct command c = incr(0, 0, 3);
    struct apply_result r;

    c.session.session = 0;
    c.idem = (struct command_idem){kv_bytes_str("order-1"), T0, 5 * RETENTION, false};
    (void)machine_run(m, &c);
    m->time_ms += 5 * RETENTION;
    sweep(m, "\1");
    r = machine_run(m, &c);
    assert_true(r.is_repeated && r.number == 3);
    c.delta = 4;
    assert_int_equal(machine_run(m, &c).code, KV_EEXIST);
    c.delta = 3;
    m->time_ms++;
    sweep(m, "\1");
    assert_int_equal(machine_run(m, &c).code, KV_ESESSION);
    c.idem.key = kv_bytes_str("order-2");
    c.idem.stamp_ms = m->time_ms;
    assert_false(machine_run(m, &c).is_repeated);
    assert_true(value_of_counter(m) == 6);
}

/* ---- with the state ---- */

static void receipts_are_in_the_state_and_its_hash(void **state)
{
    struct machine *m = *state;
    struct command c = incr(1, 1, 5);
    struct state_frozen frozen;
    uint64_t before = state_meta_get(m->st)->state_hash;
    bool found = false;

    (void)machine_run(m, &c);
    assert_true(state_meta_get(m->st)->state_hash != before);
    assert_int_equal(state_freeze(m->st, &frozen), 0);
    for (size_t i = 0; i < frozen.rows_count; i++) {
        found = found ||
                (frozen.rows[i].kind == ROW_RECEIPT && frozen.rows[i].slot == c.slot);
    }
    assert_true(found);
    state_checkpointed(m->st, NULL);
}

/* Rows on disk are found by it, also by another kvd. */
static void the_key_of_a_row_is_as_the_header_says(void **state)
{
    static const struct {
        enum command_kind kind;
        uint64_t session;
        struct kv_bytes key; /* Behind the slot. */
    } rows[] = {
        {COMMAND_KV_INCR,
         0x102030405060708,
         {(const uint8_t *)"s\1\2\3\4\5\6\7\10", 9}},
        {COMMAND_KV_DELRANGE, SESSION, {(const uint8_t *)"r\0\0\0\0\0\0\0M", 9}},
        {COMMAND_KV_INCR, 0, {(const uint8_t *)"iorder", 6}},
        {COMMAND_KV_DELRANGE, 0, {(const uint8_t *)"iorder", 6}},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct machine *m;
        struct command c = incr(1, 1, 1);
        struct row *found;
        uint32_t count;
        bool more;

        assert_int_equal(setup((void **)&m), 0);
        c.kind = rows[i].kind;
        c.rows_max = 10;
        c.session.session = rows[i].session;
        if (c.session.session == 0) {
            c.idem = (struct command_idem){kv_bytes_str("order"), T0, RETENTION, false};
        }
        assert_int_equal(machine_run(m, &c).code, 0);
        assert_int_equal(state_range(m->st, ROW_RECEIPT, kv_bytes(NULL, 0),
                                     kv_bytes(NULL, 0), 10, 4096, &m->keep, &found,
                                     &count, &more),
                         0);
        assert_int_equal(count, 1);
        assert_int_equal(found->key.len, 2 + rows[i].key.len);
        assert_int_equal(found->key.data[0], c.slot >> 8);
        assert_int_equal(found->key.data[1], c.slot & 0xff);
        assert_memory_equal(found->key.data + 2, rows[i].key.data, rows[i].key.len);
        machine_free(m);
    }
}

static void a_row_of_a_later_version_stops_the_replica(void **state)
{
    struct machine *m = *state;
    struct command c = incr(1, 1, 5);
    uint8_t payload[256];
    struct raft_entry e = {.type = RAFT_ENTRY_COMMAND, .time_ms = T0};
    struct apply_result r;
    struct row *rows;
    uint32_t count;
    bool more;

    (void)machine_run(m, &c);
    assert_int_equal(state_range(m->st, ROW_RECEIPT, kv_bytes(NULL, 0),
                                 kv_bytes(NULL, 0), 1, 4096, &m->keep, &rows, &count,
                                 &more),
                     0);
    ((uint8_t *)(uintptr_t)rows[0].value.data)[0]++;
    assert_int_equal(state_put(m->st, &rows[0]), 0);
    command_encode(&c, payload);
    e.pos = (struct raft_pos){m->last + 1, 1};
    e.payload = kv_bytes(payload, command_bytes(&c));
    assert_int_equal(apply_entry(&m->apply, &e, NULL, &r), KV_EFORMAT);
    assert_true(state_meta_get(m->st)->applied.pos.index == m->last);
}

static void large_receipts_take_another_sweep(void **state)
{
    struct machine *m = *state;
    struct command c;

    m->apply.results_max = RECEIPT_RESULTS_MAX;
    for (uint64_t i = 0; i < 64 * RECEIPT_RESULTS_MAX; i++) {
        c = incr(1 + i % RECEIPT_RESULTS_MAX, 1, 1);
        c.session.session += i / RECEIPT_RESULTS_MAX;
        assert_int_equal(machine_run(m, &c).code, 0);
    }
    m->time_ms = T0 + RETENTION + 1;
    sweep(m, "\1");
    assert_int_equal(receipts(m), 4);
    sweep(m, "\1");
    assert_int_equal(receipts(m), 0);
    assert_int_equal(machine_run(m, &c).code, KV_ESESSION);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(a_repeated_range_shows_a_former_holder_no_new_keys),
        CASE(a_write_that_comes_again_is_answered_and_not_applied),
        CASE(what_a_fence_refused_stays_refused),
        CASE(a_fence_does_not_use_an_idempotency_key_up),
        CASE(an_idempotency_key_is_over_before_it_is_swept),
        CASE(results_of_other_requests_stay_until_they_are_acknowledged),
        CASE(another_request_under_the_same_number_is_refused),
        CASE(sequence_numbers_of_different_sessions_are_independent),
        CASE(a_cas_that_did_not_swap_never_swaps),
        CASE(a_del_that_found_nothing_never_deletes),
        CASE(errors_are_repeated_like_results),
        CASE(below_the_floor_everything_is_refused),
        CASE(a_later_request_with_a_lower_ack_does_not_lower_the_floor),
        CASE(too_many_results_are_refused_before_anything_is_applied),
        CASE(refuses_a_new_request_older_than_the_retention),
        CASE(a_retry_is_refused_once_its_receipt_is_swept),
        CASE(a_recreated_session_refuses_requests_of_the_swept_one),
        CASE(a_stamp_far_ahead_has_to_wait),
        CASE(a_sweep_keeps_live_receipts_and_those_before_its_start),
        CASE(an_idempotency_key_keeps_its_result_for_its_own_time),
        CASE(receipts_are_in_the_state_and_its_hash),
        cmocka_unit_test(the_key_of_a_row_is_as_the_header_says),
        CASE(a_row_of_a_later_version_stops_the_replica),
        CASE(large_receipts_take_another_sweep),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/apply_receipt", tests, NULL, NULL);
}
