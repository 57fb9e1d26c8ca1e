/* client/kvctl/backup/restore_source.c - verifies a backup and iterates over its
 * keys. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/backup/import.h"
#include "client/kvctl/backup/restore.h"
#include "common/util/parse.h"
#include "common/util/text.h"
#include "rpc/user.h"

enum {
    SOURCE_BUFFER_BYTES = 64 * 1024,
    SOURCE_MAGIC_BYTES = 32, /* What backup_has_magic() needs. */
    SOURCE_SHOW_LINES = 4096,
    SOURCE_LONG_INTERVAL_US = 1000 * 1000,
};

#define SOURCE_ALL_ROWS UINT64_MAX /* Instead of the number of a filter's row. */

/* ---- the file ---- */

static const char *name_of(struct ctl *ctl, const char *path)
{
    if (strcmp(path, "-") == 0) {
        return "stdin";
    }
    return ctl_escape(ctl, kv_str(path));
}

/* Without --at, *out_ms is UINT64_MAX. */
static int at_parse(const struct ctl *ctl, uint64_t *out_ms)
{
    const char *text = ctl->values[CTL_OPT_AT], *why;

    *out_ms = UINT64_MAX;
    if (!ctl_has(ctl, CTL_OPT_AT)) {
        return CTL_OK;
    }
    why = backup_time_parse(text, ctl_clock_ms(), out_ms);
    if (why != NULL) {
        return ctl_fail(CTL_USAGE,
                        "--at \"%s\" %s; write a time such as \"2027-01-05 "
                        "14:02:30Z\", \"2027-01-05 15:02+01:00\" or @1799157750, or an "
                        "age such as 10m",
                        text, why);
    }
    return CTL_OK;
}

int source_file(struct ctl *ctl, const char *path, int *out_fd)
{
    struct stat about;
    uint64_t at_ms;
    int status = CTL_OK;
    int fd;

    if (strcmp(path, "-") == 0) {
        fd = fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0);
    } else {
        fd = open(path, O_RDONLY | O_CLOEXEC);
    }
    if (fd < 0) {
        return ctl_fail(CTL_USAGE, "cannot open %s: %s", name_of(ctl, path),
                        strerror(errno));
    }
    if (ctl_has(ctl, CTL_OPT_AT)) {
        if (fstat(fd, &about) == 0 && S_ISDIR(about.st_mode)) {
            status = at_parse(ctl, &at_ms);
        } else {
            status = ctl_fail(CTL_USAGE,
                              "--at needs the directory of a continuous backup, but %s "
                              "is a file, which holds one point in time",
                              name_of(ctl, path));
        }
    }
    if (status != CTL_OK) {
        (void)close(fd);
        return status;
    }
    *out_fd = fd;
    return CTL_OK;
}

const char *source_dir(void)
{
    const char *directory = getenv("TMPDIR");

    return directory != NULL && directory[0] != '\0' ? directory : "/var/tmp";
}

int source_temporary_open(void)
{
    char path[PATH_MAX];
    int fd;

    (void)snprintf(path, sizeof path, "%s/kvd-restore.XXXXXX", source_dir());
    fd = mkstemp(path);
    if (fd >= 0) {
        (void)unlink(path);
        (void)fcntl(fd, F_SETFD, FD_CLOEXEC);
    }
    return fd;
}

/* *out_len is 0 at the end of the file. */
static int read_some(const struct source *s, int fd, uint8_t *to, size_t capacity,
                     size_t *out_len)
{
    ssize_t len;

    do {
        len = read(fd, to, capacity);
    } while (len < 0 && errno == EINTR);
    if (len < 0) {
        *out_len = 0;
        return ctl_fail(CTL_DATA, "cannot read %s: %s", s->name, strerror(errno));
    }
    *out_len = (size_t)len;
    return CTL_OK;
}

static int copy_fail(const struct source *s)
{
    return ctl_fail(
        CTL_DATA,
        "%s must be read twice, but a temporary copy cannot be written to %s: %s. Set "
        "TMPDIR, or save the backup to a file first",
        s->name, source_dir(), strerror(errno));
}

static int copy_write(const struct source *s, struct kv_view bytes)
{
    for (size_t at = 0; at < bytes.len;) {
        ssize_t len = write(s->fd, (const uint8_t *)bytes.data + at, bytes.len - at);

        if (len < 0 && errno != EINTR) {
            return copy_fail(s);
        }
        if (len > 0) {
            at += (size_t)len;
        }
    }
    return CTL_OK;
}

static int copy_make(struct source *s, int fd, struct kv_view first)
{
    uint8_t *buffer = arena_alloc(&s->ctl->arena, SOURCE_BUFFER_BYTES);
    size_t len = 1;
    int status;

    if (buffer == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    s->fd = source_temporary_open();
    if (s->fd < 0) {
        return copy_fail(s);
    }
    status = copy_write(s, first);
    while (status == CTL_OK && len > 0) {
        status = read_some(s, fd, buffer, SOURCE_BUFFER_BYTES, &len);
        if (status == CTL_OK) {
            status = copy_write(s, kv_mem(buffer, len));
        }
    }
    return status;
}

/* Reads the first bytes into `start`, and fails if they are not those of a backup. */
static int magic_read(const struct source *s, int fd, uint8_t *start,
                      struct kv_view *out)
{
    const char *command =
        strcmp(s->ctl->command->name, "restore") == 0 ? "restore" : "backup drill";
    const char *what;
    size_t len = 1;
    int status = CTL_OK;

    *out = kv_mem(start, 0);
    while (status == CTL_OK && len > 0 && out->len < SOURCE_MAGIC_BYTES) {
        status =
            read_some(s, fd, start + out->len, SOURCE_MAGIC_BYTES - out->len, &len);
        out->len += len;
    }
    if (status != CTL_OK || backup_has_magic(*out)) {
        return status;
    }
    what = utf_detect(s->ctl, kv_bytes(start, out->len), command);
    if (what == NULL && parse_has_utf16_mark(kv_bytes(start, out->len))) {
        what = ctl_text(
            s->ctl,
            "encoded as UTF-16; try: iconv -f UTF-16 -t UTF-8 FILE | kvctl %s -%s",
            command, import_selection(s->ctl));
        what = ctl_advice(s->ctl, what);
    }
    if (what != NULL || out->len == 0) {
        return ctl_fail(CTL_DATA, "%s is %s", s->name, what != NULL ? what : "empty");
    }
    return ctl_fail(
        CTL_DATA,
        "%s is not a backup: it does not begin with {\"kvd\":\"backup\". For an export "
        "or other JSON, use: kvctl import %s",
        s->name, s->word);
}

/* ---- passes ---- */

/* One reading of all the source's files. Lines are numbered across them. */
struct pass {
    struct source *source;
    int (*visit)(struct pass *p, const struct backup_line *l);
    bool skips_keys, skips_filters;
    uint64_t line, bytes; /* Up to the line that is being visited. */
    struct ctl_progress progress;
    int (*take)(void *ctx, const struct backup_line *l);
    void *ctx;
};

/* Reads a file up to its end, or a change file up to its line `last`. *io_hash is the
 * checksum that it must have there, or 0 if that is not known yet. */
static int file_pass(struct pass *p, int fd, const char *name, uint64_t last,
                     uint64_t *io_hash)
{
    uint64_t lines = p->line, bytes = p->bytes;
    struct backup_line l = {.kind = BACKUP_HEADER};
    struct source *s = p->source;
    struct backup_reader r;
    bool is_read = backup_reader_open(&r, fd, kv_mem("", 0));
    int status = CTL_OK;

    r.prefix = s->prefix;
    r.skips_keys = p->skips_keys;
    r.skips_filters = p->skips_filters;
    while (is_read && status == CTL_OK && l.kind != BACKUP_END &&
           r.tally.lines < last) {
        is_read = backup_read(&r, &l);
        p->line = lines + r.tally.lines;
        p->bytes = bytes + r.tally.bytes;
        if (is_read && r.header.after != 0 && s->dir.path == NULL) {
            status = ctl_fail(CTL_DATA, "%s: " BACKUP_DIR_IS_CHANGES, name);
        } else if (is_read) {
            status = p->visit(p, &l);
        }
    }
    if (!is_read) {
        ctl_progress_end(&p->progress);
        p->progress.shown_ms = 0;
        status = ctl_fail(CTL_DATA, "%s: %s", name, r.why);
    } else if (status == CTL_OK && *io_hash == 0) {
        /* This is the first pass over a single file. Later passes must find the same
         * checksum. */
        *io_hash = r.tally.hash;
        s->header = r.header;
        s->end = r.end;
        s->end.pos = kv_nil();
    } else if (status == CTL_OK && r.tally.hash != *io_hash) {
        status = ctl_fail(CTL_DATA, "%s changed while it was being read", name);
    }
    backup_reader_close(&r);
    return status;
}

static int source_pass(struct pass *p)
{
    struct source *s = p->source;
    int status = CTL_OK;

    if (s->dir.path == NULL) {
        if (lseek(s->fd, s->begin, SEEK_SET) < 0) {
            return ctl_fail(CTL_DATA, "cannot read %s: %s", s->name, strerror(errno));
        }
        return file_pass(p, s->fd, s->name, UINT64_MAX, &s->hash);
    }
    for (size_t i = s->base; i <= s->last && status == CTL_OK; i++) {
        struct backup_dir_file *file = &s->dir.files[i];
        char path[PATH_MAX];
        int fd;

        if (file->is_base ? i != s->base : file->lines == 0) {
            continue; /* It is damaged, and the other files bridge it. */
        }
        fd = backup_dir_file_open(&s->dir, file, path);
        if (fd < 0) {
            return ctl_fail(CTL_DATA, "cannot read %s: %s", path, strerror(errno));
        }
        status = file_pass(p, fd, path, file->is_base ? UINT64_MAX : file->lines,
                           &file->hash);
        (void)close(fd);
    }
    return status;
}

/* ---- verification ---- */

/* Returns the key of a filter's row in `later_rows`. */
static struct kv_view row_key(struct kv_view filter, uint64_t part,
                              uint8_t out[8 + KV_KEY_BYTES_MAX])
{
    memcpy(out, &part, sizeof part);
    memcpy(out + 8, filter.data, filter.len);
    return kv_mem(out, 8 + filter.len);
}

static bool user_is_valid(const struct backup_line *l)
{
    struct kv_bytes name = kv_bytes(l->key.data, l->key.len);
    struct user user;

    return (user_name_is_valid(name) || user_name_is_reserved(name)) &&
           user_decode(kv_bytes(l->value.data, l->value.len), &user);
}

static int line_note(struct pass *p, const struct backup_line *l)
{
    uint8_t key[8 + KV_KEY_BYTES_MAX];
    struct source *s = p->source;
    bool is_noted = true;

    if (l->kind == BACKUP_AGAIN) {
        s->void_lines = p->line;
        s->until_ms_max = 0;
        later_close(&s->later);
    }
    if (l->kind == BACKUP_AGAIN || l->kind == BACKUP_USERS_RESET) {
        (void)json_object_clear(s->rows_of_users);
    } else if (l->kind == BACKUP_USER && !user_is_valid(l)) {
        return ctl_fail(CTL_DATA,
                        "%s: line %llu has a user that this kvctl cannot decode",
                        s->name, (unsigned long long)p->line);
    } else if (l->kind == BACKUP_USER) {
        is_noted = json_object_setn_new_nocheck(
                       s->rows_of_users, l->key.data, l->key.len,
                       json_stringn_nocheck(l->value.data, l->value.len)) == 0;
    } else if (l->kind == BACKUP_FILTER || l->kind == BACKUP_FILTER_RESET) {
        uint64_t part = l->kind == BACKUP_FILTER ? l->part : SOURCE_ALL_ROWS;

        /* Added bits replace no earlier line. */
        is_noted = later_add(&s->later_rows, row_key(l->key, part, key),
                             l->is_bits ? 0 : p->line);
    } else if (l->kind == BACKUP_KEY || l->kind == BACKUP_GONE) {
        s->until_ms_max = KV_MAX(s->until_ms_max, l->until_ms);
        if (l->is_later) {
            is_noted = later_add(&s->later, l->key, p->line);
        }
    }
    if (p->line % SOURCE_SHOW_LINES == 0) {
        ctl_progress_show(&p->progress, p->line);
    }
    if (!is_noted) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    return CTL_OK;
}

static int source_check(struct source *s)
{
    struct pass p = {.source = s, .visit = line_note, .progress.what = "lines checked"};
    const char *name;
    json_t *row;
    int status;

    s->rows_of_users = json_object();
    status = source_pass(&p);
    p.progress.count = p.line;
    ctl_progress_end(&p.progress);
    later_end(&s->later);
    later_end(&s->later_rows);
    s->bytes = p.bytes;
    json_object_foreach(s->rows_of_users, name, row)
    {
        user_item_append(&s->users,
                         &(struct user_item){.name = kv_bytes_str(name),
                                             .row = kv_bytes(json_string_value(row),
                                                             json_string_length(row))});
    }
    json_decref(s->rows_of_users);
    s->rows_of_users = NULL;
    if (status == CTL_OK && s->users.error != 0) {
        return ctl_fail(CTL_DATA,
                        "%s: its users exceed the size limit or the available memory",
                        s->name);
    }
    return status;
}

/* ---- the source ---- */

static int point_choose(struct source *s, const char *path)
{
    char time[BACKUP_TIME_BYTES], age[TEXT_AMOUNT_BYTES];
    struct backup_walk *w = arena_zalloc(&s->ctl->arena, sizeof *w);
    uint64_t at_ms, point_ms, now_ms = ctl_clock_ms();
    int status;

    if (w == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    status = at_parse(s->ctl, &at_ms);
    if (status != CTL_OK) {
        return status;
    }
    status = backup_dir_open(&s->dir, s->ctl, path);
    if (status != CTL_OK) {
        return status;
    }
    status = backup_walk_choose(w, &s->dir, at_ms);
    if (status != CTL_OK) {
        return status;
    }
    s->base = w->base;
    s->last = w->file;
    s->header = w->header;
    /* A restore resumes only with the same point. */
    s->header.id = w->end.link >> 1 | 1;
    s->end = w->end;
    point_ms = backup_point_ms(&s->end);
    s->word = ctl_text(s->ctl, "%s --at %s", s->word, backup_time_text(point_ms, time));
    ctl_say("using the recovery point %s%s, which is %s old", time,
            source_time_remark(s->ctl, &s->end),
            text_span(now_ms - KV_MIN(now_ms, point_ms), age));
    return CTL_OK;
}

int source_open(struct source *s, struct ctl *ctl, const char *path, int fd,
                struct kv_view first)
{
    return source_open_prefix(s, ctl, path, fd, first, kv_nil());
}

int source_open_prefix(struct source *s, struct ctl *ctl, const char *path, int fd,
                       struct kv_view first, struct kv_view prefix)
{
    uint8_t start[SOURCE_MAGIC_BYTES];
    char word[BACKUP_WORD_BYTES];
    struct stat about = {0};
    int status = CTL_OK;

    *s = (struct source){.ctl = ctl,
                         .name = name_of(ctl, path),
                         .word = ctl_text(ctl, "%s", backup_path_word(path, word)),
                         .prefix = prefix,
                         .fd = -1};
    buf_init(&s->users, USERS_BYTES_MAX);
    (void)fstat(fd, &about);
    if (S_ISDIR(about.st_mode)) {
        status = point_choose(s, path);
        if (status != CTL_OK) {
            return status;
        }
        return source_check(s);
    }
    if (first.len == 0) {
        status = magic_read(s, fd, start, &first);
    }
    if (status == CTL_OK && S_ISREG(about.st_mode)) {
        s->begin = lseek(fd, 0, SEEK_CUR) - (off_t)first.len;
        s->fd = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    } else if (status == CTL_OK) {
        status = copy_make(s, fd, first);
    }
    if (status != CTL_OK) {
        return status;
    }
    return source_check(s);
}

void source_close(struct source *s)
{
    if (s->fd >= 0) {
        (void)close(s->fd);
    }
    s->fd = -1;
    backup_dir_close(&s->dir);
    later_close(&s->later);
    later_close(&s->later_rows);
    if (s->users.max > 0) { /* 0 if the source was never opened. */
        buf_close(&s->users);
    }
}

uint64_t source_time_ms(const struct source *s)
{
    return s->dir.path != NULL ? backup_point_ms(&s->end) : s->end.moment_ms;
}

const char *source_time_remark(struct ctl *ctl, const struct backup_end *end)
{
    char start[BACKUP_TIME_BYTES];

    if (end->link == 0 || end->took_us < SOURCE_LONG_INTERVAL_US) {
        return "";
    }
    return ctl_text(ctl, " (may lack writes since %s)",
                    backup_time_text(end->moment_ms, start));
}

static uint64_t file_rev_max(const struct backup_dir *dir, size_t index)
{
    char path[PATH_MAX];
    int fd = backup_dir_file_open(dir, &dir->files[index], path);
    struct backup_reader r = {0};
    uint64_t rev = 0;

    if (fd >= 0 && backup_reader_open(&r, fd, kv_nil())) {
        rev = backup_reader_rev_max(&r);
    }
    if (fd < 0 || r.why[0] != '\0') {
        ctl_say(
            "warning: %s: %s. It may record higher fencing tokens than this cluster "
            "issues, unless the cluster is newer than the file",
            path, fd < 0 ? strerror(errno) : r.why);
    }
    backup_reader_close(&r);
    if (fd >= 0) {
        (void)close(fd);
    }
    return rev;
}

/* Revisions fall only in a rollback, which a new base follows. It is therefore enough
 * to read the last file with a point, and the last one before each base. */
uint64_t source_rev_max(const struct source *s)
{
    uint64_t highest = s->end.rev, rev = 0;

    for (size_t i = s->dir.count; i-- > 0;) {
        if (rev == 0 || s->dir.files[i + 1].is_base) {
            rev = file_rev_max(&s->dir, i);
            highest = KV_MAX(highest, rev);
        }
    }
    return highest;
}

void source_time_json(const struct source *s, json_t *object)
{
    if (s->dir.path != NULL) {
        backup_point_json(&s->end, object);
    }
}

static int key_visit(struct pass *p, const struct backup_line *l)
{
    struct source *s = p->source;

    s->at = p->bytes;
    if (l->kind == BACKUP_SKIPPED) {
        return p->take(p->ctx, l);
    }
    if (l->kind != BACKUP_KEY || p->line <= s->void_lines ||
        later_has(&s->later, l->key, p->line)) {
        return CTL_OK;
    }
    return p->take(p->ctx, l);
}

static int row_visit(struct pass *p, const struct backup_line *l)
{
    const struct later *rows = &p->source->later_rows;
    uint8_t key[8 + KV_KEY_BYTES_MAX];

    if (l->kind != BACKUP_FILTER || p->line <= p->source->void_lines) {
        return CTL_OK;
    }
    if (later_has(rows, row_key(l->key, l->part, key), p->line)) {
        return CTL_OK; /* A later line replaces the row. */
    }
    if (later_has(rows, row_key(l->key, SOURCE_ALL_ROWS, key), p->line)) {
        return CTL_OK; /* A later line resets the filter. */
    }
    return p->take(p->ctx, l);
}

int source_walk(struct source *s, int (*take)(void *ctx, const struct backup_line *l),
                void *ctx)
{
    struct pass keys = {.source = s,
                        .visit = key_visit,
                        .skips_filters = true,
                        .take = take,
                        .ctx = ctx};
    struct pass rows = {
        .source = s, .visit = row_visit, .skips_keys = true, .take = take, .ctx = ctx};
    int status = source_pass(&keys);

    s->at = s->bytes;
    /* A filter's last head can follow its rows, but must be put before them. */
    if (status != CTL_OK || s->later_rows.count == 0) {
        return status;
    }
    return source_pass(&rows);
}
