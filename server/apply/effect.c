/* server/apply/effect.c - encodes and decodes effects; computes and applies patches. */
#include "server/apply/effect.h"

#include "common/base/err.h"
#include "rpc/limits.h"
#include "server/apply/fields.h"
#include "storage/store.h"

enum {
    PATCH_VALUE_BYTES_MIN = 256, /* Smaller values are logged whole. */
    PATCH_GAP_BYTES = 16,        /* This many unchanged bytes end a piece. */
    PATCH_STRIDE = 64,           /* Bytes per memcmp(). */
};

/* ---- encoding ---- */

static void append_u32(struct buf *b, size_t value)
{
    uint8_t *p = buf_reserve(b, 4);

    if (p != NULL) {
        (void)fields_put_u32(p, value);
    }
}

static size_t common_tail(struct kv_bytes a, struct kv_bytes b)
{
    size_t most = KV_MIN(a.len, b.len), tail = 0;

    while (tail + PATCH_STRIDE <= most &&
           memcmp(a.data + a.len - tail - PATCH_STRIDE,
                  b.data + b.len - tail - PATCH_STRIDE, PATCH_STRIDE) == 0) {
        tail += PATCH_STRIDE;
    }
    while (tail < most && a.data[a.len - tail - 1] == b.data[b.len - tail - 1]) {
        tail++;
    }
    return tail;
}

static bool is_kept(struct kv_bytes old, struct kv_bytes value, size_t at)
{
    return value.data[at] == (at < old.len ? old.data[at] : 0);
}

static void patch_encode(struct buf *b, struct kv_bytes old, struct kv_bytes value)
{
    size_t tail = common_tail(old, value), end = value.len - tail, at = 0;

    append_u32(b, value.len);
    append_u32(b, tail);
    while (at < end) {
        size_t last = at;

        if (at + PATCH_STRIDE <= KV_MIN(end, old.len) &&
            memcmp(old.data + at, value.data + at, PATCH_STRIDE) == 0) {
            at += PATCH_STRIDE;
            continue;
        }
        if (is_kept(old, value, at)) {
            at++;
            continue;
        }
        for (size_t i = at; i < end && i <= last + PATCH_GAP_BYTES; i++) {
            last = is_kept(old, value, i) ? last : i;
        }
        append_u32(b, at);
        append_u32(b, last + 1 - at);
        buf_append(b, value.data + at, last + 1 - at);
        at = last + 1;
    }
}

void effect_encode(struct buf *b, const struct effect *e, const struct kv_bytes *old)
{
    size_t begin = buf_mark(b), rest;
    uint8_t *p = buf_reserve(b, 4 + e->key.len + (e->verb == EFFECT_DEL ? 0 : 12));

    KV_ASSERT(e->verb != EFFECT_PATCH && e->value.len <= KV_VALUE_BYTES_MAX);
    KV_ASSERT(e->key.len >= KV_KEY_BYTES_MIN && e->key.len <= KV_KEY_BYTES_MAX);
    if (p == NULL) {
        return;
    }
    p = fields_put_u8(fields_put_u8(p, e->verb), e->kind);
    p = fields_put_bytes(fields_put_u16(p, e->key.len), e->key);
    if (e->verb == EFFECT_DEL) {
        return;
    }
    (void)fields_put_u32(fields_put_u64(p, e->until_ms), e->value.len);
    rest = buf_mark(b);
    if (old != NULL && e->value.len >= PATCH_VALUE_BYTES_MIN) {
        patch_encode(b, *old, e->value);
        if (b->error == 0 && b->len - rest < e->value.len) {
            b->data[begin] = EFFECT_PATCH;
            (void)fields_put_u32(b->data + rest - 4, b->len - rest);
            return;
        }
        buf_rewind(b, rest);
    }
    buf_append_bytes(b, e->value);
}

/* ---- decoding ---- */

/* Validates a patch's pieces, and copies them into `value` unless it is NULL. */
static bool pieces_walk(struct fields *f, size_t size, uint8_t *value)
{
    while (f->left > 0 && !f->bad) {
        size_t at = fields_u32(f);
        size_t len = fields_u32(f);
        struct kv_bytes piece = fields_bytes(f, len, 1, size - KV_MIN(at, size));

        if (value != NULL) {
            (void)fields_put_bytes(value + at, piece);
        }
    }
    return !f->bad;
}

static bool patch_is_valid(struct kv_bytes patch)
{
    struct fields f = fields_of(patch);
    size_t size = fields_u32(&f);
    size_t tail = fields_u32(&f);

    return size <= KV_VALUE_BYTES_MAX && tail <= size && pieces_walk(&f, size, NULL);
}

bool effect_next(struct kv_bytes *io, struct effect *out)
{
    struct fields f = fields_of(*io);
    uint8_t verb = fields_u8(&f);

    *out = (struct effect){.verb = (enum effect_verb)verb, .kind = fields_u8(&f)};
    out->key = fields_bytes(&f, fields_u16(&f), KV_KEY_BYTES_MIN, KV_KEY_BYTES_MAX);
    if (verb != EFFECT_DEL) {
        out->until_ms = fields_u64(&f);
        out->value = fields_bytes(&f, fields_u32(&f), 0, KV_VALUE_BYTES_MAX);
    }
    if (f.bad || verb < EFFECT_PUT || verb > EFFECT_PATCH ||
        (out->kind != ROW_KV && out->kind != ROW_RECEIPT && out->kind != ROW_BLOOM) ||
        (out->kind != ROW_KV && out->until_ms != 0) ||
        (verb == EFFECT_PATCH && !patch_is_valid(out->value))) {
        return false;
    }
    *io = kv_bytes(f.at, f.left);
    return true;
}

bool effects_are_valid(struct kv_bytes body)
{
    struct effect e;

    for (uint32_t count = 0; body.len > 0; count++) {
        if (count == EFFECTS_MAX || !effect_next(&body, &e)) {
            return false;
        }
    }
    return true;
}

int effect_patch(struct kv_bytes patch, struct kv_bytes old, struct arena *arena,
                 struct kv_bytes *out)
{
    struct fields f = fields_of(patch);
    size_t size = fields_u32(&f);
    size_t tail = fields_u32(&f);
    size_t head = KV_MIN(size, old.len);
    uint8_t *value = arena_alloc(arena, size + 1);

    if (value == NULL) {
        return KV_ENOMEM;
    }
    memset(fields_put_bytes(value, kv_bytes(old.data, head)), 0, size - head);
    tail = KV_MIN(tail, old.len);
    if (tail > 0) {
        memcpy(value + size - tail, old.data + old.len - tail, tail);
    }
    KV_ASSERT(pieces_walk(&f, size, value));
    *out = kv_bytes(value, size);
    return 0;
}
