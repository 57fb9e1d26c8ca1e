/* common/util/text.h - bounded text: bytes of strangers made printable, ids as hex
 * digits.
 *
 * Threads:  any. */
#ifndef KV_COMMON_UTIL_TEXT_H
#define KV_COMMON_UTIL_TEXT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/bytes.h"

enum {
    TEXT_QUOTE_BYTES = 40, /* For text_quote(): 32 characters, dots, quotes, NUL. */
    TEXT_HEX64_BYTES = 17, /* 16 digits and NUL. */
};

/* Writes the bytes in double quotes, what is not printable ASCII as '?', cut with
 * dots behind 32. Returns out. */
const char *text_quote(struct kv_bytes bytes, char out[TEXT_QUOTE_BYTES]);

/* Writes 16 lower-case hex digits. Returns out. */
const char *text_hex64(uint64_t value, char out[TEXT_HEX64_BYTES]);

/* Reads exactly 16 lower-case hex digits; false when they are not. */
bool text_parse_hex64(struct kv_bytes text, uint64_t *out);

/* True when all bytes are printable ASCII (no space) and there are at most max. */
bool text_is_name(struct kv_bytes text, size_t max);

/* For people: "512 B", "80 MB", "2.1 GB"; "0.2 s", "3 s", "12 min", "5 h". Return
 * out. */
enum {
    TEXT_AMOUNT_BYTES = 24
};
const char *text_size(uint64_t bytes, char out[TEXT_AMOUNT_BYTES]);
const char *text_span(uint64_t ms, char out[TEXT_AMOUNT_BYTES]);

/* Writes a Unix time as in RFC 3339: "2026-12-20T03:00:41.207Z". Returns out. */
enum {
    TEXT_UTC_BYTES = 32
};
const char *text_utc(uint64_t ms, char out[TEXT_UTC_BYTES]);

#endif
