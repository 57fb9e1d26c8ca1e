/* server/request/backup_barrier.h - cluster.moment: one revision of each group, such
 * that all keys together once were as these say, and no transaction is there in part.
 *
 * The asked node goes through four rounds of `moment.hold`. Each asks all groups by a
 * linearizable read, and begins when the one before has all its answers.
 *
 *   LOOK   is every group there? If one is not, nobody has waited for it.
 *   HOLD   the leader proposes nothing that changes keys any more, but ENDs. It answers
 *          with a ticket when its log of then is applied, and it has no decision left.
 *   READ   its revision.
 *   END    has the hold of this ticket stood all the time, in one term? It ends.
 *
 * Why that is right, if all say yes. From the last answer to HOLD to the first question
 * of END all groups are held, and no other leader commits anything. So nothing is
 * decided then. What was decided before is carried out everywhere: a decision stays in
 * its group until all its ENDs are applied. An END can only drop a part then, no key
 * changes, and READ lies within that time. Parts that are only prepared have written
 * nothing, and will be decided later or never.
 *
 * ENDs are not held: a group would wait for them for ever. READ and END are two rounds:
 * who went on behind its READ could send an END to a group that is not read yet.
 *
 * A hold ends by itself at the deadline of its HOLD, and as long as it has lasted no
 * other one begins. Locks, leases and reads are never held.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_REQUEST_BACKUP_BARRIER_H
#define KV_SERVER_REQUEST_BACKUP_BARRIER_H

#include "server/request/request.h"

/* The parameter of `moment.hold`: u8 round, u64 ticket (of END; little-endian). The
 * answer is that of a get: `found` is yes, and `rev` the ticket. */
enum moment_round {
    MOMENT_LOOK,
    MOMENT_HOLD,
    MOMENT_READ,
    MOMENT_END,
};

enum {
    MOMENT_ASK_BYTES = 1 + 8,
};

/* Takes a cluster.moment of a client. */
void backup_barrier_submit(struct node *n, struct request *req);

#endif
