/* server/cluster/hash_check.h - do the replicas of a group hold the same?
 *
 * They do if each applies the same entries with the same outcome. A bug, or memory that
 * flips a bit, can break that without a word. So each replica notes the hash over all
 * changes of its state behind every 4,096th entry, and tells the others:
 *
 *   one differs from two that agree ──► it takes a snapshot, as after a damaged row
 *   two differ, and nobody else knows ──► an error in the log, and a gauge, until they
 *   agree again
 *
 * Threads:  loop thread; hash_check_judge() any.
 */
#ifndef KV_SERVER_CLUSTER_HASH_CHECK_H
#define KV_SERVER_CLUSTER_HASH_CHECK_H

#include "server/node.h"

enum {
    HASH_CHECK_EVERY = 4096, /* Entries between two notes; the same on all nodes. */
    HASH_CHECK_KEPT = 8,     /* Notes of each replica: a slow one is that far behind. */
};

/* ---- the decision ---- */

enum hash_check_verdict {
    HASH_CHECK_SAME,    /* As far as is known. */
    HASH_CHECK_DIFFER,  /* Some do, and it is not clear who is right. */
    HASH_CHECK_MISTAKE, /* Ours differs from what more of the others hold. */
};

/* What the replicas hold behind one index; hashes[0] is ours, 0: not known. */
enum hash_check_verdict hash_check_judge(const uint64_t *hashes, uint32_t count);

/* ---- the node's part ---- */

KV_MUST_CHECK int hash_check_new(struct hash_check **out);
void hash_check_free(struct hash_check *a);

/* A replica of this node has applied the entry at `index`. */
void hash_check_applied(struct node *n, struct group *g, raft_index index);
/* Its state was replaced: what was noted of the old one is void. */
void hash_check_forget(struct node *n, group_id group);
/* Another node has this place from now on (nodes.h). */
void hash_check_node_new(struct node *n, uint32_t position);
/* What other nodes noted: a frame HASHES. 0; KV_EPROTO and others: close the link. */
struct peer;
KV_MUST_CHECK int hash_check_take(struct node *n, struct peer *p, struct kv_bytes body);
/* Appends what this node noted lately to p->out. */
void hash_check_frame(struct node *n, struct peer *p);

/* Groups whose replicas differ, without a majority that says which one is right. */
uint32_t hash_check_disputed(const struct node *n);

#endif
