/* tests/server/apply/test_apply_faults.c - applies each kind of command to a state with
 * each kind of row, while a read or an allocation fails or a row is malformed. The
 * replica must halt or reach the same state as all others. */
#include "common/base/err.h"
#include "raft/record.h"
#include "rpc/slot.h"
#include "server/apply/apply_receipt.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/machine.h"
#include "tests/server/txn_test.h"

#define TEXT(s)                             \
    {                                       \
        (const uint8_t *)(s), sizeof(s) - 1 \
    }
#define ONCE(n) .session = {.session = 7, .seq = (n), .ack = 1, .stamp_ms = NOW_MS}

enum {
    NOW_MS = 50000,
    OFFSET = 1000,
};

static uint32_t mallocs_left; /* The last of these fails; 0: no failure. */

static bool malloc_fails(void)
{
    return mallocs_left > 0 && --mallocs_left == 0;
}

/* These commands build the state, and each is then applied again. */
static const struct command before[] = {
    {.kind = COMMAND_KV_PUT, .key = TEXT("a"), .value = TEXT("1"), .ttl_ms = 9000},
    {.kind = COMMAND_KV_PUT, .key = TEXT("b"), .value = TEXT("22"), .ttl_ms = 50},
    {.kind = COMMAND_KV_PUT, .key = TEXT("c"), .value = TEXT("333")},
    {.kind = COMMAND_KV_CAS, .key = TEXT("c"), ONCE(1)},
    {.kind = COMMAND_KV_GETSET, .key = TEXT("d"), .value = TEXT("4")},
    {.kind = COMMAND_KV_GETSET, .key = TEXT("d"), .value = TEXT("5"), ONCE(2)},
    {.kind = COMMAND_KV_DELRANGE,
     .begin = TEXT("x"),
     .rows_max = 1,
     ONCE(3),
     .fence = {.lock = TEXT("far"), .token = 60}},
    {.kind = COMMAND_KV_PUT, .key = TEXT("y"), .idem = {TEXT("i"), NOW_MS, 70}},
    {.kind = COMMAND_LOCK_ACQUIRE,
     .key = TEXT("L"),
     .owner = TEXT("ann"),
     .permits = 1,
     .ttl_ms = 500},
    {.kind = COMMAND_MAP_SET, .epoch = 3, .map = TEXT("map")},
    {.kind = COMMAND_USER_SET, .key = TEXT("ann"), .owner = TEXT("root")},
    {.kind = COMMAND_AUDIT_SEAL, .seal = {.node = 2}},
};

static const struct command others[] = {
    {.kind = COMMAND_KV_DEL, .key = TEXT("a")},
    {.kind = COMMAND_KV_DEL, .key = TEXT("a"), .has_if_rev = true, .if_rev = 1002},
    {.kind = COMMAND_KV_TOUCH, .key = TEXT("a"), .ttl_ms = 700},
    {.kind = COMMAND_KV_INCR, .key = TEXT("a"), .delta = 5, ONCE(4)},
    {.kind = COMMAND_KV_CAS,
     .key = TEXT("a"),
     .has_expected = true,
     .expected = TEXT("1")},
    {.kind = COMMAND_KV_CAS, .key = TEXT("a")},
    {.kind = COMMAND_KV_DELRANGE, .end = TEXT("d"), .rows_max = 2},
    {.kind = COMMAND_KV_PUT,
     .key = TEXT("a"),
     .fence = {.lock = TEXT("L"), .token = 1010}},
    {.kind = COMMAND_FENCE_MARK, .key = TEXT("off"), .token = 70},
    {.kind = COMMAND_LOCK_RELEASE, .key = TEXT("L"), .token = 1010},
    {.kind = COMMAND_LOCK_ACQUIRE,
     .key = TEXT("L"),
     .owner = TEXT("bob"),
     .permits = 1,
     .ttl_ms = 500,
     .may_wait = true},
    {.kind = COMMAND_EXPIRE, .rows_max = 9},
    {.kind = COMMAND_RECEIPT_SWEEP, .key = TEXT("\0"), .rows_max = 9},
    {.kind = COMMAND_MAP_SET, .epoch_replaced = 3, .epoch = 4, .map = TEXT("new")},
    {.kind = COMMAND_RESCUE, .rev_least = 5},
    {.kind = COMMAND_USER_SET,
     .key = TEXT("ann"),
     .owner = TEXT("root"),
     .rev_replaced = 1012},
    {.kind = COMMAND_AUDIT_SEAL, .seal = {.node = 3}},
};

enum {
    PREPARE_FIRST = KV_ARRAY_COUNT(before) + KV_ARRAY_COUNT(others),
    PREPARE_SECOND,
    DECIDE_FIRST,
    DECIDE_SECOND,
    END_FIRST,
    FORGET_FIRST,
    TXN,
    COMMANDS,
};

static struct kv_bytes member(void)
{
    static uint8_t room[PART_MEMBER_BYTES];

    (void)part_member_put(room, &(struct part_member){7, 77, 1 << RPC_TXN_THEN});
    return kv_bytes(room, sizeof room);
}

/* Its bytes live until the next call. */
static struct command cross_command(uint32_t number)
{
    static uint8_t body[256], bytes[512];
    bool is_first = number == PREPARE_FIRST;
    const struct rpc_txn_compare compare = value_is(is_first ? "k" : "c", "333");
    const struct rpc_txn_op ops[] = {
        op_on(RPC_TXN_GET, is_first ? "k" : "c", ""),
        op_on(RPC_TXN_RANGE, is_first ? "k" : "c", is_first ? "l" : "d"),
        op_on(RPC_TXN_INCR, is_first ? "p" : "n", ""),
        op_on(RPC_TXN_PUT, is_first ? "q" : "a", "6"),
        op_on(RPC_TXN_DEL, is_first ? "r" : "o", "")};
    struct part p = {.id = {1, 1, number}};
    struct command c = {.slot = slot_of(compare.key)};

    p.txn = c.txn = body_of(
        &(struct rpc_txn){&compare, {ops, ops}, 1, {number == DECIDE_FIRST ? 3 : 5, 1}},
        body);
    if (number == TXN) {
        c.kind = COMMAND_TXN_WIDE;
        return c;
    }
    if (number == FORGET_FIRST) {
        (void)attempt_id_put(bytes, &(struct attempt_id){1, 1, DECIDE_FIRST});
        return (struct command){.kind = COMMAND_TXN_FORGET,
                                .value = kv_bytes(bytes, PART_ID_BYTES)};
    }
    if (number == END_FIRST) {
        p = (struct part){
            .id = {1, 1, PREPARE_FIRST}, .rev = 1014, .list = RPC_TXN_THEN};
        c = (struct command){.kind = COMMAND_TXN_END};
    } else if (number < DECIDE_FIRST) {
        c.kind = COMMAND_TXN_PREPARE;
    } else {
        c.kind = COMMAND_TXN_DECIDE;
        p.members = member();
    }
    c.part = part_encode(&p, bytes);
    return c;
}

static struct kv_bytes user_row(void)
{
    static uint8_t room[64];
    struct kv_bytes row;
    struct buf b;

    buf_init(&b, sizeof room);
    user_encode(&b, &(struct user){0});
    assert_int_equal(b.error, 0);
    row = kv_bytes(room, b.len);
    (void)fields_put_bytes(room, buf_bytes(&b));
    buf_close(&b);
    return row;
}

static struct command command_of(uint32_t number)
{
    struct command c;

    if (number >= PREPARE_FIRST) {
        return cross_command(number);
    }
    c = number < KV_ARRAY_COUNT(before) ? before[number]
                                        : others[number - KV_ARRAY_COUNT(before)];
    if (c.kind == COMMAND_USER_SET && c.rev_replaced == 0) {
        c.value = user_row();
    }
    if (c.key.len > 0 && (command_is(c.kind, COMMAND_SLOT) || c.token != 0)) {
        c.slot = slot_of(c.key);
    }
    return c;
}

static void run(struct machine *m, uint32_t number)
{
    struct command c = command_of(number);

    assert_int_equal(machine_run(m, &c).code, 0);
}

/* Everything is checkpointed, key b and the idempotency key have expired, and one mark
 * is kept. */
static struct machine *machine_full(void)
{
    struct machine *m = machine_new();
    uint8_t slots[COMMAND_SLOTS_BYTES] = {0};

    for (uint16_t slot = 0; slot < (uint16_t)KV_SLOTS; slot++) {
        if (slot != slot_of(kv_bytes_str("far")) &&
            slot != slot_of(kv_bytes_str("off"))) {
            command_slot_set(slots, slot);
        }
    }
    m->time_ms = NOW_MS;
    m->apply.marks_max = 1;
    (void)machine_run(m, &(struct command){.kind = COMMAND_OWN_SLOTS,
                                           .rev_offset = OFFSET,
                                           .slots = kv_bytes(slots, sizeof slots)});
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(before); i++) {
        run(m, i);
    }
    run(m, PREPARE_FIRST);
    run(m, DECIDE_FIRST);
    machine_checkpoint(m);
    machine_keep_history(m);
    m->time_ms += 100;
    return m;
}

/* It may have stopped in the middle of an entry. */
static void machine_drop(struct machine *m)
{
    apply_close(&m->apply);
    history_close(&m->history);
    state_close(m->st);
    mem_store_free(m->mem);
    arena_close(&m->keep);
    kv_mem_free(m);
}

/* Each allocation from it is one from the system. */
static void arena_split(struct arena *a)
{
    arena_close(a);
    a->block_bytes = 1;
}

struct outcome {
    int rc;
    bool was_met; /* The fault occurred. */
    struct apply_result result;
    uint64_t changes_hash;
    size_t told_bytes; /* Of what the result points to. */
    uint32_t parts, decisions;
};

static size_t told_bytes(const struct apply_result *r)
{
    size_t bytes = r->value.len + r->next.len + r->user.before.len;

    for (uint32_t i = 0; i < r->results_count; i++) {
        bytes += 1 + r->results[i].value.len + r->results[i].items_count;
    }
    return bytes;
}

static struct outcome outcome_of(uint32_t number, uint32_t nth_read,
                                 uint32_t nth_malloc, bool is_asked)
{
    struct machine *m = machine_full();
    struct command c = command_of(number);
    struct raft_entry e = {
        .pos = {m->last + 1, 1}, .type = RAFT_ENTRY_COMMAND, .time_ms = m->time_ms};
    struct outcome o = {0};
    uint8_t payload[1024];

    command_encode(&c, payload);
    e.payload = kv_bytes(payload, command_bytes(&c));
    arena_split(&m->apply.scratch);
    arena_split(&m->keep);
    mem_store_misread(m->mem, nth_read);
    mallocs_left = nth_malloc;
    o.rc = apply_entry(&m->apply, &e, is_asked ? &m->keep : NULL, &o.result);
    o.was_met = nth_read > 0 ? !mem_store_will_misread(m->mem) : mallocs_left == 0;
    mallocs_left = 0;
    assert_int_equal(state_meta_get(m->st)->applied.pos.index, m->last + (o.rc == 0));
    o.changes_hash = state_meta_get(m->st)->changes_hash;
    o.told_bytes = o.result.results_lost ? 0 : told_bytes(&o.result);
    o.parts = m->apply.locks.count;
    o.decisions = m->apply.decisions_count;
    machine_drop(m);
    return o;
}

static void assert_same_state(const struct outcome *got, const struct outcome *want)
{
    assert_int_equal(got->rc, 0);
    assert_int_equal(got->changes_hash, want->changes_hash);
    assert_int_equal(got->parts, want->parts);
    assert_int_equal(got->decisions, want->decisions);
}

static void the_state_is_the_same_with_and_without_results(void **state)
{
    (void)state;
    for (uint32_t number = 0; number < COMMANDS; number++) {
        struct outcome asked = outcome_of(number, 0, 0, true);
        struct outcome silent = outcome_of(number, 0, 0, false);

        assert_int_equal(asked.rc, 0);
        assert_int_not_equal(asked.result.code, KV_ENOTFOUND);
        assert_same_state(&silent, &asked);
        assert_int_equal(silent.result.code, asked.result.code);
        assert_false(silent.result.results_lost || asked.result.results_lost);
    }
}

static void no_entry_is_applied_past_a_damaged_row(void **state)
{
    (void)state;
    for (uint32_t number = 0; number < COMMANDS; number++) {
        struct outcome o = {.was_met = true};

        for (uint32_t nth = 1; o.was_met; nth++) {
            o = outcome_of(number, nth, 0, true);
            if (o.rc != (o.was_met ? KV_EDAMAGED : 0)) {
                fail_msg("command %u, read %u: %s", number, nth, kv_err_name(o.rc));
            }
        }
    }
}

static void without_memory_apply_halts_or_reports_the_loss(void **state)
{
    (void)state;
    for (uint32_t number = 0; number < COMMANDS; number++) {
        struct outcome want = outcome_of(number, 0, 0, true), o = want;

        for (uint32_t nth = 1; o.was_met; nth++) {
            o = outcome_of(number, 0, nth, true);
            if (o.rc == KV_ENOMEM && o.was_met) {
                continue;
            }
            assert_same_state(&o, &want);
            if (o.result.code == KV_ENOMEM) {
                continue;
            }
            assert_int_equal(o.result.code, want.result.code);
            assert_int_equal(o.result.rev, want.result.rev);
            assert_true(o.result.results_lost || o.told_bytes == want.told_bytes);
            assert_int_equal(o.result.is_change || o.result.is_change_lost,
                             want.result.is_change);
        }
    }
}

static void a_state_is_opened_whole_or_not_at_all(void **state)
{
    struct machine *m = machine_full();

    (void)state;
    for (int is_read = 0; is_read < 2; is_read++) {
        bool was_met = true;

        for (uint32_t nth = 1; was_met; nth++) {
            int rc;

            arena_split(&m->apply.scratch);
            mem_store_misread(m->mem, is_read ? nth : 0);
            mallocs_left = is_read ? 0 : nth;
            rc = apply_reload(&m->apply);
            was_met = is_read ? !mem_store_will_misread(m->mem) : mallocs_left == 0;
            mallocs_left = 0;
            assert_int_equal(rc, !was_met ? 0 : is_read ? KV_EDAMAGED : KV_ENOMEM);
        }
    }
    assert_int_equal(m->apply.rev_offset, OFFSET);
    assert_int_equal(m->apply.map_epoch, 3);
    assert_int_equal(m->apply.marks_count, 1);
    assert_int_equal(m->apply.due_ms, NOW_MS + 50);
    assert_int_equal(m->apply.locks.count, 1);
    assert_int_equal(m->apply.locks.first->part.rev, 1014);
    assert_int_equal(m->apply.decisions_count, 1);
    assert_int_equal(m->apply.loaded_rev, 1015);
    machine_drop(m);
}

static void reloading_discards_everything_cached_from_the_old_state(void **state)
{
    struct machine *m = machine_full(), *empty = machine_new();
    struct apply *a = &m->apply;

    (void)state;
    a->has_receipts = a->has_blooms = false;
    a->st = empty->st;
    assert_int_equal(apply_reload(a), 0);
    assert_false(a->has_slots || a->has_ttls);
    assert_true(a->has_receipts && a->has_blooms); /* Not checked yet. */
    assert_int_equal(a->rev_offset | a->founded | a->created_ms | a->map_epoch, 0);
    assert_int_equal(a->marks_count | a->locks.count | a->decisions_count, 0);
    assert_int_equal(a->due_ms, UINT64_MAX);
    assert_int_equal(a->changed[slot_of(kv_bytes_str("a")) % APPLY_CHANGED_CELLS], 0);
    machine_drop(m);
    machine_free(empty);
}

/* ---- rows that this version does not write ---- */

enum {
    OPEN = COMMANDS, /* No command: the state is opened, */
    SEALS,           /* node 2's seals are read, */
    ASK,             /* or a part asks for its decision. */
    OTHER = KV_ARRAY_COUNT(before),
};

static int meet(struct machine *m, uint32_t number)
{
    const struct part ask = {.id = {1, 1, DECIDE_FIRST}, .members = member()};
    struct apply_result result;
    struct kv_bytes seals;
    uint8_t payload[1024];
    struct command c;
    bool is_named;

    if (number >= OPEN) {
        return number == OPEN ? apply_reload(&m->apply)
               : number == SEALS
                   ? apply_seals_read(&m->apply, 2, &m->keep, &seals)
                   : apply_decision_names(&m->apply, &ask, &m->keep, &is_named);
    }
    c = command_of(number);
    command_encode(&c, payload);
    return machine_entry(m, RAFT_ENTRY_COMMAND, kv_bytes(payload, command_bytes(&c)),
                         &result);
}

/* Changes the value length of all rows of `kind` with the given key prefix. */
static void rows_spoil(struct machine *m, uint8_t kind, struct kv_bytes prefix,
                       int more)
{
    static uint8_t value[COMMAND_SLOTS_BYTES + 16];
    struct row *rows;
    uint32_t count;
    bool is_cut;

    assert_int_equal(state_range(m->st, kind, prefix, kv_bytes(NULL, 0), 99, 1 << 20,
                                 &m->keep, &rows, &count, &is_cut),
                     0);
    for (uint32_t i = 0; i < count; i++) {
        if (prefix.len == 0 || memcmp(rows[i].key.data, prefix.data, prefix.len) == 0) {
            memcpy(value, rows[i].value.data, rows[i].value.len);
            rows[i].value = kv_bytes(value, rows[i].value.len + (size_t)more);
            assert_int_equal(state_put(m->st, &rows[i]), 0);
        }
    }
}

static void a_row_of_a_wrong_length_is_rejected(void **state)
{
    static const struct {
        uint8_t kind;
        struct kv_bytes prefix;
        uint32_t by;
        int code;
    } rows[] = {
        {ROW_OWNED, {0}, OPEN, KV_EFORMAT},
        {ROW_META, TEXT("epoch"), OPEN, KV_EFORMAT},
        {ROW_TXN, TEXT("p"), OPEN, KV_EFORMAT},
        {ROW_TXN, TEXT("d"), ASK, KV_EFORMAT},
        {ROW_TTL, {0}, 0, KV_EFORMAT},
        {ROW_RECEIPT, {0}, 3, KV_EFORMAT},
        {ROW_RECEIPT, {0}, OTHER + 12, KV_EFORMAT},
        {ROW_FENCE, {0}, 6, KV_EFORMAT},
        {ROW_FENCE, {0}, OTHER + 8, KV_EFORMAT},
        {ROW_LOCK, {0}, 8, KV_EFORMAT},
        {ROW_LOCK, {0}, OTHER + 7, KV_EFORMAT},
        {ROW_META, TEXT("users"), 10, KV_ECORRUPT},
        {ROW_SEAL, {0}, 11, KV_ECORRUPT},
        {ROW_SEAL, {0}, SEALS, KV_ECORRUPT},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        for (int more = -1; more <= 1; more++) {
            struct machine *m = machine_full();
            int rc;

            rows_spoil(m, rows[i].kind, rows[i].prefix, more);
            rc = meet(m, rows[i].by);
            machine_drop(m);
            if (rc != (more == 0 ? 0 : rows[i].code)) {
                fail_msg("row %zu, %d bytes more: %s", i, more, kv_err_name(rc));
            }
        }
    }
}

static void a_ttl_row_with_a_wrong_key_is_rejected(void **state)
{
    const struct row due = {
        .kind = ROW_DUE, .key = TEXT("\0\0\0\0\0\0\xc3\x82!"), .value = TEXT("b")};
    const uint32_t by[] = {OPEN, OTHER + 11};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(by); i++) {
        struct machine *m = machine_full();
        struct row row = due;

        row.key.len -= by[i] == OPEN; /* Sorts before b's row, or else after it. */
        assert_int_equal(state_put(m->st, &row), 0);
        assert_int_equal(meet(m, by[i]), KV_EFORMAT);
        machine_drop(m);
    }
}

static void a_repeated_getset_says_that_its_value_is_missing(void **state)
{
    struct outcome o = outcome_of(5, 0, 0, true);

    (void)state;
    assert_true(o.result.is_repeated && o.result.lacks_values);
    assert_int_equal(o.result.rev, 1007);
    assert_int_equal(o.told_bytes, 0);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_state_is_the_same_with_and_without_results),
        cmocka_unit_test(no_entry_is_applied_past_a_damaged_row),
        cmocka_unit_test(without_memory_apply_halts_or_reports_the_loss),
        cmocka_unit_test(a_state_is_opened_whole_or_not_at_all),
        cmocka_unit_test(reloading_discards_everything_cached_from_the_old_state),
        cmocka_unit_test(a_row_of_a_wrong_length_is_rejected),
        cmocka_unit_test(a_ttl_row_with_a_wrong_key_is_rejected),
        cmocka_unit_test(a_repeated_getset_says_that_its_value_is_missing),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/apply_faults", tests, NULL, NULL);
}
