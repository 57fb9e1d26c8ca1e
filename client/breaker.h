/* client/breaker.h - a circuit breaker for a node that is connected but cannot serve.
 *
 *   CLOSED ──► OPEN ◄──► HALF_OPEN    OPEN: 5 failures in a row, or 10 of the last 20
 *      ▲        │           │         HALF_OPEN: one probe is in flight
 *      └────────┴───────────┘ success
 *
 * The breaker only ranks nodes: route.c still uses a node whose breaker is open if
 * there is no better node.
 *
 * Threads: any; no I/O or shared state. */
#ifndef KV_CLIENT_BREAKER_H
#define KV_CLIENT_BREAKER_H

#include <stdbool.h>
#include <stdint.h>

enum {
    BREAKER_IN_A_ROW = 5,
    BREAKER_WINDOW = 20,
    BREAKER_REST_MS = 500,   /* Delay from the last failure to the next probe. */
    BREAKER_PROBE_MS = 2000, /* A probe without a result by then is considered lost. */
};

enum breaker_state {
    BREAKER_CLOSED,
    BREAKER_OPEN,
    BREAKER_HALF_OPEN,
};

/* A zeroed struct is a closed breaker. Times are in ms on any monotonic clock. */
struct kv_breaker {
    enum breaker_state state;
    uint32_t window;    /* One bit per result, newest in bit 0; 1 is a failure. */
    uint64_t failed_at; /* Time of the last failure. */
    uint64_t probe_at;  /* Earliest time of the next probe. */
};

void kv_breaker_success(struct kv_breaker *b);
void kv_breaker_failure(struct kv_breaker *b, uint64_t now);

/* Opens the breaker at once, for a node that says it is cut off. */
void kv_breaker_open(struct kv_breaker *b, uint64_t now);

/* If a probe is due, makes the breaker half-open and returns true. The caller must then
 * send the probe. */
bool kv_breaker_probe(struct kv_breaker *b, uint64_t now);

/* Returns true if `a` is preferable to `b`: closed beats open, and of two open breakers
 * the one whose last failure is older wins. */
bool kv_breaker_is_better(const struct kv_breaker *a, const struct kv_breaker *b);

#endif
