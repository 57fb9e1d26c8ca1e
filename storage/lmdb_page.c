/* storage/lmdb_page.c - the look of a leaf page. */
#include "storage/lmdb_page.h"

#include <stdint.h>
#include <string.h>

enum {
    PAGE_HEAD_BYTES = 16,
    PAGE_LEAF = 0x02,
    NODE_HEAD_BYTES = 8,
    NODE_BIG = 0x01, /* The data lies on overflow pages. */
};

/* The file is mapped in this machine's byte order. */
static uint16_t u16_at(const uint8_t *p)
{
    uint16_t v;

    memcpy(&v, p, sizeof v);
    return v;
}

bool lmdb_page_is_inline(const struct lmdb_pages *pages, size_t key_bytes,
                         size_t value_bytes)
{
    size_t node_max = (pages->bytes - PAGE_HEAD_BYTES) / 2 - 2; /* LMDB's me_nodemax. */

    return NODE_HEAD_BYTES + key_bytes + value_bytes <= node_max;
}

/* Bytes that the row at `offset` takes, even; 0 when it cannot be. */
static size_t node_bytes(const uint8_t *page, size_t page_bytes, size_t offset)
{
    const uint8_t *node = page + offset;
    size_t data;
    size_t bytes;

    if (offset % 2 != 0 || offset + NODE_HEAD_BYTES > page_bytes) {
        return 0;
    }
    data = (u16_at(node + 4) & NODE_BIG) != 0
               ? sizeof(uint64_t)
               : (size_t)u16_at(node) | (size_t)u16_at(node + 2) << 16;
    bytes = NODE_HEAD_BYTES + u16_at(node + 6) + data;
    bytes += bytes % 2;
    return bytes <= page_bytes - offset ? bytes : 0;
}

/* Turns the bit of an even offset round. */
static void edge_turn(uint64_t *edges, size_t offset)
{
    edges[offset / 2 / 64] ^= 1ULL << offset / 2 % 64;
}

/* Rows that lead from `upper` to the page's end are a way from one to the other if
 * every other offset is the edge of an even number of them; and if they are together as
 * long as the way, it has no gap, no overlap and no row twice. */
bool lmdb_page_leaf_ok(const struct lmdb_pages *pages, const void *inside)
{
    const uint8_t *page = lmdb_page_of(pages, inside);
    const size_t page_bytes = pages->bytes;
    const size_t edges_count = page_bytes / 2 / 64 + 1;
    uint64_t edges[LMDB_PAGE_BYTES_MAX / 2 / 64 + 1];
    uint64_t odd = 0;
    size_t lower = u16_at(page + 12);
    size_t upper = u16_at(page + 14);
    size_t total = 0;

    if (u16_at(page + 10) != PAGE_LEAF || lower < PAGE_HEAD_BYTES || lower % 2 != 0 ||
        upper < lower || upper > page_bytes) {
        return false;
    }
    memset(edges, 0, edges_count * sizeof *edges);
    for (size_t at = PAGE_HEAD_BYTES; at < lower; at += 2) {
        size_t offset = u16_at(page + at);
        size_t bytes = offset >= upper ? node_bytes(page, page_bytes, offset) : 0;

        if (bytes == 0) {
            return false;
        }
        edge_turn(edges, offset);
        edge_turn(edges, offset + bytes);
        total += bytes;
    }
    edge_turn(edges, upper);
    edge_turn(edges, page_bytes);
    for (size_t i = 0; i < edges_count; i++) {
        odd |= edges[i];
    }
    return odd == 0 && total == page_bytes - upper;
}

bool lmdb_page_row(const struct lmdb_pages *pages, const uint8_t *row,
                   struct kv_bytes *out_key, struct kv_bytes *out_value)
{
    size_t offset = (size_t)(row - lmdb_page_of(pages, row));

    if (node_bytes(row - offset, pages->bytes, offset) == 0 ||
        (u16_at(row + 4) & NODE_BIG) != 0) {
        return false;
    }
    *out_key = kv_bytes(row + NODE_HEAD_BYTES, u16_at(row + 6));
    *out_value = kv_bytes(row + NODE_HEAD_BYTES + out_key->len,
                          (size_t)u16_at(row) | (size_t)u16_at(row + 2) << 16);
    return true;
}

const uint8_t *lmdb_page_row_of(const uint8_t *value, size_t key_bytes)
{
    return value - key_bytes - NODE_HEAD_BYTES;
}
