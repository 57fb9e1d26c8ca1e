/* server/peer/peers.c - the table of other nodes, its timers, and the end of a
 * turn. */
#include "server/peer/peers.h"

#include "common/base/duration.h"
#include "common/base/err.h"
#include "server/cluster/hash_check.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/status_broadcast.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"
#include "server/request/index_read.h"
#include "server/request/router.h"

enum {
    PEERS_OUT_BYTES_MAX = 64 * 1024 * 1024, /* Of one turn to one node. */
    PEERS_NEAR_US = 1000,
    PEERS_NEARER_US = 500, /* A smaller difference of round trips is noise. */
    PEERS_ARENA_BYTES_MAX = 32 * 1024 * 1024,
};

/* ---- life ---- */

static void output_init(struct peer_output *out)
{
    *out = (struct peer_output){0};
    buf_init(&out->msgs, KV_PEER_BODY_BYTES_MAX);
    buf_init(&out->frames, PEERS_OUT_BYTES_MAX);
}

static void output_close(struct peer_output *out)
{
    buf_close(&out->msgs);
    buf_close(&out->frames);
}

static void peer_init(const struct node *n, struct peer *p, uint32_t node)
{
    *p = (struct peer){.node = node,
                       .dials = node != 0 && n->config.id > node,
                       .yield_ms = n->now_ms + PEERS_YIELD_MS,
                       .heard_ms = n->now_ms,
                       .backoff_ms = PEERS_BACKOFF_MS_MIN};
    output_init(&p->out);
    output_init(&p->control_out);
}

int peers_new(struct node *n, struct peers **out)
{
    struct peers *ps = kv_mem_zalloc(sizeof(*ps));
    uint32_t i;

    if (ps == NULL) {
        return KV_ENOMEM;
    }
    if (idmap_init(&ps->links, PEERS_LINKS_MAX) != 0) {
        kv_mem_free(ps);
        return KV_ENOMEM;
    }
    if (rpc_decoder_init(&ps->decoder) != 0) {
        idmap_close(&ps->links);
        kv_mem_free(ps);
        return KV_ENOMEM;
    }
    arena_init(&ps->arena, 64 * 1024, PEERS_ARENA_BYTES_MAX);
    arena_init(&ps->arena_out, 64 * 1024, PEERS_ARENA_BYTES_MAX);
    for (i = 0; i < n->nodes_end; i++) {
        if (n->nodes[i].id != n->config.id) {
            peer_init(n, &ps->peers[ps->count++], n->nodes[i].id);
        }
    }
    n->timing = (struct raft_timing){
        .election_timeout_ms = n->config.election_timeout_ms, .window_scale = 1};
    ps->has_contacts = n->config.contacts_count > 0;
    *out = ps;
    return 0;
}

void peers_free(struct peers *ps)
{
    uint32_t cursor = 0, i;
    struct link *l;

    if (ps == NULL) {
        return;
    }
    while ((l = idmap_next(&ps->links, &cursor)) != NULL) {
        buf_close(&l->in);
        kv_mem_free(l);
    }
    idmap_close(&ps->links);
    for (i = 0; i < ps->count; i++) {
        output_close(&ps->peers[i].out);
        output_close(&ps->peers[i].control_out);
    }
    rpc_decoder_close(&ps->decoder);
    arena_close(&ps->arena);
    arena_close(&ps->arena_out);
    kv_mem_free(ps);
}

/* ---- the table ---- */

/* 0: a free one. */
static struct peer *peer_at(struct peers *ps, uint32_t node)
{
    for (uint32_t i = 0; i < ps->count; i++) {
        if (ps->peers[i].node == node) {
            return &ps->peers[i];
        }
    }
    return NULL;
}

struct peer *peers_find(struct peers *ps, uint32_t node)
{
    return node == 0 ? NULL : peer_at(ps, node);
}

void peers_node_new(struct node *n, uint32_t node)
{
    struct peers *ps = n->peers;
    struct peer *p = peer_at(ps, 0);

    KV_ASSERT(p != NULL || ps->count < STORE_NODES_MAX);
    peer_init(n, p != NULL ? p : &ps->peers[ps->count++], node);
}

void peers_node_gone(struct node *n, uint32_t node)
{
    struct peers *ps = n->peers;
    struct peer *p = peers_find(ps, node);
    uint32_t cursor = 0;
    struct link *l;

    p->is_gone = true;
    impaired_node_gone(n, p);
    while ((l = idmap_next(&ps->links, &cursor)) != NULL) {
        if (l->peer == p) {
            link_part(n, l); /* Moves others in the table: begin anew. */
            cursor = 0;
        }
    }
    peers_cut(n, p);
    output_close(&p->out);
    output_close(&p->control_out);
    peer_init(n, p, 0); /* Free. */
}

struct peer_head peers_head(const struct node *n, uint32_t to, enum peer_kind kind)
{
    return (struct peer_head){
        .kind = (uint8_t)kind,
        .cluster = bootstrap_cluster(n),
        .from = n->config.id,
        .to = to,
        .boot_nonce = n->boot_nonce,
        .incarnation = n->identity.incarnation,
    };
}

void peers_tell_down(struct node *n, struct peer *p)
{
    uint32_t i;

    p->lost_ms = 0;
    node_log(n, LOG_INFO, "peer=%u node=%u process=gone", p->node, n->config.id);
    for (i = 0; i < n->groups_cap; i++) {
        if (n->groups[i] != NULL && node_replica_on(n, i, p->node) != 0) {
            node_group_touch(n, i);
            group_on_peer_down(n->groups[i], p->node);
        }
    }
}

/* ---- time ---- */

static uint64_t heard_ms(const struct peer *p)
{
    return p->up_since_ms != 0 && p->link != NULL ? p->link->heard_ms : p->heard_ms;
}

/* Returns when to dial the peer, or UINT64_MAX. A member also dials a higher id, which
 * may be unable to dial: it lacks this node's new address, has removed this node, or
 * has lost its disk and waits only briefly for a dial (recovery/standalone.h). */
static uint64_t dial_due_ms(const struct node *n, const struct peer *p)
{
    if (p->node == 0 || p->is_gone || p->link != NULL) {
        return UINT64_MAX;
    }
    if (p->dials) {
        return p->dial_ms;
    }
    return n->phase == NODE_RUNNING ? KV_MAX(p->dial_ms, p->yield_ms) : UINT64_MAX;
}

void peers_tick(struct node *n)
{
    struct peers *ps = n->peers;
    uint32_t i;

    for (i = 0; i < ps->count; i++) {
        struct peer *p = &ps->peers[i];

        if (n->now_ms >= dial_due_ms(n, p)) {
            link_dial(n, p, false);
        }
        if (p->probe_ms != 0 && n->now_ms >= p->probe_ms) {
            p->probe_ms = 0;
            if (p->lost_ms != 0 && p->link == NULL) {
                link_dial(n, p, true);
            }
        }
    }
    if (n->now_ms >= ps->look_ms) {
        ps->look_ms = n->now_ms + PEERS_LOOK_MS;
        for (i = 0; i < ps->count; i++) {
            ps->peers[i].heard_ms = heard_ms(&ps->peers[i]);
        }
        links_look(n);
        pings_look(n);
        probes_look(n);
        impaired_look(n);
        time_look(n);
        paths_look(n);
    }
    if (n->now_ms >= ps->state_ms) {
        ps->state_ms = n->now_ms + PEERS_STATE_MS;
        for (i = 0; i < ps->count; i++) {
            ps->peers[i].state_due = true;
        }
        unread_look(n);
        hash_check_tick(n);
        map_ask(n);
        link_contact(n);
    }
}

void peers_tell_state(struct node *n)
{
    n->peers->state_ms = n->now_ms;
}

uint64_t peers_deadline_ms(const struct node *n)
{
    const struct peers *ps = n->peers;
    uint64_t first = KV_MIN(ps->look_ms, ps->state_ms);
    uint32_t i;

    if (ps->count == 0 && !ps->has_contacts) {
        return UINT64_MAX;
    }
    for (i = 0; i < ps->count; i++) {
        const struct peer *p = &ps->peers[i];

        first = KV_MIN(first, dial_due_ms(n, p));
        if (p->probe_ms != 0) {
            first = KV_MIN(first, p->probe_ms);
        }
    }
    return first;
}

/* ---- the end of a turn ---- */

static void output_reset(struct peer_output *out)
{
    out->msgs_count = 0;
    out->entries_count = 0;
    /* A burst's memory is not kept for ever. */
    if (out->msgs.cap > KV_SNAPSHOT_CHUNK_BYTES_MAX) {
        buf_close(&out->msgs);
    }
    if (out->frames.cap > KV_SNAPSHOT_CHUNK_BYTES_MAX) {
        buf_close(&out->frames);
    }
    buf_reset(&out->msgs);
    buf_reset(&out->frames);
}

static void peer_reset_out(struct peer *p)
{
    p->out_forward_first = 0;
    p->state_due = false;
    output_reset(&p->out);
    output_reset(&p->control_out);
}

static int output_send(struct node *n, const struct link *l,
                       const struct peer_output *out)
{
    int rc = out->frames.len == 0 ? 0
             : l->is_cut
                 ? KV_ECLOSED
                 : n->env->ops->link_send(n->env, l->id, buf_bytes(&out->frames));

    n->peers->stats.bytes_out += rc == 0 ? out->frames.len : 0;
    return rc;
}

static void peer_flush(struct node *n, struct peer *p)
{
    struct peers *ps = n->peers;
    uint64_t unsent = p->out_forward_first;
    int rc;

    if (p->link == NULL || p->link->state != LINK_UP) {
        peer_reset_out(p);
        return;
    }
    if (ping_has_control(p)) {
        raft_frame_close(n, p, &p->control_out);
        (void)output_send(n, p->control, &p->control_out);
    }
    raft_frame_close(n, p, &p->out);
    if (p->state_due || ps->any_changed) {
        state_frame(n, p, p->state_due);
    }
    if (p->state_due) {
        hash_check_frame(n, p);
        status_broadcast_frame(n, p);
    }
    rc = output_send(n, p->link, &p->out);
    p->probes.flushed_bytes += rc == 0 ? p->out.frames.len : 0;
    peer_reset_out(p);
    if (rc != 0 && unsent != 0) {
        router_forward_unsent(n, p->node, unsent);
    }
}

void peers_cut(struct node *n, struct peer *p)
{
    uint64_t unsent = p->out_forward_first;

    peer_reset_out(p);
    p->trips.sent_us = p->trips.next_ms = 0; /* The measured round trips stay. */
    p->trips.has_answered = false;
    p->time_ask_ms = 0;
    if (p->control != NULL) {
        link_drop(n, p->control);
    }
    if (unsent != 0) {
        router_forward_unsent(n, p->node, unsent);
    }
    router_link_lost(n, p->node);
    index_reads_on_link_lost(n, p->node);
    n->hooks->peer_lost(n, p->node);
}

void peers_flush(struct node *n)
{
    struct peers *ps = n->peers;
    uint32_t i;

    unread_flush(n);
    for (i = 0; i < ps->count; i++) {
        peer_flush(n, &ps->peers[i]);
    }
    if (ps->any_changed) {
        memset(ps->changed, 0, sizeof(ps->changed));
        ps->any_changed = false;
    }
}

void peers_flush_late(struct node *n)
{
    for (uint32_t i = 0; i < n->peers->count; i++) {
        struct peer *p = &n->peers->peers[i];

        if (p->out.frames.len > 0 || p->control_out.frames.len > 0) {
            peer_flush(n, p);
        }
    }
}

void peers_state_changed(struct node *n, group_id group)
{
    n->peers->changed[group / 64] |= (uint64_t)1 << (group % 64);
    n->peers->any_changed = true;
}

/* ---- looking in ---- */

static const struct peer *peer_get(const struct node *n, uint32_t node)
{
    return peers_find(n->peers, node);
}

bool peers_is_up(const struct node *n, uint32_t node)
{
    return peers_up_since_ms(n, node) != 0;
}

bool peers_is_responsive(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    return p != NULL && p->up_since_ms != 0 &&
           n->now_ms < p->link->heard_ms + PEERS_QUIET_MS_MAX;
}

raft_id peers_first_replica(const struct node *n, group_id group)
{
    uint32_t count = n->nodes_end;
    uint32_t own = node_position(n, n->config.id);
    uint64_t nearest_us = 0;
    raft_id nearest = 0;
    bool has_due = false;

    /* Ties go to a node for which a frame is due anyway, and otherwise to the next node
     * in the list, so that nodes on a LAN share the work. */
    for (uint32_t i = 1; i < count; i++) {
        uint32_t node = n->nodes[(own + i) % count].id;
        raft_id replica = node_replica_on(n, group, node);

        if (replica != 0 && peers_is_responsive(n, node) && !peers_is_slow(n, node)) {
            uint64_t trip_us = ping_trip_us(peer_get(n, node));

            bool is_due = peer_get(n, node)->control_out.msgs_count > 0;

            if (nearest == 0 || trip_us + PEERS_NEARER_US < nearest_us ||
                (is_due && !has_due && trip_us <= nearest_us + PEERS_NEARER_US)) {
                has_due = is_due;
                nearest = replica;
                nearest_us = trip_us;
            }
        }
    }
    return nearest;
}

uint64_t peers_narrow_bytes_per_s(const struct node *n)
{
    uint32_t up = 0, narrow = 0;
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < n->peers->count; i++) {
        const struct peer *p = &n->peers->peers[i];

        up += p->up_since_ms != 0;
        if (p->up_since_ms != 0 && probe_is_narrow(n, p) &&
            p->probes.queued_bytes > 0) {
            narrow++;
            bytes = KV_MAX(bytes, p->sent_bytes);
        }
    }
    return 2 * narrow > up ? bytes * MS_PER_S / PEERS_LOOK_MS : 0;
}

bool peers_any_is_near(const struct node *n)
{
    for (uint32_t i = 0; i < n->peers->count; i++) {
        const struct peer *p = &n->peers->peers[i];

        if (p->up_since_ms != 0 && ping_trip_us(p) < PEERS_NEAR_US) {
            return true;
        }
    }
    return false;
}

uint64_t peers_silent_ms(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    return p == NULL ? 0 : n->now_ms - KV_MAX(heard_ms(p), n->start_ms);
}

uint64_t peers_up_since_ms(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    return p == NULL ? 0 : p->up_since_ms;
}

bool peers_wants_to_lead(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    return p != NULL && p->up_since_ms != 0 && p->wants_to_lead;
}

bool peers_asks_to_spread(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    return p != NULL && p->up_since_ms != 0 && p->asks_to_spread;
}

bool peers_is_spreading(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    return p != NULL && p->up_since_ms != 0 && p->is_spreading;
}

bool peers_is_stuck(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    return p != NULL && p->up_since_ms != 0 && p->is_stuck;
}

const struct peer_hello *peers_twin(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    return p != NULL && n->now_ms < p->twin_until_ms && p->twin_nonce != p->nonce
               ? &p->twin_hello
               : NULL;
}

const char *peers_source(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    return p != NULL && p->up_since_ms != 0 ? p->link->source : "";
}

bool peers_is_port_closed(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    return p != NULL && p->up_since_ms == 0 && p->is_port_closed;
}

bool peers_is_indirect(const struct node *n, uint32_t node)
{
    return peers_is_up(n, node) && peer_get(n, node)->link->is_indirect;
}

uint32_t peers_via(const struct node *n, uint32_t node)
{
    return peers_is_up(n, node) ? peer_get(n, node)->link->via : 0;
}

bool peers_was_met(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    return p != NULL && p->was_met;
}

bool peers_is_confirmed(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    return p != NULL && p->is_confirmed;
}

const struct peer_hello *peers_hello_get(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    return p != NULL && p->was_met ? &p->hello : NULL;
}

uint64_t peers_blank(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    return p != NULL && p->blank != 0 && n->now_ms < p->blank_ms + PEERS_BLANK_MS
               ? p->blank
               : 0;
}

const struct peer_hello *peers_blank_hello(const struct node *n, uint32_t node)
{
    return peers_blank(n, node) != 0 ? &peer_get(n, node)->blank_hello : NULL;
}

uint32_t peers_level(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    if (p != NULL && p->up_since_ms != 0) {
        return p->hello.level_max;
    }
    return p != NULL && peers_blank(n, node) != 0 ? p->blank_hello.level_max : 0;
}

const struct peer_hello *peers_joining(const struct node *n, uint32_t node,
                                       uint64_t secret)
{
    const struct peer *p = peer_get(n, node);

    return peers_blank(n, node) != 0 && p->secret == secret ? &p->blank_hello : NULL;
}

bool peers_auth(const struct node *n, uint32_t node, enum rpc_auth_state *out)
{
    const struct peer *p = peer_get(n, node);

    *out = p != NULL ? p->auth : n->config.auth;
    return p != NULL ? p->has_told_auth : node == n->config.id;
}

const char *peers_trouble(const struct node *n, uint32_t node)
{
    const struct peer *p = peer_get(n, node);

    if (p != NULL && p->trouble == REFUSAL_NONE && n->now_ms < p->tls_failed_until_ms &&
        p->up_since_ms == 0) {
        return "the TLS handshake fails; a certificate may be expired or of another CA";
    }
    if (p != NULL && p->trouble == REFUSAL_OUTDATED) {
        return p->outdated;
    }
    return p == NULL ? "" : hello_refusal_text(p->trouble);
}

const char *peers_outdated(const struct node *n)
{
    for (uint32_t i = 0; i < n->peers->count; i++) {
        const struct peer *p = &n->peers->peers[i];

        if (p->trouble == REFUSAL_OUTDATED && p->up_since_ms == 0) {
            return p->outdated;
        }
    }
    return NULL;
}

uint32_t peers_foreign(const struct node *n, uint32_t out[PEERS_FOREIGN_MAX])
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < PEERS_FOREIGN_MAX; i++) {
        if (n->now_ms < n->peers->foreign[i].until_ms) {
            out[count++] = n->peers->foreign[i].node;
        }
    }
    return count;
}

void peers_stats_get(const struct node *n, struct peers_stats *out)
{
    const struct peers *ps = n->peers;
    uint32_t i;

    *out = ps->stats;
    for (i = 0; i < ps->count; i++) {
        const struct peer *p = &ps->peers[i];

        if (p->up_since_ms != 0) {
            out->up++;
            out->queued_bytes += n->env->ops->link_queued(n->env, p->link->id);
        }
    }
}

/* All that was queued has gone out. */
static void output_check(const struct peer_output *out)
{
    KV_ASSERT(KV_MAX(out->msgs.cap, out->frames.cap) <= KV_SNAPSHOT_CHUNK_BYTES_MAX);
    KV_ASSERT(out->msgs_count == 0 && out->msgs.len == 0);
    KV_ASSERT(out->entries_count == 0 && out->frames.len == 0);
}

void peers_check(const struct peers *ps)
{
    const struct link *l;
    uint32_t strangers = 0, legs = 0, cursor = 0;

    while ((l = idmap_next(&ps->links, &cursor)) != NULL) {
        strangers += l->peer == NULL;
        legs += l->mate != NULL;
    }
    idmap_check(&ps->links);
    KV_ASSERT(strangers == ps->strangers);
    KV_ASSERT(legs == 2 * ps->stats.tunnels);
    KV_ASSERT(ps->arena.used_bytes == 0 && ps->arena_out.used_bytes == 0);
    for (uint32_t i = 0; i < ps->count; i++) {
        const struct peer *p = &ps->peers[i];

        KV_ASSERT((p->up_since_ms != 0) ==
                  (p->link != NULL && p->link->state == LINK_UP));
        KV_ASSERT_IMPLIES(p->link != NULL,
                          p->link->peer == p &&
                              idmap_find(&ps->links, p->link->id) == p->link);
        KV_ASSERT_IMPLIES(p->control != NULL,
                          p->up_since_ms != 0 && p->control->peer == p);
        output_check(&p->out);
        output_check(&p->control_out);
    }
}
