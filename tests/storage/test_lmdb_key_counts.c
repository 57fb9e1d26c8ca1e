/* tests/storage/test_lmdb_key_counts.c - the stored number of keys per database. */
#include "tests/lib/store_fixture.h"

#include "storage/meta.h"
#include "storage/state.h"

enum {
    GROUP = 2,
    FILLED = 40, /* Keys of database 0. */
};

static const char counts_key[] = "\x80\0\0\2";

/* Checkpoints puts of these keys, separated by spaces. A leading '-' deletes. */
static void keys_write(struct fixture *f, uint8_t kind, const char *keys)
{
    struct state_frozen frozen;
    struct state *st;
    bool existed;

    assert_int_equal(state_open(f->s, GROUP, 1 << 20, &st), 0);
    for (size_t len; *keys != '\0'; keys += len + (keys[len] == ' ')) {
        len = strcspn(keys, " ");
        assert_int_equal(
            *keys == '-' ? state_del(st, kind, kv_bytes(keys + 1, len - 1), &existed)
                         : state_put(st, &(struct row){.kind = kind,
                                                       .key = kv_bytes(keys, len)}),
            0);
    }
    assert_int_equal(state_freeze(st, &frozen), 0);
    assert_int_equal(f->s->ops->checkpoint(f->s, GROUP, &frozen.meta, frozen.rows,
                                           frozen.rows_count),
                     0);
    state_checkpointed(st, &frozen.meta);
    state_close(st);
}

static void assert_counts(struct fixture *f, struct key_counts want)
{
    struct key_counts got;

    assert_true(f->s->ops->key_counts(f->s, GROUP, &got));
    assert_memory_equal(&got, &want, sizeof want);
}

static void checkpoints_count_new_and_deleted_keys_by_database(void **state)
{
    struct fixture *f = *state;

    assert_counts(f, (struct key_counts){0});
    (void)fixture_fill(f, GROUP, FILLED, 5);
    keys_write(f, ROW_KV, "{db1} {db1}a {db9}a {db10}a {db15} {redis}s");
    keys_write(f, ROW_KV, "{db0}a {db01}a {db1 {db10 {db16}a {db20}a {db:}a {redis");
    keys_write(f, ROW_TTL, "a {db1}a");
    assert_counts(f, (struct key_counts){{FILLED + 8, 2, [9] = 1, 1, [15] = 1}});
    keys_write(f, ROW_KV, "{db1}a {db1}b -{db9}a -{db9}b {db2}a -{db2}a -{db1 {db10");
    assert_int_equal(fixture_reopen(f), 0);
    assert_counts(f, (struct key_counts){{FILLED + 7, 3, [10] = 1, [15] = 1}});
}

static void an_installed_snapshot_has_its_counts(void **state)
{
    struct fixture *f = *state, from;
    struct raft_snapshot snap;
    uint8_t *bytes;

    fixture_open(&from, false);
    (void)fixture_fill(&from, GROUP, FILLED, 1000); /* Several transactions. */
    keys_write(&from, ROW_KV, "{db3}a");
    assert_int_equal(store_dir_snapshot(from.s, GROUP, &snap), 0);
    bytes = arena_alloc(&f->arena, snap.bytes);
    assert_int_equal(from.s->ops->snapshot_read(from.s, GROUP, snap.id, 0,
                                                (uint32_t)snap.bytes, bytes),
                     0);
    fixture_close(&from);
    assert_int_equal(
        f->s->ops->chunk_store(f->s, GROUP, &snap,
                               &(struct raft_chunk){.data = kv_bytes(bytes, snap.bytes),
                                                    .snapshot_id = snap.id,
                                                    .len = (uint32_t)snap.bytes}),
        0);
    assert_int_equal(store_dir_install(f->s, GROUP, &snap), 0);
    assert_counts(f, (struct key_counts){{FILLED, [3] = 1}});
}

/* An older version leaves no record, or the one from before its checkpoints. */
static void the_scrubber_replaces_missing_and_outdated_counts(void **state)
{
    struct fixture *f = *state;
    struct lmdb_env *env = &lmdb_store_of(f->s)->state;
    struct kv_bytes key = kv_bytes(counts_key, 4), left[2] = {{0}};
    struct store_scrub done;
    struct key_counts counts;

    (void)fixture_fill(f, GROUP, FILLED, 5);
    keys_write(f, ROW_KV, "{db1}a");
    left[1].data = table_get(env, STATE_GROUPS, key, &f->arena, &left[1].len);
    assert_int_equal(left[1].len, META_KEYS_BYTES);
    keys_write(f, ROW_KV, "-{db1}a {db2}a");
    for (uint64_t i = 0; i < 2; i++) {
        table_put(env, STATE_GROUPS, key, left[i]);
        assert_false(f->s->ops->key_counts(f->s, GROUP, &counts));
        keys_write(f, ROW_KV, i == 0 ? "a" : "b");
        assert_false(f->s->ops->key_counts(f->s, GROUP, &counts));
        assert_int_equal(f->s->ops->scrub(f->s, SIZE_MAX, &done), 0);
        assert_false(done.found);
        assert_counts(f, (struct key_counts){{FILLED + i + 1, [2] = 1}});
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_BOTH(checkpoints_count_new_and_deleted_keys_by_database),
        ON_BOTH(an_installed_snapshot_has_its_counts),
        ON_LMDB(the_scrubber_replaces_missing_and_outdated_counts),
    };

    return cmocka_run_group_tests_name("storage/lmdb_key_counts", tests, NULL, NULL);
}
