/* tests/server/test_old_data.c - tests/data/VERSION/three.tar.gz contains every kind of
 * row and log entry that the release writes.
 *
 * tests/e2e/292_old_cluster.sh and 293_cluster_0.2.sh check what clients read from
 * it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#include "raft/record.h"
#include "server/apply/command.h"
#include "server/apply/txn_message.h"
#include "storage/lmdb_env.h"
#include "tests/lib/store_dir.h"

enum {
    NODES = 3,
    GROUPS = 4,     /* With group 0. */
    KINDS_MAX = 64, /* Of rows, commands, entries. */
    READ_BYTES = 1024 * 1024,
    IDS_MAX = 64,
};

/* Optional fields of a command, each of which is part of the format. */
#define PARTS(X)                          \
    X(session, c->session.session != 0)   \
    X(idem, c->idem.key.len > 0)          \
    X(fence, c->fence.lock.len > 0)       \
    X(fence_oldest, c->fence.oldest != 0) \
    X(if_rev, c->has_if_rev)              \
    X(ttl, command_is(c->kind, COMMAND_TTL) && c->ttl_ms != 0)

enum command_part {
#define PART_ENUM(name, test) PART_##name,
    PARTS(PART_ENUM)
#undef PART_ENUM
    PARTS_COUNT,
};

/* Ids of cross-group transactions. */
struct ids {
    struct try_id all[IDS_MAX];
    uint32_t count;
};

/* Counts of each kind, over all data directories. */
struct found {
    uint32_t level; /* The release's newest feature level. */
    uint32_t rows[KINDS_MAX];
    uint32_t receipts[256]; /* By the type letter in their keys. */
    /* Entries that are not yet in the state, and that a start applies. */
    uint32_t entries[KINDS_MAX];
    uint32_t commands[KINDS_MAX];
    uint32_t parts[PARTS_COUNT];
    uint32_t snapshots;  /* Groups whose log has been compacted. */
    struct ids prepared; /* In a state: their PREPARE was committed and applied. */
    struct ids decided;  /* By a DECIDE entry or a decision row. */
    struct ids ended;    /* By an END entry. */
    uint64_t log_entries[NODES];  /* In the journal or in LMDB. */
    uint64_t lmdb_entries[NODES]; /* In LMDB before the store was opened. */
};

static void ids_add(struct ids *ids, struct kv_bytes encoded_part)
{
    struct part part;

    assert_true(part_decode(encoded_part, &part));
    assert_true(ids->count < IDS_MAX);
    ids->all[ids->count++] = part.id;
}

static bool ids_contain(const struct ids *ids, const struct try_id *id)
{
    for (uint32_t i = 0; i < ids->count; i++) {
        if (try_id_equal(&ids->all[i], id)) {
            return true;
        }
    }
    return false;
}

static void command_count(struct found *f, struct kv_bytes payload)
{
    struct command decoded;
    const struct command *c = &decoded;

    assert_int_equal(command_decode(payload, &decoded), 0);
    f->commands[c->kind]++;
    if (c->kind == COMMAND_TXN_DECIDE || c->kind == COMMAND_TXN_END) {
        ids_add(c->kind == COMMAND_TXN_END ? &f->ended : &f->decided, c->part);
    }
#define PART_COUNT(name, test) f->parts[PART_##name] += (test);
    PARTS(PART_COUNT)
#undef PART_COUNT
}

/* Returns the length of the group's log. */
static uint64_t log_count(struct found *f, struct store *s, group_id group,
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
    return log.last.pos.index - log.base.pos.index;
}

static void rows_count(struct found *f, struct store *s, group_id group)
{
    struct arena arena;

    arena_init(&arena, READ_BYTES, 0);
    for (uint32_t kind = 1; kind < KINDS_MAX; kind++) {
        struct row *rows;
        uint32_t count;

        assert_int_equal(s->ops->state_range(s, group, (uint8_t)kind, kv_bytes(NULL, 0),
                                             kv_bytes(NULL, 0), 10000, &arena, &rows,
                                             &count),
                         0);
        f->rows[kind] += count;
        for (uint32_t i = 0; kind == ROW_RECEIPT && i < count; i++) {
            f->receipts[rows[i].key.data[2]]++; /* server/apply/apply_receipt.h */
        }
        for (uint32_t i = 0; kind == ROW_TXN && i < count; i++) {
            /* Key prefixes: server/apply/apply_cross.c. */
            ids_add(rows[i].key.data[0] == 'p' ? &f->prepared : &f->decided,
                    rows[i].value);
        }
    }
    arena_close(&arena);
}

/* Counts the log entries in LMDB without the store, which may move entries at open. */
static uint64_t lmdb_entries_count(const char *data_dir)
{
    char path[3 * STORE_DIR_BYTES];
    MDB_env *env;
    MDB_txn *txn;
    MDB_dbi dbi;
    MDB_stat stat;

    snprintf(path, sizeof path, "%s/log", data_dir);
    assert_int_equal(mdb_env_create(&env), 0);
    assert_int_equal(mdb_env_set_maxdbs(env, 1), 0);
    assert_int_equal(mdb_env_open(env, path, MDB_RDONLY | MDB_NOLOCK, 0), 0);
    assert_int_equal(mdb_txn_begin(env, NULL, MDB_RDONLY, &txn), 0);
    assert_int_equal(mdb_dbi_open(txn, "entries", 0, &dbi), 0);
    assert_int_equal(mdb_stat(txn, dbi, &stat), 0);
    mdb_txn_abort(txn);
    mdb_env_close(env);
    return stat.ms_entries;
}

static void dirs_read(struct found *f, const char *version)
{
    char dir[STORE_DIR_BYTES], text[2 * STORE_DIR_BYTES];

    store_dir_make(dir);
    snprintf(text, sizeof text, "tar xzf tests/data/%s/three.tar.gz -C %s", version,
             dir);
    assert_int_equal(system(text), 0);
    for (int node = 1; node <= NODES; node++) {
        struct store *s;

        snprintf(text, sizeof text, "%s/n%d", dir, node);
        if (f->level > LEVEL_FIRST) { /* kvd 0.1.0 has no log in LMDB. */
            f->lmdb_entries[node - 1] = lmdb_entries_count(text);
        }
        assert_int_equal(store_dir_open(text, &s), 0);
        for (group_id group = 0; group < GROUPS; group++) {
            struct state_meta meta;

            assert_int_equal(s->ops->state_load(s, group, &meta), 0);
            rows_count(f, s, group);
            f->log_entries[node - 1] += log_count(f, s, group, meta.applied.pos.index);
        }
        s->ops->close(s);
    }
    store_dir_remove(dir);
}

static int read_0_1_0(void **state)
{
    static struct found found = {.level = LEVEL_FIRST};

    dirs_read(&found, "0.1.0");
    *state = &found;
    return 0;
}

static int read_0_2_0(void **state)
{
    static struct found found = {.level = LEVEL_CROSS};

    dirs_read(&found, "0.2.0");
    *state = &found;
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
/* Only a rescue writes REFOUND. */
#define WANT(name, number, since, keys, flags) \
    {#name, (since) <= f->level && name != COMMAND_RESCUE ? f->commands[number] : 1},
        COMMAND_KINDS(WANT)
#undef WANT
#define WANT(name, test) {#name, f->parts[PART_##name]},
            PARTS(WANT)
#undef WANT
    };

    check(wants, KV_ARRAY_COUNT(wants));
}

static void so_is_each_type_of_entry(void **state)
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
    uint32_t decided = 0;

    assert_int_equal(f->prepared.count, 2);
    for (uint32_t i = 0; i < f->prepared.count; i++) {
        assert_false(ids_contain(&f->ended, &f->prepared.all[i]));
        decided += ids_contain(&f->decided, &f->prepared.all[i]);
    }
    assert_int_equal(decided, 1);
}

static void each_log_has_entries_in_lmdb_and_in_the_journal(void **state)
{
    const struct found *f = *state;

    for (int i = 0; i < NODES; i++) {
        assert_in_range(f->lmdb_entries[i], 1, f->log_entries[i] - 1);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_kind_of_command_is_still_to_be_applied),
        cmocka_unit_test(so_is_each_type_of_entry),
        cmocka_unit_test(each_kind_of_row_is_in_a_state),
    };
    const struct CMUnitTest tests_0_2_0[] = {
        cmocka_unit_test(each_kind_of_command_is_still_to_be_applied),
        cmocka_unit_test(so_is_each_type_of_entry),
        cmocka_unit_test(each_kind_of_row_is_in_a_state),
        cmocka_unit_test(rows_added_by_0_2_0_are_in_a_state),
        cmocka_unit_test(one_prepared_transaction_is_undecided_and_one_decided),
        cmocka_unit_test(each_log_has_entries_in_lmdb_and_in_the_journal),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/old_data 0.1.0", tests, read_0_1_0,
                                       NULL) +
           cmocka_run_group_tests_name("server/old_data 0.2.0", tests_0_2_0, read_0_2_0,
                                       NULL);
}
