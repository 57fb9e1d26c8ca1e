/* tests/sim/tcp.c - packets, retransmissions and backlogs behind a bottleneck. */
#include "tests/sim/tcp.h"

#include "common/base/arena.h"

enum {
    RTO_US = 200000,        /* Linux's least retransmission timeout, */
    SYN_RTO_US = 1000000,   /* and that of a SYN. Both double, */
    DOUBLINGS_MAX = 9,      /* at most this often. */
    AHEAD_PACKETS_MAX = 10, /* Are sent after a lost packet, before the sender waits. */
};

struct tcp_sender {
    uint8_t *bytes;
    size_t head, end, cap; /* [head, end) has not been delivered. */
    uint64_t due_us;       /* Of the EV_LINK_SEND that counts; 0: none. */
    uint64_t busy_us;      /* When its latest packet leaves the bottleneck. */
    size_t lost_bytes;     /* Of the packet at `head`, while it is missing. */
    size_t ahead_bytes;    /* Have arrived after that packet, */
    uint32_t ahead_packets;
    uint32_t doublings;
    uint64_t retransmit_us;
    bool is_fast; /* A later packet has revealed the loss before the timeout. */
};

static bool is_active(const struct sim_bottleneck *b)
{
    return b->bytes_per_s != 0 || b->loss_ppm != 0 || b->packet_bytes_max != 0 ||
           b->delay_us != 0;
}

bool tcp_is_degraded(const struct sim *s, uint32_t from, uint32_t to)
{
    return is_active(&s->bottlenecks[from][to]) ||
           is_active(&s->bottlenecks[from][0]) || is_active(&s->bottlenecks[0][to]);
}

/* Returns that of the pair, of the sender or of the receiver; or an inactive one. */
static struct sim_bottleneck *bottleneck_of(struct sim *s, uint32_t from, uint32_t to)
{
    if (is_active(&s->bottlenecks[from][to])) {
        return &s->bottlenecks[from][to];
    }
    return is_active(&s->bottlenecks[from][0]) ? &s->bottlenecks[from][0]
                                               : &s->bottlenecks[0][to];
}

static bool loses(struct sim *s, const struct sim_bottleneck *b)
{
    return b->loss_ppm != 0 &&
           prng_below(&s->chances[CHANCE_LOSS], 1000000) < b->loss_ppm;
}

static uint64_t delay_us(struct sim *s, uint32_t from, uint32_t to)
{
    return net_delay_us(s) + s->paths[from][to].delay_us +
           bottleneck_of(s, from, to)->delay_us;
}

uint64_t tcp_signal_us(struct sim *s, uint32_t from, uint32_t to)
{
    const struct sim_bottleneck *b = bottleneck_of(s, from, to);
    uint64_t us = b->delay_us + KV_MAX(b->free_us, s->now_us) - s->now_us;

    for (uint32_t i = 0; i < DOUBLINGS_MAX && loses(s, b); i++) {
        us += (uint64_t)SYN_RTO_US << i;
    }
    return us;
}

/* ---- sending ---- */

static size_t unsent_bytes(const struct tcp_sender *t)
{
    return t->end - t->head - t->lost_bytes - t->ahead_bytes;
}

uint64_t tcp_queued(const struct sim_link *l)
{
    return l->sender == NULL ? 0 : unsent_bytes(l->sender);
}

static void schedule(struct sim *s, uint64_t link)
{
    const struct sim_link *l = &s->links[link - 1];
    struct tcp_sender *t = l->sender;
    uint32_t queue_us = bottleneck_of(s, l->owner, l->peer_node)->queue_us;
    bool may_send = unsent_bytes(t) > 0 && t->ahead_packets < AHEAD_PACKETS_MAX;
    uint64_t at_us = KV_MAX(t->busy_us, s->now_us + queue_us) - queue_us;

    if (!may_send && t->lost_bytes == 0) {
        return;
    }
    if (!may_send) {
        at_us = KV_MAX(at_us, t->retransmit_us);
    }
    if (t->due_us == 0 || at_us < t->due_us) {
        t->due_us = at_us;
        heap_push(s,
                  (struct sim_event){.at_us = at_us, .kind = EV_LINK_SEND, .id = link});
    }
}

static void append(struct tcp_sender *t, struct kv_bytes bytes)
{
    if (t->end + bytes.len > t->cap) {
        size_t held = t->end - t->head;
        uint8_t *larger;

        t->cap = 2 * (held + bytes.len);
        larger = kv_mem_zalloc(t->cap);
        KV_ASSERT(larger != NULL);
        if (held > 0) {
            memcpy(larger, t->bytes + t->head, held);
        }
        kv_mem_free(t->bytes);
        t->bytes = larger;
        t->head = 0;
        t->end = held;
    }
    memcpy(t->bytes + t->end, bytes.data, bytes.len);
    t->end += bytes.len;
}

/* The first packet leaves in a later event, so the sends of one instant share packets,
 * as they share a write in kvd. */
bool tcp_send(struct sim *s, uint64_t link, struct kv_bytes bytes)
{
    struct sim_link *l = &s->links[link - 1];
    bool has_backlog = l->sender != NULL && l->sender->head < l->sender->end;

    if (!has_backlog && !is_active(bottleneck_of(s, l->owner, l->peer_node))) {
        l->packets += (bytes.len + TCP_PACKET_BYTES - 1) / TCP_PACKET_BYTES;
        return false;
    }
    if (l->sender == NULL) {
        l->sender = kv_mem_zalloc(sizeof *l->sender);
        KV_ASSERT(l->sender != NULL);
    }
    append(l->sender, bytes);
    schedule(s, link);
    return true;
}

/* Returns true if the packet arrives. Once the bottleneck's queue is full, a connection
 * adds one packet at a time, so the connections take turns. */
static bool transmit(struct sim *s, struct sim_link *l, size_t bytes)
{
    struct sim_bottleneck *b = bottleneck_of(s, l->owner, l->peer_node);

    l->packets++;
    s->counts.tcp_bytes += bytes;
    s->counts.tcp_test_bytes += l->is_test ? bytes : 0;
    l->sender->busy_us = s->now_us;
    if (b->bytes_per_s != 0) {
        b->free_us = KV_MAX(b->free_us, s->now_us) + bytes * 1000000 / b->bytes_per_s;
        l->sender->busy_us = b->free_us;
    }
    if (b->packet_bytes_max != 0 && bytes > b->packet_bytes_max) {
        s->counts.tcp_too_large++;
        return false;
    }
    return !loses(s, b);
}

static void deliver(struct sim *s, struct sim_link *l, size_t bytes)
{
    struct tcp_sender *t = l->sender;
    uint64_t at_us = t->busy_us + delay_us(s, l->owner, l->peer_node);

    l->last_at_us = KV_MAX(at_us, l->last_at_us + 1);
    net_deliver(s, l->other, kv_bytes(t->bytes + t->head, bytes), l->last_at_us);
    t->head += bytes;
}

static uint64_t trip_us(struct sim *s, const struct sim_link *l)
{
    uint64_t there_us = delay_us(s, l->owner, l->peer_node);

    return there_us + delay_us(s, l->peer_node, l->owner);
}

static void timeout_start(struct sim *s, struct sim_link *l)
{
    struct tcp_sender *t = l->sender;

    t->retransmit_us = t->busy_us + ((RTO_US + trip_us(s, l)) << t->doublings);
    t->is_fast = false;
}

static void packet_send(struct sim *s, struct sim_link *l)
{
    struct tcp_sender *t = l->sender;
    size_t bytes = KV_MIN(unsent_bytes(t), (size_t)TCP_PACKET_BYTES);

    if (transmit(s, l, bytes)) {
        deliver(s, l, bytes);
        return;
    }
    t->lost_bytes = bytes;
    timeout_start(s, l);
}

/* Sends a packet while an earlier one is missing. */
static void ahead_send(struct sim *s, struct sim_link *l)
{
    struct tcp_sender *t = l->sender;
    size_t bytes = KV_MIN(unsent_bytes(t), (size_t)TCP_PACKET_BYTES);
    uint64_t acked_us;

    t->ahead_packets++;
    if (!transmit(s, l, bytes)) {
        l->retransmits++; /* These bytes stay queued, and are sent again. */
        return;
    }
    t->ahead_bytes += bytes;
    s->links[l->other - 1].out_of_order++;
    acked_us = t->busy_us + trip_us(s, l);
    if (acked_us < t->retransmit_us) {
        t->retransmit_us = acked_us;
        t->is_fast = true;
    }
}

static void retransmit(struct sim *s, struct sim_link *l)
{
    struct tcp_sender *t = l->sender;

    l->retransmits++;
    s->counts.tcp_retransmits++;
    if (transmit(s, l, t->lost_bytes)) {
        deliver(s, l, t->lost_bytes + t->ahead_bytes);
        t->lost_bytes = t->ahead_bytes = 0;
        t->ahead_packets = t->doublings = 0;
        return;
    }
    t->ahead_packets = AHEAD_PACKETS_MAX; /* The congestion window closes. */
    t->doublings += !t->is_fast && t->doublings < DOUBLINGS_MAX;
    timeout_start(s, l);
}

void tcp_event(struct sim *s, const struct sim_event *ev)
{
    struct sim_link *l = &s->links[ev->id - 1];
    struct tcp_sender *t = l->sender;

    if (ev->at_us != t->due_us || !s->links[l->other - 1].open) {
        return;
    }
    t->due_us = 0;
    if (t->lost_bytes == 0) {
        packet_send(s, l);
    } else if (s->now_us < t->retransmit_us) {
        ahead_send(s, l);
    } else {
        retransmit(s, l);
    }
    schedule(s, ev->id);
}

/* ---- receiving ---- */

/* The events that are due form a subtree at the root of the heap. */
static uint64_t due_bytes(const struct sim *s, size_t at, uint64_t link)
{
    const struct sim_event *ev;

    if (at >= s->heap_count || s->heap[at].at_us > s->now_us) {
        return 0;
    }
    ev = &s->heap[at];
    return (ev->kind == EV_LINK_DATA && ev->id == link ? ev->len : 0) +
           due_bytes(s, 2 * at + 1, link) + due_bytes(s, 2 * at + 2, link);
}

bool tcp_stats(const struct sim *s, uint64_t link, struct env_link_stats *out)
{
    const struct sim_link *l = &s->links[link - 1];

    if (!l->open) {
        return false;
    }
    *out = (struct env_link_stats){.packets = (uint32_t)l->packets,
                                   .retransmits = (uint32_t)l->retransmits,
                                   .out_of_order = (uint32_t)l->out_of_order,
                                   .unread_bytes = (uint32_t)due_bytes(s, 0, link)};
    return true;
}

void tcp_free_all(struct sim *s)
{
    for (size_t i = 0; i < s->links_cap; i++) {
        if (s->links[i].sender != NULL) {
            kv_mem_free(s->links[i].sender->bytes);
            kv_mem_free(s->links[i].sender);
        }
    }
}
