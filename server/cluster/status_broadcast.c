/* server/cluster/status_broadcast.c - the STATUS frame, and the latest status of each
 * group and node. */
#include "server/cluster/status_broadcast.h"

#include "rpc/feature_level.h"
#include "server/cluster/cluster_map.h"
#include "server/cluster/heal.h"
#include "server/cluster/reconcile.h"
#include "server/cluster/recovery_point.h"
#include "server/cluster/moves.h"
#include "server/group/group.h"
#include "server/latency.h"
#include "server/peer/peers_parts.h"
#include "server/node_parts.h"

enum {
    LATENCY_UPDATE_MS = 200,
};

struct status_node {
    uint32_t id;
    uint32_t missed;
    bool is_full;
    uint64_t heard_ms;
    uint64_t incarnation; /* Of the data directory that has the next one. */
    uint64_t stored_epoch;
    uint32_t commit_ms;
};

struct status_broadcast {
    struct peer_status_group groups[KV_GROUPS_MAX];
    uint64_t heard_ms[KV_GROUPS_MAX]; /* 0: never. */
    uint64_t epochs[KV_GROUPS_MAX];   /* Of the map that the reporting leader had. */
    struct status_node nodes[KV_NODES_MAX]; /* By position (nodes.h). */
    uint64_t known_revs[KV_GROUPS_MAX];
    struct peer_status_move move;
    uint64_t move_ms;   /* When that was received. */
    uint32_t commit_ms; /* Of the slowest group that this node leads. */
    uint64_t update_ms; /* When that is computed again. */
};

NODE_SERVICE_STATE(status_broadcast);

/* ---- groups ---- */

static void of_replica(const struct node *n, group_id group,
                       struct peer_status_group *out)
{
    const struct raft_config *c = group_config(n->groups[group]);

    *out = (struct peer_status_group){
        .group = group,
        .version = group_version(n->groups[group]),
        .rev = group_rev(n->groups[group]),
        .w = c->w,
        .bytes = group_state_meta(n->groups[group])->rows_bytes,
        .voters_count = c->voters_count};
    if (c->voters_old_count > 0) {
        out->flags |= PEER_STATUS_JOINT;
    }
    if (n->map.job != MAP_JOB_NONE && group_is_drained(n->groups[group])) {
        out->flags |= PEER_STATUS_DRAINED;
    }
    memcpy(out->voters, c->voters, sizeof out->voters);
}

uint64_t status_broadcast_age_ms(const struct node *n, group_id group)
{
    if (node_leads(n, group)) {
        return 0;
    }
    return n->now_ms - KV_MAX(n->status_broadcast->heard_ms[group], n->start_ms);
}

uint64_t status_broadcast_epoch(const struct node *n, group_id group)
{
    return node_leads(n, group) ? n->map.epoch : n->status_broadcast->epochs[group];
}

bool status_broadcast_of_group(const struct node *n, group_id group,
                               struct peer_status_group *out)
{
    const struct group *here = node_group(n, group);
    bool is_fresh = n->status_broadcast->heard_ms[group] != 0 &&
                    status_broadcast_age_ms(n, group) < STATUS_BROADCAST_FRESH_MS;

    if (node_leads(n, group)) {
        of_replica(n, group, out);
        if (reconcile_is_confirmed(n, group)) {
            out->flags |= PEER_STATUS_FOLLOWS;
        }
        moves_status_fill(n, group, out);
        return true;
    }
    if (!is_fresh && here != NULL && group_config(here)->voters_count > 0) {
        of_replica(n, group, out);
    } else {
        *out = n->status_broadcast->groups[group];
        out->group = group;
    }
    return is_fresh;
}

void status_broadcast_or_map_of_group(const struct node *n, group_id group,
                                      struct peer_status_group *out)
{
    const struct map_group *g = map_group_find(&n->map, (uint16_t)group);

    (void)status_broadcast_of_group(n, group, out);
    if (out->voters_count > 0 || g == NULL || group == NODE_META_GROUP) {
        return;
    }
    for (; out->voters_count < g->replicas_count; out->voters_count++) {
        out->voters[out->voters_count] = g->replicas[out->voters_count].replica;
    }
}

/* ---- nodes ---- */

static struct status_node of_node(const struct node *n, uint32_t node)
{
    uint32_t at = node_position(n, node);

    if (at != UINT32_MAX && n->status_broadcast->nodes[at].id == node &&
        n->now_ms <
            n->status_broadcast->nodes[at].heard_ms + STATUS_BROADCAST_FRESH_MS) {
        return n->status_broadcast->nodes[at];
    }
    return (struct status_node){0};
}

bool status_broadcast_is_full(const struct node *n, uint32_t node)
{
    return node == n->config.id ? disk_no_space(n->disk) : of_node(n, node).is_full;
}

uint32_t status_broadcast_missed(const struct node *n, uint32_t node)
{
    return node == n->config.id ? heal_missed(n) : of_node(n, node).missed;
}

void status_broadcast_tick(struct node *n)
{
    struct status_broadcast *s = n->status_broadcast;

    if (n->now_ms < s->update_ms) {
        return;
    }
    s->update_ms = n->now_ms + LATENCY_UPDATE_MS;
    s->commit_ms = 0;
    for (group_id id = 0; id < n->groups_end; id++) {
        if (n->groups[id] != NULL) {
            uint32_t ms = group_commit_ms(n->groups[id]);

            s->commit_ms = KV_MAX(s->commit_ms, ms);
        }
    }
    n->commit_ms = s->commit_ms;
    for (uint32_t i = 0; i < n->nodes_end; i++) {
        /* An impaired node's status is old, and its groups have other leaders. */
        if (n->now_ms < s->nodes[i].heard_ms + STATUS_BROADCAST_FRESH_MS &&
            !peers_node_is_impaired(n, s->nodes[i].id)) {
            n->commit_ms = KV_MAX(n->commit_ms, s->nodes[i].commit_ms);
        }
    }
}

/* ---- resharding ---- */

/* Only the source of the current move waits for the status of nodes. */
static void source_notify(struct node *n)
{
    struct group *source = n->map.move.id != 0 ? node_group(n, n->map.move.from) : NULL;

    if (source != NULL) {
        group_on_reshard(source);
        node_group_touch(n, n->map.move.from);
    }
}

void status_broadcast_now(struct node *n)
{
    peers_tell_state(n);
    source_notify(n);
}

/* Returns true if the node is known to have stored a map of at least this epoch. */
static bool has_stored_map(const struct node *n, const struct map_node *node,
                           uint64_t epoch)
{
    uint32_t at = node_position(n, node->id);
    const struct status_node *s;

    if (node->id == n->config.id) {
        return cluster_map_stored_epoch(n) >= epoch;
    }
    if (node->state == MAP_JOINING) {
        return true; /* It has no disk yet that could keep an older map. */
    }
    if (at == UINT32_MAX) {
        return false;
    }
    s = &n->status_broadcast->nodes[at];
    return s->id == node->id && s->incarnation == node->incarnation &&
           s->stored_epoch >= epoch;
}

uint32_t status_broadcast_lacks_map(const struct node *n, uint64_t epoch)
{
    for (uint32_t i = 0; i < n->map.nodes_count; i++) {
        if (!has_stored_map(n, &n->map.nodes[i], epoch)) {
            return n->map.nodes[i].id;
        }
    }
    return 0;
}

static bool own_move(const struct node *n, struct peer_status_move *out)
{
    const struct group *source =
        n->map.move.id != 0 ? node_group(n, n->map.move.from) : NULL;

    return source != NULL && group_move_progress(source, out);
}

bool status_broadcast_of_move(const struct node *n, struct peer_status_move *out)
{
    const struct status_broadcast *s = n->status_broadcast;

    if (own_move(n, out)) {
        return out->id == n->map.move.id;
    }
    *out = s->move;
    return s->move.id != 0 && s->move.id == n->map.move.id &&
           n->now_ms < s->move_ms + STATUS_BROADCAST_FRESH_MS;
}

static bool version_is_mapped(const struct node *n, group_id group, uint64_t version)
{
    const struct map_group *g = map_group_find(&n->map, (uint16_t)group);

    return g != NULL && version <= g->version;
}

uint64_t status_broadcast_known_rev(const struct node *n, group_id group)
{
    const struct group *here = node_group(n, group);
    uint64_t rev = n->status_broadcast->known_revs[group];

    if (here == NULL || !version_is_mapped(n, group, group_version(here))) {
        return rev;
    }
    return KV_MAX(rev, group_rev(here));
}

/* ---- frames ---- */

static bool shares_group(const struct node *n, uint32_t node)
{
    for (group_id id = NODE_META_GROUP + 1; id < n->groups_end; id++) {
        if (n->groups[id] != NULL && node_replica_on(n, id, node) != 0) {
            return true;
        }
    }
    return false;
}

static void ticket_take(struct node *n, uint32_t from, uint64_t ticket)
{
    struct checkpoint_turns *turns = &n->checkpoint_turns;
    struct checkpoint_peer peer = {.node = from,
                                   .until_ms = n->now_ms + STATUS_BROADCAST_FRESH_MS};

    if (ticket != 0 && shares_group(n, from) && !peers_is_slow(n, from)) {
        peer.ticket = ticket;
    }
    checkpoint_turns_heard(turns, node_position(n, from), peer);
    if (checkpoint_turns_ticket(turns) != 0) {
        node_group_touch(n, turns->first);
    }
}

void status_broadcast_frame(struct node *n, struct peer *p)
{
    struct peer_head head = peers_head(n, p->node, PEER_STATUS);
    struct peer_status status = {.epoch = n->map.epoch,
                                 .is_full = disk_no_space(n->disk)};
    size_t mark;

    if (!n->map_known) {
        return;
    }
    status.missed = heal_missed(n);
    status.stored_epoch = cluster_map_stored_epoch(n);
    (void)own_move(n, &status.move);
    status.point = recovery_point_record(n);
    status.checkpoint_ticket = checkpoint_turns_ticket(&n->checkpoint_turns);
    status.commit_ms = n->status_broadcast->commit_ms;
    status.groups =
        arena_alloc(&n->peers->arena_out, (n->groups_end + 1) * sizeof *status.groups);
    for (group_id id = 0; status.groups != NULL && id < n->groups_end; id++) {
        if (node_leads(n, id)) {
            (void)status_broadcast_of_group(n, id,
                                            &status.groups[status.groups_count++]);
            n->status_broadcast->groups[id] = status.groups[status.groups_count - 1];
            n->status_broadcast->heard_ms[id] = n->now_ms;
        }
    }
    mark = peer_frame_begin(&p->out.frames, &head);
    peer_status_encode(&p->out.frames, &status);
    if (peer_frame_end(&p->out.frames, mark) == 0) {
        n->peers->stats.frames_out++;
    }
    arena_reset(&n->peers->arena_out);
}

/* A full disk makes the sweeps of receipts due, so the groups need new timers. */
static void peer_full_note(struct node *n)
{
    for (group_id id = 0; n->now_ms >= n->peer_full_ms && id < n->groups_end; id++) {
        if (node_group(n, id) != NULL) {
            node_group_touch(n, id);
        }
    }
    n->peer_full_ms = n->now_ms + STATUS_BROADCAST_FRESH_MS;
}

int status_broadcast_take(struct node *n, uint32_t from, struct kv_bytes body)
{
    struct peer_status status;
    int rc = peer_status_decode(&n->peers->decoder, body, &n->peers->arena, &status);

    if (rc != 0) {
        return rc;
    }
    n->status_broadcast->nodes[node_position(n, from)] =
        (struct status_node){from,
                             status.missed,
                             status.is_full,
                             n->now_ms,
                             peers_find(n->peers, from)->incarnation,
                             status.stored_epoch,
                             KV_MIN(status.commit_ms, (uint32_t)LATENCY_MS_MAX)};
    if (status.is_full) {
        peer_full_note(n);
    }
    /* A late status may still describe an earlier move. */
    if (status.move.id != 0 && status.move.id >= n->status_broadcast->move.id) {
        n->status_broadcast->move = status.move;
        n->status_broadcast->move_ms = n->now_ms;
    }
    ticket_take(n, from, status.checkpoint_ticket);
    recovery_point_merge(n, status.point);
    source_notify(n);
    for (uint32_t i = 0; i < status.groups_count; i++) {
        const struct peer_status_group *g = &status.groups[i];

        n->status_broadcast->groups[g->group] = *g;
        n->status_broadcast->heard_ms[g->group] = n->now_ms;
        n->status_broadcast->epochs[g->group] = status.epoch;
        /* A newer version belongs to a handoff that this node's map lacks. */
        if (version_is_mapped(n, g->group, g->version)) {
            uint64_t *known = &n->status_broadcast->known_revs[g->group];

            *known = KV_MAX(*known, g->rev);
        }
        if ((g->flags & PEER_STATUS_FOLLOWS) != 0) {
            reconcile_reported(n, g->group, status.epoch);
        }
    }
    return 0;
}
