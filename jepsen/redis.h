/* jepsen/redis.h - a Redis client that takes the requests of libkv, one at a time.
 *
 *   get   GET       cas, in turn:  SET k new IFEQ old
 *   put   SET                      EVAL of a script that compares and sets
 *   incr  INCRBY                   WATCH, GET, MULTI, SET, EXEC
 *
 * So a workload and its checkers are the same for both protocols. Nothing is sent
 * again. Certainly not done: the errors CLUSTERDOWN, TRYAGAIN, OOM, ERR and EXECABORT,
 * and whatever ends before a command that writes went out. Unknown: the error UNKNOWN,
 * a broken connection, silence; the next request then has a new connection. An answer
 * that no kvd may give is KV_ERR_PROTOCOL, with its bytes as the value. A refusal
 * of the login, of a right or in the handshake is KV_ERR_DENIED.
 *
 * Threads:  loop thread.
 */
#ifndef KV_JEPSEN_REDIS_H
#define KV_JEPSEN_REDIS_H

#include <stdint.h>
#include <uv.h>

#include "client/kv.h"
#include "common/base/check.h"

struct redis_client;

struct redis_client_options {
    uv_loop_t *loop;
    const char *endpoint; /* "127.0.0.1:7410": IPv4, no name. */
    uint32_t node;        /* What results say in at.node. */
    uint32_t connect_ms;
    /* With TLS: a folder with ca.crt, and what AUTH says; borrowed. NULL: without. */
    const char *tls_dir, *user, *secret;
    /* Once per request, with no client; the result is borrowed for the call. */
    void (*on_result)(struct kv_client *none, const struct kv_result *r, void *ctx);
    void *ctx;
};

/* Does not connect yet. Returns 0; KV_ENOMEM; KV_EINVAL: the endpoint is none. */
KV_MUST_CHECK int redis_client_new(const struct redis_client_options *o,
                                   struct redis_client **out);

/* Begins a request; what it points to stays until its result, which never comes
 * within this call. */
void redis_client_start(struct redis_client *c, struct kv_request request);

/* A request under way ends as it stands. The memory goes when the loop runs once more.
 * NULL is fine. */
void redis_client_free(struct redis_client *c);

#endif
