/* client/breaker.c - the circuit breaker's state machine; see breaker.h. */
#include "client/breaker.h"

enum {
    ROW_BITS = (1 << BREAKER_IN_A_ROW) - 1,
    WINDOW_BITS = (1 << BREAKER_WINDOW) - 1,
};

void kv_breaker_success(struct kv_breaker *b)
{
    if (b->state == BREAKER_CLOSED) {
        b->window = (b->window << 1) & WINDOW_BITS;
    } else {
        b->window = 0;
    }
    b->state = BREAKER_CLOSED;
}

void kv_breaker_open(struct kv_breaker *b, uint64_t now)
{
    b->state = BREAKER_OPEN;
    b->failed_at = now;
    b->probe_at = now + BREAKER_REST_MS;
}

void kv_breaker_failure(struct kv_breaker *b, uint64_t now)
{
    b->window = (b->window << 1 | 1) & WINDOW_BITS;
    b->failed_at = now;
    if (b->state != BREAKER_CLOSED || (b->window & ROW_BITS) == ROW_BITS ||
        __builtin_popcount(b->window) >= BREAKER_WINDOW / 2) {
        kv_breaker_open(b, now);
    }
}

bool kv_breaker_probe(struct kv_breaker *b, uint64_t now)
{
    if (b->state == BREAKER_CLOSED || now < b->probe_at) {
        return false;
    }
    b->state = BREAKER_HALF_OPEN;
    b->probe_at = now + BREAKER_PROBE_MS;
    return true;
}

bool kv_breaker_is_better(const struct kv_breaker *a, const struct kv_breaker *b)
{
    return b->state != BREAKER_CLOSED &&
           (a->state == BREAKER_CLOSED || a->failed_at < b->failed_at);
}
