/* tests/sim/net.c - connections between nodes: delay, loss, duplicates, cuts.
 *
 * What a node hands to link_send() are whole frames; they travel together and are
 * lost, doubled or overtaken together. A real TCP connection does none of that, so
 * this is harder than the real network: Raft must stand it anyway.
 *
 * A tunnel consists of two such connections. The intermediate node copies each delivery
 * while it runs. Cuts, delays and bandwidth apply to both legs, random faults to the
 * first.
 */
#include "common/base/arena.h"
#include "rpc/peer/peer_tunnel.h"
#include "tests/sim/auth_sim.h"
#include "tests/sim/tcp.h"
#include "tests/sim/tunnel.h"
#include "tests/sim/wan.h"

enum {
    NET_MAP_LOSS_PPM = 500000,
    NET_RESEND_US = 200000, /* Of a close that meets a cut. */
};

/* Crosses a tunnel once in each direction, in place of a TLS handshake. */
#define NET_HANDSHAKE kv_bytes_str("TLS handshake")

static struct sim_link *link_at(struct sim *s, uint64_t id)
{
    return id == 0 || id > s->links_cap ? NULL : &s->links[id - 1];
}

static uint64_t link_new(struct sim *s, uint32_t owner, uint32_t peer, uint64_t other)
{
    s->links = kv_mem_realloc(s->links, (s->links_cap + 1) * sizeof *s->links);
    KV_ASSERT(s->links != NULL);
    s->links[s->links_cap] = (struct sim_link){.owner = owner,
                                               .peer_node = peer,
                                               .life = s->nodes[owner].life,
                                               .other = other,
                                               .open = true};
    return ++s->links_cap;
}

uint64_t net_delay_us(struct sim *s)
{
    uint64_t mean = s->swarm.delay_us_mean;
    uint64_t us = s->swarm.delay_us_min + prng_below(&s->prng, 2 * mean + 1);

    /* Now and then a straggler. */
    if (prng_below(&s->prng, 200) == 0) {
        us += prng_below(&s->prng, 20 * mean + 1);
    }
    return us;
}

/* The delay of a connection's opening or closing from one node to another. */
static uint64_t hop_us(struct sim *s, uint32_t from, uint32_t to)
{
    uint64_t us = net_delay_us(s) + s->paths[from][to].delay_us;

    return us + tcp_signal_us(s, from, to);
}

static bool chance_ppm(struct sim *s, enum sim_chance kind, uint32_t ppm)
{
    return ppm > 0 && !s->healed && prng_below(&s->chances[kind], 1000000) < ppm;
}

uint64_t net_dial(struct sim *s, uint32_t from, uint16_t port, bool is_plain)
{
    uint32_t to = ((uint32_t)port - SIM_PORTS) / 10;
    uint64_t id;

    KV_ASSERT(to >= 1 && to <= s->swarm.nodes);
    id = link_new(s, from, to, 0);
    link_at(s, id)->is_plain = is_plain;
    heap_push(s, (struct sim_event){.at_us = s->now_us + hop_us(s, from, to),
                                    .kind = EV_LINK_CONNECT,
                                    .node = to,
                                    .life = s->nodes[from].life,
                                    .id = id,
                                    .arg = from});
    return id;
}

static void push_closed(struct sim *s, uint64_t id, bool refused, uint64_t delay_us)
{
    struct sim_link *l = link_at(s, id);

    heap_push(s, (struct sim_event){.at_us = s->now_us + delay_us,
                                    .kind = EV_LINK_CLOSED,
                                    .node = l->owner,
                                    .life = l->life,
                                    .id = id,
                                    .arg = refused});
}

static void net_connect(struct sim *s, struct sim_event *ev)
{
    uint32_t to = ev->node, from = (uint32_t)ev->arg;
    struct sim_link *dialer = link_at(s, ev->id);
    struct env_from room;
    uint64_t accepted;

    if (!dialer->open || s->nodes[from].life != ev->life) {
        return;
    }
    if (s->cut[from][to] || s->cut[to][from]) {
        s->counts.dials_cut++;
        push_closed(s, ev->id, false, 1000000); /* SYNs vanish: a time-out. */
        return;
    }
    if (!world_is_up(s, to)) {
        push_closed(s, ev->id, true, hop_us(s, to, from));
        return;
    }
    accepted = link_new(s, to, from, ev->id);
    link_at(s, ev->id)->other = accepted;
    s->counts.reconnects++;
    if (link_at(s, ev->id)->is_plain && s->tables != NULL) {
        link_at(s, accepted)->awaits_tls = true;
    } else {
        memory_enter(&s->nodes[to].memory_in);
        node_link_open(s->nodes[to].node, accepted, false,
                       auth_sim_link(s, link_at(s, accepted), &room));
        memory_leave();
        world_turn_end(s, to);
    }
    heap_push(s, (struct sim_event){.at_us = s->now_us + hop_us(s, to, from),
                                    .kind = EV_LINK_OPEN,
                                    .node = from,
                                    .life = ev->life,
                                    .id = ev->id});
}

static void push_data(struct sim *s, struct sim_link *to, uint64_t to_id,
                      struct kv_bytes b, uint64_t at_us, bool is_replay)
{
    uint8_t *copy = kv_mem_zalloc(b.len);
    uint64_t clogged_until_us = s->clogged_until_us[to->peer_node][to->owner];

    s->under_way[to->peer_node][to->owner] += !is_replay;
    if (at_us < clogged_until_us) {
        s->counts.frames_clogged++;
        at_us = clogged_until_us; /* In the order in which they were sent. */
    }

    KV_ASSERT(copy != NULL);
    memcpy(copy, b.data, b.len);
    heap_push(s, (struct sim_event){.at_us = at_us,
                                    .kind = EV_LINK_DATA,
                                    .node = to->owner,
                                    .life = to->life,
                                    .id = to_id,
                                    .arg = is_replay,
                                    .data = copy,
                                    .len = (uint32_t)b.len});
}

void net_deliver(struct sim *s, uint64_t link, struct kv_bytes bytes, uint64_t at_us)
{
    push_data(s, link_at(s, link), link, bytes, at_us, false);
}

/* A frame as the sender of these might send it to another node, or in another cluster;
 * a node that believed it would follow a leader that does not exist. */
static void push_stray(struct sim *s, const struct sim_link *l, struct kv_bytes frames,
                       uint64_t at)
{
    struct prng *p = &s->chances[CHANCE_STRAY];
    struct peer_head head = {.kind = PEER_RAFT,
                             .cluster = kv_get_u64le(frames.data + 16),
                             .from = kv_get_u32le(frames.data + 24),
                             .to = kv_get_u32le(frames.data + 28),
                             .boot_nonce = kv_get_u64le(frames.data + 32),
                             .incarnation = kv_get_u64le(frames.data + 40)};
    struct peer_raft heartbeat = {
        .group = (uint32_t)prng_below(p, s->last_group + 1u),
        .msg = {.type = RAFT_MSG_HEARTBEAT,
                .from = l->owner,
                .to = l->peer_node,
                .term = JUDGE_TERMS_MAX / 2},
    };
    struct buf b;
    size_t mark;
    int rc;

    if (prng_below(p, 2) == 0) {
        head.cluster ^= 1 + prng_below(p, 1000);
        s->counts.strays_cluster++;
    } else {
        head.to = head.to % s->swarm.nodes + 1;
        s->counts.strays_receiver++;
    }
    buf_init(&b, PEER_FRAME_BYTES_MAX);
    mark = peer_frame_begin(&b, &head);
    peer_raft_begin(&b, 1);
    peer_raft_encode(&b, &heartbeat);
    rc = peer_frame_end(&b, mark);
    KV_ASSERT(rc == 0);
    push_data(s, link_at(s, l->other), l->other, buf_bytes(&b), at, true);
    buf_close(&b);
}

/* As many deliveries are under way as this path takes. */
static bool is_full(const struct sim *s, uint32_t from, uint32_t to)
{
    return s->swarm.f.capacity != 0 && !s->healed &&
           s->under_way[from][to] >= s->swarm.f.capacity;
}

/* Maps are so few that chance alone would hardly ever meet one. */
static uint32_t loss_ppm(const struct sim *s, struct kv_bytes frames)
{
    return s->swarm.f.loss_ppm != 0 && frames.data[5] == PEER_MAP ? NET_MAP_LOSS_PPM
                                                                  : s->swarm.f.loss_ppm;
}

/* TCP delivers a long send piece by piece, so its link is not silent meanwhile.
 * Delivers all but the last piece, which it returns. Faults work on whole sends, so
 * this applies only after them. */
static struct kv_bytes pieces_push(struct sim *s, const struct sim_link *l,
                                   struct kv_bytes frames, uint64_t after_us,
                                   uint64_t at)
{
    size_t per_s = s->paths[l->owner][l->peer_node].bytes_per_s;

    while (s->healed && per_s != 0 && frames.len > per_s) {
        after_us = KV_MAX(after_us + 1, at - (frames.len - per_s) * 1000000 / per_s);
        if (after_us >= at) {
            break;
        }
        push_data(s, link_at(s, l->other), l->other, kv_bytes(frames.data, per_s),
                  after_us, false);
        frames = kv_bytes(frames.data + per_s, frames.len - per_s);
        s->long_send_us = at;
    }
    return frames;
}

/* ---- tunnels ---- */

uint32_t net_far_node(const struct sim *s, const struct sim_link *l)
{
    return l->far != 0 ? s->links[l->far - 1].owner : l->peer_node;
}

/* Returns true if a send is lost to a cut. TCP never continues after a gap, so where
 * recovery is timed, such a connection ends when the cut does. */
static bool cut_drops(struct sim *s, uint64_t link)
{
    struct sim_link *l = link_at(s, link);

    if (s->cut[l->owner][l->peer_node]) {
        l->has_gap = s->swarm.is_partition;
        return true;
    }
    if (l->has_gap) {
        push_closed(s, link, false, 1);
        push_closed(s, l->other, false, hop_us(s, l->owner, l->peer_node));
    }
    return l->has_gap;
}

/* Sends bytes that need not be whole frames, in order. */
static void stream_send(struct sim *s, uint64_t link, struct kv_bytes bytes)
{
    struct sim_link *l = link_at(s, link);
    uint64_t at;

    if (!l->open || cut_drops(s, link) || tcp_send(s, link, bytes)) {
        return;
    }
    at = wan_transmit(s, link, bytes.len) + hop_us(s, l->owner, l->peer_node);
    at = KV_MAX(at, l->last_at_us + 1);
    bytes = pieces_push(s, l, bytes, l->last_at_us, at);
    l->last_at_us = at;
    push_data(s, link_at(s, l->other), l->other, bytes, at, false);
}

void net_link_join(struct sim *s, uint64_t near, uint64_t far)
{
    struct sim_link *a = link_at(s, near), *b = link_at(s, far);

    KV_ASSERT(a->owner == b->owner && b->is_plain);
    a->mate = far;
    b->mate = near;
    link_at(s, a->other)->far = b->other;
    link_at(s, b->other)->far = a->other;
    link_at(s, a->other)->awaits_tls = s->tables != NULL;
    tunnel_check(s, a->peer_node, a->owner, b->peer_node);
}

void net_link_secure(struct sim *s, uint64_t link)
{
    KV_ASSERT(link_at(s, link)->awaits_tls);
    stream_send(s, link, NET_HANDSHAKE);
}

/* The far end replies to the opener's handshake. Each sees the other's certificate. */
static void handshake_take(struct sim *s, uint64_t link)
{
    struct sim_link *l = link_at(s, link);
    struct sim_node *n = &s->nodes[l->owner];
    bool is_opener = !link_at(s, l->other)->is_plain;
    struct env_from room;

    l->awaits_tls = false;
    s->counts.tunnels_secured += is_opener;
    if (!is_opener) {
        stream_send(s, link, NET_HANDSHAKE);
    }
    memory_enter(&n->memory_in);
    node_link_open(n->node, link, is_opener, auth_sim_link(s, l, &room));
    memory_leave();
    world_turn_end(s, n->id);
}

/* Handles bytes that are not for the link's node. Returns false for all others. */
static bool tunnel_input(struct sim *s, uint64_t link, struct kv_bytes bytes)
{
    const struct sim_link *l = link_at(s, link);

    if (l->mate != 0) {
        s->counts.tunnel_copies++;
        stream_send(s, l->mate, bytes);
        return true;
    }
    if (l->awaits_tls && kv_bytes_compare(bytes, NET_HANDSHAKE) == 0) {
        handshake_take(s, link);
        return true;
    }
    return false;
}

/* OPEN and OPENED delimit a byte stream, so a copy would be read as its content. */
static bool begins_stream(struct kv_bytes frames)
{
    return frames.data[5] == PEER_TUNNEL &&
           frames.data[PEER_HEAD_BYTES + 1] >= PEER_TUNNEL_OPEN;
}

/* ---- sending, closing and events ---- */

/* No other connection begins with a PING. */
static bool begins_test(struct kv_bytes frames)
{
    return frames.data[5] == PEER_PING;
}

int net_link_send(struct sim *s, uint32_t from, uint64_t link, struct kv_bytes frames)
{
    struct sim_link *l = link_at(s, link), *other;
    uint64_t at = net_delay_us(s);

    KV_ASSERT(l != NULL && l->owner == from);
    if (!l->open || l->other == 0) {
        return KV_ECLOSED;
    }
    if (is_full(s, from, l->peer_node) && s->swarm.f.capacity_busy != 0) {
        s->counts.frames_refused++;
        return KV_EBUSY;
    }
    s->counts.frames++;
    s->counts.frame_bytes += frames.len;
    auth_sim_frames(s, l, frames);
    other = link_at(s, l->other);
    if (!other->open || (l->far != 0 && !link_at(s, l->far)->open)) {
        return 0; /* The close is on its way here. */
    }
    watch_frames(s, frames);
    if (l->packets == 0 && begins_test(frames)) {
        l->is_test = other->is_test = true;
    }
    if (is_full(s, from, l->peer_node)) {
        s->counts.frames_over_capacity++;
        return 0;
    }
    at += wan_transmit(s, link, frames.len) + s->paths[from][l->peer_node].delay_us;
    if (cut_drops(s, link)) {
        s->counts.frames_cut++;
        return 0;
    }
    if (tcp_send(s, link, frames)) {
        return 0;
    }
    if (chance_ppm(s, CHANCE_LOSS, loss_ppm(s, frames))) {
        s->counts.frames_lost++;
        return 0;
    }
    if (chance_ppm(s, CHANCE_REORDER, s->swarm.f.reorder_ppm)) {
        s->counts.frames_reordered++;
        at += prng_below(&s->chances[CHANCE_REORDER], 4 * s->swarm.delay_us_mean + 1);
    } else {
        at = at <= l->last_at_us ? l->last_at_us + 1 : at;
        frames = pieces_push(s, l, frames, l->last_at_us, at);
        l->last_at_us = at;
    }
    push_data(s, other, l->other, frames, at, false);
    if (begins_stream(frames)) {
        return 0;
    }
    if (chance_ppm(s, CHANCE_DUP, s->swarm.f.dup_ppm)) {
        s->counts.frames_dup++;
        push_data(s, other, l->other, frames, at + net_delay_us(s), false);
    }
    if (chance_ppm(s, CHANCE_REPLAY, s->swarm.f.replay_ppm)) {
        s->counts.frames_replayed++;
        at += 1000 * prng_below(&s->chances[CHANCE_REPLAY], s->swarm.f.replay_ms + 1u);
        push_data(s, other, l->other, frames, at, true);
    }
    if (chance_ppm(s, CHANCE_STRAY, s->swarm.f.stray_ppm)) {
        push_stray(s, l, frames, at);
    }
    return 0;
}

/* A path without room looks like a queue that the kernel does not take. */
uint64_t net_link_queued(struct sim *s, uint64_t link)
{
    const struct sim_link *l = link_at(s, link);

    if (l == NULL) {
        return 0;
    }
    return s->swarm.f.capacity_busy != 0 && is_full(s, l->owner, l->peer_node)
               ? 1u << 30
               : wan_queued(s, l) + tcp_queued(l);
}

void net_link_close(struct sim *s, uint32_t from, uint64_t link)
{
    struct sim_link *l = link_at(s, link);

    KV_ASSERT(l != NULL && l->owner == from);
    if (!l->open) {
        return;
    }
    l->open = false;
    if (l->other != 0 && link_at(s, l->other)->open) {
        push_closed(s, l->other, false, hop_us(s, l->owner, l->peer_node));
    }
}

void net_node_down(struct sim *s, uint32_t id)
{
    for (size_t i = 0; i < s->links_cap; i++) {
        struct sim_link *l = &s->links[i];

        if (l->owner == id && l->open) {
            l->open = false;
            if (l->other != 0 && link_at(s, l->other)->open) {
                push_closed(s, l->other, false, hop_us(s, l->owner, l->peer_node));
            }
        }
    }
}

void net_reset(struct sim *s, uint32_t node, uint32_t other)
{
    for (size_t i = 0; i < s->links_cap; i++) {
        const struct sim_link *l = &s->links[i];

        if (l->open && (l->owner == node || l->peer_node == node) &&
            (other == 0 || l->owner == other || l->peer_node == other)) {
            push_closed(s, i + 1, false, net_delay_us(s));
        }
    }
}

void net_event(struct sim *s, struct sim_event *ev)
{
    struct sim_link *l = link_at(s, ev->id);
    struct env_from room;

    if (ev->kind == EV_LINK_CONNECT) {
        net_connect(s, ev);
        return;
    }
    if (ev->kind == EV_LINK_DATA) {
        s->under_way[l->peer_node][l->owner] -= ev->arg == 0;
    }
    if (!l->open || s->nodes[ev->node].life != ev->life || !world_is_up(s, ev->node)) {
        return;
    }
    if (ev->kind == EV_LINK_DATA &&
        tunnel_input(s, ev->id, kv_bytes(ev->data, ev->len))) {
        return;
    }
    /* Where recovery is timed, a close must not tell a node about the cut. */
    if (ev->kind == EV_LINK_CLOSED && s->swarm.is_partition && l->other != 0 &&
        s->cut[l->peer_node][l->owner]) {
        push_closed(s, ev->id, false, NET_RESEND_US);
        return;
    }
    memory_enter(&s->nodes[ev->node].memory_in);
    switch (ev->kind) {
    case EV_LINK_OPEN:
        node_link_open(s->nodes[ev->node].node, ev->id, true,
                       auth_sim_link(s, l, &room));
        break;
    case EV_LINK_DATA:
        node_link_data(s->nodes[ev->node].node, ev->id, ev->data, ev->len);
        break;
    case EV_LINK_CLOSED:
        l->open = false;
        node_link_closed(s->nodes[ev->node].node, ev->id, ev->arg != 0);
        break;
    default:
        KV_UNREACHABLE();
    }
    memory_leave();
    world_turn_end(s, ev->node);
}
