/* jepsen/program/holders.h - records who holds the locks, semaphores and elections.
 *
 * Watches do not report locks. So this lists the held locks every HOLDERS_LIST_MS, and
 * follows each one that it has seen with long polls. It misses a lock that no list
 * shows, and a grant that ends before the next poll has arrived.
 *
 * Threads: the loop's thread. */
#ifndef KV_JEPSEN_PROGRAM_HOLDERS_H
#define KV_JEPSEN_PROGRAM_HOLDERS_H

#include "jepsen/program/change_log.h"
#include "jepsen/run_internal.h"

enum {
    HOLDERS_LIST_MS = 20,
    HOLDERS_LOCKS_MAX = 256, /* That are followed at once. */
};

struct holders;

/* Borrows its arguments. Returns NULL without memory. */
struct holders *holders_new(struct run_loop *l, struct kv_client *client,
                            struct change_log *log);

/* Sends the requests that are due. */
void holders_poll(struct holders *h);

/* Call it after the client has been freed. Accepts NULL. */
void holders_free(struct holders *h);

#endif
