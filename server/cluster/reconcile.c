/* server/cluster/reconcile.c - computes and proposes the next Raft configuration
 * change. */
#include "server/cluster/reconcile.h"

#include "raft/raft.h"
#include "rpc/feature_level.h"
#include "server/apply/command.h"
#include "server/cluster/moves.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "server/node_parts.h"

/* ---- decision ---- */

/* Removes `id` from the list if it is present. */
static void list_drop(raft_id *ids, uint32_t *count, raft_id id)
{
    uint32_t at = 0;

    while (at < *count && ids[at] != id) {
        at++;
    }
    if (at < *count) {
        --*count;
        memmove(&ids[at], &ids[at + 1], (*count - at) * sizeof *ids);
        ids[*count] = 0;
    }
}

/* Keeps an explicitly set W as far as the new voters allow. When the replication factor
 * changes, W comes from the map. */
static void w_next(const struct raft_config *now, const struct desired_config *desired,
                   struct raft_config *c)
{
    if (c->voters_count != now->voters_count &&
        c->voters_count == desired->voters_count) {
        c->w = desired->w;
    }
    if (c->w != 0 && c->w < c->voters_count / 2 + 1) {
        c->w = 0;
    }
    c->w = KV_MIN(c->w, c->voters_count);
}

/* Chooses the learners: future voters first, then permanent learners, while there is
 * space. */
static void learners_next(const struct raft_config *now,
                          const struct desired_config *desired, struct raft_config *out)
{
    uint32_t space = RAFT_REPLICAS_MAX - now->voters_count;

    out->learners_count = 0;
    memset(out->learners, 0, sizeof out->learners);
    for (uint32_t i = 0; i < desired->voters_count; i++) {
        if (out->learners_count < space &&
            !members_list_has(now->voters, now->voters_count, desired->voters[i])) {
            members_list_add(out->learners, &out->learners_count, desired->voters[i]);
        }
    }
    for (uint32_t i = 0; i < desired->learners_count; i++) {
        if (out->learners_count < space &&
            !members_list_has(now->voters, now->voters_count, desired->learners[i])) {
            members_list_add(out->learners, &out->learners_count, desired->learners[i]);
        }
    }
}

/* Chooses the voters: each learner that has caught up replaces a departing voter. */
static void voters_next(const struct raft_config *now,
                        const struct desired_config *desired, struct raft_config *out)
{
    out->voters_count = 0;
    memset(out->voters, 0, sizeof out->voters);
    for (uint32_t i = 0; i < desired->voters_count; i++) {
        bool votes =
            members_list_has(now->voters, now->voters_count, desired->voters[i]);

        if (votes ||
            (members_list_has(desired->fit, desired->fit_count, desired->voters[i]) &&
             members_list_has(now->learners, now->learners_count,
                              desired->voters[i]))) {
            members_list_add(out->voters, &out->voters_count, desired->voters[i]);
        }
    }
    for (uint32_t i = 0;
         i < now->voters_count && out->voters_count < desired->voters_count; i++) {
        if (!members_list_has(desired->voters, desired->voters_count, now->voters[i])) {
            members_list_add(out->voters, &out->voters_count, now->voters[i]);
        }
    }
}

/* Returns true if the new voters can commit immediately. An intermediate configuration
 * must also not need a larger majority unless it tolerates more failures. */
static bool is_safe(const struct raft_config *now, const struct raft_config *next,
                    const struct desired_config *desired)
{
    uint32_t fit = 0;

    for (uint32_t i = 0; i < next->voters_count; i++) {
        /* A copy may replace an absent voter, but commits nothing until then. */
        if (members_list_has(desired->fit, desired->fit_count, next->voters[i]) &&
            !members_list_has(desired->silent, desired->silent_count,
                              next->voters[i])) {
            fit++;
        }
    }
    return fit >= KV_MAX(next->w, next->voters_count / 2 + 1) &&
           (next->voters_count == desired->voters_count ||
            next->voters_count / 2 <= now->voters_count / 2 ||
            (next->voters_count - 1) / 2 > (now->voters_count - 1) / 2);
}

static bool same(const raft_id *a, uint32_t a_count, const raft_id *b, uint32_t b_count)
{
    return a_count == b_count && memcmp(a, b, a_count * sizeof *a) == 0;
}

enum reconcile_step reconcile_next(const struct raft_config *now,
                                   const struct desired_config *desired,
                                   struct raft_config *out)
{
    if (now->voters_old_count > 0) {
        return RECONCILE_WAIT;
    }
    *out = *now;
    learners_next(now, desired, out);
    if (!same(out->learners, out->learners_count, now->learners, now->learners_count)) {
        return RECONCILE_CHANGE;
    }
    voters_next(now, desired, out);
    if (same(out->voters, out->voters_count, now->voters, now->voters_count)) {
        if (same(now->voters, now->voters_count, desired->voters,
                 desired->voters_count)) {
            return RECONCILE_DONE;
        }
        return RECONCILE_WAIT; /* The new voters have yet to catch up. */
    }
    w_next(now, desired, out);
    if (!is_safe(now, out, desired)) {
        return RECONCILE_WAIT;
    }
    for (uint32_t i = 0; i < out->voters_count; i++) {
        list_drop(out->learners, &out->learners_count, out->voters[i]);
    }
    return RECONCILE_CHANGE;
}

/* ---- node integration ---- */

struct reconcile {
    uint64_t pending[NODE_GROUP_WORDS]; /* Groups that may differ from the map. */
    uint64_t poll_ms;                   /* Time of the next poll. */
    uint64_t changed_ms;                /* When this node adopted its map. */
    /* The commit index at the last poll in `term`; a replica that has reached it has
     * caught up. 0 if the leader did not know its commit index yet. */
    raft_index commit[KV_GROUPS_MAX];
    uint64_t commit_ms[KV_GROUPS_MAX];
    raft_term term[KV_GROUPS_MAX];
    /* The map proposed in that term: its epoch, and the epoch that it replaces. */
    uint64_t proposed[KV_GROUPS_MAX];
    uint64_t proposed_from[KV_GROUPS_MAX];
    uint64_t followed[KV_GROUPS_MAX]; /* Newest epoch that the group has matched. */
};

NODE_SERVICE_STATE(reconcile);

void reconcile_map_changed(struct node *n)
{
    memset(n->reconcile->pending, 0xff, sizeof n->reconcile->pending);
    n->reconcile->changed_ms = n->now_ms;
}

uint64_t reconcile_map_age_ms(const struct node *n)
{
    return n->now_ms - n->reconcile->changed_ms;
}

void reconcile_leading(struct node *n, group_id group)
{
    n->reconcile->pending[group / 64] |= (uint64_t)1 << (group % 64);
}

static bool desired_here(const struct node *n, group_id group,
                         struct desired_config *out)
{
    const struct raft_config *c = group_config(n->groups[group]);

    return desired_config_of(&n->map, group, c->voters, c->voters_count, out);
}

/* Fills desired->fit with the live replicas that have reached the commit index of an
 * earlier poll in this term (diss. §4.2.1). Returns false until the leader has applied
 * that index. It stays fixed until then, and for at least RECONCILE_LIVE_MS, so that
 * busy or distant replicas can reach it. */
static bool fit_collect(struct node *n, group_id group, struct desired_config *desired)
{
    struct reconcile *m = n->reconcile;
    struct raft_status status;
    raft_index commit;
    bool knows;

    group_raft_status(n->groups[group], &status);
    commit = m->term[group] == status.term ? m->commit[group] : 0;
    knows = commit > 0 && status.applied >= commit;
    if (knows) {
        members_list_add(desired->fit, &desired->fit_count, status.id);
    }
    for (uint32_t p = 0; knows && p < status.peers_count; p++) {
        const struct raft_peer_status *peer = &status.peers[p];

        if (peer->has_state && !peer->in_snapshot && !peer->amnesiac &&
            peer->match >= commit && peer->active_ms != 0 &&
            n->now_ms - peer->active_ms < RECONCILE_LIVE_MS) {
            members_list_add(desired->fit, &desired->fit_count, peer->id);
            if (peer->is_silent) {
                members_list_add(desired->silent, &desired->silent_count, peer->id);
            }
        }
    }
    if (m->term[group] != status.term) {
        m->proposed[group] = 0;
    }
    m->term[group] = status.term;
    if (commit == 0 || !status.can_read ||
        (knows &&
         n->now_ms >= m->commit_ms[group] + node_timeout_ms(n, RECONCILE_LIVE_MS, 2))) {
        m->commit[group] = status.can_read ? status.commit : 0;
        m->commit_ms[group] = n->now_ms;
    }
    return knows;
}

/* Returns true if the group has applied a map at least as new as its desired
 * configuration. Otherwise proposes the current map to the group. */
static bool map_log_ensure(struct node *n, group_id group)
{
    struct reconcile *m = n->reconcile;
    const struct map_group *g = map_group_find(&n->map, (uint16_t)group);
    uint64_t epoch = group_map_epoch(n->groups[group]);
    struct command c = {
        .kind = COMMAND_MAP_SET, .epoch_replaced = epoch, .epoch = n->map.epoch};
    struct buf map;

    if (group == NODE_META_GROUP) {
        return epoch == n->map.epoch;
    }
    if (epoch >= g->since) {
        return true;
    }
    if (m->proposed[group] == n->map.epoch && m->proposed_from[group] == epoch) {
        return false; /* Already proposed. */
    }
    buf_init(&map, COMMAND_MAP_BYTES_MAX);
    nodes_map_encode(n, &map);
    c.map = buf_bytes(&map);
    if (map.error == 0) {
        if (group_propose(n->groups[group], &c) == 0) {
            m->proposed[group] = n->map.epoch;
            m->proposed_from[group] = epoch;
        }
    }
    buf_close(&map);
    return false;
}

bool reconcile_matches_map(const struct node *n, group_id group)
{
    struct raft_config next;
    struct desired_config desired;

    return !n->map_known || !desired_here(n, group, &desired) ||
           reconcile_next(group_config(n->groups[group]), &desired, &next) ==
               RECONCILE_DONE;
}

bool reconcile_is_changing(const struct node *n, group_id group)
{
    return n->map_known && !reconcile_matches_map(n, group);
}

uint32_t reconcile_moving(const struct node *n)
{
    uint32_t count = 0;

    for (group_id id = 0; n->map_known && id < n->groups_end; id++) {
        if (n->groups[id] != NULL && !reconcile_matches_map(n, id)) {
            count++;
        }
    }
    return count;
}

static bool config_is_committed(const struct group *g)
{
    struct raft_status status;
    raft_index index;

    (void)raft_config_get(group_raft(g), &index);
    group_raft_status(g, &status);
    return index <= status.commit;
}

static void propose(struct node *n, group_id group, const struct raft_config *next,
                    const struct desired_config *desired)
{
    struct raft_status status;

    if (group_propose_config(n->groups[group], next) == 0) {
        /* A new learner must get everything that was committed before it. */
        group_raft_status(n->groups[group], &status);
        n->reconcile->commit[group] = status.commit;
        n->reconcile->commit_ms[group] = n->now_ms;
        node_log(n, LOG_INFO, "group=%u node=%u voters=%u learners=%u members=%s",
                 group, n->config.id, next->voters_count, next->learners_count,
                 next->voters_count == desired->voters_count ? "follow_map" : "change");
    }
}

/* Reports lost disks to the group, so that writes that need all voters do not wait for
 * them. */
static void lost_disks_report(struct node *n, group_id group)
{
    for (uint32_t i = 0; i < n->map.nodes_count; i++) {
        if (n->map.nodes[i].gone != 0) {
            group_on_peer_gone(n->groups[group], n->map.nodes[i].gone);
        }
    }
}

/* Takes the next step for a group. Returns true if nothing is left to do. */
static bool group_reconcile(struct node *n, group_id group)
{
    struct raft_config next;
    struct desired_config desired;
    enum reconcile_step step;
    bool is_scheduled;

    if (!node_leads(n, group) || !desired_here(n, group, &desired)) {
        return true;
    }
    node_group_touch(n, group);
    lost_disks_report(n, group);
    is_scheduled = moves_update(n, group, &desired);
    if (!fit_collect(n, group, &desired) || !is_scheduled) {
        return false;
    }
    step = reconcile_next(group_config(n->groups[group]), &desired, &next);
    if (step == RECONCILE_WAIT) {
        return false;
    }
    if (!map_log_ensure(n, group)) {
        return false;
    }
    if (step == RECONCILE_CHANGE) {
        propose(n, group, &next, &desired);
    } else if (config_is_committed(n->groups[group])) {
        n->reconcile->followed[group] = n->map.epoch;
        peers_tell_state(n);
        return true;
    }
    return false;
}

bool reconcile_is_confirmed(const struct node *n, group_id group)
{
    return n->reconcile->followed[group] == n->map.epoch;
}

void reconcile_reported(struct node *n, group_id group, uint64_t epoch)
{
    n->reconcile->followed[group] = KV_MAX(n->reconcile->followed[group], epoch);
}

void reconcile_tick(struct node *n)
{
    struct reconcile *m = n->reconcile;
    uint32_t cursor = 0;
    group_id group;

    if (n->phase != NODE_RUNNING || !n->map_known || n->now_ms < m->poll_ms) {
        return;
    }
    m->poll_ms = n->now_ms + RECONCILE_POLL_MS;
    while (node_bits_next(m->pending, &cursor, &group)) {
        if (group_reconcile(n, group)) {
            m->pending[group / 64] &= ~((uint64_t)1 << (group % 64));
        }
    }
}

uint64_t reconcile_deadline_ms(const struct node *n)
{
    const struct reconcile *m = n->reconcile;
    uint32_t cursor = 0;
    group_id group;

    if (n->phase != NODE_RUNNING || !n->map_known) {
        return UINT64_MAX;
    }
    if (!node_bits_next(m->pending, &cursor, &group)) {
        return UINT64_MAX;
    }
    return m->poll_ms;
}
