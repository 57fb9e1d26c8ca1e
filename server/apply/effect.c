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
    VERB_HAS_UNIX = 0x80,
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
            if (!is_kept(old, value, i)) {
                last = i;
            }
        }
        append_u32(b, at);
        append_u32(b, last + 1 - at);
        buf_append(b, value.data + at, last + 1 - at);
        at = last + 1;
    }
}

/* The state of a SPLICE that is being encoded. */
struct splice {
    struct buf *b;
    struct kv_bytes old, value;
    size_t done; /* The pieces so far produce this many bytes. */
};

/* Appends a piece with the new bytes up to `at`, and then a range of the old value. */
static void piece_append(struct splice *s, size_t at, size_t from, size_t len)
{
    append_u32(s->b, at - s->done);
    buf_append(s->b, s->value.data + s->done, at - s->done);
    append_u32(s->b, from);
    append_u32(s->b, len);
    s->done = at + len;
}

/* Counts the bytes of the new value in [at, end) that match the old value at `from`. */
static size_t match_bytes(const struct splice *s, size_t at, size_t end, size_t from)
{
    size_t most = KV_MIN(end - at, KV_VALUE_BYTES_MAX - from), len = 0;
    const uint8_t *p = s->value.data + at;

    while (len + PATCH_STRIDE <= most && from + len + PATCH_STRIDE <= s->old.len &&
           *p == s->old.data[from] &&
           memcmp(p + len, s->old.data + from + len, PATCH_STRIDE) == 0) {
        len += PATCH_STRIDE;
    }
    while (len < most &&
           p[len] == (from + len < s->old.len ? s->old.data[from + len] : 0)) {
        len++;
    }
    return len;
}

/* Copies the parts of [hint.at, end) for which the hint is right. */
static void splice_follow(struct splice *s, struct effect_hint hint, size_t end)
{
    size_t at = hint.at, from = hint.from;

    while (at < end && from < KV_VALUE_BYTES_MAX) {
        size_t len = match_bytes(s, at, end, from);

        if (len >= PATCH_GAP_BYTES) {
            piece_append(s, at, from, len);
        }
        at += len + 1;
        from += len + 1;
    }
}

static void splice_encode(struct splice s, struct effect_hints hints)
{
    struct effect_hint last = {0}, tail;

    if (hints.count == 0) {
        size_t len = common_tail(s.old, s.value);

        tail = (struct effect_hint){(uint32_t)(s.value.len - len),
                                    (uint32_t)(s.old.len - len)};
        hints = (struct effect_hints){&tail, 1};
    }
    append_u32(s.b, s.value.len);
    for (uint32_t i = 0; i < hints.count; i++) {
        KV_ASSERT(last.at <= hints.items[i].at && hints.items[i].at <= s.value.len);
        splice_follow(&s, last, hints.items[i].at);
        last = hints.items[i];
    }
    splice_follow(&s, last, s.value.len);
    if (s.done < s.value.len) {
        piece_append(&s, s.value.len, 0, 0);
    }
}

/* `hints` selects a SPLICE in place of a PATCH. */
static void encode(struct buf *b, const struct effect *e, const struct kv_bytes *old,
                   const struct effect_hints *hints)
{
    bool has_unix = e->verb == EFFECT_PUT && e->until_ms != 0 && e->unix_ms != 0;
    size_t begin = buf_mark(b), flag = 0, header_bytes = 4 + e->key.len, rest;
    uint8_t *p;

    if (e->verb != EFFECT_DEL) {
        header_bytes += 8 + 4; /* The expiry time and the value's length. */
    }
    if (has_unix) {
        flag = VERB_HAS_UNIX;
        header_bytes += 8;
    }
    p = buf_reserve(b, header_bytes);
    KV_ASSERT(e->verb <= EFFECT_DEL && e->value.len <= KV_VALUE_BYTES_MAX);
    KV_ASSERT(e->key.len >= KV_KEY_BYTES_MIN && e->key.len <= KV_KEY_BYTES_MAX);
    if (p == NULL) {
        return;
    }
    p = fields_put_u8(fields_put_u8(p, e->verb | flag), e->kind);
    p = fields_put_bytes(fields_put_u16(p, e->key.len), e->key);
    if (e->verb == EFFECT_DEL) {
        return;
    }
    p = fields_put_u64(p, e->until_ms);
    if (has_unix) {
        p = fields_put_u64(p, e->unix_ms);
    }
    (void)fields_put_u32(p, e->value.len);
    rest = buf_mark(b);
    if (old != NULL && e->value.len >= PATCH_VALUE_BYTES_MIN) {
        if (hints != NULL) {
            splice_encode((struct splice){b, *old, e->value, 0}, *hints);
        } else {
            patch_encode(b, *old, e->value);
        }
        /* The difference is logged only if it is shorter than the value. */
        if (b->error == 0 && b->len - rest < e->value.len) {
            (void)fields_put_u8(b->data + begin,
                                (hints != NULL ? EFFECT_SPLICE : EFFECT_PATCH) | flag);
            (void)fields_put_u32(b->data + rest - 4, b->len - rest);
            return;
        }
        buf_rewind(b, rest);
    }
    buf_append_bytes(b, e->value);
}

void effect_encode(struct buf *b, const struct effect *e, const struct kv_bytes *old)
{
    encode(b, e, old, NULL);
}

void effect_encode_splice(struct buf *b, const struct effect *e, struct kv_bytes old,
                          struct effect_hints hints)
{
    encode(b, e, &old, &hints);
}

void effect_event_encode(struct buf *b, struct effect_event event)
{
    uint8_t *p = buf_reserve(b, 3 + event.name.len);

    KV_ASSERT(event.name.len >= 1 && event.name.len <= EFFECT_EVENT_NAME_BYTES_MAX);
    if (p != NULL) {
        p = fields_put_u8(fields_put_u16(p, event.index), event.name.len);
        (void)fields_put_bytes(p, event.name);
    }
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

struct kv_bytes effect_pieces(struct kv_bytes splice)
{
    return kv_bytes(splice.data + 4, splice.len - 4);
}

bool effect_piece_next(struct kv_bytes *io, struct effect_piece *out)
{
    struct fields f = fields_of(*io);

    out->bytes = fields_bytes(&f, fields_u32(&f), 0, KV_VALUE_BYTES_MAX);
    out->from = fields_u32(&f);
    out->len = fields_u32(&f);
    if (f.bad || (uint64_t)out->from + out->len > KV_VALUE_BYTES_MAX) {
        return false;
    }
    *io = kv_bytes(f.at, f.left);
    return true;
}

static bool splice_is_valid(struct kv_bytes splice)
{
    struct fields f = fields_of(splice);
    uint64_t size = fields_u32(&f), sum = 0;
    struct kv_bytes rest = kv_bytes(f.at, f.left);
    struct effect_piece piece;

    while (effect_piece_next(&rest, &piece)) {
        sum += piece.bytes.len + piece.len;
    }
    return !f.bad && rest.len == 0 && size <= KV_VALUE_BYTES_MAX && sum == size;
}

bool effect_next(struct kv_bytes *io, struct effect *out)
{
    struct fields f = fields_of(*io);
    uint8_t first = fields_u8(&f), verb = first & (VERB_HAS_UNIX - 1);

    *out = (struct effect){.verb = (enum effect_verb)verb, .kind = fields_u8(&f)};
    out->key = fields_bytes(&f, fields_u16(&f), KV_KEY_BYTES_MIN, KV_KEY_BYTES_MAX);
    if (verb != EFFECT_DEL) {
        out->until_ms = fields_u64(&f);
        if (first != verb) { /* VERB_HAS_UNIX is set. */
            out->unix_ms = fields_u64(&f);
        }
        out->value = fields_bytes(&f, fields_u32(&f), 0, KV_VALUE_BYTES_MAX);
    }
    if (f.bad || verb < EFFECT_PUT || verb > EFFECT_SPLICE ||
        (out->kind != ROW_KV && out->kind != ROW_RECEIPT && out->kind != ROW_BLOOM) ||
        (out->kind != ROW_KV && out->until_ms != 0) ||
        (first != verb && out->until_ms == 0) ||
        (verb == EFFECT_PATCH && !patch_is_valid(out->value)) ||
        (verb == EFFECT_SPLICE && !splice_is_valid(out->value))) {
        return false;
    }
    *io = kv_bytes(f.at, f.left);
    return true;
}

bool effect_event_next(struct kv_bytes *io, struct effect_event *out)
{
    struct fields f = fields_of(*io);

    out->index = fields_u16(&f);
    out->name = fields_bytes(&f, fields_u8(&f), 1, EFFECT_EVENT_NAME_BYTES_MAX);
    if (!f.bad) {
        *io = kv_bytes(f.at, f.left);
    }
    return !f.bad;
}

static bool events_are_valid(struct kv_bytes rest, uint32_t effects)
{
    struct effect_event event;

    while (rest.len > 0) {
        if (!effect_event_next(&rest, &event) || event.index >= effects) {
            return false;
        }
    }
    return true;
}

bool effects_are_valid(struct kv_bytes body)
{
    uint32_t count = 0, deletes = 0;
    struct effect e;

    for (; effect_next(&body, &e); count++) {
        if (e.verb == EFFECT_DEL) {
            deletes++;
        }
    }
    return count <= EFFECTS_WITH_DELETES_MAX && count - deletes <= EFFECTS_MAX &&
           (body.len == 0 ||
            (body.data[0] == EFFECT_EVENTS &&
             events_are_valid(kv_bytes(body.data + 1, body.len - 1), count)));
}

static void patch_apply(struct fields *f, struct kv_bytes old, size_t size,
                        uint8_t *value)
{
    size_t tail = fields_u32(f);
    size_t head = KV_MIN(size, old.len);

    memset(fields_put_bytes(value, kv_bytes(old.data, head)), 0, size - head);
    tail = KV_MIN(tail, old.len);
    if (tail > 0) {
        memcpy(value + size - tail, old.data + old.len - tail, tail);
    }
    KV_ASSERT(pieces_walk(f, size, value));
}

static void splice_apply(struct kv_bytes pieces, struct kv_bytes old, uint8_t *p)
{
    struct effect_piece piece;

    while (effect_piece_next(&pieces, &piece)) {
        size_t left = old.len - KV_MIN(old.len, (size_t)piece.from);
        size_t copied = KV_MIN(left, (size_t)piece.len);

        p = fields_put_bytes(p, piece.bytes);
        if (copied > 0) {
            memcpy(p, old.data + piece.from, copied);
        }
        memset(p + copied, 0, piece.len - copied);
        p += piece.len;
    }
}

int effect_patch(const struct effect *e, struct kv_bytes old, struct arena *arena,
                 struct kv_bytes *out)
{
    struct fields f = fields_of(e->value);
    size_t size = fields_u32(&f);
    uint8_t *value = arena_alloc(arena, size + 1);

    if (value == NULL) {
        return KV_ENOMEM;
    }
    if (e->verb == EFFECT_SPLICE) {
        splice_apply(effect_pieces(e->value), old, value);
    } else {
        patch_apply(&f, old, size, value);
    }
    *out = kv_bytes(value, size);
    return 0;
}
