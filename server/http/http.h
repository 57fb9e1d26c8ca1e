/* server/http/http.h - the HTTP front end's interface to the rest of the node.
 *
 * The front end translates each HTTP request on the client port into one
 * MessagePack-RPC request of the same connection, and the response into JSON.
 * Permissions, auditing, limits and metrics are therefore those of native clients.
 *
 * It also serves the monitoring port (http_monitoring.c).
 *
 * It is allocated when the first HTTP client connects. Until then these functions
 * return immediately.
 *
 * Threads:  loop thread.
 * Source:   RFC 9110, RFC 9112; docs/http.md. */
#ifndef KV_SERVER_HTTP_HTTP_H
#define KV_SERVER_HTTP_HTTP_H

#include "server/request/conn.h"

extern const struct conn_protocol http_protocol, http_monitoring_protocol;

/* Call after all connections are closed. */
void http_free(struct http *frontend);

/* Continues the sessions that have work or whose timer has expired. */
void http_flush(struct node *n);
/* Answers the long polls that watches_flush() has woken, which would otherwise wait for
 * the next turn. It submits no request. Returns true if a poll ran, which may have
 * cancelled a poll at a peer. */
bool http_polls_flush(struct node *n);
/* Renews the work budget. */
void http_turn_end(struct node *n);

#endif
