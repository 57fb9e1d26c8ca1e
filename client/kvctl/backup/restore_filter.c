/* client/kvctl/backup/restore_filter.c - restores the bits of Bloom filters, after
 * their keys.
 *
 * A filter's key holds only its head (server/redis/eval/eval_bloom.c). Loading only
 * sets bits, so it is idempotent; the first load gives the head a new ID. Bits are
 * loaded only if the key holds the backup's head, so a different filter at that key is
 * left unchanged.
 *
 * A change file can add a few bits to a row at each point, but loads take whole rows.
 * Such bits are therefore collected first. */
#include "client/kvctl/backup/restore.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/loop.h"
#include "common/base/hash.h"
#include "common/base/step_size.h"

#define FILTER_MAGIC          \
    "\xff\xfekvd\x00\x01\xfd" \
    "b"

enum {
    FILTER_ID_AT = sizeof FILTER_MAGIC - 1,
    FILTER_ID_END = FILTER_ID_AT + 10,
    FILTER_ITEMS_AT = FILTER_ID_END + 8 + 4 + 8, /* Item count of the first layer. */
    FILTER_PARTS_BYTES = 32 * (4 + BACKUP_ROW_BYTES), /* Per request. */
    FILTER_ADDED_ROWS_MAX = 16384,                    /* 64 MiB. */
    FILTER_ATTEMPTS = 5,
};

bool filter_is_head(struct kv_view value)
{
    return value.len >= FILTER_ITEMS_AT + 8 &&
           memcmp(value.data, FILTER_MAGIC, FILTER_ID_AT) == 0;
}

uint64_t filter_hash(struct kv_view value, uint64_t seed)
{
    return kv_hash64_seed((const uint8_t *)value.data + FILTER_ID_END,
                          value.len - FILTER_ID_END, ~seed);
}

int filters_note(struct filters *f, const struct backup_line *l)
{
    const uint8_t *head = l->value.data;
    json_t *noted;

    if (!filter_is_head(l->value)) {
        return CTL_OK;
    }
    if (f->heads == NULL) {
        f->heads = json_object();
        f->unloaded = json_object();
        f->added = json_object();
    }
    if (json_object_setn_new_nocheck(f->unloaded, l->key.data, l->key.len,
                                     json_true()) != 0) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    noted = json_pack("[Ib]", (json_int_t)(filter_hash(l->value, 0) >> 1),
                      kv_get_u64le(head + FILTER_ITEMS_AT) == 0);
    if (json_object_setn_new_nocheck(f->heads, l->key.data, l->key.len, noted) != 0) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    return CTL_OK;
}

/* Makes `key` the current filter. Its rows are loaded only if its head was noted and
 * the key still holds that head. */
static int filter_begin(struct filters *f, struct ctl *ctl, struct kv_view key)
{
    const json_t *noted = json_object_getn(f->heads, key.data, key.len);
    struct kv_request get = kv_get(key);
    const struct kv_result *r = NULL;
    int status = CTL_OK;

    KV_ASSERT(key.len <= sizeof f->key);
    memcpy(f->key, key.data, key.len);
    f->key_len = key.len;
    get.level = KV_LEVEL_LINEARIZABLE;
    if (noted != NULL) {
        status = restore_call(ctl, get, &r);
    }
    f->is_wanted = r != NULL && filter_is_head(r->value) &&
                   (json_int_t)(filter_hash(r->value, 0) >> 1) ==
                       json_integer_value(json_array_get(noted, 0));
    kv_result_free(r);
    (void)json_object_deln(f->unloaded, (const char *)f->key, f->key_len);
    return status;
}

static int parts_load(struct filters *f, struct ctl *ctl)
{
    struct kv_request load =
        kv_request_make(KV_OP_FILTER_LOAD, kv_mem(f->key, f->key_len));
    const struct kv_result *r = NULL;
    int status = CTL_OK;

    load.value = kv_mem(f->parts.data, f->parts.len);
    load.deadline_ms = ctl->timeout_ms;
    for (int i = 0; i < FILTER_ATTEMPTS && status == CTL_OK; i++) {
        kv_result_free(r);
        r = NULL;
        status = ctl_loop_call(ctl, load, &r);
        if (status == CTL_OK && r->outcome != KV_UNKNOWN) {
            break;
        }
    }
    /* The key may have expired in the meantime. */
    if (status == CTL_OK && r->error == KV_ERR_BAD_REQUEST) {
        const struct kv_result *there = NULL;

        status = restore_call(ctl, kv_get(load.key), &there);
        f->is_wanted = status != CTL_OK || there->found;
        kv_result_free(there);
    }
    if (status == CTL_OK && r->error != 0 && f->is_wanted) {
        status = ctl_result_fail(ctl, r);
    }
    kv_result_free(r);
    buf_reset(&f->parts);
    return status;
}

static int row_put(struct filters *f, struct ctl *ctl, const struct backup_line *l)
{
    bool is_next = !kv_bytes_equal(kv_bytes(f->key, f->key_len),
                                   kv_bytes(l->key.data, l->key.len));
    uint8_t number[4];
    int status = CTL_OK;

    if (f->parts.len > 0 && (is_next || f->parts.len >= FILTER_PARTS_BYTES)) {
        status = parts_load(f, ctl);
    }
    if (status == CTL_OK && is_next) {
        status = filter_begin(f, ctl, l->key);
    }
    if (status != CTL_OK || !f->is_wanted) {
        return status;
    }
    if (f->parts.max == 0) {
        buf_init(&f->parts, FILTER_PARTS_BYTES + BACKUP_LINE_BYTES_MAX);
    }
    kv_put_u32be(number, (uint32_t)KV_MIN(l->part, (uint64_t)UINT32_MAX));
    buf_append(&f->parts, number, sizeof number);
    buf_append(&f->parts, l->value.data, l->value.len);
    if (f->parts.error != 0) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    return CTL_OK;
}

static int added_put(struct filters *f, struct ctl *ctl)
{
    int status = CTL_OK;

    for (void *at = json_object_iter(f->added); at != NULL;
         at = json_object_iter_next(f->added, at)) {
        struct backup_line l = {
            .key = kv_mem(json_object_iter_key(at), json_object_iter_key_len(at))};
        const char *part;
        json_t *row;

        json_object_foreach(json_object_iter_value(at), part, row)
        {
            memcpy(&l.part, part, sizeof l.part);
            l.value = kv_mem(json_string_value(row), BACKUP_ROW_BYTES);
            if (status == CTL_OK) {
                status = row_put(f, ctl, &l);
            }
        }
    }
    (void)json_object_clear(f->added);
    f->added_rows = 0;
    return status;
}

/* Returns false if out of memory. */
static bool bits_add(struct filters *f, const struct backup_line *l)
{
    json_t *rows = json_object_getn(f->added, l->key.data, l->key.len);
    const char *part = (const char *)&l->part;
    const json_t *before = json_object_getn(rows, part, sizeof l->part);
    const uint8_t *bits = l->value.data;
    uint8_t row[BACKUP_ROW_BYTES] = {0};

    if (rows == NULL) {
        rows = json_object();
        if (json_object_setn_new_nocheck(f->added, l->key.data, l->key.len, rows) !=
            0) {
            return false;
        }
    }
    if (before != NULL) {
        memcpy(row, json_string_value(before), sizeof row);
    }
    for (size_t i = 0; i < l->value.len; i += 2) {
        uint32_t bit = (uint32_t)bits[i] << 8 | bits[i + 1];

        KV_ASSERT(bit / 8 < sizeof row); /* The reader has checked it. */
        row[bit / 8] |= (uint8_t)(1U << bit % 8);
    }
    if (before == NULL) {
        f->added_rows++;
    }
    return json_object_setn_new_nocheck(
               rows, part, sizeof l->part,
               json_stringn_nocheck((const char *)row, sizeof row)) == 0;
}

int filters_put(struct filters *f, struct ctl *ctl, const struct backup_line *l)
{
    if (!l->is_bits) {
        return row_put(f, ctl, l);
    }
    if (json_object_getn(f->heads, l->key.data, l->key.len) != NULL &&
        !bits_add(f, l)) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    if (f->added_rows > step_size(FILTER_ADDED_ROWS_MAX)) {
        return added_put(f, ctl);
    }
    return CTL_OK;
}

int filters_end(struct filters *f, struct ctl *ctl, int status)
{
    void *at;

    if (status == CTL_OK) {
        status = added_put(f, ctl);
    }
    if (status == CTL_OK && f->parts.len > 0) {
        status = parts_load(f, ctl);
    }
    /* Filters without rows. One whose head counts items had lost its bits before the
     * backup. It is not loaded, because it would give false negatives. */
    while (status == CTL_OK && (at = json_object_iter(f->unloaded)) != NULL) {
        struct kv_view key =
            kv_mem(json_object_iter_key(at), json_object_iter_key_len(at));
        bool is_empty = json_is_true(
            json_array_get(json_object_getn(f->heads, key.data, key.len), 1));

        status = filter_begin(f, ctl, key);
        if (status == CTL_OK && f->is_wanted && is_empty) {
            status = parts_load(f, ctl);
        }
    }
    json_decref(f->heads);
    json_decref(f->unloaded);
    json_decref(f->added);
    if (f->parts.max > 0) {
        buf_close(&f->parts);
    }
    *f = (struct filters){0};
    return status;
}
