/* server/reshard/move_sums.c - sums rows by slot, and follows their changes. */
#include "server/reshard/move_sums.h"

#include "common/base/step_size.h"
#include "server/upkeep.h"

enum {
    STEP_ROWS_MAX = 4096,
    STEP_BYTES_MAX = 512 * 1024,
};

/* A key's ROW_TTL is copied as a part of the key, and therefore summed too. */
static uint8_t kind_after(uint8_t kind)
{
    uint8_t next = move_row_kind_after(kind);

    return kind < ROW_TTL && (next == 0 || next > ROW_TTL) ? ROW_TTL : next;
}

uint16_t move_sums_slot(const struct group *g, uint8_t kind, struct kv_bytes key)
{
    if (move_row_is_local_filter(kind, key) ||
        (kind == ROW_RECEIPT && apply_receipt_is_fallback(&g->apply, key))) {
        return MOVE_SLOT_GROUP;
    }
    return move_row_slot(kind == ROW_TTL ? ROW_KV : kind, key);
}

static void sum_add(struct move_sums *s, const struct row *r, uint64_t hash)
{
    uint16_t slot = move_sums_slot(s->g, r->kind, r->key);

    if (slot == MOVE_SLOT_GROUP) {
        s->shared += hash;
    } else if (slot != MOVE_SLOT_NONE) {
        s->slots[slot] += hash;
    }
}

static void row_changed(void *ctx, const struct row *after, uint64_t hash_change)
{
    struct move_sums *s = ctx;

    if (move_cursor_has_passed(&s->next, after->kind, after->key)) {
        sum_add(s, after, hash_change);
    }
    if (s->follower != NULL) {
        s->follower(s->follower_ctx, after, hash_change);
    }
}

struct move_sums *move_sums_new(struct group *g)
{
    struct move_sums *s = kv_mem_zalloc(sizeof *s);

    if (s == NULL) {
        return NULL;
    }
    s->g = g;
    s->next.kind = kind_after(0);
    state_track(g->st, row_changed, s);
    return s;
}

void move_sums_free(struct move_sums *s)
{
    if (s != NULL) {
        state_track(s->g->st, NULL, NULL);
        kv_mem_free(s);
    }
}

static int rows_sum(struct move_sums *s)
{
    struct group *g = s->g;
    struct row *rows;
    uint32_t count;
    bool more;
    int rc = state_range(g->st, s->next.kind, move_cursor_key(&s->next),
                         kv_bytes(NULL, 0), 8 * step_size(STEP_ROWS_MAX / 8),
                         STEP_BYTES_MAX, &g->records_arena, &rows, &count, &more);

    if (rc != 0) {
        return rc;
    }
    for (uint32_t i = 0; i < count; i++) {
        sum_add(s, &rows[i], row_hash(&rows[i]));
    }
    if (more) {
        move_cursor_pass(&s->next, rows[count - 1].key);
    } else {
        s->next = (struct move_cursor){.kind = kind_after(s->next.kind)};
        s->summed_ms = g->node->now_ms;
    }
    return 0;
}

int move_sums_prepare(struct move_sums *s)
{
    struct group *g = s->g;
    int rc;

    if (s->next.kind == 0) {
        if (!upkeep_check(g->node, g->id, s->summed_ms)) {
            return KV_EAGAIN;
        }
        return 0;
    }
    if (!group_cold_begin(g, &s->warm, GROUP_COLD_BACKGROUND)) {
        return KV_EAGAIN;
    }
    rc = rows_sum(s);
    rc = group_cold_end(g, &s->warm, rc);
    if (rc == 0 || rc == KV_ECOLD) {
        return KV_EAGAIN;
    }
    return rc;
}

uint64_t move_sums_get(const struct move_sums *s, const uint8_t *slots)
{
    uint64_t sum = s->shared;

    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        if (command_slot_get(slots, (uint16_t)slot)) {
            sum += s->slots[slot];
        }
    }
    return sum;
}
