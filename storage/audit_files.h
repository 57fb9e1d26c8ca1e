/* storage/audit_files.h - implements the audit_* operations of storage/store.h.
 *
 * Threads: one at a time, the authentication thread. */
#ifndef KV_STORAGE_AUDIT_FILES_H
#define KV_STORAGE_AUDIT_FILES_H

#include "storage/store.h"

int audit_files_list(struct store *s, void (*found)(void *ctx, const char *name),
                     void *ctx);
int audit_files_tail(struct store *s, const char *name, struct store_tail *io);
int audit_files_append(struct store *s, const char *name, uint64_t offset,
                       struct kv_bytes bytes);
int audit_files_cut(struct store *s, const char *name, uint64_t bytes);

#endif
