/* common/util/encoding.h - hexadecimal text. Base64 is in common/tls/base64.h, because
 * libcrypto implements it.
 *
 * Threads:  any. */
#ifndef KV_COMMON_UTIL_ENCODING_H
#define KV_COMMON_UTIL_ENCODING_H

#include "common/base/bytes.h"

/* Writes two lower-case digits per byte, without a terminating NUL. Returns the address
 * after the last digit. */
char *encoding_hex(struct kv_bytes bytes, char *out_text);

/* Returns the byte that the two digits at `text` stand for, or -1 if either is not a
 * hex digit. Accepts both cases. Does not read the second character if the first is
 * invalid. */
int encoding_hex_byte(const void *text);

#endif
