/* storage/lmdb_page.h - is a leaf page of LMDB well formed?
 *
 * Our checksums cover rows, not the page around them. A bit in the page's list of rows
 * can hide rows, or bring up what lies behind them: a remnant, or another page's older
 * row with a right checksum. A well-formed leaf leaves no room for that: its rows fill
 * the space between `upper` and the page's end exactly, each once. This reads LMDB
 * 0.9's page format (data version 1), which mdb.c defines and which files of that
 * version have had since 2013:
 *
 *   0  u64  page number        10  u16  flags (2: leaf)    12  u16  lower
 *   8  u16  padding            14  u16  upper              16  u16  offset of each row
 *   a row, at an even offset: u32 data bytes (as two u16), u16 flags (1: data lies on
 *   pages of its own, here only their u64 number), u16 key bytes, key, data
 *
 * Threads:  any, inside a transaction.
 */
#ifndef KV_STORAGE_LMDB_PAGE_H
#define KV_STORAGE_LMDB_PAGE_H

#include <lmdb.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/bytes.h"

#if UINTPTR_MAX != UINT64_MAX || __BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__
#error "kvd supports only 64-bit little-endian platforms: it reads LMDB's page layout"
#endif

/* LMDB uses the page size of the kernel that created the file, up to 32 KiB. */
enum {
    LMDB_PAGE_BYTES_MIN = 4096,
    LMDB_PAGE_BYTES_MAX = 32768,
};

/* The size and alignment of an environment's pages in memory. */
struct lmdb_pages {
    size_t bytes; /* A power of two. */
    /* The map's address modulo `bytes`. It is not 0 only if the file was created under
     * a kernel with larger pages than this one's. */
    size_t shift;
};

/* Returns the start of the page that contains `inside`. */
static inline const uint8_t *lmdb_page_of(const struct lmdb_pages *pages,
                                          const void *inside)
{
    return (const uint8_t *)inside -
           (((uintptr_t)inside - pages->shift) & (pages->bytes - 1));
}

/* Checks the leaf page that holds these bytes: a key that a cursor returned, or a value
 * for which lmdb_page_is_inline(). */
bool lmdb_page_leaf_ok(const struct lmdb_pages *pages, const void *inside);

/* Does a value of this size lie beside its key? */
bool lmdb_page_is_inline(const struct lmdb_pages *pages, size_t key_bytes,
                         size_t value_bytes);

/* Reads the row that begins at `row`: key and value as views. False when it would not
 * lie within its page, or its value is on pages of its own. */
bool lmdb_page_row(const struct lmdb_pages *pages, const uint8_t *row,
                   struct kv_bytes *out_key, struct kv_bytes *out_value);

/* Where the row begins that has this value, which is inline. */
const uint8_t *lmdb_page_row_of(const uint8_t *value, size_t key_bytes);

#endif
