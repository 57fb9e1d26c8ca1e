/* client/kvctl/backup/follow.h - `backup DIR/ --follow`: keeps the directory of a
 * continuous backup (backup_dir.h) current.
 *
 *   consistent watch ──► queue ──┬──► change file   a recovery point at each mark
 *                                └──► base          beside the pages of a scan
 *
 * For each point, the watch is restarted at its position with `mark_now`. The mark then
 * includes every write that was acknowledged before the restart, and none that began
 * after the mark arrived. These two times are the point's interval.
 *
 * A base reads its pages at level linearizable, so a page includes every change that
 * was received before it was requested. Changes to keys that the scan has passed are
 * appended, as in backup_merge.h. After the last page, the replicas that have supplied
 * pages are verified, and the first mark that is requested after that ends the base. No
 * step depends on the group of a key, so resharding needs no special case.
 *
 * The chain is the base and the change files from which the last point is restored.
 *
 * Functions that return int return CTL_OK, BACKUP_RETRY, BACKUP_RESTART for a gap, or a
 * status after a message. Single-threaded. */
#ifndef KV_CLIENT_KVCTL_BACKUP_FOLLOW_H
#define KV_CLIENT_KVCTL_BACKUP_FOLLOW_H

#include "client/kvctl/backup/backup_dir.h"
#include "client/kvctl/backup/backup_take.h"
#include "common/base/duration.h"

/* Empty files in the directory. A user creates the first to request a base. The second
 * tells the next run that its clock may differ from the one that dated the chain. */
#define FOLLOW_NEW_BASE    "new-base"
#define FOLLOW_WRONG_CLOCK "wrong-clock"

enum {
    FOLLOW_EVERY_MS_MAX = MS_PER_HOUR,
    FOLLOW_CHECK_US = 10 * 1000 * 1000, /* Between checks of the files. */
};

enum follow_mark {
    MARK_NONE,
    MARK_ASKED,
    MARK_RECEIVED,
};

struct follow_pos {
    size_t len; /* 0: none. */
    uint8_t data[KV_TOKEN_BYTES_MAX];
};

/* A base or a change file that is being written. */
struct follow_file {
    struct backup backup;
    bool is_open;
    char part[PATH_MAX], path[PATH_MAX];
    struct backup_dir_file name; /* Once the file has a point. */
    size_t chain_at;             /* The offset of `name` in follow.chain. */
};

struct follow {
    struct ctl *ctl;
    uint64_t keep_ms; /* 0: keep everything. */
    struct backup_dir dir;
    int lock_fd;
    /* `changes.backup` also holds the watch and the clock, and sends the requests of a
     * point. Its file is closed until there is a base to continue. */
    struct follow_file changes, base;
    char stall[BACKUP_WHY_BYTES];

    /* ---- the watch ---- */
    struct buf queue; /* Changes that are not written yet. */
    struct follow_pos pos;
    enum follow_mark mark;
    bool mark_ends_base;
    uint64_t asked_ms; /* The time at which the mark was requested. */
    uint64_t marked_ms;
    size_t marked_bytes; /* The part of `queue` that precedes the mark. */
    struct follow_pos marked_pos;

    /* ---- the files ---- */
    struct backup_end last; /* The last point, without its position. */
    uint64_t last_ms;       /* No file or point in the directory is later. */
    uint64_t base_ms, base_bytes;
    uint64_t changes_bytes;  /* In closed files since the base. */
    uint64_t point_lines;    /* The change file's lines up to its last point. */
    uint32_t file_level;     /* The feature level in the change file's header. */
    bool has_rows;           /* The change file has more than points. */
    bool wants_base;         /* Regardless of the sizes. */
    struct follow_pos saved; /* The last position in the change file. */
    uint64_t saved_ms;
    struct buf chain; /* Of struct backup_dir_file. */
    bool is_damaged;  /* That is the cause of the current gap. */
    uint32_t damages; /* Lost chains in a row that had few points. */
    uint64_t points;  /* In change files, since the last damage. */

    /* ---- the clock ---- */
    int64_t wall_offset_ms; /* The wall clock's offset, unless it has been stepped. */
    bool has_clock_jumped;

    /* ---- the schedule, in monotonic_us() ---- */
    uint64_t point_at_us, check_at_us, page_at_us;
    uint64_t files_at_us, verify_at_us, clock_at_us, prune_at_us;
    uint64_t retry_at_us; /* After a failure, no request is sent before this time. */
    uint64_t progress_us; /* When the next point or page is expected. */
    bool has_paged;   /* The base has read a page since the last mark was requested. */
    bool is_walking;  /* Steps run between the reads of a walk, and never wait. */
    bool is_stopping; /* A signal has arrived, so no base begins. */
    int status;       /* The first failure that ends the command. */
    bool has_said_stall, has_said_clock, has_said_unrecorded, has_said_foreign;
};

/* ---- follow_watch.c ---- */

/* Starts or restarts the watch at f->pos, or now if that is empty. It asks for a mark
 * if f->mark is MARK_ASKED. */
int follow_watch_start(struct follow *f);
void follow_watch_stop(struct follow *f);
/* Takes the queued changes, up to the mark if one was received. Each key's last
 * change is written to the open files at the mark, or earlier if too many are held. */
int follow_queue_write(struct follow *f);
/* Returns BACKUP_RESTART if the cluster is behind f->pos, and so was rolled back. */
int follow_rollback_check(struct follow *f);

/* ---- follow_check.c ---- */

/* Takes the lock in the directory `dir`, unless this command still has it. */
int follow_lock(struct follow *f, const char *dir);
/* Tells the cluster that there is no usable point. Returns `status` or a failure. */
int follow_point_withdraw(struct follow *f, int status);
/* Checks the directory, its lock, and the names and sizes of the chain's files. */
int follow_files_check(struct follow *f);
/* Verifies the chain's checksums if that is due. Steps run meanwhile. */
int follow_verify(struct follow *f);
bool follow_clock_is_due(const struct follow *f);
/* Compares the wall clock with the nodes' clocks, and chooses the backup's clock. */
int follow_clock_check(struct follow *f);

/* ---- follow_files.c ---- */

/* Locks the directory and continues after its last point, if there is a usable one. */
int follow_resume(struct follow *f, const char *path);
int follow_base_begin(struct follow *f);
/* Closes the base, and deletes it if it is incomplete. */
void follow_base_close(struct follow *f);
/* Takes the status of verifying the base's sources. For BACKUP_RESTART, closes the base
 * and returns BACKUP_RETRY: the change files continue, and another base begins. */
int follow_base_reject(struct follow *f, int status);
/* True if a base is needed and none is in progress. */
bool follow_base_is_due(const struct follow *f);
/* Makes a recovery point of the mark. The queue must be written up to it. It is
 * written if f->last changes, even if the base then fails. */
int follow_point_write(struct follow *f);
/* Deletes the files that are older than --keep-for. */
int follow_prune(struct follow *f);
/* Closes both files, and deletes them if they have no point. */
void follow_files_close(struct follow *f);

#endif
