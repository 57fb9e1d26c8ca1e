/* storage/datadir_check.c - detects data files that were removed, replaced or
 * overwritten while the store is open.
 *
 * Writes to an open descriptor succeed after the file has lost its name, but the next
 * start does not find them. Each name is therefore compared with the open descriptor.
 * A copy over an existing file (cp) keeps the inode; it is recognized by the file's
 * size, or because a commit of this process is missing from it.
 *
 * Not checked: LOCK, PLACE, ballast and lock.mdb, which hold no data, and the files in
 * snap/ and audit/, which are opened by name for each use.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>

#include "common/base/err.h"
#include "storage/lmdb_store.h"

static const char removed[] = "removed or renamed";
static const char replaced[] = "replaced";
static const char overwritten[] = "truncated or overwritten";

/* Returns `removed`, `replaced`, or NULL if `name` leads to the file that `fd` has
 * open. Errors that say nothing about the file, such as ENOMEM, count as unchanged. */
static const char *name_check(int dir_fd, const char *name, int fd)
{
    struct stat named, opened;

    if (fstatat(dir_fd, name, &named, 0) != 0) {
        return errno == ENOENT || errno == ENOTDIR || errno == ESTALE ? removed : NULL;
    }
    if (fstat(fd, &opened) != 0) {
        return NULL;
    }
    return named.st_dev != opened.st_dev || named.st_ino != opened.st_ino ? replaced
                                                                          : NULL;
}

static bool is_shorter(int fd, uint64_t bytes)
{
    struct stat st;

    return fstat(fd, &st) == 0 && (uint64_t)st.st_size < bytes;
}

/* Sets `name` to the name that the environment's file should have. */
static const char *lmdb_check(struct lmdb_store *ls, struct lmdb_env *e, char *name,
                              size_t name_bytes)
{
    const char *change;

    pthread_mutex_lock(&ls->replace_lock);
    (void)snprintf(name, name_bytes, "%s/data.mdb", e->options.name);
    change = name_check(ls->dir_fd, name, e->fd);
    /* The size comes first: reading the map of a truncated file raises SIGBUS. */
    if (change == NULL && (is_shorter(e->fd, atomic_load(&e->shared.used_bytes)) ||
                           lmdb_env_is_rolled_back(e))) {
        change = overwritten;
    }
    pthread_mutex_unlock(&ls->replace_lock);
    return change;
}

static const char *journal_check(struct lmdb_store *ls, const char *name)
{
    struct journal_file *j = &ls->log.journal;
    const char *change = name_check(ls->dir_fd, name, j->disk.fd);

    if (change == NULL && (is_shorter(j->disk.fd, j->form.bytes) ||
                           journal_file_check_rollback(j, ls->dir_fd, name))) {
        change = overwritten;
    }
    return change;
}

int store_check_files(struct store *s, const char *dir, char *out_text, size_t bytes)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    const char *dir_change = name_check(AT_FDCWD, dir, ls->dir_fd);
    const char *change = dir_change == replaced ? replaced : NULL;
    char journal[JOURNAL_NAME_BYTES];
    char path[sizeof STATE_PROVISIONAL_DIR "/data.mdb" + JOURNAL_NAME_BYTES];
    const char *name = "";

    if (change == NULL) {
        change = lmdb_check(ls, &ls->state, path, sizeof path);
        name = path;
    }
    if (change == NULL) {
        change = lmdb_check(ls, &ls->log.rows.env, path, sizeof path);
    }
    if (change == NULL && ls->log.journal.form.bytes != 0) {
        journal_file_name(ls->log.journal.form.nonce, journal);
        (void)snprintf(path, sizeof path, "log/%s", journal);
        name = path;
        change = journal_check(ls, name);
    }
    if (change == NULL) {
        name = "snap";
        change = name_check(ls->dir_fd, name, ls->snap_fd);
    }
    if (change != NULL) {
        (void)snprintf(out_text, bytes, "%s/%s was %s while the node was running", dir,
                       name, change);
        return KV_ELOST;
    }
    return dir_change == removed ? KV_ENOTFOUND : 0;
}
