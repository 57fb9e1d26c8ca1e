/* rpc/resp.c - scans and splits RESP commands, and parses their arguments. */
#include "rpc/resp.h"

#include <errno.h>
#include <math.h>
#include <stdlib.h>

#include "common/base/err.h"
#include "common/util/encoding.h"

enum {
    RESP_ARGS_MAX = 1024 * 1024,             /* Larger counts are protocol errors. */
    RESP_BULK_BYTES_MAX = 512 * 1024 * 1024, /* Larger lengths are protocol errors. */
    RESP_ARG_BYTES_MIN = 6,                  /* $0\r\n\r\n */
    SHORT_DIGITS_MAX = 5,                    /* Such a number is within every limit. */
};

enum scan_state {
    AT_BEGIN,
    IN_LINE,
    IN_COUNT,
    AT_COUNT_END,
    AT_ARG,
    IN_LENGTH,
    AT_LENGTH_END,
    IN_BULK,
    AT_BULK_CR,
    AT_BULK_LF,
};

/* ---- the scanner ---- */

bool resp_begins(uint8_t byte)
{
    return byte == '*' || byte == '\r' || byte == '\n' || byte == ' ' ||
           ((byte | 0x20) >= 'a' && (byte | 0x20) <= 'z');
}

static int scan_refuse(struct resp_scan *s, const char *why)
{
    s->why = why;
    return KV_EPROTO;
}

static int scan_go(struct resp_scan *s, enum scan_state to)
{
    s->state = (uint8_t)to;
    return to == AT_BEGIN ? 0 : KV_EAGAIN;
}

/* Consumes one byte of a count or length. */
static int scan_number(struct resp_scan *s, uint8_t byte)
{
    bool is_count = s->state == IN_COUNT;
    uint64_t next = (uint64_t)s->number * 10 + (uint8_t)(byte - '0');

    if (byte == '\r' && s->has_digits) {
        return scan_go(s, is_count ? AT_COUNT_END : AT_LENGTH_END);
    }
    if (byte == '-' && is_count && !s->has_digits && !s->is_negative) {
        s->is_negative = true;
        return KV_EAGAIN;
    }
    if (byte < '0' || byte > '9' || (s->has_digits && s->number == 0) ||
        (s->is_negative && next == 0) ||
        next > (is_count ? RESP_ARGS_MAX : RESP_BULK_BYTES_MAX)) {
        return scan_refuse(s, is_count ? "invalid multibulk length"
                                       : "invalid bulk length");
    }
    s->number = (uint32_t)next;
    s->has_digits = true;
    return KV_EAGAIN;
}

static int scan_line(struct resp_scan *s, uint8_t byte)
{
    if (s->seen > KV_RESP_LINE_BYTES_MAX) {
        return scan_refuse(s, "too big inline request");
    }
    if (byte < ' ' && byte != '\t' && byte != '\r' && byte != '\n') {
        return scan_refuse(s, "a control character in an inline request");
    }
    return scan_go(s, byte == '\n' ? AT_BEGIN : IN_LINE);
}

static int scan_expect(struct resp_scan *s, uint8_t byte, uint8_t wanted,
                       enum scan_state to)
{
    if (byte == wanted) {
        return scan_go(s, to);
    }
    return scan_refuse(s, wanted == '$' ? "expected '$'" : "expected CR LF");
}

static int scan_byte(struct resp_scan *s, uint8_t byte)
{
    switch ((enum scan_state)s->state) {
    case AT_BEGIN:
        *s = (struct resp_scan){.seen = 1, .is_inline = byte != '*'};
        if (s->is_inline) {
            return scan_line(s, byte);
        }
        return scan_go(s, IN_COUNT);
    case IN_LINE:
        return scan_line(s, byte);
    case IN_COUNT:
    case IN_LENGTH:
        return scan_number(s, byte);
    case AT_COUNT_END:
        s->args_left = s->is_negative ? 0 : s->number;
        return scan_expect(s, byte, '\n', s->args_left == 0 ? AT_BEGIN : AT_ARG);
    case AT_ARG:
        s->number = 0;
        s->has_digits = false;
        return scan_expect(s, byte, '$', IN_LENGTH);
    case AT_LENGTH_END:
        s->is_too_large |= s->number > KV_VALUE_BYTES_MAX;
        return scan_expect(s, byte, '\n', s->number == 0 ? AT_BULK_CR : IN_BULK);
    case AT_BULK_CR:
        return scan_expect(s, byte, '\r', AT_BULK_LF);
    case AT_BULK_LF:
        s->args_left--;
        return scan_expect(s, byte, '\n', s->args_left == 0 ? AT_BEGIN : AT_ARG);
    case IN_BULK:
        break;
    }
    KV_UNREACHABLE();
}

/* Parses `type`, a short positive number and CRLF at *io_at. Returns 0 on mismatch. */
static size_t short_number(struct kv_bytes in, uint8_t type, size_t *io_at)
{
    size_t at = *io_at + 1, number = 0;

    if (at >= in.len || in.data[at - 1] != type || in.data[at] == '0') {
        return 0;
    }
    for (size_t end = KV_MIN(at + SHORT_DIGITS_MAX, in.len);
         at < end && in.data[at] >= '0' && in.data[at] <= '9'; at++) {
        number = 10 * number + (size_t)(in.data[at] - '0');
    }
    *io_at = at + 2;
    if (at + 2 > in.len || memcmp(in.data + at, "\r\n", 2) != 0) {
        return 0;
    }
    return number;
}

/* Fast path: returns the length of a complete, ordinary command, otherwise 0. */
static size_t whole_bytes(struct kv_bytes in)
{
    size_t at = 0, count = short_number(in, '*', &at);

    for (size_t i = 0; i < count; i++) {
        size_t len = short_number(in, '$', &at);

        at += len + 2;
        if (len == 0 || at > in.len || memcmp(in.data + at - 2, "\r\n", 2) != 0) {
            return 0;
        }
    }
    if (count == 0 || at > KV_RESP_COMMAND_BYTES_MAX) {
        return 0;
    }
    return at;
}

int resp_scan_feed(struct resp_scan *s, const uint8_t *data, size_t len,
                   size_t *out_used)
{
    size_t at = 0;
    int rc = KV_EAGAIN;

    if (s->state == AT_BEGIN) {
        at = whole_bytes(kv_bytes(data, len));
    }
    if (at > 0) {
        *s = (struct resp_scan){.seen = (uint32_t)at};
        rc = 0;
    }
    while (at < len && rc == KV_EAGAIN) {
        if (s->state == IN_BULK) {
            uint32_t take = (uint32_t)KV_MIN(len - at, (size_t)s->number);

            at += take;
            s->seen += take;
            s->number -= take;
            if (s->number == 0) {
                s->state = AT_BULK_CR;
            }
        } else {
            s->seen++;
            rc = scan_byte(s, data[at++]);
        }
    }
    s->is_too_large |= s->seen > KV_RESP_COMMAND_BYTES_MAX;
    *out_used = at;
    return rc;
}

/* ---- inline commands ---- */

static bool is_space(uint8_t c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

bool resp_line_is_foreign(struct kv_bytes line)
{
    size_t first = 0;

    while (line.len > 0 && is_space(line.data[line.len - 1])) {
        line.len--;
    }
    while (first < line.len && !is_space(line.data[first])) {
        first++;
    }
    return resp_is(kv_bytes(line.data, first), "post") ||
           resp_is(kv_bytes(line.data, KV_MIN(first, (size_t)5)), "host:") ||
           resp_is(kv_bytes(line.data, first), "proxy") ||
           (line.len >= 9 && memcmp(line.data + line.len - 9, " HTTP/", 6) == 0);
}

/* Decodes the escape whose backslash is at *io_at, and advances to its last byte. */
static uint8_t line_escape(struct kv_bytes line, size_t *io_at)
{
    static const char from[] = "nrtba", to[] = "\n\r\t\b\a";
    const uint8_t *p = line.data + ++*io_at;
    const char *known = memchr(from, *p, sizeof from - 1);

    if (*p == 'x' && *io_at + 2 < line.len && encoding_hex_byte(p + 1) >= 0) {
        *io_at += 2;
        return (uint8_t)encoding_hex_byte(p + 1);
    }
    return known == NULL ? *p : (uint8_t)to[known - from];
}

/* Reads the word at *io_at. Returns false if a quote is unclosed or is followed by
 * something other than white space. */
static bool line_word(struct kv_bytes line, size_t *io_at, struct buf *word)
{
    uint8_t quote = 0;
    size_t at = *io_at;

    for (; at < line.len && (quote != 0 || !is_space(line.data[at])); at++) {
        uint8_t c = line.data[at];

        if (quote == 0 && (c == '"' || c == '\'')) {
            quote = c;
            continue;
        }
        if (quote != 0 && c == quote) {
            *io_at = at + 1;
            return at + 1 == line.len || is_space(line.data[at + 1]);
        }
        if (c == '\\' && at + 1 < line.len &&
            (quote == '"' || (quote == '\'' && line.data[at + 1] == '\''))) {
            c = line_escape(line, &at);
        }
        buf_append(word, &c, 1);
    }
    *io_at = at;
    return quote == 0;
}

bool resp_line_convert(struct kv_bytes line, struct buf *out)
{
    struct resp_out o = {.buf = out};
    size_t mark = buf_mark(out), count = 0, at = 0;
    struct buf word;
    bool ok = true;

    buf_init(&word, line.len + 1);
    while (ok && at < line.len) {
        if (is_space(line.data[at])) {
            at++;
            continue;
        }
        buf_reset(&word);
        ok = line_word(line, &at, &word);
        resp_bulk(o, buf_bytes(&word));
        if (word.error != 0) {
            out->error = word.error;
        }
        count++;
    }
    buf_close(&word);
    resp_list_before(o, mark, RESP_ARRAY, count);
    return ok;
}

/* ---- arguments ---- */

/* Like resp_next() for an item of `type`, with a fast path for short lengths. */
static bool split_next(struct kv_bytes *io, uint8_t type, struct resp_item *out)
{
    size_t at = 0, number = short_number(*io, type, &at);
    size_t end = type == '$' ? at + number + 2 : at;

    if (number == 0 || end > io->len) {
        return resp_next(io, out) && (type == '*' || out->type == '$');
    }
    out->number = (int64_t)number;
    out->text = kv_bytes(io->data + at, type == '$' ? number : 0);
    *io = kv_bytes(io->data + end, io->len - end);
    return true;
}

int resp_split(struct kv_bytes *io, struct arena *arena, struct resp_args *out)
{
    struct resp_item item;

    *out = (struct resp_args){0};
    if (io->len == 0 || io->data[0] != '*' || !split_next(io, '*', &item) ||
        item.number > (int64_t)(io->len / RESP_ARG_BYTES_MIN)) {
        return KV_EPROTO;
    }
    out->count = (uint32_t)KV_MAX(item.number, (int64_t)0);
    out->v = arena_alloc(arena, (out->count + 1) * sizeof *out->v);
    if (out->v == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < out->count; i++) {
        if (!split_next(io, '$', &item)) {
            return KV_EPROTO;
        }
        out->v[i] = item.text;
    }
    return 0;
}

void resp_command(struct buf *b, struct resp_args args)
{
    struct resp_out o = {.buf = b};

    resp_list(o, RESP_ARRAY, args.count);
    for (uint32_t i = 0; i < args.count; i++) {
        resp_bulk(o, args.v[i]);
    }
}

bool resp_is(struct kv_bytes arg, const char *word)
{
    size_t i = 0;

    for (; i < arg.len && word[i] != '\0'; i++) {
        uint8_t c = arg.data[i];

        if (c >= 'A' && c <= 'Z') {
            c |= 0x20;
        }
        if (c != (uint8_t)word[i]) {
            return false;
        }
    }
    return i == arg.len && word[i] == '\0';
}

bool resp_parse_int(struct kv_bytes text, int64_t *out)
{
    size_t first = text.len > 0 && text.data[0] == '-';
    uint64_t value = 0;

    if (text.len == first || text.len - first > 19 ||
        (text.data[first] == '0' && text.len > 1)) {
        return false;
    }
    for (size_t i = first; i < text.len; i++) {
        if (text.data[i] < '0' || text.data[i] > '9') {
            return false;
        }
        value = value * 10 + (uint64_t)(text.data[i] - '0');
    }
    if (value > (uint64_t)INT64_MAX + first) {
        return false;
    }
    *out = (int64_t)(first == 1 ? 0 - value : value);
    return true;
}

bool resp_parse_double(struct kv_bytes text, double *out)
{
    char scratch[400];
    char *end;

    if (text.len == 0 || text.len >= sizeof scratch || text.data[0] <= ' ') {
        return false;
    }
    memcpy(scratch, text.data, text.len);
    scratch[text.len] = '\0';
    errno = 0;
    *out = strtod(scratch, &end);
    return end == scratch + text.len && !isnan(*out) &&
           !(errno == ERANGE && (isinf(*out) || *out == 0));
}
