/* server/cluster/revision_jump.h - raises a group's revisions after a rollback.
 *
 * If a majority of a group's voters were restored from older copies, the group may have
 * forgotten revisions that it has issued, as fencing tokens among others. Its leader
 * then serves nothing until it has applied a RESCUE entry, after which revisions are at
 * least initial_rev_at(now) and earlier watch positions are refused.
 *
 * Each node stores a claim about its own data directory (rollback_detect.h) and sends
 * it in HELLO, which precedes its votes. A leader's votes come from a majority, so it
 * has heard from at least one node of a restored majority. A node withdraws its claim
 * only when each of its groups has jumped or needs no jump, so a crash cannot lose a
 * jump; it can only cause a second one. tests/server/test_revision_jump.c has the
 * model.
 *
 * Threads:  loop thread; any thread for revision_jump_decide(). */
#ifndef KV_SERVER_CLUSTER_REVISION_JUMP_H
#define KV_SERVER_CLUSTER_REVISION_JUMP_H

#include "server/node.h"

enum rollback_claim {
    ROLLBACK_NONE,
    ROLLBACK_UNKNOWN,   /* The node is not connected, and had no claim. */
    ROLLBACK_SUSPECTED, /* Its data directory may be an older copy. */
    ROLLBACK_DECLARED,  /* An operator has run kvd --restored on it. */
};

/* ---- decision ---- */

/* Returns true if a voter has declared a rollback, or if one suspects a rollback and
 * may form a majority with others that do or are unknown. */
bool revision_jump_decide(const enum rollback_claim *voters, uint32_t count);

/* ---- node integration ---- */

KV_MUST_CHECK int revision_jump_new(struct revision_jump **out);
void revision_jump_free(struct revision_jump *j);

/* Records the claim of a process of any node, including this one, and sets
 * node.may_owe_jump, which is false unless some node has a claim. */
void revision_jump_claim(struct node *n, uint32_t node, uint64_t nonce,
                         enum rollback_claim claim);
/* Returns this node's claim. */
enum rollback_claim revision_jump_own(const struct node *n);
/* Records that the local replica has applied a jump of the current leader. */
void revision_jump_seen(struct node *n, group_id group);

/* Returns true if the group must jump before this node serves it as its leader. */
bool revision_jump_is_due(const struct node *n, const struct group *g);
/* Returns true if this node may withdraw its claim. */
bool revision_jump_is_settled(const struct node *n);

#endif
