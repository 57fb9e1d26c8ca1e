/* client/kvctl/backup/backup_walk.c - finds the recovery points of a continuous backup,
 * and chooses one for a time. */
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include "client/kvctl/backup/backup_dir.h"
#include "client/kvctl/core/out.h"

enum {
    /* A point stands for two intervals and this much longer, as during an election. */
    WALK_SLACK_MS = 30 * 1000,
};

/* The latest time for which the walk's point may be chosen. */
static uint64_t point_lasts_until(const struct backup_walk *w)
{
    return backup_point_ms(&w->end) + 2 * (uint64_t)w->header.every_ms + WALK_SLACK_MS;
}

/* ---- walking ---- */

static void problem_add(struct backup_walk *w, const char *format, ...) KV_PRINTF(2, 3);
static void problem_add(struct backup_walk *w, const char *format, ...)
{
    char text[BACKUP_PROBLEM_BYTES];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (w->problem[0] == '\0') {
        memcpy(w->problem, text, sizeof text);
    }
    if (w->on_problem != NULL) {
        w->on_problem(w, text);
    }
}

/* The file at `path` expects another point before it than the last one visited. */
static void link_mismatch(struct backup_walk *w, const char *path)
{
    char before[PATH_MAX];

    if (w->end.link == 0) {
        problem_add(w, "the base before %s is missing", path);
        return;
    }
    backup_dir_file_path(w->dir, &w->dir->files[w->file], before);
    problem_add(w, "a file is missing between %s and %s, or the former is incomplete",
                before, path);
}

static void overlap_add(struct backup_walk *w, size_t index)
{
    char path[PATH_MAX];

    backup_dir_file_path(w->dir, &w->dir->files[index], path);
    problem_add(
        w,
        "%s: an earlier file has later recovery points, so one of them belongs to "
        "another backup",
        path);
}

/* Visits the point that `r` has just read in file `index`, unless it ends the walk. */
static void point_visit(struct backup_walk *w, size_t index,
                        const struct backup_reader *r)
{
    struct backup_dir_file *file = &w->dir->files[index];
    uint64_t point_ms = backup_point_ms(&r->end);
    bool is_repeated = r->end.link == w->end.link;
    bool is_next = !file->is_base && point_ms <= point_lasts_until(w);

    if (point_ms > w->until_ms) {
        w->next_ms = point_ms;
        w->is_next = is_next;
        return;
    }
    file->lines = r->tally.lines;
    file->bytes = r->tally.bytes;
    file->hash = r->tally.hash;
    w->header = r->header;
    w->end = r->end;
    w->end.pos.data = memcpy(w->pos, r->end.pos.data, r->end.pos.len);
    if (file->is_base) {
        w->base = index;
    }
    w->file = index;
    w->problem[0] = '\0';
    w->is_broken = false;
    if (w->on_point != NULL && !is_repeated) {
        w->on_point(w, is_next);
    }
}

/* A damaged base does not break the change files around it. */
static void base_read(struct backup_walk *w, size_t index, struct backup_reader *r,
                      const char *path)
{
    struct backup_line line = {.kind = BACKUP_HEADER};

    while (line.kind != BACKUP_END) {
        if (!backup_read(r, &line)) {
            problem_add(w, "%s: %s", path, r->why);
            return;
        }
        if (r->header.every_ms == 0 || r->header.after != 0) {
            problem_add(w, "%s: not a base of a continuous backup", path);
            return;
        }
    }
    if (backup_point_ms(&r->end) != w->dir->files[index].first_ms) {
        problem_add(w, "%s: its name is not the time of its recovery point", path);
        return;
    }
    if (backup_point_ms(&r->end) < backup_point_ms(&w->end)) {
        overlap_add(w, index);
        return;
    }
    if (w->end.link != 0 && w->problem[0] == '\0' && r->end.after != 0 &&
        r->end.after != w->end.link) {
        link_mismatch(w, path);
    }
    point_visit(w, index, r);
}

/* Returns false if the next change file cannot be used. */
static bool changes_read(struct backup_walk *w, size_t index, struct backup_reader *r,
                         const char *path)
{
    struct backup_line line;
    char why[sizeof r->why];
    bool is_read = backup_read(r, &line);

    if (is_read && (r->header.after == 0 || r->header.after != w->end.link)) {
        if (w->problem[0] == '\0') { /* Otherwise its base is the cause. */
            link_mismatch(w, path);
        }
        return false;
    }
    while (is_read && w->next_ms == 0) {
        is_read = backup_read(r, &line);
        if (is_read && line.kind == BACKUP_POINT) {
            point_visit(w, index, r);
        }
    }
    memcpy(why, r->why, sizeof why);
    /* If a later file needs what is missing here, its link does not match. */
    if (is_read || (w->end.link != 0 && (w->file == index || r->is_incomplete) &&
                    backup_reader_is_torn(r))) {
        if (!is_read && w->file != index && index + 1 == w->dir->count) {
            ctl_say("warning: ignoring %s, which ends before its first recovery point",
                    path);
        }
        return true;
    }
    problem_add(w, "%s: %s", path, why);
    return false;
}

static void file_read(struct backup_walk *w, size_t index)
{
    const struct backup_dir_file *file = &w->dir->files[index];
    char path[PATH_MAX];
    int fd = backup_dir_file_open(w->dir, file, path);
    struct backup_reader r;
    bool is_usable = false;

    if (fd < 0) {
        problem_add(w, "%s: cannot be read: %s", path, strerror(errno));
        if (!file->is_base) {
            w->is_broken = true;
        }
        return;
    }
    if (!backup_reader_open(&r, fd, kv_nil())) {
        problem_add(w, "%s: %s", path, r.why);
    } else {
        r.skips_keys = r.skips_filters = true;
        r.turn = w->dir->turn;
        if (file->is_base) {
            base_read(w, index, &r, path);
        } else {
            is_usable = changes_read(w, index, &r, path);
        }
    }
    if (!file->is_base && !is_usable) {
        w->is_broken = true;
    }
    backup_reader_close(&r);
    (void)close(fd);
}

void backup_walk_run(struct backup_walk *w, size_t from)
{
    for (size_t i = from; i < w->dir->count && w->next_ms == 0; i++) {
        const struct backup_dir_file *file = &w->dir->files[i];
        /* The walk has already passed the point of such a base. */
        bool is_spare = file->is_base && w->problem[0] == '\0' &&
                        file->first_ms <= backup_point_ms(&w->end);

        if (file->is_base || !w->is_broken) {
            file_read(w, i);
        }
        if (is_spare) {
            w->problem[0] = '\0';
        }
    }
}

/* ---- choosing ---- */

/* Returns the time of a file's last intact point, regardless of other files. Returns 0
 * if it has none, or if it belongs to `skipped_cluster`. */
static uint64_t last_point_read(const struct backup_dir *dir, size_t index,
                                uint64_t skipped_cluster)
{
    struct backup_line line = {.kind = BACKUP_HEADER};
    char path[PATH_MAX];
    int fd = backup_dir_file_open(dir, &dir->files[index], path);
    struct backup_reader r;
    uint64_t point_ms = 0;
    bool is_open;

    if (fd < 0) {
        return 0;
    }
    is_open = backup_reader_open(&r, fd, kv_nil());
    r.skips_keys = r.skips_filters = true;
    r.turn = dir->turn;
    while (is_open && line.kind != BACKUP_END && backup_read(&r, &line) &&
           r.header.cluster != skipped_cluster) {
        if (line.kind == BACKUP_POINT || line.kind == BACKUP_END) {
            point_ms = backup_point_ms(&r.end);
        }
    }
    backup_reader_close(&r);
    (void)close(fd);
    return point_ms;
}

/* True if a walk that starts at this base would miss later points of an earlier
 * file. */
static bool is_overlapped(const struct backup_dir *dir, size_t base)
{
    size_t before = base;

    while (before > 0 && dir->files[before].is_base) {
        before--;
    }
    return !dir->files[before].is_base &&
           last_point_read(dir, before, 0) > dir->files[base].first_ms;
}

bool backup_walk_find_foreign(const struct backup_walk *w, char out_path[PATH_MAX])
{
    for (size_t i = 0; i < w->dir->count; i++) {
        if (w->dir->files[i].is_base &&
            last_point_read(w->dir, i, w->header.cluster) != 0) {
            backup_dir_file_path(w->dir, &w->dir->files[i], out_path);
            return true;
        }
    }
    return false;
}

void backup_walk_to(struct backup_walk *w, struct backup_dir *dir, uint64_t until_ms)
{
    char skipped[BACKUP_PROBLEM_BYTES] = "";
    size_t from = dir->count;

    *w = (struct backup_walk){.dir = dir};
    while (from-- > 0 && w->end.link == 0) {
        if (from == 0 ||
            (dir->files[from].is_base && dir->files[from].first_ms <= until_ms)) {
            memcpy(skipped, w->problem, sizeof skipped);
            *w = (struct backup_walk){.dir = dir, .until_ms = until_ms};
            if (from > 0 && is_overlapped(dir, from)) {
                overlap_add(w, from);
            } else {
                backup_walk_run(w, from);
            }
        }
    }
    if (skipped[0] != '\0' && w->end.link != 0 && w->problem[0] == '\0') {
        ctl_say("warning: %s; using an older base and its changes instead", skipped);
    }
}

int backup_dir_is_empty(const struct backup_dir *dir)
{
    char word[BACKUP_WORD_BYTES];

    return ctl_fail(
        CTL_DATA,
        "%s is a directory without a continuous backup; name one backup file, "
        "or see: kvctl backup list %s",
        dir->path, backup_path_word(dir->path, word));
}

int backup_walk_choose(struct backup_walk *w, struct backup_dir *dir, uint64_t at_ms)
{
    char at[BACKUP_TIME_BYTES], last[BACKUP_TIME_BYTES], next[BACKUP_TIME_BYTES];
    char path[PATH_MAX], word[BACKUP_WORD_BYTES];

    if (dir->count == 0) {
        return backup_dir_is_empty(dir);
    }
    backup_walk_to(w, dir, at_ms);
    backup_time_text(at_ms == UINT64_MAX ? 0 : at_ms, at);
    backup_time_text(backup_point_ms(&w->end), last);
    backup_time_text(w->next_ms, next);
    if (w->end.link == 0 && w->problem[0] != '\0') {
        return ctl_fail(
            CTL_DATA,
            "%s. No earlier recovery point is usable; see: kvctl backup list %s",
            w->problem, backup_path_word(dir->path, word));
    }
    if (w->end.link == 0) {
        return ctl_fail(
            CTL_REFUSED,
            "%s is before the first recovery point in %s; to use that point: --at %s",
            at, dir->path, next);
    }
    /* An exact time names one point, so other clusters, later damage and gaps do not
     * matter. */
    if (at_ms == backup_point_ms(&w->end)) {
        return CTL_OK;
    }
    if (backup_walk_find_foreign(w, path)) {
        return ctl_fail(
            CTL_DATA,
            "%s belongs to another cluster than the last usable recovery point for "
            "this time; see: kvctl backup list %s. To use that point, of cluster "
            "%016llx: --at %s",
            path, backup_path_word(dir->path, word),
            (unsigned long long)w->header.cluster, last);
    }
    if (w->problem[0] != '\0') {
        return ctl_fail(CTL_DATA,
                        "%s. To use the last usable recovery point before it: --at %s",
                        w->problem, last);
    }
    if (w->next_ms != 0 && !w->is_next) {
        return ctl_fail(
            CTL_REFUSED,
            "%s is in a gap without recovery points in %s; choose one of its ends: "
            "--at %s or --at %s",
            at, dir->path, last, next);
    }
    if (at_ms != UINT64_MAX && at_ms > point_lasts_until(w)) {
        return ctl_fail(
            CTL_REFUSED,
            "%s is after the last recovery point in %s; to use that point: --at %s", at,
            dir->path, last);
    }
    return CTL_OK;
}

void backup_point_json(const struct backup_end *end, json_t *object)
{
    char time[BACKUP_TIME_BYTES];

    ctl_json_set(object, "point",
                 json_string(backup_time_text(backup_point_ms(end), time)));
    ctl_json_set(object, "moment", json_string(backup_time_text(end->moment_ms, time)));
    ctl_json_set(object, "took_us", json_integer((json_int_t)end->took_us));
}
