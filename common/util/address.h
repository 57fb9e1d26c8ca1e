/* common/util/address.h - parses and prints "host:port".
 *
 * address_parse() accepts the output of address_print(), and any valid DNS name.
 *
 * Threads:  any. */
#ifndef KV_COMMON_UTIL_ADDRESS_H
#define KV_COMMON_UTIL_ADDRESS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/base/check.h"

enum {
    ADDRESS_HOST_BYTES = 255, /* 253 characters, a trailing dot and the NUL. */
    ADDRESS_TEXT_BYTES = ADDRESS_HOST_BYTES + 8, /* Adds "[]:65535". */
};

/* Parses "host:port" or "[v6]:port". Ignores surrounding quotes, trailing slashes and
 * the schemes http, tcp, kv and kvd. `out_host` has no brackets. Returns NULL, or a
 * static error text to print after the address, such as "has no port". */
KV_MUST_CHECK const char *address_parse(struct kv_bytes text,
                                        char out_host[ADDRESS_HOST_BYTES],
                                        uint16_t *out_port);

/* Removes the next address from `list`. Commas, semicolons, white space and quotes are
 * separators. Returns false if no address is left. */
bool address_next(struct kv_bytes *list, struct kv_bytes *out);

/* Returns the loopback address of the same family if `host` is a wildcard address
 * (0.0.0.0 or ::), otherwise `host` itself. */
const char *address_without_wildcard(const char *host);

static inline bool address_is_wildcard(const char *host)
{
    return address_without_wildcard(host) != host;
}

/* Writes "host:port" or "[v6]:port". Returns out. */
const char *address_print(const char *host, uint32_t port,
                          char out[ADDRESS_TEXT_BYTES]);

#endif
