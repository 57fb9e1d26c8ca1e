/* server/peer/peers_ping.c - round-trip times, and the control link.
 *
 * Each node sends a PING to every peer a few times per second, with at most one in
 * flight. The shortest of the last round trips counts, so a stalled process or a burst
 * of data does not change the estimate. Timeouts and windows follow it (n->timing).
 *
 * Replicas apply the same entries, so a node whose own event loop stalls expects the
 * same of its peers. It lengthens its election timeout for a while, because a new
 * leader would be no faster.
 *
 * So does a node that receives a peer's data but not its heartbeats, which then wait in
 * a queue of the network. That is known before any round trip has shown the delay. It
 * tells all nodes, because the peer and its other followers may notice only silence.
 *
 * The control link is a second connection for heartbeats, votes and PINGs, which thus
 * never wait behind entries. Without it they use the main link. While the main link is
 * narrow, it also carries small forwarded writes and replies. The node that dialed the
 * main link dials it, and its first frame is a PING instead of a HELLO. That PING must
 * come from the process at the other end of the main link. It is sent only after a
 * round trip on the main link, so no vote can overtake a HELLO that reports a
 * rollback. */
#include "common/base/duration.h"
#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/cluster/bootstrap.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"

enum {
    PING_EVERY_MS = 250,
    PING_LOST_MS = 2000, /* Then another is sent, so longer round trips are not seen. */
    ELECTION_TRIPS = 4,  /* An election needs two round trips, and two fsyncs. */
    TRIPS_MIN = 2,       /* A single round trip may have met a stalled process. */
    ELECTION_STALLS = 6, /* Stalls of two nodes add up, and come in bursts. */
    ELECTION_STALL_SCALE_MAX = 3,
    STALL_KEEP_MS = 2000,
    SATURATED_KEEP_MS = 5000, /* Outlasts a trial (write_flow.h). */
    QUEUED_HEARTBEATS = 2,    /* Are missing, */
    QUEUED_BYTES_PER_MS = 20, /* while more data arrives than idle nodes send. */
    QUEUED_BYTES_MIN = 2000,
    QUEUED_GAP_MS_MAX = 3000,
    QUEUED_LOSS_MAX = 40, /* In thousandths. */
    QUEUED_CONFIRM_MS = 20,
    QUEUED_REPEAT_MS = 500,
    /* A full queue also drops packets, and TCP may need several tries. */
    QUEUED_TIMEOUT_MS = 2000,
    CONTROL_SMALL_BYTES_MAX = 4096, /* Unsent; further frames use the main link. */
    WINDOW_TRIP_MS = 20, /* The unscaled windows are meant for this round trip. */
    TRIP_STEP_MS = 5,    /* Rounding keeps noise from changing n->timing. */
};

/* A stamp that no round trip has. The first PING of a control link has the stamp 0. */
enum {
    STAMP_ECHO = 2
};

/* These figures travel in the flags, because a peer refuses a PING of another size. */
static uint16_t figures_encode(const struct node *n)
{
    uint32_t steps = disk_latency_ms(n->disk) / PEERS_PING_DISK_STEP_MS;
    uint64_t rate = impaired_shared_bytes_per_s(n);
    uint32_t width = 0;

    while (width < PEERS_PING_SHARED_MASK && rate >> width != 0) {
        width++;
    }
    return (uint16_t)(KV_MIN(steps, (uint32_t)UINT8_MAX) << PEERS_PING_DISK_SHIFT |
                      width << PEERS_PING_SHARED_SHIFT);
}

static void figures_take(struct peer *p, uint32_t flags)
{
    uint32_t width = flags >> PEERS_PING_SHARED_SHIFT & PEERS_PING_SHARED_MASK;

    p->disk_latency_ms = (flags >> PEERS_PING_DISK_SHIFT) * PEERS_PING_DISK_STEP_MS;
    p->shared_bytes_per_s = ((uint64_t)1 << width) - 1;
}

/* An error stays in `b`. */
static void frame_append(struct node *n, uint32_t to, struct buf *b,
                         const struct peer_ping *ping)
{
    struct peer_head head = peers_head(n, to, PEER_PING);
    size_t mark;

    head.flags = figures_encode(n);
    mark = peer_frame_begin(b, &head);
    peer_ping_encode(b, ping);
    if (peer_frame_end(b, mark) == 0) {
        n->peers->stats.frames_out++;
    }
}

/* A PING does not wait for the end of the turn, which would add to the round trip. */
static void frame_send(struct node *n, const struct link *l, uint32_t to,
                       const struct peer_ping *ping, uint16_t flags)
{
    struct peer_head head = peers_head(n, to, PEER_PING);
    struct buf b;
    size_t mark;

    head.flags = flags | figures_encode(n);
    buf_init(&b, (size_t)2 * PEERS_HELLO_BYTES_MAX);
    mark = peer_frame_begin(&b, &head);
    peer_ping_encode(&b, ping);
    (void)link_frame_send(n, l, &b, mark);
}

/* Returns a PING with this node's counters and impaired links. */
static struct peer_ping ping_of(const struct node *n, const struct peer *p,
                                uint64_t stamp, bool is_reply)
{
    struct peer_ping ping = {.stamp = stamp,
                             .is_reply = is_reply,
                             .is_extended = true,
                             .counters = p->probes.own};

    ping.counters.stalled_ms = probe_stalled_ms(n, p);
    impaired_report_fill(n, &ping);
    return ping;
}

static void ping_send(struct node *n, const struct link *l, uint64_t stamp,
                      bool is_reply, uint16_t flags)
{
    struct peer_ping ping = ping_of(n, l->peer, stamp, is_reply);

    frame_send(n, l, l->peer->node, &ping, flags);
}

void ping_pad(struct node *n, const struct peer *p, struct buf *b, size_t bytes)
{
    struct peer_ping ping = {
        .stamp = STAMP_ECHO, .is_extended = true, .pad_bytes = (uint32_t)bytes};

    frame_append(n, p->node, b, &ping);
}

void ping_append(struct node *n, const struct peer *p, struct buf *b, uint64_t stamp,
                 size_t pad_bytes)
{
    struct peer_ping ping = ping_of(n, p, stamp, false);

    ping.pad_bytes = (uint32_t)pad_bytes;
    frame_append(n, p->node, b, &ping);
}

bool ping_has_control(const struct peer *p)
{
    return p->control != NULL && p->control->state == LINK_CONTROL;
}

/* On a wide link, such frames share a system call with the data instead. And they must
 * not become a queue in front of the heartbeats themselves. */
bool ping_control_takes_small(const struct node *n, const struct peer *p)
{
    const struct peer_output *out = &p->control_out;

    return probe_is_narrow(n, p) && ping_has_control(p) &&
           n->env->ops->link_queued(n->env, p->control->id) + out->frames.len +
                   out->msgs.len <
               CONTROL_SMALL_BYTES_MAX;
}

static const struct link *ping_link(const struct peer *p)
{
    return ping_has_control(p) ? p->control : p->link;
}

static void timeout_lengthen(struct node *n, uint32_t ms);

static void trip_begin(struct node *n, struct peer *p, const struct link *l)
{
    p->trips.sent_us = KV_MAX(node_clock_us(n), (uint64_t)1);
    p->trips.next_ms = n->now_ms + PING_LOST_MS;
    ping_send(n, l, p->trips.sent_us, false, 0);
}

static void trip_end(struct node *n, struct peer *p, uint64_t stamp)
{
    struct peer_trips *t = &p->trips;
    /* The queue of a full uplink lengthens the round trip too. */
    bool may_be_queued =
        probe_is_narrow(n, p) || n->now_ms < n->peers->saturated_until_ms;

    if (stamp != 0 && stamp == t->sent_us) {
        uint64_t us = KV_MAX(node_clock_us(n), stamp) - stamp;

        t->us[t->count++ % PEERS_TRIPS] =
            (uint32_t)KV_MIN(us, (uint64_t)PING_LOST_MS * US_PER_MS);
        if (t->count < PEERS_TRIPS) { /* The first samples are taken without a pause. */
            t->next_ms = n->now_ms;
        } else {
            t->next_ms = t->next_ms - PING_LOST_MS + PING_EVERY_MS;
        }
        if (!may_be_queued || ping_trip_ms(p) < t->distance_ms) {
            t->distance_ms = ping_trip_ms(p);
        }
        t->has_answered = true;
        t->sent_us = 0;
    }
}

void peers_saturated(struct node *n)
{
    n->peers->saturated_until_ms = n->now_ms + SATURATED_KEEP_MS;
}

uint32_t ping_trip_us(const struct peer *p)
{
    uint32_t least = UINT32_MAX;

    for (uint32_t i = 0; i < KV_MIN(p->trips.count, (uint32_t)PEERS_TRIPS); i++) {
        least = KV_MIN(least, p->trips.us[i]);
    }
    return least;
}

uint32_t ping_trip_ms(const struct peer *p)
{
    return p->trips.count > 0 ? ping_trip_us(p) / (uint32_t)US_PER_MS : 0;
}

/* ---- the control link ---- */

void ping_control_open(struct node *n, struct link *l)
{
    frame_send(n, l, l->peer->node, &(struct peer_ping){0}, 0);
}

/* Makes an accepted link the sender's control link. */
static bool control_accept(struct node *n, struct link *l, const struct peer_head *h)
{
    struct peer *p = peers_find(n->peers, h->from);

    if (l->dialed || l->awaits_map || p == NULL || p->up_since_ms == 0 ||
        !hello_matches(n, p->link, h)) {
        return false;
    }
    if (p->control != NULL) {
        link_drop(n, p->control);
    }
    n->peers->strangers--;
    l->peer = p;
    p->control = l;
    return true;
}

/* Returns the padding of a peer's test, with the stalls that may have delayed it. */
static void echo_send(struct node *n, const struct link *l, const struct peer_head *h,
                      struct peer_ping ping)
{
    const struct peer *p = peers_find(n->peers, h->from);

    if (p != NULL && bootstrap_is_ours(n, h->cluster)) {
        ping.is_reply = true;
        ping.counters = p->probes.own;
        ping.counters.stalled_ms = probe_stalled_ms(n, p);
        frame_send(n, l, p->node, &ping, 0);
    }
}

int ping_take(struct node *n, struct link *l, const struct peer_frame *f)
{
    struct peer_ping ping;
    int rc = peer_ping_decode(&n->peers->decoder, f->body, &ping);

    if (rc != 0) {
        return rc;
    }
    if (l->peer == NULL && ping.stamp == STAMP_ECHO && !ping.is_reply) {
        echo_send(n, l, &f->head, ping);
        return 0;
    }
    if (l->peer == NULL && ping.stamp == 0 && !control_accept(n, l, &f->head)) {
        return KV_ECLOSED; /* The main link was lost meanwhile. */
    }
    if (l->peer == NULL || (l->state != LINK_UP && l->peer->control != l)) {
        return 0; /* It overtook the HELLO, and counts as lost. */
    }
    if (!hello_matches(n, l, &f->head)) {
        return KV_EPROTO;
    }
    if (l->peer->control == l) {
        l->state = LINK_CONTROL;
    }
    if ((f->head.flags & PEERS_FLAG_QUEUED) != 0) {
        timeout_lengthen(n, QUEUED_TIMEOUT_MS);
    }
    if (ping.is_extended) {
        probe_reported(l->peer, &ping.counters);
    }
    /* A report on the main link may have waited behind data, and be out of date. */
    if (ping.is_extended && l == ping_link(l->peer)) {
        impaired_report_take(n, l->peer, &ping);
        figures_take(l->peer, f->head.flags);
    }
    if (!ping.is_reply) {
        ping_send(n, l, ping.stamp, true, 0);
    } else {
        trip_end(n, l->peer, ping.stamp);
        probe_replied(n, l->peer, ping.stamp);
    }
    return 0;
}

/* ---- timing ---- */

static struct raft_timing timing_of(const struct node *n)
{
    const struct peers *ps = n->peers;
    uint32_t voter_ms = 0, any_ms = 0, stalls_ms = 0;
    uint32_t election_ms = n->config.election_timeout_ms;

    if (n->now_ms < ps->long_until_ms) {
        stalls_ms = ps->long_timeout_ms;
    }
    for (const struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        const struct map_node *m =
            n->map_known ? map_node_find(&n->map, p->node) : NULL;
        uint32_t ms;

        if (p->trips.count < TRIPS_MIN) {
            continue;
        }
        ms = ping_trip_ms(p) / TRIP_STEP_MS * TRIP_STEP_MS;
        any_ms = KV_MAX(any_ms, ms);
        if (m == NULL || !m->is_reader) {
            voter_ms = KV_MAX(voter_ms, ms);
        }
    }
    if (!n->config.election_timeout_given) {
        election_ms = KV_MAX(election_ms, ELECTION_TRIPS * voter_ms);
        election_ms = KV_MAX(election_ms, stalls_ms);
    }
    return (struct raft_timing){
        .election_timeout_ms = election_ms,
        .trip_ms = voter_ms,
        .commit_ms = n->commit_ms,
        .window_scale = KV_MIN(1 + any_ms / WINDOW_TRIP_MS, (uint32_t)RAFT_SCALE_MAX),
    };
}

static void timing_update(struct node *n)
{
    struct raft_timing t = timing_of(n);

    if (t.election_timeout_ms == n->timing.election_timeout_ms &&
        t.trip_ms == n->timing.trip_ms && t.commit_ms == n->timing.commit_ms &&
        t.window_scale == n->timing.window_scale) {
        return;
    }
    n->timing = t;
    for (group_id id = 0; id < n->groups_end && n->phase != NODE_HALTED; id++) {
        if (n->groups[id] != NULL) {
            node_group_touch(n, id);
            group_on_timing(n->groups[id]);
        }
    }
}

/* Makes the election timeout at least `ms`, for a while. */
static void timeout_lengthen(struct node *n, uint32_t ms)
{
    struct peers *ps = n->peers;

    ps->long_timeout_ms =
        n->now_ms < ps->long_until_ms ? KV_MAX(ps->long_timeout_ms, ms) : ms;
    ps->long_until_ms = n->now_ms + STALL_KEEP_MS;
    timing_update(n);
}

void peers_loop_stalled(struct node *n, uint32_t ms)
{
    uint32_t ms_max = ELECTION_STALL_SCALE_MAX * n->config.election_timeout_ms;

    timeout_lengthen(n, ELECTION_STALLS * KV_MIN(ms, ms_max / ELECTION_STALLS));
}

void ping_data_note(struct node *n, struct peer *p, size_t bytes)
{
    struct peer_overtaken *o = &p->overtaken;
    uint64_t gap_ms = n->now_ms - o->raft_ms;

    o->bytes += bytes;
    /* After a longer gap, the two nodes have no heartbeats to exchange. */
    if (gap_ms < QUEUED_HEARTBEATS * (uint64_t)n->config.heartbeat_ms ||
        gap_ms > QUEUED_GAP_MS_MAX || n->now_ms < o->repeat_ms ||
        o->bytes < QUEUED_BYTES_MIN + QUEUED_BYTES_PER_MS * gap_ms ||
        !ping_has_control(p)) {
        return;
    }
    /* Loss holds up one connection too. A node that has it should not stay leader. */
    if (link_history_loss(&p->probes.history) >= QUEUED_LOSS_MAX) {
        return;
    }
    /* After a stall of either end, the heartbeats arrive together with the data. */
    if (o->repeat_ms == 0) {
        o->repeat_ms = n->now_ms + QUEUED_CONFIRM_MS;
        return;
    }
    o->repeat_ms = n->now_ms + QUEUED_REPEAT_MS;
    timeout_lengthen(n, QUEUED_TIMEOUT_MS);
    for (uint32_t i = 0; i < n->peers->count; i++) {
        const struct peer *other = &n->peers->peers[i];

        if (ping_has_control(other)) {
            ping_send(n, other->control, 0, true, PEERS_FLAG_QUEUED);
        }
    }
    /* The peer's control link may be waiting for an acknowledgment from that queue. */
    ping_send(n, p->link, 0, true, PEERS_FLAG_QUEUED);
}

void pings_look(struct node *n)
{
    struct peers *ps = n->peers;

    for (struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        if (p->up_since_ms == 0 || n->now_ms < p->trips.next_ms) {
            continue;
        }
        if (p->control == NULL && p->link->dialed && p->trips.has_answered) {
            link_dial_control(n, p);
        }
        trip_begin(n, p, ping_link(p));
    }
    timing_update(n);
}
