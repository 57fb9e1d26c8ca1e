/* server/audit/audit.h - what is noted in the audit log of a node that has a door.
 *
 *   audit_*() ──► queue of a chain ──DISK_AUDIT──► numbered, hashed, written, synced
 *                                                      └──► audit.seal at meta
 *
 * Nothing waits for a line, and none can fail a request: what finds no room in memory
 * or on disk is counted. Values and secrets are never noted, nor a name that no user
 * has. rpc/admin/audit.h has the format.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_AUDIT_AUDIT_H
#define KV_SERVER_AUDIT_AUDIT_H

#include "rpc/resp.h"
#include "server/node.h"

struct apply_result;
struct audit;
struct principal;
struct eval_command;

/* ---- life ---- */

/* 0 or KV_ENOMEM. */
KV_MUST_CHECK int audit_new(struct node *n, struct audit **out);
void audit_free(struct audit *a);
void audit_tick(struct audit *a);
uint64_t audit_deadline_ms(const struct audit *a);
void audit_on_job(struct node *n);
/* At a clean stop: all is written, and sealed if meta could be asked. Also without a
 * door. */
bool audit_is_through(const struct node *n);

/* ---- what happens ---- */

/* `user` is what was said, and may be anything; `how`: "secret", "certificate". */
void audit_login(struct auth *d, const struct env_from *from, struct kv_bytes user,
                 const char *how, int code);
/* What he came with counts no more. */
void audit_thrown_out(const struct principal *g);

/* permissions_check() has come to `code`. Sets req->note if its end is of interest. */
void audit_request(struct request *req, int code);
/* The end of a request with a note; or the same as the tail of a response. */
void audit_answered(const struct request *req, const struct rpc_reply *reply);
void audit_answered_tail(const struct request *req, struct kv_bytes tail);

/* A Redis command that no group sees was judged: it needs `action` on `name`. These two
 * take the NULL of an open door; `command` is NULL for one that is not known. */
void audit_command(const struct principal *g, const struct eval_command *command,
                   uint32_t action, struct kv_bytes name, int code);
/* Logs the audited keys of the Redis command `a`, which was refused with `code` before
 * it was sent to a group. `g` is NULL on a node without authentication. */
void audit_command_refused(const struct principal *g, struct resp_args a, uint8_t db,
                           int code);
/* A Redis command begins. Noted if it walks over keys that it does not name. */
void audit_walk(const struct principal *g, const struct eval_command *command,
                uint8_t db);

/* The entry at `index` of meta has changed a user. Also without a door. */
void audit_user_changed(struct node *n, raft_index index, const struct apply_result *r);

#endif
