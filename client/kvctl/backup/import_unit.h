/* client/kvctl/backup/import_unit.h - imports a small file as one transaction.
 *
 * kvctl reads all keys of the file, and then puts those that differ, on the condition
 * that the others still do not. Concurrent imports therefore do not mix.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_BACKUP_IMPORT_UNIT_H
#define KV_CLIENT_KVCTL_BACKUP_IMPORT_UNIT_H

#include "client/kvctl/backup/import.h"
#include "client/kvctl/backup/update.h"
#include "rpc/limits.h"

enum {
    /* Of keys and values. One request must pass a narrow link within the timeout. */
    UNIT_BYTES_MAX = 256 * 1024,
};

/* Starts zeroed. */
struct unit {
    struct record records[KV_TXN_OPS_MAX];
    uint32_t count;
    uint8_t bytes[UNIT_BYTES_MAX];
    size_t bytes_count;
};

/* Copies the record. Returns false if one transaction cannot also hold it. */
bool unit_add(struct unit *u, const struct record *r);

/* Writes and counts the keys with ctl's client. `put` has their options. Returns CTL_OK
 * and NULL, or CTL_OK and the failed result, which the caller must free. Other statuses
 * are those of ctl_loop_call(). */
int unit_write(const struct unit *u, struct updates *updates,
               const struct kv_request *put, const struct kv_result **out_failure);

/* Returns true if single puts may succeed where the unit has failed like this. */
bool unit_failure_needs_puts(const struct updates *updates,
                             const struct kv_result *failure);

#endif
