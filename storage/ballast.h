/* storage/ballast.h - a preallocated file that is given up when the disk is full.
 *
 * Votes, no-ops, deletes, compaction and checkpoints must get through on a full disk,
 * or the group can neither elect nor free space. The ballast keeps room for them that
 * no other file can take: an urgent write that meets a full disk gives up a part of it
 * and tries again; when there is room again, it is restored. Its blocks are really
 * allocated.
 *
 * Space that a checkpoint took stays in the state's file until that is defragmented.
 * Unused space in that file therefore counts as part of the reserve; otherwise deleting
 * keys on a full disk would never let ordinary writes continue.
 *
 * Threads:  any; has a lock of its own.
 */
#ifndef KV_STORAGE_BALLAST_H
#define KV_STORAGE_BALLAST_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "common/base/check.h"

/* held_bytes <= full_bytes. */
struct ballast {
    pthread_mutex_t lock;
    int fd;                      /* -1: not open. */
    uint64_t full_bytes;         /* What it should hold. */
    _Atomic uint64_t held_bytes; /* What it holds; changed under the lock. */
    /* Unused space in the state's file: free pages, and preallocation at its end. */
    _Atomic uint64_t state_free_bytes;
    _Atomic uint64_t state_tail_bytes;
    _Atomic uint64_t disk_bytes; /* Available on the file system, at the last look. */
    /* The state has taken from it since it was last full. Free pages of the log cannot
     * replace that space. */
    atomic_bool is_used_by_state;
};

/* Opens or makes the file DIR/ballast and fills it as far as the disk allows.
 * dir_fd  of DIR, borrowed for the call. Returns 0 (also when the disk is too full:
 * then less is held), KV_ENOSPACE or KV_EIO: then there is something to close if
 * fd is not -1. */
KV_MUST_CHECK int ballast_open(struct ballast *b, int dir_fd, uint64_t full_bytes);

/* Closes the file; it stays on disk. */
void ballast_close(struct ballast *b);

/* Gives up at least `bytes`, or all that is left. False when nothing was left. */
bool ballast_give(struct ballast *b, uint64_t bytes);

/* Grows it back to `held_bytes`, if the disk has that space. */
void ballast_take_back(struct ballast *b, uint64_t held_bytes);

/* Fills it up again if the disk has room for that. Returns true if the reserve is
 * complete now, that is, if ballast_missing_bytes() is 0. */
bool ballast_restore(struct ballast *b);

/* Returns the bytes of the reserve that are neither held nor unused in the state's
 * file. Does not block. */
uint64_t ballast_missing_bytes(struct ballast *b);

/* Takes back as much of the missing reserve as the disk has. With `is_log_full`, gives
 * up to half of the ballast to the disk instead, as far as the state's free pages
 * replace it: the log cannot use those pages. */
void ballast_adjust(struct ballast *b, bool is_log_full);

/* True when it holds all that it should. */
bool ballast_is_full(struct ballast *b);

#endif
