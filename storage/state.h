/* storage/state.h - one group's state: an ordered delta in memory over the store.
 *
 * Applied entries change the active delta; reads look into the active delta, then
 * the frozen one, then the store, all three at one applied index. A checkpoint
 * freezes the delta, a thread writes it with its applied index and state hash in one
 * transaction, and then it is dropped. So no random write waits for a sync, and
 * overwrites coalesce.
 *
 * Threads:  loop thread; a frozen delta's rows may be read by the checkpoint thread
 *           between state_freeze() and state_checkpointed().
 */
#ifndef KV_STORAGE_STATE_H
#define KV_STORAGE_STATE_H

#include "common/util/buf.h"
#include "storage/state_budget.h"
#include "storage/store.h"

enum {
    /* What applying one entry may put into the delta, even if that is larger than a
     * delta should be: values, and those that are put back (apply_txn.c). */
    STATE_ENTRY_BYTES_MAX = 20 * 1024 * 1024,
    /* Work, as the bytes that could be sent to a client in the same time. */
    STATE_ROW_WORK_BYTES = 64,   /* Passing a row. */
    STATE_SEEK_WORK_BYTES = 256, /* Searching the store for a key. */
};

struct state; /* Opaque. */

/* ---- life ---- */

/* Opens the state of `group` over `s` [borrowed until state_close].
 * delta_bytes_max  bound of each delta (keys, values and overhead).
 * Returns 0, KV_ENOMEM, or what state_load returns. With KV_EDAMAGED it is open all the
 * same, for a snapshot to take its place; its meta is zero if that is lost too. */
KV_MUST_CHECK int state_open(struct store *s, group_id group, size_t delta_bytes_max,
                             struct state **out);
void state_close(struct state *st);

/* Counts the deltas of a state that was just opened against `budget` [borrowed until
 * state_close]. */
void state_share(struct state *st, struct state_budget *budget);

/* From now on, reads of ranges add to *io_work_bytes [borrowed until state_close] the
 * work that the bytes of their results do not show: searches, deleted rows, and keys
 * that are only listed or counted. The amount differs between replicas, so it may
 * decide when work is done, but never its result. */
void state_meter_set(struct state *st, size_t *io_work_bytes);

/* ---- pages that are not in the page cache ---- */

/* Decides whether the store may be asked for `span` now. `ahead` is what the same call
 * will probably need after it, or NULL. A refused read fails with KV_ECOLD. */
typedef bool state_gate(void *ctx, const struct store_span *span,
                        const struct store_span *ahead);
void state_gate_set(struct state *st, state_gate *gate, void *ctx);

/* While on, reads bypass the gate and may wait for the disk. With a gate, rows may be
 * changed only then. Returns the previous setting. */
bool state_wait(struct state *st, bool on);

/* Between these two calls, a refused read finds no row instead of failing, so that one
 * pass shows the gate many spans; and changes are dropped. state_gather_end() returns
 * KV_ECOLD if a read was refused, and the caller must then discard all that the pass
 * has computed. Otherwise it returns `rc`. */
void state_gather_begin(struct state *st);
KV_MUST_CHECK int state_gather_end(struct state *st, int rc);
bool state_is_gathering(const struct state *st);

/* Shows the gate a row that will be read, unless a delta has it. */
void state_prefetch(struct state *st, uint8_t kind, struct kv_bytes key);

/* ---- what entries read ---- */

/* Collects what reads return, so that replicas can compare it. */
struct state_reads {
    /* The sum of the hashes of the rows that reads have returned, and of the results of
     * state_count(). Where a row is kept makes no difference. */
    uint64_t digest;
    /* Gets a u64 for each read or deletion that depends on the store: a hash of what
     * was asked and of what was found. Only the store can return a stale row, or miss a
     * row. Borrowed; may be NULL. */
    struct buf *fingerprints;
    bool includes_deltas; /* Rows of the deltas get fingerprints too. */
    bool has_unlisted;    /* Such a read has got no fingerprint. */
};

/* Records all reads in *reads [borrowed] from now on. NULL ends that. Returns the
 * previous setting. */
struct state_reads *state_reads_set(struct state *st, struct state_reads *reads);

/* Records a read of a missing row, without making it. */
void state_assume_absent(struct state *st, uint8_t kind, struct kv_bytes key);

/* ---- rows; all reads may also return KV_ECOLD ---- */

/* Finds a row. The result is a view: into a delta (valid until the next change of
 * this state) or into `arena`. 0, KV_ENOTFOUND, KV_EDAMAGED, KV_ENOMEM. */
KV_MUST_CHECK int state_get(struct state *st, uint8_t kind, struct kv_bytes key,
                            struct arena *arena, struct row *out);

/* As state_get(), for a reader that will not change the row: it does not hash the row
 * for a change that follows. */
KV_MUST_CHECK int state_read(struct state *st, uint8_t kind, struct kv_bytes key,
                             struct arena *arena, struct row *out);

/* Up to rows_max live rows with begin <= key < end (empty end: none), ascending, and
 * at most about bytes_max bytes (at least one row). Copies into `arena`.
 * *out_more: there are more rows in the range. */
KV_MUST_CHECK int state_range(struct state *st, uint8_t kind, struct kv_bytes begin,
                              struct kv_bytes end, uint32_t rows_max, size_t bytes_max,
                              struct arena *arena, struct row **out_rows,
                              uint32_t *out_count, bool *out_more);

/* Frees the copy of a large value that the last change has replaced. */
void state_trim(struct state *st);

/* As state_range() for the span's kind, bounds and limits, including
 * value_bytes_max. */
KV_MUST_CHECK int state_span(struct state *st, const struct store_span *span,
                             struct arena *arena, struct row **out_rows,
                             uint32_t *out_count, bool *out_more);

/* As state_range(), but only the rows' kinds and keys are valid. */
KV_MUST_CHECK int state_keys(struct state *st, uint8_t kind, struct kv_bytes begin,
                             struct kv_bytes end, uint32_t rows_max,
                             struct arena *arena, struct row **out_rows,
                             uint32_t *out_count, bool *out_more);

/* Counts live rows as state_range() would find them, up to keys_max, without reading
 * their values. *out_next: the first that was not counted, in `arena`; empty: none. */
KV_MUST_CHECK int state_count(struct state *st, uint8_t kind, struct kv_bytes begin,
                              struct kv_bytes end, uint32_t keys_max,
                              struct arena *arena, uint32_t *out_count,
                              struct kv_bytes *out_next);

/* Inserts or replaces a row (copied); keeps hashes, counts and sizes. A row that only
 * the store may have is not read for it, unless an observer or tracker needs it: a
 * blind write (store.h). 0, KV_EDAMAGED (the old row), KV_ENOMEM. */
KV_MUST_CHECK int state_put(struct state *st, const struct row *r);

/* Deletes a row; *out_existed tells whether there was one. Errors as state_put. */
KV_MUST_CHECK int state_del(struct state *st, uint8_t kind, struct kv_bytes key,
                            bool *out_existed);

/* As state_del(), without reading the store. state_range() must have returned `found`,
 * and no checkpoint may have ended since. */
KV_MUST_CHECK int state_del_found(struct state *st, const struct row *found);

/* Sees each row of one kind that is about to change: as it is (NULL: there is none, or
 * it is replaced and was not looked at) and as it will be (`deleted`: not any more).
 * Views for the length of the call; the observer must not touch the state. NULL: nobody
 * looks. Installed rows (state_reload()) are not shown. */
struct state_observer {
    void (*changing)(void *ctx, const struct row *before, const struct row *after);
    void *ctx;
    uint8_t kind; /* Of the rows that are shown. */
};
void state_observe(struct state *st, const struct state_observer *observer);
/* From now on the observer sees each row that is replaced, at the price of a read; or
 * (false, as at the beginning) only those that are at hand. */
void state_observe_before(struct state *st, bool on);

/* Calls `changed` with every row, of any kind, that is put or deleted from now on.
 * NULL ends that. `hash_change` is the new row's hash minus the old one's, so no write
 * is blind meanwhile. The callback must not touch the state. */
typedef void state_tracker(void *ctx, const struct row *after, uint64_t hash_change);
void state_track(struct state *st, state_tracker *changed, void *ctx);

/* ---- where it stands ---- */

/* Moves the applied position; config and config_index change when config != NULL. */
void state_applied(struct state *st, const struct raft_base *applied,
                   const struct raft_config *config, raft_index config_index);

/* Applied position, hash, counts, as of now (deltas included). */
const struct state_meta *state_meta_get(const struct state *st);

/* Applied position of the last checkpoint. */
const struct raft_base *state_checkpoint_base(const struct state *st);

/* True when applying more must wait: the active delta is full, the frozen in use. */
bool state_full(const struct state *st);

/* May the active delta take more, by its own bound and by the budget? */
bool state_has_room(const struct state *st);

/* Returns how many more rows of `row_bytes` fit by the same limits. */
size_t state_room_rows(const struct state *st, size_t row_bytes);

/* Has the active delta used a third of the room that it can have? */
bool state_is_filling(const struct state *st);

/* Should a checkpoint begin, because the delta or the budget is half full? */
bool state_is_due(const struct state *st);

/* Bytes in the active delta. */
size_t state_delta_bytes(const struct state *st);
/* Asserts that the deltas' sums are right. The checkpoint thread may read meanwhile. */
void state_check(const struct state *st);

/* ---- checkpoints ---- */

/* What the checkpoint thread gets; valid until state_checkpointed(). */
struct state_frozen {
    struct state_meta meta;
    const struct row *rows; /* Ascending, tombstones included. */
    size_t rows_count;
};

/* Freezes the active delta. Needs that none is frozen. 0 or KV_ENOMEM (unchanged).
 * The caller has made sure that the log holds all of it durably and committed. */
KV_MUST_CHECK int state_freeze(struct state *st, struct state_frozen *out);

/* The frozen delta is on disk and is dropped: `written` is the meta as the store made
 * it. NULL: it is not, and stays frozen so that the same checkpoint can be tried
 * again. */
void state_checkpointed(struct state *st, const struct state_meta *written);

/* The store has the changes of the frozen delta up to `applied`, from a checkpoint of
 * another `struct state`. The frozen delta stays, as it has all rows that differ. It
 * must not be written itself any more: its blind rows would meet other old rows. */
void state_checkpointed_part(struct state *st, const struct raft_base *applied);

/* A snapshot was installed in the store: forgets both deltas and reads the meta
 * anew. No checkpoint may be under way. Errors as state_open. */
KV_MUST_CHECK int state_reload(struct state *st);

#endif
