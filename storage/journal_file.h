/* storage/journal_file.h - the journal as a circular buffer of commits on disk.
 *
 *        0 ─────────────────────────────────────────────── bytes
 *        [ new commits ──► end │   free   │ from ──► older ones ]
 *
 * The file is preallocated, so that a full disk cannot fail a commit. During the first
 * pass, sectors are formatted slightly ahead of the commits (storage/journal.h explains
 * why). Only journal_file_free() releases space; [from, end) is never overwritten.
 *
 * The newest commits are also cached in memory for readers.
 *
 * The journal is divided into parts and records the first commit that begins in each,
 * so that `from` can advance one part at a time.
 *
 * Threads: one writer; any thread may read or free. */
#ifndef KV_STORAGE_JOURNAL_FILE_H
#define KV_STORAGE_JOURNAL_FILE_H

#include <pthread.h>

#include "common/util/memory_usage.h"
#include "storage/journal.h"
#include "storage/journal_disk.h"

enum {
    JOURNAL_NAME_BYTES = 32, /* "0123456789abcdef.journal" */
    JOURNAL_PARTS = 16,
    JOURNAL_BYTES_MIN = JOURNAL_PARTS * JOURNAL_BLOCK_BYTES,
};

/* The place and sequence number of a commit. */
struct journal_position {
    uint64_t place;
    uint64_t number;
};

struct journal_file {
    struct journal_form form; /* form.bytes is 0 if closed or without a file. */
    struct journal_disk disk;
    uint32_t run;              /* Run ID of this process. */
    uint64_t formatted_end;    /* Sectors are formatted up to this place. */
    uint64_t opened_end;       /* This process wrote everything after this place. */
    uint64_t checked_end;      /* The end at the last journal_file_check_rollback(). */
    _Atomic(uint8_t *) blanks; /* Buffer for formatting sectors. */
    uint8_t *searched;         /* Buffer for journal_next(). */
    /* Cache of the newest sectors, and the write buffer. Place p is at offset p modulo
     * newest_bytes. Readers hold the lock and use only places from newest_from on. */
    uint8_t *newest;
    uint64_t newest_bytes;
    pthread_mutex_t lock; /* Guards the following fields. */
    uint64_t newest_from;
    struct journal_position from, end;
    struct journal_position parts[JOURNAL_PARTS]; /* First commit of each part. */
};

/* ---- open and close ---- */

/* Creates a journal of *io_bytes, or a smaller one if the disk lacks space, and returns
 * the size there. The caller must fsync the directory. Returns 0, KV_ENOSPACE,
 * KV_ENOMEM or KV_EIO. */
KV_MUST_CHECK int journal_file_make(int dir_fd, uint64_t nonce, uint64_t *io_bytes);

/* Opens a journal for replay from `from`. If form->bytes is 0, no file is opened: the
 * journal has no capacity and only counts commits. Returns 0, KV_ENOTFOUND, KV_EDAMAGED
 * (wrong size), KV_ENOMEM or KV_EIO. */
KV_MUST_CHECK int journal_file_open(struct journal_file *r, int dir_fd,
                                    const struct journal_form *form,
                                    const struct journal_position *from);

/* Also safe on a zeroed struct. */
void journal_file_close(struct journal_file *r);

/* Deletes all journal files except that with nonce `keep`. Returns 0 or KV_EIO. */
KV_MUST_CHECK int journal_file_clear(int dir_fd, uint64_t keep);

void journal_file_name(uint64_t nonce, char out[JOURNAL_NAME_BYTES]);

/* Test whether `name` is a journal file's name, and whether the directory has one. */
bool journal_file_is(const char *name);
bool journal_file_any(int dir_fd);

/* ---- replay at open ---- */

/* Returns true if the sector at `place` is valid and from an earlier pass. */
bool journal_file_is_unused(struct journal_file *r, uint64_t place);

/* Applies journal_next() to the file. */
enum journal_result journal_file_next(struct journal_file *r, uint64_t place,
                                      uint64_t *out_next);

/* Advances the end to `place`, where commit number `next` will begin. */
void journal_file_advance(struct journal_file *r, uint64_t place, uint64_t next);

/* Completes the replay. Makes the last commit, at `newest` (0: none), durable, as it
 * may be only in the page cache. Returns 0, KV_ENOMEM or KV_EIO. */
KV_MUST_CHECK int journal_file_replay_end(struct journal_file *r, uint64_t newest);

/* ---- writing ---- */

uint64_t journal_file_available(struct journal_file *r);

/* Durably writes commit `number`, which must fit, and returns its place in *out_place.
 * KV_ENOMEM and KV_EIO are fatal. */
KV_MUST_CHECK int journal_file_append(struct journal_file *r, const uint8_t *in,
                                      size_t bytes, uint64_t number,
                                      uint64_t *out_place);

/* ---- reading and freeing ---- */

/* Copies contents of the commit at `place`; the caller verifies their checksum.
 * `on_disk` bypasses the cache. Returns 0, KV_EDAMAGED (also if the commit has been
 * overwritten) or KV_ENOMEM. */
KV_MUST_CHECK int journal_file_read(struct journal_file *r, uint64_t place,
                                    uint64_t offset, size_t bytes, bool on_disk,
                                    uint8_t *out);

/* The progress of a pass over contents at ascending places; zero at first. */
struct journal_warm {
    bool waits;   /* journal_file_is_warm() reads what is missing. */
    uint64_t end; /* The blocks before this place are done. */
};

/* For the contents that journal_file_read() would copy: start reading them into the
 * page cache, and test whether that read would find them in memory. */
void journal_file_request(struct journal_file *r, struct journal_warm *w,
                          uint64_t place, uint64_t offset, size_t bytes);
bool journal_file_is_warm(struct journal_file *r, struct journal_warm *w,
                          uint64_t place, uint64_t offset, size_t bytes);

/* Returns the place from which journal_file_read() needs no disk. */
uint64_t journal_file_cached_from(struct journal_file *r);

/* Reads the live part of [begin, end) into the page cache, with few large reads. */
void journal_file_warm(struct journal_file *r, uint64_t begin, uint64_t end);

/* Returns true if an older copy was written over the journal's file, which is `name`.
 * Reads the newest block and the one that was newest at the previous call. One thread
 * at a time. */
bool journal_file_check_rollback(struct journal_file *r, int dir_fd, const char *name);

/* Returns the live range of the journal, [*out_from, *out_end). */
void journal_file_span(struct journal_file *r, struct journal_position *out_from,
                       struct journal_position *out_end);

/* Returns the first commit after the oldest part, or the end if there is only one
 * part. */
struct journal_position journal_file_next_part(struct journal_file *r);

/* Releases the space of the commits before `to`. */
void journal_file_free(struct journal_file *r, const struct journal_position *to);

/* Adds the cache of the newest sectors and the buffer for formatting. Any thread. */
void journal_file_memory_add(const struct journal_file *r, struct memory_usage *u);

#endif
