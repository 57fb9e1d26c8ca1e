/* tests/sim/rings.h - deadlocks, as the judge sees them in the states of all groups.
 *
 * A claim's value says which token it keeps while it waits. After each entry that some
 * replica has applied, the judge lets all go on who can; who is left and waits for
 * himself is in a deadlock. Only such a one may be told so, and at peace none stays in
 * one for RINGS_END_MS.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_RINGS_H
#define KV_TESTS_SIM_RINGS_H

#include "rpc/waits.h"
#include "tests/sim/kinds.h"

enum {
    RINGS_PAIRED = 4, /* The locks of pairs.c; the last one is a semaphore. */
    RINGS_LOCKS = RINGS_PAIRED + 2, /* With those of misses.c. */
    RINGS_NAME_BYTES = 16,
    RINGS_UNDER_BYTES = RPC_UNDER_HEAD_BYTES + RINGS_NAME_BYTES,
    RINGS_END_MS = 5000,
};

/* The value of a claim. */
struct rings_says {
    uint64_t token; /* Kept while it waits; 0: none. */
    uint32_t lock;  /* Of that token. */
    uint32_t client;
    uint64_t round; /* When it began; each of a client has another owner. */
};

struct rings;

struct rings *rings_new(void); /* kv_mem_free() frees it. */
struct kv_bytes rings_name(uint32_t lock, char *out);
uint32_t rings_permits(uint32_t lock);

/* As holders_look(). */
void rings_look(struct sim *s, struct rings *r, uint32_t node, uint32_t group,
                raft_index applied);
/* A client was told that it is a victim. */
void rings_victim(struct sim *s, const struct rings *r, const struct rings_says *who);
/* At peace: does nobody wait any more, and nobody look for deadlocks? */
bool rings_are_gone(struct sim *s, const struct rings *r, const struct peace *p);

/* ---- pairs.c: lockers who take two locks in any order ---- */

extern const struct client_kind kind_pairs;
/* One seed in 32 has only them, and no fault but a rare clog: most faults end a
 * deadlock before meta has looked twice. */
void pairs_swarm(uint64_t seed, struct sim_swarm *w);
/* Makes the client one of them. */
void pairs_join(struct sim_client *c);
/* Of an acquire: permits, value and lease; and that it waits while it keeps its token.
 * `says` and `room` live until it is sent. */
void pairs_acquire_fill(struct rpc_request *q, uint32_t lock,
                        const struct rings_says *says, uint32_t ttl_ms);
void pairs_wait_fill(struct rpc_request *q, const struct rings_says *says,
                     uint32_t wait_ms, uint32_t deadline_ms,
                     uint8_t room[RINGS_UNDER_BYTES]);

/* ---- misses.c: two who just miss a deadlock ---- */

/* Makes the client one of them. False: there are two already. */
bool misses_join(struct sim *s, struct sim_client *c);

#endif
