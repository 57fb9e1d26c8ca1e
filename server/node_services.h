/* server/node_services.h - the services of a node, listed once.
 *
 * A row declares the handlers that its columns name, and node.c calls them directly, in
 * the order of the rows. The build fails if a handler is missing.
 *
 *   tick      void NAME_tick(n)
 *             Runs in every node_tick(), also when another service is the one due.
 *   deadline  uint64_t NAME_deadline_ms(n)
 *             Returns when the service next needs a tick, or the end of an event loop
 *             iteration; UINT64_MAX if it needs neither.
 *   state     The node allocates a zeroed `struct NAME` as n->NAME, and frees it. The
 *             service's file defines the struct and says NODE_SERVICE_STATE(NAME).
 *
 * A service whose state needs arguments or cleanup has its own functions for that. They
 * are called from parts_new() and node_free(), where their order matters.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_NODE_SERVICES_H
#define KV_SERVER_NODE_SERVICES_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/when.h"

/* clang-format off */
#define NODE_SERVICES(X)                          \
    /* name             tick  deadline  state */  \
    X(pause,            YES,  YES,      NO)       \
    X(peers,            YES,  YES,      NO)       \
    X(router,           YES,  YES,      NO)       \
    X(coordinator,      YES,  YES,      NO)       \
    X(diag_collect,     YES,  YES,      NO)       \
    X(deadlock,         YES,  YES,      NO)       \
    X(quorum,           YES,  YES,      NO)       \
    X(watches,          YES,  YES,      NO)       \
    X(history_reads,    NO,   YES,      YES)      \
    X(conns,            YES,  YES,      NO)       \
    X(auth,             YES,  YES,      NO)       \
    X(cluster_map,      YES,  YES,      NO)       \
    X(generation,       YES,  YES,      NO)       \
    X(rollback_detect,  YES,  YES,      NO)       \
    X(node_condition,   YES,  NO,       NO)       \
    X(colocation,       YES,  NO,       YES)      \
    X(balance,          YES,  YES,      YES)      \
    X(reconcile,        YES,  YES,      YES)      \
    X(node_lifecycle,   YES,  YES,      YES)      \
    X(level_raise,      YES,  YES,      YES)      \
    X(replica_gc,       YES,  YES,      YES)      \
    X(replica_save,     YES,  YES,      YES)      \
    X(reshard,          YES,  YES,      YES)      \
    X(rescue,           YES,  YES,      NO)       \
    X(rebuild,          YES,  YES,      YES)      \
    X(recovery_point,   YES,  YES,      YES)      \
    X(upkeep,           YES,  YES,      NO)       \
    X(leader_cache,     NO,   YES,      NO)       \
    X(redis,            NO,   YES,      NO)       \
    X(http,             NO,   YES,      NO)       \
    X(disk,             NO,   YES,      NO)       \
    X(bootstrap,        NO,   YES,      NO)       \
    X(standalone,       NO,   YES,      YES)      \
    X(times,            NO,   YES,      NO)       \
    X(atomic_reads,     NO,   NO,       YES)      \
    X(moves,            NO,   NO,       YES)      \
    X(revision_jump,    NO,   NO,       YES)      \
    X(stages,           NO,   NO,       YES)      \
    X(status_broadcast, YES,  NO,       YES)
/* clang-format on */

#define NODE_SERVICE_STATE(name) const size_t name##_state_bytes = sizeof(struct name)

#define NODE_SERVICE_MEMBER(name, tick, deadline, state) WHEN(state, struct name *name;)

struct node;

/* clang-format off */
#define NODE_SERVICE_DECLARE(name, tick, deadline, state)               \
    WHEN(tick, void name##_tick(struct node *n);)                       \
    WHEN(deadline, uint64_t name##_deadline_ms(const struct node *n);)  \
    WHEN(state, extern const size_t name##_state_bytes;)
/* clang-format on */
NODE_SERVICES(NODE_SERVICE_DECLARE)
#undef NODE_SERVICE_DECLARE

#endif
