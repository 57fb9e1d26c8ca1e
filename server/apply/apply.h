/* server/apply/apply.h - the state machine: a committed entry changes the state.
 *
 * Deterministic: the outcome depends on the entry and the state alone, so that all
 * replicas hold the same. A command that fails (a number that is none, a slot that
 * the group does not own) is an applied entry like any other; it changes nothing.
 *
 * rev = Raft index + the group's revision offset. Only raft/ and the group speak of
 * bare indexes.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_APPLY_APPLY_H
#define KV_SERVER_APPLY_APPLY_H

#include "common/base/arena.h"
#include "common/base/check.h"
#include "rpc/msg.h"
#include "server/apply/apply_attempt.h"
#include "server/apply/apply_move.h"
#include "server/apply/binding_rule.h"
#include "server/apply/command.h"
#include "server/apply/lock.h"
#include "server/apply/txn_locks.h"
#include "storage/state.h"

enum {
    APPLY_MARKS_MAX = 10000,
    APPLY_TXN_REPLACED_BYTES_MAX = 16 * 1024 * 1024, /* Values, by a txn in a group. */
    APPLY_CHANGED_CELLS = 1024,
    APPLY_DECISION = 'd', /* The keys of ROW_TXN that are decisions begin with it. */
    /* Keys and values that a delrange deletes: what reaches it is the last one. */
    APPLY_DELRANGE_BYTES_MAX = 1024 * 1024,
};

/* Key of the encoded cluster map, a ROW_META of the group `meta`. */
#define APPLY_MAP_KEY "map"

/* A group's state machine: the state, and what of it is needed so often that it is kept
 * decoded. */
struct apply {
    struct state *st;     /* [borrowed] */
    bool has_slots;       /* The state has a ROW_OWNED row. */
    uint64_t rev_offset;  /* From it; 0 without. */
    uint64_t founded;     /* The group's revisions are above it; 0: they always were. */
    uint64_t created_ms;  /* When the group began; 0: before there were such numbers, or
                           * it was rescued. */
    uint32_t marks_count; /* Rows of fences in the state, */
    uint32_t marks_max;   /* at most so many; the same on all replicas. */
    uint64_t map_epoch;   /* Of the map in the state; 0: none. */
    bool has_ttls;        /* There may be keys with a time to live; */
    uint64_t due_ms; /* none of them ends before this; UINT64_MAX: there is none. */
    uint64_t overdue_from_ms;     /* As due_ms, but with the real end of a lease. */
    uint64_t ttl_keys, ttl_bytes; /* Count the keys that were given an expiry time. */
    bool has_bindings;            /* There may be leased keys. */
    uint64_t
        bindings_cleared; /* Counts due leased keys and prepared puts that ended. */
    uint64_t time_ms, entry_rev; /* Of the entry that is being applied. */
    raft_term entry_term;        /* The same. */
    struct txn_locks locks;      /* The parts that are prepared here. */
    uint32_t decisions_count;    /* Of which a part may not have heard. */
    /* Exactly once (apply_receipt.h). The first two are the same on all replicas:
     * apply_open() sets the defaults, its caller may change them before any entry. */
    uint32_t retention_ms;
    uint32_t results_max; /* <= RECEIPT_RESULTS_MAX */
    bool has_receipts;    /* There may be; a caller that found none may clear it. */
    bool has_blooms;      /* The same for filters. */
    /* Rows of receipts since apply_open(); not replicated. */
    uint64_t receipts_written, receipts_scanned, receipts_expired;
    /* No receipt of an idempotency key expires later. It is only an upper bound after
     * all receipts have passed through apply_receipt_note() since the last reload. */
    uint64_t idem_until_ms;
    bool is_idem_known;
    struct arena scratch; /* For the length of one call. */
    size_t looked_bytes;  /* What the last entry or read cost beside that. */
    struct history
        *history; /* [borrowed] Gets what entries change; NULL: nobody does. */
    /* [borrowed] As in struct state_reads, for the entries that are applied. */
    struct buf *fingerprints;
    bool is_just_loaded; /* No entry has been applied since these fields were read. */
    uint8_t slots[COMMAND_SLOTS_BYTES]; /* has_slots: which they are. */
    struct apply_move move;
    struct txn_locks read_claims; /* Not replicated; no entry depends on them. */
    /* No key of a slot has changed since the later one of these; not replicated.
     * `changed` comes last, because apply_rehearse() does not copy it. */
    uint64_t loaded_rev, changed[APPLY_CHANGED_CELLS];
};

/* Views that live until the next entry is applied. */
struct apply_user {
    struct kv_bytes by, name;
    struct kv_bytes before, after; /* His row; empty: there is none. */
};

/* What came of an entry. */
struct apply_result {
    /* 0, or why nothing was changed: KV_EBADREQUEST (not a number), KV_EOVERFLOW,
     * KV_ENOTFOUND (the group does not own the slot, a key is locked, or the leader
     * read other rows), KV_ENOSPACE
     * (too many parts are prepared), KV_EEXIST (another map or slots
     * were there first; a write: its number or key was used for another request),
     * KV_ESESSION, KV_EBUSY and KV_EAGAIN (apply_receipt_begin()), KV_ETOOLARGE (a txn
     * reads or replaces too much), KV_ENOMEM (no room in `keep`); of a lock
     * KV_EBADREQUEST (another number of permits), KV_EBUSY (too many wait);
     * KV_EFENCED. */
    int code;
    uint64_t rev; /* Of the entry; not swapped: of the current value, 0 without. */
    bool deleted; /* del */
    bool swapped; /* cas; with if_rev: the revision was that one. */
    /* cas, not swapped: there is a current value; getset: there was one before. */
    bool has_value;
    struct kv_bytes value; /* That one, in the caller's arena. */
    int64_t number;        /* incr; delrange: keys that were deleted. */
    bool more;             /* delrange: the group has more keys of the range, */
    struct kv_bytes next;  /* from here on; in the caller's arena. */
    bool succeeded;        /* txn: all compares were true. */
    bool lacks_values;     /* A repeated cas or getset whose value is not stored. */
    bool results_lost;     /* Carried out, but `keep` had no room for what it read. */
    const struct rpc_txn_result *results; /* txn, in the caller's arena. */
    uint32_t results_count;
    struct vote vote; /* TXN_* */
    bool is_unlocked; /* A part has ended. */
    bool is_map;      /* The map changed: `map` is it, a view into the entry. */
    struct kv_bytes map;
    bool is_repeated;    /* It was applied before; this is what came of it then. */
    uint64_t entry_rev;  /* Of this entry, whatever `rev` says. */
    uint64_t time_ms;    /* Writes with a session or an idempotency key: the entry's. */
    bool is_change;      /* Keys changed: the newest batch of the history; or, */
    bool is_change_lost; /* without memory for it, the history begins anew. */
    bool is_slots;       /* The slots of the group are known from here on. */
    bool is_handoff;     /* RELEASE or ACQUIRE took effect: see apply.move.last. */
    uint64_t version;    /* Of the group, after this entry. */
    bool is_users;       /* A user has changed: */
    struct apply_user user;
    bool is_founded;               /* Revisions begin anew, from higher up. */
    bool is_lock;                  /* A lock's command: */
    struct kv_bytes lock_name;     /* a view into the entry, */
    struct lock_change lock;       /* views that live until the next call. */
    bool has_former_keys;          /* As apply_binding_lingers(). */
    bool is_lease_over;            /* KV_EFENCED is due to the lease of a put. */
    struct attempt_result attempt; /* Of ATTEMPT_ACQUIRE and ATTEMPT_CANCEL. */
    bool is_conditional;           /* As command_is_conditional(). */
    bool has_unlisted_reads; /* It depends on store rows that have no fingerprints. */
    /* A hash of all changes up to this entry and, if it is conditional, of the rows
     * that it has read. Replicas compare it, so reading other rows for an existing kind
     * of entry needs a feature level. */
    uint64_t digest;
};

/* ---- life ---- */

/* Reads what is kept decoded. 0; KV_EDAMAGED, KV_ENOMEM, KV_EFORMAT (a row of ours that
 * this version cannot read). */
KV_MUST_CHECK int apply_open(struct apply *a, struct state *st);
/* Another state was installed underneath. Errors as apply_open. */
KV_MUST_CHECK int apply_reload(struct apply *a);
void apply_close(struct apply *a);

/* ---- work ---- */

/* Applies the entry behind state_meta_get()->applied.
 *
 * keep  [in] takes a cas' current value; NULL when nobody waits for the result.
 * Returns 0 with *out filled. An error means that this replica cannot go on:
 * KV_EFORMAT (unknown kind or version), KV_ECORRUPT (a payload that no encoder
 * writes), KV_EDAMAGED (a row of the state), KV_ENOMEM, KV_EIO. The state is then as
 * before the entry. */
KV_MUST_CHECK int apply_entry(struct apply *a, const struct raft_entry *entry,
                              struct arena *keep, struct apply_result *out);

/* Looks for the stored result of a command with a session or an idempotency key, and
 * changes nothing. Returns true if the command has been applied before, or never can
 * be. *out is then what another entry would yield, with its values in `keep`. */
KV_MUST_CHECK bool apply_repeat(struct apply *a, struct kv_bytes payload,
                                struct arena *keep, struct apply_result *out);

/* Reads the rows that apply_entry() would read, and changes nothing. The entry may be
 * any later one. Returns KV_ECOLD if the state's gate refused a read, and otherwise as
 * apply_entry(). */
KV_MUST_CHECK int apply_rehearse(struct apply *a, const struct raft_entry *entry,
                                 struct arena *keep, struct apply_result *out);

/* apply_lock.c: carries out LOCK_*. 0, or what apply_entry() returns for rows. */
KV_MUST_CHECK int apply_lock(struct apply *a, const struct command *c,
                             struct apply_result *out);

/* apply_fence.c: counts the marks of a state. 0, KV_EDAMAGED, KV_ENOMEM. */
KV_MUST_CHECK int apply_fence_load(struct apply *a);
/* Lets an access with this token pass, and notes the token if it is the highest; or
 * sets out->code to KV_EFENCED, or for FENCE_FORGOTTEN to KV_ENOTFOUND.
 * Errors as apply_entry() for rows. */
KV_MUST_CHECK int apply_fence(struct apply *a, const struct command_fence *fence,
                              struct apply_result *out);

/* apply_ttl.c: reads from the state which key ends first: has_ttls, due_ms,
 * has_bindings. 0, KV_EDAMAGED, KV_ENOMEM, KV_EFORMAT. */
KV_MUST_CHECK int apply_ttl_load(struct apply *a, struct arena *arena);
/* Reads the ROW_DUE rows among which an EXPIRE of `rows_max` keys at `time_ms` chooses,
 * in the order of their expiry. Errors as apply_ttl_load(). */
KV_MUST_CHECK int apply_ttl_due(struct apply *a, uint64_t time_ms, uint32_t rows_max,
                                struct arena *arena, struct row **out_rows,
                                uint32_t *out_count);

/* ---- looking in ---- */

/* apply_cross.c: what a part would do that is prepared at p->rev: `succeeded`, `rev`
 * and the sums of `vote`. Errors as txn_eval.h. */
KV_MUST_CHECK int apply_vote(struct apply *a, const struct part *p,
                             struct apply_result *out);
/* Does a decision name the one member of `ask`, and work for it? Errors as above. */
KV_MUST_CHECK int apply_decision_names(struct apply *a, const struct part *ask,
                                       struct arena *arena, bool *out);
/* True if the group has the keys that a transaction claims. A part of a cross-group
 * transaction needs no slot for a wide range, and a whole one needs all. */
bool apply_owns_claims(const struct apply *a, const struct claims *claims,
                       bool is_part);

/* When a key ends, in replicated time. */
struct ttl {
    uint64_t until_ms; /* 0: it does not. */
    uint64_t unix_ms;  /* That time as a Redis client gave it; 0: none. */
    uint64_t rev;      /* Of its row. */
    uint16_t ordinal;  /* Among the keys of that revision. */
    /* Of a leased key, whose until_ms is 0 until the lease has ended. */
    uint32_t lease_ms; /* The lease's TTL, or 1 after its end. */
    struct binding binding;
};

/* Returns the expiry time as readers get it; see BINDING_UNTIL. */
static inline uint64_t ttl_until_shown(const struct ttl *t)
{
    return t->binding.token != 0 ? BINDING_UNTIL | t->lease_ms : t->until_ms;
}

/* False if no key has a TTL or a lease. */
static inline bool apply_has_ttl_rows(const struct apply *a)
{
    return a->has_ttls || a->has_bindings;
}

/* Errors as apply_ttl_load(). */
KV_MUST_CHECK int apply_ttl_find(struct apply *a, struct kv_bytes key,
                                 struct arena *arena, struct ttl *out);

/* As apply_ttl_find(), for a result that a witness must confirm. That no key has a TTL
 * then counts as a read, because it is known from the store. */
KV_MUST_CHECK int apply_ttl_read(struct apply *a, struct kv_bytes key,
                                 struct arena *arena, struct ttl *out);

/* Shows the state's gate the row of a key and that of its TTL (state_prefetch()). */
void apply_key_prefetch(struct apply *a, struct kv_bytes key);

enum fence_verdict {
    FENCE_PASSES,
    FENCE_STALE, /* A higher token was seen, or it is not held any more. */
    FENCE_MARK,  /* It is higher than all that was seen: to be noted by an entry. */
    /* Only of an exact fence: the lock has no mark, and may have had a higher one. */
    FENCE_FORGOTTEN,
};

/* What an access with this token would meet. 0, KV_EDAMAGED, KV_ENOMEM, KV_EFORMAT. */
KV_MUST_CHECK int apply_fence_look(struct apply *a, const struct command_fence *fence,
                                   enum fence_verdict *out);
/* The same while an entry is applied: a->scratch keeps what it holds. */
KV_MUST_CHECK int apply_fence_verdict(struct apply *a,
                                      const struct command_fence *fence,
                                      enum fence_verdict *out);

/* Reads a lock; one without claims if there is none. Views into `arena`. 0,
 * KV_EDAMAGED, KV_ENOMEM, KV_EFORMAT. */
KV_MUST_CHECK int apply_lock_read(struct state *st, struct kv_bytes name,
                                  struct arena *arena, struct lock *out);

/* Finds the stamp that the attempt of a lock command must exceed to be new, or 0.
 * Errors as apply_lock_read(). */
KV_MUST_CHECK int apply_lock_attempt_bound(struct apply *a, const struct command *c,
                                           struct arena *arena, uint64_t *out_bound);

/* May a key of this slot be read or written here? */
static inline bool apply_owns(const struct apply *a, uint16_t slot)
{
    return a->has_slots && command_slot_get(a->slots, slot);
}

/* Revision of a position in this group's log. */
static inline uint64_t apply_rev(const struct apply *a, raft_index index)
{
    return index + a->rev_offset;
}

/* Reads the encoded cluster map out of the meta group's state.
 * *out_map is valid while `arena` lives and until the next change of the state.
 * 0; KV_ENOTFOUND (none yet), KV_EDAMAGED, KV_ENOMEM. */
KV_MUST_CHECK int apply_map_read(struct state *st, struct arena *arena,
                                 struct kv_bytes *out_map, uint64_t *out_epoch);

/* Group meta: the revision of the table of users; 0: there never was one. */
KV_MUST_CHECK int apply_users_rev(struct apply *a, struct arena *arena,
                                  uint64_t *out_rev);
/* The seals of a node's audit log (rpc/admin/audit.h), oldest first, in `arena`. */
KV_MUST_CHECK int apply_seals_read(struct apply *a, uint32_t node, struct arena *arena,
                                   struct kv_bytes *out);

#endif
