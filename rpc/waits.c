/* rpc/waits.c - encodes and decodes option `under` and lock wait lists. */
#include "rpc/waits.h"

enum {
    WAIT_HEADER_BYTES = 20,
};

uint8_t *rpc_under_put(uint8_t *p, const struct rpc_under *one)
{
    KV_ASSERT(one->lock.len >= 1 && one->lock.len <= KV_LOCK_NAME_BYTES_MAX);
    kv_put_u64le(p, one->token);
    kv_put_u16le(p + 8, (uint16_t)one->lock.len);
    memcpy(p + RPC_UNDER_HEAD_BYTES, one->lock.data, one->lock.len);
    return p + RPC_UNDER_HEAD_BYTES + one->lock.len;
}

/* Consumes `len` bytes, which the caller has checked are available. */
static struct kv_bytes take(struct kv_bytes *io_rest, size_t len)
{
    struct kv_bytes front = kv_bytes(io_rest->data, len);

    *io_rest = kv_bytes(io_rest->data + len, io_rest->len - len);
    return front;
}

bool rpc_under_next(struct kv_bytes *io_rest, struct rpc_under *out)
{
    size_t len;

    if (io_rest->len < RPC_UNDER_HEAD_BYTES) {
        return false;
    }
    len = kv_get_u16le(io_rest->data + 8);
    if (len == 0 || len > KV_LOCK_NAME_BYTES_MAX ||
        len > io_rest->len - RPC_UNDER_HEAD_BYTES) {
        return false;
    }
    out->token = kv_get_u64le(take(io_rest, RPC_UNDER_HEAD_BYTES).data);
    out->lock = take(io_rest, len);
    return true;
}

void rpc_wait_append(struct buf *b, const struct rpc_wait *w)
{
    uint8_t header[WAIT_HEADER_BYTES] = {(uint8_t)w->kind, w->is_asked};

    KV_ASSERT(w->text.len <= KV_LOCK_NAME_BYTES_MAX);
    KV_ASSERT(w->under.len <= RPC_UNDER_BYTES_MAX);
    kv_put_u16le(header + 2, w->number);
    kv_put_u32le(header + 4, w->age_ms);
    kv_put_u64le(header + 8, w->id);
    kv_put_u16le(header + 16, (uint16_t)w->text.len);
    kv_put_u16le(header + 18, (uint16_t)w->under.len);
    buf_append(b, header, sizeof header);
    buf_append_bytes(b, w->text);
    buf_append_bytes(b, w->under);
}

bool rpc_wait_next(struct kv_bytes *io_rest, struct rpc_wait *out)
{
    const uint8_t *header = io_rest->data;
    size_t text_len, under_len;

    if (io_rest->len < WAIT_HEADER_BYTES) {
        return false;
    }
    text_len = kv_get_u16le(header + 16);
    under_len = kv_get_u16le(header + 18);
    if (text_len > KV_LOCK_NAME_BYTES_MAX || under_len > RPC_UNDER_BYTES_MAX ||
        text_len + under_len > io_rest->len - WAIT_HEADER_BYTES) {
        return false;
    }
    (void)take(io_rest, WAIT_HEADER_BYTES);
    *out = (struct rpc_wait){.kind = (enum rpc_wait_kind)header[0],
                             .is_asked = header[1] != 0,
                             .number = kv_get_u16le(header + 2),
                             .age_ms = kv_get_u32le(header + 4),
                             .id = kv_get_u64le(header + 8)};
    out->text = take(io_rest, text_len);
    out->under = take(io_rest, under_len);
    return true;
}
