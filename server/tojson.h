/* server/tojson.h - builds the server's JSON documents with jansson.
 *
 * A NULL value means that memory ran out. Every function accepts NULL and passes it
 * on, so a caller builds the whole document and checks only the output buffer.
 * Every function takes ownership of the values that it receives.
 *
 * Threads:  any.
 */
#ifndef KV_SERVER_TOJSON_H
#define KV_SERVER_TOJSON_H

#include <jansson.h>

#include "common/util/buf.h"

/* jansson's integers are signed, so a value above INT64_MAX becomes the nearest
 * floating-point number. Use tojson_hex64() for ids and hashes. */
json_t *tojson_uint(uint64_t value);

/* Returns a string of 16 hex digits. */
json_t *tojson_hex64(uint64_t value);

/* Returns a string; NULL gives "". A byte that is not part of a UTF-8 character becomes
 * the code point with the same number. */
json_t *tojson_text(const char *text);

/* Return an array of numbers. */
json_t *tojson_uint32s(const uint32_t *values, uint32_t count);
json_t *tojson_uint64s(const uint64_t *values, uint32_t count);

/* Add `value` to a container. On failure they free the container and set it to NULL. */
void tojson_set(json_t **io_object, const char *name, json_t *value);
void tojson_append(json_t **io_array, json_t *value);

/* Appends `document` as one line of ASCII. On failure out->error is set. */
void tojson_write(json_t *document, struct buf *out);

#endif
