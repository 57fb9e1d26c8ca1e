/* client/kvctl/backup/backup_file_write.c - the writer of the backup format. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "client/kvctl/backup/backup_file_internal.h"
#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "common/tls/base64.h"
#include "common/util/parse.h"

enum {
    CHECK_EVERY_BYTES = 1024 * 1024,
};

static void put(struct buf *b, const char *text)
{
    buf_append(b, text, strlen(text));
}

static void put_format(struct buf *b, const char *format, ...) KV_PRINTF(2, 3);
static void put_format(struct buf *b, const char *format, ...)
{
    char text[256];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    put(b, text);
}

static void put_hex(struct buf *b, const char *name, uint64_t number)
{
    put_format(b, ",\"%s\":\"%016" PRIx64 "\"", name, number);
}

/* True for UTF-8 without control characters other than tab, CR and LF. */
static bool is_text(struct kv_view bytes)
{
    const uint8_t *p = bytes.data;

    for (size_t i = 0, len; i < bytes.len; i += len) {
        len = p[i] < 0x80 ? 1 : parse_char_len(p + i, bytes.len - i);
        if (len == 0 || (p[i] < ' ' && p[i] != '\t' && p[i] != '\n' && p[i] != '\r')) {
            return false;
        }
    }
    return true;
}

static void put_text(struct buf *b, struct kv_view bytes)
{
    const char *p = bytes.data;
    size_t from = 0;

    for (size_t i = 0; i < bytes.len; i++) {
        if (p[i] == '"' || p[i] == '\\' || (uint8_t)p[i] < ' ') {
            buf_append(b, p + from, i - from);
            put(b, p[i] == '"'    ? "\\\""
                   : p[i] == '\\' ? "\\\\"
                   : p[i] == '\t' ? "\\t"
                   : p[i] == '\n' ? "\\n"
                                  : "\\r");
            from = i + 1;
        }
    }
    if (from < bytes.len) {
        buf_append(b, p + from, bytes.len - from);
    }
}

static void put_base64(struct buf *b, struct kv_view bytes)
{
    uint8_t *out = buf_reserve(b, BASE64_LEN(bytes.len) + 1);

    if (out != NULL) {
        base64_encode(kv_bytes(bytes.data, bytes.len), (char *)out);
        buf_rewind(b, b->len - 1); /* Drops the NUL. */
    }
}

/* `name` includes the preceding punctuation and the opening quote. */
static void put_field(struct buf *b, const char *name, struct kv_view bytes,
                      bool may_be_text)
{
    put(b, name);
    if (may_be_text && is_text(bytes)) {
        put(b, "\":\"");
        put_text(b, bytes);
    } else {
        put(b, "_b64\":\"");
        put_base64(b, bytes);
    }
    put(b, "\"");
}

/* Adds the buffer's bytes from `line_start` on to the checksum chain. */
static void line_hash(struct backup_writer *w, size_t line_start)
{
    if (w->out->error == 0) {
        w->tally.hash = kv_hash64_seed(w->out->data + line_start,
                                       w->out->len - line_start, w->tally.hash);
    }
}

static void line_close(struct backup_writer *w, size_t line_start)
{
    line_hash(w, line_start);
    put(w->out, "\n");
    w->tally.lines++;
    w->tally.bytes += w->out->len - line_start;
}

void backup_write_header(struct backup_writer *w, struct buf *out,
                         const struct backup_header *header)
{
    size_t line_start = out->len;
    char began[BACKUP_TIME_BYTES];

    *w = (struct backup_writer){.out = out};
    backup_time_text(header->began_ms, began);
    put(out, header->after != 0 ? CHANGES_BYTES : FIRST_BYTES);
    put_format(out, ",\"v\":%d,\"level\":%u",
               header->has_bits ? BACKUP_VERSION_BITS : BACKUP_VERSION, header->level);
    put_hex(out, "id", header->id);
    put_hex(out, "cluster", header->cluster);
    put_format(out, ",\"began\":\"%s\"", began);
    if (header->min_client != 0) {
        put_format(out, ",\"min_client\":%u", header->min_client);
    }
    if (header->every_ms != 0) {
        put_format(out, ",\"every_ms\":%u", header->every_ms);
    }
    if (header->after != 0) {
        put_hex(out, "after", header->after);
    }
    put(out, "}");
    line_close(w, line_start);
}

void backup_write_line(struct backup_writer *w, const struct backup_line *line)
{
    struct buf *b = w->out;
    size_t line_start = b->len;

    if (line->kind == BACKUP_KEY) {
        put_field(b, "{\"key", line->key, true);
        put_field(b, ",\"value", line->value, true);
        put_format(b, ",\"rev\":%" PRIu64, line->rev);
        if (line->until_ms > 0) {
            put_format(b, ",\"until\":%" PRIu64, line->until_ms);
        }
    } else if (line->kind == BACKUP_GONE) {
        put_field(b, "{\"key", line->key, true);
        put_format(b, ",\"gone\":true,\"rev\":%" PRIu64, line->rev);
    } else if (line->kind == BACKUP_FILTER) {
        put_field(b, "{\"filter", line->key, true);
        put_format(b, ",\"part\":%" PRIu64, line->part);
        put_field(b, line->is_bits ? ",\"bits" : ",\"value", line->value, false);
    } else if (line->kind == BACKUP_USER) {
        put_field(b, "{\"user", line->key, true);
        put_field(b, ",\"row", line->value, false);
    } else if (line->kind == BACKUP_USERS_RESET) {
        put(b, "{\"reset\":\"users\"");
    } else if (line->kind == BACKUP_FILTER_RESET) {
        put_field(b, "{\"reset\":\"filter\",\"filter", line->key, true);
    } else {
        KV_ASSERT(line->kind == BACKUP_AGAIN);
        put_field(b, "{\"again", line->key, true);
    }
    put(b, "}");
    line_close(w, line_start);
    (void)backup_tally_line(&w->tally, line);
    /* Regular checksums let a reader say which part of a file is damaged. */
    if (w->tally.bytes - w->checked_bytes >= step_size(CHECK_EVERY_BYTES)) {
        line_start = b->len;
        put_format(b, "{\"check\":\"%016" PRIx64 "\",\"lines\":%" PRIu64 "}",
                   w->tally.hash, w->tally.lines);
        line_close(w, line_start);
        w->checked_bytes = w->tally.bytes;
    }
}

/* Writes the last fields of an end line or a point, which began at `line_start`. */
static void checked_line_close(struct backup_writer *w, size_t line_start,
                               struct kv_view pos)
{
    if (pos.len > 0) {
        put_field(w->out, ",\"pos", pos, false);
    }
    line_hash(w, line_start);
    put_hex(w->out, "check", w->tally.hash);
    put(w->out, "}\n");
    w->tally.lines++;
    w->tally.bytes += w->out->len - line_start;
    w->checked_bytes = w->tally.bytes;
}

uint64_t backup_write_point(struct backup_writer *w, const struct backup_end *end)
{
    size_t line_start = w->out->len;
    char point[BACKUP_TIME_BYTES];

    put_format(w->out, POINT_BYTES ":\"%s\",\"took_ms\":%" PRIu64,
               backup_time_text(backup_point_ms(end), point), end->took_us / US_PER_MS);
    if (end->pos.len > 0) {
        put_format(w->out, ",\"rev\":%" PRIu64, end->rev);
        put_field(w->out, ",\"w", kv_str(end->w), true);
    }
    checked_line_close(w, line_start, end->pos);
    return w->tally.hash;
}

void backup_write_end(struct backup_writer *w, const struct backup_end *end)
{
    size_t line_start = w->out->len;
    char moment[BACKUP_TIME_BYTES];

    backup_time_text(end->moment_ms, moment);
    put_format(w->out,
               "{\"end\":true,\"moment\":\"%s\",\"took_us\":%" PRIu64
               ",\"rev\":%" PRIu64,
               moment, end->took_us, end->rev);
    put_field(w->out, ",\"w", kv_str(end->w), true);
    if (end->link != 0) {
        put_hex(w->out, "link", end->link);
        put_hex(w->out, "after", end->after);
    }
    checked_line_close(w, line_start, end->pos);
}
