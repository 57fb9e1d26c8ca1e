/* server/feature/group_bloom.c - garbage collection of Bloom filters whose key was
 * deleted.
 *
 * The leader scans the filters in small batches, and starts a new scan only if the
 * state has changed. For a filter that appears orphaned it submits the command
 * kvd.sweep, which checks again at its own position in the log before it deletes the
 * rows (server/redis/eval/eval_bloom.c). A group without filters is checked once per
 * term.
 *
 * A scan visits the imported filters first, then those that were created in the group.
 * It skips filters in slots that the group does not own: the key of an imported filter
 * may arrive after its rows, and a rescue may need the rows of a released filter. */
#include "server/group/group_internal.h"

#include "common/base/step_size.h"
#include "server/redis/eval/eval.h"
#include "server/request/subrequest.h"

enum {
    BLOOM_BATCH_FILTERS = 16,
    BLOOM_BATCH_MS = 10,   /* Pause between batches. */
    BLOOM_ROUND_MS = 1000, /* Pause between scans. */
};

struct group_bloom {
    raft_index applied; /* When the last round began. */
    uint64_t look_ms;
    bool is_asking;    /* A sweep is under way. */
    size_t cursor_len; /* 0: a round begins. */
    uint8_t cursor[16];
    struct warm_wait warm;
};

GROUP_FEATURE_STATE(bloom);

uint64_t group_bloom_deadline_ms(const struct group *g)
{
    const struct group_bloom *b = g->bloom_state;

    if (!group_is_leader(g) || !g->apply.has_blooms || b->is_asking ||
        !g->apply.has_slots || !warm_is_done(g->node, b->warm.ticket) ||
        (b->cursor_len == 0 && b->applied == group_applied(g) && b->warm.rounds == 0)) {
        return UINT64_MAX;
    }
    return b->look_ms;
}

static void sweep_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct group *g;

    if (n->phase == NODE_HALTED) {
        return;
    }
    g = node_group(n, (group_id)(uintptr_t)owner);
    if (g == NULL) {
        return;
    }
    g->bloom_state->is_asking = false;
    g->bloom_state->look_ms =
        n->now_ms + (reply->error == 0 ? BLOOM_BATCH_MS : BLOOM_ROUND_MS);
    node_group_touch(n, g->id);
}

static void sweep_submit(struct group *g, struct kv_bytes owner_key)
{
    struct kv_bytes words[] = {kv_bytes_str("kvd.sweep"), owner_key};
    struct eval_header head = {.flags = EVAL_FREES};
    struct rpc_request q;
    struct buf body;

    /* Only the rows of an imported filter belong to a slot. */
    (void)eval_bloom_slot(owner_key, kv_bytes(NULL, 0), &head.slot);
    buf_init(&body, 1024);
    eval_header_encode(&body, &head);
    resp_command(&body, (struct resp_args){words, KV_ARRAY_COUNT(words)});
    rpc_request_init(&q, RPC_REDIS_WRITE, 0);
    q.value = buf_bytes(&body);
    if (body.error == 0) {
        g->bloom_state->is_asking = true;
        /* Pass the id, because the group may be closed before the reply arrives. */
        subrequest_group(g->node, g->id, &q, g->now_ms + BLOOM_ROUND_MS, sweep_done,
                         (void *)(uintptr_t)g->id);
    }
    buf_close(&body);
}

static int is_orphan(struct group *g, const struct row *owner, bool *out)
{
    struct row head;
    uint16_t slot;
    int rc;

    if (g->apply.move.has_begun && eval_bloom_slot(owner->key, owner->value, &slot) &&
        !apply_owns(&g->apply, slot)) {
        *out = false;
        return 0;
    }
    rc = KV_ENOTFOUND;
    if (owner->value.len > 0) {
        rc = state_get(g->st, ROW_KV, owner->value, &g->records_arena, &head);
    }
    *out = rc == KV_ENOTFOUND ||
           (rc == 0 && !eval_bloom_is_header(owner->key, head.value));
    return rc == KV_ENOTFOUND ? 0 : rc;
}

/* Reads the next owner rows with this prefix, including hidden ones. */
static int owners_read(struct group *g, const char *prefix, struct row **out_rows,
                       uint32_t *out_count, bool *out_more)
{
    const struct group_bloom *b = g->bloom_state;
    uint8_t end = (uint8_t)(prefix[0] + 1);
    struct kv_bytes begin = b->cursor_len > 0 && b->cursor[0] == (uint8_t)prefix[0]
                                ? kv_bytes(b->cursor, b->cursor_len)
                                : kv_bytes_str(prefix);

    return state_range(g->st, ROW_BLOOM, begin, kv_bytes(&end, 1),
                       step_size(BLOOM_BATCH_FILTERS), KV_SCAN_BYTES_MAX,
                       &g->records_arena, out_rows, out_count, out_more);
}

/* Sets *out_orphan to the owner key of a filter to delete, if it finds one. */
static int scan_batch(struct group *g, struct kv_bytes *out_orphan)
{
    struct group_bloom *b = g->bloom_state;
    bool begins = b->cursor_len == 0, more = false, is_lost = false;
    bool in_imported =
        g->apply.move.has_begun && (begins || b->cursor[0] == EVAL_BLOOM_IMPORTED[0]);
    struct row *rows = NULL;
    uint32_t count = 0;
    int rc = 0;

    if (in_imported) {
        rc = owners_read(g, EVAL_BLOOM_IMPORTED, &rows, &count, &more);
    }
    if (rc == 0 && count == 0) {
        in_imported = false;
        rc = owners_read(g, EVAL_BLOOM_OWNER, &rows, &count, &more);
    }
    if (rc == 0 && begins) {
        b->applied = group_applied(g);
        g->apply.has_blooms = count > 0;
    }
    for (uint32_t i = 0; rc == 0 && i < count && !is_lost; i++) {
        size_t len = KV_MIN(rows[i].key.len, sizeof b->cursor - 1);

        rc = is_orphan(g, &rows[i], &is_lost);
        if (rc == KV_ECOLD) {
            break;
        }
        memcpy(b->cursor, rows[i].key.data, len);
        b->cursor[len] = 0;
        if (is_lost) { /* The next batch reads this row again, if it still exists. */
            b->cursor_len = len;
            *out_orphan = rows[i].key;
        } else {
            b->cursor_len = len + 1;
        }
    }
    if (rc == 0 && !more && !is_lost) {
        b->cursor[0] = (uint8_t)EVAL_BLOOM_OWNER[0];
        b->cursor_len = in_imported ? 1 : 0;
    }
    return rc;
}

void group_bloom_flush(struct group *g)
{
    struct kv_bytes orphan = {0};
    int rc;

    if (group_bloom_deadline_ms(g) > g->now_ms) {
        return;
    }
    if (g->apply.move.has_begun && !apply_owns(&g->apply, group_any_slot(g))) {
        /* A group without slots cannot log a sweep. */
        g->bloom_state->cursor_len = 0;
        g->bloom_state->applied = group_applied(g);
        g->bloom_state->look_ms = g->now_ms + BLOOM_ROUND_MS;
        return;
    }
    if (!group_cold_begin(g, &g->bloom_state->warm, GROUP_COLD_BACKGROUND)) {
        return;
    }
    rc = group_cold_end(g, &g->bloom_state->warm, scan_batch(g, &orphan));
    if (orphan.len > 0) {
        sweep_submit(g, orphan);
    }
    if (rc == KV_ECOLD) {
        return;
    }
    if (rc == KV_EDAMAGED) {
        group_state_damaged(g);
    }
    g->bloom_state->look_ms =
        g->now_ms +
        (rc == 0 && g->bloom_state->cursor_len > 0 ? BLOOM_BATCH_MS : BLOOM_ROUND_MS);
}

void group_bloom_slots_changed(struct group *g)
{
    g->apply.has_blooms = true;
    g->bloom_state->cursor_len = 0;
}
