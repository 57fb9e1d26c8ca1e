/* storage/state_internal.h - what state.c and state_range.c share.
 *
 * Threads:  as state.h. */
#ifndef KV_STORAGE_STATE_INTERNAL_H
#define KV_STORAGE_STATE_INTERNAL_H

#include "storage/delta.h"
#include "storage/row.h"
#include "storage/state.h"
#include "storage/state_gaps.h"

enum {
    STATE_LOOKS =
        2, /* A write looks at its key and at its record before it changes them. */
};

/* What a look into the store found, so that the change that follows need not look
 * again. It holds as long as the store does not change: until state_checkpointed() or
 * state_reload(). Deltas are asked first. */
struct store_look {
    uint64_t hash;    /* exists: row_hash(), */
    uint64_t bytes;   /* and what the row counts for. */
    uint16_t key_len; /* 0: no look. */
    uint8_t kind;
    bool exists;
    uint8_t key[ROW_KEY_BYTES_MAX];
};

/* What the deltas know of a key. */
struct delta_match {
    const struct delta_row *row; /* May be a tombstone. NULL: they do not know it. */
    bool is_active;              /* The row is in the active delta. */
};

struct state {
    struct store *store; /* Borrowed. */
    group_id group;
    size_t delta_bytes_max;      /* Soft bound of each delta. */
    struct state_budget *budget; /* Borrowed; NULL: none. */
    struct state_usage usage;    /* This state's part of the budget. */
    struct delta deltas[2];      /* One is active, the other frozen or empty. */
    uint32_t active;             /* Which of them. */
    bool is_frozen;              /* The other one is with the checkpoint thread. */
    struct state_meta meta;      /* As of now. */
    struct raft_base checkpoint; /* Applied position of the last checkpoint. */
    struct state_meta frozen;    /* The meta that went with the frozen delta. */
    struct arena scratch;        /* Rows from the store, for the length of one call. */
    struct state_gaps gaps;      /* Runs of tombstones that reads have passed. */
    size_t *meter;               /* Borrowed; NULL: none. See state_meter_set(). */
    struct state_observer observer; /* changing NULL: nobody looks. */
    bool observes_before;           /* It sees what is replaced. */
    state_tracker *tracker;         /* NULL: none. */
    void *tracker_ctx;
    state_gate *gate; /* NULL: none. */
    void *gate_ctx;
    bool waits, is_gathering;
    uint32_t deletes_dropped; /* By this pass. */
    bool has_gathered;        /* The gate has refused a read of this pass. */
    struct store_look looks[STATE_LOOKS];
    uint32_t look_next;        /* The one to be replaced. */
    struct state_reads *reads; /* Borrowed; NULL: none. */
};

static inline struct delta *active_of(struct state *st)
{
    return &st->deltas[st->active];
}

static inline struct delta *frozen_of(struct state *st)
{
    return &st->deltas[1 - st->active];
}

static inline bool takes_fingerprints(const struct state *st)
{
    return st->reads != NULL && st->reads->fingerprints != NULL;
}

static inline void unlisted_read_note(struct state *st)
{
    if (st->reads != NULL) {
        st->reads->has_unlisted = true;
    }
}

/* Needs takes_fingerprints(). */
static inline void fingerprint_add(struct state *st, uint64_t fingerprint)
{
    uint8_t *room = buf_reserve(st->reads->fingerprints, sizeof fingerprint);

    if (room != NULL) {
        kv_put_u64le(room, fingerprint);
    }
}

/* Takes the key of a new live row out of the gaps. */
void state_gap_split(struct state *st, uint8_t kind, struct kv_bytes key);

static inline bool gate_refuses(struct state *st, const struct store_span *span,
                                const struct store_span *ahead)
{
    if (st->gate == NULL || st->waits || st->gate(st->gate_ctx, span, ahead)) {
        return false;
    }
    st->has_gathered = true;
    return true;
}

#endif
