/* jepsen/text.h - builds and prints messages for people.
 *
 * Threads: any. */
#ifndef KV_JEPSEN_TEXT_H
#define KV_JEPSEN_TEXT_H

#include <stdint.h>
#include <stdio.h>

#include "common/base/check.h"

/* Appends to the string in `text`, and truncates what does not fit. */
void text_add(char *text, size_t bytes, const char *format, ...) KV_PRINTF(3, 4);

/* Copies UTF-8 text. What does not fit is cut between two characters, and ends in
 * "...". */
void text_shorten(const char *text, char *out, size_t out_bytes);

/* Appends " 1 3" for a mask of nodes. */
void text_add_nodes(char *text, size_t bytes, uint32_t mask);

/* Appends " (did you mean NAME?)" if a name resembles `typed`. `name_at` returns NULL
 * after the last name. `prefix` is printed before the name. */
void text_add_nearest(char *text, size_t bytes, const char *typed, const char *prefix,
                      const char *(*name_at)(uint32_t i));

/* Prints `text` and a newline, wrapped to 80 columns. The cursor is at `column`, where
 * further lines also begin. Control characters are escaped. */
void text_wrap(FILE *out, int column, const char *text);

#endif
