/* client/kvctl/core/level.h - the consistency level of reads, and --explain.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_LEVEL_H
#define KV_CLIENT_KVCTL_CORE_LEVEL_H

#include <jansson.h>

#include "client/kvctl/core/ctl.h"

/* Applies KVCTL_LEVEL and KVCTL_MAX_AGE. Returns CTL_OK, or CTL_USAGE after a
 * message. */
int ctl_level_default(struct kv_options *out);

/* Applies --level, --max-age and --r. Returns CTL_OK, or CTL_USAGE after a message. */
int ctl_level_take(const struct ctl *ctl, struct kv_request *out);

const char *ctl_level_name(enum kv_level level);

json_t *ctl_json_at(const struct kv_at *at);

/* With --explain, prints to stderr which replica served the result, for each group. */
void ctl_explain(const struct ctl *ctl, const struct kv_result *r);

/* True if `request` is a quorum read with --explain. It must then be traced, because
 * the trace has N, W, R and the replicas that replied. */
bool ctl_explains_quorum(const struct ctl *ctl, const struct kv_request *request);
/* Returns the quorums of such a read as an array, or null if the node sent none. */
json_t *ctl_json_quorums(const struct kv_result *r);

#endif
