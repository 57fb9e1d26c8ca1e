/* common/util/address.h - "host:port" as people write it, and as we print it.
 *
 * What address_print() writes address_parse() reads. A name may have all that DNS
 * allows.
 *
 * Threads:  any.
 */
#ifndef KV_COMMON_UTIL_ADDRESS_H
#define KV_COMMON_UTIL_ADDRESS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/base/check.h"

enum {
    ADDRESS_HOST_BYTES = 255, /* A name of 253 characters, a dot behind it, the NUL. */
    ADDRESS_TEXT_BYTES = ADDRESS_HOST_BYTES + 8, /* And "[]:65535". */
};

/* Reads "host:port", "[v6]:port", with a scheme in front such as http:// where it means
 * the same, a slash behind, or quotes around it.
 * out_host  without brackets.
 * Returns NULL, or what is wrong, to be written behind the text: "has no port". */
KV_MUST_CHECK const char *address_parse(struct kv_bytes text,
                                        char out_host[ADDRESS_HOST_BYTES],
                                        uint16_t *out_port);

/* Takes the next address off a list: between them are commas, semicolons, blanks, line
 * ends or quotes. False when none is left. */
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
