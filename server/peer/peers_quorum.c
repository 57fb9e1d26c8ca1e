/* server/peer/peers_quorum.c - the frames of quorum reads. */
#include "common/base/err.h"
#include "server/peer/peers_parts.h"
#include "server/request/quorum_read.h"
#include "server/request/request.h"

/* Room for a frame to this node? What is not sent is lost, as on any network. */
static struct peer *peer_with_room(struct node *n, uint32_t node)
{
    const struct request_asker to = {.node = node};

    return peers_forward_has_room(n, &to) ? peers_find(n->peers, node) : NULL;
}

void peers_quorum_ask(struct node *n, uint32_t node, const struct peer_quorum_ask *ask)
{
    struct peer *p = peer_with_room(n, node);
    struct peer_head head = peers_head(n, node, PEER_QUORUM_ASK);
    size_t mark;

    if (p == NULL) {
        return;
    }
    mark = peer_frame_begin(&p->out.frames, &head);
    peer_quorum_ask_encode(&p->out.frames, ask);
    if (peer_frame_end(&p->out.frames, mark) == 0) {
        n->peers->stats.frames_out++;
    }
}

void peers_quorum_answer(struct node *n, uint32_t node, uint64_t nonce,
                         const struct peer_quorum_answer *answer)
{
    struct peer *p = peer_with_room(n, node);
    struct peer_head head = peers_head(n, node, PEER_QUORUM_ANSWER);
    size_t mark;

    /* Numbers of asks begin anew with each process. */
    if (p == NULL || p->nonce != nonce) {
        return;
    }
    mark = peer_frame_begin(&p->out.frames, &head);
    peer_quorum_answer_encode(&p->out.frames, answer);
    if (peer_frame_end(&p->out.frames, mark) == 0) {
        n->peers->stats.frames_out++;
    }
}

int quorum_ask_take(struct node *n, struct peer *p, struct kv_bytes body)
{
    struct peer_quorum_ask ask;
    int rc = peer_quorum_ask_decode(&n->peers->decoder, body, &ask);

    if (rc == 0 && n->phase != NODE_FORMING) {
        quorum_asked(n, p->node, p->nonce, &ask);
    }
    return rc;
}

int quorum_answer_take(struct node *n, struct peer *p, struct kv_bytes body)
{
    struct peer_quorum_answer answer;
    int rc = peer_quorum_answer_decode(&n->peers->decoder, body, &answer);

    /* A node speaks for its own replica only. */
    if (rc == 0 && node_of_replica(n, answer.group, answer.replica) == p->node) {
        quorum_answered(n, &answer);
    }
    return rc;
}
