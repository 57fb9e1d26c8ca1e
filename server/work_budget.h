/* server/work_budget.h - bounds a turn's time for one kind of client work.
 *
 * Heartbeats leave only at the end of a turn, so a long turn causes elections. Work
 * whose cost a client chooses is therefore started only while its budget lasts, and the
 * rest waits for later turns in order of arrival. A piece of work is never interrupted.
 * Input, log entries and replies each have a budget, so that none starves the others.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_WORK_BUDGET_H
#define KV_SERVER_WORK_BUDGET_H

#include <stdbool.h>
#include <stdint.h>

enum {
    WORK_BUDGET_US = 7000,
    WORK_SMALL_BYTES = 1024, /* A message up to this size never waits. */
};

/* Its owner zeroes it at the end of each turn. */
struct work_budget {
    uint64_t spent_us;
};

static inline bool work_budget_lasts(const struct work_budget *b)
{
    return b->spent_us < WORK_BUDGET_US;
}

static inline void work_budget_charge(struct work_budget *b, uint64_t begin_us,
                                      uint64_t end_us)
{
    b->spent_us += end_us - begin_us;
}

#endif
