/* server/feature/group_user.h - users and audit seals, at the leader of meta.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_FEATURE_GROUP_USER_H
#define KV_SERVER_FEATURE_GROUP_USER_H

#include "server/group/group_internal.h"

/* user.set: its whole row becomes rpc.value, and the revision that it replaces option
 * if_rev. False: it was answered. */
bool group_user_request(struct group *g, struct request *req);
/* user.fetch */
void group_users_serve(struct group *g, struct request *req,
                       struct reply_result *reply);
/* audit.seal. False: it was answered. */
bool group_seal_request(struct group *g, struct request *req);
/* audit.seals */
void group_seals_serve(struct group *g, struct request *req,
                       struct reply_result *reply);

#endif
