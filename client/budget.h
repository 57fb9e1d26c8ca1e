/* client/budget.h - the retry budget, which limits the load that a client adds to an
 * overloaded cluster.
 *
 * A retry after BUSY or TIMEOUT costs one of 100 tokens, and a success refunds a tenth
 * of a token. Below 50 tokens the budget is low: those retries back off longer, and no
 * read is hedged. Separately, every twenty reads earn one hedge.
 *
 * A node must read a large write before it can refuse it, which can take all of its CPU
 * time. After such a refusal, large writes to that node therefore need a permit. Time
 * and successes earn permits, and the throttle ends when enough of them are unused.
 *
 * Threads: any; no I/O or shared state. */
#ifndef KV_CLIENT_BUDGET_H
#define KV_CLIENT_BUDGET_H

#include <stdbool.h>
#include <stdint.h>

enum {
    BUDGET_TOKENS = 100,
    BUDGET_SUCCESSES_PER_TOKEN = 10,
    BUDGET_READS_PER_HEDGE = 20,
    BUDGET_HEDGES_MAX = 10,    /* The most hedges that can accumulate. */
    THROTTLE_BYTES_MIN = 4096, /* Of a large write. */
    THROTTLE_PERMIT_MS =
        2000, /* Earns one permit. A success earns one and a quarter. */
    THROTTLE_PERMITS_MAX = 8,
};

/* A zeroed struct has all retry tokens and no hedges. */
struct kv_budget {
    uint32_t spent; /* Successes needed to refill the budget. */
    uint32_t reads; /* Reads not yet spent on a hedge. */
};

void kv_budget_retry(struct kv_budget *b);
void kv_budget_success(struct kv_budget *b);
bool kv_budget_is_low(const struct kv_budget *b);

/* Records the completion of a read that was eligible for hedging. */
void kv_budget_read(struct kv_budget *b);

/* Spends one hedge. Returns false if the budget does not allow it. */
bool kv_budget_hedge(struct kv_budget *b);

/* Of one node. A zeroed struct lets all writes pass. */
struct kv_throttle {
    bool is_on;
    uint64_t at_ms;
    uint64_t credit_ms; /* The permits at that time, as the time that earns them. */
};

/* Returns true if a large write must wait. */
bool kv_throttle_holds(const struct kv_throttle *t, uint64_t now_ms);
/* Record that a large write is sent, is refused for overload, or succeeds. */
void kv_throttle_sent(struct kv_throttle *t, uint64_t now_ms);
void kv_throttle_refused(struct kv_throttle *t, uint64_t now_ms);
void kv_throttle_success(struct kv_throttle *t);

#endif
