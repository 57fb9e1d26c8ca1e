/* jepsen/checker/versions.h - the versions of each key, and their order.
 *
 * Values are unique, so each read and each event names its write. kvd reports the
 * revision of a value, which orders the versions of a key. The order can have gaps: a
 * write without a reply has no known revision until somebody sees it, and neither has
 * an expiry.
 *
 * Rows are those of the history, and CYCLES_NO_ROW is later than all of them.
 *
 * Threads: one; the history is only read. */
#ifndef KV_JEPSEN_CHECKER_VERSIONS_H
#define KV_JEPSEN_CHECKER_VERSIONS_H

#include "jepsen/checker/cycles.h"
#include "jepsen/checker/pairs.h"

#define VERSIONS_NONE UINT32_MAX

struct version {
    int64_t value; /* HISTORY_NIL_INT: the key is absent. */
    uint64_t rev;  /* 0: unknown. */
    uint32_t key;
    /* The invocation. The initial state and an expiry have none, nor has a deletion
     * that only a watch shows. */
    uint32_t writer;
    uint32_t seen_row; /* The first completion that shows it. */
    uint32_t place;    /* In versions.order; VERSIONS_NONE without a revision. */
    uint32_t newer;    /* The place of the later version that was shown first. */
    uint32_t ttl_ms;
    bool is_observed;     /* A read or a watch has reported it. */
    bool is_intermediate; /* Its own transaction has overwritten it. */
    bool is_expiry;
    bool is_next;   /* A watch has shown that no gap precedes it. */
    bool is_blamed; /* It is part of a reported anomaly, and gets no edges. */
};

struct versions_key {
    uint32_t key;
    uint32_t initial;    /* The version before the first write. */
    uint32_t begin, end; /* Its places. */
    uint32_t first_row;  /* That names the key. */
    uint32_t last_write; /* The version of the latest invocation so far. */
    /* The first invocations that may have put a value, or an absence, into a gap. */
    uint32_t unknown_put_row, unknown_absence_row;
    int64_t
        unknown_deletes; /* Those without a reply, less those that watches reported. */
};

struct versions {
    const struct history *h;
    struct verdict *v;
    struct version *all;
    struct versions_key *keys;
    uint32_t count, keys_count;
    uint32_t *order;     /* Versions, by key and revision. */
    bool *has_committed; /* Per invocation: it was acknowledged or seen. */
    bool has_revisions; /* Otherwise the history is another tool's, and has no order. */
    bool has_events;
    struct buf all_buf, keys_buf;
    struct pairs by_key, by_value, by_rev, by_deleter;
};

/* Collects and orders the versions. It reports to `v` what needs no order:
 * garbage-read, G1a, applied-twice, duplicate-revision and phantom-delete. A value that
 * is written twice makes the verdict unknown. Returns 0 or KV_ENOMEM; call
 * versions_close() in both cases. */
KV_MUST_CHECK int versions_open(struct versions *all, const struct history *h,
                                struct verdict *v);
void versions_close(struct versions *all);

/* The key must occur in a step of a reply, or of an invocation. */
const struct versions_key *versions_key(const struct versions *all, int64_t key);

/* Returns the version that a step names, by its value or, for an absence, by its
 * revision. NULL if there is none. */
struct version *versions_find(const struct versions *all, const struct history_step *s);

/* Returns the version, without a revision, of a delete whose outcome is unknown. */
const struct version *versions_find_delete(const struct versions *all,
                                           const struct history_step *s,
                                           const struct history_op *call);

struct version *versions_at(const struct versions *all, uint32_t place);

/* Returns the first row that shows a later version of the key. */
uint32_t versions_superseded_row(const struct versions *all,
                                 const struct version *version);

/* Returns the place of the key's latest version that a completion before `row`
 * shows. */
uint32_t versions_current_place(const struct versions *all,
                                const struct versions_key *key, uint32_t row);

/* May the version's TTL have elapsed at that time? */
bool versions_may_expire(const struct versions *all, const struct version *version,
                         int64_t time_ns);

/* Reports an anomaly of a key, which the operation of `row` shows together with that of
 * `other_row`, if there is one. */
void versions_blame(const struct versions *all, const char *kind, const char *name,
                    int64_t key, uint32_t row, uint32_t other_row, const char *format,
                    ...) KV_PRINTF(7, 8);

#endif
