/* server/peer/peers_tunnel.c - opens tunnels, and carries those of other nodes.
 *
 *   A                       C                       B
 *   connects, with TLS ──►
 *   OPEN (B) ──►            connects, without TLS ──►
 *               ◄── OPENED
 *   TLS and HELLO ─────────────────────────────────►
 *
 * B sees an ordinary connection. At C, each of the two legs is a link of the peer at
 * its other end, and the environment copies their bytes. A tunnel ends with the direct
 * link between C and either end, and so with a removal, a refusal or a revocation. */
#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/auth/auth.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"

enum {
    /* Tunnels may hold half of the node's budget. The smallest node can then be the
     * only connection between six others. */
    MEMORY_PART = 2,
};

static bool op_send(struct node *n, const struct link *l, uint32_t to,
                    struct peer_tunnel t)
{
    struct peer_head head = peers_head(n, to, PEER_TUNNEL);
    struct buf b;
    size_t mark;

    buf_init(&b, (size_t)2 * PEER_HEAD_BYTES);
    mark = peer_frame_begin(&b, &head);
    peer_tunnel_encode(&b, &t);
    return link_frame_send(n, l, &b, mark);
}

static bool is_neighbor(const struct node *n, const struct peer *p)
{
    return path_is_direct(p) && !peers_is_partitioned(n, p->node);
}

bool tunnel_is_orphaned(const struct node *n, const struct link *l)
{
    if (l->mate != NULL) {
        return !is_neighbor(n, l->peer) || l->peer->up_since_ms > l->begin_ms;
    }
    return l->via != 0 && !is_neighbor(n, peers_find(n->peers, l->via));
}

/* ---- the node that opens a tunnel ---- */

struct link *tunnel_dial(struct node *n, struct peer *far, uint32_t via, uint32_t turn)
{
    const struct node_address *direct = node_address_dial(n, far->node, 0);
    struct link *l;

    if (direct == NULL || !path_is_direct(peers_find(n->peers, via))) {
        return NULL;
    }
    l = link_connect(n, far, node_address_dial(n, via, turn), false);
    if (l == NULL) {
        return NULL;
    }
    l->address = *direct; /* nodes_met() records it as the far end's. */
    l->via = via;
    l->turn = turn;
    l->is_indirect = l->awaits_tunnel = true;
    return l;
}

static bool open_send(struct node *n, struct link *l, const struct env_from *from)
{
    const struct peer *via = peers_find(n->peers, l->via);

    if (!path_is_direct(via) || !via->allows_tunnels ||
        (from != NULL && from->is_tls &&
         (from->name.node != l->via || auth_is_revoked(n, &from->name)))) {
        return false;
    }
    l->state = LINK_TUNNEL;
    l->begin_ms = n->now_ms;
    return op_send(n, l, l->via,
                   (struct peer_tunnel){PEER_TUNNEL_OPEN, l->peer->node, l->turn});
}

/* The link now leads to the far end, and starts again like any dialed link. */
static int opened_take(struct node *n, struct link *l, const struct peer_tunnel *t)
{
    if (t->op < PEER_TUNNEL_OPENED_PLAIN || t->node != l->peer->node) {
        return KV_EPROTO;
    }
    if (l == l->peer->path.attempt && !path_has_failed(n, l->peer)) {
        return KV_ECLOSED;
    }
    l->awaits_tunnel = false;
    l->state = LINK_DIALING;
    l->begin_ms = n->now_ms;
    if (n->config.auth == RPC_AUTH_REQUIRED ||
        (n->config.auth == RPC_AUTH_OPTIONAL && t->op == PEER_TUNNEL_OPENED_TLS)) {
        n->env->ops->link_secure(n->env, l->id);
    } else {
        peers_link_open(n, l->id, true, NULL);
    }
    return 0;
}

/* ---- the intermediate node ---- */

bool tunnel_may_carry(const struct node *n, const struct peer *from,
                      const struct peer *far)
{
    size_t fit = n->config.memory_bytes_max / MEMORY_PART / ENV_JOIN_BYTES_MAX;

    return paths_are_enabled(n) && from != far && from->allows_tunnels &&
           far->allows_tunnels &&
           n->peers->stats.tunnels < KV_MIN(fit, (size_t)PEERS_TUNNELS_MAX);
}

static int open_take(struct node *n, struct link *l, const struct peer_head *h,
                     const struct peer_tunnel *t)
{
    struct peer *from = peers_find(n->peers, h->from);
    struct peer *far = peers_find(n->peers, t->node);

    if (!path_is_direct(from) || !is_neighbor(n, far) ||
        !hello_matches(n, from->link, h) || !tunnel_may_carry(n, from, far)) {
        return KV_ECLOSED;
    }
    l->mate = link_connect(n, far, node_address_dial(n, far->node, t->turn), true);
    if (l->mate == NULL) {
        return KV_ECLOSED;
    }
    l->mate->mate = l;
    l->peer = from;
    l->state = LINK_LEG;
    l->begin_ms = n->now_ms;
    n->peers->strangers--;
    n->peers->stats.tunnels++;
    return 0;
}

static bool legs_join(struct node *n, struct link *far)
{
    struct peer_tunnel t = {.op = far->peer->auth == RPC_AUTH_OFF
                                      ? PEER_TUNNEL_OPENED_PLAIN
                                      : PEER_TUNNEL_OPENED_TLS,
                            .node = far->peer->node};

    far->state = LINK_LEG;
    if (!op_send(n, far->mate, far->mate->peer->node, t)) {
        return false;
    }
    n->env->ops->link_join(n->env, far->mate->id, far->id);
    return true;
}

/* ---- events ---- */

void tunnel_connected(struct node *n, struct link *l, const struct env_from *from)
{
    bool is_open;

    if (l->mate != NULL) {
        is_open = legs_join(n, l);
    } else {
        is_open = open_send(n, l, from);
    }
    if (!is_open) {
        link_drop(n, l);
    }
}

int tunnel_take(struct node *n, struct link *l, const struct peer_frame *f)
{
    struct peer_tunnel t;
    struct peer *far;
    int rc = peer_tunnel_decode(&n->peers->decoder, f->body, &t);

    if (rc != 0) {
        return rc;
    }
    if (l->state == LINK_TUNNEL) {
        if (f->head.from != l->via) {
            return KV_EPROTO;
        }
        return opened_take(n, l, &t);
    }
    if (t.op == PEER_TUNNEL_OPEN && l->peer == NULL && !l->dialed) {
        return open_take(n, l, &f->head, &t);
    }
    if (l->peer == NULL || (l->state != LINK_UP && l->state != LINK_CONTROL)) {
        return 0; /* It overtook the HELLO, and counts as lost. */
    }
    if (t.op >= PEER_TUNNEL_OPEN || !hello_matches(n, l, &f->head)) {
        return KV_EPROTO;
    }
    far = peers_find(n->peers, t.node);
    if (far != NULL && t.op == PEER_TUNNEL_OFFER) {
        path_offered(n, l->peer, far);
    } else if (far != NULL) {
        path_asked(n, l->peer, far, t.op == PEER_TUNNEL_ASK_URGENT);
    }
    return 0;
}
