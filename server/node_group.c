/* server/node_group.c - the node's replicas: opening, flushing, who hosts what. */
#include <stdio.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/feature/group_time.h"
#include "server/cluster/balance.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/reconcile.h"
#include "server/cluster/status_broadcast.h"
#include "server/recovery/rollback_detect.h"
#include "server/group/group.h"
#include "server/history/history_disk.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"
#include "server/cluster/replica_gc.h"
#include "server/request/router.h"
#include "server/cluster/leader_cache.h"

enum {
    NODE_DELTA_BYTES = 16 * 1024 * 1024,
    NODE_TAIL_BYTES_MAX = 1024 * 1024, /* Of one group, unless the config says else. */
};

bool node_bits_next(const uint64_t *bits, uint32_t *cursor, group_id *out)
{
    uint32_t first = *cursor / 64;

    /* Unrolled, because each event loop iteration searches several empty sets. */
#pragma GCC unroll 32
    for (uint32_t word = 0; word < NODE_GROUP_WORDS; word++) {
        uint64_t rest = bits[word];

        if (rest == 0 || word < first) {
            continue;
        }
        rest &= word == first ? UINT64_MAX << (*cursor % 64) : UINT64_MAX;
        if (rest != 0) {
            *out = word * 64 + (uint32_t)__builtin_ctzll(rest);
            *cursor = *out + 1;
            return true;
        }
    }
    *cursor = NODE_GROUP_WORDS * 64;
    return false;
}

/* ---- who hosts what ---- */

/* The map's row of a group, NULL when there is none. */
static const struct map_group *node_map_group(const struct node *n, group_id id)
{
    return n->map_known && id < KV_GROUPS_MAX ? map_group_find(&n->map, (uint16_t)id)
                                              : NULL;
}

uint32_t node_of_replica(const struct node *n, group_id group, raft_id replica)
{
    const struct map_group *g;

    if (n->map_known) {
        return map_node_of_meta(&n->map, replica); /* In all groups it is the same. */
    }
    if (group == NODE_META_GROUP) {
        return node_position(n, replica) == UINT32_MAX ? 0 : replica;
    }
    g = node_map_group(n, group);
    return g == NULL ? 0 : map_node_of_replica(g, replica);
}

raft_id node_replica_on(const struct node *n, group_id group, uint32_t node)
{
    const struct map_group *g;

    if (group == NODE_META_GROUP && n->map_known) {
        const struct map_node *m = map_node_find(&n->map, node);

        return m == NULL ? 0 : m->meta;
    }
    if (group == NODE_META_GROUP && node == n->config.id && bootstrap_replica(n) != 0) {
        return bootstrap_replica(n);
    }
    if (group == NODE_META_GROUP) {
        return node_position(n, node) == UINT32_MAX ? 0 : node;
    }
    g = node_map_group(n, group);
    return g == NULL ? 0 : map_replica_wanted(&n->map, g, node);
}

raft_id node_own_replica(const struct node *n, group_id group)
{
    const struct map_node *self =
        n->map_known ? map_node_find(&n->map, n->config.id) : NULL;

    return self != NULL ? self->meta : node_replica_on(n, group, n->config.id);
}

bool node_is_in_meta(const struct node *n, uint32_t node)
{
    raft_id replica = node_replica_on(n, NODE_META_GROUP, node);
    struct desired_config wish;

    return !n->map_known ||
           !desired_config_of(&n->map, NODE_META_GROUP, NULL, 0, &wish) ||
           members_list_has(wish.voters, wish.voters_count, replica) ||
           members_list_has(wish.learners, wish.learners_count, replica);
}

bool node_group_is_unwanted(const struct node *n, group_id id)
{
    const struct map_node *self;

    if (n->groups[id] == NULL || !n->map_known) {
        return false;
    }
    if (id != NODE_META_GROUP) {
        return node_replica_on(n, id, n->config.id) == 0;
    }
    self = map_node_find(&n->map, n->config.id); /* One that leaves takes it along. */
    return self != NULL && self->state == MAP_HERE && !node_is_in_meta(n, self->id);
}

/* ---- opening ---- */

/* The replicas that `meta` began with: all founders, if a group can have so many. The
 * flags of a node that was let in later say nothing of them. */
static void config_of_meta(const struct node *n, struct raft_config *out)
{
    uint32_t count = n->config.nodes_count <= RAFT_REPLICAS_MAX
                         ? n->config.nodes_count
                         : (uint32_t)DESIRED_CONFIG_META_REPLICAS_MAX;
    uint32_t i;

    *out = (struct raft_config){0};
    for (i = 0; i < count && bootstrap_replica(n) == 0; i++) {
        if (i < DESIRED_CONFIG_META_VOTERS_MAX) {
            out->voters[out->voters_count++] = n->config.nodes[i].id;
        } else {
            out->learners[out->learners_count++] = n->config.nodes[i].id;
        }
    }
}

/* The voters that the group began with. */
static void config_of_map_group(const struct map_group *g, struct raft_config *out)
{
    *out = (struct raft_config){.w = g->w};
    for (uint32_t i = 0; i < g->bootstrap_nodes_count; i++) {
        raft_id id = g->bootstrap_nodes[i];
        uint32_t at = out->voters_count++;

        for (; at > 0 && out->voters[at - 1] > id; at--) {
            out->voters[at] = out->voters[at - 1];
        }
        out->voters[at] = id;
    }
}

/* What a replica without a log goes by. One that came later than the group waits until
 * it is told: who votes today says nothing of the log's beginning. */
static void config_initial(const struct node *n, group_id id, raft_id self,
                           struct raft_config *out)
{
    if (id == NODE_META_GROUP) {
        config_of_meta(n, out);
    } else if (node_map_group(n, id) == NULL) {
        *out = (struct raft_config){0}; /* It is retired. */
    } else {
        config_of_map_group(node_map_group(n, id), out);
    }
    if (!members_list_has(out->voters, out->voters_count, self) &&
        !members_list_has(out->learners, out->learners_count, self)) {
        *out = (struct raft_config){0};
    }
}

/* What followers need again soon; what is older they are read from the log. */
static size_t tail_share(const struct node *n)
{
    return KV_MIN(n->config.memory_bytes_max / 8 / (node_data_groups_count(n) + 1),
                  (size_t)NODE_TAIL_BYTES_MAX);
}

/* A group has two rings for the entries in flight. They are made smaller if those of
 * all groups would take more than half of the budget, but still hold one whole
 * message. */
static void rings_fit(const struct node *n, struct group_limits *l)
{
    size_t share = n->config.memory_bytes_max / 2 / (node_data_groups_count(n) + 1);

    while (l->raft.window > RAFT_ENTRIES_MAX &&
           l->raft.window * sizeof(struct raft_meta) + l->ring_max * sizeof(void *) >
               share) {
        l->raft.window /= 2;
        l->ring_max = KV_MIN(l->ring_max, l->raft.window);
    }
}

/* Continues the history on disk, and its times, at the group's applied entry. */
static void history_resume(struct node *n, struct group *g)
{
    uint64_t end_ms;

    history_disk_open(n->history_disk, group_id_get(g), group_history_point(g));
    end_ms = history_disk_end_ms(n->history_disk, group_id_get(g));
    if (end_ms != 0) {
        group_time_wall_resume(g, end_ms);
    }
}

int node_group_open(struct node *n, group_id id)
{
    struct group_options o = {
        .id = id,
        .self = node_own_replica(n, id),
        .election_timeout_ms = n->config.election_timeout_ms,
        .heartbeat_ms = n->config.heartbeat_ms,
        .log_window = n->config.log_window,
        .log_bytes_max = n->config.log_bytes_max,
        .delta_bytes_max = n->config.delta_bytes_max != 0 ? n->config.delta_bytes_max
                                                          : NODE_DELTA_BYTES,
        .tail_bytes_max =
            n->config.tail_bytes_max != 0 ? n->config.tail_bytes_max : tail_share(n),
        .checkpoint_ms_max = n->config.checkpoint_ms_max,
        .limits = n->config.limits,
    };
    struct group *g = NULL;
    int rc;

    KV_ASSERT(id < n->groups_cap && n->groups[id] == NULL);
    KV_ASSERT(o.self != 0);
    rings_fit(n, &o.limits);
    config_initial(n, id, o.self, &o.initial);
    rc = group_open(n, &o, &g);
    if (rc != 0) {
        node_log(n, LOG_ERROR, "group=%u node=%u open=failed error=%s", id,
                 n->config.id, kv_err_name(rc));
        return rc;
    }
    n->groups[id] = g;
    history_resume(n, g);
    n->groups_end = KV_MAX(n->groups_end, id + 1);
    node_group_touch(n, id);
    balance_expect_election(n);
    if (n->timing.trip_ms != 0 || n->timing.commit_ms != 0 ||
        n->timing.window_scale > 1 ||
        n->timing.election_timeout_ms > o.election_timeout_ms) {
        group_on_timing(g);
    }
    if (n->may_owe_jump) {
        rollback_detect_review(n);
    }
    return 0;
}

int node_meta_open(struct node *n)
{
    struct raft_config initial;
    struct log_state log;

    if (serving_forbids(n, SERVING_GROUPS)) {
        return 0;
    }
    config_initial(n, NODE_META_GROUP, node_own_replica(n, NODE_META_GROUP), &initial);
    if (initial.voters_count == 0 &&
        n->store->ops->log_load(n->store, NODE_META_GROUP, &log) == 0 &&
        log.last.pos.index == 0) {
        return 0;
    }
    return node_group_open(n, NODE_META_GROUP);
}

/* True unless replica_gc.h has deleted the replica. One whose rows are damaged still
 * stores entries and votes. */
static bool has_replica(const struct node *n, group_id id)
{
    struct state_meta state;
    int rc = n->store->ops->state_load(n->store, id, &state);

    return rc == 0 || (rc == KV_EDAMAGED && state.rows_count != STATE_ROWS_DROPPED);
}

/* May the group still count on a replica here that the map does not list? On one that
 * was open when the node ended, and on a founder's that has nothing yet. */
static bool may_be_needed(const struct node *n, const struct map_group *g)
{
    struct log_state log;

    return !reconcile_is_confirmed(n, g->id) &&
           n->store->ops->log_load(n->store, g->id, &log) == 0 &&
           (log.last.pos.index > 0 ||
            members_list_has(g->bootstrap_nodes, g->bootstrap_nodes_count,
                             node_own_replica(n, g->id))) &&
           has_replica(n, g->id);
}

/* Opens what is left of retired groups, so that replica_gc.h deletes it. */
static int retired_open(struct node *n)
{
    struct log_state log;
    int rc = 0;

    for (group_id id = 1; rc == 0 && id <= n->map.last_group; id++) {
        if (map_group_is_retired(&n->map, id) && n->groups[id] == NULL &&
            n->store->ops->log_load(n->store, id, &log) == 0 &&
            log.last.pos.index > 0 && has_replica(n, id)) {
            rc = node_group_open(n, id);
        }
    }
    return rc;
}

int node_groups_open(struct node *n, bool is_start)
{
    int rc = 0;

    if (serving_forbids(n, SERVING_GROUPS)) {
        return 0;
    }
    if (n->map_known && n->groups[NODE_META_GROUP] == NULL &&
        !replica_gc_is_deleting(n, NODE_META_GROUP) &&
        node_is_in_meta(n, n->config.id)) {
        rc = node_group_open(n, NODE_META_GROUP);
    }
    for (uint32_t i = 0; rc == 0 && n->map_known && i < n->map.groups_count; i++) {
        const struct map_group *g = &n->map.groups[i];

        if (g->id != NODE_META_GROUP && n->groups[g->id] == NULL &&
            !replica_gc_is_deleting(n, g->id) &&
            (map_replica_wanted(&n->map, g, n->config.id) != 0 ||
             may_be_needed(n, g))) {
            rc = node_group_open(n, g->id);
        }
        if (rc == 0 && is_start && n->groups[g->id] != NULL) {
            group_announce_map(n->groups[g->id]);
        }
    }
    return rc == 0 && is_start ? retired_open(n) : rc;
}

bool node_group_leave(struct node *n, group_id id)
{
    struct group *g = n->groups[id];

    if (!group_is_idle(g) || n->hooks->watches_count(n, id) > 0) {
        return false;
    }
    n->groups[id] = NULL;
    balance_note(n, id, false);
    group_leave(g);
    /* Its deadlines are forgotten at the end of the turn. */
    n->flushed[id / 64] |= (uint64_t)1 << (id % 64);
    return true;
}

void node_groups_close(struct node *n)
{
    uint32_t i;

    for (i = n->groups_cap; i-- > 0;) {
        if (n->groups[i] != NULL) {
            struct group *g = n->groups[i];

            n->groups[i] = NULL;
            group_close(g);
        }
    }
}

/* ---- changes ---- */

bool node_leads(const struct node *n, group_id group)
{
    const struct group *g = node_group(n, group);

    return g != NULL && group_is_leader(g);
}

void node_group_changed(struct node *n, struct group *g)
{
    group_id id = group_id_get(g);
    uint32_t leader = group_leader_node(g);
    bool leads = group_is_leader(g);
    const char *why = group_step_down_take(g);
    struct raft_status status;
    static const char *const roles[] = {
        [RAFT_FOLLOWER] = "follower",
        [RAFT_PRE_CANDIDATE] = "pre_candidate",
        [RAFT_CANDIDATE] = "candidate",
        [RAFT_LEADER] = "leader",
    };

    group_raft_status(g, &status);
    /* Pre-votes come and go while a node is cut off: not worth a line each. */
    node_log(n,
             why != NULL || leader != 0 || status.role == RAFT_CANDIDATE ? LOG_INFO
                                                                         : LOG_DEBUG,
             "group=%u node=%u term=%llu became=%s leader=%u%s%s%s", id, n->config.id,
             (unsigned long long)status.term, roles[status.role], leader,
             why != NULL ? " stepped_down=yes why=\"" : "", why != NULL ? why : "",
             why != NULL ? "\"" : "");
    leader_cache_seen(n, id, leader, status.term);
    balance_note(n, id, leads);
    if (leads) {
        reconcile_leading(n, id);
    }
    peers_state_changed(n, id);
    router_wake(n, id);
    node_group_touch(n, id);
}

/* ---- status ---- */

/* In ascending order, whatever the numbers of their replicas are. */
static void voter_add(struct rpc_group_status *out, uint32_t node)
{
    uint32_t at = out->voters_count++;

    for (; at > 0 && out->voters[at - 1] > node; at--) {
        out->voters[at] = out->voters[at - 1];
    }
    out->voters[at] = node;
}

static void voters_take(const struct node *n, const raft_id *voters, uint32_t count,
                        uint32_t w, struct rpc_group_status *out)
{
    for (uint32_t i = 0; i < count && i < KV_ARRAY_COUNT(out->voters); i++) {
        uint32_t node = node_of_replica(n, out->id, voters[i]);

        if (node != 0) { /* Else it was replaced, and is on its way out. */
            voter_add(out, node);
        }
    }
    out->w = w != 0 ? w : count / 2 + 1;
}

/* Voters as node ids: from the replica's own log, else from the map or, of `meta`, from
 * its leader. */
static void status_voters(const struct node *n, group_id id,
                          struct rpc_group_status *out)
{
    const struct group *g = node_group(n, id);
    const struct map_group *mg =
        n->map_known ? map_group_find(&n->map, (uint16_t)id) : NULL;
    struct peer_status_group told;
    uint32_t i;

    if (g != NULL) {
        const struct raft_config *c = group_config(g);

        voters_take(n, c->voters, c->voters_count, c->w, out);
    } else if (mg != NULL) {
        for (i = 0; i < mg->replicas_count; i++) {
            out->voters[out->voters_count++] = mg->replicas[i].node;
        }
        out->w = mg->w != 0 ? mg->w : (uint32_t)mg->replicas_count / 2 + 1;
    } else if (id == NODE_META_GROUP && status_broadcast_of_group(n, id, &told)) {
        voters_take(n, told.voters, told.voters_count, told.w, out);
    }
}

void node_group_status(const struct node *n, group_id id, struct rpc_group_status *out)
{
    const struct group *g = node_group(n, id);
    struct raft_status status;

    *out = (struct rpc_group_status){.id = id, .leader = leader_cache_find(n, id)};
    if (g != NULL) {
        group_raft_status(g, &status);
        out->term = status.term;
        out->commit = status.commit;
        out->applied = status.applied;
    }
    status_voters(n, id, out);
}

/* ---- the turn ---- */

/* Wakes the groups whose reads waited for a ReadIndex round that has ended. */
static void read_round_resume(struct node *n)
{
    uint32_t cursor = 0;
    group_id id;

    if (n->read_round.until_ms > n->now_ms) {
        return;
    }
    while (node_bits_next(n->read_round.waiting, &cursor, &id)) {
        if (node_group(n, id) != NULL) {
            node_group_touch(n, id);
            group_on_read_round(node_group(n, id));
        }
    }
    memset(n->read_round.waiting, 0, sizeof n->read_round.waiting);
}

bool node_groups_flush(struct node *n)
{
    uint64_t todo[NODE_GROUP_WORDS];
    uint32_t cursor = n->flush_first;
    bool is_around = n->flush_first == 0;
    group_id id;
    bool any = false;

    read_round_resume(n);
    memcpy(todo, n->touched, sizeof(todo));
    memset(n->touched, 0, sizeof(n->touched));
    while (n->phase != NODE_HALTED) {
        struct group *g;

        if (!node_bits_next(todo, &cursor, &id)) {
            if (is_around) {
                break;
            }
            is_around = true; /* Those before the first one. */
            cursor = 0;
            continue;
        }
        todo[id / 64] &= ~((uint64_t)1 << (id % 64));
        g = node_group(n, id);
        if (g == NULL) {
            continue;
        }
        any = true;
        n->flushed[id / 64] |= (uint64_t)1 << (id % 64);
        if (group_is_dirty(g)) {
            group_flush(g);
        }
    }
    return any;
}

/* Deadlines of the groups that were flushed in this turn; the others keep theirs. */
void node_groups_settle(struct node *n)
{
    uint32_t cursor = 0;
    group_id id;

    while (node_bits_next(n->flushed, &cursor, &id)) {
        const struct group *g = node_group(n, id);
        uint64_t bit = (uint64_t)1 << (id % 64);

        timers_set(n->timers, id, g == NULL ? TIMERS_NEVER : group_deadline_ms(g));
        if (g != NULL && group_requests_count(g) > 0) {
            n->waiting[id / 64] |= bit;
        } else {
            n->waiting[id / 64] &= ~bit;
        }
    }
    memset(n->flushed, 0, sizeof(n->flushed));
    if (n->read_round.is_begun) {
        uint32_t trip_ms = n->timing.trip_ms;

        n->read_round.overlaps = trip_ms > 0 || !peers_any_is_near(n);
        n->read_round.until_ms =
            n->now_ms + (n->read_round.overlaps ? 1 + 2 * trip_ms / RAFT_READS_MAX
                                                : NODE_READ_ROUND_MS);
    }
    n->read_round.is_begun = false;
}

void node_groups_tick(struct node *n)
{
    uint32_t slot = timers_due(n->timers, 0, n->now_ms);
    uint32_t cursor = 0;
    group_id id;

    while (slot != UINT32_MAX && n->phase != NODE_HALTED) {
        struct group *g = node_group(n, slot);

        if (g == NULL) {
            timers_set(n->timers, slot, TIMERS_NEVER);
        } else {
            node_group_touch(n, slot);
            group_tick(g);
        }
        slot = timers_due(n->timers, slot + 1, n->now_ms);
    }
    if (n->now_ms < n->expire_next_ms) {
        return;
    }
    n->expire_next_ms = n->now_ms + NODE_EXPIRE_MS;
    while (n->phase != NODE_HALTED && node_bits_next(n->waiting, &cursor, &id)) {
        struct group *g = node_group(n, id);

        if (g != NULL) {
            node_group_touch(n, id);
            group_expire(g, n->now_ms);
        }
    }
}
