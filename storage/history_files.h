/* storage/history_files.h - the numbered files in history/; store.h has the contract.
 *
 * Threads: any. */
#ifndef KV_STORAGE_HISTORY_FILES_H
#define KV_STORAGE_HISTORY_FILES_H

#include "storage/store.h"

void history_files_list(struct store *s, store_file_fn *found, void *ctx);
int history_files_write(struct store *s, struct store_offset at, struct kv_bytes bytes);
int history_files_read(struct store *s, struct store_offset at, uint8_t *out,
                       size_t len);
void history_files_trim(struct store *s, uint64_t first_file);

/* Deletes all history of the data directory `dir_fd`, because another write needs the
 * space. Returns true if that write should be tried again. Keeps errno. */
bool history_files_drop(int dir_fd);

#endif
