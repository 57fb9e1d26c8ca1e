/* tests/client/test_kvctl_backup_dir.c - reading and pruning the directory of a
 * continuous backup: client/kvctl/backup/{backup_dir,backup_walk,restore_source}.c.
 * Tier: test, no-tsan, asan-long */
#include <fcntl.h>
#include <ftw.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "client/kvctl/backup/restore.h"
#include "common/base/step_size.h"
#include "rpc/feature_level.h"
#include "rpc/user.h"
#include "tests/lib/fault_sample.h"

#define FIRST_MS UINT64_C(1709618828123)
#define LATEST   UINT64_MAX

enum {
    FILES_MAX = 8,
    POINTS_MAX = 12,
    FILE_BYTES = 4096,
    KEYS = 6, /* "a" to "f"; a value is one character. */
    EVERY_MS = 10 * 1000,
    TOLERANCE_MS = 2 * EVERY_MS + 30 * 1000,
    TOOK_MS = 5,
    CLUSTER = 0xc1,
};

/* One string per file. The words are:
 *
 *   base, changes   the kind of the file
 *   a=1, -a         a put and a deletion
 *   +MS             a point, so long after the previous one; +0 ends a base beside it
 *   torn            half a line
 *   @u=N, @         a user with a limit of N connections; a reset of the users
 *   #f=Nx, #f       row N of a filter, with the content x; a reset of the filter */
static const char *const usual[] = {
    "base a=0 b=0 +1",
    "changes a=1 c=1 +10000 -b +10000 a=x torn",
    "changes b=3 +10000 +10000",
    "base +0",
    "changes -a +10000 d=6 +50000 d=7 +50001",
    "base e=8 +20000", /* After a gap. */
    "changes a=9 +10000 -e +10000 f=b +10000",
    NULL,
};

enum {
    BRIDGED_BASE = 3,
    GAP_BASE = 5,
    NEWEST = 6,
    LAST_POINT = 11,
};

struct file {
    char name[64];
    bool is_base;
    int first, last; /* Its points. */
    size_t len;
    uint8_t bytes[FILE_BYTES];
};

struct point {
    uint64_t ms;
    char keys[KEYS + 1];
    size_t end; /* The offset of its line ending in the file that first had it. */
};

/* The files of one continuous backup, and the state that each point must have. */
struct series {
    struct file files[FILES_MAX];
    struct point points[POINTS_MAX];
    int files_count, points_count;
    uint64_t ms, link;
    char keys[KEYS + 1];
};

/* What a restore would load. */
struct outcome {
    int status;
    uint64_t ms, id;
    char keys[KEYS + 1];
    char rest[128]; /* Rows of filters, then users. */
    char said[2 * BACKUP_PROBLEM_BYTES];
};

static struct series ours, theirs;
static char directory[PATH_MAX], context[128];

/* ---- writing ---- */

static void bytes_put(const char *name, const void *bytes, size_t len)
{
    int fd = open(name, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

    assert_int_equal(write(fd, bytes, len), len);
    assert_int_equal(ftruncate(fd, (off_t)len), 0);
    (void)close(fd);
}

static void file_put(const struct file *f)
{
    bytes_put(f->name, f->bytes, f->len);
}

static void series_put(const struct series *s)
{
    for (int i = 0; i < s->files_count; i++) {
        file_put(&s->files[i]);
    }
}

static void row_write(struct series *s, struct backup_writer *w, const char *word)
{
    struct backup_line l = {.key = kv_mem(word + 1, 1), .rev = 1};
    struct buf row;

    buf_init(&row, FILE_BYTES);
    if (word[0] == '@' && word[1] != '\0') {
        user_encode(&row, &(struct user){.connections_max = (uint32_t)(word[3] - '0')});
        l.kind = BACKUP_USER;
        l.value = kv_mem(row.data, row.len);
    } else if (word[0] == '#' && word[2] != '\0') {
        l.kind = BACKUP_FILTER;
        l.part = (uint64_t)(word[3] - '0');
        l.value = kv_str(word + 4);
    } else if (word[0] == '@' || word[0] == '#') {
        l.kind = word[0] == '@' ? BACKUP_USERS_RESET : BACKUP_FILTER_RESET;
    } else if (word[0] == '-') {
        l.kind = BACKUP_GONE;
        s->keys[word[1] - 'a'] = '.';
    } else {
        l.kind = BACKUP_KEY;
        l.key = kv_mem(word, 1);
        l.value = kv_str(word + 2);
        s->keys[word[0] - 'a'] = word[2];
    }
    backup_write_line(w, &l);
    buf_close(&row);
}

static void point_write(struct series *s, struct file *f, struct backup_writer *w,
                        uint64_t after_ms)
{
    struct backup_end end = {.moment_ms = s->ms + after_ms - TOOK_MS,
                             .took_us = TOOK_MS * 1000,
                             .w = "1",
                             .after = s->link,
                             .pos = kv_str(f->last < f->first ? "pos" : "")};

    s->ms += after_ms;
    if (f->is_base) {
        end.link = s->link = after_ms == 0 ? s->link : s->ms;
        backup_write_end(w, &end);
    } else {
        s->link = backup_write_point(w, &end);
    }
    if (after_ms == 0) {
        f->first--;
    } else {
        struct point *p = &s->points[s->points_count++];

        *p = (struct point){.ms = s->ms, .end = w->out->len - 1};
        memcpy(p->keys, s->keys, sizeof p->keys);
    }
    f->last = s->points_count - 1;
}

static void file_make(struct series *s, const char *script, uint64_t cluster)
{
    struct file *f = &s->files[s->files_count++];
    char words[256], time[BACKUP_TIME_BYTES], *rest = words;
    struct backup_writer w;
    struct buf b;

    (void)snprintf(words, sizeof words, "%s", script);
    f->is_base = strcmp(strsep(&rest, " "), "base") == 0;
    f->first = s->points_count;
    f->last = f->first - 1;
    buf_init(&b, FILE_BYTES);
    backup_write_header(&w, &b,
                        &(struct backup_header){.level = LEVEL_PROGRESS,
                                                .id = s->ms,
                                                .cluster = cluster,
                                                .every_ms = EVERY_MS,
                                                .after = f->is_base ? 0 : s->link});
    for (int i = 0; f->is_base && i < KEYS; i++) {
        if (s->keys[i] != '.') {
            row_write(s, &w, (char[]){(char)('a' + i), '=', s->keys[i], '\0'});
        }
    }
    for (const char *word; (word = strsep(&rest, " ")) != NULL;) {
        if (word[0] == '+') {
            point_write(s, f, &w, strtoull(word, NULL, 10));
        } else if (strcmp(word, "torn") == 0) {
            buf_append(&b, "{\"point\":\"20", 12);
        } else {
            row_write(s, &w, word);
        }
    }
    memcpy(s->keys, s->points[f->last].keys, sizeof s->keys);
    (void)snprintf(f->name, sizeof f->name, "%s-%.7s.jsonl",
                   backup_time_name(s->points[f->first].ms, time), words);
    assert_int_equal(b.error, 0);
    f->len = b.len;
    memcpy(f->bytes, b.data, b.len);
    buf_close(&b);
}

static void series_make(struct series *s, const char *const *scripts, uint64_t cluster,
                        uint64_t from_ms)
{
    *s = (struct series){.ms = from_ms, .keys = "......"};
    for (; *scripts != NULL; scripts++) {
        file_make(s, *scripts, cluster);
    }
}

/* ---- reading ---- */

/* Sends stderr to `said` until said_end(). */
static FILE *said_begin(struct outcome *o)
{
    FILE *before = stderr;

    stderr = fmemopen(o->said, sizeof o->said - 1, "w");
    return before;
}

static void said_end(FILE *before)
{
    (void)fclose(stderr);
    stderr = before;
}

static void rest_add(struct outcome *o, char kind, const void *name, uint64_t number,
                     struct kv_view value)
{
    size_t len = strlen(o->rest);

    (void)snprintf(o->rest + len, sizeof o->rest - len, "%c%.1s=%d%.*s ", kind,
                   (const char *)name, (int)number, (int)value.len,
                   (const char *)value.data);
}

static int line_take(void *ctx, const struct backup_line *l)
{
    struct outcome *o = ctx;
    size_t key = (size_t)(*(const char *)l->key.data - 'a');

    if (l->kind == BACKUP_FILTER) {
        rest_add(o, '#', l->key.data, l->part, l->value);
        return CTL_OK;
    }
    /* Each key must come once, and before all rows. */
    if (key >= KEYS || o->keys[key] != '.' || l->value.len != 1 || o->rest[0] != '\0') {
        return CTL_NO;
    }
    o->keys[key] = *(const char *)l->value.data;
    return CTL_OK;
}

static struct outcome load(uint64_t at_ms)
{
    int fd = open(".", O_RDONLY | O_CLOEXEC);
    struct outcome o = {.keys = "......"};
    FILE *before = said_begin(&o);
    char at[BACKUP_TIME_BYTES];
    struct ctl ctl = {0};
    struct user_item item;
    struct source s;
    struct user u;

    arena_init(&ctl.arena, 16 * 1024, 0);
    if (at_ms != LATEST) {
        ctl.given = CTL_BIT(AT);
        ctl.values[CTL_OPT_AT] = backup_time_text(at_ms, at);
    }
    o.status = source_open(&s, &ctl, ".", fd, kv_nil());
    o.status = o.status != CTL_OK ? o.status : source_walk(&s, line_take, &o);
    for (struct kv_bytes table = buf_bytes(&s.users);
         user_item_next(&table, &item) && user_decode(item.row, &u);) {
        rest_add(&o, '@', item.name.data, u.connections_max, kv_str(""));
    }
    o.ms = source_time_ms(&s);
    o.id = s.header.id;
    source_close(&s);
    arena_close(&ctl.arena);
    (void)close(fd);
    said_end(before);
    return o;
}

static uint64_t ms_of(int point)
{
    return ours.points[point].ms;
}

static bool is_point(const struct outcome *o, int point)
{
    return o->status == CTL_OK && o->ms == ms_of(point) &&
           strcmp(o->keys, ours.points[point].keys) == 0;
}

/* True if the message suggests this point; -1: that it has none to suggest. */
static bool names(const struct outcome *o, int point)
{
    char wanted[64] = "No earlier", time[BACKUP_TIME_BYTES];

    if (point >= 0) {
        (void)snprintf(wanted, sizeof wanted, "--at %s",
                       backup_time_text(ms_of(point), time));
    }
    return strstr(o->said, wanted) != NULL;
}

static void outcome_check(const struct outcome *o, bool is_right, int point)
{
    if (!is_right) {
        fail_msg("%s: for point %d: status %d, keys %s, %s", context, point, o->status,
                 o->keys, o->said);
    }
}

static void assert_loads(uint64_t at_ms, int point)
{
    struct outcome o = load(at_ms);

    outcome_check(&o, is_point(&o, point), point);
}

static void assert_fails(uint64_t at_ms, int status, int named)
{
    struct outcome o = load(at_ms);

    outcome_check(&o, o.status == status && names(&o, named), named);
}

/* Checks the directory after damage to what `file` holds for `point`. The point before
 * and the points from the next base on must load. With `may_be_harmless`, the others
 * may load too, but then with the right state. */
static void assert_damage_is_contained(int file, int point, bool may_be_harmless)
{
    int base = file + 1, last;
    struct outcome o;

    if (file == BRIDGED_BASE) {
        assert_loads(ms_of(point) + 1, point);
        assert_loads(ms_of(point + 1), point + 1);
        return;
    }
    while (base < ours.files_count && !ours.files[base].is_base) {
        base++;
    }
    last = base < ours.files_count ? ours.files[base].first - 1 : LAST_POINT;
    if (point <= last) {
        o = load(last == LAST_POINT ? LATEST : ms_of(last));
        outcome_check(&o,
                      (o.status == CTL_DATA && names(&o, point - 1)) ||
                          (may_be_harmless && is_point(&o, last)),
                      last);
    }
    if (point > 0) {
        assert_loads(ms_of(point - 1), point - 1);
    }
    if (last < LAST_POINT) {
        assert_loads(ms_of(last + 1), last + 1);
    }
}

/* Returns the first point that needs the byte at `offset`; f->last + 1 for none. */
static int point_at(const struct file *f, size_t offset)
{
    int point = f->first;

    while (!f->is_base && point <= f->last && ours.points[point].end < offset) {
        point++;
    }
    return point;
}

/* Checks that no time gives a wrong state, and that errors suggest a usable point. That
 * may be the point of a base of another backup, if it lies between two files. */
static void assert_never_wrong(void)
{
    char foreign[64], time[BACKUP_TIME_BYTES];

    (void)snprintf(foreign, sizeof foreign, "--at %s",
                   backup_time_text(theirs.points[0].ms, time));
    for (int point = 0; point <= LAST_POINT; point++) {
        struct outcome o = load(point == LAST_POINT ? LATEST : ms_of(point));
        int named = LAST_POINT;

        if (is_point(&o, point) ||
            (o.status == CTL_DATA && strstr(o.said, foreign) != NULL)) {
            continue;
        }
        while (named >= 0 && !names(&o, named)) {
            named--;
        }
        outcome_check(&o, o.status == CTL_DATA && names(&o, named), point);
        if (named >= 0) {
            assert_loads(ms_of(named), named);
        }
    }
}

/* ---- choosing a point ---- */

static void a_time_gives_the_last_point_that_ended_by_then(void **state)
{
    uint64_t ids[POINTS_MAX];

    (void)state;
    for (int point = 0; point <= LAST_POINT; point++) {
        bool follows_gap = point == 0 || point == 7 || point == 8;

        assert_loads(ms_of(point), point);
        if (!follows_gap) { /* Within the point's interval, and at the tolerance. */
            assert_loads(ms_of(point) - 1, point - 1);
            assert_loads(ms_of(point - 1) + 1, point - 1);
        }
        ids[point] = load(ms_of(point)).id;
        for (int other = 0; other < point; other++) {
            assert_int_not_equal(ids[other], ids[point]);
        }
    }
    assert_loads(LATEST, LAST_POINT);
    assert_loads(ms_of(LAST_POINT) + TOLERANCE_MS, LAST_POINT);
    assert_int_equal(load(LATEST).id, ids[LAST_POINT]);
}

static void a_time_without_a_point_is_refused(void **state)
{
    (void)state;
    assert_fails(0, CTL_REFUSED, 0);
    assert_fails(ms_of(0) - 1, CTL_REFUSED, 0);
    for (int point = 6; point <= 7; point++) { /* An outage, and a gap. */
        assert_fails(ms_of(point) + 1, CTL_REFUSED, point);
        assert_fails(ms_of(point + 1) - 1, CTL_REFUSED, point + 1);
    }
    assert_fails(ms_of(LAST_POINT) + TOLERANCE_MS + 1, CTL_REFUSED, LAST_POINT);
}

static void later_rows_of_users_and_filters_replace_earlier_ones(void **state)
{
    static const char *const scripts[] = {
        "base e=0 f=0 @u=1 @v=1 #e=0a #f=0a #f=1a +1",
        "changes @v=2 @w=2 #f=1b +10000 #f=2c f=2 +10000",
        "changes @ @v=3 #f=0d +10000 #f #f=1e +10000 @ #e +10000 #f @x=1 torn",
        NULL,
    };
    static const char *const wanted[] = {
        "#e=0a #f=0a #f=1a @u=1 @v=1 ",
        "#e=0a #f=0a #f=1b @u=1 @v=2 @w=2 ",
        "#e=0a #f=0a #f=1b #f=2c @u=1 @v=2 @w=2 ",
        "#e=0a #f=1b #f=2c #f=0d @v=3 ",
        "#e=0a #f=1e @v=3 ",
        "#f=1e ",
    };

    (void)state;
    series_make(&ours, scripts, CLUSTER, FIRST_MS + 1000 * 1000);
    series_put(&ours);
    for (int point = 0; point < ours.points_count; point++) {
        struct outcome o = load(ms_of(point));

        outcome_check(&o, is_point(&o, point), point);
        assert_string_equal(o.rest, wanted[point]);
    }
}

static void line_endings_and_byte_order_marks_are_harmless(void **state)
{
    (void)state;
    for (int i = 0; i < ours.files_count; i++) {
        const struct file *f = &ours.files[i];
        struct buf b;

        buf_init(&b, FILE_BYTES);
        buf_append(&b, "\xef\xbb\xbf", 3);
        for (size_t at = 0; at < f->len; at++) {
            buf_append(&b, "\r\n\r", f->bytes[at] == '\n' ? 3 : 0);
            buf_append(&b, f->bytes + at, 1);
        }
        bytes_put(f->name, b.data, b.len);
        buf_close(&b);
    }
    for (int point = 0; point <= LAST_POINT; point++) {
        assert_loads(point == LAST_POINT ? LATEST : ms_of(point), point);
    }
}

/* ---- damage ---- */

static void a_truncated_newest_file_gives_its_last_complete_point(void **state)
{
    const struct file *f = &ours.files[NEWEST];

    (void)state;
    for (size_t len = 0; len < f->len; len++) {
        int point = point_at(f, len + 1) - 1; /* A point needs no line ending. */

        (void)snprintf(context, sizeof context, "%zu bytes", len);
        bytes_put(f->name, f->bytes, len);
        if (point >= f->first) {
            assert_loads(LATEST, point);
        } else if (fault_sample_has(len)) { /* The file's name proves a later point. */
            struct outcome o = load(LATEST);

            outcome_check(&o, is_point(&o, point) && strstr(o.said, "warning") != NULL,
                          point);
        }
    }
}

static void a_truncated_older_file_is_an_error(void **state)
{
    uint64_t cases = 0;

    (void)state;
    for (int i = 0; i < NEWEST; i++) {
        const struct file *f = &ours.files[i];
        size_t needed = f->is_base ? f->len - 1 : ours.points[f->last].end;

        for (size_t len = 0; len < needed; len++) {
            if (fault_sample_has(cases++)) {
                (void)snprintf(context, sizeof context, "file %d, %zu bytes", i, len);
                bytes_put(f->name, f->bytes, len);
                assert_damage_is_contained(i, point_at(f, len + 1), false);
            }
        }
        file_put(f);
    }
}

/* Overwrites `len` bytes of a file, and checks the directory. */
static void overwrite_check(int file, size_t at, size_t len, uint8_t with)
{
    const struct file *f = &ours.files[file];
    const size_t last_line =
        (size_t)((const uint8_t *)memrchr(f->bytes, '{', f->len) - f->bytes);
    struct file damaged = *f;
    int point = point_at(f, at);

    (void)snprintf(context, sizeof context, "file %d, %zu times %d at %zu", file, len,
                   with, at);
    memset(damaged.bytes + at, with, len);
    file_put(&damaged);
    if (point > f->last) { /* Only the torn end is damaged. */
        assert_damage_is_contained(file, f->last + 1, true);
    } else if (file == NEWEST && with == '\0' && at + len > last_line) {
        /* A power loss during the last write can leave NULs there. */
        assert_loads(LATEST, point - 1);
    } else {
        assert_damage_is_contained(file, point, false);
    }
}

static void every_changed_byte_is_an_error(void **state)
{
    uint64_t cases = 0;

    (void)state;
    for (int i = 0; i <= NEWEST; i++) {
        const struct file *f = &ours.files[i];

        for (size_t at = 0; at < f->len; at++) {
            const uint8_t bytes[] = {f->bytes[at] ^ (uint8_t)(1 << at % 8), '\n', '\0'};

            for (size_t k = 0; k < sizeof bytes; k++) {
                /* Line endings are few, and separate the points from their rows. */
                if (bytes[k] != f->bytes[at] &&
                    (f->bytes[at] == '\n' || fault_sample_has(cases++))) {
                    overwrite_check(i, at, 1, bytes[k]);
                }
            }
        }
        file_put(f);
    }
}

static void a_zeroed_block_is_an_error(void **state)
{
    const size_t block = 64;
    uint64_t cases = 0;

    (void)state;
    for (int i = 0; i <= NEWEST; i++) {
        const struct file *f = &ours.files[i];

        for (size_t at = 0; at < f->len; at += 7) {
            if (fault_sample_has(cases++)) {
                overwrite_check(i, at, KV_MIN(block, f->len - at), '\0');
            }
        }
        file_put(f);
    }
}

static void a_missing_file_is_an_error(void **state)
{
    (void)state;
    for (int i = 0; i < NEWEST; i++) {
        (void)snprintf(context, sizeof context, "without file %d", i);
        assert_int_equal(unlink(ours.files[i].name), 0);
        assert_damage_is_contained(i, ours.files[i].first, false);
        file_put(&ours.files[i]);
    }
}

static void an_older_base_replaces_a_damaged_one(void **state)
{
    const struct file *f = &ours.files[BRIDGED_BASE];
    uint64_t id = load(ms_of(f->first)).id;

    (void)state;
    bytes_put(f->name, f->bytes, f->len / 2);
    for (int i = NEWEST; i > BRIDGED_BASE; i--) { /* In the end, it is the newest. */
        assert_non_null(strstr(load(ms_of(f->first) + 1).said, "warning"));
        assert_int_equal(unlink(ours.files[i].name), 0);
    }
    assert_loads(LATEST, f->first);
    assert_non_null(strstr(load(LATEST).said, "warning"));
    assert_int_equal(load(LATEST).id, id);
}

static void swapped_and_duplicated_files_give_no_wrong_state(void **state)
{
    uint64_t cases = 0;

    (void)state;
    for (int i = 0; i <= NEWEST; i++) {
        for (int k = 0; k <= NEWEST; k++) {
            const struct file *a = &ours.files[i], *b = &ours.files[k];

            if (i == k || !fault_sample_has(cases++)) {
                continue;
            }
            (void)snprintf(context, sizeof context, "file %d as file %d", i, k);
            bytes_put(b->name, a->bytes, a->len);
            assert_never_wrong();
            bytes_put(a->name, b->bytes, b->len);
            assert_never_wrong();
            file_put(a);
            file_put(b);
        }
    }
}

static void an_old_file_with_the_newest_name_is_an_error(void **state)
{
    (void)state;
    for (int i = 0; i <= NEWEST; i++) {
        const struct file *f = &ours.files[i];
        const char *name = f->is_base ? "20300101T000000.000Z-base.jsonl"
                                      : "20300101T000000.000Z-changes.jsonl";

        bytes_put(name, f->bytes, f->len);
        assert_fails(LATEST, CTL_DATA, LAST_POINT);
        assert_int_equal(unlink(name), 0);
    }
}

static void files_of_another_backup_give_no_wrong_state(void **state)
{
    static const char *const scripts[] = {"base f=x +1", "changes f=y +2", NULL};

    (void)state;
    for (int point = 0; point < LAST_POINT; point++) {
        for (int i = 0; i < 2; i++) {
            const struct file *f = &theirs.files[i];

            if (point < LAST_POINT - 1 &&
                !fault_sample_has((uint64_t)(2 * point + i))) {
                continue;
            }
            (void)snprintf(context, sizeof context, "file %d after point %d", i, point);
            series_make(&theirs, scripts, CLUSTER, ms_of(point) + 100);
            file_put(f);
            assert_never_wrong();
            assert_int_equal(unlink(f->name), 0);
        }
    }
}

static void two_clusters_need_an_exact_point(void **state)
{
    static const char *const scripts[] = {"base f=x +1", "changes f=y +2", NULL};

    (void)state;
    series_make(&theirs, scripts, CLUSTER + 1, ms_of(LAST_POINT) + 100);
    series_put(&theirs);
    assert_int_equal(load(LATEST).status, CTL_DATA);
    assert_fails(ms_of(2) + 1, CTL_DATA, 2);
    assert_loads(ms_of(LAST_POINT), LAST_POINT);
    assert_string_equal(load(theirs.points[1].ms).keys, ".....y");
}

/* ---- retention ---- */

/* Returns the numbers of the files that remain. */
static const char *prune(uint64_t from_ms, bool is_done_wanted)
{
    static char left[FILES_MAX + 1];
    struct outcome o = {0};
    FILE *before = said_begin(&o);
    struct backup_dir d;
    bool is_done = false;
    size_t count = 0;

    o.status = backup_dir_open(&d, NULL, "./");
    backup_dir_unlock(&d);
    o.status = o.status != CTL_OK ? o.status
                                  : backup_dir_prune(&d, CLUSTER, from_ms, &is_done);
    backup_dir_close(&d);
    said_end(before);
    assert_int_equal(o.status, CTL_OK);
    assert_int_equal(is_done, is_done_wanted);
    for (int i = 0; i < ours.files_count; i++) {
        left[count] = (char)('0' + i);
        count += access(ours.files[i].name, F_OK) == 0;
    }
    left[count] = '\0';
    return left;
}

static void pruning_keeps_the_period_and_other_files(void **state)
{
    static const char *const others[] = {
        "kvd-20200101T000000.000Z-00000000000000c1.jsonl",
        "20200101T000000.000Z-base.jsonl.gz", "20200101T000000Z-base.jsonl",
        "base.part"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(others); i++) {
        bytes_put(others[i], "", 0);
    }
    assert_string_equal(prune(0, true), "0123456");
    assert_string_equal(prune(ms_of(4) - 1, true), "0123456");
    assert_string_equal(prune(ms_of(4), true), "3456");
    assert_string_equal(prune(ms_of(8) - 1, true), "3456");
    for (int point = 4; point <= LAST_POINT; point++) {
        assert_loads(ms_of(point), point);
    }
    assert_string_equal(prune(2 * FIRST_MS, true), "56");
    assert_loads(LATEST, LAST_POINT);
    for (size_t i = 0; i < KV_ARRAY_COUNT(others); i++) {
        assert_int_equal(access(others[i], F_OK), 0);
    }
}

static void pruning_spares_the_files_of_another_cluster(void **state)
{
    static const char *const scripts[] = {"base f=x +1", "changes f=y +2", NULL};

    (void)state;
    series_make(&theirs, scripts, CLUSTER + 1, FIRST_MS - 100 * 1000);
    series_put(&theirs);
    assert_string_equal(prune(ms_of(8), true), "56");
    assert_string_equal(load(theirs.points[1].ms).keys, ".....y");
}

static void pruning_waits_for_readers(void **state)
{
    struct backup_dir reader;

    (void)state;
    assert_int_equal(backup_dir_open(&reader, NULL, "./"), CTL_OK);
    assert_string_equal(prune(ms_of(8), false), "0123456");
    backup_dir_close(&reader);
    assert_string_equal(prune(ms_of(8), true), "56");
}

static void pruning_spares_a_directory_that_was_moved(void **state)
{
    struct backup_dir dir;
    bool is_done;

    (void)state;
    assert_int_equal(symlink(".", "link"), 0);
    assert_int_equal(backup_dir_open(&dir, NULL, "link/"), CTL_OK);
    assert_true(unlink("link") == 0 && mkdir("link", 0700) == 0);
    assert_int_equal(backup_dir_prune(&dir, CLUSTER, ms_of(8), &is_done), CTL_OK);
    assert_int_equal(access(ours.files[0].name, F_OK), 0);
    backup_dir_close(&dir);
}

static void a_period_between_files_adds_a_limited_age(void **state)
{
    /* At the last point the bases are 30, 150.001 and 190.001 s old, since only half of
     * the gap of 20 s counts. */
    static const struct {
        uint64_t later_ms, keep_ms, wait_ms;
        int point; /* -1: none. */
    } rows[] = {{0, 30000, 30000, 8},   {0, 30001, 1, 4},   {0, 150001, 120001, 4},
                {0, 150002, 1, 0},      {0, 190002, 1, -1}, {FIRST_MS, 40000, 40000, 8},
                {FIRST_MS, 40001, 1, 4}};
    struct backup_dir dir;
    uint64_t wait_ms;

    (void)state;
    assert_int_equal(backup_dir_open(&dir, NULL, "./"), CTL_OK);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t ms = backup_dir_expired_ms(&dir, ms_of(LAST_POINT) + rows[i].later_ms,
                                            rows[i].keep_ms, EVERY_MS, &wait_ms);

        assert_int_equal(ms, rows[i].point < 0 ? 0 : ms_of(rows[i].point));
        assert_int_equal(wait_ms, rows[i].wait_ms);
    }
    assert_int_equal(backup_dir_expired_ms(&dir, ms_of(0) - 1, 1, EVERY_MS, &wait_ms),
                     0);
    backup_dir_close(&dir);
}

static bool turn_count(void *ctx)
{
    return --*(int *)ctx > 0;
}

static void pruning_gives_turns_and_stops_when_one_fails(void **state)
{
    struct backup_dir dir;
    bool is_done;
    int turns = 1;

    (void)state;
    assert_int_equal(backup_dir_open(&dir, NULL, "./"), CTL_OK);
    dir.turn = (struct backup_turn){turn_count, &turns};
    assert_int_equal(backup_dir_prune(&dir, CLUSTER, ms_of(8), &is_done), CTL_OK);
    assert_int_equal(access(ours.files[0].name, F_OK), 0);
    turns = 1000;
    assert_int_equal(backup_dir_prune(&dir, CLUSTER, ms_of(8), &is_done), CTL_OK);
    assert_int_equal(access(ours.files[0].name, F_OK), -1);
    assert_in_range(turns, 1, 999);
    backup_dir_close(&dir);
}

static void pruning_keeps_an_older_base_for_a_damaged_one(void **state)
{
    (void)state;
    bytes_put(ours.files[BRIDGED_BASE].name, "", 0);
    assert_string_equal(prune(ms_of(5), true), "0123456");
    assert_loads(ms_of(5), 5);

    file_put(&ours.files[BRIDGED_BASE]);
    bytes_put(ours.files[GAP_BASE].name, "", 0);
    assert_string_equal(prune(2 * FIRST_MS, true), "3456");
    assert_loads(ms_of(7), 7);
}

/* ---- setup ---- */

static int setup(void **state)
{
    const char *tmp = getenv("TMPDIR");

    (void)state;
    (void)snprintf(directory, sizeof directory, "%s/kvctl-test-XXXXXX",
                   tmp != NULL ? tmp : "/tmp");
    assert_true(mkdtemp(directory) != NULL && chdir(directory) == 0);
    context[0] = '\0';
    theirs = (struct series){0};
    series_make(&ours, usual, CLUSTER, FIRST_MS);
    series_put(&ours);
    return 0;
}

static int entry_remove(const char *path, const struct stat *st, int kind,
                        struct FTW *at)
{
    (void)st, (void)kind, (void)at;
    return remove(path);
}

static int teardown(void **state)
{
    (void)state;
    return chdir("/") != 0 ? -1
                           : nftw(directory, entry_remove, 2, FTW_DEPTH | FTW_PHYS);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TEST(a_time_gives_the_last_point_that_ended_by_then),
        TEST(a_time_without_a_point_is_refused),
        TEST(later_rows_of_users_and_filters_replace_earlier_ones),
        TEST(line_endings_and_byte_order_marks_are_harmless),
        TEST(a_truncated_newest_file_gives_its_last_complete_point),
        TEST(a_truncated_older_file_is_an_error),
        TEST(every_changed_byte_is_an_error),
        TEST(a_zeroed_block_is_an_error),
        TEST(a_missing_file_is_an_error),
        TEST(an_older_base_replaces_a_damaged_one),
        TEST(swapped_and_duplicated_files_give_no_wrong_state),
        TEST(an_old_file_with_the_newest_name_is_an_error),
        TEST(files_of_another_backup_give_no_wrong_state),
        TEST(two_clusters_need_an_exact_point),
        TEST(pruning_keeps_the_period_and_other_files),
        TEST(pruning_spares_the_files_of_another_cluster),
        TEST(pruning_waits_for_readers),
        TEST(pruning_spares_a_directory_that_was_moved),
        TEST(a_period_between_files_adds_a_limited_age),
        TEST(pruning_gives_turns_and_stops_when_one_fails),
        TEST(pruning_keeps_an_older_base_for_a_damaged_one),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
#ifdef __SANITIZE_ADDRESS__ /* It is slow at allocating the readers' large buffers. */
    (void)setenv("KV_TEST_SAMPLE", "50", 0);
#endif
    step_size_set(300); /* Some files get a checksum line. */
    return cmocka_run_group_tests_name("client/kvctl_backup_dir", tests, NULL, NULL);
}
