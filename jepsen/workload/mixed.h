/* jepsen/workload/mixed.h - the mixed workload and its presets.
 *
 * Each lane works on a set of MIXED_KEYS keys, and regularly moves to a new set. Two
 * keys share a {tag}, so a set spans up to four groups. The lane also has a lock. An
 * operation draws its kind, and independently a fencing token, a TTL and a retry. It
 * sends one request, and every value is unique. The rows have steps (jepsen/history.h),
 * which checker/graph.h judges.
 *
 * mixed.c draws the operations, mixed_request.c translates them, and mixed_watch.c has
 * the watchers.
 *
 * Threads: the loop thread. */
#ifndef KV_JEPSEN_WORKLOAD_MIXED_H
#define KV_JEPSEN_WORKLOAD_MIXED_H

#include "jepsen/workload/workload.h"

/* Begins the name of every key. */
#define MIXED_PREFIX "mixed/"

/* What a preset draws. Odds are in percent. */
struct mixed_preset {
    uint8_t
        weights[HISTORY_F_COUNT]; /* Among the kinds that read, or among the others. */
    uint8_t condition_odds;       /* Of each of a transaction's two conditions. */
    uint8_t read_odds;            /* That a step of a writing transaction reads. */
    uint8_t delete_odds;          /* That a write of a transaction or a cas deletes. */
    /* That a transaction has the shape of write skew; twice these with a token, which
     * rules out a parallel commit. */
    uint8_t skew_odds;
    uint8_t fence_odds, ttl_odds, resend_odds;
    uint8_t watchers;
    bool has_one_tag;  /* The keys of a set share a slot. */
    bool keeps_keys;   /* Lanes never move to a new set. */
    bool omits_tokens; /* The history has the fences, but the requests do not. */
};

void mixed_step(struct work *w, enum history_step_kind kind, int64_t key, int64_t value,
                uint64_t rev);

/* Formats the name of a key. Names and numbers have the same order. */
void mixed_name(const struct workload_state *s, const struct work *w, uint32_t key,
                char *out);

/* Formats the bounds of the keys [first, end). */
void mixed_bounds(const struct workload_state *s, const struct work *w, uint32_t first,
                  uint32_t end, char *out_begin, char *out_end);

/* The functions of struct workload for w->plan. */
struct kv_request mixed_request(struct workload_state *s, struct work *w);
enum work_step mixed_result(struct workload_state *s, struct work *w,
                            const struct kv_result *r);

/* Makes `w` an operation of a watcher that is due. Returns false if there is none. */
bool mixed_watch_next(struct workload_state *s, struct work *w);

/* Makes `w` the at-th final watch of its node, which first reads where the groups are,
 * and ends when it has got there. Returns false after the last. */
bool mixed_watch_last(struct workload_state *s, uint32_t at, struct work *w);

/* The functions of struct workload for a watch. */
struct kv_request mixed_watch_request(struct workload_state *s, struct work *w);
enum work_step mixed_watch_result(struct workload_state *s, struct work *w,
                                  const struct kv_result *r);
struct kv_watch_options mixed_watch_options(struct workload_state *s, struct work *w);
enum work_step mixed_watch_heard(struct workload_state *s, struct work *w,
                                 const struct kv_watch_batch *batch);

#endif
