/* server/backup/backup_barrier.h - cluster.moment, the backup barrier: one revision
 * per group, such that all keys had these states at one point in time and no
 * transaction is partly included.
 *
 * The receiving node sends four rounds of `moment.hold`. Each round is a linearizable
 * read in every group, and begins when the previous round has completed.
 *
 *   LOOK  Checks that every group is available before any writes are paused.
 *   HOLD  The leader stops proposing changes of keys, except txn.end. It returns a
 *         ticket once its log is applied and it has no unfinished decision.
 *   READ  The leader returns its revision.
 *   END   The leader confirms that the ticket's hold was never interrupted and
 *         stayed in one term, and releases the hold.
 *
 * Safety, if all groups confirm: from the last reply to HOLD until the first END is
 * sent, all groups are held and no other leader commits, so no transaction is decided.
 * Earlier decisions are applied everywhere, because a decision stays in its group until
 * all its txn.end entries are applied. A txn.end in that interval can thus only abort a
 * part, so no key changes, and READ falls within the interval. Prepared parts have
 * written nothing; they are decided later or never.
 *
 * txn.end is not held, because a group would wait for it forever. One that would decide
 * its transaction is refused, and comes again without deciding if another group has.
 * READ and END are separate rounds, because a group that resumed right after its READ
 * could send a txn.end to a group that has not been read yet.
 *
 * A client assigns changes to groups by one slot table, and names it in option
 * `layout` (absent: 0). The request fails with COMPACTED if this node's map has a
 * later layout, and a group at another version than the map's does not confirm. The
 * revisions thus belong to states in which every slot has the owner that the client
 * assumes. A hold and the pause of a move exclude each other: the later one is retried.
 *
 * A hold expires at the deadline of its HOLD. The next hold cannot begin until as much
 * time has passed as the last one took. Locks, leases and reads are never held.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_BACKUP_BACKUP_BARRIER_H
#define KV_SERVER_BACKUP_BACKUP_BARRIER_H

#include "server/request/request.h"

/* The parameter of `moment.hold` is u8 round, u64le ticket (for END). The reply has the
 * form of a get: `found` confirms, and `rev` is the ticket. */
enum moment_round {
    MOMENT_LOOK,
    MOMENT_HOLD,
    MOMENT_READ,
    MOMENT_END,
};

enum {
    MOMENT_ASK_BYTES = 1 + 8,
};

/* Executes and completes a client's cluster.moment. */
void backup_barrier_submit(struct node *n, struct request *req);

#endif
