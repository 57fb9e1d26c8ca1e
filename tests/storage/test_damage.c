/* tests/storage/test_damage.c - damaged and lost blocks, lost and cut files.
 *
 * A small store is damaged in one place at a time, then opened and read by a child
 * process. Each answer must be the right one or an error; a process that dies inside
 * LMDB counts as stopped. A wrong answer without an error fails the test.
 * tests/e2e/512_bad_blocks.sh follows such faults to their repair in a cluster.
 */
#include "tests/lib/store_fixture.h"

#include "common/base/prng.h"
#include "storage/suspicion.h"
#include "tests/lib/fault_sample.h"
#include "tests/lib/fault_script.h"

#define DAMAGE_FLIPS (STORE_DIR_SLOW ? 1 : 3) /* Per block. */

/* If the store is refused or kills its reader, the next start must confirm damage in
 * that file alone: a damaged state is then rebuilt, and a damaged log ends in advice.
 * Otherwise the node would restart forever. */
static void outcome_judge(struct damage *b, const char *name, const char *what)
{
    const bool is_state = strcmp(name, "state/data.mdb") == 0;
    const uint64_t stops = b->refused + b->died;
    struct verify_report report = {0};

    damage_check(b, what);
    if (b->refused + b->died > stops) {
        assert_true(suspicion_confirm(b->dir, STORE_DIR_GROUPS, true, &report));
        if (is_state ? report.state.result != VERIFY_DAMAGED
                     : report.log.result < VERIFY_DAMAGED) {
            fail_msg("%s: the damage is not confirmed: %s %s", what, report.log.text,
                     report.state.text);
        }
        if ((is_state ? report.log.result : report.state.result) > VERIFY_REPAIRABLE) {
            fail_msg("%s: the other file is blamed: %s %s", what, report.log.text,
                     report.state.text);
        }
    }
    damage_restore(b);
}

/* flips: of bits in each block, besides zeroing it and losing its last write. */
static void damage_every_block(struct damage *b, const char *name, int flips)
{
    const char *more = getenv("KV_TEST_FLIPS"); /* For a long run by hand. */
    uint64_t point = 0, reverted = 0;
    char what[100];
    struct prng p;

    flips = more != NULL ? (int)strtol(more, NULL, 10) : flips;
    prng_init(&p, (uint64_t)flips);
    damage_restore(b);
    for (off_t block = 0; block < damage_blocks(b, name); block += STORE_DIR_STRIDE) {
        if (damage_block_is_zero(b, name, block) &&
            (block == 0 || damage_block_is_zero(b, name, block - 1))) {
            continue; /* Not in use, nothing to lose. */
        }
        for (int kind = 0; kind <= flips; kind++) {
            /* The first flips hit the page's head and its list of places. */
            uint64_t bits = kind <= flips / 2 ? 64 * 8 : DAMAGE_BLOCK_BYTES * 8;
            uint64_t bit = kind == 0 ? UINT64_MAX : prng_below(&p, bits);

            if (!fault_sample_has(point + (uint64_t)kind * 1000003)) {
                continue; /* Each kind of damage has its own sample of the blocks. */
            }
            snprintf(what, sizeof what, "%s block %lld bit %lld", name,
                     (long long)block, (long long)bit);
            damage_block(b, name, block, bit);
            outcome_judge(b, name, what);
        }
        if (fault_sample_has(point + 500009) && damage_block_revert(b, name, block)) {
            snprintf(what, sizeof what, "%s block %lld with its previous bytes", name,
                     (long long)block);
            outcome_judge(b, name, what);
            reverted++;
        }
        point++;
    }
    print_message(
        "%s: %llu right, %llu with errors, %llu refused, %llu stopped, %llu wrong\n",
        name, (unsigned long long)b->right, (unsigned long long)b->errors,
        (unsigned long long)b->refused, (unsigned long long)b->died,
        (unsigned long long)b->wrong);
    assert_true(reverted > 0 || fault_sample_ratio() > 1 || STORE_DIR_STRIDE > 1);
    if (b->wrong > 0) {
        fail_msg("%llu wrong answers, first with %s", (unsigned long long)b->wrong,
                 b->note);
    }
}

/* A small sample may hit unused pages only, so the minimum applies to full runs. */
static void assert_damage_noticed(const struct damage *b, uint64_t count_min)
{
    assert_true(fault_sample_ratio() > 1 ||
                b->errors + b->refused >= count_min / STORE_DIR_STRIDE);
}

static void no_block_of_the_log_gives_wrong_answers(void **unused)
{
    struct damage b;

    (void)unused;
    damage_open_tracked(&b, 1);
    damage_restore(&b);
    damage_check(&b, "nothing");
    assert_int_equal(b.right, 1);
    damage_every_block(&b, store_dir_journal(b.whole), 1);
    assert_damage_noticed(&b, 26);
    damage_close(&b);
}

/* Entries that have left the journal, and the heads of all groups. */
static void no_block_of_the_old_log_gives_wrong_answers(void **unused)
{
    struct damage b;

    (void)unused;
    damage_open_tracked(&b, 600);
    damage_every_block(&b, "log/data.mdb", 1);
    assert_damage_noticed(&b, 11);
    damage_close(&b);
}

static void no_block_of_the_state_gives_wrong_answers(void **unused)
{
    struct damage b;

    (void)unused;
    damage_open_tracked(&b, 1);
    damage_every_block(&b, "state/data.mdb", DAMAGE_FLIPS);
    assert_damage_noticed(&b, 11);
    damage_close(&b);
}

/* ---- lost, cut and foreign files ---- */

static int open_text(const struct damage *b, char *text, size_t text_bytes)
{
    struct store_options o = {.dir = b->dir,
                              .map_bytes = 64 * 1024 * 1024,
                              .reserve_bytes = 64 * 1024,
                              .groups_max = STORE_DIR_GROUPS,
                              .incarnation_seed = 999};
    struct store *s;
    int rc = store_dir_open_as(&o, &s, text, text_bytes);

    if (rc == 0) {
        s->ops->close(s);
    }
    return rc;
}

static void path_of(const struct damage *b, const char *name, char out[600])
{
    snprintf(out, 600, "%s/%s", b->dir, name);
}

/* Opening says so each time, and makes or deletes nothing: what comes back is taken. */
static void a_lost_environment_is_a_lost_node(void **unused)
{
    const char *parts[] = {"log", "state", "log/data.mdb", "state/data.mdb", NULL};
    char path[600], away[600], text[300];
    struct damage b;

    (void)unused;
    damage_open(&b, 1);
    snprintf(away, sizeof away, "%s.away", b.dir);
    for (size_t i = 0; i < KV_ARRAY_COUNT(parts); i++) {
        damage_restore(&b);
        parts[i] = parts[i] == NULL ? store_dir_journal(b.dir) : parts[i];
        path_of(&b, parts[i], path);
        assert_int_equal(rename(path, away), 0);
        for (int k = 0; k < 2; k++) {
            assert_int_equal(open_text(&b, text, sizeof text), KV_ELOST);
            assert_non_null(strstr(text, i % 2 == 0 ? "log" : "state"));
        }
        store_dir_remove(path);
        assert_int_equal(rename(away, path), 0);
        assert_int_equal(open_text(&b, text, sizeof text), 0);
    }
    damage_close(&b);
}

static void environments_of_two_directories_do_not_mix(void **unused)
{
    char from[600];
    char to[600];
    char text[300];
    struct damage a;
    struct damage b;

    (void)unused;
    damage_open(&a, 1);
    damage_open(&b, 1);
    damage_restore(&b);
    damage_restore(&a);
    store_dir_remove(a.dir);
    assert_int_equal(open_text(&a, text, sizeof text), 0); /* New, incarnation 999. */
    path_of(&a, "state", from);
    path_of(&b, "state", to);
    store_dir_remove(to);
    store_dir_copy(from, to);
    assert_int_equal(open_text(&b, text, sizeof text), KV_ELOST);
    damage_close(&a);
    damage_close(&b);
}

/* An older copy of one environment beside the newer other one. */
static void a_rolled_back_part_is_a_lost_node(void **unused)
{
    char from[600];
    char to[600];
    char text[300];
    struct damage b;
    struct store *s;
    struct fault_script script;

    (void)unused;
    b = (struct damage){0};
    store_dir_make_fast(b.whole);
    store_dir_make_fast(b.dir);
    fault_script_open(&script);
    assert_int_equal(store_dir_open(b.dir, &s), 0);
    assert_int_equal(fault_script_step(&script, s, 0), 0); /* Entries only. */
    s->ops->close(s);
    store_dir_copy(b.dir, b.whole);
    for (int part = 0; part < 2; part++) {
        damage_restore(&b);
        assert_int_equal(store_dir_open(b.dir, &s), 0);
        for (uint32_t i = 1; i <= 12; i++) { /* Checkpoints, compactions. */
            assert_int_equal(fault_script_step(&script, s, i), 0);
        }
        s->ops->close(s);
        snprintf(from, sizeof from, "%s/%s", b.whole, part == 0 ? "log" : "state");
        path_of(&b, part == 0 ? "log" : "state", to);
        store_dir_remove(to);
        store_dir_copy(from, to);
        assert_int_equal(open_text(&b, text, sizeof text), KV_ELOST);
    }
    fault_script_close(&script);
    damage_close(&b);
}

static void a_cut_file_is_refused_and_not_a_bus_error(void **unused)
{
    const char *names[3] = {"log/data.mdb", "state/data.mdb"};
    const off_t step = STORE_DIR_SLOW ? 16 : 3;
    char text[300];
    struct damage b;

    (void)unused;
    damage_open(&b, 1);
    names[2] = store_dir_journal(b.whole);
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        damage_restore(&b);
        for (off_t blocks = 0; blocks < damage_blocks(&b, names[i]); blocks += step) {
            int fd, rc;

            if (!fault_sample_has((uint64_t)(blocks / step))) {
                continue;
            }
            fd = damage_file_open(&b, names[i]);
            assert_int_equal(ftruncate(fd, blocks * DAMAGE_BLOCK_BYTES), 0);
            close(fd);
            rc = open_text(&b, text, sizeof text);
            assert_true(rc == 0 || rc == KV_EDAMAGED || rc == KV_ELOST);
            assert_true(rc != 0 || blocks >= 10); /* Cut behind the last page in use. */
            assert_int_equal(rc == 0, text[0] == 0 || strstr(text, "tmpfs") != NULL);
            damage_restore(&b);
        }
    }
    damage_close(&b);
}

enum {
    /* In LMDB's meta page, behind heads and two databases. The commit follows. */
    META_LAST_AT = 16 + 24 + 2 * 48,
};

/* Lets both meta pages of the state end at this page. */
static void meta_end_at(const struct damage *b, uint64_t page)
{
    uint8_t bytes[8];
    int fd = damage_file_open(b, "state/data.mdb");

    kv_put_u64le(bytes, page);
    for (off_t meta = 0; meta < 2; meta++) {
        assert_int_equal(
            pwrite(fd, bytes, sizeof bytes, meta * DAMAGE_BLOCK_BYTES + META_LAST_AT),
            sizeof bytes);
    }
    close(fd);
}

/* The last page that the newer meta page counts. */
static uint64_t meta_end(const struct damage *b)
{
    uint8_t metas[2][16];
    int fd = damage_file_open(b, "state/data.mdb");

    for (off_t i = 0; i < 2; i++) {
        assert_int_equal(pread(fd, metas[i], 16, i * DAMAGE_BLOCK_BYTES + META_LAST_AT),
                         16);
    }
    close(fd);
    return kv_get_u64le(metas[kv_get_u64le(metas[1] + 8) > kv_get_u64le(metas[0] + 8)]);
}

/* New pages would take the place of those that are in use. */
static void a_state_that_counts_too_few_pages_is_refused(void **unused)
{
    struct store_stats before, after;
    char text[300];
    struct damage b;
    struct store *s;
    uint64_t last;

    (void)unused;
    damage_open(&b, 1);
    assert_int_equal(store_dir_open(b.whole, &s), 0);
    for (uint32_t i = 0; i < 4; i++) { /* The last pages are those of rows. */
        assert_int_equal(fault_script_fill(s, 2, 3, 3000 + i), 0);
    }
    s->ops->stats(s, &before);
    s->ops->close(s);
    assert_int_equal(store_dir_open(b.whole, &s), 0);
    s->ops->stats(s, &after);
    s->ops->close(s);
    assert_int_equal(after.state_bytes, before.state_bytes);

    damage_restore(&b);
    last = meta_end(&b);
    for (uint64_t end = last - 1; end > 2; end -= KV_MIN(end - 2, last - end)) {
        meta_end_at(&b, end);
        assert_int_equal(open_text(&b, text, sizeof text), KV_EDAMAGED);
        if (end > last - 10) {
            assert_non_null(
                strstr(text, "more pages are in use than LMDB's meta page records"));
        }
        damage_restore(&b);
    }
    damage_close(&b);
}

static void a_second_opening_is_refused_with_the_pid(void **unused)
{
    char text[300];
    char path[600];
    char pid[32];
    struct damage b;
    struct store *s;

    (void)unused;
    damage_open(&b, 1);
    damage_restore(&b);
    assert_int_equal(store_dir_open(b.dir, &s), 0);
    assert_int_equal(open_text(&b, text, sizeof text), KV_EEXIST);
    snprintf(pid, sizeof pid, "pid %ld", (long)getpid());
    assert_non_null(strstr(text, pid));
    /* Also after the file was deleted. */
    snprintf(path, sizeof path, "%s/LOCK", b.dir);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(open_text(&b, text, sizeof text), KV_EEXIST);
    s->ops->close(s);
    assert_int_equal(open_text(&b, text, sizeof text), 0);
    damage_close(&b);
}

/* ---- found while it runs ---- */

static void the_scrubber_finds_an_entry_and_repair_brings_it_back(void **unused)
{
    struct damage b;
    struct store *s;
    struct store_scrub scrub = {0};
    struct kv_bytes *records;
    struct raft_meta meta;
    struct arena arena;
    uint32_t count;

    (void)unused;
    damage_open(&b, 1);
    damage_restore(&b);
    arena_init(&arena, 4096, 0);
    assert_int_equal(store_dir_open(b.dir, &s), 0);
    assert_int_equal(s->ops->log_read(s, 1, 4, 5, 1, &arena, &records, &count), 0);
    log_damage_entry(s, 1, 4);
    assert_int_equal(s->ops->log_meta(s, 1, 4, &meta), KV_EDAMAGED);
    assert_int_equal(s->ops->log_read(s, 1, 2, 8, 100000, &arena,
                                      &(struct kv_bytes *){NULL}, &count),
                     0);
    assert_int_equal(count, 2); /* 2 and 3: what lies before it. */
    while (!scrub.found && scrub.round == 0) {
        assert_int_equal(s->ops->scrub(s, 500, &scrub), 0);
    }
    assert_true(scrub.found);
    assert_int_equal(scrub.damage.group, 1);
    assert_int_equal(scrub.damage.index, 4);
    assert_false(scrub.damage.in_state);
    assert_int_equal(s->ops->log_repair(s, 1, 4, records[0]), 0);
    assert_int_equal(s->ops->log_meta(s, 1, 4, &meta), 0);
    while (scrub.round == 0) {
        assert_int_equal(s->ops->scrub(s, 5000, &scrub), 0);
        assert_false(scrub.found);
    }
    s->ops->close(s);
    arena_close(&arena);
    damage_close(&b);
}

/* The entry can be read still, but the next open would not find it. */
static void the_scrubber_finds_damage_to_the_directory_of_a_frame(void **unused)
{
    struct damage b;
    struct store *s;
    struct store_scrub scrub = {0};
    struct raft_meta meta;
    uint32_t repaired = 0;

    (void)unused;
    damage_open(&b, 1);
    damage_restore(&b);
    assert_int_equal(store_dir_open(b.dir, &s), 0);
    log_damage_directory(s, 1, 4);
    while (scrub.round == 0) {
        struct kv_bytes *records;
        struct arena arena;
        uint32_t count;

        assert_int_equal(s->ops->log_meta(s, 1, 4, &meta), 0);
        assert_int_equal(s->ops->scrub(s, 500, &scrub), 0);
        if (scrub.found) { /* Each entry of that frame is written anew. */
            raft_index index = scrub.damage.index;

            assert_false(scrub.damage.in_state);
            arena_init(&arena, 4096, 0);
            assert_int_equal(s->ops->log_read(s, scrub.damage.group, index, index + 1,
                                              1, &arena, &records, &count),
                             0);
            assert_int_equal(
                s->ops->log_repair(s, scrub.damage.group, index, records[0]), 0);
            arena_close(&arena);
            repaired++;
        }
    }
    assert_true(repaired > 0);
    while (scrub.round == 1) {
        assert_int_equal(s->ops->scrub(s, 5000, &scrub), 0);
        assert_false(scrub.found);
    }
    s->ops->close(s);
    assert_int_equal(store_dir_open(b.dir, &s), 0);
    assert_int_equal(s->ops->log_meta(s, 1, 4, &meta), 0);
    s->ops->close(s);
    damage_close(&b);
}

/* What was acked behind a snapshot stays, whatever cannot be read where they meet. */
static void a_reset_over_damaged_entries_keeps_what_is_behind(void **unused)
{
    (void)unused;
    for (uint32_t damaged = 1; damaged <= 2; damaged++) {
        struct damage b;
        struct store *s;
        struct raft_meta meta;
        struct log_state before, after;
        struct raft_base to;
        struct log_write w = {.group = 1, .reset_to = &to};

        damage_open(&b, 1);
        damage_restore(&b);
        assert_int_equal(store_dir_open(b.dir, &s), 0);
        assert_int_equal(s->ops->log_load(s, 1, &before), 0);
        assert_int_equal(s->ops->log_meta(s, 1, 4, &meta), 0);
        to = (struct raft_base){meta.pos, meta.hash, meta.time_ms};
        log_damage_entry(s, 1, 4);
        if (damaged == 2) {
            log_damage_entry(s, 1, 5);
        }
        assert_int_equal(s->ops->log_write(s, &w, 1), 0);
        assert_int_equal(s->ops->log_load(s, 1, &after), 0);
        assert_int_equal(after.base.pos.index, 4);
        assert_int_equal(after.last.pos.index, before.last.pos.index);
        assert_int_equal(s->ops->log_meta(s, 1, 5, &meta),
                         damaged == 2 ? KV_EDAMAGED : 0);
        assert_int_equal(s->ops->log_meta(s, 1, 6, &meta), 0);
        s->ops->close(s);
        damage_close(&b);
    }
}

/* The group of the rows on a leaf page; UINT32_MAX: it holds none. */
static uint32_t rows_page_group(const struct damage *b, off_t block, uint16_t *out_rows)
{
    uint8_t page[DAMAGE_BLOCK_BYTES];
    uint16_t flags, lower, offset, key_bytes;
    int fd = damage_file_open(b, "state/data.mdb");

    assert_int_equal(pread(fd, page, sizeof page, block * DAMAGE_BLOCK_BYTES),
                     sizeof page);
    close(fd);
    memcpy(&flags, page + 10, 2);
    memcpy(&lower, page + 12, 2);
    memcpy(&offset, page + 16, 2);
    if (flags != 2 || lower <= 18 || lower > sizeof page || offset > sizeof page - 24) {
        return UINT32_MAX;
    }
    memcpy(&key_bytes, page + offset + 6, 2);
    *out_rows = (uint16_t)((lower - 16) / 2);
    return key_bytes > 9 ? kv_get_u32be(page + offset + 8) : UINT32_MAX;
}

/* Makes a page of an open store hide its last row; true: the page was in use, so that
 * a reader got an error, and the scrubber found it. */
static bool scrub_finds_hidden(struct damage *b, off_t block)
{
    struct store_scrub scrub = {0};
    struct state_meta meta;
    struct store *s;
    struct arena arena;
    struct row *rows;
    uint32_t count;
    uint16_t on_page = 0;
    uint32_t group = rows_page_group(b, block, &on_page);
    uint8_t lower[2] = {(uint8_t)((14 + 2 * on_page) % 256),
                        (uint8_t)((14 + 2 * on_page) / 256)};
    bool is_used;
    int fd;

    if (group >= DAMAGE_GROUPS) {
        return false;
    }
    damage_restore(b);
    assert_int_equal(store_dir_open(b->dir, &s), 0);
    if (s->ops->state_load(s, group, &meta) != 0) {
        s->ops->close(s);
        return false; /* It was dropped: nobody reads its rows. */
    }
    arena_init(&arena, 4096, 0);
    fd = damage_file_open(b, "state/data.mdb");
    assert_int_equal(pwrite(fd, lower, 2, block * DAMAGE_BLOCK_BYTES + 12), 2);
    close(fd);
    is_used = s->ops->state_range(s,
                                  &(struct store_span){.group = group,
                                                       .kind = ROW_KV,
                                                       .rows_max = 10000,
                                                       .bytes_max = SIZE_MAX},
                                  &arena, &rows, &count) != 0;
    for (int calls = 0; calls < 1000 && !scrub.found && scrub.round == 0; calls++) {
        assert_int_equal(s->ops->scrub(s, 700, &scrub), 0);
    }
    if (is_used) {
        assert_true(scrub.found);
        assert_true(scrub.damage.in_state);
        assert_int_equal(scrub.damage.group, group);
    }
    s->ops->close(s);
    arena_close(&arena);
    return is_used;
}

/* No row is damaged, but one is missing. */
static void the_scrubber_finds_pages_that_hide_rows(void **unused)
{
    struct damage b;
    int found = 0;

    (void)unused;
    damage_open(&b, 1);
    damage_restore(&b);
    for (off_t block = 2; block < damage_blocks(&b, "state/data.mdb"); block++) {
        found += scrub_finds_hidden(&b, block) ? 1 : 0;
        damage_restore(&b);
    }
    assert_true(found > 1);
    damage_close(&b);
}

/* Rows that were hidden are known to be missing, and a snapshot brings them back. */
static void a_damaged_state_is_replaced_by_a_snapshot(void **unused)
{
    struct raft_snapshot snap;
    struct fault_script script;
    struct state_meta meta;
    struct raft_chunk chunk;
    struct store *from;
    struct store *s;
    struct damage b;
    struct row row;
    struct arena arena;
    uint8_t *data;
    int rc = 0;

    (void)unused;
    damage_open(&b, 1);
    fault_script_open(&script);
    from = mem_store_base(script.source_disk);
    assert_int_equal(store_dir_snapshot(from, SCRIPT_GROUP, &snap), 0);
    data = kv_mem_zalloc(snap.bytes);
    for (off_t block = 2; rc != KV_EDAMAGED; block++) {
        damage_restore(&b);
        assert_true(block < damage_blocks(&b, "state/data.mdb"));
        if (damage_block_is_zero(&b, "state/data.mdb", block)) {
            continue;
        }
        /* Bit 1 of `lower`: one row more or less in the list. */
        damage_block(&b, "state/data.mdb", block, 12 * 8 + 1);
        if (store_dir_open(b.dir, &s) == 0) {
            rc = s->ops->state_load(s, SCRIPT_GROUP, &meta);
            if (rc != KV_EDAMAGED) {
                s->ops->close(s);
            }
        }
    }
    arena_init(&arena, 4096, 0);
    assert_int_equal(s->ops->state_get(s, SCRIPT_GROUP, ROW_KV,
                                       kv_bytes_str("key-0001"), &arena, &row),
                     KV_EDAMAGED);
    assert_int_equal(from->ops->snapshot_read(from, SCRIPT_GROUP, snap.id, 0,
                                              (uint32_t)snap.bytes, data),
                     0);
    chunk = (struct raft_chunk){.snapshot_id = snap.id,
                                .len = (uint32_t)snap.bytes,
                                .done = true,
                                .data = kv_bytes(data, snap.bytes)};
    assert_int_equal(s->ops->chunk_store(s, SCRIPT_GROUP, &snap, &chunk), 0);
    assert_int_equal(store_dir_install(s, SCRIPT_GROUP, &snap), 0);
    assert_int_equal(s->ops->state_load(s, SCRIPT_GROUP, &meta), 0);
    assert_int_equal(meta.state_hash, snap.state_hash);
    assert_int_equal(s->ops->state_get(s, SCRIPT_GROUP, ROW_KV,
                                       kv_bytes_str("key-0001"), &arena, &row),
                     0);
    s->ops->close(s);
    arena_close(&arena);
    kv_mem_free(data);
    fault_script_close(&script);
    damage_close(&b);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_block_of_the_log_gives_wrong_answers),
        cmocka_unit_test(no_block_of_the_old_log_gives_wrong_answers),
        cmocka_unit_test(no_block_of_the_state_gives_wrong_answers),
        cmocka_unit_test(a_lost_environment_is_a_lost_node),
        cmocka_unit_test(environments_of_two_directories_do_not_mix),
        cmocka_unit_test(a_rolled_back_part_is_a_lost_node),
        cmocka_unit_test(a_cut_file_is_refused_and_not_a_bus_error),
        cmocka_unit_test(a_state_that_counts_too_few_pages_is_refused),
        cmocka_unit_test(a_second_opening_is_refused_with_the_pid),
        cmocka_unit_test(a_reset_over_damaged_entries_keeps_what_is_behind),
        cmocka_unit_test(the_scrubber_finds_an_entry_and_repair_brings_it_back),
        cmocka_unit_test(the_scrubber_finds_damage_to_the_directory_of_a_frame),
        cmocka_unit_test(the_scrubber_finds_pages_that_hide_rows),
        cmocka_unit_test(a_damaged_state_is_replaced_by_a_snapshot),
    };

    step_size_set(
        UINT32_MAX); /* Each step is a place to fail: small ones are too many. */
    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/damage", tests, NULL, NULL);
}
