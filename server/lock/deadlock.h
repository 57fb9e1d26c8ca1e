/* server/lock/deadlock.h - detects deadlocks between locks, at the leader of meta.
 *
 *   1. While a wait with `under` is older than DEADLOCK_OLD_MS, its group's leader
 *      sends DEADLOCK_NOTIFY to meta once a second.
 *   2. Meta polls those groups with DEADLOCK_LIST, and passes the results of two
 *      rounds to server/lock/wait_graph.h.
 *   3. Meta sends DEADLOCK_CANCEL to each victim's group, whose leader proposes to
 *      cancel the wait.
 *
 * All three messages use `lock.waits`, a linearizable read. The detector's state is not
 * replicated: `under` reaches a new group leader with the retried request, and a new
 * leader of meta is notified within a second. If no client waits with `under`, nothing
 * is sent and no timer runs.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_LOCK_DEADLOCK_H
#define KV_SERVER_LOCK_DEADLOCK_H

#include "server/request/request.h"

enum {
    /* Age of a wait before meta is notified, and the repeat interval. */
    DEADLOCK_OLD_MS = 1000,
};

/* The first byte of the parameter of `lock.waits`. Arguments follow, little-endian. */
enum deadlock_verb {
    DEADLOCK_NOTIFY = 't', /* u16 group */
    DEADLOCK_LIST = 'l',   /* Returns the waits with `under` (rpc/waits.h). */
    DEADLOCK_ALL = 'a',    /* Returns all waits. */
    DEADLOCK_CANCEL = 'e', /* u64 claim id, u16 name length, name, reason */
};

/* Notifies meta that `group`, which this node leads, has an old wait with `under`. */
void deadlock_notify(struct node *n, group_id group);
/* Handles such a notification at the leader of meta. */
void deadlock_on_notify(struct node *n, group_id group);

/* Call after router_free(), which completes the detector's requests in flight. */
void deadlock_free(struct node *n);

#endif
