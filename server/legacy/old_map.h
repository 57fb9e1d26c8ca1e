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

/* Returns true for level 1. Such a map has no incarnations, and no node announces its
 * epoch or sends it: kvd 0.8.0 would then close its links again and again. */
static inline bool old_map_is_first_format(uint32_t level)
{
    return level < LEVEL_MEMBERS;
}

/* Returns true if a release without generations may have run under this map. Such a
 * node rejoined a restored cluster without storing its generation. */
static inline bool old_map_predates_generations(const struct map *m)
{
    return m->level < LEVEL_PROGRESS;
}

#endif
