/* storage/journal.h - commits in sectors that say whose they are.
 *
 * The journal is a file of fixed size that is written round and round. Places in it
 * count on for ever; where a place lies in the file is its rest by the size of the
 * file, and the first round begins at the place `bytes`. A commit begins on a block and
 * fills whole ones, so that no write touches a disk sector with another commit in it.
 *
 * A sector: 496 bytes of the commit; u64 place where the commit begins; u32 run; u32
 * CRC32C of the file's nonce, the place in the file, and all that. The bytes of a
 * commit: u32 their number, u32 0, its contents, zeros.
 *
 * A run is a random number: each start of the process has its own. What a crash has
 * left of a commit and what is written over it never add up to one commit.
 *
 * A disk writes a sector whole or not at all, and each sector is written once before
 * the journal is used. So a crash leaves only valid sectors, of this commit or of older
 * ones, and an invalid one is damage.
 *
 * Threads:  any.
 */
#ifndef KV_STORAGE_JOURNAL_H
#define KV_STORAGE_JOURNAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/check.h"

enum {
    JOURNAL_SECTOR_BYTES = 512,
    JOURNAL_BODY_BYTES = 496,
    JOURNAL_HEAD_BYTES = 8, /* In front of the contents. */
    JOURNAL_BLOCK_BYTES = 4096,
};

/* Of a journal's file. */
struct journal_form {
    uint64_t nonce;
    uint64_t bytes; /* A multiple of a block; 0: the log has no journal. */
};

/* Returns the place of a new journal's first commit. It is never 0, which the index
 * reserves for entries in LMDB. */
static inline uint64_t journal_first_place(const struct journal_form *f)
{
    return f->bytes != 0 ? f->bytes : 1;
}

/* What a commit with so many bytes takes in the journal. */
static inline uint64_t journal_room(uint64_t bytes)
{
    uint64_t sectors =
        (JOURNAL_HEAD_BYTES + bytes + JOURNAL_BODY_BYTES - 1) / JOURNAL_BODY_BYTES;
    uint64_t per_block = JOURNAL_BLOCK_BYTES / JOURNAL_SECTOR_BYTES;

    return (sectors + per_block - 1) / per_block * JOURNAL_BLOCK_BYTES;
}

/* ---- writing ---- */

/* A commit that is being written. */
struct journal_commit {
    uint64_t place;
    uint32_t run;
    const uint8_t *contents;
    size_t bytes;
};

/* Puts `room` bytes of a commit's sectors, from the byte `from` on, into `out`; it has
 * journal_room(bytes) of them. */
void journal_pack(uint8_t *out, const struct journal_form *f,
                  const struct journal_commit *c, uint64_t from, uint64_t room);

/* Fills `bytes` bytes of sectors, from `place` on, as if an older commit lay there. */
void journal_blank(uint8_t *out, const struct journal_form *f, uint64_t place,
                   uint64_t bytes);

/* ---- reading ---- */

enum journal_seen {
    JOURNAL_COMMIT,  /* One that counts, though parts of it may be damaged. */
    JOURNAL_GAP,     /* One or more that count, of which nothing can be read. */
    JOURNAL_END,     /* None, or one that a crash cut off. */
    JOURNAL_DAMAGED, /* The newest one is damaged: it may have been acknowledged. */
    JOURNAL_LATER,   /* It was written over: a later round lies there. */
};

/* Reads sectors; what cannot be read is zero. */
typedef void journal_get(void *ctx, uint64_t place, uint8_t *out, uint64_t bytes);

/* Judges what lies at `place`, behind all commits before it. *out_next: behind it. */
enum journal_seen journal_next(const struct journal_form *f, journal_get *get,
                               void *ctx, uint64_t place, uint64_t *out_next);

/* Where the commit begins that has this sector, which lies at `place`; 0: it is
 * damaged. */
uint64_t journal_owner(const uint8_t *sector, const struct journal_form *f,
                       uint64_t place);

/* Which sector of a commit has the byte `offset` of its contents? */
static inline uint64_t journal_sector_of(uint64_t offset)
{
    return (JOURNAL_HEAD_BYTES + offset) / JOURNAL_BODY_BYTES;
}

/* Copies `bytes` of the contents, from `offset` on, of the commit at `place`. They have
 * checksums of their own, so that damage to a sector costs no more than it must.
 * in  its sectors from journal_sector_of(offset) on.
 * False: one of them says that it is another commit's. */
bool journal_unpack(const uint8_t *in, uint64_t place, uint64_t offset, size_t bytes,
                    uint8_t *out);

#endif
