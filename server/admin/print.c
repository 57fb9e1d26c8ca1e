/* server/admin/print.c - printf and escapes, into a buffer. */
#include "server/admin/print.h"

#include <stdarg.h>
#include <stdio.h>

void print_text(struct buf *b, const char *format, ...)
{
    char line[PRINT_BYTES];
    va_list args;
    int len;

    va_start(args, format);
    len = vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    KV_ASSERT(len >= 0);
    buf_append(b, line, KV_MIN((size_t)len, sizeof(line) - 1));
}

void print_json_string(struct buf *b, const char *s)
{
    buf_append(b, "\"", 1);
    for (; s != NULL && *s != '\0'; s++) {
        unsigned char c = (unsigned char)*s;

        if (c == '"' || c == '\\') {
            print_text(b, "\\%c", c);
        } else if (c < 0x20 || c >= 0x7f) {
            print_text(b, "\\u%04x", c);
        } else {
            buf_append(b, s, 1);
        }
    }
    buf_append(b, "\"", 1);
}
