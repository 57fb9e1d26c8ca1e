/* jepsen/program/change_log.c - writes and reads changes.log; see change_log.h. */
#include "jepsen/program/change_log.h"

#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/duration.h"
#include "common/base/err.h"
#include "jepsen/program/log.h"

#define AFTER_TIME " s  "
#define COPY_FIELD " copy="

static const struct {
    const char *name;
    const char *number; /* The labels of the fields. */
    const char *text;   /* NULL: the kind has none. */
} kinds[CHANGE_KINDS] = {
    [CHANGE_PUT] = {"put", "rev", "value"},
    [CHANGE_DEL] = {"del", "rev", NULL},
    [CHANGE_EXPIRE] = {"expire", "rev", NULL},
    [CHANGE_GRANT] = {"grant", "token", "holder"},
    [CHANGE_RELEASE] = {"release", "token", NULL},
    [CHANGE_GAP] = {"gap", "since_ms", "reason"},
};

const char *change_kind_name(enum change_kind kind)
{
    return kinds[kind].name;
}

static FILE *file_open(const char *dir, const char *mode)
{
    char path[PATH_MAX];

    snprintf(path, sizeof path, "%s/" CHANGE_LOG_NAME, dir);
    return fopen(path, mode);
}

/* ---- writing ---- */

int change_log_create(struct change_log *log, const char *dir, uint64_t bytes_max)
{
    *log = (struct change_log){.file = file_open(dir, "we"), .bytes_left = bytes_max};
    return log->file != NULL ? 0 : KV_EIO;
}

/* Writes at most `bytes_max` of `bytes`. Returns the length of the output. */
static int quoted_write(FILE *f, struct kv_bytes bytes, size_t bytes_max)
{
    char text[4 * KV_KEY_BYTES_MAX + 1];

    KV_ASSERT(bytes_max <= KV_KEY_BYTES_MAX);
    program_escape(kv_bytes(bytes.data, KV_MIN(bytes.len, bytes_max)), "\"\\\t", text);
    if (bytes.len > bytes_max) {
        return fprintf(f, "\"%s\"... (%zu bytes)", text, bytes.len);
    }
    return fprintf(f, "\"%s\"", text);
}

/* Returns the length of the line. */
static int line_write(FILE *f, const struct change_input *c)
{
    int len = fprintf(f, "%11.6f" AFTER_TIME "%s ", (double)c->time_ns / NS_PER_S,
                      kinds[c->kind].name);

    len += quoted_write(f, c->name, KV_KEY_BYTES_MAX);
    len += fprintf(f, " %s=%" PRIu64, kinds[c->kind].number, c->number);
    if (c->copy != 0) {
        len += fprintf(f, COPY_FIELD "%u", c->copy);
    }
    if (kinds[c->kind].text != NULL) {
        len += fprintf(f, " %s=", kinds[c->kind].text);
        len += quoted_write(f, c->text, CHANGE_VALUE_BYTES);
    }
    fputc('\n', f);
    return len + 1;
}

void change_log_add(struct change_log *log, const struct change_input *change)
{
    int len;

    if (log->bytes_left == 0) {
        if (!log->is_full) {
            log->is_full = true;
            log->full_ns = change->time_ns;
        }
        return;
    }
    len = line_write(log->file, change);
    log->bytes_left -= KV_MIN(log->bytes_left, (uint64_t)KV_MAX(len, 0));
}

void change_log_gap(struct change_log *log, const char *name, int64_t since_ns,
                    int64_t now_ns, const char *reason)
{
    const struct change_input gap = {.time_ns = now_ns,
                                     .kind = CHANGE_GAP,
                                     .number = (uint64_t)(since_ns / NS_PER_MS),
                                     .name = kv_bytes_str(name),
                                     .text = kv_bytes_str(reason)};

    change_log_add(log, &gap);
}

int change_log_close(struct change_log *log, int64_t now_ns)
{
    bool has_failed;

    if (log->is_full) {
        log->bytes_left = 1;
        change_log_gap(log, CHANGE_GAP_ALL, log->full_ns, now_ns,
                       CHANGE_LOG_NAME " had reached its size limit");
    }
    has_failed = ferror(log->file) != 0;
    if (fclose(log->file) != 0) {
        has_failed = true;
    }
    log->file = NULL;
    return has_failed ? KV_EIO : 0;
}

/* ---- reading ---- */

FILE *change_log_open(const char *dir)
{
    return file_open(dir, "re");
}

/* Returns CHANGE_KINDS if `text` begins with no kind. */
static enum change_kind kind_parse(const char *text)
{
    enum change_kind kind = 0;

    while (kind < CHANGE_KINDS &&
           strncmp(text, kinds[kind].name, strlen(kinds[kind].name)) != 0) {
        kind++;
    }
    return kind;
}

static void text_copy(char *out, size_t out_bytes, const char *text, size_t len)
{
    len = KV_MIN(len, out_bytes - 1);
    memcpy(out, text, len);
    out[len] = '\0';
}

static bool line_parse(char *line, struct change *out_change)
{
    char *rest;
    const double seconds = strtod(line, &rest);
    const char *name = strchr(line, '"');
    const char *name_end = name != NULL ? strchr(name + 1, '"') : NULL;
    const char *number = name_end != NULL ? strchr(name_end, '=') : NULL;
    const char *text;

    if (number == NULL || strncmp(rest, AFTER_TIME, strlen(AFTER_TIME)) != 0) {
        return false;
    }
    out_change->kind = kind_parse(rest + strlen(AFTER_TIME));
    out_change->time_ns = (int64_t)(seconds * NS_PER_S + 0.5);
    text_copy(out_change->name, sizeof out_change->name, name + 1,
              (size_t)(name_end - name - 1));
    out_change->number = strtoull(number + 1, &rest, 10);
    out_change->copy = 0;
    if (strncmp(rest, COPY_FIELD, strlen(COPY_FIELD)) == 0) {
        out_change->copy = (uint32_t)strtoul(rest + strlen(COPY_FIELD), &rest, 10);
    }
    text = rest + strcspn(rest, "\"\n");
    text_copy(out_change->text, sizeof out_change->text, text, strcspn(text, "\n"));
    return out_change->kind < CHANGE_KINDS;
}

bool change_read(FILE *f, struct change *out_change)
{
    char line[sizeof *out_change + 128];

    while (fgets(line, sizeof line, f) != NULL) {
        if (line_parse(line, out_change)) {
            return true;
        }
    }
    return false;
}
