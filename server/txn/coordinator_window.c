/* server/txn/coordinator_window.c - the window of open transactions. */
#include "server/txn/coordinator_window.h"

#include "common/base/check.h"
#include "common/base/duration.h"
#include "server/group/write_flow.h"

bool txn_window_is_on(const struct txn_window *w, uint64_t now_ms)
{
    return now_ms < w->end_ms;
}

static void done_decay(struct txn_window *w, uint64_t now_ms)
{
    uint64_t span_ms = TXN_WINDOW_SPAN_MS;

    if (txn_window_is_on(w, now_ms)) {
        span_ms += (now_ms - w->late_ms) / TXN_WINDOW_GROWTH_PARTS;
    }
    w->done_bytes = w->done_bytes * span_ms / (span_ms + now_ms - w->done_ms);
    w->done_ms = now_ms;
}

void txn_window_late(struct txn_window *w, uint64_t now_ms)
{
    w->late_ms = now_ms;
    w->end_ms = now_ms + TXN_WINDOW_CALM_MS;
}

void txn_window_links(struct txn_window *w, uint64_t now_ms, uint64_t bytes_per_s,
                      uint32_t trip_ms)
{
    /* Over a distance, TCP's slow start fills a link at a rate that soon rises. */
    uint64_t bytes_max = TXN_WINDOW_LINK_BYTES_MIN +
                         (uint64_t)FLOW_NODE_BYTES_PER_MS * trip_ms +
                         bytes_per_s * TXN_WINDOW_LINK_MS / MS_PER_S;

    if (bytes_per_s != 0 && w->open_bytes > bytes_max && w->open_count > 1 &&
        !txn_window_is_on(w, now_ms)) {
        txn_window_late(w, now_ms);
    }
}

void txn_window_timeout(struct txn_window *w, uint64_t now_ms, uint32_t latency_ms)
{
    done_decay(w, now_ms);
    txn_window_links(w, now_ms, 1 + w->done_bytes * MS_PER_S / TXN_WINDOW_SPAN_MS,
                     latency_ms);
}

static bool has_room(const struct txn_window *w, uint64_t bytes)
{
    return w->open_bytes <= TXN_WINDOW_FREE_BYTES + w->done_bytes ||
           TXN_WINDOW_SMALLER_MIN * bytes * w->open_count <= w->open_bytes;
}

bool txn_window_enter(struct txn_window *w, uint64_t now_ms, uint64_t bytes,
                      uint64_t deadline_ms)
{
    if (txn_window_is_on(w, now_ms)) {
        done_decay(w, now_ms);
        if (!has_room(w, bytes)) {
            w->end_ms =
                KV_MIN(now_ms + TXN_WINDOW_CALM_MS, w->late_ms + TXN_WINDOW_MS_MAX);
            return false;
        }
        /* The margin is for the variation of the latency. */
        if (w->open_count > 0 && deadline_ms < now_ms + w->latency_ms * 3 / 2) {
            return false;
        }
    }
    w->open_bytes += bytes;
    w->open_count++;
    return true;
}

void txn_window_leave(struct txn_window *w, uint64_t bytes)
{
    KV_ASSERT(w->open_count > 0 && w->open_bytes >= bytes);
    w->open_bytes -= bytes;
    w->open_count--;
}

void txn_window_done(struct txn_window *w, uint64_t now_ms, uint64_t bytes,
                     uint64_t took_ms)
{
    done_decay(w, now_ms);
    w->done_bytes += bytes;
    w->latency_ms = (3 * w->latency_ms + took_ms) / 4;
}
