/* storage/disklog_read.c - reads heads and entries of the log. */
#include "common/base/err.h"
#include "common/base/hash.h"
#include "storage/disklog.h"
#include "storage/file.h"
#include "storage/lmdb_store.h"

enum {
    LOG_RECORD_BYTES_MIN = RAFT_RECORD_HEAD_BYTES,
    READER_BYTES_MIN = 4096,
};

struct raft_meta disklog_meta_of(const struct raft_entry *e)
{
    return (struct raft_meta){
        .pos = e->pos,
        .type = e->type,
        .payload_bytes = (uint32_t)e->payload.len,
        .time_ms = e->time_ms,
        .hash = e->hash,
    };
}

/* ---- entries ---- */

/* Reads bytes of a journal commit into r->bytes. */
static int journal_bytes(struct disklog *l, struct log_reader *r, uint64_t commit,
                         uint64_t offset, size_t bytes)
{
    if (commit == LOG_LOST) {
        return KV_EDAMAGED;
    }
    if (bytes > r->cap || r->bytes == NULL) {
        kv_mem_free(r->bytes);
        r->cap = KV_MAX(bytes, (size_t)READER_BYTES_MIN);
        r->bytes = kv_mem_zalloc(r->cap);
    }
    if (r->bytes == NULL) {
        return KV_ENOMEM;
    }
    return journal_file_read(&l->journal, commit, offset, bytes, r->on_disk, r->bytes);
}

int log_reader_frame(struct disklog *l, struct log_reader *r, uint64_t commit,
                     const uint8_t **out_at, struct frame *out)
{
    int rc = journal_bytes(l, r, commit, 0, FRAME_HEAD_BYTES);

    if (rc == 0) {
        rc = frame_get(r->bytes, l->journal.form.nonce, out);
    }
    if (rc == 0) {
        rc = journal_bytes(l, r, commit, 0, frame_records(out));
        if (rc == KV_EDAMAGED) {
            rc = 0; /* The directory has its own checksum. */
        }
    }
    *out_at = r->bytes;
    return rc;
}

static int row_record(struct disklog *l, struct log_reader *r, group_id group,
                      raft_index index, struct kv_bytes *out)
{
    if (!r->has_begun) {
        int rc = lmdb_read_begin(&l->rows.env, &r->rows);

        if (rc != 0) {
            return rc;
        }
        r->has_begun = true;
    }
    return log_rows_get(&l->rows, &r->rows, group, index, out);
}

int log_reader_entry(struct disklog *l, struct log_reader *r, group_id group,
                     raft_index index, const struct log_place *place,
                     struct log_found *out)
{
    int rc;

    if (place->commit == LOG_ROW) {
        rc = row_record(l, r, group, index, &out->record);
    } else {
        rc = journal_bytes(l, r, place->commit, place->offset, place->bytes);
        out->record = kv_bytes(r->bytes, place->bytes);
    }
    if (rc == 0) {
        rc = raft_record_decode(out->record, &out->entry);
    }
    if (rc == 0 && out->entry.pos.index != index) {
        return KV_EDAMAGED;
    }
    return rc;
}

void log_reader_end(struct log_reader *r)
{
    if (r->has_begun) {
        lmdb_read_end(&r->rows);
        r->has_begun = false;
    }
}

void log_reader_close(struct log_reader *r)
{
    lmdb_reader_close(&r->rows);
    kv_mem_free(r->bytes);
    log_terms_close(&r->terms);
    *r = (struct log_reader){0};
}

/* ---- replaced entries ----
 *
 * An intact entry may still be a stale one that was replaced. Its hash must follow from
 * its predecessor's, and the last entry's hash must equal the one in the head. A row
 * also needs the proof of storage/log_terms.h. The journal needs none: its sectors name
 * their commit, and opening has marked what a lost commit may have replaced. */

/* Begins an attempt to read: as log_index_get(). */
static uint64_t attempt_begin(struct disklog *l, struct log_reader *r, group_id group,
                              raft_index begin, raft_index end,
                              struct log_state *out_head, struct log_place *out)
{
    uint64_t moves;

    log_reader_end(r);
    moves = log_index_get(&l->index, group, begin, end, out_head, out);
    if (r->terms_group != group || r->terms_moves != moves ||
        r->terms.last.term != out_head->last.pos.term) {
        log_terms_reset(&r->terms, out_head->last.pos);
        r->terms_group = group;
        r->terms_moves = moves;
    }
    return moves;
}

/* Returns true if entries have moved or were replaced during a failed attempt. */
static bool attempt_was_disturbed(struct disklog *l, struct log_reader *r,
                                  uint64_t moves)
{
    log_reader_end(r);
    /* A direct commit replaces rows before it updates the index: wait for it. */
    if (atomic_load(&l->is_direct)) {
        pthread_mutex_lock(&l->mover.lock);
        pthread_mutex_unlock(&l->mover.lock);
    }
    return moves != log_index_moves(&l->index);
}

struct proof {
    struct disklog *l;
    struct log_reader *r;
    group_id group;
};

static int proof_entry(void *ctx, raft_index index, struct raft_entry *out)
{
    const struct proof *p = ctx;
    struct log_place place;
    struct log_found found;
    struct log_state h;
    int rc;

    (void)log_index_get(&p->l->index, p->group, index, index + 1, &h, &place);
    rc = log_reader_entry(p->l, p->r, p->group, index, &place, &found);
    if (rc == 0) {
        *out = found.entry;
    }
    return rc == KV_EFORMAT ? KV_EDAMAGED : rc;
}

/* As log_reader_entry(), within an attempt. An unproven row is damaged. */
static int entry_proven(struct disklog *l, struct log_reader *r, group_id group,
                        raft_index index, const struct log_place *place,
                        struct log_found *out)
{
    struct proof proof = {.l = l, .r = r, .group = group};
    const struct log_terms_source source = {.entry = proof_entry, .ctx = &proof};
    int rc = log_reader_entry(l, r, group, index, place, out);

    if (rc != 0 || place->commit != LOG_ROW) {
        return rc;
    }
    /* The row lies in LMDB's map, so further reads leave *out valid. */
    return log_terms_prove(&r->terms, &source, out->entry.pos);
}

/* Gets the chain hash of entry index - 1, located at `before`. *out_is_known is false
 * if that entry is unreadable. */
static int hash_before(struct disklog *l, struct log_reader *r, group_id group,
                       const struct log_state *h, raft_index index,
                       const struct log_place *before, uint64_t *out_hash,
                       bool *out_is_known)
{
    struct log_found found;
    int rc;

    *out_hash = h->base.hash;
    *out_is_known = index == h->base.pos.index + 1;
    if (*out_is_known) {
        return 0;
    }
    rc = entry_proven(l, r, group, index - 1, before, &found);
    if (rc == 0) {
        *out_hash = found.entry.hash;
        *out_is_known = true;
    }
    return rc == KV_ENOMEM ? rc : 0;
}

/* Returns false if `e` has the last index but not the hash that the head records. */
static bool matches_head(const struct log_state *h, const struct raft_entry *e)
{
    return e->pos.index != h->last.pos.index || e->hash == h->last.hash;
}

static bool is_in_chain(const struct log_state *h, const struct raft_entry *e,
                        uint64_t before)
{
    return raft_entry_hash(before, e) == e->hash && matches_head(h, e);
}

/* Reads an entry and checks its chain hash. `places` locates index - 1 and index. */
static int entry_checked(struct disklog *l, struct log_reader *r, group_id group,
                         const struct log_state *h, raft_index index,
                         const struct log_place *places, struct log_found *out)
{
    uint64_t before;
    bool is_known;
    int rc = hash_before(l, r, group, h, index, &places[0], &before, &is_known);

    if (rc == 0) {
        rc = entry_proven(l, r, group, index, &places[1], out);
    }
    if (rc != 0) {
        return rc;
    }
    if (!is_known) {
        return matches_head(h, &out->entry) ? 0 : KV_EDAMAGED;
    }
    return is_in_chain(h, &out->entry, before) ? 0 : KV_EDAMAGED;
}

static int place_check(const struct log_state *h, raft_index index)
{
    if (index <= h->base.pos.index) {
        return KV_ECOMPACTED;
    }
    return index > h->last.pos.index ? KV_ENOTFOUND : 0;
}

int disklog_find(struct disklog *l, struct log_reader *r, group_id group,
                 raft_index index, struct log_found *out)
{
    struct log_place places[2]; /* For index - 1 and index. */
    struct log_state h;
    uint64_t moves;
    int rc;

    if (index == 0) {
        return KV_ECOMPACTED;
    }
    do { /* Retry if the entry moved between the index lookup and the read. */
        moves = attempt_begin(l, r, group, index - 1, index + 1, &h, places);
        rc = place_check(&h, index);
        if (rc == 0) {
            rc = entry_checked(l, r, group, &h, index, places, out);
        }
    } while (rc == KV_EDAMAGED && attempt_was_disturbed(l, r, moves));
    return rc;
}

/* Also verifies the directory of the entry's frame, which the next open needs. */
int disklog_check(struct disklog *l, group_id group, raft_index index,
                  size_t *out_bytes)
{
    struct log_found found;
    struct log_place place;
    struct log_state h;
    struct frame f;
    const uint8_t *at;
    int rc = disklog_find(l, &l->side, group, index, &found);

    *out_bytes = rc == 0 ? found.record.len : 0;
    (void)log_index_get(&l->index, group, index, index + 1, &h, &place);
    if (rc == 0 && place.commit != LOG_ROW && place.commit != l->side_commit) {
        /* The group's next entries are too far apart for the kernel's read-ahead. */
        if (place.commit / FILE_AHEAD_BYTES != l->side_commit / FILE_AHEAD_BYTES) {
            journal_file_warm(&l->journal, place.commit,
                              place.commit + FILE_AHEAD_BYTES);
        }
        l->side_commit = place.commit;
        rc = log_reader_frame(l, &l->side, place.commit, &at, &f);
        if (rc == 0 && !frame_is_listed(at, &f)) {
            rc = KV_EDAMAGED;
        }
        /* The commit may have left the journal meanwhile. */
        (void)log_index_get(&l->index, group, index, index + 1, &h, &place);
        if (place.commit == LOG_ROW) {
            rc = 0;
        }
        if (rc != 0) {
            l->side_commit = 0; /* Report each of its entries. */
        }
    }
    log_reader_end(&l->side);
    return rc;
}

/* ---- store operations ---- */

int disklog_load(struct store *s, group_id group, struct log_state *out)
{
    struct disklog *l = &lmdb_store_of(s)->log;

    *out = (struct log_state){0};
    if (group < l->index.groups_max) {
        (void)log_index_head(&l->index, group, out);
    }
    return 0;
}

int disklog_meta(struct store *s, group_id group, raft_index index,
                 struct raft_meta *out)
{
    struct disklog *l = &lmdb_store_of(s)->log;
    struct log_found found;
    int rc = disklog_find(l, &l->loop, group, index, &found);

    if (rc == 0) {
        *out = disklog_meta_of(&found.entry);
    }
    log_reader_end(&l->loop);
    return rc;
}

/* The index has the size of an entry in the journal, and LMDB's leaf that of a row. */
static uint32_t entry_size(struct disklog *l, group_id group, raft_index index)
{
    struct log_place place;
    struct kv_bytes record;
    struct log_state h;
    int rc;

    (void)log_index_get(&l->index, group, index, index + 1, &h, &place);
    if (place_check(&h, index) != 0) {
        return 0;
    }
    if (place.commit != LOG_ROW) {
        return place.bytes;
    }
    rc = row_record(l, &l->loop, group, index, &record);
    if (rc != 0) { /* It may have become a row after the read transaction began. */
        log_reader_end(&l->loop);
        rc = row_record(l, &l->loop, group, index, &record);
    }
    return rc == 0 ? (uint32_t)record.len : 0;
}

void disklog_sizes(struct store *s, group_id group, raft_index begin, uint32_t count,
                   uint32_t *out_sizes)
{
    struct disklog *l = &lmdb_store_of(s)->log;

    for (uint32_t i = 0; i < count; i++) {
        out_sizes[i] = entry_size(l, group, begin + i);
    }
    log_reader_end(&l->loop);
}

/* A range read in progress. */
struct log_range {
    group_id group;
    raft_index begin;
    uint32_t count_max; /* Maximum number of entries. */
    size_t bytes_max;
    struct arena *arena;
    struct log_place *places; /* [count_max + 1] from entry begin - 1 on. */
    struct kv_bytes *records; /* [count_max] */
    uint32_t count;           /* Consecutive verified entries so far. */
};

/* Copies entries until the range ends or bytes_max is reached. */
static int range_copy(struct disklog *l, const struct log_state *h, struct log_range *r)
{
    uint64_t before = 0; /* Chain hash of the previous entry. */
    size_t bytes = 0;
    int rc = 0;

    while (rc == 0 && r->count < r->count_max &&
           (r->count == 0 || bytes < r->bytes_max)) {
        raft_index index = r->begin + r->count;
        const struct log_place *places = &r->places[r->count];
        struct log_found found;

        if (index > h->last.pos.index) {
            break;
        }
        if (r->count == 0) {
            rc = entry_checked(l, &l->loop, r->group, h, index, places, &found);
        } else {
            rc = entry_proven(l, &l->loop, r->group, index, &places[1], &found);
            if (rc == 0 && !is_in_chain(h, &found.entry, before)) {
                rc = KV_EDAMAGED;
            }
        }
        if (rc == 0) {
            rc = arena_copy(r->arena, found.record, &r->records[r->count]);
        }
        if (rc == 0) {
            before = found.entry.hash;
            bytes += found.record.len;
            r->count++;
        }
    }
    if (r->count > 0) {
        return 0; /* The next read reports an error after these entries. */
    }
    return rc;
}

/* Returns how many entries of [begin, end) do not exceed the last index. */
static uint64_t range_count(struct disklog *l, group_id group, raft_index begin,
                            raft_index end)
{
    struct log_state h;

    (void)log_index_head(&l->index, group, &h);
    end = KV_MIN(end, h.last.pos.index + 1);
    return begin < end ? end - begin : 0;
}

int disklog_read(struct store *s, group_id group, raft_index begin, raft_index end,
                 size_t bytes_max, struct arena *arena, struct kv_bytes **out_records,
                 uint32_t *out_count)
{
    struct disklog *l = &lmdb_store_of(s)->log;
    struct log_range r = {
        .group = group, .begin = begin, .bytes_max = bytes_max, .arena = arena};
    struct log_state h;
    uint64_t moves;
    int rc;

    KV_ASSERT(begin < end);
    if (begin == 0) {
        return KV_ECOMPACTED;
    }
    r.count_max = (uint32_t)KV_MIN(range_count(l, group, begin, end),
                                   (uint64_t)bytes_max / LOG_RECORD_BYTES_MIN + 1);
    r.records = arena_alloc(arena, KV_MAX(r.count_max, 1u) * sizeof *r.records);
    r.places = arena_alloc(arena, ((size_t)r.count_max + 1) * sizeof *r.places);
    if (r.records == NULL || r.places == NULL) {
        return KV_ENOMEM;
    }
    /* Retry if the entries moved between the index lookup and the read. */
    do {
        moves = attempt_begin(l, &l->loop, group, begin - 1, begin + r.count_max, &h,
                              r.places);
        rc = place_check(&h, begin);
        if (rc == 0 && r.count_max == 0) {
            rc = KV_ENOTFOUND;
        }
        if (rc == 0) {
            rc = range_copy(l, &h, &r);
        }
    } while (rc == KV_EDAMAGED && attempt_was_disturbed(l, &l->loop, moves));
    log_reader_end(&l->loop);
    if (rc == 0) {
        *out_records = r.records;
        *out_count = r.count;
    }
    return rc;
}
