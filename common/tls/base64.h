/* common/tls/base64.h - base64 (RFC 4648, section 4) by libcrypto, with strict
 * decoding.
 *
 * Threads:  any. */
#ifndef KV_COMMON_TLS_BASE64_H
#define KV_COMMON_TLS_BASE64_H

#include <stdbool.h>

#include "common/base/bytes.h"
#include "common/base/check.h"

/* The length of the padded text for `bytes` bytes, without a NUL. */
#define BASE64_LEN(bytes) (((bytes) + 2) / 3 * 4)

/* Writes BASE64_LEN(bytes.len) characters and a NUL. bytes.len is below 1 GiB. */
void base64_encode(struct kv_bytes bytes, char *out_text);

/* Decodes `text` into `to`, which holds `capacity` bytes. Returns false if the result
 * does not fit, if the padding is missing or misplaced, or if any character, including
 * white space, is outside the alphabet. */
KV_MUST_CHECK bool base64_decode(struct kv_bytes text, uint8_t *to, size_t capacity,
                                 size_t *out_len);

#endif
