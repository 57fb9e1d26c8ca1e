/* storage/lmdb_check.h - checks the structure of an LMDB file without using LMDB.
 *
 * LMDB trusts its pages: on a damaged one it may abort, crash or loop. This check reads
 * the file with pread(), and validates each page before it follows a reference in it.
 * It visits no page twice, so it always ends. It needs 3 MiB and one bit per page.
 *
 * It reports only what no sequence of commits and crashes can produce. Pages that are
 * neither free nor in use are no damage, because they do no harm.
 *
 * Threads: any. */
#ifndef KV_STORAGE_LMDB_CHECK_H
#define KV_STORAGE_LMDB_CHECK_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/base/check.h"

enum {
    LMDB_CHECK_DATABASES = 3, /* Of log/ and of state/. The first two have marks. */
    LMDB_CHECK_DETAIL_BYTES = 160,
};

struct lmdb_check {
    int fd;
    const char *databases[LMDB_CHECK_DATABASES];
    /* Commits may run meanwhile. The caller holds a read transaction, so that they
     * reuse no page. */
    bool is_live;
    bool is_brief; /* Skips the second database, which is large, and the freelist. */
    const atomic_bool *is_canceled; /* May be NULL. */
    /* If not NULL, receives each row except the marks, by database and in key order. A
     * value of 2 MiB or more is passed as empty. Returns false if no such row can be in
     * that database. */
    bool (*visit)(void *ctx, uint32_t database, struct kv_bytes key,
                  struct kv_bytes value);
    void *ctx;
    char detail[LMDB_CHECK_DETAIL_BYTES]; /* Out: why the result is not 0. */
    bool is_unreadable;                   /* Out: that is a read error. */
};

/* Checks the newest commit: meta pages, trees, overflow pages, marks and freelist.
 * Returns 0 or KV_EDAMAGED; a bad block (file_has_bad_block()) is damage. All other
 * results say nothing about the file: KV_ENOMEM, KV_EIO, KV_EFORMAT (another version of
 * LMDB) and KV_ECLOSED (canceled). An empty file is a new environment. */
KV_MUST_CHECK int lmdb_check_file(struct lmdb_check *c);

/* Checks all but the second database. Returns true if the freelist is from the newest
 * commit and has exactly as many pages as the trees leave. False confirms no damage:
 * only lmdb_check_file() does. */
bool lmdb_check_freelist(struct lmdb_check *c);

#endif
