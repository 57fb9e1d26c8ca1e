/* tests/storage/test_crash.c - after a crash: the last acknowledged commit or the next.
 *
 * A workload of log writes, truncations, compactions, checkpoints, snapshots and an
 * install runs once while every write and sync is written down. Then disks are built as
 * a crash at any point may have left them, and opened. What can be read of log and
 * state must be what it was after the last acknowledged verb, or after the one that was
 * under way.
 * Tier: ci
 */
#include "storage/suspicion.h"
#include "tests/lib/fault_interpose.h"

#include <setjmp.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>
#include <errno.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "raft/record.h"
#include "storage/journal_file.h"
#include "storage/lmdb_store.h"
#include "tests/lib/fault_image.h"
#include "tests/lib/fault_sample.h"
#include "tests/lib/log_v1_writer.h"
#include "tests/lib/mem_store.h"
#include "tests/lib/store_dir.h"
#include "tests/lib/store_model.h"

enum {
    CRASH_ACKS_MAX = 400,
    CRASH_SEEDS = STORE_DIR_SLOW ? 1 : 3,
    CRASH_STEPS = 60 / STORE_DIR_STRIDE,
    CRASH_IMAGES_MIN = (STORE_DIR_SLOW ? 400 : 1200) / STORE_DIR_STRIDE,
    CRASH_QUOTA_BYTES = 24 * 1024 * 1024,
    CRASH_JOURNAL_BYTES = JOURNAL_BYTES_MIN, /* It comes round several times; in
                                                  others the first round goes on. */
    CRASH_QUOTA_MIN_BYTES = 2 * 1024 * 1024,
    CRASH_GROUP = MODEL_GROUPS, /* Where the snapshot goes. */
};

struct prints {
    uint64_t log;
    uint64_t state;
};

/* A workload under way, and what it should have left behind. */
struct crash {
    char dir[STORE_DIR_BYTES];
    char image[STORE_DIR_BYTES];
    char copy[STORE_DIR_BYTES + 8]; /* Of the image, without its journal. */
    struct store *s;
    struct fault_recording recording;
    struct prints
        live[CRASH_ACKS_MAX]; /* As read in the process, by acknowledgement. */
    struct prints expect[CRASH_ACKS_MAX]; /* As read after opening a clean copy. */
    bool marked[CRASH_ACKS_MAX];          /* An install waits for its log reset. */
    uint32_t acks;
    uint64_t opened;
    uint64_t copies_opened, copies_refused;
    char first_bad[200];
};

static struct prints prints_of(struct store *s)
{
    return (struct prints){model_print_log(s), model_print_state(s)};
}

static void ack(struct crash *c)
{
    struct state_meta meta;

    fault_io_ack();
    c->acks++;
    assert_true(c->acks < CRASH_ACKS_MAX);
    c->live[c->acks] = prints_of(c->s);
    assert_int_equal(c->s->ops->state_load(c->s, CRASH_GROUP, &meta), 0);
    c->marked[c->acks] = meta.mark;
}

/* ---- the workload ---- */

/* Makes a snapshot of the group in a memory store: 40 entries, some rows. */
static struct mem_store *source_make(struct raft_snapshot *out)
{
    struct mem_store *disk;
    struct store *s;
    struct state *st;
    struct state_frozen frozen;
    struct raft_meta meta = {0};
    struct raft_base base;

    assert_int_equal(mem_store_new(9, &disk), 0);
    s = mem_store_base(disk);
    assert_int_equal(state_open(s, CRASH_GROUP, 1 << 20, &st), 0);
    for (uint32_t i = 1; i <= 40; i++) {
        struct kv_bytes record = model_record(&meta, 1, i, 20, i, &meta);
        struct log_write w = {.group = CRASH_GROUP,
                              .records = &record,
                              .records_count = 1,
                              .first_index = i};
        char key[16];
        struct row row = {.kind = ROW_KV, .rev = i};

        snprintf(key, sizeof key, "k%u", i);
        row.key = kv_bytes_str(key);
        row.value = kv_bytes(key, i % 16);
        assert_int_equal(s->ops->log_write(s, &w, 1), 0);
        kv_mem_free((void *)(uintptr_t)record.data);
        assert_int_equal(state_put(st, &row), 0);
    }
    base = (struct raft_base){meta.pos, meta.hash, meta.time_ms};
    state_applied(st, &base, NULL, 0);
    assert_int_equal(state_freeze(st, &frozen), 0);
    assert_int_equal(s->ops->checkpoint(s, CRASH_GROUP, &frozen.meta, frozen.rows,
                                        frozen.rows_count),
                     0);
    assert_int_equal(store_dir_snapshot(s, CRASH_GROUP, out), 0);
    state_close(st);
    return disk;
}

/* Receives and installs it, each verb acknowledged. */
static void snapshot_take(struct crash *c)
{
    struct raft_snapshot snap;
    struct mem_store *disk = source_make(&snap);
    struct store *from = mem_store_base(disk);
    struct log_write reset = {
        .group = CRASH_GROUP, .reset_to = &snap.last, .urgent = true};

    for (uint64_t offset = 0; offset < snap.bytes;) {
        uint8_t data[700];
        uint32_t len = (uint32_t)KV_MIN((uint64_t)sizeof data, snap.bytes - offset);
        struct raft_chunk chunk = {.snapshot_id = snap.id,
                                   .offset = offset,
                                   .len = len,
                                   .data = kv_bytes(data, len)};

        assert_int_equal(
            from->ops->snapshot_read(from, CRASH_GROUP, snap.id, offset, len, data), 0);
        assert_int_equal(c->s->ops->chunk_store(c->s, CRASH_GROUP, &snap, &chunk), 0);
        ack(c);
        offset += len;
    }
    assert_int_equal(store_dir_install(c->s, CRASH_GROUP, &snap), 0);
    ack(c);
    assert_int_equal(c->s->ops->log_write(c->s, &reset, 1), 0);
    ack(c);
    assert_int_equal(c->s->ops->mark_clear(c->s, CRASH_GROUP), 0);
    ack(c);
    mem_store_free(disk);
}

/* Entries for which the file must grow, on pages of their own. */
static void large_write(struct crash *c)
{
    struct kv_bytes records[5];
    struct log_state head;
    struct log_write w = {.group = CRASH_GROUP, .records = records, .records_count = 5};

    assert_int_equal(c->s->ops->log_load(c->s, CRASH_GROUP, &head), 0);
    w.first_index = head.last.pos.index + 1;
    for (uint32_t i = 0; i < 5; i++) {
        records[i] = model_record(&head.last, 9, 9, 180 * 1024, i, &head.last);
    }
    assert_int_equal(c->s->ops->log_write(c->s, &w, 1), 0);
    for (uint32_t i = 0; i < 5; i++) {
        kv_mem_free((void *)(uintptr_t)records[i].data);
    }
    ack(c);
}

static void open_with_journal(struct crash *c, uint64_t bytes)
{
    const struct store_options o = {.dir = c->dir,
                                    .map_bytes = 64 * 1024 * 1024,
                                    .quota_bytes = CRASH_QUOTA_BYTES,
                                    .reserve_bytes = 64 * 1024,
                                    .journal_bytes = bytes,
                                    .step_bytes = 16 * 1024,
                                    .groups_max = STORE_DIR_GROUPS,
                                    .incarnation_seed = 12345};
    char text[400];

    assert_int_equal(store_dir_open_as(&o, &c->s, text, sizeof text), 0);
}

/* The log is handed back to kvd 0.1.0, taken over again, and gets another journal: it
 * says the same all the time. */
static void there_and_back(struct crash *c, uint64_t journal_bytes)
{
    store_dir_forget(c->s);
    assert_int_equal(store_close_as_v1(c->s), 0);
    assert_int_equal(store_dir_open_quota(c->dir, CRASH_QUOTA_BYTES, &c->s), 0);
    ack(c);
    c->s->ops->close(c->s);
    open_with_journal(c, journal_bytes);
}

/* Seed 0 runs without a journal. */
static void workload(struct crash *c, uint64_t seed, bool drop_syncs, int steps)
{
    const uint64_t journal_bytes = seed == 0 ? STORE_JOURNAL_NONE : CRASH_JOURNAL_BYTES;
    struct store_model m;
    struct raft_snapshot snap;
    bool more = true;

    store_dir_make_fast(c->dir);
    store_dir_make_fast(c->image);
    fault_io_begin(c->dir);
    fault_io_skip_syncs(
        true); /* Written down, not done: the disk itself is not tested. */
    fault_io_record(&c->recording);
    open_with_journal(c, seed == 2 ? STORE_DIR_JOURNAL_BYTES : journal_bytes);
    ack(c);
    fault_io_drop_syncs(drop_syncs);
    model_init(&m, c->s, seed);
    m.batch_max = 6;
    for (int i = 0; i < steps; i++) {
        model_step(&m);
        ack(c);
        if (i == steps / 3) {
            snapshot_take(c);
        }
        if (i == steps / 2) {
            large_write(c);
            c->s->ops->close(c->s);
            assert_int_equal(store_dir_open_quota(c->dir, CRASH_QUOTA_BYTES, &c->s), 0);
            model_reopened(&m, c->s);
            ack(c);
        }
        if (i == steps * 2 / 3) {
            there_and_back(c, journal_bytes);
            model_reopened(&m, c->s);
            ack(c);
        }
    }
    large_write(c);
    if (store_dir_snapshot(c->s, CRASH_GROUP, &snap) == 0) {
        ack(c);
    }
    while (more) {
        assert_int_equal(store_sweep_step(c->s, &more), 0);
        ack(c);
    }
    model_check(&m);
    fault_io_record_end();
    model_close(&m);
    c->s->ops->close(c->s);
    fault_io_begin("");
}

static void crash_close(struct crash *c)
{
    fault_io_begin("");
    fault_recording_close(&c->recording);
    store_dir_remove(c->dir);
    store_dir_remove(c->image);
    kv_mem_free(c);
}

/* ---- judging ---- */

/* Opens a folder and reads everything. The store's code. */
static int folder_read(const char *dir, struct prints *out, uint64_t *out_incarnation)
{
    struct store_identity id;
    struct store *s;
    int rc;

    fault_io_begin(dir);
    fault_io_skip_syncs(true);
    /* A start would rebuild a state that its check finds damaged. */
    if (suspicion_confirm(dir, STORE_DIR_GROUPS, false, &(struct verify_report){0})) {
        return KV_EDAMAGED;
    }
    rc = store_dir_open(dir, &s);
    if (rc == 0) {
        *out = prints_of(s);
        rc = s->ops->identity_load(s, &id);
        *out_incarnation = id.incarnation;
        s->ops->close(s);
    }
    fault_io_begin("");
    return rc;
}

static bool print_is(const struct crash *c, const struct prints *p, uint32_t acks)
{
    return acks <= c->acks && p->log == c->expect[acks].log &&
           p->state == c->expect[acks].state;
}

/* After the crash: what was acknowledged, or with it the verb that was under way. */
static bool image_is_right(void *ctx, const char *dir, uint32_t acks)
{
    struct crash *c = ctx;
    struct prints p = {0};
    uint64_t incarnation = 0;
    int rc = folder_read(dir, &p, &incarnation);
    bool right = rc == 0 && incarnation == 12345 &&
                 (print_is(c, &p, acks) || print_is(c, &p, acks + 1));

    c->opened += rc == 0;
    if (!right && c->first_bad[0] == 0) {
        snprintf(c->first_bad, sizeof c->first_bad, "after %u acks: %s", acks,
                 rc != 0 ? kv_err_name(rc) : "other contents");
    }
    return right;
}

/* What each acknowledgement promised, read from a clean copy; and it is what the
 * process itself saw, unless opening had a log reset to finish. */
static void expectations_make(struct crash *c)
{
    for (uint32_t k = 0; k <= c->acks; k++) {
        uint64_t incarnation;

        fault_image_at(&c->recording, c->image, k);
        assert_int_equal(folder_read(c->image, &c->expect[k], &incarnation), 0);
        if (k > 0 && !c->marked[k]) {
            assert_int_equal(c->expect[k].log, c->live[k].log);
            assert_int_equal(c->expect[k].state, c->live[k].state);
        }
    }
}

static struct crash *crash_new(void)
{
    struct crash *c = kv_mem_zalloc(sizeof *c);

    assert_non_null(c);
    return c;
}

static void every_crash_leaves_the_last_commit_or_the_next(void **unused)
{
    struct fault_image_result total = {0};

    (void)unused;
    for (uint64_t seed = 0; seed <= CRASH_SEEDS; seed++) {
        struct crash *c = crash_new();
        struct fault_image_result r;

        workload(c, seed, false, CRASH_STEPS);
        expectations_make(c);
        fault_image_all(&c->recording, c->image, seed, 1, image_is_right, c, &r);
        if (r.bad > 0) {
            fail_msg("seed %llu, image %llu: %s", (unsigned long long)seed,
                     (unsigned long long)r.images, c->first_bad);
        }
        total.images += r.images;
        total.points += r.points;
        total.torn += r.torn;
        crash_close(c);
    }
    print_message("crash images: %llu judged at %llu points, %llu of them with a torn "
                  "write, 0 bad\n",
                  (unsigned long long)total.images, (unsigned long long)total.points,
                  (unsigned long long)total.torn);
    assert_true(total.images >= CRASH_IMAGES_MIN / fault_sample_ratio());
    assert_true(total.torn > 0);
}

/* ---- flush, clean stop, and switching the journal off and on ---- */

/* The image is right, and without its journal it is either right or refused. */
static bool image_is_right_with_and_without_journal(void *ctx, const char *dir,
                                                    uint32_t acks)
{
    struct crash *c = ctx;
    struct prints p = {0};
    uint64_t incarnation;
    bool is_right = true;

    snprintf(c->copy, sizeof c->copy, "%s.copy", dir);
    store_dir_copy(dir, c->copy);
    if (store_dir_journals_remove(c->copy) > 0 && acks > 0) {
        int rc = folder_read(c->copy, &p, &incarnation);

        c->copies_opened += rc == 0;
        c->copies_refused += rc == KV_ELOST;
        is_right = rc == KV_ELOST ||
                   (rc == 0 && (print_is(c, &p, acks) || print_is(c, &p, acks + 1)));
    }
    store_dir_remove(c->copy);
    if (!is_right) {
        snprintf(c->first_bad, sizeof c->first_bad, "after %u acks: without a journal",
                 acks);
    }
    return is_right && image_is_right(ctx, dir, acks);
}

static void switch_workload(struct crash *c)
{
    static const struct {
        enum {
            KILLED,
            FLUSHED,
            STOPPED,
            JOURNAL_DELETED
        } end;
        uint64_t journal_bytes; /* Of the next start. */
    } runs[] = {
        {FLUSHED, 0},
        {STOPPED, 0},
        {JOURNAL_DELETED, 0},
        {KILLED, STORE_JOURNAL_NONE},
        {KILLED, CRASH_JOURNAL_BYTES},
        {STOPPED, STORE_JOURNAL_NONE},
        {STOPPED, CRASH_JOURNAL_BYTES},
        {JOURNAL_DELETED, STORE_JOURNAL_NONE},
    };
    struct store_model m;

    store_dir_make_fast(c->dir);
    store_dir_make_fast(c->image);
    fault_io_begin(c->dir);
    fault_io_skip_syncs(true);
    fault_io_record(&c->recording);
    open_with_journal(c, CRASH_JOURNAL_BYTES);
    ack(c);
    model_init(&m, c->s, 1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(runs); i++) {
        assert_int_equal(model_append(&m, (group_id)(i % MODEL_GROUPS), 3), 0);
        ack(c);
        model_step(&m);
        ack(c);
        if (runs[i].end != KILLED) {
            assert_int_equal(
                runs[i].end == FLUSHED ? store_dir_flush(c->s) : store_seal(c->s), 0);
            ack(c);
        }
        c->s->ops->close(c->s);
        if (runs[i].end == JOURNAL_DELETED) {
            assert_int_equal(store_dir_journals_remove(c->dir), 1);
        }
        open_with_journal(c, runs[i].journal_bytes);
        model_reopened(&m, c->s);
        model_check(&m);
        ack(c);
    }
    fault_io_record_end();
    model_close(&m);
    c->s->ops->close(c->s);
    fault_io_begin("");
}

static void no_crash_in_a_flush_stop_or_switch_loses_a_commit(void **unused)
{
    struct crash *c = crash_new();
    struct fault_image_result r;

    (void)unused;
    switch_workload(c);
    expectations_make(c);
    fault_image_all(&c->recording, c->image, 1, 1,
                    image_is_right_with_and_without_journal, c, &r);
    if (r.bad > 0) {
        fail_msg("image %llu: %s", (unsigned long long)r.images, c->first_bad);
    }
    print_message("%llu images; without their journal %llu open, %llu are refused\n",
                  (unsigned long long)r.images, (unsigned long long)c->copies_opened,
                  (unsigned long long)c->copies_refused);
    assert_true(c->copies_opened > 0 && c->copies_refused > 0);
    crash_close(c);
}

/* ---- defragmentation ---- */

/* Defragments the state, then the log, with other writes between the steps. */
static void defrag_workload(struct crash *c)
{
    struct store_model m;
    uint32_t replaced = 0;

    store_dir_make_fast(c->dir);
    store_dir_make_fast(c->image);
    fault_io_begin(c->dir);
    fault_io_skip_syncs(true);
    fault_io_record(&c->recording);
    open_with_journal(c, STORE_JOURNAL_NONE);
    ack(c);
    model_init(&m, c->s, 4);
    m.batch_max = 6;
    for (uint64_t step = 0, after = 0; after < 8; step++, after += replaced == 2) {
        struct lmdb_store *ls = lmdb_store_of(c->s);
        struct store_reclaim done = {0};

        model_step(&m);
        ack(c);
        if (step >= 30 && replaced < 2) {
            (replaced == 0 ? &ls->reclaim.state : &ls->reclaim.log)->peak_bytes = 1
                                                                                  << 30;
            assert_int_equal(c->s->ops->reclaim(c->s, step * 1000, &done), 0);
            assert_int_equal(done.result, 0);
            replaced += done.file != NULL;
        }
    }
    model_check(&m);
    fault_io_record_end();
    model_close(&m);
    c->s->ops->close(c->s);
    fault_io_begin("");
}

static void no_crash_in_a_defragmentation_loses_a_commit(void **unused)
{
    struct crash *c = crash_new();
    struct fault_image_result r;

    (void)unused;
    defrag_workload(c);
    expectations_make(c);
    fault_image_all(&c->recording, c->image, 1, 1, image_is_right, c, &r);
    if (r.bad > 0) {
        fail_msg("image %llu: %s", (unsigned long long)r.images, c->first_bad);
    }
    print_message("%llu images\n", (unsigned long long)r.images);
    crash_close(c);
}

/* ---- the keys of a discarded replica ---- */

/* The replica is discarded after the second acknowledgement. */
static bool saved_file_is_right(void *ctx, const char *dir, uint32_t acks)
{
    char path[STORE_DIR_BYTES + 64], text[8] = "";
    FILE *file;
    size_t len;

    (void)ctx;
    (void)snprintf(path, sizeof path, "%s/discarded/node3-keys.jsonl", dir);
    file = fopen(path, "re");
    if (file == NULL) {
        return acks < 2;
    }
    len = fread(text, 1, sizeof text, file);
    (void)fclose(file);
    return len == 6 && memcmp(text, "abcabc", len) == 0;
}

static void a_saved_file_is_whole_and_survives_a_crash(void **unused)
{
    struct store_discarded w = {
        .node = 3, .name = "keys", .bytes = kv_bytes_str("abc")};
    struct crash *c = crash_new();
    struct fault_image_result r;

    (void)unused;
    store_dir_make_fast(c->dir);
    store_dir_make_fast(c->image);
    fault_io_begin(c->dir);
    fault_io_skip_syncs(true);
    fault_io_record(&c->recording);
    open_with_journal(c, STORE_JOURNAL_NONE);
    fault_io_ack();
    assert_int_equal(c->s->ops->discarded_write(c->s, &w), 0);
    w.offset = w.bytes.len;
    w.is_last = true;
    assert_int_equal(c->s->ops->discarded_write(c->s, &w), 0);
    fault_io_ack();
    fault_io_record_end();
    c->s->ops->close(c->s);
    fault_io_begin("");
    fault_image_all(&c->recording, c->image, 1, 1, saved_file_is_right, c, &r);
    assert_int_equal(r.bad, 0);
    crash_close(c);
}

/* ---- a process that ends in the middle, and then the power ---- */

static int entry_write(struct crash *c, uint32_t payload_bytes)
{
    struct log_write w = {.group = CRASH_GROUP, .records_count = 1};
    struct log_state head;
    struct kv_bytes record;
    int rc;

    assert_int_equal(c->s->ops->log_load(c->s, CRASH_GROUP, &head), 0);
    record = model_record(&head.last, 9, 9, payload_bytes, 1, &head.last);
    w.first_index = head.last.pos.index;
    w.records = &record;
    rc = c->s->ops->log_write(c->s, &w, 1);
    kv_mem_free((void *)(uintptr_t)record.data);
    return rc;
}

/* What a start finds may be in the system's memory only; it counts from the moment that
 * the store is open. The process ends at the nth call of a commit that begins a new
 * file, for every n. */
static void a_start_believes_only_what_is_on_the_disk(void **unused)
{
    bool failed = true;

    (void)unused;
    for (uint64_t n = 1; failed; n += STORE_DIR_STRIDE) {
        struct crash *c = crash_new();
        struct fault_image_result r;
        int rc;

        store_dir_make_fast(c->dir);
        store_dir_make_fast(c->image);
        fault_io_begin(c->dir);
        fault_io_skip_syncs(true);
        fault_io_record(&c->recording);
        assert_int_equal(store_dir_open_quota(c->dir, CRASH_QUOTA_MIN_BYTES, &c->s), 0);
        ack(c);
        for (int i = 0; i < 2; i++) {
            assert_int_equal(entry_write(c, 100 * 1024), 0);
            ack(c);
        }
        fault_io_fail(n, EIO);
        rc = entry_write(c, 100 * 1024);
        failed = fault_io_failed()[0] != 0;
        assert_int_equal(rc != 0, failed);
        fault_io_fail(0, 0);
        c->s->ops->close(c->s);
        assert_int_equal(store_dir_open_quota(c->dir, CRASH_QUOTA_MIN_BYTES, &c->s), 0);
        ack(c);
        assert_int_equal(entry_write(c, 10), 0);
        ack(c);
        fault_io_record_end();
        c->s->ops->close(c->s);
        fault_io_begin("");
        expectations_make(c);
        fault_image_all(&c->recording, c->image, n, 1, image_is_right, c, &r);
        if (r.bad > 0) {
            fail_msg("call %llu, image %llu: %s", (unsigned long long)n,
                     (unsigned long long)r.images, c->first_bad);
        }
        assert_true(n < 50 + STORE_DIR_STRIDE);
        crash_close(c);
    }
}

/* The check above is worth something: the same code on a disk that drops syncs
 * fails. */
static void a_left_out_sync_is_caught(void **unused)
{
    struct crash *c = crash_new();
    struct fault_image_result r;

    (void)unused;
    workload(c, 1, true, CRASH_STEPS);
    expectations_make(c);
    fault_image_all(&c->recording, c->image, 1, 5, image_is_right, c, &r);
    print_message("without syncs: %llu of %llu images are bad, first %s\n",
                  (unsigned long long)r.bad, (unsigned long long)r.images,
                  c->first_bad);
    assert_true(r.bad > 0);
    crash_close(c);
}

/* ---- the rebuild of a damaged state ---- */

static int damaged_open(const char *dir, bool is_damaged, struct store **out)
{
    const struct store_options o = {.dir = dir,
                                    .map_bytes = 64 * 1024 * 1024,
                                    .reserve_bytes = 64 * 1024,
                                    .journal_bytes = STORE_JOURNAL_NONE,
                                    .groups_max = STORE_DIR_GROUPS,
                                    .state_is_damaged = is_damaged};
    char text[400];

    return store_dir_open_as(&o, out, text, sizeof text);
}

static uint8_t generation_of(struct store *s)
{
    uint8_t note = 0;
    size_t bytes;

    (void)s->ops->note_load(s, "generation", &note, 1, &bytes);
    return note;
}

static void generation_ack(struct crash *c, uint8_t generation)
{
    assert_int_equal(c->s->ops->note_save(c->s, "generation", kv_bytes(&generation, 1)),
                     0);
    fault_io_ack();
}

/* Acknowledgement N stores generation N, and the third follows the exchange. Every
 * image is opened as it is, and then as if its state were damaged. */
static bool rebuild_is_right(void *ctx, const char *dir, uint32_t acks)
{
    struct store_rebuild r;
    struct state_meta meta;
    struct store *s = NULL;
    uint8_t generation;
    bool is_right;
    bool is_old;

    (void)ctx;
    if (acks == 0) {
        return true;
    }
    assert_int_equal(damaged_open(dir, false, &s), 0);
    r = store_rebuild_get(s);
    is_old = s->ops->state_load(s, CRASH_GROUP, &meta) == 0;
    generation = generation_of(s);
    is_right = is_old ? meta.applied.pos.index == 1 && acks < 3
                      : r.damaged_files == 1 && r.repairs == 1;
    s->ops->close(s);
    assert_int_equal(damaged_open(dir, true, &s), 0);
    is_right = is_right && generation >= acks && generation_of(s) == generation &&
               !store_rebuild_get(s).notes_are_lost;
    s->ops->close(s);
    return is_right;
}

static void no_crash_in_a_rebuild_loses_a_note_or_the_old_file(void **unused)
{
    struct crash *c = crash_new();
    struct log_write w = {.group = CRASH_GROUP};
    struct state_meta meta = {0};
    struct fault_image_result r;
    struct log_state head;

    (void)unused;
    store_dir_make_fast(c->dir);
    store_dir_make_fast(c->image);
    fault_io_begin(c->dir);
    fault_io_skip_syncs(true);
    fault_io_record(&c->recording);
    assert_int_equal(damaged_open(c->dir, false, &c->s), 0);
    assert_int_equal(entry_write(c, 10), 0);
    assert_int_equal(c->s->ops->log_load(c->s, CRASH_GROUP, &head), 0);
    meta.applied = (struct raft_base){head.last.pos, head.last.hash, head.last.time_ms};
    assert_int_equal(c->s->ops->checkpoint(c->s, CRASH_GROUP, &meta, NULL, 0), 0);
    w.compact_to = &meta.applied;
    assert_int_equal(c->s->ops->log_write(c->s, &w, 1), 0);
    generation_ack(c, 1);
    c->s->ops->close(c->s);
    assert_int_equal(damaged_open(c->dir, true, &c->s), 0);
    generation_ack(c, 2);
    assert_int_equal(c->s->ops->rebuild_set_aside(c->s, 1000), 0);
    generation_ack(c, 3);
    fault_io_record_end();
    c->s->ops->close(c->s);
    fault_io_begin("");
    fault_image_all(&c->recording, c->image, 1, 1, rebuild_is_right, c, &r);
    assert_int_equal(r.bad, 0);
    print_message("%llu images\n", (unsigned long long)r.images);
    crash_close(c);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_crash_leaves_the_last_commit_or_the_next),
        cmocka_unit_test(no_crash_in_a_flush_stop_or_switch_loses_a_commit),
        cmocka_unit_test(a_saved_file_is_whole_and_survives_a_crash),
        cmocka_unit_test(no_crash_in_a_defragmentation_loses_a_commit),
        cmocka_unit_test(no_crash_in_a_rebuild_loses_a_note_or_the_old_file),
        cmocka_unit_test(a_start_believes_only_what_is_on_the_disk),
        cmocka_unit_test(a_left_out_sync_is_caught),
    };

    step_size_set(
        UINT32_MAX); /* Each step is a place to fail: small ones are too many. */
    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/crash", tests, NULL, NULL);
}
