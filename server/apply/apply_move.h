/* server/apply/apply_move.h - a group's replicated part in moves of slots.
 *
 * move_rule.h has the rules. A group's first BEGIN creates the ROW_OWNED row "move",
 * which struct apply_move caches. Until then, all entries behave as they do in a
 * cluster that cannot reshard. Each handoff leaves a permanent record in both groups.
 *
 * A row is visible only while the group owns its slot. The destination has hidden rows
 * until ACQUIRE, and the source from RELEASE until they are purged. They are replicated
 * and hashed like other rows, but never reach a client or the watch history. Accesses
 * to one key check apply_owns(), and everything else reads through apply_range().
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_APPLY_APPLY_MOVE_H
#define KV_SERVER_APPLY_APPLY_MOVE_H

#include "server/apply/move_step.h"
#include "storage/state.h"

struct apply;

enum {
    MOVE_CURSOR_BYTES_MAX = MOVE_KEY_BYTES_MAX + 1,
    MOVE_SKIP_MAX = 16384, /* Hidden rows that one apply_range() passes. */
};

/* The record of a handoff. */
struct move_handoff {
    uint64_t move; /* 0: there is none. */
    uint16_t peer;
    bool is_inbound;
    uint64_t released_rev;   /* Of RELEASE, in the source. */
    uint64_t acquired_rev;   /* Of ACQUIRE; only in the destination. */
    struct raft_pos pos;     /* Of this group's entry. */
    uint64_t attempt, batch; /* The copy that RELEASE refers to; 0 if it was forced. */
    uint64_t stamp_ms;       /* This group's stamp time at the entry. */
    uint8_t slots[COMMAND_SLOTS_BYTES];
};

/* A position in the rows that move, which are ordered by kind and key. */
struct move_cursor {
    uint8_t kind; /* 0: past the last row. */
    uint16_t key_len;
    uint8_t key[MOVE_CURSOR_BYTES_MAX]; /* The first key that is not yet examined. */
};

static inline struct kv_bytes move_cursor_key(const struct move_cursor *c)
{
    return kv_bytes(c->key, c->key_len);
}

static inline bool move_cursor_has_passed(const struct move_cursor *c, uint8_t kind,
                                          struct kv_bytes key)
{
    if (kind != c->kind) {
        return c->kind == 0 || kind < c->kind;
    }
    return kv_bytes_compare(key, move_cursor_key(c)) < 0;
}

/* Moves the cursor to the smallest key after `key`. */
static inline void move_cursor_pass(struct move_cursor *c, struct kv_bytes key)
{
    KV_ASSERT(key.len < sizeof c->key);
    memcpy(c->key, key.data, key.len);
    c->key[key.len] = 0;
    c->key_len = (uint16_t)(key.len + 1);
}

struct apply_move {
    bool has_begun; /* The row "move" exists. Without it, the rest is zero. */
    struct move_state rule;
    /* The revision of the entry that gave the group its version. */
    uint64_t version_rev;
    uint64_t stamp_floor_ms; /* See move_rule_stamp_time(). */
    /* The slot that held the receipts of range deletes before the first BEGIN, or
     * MOVE_SLOT_NONE. Later ones are stored under MOVE_SLOT_GROUP. */
    uint16_t delrange_slot;
    struct move_cursor purge;
    struct move_handoff last;
};

/* The verdict that a step would get as the next entry. */
enum move_verdict apply_move_check(const struct apply *a, const struct move_step *step);

/* Reads the record of the group's latest handoff before `move`; UINT64_MAX selects the
 * latest of all. Returns 0, KV_ENOTFOUND, KV_EDAMAGED, KV_ENOMEM or KV_EFORMAT. */
KV_MUST_CHECK int apply_handoff_before(struct apply *a, uint64_t move,
                                       struct move_handoff *out);

/* A read of the visible rows of one kind with begin <= key < end. */
struct apply_range {
    uint8_t kind;
    struct kv_bytes begin, end; /* An empty `end` means no upper bound. */
    uint32_t rows_max;          /* At least 1. */
    size_t bytes_max;           /* As in state_range(). */
    bool counts_only;           /* `rows` stays NULL, and no value is read. */
    size_t value_bytes_max;     /* As in struct store_span. */
    /* The result, in the caller's arena: */
    struct row *rows;
    uint32_t count;
    bool more;            /* The range may have more rows, */
    struct kv_bytes next; /* none of them below this bound of up to 481 bytes. */
};

/* As state_range() or state_count(), but without hidden rows. After MOVE_SKIP_MAX of
 * those it stops early, so `more` may be set although `count` is below rows_max, or 0.
 * All keys with the same prefix{tag} count as one hidden row. Returns 0, KV_EDAMAGED or
 * KV_ENOMEM. */
KV_MUST_CHECK int apply_range(struct apply *a, struct apply_range *io,
                              struct arena *arena);

#endif
