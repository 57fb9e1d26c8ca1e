/* storage/store.h - what the server may ask of the disk, as one table of verbs.
 *
 * Two implementations: disk (storage/: LMDB, and a journal in front of the log) and
 * memory (tests/lib/mem_store.c, for tests and the simulator). All verbs block; the
 * store has no threads. It never logs and never retries: it returns a code. After
 * any failure other than KV_ENOSPACE of a verb that writes, the caller must end the
 * process: nothing in memory may be believed (fsyncgate). With KV_EIO, errno holds
 * the error of the system call that failed, if there was one.
 *
 * Threads, by verb:
 *   log_write                          one thread at a time: the disk thread
 *   checkpoint, install, mark_clear,
 *   snapshot_make, chunk_store, sweep, state_drop, state_clear,
 *   scrub, rows_check, rebuild_set_aside, rebuild_finish,
 *   note_save, reclaim                 one thread at a time: the checkpoint thread
 *   log_sweep, log_flush               one thread at a time: the sweep thread
 *   spans_warm, all_is_warm            any thread
 *   audit_*                            one thread at a time: the authentication thread
 *   discarded_write, discarded_list    one thread at a time: the checkpoint thread
 *   history_write, history_trim        one thread at a time: the checkpoint thread
 *   history_read                       one thread at a time: the scan thread
 *   everything else                    the loop thread
 * Verbs of different threads may run at the same time.
 *
 * Source:   storage/README.md has the layout on disk, and why it is so.
 */
#ifndef KV_STORAGE_STORE_H
#define KV_STORAGE_STORE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/arena.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "raft/types.h"

typedef uint32_t group_id; /* 0 is the meta group; data groups are 1..n. */

/* ---- the log ---- */

/* One group's share of a commit. What is zero is left as it is. Order within one
 * write: reset, compaction, truncation and entries, hard state, commit hint. */
struct log_write {
    group_id group;
    bool store_hard;
    raft_term term;
    raft_id vote;
    /* [borrowed for the call] Encoded entries (raft/record.h) first_index,
     * first_index + 1, ...; they replace everything from first_index on. */
    const struct kv_bytes *records;
    uint32_t records_count;
    raft_index first_index;
    raft_index commit_hint; /* Never above the last entry after this write. */
    /* Entries up to it are deleted (perhaps later, in bounded steps; they are gone for
     * readers at once). Not above the checkpoint. */
    const struct raft_base *compact_to;
    /* A snapshot was installed: base becomes this. Entries behind it stay if the entry
     * at it had the same term, else all are dropped. A damaged entry at it is known by
     * what follows; when that is damaged too, all stay. Hard state stays. Nothing
     * happens when the base is there or further already, except that index 0 empties
     * the log; see state_clear. */
    const struct raft_base *reset_to;
    /* May use the reserve: votes, no-ops, deletes, compaction. A call gets it only when
     * all its writes are urgent. */
    bool urgent;
};

/* What the log holds of a group; all zero for a group that was never written. */
struct log_state {
    raft_term term;
    raft_id vote;
    struct raft_base base;
    struct raft_meta last; /* Of the last entry, or of base if the log is empty. */
    raft_index commit_hint;
};

/* ---- the state ---- */

enum row_kind {
    ROW_KV = 1,       /* A client's key. */
    ROW_META = 2,     /* The meta group's own rows: the cluster map. */
    ROW_OWNED = 3,    /* Slot ownership of the group, and its revision offset. */
    ROW_RECEIPT = 16, /* Results of writes with a session or an idempotency key. */
    ROW_LOCK = 17,    /* A lock: who holds it and who waits (server/apply/lock.h). */
    ROW_FENCE = 18,   /* Tokens of other groups' locks that were seen here. */
    ROW_TTL = 19,     /* A key with a time to live: when it ends (apply_ttl.c). */
    ROW_DUE = 20,     /* The same by the time. */
    ROW_TXN = 21,     /* Transactions over groups, under way (apply_cross.c). */
    ROW_USER = 22,    /* In meta: a user (rpc/user.h). */
    ROW_SEAL = 23,    /* In meta: where a node's audit log stood (apply_seal.c). */
    ROW_BLOOM = 26,   /* Bits of a filter (server/redis/eval/eval_bloom.c). */
    ROW_BINDING = 27, /* A leased key, by its lease (apply_binding.c). */
};

/* One row of a group's state. Rows are ordered by (kind, key bytes). */
struct row {
    uint8_t kind;  /* enum row_kind */
    bool deleted;  /* Tombstone in a delta; never stored. */
    bool blind;    /* In a delta: nobody looked at what it replaces in the store. */
    uint16_t slot; /* Slot of the key (rpc/slot.h); 0 for kinds without slots. */
    bool omitted;  /* From a range: the value was too long, and only the key is set. */
    uint64_t rev;  /* Revision of the last change. */
    struct kv_bytes key;   /* 1..480 bytes. */
    struct kv_bytes value; /* Up to 1 MiB. */
};

#define STATE_ROWS_DROPPED UINT64_MAX /* rows_count behind state_drop. */

/* What a group's state on disk is worth. */
struct state_meta {
    struct raft_base applied;  /* The last entry that it contains. */
    struct raft_config config; /* In force at applied. */
    raft_index config_index;
    uint64_t changes_hash; /* Over all changes that led here, in order: replicas that
                            * applied the same index have the same. */
    /* What the rows sum up to; in a state with blind rows what they replace is still
     * counted, until a checkpoint has met it. */
    uint64_t state_hash; /* Sum over rows of row_hash(), mod 2^64. */
    uint64_t rows_count;
    uint64_t rows_bytes; /* Keys and values. */
    bool mark;           /* A snapshot was switched in, and the log not yet reset. */
};

enum {
    STORE_DATABASES = 16,
};

/* The number of a group's ROW_KV rows, by row_database(). */
struct key_counts {
    uint64_t keys[STORE_DATABASES];
};

#define STORE_SPAN_LOG 0 /* store_span.kind of log entries. */

/* What a read needs: the row at `begin`, the rows of a range, or log entries. */
struct store_span {
    struct store_span *next; /* In the list for spans_warm. */
    group_id group;
    uint8_t kind; /* enum row_kind, or STORE_SPAN_LOG. */
    bool is_one;
    bool keys_only; /* Long values are not read; of the log, only the sizes. */
    struct kv_bytes begin;
    struct kv_bytes end; /* Of a range; empty: none. */
    raft_index index;    /* The first log entry. */
    uint32_t rows_max;   /* Rows or entries; 1 if is_one. */
    size_t bytes_max;    /* The row or entry that reaches it is the last one. */
    /* Of a range; 0: no limit. A row with a longer value is omitted, and the last. */
    size_t value_bytes_max;
};

/* Hash of one row for the state hash: XXH3 over kind, slot, rev, key and value. */
uint64_t row_hash(const struct row *r);

/* ---- identity ---- */

enum {
    STORE_NODES_MAX = 64,
    /* Of one note: the map of 1,023 groups, with the slot table of a job. */
    STORE_NOTE_BYTES_MAX = 384 * 1024,
};

struct store_identity {
    uint64_t cluster;     /* 0 until the cluster is formed. */
    uint32_t node;        /* 0: the directory is new. */
    uint64_t incarnation; /* Random, drawn once for a directory. */
    uint64_t boots;       /* How often this directory was opened. */
    uint32_t peers_count;
    struct store_peer {
        uint32_t node;
        uint64_t incarnation; /* First one seen of that node; another is refused. */
    } peers[STORE_NODES_MAX];
};

/* ---- space and scrubbing ---- */

struct store_stats {
    uint64_t log_bytes, log_bytes_max;     /* In use, and quota. */
    uint64_t state_bytes, state_bytes_max; /* In use, and quota. */
    uint64_t commits;                      /* Log commits since open. */
    uint64_t checkpoints;
    uint64_t log_file_bytes, state_file_bytes; /* Sizes of the two LMDB files. */
    /* The journal's size, or 0; and what ordinary writes can use without a sweep. */
    uint64_t journal_bytes, journal_room_bytes;
    /* By which the state's file can still grow, the reserve included; 0: not known. */
    uint64_t state_room_bytes;
    /* So many scattered rows can be deleted within the reserve; 0: not known. */
    uint32_t delete_rows_max;
    bool log_full;   /* Only urgent writes get through. */
    bool state_full; /* Ordinary writes get NO_SPACE at the group. */
};

/* What one call of reclaim did. */
struct store_reclaim {
    bool more;        /* Call again soon. */
    const char *file; /* Whose defragmentation has ended or cannot begin; else NULL. */
    int result;       /* 0: the file was replaced. Else it is unchanged, and why. */
    uint64_t old_bytes;
    uint64_t new_bytes; /* Unless result is 0: what the copy would need at most. */
};

enum {
    STORE_REPAIRS_KEPT = 3,
};

/* Where the rebuild of a damaged state stands (storage/state_rebuild.h). */
struct store_rebuild {
    /* The damaged file is still in place. Only notes may be written. */
    bool is_provisional;
    bool notes_are_lost;    /* At open, notes may have been missing or outdated. */
    uint32_t damaged_files; /* Set aside, and not deleted yet. */
    uint32_t repairs;       /* Files set aside since the operator cleared the report. */
    /* The Unix times of the last ones before this open, newest first; else 0. */
    uint64_t repaired_at_ms[STORE_REPAIRS_KEPT];
};

/* A finding of the scrubber. */
struct store_damage {
    group_id group;
    bool in_state;    /* A row of the state; else an entry of the log. */
    raft_index index; /* Of the entry. */
};

/* What one call of the scrubber did. */
struct store_scrub {
    size_t bytes;   /* Of records that it read. */
    uint64_t round; /* Passes over everything, so far. */
    bool found;     /* `damage` is filled. */
    struct store_damage damage;
};

/* The end of a file. */
struct store_tail {
    uint8_t *data;
    size_t len;          /* In: room at `data`. Out: how much of it is used. */
    uint64_t file_bytes; /* Out. */
};

/* A place in a history file. */
struct store_offset {
    uint64_t file; /* Its number, from 1. */
    uint64_t offset;
};

typedef void store_file_fn(void *ctx, uint64_t file, uint64_t bytes);

enum {
    STORE_DISCARDED_NAME_BYTES = 48,
};

/* A piece of the file "nodeNODE-NAME.jsonl", with the keys of a discarded replica. */
struct store_discarded {
    uint32_t node;
    const char *name;
    uint64_t offset; /* 0 begins the file; otherwise the end of the previous piece. */
    struct kv_bytes bytes;
    uint64_t bytes_expected; /* Of the whole file. Less space is KV_ENOSPACE. */
    bool is_last;            /* The file becomes durable, and gets its name. */
    bool is_canceled;        /* The earlier pieces are deleted instead. */
};

typedef void store_discarded_fn(void *ctx, const char *dir, const char *file);

/* ---- the table ---- */

struct memory_usage;
struct store;

struct store_ops {
    /* Reads and writes the node's identity (in the log, a durable commit of its own).
     * A new directory has node and cluster 0, no peers, and what open drew: incarnation
     * and boots 1. save keeps those two as loaded. 0, KV_EDAMAGED, KV_ENOSPACE,
     * KV_EIO. */
    int (*identity_load)(struct store *s, struct store_identity *out);
    int (*identity_save)(struct store *s, const struct store_identity *id);

    /* Notes: what a node remembers for its own use, under a name. Those that it
     * cannot fetch again must be listed in notes_copy.c, which survives the state.
     * Versions that do not know a name pass over it. load copies at most `room` bytes.
     * 0; KV_ENOTFOUND; KV_EDAMAGED, also if it is longer than `room`; KV_EIO. save is
     * durable: 0, KV_ENOSPACE, fatal ones. */
    int (*note_load)(struct store *s, const char *name, uint8_t *out, size_t room,
                     size_t *out_bytes);
    int (*note_save)(struct store *s, const char *name, struct kv_bytes value);
    /* A number that the directory keeps as long as it is not copied: a copy, and one
     * that came back out of a backup, has another. Never 0. */
    uint64_t (*place)(struct store *s);

    /* Commits all writes in one fully synced transaction: all or nothing.
     * 0; KV_ENOSPACE: nothing was changed, the same call may be made again later;
     * anything else is fatal. */
    int (*log_write)(struct store *s, const struct log_write *writes, size_t count);
    /* What the log holds of `group`. 0, KV_EDAMAGED (its hard state), KV_EIO. */
    int (*log_load)(struct store *s, group_id group, struct log_state *out);
    /* Position, type, time, hash of one entry. 0, KV_ECOMPACTED, KV_ENOTFOUND,
     * KV_EDAMAGED. Sees every finished log_write. */
    int (*log_meta)(struct store *s, group_id group, raft_index index,
                    struct raft_meta *out);
    /* Copies encoded records [begin, end) into `arena` until bytes_max is passed (at
     * least one). *out_records: array of *out_count. Errors as log_meta. */
    int (*log_read)(struct store *s, group_id group, raft_index begin, raft_index end,
                    size_t bytes_max, struct arena *arena,
                    struct kv_bytes **out_records, uint32_t *out_count);
    /* Gets the record sizes of `count` entries from `begin` on, without reading or
     * verifying the records. An entry that is missing or unreadable has size 0. */
    void (*log_sizes)(struct store *s, group_id group, raft_index begin, uint32_t count,
                      uint32_t *out_sizes);
    /* Will the entry at `index`, which is in the log, soon be copied to another place,
     * or was it? That costs less if the log is compacted first. log_flush does not
     * change the answer to true. */
    bool (*log_is_old)(struct store *s, group_id group, raft_index index);
    /* Moves retained entries and hard state from the journal into LMDB, in one bounded
     * step. *out_more: call again. On a full disk it returns 0, leaves the rest in the
     * journal and does not use the ballast. Any error is fatal. */
    int (*log_flush)(struct store *s, bool *out_more);
    /* Takes one bounded step: frees journal space if more than half is in use, or else
     * deletes compacted entries. *out_more: call again. Any error is fatal. */
    int (*log_sweep)(struct store *s, bool *out_more);
    /* Replaces the damaged record at `index`, which is in the log, by this one: its
     * index, term and hash must be those that the damaged entry's successor or the
     * log's meta demands; a disk-thread verb with a commit of its own. 0, KV_EINVAL,
     * KV_ENOSPACE, fatal. */
    int (*log_repair)(struct store *s, group_id group, raft_index index,
                      struct kv_bytes record);

    /* What the state holds of `group`; all zero when it was never written. 0, KV_EIO;
     * KV_EDAMAGED: rows that do not add up to *out, or it cannot be read itself and is
     * all zero. */
    int (*state_load)(struct store *s, group_id group, struct state_meta *out);
    /* Copies one row into `arena`. 0, KV_ENOTFOUND, KV_EDAMAGED, KV_ENOMEM. */
    int (*state_get)(struct store *s, group_id group, uint8_t kind, struct kv_bytes key,
                     struct arena *arena, struct row *out);
    /* Copies the span's rows into `arena`, ascending. Each counts towards bytes_max
     * with its value and ROW_HEAD_BYTES. *out_rows: array of *out_count. */
    int (*state_range)(struct store *s, const struct store_span *span,
                       struct arena *arena, struct row **out_rows, uint32_t *out_count);
    /* Gets the group's key counts as of its last checkpoint, without reading any row.
     * Loop thread. Returns false if they are not known: an older version has changed
     * the rows, and the scrubber has not passed over them since. */
    bool (*key_counts)(struct store *s, group_id group, struct key_counts *out);
    /* Returns false if a read of the span would wait for the disk, and does not wait
     * itself. This is only a hint. now_ms: of any monotonic clock. */
    bool (*span_is_warm)(struct store *s, const struct store_span *span,
                         uint64_t now_ms);
    /* Brings a list of spans into the page cache, with many reads in flight. */
    void (*spans_warm)(struct store *s, const struct store_span *first);
    /* Is the whole state in memory? A few pages that are not are read. */
    bool (*all_is_warm)(struct store *s);
    /* Writes a frozen delta (ascending, tombstones included) and its meta in one fully
     * synced transaction. Takes what blind rows replace out of the meta's sums first:
     * *io_meta is then what was written.
     * 0; without any change KV_ENOSPACE, KV_EDAMAGED (a replaced row); fatal. */
    int (*checkpoint)(struct store *s, group_id group, struct state_meta *io_meta,
                      const struct row *rows, size_t count);

    /* Writes the group's state, as of its last checkpoint, into a snapshot file and
     * describes it. An older file of the group is deleted when no longer needed; one of
     * the same content is replaced, as its bytes may have been damaged since.
     * 0, KV_ENOTFOUND (nothing checkpointed yet), KV_ENOSPACE, KV_EDAMAGED, KV_EIO.
     * KV_EAGAIN: a step is done. The same call goes on, with any other verbs in between
     * but snapshot_make of another group. */
    int (*snapshot_make)(struct store *s, group_id group, struct raft_snapshot *out);
    /* Copies bytes [offset, offset + len) of the snapshot file made last into `out`.
     * 0, KV_ENOTFOUND (another id by now), KV_EIO. Loop thread; from the page cache. */
    int (*snapshot_read)(struct store *s, group_id group, uint64_t id, uint64_t offset,
                         uint32_t len, uint8_t *out);
    /* Stores a received chunk at its offset; the last one makes the file durable.
     * Offset 0 starts a new file and drops that of another id. 0, KV_EINVAL (not the
     * next offset), KV_ENOSPACE, KV_EIO. */
    int (*chunk_store)(struct store *s, group_id group,
                       const struct raft_snapshot *snap,
                       const struct raft_chunk *chunk);
    /* How many bytes of snapshot `id` are stored, for resuming; 0 for another id. */
    int (*chunk_offset)(struct store *s, group_id group, uint64_t id, uint64_t *out);
    /* Verifies the received file (checksums, counts, state hash), writes its rows
     * under a new generation in bounded transactions, and switches it in with
     * `mark` set. The caller then resets the log (log_write.reset_to) and calls
     * mark_clear. 0, KV_EDAMAGED (bad file: it is deleted), KV_ENOSPACE, fatal.
     * KV_EAGAIN: as for snapshot_make; no checkpoint of this group in between. */
    int (*install)(struct store *s, group_id group, const struct raft_snapshot *snap);
    int (*mark_clear)(struct store *s, group_id group);
    /* The replica is not wanted here any more: its rows go, in steps of sweep. Its log
     * stays, and how far the state was; state_load says KV_EDAMAGED until a snapshot
     * was installed. 0, KV_ENOTFOUND (nothing is stored), KV_ENOSPACE, fatal. */
    int (*state_drop)(struct store *s, group_id group);
    /* Switches in an empty state at index 0, with `mark` set. The caller continues as
     * after an install, and may call log_write for that beside the disk thread. The
     * group must be closed. 0, KV_ENOSPACE, fatal. */
    int (*state_clear)(struct store *s, group_id group);
    /* The rebuild of a damaged state; all NULL if the store has no files. set_aside
     * durably makes the provisional state the real one, and keeps the damaged file: 0,
     * KV_ENOSPACE (call it again), fatal. finish deletes the damaged files: 0. */
    void (*rebuild_get)(struct store *s, struct store_rebuild *out);
    int (*rebuild_set_aside)(struct store *s, uint64_t wall_ms);
    int (*rebuild_finish)(struct store *s);
    /* Deletes rows of old generations in one bounded step. *out_more: call again. */
    int (*sweep)(struct store *s, bool *out_more);
    /* Returns unused space to the file system in one bounded step. To be called about
     * once a second, with the time of a monotonic clock. Any error is fatal. NULL if
     * the store has no files. */
    int (*reclaim)(struct store *s, uint64_t now_ms, struct store_reclaim *out);

    /* Verifies about `bytes` bytes of records from where it stopped, but never more
     * than one pass. That includes that each group's rows add up to its meta. 0 even if
     * it found damage. */
    int (*scrub)(struct store *s, size_t bytes, struct store_scrub *out);
    /* As scrub, but only for the rows of one group, and from a position of its own. The
     * check has ended when out->round is 1; until then, calls name the same group. */
    int (*rows_check)(struct store *s, group_id group, size_t bytes,
                      struct store_scrub *out);

    /* Files of the folder audit/, which is made with the first. No failure of these is
     * fatal: 0, KV_ENOSPACE, KV_EIO. tail: also KV_ENOTFOUND. append is durable, and
     * leaves nothing after a failure; KV_ELOST: the file does not end at `offset`. cut
     * to 0 bytes removes it. */
    int (*audit_list)(struct store *s, void (*found)(void *ctx, const char *name),
                      void *ctx);
    int (*audit_tail)(struct store *s, const char *name, struct store_tail *io);
    int (*audit_append)(struct store *s, const char *name, uint64_t offset,
                        struct kv_bytes bytes);
    int (*audit_cut)(struct store *s, const char *name, uint64_t bytes);

    /* Numbered files for the watch history. They are not durable: a power failure may
     * tear them, and the store deletes all of them when another write lacks space. No
     * failure is fatal. write creates the file at offset 0, and otherwise appends: 0,
     * KV_ENOTFOUND, KV_ENOSPACE, KV_EIO. read: 0, KV_ENOTFOUND, KV_EDAMAGED (the file
     * is too short), KV_EIO. trim deletes the files with lower numbers. */
    void (*history_list)(struct store *s, store_file_fn *found, void *ctx);
    int (*history_write)(struct store *s, struct store_offset at,
                         struct kv_bytes bytes);
    int (*history_read)(struct store *s, struct store_offset at, uint8_t *out,
                        size_t len);
    void (*history_trim)(struct store *s, uint64_t first_file);

    /* Files with the keys of discarded replicas, which only the operator deletes. dir
     * returns where new ones go, or NULL if the operator has waived them. No failure of
     * write is fatal, and none leaves a partial file: 0, KV_ENOSPACE, KV_EIO, or at
     * offset 0 KV_EEXIST if the file is already durable. list finds complete files. */
    const char *(*discarded_dir)(struct store *s);
    int (*discarded_write)(struct store *s, const struct store_discarded *w);
    void (*discarded_list)(struct store *s, uint32_t node, store_discarded_fn *found,
                           void *ctx);

    void (*stats)(struct store *s, struct store_stats *out);
    /* Adds the memory of the store. Loop thread. May be NULL. */
    void (*memory_add)(struct store *s, struct memory_usage *u);
    /* Closes files and frees the object. No verb may be running. */
    void (*close)(struct store *s);
};

/* First member of every implementation. */
struct store {
    const struct store_ops *ops;
};

static inline struct store_rebuild store_rebuild_get(struct store *s)
{
    struct store_rebuild r = {0};

    if (s->ops->rebuild_get != NULL) {
        s->ops->rebuild_get(s, &r);
    }
    return r;
}

/* ---- opening the LMDB store ---- */

#define STORE_JOURNAL_NONE   UINT64_MAX /* journal_bytes: commit directly to LMDB. */
#define STORE_DISCARDED_NONE "none"     /* discarded_dir: the files are waived. */

struct store_options {
    const char *dir;        /* Made if missing (one level). */
    uint64_t map_bytes;     /* 0: 48 GiB, 1 GiB under sanitizers. Per environment. */
    uint64_t quota_bytes;   /* Of each environment; 0: 7/8 of the map. */
    uint64_t reserve_bytes; /* Ballast for urgent writes; 0: 64 MiB. */
    uint64_t journal_bytes; /* Of the log; 0: as it is; a new one: 256 MiB at most. */
    uint64_t step_bytes;    /* Of a snapshot, about; 0: 8 MiB. */
    uint32_t groups_max;    /* Groups have ids below it. */
    bool network_disk;      /* A new directory may be on a network file system. */
    uint64_t incarnation_seed; /* Random bits for a new directory's incarnation. */
    const char *discarded_dir; /* NULL or "": discarded/ in `dir`. */
    /* state/data.mdb is not opened; a provisional state without rows takes its place.
     * For a group whose log is compacted, state_load then returns KV_EDAMAGED and an
     * all-zero meta, until a snapshot is installed. */
    bool state_is_damaged;
    /* The operator may have put back a file that was set aside. A group whose log has
     * been compacted past it is then as above, instead of KV_ELOST. */
    bool state_may_be_old;
};

/* Opens or makes a data directory, takes its lock, counts the boot, and finishes what a
 * crash interrupted.
 * error_text/error_bytes  one clear line when it fails. When it succeeds: "" or
 *                         warnings, a line each.
 * Returns 0; KV_EEXIST (another process holds the directory), KV_EINVAL (it is no place
 * for a store, or this process may not use it), KV_ELOST (state and log
 * contradict each other: a part was lost or replaced), KV_EDAMAGED, KV_EFORMAT,
 * KV_ENOSPACE, KV_EIO. */
KV_MUST_CHECK int store_open(const struct store_options *o, struct store **out,
                             char *error_text, size_t error_bytes);

/* Checks that the data files are still the ones that a start with `dir` would open.
 * One thread may call it beside all verbs; it can block on the disk.
 * Returns 0; KV_ENOTFOUND if the directory was renamed as a whole and nothing has taken
 * its name; or KV_ELOST with a line in `out_text`: the process must then exit. */
KV_MUST_CHECK int store_check_files(struct store *s, const char *dir, char *out_text,
                                    size_t bytes);

/* Prepares a clean stop: moves the whole log into LMDB and records that the journal is
 * empty, so that the next store_open() does not need the journal file. No verb may be
 * running; afterwards the log accepts no writes and the caller closes the store.
 * Returns 0, KV_ENOSPACE, KV_ENOMEM or KV_EIO. After an error nothing is lost, but the
 * next store_open() needs the journal. */
KV_MUST_CHECK int store_seal(struct store *s);

/* Deletes the log and the state of a closed group, but keeps its term and vote. After a
 * crash, recover_group() finds it unchanged or completes it. For the checkpoint thread.
 * Returns 0, KV_ENOSPACE (call it again), or a fatal error. */
KV_MUST_CHECK int recover_clear(struct store *s, group_id group);

#endif
