/* server/apply/history.h - what a group's last entries changed, so that watches can
 * resume.
 *
 * One batch per applied entry that changed keys, in the order of apply: key, new
 * value, value before, why, and when. A key appears once in a batch, however often the
 * entry wrote it. Values before cost a read of the state for each put, so they are kept
 * only while a watch may ask for them (history_keep_prev()). The oldest batches go when
 * the bytes are used up; history_floor() says from where on nothing is missing. This
 * is the part in memory, which begins anew at a restart or a snapshot. Older batches
 * are on disk (server/history/history_disk.h).
 *
 *   floor <= rev of the first batch - 1;  revs ascend
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_APPLY_HISTORY_H
#define KV_SERVER_APPLY_HISTORY_H

#include "common/util/buf.h"
#include "common/util/memory_usage.h"
#include "storage/store.h"

enum history_cause {
    HISTORY_PUT,
    HISTORY_DEL,
    HISTORY_EXPIRE,   /* Its time to live ended. */
    HISTORY_DELRANGE, /* One of a range that was deleted. */
    HISTORY_TOUCH,    /* Only its time to live changed: for those who ask for times. */
};

struct history_chunk;

/* A place between two batches; valid until a batch behind it is dropped. */
struct history_place {
    const struct history_chunk *chunk; /* NULL: not looked for yet. */
    size_t at;
};

/* One batch, as history_next() shows it; views into the history. */
struct history_batch {
    uint64_t rev;
    uint64_t time_ms; /* Unix time; 0: unknown, as in the files of kvd 0.7.0. */
    uint32_t count;
    uint32_t bytes;      /* Of all its keys and values, */
    uint32_t prev_bytes; /* and of the values before. */
    struct kv_bytes changes;
};

struct history_change {
    enum history_cause cause;
    bool has_prev; /* There was a value before. */
    struct kv_bytes key;
    struct kv_bytes value; /* put */
    struct kv_bytes prev;
    uint64_t until_ms; /* put: when the key ends, as ttl_until_shown(); 0: never. */
};

/* A change of the newest batch whose value is a SPLICE of the previous one. */
struct history_splice {
    size_t at;               /* The offset of the change in the batch's changes. */
    uint64_t base_rev;       /* The revision of the previous value. */
    struct kv_bytes payload; /* See effect.h. */
};

/* Memory that the histories of a node share for batches above their own limit. The
 * oldest such batch is dropped first, and the newest always stays. */
struct history_pool {
    struct history_chunk *oldest, *newest;
    size_t bytes, bytes_max;
};

/* taken_bytes <= bytes_max, or there is one chunk only. */
struct history {
    struct history_chunk *first, *last;
    struct history_pool *pool; /* Borrowed, and set by the owner; NULL: none. */
    size_t bytes_max;
    size_t chunk_bytes;
    size_t taken_bytes;
    uint64_t floor;      /* All changes behind this revision are here; */
    uint64_t prev_floor; /* with values before, behind this one. UINT64_MAX: without. */
    uint64_t added_bytes; /* Of all batches ever added. */
    /* Unix times, 0 if unknown: of the latest entry, which the owner sets before it
     * applies one or resets the history; and of the entry at `floor`, or later. That
     * one never falls, because an entry that a start replays may be dated too early. */
    uint64_t time_ms, floor_ms;
    /* The batch that is being made. */
    bool is_open;
    bool is_lost;     /* No memory for it. */
    bool is_distinct; /* Its maker says that no key comes twice. */
    uint64_t rev;
    enum history_cause cause;
    uint32_t count;
    uint64_t until_ms; /* Of the key that is put next; its maker sets it. */
    struct buf batch;
    /* Views into the batch's entry, valid until the hook batch_applied returns. */
    struct kv_bytes effects; /* The body of a RUN that has events; otherwise empty. */
    struct buf splices;      /* struct history_splice, ascending; may lack some. */
};

/* ---- life ---- */

/* Prepares an empty one that takes no memory yet. */
void history_init(struct history *h, size_t bytes_max);
void history_close(struct history *h);
/* Forgets everything: what comes behind `rev` will be here, nothing else. */
void history_reset(struct history *h, uint64_t rev);

/* ---- making ---- */

/* From revision `rev` on, which is that of the last entry, values before are kept, or
 * not any more. Does nothing if that is so already. */
void history_keep_prev(struct history *h, bool on, uint64_t rev);
bool history_keeps_prev(const struct history *h);
/* Another bound: what is too much goes at once. */
void history_limit(struct history *h, size_t bytes_max);
/* An entry begins; `cause` is that of what it deletes. */
void history_begin(struct history *h, uint64_t rev, enum history_cause cause);
/* A row is about to change (struct state_observer); ctx is the history. Rows that are
 * no keys of clients are passed over. */
void history_changing(void *ctx, const struct row *before, const struct row *after);
/* The next change is a SPLICE of the value with revision `base_rev`. */
void history_splicing(struct history *h, uint64_t base_rev, struct kv_bytes payload);
/* The entry ended. 1: its batch is in; 0: it has no change and no event; KV_ENOMEM:
 * no memory for the batch. Then all of the history is given up, so that no watch misses
 * the batch unknowingly. */
int history_commit(struct history *h);
/* It changed nothing after all. */
void history_abort(struct history *h);

/* ---- reading ---- */

/* Behind which revision a watch finds all that it wants. */
uint64_t history_floor(const struct history *h, bool wants_prev);
/* Was a quarter of its room written since *io_mark? Then that moves on to here. */
bool history_quarter(const struct history *h, uint64_t *io_mark);
/* The place of the first batch behind `rev`. Needs rev >= floor. */
struct history_place history_find(const struct history *h, uint64_t rev);
/* Returns a view of the lowest key in [begin, end) that has changed after `rev`, or
 * empty bytes. An empty `end` is unbounded. Needs rev >= floor. */
struct kv_bytes history_lowest_changed(const struct history *h, struct kv_bytes begin,
                                       struct kv_bytes end, uint64_t rev);
/* The place of the batch added last; there must be one. */
struct history_place history_newest(const struct history *h);
/* Reads the batch behind the place and steps over it. False: there is none yet. */
bool history_next(struct history_place *io, struct history_batch *out);
/* Returns the encoding of the batch added last; there must be one. */
struct kv_bytes history_newest_bytes(const struct history *h);
/* Takes the first of a sequence of valid encoded batches. False: there is none. */
bool history_batch_take(struct kv_bytes *io_batches, struct history_batch *out);
/* Are these whole batches, with ascending revisions in (after, last]? */
bool history_batches_are_valid(struct kv_bytes batches, uint64_t after, uint64_t last);
/* Takes the next change off the front of batch->changes. False: no more. */
bool history_take(struct kv_bytes *io_changes, struct history_change *out);

/* Asserts that taken_bytes is right. */
void history_check(const struct history *h);

void history_memory_add(const struct history *h, struct memory_usage *u);

#endif
