/* server/peer/peers_hello.c - who may join: the first frame of a link, in both
 * directions.
 *
 * The dialler sends HELLO first and names the node that it wants. The other side judges
 * it and answers with its own HELLO, or with one that is flagged REFUSED and says why.
 * STORED is only said to an incarnation that was seen, so never in a dialler's first
 * frame.
 *
 * HELLO also says how new the sender's cluster map is. Who has the newer one sends it
 * on the same link, before anybody is refused by an old one:
 *
 *   HELLO (epoch 7) ──►        would refuse it by epoch 6, so it waits
 *                    ◄── HELLO (epoch 6)
 *   MAP (epoch 7) ──►          adopts it, closes the link; the next one begins anew
 *
 * A node that joins may know addresses only. Its HELLO is to node 0, and is answered
 * with the map alone; then it knows whom to dial. A member asks in the same way for the
 * addresses of nodes that it cannot reach.
 *
 * The leader of `meta` sends a new map to the nodes that its log does not reach. For
 * those that miss it, each node says HELLO again to one other node each second, in
 * turn.
 */
#include <stdio.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/cluster/cluster_map.h"
#include "server/recovery/generation.h"
#include "server/recovery/revision_jump.h"
#include "server/recovery/rollback_detect.h"
#include "server/cluster/bootstrap.h"
#include "server/recovery/standalone.h"
#include "server/cluster/reconcile.h"
#include "server/auth/auth.h"
#include "server/group/group.h"
#include "server/legacy/raise_rule.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"
#include "server/request/router.h"
#include "storage/failpoint.h"

static const char *const refusal_texts[REFUSALS_COUNT] = {
#define PEERS_REFUSAL_TEXT(name, text) [name] = text,
    PEERS_REFUSAL_MAP(PEERS_REFUSAL_TEXT)
#undef PEERS_REFUSAL_TEXT
};

const char *hello_refusal_text(enum peers_refusal r)
{
    return r < REFUSALS_COUNT ? refusal_texts[r] : "rejected for an unknown reason";
}

/* ---- out ---- */

static uint16_t claim_flag(const struct node *n)
{
    enum rollback_claim claim = n->may_owe_jump ? revision_jump_own(n) : ROLLBACK_NONE;

    return claim == ROLLBACK_CERTAIN     ? PEERS_FLAG_CERTAIN
           : claim == ROLLBACK_SUSPECTED ? PEERS_FLAG_SUSPECTED
                                         : 0;
}

void hello_send(struct node *n, struct link *l, uint32_t to, uint16_t flags)
{
    const struct node_address *self = node_address_find(n, n->config.id);
    struct peer_head head = peers_head(n, to, PEER_HELLO);
    bool joins = n->config.join != 0 && n->identity.cluster == 0;
    struct peer_hello hello = {0};
    struct buf b;
    size_t mark;

    memcpy(hello.host, self->host, sizeof(hello.host));
    memcpy(hello.zone, n->config.zone, sizeof(hello.zone));
    hello.client_port = self->client_port;
    hello.peer_port = self->peer_port;
    hello.http_port = self->http_port;
    hello.level_min = (uint8_t)KV_MIN((uint32_t)LEVEL_MIN, n->config.level_max);
    hello.level_max = (uint8_t)n->config.level_max;
    hello.epoch = joins ? n->config.join : cluster_map_epoch(n);
    head.flags = (uint16_t)(flags | PEERS_FLAG_OWN_ID | (joins ? PEERS_FLAG_JOIN : 0) |
                            (n->identity.cluster != 0 ? PEERS_FLAG_FORMED : 0) |
                            (rollback_detect_is_stored(n) ? PEERS_FLAG_ROLLBACK : 0));
    if (n->config.auto_replicas && (flags & PEERS_FLAG_REFUSED) == 0) {
        head.flags |= PEERS_FLAG_AUTO_REPLICAS;
    }
    if ((flags & PEERS_FLAG_REFUSED) == 0) {
        l->told_claim = claim_flag(n);
        head.flags |= l->told_claim;
        head.flags |= generation_is_in_use(n) ? PEERS_FLAG_GENERATION : 0;
        head.flags |= l->via != 0 ? PEERS_FLAG_INDIRECT : 0;
        head.flags |= standalone_would_bootstrap(&n->config) ? PEERS_FLAG_ALONE : 0;
        head.flags |= n->config.awaits_restore ? PEERS_FLAG_RESTORE : 0;
    }
    buf_init(&b, PEERS_HELLO_BYTES_MAX);
    mark = peer_frame_begin(&b, &head);
    peer_hello_encode(&b, &hello);
    (void)KV_FAILPOINT(hello_send);
    if (link_frame_send(n, l, &b, mark)) {
        l->told_stored = l->told_stored || (flags & PEERS_FLAG_STORED) != 0;
    }
}

_Static_assert(sizeof(((struct peer_hello *)0)->host) ==
                   sizeof(((struct node_address *)0)->host),
               "host buffers have the same size");
_Static_assert(sizeof(((struct peer_hello *)0)->zone) ==
                   sizeof(((struct node_config *)0)->zone),
               "zone buffers have the same size");

void peers_identity_stored(struct node *n)
{
    struct peers *ps = n->peers;
    uint32_t i;

    for (i = 0; i < ps->count; i++) {
        struct peer *p = &ps->peers[i];

        if (p->up_since_ms != 0 && !p->link->told_stored &&
            bootstrap_met(n, p->node, p->incarnation) == BOOTSTRAP_KNOWN) {
            hello_send(n, p->link, p->node, PEERS_FLAG_STORED);
        }
    }
}

void peers_formed(struct node *n)
{
    struct peers *ps = n->peers;

    for (uint32_t i = 0; i < ps->count; i++) {
        if (ps->peers[i].up_since_ms != 0) {
            hello_send(n, ps->peers[i].link, ps->peers[i].node, PEERS_FLAG_STORED);
        }
    }
}

void peers_rollback_stored(struct node *n)
{
    struct peers *ps = n->peers;

    for (uint32_t i = 0; i < ps->count; i++) {
        struct peer *p = &ps->peers[i];

        if (p->up_since_ms != 0) {
            hello_send(n, p->link, p->node,
                       p->link->told_stored ? PEERS_FLAG_STORED : 0);
        }
    }
}

bool peers_have_fixed_replicas(const struct node *n)
{
    const struct peers *ps = n->peers;
    bool any = false;

    for (uint32_t i = 0; i < ps->count; i++) {
        any = any || ps->peers[i].has_fixed_replicas;
    }
    return any;
}

bool peers_await_restore(const struct node *n)
{
    const struct peers *ps = n->peers;
    bool any = false;

    for (uint32_t i = 0; i < ps->count; i++) {
        any = any || ps->peers[i].awaits_restore;
    }
    return any;
}

bool peers_bootstraps_alone(const struct node *n, uint32_t node)
{
    const struct peer *p = peers_find(n->peers, node);

    return p != NULL ? p->bootstraps_alone
                     : node == n->config.id && standalone_would_bootstrap(&n->config);
}

/* ---- maps ---- */

/* Sends the map, with the committed addresses or with those that this node uses. */
static void map_send(struct node *n, const struct link *l, uint32_t to,
                     bool is_committed)
{
    struct peer_head head = peers_head(n, to, PEER_MAP);
    struct buf map, b;
    size_t mark;

    buf_init(&map, PEERS_MAP_BYTES_MAX);
    buf_init(&b, PEER_FRAME_BYTES_MAX);
    if (is_committed) {
        nodes_map_encode(n, &map);
    } else {
        map_encode(&map, &n->map);
    }
    mark = peer_frame_begin(&b, &head);
    peer_map_encode(&b, buf_bytes(&map));
    b.error = b.error != 0 ? b.error : map.error;
    (void)link_frame_send(n, l, &b, mark);
    buf_close(&map);
}

/* Sends the map to a node that has an older one and can read it. */
static void map_offer(struct node *n, const struct link *l, uint32_t to,
                      const struct peer_hello *hello)
{
    if (hello->epoch < cluster_map_epoch(n) && hello->level_max >= n->map.level) {
        map_send(n, l, to, true);
    }
}

/* Does this node lead `meta`, and the other one has no replica there? */
static bool is_beyond_meta(const struct node *n, uint32_t node)
{
    raft_id replica = node_replica_on(n, NODE_META_GROUP, node);
    const struct raft_config *c;

    if (!node_leads(n, NODE_META_GROUP)) {
        return false;
    }
    c = group_config(n->groups[NODE_META_GROUP]);
    return !members_list_has(c->voters, c->voters_count, replica) &&
           !members_list_has(c->learners, c->learners_count, replica);
}

void peers_map_changed(struct node *n)
{
    struct peers *ps = n->peers;
    /* A follower of `meta` would apply it only after the next heartbeat. */
    bool is_urgent = n->map.move.id != 0 && node_leads(n, NODE_META_GROUP);

    for (uint32_t i = 0; i < ps->count && n->phase != NODE_HALTED; i++) {
        struct peer *p = &ps->peers[i];

        if (p->up_since_ms != 0 &&
            bootstrap_met(n, p->node, p->incarnation) == BOOTSTRAP_REPLACED) {
            link_drop(n, p->link);
        } else if (p->up_since_ms != 0 && (is_beyond_meta(n, p->node) || is_urgent)) {
            map_offer(n, p->link, p->node, &p->hello);
        }
        p->trouble = REFUSAL_NONE;
    }
}

void map_ask(struct node *n)
{
    struct peers *ps = n->peers;

    if (n->phase != NODE_RUNNING ||
        (!n->map_known && n->groups[NODE_META_GROUP] != NULL)) {
        return;
    }
    for (uint32_t i = 0; i < ps->count; i++) {
        struct peer *p = &ps->peers[++ps->asked % ps->count];

        if (peers_is_responsive(n, p->node)) {
            hello_send(n, p->link, p->node,
                       p->link->told_stored ? PEERS_FLAG_STORED : 0);
            return;
        }
    }
}

void link_part(struct node *n, struct link *l)
{
    struct peer *p = l->peer;

    if (l->state != LINK_UP) {
        link_drop(n, l);
        return;
    }
    map_offer(n, l, p->node, &p->hello);
    p->link = NULL;
    p->up_since_ms = 0;
    l->peer = NULL;
    l->state = LINK_REFUSED;
    l->begin_ms = n->now_ms;
    n->peers->strangers++;
}

/* A formed node adopts a newer map of its cluster; an empty folder looks whether it is
 * let in. False: the map changes nothing here. */
static bool map_look(struct node *n, struct kv_bytes encoded, const struct map *map)
{
    if (n->identity.cluster == 0) {
        return bootstrap_join(n, map);
    }
    if (map->cluster != n->identity.cluster || map->epoch <= cluster_map_epoch(n)) {
        return false;
    }
    cluster_map_received(n, encoded);
    return true;
}

bool map_take(struct node *n, struct link *l, const struct peer_frame *f)
{
    struct map *map = kv_mem_zalloc(sizeof *map);
    struct kv_bytes encoded;
    struct arena scratch;
    bool is_news = false;
    int rc;

    arena_init(&scratch, 64 * 1024, 0);
    rc = map == NULL ? KV_ENOMEM
                     : peer_map_decode(&n->peers->decoder, f->body, &encoded);
    rc = rc != 0 ? rc : map_decode(encoded, &scratch, map);
    arena_close(&scratch);
    if (rc == 0 && !report_distrusts(n, l)) {
        is_news = map_look(n, encoded, map);
    }
    if (rc == 0 && l->dialed && l->peer == NULL &&
        map->cluster == n->identity.cluster) {
        nodes_hint(n, map, f->head.from, &l->address);
    }
    kv_mem_free(map);
    if (rc != 0 && rc != KV_ENOMEM) {
        link_broken(n, l, rc, "malformed cluster map");
        return false;
    }
    if (!is_news || l->state == LINK_UP) {
        return true;
    }
    link_drop(n, l); /* It begins anew, by the new map. */
    return false;
}

/* ---- refusing and being refused ---- */

/* Notes what is wrong with a node and says so once per change. */
static void peer_trouble(struct node *n, struct peer *p, enum peers_refusal r,
                         bool by_it)
{
    if (p->trouble == r) {
        return;
    }
    p->trouble = r;
    if (r == REFUSAL_NONE) {
        return;
    }
    if (r == REFUSAL_OUTDATED) {
        (void)snprintf(p->outdated, sizeof p->outdated, "node %u " DIAG_OUTDATED,
                       p->node);
    }
    node_log(
        n, LOG_WARN, "peer=%u node=%u %s why=\"%s\"", p->node, n->config.id,
        by_it ? "refuses_us=yes" : "refused=yes",
        by_it && r == REFUSAL_STRANGER
            ? "this node is not a member of the peer's cluster; see: kvctl node add"
            : peers_trouble(n, p->node));
}

/* It has said its secret: nothing is wrong, the next map lets it in. */
static bool is_awaited(const struct node *n, uint32_t node)
{
    const struct map_node *m = map_node_find(&n->map, node);

    return m != NULL && m->state == MAP_JOINING &&
           peers_joining(n, node, m->incarnation) != NULL;
}

/* Records the sender if it is a node of another, formed cluster and has dialed. */
static void foreign_note(struct node *n, const struct link *l,
                         const struct peer_head *h)
{
    struct peers_foreign_node *all = n->peers->foreign, *entry = all;
    uint32_t node = h->from;

    if (l->dialed || n->identity.cluster == 0 || (h->flags & PEERS_FLAG_FORMED) == 0 ||
        bootstrap_is_ours(n, h->cluster)) {
        return;
    }
    for (uint32_t i = 1; i < PEERS_FOREIGN_MAX && entry->node != node; i++) {
        if (all[i].node == node || all[i].until_ms < entry->until_ms) {
            entry = &all[i];
        }
    }
    *entry = (struct peers_foreign_node){node, n->now_ms + PEERS_FOREIGN_MS};
}

void hello_refusal_log(struct node *n, const struct link *l, struct peer *p,
                       uint32_t from, enum peers_refusal r)
{
    struct peers_refused_node *last = &n->peers->refused[from % KV_NODES_MAX];

    n->peers->stats.refused++;
    if (p != NULL) {
        peer_trouble(n, p, is_awaited(n, from) ? REFUSAL_NONE : r, false);
    } else if (last->node != from || last->reason != r || n->now_ms >= last->until_ms) {
        *last = (struct peers_refused_node){from, r, n->now_ms + PEERS_RELOG_MS};
        node_log(n, LOG_WARN, "link=%llu node=%u peer=%u refused=yes why=\"%s\"%s",
                 (unsigned long long)l->id, n->config.id, from, hello_refusal_text(r),
                 r == REFUSAL_STRANGER ? " next=\"stop it, or add it: kvctl node add\""
                                       : "");
    }
}

static void hello_refuse(struct node *n, struct link *l, uint32_t from,
                         enum peers_refusal r)
{
    unsigned told = r == REFUSAL_OUTDATED ? REFUSAL_LEVEL : r;

    hello_send(n, l, from, (uint16_t)(PEERS_FLAG_REFUSED | told << 8));
    hello_refusal_log(n, l, l->peer != NULL ? l->peer : peers_find(n->peers, from),
                      from, r);
    l->state = LINK_REFUSED;
    l->begin_ms = n->now_ms;
}

bool hello_prove(struct node *n, struct link *l, const struct env_from *from)
{
    if (from == NULL || !from->is_tls) {
        /* server/uv/ accepts plain links only while authentication is off. */
        return true;
    }
    KV_ASSERT(from->name.kind == TLS_NODE);
    l->proven = from->name;
    if (l->peer != NULL && l->peer->node != l->proven.node) {
        hello_refuse(n, l, l->proven.node, REFUSAL_WRONG_NODE);
    } else if (auth_is_revoked(n, &l->proven)) {
        hello_refuse(n, l, l->proven.node, REFUSAL_CUT);
    }
    return l->state != LINK_REFUSED;
}

void hello_disprove(struct node *n, struct link *l)
{
    hello_refuse(n, l, l->proven.node, REFUSAL_CERTIFICATE);
}

/* A formed node of a cluster that this one does not belong to, or not yet: it knows. */
static bool is_news(const struct node *n, const struct peer_head *h)
{
    return n->identity.cluster == 0 && (h->flags & PEERS_FLAG_FORMED) != 0 &&
           !bootstrap_is_ours(n, h->cluster);
}

/* `by` knows more of this node than its folder does. */
static void dir_lost(struct node *n, uint32_t by)
{
    node_halt(
        n, KV_ELOST,
        "node %u knows this node with a different data directory: the directory of "
        "node %u was lost or replaced, along with its votes and acknowledged writes. "
        "Put the original directory back in place of this new one. If it is gone, "
        "replace the node (see docs/replace-machine.md)",
        by, n->config.id);
}

/* The other end refuses this node. Returns false: the link is gone. */
static bool hello_refused(struct node *n, struct link *l, const struct peer_head *h,
                          bool is_outdated)
{
    struct peer *p = l->peer != NULL ? l->peer : peers_find(n->peers, h->from);
    enum peers_refusal r = (enum peers_refusal)(h->flags >> 8);
    bool is_ours = bootstrap_is_ours(n, h->cluster) || is_news(n, h);

    if (p == NULL || h->to != n->config.id) {
        link_drop(n, l);
        return false;
    }

    /* This halts the node, so it counts only from the expected node of its cluster. */
    if (r == REFUSAL_INCARNATION && h->from == p->node && is_ours &&
        !report_distrusts(n, l)) {
        if (n->identity.cluster == 0 && (h->flags & PEERS_FLAG_FORMED) != 0) {
            bootstrap_replaces(n);
        } else if (bootstrap_replica(n) == 0) {
            dir_lost(n, p->node);
            return false;
        } /* Else by an old map: a newer one says so itself. */
    }
    if ((r == REFUSAL_STRANGER || r == REFUSAL_CLUSTER) &&
        (h->flags & PEERS_FLAG_FORMED) != 0) {
        bootstrap_refused(n, p->node);
    }
    if (is_outdated && r == REFUSAL_LEVEL) {
        peer_trouble(n, p, REFUSAL_OUTDATED, false);
    } else if (r != REFUSAL_INCARNATION || !bootstrap_is_awaited(n)) {
        peer_trouble(n, p, r == REFUSAL_NONE ? REFUSAL_STRANGER : r, true);
    }
    p->backoff_ms = PEERS_BACKOFF_MS_MAX;
    l->is_denied = true;
    link_drop(n, l);
    return false;
}

/* ---- in ---- */

bool hello_matches(const struct node *n, const struct link *l,
                   const struct peer_head *h)
{
    const struct peer *p = l->peer;

    return h->from == p->node && h->boot_nonce == p->nonce &&
           h->incarnation == p->incarnation && h->to == n->config.id &&
           bootstrap_is_ours(n, h->cluster);
}

/* An empty folder with a founder's flags speaks with the founding id, which a node that
 * came later may not know: it goes by the address. */
static bool is_bootstrap_nodes_blank(const struct node *n, const struct peer_head *h,
                                     const struct peer_hello *hello)
{
    const struct node_address *a = node_address_find(n, h->from);

    return (h->flags & PEERS_FLAG_FORMED) == 0 && n->identity.cluster != 0 &&
           bootstrap_replica(n) != 0 && a != NULL && a->peer_port == hello->peer_port &&
           strcmp(a->host, hello->host) == 0;
}

static enum peers_refusal hello_judge(struct node *n, const struct link *l,
                                      const struct peer_head *h,
                                      const struct peer_hello *hello)
{
    const struct peer *p = peers_find(n->peers, h->from);
    enum bootstrap_verdict verdict;

    if ((h->flags & PEERS_FLAG_JOIN) != 0
            ? n->identity.cluster == 0
            : !bootstrap_is_ours(n, h->cluster) &&
                  !is_bootstrap_nodes_blank(n, h, hello)) {
        return REFUSAL_CLUSTER;
    }
    if (h->to != n->config.id || (l->peer != NULL && l->peer->node != h->from)) {
        return REFUSAL_WRONG_NODE;
    }
    if (p == NULL) {
        return REFUSAL_STRANGER;
    }
    if (p->up_since_ms != 0 && p->link != l && p->nonce != h->boot_nonce &&
        (p->incarnation == h->incarnation || (h->flags & PEERS_FLAG_FORMED) == 0) &&
        n->now_ms < p->link->heard_ms + PEERS_TWIN_MS_MAX) {
        return REFUSAL_TWIN;
    }
    verdict = bootstrap_met(n, h->from, h->incarnation);
    if (verdict == BOOTSTRAP_REPLACED) {
        return REFUSAL_INCARNATION;
    }
    if (hello->level_max < n->map.level || hello->level_min > n->config.level_max) {
        return REFUSAL_LEVEL;
    }
    return verdict == BOOTSTRAP_FOREIGN ? REFUSAL_STRANGER : REFUSAL_NONE;
}

/* Notes an empty data folder that asks in place of a node's, or wants to join. */
static void blank_note(struct node *n, const struct peer_head *h,
                       const struct peer_hello *hello, uint64_t secret)
{
    struct peer *p = peers_find(n->peers, h->from);

    if (p != NULL && (h->flags & PEERS_FLAG_FORMED) == 0) {
        p->blank = h->incarnation;
        p->blank_ms = n->now_ms;
        p->blank_hello = *hello;
        p->secret = secret;
    }
}

/* The link speaks for the peer from now on. */
static void hello_accept(struct node *n, struct link *l, const struct peer_head *h)
{
    struct peers *ps = n->peers;
    struct peer *p = peers_find(ps, h->from);
    struct link *old = p->link;
    bool restarted = p->nonce != 0 && p->nonce != h->boot_nonce;

    (void)KV_FAILPOINT(hello_accept);
    if (l->peer == NULL) {
        l->peer = p;
        ps->strangers--;
    }
    if (old != l) {
        p->link = l; /* First: so that losing the old one does not dial. */
        if (old != NULL) {
            bool was_up = old->state == LINK_UP;

            /* If the peer also accepts this node's dial, both links close. */
            if (old->dialed && old->state == LINK_HELLO) {
                p->yield_ms = n->now_ms + PEERS_CROSSED_MS;
            }
            link_drop(n, old);
            if (was_up) {
                peers_cut(n, p);
            }
        }
    }
    if (restarted) {
        p->forwards_seen = p->control_forwards_seen = (struct peer_forwards_seen){0};
        p->is_confirmed = false;
        peers_tell_down(n, p);
    }
    p->nonce = h->boot_nonce;
    p->incarnation = h->incarnation;
    p->lost_ms = 0;
    p->blank = 0; /* Its disk is there, whatever asked in its place before. */
    p->was_met = true;
    p->has_fixed_replicas = (h->flags & PEERS_FLAG_AUTO_REPLICAS) == 0;
    p->bootstraps_alone = (h->flags & PEERS_FLAG_ALONE) != 0;
    p->awaits_restore = (h->flags & PEERS_FLAG_RESTORE) != 0;
    p->up_since_ms = n->now_ms;
    p->backoff_ms = PEERS_BACKOFF_MS_MIN;
    p->failures = 0;
    p->state_due = true;
    l->state = LINK_UP;
    l->begin_ms = n->now_ms;
    peer_trouble(n, p, REFUSAL_NONE, false);
    node_log(n, LOG_INFO, "peer=%u node=%u link=up host=%s port=%u", p->node,
             n->config.id, p->hello.host, p->hello.peer_port);
    path_link_up(n, p, restarted);
    router_wake_all(n);
}

/* Lets a link up, refuses it, or waits for the newer map of the other end. */
static bool hello_decide(struct node *n, struct link *l, const struct peer_frame *f,
                         struct peer_hello *hello)
{
    uint64_t secret = (f->head.flags & PEERS_FLAG_JOIN) != 0 ? hello->epoch : 0;

    enum peers_refusal r = hello_judge(n, l, &f->head, hello);

    hello->epoch = secret != 0 ? 0 : hello->epoch; /* It has no map. */
    if (r == REFUSAL_NONE) {
        peers_find(n->peers, f->head.from)->hello = *hello;
        hello_accept(n, l, &f->head);
        nodes_met(n, f->head.from, f->head.incarnation, hello,
                  l->dialed ? &l->address : NULL);
        cluster_map_met(n, f->head.from);
        map_offer(n, l, f->head.from, hello);
        return true;
    }
    if (hello->epoch > cluster_map_epoch(n) && bootstrap_is_ours(n, f->head.cluster)) {
        if (!l->awaits_map) {
            l->awaits_map = true;
            hello_send(n, l, f->head.from, 0);
        }
        return false;
    }
    if (r == REFUSAL_TWIN) {
        struct peer *p = peers_find(n->peers, f->head.from);

        p->twin_nonce = f->head.boot_nonce;
        p->twin_until_ms = n->now_ms + PEERS_FOREIGN_MS;
        p->twin_hello = *hello;
        if (l->source[0] != '\0') { /* Both may advertise the same host. */
            memcpy(p->twin_hello.host, l->source, sizeof l->source);
        }
    }
    if (r == REFUSAL_INCARNATION) {
        blank_note(n, &f->head, hello, secret);
    }
    if (r == REFUSAL_INCARNATION || r == REFUSAL_STRANGER) {
        map_offer(n, l, f->head.from, hello); /* It says why. */
    }
    hello_refuse(n, l, f->head.from, r);
    return false;
}

/* Answers a HELLO to node 0. The link is good for nothing else. A member whose map is
 * not older adopts nothing, so it can be sent the current addresses, as hints. */
static void contact_answer(struct node *n, struct link *l, const struct peer_head *h,
                           const struct peer_hello *hello)
{
    bool joins = (h->flags & PEERS_FLAG_JOIN) != 0;

    if ((joins || bootstrap_is_ours(n, h->cluster)) && cluster_map_epoch(n) != 0 &&
        hello->level_max >= n->map.level) {
        map_send(n, l, h->from, joins || hello->epoch < cluster_map_epoch(n));
    }
    l->state = LINK_REFUSED;
    l->begin_ms = n->now_ms;
}

/* Is it the node's newest start, and is this one's? Before any vote on this link. */
static void start_look(struct node *n, struct link *l, const struct peer_head *h)
{
    struct peer *p = l->peer;

    revision_jump_claim(n, p->node, p->nonce,
                        (h->flags & PEERS_FLAG_CERTAIN) != 0     ? ROLLBACK_CERTAIN
                        : (h->flags & PEERS_FLAG_SUSPECTED) != 0 ? ROLLBACK_SUSPECTED
                                                                 : ROLLBACK_NONE);
    rollback_detect_review(n);
    if ((h->flags & PEERS_FLAG_ROLLBACK) != 0) {
        rollback_detect_start_known(n, p->node, p->nonce);
    } else if (!rollback_detect_start_seen(n, p->node, p->nonce)) {
        hello_send(
            n, l, p->node,
            (uint16_t)(PEERS_FLAG_OLDER | (l->told_stored ? PEERS_FLAG_STORED : 0)));
    }
    if ((h->flags & PEERS_FLAG_OLDER) != 0) {
        rollback_detect_is_older(n);
    }
}

static void source_note(struct node *n, struct link *l, const struct peer_head *h)
{
    if ((h->flags & PEERS_FLAG_INDIRECT) != 0) {
        l->is_indirect = true;
        l->source[0] = '\0'; /* It is the address of the intermediate node. */
    }
    foreign_note(n, l, h);
    if (!l->dialed && (h->flags & PEERS_FLAG_FORMED) != 0) {
        standalone_dialed(n, h);
    }
}

bool hello_take(struct node *n, struct link *l, const struct peer_frame *f)
{
    struct peers *ps = n->peers;
    struct peer_hello hello;
    uint16_t flags = 0;
    bool is_new = l->state != LINK_UP;
    int rc = peer_hello_decode(&ps->decoder, f->body, &hello);
    bool is_outdated = rc == 0 && !raise_rule_links(hello.level_max);

    if ((f->head.flags & PEERS_FLAG_REFUSED) != 0) {
        return hello_refused(n, l, &f->head, is_outdated);
    }
    if (rc != 0) {
        ps->stats.closed_protocol++;
        link_drop(n, l);
        return false;
    }
    source_note(n, l, &f->head);
    if (is_new && is_outdated) {
        hello_refuse(n, l, f->head.from, REFUSAL_OUTDATED);
        return true;
    }
    if (report_defers_hello(n, l, &f->head, &hello)) {
        return n->phase != NODE_HALTED;
    }
    if (f->head.to == 0 && l->peer == NULL) {
        contact_answer(n, l, &f->head, &hello);
        return true;
    }
    if (n->identity.cluster == 0 && (f->head.flags & PEERS_FLAG_FORMED) != 0 &&
        !bootstrap_cluster_reported(n, f->head.from, f->head.incarnation,
                                    f->head.cluster) &&
        is_news(n, &f->head) && is_new) {
        if ((f->head.flags & PEERS_FLAG_STORED) != 0 && f->head.to == n->config.id &&
            !bootstrap_is_awaited(n)) {
            /* That node has stored this one's incarnation, so the two have met. This
             * folder does not know of it: it is a copy from before that. */
            dir_lost(n, f->head.from);
            return false;
        }
        /* It has to say whether this directory was lost, or is let in, or is of another
         * cluster. */
        l->awaits_map = true;
        hello_send(n, l, f->head.from, 0);
        return true;
    }
    if (is_new && !hello_decide(n, l, f, &hello)) {
        return true;
    }
    if (!is_new && !hello_matches(n, l, &f->head)) {
        link_drop(n, l);
        return false;
    }
    if (!is_new) {
        map_offer(n, l, f->head.from, &hello); /* Now it can take it. */
    }
    if ((f->head.flags & PEERS_FLAG_STORED) != 0) {
        l->peer->is_confirmed = true;
    }
    start_look(n, l, &f->head);
    /* To a folder that is only let in it would mean that it forgot the forming. */
    if (bootstrap_met(n, l->peer->node, l->peer->incarnation) == BOOTSTRAP_KNOWN &&
        ((f->head.flags & PEERS_FLAG_FORMED) != 0 ||
         bootstrap_was_met(n, l->peer->node, l->peer->incarnation))) {
        flags = PEERS_FLAG_STORED;
    }
    if ((f->head.flags & PEERS_FLAG_ASK) != 0 || (is_new && flags != 0) ||
        l->told_claim != claim_flag(n)) {
        hello_send(n, l, l->peer->node, flags);
    }
    return n->phase != NODE_HALTED;
}
