/* client/kvctl/backup/follow_files.c - writes the bases, change files and recovery
 * points of a continuous backup. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/backup/follow.h"
#include "common/base/step_size.h"
#include "common/util/text.h"

enum {
    CHANGES_BYTES_MIN = 4 * 1024 * 1024, /* Fewer changes never cause a new base. */
    /* A change file is closed at this size, or at this age unless the cluster was
     * idle. */
    FILE_BYTES = 64 * 1024 * 1024,
    FILE_MS = 3600 * 1000,
    /* Locks advance the position without changing a key, and it is large with many
     * groups. Such a position is written only this often. */
    POS_MS = 60 * 1000,
    CLOCK_BEHIND_MS = 1000,
};

/* ---- opening and closing ---- */

static void file_close(struct follow_file *file)
{
    if (file->is_open) {
        backup_out_close(&file->backup.out);
    }
    file->is_open = false;
}

static int file_open(struct follow *f, struct follow_file *file, uint64_t after)
{
    struct backup *b = &file->backup;
    int status;

    file_close(file);
    (void)snprintf(file->part, sizeof file->part, "%s%s.part", f->dir.path,
                   after == 0 ? "base" : "changes");
    status = backup_out_open_part(&b->out, f->ctl, file->part);
    file->is_open = true;
    b->head = f->changes.backup.head;
    b->head.after = after;
    backup_head_renew(b);
    backup_write_head(&b->writer, &b->out.text, &b->head);
    return status;
}

/* Writes and fsyncs all lines. A new file gets the name of the point at `point_ms`. */
static int file_commit(struct follow *f, struct follow_file *file, uint64_t point_ms)
{
    struct backup_out *out = &file->backup.out;
    int status = backup_out_write(out, 0);

    if (out->part != NULL) {
        backup_dir_file_path(&f->dir,
                             &(struct backup_dir_file){.first_ms = point_ms,
                                                       .is_base = file == &f->base},
                             file->path);
        out->path = file->path;
    }
    return status == CTL_OK ? backup_out_end(out, point_ms) : status;
}

/* Begins the change file that continues f->last. */
static int changes_begin(struct follow *f)
{
    struct backup *b = &f->changes.backup;
    int status = file_open(f, &f->changes, f->last.link);

    b->users_rev = 0;
    f->saved.len = 0;
    f->point_lines = b->writer.tally.lines;
    f->file_level = b->head.level;
    f->has_rows = false;
    return status;
}

static void base_close(struct follow *f)
{
    if (f->base.is_open) {
        backup_merge_close(&f->base.backup.merge);
        json_decref(f->base.backup.filters);
    }
    file_close(&f->base);
}

void follow_files_close(struct follow *f)
{
    base_close(f);
    file_close(&f->changes);
    backup_forget(&f->changes.backup);
}

/* ---- bases ---- */

bool follow_base_is_due(const struct follow *f)
{
    uint64_t bytes = f->changes_bytes + f->changes.backup.writer.tally.bytes;

    return !f->base.is_open &&
           (!f->changes.is_open || f->wants_base ||
            (bytes > f->base_bytes && bytes > step_size(CHANGES_BYTES_MIN)));
}

int follow_base_begin(struct follow *f)
{
    struct backup *b = &f->base.backup;

    memset(b, 0, sizeof *b);
    b->ctl = f->ctl;
    b->stall = f->stall;
    b->filters = json_object();
    b->is_starved = b->filters == NULL;
    backup_merge_init(&b->merge, 1, backup_change_write, b);
    backup_merge_position(&b->merge, kv_bytes(f->pos.data, f->pos.len));
    return file_open(f, &f->base, 0);
}

/* `end` is the point. Its link is 0 unless the change file has the point too. */
static int base_end(struct follow *f, struct backup_end *end)
{
    char time[BACKUP_TIME_BYTES], size[TEXT_AMOUNT_BYTES];
    struct backup *b = &f->base.backup;
    int status;

    b->end.rev = end->rev;
    status = backup_users_take(b, true);
    status = status == CTL_OK ? backup_filters_take(b) : status;
    status = status == CTL_OK ? backup_errors_check(b) : status;
    if (status == CTL_OK) {
        end->after = f->last.link;
        end->link = end->link != 0 ? end->link : b->head.id;
        backup_write_end(&b->writer, end);
        status = file_commit(f, &f->base, backup_point_ms(end));
    }
    base_close(f); /* After a failure too, since keys cannot follow the filters. */
    if (status != CTL_OK) {
        return status;
    }
    f->last = *end;
    f->base_ms = f->last_ms = backup_point_ms(end);
    f->base_bytes = b->writer.tally.bytes;
    f->changes_bytes = 0;
    f->wants_base = false;
    f->prune_ms = KV_MIN(f->prune_ms, f->base_ms);
    ctl_say("wrote a base of %s for the recovery point %s",
            text_size(f->base_bytes, size), backup_time_text(f->base_ms, time));
    return changes_begin(f);
}

/* ---- recovery points ---- */

/* Returns BACKUP_RESTART if someone has removed the base or the change file. */
static int files_check(struct follow *f)
{
    struct backup *b = &f->changes.backup;
    char base[PATH_MAX];
    const char *paths[] = {base, b->out.part != NULL ? b->out.part : b->out.path};

    backup_dir_file_path(
        &f->dir, &(struct backup_dir_file){.first_ms = f->base_ms, .is_base = true},
        base);
    for (size_t i = 0; i < KV_ARRAY_COUNT(paths); i++) {
        if (access(paths[i], F_OK) != 0 && errno == ENOENT) {
            (void)snprintf(b->watch_why, sizeof b->watch_why, "%.400s was removed",
                           paths[i]);
            return BACKUP_RESTART;
        }
    }
    return CTL_OK;
}

static bool pos_is_due(const struct follow *f, const struct backup_end *end,
                       bool has_rows)
{
    if (f->saved.len != end->pos.len || strcmp(f->last.w, end->w) != 0) {
        return true;
    }
    return memcmp(f->saved.data, end->pos.data, end->pos.len) != 0 &&
           (has_rows || backup_point_ms(end) >= f->saved_ms + POS_MS);
}

/* Writes the point to the change file, and sets end->link. */
static int changes_point(struct follow *f, struct backup_end *end)
{
    struct backup *b = &f->changes.backup;
    struct backup_end line = *end;
    int status = files_check(f);
    bool has_rows;

    status = status == CTL_OK ? backup_users_take(b, true) : status;
    status = status == CTL_OK ? backup_filters_take(b) : status;
    status = status == CTL_OK ? backup_errors_check(b) : status;
    has_rows = b->writer.tally.lines > f->point_lines;
    /* The rows reach the disk before their point. A reader can then tell damage before
     * a point from an end that a power loss has torn. */
    status = status == CTL_OK ? backup_out_write(&b->out, 0) : status;
    status = status == CTL_OK && has_rows ? backup_out_fsync(&b->out) : status;
    if (status != CTL_OK) {
        return status;
    }
    if (pos_is_due(f, end, has_rows)) {
        f->saved = f->marked_pos;
        f->saved_ms = backup_point_ms(end);
    } else {
        line.pos = kv_nil();
    }
    end->link = backup_write_point(&b->writer, &line);
    f->point_lines = b->writer.tally.lines;
    f->has_rows |= has_rows;
    status = file_commit(f, &f->changes, backup_point_ms(end));
    if (status == CTL_OK) {
        f->last = *end;
        f->last_ms = backup_point_ms(end);
    }
    return status;
}

static bool rev_raise(const void *ctx, struct token_at at)
{
    uint64_t *const *rev = ctx;

    **rev = KV_MAX(**rev, at.rev);
    return true;
}

/* The times of points must rise, because they order the files. */
static void point_describe(struct follow *f, struct backup_end *out)
{
    uint64_t point_ms = KV_MAX(f->marked_ms, f->last_ms + 1), *rev = &out->rev;
    char span[TEXT_AMOUNT_BYTES];

    if (point_ms > f->marked_ms + CLOCK_BEHIND_MS && !f->has_said_clock) {
        ctl_say(
            "warning: the clock is %s behind the last recovery point, so new points "
            "get times that are too late; correct the clock, or use a new directory",
            text_span(point_ms - f->marked_ms, span));
    }
    f->has_said_clock = point_ms > f->marked_ms + CLOCK_BEHIND_MS;
    *out = f->changes.backup.end;
    out->moment_ms = KV_MIN(f->asked_ms, f->marked_ms);
    out->took_us = (point_ms - out->moment_ms) * 1000;
    out->pos = kv_mem(f->marked_pos.data, f->marked_pos.len);
    (void)token_every(kv_bytes(out->pos.data, out->pos.len), rev_raise,
                      (const void *)&rev);
}

int follow_point_write(struct follow *f)
{
    const struct backup *b = &f->changes.backup;
    struct backup_end end;
    int status;

    point_describe(f, &end);
    status = f->changes.is_open ? changes_point(f, &end) : CTL_OK;
    if (status != CTL_OK || f->mark_ends_base) {
        return status != CTL_OK ? status : base_end(f, &end);
    }
    if (b->writer.tally.bytes >= step_size(FILE_BYTES) ||
        b->head.level != f->file_level ||
        (json_object_size(b->rows) > 0 && !b->head.has_bits) ||
        (f->has_rows && f->last_ms >= b->head.began_ms + FILE_MS)) {
        f->changes_bytes += b->writer.tally.bytes;
        status = changes_begin(f);
    }
    return status;
}

int follow_prune(struct follow *f)
{
    uint64_t now_ms = ctl_clock_ms(), from_ms = now_ms - KV_MIN(now_ms, f->keep_ms);
    uint64_t next_ms;
    int status;

    if (f->keep_ms == 0 || from_ms < f->prune_ms) {
        return CTL_OK;
    }
    f->prune_ms = UINT64_MAX; /* A base that ends meanwhile lowers it. */
    status = backup_dir_prune(&f->dir, from_ms, &next_ms);
    f->prune_ms = KV_MIN(f->prune_ms, next_ms);
    return status;
}

/* ---- resuming ---- */

static int dir_lock(struct follow *f, const char *path)
{
    int status;

    if (mkdir(path, 0700) != 0 && errno != EEXIST) {
        return ctl_fail(
            CTL_DATA,
            "cannot create the directory %s: %s; its parent must exist and be writable",
            path, strerror(errno));
    }
    f->lock_fd = open(ctl_text(f->ctl, "%s/follow.lock", path),
                      O_WRONLY | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
    if (f->lock_fd < 0) {
        return ctl_fail(CTL_DATA, "cannot write to the directory %s: %s", path,
                        strerror(errno));
    }
    if (flock(f->lock_fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
        return ctl_fail(
            CTL_REFUSED,
            "another continuous backup is writing to %s; stop it, or use another "
            "directory",
            path);
    }
    status = backup_dir_open(&f->dir, f->ctl, path);
    if (status == CTL_OK) {
        backup_dir_unlock(&f->dir);
        (void)unlinkat(f->dir.fd, "base.part", 0); /* It may fill the disk. */
    }
    return status;
}

/* The previous process may have been killed before its last point was on disk. */
static int last_point_fsync(struct follow *f, const struct backup_dir_file *file)
{
    char path[PATH_MAX];
    int fd = backup_dir_file_open(&f->dir, file, path);
    int error = fd >= 0 && fsync(fd) == 0 && fsync(f->dir.fd) == 0 ? 0 : errno;

    if (fd >= 0) {
        (void)close(fd);
    }
    return error == 0 || error == EINVAL
               ? CTL_OK
               : ctl_fail(CTL_DATA, "cannot fsync %s: %s", path, strerror(error));
}

static int chain_continue(struct follow *f, const struct backup_walk *w)
{
    const struct backup_dir_file *files = f->dir.files;
    int status = last_point_fsync(f, &files[w->file]);
    char time[BACKUP_TIME_BYTES];

    f->last = w->end;
    f->pos.len = w->end.pos.len;
    memcpy(f->pos.data, w->end.pos.data, w->end.pos.len);
    f->base_ms = files[w->base].first_ms;
    f->base_bytes = files[w->base].bytes;
    for (size_t i = w->base + 1; i < f->dir.count; i++) {
        f->changes_bytes += files[i].bytes;
        f->wants_base |= files[i].is_base; /* The walk could not use it. */
    }
    ctl_say("resuming after the recovery point %s",
            backup_time_text(backup_point_ms(&w->end), time));
    return status == CTL_OK ? changes_begin(f) : status;
}

int follow_resume(struct follow *f, const char *path)
{
    uint64_t cluster = f->changes.backup.head.cluster;
    struct backup_walk *w = arena_zalloc(&f->ctl->arena, sizeof *w);
    int status = w != NULL ? dir_lock(f, path) : ctl_fail(CTL_DATA, "out of memory");

    if (status != CTL_OK) {
        return status;
    }
    if (f->dir.count == 0) {
        ctl_say("beginning a continuous backup in %s; it runs until it is stopped",
                f->dir.path);
        return CTL_OK;
    }
    backup_walk_to(w, &f->dir, UINT64_MAX);
    if (w->end.link != 0 && w->head.cluster != cluster) {
        return ctl_fail(
            CTL_REFUSED,
            "%s holds the continuous backup of cluster %016llx, but the endpoints "
            "belong to another cluster, %016llx. Nothing was changed; check the "
            "endpoints, or use another directory",
            f->dir.path, (unsigned long long)w->head.cluster,
            (unsigned long long)cluster);
    }
    f->last_ms =
        KV_MAX(backup_point_ms(&w->end), f->dir.files[f->dir.count - 1].first_ms);
    if (w->problem[0] != '\0' ||
        !token_is_valid(kv_bytes(w->end.pos.data, w->end.pos.len), cluster)) {
        ctl_say(
            "error: %s. Taking a new base; for the usable recovery points, see: kvctl "
            "backup list %s",
            w->problem[0] != '\0' ? w->problem : "the last position is invalid",
            f->dir.path);
        return CTL_OK;
    }
    status = chain_continue(f, w);
    return status == CTL_OK ? follow_prune(f) : status;
}
