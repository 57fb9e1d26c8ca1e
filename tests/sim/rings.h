/* tests/sim/rings.h - checks deadlock detection with a global view.
 *
 * A claim's value names the token that its client holds while waiting. After each
 * applied entry, the checker marks all claims that can proceed. A remaining waiter that
 * transitively waits for itself is deadlocked. Only such a waiter may become a victim,
 * and without faults no deadlock may last RINGS_END_MS (invariant 34).
 *
 * Threads: one. */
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
struct rings_claim {
    uint64_t token; /* Held while waiting, or 0. */
    uint32_t lock;  /* The lock of that token. */
    uint32_t client;
    uint64_t round; /* Start time; each round uses a new owner. */
};

struct rings;

struct rings *rings_new(void); /* kv_mem_free() frees it. */
struct kv_bytes rings_name(uint32_t lock, char *out);
uint32_t rings_permits(uint32_t lock);

/* Like holders_look(). */
void rings_check(struct sim *s, struct rings *r, uint32_t node, uint32_t group,
                 uint64_t applied);
/* Checks a client that was reported as a deadlock victim. */
void rings_victim(struct sim *s, const struct rings *r, const struct rings_claim *who);
/* Returns whether no client waits and deadlock detection is idle. */
bool rings_are_gone(struct sim *s, const struct rings *r, const struct peace *p);

/* ---- pairs.c: clients that take two locks in random order ---- */

extern const struct client_kind kind_pairs;
/* Gives one seed in 32 only these clients and no fault but a rare clog, because most
 * faults end a deadlock before two detection rounds complete. */
void pairs_swarm(uint64_t seed, struct sim_swarm *w);
void pairs_join(struct sim_client *c);
/* Set an acquire's permits, value and lease, and its wait while holding a token. `says`
 * and `room` must stay valid until the request is sent. */
void pairs_acquire_fill(struct rpc_request *q, uint32_t lock,
                        const struct rings_claim *says, uint32_t ttl_ms);
void pairs_wait_fill(struct rpc_request *q, const struct rings_claim *says,
                     uint32_t wait_ms, uint32_t deadline_ms,
                     uint8_t room[RINGS_UNDER_BYTES]);

/* ---- misses.c: two clients that narrowly avoid a deadlock ---- */

/* Returns false if the seed already has two such clients. */
bool misses_join(struct sim *s, struct sim_client *c);

#endif
