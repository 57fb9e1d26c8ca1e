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

static uint64_t credit_ms(const struct kv_throttle *t, uint64_t now_ms)
{
    return t->credit_ms + (now_ms - t->at_ms);
}

static bool throttle_is_on(const struct kv_throttle *t, uint64_t now_ms)
{
    return t->is_on &&
           credit_ms(t, now_ms) < (uint64_t)THROTTLE_PERMITS_MAX * THROTTLE_PERMIT_MS;
}

bool kv_throttle_holds(const struct kv_throttle *t, uint64_t now_ms)
{
    return t->is_on && credit_ms(t, now_ms) < THROTTLE_PERMIT_MS;
}

void kv_throttle_sent(struct kv_throttle *t, uint64_t now_ms)
{
    t->is_on = throttle_is_on(t, now_ms);
    if (t->is_on && !kv_throttle_holds(t, now_ms)) {
        t->credit_ms = credit_ms(t, now_ms) - THROTTLE_PERMIT_MS;
        t->at_ms = now_ms;
    }
}

void kv_throttle_refused(struct kv_throttle *t, uint64_t now_ms)
{
    if (!throttle_is_on(t, now_ms)) {
        /* A passing refusal costs a single writer only its usual pauses. */
        *t = (struct kv_throttle){
            .is_on = true, .at_ms = now_ms, .credit_ms = 2 * THROTTLE_PERMIT_MS};
    }
}

void kv_throttle_success(struct kv_throttle *t)
{
    t->credit_ms += THROTTLE_PERMIT_MS * 5 / 4;
}
