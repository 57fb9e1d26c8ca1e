/* server/feature/group_witness.h - a second replica confirms what a conditional entry
 * reads, before the outcome of the entry becomes known.
 *
 * After a lost disk write, a replica reads older rows with valid checksums. It would
 * tell a client or a coordinator an outcome that the other replicas do not reach.
 * Every replica therefore rehearses each conditional entry (command_is_conditional())
 * just before it applies it, and keeps a digest of the rows that the entry reads and of
 * all earlier changes. The replica that has to answer for the entry applies it only
 * after another voter, a witness, has reported the same digest (witness_rule.h).
 *
 *   leader     commit ──rehearse──► ask ─────────────────────► compare ──apply──► reply
 *   follower                commit ──rehearse──► apply, report ──┘
 *
 * The wait takes one round trip, which all committed entries share. It is skipped if
 * no entry has read from the store since the last confirmed one. An entry that follows
 * only applied entries is rehearsed even before its commit, and so does not wait.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_FEATURE_GROUP_WITNESS_H
#define KV_SERVER_FEATURE_GROUP_WITNESS_H

#include "rpc/peer/peer_witness.h"
#include "server/group/group_internal.h"

/* Returns true if the next entry is conditional and must not be applied yet. The group
 * is woken when that may have changed. */
bool group_witness_delays(struct group *g, const struct raft_entry *entry);
/* Ends the confirmation of the entry that group_witness_delays() let pass. */
group_applied_fn group_witness_applied;

/* Takes a WITNESS frame from the replica on `node`. */
void group_witness_take(struct group *g, uint32_t node, const struct peer_witness *w);

#endif
