/* server/group/group_quorum.c - what a replica says to a quorum read, of its own state
 * alone.
 *
 * Key, applied index, pending entry and configuration are of one moment. A replica says
 * nothing if it has a damaged entry, lost its state, installs another one or is an
 * older copy: the newest write may be in what it cannot read. Nor does it answer for a
 * slot that it lacks, or while its group is unsettled.
 */
#include "rpc/feature_level.h"
#include "rpc/peer/peer.h"
#include "rpc/slot.h"
#include "server/group/group_internal.h"

static bool can_answer(const struct group *g)
{
    struct raft_status status;

    if (g->halted != 0 || g->id == NODE_META_GROUP || g->lost.is_lost ||
        g->damage.index != 0 || g->install_phase != GROUP_INSTALL_NONE ||
        !g->apply.has_slots || map_group_is_unsettled(&g->node->map, g->id)) {
        return false;
    }
    raft_status_get(g->raft, &status);
    return !status.impaired && !status.doubtful;
}

static void fill_config(const struct group *g, struct peer_quorum_answer *out)
{
    struct raft_config_view view;

    raft_config_view_get(g->raft, &view);
    out->config = *view.now;
    out->before = *view.before;
    out->config_index = view.now_index;
    out->before_index = view.before_index;
    out->is_committed = view.is_committed;
}

/* For Redis clients a key is missing as soon as any entry from its expiry time on is
 * applied, even if that entry does not touch the key. All unapplied entries therefore
 * count as pending if the key expires by the last one, or if one of them may change the
 * key's TTL. */
static void fill_expiry(const struct group *g, uint64_t until_ms,
                        struct peer_quorum_answer *out)
{
    uint64_t applied_ms = state_meta_get(g->st)->applied.time_ms;
    bool may_expire = until_ms > applied_ms && until_ms <= raft_last(g->raft).time_ms;

    out->redis_pending = may_expire || out->pending != 0 ? g->last.index : out->applied;
    if (until_ms != 0 && until_ms <= applied_ms) {
        out->ttl_ms = PEER_QUORUM_EXPIRED;
    } else if (until_ms != 0) {
        out->ttl_ms = group_left_ms(g, until_ms, true);
    }
}

bool group_quorum_answer(struct group *g, struct kv_bytes key, struct warm_wait *wait,
                         struct arena *arena, struct peer_quorum_answer *out)
{
    struct ttl ttl = {0};
    struct row row;
    int rc;

    KV_ASSERT(g->magic == GROUP_MAGIC);
    *out = (struct peer_quorum_answer){.group = g->id, .replica = g->self};
    g->node->has_follower_reads |= !group_leads(g);
    if (!can_answer(g) || !apply_owns(&g->apply, slot_of(key))) {
        return true;
    }
    if (!group_cold_begin(g, wait, GROUP_COLD_REQUEST)) {
        return false;
    }
    rc = state_get(g->st, ROW_KV, key, arena, &row);
    if (rc == 0) {
        rc = apply_ttl_find(&g->apply, key, arena, &ttl);
    }
    if (group_cold_end(g, wait, rc) == KV_ECOLD) {
        node_group_touch(g->node, g->id);
        return false;
    }
    if (rc != 0 && rc != KV_ENOTFOUND) {
        if (rc != KV_ENOMEM) {
            node_group_touch(g->node, g->id);
            group_state_damaged(g);
        }
        return true;
    }
    fill_config(g, out);
    out->ok = true;
    out->applied = group_applied(g);
    out->pending = pending_find(&g->pending, key, out->applied, g->last.index);
    out->term = g->term;
    out->rev = apply_rev(&g->apply, out->applied);
    out->found = rc == 0;
    if (out->found) {
        out->value = row.value;
        out->key_rev = row.rev;
    }
    fill_expiry(g, ttl_until_shown(&ttl), out);
    g->stats.reads++;
    return true;
}
