/* server/feature/group_preview.h - a follower tells its leader the rows that the
 * uncommitted entries name, beside its acknowledgment of them (group_witness.h).
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_FEATURE_GROUP_PREVIEW_H
#define KV_SERVER_FEATURE_GROUP_PREVIEW_H

#include "server/group/group_internal.h"

/* Notes a conditional entry. Without one, a follower sends no previews. */
group_appended_fn group_preview_appended;

#endif
