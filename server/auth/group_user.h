/* server/auth/group_user.h - users and audit seals, at the leader of meta.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_AUTH_GROUP_USER_H
#define KV_SERVER_AUTH_GROUP_USER_H

#include "server/group/group_internal.h"

/* Validates a user.set. Its whole row becomes rpc.value, and the revision that it
 * replaces becomes option if_rev. */
enum request_verdict group_user_request(struct group *g, struct request *req);
group_command_fn group_user_command;
/* Serves user.fetch. */
group_read_fn group_users_serve;

/* Validates an audit.seal. */
enum request_verdict group_seal_request(struct group *g, struct request *req);
group_command_fn group_seal_command;
/* Serves audit.seals. */
group_read_fn group_seals_serve;
/* Tells the node's logins and its audit log of a changed user. */
group_applied_fn group_user_applied;

#endif
