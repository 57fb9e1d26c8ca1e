/* tests/client/test_kvctl_backup_latest.c - the held changes of a continuous backup:
 * client/kvctl/backup/{backup_latest,follow_watch}.c.
 *
 * A seeded model interleaves writes, their delivery, pages, marks and gaps, as follow.c
 * can. At each mark, the lines of both files must yield the cluster's state there.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "client/kvctl/backup/follow.h"
#include "common/base/prng.h"
#include "common/base/step_size.h"

enum {
    KEYS = 4,
    STEPS = 300,
    SEEDS = 1000,
    HELD_BYTES = sizeof(struct backup_held) + 2,
};

static const char names[] = "abcd";

/* A zeroed key does not exist. */
struct state {
    struct {
        uint8_t value, until_ms;
    } keys[KEYS];
};

struct file {
    struct buf text;
    struct state state;
    uint32_t lines[KEYS]; /* Since the last mark. */
};

static struct model {
    struct follow f;
    struct prng dice;
    uint32_t seed;
    bool is_small;
    struct state after[STEPS + 1]; /* The cluster after so many writes. */
    size_t written[STEPS + 1];     /* The key of each write. */
    size_t writes, delivered, asked, marked, scanned;
    struct file changes, base;
} m;

static uint32_t points_checked, bases_checked;

static bool one_in(uint64_t count)
{
    return prng_below(&m.dice, count) == 0;
}

/* Revisions are random, because only the order of delivery may count. */
static struct backup_change change_of(const struct state *s, size_t key)
{
    return (struct backup_change){.key = kv_bytes(names + key, 1),
                                  .value = kv_bytes(&s->keys[key].value, 1),
                                  .rev = prng_below(&m.dice, 3),
                                  .until_ms = s->keys[key].until_ms,
                                  .is_gone = s->keys[key].value == 0};
}

static void file_open(struct follow_file *file, struct file *ours)
{
    kv_mem_free(ours->text.data);
    *ours = (struct file){0};
    buf_init(&ours->text, 1 << 20);
    file->backup.writer = (struct backup_writer){.out = &ours->text};
    file->is_open = true;
}

static void file_read(struct file *file)
{
    json_error_t read;

    memset(file->lines, 0, sizeof file->lines);
    for (size_t at = 0; at < file->text.len; at += (size_t)read.position + 1) {
        json_t *line = json_loadb((const char *)file->text.data + at,
                                  file->text.len - at, JSON_DISABLE_EOF_CHECK, &read);
        const char *key = NULL, *value = "";
        int until_ms = 0;

        assert_int_equal(json_unpack(line, "{s?s s?s s?i}", "key", &key, "value",
                                     &value, "until", &until_ms),
                         0);
        if (key != NULL) {
            file->state.keys[*key - 'a'].value = (uint8_t)*value;
            file->state.keys[*key - 'a'].until_ms = (uint8_t)until_ms;
            file->lines[*key - 'a']++;
        }
        json_decref(line);
    }
    buf_reset(&file->text);
}

static void file_check(struct file *file, uint32_t lines_max, bool is_complete)
{
    file_read(file);
    if (is_complete &&
        memcmp(&file->state, &m.after[m.marked], sizeof file->state) != 0) {
        fail_msg("seed %u: wrong state at write %zu", m.seed, m.marked);
    }
    for (size_t key = 0; key < KEYS; key++) {
        if (file->lines[key] > lines_max && !m.is_small) {
            fail_msg("seed %u: %u lines for one key", m.seed, file->lines[key]);
        }
    }
}

/* With so few values, many writes change only the TTL, or recreate a deleted value. */
static void cluster_write(void)
{
    size_t key = prng_below(&m.dice, KEYS);
    struct state *s = &m.after[++m.writes];
    bool is_gone = one_in(3);

    *s = s[-1];
    s->keys[key].value = is_gone ? 0 : (uint8_t)prng_between(&m.dice, 'x', 'z');
    s->keys[key].until_ms = is_gone ? 0 : (uint8_t)prng_below(&m.dice, 3);
    m.written[m.writes] = key;
}

static void watch_deliver(void)
{
    if (m.f.mark == MARK_ASKED && m.delivered >= m.asked && one_in(2)) {
        m.f.mark = MARK_RECEIVED;
        m.f.marked_bytes = m.f.queue.len;
        m.marked = m.delivered;
    } else if (m.delivered < m.writes) {
        size_t at = ++m.delivered;
        struct backup_change change = change_of(&m.after[at], m.written[at]);

        backup_change_push(&m.f.queue, &change);
    }
}

static void page_take(void)
{
    struct backup *b = &m.f.base.backup;
    struct backup_change item = change_of(&m.after[m.writes], m.scanned++);

    if (!item.is_gone) {
        backup_change_write(b, &item);
    }
    b->merge.phase = BACKUP_PAGE;
    backup_merge_page_end(&b->merge, m.scanned < KEYS, kv_bytes(names + m.scanned, 1));
}

static void mark_take(void)
{
    if (m.f.changes.is_open) {
        file_check(&m.changes, 1, true);
        points_checked++;
    }
    if (m.f.base.is_open) {
        file_check(&m.base, 2, m.f.mark_ends_base); /* A page and a change. */
    }
    if (m.f.mark_ends_base) {
        bases_checked++;
        m.f.base.is_open = false;
        file_open(&m.f.changes, &m.changes);
        m.changes.state = m.base.state;
    }
    m.f.mark = MARK_NONE;
}

static void gap_begin(void)
{
    m.f.changes.is_open = m.f.base.is_open = false;
    follow_files_close(&m.f);
    buf_close(&m.f.queue);
    m.f.mark = MARK_NONE;
    m.delivered = m.writes;
}

static void backup_step(void)
{
    bool is_scanned = m.f.base.is_open && m.scanned == KEYS;

    assert_int_equal(follow_queue_write(&m.f), CTL_OK);
    if (m.f.mark == MARK_RECEIVED) {
        mark_take();
    } else if (one_in(40)) {
        gap_begin();
    } else if (one_in(20)) {
        m.f.base.is_open = false;
        m.f.mark = MARK_NONE;
    } else if (!m.f.base.is_open && one_in(3)) {
        backup_merge_init(&m.f.base.backup.merge, 1, NULL, NULL);
        file_open(&m.f.base, &m.base);
        m.scanned = 0;
    } else if (m.f.base.is_open && !is_scanned && one_in(2)) {
        page_take();
    } else if (m.f.mark == MARK_NONE && (m.f.changes.is_open || is_scanned) &&
               one_in(3)) {
        m.f.mark = MARK_ASKED;
        m.f.mark_ends_base = is_scanned;
        m.asked = m.writes;
    }
}

static void each_point_has_the_last_change_of_each_key_once(void **state)
{
    static void (*const steps[])(void) = {cluster_write, cluster_write, watch_deliver,
                                          watch_deliver, watch_deliver, backup_step,
                                          backup_step};

    (void)state;
    for (uint32_t seed = 0; seed < SEEDS; seed++) {
        uint32_t room = seed % (KEYS + 1); /* In keys. */

        memset(&m, 0, sizeof m);
        m.seed = seed;
        m.is_small = room < KEYS;
        step_size_set(room * HELD_BYTES + 1);
        prng_init(&m.dice, seed);
        buf_init(&m.f.queue, 1 << 20);
        for (int i = 0; i < STEPS; i++) {
            steps[prng_below(&m.dice, KV_ARRAY_COUNT(steps))]();
            assert_true(m.f.changes.backup.latest.keys.count * HELD_BYTES <=
                        step_size(UINT32_MAX));
        }
        gap_begin();
        kv_mem_free(m.changes.text.data);
        kv_mem_free(m.base.text.data);
    }
    assert_true(points_checked > SEEDS && bases_checked > SEEDS / 2);
}

static void a_table_that_is_slightly_too_small_saves_most_writes(void **state)
{
    static const uint8_t value[1024 * 1024];
    struct backup_latest l = {0};
    struct backup_held *held;

    (void)state;
    step_size_set(UINT32_MAX);
    for (uint32_t i = 0; i < 330; i++) {
        uint8_t key = (uint8_t)(i % 33);
        struct backup_change change = {.key = kv_bytes(&key, 1),
                                       .value = kv_bytes(value, sizeof value)};

        assert_true(backup_latest_put(&l, &change, false));
        while ((held = backup_latest_evict(&l)) != NULL) {
            kv_mem_free(held);
        }
    }
    assert_int_equal(l.keys.count, 31);
    assert_in_range(l.evictions, 2, 330 / 5);
    backup_latest_close(&l);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_point_has_the_last_change_of_each_key_once),
        cmocka_unit_test(a_table_that_is_slightly_too_small_saves_most_writes),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
