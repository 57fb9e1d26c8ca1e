/* server/audit/audit_write.h - lines get their numbers and hashes, and go into files.
 *
 * Both are given where a line is written, so one that is lost leaves no gap in the
 * chain; the next that can be written says how many were.
 *
 * Threads:  the door's lane, while the job runs; else the loop.
 */
#ifndef KV_SERVER_AUDIT_AUDIT_WRITE_H
#define KV_SERVER_AUDIT_AUDIT_WRITE_H

#include "rpc/admin/audit.h"
#include "storage/store.h"

/* In a batch, before the fields of each line. */
struct audit_record {
    uint64_t wall_ms;
    uint64_t users_rev; /* Of the change of a user that it tells; else 0. */
    uint32_t bytes;
    bool is_replayed; /* That entry may have been applied before the start. */
};

/* Where a chain stands on disk. */
struct audit_end {
    struct audit_head head;
    uint64_t file;      /* The newest; 0: none. */
    uint64_t bytes;     /* Of it. */
    uint64_t users_rev; /* AUDIT_ADMIN: each line says the last change that is noted. */
};

struct audit_pen {
    struct buf batch; /* In; emptied. */
    bool is_found;    /* `end` was read from the disk. */
    struct audit_end end;
    uint64_t untold;     /* Lost lines, */
    uint64_t torn_bytes; /* and what was cut off: no line has said so yet. */
};

struct audit_writer {
    uint32_t node;
    uint64_t directory;
    uint64_t file_bytes; /* A file that has so many gets no more. */
    uint64_t wall_ms;
    struct audit_pen pens[AUDIT_CHAINS];
    uint64_t written, lost; /* Out: lines of this job, */
    int error;              /* and why. */
};

void audit_write(struct audit_writer *w, struct store *s);

#endif
