/* server/recovery/generation_replica.c - compares a node's replicas with the logs that
 * its generation has chosen: which may lead, and which are saved or discarded. */
#include <inttypes.h>

#include "common/base/err.h"
#include "rpc/admin/health.h"
#include "server/recovery/generation_internal.h"
#include "server/recovery/generation_store.h"
#include "server/cluster/replica_gc.h"
#include "server/recovery/replica_save.h"
#include "server/recovery/revision_jump.h"
#include "server/group/group.h"
#include "server/node_parts.h"

/* ---- replicas of a declared restore ---- */

enum declared_state {
    DECLARED_NONE, /* It was not declared, has the chosen log, or has changed since. */
    DECLARED_UNCHANGED, /* A conflict can only be in the declared entries. */
    DECLARED_DISCARDED,
};

static enum declared_state declared_state(const struct node *n, group_id group)
{
    const struct generations *s = n->generations;
    const struct generation_start *start = &s->own.generation.starts[group];
    const struct generation_log *then = &s->declared[group];
    struct log_state log;

    if (group >= KV_MIN(s->declared_count, s->own.generation.starts_count) ||
        then->last.index == 0 ||
        !(raft_pos_is_newer(start->last, then->last) ||
          generation_contradicts(then, start)) ||
        n->store->ops->log_load(n->store, group, &log) != 0) {
        return DECLARED_NONE;
    }
    if (log.last.pos.index == then->last.index &&
        ((log.last.hash ^ then->flags) & GENERATION_HASH) == 0) {
        return DECLARED_UNCHANGED;
    }
    return log.last.pos.index == 0 ? DECLARED_DISCARDED : DECLARED_NONE;
}

void generation_conflicts_discard(struct node *n)
{
    const struct generations *s = n->generations;

    for (group_id id = 0; id < s->declared_count && n->phase == NODE_RUNNING; id++) {
        const struct generation_log *log = &s->declared[id];
        const struct group *g = node_group(n, id);

        if (g == NULL || group_halted(g) != KV_ECORRUPT ||
            declared_state(n, id) != DECLARED_UNCHANGED) {
            continue;
        }
        if (!replica_save_ensure(n, id)) {
            continue;
        }
        if (replica_gc_clear(n, id)) {
            node_log(
                n, LOG_WARN,
                "node=%u group=%u replica=discarded last=%" PRIu64 " term=%" PRIu64
                " commit=%" PRIu64
                " chosen_node=%u text=\"its log conflicts with the copy that the "
                "restore has chosen; the writes that only it had are given up, and "
                "the leader sends a new copy\"",
                n->config.id, id, log->last.index, log->last.term, log->commit,
                (uint32_t)s->own.generation.starts[id].node);
        }
    }
}

/* Returns true if the log is no newer than the chosen one, but certainly of another
 * history. Raft alone would let it lead if it ends at the same position, and would take
 * its compacted entries for the leader's. */
static bool is_of_other_history(const struct node *n, group_id group)
{
    const struct generation_start *start =
        &n->generations->own.generation.starts[group];
    struct log_state log;

    if (start->last.index == 0 || n->store->ops->log_load(n->store, group, &log) != 0 ||
        raft_pos_is_newer(log.last.pos, start->last)) {
        return false;
    }
    return generation_contradicts(
        &(struct generation_log){log.last.pos,
                                 KV_MAX(log.commit_hint, log.base.pos.index),
                                 log.last.hash & GENERATION_HASH},
        start);
}

/* ---- replicas that may have writes of their own ---- */

static raft_index entered_index(const struct node *n, group_id group)
{
    const struct generation_log *then = &n->generations->declared[group];

    if (group >= n->generations->declared_count) {
        return 0;
    }
    return then->last.index != 0 ? then->last.index : then->commit;
}

/* Returns true if the node has resumed after --restored, and its log is unchanged. */
static bool has_resumed_with(const struct node *n, group_id group)
{
    const struct generations *s = n->generations;
    const struct generation_log *then = &s->declared[group], *now = &s->own.logs[group];

    return group < s->declared_count && (then->flags & GENERATION_LOG_RESUMED) != 0 &&
           now->last.index == entered_index(n, group) &&
           ((now->flags ^ then->flags) & GENERATION_HASH) == 0;
}

/* Notes where the logs end, for is_unconfirmed(). The index takes the place of
 * `commit`, because every release may discard a replica for which `last` is set.
 *
 * A restored node may resume its generation, and then be called to found another. Its
 * declaration still covers each log that has not changed in between. */
void generation_entered_logs_note(const struct node *n, bool is_founder,
                                  struct generation_report *next)
{
    const struct generation_report *own = &n->generations->own;
    bool resumes =
        own->state == GENERATION_RESTORED && next->generation.id == own->generation.id;

    for (group_id id = 0; id < own->logs_count; id++) {
        bool stays_declared =
            id < next->logs_count && declared_state(n, id) != DECLARED_NONE;

        if (is_founder && has_resumed_with(n, id)) {
            next->logs[id] = own->logs[id];
        } else if (!stays_declared) {
            next->logs[id] =
                (struct generation_log){.commit = own->logs[id].last.index,
                                        .flags = own->logs[id].flags & GENERATION_HASH};
        }
        if (resumes) {
            next->logs[id].flags |= GENERATION_LOG_RESUMED;
        }
    }
    next->logs_count = KV_MAX(next->logs_count, own->logs_count);
}

/* Returns true if the log is as it was when the node entered, and is not the chosen
 * one. A log that has grown since was a prefix of the leader's, or has been saved. */
static bool is_unconfirmed(const struct node *n, group_id group)
{
    const struct generations *s = n->generations;
    const struct generation *g = &s->own.generation;
    struct log_state log;

    if (entered_index(n, group) == 0) {
        return false;
    }
    if (n->store->ops->log_load(n->store, group, &log) != 0) {
        return false; /* Its keys cannot be read, and it must be repaired. */
    }
    if (group < g->starts_count && log.last.pos.index == g->starts[group].last.index &&
        log.last.pos.term == g->starts[group].last.term &&
        !is_of_other_history(n, group)) {
        return false;
    }
    return log.last.pos.index == entered_index(n, group) &&
           ((log.last.hash ^ s->declared[group].flags) & GENERATION_HASH) == 0;
}

/* A snapshot cannot be compared with a log that ends before it. The hash of an entry
 * covers all earlier ones, so one comparison decides an AppendEntries. */
static bool may_overwrite(const struct node *n, group_id group,
                          const struct raft_msg *msg)
{
    raft_index last = entered_index(n, group);
    const struct raft_entry *e;

    if (msg->type != RAFT_MSG_APPEND && msg->type != RAFT_MSG_PULL_REPLY) {
        return msg->type == RAFT_MSG_SNAPSHOT;
    }
    if (msg->entries_count == 0 || msg->prev.index >= last) {
        return false;
    }
    e = &msg->entries[KV_MIN((raft_index)msg->entries_count, last - msg->prev.index) -
                      1];
    return generation_store_match(n->store, group,
                                  (struct raft_base){e->pos, e->hash, e->time_ms}) ==
           GENERATION_MATCH_DIFFERS;
}

bool generation_release(struct node *n, group_id group)
{
    if (!is_unconfirmed(n, group)) {
        return true;
    }
    return replica_save_ensure(n, group);
}

bool generation_admit(struct node *n, group_id group, const struct raft_msg *msg)
{
    if (!may_overwrite(n, group, msg)) {
        return true;
    }
    return generation_release(n, group);
}

struct raft_floor generation_floor(const struct node *n, group_id group)
{
    enum declared_state state = declared_state(n, group);
    const struct generation *g = &n->generations->own.generation;

    if (generation_is_held(n)) {
        return (struct raft_floor){.last = {UINT64_MAX, UINT64_MAX}};
    }
    if (group >= g->starts_count) {
        return (struct raft_floor){0};
    }
    return (struct raft_floor){
        .last = g->starts[group].last,
        .must_lead = g->starts[group].is_learner != 0 &&
                     (uint32_t)g->starts[group].node == n->config.id,
        .is_contradicted = is_of_other_history(n, group) ||
                           (state == DECLARED_UNCHANGED &&
                            generation_contradicts(&n->generations->declared[group],
                                                   &g->starts[group])),
        .was_discarded = state == DECLARED_DISCARDED};
}

uint32_t generation_awaited_node(const struct node *n, group_id group)
{
    const struct generation *g = &n->generations->own.generation;
    struct raft_status status;

    if (generation_is_held(n) || group >= g->starts_count ||
        node_group(n, group) == NULL) {
        return 0;
    }
    group_raft_status(node_group(n, group), &status);
    /* An empty replica that was created after the restore only waits for a leader. */
    if (status.last.index == 0 && revision_jump_own(n) == ROLLBACK_NONE) {
        return 0;
    }
    if (!raft_pos_is_newer(g->starts[group].last, status.last)) {
        return 0;
    }
    return (uint32_t)g->starts[group].node;
}

/* Logs the first group that has no leader and lacks its newest copy. Only the health
 * check can tell whether another replica has received that copy. */
void generation_awaited_log(struct node *n)
{
    char advice[HEALTH_ADVICE_BYTES];

    for (group_id id = 0; id < n->groups_end; id++) {
        uint32_t node = generation_awaited_node(n, id);

        if (node != 0 && group_leader_node(n->groups[id]) == 0) {
            node_log(
                n, LOG_WARN,
                "node=%u group=%u newest_copy=%u text=\"the group has no leader, "
                "and this replica lacks its newest restored copy\" next=\"if kvctl "
                "check reports newest-copy: %s\"",
                n->config.id, id, node, health_newest_copy_advice(node, advice));
            return;
        }
    }
}
