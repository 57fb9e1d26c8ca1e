/* storage/file.h - file I/O that retries after EINTR and short transfers.
 *
 * Threads: any. */
#ifndef KV_STORAGE_FILE_H
#define KV_STORAGE_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/base/check.h"

/* Translates an error number to KV_ENOSPACE or KV_EIO, and leaves it in errno. */
int file_error(int code);

/* Deletes a file if it exists. Keeps errno, for cleanup after a failure. */
void file_discard(int dir_fd, const char *name);

/* Makes the entries of the directory `name` durable. Returns 0 or as file_error(). */
KV_MUST_CHECK int file_sync_dir(int dir_fd, const char *name);

/* Calls fallocate(). Returns 0 or an errno value. */
KV_MUST_CHECK int file_allocate(int fd, int mode, uint64_t offset, uint64_t len);

/* Returns the bytes that an unprivileged process may still allocate on the file system
 * of `fd`, or 0 if that is unknown. */
uint64_t file_available_bytes(int fd);

/* Writes all `len` bytes. Returns 0, KV_ENOSPACE or KV_EIO. */
KV_MUST_CHECK int file_write(int fd, const void *data, size_t len, uint64_t offset);

/* Returns the bytes read, fewer than `len` only at end of file, or -1 on failure. */
KV_MUST_CHECK ssize_t file_read(int fd, void *out, size_t len, uint64_t offset);

/* Returns true if this errno value of a read comes from the disk. */
bool file_is_disk_error(int code);

/* Call it after a read of these bytes has failed. Returns true if they are repeatedly
 * unreadable while the disk reads another page of the file, which must have two pages.
 * Otherwise the error says nothing about the file: a network disk may be failing over.
 * Drops the file from the page cache, so it is only for a start. Keeps errno. */
bool file_has_bad_block(int fd, uint64_t offset, size_t len);

/* Linux silently shortens a read-ahead request to the device's limit, which is at least
 * this much with default settings. */
#define FILE_AHEAD_BYTES ((size_t)128 * 1024)

/* Starts reading a part of a file into the page cache. */
void file_read_ahead(int fd, uint64_t offset, uint64_t bytes);

#endif
