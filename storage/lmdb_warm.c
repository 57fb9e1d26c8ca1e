/* storage/lmdb_warm.c - one walk over LMDB's tree that tests or fetches pages.
 *
 * The map has MDB_NORDAHEAD, because after random writes the neighbors of a page in the
 * file are not its neighbors in the tree. The branch pages name the leaves that a read
 * needs, so a fetch requests those with MADV_WILLNEED before it touches the first.
 *
 * Source: LMDB 0.9, mdb.c: MDB_page, MDB_node, MDB_db. */
#include "storage/lmdb_warm.h"

#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "storage/file.h"

enum {
    WARM_RUN_PAGES = 64,      /* Pages per mincore() call; one bit each. */
    WARM_TRUST_MS = 500,      /* How long its result is used, */
    WARM_DOUBT_MS = 10,       /* and how long if a page was missing */
    WARM_DOUBTS_MS = 5000,    /* within this time, which shows that memory is short. */
    WARM_AHEAD_LEAVES = 1024, /* That a scan requests before it waits for them. */
    WARM_AHEAD_ROWS = 8192,   /* The step of lmdb_warm_ahead(), */
    WARM_AHEAD_BYTES = 1024 * 1024,
    WARM_ALL_PAGES = 4096, /* Pages per mincore() call of lmdb_warm_has_all(), */
    WARM_ALL_READS = 64,   /* which reads up to this many missing ones. */

    TREE_DEPTH_MAX = 32,
    TREE_KEY_BYTES_MAX = 511,
    PAGE_HEAD_BYTES = 16,
    PAGE_BRANCH = 0x01,
    PAGE_LEAF = 0x02,
    NODE_HEAD_BYTES = 8,
    NODE_BIG = 0x01, /* The value is on pages of its own. */
    DB_DEPTH_AT = 6, /* In the record of a database. */
    DB_ROOT_AT = 40,
    DB_BYTES = 48,
    DB_NAMES = 1, /* LMDB's table of databases. */
};

struct lmdb_warm_run {
    uint64_t pages; /* Bit i: page i of the run is resident. */
    uint64_t until_ms;
};

/* What a walk does with the pages that the read needs. */
enum walk_mode {
    WALK_TEST,    /* Stops at the first that is not resident. */
    WALK_REQUEST, /* Waits for the tree's pages, and only requests those of values. */
    WALK_FETCH,   /* Waits for all. */
};

/* Pages that are yet to be requested. They are sorted first, because leaves that one
 * commit has written are often adjacent in the file, and then need only one read. */
struct requests {
    size_t count;
    struct page_run {
        uint64_t begin, end;
    } runs[WARM_AHEAD_LEAVES];
};

struct tree {
    const uint8_t *map;
    size_t page_bytes;
    size_t kernel_page_bytes; /* The unit of mincore() and madvise(). */
    uint64_t pages_end;
    uint64_t root;
    uint32_t depth;            /* 1: the root is a leaf. */
    struct requests *requests; /* NULL in a test. */
};

struct walk {
    struct tree *tree;
    const struct lmdb_span *span;
    enum walk_mode mode;
    struct lmdb_warm *cache; /* May be NULL. */
    uint64_t now_ms;
    uint32_t rows_left; /* 0: the walk has ended. */
    size_t bytes_left;
    uint32_t rows_seen;
    size_t leaves_requested; /* After the current one. */
    uint64_t left_pgno;      /* The nearest subtree before `begin`; 0: none. */
    uint32_t left_depth;     /* Its depth. */
};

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

static const uint8_t *page_at(const struct tree *t, uint64_t pgno)
{
    return t->map + pgno * t->page_bytes;
}

/* Returns 0 unless it is a well-formed page of the kind that this depth has. */
static size_t page_nodes(const struct tree *t, const uint8_t *page, uint32_t depth)
{
    size_t lower = u16_at(page + 12);

    return lower < PAGE_HEAD_BYTES || lower > t->page_bytes ||
                   u16_at(page + 10) != (depth == 1 ? PAGE_LEAF : PAGE_BRANCH)
               ? 0
               : (lower - PAGE_HEAD_BYTES) / 2;
}

/* Returns node number `at` and its key, or NULL if it does not lie in its page. */
static const uint8_t *node_at(const struct tree *t, const uint8_t *page, size_t at,
                              struct kv_bytes *out_key)
{
    size_t offset = u16_at(page + PAGE_HEAD_BYTES + 2 * at);
    const uint8_t *node = page + offset;

    *out_key = (struct kv_bytes){0};
    if (offset + NODE_HEAD_BYTES > t->page_bytes ||
        offset + NODE_HEAD_BYTES + u16_at(node + 6) > t->page_bytes) {
        return NULL;
    }
    *out_key = kv_bytes(node + NODE_HEAD_BYTES, u16_at(node + 6));
    return node;
}

/* Returns the first node in [low, high) whose key is not below `key`. */
static size_t node_search(const struct tree *t, const uint8_t *page, size_t low,
                          size_t high, struct kv_bytes key, bool *out_found)
{
    *out_found = false;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        struct kv_bytes there;
        int order =
            node_at(t, page, middle, &there) == NULL ? 0 : kv_bytes_compare(there, key);

        *out_found = *out_found || order == 0;
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Returns the node of a branch that leads to `key`. The first node has no key. */
static size_t branch_search(const struct tree *t, const uint8_t *page, size_t count,
                            struct kv_bytes key)
{
    bool found;
    size_t at = node_search(t, page, 1, count, key, &found);

    return found ? at : at - 1;
}

/* Returns the page that a branch's node leads to, or UINT64_MAX. */
static uint64_t child_at(const struct tree *t, const uint8_t *page, size_t at,
                         struct kv_bytes *out_key)
{
    const uint8_t *node = node_at(t, page, at, out_key);

    return node == NULL ? UINT64_MAX
                        : (uint64_t)u16_at(node) | (uint64_t)u16_at(node + 2) << 16 |
                              (uint64_t)u16_at(node + 4) << 32;
}

static bool record_get(const struct lmdb_env *e, MDB_txn *txn, MDB_val *out)
{
    MDB_val name = lmdb_val(kv_bytes_str(e->options.databases[LMDB_BULK]));

    return mdb_get(txn, DB_NAMES, &name, out) == 0 && out->mv_size == DB_BYTES;
}

/* A walk that waits for pages must stay within the file, or it gets SIGBUS. */
static uint64_t pages_end(const struct lmdb_env *e, bool waits)
{
    MDB_envinfo info;
    struct stat st;
    uint64_t end;

    (void)mdb_env_info(e->env, &info); /* Cannot fail with these arguments. */
    end = KV_MIN((uint64_t)info.me_last_pgno + 1, e->map_bytes / e->pages.bytes);
    if (!waits) {
        return end;
    }
    return fstat(e->fd, &st) == 0 ? KV_MIN(end, (uint64_t)st.st_size / e->pages.bytes)
                                  : 0;
}

static bool tree_open(struct tree *t, const struct lmdb_env *e, MDB_txn *txn,
                      struct requests *requests)
{
    MDB_val record;

    if (e->map == NULL || !record_get(e, txn, &record)) {
        return false;
    }
    *t = (struct tree){.map = e->map,
                       .page_bytes = e->pages.bytes,
                       .kernel_page_bytes = e->kernel_page_bytes,
                       .pages_end = pages_end(e, requests != NULL),
                       .requests = requests,
                       .root = u64_at((const uint8_t *)record.mv_data + DB_ROOT_AT),
                       .depth = u16_at((const uint8_t *)record.mv_data + DB_DEPTH_AT)};
    if (requests != NULL) {
        requests->count = 0;
    }
    return t->depth >= 1 && t->depth <= TREE_DEPTH_MAX;
}

/* ---- the page cache ---- */

/* Returns a bit for each of up to 64 pages that is resident. If the kernel cannot tell,
 * all count as resident, because fetching them would not change its answer. */
static uint64_t pages_resident(const struct tree *t, uint64_t first, uint32_t count)
{
    const size_t unit = t->kernel_page_bytes;
    const size_t step = KV_MIN(t->page_bytes, unit);
    const size_t head = (uintptr_t)page_at(t, first) % unit;
    unsigned char in[WARM_RUN_PAGES * LMDB_PAGE_BYTES_MAX / LMDB_PAGE_BYTES_MIN + 1];
    uint64_t pages = 0;

    if (mincore((void *)((uintptr_t)page_at(t, first) - head),
                head + count * t->page_bytes, in) != 0) {
        return UINT64_MAX;
    }
    for (uint32_t i = 0; i < count; i++) {
        uint64_t is_in = 1;

        for (size_t done = 0; done < t->page_bytes; done += step) {
            is_in &= in[(head + i * t->page_bytes + done) >> __builtin_ctzl(unit)];
        }
        pages |= is_in << i;
    }
    return pages;
}

static bool page_is_resident(const struct walk *w, uint64_t pgno)
{
    const uint64_t bit = 1ULL << pgno % WARM_RUN_PAGES;
    struct lmdb_warm_run *run;
    bool doubts;

    if (w->cache == NULL) {
        return (pages_resident(w->tree, pgno, 1) & 1) != 0;
    }
    run = &w->cache->runs[pgno / WARM_RUN_PAGES];
    doubts = w->now_ms < w->cache->doubt_until_ms;
    if (w->now_ms >= run->until_ms) {
        /* While results expire soon, those for the other pages would go unused. */
        run->pages = doubts ? 0
                            : pages_resident(w->tree, pgno - pgno % WARM_RUN_PAGES,
                                             WARM_RUN_PAGES);
        run->until_ms = w->now_ms + (doubts ? WARM_DOUBT_MS : WARM_TRUST_MS);
    }
    if ((run->pages & bit) == 0 && (pages_resident(w->tree, pgno, 1) & 1) == 0) {
        w->cache->doubt_until_ms = w->now_ms + WARM_DOUBTS_MS;
        return false;
    }
    run->pages |= bit;
    return true;
}

static int run_compare(const void *a, const void *b)
{
    const struct page_run *x = a, *y = b;

    return (x->begin > y->begin) - (x->begin < y->begin);
}

static void requests_flush(const struct tree *t)
{
    struct requests *r = t->requests;

    if (r->count > 1) {
        qsort(r->runs, r->count, sizeof r->runs[0], run_compare);
    }
    for (size_t i = 0; i < r->count;) {
        struct page_run run = r->runs[i];
        uintptr_t at = (uintptr_t)page_at(t, run.begin), end;

        for (i++; i < r->count && r->runs[i].begin <= run.end; i++) {
            run.end = KV_MAX(run.end, r->runs[i].end);
        }
        end = at + (run.end - run.begin) * t->page_bytes;
        for (at -= at % t->kernel_page_bytes; at < end; at += FILE_AHEAD_BYTES) {
            (void)madvise((void *)at, KV_MIN(end - at, FILE_AHEAD_BYTES),
                          MADV_WILLNEED);
        }
    }
    r->count = 0;
}

/* Starts reading pages, at the latest in requests_flush(). */
static void pages_request(const struct tree *t, uint64_t pgno, uint64_t count)
{
    struct requests *r = t->requests;

    if (r->count == KV_ARRAY_COUNT(r->runs)) {
        requests_flush(t);
    }
    if (count > 0 && pgno < t->pages_end) {
        r->runs[r->count++] =
            (struct page_run){pgno, KV_MIN(pgno + count, t->pages_end)};
    }
}

/* Returns false if the page is not resident and the walk does not wait. */
static bool page_enter(const struct walk *w, uint64_t pgno)
{
    const struct tree *t = w->tree;

    if (w->mode == WALK_TEST) {
        return page_is_resident(w, pgno);
    }
    for (size_t at = 0; at < t->page_bytes; at += t->kernel_page_bytes) {
        (void)*(const volatile uint8_t *)(page_at(t, pgno) + at);
    }
    return true;
}

/* ---- the walk; its functions return false at a page that is not resident ---- */

/* Visits the value of a leaf's node, if it has pages of its own. */
static bool value_visit(const struct walk *w, const uint8_t *page, const uint8_t *node,
                        size_t bytes_max)
{
    struct tree *t = w->tree;
    const uint8_t *pgno_at = node + NODE_HEAD_BYTES + u16_at(node + 6);
    size_t bytes = (size_t)u16_at(node) | (size_t)u16_at(node + 2) << 16;
    uint64_t count, pgno;

    if ((u16_at(node + 4) & NODE_BIG) == 0 || bytes > bytes_max ||
        (size_t)(pgno_at - page) + sizeof pgno > t->page_bytes) {
        return true;
    }
    pgno = u64_at(pgno_at);
    count = (PAGE_HEAD_BYTES + bytes + t->page_bytes - 1) / t->page_bytes;
    if (pgno >= t->pages_end || count > t->pages_end - pgno) {
        return true;
    }
    if (w->mode == WALK_REQUEST) {
        pages_request(t, pgno, count);
        return true;
    }
    while (count > 0 && page_enter(w, pgno++)) {
        count--;
    }
    return count == 0;
}

/* Visits the row before node `at` of a leaf, which may be in the previous leaf. */
static bool neighbor_visit(const struct walk *w, const uint8_t *page, size_t at)
{
    const struct tree *t = w->tree;
    uint64_t pgno = w->left_pgno;
    const uint8_t *node;
    struct kv_bytes key;

    for (uint32_t depth = at == 0 ? w->left_depth : 0; depth > 0; depth--) {
        if (pgno >= t->pages_end) {
            return true;
        }
        if (!page_enter(w, pgno)) {
            return false;
        }
        page = page_at(t, pgno);
        at = page_nodes(t, page, depth);
        if (at == 0) {
            return true;
        }
        pgno = child_at(t, page, at - 1, &key);
    }
    node = at == 0 ? NULL : node_at(t, page, at - 1, &key);
    return node == NULL || value_visit(w, page, node, LMDB_NEIGHBOR_BYTES_MAX);
}

static bool span_has(const struct lmdb_span *s, struct kv_bytes key)
{
    const size_t prefix = s->prefix_bytes;

    return key.len > prefix &&
           (prefix == 0 || memcmp(key.data, s->begin.data, prefix) == 0) &&
           (s->end.len == 0 ||
            kv_bytes_compare(kv_bytes(key.data + prefix, key.len - prefix), s->end) <
                0);
}

/* Visits the span's rows in a leaf with `count` nodes. */
static bool rows_visit(struct walk *w, const uint8_t *page, size_t count, bool is_first)
{
    const struct lmdb_span *s = w->span;
    struct kv_bytes key;
    bool found = false;
    size_t at = is_first ? node_search(w->tree, page, 0, count, s->begin, &found) : 0;
    size_t value_bytes_max = s->keys_only || (s->is_one && !found) ? 0 : SIZE_MAX;
    bool is_inside;

    if (is_first && !(found && s->is_one) && !neighbor_visit(w, page, at)) {
        return false;
    }
    is_inside = node_at(w->tree, page, count - 1, &key) != NULL && span_has(s, key);
    for (; at < count && w->rows_left > 0; at++) {
        const uint8_t *node = node_at(w->tree, page, at, &key);
        size_t bytes;

        if (node == NULL) {
            w->rows_left = 0;
            break;
        }
        bytes = (size_t)u16_at(node) | (size_t)u16_at(node + 2) << 16;
        if (s->value_bytes_max != 0 && bytes > s->value_bytes_max) {
            value_bytes_max = 0;
            w->bytes_left = 0;
        }
        if (!value_visit(w, page, node,
                         w->rows_seen == 0 && value_bytes_max == 0
                             ? LMDB_NEIGHBOR_BYTES_MAX
                             : value_bytes_max)) {
            return false;
        }
        w->bytes_left -= KV_MIN(w->bytes_left, bytes);
        w->rows_seen++;
        w->rows_left =
            w->bytes_left > 0 && (is_inside || span_has(s, key)) ? w->rows_left - 1 : 0;
    }
    return true;
}

/* Requests up to *io_left of the span's leaves in a subtree: if `after` is not NULL,
 * those after the leaf of that key. */
static void leaves_request(struct walk *w, uint64_t pgno, uint32_t depth,
                           const struct kv_bytes *after, size_t *io_left)
{
    struct tree *t = w->tree;
    const uint8_t *page;
    size_t count;

    if (pgno >= t->pages_end) {
        *io_left = 0;
        return;
    }
    if (depth == 1) {
        pages_request(t, pgno, after == NULL);
        w->leaves_requested += after == NULL;
        *io_left -= after == NULL;
        return;
    }
    page = page_at(t, pgno);
    count = page_nodes(t, page, depth);
    *io_left = count == 0 ? 0 : *io_left;
    for (size_t at = after != NULL && count > 0 ? branch_search(t, page, count, *after)
                                                : 0;
         at<count && * io_left> 0; at++, after = NULL) {
        struct kv_bytes key;
        uint64_t child = child_at(t, page, at, &key);

        if (after == NULL && at > 0 && !span_has(w->span, key)) {
            *io_left = 0;
        } else {
            leaves_request(w, child, depth - 1, after, io_left);
        }
    }
}

/* Requests the leaves that the rest of the span needs if they resemble this one, which
 * has `count` rows with values of `bytes`. */
static void leaves_request_after(struct walk *w, const uint8_t *page, size_t count,
                                 size_t bytes)
{
    size_t left = KV_MIN(w->rows_left / count, w->bytes_left / (bytes + 1)) + 1;
    struct kv_bytes last;

    left = KV_MIN(left, (size_t)WARM_AHEAD_LEAVES);
    if (left > 1 && node_at(w->tree, page, count - 1, &last) != NULL) {
        leaves_request(w, w->tree->root, w->tree->depth, &last, &left);
        requests_flush(w->tree);
    }
}

static bool leaf_visit(struct walk *w, const uint8_t *page, size_t count, bool is_first)
{
    const bool is_scan = w->mode == WALK_FETCH && !w->span->is_one;
    size_t bytes = w->bytes_left;
    uint32_t rows = w->rows_seen;

    if (is_scan) {
        struct walk values = *w;

        values.mode = WALK_REQUEST;
        (void)rows_visit(&values, page, count, is_first);
        requests_flush(w->tree);
    }
    if (!rows_visit(w, page, count, is_first)) {
        return false;
    }
    rows = w->rows_seen - rows;
    w->leaves_requested -= w->leaves_requested > 0;
    if (is_scan && w->leaves_requested == 0 && w->rows_left > 0 && rows > 0) {
        leaves_request_after(w, page, count, (bytes - w->bytes_left) / rows * count);
    }
    return true;
}

/* Visits the span's pages in a subtree. is_first: the span begins in it. */
static bool tree_visit(struct walk *w, uint64_t pgno, uint32_t depth, bool is_first)
{
    const struct tree *t = w->tree;
    const uint8_t *page;
    struct kv_bytes key;
    size_t count, at;

    if (pgno >= t->pages_end) {
        w->rows_left = 0;
        return true;
    }
    if (!page_enter(w, pgno)) {
        return false;
    }
    page = page_at(t, pgno);
    count = page_nodes(t, page, depth);
    if (count == 0) {
        w->rows_left = 0;
        return true;
    }
    if (depth == 1) {
        return leaf_visit(w, page, count, is_first);
    }
    at = is_first ? branch_search(t, page, count, w->span->begin) : 0;
    if (at > 0) {
        w->left_pgno = child_at(t, page, at - 1, &key);
        w->left_depth = depth - 1;
    }
    for (; at < count && w->rows_left > 0; at++, is_first = false) {
        if (!tree_visit(w, child_at(t, page, at, &key), depth - 1, is_first)) {
            return false;
        }
    }
    return true;
}

static struct walk walk_of(struct tree *t, const struct lmdb_span *span,
                           enum walk_mode mode)
{
    return (struct walk){.tree = t,
                         .span = span,
                         .mode = mode,
                         .rows_left = span->rows_max,
                         .bytes_left = span->bytes_max};
}

/* ---- open and close ---- */

int lmdb_warm_open(struct lmdb_warm *w, const struct lmdb_env *e)
{
    /* Defragmentation may change the page size. */
    uint64_t runs = e->map_bytes / LMDB_PAGE_BYTES_MIN / WARM_RUN_PAGES + 1;

    w->runs = kv_mem_zalloc(runs * sizeof *w->runs);
    return w->runs == NULL ? KV_ENOMEM : 0;
}

void lmdb_warm_close(struct lmdb_warm *w)
{
    kv_mem_free(w->runs);
    w->runs = NULL;
}

/* Each page begins with its own number. */
static const uint8_t *map_of(const struct lmdb_pages *pages, const void *inside)
{
    const uint8_t *page = lmdb_page_of(pages, inside);

    return (const uint8_t *)((uintptr_t)page - u64_at(page) * pages->bytes);
}

void lmdb_warm_map_find(struct lmdb_env *e)
{
    struct lmdb_reader reader = {0};
    MDB_cursor *cursor;
    MDB_val key;
    MDB_val value;
    MDB_val record;
    int rc = lmdb_read_begin(e, &reader);

    e->map = NULL;
    e->kernel_page_bytes = getauxval(AT_PAGESZ);
    rc = rc != 0 ? rc : mdb_cursor_open(reader.txn, e->dbis[LMDB_BULK], &cursor);
    if (rc == 0) {
        rc = mdb_cursor_get(cursor, &key, &value, MDB_LAST); /* The mark. */
        mdb_cursor_close(cursor);
    }
    /* Two pages must agree, in case the number in one of them is damaged. */
    if (rc == 0 && record_get(e, reader.txn, &record) &&
        map_of(&e->pages, record.mv_data) == map_of(&e->pages, value.mv_data)) {
        e->map = map_of(&e->pages, value.mv_data);
    }
    lmdb_reader_close(&reader);
}

/* ---- testing and fetching ---- */

bool lmdb_warm_has(struct lmdb_warm *w, const struct lmdb_env *e, MDB_txn *txn,
                   const struct lmdb_span *span, uint64_t now_ms)
{
    struct tree t;
    struct walk walk = walk_of(&t, span, WALK_TEST);

    walk.cache = w;
    walk.now_ms = now_ms;
    return !tree_open(&t, e, txn, NULL) || tree_visit(&walk, t.root, t.depth, true);
}

uint32_t lmdb_warm_fetch(const struct lmdb_env *e, MDB_txn *txn,
                         const struct lmdb_span *span)
{
    struct requests requests;
    struct tree t;
    struct walk w = walk_of(&t, span, WALK_FETCH);

    if (tree_open(&t, e, txn, &requests)) {
        (void)tree_visit(&w, t.root, t.depth, true);
    }
    return w.rows_seen;
}

void lmdb_warm_fetch_keys(const struct lmdb_env *e, MDB_txn *txn, lmdb_key_fn *key_of,
                          const void *ctx, size_t count)
{
    struct lmdb_span span = {.rows_max = 1, .bytes_max = SIZE_MAX, .is_one = true};
    uint64_t pgnos[LMDB_WARM_KEYS_MAX];
    uint8_t room[TREE_KEY_BYTES_MAX];
    struct requests requests;
    struct tree t;

    KV_ASSERT(count <= LMDB_WARM_KEYS_MAX);
    if (!tree_open(&t, e, txn, &requests)) {
        return;
    }
    for (uint32_t depth = t.depth; depth > 1 && count > 1; depth--) {
        for (size_t i = 0; i < count; i++) {
            uint64_t pgno = depth == t.depth ? t.root : pgnos[i];
            const uint8_t *page = page_at(&t, pgno < t.pages_end ? pgno : 0);
            size_t nodes = pgno < t.pages_end ? page_nodes(&t, page, depth) : 0;
            struct kv_bytes key = key_of(ctx, i, room);

            pgnos[i] = nodes == 0 ? UINT64_MAX
                                  : child_at(&t, page,
                                             branch_search(&t, page, nodes, key), &key);
            if (depth <= 3) { /* The few pages above stay in memory. */
                pages_request(&t, pgnos[i], 1);
            }
        }
        requests_flush(&t);
    }
    for (enum walk_mode mode = WALK_REQUEST; mode <= WALK_FETCH; mode++) {
        for (size_t i = 0; i < count; i++) {
            struct walk w = walk_of(&t, &span, mode);

            span.begin = key_of(ctx, i, room);
            (void)tree_visit(&w, t.root, t.depth, true);
        }
        requests_flush(&t);
    }
}

void lmdb_warm_ahead(const struct lmdb_env *e, MDB_txn *txn, const MDB_val *key,
                     uint32_t *io_rows)
{
    if (*io_rows == 0) {
        struct lmdb_span span = {.begin = lmdb_bytes(key),
                                 .rows_max = WARM_AHEAD_ROWS,
                                 .bytes_max = WARM_AHEAD_BYTES};
        uint32_t rows = lmdb_warm_fetch(e, txn, &span);

        *io_rows = rows > 0 ? rows : WARM_AHEAD_ROWS;
    }
    (*io_rows)--;
}

bool lmdb_warm_has_all(const struct lmdb_env *e)
{
    const size_t unit = e->kernel_page_bytes; /* Pages here are the kernel's. */
    const uint64_t end = (pages_end(e, true) * e->pages.bytes + unit - 1) / unit;
    unsigned char in[WARM_ALL_PAGES];
    uint32_t reads = 0;

    for (uint64_t at = 0; e->map != NULL && at < end; at += WARM_ALL_PAGES) {
        uint64_t count = KV_MIN(end - at, (uint64_t)WARM_ALL_PAGES);

        if (mincore((void *)(uintptr_t)(e->map + at * unit), count * unit, in) != 0) {
            break;
        }
        for (uint64_t i = 0; i < count; i++) {
            if ((in[i] & 1) != 0) {
                continue;
            }
            if (reads++ == WARM_ALL_READS) {
                return false;
            }
            (void)*(const volatile uint8_t *)(e->map + (at + i) * unit);
        }
    }
    return true;
}
