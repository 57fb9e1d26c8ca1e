/* tests/lib/fake_map.c - the map of a cluster of fake servers. */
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
