/* client/kvctl/backup/backup.c - `backup` and `backup verify`: arguments and output. */
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/backup/backup_take.h"
#include "client/kvctl/backup/commands.h"
#include "client/kvctl/backup/notes.h"
#include "client/kvctl/backup/restore.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_find.h"
#include "client/kvctl/core/loop.h"
#include "common/base/duration.h"

enum {
    KEEP_MAX = 1000 * 1000,
};

/* Describes a complete backup. */
struct summary {
    const struct backup_header *header;
    const struct backup_end *end;
    const struct backup_tally *tally;
    const char *file; /* NULL: a pipe. */
};

/* ---- printing ---- */

/* Returns a string such as ", 3 users", or "" if `count` is 0. */
static const char *some(struct ctl *ctl, uint64_t count, const char *what,
                        const char *rest)
{
    if (count == 0) {
        return "";
    }
    return ctl_text(ctl, ", %llu %s%s%s", (unsigned long long)count, what,
                    count == 1 ? "" : "s", rest);
}

/* `took` is inserted after the size. */
static const char *summary_text(struct ctl *ctl, const struct summary *s,
                                const char *took)
{
    const struct backup_counts *c = &s->tally->counts;
    double bytes = (double)s->tally->bytes;
    bool is_small = bytes < 1e6;
    char moment[BACKUP_TIME_BYTES];

    backup_time_text(s->end->moment_ms, moment);
    return ctl_text(ctl,
                    "%llu key%s%s%s, %.1f %s%s, as of %.10s %.12s UTC, within %.1f ms",
                    (unsigned long long)c->keys, c->keys == 1 ? "" : "s",
                    some(ctl, c->changes, "change", " during the backup"),
                    some(ctl, c->users, "user", ""), bytes / (is_small ? 1e3 : 1e6),
                    is_small ? "kB" : "MB", took, moment, moment + 11,
                    (double)s->end->took_us / US_PER_MS);
}

static json_t *summary_json(struct ctl *ctl, const struct summary *s)
{
    const struct backup_counts *c = &s->tally->counts;
    char moment[BACKUP_TIME_BYTES];
    json_t *out = json_object();

    backup_time_text(s->end->moment_ms, moment);
    if (s->file != NULL) {
        ctl_json_bytes(out, "file", kv_str(s->file));
    }
    ctl_json_set(out, "keys", json_integer((json_int_t)c->keys));
    ctl_json_set(out, "changes", json_integer((json_int_t)c->changes));
    ctl_json_set(out, "users", json_integer((json_int_t)c->users));
    ctl_json_set(out, "bytes", json_integer((json_int_t)s->tally->bytes));
    ctl_json_set(out, "moment", json_string(moment));
    ctl_json_set(out, "took_us", json_integer((json_int_t)s->end->took_us));
    ctl_json_set(
        out, "cluster",
        json_string(ctl_text(ctl, "%016llx", (unsigned long long)s->header->cluster)));
    return out;
}

/* Records the backup in the cluster. A failure does not affect the backup. */
static void note(struct ctl *ctl, const struct backup_end *end)
{
    (void)ctl_note(ctl, "backup", end->moment_ms, NULL);
}

/* ---- backup FILE ---- */

static void made_print(struct backup *b, uint32_t deleted)
{
    struct ctl *ctl = b->ctl;
    const struct summary s = {&b->header, &b->end, &b->writer.tally,
                              b->out.is_file ? b->out.path : NULL};
    uint64_t took_ms = ctl_clock_ms() - KV_MIN(ctl_clock_ms(), b->header.began_ms);
    const char *text =
        summary_text(ctl, &s, ctl_text(ctl, " in %.1f s", (double)took_ms / MS_PER_S));
    json_t *json;

    if (!b->out.is_file) { /* stdout may carry the backup. */
        (void)fprintf(stderr, "%s\n", text);
    } else if (ctl->format == CTL_JSON) {
        json = summary_json(ctl, &s);
        ctl_json_set(json, "deleted", json_integer(deleted));
        ctl_json_print(json);
    } else if (b->out.directory != NULL) {
        printf("%s: %s%s\n", ctl_escape(ctl, kv_str(s.file)), text,
               some(ctl, deleted, "older backup", " deleted"));
    } else {
        printf("%s\n", text);
    }
}

static int make(struct backup *b, const char *where, uint32_t keep)
{
    uint32_t deleted = 0;
    int status = backup_out_open(&b->out, b->ctl, where, b->header.cluster);

    if (status == CTL_OK) {
        status = backup_take(b);
        ctl_progress_end(&b->progress);
    }
    if (status == CTL_OK) {
        status = backup_out_end(&b->out, b->end.moment_ms);
    }
    if (status == CTL_OK) {
        if (keep > 0) {
            status = backup_out_prune(&b->out, keep, &deleted);
        }
        made_print(b, deleted);
        if (b->out.is_file) { /* A piped backup may never have been stored. */
            (void)fflush(stdout);
            note(b->ctl, &b->end);
        }
    }
    backup_out_close(&b->out);
    return status;
}

static int make_run(struct ctl *ctl, const char *where)
{
    struct backup *b = arena_zalloc(&ctl->arena, sizeof *b);
    uint64_t keep = 0;
    int status;

    if (where[0] == '\0') {
        return ctl_fail(CTL_USAGE, "the file name is empty; is a variable not set?");
    }
    if (ctl_has(ctl, CTL_OPT_KEEP) &&
        (!ctl_number_parse(ctl->values[CTL_OPT_KEEP], KEEP_MAX, &keep) || keep == 0 ||
         !backup_out_is_dir(where))) {
        return ctl_fail(
            CTL_USAGE,
            "--keep must be at least 1 and requires a directory; for example: kvctl "
            "backup backups/ --keep 7");
    }
    if (b == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    b->ctl = ctl;
    b->progress.what = "keys";
    status = ctl_loop_open(ctl);
    if (status != CTL_OK) {
        return status;
    }
    /* The users and the map are copied from the state of one node. */
    status = cluster_find(ctl, FIND_QUIET, NULL);
    if (status != CTL_OK) {
        return status;
    }
    status = backup_prepare(b);
    if (status != CTL_OK) {
        return status;
    }
    return make(b, where, (uint32_t)keep);
}

/* ---- backup verify FILE ---- */

/* Records the backup in its cluster. Stays silent if the endpoints are unreachable or
 * belong to another cluster. */
static void verified_note(struct ctl *ctl, const struct backup_reader *r)
{
    struct kv_request request = kv_status();
    const struct kv_result *result;

    if (ctl_open(ctl) != CTL_OK) {
        return;
    }
    request.deadline_ms = ctl->timeout_ms;
    result = kv_wait(ctl->client, request);
    if (result->error == 0 && result->cluster->id == r->header.cluster) {
        note(ctl, &r->end);
    }
    kv_result_free(result);
}

static int verify(struct ctl *ctl, int fd, const char *file)
{
    struct ctl_progress progress = {.what = "lines read"};
    struct backup_line line = {.kind = BACKUP_HEADER};
    struct backup_reader r;
    const struct summary s = {&r.header, &r.end, &r.tally, file};
    bool is_good = backup_reader_open(&r, fd, kv_nil());

    while (is_good && line.kind != BACKUP_END) {
        is_good = backup_read(&r, &line);
        if (is_good && r.header.after != 0) {
            (void)snprintf(r.why, sizeof r.why, BACKUP_DIR_IS_CHANGES);
            is_good = false;
        }
        if (r.tally.lines % 65536 == 0 && is_good) {
            ctl_progress_show(&progress, r.tally.lines);
        }
    }
    progress.count = r.tally.lines;
    ctl_progress_end(&progress);
    backup_reader_close(&r);
    if (!is_good) {
        return ctl_fail(CTL_DATA, "%s: %s", file != NULL ? file : "stdin", r.why);
    }
    if (ctl->format == CTL_JSON) {
        ctl_json_print(summary_json(ctl, &s));
    } else {
        printf("verified: %s\n", summary_text(ctl, &s, ""));
    }
    (void)fflush(stdout);
    verified_note(ctl, &r);
    return CTL_OK;
}

static bool is_directory(const char *path)
{
    struct stat about;

    return stat(path, &about) == 0 && S_ISDIR(about.st_mode);
}

static int verify_run(struct ctl *ctl, const char *file)
{
    int status;
    int fd;

    if (ctl_has(ctl, CTL_OPT_AT) || is_directory(file)) {
        status = source_file(ctl, file, &fd);
        if (status == CTL_OK) {
            status = ctl_backup_verify_dir(ctl, fd);
            (void)close(fd);
        }
        return status;
    }
    if (strcmp(file, "-") == 0) {
        return verify(ctl, STDIN_FILENO, NULL);
    }
    fd = open(file, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return ctl_fail(CTL_DATA, "cannot read %s: %s", file, strerror(errno));
    }
    status = verify(ctl, fd, file);
    (void)close(fd);
    return status;
}

/* ---- the command ---- */

static int verify_word(struct ctl *ctl)
{
    return verify_run(ctl, ctl->words[1]);
}

/* Returns the first option of `backup` that was given but is not in `allowed`. */
static const char *stray_option(const struct ctl *ctl, ctl_bits allowed)
{
    for (uint32_t o = 0; o < CTL_OPTIONS_COUNT; o++) {
        if (((ctl->given & ctl->command->options & ~allowed) >> o & 1) != 0) {
            return ctl_option_syntax[o].name;
        }
    }
    return NULL;
}

/* True for a directory, or for a new name that does not look like that of a file. */
static bool can_be_directory(const char *where)
{
    struct stat about;

    if (where[0] == '\0' || strcmp(where, "-") == 0) {
        return false;
    }
    if (stat(where, &about) == 0) {
        return S_ISDIR(about.st_mode);
    }
    return fnmatch("*.jsonl", where, 0) != 0;
}

static int follow_word(struct ctl *ctl)
{
    const char *where = ctl->words[0];
    const char *stray = stray_option(ctl, CTL_BIT(FOLLOW) | CTL_BIT(EVERY) |
                                              CTL_BIT(KEEP_FOR) | CTL_BIT(FAST));

    if (stray != NULL) {
        return ctl_fail(
            CTL_USAGE,
            "--follow does not take --%s; for example: kvctl backup backups/ --follow "
            "--every 10s --keep-for 7d",
            stray);
    }
    if (!can_be_directory(where)) {
        return ctl_fail(
            CTL_USAGE,
            "--follow needs a directory, but \"%s\" is not one; for example: kvctl "
            "backup backups/ --follow",
            where);
    }
    return ctl_backup_follow(ctl);
}

int ctl_backup(struct ctl *ctl)
{
    static const struct ctl_word words[] = {
        {"verify", "verify FILE|DIR/|-", 2, 2, CTL_BIT(AT), verify_word},
        {"drill", "drill FILE|DIR/|-", 2, 2, CTL_BIT(AT), ctl_drill},
        {"list", "list DIR/", 2, 2, CTL_BIT(ALL), ctl_backup_list},
        {"log", "log DIR/ [PREFIX]", 2, 3, 0, ctl_backup_log},
    };
    const char *first = ctl->words[0], *stray;

    if (ctl_has(ctl, CTL_OPT_UNMONITOR)) {
        if (ctl->words_count != 0 || stray_option(ctl, CTL_BIT(UNMONITOR)) != NULL) {
            return ctl_fail(CTL_USAGE,
                            "--unmonitor takes no other argument; usage: kvctl backup "
                            "--unmonitor");
        }
        return ctl_backup_unmonitor(ctl);
    }
    if (ctl->words_count == 0) {
        return ctl_fail(CTL_USAGE, "an argument is missing; usage: kvctl backup %s",
                        ctl->command->words);
    }
    if (strcmp(first, "verify") == 0 || strcmp(first, "drill") == 0 ||
        strcmp(first, "log") == 0 || strcmp(first, "list") == 0) {
        return ctl_word_run(ctl, words, KV_ARRAY_COUNT(words));
    }
    if (strcmp(first, "restore") == 0) {
        return ctl_fail(CTL_USAGE,
                        "backup has no subcommand restore; use: kvctl restore FILE");
    }
    if (ctl->words_count > 1) {
        return ctl_fail(CTL_USAGE,
                        "too many arguments after \"%s\"; usage: kvctl backup %s",
                        first, ctl->command->words);
    }
    if (ctl_has(ctl, CTL_OPT_FOLLOW)) {
        return follow_word(ctl);
    }
    stray = stray_option(ctl, CTL_BIT(FAST) | CTL_BIT(KEEP));
    if (stray != NULL) {
        return ctl_fail(
            CTL_USAGE,
            "--%s does not apply to a single backup; see --follow in: kvctl help "
            "backup",
            stray);
    }
    return make_run(ctl, first);
}
