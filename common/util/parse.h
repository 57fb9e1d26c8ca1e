/* common/util/parse.h - what people type or save in a file, in the forms in which they
 * do.
 *
 * Values come with line ends, quotes and units that mean nothing more; files with marks
 * of the program that saved them. All of that is understood here, once for flags,
 * variables and files of kvd and kvctl.
 *
 * Threads:  any. */
#ifndef KV_COMMON_UTIL_PARSE_H
#define KV_COMMON_UTIL_PARSE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/util/buf.h"

/* The text without blanks and line ends around it. A view into `text`. */
struct kv_bytes parse_trim(struct kv_bytes text);

/* The same, and without one pair of quotes around that, straight or curly. */
struct kv_bytes parse_bare(struct kv_bytes text);

/* Appends a file's text as UTF-8 with \n behind each line: from UTF-8 or UTF-16, with
 * or without a byte-order mark, with the line ends of any system. Bytes that are not
 * UTF-8 stay as they are. False when it is no text; look at out->error as well. */
bool parse_decode(struct kv_bytes file, struct buf *out);

/* The same in pieces: which byte of two is the higher one of UTF-16, 0 or 1, as the
 * first two of a file tell; -1 when it is not UTF-16. */
int parse_utf16_high(struct kv_bytes file);
/* Reads a character, and returns how many bytes it has; 0: some of them are missing.
 * Half of a pair stands for itself, and what comes of it is not UTF-8. */
size_t parse_utf16_next(struct kv_bytes rest, int high, uint32_t *out);
/* Writes a character, at most 4 bytes; returns how many. */
size_t parse_utf8_write(uint32_t code, uint8_t *out);

/* Bytes of the UTF-8 character at p, 0 when there is none (RFC 3629). left >= 1. */
size_t parse_char_len(const uint8_t *p, size_t left);
bool parse_is_utf8(struct kv_bytes text);

/* Copies a message with its control bytes written as \r, \t or \x1b, so that a terminal
 * shows them; cuts it to out_bytes - 1. */
void parse_escape(const char *text, char *out, size_t out_bytes);

/* Is the path below the home folder, as its ~ says that no shell has opened? Shells do
 * not look behind the = of --token=~/seen. Then writes the path with `home` to out. */
bool parse_home(const char *path, const char *home, char *out, size_t out_bytes);

/* Reads "4096", "64M", "1.5 GiB", "10kb": a unit is a power of 1,024. */
bool parse_size(const char *text, uint64_t *out_bytes);

/* Reads "300ms", "5 s", "1m30s", "1.5h", "7 days"; a number alone counts in units of
 * `bare_ms`. Rounds down to ms. */
bool parse_time(const char *text, uint64_t bare_ms, uint64_t *out_ms);

#endif
