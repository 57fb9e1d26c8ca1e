/* server/apply/history.c - batches of changes in chunks, the oldest chunk goes first.
 *
 * A batch: u64 rev, u32 count, u32 bytes of changes, u32 bytes of keys and values, u32
 * bytes of values before, and if the count has its highest bit set, u64 time; then each
 * change: u8 cause, u8 has_prev, u16 key bytes, u32 value bytes, u32 prev bytes, u64
 * until, key, value, prev. Little-endian. History blocks on disk have the same encoding
 * (server/history/history_block.c).
 */
#include "server/apply/history.h"

#include "common/base/arena.h"
#include "common/base/err.h"
#include "server/apply/fields.h"

#define COUNT_HAS_TIME (UINT32_C(1) << 31)

enum {
    HISTORY_BATCH_HEAD = 24, /* Without the time. */
    HISTORY_TIME_BYTES = 8,
    HISTORY_CHANGE_HEAD = 20,
    CHANGE_HAS_PREV = 1, /* Where that is in it. */
    HISTORY_CHUNK_MIN = 4 * 1024,
    HISTORY_CHUNK_MAX = 64 * 1024,
    HISTORY_CHUNKS = 16, /* In a history, about. */
    HISTORY_BATCH_BYTES_MAX = 64 * 1024 * 1024,
    /* A larger batch has no previous values. Nothing else limits those of a Redis DEL,
     * and the rest of a batch fits into the difference. */
    HISTORY_PREV_BYTES_MAX = 40 * 1024 * 1024,
    HISTORY_SPLICES_MAX = 256,
};

struct history_chunk {
    struct history_chunk *prev, *next;
    struct history *owner; /* Set only while the chunk is in the pool. */
    struct history_chunk *older, *newer;
    uint64_t last_rev, last_ms; /* Of its last batch. */
    size_t len, cap;
    size_t last_at; /* Where its last batch begins. */
    uint8_t data[];
};

/* ---- life ---- */

void history_init(struct history *h, size_t bytes_max)
{
    *h = (struct history){0};
    history_limit(h, bytes_max);
    buf_init(&h->batch, HISTORY_BATCH_BYTES_MAX);
    buf_init(&h->splices, HISTORY_SPLICES_MAX * sizeof(struct history_splice));
}

static void drop_first(struct history *h)
{
    struct history_chunk *c = h->first;

    if (c->owner != NULL) {
        *(c->older != NULL ? &c->older->newer : &h->pool->oldest) = c->newer;
        *(c->newer != NULL ? &c->newer->older : &h->pool->newest) = c->older;
        h->pool->bytes -= c->cap;
    }
    h->first = c->next;
    if (h->first == NULL) {
        h->last = NULL;
    } else {
        h->first->prev = NULL;
    }
    h->floor = c->last_rev;
    h->floor_ms = KV_MAX(h->floor_ms, c->last_ms);
    h->taken_bytes -= c->cap;
    kv_mem_free(c);
}

void history_reset(struct history *h, uint64_t rev)
{
    while (h->first != NULL) {
        drop_first(h);
    }
    h->floor = rev;
    h->floor_ms = KV_MAX(h->floor_ms, h->time_ms);
    h->is_open = false;
}

void history_close(struct history *h)
{
    history_reset(h, 0);
    buf_close(&h->splices);
    buf_close(&h->batch);
}

static void pool_add(struct history_pool *pool, struct history *h,
                     struct history_chunk *c)
{
    while (pool->oldest != NULL && pool->bytes + c->cap > pool->bytes_max) {
        drop_first(pool->oldest->owner);
    }
    c->owner = h;
    c->older = pool->newest;
    *(c->older != NULL ? &c->older->newer : &pool->oldest) = c;
    pool->newest = c;
    pool->bytes += c->cap;
}

/* Drops what is too much. The newest chunk stays, if need be in the pool. */
static void trim(struct history *h)
{
    while (h->taken_bytes > h->bytes_max && h->first != h->last) {
        drop_first(h);
    }
    if (h->pool != NULL && h->last != NULL && h->last->owner == NULL &&
        h->taken_bytes > KV_MAX(h->bytes_max, h->chunk_bytes)) {
        pool_add(h->pool, h, h->last);
    }
}

void history_limit(struct history *h, size_t bytes_max)
{
    size_t part = bytes_max / HISTORY_CHUNKS;

    h->bytes_max = bytes_max;
    h->chunk_bytes =
        KV_MAX(KV_MIN(part, (size_t)HISTORY_CHUNK_MAX), (size_t)HISTORY_CHUNK_MIN);
    trim(h);
}

bool history_keeps_prev(const struct history *h)
{
    return h->prev_floor != UINT64_MAX;
}

void history_keep_prev(struct history *h, bool on, uint64_t rev)
{
    if (on != history_keeps_prev(h)) {
        h->prev_floor = on ? rev : UINT64_MAX;
    }
}

uint64_t history_floor(const struct history *h, bool wants_prev)
{
    return wants_prev ? KV_MAX(h->floor, h->prev_floor) : h->floor;
}

bool history_quarter(const struct history *h, uint64_t *io_mark)
{
    if (h->added_bytes - *io_mark <= h->bytes_max / 4) {
        return false;
    }
    *io_mark = h->added_bytes;
    return true;
}

/* ---- making ---- */

void history_begin(struct history *h, uint64_t rev, enum history_cause cause)
{
    KV_ASSERT(!h->is_open);
    h->is_open = true;
    h->is_lost = false;
    h->is_distinct = false;
    h->rev = rev;
    h->cause = cause;
    h->count = 0;
    h->effects = kv_bytes(NULL, 0);
    buf_reset(&h->batch);
    buf_reset(&h->splices);
}

void history_splicing(struct history *h, uint64_t base_rev, struct kv_bytes payload)
{
    struct history_splice s = {h->batch.len, base_rev, payload};

    buf_append(&h->splices, &s, sizeof s);
}

static struct history_change change_read(const uint8_t *p)
{
    struct history_change c = {.cause = (enum history_cause)p[0],
                               .has_prev = p[CHANGE_HAS_PREV] != 0,
                               .until_ms = kv_get_u64le(p + 12)};
    size_t key = (size_t)p[2] | (size_t)p[3] << 8;
    size_t value = kv_get_u32le(p + 4);
    size_t prev = kv_get_u32le(p + 8);

    p += HISTORY_CHANGE_HEAD;
    c.key = kv_bytes(p, key);
    c.value = kv_bytes(p + key, value);
    c.prev = kv_bytes(p + key + value, prev);
    return c;
}

bool history_take(struct kv_bytes *io_changes, struct history_change *out)
{
    size_t used;

    if (io_changes->len == 0) {
        return false;
    }
    *out = change_read(io_changes->data);
    used = HISTORY_CHANGE_HEAD + out->key.len + out->value.len + out->prev.len;
    KV_ASSERT(used <= io_changes->len);
    *io_changes = kv_bytes(io_changes->data + used, io_changes->len - used);
    return true;
}

static void change_append(struct buf *b, const struct history_change *c)
{
    uint8_t head[HISTORY_CHANGE_HEAD] = {(uint8_t)c->cause, c->has_prev,
                                         (uint8_t)c->key.len,
                                         (uint8_t)(c->key.len >> 8)};

    kv_put_u32le(head + 4, (uint32_t)c->value.len);
    kv_put_u32le(head + 8, (uint32_t)c->prev.len);
    kv_put_u64le(head + 12, c->until_ms);
    buf_append(b, head, sizeof head);
    buf_append_bytes(b, c->key);
    buf_append_bytes(b, c->value);
    buf_append_bytes(b, c->prev);
}

/* The key was written before by this entry: takes that change out. What it replaced is
 * what the whole entry replaces. Returns false when there was none. */
static bool take_earlier(struct history *h, struct kv_bytes key, struct buf *out_prev,
                         bool *out_has_prev)
{
    struct kv_bytes rest = buf_bytes(&h->batch);
    struct history_change c;
    const uint8_t *begin = rest.data;

    while (history_take(&rest, &c)) {
        if (kv_bytes_equal(c.key, key)) {
            *out_has_prev = c.has_prev;
            buf_append_bytes(out_prev, c.prev);
            memmove(h->batch.data + (begin - h->batch.data), rest.data, rest.len);
            h->batch.len -= (size_t)(rest.data - begin);
            h->count--;
            return true;
        }
        begin = rest.data;
    }
    return false;
}

void history_changing(void *ctx, const struct row *before, const struct row *after)
{
    struct history *h = ctx;
    struct history_change c = {
        .cause = after->deleted || h->cause == HISTORY_TOUCH ? h->cause : HISTORY_PUT,
        .has_prev = before != NULL,
        .key = after->key,
        .until_ms = after->deleted ? 0 : h->until_ms};
    struct buf earlier;

    /* A lost batch may end in half a change: it is not read again. */
    if (after->kind != ROW_KV || !h->is_open || h->is_lost) {
        return;
    }
    c.value = after->deleted ? kv_bytes(NULL, 0) : after->value;
    if (before != NULL && history_keeps_prev(h) &&
        h->batch.len <= HISTORY_PREV_BYTES_MAX) {
        c.prev = before->value;
    }
    buf_init(&earlier, HISTORY_BATCH_BYTES_MAX);
    /* Only a list of operations meets a key twice; what else is long does not. */
    if (h->cause == HISTORY_DEL && !h->is_distinct && h->count > 0 &&
        take_earlier(h, c.key, &earlier, &c.has_prev)) {
        c.prev = buf_bytes(&earlier);
    }
    if (!after->deleted || c.has_prev) { /* Else it came and went: nothing happened. */
        change_append(&h->batch, &c);
        h->count++;
    }
    h->is_lost = h->batch.error != 0 || earlier.error != 0;
    buf_close(&earlier);
}

void history_abort(struct history *h)
{
    h->is_open = false;
    if (h->batch.cap > h->chunk_bytes) {
        buf_close(&h->batch);
    }
}

/* Room for a batch in the newest chunk, or in a new one; NULL: no memory. */
static struct history_chunk *chunk_for(struct history *h, size_t bytes)
{
    struct history_chunk *c = h->last;
    size_t cap = KV_MAX(bytes, h->chunk_bytes);

    if (c != NULL && c->cap - c->len >= bytes) {
        return c;
    }
    c = kv_mem_realloc(NULL, sizeof *c + cap); /* Its bytes need not be zero. */
    if (c == NULL) {
        return NULL;
    }
    *c = (struct history_chunk){.cap = cap, .prev = h->last};
    if (h->last == NULL) {
        h->first = c;
    } else {
        h->last->next = c;
    }
    h->last = c;
    h->taken_bytes += cap;
    trim(h);
    return c;
}

/* Bytes of keys and values of the batch at hand, and of values before. If those are not
 * kept, it is also forgotten whether there was one. */
static void batch_end(struct history *h, uint32_t *out_bytes, uint32_t *out_prev)
{
    struct kv_bytes rest = buf_bytes(&h->batch);
    struct history_change c;

    *out_bytes = 0;
    *out_prev = 0;
    for (size_t at = 0; history_take(&rest, &c); at = h->batch.len - rest.len) {
        h->batch.data[at + CHANGE_HAS_PREV] &= history_keeps_prev(h);
        *out_bytes += (uint32_t)(c.key.len + c.value.len);
        *out_prev += (uint32_t)c.prev.len;
    }
}

/* Removes all previous values from the open batch. */
static void prevs_drop(struct history *h)
{
    struct kv_bytes rest = buf_bytes(&h->batch);
    struct history_change c;
    uint8_t *to = h->batch.data;

    while (history_take(&rest, &c)) {
        size_t len = HISTORY_CHANGE_HEAD + c.key.len + c.value.len;

        memmove(to, c.key.data - HISTORY_CHANGE_HEAD, len);
        to[CHANGE_HAS_PREV] = 0;
        kv_put_u32le(to + 8, 0);
        to += len;
    }
    h->batch.len = (size_t)(to - h->batch.data);
    buf_reset(&h->splices); /* Their offsets have changed. */
}

int history_commit(struct history *h)
{
    size_t head_bytes = HISTORY_BATCH_HEAD + (h->time_ms != 0 ? HISTORY_TIME_BYTES : 0);
    size_t bytes;
    uint32_t sum, prev_sum;
    struct history_chunk *c;
    uint8_t *p;

    KV_ASSERT(h->is_open);
    if (h->count == 0 && h->effects.len == 0 && !h->is_lost) {
        history_abort(h);
        return 0;
    }
    if (!h->is_lost && h->batch.len > HISTORY_PREV_BYTES_MAX) {
        prevs_drop(h);
    }
    bytes = head_bytes + h->batch.len;
    c = h->is_lost ? NULL : chunk_for(h, bytes);
    if (c == NULL) {
        history_reset(h, h->rev);
        history_abort(h);
        return KV_ENOMEM;
    }
    batch_end(h, &sum, &prev_sum);
    p = c->data + c->len;
    kv_put_u64le(p, h->rev);
    kv_put_u32le(p + 8, h->count);
    kv_put_u32le(p + 12, (uint32_t)h->batch.len);
    kv_put_u32le(p + 16, sum);
    kv_put_u32le(p + 20, prev_sum);
    if (h->time_ms != 0) {
        kv_put_u32le(p + 8, h->count | COUNT_HAS_TIME);
        kv_put_u64le(p + HISTORY_BATCH_HEAD, h->time_ms);
    }
    (void)fields_put_bytes(p + head_bytes, buf_bytes(&h->batch));
    c->last_at = c->len;
    c->last_rev = h->rev;
    c->last_ms = h->time_ms;
    c->len += bytes;
    h->added_bytes += bytes;
    history_abort(h);
    return 1;
}

/* ---- reading ---- */

static size_t batch_head_bytes(const uint8_t *batch)
{
    bool has_time = (kv_get_u32le(batch + 8) & COUNT_HAS_TIME) != 0;

    return HISTORY_BATCH_HEAD + (has_time ? HISTORY_TIME_BYTES : 0);
}

bool history_batch_take(struct kv_bytes *io_batches, struct history_batch *out)
{
    const uint8_t *p = io_batches->data;
    size_t head_bytes, used;

    if (io_batches->len == 0) {
        return false;
    }
    head_bytes = batch_head_bytes(p);
    out->rev = kv_get_u64le(p);
    out->time_ms =
        head_bytes > HISTORY_BATCH_HEAD ? kv_get_u64le(p + HISTORY_BATCH_HEAD) : 0;
    out->count = kv_get_u32le(p + 8) & ~COUNT_HAS_TIME;
    out->bytes = kv_get_u32le(p + 16);
    out->prev_bytes = kv_get_u32le(p + 20);
    out->changes = kv_bytes(p + head_bytes, kv_get_u32le(p + 12));
    used = head_bytes + out->changes.len;
    *io_batches = kv_bytes(p + used, io_batches->len - used);
    return true;
}

static bool changes_are_valid(struct kv_bytes rest)
{
    struct history_change c;

    while (rest.len >= HISTORY_CHANGE_HEAD) {
        const uint8_t *p = rest.data;
        uint64_t bytes = ((uint64_t)p[2] | (uint64_t)p[3] << 8) + kv_get_u32le(p + 4) +
                         kv_get_u32le(p + 8);

        if (p[0] > HISTORY_TOUCH || bytes > rest.len - HISTORY_CHANGE_HEAD) {
            return false;
        }
        (void)history_take(&rest, &c);
    }
    return rest.len == 0;
}

bool history_batches_are_valid(struct kv_bytes batches, uint64_t after, uint64_t last)
{
    struct history_batch batch;

    while (batches.len >= HISTORY_BATCH_HEAD &&
           (uint64_t)kv_get_u32le(batches.data + 12) + batch_head_bytes(batches.data) <=
               batches.len &&
           history_batch_take(&batches, &batch)) {
        if (batch.rev <= after || batch.rev > last ||
            !changes_are_valid(batch.changes)) {
            return false;
        }
        after = batch.rev;
    }
    return batches.len == 0;
}

bool history_next(struct history_place *io, struct history_batch *out)
{
    const struct history_chunk *c = io->chunk;
    struct kv_bytes rest;

    if (c == NULL) {
        return false;
    }
    if (io->at == c->len && c->next != NULL) {
        c = c->next;
        *io = (struct history_place){c, 0};
    }
    rest = kv_bytes(c->data + io->at, c->len - io->at);
    if (!history_batch_take(&rest, out)) {
        return false;
    }
    io->at = c->len - rest.len;
    return true;
}

struct history_place history_newest(const struct history *h)
{
    KV_ASSERT(h->last != NULL && h->last->len > 0);
    return (struct history_place){h->last, h->last->last_at};
}

struct kv_bytes history_newest_bytes(const struct history *h)
{
    struct history_place place = history_newest(h);

    return kv_bytes(place.chunk->data + place.at, place.chunk->len - place.at);
}

struct history_place history_find(const struct history *h, uint64_t rev)
{
    const struct history_chunk *c = h->last;
    struct history_place place = {0};
    struct history_place next;
    struct history_batch batch;

    KV_ASSERT(rev >= h->floor);
    if (c == NULL) {
        return place;
    }
    while (c->prev != NULL && c->prev->last_rev > rev) {
        c = c->prev;
    }
    place.chunk = c;
    next = place;
    while (history_next(&next, &batch) && batch.rev <= rev) {
        place = next;
    }
    return place;
}

struct kv_bytes history_lowest_changed(const struct history *h, struct kv_bytes begin,
                                       struct kv_bytes end, uint64_t rev)
{
    struct history_place place = history_find(h, rev);
    struct kv_bytes lowest = {0};
    struct history_batch batch;
    struct history_change c;

    while (history_next(&place, &batch)) {
        while (history_take(&batch.changes, &c)) {
            if (kv_bytes_compare(c.key, begin) >= 0 &&
                (end.len == 0 || kv_bytes_compare(c.key, end) < 0)) {
                lowest = end = c.key;
            }
        }
    }
    return lowest;
}

void history_check(const struct history *h)
{
    size_t taken = 0;

    for (const struct history_chunk *c = h->first; c != NULL; c = c->next) {
        taken += c->cap;
    }
    KV_ASSERT(taken == h->taken_bytes);
}

void history_memory_add(const struct history *h, struct memory_usage *u)
{
    memory_add_buf(u, MEMORY_HISTORY, &h->batch);
    memory_add_buf(u, MEMORY_HISTORY, &h->splices);
    for (const struct history_chunk *c = h->first; c != NULL; c = c->next) {
        memory_add_filled(u, MEMORY_HISTORY, c, sizeof *c + c->len);
    }
}
