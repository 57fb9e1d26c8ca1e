/* storage/journal_disk.h - raw I/O on the journal file, addressed by place.
 *
 * Writes use O_DIRECT|O_DSYNC where the file system supports it: they are durable on
 * return, and bypass the page cache. Otherwise they are followed by fdatasync().
 *
 * Threads: one writer, any readers. */
#ifndef KV_STORAGE_JOURNAL_DISK_H
#define KV_STORAGE_JOURNAL_DISK_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/check.h"

struct journal_disk {
    uint64_t bytes; /* File size. */
    int fd;         /* Buffered; -1 if closed. */
    int direct_fd;  /* O_DIRECT; -1 if unsupported. */
    /* While the log is replayed there is one thread, and read errors are recorded. */
    bool is_replaying;
    int read_error;     /* The errno value of a failed read; 0: there was none. */
    bool has_failed;    /* Not all such reads were of bad blocks. */
    uint64_t bad_block; /* The number of the last bad block, plus 1. */
};

/* Sets is_replaying. Returns 0, KV_ENOTFOUND or KV_EIO. */
KV_MUST_CHECK int journal_disk_open(struct journal_disk *d, int dir_fd,
                                    const char *name, uint64_t bytes);
/* Creates, preallocates and opens the file. Returns 0, KV_ENOSPACE or KV_EIO. */
KV_MUST_CHECK int journal_disk_make(struct journal_disk *d, int dir_fd,
                                    const char *name, uint64_t bytes);
void journal_disk_close(struct journal_disk *d);

/* Allocates zeroed, page-aligned memory for O_DIRECT; pages are backed only when
 * written. Returns NULL on failure. */
uint8_t *journal_disk_alloc(uint64_t bytes);
void journal_disk_free(uint8_t *memory, uint64_t bytes);
/* Returns the pages to the kernel; the memory stays usable. */
void journal_disk_release(uint8_t *memory, uint64_t bytes);

/* Durably writes whole blocks from such memory, wrapping at the end of the file.
 * Returns 0 or KV_EIO. */
KV_MUST_CHECK int journal_disk_put(struct journal_disk *d, uint64_t place,
                                   const uint8_t *in, uint64_t bytes);

/* Unreadable bytes are returned as zeros, which never form a valid sector. Returns
 * false if there are any. */
bool journal_disk_get(struct journal_disk *d, uint64_t place, uint8_t *out,
                      uint64_t bytes);

/* The same for whole blocks, into memory from journal_disk_alloc(). Bypasses the page
 * cache where possible. Only while no thread writes. */
void journal_disk_get_direct(struct journal_disk *d, uint64_t place, uint8_t *out,
                             uint64_t bytes);

/* Starts reading these bytes into the page cache. */
void journal_disk_request(const struct journal_disk *d, uint64_t place, uint64_t bytes);

/* Returns false if the byte at `place` is known not to be in the page cache. With
 * `waits`, reads it from the disk instead. */
bool journal_disk_is_warm(const struct journal_disk *d, uint64_t place, bool waits);

#endif
