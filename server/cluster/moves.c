/* server/cluster/moves.c - measures replica moves at the leader, and reports them at
 * any node. */
#include "server/cluster/moves.h"

#include <stdio.h>

#include "common/base/step_size.h"
#include "rpc/feature_level.h"
#include "server/cluster/reconcile.h"
#include "server/cluster/status_broadcast.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "server/node_parts.h"

/* The move of a group that this node leads. */
struct progress {
    raft_term term;    /* The other fields are valid in this term. */
    uint64_t began_ms; /* 0 if there is no move. */
    uint64_t moved_ms;
    uint64_t progress_count; /* Changes whenever the move progresses. */
    uint64_t copied;
    uint32_t flags; /* PEER_STATUS_COPYING, PEER_STATUS_WAITING */
};

struct moves {
    struct progress groups[KV_GROUPS_MAX];
    uint64_t bytes_copied;
};

NODE_SERVICE_STATE(moves);

/* ---- source and destination ---- */

/* Lists the nodes of the replicas in `ids` that are not in `others`, and returns their
 * count. Skips replicas on lost disks. */
static uint32_t nodes_without(const struct map *map, const raft_id *ids, uint32_t count,
                              const raft_id *others, uint32_t others_count,
                              uint32_t *out)
{
    uint32_t found = 0;

    for (uint32_t i = 0; i < count && found < KV_REPLICAS_MAX; i++) {
        uint32_t node = map_node_of_meta(map, ids[i]);

        if (node != 0 && !members_list_has(others, others_count, ids[i])) {
            members_list_add(out, &found, node);
        }
    }
    return found;
}

/* Derives a move from a group's status. Returns false if the status shows none. */
static bool move_of(const struct map *map, const struct peer_status_group *g,
                    struct desired_config *desired, struct rpc_move *out)
{
    if (g->voters_count == 0 ||
        !desired_config_of(map, g->group, g->voters, g->voters_count, desired)) {
        return false;
    }
    *out = (struct rpc_move){.group = g->group,
                             .age_ms = g->age_ms,
                             .still_ms = g->still_ms,
                             .bytes = g->bytes,
                             .copied = g->copied};
    out->from_count = nodes_without(map, g->voters, g->voters_count, desired->voters,
                                    desired->voters_count, out->from);
    out->to_count = nodes_without(map, desired->voters, desired->voters_count,
                                  g->voters, g->voters_count, out->to);
    return out->to_count > 0 || g->voters_count != desired->voters_count ||
           (g->flags & PEER_STATUS_JOINT) != 0;
}

/* ---- scheduling ---- */

static bool is_large(const struct peer_status_group *g)
{
    return g->group != NODE_META_GROUP && g->bytes > step_size(MOVES_SMALL_BYTES);
}

/* Counts the large groups that are being copied to the node or are queued before
 * `group`. Leaders compute this independently; if their statuses differ, one extra copy
 * runs for a while. */
static uint32_t ahead_of(const struct node *n, group_id group, uint32_t node)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < n->map.groups_count && count < MOVES_AT_A_TIME; i++) {
        const struct map_group *other = &n->map.groups[i];
        raft_id replica = map_replica_on_node(other, node);
        struct peer_status_group g;

        if (other->id == group || replica == 0 ||
            !status_broadcast_of_group(n, other->id, &g)) {
            continue;
        }
        if (is_large(&g) && !members_list_has(g.voters, g.voters_count, replica) &&
            g.still_ms < MOVES_STUCK_MS &&
            ((g.flags & PEER_STATUS_COPYING) != 0 || other->id < group)) {
            count++;
        }
    }
    return count;
}

static bool must_wait(const struct node *n, const struct peer_status_group *g,
                      const struct rpc_move *move)
{
    bool waits = false;

    for (uint32_t i = 0; is_large(g) && i < move->to_count; i++) {
        waits = waits || ahead_of(n, g->group, move->to[i]) >= MOVES_AT_A_TIME;
    }
    return waits;
}

/* ---- at the leader ---- */

/* Estimates how much of `bytes` a learner has, from its snapshot or its log
 * position. */
static uint64_t copied_to(const struct raft_status *s, const struct raft_peer_status *p,
                          uint64_t bytes)
{
    uint64_t part = p->in_snapshot ? p->snapshot_stored : p->match;
    uint64_t whole = p->in_snapshot ? p->snapshot_bytes : s->commit;

    if (whole == 0) {
        return 0;
    }
    if (part >= whole) {
        return bytes;
    }
    return (uint64_t)((double)bytes * ((double)part / (double)whole));
}

/* Updates out->flags and out->copied from the learners. Returns the new progress
 * count. */
static uint64_t learners_measure(const struct node *n,
                                 const struct peer_status_group *g,
                                 const struct desired_config *desired,
                                 const struct raft_status *s, struct progress *out)
{
    uint64_t copied = g->bytes;
    raft_index progress_count;

    (void)raft_config_get(group_raft(n->groups[g->group]), &progress_count);
    out->flags = 0;
    for (uint32_t i = 0; i < s->peers_count; i++) {
        const struct raft_peer_status *p = &s->peers[i];

        if (members_list_has(desired->voters, desired->voters_count, p->id) &&
            !members_list_has(g->voters, g->voters_count, p->id)) {
            uint64_t has = copied_to(s, p, g->bytes);

            out->flags = PEER_STATUS_COPYING;
            copied = KV_MIN(copied, has);
            /* A learner that merely keeps up with new writes is not making progress. */
            if (out->copied == 0 || has < g->bytes - g->bytes / 100) {
                progress_count += p->match + p->snapshot_stored;
            }
        }
    }
    if (out->flags != 0 && copied > out->copied) {
        n->moves->bytes_copied += copied - out->copied;
        out->copied = copied;
    }
    return progress_count;
}

bool moves_update(struct node *n, group_id group, const struct desired_config *desired)
{
    struct progress *p = &n->moves->groups[group];
    uint32_t flags = p->flags;
    struct peer_status_group g;
    struct desired_config same;
    struct raft_status status;
    struct rpc_move move;
    uint64_t progress_count;

    (void)status_broadcast_of_group(n, group, &g);
    group_raft_status(n->groups[group], &status);
    if (!move_of(&n->map, &g, &same, &move)) {
        *p = (struct progress){0};
        return true;
    }
    if (p->began_ms == 0 || p->term != status.term) {
        *p = (struct progress){.term = status.term, .began_ms = n->now_ms};
    }
    progress_count = learners_measure(n, &g, desired, &status, p);
    if (p->flags == 0 && must_wait(n, &g, &move)) {
        p->flags = PEER_STATUS_WAITING;
        p->began_ms = n->now_ms;
    }
    if (progress_count != p->progress_count || p->began_ms == n->now_ms) {
        p->progress_count = progress_count;
        p->moved_ms = n->now_ms;
    }
    if (p->flags != flags) {
        peers_tell_state(n);
    }
    return p->flags != PEER_STATUS_WAITING;
}

void moves_status_fill(const struct node *n, group_id group,
                       struct peer_status_group *out)
{
    const struct progress *p = &n->moves->groups[group];

    if (p->began_ms != 0) {
        out->flags |= p->flags;
        out->copied = KV_MIN(p->copied, out->bytes);
        out->age_ms = (uint32_t)KV_MIN(n->now_ms - p->began_ms, (uint64_t)UINT32_MAX);
        out->still_ms = (uint32_t)KV_MIN(n->now_ms - p->moved_ms, (uint64_t)UINT32_MAX);
    }
}

uint64_t moves_bytes_copied(const struct node *n)
{
    return n->moves->bytes_copied;
}

/* ---- at any node ---- */

const char *moves_node_trouble(const struct node *n, uint32_t node)
{
    const struct map_node *m = map_node_find(&n->map, node);

    if (m != NULL && m->state == MAP_JOINING) {
        return "has not joined yet; start it";
    }
    if (peers_blank(n, node) != 0 && !peers_is_up(n, node)) {
        return "has an empty disk; run kvctl node replace";
    }
    if (peers_silent_ms(n, node) >= STATUS_BROADCAST_FRESH_MS) {
        return "is unreachable; start it, or check the network";
    }
    if (status_broadcast_is_full(n, node)) {
        return "is full; free disk space";
    }
    return NULL;
}

/* Sets out->why and returns true if the cause of a stuck move is known. */
static bool cause_of(const struct node *n, const struct desired_config *desired,
                     struct move *out)
{
    uint32_t nodes[2 * KV_REPLICAS_MAX];
    uint32_t count = out->told.to_count; /* Destinations first. */

    memcpy(nodes, out->told.to, count * sizeof *nodes);
    count += nodes_without(&n->map, desired->voters, desired->voters_count, NULL, 0,
                           &nodes[count]);
    for (uint32_t i = 0; i < count; i++) {
        const char *trouble = moves_node_trouble(n, nodes[i]);

        if (trouble != NULL) {
            (void)snprintf(out->why, sizeof out->why, "node %u %s", nodes[i], trouble);
            return true;
        }
    }
    return false;
}

static enum moves_state state_of(const struct node *n,
                                 const struct peer_status_group *g, bool is_led,
                                 const struct desired_config *desired, struct move *out)
{
    if (!is_led) {
        out->told.still_ms = (uint32_t)KV_MIN(status_broadcast_age_ms(n, g->group),
                                              (uint64_t)UINT32_MAX);
    }
    if (out->told.still_ms >= MOVES_STUCK_MS && !is_led) {
        (void)snprintf(out->why, sizeof out->why,
                       "the group has no leader; start the nodes that are down");
        return MOVE_STUCK;
    }
    if (out->told.still_ms >= MOVES_STUCK_MS && cause_of(n, desired, out)) {
        return MOVE_STUCK;
    }
    if (out->told.still_ms >= MOVES_SLOW_MS) {
        (void)snprintf(out->why, sizeof out->why,
                       "unknown cause; check the log of the group's leader");
        return MOVE_STUCK;
    }
    if (out->told.to_count == 0) {
        return MOVE_VOTING;
    }
    return (g->flags & PEER_STATUS_COPYING) != 0 ? MOVE_COPYING : MOVE_WAITING;
}

bool moves_next(const struct node *n, group_id *io_group, struct move *out)
{
    const struct map *map = &n->map;

    while (n->map_known && map->groups_count > 0 &&
           *io_group <= map->groups[map->groups_count - 1].id) {
        struct peer_status_group g;
        struct desired_config desired;
        bool is_led = status_broadcast_of_group(n, (*io_group)++, &g);

        /* The local replica may be more recent than the broadcast. */
        if (move_of(map, &g, &desired, &out->told) &&
            (node_group(n, g.group) == NULL || !reconcile_matches_map(n, g.group))) {
            out->why[0] = '\0';
            out->state = state_of(n, &g, is_led, &desired, out);
            out->told.state = kv_bytes_str(moves_state_word(out->state));
            out->told.why = kv_bytes_str(out->why);
            return true;
        }
    }
    return false;
}

uint32_t moves_replicas_missing(const struct node *n)
{
    uint32_t missing = 0;

    for (uint32_t i = 0; n->map_known && i < n->map.groups_count; i++) {
        const struct map_group *wanted = &n->map.groups[i];
        uint32_t lacks = KV_MAX(n->map.copies, (uint32_t)wanted->replicas_count);
        struct peer_status_group g;

        (void)status_broadcast_of_group(n, wanted->id, &g);
        for (uint32_t r = 0; r < wanted->replicas_count; r++) {
            if (members_list_has(g.voters, g.voters_count,
                                 wanted->replicas[r].replica)) {
                lacks--;
            }
        }
        if (g.voters_count > 0) { /* Otherwise the group has not reported yet. */
            missing += lacks;
        }
    }
    return missing;
}

const char *moves_state_word(enum moves_state state)
{
    static const char *const words[MOVE_STATES_COUNT] = {
#define MOVE_STATE_WORD(name, word) [name] = (word),
        MOVE_STATE_MAP(MOVE_STATE_WORD)
#undef MOVE_STATE_WORD
    };

    return words[state];
}
