/* server/recovery/rebuild_rule.c - the conditions for each step of a rebuild. */
#include "server/recovery/rebuild_rule.h"

enum rebuild_start rebuild_start_decide(const struct store_rebuild *store,
                                        bool has_only_copy, uint64_t wall_ms)
{
    uint64_t oldest_ms = store->repaired_at_ms[STORE_REPAIRS_KEPT - 1];

    if (has_only_copy) {
        return REBUILD_START_KEEP;
    }
    if (oldest_ms != 0 && wall_ms < oldest_ms + REBUILD_WINDOW_MS) {
        return REBUILD_START_STOP;
    }
    /* Rebuilds that never end may be further apart, and each keeps a file. */
    if (store->repairs >= STORE_REPAIRS_KEPT &&
        store->damaged_files >= STORE_REPAIRS_KEPT) {
        return REBUILD_START_STOP;
    }
    return REBUILD_START_RUN;
}

bool rebuild_is_supplied(const struct diag_report *report, uint32_t self,
                         group_id group, struct raft_pos base)
{
    for (uint32_t i = 0; i < report->nodes_count; i++) {
        const struct diag_node *node = &report->nodes[i];
        const struct diag_replica *replica = diag_replica_find(&node->diag, group);

        if (node->id == self || node->answer != DIAG_RECEIVED || replica == NULL ||
            replica->is_damaged) {
            continue;
        }
        /* Its commit index would not do: that lags until the group has a leader, which
         * may need the vote of this node. */
        if (replica->last >= base.index && replica->term >= base.term) {
            return true;
        }
    }
    return false;
}

enum rebuild_step rebuild_step_decide(const struct rebuild_facts *facts)
{
    if (!facts->is_provisional && !facts->has_damaged_files) {
        return REBUILD_NONE;
    }
    if (!facts->is_oriented || facts->groups_missing > 0) {
        return REBUILD_WAIT;
    }
    return facts->is_provisional ? REBUILD_SET_ASIDE : REBUILD_FINISH;
}
