/* storage/listing.h - opens a directory for listing, relative to a descriptor.
 *
 * Threads: any. */
#ifndef KV_STORAGE_LISTING_H
#define KV_STORAGE_LISTING_H

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

/* Returns a stream that the caller closes with closedir(), or NULL on failure. */
static inline DIR *listing_open(int dir_fd, const char *name)
{
    int fd = openat(dir_fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *dir;

    if (fd < 0) {
        return NULL;
    }
    dir = fdopendir(fd);
    if (dir == NULL) {
        (void)close(fd);
    }
    return dir;
}

#endif
