/* server/admin/print.c - printf into a buffer. */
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
