/* tests/lib/store_dir.c - temporary folders, and what is watched while a store is open
 * there. */
#include "tests/lib/store_dir.h"

#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <glob.h>
#include <pthread.h>
#include <regex.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/err.h"
#include "storage/lmdb_store.h"
#include "tests/lib/fault_io.h"

/* ---- locks ----
 *
 * In a program with this file each mutex knows who holds it: taking it twice, giving
 * back what one does not hold, or destroying it while somebody does ends the test. Not
 * in release builds, which are measured; ThreadSanitizer looks at them itself. */

#if defined(KV_DEBUG_CHECKS) && !defined(__SANITIZE_THREAD__)
struct locks {
    int (*init)(pthread_mutex_t *, const pthread_mutexattr_t *);
    int (*lock)(pthread_mutex_t *);
    int (*unlock)(pthread_mutex_t *);
    int (*destroy)(pthread_mutex_t *);
};

static void real_find(const char *name, void *out)
{
    void *found = dlsym(RTLD_NEXT, name);

    KV_ASSERT(found != NULL);
    memcpy(out, &found, sizeof found);
}

/* libc's own. The first call comes before there are threads. */
static const struct locks *real(void)
{
    static struct locks found;

    if (found.destroy == NULL) {
        real_find("pthread_mutex_init", &found.init);
        real_find("pthread_mutex_lock", &found.lock);
        real_find("pthread_mutex_unlock", &found.unlock);
        real_find("pthread_mutex_destroy", &found.destroy);
    }
    return &found;
}

int pthread_mutex_init(pthread_mutex_t *m, const pthread_mutexattr_t *wanted)
{
    pthread_mutexattr_t attr;
    int rc;

    if (wanted != NULL) {
        return real()->init(m, wanted);
    }
    KV_ASSERT(pthread_mutexattr_init(&attr) == 0);
    KV_ASSERT(pthread_mutexattr_settype(&attr, PTHREAD_MUTEX_ERRORCHECK) == 0);
    rc = real()->init(m, &attr);
    (void)pthread_mutexattr_destroy(&attr);
    return rc;
}

int pthread_mutex_lock(pthread_mutex_t *m)
{
    int rc = real()->lock(m);
    bool is_ours_already = rc == EDEADLK;

    KV_ASSERT(!is_ours_already);
    return rc;
}

int pthread_mutex_unlock(pthread_mutex_t *m)
{
    bool was_ours = real()->unlock(m) == 0;

    KV_ASSERT(was_ours);
    return 0;
}

int pthread_mutex_destroy(pthread_mutex_t *m)
{
    bool was_free = real()->destroy(m) == 0;

    KV_ASSERT(was_free);
    return 0;
}
#endif

/* ---- folders ---- */

void store_dir_make(char path[STORE_DIR_BYTES])
{
    const char *base = getenv("TMPDIR");

    snprintf(path, STORE_DIR_BYTES, "%s/kvd-test-XXXXXX",
             base != NULL && base[0] != 0 ? base : "/tmp");
    if (mkdtemp(path) == NULL) {
        perror(path);
        exit(1);
    }
}

void store_dir_make_fast(char path[STORE_DIR_BYTES])
{
    snprintf(path, STORE_DIR_BYTES, "/dev/shm/kvd-test-XXXXXX");
    if (getenv("TMPDIR") != NULL || mkdtemp(path) == NULL) {
        store_dir_make(path);
    }
}

/* Copies a file; holes stay holes, and so do zeros. */
static void file_copy(const char *from, const char *to)
{
    static uint8_t buffer[65536];
    int in = open(from, O_RDONLY);
    int out = open(to, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    struct stat st;
    bool done = in >= 0 && out >= 0 && fstat(in, &st) == 0;
    off_t at = 0;

    while (done && (at = lseek(in, at, SEEK_DATA)) >= 0) {
        ssize_t len = pread(in, buffer, sizeof buffer, at);

        done = len > 0 &&
               ((buffer[0] == 0 && memcmp(buffer, buffer + 1, (size_t)len - 1) == 0) ||
                pwrite(out, buffer, (size_t)len, at) == len);
        at += len;
    }
    done = done && ftruncate(out, st.st_size) == 0;
    if (!done || close(in) != 0 || close(out) != 0) {
        perror(to);
        exit(1);
    }
}

void store_dir_copy(const char *from, const char *to)
{
    DIR *dir = opendir(from);
    struct dirent *entry;

    if (dir == NULL) {
        perror(from);
        exit(1);
    }
    (void)mkdir(to, 0700);
    while ((entry = readdir(dir)) != NULL) {
        char a[2 * STORE_DIR_BYTES];
        char b[2 * STORE_DIR_BYTES];
        struct stat st;

        if (entry->d_name[0] == '.' || strstr(entry->d_name, "lock.mdb") != NULL) {
            continue;
        }
        snprintf(a, sizeof a, "%.250s/%.250s", from, entry->d_name);
        snprintf(b, sizeof b, "%.250s/%.250s", to, entry->d_name);
        if (stat(a, &st) == 0 && S_ISDIR(st.st_mode)) {
            store_dir_copy(a, b);
        } else {
            file_copy(a, b);
        }
    }
    (void)closedir(dir);
}

/* ---- what may lie there ---- */

/* Extended regular expressions over whole names; tests/e2e/lib.sh reads them, too. */
static const char *const may_hold[] = {
    "LOCK",
    "PLACE",
    "REPAIRED",
    "STOPPED",
    "SUSPECT[.](log|state)",
    "audit/(admin-)?[0-9]+[.]jsonl",
    "ballast",
    "discarded/node[0-9]+-group[0-9]+-[0-9a-f]{16}(-then|-else)?[.]jsonl",
    "history/[0-9a-f]{15}[.]changes",
    "kvd[.]level",
    "log/[0-9a-f]{16}[.]journal",
    "log/notes",
    "(log|state|state/provisional)/(data|lock)[.]mdb",
    "state/damaged-[0-9]+[.]mdb",
    "snap/[0-9]+-[0-9a-f]{16}[.](snap|recv)",
};

/* Compiled once: some tests close thousands of stores. */
static bool is_allowed(const char *name)
{
    static regex_t re;
    static bool is_compiled;
    char all[1024] = "^(";
    size_t len = 2;

    for (size_t i = 0; i < KV_ARRAY_COUNT(may_hold) && !is_compiled; i++) {
        len += (size_t)snprintf(all + len, sizeof all - len, "%s%s", may_hold[i],
                                i + 1 < KV_ARRAY_COUNT(may_hold) ? "|" : ")$");
        KV_ASSERT(len < sizeof all);
    }
    if (!is_compiled) {
        KV_ASSERT(regcomp(&re, all, REG_EXTENDED | REG_NOSUB) == 0);
        is_compiled = true;
    }
    return regexec(&re, name, 0, NULL, 0) == 0;
}

/* The store wanted to delete it, and a fault refused that. */
static bool is_undeleted(DIR *d, const char *name)
{
    struct stat st;

    return fstatat(dirfd(d), name, &st, 0) == 0 &&
           (st.st_mode & 07777) == FAULT_IO_UNDELETED;
}

const char *store_dir_stray(const char *path)
{
    static const char *const directories[] = {"", "log/", "state/", "snap/", "audit/"};
    static char name[STORE_DIR_BYTES + 16];
    uint32_t journals = 0;
    bool found = false;

    for (size_t i = 0; i < KV_ARRAY_COUNT(directories) && !found; i++) {
        char dir[2 * STORE_DIR_BYTES];
        struct dirent *entry;
        DIR *d;

        snprintf(dir, sizeof dir, "%.250s/%s", path, directories[i]);
        d = opendir(dir);
        while (d != NULL && !found && (entry = readdir(d)) != NULL) {
            snprintf(name, sizeof name, "%s%s", directories[i], entry->d_name);
            journals += strstr(name, ".journal") != NULL;
            found = (entry->d_type != DT_DIR && !is_allowed(name) &&
                     !is_undeleted(d, entry->d_name)) ||
                    journals > 1;
        }
        if (d != NULL) {
            (void)closedir(d);
        }
    }
    return found ? name : NULL;
}

static int remove_one(const char *path, const struct stat *st, int type,
                      struct FTW *ftw)
{
    (void)st;
    (void)type;
    (void)ftw;
    (void)remove(path);
    return 0;
}

void store_dir_remove(const char *path)
{
    (void)nftw(path, remove_one, 16, FTW_DEPTH | FTW_PHYS);
}

/* Stores that are open, with the real table of verbs and with ours, in which closing
 * looks at the folder afterwards. */
static struct watched {
    struct store *store;
    const struct store_ops *real;
    struct store_ops ops;
    char path[STORE_DIR_BYTES];
} watched[8];

static struct watched *watched_of(const struct store *s)
{
    struct watched *w = watched;

    while (w->store != s) {
        w++;
        KV_ASSERT(w < watched + KV_ARRAY_COUNT(watched));
    }
    return w;
}

static struct watched *watched_end(struct store *s)
{
    struct watched *w = watched_of(s);

    w->store = NULL;
    s->ops = w->real;
    return w;
}

void store_dir_forget(struct store *s)
{
    (void)watched_end(s);
}

/* "7-….snap": does the store know that it has this file? */
static bool is_known(const struct lmdb_store *ls, const char *name)
{
    group_id group = (group_id)strtoul(name, NULL, 10);
    const struct snapshot_slot *slot = group < ls->groups_max ? ls->files[group] : NULL;
    uint64_t id = strtoull(strchr(name, '-') + 1, NULL, 16);

    return slot != NULL && (strstr(name, ".snap") != NULL ? slot->made.id == id
                                                          : slot->received.id == id);
}

/* A snapshot that no table names would lie there until the next start. */
static void snapshots_compare(const struct lmdb_store *ls, const char *path)
{
    char pattern[STORE_DIR_BYTES + 16];
    glob_t found = {0};

    snprintf(pattern, sizeof pattern, "%s/snap/*-*", path);
    if (glob(pattern, 0, NULL, &found) == 0) {
        for (size_t i = 0; i < found.gl_pathc; i++) {
            const char *name = strrchr(found.gl_pathv[i], '/') + 1;
            struct stat st;

            if (strstr(name, ".tmp") == NULL && !is_known(ls, name) &&
                stat(found.gl_pathv[i], &st) == 0 &&
                (st.st_mode & 07777) != FAULT_IO_UNDELETED) {
                fflush(stdout);
                fprintf(stderr, "the store does not know its file snap/%s\n", name);
                abort();
            }
        }
    }
    globfree(&found);
}

/* What is held back for urgent writes is really there, and nothing else is. */
static void ballast_compare(struct ballast *b)
{
    struct stat st;

    pthread_mutex_lock(&b->lock);
    KV_ASSERT(fstat(b->fd, &st) == 0);
    KV_ASSERT(b->held_bytes ==
              KV_MIN((uint64_t)st.st_size, (uint64_t)st.st_blocks * 512));
    pthread_mutex_unlock(&b->lock);
}

static void close_and_look(struct store *s)
{
    const struct watched *w = watched_end(s);
    const char *stray;

    log_index_check(&lmdb_store_of(s)->log.index);
    ballast_compare(&lmdb_store_of(s)->ballast);
    snapshots_compare(lmdb_store_of(s), w->path);
    s->ops->close(s);
    stray = store_dir_stray(w->path);
    if (stray != NULL) {
        fflush(stdout);
        fprintf(stderr, "%s was left in the folder of a store\n", stray);
        abort();
    }
}

/* How many rows the groups say that they have; UINT64_MAX: one of them cannot say it,
 * or rows of another generation are in use. */
static uint64_t rows_expected(struct lmdb_store *ls, MDB_txn *txn)
{
    uint64_t rows = 0;

    for (group_id g = 0; g < ls->groups_max; g++) {
        uint32_t reads = atomic_load(&ls->generations[g]);
        struct state_meta meta;
        uint32_t generation;

        if (lmdb_state_meta(ls, txn, g, &meta, &generation) != 0 ||
            (reads != 0 && reads != generation) ||
            lmdb_snapshot_installing(ls, g) != 0) {
            return UINT64_MAX;
        }
        rows += meta.rows_count == STATE_ROWS_DROPPED ? 0 : meta.rows_count;
    }
    return rows;
}

static int write_and_look(struct store *s, const struct log_write *writes, size_t count)
{
    ballast_compare(&lmdb_store_of(s)->ballast);
    return watched_of(s)->real->log_write(s, writes, count);
}

/* Entries that lie in rows are part of a log: what is compacted has gone. moves: as of
 * before the sweep; if another thread has compacted since, there is more to sweep. */
static void log_rows_compare(struct lmdb_store *ls, uint64_t moves)
{
    struct lmdb_env *e = &ls->log.rows.env;
    MDB_cursor *cursor;
    MDB_val key, value;
    MDB_txn *txn;
    MDB_dbi dbi;

    if (mdb_txn_begin(e->env, NULL, MDB_RDONLY, &txn) != 0) {
        return;
    }
    KV_ASSERT(mdb_dbi_open(txn, "entries", 0, &dbi) == 0);
    KV_ASSERT(mdb_cursor_open(txn, dbi, &cursor) == 0);
    while (mdb_cursor_get(cursor, &key, &value, MDB_NEXT) == 0 && key.mv_size == 12) {
        struct log_state head;

        (void)log_index_head(&ls->log.index, kv_get_u32be(key.mv_data), &head);
        KV_ASSERT(kv_get_u64be((const uint8_t *)key.mv_data + 4) >
                      head.base.pos.index ||
                  moves != log_index_moves(&ls->log.index));
    }
    mdb_cursor_close(cursor);
    mdb_txn_abort(txn);
}

/* When nothing is left to sweep, the groups' rows are on disk, and the mark. */
static int sweep_and_count(struct store *s, bool *out_more)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    uint64_t rows;
    MDB_txn *txn;
    MDB_stat st;
    int rc = watched_of(s)->real->sweep(s, out_more);

    if (rc == 0 && !*out_more &&
        mdb_txn_begin(ls->state.env, NULL, MDB_RDONLY, &txn) == 0) {
        rows = rows_expected(ls, txn);
        KV_ASSERT(mdb_stat(txn, ls->state.dbis[STATE_ROWS], &st) == 0);
        KV_ASSERT(rows == UINT64_MAX || st.ms_entries == rows + 1);
        mdb_txn_abort(txn);
    }
    return rc;
}

/* The same for the entries, unless the sweep gave up on a full disk. */
static int log_sweep_and_count(struct store *s, bool *out_more)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    uint64_t moves = log_index_moves(&ls->log.index);
    int rc = watched_of(s)->real->log_sweep(s, out_more);

    if (rc == 0 && !*out_more && !atomic_load(&ls->log.rows.env.shared.is_full)) {
        log_rows_compare(ls, moves);
    }
    return rc;
}

int store_sweep_step(struct store *s, bool *out_more)
{
    int rc = s->ops->log_sweep(s, out_more);

    return rc != 0 || *out_more ? rc : s->ops->sweep(s, out_more);
}

int store_dir_open_as(const struct store_options *o, struct store **out, char *text,
                      size_t text_bytes)
{
    int rc = store_open(o, out, text, text_bytes);
    struct store *s = *out;
    size_t i = 0;

    if (rc != 0) {
        return rc;
    }
    while (watched[i].store != NULL) {
        i++;
        KV_ASSERT(i < KV_ARRAY_COUNT(watched));
    }
    watched[i].store = s;
    watched[i].real = s->ops;
    watched[i].ops = *s->ops;
    watched[i].ops.close = close_and_look;
    watched[i].ops.sweep = sweep_and_count;
    watched[i].ops.log_sweep = log_sweep_and_count;
    watched[i].ops.log_write = write_and_look;
    snprintf(watched[i].path, sizeof watched[i].path, "%s", o->dir);
    s->ops = &watched[i].ops;
    return 0;
}

int store_dir_open(const char *path, struct store **out)
{
    return store_dir_open_quota(path, 0, out);
}

const char *store_dir_journal(const char *path)
{
    static char name[64];
    char pattern[STORE_DIR_BYTES + 16];
    glob_t found = {0};

    snprintf(pattern, sizeof pattern, "%s/log/*.journal", path);
    KV_ASSERT(glob(pattern, 0, NULL, &found) == 0 && found.gl_pathc == 1);
    snprintf(name, sizeof name, "%s", found.gl_pathv[0] + strlen(path) + 1);
    globfree(&found);
    return name;
}

/* Another size would copy all of the log at open. */
static uint64_t journal_wanted(const char *path)
{
    char log[STORE_DIR_BYTES + 16];

    snprintf(log, sizeof log, "%s/log/data.mdb", path);
    return access(log, F_OK) == 0 ? 0 : STORE_DIR_JOURNAL_BYTES;
}

static int small_open(const char *path, uint64_t quota_bytes, uint64_t journal_bytes,
                      struct store **out)
{
    struct store_options o = {
        .dir = path,
        .map_bytes = 64 * 1024 * 1024,
        .quota_bytes = quota_bytes,
        .reserve_bytes = 64 * 1024,
        .journal_bytes = journal_bytes,
        .step_bytes = 16 * 1024,
        .groups_max = STORE_DIR_GROUPS,
        .incarnation_seed = 12345,
    };
    char text[400];
    int rc = store_dir_open_as(&o, out, text, sizeof text);

    if (rc != 0 && getenv("KV_TEST_VERBOSE") != NULL) {
        fprintf(stderr, "store_open: %s\n", text);
    }
    return rc;
}

int store_dir_open_quota(const char *path, uint64_t quota_bytes, struct store **out)
{
    return small_open(path, quota_bytes, journal_wanted(path), out);
}

int store_dir_open_journal(const char *path, uint64_t journal_bytes, struct store **out)
{
    return small_open(path, 0, journal_bytes, out);
}

size_t store_dir_journals_remove(const char *path)
{
    char pattern[STORE_DIR_BYTES + 16];
    glob_t found = {0};
    size_t count;

    snprintf(pattern, sizeof pattern, "%s/log/*.journal", path);
    count = glob(pattern, 0, NULL, &found) == 0 ? found.gl_pathc : 0;
    for (size_t i = 0; i < count; i++) {
        KV_ASSERT(unlinkat(AT_FDCWD, found.gl_pathv[i], 0) == 0);
    }
    globfree(&found);
    return count;
}

int store_dir_flush(struct store *s)
{
    bool more = true;
    int rc = 0;

    while (rc == 0 && more) {
        rc = s->ops->log_flush(s, &more);
    }
    return rc;
}

int store_dir_snapshot(struct store *s, group_id group, struct raft_snapshot *out)
{
    int rc;

    do {
        rc = s->ops->snapshot_make(s, group, out);
    } while (rc == KV_EAGAIN);
    return rc;
}

int store_dir_install(struct store *s, group_id group, const struct raft_snapshot *snap)
{
    int rc;

    do {
        rc = s->ops->install(s, group, snap);
    } while (rc == KV_EAGAIN);
    return rc;
}
