/* tests/storage/test_lmdb_check.c - the check of sound and damaged LMDB files. */
#include "tests/lib/store_fixture.h"

#include <sys/mman.h>

#include "common/base/prng.h"
#include "storage/lmdb_check.h"

enum {
    ROWS = 600,
    LONG_BYTES = 3 * LMDB_PAGE,
};

static int file_check(int fd, bool is_live, struct lmdb_check *out)
{
    *out = (struct lmdb_check){
        .fd = fd, .databases = {"groups", "rows", "node"}, .is_live = is_live};
    return lmdb_check_file(out);
}

static struct lmdb_env *env_of(struct fixture *f)
{
    return &lmdb_store_of(f->s)->state;
}

static void expect_sound(struct lmdb_env *e)
{
    struct lmdb_check c;
    int rc = file_check(e->fd, false, &c);

    assert_string_equal(c.detail, "");
    assert_int_equal(rc, 0);
    assert_true(lmdb_check_freelist(&c));
}

/* Puts or deletes `count` rows with keys and values of random sizes. */
static void rows_change(struct lmdb_env *e, struct prng *prng, uint32_t count,
                        uint32_t delete_percent)
{
    static uint8_t bytes[LONG_BYTES];
    const struct lmdb_demand d = {.pages = 64, .urgent = true};
    MDB_txn *txn;

    assert_int_equal(lmdb_write_begin(e, &d, &txn), 0);
    for (uint32_t i = 0; i < count; i++) {
        uint32_t number = (uint32_t)(prng_next(prng) % ROWS);
        uint64_t size = prng_next(prng);
        uint8_t room[STATE_KEY_BYTES_MAX] = {0};
        MDB_val key = {16 + number * 37 % 400, room};
        MDB_val value = {size / 8 % (size % 8 == 0 ? LONG_BYTES : 200), bytes};
        int rc;

        kv_put_u32be(room + 10, number);
        rc = prng_next(prng) % 100 < delete_percent
                 ? mdb_del(txn, e->dbis[STATE_ROWS], &key, NULL)
                 : mdb_put(txn, e->dbis[STATE_ROWS], &key, &value, 0);
        assert_true(rc == 0 || rc == MDB_NOTFOUND);
    }
    assert_int_equal(lmdb_write_end(e, txn, 0), 0);
}

/* The tree grows and shrinks. A long reader makes the freelist a tree of its own. */
static void accepts_the_file_after_each_commit(void **state)
{
    struct lmdb_env *e = env_of(*state);
    struct lmdb_reader reader = {0};
    struct prng prng;

    prng_init(&prng, 1);
    for (uint32_t i = 0; i < 120; i++) {
        if (i % 60 == 10) {
            assert_int_equal(lmdb_read_begin(e, &reader), 0);
        } else if (i % 60 == 45) {
            lmdb_read_end(&reader);
        }
        rows_change(e, &prng, i % 10 == 9 ? 4 * ROWS : 1 + i, i / 10 % 2 * 99);
        expect_sound(e);
    }
    lmdb_reader_close(&reader);
}

struct writer {
    struct lmdb_env *env;
    struct prng prng;
    uint32_t rows, commits;
};

static bool commit_now_and_then(void *ctx, uint32_t database, struct kv_bytes key,
                                struct kv_bytes value)
{
    struct writer *w = ctx;

    (void)database, (void)key, (void)value;
    if (w->rows++ % 40 == 0) {
        rows_change(w->env, &w->prng, ROWS / 4, 50);
        w->commits++;
    }
    return true;
}

static void accepts_a_file_that_changes_during_the_check(void **state)
{
    struct writer w = {.env = env_of(*state)};
    struct lmdb_check c = {.fd = w.env->fd,
                           .databases = {"groups", "rows", "node"},
                           .is_live = true,
                           .visit = commit_now_and_then,
                           .ctx = &w};
    struct lmdb_reader reader = {0};

    prng_init(&w.prng, 4);
    rows_change(w.env, &w.prng, ROWS, 0);
    assert_int_equal(lmdb_read_begin(w.env, &reader), 0);
    rows_change(w.env, &w.prng, ROWS,
                10); /* The check sees a later commit than the reader. */
    assert_int_equal(lmdb_check_file(&c), 0);
    assert_true(w.commits > 3);
    lmdb_reader_close(&reader);
}

/* ---- damage ---- */

enum page_use {
    USE_NONE,
    USE_STRUCTURE,
    USE_RUN_START,
    USE_RUN_REST,
};

struct image {
    uint8_t *bytes;
    uint8_t *uses; /* enum page_use, by page. */
    size_t pages;
    int fd;
};

/* Finds the pages in use as those that are not on the freelist. */
static void image_take(struct lmdb_env *e, struct image *out)
{
    struct lmdb_reader r = {0};
    MDB_envinfo info;
    MDB_cursor *cursor;
    MDB_val key, value;

    assert_int_equal(mdb_env_info(e->env, &info), 0);
    out->pages = info.me_last_pgno + 1;
    out->bytes = malloc(out->pages * LMDB_PAGE);
    out->uses = malloc(out->pages);
    out->fd = memfd_create("image", MFD_CLOEXEC);
    assert_int_equal(pread(e->fd, out->bytes, out->pages * LMDB_PAGE, 0),
                     out->pages * LMDB_PAGE);
    assert_int_equal(write(out->fd, out->bytes, out->pages * LMDB_PAGE),
                     out->pages * LMDB_PAGE);
    memset(out->uses, USE_STRUCTURE, out->pages);
    assert_int_equal(lmdb_read_begin(e, &r), 0);
    assert_int_equal(mdb_cursor_open(r.txn, 0, &cursor), 0);
    while (mdb_cursor_get(cursor, &key, &value, MDB_NEXT) == 0) {
        const uint8_t *numbers = value.mv_data;

        for (uint64_t i = 1; i <= kv_get_u64le(numbers); i++) {
            out->uses[kv_get_u64le(numbers + 8 * i)] = USE_NONE;
        }
    }
    mdb_cursor_close(cursor);
    lmdb_reader_close(&r);
    for (size_t i = 2; i < out->pages; i++) {
        const uint8_t *page = out->bytes + i * LMDB_PAGE;

        if (out->uses[i] == USE_STRUCTURE && page[10] == 4) {
            memset(out->uses + i, USE_RUN_REST, kv_get_u32le(page + 12));
            out->uses[i] = USE_RUN_START;
        }
    }
}

static void image_make(struct fixture *f, struct image *out)
{
    struct prng prng;

    if (env_of(f)->pages.bytes != LMDB_PAGE) {
        skip();
    }
    prng_init(&prng, 2);
    rows_change(env_of(f), &prng, ROWS / 2, 0);
    rows_change(env_of(f), &prng, 20, 50);
    image_take(env_of(f), out);
}

static void image_free(struct image *m)
{
    free(m->bytes);
    free(m->uses);
    close(m->fd);
}

/* Returns the result with `page` in the place of page `number`. */
static int check_with(const struct image *m, size_t number, const uint8_t *page)
{
    off_t at = (off_t)(number * LMDB_PAGE);
    struct lmdb_check c;
    int rc;

    assert_int_equal(pwrite(m->fd, page, LMDB_PAGE, at), LMDB_PAGE);
    rc = file_check(m->fd, false, &c);
    assert_int_equal(pwrite(m->fd, m->bytes + at, LMDB_PAGE, at), LMDB_PAGE);
    assert_true(rc == 0 || (rc == KV_EDAMAGED && c.detail[0] != 0));
    return rc;
}

static void finds_each_zeroed_or_misdirected_page_of_the_structure(void **state)
{
    static const uint8_t zeros[LMDB_PAGE];
    struct image m;

    image_make(*state, &m);
    for (size_t i = 0; i < m.pages; i++) {
        const uint8_t *other = m.bytes + (i == 2 ? 3 : 2) * LMDB_PAGE;
        bool is_structure = m.uses[i] == USE_STRUCTURE;

        assert_int_equal(check_with(&m, i, zeros), is_structure ? KV_EDAMAGED : 0);
        assert_int_equal(check_with(&m, i, other),
                         is_structure || m.uses[i] == USE_RUN_START ? KV_EDAMAGED : 0);
    }
    image_free(&m);
}

/* A lost write leaves a valid page with the right number, from any place in a tree. */
static void finds_each_page_that_belongs_to_another_place(void **state)
{
    uint8_t page[LMDB_PAGE];
    size_t before = 0;
    struct image m;

    image_make(*state, &m);
    for (size_t i = 2; i < m.pages; i++) {
        if (m.uses[i] != USE_STRUCTURE) {
            continue;
        }
        if (before != 0) {
            memcpy(page, m.bytes + before * LMDB_PAGE, LMDB_PAGE);
            kv_put_u64le(page, i);
            assert_int_equal(check_with(&m, i, page), KV_EDAMAGED);
        }
        before = i;
    }
    image_free(&m);
}

/* Returns the number of the freelist's only leaf. */
static size_t free_leaf(const struct image *m)
{
    const uint8_t *meta = m->bytes;

    meta +=
        kv_get_u64le(meta + 144) < kv_get_u64le(meta + LMDB_PAGE + 144) ? LMDB_PAGE : 0;
    assert_int_equal(kv_get_u16le(meta + 46), 1);
    return kv_get_u64le(meta + 80);
}

static void finds_a_freelist_that_is_too_long_or_lists_a_page_in_use(void **state)
{
    uint8_t page[LMDB_PAGE];
    struct image m;
    uint8_t *numbers;
    size_t leaf;

    image_make(*state, &m);
    leaf = free_leaf(&m);
    memcpy(page, m.bytes + leaf * LMDB_PAGE, LMDB_PAGE);
    numbers = page + kv_get_u16le(page + 16) + 16;
    kv_put_u64le(numbers, 1);
    assert_int_equal(check_with(&m, leaf, page), 0); /* The others are only leaked. */
    kv_put_u64le(numbers + 8, leaf);
    assert_int_equal(check_with(&m, leaf, page), KV_EDAMAGED);
    memcpy(page, m.bytes + leaf * LMDB_PAGE, LMDB_PAGE);
    kv_put_u64le(numbers, 1 << 27);
    assert_int_equal(check_with(&m, leaf, page), KV_EDAMAGED);
    image_free(&m);
}

/* Loses the write of each page that the commit since `old` has changed. Returns how
 * often that damaged the freelist. */
static uint32_t lost_writes_check(const struct image *old, const struct image *m)
{
    uint32_t count = 0;

    for (size_t i = 2; i < old->pages; i++) {
        off_t at = (off_t)(i * LMDB_PAGE);
        struct lmdb_check c;

        if (memcmp(old->bytes + at, m->bytes + at, LMDB_PAGE) == 0) {
            continue;
        }
        assert_int_equal(pwrite(m->fd, old->bytes + at, LMDB_PAGE, at), LMDB_PAGE);
        if (file_check(m->fd, false, &c) != 0 && strstr(c.detail, "freelist") != NULL) {
            assert_false(lmdb_check_freelist(&c));
            count++;
        }
        assert_int_equal(pwrite(m->fd, m->bytes + at, LMDB_PAGE, at), LMDB_PAGE);
    }
    return count;
}

static void finds_a_stale_freelist_without_reading_the_rows(void **state)
{
    struct image old, m;
    struct prng prng;
    uint32_t count = 0;

    image_make(*state, &old);
    prng_init(&prng, 3);
    for (uint32_t i = 0; i < 60; i++) {
        rows_change(env_of(*state), &prng, i < 30 ? 0 : 1, 30);
        image_take(env_of(*state), &m);
        count += lost_writes_check(&old, &m);
        image_free(&old);
        old = m;
    }
    image_free(&old);
    assert_true(count > 30);
}

/* An older freelist may have as many pages as the current one. */
static void doubts_a_freelist_that_lacks_the_newest_commit(void **state)
{
    struct lmdb_check c;
    struct image m;
    uint8_t *page;
    size_t leaf;

    image_make(*state, &m);
    leaf = free_leaf(&m);
    page = m.bytes + leaf * LMDB_PAGE;
    for (size_t at = 16; at < kv_get_u16le(page + 12); at += 2) {
        uint8_t *key = page + kv_get_u16le(page + at) + 8;

        kv_put_u64le(key, kv_get_u64le(key) - 1);
    }
    assert_int_equal(pwrite(m.fd, page, LMDB_PAGE, (off_t)(leaf * LMDB_PAGE)),
                     LMDB_PAGE);
    assert_int_equal(file_check(m.fd, false, &c), 0);
    assert_false(lmdb_check_freelist(&c));
    image_free(&m);
}

/* check_with() accepts only the two results. */
static void survives_flipped_bits_in_headers_and_nodes(void **state)
{
    uint8_t page[LMDB_PAGE];
    struct prng prng;
    uint32_t found = 0;
    struct image m;

    image_make(*state, &m);
    prng_init(&prng, 3);
    for (size_t i = 0; i < 4 * m.pages; i++) {
        size_t number = i / 4;
        size_t begin = 0;

        memcpy(page, m.bytes + number * LMDB_PAGE, LMDB_PAGE);
        if (i % 2 == 1 && m.uses[number] == USE_STRUCTURE) {
            begin = number < 2 ? 40 : kv_get_u16le(page + 16);
        }
        page[(begin + prng_next(&prng) % 24) % LMDB_PAGE] ^=
            (uint8_t)(1 << prng_next(&prng) % 8);
        found += check_with(&m, number, page) != 0;
    }
    assert_true(found > 0);
    image_free(&m);
}

static void only_the_contents_of_the_file_count_as_damage(void **state)
{
    atomic_bool is_canceled = true;
    struct lmdb_check c;
    struct image m;

    image_make(*state, &m);
    assert_int_equal(file_check(-1, false, &c), KV_EIO);
    c = (struct lmdb_check){.fd = m.fd, .is_canceled = &is_canceled};
    assert_int_equal(lmdb_check_file(&c), KV_ECLOSED);
    assert_int_equal(ftruncate(m.fd, (off_t)((m.pages - 1) * LMDB_PAGE)), 0);
    assert_int_equal(file_check(m.fd, true, &c), KV_EIO);
    assert_int_equal(file_check(m.fd, false, &c), KV_EDAMAGED);
    image_free(&m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_LMDB(accepts_the_file_after_each_commit),
        ON_LMDB(accepts_a_file_that_changes_during_the_check),
        ON_LMDB(finds_each_zeroed_or_misdirected_page_of_the_structure),
        ON_LMDB(finds_each_page_that_belongs_to_another_place),
        ON_LMDB(finds_a_freelist_that_is_too_long_or_lists_a_page_in_use),
        ON_LMDB(finds_a_stale_freelist_without_reading_the_rows),
        ON_LMDB(doubts_a_freelist_that_lacks_the_newest_commit),
        ON_LMDB(survives_flipped_bits_in_headers_and_nodes),
        ON_LMDB(only_the_contents_of_the_file_count_as_damage),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
