/* client/kvctl/backup/backup_filter.c - backs up the bits of Bloom filters.
 *
 * A watch reports a filter's head, which changes with each new item, but not its bits.
 * A continuous backup reads the bits of such filters for each recovery point, and
 * writes what has changed. For that, b->rows describes the rows in the change files:
 *
 *   key -> {"head": its head, "file": ID of the last file that has it, part: row, ...}
 *
 * A row is a copy, from which single new bits can be found. Beyond FILTER_COPIES_MAX it
 * is a hash, and any change stores the whole row. A missing row is all zeroes.
 *
 * A base reads the bits after the change file has read them for the same point. Later
 * bits therefore complete either of the two. */
#include "client/kvctl/backup/backup_take.h"
#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "common/io/monotonic.h"

/* The first bytes of a Bloom filter's value (server/redis/eval/object.h). */
#define FILTER_HEAD           \
    "\xff\xfekvd\x00\x01\xfd" \
    "b"

enum {
    FILTER_COPIES_MAX = 16384, /* 64 MiB. */
    FILTER_ID_END = sizeof FILTER_HEAD - 1 + 10,
};

static void rows_forget(struct backup *b, struct kv_view key)
{
    json_t *rows = json_object_getn(b->rows, key.data, key.len), *row;
    const char *part;

    (void)json_object_del(rows, "head");
    json_object_foreach(rows, part, row)
    {
        if (json_is_string(row)) {
            b->row_copies--;
        }
    }
    (void)json_object_deln(b->rows, key.data, key.len);
}

void backup_filters_trim(struct backup *b)
{
    bool is_full = b->row_copies >= step_size(FILTER_COPIES_MAX);

    for (void *at = json_object_iter(b->rows), *next; is_full && at != NULL;
         at = next) {
        const json_t *file = json_object_get(json_object_iter_value(at), "file");

        next = json_object_iter_next(b->rows, at);
        if ((uint64_t)json_integer_value(file) != b->header.id) {
            rows_forget(b,
                        kv_mem(json_object_iter_key(at), json_object_iter_key_len(at)));
        }
    }
}

void backup_filter_note(struct backup *b, const struct backup_line *line)
{
    const size_t head_len = sizeof FILTER_HEAD - 1;

    if (line->kind == BACKUP_KEY && line->value.len > head_len &&
        memcmp(line->value.data, FILTER_HEAD, head_len) == 0) {
        json_t *head = json_stringn_nocheck(line->value.data, line->value.len);

        if (json_object_setn_new_nocheck(b->filters, line->key.data, line->key.len,
                                         head) != 0) {
            b->is_starved = true;
        }
    } else if (json_object_size(b->filters) + json_object_size(b->rows) > 0) {
        (void)json_object_deln(b->filters, line->key.data, line->key.len);
        rows_forget(b, line->key);
    }
}

/* Returns the filter's rows that change files hold. Voids these rows
 * first if they are unknown or belong to another filter. Returns NULL for other
 * files. */
static json_t *rows_find(struct backup *b, struct kv_view key, struct kv_bytes head)
{
    json_t *rows = json_object_getn(b->rows, key.data, key.len);
    const json_t *before = json_object_get(rows, "head");
    size_t before_len = json_string_length(before);
    json_t *head_copy;

    if (b->rows == NULL) {
        return NULL;
    }
    /* An import can put back an older head, which has fewer layers. */
    if (before_len < FILTER_ID_END || before_len > head.len ||
        memcmp(json_string_value(before), head.data, FILTER_ID_END) != 0) {
        backup_write_line(
            &b->writer, &(struct backup_line){.kind = BACKUP_FILTER_RESET, .key = key});
        rows_forget(b, key);
        rows = json_object();
        if (json_object_setn_new_nocheck(b->rows, key.data, key.len, rows) != 0) {
            rows = NULL;
        }
    }
    head_copy = json_stringn_nocheck((const char *)head.data, head.len);
    if (json_object_set_new(rows, "head", head_copy) != 0) {
        b->is_starved = true;
        return rows;
    }
    if (json_object_set_new(rows, "file", json_integer((json_int_t)b->header.id)) !=
        0) {
        b->is_starved = true;
    }
    return rows;
}

/* Turns a whole row's line into a list of the bits that `before` lacks, unless that
 * list is longer or does not yield the row. `before` is NULL for zeroes. */
static void line_shorten(struct backup_line *line, const char *before,
                         uint8_t bits[BACKUP_ROW_BYTES])
{
    const uint8_t *row = line->value.data;
    size_t len = 0;

    for (uint32_t i = 0; i < BACKUP_ROW_BYTES; i++) {
        uint32_t changed = row[i] ^ (before != NULL ? (uint8_t)before[i] : 0U);

        for (; changed != 0; changed &= changed - 1) {
            uint32_t bit = 8 * i + (uint32_t)__builtin_ctz(changed);

            if (len == BACKUP_ROW_BYTES || (changed & row[i]) != changed) {
                return;
            }
            bits[len++] = (uint8_t)(bit >> 8);
            bits[len++] = (uint8_t)bit;
        }
    }
    line->value = kv_mem(bits, len);
    line->is_bits = true;
}

/* Writes what the change files lack of a row, and records the row in `rows`. */
static void row_update(struct backup *b, json_t *rows, struct backup_line line)
{
    const char *row = line.value.data, *part = (const char *)&line.part;
    json_int_t hash = (json_int_t)(kv_hash64(row, BACKUP_ROW_BYTES) >> 1);
    const json_t *before = json_object_getn(rows, part, sizeof line.part);
    const char *copy = json_string_value(before);
    bool copies = copy != NULL || b->row_copies < step_size(FILTER_COPIES_MAX);
    uint8_t bits[BACKUP_ROW_BYTES];
    json_t *record;

    if (copy != NULL && memcmp(copy, row, BACKUP_ROW_BYTES) == 0) {
        return;
    }
    if (copy == NULL && before != NULL && json_integer_value(before) == hash) {
        return;
    }
    if (b->header.has_bits && !json_is_integer(before)) {
        line_shorten(&line, copy, bits);
    }
    backup_write_line(&b->writer, &line);
    if (copies && copy == NULL) {
        b->row_copies++;
    }
    if (copies) {
        record = json_stringn_nocheck(row, BACKUP_ROW_BYTES);
    } else {
        record = json_integer(hash);
    }
    if (json_object_setn_new_nocheck(rows, part, sizeof line.part, record) != 0) {
        b->is_starved = true;
    }
}

/* Handles a filter whose bits are missing. If the key still has the same head, it never
 * had any. Otherwise it was deleted after the barrier, and is recorded as deleted,
 * because a filter without its bits would give false negatives. */
static int filter_miss(struct backup *b, struct kv_view key, struct kv_bytes head)
{
    struct kv_request request = kv_get(key);
    const struct kv_result *r;
    int status;

    request.level = KV_LEVEL_LINEARIZABLE;
    status = backup_ask(b, request, 0, &r);
    if (status != CTL_OK) {
        return status;
    }
    if (!r->found || !kv_bytes_equal(head, kv_bytes(r->value.data, r->value.len))) {
        b->filters_lost++;
        backup_write_line(
            &b->writer,
            &(struct backup_line){.kind = BACKUP_GONE, .key = key, .rev = b->end.rev});
    }
    kv_result_free(r);
    return CTL_OK;
}

/* Writes the parts in a bf.dump response. Returns the number of the next part. */
static uint32_t parts_write(struct backup *b, struct kv_view key, json_t *rows,
                            struct kv_view parts)
{
    const uint8_t *p = parts.data;
    struct backup_line line = {.kind = BACKUP_FILTER, .key = key};

    for (size_t at = 0; at + 4 + BACKUP_ROW_BYTES <= parts.len;
         at += 4 + BACKUP_ROW_BYTES) {
        line.part = kv_get_u32be(p + at);
        line.value = kv_mem(p + at + 4, BACKUP_ROW_BYTES);
        if (rows != NULL) {
            row_update(b, rows, line);
        } else {
            backup_write_line(&b->writer, &line);
        }
    }
    return (uint32_t)line.part + 1;
}

/* Bits are never cleared, so reading them after the barrier includes every item that
 * the filter had at the barrier. Sets *out_is_stale if the change files have rows that
 * the filter lacks, because an omitted deletion was followed by the same head. */
static int filter_take(struct backup *b, struct kv_view key, struct kv_bytes head,
                       bool *out_is_stale)
{
    struct kv_request request = kv_request_make(KV_OP_FILTER_DUMP, key);
    uint8_t *asked = kv_mem_zalloc(4 + head.len);
    int status = CTL_OK;
    json_t *rows = rows_find(b, key, head);
    size_t members = 2; /* Of `rows`: "head", "file" and the rows that were read. */
    uint32_t lost = b->filters_lost;
    bool more = true;

    /* The request holds the number of the first part to return, and the head. */
    if (asked == NULL) {
        status = ctl_fail(CTL_DATA, "out of memory");
    } else {
        memcpy(asked + 4, head.data, head.len);
    }
    request.value = kv_mem(asked, 4 + head.len);
    while (status == CTL_OK && more) {
        uint64_t began_us = monotonic_us();
        const struct kv_result *r;
        uint32_t next;

        status = backup_ask(b, request, 0, &r);
        if (status != CTL_OK) {
            break;
        }
        backup_sources_note(b, r, began_us);
        next = parts_write(b, key, rows, r->value);
        members += r->value.len / (4 + BACKUP_ROW_BYTES);
        more = r->value.len > 0 && next > kv_get_u32be(asked);
        kv_put_u32be(asked, next);
        if (r->value.data == NULL) {
            status = filter_miss(b, key, head);
        }
        kv_result_free(r);
        if (status == CTL_OK) {
            status = backup_pace(b, began_us);
        }
    }
    *out_is_stale = json_object_size(rows) > members && b->filters_lost == lost;
    kv_mem_free(asked);
    return status;
}

int backup_filters_take(struct backup *b)
{
    void *at = json_object_iter(b->filters);
    int status = CTL_OK;

    while (at != NULL && status == CTL_OK) {
        struct kv_view key =
            kv_mem(json_object_iter_key(at), json_object_iter_key_len(at));
        const json_t *head = json_object_iter_value(at);
        bool is_stale;

        status = filter_take(
            b, key, kv_bytes(json_string_value(head), json_string_length(head)),
            &is_stale);
        if (status == CTL_OK && is_stale) {
            rows_forget(b, key);
            continue;
        }
        at = json_object_iter_next(b->filters, at);
        if (status == CTL_OK) {
            (void)json_object_deln(b->filters, key.data, key.len);
        }
    }
    if (status == CTL_OK && b->filters_lost > 0) {
        ctl_say("Bloom filters omitted because they were deleted during the backup: %u",
                b->filters_lost);
        b->filters_lost = 0;
    }
    return status;
}
