/* storage/disklog.h - the Raft log of all groups: a write-ahead journal before LMDB.
 *
 *   commit ──one durable write──► log/NONCE.journal   the newest commits
 *                                      │ disklog_move.c: entries not yet compacted
 *                                      ▼
 *                                 log/data.mdb        the rest (storage/log_rows.h)
 *
 * Each commit is one frame (storage/frame.h) in the journal. An in-memory index
 * (storage/log_index.h) holds each group's head (term, vote, base, last entry) and the
 * location of its entries; it is updated once the commit is durable. Every frame has a
 * hash of all heads, so that a lost term or vote is detected at open.
 *
 * Journal space is reused only after a durable LMDB transaction has moved the journal's
 * start past it. A reader whose entry was overwritten meanwhile retries and finds it in
 * LMDB.
 *
 * A commit that is too large for the journal is a direct commit: the journal is emptied
 * and the commit becomes one LMDB transaction. Without a journal (journal.form.bytes is
 * 0) every commit is direct.
 *
 * Threads: per operation, see storage/store.h. Lock order: writer, then mover. */
#ifndef KV_STORAGE_DISKLOG_H
#define KV_STORAGE_DISKLOG_H

#include "storage/frame.h"
#include "storage/log_rows.h"
#include "storage/log_scan.h"
#include "storage/log_terms.h"
#include "storage/store.h"

/* The commit being prepared. Its buffers are reused between commits. */
struct log_plan {
    struct plan_item {
        group_id group;
        raft_index index;
        struct kv_bytes record; /* Borrowed for the commit. */
    } * items;                  /* [items_cap] entries in write order. */
    struct log_place *places;   /* [items_cap] their locations once written. */
    size_t items_count, items_cap;
    uint64_t records_bytes;
    struct log_change *changes; /* [changes_cap], one per write. */
    size_t changes_count, changes_cap;
    uint32_t *newest; /* [groups_max] 1-based index of the last change; 0: none. */
    uint8_t *out;     /* The frame under construction. */
    size_t out_cap;
    _Atomic size_t
        out_first_bytes; /* Of the commit that made `out` grow. Any thread. */
};

/* Reads entries for one thread. Results are valid until the reader's next use. */
struct log_reader {
    struct lmdb_reader rows;
    bool has_begun; /* An LMDB read transaction is open. */
    bool on_disk;   /* Bypass the journal's cache, which could hide damage. */
    uint8_t *bytes; /* Buffer for data read from the journal. */
    size_t cap;
    /* The proofs hold for this group, until log_index.moves changes. */
    struct log_terms terms;
    group_id terms_group;
    uint64_t terms_moves;
};

/* State for moving entries from the journal into LMDB. */
struct log_mover {
    pthread_mutex_t lock; /* Also guards log_rows_commit() and the journal's start. */
    struct log_reader reader;
    struct log_rows_write write;
    struct arena arena; /* Holds the records of `write`. */
    struct log_moment moment;
};

struct disklog {
    struct log_index index;
    struct log_rows rows;
    struct journal_file journal;
    struct ballast *ballast;
    struct log_mover mover;
    struct log_reader loop; /* Loop thread. */
    struct log_reader side; /* Checkpoint thread, as is the next field. */
    uint64_t side_commit;   /* The last commit whose frame directory was verified. */
    pthread_mutex_t writer; /* Held during each write operation. Guards the next two. */
    struct log_plan plan;
    struct log_reader own;
    bool is_open;
    bool is_read_only;
    char file_read[JOURNAL_NAME_BYTES]; /* The file that opening read last, or "". */
    char reason[160];                   /* Why opening failed, with that file. */
    /* For disklog_is_old(), entries in LMDB count as written at this journal place. */
    _Atomic uint64_t rows_place;
    _Atomic uint64_t commits; /* Since open. */
    atomic_bool is_direct;    /* A direct commit holds the mover's lock. */
    atomic_bool is_broken;    /* A write or fsync failed; no write may follow. */
};

struct disklog_options {
    int dir_fd;             /* The data directory. */
    const char *dir;        /* Its path. */
    uint64_t map_bytes;     /* Size of LMDB's map. */
    uint64_t quota_bytes;   /* Limit for ordinary writes, journal included. */
    uint64_t journal_bytes; /* As in struct store_options. */
    uint64_t nonce_seed;
    uint32_t groups_max;
    struct ballast *ballast;
    bool is_read_only; /* For disklog_inspect(). */
};

/* ---- open and close ---- */

/* Opens or creates log/, and migrates a log of format 1 (legacy/log_v1.h). On failure,
 * *out_reason is a string, possibly empty, that lives as long as `l`. Returns 0,
 * KV_EDAMAGED (a term or vote may be lost; the reason names the file), KV_ELOST,
 * KV_EFORMAT, KV_ENOSPACE, KV_ENOMEM or KV_EIO. */
KV_MUST_CHECK int disklog_open(struct disklog *l, const struct disklog_options *o,
                               const char **out_reason);

/* Opens an existing log only to read it: no file changes. Errors as disklog_open(). */
KV_MUST_CHECK int disklog_inspect(struct disklog *l, const struct disklog_options *o,
                                  const char **out_reason);

/* Also safe after a failed open and on a zeroed struct. */
void disklog_close(struct disklog *l);

/* ---- operations of struct store_ops ---- */

int disklog_write(struct store *s, const struct log_write *writes, size_t count);
int disklog_load(struct store *s, group_id group, struct log_state *out);
int disklog_meta(struct store *s, group_id group, raft_index index,
                 struct raft_meta *out);
int disklog_read(struct store *s, group_id group, raft_index begin, raft_index end,
                 size_t bytes_max, struct arena *arena, struct kv_bytes **out_records,
                 uint32_t *out_count);
void disklog_sizes(struct store *s, group_id group, raft_index begin, uint32_t count,
                   uint32_t *out_sizes);
bool disklog_is_old(struct store *s, group_id group, raft_index index);
int disklog_flush(struct store *s, bool *out_more);
int disklog_sweep(struct store *s, bool *out_more);
int disklog_repair(struct store *s, group_id group, raft_index index,
                   struct kv_bytes record);

/* ---- used by the rest of storage/ ---- */

struct raft_meta disklog_meta_of(const struct raft_entry *e);

/* Stores the identity in its own commit. Returns 0, KV_ENOSPACE or a fatal error. */
KV_MUST_CHECK int disklog_identity_save(struct disklog *l, struct kv_bytes record);

/* Verifies an entry on disk for the scrubber, on the checkpoint thread. *out_bytes is
 * the size of an intact record. Errors as disklog_find(). */
KV_MUST_CHECK int disklog_check(struct disklog *l, group_id group, raft_index index,
                                size_t *out_bytes);

/* Returns store_stats.journal_room_bytes. Any thread. */
uint64_t disklog_room_bytes(struct disklog *l);

/* Implements store_seal(). */
KV_MUST_CHECK int disklog_seal(struct disklog *l);

/* ---- disklog_read.c ---- */

/* Reads and verifies the entry at `place`. Returns 0, KV_EDAMAGED (also if the entry
 * has moved meanwhile), KV_EFORMAT, KV_ENOMEM or KV_EIO. */
KV_MUST_CHECK int log_reader_entry(struct disklog *l, struct log_reader *r,
                                   group_id group, raft_index index,
                                   const struct log_place *place,
                                   struct log_found *out);
/* Reads the header and directory of the frame at journal place `commit`. Returns 0,
 * KV_EDAMAGED, KV_EFORMAT or KV_ENOMEM. */
KV_MUST_CHECK int log_reader_frame(struct disklog *l, struct log_reader *r,
                                   uint64_t commit, const uint8_t **out_at,
                                   struct frame *out);
/* Reads an entry and verifies that it was not replaced. Returns KV_ECOMPACTED or
 * KV_ENOTFOUND if `index` is outside the log, otherwise as log_reader_entry(). */
KV_MUST_CHECK int disklog_find(struct disklog *l, struct log_reader *r, group_id group,
                               raft_index index, struct log_found *out);
/* Ends the read transaction, so that LMDB can reuse freed pages. */
void log_reader_end(struct log_reader *r);
void log_reader_close(struct log_reader *r);

/* ---- disklog_move.c ---- */

KV_MUST_CHECK int log_mover_open(struct disklog *l);
void log_mover_close(struct log_mover *m);

/* Ensures that the journal has `bytes` free, moving entries into LMDB if necessary.
 * Urgent writes may use the journal's reserve. The caller holds the writer lock.
 * Returns 0, KV_ENOSPACE or a fatal error. */
KV_MUST_CHECK int disklog_reserve(struct disklog *l, uint64_t bytes, bool is_urgent);

/* Empties the journal permanently; the new journal `next` replaces it at the next open.
 * Returns 0, KV_ENOSPACE or a fatal error. */
KV_MUST_CHECK int disklog_empty(struct disklog *l, const struct journal_form *next);

/* Durably removes the clean mark; must precede the first write to the journal.
 * Returns 0, KV_ENOSPACE or a fatal error. */
KV_MUST_CHECK int disklog_unseal(struct disklog *l);

/* Empties the journal and commits the plan, described by `frame`, directly to LMDB. The
 * plan's head hashes must be set; `identity` is empty if unchanged. The caller holds
 * the mover's lock until the index has the commit, or a sweep could overwrite it with
 * the index's older heads. Returns 0, KV_ENOSPACE or a fatal error. */
KV_MUST_CHECK int disklog_commit_rows(struct disklog *l, const struct frame *frame,
                                      struct kv_bytes identity, bool is_urgent);

#endif
