/* tests/sim/lists.h - the history of list transactions, for kvjepsen's checker.
 *
 * Each element is appended once, so a read reveals the order of the list's writers. The
 * checker searches for dependency cycles, including real-time edges. This header hides
 * it from the server, which has its own `struct history`.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_LISTS_H
#define KV_TESTS_SIM_LISTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "tests/sim/linear.h"

enum {
    LISTS_LENGTH_MAX = 16,
    LISTS_OPS_MAX = 8,
    LISTS_CLIENTS_MAX = 64,
};

struct list {
    uint32_t count;
    int64_t elements[LISTS_LENGTH_MAX];
};

struct lists_txn {
    uint32_t client;
    uint32_t count;
    struct lists_op {
        uint32_t key;
        int64_t element;  /* The element to append; 0 for a read. */
        struct list read; /* The result of a read. */
    } ops[LISTS_OPS_MAX];
};

struct lists;

struct lists *lists_new(void);
void lists_free(struct lists *l);

void lists_call(struct lists *l, const struct lists_txn *t, uint64_t now_us);
void lists_return(struct lists *l, const struct lists_txn *t, uint64_t now_us,
                  enum linear_outcome outcome);

/* Returns false, with a line in `why`, unless the history is strictly serializable. */
bool lists_are_serial(const struct lists *l, char *why, size_t why_bytes);

#endif
