/* storage/frame.c - a commit of the log as bytes. */
#include "storage/frame.h"

#include "common/base/crc.h"
#include "common/base/err.h"

/* ---- writing ---- */

void frame_item_put(uint8_t *at, const struct frame *f, uint32_t slot,
                    const struct frame_item *item)
{
    uint8_t *p = at + frame_directory(f) + (size_t)slot * FRAME_ITEM_BYTES;

    KV_ASSERT(slot < f->items && item->offset >= frame_records(f));
    kv_put_u32le(p, item->group);
    kv_put_u32le(p + 4, item->offset);
    kv_put_u32le(p + 8, item->bytes);
    kv_put_u32le(p + 12, 0);
    kv_put_u64le(p + 16, item->index);
}

static uint32_t head_crc(const uint8_t *at, uint64_t nonce)
{
    uint8_t seed[8];

    kv_put_u64le(seed, nonce);
    return kv_crc32c(kv_crc32c(0, seed, sizeof seed), at + 4, FRAME_HEAD_BYTES - 4);
}

static uint32_t list_crc(const uint8_t *at, const struct frame *f)
{
    return kv_crc32c(0, at + FRAME_HEAD_BYTES, frame_records(f) - FRAME_HEAD_BYTES);
}

void frame_seal(uint8_t *at, const struct frame *f, uint64_t nonce)
{
    KV_ASSERT(frame_records(f) <= f->bytes);
    memset(at, 0, FRAME_HEAD_BYTES);
    at[4] = FRAME_VERSION;
    kv_put_u64le(at + 8, f->number);
    kv_put_u64le(at + 16, f->heads_hash);
    kv_put_u32le(at + 24, f->bytes);
    kv_put_u32le(at + 28, f->groups);
    kv_put_u32le(at + 32, f->items);
    kv_put_u32le(at + 36, f->identity_bytes);
    kv_put_u32le(at + 40, list_crc(at, f));
    kv_put_u32le(at, head_crc(at, nonce));
}

/* ---- reading ---- */

int frame_get(const uint8_t *at, uint64_t nonce, struct frame *out)
{
    struct frame f = {
        .number = kv_get_u64le(at + 8),
        .heads_hash = kv_get_u64le(at + 16),
        .bytes = kv_get_u32le(at + 24),
        .groups = kv_get_u32le(at + 28),
        .items = kv_get_u32le(at + 32),
        .identity_bytes = kv_get_u32le(at + 36),
    };

    if (kv_get_u32le(at) != head_crc(at, nonce)) {
        return KV_EDAMAGED;
    }
    if (at[4] != FRAME_VERSION) {
        return KV_EFORMAT;
    }
    if (frame_records(&f) > f.bytes || f.number == 0) {
        return KV_EDAMAGED;
    }
    *out = f;
    return 0;
}

bool frame_is_listed(const uint8_t *at, const struct frame *f)
{
    return kv_get_u32le(at + 40) == list_crc(at, f);
}

int frame_item_get(const uint8_t *at, const struct frame *f, uint32_t slot,
                   struct frame_item *out)
{
    const uint8_t *p = at + frame_directory(f) + (size_t)slot * FRAME_ITEM_BYTES;

    if (slot >= f->items) {
        return KV_EDAMAGED;
    }
    out->group = kv_get_u32le(p);
    out->offset = kv_get_u32le(p + 4);
    out->bytes = kv_get_u32le(p + 8);
    out->index = kv_get_u64le(p + 16);
    if (out->offset < frame_records(f) || out->offset > f->bytes ||
        out->bytes > f->bytes - out->offset) {
        return KV_EDAMAGED;
    }
    return 0;
}
