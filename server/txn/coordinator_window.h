/* server/txn/coordinator_window.h - how many transactions a node begins under overload.
 *
 * A group refuses a part that would be late (write_flow.h). That wastes the work of the
 * other groups, so at a high load nearly all of their work would be aborted. After such
 * a refusal, a node therefore refuses new transactions before they cost anything. It
 * keeps only as many bytes open as have succeeded within a span of time, which by
 * Little's law is then their latency. It also refuses those that have too little time.
 * Full links and timeouts start the window too, because they show an overload seconds
 * earlier.
 *
 * The span grows until a group refuses a part again, because distance alone may need
 * more time. The window ends when it has refused nothing for a while, or no group has
 * for much longer.
 *
 * Threads: any; the functions are pure. */
#ifndef KV_SERVER_TXN_COORDINATOR_WINDOW_H
#define KV_SERVER_TXN_COORDINATOR_WINDOW_H

#include <stdbool.h>
#include <stdint.h>

enum {
    TXN_WINDOW_SPAN_MS = 1000,
    TXN_WINDOW_GROWTH_PARTS = 10, /* The span grows by one in so many milliseconds. */
    TXN_WINDOW_CALM_MS = 3000,
    TXN_WINDOW_MS_MAX = 30000,
    TXN_WINDOW_FREE_BYTES = 16 * 1024,
    TXN_WINDOW_LINK_MS = 2000, /* Of open work, before full links start the window, */
    TXN_WINDOW_LINK_BYTES_MIN = 256 * 1024, /* plus so many bytes. */
    TXN_WINDOW_SMALLER_MIN = 8, /* A transaction that is so much smaller passes. */
};

/* Starts zeroed. */
struct txn_window {
    uint64_t open_bytes;
    uint32_t open_count;
    uint64_t done_bytes; /* Of successes; it decays within the span. */
    uint64_t done_ms;    /* When it last did. */
    uint64_t latency_ms; /* Of recent successes. */
    uint64_t late_ms;    /* When overload last showed. */
    uint64_t end_ms;
};

bool txn_window_is_on(const struct txn_window *w, uint64_t now_ms);
/* Records that a group has refused a part for overload. */
void txn_window_late(struct txn_window *w, uint64_t now_ms);
/* Starts the window if links that are full at this rate need too long for the open
 * transactions. A rate of 0 means that they are not full. */
void txn_window_links(struct txn_window *w, uint64_t now_ms, uint64_t bytes_per_s,
                      uint32_t trip_ms);
/* The same at the rate of the recent successes, after a part has timed out in a group
 * that this node leads. */
void txn_window_timeout(struct txn_window *w, uint64_t now_ms, uint32_t latency_ms);
/* Returns false if the transaction must be refused. Otherwise it is open. */
bool txn_window_enter(struct txn_window *w, uint64_t now_ms, uint64_t bytes,
                      uint64_t deadline_ms);
/* Call when an open transaction ends, */
void txn_window_leave(struct txn_window *w, uint64_t bytes);
/* and this too if it has an outcome. */
void txn_window_done(struct txn_window *w, uint64_t now_ms, uint64_t bytes,
                     uint64_t took_ms);

#endif
