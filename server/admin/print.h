/* server/admin/print.h - appends formatted text to an HTTP response body.
 *
 * Threads:  any. */
#ifndef KV_SERVER_ADMIN_PRINT_H
#define KV_SERVER_ADMIN_PRINT_H

#include "common/util/buf.h"

enum {
    PRINT_BYTES = 512, /* Longer output of one call is truncated. */
};

void print_text(struct buf *b, const char *format, ...) KV_PRINTF(2, 3);

#endif
