/* client/breaker.h - a circuit breaker: is a node that answers worth asking?
 *
 *  CLOSED ──► OPEN ◄──► HALF_OPEN      opens: 5 failures in a row, or 10 of the last 20
 *     ▲        │           │           half-open: one probe is under way
 *     └────────┴───────────┘ a success
 *
 * Only advice: route.c asks a node whose breaker is open if there is no better.
 *
 * Threads:  any; pure.
 */
#ifndef KV_CLIENT_BREAKER_H
#define KV_CLIENT_BREAKER_H

#include <stdbool.h>
#include <stdint.h>

enum {
    BREAKER_IN_A_ROW = 5,
    BREAKER_WINDOW = 20,
    BREAKER_REST_MS = 500,   /* From the last failure to a probe. */
    BREAKER_PROBE_MS = 2000, /* A probe that has told nothing by then is lost. */
};

enum breaker_state {
    BREAKER_CLOSED,
    BREAKER_OPEN,
    BREAKER_HALF_OPEN,
};

/* All zero is a closed one. Times are ms of any monotonic clock. */
struct kv_breaker {
    enum breaker_state state;
    uint32_t window;    /* A bit per result, the newest lowest; 1: a failure. */
    uint64_t failed_at; /* The last failure. */
    uint64_t probe_at;  /* No probe before that. */
};

void kv_breaker_success(struct kv_breaker *b);
void kv_breaker_failure(struct kv_breaker *b, uint64_t now);

/* True: it is time for a probe, and the caller sends one. */
bool kv_breaker_probe(struct kv_breaker *b, uint64_t now);

/* Is `a` the better one to ask? A closed one, else the one that failed longer ago. */
bool kv_breaker_is_better(const struct kv_breaker *a, const struct kv_breaker *b);

#endif
