/* client/kvctl/core/window.c - grows and shrinks a window. */
#include "client/kvctl/core/window.h"

#include "common/base/check.h"

enum {
    QUICK_DIVISOR = 10, /* Of the timeout. */
};

void window_init(struct window *w, struct window_limits limits, uint32_t timeout_ms)
{
    KV_ASSERT(limits.min > 0);
    KV_ASSERT(limits.min <= limits.start);
    KV_ASSERT(limits.start <= limits.max);
    *w = (struct window){.size = limits.start,
                         .limits = limits,
                         .timeout_ms = timeout_ms,
                         .fastest_ms = UINT64_MAX,
                         .knows_distance = limits.start < limits.max};
}

struct window_ticket window_send(const struct window *w, uint32_t amount,
                                 uint64_t now_ms)
{
    return (struct window_ticket){
        .sent_ms = now_ms, .amount = amount, .shrinks = w->shrinks};
}

static void shrink(struct window *w, uint32_t size)
{
    w->size = KV_MAX(size, w->limits.min);
    w->quick = 0;
    w->shrinks++;
}

static uint64_t quick_ms(const struct window *w)
{
    uint64_t distance_ms = w->knows_distance ? w->fastest_ms : 0;

    /* Above half of the timeout, a doubled request might not complete. */
    return KV_MIN(distance_ms + w->timeout_ms / QUICK_DIVISOR,
                  (uint64_t)w->timeout_ms / 2);
}

void window_reply(struct window *w, struct window_ticket ticket, uint64_t now_ms)
{
    uint64_t took_ms = now_ms - ticket.sent_ms;

    w->fastest_ms = KV_MIN(w->fastest_ms, took_ms);
    if (ticket.shrinks != w->shrinks) {
        return; /* The reply describes a larger window. */
    }
    if (w->slow_ms != 0 && took_ms > w->slow_ms / 4 * 3) {
        w->knows_distance = true;
    }
    w->slow_ms = 0;
    if (took_ms > quick_ms(w)) {
        w->slow_ms = took_ms;
        shrink(w, w->size / 2);
        return;
    }
    w->quick += ticket.amount;
    if (w->quick >= w->size) {
        /* One request may exceed the window. */
        uint64_t proven = KV_MAX(w->size, ticket.amount);

        w->size = (uint32_t)KV_MIN(2 * proven, (uint64_t)w->limits.max);
        w->quick = 0;
    }
}

void window_busy(struct window *w, struct window_ticket ticket)
{
    if (ticket.shrinks == w->shrinks) {
        w->slow_ms = 0;
        shrink(w, w->size / 2);
    }
}

bool window_timeout(struct window *w)
{
    bool was_larger = w->size > w->limits.min;

    w->slow_ms = 0;
    shrink(w, w->limits.min);
    return was_larger;
}
