/* server/group/write_flow.h - the rule by which a leader admits writes.
 *
 * An entry cannot be taken back, and it uses links and disks even after its client has
 * given up. The log therefore holds only a short time's work. Other writes wait in the
 * leader's queue, where they can still be refused.
 *
 *   arrival ──► queue ── window ──► log ──► applied
 *                 └──► BUSY, if the measured rate shows that it would be too late
 *
 * A sample of the rate lasts half a second, plus twice the latency. The window is what
 * the group has applied in that time. It therefore doubles with each round trip,
 * however long that is, until a bottleneck limits the rate. A group also appends
 * nothing while its links are full, which it notices sooner.
 *
 * The latency is the time of distance and fsync, without the wait for other entries.
 * The times of entries cannot tell the two apart, so the caller supplies it from PINGs
 * and from the disks (server/disk_latency.h).
 *
 * The group is saturated once writes have waited for a whole sample and the rate has
 * stopped growing, and until no write has waited for a whole sample. Only then is the
 * rate its capacity. Otherwise a write is late only if it has less time left than the
 * latest entries took.
 *
 * A rise of the latency can go unnoticed during saturation. If entries take longer than
 * the window explains, the group therefore tries a larger window now and then, and
 * keeps that only if the wait ends.
 *
 * A deadline may be shorter than the log's backlog takes. Such a write is refused when
 * it arrives, which keeps the backlog as short as its clients need it.
 *
 * A small write can take long to apply. Once committed entries have waited for a whole
 * sample, the group therefore gets no room beyond its window, until no write waits.
 *
 * Threads:  any; the functions are pure. */
#ifndef KV_SERVER_GROUP_WRITE_FLOW_H
#define KV_SERVER_GROUP_WRITE_FLOW_H

#include <stdbool.h>
#include <stdint.h>

enum {
    FLOW_SAMPLE_MS = 500,
    FLOW_LATENCY_MS_MAX = 1000, /* A sample is within half of the default deadline. */
    FLOW_TRIAL_MS = 20000,      /* Of saturation, before a larger window is tried. */
    FLOW_REFUSING_MS = 2 * FLOW_SAMPLE_MS,
    /* Without any overload, an entry waits for the fsync before its own. A third
     * latency is the margin. */
    FLOW_USUAL_LATENCIES = 3,
    /* A group with a smaller backlog always appends, whatever the other groups do. */
    FLOW_FREE_BYTES = 16 * 1024,
    FLOW_SMALL_BYTES = 1024,
    /* The groups of a node share so much room, as long as they know no bottleneck. */
    FLOW_NODE_BYTES = 256 * 1024,
    /* More of it per millisecond of latency, where the window takes long to grow. */
    FLOW_NODE_BYTES_PER_MS = 4096,
    /* The queue may take one in so many parts of a write's spare time. Clients send a
     * second copy after about that share, and the rate is only an estimate. */
    FLOW_QUEUE_PARTS = 3,
};

/* Of one leadership. Starts zeroed. */
struct write_flow {
    uint64_t timed_index; /* Of the entry that is being timed; 0: none. */
    uint64_t timed_ms;    /* When it was appended. */
    uint64_t timed_ahead_bytes;
    uint64_t took_ms[2];  /* The times of the latest two, from append to apply. */
    uint64_t ahead_bytes; /* The node's backlog before the latest one. */

    uint64_t latency_ms; /* See write_flow_latency(). */
    uint64_t trial_ms;   /* A higher latency that a trial has assumed. */
    bool is_on_trial;    /* The wait has not ended since then. */
    uint64_t calm_ms;    /* When the group was last found not to be saturated. */

    uint64_t begin_ms;       /* Of the current sample. */
    uint64_t bytes;          /* Applied in the current sample. */
    uint64_t bytes_per_s[3]; /* The latest samples. */
    uint64_t held_ms;        /* When writes last waited in the queue. */
    bool is_held;            /* The last attempt to propose left some there. */
    bool was_always_held;    /* Each attempt in the current sample did. */
    bool was_flat;           /* So it was in the last one, and the rate did not grow. */
    bool is_saturated;       /* The rate is the group's capacity. */
    uint64_t saturated_sample_ms; /* A sample's length when that began. */

    uint64_t behind_ms; /* Since when committed entries have been waiting; 0: none. */
    bool is_apply_slow;
};

struct write_flow_load {
    uint64_t backlog_bytes;      /* Of the group's unapplied entries. */
    uint64_t node_backlog_bytes; /* The same for all replicas of the node. */
    uint64_t link_room_bytes;    /* On the links to a majority. */
    bool has_wide_links;         /* Those links have not been full lately. */
    bool is_refusing; /* The group has refused a write within FLOW_REFUSING_MS. */
};

/* Sets the time in which W replicas store a small entry, if nothing else waits. */
void write_flow_latency(struct write_flow *f, uint64_t latency_ms);
/* Call after an append. `ahead_bytes` are the node's backlog before it. */
void write_flow_appended(struct write_flow *f, uint64_t now_ms, uint64_t last_index,
                         uint64_t ahead_bytes);
/* Call after committed entries have been applied and added to f->bytes. */
void write_flow_applied(struct write_flow *f, uint64_t now_ms, uint64_t applied_index,
                        uint64_t commit_index);
/* Call after each attempt to propose. */
void write_flow_hold(struct write_flow *f, uint64_t now_ms, bool is_held);

/* Returns the bytes that may be appended. The last write may exceed them. */
uint64_t write_flow_room(const struct write_flow *f,
                         const struct write_flow_load *load);

/* True if a write may exceed the window, because larger ones have filled it.
 * `backlog_count` is the number of the group's unapplied entries. */
bool write_flow_is_small(const struct write_flow *f, uint64_t bytes,
                         uint64_t backlog_count);

/* Returns the time that a saturated group needs for so many bytes. */
uint64_t write_flow_time_ms(const struct write_flow *f, uint64_t bytes);
/* Returns the time that a write should have left to be appended now, or 0 if any will
 * do. */
uint64_t write_flow_needed_ms(const struct write_flow *f,
                              const struct write_flow_load *load);
/* True if the group must refuse a write that has `left_ms` until its deadline.
 * `log_bytes` are the backlog and the write itself. `queue_bytes` are the queued writes
 * before it. */
bool write_flow_is_late(const struct write_flow *f, uint64_t log_bytes,
                        uint64_t queue_bytes, uint64_t left_ms);

#endif
