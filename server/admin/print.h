/* server/admin/print.h - formatted text into the answers of the HTTP port.
 *
 * Threads:  any.
 */
#ifndef KV_SERVER_ADMIN_PRINT_H
#define KV_SERVER_ADMIN_PRINT_H

#include "common/util/buf.h"

enum {
    PRINT_BYTES = 512, /* What one print_text() gives beyond this is cut off. */
};

void print_text(struct buf *b, const char *format, ...) KV_PRINTF(2, 3);

#endif
