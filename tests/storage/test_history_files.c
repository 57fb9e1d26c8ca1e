/* tests/storage/test_history_files.c - the history files of both stores. */
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <sys/mount.h>
#include <unistd.h>

#include "storage/file.h"
#include "storage/history_files.h"
#include "storage/lmdb_store.h"
#include "tests/lib/store_fixture.h"

enum {
    FILES = 4,
};

static void found(void *ctx, uint64_t file, uint64_t bytes)
{
    assert_in_range(file, 1, FILES - 1);
    ((uint64_t *)ctx)[file] = bytes;
}

static void assert_sizes(struct store *s, uint64_t first, uint64_t second,
                         uint64_t third)
{
    uint64_t want[FILES] = {0, first, second, third}, sizes[FILES] = {0};

    s->ops->history_list(s, found, sizes);
    assert_memory_equal(sizes, want, sizeof want);
}

static int put(struct store *s, uint64_t file, uint64_t offset, const char *text)
{
    return s->ops->history_write(s, (struct store_offset){file, offset},
                                 kv_bytes_str(text));
}

static int get(struct store *s, uint64_t file, uint64_t offset, uint8_t out[3])
{
    return s->ops->history_read(s, (struct store_offset){file, offset}, out, 3);
}

static void files_grow_and_survive_a_restart(void **state)
{
    struct fixture *f = *state;
    uint8_t got[3];

    assert_sizes(f->s, 0, 0, 0);
    assert_int_equal(get(f->s, 1, 0, got), KV_ENOTFOUND);
    assert_int_equal(put(f->s, 1, 0, "abc"), 0);
    assert_int_equal(put(f->s, 1, 3, "de"), 0);
    assert_int_equal(put(f->s, 3, 0, "x"), 0);
    assert_int_equal(fixture_reopen(f), 0);
    assert_sizes(f->s, 5, 0, 1);
    assert_int_equal(get(f->s, 1, 2, got), 0);
    assert_memory_equal(got, "cde", 3);
    assert_int_equal(get(f->s, 1, 3, got), KV_EDAMAGED);
    assert_int_equal(get(f->s, 2, 0, got), KV_ENOTFOUND);
}

static void trim_deletes_older_files_for_good(void **state)
{
    struct fixture *f = *state;

    for (uint64_t file = 1; file < FILES; file++) {
        assert_int_equal(put(f->s, file, 0, "abc"), 0);
    }
    f->s->ops->history_trim(f->s, 1);
    assert_sizes(f->s, 3, 3, 3);
    f->s->ops->history_trim(f->s, 3);
    assert_int_equal(put(f->s, 2, 3, "d"), KV_ENOTFOUND);
    assert_sizes(f->s, 0, 0, 3);
}

static off_t writeback_end;

int sync_file_range(int fd, off_t offset, off_t bytes, unsigned flags)
{
    (void)fd;
    assert_int_equal(flags, SYNC_FILE_RANGE_WRITE); /* Waiting would consume errors. */
    writeback_end += offset == writeback_end ? bytes : 0;
    return 0;
}

static void writeback_follows_the_writes_without_waiting(void **state)
{
    static char block[50001];
    struct fixture *f = *state;

    memset(block, 'x', sizeof block - 1);
    writeback_end = 0;
    for (off_t end = 50000; end <= 1000000; end += 50000) {
        assert_int_equal(put(f->s, 1, (uint64_t)end - 50000, block), 0);
        assert_in_range(end - writeback_end, 0, 256 * 1024);
    }
}

static void drop_leaves_foreign_files_alone(void **state)
{
    struct fixture *f = *state;
    int dir = lmdb_store_of(f->s)->dir_fd;

    assert_false(history_files_drop(dir));
    assert_int_equal(put(f->s, 1, 0, "abc"), 0);
    assert_int_equal(close(openat(dir, "history/1.changes", O_CREAT | O_WRONLY, 0600)),
                     0);
    assert_true(history_files_drop(dir));
    assert_sizes(f->s, 0, 0, 0);
    assert_int_equal(unlinkat(dir, "history/1.changes", 0), 0);
}

static void a_file_in_place_of_the_directory_only_fails_history(void **state)
{
    struct fixture *f = *state;
    int dir = lmdb_store_of(f->s)->dir_fd;

    assert_int_equal(close(openat(dir, "history", O_CREAT | O_WRONLY, 0600)), 0);
    assert_sizes(f->s, 0, 0, 0);
    assert_int_equal(put(f->s, 1, 0, "abc"), KV_EIO);
    assert_int_equal(unlinkat(dir, "history", 0), 0);
}

/* The disk is a tmpfs in a mount namespace of its own. */
static void a_write_on_a_full_disk_takes_the_space_of_the_history(void **state)
{
    static const uint8_t zeros[4096];
    struct fixture f = {0};
    struct store_options o = {.dir = f.dir,
                              .map_bytes = 64 * 1024 * 1024,
                              .reserve_bytes = 1024 * 1024,
                              .journal_bytes = 1024 * 1024,
                              .groups_max = STORE_DIR_GROUPS,
                              .incarnation_seed = 5};
    struct store_offset at = {1, 0};
    char disk[STORE_DIR_BYTES], text[256];

    (void)state;
    store_dir_make(disk);
    if (unshare(CLONE_NEWNS) != 0 ||
        mount("none", "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0 ||
        mount("tmpfs", disk, "tmpfs", 0, "size=24m") != 0) {
        store_dir_remove(disk);
        skip();
    }
    (void)snprintf(f.dir, sizeof f.dir, "%.200s/data", disk);
    assert_int_equal(store_dir_open_as(&o, &f.s, text, sizeof text), 0);
    arena_init(&f.arena, 4096, 0);
    while (f.s->ops->history_write(f.s, at, kv_bytes(zeros, sizeof zeros)) == 0) {
        at.offset += sizeof zeros;
    }
    assert_int_equal(file_available_bytes(lmdb_store_of(f.s)->dir_fd), 0);
    (void)fixture_fill(&f, 1, 40, 100000); /* More than the reserve holds. */
    assert_true(ballast_is_full(&lmdb_store_of(f.s)->ballast));
    assert_sizes(f.s, 0, 0, 0);
    fixture_close(&f);
    assert_int_equal(umount2(disk, MNT_DETACH), 0);
    store_dir_remove(disk);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        ON_BOTH(files_grow_and_survive_a_restart),
        ON_BOTH(trim_deletes_older_files_for_good),
        ON_LMDB(writeback_follows_the_writes_without_waiting),
        ON_LMDB(drop_leaves_foreign_files_alone),
        ON_LMDB(a_file_in_place_of_the_directory_only_fails_history),
        cmocka_unit_test(a_write_on_a_full_disk_takes_the_space_of_the_history),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/history_files", tests, NULL, NULL);
}
