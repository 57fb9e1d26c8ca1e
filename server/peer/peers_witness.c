/* server/peer/peers_witness.c - sends and receives WITNESS. */
#include "rpc/feature_level.h"
#include "server/feature/group_witness.h"
#include "server/peer/peers_parts.h"

/* A preview must arrive with the acknowledgment of its entries, and takes the same
 * link. Replies wait for the other frames, so these must not queue behind data. */
static bool is_control(const struct node *n, const struct peer *p,
                       const struct peer_witness *w)
{
    if (w->verb == PEER_WITNESS_PREVIEW) {
        return ping_control_takes_small(n, p);
    }
    return ping_has_control(p);
}

void peers_send_witness(struct node *n, uint32_t node, const struct peer_witness *w)
{
    struct peer *p = peers_find(n->peers, node);
    struct peer_head head;
    const struct link *link;
    struct buf *frames;
    bool has_control;
    size_t mark;

    if (p == NULL || p->up_since_ms == 0) {
        return;
    }
    has_control = is_control(n, p, w);
    link = has_control ? p->control : p->link;
    frames = has_control ? &p->control_out.frames : &p->out.frames;
    if (n->env->ops->link_queued(n->env, link->id) + frames->len >
        PEERS_APPEND_QUEUE_BYTES_MAX) {
        return;
    }
    head = peers_head(n, node, PEER_WITNESS);
    mark = peer_frame_begin(frames, &head);
    peer_witness_encode(frames, w);
    if (peer_frame_end(frames, mark) == 0) {
        n->peers->stats.frames_out++;
    }
}

int witness_take(struct node *n, struct peer *p, struct kv_bytes body)
{
    struct peer_witness w;
    struct group *g;
    int rc = peer_witness_decode(&n->peers->decoder, body, &w);

    if (rc != 0) {
        return rc;
    }
    g = node_group(n, w.group);
    if (g != NULL) {
        node_group_touch(n, w.group);
        group_witness_take(g, p->node, &w);
    }
    return 0;
}
