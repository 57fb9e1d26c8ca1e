/* server/peer/peers_link.c - links: dialling, losing, and the frames that come
 * in. */
#include "common/base/err.h"
#include "server/cluster/hash_check.h"
#include "server/cluster/balance.h"
#include "server/cluster/status_broadcast.h"
#include "server/auth/auth.h"
#include "server/node_parts.h"
#include "server/cluster/bootstrap.h"
#include "server/peer/peers_parts.h"
#include "server/request/router.h"

enum {
    CONTROL_REPLIES_MS = 10000, /* After a reply on a control link, more are likely. */
};

/* ---- links ---- */

static struct link *link_new(struct node *n, uint64_t id, enum link_state state)
{
    struct peers *ps = n->peers;
    struct link *l;

    if (ps->links.count >= ps->links.max) {
        return NULL;
    }
    l = kv_mem_zalloc(sizeof(*l));
    if (l == NULL) {
        return NULL;
    }
    l->magic = PEERS_MAGIC_LINK;
    l->id = id;
    l->state = state;
    l->begin_ms = n->now_ms;
    l->heard_ms = n->now_ms;
    buf_init(&l->in, (size_t)2 * PEER_FRAME_BYTES_MAX); /* And what came behind it. */
    KV_ASSERT(idmap_add(&ps->links, id, l) == 0);
    return l;
}

static void link_free(struct peers *ps, struct link *l)
{
    ps->strangers -= l->peer == NULL ? 1 : 0;
    KV_ASSERT(idmap_remove(&ps->links, l->id) == l);
    buf_close(&l->in);
    l->magic = 0;
    kv_mem_free(l);
}

/* When to try again: later each time, and not all at once. */
static void peer_back_off(struct node *n, struct peer *p)
{
    uint64_t jitter = n->env->ops->random(n->env) % (p->backoff_ms + 1);

    p->failures++;
    p->dial_ms = n->now_ms + p->backoff_ms / 2 + jitter;
    p->backoff_ms = KV_MIN(2 * p->backoff_ms, (uint32_t)PEERS_BACKOFF_MS_MAX);
}

struct link *link_connect(struct node *n, struct peer *p, const struct node_address *a,
                          bool is_plain)
{
    const struct env_ops *ops = n->env->ops;
    struct link *l;
    uint64_t id;

    if (a == NULL || n->peers->links.count >= n->peers->links.max) {
        return NULL;
    }
    id = (is_plain ? ops->link_dial_plain : ops->link_dial)(n->env, a->host,
                                                            a->peer_port);
    KV_ASSERT(id != 0);
    l = link_new(n, id, LINK_DIALING);
    if (l == NULL) {
        ops->link_close(n->env, id);
        return NULL;
    }
    l->dialed = true;
    l->address = *a;
    l->peer = p;
    return l;
}

void link_dial(struct node *n, struct peer *p, bool probe)
{
    /* The peer closes the old link when it accepts an attempt, whose reply may arrive
     * later. A new dial would replace that attempt. */
    const struct link *attempt = p->path.attempt;
    bool waits = attempt != NULL && attempt->state == LINK_HELLO && !attempt->is_test;
    struct link *l =
        waits ? NULL
              : link_connect(n, p, node_address_dial(n, p->node, p->failures), false);

    if (l == NULL) {
        peer_back_off(n, p);
    } else if (probe) {
        l->state = LINK_PROBE;
    } else {
        p->link = l;
    }
}

void link_dial_control(struct node *n, struct peer *p)
{
    p->control = p->link->via != 0 ? tunnel_dial(n, p, p->link->via, p->link->turn)
                                   : link_connect(n, p, &p->link->address, false);
}

static bool misses_a_node(const struct node *n)
{
    for (uint32_t i = 0; i < n->map.nodes_count; i++) {
        const struct map_node *m = &n->map.nodes[i];

        if (m->id != n->config.id && m->state != MAP_JOINING &&
            !peers_is_up(n, m->id)) {
            return true;
        }
    }
    return false;
}

/* Returns the next address to ask, or NULL. Two moved nodes know only each other's old
 * addresses, and `meta` may need both to commit the new ones. A moved node therefore
 * asks its connected peers, in addition to the addresses of --join. */
static const struct node_address *contact_next(struct node *n)
{
    struct peers *ps = n->peers;
    uint32_t contacts = n->config.contacts_count;
    uint32_t count = contacts + (nodes_has_moved(n, n->config.id) ? ps->count : 0);

    for (uint32_t i = 0; i < count; i++) {
        uint32_t at = ps->contacted++ % count;

        if (at < contacts) {
            return &n->config.contacts[at];
        }
        if (ps->peers[at - contacts].up_since_ms != 0) {
            return node_address_dial(n, ps->peers[at - contacts].node, 0);
        }
    }
    return NULL;
}

void link_contact(struct node *n)
{
    struct peers *ps = n->peers;
    struct link *l;

    if ((n->map_known && !misses_a_node(n)) || ps->strangers >= PEERS_STRANGERS_MAX) {
        return;
    }
    l = link_connect(n, NULL, contact_next(n), false);
    if (l != NULL) {
        l->awaits_map = true;
        ps->strangers++;
    }
}

/* An UP link is gone: what was under way on it is lost, and perhaps its process. */
static void peer_lost(struct node *n, struct peer *p)
{
    p->up_since_ms = 0;
    p->is_port_closed = false;
    /* The end of a tunnel says nothing about the process, and a firewall on the broken
     * path may refuse the next dial. */
    p->lost_ms = p->path.was_indirect ? 0 : n->now_ms;
    p->backoff_ms = PEERS_BACKOFF_MS_MIN;
    p->dial_ms = n->now_ms;
    p->yield_ms = KV_MAX(p->yield_ms, n->now_ms + PEERS_YIELD_MS);
    node_log(n, LOG_INFO, "peer=%u node=%u link=down", p->node, n->config.id);
    balance_disturbed(n);
    peers_cut(n, p);
}

/* A dying process can close its connections before its listening socket, so a probe
 * that was not refused is repeated at doubling intervals. After an election timeout the
 * groups no longer need the hint. */
static void probe_schedule(struct node *n, struct peer *p)
{
    uint64_t since_ms = n->now_ms - p->lost_ms;

    if (p->lost_ms != 0 && since_ms < n->timing.election_timeout_ms) {
        p->probe_ms = n->now_ms + KV_MAX(since_ms, (uint64_t)PEERS_PROBE_PAUSE_MS_MIN);
    }
}

/* The link is no more. refused: nobody listens at the other end. */
static void link_gone(struct node *n, struct link *l, bool refused)
{
    struct peer *p = l->peer;
    bool was_up = l->state == LINK_UP;
    bool is_current = p != NULL && p->link == l;
    bool is_probe = l->state == LINK_PROBE;
    bool had_forwards = n->now_ms < l->forwards_until_ms;

    if (p != NULL && p->control == l) {
        p->control = NULL;
    }
    if (p != NULL) {
        p->is_port_closed = l->dialed && l->via == 0 ? refused : p->is_port_closed;
        path_link_gone(n, l);
    }
    if (l->mate != NULL) {
        n->env->ops->link_close(n->env, l->mate->id);
        link_free(n->peers, l->mate);
        n->peers->stats.tunnels--;
    }
    link_free(n->peers, l);
    if (is_current) {
        p->link = NULL;
        if (was_up) {
            peer_lost(n, p);
        } else {
            peer_back_off(n, p);
        }
    }
    if (p == NULL || p->is_gone || n->phase == NODE_HALTED) {
        return;
    }
    if (had_forwards && p->up_since_ms != 0) {
        router_link_lost(n, p->node);
    }
    if (refused && (is_current || is_probe) && p->lost_ms != 0 &&
        n->now_ms <= p->lost_ms + PEERS_RECONNECT_MS) {
        peers_tell_down(n, p);
    } else if (is_current && was_up && p->dials) {
        link_dial(n, p, false);
    } else if (is_current && was_up) {
        link_dial(n, p, true);
    } else if (is_probe) {
        probe_schedule(n, p);
    }
}

bool link_frame_send(struct node *n, const struct link *l, struct buf *b, size_t mark)
{
    bool is_sent = !l->is_cut && peer_frame_end(b, mark) == 0 &&
                   n->env->ops->link_send(n->env, l->id, buf_bytes(b)) == 0;

    n->peers->stats.frames_out += is_sent;
    n->peers->stats.bytes_out += is_sent ? b->len : 0;
    buf_close(b);
    return is_sent;
}

void link_drop(struct node *n, struct link *l)
{
    n->env->ops->link_close(n->env, l->id);
    link_gone(n, l, false);
}

/* ---- events ---- */

/* A link's frames may be on the stack, so links_look() closes it. */
void peers_reauthorize(struct node *n)
{
    struct peers *ps = n->peers;
    uint32_t cursor = 0;
    struct link *l;

    while ((l = idmap_next(&ps->links, &cursor)) != NULL) {
        if (l->proven.kind == TLS_NODE && l->state != LINK_REFUSED &&
            auth_is_revoked(n, &l->proven)) {
            l->is_cut = true;
            ps->look_ms = n->now_ms;
        }
    }
}

static bool link_identify(struct node *n, struct link *l, const struct env_from *from)
{
    if (from != NULL && !l->is_indirect) {
        memcpy(l->source, from->address, sizeof l->source);
    }
    return hello_prove(n, l, from);
}

void peers_link_open(struct node *n, uint64_t link, bool dialed,
                     const struct env_from *from)
{
    struct peers *ps = n->peers;
    struct link *l;

    if (!dialed) {
        l = ps->strangers < PEERS_STRANGERS_MAX ? link_new(n, link, LINK_HELLO) : NULL;
        if (l == NULL) {
            ps->stats.refused++;
            n->env->ops->link_close(n->env, link);
            return;
        }
        ps->strangers++;
        (void)link_identify(n, l, from);
        return;
    }
    l = idmap_find(&ps->links, link);
    if (l == NULL) {
        return;
    }
    if (l->state == LINK_PROBE) {
        link_drop(n, l); /* The port is open, so the process may be alive. */
        return;
    }
    KV_ASSERT(l->state == LINK_DIALING);
    if (l->awaits_tunnel || l->mate != NULL) {
        tunnel_connected(n, l, from);
        return;
    }
    l->state = LINK_HELLO;
    l->begin_ms = n->now_ms;
    l->heard_ms = n->now_ms;
    buf_reset(&l->in); /* Bytes of an intermediate node must not begin a frame. */
    if (!link_identify(n, l, from)) {
        return;
    }
    if (l->peer != NULL && l->peer->control == l) {
        ping_control_open(n, l);
    } else if (l->is_test) {
        test_send(n, l);
    } else {
        hello_send(n, l, l->peer != NULL ? l->peer->node : 0, PEERS_FLAG_ASK);
    }
}

void peers_link_denied(struct node *n, uint64_t link)
{
    struct link *l = idmap_find(&n->peers->links, link);

    if (l != NULL && !l->awaits_tunnel) {
        l->is_denied = true;
        if (l->peer != NULL) {
            l->peer->tls_failed_until_ms = n->now_ms + PEERS_SILENT_MS_MAX;
        }
    }
}

void peers_link_closed(struct node *n, uint64_t link, bool refused)
{
    struct link *l = idmap_find(&n->peers->links, link);

    if (l != NULL) {
        link_gone(n, l, refused);
    }
}

/* ---- frames in ---- */

static int frame_take(struct node *n, struct peer *p, const struct peer_frame *f)
{
    if (serving_waits_for(n, SERVING_GENERATION) && f->head.kind != PEER_FORWARD &&
        f->head.kind != PEER_FORWARD_REPLY && f->head.kind != PEER_READ_INDEX) {
        return 0;
    }
    switch ((enum peer_kind)f->head.kind) {
    case PEER_RAFT:
        return raft_take(n, p, f->body);
    case PEER_FORWARD:
        return forward_take(n, p, &p->forwards_seen, f);
    case PEER_FORWARD_REPLY:
        return forward_reply_take(n, p, f->body);
    case PEER_READ_INDEX:
        return read_index_take(n, p, f->body);
    case PEER_READ_INDEX_REPLY:
        return read_index_reply_take(n, p, f->body);
    case PEER_FETCH_ENTRY:
        return fetch_take(n, p, f->body);
    case PEER_FETCH_ENTRY_REPLY:
        return fetch_reply_take(n, p, f->body);
    case PEER_STATE:
        return state_take(n, p, f);
    case PEER_TIME:
        return time_take(n, p, f->body);
    case PEER_WITNESS:
        return witness_take(n, p, f->body);
    case PEER_QUORUM_ASK:
        return quorum_ask_take(n, p, f->body);
    case PEER_QUORUM_ANSWER:
        return quorum_answer_take(n, p, f->body);
    case PEER_HASHES:
        return hash_check_take(n, p, f->body);
    case PEER_STATUS:
        return status_broadcast_take(n, p->node, f->body);
    case PEER_CHANNELS:
        return n->hooks->peer_channels(n, p->node, f->body);
    case PEER_HELLO:
    case PEER_MAP:
    case PEER_PING:
    case PEER_GENERATION:
    case PEER_TUNNEL:
    case PEER_KINDS_END:
        break;
    }
    return KV_EPROTO;
}

void link_broken(struct node *n, struct link *l, int code, const char *why)
{
    n->peers->stats.closed_protocol++;
    node_log(n, l->peer != NULL ? LOG_WARN : LOG_DEBUG,
             "link=%llu node=%u peer=%u closed=protocol error=%s why=\"%s\"",
             (unsigned long long)l->id, n->config.id,
             l->peer != NULL ? l->peer->node : 0, kv_err_name(code), why);
    link_drop(n, l);
}

/* A PING or a TUNNEL on any link, or any frame on a control link. False: the link is
 * gone. */
static bool control_frame(struct node *n, struct link *l, const struct peer_frame *f)
{
    int rc = KV_EPROTO;

    if (f->head.kind == PEER_PING) {
        rc = ping_take(n, l, f);
    } else if (f->head.kind == PEER_TUNNEL) {
        rc = tunnel_take(n, l, f);
    } else if (f->head.kind == PEER_RAFT && hello_matches(n, l, &f->head)) {
        l->state = LINK_CONTROL;
        l->peer->overtaken = (struct peer_overtaken){.raft_ms = n->now_ms};
        rc = raft_take(n, l->peer, f->body);
        arena_reset(&n->peers->arena);
    } else if ((f->head.kind == PEER_WITNESS || f->head.kind == PEER_FORWARD_REPLY) &&
               hello_matches(n, l, &f->head)) {
        l->state = LINK_CONTROL;
        if (f->head.kind == PEER_FORWARD_REPLY) {
            l->forwards_until_ms =
                KV_MAX(l->forwards_until_ms, n->now_ms + CONTROL_REPLIES_MS);
        }
        rc = frame_take(n, l->peer, f);
        arena_reset(&n->peers->arena);
    } else if (f->head.kind == PEER_FORWARD && hello_matches(n, l, &f->head)) {
        /* It may have overtaken any number of forwards on the main link. */
        l->state = LINK_CONTROL;
        rc = forward_take(n, l->peer, &l->peer->control_forwards_seen, f);
        arena_reset(&n->peers->arena);
    }
    if (rc == 0 || rc == KV_ENOMEM) {
        return n->phase != NODE_HALTED;
    }
    if (rc == KV_ECLOSED) {
        link_drop(n, l);
    } else {
        link_broken(n, l, rc, "invalid PING, TUNNEL or frame on a control link");
    }
    return false;
}

/* One whole frame. False: the link is gone. */
static bool link_frame(struct node *n, struct link *l, const struct peer_frame *f)
{
    struct peers *ps = n->peers;
    int rc;

    ps->stats.frames_in++;
    if (l->state == LINK_REFUSED || l->state == LINK_LEG || l->is_cut ||
        (l->peer == NULL && partition_discard(n, l, &f->head))) {
        return true;
    }
    /* Until the tunnel and its TLS are ready, no frame comes from the far end. */
    if (l->via != 0 && (l->state == LINK_DIALING ||
                        (l->state == LINK_TUNNEL && f->head.kind != PEER_TUNNEL))) {
        link_drop(n, l);
        return false;
    }
    if (l->is_test) {
        return test_take(n, l, f);
    }
    if (l->proven.kind == TLS_NODE && f->head.from != l->proven.node) {
        if (l->state == LINK_UP || l->state == LINK_CONTROL) {
            link_broken(n, l, KV_EPROTO, "the sender does not match its certificate");
            return false;
        }
        hello_disprove(n, l);
        return true;
    }
    if (f->head.kind == PEER_PING || f->head.kind == PEER_TUNNEL ||
        (l->peer != NULL && l->peer->control == l)) {
        return control_frame(n, l, f);
    }
    if (f->head.kind == PEER_HELLO) {
        return hello_take(n, l, f);
    }
    if (f->head.kind == PEER_GENERATION && (l->dialed || l->awaits_report)) {
        return report_take(n, l, f);
    }
    if (f->head.kind == PEER_MAP &&
        (l->state == LINK_UP ? hello_matches(n, l, &f->head)
                             : l->dialed || l->awaits_map)) {
        return map_take(n, l, f);
    }
    if (l->state != LINK_UP) {
        if (l->dialed || l->awaits_map) {
            return true; /* Overtook HELLO or map: lost, as on any network. */
        }
        link_broken(n, l, KV_EPROTO, "frame received before HELLO");
        return false;
    }
    if (!hello_matches(n, l, &f->head)) {
        link_broken(n, l, KV_EPROTO, "the sender or destination does not match HELLO");
        return false;
    }
    KV_ASSERT(l->peer != NULL);
    rc = frame_take(n, l->peer, f);
    arena_reset(&ps->arena);
    if (rc == 0 || rc == KV_ENOMEM) {
        return n->phase != NODE_HALTED;
    }
    link_broken(n, l, rc, "invalid frame type or body");
    return false;
}

/* Takes whole frames from the front of `data`. Returns the bytes taken, or SIZE_MAX
 * when the link is gone. */
static size_t link_frames(struct node *n, struct link *l, const uint8_t *data,
                          size_t len)
{
    size_t at = 0;

    while (at < len) {
        struct peer_frame f;
        size_t need = 0;
        int rc = peer_frame_decode(data + at, len - at, &f, &need);

        if (rc == KV_EAGAIN) {
            if (l->peer == NULL &&
                need > (l->awaits_map || l->awaits_report ? PEERS_MAP_BYTES_MAX
                                                          : PEERS_HELLO_BYTES_MAX)) {
                link_broken(n, l, KV_ETOOLARGE,
                            "frame too large for an unidentified peer");
                return SIZE_MAX;
            }
            return at;
        }
        if (rc != 0) {
            link_broken(n, l, rc, "malformed frame");
            return SIZE_MAX;
        }
        at += f.frame_bytes;
        if (!link_frame(n, l, &f)) {
            return SIZE_MAX;
        }
    }
    return at;
}

void peers_link_data(struct node *n, uint64_t link, const uint8_t *data, size_t len)
{
    struct link *l = idmap_find(&n->peers->links, link);
    struct buf whole;
    size_t taken;

    if (l == NULL || len == 0 || partition_discard(n, l, NULL)) {
        return;
    }
    KV_ASSERT(l->magic == PEERS_MAGIC_LINK);
    l->heard_ms = n->now_ms;
    l->received_bytes += len;
    n->peers->stats.bytes_in += len;
    if (l->state == LINK_UP) {
        ping_data_note(n, l->peer, len);
    }
    if (l->in.len == 0) {
        taken = link_frames(n, l, data, len);
        if (taken != SIZE_MAX && taken < len) {
            buf_append(&l->in, data + taken, len - taken);
        }
        return;
    }
    buf_append(&l->in, data, len);
    if (l->in.error != 0) {
        link_broken(n, l, KV_ENOMEM, "out of memory for a frame");
        return;
    }
    whole = l->in; /* The link may go while its frames are handled. */
    buf_init(&l->in, whole.max);
    taken = link_frames(n, l, whole.data, whole.len);
    if (taken == 0) {
        l->in = whole;
        return;
    }
    if (taken != SIZE_MAX && taken < whole.len) {
        buf_append(&l->in, whole.data + taken, whole.len - taken);
    }
    buf_close(&whole);
}

/* ---- time ---- */

/* How long the TCP connect of a dial may take. The kernel tries again only after a
 * second, so a new dial gets through sooner when a cut has healed. A new dial would not
 * speed up name resolution or a TLS handshake, so links_look() does not count those. */
static uint64_t dial_ms_max(const struct node *n)
{
    return KV_MAX((uint64_t)PEERS_DIAL_MS_MIN,
                  2 * (uint64_t)n->timing.election_timeout_ms);
}

static bool link_is_overdue(const struct node *n, const struct link *l)
{
    switch (l->state) {
    case LINK_DIALING:
        return n->now_ms >= l->begin_ms + dial_ms_max(n);
    case LINK_HELLO:
    case LINK_PROBE:
    case LINK_TUNNEL:
        return n->now_ms >= l->begin_ms + PEERS_HELLO_MS_MAX;
    case LINK_REFUSED:
        return n->now_ms >= l->begin_ms + PEERS_REFUSED_MS;
    case LINK_UP:
    case LINK_CONTROL:
        return n->now_ms >= l->heard_ms + PEERS_SILENT_MS_MAX;
    case LINK_LEG: /* Its ends time it. */
        break;
    }
    return false;
}

void links_look(struct node *n)
{
    const struct env_ops *ops = n->env->ops;
    struct peers *ps = n->peers;
    uint32_t cursor, i;
    struct link *l;
    bool again = true;

    while (again) {
        again = false;
        cursor = 0;
        while ((l = idmap_next(&ps->links, &cursor)) != NULL) {
            if (l->state == LINK_DIALING && ops->link_is_preparing != NULL &&
                ops->link_is_preparing(n->env, l->id)) {
                l->begin_ms = n->now_ms;
            }
            if (l->is_cut || link_is_overdue(n, l) || tunnel_is_orphaned(n, l)) {
                link_drop(n, l); /* Moves others in the table: begin anew. */
                again = true;
                break;
            }
        }
    }
    for (i = 0; i < ps->count; i++) {
        struct peer *p = &ps->peers[i];

        /* While forming, an answer may have been lost: ask again. So may the map,
         * without which a disk that was let in knows no leader's number. */
        if (p->up_since_ms != 0 &&
            (!p->is_confirmed || (!n->map_known && bootstrap_replica(n) != 0))) {
            hello_send(n, p->link, p->node, PEERS_FLAG_ASK);
        }
    }
}
