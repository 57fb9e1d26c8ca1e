/* storage/disklog.h - the log of all groups: the newest commits in a journal, the rest
 * in LMDB.
 *
 *   commit ──one write, one sync──► log/NONCE.journal   the newest commits
 *                                        │ disklog_move.c: what is still part of a log
 *                                        ▼
 *                                   log/data.mdb     all else (storage/log_rows.h)
 *
 * One commit is one frame (storage/frame.h) in the journal. What the log says, and
 * where its entries lie, is known in memory (storage/log_index.h), which follows the
 * disk. Each frame has a hash over the heads of all groups behind it, so that a lost
 * term or vote is noticed at open.
 *
 * The journal's space is used again when a durable transaction names a place behind it
 * from which on the journal counts, and nothing else frees it. A reader that finds an
 * entry written over meanwhile looks again: it is a row by then.
 *
 * A commit that is too long for the journal is a transaction of its own, when the
 * journal is empty. Without a journal (journal.form.bytes is 0) every commit is.
 *
 * Threads:  by verb, as storage/store.h says. Locks: writer before mover.
 */
#ifndef KV_STORAGE_DISKLOG_H
#define KV_STORAGE_DISKLOG_H

#include "storage/frame.h"
#include "storage/log_rows.h"
#include "storage/log_scan.h"
#include "storage/store.h"

/* What a commit is going to do; kept for its memory. */
struct log_plan {
    struct plan_item {
        group_id group;
        raft_index index;
        struct kv_bytes record; /* Borrowed for the commit. */
    } * items;                  /* [items_cap], entries in the order of their writes. */
    struct log_place *places;   /* [items_cap], where they lie then. */
    size_t items_count, items_cap;
    uint64_t records_bytes;
    struct log_change *changes; /* [changes_cap], one per write. */
    size_t changes_count, changes_cap;
    uint32_t *newest; /* [groups_max] the group's last change, from 1 on; 0: none. */
    uint8_t *out;     /* The frame under construction. */
    size_t out_cap;
};

/* Reads entries for one thread; what it returns is valid until its next use. */
struct log_reader {
    struct lmdb_reader rows;
    bool has_begun; /* A read transaction, which sees all that was a row then. */
    bool on_disk;   /* Not what is in memory, which may be better. */
    uint8_t *bytes; /* A record out of the journal. */
    size_t cap;
};

/* What leaves the journal. */
struct log_mover {
    pthread_mutex_t
        lock; /* Guards all of it, log_rows_commit(), and the journal's begin. */
    struct log_reader reader;
    struct log_rows_write write;
    struct arena arena; /* Its records. */
    struct log_moment moment;
};

struct disklog {
    struct log_index index;
    struct log_rows rows;
    struct journal_file journal;
    struct ballast *ballast;
    struct log_mover mover;
    struct log_reader loop; /* Loop thread. */
    struct log_reader side; /* Checkpoint thread, as what follows. */
    uint64_t side_commit;   /* Whose directory it has looked at. */
    pthread_mutex_t writer; /* Held from begin to end of a verb that writes. Guards: */
    struct log_plan plan;
    struct log_reader own;
    bool is_synced; /* False: a planted bug. */
    bool is_open;
    /* For disklog_is_old(), entries in LMDB count as written at this journal place. */
    _Atomic uint64_t rows_place;
    _Atomic uint64_t commits; /* Since open. */
    atomic_bool is_broken;    /* A write or sync failed: nothing may follow it. */
};

struct disklog_options {
    int dir_fd;             /* Of the data directory. */
    const char *dir;        /* Its path. */
    uint64_t map_bytes;     /* Of LMDB. */
    uint64_t quota_bytes;   /* Ordinary writes stop there; with the journal. */
    uint64_t journal_bytes; /* As in struct store_options. */
    uint64_t nonce_seed;
    uint32_t groups_max;
    struct ballast *ballast;
};

/* ---- life ---- */

/* Opens the folder log/, or makes it; takes over one of format 1 (storage/log_v1.h).
 * out_reason  a static text for what went wrong.
 * Returns 0, KV_EDAMAGED (a term or vote may be lost), KV_ELOST, KV_EFORMAT,
 * KV_ENOSPACE, KV_ENOMEM, KV_EIO. */
KV_MUST_CHECK int disklog_open(struct disklog *l, const struct disklog_options *o,
                               const char **out_reason);

/* Also after a failed open, and if all is zero. */
void disklog_close(struct disklog *l);

/* ---- verbs of struct store_ops ---- */

int disklog_write(struct store *s, const struct log_write *writes, size_t count);
int disklog_load(struct store *s, group_id group, struct log_state *out);
int disklog_meta(struct store *s, group_id group, raft_index index,
                 struct raft_meta *out);
int disklog_read(struct store *s, group_id group, raft_index begin, raft_index end,
                 size_t bytes_max, struct arena *arena, struct kv_bytes **out_records,
                 uint32_t *out_count);
bool disklog_is_old(struct store *s, group_id group, raft_index index);
int disklog_flush(struct store *s, bool *out_more);
int disklog_repair(struct store *s, group_id group, raft_index index,
                   struct kv_bytes record);

/* ---- the rest of storage/ ---- */

struct raft_meta disklog_meta_of(const struct raft_entry *e);

/* Stores the identity in a commit of its own. 0, KV_ENOSPACE, fatal ones. */
KV_MUST_CHECK int disklog_identity_save(struct disklog *l, struct kv_bytes record);

/* Looks for damage: disklog_find() for the checkpoint thread. *out_bytes: of a whole
 * record. */
KV_MUST_CHECK int disklog_check(struct disklog *l, group_id group, raft_index index,
                                size_t *out_bytes);

/* Makes room in the journal when half of it is in use, or deletes compacted entries; a
 * bounded step. Checkpoint thread. */
KV_MUST_CHECK int disklog_sweep(struct disklog *l, bool *out_more);

/* Implements store_seal(). */
KV_MUST_CHECK int disklog_seal(struct disklog *l);

/* ---- disklog_read.c ---- */

/* Reads and checks the entry that lies at `place`. 0; KV_EDAMAGED: so it is, or it went
 * elsewhere meanwhile; KV_EFORMAT, KV_ENOMEM, KV_EIO. */
KV_MUST_CHECK int log_reader_entry(struct disklog *l, struct log_reader *r,
                                   group_id group, raft_index index,
                                   const struct log_place *place,
                                   struct log_found *out);
/* Reads head and directory of the frame of a commit in the journal. 0, KV_EDAMAGED,
 * KV_EFORMAT, KV_ENOMEM. */
KV_MUST_CHECK int log_reader_frame(struct disklog *l, struct log_reader *r,
                                   uint64_t commit, const uint8_t **out_at,
                                   struct frame *out);
/* Finds an entry, and checks it against its neighbour. 0; KV_ECOMPACTED, KV_ENOTFOUND:
 * it is no part of the log; KV_EDAMAGED, others. */
KV_MUST_CHECK int disklog_find(struct disklog *l, struct log_reader *r, group_id group,
                               raft_index index, struct log_found *out);
/* Between uses: rows that others delete can be used again. */
void log_reader_end(struct log_reader *r);
void log_reader_close(struct log_reader *r);

/* ---- disklog_move.c ---- */

KV_MUST_CHECK int log_mover_open(struct disklog *l);
void log_mover_close(struct log_mover *m);

/* Waits until the journal has room for `bytes`; moves entries for that if it must.
 * is_urgent  may use the space that is kept for what frees space.
 * 0; KV_ENOSPACE; fatal ones. The writer's lock is held. */
KV_MUST_CHECK int disklog_room(struct disklog *l, uint64_t bytes, bool is_urgent);

/* Empties the journal for good: `next`, which is new, takes its place at the next open.
 * 0, KV_ENOSPACE, fatal ones. */
KV_MUST_CHECK int disklog_empty(struct disklog *l, const struct journal_form *next);

/* Durably removes the clean mark; must precede the first write to the journal.
 * Returns 0, KV_ENOSPACE or a fatal error. */
KV_MUST_CHECK int disklog_unseal(struct disklog *l);

/* Empties the journal, and commits what the plan holds as rows. frame: of the commit;
 * the plan's heads have their hashes. identity: empty if unchanged. The caller holds
 * the mover's lock until the index has the commit; otherwise a sweep could store the
 * index's older heads over it. 0, KV_ENOSPACE, fatal ones. */
KV_MUST_CHECK int disklog_commit_rows(struct disklog *l, const struct frame *frame,
                                      struct kv_bytes identity, bool is_urgent);

#endif
