/* storage/disklog_plan.h - one commit of the log: gathered first, then written.
 *
 *   begin ──► add entries, change heads ──► reserve ──► commit ──► end
 *
 * Nothing that readers see changes before the commit; the index follows with it.
 *
 * Threads:  the holder of the writer's lock.
 */
#ifndef KV_STORAGE_DISKLOG_PLAN_H
#define KV_STORAGE_DISKLOG_PLAN_H

#include "storage/disklog.h"

/* Makes room for `items` entries and `changes` of groups. 0, KV_ENOMEM. */
KV_MUST_CHECK int log_plan_begin(struct log_plan *p, size_t items, size_t changes);
/* Forgets which groups it changes, and large memory. */
void log_plan_end(struct log_plan *p);

/* An entry to store. record  borrowed until log_plan_end(). */
void log_plan_add(struct log_plan *p, group_id group, raft_index index,
                  struct kv_bytes record);
/* The newest record planned for this entry; false when there is none. */
bool log_plan_find(const struct log_plan *p, group_id group, raft_index index,
                   struct kv_bytes *out);
/* The group's head as the plan will leave it. */
void log_plan_head(struct disklog *l, group_id group, struct log_state *out);

/* Makes room in the index for all that the plan holds. 0, KV_ENOMEM. */
KV_MUST_CHECK int log_plan_reserve(struct disklog *l);
/* Composes, writes and syncs the plan as one frame; then the index has it.
 * identity   stored along with it; empty: none.
 * is_urgent  may use the space that is kept for what frees space.
 * 0, KV_ENOSPACE (nothing changed), KV_EINVAL (too long), KV_ENOMEM, fatal ones. */
KV_MUST_CHECK int log_plan_commit(struct disklog *l, struct kv_bytes identity,
                                  bool is_urgent);

#endif
