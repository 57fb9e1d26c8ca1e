/* server/recovery/rebuild.h - rebuilds a damaged state from the other replicas, by the
 * rules of rebuild_rule.h. The groups fetch their snapshots themselves.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_RECOVERY_REBUILD_H
#define KV_SERVER_RECOVERY_REBUILD_H

#include "server/recovery/rebuild_rule.h"
#include "server/node.h"
#include "storage/store_verify.h"

enum {
    REBUILD_ADVICE_BYTES = 512,
};

/* Decides how to start on a provisional store, before there is a node. Unless the
 * result is REBUILD_START_RUN, `out_advice` gets the reason and the remedy. */
enum rebuild_start rebuild_start_check(struct store *s, uint64_t wall_ms,
                                       char out_advice[REBUILD_ADVICE_BYTES]);

/* Returns true if a check of the stopped node in `dir` has found damage that only
 * another replica could repair, and there is none. */
bool rebuild_lacks_replica(const char *dir, const struct verify_report *report);

/* Sets SERVING_REBUILD if the state is provisional. Call it before opening a group. */
void rebuild_init(struct node *n);
/* Completes DISK_SET_ASIDE and DISK_REBUILT, and observes the jobs of snapshots. */
void rebuild_on_job(struct node *n, const struct disk_job *job);
/* Returns true if a snapshot has lately not fit beside a damaged file. */
bool rebuild_lacks_space(const struct node *n);

#endif
