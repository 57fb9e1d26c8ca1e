/* server/request/cut_off.h - tells a client that this node cannot reach a quorum.
 *
 * A request that needs a leader waits for one until its deadline. With the option
 * fail_fast, a node that has been cut off for longer than an election takes refuses
 * the request instead, so that the client can try another node. The refusal is never
 * needed for safety, so it may rest on an outdated list of voters.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_REQUEST_CUT_OFF_H
#define KV_SERVER_REQUEST_CUT_OFF_H

#include "server/node.h"
#include "server/request/verdict.h"

/* Returns for how long no majority of `count` voters has been heard, given the time for
 * which each one has been silent. `count` is at least 1. */
uint64_t cut_off_quorum_silence_ms(const uint64_t *silent_ms, uint32_t count);

/* Returns true if this node reaches no leader of the group, and has not heard a
 * majority of its voters for longer than an election takes. */
bool cut_off_is_from(const struct node *n, group_id group);

/* If this node is cut off from the group, writes its view as a KV_ENOLEADER error,
 * with a remedy, and returns true. */
KV_MUST_CHECK bool cut_off_explain(const struct node *n, group_id group,
                                   struct rpc_error *out);

/* Completes the request as not applied, if it has the option fail_fast, needs the
 * leader of `group`, and this node is cut off from that group. It must not be in flight
 * to another node. One that was appended, or that another node may have executed,
 * passes. */
KV_MUST_CHECK enum request_verdict cut_off_admit(const struct node *n,
                                                 struct request *req, group_id group);

/* As cut_off_admit(), for the group that owns `key`. */
KV_MUST_CHECK enum request_verdict cut_off_admit_key(const struct node *n,
                                                     struct request *req,
                                                     struct kv_bytes key);

#endif
