/* storage/journal_disk.h - the bytes of a journal's file: written through to the disk,
 * and read.
 *
 * Places count on for ever; the file has the rest by its size (storage/journal.h).
 *
 * Writes go past the system's memory, where the file system allows it: each is durable
 * when it returns, costs no copy, and takes no memory from others.
 *
 * Threads:  one writes; any read.
 */
#ifndef KV_STORAGE_JOURNAL_DISK_H
#define KV_STORAGE_JOURNAL_DISK_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/check.h"

struct journal_disk {
    uint64_t bytes; /* Of the file. */
    int fd;         /* -1: closed. Through the system's memory. */
    int direct_fd;  /* Past it; -1: there is no such way. */
};

/* Opens the file `name`. 0, KV_ENOTFOUND, KV_EIO. */
KV_MUST_CHECK int journal_disk_open(struct journal_disk *d, int dir_fd,
                                    const char *name, uint64_t bytes);
/* Makes one, with space for all of it. 0; KV_ENOSPACE: there is none; KV_EIO. */
KV_MUST_CHECK int journal_disk_make(struct journal_disk *d, int dir_fd,
                                    const char *name, uint64_t bytes);
void journal_disk_close(struct journal_disk *d);

/* Memory for sectors, at the begin of a page, as direct writes want it; zeros, which
 * take no room until they are written. NULL: none is left. */
uint8_t *journal_disk_alloc(uint64_t bytes);
void journal_disk_free(uint8_t *memory, uint64_t bytes);

/* Writes whole blocks out of such memory; they may go round the end of the file.
 * is_synced  false: for planted bugs only. 0, KV_EIO. */
KV_MUST_CHECK int journal_disk_put(struct journal_disk *d, uint64_t place,
                                   const uint8_t *in, uint64_t bytes, bool is_synced);

/* Reads bytes. What cannot be read is zero, and so no sector. */
void journal_disk_get(const struct journal_disk *d, uint64_t place, uint8_t *out,
                      uint64_t bytes);

#endif
