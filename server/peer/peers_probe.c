/* server/peer/peers_probe.c - measures the main link to each peer.
 *
 * A probe is a PING on the main link. It waits behind the queued data, and so does its
 * reply. Its delay does not include the time in which either process was stalled, or
 * had input to read. Loss comes from the kernel's counters of both ends. The result is
 * one `struct link_second` per second, which peers_impaired.c judges. */
#include "common/base/duration.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"

enum {
    NARROW_MS = 10000, /* Admission can keep an overloaded link just short of full. */
    OVERDUE_MS = 1500,
    WARY_MS = 300, /* Between probes while a link has had a bad second. */
    PROBE_PAD_BYTES = 1500,
    PROBE_PAD_EVERY = 2,                /* Keeps the traffic of an idle cluster low. */
    FULL_BYTES = LINK_WINDOW_BYTES_MIN, /* A link with so long a queue is full, */
    FULL_STALLED_MS = 200, /* unless the processes stall for so long in a second. */
    STALL_LATE_MS = 50,   /* After a look that is so late, its whole interval counts. */
    UNREAD_BYTES = 65536, /* So much unread input shows that this node is too slow, */
    UNREAD_AFTER_BYTES = 16384, /* which is checked after so much input. */
};

/* No round trip's stamp has this bit. */
#define PROBE_STAMP (UINT64_C(1) << 63)

/* ---- stalls ---- */

/* Returns the time that counts as stalled since the last look. */
static uint32_t stalled_lately_ms(const struct node *n)
{
    const struct peers *ps = n->peers;
    uint64_t due_ms = ps->probed_ms + PEERS_LOOK_MS;

    if (ps->probed_ms == 0 || n->now_ms <= due_ms) {
        return 0;
    }
    if (n->now_ms < due_ms + STALL_LATE_MS) {
        return (uint32_t)(n->now_ms - due_ms);
    }
    return (uint32_t)(n->now_ms - ps->probed_ms);
}

uint32_t probe_stalled_ms(const struct node *n, const struct peer *p)
{
    return p->probes.own.stalled_ms + stalled_lately_ms(n);
}

uint32_t probe_both_stalled_ms(const struct node *n, const struct peer *p)
{
    return probe_stalled_ms(n, p) + p->probes.peer_stalled_ms;
}

/* ---- probes ---- */

uint32_t probe_distance_ms(const struct node *n, const struct peer *p)
{
    const struct peers *ps = n->peers;
    uint32_t nearest_us = UINT32_MAX, nearest_ms = 0;

    for (const struct peer *o = ps->peers; o < ps->peers + ps->count; o++) {
        if (o != p && o->node != 0) {
            nearest_us = KV_MIN(nearest_us, ping_trip_us(o));
        }
    }
    if (nearest_us != UINT32_MAX) {
        nearest_ms = nearest_us / (uint32_t)US_PER_MS;
    }
    return link_distance_ms(ping_trip_ms(p), nearest_ms);
}

/* An unanswered probe keeps its stamp and its age, because a frame may be lost. */
static void probe_send(struct node *n, struct peer *p)
{
    struct peer_probes *b = &p->probes;
    size_t pad_bytes = 0;

    if (!b->is_out) {
        b->is_out = true;
        b->count++;
        b->sent_ms = n->now_ms;
        b->sent_stalled_ms = probe_both_stalled_ms(n, p);
        /* Where large packets are lost, the link can still carry small ones. */
        if (b->count % PROBE_PAD_EVERY == 0 && !impaired_path(p) &&
            link_history_is_clean(&b->history)) {
            pad_bytes = PROBE_PAD_BYTES;
        }
    }
    ping_append(n, p, &p->out.frames, PROBE_STAMP | b->count, pad_bytes);
}

static uint32_t probe_delay_ms(const struct node *n, const struct peer *p)
{
    const struct peer_probes *b = &p->probes;
    uint32_t stalled_ms = probe_both_stalled_ms(n, p) - b->sent_stalled_ms;
    uint64_t age_ms = n->now_ms - b->sent_ms;

    return age_ms > stalled_ms ? (uint32_t)(age_ms - stalled_ms) : 0;
}

/* A reply has just reported the peer's stalls, so only now is the delay known. */
void probe_replied(struct node *n, struct peer *p, uint64_t stamp)
{
    struct peer_probes *b = &p->probes;
    uint32_t delay_ms = probe_delay_ms(n, p);
    uint32_t distance_ms = probe_distance_ms(n, p);
    bool is_late = delay_ms > link_delay_ms_max(distance_ms);

    b->replied_ms = n->now_ms;
    if (!b->is_out) {
        return;
    }
    b->second.is_slow = b->second.is_slow || delay_ms > link_slow_ms(distance_ms);
    b->second.is_late = b->second.is_late || is_late;
    if (stamp != (PROBE_STAMP | b->count)) {
        b->delay_ms = KV_MAX(b->delay_ms, delay_ms);
        return;
    }
    b->delay_ms = delay_ms;
    b->is_out = false;
    if (is_late) {
        probe_send(n, p); /* A lasting delay then shows in every second. */
    }
}

/* ---- counters ---- */

/* Returns by how much a counter has grown, and updates *io_seen. A smaller value, as in
 * a report that was overtaken, changes nothing. */
static uint32_t counter_advance(uint32_t *io_seen, uint32_t value)
{
    uint32_t grown = value - *io_seen;

    if (grown > UINT32_MAX / 2) {
        return 0;
    }
    *io_seen = value;
    return grown;
}

void probe_reported(struct peer *p, const struct peer_ping_counters *c)
{
    struct peer_probes *b = &p->probes;

    if (!b->has_reported) {
        b->has_reported = true;
        b->reported = *c;
    }
    b->peer_stalled_ms += counter_advance(&b->reported.stalled_ms, c->stalled_ms);
    b->second.packets += counter_advance(&b->reported.packets, c->packets);
    b->second.retransmits += counter_advance(&b->reported.retransmits, c->retransmits);
}

bool probe_link_stats(const struct node *n, const struct link *l,
                      struct env_link_stats *out)
{
    const struct env_ops *ops = n->env->ops;

    return ops->link_stats != NULL && ops->link_stats(n->env, l->id, out);
}

static void packets_count(const struct node *n, struct peer_probes *b, struct link *l)
{
    struct env_link_stats s;
    uint32_t packets, retransmits;

    if (l == NULL || !probe_link_stats(n, l, &s)) {
        return;
    }
    packets = counter_advance(&l->packets, s.packets);
    retransmits = counter_advance(&l->retransmits, s.retransmits);
    b->second.packets += packets;
    b->second.retransmits += retransmits;
    b->own.packets += packets;
    b->own.retransmits += retransmits;
    b->packets_total += packets;
    b->retransmits_total += retransmits;
}

/* ---- time ---- */

/* Counts the bytes since the last look, and adapts the window to them. */
static void bytes_count(struct node *n, struct peer *p)
{
    struct peer_probes *b = &p->probes;
    uint64_t queued = n->env->ops->link_queued(n->env, p->link->id);
    uint64_t offered = b->queued_bytes + b->flushed_bytes;
    uint64_t sent = offered - KV_MIN(offered, queued);
    bool is_full = queued > 0 && b->queued_bytes > 0;

    p->window_bytes =
        link_window_next(p->window_bytes, PEERS_WINDOW_BYTES, sent, is_full);
    if (is_full && p->window_bytes < PEERS_WINDOW_BYTES) {
        b->narrow_until_ms = n->now_ms + NARROW_MS;
    }
    p->sent_bytes = sent;
    b->had_room = b->had_room || queued < FULL_BYTES;
    b->second_peak_bytes =
        KV_MAX(b->second_peak_bytes, KV_MAX(sent, p->link->received_bytes));
    b->second_out_bytes += sent;
    b->second_in_bytes += p->link->received_bytes;
    b->queued_bytes = queued;
    b->flushed_bytes = 0;
    p->link->received_bytes = 0;
}

bool probe_is_narrow(const struct node *n, const struct peer *p)
{
    return n->now_ms < p->probes.narrow_until_ms;
}

static bool has_unread_input(const struct node *n, const struct peer *p)
{
    struct env_link_stats s;

    return p->link->received_bytes >= UNREAD_AFTER_BYTES &&
           probe_link_stats(n, p->link, &s) && s.unread_bytes >= UNREAD_BYTES;
}

static void second_end(struct node *n, struct peer *p)
{
    struct peer_probes *b = &p->probes;
    uint64_t bytes = KV_MAX(b->second_in_bytes, b->second_out_bytes);
    uint64_t mean = bytes * MS_PER_S / (n->now_ms - b->second_ms);
    uint32_t rate = link_rate_of(mean, b->second_peak_bytes * MS_PER_S / PEERS_LOOK_MS);
    uint32_t stalled_ms = probe_both_stalled_ms(n, p);
    /* On a wide link, even the whole window delays a probe too little. */
    bool was_full = !b->had_room && stalled_ms - b->second_stalled_ms < FULL_STALLED_MS;
    bool is_overdue;

    /* A snapshot fills any link, so only a late probe counts beside it. */
    if (b->had_snapshot) {
        was_full = b->second.is_slow = false;
    }
    b->load_bytes_per_s =
        (uint32_t)KV_MIN((b->load_bytes_per_s + mean) / 2, (uint64_t)UINT32_MAX);
    b->had_room = b->had_snapshot = false;
    b->second_stalled_ms = stalled_ms;
    packets_count(n, b, p->link);
    packets_count(n, b, p->control);
    b->second_ms = n->now_ms;
    b->second_in_bytes = b->second_out_bytes = b->second_peak_bytes = 0;
    /* Silence is a cut or a dead peer, which peers_path.c and Raft handle. */
    if (path_silent_ms(n, p) >= MS_PER_S) {
        return;
    }
    /* The peer runs, but its replies may be held up on the control link too. */
    is_overdue =
        b->is_out &&
        probe_delay_ms(n, p) > OVERDUE_MS + link_delay_ms_max(probe_distance_ms(n, p));
    b->second.is_late = b->second.is_late || was_full || is_overdue;
    b->second.bytes = rate;
    if (!p->link->is_indirect) {
        link_history_add(&b->history, b->second);
    }
    b->second = (struct link_second){0};
}

void probes_look(struct node *n)
{
    struct peers *ps = n->peers;
    uint32_t stalled_ms = stalled_lately_ms(n);

    ps->probed_ms = n->now_ms;
    ps->was_stalled = stalled_ms >= PEERS_LOOK_MS;
    for (struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        struct peer_probes *b = &p->probes;

        b->own.stalled_ms += stalled_ms;
        if (p->up_since_ms == 0) {
            continue;
        }
        if (stalled_ms < PEERS_LOOK_MS && has_unread_input(n, p)) {
            b->own.stalled_ms += PEERS_LOOK_MS;
        }
        bytes_count(n, p);
        if (n->now_ms >= b->second_ms + MS_PER_S) {
            second_end(n, p);
            probe_send(n, p);
        } else if (!b->is_out && n->now_ms >= b->sent_ms + WARY_MS &&
                   !link_history_is_spotless(&b->history) && !p->link->is_indirect) {
            probe_send(n, p); /* A backlog may come and go within a second. */
        }
    }
}

void probe_link_up(struct node *n, struct peer *p, bool has_restarted)
{
    struct peer_probes *b = &p->probes;

    b->is_out = false;
    b->queued_bytes = b->flushed_bytes = 0;
    p->window_bytes = LINK_WINDOW_BYTES_FIRST;
    if (has_restarted || b->second_ms == 0) {
        b->has_reported = false;
        b->second = (struct link_second){0};
        b->second_ms = n->now_ms;
    }
}
