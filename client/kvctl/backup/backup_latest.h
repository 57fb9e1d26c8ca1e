/* client/kvctl/backup/backup_latest.h - holds the last change of each key until the
 * next recovery point, because a restore needs no earlier one.
 *
 * "Last" is the order of delivery. A key has at most one change here, which is later
 * than all its written ones, so the held changes can be written at any time and in any
 * order.
 *
 * A full table evicts random keys. Emptying it, or evicting the oldest key, would save
 * nothing if the writers cycle through slightly more keys than it holds.
 *
 * This module performs no I/O. A table belongs to one thread at a time. */
#ifndef KV_CLIENT_KVCTL_BACKUP_BACKUP_LATEST_H
#define KV_CLIENT_KVCTL_BACKUP_BACKUP_LATEST_H

#include "client/kvctl/backup/backup_merge.h"
#include "common/util/name_table.h"

struct backup_held {
    struct named named;
    struct backup_change change; /* Points into `bytes`. */
    uint32_t index;              /* In the table's `order`. */
    bool is_for_base;
    uint8_t bytes[];
};

/* A zeroed table is empty. */
struct backup_latest {
    struct name_table keys;
    struct backup_held **order; /* Without evictions, by each key's first change. */
    size_t order_cap;
    size_t bytes;
    uint64_t replaced_bytes, evictions;
};

/* Replaces the key's change with a copy of this one. Returns false if out of memory. */
KV_MUST_CHECK bool backup_latest_put(struct backup_latest *l,
                                     const struct backup_change *change,
                                     bool is_for_base);
/* If the table exceeds its limit, removes and returns a change, which the caller writes
 * and passes to kv_mem_free(). Otherwise returns NULL. */
struct backup_held *backup_latest_evict(struct backup_latest *l);
/* Discards all changes. The table can be used again. */
void backup_latest_close(struct backup_latest *l);

#endif
