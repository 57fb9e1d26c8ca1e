/* server/audit/audit.h - the tamper-evident audit log of a node with TLS.
 *
 *   audit_*() ──► queue per chain ──DISK_AUDIT──► numbered, hashed, written, fsynced
 *                                                      └──► audit.seal in meta
 *
 * No request waits for its audit line or fails because of it. Lines that do not fit in
 * memory or on disk are dropped and counted. The log never contains values, secrets, or
 * login names that match no user. rpc/admin/audit.h defines the format.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_AUDIT_AUDIT_H
#define KV_SERVER_AUDIT_AUDIT_H

#include "rpc/resp.h"
#include "server/node.h"

struct apply_result;
struct audit;
struct principal;
struct eval_command;

/* ---- lifecycle ---- */

/* 0 or KV_ENOMEM. */
KV_MUST_CHECK int audit_new(struct node *n, struct audit **out);
void audit_free(struct audit *a);
void audit_tick(struct audit *a);
uint64_t audit_deadline_ms(const struct audit *a);
void audit_on_job(struct node *n);
/* Returns true once a stopping node may exit: all lines are written and, if meta was
 * reachable, sealed, or the time limit has passed. Always true without
 * authentication. */
bool audit_is_drained(const struct node *n);

/* ---- events ---- */

/* Logs a login attempt. `user` is untrusted input; `how` is "secret", "certificate" or
 * "http". */
void audit_login(struct auth *d, const struct env_from *from, struct kv_bytes user,
                 const char *how, int code);
/* Logs a disconnection because the credential has expired or was revoked. */
void audit_thrown_out(const struct principal *g);

/* Reports the result of permissions_check(), and the key whose check failed, if any.
 * Sets req->note if the request's outcome must be logged. */
void audit_request(struct request *req, int code, struct kv_bytes denied);
/* Logs the outcome of a request that has req->note, given as a decoded reply or as the
 * tail of an encoded response. */
void audit_answered(const struct request *req, const struct rpc_reply *reply);
void audit_answered_tail(const struct request *req, struct kv_bytes tail);

/* Reports the permission check of a Redis command that is served without a group and
 * requires `action` on `name`. `g` is NULL on a node without authentication, and
 * `command` is NULL for an unknown command. */
void audit_command(const struct principal *g, const struct eval_command *command,
                   uint32_t action, struct kv_bytes name, int code);
/* Logs a subscription to the channel or pattern `name` if it can deliver something
 * about an audited key: `key` itself or, with `is_prefix`, one that begins with it. */
void audit_subscription(const struct principal *g, const struct eval_command *command,
                        struct kv_bytes name, struct kv_bytes key, bool is_prefix);
/* Logs the audited keys of the Redis command `a`, which has ended with `code` and has
 * no audit report from a group. `g` is NULL on a node without authentication. */
void audit_command_keys(const struct principal *g, struct resp_args a, uint8_t db,
                        int code);
/* Logs the start of a Redis command if it iterates over keys that it does not name. */
void audit_walk(const struct principal *g, const struct eval_command *command,
                uint8_t db);

/* Logs that the entry at `index` of meta changed a user. Does nothing without
 * authentication. */
void audit_user_changed(struct node *n, raft_index index, const struct apply_result *r);

#endif
