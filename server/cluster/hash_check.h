/* server/cluster/hash_check.h - detects replicas whose states have diverged.
 *
 * A stale row, a bug or a flipped bit in memory can silently make a replica apply an
 * entry differently. Each replica therefore samples the running hash of its state
 * changes, and sends it to the other nodes for ten seconds. All sample at the same
 * entries: every 4,096th, the first of each second of the log's time, and the last
 * before a pause. They also sample after each pass of the scrubber.
 *
 * A replica whose sample differs from another's first sums its stored rows (upkeep.h):
 *
 *   they contradict its own sums ──► repair with a snapshot, as after damage
 *   a larger set agrees, and has sound rows ──► the same
 *   otherwise ──► log an error and raise a gauge until they agree
 *
 * The larger set counts only after its own checks, because two replicas with the same
 * stale page would otherwise make the only healthy one give up its state.
 *
 * Threads:  loop thread; any thread for hash_check_compare(). */
#ifndef KV_SERVER_CLUSTER_HASH_CHECK_H
#define KV_SERVER_CLUSTER_HASH_CHECK_H

#include "server/node.h"

enum {
    HASH_CHECK_EVERY = 4096, /* Entries between samples; equal on all nodes. */
    HASH_CHECK_KEPT = 8,     /* Samples kept per replica, to allow for lag. */
};

/* ---- decision ---- */

enum hash_check_verdict {
    HASH_CHECK_SAME,     /* No known hash differs from ours. */
    HASH_CHECK_DIFFER,   /* Some differ, but ours is not outvoted. */
    HASH_CHECK_OUTVOTED, /* More replicas agree on another hash than on ours. */
};

/* Compares the replicas' hashes at one index. hashes[0] is ours; 0 means unknown. */
enum hash_check_verdict hash_check_compare(const uint64_t *hashes, uint32_t count);

/* ---- node integration ---- */

KV_MUST_CHECK int hash_check_new(struct hash_check **out);
void hash_check_free(struct hash_check *a);

/* Reports that a local replica has applied the entry at `index`. */
void hash_check_applied(struct node *n, struct group *g, raft_index index);
/* To be called once a second: samples idle replicas, and follows up on disputes. */
void hash_check_tick(struct node *n);
/* Samples all local replicas at their applied index. */
void hash_check_sample_all(struct node *n);
/* Discards the local replica's samples after its state was replaced. */
void hash_check_forget(struct node *n, group_id group);
/* Discards the samples of a position (nodes.h) that is assigned to a new node. */
void hash_check_node_new(struct node *n, uint32_t position);
/* Processes a HASHES frame. Returns 0, or an error after which the link must be
 * closed. */
struct peer;
KV_MUST_CHECK int hash_check_take(struct node *n, struct peer *p, struct kv_bytes body);
/* Appends this node's recent samples to p->out. */
void hash_check_frame(struct node *n, struct peer *p);

/* Counts the groups in which this node's replica disagrees with another. */
uint32_t hash_check_disputed(const struct node *n);

#endif
