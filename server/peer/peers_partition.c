/* server/peer/peers_partition.c - discards input from some nodes, for fault testing.
 *
 * The sender is not told, so both nodes learn of the cut from their timeouts. Only
 * direct links are cut, and the tunnels that depend on them. */
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"

bool peers_is_partitioned(const struct node *n, uint32_t node)
{
    const struct node_partition *p = &n->peers->partition;

    for (uint32_t i = 0; i < p->count; i++) {
        if (p->nodes[i] == node) {
            return true;
        }
    }
    return false;
}

void peers_partition_set(struct node *n, const struct node_partition *partition)
{
    struct peers *ps = n->peers;
    uint32_t cursor = 0;
    struct link *l;

    ps->partition = *partition;
    /* A stream that has lost bytes cannot continue. */
    while ((l = idmap_next(&ps->links, &cursor)) != NULL) {
        if (l->discards != 0 && !peers_is_partitioned(n, l->discards)) {
            l->is_cut = true;
        }
    }
    for (uint32_t i = 0; i < ps->count; i++) {
        /* Repeated tests are not a flapping path. */
        ps->peers[i].path.back = ps->peers[i].path.silence = (struct holddown){0};
    }
}

/* The control link takes the path of the main link. */
static bool is_tunneled(const struct node *n, const struct link *l, uint32_t from,
                        const struct peer_head *h)
{
    bool is_control = h != NULL ? h->kind == PEER_PING : l->peer->control == l;

    return l->is_indirect || (is_control && peers_is_indirect(n, from)) ||
           (h != NULL && h->kind == PEER_HELLO &&
            (h->flags & PEERS_FLAG_INDIRECT) != 0);
}

bool partition_discard(const struct node *n, struct link *l, const struct peer_head *h)
{
    uint32_t from = 0;

    if (h != NULL) {
        from = h->from;
    } else if (l->peer != NULL) {
        from = l->peer->node;
    }
    if (from != 0 && peers_is_partitioned(n, from) && !is_tunneled(n, l, from, h)) {
        l->discards = from;
    }
    return l->discards != 0;
}
