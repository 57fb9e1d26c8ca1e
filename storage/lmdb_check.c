/* storage/lmdb_check.c - walks all pages of an LMDB file's newest commit.
 *
 * lmdb_page.h has the layout of a leaf. The other pages begin with the same 16 bytes:
 *
 *   meta      16 u32 magic, 20 u32 version, 40 tree of the freelist, 88 tree of the
 *             names, 136 u64 last page, 144 u64 transaction
 *   branch    as a leaf, but a node begins with a u48 page number and has no data
 *   overflow  12 u32 pages of the run; the value continues across them
 *   tree      0 u32 page size (freelist only), 4 u16 flags, 6 u16 depth, 8 u64 branch,
 *             16 u64 leaf and 24 u64 overflow pages, 32 u64 rows, 40 u64 root
 *
 * The freelist maps a transaction to a u64 count and as many descending page numbers.
 */
#include "storage/lmdb_check.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "storage/file.h"
#include "storage/lmdb_env.h"

#define META_MAGIC UINT32_C(0xBEEFC0DE)
#define NO_ROOT    UINT64_MAX

enum {
    HEADER_BYTES = 16,
    NODE_BYTES = 8,
    TREE_BYTES = 48,
    META_BYTES = 152,
    META_PAGES = 2,
    META_READS_MAX = 100,
    DATA_VERSION = 1,
    KEY_BYTES_MAX = 511,
    TREE_DEPTH_MAX = 32, /* The size of LMDB's cursors. */
    VALUE_BYTES = 2 * 1024 * 1024,
    MARKED_DATABASES = 2,
    PAGE_BRANCH = 0x01,
    PAGE_OVERFLOW = 0x04,
    PAGE_META = 0x08,
    NODE_BIG = 0x01,
    NODE_TREE = 0x02,
    TREE_FLAGS = 0x7f, /* In the freelist's tree, the other bits are the file's. */
    /* These follow the named databases. */
    TREE_NAMES = LMDB_CHECK_DATABASES,
    TREE_FREE,
    TREES_COUNT,
};

/* The keys that a page may hold: [low, high). NULL data means no limit. */
struct bounds {
    struct kv_bytes low, high;
};

/* A page on the path from the root to the current leaf. */
struct level {
    const uint8_t *page;
    uint64_t number;
    uint32_t count, next; /* Of its nodes. */
    struct bounds bounds;
};

struct walk {
    struct lmdb_check *c;
    bool skips_bulk, skips_freelist;
    size_t page_bytes;
    uint64_t file_pages, last_page, txn_id;
    uint8_t trees[TREES_COUNT][TREE_BYTES];
    uint8_t *seen;     /* One bit per page: it is in use or free. */
    uint8_t *pages;    /* One page per level. */
    uint8_t *value;    /* VALUE_BYTES. */
    uint64_t counted;  /* Pages that the trees and the freelist declare. */
    uint64_t freed_by; /* The newest transaction in the freelist. */
    /* Of the current tree: */
    uint32_t tree;
    uint64_t rows;
    bool has_mark;
    /* Of the current row of the freelist: */
    uint64_t free_left, free_before;
};

KV_PRINTF(3, 4)
static int fail(struct walk *w, int code, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(w->c->detail, sizeof w->c->detail, format, args);
    va_end(args);
    return code;
}

static const char *tree_name(const struct walk *w)
{
    if (w->tree < LMDB_CHECK_DATABASES) {
        return w->c->databases[w->tree];
    }
    return w->tree == TREE_FREE ? "freelist" : "databases";
}

static int page_damaged(struct walk *w, uint64_t number, const char *why)
{
    return fail(w, KV_EDAMAGED, "page %llu (%s) %s", (unsigned long long)number,
                tree_name(w), why);
}

/* ---- reading ---- */

static int bytes_read(struct walk *w, uint64_t offset, void *out, size_t bytes)
{
    unsigned long long number = offset / w->page_bytes;
    ssize_t got;

    if (w->c->is_canceled != NULL && atomic_load(w->c->is_canceled)) {
        return fail(w, KV_ECLOSED, "the check was canceled");
    }
    got = file_read(w->c->fd, out, bytes, offset);
    if (got < 0) {
        /* A running node only raises the suspicion; its next start decides. */
        bool is_damage = w->c->is_live ? file_is_disk_error(errno)
                                       : file_has_bad_block(w->c->fd, offset, bytes);

        w->c->is_unreadable = true;
        return fail(w, is_damage ? KV_EDAMAGED : KV_EIO, "page %llu cannot be read: %s",
                    number, strerror(errno));
    }
    if ((size_t)got < bytes) {
        return fail(w, KV_EDAMAGED, "the file is truncated at page %llu", number);
    }
    return 0;
}

/* Records that a tree or the freelist refers to a page. */
static int page_claim(struct walk *w, uint64_t number)
{
    if (number < META_PAGES || number > w->last_page) {
        return page_damaged(w, number, "is outside the file");
    }
    if ((w->seen[number / 8] >> number % 8 & 1) != 0) {
        return page_damaged(w, number, "is referenced twice");
    }
    w->seen[number / 8] |= (uint8_t)(1U << number % 8);
    return 0;
}

/* ---- rows ---- */

/* Takes the next part of a row of the freelist, on leaf `leaf`. */
static int free_take(struct walk *w, uint64_t leaf, struct kv_bytes part, bool is_first)
{
    size_t at = 0;

    if (is_first) {
        w->free_left = kv_get_u64le(part.data);
        w->free_before = UINT64_MAX;
        at = sizeof(uint64_t);
    }
    for (; w->free_left > 0 && at < part.len; at += sizeof(uint64_t)) {
        uint64_t number = kv_get_u64le(part.data + at);
        int rc;

        if (number >= w->free_before) {
            return page_damaged(w, leaf, "lists pages out of order");
        }
        rc = page_claim(w, number);
        if (rc != 0) {
            return rc;
        }
        w->free_before = number;
        w->free_left--;
        w->counted++;
    }
    return 0;
}

/* Checks and claims the overflow pages of a value of `bytes`. */
static int run_claim(struct walk *w, uint64_t first, uint64_t bytes)
{
    static const uint8_t zeros[HEADER_BYTES];
    uint64_t count = (HEADER_BYTES + bytes + w->page_bytes - 1) / w->page_bytes;
    uint8_t header[HEADER_BYTES];
    int rc = page_claim(w, first);

    if (rc == 0) {
        rc = bytes_read(w, first * w->page_bytes, header, sizeof header);
    }
    if (rc != 0) {
        return rc;
    }
    /* LMDB frees the pages that the header names. Zeros name none, so they damage only
     * the value, which has its own checksum unless it is a part of the freelist. */
    if (w->tree == TREE_FREE || memcmp(header, zeros, sizeof header) != 0) {
        if (kv_get_u64le(header) != first ||
            kv_get_u16le(header + 10) != PAGE_OVERFLOW ||
            kv_get_u32le(header + 12) < count) {
            return page_damaged(w, first, "is not the expected overflow page");
        }
        count = kv_get_u32le(header + 12); /* A shorter value can reuse a run. */
    }
    for (uint64_t i = 1; rc == 0 && i < count; i++) {
        rc = page_claim(w, first + i);
    }
    return rc;
}

/* Reads a value from overflow pages. *out is empty if it does not fit the buffer. */
static int run_read(struct walk *w, uint64_t first, uint64_t bytes,
                    struct kv_bytes *out)
{
    int rc = run_claim(w, first, bytes);

    for (uint64_t at = 0; rc == 0 && at < bytes; at += VALUE_BYTES) {
        size_t len = KV_MIN(bytes - at, (uint64_t)VALUE_BYTES);

        rc = bytes_read(w, first * w->page_bytes + HEADER_BYTES + at, w->value, len);
        if (rc == 0 && w->tree == TREE_FREE) {
            rc = free_take(w, first, kv_bytes(w->value, len), at == 0);
        }
    }
    *out = kv_bytes(w->value, bytes < VALUE_BYTES ? bytes : 0);
    return rc;
}

/* Keeps the tree of a named database. */
static bool name_take(struct walk *w, struct kv_bytes key, struct kv_bytes value)
{
    for (uint32_t i = 0; i < LMDB_CHECK_DATABASES; i++) {
        if (kv_bytes_equal(key, kv_bytes_str(w->c->databases[i])) &&
            value.len == TREE_BYTES) {
            memcpy(w->trees[i], value.data, TREE_BYTES);
            return true;
        }
    }
    return false;
}

static bool row_take(struct walk *w, struct kv_bytes key, struct kv_bytes value)
{
    MDB_val mark = lmdb_val(key);

    if (w->tree == TREE_FREE) {
        w->freed_by = kv_get_u64le(key.data);
        return w->free_left == 0 && w->freed_by <= w->txn_id;
    }
    if (w->tree == TREE_NAMES) {
        return name_take(w, key, value);
    }
    if (w->tree < MARKED_DATABASES && lmdb_key_is_mark(&mark)) {
        w->has_mark = lmdb_mark_matches(value, w->txn_id);
        return true;
    }
    return w->c->visit == NULL || w->c->visit(w->c->ctx, w->tree, key, value);
}

static struct kv_bytes node_key(const uint8_t *node)
{
    return kv_bytes(node + NODE_BYTES, kv_get_u16le(node + 6));
}

static int row_check(struct walk *w, uint64_t leaf, const uint8_t *node)
{
    struct kv_bytes key = node_key(node);
    struct kv_bytes value = kv_bytes(key.data + key.len, kv_get_u32le(node));
    uint16_t flags = kv_get_u16le(node + 4);
    bool is_free = w->tree == TREE_FREE;
    int rc = 0;

    if (w->tree == TREE_NAMES ? flags != NODE_TREE : (flags & ~NODE_BIG) != 0) {
        return page_damaged(w, leaf, "has a row with wrong flags");
    }
    if (is_free && (value.len == 0 || value.len % sizeof(uint64_t) != 0)) {
        return page_damaged(w, leaf, "has a row of a wrong size");
    }
    if (flags == NODE_BIG) {
        rc = run_read(w, kv_get_u64le(value.data), value.len, &value);
    } else if (is_free) {
        rc = free_take(w, leaf, value, true);
    }
    if (rc != 0) {
        return rc;
    }
    w->rows++;
    if (!row_take(w, key, value)) {
        return page_damaged(w, leaf, "has an invalid row");
    }
    return 0;
}

/* ---- trees ---- */

static const uint8_t *node_at(const struct level *l, uint32_t index)
{
    return l->page + kv_get_u16le(l->page + HEADER_BYTES + 2 * index);
}

static uint64_t node_child(const uint8_t *node)
{
    return kv_get_u32le(node) | (uint64_t)kv_get_u16le(node + 4) << 32;
}

static bool branch_ok(const struct walk *w, const uint8_t *page)
{
    size_t lower = kv_get_u16le(page + 12);
    size_t upper = kv_get_u16le(page + 14);

    if (kv_get_u16le(page + 10) != PAGE_BRANCH || lower < HEADER_BYTES ||
        lower % 2 != 0 || upper < lower || upper > w->page_bytes) {
        return false;
    }
    for (size_t at = HEADER_BYTES; at < lower; at += 2) {
        size_t offset = kv_get_u16le(page + at);

        if (offset < upper || offset % 2 != 0 || offset + NODE_BYTES > w->page_bytes ||
            offset + NODE_BYTES + node_key(page + offset).len > w->page_bytes) {
            return false;
        }
    }
    return true;
}

static bool key_is_before(const struct walk *w, struct kv_bytes a, struct kv_bytes b)
{
    if (w->tree == TREE_FREE) {
        return kv_get_u64le(a.data) < kv_get_u64le(b.data);
    }
    return kv_bytes_compare(a, b) < 0;
}

/* The first node of a branch has no key: it starts at the page's lower bound. */
static bool keys_ok(const struct walk *w, const struct level *l, bool is_leaf)
{
    const struct bounds *b = &l->bounds;
    struct kv_bytes before = {0};

    for (uint32_t i = is_leaf ? 0 : 1; i < l->count; i++) {
        struct kv_bytes key = node_key(node_at(l, i));

        if (key.len == 0 || key.len > KEY_BYTES_MAX ||
            (w->tree == TREE_FREE && key.len != sizeof(uint64_t))) {
            return false;
        }
        if (before.data != NULL && !key_is_before(w, before, key)) {
            return false;
        }
        if (before.data == NULL && b->low.data != NULL &&
            key_is_before(w, key, b->low)) {
            return false;
        }
        before = key;
    }
    return before.data == NULL || b->high.data == NULL ||
           key_is_before(w, before, b->high);
}

/* Requests the children of a branch together, so that the disk reads in parallel. */
static void children_request(const struct walk *w, const struct level *l)
{
    for (uint32_t i = 0, run; i < l->count; i += run) {
        uint64_t first = node_child(node_at(l, i));

        run = 1;
        while (i + run < l->count && node_child(node_at(l, i + run)) == first + run) {
            run++;
        }
        if (first < w->file_pages) {
            file_read_ahead(w->c->fd, first * w->page_bytes, run * w->page_bytes);
        }
    }
}

/* Reads page l->number into `page`, validates it, and completes *l. */
static int level_load(struct walk *w, struct level *l, uint8_t *page, bool is_leaf)
{
    const struct lmdb_pages layout = {.bytes = w->page_bytes,
                                      .shift = (uintptr_t)page % w->page_bytes};
    /* LMDB asserts that a branch has two children, except in the freelist. */
    const uint32_t count_min = is_leaf || w->tree == TREE_FREE ? 1 : 2;
    int rc = page_claim(w, l->number);

    if (rc == 0) {
        rc = bytes_read(w, l->number * w->page_bytes, page, w->page_bytes);
    }
    if (rc != 0) {
        return rc;
    }
    if (kv_get_u64le(page) != l->number) {
        return page_damaged(w, l->number, "holds zeros or the data of another page");
    }
    if (is_leaf && !lmdb_page_leaf_ok(&layout, page)) {
        return page_damaged(w, l->number, "is not a valid leaf");
    }
    if (!is_leaf && !branch_ok(w, page)) {
        return page_damaged(w, l->number, "is not a valid branch");
    }
    l->page = page;
    l->count = (kv_get_u16le(page + 12) - (uint32_t)HEADER_BYTES) / 2;
    if (l->count < count_min || !keys_ok(w, l, is_leaf)) {
        return page_damaged(w, l->number, "has missing or misplaced keys");
    }
    if (!is_leaf) {
        children_request(w, l);
    }
    return 0;
}

static struct level child_of(const struct level *l, uint32_t index)
{
    struct level child = {.number = node_child(node_at(l, index)), .bounds = l->bounds};

    if (index > 0) {
        child.bounds.low = node_key(node_at(l, index));
    }
    if (index + 1 < l->count) {
        child.bounds.high = node_key(node_at(l, index + 1));
    }
    return child;
}

/* Depth-first search; all leaves are at `depth`. */
static int pages_walk(struct walk *w, uint64_t root, uint32_t depth)
{
    struct level path[TREE_DEPTH_MAX] = {{.number = root}};
    uint32_t count = 1;
    int rc = level_load(w, &path[0], w->pages, depth == 1);

    while (rc == 0 && count > 0) {
        struct level *l = &path[count - 1];

        if (l->next == l->count) {
            count--;
        } else if (count == depth) {
            rc = row_check(w, l->number, node_at(l, l->next++));
        } else {
            path[count] = child_of(l, l->next++);
            rc = level_load(w, &path[count], w->pages + count * w->page_bytes,
                            count + 1 == depth);
            count++;
        }
    }
    return rc;
}

static int tree_check(struct walk *w, uint32_t tree)
{
    const uint8_t *record = w->trees[tree];
    uint32_t flags = kv_get_u16le(record + 4);
    uint32_t depth = kv_get_u16le(record + 6);
    uint64_t rows = kv_get_u64le(record + 32);
    uint64_t root = kv_get_u64le(record + 40);
    bool has_right_flags =
        tree == TREE_FREE ? (flags & TREE_FLAGS) == MDB_INTEGERKEY : flags == 0;

    w->tree = tree;
    w->rows = 0;
    w->has_mark = false;
    if (!has_right_flags || depth > TREE_DEPTH_MAX ||
        (root == NO_ROOT) != (depth == 0)) {
        return fail(w, KV_EDAMAGED, "the root record of %s is invalid", tree_name(w));
    }
    /* The record counts the tree's branch, leaf and overflow pages. */
    for (size_t at = 8; at <= 24; at += 8) {
        w->counted += KV_MIN(kv_get_u64le(record + at), w->last_page);
    }
    if (tree == LMDB_BULK && w->skips_bulk) {
        return 0;
    }
    if (root != NO_ROOT) {
        int rc = pages_walk(w, root, depth);

        if (rc != 0) {
            return rc;
        }
    }
    if (w->rows != rows || (tree == TREE_NAMES && rows != LMDB_CHECK_DATABASES)) {
        return fail(w, KV_EDAMAGED, "the tree of %s has a wrong number of rows",
                    tree_name(w));
    }
    /* Each commit rewrites the marks, so a tree without the newest one is stale. */
    if (tree < MARKED_DATABASES && !w->has_mark) {
        return fail(w, KV_EDAMAGED, "the tree of %s is not from the newest commit",
                    tree_name(w));
    }
    return 0;
}

static int trees_check(struct walk *w)
{
    int rc = tree_check(w, TREE_NAMES);

    for (uint32_t i = 0; rc == 0 && i < LMDB_CHECK_DATABASES; i++) {
        rc = tree_check(w, i);
    }
    if (rc == 0 && !w->skips_freelist) {
        rc = tree_check(w, TREE_FREE);
    }
    if (rc == 0 && META_PAGES + w->counted > w->last_page + 1) {
        return fail(w, KV_EDAMAGED, "the trees count more pages than the file has");
    }
    return rc;
}

/* ---- meta pages ---- */

/* Repeats the read until it is stable, because a commit may be writing the page. */
static int meta_read(struct walk *w, uint32_t number, uint8_t out[META_BYTES])
{
    uint8_t before[META_BYTES] = {0};
    uint32_t page_bytes;

    for (int reads = 0; reads == 0 || memcmp(before, out, META_BYTES) != 0; reads++) {
        int rc;

        if (reads == META_READS_MAX) {
            return fail(w, KV_EIO, "meta page %u keeps changing", number);
        }
        memcpy(before, out, META_BYTES);
        rc = bytes_read(w, number * w->page_bytes, out, META_BYTES);
        if (rc != 0) {
            return rc;
        }
    }
    page_bytes = kv_get_u32le(out + 40);
    if ((kv_get_u16le(out + 10) & PAGE_META) == 0 ||
        kv_get_u32le(out + 16) != META_MAGIC || page_bytes < LMDB_PAGE_BYTES_MIN ||
        page_bytes > LMDB_PAGE_BYTES_MAX || (page_bytes & (page_bytes - 1)) != 0 ||
        (number > 0 && page_bytes != w->page_bytes)) {
        return fail(w, KV_EDAMAGED, "meta page %u is invalid", number);
    }
    w->page_bytes = page_bytes;
    return 0;
}

/* Takes the roots of the newest commit. */
static int metas_check(struct walk *w)
{
    uint8_t metas[META_PAGES][META_BYTES] = {0};
    uint32_t newest;
    int rc = meta_read(w, 0, metas[0]);

    if (rc == 0) {
        rc = meta_read(w, 1, metas[1]);
    }
    if (rc != 0) {
        return rc;
    }
    if (kv_get_u32le(metas[0] + 20) != kv_get_u32le(metas[1] + 20)) {
        return fail(w, KV_EDAMAGED, "the meta pages have different versions");
    }
    if (kv_get_u32le(metas[0] + 20) != DATA_VERSION) {
        return fail(w, KV_EFORMAT, "another version of LMDB wrote the file");
    }
    newest = kv_get_u64le(metas[0] + 144) < kv_get_u64le(metas[1] + 144);
    memcpy(w->trees[TREE_FREE], metas[newest] + 40, TREE_BYTES);
    memcpy(w->trees[TREE_NAMES], metas[newest] + 88, TREE_BYTES);
    w->last_page = kv_get_u64le(metas[newest] + 136);
    w->txn_id = kv_get_u64le(metas[newest] + 144);
    if (w->txn_id % META_PAGES != newest) {
        return fail(w, KV_EDAMAGED, "meta page %u is misplaced", newest);
    }
    return 0;
}

/* Call it after the meta pages were read: a later commit only extends the file. */
static int size_check(struct walk *w)
{
    struct stat st;

    if (fstat(w->c->fd, &st) != 0) {
        return fail(w, KV_EIO, "%s", strerror(errno));
    }
    w->file_pages = (uint64_t)st.st_size / w->page_bytes;
    if (w->last_page < w->file_pages) {
        return 0;
    }
    /* Right after a commit, free pages at the end may still be missing. */
    return fail(w, w->c->is_live ? KV_EIO : KV_EDAMAGED, "the file is truncated");
}

static int file_walk(struct walk *w)
{
    struct stat st;
    int rc;

    w->page_bytes = LMDB_PAGE_BYTES_MIN;
    w->c->detail[0] = 0;
    w->c->is_unreadable = false;
    if (fstat(w->c->fd, &st) == 0 && st.st_size == 0) {
        return 0;
    }
    rc = metas_check(w);
    if (rc == 0) {
        rc = size_check(w);
    }
    if (rc != 0 || w->txn_id == 0) {
        return rc;
    }
    w->seen = kv_mem_zalloc(w->last_page / 8 + 1);
    w->pages = kv_mem_zalloc(TREE_DEPTH_MAX * w->page_bytes);
    w->value = kv_mem_zalloc(VALUE_BYTES);
    if (w->seen == NULL || w->pages == NULL || w->value == NULL) {
        rc = fail(w, KV_ENOMEM, "out of memory");
    } else {
        rc = trees_check(w);
    }
    kv_mem_free(w->seen);
    kv_mem_free(w->pages);
    kv_mem_free(w->value);
    return rc;
}

int lmdb_check_file(struct lmdb_check *c)
{
    struct walk w = {.c = c, .skips_bulk = c->is_brief, .skips_freelist = c->is_brief};

    return file_walk(&w);
}

bool lmdb_check_freelist(struct lmdb_check *c)
{
    struct walk w = {.c = c, .skips_bulk = true};
    int rc = file_walk(&w);

    /* Each commit rewrites the marks, and so frees pages. */
    return rc == 0 && w.freed_by == w.txn_id &&
           META_PAGES + w.counted == w.last_page + 1;
}
