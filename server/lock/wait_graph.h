/* server/lock/wait_graph.h - finds deadlocks in the wait-for graph of locks, and
 * selects the waits to cancel.
 *
 * The algorithm is graph reduction. A token can be released once all waits that name it
 * in `under` are resolved. When one of a lock's tokens can be released, all its waiters
 * are resolved, because each passes the permit to the next. Locks that remain after the
 * reduction are blocked. A knot is a set of blocked locks that all wait for each other
 * and for no other blocked lock. Its newest wait is the victim; a wait that only queues
 * behind a knot is not canceled.
 *
 * Groups reply at different times, so a single round can show a cycle that never
 * existed. A holder or a wait therefore counts only if it appears in two rounds, the
 * second started after the first completed. Ids are never reused, so all such claims
 * existed simultaneously between the two rounds.
 *
 * This also holds when locks move between groups, because a claim keeps its id and
 * later ids are higher. A round may then lack a lock or list it twice. Each holder is
 * counted in only one copy, so either case can delay a detection but cannot cause one.
 *
 * Threads:  any; pure. */
#ifndef KV_SERVER_LOCK_WAIT_GRAPH_H
#define KV_SERVER_LOCK_WAIT_GRAPH_H

#include "common/base/arena.h"
#include "rpc/waits.h"

enum {
    WAITS_VICTIMS_MAX = 256, /* Per round. */
    WAITS_TEXT_BYTES = KV_LOCK_VALUE_BYTES_MAX,
};

struct wait_graph_rounds {
    /* The lists (rpc/waits.h) of the groups that replied. */
    struct kv_bytes before, now;
    /* The reason may name locks that the victim neither holds nor awaits. */
    bool names_all;
};

struct wait_graph_victim {
    struct kv_bytes lock; /* Points into `now`. */
    uint64_t id;
    /* One line of ASCII: b is held by "x", who waits for a, which you hold */
    char why[WAITS_TEXT_BYTES];
};

/* Finds the victims and allocates them in `arena`. Only a wait with a pending request
 * can be a victim, because its client must be notified. Takes O(n log n) time in the
 * size of the lists. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int wait_graph_find_victims(const struct wait_graph_rounds *rounds,
                                          struct arena *arena,
                                          struct wait_graph_victim **out,
                                          uint32_t *out_count);

#endif
