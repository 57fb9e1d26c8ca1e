/* storage/journal.c - encodes and validates the sectors of the journal. */
#include "storage/journal.h"

#include <string.h>

#include "common/base/bytes.h"
#include "common/base/crc.h"

/* The trailer of each sector. */
struct stamp {
    uint32_t run;
    uint64_t owner; /* Place at which the sector's commit begins. */
};

static uint32_t sector_crc(const uint8_t *sector, const struct journal_form *f,
                           uint64_t place)
{
    uint8_t seed[16];

    kv_put_u64le(seed, f->nonce);
    kv_put_u64le(seed + 8, place % f->bytes);
    return kv_crc32c(kv_crc32c(0, seed, sizeof seed), sector, JOURNAL_SECTOR_BYTES - 4);
}

static void stamp_put(uint8_t *sector, const struct journal_form *f, uint64_t place,
                      const struct stamp *s)
{
    uint8_t *p = sector + JOURNAL_BODY_BYTES;

    kv_put_u64le(p, s->owner);
    kv_put_u32le(p + 8, s->run);
    kv_put_u32le(p + 12, sector_crc(sector, f, place));
}

/* Decodes the stamp. Returns false if the checksum fails. The damage may be anywhere in
 * the sector, so callers still trust a stamp that names the expected commit. */
static bool stamp_get(const uint8_t *sector, const struct journal_form *f,
                      uint64_t place, struct stamp *out)
{
    const uint8_t *p = sector + JOURNAL_BODY_BYTES;

    *out = (struct stamp){.owner = kv_get_u64le(p), .run = kv_get_u32le(p + 8)};
    return kv_get_u32le(p + 12) == sector_crc(sector, f, place);
}

/* ---- writing ---- */

void journal_pack(uint8_t *out, const struct journal_form *f,
                  const struct journal_commit *c, uint64_t from, uint64_t span_bytes)
{
    const struct stamp stamp = {.run = c->run, .owner = c->place};

    KV_ASSERT(c->place % JOURNAL_BLOCK_BYTES == 0 && c->bytes <= UINT32_MAX);
    for (uint64_t at = from; at < from + span_bytes; at += JOURNAL_SECTOR_BYTES) {
        size_t head = at == 0 ? JOURNAL_HEAD_BYTES : 0;
        uint64_t offset =
            at / JOURNAL_SECTOR_BYTES * JOURNAL_BODY_BYTES + head - JOURNAL_HEAD_BYTES;
        size_t len = 0;

        if (offset < c->bytes) {
            len = KV_MIN(c->bytes - offset, JOURNAL_BODY_BYTES - head);
        }
        if (at == 0) {
            kv_put_u64le(out, c->bytes);
        }
        if (len > 0) {
            memcpy(out + head, c->contents + offset, len);
        }
        memset(out + head + len, 0, JOURNAL_BODY_BYTES - head - len);
        stamp_put(out, f, c->place + at, &stamp);
        out += JOURNAL_SECTOR_BYTES;
    }
}

void journal_format(uint8_t *out, const struct journal_form *f, uint64_t place,
                    uint64_t bytes)
{
    const struct stamp older = {.owner = 1}; /* Precedes every real commit. */

    for (uint64_t at = 0; at < bytes; at += JOURNAL_SECTOR_BYTES) {
        stamp_put(out + at, f, place + at, &older);
    }
}

/* ---- reading ---- */

uint64_t journal_owner(const uint8_t *sector, const struct journal_form *f,
                       uint64_t place)
{
    struct stamp s;

    if (!stamp_get(sector, f, place, &s)) {
        return 0;
    }
    return s.owner;
}

/* Summary of a commit's sectors after the first. */
struct seen {
    bool has_damaged; /* A sector is damaged and its owner is unknown. */
    bool has_ours;    /* A sector, possibly damaged, belongs to this commit. */
    bool has_others;  /* A sector belongs to an older commit or another run. */
};

/* Classifies the sectors of a commit that occupies `span_bytes` bytes. `first` is the
 * stamp of its first sector, or NULL if that is unknown. */
static void sectors_classify(const struct journal_form *f, journal_get *get, void *ctx,
                             uint64_t place, uint64_t span_bytes,
                             const struct stamp *first, struct seen *out)
{
    uint8_t block[JOURNAL_BLOCK_BYTES];

    for (uint64_t at = JOURNAL_SECTOR_BYTES; at < span_bytes;
         at += JOURNAL_SECTOR_BYTES) {
        uint64_t in_block = at % JOURNAL_BLOCK_BYTES;
        struct stamp s;
        bool is_valid;

        if (in_block == 0 || at == JOURNAL_SECTOR_BYTES) {
            get(ctx, place + at - in_block, block, sizeof block);
        }
        is_valid = stamp_get(block + in_block, f, place + at, &s);
        if (s.owner == place && (first == NULL || s.run == first->run)) {
            out->has_ours = true;
        } else if (is_valid) {
            out->has_others = true;
        } else {
            out->has_damaged = true;
        }
    }
}

/* For a commit with a damaged first sector, recovers the stamp from the second sector
 * and the size from the following blocks. Returns false if that is impossible. */
static bool first_find(const struct journal_form *f, journal_get *get, void *ctx,
                       uint64_t place, struct stamp *out, uint64_t *out_span_bytes)
{
    uint8_t sectors[2 * JOURNAL_SECTOR_BYTES];
    struct stamp s;

    get(ctx, place, sectors, sizeof sectors);
    (void)stamp_get(sectors, f, place, &s);
    if (s.owner != place || !stamp_get(sectors + JOURNAL_SECTOR_BYTES, f,
                                       place + JOURNAL_SECTOR_BYTES, out)) {
        return false;
    }
    *out_span_bytes = 0;
    do {
        *out_span_bytes += JOURNAL_BLOCK_BYTES;
        get(ctx, place + *out_span_bytes, sectors, JOURNAL_SECTOR_BYTES);
        (void)stamp_get(sectors, f, place + *out_span_bytes, &s);
    } while (*out_span_bytes < f->bytes && s.owner == place && s.run == out->run);
    return out->owner == place;
}

/* Returns the place of the first commit after `place` that has a valid sector on the
 * disk, or 0. Sets *out_is_overwritten if that sector belongs to a later pass. */
static uint64_t later_find(const struct journal_form *f, const struct journal_input *in,
                           uint64_t place, bool *out_is_overwritten)
{
    const uint64_t end = place + f->bytes;
    uint64_t bytes = JOURNAL_BLOCK_BYTES;

    for (uint64_t at = place; at < end; at += bytes) {
        /* The reads grow, because after damage the next commit is usually near. */
        bytes = KV_MIN(KV_MIN(2 * bytes, in->buffer_bytes), end - at);
        in->get(in->ctx, at, in->buffer, bytes);
        for (uint64_t i = 0; i < bytes; i += JOURNAL_SECTOR_BYTES) {
            const uint8_t *sector = in->buffer + i;
            uint64_t owner = kv_get_u64le(sector + JOURNAL_BODY_BYTES);

            if (owner > place && journal_owner(sector, f, at + i) == owner) {
                *out_is_overwritten = owner > at + i;
                return owner;
            }
        }
    }
    return 0;
}

enum journal_result journal_next(const struct journal_form *f,
                                 const struct journal_input *in, uint64_t place,
                                 uint64_t *out_next)
{
    uint8_t sector[JOURNAL_SECTOR_BYTES];
    struct stamp first;
    struct seen seen = {0};
    uint64_t span_bytes = 0; /* 0: unknown. */
    uint64_t later;
    bool is_overwritten = false;

    in->get(in->ctx, place, sector, sizeof sector);
    if (stamp_get(sector, f, place, &first)) {
        if (first.owner == place) {
            span_bytes = journal_commit_bytes(kv_get_u32le(sector));
        } else {
            seen.has_others = true;
        }
    } else if (!first_find(f, in->get, in->ctx, place, &first, &span_bytes)) {
        span_bytes = 0;
        sectors_classify(f, in->get, in->ctx, place, JOURNAL_BLOCK_BYTES, NULL, &seen);
        /* Without the run ID, sectors of this place may be a complete commit. */
        seen.has_others = seen.has_others && !seen.has_ours;
    }
    if (span_bytes != 0) {
        sectors_classify(f, in->get, in->ctx, place, span_bytes, &first, &seen);
        if (!seen.has_others && !seen.has_damaged) {
            *out_next = place + span_bytes;
            return JOURNAL_COMMIT;
        }
    }
    /* The commit is not complete. Whether a later one exists tells the end of the
     * journal from a gap. */
    later = later_find(f, in, place, &is_overwritten);
    if (is_overwritten) {
        return JOURNAL_LATER;
    }
    if (later == 0) {
        return seen.has_others ? JOURNAL_END : JOURNAL_DAMAGED;
    }
    /* A commit with a successor is not torn. If it lost a write, even its first sector
     * may be the remains of a torn commit at the same place. */
    *out_next = later;
    if (later == place + span_bytes && !seen.has_others) {
        return JOURNAL_COMMIT;
    }
    return JOURNAL_GAP;
}

bool journal_unpack(const uint8_t *in, uint64_t place, uint64_t offset, size_t bytes,
                    uint8_t *out)
{
    uint64_t from = (JOURNAL_HEAD_BYTES + offset) % JOURNAL_BODY_BYTES;
    bool is_ours = true;

    while (bytes > 0) {
        size_t len = KV_MIN(bytes, (size_t)(JOURNAL_BODY_BYTES - from));

        is_ours = kv_get_u64le(in + JOURNAL_BODY_BYTES) == place && is_ours;
        memcpy(out, in + from, len);
        out += len;
        bytes -= len;
        in += JOURNAL_SECTOR_BYTES;
        from = 0;
    }
    return is_ours;
}
