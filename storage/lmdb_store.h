/* storage/lmdb_store.h - what the files of the LMDB store share. Private to storage/.
 *
 * Databases of the state environment: "groups" (group u32 BE -> state record of
 * storage/meta.h), "rows" (group u32 BE, generation u32 BE, kind u8, key -> row record
 * of storage/row.h), "node" ("identity", and notes by name). The log has an environment
 * of its own: storage/log_rows.h.
 */
#ifndef KV_STORAGE_LMDB_STORE_H
#define KV_STORAGE_LMDB_STORE_H

#include <pthread.h>

#include "raft/record.h"
#include "storage/discarded_files.h"
#include "storage/disklog.h"
#include "storage/hash_index.h"
#include "storage/lmdb_env.h"
#include "storage/lmdb_warm.h"
#include "storage/notes_copy.h"
#include "storage/row.h"
#include "storage/state_rebuild.h"
#include "storage/store.h"

enum {
    STATE_GROUPS = 0, /* Places in lmdb_env.dbis. */
    STATE_ROWS = 1,
    STATE_NODE = 2,
    STATE_KEY_HEAD_BYTES = 9,
    STATE_KEY_BYTES_MAX = STATE_KEY_HEAD_BYTES + ROW_BEGIN_BYTES_MAX,
    NOTE_RECORD_BYTES_MAX = 4 + STORE_NOTE_BYTES_MAX, /* With its checksum. */
    SWEEP_STEP = 1024, /* Rows that one commit deletes behind the scenes. */
};
_Static_assert(STATE_KEY_HEAD_BYTES <= 31, "a key of 480 bytes fits behind it");
_Static_assert(STATE_KEY_BYTES_MAX <= 511, "LMDB's longest key");

/* A snapshot file, made or received. id 0: there is none. */
struct snapshot_file {
    uint64_t id;
    uint64_t bytes;             /* Made: its size. Received: stored so far. */
    struct raft_snapshot about; /* Made files only. */
};

struct snapshot_slot {
    struct snapshot_file made;
    struct snapshot_file received;
    uint32_t idle_looks; /* Looks of lmdb_reclaim() since `made` was made or read. */
};

/* When to defragment one environment; see storage/lmdb_reclaim.c. */
struct reclaim_file {
    uint64_t
        peak_bytes; /* Most in use since the last defragmentation; 0: no look yet. */
    uint64_t last_bytes;   /* In use at the last look. */
    uint64_t after_bytes;  /* The file's pages after the last one. */
    uint64_t failed_bytes; /* In use when the last one failed; 0 if it did not. */
    uint64_t pause_ms;     /* Until then, a file that grew again is left alone. */
    uint64_t warn_ms;      /* Until then, a lack of space is not reported again. */
};

struct lmdb_reclaim {
    struct reclaim_file state, log;
    uint64_t look_ms, trim_ms; /* When the next ones are due. */
};

/* Where the scrubber goes on. */
struct scrub_place {
    bool in_rows; /* Else in the entries. */
    group_id group;
    raft_index index;                 /* Entries: behind this one, */
    raft_index index_last;            /* and up to this one. */
    uint32_t generation;              /* Rows: of this generation; 0: none was begun. */
    uint8_t key[STATE_KEY_BYTES_MAX]; /* They go on behind this LMDB key. */
    size_t key_len;
    struct row_sums sums; /* Of the rows up to that key, as of the last checkpoint. */
    uint64_t rounds;
};

struct lmdb_store {
    struct store base; /* First: store.h. */
    int dir_fd;
    int lock_fd;
    int snap_fd;
    struct ballast ballast;
    struct disklog log;
    struct lmdb_env state;
    struct lmdb_reader state_reader;       /* Loop thread. */
    struct hash_index found;               /* Rows that it found lately. */
    struct lmdb_reader side_state_reader;  /* Checkpoint thread, as what follows. */
    struct lmdb_reader make_reader;        /* Stays open while a snapshot is made. */
    struct snap_make *making;              /* NULL: none. */
    struct snap_install *installing;       /* NULL: none. */
    uint64_t step_bytes;                   /* struct store_options. */
    struct lmdb_warm state_warm, log_warm; /* Loop thread. */
    uint32_t groups_max;
    /* The generation that the loop thread reads, by group; 0: nothing stored. Rows of
     * it are not swept, even when an install has switched another one in. */
    _Atomic uint32_t *generations;
    /* By group: the generation that does not add up to what its meta says; 0: none. */
    _Atomic uint32_t *damaged;
    atomic_bool *verified; /* By group: its rows were summed up at open. */
    /* By group: the transaction since which it has a meta; 0: none yet. If a
     * reader of that transaction or a later one misses it, that is damage. */
    _Atomic uint64_t *state_known;
    _Atomic uint64_t checkpoints;
    /* Hold it from replacing a data.mdb until its environment is open again, so that
     * store_check_files() sees name and descriptor change together. */
    pthread_mutex_t replace_lock;
    pthread_mutex_t files_lock;   /* Guards `files`. */
    struct snapshot_slot **files; /* By group; NULL until used. */
    struct scrub_place scrub;
    struct scrub_place check;    /* Of rows_check. */
    struct lmdb_reclaim reclaim; /* Checkpoint thread. */
    struct discarded_files discarded;
    struct notes_copy notes;
    struct state_rebuild rebuild;
    uint64_t files_place; /* The inodes' share of note_place(), as of open. */
    uint64_t place;       /* Of note_place(), as of open. */
};

static inline struct lmdb_store *lmdb_store_of(struct store *s)
{
    return (struct lmdb_store *)s;
}

/* A read transaction: its pages are those of the file, where a writer's may be
 * copies. */
static inline bool lmdb_is_reader(const struct lmdb_store *ls, const MDB_txn *txn)
{
    return txn == ls->state_reader.txn || txn == ls->side_state_reader.txn ||
           txn == ls->make_reader.txn;
}

/* Was the row there before what this transaction sees? */
static inline bool lmdb_is_known(const _Atomic uint64_t *known, MDB_txn *txn)
{
    uint64_t since = atomic_load(known);

    return since != 0 && (uint64_t)mdb_txn_id(txn) >= since;
}

/* Key of a group in "groups". */
static inline struct kv_bytes lmdb_group_key(group_id group, uint8_t room[4])
{
    kv_put_u32be(room, group);
    return kv_bytes(room, 4);
}

/* ---- storage/lmdb_state.c: verbs ---- */

int lmdb_state_load(struct store *s, group_id group, struct state_meta *out);
int lmdb_state_get(struct store *s, group_id group, uint8_t kind, struct kv_bytes key,
                   struct arena *arena, struct row *out);
int lmdb_state_range(struct store *s, const struct store_span *span,
                     struct arena *arena, struct row **out_rows, uint32_t *out_count);

/* What the transaction sees of the group's state; all zero when there is nothing. */
int lmdb_state_meta(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                    struct state_meta *out, uint32_t *out_generation);
int lmdb_state_meta_put(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                        const struct state_meta *meta, uint32_t generation);

/* Returns the LMDB key of a row, in `room`. A `key` that is longer than a key can be is
 * cut where no key differs. */
struct kv_bytes lmdb_state_key(group_id group, uint32_t generation, uint8_t kind,
                               struct kv_bytes key, uint8_t room[STATE_KEY_BYTES_MAX]);

/* Splits the key of a row; false when it is too short (the mark) or too long. */
bool lmdb_state_key_split(const MDB_val *key, group_id *out_group,
                          uint32_t *out_generation, uint8_t *out_kind,
                          struct kv_bytes *out_key);

/* The generation to read: 0, KV_ENOTFOUND (nothing stored yet), KV_EDAMAGED. */
int lmdb_state_generation_of(struct lmdb_store *ls, group_id group, uint32_t *out);

/* Finds a row in a read transaction; *out is a view into it. found: where rows were
 * found before, or NULL. 0, KV_ENOTFOUND, KV_EDAMAGED, an LMDB code. */
int lmdb_state_row_find(struct lmdb_store *ls, MDB_txn *txn, struct hash_index *found,
                        group_id group, uint32_t generation, uint8_t kind,
                        struct kv_bytes key, struct row *out);

/* ---- storage/lmdb_state_write.c: verbs ---- */

int lmdb_state_checkpoint(struct store *s, group_id group, struct state_meta *io_meta,
                          const struct row *rows, size_t count);
int lmdb_state_mark_clear(struct store *s, group_id group);
int lmdb_state_clear(struct store *s, group_id group);
int lmdb_state_drop(struct store *s, group_id group);

/* A generation of `group` under which there is no row yet. */
int lmdb_state_generation_new(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                              uint32_t *out);

/* Writes one row. 0 or an LMDB code. */
int lmdb_state_row_put(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                       uint32_t generation, const struct row *r);

/* Pages that a commit of this row may dirty. */
uint64_t lmdb_state_row_pages(const struct row *r, size_t page_bytes);

/* How many scattered rows one checkpoint can delete on a full disk; at least 1. */
uint32_t lmdb_state_delete_rows_max(const struct lmdb_store *ls);

/* ---- storage/lmdb_sweep.c ---- */

/* Deletes rows of generations that nobody reads, at most SWEEP_STEP, in one commit. */
int lmdb_state_sweep(struct store *s, bool *out_more);

/* ---- storage/lmdb_snap_make.c, _recv.c, _install.c, lmdb_snapfile.c: verbs ---- */

int lmdb_snapshot_make(struct store *s, group_id group, struct raft_snapshot *out);
int lmdb_snapshot_read(struct store *s, group_id group, uint64_t id, uint64_t offset,
                       uint32_t len, uint8_t *out);
int lmdb_snapshot_chunk_store(struct store *s, group_id group,
                              const struct raft_snapshot *snap,
                              const struct raft_chunk *chunk);
int lmdb_snapshot_chunk_offset(struct store *s, group_id group, uint64_t id,
                               uint64_t *out);
int lmdb_snapshot_install(struct store *s, group_id group,
                          const struct raft_snapshot *snap);

/* The generation that an install under way is writing; 0: none. Checkpoint thread. */
uint32_t lmdb_snapshot_installing(const struct lmdb_store *ls, group_id group);

/* Does this snapshot have less data than the group's state? Checkpoint thread. */
bool lmdb_snapshot_shrinks(struct lmdb_store *ls, group_id group,
                           const struct raft_snapshot *snap);

/* May this snapshot use the reserve? It must shrink the state, and leave most of the
 * reserve to other writes. Checkpoint thread. */
bool lmdb_snapshot_is_urgent(struct lmdb_store *ls, group_id group,
                             const struct raft_snapshot *snap);

/* Deletes made files that nobody has read during more than `looks_max` calls. */
void lmdb_snapshot_expire(struct lmdb_store *ls, uint32_t looks_max);

/* Before close: end what is under way without a result. */
void lmdb_snapshot_make_drop(struct lmdb_store *ls);
void lmdb_snapshot_install_drop(struct lmdb_store *ls);

/* Opens DIR/snap, forgets made files, keeps what was received. 0, KV_EIO, KV_ENOMEM. */
int lmdb_snapshot_open(struct lmdb_store *ls);
void lmdb_snapshot_close(struct lmdb_store *ls);

/* ---- storage/store_warm.c: verbs ---- */

bool store_span_is_warm(struct store *s, const struct store_span *span,
                        uint64_t now_ms);
void store_spans_warm(struct store *s, const struct store_span *first);
bool store_all_is_warm(struct store *s);

/* Call it once both environments are open. Returns 0 or KV_ENOMEM. */
int store_warm_open(struct lmdb_store *ls);

/* Read-ahead for a loop over the rows of a checkpoint: call it before row `at`. */
void store_warm_delta(struct lmdb_store *ls, group_id group, const struct row *rows,
                      size_t count, size_t at);

/* ---- storage/lmdb_reclaim.c: verb ---- */

int lmdb_reclaim(struct store *s, uint64_t now_ms, struct store_reclaim *out);

/* ---- storage/lmdb_verify.c ---- */

/* At open: counts and sums what is stored. Damaged groups are noted (their state_load
 * says so); learns which groups there are. 0, KV_EDAMAGED (tables of groups),
 * KV_EIO. */
int lmdb_verify(struct lmdb_store *ls);

/* ---- storage/lmdb_scrub.c: verbs ---- */

int lmdb_scrub(struct store *s, size_t bytes, struct store_scrub *out);
int lmdb_rows_check(struct store *s, group_id group, size_t bytes,
                    struct store_scrub *out);
/* Returns what p->sums must become if a checkpoint of these rows is committed. */
struct row_sums lmdb_scrub_sums_after(struct lmdb_store *ls,
                                      const struct scrub_place *p, group_id group,
                                      const struct row *rows, size_t count);

/* ---- storage/notes.c: verbs, and what they stand on ---- */

int note_load(struct store *s, const char *name, uint8_t *out, size_t room,
              size_t *out_bytes);
int note_save(struct store *s, const char *name, struct kv_bytes value);
uint64_t note_place(struct store *s);
/* Makes the file by which it is told, if there is none, and sets files_place and
 * place. */
void note_place_make(struct lmdb_store *ls);
/* At a clean stop: lets the next start tell changed permissions from a copy. */
void note_place_seal(struct lmdb_store *ls);
/* Records durably that note_place() keeps its value when `next_file` replaces the
 * state's file. Errors as note_save(). */
KV_MUST_CHECK int note_place_keep(struct lmdb_store *ls, const char *next_file);
/* Before note_place_make(): durably gives the directory another place, as a copy has.
 * Returns 0 or KV_EIO. */
KV_MUST_CHECK int note_place_forget(struct lmdb_store *ls);
/* Returns true if a note's row has the right checksum. */
bool note_is_intact(const char *name, struct kv_bytes record);
struct kv_bytes note_value(struct kv_bytes record); /* Of an intact one. */

/* A row of the database "node" as it lies there. 0, KV_ENOTFOUND, KV_EDAMAGED (longer
 * than `room`), KV_EIO; put: KV_ENOSPACE, fatal ones. */
KV_MUST_CHECK int node_row_get(struct lmdb_store *ls, const char *name, uint8_t *out,
                               size_t room, size_t *out_bytes);
KV_MUST_CHECK int node_row_put(struct lmdb_store *ls, const char *name,
                               struct kv_bytes value);

/* ---- storage/store.c ---- */

/* Creates or overwrites a small file and syncs its contents, using the reserve if the
 * disk is full. Returns 0, or KV_ENOSPACE or KV_EIO after deleting the file. */
KV_MUST_CHECK int urgent_file_write(struct lmdb_store *ls, const char *name,
                                    struct kv_bytes bytes);

/* ---- storage/lmdb_key_counts.c ---- */

bool lmdb_key_counts(struct store *s, group_id group, struct key_counts *out);

/* Read and write the key counts of the rows that `meta` describes. get returns false if
 * they are not known; put returns 0 or an LMDB code. */
bool lmdb_key_counts_get(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                         const struct state_meta *meta, struct key_counts *out);
int lmdb_key_counts_put(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                        const struct state_meta *meta, const struct key_counts *counts);

/* As put, in its own transaction, and only if there is space. 0 or a fatal error. */
int lmdb_key_counts_commit(struct lmdb_store *ls, group_id group,
                           const struct state_meta *meta,
                           const struct key_counts *counts);

/* ---- storage/identity.c: verbs ---- */

int identity_load(struct store *s, struct store_identity *out);
int identity_save(struct store *s, const struct store_identity *id);

/* Compares the two environments, finishes a directory that was just being made, counts
 * the boot. incarnation: for a new directory.
 * Returns 0, KV_ELOST with *out_reason, others. */
int identity_open(struct lmdb_store *ls, uint64_t incarnation, const char **out_reason);

#endif
