/* server/http/http_response.h - encodes HTTP responses.
 *
 * It does not depend on a node, so the environment can answer for one that has halted.
 *
 * Threads:  any.
 * Source:   RFC 9110, RFC 9112. */
#ifndef KV_SERVER_HTTP_HTTP_RESPONSE_H
#define KV_SERVER_HTTP_HTTP_RESPONSE_H

#include "common/util/buf.h"

/* The header lines of an error on the monitoring port. */
#define HTTP_TEXT_HEADERS                         \
    "Content-Type: text/plain; charset=utf-8\r\n" \
    "Content-Security-Policy: default-src 'none'\r\n"

enum {
    HTTP_DATE_BYTES = 56,
};

struct http_response {
    int status;
    const char *headers; /* Whole lines, including Content-Type. */
    struct kv_bytes body;
    bool omits_body; /* For HEAD: only the length of `body` is sent. */
    bool keeps_alive, is_1_0;
    bool names_leader;
    uint32_t leader; /* Another node that leads all groups; 0: leaders are spread. */
};

/* Appends the response. If memory runs out, out->error is set. */
void http_response_append(struct buf *out, const struct http_response *r);
/* Appends the monitoring port's response for a node that has halted: status 503. */
void http_response_halted(struct buf *out, uint64_t wall_ms, bool omits_body);

/* Returns the reason phrase of an error status. */
const char *http_response_reason(int status);
/* Writes the header line Date. */
void http_response_date(uint64_t wall_ms, char out[HTTP_DATE_BYTES]);

#endif
