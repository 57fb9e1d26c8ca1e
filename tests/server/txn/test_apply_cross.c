/* tests/server/txn/test_apply_cross.c - one group applies the entries of cross-group
 * transactions. test_coordinator_model.c covers their possible orders. */
#include "tests/server/txn_test.h"

#include "server/apply/apply_changes.h"

#include <stdio.h>

#include "common/base/err.h"
#include "raft/record.h"
#include "rpc/slot.h"
#include "tests/lib/machine.h"

enum {
    TERM = 1, /* Of the machine's entries. */
    OFFSET = 1000,
    OTHER = 5,      /* A group, */
    OTHER_REV = 77, /* and the revision of its PREPARE. */
    THEN = 1 << RPC_TXN_THEN,
    ELSE = 1 << RPC_TXN_ELSE,
    LOCKED = KV_ENOTFOUND,
};

static uint8_t room[KV_REQUEST_BYTES_MAX], fill[KV_VALUE_BYTES_MAX];
static struct machine *m;

static int setup(void **unused)
{
    (void)unused;
    m = machine_new();
    machine_keep_history(m);
    (void)machine_own_all(m, OFFSET);
    return 0;
}

/* Checks that the in-memory state matches the rows. */
static int teardown(void **unused)
{
    struct apply read;

    (void)unused;
    assert_int_equal(apply_open(&read, m->st), 0);
    assert_int_equal(read.decisions_count, m->apply.decisions_count);
    assert_int_equal(read.locks.count, m->apply.locks.count);
    assert_int_equal(read.locks.claims_count, m->apply.locks.claims_count);
    assert_int_equal(read.locks.bytes, m->apply.locks.bytes);
    apply_close(&read);
    machine_free(m);
    return 0;
}

/* ---- entries ---- */

static struct kv_bytes one(enum rpc_txn_verb verb, const char *key, const char *value)
{
    struct rpc_txn_op op = op_on(verb, key, value);

    return body_of_ops(&op, 1, room);
}

/* If k is "old", then k becomes "then"; else it becomes "else". */
static struct kv_bytes branch(void)
{
    const struct rpc_txn_compare compare = value_is("k", "old");
    const struct rpc_txn_op ops[] = {op_on(RPC_TXN_PUT, "k", "then"),
                                     op_on(RPC_TXN_PUT, "k", "else")};

    return body_of(&(struct rpc_txn){&compare, {ops, ops + 1}, 1, {1, 1}}, room);
}

static struct command command_of(enum command_kind kind, const struct part *p)
{
    return (struct command){.kind = kind,
                            .slot = p->txn.len > 0 ? txn_first_slot(p->txn) : 0,
                            .part =
                                part_encode(p, arena_alloc(&m->keep, part_bytes(p)))};
}

static struct apply_result run(enum command_kind kind, const struct part *p)
{
    struct command c = command_of(kind, p);

    return machine_run(m, &c);
}

static struct apply_result prepare(uint64_t number, struct kv_bytes txn)
{
    return run(
        COMMAND_TXN_PREPARE,
        &(struct part){.id = {OTHER, 9, number}, .age = 100 + number, .txn = txn});
}

static struct apply_result end(uint64_t number, uint64_t rev, enum rpc_txn_list list)
{
    return run(COMMAND_TXN_END,
               &(struct part){.id = {OTHER, 9, number}, .rev = rev, .list = list});
}

static void drop(uint64_t number)
{
    assert_true(end(number, 0, RPC_TXN_COMPARES).is_unlocked);
}

/* A DECIDE with one member, which has operations in the branches `lists`. */
static struct part decision(uint64_t number, uint8_t lists, struct kv_bytes txn)
{
    uint8_t *member = arena_alloc(&m->keep, PART_MEMBER_BYTES);

    (void)part_member_put(member, &(struct part_member){OTHER, OTHER_REV, lists});
    return (struct part){.id = {1, TERM, number},
                         .hash = 42,
                         .members = kv_bytes(member, PART_MEMBER_BYTES),
                         .txn = txn};
}

static struct apply_result decide_once(const struct part *p, uint64_t seq)
{
    struct command c = command_of(COMMAND_TXN_DECIDE, p);

    c.session = (struct command_session){.session = 7, .seq = seq, .ack = 1};
    return machine_run(m, &c);
}

static struct apply_result whole(enum command_kind kind, struct kv_bytes txn)
{
    return machine_run(
        m, &(struct command){.kind = kind, .slot = txn_first_slot(txn), .txn = txn});
}

static int put_for(const char *key, struct kv_bytes value, uint32_t ttl_ms)
{
    struct command c = machine_command(COMMAND_KV_PUT, key);

    c.value = value;
    c.ttl_ms = ttl_ms;
    return machine_run(m, &c).code;
}

static int put(const char *key, const char *value)
{
    return put_for(key, kv_bytes_str(value), 0);
}

static void expire(uint16_t rows_max)
{
    (void)machine_run(m,
                      &(struct command){.kind = COMMAND_EXPIRE, .rows_max = rows_max});
}

/* ---- queries ---- */

/* The result has an empty key if the row is missing. */
static struct row row_of(const char *key)
{
    struct row row;

    return state_get(m->st, ROW_KV, kv_bytes_str(key), &m->keep, &row) == 0
               ? row
               : (struct row){0};
}

static uint64_t rows_count(void)
{
    return state_meta_get(m->st)->rows_count;
}

static uint64_t changes(void)
{
    return state_meta_get(m->st)->changes_hash;
}

static bool is_named(uint64_t number, uint16_t group, uint64_t rev)
{
    uint8_t member[PART_MEMBER_BYTES];
    struct part ask = {.id = {1, TERM, number},
                       .members = kv_bytes(member, sizeof member)};
    bool out;

    (void)part_member_put(member, &(struct part_member){group, rev, 0});
    assert_int_equal(apply_decision_names(&m->apply, &ask, &m->keep, &out), 0);
    return out;
}

static void reload(void)
{
    machine_checkpoint(m);
    txn_locks_clear(&m->apply.locks);
    assert_int_equal(apply_reload(&m->apply), 0);
}

/* ---- parts ---- */

static void a_part_votes_and_ends_as_it_is_told(void **state)
{
    static const char *const after[] = {"old", "then", "else"};

    (void)state;
    for (enum rpc_txn_list list = 0; list < RPC_TXN_LISTS_COUNT; list++) {
        struct apply_result vote, r;
        uint64_t rows;

        assert_int_equal(put("k", "old"), 0);
        rows = rows_count();
        vote = prepare(1, branch());
        assert_true(vote.code == 0 && vote.succeeded && !vote.is_change);
        assert_int_equal(vote.rev, OFFSET + m->last);
        expect_bytes(row_of("k").value, "old");
        r = end(1, vote.rev, list);
        assert_true(r.is_unlocked && r.vote.word == VOTE_DONE);
        assert_int_equal(r.results_count, list != RPC_TXN_COMPARES);
        expect_bytes(row_of("k").value, after[list]);
        assert_int_equal(row_of("k").rev == r.rev, list != RPC_TXN_COMPARES);
        assert_int_equal(rows_count(), rows);
    }
    assert_false(prepare(2, branch()).succeeded);
}

static void a_vote_has_the_sums_of_both_lists(void **state)
{
    const struct rpc_txn_op ops[] = {
        op_on(RPC_TXN_PUT, "{a}2", "22"), op_on(RPC_TXN_RANGE, "{a}", "{a}~"),
        op_on(RPC_TXN_GET, "{a}2", ""), op_on(RPC_TXN_INCR, "{a}1", "")};
    const struct txn_sum want[2] = {{0, 8 + 6, 2, 0}, {KV_EBADREQUEST, 0, 0, 2}};
    struct apply_result r;

    (void)state;
    assert_int_equal(put("{a}1", "word"), 0);
    r = prepare(1, body_of(&(struct rpc_txn){NULL, {ops, ops + 2}, 0, {2, 2}}, room));
    assert_int_equal(r.code, 0);
    assert_memory_equal(r.vote.sums, want, sizeof want);
}

static void late_and_doubled_entries_do_nothing_twice(void **state)
{
    struct kv_bytes incr = one(RPC_TXN_INCR, "n", "");
    uint64_t rev, late, hash;

    (void)state;
    assert_int_equal(end(1, 0, RPC_TXN_COMPARES).vote.word, VOTE_GONE);
    rev = prepare(1, incr).rev;
    hash = changes();
    assert_int_equal(prepare(1, incr).rev, rev);
    assert_int_equal(end(1, 0, RPC_TXN_THEN).vote.word, VOTE_GONE);
    assert_int_equal(end(1, rev + 1, RPC_TXN_COMPARES).vote.word, VOTE_GONE);
    assert_int_equal(end(2, rev, RPC_TXN_THEN).vote.word, VOTE_GONE);
    assert_int_equal(changes(), hash);
    assert_int_equal(end(1, rev, RPC_TXN_THEN).results[0].number, 1);
    assert_int_equal(end(1, rev, RPC_TXN_THEN).vote.word, VOTE_GONE);

    late = prepare(1, incr).rev; /* After its own END. */
    assert_int_equal(end(1, rev, RPC_TXN_THEN).vote.word, VOTE_GONE);
    assert_int_equal(put("n", "5"), LOCKED);
    assert_true(end(1, late, RPC_TXN_COMPARES).is_unlocked);
    expect_bytes(row_of("n").value, "1");
}

static void a_prepare_locks_its_keys_even_without_results(void **state)
{
    struct command c = command_of(COMMAND_TXN_PREPARE,
                                  &(struct part){.id = {OTHER, 9, 1}, .txn = branch()});
    uint8_t payload[256];
    struct raft_entry e = {.pos = {++m->last, TERM},
                           .type = RAFT_ENTRY_COMMAND,
                           .payload = kv_bytes(payload, command_bytes(&c))};
    struct apply_result r;

    (void)state;
    command_encode(&c, payload);
    assert_int_equal(apply_entry(&m->apply, &e, NULL, &r), 0);
    assert_int_equal(put("k", "x"), LOCKED);
    assert_int_equal(prepare(1, branch()).rev, r.entry_rev); /* It leads now. */
}

/* Tests the sizes around the start of a second row, and the maximum. */
static void large_parts_outlive_a_reload(void **state)
{
    static const size_t sizes[] = {KV_VALUE_BYTES_MAX - PART_HEAD_BYTES,
                                   KV_VALUE_BYTES_MAX - PART_HEAD_BYTES + 1, 100,
                                   PART_TXN_BYTES_MAX};
    static const char *const keys[][2] = {
        {"a", "b"}, {"c", "d"}, {"e", "f"}, {"g", "h"}};
    uint64_t revs[4], rows = rows_count();

    (void)state;
    for (size_t i = 0; i < sizeof fill; i++) {
        fill[i] = (uint8_t)(i % 251);
    }
    for (size_t i = 0; i < 4; i++) {
        struct rpc_txn_op ops[] = {op_on(RPC_TXN_PUT, keys[i][0], ""),
                                   op_on(RPC_TXN_PUT, keys[i][1], "")};
        size_t rest = sizes[i] - body_of_ops(ops, 2, room).len;

        ops[0].value = kv_bytes(fill, rest - sizes[i] / 2);
        ops[1].value = kv_bytes(fill, sizes[i] / 2);
        revs[i] = prepare(i, body_of_ops(ops, 2, room)).rev;
    }
    assert_int_equal(rows_count(), rows + 1 + 2 + 1 + 2);
    reload();
    for (size_t i = 0; i < 4; i++) {
        const struct attempt_id id = {OTHER, 9, i};

        assert_int_equal(txn_locks_find(&m->apply.locks, &id)->part.age, 100 + i);
        assert_int_equal(put(keys[i][1], ""), LOCKED);
        assert_true(end(i, revs[i], RPC_TXN_THEN).is_unlocked);
        assert_true(
            kv_bytes_equal(row_of(keys[i][1]).value, kv_bytes(fill, sizes[i] / 2)));
    }
    assert_int_equal(rows_count(), rows + 8);
}

/* Reaches the part limit and the byte limit together: the largest reload. */
static void a_full_table_refuses_parts_and_is_read_again(void **state)
{
    struct rpc_txn_op op = op_on(RPC_TXN_PUT, "", "");
    uint64_t hash, rev = 0;
    char key[16];

    (void)state;
    for (uint32_t i = 0; i < TXN_LOCKS_PARTS_MAX; i++) {
        (void)snprintf(key, sizeof key, "%04u", i);
        op.key = kv_bytes_str(key);
        op.value = kv_bytes(fill, TXN_LOCKS_BYTES_MAX / TXN_LOCKS_PARTS_MAX - 14);
        rev = prepare(i, body_of_ops(&op, 1, room)).rev;
        arena_reset(&m->keep);
    }
    reload();
    assert_int_equal(m->apply.locks.count, TXN_LOCKS_PARTS_MAX);
    assert_int_equal(m->apply.locks.bytes, TXN_LOCKS_BYTES_MAX);
    hash = changes();
    assert_int_equal(prepare(TXN_LOCKS_PARTS_MAX - 1, body_of_ops(&op, 1, room)).rev,
                     rev);
    assert_int_equal(prepare(5000, branch()).code, KV_ENOSPACE);
    assert_int_equal(changes(), hash);
    assert_int_equal(put("k", "free"), 0);
    drop(0);
    assert_int_equal(prepare(5000, branch()).code, 0);
}

static void an_add_has_the_number_of_its_prepare(void **state)
{
    uint64_t rev = prepare(1, one(RPC_TXN_ADD, "{q}", "job")).rev;
    struct apply_result r;
    char key[32];

    (void)state;
    assert_int_equal(whole(COMMAND_KV_TXN, one(RPC_TXN_ADD, "{q}", "next")).code,
                     LOCKED);
    r = end(1, rev, RPC_TXN_THEN);
    (void)snprintf(key, sizeof key, "{q}%016llx00", (unsigned long long)rev);
    expect_bytes(r.results[0].value, key);
    assert_int_equal(row_of(key).rev, r.rev);
}

/* ---- lock conflicts ---- */

static void a_write_of_a_locked_key_changes_nothing_and_keeps_no_receipt(void **state)
{
    static const enum command_kind kinds[] = {
        COMMAND_KV_PUT,   COMMAND_KV_GETSET, COMMAND_KV_INCR,     COMMAND_KV_TOUCH,
        COMMAND_KV_CAS,   COMMAND_KV_DEL,    COMMAND_KV_DELRANGE, COMMAND_KV_TXN,
        COMMAND_TXN_WIDE, COMMAND_TXN_DECIDE};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(kinds); i++) {
        uint8_t body[32];
        struct rpc_txn_op op = op_on(RPC_TXN_PUT, "k", "1");
        struct part p = decision(i, THEN, body_of_ops(&op, 1, body));
        struct command c = command_of(kinds[i], &p);
        struct apply_result r;
        uint64_t hash;

        c.key = c.begin = op.key;
        c.value = op.value;
        c.txn = p.txn;
        c.rows_max = 1;
        c.session = (struct command_session){.session = 7, .seq = 1 + i, .ack = 1};
        assert_int_equal(prepare(1, one(RPC_TXN_GET, "k", "")).code, 0);
        hash = changes();
        assert_int_equal(machine_run(m, &c).code, LOCKED);
        assert_int_equal(changes(), hash);
        drop(1);
        r = machine_run(m, &c);
        assert_true(r.code == 0 && !r.is_repeated);
    }
}

static void readers_share_a_key_and_a_writer_has_it_alone(void **state)
{
    (void)state;
    assert_int_equal(prepare(1, one(RPC_TXN_GET, "{a}k", "")).code, 0);
    assert_int_equal(prepare(2, one(RPC_TXN_RANGE, "{a}", "{a}z")).code, 0);
    assert_int_equal(whole(COMMAND_KV_TXN, one(RPC_TXN_GET, "{a}k", "")).code, 0);
    assert_int_equal(put("{a}new", ""), LOCKED);
    assert_int_equal(put("{a}z", ""), 0);
    drop(2);
    assert_int_equal(prepare(3, one(RPC_TXN_DEL, "{a}k", "")).code, LOCKED);
    drop(1);
    assert_int_equal(prepare(3, one(RPC_TXN_DEL, "{a}k", "")).code, 0);
    assert_int_equal(prepare(4, one(RPC_TXN_GET, "{a}k", "")).code, LOCKED);
    assert_int_equal(whole(COMMAND_KV_TXN, one(RPC_TXN_GET, "{a}k", "")).code, LOCKED);
}

static void a_range_is_not_deleted_around_a_key_that_is_about_to_come(void **state)
{
    struct command c = {.kind = COMMAND_KV_DELRANGE, .rows_max = 10};
    uint64_t rev = prepare(1, one(RPC_TXN_PUT, "b", "")).rev;

    (void)state;
    assert_int_equal(put("a", "") + put("c", "") + put("d", ""), 0);
    assert_int_equal(machine_run(m, &c).code, LOCKED);
    c.end = kv_bytes_str("b");
    assert_int_equal(machine_run(m, &c).number, 1);
    c = (struct command){.kind = c.kind, .rows_max = 1, .begin = kv_bytes("b", 2)};
    assert_int_equal(machine_run(m, &c).number, 1);
    (void)end(1, rev, RPC_TXN_THEN);
    assert_int_equal(
        machine_run(m, &(struct command){.kind = c.kind, .rows_max = 10}).number, 2);
}

static void a_locked_key_expires_after_its_transaction(void **state)
{
    const struct rpc_txn_op ops[] = {op_on(RPC_TXN_GET, "read", ""),
                                     op_on(RPC_TXN_INCR, "written", "")};
    struct apply_result r;
    uint64_t rev;

    (void)state;
    assert_int_equal(put_for("read", kv_bytes_str("r"), 10), 0);
    assert_int_equal(put_for("written", kv_bytes_str("5"), 10), 0);
    assert_int_equal(put_for("free", kv_bytes_str(""), 20), 0);
    assert_int_equal(put_for("next", kv_bytes_str(""), 30), 0);
    rev = prepare(1, body_of_ops(ops, 2, room)).rev;
    m->time_ms = 100;
    expire(1);
    assert_true(row_of("free").rev == 0 && row_of("next").rev != 0);
    expire(1);
    assert_true(row_of("next").rev == 0);
    expire(1);
    assert_true(row_of("read").rev != 0 && row_of("written").rev != 0);
    r = end(1, rev, RPC_TXN_THEN);
    expect_bytes(r.results[0].value, "r");
    assert_int_equal(r.results[1].number, 6);
    expire(10);
    assert_true(row_of("read").rev == 0 && row_of("written").rev == r.rev);
}

static void a_locked_range_delays_expiry_of_its_keys(void **state)
{
    static const char *const keys[] = {"{a}1", "{a}2", "{a}3", "{a}4", "z"};
    uint64_t rev;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(keys); i++) {
        assert_int_equal(put_for(keys[i], kv_bytes_str(""), 10), 0);
    }
    rev = prepare(1, one(RPC_TXN_RANGE, "{a}", "{a}~")).rev;
    m->time_ms = 100;
    expire(10);
    assert_int_equal(row_of("z").rev, 0);
    assert_int_equal(end(1, rev, RPC_TXN_THEN).results[0].items_count, 4);
    expire(10);
    assert_false(m->apply.has_ttls);
}

static void all_slots_must_be_owned(void **state)
{
    const struct rpc_txn_op ops[] = {op_on(RPC_TXN_PUT, "a", ""),
                                     op_on(RPC_TXN_PUT, "b", "")};
    struct part p = decision(1, THEN, body_of_ops(ops, 2, room));
    uint16_t slot = slot_of(ops[1].key);
    uint64_t hash = changes();

    (void)state;
    m->apply.slots[slot / 8] = 0;
    assert_int_equal(whole(COMMAND_TXN_WIDE, p.txn).code, KV_ENOTFOUND);
    assert_int_equal(run(COMMAND_TXN_DECIDE, &p).code, KV_ENOTFOUND);
    assert_int_equal(prepare(1, p.txn).code, KV_ENOTFOUND);
    assert_int_equal(changes(), hash);
    reload();
    assert_int_equal(whole(COMMAND_TXN_WIDE, p.txn).code, 0);
    assert_int_equal(row_of("a").slot, slot_of(ops[0].key));
    assert_int_equal(row_of("b").slot, slot);
}

static void a_fenced_part_locks_nothing(void **state)
{
    struct command c = command_of(COMMAND_TXN_PREPARE,
                                  &(struct part){.id = {OTHER, 9, 1}, .txn = branch()});

    (void)state;
    c.fence = (struct command_fence){.lock = kv_bytes_str("l"), .token = 5};
    (void)machine_run(
        m,
        &(struct command){.kind = COMMAND_FENCE_MARK, .key = c.fence.lock, .token = 6});
    assert_int_equal(machine_run(m, &c).code, KV_EFENCED);
    assert_int_equal(m->apply.locks.count, 0);
}

/* ---- decisions ---- */

static void all_comparisons_choose_the_branch_and_its_participants(void **state)
{
    (void)state;
    for (uint64_t i = 0; i < 16; i++) {
        bool own_holds = (i & 1) != 0, others_hold = (i & 2) != 0;
        uint8_t lists = (uint8_t)(i / 4 * THEN);
        bool holds = own_holds && others_hold;
        struct part p = decision(i, lists, branch());
        uint32_t before = m->apply.decisions_count;
        bool has_work = (lists & (holds ? THEN : ELSE)) != 0;

        assert_int_equal(put("k", own_holds ? "old" : "new"), 0);
        p.flags = others_hold ? 0 : PART_FAILS;
        assert_int_equal(run(COMMAND_TXN_DECIDE, &p).succeeded, holds);
        expect_bytes(row_of("k").value, holds ? "then" : "else");
        assert_int_equal(m->apply.decisions_count, before + has_work);
        assert_int_equal(is_named(i, OTHER, OTHER_REV), has_work);
        assert_false(is_named(i, OTHER, OTHER_REV + 1) ||
                     is_named(i, OTHER + 1, OTHER_REV));
    }
}

static void the_largest_decision_names_each_member_that_has_work(void **state)
{
    uint8_t members[PART_MEMBERS_MAX * PART_MEMBER_BYTES], *at = members;
    struct part p = decision(1, 0, one(RPC_TXN_PUT, "k", ""));

    (void)state;
    for (uint16_t g = 0; g < (uint16_t)PART_MEMBERS_MAX; g++) {
        at = part_member_put(at, &(struct part_member){g, 7u + g, g % 2 ? THEN : ELSE});
    }
    p.members = kv_bytes(members, sizeof members);
    assert_int_equal(run(COMMAND_TXN_DECIDE, &p).code, 0);
    reload();
    for (uint16_t g = 0; g < (uint16_t)PART_MEMBERS_MAX; g++) {
        assert_int_equal(is_named(1, g, 7u + g), g % 2);
    }
}

static void a_decide_of_another_term_is_void(void **state)
{
    struct part p = decision(1, THEN, one(RPC_TXN_INCR, "n", ""));
    uint64_t hash = changes();

    (void)state;
    for (p.id.term = TERM - 1; p.id.term <= TERM + 1; p.id.term += 2) {
        assert_int_equal(decide_once(&p, 1).vote.word, VOTE_VOID);
    }
    assert_int_equal(changes(), hash);
    p.id.term = TERM;
    assert_false(decide_once(&p, 1).is_repeated);
    p.id.term = TERM - 1; /* Its parts may be gone: its votes prove nothing. */
    assert_false(decide_once(&p, 1).is_repeated);
}

static void a_copy_finds_the_receipt_whatever_its_votes_say(void **state)
{
    struct part p = decision(1, THEN, one(RPC_TXN_INCR, "n", ""));
    struct apply_result r, first = decide_once(&p, 1);

    (void)state;
    reload();
    p.id.number = 2;
    p.age = 9;
    p.flags = PART_FAILS | PART_FENCED;
    p.sums[0].code = KV_EOVERFLOW;
    r = decide_once(&p, 1);
    assert_true(r.code == 0 && r.is_repeated && r.succeeded);
    assert_int_equal(r.rev, first.rev);
    assert_true(is_named(1, OTHER, OTHER_REV) && !is_named(2, OTHER, OTHER_REV));
    p.hash++; /* It differs in another group. */
    assert_int_equal(decide_once(&p, 1).code, KV_EEXIST);
    expect_bytes(row_of("n").value, "1");
}

static void a_failure_in_any_group_is_final(void **state)
{
    static const struct {
        struct txn_sum then, otherwise;
        uint8_t flags;
        const char *counted;
        int code;
    } rows[] = {
        {{KV_EOVERFLOW, 0, 0, 0}, {0}, 0, "n", KV_EOVERFLOW},
        {{0, TXN_RESULT_BYTES_MAX - 3, 0, 0}, {0}, 0, "n", KV_ETOOLARGE},
        {{0}, {KV_EBADREQUEST, 0, 0, 0}, PART_FAILS, "n", KV_EBADREQUEST},
        {{0}, {0}, PART_FENCED, "n", KV_EFENCED},
        {{0}, {0}, 0, "word", KV_EBADREQUEST},
        {{0, TXN_RESULT_BYTES_MAX - 4, 0, 0}, {KV_EOVERFLOW, 0, 0, 0}, 0, "n", 0},
    };

    (void)state;
    assert_int_equal(put("word", "four"), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct rpc_txn_op ops[] = {op_on(RPC_TXN_PUT, "k", ""),
                                         op_on(RPC_TXN_GET, "word", ""),
                                         op_on(RPC_TXN_INCR, rows[i].counted, "")};
        struct part p = decision(i, THEN | ELSE, body_of_ops(ops, 3, room));
        struct apply_result r;

        p.sums[0] = rows[i].then;
        p.sums[1] = rows[i].otherwise;
        p.flags = rows[i].flags;
        assert_int_equal(decide_once(&p, 1 + i).code, rows[i].code);
        p = decision(100, THEN, p.txn);
        r = decide_once(&p, 1 + i);
        assert_true(r.is_repeated && r.code == rows[i].code);
        assert_int_equal(row_of("k").rev != 0, rows[i].code == 0);
        assert_int_equal(m->apply.decisions_count, rows[i].code == 0);
    }
}

static void decisions_are_forgotten_many_at_once(void **state)
{
    uint8_t ids[PART_FORGET_MAX * PART_ID_BYTES], *at = ids;
    const struct command c = {.kind = COMMAND_TXN_FORGET,
                              .value = kv_bytes(ids, sizeof ids)};

    (void)state;
    for (uint64_t i = 0; i <= PART_FORGET_MAX; i++) {
        struct part p = decision(i, THEN, one(RPC_TXN_PUT, "k", ""));

        assert_int_equal(run(COMMAND_TXN_DECIDE, &p).code, 0);
        at = i > 0 ? attempt_id_put(at, &p.id) : at;
    }
    assert_int_equal(prepare(1, branch()).code, 0);
    reload();
    assert_int_equal(m->apply.decisions_count, PART_FORGET_MAX + 1);
    for (int copy = 0; copy < 2; copy++) {
        assert_int_equal(machine_run(m, &c).code, 0);
        assert_int_equal(m->apply.decisions_count, 1);
    }
    assert_true(is_named(0, OTHER, OTHER_REV) && !is_named(1, OTHER, OTHER_REV));
}

/* ---- watches and reads ---- */

static void a_part_is_one_batch_for_watches_when_it_is_written(void **state)
{
    struct rpc_txn_op ops[] = {
        op_on(RPC_TXN_PUT, "a", "1"), op_on(RPC_TXN_PUT, "brief", ""),
        op_on(RPC_TXN_DEL, "brief", ""), op_on(RPC_TXN_DEL, "b", "")};
    struct kv_bytes txn;

    (void)state;
    ops[0].ttl_ms = 50;
    txn = body_of_ops(ops, 4, room);
    for (int way = 0; way < 3; way++) {
        struct part p = decision(1, THEN, txn);
        struct history_change put_a, del_b;
        struct history_batch batch;
        struct history_place place;
        struct apply_result r;
        uint64_t before;

        assert_int_equal(put("b", ""), 0);
        before = OFFSET + m->last;
        assert_int_equal(prepare(1, txn).code, 0);
        drop(1);
        m->time_ms += 10;
        r = way == 0   ? end(2, prepare(2, txn).rev, RPC_TXN_THEN)
            : way == 1 ? run(COMMAND_TXN_DECIDE, &p)
                       : whole(COMMAND_TXN_WIDE, txn);
        place = history_find(&m->history, before);
        assert_true(r.is_change && history_next(&place, &batch));
        assert_int_equal(batch.rev, r.rev);
        assert_int_equal(batch.count, 2);
        assert_true(history_take(&batch.changes, &put_a));
        assert_true(history_take(&batch.changes, &del_b));
        expect_bytes(put_a.key, "a");
        assert_int_equal(put_a.until_ms, m->time_ms + 50);
        expect_bytes(del_b.key, "b");
        assert_int_equal(del_b.cause, HISTORY_DEL);
    }
}

static bool has_changed(uint64_t rev)
{
    struct claims claims;

    assert_int_equal(claims_of_txn(one(RPC_TXN_GET, "k", ""), &m->keep, &claims), 0);
    return apply_has_changed(&m->apply, &claims, rev);
}

static void expect_change_by_the_last_entry(bool is_so)
{
    assert_int_equal(has_changed(OFFSET + m->last - 1), is_so);
    assert_false(has_changed(OFFSET + m->last));
}

static void a_reads_second_round_learns_of_each_change(void **state)
{
    struct command touch = machine_command(COMMAND_KV_TOUCH, "k");
    uint64_t rev = prepare(1, branch()).rev;

    (void)state;
    expect_change_by_the_last_entry(false);
    (void)end(1, rev, RPC_TXN_THEN);
    expect_change_by_the_last_entry(true);
    touch.ttl_ms = 10;
    (void)machine_run(m, &touch);
    expect_change_by_the_last_entry(true);
    m->time_ms = 100;
    expire(1);
    expect_change_by_the_last_entry(true);
    assert_int_equal(put("other", ""), 0);
    expect_change_by_the_last_entry(false);
    reload(); /* It cannot know. */
    expect_change_by_the_last_entry(true);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_part_votes_and_ends_as_it_is_told, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_vote_has_the_sums_of_both_lists, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(late_and_doubled_entries_do_nothing_twice,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_prepare_locks_its_keys_even_without_results,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(large_parts_outlive_a_reload, setup, teardown),
        cmocka_unit_test_setup_teardown(a_full_table_refuses_parts_and_is_read_again,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(an_add_has_the_number_of_its_prepare, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            a_write_of_a_locked_key_changes_nothing_and_keeps_no_receipt, setup,
            teardown),
        cmocka_unit_test_setup_teardown(readers_share_a_key_and_a_writer_has_it_alone,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_range_is_not_deleted_around_a_key_that_is_about_to_come, setup, teardown),
        cmocka_unit_test_setup_teardown(a_locked_key_expires_after_its_transaction,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_locked_range_delays_expiry_of_its_keys, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(all_slots_must_be_owned, setup, teardown),
        cmocka_unit_test_setup_teardown(a_fenced_part_locks_nothing, setup, teardown),
        cmocka_unit_test_setup_teardown(
            all_comparisons_choose_the_branch_and_its_participants, setup, teardown),
        cmocka_unit_test_setup_teardown(
            the_largest_decision_names_each_member_that_has_work, setup, teardown),
        cmocka_unit_test_setup_teardown(a_decide_of_another_term_is_void, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_copy_finds_the_receipt_whatever_its_votes_say,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_failure_in_any_group_is_final, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(decisions_are_forgotten_many_at_once, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            a_part_is_one_batch_for_watches_when_it_is_written, setup, teardown),
        cmocka_unit_test_setup_teardown(a_reads_second_round_learns_of_each_change,
                                        setup, teardown),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/apply_cross", tests, NULL, NULL);
}
