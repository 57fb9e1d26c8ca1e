/* tests/lib/fake_map.c - the map of a cluster of fake servers. */
#include <stdlib.h>

#include "common/base/arena.h"
#include "tests/lib/fake_server.h"

struct map *fake_server_map(struct fake_server *const *servers, uint32_t servers_count,
                            uint32_t groups_count, uint64_t epoch)
{
    struct map *map = kv_mem_zalloc(sizeof *map);
    struct arena scratch;
    const char *why = NULL;
    int rc;

    KV_ASSERT(map != NULL && servers_count <= KV_REPLICAS_MAX);
    map_init(map, 0xc1);
    map->epoch = epoch;
    map->vnodes = KV_VNODES_DEFAULT;
    map->nodes_count = servers_count;
    map->groups_count = groups_count;
    for (uint32_t i = 0; i < servers_count; i++) {
        map->nodes[i] = (struct map_node){.id = i + 1,
                                          .client_port = fake_server_port(servers[i]),
                                          .peer_port = 1,
                                          .host = "127.0.0.1"};
    }
    for (uint32_t g = 0; g < groups_count; g++) {
        map->groups[g].id = (uint16_t)(g + 1);
        map->groups[g].replicas_count = (uint8_t)servers_count;
        for (uint32_t i = 0; i < servers_count; i++) {
            map->groups[g].replicas[i] =
                (struct map_replica){.replica = i + 1, .node = i + 1};
        }
    }
    arena_init(&scratch, 256 * 1024, 0);
    rc = map_derive_slots(map, &scratch);
    arena_close(&scratch);
    KV_ASSERT(rc == 0 && map_validate(map, &why) == 0);
    return map;
}

static void groups_parse(struct map *map, const char *ids, bool with_joining)
{
    struct map_group group = map->groups[0];
    char *end;

    map->groups_count = 0;
    for (; *ids != '\0'; ids = end + (*end != '\0')) {
        group.id = (uint16_t)strtoul(ids, &end, 10);
        group.state = *end == '+'   ? MAP_GROUP_JOINING
                      : *end == '-' ? MAP_GROUP_LEAVING
                                    : MAP_GROUP_ACTIVE;
        if (with_joining || group.state != MAP_GROUP_JOINING) {
            map->groups[map->groups_count] = group;
            map->groups[map->groups_count++].state =
                with_joining ? group.state : MAP_GROUP_ACTIVE;
        }
    }
}

void fake_map_reshard(struct map *map, enum map_job job, uint32_t last, const char *ids)
{
    struct arena scratch;
    int rc;

    map->job = MAP_JOB_NONE;
    groups_parse(map, ids, false);
    arena_init(&scratch, 256 * 1024, 0);
    rc = map_derive_slots(map, &scratch);
    arena_close(&scratch);
    KV_ASSERT(rc == 0);
    groups_parse(map, ids, true);
    map->job = (uint8_t)job;
    map->last_group = last;
    map->layout = map->groups[0].version = map->epoch - 1;
}
