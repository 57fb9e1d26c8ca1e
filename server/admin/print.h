/* server/admin/print.h - text and JSON strings into the answers of the HTTP port.
 *
 * Threads:  any.
 */
#ifndef KV_SERVER_ADMIN_PRINT_H
#define KV_SERVER_ADMIN_PRINT_H

#include "rpc/buf.h"

enum {
    PRINT_BYTES = 512, /* What one print_text() gives beyond this is cut off. */
};

void print_text(struct buf *b, const char *format, ...) KV_PRINTF(2, 3);

/* In quotes; what is not printable ASCII becomes an escape. NULL is "". */
void print_json_string(struct buf *b, const char *s);

#endif
