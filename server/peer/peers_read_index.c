/* server/peer/peers_read_index.c - sends and receives READ_INDEX and its reply. */
#include "rpc/feature_level.h"
#include "rpc/peer/peer_read_index.h"
#include "server/peer/peers_parts.h"
#include "server/request/index_read.h"
#include "storage/failpoint.h"

static bool has_room(const struct node *n, uint32_t node)
{
    return peers_forward_has_room(n, &(struct request_asker){.node = node});
}

static bool frame_end(struct node *n, struct peer *p, size_t mark)
{
    if (peer_frame_end(&p->out.frames, mark) != 0) {
        return false;
    }
    n->peers->stats.frames_out++;
    return true;
}

bool peers_read_index(struct node *n, uint32_t node, const struct peer_read_index *ask)
{
    struct peer *p = peers_find(n->peers, node);
    struct peer_head head = peers_head(n, node, PEER_READ_INDEX);
    size_t mark;

    if (!has_room(n, node)) {
        return false;
    }
    mark = peer_frame_begin(&p->out.frames, &head);
    (void)KV_FAILPOINT(forward);
    peer_read_index_encode(&p->out.frames, ask);
    return frame_end(n, p, mark);
}

int read_index_take(struct node *n, struct peer *p, struct kv_bytes body)
{
    struct peer_head head = peers_head(n, p->node, PEER_READ_INDEX_REPLY);
    struct peer_read_index_reply reply;
    struct peer_read_index ask;
    size_t mark;
    int rc = peer_read_index_decode(&n->peers->decoder, body, &ask);

    if (rc != 0 || !has_room(n, p->node)) {
        return rc;
    }
    index_reads_answer(n, &ask, &reply);
    mark = peer_frame_begin(&p->out.frames, &head);
    (void)KV_FAILPOINT(forward_reply);
    peer_read_index_reply_encode(&p->out.frames, &reply);
    (void)frame_end(n, p, mark); /* The sender has a timeout. */
    return 0;
}

int read_index_reply_take(struct node *n, struct peer *p, struct kv_bytes body)
{
    struct peer_read_index_reply reply;
    int rc = peer_read_index_reply_decode(&n->peers->decoder, body, &reply);

    if (rc == 0) {
        index_reads_on_reply(n, p->node, &reply);
    }
    return rc;
}
