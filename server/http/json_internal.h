/* server/http/json_internal.h - the fields of each method's JSON object.
 *
 * The request converter and the OpenAPI document use the same list, so the document
 * describes exactly what the converter accepts.
 *
 * Threads:  any.
 */
#ifndef KV_SERVER_HTTP_JSON_INTERNAL_H
#define KV_SERVER_HTTP_JSON_INTERNAL_H

#include "rpc/method.h"

/* X(name, what the field must be). */
#define FIELD_TYPE_MAP(X)                                          \
    X(FIELD_ANY, "a value") /* Only the decoder knows the type. */ \
    X(FIELD_BYTES, "a string or {\"b64\": \"...\"}")               \
    X(FIELD_NULLABLE, "a string, {\"b64\": \"...\"} or null")      \
    X(FIELD_HEX, "a string of hex digits from an earlier reply")   \
    X(FIELD_WORD, "a string")                                      \
    X(FIELD_UINT, "a non-negative integer")                        \
    X(FIELD_INT, "an integer")                                     \
    X(FIELD_BOOL, "true or false")                                 \
    X(FIELD_LIST, "an array")

enum http_json_type {
#define FIELD_TYPE_ENUM(name, text) name,
    FIELD_TYPE_MAP(FIELD_TYPE_ENUM)
#undef FIELD_TYPE_ENUM
};

struct http_json_field {
    const char *name;
    enum http_json_type type;
    bool is_required;
    bool is_option;    /* It is sent in the options' map under the same name. */
    bool refuses_null; /* Although it is optional, null does not count as absent. */
};

enum {
    /* A watch adds prefix, begin, end and wait_ms to its parameters, and every method
     * has the field `cluster`. */
    HTTP_JSON_FIELDS_MAX = METHOD_PARAMS_MAX + 5 + RPC_OPTIONS_COUNT,
};

/* Returns true if HTTP offers the method. */
bool http_json_is_offered(enum rpc_method method);

/* Lists the fields of an offered method and returns their number. The method's
 * parameters come first, in their order. */
uint32_t http_json_fields(enum rpc_method method,
                          struct http_json_field out[HTTP_JSON_FIELDS_MAX]);

/* Returns the HTTP status of an error code. */
int http_json_status(int code);

#endif
