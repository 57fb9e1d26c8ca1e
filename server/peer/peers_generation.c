/* server/peer/peers_generation.c - compares generations before a link comes up.
 *
 * If either node is held or has left the generation of the bootstrap, the first HELLO
 * is not judged until both have seen the other's report:
 *
 *   HELLO ──►
 *                 ◄── GENERATION, with PEERS_FLAG_ASK
 *   GENERATION ──►
 *   HELLO ──►     only if generation_may_link()
 *
 * A blank node sends no report. It is judged by the map alone, and its own map is
 * ignored until its link is up. */
#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/cluster/bootstrap.h"
#include "server/recovery/generation.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"

static void report_send(struct node *n, const struct link *l, uint32_t to,
                        uint16_t flags)
{
    struct peer_head head = peers_head(n, to, PEER_GENERATION);
    struct buf b;
    size_t mark;

    head.flags = flags;
    buf_init(&b, PEERS_MAP_BYTES_MAX);
    mark = peer_frame_begin(&b, &head);
    generation_encode(n, to, &b);
    (void)link_frame_send(n, l, &b, mark);
}

/* Leaves the other node time to read what was sent. */
static void link_refuse(struct node *n, struct link *l)
{
    if (l->state != LINK_UP) {
        l->state = LINK_REFUSED;
        l->begin_ms = n->now_ms;
    }
}

static void blank_report_take(struct node *n, const struct peer_head *h)
{
    struct generation_report *report = kv_mem_zalloc(sizeof *report);

    if (report != NULL) {
        report->node = h->from;
        report->incarnation = h->incarnation;
        report->state = GENERATION_BLANK;
        (void)generation_take(n, report, false);
    }
}

bool report_defers_hello(struct node *n, struct link *l, const struct peer_head *h,
                         const struct peer_hello *hello)
{
    bool is_blank = (h->flags & PEERS_FLAG_FORMED) == 0;

    if (l->is_compared ||
        (!generation_is_in_use(n) && (h->flags & PEERS_FLAG_GENERATION) == 0)) {
        return false;
    }
    l->awaits_report = true;
    if (n->identity.cluster == 0 ||
        (!is_blank && (l->state == LINK_UP || h->cluster != n->identity.cluster))) {
        return false;
    }
    if (!is_blank) {
        report_send(n, l, h->from, PEERS_FLAG_ASK);
        return true;
    }
    /* A blank node that the map does not admit gets the usual refusal and advice. */
    if (generation_is_held(n) &&
        bootstrap_met(n, h->from, h->incarnation) != BOOTSTRAP_KNOWN) {
        blank_report_take(n, h);
        return false;
    }
    if (generation_is_held(n)) {
        if (hello->level_max >= n->map.level) {
            blank_report_take(n, h);
        }
        link_refuse(n, l);
        return true;
    }
    report_send(n, l, h->from, 0); /* It stores the generation before it is admitted. */
    return false;
}

bool report_distrusts(const struct node *n, const struct link *l)
{
    return generation_is_held(n) ||
           (generation_is_in_use(n) && n->identity.cluster != 0 && !l->is_compared &&
            l->state != LINK_UP);
}

bool report_take(struct node *n, struct link *l, const struct peer_frame *f)
{
    struct generation_report *report = kv_mem_zalloc(sizeof *report);
    bool is_asked = (f->head.flags & PEERS_FLAG_ASK) != 0, are_running;
    struct peer *p = peers_find(n->peers, f->head.from);
    int rc = KV_ENOMEM;

    if (report != NULL) {
        rc = peer_generation_decode(&n->peers->decoder, f->body, report);
    }
    if (rc == 0 &&
        (report->node != f->head.from || report->incarnation != f->head.incarnation ||
         report->node == n->config.id || f->head.to != n->config.id ||
         (n->identity.cluster != 0 && f->head.cluster != n->identity.cluster))) {
        rc = KV_EPROTO;
    }
    if (rc != 0) {
        kv_mem_free(report);
        link_broken(n, l, rc, "invalid report of a generation");
        return false;
    }
    l->reporter = f->head.from;
    if (is_asked) {
        report_send(n, l, f->head.from, 0);
    }
    are_running = !generation_is_held(n) && report->state == GENERATION_RUNNING;
    l->is_compared = generation_take(n, report, l->dialed);
    /* The decision that the report has caused may have halted the node, or cut all of
     * its links. */
    if (n->phase == NODE_HALTED || l->is_cut) {
        return n->phase != NODE_HALTED;
    }
    if (l->is_compared && is_asked) {
        hello_send(n, l, l->peer != NULL ? l->peer->node : 0, PEERS_FLAG_ASK);
    } else if (!l->is_compared) {
        if (are_running) {
            hello_refusal_log(n, l, p, f->head.from, REFUSAL_GENERATION);
        }
        link_refuse(n, l);
    }
    return true;
}

void peers_report_changed(struct node *n)
{
    uint32_t cursor = 0;
    struct link *l;

    while ((l = idmap_next(&n->peers->links, &cursor)) != NULL) {
        if (l->is_compared && !l->is_cut && l->state != LINK_REFUSED) {
            report_send(n, l, l->reporter, 0);
        }
    }
}

/* A link's frames may be on the stack, so links_look() closes it. */
void peers_cut_all(struct node *n)
{
    uint32_t cursor = 0;
    struct link *l;

    while ((l = idmap_next(&n->peers->links, &cursor)) != NULL) {
        l->is_cut = true;
    }
    n->peers->look_ms = n->now_ms;
}
