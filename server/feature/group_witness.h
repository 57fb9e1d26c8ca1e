/* server/feature/group_witness.h - a second replica confirms what a conditional entry
 * reads, before the outcome of the entry becomes known.
 *
 * After a lost disk write, a replica reads older rows with valid checksums. It would
 * tell a client or a coordinator an outcome that the other replicas do not reach. The
 * replica that answers for a conditional entry (command_is_conditional()) therefore
 * needs another voter, a witness, for each row that this entry or an earlier one has
 * read from the store. Followers read those rows before the commit, and send their
 * fingerprints, a preview, beside the acknowledgment (group_preview.h):
 *
 *   leader     append ─────────────────────────► commit, apply, compare ──► reply
 *   follower      └──► append, read the rows ──► acknowledgment, preview
 *
 * A preview can miss a row, as when it is not in the page cache. The entry is then in
 * doubt. Applying goes on, but reads and the outcomes of conditional entries are held
 * back from there on, until a voter has applied the entry and reports the same digest
 * (apply_result.digest). That takes another round trip, and witness_rule.h has the
 * verdicts. A preview also has the digest of the follower's last applied entry, which
 * confirms all changes up to there.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_FEATURE_GROUP_WITNESS_H
#define KV_SERVER_FEATURE_GROUP_WITNESS_H

#include "rpc/peer/peer_witness.h"
#include "server/group/group_internal.h"

/* ---- rows of write_path.c ---- */

/* While an entry is in doubt, closes the batch before Redis commands, for reads that
 * wait, and before the followers would forget the entry's digest. */
group_propose_fn group_witness_propose;
/* Keeps the entry's digest, and decides whether it is in doubt. */
group_applied_fn group_witness_applied;
/* Holds back the result of a conditional entry while any entry is in doubt. */
group_reply_fn group_witness_reply;
/* Completes a request that is held back, as unknown. */
void group_witness_give_up(struct group *g, struct request *req);

/* ---- other outcomes ---- */

/* True if one more entry would make the followers forget the digest of one in doubt. */
bool group_witness_holds_command(const struct group *g);
/* Takes a linearizable read of keys at the leader, until no entry is in doubt. */
enum request_verdict group_witness_read(struct group *g, struct request *req);
void group_witness_read_late(struct group *g, struct request *req);
/* As reply_result(), for a lock's reply, which follows from the applied entries. It is
 * held back while any of them is in doubt. Its bytes must be in the request's arena. */
void group_witness_send(struct group *g, struct request *req,
                        const struct reply_result *reply);
/* Puts the applied entries in doubt if they have unconfirmed reads. Returns the last of
 * them, for group_witness_has_confirmed(). */
raft_index group_witness_confirm(struct group *g);
/* Returns false while an entry up to `index` is in doubt. */
bool group_witness_has_confirmed(const struct group *g, raft_index index);

/* ---- the exchange ---- */

/* True if this replica is a voter with a state, in a group that needs witnesses. */
bool group_witness_can_confirm(const struct group *g);
/* Returns the digest of a recently applied entry, or 0. */
uint32_t group_witness_digest(const struct group *g, raft_index index);
/* Takes a WITNESS frame from the replica on `node`. */
void group_witness_take(struct group *g, uint32_t node, const struct peer_witness *w);

#endif
