/* server/peer/link_rule.c - scores the seconds of a link, and sizes its tests. */
#include "server/peer/link_rule.h"

#include <string.h>

#include "common/base/check.h"
#include "common/base/duration.h"

enum {
    LOSS_SLIGHT = 25, /* In thousandths; scores one point, as a slow probe does. */
    LOSS_HEAVY = 80,  /* Scores two points, as a late probe does. */
    POINTS_BAD = 5,
    POINTS_CLEAN = 2,

    SLOW_MS = 100,         /* A transaction waits up to nine times. */
    DELAY_MS = 300,        /* Beside the distance. */
    DISTANCE_MS_MAX = 300, /* The longest round trip between regions. */

    RATE_SECONDS = 3,
    RATE_FACTOR = 3,
    PEAK_FACTOR_MAX = 3,
    PEAK_BYTES_PER_S_MAX = 1024 * 1024,
    /* Only on narrower links does congestion alone cause LOSS_SLIGHT. */
    LOSSY_BYTES_PER_S_MAX = 256 * 1024,

    BURST_MS = 200,
    BURST_MS_MAX = 1800, /* The peer closes the connection after two seconds. */
    BURST_LOSSY_BYTES = 48 * 1024,
    PACKET_BYTES = 1460,
    FIRST_WINDOW_BYTES = 10 * PACKET_BYTES, /* RFC 6928. */
    PACKETS_PER_LOSS = 100,

    WINDOW_INTERVALS = 5,
};

/* ---- history ---- */

static uint32_t loss_of(uint64_t retransmits, uint64_t packets)
{
    return packets == 0 ? 0 : (uint32_t)(1000 * KV_MIN(retransmits, packets) / packets);
}

static uint32_t points_of(const struct link_second *s)
{
    uint32_t loss = loss_of(s->retransmits, s->packets);

    if (s->is_late || loss >= LOSS_HEAVY) {
        return 2;
    }
    return s->is_slow || loss >= LOSS_SLIGHT ? 1 : 0;
}

static uint32_t points_sum(const struct link_history *h)
{
    uint32_t sum = 0;

    for (uint32_t i = 0; i < LINK_SECONDS; i++) {
        sum += points_of(&h->seconds[i]);
    }
    return sum;
}

/* Bursts can delay a link that is idle for most of the second. A peak may also come
 * from a buffer that fills, so it counts only within bounds. */
uint32_t link_rate_of(uint64_t mean, uint64_t peak)
{
    peak = KV_MIN(peak, PEAK_FACTOR_MAX * mean);
    peak = KV_MIN(peak, (uint64_t)PEAK_BYTES_PER_S_MAX);
    return (uint32_t)KV_MIN(KV_MAX(mean, peak), (uint64_t)UINT32_MAX);
}

void link_history_add(struct link_history *h, struct link_second s)
{
    memmove(&h->seconds[1], &h->seconds[0], (LINK_SECONDS - 1) * sizeof s);
    h->seconds[0] = s;
}

bool link_history_is_bad(const struct link_history *h)
{
    return points_of(&h->seconds[0]) > 0 && points_sum(h) >= POINTS_BAD;
}

bool link_history_is_clean(const struct link_history *h)
{
    return points_sum(h) <= POINTS_CLEAN;
}

bool link_history_is_spotless(const struct link_history *h)
{
    return points_sum(h) == 0;
}

uint32_t link_history_rate(const struct link_history *h)
{
    uint32_t most = 0;

    for (uint32_t i = 0; i < LINK_SECONDS; i++) {
        most = KV_MAX(most, h->seconds[i].bytes);
    }
    return most;
}

uint32_t link_history_loss(const struct link_history *h)
{
    uint64_t retransmits = 0, packets = 0;
    uint32_t count = LINK_SECONDS;

    for (uint32_t i = 0; i < LINK_SECONDS; i++) {
        if (points_of(&h->seconds[i]) > 0) {
            count = i + 1;
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        retransmits += h->seconds[i].retransmits;
        packets += h->seconds[i].packets;
    }
    return loss_of(retransmits, packets);
}

/* ---- delay ---- */

uint32_t link_distance_ms(uint32_t trip_ms, uint32_t nearest_ms)
{
    return KV_MIN(trip_ms, KV_MAX(nearest_ms, (uint32_t)DISTANCE_MS_MAX));
}

uint32_t link_slow_ms(uint32_t distance_ms)
{
    return SLOW_MS + distance_ms;
}

uint32_t link_delay_ms_max(uint32_t distance_ms)
{
    return DELAY_MS + distance_ms;
}

/* ---- tests ---- */

struct link_demand link_demand_of(const struct link_history *h, bool is_far)
{
    uint32_t lossy_seconds = 0;
    uint64_t rate = 0;
    bool is_late = false;

    for (uint32_t i = 0; i < LINK_SECONDS; i++) {
        const struct link_second *s = &h->seconds[i];

        if (loss_of(s->retransmits, s->packets) >= LOSS_SLIGHT) {
            lossy_seconds++;
        }
        if (i < RATE_SECONDS) {
            rate = KV_MAX(rate, (uint64_t)s->bytes);
            is_late = is_late || s->is_late || s->is_slow;
        }
    }
    /* The rate matters only as far as the load can have caused the failure. */
    if (is_far) {
        rate = 0;
    } else if (!is_late) {
        rate = KV_MIN(rate, (uint64_t)LOSSY_BYTES_PER_S_MAX);
    }
    return (struct link_demand){
        .bytes_per_s = (uint32_t)KV_MIN(RATE_FACTOR * rate, (uint64_t)UINT32_MAX),
        .forbids_loss = lossy_seconds > 1};
}

uint32_t link_carried_of(struct link_demand demand, uint32_t load_bytes_per_s)
{
    return KV_MIN(demand.bytes_per_s / RATE_FACTOR, load_bytes_per_s);
}

/* A test competes with the tunnel if both share a bottleneck, so none is made while
 * the load is below three quarters of what the link carried when it was full. */
struct link_demand link_demand_to_return(uint32_t carried_bytes_per_s,
                                         uint32_t load_bytes_per_s)
{
    uint64_t carried = carried_bytes_per_s, load = load_bytes_per_s;

    if (4 * load <= 3 * carried) {
        return (struct link_demand){0};
    }
    return (struct link_demand){
        .bytes_per_s = (uint32_t)KV_MIN(load + load / 2, (uint64_t)UINT32_MAX)};
}

/* TCP's slow start doubles the window with each round trip. */
static uint64_t burst_ms(uint64_t bytes, uint32_t distance_ms)
{
    uint64_t ms = BURST_MS + (uint64_t)distance_ms;

    for (uint64_t window = FIRST_WINDOW_BYTES; window < bytes; window *= 2) {
        ms += distance_ms;
    }
    return ms;
}

/* Returns `bytes`, or less if that exceeds a bound. */
static uint64_t burst_bound(uint64_t bytes, uint32_t distance_ms)
{
    bytes = KV_MIN(bytes, (uint64_t)LINK_TEST_BYTES_MAX);
    while (bytes > FIRST_WINDOW_BYTES && burst_ms(bytes, distance_ms) > BURST_MS_MAX) {
        bytes /= 2;
    }
    return bytes;
}

bool link_burst_of(struct link_demand demand, uint32_t distance_ms,
                   struct link_burst *out)
{
    uint64_t bytes = demand.forbids_loss ? BURST_LOSSY_BYTES : LINK_TEST_BYTES_MIN;
    uint64_t needed;

    /* A larger burst gets more time, in which the rate needs still more bytes. */
    for (;;) {
        uint64_t next;

        needed = demand.bytes_per_s * burst_ms(bytes, distance_ms) / MS_PER_S;
        next = burst_bound(needed, distance_ms);
        if (next <= bytes) {
            break;
        }
        bytes = next;
    }
    *out = (struct link_burst){(uint32_t)bytes, (uint32_t)burst_ms(bytes, distance_ms)};
    return needed <= bytes;
}

uint32_t link_burst_ms_max(struct link_burst burst, struct link_demand demand)
{
    uint64_t ms = (uint64_t)burst.bytes * MS_PER_S / KV_MAX(demand.bytes_per_s, 1u);

    return KV_MAX(burst.limit_ms, (uint32_t)KV_MIN(ms, (uint64_t)BURST_MS_MAX));
}

bool link_burst_is_lossy(uint32_t bytes, uint32_t lost_packets)
{
    return lost_packets > 2 * (bytes / PACKET_BYTES) / PACKETS_PER_LOSS;
}

/* ---- the window ---- */

uint32_t link_window_next(uint32_t window_bytes, uint32_t window_bytes_max,
                          uint64_t sent_bytes, bool was_full)
{
    uint64_t next = window_bytes;

    if (was_full) {
        next = (3 * next + WINDOW_INTERVALS * sent_bytes) / 4;
    } else if (WINDOW_INTERVALS * sent_bytes > next) {
        next *= 2;
    } else {
        next += next / 8; /* The link may have become faster while it was idle. */
    }
    next = KV_MAX(next, (uint64_t)LINK_WINDOW_BYTES_MIN);
    return (uint32_t)KV_MIN(next, (uint64_t)window_bytes_max);
}
