/* server/legacy/old_map.h - cluster maps from before LEVEL_MIN.
 *
 * Threads:  any. */
#ifndef KV_SERVER_LEGACY_OLD_MAP_H
#define KV_SERVER_LEGACY_OLD_MAP_H

#include "rpc/feature_level.h"
#include "rpc/map.h"
#include "storage/store.h"

/* Adds to a map that was just decoded what its format lacks: replica ids, incarnations
 * and the replication factor. `id` supplies the incarnations. The level stays, so the
 * map is still encoded in its old format. */
void old_map_complete(struct map *m, const struct store_identity *id);

/* Returns false for a map of level 1. kvd 0.7.0 announces no epoch for such a map, and
 * would close its links again and again for one that it does not adopt. */
static inline bool old_map_is_announced(const struct map *m)
{
    return m->level >= LEVEL_MEMBERS;
}

#endif
