/* server/lock/group_lock_internal.h - what group_lock.c shares with its expiry and with
 * its serving of requests.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_LOCK_GROUP_LOCK_INTERNAL_H
#define KV_SERVER_LOCK_GROUP_LOCK_INTERNAL_H

#include "server/lock/group_lock.h"

enum {
    LOCK_FULL_RETRY_MS = 2000, /* Each refusal of a full queue costs a log entry. */
    LOCK_LOOK_MS = 100,        /* While there are leases, the loop should come by. */
    LOCK_LATE_MS = 100,        /* It came later by this: it was held up. */
    LOCK_GRACE_MS = 1000, /* Nothing ends then, for so long: keepalives may queue. */
    LOCK_GRACES_MAX = 3,
    LOCK_RETRY_MS = 20,     /* Until a proposal that was not taken is made again. */
    LOCK_ANSWER_MS = 50,    /* Left of a deadline for the answer to come back. */
    LOCK_REREAD_MS = 250,   /* The same for a follower, who is read for again. */
    LOCK_READING_MS = 1000, /* The longest wait behind an owner's ReadIndex. */
    LOCK_DUE_MAX = 128,     /* Looked at in a turn. */
    LOCK_SCAN_ROWS = 256,   /* Rows of locks read in a turn, when a term begins. */
    LOCK_SCAN_BYTES = 256 * 1024,
};

/* True once this leader has applied an entry of its term, and so has its leases. */
bool group_lock_is_active(const struct group *g);
/* Returns the request's TTL, or the default. */
uint32_t group_lock_ttl_ms(const struct request *req);
/* Returns the counter of the slot's queues in struct group_lock. */
uint64_t *group_lock_queue_version(const struct group *g, uint16_t slot);
/* Identifies the parameters that a repeated acquire must have. */
uint64_t group_lock_acquire_hash(struct kv_bytes value, uint32_t permits);
/* place 0: not in the queue. */
void group_lock_answer_not_held(struct group *g, struct request *req, uint32_t place);
/* Starts the lease of a claim, unless it has one. */
void group_lock_lease_begin(struct group *g, struct kv_bytes name, uint16_t slot,
                            const struct lock_claim *c, bool is_holder);
/* Returns the waiting request, or NULL, and removes it from the lease. */
struct request *group_lock_lease_take_request(struct lease *l);
/* Gives the lease's waiting request, if it has one, back to the router. */
void group_lock_lease_reroute(struct group *g, struct lease *l);
/* A holder proves that it lives. */
void group_lock_lease_renew(struct group *g, struct lease *l);
/* Makes an `info` wait for another holder. */
void group_lock_follower_begin(struct group *g, struct request *req);
/* It is read for again, with what is left of its time. */
void group_lock_follower_end(struct group *g, struct lease *l);
/* The request waits with its claim. One that waited there before hears its place. */
void group_lock_wait_begin(struct group *g, struct lease *l, struct request *req,
                           uint32_t place);
/* Sets l->place, to 0 if it is unknown. Reads the lock's row, whose size grows with the
 * queue, only after a waiter has left. Returns false if the row is not in the page
 * cache. */
bool group_lock_place_update(struct group *g, struct lease *l, struct arena *arena);

#endif
