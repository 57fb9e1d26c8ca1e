/* jepsen/env/blocks.c - finds the kind of each block in the journal and in LMDB. */
#include "jepsen/env/blocks.h"

#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/bytes.h"

enum {
    JOURNAL_PLACE_AT = 496, /* In a sector: the place of its commit. */

    PAGE_FLAGS_AT = 10,
    PAGE_LOWER_AT = 12,
    PAGE_HEADER_BYTES = 16,
    PAGE_IS_BRANCH = 1,

    NODE_FLAGS_AT = 4, /* After the size of the value, or the number of the child. */
    NODE_KEY_BYTES_AT = 6,
    NODE_HEADER_BYTES = 8,
    NODE_HAS_OVERFLOW = 1,
    NODE_IS_DATABASE = 2,

    DATABASE_ROOT_AT = 40,
    DATABASE_BYTES = 48,
    META_FREELIST_AT = 40,
    META_CATALOG_AT = META_FREELIST_AT + DATABASE_BYTES,
    META_TXN_AT = 144,
    DEPTH_MAX = 16,
};

const char *blocks_file_name(enum blocks_file file)
{
    static const char *const names[] = {"journal", "log", "state"};

    return names[file];
}

const char *block_kind_name(enum block_kind kind)
{
    static const char *const names[] = {"unused",   "commit",   "leaf",    "branch",
                                        "overflow", "freelist", "catalog", "meta"};

    return names[kind];
}

const uint8_t *blocks_at(const struct blocks *b, size_t number)
{
    static const uint8_t zeros[BLOCK_BYTES];

    return number < b->count ? b->data + number * BLOCK_BYTES : zeros;
}

/* ---- the journal ---- */

static void journal_classify(struct blocks *b)
{
    uint64_t last = 0;

    for (size_t i = 0; i < b->count; i++) {
        last = KV_MAX(last, kv_get_u64le(blocks_at(b, i) + JOURNAL_PLACE_AT));
    }
    for (size_t i = 0; i < b->count; i++) {
        uint64_t place = kv_get_u64le(blocks_at(b, i) + JOURNAL_PLACE_AT);

        if (place < last && last - place <= (uint64_t)BLOCKS_RECENT * BLOCK_BYTES) {
            b->kinds[i] = BLOCK_COMMIT;
        }
    }
}

/* ---- LMDB ---- */

static size_t u16_at(const uint8_t *p)
{
    return (size_t)p[0] | (size_t)p[1] << 8;
}

uint32_t block_keys_count(const uint8_t *page)
{
    size_t lower = u16_at(page + PAGE_LOWER_AT);

    if (lower < PAGE_HEADER_BYTES || lower > BLOCK_BYTES) {
        return 0;
    }
    return (uint32_t)(lower - PAGE_HEADER_BYTES) / 2;
}

const uint8_t *block_key(const uint8_t *page, uint32_t index, size_t *out_bytes)
{
    size_t node = u16_at(page + PAGE_HEADER_BYTES + 2 * (size_t)index);
    size_t bytes;

    if (node + NODE_HEADER_BYTES > BLOCK_BYTES) {
        return NULL;
    }
    bytes = u16_at(page + node + NODE_KEY_BYTES_AT);
    if (node + NODE_HEADER_BYTES + bytes > BLOCK_BYTES) {
        return NULL;
    }
    *out_bytes = bytes;
    return page + node + NODE_HEADER_BYTES;
}

static void overflow_mark(struct blocks *b, uint64_t first, uint64_t value_bytes,
                          enum block_kind kind)
{
    uint64_t pages = (PAGE_HEADER_BYTES + value_bytes + BLOCK_BYTES - 1) / BLOCK_BYTES;

    for (uint64_t i = first; i < b->count && i - first < pages; i++) {
        b->kinds[i] = (uint8_t)kind;
    }
}

static bool is_large_database(const uint8_t *name, size_t bytes)
{
    return kv_bytes_equal(kv_bytes(name, bytes), kv_bytes_str("rows")) ||
           kv_bytes_equal(kv_bytes(name, bytes), kv_bytes_str("entries"));
}

/* Marks a tree's pages as `kind`. With BLOCK_LEAF, each page gets its own kind. */
static void tree_classify(struct blocks *b, uint64_t number, enum block_kind kind,
                          int depth)
{
    const uint8_t *page = blocks_at(b, number);
    const bool is_branch = (u16_at(page + PAGE_FLAGS_AT) & PAGE_IS_BRANCH) != 0;

    if (number >= b->count || b->kinds[number] != BLOCK_UNUSED || depth > DEPTH_MAX) {
        return;
    }
    b->kinds[number] = (uint8_t)(kind == BLOCK_LEAF && is_branch ? BLOCK_BRANCH : kind);
    for (uint32_t i = 0; i < block_keys_count(page); i++) {
        size_t key_bytes = 0, flags, value_bytes_max;
        const uint8_t *key = block_key(page, i, &key_bytes);
        const uint8_t *node, *value;

        if (key == NULL) {
            continue;
        }
        node = key - NODE_HEADER_BYTES;
        value = key + key_bytes;
        flags = u16_at(node + NODE_FLAGS_AT);
        value_bytes_max = (size_t)(page + BLOCK_BYTES - value);
        if (is_branch) {
            tree_classify(b, kv_get_u32le(node), kind, depth + 1);
        } else if ((flags & NODE_HAS_OVERFLOW) != 0 &&
                   value_bytes_max >= sizeof(uint64_t)) {
            overflow_mark(b, kv_get_u64le(value), kv_get_u32le(node),
                          kind == BLOCK_LEAF ? BLOCK_OVERFLOW : kind);
        } else if ((flags & NODE_IS_DATABASE) != 0 &&
                   value_bytes_max >= DATABASE_BYTES) {
            tree_classify(b, kv_get_u64le(value + DATABASE_ROOT_AT),
                          is_large_database(key, key_bytes) ? BLOCK_LEAF : kind,
                          depth + 1);
        }
    }
}

static void lmdb_classify(struct blocks *b)
{
    const uint8_t *meta = blocks_at(b, 0);

    if (kv_get_u64le(blocks_at(b, 1) + META_TXN_AT) >
        kv_get_u64le(meta + META_TXN_AT)) {
        meta = blocks_at(b, 1);
    }
    b->kinds[0] = b->kinds[1] = BLOCK_META;
    tree_classify(b, kv_get_u64le(meta + META_FREELIST_AT + DATABASE_ROOT_AT),
                  BLOCK_FREELIST, 0);
    tree_classify(b, kv_get_u64le(meta + META_CATALOG_AT + DATABASE_ROOT_AT),
                  BLOCK_CATALOG, 0);
}

/* ---- files ---- */

static bool path_find(struct blocks *b, const char *data_dir, enum blocks_file file)
{
    glob_t found;

    if (file != BLOCKS_JOURNAL) {
        snprintf(b->path, sizeof b->path, "%s/%s/data.mdb", data_dir,
                 blocks_file_name(file));
        return true;
    }
    snprintf(b->path, sizeof b->path, "%s/log/*.journal", data_dir);
    if (glob(b->path, 0, NULL, &found) != 0) {
        return false;
    }
    snprintf(b->path, sizeof b->path, "%s", found.gl_pathv[0]);
    globfree(&found);
    return true;
}

static bool contents_read(struct blocks *b, int fd)
{
    struct stat st;

    if (fstat(fd, &st) != 0 || st.st_size < (off_t)2 * BLOCK_BYTES) {
        return false;
    }
    b->count = (size_t)st.st_size / BLOCK_BYTES;
    b->data = kv_mem_zalloc((size_t)st.st_size);
    b->kinds = kv_mem_zalloc(b->count);
    if (b->data == NULL || b->kinds == NULL) {
        return false;
    }
    return pread(fd, b->data, (size_t)st.st_size, 0) == st.st_size;
}

bool blocks_read(struct blocks *b, const char *data_dir, enum blocks_file file)
{
    bool is_read;
    int fd;

    blocks_close(b);
    if (!path_find(b, data_dir, file)) {
        return false;
    }
    fd = open(b->path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    is_read = contents_read(b, fd);
    (void)close(fd);
    if (!is_read) {
        blocks_close(b);
    } else if (file == BLOCKS_JOURNAL) {
        journal_classify(b);
    } else {
        lmdb_classify(b);
    }
    return is_read;
}

void blocks_close(struct blocks *b)
{
    kv_mem_free(b->data);
    kv_mem_free(b->kinds);
    *b = (struct blocks){0};
}

bool blocks_write(const struct blocks *b, size_t number, const uint8_t *bytes)
{
    int fd = open(b->path, O_WRONLY | O_CLOEXEC);
    ssize_t wrote;

    if (fd < 0) {
        return false;
    }
    wrote = pwrite(fd, bytes, BLOCK_BYTES, (off_t)(number * BLOCK_BYTES));
    (void)close(fd);
    return wrote == BLOCK_BYTES;
}
