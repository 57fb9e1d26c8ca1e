/* server/apply/txn_message.h - the messages of cross-group transactions.
 *
 * The first group owns the transaction's first key and coordinates the two-phase
 * commit, unless it delegates the transaction (server/txn/coordinator.h). A part
 * consists of the compares and operations that fall into one group. A transaction may
 * need several attempts, each with its own struct attempt_id.
 *
 * The entries TXN_PREPARE, TXN_DECIDE and TXN_END, the methods txn.* and the ROW_TXN
 * rows share one little-endian format. Unused fields are zero.
 *
 *   field    encoding                                          used by
 *   id       u16 deciding group, u64 its term, u64 number      all
 *   hash     u64 hash of the whole transaction                 DECIDE, PART_FIRST
 *            in a deciding END, the term in which it counts    END
 *   age      u64; lower is older                               PREPARE, DECIDE, read
 *   rev      u64; in DECIDE, part_hash_as_wide() or 0          END, read, DECIDE
 *            in PREPARE, the least heat for VOTE_HOT, or 0     PREPARE
 *   flags    u8                                                PREPARE, DECIDE
 *   list     u8 1: then, 2: else, 0: none                      END, read, decision
 *   sums     twice u8 code, u32 bytes, u32 items               DECIDE
 *            in a read, the most bytes to return, or 0         read
 *   members  u16 count; each u16 group, u64 rev, u8 lists      DECIDE, ask, decision
 *   label    only with PART_LABEL: u16 length, bytes           PREPARE, DECIDE, read
 *   txn      the remaining bytes: a body of txn.h              PREPARE, DECIDE, read
 *
 * From LEVEL_RESULTS on, all groups of an attempt may decide it (coordinator.h). Each
 * PREPARE then has the other groups as `members`, and so has the END that decides.
 *
 * From LEVEL_PROGRESS on, a txn.read may have an id. Its first round then takes a read
 * claim. Its second round releases the claim, and so does a txn.read without `txn`.
 *
 * A prepared part is identified by the revision of its PREPARE entry as well as by its
 * id. Messages can be delayed and duplicated: a duplicate PREPARE that arrives after
 * the END prepares the part again, and a duplicate END would then apply the writes
 * twice. The second PREPARE has another revision, so that END does not match it.
 *
 * Threads: any. */
#ifndef KV_SERVER_APPLY_TXN_MESSAGE_H
#define KV_SERVER_APPLY_TXN_MESSAGE_H

#include "server/apply/txn.h"

enum {
    PART_ID_BYTES = 2 + 8 + 8,
    PART_SUM_BYTES = 1 + 4 + 4,
    PART_HEAD_BYTES = PART_ID_BYTES + 3 * 8 + 1 + 1 + 2 * PART_SUM_BYTES + 2,
    PART_MEMBER_BYTES = 2 + 8 + 1,
    PART_VOTE_BYTES = 1 + 2 * PART_SUM_BYTES + 2, /* At most. */
    PART_LABEL_HEAD_BYTES = 8 + 4 + 8 + 2 + 1,
    PART_LABEL_BYTES_MAX = PART_LABEL_HEAD_BYTES + KV_IDEM_BYTES_MAX,
    PART_MEMBERS_MAX = KV_GROUPS_MAX,
    /* The largest cross-group body. The rest of a request is reserved for the header,
     * the members and the options. */
    PART_TXN_BYTES_MAX = KV_REQUEST_BYTES_MAX - 8192,
    /* With a wide range, there can be more members than items. */
    PART_WIDE_TXN_BYTES_MAX = PART_TXN_BYTES_MAX - PART_MEMBERS_MAX * PART_MEMBER_BYTES,
    PART_FORGET_MAX = 256, /* Ids per TXN_FORGET entry. */
};

/* Values of part.flags. */
enum {
    PART_ALONE = 1,  /* PREPARE: the attempt holds no locks, so it may always wait. */
    PART_FAILS = 2,  /* DECIDE: a compare in another group is false. */
    PART_FENCED = 4, /* DECIDE: another group has seen a newer fencing token. */
    /* From LEVEL_WAN on. */
    PART_FIRST = 8, /* PREPARE: the first group's part. It reserves the receipt. */
    /* txn.decide, never an entry: coordinate all of `txn`. From LEVEL_RESULTS on also
     * txn.read: evaluate the compares, `then` if they hold, and `else`. */
    PART_WHOLE = 16,
    /* From LEVEL_ATTEMPTS on. PREPARE, DECIDE: another group stores the receipt, and
     * this one only looks for other uses of the idempotency key (apply_receipt.h). */
    PART_GUARD = 32,
    /* From LEVEL_PROGRESS on; part_encode() sets it if there is a label. PREPARE,
     * DECIDE: the results are stored (txn_record.h). A txn.read returns each record as
     * the value of a result, and `succeeded` unless a prepared part may add another. */
    PART_LABEL = 64,
    /* From LEVEL_RESULTS on. PREPARE, DECIDE: as the prefix PRESERVES of command.h. */
    PART_PRESERVES = 128,
};

/* Identifies an attempt. A term has at most one leader, so ids are never reused. */
struct attempt_id {
    uint16_t group;
    uint64_t term, number;
};

/* How much an operation list reads, and why it fails. The limits of a single kv.txn
 * apply to the total over all groups. */
struct txn_sum {
    /* 0, KV_EBADREQUEST (not a number), KV_EOVERFLOW, KV_ETOOLARGE or KV_EFENCED (the
     * lease of a put has ended). */
    int code;
    uint32_t bytes, items;
    /* The position of a failed incr in the group's list, from 1; otherwise 0. Neither a
     * part nor a receipt stores it. */
    uint32_t failed_incr;
};

struct part_member {
    uint16_t group;
    uint64_t rev;  /* The revision of the group's PREPARE entry. */
    uint8_t lists; /* Bit (1 << list) for each list with operations in the group. */
};

struct part {
    struct attempt_id id;
    uint64_t hash, age, rev;
    uint8_t flags;
    enum rpc_txn_list list; /* RPC_TXN_COMPARES: no list; END aborts the part. */
    struct txn_sum sums[2]; /* For `then` and `else`, over all other groups. */
    struct kv_bytes members;
    struct kv_bytes label;
    struct kv_bytes txn;
};

/* The status in the reply to a txn.* method, next to the results of kv.txn. */
enum vote_word {
    VOTE_DONE,
    VOTE_LOCKED,  /* PREPARE, DECIDE: lock conflict; abort the attempt and retry. */
    VOTE_FENCED,  /* PREPARE: the fencing token is stale; nothing was locked. */
    VOTE_VOID,    /* The attempt will never commit; END: not through this group. */
    VOTE_GONE,    /* END: no such part is prepared. */
    VOTE_CHANGED, /* read: a key may have changed since `rev`. */
    VOTE_MOVED,   /* PREPARE, DECIDE, read: the group does not own one of the slots. */
    /* PREPARE: a key is contended, and nothing was locked. The reply's `rev` is the
     * key's hash, and sums[0].bytes is its heat. */
    VOTE_HOT,
    VOTE_LARGE, /* read: the results exceed sums[0].bytes; only their sum is sent. */
    VOTE_WORDS_COUNT,
};

struct vote {
    enum vote_word word;
    struct txn_sum sums[2];
};

static inline bool attempt_id_equal(const struct attempt_id *a,
                                    const struct attempt_id *b)
{
    return a->number == b->number && a->term == b->term && a->group == b->group;
}

uint8_t *attempt_id_put(uint8_t *p, const struct attempt_id *id);

size_t part_bytes(const struct part *p);
/* Writes part_bytes(p) bytes to `out` and returns them. */
struct kv_bytes part_encode(const struct part *p, uint8_t *out);
/* *out points into `bytes`. Returns false if they are malformed. */
KV_MUST_CHECK bool part_decode(struct kv_bytes bytes, struct part *out);
/* Decodes bytes that are known to be valid, without validating the txn body again. */
struct part part_of(struct kv_bytes bytes);
/* Returns the encoded `hash` field of an encoded part. */
struct kv_bytes part_hash_bytes(struct kv_bytes bytes);

/* A move of slots can turn the retry of a TXN_WIDE into a TXN_DECIDE, or the reverse.
 * These return the hash that apply_receipt_begin() stores for the transaction `whole`
 * in each form. A DECIDE lacks the other groups' items, so it carries the first one. */
uint64_t part_hash_as_wide(struct kv_bytes whole);
uint64_t part_hash_as_decide(struct kv_bytes whole);

uint8_t *part_member_put(uint8_t *p, const struct part_member *m);
/* Removes the first member from *io. Returns false if there is none. */
bool part_member_next(struct kv_bytes *io, struct part_member *out);

/* A vote is u8 word and the sums as in a part. If an incr has failed, both sums' u8
 * failed_incr follow, which needs LEVEL_FENCED_READS. */
struct kv_bytes vote_encode(const struct vote *v, uint8_t out[PART_VOTE_BYTES]);
KV_MUST_CHECK bool vote_decode(struct kv_bytes bytes, struct vote *out);

/* Adds `more` to *io. Keeps the first error; sets KV_ETOOLARGE above a limit. */
void txn_sum_add(struct txn_sum *io, const struct txn_sum *more);

/* Sets the error for an incr in `list` of a valid body; sum->code is KV_EBADREQUEST or
 * KV_EOVERFLOW. The text names the key, or the list if sum->failed_incr is 0. */
void txn_incr_error(struct kv_bytes body, enum rpc_txn_list list,
                    const struct txn_sum *sum, struct rpc_error *out);

#endif
