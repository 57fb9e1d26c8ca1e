/* server/group/group_store_measure.c - measures the log that a group finds when it
 * opens, so that log_bytes_max also holds across restarts.
 *
 * The sizes come from the log itself, so it does not matter how the node stopped or
 * which release wrote the log. The group serves meanwhile: the pass runs in steps, from
 * the newest entry to the oldest, and does not wait for the disk.
 *
 * g->log_bytes is 0 at the opening. A mark before that has a negative count, modulo
 * 2^64, which is right because only differences of counts are used. */
#include "common/base/step_size.h"
#include "server/group/group_store_internal.h"

enum {
    MEASURE_STEP_ENTRIES = 1024,
    MEASURE_MARK_PART = 4, /* Marks are this part of log_bytes_max apart. */
};

void group_store_measure_begin(struct group *g)
{
    if (g->options.log_bytes_max == 0) {
        return;
    }
    g->store_state->measure = (struct group_log_measure){
        .index = g->last.index, .checkpoint = state_checkpoint_base(g->st)->pos.index};
}

/* Records the bytes that follow the current entry. */
static void mark_prepend(struct group_store *store)
{
    struct group_log_measure *m = &store->measure;

    m->marked_bytes = m->bytes;
    if (store->marks_count > 0 && store->marks[0].index <= m->index) {
        return;
    }
    group_store_marks_thin(store);
    memmove(&store->marks[1], &store->marks[0],
            store->marks_count * sizeof store->marks[0]);
    store->marks[0] = (struct group_log_mark){.index = m->index, .bytes = 0 - m->bytes};
    store->marks_count++;
}

/* The log is never cut after the checkpoint, and its growth counts from there. */
static bool mark_is_due(const struct group *g)
{
    const struct group_log_measure *m = &g->store_state->measure;

    return m->index == m->checkpoint ||
           (m->index < m->checkpoint &&
            m->bytes - m->marked_bytes >= g->options.log_bytes_max / MEASURE_MARK_PART);
}

/* Measures the current entry and the count - 1 entries before it. */
static void entries_measure(struct group *g, uint32_t count)
{
    struct group_log_measure *m = &g->store_state->measure;
    struct store *s = g->node->store;
    uint32_t sizes[MEASURE_STEP_ENTRIES];

    s->ops->log_sizes(s, g->id, m->index - count + 1, count, sizes);
    for (uint32_t i = count; i > 0; i--) {
        if (mark_is_due(g)) {
            mark_prepend(g->store_state);
        }
        m->bytes += sizes[i - 1];
        m->index--;
    }
}

bool group_store_measure_step(struct group *g)
{
    struct group_log_measure *m = &g->store_state->measure;
    struct raft_status status;
    raft_index base;

    raft_status_get(g->raft, &status);
    base = status.base.pos.index;
    if (m->index > base) {
        uint32_t count = (uint32_t)KV_MIN(m->index - base,
                                          (uint64_t)step_size(MEASURE_STEP_ENTRIES));
        uint64_t begin_us;

        if (group_cold_log_sizes(g, &m->warm, m->index - count + 1, count) != 0) {
            return false;
        }
        if (!group_budget_admit(g)) {
            return false;
        }
        begin_us = node_clock_us(g->node);
        entries_measure(g, count);
        work_budget_charge(&g->node->apply_budget, begin_us, node_clock_us(g->node));
    }
    if (m->index > base) {
        group_wake(g);
        return false;
    }
    if (m->index <= m->checkpoint) {
        mark_prepend(g->store_state);
    }
    m->index = 0;
    return true;
}
