/* tests/storage/test_store_open.c - the exact messages of store_open(), detection of a
 * full store, and logs of format 1. */
#include "tests/lib/fault_interpose.h"

#include "tests/lib/log_v1_writer.h"
#include "tests/lib/store_fixture.h"

#include <linux/magic.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/vfs.h>

#include "common/base/crc.h"
#include "common/base/hash.h"
#include "storage/frame.h"

enum {
    MIB = 1024 * 1024,
    RESERVE = 64 * 1024,
    TEXT_BYTES = 5000,
    GROUP = 1,
};

static struct statvfs disk;

int fstatvfs(int fd, struct statvfs *out)
{
    (void)fd;
    *out = disk;
    return disk.f_frsize == 0 ? -1 : 0;
}

/* The path for which faccessat() fails, and its errno. */
static struct {
    const char *name;
    int error;
} denied;

int faccessat(int dir, const char *name, int mode, int flags)
{
    (void)flags;
    if (denied.name != NULL && strcmp(name, denied.name) == 0 && mode != F_OK) {
        errno = denied.error;
        return -1;
    }
    return (int)syscall(SYS_faccessat, dir, name, mode);
}

/* statx() results for log/ and for the state's file. */
static struct statx born[2];

int statx(int dir, const char *name, int flags, unsigned mask, struct statx *out)
{
    (void)dir, (void)flags, (void)mask;
    *out = born[name[0] == 's'];
    return 0;
}

static bool is_9p;

int fstatfs(int fd, struct statfs *out)
{
    int rc = (int)syscall(SYS_fstatfs, fd, out);

    if (is_9p) {
        out->f_type = V9FS_MAGIC;
    }
    return rc;
}

struct context {
    struct temp_dir top;
    char dir[STORE_DIR_BYTES + 8]; /* top/d */
    struct store_options options;
    struct store *s; /* NULL: not open. */
    struct arena arena;
    struct history history;
    char text[TEXT_BYTES];
};

static void context_close(struct context *l)
{
    if (l->s != NULL) {
        l->s->ops->close(l->s);
    }
    l->s = NULL;
}

/* Opens the store, and replaces the directory's path in the message by "D". */
static int context_open(struct context *l)
{
    size_t len = strlen(l->options.dir);
    char *at;
    int rc;

    context_close(l);
    rc = store_open(&l->options, &l->s, l->text, sizeof l->text);
    while ((at = strstr(l->text, l->options.dir)) != NULL) {
        *at = 'D';
        memmove(at + 1, at + len, strlen(at + len) + 1);
    }
    return rc;
}

static int setup(void **state)
{
    static struct context l;

    l = (struct context){.options = {.dir = l.dir,
                                     .map_bytes = (uint64_t)64 * MIB,
                                     .reserve_bytes = RESERVE,
                                     .journal_bytes = JOURNAL_BYTES_MIN,
                                     .groups_max = 2}};
    disk = (struct statvfs){.f_frsize = 1, .f_bavail = (fsblkcnt_t)64 * MIB};
    temp_dir_open(&l.top);
    (void)snprintf(l.dir, sizeof l.dir, "%s/d", l.top.dir);
    arena_init(&l.arena, 4096, 0);
    history_make(&l.history, &l.arena, 1, 1, HISTORY_ENTRIES, 10);
    *state = &l;
    return 0;
}

static int teardown(void **state)
{
    struct context *l = *state;

    fault_io_begin("");
    context_close(l);
    arena_close(&l->arena);
    temp_dir_close(&l->top);
    return 0;
}

static void context_reset(struct context *l)
{
    fault_io_begin("");
    context_close(l);
    store_dir_remove(l->dir);
}

static void refused(struct context *l, int rc, const char *text)
{
    assert_int_equal(context_open(l), rc);
    assert_string_equal(l->text, text);
}

/* ---- calls that fail ---- */

/* Lists each distinct message once, in the order of the calls. */
static void each_failing_call_has_its_message(void **state)
{
    static char all[2 * TEXT_BYTES];
    struct context *l = *state;
    int len = 0;

    all[0] = 0;
    for (uint64_t n = 1; n == 1 || fault_io_failed()[0] != 0; n++) {
        context_reset(l);
        fault_io_begin(l->dir);
        fault_io_fail(n, EIO);
        if (context_open(l) != 0 && strstr(all, l->text) == NULL) {
            assert_true(len < TEXT_BYTES);
            len += snprintf(all + len, TEXT_BYTES + 1, "%s\n", l->text);
        }
    }
    assert_string_equal(
        all,
        "cannot create D: Input/output error; its parent directory must exist and be "
        "writable\n"
        "cannot open D: Input/output error; use a writable directory\n"
        "cannot open D/LOCK: Input/output error\n"
        "cannot write to D: Input/output error\n"
        "D: disk or socket I/O error (Input/output error)\n"
        "D/log: disk or socket I/O error (Input/output error)\n"
        "D/log: Input/output error\n"
        "D/state: Input/output error\n");
}

/* Every write and directory entry of a first start is followed by an fsync. */
static void a_new_dir_is_durable(void **state)
{
    struct context *l = *state;
    struct fault_recording r;

    fault_io_begin(l->dir);
    fault_io_record(&r);
    assert_int_equal(context_open(l), 0);
    fault_io_record_end();
    for (size_t i = 0; i < r.count; i++) {
        const struct fault_op *op = &r.ops[i];
        const char *slash = strrchr(op->path, '/');
        bool is_name = op->kind == FAULT_CREATE || op->kind == FAULT_MKDIR;
        size_t len = !is_name        ? strlen(op->path)
                     : slash == NULL ? 0
                                     : (size_t)(slash - op->path);
        bool is_durable = !is_name && (op->kind != FAULT_WRITE || op->is_dsync);

        for (const struct fault_op *later = op + 1; later < r.ops + r.count; later++) {
            is_durable = is_durable ||
                         (later->kind == FAULT_SYNC && strlen(later->path) == len &&
                          memcmp(later->path, op->path, len) == 0);
        }
        if (!is_durable) {
            fail_msg("%s is not synced", op->path);
        }
    }
    fault_recording_close(&r);
}

static void a_full_disk_and_a_quota_are_distinguished(void **state)
{
    static const struct {
        struct statvfs disk;
        const char *text;
    } rows[] = {
        {{.f_frsize = 1, .f_bavail = 8 * MIB - 1, .f_files = 9, .f_favail = 1},
         "D: disk full; free some space, then restart kvd"},
        {{.f_frsize = 1, .f_bavail = 0},
         "D: disk full; free some space, then restart kvd"},
        {{.f_frsize = 1, .f_files = 1},
         "D: disk full: out of inodes (see df -i); delete some files, then restart "
         "kvd"},
        {{.f_frsize = 2, .f_bavail = (fsblkcnt_t)4 * MIB}, NULL},
    };
    struct context *l = *state;
    char quota[200];

    (void)snprintf(
        quota, sizeof quota,
        "D: quota exceeded; raise the disk quota of user %u, the directory's quota or "
        "--map-bytes, then restart kvd",
        geteuid());
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        context_reset(l);
        disk = rows[i].disk;
        fault_io_begin(l->dir);
        fault_io_space(100);
        refused(l, KV_ENOSPACE, rows[i].text == NULL ? quota : rows[i].text);
    }
}

static void a_path_that_is_no_dir_is_named(void **state)
{
    struct context *l = *state;
    char small[8];

    assert_int_equal(symlink("nowhere", l->dir), 0);
    refused(l, KV_EINVAL, "D is a dangling symbolic link; mount or create its target");
    assert_int_equal(unlink(l->dir), 0);
    write_at(l->top.fd, "d", 0, "x", 1);
    refused(l, KV_EINVAL, "cannot open D: Not a directory; use a writable directory");
    l->options.dir = "/dev/null/\x1f\x20\x7e\x7f";
    assert_int_not_equal(context_open(l), 0);
    assert_string_equal(
        l->text,
        "cannot create /dev/null/? ~?: Not a directory; its parent directory must "
        "exist and be writable");
    assert_int_not_equal(store_open(&l->options, &l->s, small, sizeof small), 0);
    assert_string_equal(small, "c (...)");
    assert_int_not_equal(store_open(&l->options, &l->s, small, 1), 0);
    assert_string_equal(small, "");
    assert_int_not_equal(store_open(&l->options, &l->s, NULL, 0), 0);
}

static void what_cannot_be_written_to_is_named(void **state)
{
    static const struct {
        const char *name;
        int error;
        const char *text;
    } rows[] = {
        {".", EROFS, "cannot write to D: Read-only file system"},
        {"snap", EROFS, "cannot write to D/snap: Read-only file system"},
        {".", EACCES, "D is write-protected; fix it with: chmod -R u+rwX D"},
        {"log/data.mdb", EPERM,
         "D/log/data.mdb is write-protected; fix it with: chmod -R u+rwX D"},
    };
    struct context *l = *state;

    assert_int_equal(context_open(l), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        denied.name = rows[i].name;
        denied.error = rows[i].error;
        assert_int_not_equal(context_open(l), 0);
        denied.name = NULL;
        assert_string_equal(l->text, rows[i].text);
    }
}

static void copy_detection_uses_inodes_and_birth_times(void **state)
{
    struct context *l = *state;
    uint64_t place;

    for (size_t i = 0; i < 12; i++) {
        struct statx *about = &born[i % 2];

        about->stx_mask = i < 6 ? STATX_INO : STATX_INO | STATX_BTIME;
        assert_int_equal(context_open(l), 0);
        place = l->s->ops->place(l->s);
        about->stx_ino += i % 3 == 0;
        about->stx_btime.tv_sec += i % 3 == 1;
        about->stx_btime.tv_nsec += i % 3 == 2;
        assert_int_equal(context_open(l), 0);
        assert_int_equal(l->s->ops->place(l->s) != place, i >= 6 || i % 3 == 0);
    }
}

static void copy_detection_ignores_only_the_inodes_of_gvisor(void **state)
{
    static const struct {
        uint32_t mask;
        bool is_9p, is_copy;
    } rows[] = {
        {STATX_INO | STATX_BTIME, true, false},
        {STATX_INO, true, true},
        {STATX_INO | STATX_BTIME, false, true},
    };
    struct context *l = *state;
    uint64_t place;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        is_9p = rows[i].is_9p;
        born[0] = born[1] = (struct statx){.stx_mask = rows[i].mask};
        assert_int_equal(context_open(l), 0);
        place = l->s->ops->place(l->s);
        born[0].stx_ino = born[1].stx_ino = 7;
        assert_int_equal(context_open(l), 0);
        assert_int_equal(l->s->ops->place(l->s) != place, rows[i].is_copy);
    }
}

static void own_files_are_recognized_by_content(void **state)
{
    static const struct {
        const char *name, *bytes;
        size_t len;
        bool is_ours;
    } rows[] = {
        {"LOCK", "0123456789012345678901\n", 23, true},
        {"LOCK", "01234567890123456789012\n", 24, false},
        {"LOCK", "\0\0\0\0", 4, true},
        {"LOCK", "/", 1, false},
        {"LOCK", "12:", 3, false},
        {"PLACE", "", 0, true},
        {"PLACE", "kv", 2, true},
        {"PLACE", "kvd?", 4, true},
        {"PLACE", "kve", 3, false},
        {"ballast", "\0\0\0", 3, true},
        {"ballast", "\0\0\1", 3, false},
        {"ballast", "\0\1\1", 3, false},
        {"ballast", "\1", 1, false},
    };
    struct context *l = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        char name[16], text[128];

        context_reset(l);
        assert_int_equal(mkdir(l->dir, 0700), 0);
        (void)snprintf(name, sizeof name, "d/%s", rows[i].name);
        (void)snprintf(
            text, sizeof text,
            "D/%s contains data of another program; move it away, or use another "
            "--data-dir",
            rows[i].name);
        write_at(l->top.fd, name, 0, rows[i].bytes, rows[i].len);
        assert_int_equal(context_open(l), rows[i].is_ours ? 0 : KV_EINVAL);
        assert_true(rows[i].is_ours || strcmp(l->text, text) == 0);
        if (rows[i].is_ours) { /* Nothing remains of the older, longer pid. */
            assert_int_equal(size_at(l->top.fd, "d/LOCK"),
                             snprintf(text, sizeof text, "%d\n", getpid()));
        }
    }
}

static void files_without_data_may_hold_anything_beside_a_log(void **state)
{
    static const char *const names[] = {"d/LOCK", "d/PLACE", "d/ballast"};
    static const char garbage[] = "neither a pid, nor zeros, nor kvd's text";
    struct context *l = *state;

    assert_int_equal(context_open(l), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        write_at(l->top.fd, names[i], 0, garbage, sizeof garbage);
        assert_int_equal(context_open(l), 0);
    }
    write_at(l->top.fd, "letter", 0, garbage, sizeof garbage);
    assert_int_equal(unlinkat(l->top.fd, "d/LOCK", 0), 0);
    assert_int_equal(symlinkat("../letter", l->top.fd, "d/LOCK"), 0);
    assert_int_equal(context_open(l), KV_EINVAL);
    assert_int_equal(size_at(l->top.fd, "letter"), sizeof garbage);
}

/* ---- parts that were lost or replaced ---- */

static void keep(struct context *l)
{
    char copy[STORE_DIR_BYTES + 8];

    (void)snprintf(copy, sizeof copy, "%s/old", l->top.dir);
    store_dir_remove(copy);
    store_dir_copy(l->dir, copy);
}

/* Closes the store and restores one file from the copy that keep() made. */
static void back(struct context *l, const char *name)
{
    char from[64], to[64];

    context_close(l);
    (void)snprintf(from, sizeof from, "old/%s", name);
    (void)snprintf(to, sizeof to, "d/%s", name);
    assert_int_equal(renameat(l->top.fd, from, l->top.fd, to), 0);
}

static void started(struct context *l)
{
    context_reset(l);
    assert_int_equal(context_open(l), 0);
    history_store(&l->history, l->s, GROUP, 1, 3);
    keep(l);
}

static const char *journal_in(struct context *l)
{
    static char name[64];

    (void)snprintf(name, sizeof name, "d/%s", store_dir_journal(l->dir));
    return name;
}

static void journal_refused(struct context *l, const char *reason)
{
    char text[160];

    (void)snprintf(text, sizeof text, "D/log: %s: %s",
                   store_dir_journal(l->dir) + strlen("log/"), reason);
    refused(l, KV_EDAMAGED, text);
}

static void each_loss_of_the_log_has_its_message(void **state)
{
    struct kv_bytes edge = kv_bytes_str("edge");
    struct context *l = *state;
    bool more;

    started(l);
    history_store(&l->history, l->s, GROUP, 4, HISTORY_ENTRIES);
    back(l, "log/data.mdb");
    refused(l, KV_ELOST,
            "D/log: the journal is newer than data.mdb: one of them was replaced by a "
            "copy");
    started(l);
    history_store(&l->history, l->s, GROUP, 4, 8);
    assert_true(store_sweep_step(l->s, &more) == 0 && more);
    back(l, store_dir_journal(l->dir));
    refused(l, KV_ELOST,
            "D/log: the journal is older than data.mdb: one of them was replaced by a "
            "copy");
    truncate_at(l->top.fd, journal_in(l), JOURNAL_BYTES_MIN - 1);
    journal_refused(l, "the journal is truncated or has the wrong size");
    assert_int_equal(unlinkat(l->top.fd, journal_in(l), 0), 0);
    refused(
        l, KV_ELOST,
        "D/log: the journal with the newest commits is missing; restore the *.journal "
        "file, or replace the node: kvctl help node");
    for (uint64_t at = 0; at <= FRAME_HEAD_BYTES; at += FRAME_HEAD_BYTES) {
        started(l);
        log_damage_newest(l->s, at + 8);
        journal_refused(l, "the last commit is damaged");
    }
    assert_int_equal(unlinkat(l->top.fd, "d/log/data.mdb", 0), 0);
    refused(l, KV_ELOST, "D/log: data.mdb is missing, but the journal exists");
    started(l);
    table_put(&lmdb_store_of(l->s)->log.rows.env, 2, edge, kv_bytes(NULL, 0));
    refused(l, KV_EDAMAGED,
            "D/log: data.mdb: the record of the journal's start is unreadable");
}

static void each_loss_of_the_state_has_its_message(void **state)
{
    struct state_meta meta = {.config = {.voters = {1}, .voters_count = 1, .w = 1}};
    struct context *l = *state;
    struct store_identity id;

    started(l);
    assert_int_equal(l->s->ops->identity_load(l->s, &id), 0);
    assert_true(id.incarnation == 1 && id.boots == 1); /* Seed 0 gives incarnation 1. */
    meta.applied = history_base(&l->history, 3);
    meta.applied.hash++;
    assert_int_equal(l->s->ops->checkpoint(l->s, GROUP, &meta, NULL, 0), 0);
    meta.applied =
        history_base(&l->history, 0); /* A damaged group does not hide the error. */
    assert_int_equal(l->s->ops->checkpoint(l->s, 0, &meta, NULL, 0), 0);
    assert_int_equal(l->s->ops->state_drop(l->s, 0), 0);
    refused(l, KV_ELOST,
            "D, group 1: the state and the log disagree about the entry at the applied "
            "index");
    l->options.incarnation_seed = 2;
    context_reset(l);
    assert_int_equal(context_open(l), 0);
    table_flip(&lmdb_store_of(l->s)->state, STATE_NODE, kv_bytes_str("identity"),
               &l->arena);
    refused(l, KV_EDAMAGED, "D: the node's identity record is unreadable");
    back(l, "state/data.mdb");
    refused(l, KV_ELOST,
            "D: the log and the state come from different data directories");
    truncate_at(l->top.fd, "d/state/data.mdb", (int64_t)2 * LMDB_PAGE);
    refused(l, KV_EDAMAGED, "D/state: data.mdb is truncated");
    assert_int_equal(unlinkat(l->top.fd, "d/state/data.mdb", 0), 0);
    refused(l, KV_ELOST, "D: the state is missing, but the log exists");
}

/* ---- sizes ---- */

static void a_journal_is_a_sixteenth_of_quota_and_disk(void **state)
{
    static const uint64_t rows[][3] = {
        {0, 64, 56}, {32, 64, 32}, {32, 16, 16}, {32, 0, 32}};
    struct context *l = *state;
    struct store_stats stats;

    l->options.journal_bytes = 0;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        context_reset(l);
        l->options.quota_bytes = rows[i][0] * MIB;
        disk = (struct statvfs){.f_frsize = rows[i][1], .f_bavail = MIB};
        assert_int_equal(context_open(l), 0);
        assert_int_equal(size_at(l->top.fd, journal_in(l)), rows[i][2] * MIB / 16);
        l->s->ops->stats(l->s, &stats);
        assert_int_equal(stats.log_bytes_max, (i == 0 ? 56 : 32) * MIB);
        assert_int_equal(stats.commits, 2); /* The identity, and the boot. */
        assert_int_equal(stats.state_bytes_max, stats.log_bytes_max);
        assert_int_equal(stats.log_bytes,
                         rows[i][2] * MIB / 16 +
                             lmdb_store_of(l->s)->log.rows.env.shared.used_bytes);
    }
}

/* The file is named after the nonce, which changes when the journal is resized. */
static void a_journal_is_resized_only_if_it_fits(void **state)
{
    const uint64_t seed = 77;
    struct context *l = *state;
    char first[64];

    l->options.incarnation_seed = seed;
    l->options.journal_bytes = 2 * JOURNAL_BYTES_MIN + 1;
    (void)snprintf(first, sizeof first, "d/log/%016llx.journal",
                   (unsigned long long)kv_hash64(&seed, sizeof seed));
    started(l);
    assert_int_equal(size_at(l->top.fd, first), 2 * JOURNAL_BYTES_MIN);
    l->options.journal_bytes = (uint64_t)4 * JOURNAL_BYTES_MIN;
    for (int64_t room = 0; room <= 4; room += 2) {
        fault_io_begin(l->dir);
        fault_io_space(room * JOURNAL_BYTES_MIN);
        assert_int_equal(context_open(l), 0);
        assert_int_equal(size_at(l->top.fd, first),
                         room < 4 ? 2 * JOURNAL_BYTES_MIN : -1);
        assert_int_equal(fault_io_space_left(),
                         KV_MIN(room, (int64_t)2) * JOURNAL_BYTES_MIN);
    }
}

/* After a refused write, the store stays full until enough space is free. */
static void full_means_over_quota_or_out_of_space(void **state)
{
    static const struct {
        uint64_t quota, used, inside, disk;
        bool was_refused, lacks_ballast, is_full;
    } rows[] = {
        {800, 800, 0, 0, false, false, false},
        {800, 801, 0, MIB, false, false, true},
        {MIB + 8, 8, MIB, MIB, true, false, false},
        {MIB + 8, 9, MIB, MIB, true, false, true},
        {8ULL * MIB, 0, MIB, 0, true, false, false},
        {8ULL * MIB, 0, MIB - 1, MIB - 1, true, false, true},
        {8ULL * MIB, 0, 0, MIB, true, false, false},
        {800ULL * MIB, 0, 8ULL * MIB, 0, true, false, false},
        {8ULL * MIB, 0, MIB + RESERVE, 0, true, true, false},
        {8ULL * MIB, 0, MIB + RESERVE - 1, MIB + 2 * RESERVE - 1, true, true, true},
        {8ULL * MIB, 0, 0, MIB + 2 * RESERVE, true, true, false},
    };
    struct context *l = *state;
    struct store_stats stats;

    assert_int_equal(context_open(l), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct lmdb_store *ls = lmdb_store_of(l->s);

        ls->state.quota_bytes = rows[i].quota;
        ls->state.shared.used_bytes = rows[i].used;
        ls->state.shared.free_bytes = rows[i].inside;
        ls->state.shared.is_full = rows[i].was_refused;
        ls->ballast.held_bytes = rows[i].lacks_ballast ? 0 : RESERVE;
        ls->state.shared.tail_bytes = 0;
        ls->ballast.state_free_bytes = 0;
        ls->ballast.state_tail_bytes = 0;
        disk.f_bavail = rows[i].disk;
        l->s->ops->stats(l->s, &stats);
        assert_int_equal(stats.state_full, rows[i].is_full);
        assert_false(stats.log_full);
    }
}

/* ---- format 1 ---- */

static void has_entries(struct context *l, raft_index hole)
{
    struct raft_meta meta;

    assert_int_equal(context_open(l), 0);
    for (raft_index i = 1; i <= 4; i++) {
        int rc = l->s->ops->log_meta(l->s, GROUP, i, &meta);

        assert_int_equal(rc, i == hole ? KV_EDAMAGED : i == 4 ? KV_ENOTFOUND : 0);
        assert_true(rc != 0 || meta.hash == l->history.metas[i].hash);
    }
}

static void a_hole_in_an_old_log_stays_a_hole(void **state)
{
    struct context *l = *state;

    started(l);
    log_damage_entry(l->s, GROUP, 2);
    assert_int_equal(store_close_as_v1(l->s), 0);
    l->s = NULL;
    has_entries(l, 2);
}

/* Splits a segment into one file per frame, and adds an incomplete file. */
static void old_files_count_in_the_order_of_their_numbers(void **state)
{
    static const uint64_t numbers[] = {2, 9, 0x10, 0x100};
    uint8_t old[5][512], file[3][512];
    struct context *l = *state;
    char name[64];
    int fd;

    step_size_set(1);
    started(l);
    assert_int_equal(store_close_as_v1(l->s), 0);
    l->s = NULL;
    step_size_set(0);
    fd = openat(l->top.fd, "d/log/0000000000000001.log", O_RDONLY | O_CLOEXEC);
    assert_true(read(fd, old, sizeof old) == sizeof old && close(fd) == 0);
    assert_int_equal(unlinkat(l->top.fd, "d/log/0000000000000001.log", 0), 0);
    for (size_t k = 0; k < KV_ARRAY_COUNT(numbers); k++) {
        size_t i = (k * 3 + 2) % KV_ARRAY_COUNT(numbers);

        memcpy(file[0], old[0], 512);
        memcpy(file[1], old[1 + i], 512);
        kv_put_u64le(file[0] + 8, numbers[i]);
        kv_put_u32le(file[0] + 24, kv_crc32c(0, file[0], 24));
        for (size_t at = 0; at < 512; at += 8) { /* Sector 2 is unwritten. */
            kv_put_u64le(file[2] + at,
                         (kv_get_u64le(old[0] + 16) + 2 * 0x9e3779b97f4a7c15ULL) | 1);
        }
        (void)snprintf(name, sizeof name, "d/log/%016llx.log",
                       (unsigned long long)numbers[i]);
        write_at(l->top.fd, name, 0, file, i == 3 ? 3 * 512 : 2 * 512);
    }
    write_at(l->top.fd, "d/log/new", 0, "x", 1);
    has_entries(l, 0);
    assert_null(store_dir_stray(l->dir));
}

static void each_defect_of_an_old_file_has_its_message(void **state)
{
    static const char head[] = "D/log: the header of a *.log file is damaged";
    static const char *const first = "d/log/0000000000000001.log";
    struct context *l = *state;

    step_size_set(UINT32_MAX);
    for (int flaw = 0; flaw < 6; flaw++) {
        started(l);
        assert_int_equal(store_close_as_v1(l->s), 0);
        l->s = NULL;
        if (flaw == 0) {
            write_at(l->top.fd, first, 23, "?", 1);
            write_at(l->top.fd, first, 22, "?", 1);
        } else if (flaw == 1) {
            assert_int_equal(
                renameat(l->top.fd, first, l->top.fd, "d/log/0000000000000002.log"), 0);
        } else if (flaw == 3) {
            write_at(l->top.fd, first, 1024 + 8, "?", 1);
        } else {
            truncate_at(l->top.fd, first,
                        flaw == 2 ? 511
                                  : size_at(l->top.fd, first) + (flaw == 4 ? -1 : 1));
        }
        if (flaw == 5) {
            has_entries(l, 0);
        } else {
            refused(l, KV_EDAMAGED,
                    flaw < 3 ? head
                    : flaw == 3
                        ? "D/log: the last commit is damaged"
                        : "D/log: the newest *.log file is truncated or missing");
        }
    }
    step_size_set(0);
}

#define CASE(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(each_failing_call_has_its_message),
        CASE(a_new_dir_is_durable),
        CASE(a_full_disk_and_a_quota_are_distinguished),
        CASE(a_path_that_is_no_dir_is_named),
        CASE(what_cannot_be_written_to_is_named),
        CASE(copy_detection_uses_inodes_and_birth_times),
        CASE(copy_detection_ignores_only_the_inodes_of_gvisor),
        CASE(a_journal_is_resized_only_if_it_fits),
        CASE(own_files_are_recognized_by_content),
        CASE(files_without_data_may_hold_anything_beside_a_log),
        CASE(each_loss_of_the_log_has_its_message),
        CASE(each_loss_of_the_state_has_its_message),
        CASE(a_journal_is_a_sixteenth_of_quota_and_disk),
        CASE(full_means_over_quota_or_out_of_space),
        CASE(a_hole_in_an_old_log_stays_a_hole),
        CASE(old_files_count_in_the_order_of_their_numbers),
        CASE(each_defect_of_an_old_file_has_its_message),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/store_open", tests, NULL, NULL);
}
