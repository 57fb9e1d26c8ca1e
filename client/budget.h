/* client/budget.h - how much a client may add to the load of a cluster that has enough.
 *
 * A retry after BUSY or TIMEOUT costs one of 100 tokens, a success gives a tenth back.
 * With fewer than half of them the budget is low: such retries wait long, and no read
 * is hedged. Apart from that, twenty reads earn one hedge.
 *
 * Threads:  any; pure.
 */
#ifndef KV_CLIENT_BUDGET_H
#define KV_CLIENT_BUDGET_H

#include <stdbool.h>
#include <stdint.h>

enum {
    BUDGET_TOKENS = 100,
    BUDGET_SUCCESSES_PER_TOKEN = 10,
    BUDGET_READS_PER_HEDGE = 20,
    BUDGET_HEDGES_MAX = 10, /* That can be saved up. */
};

/* All zero is a full one, without hedges. */
struct kv_budget {
    uint32_t owed;  /* Successes until it is full again. */
    uint32_t reads; /* That have not been spent on a hedge. */
};

void kv_budget_retry(struct kv_budget *b);
void kv_budget_success(struct kv_budget *b);
bool kv_budget_is_low(const struct kv_budget *b);

/* A read that could be hedged was answered. */
void kv_budget_read(struct kv_budget *b);

/* Pays for a hedge; false: it cannot. */
bool kv_budget_hedge(struct kv_budget *b);

#endif
