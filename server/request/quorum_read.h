/* server/request/quorum_read.h - quorum reads: this node asks R voters, and answers for
 * its own.
 *
 *   submitted ──R asked──► enough answers, P <= X ──────────────► answered
 *                 │ silence for a while: all others as well            ▲
 *                 └► P > X: asked again, until somebody has applied P ─┘
 *                 └► deadline: TIMEOUT
 *
 * What the answers mean is decided in quorum_rule.c. No leader takes part. The
 * coordinator needs no replica of the group.
 *
 * A read starts over when the map gives its slot to another group. Until then the
 * source cannot return an outdated value: a replica that has applied RELEASE does not
 * answer, and one that only holds it reports it as pending for every key.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REQUEST_QUORUM_READ_H
#define KV_SERVER_REQUEST_QUORUM_READ_H

#include "rpc/peer/peer.h"
#include "server/node.h"

enum {
    /* Under way on a node, and what their answers may take; more get BUSY. */
    QUORUMS_MAX = 4096,
    QUORUM_HELD_BYTES_MAX = 32 * 1024 * 1024,
    QUORUM_PARKED_MAX = 1024, /* Asks that wait; more are answered if they can be. */
    QUORUM_HEDGE_MS = 15,     /* Silence after which the other voters are asked. */
    QUORUM_AGAIN_MS = 50,     /* Between two rounds of asking. */
    QUORUM_LOOK_MS = 5,       /* Timers are looked at no more often. */
};

struct quorums;

KV_MUST_CHECK int quorums_new(struct quorums **out);
/* Ends what is under way. */
void quorums_free(struct quorums *qs);

/* Takes a get of level quorum; it is answered here, now or later. The result for a
 * Redis batch goes to eval_quorum_take(). */
void quorum_submit(struct node *n, struct request *req);

/* Another node asks (its process' nonce), or answered. */
void quorum_asked(struct node *n, uint32_t node, uint64_t nonce,
                  const struct peer_quorum_ask *ask);
void quorum_answered(struct node *n, const struct peer_quorum_answer *answer);

/* Turn end, behind the groups: what was waited for may be applied now. */
void quorum_flush(struct node *n);

/* Part of node_check(). */
void quorums_check(const struct quorums *qs, bool is_quiet);

#endif
