/* jepsen/checker/cycles.h - finds cycles in the dependency graph of a history.
 *
 * The nodes are the history's rows. An invocation stands for its operation, and a
 * completion for a moment in time: an operation leads to the moment of its end, each
 * moment to the next, and a moment to the operations that began before the next one.
 * Three edges per operation thus express all of "completed before the other began".
 *
 * Threads:  one.
 * Source:   Tarjan 1972; Adya 1999 (G0 to G2); Kingsbury and Alvaro, "Elle", 2020.
 */
#ifndef KV_JEPSEN_CHECKER_CYCLES_H
#define KV_JEPSEN_CHECKER_CYCLES_H

#include "common/util/buf.h"
#include "jepsen/history.h"
#include "jepsen/verdict.h"

#define CYCLES_NO_ROW UINT32_MAX

enum {
    CYCLES_ROWS_MAX = 1 << 29, /* Of a history. */
};

enum cycles_kind {
    CYCLES_WW,       /* `from` wrote `before`, and `to` later wrote `after`. */
    CYCLES_WR,       /* `from` wrote `before`, and `to` read it. */
    CYCLES_RW,       /* `from` read `before`, and `to` later wrote `after`. */
    CYCLES_PROCESS,  /* `to` came later in the same process. */
    CYCLES_REALTIME, /* `from` completed before `to` began. */
};

struct cycles_edge {
    uint32_t from, to; /* Invocations. */
    uint32_t key;
    uint8_t kind;
    bool is_unseen;        /* No read or watch has reported `after`. */
    int64_t before, after; /* Values of the key, or elements of the list. */
};

struct cycles {
    const struct history *h;
    struct buf edges; /* Of struct cycles_edge. */
};

/* One cycle. Edges that continue each other are merged, such as those along one key. */
struct cycles_found {
    char name[32];                               /* "G0", "G-single-realtime" ... */
    struct cycles_edge edges[VERDICT_EDGES_MAX]; /* Consecutive ones. */
    uint32_t count;                              /* With those that are not kept. */
    uint64_t row; /* From which the history shows all of its operations. */
};

/* Returns the most edges that a history may have. Only thousands of concurrent
 * operations on one key need more. */
size_t cycles_edges_max(const struct history *h);

void cycles_init(struct cycles *c, const struct history *h);
void cycles_close(struct cycles *c);

/* Adds an edge, unless it leads to itself or an end is CYCLES_NO_ROW. cycles_judge()
 * reports a lack of memory. */
void cycles_edge(struct cycles *c, struct cycles_edge edge);

/* Adds the edges of time, finds the strongly connected components, and reports the
 * shortest cycles of each: G0 (ww), G1c (ww and wr), then one with rw: G-single (one),
 * G-nonadjacent (no two in a row), G2-item (any); with "-process" or "-realtime" where
 * only such edges close one. In large components it looks from a part of the nodes; a
 * component in which it finds none within its bounds is reported as "cycle", without
 * rows. The cycle that is complete at the lowest row is reported too.
 *
 * No edge of time leads to a quorum read, which is current only for its own key.
 * Facts: edges, components (with a cycle). Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int cycles_judge(struct cycles *c, struct verdict *v);

#endif
