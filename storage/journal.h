/* storage/journal.h - the sector format of the journal, a circular write-ahead log.
 *
 * A place is a logical byte offset that only grows; its file offset is the place modulo
 * the file size. The first pass over the file starts at place `bytes`. A commit starts
 * on a block boundary and fills whole blocks, so that no write touches a disk sector
 * that holds another commit.
 *
 *   sector:  496 bytes of the commit, u64 place of the commit, u32 run ID, u32 CRC32C
 *            of the file's nonce, the sector's file offset and the preceding fields
 *   commit:  u32 length, u32 0, contents, zero padding
 *
 * The run ID is random for each process start, so the remains of a torn commit and a
 * later commit at the same place never combine into one.
 *
 * Disks write sectors atomically, and each sector is formatted before its first use. A
 * crash therefore leaves only valid sectors, of this commit or of older ones, and an
 * invalid sector means damage.
 *
 * A write that the disk lost also leaves valid older sectors. A commit begins only
 * after its predecessor is durable, so any sector of a later commit tells a lost write
 * from a torn one, and the end of the log is accepted only after a search of the whole
 * file. The remains of torn commits never count as later: each began at the end of the
 * log, which does not move back.
 *
 * Threads: any. */
#ifndef KV_STORAGE_JOURNAL_H
#define KV_STORAGE_JOURNAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/check.h"

enum {
    JOURNAL_SECTOR_BYTES = 512,
    JOURNAL_BODY_BYTES = 496,
    JOURNAL_HEAD_BYTES = 8, /* Precede a commit's contents. */
    JOURNAL_BLOCK_BYTES = 4096,
};

/* Identity and size of a journal file. */
struct journal_form {
    uint64_t nonce;
    uint64_t bytes; /* A multiple of the block size; 0: the log has no journal. */
};

/* Returns the place of a new journal's first commit. It is never 0, which the index
 * reserves for entries in LMDB. */
static inline uint64_t journal_first_place(const struct journal_form *f)
{
    return f->bytes != 0 ? f->bytes : 1;
}

/* Returns the journal space that a commit with `bytes` of contents occupies. */
static inline uint64_t journal_commit_bytes(uint64_t bytes)
{
    uint64_t sectors =
        (JOURNAL_HEAD_BYTES + bytes + JOURNAL_BODY_BYTES - 1) / JOURNAL_BODY_BYTES;
    uint64_t per_block = JOURNAL_BLOCK_BYTES / JOURNAL_SECTOR_BYTES;

    return (sectors + per_block - 1) / per_block * JOURNAL_BLOCK_BYTES;
}

/* ---- writing ---- */

struct journal_commit {
    uint64_t place;
    uint32_t run;
    const uint8_t *contents;
    size_t bytes;
};

/* Encodes bytes [from, from + span_bytes) of the commit's sectors into `out`. The whole
 * commit has journal_commit_bytes(c->bytes) bytes. */
void journal_pack(uint8_t *out, const struct journal_form *f,
                  const struct journal_commit *c, uint64_t from, uint64_t span_bytes);

/* Formats `bytes` of sectors, starting at `place`, as if they held an older commit.
 * `out` must hold zeros, or the result of an earlier call. */
void journal_format(uint8_t *out, const struct journal_form *f, uint64_t place,
                    uint64_t bytes);

/* ---- reading ---- */

enum journal_result {
    JOURNAL_COMMIT,  /* A complete commit, possibly with damaged sectors. */
    JOURNAL_GAP,     /* One or more complete commits that lost sectors. */
    JOURNAL_END,     /* No commit, or one that a crash tore. */
    JOURNAL_DAMAGED, /* The last commit is damaged; it may have been acknowledged. */
    JOURNAL_LATER,   /* Overwritten by a later pass. */
};

/* Reads sectors; unreadable ones are returned as zeros. */
typedef void journal_get(void *ctx, uint64_t place, uint8_t *out, uint64_t bytes);

struct journal_input {
    journal_get *get;
    void *ctx;
    uint8_t *buffer; /* For the search; its size is a multiple of the block size. */
    uint64_t buffer_bytes;
};

/* Classifies the data at `place`, where the previous commit ends. For JOURNAL_COMMIT
 * and JOURNAL_GAP, *out_next is the place of the next commit. Reads the whole file
 * before it returns JOURNAL_END or JOURNAL_DAMAGED. */
enum journal_result journal_next(const struct journal_form *f,
                                 const struct journal_input *in, uint64_t place,
                                 uint64_t *out_next);

/* Returns the place of the commit that owns the sector at `place`, or 0 if the sector
 * is damaged. */
uint64_t journal_owner(const uint8_t *sector, const struct journal_form *f,
                       uint64_t place);

/* Returns the index of the commit's sector that holds content byte `offset`. */
static inline uint64_t journal_sector_of(uint64_t offset)
{
    return (JOURNAL_HEAD_BYTES + offset) / JOURNAL_BODY_BYTES;
}

/* Copies `bytes` of contents at `offset` from the commit at `place`. `in` holds its
 * sectors from journal_sector_of(offset) on. Sector checksums are ignored: the contents
 * have their own, which confines damage to the affected records. Returns false if a
 * sector belongs to another commit. */
bool journal_unpack(const uint8_t *in, uint64_t place, uint64_t offset, size_t bytes,
                    uint8_t *out);

#endif
