/* client/kvctl/backup/backup_dir.h - the directory of a continuous backup.
 *
 *   TIME-base.jsonl      an ordinary backup that ends at a recovery point
 *   TIME-changes.jsonl   later changes, with at least one recovery point
 *
 *   base ─► changes ─► changes ─► changes ─► changes        base ─► changes
 *                          base ─┘                    gap
 *
 * TIME is the file's first point, and orders the files. A change file continues the
 * point whose link is in its header. A base that was taken beside change files has the
 * link of their last point, so the next change file continues both.
 *
 * A file gets its name once its first point is on disk. After that it is only appended
 * to, by the process that created it, and only until the next file has a name. Lines
 * after a file's last point are ignored. A copy that lists the directory and then reads
 * the files therefore restores to some point.
 *
 * Readers hold a shared lock on the directory, and files are deleted only under the
 * exclusive lock. Functions that return int return CTL_OK, or a status after a message.
 * Single-threaded. */
#ifndef KV_CLIENT_KVCTL_BACKUP_BACKUP_DIR_H
#define KV_CLIENT_KVCTL_BACKUP_BACKUP_DIR_H

#include <limits.h>

#include "client/kvctl/backup/backup_file.h"
#include "client/kvctl/core/ctl.h"
#include "common/util/shell.h"

#define BACKUP_DIR_IS_CHANGES \
    "this is a change file of a continuous backup; name its directory instead"

enum {
    BACKUP_PROBLEM_BYTES = 2048,
    BACKUP_WORD_BYTES = SHELL_QUOTE_BYTES(PATH_MAX),
};

/* ---- backup_dir.c ---- */

struct backup_dir_file {
    uint64_t first_ms;
    bool is_base;
    /* Set by a walk, up to the last point that it has visited in the file: */
    uint64_t lines, bytes, hash;
    uint64_t modified_ns; /* Set by backup_dir_file_stat(). */
};

/* A zeroed struct is closed. */
struct backup_dir {
    const char *path; /* Ends with a slash. */
    int fd;
    struct backup_dir_file *files; /* In the order of their points. */
    size_t count;
    struct backup_turn turn; /* For the readers of a walk. */
    struct buf list;         /* Holds `files`. */
    struct buf others;       /* The NUL-terminated names of ordinary backups. */
};

/* Writes a path, or "-", as an argument of a suggested command, and returns `out`.
 * Options may follow it. */
const char *backup_path_word(const char *path, char out[BACKUP_WORD_BYTES]);

/* Lists the directory, and keeps its files from being deleted until it is closed or
 * unlocked. Call backup_dir_close() even after a failure. */
int backup_dir_open(struct backup_dir *d, struct ctl *ctl, const char *path);
void backup_dir_unlock(struct backup_dir *d);
void backup_dir_close(struct backup_dir *d);

/* Takes ownership of `fd`, without locking or listing it. */
void backup_dir_init(struct backup_dir *d, const char *path, int fd);
int backup_dir_list(struct backup_dir *d);
/* Fails if d->path no longer leads to the directory that was opened. */
int backup_dir_path_check(const struct backup_dir *d);

/* Orders two struct backup_dir_file as in a listing. */
int backup_dir_file_compare(const void *one, const void *other);
/* Sets `bytes` to the size of the whole file, and `modified_ns`; 0 after a failure. */
void backup_dir_file_stat(const struct backup_dir *d, struct backup_dir_file *file);
void backup_dir_file_path(const struct backup_dir *d,
                          const struct backup_dir_file *file, char out[PATH_MAX]);
/* Returns a descriptor for reading, or -1 with errno. Always writes out_path. */
int backup_dir_file_open(const struct backup_dir *d, const struct backup_dir_file *file,
                         char out_path[PATH_MAX]);

/* Compares the names and sizes in `chain` with d->files from index `first` on. Returns
 * NULL, or the first difference as a text that follows the name of *out_file. Pure. */
const char *backup_chain_compare(const struct backup_dir_file *chain, size_t count,
                                 const struct backup_dir *d, size_t first,
                                 const struct backup_dir_file **out_file);

/* Returns the time of the newest base whose age is at least `keep_ms`, or 0. A period
 * between files counts for at most `gap_ms_max`, because it may be a step of the clock.
 * The result stays the same for *out_wait_ms. */
uint64_t backup_dir_expired_ms(const struct backup_dir *d, uint64_t now_ms,
                               uint64_t keep_ms, uint64_t gap_ms_max,
                               uint64_t *out_wait_ms);

/* Deletes the files that no point from `from_ms` on needs, and never those of the last
 * point or of a cluster other than `cluster`. Logs each deletion. Sets *out_is_done
 * unless a reader holds the directory. */
int backup_dir_prune(struct backup_dir *d, uint64_t cluster, uint64_t from_ms,
                     bool *out_is_done);

/* ---- backup_walk.c ---- */

/* Visits the usable recovery points in order, and verifies the checksums of their
 * files. */
struct backup_walk {
    struct backup_dir *dir;
    uint64_t until_ms; /* The walk ends at the first point after this time. */
    /* Optional. on_point() finds the point in `header` and `end`; `is_next` is true
     * unless a period begins with it. */
    void (*on_point)(struct backup_walk *w, bool is_next);
    void (*on_problem)(struct backup_walk *w, const char *problem);
    void *ctx;
    /* The last point visited; end.link is 0 if there was none. */
    struct backup_header header;
    struct backup_end end;
    size_t base, file; /* Indexes of the files that it is restored from. */
    uint8_t pos[KV_TOKEN_BYTES_MAX];
    /* What follows that point, except for bases that it does not need: */
    char problem[BACKUP_PROBLEM_BYTES]; /* The first damage, or "". */
    uint64_t next_ms;                   /* The point that ended the walk, or 0. */
    bool is_next;                       /* That point belongs to the same period. */
    bool is_broken; /* Change files are unusable until the next base. */
};

/* Starts at file `from`. Set the fields up to `ctx` first, and zero the others. */
void backup_walk_run(struct backup_walk *w, size_t from);

/* Walks up to `until_ms`, from the newest base that is usable for that time. */
void backup_walk_to(struct backup_walk *w, struct backup_dir *dir, uint64_t until_ms);

/* Finds an intact base of another cluster than that of the walk's point. */
bool backup_walk_find_foreign(const struct backup_walk *w, char out_path[PATH_MAX]);

/* Like backup_walk_to(), but fails unless the point found is the state at `at_ms`, as
 * far as the interval between points allows. UINT64_MAX chooses the latest point. If
 * the directory holds several clusters, `at_ms` must be exactly a point. */
int backup_walk_choose(struct backup_walk *w, struct backup_dir *dir, uint64_t at_ms);

/* Reports a directory without a continuous backup, and returns CTL_DATA. */
int backup_dir_is_empty(const struct backup_dir *dir);

/* Sets the fields "point", "moment" and "took_us". */
void backup_point_json(const struct backup_end *end, json_t *object);

#endif
