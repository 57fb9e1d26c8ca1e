/* server/wait_graph.h - which waits for locks can never end, and which of them to give
 * up.
 *
 * Pure. A token comes back when all waits that have it in `under` have ended. A lock's
 * queue moves when one of its tokens comes back: each who is served gives his permit to
 * the next. What is left when nothing more moves stands still. Among that, a knot is a
 * set of locks that all wait for each other and for no other that stands still. Its
 * youngest wait is the victim; who only queues behind a knot stays.
 *
 * Groups answer at different moments, so one round can show a ring that never was. A
 * holder or a wait counts only if two rounds have it, the second asked after the first
 * was answered. Their numbers are never used twice: all stood between the two rounds.
 *
 * Threads:  any. */
#ifndef KV_SERVER_WAIT_GRAPH_H
#define KV_SERVER_WAIT_GRAPH_H

#include "common/base/arena.h"
#include "rpc/waits.h"

enum {
    WAITS_VICTIMS_MAX = 256, /* Of one round. */
    WAITS_TEXT_BYTES = KV_LOCK_VALUE_BYTES_MAX,
};

struct wait_graph_rounds {
    struct kv_bytes before, now; /* Lists (rpc/waits.h) of all groups that answered. */
    bool names_all; /* A victim may hear of locks that it neither holds nor wants. */
#ifdef KV_MUTANTS
    uint32_t bug;
#endif
};

struct wait_graph_victim {
    struct kv_bytes lock; /* A view into `now`. */
    uint64_t id;
    /* One line of ASCII: b is held by "x", who waits for a, which you hold */
    char why[WAITS_TEXT_BYTES];
};

/* Finds the victims, in `arena`. Only a wait with a request becomes one: others could
 * not be told. 0 or KV_ENOMEM. Cost: n log n of the lists. */
KV_MUST_CHECK int wait_graph_find_victims(const struct wait_graph_rounds *rounds,
                                          struct arena *arena,
                                          struct wait_graph_victim **out,
                                          uint32_t *out_count);

#endif
