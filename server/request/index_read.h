/* server/request/index_read.h - confirms the linearizable reads that followers answer,
 * with one request per leading node.
 *
 *   submitted ──► asked ──index──► applied here ──► answered
 *                   │                  │
 *                   └──no answer───────┴──too late──► to the leader
 *
 * One question per group and turn serves all reads of that turn. Its answer names a
 * position in the log that covers all that was acknowledged before. Keys and values do
 * not travel. No read may join a question that was sent.
 *
 * If the follower's term can replace the leader's ReadIndex round (raft/read.h), the
 * questions for one node form a batch, which is one READ_INDEX frame. That node replies
 * at once, so no group waits for another. A range also needs the groups that this node
 * leads. Their questions join a batch that the range waits for anyway, and ask for the
 * follower's term.
 *
 * A question goes alone if it needs a round, or if its batch did not answer it. It is
 * then the forwarded part of a range in which no key lies, and the `at` of the reply
 * names a revision. A group that this node leads starts a round instead.
 *
 * Threads:  loop thread.
 * Source:   diss. §6.4, "requests for read-only queries at followers".
 */
#ifndef KV_SERVER_REQUEST_INDEX_READ_H
#define KV_SERVER_REQUEST_INDEX_READ_H

#include "server/request/request.h"

struct index_reads;
struct peer_read_index;
struct peer_read_index_reply;

KV_MUST_CHECK int index_reads_new(struct index_reads **out);
/* Ends what it holds; before the router goes, which has the questions under way. */
void index_reads_free(struct node *n);

/* Takes a read of a group that this node follows in, or the subrequest of a range or
 * read-only transaction to a group that it leads, if it can be answered this way
 * now. */
enum request_verdict index_read_submit(struct node *n, struct request *req);

/* Turn end: sends the questions of this turn, and gives up overdue batches. Returns
 * true if it has passed reads to leaders on this node, which then need a flush. */
bool index_reads_flush(struct node *n);
/* When index_reads_flush() is due at the latest. */
uint64_t index_reads_deadline_ms(const struct node *n);

/* Answers another node's batch. */
void index_reads_answer(struct node *n, const struct peer_read_index *ask,
                        struct peer_read_index_reply *out);
/* Ignores a reply that matches no batch in flight. */
void index_reads_on_reply(struct node *n, uint32_t node,
                          const struct peer_read_index_reply *reply);
/* The batches to `node` are given up at the turn's end. */
void index_reads_on_link_lost(struct node *n, uint32_t node);

#endif
