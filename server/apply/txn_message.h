/* server/apply/txn_message.h - what the groups of one transaction tell each other.
 *
 * The first group owns the transaction's first key, and decides. A part is all that the
 * transaction names in one group; a try is one attempt at it. One format serves the
 * entries TXN_PREPARE, TXN_DECIDE and TXN_END, the methods txn.* and the rows ROW_TXN;
 * what one of them does not use is zero. Little-endian:
 *
 *   id       u16 first group, u64 its term, u64 number         all but txn.read
 *   hash     u64 of the whole transaction                      DECIDE
 *   age      u64; the lower one is older                       PREPARE, DECIDE
 *   rev      u64                                               END, read
 *   flags    u8                                                PREPARE, DECIDE
 *   list     u8 1: then, 2: else, 0: none                      END, read, a decision
 *   sums     twice u8 code, u32 bytes, u32 items               DECIDE
 *   members  u16 count; each u16 group, u64 rev, u8 lists      DECIDE, ask, a decision
 *   txn      the rest: a body of txn.h                         PREPARE, DECIDE, read
 *
 * A prepared part is known by the revision of its PREPARE, which no other entry has:
 * messages come late and twice, and a PREPARE behind its own END must not be carried
 * out by a copy of that END.
 *
 * Threads:  any.
 */
#ifndef KV_SERVER_APPLY_TXN_MESSAGE_H
#define KV_SERVER_APPLY_TXN_MESSAGE_H

#include "server/apply/txn.h"

enum {
    PART_ID_BYTES = 2 + 8 + 8,
    PART_SUM_BYTES = 1 + 4 + 4,
    PART_HEAD_BYTES = PART_ID_BYTES + 3 * 8 + 1 + 1 + 2 * PART_SUM_BYTES + 2,
    PART_MEMBER_BYTES = 2 + 8 + 1,
    PART_VOTE_BYTES = 1 + 2 * PART_SUM_BYTES,
    PART_MEMBERS_MAX = 3 * KV_TXN_OPS_MAX,
    /* Of a transaction over groups: the rest of a request is for what goes with it. */
    PART_TXN_BYTES_MAX = KV_REQUEST_BYTES_MAX - 8192,
    PART_FORGET_MAX = 256, /* Ids in one TXN_FORGET. */
};

/* Flags. */
enum {
    PART_ALONE = 1,  /* PREPARE: its try holds no lock, so it may wait for anybody. */
    PART_FAILS = 2,  /* DECIDE: a compare of another group is false. */
    PART_FENCED = 4, /* DECIDE: another group has seen a newer token. */
};

/* A term has one leader, so an id is never used twice. */
struct try_id {
    uint16_t group;
    uint64_t term, number;
};

/* What a list reads, and why it fails; the limits are those of one kv.txn. */
struct txn_sum {
    int code; /* 0, KV_EBADREQUEST (no number), KV_EOVERFLOW, KV_ETOOLARGE */
    uint32_t bytes, items;
};

struct part_member {
    uint16_t group;
    uint64_t rev;  /* Of its PREPARE. */
    uint8_t lists; /* 1 << list for each list that has operations there. */
};

struct part {
    struct try_id id;
    uint64_t hash, age, rev;
    uint8_t flags;
    enum rpc_txn_list list; /* RPC_TXN_COMPARES: none; the part is dropped. */
    struct txn_sum sums[2]; /* then, else; of all other groups. */
    struct kv_bytes members;
    struct kv_bytes txn;
};

/* What a group answers to a method txn.*, beside what kv.txn answers. */
enum vote_word {
    VOTE_DONE,
    VOTE_LOCKED,  /* PREPARE, DECIDE: its try has to step back. */
    VOTE_FENCED,  /* PREPARE: nothing is locked. */
    VOTE_VOID,    /* PREPARE, DECIDE, ask: the try will never be carried out. */
    VOTE_GONE,    /* END: it had ended before. */
    VOTE_CHANGED, /* read: since `rev`. */
    VOTE_WORDS_COUNT,
};

struct vote {
    enum vote_word word;
    struct txn_sum sums[2];
};

static inline bool try_id_equal(const struct try_id *a, const struct try_id *b)
{
    return a->number == b->number && a->term == b->term && a->group == b->group;
}

uint8_t *try_id_put(uint8_t *p, const struct try_id *id);

size_t part_bytes(const struct part *p);
/* Writes part_bytes(p) bytes. */
struct kv_bytes part_encode(const struct part *p, uint8_t *out);
/* Views into `bytes`. False: no encoder writes them. */
KV_MUST_CHECK bool part_decode(struct kv_bytes bytes, struct part *out);
/* Of bytes that are known to be a part; the txn is not looked into. */
struct part part_of(struct kv_bytes bytes);
/* The bytes of its `hash`. */
struct kv_bytes part_hash_bytes(struct kv_bytes bytes);

uint8_t *part_member_put(uint8_t *p, const struct part_member *m);
/* Takes one off the front of *io. False: there is none. */
bool part_member_next(struct kv_bytes *io, struct part_member *out);

struct kv_bytes vote_encode(const struct vote *v, uint8_t out[PART_VOTE_BYTES]);
KV_MUST_CHECK bool vote_decode(struct kv_bytes bytes, struct vote *out);

/* Adds what another group's share of a list does. */
void txn_sum_add(struct txn_sum *io, const struct txn_sum *more);

#endif
