/* tests/lib/node_http_fixture.h - HTTP clients of whole nodes (node_net.h).
 *
 * In all texts ' stands for a double quote, in requests and in responses. Include
 * node_fixture.h too, for the clusters.
 *
 * Threads:  one. */
#ifndef KV_TESTS_LIB_NODE_HTTP_FIXTURE_H
#define KV_TESTS_LIB_NODE_HTTP_FIXTURE_H

#include "tests/lib/node_fixture.h"

#define WEB_HOST " HTTP/1.1\r\nHost: localhost\r\n"
#define WEB_JSON "Content-Type: application/json\r\n"

/* Connects to the monitoring port. `from` is NULL for plaintext from loopback. */
struct net_client *web_monitor(struct net *net, uint32_t node,
                               const struct env_from *from);

/* Sends raw text. */
KV_PRINTF(3, 4)
void web_send(struct net *net, struct net_client *c, const char *format, ...);
/* Sends POST /v1/METHOD with this body. */
KV_PRINTF(4, 5)
void web_post(struct net *net, struct net_client *c, const char *method,
              const char *format, ...);

/* For net_run_until(): has the client `ctx` received a whole response? */
bool web_has_response(struct net *net, void *ctx);
/* Waits for the next response and returns it with its head, from the status on: "200
 * OK...". It is valid until the next call. */
const char *web_hear(struct net *net, struct net_client *c);
/* Sends a request such as "GET /v1/kv/k" with further header lines and a body. Returns
 * as web_hear(). */
const char *web_ask(struct net *net, struct net_client *c, const char *request,
                    const char *headers, const char *body);
const char *web_call(struct net *net, struct net_client *c, const char *method,
                     const char *body);

const char *web_body(const char *response);
/* Returns the first field with this name, without quotes; valid until the next call. */
const char *web_field(const char *response, const char *name);
/* Checks the status, and that the response contains `part`. */
#define assert_response(response, status, part) \
    web_assert(response, status, part, __LINE__)
void web_assert(const char *response, int status, const char *part, int line);

#endif
