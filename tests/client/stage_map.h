/* tests/client/stage_map.h - the map that nodes of stage.h answer with.
 *
 * Threads:  the test's.
 */
#ifndef KV_TESTS_CLIENT_STAGE_MAP_H
#define KV_TESTS_CLIENT_STAGE_MAP_H

#include "tests/client/stage.h"

/* groups: the nodes of group 1, 2 ... as digits, "123 23"; the first one leads. `meta`
 * is on node 1. */
static inline void fx_reply_map(uint32_t node, uint32_t nodes_count, const char *groups)
{
    const struct rpc_at at = fx_at(node);
    const uint32_t msgid = fx_pop_request(node);
    uint32_t leaders[KV_GROUPS_MAX] = {1};
    struct map *map;

    fx.depth++;
    map = kv_mem_zalloc(sizeof *map);
    assert_non_null(map);
    map_init(map, FX_CLUSTER);
    map->epoch = 5;
    map->vnodes = KV_VNODES_DEFAULT;
    map->nodes_count = nodes_count;
    for (uint32_t i = 0; i < nodes_count; i++) {
        map->nodes[i] = (struct map_node){.id = i + 1,
                                          .client_port = (uint16_t)(FX_PORT + i + 1),
                                          .peer_port = 1,
                                          .host = "127.0.0.1"};
    }
    map->groups[0] = (struct map_group){.replicas_count = 1, .replicas = {{1, 1}}};
    map->groups_count = 2;
    for (; *groups != '\0'; groups++) {
        struct map_group *g = &map->groups[map->groups_count - 1];

        if (*groups == ' ') {
            map->groups_count++;
            continue;
        }
        g->id = (uint16_t)(map->groups_count - 1);
        g->replicas[g->replicas_count] =
            (struct map_replica){g->replicas_count + 1u, (uint32_t)(*groups - '0')};
        g->replicas_count++;
        leaders[g->id] = g->replicas[0].node;
    }
    {
        struct arena scratch;

        arena_init(&scratch, 256 * 1024, 0);
        assert_int_equal(map_derive_slots(map, &scratch), 0);
        arena_close(&scratch);
    }
    rpc_reply_map(&fx.out, msgid, &at, map, leaders);
    kv_mem_free(map);
    fx.depth--;
    fx_send(node);
}

#endif
