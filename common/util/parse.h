/* common/util/parse.h - tolerant parsing of user input.
 *
 * kvd and kvctl use these functions for flags, environment variables and files, so that
 * quotes, units, line endings and encodings are handled alike everywhere.
 *
 * Threads:  any. */
#ifndef KV_COMMON_UTIL_PARSE_H
#define KV_COMMON_UTIL_PARSE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/util/buf.h"

/* Returns a view of `text` without leading and trailing white space. */
struct kv_bytes parse_trim(struct kv_bytes text);

/* Like parse_trim(); also strips one pair of straight or typographic quotes. */
struct kv_bytes parse_bare(struct kv_bytes text);

/* Returns true if the file begins with a byte order mark of UTF-16. */
bool parse_has_utf16_mark(struct kv_bytes file);

/* Returns NULL, or why parse_decode() refuses the file, with the remedy. */
const char *parse_text_fault(struct kv_bytes file);

/* Appends a UTF-8 file to `out`, without its byte order mark and with LF for each CR or
 * CRLF. Invalid UTF-8 stays unchanged, because it may be in a comment. Returns false if
 * parse_text_fault() finds a fault. The caller must also check out->error. */
bool parse_decode(struct kv_bytes file, struct buf *out);

/* Encodes a code point as UTF-8. Returns its length, at most 4 bytes. */
size_t parse_utf8_write(uint32_t code, uint8_t *out);

/* Returns the length of the UTF-8 character at p, or 0 if invalid. Needs left >= 1. */
size_t parse_char_len(const uint8_t *p, size_t left);
bool parse_is_utf8(struct kv_bytes text);

/* Copies `text` with control characters escaped as \r, \t or \x1b, for display on a
 * terminal. Truncates the result to out_bytes - 1. */
void parse_escape(const char *text, char *out, size_t out_bytes);

/* Expands a leading ~ to `home`, which shells do not do in --token=~/file. Returns
 * false if there is nothing to expand or the result does not fit. */
bool parse_home(const char *path, const char *home, char *out, size_t out_bytes);

/* Parses "4096", "64M", "1.5 GiB" or "10kb". All units are powers of 1,024. */
bool parse_size(const char *text, uint64_t *out_bytes);

/* Parses "300ms", "5 s", "1m30s", "1.5h" or "7 days". A number without a unit is
 * multiplied by `bare_ms`. Rounds down to whole milliseconds. */
bool parse_time(const char *text, uint64_t bare_ms, uint64_t *out_ms);

#endif
