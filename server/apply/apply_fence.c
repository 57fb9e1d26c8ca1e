/* server/apply/apply_fence.c - tokens that are looked at before anything is read or
 * written.
 *
 * In the group that owns the lock's slot the lock itself says who holds it. Any other
 * group knows only the tokens that it was shown: the highest of each lock is its mark,
 * lower ones are refused. A semaphore has several holders, so its tokens come with the
 * oldest one that was held when they were given: the highest of those is its mark. A
 * replaced holder's token is below the mark once every older holder is gone. Until then
 * only the semaphore's own group refuses it. Two kinds of rows:
 *
 *   'm' name       u64 token    mark of a lock; its rev is that of the entry
 *   'f' u16be slot u64 token    floor of a slot of locks
 *
 * There are at most `marks_max` marks. When there are more, an eighth of them goes:
 * those that were not raised for the longest time. The highest token of each slot among
 * those becomes the slot's floor. Tokens of one slot come from one log at any time, so
 * they compare: a lock without a mark never had one above the floor of its slot.
 *
 * Below the floor, this group cannot tell a former holder from a holder whose lock only
 * shares the slot. An exact fence gets the verdict FENCE_FORGOTTEN there, and its entry
 * has no effect. The leader asks the lock's group (server/lock/group_fence.c), and
 * proposes the oldest holder's token as a confirmed mark, which may be below the floor.
 * Entries from before LEVEL_AGE have no exact fences: for them, the floor is the mark.
 *
 * Marks and floors stay in their group when slots move. A mark from before the group's
 * latest handoff still refuses lower tokens, but it may be too low for the keys that
 * the group has now. The next access that passes writes it again, with the token that
 * the leader has validated since the handoff (server/lock/group_fence.c).
 */
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "rpc/slot.h"
#include "server/apply/apply.h"

enum {
    FENCE_KEY_BYTES = 1 + KV_LOCK_NAME_BYTES_MAX,
    FENCE_PAGE_ROWS = 512,
    FENCE_SEARCH_ROWS = 16, /* For a search that nearly always ends at the first row. */
    FENCE_PAGE_BYTES = 256 * 1024,
    FENCE_DROP_PART = 8,
};

/* A row of fences in the caller's memory. */
struct fence_key {
    uint8_t bytes[FENCE_KEY_BYTES + 1];
    size_t len;
};

/* The mark of a lock, as it is and as it is to be. */
struct fence_mark {
    bool exists;
    uint64_t token;
};

static struct kv_bytes key_of_mark(struct fence_key *k, struct kv_bytes lock)
{
    KV_ASSERT(lock.len >= 1 && lock.len <= KV_LOCK_NAME_BYTES_MAX);
    k->bytes[0] = 'm';
    memcpy(k->bytes + 1, lock.data, lock.len);
    k->len = 1 + lock.len;
    return kv_bytes(k->bytes, k->len);
}

static struct kv_bytes key_of_floor(struct fence_key *k, uint16_t slot)
{
    k->bytes[0] = 'f';
    k->bytes[1] = (uint8_t)(slot >> 8);
    k->bytes[2] = (uint8_t)slot;
    k->len = 3;
    return kv_bytes(k->bytes, k->len);
}

/* ---- rows ---- */

/* Reads a token, and the revision that wrote it; both are 0 if there is no row. */
static int token_read(struct apply *a, struct kv_bytes key, uint64_t *out,
                      uint64_t *out_rev)
{
    struct row row;
    int rc = state_get(a->st, ROW_FENCE, key, &a->scratch, &row);

    *out = *out_rev = 0;
    if (rc != 0) {
        return rc == KV_ENOTFOUND ? 0 : rc;
    }
    if (row.value.len != 8) {
        return KV_EFORMAT;
    }
    *out = kv_get_u64le(row.value.data);
    *out_rev = row.rev;
    return 0;
}

static int token_write(struct apply *a, struct kv_bytes key, uint16_t slot,
                       uint64_t token, uint64_t rev)
{
    uint8_t value[8];
    struct row row = {.kind = ROW_FENCE, .slot = slot, .rev = rev, .key = key};

    kv_put_u64le(value, token);
    row.value = kv_bytes(value, sizeof value);
    return state_put(a->st, &row);
}

/* ---- all marks ---- */

struct marks_walk {
    uint8_t from[FENCE_KEY_BYTES + 1];
    size_t from_len;
    struct row *rows;
    uint32_t count;
    uint32_t page_rows;
    bool more;
};

static void marks_begin(struct marks_walk *w)
{
    *w = (struct marks_walk){
        .from_len = 1, .page_rows = step_size(FENCE_PAGE_ROWS), .more = true};
    w->from[0] = 'm';
}

/* The next page of marks, in `arena`. */
static int marks_next(struct apply *a, struct marks_walk *w, struct arena *arena)
{
    static const uint8_t end[] = {'m' + 1};
    int rc = state_range(a->st, ROW_FENCE, kv_bytes(w->from, w->from_len),
                         kv_bytes(end, sizeof end), w->page_rows, FENCE_PAGE_BYTES,
                         arena, &w->rows, &w->count, &w->more);

    if (rc == 0 && w->more) {
        struct kv_bytes last = w->rows[w->count - 1].key;

        if (last.len > FENCE_KEY_BYTES) {
            return KV_EFORMAT;
        }
        memcpy(w->from, last.data, last.len);
        w->from[last.len] = 0; /* The smallest key behind it. */
        w->from_len = last.len + 1;
    }
    return rc;
}

int apply_fence_load(struct apply *a)
{
    struct marks_walk w;
    int rc = 0;

    a->marks_count = 0;
    marks_begin(&w);
    while (rc == 0 && w.more) {
        arena_reset(&a->scratch);
        rc = marks_next(a, &w, &a->scratch);
        a->marks_count += rc == 0 ? w.count : 0;
    }
    arena_reset(&a->scratch);
    return rc;
}

/* ---- forgetting ---- */

/* Returns the lowest revision up to which at least `wanted` of the revisions lie. */
static uint64_t rev_below(const uint64_t *revs, uint32_t count, uint32_t wanted)
{
    uint64_t low = 0;
    uint64_t high = UINT64_MAX;

    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        uint32_t below = 0;

        for (uint32_t i = 0; i < count; i++) {
            below += revs[i] <= middle;
        }
        if (below >= wanted) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low;
}

/* Replaces a mark by the floor of its slot. */
static int mark_drop(struct apply *a, const struct row *mark, uint64_t rev)
{
    struct fence_key key;
    struct kv_bytes floor_key = key_of_floor(&key, mark->slot);
    uint64_t floor, floor_rev;
    bool existed;
    int rc;

    if (mark->value.len != 8) {
        return KV_EFORMAT;
    }
    rc = token_read(a, floor_key, &floor, &floor_rev);
    if (rc == 0 && kv_get_u64le(mark->value.data) > floor) {
        rc = token_write(a, floor_key, mark->slot, kv_get_u64le(mark->value.data), rev);
    }
    if (rc == 0) {
        rc = state_del(a->st, ROW_FENCE, mark->key, &existed);
    }
    if (rc == 0) {
        a->marks_count--;
    }
    return rc;
}

/* Drops the oldest marks, but none that the entry `rev` has written. */
static int marks_forget(struct apply *a, uint64_t rev)
{
    uint32_t excess = a->marks_count - a->marks_max;
    uint32_t wanted = KV_MAX(KV_MAX(a->marks_max / FENCE_DROP_PART, excess), 1u);
    uint64_t *revs =
        arena_alloc(&a->scratch, ((size_t)a->marks_count + 1) * sizeof *revs);
    struct marks_walk w;
    uint32_t count = 0;
    uint64_t last;
    int rc = revs == NULL ? KV_ENOMEM : 0;

    marks_begin(&w);
    while (rc == 0 && w.more) {
        rc = marks_next(a, &w, &a->scratch);
        for (uint32_t i = 0; rc == 0 && i < w.count && count < a->marks_count; i++) {
            revs[count++] = w.rows[i].rev;
        }
    }
    if (rc != 0) {
        return rc;
    }
    last = KV_MIN(rev_below(revs, count, KV_MIN(wanted, count)), rev - 1);
    marks_begin(&w);
    while (rc == 0 && w.more) {
        rc = marks_next(a, &w, &a->scratch);
        for (uint32_t i = 0; rc == 0 && i < w.count; i++) {
            rc = w.rows[i].rev <= last ? mark_drop(a, &w.rows[i], rev) : 0;
        }
    }
    return rc;
}

/* Sets *out_kept if every mark that was written after the revision `rev` still exists.
 * Marks are forgotten in the order of their revisions, so an older mark proves it. */
static int marks_kept_after(struct apply *a, uint64_t rev, bool *out_kept)
{
    struct marks_walk w;

    marks_begin(&w);
    w.page_rows = KV_MIN(w.page_rows, (uint32_t)FENCE_SEARCH_ROWS);
    while (w.more) {
        int rc = marks_next(a, &w, &a->scratch);

        if (rc != 0) {
            return rc;
        }
        for (uint32_t i = 0; i < w.count; i++) {
            if (w.rows[i].rev <= rev) {
                *out_kept = true;
                return 0;
            }
        }
    }
    *out_kept = false;
    return 0;
}

/* ---- looking and noting ---- */

/* In the lock's own group: is it held with this token? */
static int look_at_lock(struct apply *a, const struct command_fence *fence,
                        enum fence_verdict *out)
{
    struct lock lock;
    int rc = apply_lock_read(a->st, fence->lock, &a->scratch, &lock);

    if (rc == 0) {
        *out = lock_holder(&lock, fence->token) != NULL ? FENCE_PASSES : FENCE_STALE;
    }
    return rc;
}

/* For an exact fence that would write a lock's first mark below the floor. A confirmed
 * mark is at least as high as every mark from before its query. A later mark may be
 * higher, so none of those must have been forgotten. */
static int look_below_floor(struct apply *a, const struct command_fence *fence,
                            enum fence_verdict *out, struct fence_mark *out_mark)
{
    bool is_confirmed = false;

    if (fence->confirmed_rev != 0) {
        int rc = marks_kept_after(a, fence->confirmed_rev, &is_confirmed);

        if (rc != 0) {
            return rc;
        }
    }
    out_mark->token = fence->token;
    *out = is_confirmed ? FENCE_MARK : FENCE_FORGOTTEN;
    return 0;
}

/* Any other group: *out_mark is what the lock's mark is to be, if it has to grow. */
static int look_at_marks(struct apply *a, const struct command_fence *fence,
                         enum fence_verdict *out, struct fence_mark *out_mark)
{
    uint64_t oldest = fence->oldest != 0 ? fence->oldest : fence->token;
    struct fence_key key;
    uint64_t mark, mark_rev, floor_rev;
    int rc = token_read(a, key_of_mark(&key, fence->lock), &mark, &mark_rev);
    bool is_trusted = mark != 0 && mark_rev >= a->move.version_rev;
    uint64_t floor = mark;

    if (rc == 0 && mark == 0) {
        rc =
            token_read(a, key_of_floor(&key, slot_of(fence->lock)), &floor, &floor_rev);
    }
    if (rc == 0 && fence->oldest == COMMAND_FENCE_NOT_HELD) {
        *out = FENCE_STALE;
    } else if (rc == 0 && fence->is_exact && mark == 0 && oldest < floor) {
        rc = look_below_floor(a, fence, out, out_mark);
    } else if (rc == 0) {
        out_mark->exists = mark != 0;
        out_mark->token = KV_MAX(oldest, floor);
        *out = fence->token < KV_MAX(mark, floor) ? FENCE_STALE
               : is_trusted && oldest <= mark     ? FENCE_PASSES
                                                  : FENCE_MARK;
    }
    return rc;
}

static int fence_look(struct apply *a, const struct command_fence *fence,
                      enum fence_verdict *out, struct fence_mark *out_mark)
{
    *out_mark = (struct fence_mark){0};
    return apply_owns(a, slot_of(fence->lock)) ? look_at_lock(a, fence, out)
                                               : look_at_marks(a, fence, out, out_mark);
}

int apply_fence_verdict(struct apply *a, const struct command_fence *fence,
                        enum fence_verdict *out)
{
    struct kv_bytes rest = fence->outer;
    struct command_fence outer;
    struct fence_mark mark;
    int rc = fence_look(a, fence, out, &mark);

    while (rc == 0 && (*out == FENCE_PASSES || *out == FENCE_MARK) &&
           command_outer_fence_next(&rest, &outer)) {
        enum fence_verdict verdict = FENCE_PASSES;

        outer.is_exact = fence->is_exact;
        rc = fence_look(a, &outer, &verdict, &mark);
        *out = verdict == FENCE_PASSES ? *out : verdict;
    }
    return rc;
}

int apply_fence_look(struct apply *a, const struct command_fence *fence,
                     enum fence_verdict *out)
{
    arena_reset(&a->scratch);
    return apply_fence_verdict(a, fence, out);
}

static int fence_apply_one(struct apply *a, const struct command_fence *fence,
                           struct apply_result *out)
{
    struct fence_key key;
    enum fence_verdict verdict;
    struct fence_mark mark;
    int rc = fence_look(a, fence, &verdict, &mark);

    if (rc != 0 || verdict == FENCE_PASSES) {
        return rc;
    }
    if (verdict == FENCE_STALE) {
        out->code = KV_EFENCED;
        return 0;
    }
    if (verdict == FENCE_FORGOTTEN) {
        out->code = KV_ENOTFOUND;
        return 0;
    }
    if (!fence->is_exact && !mark.exists && a->marks_count >= a->marks_max) {
        rc = marks_forget(a, out->rev);
    }
    if (rc == 0) {
        rc = token_write(a, key_of_mark(&key, fence->lock), slot_of(fence->lock),
                         mark.token, out->rev);
    }
    if (rc == 0 && !mark.exists) {
        a->marks_count++;
    }
    return rc;
}

int apply_fence(struct apply *a, const struct command_fence *fence,
                struct apply_result *out)
{
    struct kv_bytes rest = fence->outer;
    struct command_fence outer;
    int rc = fence_apply_one(a, fence, out);

    while (rc == 0 && out->code == 0 && command_outer_fence_next(&rest, &outer)) {
        outer.is_exact = fence->is_exact;
        rc = fence_apply_one(a, &outer, out);
    }
    /* Only now, or the mark of one fence could displace that of the next. */
    if (rc == 0 && a->marks_count > a->marks_max) {
        rc = marks_forget(a, out->rev);
    }
    return rc;
}
