/* tests/storage/test_log_v1.c - migration from log format 1. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <dirent.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "storage/frame.h"
#include "tests/lib/fault_script.h"
#include "tests/lib/log_v1_writer.h"
#include "tests/lib/store_dir.h"
#include "tests/lib/store_model.h"

static uint32_t files_in(const char *dir)
{
    char path[2 * STORE_DIR_BYTES];
    struct dirent *entry;
    uint32_t count = 0;
    DIR *d;

    snprintf(path, sizeof path, "%s/log", dir);
    d = opendir(path);
    assert_non_null(d);
    while ((entry = readdir(d)) != NULL) {
        count += entry->d_name[0] != '.';
    }
    closedir(d);
    return count;
}

/* Writes format 1 and migrates it after each step of a workload. */
static void a_migration_changes_nothing(void **state)
{
    struct fault_script script;
    char dir[STORE_DIR_BYTES];
    struct store *s;

    (void)state;
    fault_script_open(&script);
    store_dir_make_fast(dir);
    assert_int_equal(store_dir_open(dir, &s), 0);
    for (uint32_t i = 0; i < script.steps; i++) {
        uint64_t log, rows;

        assert_int_equal(fault_script_step(&script, s, i), 0);
        if (i >= 18 && i <= 21) {
            continue; /* Opening would finish what the next steps are about. */
        }
        log = model_print_log(s);
        rows = model_print_state(s);
        store_dir_forget(s);
        assert_int_equal(store_close_as_v1(s), 0);
        assert_int_equal(files_in(dir), 1);
        assert_int_equal(store_dir_open(dir, &s), 0);
        assert_true(log == model_print_log(s));
        assert_true(rows == model_print_state(s));
    }
    s->ops->close(s);
    store_dir_remove(dir);
    fault_script_close(&script);
}

/* Simulates `times` starts of kvd 0.1.0, each with a new term. */
static void old_kvd_runs(const char *dir, int times)
{
    struct log_write w = {.group = 2, .store_hard = true};
    struct store *s;

    for (int i = 0; i < times; i++) {
        assert_int_equal(store_dir_open(dir, &s), 0);
        w.term += 10;
        assert_int_equal(s->ops->log_write(s, &w, 1), 0);
        store_dir_forget(s);
        assert_int_equal(store_close_as_v1(s), 0);
    }
}

/* A crash can leave both formats. If kvd 0.1.0 then runs again, its votes and entries
 * must be kept. */
static void a_newer_format_1_log_is_not_deleted(void **state)
{
    struct store_options o = {.map_bytes = 64 * 1024 * 1024,
                              .reserve_bytes = 64 * 1024,
                              .groups_max = STORE_DIR_GROUPS,
                              .incarnation_seed = 12345};
    char old_dir[STORE_DIR_BYTES], dir[STORE_DIR_BYTES];
    char from[2 * STORE_DIR_BYTES], to[2 * STORE_DIR_BYTES], text[500];
    struct store *s;
    uint64_t log;

    (void)state;
    o.dir = dir;
    store_dir_make_fast(old_dir);
    store_dir_make_fast(dir);
    old_kvd_runs(old_dir, 1);
    store_dir_copy(old_dir, dir);
    for (int went_on = 0; went_on <= 1; went_on++) {
        snprintf(from, sizeof from, "%s/log", old_dir);
        snprintf(to, sizeof to, "%s/log", dir);
        if (went_on) {
            old_kvd_runs(old_dir, 4);
        }
        assert_int_equal(store_dir_open(dir, &s), 0);
        log = model_print_log(s);
        s->ops->close(s);
        store_dir_copy(from, to);
        assert_int_equal(files_in(dir), 5);
        assert_int_equal(store_dir_open_as(&o, &s, text, sizeof text),
                         went_on ? KV_ELOST : 0);
        if (!went_on) {
            assert_true(log == model_print_log(s));
            s->ops->close(s);
            assert_int_equal(files_in(dir), 4);
        }
    }
    assert_non_null(strstr(text, "move data.mdb away"));
    assert_int_equal(files_in(dir), 5);
    snprintf(from, sizeof from, "%s/log/data.mdb", dir);
    assert_int_equal(unlink(from), 0);
    assert_int_equal(store_dir_open(old_dir, &s), 0);
    log = model_print_log(s);
    s->ops->close(s);
    assert_int_equal(store_dir_open(dir, &s), 0);
    assert_true(log == model_print_log(s));
    s->ops->close(s);
    store_dir_remove(dir);
    store_dir_remove(old_dir);
}

/* ---- damage ---- */

enum {
    ENTRIES = 8, /* A frame each, of two sectors. */
    SECTOR = 512,
};

/* A format 1 log with one frame per entry. */
struct old_log {
    char whole[STORE_DIR_BYTES]; /* Never changed. */
    char dir[STORE_DIR_BYTES];
    uint8_t bytes[64 * SECTOR];
    size_t size;
    size_t frames[ENTRIES + 1]; /* Offset of each entry's frame. */
};

static FILE *old_log_file(const char *dir, const char *mode)
{
    char path[2 * STORE_DIR_BYTES];
    FILE *file;

    snprintf(path, sizeof path, "%s/log/0000000000000001.log", dir);
    file = fopen(path, mode);
    assert_non_null(file);
    return file;
}

/* Restores the directory, with the first `size` bytes of the log. */
static void old_log_put(const struct old_log *o, size_t size)
{
    FILE *file;

    store_dir_remove(o->dir);
    store_dir_copy(o->whole, o->dir);
    file = old_log_file(o->dir, "w");
    assert_int_equal(fwrite(o->bytes, 1, size, file), size);
    assert_int_equal(fclose(file), 0);
}

static void old_log_make(struct old_log *o)
{
    struct log_write w = {.group = 1, .records_count = 1};
    struct raft_meta last = {0};
    struct store *s;
    struct frame f;
    uint64_t nonce;
    FILE *file;

    *o = (struct old_log){0};
    store_dir_make_fast(o->whole);
    store_dir_make_fast(o->dir);
    assert_int_equal(store_dir_open(o->whole, &s), 0);
    for (w.first_index = 1; w.first_index <= ENTRIES; w.first_index++) {
        struct kv_bytes record = model_record(&last, 1, 1, 600, 1, &last);

        w.records = &record;
        w.commit_hint = w.first_index;
        assert_int_equal(s->ops->log_write(s, &w, 1), 0);
        kv_mem_free((void *)(uintptr_t)record.data);
    }
    store_dir_forget(s);
    step_size_set(1);
    assert_int_equal(store_close_as_v1(s), 0);
    step_size_set(0);
    file = old_log_file(o->whole, "r");
    o->size = fread(o->bytes, 1, sizeof o->bytes, file);
    fclose(file);
    nonce = kv_get_u64le(o->bytes + 16);
    for (size_t at = SECTOR; frame_get(o->bytes + at, nonce, &f) == 0; at += f.bytes) {
        struct frame_item item;

        if (f.items > 0) {
            assert_int_equal(frame_item_get(o->bytes + at, &f, 0, &item), 0);
            o->frames[item.index] = at;
        }
    }
    assert_int_equal(o->frames[ENTRIES] + 3 * SECTOR, o->size);
}

static void old_log_remove(const struct old_log *o)
{
    store_dir_remove(o->whole);
    store_dir_remove(o->dir);
}

/* Resets a sector to the unwritten pattern. */
static void sector_blank(struct old_log *o, size_t sector)
{
    uint64_t nonce = kv_get_u64le(o->bytes + 16);

    for (size_t at = 0; at < SECTOR; at += 8) {
        kv_put_u64le(o->bytes + sector * SECTOR + at,
                     (nonce + sector * 0x9e3779b97f4a7c15ULL) | 1);
    }
}

/* The missing end may have been acknowledged. */
static void an_old_log_that_was_cut_is_refused_with_a_reason(void **state)
{
    struct store_options o = {.map_bytes = 64 * 1024 * 1024,
                              .reserve_bytes = 64 * 1024,
                              .groups_max = STORE_DIR_GROUPS};
    struct old_log old;
    char text[500];
    struct store *s;

    (void)state;
    old_log_make(&old);
    o.dir = old.dir;
    for (size_t size = 0; size < old.size; size += SECTOR / 2) {
        old_log_put(&old, size);
        assert_int_equal(store_dir_open_as(&o, &s, text, sizeof text), KV_EDAMAGED);
        assert_null(strstr(text, kv_err_text(KV_EDAMAGED))); /* A specific reason. */
    }
    old_log_put(&old, old.size);
    assert_int_equal(store_dir_open_as(&o, &s, text, sizeof text), 0);
    s->ops->close(s);
    old_log_remove(&old);
}

/* An unwritten sector, and another one that is damaged or holds an older frame, each
 * lose one entry; later entries are found. If adjacent, they count as the log's end. */
static void damage_to_an_old_log_stays_local(void **state)
{
    struct old_log old;

    (void)state;
    old_log_make(&old);
    for (raft_index lost = 2; lost < ENTRIES - 2; lost++) {
        for (raft_index bad = lost + 2; bad < ENTRIES; bad++) {
            struct old_log now = old;
            struct raft_meta meta;
            struct store *s;

            sector_blank(&now, old.frames[lost] / SECTOR + 1);
            if (bad % 2 == 0) {
                now.bytes[old.frames[bad] + 8] ^= 1;
            } else {
                memcpy(now.bytes + old.frames[bad], old.bytes + old.frames[1],
                       2 * SECTOR);
            }
            old_log_put(&now, now.size);
            assert_int_equal(store_dir_open(old.dir, &s), 0);
            for (raft_index i = 1; i <= ENTRIES; i++) {
                assert_int_equal(s->ops->log_meta(s, 1, i, &meta),
                                 i == lost || i == bad ? KV_EDAMAGED : 0);
            }
            s->ops->close(s);
        }
    }
    old_log_remove(&old);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_migration_changes_nothing),
        cmocka_unit_test(a_newer_format_1_log_is_not_deleted),
        cmocka_unit_test(an_old_log_that_was_cut_is_refused_with_a_reason),
        cmocka_unit_test(damage_to_an_old_log_stays_local),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/log_v1", tests, NULL, NULL);
}
