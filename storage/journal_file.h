/* storage/journal_file.h - the journal on the disk: written round and round, read
 * anywhere.
 *
 *        0 ─────────────────────────────────────────────── bytes
 *        [ new commits ──► end │   free   │ from ──► older ones ]
 *
 * Its space is taken when it is made, so that a full disk stops no commit. The first
 * round writes each sector a little ahead of the commits (storage/journal.h says why).
 * Nobody but journal_file_free() gives space back: what lies from `from` on is never
 * written over.
 *
 * The newest commits stay in memory: who follows closely reads them there.
 *
 * The journal has parts, and remembers the first commit that begins in each: `from`
 * goes on by a part at a time.
 *
 * Threads:  one writes; any read, and free. `lock` guards what it says.
 */
#ifndef KV_STORAGE_JOURNAL_FILE_H
#define KV_STORAGE_JOURNAL_FILE_H

#include <pthread.h>

#include "storage/journal.h"
#include "storage/journal_disk.h"

enum {
    JOURNAL_NAME_BYTES = 32, /* "0123456789abcdef.journal" */
    JOURNAL_PARTS = 16,
    JOURNAL_BYTES_MIN = JOURNAL_PARTS * JOURNAL_BLOCK_BYTES,
};

/* Where a commit begins, and which one it is. */
struct journal_mark {
    uint64_t place;
    uint64_t number;
};

struct journal_file {
    struct journal_form form; /* bytes 0: closed, or there is no file. */
    struct journal_disk disk;
    uint32_t run;         /* Of this process. */
    uint64_t made;        /* Sectors are valid up to this place. */
    uint64_t opened_end;  /* This process wrote everything after this place. */
    uint64_t checked_end; /* The end at the last journal_file_check_rollback(). */
    uint8_t *blanks;      /* Room to make some. */
    /* The newest sectors as they are on the disk: place p lies at p mod newest_bytes.
     * Written from; read under the lock, behind newest_from. */
    uint8_t *newest;
    uint64_t newest_bytes;
    pthread_mutex_t lock; /* Guards what follows. */
    uint64_t newest_from;
    struct journal_mark from, end;
    struct journal_mark parts[JOURNAL_PARTS]; /* Of this or the last round. */
};

/* ---- life ---- */

/* Makes a journal of at most *io_bytes; of less on a disk without so much room. The
 * folder has to be synced. 0, KV_ENOSPACE, KV_ENOMEM, KV_EIO. */
KV_MUST_CHECK int journal_file_make(int dir_fd, uint64_t nonce, uint64_t *io_bytes);

/* Opens one, to be read with journal_file_next() from `from` on. If form->bytes is 0,
 * no file is opened: the journal is empty, has no room and only counts commits.
 * 0, KV_ENOTFOUND, KV_EDAMAGED (cut short), KV_EIO. */
KV_MUST_CHECK int journal_file_open(struct journal_file *r, int dir_fd,
                                    const struct journal_form *form,
                                    const struct journal_mark *from);

/* Also if it is all zero, or was never opened. */
void journal_file_close(struct journal_file *r);

/* Deletes all journals in the folder but this one; 0: all. 0, KV_EIO. */
KV_MUST_CHECK int journal_file_clear(int dir_fd, uint64_t keep);

/* Writes the name of the journal's file. */
void journal_file_name(uint64_t nonce, char out[JOURNAL_NAME_BYTES]);

/* Is this the name of a journal's file? Is there one in the folder? */
bool journal_file_is(const char *name);
bool journal_file_any(int dir_fd);

/* ---- at open: following the commits ---- */

/* journal_next() of the file. */
enum journal_seen journal_file_next(struct journal_file *r, uint64_t place,
                                    uint64_t *out_next);

/* A commit counts: `place` is behind it, and commit `next` would begin there. */
void journal_file_pass(struct journal_file *r, uint64_t place, uint64_t next);

/* All was followed: what lies at `newest`, the last commit (0: none), may be in the
 * system's memory only, and becomes durable. 0, KV_ENOMEM, KV_EIO. */
KV_MUST_CHECK int journal_file_continue(struct journal_file *r, uint64_t newest);

/* ---- writing ---- */

/* How much may be written now? */
uint64_t journal_file_room(struct journal_file *r);

/* Writes and syncs commit `number`, for which there is room. *out_place: where it lies.
 * 0, KV_ENOMEM, KV_EIO; both are fatal. is_synced false: for planted bugs only. */
KV_MUST_CHECK int journal_file_append(struct journal_file *r, const uint8_t *in,
                                      size_t bytes, uint64_t number, bool is_synced,
                                      uint64_t *out_place);

/* ---- reading, and giving back ---- */

/* Copies bytes of the contents of the commit at `place`, which have a checksum of their
 * own. on_disk: as the next open will find them.
 * 0; KV_EDAMAGED: damaged, or written over since; KV_ENOMEM. */
KV_MUST_CHECK int journal_file_read(struct journal_file *r, uint64_t place,
                                    uint64_t offset, size_t bytes, bool on_disk,
                                    uint8_t *out);

/* Returns true if an older copy was written over the journal's file, which is `name`.
 * Reads the newest block and the one that was newest at the previous call. One thread
 * at a time. */
bool journal_file_check_rollback(struct journal_file *r, int dir_fd, const char *name);

/* What counts: [*out_from, *out_end). */
void journal_file_span(struct journal_file *r, struct journal_mark *out_from,
                       struct journal_mark *out_end);

/* The first commit behind the oldest part; the end, if there is no other part. */
struct journal_mark journal_file_next_part(struct journal_file *r);

/* Commits before `to` are needed no more. */
void journal_file_free(struct journal_file *r, const struct journal_mark *to);

#endif
