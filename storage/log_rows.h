/* storage/log_rows.h - the part of the log that is stored in LMDB: the entries that
 * have left the journal, and the boundary, which records where the journal starts.
 *
 *   database  key                         value
 *   heads     group u32 BE                log head (storage/meta.h)
 *   entries   group u32 BE, index u64 BE  record (raft/record.h)
 *   entries   group 0, index 0            the clean mark
 *   node      "identity"                  identity (storage/meta.h)
 *   node      "edge"                      struct log_boundary, with a CRC32C
 *
 * The clean mark states that the journal holds nothing that LMDB lacks. It has the key
 * of a compacted entry, so every commit with a boundary deletes it, even in versions of
 * kvd that do not know the mark.
 *
 * Threads: one writer at a time; any thread may read with its own reader. */
#ifndef KV_STORAGE_LOG_ROWS_H
#define KV_STORAGE_LOG_ROWS_H

#include "common/base/arena.h"
#include "storage/lmdb_env.h"
#include "storage/lmdb_warm.h"
#include "storage/log_index.h"
#include "storage/journal_file.h"

#define LOG_ROWS_KEY_BYTES 12 /* Of an entry. */

/* The boundary between LMDB and the journal. */
struct log_boundary {
    struct journal_form form;
    struct journal_position from; /* The journal's first live commit. */
    uint64_t number;              /* The commit that the stored heads reflect. */
    uint64_t heads_hash; /* Sum of the hashes of those heads and the identity. */
};

struct log_rows {
    struct lmdb_env env;
    uint32_t groups_max;
    /* Used only by the writer: */
    uint64_t *heads; /* [groups_max] hashes of the stored heads. */
    struct log_rows_bounds {
        raft_index begin, end;
    } * spans; /* [groups_max] bounds on the stored indexes. */
};

struct log_rows_options {
    int dir_fd;       /* The data directory. */
    const char *path; /* The environment's directory. */
    const char *name; /* That directory, relative to dir_fd. */
    uint64_t map_bytes;
    uint64_t quota_bytes;
    struct ballast *ballast;
    uint32_t groups_max;
    bool is_read_only;
};

/* ---- open and close ---- */

/* Opens or creates the environment. Errors and *out_reason as lmdb_env_open(). */
KV_MUST_CHECK int log_rows_open(struct log_rows *r, const struct log_rows_options *o,
                                const char **out_reason);

/* Also safe after a failed open and on a zeroed struct. */
void log_rows_close(struct log_rows *r);

/* ---- reading ---- */

/* Returns 0, KV_ENOTFOUND, KV_EDAMAGED, KV_EFORMAT or KV_EIO. */
KV_MUST_CHECK int log_rows_boundary(struct log_rows *r, struct log_boundary *out);

/* Reads each head into heads[group], skipping damaged ones. Returns 0, KV_EFORMAT (a
 * group is not below groups_max), KV_EDAMAGED or KV_EIO. */
KV_MUST_CHECK int log_rows_heads(struct log_rows *r, struct log_head *heads);

/* Copies the identity; *out_bytes is 0 if there is none. Returns 0 or KV_EIO. */
KV_MUST_CHECK int log_rows_identity(struct log_rows *r,
                                    uint8_t out[META_IDENTITY_BYTES_MAX],
                                    uint32_t *out_bytes);

/* Gets an entry's record, valid until lmdb_read_end(). `reader` must be in a
 * transaction. Returns KV_EDAMAGED if the entry is missing. */
KV_MUST_CHECK int log_rows_get(struct log_rows *r, struct lmdb_reader *reader,
                               group_id group, raft_index index, struct kv_bytes *out);

/* Returns the span of up to `count` entries from `index` on; its key lies in `room`. */
struct lmdb_span log_rows_span(group_id group, raft_index index, uint32_t count,
                               size_t bytes_max, uint8_t room[LOG_ROWS_KEY_BYTES]);

/* Checks for the clean mark. Returns 0 or an error of lmdb_read_begin(). */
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
        struct kv_bytes record; /* Empty: delete the row. */
    } * rows;
    uint32_t rows_count, rows_cap;
    uint64_t bytes; /* Total size of the records. */
    /* With a boundary, `moment` supplies the changed heads, the identity and the
     * bases. */
    const struct log_boundary *boundary; /* NULL: rows only. */
    const struct log_moment *moment;
    uint32_t heads_count;
    bool is_urgent;
};

/* Adds a row; `record` is borrowed until the commit. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int log_rows_add(struct log_rows_write *w, group_id group,
                               raft_index index, struct kv_bytes record);

/* Commits `w` and clears its rows, even on failure. With a boundary, also deletes a
 * batch of compacted entries. Returns 0, KV_ENOSPACE (nothing changed) or a fatal
 * error. */
KV_MUST_CHECK int log_rows_commit(struct log_rows *r, struct log_rows_write *w);

/* Tests whether an ordinary write of `bytes` fits. Errors as log_rows_commit(). */
KV_MUST_CHECK int log_rows_probe(struct log_rows *r, uint64_t bytes);

/* Returns true if compacted entries (at or below bases[group]) may still be stored. */
bool log_rows_has_compacted(const struct log_rows *r, const raft_index *bases);

#endif
