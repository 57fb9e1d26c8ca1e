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

#include "tests/sim/kinds.h"

enum {
    RINGS_LOCKS = 4, /* The last one is a semaphore. */
    RINGS_NAME_BYTES = 16,
    RINGS_END_MS = 5000,
};

/* The value of a claim. */
struct rings_says {
    uint64_t token; /* Kept while it waits; 0: none. */
    uint32_t lock;  /* Of that token. */
    uint32_t client;
    uint64_t round; /* Of the client; each has another owner. */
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

/* Lockers who take two locks in any order (pairs.c). */
extern const struct client_kind kind_pairs;

#endif
