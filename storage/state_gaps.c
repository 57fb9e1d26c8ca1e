/* storage/state_gaps.c - a sorted array of gaps, each allocated with its bounds. */
#include "storage/state_gaps.h"

#include "common/base/arena.h"
#include "common/base/check.h"
#include "storage/row.h"

enum {
    GAPS_CAP_FIRST = 4,
};

void state_gaps_clear(struct state_gaps *gaps)
{
    for (uint32_t i = 0; i < gaps->count; i++) {
        kv_mem_free(gaps->items[i]);
    }
    kv_mem_free((void *)gaps->items);
    *gaps = (struct state_gaps){0};
}

/* Returns the number of gaps that begin at or before the key. */
static uint32_t count_up_to(const struct state_gaps *gaps, uint8_t kind,
                            struct kv_bytes key)
{
    uint32_t low = 0, high = gaps->count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        const struct state_gap *gap = gaps->items[middle];

        if (row_compare(gap->kind, gap->begin, kind, key) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

const struct state_gap *state_gaps_find(const struct state_gaps *gaps, uint8_t kind,
                                        struct kv_bytes key)
{
    uint32_t count = count_up_to(gaps, kind, key);
    const struct state_gap *gap = count > 0 ? gaps->items[count - 1] : NULL;

    if (gap == NULL || gap->kind != kind || !state_gap_ends_after(gap, key)) {
        return NULL;
    }
    return gap;
}

static struct state_gap *item_take(struct state_gaps *gaps, uint32_t at)
{
    struct state_gap *gap = gaps->items[at];

    gaps->count--;
    memmove((void *)&gaps->items[at], (void *)&gaps->items[at + 1],
            (gaps->count - at) * sizeof(struct state_gap *));
    return gap;
}

struct state_gap *state_gaps_take(struct state_gaps *gaps, uint8_t kind,
                                  struct kv_bytes key)
{
    if (state_gaps_find(gaps, kind, key) == NULL) {
        return NULL;
    }
    return item_take(gaps, count_up_to(gaps, kind, key) - 1);
}

/* Ensures capacity for one more gap. Returns false if memory is short. */
static bool capacity_ensure(struct state_gaps *gaps)
{
    uint32_t cap = KV_MAX(2 * gaps->cap, (uint32_t)GAPS_CAP_FIRST);
    struct state_gap **items;

    if (gaps->count < gaps->cap) {
        return true;
    }
    if (gaps->count == STATE_GAPS_MAX) {
        kv_mem_free(item_take(gaps, gaps->evictions % STATE_GAPS_MAX));
        gaps->evictions++;
        return true;
    }
    items = (struct state_gap **)kv_mem_zalloc(cap * sizeof(struct state_gap *));
    if (items == NULL) {
        return false;
    }
    for (uint32_t i = 0; i < gaps->count; i++) {
        items[i] = gaps->items[i];
    }
    kv_mem_free((void *)gaps->items);
    gaps->items = items;
    gaps->cap = cap;
    return true;
}

static struct kv_bytes bound_copy(struct kv_bytes bound, uint8_t *room)
{
    if (bound.len > 0) {
        memcpy(room, bound.data, bound.len);
    }
    return kv_bytes(room, bound.len);
}

/* Returns NULL if memory is short. */
static struct state_gap *gap_copy(const struct state_gap *gap)
{
    struct state_gap *copy =
        kv_mem_zalloc(sizeof *copy + gap->begin.len + gap->end.len);

    if (copy != NULL) {
        uint8_t *room = (uint8_t *)(copy + 1);

        copy->kind = gap->kind;
        copy->begin = bound_copy(gap->begin, room);
        copy->end = bound_copy(gap->end, room + gap->begin.len);
    }
    return copy;
}

/* Returns true if `later`, which does not begin before `gap`, overlaps or touches
 * it. */
static bool gap_reaches(const struct state_gap *gap, const struct state_gap *later)
{
    return gap->kind == later->kind &&
           (gap->end.len == 0 || kv_bytes_compare(later->begin, gap->end) <= 0);
}

void state_gaps_add(struct state_gaps *gaps, struct state_gap gap)
{
    struct state_gap *copy;
    uint32_t first, end;

    KV_ASSERT(state_gap_ends_after(&gap, gap.begin));
    if (!capacity_ensure(gaps)) {
        return;
    }
    /* The gaps [first, end) become part of the new one. */
    first = count_up_to(gaps, gap.kind, gap.begin);
    if (first > 0 && gap_reaches(gaps->items[first - 1], &gap)) {
        first--;
        gap.begin = gaps->items[first]->begin;
    }
    for (end = first; end < gaps->count && gap_reaches(&gap, gaps->items[end]); end++) {
        if (gap.end.len > 0 && state_gap_ends_after(gaps->items[end], gap.end)) {
            gap.end = gaps->items[end]->end;
        }
    }
    copy = gap_copy(&gap);
    if (copy == NULL) {
        return;
    }
    for (uint32_t i = first; i < end; i++) {
        kv_mem_free(gaps->items[i]);
    }
    memmove((void *)&gaps->items[first + 1], (void *)&gaps->items[end],
            (gaps->count - end) * sizeof(struct state_gap *));
    gaps->items[first] = copy;
    gaps->count = gaps->count - (end - first) + 1;
}
