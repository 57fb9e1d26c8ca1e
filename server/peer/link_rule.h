/* server/peer/link_rule.h - when a link is suspected of being slow or lossy, and which
 * test decides that. README.md gives the reasons.
 *
 * Threads:  any. */
#ifndef KV_SERVER_PEER_LINK_RULE_H
#define KV_SERVER_PEER_LINK_RULE_H

#include <stdbool.h>
#include <stdint.h>

enum {
    LINK_SECONDS = 8,           /* That a history keeps. */
    LINK_TEST_BYTES_MIN = 9000, /* Fill the largest usual packet. */
    LINK_TEST_BYTES_MAX = 8 * 1024 * 1024,
    LINK_WINDOW_BYTES_MIN = 64 * 1024,
    LINK_WINDOW_BYTES_FIRST = 256 * 1024, /* Of a new link. */
};

/* What was measured on a link in one second. */
struct link_second {
    uint32_t packets, retransmits; /* Of both directions. */
    uint32_t bytes;                /* link_rate_of() the busier direction. */
    bool is_late;                  /* A probe was late, or the link was always full. */
    bool is_slow;                  /* A probe exceeded link_slow_ms(). */
};

/* The last seconds in which the peer was heard, newest first. */
struct link_history {
    struct link_second seconds[LINK_SECONDS];
};

/* What a link must achieve in a test. */
struct link_demand {
    uint32_t bytes_per_s;
    bool forbids_loss;
};

/* A test sends `bytes`, and must have them back within `limit_ms`. */
struct link_burst {
    uint32_t bytes, limit_ms;
};

/* Returns the bytes per second that a link has shown it can carry, from its mean and
 * its peak rate in one second. */
uint32_t link_rate_of(uint64_t mean, uint64_t peak);

void link_history_add(struct link_history *h, struct link_second s);
/* Returns true if the link has been late or lossy for some seconds, and still is. */
bool link_history_is_bad(const struct link_history *h);
/* Returns true if at most one second was bad, or two were slightly lossy. */
bool link_history_is_clean(const struct link_history *h);
/* Returns true if no second was bad. */
bool link_history_is_spotless(const struct link_history *h);
/* Returns the bytes of the busiest second. */
uint32_t link_history_rate(const struct link_history *h);
/* Returns the retransmitted share of the packets since the oldest bad second, or else
 * of all, in thousandths. */
uint32_t link_history_loss(const struct link_history *h);

/* Returns the round trip that counts as distance rather than as a fault.
 * `nearest_ms` is the shortest round trip to any other peer, or 0. */
uint32_t link_distance_ms(uint32_t trip_ms, uint32_t nearest_ms);
/* Return the times after which a probe is slow, and late. */
uint32_t link_slow_ms(uint32_t distance_ms);
uint32_t link_delay_ms_max(uint32_t distance_ms);

/* Returns a demand that a link with this history fails, and that only a clearly better
 * link meets. `is_far`: its round trip alone exceeds link_delay_ms_max(). */
struct link_demand link_demand_of(const struct link_history *h, bool is_far);
/* Returns the rate that a link has carried in its last bad seconds, from the resulting
 * demand and from its average load. Either one alone can be too high. */
uint32_t link_carried_of(struct link_demand demand, uint32_t load_bytes_per_s);
/* Returns the demand on a link before it takes back a load from its tunnel. It is empty
 * if the link has carried clearly more than that load. */
struct link_demand link_demand_to_return(uint32_t carried_bytes_per_s,
                                         uint32_t load_bytes_per_s);
/* Returns false if the rate cannot be proved at this distance with a bounded burst.
 * *out is then the largest such burst. */
bool link_burst_of(struct link_demand demand, uint32_t distance_ms,
                   struct link_burst *out);
/* Returns the longest time in which the burst still meets the demand. That exceeds its
 * limit if the demand needs less than the smallest burst. */
uint32_t link_burst_ms_max(struct link_burst burst, struct link_demand demand);
/* Returns true if a test of so many bytes has lost too many packets. */
bool link_burst_is_lossy(uint32_t bytes, uint32_t lost_packets);

/* Returns the next limit of a link's queue, which approaches what the link sends in
 * five intervals. `was_full`: the queue was not empty at either end of the last one. */
uint32_t link_window_next(uint32_t window_bytes, uint32_t window_bytes_max,
                          uint64_t sent_bytes, bool was_full);

#endif
