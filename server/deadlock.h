/* server/deadlock.h - the leader of meta looks for deadlocks of locks.
 *
 *   a group's leader ──TELL, once a second, while a wait with `under` is old──► meta
 *   meta ──LIST──► the groups that have told; two rounds go to server/wait_graph.h
 *   meta ──END──► the group of each victim, whose leader proposes LOCK_CANCEL
 *
 * All three are `lock.waits`, a linearizable read. Nothing of it is replicated: `under`
 * comes to a new leader with the request, and a new leader of meta is told within a
 * second. Where nobody waits with `under`, nothing is sent and no timer runs.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_DEADLOCK_H
#define KV_SERVER_DEADLOCK_H

#include "server/request/request.h"

enum {
    DEADLOCK_OLD_MS = 1000, /* A wait is told of from this age on, and so often. */
};

/* The first byte of the parameter of `lock.waits`; behind it, little-endian: */
enum deadlock_verb {
    DEADLOCK_TELL = 't', /* u16 group */
    DEADLOCK_LIST = 'l', /* -> the waits with `under` (rpc/waits.h) */
    DEADLOCK_ALL = 'a',  /* -> all waits */
    DEADLOCK_END = 'e',  /* u64 claim, u16 bytes of the name, name, why */
};

/* This node leads `group`, and has an old wait with `under` there. */
void deadlock_tell(struct node *n, group_id group);
/* This node leads meta, and has heard that. */
void deadlock_told(struct node *n, group_id group);

void deadlock_tick(struct node *n);
uint64_t deadlock_deadline_ms(const struct node *n);
/* Behind the router, which has its questions. */
void deadlock_free(struct node *n);

#endif
