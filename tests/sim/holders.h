/* tests/sim/holders.h - locks: what clients were promised, and what the state says.
 *
 * A client that was told that it holds a lock may count on it until its lease has run
 * out, counted from when it asked, on a clock that is as wrong as any may be. The state
 * of the lock's group is looked at after each entry that some replica applied: a token
 * must not end before that, tokens only grow, and the queue is served in its order.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_HOLDERS_H
#define KV_TESTS_SIM_HOLDERS_H

#include "server/apply/lock.h"
#include "tests/sim/sim.h"

enum {
    HOLDERS_LOCKS = 4, /* Two locks, a semaphore and an election. */
    HOLDERS_SEM = 2,
    HOLDERS_ELECTION = 3,
    HOLDERS_SEM_PERMITS = 2,
    HOLDERS_NAME_BYTES = 16,
};

/* What there is to know of the locks of a seed. */
struct holders;
struct rings;

/* Makes it, unless it is there. */
void holders_open(struct sim *s);
void holders_free(struct sim *s);

/* What there is to know of deadlocks (rings.h); made unless it is there. */
struct rings *holders_rings(struct sim *s);

struct kv_bytes holders_name(uint32_t lock, char *out);
uint32_t holders_permits(uint32_t lock);

/* When a lease of ttl_ms that was asked for at sent_us ends at the earliest. */
uint64_t holders_until_us(uint64_t sent_us, uint64_t ttl_ms);
/* A client was told that it holds the lock, with this token, until then. */
void holders_told(struct sim *s, uint32_t lock, uint64_t token, uint64_t until_us);
/* The client wants it no more: nothing is promised from here on. */
void holders_given_up(struct sim *s, uint32_t lock, uint64_t token);
/* The client has been granted a token that it had given up, by a later attempt. */
void holders_regained(struct sim *s, uint32_t lock, uint64_t token);
/* May its client still count on it? */
bool holders_is_promised(const struct sim *s, uint32_t lock, uint64_t token);
/* Was it seen, at this time or before, that the token had ended? */
bool holders_had_ended(const struct sim *s, uint32_t lock, uint64_t token,
                       uint64_t at_us);

/* Accesses with a token: by group and by slot, the highest one let in so far. */
void holders_show(struct sim *s, uint32_t lock, uint32_t group, uint32_t slot,
                  uint64_t token);
uint64_t holders_shown_in(const struct sim *s, uint32_t lock, uint32_t slot);
void holders_shown(const struct sim *s, uint32_t lock, uint64_t out[SIM_GROUPS_MAX]);

/* A replica has taken a step: looks at the locks in its slots, if its revision
 * `applied` is the highest that they were seen at. */
void holders_look(struct sim *s, uint32_t node, uint32_t group, uint64_t applied);
/* The same for one lock whose row is `value` (empty: there is none). */
void holders_see(struct sim *s, uint32_t lock, uint64_t applied, struct kv_bytes value);

/* The row of a lock in a replica's state. False: it cannot tell. */
bool holders_read_row(struct sim *s, uint32_t node, struct group *g,
                      struct kv_bytes name, struct kv_bytes *out);

/* At peace: are all locks free, without waiters? Else *out_lock is one that is not. */
bool holders_are_gone(struct sim *s, const struct peace *p, uint32_t *out_lock);

#endif
