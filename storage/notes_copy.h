/* storage/notes_copy.h - log/notes, the second copy of the notes that a node cannot
 * fetch again. It survives the loss of the state's file.
 *
 * Older releases update only the notes in the state. They also clear a flag in the
 * log's identity record at every start, so the copy is *current* only while that flag
 * is set. Opening makes both sides equal before it sets the flag:
 *
 *   the copy is       the state is state/data.mdb      the state is provisional
 *   current           the copy's notes are used        the same
 *   anything else     the state's notes are used       the same if they are readable;
 *                                                      else the copy is *partial*
 *
 * A partial copy may lack notes or have older ones, so the directory counts as copied.
 * It fills provisional states, and is never preferred to state/data.mdb.
 *
 * Threads:  the opening thread, then the checkpoint thread. */
#ifndef KV_STORAGE_NOTES_COPY_H
#define KV_STORAGE_NOTES_COPY_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/arena.h"
#include "common/base/bytes.h"
#include "common/base/check.h"

#define NOTES_COPY_NAME "notes"
#define NOTES_COPY_FILE "log/" NOTES_COPY_NAME

enum {
    NOTES_COPY_COUNT = 9,
};

struct lmdb_store;

struct notes_copy {
    bool is_kept; /* False: there is no file, as it could not be made at open. */
    bool is_partial;
    uint64_t incarnation;
    struct kv_bytes records[NOTES_COPY_COUNT]; /* Owned; empty: no such note. */
};

/* Makes the copy and the open state equal. `has_flag`: the identity record has the
 * flag, which the caller sets afterwards. Returns 0, an error of the state, or KV_EIO
 * with *out_reason if the notes are only in a copy that cannot be read. */
KV_MUST_CHECK int notes_copy_open(struct lmdb_store *ls, uint64_t incarnation,
                                  bool has_flag, const char **out_reason);
void notes_copy_close(struct notes_copy *c);

/* Reads a note's value from the copy of a closed store. Returns 0, KV_ENOTFOUND (also
 * if the copy is partial or has another incarnation), KV_ENOMEM or KV_EIO. */
KV_MUST_CHECK int notes_copy_inspect(int dir_fd, uint64_t incarnation, const char *name,
                                     struct arena *arena, struct kv_bytes *out);

/* Stores a note's record in the state and, if that note is copied, in the copy. A crash
 * leaves the old or the new record. Returns 0, KV_ENOSPACE or a fatal error. */
KV_MUST_CHECK int notes_copy_put(struct lmdb_store *ls, const char *name,
                                 struct kv_bytes record);

/* Declares a partial copy current, after its provisional state has become
 * state/data.mdb. After a failure, the next open does that. */
void notes_copy_complete(struct lmdb_store *ls);

#endif
