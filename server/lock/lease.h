/* server/lock/lease.h - the leases of a group's locks, as its leader keeps them.
 *
 * One for each claim: a holder's, or that of a place in the queue with the request
 * that waits for it. Found by lock and claim, and by what is due first. They are the
 * leader's own clockwork and nothing that is replicated: what a lease decides is
 * proposed. A `lock.info` that waits for the next holder has one as well.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_LOCK_LEASE_H
#define KV_SERVER_LOCK_LEASE_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "server/lock/lease_rule.h"

struct request;

/* The id of all leases of a lock's followers. */
#define LEASE_FOLLOWER UINT64_MAX

enum {
    /* A struct lease, with malloc's header and its average part of the tables. */
    LEASE_FIXED_BYTES = 280,
};

/* A waiter's last applied acquire, which its client may repeat without a log entry. */
struct lease_acquire {
    bool is_known; /* If false, it must be read from the state. */
    uint64_t attempt;
    uint64_t hash;    /* Of its value and its number of permits. */
    uint64_t time_ms; /* Group time of its entry; 0 if unknown. */
};

struct lease {
    uint64_t id;          /* The claim's: token, or revision of its arrival. */
    uint64_t deadline_ms; /* When something is to be done about it. */
    uint64_t heap_ms;     /* Orders the heap. Earlier than that after a renewal. */
    struct request *req;  /* Waiter: the request that waits here; NULL: none. */
    uint64_t waiter;      /* Option waiter of the request that waited here last. */
    uint64_t reading_ms; /* Waiter: until then, a repetition may await its ReadIndex. */
    struct lease_acquire acquire;
    /* Waiter: its place, or 0. It is valid at this version of the lock's queue. */
    uint64_t place_version;
    uint32_t place;
    uint32_t ttl_ms;
    uint32_t later_ms; /* The part of a long lease that follows deadline_ms. */
    enum lease_remainder remainder;
    uint16_t slot;  /* Of the lock. */
    bool is_holder; /* Else it waits. */
    bool deciding;  /* Its end was proposed; nothing is said until it is applied. */
    bool gave_up;   /* req was told to wait no longer: it is to hear so. */
    uint8_t graces; /* Extensions for a late event loop, since its last request. */
    struct kv_bytes name;     /* Of the lock; */
    struct kv_bytes owner;    /* both in `data`. */
    uint64_t since_ms;        /* When it began, here. */
    struct kv_bytes under;    /* Waiter: option under; its own, as the next. */
    struct kv_bytes deadlock; /* Waiter: why it is a victim; empty: it is none. */
    uint32_t heap_at;
    uint32_t bytes;           /* Its part of leases.bytes. */
    struct lease *next;       /* Of the same cell, */
    struct lease **link;      /* and what points here. */
    struct lease *owner_next; /* Waiter: the same in the table by owner. */
    struct lease **owner_link;
    uint8_t data[];
};

/* cells_count is 0 or a power of two; heap[0] has the lowest heap_ms. */
struct leases {
    struct lease **heap;
    uint32_t count;
    uint32_t heap_cap;
    struct lease **cells; /* cells_count by claim, then as many by owner. */
    uint32_t cells_count;
    size_t bytes;     /* Of holders and waiters. A follower ends with its request. */
    uint64_t tell_ms; /* When waits with `under` are looked at; 0: there are none. */
};

/* What a lease begins with. */
struct lease_ask {
    struct kv_bytes name; /* Copied, as the owner. */
    struct kv_bytes owner;
    uint64_t id;
    uint64_t since_ms;
    uint64_t deadline_ms;
    uint32_t ttl_ms;
    uint16_t slot;
    bool is_holder;
};

/* Frees all; the caller has taken the requests out. An all-zero struct is empty. */
void leases_clear(struct leases *t);
/* Adds one that is not there, or a follower. NULL: no memory. */
KV_MUST_CHECK struct lease *leases_add(struct leases *t, const struct lease_ask *ask);
struct lease *leases_find(const struct leases *t, struct kv_bytes name, uint64_t id);
struct lease *leases_find_waiter(const struct leases *t, struct kv_bytes name,
                                 struct kv_bytes owner);
/* Frees it. */
void leases_remove(struct leases *t, struct lease *l);
/* Returns the lease with the lowest heap_ms, or NULL. No lease is due before then. */
struct lease *leases_first(const struct leases *t);
/* Also sets later_ms to 0. */
void leases_set(struct leases *t, struct lease *l, uint64_t deadline_ms);
/* As leases_set(), but takes constant time for a later deadline, because the lease
 * keeps its place in the heap. Call leases_reorder() when its heap_ms has come. */
void leases_postpone(struct leases *t, struct lease *l, uint64_t deadline_ms);
/* Sets heap_ms to deadline_ms, and moves the lease accordingly. */
void leases_reorder(struct leases *t, struct lease *l);
/* As lease_text_set() for l->under, which counts toward t->bytes. */
bool leases_under_set(struct leases *t, struct lease *l, struct kv_bytes to);
/* Makes a lease's text a copy of `to`. False: no memory, it is empty. */
bool lease_text_set(struct kv_bytes *text, struct kv_bytes to);

/* Asserts that the table holds what the heap does. */
void leases_check(const struct leases *t);

#endif
