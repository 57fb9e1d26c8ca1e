/* storage/log_rows.c - the part of the log that is stored in LMDB. */
#include "storage/log_rows.h"

#include "common/base/crc.h"
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "storage/lmdb_defrag.h"

enum {
    ROWS_HEADS = 0, /* Indexes into lmdb_env.dbis. */
    ROWS_ENTRIES = 1,
    ROWS_NODE = 2,
    BOUNDARY_VERSION = 1,
    BOUNDARY_VERSION_NO_JOURNAL = 2, /* Versions that require a journal refuse it. */
    BOUNDARY_BYTES = 56,
    DELETE_STEP = 8192,     /* Compacted entries deleted per commit. */
    ROW_SMALL_BYTES = 2000, /* Longer values go to overflow pages. */
    ROW_NODE_BYTES = 24,    /* LMDB's overhead per row. */
    ROW_TREE_PAGES = 3,     /* Pages that one row may dirty. */
    HEADS_PER_PAGE = 16,    /* At least. */
};

static const char identity_key[] = "identity";
static const char boundary_key[] = "edge"; /* The name is part of the format. */
static const char clean_mark[] = "clean stop";

/* ---- encoding ---- */

static MDB_val entry_key(group_id group, raft_index index,
                         uint8_t buffer[LOG_ROWS_KEY_BYTES])
{
    kv_put_u32be(buffer, group);
    kv_put_u64be(buffer + 4, index);
    return (MDB_val){LOG_ROWS_KEY_BYTES, buffer};
}

/* The boundary record: 0 u32 CRC32C of the rest, 4 u8 version, 5 u8[3] 0, 8 u64 nonce,
 * 16 u64 journal size, 24 u64 place and 32 u64 number of the journal's first commit, 40
 * u64 number of the newest commit, 48 u64 hash of all heads. */
static void boundary_put(const struct log_boundary *e, uint8_t out[BOUNDARY_BYTES])
{
    memset(out, 0, BOUNDARY_BYTES);
    out[4] = e->form.bytes != 0 ? BOUNDARY_VERSION : BOUNDARY_VERSION_NO_JOURNAL;
    kv_put_u64le(out + 8, e->form.nonce);
    kv_put_u64le(out + 16, e->form.bytes);
    kv_put_u64le(out + 24, e->from.place);
    kv_put_u64le(out + 32, e->from.number);
    kv_put_u64le(out + 40, e->number);
    kv_put_u64le(out + 48, e->heads_hash);
    kv_put_u32le(out, kv_crc32c(0, out + 4, BOUNDARY_BYTES - 4));
}

static int boundary_get(const MDB_val *value, struct log_boundary *out)
{
    const uint8_t *p = value->mv_data;

    if (value->mv_size != BOUNDARY_BYTES ||
        kv_get_u32le(p) != kv_crc32c(0, p + 4, BOUNDARY_BYTES - 4)) {
        return KV_EDAMAGED;
    }
    if (p[4] !=
        (kv_get_u64le(p + 16) != 0 ? BOUNDARY_VERSION : BOUNDARY_VERSION_NO_JOURNAL)) {
        return KV_EFORMAT;
    }
    *out = (struct log_boundary){
        .form = {.nonce = kv_get_u64le(p + 8), .bytes = kv_get_u64le(p + 16)},
        .from = {.place = kv_get_u64le(p + 24), .number = kv_get_u64le(p + 32)},
        .number = kv_get_u64le(p + 40),
        .heads_hash = kv_get_u64le(p + 48),
    };
    return 0;
}

/* ---- open and close ---- */

/* Finds the group's last entry. Returns an LMDB code. */
static int span_end_read(MDB_cursor *cursor, group_id group, raft_index *out_end)
{
    uint8_t buffer[LOG_ROWS_KEY_BYTES];
    MDB_val key = entry_key(group + 1, 0, buffer);
    MDB_val value;
    int rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);

    if (rc == 0) {
        rc = mdb_cursor_get(cursor, &key, &value, MDB_PREV);
    }
    if (rc != 0) {
        return rc;
    }
    if (key.mv_size != LOG_ROWS_KEY_BYTES || kv_get_u32be(key.mv_data) != group) {
        return MDB_CORRUPTED;
    }
    *out_end = kv_get_u64be((const uint8_t *)key.mv_data + 4) + 1;
    return 0;
}

/* Finds the index range of each group's stored entries. */
static int spans_read(struct log_rows *r, MDB_txn *txn)
{
    MDB_cursor *cursor;
    MDB_val value;
    int rc = mdb_cursor_open(txn, r->env.dbis[ROWS_ENTRIES], &cursor);

    if (rc != 0) {
        return rc;
    }
    for (group_id g = 0; rc == 0 && g < r->groups_max; g++) {
        uint8_t buffer[LOG_ROWS_KEY_BYTES];
        MDB_val key = entry_key(g, 0, buffer);

        rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
        if (rc != 0 || key.mv_size != LOG_ROWS_KEY_BYTES) {
            break; /* The transaction mark sorts after all entries. */
        }
        if (kv_get_u32be(key.mv_data) < g) {
            rc = MDB_CORRUPTED; /* A stale page; following it would never end. */
            break;
        }
        g = kv_get_u32be(key.mv_data);
        if (g >= r->groups_max) {
            break;
        }
        r->spans[g].begin = kv_get_u64be((const uint8_t *)key.mv_data + 4);
        rc = span_end_read(cursor, g, &r->spans[g].end);
    }
    mdb_cursor_close(cursor);
    return rc == MDB_NOTFOUND ? 0 : rc;
}

int log_rows_open(struct log_rows *r, const struct log_rows_options *o,
                  const char **out_reason)
{
    static const char *const names[] = {"heads", "entries", "node"};
    const struct lmdb_env_options env = {
        .dir_fd = o->dir_fd,
        .path = o->path,
        .name = o->name,
        .flags = o->is_read_only ? MDB_RDONLY : MDB_NORDAHEAD,
        .map_bytes = o->map_bytes,
        .quota_bytes = o->quota_bytes,
        .databases = names,
        .databases_count = KV_ARRAY_COUNT(names),
        .marked_count = 2,
        .ballast = o->ballast,
    };
    struct lmdb_reader reader = {0};
    int rc;

    *r = (struct log_rows){.groups_max = o->groups_max};
    r->heads = kv_mem_zalloc(o->groups_max * sizeof *r->heads);
    r->spans = kv_mem_zalloc(o->groups_max * sizeof *r->spans);
    if (r->heads == NULL || r->spans == NULL) {
        return KV_ENOMEM;
    }
    rc = lmdb_env_open(&r->env, &env, out_reason);
    if (rc == 0) {
        rc = lmdb_env_verify(&r->env, out_reason);
    }
    if (rc == 0) {
        rc = lmdb_read_begin(&r->env, &reader);
    }
    if (rc == 0) {
        rc = lmdb_error(spans_read(r, reader.txn));
        if (rc == KV_EDAMAGED) {
            *out_reason = "a page of the log's entries is damaged or outdated";
        }
    }
    lmdb_reader_close(&reader);
    return rc;
}

void log_rows_close(struct log_rows *r)
{
    lmdb_env_close(&r->env);
    kv_mem_free(r->heads);
    kv_mem_free(r->spans);
    r->heads = NULL;
    r->spans = NULL;
}

/* ---- reading ---- */

/* Reads from the "node" database; *out is valid until the reader is closed. */
static int node_get(struct log_rows *r, struct lmdb_reader *reader, const char *name,
                    MDB_val *out)
{
    MDB_val key = {strlen(name), (void *)(uintptr_t)name};
    int rc = lmdb_read_begin(&r->env, reader);

    if (rc != 0) {
        return rc;
    }
    return lmdb_error(mdb_get(reader->txn, r->env.dbis[ROWS_NODE], &key, out));
}

int log_rows_boundary(struct log_rows *r, struct log_boundary *out)
{
    struct lmdb_reader reader = {0};
    MDB_val value;
    int rc = node_get(r, &reader, boundary_key, &value);

    if (rc == 0) {
        rc = boundary_get(&value, out);
    }
    lmdb_reader_close(&reader);
    return rc;
}

int log_rows_identity(struct log_rows *r, uint8_t out[META_IDENTITY_BYTES_MAX],
                      uint32_t *out_bytes)
{
    struct lmdb_reader reader = {0};
    MDB_val value;
    int rc = node_get(r, &reader, identity_key, &value);

    *out_bytes = 0;
    if (rc == 0 && value.mv_size <= META_IDENTITY_BYTES_MAX) {
        *out_bytes = (uint32_t)value.mv_size;
        memcpy(out, value.mv_data, value.mv_size);
    }
    lmdb_reader_close(&reader);
    return rc == KV_ENOTFOUND ? 0 : rc;
}

int log_rows_heads(struct log_rows *r, struct log_head *heads)
{
    struct lmdb_reader reader = {0};
    MDB_cursor *cursor;
    MDB_val key;
    MDB_val value;
    uint64_t least = 0; /* Of the groups that may follow. */
    int rc = lmdb_read_begin(&r->env, &reader);

    if (rc == 0) {
        rc = mdb_cursor_open(reader.txn, r->env.dbis[ROWS_HEADS], &cursor);
    }
    if (rc != 0) {
        lmdb_reader_close(&reader);
        return lmdb_error(rc);
    }
    while ((rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) == 0 &&
           key.mv_size == 4) { /* The transaction mark sorts after all heads. */
        group_id g = kv_get_u32be(key.mv_data);
        struct log_head head = {.group = g};

        if (g < least) {
            rc = KV_EDAMAGED; /* Pages that lead back could be visited without end. */
            break;
        }
        least = (uint64_t)g + 1;
        /* The checksum covers the group, so a damaged key is not a newer format. */
        if (meta_log_decode(g, lmdb_bytes(&value), &head.state) != 0) {
            continue;
        }
        if (g >= r->groups_max) {
            rc = KV_EFORMAT;
            break;
        }
        head.hash = log_head_hash(value.mv_data);
        heads[g] = head;
        r->heads[g] = head.hash;
    }
    mdb_cursor_close(cursor);
    lmdb_reader_close(&reader);
    if (rc == MDB_NOTFOUND) {
        return 0;
    }
    return lmdb_error(rc);
}

int log_rows_get(struct log_rows *r, struct lmdb_reader *reader, group_id group,
                 raft_index index, struct kv_bytes *out)
{
    uint8_t buffer[LOG_ROWS_KEY_BYTES];
    MDB_val key = entry_key(group, index, buffer);
    MDB_val value;
    int rc = mdb_get(reader->txn, r->env.dbis[ROWS_ENTRIES], &key, &value);

    if (rc == 0) {
        *out = lmdb_bytes(&value);
    }
    if (rc == MDB_NOTFOUND) {
        return KV_EDAMAGED;
    }
    return lmdb_error(rc);
}

struct lmdb_span log_rows_span(group_id group, raft_index index, uint32_t count,
                               size_t bytes_max, uint8_t room[LOG_ROWS_KEY_BYTES])
{
    MDB_val key = entry_key(group, index, room);

    return (struct lmdb_span){.begin = lmdb_bytes(&key),
                              .prefix_bytes = sizeof group,
                              .rows_max = count,
                              .bytes_max = bytes_max};
}

int log_rows_is_clean(struct log_rows *r, bool *out)
{
    struct lmdb_reader reader = {0};
    struct kv_bytes value = {0};
    int rc = lmdb_read_begin(&r->env, &reader);

    if (rc == 0) {
        *out = log_rows_get(r, &reader, 0, 0, &value) == 0 &&
               kv_bytes_equal(value, kv_bytes_str(clean_mark));
    }
    lmdb_reader_close(&reader);
    return rc;
}

/* ---- writing ---- */

int log_rows_add(struct log_rows_write *w, group_id group, raft_index index,
                 struct kv_bytes record)
{
    KV_ASSERT_IMPLIES(w->rows_count == 0, w->bytes == 0);
    if (w->rows_count == w->rows_cap) {
        uint32_t cap = KV_MAX(w->rows_cap * 2, 64u);
        struct log_row *rows = kv_mem_realloc(w->rows, cap * sizeof *rows);

        if (rows == NULL) {
            return KV_ENOMEM;
        }
        w->rows = rows;
        w->rows_cap = cap;
    }
    w->rows[w->rows_count++] = (struct log_row){group, index, record};
    w->bytes += record.len;
    return 0;
}

static struct lmdb_demand demand_of(const struct log_rows_write *w, size_t page_bytes)
{
    struct lmdb_demand d = {.pages = 32, .urgent = w->is_urgent};

    for (uint32_t i = 0; i < w->rows_count; i++) {
        size_t len = w->rows[i].record.len;

        d.pages += ROW_TREE_PAGES;
        if (len > ROW_SMALL_BYTES) {
            uint64_t run = len / page_bytes + 1;

            d.pages += run;
            d.run_pages += run;
            d.long_pages += lmdb_long_pages(len, page_bytes);
            len = 0;
        }
        d.row_bytes += LOG_ROWS_KEY_BYTES + ROW_NODE_BYTES + len;
    }
    if (w->boundary != NULL) {
        d.pages += w->heads_count / HEADS_PER_PAGE + 256; /* Includes the deletions. */
        d.row_bytes += w->heads_count * (META_LOG_BYTES + ROW_NODE_BYTES) +
                       META_IDENTITY_BYTES_MAX + BOUNDARY_BYTES;
    }
    return d;
}

/* A cursor finds the place of a consecutive entry without a search from the root. */
static int rows_put(struct log_rows *r, MDB_txn *txn, const struct log_rows_write *w)
{
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(txn, r->env.dbis[ROWS_ENTRIES], &cursor);

    if (rc != 0) {
        return rc;
    }
    for (uint32_t i = 0; rc == 0 && i < w->rows_count; i++) {
        const struct log_row *row = &w->rows[i];
        uint8_t buffer[LOG_ROWS_KEY_BYTES];
        MDB_val key = entry_key(row->group, row->index, buffer);
        MDB_val value = lmdb_val(row->record);

        lmdb_defrag_note(&r->env, &key);
        if (row->record.len > 0) {
            rc = mdb_cursor_put(cursor, &key, &value, 0);
        } else {
            rc = mdb_del(txn, r->env.dbis[ROWS_ENTRIES], &key, NULL);
            if (rc == MDB_NOTFOUND) {
                rc = 0;
            }
        }
    }
    mdb_cursor_close(cursor);
    return rc;
}

static int node_put(struct log_rows *r, MDB_txn *txn, const char *name,
                    const uint8_t *data, size_t bytes)
{
    MDB_val key = {strlen(name), (void *)(uintptr_t)name};
    MDB_val value = {bytes, (void *)(uintptr_t)data};

    return mdb_put(txn, r->env.dbis[ROWS_NODE], &key, &value, 0);
}

static int moment_put(struct log_rows *r, MDB_txn *txn, const struct log_rows_write *w)
{
    const struct log_moment *m = w->moment;
    uint8_t boundary[BOUNDARY_BYTES];
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < w->heads_count; i++) {
        uint8_t buffer[4];
        uint8_t head[META_LOG_BYTES];
        MDB_val key = {sizeof buffer, buffer};
        MDB_val value = {sizeof head, head};

        kv_put_u32be(buffer, m->heads[i].group);
        meta_log_encode(m->heads[i].group, &m->heads[i].state, head);
        rc = mdb_put(txn, r->env.dbis[ROWS_HEADS], &key, &value, 0);
    }
    if (rc == 0 && m->identity_bytes > 0) {
        rc = node_put(r, txn, identity_key, m->identity, m->identity_bytes);
    }
    if (rc != 0) {
        return rc;
    }
    boundary_put(w->boundary, boundary);
    return node_put(r, txn, boundary_key, boundary, sizeof boundary);
}

static bool has_compacted(const struct log_rows_bounds *span, raft_index base)
{
    return span->begin < span->end && span->begin <= base;
}

bool log_rows_has_compacted(const struct log_rows *r, const raft_index *bases)
{
    for (group_id g = 0; g < r->groups_max; g++) {
        if (has_compacted(&r->spans[g], bases[g])) {
            return true;
        }
    }
    return false;
}

/* Fetches the pages of the group's first `count` entries. */
static void compacted_fetch(struct log_rows *r, group_id group, uint32_t count)
{
    uint8_t room[LOG_ROWS_KEY_BYTES];
    struct lmdb_span span = log_rows_span(group, 0, count, SIZE_MAX, room);
    struct lmdb_reader reader = {0};

    span.keys_only = true;
    if (count > 0 && lmdb_read_begin(&r->env, &reader) == 0) {
        (void)lmdb_warm_fetch(&r->env, reader.txn, &span);
    }
    lmdb_reader_close(&reader);
}

/* Deletes up to *io_left entries at or below `base`, and decrements *io_left for each.
 * *out_begin is a lower bound on the group's remaining indexes. */
static int compacted_delete(struct log_rows *r, MDB_txn *txn, group_id group,
                            raft_index base, uint32_t *io_left, raft_index *out_begin)
{
    uint8_t buffer[LOG_ROWS_KEY_BYTES];
    MDB_val key = entry_key(group, 0, buffer);
    MDB_val value;
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(txn, r->env.dbis[ROWS_ENTRIES], &cursor);

    if (rc != 0) {
        return rc;
    }
    if (base >= r->spans[group].begin) {
        compacted_fetch(r, group,
                        (uint32_t)KV_MIN(base + 1 - r->spans[group].begin, *io_left));
    }
    *out_begin = base + 1;
    rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
    while (rc == 0 && key.mv_size == LOG_ROWS_KEY_BYTES &&
           kv_get_u32be(key.mv_data) == group) {
        raft_index index = kv_get_u64be((const uint8_t *)key.mv_data + 4);

        if (index > base || *io_left == 0) {
            *out_begin = index;
            break;
        }
        (*io_left)--;
        lmdb_defrag_note(&r->env, &key);
        rc = mdb_cursor_del(cursor, 0);
        if (rc == 0) {
            rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
        }
    }
    mdb_cursor_close(cursor);
    return rc == MDB_NOTFOUND ? 0 : rc;
}

/* Extends the spans to cover the rows of `w`. */
static void spans_grow(struct log_rows *r, const struct log_rows_write *w)
{
    for (uint32_t i = 0; i < w->rows_count; i++) {
        struct log_rows_bounds *span = &r->spans[w->rows[i].group];
        raft_index index = w->rows[i].index;

        if (w->rows[i].record.len == 0) {
            continue;
        }
        if (span->begin >= span->end) {
            span->begin = index;
            span->end = index + 1;
        } else {
            span->begin = KV_MIN(span->begin, index);
            span->end = KV_MAX(span->end, index + 1);
        }
    }
}

static int rows_write(struct log_rows *r, const struct log_rows_write *w)
{
    struct lmdb_demand d = demand_of(w, r->env.pages.bytes);
    uint32_t left = step_size(DELETE_STEP);
    MDB_txn *txn;
    int rc = lmdb_write_begin(&r->env, &d, &txn);

    if (rc != 0) {
        return rc;
    }
    spans_grow(r, w); /* Harmless if the commit fails: spans may be too wide. */
    rc = rows_put(r, txn, w);
    if (rc == 0 && w->boundary != NULL) {
        rc = moment_put(r, txn, w);
        for (group_id g = 0; rc == 0 && left > 0 && g < r->groups_max; g++) {
            if (has_compacted(&r->spans[g], w->moment->bases[g])) {
                rc = compacted_delete(r, txn, g, w->moment->bases[g], &left,
                                      &r->spans[g].begin);
            }
        }
    }
    rc = lmdb_write_end(&r->env, txn, rc);
    if (rc == 0) {
        for (uint32_t i = 0; w->boundary != NULL && i < w->heads_count; i++) {
            r->heads[w->moment->heads[i].group] = w->moment->heads[i].hash;
        }
    }
    for (group_id g = 0; rc != 0 && g < r->groups_max; g++) {
        r->spans[g].begin = 0; /* The deletions were rolled back. */
    }
    return rc;
}

int log_rows_commit(struct log_rows *r, struct log_rows_write *w)
{
    int rc = rows_write(r, w);

    w->rows_count = 0;
    w->bytes = 0;
    return rc;
}

int log_rows_mark_clean(struct log_rows *r)
{
    struct log_row mark = {.group = 0, .index = 0, .record = kv_bytes_str(clean_mark)};
    const struct log_rows_write w = {.rows = &mark, .rows_count = 1};

    return rows_write(r, &w);
}

int log_rows_probe(struct log_rows *r, uint64_t bytes)
{
    const struct lmdb_demand d = {.pages = 32 + bytes / r->env.pages.bytes};
    MDB_txn *txn;
    int rc = lmdb_write_begin(&r->env, &d, &txn);

    if (rc == 0) {
        lmdb_write_abort(&r->env, txn);
    }
    return rc;
}
