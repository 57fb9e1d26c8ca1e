/* server/group/group_store.c - checkpoints, compaction, the tail's front, reading the
 * log. */
#include "common/base/prng.h"
#include "common/base/step_size.h"
#include "rpc/feature_level.h"
#include "server/cluster/status_broadcast.h"
#include "server/group/group_snapshot.h"
#include "server/group/group_store_internal.h"

#include "server/history/history_disk.h"
#include "storage/failpoint.h"

GROUP_FEATURE_STATE(store);

/* ---- reading the log ---- */

int group_record(struct group *g, raft_index index, struct arena *arena,
                 struct kv_bytes *out)
{
    struct store *s = g->node->store;
    struct kv_bytes *records;
    uint32_t count = 0;
    int rc;

    if (log_tail_has(&g->tail, index)) {
        *out = log_tail_get(&g->tail, index);
        return 0;
    }
    rc = s->ops->log_read(s, g->id, index, index + 1, 1, arena, &records, &count);
    if (rc == 0 && count == 0) {
        rc = KV_ENOTFOUND;
    }
    if (rc == 0) {
        *out = records[0];
    }
    return rc;
}

/* Records (begin, begin + count] that are no longer in the tail. */
static uint32_t records_from_log(struct group *g, raft_index begin, uint32_t count,
                                 struct kv_bytes *out_records)
{
    struct store *s = g->node->store;
    struct kv_bytes *records;
    uint32_t found = 0;
    int rc;

    group_wake(g); /* The turn's end gives the memory back. */
    arena_reset(&g->records_arena);
    rc = s->ops->log_read(s, g->id, begin + 1, begin + 1 + count, KV_RECORD_BYTES_MAX,
                          &g->records_arena, &records, &found);
    if (rc == KV_EDAMAGED) {
        /* Which one: the first that cannot be read. The ones before it are sent. */
        raft_index index = group_repair_scan(g, begin + 1, begin + count);

        if (index != 0) {
            group_entry_damaged(g, index);
        }
        if (index > begin + 1) {
            rc = s->ops->log_read(s, g->id, begin + 1, index, KV_RECORD_BYTES_MAX,
                                  &g->records_arena, &records, &found);
        }
    }
    if (rc != 0) {
        return 0;
    }
    found = KV_MIN(found, count);
    memcpy(out_records, records, found * sizeof *records);
    return found;
}

uint32_t group_records(struct group *g, raft_index begin, uint32_t count,
                       struct kv_bytes *out_records)
{
    uint32_t found = 0;

    KV_ASSERT(g->magic == GROUP_MAGIC);
    if (count > 0 && begin + 1 < g->tail.begin) {
        raft_index log_end = KV_MIN(begin + count, g->tail.begin - 1);

        found = records_from_log(g, begin, (uint32_t)(log_end - begin), out_records);
        if (begin + found < log_end) {
            return found; /* No gap: the rest goes with the next message. */
        }
    }
    while (found < count && log_tail_has(&g->tail, begin + 1 + found)) {
        out_records[found] = log_tail_get(&g->tail, begin + 1 + found);
        found++;
    }
    return found;
}

/* ---- the tail's front ---- */

/* Reading a record from the log may wait for the disk, on the event loop. Records that
 * are not applied yet therefore stay beyond the tail's limit, while memory allows. */
static bool front_is_needed(const struct group *g)
{
    return g->tail.begin > group_applied(g) &&
           g->tail.bytes <= g->options.limits.undurable_bytes_max / 2 &&
           g->node->backlog.bytes <= g->node->config.memory_bytes_max / 8;
}

void group_tail_trim(struct group *g)
{
    while (g->tail.bytes > g->options.tail_bytes_max && g->tail.begin <= g->durable &&
           g->tail.begin < g->tail.end && !front_is_needed(g)) {
        log_tail_drop(&g->tail, g->tail.begin + 1);
    }
}

/* ---- checkpoints ---- */

/* Writing a row soon costs a page for each row; writing many of them later, when more
 * of them share a page or were changed again, costs a fraction. So a group under load
 * waits until its delta or the log to replay is long enough, and one that has become
 * quiet gives its memory back, if that is much. */
void group_store_touched(struct group *g)
{
    struct group_store *store = g->store_state;
    uint64_t spread = g->options.checkpoint_ms_max / 4 + 1;

    store->was_full = store->was_full || disk_no_space(g->node->disk);
    store->quiet_ms = g->now_ms + g->options.checkpoint_ms_max / GROUP_QUIET_PART + 1;
    if (store->checkpoint_ms == UINT64_MAX) {
        struct prng offset; /* Differs between replicas that are written together. */

        prng_init(&offset, (uint64_t)g->node->config.id << 32 | g->id);
        store->checkpoint_ms =
            g->now_ms + g->options.checkpoint_ms_max - prng_below(&offset, spread);
    }
}

/* An idle group logs its time with EXPIREs. A restart reads that time from the log, so
 * they need a checkpoint only to keep the replay short. */
static void group_store_expired(struct group *g)
{
    raft_index checkpoint = state_checkpoint_base(g->st)->pos.index;

    if (state_delta_bytes(g->st) > 0 ||
        group_applied(g) - checkpoint >= GROUP_IDLE_ENTRIES) {
        group_store_touched(g);
    }
}

/* Returns the bytes by which the log has grown since the last checkpoint. */
static uint64_t log_growth(const struct group *g)
{
    const struct group_store *store = g->store_state;

    return g->log_bytes -
           (store->marks_count == 0 ? 0 : store->marks[store->marks_count - 1].bytes);
}

static bool log_is_long(const struct group *g)
{
    return g->options.log_bytes_max != 0 &&
           log_growth(g) >= g->options.log_bytes_max / 2;
}

/* Would the store copy much of the log without a checkpoint? */
static bool log_is_old(const struct group *g)
{
    struct store *s = g->node->store;

    return log_growth(g) >= GROUP_COPY_BYTES &&
           s->ops->log_is_old(s, g->id, state_checkpoint_base(g->st)->pos.index + 1);
}

/* Deletes free space only at a checkpoint, and a node starts with the cluster map in
 * the checkpoint of `meta`. */
static bool is_eager(const struct group *g)
{
    const struct node *n = g->node;

    return g->store_state->was_full ||
           (n->backlog.is_limited && n->backlog.bytes_max < GROUP_TIGHT_BYTES) ||
           g->id == NODE_META_GROUP;
}

/* A checkpoint writes a dozen pages even for one row, so a quiet group keeps a small
 * delta until checkpoint_ms. */
static bool delta_is_small(const struct group *g)
{
    return state_delta_bytes(g->st) < g->options.limits.quiet_bytes_min;
}

/* Returns when the wait for a turn ends. */
static uint64_t turn_begin_ms(const struct group *g)
{
    const struct node *n = g->node;
    uint64_t at_ms =
        checkpoint_turns_begin_ms(&n->checkpoint_turns, n->config.id, g->id);

    return KV_MIN(at_ms, g->store_state->turn_ms);
}

/* Takes a ticket if the checkpoint needs one. Returns true if it may begin. */
static bool turn_request(struct group *g)
{
    struct node *n = g->node;

    if (is_eager(g) || delta_is_small(g) || n->map.nodes_count < 3) {
        return true;
    }
    if (g->store_state->turn_ms == 0) {
        g->store_state->turn_ms = g->now_ms + g->options.checkpoint_ms_max;
        if (checkpoint_turns_enter(&n->checkpoint_turns, g->id,
                                   g->now_ms + GROUP_ANNOUNCE_MS + n->timing.trip_ms)) {
            status_broadcast_now(n);
        }
    }
    return g->now_ms >= turn_begin_ms(g);
}

/* Gives up the group's ticket. Returns true if the peers need to know. */
static bool turn_leave(struct group *g)
{
    struct checkpoint_turns *turns = &g->node->checkpoint_turns;

    g->store_state->turn_ms = 0;
    if (!checkpoint_turns_leave(turns, g->id)) {
        return false;
    }
    node_group_touch(g->node, turns->first);
    return true;
}

/* Returns true if a checkpoint should begin now. Only one that relieves no limit waits
 * for its turn. */
static bool checkpoint_decide(struct group *g)
{
    const struct group_store *store = g->store_state;
    raft_index applied = group_applied(g);
    raft_index checkpoint = state_checkpoint_base(g->st)->pos.index;

    if (applied <= checkpoint) {
        return false;
    }
    if (state_is_due(g->st) || applied - checkpoint >= g->options.log_window ||
        log_is_long(g) || group_snapshot_is_missing(g)) {
        return true;
    }
    return (store->turn_ms != 0 || g->now_ms >= store->checkpoint_ms ||
            applied - checkpoint >= g->options.log_window / 2 || log_is_old(g) ||
            (g->now_ms >= store->quiet_ms && (!delta_is_small(g) || is_eager(g)))) &&
           turn_request(g);
}

/* The state on disk never runs ahead of this node's own durable log. A replica with a
 * slower disk than the quorum's is always ahead under load, so it freezes its delta
 * first, and then waits for that fixed index. */
static bool frozen_is_durable(const struct group *g)
{
    return g->store_state->checkpoint_job.u.checkpoint.meta.applied.pos.index <=
           g->durable;
}

static void checkpoint_start(struct group *g)
{
    struct group_store *store = g->store_state;
    struct disk_job *job = &store->checkpoint_job;

    *job = (struct disk_job){.kind = DISK_CHECKPOINT, .group = g->id};
    if (state_freeze(g->st, &job->u.checkpoint) != 0) {
        (void)turn_leave(g);
        store->checkpoint_ms = g->now_ms + GROUP_NO_SPACE_MS;
        store->quiet_ms = UINT64_MAX;
        return;
    }
    (void)KV_FAILPOINT(checkpoint_freeze);
    history_disk_cut(g->node->history_disk, g->id, group_history_point(g));
    store->throttle.since_ms = g->now_ms;
    store->was_full = false;
    store->quiet_ms = UINT64_MAX;
    if (frozen_is_durable(g)) {
        store->checkpoint_running = true;
        store->checkpoint_ms = UINT64_MAX;
        disk_submit(g->node->disk, job);
    } else {
        store->checkpoint_retry = true;
        store->checkpoint_ms = g->now_ms;
    }
    if (group_applied(g) < g->commit) {
        group_wake(g); /* There is room again. */
    }
}

static bool checkpoint_may_begin(const struct group *g)
{
    return !g->store_state->checkpoint_running &&
           g->install_phase == GROUP_INSTALL_NONE && group_state_is_whole(g) &&
           (!g->store_state->checkpoint_retry || frozen_is_durable(g));
}

/* Do entries or writes wait for a budget that other groups use up? */
static bool waits_for_budget(const struct group *g)
{
    return (group_applied(g) < g->commit && !state_has_room(g->st) &&
            !state_full(g->st)) ||
           (g->queued.head != NULL && !group_backlog_has_room(g, 0));
}

/* Wakes groups that waited for memory, after a checkpoint. Other room is found
 * after GROUP_BUDGET_MS. */
static void budget_waiters_wake(struct node *n)
{
    for (group_id id = 0; id < n->groups_end; id++) {
        struct group *g = n->groups[id];

        if (g != NULL && group_applied(g) < g->commit && state_has_room(g->st)) {
            node_group_touch(n, id);
            group_wake(g);
        }
    }
}

uint64_t group_store_deadline_ms(const struct group *g)
{
    const struct group_store *store = g->store_state;
    uint64_t at = store->budget_ms != 0 ? store->budget_ms : UINT64_MAX;

    if (g->queued.head != NULL && throttle_next_ms(&store->throttle) > g->now_ms) {
        at = KV_MIN(at, throttle_next_ms(&store->throttle));
    }
    if (!checkpoint_may_begin(g)) {
        return at;
    }
    if (store->turn_ms != 0 && !store->checkpoint_retry) {
        return KV_MIN(at, turn_begin_ms(g));
    }
    at = KV_MIN(at, store->checkpoint_ms);
    return store->checkpoint_retry ? at : KV_MIN(at, store->quiet_ms);
}

static void checkpoint_repeat(struct group *g)
{
    struct group_store *store = g->store_state;
    int rc = store->split != NULL ? group_store_split_prepare(g) : 0;

    if (rc == KV_EAGAIN) {
        group_wake(g);
    } else if (rc != 0) {
        store->checkpoint_ms = g->now_ms + GROUP_NO_SPACE_MS;
        group_log(g, LOG_WARN, "checkpoint=postponed error=\"%s\" retry_ms=%d",
                  kv_err_text(rc), GROUP_NO_SPACE_MS);
    } else {
        store->checkpoint_retry = false;
        store->checkpoint_running = true;
        store->checkpoint_ms = UINT64_MAX;
        disk_submit(g->node->disk, &store->checkpoint_job);
    }
}

static void checkpoint_flush(struct group *g)
{
    if (!checkpoint_may_begin(g)) {
        return;
    }
    if (g->store_state->checkpoint_retry) {
        if (g->now_ms >= g->store_state->checkpoint_ms) {
            checkpoint_repeat(g);
        }
        return;
    }
    if (checkpoint_decide(g)) {
        checkpoint_start(g);
    } else if (g->now_ms >= g->store_state->quiet_ms) {
        group_store_touched(g); /* Checks again later, since the disk may fill up. */
    }
}

static void checkpoint_done(struct group *g, const struct disk_job *job)
{
    struct group_store *store = g->store_state;

    KV_ASSERT(store->checkpoint_running);
    store->checkpoint_running = false;
    store->throttle.expected_ms =
        g->node->now_ms - KV_MIN(g->node->now_ms, store->throttle.since_ms);
    store->throttle.next_us = 0;
    if (turn_leave(g)) {
        status_broadcast_now(g->node);
    }
    group_wake(g);
    if (job->result == 0 && group_store_split_next(g)) {
        store->checkpoint_retry = true;
        store->checkpoint_ms = g->now_ms;
        return;
    }
    if (job->result == 0) {
        state_checkpointed(g->st, &job->u.checkpoint.meta);
        budget_waiters_wake(g->node);
        g->stats.checkpoints++;
        if (state_delta_bytes(g->st) > 0) {
            group_store_touched(g);
        }
        return;
    }
    state_checkpointed(g->st, NULL);
    if (job->result == KV_EDAMAGED) {
        store->checkpoint_retry =
            true; /* Until a snapshot takes the place of all of it. */
        group_state_damaged(g);
        return;
    }
    if (job->result != KV_ENOSPACE) {
        node_halt(g->node, KV_EIO, "group=%u checkpoint failed: %s", g->id,
                  kv_err_text(job->result));
        return;
    }
    store->checkpoint_retry = true;
    if (group_store_split_shrink(g)) {
        store->checkpoint_ms = g->now_ms;
        return;
    }
    store->checkpoint_ms = g->now_ms + GROUP_NO_SPACE_MS;
    group_log(g, LOG_WARN, "checkpoint=no_space retry_ms=%d", GROUP_NO_SPACE_MS);
}

uint32_t group_store_admit(struct group *g, uint32_t max)
{
    struct throttle *t = &g->store_state->throttle;
    uint32_t count = 0;

    if (!g->store_state->checkpoint_running || !state_is_filling(g->st)) {
        return max;
    }
    for (const struct request *req = g->queued.head; req != NULL && count < max;
         req = req->next, count++) {
        size_t fitting;

        if (req->priority == PRIORITY_URGENT) {
            continue;
        }
        if (g->now_ms < throttle_next_ms(t)) {
            g->node->throttles += count > 0;
            break;
        }
        fitting = state_room_rows(g->st, req->message.len + GROUP_ROW_BYTES);
        throttle_charge(t, g->now_ms,
                        fitting - KV_MIN(fitting, (size_t)g->proposed_count + count));
    }
    return count;
}

/* ---- compaction ---- */

static void marks_remove(struct group_store *store, uint32_t at, uint32_t count)
{
    store->marks_count -= count;
    memmove(&store->marks[at], &store->marks[at + count],
            (store->marks_count - at) * sizeof store->marks[0]);
}

/* Removes the marks of compacted entries. The newest mark stays for log_growth(). */
static void marks_compact(struct group_store *store, raft_index base)
{
    uint32_t count = 0;

    while (count + 1 < store->marks_count && store->marks[count].index < base) {
        count++;
    }
    marks_remove(store, 0, count);
}

void group_compact(struct group *g, const struct raft_base *base)
{
    struct raft_event ev = {.kind = RAFT_EV_COMPACTED};
    struct log_write w = {.compact_to = base, .urgent = true};

    KV_ASSERT(base->pos.index <= state_checkpoint_base(g->st)->pos.index);
    (void)KV_FAILPOINT(compact);
    ev.u.base = *base;
    if (group_feed(g, &ev) != 0) {
        return;
    }
    log_tail_drop(&g->tail, KV_MIN(base->pos.index + 1, g->tail.end));
    marks_compact(g->store_state, base->pos.index);
    group_log_add(g, &w);
    g->stats.compactions++;
}

/* Removes the mark whose neighbors are closest, so that the marks stay evenly spread
 * over a log of any length. */
void group_store_marks_thin(struct group_store *store)
{
    struct group_log_mark *marks = store->marks;
    uint64_t least_bytes = UINT64_MAX;
    uint32_t at = 1;

    if (store->marks_count < 4 * step_size(GROUP_LOG_MARKS / 4)) {
        return;
    }
    for (uint32_t i = 1; i + 1 < store->marks_count; i++) {
        uint64_t bytes = marks[i + 1].bytes - marks[i - 1].bytes;

        if (bytes < least_bytes) {
            least_bytes = bytes;
            at = i;
        }
    }
    marks_remove(store, at, 1);
}

/* Remembers how long the log is at this checkpoint. */
static void mark_add(struct group *g)
{
    struct group_store *store = g->store_state;
    raft_index index = state_checkpoint_base(g->st)->pos.index;

    if (store->marks_count > 0 && store->marks[store->marks_count - 1].index >= index) {
        return;
    }
    group_store_marks_thin(store);
    store->marks[store->marks_count++] =
        (struct group_log_mark){.index = index, .bytes = g->log_bytes};
}

/* Bytes of the log behind `index`, as far as marks tell. */
static uint64_t bytes_behind(const struct group *g, raft_index index)
{
    const struct group_store *store = g->store_state;

    for (uint32_t i = 0; i < store->marks_count; i++) {
        if (store->marks[i].index >= index) {
            return g->log_bytes - store->marks[i].bytes;
        }
    }
    return 0;
}

/* Where the log may be cut so that at least half of its bytes stay; 0: nowhere. */
static raft_index bytes_target(const struct group *g, raft_index base)
{
    const struct group_store *store = g->store_state;
    uint64_t max = g->options.log_bytes_max;
    raft_index target = 0;

    if (max == 0 || bytes_behind(g, base + 1) <= max) {
        return 0;
    }
    for (uint32_t i = 0; i < store->marks_count; i++) {
        if (g->log_bytes - store->marks[i].bytes >= max / 2) {
            target = store->marks[i].index;
        }
    }
    return target;
}

static bool has_answered(const struct group *g, const struct raft_peer_status *p,
                         uint64_t within_ms)
{
    return p->active_ms != 0 && g->now_ms - p->active_ms < within_ms;
}

/* Up to here no peer that is up needs the entries. All others can wait for a snapshot
 * until there is space. */
static raft_index pressed_target(const struct group *g,
                                 const struct raft_status *status)
{
    raft_index target = state_checkpoint_base(g->st)->pos.index;

    for (uint32_t i = 0; i < status->peers_count; i++) {
        const struct raft_peer_status *p = &status->peers[i];

        if (!p->amnesiac && !p->in_snapshot && has_answered(g, p, GROUP_LIVE_MS)) {
            target = KV_MIN(target, p->match);
        }
    }
    return target;
}

/* Returns the index after which the log is kept for the peer, or UINT64_MAX.
 *
 * A peer that is up may lag by GROUP_LAG_FACTOR times the log's usual length. A peer
 * that catches up also needs all that is written during its snapshot, or each snapshot
 * would be followed by another. Its lag therefore counts from the smallest one since
 * the snapshot. Only the bound in bytes, which grows with the state, limits that. */
static raft_index peer_target(const struct group *g, const struct raft_peer_status *p)
{
    raft_index checkpoint = state_checkpoint_base(g->st)->pos.index;
    raft_index needed = p->in_snapshot ? group_snapshot_index(g) : p->match;
    raft_index lag = checkpoint - KV_MIN(needed, checkpoint);
    uint64_t bytes_max = GROUP_LAG_FACTOR * g->options.log_bytes_max;

    if (needed == 0) {
        return UINT64_MAX;
    }
    if (p->catch_up_lag != 0 && has_answered(g, p, GROUP_CATCH_UP_SILENT_MS)) {
        lag -= KV_MIN(lag, p->catch_up_lag);
        bytes_max += GROUP_CATCH_UP_SNAPSHOTS * group_snapshot_bytes(g);
    } else if (!p->in_snapshot && (p->amnesiac || !has_answered(g, p, GROUP_LIVE_MS))) {
        return UINT64_MAX;
    }
    if (lag >= (uint64_t)GROUP_LAG_FACTOR * g->options.log_window ||
        (g->options.log_bytes_max != 0 && bytes_behind(g, needed) > bytes_max)) {
        return UINT64_MAX;
    }
    return needed;
}

/* Up to where would the store copy entries soon that nobody needs? A leader keeps those
 * of a peer that went down for a while. */
static raft_index old_target(const struct group *g, const struct raft_status *status)
{
    raft_index begin = status->base.pos.index;
    raft_index end = state_checkpoint_base(g->st)->pos.index;
    struct store *s = g->node->store;

    for (uint32_t i = 0; status->role == RAFT_LEADER && i < status->peers_count; i++) {
        const struct raft_peer_status *p = &status->peers[i];

        if (!p->amnesiac && !p->in_snapshot &&
            g->now_ms - p->active_ms < GROUP_GONE_MS) {
            end = KV_MIN(end, p->match);
        }
    }
    while (begin < end) { /* Older entries lie before newer ones. */
        raft_index middle = begin + (end - begin + 1) / 2;

        if (s->ops->log_is_old(s, g->id, middle)) {
            begin = middle;
        } else {
            end = middle - 1;
        }
    }
    return begin;
}

/* Up to where the log may go: behind the checkpoint it keeps what the store need not
 * copy, and never more than a window, but for the entries that a peer needs, unless it
 * needs very many. */
static raft_index compact_target(const struct group *g,
                                 const struct raft_status *status)
{
    raft_index checkpoint = state_checkpoint_base(g->st)->pos.index;
    raft_index base = status->base.pos.index;
    raft_index target = KV_MAX(bytes_target(g, base), old_target(g, status));

    if (checkpoint > base && checkpoint - base > g->options.log_window) {
        target = KV_MAX(target, checkpoint - g->options.log_window / 2);
    }
    target =
        KV_MIN(target, checkpoint); /* A lost state comes back at an older index. */
    if (g->store_state->is_pressed) {
        return KV_MAX(target, pressed_target(g, status));
    }
    for (uint32_t i = 0; i < status->peers_count; i++) {
        raft_index needed = peer_target(g, &status->peers[i]);

        /* The rest of the log is useless to a peer that needs a compacted entry. */
        if (needed >= base) {
            target = KV_MIN(target, needed);
        }
    }
    return target;
}

static void compact_flush(struct group *g)
{
    struct raft_status status;
    struct raft_meta meta;
    struct raft_base base;
    raft_index target;

    if (g->install_phase != GROUP_INSTALL_NONE || g->halted != 0) {
        return;
    }
    raft_status_get(g->raft, &status);
    target = compact_target(g, &status);
    if (target <= status.base.pos.index) {
        return;
    }
    if (raft_meta_get(g->raft, target, &meta) == 0) {
        base = (struct raft_base){meta.pos, meta.hash, meta.time_ms};
    } else {
        base = *state_checkpoint_base(g->st); /* Past a damaged entry. */
    }
    group_compact(g, &base);
}

/* Continues to measure the log of earlier runs, and then cuts it if it is too long. */
static void measure_flush(struct group *g)
{
    struct raft_status status;

    if (g->halted != 0 || g->install_phase != GROUP_INSTALL_NONE) {
        return;
    }
    if (!group_store_measure_step(g)) {
        return;
    }
    raft_status_get(g->raft, &status);
    if (group_state_is_whole(g) && bytes_target(g, status.base.pos.index) != 0) {
        compact_flush(g);
    }
}

void group_store_flush(struct group *g)
{
    struct group_store *store = g->store_state;

    if (store->measure.index != 0) {
        measure_flush(g);
    }
    checkpoint_flush(g);
    if (group_applied(g) >= g->last.index) {
        group_backlog_set(g, 0); /* Also entries that were truncated or skipped. */
    }
    store->budget_ms = waits_for_budget(g) ? g->now_ms + GROUP_BUDGET_MS : 0;
    if (store->is_pressed) {
        compact_flush(g);
        store->is_pressed = disk_no_space(g->node->disk);
    }
    group_tail_trim(g);
}

void group_on_no_space(struct group *g)
{
    g->store_state->is_pressed = true;
    group_wake(g);
}

void group_store_job(struct group *g, struct disk_job *job)
{
    checkpoint_done(g, job);
    mark_add(g);
    compact_flush(g);
}

/* ---- life cycle ---- */

void group_store_open(struct group *g)
{
    g->store_state->checkpoint_ms = UINT64_MAX;
    g->store_state->quiet_ms = UINT64_MAX;
}

bool group_store_is_writing(const struct group *g)
{
    return g->store_state->checkpoint_running;
}

void group_store_replaced(struct group *g)
{
    struct group_store *store = g->store_state;

    (void)turn_leave(g);
    if (store->checkpoint_retry) {
        store->checkpoint_retry = false;
        group_store_split_end(g);
        /* Dropped; state_reload() reads what is there. */
        state_checkpointed(g->st, &store->checkpoint_job.u.checkpoint.meta);
    }
    store->checkpoint_ms = UINT64_MAX;
    store->quiet_ms = UINT64_MAX;
}

void group_store_log_replaced(struct group *g)
{
    g->store_state->marks_count = 0;
    g->store_state->measure.index = 0;
}

void group_store_close(struct group *g)
{
    (void)turn_leave(g);
    group_store_split_end(g);
}

void group_store_applied(struct group *g, struct applied_entry *a)
{
    if (a->entry->type != RAFT_ENTRY_COMMAND) {
        return;
    }
    if (command_kind_of(a->entry->payload) == COMMAND_EXPIRE) {
        group_store_expired(g);
    } else {
        group_store_touched(g);
    }
}
