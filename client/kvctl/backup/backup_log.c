/* client/kvctl/backup/backup_log.c - `backup log`: how the keys of a prefix differ from
 * one recovery point to the next.
 *
 * It compares states instead of counting lines, because a deletion in a gap has no
 * line, and a line may delete a key that no point has. A second reader follows the walk
 * from point to point, so it sees only verified lines. */
#include <stdio.h>
#include <unistd.h>

#include "client/kvctl/backup/commands.h"
#include "client/kvctl/backup/restore.h"
#include "common/base/hash.h"
#include "common/base/prefetch.h"
#include "common/base/step_size.h"

enum {
    LOG_CELLS_MIN = 1024,
};

enum change {
    DELETED,
    CHANGED,
    ADDED,
    SAME
};

static const char *const change_names[SAME] = {"deleted", "changed", "added"};

/* A state is a hash of the value and of whether it has a TTL; 0: the key is absent. */
struct cell {
    uint64_t key;         /* A hash; 0: the cell is free. */
    uint64_t point;       /* The number of the point that last wrote the key. */
    uint32_t before, now; /* The states before and at that point. */
};

struct name {
    uint64_t hash; /* 0: there is no key. */
    size_t len;
    uint8_t bytes[KV_KEY_BYTES_MAX];
};

/* The keys with one kind of change at the current point. */
struct changes {
    uint64_t count;
    struct name example;
};

struct log {
    struct ctl *ctl;
    struct kv_view prefix;
    struct backup_dir dir;
    struct backup_walk walk;
    struct backup_reader reader;
    size_t file; /* The reader's, if `fd` is open. */
    int fd;
    char path[PATH_MAX];
    struct cell *cells; /* A hash table with linear probing. */
    size_t cells_count, cells_used;
    struct name held; /* The key of the line that is not applied yet. */
    uint32_t held_state;
    uint64_t point, keys;
    struct changes changes[SAME + 1]; /* The last element is never read. */
    struct backup_end before;         /* The previous point. */
    bool has_printed, has_problem;
    int status;
};

/* ---- the states of keys ---- */

static size_t cell_home(size_t count, uint64_t key)
{
    return (size_t)((key >> 32) * count >> 32);
}

/* Returns the key's cell, or the free cell where it belongs. */
static struct cell *cell_find(struct cell *cells, size_t count, uint64_t key)
{
    size_t i = cell_home(count, key);

    while (cells[i].key != 0 && cells[i].key != key) {
        i = i + 1 < count ? i + 1 : 0;
    }
    return &cells[i];
}

/* Rebuilds the table without the keys that neither this point nor the previous one has.
 * Returns false if out of memory. */
static bool cells_rebuild(struct log *l)
{
    size_t kept = l->keys + l->changes[ADDED].count;
    size_t count = kept * 5 / 2 + step_size(LOG_CELLS_MIN) + 1;
    struct cell *cells = kv_mem_zalloc(count * sizeof *cells);

    if (cells == NULL) {
        return false;
    }
    for (size_t i = 0; i < l->cells_count; i++) {
        const struct cell *c = &l->cells[i];

        if (c->now != 0 || (c->before != 0 && c->point == l->point)) {
            *cell_find(cells, count, c->key) = *c;
        }
    }
    kv_mem_free(l->cells);
    l->cells = cells;
    l->cells_count = count;
    l->cells_used = kept;
    return true;
}

static enum change change_of(const struct cell *c)
{
    return c->before == c->now ? SAME
           : c->now == 0       ? DELETED
           : c->before == 0    ? ADDED
                               : CHANGED;
}

/* `name` is the key, or NULL if it is not known. */
static void cell_set(struct log *l, struct cell *c, uint32_t state,
                     const struct name *name)
{
    struct changes *from, *to;

    if (c->point != l->point) {
        c->before = c->now;
    }
    c->point = l->point;
    from = &l->changes[change_of(c)];
    from->count--;
    if (from->example.hash == c->key) {
        from->example.hash = 0;
    }
    c->now = state;
    to = &l->changes[change_of(c)];
    to->count++;
    if (to->example.hash == 0 && name != NULL) {
        to->example = *name;
    }
}

/* Applies the previous line, and holds this one while its cell is prefetched. Returns
 * false if out of memory. */
static bool line_apply(struct log *l, const struct backup_line *line)
{
    struct name *held = &l->held;

    if (l->cells_used >= l->cells_count * 3 / 4 && !cells_rebuild(l)) {
        return false;
    }
    if (held->hash != 0) {
        struct cell *c = cell_find(l->cells, l->cells_count, held->hash);

        if (c->key == 0) {
            l->cells_used++;
        }
        c->key = held->hash;
        cell_set(l, c, l->held_state, held);
        held->hash = 0;
    }
    if (line->kind == BACKUP_KEY || line->kind == BACKUP_GONE) {
        uint64_t value =
            kv_hash64_seed(line->value.data, line->value.len, line->until_ms != 0);

        held->hash = kv_hash64(line->key.data, line->key.len) | 1;
        kv_prefetch(&l->cells[cell_home(l->cells_count, held->hash)],
                    4 * sizeof *l->cells);
        held->len = line->key.len;
        memcpy(held->bytes, line->key.data, line->key.len);
        l->held_state = line->kind == BACKUP_GONE ? 0 : (uint32_t)value | 1;
    }
    return true;
}

/* ---- reading ---- */

static void file_close(struct log *l)
{
    backup_reader_close(&l->reader);
    if (l->fd >= 0) {
        (void)close(l->fd);
    }
}

/* Applies the lines up to the point that the walk has just verified. */
static int point_read(struct log *l)
{
    const struct backup_dir_file *file = &l->dir.files[l->walk.file];
    struct backup_line line = {.kind = BACKUP_HEADER};
    bool is_read = true;

    if (l->fd < 0 || l->file != l->walk.file) {
        file_close(l);
        l->file = l->walk.file;
        l->fd = backup_dir_file_open(&l->dir, file, l->path);
        is_read = backup_reader_open(&l->reader, l->fd, kv_nil());
        l->reader.prefix = l->prefix;
        l->reader.skips_filters = true;
    }
    for (size_t i = 0; file->is_base && i < l->cells_count; i++) {
        cell_set(l, &l->cells[i], 0, NULL);
    }
    while (is_read && line.kind != BACKUP_POINT && line.kind != BACKUP_END) {
        is_read = backup_read(&l->reader, &line);
        if (is_read && !line_apply(l, &line)) {
            return ctl_fail(CTL_DATA,
                            "out of memory; use a prefix that has fewer keys");
        }
    }
    if (!is_read) {
        return ctl_fail(CTL_DATA, "%s: %s", l->path, l->reader.why);
    }
    return CTL_OK;
}

/* ---- output ---- */

static void point_print_json(const struct log *l, const char *before, bool is_gap)
{
    json_t *json = json_object(), *examples = json_object();

    backup_point_json(&l->walk.end, json);
    if (before != NULL) {
        ctl_json_set(json, "before", json_string(before));
    } else {
        ctl_json_set(json, "before", json_null());
    }
    ctl_json_set(json, "gap", json_boolean(is_gap));
    for (int i = 0; i < SAME; i++) {
        const struct changes *c = &l->changes[i];

        ctl_json_set(json, change_names[i], json_integer((json_int_t)c->count));
        if (c->example.hash != 0) {
            ctl_json_bytes(examples, change_names[i],
                           kv_mem(c->example.bytes, c->example.len));
        }
    }
    ctl_json_set(json, "keys", json_integer((json_int_t)l->keys));
    ctl_json_set(json, "examples", examples);
    ctl_json_print(json);
}

static void point_print_text(const struct log *l, const char *before, bool is_gap)
{
    const char *separator = is_gap ? "  in a gap: " : "  ";
    char time[BACKUP_TIME_BYTES];

    printf("%s", backup_time_text(backup_point_ms(&l->walk.end), time));
    if (before == NULL) {
        printf("  %s at the first recovery point\n",
               restore_count(l->ctl, l->keys, "key"));
        return;
    }
    for (int i = 0; i < SAME; i++) {
        const struct changes *c = &l->changes[i];

        if (c->count > 0) {
            printf("%s%llu %s", separator, (unsigned long long)c->count,
                   change_names[i]);
            separator = ", ";
        }
        if (c->example.hash != 0) {
            printf(" (");
            ctl_print_escaped(kv_mem(c->example.bytes, c->example.len));
            printf("%s)", c->count > 1 ? ", ..." : "");
        }
    }
    printf("; before%s: --at %s\n", source_time_remark(l->ctl, &l->before), before);
}

static void on_point(struct backup_walk *w, bool is_next)
{
    struct log *l = w->ctx;
    const struct changes *c = l->changes;
    char time[BACKUP_TIME_BYTES];
    const char *before = NULL;

    if (l->point > 0) {
        before = backup_time_text(backup_point_ms(&l->before), time);
    }
    l->point++;
    memset(l->changes, 0, sizeof l->changes);
    l->status = point_read(l);
    l->keys += c[ADDED].count - c[DELETED].count;
    if (l->status == CTL_OK &&
        c[DELETED].count + c[CHANGED].count + c[ADDED].count > 0) {
        bool is_gap = before != NULL && !is_next;

        if (l->ctl->format == CTL_JSON) {
            point_print_json(l, before, is_gap);
        } else {
            point_print_text(l, before, is_gap);
        }
        l->has_printed = true;
        l->status = ctl_flush(CTL_OK);
    }
    if (l->status != CTL_OK) {
        w->until_ms = 0; /* Ends the walk. */
    }
    l->before = w->end;
}

static void on_problem(struct backup_walk *w, const char *problem)
{
    struct log *l = w->ctx;
    char word[BACKUP_WORD_BYTES];

    ctl_say("%s. The log omits unusable recovery points; see: kvctl backup list %s",
            problem, backup_path_word(l->dir.path, word));
    l->has_problem = true;
}

static int log_run(struct log *l)
{
    char time[BACKUP_TIME_BYTES];

    l->walk = (struct backup_walk){.dir = &l->dir,
                                   .until_ms = UINT64_MAX,
                                   .on_point = on_point,
                                   .on_problem = on_problem,
                                   .ctx = l};
    backup_walk_run(&l->walk, 0);
    if (l->status != CTL_OK || l->has_problem) {
        return CTL_DATA;
    }
    if (l->point == 0) {
        return ctl_fail(
            CTL_DATA,
            "%s has no continuous backup; name the directory of kvctl backup --follow",
            l->dir.path);
    }
    if (!l->has_printed) {
        return ctl_fail(CTL_NO,
                        "no recovery point in %s has a key that begins with \"%s\"",
                        l->dir.path, ctl_escape(l->ctl, l->prefix));
    }
    ctl_say("the log ends at the recovery point %s, with %s",
            backup_time_text(backup_point_ms(&l->walk.end), time),
            restore_count(l->ctl, l->keys, "key"));
    return CTL_OK;
}

int ctl_backup_log(struct ctl *ctl)
{
    struct log l = {.ctl = ctl,
                    .prefix = kv_str(ctl->words_count > 2 ? ctl->words[2] : ""),
                    .fd = -1};
    int status = backup_dir_open(&l.dir, ctl, ctl->words[1]);

    if (status == CTL_OK) {
        status = log_run(&l);
    }
    file_close(&l);
    kv_mem_free(l.cells);
    backup_dir_close(&l.dir);
    return status;
}
