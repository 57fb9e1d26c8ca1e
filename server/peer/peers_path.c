/* server/peer/peers_path.c - chooses between the direct path to a peer and a tunnel.
 *
 * A node that hears nothing from a peer asks its other peers for a tunnel, and takes
 * the nearest offer. Direct dials continue meanwhile. While a link is indirect, both
 * ends test the direct path, and return to it when it is stable.
 *
 * A new path is tried in `p->path.attempt`, beside the current link, and replaces that
 * link only through HELLO. Two attempts that cross close each other, so the node with
 * the lower id waits longer. README.md gives the reasons for the rules. */
#include "rpc/feature_level.h"
#include "server/cluster/cluster_map.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"

enum {
    GAP_MS = 750,     /* Three PINGs are missing: no tunnel to this peer is offered. */
    SILENT_MS = 1250, /* The path has failed; a dead peer has a gap everywhere. */
    STEADY_MS = 1500, /* Longer than a direct dial needs after a peer has returned. */
    YIELD_MS = 1000,  /* The lower id waits so long for the other's tunnel. */
    SETUP_TRIPS = 8,  /* Round trips of a tunnel's connections and handshakes. */
    ASK_MS = 200,     /* Between two requests for offers, */
    ASK_PEER_MS = 10, /* plus this for each node, which bounds their rate. */
    RETRY_MS_MAX = 2000,
    REFUSED_MS = 3000,     /* Longer than the interval between direct dials. */
    NEARER_US = 10000,     /* Offers within one such step are equally near. */
    TEST_MS = 1000,        /* Between two tests of the direct path. */
    TESTS_MIN = 4,         /* Consecutive successes after which the path is stable. */
    RETURN_MS_MIN = 60000, /* Between two returns to the direct path. */
    RETURN_MS_MAX = 480000,
    SETTLE_MS_MIN = 5000, /* From the end of a silence until the peer gets leaders. */
    SETTLE_MS_MAX = 80000,
    NEEDED_MS = 3000,
    BRIEF_MS = 8000, /* A link that is replaced sooner was brief. */
    BRIEF_LINKS_MAX = 3,
    BURST_MS = 250, /* Links that come up within this time count as one. */
};

bool paths_are_enabled(const struct node *n)
{
    return !n->config.disable_indirect_links && n->env->ops->link_join != NULL &&
           n->phase == NODE_RUNNING && !serving_forbids(n, SERVING_RAFT) &&
           cluster_map_epoch(n) != 0;
}

bool path_is_direct(const struct peer *p)
{
    return p != NULL && p->up_since_ms != 0 && !p->link->is_indirect &&
           !p->link->is_cut;
}

/* ---- silence ---- */

static uint64_t trip_ms(const struct node *n, const struct peer *p)
{
    return KV_MAX(n->timing.trip_ms, ping_trip_ms(p));
}

uint64_t path_silent_ms(const struct node *n, const struct peer *p)
{
    bool has_control = p->control != NULL && p->control->state == LINK_CONTROL;
    uint64_t heard_ms = has_control ? p->control->heard_ms : p->path.heard_ms;

    return KV_MIN(peers_silent_ms(n, p->node), n->now_ms - heard_ms);
}

/* A path that drops only large packets lets each new link come up, and then stall. */
static bool is_unstable(const struct node *n, const struct peer *p)
{
    return p->path.brief_links >= BRIEF_LINKS_MAX &&
           n->now_ms < p->path.link_ms + BRIEF_MS;
}

static bool is_silent(const struct node *n, const struct peer *p)
{
    return path_silent_ms(n, p) >= SILENT_MS + 4 * trip_ms(n, p);
}

bool path_has_failed(const struct node *n, const struct peer *p)
{
    return is_silent(n, p) || is_unstable(n, p) || impaired_needs_tunnel(n, p);
}

static bool is_heard(const struct node *n, const struct peer *p)
{
    return p->up_since_ms != 0 && path_silent_ms(n, p) < GAP_MS + 2 * trip_ms(n, p);
}

/* A restart is no failure of the path, so only a gap of the same process counts. After
 * its own stall, this node has yet to read what the peer has sent. */
static void silence_look(struct node *n, struct peer *p)
{
    struct peer_path *path = &p->path;
    bool has_failed;

    if (!is_heard(n, p)) {
        if (!n->peers->was_stalled) {
            path->silent_nonce = p->nonce;
        }
        return;
    }
    has_failed = path->silent_nonce != 0 && path->silent_nonce == p->nonce;
    path->silent_nonce = 0;
    if (has_failed && n->now_ms < path->silence.until_ms) {
        holddown_extend(&path->silence, n->now_ms);
    } else if (has_failed) {
        holddown_begin(&path->silence, n->now_ms, SETTLE_MS_MIN, SETTLE_MS_MAX);
    }
}

bool peers_is_settled(const struct node *n, uint32_t node)
{
    const struct peer *p = peers_find(n->peers, node);

    return p != NULL && p->up_since_ms != 0 && p->path.silent_nonce == 0 &&
           n->now_ms >= p->path.silence.until_ms;
}

/* Input counts from when it is read. After a long stall of this node, a peer that has
 * been silent toward the others for SILENT_MS can therefore seem to have no gap. */
static bool may_hide_gaps(const struct node *n)
{
    return n->now_ms >= n->peers->paths_looked_ms + SILENT_MS - GAP_MS;
}

static bool is_steady(const struct node *n, const struct peer *p)
{
    return path_is_direct(p) && is_heard(n, p) && !may_hide_gaps(n) &&
           !is_unstable(n, p) &&
           n->now_ms >= p->path.gap_ms + STEADY_MS + SETUP_TRIPS * trip_ms(n, p);
}

/* ---- offers ---- */

static void op_queue(struct node *n, struct peer *to, enum peer_tunnel_op op,
                     uint32_t node)
{
    bool has_control = to->control != NULL && to->control->state == LINK_CONTROL;
    struct buf *b = has_control ? &to->control_out.frames : &to->out.frames;
    struct peer_head head = peers_head(n, to->node, PEER_TUNNEL);
    size_t mark = peer_frame_begin(b, &head);

    peer_tunnel_encode(b, &(struct peer_tunnel){.op = op, .node = node});
    if (peer_frame_end(b, mark) == 0) {
        n->peers->stats.frames_out++;
    }
}

static void offers_ask(struct node *n, const struct peer *far)
{
    struct peers *ps = n->peers;
    bool is_urgent = path_silent_ms(n, far) >=
                     SILENT_MS + YIELD_MS + 2 * trip_ms(n, far) * SETUP_TRIPS;

    for (struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        if (p->allows_tunnels && is_heard(n, p)) {
            op_queue(n, p, is_urgent ? PEER_TUNNEL_ASK_URGENT : PEER_TUNNEL_ASK,
                     far->node);
        }
    }
}

void path_asked(struct node *n, struct peer *from, struct peer *far, bool is_urgent)
{
    if (!tunnel_may_carry(n, from, far) || !is_heard(n, far)) {
        return;
    }
    /* A poor tunnel is better than silence, but not better than a poor link. */
    if (!is_urgent && !(impaired_allows_leg(n, from) && impaired_allows_leg(n, far))) {
        return;
    }
    if (is_steady(n, from) && is_steady(n, far)) {
        op_queue(n, from, PEER_TUNNEL_OFFER, far->node);
    } else if (is_urgent) {
        from->path.needed_until_ms = far->path.needed_until_ms = n->now_ms + NEEDED_MS;
    }
}

uint64_t path_cost(struct node *n, const struct peer *p)
{
    uint64_t steps = ping_trip_us(p) / NEARER_US;

    return steps << 32 | (uint32_t)n->env->ops->random(n->env);
}

/* The random part spreads tunnels over equally near nodes. After a failure it alone
 * decides, because the nearest node may be unable to dial the far end. */
void path_offered(struct node *n, const struct peer *via, struct peer *far)
{
    struct peer_path *path = &far->path;
    uint64_t cost = path_cost(n, via);

    if (path->failures > 0) {
        cost &= UINT32_MAX;
    }
    if (path->offer == 0 || cost < path->offer_cost) {
        path->offer = via->node;
        path->offer_cost = cost;
    }
    if (path->offered_ms == 0) {
        path->offered_ms = n->now_ms;
    }
}

/* ---- changing to a tunnel ---- */

static void tunnel_seek(struct node *n, struct peer *p)
{
    struct peer_path *path = &p->path;
    const struct peer *via = peers_find(n->peers, path->offer);
    uint64_t yield_ms = p->dials ? 0 : YIELD_MS + 2 * trip_ms(n, p) * SETUP_TRIPS;

    if (n->now_ms < path->ask_ms || n->now_ms < path->refused_until_ms ||
        (path->attempt != NULL && !path->attempt->is_test)) {
        return;
    }
    path->ask_ms =
        n->now_ms + ASK_MS + (uint64_t)ASK_PEER_MS * n->peers->count + trip_ms(n, p);
    path->offer = 0;
    if (!path_is_direct(via) || !via->allows_tunnels ||
        n->now_ms < path->offered_ms + yield_ms) {
        offers_ask(n, p);
        return;
    }
    if (path->attempt != NULL) {
        link_drop(n, path->attempt);
    }
    path->offered_ms = 0;
    path->attempt = tunnel_dial(n, p, via->node, path->failures);
}

/* ---- returning to the direct path ---- */

static bool may_return(const struct node *n, const struct peer *p)
{
    const struct peer_path *path = &p->path;
    uint32_t yield = p->dials ? 0 : TESTS_MIN;

    if (is_silent(n, p)) {
        return path->tests > 0;
    }
    if (impaired_path(p)) {
        return false;
    }
    if (path_has_failed(n, p) || n->now_ms < path->needed_until_ms) {
        return path->tests > 0;
    }
    return path->tests >= TESTS_MIN + yield &&
           n->now_ms >= path->back.until_ms + (uint64_t)yield * TEST_MS;
}

static void direct_seek(struct node *n, struct peer *p)
{
    struct peer_path *path = &p->path;
    bool is_test = !may_return(n, p);

    if (path->attempt != NULL || (is_test && n->now_ms < path->test_ms)) {
        return;
    }
    path->test_ms = n->now_ms + TEST_MS;
    path->attempt =
        link_connect(n, p, node_address_dial(n, p->node, path->turn), false);
    if (path->attempt != NULL) {
        path->attempt->is_test = is_test;
    }
}

void path_test_passed(struct peer *p, bool has_lost_packets)
{
    /* A lossy path is not stable, but it is better than a silent tunnel. */
    if (has_lost_packets) {
        p->path.tests = 0;
    }
    p->path.tests++;
    p->path.attempt = NULL;
}

/* ---- events ---- */

void path_link_up(struct node *n, struct peer *p, bool has_restarted)
{
    struct peer_path *path = &p->path;
    bool has_returned = path->was_indirect && !p->link->is_indirect;
    bool was_brief = !path->was_indirect && !p->link->is_indirect && !has_restarted &&
                     path->link_ms != 0 && n->now_ms < path->link_ms + BRIEF_MS &&
                     n->now_ms < path->heard_ms + SILENT_MS + GAP_MS;
    bool is_burst = was_brief && n->now_ms < path->link_ms + BURST_MS;
    uint32_t brief_links = 0;

    if (was_brief) {
        brief_links = is_burst ? path->brief_links : path->brief_links + 1;
    }
    if (path->attempt != NULL && path->attempt != p->link) {
        link_drop(n, path->attempt);
    }
    *path = (struct peer_path){
        .was_indirect = p->link->is_indirect,
        .link_ms = is_burst ? path->link_ms : n->now_ms,
        .brief_links = brief_links,
        .gap_ms = path->gap_ms,
        .heard_ms = n->now_ms,
        .back = path->back,
        .silent_nonce = path->silent_nonce,
        .silence = path->silence,
    };
    if (has_returned) {
        holddown_begin(&path->back, n->now_ms, RETURN_MS_MIN, RETURN_MS_MAX);
    }
    probe_link_up(n, p, has_restarted);
    p->allows_tunnels = false; /* Until its STATE arrives. */
    if (p->link->is_indirect) {
        n->peers->stats.indirect_total++;
        node_log(n, LOG_WARN,
                 "peer=%u node=%u link=indirect next=\"check the network and firewalls "
                 "between the two peer ports\"",
                 p->node, n->config.id);
    } else if (has_returned) {
        node_log(n, LOG_INFO, "peer=%u node=%u link=direct", p->node, n->config.id);
    }
}

void path_link_gone(struct node *n, const struct link *l)
{
    struct peer_path *path = &l->peer->path;

    /* A refusal on an accepted link may concern any process that claims this id. */
    if (l->dialed && (l->is_denied || l->state == LINK_REFUSED)) {
        path->refused_until_ms = n->now_ms + REFUSED_MS;
    }
    if (l->test != NULL) {
        l->test->link = NULL;
    }
    if (path->attempt != l) {
        return;
    }
    path->attempt = NULL;
    if (l->is_indirect) {
        uint64_t pause_ms = (uint64_t)++path->failures * ASK_MS;

        pause_ms = KV_MIN(pause_ms, (uint64_t)RETRY_MS_MAX);
        path->ask_ms = n->now_ms + n->env->ops->random(n->env) % pause_ms;
    } else {
        path->tests = 0;
        path->turn++;
    }
}

void paths_look(struct node *n)
{
    struct peers *ps = n->peers;

    for (struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        if (p->node == 0) {
            continue;
        }
        p->path.heard_ms = n->now_ms - path_silent_ms(n, p);
        if (!is_heard(n, p) || may_hide_gaps(n)) {
            p->path.gap_ms = n->now_ms;
        }
        silence_look(n, p);
        if (!paths_are_enabled(n)) {
            continue;
        }
        if (p->up_since_ms != 0 && p->link->is_indirect) {
            direct_seek(n, p);
        }
        if (path_has_failed(n, p)) {
            tunnel_seek(n, p);
        } else {
            p->path.offered_ms = p->path.offer = 0;
        }
    }
    ps->paths_looked_ms = n->now_ms;
}
