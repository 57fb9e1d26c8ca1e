/* storage/lmdb_warm.c - are the pages of a read in memory, and bringing them there.
 *
 * The loop reads LMDB's map itself, and a page that is not in memory would stop it for
 * as long as the disk takes. So it asks first: span_is_warm walks LMDB's tree as the
 * read would, and enters no page that the kernel does not hold. If one is missing,
 * another thread touches them all (span_warm), and the loop reads after that.
 *
 * The walk may say "cold" of what is warm, which costs the way to the other thread.
 * If a page makes no sense it says "warm": the read itself tells what is damaged.
 *
 * Source: LMDB 0.9, mdb.c: MDB_page, MDB_node, MDB_db.
 */
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "common/base/err.h"
#include "storage/lmdb_store.h"

enum {
    WARM_RUN_PAGES = 64,   /* The kernel is asked about so many at once; a bit each. */
    WARM_TRUST_MS = 500,   /* What it said holds so long, */
    WARM_DOUBT_MS = 10,    /* and so long after something was missing: */
    WARM_DOUBTS_MS = 5000, /* memory is short then, and pages come and go. */
    WARM_DEPTH_MAX = 32,   /* LMDB's own. */
    WARM_ALL_PAGES = 4096, /* Asked about at once for all of the state, */
    WARM_ALL_READS = 64,   /* and read where so few are missing. */

    PAGE_HEAD_BYTES = 16,
    PAGE_BRANCH = 0x01,
    PAGE_LEAF = 0x02,
    NODE_HEAD_BYTES = 8,
    NODE_BIG = 0x01, /* The value lies on pages of its own. */
    DB_ROOT_AT = 40, /* In the record of a database. */
    DB_BYTES = 48,
    DB_NAMES = 1, /* LMDB's table of databases. */
};

/* ---- which pages are in memory ---- */

/* A read that is being thought through. */
struct look {
    struct lmdb_warm *warm;
    struct kv_bytes begin; /* As LMDB has them: with the head. */
    struct store_span *span;
    uint64_t now_ms;
    uint64_t rows_left;
    size_t bytes_left;
};

static void run_ask(struct look *l, struct lmdb_warm_run *run, uint64_t pgno)
{
    uint64_t first = pgno / WARM_RUN_PAGES * WARM_RUN_PAGES;
    const size_t page_bytes = l->warm->page_bytes;
    const size_t unit = l->warm->kernel_page_bytes;
    const size_t step = KV_MIN(page_bytes, unit);
    void *at = (void *)(uintptr_t)(l->warm->map + first * page_bytes);
    unsigned char in[WARM_RUN_PAGES * LMDB_PAGE_BYTES_MAX / LMDB_PAGE_BYTES_MIN];

    run->pages = 0;
    run->until_ms = l->now_ms + (l->now_ms < l->warm->doubt_until_ms ? WARM_DOUBT_MS
                                                                     : WARM_TRUST_MS);
    if (mincore(at, WARM_RUN_PAGES * page_bytes, in) != 0) {
        return; /* Then the other thread reads. */
    }
    for (uint32_t i = 0; i < WARM_RUN_PAGES; i++) {
        uint64_t is_in = 1;

        for (size_t done = 0; done < page_bytes; done += step) {
            is_in &= in[(i * page_bytes + done) >> __builtin_ctzl(unit)];
        }
        run->pages |= is_in << i;
    }
}

static bool page_is_in(struct look *l, uint64_t pgno)
{
    struct lmdb_warm_run *run = &l->warm->runs[pgno / WARM_RUN_PAGES];
    uint64_t bit = 1ULL << pgno % WARM_RUN_PAGES;

    if (l->now_ms >= run->until_ms || (run->pages & bit) == 0) {
        run_ask(l, run, pgno);
    }
    if ((run->pages & bit) == 0) {
        l->warm->doubt_until_ms = l->now_ms + WARM_DOUBTS_MS;
        l->span->missing = pgno;
        return false;
    }
    return true;
}

/* ---- LMDB's pages ---- */

static uint16_t u16_at(const uint8_t *p)
{
    uint16_t v;

    memcpy(&v, p, sizeof v);
    return v;
}

static uint64_t u64_at(const uint8_t *p)
{
    uint64_t v;

    memcpy(&v, p, sizeof v);
    return v;
}

static size_t page_nodes(const struct look *l, const uint8_t *page)
{
    size_t lower = u16_at(page + 12);

    return lower < PAGE_HEAD_BYTES || lower > l->warm->page_bytes
               ? 0
               : (lower - PAGE_HEAD_BYTES) / 2;
}

/* Node number `at` and its key; NULL when it does not lie in its page. */
static const uint8_t *node_at(const struct look *l, const uint8_t *page, size_t at,
                              struct kv_bytes *out_key)
{
    size_t offset = u16_at(page + PAGE_HEAD_BYTES + 2 * at);
    const uint8_t *node = page + offset;

    if (offset + NODE_HEAD_BYTES > l->warm->page_bytes ||
        offset + NODE_HEAD_BYTES + u16_at(node + 6) > l->warm->page_bytes) {
        return NULL;
    }
    *out_key = kv_bytes(node + NODE_HEAD_BYTES, u16_at(node + 6));
    return node;
}

/* The first node in [low, end of the page) whose key is not below `key`. */
static size_t node_search(const struct look *l, const uint8_t *page, size_t low,
                          struct kv_bytes key, bool *out_found)
{
    size_t high = page_nodes(l, page);

    *out_found = false;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        struct kv_bytes there = {0};
        int order =
            node_at(l, page, middle, &there) == NULL ? 0 : kv_bytes_compare(there, key);

        *out_found = *out_found || order == 0;
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* LMDB's own record of the table of rows. */
static bool rows_record(MDB_txn *txn, MDB_val *out)
{
    MDB_val name = {4, (void *)(uintptr_t) "rows"};

    return mdb_get(txn, DB_NAMES, &name, out) == 0 && out->mv_size == DB_BYTES;
}

/* ---- the walk ---- */

/* Is row number `at` of a leaf in memory, value and all? */
static bool row_is_in(struct look *l, const uint8_t *page, size_t at,
                      struct kv_bytes *out_key)
{
    const uint8_t *node = node_at(l, page, at, out_key);
    size_t bytes;
    uint64_t pgno;

    if (node == NULL) {
        *out_key = (struct kv_bytes){0};
        return true;
    }
    bytes = (size_t)u16_at(node) | (size_t)u16_at(node + 2) << 16;
    l->bytes_left -= KV_MIN(l->bytes_left, bytes);
    if (l->span->keys_only || (u16_at(node + 4) & NODE_BIG) == 0 ||
        (size_t)(out_key->data - page) + out_key->len + sizeof pgno >
            l->warm->page_bytes) {
        return true;
    }
    pgno = u64_at(out_key->data + out_key->len);
    for (size_t done = 0; done < PAGE_HEAD_BYTES + bytes; done += l->warm->page_bytes) {
        if (pgno < l->warm->pages_end && !page_is_in(l, pgno)) {
            return false;
        }
        pgno++;
    }
    return true;
}

/* Is this row one of the span's? begin: LMDB's key of its first. */
static bool span_has(const struct store_span *span, struct kv_bytes begin,
                     struct kv_bytes key)
{
    return key.len > STATE_KEY_HEAD_BYTES &&
           memcmp(key.data, begin.data, STATE_KEY_HEAD_BYTES) == 0 &&
           (span->end.len == 0 ||
            kv_bytes_compare(kv_bytes(key.data + STATE_KEY_HEAD_BYTES,
                                      key.len - STATE_KEY_HEAD_BYTES),
                             span->end) < 0);
}

static bool leaf_is_in(struct look *l, const uint8_t *page, bool is_first)
{
    size_t bytes_left = l->bytes_left;
    struct kv_bytes key;
    bool found = false;
    size_t at = is_first ? node_search(l, page, 0, l->begin, &found) : 0;

    if (is_first && !(found && l->span->is_one)) {
        /* The read looks at the row before as well, which may be on another page. */
        if (at == 0 || !row_is_in(l, page, at - 1, &key)) {
            return false;
        }
        l->bytes_left = bytes_left;
    }
    for (; at < page_nodes(l, page) && l->rows_left > 0; at++) {
        if (!row_is_in(l, page, at, &key)) {
            return false;
        }
        l->rows_left = l->bytes_left > 0 && span_has(l->span, l->begin, key)
                           ? l->rows_left - 1
                           : 0;
    }
    return true;
}

/* Is all in memory that the read finds below this page? is_first: it begins there. */
static bool tree_is_in(struct look *l, uint64_t pgno, uint32_t depth, bool is_first)
{
    const uint8_t *page = l->warm->map + pgno * l->warm->page_bytes;
    size_t at = 0;
    bool found;

    if (pgno >= l->warm->pages_end || depth == WARM_DEPTH_MAX) {
        l->rows_left = 0; /* Damaged, or no tree at all. */
        return true;
    }
    if (!page_is_in(l, pgno)) {
        return false;
    }
    if ((u16_at(page + 10) & PAGE_LEAF) != 0) {
        return leaf_is_in(l, page, is_first);
    }
    if (u16_at(page + 10) != PAGE_BRANCH || page_nodes(l, page) == 0) {
        l->rows_left = 0;
        return true;
    }
    if (is_first) { /* The first node has no key: it is below all others. */
        at = node_search(l, page, 1, l->begin, &found);
        at -= found ? 0 : 1;
    }
    for (; at < page_nodes(l, page) && l->rows_left > 0; at++, is_first = false) {
        struct kv_bytes key;
        const uint8_t *node = node_at(l, page, at, &key);

        if (node == NULL) {
            l->rows_left = 0;
        } else if (!tree_is_in(l,
                               (uint64_t)u16_at(node) |
                                   (uint64_t)u16_at(node + 2) << 16 |
                                   (uint64_t)u16_at(node + 4) << 32,
                               depth + 1, is_first)) {
            return false;
        }
    }
    return true;
}

/* ---- life ---- */

/* Where the map begins, as the page around `inside` has it: a page begins with its
 * number. */
static const uint8_t *map_of(const struct lmdb_pages *pages, const void *inside)
{
    const uint8_t *page = lmdb_page_of(pages, inside);

    return (const uint8_t *)((uintptr_t)page - u64_at(page) * pages->bytes);
}

const uint8_t *lmdb_warm_map_find(struct lmdb_env *e)
{
    struct lmdb_reader reader = {0};
    const uint8_t *map = NULL;
    MDB_cursor *cursor;
    MDB_val key;
    MDB_val value;
    MDB_val record;
    int rc = lmdb_read_begin(e, &reader);

    rc = rc != 0 ? rc : mdb_cursor_open(reader.txn, e->dbis[STATE_ROWS], &cursor);
    if (rc == 0) {
        rc = mdb_cursor_get(cursor, &key, &value, MDB_LAST); /* The mark. */
        mdb_cursor_close(cursor);
    }
    if (rc == 0 && rows_record(reader.txn, &record) &&
        map_of(&e->pages, record.mv_data) == map_of(&e->pages, value.mv_data)) {
        map = map_of(&e->pages, value.mv_data);
    }
    lmdb_reader_close(&reader);
    return map;
}

/* What `runs` says of an earlier map expires within WARM_TRUST_MS. */
void lmdb_warm_map_set(struct lmdb_warm *w, const struct lmdb_env *e,
                       const uint8_t *map)
{
    w->map = map;
    w->page_bytes = e->pages.bytes;
    w->pages_end = map == NULL ? 0 : e->map_bytes / e->pages.bytes;
}

int lmdb_warm_open(struct lmdb_store *ls)
{
    struct lmdb_warm *w = &ls->warm;
    /* Defragmentation may change the page size. */
    uint64_t runs = ls->state.map_bytes / LMDB_PAGE_BYTES_MIN / WARM_RUN_PAGES + 1;
    int rc;

    w->kernel_page_bytes = getauxval(AT_PAGESZ);
    w->runs = kv_mem_zalloc(runs * sizeof *w->runs);
    if (w->runs == NULL) {
        return KV_ENOMEM;
    }
    lmdb_warm_map_set(w, &ls->state, lmdb_warm_map_find(&ls->state));
    rc = lmdb_read_begin(&ls->state, &w->reader);
    lmdb_read_end(&w->reader);
    return rc;
}

void lmdb_warm_close(struct lmdb_warm *w)
{
    lmdb_reader_close(&w->reader);
    kv_mem_free(w->runs);
    w->runs = NULL;
}

/* ---- verbs ---- */

/* LMDB's key of the span's first row; as row_key() in lmdb_state.c. */
static struct kv_bytes span_key(const struct store_span *span, uint32_t generation,
                                uint8_t room[STATE_KEY_BYTES_MAX])
{
    size_t len = KV_MIN(span->begin.len, (size_t)ROW_BEGIN_BYTES_MAX);

    kv_put_u32be(room, span->group);
    kv_put_u32be(room + 4, generation);
    room[8] = span->kind;
    if (len > 0) {
        memcpy(room + STATE_KEY_HEAD_BYTES, span->begin.data, len);
    }
    return kv_bytes(room, STATE_KEY_HEAD_BYTES + len);
}

/* Of the group's rows; 0: it has none here. */
static uint32_t generation_of(const struct lmdb_store *ls, group_id group)
{
    return group < ls->groups_max ? atomic_load(&ls->generations[group]) : 0;
}

bool lmdb_span_is_warm(struct store *s, struct store_span *span, uint64_t now_ms)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    uint32_t generation = generation_of(ls, span->group);
    uint8_t room[STATE_KEY_BYTES_MAX];
    struct look l = {.warm = &ls->warm,
                     .span = span,
                     .now_ms = now_ms,
                     .rows_left = span->rows_max,
                     .bytes_left = span->bytes_max};
    MDB_val record;
    bool is_warm = true;

    if (generation == 0 || lmdb_read_begin(&ls->state, &ls->state_reader) != 0) {
        return true;
    }
    if (ls->warm.map != NULL && rows_record(ls->state_reader.txn, &record)) {
        l.begin = span_key(span, generation, room);
        is_warm = tree_is_in(&l, u64_at((const uint8_t *)record.mv_data + DB_ROOT_AT),
                             0, true);
    }
    lmdb_read_end(&ls->state_reader);
    return is_warm;
}

/* Starts reading a range of the map from the disk. */
static void range_fetch(const struct lmdb_warm *w, const uint8_t *begin, size_t bytes)
{
    uintptr_t head = (uintptr_t)begin % w->kernel_page_bytes;

    (void)madvise((void *)(uintptr_t)(begin - head), bytes + head, MADV_WILLNEED);
}

void lmdb_span_fetch(struct store *s, const struct store_span *span)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    struct lmdb_warm *w = &ls->warm;

    /* The map stays the same only during a read transaction. */
    if (span->missing != 0 && lmdb_read_begin(&ls->state, &w->reader) == 0) {
        if (span->missing < w->pages_end) {
            range_fetch(w, w->map + span->missing * w->page_bytes, w->page_bytes);
        }
        lmdb_read_end(&w->reader);
    }
}

/* Reads a byte of each page; those of a long value are fetched side by side. */
static void value_touch(const struct lmdb_warm *w, const MDB_val *value)
{
    const uint8_t *p = value->mv_data;

    if (value->mv_size > w->kernel_page_bytes) {
        range_fetch(w, p, value->mv_size);
    }
    for (size_t at = 0; at < value->mv_size; at += w->kernel_page_bytes) {
        (void)*(const volatile uint8_t *)(p + at);
    }
    if (value->mv_size > 0) {
        (void)*(const volatile uint8_t *)(p + value->mv_size - 1);
    }
}

/* Goes the way of the read: the first row, its neighbours, the rest. */
static void span_touch(const struct lmdb_warm *w, MDB_cursor *cursor,
                       const struct store_span *span, struct kv_bytes begin)
{
    MDB_val key = lmdb_val(begin);
    MDB_val value;
    uint64_t rows = span->rows_max;
    size_t bytes = 0;
    int rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);

    if (rc == 0 && !(span->is_one && kv_bytes_equal(lmdb_bytes(&key), begin)) &&
        mdb_cursor_get(cursor, &key, &value, MDB_PREV) == 0) {
        value_touch(w, &value);
        rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
    }
    while (rc == 0 && rows > 0 && bytes < span->bytes_max) {
        if (!span->keys_only) {
            value_touch(w, &value);
        }
        bytes += value.mv_size;
        rows--;
        if (!span_has(span, begin, lmdb_bytes(&key))) {
            break;
        }
        rc = rows > 0 ? mdb_cursor_get(cursor, &key, &value, MDB_NEXT) : 0;
    }
}

void lmdb_span_warm(struct store *s, const struct store_span *span)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    uint32_t generation = generation_of(ls, span->group);
    uint8_t room[STATE_KEY_BYTES_MAX];
    MDB_cursor *cursor;

    if (generation == 0 || generation == atomic_load(&ls->damaged[span->group]) ||
        lmdb_read_begin(&ls->state, &ls->warm.reader) != 0) {
        return;
    }
    if (mdb_cursor_open(ls->warm.reader.txn, ls->state.dbis[STATE_ROWS], &cursor) ==
        0) {
        span_touch(&ls->warm, cursor, span, span_key(span, generation, room));
        mdb_cursor_close(cursor);
    }
    lmdb_read_end(&ls->warm.reader);
}

static bool map_is_warm(const struct lmdb_store *ls)
{
    const uint8_t *map = ls->warm.map;
    const size_t unit = ls->warm.kernel_page_bytes; /* Pages here are the kernel's. */
    unsigned char in[WARM_ALL_PAGES];
    uint32_t reads = 0;
    uint64_t end;
    MDB_envinfo info;
    struct stat st;

    (void)mdb_env_info(ls->state.env, &info); /* Cannot fail with these arguments. */
    if (fstat(ls->state.fd, &st) != 0) {
        return false;
    }
    /* A commit may be ahead of the file's end for a moment. */
    end = KV_MIN((info.me_last_pgno + 1) * ls->warm.page_bytes, (uint64_t)st.st_size);
    end = (end + unit - 1) / unit;
    for (uint64_t at = 0; at < end; at += WARM_ALL_PAGES) {
        uint64_t count = KV_MIN(end - at, (uint64_t)WARM_ALL_PAGES);

        if (map == NULL ||
            mincore((void *)(uintptr_t)(map + at * unit), count * unit, in) != 0) {
            return false;
        }
        for (uint64_t i = 0; i < count; i++) {
            if ((in[i] & 1) != 0) {
                continue;
            }
            if (reads++ == WARM_ALL_READS) {
                return false;
            }
            (void)*(const volatile uint8_t *)(map + (at + i) * unit);
        }
    }
    return true;
}

bool lmdb_all_is_warm(struct store *s)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    bool is_warm =
        lmdb_read_begin(&ls->state, &ls->warm.reader) == 0 && map_is_warm(ls);

    lmdb_read_end(&ls->warm.reader);
    return is_warm;
}
