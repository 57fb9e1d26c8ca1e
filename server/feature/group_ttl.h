/* server/feature/group_ttl.h - how late expiry is, and how fast it catches up.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_FEATURE_GROUP_TTL_H
#define KV_SERVER_FEATURE_GROUP_TTL_H

#include "server/group/group_internal.h"

enum {
    TTL_ROUND_STEPS_MAX = 64,
};

/* Returns how long the oldest overdue key has outlived its TTL or lease. Returns 0 if
 * there is none, and on a follower, which does not track the next key to expire. */
uint64_t group_ttl_overdue_ms(const struct group *g);

/* Returns the number of EXPIRE entries to propose after a round of `steps` that left
 * keys overdue. That round waited `wait_ms` for other entries and for its commit, and
 * the replicas took `work_ms` to apply it. A backlog thus gets between half and three
 * quarters of the time, however long a commit or a deletion takes. */
static inline uint32_t group_ttl_round_steps(uint32_t steps, uint64_t wait_ms,
                                             uint64_t work_ms)
{
    if (work_ms <= wait_ms) {
        return KV_MIN(2 * steps, (uint32_t)TTL_ROUND_STEPS_MAX);
    }
    return work_ms <= 3 * wait_ms ? steps : (steps + 1) / 2;
}
/* Validates a kv.touch (server/handlers.h). */
enum request_verdict group_ttl_touch_request(struct group *g, struct request *req);

#endif
