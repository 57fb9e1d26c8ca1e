/* server/recovery/revision_jump.h - raises a group's revisions after a rollback.
 *
 * If a majority of a group's voters were restored from older copies, the group may have
 * forgotten revisions that it has issued, as fencing tokens among others. Its leader
 * then serves nothing until it has applied a RESCUE entry, after which revisions are at
 * least initial_rev_at(now) and earlier watch positions are refused.
 *
 * Each node has a claim about its own data directory (rollback_detect.h) and sends it
 * in HELLO, which precedes its votes. A node that suspects a rollback votes in a group
 * only after it has heard all other voters. If a majority of them have claims, it has
 * become certain by then. A leader's votes come from a majority, so it has heard at
 * least one node of a restored majority, and a certain voter makes it jump.
 *
 * A node withdraws a certain claim only when each of its groups has jumped, so a crash
 * cannot lose a jump; it can only cause a second one. One restored node causes none.
 * tests/server/recovery/test_revision_jump.c has the model.
 *
 * Threads:  loop thread; any thread for the decision. */
#ifndef KV_SERVER_RECOVERY_REVISION_JUMP_H
#define KV_SERVER_RECOVERY_REVISION_JUMP_H

#include "server/node.h"

enum rollback_claim {
    ROLLBACK_NONE,
    ROLLBACK_SUSPECTED, /* Its data directory may be an older copy. */
    ROLLBACK_CERTAIN,   /* An operator has declared that, or a majority suspects it. */
};

/* ---- decision ---- */

/* Returns a node's claim, given those that it knows of a group's voters. */
enum rollback_claim revision_jump_decide(enum rollback_claim own,
                                         const enum rollback_claim *voters,
                                         uint32_t count);

/* ---- node integration ---- */

/* Records the claim of a process of any node, including this one, and sets
 * node.may_owe_jump, which is false unless some node has a claim. */
void revision_jump_claim(struct node *n, uint32_t node, uint64_t nonce,
                         enum rollback_claim claim);
/* Returns this node's claim. */
enum rollback_claim revision_jump_own(const struct node *n);
/* Returns what this node's claim must become, by the voters of all its groups. */
enum rollback_claim revision_jump_review(const struct node *n);
/* Records that the local replica has applied a jump of the current leader. */
void revision_jump_seen(struct node *n, group_id group);

/* Returns true if the group must jump before this node serves it as its leader. */
bool revision_jump_is_due(const struct node *n, const struct group *g);
/* Returns true if this node may withdraw its claim. A replica that got the jump from a
 * later leader cannot tell it from a jump before the rollback, so this also reads from
 * the group's leader. A leader that knows the claim replies only after a jump. */
bool revision_jump_settle(struct node *n);

#endif
