/* server/group/write_path.h - runs the tables of write_path.c, through which features
 * take part in a leader's writes.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_GROUP_WRITE_PATH_H
#define KV_SERVER_GROUP_WRITE_PATH_H

#include "server/group/group_internal.h"

/* ---- admission ---- */

/* Runs the admission gates. A request that passes is to be queued as a write. */
enum request_verdict write_path_admit(struct group *g, struct request *req);

/* ---- proposal ---- */

/* Returns true if the leader must propose none of its queued writes now. */
bool write_path_holds(struct group *g);
/* Returns what a client can do about a write that has timed out in the queue. */
const char *write_path_late_remedy(const struct group *g);
/* Runs the proposal gates. If the request passes and the batch is still open,
 * b->command is its command. */
enum request_verdict write_path_propose(struct group *g, struct request *req,
                                        struct write_batch *b);
/* Call after each batch, whether or not it was appended, */
void write_path_batch_ended(struct group *g, const struct write_batch *b);
/* and then for each of its writes that was. */
void write_path_proposed(struct group *g, const struct request *req);

/* ---- observers of entries ---- */

/* Call for each entry that is appended to the log, as leader or follower. */
group_appended_fn write_path_appended;
/* Returns true if the next committed entry must not be applied yet. */
bool write_path_holds_entry(struct group *g, const struct raft_entry *entry);
/* Call for each entry just before it is applied, */
void write_path_applying(struct group *g, const struct raft_entry *entry);
/* and after that. */
group_applied_fn write_path_applied;
/* Runs the reply gates. The caller sends the reply if the request passes. */
group_reply_fn write_path_reply;

/* ---- waiting lists ---- */

/* A row of the table of waiting lists. Each function may be NULL. */
struct group_wait_row {
    size_t list_offset; /* In struct group; 0: the owner keeps the requests itself. */
    /* Completes a request whose deadline has passed. NULL leaves that to `timer`. */
    void (*late)(struct group *g, struct request *req);
    /* Handles the owner's own timers, and lowers *io_next_ms to the next one. */
    void (*timer)(struct group *g, uint64_t now_ms, uint64_t *io_next_ms);
    /* As the replica stops, `end` ends the owner's work. `stop` then completes or
     * reroutes each request that is left. */
    void (*end)(struct group *g);
    void (*stop)(struct group *g, struct request *req);
    bool is_background; /* It may hold requests while no client is connected. */
};

/* Completes the late requests, and lowers *io_next_ms to the next deadline. */
void write_path_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms);
/* Completes or reroutes all waiting requests, with g->stop_reason. */
void write_path_stop(struct group *g);
/* Returns the number of requests in the lists. */
uint32_t write_path_waiting_count(const struct group *g);
/* Part of group_check(). */
void write_path_check(const struct group *g, bool is_quiet);

#endif
