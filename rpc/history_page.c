/* rpc/history_page.c - encodes and decodes the pages of kv.history.
 *
 * The header, and each change after it, little-endian:
 *
 *    0  u64 floor            0  u64 rev
 *    8  u64 since_ms         8  u64 time_ms
 *   16  u64 applied_rev     16  u32 bytes of the value
 *   24  u64 next.rev        20  u16 bytes of the key
 *   32  u32 next.skip       22  u8  type
 *   36  u8  is_complete     23  key, value */
#include "rpc/history_page.h"

_Static_assert(RPC_EVENT_PUT == 0 && RPC_EVENT_DEL == 1 && RPC_EVENT_EXPIRE == 2 &&
                   RPC_EVENT_DELRANGE == 3,
               "these numbers are on the wire");

void history_page_begin(struct buf *b)
{
    (void)buf_reserve(b, HISTORY_PAGE_HEADER_BYTES);
}

void history_page_add(struct buf *b, const struct history_page_change *change)
{
    uint8_t head[HISTORY_PAGE_CHANGE_BYTES];

    kv_put_u64le(head, change->rev);
    kv_put_u64le(head + 8, change->time_ms);
    kv_put_u32le(head + 16, (uint32_t)change->value.len);
    kv_put_u16le(head + 20, (uint16_t)change->key.len);
    head[22] = (uint8_t)change->type;
    buf_append(b, head, sizeof head);
    buf_append_bytes(b, change->key);
    buf_append_bytes(b, change->value);
}

void history_page_end(struct buf *b, const struct history_page *page)
{
    if (b->error != 0) {
        return;
    }
    kv_put_u64le(b->data, page->floor);
    kv_put_u64le(b->data + 8, page->since_ms);
    kv_put_u64le(b->data + 16, page->applied_rev);
    kv_put_u64le(b->data + 24, page->next.rev);
    kv_put_u32le(b->data + 32, page->next.skip);
    b->data[36] = page->is_complete;
}

bool history_page_take(struct kv_bytes *io_changes, struct history_page_change *out)
{
    const uint8_t *p = io_changes->data;
    size_t key_bytes, value_bytes;
    uint64_t used;

    if (io_changes->len < HISTORY_PAGE_CHANGE_BYTES) {
        return false;
    }
    value_bytes = kv_get_u32le(p + 16);
    key_bytes = kv_get_u16le(p + 20);
    used = (uint64_t)HISTORY_PAGE_CHANGE_BYTES + key_bytes + value_bytes;
    if (used > io_changes->len || p[22] > RPC_EVENT_DELRANGE) {
        return false;
    }
    *out = (struct history_page_change){
        .type = (enum rpc_event_type)p[22],
        .rev = kv_get_u64le(p),
        .time_ms = kv_get_u64le(p + 8),
        .key = kv_bytes(p + HISTORY_PAGE_CHANGE_BYTES, key_bytes),
        .value = kv_bytes(p + HISTORY_PAGE_CHANGE_BYTES + key_bytes, value_bytes),
    };
    *io_changes = kv_bytes(p + used, io_changes->len - (size_t)used);
    return true;
}

bool history_page_decode(struct kv_bytes bytes, struct history_page *out)
{
    const uint8_t *p = bytes.data;
    struct history_page_change change;
    struct kv_bytes changes, rest;

    if (bytes.len < HISTORY_PAGE_HEADER_BYTES) {
        return false;
    }
    changes =
        kv_bytes(p + HISTORY_PAGE_HEADER_BYTES, bytes.len - HISTORY_PAGE_HEADER_BYTES);
    rest = changes;
    while (rest.len > 0) {
        if (!history_page_take(&rest, &change)) {
            return false;
        }
    }
    *out = (struct history_page){
        .floor = kv_get_u64le(p),
        .since_ms = kv_get_u64le(p + 8),
        .applied_rev = kv_get_u64le(p + 16),
        .next = {kv_get_u64le(p + 24), kv_get_u32le(p + 32)},
        .is_complete = p[36] != 0,
        .changes = changes,
    };
    return true;
}
