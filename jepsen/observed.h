/* jepsen/observed.h - what the status of a cluster shows over time.
 *
 * It derives leader changes and outages from the nodes' responses to status requests,
 * and decides whether a fault had an effect. It performs no I/O. Times are those of the
 * history.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_OBSERVED_H
#define KV_JEPSEN_OBSERVED_H

#include "client/kv.h"
#include "jepsen/history.h"
#include "jepsen/options.h"
#include "rpc/limits.h"

enum {
    OBSERVED_POLL_MS = 200,      /* Between two status requests to a node. */
    OBSERVED_EVENTS_MAX = 16384, /* Of each kind; later ones are only counted. */
    OBSERVED_FACTOR = 3,         /* Of the error rate or latency, to confirm a fault. */
};

enum observed_state {
    OBSERVED_SERVING,
    OBSERVED_NO_LEADER, /* The node knows no leader of one of its groups. */
    OBSERVED_UNREACHABLE,
};

struct observed_node {
    uint32_t id;
    const char *endpoint; /* "host:port"; borrowed. */
    enum observed_state state;
    int64_t since_ns;   /* When the first request that showed `state` was sent. */
    int64_t asked_ns;   /* When the last completed request was sent. */
    uint32_t responses; /* In a row that showed `state`. */
};

struct observed_outage {
    uint32_t node; /* An index of `nodes`. */
    enum observed_state state;
    int64_t begin_ns, end_ns;
};

struct observed_change {
    int64_t time_ns;
    uint64_t term;
    uint32_t group, from, to; /* Node ids. */
};

struct observed {
    struct observed_node nodes[OPTIONS_NODES_MAX];
    uint32_t nodes_count;
    uint32_t
        differing; /* The most groups with diverged replicas that a node reported. */
    uint64_t terms[KV_GROUPS_MAX]; /* By group id, the last term with a known leader. */
    uint32_t leaders[KV_GROUPS_MAX];
    uint32_t outages_count, changes_count; /* Of those that were kept. */
    uint64_t outages_total, changes_total;
    struct observed_outage outages[OBSERVED_EVENTS_MAX];
    struct observed_change changes[OBSERVED_EVENTS_MAX];
};

/* `status` is NULL if the request failed. */
enum observed_state observed_state_of(const struct kv_cluster *status);

/* Takes a node's response to a request that was sent at `asked_ns`. `status` is NULL if
 * the request failed. An outage is recorded when it ends, unless it consisted of a
 * single response without a leader, as a transfer of leadership can cause. */
void observed_add(struct observed *o, uint32_t node, const struct kv_cluster *status,
                  int64_t asked_ns, int64_t now_ns);

/* Records the outages that have not ended. */
void observed_end(struct observed *o, int64_t now_ns);

/* Returns a node that has not answered as serving to a request from `since_ns` on, or
 * NULL. */
const struct observed_node *observed_find_down(const struct observed *o,
                                               int64_t since_ns);

/* "serving", "no leader" or "unreachable". */
const char *observed_state_name(enum observed_state state);

/* Returns what a fault in [begin_ns, end_ns) visibly caused, as a static string, or
 * NULL. Requests are compared with those before `clean_ns`. Because leaders also move
 * for balance, only a change away from `node` counts. */
const char *observed_effect(const struct observed *o, const struct history *h,
                            uint32_t node, int64_t clean_ns, int64_t begin_ns,
                            int64_t end_ns);

#endif
