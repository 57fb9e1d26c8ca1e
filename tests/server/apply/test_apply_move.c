/* tests/server/apply/test_apply_move.c - the entries MOVE_*, in source and
 * destination. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "rpc/slot.h"
#include "server/apply/apply_receipt.h"
#include "tests/lib/machine.h"

enum {
    MOVE = 7,
    ATTEMPT = 50,
    HOUR_MS = 3600 * 1000,
    SOURCE_MS = 10 * HOUR_MS,
    OFFSET = 1 << 20,
};

/* The source owns the tags {go} and {stay}; the destination owns {there}. */
struct pair {
    struct machine *from, *to;
    uint8_t moving[COMMAND_SLOTS_BYTES];
};

static struct machine *machine_owning(const char *a, const char *b, uint64_t time_ms)
{
    struct machine *m = machine_new();
    uint8_t slots[COMMAND_SLOTS_BYTES] = {0};

    command_slot_set(slots, slot_of(kv_bytes_str(a)));
    command_slot_set(slots, slot_of(kv_bytes_str(b)));
    machine_keep_history(m);
    m->time_ms = time_ms;
    (void)machine_run(m, &(struct command){.kind = COMMAND_OWN_SLOTS,
                                           .rev_offset = OFFSET,
                                           .slots = kv_bytes(slots, sizeof slots)});
    return m;
}

static int setup(void **state)
{
    struct pair *p = kv_mem_zalloc(sizeof *p);

    p->from = machine_owning("{go}", "{stay}", SOURCE_MS);
    p->to = machine_owning("{there}", "{there}", HOUR_MS);
    command_slot_set(p->moving, slot_of(kv_bytes_str("{go}")));
    *state = p;
    return 0;
}

/* What a restart reads must be what the entries left in memory. */
static void assert_reloads(struct machine *m)
{
    const struct apply_move *was = &m->apply.move;
    struct apply read;

    assert_int_equal(apply_open(&read, m->st), 0);
    assert_int_equal(read.founded, m->apply.founded);
    assert_int_equal(read.created_ms, m->apply.created_ms);
    assert_memory_equal(read.slots, m->apply.slots, sizeof read.slots);
    assert_int_equal(read.move.rule.version, was->rule.version);
    assert_int_equal(read.move.rule.ended, was->rule.ended);
    assert_int_equal(read.move.rule.attempt, was->rule.attempt);
    assert_int_equal(read.move.rule.batch, was->rule.batch);
    assert_int_equal(read.move.rule.hidden, was->rule.hidden);
    assert_int_equal(read.move.version_rev, was->version_rev);
    assert_int_equal(read.move.stamp_floor_ms, was->stamp_floor_ms);
    assert_int_equal(read.move.delrange_slot, was->delrange_slot);
    assert_int_equal(read.move.purge.key_len, was->purge.key_len);
    assert_int_equal(read.move.last.released_rev, was->last.released_rev);
    assert_int_equal(read.move.last.pos.index, was->last.pos.index);
    apply_close(&read);
}

static int teardown(void **state)
{
    struct pair *p = *state;

    machine_free(p->from);
    machine_free(p->to);
    kv_mem_free(p);
    return 0;
}

static struct apply_result run(struct machine *m, struct move_step step,
                               const struct move_row *rows, size_t rows_count)
{
    struct apply_result result;
    struct buf b;

    buf_init(&b, MOVE_STEP_BYTES_MAX);
    move_step_encode(&b, &step);
    for (size_t i = 0; i < rows_count; i++) {
        move_row_encode(&b, &rows[i]);
    }
    result = machine_run(
        m, &(struct command){.kind = move_step_kind(step.verb), .step = buf_bytes(&b)});
    buf_close(&b);
    assert_false(result.is_change); /* No watch hears of it. */
    assert_reloads(m);
    return result;
}

static struct move_step step_of(const struct pair *p, enum move_verb verb)
{
    bool has_slots = verb == MOVE_BEGIN || verb == MOVE_RELEASE || verb == MOVE_ACQUIRE;

    return (struct move_step){
        .verb = verb,
        .move = MOVE,
        .attempt = ATTEMPT,
        .data = kv_bytes(p->moving, has_slots ? sizeof p->moving : 0)};
}

static void begin_there(struct pair *p, uint64_t attempt)
{
    struct move_step step = step_of(p, MOVE_BEGIN);

    step.is_inbound = true;
    step.attempt = attempt;
    (void)run(p->to, step, NULL, 0);
}

static void import(struct pair *p, struct move_row row)
{
    struct move_step step = step_of(p, MOVE_IMPORT);

    step.batch = p->to->apply.move.rule.batch + 1;
    step.time_ms = SOURCE_MS;
    (void)run(p->to, step, &row, 1);
}

static void import_key(struct pair *p, const char *key, uint64_t until_ms)
{
    import(p, (struct move_row){.kind = ROW_KV,
                                .rev = OFFSET + 3,
                                .until_ms = until_ms,
                                .key = kv_bytes_str(key),
                                .value = kv_bytes_str("v")});
}

/* Copies all of the source's receipts, as the leader does for the moving slot. */
static void import_receipts(struct pair *p, bool is_group_wide)
{
    struct row *rows;
    uint32_t count;
    bool more;

    assert_int_equal(state_range(p->from->st, ROW_RECEIPT, kv_bytes(NULL, 0),
                                 kv_bytes(NULL, 0), 100, SIZE_MAX, &p->from->keep,
                                 &rows, &count, &more),
                     0);
    assert_true(count > 0);
    for (uint32_t i = 0; i < count; i++) {
        uint8_t key[MOVE_KEY_BYTES_MAX];

        memcpy(key, rows[i].key.data, rows[i].key.len);
        memset(key, 0xff, is_group_wide ? 2 : 0);
        import(p, (struct move_row){.kind = ROW_RECEIPT,
                                    .key = kv_bytes(key, rows[i].key.len),
                                    .value = rows[i].value});
    }
}

static struct apply_result acquire(struct pair *p, uint64_t released_rev)
{
    struct move_step step = step_of(p, MOVE_ACQUIRE);

    step.batch = p->to->apply.move.rule.batch;
    step.number = released_rev;
    step.time_ms = SOURCE_MS;
    return run(p->to, step, NULL, 0);
}

static struct apply_result release(struct pair *p, raft_index after)
{
    struct move_step step = step_of(p, MOVE_RELEASE);

    step.attempt = p->from->apply.move.rule.attempt;
    step.number = after;
    return run(p->from, step, NULL, 0);
}

static void purge_all(struct machine *m, uint64_t move)
{
    for (int i = 0; i < 100 && m->apply.move.rule.hidden != MOVE_HIDDEN_NONE; i++) {
        (void)run(m, (struct move_step){.verb = MOVE_PURGE, .move = move, .number = 2},
                  NULL, 0);
    }
}

static struct apply_result put(struct machine *m, const char *key, uint64_t ttl_ms)
{
    struct command c = machine_command(COMMAND_KV_PUT, key);

    c.ttl_ms = ttl_ms;
    return machine_run(m, &c);
}

static bool is_stored(struct machine *m, const char *key)
{
    struct row row;

    return state_get(m->st, ROW_KV, kv_bytes_str(key), &m->keep, &row) == 0;
}

/* The visible keys, each followed by a space. */
static const char *visible(struct machine *m, uint32_t rows_max)
{
    static char text[256];
    struct apply_range r = {.kind = ROW_KV, .rows_max = rows_max, .bytes_max = 4096};
    size_t len = 0;

    do {
        assert_int_equal(apply_range(&m->apply, &r, &m->keep), 0);
        for (uint32_t i = 0; i < r.count; i++) {
            len += (size_t)snprintf(text + len, sizeof text - len, "%.*s ",
                                    (int)r.rows[i].key.len, r.rows[i].key.data);
        }
        r.begin = r.next;
    } while (r.more);
    text[len] = '\0';
    return text;
}

static struct apply_result expire(struct machine *m, uint64_t time_ms)
{
    m->time_ms = time_ms;
    return machine_run(m, &(struct command){.kind = COMMAND_EXPIRE, .rows_max = 10});
}

static void release_counts_only_directly_after_the_copied_entry(void **state)
{
    struct pair *p = *state;
    raft_index copied;

    (void)run(p->from, step_of(p, MOVE_BEGIN), NULL, 0);
    copied = p->from->last;
    assert_int_equal(put(p->from, "{go}late", 0).code, 0);
    assert_false(release(p, copied).is_handoff);
    assert_int_equal(put(p->from, "{go}still", 0).code, 0);
    assert_true(release(p, p->from->last).is_handoff);
    assert_int_equal(put(p->from, "{go}gone", 0).code, KV_ENOTFOUND);
    assert_int_equal(put(p->from, "{stay}k", 0).code, 0);
}

static void released_rows_are_hidden_then_purged_only_for_their_move(void **state)
{
    struct pair *p = *state;

    (void)put(p->from, "a{stay}", 0);
    (void)put(p->from, "b{go}1", HOUR_MS);
    (void)put(p->from, "b{go}2", 0);
    (void)put(p->from, "c{stay}", 0);
    (void)put(p->from, "d{go}", 0);
    (void)run(p->from, step_of(p, MOVE_BEGIN), NULL, 0);
    assert_true(release(p, p->from->last).is_handoff);
    assert_string_equal(visible(p->from, 1), "a{stay} c{stay} ");
    assert_string_equal(visible(p->from, 10), "a{stay} c{stay} ");
    purge_all(p->from, MOVE - 1);
    assert_true(is_stored(p->from, "b{go}1"));
    purge_all(p->from, MOVE);
    assert_int_equal(p->from->apply.move.rule.hidden, MOVE_HIDDEN_NONE);
    assert_string_equal(visible(p->from, 10), "a{stay} c{stay} ");
    assert_int_equal(apply_ttl_load(&p->from->apply, &p->from->keep), 0);
    assert_false(p->from->apply.has_ttls);
}

static void a_purge_that_ends_at_its_bytes_skips_no_row(void **state)
{
    static const char *const keys[] = {"{go}1", "{go}2", "{go}3", "{go}4", "{go}5"};
    static uint8_t value[KV_VALUE_BYTES_MAX];
    const struct move_step purge = {.verb = MOVE_PURGE, .move = MOVE, .number = 100};
    struct pair *p = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(keys); i++) {
        struct command c = machine_command(COMMAND_KV_PUT, keys[i]);

        c.value = kv_bytes(value, sizeof value);
        (void)machine_run(p->from, &c);
    }
    (void)run(p->from, step_of(p, MOVE_BEGIN), NULL, 0);
    assert_true(release(p, p->from->last).is_handoff);
    (void)run(p->from, purge, NULL, 0);
    assert_false(is_stored(p->from, "{go}4"));
    assert_true(is_stored(p->from, "{go}5"));
    (void)run(p->from, purge, NULL, 0);
    assert_false(is_stored(p->from, "{go}5"));
    assert_int_equal(p->from->apply.move.rule.hidden, MOVE_HIDDEN_NONE);
}

static void acquire_shows_the_copy_and_raises_revisions(void **state)
{
    struct pair *p = *state;
    uint64_t founded = p->to->apply.founded, released = 5 * (uint64_t)OFFSET;
    struct move_handoff record;

    begin_there(p, ATTEMPT);
    import_key(p, "{go}k", 0);
    assert_string_equal(visible(p->to, 10), "");
    assert_int_equal(acquire(p, released).rev, released + MOVE_REV_GAP);
    assert_string_equal(visible(p->to, 10), "{go}k ");
    assert_int_equal(put(p->to, "{go}k", 0).rev, released + MOVE_REV_GAP + 1);
    assert_int_equal(p->to->apply.founded, founded);
    assert_false(acquire(p, released).is_handoff);
    assert_int_equal(apply_handoff_before(&p->to->apply, MOVE + 1, &record), 0);
    assert_int_equal(record.acquired_rev, released + MOVE_REV_GAP);
    assert_int_equal(apply_handoff_before(&p->to->apply, MOVE, &record), KV_ENOTFOUND);
}

static void a_new_attempt_purges_the_earlier_copy_first(void **state)
{
    struct pair *p = *state;

    begin_there(p, ATTEMPT);
    import_key(p, "{go}old", 0);
    begin_there(p, ATTEMPT + 1);
    import_key(p, "{go}stale", 0);
    assert_false(acquire(p, OFFSET).is_handoff);
    purge_all(p->to, 0);
    assert_false(is_stored(p->to, "{go}old"));
    assert_false(is_stored(p->to, "{go}stale"));
    begin_there(p, ATTEMPT);
    assert_int_equal(p->to->apply.move.rule.attempt, ATTEMPT + 1);
}

static void a_key_keeps_its_remaining_lifetime(void **state)
{
    struct pair *p = *state;

    begin_there(p, ATTEMPT);
    import_key(p, "{go}k", SOURCE_MS + 500);
    (void)acquire(p, OFFSET);
    (void)expire(p->to, HOUR_MS + 499);
    assert_true(is_stored(p->to, "{go}k"));
    assert_true(expire(p->to, HOUR_MS + 500).is_change);
    assert_false(is_stored(p->to, "{go}k"));
}

static void hidden_keys_expire_only_in_the_source_and_without_events(void **state)
{
    struct pair *p = *state;

    (void)put(p->from, "{go}k", 500);
    (void)run(p->from, step_of(p, MOVE_BEGIN), NULL, 0);
    begin_there(p, ATTEMPT);
    import_key(p, "{go}k", SOURCE_MS + 500);
    assert_false(expire(p->to, HOUR_MS + 600).is_change);
    assert_true(is_stored(p->to, "{go}k"));
    assert_int_equal(p->to->apply.due_ms, HOUR_MS + 600 + MOVE_POSTPONE_MS);
    (void)release(p, p->from->last);
    assert_false(expire(p->from, SOURCE_MS + 600).is_change);
    assert_false(is_stored(p->from, "{go}k"));
}

static void a_retry_finds_its_receipt_and_a_forgotten_one_is_refused(void **state)
{
    struct pair *p = *state;
    struct command c = machine_command(COMMAND_KV_INCR, "{go}n");
    struct apply_result r;

    c.delta = 5;
    c.session = (struct command_session){9, 1, 1, SOURCE_MS, false};
    assert_int_equal(machine_run(p->from, &c).number, 5);
    begin_there(p, ATTEMPT);
    import_receipts(p, false);
    (void)acquire(p, OFFSET);
    r = machine_run(p->to, &c);
    assert_true(r.is_repeated);
    assert_int_equal(r.number, 5);
    /* By the destination's own clock, this stamp would be fresh. */
    c.session = (struct command_session){10, 1, 1, HOUR_MS, false};
    r = machine_run(p->to, &c);
    assert_int_equal(r.code, KV_ESESSION);
    assert_int_equal(r.time_ms, SOURCE_MS);
}

static void the_stamp_floor_does_not_end_an_idempotency_key(void **state)
{
    struct pair *p = *state;
    struct command c = machine_command(COMMAND_KV_INCR, "{there}n");
    struct apply_result r;

    c.delta = 5;
    c.idem = (struct command_idem){kv_bytes_str("job"), HOUR_MS, HOUR_MS, false};
    assert_int_equal(machine_run(p->to, &c).number, 5);
    begin_there(p, ATTEMPT);
    (void)acquire(p, OFFSET);
    c.idem.stamp_ms = SOURCE_MS;
    r = machine_run(p->to, &c);
    assert_true(r.is_repeated);
    assert_int_equal(r.number, 5);
}

static void a_repeated_range_delete_deletes_nothing_in_either_group(void **state)
{
    struct pair *p = *state;
    struct command c = {
        .kind = COMMAND_KV_DELRANGE,
        .slot = KV_MIN(slot_of(kv_bytes_str("{go}")), slot_of(kv_bytes_str("{stay}"))),
        .rows_max = 10,
        .session = {9, 1, 1, SOURCE_MS, false}};
    struct apply_result r;

    (void)put(p->from, "{go}first", 0);
    assert_int_equal(machine_run(p->from, &c).number, 1);
    (void)put(p->from, "{stay}later", 0);
    (void)run(p->from, step_of(p, MOVE_BEGIN), NULL, 0);
    begin_there(p, ATTEMPT);
    import_key(p, "{go}later", 0);
    import_receipts(p, true);
    (void)release(p, p->from->last);
    (void)acquire(p, OFFSET);
    purge_all(p->from, MOVE);
    r = machine_run(p->from, &c);
    assert_true(r.is_repeated && r.more);
    assert_int_equal(r.number, 1);
    r = machine_run(p->to, &c);
    assert_true(r.is_repeated && r.more);
    assert_int_equal(r.number, 0);
    assert_true(is_stored(p->from, "{stay}later") && is_stored(p->to, "{go}later"));
}

static struct apply_result incr_with_ack_all(struct machine *m, const char *key,
                                             uint64_t seq, uint64_t ack)
{
    struct command c = machine_command(COMMAND_KV_INCR, key);

    c.delta = 5;
    c.session = (struct command_session){9, seq, ack, m->time_ms, true};
    return machine_run(m, &c);
}

static void the_results_of_ack_all_share_a_row_and_are_merged(void **state)
{
    struct pair *p = *state;
    uint64_t rows_count = state_meta_get(p->from->st)->rows_count;
    struct apply_result r;

    (void)incr_with_ack_all(p->from, "{go}n", 1, 1);
    (void)incr_with_ack_all(p->from, "{stay}n", 2, 1);
    (void)incr_with_ack_all(p->from, "{go}n", 3, 2);
    assert_int_equal(state_meta_get(p->from->st)->rows_count, rows_count + 2 + 1);
    (void)incr_with_ack_all(p->to, "{there}n", 4, 1);
    begin_there(p, ATTEMPT);
    import_receipts(p, false);
    (void)acquire(p, OFFSET);
    p->to->time_ms = SOURCE_MS;

    r = incr_with_ack_all(p->to, "{go}n", 3, 1);
    assert_true(r.is_repeated);
    assert_int_equal(r.number, 10);
    r = incr_with_ack_all(p->to, "{there}n", 4, 1);
    assert_true(r.is_repeated);
    assert_int_equal(r.number, 5);
    /* Only the source has seen the ack that discarded this result. */
    assert_int_equal(incr_with_ack_all(p->to, "{go}n", 1, 1).code, KV_ESESSION);
}

static void ack_all_discards_no_result_of_a_write_without_it(void **state)
{
    struct pair *p = *state;
    struct command c = machine_command(COMMAND_KV_INCR, "{go}n");

    c.delta = 5;
    c.session = (struct command_session){9, 1, 1, SOURCE_MS, false};
    (void)machine_run(p->from, &c);
    assert_int_equal(incr_with_ack_all(p->from, "{go}n", 2, 2).number, 10);
    assert_true(machine_run(p->from, &c).is_repeated);
}

static void a_redis_session_keeps_its_later_batch(void **state)
{
    static const uint8_t key[] = {0xff, 0xff, RECEIPT_BATCH, 0, 0, 0, 0, 0, 0, 0, 1};
    static const uint64_t seqs[] = {4, 9, 6};
    struct pair *p = *state;
    struct row row;

    begin_there(p, ATTEMPT);
    for (size_t i = 0; i < KV_ARRAY_COUNT(seqs); i++) {
        uint8_t value[21] = {RECEIPT_VERSION_RUN};

        kv_put_u64le(value + 1, SOURCE_MS + i);
        kv_put_u64le(value + 9, seqs[i]);
        import(p, (struct move_row){.kind = ROW_RECEIPT,
                                    .key = kv_bytes(key, sizeof key),
                                    .value = kv_bytes(value, sizeof value)});
    }
    (void)run(p->to, step_of(p, MOVE_ABORT), NULL, 0);
    purge_all(p->to, 0);
    assert_int_equal(state_get(p->to->st, ROW_RECEIPT, kv_bytes(key, sizeof key),
                               &p->to->keep, &row),
                     0);
    assert_int_equal(kv_get_u64le(row.value.data + 1), SOURCE_MS + 2);
    assert_int_equal(kv_get_u64le(row.value.data + 9), 9);
}

static void a_range_stops_after_many_hidden_rows_and_resumes(void **state)
{
    struct pair *p = *state;
    struct apply_range r = {.kind = ROW_KV, .rows_max = 5, .bytes_max = 4096};

    begin_there(p, ATTEMPT);
    import_key(p, "a{go}", 0);
    import_key(p, "b{go}1", 0);
    import_key(p, "b{go}2", 0);
    import_key(p, "c{go}", 0);
    (void)put(p->to, "d{there}", 0);
    step_size_set(2);
    assert_int_equal(apply_range(&p->to->apply, &r, &p->to->keep), 0);
    assert_true(r.count == 0 && r.more);
    assert_true(kv_bytes_equal(r.next, kv_bytes_str("b{go~")));
    assert_string_equal(visible(p->to, 5), "d{there} ");
    step_size_set(0);
}

static void malformed_steps_do_not_decode(void **state)
{
    struct pair *p = *state;
    struct move_step step = step_of(p, MOVE_IMPORT);
    struct buf b;

    buf_init(&b, 4096);
    move_step_encode(&b, &step);
    move_row_encode(&b, &(struct move_row){.kind = ROW_LOCK, .key = kv_bytes_str("k")});
    assert_true(move_step_decode(buf_bytes(&b), &step));
    assert_false(move_step_decode(kv_bytes(b.data, b.len - 1), &step));
    b.data[MOVE_STEP_HEAD_BYTES] = ROW_OWNED;
    assert_false(move_step_decode(buf_bytes(&b), &step));
    b.data[MOVE_STEP_HEAD_BYTES] = ROW_RECEIPT; /* Its value is no receipt. */
    assert_false(move_step_decode(buf_bytes(&b), &step));
    b.data[0] = MOVE_ACQUIRE; /* It lacks the bitmap. */
    assert_false(move_step_decode(buf_bytes(&b), &step));
    buf_close(&b);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(release_counts_only_directly_after_the_copied_entry),
        TEST(released_rows_are_hidden_then_purged_only_for_their_move),
        TEST(a_purge_that_ends_at_its_bytes_skips_no_row),
        TEST(acquire_shows_the_copy_and_raises_revisions),
        TEST(a_new_attempt_purges_the_earlier_copy_first),
        TEST(a_key_keeps_its_remaining_lifetime),
        TEST(hidden_keys_expire_only_in_the_source_and_without_events),
        TEST(a_retry_finds_its_receipt_and_a_forgotten_one_is_refused),
        TEST(the_stamp_floor_does_not_end_an_idempotency_key),
        TEST(a_repeated_range_delete_deletes_nothing_in_either_group),
        TEST(the_results_of_ack_all_share_a_row_and_are_merged),
        TEST(ack_all_discards_no_result_of_a_write_without_it),
        TEST(a_redis_session_keeps_its_later_batch),
        TEST(a_range_stops_after_many_hidden_rows_and_resumes),
        TEST(malformed_steps_do_not_decode),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
