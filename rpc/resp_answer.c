/* rpc/resp_answer.c - writes and parses RESP2 and RESP3 replies. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "rpc/resp.h"

enum {
    RESP_ERROR_BYTES = 512,
};

struct kv_bytes resp_print_int(int64_t number, char scratch[RESP_NUMBER_BYTES])
{
    uint64_t left = number < 0 ? 0 - (uint64_t)number : (uint64_t)number;
    size_t at = RESP_NUMBER_BYTES;

    do {
        scratch[--at] = (char)('0' + left % 10);
        left /= 10;
    } while (left > 0);
    if (number < 0) {
        scratch[--at] = '-';
    }
    return kv_bytes(scratch + at, RESP_NUMBER_BYTES - at);
}

/* Finds digits / 10^places equal to `number` and returns places, or -1 if too many
 * digits are needed. Dividing two exact doubles rounds the same way as strtod(). */
static int short_digits(double number, int64_t *out_digits)
{
    double size = number < 0 ? -number : number, scale = 1;

    if (size < 1e17 && number == (double)(int64_t)number) {
        *out_digits = (int64_t)number;
        return 0;
    }
    for (int places = 1; size >= 1e-4 && size * scale * 10 < 0x1p52; places++) {
        scale *= 10;
        *out_digits = (int64_t)(number * scale + (number < 0 ? -0.5 : 0.5));
        if ((double)*out_digits / scale == number) {
            return places;
        }
    }
    return -1;
}

bool resp_double_is_short(double number)
{
    int64_t digits;

    return short_digits(number, &digits) >= 0;
}

static struct kv_bytes print_point(int64_t digits, int places,
                                   char scratch[RESP_NUMBER_BYTES])
{
    int64_t left = digits < 0 ? -digits : digits;
    size_t at = RESP_NUMBER_BYTES;

    for (; left > 0 || places >= 0; left /= 10) {
        scratch[--at] = (char)('0' + left % 10);
        if (--places == 0) {
            scratch[--at] = '.';
        }
    }
    if (digits < 0) {
        scratch[--at] = '-';
    }
    return kv_bytes(scratch + at, RESP_NUMBER_BYTES - at);
}

struct kv_bytes resp_print_double(double number, char scratch[RESP_NUMBER_BYTES])
{
    int64_t whole = 0;
    int places = short_digits(number, &whole);

    if (places >= 0) {
        return print_point(whole, places, scratch);
    }
    for (int digits = 15; digits <= 17; digits++) {
        (void)snprintf(scratch, RESP_NUMBER_BYTES, "%.*g", digits, number);
        if (strtod(scratch, NULL) == number) {
            break;
        }
    }
    return kv_bytes_str(scratch);
}

void resp_line(struct resp_out o, char type, struct kv_bytes text)
{
    uint8_t *p = buf_reserve(o.buf, text.len + 3);

    if (p == NULL) {
        return;
    }
    *p++ = (uint8_t)type;
    for (size_t i = 0; i < text.len; i++) {
        *p++ = text.data[i] == '\r' || text.data[i] == '\n' ? ' ' : text.data[i];
    }
    p[0] = '\r';
    p[1] = '\n';
}

static void number_line(struct resp_out o, char type, int64_t number)
{
    char scratch[RESP_NUMBER_BYTES];

    resp_line(o, type, resp_print_int(number, scratch));
}

void resp_simple(struct resp_out o, const char *text)
{
    resp_line(o, '+', kv_bytes_str(text));
}

void resp_error(struct resp_out o, const char *format, ...)
{
    char text[RESP_ERROR_BYTES];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    resp_line(o, '-', kv_bytes_str(text));
}

void resp_int(struct resp_out o, int64_t number)
{
    number_line(o, ':', number);
}

void resp_bulk(struct resp_out o, struct kv_bytes bytes)
{
    number_line(o, '$', (int64_t)bytes.len);
    buf_append_bytes(o.buf, bytes);
    buf_append(o.buf, "\r\n", 2);
}

void resp_str(struct resp_out o, const char *text)
{
    resp_bulk(o, kv_bytes_str(text));
}

void resp_double(struct resp_out o, double number)
{
    char scratch[RESP_NUMBER_BYTES];
    struct kv_bytes text = resp_print_double(number, scratch);

    if (o.is_3) {
        resp_line(o, ',', text);
    } else {
        resp_bulk(o, text);
    }
}

void resp_bool(struct resp_out o, bool value)
{
    if (o.is_3) {
        buf_append(o.buf, value ? "#t\r\n" : "#f\r\n", 4);
    } else {
        resp_int(o, value);
    }
}

void resp_verbatim(struct resp_out o, struct kv_bytes text)
{
    if (!o.is_3) {
        resp_bulk(o, text);
        return;
    }
    number_line(o, '=', (int64_t)text.len + 4);
    buf_append(o.buf, "txt:", 4);
    buf_append_bytes(o.buf, text);
    buf_append(o.buf, "\r\n", 2);
}

void resp_nil(struct resp_out o)
{
    buf_append_bytes(o.buf, kv_bytes_str(o.is_3 ? "_\r\n" : "$-1\r\n"));
}

void resp_nil_array(struct resp_out o)
{
    buf_append_bytes(o.buf, kv_bytes_str(o.is_3 ? "_\r\n" : "*-1\r\n"));
}

void resp_list(struct resp_out o, enum resp_list kind, size_t count)
{
    /* RESP2 has only arrays, in which a map alternates keys and values. */
    if (!o.is_3) {
        if (kind == RESP_MAP) {
            count *= 2;
        }
        kind = RESP_ARRAY;
    }
    number_line(o, (char)kind, (int64_t)count);
}

void resp_list_before(struct resp_out o, size_t mark, enum resp_list kind, size_t count)
{
    uint8_t header[RESP_NUMBER_BYTES];
    size_t end = buf_mark(o.buf), len;

    resp_list(o, kind, count);
    if (o.buf->error != 0) {
        return;
    }
    len = o.buf->len - end;
    memcpy(header, o.buf->data + end, len);
    memmove(o.buf->data + mark + len, o.buf->data + mark, end - mark);
    memcpy(o.buf->data + mark, header, len);
}

static bool is_list(char type)
{
    return type == RESP_ARRAY || type == RESP_MAP || type == RESP_SET ||
           type == RESP_PUSH;
}

bool resp_next(struct kv_bytes *io, struct resp_item *out)
{
    size_t used = 1;
    bool is_bulk;

    while (used < io->len && io->data[used] != '\r') {
        used++;
    }
    if (used + 2 > io->len) {
        return false;
    }
    *out = (struct resp_item){.type = (char)io->data[0],
                              .text = kv_bytes(io->data + 1, used - 1)};
    used += 2;
    is_bulk = out->type == '$' || out->type == '=';
    if (out->type == '#') {
        out->number = io->data[1] == 't';
    } else if ((is_bulk || is_list(out->type) || out->type == ':') &&
               !resp_parse_int(out->text, &out->number)) {
        return false;
    }
    if (out->number < 0 && out->type != ':') {
        out->type = '_';
    } else if (is_bulk) {
        if ((uint64_t)out->number + 2 > io->len - used) {
            return false;
        }
        out->text = kv_bytes(io->data + used, (size_t)out->number);
        used += out->text.len + 2;
    }
    *io = kv_bytes(io->data + used, io->len - used);
    return true;
}

bool resp_skip(struct kv_bytes *io)
{
    struct resp_item item;

    for (uint64_t left = 1; left > 0; left--) {
        if (!resp_next(io, &item) ||
            (is_list(item.type) && (uint64_t)item.number > io->len)) {
            return false;
        }
        if (is_list(item.type)) {
            left += (uint64_t)item.number;
        }
        if (item.type == RESP_MAP) { /* Its number counts pairs. */
            left += (uint64_t)item.number;
        }
    }
    return true;
}
