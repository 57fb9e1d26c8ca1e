/* server/feature/group_user.h - users and audit seals, at the leader of meta.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_FEATURE_GROUP_USER_H
#define KV_SERVER_FEATURE_GROUP_USER_H

#include "server/group/group_internal.h"

/* Validates a user.set. Its whole row becomes rpc.value, and the revision that it
 * replaces becomes option if_rev. Returns false if it has completed the request. */
bool group_user_request(struct group *g, struct request *req);
group_command_fn group_user_command;
/* Serves user.fetch. */
void group_users_serve(struct group *g, struct request *req,
                       struct reply_result *reply);

/* Validates an audit.seal. Returns false if it has completed the request. */
bool group_seal_request(struct group *g, struct request *req);
group_command_fn group_seal_command;
/* Serves audit.seals. */
void group_seals_serve(struct group *g, struct request *req,
                       struct reply_result *reply);

#endif
