/* server/reshard/token_check.h - detects from a token that this node may have missed a
 * handoff.
 *
 * A token holds one revision per group and no layout. A client may have written a key
 * in the destination of a move, and then read it from a replica of the source on a node
 * that knows nothing of the move. The token's position in the source does not stop that
 * replica from returning the old value.
 *
 * Let known(G) be a revision that group G had at a version no newer than that in this
 * node's map. An ACQUIRE that the map does not show follows that revision in G's log
 * and skips MOVE_REV_GAP revisions. So if a token's position in G is below known(G) +
 * MOVE_REV_GAP, the client has seen nothing that G did after such an ACQUIRE. A retired
 * group has no handoff that the map lacks, and meta has none at all.
 *
 * If every position passes, the client has seen each slot only in its owner according
 * to the map, or in earlier owners. A replica at the map's version has all changes of
 * the earlier owners, and waits for its own position as usual. That position needs no
 * test, because the replica compares its version again after the wait.
 *
 * A late or missing status frame can only make the test fail, which costs a request to
 * the leader. The test runs even if the map shows no job: the node may have missed the
 * whole job.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_RESHARD_TOKEN_CHECK_H
#define KV_SERVER_RESHARD_TOKEN_CHECK_H

#include "server/node.h"

/* The token test for a valid session token or watch position. Returns false if it names
 * a group that this node's map does not know, or a revision that may follow an ACQUIRE
 * which the map does not show. The position of `except` is not tested; 0 tests all. */
bool token_check_passes(const struct node *n, struct kv_bytes token, group_id except);

#endif
