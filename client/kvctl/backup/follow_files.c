/* client/kvctl/backup/follow_files.c - writes the bases, change files and recovery
 * points of a continuous backup. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "client/kvctl/backup/follow.h"
#include "common/base/duration.h"
#include "common/base/step_size.h"
#include "common/io/monotonic.h"
#include "common/util/text.h"

enum {
    CHANGES_BYTES_MIN = 4 * 1024 * 1024, /* Fewer changes never cause a new base. */
    /* A change file is closed at this size, or at this age unless the cluster was
     * idle. */
    FILE_BYTES = 64 * 1024 * 1024,
    FILE_MS = MS_PER_HOUR,
    /* Locks advance the position without changing a key, and it is large with many
     * groups. Such a position is written only this often. */
    POS_MS = MS_PER_MINUTE,
    CLOCK_BEHIND_MS = 1000,
    BASE_AGE_MS_MAX = 7 * MS_PER_DAY,
    /* A longer stop may be a step of all clocks, which would shorten the TTLs. */
    STOP_MS_MAX = 30 * MS_PER_MINUTE,
    FUSE_MAGIC = 0x65735546,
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
    struct backup_clock clock = f->changes.backup.out.clock;
    int status;

    file_close(file);
    (void)snprintf(file->part, sizeof file->part, "%s%s.part", f->dir.path,
                   after == 0 ? "base" : "changes");
    status = backup_out_open_part(&b->out, f->ctl, file->part);
    file->is_open = true;
    b->header = f->changes.backup.header;
    b->header.after = after;
    backup_header_renew(b);
    b->out.clock = clock;
    b->header.began_ms = backup_clock_ms(&clock);
    backup_write_header(&b->writer, &b->out.text, &b->header);
    return status;
}

static int chain_add(struct follow *f, struct backup_dir_file file)
{
    backup_dir_file_stat(&f->dir, &file);
    buf_append(&f->chain, &file, sizeof file);
    if (f->chain.error != 0) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    return CTL_OK;
}

/* Writes and fsyncs all lines. A new file gets the name of the point at `point_ms`. */
static int file_commit(struct follow *f, struct follow_file *file, uint64_t point_ms)
{
    struct backup_out *out = &file->backup.out;
    int status = backup_out_write(out, 0);

    if (out->part != NULL) {
        file->name =
            (struct backup_dir_file){.first_ms = point_ms, .is_base = file == &f->base};
        file->chain_at = file->name.is_base ? 0 : f->chain.len;
        backup_dir_file_path(&f->dir, &file->name, file->path);
        out->path = file->path;
    }
    if (status != CTL_OK) {
        return status;
    }
    status = backup_out_end(out, point_ms);
    if (status != CTL_OK) {
        return status;
    }
    buf_rewind(&f->chain, file->chain_at);
    return chain_add(f, file->name);
}

/* Begins the change file that continues f->last. */
static int changes_begin(struct follow *f)
{
    struct backup *b = &f->changes.backup;
    int status = file_open(f, &f->changes, f->last.link);

    b->users_rev = 0;
    f->saved.len = 0;
    f->point_lines = b->writer.tally.lines;
    f->file_level = b->header.level;
    f->has_rows = false;
    return status;
}

void follow_base_close(struct follow *f)
{
    if (f->base.is_open) {
        backup_merge_close(&f->base.backup.merge);
        json_decref(f->base.backup.filters);
    }
    file_close(&f->base);
}

void follow_files_close(struct follow *f)
{
    follow_base_close(f);
    file_close(&f->changes);
    backup_forget(&f->changes.backup);
}

/* ---- bases ---- */

bool follow_base_is_due(const struct follow *f)
{
    uint64_t bytes = f->changes_bytes + f->changes.backup.writer.tally.bytes;
    uint64_t age_ms_max = f->keep_ms == 0 || f->keep_ms > BASE_AGE_MS_MAX
                              ? BASE_AGE_MS_MAX
                              : KV_MAX(f->keep_ms, (uint64_t)MS_PER_DAY);

    return !f->base.is_open &&
           (!f->changes.is_open || f->wants_base ||
            f->last_ms >= f->base_ms + age_ms_max ||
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

int follow_base_reject(struct follow *f, int status)
{
    if (status != BACKUP_RESTART) {
        return status;
    }
    ctl_say("restarting the base: %s", f->base.backup.watch_why);
    (void)snprintf(f->stall, sizeof f->stall, "%s", f->base.backup.watch_why);
    follow_base_close(f);
    return BACKUP_RETRY;
}

/* Writes what follows the keys of the base, and gives the file its name. */
static int base_commit(struct follow *f, struct backup_end *end)
{
    struct backup *b = &f->base.backup;
    int status;

    b->end.rev = end->rev;
    status = backup_users_take(b, true);
    if (status != CTL_OK) {
        return status;
    }
    status = backup_filters_take(b);
    if (status != CTL_OK) {
        return status;
    }
    status = follow_base_reject(f, backup_sources_verify(b)); /* Of the filters. */
    if (status != CTL_OK) {
        return status;
    }
    status = backup_errors_check(b);
    if (status != CTL_OK) {
        return status;
    }
    end->after = f->last.link;
    if (end->link == 0) {
        end->link = b->header.id;
    }
    backup_write_end(&b->writer, end);
    return file_commit(f, &f->base, backup_point_ms(end));
}

/* `end` is the point. Its link is 0 unless the change file has the point too. */
static int base_end(struct follow *f, struct backup_end *end)
{
    char time[BACKUP_TIME_BYTES], size[TEXT_AMOUNT_BYTES];
    const struct backup *b = &f->base.backup;
    int status = base_commit(f, end);

    follow_base_close(f); /* After a failure too: keys cannot follow the filters. */
    if (status != CTL_OK) {
        return status;
    }
    f->last = *end;
    f->base_ms = f->last_ms = backup_point_ms(end);
    f->base_bytes = b->writer.tally.bytes;
    f->changes_bytes = 0;
    f->wants_base = false;
    ctl_say("wrote a base of %s for the recovery point %s",
            text_size(f->base_bytes, size), backup_time_text(f->base_ms, time));
    if (!f->changes.backup.out.clock.is_disputed) {
        (void)unlinkat(f->dir.fd, FOLLOW_WRONG_CLOCK, 0);
    }
    if (unlinkat(f->dir.fd, FOLLOW_NEW_BASE, 0) != 0 && errno != ENOENT) {
        return ctl_fail(CTL_DATA,
                        "cannot delete %s%s: %s; remove it, and run this command again",
                        f->dir.path, FOLLOW_NEW_BASE, strerror(errno));
    }
    return changes_begin(f);
}

/* ---- recovery points ---- */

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
    int status = backup_users_take(b, true);
    bool has_rows;

    if (status != CTL_OK) {
        return status;
    }
    status = backup_filters_take(b);
    if (status != CTL_OK) {
        return status;
    }
    status = backup_errors_check(b);
    if (status != CTL_OK) {
        return status;
    }
    has_rows = b->writer.tally.lines > f->point_lines;
    /* The rows reach the disk before their point. A reader can then tell damage before
     * a point from an end that a power loss has torn. */
    status = backup_out_write(&b->out, 0);
    if (status != CTL_OK) {
        return status;
    }
    if (has_rows) {
        status = backup_out_fsync(&b->out);
        if (status != CTL_OK) {
            return status;
        }
    }
    if (pos_is_due(f, end, has_rows)) {
        f->saved = f->marked_pos;
        f->saved_ms = backup_point_ms(end);
    } else {
        line.pos = kv_nil();
    }
    end->link = backup_write_point(&b->writer, &line);
    f->point_lines = b->writer.tally.lines;
    if (has_rows) {
        f->has_rows = true;
    }
    status = file_commit(f, &f->changes, backup_point_ms(end));
    if (status == CTL_OK) {
        f->last = *end;
        f->last_ms = backup_point_ms(end);
        f->points++;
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
    out->took_us = (point_ms - out->moment_ms) * US_PER_MS;
    out->pos = kv_mem(f->marked_pos.data, f->marked_pos.len);
    (void)token_every(kv_bytes(out->pos.data, out->pos.len), rev_raise,
                      (const void *)&rev);
}

int follow_point_write(struct follow *f)
{
    const struct backup *b = &f->changes.backup;
    struct backup_end end;
    int status = follow_files_check(f);

    if (status != CTL_OK) {
        return status;
    }
    point_describe(f, &end);
    if (f->changes.is_open) {
        status = changes_point(f, &end);
        if (status != CTL_OK) {
            return status;
        }
    }
    if (f->mark_ends_base) {
        return base_end(f, &end);
    }
    /* Besides its size and age, a file ends when its header no longer fits: the header
     * states the feature level, and whether lines may list bits. */
    if (b->writer.tally.bytes >= step_size(FILE_BYTES) ||
        b->header.level != f->file_level ||
        (json_object_size(b->rows) > 0 && !b->header.has_bits) ||
        (f->has_rows && f->last_ms >= b->header.began_ms + FILE_MS)) {
        f->changes_bytes += b->writer.tally.bytes;
        status = changes_begin(f);
    }
    return status;
}

int follow_prune(struct follow *f)
{
    const struct backup *b = &f->changes.backup;
    uint64_t now_us = monotonic_us(), from_ms, wait_ms;
    bool is_done = false;
    int status;

    if (f->keep_ms == 0 || b->out.clock.is_disputed || now_us < f->prune_at_us) {
        return CTL_OK;
    }
    status = backup_dir_list(&f->dir);
    if (status != CTL_OK) {
        return status;
    }
    from_ms = backup_dir_expired_ms(
        &f->dir, backup_clock_ms(&b->out.clock), f->keep_ms,
        f->has_clock_jumped ? b->header.every_ms : FOLLOW_EVERY_MS_MAX, &wait_ms);
    status = backup_dir_prune(&f->dir, b->header.cluster, from_ms, &is_done);
    if (is_done) {
        f->prune_at_us = now_us + KV_MIN(wait_ms, (uint64_t)MS_PER_DAY) * US_PER_MS;
    } else {
        /* A reader holds the directory, so the next point retries. */
        f->prune_at_us = 0;
    }
    return status;
}

/* ---- resuming ---- */

static int dir_lock(struct follow *f, const char *path)
{
    struct statfs fs;
    int status;

    if (mkdir(path, 0700) != 0 && errno != EEXIST) {
        return ctl_fail(
            CTL_DATA,
            "cannot create the directory %s: %s; its parent must exist and be writable",
            path, strerror(errno));
    }
    status = follow_lock(f, path);
    if (status != CTL_OK) {
        return status;
    }
    status = backup_dir_open(&f->dir, f->ctl, path);
    if (status != CTL_OK) {
        return status;
    }
    backup_dir_unlock(&f->dir);
    if (fstatfs(f->dir.fd, &fs) == 0 && fs.f_type == FUSE_MAGIC) {
        ctl_say(
            "warning: %s is on a FUSE mount, which may not upload the newest recovery "
            "points while their file is open; use a disk, and copy the directory",
            f->dir.path);
    }
    if (unlinkat(f->dir.fd, "base.part", 0) == 0) { /* It may fill the disk. */
        ctl_say("deleted %sbase.part, an incomplete base", f->dir.path);
    }
    return CTL_OK;
}

/* Returns 0 or an errno. */
static int file_and_dir_fsync(int fd, int dir_fd)
{
    if (fsync(fd) != 0) {
        return errno;
    }
    if (fsync(dir_fd) != 0) {
        return errno;
    }
    return 0;
}

/* The previous process may have been killed before its last point was on disk. */
static int last_point_fsync(struct follow *f, const struct backup_dir_file *file)
{
    char path[PATH_MAX];
    int fd = backup_dir_file_open(&f->dir, file, path);
    int error;

    if (fd < 0) {
        error = errno;
    } else {
        error = file_and_dir_fsync(fd, f->dir.fd);
        (void)close(fd);
    }
    if (error != 0 && error != EINVAL) {
        return ctl_fail(CTL_DATA, "cannot fsync %s: %s", path, strerror(error));
    }
    return CTL_OK;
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
        if (files[i].is_base) {
            f->wants_base = true; /* The walk could not use it. */
        }
    }
    for (size_t i = w->base; i < f->dir.count && status == CTL_OK; i++) {
        status = chain_add(f, files[i]);
    }
    if (backup_clock_ms(&f->changes.backup.out.clock) > f->last_ms + STOP_MS_MAX) {
        f->wants_base = true;
    }
    ctl_say("resuming after the recovery point %s",
            backup_time_text(backup_point_ms(&w->end), time));
    if (status != CTL_OK) {
        return status;
    }
    return changes_begin(f);
}

int follow_resume(struct follow *f, const char *path)
{
    uint64_t cluster = f->changes.backup.header.cluster;
    struct backup_walk *w = arena_zalloc(&f->ctl->arena, sizeof *w);
    char word[BACKUP_WORD_BYTES];
    int status;

    if (w == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    status = dir_lock(f, path);
    if (status != CTL_OK) {
        return status;
    }
    backup_walk_to(w, &f->dir, UINT64_MAX);
    if (w->end.link != 0 && w->header.cluster != cluster) {
        status = ctl_fail(
            CTL_REFUSED,
            "%s holds the continuous backup of cluster %016llx, but the endpoints "
            "belong to another cluster, %016llx. No file was changed; check the "
            "endpoints, or use another directory",
            f->dir.path, (unsigned long long)w->header.cluster,
            (unsigned long long)cluster);
        return follow_point_withdraw(f, status);
    }
    status = follow_clock_check(f);
    if (status != CTL_OK) {
        return status;
    }
    if (f->dir.count == 0) {
        ctl_say("beginning a continuous backup in %s; it runs until it is stopped",
                f->dir.path);
        return follow_point_withdraw(f, CTL_OK);
    }
    /* New files must sort after all existing ones, even after those that are
     * unusable. */
    f->last_ms =
        KV_MAX(backup_point_ms(&w->end), f->dir.files[f->dir.count - 1].first_ms);
    if (w->problem[0] != '\0' ||
        !token_is_valid(kv_bytes(w->end.pos.data, w->end.pos.len), cluster)) {
        ctl_say(
            "error: %s. Taking a new base; for the usable recovery points, see: kvctl "
            "backup list %s",
            w->problem[0] != '\0' ? w->problem : "the last position is invalid",
            backup_path_word(f->dir.path, word));
        return follow_point_withdraw(f, CTL_OK);
    }
    f->has_clock_jumped = faccessat(f->dir.fd, FOLLOW_WRONG_CLOCK, F_OK, 0) == 0;
    if (f->has_clock_jumped) {
        ctl_say("taking a new base, because a clock has been wrong since the last one");
    } else {
        status = chain_continue(f, w);
    }
    if (status != CTL_OK) {
        return status;
    }
    return follow_prune(f);
}
