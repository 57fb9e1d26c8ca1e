/* server/cluster/balance.c - one gentle transfer at a time. */
#include "server/cluster/balance.h"

#include "common/base/err.h"
#include "server/cluster/colocation.h"
#include "server/cluster/handover.h"
#include "server/cluster/leader_cache.h"
#include "server/condition.h"
#include "server/disk.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"
#include "server/cluster/placement.h"

/* A lagging target at the first pass. */
struct balance_lag {
    raft_index commit; /* 0: none was noted. */
    raft_index match;
    uint64_t noted_ms;
};

struct balance {
    bool is_off;
    uint64_t leading[NODE_GROUP_WORDS]; /* Groups led here. */
    uint32_t leading_count;
    uint64_t quiet_ms; /* Not before: something changed lately. */
    uint64_t next_ms;  /* Not before: pace. */
    uint64_t flee_ms;  /* Not before: groups are being handed over. */
    uint32_t cursor;   /* Group to look at next, so that each has its turn. */
    uint64_t transfers;
    uint64_t again_ms[KV_GROUPS_MAX]; /* Not before, per group. */
    /* Under load every follower misses many entries. A pass that finds such a target
     * notes its progress, and a second pass checks whether it is fast enough. */
    struct balance_lag lags[KV_GROUPS_MAX];
    bool has_lags;
    uint64_t rank_ms;     /* When colocation_rank() runs next. */
    uint64_t prefer_ms;   /* When the replicas are next told whom to avoid. */
    bool has_preferences; /* They were told of an avoided node. */
};

NODE_SERVICE_STATE(balance);

void balance_enable(struct node *n, bool on)
{
    n->balance->is_off = !on;
}

void balance_expect_election(struct node *n)
{
    struct balance *b = n->balance;

    b->rank_ms = KV_MIN(b->rank_ms, n->now_ms + BALANCE_RANK_MS);
}

void balance_note(struct node *n, group_id group, bool leads)
{
    struct balance *b = n->balance;
    uint64_t bit = (uint64_t)1 << (group % 64);
    bool led = (b->leading[group / 64] & bit) != 0;

    balance_expect_election(n);
    if (led == leads) {
        return;
    }
    b->leading[group / 64] ^= bit;
    b->leading_count = leads ? b->leading_count + 1 : b->leading_count - 1;
    /* What we gave away ourselves is no sign of trouble; what we won may be. */
    if (leads) {
        balance_disturbed(n);
    }
}

void balance_disturbed(struct node *n)
{
    n->balance->quiet_ms = n->now_ms + BALANCE_STABLE_MS;
}

/* If all disks have become slow at once, the peers are about to report theirs. */
static uint64_t flee_deadline_ms(const struct node *n)
{
    uint64_t stuck_ms = disk_stuck_ms(n->disk);

    if (disk_no_space(n->disk) || condition_is_avoided(n, n->config.id)) {
        return n->balance->flee_ms;
    }
    if (stuck_ms != UINT64_MAX) {
        stuck_ms += BALANCE_REPORT_MS + n->timing.trip_ms;
    }
    return KV_MAX(stuck_ms, n->balance->flee_ms);
}

bool balance_wants_to_lead(const struct node *n)
{
    uint64_t fled_ms = n->balance->flee_ms;

    return n->config.wants_to_lead &&
           condition_fitness(n, n->config.id) == CONDITION_FIT &&
           (fled_ms == 0 || n->now_ms >= fled_ms + BALANCE_AGAIN_MS);
}

/* Returns the node that should lead the group, or 0 if any may. Unless leaders are
 * colocated, that is the first of its nodes that wants to, or else the map's choice. */
static uint32_t balance_home(const struct node *n, group_id group)
{
    const struct map_group *mg = map_group_find(&n->map, (uint16_t)group);

    if (colocation_is_on(n)) {
        return colocation_node(n, 0);
    }
    if (mg == NULL || group == NODE_META_GROUP) {
        return 0;
    }
    for (uint32_t i = 0; i < mg->replicas_count; i++) {
        uint32_t node = mg->replicas[i].node;

        if (condition_is_avoided(n, node)) {
            continue;
        }
        if (node == n->config.id ? balance_wants_to_lead(n)
                                 : peers_wants_to_lead(n, node)) {
            return node;
        }
    }
    return placement_preferred(mg);
}

/* Returns true if the target, at its rate since the first pass, stores the missing
 * entries before the transfer times out (raft/transfer.h). Otherwise writes would wait
 * for that timeout in vain. Of its three commits, one is left for the vote. */
static bool catches_up_in_time(const struct node *n, const struct balance_lag *lag,
                               uint64_t gained, uint64_t missing)
{
    uint64_t allowed_ms =
        KV_MAX(n->timing.election_timeout_ms, 2 * n->timing.commit_ms);

    return missing * (n->now_ms - lag->noted_ms) <= gained * allowed_ms;
}

static bool lag_check(struct node *n, group_id group, const struct raft_status *status,
                      const struct raft_peer_status *target)
{
    struct balance *b = n->balance;
    struct balance_lag *lag = &b->lags[group];
    raft_index match = target->match;
    /* On a narrow link, a few entries can take longer than a transfer may. */
    raft_index lag_max = peers_raft_is_wide(n, group, target->id) ? BALANCE_LAG_MAX : 0;

    if (match + lag_max >= status->last.index) {
        return true;
    }
    if (lag->commit != 0) {
        return match >= KV_MAX(lag->commit, lag->match) &&
               catches_up_in_time(n, lag, match - lag->match,
                                  status->last.index - match);
    }
    *lag = (struct balance_lag){
        .commit = status->commit, .match = match, .noted_ms = n->now_ms};
    b->has_lags = true;
    return false;
}

/* Returns true if a transfer that can wait should go to this successor now. */
static bool is_ready(struct node *n, group_id group, uint32_t to)
{
    struct raft_status status;

    group_raft_status(n->groups[group], &status);
    if (!handover_is_steady(n, to) || !status.can_read || status.transferring ||
        status.impaired) {
        return false;
    }
    for (uint32_t i = 0; i < status.peers_count; i++) {
        if (node_of_replica(n, group, status.peers[i].id) == to) {
            return lag_check(n, group, &status, &status.peers[i]);
        }
    }
    return false;
}

static bool path_is_failing(const struct node *n, uint32_t node)
{
    return peers_link_is_failing(n, node) && !peers_is_indirect(n, node);
}

/* Returns true if several followers respond, and the paths to all of them are failing.
 * That says nothing against one of them: this node may have filled the links by leading
 * too many groups. */
static bool all_paths_are_failing(const struct node *n, group_id group)
{
    struct raft_status status;
    uint32_t failing_count = 0;

    group_raft_status(n->groups[group], &status);
    for (uint32_t i = 0; i < status.peers_count; i++) {
        uint32_t node = node_of_replica(n, group, status.peers[i].id);

        if (!peers_is_responsive(n, node)) {
            continue;
        }
        if (!path_is_failing(n, node)) {
            return false;
        }
        failing_count++;
    }
    return failing_count >= 2;
}

/* Returns the group's home if that node should lead it now instead of this one, or
 * 0. Balance alone is not worth a transfer over a doubtful link. */
static uint32_t balance_target(struct node *n, group_id group)
{
    uint32_t home = balance_home(n, group);

    if (home == 0 || home == n->config.id ||
        handover_successor(n, n->groups[group], home) != home ||
        condition_fitness(n, home) != CONDITION_FIT || peers_is_slow(n, home) ||
        (path_is_failing(n, home) && !all_paths_are_failing(n, group))) {
        return 0;
    }
    return is_ready(n, group, home) ? home : 0;
}

static bool balance_step(struct node *n, group_id group)
{
    struct balance *b = n->balance;
    uint32_t to;
    int rc;

    /* A new leader of a move's source would start its copy over. */
    if (n->now_ms < b->again_ms[group] || !node_leads(n, group) ||
        (group != NODE_META_GROUP && group == n->map.move.from)) {
        return false;
    }
    to = balance_target(n, group);
    if (to == 0) {
        return false;
    }
    b->again_ms[group] = n->now_ms + BALANCE_AGAIN_MS;
    node_group_touch(n, group);
    rc = group_transfer(n->groups[group], to);
    node_log(n, LOG_INFO, "group=%u node=%u transfer_to=%u reason=balance result=%s",
             group, n->config.id, to, rc == 0 ? "begun" : kv_err_name(rc));
    b->transfers += rc == 0 ? 1 : 0;
    return rc == 0;
}

/* One a second; more if so much is led that it would take all day. */
static uint64_t balance_pace_ms(const struct node *n, const struct balance *b)
{
    /* A request that spans groups should not meet one slow transfer after another. But
     * the commits of a saturated node are slow because it leads too many groups. */
    uint32_t commits = colocation_is_saturated(n) ? 2 : 16;
    uint64_t every_ms = KV_MAX((uint32_t)BALANCE_EVERY_MS, commits * n->commit_ms);
    uint64_t pace = every_ms * BALANCE_FEW / KV_MAX(b->leading_count, 1u);

    return KV_MIN(KV_MAX(pace, (uint64_t)BALANCE_EVERY_MS_MIN), every_ms);
}

static bool has_better_leader(struct node *n, group_id group)
{
    const struct group *g = n->groups[group];
    uint32_t to;

    if (disk_no_space(n->disk)) {
        return condition_space(n, g) == CONDITION_SPACE_ELSEWHERE;
    }
    to = handover_successor(n, g, colocation_node(n, n->config.id));
    if (to == 0 || !condition_is_fitter(n, to)) {
        return false;
    }
    /* A node that is only drained serves well, so it can wait. */
    return condition_is_impaired(n, n->config.id) || is_ready(n, group, to);
}

/* Gives all groups away while the disk is stuck. While it is full, or the node is
 * avoided, gives away those that another leader can serve better. */
static void flee(struct node *n)
{
    struct balance *b = n->balance;
    bool is_stuck = n->now_ms >= disk_stuck_ms(n->disk);
    uint32_t cursor = 0;
    group_id group;

    if (b->leading_count == 0 || n->now_ms < flee_deadline_ms(n)) {
        return;
    }
    b->flee_ms = n->now_ms + BALANCE_FLEE_MS;
    if (is_stuck) {
        node_log(n, LOG_WARN, "disk log=stuck leaders=%u", b->leading_count);
    }
    while (node_bits_next(b->leading, &cursor, &group)) {
        if (is_stuck || has_better_leader(n, group)) {
            handover_begin(n, n->groups[group]);
        }
    }
}

/* A drained node must not depose the node to which it would hand over. */
static bool is_unfit(const struct node *n, uint32_t node)
{
    if (!peers_node_is_impaired(n, node)) {
        return false;
    }
    return !map_node_is_drained(&n->map, n->config.id) || !condition_is_fitter(n, node);
}

static enum raft_timer_part timer_part_of(const struct node *n, group_id group)
{
    uint32_t successor = colocation_node(n, leader_cache_find(n, group));

    /* A node without links would take itself for the best, and so would all others. */
    if (colocation_node(n, n->config.id) == 0 || successor == 0) {
        return RAFT_TIMER_ANYWHERE;
    }
    return successor == n->config.id ? RAFT_TIMER_EARLY : RAFT_TIMER_LATE;
}

/* An impaired leader may be unable to hand over, so its followers elect another one if
 * enough of them are healthy. */
static struct raft_preference preference_of(const struct node *n, group_id group)
{
    const struct raft_config *c = group_config(n->groups[group]);
    struct raft_preference p = {.timer_part = timer_part_of(n, group),
                                .campaigns_late =
                                    condition_is_avoided(n, n->config.id)};
    uint32_t healthy = 0;
    bool is_healthy_voter = false;

    for (uint32_t i = 0; i < c->voters_count; i++) {
        uint32_t node = node_of_replica(n, group, c->voters[i]);

        if (is_unfit(n, node)) {
            p.unfit[p.unfit_count++] = c->voters[i];
        } else if (node == n->config.id) {
            is_healthy_voter = true;
            healthy++;
        } else {
            healthy += peers_is_responsive(n, node) && !peers_is_stuck(n, node);
        }
    }
    if (!is_healthy_voter || healthy <= c->voters_count / 2) {
        p.unfit_count = 0;
    }
    return p;
}

static void preference_tell(struct node *n, group_id group)
{
    struct raft_preference p = preference_of(n, group);

    node_group_touch(n, group);
    group_on_preference(n->groups[group], &p);
}

static void timer_parts_tell(struct node *n)
{
    if (n->now_ms < n->balance->rank_ms) {
        return;
    }
    n->balance->rank_ms = n->now_ms + BALANCE_FLEE_MS;
    colocation_rank(n);
    for (group_id id = 0; id < n->groups_end && n->phase != NODE_HALTED; id++) {
        if (n->groups[id] != NULL &&
            group_timer_part(n->groups[id]) != timer_part_of(n, id)) {
            preference_tell(n, id);
        }
    }
}

static void preferences_tell(struct node *n)
{
    struct balance *b = n->balance;
    bool had_preferences = b->has_preferences;

    if (n->now_ms < b->prefer_ms) {
        return;
    }
    b->prefer_ms = n->now_ms + BALANCE_FLEE_MS;
    b->has_preferences =
        peers_knows_impaired_links(n) || condition_is_avoided(n, n->config.id);
    if (!b->has_preferences && !had_preferences) {
        return;
    }
    for (group_id id = 0; id < n->groups_end && n->phase != NODE_HALTED; id++) {
        if (n->groups[id] != NULL) {
            preference_tell(n, id);
        }
    }
}

void balance_tick(struct node *n)
{
    struct balance *b = n->balance;
    group_id group;
    uint32_t tries;
    bool is_second;

    if (!b->is_off && n->phase == NODE_RUNNING) {
        timer_parts_tell(n);
        flee(n);
        preferences_tell(n);
    }
    if (b->is_off || n->phase != NODE_RUNNING || !n->map_known ||
        b->leading_count == 0 || n->now_ms < KV_MAX(b->next_ms, b->quiet_ms)) {
        return;
    }
    is_second =
        b->has_lags && n->now_ms < b->next_ms + node_timeout_ms(n, BALANCE_LAG_MS, 2);
    if (!is_second) {
        memset(b->lags, 0, sizeof b->lags);
    }
    b->has_lags = false;
    b->next_ms = n->now_ms + balance_pace_ms(n, b);
    for (tries = 0; tries <= b->leading_count; tries++) {
        if (!node_bits_next(b->leading, &b->cursor, &group)) {
            b->cursor = 0;
        } else if (balance_step(n, group)) {
            b->has_lags = false;
            return;
        }
    }
    b->has_lags = b->has_lags && !is_second;
    if (b->has_lags) {
        b->next_ms = n->now_ms + node_timeout_ms(n, BALANCE_LAG_MS, 2);
    } else {
        /* Only a transfer needs the longer pause of slow commits, which uneven leaders
         * may be causing. */
        b->next_ms = KV_MIN(b->next_ms, n->now_ms + BALANCE_EVERY_MS);
    }
}

uint64_t balance_deadline_ms(const struct node *n)
{
    const struct balance *b = n->balance;

    if (b->is_off || n->phase != NODE_RUNNING || b->leading_count == 0) {
        return UINT64_MAX;
    }
    return KV_MIN(flee_deadline_ms(n),
                  n->map_known ? KV_MAX(b->next_ms, b->quiet_ms) : UINT64_MAX);
}

uint32_t balance_leading(const struct node *n)
{
    return n->balance->leading_count;
}

uint64_t balance_transfers(const struct node *n)
{
    return n->balance->transfers;
}
