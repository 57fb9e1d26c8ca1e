/* client/kvctl/core/window.h - the rule that sizes pages and the writes in flight.
 *
 * A window doubles after a window's worth of quick replies, and halves after a slow
 * one. A reply is quick if it arrives within a tenth of the timeout, not counting the
 * distance to the nodes, which a smaller window cannot reduce.
 *
 * The distance is the time of the fastest reply. If the window starts at its maximum,
 * that time may come from the size instead, so it counts only once halving has failed
 * to make a reply faster.
 *
 * Threads: any; no I/O or shared state. Times are in ms on any monotonic clock. */
#ifndef KV_CLIENT_KVCTL_CORE_WINDOW_H
#define KV_CLIENT_KVCTL_CORE_WINDOW_H

#include <stdbool.h>
#include <stdint.h>

/* The caller chooses the unit of the sizes, such as keys or bytes. */
struct window_limits {
    uint32_t min, start, max;
};

struct window {
    uint32_t size;
    struct window_limits limits;
    uint32_t timeout_ms;
    uint32_t shrinks;    /* So far. */
    uint64_t quick;      /* The amount of the quick replies at this size. */
    uint64_t fastest_ms; /* Of all replies. */
    uint64_t slow_ms;    /* Of the last reply, if that has halved the window; else 0. */
    bool knows_distance;
};

/* What the window needs to know of a request when its reply arrives. */
struct window_ticket {
    uint64_t sent_ms;
    uint32_t amount;
    uint32_t shrinks;
};

void window_init(struct window *w, struct window_limits limits, uint32_t timeout_ms);

/* Call when sending a request that takes `amount` of the window. */
struct window_ticket window_send(const struct window *w, uint32_t amount,
                                 uint64_t now_ms);

/* Call one of these when the request ends. The requests that were in flight together
 * shrink the window only once. */
void window_reply(struct window *w, struct window_ticket ticket, uint64_t now_ms);
/* A node was busy, or the request had to be sent again: halves the window. */
void window_busy(struct window *w, struct window_ticket ticket);
/* Shrinks the window to its minimum, because each halving could cost another timeout.
 * Returns false if it was there already. */
bool window_timeout(struct window *w);

#endif
