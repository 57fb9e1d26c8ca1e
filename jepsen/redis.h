/* jepsen/redis.h - a Redis client that executes libkv requests, one at a time.
 *
 *   get   GET       cas, in rotation:  SET k new IFEQ old
 *   put   SET                          EVAL of a compare-and-set script
 *   incr  INCRBY                       WATCH, GET, MULTI, SET, EXEC
 *
 * Workloads and checkers are therefore the same for both protocols. Nothing is retried.
 *
 * The outcome is KV_NOT_DONE after the errors CLUSTERDOWN, TRYAGAIN, OOM, ERR and
 * EXECABORT, and after any failure before a write was sent. It is KV_UNKNOWN after the
 * error UNKNOWN, a broken connection or a timeout; the next request then opens a new
 * connection. An invalid reply gives KV_ERR_PROTOCOL, with the reply's bytes as the
 * value. A rejected login, permission or TLS handshake gives KV_ERR_DENIED.
 *
 * With `is_http`, the same connections and deadlines carry the requests of http.h
 * instead, and that header defines their outcomes. Every other request is in raw form.
 *
 * Threads: the loop's thread only. */
#ifndef KV_JEPSEN_REDIS_H
#define KV_JEPSEN_REDIS_H

#include <stdint.h>
#include <uv.h>

#include "client/kv.h"
#include "common/base/check.h"

struct redis_client;

struct redis_client_options {
    uv_loop_t *loop;
    const char *endpoint; /* One node, as "host:port" or a URL; see kv_new(). */
    uint32_t node;        /* Reported in each result's at.node. */
    uint32_t connect_ms;
    bool is_http;
    /* As in struct kv_options, and borrowed. Without a user, the client sends no AUTH,
     * and its certificate logs in. */
    const char *tls_dir, *user, *secret;
    /* Called once per request, with a NULL client. `r` is valid only during the
     * call. */
    void (*on_result)(struct kv_client *none, const struct kv_result *r, void *ctx);
    void *ctx;
};

/* Creates a client without connecting; it blocks to resolve the host. Returns 0,
 * KV_ENOMEM, or KV_EINVAL for an invalid or unknown endpoint. */
KV_MUST_CHECK int redis_client_new(const struct redis_client_options *o,
                                   struct redis_client **out);

/* Starts a request, whose memory must stay valid until on_result. on_result is never
 * called before this function returns. */
void redis_client_start(struct redis_client *c, struct kv_request request);

/* Starts one long poll over HTTP. The options must stay valid until on_result. */
void redis_client_poll(struct redis_client *c, const struct kv_watch_options *watch,
                       uint32_t wait_ms, uint32_t deadline_ms);

/* Fails any request in flight and closes the client. The next loop iteration frees the
 * memory. Accepts NULL. */
void redis_client_free(struct redis_client *c);

#endif
