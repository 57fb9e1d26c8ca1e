/* tests/rpc/test_map_rules.c - each validation rule of the map, at and past its
 * limit. */
#include "tests/rpc/rpc_test.h"

#include <stddef.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/map.h"

enum {
    NEXT = 1000,
};

static struct map m;

/* Fills the map with the maximum number of nodes, groups and replicas. */
static void fill(void)
{
    map_init(&m, 0xc1);
    m.level = LEVEL_NODES;
    m.next = NEXT;
    m.copies = 4;
    m.nodes_count = KV_NODES_MAX;
    m.groups_count = KV_GROUPS_MAX;
    for (uint32_t i = 0; i < KV_NODES_MAX; i++) {
        m.nodes[i] = (struct map_node){.id = 10 + 2 * i,
                                       .client_port = 1,
                                       .peer_port = 1,
                                       .host = "h",
                                       .incarnation = 1,
                                       .meta = 100 + i};
    }
    for (uint32_t g = 0; g < KV_GROUPS_MAX; g++) {
        m.groups[g] = (struct map_group){.id = (uint16_t)(2 * g),
                                         .replicas_count = KV_REPLICAS_MAX,
                                         .bootstrap_nodes_count = KV_REPLICAS_MAX};
        for (uint32_t i = 0; i < KV_REPLICAS_MAX; i++) {
            m.groups[g].replicas[i] = (struct map_replica){20 + i, 12 + 2 * i};
            m.groups[g].bootstrap_nodes[i] = 30 + i;
        }
    }
}

static const char *why_not(void)
{
    const char *why = "";
    int rc = map_validate(&m, &why);

    assert_int_equal(rc, why[0] != '\0' ? KV_EINVAL : 0);
    assert_int_equal(map_validate(&m, NULL), rc);
    return why;
}

static void set(void *field, size_t size, uint64_t value)
{
    const uint8_t one = (uint8_t)value;
    const uint16_t two = (uint16_t)value;
    const uint32_t four = (uint32_t)value;

    memcpy(field,
           size == 1   ? (const void *)&one
           : size == 2 ? (const void *)&two
           : size == 4 ? (const void *)&four
                       : (const void *)&value,
           size);
}

#define F(field) &m.field, sizeof m.field
#define LAST     groups[KV_GROUPS_MAX - 1]

static const char ids[] = "node ids must be >= 1 and ascend",
                  ports[] = "a node needs a client port and a peer port",
                  same[] = "two nodes have the same replica of meta",
                  meta[] =
                      "a node needs an incarnation, and a replica of meta below next",
                  gone[] = "a lost replica's number must be below next and not in use",
                  bootstrap_nodes[] = "a group needs 1 to 7 bootstrap replicas",
                  bootstrap_node[] =
                      "a bootstrap replica's number must be >= 1 and below next",
                  group_w[] =
                      "a group's w must be 0 or from the majority to the number "
                      "of replicas",
                  known[] = "a replica needs a number and a known node",
                  twice[] = "a group names a replica or node twice",
                  map_w[] = "w must be 0 or from the majority to the number of copies";

static const struct {
    void *field;
    size_t size;
    uint64_t good, bad;
    const char *why;
} rules[] = {
    {F(nodes_count), KV_NODES_MAX, KV_NODES_MAX + 1, "too many nodes"},
    {F(nodes[0].id), 1, 0, ids},
    {F(nodes[0].id), 11, 12, ids},
    {F(nodes[KV_NODES_MAX - 1].client_port), 65535, 0, ports},
    {F(nodes[0].peer_port), 65535, 0, ports},
    {F(nodes[1].meta), 99, 100, same},
    {F(nodes[9].meta), 99, 108, same},
    {F(nodes[0].meta), 1, 0, meta},
    {F(nodes[0].meta), NEXT - 1, NEXT, meta},
    {F(nodes[0].incarnation), UINT64_MAX, 0, meta},
    {F(nodes[0].gone), NEXT - 1, NEXT, gone},
    {F(nodes[3].gone), 99, 100, gone},
    {F(nodes[0].state), MAP_AWAY, MAP_STATES_COUNT, "a node's state is unknown"},
    {F(vnodes), 1, 0, "vnodes out of range"},
    {F(vnodes), KV_VNODES_MAX, KV_VNODES_MAX + 1, "vnodes out of range"},
    {F(level), LEVEL_NEWEST, LEVEL_NEWEST + 1, "level out of range"},
    {F(level), LEVEL_NODES, LEVEL_FIRST - 1, "level out of range"},
    {F(level), LEVEL_NODES, LEVEL_NODES - 1, "copies out of range"},
    {F(copies), 1, 0, "copies out of range"},
    {F(copies), KV_REPLICAS_MAX, KV_REPLICAS_MAX + 1, "copies out of range"},
    {F(copies_min), 0, 1, "copies_min out of range"}, /* The level is too low. */
    {F(w), 3, 2, map_w},
    {F(w), 4, 5, map_w},
    {F(groups_count), KV_GROUPS_MAX, KV_GROUPS_MAX + 1, "too many groups"},
    {F(groups[1].id), 1, 0, "group ids must ascend"},
    {F(LAST.id), RING_NO_GROUP - 1, RING_NO_GROUP, "group ids must ascend"},
    {F(LAST.replicas_count), 1, KV_REPLICAS_MAX + 1, "a group has too many replicas"},
    {F(groups[0].w), 4, 3, group_w},
    {F(groups[0].w), 7, 8, group_w},
    {F(groups[0].w), 0, 1, group_w},
    {F(LAST.replicas[0].replica), 1, 0, known},
    {F(LAST.replicas[6].node), 10, 11, known},
    {F(LAST.replicas[6].replica), NEXT - 1, NEXT,
     "a replica's number must be below next"},
    {F(LAST.replicas[6].replica), 19, 20, twice},
    {F(LAST.replicas[6].node), 10, 22, twice},
    {F(LAST.bootstrap_nodes_count), 1, 0, bootstrap_nodes},
    {F(LAST.bootstrap_nodes_count), KV_REPLICAS_MAX, KV_REPLICAS_MAX + 1,
     bootstrap_nodes},
    {F(LAST.bootstrap_nodes[0]), 1, 0, bootstrap_node},
    {F(LAST.bootstrap_nodes[6]), NEXT - 1, NEXT, bootstrap_node},
    {F(LAST.bootstrap_nodes[6]), 29, 30, "a group names a bootstrap replica twice"},
    {F(LAST.bootstrap_nodes[1]), 29, 30, "a group names a bootstrap replica twice"},
};

static void rejects_each_number_outside_its_bounds(void **state)
{
    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rules); i++) {
        fill();
        set(rules[i].field, rules[i].size, rules[i].good);
        assert_string_equal(why_not(), "");
        set(rules[i].field, rules[i].size, rules[i].bad);
        assert_string_equal(why_not(), rules[i].why);
    }
}

static void rejects_hosts_and_zones_of_invalid_length(void **state)
{
    static const char host[] = "a node's host must be 1 to 254 printable characters";
    struct map_node *n = &m.nodes[2];

    (void)state;
    fill();
    memset(n->host, 'h', sizeof n->host - 1);
    memset(n->zone, 'z', sizeof n->zone - 1);
    assert_string_equal(why_not(), "");
    n->zone[sizeof n->zone - 1] = 'z';
    assert_string_equal(why_not(),
                        "a node's zone must be at most 31 printable characters");
    n->host[sizeof n->host - 1] = 'h';
    assert_string_equal(why_not(), host);
    n->host[0] = '\0';
    assert_string_equal(why_not(), host);
}

static void member_numbers_are_validated_from_level_members_on(void **state)
{
    const struct {
        void *field;
        size_t size;
        uint64_t value;
    } rows[] = {
        {F(nodes[1].meta), 100},
        {F(nodes[0].incarnation), 0},
        {F(groups[1].replicas[0].replica), NEXT},
        {F(groups[1].bootstrap_nodes_count), 0},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        fill();
        m.copies = 0;
        set(rows[i].field, rows[i].size, rows[i].value);
        m.level = LEVEL_FIRST;
        assert_string_equal(why_not(), "");
        m.level = LEVEL_MEMBERS;
        assert_string_not_equal(why_not(), "");
    }
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(rejects_each_number_outside_its_bounds),
    cmocka_unit_test(rejects_hosts_and_zones_of_invalid_length),
    cmocka_unit_test(member_numbers_are_validated_from_level_members_on),
};

TEST_MAIN("rpc/map_rules", tests)
