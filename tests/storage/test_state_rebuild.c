/* tests/storage/test_state_rebuild.c - a damaged state is exchanged for a new one, and
 * the notes survive that. */
#include "tests/lib/store_fixture.h"

#include "storage/meta.h"

enum {
    COMPACTED = 1, /* Groups. */
    UNCOMPACTED = 2,
    AT_S = 1700000000,
};

static int dir_of(struct fixture *f)
{
    return lmdb_store_of(f->s)->dir_fd;
}

static int reopen_as(struct fixture *f, struct store_options o)
{
    char text[400];

    if (f->s != NULL) {
        f->s->ops->close(f->s);
        f->s = NULL;
    }
    o.dir = f->dir;
    o.map_bytes = 64 * 1024 * 1024;
    o.reserve_bytes = 64 * 1024;
    o.groups_max = STORE_DIR_GROUPS;
    return store_dir_open_as(&o, &f->s, text, sizeof text);
}

static void reopen(struct fixture *f, bool is_damaged)
{
    assert_int_equal(
        reopen_as(f, (struct store_options){.state_is_damaged = is_damaged}), 0);
}

static void note_put(struct fixture *f, const char *name, const char *value)
{
    assert_int_equal(f->s->ops->note_save(f->s, name, kv_bytes_str(value)), 0);
}

/* Returns "" for a note that does not exist. */
static const char *note_of(struct fixture *f, const char *name)
{
    static char value[64];
    size_t len = 0;
    int rc = f->s->ops->note_load(f->s, name, (uint8_t *)value, sizeof value - 1, &len);

    assert_true(rc == 0 || rc == KV_ENOTFOUND);
    value[len] = '\0';
    return value;
}

static void groups_fill(struct fixture *f)
{
    struct state_meta meta = fixture_fill(f, COMPACTED, 20, 10);
    struct log_write w = {.group = COMPACTED,
                          .store_hard = true,
                          .term = 4,
                          .vote = 2,
                          .compact_to = &meta.applied};

    assert_int_equal(f->s->ops->log_write(f->s, &w, 1), 0);
    (void)fixture_fill(f, UNCOMPACTED, 20, 10);
}

static void assert_load(struct fixture *f, group_id group, int rc, uint64_t applied,
                        uint64_t rows)
{
    struct state_meta meta;

    assert_int_equal(f->s->ops->state_load(f->s, group, &meta), rc);
    assert_int_equal(meta.applied.pos.index, applied);
    assert_int_equal(meta.rows_count, rows);
}

static void set_aside(struct fixture *f, uint64_t at_s)
{
    char text[400];

    assert_int_equal(store_check_files(f->s, f->dir, text, sizeof text), 0);
    assert_int_equal(f->s->ops->rebuild_set_aside(f->s, at_s * 1000), 0);
    assert_int_equal(store_check_files(f->s, f->dir, text, sizeof text), 0);
}

/* Writes a note and counts a boot as 0.6.0 does. */
static void older_release_run(struct fixture *f, const char *name, const char *value)
{
    struct lmdb_store *ls = lmdb_store_of(f->s);
    uint8_t record[META_IDENTITY_BYTES_MAX];
    struct store_identity id;

    ls->notes.is_kept = false;
    note_put(f, name, value);
    assert_int_equal(f->s->ops->identity_load(f->s, &id), 0);
    assert_int_equal(disklog_identity_save(
                         &ls->log, kv_bytes(record, meta_identity_encode(&id, record))),
                     0);
}

/* ---- the files ---- */

static void a_provisional_state_leaves_the_damaged_file_usable(void **state)
{
    struct fixture *f = *state;

    groups_fill(f);
    reopen(f, true);
    assert_true(store_rebuild_get(f->s).is_provisional);
    assert_load(f, COMPACTED, KV_EDAMAGED, 0, 0);
    assert_load(f, UNCOMPACTED, 0, 0, 0);
    note_put(f, "folder", "meanwhile");
    reopen(f, false);
    assert_load(f, COMPACTED, 0, 3, 20);
    assert_string_equal(note_of(f, "folder"), "meanwhile");
    assert_int_equal(store_rebuild_get(f->s).repairs, 0);
    assert_int_equal(size_at(dir_of(f), STATE_PROVISIONAL_DIR), -1);
}

static void a_group_stays_lost_until_it_installs_a_snapshot(void **state)
{
    struct fixture *f = *state;
    struct raft_snapshot snapshot;
    struct raft_chunk chunk = {.done = true};
    uint8_t *bytes;

    groups_fill(f);
    assert_int_equal(store_dir_snapshot(f->s, COMPACTED, &snapshot), 0);
    bytes = arena_alloc(&f->arena, snapshot.bytes);
    assert_int_equal(f->s->ops->snapshot_read(f->s, COMPACTED, snapshot.id, 0,
                                              (uint32_t)snapshot.bytes, bytes),
                     0);
    chunk.snapshot_id = snapshot.id;
    chunk.len = (uint32_t)snapshot.bytes;
    chunk.data = kv_bytes(bytes, snapshot.bytes);
    reopen(f, true);
    set_aside(f, AT_S);
    reopen(f, false);
    assert_load(f, COMPACTED, KV_EDAMAGED, 0, 0);
    assert_int_equal(head_of(f->s, COMPACTED).term, 4);
    assert_int_equal(head_of(f->s, COMPACTED).vote, 2);
    assert_int_equal(store_rebuild_get(f->s).damaged_files, 1);

    assert_int_equal(f->s->ops->chunk_store(f->s, COMPACTED, &snapshot, &chunk), 0);
    assert_int_equal(store_dir_install(f->s, COMPACTED, &snapshot), 0);
    assert_int_equal(f->s->ops->rebuild_finish(f->s), 0);
    reopen(f, false);
    assert_load(f, COMPACTED, 0, 3, 20);
    assert_int_equal(store_rebuild_get(f->s).damaged_files, 0);
}

static void a_lost_group_can_move_away(void **state)
{
    struct fixture *f = *state;

    groups_fill(f);
    reopen(f, true);
    set_aside(f, AT_S);
    assert_int_equal(f->s->ops->state_drop(f->s, COMPACTED), 0);
    reopen(f, false);
    assert_load(f, COMPACTED, KV_EDAMAGED, 0, STATE_ROWS_DROPPED);
}

static void the_operator_can_put_the_old_file_back(void **state)
{
    struct fixture *f = *state;
    const struct raft_base later = {.pos = {.index = 50, .term = 4}};
    struct log_write reset = {.group = UNCOMPACTED, .reset_to = &later};
    struct stat st;
    char name[64];

    groups_fill(f);
    assert_int_equal(fstatat(dir_of(f), "state/data.mdb", &st, 0), 0);
    (void)snprintf(name, sizeof name, "state/damaged-%ju.mdb", (uintmax_t)st.st_ino);
    reopen(f, true);
    set_aside(f, AT_S);
    assert_int_equal(f->s->ops->log_write(f->s, &reset, 1), 0); /* A snapshot. */
    assert_int_equal(renameat(dir_of(f), name, dir_of(f), "state/data.mdb"), 0);
    assert_int_equal(reopen_as(f, (struct store_options){0}), KV_ELOST);
    assert_int_equal(reopen_as(f, (struct store_options){.state_may_be_old = true}), 0);
    assert_load(f, COMPACTED, 0, 3, 20);
    assert_load(f, UNCOMPACTED, KV_EDAMAGED, 0, 0);
}

static void a_missing_state_is_not_rebuilt(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(unlinkat(dir_of(f), "state/data.mdb", 0), 0);
    assert_int_equal(reopen_as(f, (struct store_options){.state_is_damaged = true}),
                     KV_ELOST);
    assert_int_equal(store_dir_open(f->dir, &f->s), KV_ELOST);
    store_dir_remove(f->dir);
    assert_int_equal(store_dir_open(f->dir, &f->s), 0);
}

static void repairs_are_reported_until_the_report_is_deleted(void **state)
{
    struct fixture *f = *state;
    struct store_reclaim done;
    struct store_rebuild r;
    char first[22] = "";
    int fd;

    for (uint64_t i = 1; i <= 4; i++) {
        reopen(f, true);
        set_aside(f, AT_S + i);
        assert_int_equal(store_rebuild_get(f->s).repairs, i);
    }
    reopen(f, false);
    r = store_rebuild_get(f->s);
    assert_int_equal(r.repairs, 4);
    assert_int_equal(r.damaged_files, 4);
    assert_int_equal(r.repaired_at_ms[0], (AT_S + 4ULL) * 1000);
    assert_int_equal(r.repaired_at_ms[2], (AT_S + 2ULL) * 1000);
    fd = openat(dir_of(f), "REPAIRED", O_RDONLY);
    assert_int_equal(read(fd, first, sizeof first - 1), sizeof first - 1);
    assert_int_equal(close(fd), 0);
    assert_string_equal(first, "2023-11-14T22:13:21Z ");
    assert_int_equal(unlinkat(dir_of(f), "REPAIRED", 0), 0);
    assert_int_equal(f->s->ops->reclaim(f->s, 1000, &done), 0);
    assert_int_equal(store_rebuild_get(f->s).repairs, 0);
}

/* ---- the notes ---- */

static void the_notes_and_the_place_survive_a_rebuild(void **state)
{
    static const char *const kept[] = {"folder", "starts",     "generation", "replica",
                                       "listen", "standalone", "map"};
    struct fixture *f = *state;
    uint64_t place = f->s->ops->place(f->s);

    for (size_t i = 0; i < KV_ARRAY_COUNT(kept); i++) {
        note_put(f, kept[i], kept[i]);
    }
    note_put(f, "group-times", "frequent");
    write_at(dir_of(f), "state/data.mdb", 0, (uint8_t[2 * LMDB_PAGE]){0},
             2 * LMDB_PAGE);
    for (int round = 0; round < 2; round++) {
        reopen(f, true);
        assert_false(store_rebuild_get(f->s).notes_are_lost);
        assert_int_equal(f->s->ops->place(f->s), place);
        set_aside(f, AT_S);
        assert_int_equal(f->s->ops->rebuild_finish(f->s), 0);
        reopen(f, false);
        assert_int_equal(f->s->ops->place(f->s), place);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(kept); i++) {
        assert_string_equal(note_of(f, kept[i]), kept[i]);
    }
    assert_string_equal(note_of(f, "group-times"), "");
}

static void the_notes_of_an_older_release_replace_the_copy(void **state)
{
    struct fixture *f = *state;

    note_put(f, "generation", "old");
    older_release_run(f, "generation", "new");
    reopen(f, false);
    assert_string_equal(note_of(f, "generation"), "new");
    reopen(f, true);
    assert_false(store_rebuild_get(f->s).notes_are_lost);
    assert_string_equal(note_of(f, "generation"), "new");
}

static void an_outdated_copy_makes_the_directory_a_copy(void **state)
{
    struct fixture *f = *state;
    uint64_t place = f->s->ops->place(f->s);

    note_put(f, "generation", "old");
    older_release_run(f, "generation", "new");
    usleep(20 * 1000); /* File times advance by the kernel's tick. */
    for (int start = 0; start < 2; start++) {
        reopen(f, true);
        assert_true(store_rebuild_get(f->s).notes_are_lost);
        assert_int_not_equal(f->s->ops->place(f->s), place);
        assert_string_equal(note_of(f, "generation"), "old");
    }
    reopen(f, false); /* Back to the damaged file, whose notes are newer. */
    assert_string_equal(note_of(f, "generation"), "new");
    assert_int_not_equal(f->s->ops->place(f->s), place);
}

static void notes_without_a_copy_are_read_from_the_damaged_file(void **state)
{
    struct fixture *f = *state;
    struct lmdb_store *ls = lmdb_store_of(f->s);
    uint64_t place = f->s->ops->place(f->s);
    MDB_val key, value;
    int64_t leaf;

    groups_fill(f);
    older_release_run(f, "generation", "new");
    key = lmdb_val(fixture_row_key(&f->arena, COMPACTED, 1, 2));
    assert_int_equal(lmdb_read_begin(&ls->state, &ls->state_reader), 0);
    assert_int_equal(
        mdb_get(ls->state_reader.txn, ls->state.dbis[STATE_ROWS], &key, &value), 0);
    leaf = (int64_t)kv_get_u64le(lmdb_page_of(&ls->state.pages, value.mv_data));
    lmdb_read_end(&ls->state_reader);
    write_at(dir_of(f), "state/data.mdb", leaf * LMDB_PAGE, (uint8_t[16]){0}, 16);
    reopen(f, true);
    assert_false(store_rebuild_get(f->s).notes_are_lost);
    assert_string_equal(note_of(f, "generation"), "new");
    assert_int_equal(f->s->ops->place(f->s), place);
}

static void either_copy_repairs_the_other(void **state)
{
    struct fixture *f = *state;

    note_put(f, "generation", "kept");
    table_flip(&lmdb_store_of(f->s)->state, STATE_NODE, kv_bytes_str("generation"),
               &f->arena);
    reopen(f, false);
    assert_string_equal(note_of(f, "generation"), "kept");
    write_at(dir_of(f), NOTES_COPY_FILE, 20, "x", 1);
    reopen(f, false);
    reopen(f, true);
    assert_false(store_rebuild_get(f->s).notes_are_lost);
    assert_string_equal(note_of(f, "generation"), "kept");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        ON_LMDB(a_provisional_state_leaves_the_damaged_file_usable),
        ON_LMDB(a_group_stays_lost_until_it_installs_a_snapshot),
        ON_LMDB(a_lost_group_can_move_away),
        ON_LMDB(the_operator_can_put_the_old_file_back),
        ON_LMDB(a_missing_state_is_not_rebuilt),
        ON_LMDB(repairs_are_reported_until_the_report_is_deleted),
        ON_LMDB(the_notes_and_the_place_survive_a_rebuild),
        ON_LMDB(the_notes_of_an_older_release_replace_the_copy),
        ON_LMDB(an_outdated_copy_makes_the_directory_a_copy),
        ON_LMDB(notes_without_a_copy_are_read_from_the_damaged_file),
        ON_LMDB(either_copy_repairs_the_other),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/state_rebuild", tests, NULL, NULL);
}
