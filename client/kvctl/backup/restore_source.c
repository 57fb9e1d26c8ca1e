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
#include "rpc/user.h"

enum {
    SOURCE_BUFFER_BYTES = 64 * 1024,
    SOURCE_HEAD_BYTES = 32, /* What backup_has_magic() needs. */
    SOURCE_SHOW_LINES = 4096,
};

/* ---- the file ---- */

static const char *name_of(struct ctl *ctl, const char *path)
{
    return strcmp(path, "-") == 0 ? "stdin" : ctl_escape(ctl, kv_str(path));
}

int source_file(struct ctl *ctl, const char *path, int *out_fd)
{
    int fd = strcmp(path, "-") == 0 ? fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0)
                                    : open(path, O_RDONLY | O_CLOEXEC);
    struct stat about;

    if (fd < 0) {
        return ctl_fail(CTL_USAGE, "cannot open %s: %s", name_of(ctl, path),
                        strerror(errno));
    }
    if (fstat(fd, &about) == 0 && S_ISDIR(about.st_mode)) {
        (void)close(fd);
        return ctl_fail(CTL_DATA, "%s is a directory; %s takes one file",
                        name_of(ctl, path), ctl->command->name);
    }
    *out_fd = fd;
    return CTL_OK;
}

const char *source_dir(void)
{
    const char *directory = getenv("TMPDIR");

    return directory != NULL && directory[0] != '\0' ? directory : "/var/tmp";
}

/* *out_len is 0 at the end of the file. */
static int read_some(const struct source *s, int fd, uint8_t *to, size_t room,
                     size_t *out_len)
{
    ssize_t len;

    do {
        len = read(fd, to, room);
    } while (len < 0 && errno == EINTR);
    *out_len = len < 0 ? 0 : (size_t)len;
    return len < 0 ? ctl_fail(CTL_DATA, "cannot read %s: %s", s->name, strerror(errno))
                   : CTL_OK;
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
        at += len < 0 ? 0 : (size_t)len;
    }
    return CTL_OK;
}

/* The copy is unlinked, so it disappears however kvctl exits. */
static int copy_make(struct source *s, int fd, struct kv_view first)
{
    uint8_t *buffer = arena_alloc(&s->ctl->arena, SOURCE_BUFFER_BYTES);
    char path[PATH_MAX];
    size_t len = 1;
    int status;

    if (buffer == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    (void)snprintf(path, sizeof path, "%s/kvd-restore.XXXXXX", source_dir());
    s->fd = mkstemp(path);
    if (s->fd < 0) {
        return copy_fail(s);
    }
    (void)unlink(path);
    (void)fcntl(s->fd, F_SETFD, FD_CLOEXEC);
    status = copy_write(s, first);
    while (status == CTL_OK && len > 0) {
        status = read_some(s, fd, buffer, SOURCE_BUFFER_BYTES, &len);
        status = status != CTL_OK ? status : copy_write(s, kv_mem(buffer, len));
    }
    return status;
}

/* Reads the first bytes into `head`, and fails if they are not those of a backup. */
static int head_read(const struct source *s, int fd, uint8_t *head, struct kv_view *out)
{
    const char *command =
        strcmp(s->ctl->command->name, "restore") == 0 ? "restore" : "backup drill";
    const char *what;
    size_t len = 1;
    int status = CTL_OK;

    *out = kv_mem(head, 0);
    while (status == CTL_OK && len > 0 && out->len < SOURCE_HEAD_BYTES) {
        status = read_some(s, fd, head + out->len, SOURCE_HEAD_BYTES - out->len, &len);
        out->len += len;
    }
    if (status != CTL_OK || backup_has_magic(*out)) {
        return status;
    }
    what = utf_detect(s->ctl, kv_bytes(head, out->len), command);
    if (what == NULL && parse_utf16_high(kv_bytes(head, out->len)) >= 0) {
        what = ctl_text(
            s->ctl,
            "encoded as UTF-16; try: iconv -f UTF-16 -t UTF-8 FILE | kvctl %s -",
            command);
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

/* ---- reading ---- */

static int reader_fail(const struct source *s, const struct backup_reader *r)
{
    return ctl_fail(CTL_DATA, "%s: %s", s->name, r->why);
}

static int reader_open(const struct source *s, struct backup_reader *r)
{
    if (!backup_reader_open(r, s->fd, kv_mem("", 0))) {
        return reader_fail(s, r);
    }
    return lseek(s->fd, s->begin, SEEK_SET) < 0
               ? ctl_fail(CTL_DATA, "cannot read %s: %s", s->name, strerror(errno))
               : CTL_OK;
}

static int user_note(struct source *s, const struct backup_line *l, uint64_t line)
{
    struct user_item item = {.name = kv_bytes(l->key.data, l->key.len),
                             .row = kv_bytes(l->value.data, l->value.len)};
    struct user user;

    if ((!user_name_is_valid(item.name) && !user_name_is_reserved(item.name)) ||
        !user_decode(item.row, &user)) {
        return ctl_fail(CTL_DATA,
                        "%s: line %llu has a user that this kvctl cannot decode",
                        s->name, (unsigned long long)line);
    }
    user_item_append(&s->users, &item);
    return s->users.error == 0
               ? CTL_OK
               : ctl_fail(CTL_DATA,
                          "%s: its users exceed the size limit or the available memory",
                          s->name);
}

static int line_note(struct source *s, const struct backup_line *l, uint64_t line)
{
    if (l->kind == BACKUP_AGAIN) {
        s->void_lines = line;
        s->until_ms_max = 0;
        later_close(&s->later);
        buf_reset(&s->users);
    } else if (l->kind == BACKUP_USER) {
        return user_note(s, l, line);
    } else if (l->kind == BACKUP_KEY || l->kind == BACKUP_GONE) {
        s->until_ms_max = KV_MAX(s->until_ms_max, l->until_ms);
        if (l->is_later && !later_add(&s->later, l->key, line)) {
            return ctl_fail(CTL_DATA, "out of memory");
        }
    }
    return CTL_OK;
}

static int source_check(struct source *s)
{
    struct ctl_progress progress = {.what = "lines checked"};
    struct backup_line l = {.kind = BACKUP_HEAD};
    struct backup_reader r;
    int status = reader_open(s, &r);

    while (status == CTL_OK && l.kind != BACKUP_END) {
        if (!backup_read(&r, &l)) {
            ctl_progress_end(&progress);
            progress.shown_ms = 0;
            status = reader_fail(s, &r);
            break;
        }
        status = line_note(s, &l, r.tally.lines);
        if (r.tally.lines % SOURCE_SHOW_LINES == 0) {
            ctl_progress_show(&progress, r.tally.lines);
        }
    }
    progress.count = r.tally.lines;
    ctl_progress_end(&progress);
    later_end(&s->later);
    s->head = r.head;
    s->end = r.end;
    s->bytes = r.tally.bytes;
    s->hash = r.tally.hash;
    backup_reader_close(&r);
    return status;
}

int source_open(struct source *s, struct ctl *ctl, const char *path, int fd,
                struct kv_view first)
{
    uint8_t head[SOURCE_HEAD_BYTES];
    struct stat about;
    int status = CTL_OK;

    *s = (struct source){.ctl = ctl,
                         .name = name_of(ctl, path),
                         .word = ctl_quoted(ctl, path),
                         .fd = -1};
    buf_init(&s->users, USERS_BYTES_MAX);
    if (first.len == 0) {
        status = head_read(s, fd, head, &first);
    }
    if (status == CTL_OK && fstat(fd, &about) == 0 && S_ISREG(about.st_mode)) {
        s->begin = lseek(fd, 0, SEEK_CUR) - (off_t)first.len;
        s->fd = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    } else if (status == CTL_OK) {
        status = copy_make(s, fd, first);
    }
    return status != CTL_OK ? status : source_check(s);
}

void source_close(struct source *s)
{
    if (s->fd >= 0) {
        (void)close(s->fd);
    }
    s->fd = -1;
    later_close(&s->later);
    if (s->users.max > 0) { /* 0 if the source was never opened. */
        buf_close(&s->users);
    }
}

int source_walk(struct source *s, int (*take)(void *ctx, const struct backup_line *l),
                void *ctx)
{
    struct backup_line l = {.kind = BACKUP_HEAD};
    struct backup_reader r;
    int status = reader_open(s, &r);

    while (status == CTL_OK && l.kind != BACKUP_END) {
        if (!backup_read(&r, &l)) {
            status = reader_fail(s, &r);
        } else if (r.tally.lines > s->void_lines &&
                   (l.kind == BACKUP_FILTER ||
                    (l.kind == BACKUP_KEY &&
                     !later_has(&s->later, l.key, r.tally.lines)))) {
            s->at = r.tally.bytes;
            status = take(ctx, &l);
        }
    }
    if (status == CTL_OK && r.tally.hash != s->hash) {
        status = ctl_fail(CTL_DATA, "%s changed while it was being read", s->name);
    }
    s->at = s->bytes;
    backup_reader_close(&r);
    return status;
}
