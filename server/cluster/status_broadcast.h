/* server/cluster/status_broadcast.h - what each node knows of groups that others lead.
 *
 * Once a second, and when something has happened, each node tells all others how the
 * groups are that it leads, whether its disk is full, and whom it misses. So any node
 * can say what moves (moves.h), and the leader of `meta` what a change would take.
 *
 * News may be late or missing. They pace work and word answers; no safety rests on
 * them.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_CLUSTER_STATUS_BROADCAST_H
#define KV_SERVER_CLUSTER_STATUS_BROADCAST_H

#include "rpc/peer/peer.h"
#include "server/node.h"

enum {
    STATUS_BROADCAST_FRESH_MS = 3000, /* What is older counts as not said. */
};

struct status_broadcast; /* One per node. */

KV_MUST_CHECK int status_broadcast_new(struct status_broadcast **out);
void status_broadcast_free(struct status_broadcast *s);

/* Appends this node's news for a peer; takes those of one. */
struct peer;
void status_broadcast_frame(struct node *n, struct peer *p);
KV_MUST_CHECK int status_broadcast_take(struct node *n, uint32_t from,
                                        struct kv_bytes body);

/* How a group is. True: its leader says so. False: as the replica here knows it, else
 * as it was told last; without voters if it never was. */
bool status_broadcast_of_group(const struct node *n, group_id group,
                               struct peer_status_group *out);
/* For how long no leader of the group has been heard. */
uint64_t status_broadcast_age_ms(const struct node *n, group_id group);

/* What a node, this one too, has said lately. */
bool status_broadcast_is_full(const struct node *n, uint32_t node);
uint32_t status_broadcast_missed(const struct node *n, uint32_t node);

#endif
