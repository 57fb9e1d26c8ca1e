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
