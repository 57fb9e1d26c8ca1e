/* server/feature/group_retry.h - a retry waits for the entry of its first attempt.
 *
 * Clients send a write again when commits are slow. A second entry would change
 * nothing, but make them slower still. The leader therefore notes the session and
 * sequence number, or the idempotency key, of its latest entries. A write that
 * matches one waits until that entry is applied, and is answered from the receipt.
 *
 * The notes are hashes, and decide only whether a write waits. A write that then finds
 * no receipt of its own is appended as usual.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_FEATURE_GROUP_RETRY_H
#define KV_SERVER_FEATURE_GROUP_RETRY_H

#include "server/group/group_internal.h"

/* Returns the index of an entry with an earlier attempt of `req`, or 0. */
raft_index group_retry_find(struct group *g, const struct request *req);
/* Takes a request that is in no list, until the entry at `index` is applied. */
void group_retry_wait(struct group *g, struct request *req, raft_index index);
/* Takes a new write in this way, if an earlier attempt is in the log. */
group_admit_fn group_retry_admit;
/* The same for a queued write. Notes each other write as a first attempt. */
group_propose_fn group_retry_propose;
/* Completes such a request at its deadline. */
void group_retry_late(struct group *g, struct request *req);

void group_retry_memory_add(const struct group *g, struct memory_usage *u);

#endif
