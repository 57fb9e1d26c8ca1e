/* jepsen/env/blocks.h - a copy of one of a node's data files, with the kind of each
 * block.
 *
 * The formats are decoded here independently of storage/, and without trusting the
 * file. LMDB's pages must have 4 KiB.
 *
 * Threads:  any.
 */
#ifndef KV_JEPSEN_ENV_BLOCKS_H
#define KV_JEPSEN_ENV_BLOCKS_H

#include "jepsen/env/cluster.h"

enum {
    BLOCK_BYTES = 4096,
    BLOCKS_RECENT = 32, /* Older blocks of the journal may no longer be needed. */
};

enum blocks_file {
    BLOCKS_JOURNAL,
    BLOCKS_LOG,
    BLOCKS_STATE,
};

enum block_kind {
    BLOCK_UNUSED,
    BLOCK_COMMIT, /* Of a recent commit in the journal, but never of the last one. */
    BLOCK_LEAF,   /* These three hold the log's entries or the state's rows. */
    BLOCK_BRANCH,
    BLOCK_OVERFLOW,
    BLOCK_FREELIST,
    BLOCK_CATALOG, /* Of LMDB's list of databases, or of a small database. */
    BLOCK_META,
};

struct blocks {
    char path[2 * CLUSTER_PATH_BYTES];
    size_t count;
    uint8_t *data;
    uint8_t *kinds; /* An enum block_kind for each block. */
};

/* Replaces *b, which is zeroed or the result of an earlier call, by the file's present
 * contents. The kinds are reliable only if the node is stopped or paused. After a
 * failure, *b has no blocks. */
KV_MUST_CHECK bool blocks_read(struct blocks *b, const char *data_dir,
                               enum blocks_file file);
void blocks_close(struct blocks *b);

/* Returns a block's bytes; zeros beyond the end of the file. */
const uint8_t *blocks_at(const struct blocks *b, size_t number);

/* Overwrites a block in the file, but not in the copy. */
KV_MUST_CHECK bool blocks_write(const struct blocks *b, size_t number,
                                const uint8_t *bytes);

/* The keys of a leaf. block_key() returns NULL if the key is not within the page. */
uint32_t block_keys_count(const uint8_t *page);
const uint8_t *block_key(const uint8_t *page, uint32_t index, size_t *out_bytes);

const char *blocks_file_name(enum blocks_file file);
const char *block_kind_name(enum block_kind kind);

#endif
