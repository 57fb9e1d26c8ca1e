/* server/lock/group_lock.h - a leader's part in locks: leases and waiting requests.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_LOCK_GROUP_LOCK_H
#define KV_SERVER_LOCK_GROUP_LOCK_H

#include "server/group/group_internal.h"
#include "server/lock/lease.h"

enum {
    GROUP_LOCK_QUEUE_VERSIONS = 32,
};

struct group_lock {
    raft_term term;       /* Whose no-op began it; 0: not a leader. */
    struct leases leases; /* With requests that wait for a lock. */
    bool is_scanning;     /* Rows of locks are still to be read, */
    size_t scan_len;      /* from here on. */
    uint8_t scan_from[KV_LOCK_NAME_BYTES_MAX + 1];
    struct warm_wait warm; /* For that scan. */
    uint64_t seen_ms;      /* When the loop came by last. */
    uint64_t quiet_ms;     /* No lease ends before: the loop was late. */
    /* By slot: incremented when a waiter leaves a queue, which changes the places. */
    uint64_t queue_versions[GROUP_LOCK_QUEUE_VERSIONS];
    uint64_t repeats; /* Acquires that were served without a log entry. */
    /* When group_fence.c last called lock_views_outdate() for this group. */
    raft_term views_term;
    uint64_t views_version;
};

/* Updates the leases. Takes a lock request that has succeeded, and completes it now or
 * later. */
group_applied_fn group_lock_applied;
/* Completes a lock request whose command was applied with an error. */
group_reply_fn group_lock_reply;
/* Restarts a holder's lease. Returns false if it is known to have ended, or its end is
 * proposed. */
bool group_lock_renew(struct group *g, struct kv_bytes name, uint64_t token);
/* Call after a ReadIndex. Renews a holder's lease and returns it, if the renewal may be
 * acknowledged at once; otherwise returns NULL. It reads no row: an active leader
 * removes a lease when it applies the end of its claim, so the lease proves the
 * claim. */
const struct lease *group_lock_acknowledge(struct group *g, struct kv_bytes name,
                                           uint64_t token);
/* Call when the leader takes a read. A keepalive or a repeated acquire extends its
 * lease from this moment. */
void group_lock_arrived(struct group *g, const struct request *req);
/* Serves a keepalive or an info method. */
group_read_fn group_lock_serve;
/* True for an acquire that would change nothing in the replicated state, because it
 * repeats the last applied acquire of a waiter. The leader queues it as a read. */
bool group_lock_is_repeat(const struct group *g, const struct request *req);
/* Makes such an acquire wait for the grant, or reroutes it if it now needs an entry. */
group_read_fn group_lock_repeat_serve;
/* Validates an acquire or a release (server/handlers.h): its option attempt, and the
 * memory for its lease. Keeps the request behind a repeated acquire of its owner. */
enum request_verdict group_lock_request(struct group *g, struct request *req);
/* Fills in the command of an acquire or a release. */
void group_lock_command(const struct group *g, const struct request *req,
                        struct command *out);
/* Completes a keepalive whose deadline has passed while it waited. */
void group_lock_keepalive_late(struct group *g, struct request *req);
/* Drops all leases, and reroutes the requests that wait for locks. */
void group_lock_stop(struct group *g);

/* ---- group_lock_attempt.c ---- */

/* Applies attempt_rule_is_ahead() at the leader, which knows the owner's last
 * attempt. */
enum request_verdict group_lock_attempt_admit(struct group *g, struct request *req);

/* ---- group_lock_batch.c ---- */

/* Extends the leases in a keepalive's option `under` from this moment. */
void group_lock_batch_arrived(struct group *g, const struct request *req);
/* Returns a mask in which bit i is set if it has acknowledged the i-th of them. */
uint32_t group_lock_batch_serve(struct group *g, const struct request *req);

/* ---- group_lock_list.c ---- */

/* Serves the group's part of a lock.list. */
group_read_fn group_lock_list_serve;
/* Completes a lock.info with the holders of `lock` and what is left of their leases. */
void group_lock_info_reply(struct group *g, struct request *req,
                           const struct lock *lock, struct reply_result *reply);

/* ---- group_waits.c ---- */

/* Notifies meta of old waits with `under`, when that is due. Only for a leader. */
void group_waits_flush(struct group *g);
/* Serves lock.waits. */
group_read_fn group_waits_serve;

#endif
