/* server/apply/read_set.c - encodes the reads of a leader, and repeats them. */
#include "server/apply/read_set.h"

#include "common/base/err.h"
#include "common/base/hash.h"
#include "server/apply/fields.h"

enum {
    READ_SET_RANGE = 0, /* No row has this kind. */
    READ_SET_BLOCK_BYTES = 1024,
};

struct read {
    bool is_range;
    /* A single row has only `kind`, and its key in `begin`. */
    struct apply_range range;
    uint64_t version;
};

uint64_t read_set_version(uint64_t rev, uint64_t until_ms, uint64_t time_ms)
{
    uint8_t bytes[8];

    if (until_ms != 0 && until_ms <= time_ms) {
        return 0; /* An entry in between may or may not delete it. */
    }
    /* The TTL of a lease is not part of what an effect writes. */
    kv_put_u64le(bytes, binding_until_is(until_ms) ? BINDING_UNTIL : until_ms);
    return kv_hash64_seed(bytes, sizeof bytes, rev) | 1;
}

static uint64_t range_version(const struct apply_range *range)
{
    uint64_t version = range->more;

    for (uint32_t i = 0; i < range->count; i++) {
        const struct row *row = &range->rows[i];

        version = kv_hash64_seed(row->key.data, row->key.len, version + row->rev);
    }
    return version;
}

static uint8_t *key_put(uint8_t *p, struct kv_bytes key)
{
    KV_ASSERT(key.len <= KV_KEY_BYTES_MAX);
    return fields_put_bytes(fields_put_u16(p, key.len), key);
}

void read_set_add_row(struct buf *b, uint8_t kind, struct kv_bytes key,
                      uint64_t version)
{
    uint8_t bytes[1 + 2 + KV_KEY_BYTES_MAX + 8];
    uint8_t *p = fields_put_u8(bytes, kind);

    p = fields_put_u64(key_put(p, key), version);
    buf_append(b, bytes, (size_t)(p - bytes));
}

void read_set_add_range(struct buf *b, const struct apply_range *range)
{
    uint8_t bytes[2 + 4 + 2 * (2 + KV_KEY_BYTES_MAX) + 8];
    uint8_t *p = fields_put_u8(bytes, READ_SET_RANGE);

    p = fields_put_u8(p, range->kind);
    p = fields_put_u32(p, range->rows_max);
    p = key_put(p, range->begin);
    p = key_put(p, range->end);
    p = fields_put_u64(p, range_version(range));
    buf_append(b, bytes, (size_t)(p - bytes));
}

static struct read read_next(struct fields *f)
{
    struct read r = {.range = {.kind = fields_u8(f), .bytes_max = KV_SCAN_BYTES_MAX}};

    r.is_range = r.range.kind == READ_SET_RANGE;
    if (r.is_range) {
        r.range.kind = fields_u8(f);
        r.range.rows_max = fields_u32(f);
        r.range.begin = fields_bytes(f, fields_u16(f), 0, KV_KEY_BYTES_MAX);
        r.range.end = fields_bytes(f, fields_u16(f), 0, KV_KEY_BYTES_MAX);
        f->bad = f->bad || r.range.rows_max == 0;
    } else {
        r.range.begin = fields_bytes(f, fields_u16(f), 1, KV_KEY_BYTES_MAX);
    }
    r.version = fields_u64(f);
    f->bad = f->bad || (r.range.kind != ROW_KV && r.range.kind != ROW_RECEIPT &&
                        r.range.kind != ROW_BLOOM);
    return r;
}

bool read_set_is_valid(struct kv_bytes reads)
{
    struct fields f = fields_of(reads);

    while (!f.bad && f.left > 0) {
        (void)read_next(&f);
    }
    return !f.bad;
}

static int version_find(struct apply *a, struct read *r, struct arena *arena,
                        uint64_t *out_version)
{
    struct ttl ttl = {0};
    struct row row;
    int rc;

    if (r->is_range) {
        rc = apply_range(a, &r->range, arena);
        *out_version = rc == 0 ? range_version(&r->range) : 0;
        return rc;
    }
    *out_version = 0;
    rc = state_get(a->st, r->range.kind, r->range.begin, arena, &row);
    if (rc == 0 && r->range.kind == ROW_KV) {
        rc = apply_ttl_read(a, r->range.begin, arena, &ttl);
    }
    if (rc == 0) {
        *out_version = read_set_version(row.rev, ttl_until_shown(&ttl), a->time_ms);
    }
    return rc == KV_ENOTFOUND ? 0 : rc;
}

/* A difference does not end the loop, so that a rehearsal meets all cold rows. */
int read_set_compare(struct apply *a, struct kv_bytes reads, bool *out_is_same)
{
    struct fields f = fields_of(reads);
    struct arena arena;
    bool is_same = true;
    int rc = 0;

    arena_init(&arena, READ_SET_BLOCK_BYTES, 0);
    while (rc == 0 && f.left > 0) {
        struct read r = read_next(&f);
        uint64_t version;

        KV_ASSERT(!f.bad);
        rc = version_find(a, &r, &arena, &version);
        is_same = is_same && version == r.version;
        a->looked_bytes += arena.used_bytes;
        arena_reset(&arena);
    }
    arena_close(&arena);
    if (rc == 0) {
        *out_is_same = is_same;
    }
    return rc;
}
