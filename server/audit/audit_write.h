/* server/audit/audit_write.h - numbers and hashes audit lines, and appends them to
 * files.
 *
 * A line gets its number and hash only when it is written, so a lost line leaves no gap
 * in the chain. The next successful write records how many lines were lost.
 *
 * Threads:  the disk thread during a DISK_AUDIT job, otherwise the loop thread. */
#ifndef KV_SERVER_AUDIT_AUDIT_WRITE_H
#define KV_SERVER_AUDIT_AUDIT_WRITE_H

#include "rpc/admin/audit.h"
#include "storage/store.h"

/* Precedes the fields of each line in a batch. */
struct audit_record {
    uint64_t wall_ms;
    uint64_t users_rev; /* Revision of the user change that it records, or 0. */
    uint32_t bytes;
    bool is_replayed; /* The change may have been applied before the last restart. */
};

/* The durable end of a chain. */
struct audit_end {
    struct audit_head head;
    uint64_t file;      /* Number of the newest file, or 0. */
    uint64_t bytes;     /* Size of that file. */
    uint64_t users_rev; /* AUDIT_ADMIN: the last logged user change; in every line. */
};

struct audit_chain_state {
    struct buf batch; /* Input; emptied by the job. */
    bool is_found;    /* `end` was read from the disk. */
    struct audit_end end;
    uint64_t unreported; /* Lost lines not yet recorded in the log. */
    uint64_t torn_bytes; /* Truncated bytes not yet recorded in the log. */
};

struct audit_writer {
    uint32_t node;
    uint64_t directory;
    uint64_t file_bytes; /* Size at which a new file is started. */
    uint64_t wall_ms;
    struct audit_chain_state chains[AUDIT_CHAINS];
    uint64_t written, lost; /* Output: line counts of this job. */
    int error;              /* Output: why lines were lost, or 0. */
};

void audit_write(struct audit_writer *w, struct store *s);

#endif
