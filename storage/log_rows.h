/* storage/log_rows.h - the part of the log that lies in LMDB: all that has left the
 * journal, and from where on the journal counts.
 *
 * | database | key                         | value                          |
 * |----------|-----------------------------|--------------------------------|
 * | heads    | group u32 BE                | log head (storage/meta.h)      |
 * | entries  | group u32 BE, index u64 BE  | record (raft/record.h)         |
 * | entries  | group 0, index 0            | the clean mark, see below      |
 * | node     | "identity"                  | identity (storage/meta.h)      |
 * | node     | "edge"                      | struct log_edge, with a CRC32C |
 *
 * The clean mark says that the journal holds nothing that LMDB lacks. It has the key of
 * a compacted entry, so every commit with an edge deletes it, also in versions of kvd
 * that do not know the mark.
 *
 * Threads:  log_rows_commit(): one at a time; reading: any, each with a reader.
 */
#ifndef KV_STORAGE_LOG_ROWS_H
#define KV_STORAGE_LOG_ROWS_H

#include "common/base/arena.h"
#include "storage/lmdb_env.h"
#include "storage/log_index.h"
#include "storage/journal_file.h"

/* Where the rows end and the journal begins. */
struct log_edge {
    struct journal_form form;
    struct journal_mark from; /* The first commit of the journal that counts. */
    uint64_t number;     /* The newest commit of this moment, whose heads these are. */
    uint64_t heads_hash; /* Sum over them, and the identity. */
};

struct log_rows {
    struct lmdb_env env;
    uint32_t groups_max;
    /* Known to who commits: */
    uint64_t *heads; /* [groups_max] stored hashes. */
    struct log_rows_span {
        raft_index begin, end;
    } * spans; /* [groups_max] entries lie
                                                        * in [begin, end) only. */
};

struct log_rows_options {
    int dir_fd;       /* Of the data directory. */
    const char *path; /* The environment's folder, ... */
    const char *name; /* ... and below dir_fd. */
    uint64_t map_bytes;
    uint64_t quota_bytes;
    struct ballast *ballast;
    uint32_t groups_max;
};

/* ---- life ---- */

/* Opens or makes it. Errors and out_reason as lmdb_env_open(). */
KV_MUST_CHECK int log_rows_open(struct log_rows *r, const struct log_rows_options *o,
                                const char **out_reason);

/* Also after a failed open, and if it is all zero. */
void log_rows_close(struct log_rows *r);

/* ---- reading ---- */

/* Where the journal begins. 0, KV_ENOTFOUND, KV_EDAMAGED, KV_EIO. */
KV_MUST_CHECK int log_rows_edge(struct log_rows *r, struct log_edge *out);

/* Reads all heads into heads[group]; a damaged one is left out. 0; KV_EFORMAT: there
 * are others than groups_max; KV_EIO. */
KV_MUST_CHECK int log_rows_heads(struct log_rows *r, struct log_head *heads);

/* Copies the identity. *out_bytes 0: there is none. 0, KV_EIO. */
KV_MUST_CHECK int log_rows_identity(struct log_rows *r,
                                    uint8_t out[META_IDENTITY_BYTES_MAX],
                                    uint32_t *out_bytes);

/* The record of an entry: a view until lmdb_read_end(). `reader` has begun.
 * 0, KV_EDAMAGED: it is not there. */
KV_MUST_CHECK int log_rows_get(struct log_rows *r, struct lmdb_reader *reader,
                               group_id group, raft_index index, struct kv_bytes *out);

/* Looks for the clean mark. Returns 0 or an error of lmdb_read_begin(). */
KV_MUST_CHECK int log_rows_is_clean(struct log_rows *r, bool *out);

/* ---- writing ---- */

/* Commits the clean mark. Never uses the ballast, which the next open may need to
 * remove the mark. Errors as log_rows_commit(). */
KV_MUST_CHECK int log_rows_mark_clean(struct log_rows *r);

/* One transaction. */
struct log_rows_write {
    struct log_row {
        group_id group;
        raft_index index;
        struct kv_bytes record; /* Empty: it is deleted. */
    } * rows;
    uint32_t rows_count, rows_cap;
    uint64_t bytes; /* Of the records. */
    /* With an edge: the heads that changed, identity and bases of the same moment. */
    const struct log_edge *edge; /* NULL: rows only. */
    const struct log_moment *moment;
    uint32_t heads_count;
    bool is_urgent;
};

/* Adds a row. 0, KV_ENOMEM. */
KV_MUST_CHECK int log_rows_add(struct log_rows_write *w, group_id group,
                               raft_index index, struct kv_bytes record);

/* Commits it, and forgets the rows in it in any case. With an edge, some compacted
 * entries are deleted, too. 0; KV_ENOSPACE: nothing changed; others are fatal. */
KV_MUST_CHECK int log_rows_commit(struct log_rows *r, struct log_rows_write *w);

/* Would an ordinary write of so many bytes find space? 0, KV_ENOSPACE, fatal ones. */
KV_MUST_CHECK int log_rows_probe(struct log_rows *r, uint64_t bytes);

/* Are there entries up to their group's base? */
bool log_rows_has_old(const struct log_rows *r, const raft_index *bases);

#endif
