/* client/kvctl/core/out.c - output: messages, escaped bytes, JSON and tables. */
#include "client/kvctl/core/out.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <time.h>

#include "client/kvctl/core/advice.h"
#include "client/kvctl/core/memory.h"
#include "common/tls/base64.h"
#include "common/util/encoding.h"
#include "common/util/parse.h"
#include "common/util/shell.h"

enum {
    ADVICE_BYTES_MAX = 1024 * 1024,
};

/* ---- texts ---- */

__attribute__((weak)) const char *ctl_program(void)
{
    return "kvctl";
}

/* Returns `format` with its suggested commands completed. The result may be in `room`,
 * which the caller must close. */
__attribute__((format_arg(1))) static const char *format_complete(const char *format,
                                                                  struct buf *room)
{
    buf_init(room, ADVICE_BYTES_MAX);
    if (strstr(format, "kvctl ") == NULL) {
        return format;
    }
    advice_complete(format, true, room);
    return room->error == 0 ? (const char *)room->data : "out of memory";
}

void ctl_say(const char *format, ...)
{
    char text[CTL_MESSAGE_BYTES];
    char shown[4 * CTL_MESSAGE_BYTES];
    struct buf room;
    va_list args;
    int len;

    (void)fflush(stdout);
    va_start(args, format);
    len = vsnprintf(text, sizeof text, format_complete(format, &room), args);
    va_end(args);
    buf_close(&room);
    shell_mark_cut(text, sizeof text, len);
    parse_escape(text, shown, sizeof shown);
    (void)fprintf(stderr, "%s: %s\n", ctl_program(), shown);
}

const char *ctl_text(struct ctl *ctl, const char *format, ...)
{
    struct buf room;
    va_list args;
    char *text;
    int len;

    format = format_complete(format, &room);
    va_start(args, format);
    len = vsnprintf(NULL, 0, format, args);
    va_end(args);
    KV_ASSERT(len >= 0);
    text = ctl_memory_require(arena_alloc(&ctl->arena, (size_t)len + 1));
    va_start(args, format);
    (void)vsnprintf(text, (size_t)len + 1, format, args);
    va_end(args);
    buf_close(&room);
    return text;
}

const char *ctl_advice(struct ctl *ctl, const char *text)
{
    struct buf complete;
    const char *out;

    buf_init(&complete, ADVICE_BYTES_MAX);
    advice_complete(text, false, &complete);
    out = ctl_text(
        ctl, "%s",
        (const char *)ctl_memory_require(complete.error == 0 ? complete.data : NULL));
    buf_close(&complete);
    return out;
}

/* Writes the next character or escaped byte to out[4]; returns how many bytes it took
 * from p and sets *out_len to how many it wrote. left >= 1. */
static size_t escape_next(const uint8_t *p, size_t left, char *out, size_t *out_len)
{
    size_t len = parse_char_len(p, left);
    bool is_control = len == 1 && (p[0] < 0x20 || p[0] == 0x7f || p[0] == '\\');

    if (len == 2 && p[0] == 0xc2 && p[1] < 0xa0) {
        is_control = true; /* C1: terminals obey them. */
    }
    if (len > 0 && !is_control) {
        memcpy(out, p, len);
        *out_len = len;
        return len;
    }
    out[0] = '\\';
    out[1] = 'x';
    (void)encoding_hex(kv_bytes(p, 1), out + 2);
    *out_len = 4;
    return 1;
}

const char *ctl_escape(struct ctl *ctl, struct kv_view bytes)
{
    const uint8_t *p = bytes.data;
    char *out = ctl_memory_require(arena_alloc(&ctl->arena, 4 * bytes.len + 1));
    size_t used = 0;
    size_t len;

    for (size_t i = 0; i < bytes.len; used += len) {
        i += escape_next(p + i, bytes.len - i, out + used, &len);
    }
    out[used] = '\0';
    return out;
}

void ctl_print_escaped(struct kv_view bytes)
{
    const uint8_t *p = bytes.data;
    char out[4096];
    size_t used = 0;
    size_t len;

    for (size_t i = 0; i < bytes.len;) {
        i += escape_next(p + i, bytes.len - i, out + used, &len);
        used += len;
        if (used + 4 > sizeof out || i == bytes.len) {
            (void)fwrite(out, 1, used, stdout);
            used = 0;
        }
    }
}

const char *ctl_quoted_bytes(struct ctl *ctl, struct kv_view word)
{
    char *out =
        ctl_memory_require(arena_alloc(&ctl->arena, SHELL_QUOTE_BYTES(word.len)));

    return shell_quote(kv_bytes(word.data, word.len), out, SHELL_QUOTE_BYTES(word.len));
}

const char *ctl_quoted(struct ctl *ctl, const char *word)
{
    return ctl_quoted_bytes(ctl, kv_str(word));
}

const char *ctl_operand(struct ctl *ctl, const char *word)
{
    return ctl_text(ctl, "%s%s", word[0] == '-' ? "-- " : "", ctl_quoted(ctl, word));
}

const char *ctl_option_text(struct ctl *ctl, const char *name, const char *value)
{
    return ctl_text(ctl, "--%s%c%s", name, value[0] == '-' ? '=' : ' ',
                    ctl_quoted(ctl, value));
}

const char *ctl_hex(struct ctl *ctl, const uint8_t *bytes, size_t len)
{
    char *out = ctl_memory_require(arena_zalloc(&ctl->arena, 2 * len + 1));

    for (size_t i = 0; i < len; i++) {
        (void)snprintf(out + 2 * i, 3, "%02x", bytes[i]);
    }
    return out;
}

uint64_t ctl_clock_ms(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

const char *ctl_date(struct ctl *ctl, uint64_t ms)
{
    const uint64_t near_ms = UINT64_C(48) * 3600 * 1000;
    uint64_t now_ms = ctl_clock_ms();
    time_t s = (time_t)(ms / 1000);
    struct tm t = {0};
    const char *day;

    (void)gmtime_r(&s, &t);
    day = ctl_text(ctl, "%04d-%02d-%02d", t.tm_year + 1900, t.tm_mon + 1, t.tm_mday);
    return KV_MAX(ms, now_ms) - KV_MIN(ms, now_ms) < near_ms
               ? ctl_text(ctl, "%s %02d:%02d UTC", day, t.tm_hour, t.tm_min)
               : day;
}

/* ---- JSON ---- */

void ctl_json_set(json_t *object, const char *name, json_t *value)
{
    (void)json_object_set_new(object, name, value);
}

/* As RFC 4648 wants it. */
static json_t *base64(struct kv_view bytes)
{
    size_t text_len = BASE64_LEN(bytes.len);
    char *text = ctl_memory_require(kv_mem_zalloc(text_len + 1));
    json_t *out;

    base64_encode(kv_bytes(bytes.data, bytes.len), text);
    out = json_stringn(text, text_len);
    kv_mem_free(text);
    return out;
}

void ctl_json_bytes(json_t *object, const char *name, struct kv_view bytes)
{
    char name_b64[32];
    json_t *text;

    if (bytes.data == NULL) {
        ctl_json_set(object, name, json_null());
        return;
    }
    text = json_stringn(bytes.data, bytes.len); /* NULL if it is not UTF-8. */
    if (text != NULL) {
        ctl_json_set(object, name, text);
        return;
    }
    (void)snprintf(name_b64, sizeof name_b64, "%s_b64", name);
    ctl_json_set(object, name_b64, base64(bytes));
}

json_t *ctl_json_ids(const uint32_t *nodes, size_t count)
{
    json_t *out = json_array();

    for (size_t i = 0; i < count; i++) {
        (void)json_array_append_new(out, json_integer(nodes[i]));
    }
    return out;
}

void ctl_json_print(json_t *object)
{
    (void)json_dumpf(object, stdout, JSON_COMPACT | JSON_ENCODE_ANY);
    (void)fputc('\n', stdout);
    json_decref(object);
}

/* ---- tables ---- */

void ctl_table_begin(struct ctl_table *t, struct ctl *ctl, uint32_t rows_max,
                     const char *const *heads, int columns)
{
    size_t cells = ((size_t)rows_max + 1) * (size_t)columns;

    *t = (struct ctl_table){.ctl = ctl, .columns = columns};
    t->cells = ctl_memory_require(arena_zalloc(&ctl->arena, cells * sizeof *t->cells));
    t->rows_max = rows_max;
    memcpy(t->cells, heads, (size_t)columns * sizeof *heads);
}

void ctl_table_row(struct ctl_table *t, const char *const *cells)
{
    if (t->rows_count == t->rows_max) {
        return;
    }
    t->rows_count++;
    memcpy(t->cells + (size_t)t->rows_count * (size_t)t->columns, cells,
           (size_t)t->columns * sizeof *cells);
}

/* Characters, not bytes, of valid UTF-8. */
static int text_width(const char *text)
{
    int width = 0;

    for (; *text != '\0'; text++) {
        width += ((uint8_t)*text & 0xc0) != 0x80;
    }
    return width;
}

static void print_rule(const int *widths, int columns)
{
    for (int c = 0; c < columns; c++) {
        (void)fputc('+', stdout);
        for (int i = 0; i < widths[c] + 2; i++) {
            (void)fputc('-', stdout);
        }
    }
    (void)fputs("+\n", stdout);
}

static void print_row(const struct ctl_table *t, uint32_t row, const int *widths)
{
    bool is_framed = t->ctl->format == CTL_TABLE;

    for (int c = 0; c < t->columns; c++) {
        const char *cell = t->cells[(size_t)row * (size_t)t->columns + (size_t)c];
        bool is_last = !is_framed && c + 1 == t->columns;

        printf("%s%s%*s",
               is_framed ? "| "
               : c > 0   ? "  "
                         : "",
               cell, is_last ? 0 : widths[c] - text_width(cell), "");
        if (is_framed) {
            (void)fputc(' ', stdout);
        }
    }
    (void)fputs(is_framed ? "|\n" : "\n", stdout);
}

void ctl_table_print(const struct ctl_table *t)
{
    int widths[CTL_COLUMNS_MAX] = {0};
    bool is_framed = t->ctl->format == CTL_TABLE;

    KV_ASSERT(t->columns <= CTL_COLUMNS_MAX);
    for (uint32_t row = 0; row <= t->rows_count; row++) {
        for (int c = 0; c < t->columns; c++) {
            const char *cell = t->cells[(size_t)row * (size_t)t->columns + (size_t)c];

            widths[c] = KV_MAX(widths[c], text_width(cell));
        }
    }
    for (uint32_t row = 0; row <= t->rows_count; row++) {
        if (is_framed && row <= 1) {
            print_rule(widths, t->columns);
        }
        print_row(t, row, widths);
    }
    if (is_framed) {
        print_rule(widths, t->columns);
    }
}

int ctl_flush(int status)
{
    if (fflush(stdout) != 0 || ferror(stdout) != 0) {
        /* With another status it has been said what failed. */
        if (errno != EPIPE && status == CTL_OK) {
            (void)ctl_fail(CTL_DATA, "cannot write to stdout: %s", strerror(errno));
        }
        return status == CTL_OK ? CTL_DATA : status;
    }
    return status;
}
