/* storage/discarded_files.c - writes and lists the files of discarded replicas.
 *
 * A file grows under a temporary name, and is renamed after its last fsync. Several
 * nodes may share a directory, so every name begins with the node's id. */
#include "storage/discarded_files.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

#include "common/base/err.h"
#include "storage/file.h"
#include "storage/listing.h"
#include "storage/lmdb_store.h"

#define OWN_DIR "discarded"
#define SUFFIX  ".jsonl"

enum {
    /* Stays free, so that a file does not stop the writes of the other groups. */
    SPARE_BYTES = 16 * 1024 * 1024,
};

void discarded_files_init(struct discarded_files *f, const struct store_options *o)
{
    const char *other = o->discarded_dir != NULL ? o->discarded_dir : "";

    f->is_waived = strcmp(other, STORE_DISCARDED_NONE) == 0;
    (void)snprintf(f->own, sizeof f->own, "%s/" OWN_DIR, o->dir);
    (void)snprintf(f->other, sizeof f->other, "%s", f->is_waived ? "" : other);
}

const char *discarded_files_dir(struct store *s)
{
    const struct discarded_files *f = &lmdb_store_of(s)->discarded;

    if (f->is_waived) {
        return NULL;
    }
    return f->other[0] != '\0' ? f->other : f->own;
}

/* The node must be able to use what root has created with kvd --rescue. */
static void owner_copy(const struct lmdb_store *ls, int fd)
{
    struct stat st;

    if (geteuid() == 0 && fstat(ls->dir_fd, &st) == 0) {
        int ignored = fchown(fd, st.st_uid, st.st_gid);

        (void)ignored; /* Some file systems have no owners. */
    }
}

static int parent_sync(int dir)
{
    int parent = openat(dir, "..", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rc = 0;

    /* With EACCES, this process has not created the directory either. */
    if (parent < 0) {
        if (errno == EACCES) {
            return 0;
        }
        return file_error(errno);
    }
    if (fsync(parent) != 0) {
        rc = file_error(errno);
    }
    (void)close(parent);
    return rc;
}

/* Opens the directory for new files, and creates it if necessary. */
static int dir_open(const struct lmdb_store *ls, int *out_fd)
{
    bool is_own = ls->discarded.other[0] == '\0';
    const char *name = is_own ? OWN_DIR : ls->discarded.other;
    int at = is_own ? ls->dir_fd : AT_FDCWD;
    bool is_new = mkdirat(at, name, 0700) == 0;
    int fd;

    if (!is_new && errno != EEXIST) {
        return file_error(errno);
    }
    fd = openat(at, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        return file_error(errno);
    }
    if (is_new) {
        owner_copy(ls, fd);
    }
    *out_fd = fd;
    return 0;
}

static int names_sync(int dir)
{
    if (fsync(dir) != 0) {
        return file_error(errno);
    }
    return parent_sync(dir);
}

static int partial_append(const struct lmdb_store *ls, int dir, const char *partial,
                          const struct store_discarded *w)
{
    int flags = O_WRONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK;
    uint64_t needed = KV_MAX(w->bytes_expected, w->offset + w->bytes.len) - w->offset;
    uint64_t available = file_available_bytes(dir);
    int fd, rc;

    if (available != 0 && available < needed + SPARE_BYTES) {
        return file_error(ENOSPC);
    }
    /* Without O_CREAT, a file that was deleted meanwhile does not get a hole. */
    if (w->offset == 0) {
        flags |= O_CREAT | O_EXCL;
    }
    fd = openat(dir, partial, flags, 0600);
    if (fd < 0) {
        return file_error(errno);
    }
    if (w->offset == 0) {
        owner_copy(ls, fd);
    }
    rc = file_write(fd, w->bytes.data, w->bytes.len, w->offset);
    /* An fsync for each piece keeps the last one short. */
    if (rc == 0 && fdatasync(fd) != 0) {
        rc = file_error(errno);
    }
    (void)close(fd);
    return rc;
}

static int piece_write(const struct lmdb_store *ls, int dir, const char *partial,
                       const struct store_discarded *w)
{
    char name[STORE_DISCARDED_NAME_BYTES + 32];
    int rc;

    (void)snprintf(name, sizeof name, "node%u-%s" SUFFIX, w->node, w->name);
    if (w->offset == 0) {
        file_discard(dir, partial);
    }
    if (w->offset == 0 && faccessat(dir, name, F_OK, 0) == 0) {
        rc = names_sync(dir); /* A process may have been killed after the rename. */
        if (rc != 0) {
            return rc;
        }
        return KV_EEXIST;
    }
    rc = partial_append(ls, dir, partial, w);
    if (rc != 0 || !w->is_last) {
        return rc;
    }
    if (renameat(dir, partial, dir, name) != 0) {
        return file_error(errno);
    }
    rc = names_sync(dir);
    if (rc != 0) {
        file_discard(dir, name); /* Another fsync would not report the failure. */
    }
    return rc;
}

int discarded_files_write(struct store *s, const struct store_discarded *w)
{
    const struct lmdb_store *ls = lmdb_store_of(s);
    char partial[32];
    int dir = -1, code;
    int rc = dir_open(ls, &dir);

    if (rc != 0) {
        return rc;
    }
    (void)snprintf(partial, sizeof partial, "node%u.partial", w->node);
    if (!w->is_canceled) {
        rc = piece_write(ls, dir, partial, w);
    }
    code = errno;
    if (rc != 0 || w->is_canceled) {
        file_discard(dir, partial);
    }
    (void)close(dir);
    errno = code;
    return rc;
}

static void dir_list(DIR *dir, const char *path, uint32_t node,
                     store_discarded_fn *found, void *ctx)
{
    const struct dirent *entry;
    char prefix[32];

    if (dir == NULL) {
        return;
    }
    (void)snprintf(prefix, sizeof prefix, "node%u-", node);
    while ((entry = readdir(dir)) != NULL) {
        const char *suffix = strrchr(entry->d_name, '.');

        if (strncmp(entry->d_name, prefix, strlen(prefix)) == 0 && suffix != NULL &&
            strcmp(suffix, SUFFIX) == 0) {
            found(ctx, path, entry->d_name);
        }
    }
    (void)closedir(dir);
}

void discarded_files_list(struct store *s, uint32_t node, store_discarded_fn *found,
                          void *ctx)
{
    const struct lmdb_store *ls = lmdb_store_of(s);
    const struct discarded_files *f = &ls->discarded;

    dir_list(listing_open(ls->dir_fd, OWN_DIR), f->own, node, found, ctx);
    if (f->other[0] != '\0' && strcmp(f->other, f->own) != 0) {
        dir_list(listing_open(AT_FDCWD, f->other), f->other, node, found, ctx);
    }
}
