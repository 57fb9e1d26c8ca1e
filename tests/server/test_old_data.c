/* tests/server/test_old_data.c - tests/data/VERSION/ contains every kind of row and log
 * entry that the release writes, and replaying them has the effect that it had.
 *
 * The end-to-end scripts 292 to 294 check what clients read from it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#include "raft/record.h"
#include "server/apply/apply.h"
#include "server/apply/command.h"
#include "server/apply/effect.h"
#include "server/apply/move_step.h"
#include "server/apply/txn_message.h"
#include "server/recovery/generation_store.h"
#include "storage/lmdb_env.h"
#include "tests/lib/store_dir.h"

enum {
    NODES = 3,
    GROUPS_MAX = 8,
    KINDS_MAX = 64, /* Of rows, commands, entries. */
    READ_BYTES = 1024 * 1024,
    REPLAY_DELTA_BYTES = 16 * 1024 * 1024,
    IDS_MAX = 16384,
};

/* X(name, feature level, test of the command `c` and its `body`): optional fields, each
 * of which is part of the format. */
#define PARTS(X)                                                                      \
    X(session, 1, c->session.session != 0)                                            \
    X(idem, 1, c->idem.key.len > 0)                                                   \
    X(fence, 1, c->fence.lock.len > 0)                                                \
    X(fence_oldest, 1, c->fence.oldest != 0)                                          \
    X(if_rev, 1, c->has_if_rev)                                                       \
    X(ttl, 1, command_is(c->kind, COMMAND_TTL) && c->ttl_ms != 0)                     \
    X(long_ttl, LEVEL_NUMBERS, c->ttl_ms > UINT32_MAX)                                \
    X(outer_fence, LEVEL_NUMBERS, c->fence.outer.len > 0)                             \
    X(number_compare, LEVEL_NUMBERS, body.number)                                     \
    X(fence_not_held, LEVEL_RESHARD, c->fence.oldest == COMMAND_FENCE_NOT_HELD)       \
    X(other_hash, LEVEL_RESHARD, c->kind == COMMAND_TXN_DECIDE && c->other_hash != 0) \
    X(delegated, LEVEL_WAN,                                                           \
      c->kind == COMMAND_TXN_PREPARE && (part_of(c->part).flags & PART_FIRST) != 0)   \
    X(keep_ttl, LEVEL_API, c->keep_ttl)                                               \
    X(txn_put_keep_ttl, LEVEL_API, body.put_keep_ttl)                                 \
    X(txn_incr_ttl, LEVEL_API, body.incr_ttl)                                         \
    X(txn_incr_keep_ttl, LEVEL_API, body.incr_keep_ttl)                               \
    X(splice, LEVEL_API, body.splice)                                                 \
    X(unix_time, LEVEL_API, body.unix_time)                                           \
    X(events, LEVEL_API, body.events)                                                 \
    X(moved_unix_time, LEVEL_API, body.moved_unix_time)                               \
    X(acquire_attempt, LEVEL_ATTEMPTS,                                                \
      c->kind == COMMAND_LOCK_ACQUIRE && c->attempt != 0)                             \
    X(release_attempt, LEVEL_ATTEMPTS,                                                \
      c->kind == COMMAND_LOCK_RELEASE && c->attempt != 0)                             \
    X(cancel_attempt, LEVEL_ATTEMPTS,                                                 \
      c->kind == COMMAND_LOCK_CANCEL && c->attempt != 0)                              \
    X(wide_idem, LEVEL_ATTEMPTS, c->idem.is_wide)                                     \
    X(idem_guard, LEVEL_ATTEMPTS,                                                     \
      c->kind == COMMAND_TXN_PREPARE && (part_of(c->part).flags & PART_GUARD) != 0)   \
    X(lease, LEVEL_ATTEMPTS, c->lease_lock.len > 0)                                   \
    X(txn_lease, LEVEL_ATTEMPTS, body.lease)                                          \
    X(moved_lease, LEVEL_ATTEMPTS, body.moved_lease)                                  \
    X(keeps_results, LEVEL_PROGRESS, c->keeps_results)                                \
    X(label, LEVEL_PROGRESS,                                                          \
      c->kind == COMMAND_TXN_PREPARE && part_of(c->part).label.len > 0)               \
    X(acts_again, LEVEL_ATTEMPTS, c->acts_again)                                      \
    X(exact_fence, LEVEL_AGE, c->fence.is_exact)                                      \
    X(confirmed_mark, LEVEL_AGE, c->fence.confirmed_rev != 0)                         \
    X(reads, LEVEL_AGE, c->reads.len > 0)                                             \
    X(ack_all, LEVEL_AGE, c->session.ack_all)                                         \
    X(preserves, LEVEL_RESULTS, c->preserves)                                         \
    X(part_preserves, LEVEL_RESULTS,                                                  \
      c->kind == COMMAND_TXN_PREPARE &&                                               \
          (part_of(c->part).flags & PART_PRESERVES) != 0)                             \
    X(parallel_prepare, LEVEL_RESULTS,                                                \
      c->kind == COMMAND_TXN_PREPARE && part_of(c->part).members.len > 0)             \
    X(deciding_end, LEVEL_RESULTS,                                                    \
      c->kind == COMMAND_TXN_END && part_of(c->part).members.len > 0)                 \
    X(incr_drops_ttl, LEVEL_RESULTS,                                                  \
      c->kind == COMMAND_KV_INCR_TTL && c->ttl_ms == 0 && !c->keep_ttl)               \
    X(cas_drops_ttl, LEVEL_RESULTS,                                                   \
      c->kind == COMMAND_KV_CAS_TTL && c->ttl_ms == 0 && !c->keep_ttl)                \
    X(txn_incr_drops_ttl, LEVEL_RESULTS, body.incr_drops_ttl)                         \
    /* Later levels do not log these locks. */                                        \
    X(snapshot_lock, LEVEL_ATTEMPTS,                                                  \
      f->level > LEVEL_ATTEMPTS ||                                                    \
          (c->kind == COMMAND_TXN_PREPARE && body.wide_range))

enum command_part {
#define PART_ENUM(name, since, test) PART_##name,
    PARTS(PART_ENUM)
#undef PART_ENUM
    PARTS_COUNT,
};

/* X(name, feature level, test of the row `r`): forms of rows within their kind. */
#define ROW_FORMS(X)                                                                  \
    X(move_state, LEVEL_RESHARD, r->kind == ROW_OWNED && r->key.data[0] == 'm')       \
    X(handoff, LEVEL_RESHARD, r->kind == ROW_OWNED && r->key.data[0] == 'h')          \
    X(group_wide_receipt, LEVEL_RESHARD,                                              \
      r->kind == ROW_RECEIPT && move_row_slot(r->kind, r->key) == MOVE_SLOT_GROUP)    \
    X(moved_filter, LEVEL_RESHARD,                                                    \
      r->kind == ROW_BLOOM && move_row_slot(r->kind, r->key) != MOVE_SLOT_NONE)       \
    X(ttl_with_unix_time, LEVEL_API, r->kind == ROW_TTL && r->value.len == 8 + 2 + 8) \
    X(binding, LEVEL_ATTEMPTS, r->kind == ROW_BINDING)                                \
    X(attempt, LEVEL_ATTEMPTS, r->kind == ROW_RECEIPT && r->key.data[2] == 'a')       \
    X(attempt_floor, LEVEL_ATTEMPTS, r->kind == ROW_RECEIPT && r->key.data[2] == 'f') \
    X(txn_record, LEVEL_PROGRESS, r->kind == ROW_RECEIPT && r->key.data[2] == 't')    \
    X(lock_with_remainder, LEVEL_AGE, r->kind == ROW_LOCK && r->value.data[0] == 2)   \
    X(group_wide_session, LEVEL_AGE,                                                  \
      r->kind == ROW_RECEIPT && r->key.data[2] == 's' &&                              \
          move_row_slot(r->kind, r->key) == MOVE_SLOT_GROUP)                          \
    X(large_record, LEVEL_RESULTS, r->kind == ROW_RECEIPT && r->key.data[2] == 'v')   \
    X(parallel_part, LEVEL_RESULTS,                                                   \
      r->kind == ROW_TXN && r->key.data[0] == 'p' &&                                  \
          part_of(r->value).members.len > 0)                                          \
    X(parallel_decision, LEVEL_RESULTS,                                               \
      r->kind == ROW_TXN && r->key.data[0] == 'd' && part_of(r->value).hash != 0)

enum row_form {
#define FORM_ENUM(name, since, test) FORM_##name,
    ROW_FORMS(FORM_ENUM)
#undef FORM_ENUM
    FORMS_COUNT,
};

/* Ids of cross-group transactions. */
struct ids {
    struct attempt_id all[IDS_MAX];
    uint32_t count;
};

/* Counts of each kind, over all data directories. */
struct found {
    const char *version;
    uint32_t level;            /* The release's newest feature level. */
    group_id groups;           /* With group 0. */
    char dir[STORE_DIR_BYTES]; /* Has a directory for each unpacked archive. */
    uint32_t generations;      /* Notes of a generation. */
    uint32_t rows[KINDS_MAX];
    uint32_t forms[FORMS_COUNT];
    uint32_t receipts[256]; /* By the type letter in their keys. */
    /* Entries that are not yet in the state, and that a start applies. */
    uint32_t entries[KINDS_MAX];
    uint32_t commands[KINDS_MAX];
    uint32_t parts[PARTS_COUNT];
    uint32_t snapshots;  /* Groups whose log has been compacted. */
    struct ids prepared; /* In a state: their PREPARE was committed and applied. */
    struct ids decided;  /* By a DECIDE entry or a decision row. */
    struct ids ended;    /* By an END entry. */
    bool has_lmdb_entries[NODES];
    bool has_journal_entries[NODES]; /* That LMDB lacks. */
};

static void ids_add(struct ids *ids, struct kv_bytes encoded_part)
{
    struct part part;

    assert_true(part_decode(encoded_part, &part));
    assert_true(ids->count < IDS_MAX);
    ids->all[ids->count++] = part.id;
}

static bool ids_contain(const struct ids *ids, const struct attempt_id *id)
{
    for (uint32_t i = 0; i < ids->count; i++) {
        if (attempt_id_equal(&ids->all[i], id)) {
            return true;
        }
    }
    return false;
}

/* Fields inside the body of a command. */
struct body {
    bool number, put_keep_ttl, incr_ttl, incr_keep_ttl; /* Of a transaction. */
    bool incr_drops_ttl, lease, wide_range;
    bool splice, unix_time, events; /* Of Redis commands. */
    bool moved_unix_time, moved_lease;
};

static void txn_scan(struct body *b, struct kv_bytes txn)
{
    struct txn_reader reader;

    txn_reader_init(&reader, txn);
    for (uint32_t i = 0; i < reader.counts[RPC_TXN_COMPARES]; i++) {
        struct rpc_txn_compare compare;

        txn_next_compare(&reader, &compare);
        b->number |= compare.what == RPC_TXN_NUMBER;
    }
    for (uint32_t i = 0; i < reader.counts[RPC_TXN_THEN]; i++) {
        struct rpc_txn_op op;

        txn_next_op(&reader, &op);
        b->lease |= op.lease.token != 0;
        b->incr_drops_ttl |= op.drops_ttl;
        b->wide_range |= op.is_wide;
        b->put_keep_ttl |= op.verb == RPC_TXN_PUT && op.keep_ttl;
        b->incr_ttl |= op.verb == RPC_TXN_INCR && !op.keep_ttl && op.ttl_ms != 0;
        b->incr_keep_ttl |= op.verb == RPC_TXN_INCR && op.keep_ttl;
    }
}

static struct body body_scan(const struct command *c)
{
    struct body b = {0};
    struct kv_bytes rest = c->effects;
    struct effect effect;
    struct move_step step;
    struct move_row row;

    if (c->kind == COMMAND_KV_TXN) {
        txn_scan(&b, c->txn);
    } else if (c->kind == COMMAND_TXN_PREPARE) {
        txn_scan(&b, part_of(c->part).txn);
    }
    while (effect_next(&rest, &effect)) {
        b.splice |= effect.verb == EFFECT_SPLICE;
        b.unix_time |= effect.unix_ms != 0;
    }
    b.events = rest.len > 0;
    if (c->kind == COMMAND_MOVE_IMPORT) {
        assert_true(move_step_decode(c->step, &step));
        while (move_row_next(&step.data, &row)) {
            b.moved_lease |= row.lease_ms != 0;
            b.moved_unix_time |= row.unix_ms != 0;
        }
    }
    return b;
}

static void command_count(struct found *f, struct kv_bytes payload)
{
    struct command decoded;
    const struct command *c = &decoded;
    struct body body;

    assert_int_equal(command_decode(payload, &decoded), 0);
    body = body_scan(c);
    f->commands[c->kind]++;
    if (c->kind == COMMAND_TXN_DECIDE || c->kind == COMMAND_TXN_END) {
        ids_add(c->kind == COMMAND_TXN_END ? &f->ended : &f->decided, c->part);
    }
#define PART_COUNT(name, since, test) f->parts[PART_##name] += (test);
    PARTS(PART_COUNT)
#undef PART_COUNT
}

static struct log_state log_count(struct found *f, struct store *s, group_id group,
                                  raft_index applied)
{
    struct log_state log;
    struct arena arena;

    arena_init(&arena, READ_BYTES, 0);
    assert_int_equal(s->ops->log_load(s, group, &log), 0);
    f->snapshots += log.base.pos.index > 0;
    for (raft_index next = KV_MAX(log.base.pos.index, applied) + 1;
         next <= log.last.pos.index;) {
        struct kv_bytes *records;
        uint32_t count;

        assert_int_equal(s->ops->log_read(s, group, next, log.last.pos.index + 1,
                                          READ_BYTES, &arena, &records, &count),
                         0);
        for (uint32_t i = 0; i < count; i++) {
            struct raft_entry entry;

            assert_int_equal(raft_record_decode(records[i], &entry), 0);
            f->entries[entry.type]++;
            if (entry.type == RAFT_ENTRY_COMMAND) {
                command_count(f, entry.payload);
            }
        }
        next += count;
    }
    arena_close(&arena);
    return log;
}

static void rows_count(struct found *f, struct store *s, group_id group)
{
    struct arena arena;

    arena_init(&arena, READ_BYTES, 0);
    for (uint32_t kind = 1; kind < KINDS_MAX; kind++) {
        struct row *rows;
        uint32_t count;

        assert_int_equal(
            s->ops->state_range(s,
                                &(struct store_span){.group = group,
                                                     .kind = (uint8_t)kind,
                                                     .rows_max = 10000,
                                                     .bytes_max = SIZE_MAX},
                                &arena, &rows, &count),
            0);
        f->rows[kind] += count;
        for (uint32_t i = 0; i < count; i++) {
            const struct row *r = &rows[i];

#define FORM_COUNT(name, since, test) f->forms[FORM_##name] += (test);
            ROW_FORMS(FORM_COUNT)
#undef FORM_COUNT
        }
        for (uint32_t i = 0; kind == ROW_RECEIPT && i < count; i++) {
            f->receipts[rows[i].key.data[2]]++; /* server/apply/apply_receipt.h */
        }
        for (uint32_t i = 0; kind == ROW_TXN && i < count; i++) {
            uint8_t prefix = rows[i].key.data[0]; /* server/apply/apply_cross.c */

            if (prefix == 'p' || prefix == 'd') {
                ids_add(prefix == 'p' ? &f->prepared : &f->decided, rows[i].value);
            }
        }
    }
    arena_close(&arena);
}

/* Finds each group's last log entry in LMDB without the store, which may move entries
 * at open. storage/log_rows.h has the key. */
static void lmdb_last_find(const char *data_dir, raft_index out_last[GROUPS_MAX])
{
    char path[3 * STORE_DIR_BYTES];
    MDB_env *env;
    MDB_txn *txn;
    MDB_dbi dbi;
    MDB_cursor *cursor;
    MDB_val key, value;

    snprintf(path, sizeof path, "%s/log", data_dir);
    assert_int_equal(mdb_env_create(&env), 0);
    assert_int_equal(mdb_env_set_maxdbs(env, 1), 0);
    assert_int_equal(mdb_env_open(env, path, MDB_RDONLY | MDB_NOLOCK, 0), 0);
    assert_int_equal(mdb_txn_begin(env, NULL, MDB_RDONLY, &txn), 0);
    assert_int_equal(mdb_dbi_open(txn, "entries", 0, &dbi), 0);
    assert_int_equal(mdb_cursor_open(txn, dbi, &cursor), 0);
    while (mdb_cursor_get(cursor, &key, &value, MDB_NEXT) == 0) {
        const uint8_t *bytes = key.mv_data;

        if (kv_get_u32be(bytes) < GROUPS_MAX) { /* Other keys are not entries. */
            out_last[kv_get_u32be(bytes)] = kv_get_u64be(bytes + 4);
        }
    }
    mdb_cursor_close(cursor);
    mdb_txn_abort(txn);
    mdb_env_close(env);
}

static void archive_unpack(const struct found *f, const char *archive)
{
    char command[2 * STORE_DIR_BYTES];

    snprintf(command, sizeof command,
             "tar xzf tests/data/%s/%s.tar.gz --one-top-level -C %s", f->version,
             archive, f->dir);
    assert_int_equal(system(command), 0);
}

static struct store *node_open(const struct found *f, const char *archive, int node)
{
    char dir[2 * STORE_DIR_BYTES], error[400];
    /* Unlike store_dir_open(), this has room for the id of a retired group. */
    const struct store_options options = {.dir = dir,
                                          .map_bytes = 64 * 1024 * 1024,
                                          .journal_bytes = 1024 * 1024,
                                          .reserve_bytes = 64 * 1024,
                                          .step_bytes = 16 * 1024,
                                          .groups_max = GROUPS_MAX,
                                          .incarnation_seed = 1};
    struct store *s;

    snprintf(dir, sizeof dir, "%s/%s/n%d", f->dir, archive, node);
    assert_int_equal(store_dir_open_as(&options, &s, error, sizeof error), 0);
    return s;
}

static struct log_state group_count(struct found *f, struct store *s, group_id group)
{
    struct state_meta meta;

    assert_int_equal(s->ops->state_load(s, group, &meta), 0);
    rows_count(f, s, group);
    return log_count(f, s, group, meta.applied.pos.index);
}

static void three_read(struct found *f)
{
    archive_unpack(f, "three");
    for (int node = 1; node <= NODES; node++) {
        raft_index lmdb_last[GROUPS_MAX] = {0};
        char dir[2 * STORE_DIR_BYTES];
        struct store *s;

        snprintf(dir, sizeof dir, "%s/three/n%d", f->dir, node);
        if (f->level > LEVEL_FIRST) { /* kvd 0.1.0 has no log in LMDB. */
            lmdb_last_find(dir, lmdb_last);
        }
        s = node_open(f, "three", node);
        for (group_id group = 0; group < f->groups; group++) {
            struct log_state log = group_count(f, s, group);

            f->has_lmdb_entries[node - 1] |= lmdb_last[group] > log.base.pos.index;
            f->has_journal_entries[node - 1] |=
                log.last.pos.index > KV_MAX(lmdb_last[group], log.base.pos.index);
        }
        s->ops->close(s);
    }
}

/* Adds the counts of an archive that has only node 1. */
static void single_read(struct found *f, const char *archive)
{
    struct generation_report *report = calloc(1, sizeof(*report));
    struct store *s;

    assert_non_null(report);
    archive_unpack(f, archive);
    s = node_open(f, archive, 1);
    for (group_id group = 0; group < f->groups; group++) {
        (void)group_count(f, s, group);
    }
    assert_int_equal(generation_store_load(s, report), 0);
    f->generations += report->generation.id != 0;
    s->ops->close(s);
    free(report);
}

static struct found releases[] = {
    {.version = "0.1.0", .level = LEVEL_FIRST, .groups = 4},
    {.version = "0.2.0", .level = LEVEL_CROSS, .groups = 4},
    {.version = "0.3.0", .level = LEVEL_API, .groups = 5},
    {.version = "0.4.0", .level = LEVEL_ATTEMPTS, .groups = 5},
    {.version = "0.5.0", .level = LEVEL_PROGRESS, .groups = 5},
    {.version = "0.6.0", .level = LEVEL_COALESCE, .groups = 5},
    {.version = "0.7.0", .level = LEVEL_AGE, .groups = 5},
    {.version = "0.8.0", .level = LEVEL_RESULTS, .groups = 5},
};
static struct found *release; /* Of the running group of tests. */

static int release_read(void **state)
{
    store_dir_make(release->dir);
    three_read(release);
    if (release->level >= LEVEL_AGE) {
        single_read(release, "fences");
        single_read(release, "rescued");
    }
    if (release->level >= LEVEL_RESULTS) {
        uint32_t prepared_count = release->prepared.count;

        single_read(release, "interrupted");
        release->prepared.count = prepared_count; /* Only `three` has a fixed number. */
    }
    *state = release;
    return 0;
}

static int release_remove(void **state)
{
    (void)state;
    store_dir_remove(release->dir);
    return 0;
}

/* Fails with the names of those that are missing. */
struct want {
    const char *name;
    uint32_t count;
};

static void check(const struct want *wants, size_t count)
{
    uint32_t missing = 0;

    for (size_t i = 0; i < count; i++) {
        if (wants[i].count == 0) {
            print_error("there is no %s\n", wants[i].name);
            missing++;
        }
    }
    assert_int_equal(missing, 0);
}

static void each_kind_of_command_is_still_to_be_applied(void **state)
{
    const struct found *f = *state;
    const struct want wants[] = {
/* Only a rescue writes RESCUE and MOVE_ADOPT, and none is stored before 0.7.0. */
#define IS_OF_RESCUE(name) (name == COMMAND_RESCUE || name == COMMAND_MOVE_ADOPT)
#define WANT(name, number, since, keys, flags)                     \
    {#name, (IS_OF_RESCUE(name) ? LEVEL_AGE : (since)) <= f->level \
                ? f->commands[number]                              \
                : 1},
        COMMAND_KINDS(WANT)
#undef WANT
#define WANT(name, since, test) \
    {#name, (since) <= f->level ? f->parts[PART_##name] : 1},
            PARTS(WANT)
#undef WANT
    };

    check(wants, KV_ARRAY_COUNT(wants));
}

static void each_type_of_entry_is_still_to_be_applied(void **state)
{
    const struct found *f = *state;
    const struct want wants[] = {
        {"RAFT_ENTRY_NOOP", f->entries[RAFT_ENTRY_NOOP]},
        {"RAFT_ENTRY_COMMAND", f->entries[RAFT_ENTRY_COMMAND]},
        {"RAFT_ENTRY_CONFIG", f->entries[RAFT_ENTRY_CONFIG]},
    };

    check(wants, KV_ARRAY_COUNT(wants));
}

static void each_kind_of_row_is_in_a_state(void **state)
{
    const struct found *f = *state;
    const struct want wants[] = {
        {"ROW_KV", f->rows[ROW_KV]},
        {"ROW_META", f->rows[ROW_META]},
        {"ROW_OWNED", f->rows[ROW_OWNED]},
        {"ROW_RECEIPT of a session", f->receipts['s']},
        {"ROW_RECEIPT of a session's range deletes", f->receipts['r']},
        {"ROW_RECEIPT of an idempotency key", f->receipts['i']},
        {"ROW_LOCK", f->rows[ROW_LOCK]},
        {"ROW_FENCE", f->rows[ROW_FENCE]},
        {"ROW_TTL", f->rows[ROW_TTL]},
        {"ROW_DUE", f->rows[ROW_DUE]},
        {"log that goes on from a snapshot or a checkpoint", f->snapshots},
        {"generation", f->level >= LEVEL_AGE ? f->generations : 1},
#define WANT(name, since, test) \
    {#name, (since) <= f->level ? f->forms[FORM_##name] : 1},
        ROW_FORMS(WANT)
#undef WANT
    };

    check(wants, KV_ARRAY_COUNT(wants));
}

static void rows_added_by_0_2_0_are_in_a_state(void **state)
{
    const struct found *f = *state;
    const struct want wants[] = {
        {"ROW_TXN", f->rows[ROW_TXN]},
        {"ROW_USER", f->rows[ROW_USER]},
        {"ROW_SEAL", f->rows[ROW_SEAL]},
        {"ROW_BLOOM", f->rows[ROW_BLOOM]},
    };

    check(wants, KV_ARRAY_COUNT(wants));
}

static void one_prepared_transaction_is_undecided_and_one_decided(void **state)
{
    const struct found *f = *state;
    uint32_t open = 0, decided = 0;

    for (uint32_t i = 0; i < f->prepared.count; i++) {
        /* An earlier checkpoint may hold a part that ends later in the log. */
        if (!ids_contain(&f->ended, &f->prepared.all[i])) {
            open++;
            decided += ids_contain(&f->decided, &f->prepared.all[i]);
        }
    }
    assert_int_equal(open, 2);
    assert_int_equal(decided, 1);
}

static void long_logs_have_entries_in_lmdb_and_in_the_journal(void **state)
{
    const struct found *f = *state;

    for (int i = 1; i < NODES; i++) { /* Node 1's short log is all in its journal. */
        assert_true(f->has_lmdb_entries[i]);
        assert_true(f->has_journal_entries[i]);
    }
}

/* Applies the group's log up to `last`, and returns the hash of all changes. */
static uint64_t replay(struct store *s, group_id group, raft_index last)
{
    struct apply *a = calloc(1, sizeof(*a));
    struct arena arena;
    struct state *st;
    uint64_t hash;

    assert_non_null(a);
    arena_init(&arena, READ_BYTES, 0);
    assert_int_equal(state_open(s, group, REPLAY_DELTA_BYTES, &st), 0);
    assert_int_equal(apply_open(a, st), 0);
    for (raft_index index = state_meta_get(st)->applied.pos.index + 1; index <= last;
         index++) {
        struct apply_result result;
        struct raft_entry entry;
        struct kv_bytes *records;
        uint32_t count;

        assert_int_equal(s->ops->log_read(s, group, index, index + 1, READ_BYTES,
                                          &arena, &records, &count),
                         0);
        assert_int_equal(raft_record_decode(records[0], &entry), 0);
        assert_int_equal(apply_entry(a, &entry, NULL, &result), 0);
    }
    hash = state_meta_get(st)->changes_hash;
    apply_close(a);
    state_close(st);
    arena_close(&arena);
    free(a);
    return hash;
}

/* The release has applied the entries on node 1. Node 2 has them only in its log. */
static void a_replay_makes_the_changes_that_the_release_made(void **state)
{
    const struct found *f = *state;
    struct store *applied = node_open(f, "three", 1);
    struct store *logged = node_open(f, "three", 2);

    for (group_id group = 0; group < f->groups; group++) {
        struct state_meta want;

        assert_int_equal(applied->ops->state_load(applied, group, &want), 0);
        assert_int_equal(replay(logged, group, want.applied.pos.index),
                         want.changes_hash);
    }
    logged->ops->close(logged);
    applied->ops->close(applied);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_kind_of_command_is_still_to_be_applied),
        cmocka_unit_test(each_type_of_entry_is_still_to_be_applied),
        cmocka_unit_test(each_kind_of_row_is_in_a_state),
        cmocka_unit_test(a_replay_makes_the_changes_that_the_release_made),
    };
    const struct CMUnitTest tests_since_0_2_0[] = {
        cmocka_unit_test(each_kind_of_command_is_still_to_be_applied),
        cmocka_unit_test(each_type_of_entry_is_still_to_be_applied),
        cmocka_unit_test(each_kind_of_row_is_in_a_state),
        cmocka_unit_test(a_replay_makes_the_changes_that_the_release_made),
        cmocka_unit_test(rows_added_by_0_2_0_are_in_a_state),
        cmocka_unit_test(one_prepared_transaction_is_undecided_and_one_decided),
        cmocka_unit_test(long_logs_have_entries_in_lmdb_and_in_the_journal),
    };
    int failed = 0;

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    for (release = releases; release < releases + KV_ARRAY_COUNT(releases); release++) {
        char name[64];

        snprintf(name, sizeof name, "server/old_data %s", release->version);
        failed +=
            release->level == LEVEL_FIRST
                ? cmocka_run_group_tests_name(name, tests, release_read, release_remove)
                : cmocka_run_group_tests_name(name, tests_since_0_2_0, release_read,
                                              release_remove);
    }
    return failed;
}
