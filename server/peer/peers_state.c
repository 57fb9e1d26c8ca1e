/* server/peer/peers_state.c - the STATE frame: group leaders, authentication mode and
 * user table revision. */
#include "common/base/err.h"
#include "server/cluster/balance.h"
#include "server/cluster/colocation.h"
#include "server/condition.h"
#include "server/group/group.h"
#include "server/peer/peers_parts.h"
#include "server/auth/auth.h"
#include "server/node_parts.h"
#include "server/cluster/leader_cache.h"
#include "server/txn/atomic_read.h"

enum {
    NOTICES_MARGIN_MS = 10, /* Beside the round trip, for the turns of both nodes. */
};

/* ---- whether this node needs notices of commits (server/group/group_notice.c) ---- */

static bool is_read(const struct node *n)
{
    return n->has_follower_reads || n->hooks->has_watchers(n);
}

void unread_look(struct node *n)
{
    n->peers->is_unread = !is_read(n);
    n->has_follower_reads = false;
}

static bool follows_any(const struct node *n)
{
    for (group_id id = 1; id < n->groups_end; id++) {
        if (n->groups[id] != NULL && !node_leads(n, id)) {
            return true;
        }
    }
    return false;
}

void unread_flush(struct node *n)
{
    struct peers *ps = n->peers;

    if (!ps->is_unread || !is_read(n)) {
        return;
    }
    ps->is_unread = false;
    ps->any_changed = true; /* Each peer gets a STATE in this turn. */
    if (follows_any(n)) {
        ps->notices_ms = n->now_ms + n->timing.trip_ms + NOTICES_MARGIN_MS;
    }
}

void peers_notices_request(struct node *n)
{
    n->has_follower_reads = true;
    unread_flush(n);
}

uint64_t peers_notices_ms(const struct node *n)
{
    return n->peers->notices_ms;
}

static void unread_take(struct node *n, struct peer *p, bool is_unread)
{
    bool begins_to_read = p->is_unread && !is_unread;

    p->is_unread = is_unread;
    for (group_id id = 0; begins_to_read && id < n->groups_end; id++) {
        if (n->groups[id] != NULL && node_leads(n, id)) {
            node_group_touch(n, id);
            group_notice_send(n->groups[id]);
        }
    }
}

/* ---- the frame ---- */

static uint16_t flags_of(struct node *n)
{
    uint16_t flags = 0;

    if (n->hooks->wants_prev_values(n)) {
        flags |= PEERS_FLAG_PREV;
    }
    if (paths_are_enabled(n)) {
        flags |= PEERS_FLAG_TUNNELS;
    }
    if (balance_wants_to_lead(n)) {
        flags |= PEERS_FLAG_LEAD;
    }
    if (colocation_asks_to_spread(n)) {
        flags |= PEERS_FLAG_SPREAD;
    }
    if (colocation_is_spreading(n)) {
        flags |= PEERS_FLAG_SPREADING;
    }
    if (n->peers->is_unread) {
        flags |= PEERS_FLAG_UNREAD;
    }
    if (n->now_ms >= disk_stuck_ms(n->disk)) {
        flags |= PEERS_FLAG_STUCK;
    }
    if (n->config.auth != RPC_AUTH_OFF) {
        flags |= PEERS_FLAG_TLS;
    }
    if (n->config.auth == RPC_AUTH_REQUIRED) {
        flags |= PEERS_FLAG_LOCKED;
    }
    return flags;
}

void state_frame(struct node *n, struct peer *p, bool whole)
{
    struct peers *ps = n->peers;
    struct peer_head head = peers_head(n, p->node, PEER_STATE);
    struct peer_state *states;
    struct auth_stats auth;
    uint32_t count = 0, i;
    size_t mark;

    states = arena_alloc(&ps->arena_out, (n->groups_end + 1) * sizeof(*states));
    if (states == NULL) {
        return;
    }
    for (i = 0; i < n->groups_end; i++) {
        bool changed = (ps->changed[i / 64] >> (i % 64) & 1) != 0;
        struct raft_status status;

        if (n->groups[i] == NULL || (!changed && !(whole && node_leads(n, i)))) {
            continue;
        }
        group_raft_status(n->groups[i], &status);
        states[count] = (struct peer_state){.group = i,
                                            .leader = group_leader_node(n->groups[i]),
                                            .term = status.term,
                                            .applied = status.applied};
        if (group_can_show(n->groups[i])) {
            states[count].rev = group_rev(n->groups[i]);
        }
        count++;
    }
    head.flags = flags_of(n);
    auth_stats_get(n, &auth);
    /* The revision of the users travels as one more state, after the groups. */
    if (auth.users_rev != 0 && !auth.is_behind && count < KV_GROUPS_MAX) {
        head.flags |= PEERS_FLAG_USERS;
        states[count++] = (struct peer_state){.applied = auth.users_rev};
    }
    mark = peer_frame_begin(&p->out.frames, &head);
    peer_state_encode(&p->out.frames, states, count);
    if (peer_frame_end(&p->out.frames, mark) == 0) {
        ps->stats.frames_out++;
    }
    arena_reset(&ps->arena_out);
}

int state_take(struct node *n, struct peer *p, const struct peer_frame *f)
{
    struct peers *ps = n->peers;
    struct peer_state *states;
    uint32_t count, i;
    int rc = peer_state_decode(&ps->decoder, f->body, &ps->arena, &states, &count);

    if (rc != 0) {
        return rc;
    }
    p->wants_to_lead = (f->head.flags & PEERS_FLAG_LEAD) != 0;
    p->asks_to_spread = (f->head.flags & PEERS_FLAG_SPREAD) != 0;
    p->is_spreading = (f->head.flags & PEERS_FLAG_SPREADING) != 0;
    p->is_stuck = (f->head.flags & PEERS_FLAG_STUCK) != 0;
    p->allows_tunnels = (f->head.flags & PEERS_FLAG_TUNNELS) != 0;
    unread_take(n, p, (f->head.flags & PEERS_FLAG_UNREAD) != 0);
    p->has_told_auth = true;
    if ((f->head.flags & PEERS_FLAG_LOCKED) != 0) {
        p->auth = RPC_AUTH_REQUIRED;
    } else if ((f->head.flags & PEERS_FLAG_TLS) != 0) {
        p->auth = RPC_AUTH_OPTIONAL;
    } else {
        p->auth = RPC_AUTH_OFF;
    }
    if ((f->head.flags & PEERS_FLAG_PREV) != 0) {
        n->hooks->peer_wants_prev_values(n);
    }
    /* With this flag, the last state is the revision of the users, not a group. */
    if ((f->head.flags & PEERS_FLAG_USERS) != 0 && count > 0) {
        auth_users_rev_seen(n, states[--count].applied);
    }
    for (i = 0; i < count; i++) {
        const struct peer_state *s = &states[i];

        if (s->group >= KV_GROUPS_MAX) {
            return KV_EPROTO;
        }
        leader_cache_heard(n, p->node, s->group, s->leader, s->term);
        if (s->rev != 0) {
            atomic_reads_observe(n, s->group, s->rev);
        }
        if (s->leader == n->config.id && node_group(n, s->group) != NULL) {
            group_on_peer_applied(node_group(n, s->group), p->node, s->applied);
        }
    }
    return 0;
}
