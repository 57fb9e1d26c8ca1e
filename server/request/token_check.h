/* server/request/token_check.h - detects from a token that this node may have missed a
 * handoff.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_REQUEST_TOKEN_CHECK_H
#define KV_SERVER_REQUEST_TOKEN_CHECK_H

#include "server/node.h"

/* The token test for a valid session token or watch position. Returns false if it names
 * a group that this node's map does not know, or a revision that may follow an ACQUIRE
 * which the map does not show. The position of `except` is not tested; 0 tests all. */
bool token_check_passes(const struct node *n, struct kv_bytes token, group_id except);

#endif
