/* server/http/http_basic.h - decodes the credentials of Basic authentication.
 *
 * Threads:  any.
 * Source:   RFC 7617. */
#ifndef KV_SERVER_HTTP_HTTP_BASIC_H
#define KV_SERVER_HTTP_HTTP_BASIC_H

#include "common/base/bytes.h"
#include "common/base/check.h"

enum {
    HTTP_LOGIN_BYTES = 512, /* The longest value of an Authorization header. */
};

/* Decodes a value such as "Basic dXNlcjpzZWNyZXQ=". The results are views into `space`,
 * which the caller must wipe. Returns false if the value is malformed. */
KV_MUST_CHECK bool http_basic_decode(struct kv_bytes value,
                                     uint8_t space[HTTP_LOGIN_BYTES],
                                     struct kv_bytes *out_user,
                                     struct kv_bytes *out_secret);

#endif
