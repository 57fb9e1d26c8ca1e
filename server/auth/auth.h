/* server/auth/auth.h - who may come in, and what he may do.
 *
 *   leader of meta ──user.fetch──► this node's table ──► guests ──► permissions_check()
 *
 * Rights are looked at by the node that a client is connected to, and by its table.
 * Logs and state machines of the data know nothing of them. A node without --tls has no
 * door: n->door is NULL, and so is the guest of each of its clients.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_AUTH_AUTH_H
#define KV_SERVER_AUTH_AUTH_H

#include "server/node.h"

/* ---- life ---- */

/* Leaves *out NULL for an open door. 0 or KV_ENOMEM. */
KV_MUST_CHECK int auth_new(struct node *n, struct auth **out);
/* After all guests have gone. */
void auth_free(struct auth *d);
/* The groups are open: takes the users of this node's own replica of meta, until a
 * leader has been heard. 0; KV_EDENIED: it has some, and neither --tls nor --insecure
 * was said. */
KV_MUST_CHECK int auth_start(struct node *n);

/* ---- events ---- */

/* There is a table of this revision somewhere. */
void auth_heard(struct node *n, uint64_t users_rev);
/* A password is hashed. */
void auth_on_job(struct node *n, struct disk_job *job);
void auth_tick(struct node *n);
uint64_t auth_deadline_ms(const struct node *n);

/* ---- requests ---- */

/* The one place that decides. False: the request was answered. */
bool permissions_check(struct node *n, struct request *req);
/* user.list, cluster.door */
void auth_answer(struct node *n, struct request *req);

/* ---- for the edge and the links ---- */

/* May this caller of the HTTP port see more than /livez and /readyz? `user` and
 * `secret` are those of Basic, or empty. 0; KV_EDENIED; KV_EBUSY or KV_ENOLEADER: not
 * now; KV_EAGAIN: a password is being hashed, ask again in a later turn. */
int auth_http(struct node *n, const struct env_from *from, struct kv_bytes user,
              struct kv_bytes secret);

/* Has an administrator said that this certificate counts no more? */
bool auth_is_cut(const struct node *n, const struct tls_name *name);

/* ---- looking in ---- */

/* The users by their names. False: behind the last. Only where n->door is. */
bool auth_user_at(const struct node *n, uint32_t at, struct user_item *out);

struct auth_stats {
    uint64_t users_rev;
    uint32_t users;
    uint32_t principals, strangers; /* Connections; of them without a login. */
    uint64_t logins, logins_refused, hashes;
    uint64_t denied, limited; /* Requests. */
    uint64_t thrown_out;
    uint64_t audit_lines, audit_lost; /* Written; without room in memory or on disk. */
    bool is_behind;                   /* It serves nobody but root. */
};
/* All zero for an open door. */
void auth_stats_get(const struct node *n, struct auth_stats *out);
/* Part of node_check(). */
void auth_check(const struct node *n, bool is_quiet);

#endif
