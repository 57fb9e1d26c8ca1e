/* server/http/openapi.h - the OpenAPI 3.1 document, generated from the method table.
 *
 * Threads:  any.
 */
#ifndef KV_SERVER_HTTP_OPENAPI_H
#define KV_SERVER_HTTP_OPENAPI_H

#include "common/util/buf.h"

/* Appends the body of GET /v1/openapi.json. The caller checks `out` for a failed
 * allocation. */
void openapi_write(struct buf *out);

#endif
