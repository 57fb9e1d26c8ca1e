/* server/legacy/old_map.c - completes the maps of old formats. */
#include "server/legacy/old_map.h"

#include "server/cluster/change.h"

void old_map_complete(struct map *m, const struct store_identity *id)
{
    if (old_map_is_first_format(m->level)) {
        change_number_replicas(m, id);
    }
    if (m->level < LEVEL_NODES) {
        change_count_copies(m);
    }
}
