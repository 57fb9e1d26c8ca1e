/* tests/storage/test_datadir.c - data directory checks: the NEW marker, foreign files,
 * ownership, file system types, locks, and files that change while open.
 *
 * fstatfs() and ioctl() are mocked to simulate file systems. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <linux/fs.h>
#include <lmdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/err.h"
#include "storage/failpoint.h"
#include "tests/lib/store_dir.h"
#include "tests/lib/store_model.h"

enum {
    PATH_BYTES = 2 * STORE_DIR_BYTES,
};

/* f_type of statfs(2). */
static const uint32_t type_ext4 = 0xef53;
static const uint32_t type_nfs = 0x6969;
static const uint32_t type_btrfs = 0x9123683e;

/* The simulated file system. */
static struct {
    uint32_t type;
    bool keeps_flags; /* False: setting flags fails. */
    int in_place;     /* Directories that got FS_NOCOW_FL. */
} mock;

int fstatfs(int fd, struct statfs *out)
{
    long rc = syscall(SYS_fstatfs, fd, out);

    out->f_type = mock.type;
    return (int)rc;
}

static bool are_links_refused; /* As on a file system with the option nosymfollow. */

int symlink(const char *target, const char *path)
{
    return symlinkat(are_links_refused ? path : target, AT_FDCWD, path); /* ELOOP */
}

int ioctl(int fd, unsigned long request, ...)
{
    unsigned *flags;
    va_list args;

    (void)fd;
    va_start(args, request);
    flags = va_arg(args, unsigned *);
    va_end(args);
    if (!mock.keeps_flags) {
        errno = ENOTTY;
        return -1;
    }
    if (request == FS_IOC_SETFLAGS) {
        mock.in_place += (*flags & FS_NOCOW_FL) != 0;
    } else {
        *flags = mock.in_place >= 2 ? FS_NOCOW_FL : 0;
    }
    return 0;
}

/* The simulated version of liblmdb. */
static int lmdb_minor = MDB_VERSION_MINOR;

char *mdb_version(int *major, int *minor, int *patch)
{
    *major = MDB_VERSION_MAJOR;
    *minor = lmdb_minor;
    *patch = 0;
    return "played";
}

/* The directory listing that fails, counted from 1; 0: none. */
static int listings_left;

DIR *fdopendir(int fd)
{
    void *found = dlsym(RTLD_NEXT, "fdopendir");
    DIR *(*real)(int);

    memcpy(&real, &found, sizeof real);
    if (listings_left > 0 && --listings_left == 0) {
        errno = ENOMEM;
        return NULL;
    }
    return real(fd);
}

/* ---- fixture ---- */

struct fixture {
    char dir[STORE_DIR_BYTES];
    char text[1000];
    uint64_t quota_bytes;
    struct store *s;
};

static int setup(void **state)
{
    struct fixture *f = kv_mem_zalloc(sizeof *f);

    assert_non_null(f);
    mock.type = type_ext4;
    mock.keeps_flags = false;
    mock.in_place = 0;
    store_dir_make(f->dir);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    store_dir_remove(f->dir);
    kv_mem_free(f);
    return 0;
}

static int open_it(struct fixture *f, bool network_disk)
{
    struct store_options o = {
        .dir = f->dir,
        .map_bytes = 64 * 1024 * 1024,
        .quota_bytes = f->quota_bytes,
        .reserve_bytes = 64 * 1024,
        .groups_max = STORE_DIR_GROUPS,
        .network_disk = network_disk,
        .incarnation_seed = 5,
    };

    return store_open(&o, &f->s, f->text, sizeof f->text);
}

static void close_it(struct fixture *f)
{
    f->s->ops->close(f->s);
}

static void append(struct fixture *f, uint32_t payload_bytes)
{
    struct log_state head;
    struct kv_bytes record;
    struct log_write w = {.group = 1, .records = &record, .records_count = 1};

    assert_int_equal(f->s->ops->log_load(f->s, 1, &head), 0);
    record = model_record(&head.last, 1, 1, payload_bytes, 1, &head.last);
    w.first_index = head.last.pos.index;
    assert_int_equal(f->s->ops->log_write(f->s, &w, 1), 0);
    kv_mem_free((void *)(uintptr_t)record.data);
}

/* Opens the store, checks that it has `entries` entries, and appends one. */
static void holds(struct fixture *f, raft_index entries)
{
    struct log_state head;

    if (open_it(f, false) != 0) {
        fail_msg("%s", f->text);
    }
    assert_int_equal(f->s->ops->log_load(f->s, 1, &head), 0);
    assert_int_equal(head.last.pos.index, entries);
    append(f, 100);
    close_it(f);
}

static const char *path_of(const struct fixture *f, const char *name)
{
    static char path[PATH_BYTES];

    snprintf(path, sizeof path, "%s/%s", f->dir, name);
    return path;
}

static void file_put(const struct fixture *f, const char *name, const void *data,
                     size_t len)
{
    int fd = open(path_of(f, name), O_WRONLY | O_CREAT | O_TRUNC, 0600);

    assert_true(fd >= 0);
    assert_int_equal(write(fd, data, len), len);
    close(fd);
}

/* ---- cases ---- */

/* Whichever listing fails, the store is never treated as lost or new. */
static void a_dir_that_cannot_be_listed_is_left_alone(void **state)
{
    struct fixture *f = *state;
    int failed = 0;

    holds(f, 0);
    for (int nth = 1; listings_left == 0; nth++) {
        int rc;

        listings_left = nth;
        rc = open_it(f, false);
        if (rc == 0) {
            close_it(f);
        } else {
            assert_int_equal(rc, KV_EIO);
            failed++;
        }
        assert_true(nth < 100);
    }
    listings_left = 0;
    assert_true(failed > 1);
    holds(f, 1);
}

static void a_file_called_new_deletes_nothing(void **state)
{
    struct fixture *f = *state;

    holds(f, 0);
    file_put(f, "NEW", "", 0);
    holds(f, 1);
    assert_int_equal(access(path_of(f, "NEW"), F_OK), -1);
    file_put(f, "NEW", "text\n", 5);
    holds(f, 2);
    assert_non_null(strstr(f->text, "NEW was not created by kvd"));
    assert_int_equal(unlink(path_of(f, "NEW")), 0);
    assert_int_equal(mkdir(path_of(f, "NEW"), 0700), 0);
    holds(f, 3);
    assert_non_null(strstr(f->text, "NEW was not created by kvd"));
}

/* Without the log, the state still proves that a store existed. */
static void a_file_called_new_hides_no_loss(void **state)
{
    struct fixture *f = *state;

    holds(f, 0);
    store_dir_remove(path_of(f, "log"));
    file_put(f, "NEW", "", 0);
    assert_int_equal(open_it(f, false), KV_ELOST);
    assert_int_equal(access(path_of(f, "state/data.mdb"), F_OK), 0);
}

static void interrupted_initialization_is_repeated(void **state)
{
    static const uint8_t zeros[8192];
    struct fixture *f = *state;

    file_put(f, "NEW", "", 0);
    assert_int_equal(mkdir(path_of(f, "log"), 0700), 0);
    assert_int_equal(mkdir(path_of(f, "state"), 0700), 0);
    file_put(f, "state/data.mdb", zeros, sizeof zeros);
    holds(f, 0);
    assert_int_equal(access(path_of(f, "NEW"), F_OK), -1);
}

#ifdef KV_FAILPOINTS
/* Kills the first start at each failpoint, and zeroes what was not fsynced. */
static void a_first_start_may_crash_anywhere(void **state)
{
    static const char *const points[] = {
        "open_lock=panic",     "open_new=panic",          "open_log=panic",
        "open_state=panic",    "open_identity_log=panic", "open_identity_state=panic",
        "open_boot=panic",     "open_new_gone=panic",     "open_snapshots=panic",
        "open_verified=panic", "open_done=panic"};
    static const uint8_t zeros[8192];
    struct fixture *f = *state;

    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(points); i++) {
        const char *point = points[i / 2];
        bool is_torn = i % 2 == 1 && i / 2 < 6; /* No boot is counted yet. */
        int status;
        pid_t pid;

        store_dir_remove(f->dir);
        assert_int_equal(mkdir(f->dir, 0700), 0);
        fflush(NULL);
        pid = fork();
        assert_true(pid >= 0);
        if (pid == 0) {
            (void)failpoint_arm(point);
            (void)open_it(f, false);
            _exit(0);
        }
        assert_int_equal(waitpid(pid, &status, 0), pid);
        assert_int_not_equal(status, 0);
        if (is_torn && access(path_of(f, "state/data.mdb"), F_OK) == 0) {
            file_put(f, "state/data.mdb", zeros, sizeof zeros);
        }
        holds(f, 0);
        assert_int_equal(access(path_of(f, "NEW"), F_OK), -1);
    }
}
#endif

static void foreign_files_are_reported_and_kept(void **state)
{
    static const struct {
        const char *directory; /* Created first; "": none. */
        const char *name;
    } cases[] = {
        {"", "LOCK"},        {"", "ballast"},       {"", "log"},  {"", "state"},
        {"log", "log/next"}, {"log", "log/syslog"}, {"", "snap"},
    };
    struct fixture *f = *state;
    const char *named;
    struct stat st;

    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        store_dir_remove(f->dir);
        assert_int_equal(mkdir(f->dir, 0700), 0);
        if (cases[i].directory[0] != 0) {
            assert_int_equal(mkdir(path_of(f, cases[i].directory), 0700), 0);
        }
        file_put(f, cases[i].name, "a letter to somebody\n", 21);
        assert_int_equal(open_it(f, false), KV_EINVAL);
        assert_non_null(strstr(f->text, "another program"));
        named = path_of(f, strstr(cases[i].name, "syslog") ? "log" : cases[i].name);
        assert_int_equal(strncmp(f->text, named, strlen(named)), 0);
        assert_int_equal(stat(path_of(f, cases[i].name), &st), 0);
        assert_int_equal(st.st_size, 21);
    }
}

static void a_dangling_link_is_reported(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(symlink("not-mounted", path_of(f, "state")), 0);
    assert_int_equal(open_it(f, false), KV_EINVAL);
    assert_non_null(strstr(f->text, "state is a dangling symbolic link"));
}

/* A service that once ran as root finds files that it cannot write. */
static void files_of_another_owner_are_named(void **state)
{
    const char *names[] = {
        "",
        "LOCK",
        "PLACE",
        "ballast",
        "log",
        "log/data.mdb",
        "log/lock.mdb",
        "state",
        "state/data.mdb",
        "state/lock.mdb",
        "snap",
        NULL, /* The journal. */
    };
    struct fixture *f = *state;
    bool is_root = geteuid() == 0;
    uid_t user = is_root ? 65534 : geteuid();

    holds(f, 0);
    names[KV_ARRAY_COUNT(names) - 1] = store_dir_journal(f->dir);
    for (size_t i = KV_ARRAY_COUNT(names); i-- > 0;) {
        assert_int_equal(chown(path_of(f, names[i]), user, (gid_t)-1), 0);
    }
    for (size_t i = 1; i < KV_ARRAY_COUNT(names); i++) {
        assert_int_equal(chmod(path_of(f, names[i]), 0), 0);
        assert_true(!is_root || chown(path_of(f, names[i]), 0, (gid_t)-1) == 0);
        assert_int_equal(seteuid(user), 0);
        assert_int_equal(open_it(f, false), KV_EINVAL);
        assert_true(!is_root || seteuid(0) == 0);
        assert_non_null(strstr(f->text, path_of(f, names[i])));
        assert_non_null(strstr(f->text, is_root ? "belongs to user 0 " : "chmod"));
        assert_int_equal(chmod(path_of(f, names[i]), 0700), 0);
        assert_int_equal(chown(path_of(f, names[i]), user, (gid_t)-1), 0);
    }
}

static void a_network_disk_needs_the_option(void **state)
{
    struct fixture *f = *state;

    mock.type = type_nfs;
    assert_int_equal(open_it(f, false), KV_EINVAL);
    assert_non_null(strstr(f->text, "--network-disk"));
    assert_int_equal(open_it(f, true), 0);
    assert_non_null(strstr(f->text, "is on NFS"));
    close_it(f);
    holds(f, 0); /* An existing store opens with a warning. */
    assert_non_null(strstr(f->text, "is on NFS"));
}

/* The file system's warning follows another one, on its own line. */
static void each_file_system_has_its_warning(void **state)
{
    static const struct {
        uint32_t type;
        const char *says;
    } rows[] = {
        {0x6969, "is on NFS: a crash may lose"},
        {0x01021994, "is on tmpfs: all data is lost when this host"},
        {0x794c7630, "is on overlayfs: all data is lost when"},
        {0x65735546, "is on FUSE: a crash may lose"},
        {0x9123683e, "is on btrfs, a copy-on-write"},
        {0x2fc12fc1, "is on ZFS, a copy-on-write"},
        {0xca451a4e, "is on bcachefs, a copy-on-write"},
        {0xf2f52010, "is on F2FS, a copy-on-write"},
        {0x3434, "is on NILFS, a copy-on-write"},
    };
    struct fixture *f = *state;

    holds(f, 0);
    file_put(f, "NEW", "text\n", 5);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const char *line;

        mock.type = rows[i].type;
        holds(f, i + 1);
        line = strchr(f->text, '\n');
        assert_non_null(line);
        assert_true(strstr(f->text, "NEW was not created by kvd") < line);
        assert_non_null(strstr(line, rows[i].says));
        assert_null(strchr(line + 1, '\n'));
    }
}

/* NFS shares file locks between hosts, but not directory locks. */
static void a_lock_of_another_host_is_respected(void **state)
{
    struct flock all = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    struct fixture *f = *state;
    int fd;

    holds(f, 0);
    fd = open(path_of(f, "LOCK"), O_RDWR);
    assert_true(fd >= 0);
    assert_int_equal(fcntl(fd, F_OFD_SETLK, &all), 0);
    assert_int_equal(open_it(f, false), KV_EEXIST);
    assert_non_null(strstr(f->text, "on another host"));
    close(fd);
    holds(f, 1);
}

static void btrfs_gets_nocow_and_a_warning_in_any_case(void **state)
{
    struct fixture *f = *state;

    mock.type = type_btrfs;
    holds(f, 0);
    assert_non_null(strstr(f->text, "copy-on-write"));
    mock.keeps_flags = true;
    holds(f, 1);
    assert_int_equal(mock.in_place, 2); /* log/ and state/. */
    assert_non_null(strstr(f->text, "copy-on-write"));
}

static bool is_lock_file_mapped(const struct fixture *f)
{
    FILE *maps = fopen("/proc/self/maps", "re");
    char line[2 * PATH_BYTES];
    bool found = false;

    assert_non_null(maps);
    while (fgets(line, sizeof line, maps) != NULL) {
        found =
            found || (strstr(line, f->dir) != NULL && strstr(line, " rw-s ") != NULL);
    }
    (void)fclose(maps);
    return found;
}

/* A write to a shared map blocks on a frozen file system. */
static void no_file_is_mapped_for_writing_unless_a_warning_says_so(void **state)
{
    struct fixture *f = *state;

    holds(f, 0);
    /* As a crash during an open leaves it. */
    assert_int_equal(symlink("/proc/self/fd/1", path_of(f, "log/data.mdb-lock")), 0);
    assert_int_equal(open_it(f, false), 0);
    assert_false(is_lock_file_mapped(f));
    assert_string_equal(f->text, "");
    close_it(f);

    are_links_refused = true;
    assert_int_equal(open_it(f, false), 0);
    are_links_refused = false;
    assert_non_null(strstr(f->text, "lock files are on disk"));
    close_it(f);

    assert_int_equal(mkdir(path_of(f, "state/data.mdb-lock"), 0700), 0);
    assert_int_equal(open_it(f, false), 0);
    assert_true(is_lock_file_mapped(f));
    assert_non_null(strstr(f->text, "lock files are on disk"));
    close_it(f);
}

static void another_lmdb_version_is_reported(void **state)
{
    struct fixture *f = *state;

    lmdb_minor = 10;
    assert_int_equal(open_it(f, false), KV_EINVAL);
    assert_non_null(strstr(f->text, "liblmdb is not 0.9"));
    lmdb_minor = MDB_VERSION_MINOR;
    holds(f, 0);
}

static size_t files_of(const struct fixture *f, const char *directory)
{
    char pattern[PATH_BYTES];
    glob_t found = {0};
    size_t count;

    snprintf(pattern, sizeof pattern, "%s/%s/*", f->dir, directory);
    assert_int_equal(glob(pattern, 0, NULL, &found), 0);
    count = found.gl_pathc;
    globfree(&found);
    return count;
}

/* The number of files and open descriptors does not grow with the log. */
static void a_long_log_has_as_many_files_as_a_short_one(void **state)
{
    struct fixture *f = *state;
    int before;

    holds(f, 0);
    for (int again = 0; again < 2; again++) {
        assert_int_equal(open_it(f, false), 0);
        before = dup(0);
        close(before);
        for (int i = 0; i < 20; i++) {
            int after;

            append(f, 400 * 1024); /* More than two passes over the journal. */
            after = dup(0);
            close(after);
            assert_int_equal(after, before);
        }
        close_it(f);
        assert_int_equal(files_of(f, "log"), 4);
    }
}

/* ---- changes under an open store ---- */

/* Runs a shell command in the fixture's directory. */
static void shell(const struct fixture *f, const char *command)
{
    char line[PATH_BYTES + 256];

    snprintf(line, sizeof line, "cd '%s' && %s", f->dir, command);
    assert_int_equal(system(line), 0);
}

/* Opens a store in data/, which has commits that its copy in old/ lacks. */
static struct store *open_beside_a_copy(struct fixture *f, const char *dir,
                                        uint64_t journal_bytes)
{
    const struct store_options o = {.dir = dir,
                                    .map_bytes = 64 * 1024 * 1024,
                                    .reserve_bytes = 64 * 1024,
                                    .journal_bytes = journal_bytes,
                                    .groups_max = STORE_DIR_GROUPS};
    struct store *s;
    bool more;

    shell(f, "rm -rf data old away");
    assert_int_equal(store_open(&o, &f->s, f->text, sizeof f->text), 0);
    s = f->s;
    shell(f, "cp -a data old");
    append(f, 100);
    assert_int_equal(s->ops->log_flush(s, &more), 0);
    assert_int_equal(s->ops->note_save(s, "note", kv_bytes_str("new")), 0);
    return s;
}

static void changes_to_the_files_of_an_open_store_are_detected(void **state)
{
    static const struct {
        const char *command;
        int rc;
        const char *text;
    } rows[] = {
        {"rm -r data", KV_ELOST, "/data/state/data.mdb was removed"},
        {"mv data away && rm -r away", KV_ELOST, "state/data.mdb was removed"},
        {"mv data away && mv old data", KV_ELOST, "/data/ was replaced"},
        {"mv data away && mkdir data", KV_ELOST, "/data/ was replaced"},
        {"cp -a old/. data", KV_ELOST, "was truncated or overwritten"},
        {"mv data/log away", KV_ELOST, "log/data.mdb was removed"},
        {"mv data/state away && mv old/state data", KV_ELOST, "data.mdb was replaced"},
        {"rm -r data/snap", KV_ELOST, "snap was removed"},
#define FILE_ROWS(file, name)                                                      \
    {"rm data/" file, KV_ELOST, name " was removed"},                              \
        {"mv data/" file " away", KV_ELOST, name " was removed"},                  \
        {"mv old/" file " data/" file, KV_ELOST, name " was replaced"},            \
        {"cp old/" file " data/" file, KV_ELOST, name " was truncated or overwr"}, \
        {"truncate -s 0 data/" file, KV_ELOST, name " was truncated or overwr"}
        FILE_ROWS("log/*.journal", ".journal"),
        FILE_ROWS("log/data.mdb", "log/data.mdb"),
        FILE_ROWS("state/data.mdb", "state/data.mdb"),
#undef FILE_ROWS
        {"mv data away", KV_ENOTFOUND, ""},
        {"mv data away && ln -s away data", 0, ""},
        {"cp -al data away && chmod -R g+r data && touch data/*/*", 0, ""},
        {"rm data/LOCK data/PLACE data/ballast data/*/lock.mdb", 0, ""},
    };
    struct fixture *f = *state;
    char dir[PATH_BYTES];

    snprintf(dir, sizeof dir, "%s/data", f->dir);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct store *s = open_beside_a_copy(f, dir, 256 * 1024);
        int rc;

        assert_int_equal(store_check_files(s, dir, f->text, sizeof f->text), 0);
        shell(f, rows[i].command);
        rc = store_check_files(s, dir, f->text, sizeof f->text);
        if (rc != rows[i].rc || strstr(f->text, rows[i].text) == NULL) {
            fail_msg("%s: %d, %s", rows[i].command, rc, f->text);
        }
        close_it(f);
    }
    shell(f, "rm -rf data old away");
}

static void later_commits_do_not_hide_an_overwritten_file(void **state)
{
    struct fixture *f = *state;
    char dir[PATH_BYTES];
    struct store *s;

    snprintf(dir, sizeof dir, "%s/data", f->dir);
    s = open_beside_a_copy(f, dir, 256 * 1024);
    for (int i = 0; i < 100; i++) { /* Several passes over the journal. */
        append(f, 10000);
        assert_int_equal(store_check_files(s, dir, f->text, sizeof f->text), 0);
    }
    shell(f, "cp old/log/*.journal data/log");
    append(f, 100);
    assert_int_equal(store_check_files(s, dir, f->text, sizeof f->text), KV_ELOST);
    close_it(f);

    s = open_beside_a_copy(f, dir, STORE_JOURNAL_NONE);
    assert_int_equal(store_check_files(s, dir, f->text, sizeof f->text), 0);
    shell(f, "cp old/state/data.mdb data/state");
    assert_int_equal(s->ops->note_save(s, "note", kv_bytes_str("newer")), KV_ELOST);
    assert_int_equal(store_check_files(s, dir, f->text, sizeof f->text), KV_ELOST);
    close_it(f);
    shell(f, "rm -rf data old");
}

int main(int argc, char **argv)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        CASE(a_dir_that_cannot_be_listed_is_left_alone),
        CASE(a_file_called_new_deletes_nothing),
        CASE(a_file_called_new_hides_no_loss),
        CASE(interrupted_initialization_is_repeated),
#ifdef KV_FAILPOINTS
        CASE(a_first_start_may_crash_anywhere),
#endif
        CASE(foreign_files_are_reported_and_kept),
        CASE(a_dangling_link_is_reported),
        CASE(files_of_another_owner_are_named),
        CASE(a_network_disk_needs_the_option),
        CASE(each_file_system_has_its_warning),
        CASE(a_lock_of_another_host_is_respected),
        CASE(btrfs_gets_nocow_and_a_warning_in_any_case),
        CASE(no_file_is_mapped_for_writing_unless_a_warning_says_so),
        CASE(changes_to_the_files_of_an_open_store_are_detected),
        CASE(later_commits_do_not_hide_an_overwritten_file),
        CASE(another_lmdb_version_is_reported),
        CASE(a_long_log_has_as_many_files_as_a_short_one),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/datadir", tests, NULL, NULL);
}
