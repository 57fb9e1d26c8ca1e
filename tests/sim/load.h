/* tests/sim/load.h - writes at a given rate, from clients that retry as libkv does.
 *
 * A call begins when it is due, whether or not earlier calls have ended. It has libkv's
 * default deadline, and goes to its group's leader. After its share of the deadline it
 * also asks another node, with the same session and sequence number. The shares, the
 * backoff, the retry budget and the circuit breaker are libkv's own code.
 *
 * Beside the large calls, the clients send small puts and keep a lock in each group.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_LOAD_H
#define KV_TESTS_SIM_LOAD_H

#include "tests/sim/sim.h"

enum {
    LOAD_DEADLINE_MS = 5000,
    LOAD_PUTS_MAX = 3,
};

enum load_kind {
    LOAD_LARGE, /* Has the shape given to load_open(). */
    LOAD_SMALL,
    LOAD_LARGEST, /* A put of the largest value that kvd accepts. */
    LOAD_LOCK,    /* An acquire or a keepalive. */
};

/* A large call is a put, or a transaction of puts to distinct groups. */
struct load_shape {
    const char *name;
    uint32_t puts_count;  /* At most LOAD_PUTS_MAX. */
    uint32_t first_large; /* From this put on, values have the seed's `value_bytes`. */
    uint32_t large_count;
};

/* The calls of one kind in a span of time. */
struct load_tally {
    uint32_t begun;
    uint32_t succeeded; /* Of those, by now. */
    uint32_t refused;   /* Of those, the calls that got BUSY at least once. */
    uint32_t completed; /* Successes within the span, whenever their calls began. */
    int error;          /* The latest error of the last call that has not succeeded. */
};

/* What must never happen, counted since load_open(). */
struct load_mishaps {
    uint32_t locks_lost;
    uint32_t appended_again; /* Entries for a call that their leader had appended. */
};

/* Sets s->load. Each group must have a leader. */
void load_open(struct sim *s, struct load_shape shape);
void load_free(struct sim *s);
/* Runs the world for `ms`, with `per_s` large calls per second. */
void load_run(struct sim *s, uint32_t per_s, uint32_t ms);
/* Begins one more call. */
void load_call(struct sim *s, enum load_kind kind);
/* Runs the world without new calls until all have ended, and disconnects. */
void load_stop(struct sim *s);

struct load_tally load_tally(const struct sim *s, enum load_kind kind, uint64_t from_us,
                             uint64_t to_us);
struct load_mishaps load_mishaps(const struct sim *s);

/* ---- events, in any seed ---- */

/* A node sends whole messages on a connection, which may be another client's. */
void load_hear(struct sim *s, uint64_t conn, struct kv_bytes messages);
void load_closed(struct sim *s, uint64_t conn);
/* A leader has appended entries. */
void load_appended(struct sim *s, const struct raft_update *u);

#endif
