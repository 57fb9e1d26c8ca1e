/* jepsen/report/pairing.h - finds the changes that lack their usual counterpart.
 *
 * Many programs change two keys in step, such as a counter and one key per job. A crash
 * between the two writes, or a repeated write, leaves one of them without its
 * counterpart. Each change cancels the latest open change of the other series, so that
 * those that remain are from the times at which the two series drifted apart. With
 * several copies, one may be a neighbor of the change that really lacks its
 * counterpart.
 *
 * It performs no I/O.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_REPORT_PAIRING_H
#define KV_JEPSEN_REPORT_PAIRING_H

#include <stdbool.h>
#include <stdint.h>

enum {
    PAIRING_OPEN_MAX = 256, /* Series that differ by more are not in step. */
    PAIRING_PAIRS_MIN = 3,
};

/* It starts zeroed. The two series are the sides 0 and 1. */
struct pairing {
    uint64_t open[PAIRING_OPEN_MAX]; /* The ids of the open changes, ascending. */
    uint32_t open_count;
    uint32_t open_side;
    bool has_overflowed;
    uint64_t pairs;
    /* By side: by how much it has gained on the other one, now and at most. */
    uint32_t gain[2], gain_max[2];
};

/* Adds the next change of a side. */
void pairing_add(struct pairing *p, uint32_t side, uint64_t id);

/* Are the series in step, except for some open changes? `slack` is the number of
 * changes that may await their counterparts at once. */
bool pairing_has_drifted(const struct pairing *p, uint32_t slack);

#endif
