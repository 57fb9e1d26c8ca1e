/* server/request/subrequest.h - requests that the node itself sends to one group.
 *
 *   subrequest_group ──► router ──► the group's leader, local or remote ──► done
 *
 * A subrequest is routed, forwarded and retried like a client's request. Ranges
 * (range.h), fan-outs (fanout.h), read index queries (index_read.h) and lock queries
 * (lock_view.h) are built on subrequests.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_REQUEST_SUBREQUEST_H
#define KV_SERVER_REQUEST_SUBREQUEST_H

#include "common/base/err.h"
#include "server/request/request.h"

/* Returns true if a subrequest that failed with `code` may succeed when repeated. */
static inline bool subrequest_error_is_transient(int code)
{
    return code == KV_ETIMEOUT || code == KV_ENOLEADER ||
           kv_err_outcome(code) == KV_OUTCOME_UNKNOWN;
}

/* Sends a copy of `q` to `group`. Other nodes accept only the methods that have
 * per-group parts, such as ranges and command batches.
 *
 * `done` is called exactly once, possibly before this function returns. Its reply is
 * valid until the node decodes the next message. */
void subrequest_group(struct node *n, group_id group, const struct rpc_request *q,
                      uint64_t deadline_ms, request_done *done, void *owner);
/* As subrequest_group(), but a request for the leader waits in the router until
 * `start_ms`. A new leader or layout ends the wait early. */
void subrequest_group_later(struct node *n, group_id group, const struct rpc_request *q,
                            uint64_t start_ms, uint64_t deadline_ms, request_done *done,
                            void *owner);

/* As subrequest_group(), for a txn.* method. `options` may be NULL, and so may `done`
 * if the reply does not matter. */
struct part;
void subrequest_part(struct node *n, group_id group, enum rpc_method method,
                     const struct part *p, const struct rpc_options *options,
                     uint64_t deadline_ms, request_done *done, void *owner);

/* A range that is encoded and decoded once, and then sent to many groups. */
struct subrequest_template {
    struct kv_bytes message;
    struct rpc_request rpc; /* Views into `message`. */
    bool may_defer;         /* As in struct request. */
};

/* Encodes `q` into `arena`, which must outlast the subrequests. Returns 0 or
 * KV_ENOMEM. */
KV_MUST_CHECK int subrequest_template_init(struct node *n, const struct rpc_request *q,
                                           struct arena *arena,
                                           struct subrequest_template *out);
/* As subrequest_group_later(), for a template. `since` is the value of that option, if
 * the template has it. */
void subrequest_template_send(struct node *n, group_id group,
                              const struct subrequest_template *t, uint64_t since,
                              uint64_t start_ms, uint64_t deadline_ms,
                              request_done *done, void *owner);

/* As subrequest_group(), to the group that owns the request's key or lock. */
void subrequest_key(struct node *n, const struct rpc_request *q, uint64_t deadline_ms,
                    request_done *done, void *owner);
/* Returns a decoded copy of `q` for the caller to execute, or NULL after calling `done`
 * with an error. */
struct request *subrequest_create(struct node *n, const struct rpc_request *q,
                                  uint64_t deadline_ms, request_done *done,
                                  void *owner);
/* As subrequest_key(), but validates, authorizes and audits the request as if
 * `principal` had sent it. `principal` is NULL if authentication is off. The deadline
 * is the request's option deadline_ms. *out_req is set before `done` is called, and is
 * valid until then. */
void subrequest_as_user(struct node *n, struct principal *principal,
                        const struct rpc_request *q, request_done *done, void *owner,
                        struct request **out_req);

#endif
