/* server/history/history_block.c - encodes, writes, reads and verifies history blocks.
 *
 * The header, little-endian:
 *
 *    0  u32 CRC32C of the rest of it    32  u64 begin.hash
 *    4  u32 CRC32C of the batches       40  u64 end.rev
 *    8  u32 magic, "KVH3"               48  u64 end.hash
 *   12  u32 group                       56  u64 prev_floor
 *   16  u32 bytes of the batches        64  u64 begin.time_ms
 *   20  u32 1 for a gap, otherwise 0    72  u64 end.time_ms
 *   24  u64 begin.rev
 *
 * A block with references has the magic "KVH4". Its batches lack the repeated bytes,
 * and are followed by the references and their u32 count. A reference is u32 offset,
 * u32 source offset, u32 length, all in the decoded batches, and in ascending order of
 * offset. The checksum and the size in the header include the references.
 *
 * Blocks from below feature level 19 are only read. Their magics are "KVH1" and "KVH2",
 * the header ends before the times, and the batches have no times.
 *
 * Another format of the header or of the batches needs another magic. */
#include "server/history/history_block.h"

#include "common/base/crc.h"
#include "common/base/err.h"
#include "rpc/limits.h"
#include "server/apply/effect.h"

enum {
    BLOCK_MAGIC_OLD = 0x3148564b,
    BLOCK_MAGIC_OLD_REFERENCES = 0x3248564b,
    BLOCK_MAGIC = 0x3348564b,
    BLOCK_MAGIC_REFERENCES = 0x3448564b,
    REFERENCE_BYTES = 12,
    BASES_MAX = 256,
    BASE_BYTES_MIN = 1024,                   /* Smaller values are stored whole. */
    BASE_BYTES_ENOUGH = 4 * 1024 * 1024,     /* Bounds the memory of an open block, */
    BATCHES_BYTES_ENOUGH = 32 * 1024 * 1024, /* and of one that has been read. */
};

/* The latest value of a key in the open block. Key and revision identify a value. */
struct base {
    size_t key_at, key_len; /* In the encoder's data. */
    uint64_t rev;
    size_t at, len; /* In the decoded batches. */
};

/* ---- encoding ---- */

void history_encoder_init(struct history_encoder *e)
{
    *e = (struct history_encoder){0};
    buf_init(&e->data, HISTORY_BLOCK_BYTES_MAX);
    buf_init(&e->references, HISTORY_BLOCK_BYTES_MAX);
    buf_init(&e->bases, BASES_MAX * sizeof(struct base));
}

void history_encoder_close(struct history_encoder *e)
{
    buf_close(&e->data);
    buf_close(&e->references);
    buf_close(&e->bases);
    history_encoder_init(e);
}

void history_encoder_reserve(struct history_encoder *e, size_t bytes)
{
    KV_ASSERT(e->data.len == 0);
    (void)buf_grow(&e->data, HISTORY_BLOCK_HEADER_BYTES + bytes);
    buf_reset(&e->data);
}

static void literal_add(struct history_encoder *e, const uint8_t *bytes, size_t len)
{
    buf_append(&e->data, bytes, len);
    e->batches_bytes += len;
}

static void reference_add(struct history_encoder *e, size_t from, size_t len)
{
    uint8_t *p;

    if (len == 0) {
        return;
    }
    p = buf_reserve(&e->references, REFERENCE_BYTES);
    if (p != NULL) {
        kv_put_u32le(p, (uint32_t)e->batches_bytes);
        kv_put_u32le(p + 4, (uint32_t)from);
        kv_put_u32le(p + 8, (uint32_t)len);
    }
    e->batches_bytes += len;
}

/* Returns the key's base, which is empty if it is new, or NULL if there is no room. The
 * key must be the last bytes of e->data. */
static struct base *base_of(struct history_encoder *e, struct kv_bytes key)
{
    struct base *b = (struct base *)(void *)e->bases.data;

    if (e->data.error != 0 || e->data.data == NULL) {
        return NULL;
    }
    for (size_t i = 0; i < e->bases.len / sizeof *b; i++) {
        if (kv_bytes_equal(kv_bytes(e->data.data + b[i].key_at, b[i].key_len), key)) {
            return &b[i];
        }
    }
    b = (void *)buf_reserve(&e->bases, sizeof *b);
    if (b != NULL) {
        *b = (struct base){.key_at = e->data.len - key.len, .key_len = key.len};
    }
    return b;
}

/* Adds the value and the previous value of a change that was spliced from `base`. */
static void spliced_add(struct history_encoder *e, const struct history_change *c,
                        struct kv_bytes splice, const struct base *base)
{
    struct kv_bytes pieces = effect_pieces(splice);
    const uint8_t *p = c->value.data;
    struct effect_piece piece;

    while (effect_piece_next(&pieces, &piece)) {
        size_t left = base->len - KV_MIN(base->len, (size_t)piece.from);
        size_t copied = KV_MIN(left, (size_t)piece.len);

        literal_add(e, p, piece.bytes.len);
        p += piece.bytes.len;
        reference_add(e, base->at + piece.from, copied);
        literal_add(e, p + copied, piece.len - copied);
        p += piece.len;
    }
    reference_add(e, base->at, c->prev.len);
}

int history_encoder_add(struct history_encoder *e, const struct history *h)
{
    const struct history_splice *s = (const void *)h->splices.data;
    struct kv_bytes rest = history_newest_bytes(h);
    const uint8_t *done = rest.data, *end = rest.data + rest.len;
    struct history_batch batch;
    struct history_change c;

    if (e->data.len == 0) {
        (void)buf_reserve(&e->data, HISTORY_BLOCK_HEADER_BYTES);
    }
    KV_ASSERT(history_batch_take(&rest, &batch));
    for (size_t i = 0; i < h->splices.len / sizeof *s; i++) {
        struct base *base;
        size_t at;

        rest = kv_bytes(batch.changes.data + s[i].at, batch.changes.len - s[i].at);
        KV_ASSERT(history_take(&rest, &c));
        literal_add(e, done, (size_t)(c.value.data - done));
        done = c.value.data;
        if (c.value.len < BASE_BYTES_MIN) {
            continue;
        }
        base = base_of(e, c.key);
        if (base == NULL) {
            continue;
        }
        at = e->batches_bytes;
        /* References are possible only if the splice was made from this very base. */
        if (base->len > 0 && base->rev == s[i].base_rev &&
            (c.prev.len == 0 || c.prev.len == base->len)) {
            spliced_add(e, &c, s[i].payload, base);
        } else {
            literal_add(e, done, c.value.len + c.prev.len);
            e->base_bytes += c.value.len + c.prev.len;
        }
        done = rest.data;
        *base = (struct base){base->key_at, base->key_len, batch.rev, at, c.value.len};
    }
    literal_add(e, done, (size_t)(end - done));
    if (e->data.error != 0 || e->references.error != 0 ||
        e->batches_bytes > HISTORY_BLOCK_BYTES_MAX - HISTORY_BLOCK_HEADER_BYTES) {
        return KV_ENOMEM;
    }
    return 0;
}

bool history_encoder_is_full(const struct history_encoder *e, size_t bytes)
{
    return e->data.len + e->references.len - e->base_bytes >= bytes ||
           e->base_bytes >= BASE_BYTES_ENOUGH ||
           e->batches_bytes >= BATCHES_BYTES_ENOUGH;
}

int history_encoder_finish(struct history_encoder *e)
{
    uint8_t count[4];

    if (e->data.len == 0) {
        (void)buf_reserve(&e->data, HISTORY_BLOCK_HEADER_BYTES);
    }
    if (e->references.len > 0) {
        kv_put_u32le(count, (uint32_t)(e->references.len / REFERENCE_BYTES));
        buf_append_bytes(&e->data, buf_bytes(&e->references));
        buf_append(&e->data, count, sizeof count);
    }
    return e->data.error;
}

/* ---- decoding ---- */

/* Appends the decoded batches to `out`, which holds a header. */
static int references_resolve(struct kv_bytes stored, struct buf *out)
{
    const uint8_t *p, *literal = stored.data, *literals_end;
    uint64_t count, table_bytes;

    if (stored.len < 4) {
        return KV_EDAMAGED;
    }
    count = kv_get_u32le(stored.data + stored.len - 4);
    table_bytes = count * REFERENCE_BYTES + 4;
    if (table_bytes > stored.len) {
        return KV_EDAMAGED;
    }
    literals_end = stored.data + stored.len - table_bytes;
    for (p = literals_end; count > 0; count--, p += REFERENCE_BYTES) {
        uint64_t at = kv_get_u32le(p), from = kv_get_u32le(p + 4);
        uint64_t len = kv_get_u32le(p + 8),
                 done = out->len - HISTORY_BLOCK_HEADER_BYTES;
        uint8_t *to;

        if (at < done || at - done > (size_t)(literals_end - literal) ||
            from + len > at) {
            return KV_EDAMAGED;
        }
        buf_append(out, literal, at - done);
        literal += at - done;
        to = buf_reserve(out, len);
        if (to == NULL) {
            return KV_ENOMEM;
        }
        memcpy(to, out->data + HISTORY_BLOCK_HEADER_BYTES + from, len);
    }
    buf_append(out, literal, (size_t)(literals_end - literal));
    return out->error;
}

static int block_expand(struct history_job *j)
{
    struct buf stored = j->data;
    int rc;

    buf_init(&j->data, HISTORY_BLOCK_BYTES_MAX);
    buf_append(&j->data, stored.data, HISTORY_BLOCK_HEADER_BYTES);
    rc = j->data.error;
    if (rc == 0) {
        rc = references_resolve(
            kv_bytes(stored.data + HISTORY_BLOCK_HEADER_BYTES, j->block.bytes),
            &j->data);
    }
    buf_close(&stored);
    return rc;
}

/* ---- headers and jobs ---- */

static uint32_t header_crc(const struct history_block *b, const uint8_t *header)
{
    return kv_crc32c(0, header + 4, history_block_header_bytes(b) - 4);
}

static uint32_t magic_of(const struct history_block *b)
{
    if (b->is_old) {
        return b->has_references ? BLOCK_MAGIC_OLD_REFERENCES : BLOCK_MAGIC_OLD;
    }
    return b->has_references ? BLOCK_MAGIC_REFERENCES : BLOCK_MAGIC;
}

static void header_encode(const struct history_block *b, const uint8_t *batches,
                          uint8_t out[HISTORY_BLOCK_HEADER_BYTES])
{
    kv_put_u32le(out + 4, kv_crc32c(0, batches, b->bytes));
    kv_put_u32le(out + 8, magic_of(b));
    kv_put_u32le(out + 12, b->group);
    kv_put_u32le(out + 16, b->bytes);
    kv_put_u32le(out + 20, b->is_gap);
    kv_put_u64le(out + 24, b->begin.rev);
    kv_put_u64le(out + 32, b->begin.hash);
    kv_put_u64le(out + 40, b->end.rev);
    kv_put_u64le(out + 48, b->end.hash);
    kv_put_u64le(out + 56, b->prev_floor);
    kv_put_u64le(out + 64, b->begin.time_ms);
    kv_put_u64le(out + 72, b->end.time_ms);
    kv_put_u32le(out, header_crc(b, out));
}

bool history_block_decode(struct kv_bytes bytes, struct history_block *out)
{
    const uint8_t *header = bytes.data;
    struct history_block b;
    uint32_t magic;

    if (bytes.len < HISTORY_BLOCK_OLD_HEADER_BYTES) {
        return false;
    }
    magic = kv_get_u32le(header + 8);
    b = (struct history_block){
        .group = kv_get_u32le(header + 12),
        .bytes = kv_get_u32le(header + 16),
        .is_gap = kv_get_u32le(header + 20) != 0,
        .has_references =
            magic == BLOCK_MAGIC_REFERENCES || magic == BLOCK_MAGIC_OLD_REFERENCES,
        .is_old = magic == BLOCK_MAGIC_OLD || magic == BLOCK_MAGIC_OLD_REFERENCES,
        .begin = {.rev = kv_get_u64le(header + 24), .hash = kv_get_u64le(header + 32)},
        .end = {.rev = kv_get_u64le(header + 40), .hash = kv_get_u64le(header + 48)},
        .prev_floor = kv_get_u64le(header + 56),
    };
    if (magic != magic_of(&b) || bytes.len < history_block_header_bytes(&b) ||
        kv_get_u32le(header) != header_crc(&b, header) || b.group >= KV_GROUPS_MAX ||
        b.begin.rev >= b.end.rev ||
        b.bytes > HISTORY_BLOCK_BYTES_MAX - HISTORY_BLOCK_HEADER_BYTES) {
        return false;
    }
    if (!b.is_old) {
        b.begin.time_ms = kv_get_u64le(header + 64);
        b.end.time_ms = kv_get_u64le(header + 72);
    }
    *out = b;
    return true;
}

static int block_write(struct store *s, struct history_job *j)
{
    if (j->first_file != 0) {
        s->ops->history_trim(s, j->first_file);
    }
    if (j->data.len == 0) {
        return 0;
    }
    header_encode(&j->block, j->data.data + HISTORY_BLOCK_HEADER_BYTES, j->data.data);
    return s->ops->history_write(s, j->block.at, buf_bytes(&j->data));
}

static int block_read(struct store *s, struct history_job *j)
{
    const struct history_block *b = &j->block;
    uint8_t *batches = j->data.data + HISTORY_BLOCK_HEADER_BYTES;
    size_t header_bytes = history_block_header_bytes(b);
    uint8_t *stored = batches - header_bytes;
    uint8_t header[HISTORY_BLOCK_HEADER_BYTES];
    int rc = s->ops->history_read(s, b->at, stored, header_bytes + b->bytes);

    if (rc != 0) {
        return rc;
    }
    header_encode(b, batches, header); /* Also rejects an intact but different block. */
    if (memcmp(header, stored, header_bytes) != 0) {
        return KV_EDAMAGED;
    }
    if (b->has_references) {
        rc = block_expand(j);
        if (rc != 0) {
            return rc;
        }
    }
    if (!history_batches_are_valid(history_job_batches(j), b->begin.rev, b->end.rev)) {
        return KV_EDAMAGED;
    }
    return 0;
}

void history_job_run(struct disk_job *job)
{
    struct history_job *j = (struct history_job *)job;

    if (job->kind == DISK_HISTORY) {
        j->result = block_write(job->store, j);
    } else {
        j->result = block_read(job->store, j);
    }
}
