/* tests/storage/test_space.c - a full quota, a full disk: what still works, and how it
 * ends.
 *
 * The disk is a small memory file system in a mount namespace of its own; where that is
 * not allowed the cases with it are skipped, the ones with the quota are not.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <errno.h>
#include <fcntl.h>
#include <lmdb.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/err.h"
#include "common/base/prng.h"
#include "storage/file.h"
#include "storage/lmdb_store.h"
#include "storage/state.h"
#include "tests/lib/store_dir.h"
#include "tests/lib/store_model.h"

enum {
    SPACE_RESERVE_BYTES = 1024 * 1024,
    SPACE_DISK_FILES = 100,
    SPACE_DISK_BYTES = 12 * 1024 * 1024,
    SPACE_QUOTA_BYTES = 3 * 1024 * 1024,
};

struct fixture {
    char dir[STORE_DIR_BYTES];
    char mount[STORE_DIR_BYTES]; /* "": no disk of its own. */
    char text[600];
    uint64_t reserve_bytes;
    uint64_t journal_bytes;
    struct store *s;
    raft_term term;
};

static int store_get(struct fixture *f, uint64_t quota_bytes)
{
    struct store_options o = {
        .dir = f->dir,
        .map_bytes = 64 * 1024 * 1024,
        .quota_bytes = quota_bytes,
        .reserve_bytes = f->reserve_bytes,
        .journal_bytes = f->journal_bytes,
        .groups_max = STORE_DIR_GROUPS,
        .incarnation_seed = 5,
    };

    return store_dir_open_as(&o, &f->s, f->text, sizeof f->text);
}

static int setup_quota(void **state)
{
    struct fixture *f = kv_mem_zalloc(sizeof *f);

    assert_non_null(f);
    f->reserve_bytes = SPACE_RESERVE_BYTES;
    store_dir_make_fast(f->dir);
    assert_int_equal(store_get(f, SPACE_QUOTA_BYTES), 0);
    *state = f;
    return 0;
}

static int setup_disk(void **state)
{
    struct fixture *f = kv_mem_zalloc(sizeof *f);
    char options[64];

    assert_non_null(f);
    f->reserve_bytes = SPACE_RESERVE_BYTES;
    *state = f;
    store_dir_make(f->mount);
    snprintf(options, sizeof options, "size=%d,nr_inodes=%d", SPACE_DISK_BYTES,
             SPACE_DISK_FILES);
    if (unshare(CLONE_NEWNS) != 0 ||
        mount("none", "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0 ||
        mount("tmpfs", f->mount, "tmpfs", 0, options) != 0) {
        rmdir(f->mount);
        f->mount[0] = 0;
        return 0; /* The case sees that, and is skipped. */
    }
    snprintf(f->dir, sizeof f->dir, "%.200s/data", f->mount);
    assert_int_equal(store_get(f, 0), 0);
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    if (f->s != NULL) {
        f->s->ops->close(f->s);
        store_dir_remove(f->dir);
    }
    if (f->mount[0] != 0) {
        (void)umount2(f->mount, MNT_DETACH);
        (void)rmdir(f->mount);
    }
    kv_mem_free(f);
    return 0;
}

/* ---- verbs ---- */

static int append(struct fixture *f, group_id group, uint32_t payload_bytes)
{
    struct log_state head;
    struct kv_bytes record;
    struct log_write w = {.group = group, .records = &record, .records_count = 1};
    struct raft_meta meta;
    int rc;

    assert_int_equal(f->s->ops->log_load(f->s, group, &head), 0);
    record = model_record(&head.last, 1, 1, payload_bytes, head.last.pos.index, &meta);
    w.first_index = meta.pos.index;
    rc = f->s->ops->log_write(f->s, &w, 1);
    kv_mem_free((void *)(uintptr_t)record.data);
    return rc;
}

static int vote(struct fixture *f)
{
    struct log_write w = {.group = 2, .store_hard = true, .vote = 1, .urgent = true};

    f->term++;
    w.term = f->term;
    return f->s->ops->log_write(f->s, &w, 1);
}

static raft_index last_of(struct fixture *f, group_id group)
{
    struct log_state head;

    assert_int_equal(f->s->ops->log_load(f->s, group, &head), 0);
    return head.last.pos.index;
}

/* Checkpoints the group at its last entry and compacts up to there. */
static void free_space(struct fixture *f, group_id group)
{
    struct log_state head;
    struct raft_base base;
    struct state_frozen frozen;
    struct state *st;
    struct row row = {
        .kind = ROW_KV, .key = kv_bytes_str("k"), .value = kv_bytes_str("v")};
    struct log_write w = {.group = group, .compact_to = &base, .urgent = true};
    bool more = true;

    assert_int_equal(f->s->ops->log_load(f->s, group, &head), 0);
    base = (struct raft_base){head.last.pos, head.last.hash, head.last.time_ms};
    assert_int_equal(state_open(f->s, group, 1 << 20, &st), 0);
    assert_int_equal(state_put(st, &row), 0);
    state_applied(st, &base, NULL, 0);
    assert_int_equal(state_freeze(st, &frozen), 0);
    assert_int_equal(f->s->ops->checkpoint(f->s, group, &frozen.meta, frozen.rows,
                                           frozen.rows_count),
                     0);
    state_close(st);
    assert_int_equal(f->s->ops->log_write(f->s, &w, 1), 0);
    while (more) {
        assert_int_equal(store_sweep_step(f->s, &more), 0);
    }
}

static struct store_stats stats(struct fixture *f)
{
    struct store_stats out;

    f->s->ops->stats(f->s, &out);
    return out;
}

/* Appends until there is no space; returns how many went in. */
static int fill(struct fixture *f, uint32_t payload_bytes)
{
    int rc = 0;
    int count = 0;

    while (rc == 0) {
        raft_index before = last_of(f, 1);

        rc = append(f, 1, payload_bytes);
        count += rc == 0;
        assert_int_equal(last_of(f, 1), before + (rc == 0)); /* All or nothing. */
        assert_true(count < 100000);
    }
    assert_int_equal(rc, KV_ENOSPACE);
    assert_true(stats(f).log_full);
    return count;
}

/* ---- cases ---- */

static void a_full_quota_leaves_room_for_what_is_urgent(void **state)
{
    struct fixture *f = *state;

    assert_true(fill(f, 3000) > 100);
    assert_true(stats(f).log_full);
    assert_true(stats(f).log_bytes <= SPACE_QUOTA_BYTES);
    for (int i = 0; i < 50; i++) {
        assert_int_equal(vote(f), 0);
    }
    assert_int_equal(append(f, 1, 3000), KV_ENOSPACE);
    free_space(f, 1);
    assert_false(stats(f).log_full);
    for (int i = 0; i < 100; i++) {
        assert_int_equal(append(f, 1, 3000), 0);
    }
}

/* Rows "k<begin>", "k<begin + step>", ... below `end`, as of the log's last entry. */
struct some_rows {
    int begin, end, step;
    size_t value_len; /* 0: they are deleted. */
};

static int rows_try(struct fixture *f, const struct some_rows *some)
{
    static const uint8_t value[64 * 1024];
    struct log_state head;
    struct raft_base base;
    struct state_frozen frozen;
    struct state *st;
    char key[16];
    bool existed;
    int rc;

    assert_int_equal(f->s->ops->log_load(f->s, 1, &head), 0);
    base = (struct raft_base){head.last.pos, head.last.hash, head.last.time_ms};
    assert_int_equal(state_open(f->s, 1, 16 << 20, &st), 0);
    for (int i = some->begin; i < some->end; i += some->step) {
        struct row row = {.kind = ROW_KV, .value = kv_bytes(value, some->value_len)};

        snprintf(key, sizeof key, "k%d", i);
        row.key = kv_bytes_str(key);
        assert_int_equal(some->value_len > 0 ? state_put(st, &row)
                                             : state_del(st, ROW_KV, row.key, &existed),
                         0);
    }
    state_applied(st, &base, NULL, 0);
    assert_int_equal(state_freeze(st, &frozen), 0);
    rc = f->s->ops->checkpoint(f->s, 1, &frozen.meta, frozen.rows, frozen.rows_count);
    state_close(st);
    assert_true(rc != KV_ENOSPACE || stats(f).state_full);
    return rc;
}

static void rows_write(struct fixture *f, const struct some_rows *some)
{
    assert_int_equal(rows_try(f, some), 0);
}

/* A thousand rows of a page each, or none of them. */
static void rows_set(struct fixture *f, bool present)
{
    assert_int_equal(append(f, 1, 10), 0);
    rows_write(f, &(struct some_rows){0, 1000, 1, present ? 4000 : 0});
}

/* Checkpoints are always carried out, so the quota of the state is kept at the door. */
static void a_state_over_its_quota_is_full(void **state)
{
    struct fixture *f = *state;

    assert_false(stats(f).state_full);
    rows_set(f, true);
    assert_true(stats(f).state_bytes > SPACE_QUOTA_BYTES);
    assert_true(stats(f).state_full);
    rows_set(f, false);
    rows_set(f, false); /* LMDB frees the pages of the last but one commit. */
    assert_false(stats(f).state_full);
}

static void file_fill(struct fixture *f, const char *name)
{
    char path[2 * STORE_DIR_BYTES];
    static uint8_t block[4096];
    int fd;

    snprintf(path, sizeof path, "%s/%s", f->mount, name);
    fd = open(path, O_WRONLY | O_CREAT, 0600);
    assert_true(fd >= 0);
    while (write(fd, block, sizeof block) == (ssize_t)sizeof block) {
        /* Until nothing is left for anybody. */
    }
    assert_int_equal(errno, ENOSPC);
    close(fd);
}

static void file_drop(struct fixture *f, const char *name)
{
    char path[2 * STORE_DIR_BYTES];

    snprintf(path, sizeof path, "%s/%s", f->mount, name);
    assert_int_equal(unlink(path), 0);
}

static off_t ballast_bytes(struct fixture *f)
{
    char path[2 * STORE_DIR_BYTES];
    struct stat st;

    snprintf(path, sizeof path, "%s/ballast", f->dir);
    assert_int_equal(stat(path, &st), 0);
    return st.st_size;
}

static void a_full_disk_keeps_votes_reads_and_its_word(void **state)
{
    struct fixture *f = *state;
    struct raft_meta meta;
    raft_index last;

    if (f->mount[0] == 0) {
        print_message("no disk of our own here: skipped\n");
        skip();
    }
    for (int i = 0; i < 200; i++) {
        assert_int_equal(append(f, 1, 3000), 0);
    }
    file_fill(f, "other");
    assert_true(fill(f, 3000) < 400);
    assert_true(stats(f).log_full);
    assert_int_equal(ballast_bytes(f), SPACE_RESERVE_BYTES);
    last = last_of(f, 1);

    /* Votes and compaction get through; so does opening. */
    for (int i = 0; i < 200; i++) {
        assert_int_equal(vote(f), 0);
    }
    assert_int_equal(f->s->ops->log_meta(f->s, 1, last, &meta), 0);
    assert_int_equal(append(f, 1, 3000), KV_ENOSPACE);
    f->s->ops->close(f->s);
    assert_int_equal(store_get(f, 0), 0);
    assert_true(stats(f).log_full); /* Before any write has failed. */
    assert_int_equal(last_of(f, 1), last);
    assert_int_equal(vote(f), 0);
    free_space(f, 1);
    assert_int_equal(last_of(f, 1), last);

    /* It heals by itself, and the reserve is whole again. */
    file_drop(f, "other");
    assert_int_equal(append(f, 1, 3000), 0);
    assert_false(stats(f).log_full);
    assert_int_equal(ballast_bytes(f), SPACE_RESERVE_BYTES);
    for (int i = 0; i < 300; i++) {
        assert_int_equal(append(f, 1, 3000), 0);
    }
}

/* Long values need pages side by side, and the free ones may all lie alone. */
static void long_values_get_the_reserve_of_a_full_disk(void **state)
{
    struct fixture *f = *state;

    if (f->mount[0] == 0) {
        print_message("no disk of our own here: skipped\n");
        skip();
    }
    assert_int_equal(append(f, 1, 10), 0);
    for (int i = 0; i < 800;
         i += 20) { /* So that the file is hardly longer than used. */
        rows_write(f, &(struct some_rows){i, i + 20, 1, 4000});
    }
    for (int i = 0; i < 800; i += 20) {
        rows_write(f, &(struct some_rows){i, i + 20, 2, 0});
    }
    file_fill(f, "other");
    rows_write(f, &(struct some_rows){1000, 1009, 1, 60 * 1000});
    assert_int_equal(vote(f), 0);
}

/* What a checkpoint frees, the next one cannot use yet, and the disk has nothing. */
static void deletes_on_a_full_disk_make_room(void **state)
{
    struct fixture *f = *state;

    if (f->mount[0] == 0) {
        print_message("no disk of our own here: skipped\n");
        skip();
    }
    assert_int_equal(append(f, 1, 10), 0);
    for (int i = 0; i < 100; i += 2) { /* The file is hardly longer than used. */
        rows_write(f, &(struct some_rows){i, i + 2, 1, 60 * 1000});
    }
    file_fill(f, "other");
    rows_write(f, &(struct some_rows){0, 100, 1, 0});
    file_fill(f, "another");
    for (int i = 0; i < 3; i++) {
        rows_write(f,
                   &(struct some_rows){1000 * (i + 1), 1000 * (i + 1) + 400, 1, 880});
    }
    assert_int_equal(vote(f), 0);
}

/* While somebody reads an older state, a backup or a snapshot that is being made, its
 * pages are not free, though nothing of today is on them. A checkpoint that counts on
 * them would fail with the reserve untouched. */
static void what_is_being_read_is_no_space(void **state)
{
    struct fixture *f = *state;
    struct some_rows some = {.step = 1, .value_len = 880};
    MDB_txn *reader;
    int rc = 0;

    if (f->mount[0] == 0) {
        print_message("no disk of our own here: skipped\n");
        skip();
    }
    assert_int_equal(append(f, 1, 10), 0);
    rows_write(f, &(struct some_rows){0, 60, 1, 60 * 1000});
    assert_int_equal(
        mdb_txn_begin(lmdb_store_of(f->s)->state.env, NULL, MDB_RDONLY, &reader), 0);
    rows_write(f, &(struct some_rows){0, 60, 1, 0});
    rows_write(f, &(struct some_rows){0, 1, 1, 10}); /* Now they would be free. */
    file_fill(f, "other");
    while (rc == 0) {
        some.begin += 1000;
        some.end = some.begin + 100;
        rc = rows_try(f, &some);
    }
    assert_int_equal(rc, KV_ENOSPACE);
    assert_true(ballast_bytes(f) < SPACE_RESERVE_BYTES / 2);
    mdb_txn_abort(reader);
    rows_write(f, &some);
    assert_int_equal(vote(f), 0);
}

/* Whatever is written and deleted there: it fits, or it is refused and changes nothing.
 * LMDB itself would meet the end of the disk in the middle of a commit. */
static void no_checkpoint_breaks_on_a_full_disk(void **state)
{
    static const size_t lens[] = {0, 0, 10, 100, 880, 1500, 5000, 60 * 1000};
    struct fixture *f = *state;
    struct prng random;
    int done = 0;

    if (f->mount[0] == 0) {
        print_message("no disk of our own here: skipped\n");
        skip();
    }
    prng_init(&random, 7);
    assert_int_equal(append(f, 1, 10), 0);
    rows_write(f, &(struct some_rows){0, 60, 1, 60 * 1000});
    for (int i = 0; i < 400; i++) {
        int begin = (int)prng_below(&random, 3000);
        struct some_rows some = {
            .begin = begin,
            .end = begin + 1 + (int)prng_below(&random, 800),
            .step = 1 + (int)prng_below(&random, 9),
            .value_len = lens[prng_below(&random, KV_ARRAY_COUNT(lens))],
        };
        int rc;

        if (some.value_len > 5000) {
            some.end = KV_MIN(some.end, begin + 20);
        }
        if (i % 50 == 0) {
            char name[32];

            snprintf(name, sizeof name, "other%d", i);
            file_fill(f, name);
        }
        rc = rows_try(f, &some);
        if (rc != 0 && rc != KV_ENOSPACE) {
            fail_msg("checkpoint %d: %s", i, kv_err_name(rc));
        }
        done += rc == 0;
    }
    print_message("%d of 400 checkpoints found room\n", done);
    assert_true(done > 100);
}

/* Space, or room for another file: what has run out is named. */
static void a_store_is_not_made_on_a_full_disk(void **state)
{
    struct fixture *f = *state;
    char name[2 * STORE_DIR_BYTES];
    int fd;

    if (f->mount[0] == 0) {
        print_message("no disk of our own here: skipped\n");
        skip();
    }
    f->s->ops->close(f->s);
    f->s = NULL;
    snprintf(f->dir, sizeof f->dir, "%.200s/second", f->mount);
    file_fill(f, "other");
    assert_int_equal(store_get(f, 0), KV_ENOSPACE);
    assert_non_null(strstr(f->text, "disk full; free some space"));
    file_drop(f, "other");
    for (int i = 0; i <= SPACE_DISK_FILES; i++) {
        snprintf(name, sizeof name, "%s/%d", f->mount, i);
        fd = open(name, O_WRONLY | O_CREAT, 0600);
        if (fd >= 0) {
            close(fd);
        }
    }
    assert_int_equal(store_get(f, 0), KV_ENOSPACE);
    assert_non_null(strstr(f->text, "out of inodes"));
    for (int i = 0; i < 20; i++) {
        snprintf(name, sizeof name, "%s/%d", f->mount, i);
        assert_int_equal(unlink(name), 0);
    }
    assert_int_equal(store_get(f, 0), 0);
}

/* A copy of the live state (mdb_copy) that is killed leaves its place in the table of
 * readers; nothing that it could see would ever be used again. */
static void a_killed_reader_holds_no_space(void **state)
{
    struct fixture *f = *state;
    char path[2 * STORE_DIR_BYTES];
    struct stat st;
    int status;
    pid_t pid;

    rows_set(f, true);
    snprintf(path, sizeof path, "%s/state", f->dir);
    pid = fork();
    if (pid == 0) {
        MDB_env *env;
        MDB_txn *txn;

        _exit(mdb_env_create(&env) != 0 ||
              mdb_env_open(env, path, MDB_RDONLY, 0) != 0 ||
              mdb_txn_begin(env, NULL, MDB_RDONLY, &txn) != 0);
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(status, 0);
    snprintf(path, sizeof path, "%s/state/data.mdb", f->dir);
    for (int i = 0; i < 10; i++) {
        rows_set(f, true);
    }
    assert_int_equal(stat(path, &st), 0);
    assert_true(st.st_size < 40 * 1024 * 1024);
}

/* Many urgent writes on a full disk take from the reserve, bit by bit. */
static void the_reserve_is_given_up_in_parts_and_restored(void **state)
{
    struct fixture *f = *state;
    off_t least = SPACE_RESERVE_BYTES;
    int rc = 0;
    int count = 0;

    if (f->mount[0] == 0) {
        print_message("no disk of our own here: skipped\n");
        skip();
    }
    file_fill(f, "other");
    while (rc == 0) {
        struct log_state head;
        struct kv_bytes record;
        struct raft_meta meta;
        struct log_write w = {
            .group = 3, .records = &record, .records_count = 1, .urgent = true};

        assert_int_equal(f->s->ops->log_load(f->s, 3, &head), 0);
        record = model_record(&head.last, 1, 1, 20000, 1, &meta);
        w.first_index = meta.pos.index;
        rc = f->s->ops->log_write(f->s, &w, 1);
        kv_mem_free((void *)(uintptr_t)record.data);
        count += rc == 0;
        least = KV_MIN(least, ballast_bytes(f));
    }
    assert_int_equal(rc, KV_ENOSPACE);
    assert_true(count > 30);
    assert_true(least < SPACE_RESERVE_BYTES / 4);
    file_drop(f, "other");
    assert_int_equal(append(f, 1, 100), 0);
    assert_int_equal(ballast_bytes(f), SPACE_RESERVE_BYTES);
}

/* LMDB's file never becomes shorter: what is free inside of it counts as space. */
static void a_disk_full_of_our_own_log_heals_by_compaction(void **state)
{
    struct fixture *f = *state;

    if (f->mount[0] == 0) {
        print_message("no disk of our own here: skipped\n");
        skip();
    }
    assert_true(fill(f, 3000) > 2000);
    assert_true(stats(f).log_full);
    free_space(f, 1);
    assert_false(stats(f).log_full);
    for (int i = 0; i < 500; i++) {
        assert_int_equal(append(f, 1, 3000), 0);
    }
    assert_false(stats(f).log_full);
}

/* What one group compacts goes, though another has filled the log. What is left is
 * looked at by tests/lib/store_dir.c. */
static void a_full_log_lets_go_of_what_was_compacted(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < 100; i++) {
        assert_int_equal(append(f, 2, 3000), 0);
    }
    (void)fill(f, 3000);
    free_space(f, 2);
}

/* The next start may want another reserve; tests/lib/store_dir.c looks at its file. */
static void the_reserve_takes_another_size(void **state)
{
    static const uint64_t sizes[] = {100000, 99999, 100001, 2 << 20};
    struct fixture *f = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(sizes); i++) {
        f->s->ops->close(f->s);
        f->reserve_bytes = sizes[i];
        assert_int_equal(store_get(f, SPACE_QUOTA_BYTES), 0);
        assert_int_equal(vote(f), 0);
        assert_int_equal(ballast_bytes(f), sizes[i]);
    }
}

/* The one that is there goes on, alone. */
static void a_journal_that_does_not_fit_is_not_made(void **state)
{
    struct fixture *f = *state;
    char before[64];

    if (f->mount[0] == 0) {
        print_message("no disk of our own here: skipped\n");
        skip();
    }
    assert_int_equal(append(f, 1, 100), 0);
    snprintf(before, sizeof before, "%s", store_dir_journal(f->dir));
    f->s->ops->close(f->s);
    f->journal_bytes = 2 * SPACE_DISK_BYTES;
    assert_int_equal(store_get(f, 0), 0);
    assert_string_equal(store_dir_journal(f->dir), before);
    assert_int_equal(last_of(f, 1), 1);
}

static void a_full_disk_leaves_the_log_in_the_journal(void **state)
{
    struct fixture *f = *state;

    if (f->mount[0] == 0) {
        print_message("no disk of our own here: skipped\n");
        skip();
    }
    for (int i = 0; i < 10; i++) {
        assert_int_equal(append(f, 1, 30000), 0);
    }
    file_fill(f, "other");
    assert_int_equal(store_dir_flush(f->s), 0);
    assert_false(stats(f).log_full);
    assert_int_equal(append(f, 1, 100), 0);
    assert_int_equal(store_seal(f->s), KV_ENOSPACE);
    assert_true(ballast_is_full(&lmdb_store_of(f->s)->ballast));
    f->s->ops->close(f->s);
    assert_int_equal(store_get(f, 0), 0);
    assert_int_equal(last_of(f, 1), 11);

    file_drop(f, "other");
    assert_int_equal(store_seal(f->s), 0);
    f->s->ops->close(f->s);
    file_fill(f, "other"); /* Removing the clean mark must not need free space. */
    assert_int_equal(store_get(f, 0), 0);
    assert_int_equal(vote(f), 0);
    assert_int_equal(last_of(f, 1), 11);
}

static void a_full_disk_keeps_votes_without_a_journal(void **state)
{
    struct fixture *f = *state;

    if (f->mount[0] == 0) {
        print_message("no disk of our own here: skipped\n");
        skip();
    }
    f->s->ops->close(f->s);
    f->journal_bytes = STORE_JOURNAL_NONE;
    assert_int_equal(store_get(f, 0), 0);
    assert_true(fill(f, 30000) > 100);
    file_fill(f, "other");
    for (int i = 0; i < 500; i++) {
        assert_int_equal(vote(f), 0);
    }
    f->s->ops->close(f->s);
    assert_int_equal(store_get(f, 0), 0);
    assert_int_equal(vote(f), 0);
    file_drop(f, "other");
    free_space(f, 1);
    assert_int_equal(append(f, 1, 30000), 0);
}

/* A copied directory may have a hole in place of the reserve: its length is right, but
 * there is no space. */
static void a_hole_is_no_reserve(void **state)
{
    struct fixture *f = *state;
    char path[2 * STORE_DIR_BYTES];
    struct stat st;

    f->s->ops->close(f->s);
    snprintf(path, sizeof path, "%s/ballast", f->dir);
    assert_int_equal(truncate(path, 0), 0);
    assert_int_equal(truncate(path, SPACE_RESERVE_BYTES), 0);
    assert_int_equal(store_get(f, 0), 0);
    assert_int_equal(stat(path, &st), 0);
    assert_int_equal(st.st_size, SPACE_RESERVE_BYTES);
    assert_true(512 * st.st_blocks >= SPACE_RESERVE_BYTES);
}

static void snapshots_on_a_full_disk_say_so_and_leave_nothing(void **state)
{
    struct fixture *f = *state;
    struct raft_snapshot snap = {.id = 5, .bytes = 3 << 20};
    struct raft_snapshot made;
    struct state_frozen frozen;
    struct raft_base base = {.pos = {1, 1}};
    struct raft_meta meta;
    struct state *st;
    uint8_t *data = kv_mem_zalloc(1 << 20);
    struct raft_chunk chunk = {
        .snapshot_id = 5, .len = 1 << 20, .data = kv_bytes(data, 1 << 20)};
    uint64_t offset;

    if (f->mount[0] == 0) {
        kv_mem_free(data);
        print_message("no disk of our own here: skipped\n");
        skip();
    }
    assert_int_equal(append(f, 1, 100), 0);
    assert_int_equal(f->s->ops->log_meta(f->s, 1, 1, &meta), 0);
    base = (struct raft_base){meta.pos, meta.hash, meta.time_ms};
    assert_int_equal(state_open(f->s, 1, 8 << 20, &st), 0);
    for (int i = 0; i < 20; i++) {
        char key[16];
        struct row row = {.kind = ROW_KV, .value = kv_bytes(data, 100000)};

        snprintf(key, sizeof key, "%d", i);
        row.key = kv_bytes_str(key);
        assert_int_equal(state_put(st, &row), 0);
    }
    state_applied(st, &base, NULL, 0);
    assert_int_equal(state_freeze(st, &frozen), 0);
    assert_int_equal(
        f->s->ops->checkpoint(f->s, 1, &frozen.meta, frozen.rows, frozen.rows_count),
        0);
    state_close(st);
    file_fill(f, "other");
    assert_int_equal(store_dir_snapshot(f->s, 1, &made), KV_ENOSPACE);
    assert_null(store_dir_stray(f->dir)); /* Else the disk would stay full. */
    assert_int_equal(f->s->ops->chunk_store(f->s, 3, &snap, &chunk), KV_ENOSPACE);
    assert_int_equal(f->s->ops->chunk_offset(f->s, 3, 5, &offset), 0);
    assert_int_equal(offset, 0);
    assert_int_equal(vote(f), 0);
    file_drop(f, "other");
    assert_int_equal(store_dir_snapshot(f->s, 1, &made), 0);
    assert_int_equal(f->s->ops->chunk_store(f->s, 3, &snap, &chunk), 0);
    kv_mem_free(data);
}

/* Before anything of it is taken. */
static void a_snapshot_that_does_not_fit_is_refused_at_once(void **state)
{
    struct fixture *f = *state;
    struct raft_snapshot snap = {.id = 5, .bytes = (uint64_t)1 << 50};
    uint8_t data[100] = {0};
    struct raft_chunk chunk = {
        .snapshot_id = 5, .len = sizeof data, .data = kv_bytes(data, sizeof data)};

    assert_int_equal(f->s->ops->chunk_store(f->s, 3, &snap, &chunk), KV_ENOSPACE);
    snap.bytes = 1000;
    assert_int_equal(f->s->ops->chunk_store(f->s, 3, &snap, &chunk), 0);
}

/* ---- every way of removing rows works on a full disk ---- */

static void sweep_all(struct fixture *f)
{
    for (bool more = true; more;) {
        assert_int_equal(store_sweep_step(f->s, &more), 0);
    }
}

static void remove_by_range(struct fixture *f)
{
    rows_write(f, &(struct some_rows){1000, 4000, 1, 0});
}

static void remove_by_drop(struct fixture *f)
{
    assert_int_equal(f->s->ops->state_drop(f->s, 1), 0);
    sweep_all(f);
}

/* The snapshot of a replica that has applied the deletes. */
static void remove_by_snapshot(struct fixture *f)
{
    struct fixture *from;
    struct raft_snapshot snap;
    uint8_t data[4096];

    assert_int_equal(setup_quota((void **)&from), 0);
    assert_int_equal(append(from, 1, 10), 0);
    rows_write(from, &(struct some_rows){0, 50, 1, 900});
    assert_int_equal(store_dir_snapshot(from->s, 1, &snap), 0);
    for (uint64_t at = 0; at < snap.bytes; at += sizeof data) {
        uint32_t len = (uint32_t)KV_MIN(sizeof data, snap.bytes - at);
        struct raft_chunk chunk = {.snapshot_id = snap.id,
                                   .offset = at,
                                   .len = len,
                                   .data = kv_bytes(data, len)};

        assert_int_equal(
            from->s->ops->snapshot_read(from->s, 1, snap.id, at, len, data), 0);
        assert_int_equal(f->s->ops->chunk_store(f->s, 1, &snap, &chunk), 0);
    }
    assert_int_equal(teardown((void **)&from), 0);
    assert_int_equal(store_dir_install(f->s, 1, &snap), 0);
    assert_int_equal(f->s->ops->state_load(f->s, 1, &(struct state_meta){0}), 0);
    sweep_all(f);
}

/* Lets the store return space for a minute. */
static void reclaim_all(struct fixture *f)
{
    for (uint64_t now_ms = 0; now_ms < 60 * 1000; now_ms += 1000) {
        struct store_reclaim done;

        assert_int_equal(f->s->ops->reclaim(f->s, now_ms, &done), 0);
    }
}

static uint64_t disk_free_bytes(struct fixture *f)
{
    return file_available_bytes(lmdb_store_of(f->s)->dir_fd);
}

/* 3,000 rows that take four times the reserve, and nothing else is free. */
static struct fixture *full_of_rows(void)
{
    struct fixture *f;

    assert_int_equal(setup_disk((void **)&f), 0);
    if (f->mount[0] == 0) {
        assert_int_equal(teardown((void **)&f), 0);
        print_message("no disk of our own here: skipped\n");
        skip();
    }
    lmdb_store_of(f->s)->step_bytes = 256 * 1024;
    assert_int_equal(append(f, 1, 10), 0);
    for (int i = 1000; i < 4000; i += 100) {
        rows_write(f, &(struct some_rows){i, i + 100, 1, 900});
    }
    lmdb_env_trim(&lmdb_store_of(f->s)->state, false);
    file_fill(f, "other");
    return f;
}

static void removing_rows_returns_space_to_a_full_disk(void **state)
{
    static void (*const ways[])(struct fixture *) = {remove_by_range, remove_by_drop,
                                                     remove_by_snapshot};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(ways); i++) {
        struct fixture *f = full_of_rows();

        ways[i](f);
        reclaim_all(f);
        assert_in_range(disk_free_bytes(f), 2 * SPACE_RESERVE_BYTES, SPACE_DISK_BYTES);
        assert_int_equal(ballast_bytes(f), SPACE_RESERVE_BYTES);
        assert_int_equal(append(f, 2, 3000), 0);
        assert_int_equal(teardown((void **)&f), 0);
    }
}

static void a_checkpoint_that_cannot_fit_leaves_the_reserve(void **state)
{
    struct fixture *f = full_of_rows();

    (void)state;
    assert_int_equal(rows_try(f, &(struct some_rows){1000, 4000, 2, 0}), KV_ENOSPACE);
    assert_int_equal(ballast_bytes(f), SPACE_RESERVE_BYTES);
    assert_int_equal(append(f, 1, 10), 0);
    assert_int_equal(teardown((void **)&f), 0);
}

static void a_copy_that_does_not_fit_is_postponed_while_writes_continue(void **state)
{
    struct fixture *f = full_of_rows();
    uint64_t file_bytes = stats(f).state_file_bytes;

    (void)state;
    rows_write(f, &(struct some_rows){1000, 3000, 1, 0});
    reclaim_all(f);
    assert_true(stats(f).state_file_bytes > file_bytes / 4 * 3);
    for (int i = 0; i < 20; i++) {
        assert_int_equal(append(f, 1, 3000), 0);
    }
    file_drop(f, "other");
    lmdb_store_of(f->s)->reclaim.look_ms = 0;
    reclaim_all(f);
    assert_true(stats(f).state_file_bytes < file_bytes / 2);
    assert_int_equal(teardown((void **)&f), 0);
}

/* kvd 0.2.0 moved the whole reserve into the state's preallocation, and stopped. */
static void preallocation_returns_to_the_reserve(void **state)
{
    struct fixture *f = full_of_rows();
    char path[2 * STORE_DIR_BYTES];
    struct stat st;
    int fd;

    (void)state;
    f->s->ops->close(f->s);
    snprintf(path, sizeof path, "%s/ballast", f->dir);
    assert_int_equal(truncate(path, 0), 0);
    snprintf(path, sizeof path, "%s/state/data.mdb", f->dir);
    fd = open(path, O_WRONLY);
    assert_int_equal(fstat(fd, &st), 0);
    assert_int_equal(posix_fallocate(fd, st.st_size, SPACE_RESERVE_BYTES), 0);
    assert_int_equal(close(fd), 0);
    assert_int_equal(store_get(f, 0), 0);
    reclaim_all(f);
    assert_true(ballast_bytes(f) > SPACE_RESERVE_BYTES / 2);
    remove_by_range(f);
    assert_int_equal(append(f, 1, 3000), 0);
    assert_int_equal(teardown((void **)&f), 0);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_full_quota_leaves_room_for_what_is_urgent,
                                        setup_quota, teardown),
        cmocka_unit_test_setup_teardown(a_full_log_lets_go_of_what_was_compacted,
                                        setup_quota, teardown),
        cmocka_unit_test_setup_teardown(a_state_over_its_quota_is_full, setup_quota,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_snapshot_that_does_not_fit_is_refused_at_once,
                                        setup_quota, teardown),
        cmocka_unit_test_setup_teardown(a_full_disk_keeps_votes_reads_and_its_word,
                                        setup_disk, teardown),
        cmocka_unit_test_setup_teardown(long_values_get_the_reserve_of_a_full_disk,
                                        setup_disk, teardown),
        cmocka_unit_test_setup_teardown(deletes_on_a_full_disk_make_room, setup_disk,
                                        teardown),
        cmocka_unit_test_setup_teardown(what_is_being_read_is_no_space, setup_disk,
                                        teardown),
        cmocka_unit_test_setup_teardown(no_checkpoint_breaks_on_a_full_disk, setup_disk,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_store_is_not_made_on_a_full_disk, setup_disk,
                                        teardown),
        cmocka_unit_test_setup_teardown(the_reserve_is_given_up_in_parts_and_restored,
                                        setup_disk, teardown),
        cmocka_unit_test_setup_teardown(a_disk_full_of_our_own_log_heals_by_compaction,
                                        setup_disk, teardown),
        cmocka_unit_test_setup_teardown(a_journal_that_does_not_fit_is_not_made,
                                        setup_disk, teardown),
        cmocka_unit_test_setup_teardown(a_full_disk_leaves_the_log_in_the_journal,
                                        setup_disk, teardown),
        cmocka_unit_test_setup_teardown(a_full_disk_keeps_votes_without_a_journal,
                                        setup_disk, teardown),
        cmocka_unit_test_setup_teardown(a_killed_reader_holds_no_space, setup_quota,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_hole_is_no_reserve, setup_quota, teardown),
        cmocka_unit_test_setup_teardown(the_reserve_takes_another_size, setup_quota,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            snapshots_on_a_full_disk_say_so_and_leave_nothing, setup_disk, teardown),
        cmocka_unit_test(removing_rows_returns_space_to_a_full_disk),
        cmocka_unit_test(a_checkpoint_that_cannot_fit_leaves_the_reserve),
        cmocka_unit_test(a_copy_that_does_not_fit_is_postponed_while_writes_continue),
        cmocka_unit_test(preallocation_returns_to_the_reserve),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/space", tests, NULL, NULL);
}
