/* server/request/index_read.h - how far a group's leader is: for linearizable reads
 * that followers answer.
 *
 *   submitted ──► asked ──revision──► applied here ──► answered
 *                   │                     │
 *                   └──no answer──────────┴──too late──► to the leader
 *
 * One question per group and turn serves all reads of that turn: the forwarded part of
 * a range in which no key lies. The leader answers it like any read, and its `at`
 * names a revision that covers all that was acknowledged before. Keys and values do not
 * travel. The question carries this replica's term, which with three voters spares the
 * leader its ReadIndex round (raft/read.h). No read may join a question that was sent.
 *
 * Threads:  loop thread.
 * Source:   diss. §6.4, "requests for read-only queries at followers".
 */
#ifndef KV_SERVER_REQUEST_INDEX_READ_H
#define KV_SERVER_REQUEST_INDEX_READ_H

#include "server/request/request.h"

struct index_reads;

KV_MUST_CHECK int index_reads_new(struct index_reads **out);
/* Ends what it holds; before the router goes, which has the questions under way. */
void index_reads_free(struct node *n);

/* Takes a read of a group that this node follows in. False: it is not one that can be
 * answered here, or not now; nothing was done with it. */
bool index_read_submit(struct node *n, struct request *req);

/* Turn end: sends the questions of this turn. */
void index_reads_flush(struct node *n);

#endif
