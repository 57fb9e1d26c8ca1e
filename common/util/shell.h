/* common/util/shell.h - quotes the words of commands that kvd's programs suggest.
 *
 * Threads:  any. */
#ifndef KV_COMMON_UTIL_SHELL_H
#define KV_COMMON_UTIL_SHELL_H

#include <stddef.h>

#include "common/base/bytes.h"

/* A size of `out` that is sufficient for any word of `len` bytes. */
#define SHELL_QUOTE_BYTES(len) (4 * (size_t)(len) + 8)

/* Writes `word` so that a shell reads it as one argument with exactly these bytes, and
 * returns `out`. The result is printable UTF-8, and needs no further escaping:
 *
 *   app/a        needs no quotes
 *   'it'\''s a'  printable text
 *   $'a\012b'    text with control characters or invalid UTF-8 (POSIX.1-2024)
 *
 * A part of a word would name another object. So a word that does not fit into `out`,
 * or has a NUL, which no argument can hold, becomes (...), a syntax error in a shell.
 *
 * Quotes do not keep a program from taking a word with a leading dash for an option.
 * Put -- before such an argument, and write such a value as --NAME=VALUE. */
const char *shell_quote(struct kv_bytes word, char *out, size_t out_bytes);

/* Ends a message with (...) if snprintf() has cut it, so that a command at its end
 * cannot run with a part of its arguments. `len` is what snprintf() has returned. */
void shell_mark_cut(char *text, size_t text_bytes, int len);

#endif
