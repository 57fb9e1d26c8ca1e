/* server/group/group_store_split.c - writes a checkpoint in parts on a full disk.
 *
 * LMDB copies every page that a transaction changes, so even deleting needs space, in
 * proportion to the rows of the checkpoint. A frozen delta cannot be divided by key:
 * the state on disk must always be the state after some log entry. Instead, the entries
 * of the delta are applied once more to a second state machine, which has no side
 * effects, and that one is checkpointed after every few entries. Each part is an
 * ordinary checkpoint, and reuses the pages that earlier parts freed.
 *
 * The log still has these entries, since it is never compacted past the checkpoint.
 * Reads stay correct, since the frozen delta hides every row that a part changes.
 */
#include "server/group/group_store_internal.h"

#include "common/base/step_size.h"
#include "raft/record.h"

enum {
    SPLIT_PART_BYTES = 1024 * 1024, /* A part ends when its delta has this size. */
    SPLIT_STEP_ENTRIES = 256,       /* Applied per event loop iteration. */
};

struct group_store_split {
    raft_index end;        /* The last entry of the frozen delta. */
    uint64_t changes_hash; /* The hash that the last part must reach. */
    uint64_t entries_max;  /* Per part. */
    bool is_prepared;      /* The group's checkpoint_job is the next part. */
    struct state *st;      /* NULL until a part begins. */
    struct apply apply;
};

static void machine_close(struct group_store_split *s)
{
    if (s->apply.st != NULL) {
        apply_close(&s->apply);
    }
    state_close(s->st);
    s->st = NULL;
    s->apply.st = NULL;
    s->is_prepared = false;
}

/* Opens the second state machine at the last checkpoint, as a restart would. */
static int machine_open(struct group *g, struct group_store_split *s)
{
    int rc = state_open(g->node->store, g->id, g->options.delta_bytes_max, &s->st);

    if (rc == 0) {
        rc = apply_open(&s->apply, s->st);
        state_meter_set(s->st, &s->apply.looked_bytes);
        s->apply.retention_ms = g->apply.retention_ms;
        s->apply.results_max = g->apply.results_max;
        s->apply.marks_max = g->apply.marks_max;
    }
    return rc;
}

static int entry_apply(struct group *g, struct group_store_split *s, raft_index index)
{
    struct apply_result result;
    struct raft_entry entry;
    struct kv_bytes record;
    int rc;

    arena_reset(&g->records_arena);
    rc = group_record(g, index, &g->records_arena, &record);
    if (rc == 0) {
        rc = raft_record_decode(record, &entry);
    }
    if (rc == KV_EDAMAGED) {
        group_entry_damaged(g, index);
        return KV_ENOTFOUND; /* The log is damaged, not the state. */
    }
    if (rc != 0) {
        return rc;
    }
    return apply_entry(&s->apply, &entry, NULL, &result);
}

/* Applies entries until the part is complete. Returns 0, KV_EAGAIN or an error. */
static int part_fill(struct group *g, struct group_store_split *s)
{
    raft_index begin = state_checkpoint_base(s->st)->pos.index;
    raft_index end = KV_MIN(s->end, begin + s->entries_max);
    size_t read_bytes = 0;

    for (uint32_t count = 0;; count++) {
        raft_index applied = state_meta_get(s->st)->applied.pos.index;
        int rc;

        if (applied == end ||
            state_delta_bytes(s->st) >= 1024 * step_size(SPLIT_PART_BYTES / 1024)) {
            return 0;
        }
        if (count == step_size(SPLIT_STEP_ENTRIES) || read_bytes >= GROUP_APPLY_BYTES) {
            return KV_EAGAIN;
        }
        rc = entry_apply(g, s, applied + 1);
        if (rc != 0) {
            return rc;
        }
        read_bytes += s->apply.scratch.used_bytes + s->apply.looked_bytes;
    }
}

int group_store_split_prepare(struct group *g)
{
    struct group_store_split *s = g->store_state->split;
    struct state_frozen part;
    int rc = 0;

    if (s->is_prepared) {
        return 0;
    }
    if (s->st == NULL) {
        rc = machine_open(g, s);
    }
    if (rc == 0) {
        rc = part_fill(g, s);
    }
    if (rc == 0) {
        rc = state_freeze(s->st, &part);
    }
    /* The last part must arrive at the same state as the frozen delta. */
    if (rc == 0 && part.meta.applied.pos.index == s->end &&
        part.meta.changes_hash != s->changes_hash) {
        rc = KV_EDAMAGED;
    }
    if (rc == 0) {
        g->store_state->checkpoint_job.u.checkpoint = part;
        s->is_prepared = true;
    } else if (rc != KV_EAGAIN) {
        machine_close(s);
    }
    if (rc == KV_EDAMAGED) {
        group_state_damaged(g);
    }
    return rc;
}

bool group_store_split_shrink(struct group *g)
{
    struct group_store *store = g->store_state;
    const struct state_meta *meta = &store->checkpoint_job.u.checkpoint.meta;
    uint64_t entries =
        meta->applied.pos.index - state_checkpoint_base(g->st)->pos.index;

    if (entries < 2) {
        return false;
    }
    if (store->split == NULL) {
        store->split = kv_mem_zalloc(sizeof *store->split);
        if (store->split == NULL) {
            return false;
        }
        store->split->end = meta->applied.pos.index;
        store->split->changes_hash = meta->changes_hash;
        group_log(g, LOG_WARN, "checkpoint=no_space entries=%llu next=in_parts",
                  (unsigned long long)entries);
    }
    store->split->entries_max = entries / 2;
    machine_close(store->split);
    return true;
}

bool group_store_split_next(struct group *g)
{
    const struct state_meta *written =
        &g->store_state->checkpoint_job.u.checkpoint.meta;
    struct group_store_split *s = g->store_state->split;

    if (s == NULL || written->applied.pos.index == s->end) {
        group_store_split_end(g);
        return false;
    }
    state_checkpointed(s->st, written);
    state_checkpointed_part(g->st, &written->applied);
    s->entries_max = KV_MIN(s->entries_max + s->entries_max / 4 + 1, s->end);
    s->is_prepared = false;
    return true;
}

void group_store_split_end(struct group *g)
{
    struct group_store *store = g->store_state;

    if (store->split != NULL) {
        machine_close(store->split);
        kv_mem_free(store->split);
        store->split = NULL;
    }
}
