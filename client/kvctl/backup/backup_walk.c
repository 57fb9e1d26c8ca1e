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
    return backup_point_ms(&w->end) + 2 * (uint64_t)w->head.every_ms + WALK_SLACK_MS;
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
                before + strlen(w->dir->path), path);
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
    w->head = r->head;
    w->end = r->end;
    w->end.pos.data = memcpy(w->pos, r->end.pos.data, r->end.pos.len);
    w->base = file->is_base ? index : w->base;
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
    struct backup_line line = {.kind = BACKUP_HEAD};

    while (line.kind != BACKUP_END) {
        if (!backup_read(r, &line)) {
            problem_add(w, "%s: %s", path, r->why);
            return;
        }
        if (r->head.every_ms == 0 || r->head.after != 0) {
            problem_add(w, "%s: not a base of a continuous backup", path);
            return;
        }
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

    if (is_read && (r->head.after == 0 || r->head.after != w->end.link)) {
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
    if (is_read || (w->file == index && w->end.link != 0 && backup_reader_is_torn(r))) {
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
        w->is_broken |= !file->is_base;
        return;
    }
    if (!backup_reader_open(&r, fd, kv_nil())) {
        problem_add(w, "%s: %s", path, r.why);
    } else {
        r.skips_keys = r.skips_filters = true;
        if (file->is_base) {
            base_read(w, index, &r, path);
        } else {
            is_usable = changes_read(w, index, &r, path);
        }
    }
    w->is_broken |= !file->is_base && !is_usable;
    backup_reader_close(&r);
    (void)close(fd);
}

void backup_walk_run(struct backup_walk *w, size_t from)
{
    for (size_t i = from; i < w->dir->count && w->next_ms == 0; i++) {
        if (w->dir->files[i].is_base || !w->is_broken) {
            file_read(w, i);
        }
    }
}

/* ---- choosing ---- */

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
            backup_walk_run(w, from);
        }
    }
    if (skipped[0] != '\0' && w->end.link != 0 && w->problem[0] == '\0') {
        ctl_say("warning: %s; using an older base and its changes instead", skipped);
    }
}

int backup_dir_is_empty(const struct backup_dir *dir)
{
    return ctl_fail(
        CTL_DATA,
        "%s is a directory without a continuous backup; name one backup file, "
        "or see: kvctl backup list %s",
        dir->path, dir->path);
}

int backup_walk_choose(struct backup_walk *w, struct backup_dir *dir, uint64_t at_ms)
{
    char at[BACKUP_TIME_BYTES], last[BACKUP_TIME_BYTES], next[BACKUP_TIME_BYTES];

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
            w->problem, dir->path);
    }
    if (w->end.link == 0) {
        return ctl_fail(
            CTL_REFUSED,
            "%s is before the first recovery point in %s; to use that point: --at %s",
            at, dir->path, next);
    }
    if (at_ms == backup_point_ms(&w->end)) {
        return CTL_OK;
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
