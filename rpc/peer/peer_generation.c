/* rpc/peer/peer_generation.c - encodes and decodes the PEER_GENERATION body. */
#include "rpc/peer/peer_generation.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/pack.h"
#include "rpc/peer/peer_body.h"

enum {
    WORD = sizeof(uint64_t), /* Every field has this size. */
    WORDS_MAX = sizeof(struct generation_report) / WORD,
    SHORT_BYTES = offsetof(struct generation_report, is_extended),
    EXTENDED_BYTES = offsetof(struct generation_report, has_configs),
};

_Static_assert((int)WORDS_MAX < (int)KV_PEER_NODES_MAX, "the largest report fits");

#define FIELD_BYTES(field) sizeof(((struct generation_report *)0)->field)
#define LIST(field)                                                    \
    {                                                                  \
        offsetof(struct generation_report, field), FIELD_BYTES(field), \
            FIELD_BYTES(field[0])                                      \
    }

/* The lists of a report. Each directly follows its count. */
static const struct report_list {
    size_t offset, bytes, item_bytes;
} lists[] = {LIST(members),           LIST(logs),    LIST(generation.founders),
             LIST(generation.starts), LIST(details), LIST(configs)};

static uint64_t word_at(const struct generation_report *report, size_t offset)
{
    uint64_t word;

    memcpy(&word, (const uint8_t *)report + offset, WORD);
    return word;
}

/* Returns the offset of the field after the one at `offset`, skipping unused items;
 * SIZE_MAX if the field at `offset` is a count that is too large. */
static size_t field_next(const struct generation_report *report, size_t offset)
{
    offset += WORD;
    for (size_t i = 0; i < KV_ARRAY_COUNT(lists) && lists[i].offset <= offset; i++) {
        const struct report_list *list = &lists[i];
        uint64_t count = word_at(report, list->offset - WORD);

        if (count > list->bytes / list->item_bytes) {
            return SIZE_MAX;
        }
        if (offset == list->offset + count * list->item_bytes) {
            return list->offset + list->bytes;
        }
    }
    return offset;
}

/* Returns the offset of the first field that is not sent. */
static size_t fields_end(const struct generation_report *report)
{
    if (report->is_extended == 0) {
        return SHORT_BYTES;
    }
    return report->has_configs == 0 ? EXTENDED_BYTES : sizeof *report;
}

void peer_generation_encode(struct buf *b, const struct generation_report *report)
{
    size_t end = fields_end(report);
    uint32_t count = 0;

    for (size_t at = 0; at < end; at = field_next(report, at)) {
        count++;
    }
    pack_array(b, count);
    for (size_t at = 0; at < end; at = field_next(report, at)) {
        pack_uint(b, word_at(report, at));
    }
}

int peer_generation_decode(struct rpc_decoder *d, struct kv_bytes body,
                           struct generation_report *out)
{
    msgpack_object_array list;
    int rc = peer_unpack_list(d, body, WORDS_MAX, &list);
    size_t at = 0;

    if (rc != 0) {
        return rc;
    }
    for (uint32_t i = 0; i < list.size; i++) {
        uint64_t word;

        if (at >= sizeof *out || !unpack_uint(&list.ptr[i], UINT64_MAX, &word)) {
            return KV_EPROTO;
        }
        memcpy((uint8_t *)out + at, &word, WORD);
        at = field_next(out, at);
    }
    if (at > sizeof *out) {
        return KV_EPROTO;
    }
    memset((uint8_t *)out + at, 0, sizeof *out - at);
    if (at != fields_end(out) || out->state > GENERATION_RESCUED) {
        return KV_EPROTO;
    }
    return 0;
}
