/* client/kvctl/backup/backup_out.h - where a backup goes: a file, a folder of them, a
 * pipe.
 *
 * A file is written as FILE.part, which is locked, and takes FILE's place when it is
 * whole and synced: what fails leaves the old one alone. A pipe that takes nothing
 * blocks nobody; what it has not taken waits in memory.
 *
 * Functions that return int give CTL_OK, or a status after a message.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_BACKUP_BACKUP_OUT_H
#define KV_CLIENT_KVCTL_BACKUP_BACKUP_OUT_H

#include "client/kvctl/core/ctl.h"
#include "common/util/buf.h"

enum {
    BACKUP_WAITING_BYTES_MAX = 256 * 1024 * 1024,
};

struct backup_out {
    struct ctl *ctl;
    struct buf text; /* To be appended to; `sent` bytes of it are out. */
    size_t sent;
    size_t unsynced;
    int fd;           /* -1: none. */
    bool may_block;   /* It is no regular file. */
    bool is_file;     /* With a name of its own, once it is whole. */
    const char *path; /* That name; in a folder from backup_out_end() on. */
    const char *part; /* The file that is written; NULL: there is none, or no more. */
    const char *directory; /* If the name is ours to choose; ends with a slash. */
    uint64_t cluster;
};

/* Is `where` a folder, or to become one? */
bool backup_out_is_dir(const char *where);

/* where: FILE, DIR/ or "-". Close it in any case. */
int backup_out_open(struct backup_out *o, struct ctl *ctl, const char *where,
                    uint64_t cluster);
/* Removes a file that has not come to its end. */
void backup_out_close(struct backup_out *o);

/* Writes what can be written, and waits `wait_ms` at most each time that a pipe is
 * full. */
int backup_out_write(struct backup_out *o, int wait_ms);

static inline size_t backup_out_waiting(const struct backup_out *o)
{
    return o->text.len - o->sent;
}

/* Empties a file. */
int backup_out_rewind(struct backup_out *o);

/* Nothing waits: syncs it, and gives a file its name. */
int backup_out_end(struct backup_out *o, uint64_t moment_ms);

/* Behind backup_out_end() in a folder: deletes this cluster's oldest backups there but
 * `keep`, the new one among them. */
int backup_out_thin(struct backup_out *o, uint32_t keep, uint32_t *out_deleted);

#endif
