/* server/apply/command.h - the payload of a COMMAND entry: what the state machine is
 * told.
 *
 * All integers little-endian. Every command begins with
 *
 *   0  u8   format version: 1, or 2 or 3 where prefixes follow
 *   1  u8   kind
 *   2  u16  slot; 0 for kinds without slots
 *
 * A mask of prefixes comes next: a u8 that is not 0 in version 2, and a u32 above 255
 * in version 3. Each prefix whose bit is set follows, in the order of the bits. Only
 * kinds with a slot have prefixes, and FENCE_MARK has OLDEST, EXACT and CONFIRMED:
 *
 *   1  SESSION  u64 session, u64 seq, u64 ack, u64 stamp ms: exactly once by a session
 *   2  IDEM     u64 stamp ms, u32 ttl ms, u16 key bytes, key: exactly once by a key of
 *               the client's; not together with SESSION
 *   4  FENCE    u64 token, u16 lock bytes, lock: only where no higher token was seen
 *
 *   8  IF_REV   u64 revision: only where the key has it; 0: no such key
 *   16 TTL      u32 ms: the key ends so long after the entry's time
 *   32 OLDEST   u64 token: of FENCE or FENCE_MARK, the oldest that is held beside it
 *   64 LONG_TTL u64 ms: in place of TTL, above UINT32_MAX (from LEVEL_NUMBERS on)
 *   128 OUTER   u16 bytes, and that many of further fences, each as u64 oldest token,
 *               then as FENCE; only with FENCE, from feature level 11 on
 *   256 ATTEMPT u64 attempt, u8 flags (1: a repeated attempt acts again): the rules of
 *               attempt_rule.h apply. From LEVEL_ATTEMPTS on
 *   512 WIDE_IDEM  no bytes: command_idem.is_wide; only with IDEM
 *   1024 LEASE  as FENCE: a KV_PUT without a TTL binds its key (binding_rule.h). From
 *               LEVEL_ATTEMPTS on
 *   2048 EXACT  no bytes: command_fence.is_exact; of FENCE or FENCE_MARK. From
 *               LEVEL_AGE on
 *   4096 CONFIRMED  u64 command_fence.confirmed_rev; only of FENCE_MARK, with EXACT
 *   8192 READS  u32 bytes, and that many of server/apply/read_set.h; only of RUN and
 *               RUN_FREES. From LEVEL_AGE on
 *   16384 ACK_ALL  no bytes: command_session.ack_all; only with SESSION, and only of
 *               kinds that write one key. From LEVEL_AGE on
 *   32768 PRESERVES  no bytes: a KV_CAS, a KV_INCR and a transaction's plain incr keep
 *               the key's TTL or lease, and the values read are stored for retries
 *               (txn_record.h). It is no new kind, because a receipt's hash covers kind
 *               and body, and a retry must match across an upgrade. From LEVEL_RESULTS
 *               on
 *
 * A command without prefixes is written as version 1, so that logs stay small. Then, by
 * kind, the body:
 *
 *   KV_PUT, KV_GETSET
 *              u16 key bytes, u32 value bytes, key, value
 *   KV_DEL, KV_TOUCH
 *              u16 key bytes, key
 *   KV_CAS     u8 flags (1: expects a value, 2: brings a value), u16 key bytes,
 *              u32 expected bytes, u32 replacement bytes, key, expected, replacement
 *   KV_INCR    i64 delta, u16 key bytes, key
 *   KV_CAS_TTL, KV_INCR_TTL
 *              u8 flags (1: an existing TTL is kept), then as KV_CAS or KV_INCR
 *   LOCK_ACQUIRE  u8 flags (1: may wait), u16 permits, u32 ttl_ms, u16 key bytes,
 *                 u8 owner bytes, u16 value bytes, key, owner, value
 *   LOCK_RELEASE, LOCK_EXPIRE, FENCE_MARK
 *                 u64 token, u16 key bytes, key
 *   LOCK_REMAINDER  u32 remainder ms (0: none), u64 claim's id, u16 key bytes, key
 *   LOCK_CANCEL   u8 flags (1: give back what is held), u16 key bytes, u8 owner bytes,
 *                 key, owner
 *   KV_TXN, TXN_WIDE  the body of server/apply/txn.h. From LEVEL_PROGRESS on, the byte
 *              255, with which no body begins, may precede it: `keeps_results`
 *   TXN_PREPARE, TXN_DECIDE, TXN_END  a part of server/apply/txn_message.h
 *   TXN_ASK    the part of a txn.ask
 *   TXN_FORGET ids of server/apply/txn_message.h, one behind the other
 *   KV_DELRANGE  u16 keys at most, u16 begin bytes, u16 end bytes, begin, end. Its slot
 *              is any one of the group's: there its result is kept
 *   RUN, RUN_FREES  the body of server/apply/effect.h
 *   EXPIRE     u16 keys at most
 *   RECEIPT_SWEEP u16 rows to look at, at most; u16 key bytes, key of the first
 *   MAP_SET    u64 epoch that it replaces, u64 its own epoch, u32 map bytes, map
 *   OWN_SLOTS  u64 revision offset, bitmap of KV_SLOTS bits (slot s: bit s % 8 of byte
 *              s / 8)
 *   RESCUE     u64 least revision that it may have itself
 *   USER_SET   u64 revision of the row that it replaces (0: none), u8 author bytes, u8
 *              name bytes, u32 row bytes (0: it is deleted), author, name, row
 *   AUDIT_SEAL a seal of rpc/admin/audit.h
 *   MOVE_*     a step of server/apply/move_step.h
 *
 * A replica that meets a version, kind or prefix that it does not know must not go on:
 * it would apply something else than the others.
 *
 * Threads:  any.
 */
#ifndef KV_SERVER_APPLY_COMMAND_H
#define KV_SERVER_APPLY_COMMAND_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "rpc/admin/audit.h"
#include "rpc/feature_level.h"
#include "rpc/limits.h"

enum {
    COMMAND_VERSION = 1,
    COMMAND_VERSION_PREFIXED = 2,
    COMMAND_VERSION_WIDE_MASK = 3,
    COMMAND_SLOTS_BYTES = KV_SLOTS / 8,
    COMMAND_MAP_BYTES_MAX = KV_VALUE_BYTES_MAX, /* An encoded map is one row. */
};

/* Keys that may have another value once a command was applied. */
enum command_keys {
    COMMAND_KEYS_ALL,  /* Any of the group's. */
    COMMAND_KEYS_NONE, /* It changes only rows that no client's key has. */
    COMMAND_KEYS_ONE,  /* `key` */
    COMMAND_KEYS_TXN,  /* Those that `txn` names, all in `slot`. */
    COMMAND_KEYS_WIDE, /* Those that `txn` names, or the part that ends; any slots. */
    COMMAND_KEYS_RUN,  /* Those that `effects` names, all in `slot`. */
};

/* What else is true of a kind. */
enum {
    /* The group must own its slot. It may have prefixes, and is applied once. */
    COMMAND_SLOT = 1,
    COMMAND_IF_REV = 2, /* It may depend on the key's revision. */
    COMMAND_TTL = 4,    /* The key that it writes may have a time to live. */
    COMMAND_BLIND = 8,  /* What it does to the key does not depend on its value. */
    /* It frees space or keeps the cluster working: it may use the disk's reserve. */
    COMMAND_URGENT = 16,
    COMMAND_ATTEMPT = 32, /* It may have the prefix ATTEMPT. */
    /* Its result depends on rows even without a prefix (command_is_conditional()). */
    COMMAND_CONDITIONAL = 64,
    COMMAND_PRESERVES = 128, /* It may have the prefix PRESERVES. */
};

/* X(name, number, feature level since which it exists, keys, what else). Numbers are
 * never used again. tests/server/apply/test_command.c applies one of each kind. */
#define COMMAND_KINDS(X)                                                              \
    X(COMMAND_KV_PUT, 1, 1, COMMAND_KEYS_ONE,                                         \
      COMMAND_SLOT | COMMAND_IF_REV | COMMAND_TTL | COMMAND_BLIND)                    \
    X(COMMAND_KV_DEL, 2, 1, COMMAND_KEYS_ONE,                                         \
      COMMAND_SLOT | COMMAND_IF_REV | COMMAND_URGENT)                                 \
    X(COMMAND_KV_CAS, 3, 1, COMMAND_KEYS_ONE,                                         \
      COMMAND_SLOT | COMMAND_CONDITIONAL | COMMAND_PRESERVES)                         \
    X(COMMAND_KV_INCR, 4, 1, COMMAND_KEYS_ONE,                                        \
      COMMAND_SLOT | COMMAND_CONDITIONAL | COMMAND_PRESERVES)                         \
    X(COMMAND_KV_TXN, 5, 1, COMMAND_KEYS_TXN,                                         \
      COMMAND_SLOT | COMMAND_CONDITIONAL | COMMAND_PRESERVES)                         \
    X(COMMAND_KV_GETSET, 6, 1, COMMAND_KEYS_ONE,                                      \
      COMMAND_SLOT | COMMAND_IF_REV | COMMAND_TTL | COMMAND_CONDITIONAL |             \
          COMMAND_PRESERVES)                                                          \
    /* The first keys of a range, in all slots of the group. */                       \
    X(COMMAND_KV_DELRANGE, 7, 1, COMMAND_KEYS_ALL,                                    \
      COMMAND_SLOT | COMMAND_URGENT | COMMAND_CONDITIONAL)                            \
    X(COMMAND_LOCK_ACQUIRE, 8, 1, COMMAND_KEYS_NONE,                                  \
      COMMAND_SLOT | COMMAND_ATTEMPT | COMMAND_CONDITIONAL)                           \
    /* By the holder. */                                                              \
    X(COMMAND_LOCK_RELEASE, 9, 1, COMMAND_KEYS_NONE,                                  \
      COMMAND_SLOT | COMMAND_ATTEMPT | COMMAND_URGENT | COMMAND_CONDITIONAL)          \
    /* By the leader: the lease has run out. */                                       \
    X(COMMAND_LOCK_EXPIRE, 10, 1, COMMAND_KEYS_NONE,                                  \
      COMMAND_SLOT | COMMAND_URGENT | COMMAND_CONDITIONAL)                            \
    /* By the leader: what a new leader gives a long lease (lease_rule.h). */         \
    X(COMMAND_LOCK_REMAINDER, 54, LEVEL_AGE, COMMAND_KEYS_NONE,                       \
      COMMAND_SLOT | COMMAND_URGENT)                                                  \
    /* A waiter gives up, or is gone. */                                              \
    X(COMMAND_LOCK_CANCEL, 11, 1, COMMAND_KEYS_NONE,                                  \
      COMMAND_SLOT | COMMAND_ATTEMPT | COMMAND_URGENT | COMMAND_CONDITIONAL)          \
    /* A read that brings a higher token of a lock, whose slot is another group's. */ \
    X(COMMAND_FENCE_MARK, 12, 1, COMMAND_KEYS_NONE,                                   \
      COMMAND_URGENT | COMMAND_CONDITIONAL)                                           \
    /* A transaction of several slots of this group. */                               \
    X(COMMAND_TXN_WIDE, 13, LEVEL_CROSS, COMMAND_KEYS_WIDE,                           \
      COMMAND_SLOT | COMMAND_CONDITIONAL | COMMAND_PRESERVES)                         \
    /* What Redis commands have done at the leader; the first only deletes. */        \
    X(COMMAND_RUN_FREES, 14, LEVEL_REDIS, COMMAND_KEYS_RUN,                           \
      COMMAND_SLOT | COMMAND_URGENT)                                                  \
    X(COMMAND_RUN, 15, LEVEL_REDIS, COMMAND_KEYS_RUN, COMMAND_SLOT)                   \
    /* Results of writes whose time has passed are forgotten. */                      \
    X(COMMAND_RECEIPT_SWEEP, 16, 1, COMMAND_KEYS_NONE, COMMAND_URGENT)                \
    /* A key gets another time to live, or none; its value and revision stay. */      \
    X(COMMAND_KV_TOUCH, 17, LEVEL_PATTERNS, COMMAND_KEYS_ONE,                         \
      COMMAND_SLOT | COMMAND_IF_REV | COMMAND_TTL | COMMAND_URGENT |                  \
          COMMAND_CONDITIONAL)                                                        \
    /* Keys whose time to live has ended are deleted. */                              \
    X(COMMAND_EXPIRE, 20, 1, COMMAND_KEYS_ALL, COMMAND_URGENT)                        \
    /* A transaction over groups (apply_cross.c). */                                  \
    X(COMMAND_TXN_PREPARE, 24, LEVEL_CROSS, COMMAND_KEYS_NONE,                        \
      COMMAND_SLOT | COMMAND_CONDITIONAL)                                             \
    X(COMMAND_TXN_DECIDE, 25, LEVEL_CROSS, COMMAND_KEYS_WIDE,                         \
      COMMAND_SLOT | COMMAND_CONDITIONAL)                                             \
    X(COMMAND_TXN_END, 26, LEVEL_CROSS, COMMAND_KEYS_WIDE,                            \
      COMMAND_URGENT | COMMAND_CONDITIONAL)                                           \
    X(COMMAND_TXN_FORGET, 27, LEVEL_CROSS, COMMAND_KEYS_NONE, COMMAND_URGENT)         \
    /* Changes nothing. Its result says whether a decision names a participant. */    \
    X(COMMAND_TXN_ASK, 28, LEVEL_AGE, COMMAND_KEYS_NONE,                              \
      COMMAND_URGENT | COMMAND_CONDITIONAL)                                           \
    /* Group meta: the whole cluster map. */                                          \
    X(COMMAND_MAP_SET, 32, 1, COMMAND_KEYS_ALL, COMMAND_URGENT | COMMAND_CONDITIONAL) \
    /* Data groups: which slots they own, once. */                                    \
    X(COMMAND_OWN_SLOTS, 33, 1, COMMAND_KEYS_ALL, COMMAND_URGENT)                     \
    /* Data groups: slots move to or from another group (move_rule.h). */             \
    X(COMMAND_MOVE_BEGIN, 34, LEVEL_RESHARD, COMMAND_KEYS_NONE, COMMAND_URGENT)       \
    X(COMMAND_MOVE_IMPORT, 35, LEVEL_RESHARD, COMMAND_KEYS_NONE, 0)                   \
    X(COMMAND_MOVE_RELEASE, 36, LEVEL_RESHARD, COMMAND_KEYS_ALL, COMMAND_URGENT)      \
    X(COMMAND_MOVE_ACQUIRE, 37, LEVEL_RESHARD, COMMAND_KEYS_ALL, COMMAND_URGENT)      \
    X(COMMAND_MOVE_ABORT, 38, LEVEL_RESHARD, COMMAND_KEYS_NONE, COMMAND_URGENT)       \
    X(COMMAND_MOVE_PURGE, 39, LEVEL_RESHARD, COMMAND_KEYS_NONE, COMMAND_URGENT)       \
    X(COMMAND_MOVE_ADOPT, 40, LEVEL_RESHARD, COMMAND_KEYS_ALL, COMMAND_URGENT)        \
    /* Data groups whose majority was lost: revisions go on from higher up. */        \
    X(COMMAND_RESCUE, 44, LEVEL_INITIAL_REV, COMMAND_KEYS_ALL, COMMAND_URGENT)        \
    /* Group meta. Urgent: a full disk must not keep rights alive. */                 \
    X(COMMAND_USER_SET, 48, LEVEL_USERS, COMMAND_KEYS_NONE,                           \
      COMMAND_URGENT | COMMAND_CONDITIONAL)                                           \
    /* Group meta: where a node's audit log stands. */                                \
    X(COMMAND_AUDIT_SEAL, 49, LEVEL_USERS, COMMAND_KEYS_NONE, 0)                      \
    /* As KV_CAS and KV_INCR, but they set or keep a TTL. */                          \
    X(COMMAND_KV_CAS_TTL, 52, LEVEL_API, COMMAND_KEYS_ONE,                            \
      COMMAND_SLOT | COMMAND_TTL | COMMAND_CONDITIONAL | COMMAND_PRESERVES)           \
    X(COMMAND_KV_INCR_TTL, 53, LEVEL_API, COMMAND_KEYS_ONE,                           \
      COMMAND_SLOT | COMMAND_TTL | COMMAND_CONDITIONAL)

enum command_kind {
#define COMMAND_ENUM(name, number, since, keys, flags) name = (number),
    COMMAND_KINDS(COMMAND_ENUM)
#undef COMMAND_ENUM
};

/* A row of COMMAND_KINDS. */
struct command_traits {
    uint8_t since;
    uint8_t flags;
    enum command_keys keys;
};

/* The prefixes; each is absent where its first field is zero or empty. */
struct command_session {
    uint64_t session;  /* 0: no such prefix. */
    uint64_t seq;      /* Of this write; >= ack. */
    uint64_t ack;      /* All below it have ended at the client. */
    uint64_t stamp_ms; /* Cluster time of the first sending. */
    bool ack_all;      /* `ack` covers all slots, so their results share a row. */
};

struct command_idem {
    struct kv_bytes key; /* 1..KV_IDEM_BYTES_MAX bytes; empty: no such prefix. */
    uint64_t stamp_ms;   /* As above. */
    uint32_t ttl_ms;     /* >= 1: how long the receipt lives behind its use. */
    /* From LEVEL_ATTEMPTS on: a receipt in any slot of the transaction counts. */
    bool is_wide;
};

/* As the oldest token of a fence: the leader has found that the token is not held. Only
 * a group that has taken part in a handoff gets such an entry. */
#define COMMAND_FENCE_NOT_HELD UINT64_MAX

struct command_fence {
    struct kv_bytes lock; /* 1..KV_LOCK_NAME_BYTES_MAX bytes; empty: no such prefix. */
    uint64_t token;       /* >= 1 */
    uint64_t oldest;      /* 1..token: the oldest that is held beside it; 0: token. */
    struct kv_bytes
        outer; /* Further fences, encoded as in the prefix OUTER; or empty. */
    /* A floor refuses neither this fence nor the further ones (apply_fence.c). */
    bool is_exact;
    /* If not 0, the lock's leader has named `token` as the oldest holder, in response
     * to a query that was sent after this group had applied this revision. */
    uint64_t confirmed_rev;
};

enum {
    COMMAND_OUTER_FENCE_BYTES = 8 + 8 + 2, /* Of each, without the lock's name. */
};

/* Encodes one of the further fences at `p`, and returns the end of it. */
uint8_t *command_outer_fence_put(uint8_t *p, const struct command_fence *fence);

/* Removes the first fence from *io_rest. Returns false if there is no valid one. */
bool command_outer_fence_next(struct kv_bytes *io_rest, struct command_fence *out);

/* One command; each kind uses the fields named above, the others are zero. All bytes
 * are borrowed: decoded ones point into the payload. */
struct command {
    enum command_kind kind;
    uint16_t slot;        /* < KV_SLOTS */
    bool has_expected;    /* CAS: false: the key must not exist. */
    bool has_replacement; /* CAS: false: the key is deleted. */
    struct kv_bytes
        key; /* 1..KV_KEY_BYTES_MAX bytes; a lock's name; SWEEP: of a row. */
    struct kv_bytes value;       /* PUT; LOCK_ACQUIRE: what info shows; FORGET, ASK. */
    struct kv_bytes expected;    /* CAS. */
    struct kv_bytes replacement; /* CAS. */
    int64_t delta;               /* INCR. */
    bool may_wait;               /* LOCK_ACQUIRE */
    bool keep_ttl;               /* CAS_TTL, INCR_TTL */
    bool give_back;              /* LOCK_CANCEL */
    bool keeps_results;          /* KV_TXN, TXN_WIDE: see txn_record.h. */
    bool preserves;              /* The prefix is there. */
    uint32_t permits;            /* LOCK_ACQUIRE: 1..KV_LOCK_PERMITS_MAX. */
    uint32_t remainder_ms;       /* LOCK_REMAINDER, whose `token` is a claim's id. */
    uint64_t ttl_ms;             /* LOCK_ACQUIRE: at least KV_LOCK_TTL_MS_MIN; PUT,
                                  * GETSET: the prefix; 0: the key does not end. */
    uint64_t token;              /* LOCK_RELEASE, LOCK_EXPIRE, FENCE_MARK; > 0. */
    struct kv_bytes lease_lock;  /* PUT: with `token`, the prefix LEASE; or empty. */
    struct kv_bytes owner;       /* LOCK_*: 1..KV_LOCK_OWNER_BYTES_MAX bytes. */
    struct kv_bytes txn;         /* TXN: a valid body (server/apply/txn.h). */
    struct kv_bytes part;        /* PREPARE, DECIDE, END; `txn` is a view into it. */
    struct kv_bytes effects;     /* RUN: a valid body (server/apply/effect.h). */
    struct kv_bytes reads;       /* RUN: the prefix READS; or empty. */
    uint16_t rows_max;           /* RECEIPT_SWEEP, DELRANGE, EXPIRE; >= 1. */
    struct kv_bytes begin;       /* DELRANGE; included; empty: from the first key. */
    struct kv_bytes end;         /* DELRANGE; excluded; empty: to the last key. */
    uint64_t epoch_replaced;     /* MAP_SET; 0: there was none. */
    uint64_t epoch;              /* MAP_SET; > epoch_replaced. */
    struct kv_bytes map;         /* MAP_SET: map_encode() of rpc/map.h. */
    uint64_t rev_offset;         /* OWN_SLOTS. */
    uint64_t rev_least;          /* RESCUE. */
    uint64_t rev_replaced;       /* USER_SET, with `owner`, `key` and `value`. */
    struct audit_seal seal;      /* AUDIT_SEAL. */
    struct kv_bytes slots;       /* OWN_SLOTS: COMMAND_SLOTS_BYTES bytes. */
    struct kv_bytes step;        /* MOVE_*: a valid body (server/apply/move_step.h). */
    /* TXN_WIDE, TXN_DECIDE: the request's hash in the other of these two forms, which a
     * receipt from before a handoff may have; 0: none. */
    uint64_t other_hash;
    uint64_t attempt; /* 0: no such prefix. */
    bool acts_again;  /* The leader repeats an attempt that is unanswered. */
    bool has_if_rev;  /* PUT, DEL, GETSET: the prefix is there. */
    uint64_t if_rev;
    struct command_session session;
    struct command_idem idem;
    struct command_fence fence;
    /* Decoded ones: what is the same in each sending; the kind's fields as they are
     * encoded, of a DECIDE its hash. */
    struct kv_bytes body;
};

/* Bytes of the encoding. */
size_t command_bytes(const struct command *c);

/* Writes command_bytes(c) bytes to `out`. Asserts the sizes, which the maker of the
 * command has checked. */
void command_encode(const struct command *c, uint8_t *out);

/* Reads a payload. Returns 0; KV_EFORMAT (unknown version, kind or prefix); KV_ECORRUPT
 * (lengths or values that no encoder writes). */
KV_MUST_CHECK int command_decode(struct kv_bytes payload, struct command *out);

/* True if what a client or a coordinator is told of this encoded command may depend on
 * the rows that it meets. Plain puts and deletes take effect in any case. */
bool command_is_conditional(struct kv_bytes payload);

/* Returns the kind of an encoded command, which must have at least two bytes. */
static inline enum command_kind command_kind_of(struct kv_bytes payload)
{
    return (enum command_kind)payload.data[1];
}

const struct command_traits *command_traits(enum command_kind kind);

static inline bool command_is(enum command_kind kind, unsigned flag)
{
    return (command_traits(kind)->flags & flag) != 0;
}

/* True if a write of one key keeps the TTL or lease that the key has. */
static inline bool command_keeps_ttl(const struct command *c)
{
    return c->keep_ttl ||
           (c->preserves && (c->kind == COMMAND_KV_CAS || c->kind == COMMAND_KV_INCR));
}

/* May it be proposed in a cluster of this feature level? A replica that does not know a
 * kind halts when it is to apply one. */
static inline bool command_may_propose(enum command_kind kind, uint32_t level)
{
    return command_traits(kind)->since <= level;
}

/* For `case COMMAND_MOVES:` in a switch. */
/* clang-format off */
#define COMMAND_MOVES                                                            \
    COMMAND_MOVE_BEGIN: case COMMAND_MOVE_IMPORT: case COMMAND_MOVE_RELEASE:     \
    case COMMAND_MOVE_ACQUIRE: case COMMAND_MOVE_ABORT: case COMMAND_MOVE_PURGE: \
    case COMMAND_MOVE_ADOPT
/* clang-format on */

/* Is `slot` set in a bitmap of COMMAND_SLOTS_BYTES bytes? */
static inline bool command_slot_get(const uint8_t *slots, uint16_t slot)
{
    return (slots[slot / 8] >> (slot % 8) & 1) != 0;
}

static inline void command_slot_set(uint8_t *slots, uint16_t slot)
{
    slots[slot / 8] = (uint8_t)(slots[slot / 8] | 1u << (slot % 8));
}

#endif
