/* tests/storage/test_lmdb_snap.c - boundary cases of creating, reading, receiving and
 * installing snapshot files. */
#include "tests/lib/fault_interpose.h"

#include "common/base/step_size.h"
#include "tests/lib/store_fixture.h"

#include <sys/statvfs.h>

#include "storage/lmdb_snapfile.h"

enum {
    GROUP = STORE_DIR_GROUPS - 1,
    STEP = 16 * 1024, /* Of tests/lib/store_dir.c. */
    ROW_FRAME = SNAPSHOT_FRAME_HEAD_BYTES + SNAPSHOT_ROW_BODY_BYTES + 6,
};

static uint64_t disk_bytes = UINT32_MAX;

int fstatvfs(int fd, struct statvfs *out)
{
    (void)fd;
    *out = (struct statvfs){.f_frsize = 1, .f_bavail = disk_bytes};
    return 0;
}

/* A snapshot of another store. */
struct sent {
    struct raft_snapshot about;
    uint8_t *bytes;
    char name[SNAP_NAME_BYTES]; /* While it is received. */
};

static void sent_make(struct fixture *b, uint32_t rows, size_t value_bytes,
                      struct sent *out)
{
    struct fixture from;

    fixture_open(&from, false);
    (void)fixture_fill(&from, GROUP, rows, value_bytes);
    assert_int_equal(store_dir_snapshot(from.s, GROUP, &out->about), 0);
    out->bytes = arena_zalloc(&b->arena, out->about.bytes + 1);
    assert_int_equal(from.s->ops->snapshot_read(from.s, GROUP, out->about.id, 0,
                                                (uint32_t)out->about.bytes, out->bytes),
                     0);
    (void)snap_name(GROUP, out->about.id, "recv", out->name);
    fixture_close(&from);
}

static int chunk(struct fixture *b, const struct sent *s, uint64_t offset, uint64_t end)
{
    const struct raft_chunk c = {.snapshot_id = s->about.id,
                                 .offset = offset,
                                 .len = (uint32_t)(end - offset),
                                 .data = kv_bytes(s->bytes + offset, end - offset)};

    return b->s->ops->chunk_store(b->s, GROUP, &s->about, &c);
}

static int snap_fd_of(struct fixture *b)
{
    return lmdb_store_of(b->s)->snap_fd;
}

/* Asserts that both the store and the file have `bytes` of the snapshot. */
static void has(struct fixture *b, const struct sent *s, uint64_t bytes)
{
    uint64_t stored = 99;

    assert_int_equal(b->s->ops->chunk_offset(b->s, GROUP, s->about.id, &stored), 0);
    assert_int_equal(stored, bytes);
    assert_int_equal(size_at(snap_fd_of(b), s->name), bytes == 0 ? -1 : (int64_t)bytes);
}

/* ---- creating and sending ---- */

static void reads_exactly_the_bytes_of_a_snapshot(void **state)
{
    struct fixture *b = *state;
    struct store *s = b->s;
    struct raft_snapshot about;
    char name[SNAP_NAME_BYTES];
    uint8_t out[512];
    uint32_t bytes;

    assert_int_equal(s->ops->snapshot_make(s, GROUP + 1, &about), KV_EINVAL);
    assert_int_equal(s->ops->snapshot_make(s, GROUP, &about), KV_ENOTFOUND);
    (void)fixture_fill(b, GROUP, 2, 5);
    assert_int_equal(s->ops->snapshot_make(s, GROUP, &about), 0);
    bytes = (uint32_t)about.bytes;
    assert_int_equal(s->ops->snapshot_read(s, GROUP, about.id, bytes, 0, out), 0);
    assert_int_equal(s->ops->snapshot_read(s, GROUP, about.id, bytes - 1, 1, out), 0);
    assert_int_equal(s->ops->snapshot_read(s, GROUP, about.id, bytes, 1, out),
                     KV_EINVAL);
    assert_int_equal(s->ops->snapshot_read(s, GROUP, about.id, bytes + 1, 0, out),
                     KV_EINVAL);
    assert_int_equal(s->ops->snapshot_read(s, GROUP, about.id + 1, 0, 1, out),
                     KV_ENOTFOUND);
    assert_int_equal(s->ops->snapshot_read(s, GROUP + 1, about.id, 0, 1, out),
                     KV_ENOTFOUND);
    assert_int_equal(s->ops->snapshot_read(s, 0, about.id, 0, 1, out), KV_ENOTFOUND);
    truncate_at(snap_fd_of(b), snap_name(GROUP, about.id, "snap", name), bytes - 1);
    assert_int_equal(s->ops->snapshot_read(s, GROUP, about.id, 0, bytes, out), KV_EIO);
    assert_int_equal(unlinkat(snap_fd_of(b), name, 0), 0);
    assert_int_equal(s->ops->snapshot_read(s, GROUP, about.id, 0, 1, out),
                     KV_ENOTFOUND);
    assert_int_equal(s->ops->snapshot_make(s, GROUP, &about), 0);
    assert_int_equal(size_at(snap_fd_of(b), name), bytes);
}

static void rows_that_do_not_add_up_make_no_snapshot(void **state)
{
    struct fixture *b = *state;
    struct state_meta right = fixture_fill(b, GROUP, 3, 5);
    struct raft_snapshot about;

    for (int flaw = 0; flaw < 4; flaw++) {
        struct state_meta meta = right;

        meta.rows_count += flaw == 0;
        meta.rows_bytes += flaw == 1;
        meta.state_hash += flaw == 2;
        assert_int_equal(b->s->ops->checkpoint(b->s, GROUP, &meta, NULL, 0), 0);
        assert_int_equal(b->s->ops->snapshot_make(b->s, GROUP, &about),
                         flaw < 3 ? KV_EDAMAGED : 0);
        assert_null(store_dir_stray(b->dir));
    }
}

/* Each step writes and fsyncs about step_bytes; any system call may fail. */
static void a_snapshot_is_made_in_steps(void **state)
{
    struct fixture *b = *state;
    struct fault_recording r;
    struct raft_snapshot about;
    uint64_t calls;
    int steps = 0, rc;

    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    (void)fixture_fill(b, GROUP, 9, STEP / 4 - ROW_FRAME);
    fault_io_begin(b->dir);
    do {
        fault_io_record(&r);
        rc = b->s->ops->snapshot_make(b->s, GROUP, &about);
        assert_int_equal(r.ops[r.count - 1 - (rc == 0)].kind, FAULT_SYNC);
        assert_int_equal(r.ops[r.count - 2 - (rc == 0)].len / (STEP / 4),
                         rc == 0 ? 1 : 4);
        fault_recording_close(&r);
        steps++;
    } while (rc == KV_EAGAIN);
    fault_io_record_end();
    assert_true(rc == 0 && steps == 3);
    calls = fault_io_calls();
    for (uint64_t n = 1; n <= 2 * calls; n++) {
        fault_io_fail((n + 1) / 2, n % 2 == 0 ? EIO : ENOSPC);
        assert_int_equal(store_dir_snapshot(b->s, GROUP, &about),
                         n % 2 == 0 ? KV_EIO : KV_ENOSPACE);
        assert_null(store_dir_stray(b->dir));
    }
    fault_io_begin("");
    step_size_set(0);
}

/* Rows that fill the writer's buffer, and that do not fit into it. */
static void rows_around_the_buffer_size_are_transferred(void **state)
{
    (void)state;
    for (size_t more = 0; more < 3; more++) {
        size_t len = SNAP_BUFFER_BYTES - ROW_FRAME - 1 + more;
        struct state_meta meta;
        struct sent s;
        struct fixture b;

        fixture_open(&b, false);
        sent_make(&b, 6, len, &s);
        assert_int_equal(chunk(&b, &s, 0, s.about.bytes), 0);
        assert_int_equal(store_dir_install(b.s, GROUP, &s.about), 0);
        assert_int_equal(b.s->ops->state_load(b.s, GROUP, &meta), 0);
        assert_true(meta.mark && meta.rows_bytes == 6 * (len + 6));
        has(&b, &s, 0);
        fixture_close(&b);
    }
}

/* ---- receiving ---- */

static void a_chunk_is_the_next_one_or_changes_nothing(void **state)
{
    struct fixture *b = *state;
    struct raft_chunk c = {.len = 1, .data = kv_bytes_str("x")};
    struct sent s, other;
    uint64_t stored = 99;

    sent_make(b, 2, 5, &s);
    sent_make(b, 3, 5, &other);
    assert_int_equal(
        b->s->ops->chunk_store(b->s, GROUP, &(struct raft_snapshot){.bytes = 9}, &c),
        KV_EINVAL);
    assert_int_equal(b->s->ops->chunk_store(b->s, GROUP, &s.about, &c), KV_EINVAL);
    c.snapshot_id = s.about.id;
    assert_int_equal(b->s->ops->chunk_store(b->s, GROUP + 1, &s.about, &c), KV_EINVAL);
    c.len = 2;
    assert_int_equal(b->s->ops->chunk_store(b->s, GROUP, &s.about, &c), KV_EINVAL);
    assert_int_equal(b->s->ops->chunk_offset(b->s, GROUP + 1, s.about.id, &stored),
                     KV_EINVAL);
    assert_int_equal(stored, 0);
    disk_bytes = s.about.bytes - 1;
    assert_int_equal(chunk(b, &s, 0, 10), KV_ENOSPACE);
    has(b, &s, 0);
    disk_bytes++;
    assert_int_equal(chunk(b, &s, 0, 10), 0);
    disk_bytes = 0; /* Only the first chunk checks the free space. */
    assert_int_equal(chunk(b, &s, 9, 20), KV_EINVAL);
    assert_int_equal(chunk(b, &s, 11, 20), KV_EINVAL);
    assert_int_equal(chunk(b, &other, 10, 20), KV_EINVAL);
    assert_int_equal(chunk(b, &s, 10, s.about.bytes + 1), KV_EINVAL);
    has(b, &s, 10);
    assert_int_equal(chunk(b, &s, 10, s.about.bytes), 0);
    assert_int_equal(chunk(b, &s, s.about.bytes, s.about.bytes), 0);
    has(b, &s, s.about.bytes);
    assert_int_equal(chunk(b, &other, 0, 20), KV_ENOSPACE);
    has(b, &s, 0);
    disk_bytes = UINT32_MAX;
}

static void a_chunk_that_finds_no_space_can_come_again(void **state)
{
    struct fixture *b = *state;
    struct sent s;

    sent_make(b, 2, 5, &s);
    fault_io_begin(b->dir);
    for (uint64_t offset = 0; offset <= 20; offset += 10) {
        /* The first and the last chunk sync the file, the first also the directory. */
        uint64_t calls = offset == 0 ? 4 : offset == 10 ? 2 : 3;
        uint64_t end = offset == 20 ? s.about.bytes : offset + 10;

        for (uint64_t n = 1; n <= calls; n++) {
            fault_io_fail(n, ENOSPC);
            assert_int_equal(chunk(b, &s, offset, end), KV_ENOSPACE);
            has(b, &s, offset);
        }
        fault_io_fail(0, 0);
        assert_int_equal(chunk(b, &s, offset, end), 0);
        assert_int_equal(fault_io_calls(), calls);
    }
    fault_io_begin("");
}

static void a_start_keeps_the_whole_frames(void **state)
{
    struct fixture *b = *state;
    struct sent s;
    uint64_t ends[5] = {0};

    sent_make(b, 2, 5, &s);
    ends[4] = s.about.bytes;
    ends[3] = ends[4] - SNAPSHOT_END_BYTES;
    ends[2] = ends[3] - ROW_FRAME - 5;
    ends[1] = ends[2] - ROW_FRAME - 5;
    for (size_t i = 2; i < 2 * KV_ARRAY_COUNT(ends); i++) {
        assert_int_equal(chunk(b, &s, 0, ends[i / 2] - 1 + i % 2), 0);
        assert_int_equal(fixture_reopen(b), 0);
        has(b, &s, ends[(i - 1) / 2]);
    }
    assert_int_equal(store_dir_install(b->s, GROUP, &s.about), 0);
}

static void a_start_deletes_only_what_has_one_of_our_names(void **state)
{
    static const struct {
        const char *name;
        bool stays;
    } rows[] = {
        {"4-00000000000000ab.recv", false},
        {"0-00000000000000ab.snap", false},
        {"4294967294-00000000000000ab.tmp", false},
        {"4294967295-00000000000000ab.tmp", true},
        {"-00000000000000ab.tmp", true},
        {"4_00000000000000ab.tmp", true},
        {"4-0000000000000ab.tmp", true},
        {"4-000000000000000ab.tmp", true},
        {"4-00000000000000ab-tmp", true},
    };
    char names[3][SNAP_NAME_BYTES];
    struct fixture *b = *state;
    struct sent s, other;

    sent_make(b, 2, 5, &s);
    sent_make(b, 3, 5, &other);
    (void)snap_name(GROUP - 1, s.about.id, "recv", names[0]);
    (void)snap_name(GROUP + 1, s.about.id, "recv", names[1]);
    (void)snap_name(GROUP, s.about.id, "snap", names[2]);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows) + 3; i++) {
        write_at(snap_fd_of(b), i < 3 ? names[i] : rows[i - 3].name, 0, s.bytes,
                 s.about.bytes);
    }
    store_dir_forget(b->s);
    assert_int_equal(fixture_reopen(b), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows) + 3; i++) {
        assert_int_equal(
            unlinkat(snap_fd_of(b), i < 3 ? names[i] : rows[i - 3].name, 0) == 0,
            i >= 3 && rows[i - 3].stays);
    }
    has(b, &s, 0);
    /* A group receives one at a time. */
    write_at(snap_fd_of(b), s.name, 0, s.bytes, s.about.bytes);
    write_at(snap_fd_of(b), other.name, 0, other.bytes, other.about.bytes);
    store_dir_forget(b->s);
    assert_int_equal(fixture_reopen(b), 0);
    assert_true((size_at(snap_fd_of(b), s.name) < 0) !=
                (size_at(snap_fd_of(b), other.name) < 0));
}

/* ---- installing ---- */

static void a_file_that_is_not_the_snapshot_is_deleted(void **state)
{
    struct fixture *b = *state;
    struct state_meta meta;
    struct sent s;

    sent_make(b, 2, 5, &s);
    assert_int_equal(store_dir_install(b->s, GROUP, &s.about), KV_EINVAL);
    assert_int_equal(store_dir_install(b->s, GROUP + 1, &s.about), KV_EINVAL);
    for (int flaw = 0; flaw < 6; flaw++) {
        struct raft_snapshot about = s.about;

        assert_int_equal(chunk(b, &s, 0,
                               about.bytes - (flaw == 0   ? 1
                                              : flaw == 1 ? SNAPSHOT_END_BYTES
                                                          : 0)),
                         0);
        about.bytes -= flaw == 1 ? SNAPSHOT_END_BYTES : flaw == 2;
        about.last.hash += flaw == 3;
        if (flaw == 4) {
            write_at(snap_fd_of(b), s.name, (int64_t)about.bytes - 30, "?", 1);
        }
        assert_true(flaw != 5 || unlinkat(snap_fd_of(b), s.name, 0) == 0);
        assert_int_equal(store_dir_install(b->s, GROUP, &about), KV_EDAMAGED);
        has(b, &s, 0);
        assert_int_equal(b->s->ops->state_load(b->s, GROUP, &meta), 0);
        assert_int_equal(meta.applied.pos.index, 0);
    }
}

static void refuses_a_checkpoint_or_snapshot_older_than_the_state(void **state)
{
    struct fixture *b = *state;
    struct state_meta meta = fixture_fill(b, GROUP, 1, 1);
    struct sent s;

    sent_make(b, 2, 5, &s);
    assert_int_equal(chunk(b, &s, 0, s.about.bytes), 0);
    assert_int_equal(store_dir_install(b->s, GROUP, &s.about), 0); /* The same index. */
    meta.applied.pos.index--;
    assert_int_equal(b->s->ops->checkpoint(b->s, GROUP, &meta, NULL, 0), KV_EINVAL);
    meta.applied.pos.index += 2;
    assert_int_equal(b->s->ops->checkpoint(b->s, GROUP, &meta, NULL, 0), 0);
    assert_int_equal(b->s->ops->state_load(b->s, GROUP, &meta), 0);
    assert_true(meta.mark); /* Only mark_clear clears it. */
    assert_int_equal(b->s->ops->mark_clear(b->s, 0), KV_EINVAL);
    assert_int_equal(chunk(b, &s, 0, s.about.bytes), 0);
    assert_int_equal(store_dir_install(b->s, GROUP, &s.about), KV_EINVAL);
    has(b, &s, s.about.bytes);
}

/* A step reads step_bytes, or writes five pages' worth of rows: three small ones. */
static void a_snapshot_is_installed_in_steps(void **state)
{
    struct fixture *b = *state;
    struct lmdb_store *ls = lmdb_store_of(b->s);
    size_t steps = 0;
    struct sent s;
    int rc;

    sent_make(b, 40, 994, &s);
    for (int round = 0; round < 2; round++) {
        assert_int_equal(chunk(b, &s, 0, s.about.bytes), 0);
        for (steps = 0; (rc = b->s->ops->install(b->s, GROUP, &s.about)) == KV_EAGAIN;
             steps++) {
            assert_int_equal(table_count(&ls->state, STATE_ROWS),
                             1 + 40 * (size_t)round +
                                 3 * (KV_MAX(steps, (size_t)1) - 1));
            assert_int_equal(lmdb_snapshot_installing(ls, GROUP),
                             steps < 2 ? 0 : 1 + round);
            assert_int_equal(lmdb_snapshot_installing(ls, 0), 0);
        }
        assert_true(rc == 0 && steps == 2 + 13);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        ON_LMDB(reads_exactly_the_bytes_of_a_snapshot),
        ON_LMDB(rows_that_do_not_add_up_make_no_snapshot),
        ON_LMDB(a_snapshot_is_made_in_steps),
        ON_LMDB(rows_around_the_buffer_size_are_transferred),
        ON_LMDB(a_chunk_is_the_next_one_or_changes_nothing),
        ON_LMDB(a_chunk_that_finds_no_space_can_come_again),
        ON_LMDB(a_start_keeps_the_whole_frames),
        ON_LMDB(a_start_deletes_only_what_has_one_of_our_names),
        ON_LMDB(a_file_that_is_not_the_snapshot_is_deleted),
        ON_LMDB(refuses_a_checkpoint_or_snapshot_older_than_the_state),
        ON_LMDB(a_snapshot_is_installed_in_steps),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/lmdb_snap", tests, NULL, NULL);
}
