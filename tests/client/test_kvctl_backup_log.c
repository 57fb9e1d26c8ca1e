/* tests/client/test_kvctl_backup_log.c - compares `backup log` with a model, on random
 * directories. scenarios/kvctl_care/follow_log.txt has its messages.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "client/kvctl/backup/backup_dir.h"
#include "client/kvctl/backup/commands.h"
#include "common/base/prng.h"
#include "common/base/step_size.h"
#include "rpc/feature_level.h"

enum {
    SEEDS = 20,
    FILES = 12,
    KEYS = 40,
    STATES = 4, /* Absent, two values, and one of them with a TTL. */
};

struct model {
    struct prng prng;
    struct backup_writer writer;
    struct backup_end end;
    uint8_t before[KEYS], now[KEYS];
    json_t *rows; /* The expected output. */
};

static void key_write(struct model *m, uint8_t prefix, uint8_t key, uint8_t state)
{
    const uint8_t name[] = {prefix, key}; /* Some are text, and some binary. */

    backup_write_line(&m->writer, &(struct backup_line){
                                      .kind = state == 0 ? BACKUP_GONE : BACKUP_KEY,
                                      .key = kv_mem(name, sizeof name),
                                      .value = kv_str(state == 1 ? "\xff" : ""),
                                      .until_ms = state == 3 ? m->end.moment_ms : 0});
}

static void keys_change(struct model *m, bool is_written)
{
    for (uint64_t n = prng_below(&m->prng, 3) * prng_below(&m->prng, KEYS); n > 0;
         n--) {
        uint8_t key = (uint8_t)prng_below(&m->prng, KEYS);

        m->now[key] =
            prng_below(&m->prng, 2) == 0 ? 0 : (uint8_t)prng_below(&m->prng, STATES);
        if (is_written) {
            key_write(m, 'p', key, m->now[key]);
            key_write(m, 'q', key, 1);
        }
    }
}

static void point_expect(struct model *m, bool is_base)
{
    int deleted = 0, changed = 0, added = 0, keys = 0;
    char point[BACKUP_TIME_BYTES], before[BACKUP_TIME_BYTES];
    bool is_first = m->end.moment_ms++ == 0;

    for (int i = 0; i < KEYS; i++) {
        deleted += m->before[i] != 0 && m->now[i] == 0;
        added += m->before[i] == 0 && m->now[i] != 0;
        changed += m->before[i] != 0 && m->now[i] != 0 && m->before[i] != m->now[i];
        keys += m->now[i] != 0;
    }
    memcpy(m->before, m->now, KEYS);
    if (deleted + changed + added > 0) {
        (void)json_array_append_new(
            m->rows,
            json_pack("{ss ss? sb si si si si}", "point",
                      backup_time_text(m->end.moment_ms, point), "before",
                      is_first ? NULL : backup_time_text(m->end.moment_ms - 1, before),
                      "gap", is_base && !is_first, "deleted", deleted, "changed",
                      changed, "added", added, "keys", keys));
    }
}

static void base_write(struct model *m, bool is_after_gap)
{
    m->end.after = m->end.link;
    if (is_after_gap) {
        keys_change(m, false);
        point_expect(m, true);
        m->end.link = m->end.moment_ms;
    }
    for (int key = 0; key < KEYS; key++) {
        if (m->now[key] != 0) {
            key_write(m, 'p', (uint8_t)key, m->now[key]);
        }
    }
    backup_write_end(&m->writer, &m->end);
}

static void changes_write(struct model *m)
{
    for (int i = 0; i < 3; i++) {
        keys_change(m, true);
        point_expect(m, false);
        m->end.link = backup_write_point(&m->writer, &m->end);
    }
    keys_change(m, true); /* No point follows these lines. */
    memcpy(m->now, m->before, KEYS);
}

static void file_write(struct model *m, const char *dir, bool is_base,
                       char out_path[PATH_MAX])
{
    bool is_beside = is_base && m->end.link != 0 && prng_below(&m->prng, 2) == 0;
    const struct backup_dir_file name = {.first_ms = m->end.moment_ms + !is_beside,
                                         .is_base = is_base};
    struct buf text;
    FILE *file;

    buf_init(&text, BACKUP_LINE_BYTES_MAX);
    backup_write_header(&m->writer, &text,
                        &(struct backup_header){.level = LEVEL_PROGRESS,
                                                .id = 1,
                                                .every_ms = 1,
                                                .after = is_base ? 0 : m->end.link});
    if (is_base) {
        base_write(m, !is_beside);
    } else {
        changes_write(m);
    }
    backup_dir_file_path(&(struct backup_dir){.path = dir}, &name, out_path);
    file = fopen(out_path, "we");
    assert_int_equal(fwrite(text.data, 1, text.len, file), text.len);
    assert_int_equal(fclose(file), 0);
    buf_close(&text);
}

/* Returns the lines of the log, with the fields that the model knows. */
static json_t *log_read(char *dir)
{
    struct ctl ctl = {.format = CTL_JSON, .words = {"log", dir, "p"}, .words_count = 3};
    FILE *usual = stdout, *out = tmpfile();
    json_t *rows = json_array(), *row;
    int status;

    arena_init(&ctl.arena, 16 * 1024, 0);
    stdout = out;
    status = ctl_backup_log(&ctl);
    stdout = usual;
    arena_close(&ctl.arena);
    assert_int_equal(status, CTL_OK);
    assert_int_equal(fseek(out, 0, SEEK_SET), 0);
    while ((row = json_loadf(out, JSON_DISABLE_EOF_CHECK | JSON_ALLOW_NUL, NULL)) !=
           NULL) {
        (void)json_object_del(row, "moment");
        (void)json_object_del(row, "took_us");
        (void)json_object_del(row, "examples");
        (void)json_array_append_new(rows, row);
    }
    (void)fclose(out);
    return rows;
}

static void counts_the_differences_between_neighboring_points(void **state)
{
    const char *parent = getenv("TMPDIR") != NULL ? getenv("TMPDIR") : "/tmp";
    char dir[PATH_MAX], paths[FILES][PATH_MAX];

    (void)state;
    (void)snprintf(dir, sizeof dir - 1, "%s/kvd-log.XXXXXX", parent);
    assert_non_null(mkdtemp(dir));
    memcpy(dir + strlen(dir), "/", 2);
    for (uint32_t seed = 0; seed < SEEDS; seed++) {
        struct model m = {.end = {.w = "1", .pos = kv_str("p")}, .rows = json_array()};
        json_t *rows;

        prng_init(&m.prng, seed);
        step_size_set(seed % 4);
        for (int i = 0; i < FILES; i++) {
            file_write(&m, dir, i % 3 == 0, paths[i]);
        }
        rows = log_read(dir);
        if (!json_equal(rows, m.rows)) {
            fail_msg("seed %u in %s: expected %s", seed, dir, json_dumps(m.rows, 0));
        }
        json_decref(rows);
        json_decref(m.rows);
        for (int i = 0; i < FILES; i++) {
            assert_int_equal(unlink(paths[i]), 0);
        }
    }
    assert_int_equal(rmdir(dir), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(counts_the_differences_between_neighboring_points),
    };

    return cmocka_run_group_tests_name("client/kvctl_backup_log", tests, NULL, NULL);
}
