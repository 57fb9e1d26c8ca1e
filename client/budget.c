/* client/budget.c - token buckets for retries and hedged reads; see budget.h. */
#include "client/budget.h"

enum {
    SPENT_MAX = BUDGET_TOKENS * BUDGET_SUCCESSES_PER_TOKEN,
};

void kv_budget_retry(struct kv_budget *b)
{
    b->spent += BUDGET_SUCCESSES_PER_TOKEN;
    if (b->spent > SPENT_MAX) {
        b->spent = SPENT_MAX;
    }
}

void kv_budget_success(struct kv_budget *b)
{
    if (b->spent > 0) {
        b->spent--;
    }
}

bool kv_budget_is_low(const struct kv_budget *b)
{
    return b->spent > SPENT_MAX / 2;
}

void kv_budget_read(struct kv_budget *b)
{
    if (b->reads < BUDGET_HEDGES_MAX * BUDGET_READS_PER_HEDGE) {
        b->reads++;
    }
}

bool kv_budget_hedge(struct kv_budget *b)
{
    if (kv_budget_is_low(b) || b->reads < BUDGET_READS_PER_HEDGE) {
        return false;
    }
    b->reads -= BUDGET_READS_PER_HEDGE;
    return true;
}
