/* client/kvctl/backup/backup_out.h - the destination of a backup: a file, a directory
 * of backups, or a pipe.
 *
 * A file is written as FILE.part under a lock, and renamed to FILE once it is complete
 * and fsynced, so a failure leaves an existing FILE unchanged. A nonempty FILE is
 * replaced only if it is a single backup of the same cluster. Writes to a full pipe do
 * not block; the data is buffered in memory.
 *
 * Functions that return int return CTL_OK, or a status after a message.
 * Single-threaded. */
#ifndef KV_CLIENT_KVCTL_BACKUP_BACKUP_OUT_H
#define KV_CLIENT_KVCTL_BACKUP_BACKUP_OUT_H

#include "client/kvctl/backup/backup_clock.h"
#include "client/kvctl/backup/backup_file.h"
#include "client/kvctl/core/ctl.h"
#include "common/util/buf.h"

enum {
    BACKUP_WAITING_BYTES_MAX = 256 * 1024 * 1024,
};

struct backup_out {
    struct ctl *ctl;
    struct buf text; /* Callers append here; the first `sent` bytes are written. */
    size_t sent;
    size_t unsynced;
    int fd;                /* -1: none. */
    bool may_block;        /* The output is not a regular file. */
    bool is_file;          /* The output is renamed to `path` when complete. */
    bool is_continuous;    /* See backup_out_open_part(). */
    const char *path;      /* In a directory, set by backup_out_end(). */
    const char *part;      /* The temporary file, or NULL. */
    const char *directory; /* Set if kvctl chooses the name; ends with a slash. */
    uint64_t cluster;
    struct backup_clock clock; /* For all times in this output. */
};

/* True if `path` still leads to the open file or directory `fd`. */
bool backup_path_names(const char *path, int fd);

/* True if `where` is a directory or ends with a slash. */
bool backup_out_is_dir(const char *where);

/* Reads the header of a backup or change file from `fd`, which the caller still owns.
 * Returns false if there is none that this kvctl can read. */
bool backup_header_peek(int fd, struct backup_header *out);

/* `where` is FILE, DIR/ or "-". Call backup_out_close() even after a failure. */
int backup_out_open(struct backup_out *o, struct ctl *ctl, const char *where,
                    uint64_t cluster);
/* Opens a file of a continuous backup under the temporary name `part`. The caller owns
 * both names, and sets o->path before backup_out_end(). */
int backup_out_open_part(struct backup_out *o, struct ctl *ctl, const char *part);
/* Removes the temporary file of an unfinished backup. */
void backup_out_close(struct backup_out *o);

/* Writes as much as possible. Waits at most `wait_ms` for a full pipe. */
int backup_out_write(struct backup_out *o, int wait_ms);

static inline size_t backup_out_waiting(const struct backup_out *o)
{
    return o->text.len - o->sent;
}

/* Truncates the temporary file and discards buffered data. */
int backup_out_rewind(struct backup_out *o);

int backup_out_fsync(struct backup_out *o);
/* Fsyncs the output and gives a file its final name. No data may be buffered. A change
 * file can then be appended to, and ended again. */
int backup_out_end(struct backup_out *o, uint64_t moment_ms);

/* After backup_out_end() in a directory, deletes all but the newest `keep` backups of
 * this cluster. The new backup is always among those kept. Backups that are dated
 * after it are neither counted nor deleted. Logs each deletion. */
int backup_out_prune(struct backup_out *o, uint32_t keep, uint32_t *out_deleted);

#endif
