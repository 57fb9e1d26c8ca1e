/* jepsen/nemesis/fillers.h - rows that the nemesis corrupt writes and checks itself.
 *
 * They give a node's files every kind of page under any workload. They are also the
 * only rows that become stale on a running node: kvd may return such a row to a plain
 * read, but must not let it decide a write or reach another replica.
 *
 * The functions are stages of a task (task.h).
 *
 * Threads: the thread that owns the nemesis. */
#ifndef KV_JEPSEN_NEMESIS_FILLERS_H
#define KV_JEPSEN_NEMESIS_FILLERS_H

#include "jepsen/env/blocks.h"
#include "jepsen/nemesis/task.h"

enum {
    FILLERS_COUNT = 120,
};

/* What the client was told about the transaction that depended on a stale row. */
enum filler_update {
    FILLER_NOT_APPLIED,
    FILLER_APPLIED,
    FILLER_UNKNOWN,
};

struct fillers {
    uint64_t version; /* Of all rows; an update stores version + 1. */
    bool is_writing;  /* The write of `version` has not been acknowledged. */
    enum filler_update updates[FILLERS_COUNT];
};

/* Gives all rows a new version. */
bool fillers_write(struct nemesis *n, struct task *t);

/* Does the state have a leaf with the latest version? */
bool fillers_are_stored(const struct fillers *f, const struct blocks *state);

/* Finds a leaf of `now` that has only fillers, preferably those of `group`, and the
 * same leaf with an older version in `before`. */
bool fillers_find_stale(const struct fillers *f, const struct blocks *before,
                        const struct blocks *now, uint32_t group, size_t *out_before,
                        size_t *out_now);

/* Runs one transaction that depends on each row of that leaf. */
bool fillers_update(struct nemesis *n, struct task *t, const uint8_t *leaf);

/* Reads the rows through every node, and fails the task if one is wrong. */
bool fillers_verify(struct nemesis *n, struct task *t);

#endif
