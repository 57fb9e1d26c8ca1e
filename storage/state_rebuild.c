/* storage/state_rebuild.c - exchanges a damaged state for a new one, and records it. */
#include "storage/state_rebuild.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/base/duration.h"
#include "common/base/err.h"
#include "storage/failpoint.h"
#include "storage/file.h"
#include "storage/listing.h"
#include "storage/lmdb_store.h"
#include "storage/suspicion_internal.h"

enum {
    REPORT_BYTES_MAX = 4096, /* Beyond that, the oldest lines are dropped. */
    REPORT_LINE_BYTES = 128,
    NAME_BYTES = 64,
    TIME_BYTES = 24,
};

/* A lost group is stored as a dropped one at its log's base, which older releases also
 * repair with a snapshot. Two hashes that a dropped group does not use mark it. */
#define LOST_CHANGES_HASH UINT64_MAX /* Its position and configuration are unknown. */
#define LOST_STATE_HASH   UINT64_MAX /* It is still wanted; state_drop() clears this. */

static const char state_file[] = "state/data.mdb";
static const char report_file[] = "REPAIRED";
static const char report_next_file[] = "REPAIRED.tmp";
static const char damaged_prefix[] = "damaged-";

/* ---- damaged files ---- */

/* Counts the damaged files, after trying to delete them if `deletes` is true. */
static uint32_t damaged_files_visit(int dir_fd, bool deletes)
{
    DIR *dir = listing_open(dir_fd, "state");
    const struct dirent *entry;
    uint32_t count = 0;

    if (dir == NULL) {
        return 0;
    }
    while ((entry = readdir(dir)) != NULL) {
        const char *suffix = strrchr(entry->d_name, '.');

        if (strncmp(entry->d_name, damaged_prefix, sizeof damaged_prefix - 1) != 0 ||
            suffix == NULL || strcmp(suffix, ".mdb") != 0) {
            continue;
        }
        if (deletes && unlinkat(dirfd(dir), entry->d_name, 0) == 0) {
            continue;
        }
        count++;
    }
    (void)closedir(dir);
    return count;
}

/* Gets the name that state/data.mdb has after it is set aside. It is the same in each
 * attempt, so an interrupted one leaves no second link and no second line. */
static int damaged_name_get(int dir, char out[NAME_BYTES])
{
    struct stat st;

    if (fstatat(dir, state_file, &st, 0) != 0) {
        return KV_EIO;
    }
    (void)snprintf(out, NAME_BYTES, "state/%s%ju.mdb", damaged_prefix,
                   (uintmax_t)st.st_ino);
    return 0;
}

/* ---- REPAIRED: lines of "UTC_TIME text NAME" ---- */

#define REPORT_TIME_FORMAT "%Y-%m-%dT%H:%M:%SZ"

static void report_time_format(uint64_t wall_ms, char out[TIME_BYTES])
{
    time_t seconds = (time_t)(wall_ms / MS_PER_S);
    struct tm tm;

    if (gmtime_r(&seconds, &tm) == NULL ||
        strftime(out, TIME_BYTES, REPORT_TIME_FORMAT, &tm) == 0) {
        out[0] = '\0';
    }
}

/* Returns 0 for a line that does not begin with a time after 1970. */
static uint64_t report_time_parse_ms(const char *line)
{
    struct tm tm = {0};
    time_t seconds;

    if (strptime(line, REPORT_TIME_FORMAT, &tm) == NULL) {
        return 0;
    }
    seconds = timegm(&tm);
    return seconds > 0 ? (uint64_t)seconds * MS_PER_S : 0;
}

/* An unreadable report counts as an empty one: it never blocks a start. */
static void report_read(int dir, char out[REPORT_BYTES_MAX + 1])
{
    int fd = openat(dir, report_file, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    ssize_t len = 0;

    if (fd >= 0) {
        len = file_read(fd, out, REPORT_BYTES_MAX, 0);
        (void)close(fd);
    }
    out[KV_MAX(len, 0)] = '\0';
}

/* Removes the last line if an interrupted attempt to set `name` aside has left it. */
static void report_forget(char *text, const char *name)
{
    size_t len = strlen(text);
    size_t last = len > 0 ? len - 1 : 0;

    while (last > 0 && text[last - 1] != '\n') {
        last--;
    }
    if (strstr(text + last, name) != NULL) {
        text[last] = '\0';
    }
}

static uint32_t report_parse(const char *text, uint64_t at_ms[STORE_REPAIRS_KEPT])
{
    uint32_t count = 0;

    for (const char *end; (end = strchr(text, '\n')) != NULL; text = end + 1) {
        memmove(at_ms + 1, at_ms, (STORE_REPAIRS_KEPT - 1) * sizeof *at_ms);
        at_ms[0] = report_time_parse_ms(text);
        count++;
    }
    return count;
}

static int report_add(struct lmdb_store *ls, const char *name, uint64_t wall_ms)
{
    char text[REPORT_BYTES_MAX + REPORT_LINE_BYTES + 1];
    uint64_t at_ms[STORE_REPAIRS_KEPT] = {0};
    const char *first = text;
    char when[TIME_BYTES];
    int rc;

    report_time_format(wall_ms, when);
    report_read(ls->dir_fd, text);
    report_forget(text, name);
    (void)snprintf(text + strlen(text), REPORT_LINE_BYTES,
                   "%s the state was damaged, and set aside as %s\n", when, name);
    while (strlen(first) > REPORT_BYTES_MAX) {
        first = strchr(first, '\n') + 1;
    }
    rc = urgent_file_write(ls, report_next_file, kv_bytes_str(first));
    if (rc != 0) {
        return rc;
    }
    if (renameat(ls->dir_fd, report_next_file, ls->dir_fd, report_file) != 0) {
        file_discard(ls->dir_fd, report_next_file);
        return file_error(errno);
    }
    if (fsync(ls->dir_fd) != 0) {
        return file_error(errno);
    }
    ls->rebuild.repairs = report_parse(first, at_ms);
    return 0;
}

/* ---- opening ---- */

static void provisional_delete(int dir)
{
    if (faccessat(dir, STATE_PROVISIONAL_DIR, F_OK, 0) != 0) {
        return;
    }
    file_discard(dir, STATE_PROVISIONAL_DIR "/data.mdb");
    file_discard(dir, STATE_PROVISIONAL_DIR "/data.mdb-lock");
    file_discard(dir, STATE_PROVISIONAL_DIR "/lock.mdb");
    (void)unlinkat(dir, STATE_PROVISIONAL_DIR, AT_REMOVEDIR);
}

void state_rebuild_open(struct lmdb_store *ls, bool is_damaged)
{
    struct state_rebuild *r = &ls->rebuild;
    char text[REPORT_BYTES_MAX + 1];
    char name[NAME_BYTES];

    provisional_delete(ls->dir_fd);
    if (faccessat(ls->dir_fd, report_next_file, F_OK, 0) == 0) {
        file_discard(ls->dir_fd, report_next_file);
    }
    report_read(ls->dir_fd, text);
    r->damaged_files = damaged_files_visit(ls->dir_fd, false);
    /* A missing file is no damage: its volume may not be mounted. */
    if (is_damaged && damaged_name_get(ls->dir_fd, name) == 0) {
        r->is_provisional = true;
        report_forget(text, name);
    }
    r->repairs = report_parse(text, r->repaired_at_ms);
}

/* ---- lost groups ---- */

static int group_mark_lost(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                           const struct raft_base *base)
{
    const struct state_meta lost = {.applied = *base,
                                    .changes_hash = LOST_CHANGES_HASH,
                                    .state_hash = LOST_STATE_HASH,
                                    .rows_count = STATE_ROWS_DROPPED};
    uint32_t generation;
    int rc = lmdb_state_generation_new(ls, txn, group, &generation);

    if (rc != 0) {
        return rc;
    }
    return lmdb_state_meta_put(ls, txn, group, &lost, generation);
}

/* A group with a damaged head or meta reports that itself when it loads. */
static bool is_behind_log(struct lmdb_store *ls, group_id group,
                          struct raft_base *out_base)
{
    struct store *s = &ls->base;
    struct state_meta meta;
    struct log_state log;
    uint32_t generation;
    int rc;

    if (s->ops->log_load(s, group, &log) != 0 || log.base.pos.index == 0) {
        return false;
    }
    if (lmdb_read_begin(&ls->state, &ls->state_reader) != 0) {
        return false;
    }
    rc = lmdb_state_meta(ls, ls->state_reader.txn, group, &meta, &generation);
    lmdb_read_end(&ls->state_reader);
    *out_base = log.base;
    return rc == 0 && !meta.mark && meta.applied.pos.index < log.base.pos.index;
}

int state_rebuild_mark_lost(struct lmdb_store *ls)
{
    struct lmdb_demand d = {.pages = 32 + ls->groups_max / 8, .urgent = true};
    MDB_txn *txn = NULL;
    int rc = 0;

    for (group_id group = 0; rc == 0 && group < ls->groups_max; group++) {
        struct raft_base base;

        if (!is_behind_log(ls, group, &base)) {
            continue;
        }
        if (txn == NULL) {
            rc = lmdb_write_begin(&ls->state, &d, &txn);
            if (rc != 0) {
                return rc;
            }
        }
        rc = group_mark_lost(ls, txn, group, &base);
    }
    if (txn == NULL) {
        return 0;
    }
    return lmdb_write_end(&ls->state, txn, rc);
}

void state_rebuild_meta_report(struct state_meta *io)
{
    bool is_wanted = io->state_hash == LOST_STATE_HASH;

    if (io->rows_count == STATE_ROWS_DROPPED && io->changes_hash == LOST_CHANGES_HASH) {
        *io = (struct state_meta){.rows_count = is_wanted ? 0 : STATE_ROWS_DROPPED};
    }
}

/* ---- verbs ---- */

void state_rebuild_get(struct store *s, struct store_rebuild *out)
{
    struct state_rebuild *r = &lmdb_store_of(s)->rebuild;

    *out = (struct store_rebuild){.is_provisional = r->is_provisional,
                                  .notes_are_lost = r->notes_are_lost,
                                  .damaged_files = r->damaged_files,
                                  .repairs = r->repairs};
    memcpy(out->repaired_at_ms, r->repaired_at_ms, sizeof out->repaired_at_ms);
}

void state_rebuild_poll(struct lmdb_store *ls)
{
    struct state_rebuild *r = &ls->rebuild;

    if (r->repairs > 0 && faccessat(ls->dir_fd, report_file, F_OK, 0) != 0 &&
        errno == ENOENT) {
        r->repairs = 0;
    }
    if (r->damaged_files > 0) {
        r->damaged_files = damaged_files_visit(ls->dir_fd, false);
    }
}

/* The open environment continues under the name state/data.mdb. Its lock file moves
 * too, as it is in use where it cannot be kept in memory. */
static int provisional_rename(struct lmdb_store *ls)
{
    struct lmdb_env *e = &ls->state;
    int dir = ls->dir_fd;
    int rc;

    pthread_mutex_lock(&ls->replace_lock);
    rc = renameat(dir, STATE_PROVISIONAL_DIR "/lock.mdb", dir, "state/lock.mdb");
    if (rc == 0) {
        rc = renameat(dir, STATE_PROVISIONAL_DIR "/data.mdb", dir, state_file);
    }
    if (rc == 0) {
        *strrchr(e->path, '/') = '\0';
        e->options.name = "state";
        ls->rebuild.is_provisional = false;
    }
    pthread_mutex_unlock(&ls->replace_lock);
    (void)KV_FAILPOINT(rebuild_renamed);
    if (rc != 0) {
        return KV_EIO;
    }
    if (file_sync_dir(dir, STATE_PROVISIONAL_DIR) != 0) {
        return KV_EIO;
    }
    if (file_sync_dir(dir, "state") != 0) {
        return KV_EIO;
    }
    return 0;
}

/* After a crash before this, the next start checks the new file and clears it. */
static void state_suspicion_clear(const struct lmdb_store *ls)
{
    char dir[LMDB_PATH_BYTES];

    memcpy(dir, ls->state.path, sizeof dir);
    *strrchr(dir, '/') = '\0';
    suspicion_clear(dir, SUSPICION_STATE);
}

/* The damaged file gets its second name first, so state/data.mdb always exists. */
int state_rebuild_set_aside(struct store *s, uint64_t wall_ms)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    int dir = ls->dir_fd;
    char name[NAME_BYTES];
    int rc;

    KV_ASSERT(ls->rebuild.is_provisional);
    rc = damaged_name_get(dir, name);
    if (rc == 0) {
        rc = note_place_keep(ls, STATE_PROVISIONAL_DIR "/data.mdb");
    }
    if (rc == 0) {
        rc = report_add(ls, name, wall_ms);
    }
    if (rc != 0) {
        return rc;
    }
    (void)KV_FAILPOINT(rebuild_reported);
    if (linkat(dir, state_file, dir, name, 0) != 0 && errno != EEXIST) {
        return file_error(errno);
    }
    if (file_sync_dir(dir, "state") != 0) {
        return KV_EIO;
    }
    (void)KV_FAILPOINT(rebuild_linked);
    rc = provisional_rename(ls);
    if (rc != 0) {
        return rc;
    }
    suspicion_watch_add(&ls->state);
    state_suspicion_clear(ls);
    ls->rebuild.damaged_files = damaged_files_visit(dir, false);
    provisional_delete(dir);
    notes_copy_complete(ls);
    (void)KV_FAILPOINT(rebuild_set_aside);
    return 0;
}

int state_rebuild_finish(struct store *s)
{
    struct lmdb_store *ls = lmdb_store_of(s);

    KV_ASSERT(!ls->rebuild.is_provisional);
    (void)KV_FAILPOINT(rebuild_finish);
    ls->rebuild.damaged_files = damaged_files_visit(ls->dir_fd, true);
    return 0;
}
