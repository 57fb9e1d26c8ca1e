/* server/txn/atomic_read.h - the attempts of a read that shows several groups at one
 * point in time: a read-only transaction, a range, a count, or Redis's MGET.
 *
 *   base revisions ──► linearizable read of each group ──nothing changed──► reply
 *        ▲                          │ a key changed, or is locked
 *        └──────────────────────────┘
 *
 * An attempt first notes a base revision of every group: any revision that is already
 * committed. Only then does it read. Each group reports whether a key that it read has
 * changed after its base, or is locked by a prepared transaction. If none has, every
 * key had its value at the moment between the two steps, and the result is that state.
 * tests/server/txn/test_atomic_read_model.c checks this.
 *
 * The bases usually cost no message. They come from this node's replicas, or from the
 * leaders' STATE frames and earlier replies. An attempt thus takes as long as one
 * linearizable read. From the third attempt on, a first round of txn.read gets them
 * from the leaders instead, and waits there for key locks. If writers keep winning,
 * that round also takes read claims (group_read_claim.h).
 *
 * This module provides the bases and the claims. Its owner reads, checks and repeats:
 *
 *   atomic_read_init();
 *   do {
 *       set `parts`; atomic_read_begin(); wait for ready();
 *       read each part since its base; atomic_read_release();
 *   } while (a key has changed);
 *
 * Threads: loop thread.
 *
 * Source: optimistic concurrency control, Kung and Robinson, TODS 1981. */
#ifndef KV_SERVER_TXN_ATOMIC_READ_H
#define KV_SERVER_TXN_ATOMIC_READ_H

#include "server/apply/txn_message.h"
#include "server/node.h"

/* Some keys of one group. A group may have several parts. */
struct atomic_part {
    /* Set by the owner. */
    group_id group;
    struct kv_bytes keys; /* A body of txn.h whose items name the keys; borrowed. */

    /* Valid from ready() on. */
    uint64_t since;  /* The base revision; 0 if none is known. */
    bool holds;      /* After a first round: the compares of `keys` held at `since`. */
    bool is_moved;   /* After a first round: the group lacks a slot of `keys`. */
    bool is_claimed; /* The owner clears it if its txn.read has released the claim. */
    struct atomic_read *read;
};

typedef void atomic_read_ready(void *owner);

/* May be copied between attempts. */
struct atomic_read {
    /* Set by the owner before each attempt, and borrowed until its release. */
    struct atomic_part *parts;
    uint32_t parts_count;

    /* Valid from ready() on. */
    bool has_first_round, takes_claims;
    struct rpc_error error; /* Of the first round; code 0: none. */
    uint32_t failed;        /* The index of the part with that error. */

    struct node *node;
    atomic_read_ready *ready;
    void *owner;
    uint64_t begin_ms, deadline_ms;
    uint64_t round_ms; /* When the latest first round was sent. */
    uint64_t age;      /* As a transaction's; 0 before the first claims. */
    uint64_t number;   /* Of the first part's claim. */
    uint32_t tries, pending, repeats_count;
    uint32_t claim_ms; /* How long the first round may wait, and its claims last. */
};

/* Flags of atomic_read_begin(). */
enum {
    /* The previous attempt met an error or a moving slot. This one then takes no
     * claims, so that it delays no writer while it waits for an unavailable group. */
    ATOMIC_AFTER_ERROR = 1,
};

void atomic_read_init(struct atomic_read *r, struct node *n, uint64_t deadline_ms);

/* Returns true if the next attempt must hold writers back. */
bool atomic_read_is_contended(const struct atomic_read *r, uint32_t flags);

/* Starts an attempt. Calls ready(owner) exactly once, possibly before it returns; `r`
 * and its parts must stay until then. If the first round has failed, its claims are
 * released, and the bases are still committed revisions. */
void atomic_read_begin(struct atomic_read *r, uint32_t flags, atomic_read_ready *ready,
                       void *owner);

/* Returns the txn.read that validates a part, and releases its claim. The caller
 * chooses the list. */
struct part atomic_part_message(const struct atomic_part *p);

/* Releases the attempt's remaining claims, without waiting. */
void atomic_read_release(struct atomic_read *r);

/* Records a committed revision of a group, as the base of later reads. */
void atomic_reads_observe(struct node *n, group_id group, uint64_t rev);

#endif
