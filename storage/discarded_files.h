/* storage/discarded_files.h - the verbs of store.h for the keys of discarded replicas.
 *
 * Threads:  as in store.h. */
#ifndef KV_STORAGE_DISCARDED_FILES_H
#define KV_STORAGE_DISCARDED_FILES_H

#include <limits.h>

#include "storage/store.h"

/* Constant after discarded_files_init(). */
struct discarded_files {
    char own[PATH_MAX];   /* The path of discarded/ in the data directory. */
    char other[PATH_MAX]; /* The directory that is used instead, or "". */
    bool is_waived;
};

void discarded_files_init(struct discarded_files *f, const struct store_options *o);

const char *discarded_files_dir(struct store *s);
int discarded_files_write(struct store *s, const struct store_discarded *w);
void discarded_files_list(struct store *s, uint32_t node, store_discarded_fn *found,
                          void *ctx);

#endif
