/* server/peer/peers_test.c - tests the direct path to a peer on a new connection.
 *
 * The node sends padded PINGs, which the peer returns, and then a HELLO to node 0.
 * The peer answers that HELLO without replacing its link, so the answer shows that all
 * bytes have crossed. */
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"

enum {
    TEST_PAD_BYTES = 1900, /* The frames of a stranger are limited. */
    QUIET_MS = 300,        /* Beside the round trip; a peer that runs sends PINGs. */
    SILENT_MS = 1000,
};

_Static_assert(TEST_PAD_BYTES + 2 * PEER_HEAD_BYTES <= PEERS_HELLO_BYTES_MAX,
               "see TEST_PAD_BYTES");

void test_begin(struct node *n, struct peer *p, struct peer_test *t,
                struct link_demand demand)
{
    KV_ASSERT(t->link == NULL);
    *t = (struct peer_test){.result = PEER_TEST_FAILED,
                            .forbids_loss = demand.forbids_loss};
    /* The reference link has proved the rate. Over a distance, less must do. */
    (void)link_burst_of(demand, probe_distance_ms(n, p), &t->burst);
    t->failure_ms = t->burst.limit_ms;
    t->stalled_ms = probe_both_stalled_ms(n, p);
    t->link = link_connect(n, p, node_address_dial(n, p->node, p->path.turn), false);
    if (t->link != NULL) {
        t->link->is_test = true;
        t->link->test = t;
    }
}

/* Sends at least `bytes` in PINGs with so much padding each. */
static bool pings_send(struct node *n, const struct link *l, size_t bytes,
                       size_t pad_bytes)
{
    struct buf b;
    bool is_sent;

    buf_init(&b, (size_t)2 * LINK_TEST_BYTES_MAX);
    while (b.len < bytes && b.error == 0) {
        ping_pad(n, l->peer, &b, pad_bytes);
    }
    is_sent = b.error == 0 && n->env->ops->link_send(n->env, l->id, buf_bytes(&b)) == 0;
    if (is_sent) {
        n->peers->stats.bytes_out += b.len;
    }
    buf_close(&b);
    return is_sent;
}

/* After a failure to send, the test ends by its timeout. */
void test_send(struct node *n, struct link *l)
{
    size_t bytes = LINK_TEST_BYTES_MIN;

    if (l->test != NULL) {
        bytes = l->test->burst.bytes;
        l->test->stalled_ms = probe_both_stalled_ms(n, l->peer);
        /* The first echo measures the distance, even on a narrow link. */
        if (!pings_send(n, l, 1, 1)) {
            return;
        }
    }
    if (pings_send(n, l, bytes, TEST_PAD_BYTES)) {
        hello_send(n, l, 0, PEERS_FLAG_ASK);
    }
}

/* A packet that is lost on the way back makes the next one arrive out of order. */
static bool has_lost_packets(const struct node *n, const struct link *l)
{
    uint32_t bytes = l->test != NULL ? l->test->burst.bytes : LINK_TEST_BYTES_MIN;
    struct env_link_stats s;

    return probe_link_stats(n, l, &s) &&
           link_burst_is_lossy(bytes, s.retransmits + s.out_of_order);
}

/* Returns the result if the answer arrived now. Data also moves while a process is
 * stalled, so a stall never turns a late answer into a pass. */
static enum peer_test_result result_now(const struct node *n, const struct link *l)
{
    const struct peer_test *t = l->test;
    uint64_t due_ms = l->begin_ms + t->burst.limit_ms;
    uint32_t stalled_ms = probe_both_stalled_ms(n, l->peer) - t->stalled_ms;

    if (n->now_ms > l->begin_ms + t->failure_ms + stalled_ms ||
        (t->forbids_loss && has_lost_packets(n, l))) {
        return PEER_TEST_FAILED;
    }
    return n->now_ms <= due_ms ? PEER_TEST_PASSED : PEER_TEST_UNCLEAR;
}

/* The limit of a large burst allows for several round trips, which must not hide that a
 * single one is too long. False: the test has failed, and the link is gone. */
static bool first_echo_check(struct node *n, struct link *l)
{
    struct peer_test *t = l->test;
    uint32_t stalled_ms = probe_both_stalled_ms(n, l->peer) - t->stalled_ms;
    uint32_t limit_ms = link_delay_ms_max(probe_distance_ms(n, l->peer));

    if (!t->has_echo && n->now_ms > l->begin_ms + limit_ms + stalled_ms) {
        t->result = PEER_TEST_FAILED;
        link_drop(n, l);
        return false;
    }
    t->has_echo = true;
    return true;
}

bool test_take(struct node *n, struct link *l, const struct peer_frame *f)
{
    bool is_from_peer = hello_matches(n, l, &f->head);
    bool is_answer =
        is_from_peer && (f->head.kind == PEER_MAP || f->head.kind == PEER_GENERATION);
    struct peer_ping echo;

    if (f->head.kind == PEER_PING) {
        if (is_from_peer && peer_ping_decode(&n->peers->decoder, f->body, &echo) == 0 &&
            echo.is_extended) {
            probe_reported(l->peer, &echo.counters);
        }
        return l->test == NULL || first_echo_check(n, l);
    }
    if (is_answer && l->test != NULL) {
        l->test->result = result_now(n, l);
    } else if (is_answer) {
        path_test_passed(l->peer, has_lost_packets(n, l));
    }
    link_drop(n, l);
    return false;
}

/* Returns the result if the connection ended now, as after a timeout of its dial. A
 * stalled peer may cause that, but no retransmissions. */
static enum peer_test_result result_unanswered(const struct node *n,
                                               const struct link *l)
{
    const struct peer *p = l->peer;
    uint32_t stalled_ms = probe_both_stalled_ms(n, p) - l->test->stalled_ms;
    uint64_t trip_ms = ping_trip_ms(p);
    bool may_be_stalled =
        stalled_ms >= QUIET_MS || path_silent_ms(n, p) >= QUIET_MS + trip_ms;

    return may_be_stalled && !l->test->forbids_loss ? PEER_TEST_UNCLEAR
                                                    : PEER_TEST_FAILED;
}

void test_look(struct node *n, struct peer_test *t)
{
    struct link *l = t->link;

    if (l == NULL) {
        return;
    }
    /* Only a reply that comes after the limit has reported the peer's stalls. */
    if (l->state == LINK_HELLO &&
        l->peer->probes.replied_ms > l->begin_ms + t->failure_ms) {
        t->result = result_now(n, l);
        link_drop(n, l);
        return;
    }
    t->result = result_unanswered(n, l);
    if (path_silent_ms(n, l->peer) >= SILENT_MS) {
        link_drop(n, l);
    }
}
