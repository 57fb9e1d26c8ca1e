/* tests/rpc/test_map_decode.c - a stored map is read strictly. */
#include "tests/rpc/rpc_test.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/map.h"
#include "rpc/pack.h"
#include "tests/rpc/spoil.h"

struct fixture {
    struct map got;
    struct arena scratch;
    struct buf b;
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);

    assert_non_null(f);
    arena_init(&f->scratch, 256 * 1024, 0);
    buf_init(&f->b, 1 << 20);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    arena_close(&f->scratch);
    buf_close(&f->b);
    free(f);
    return 0;
}

static int decode(struct fixture *f)
{
    arena_reset(&f->scratch);
    return map_decode(buf_bytes(&f->b), &f->scratch, &f->got);
}

enum {
    KEYS_MAX = 18,
};

/* The keys that each "v" has: the first ones. */
static const struct format {
    uint32_t v, level, keys;
} formats[] = {
    {MAP_FORMAT, LEVEL_FIRST, 6},
    {MAP_FORMAT_MEMBERS, LEVEL_MEMBERS, 8},
    {MAP_FORMAT_NODES, LEVEL_NODES, 12},
    {MAP_FORMAT_NOTES, LEVEL_NOTES, 16},
    {MAP_FORMAT_AUTO_REPLICAS, LEVEL_AUTO_REPLICAS, 17},
    {MAP_FORMAT_RESHARD, LEVEL_RESHARD, KEYS_MAX},
};

static uint32_t all_of(const struct format *format)
{
    return (1u << format->keys) - 1;
}

/* A map of this level without nodes and groups. `keys`: which ones, a bit each. */
static void pack_empty(struct fixture *f, uint32_t version, uint32_t level,
                       uint32_t keys)
{
    static const char *const names[KEYS_MAX] = {
        "v",      "cluster", "epoch",  "vnodes",  "nodes",      "groups",
        "level",  "next",    "copies", "w",       "heal",       "last_node",
        "closed", "backup",  "drill",  "restore", "copies_min", "sharding"};

    buf_reset(&f->b);
    pack_map(&f->b, (uint32_t)__builtin_popcount(keys));
    for (uint32_t i = 0; i < KEYS_MAX; i++) {
        if ((keys & (1u << i)) == 0) {
            continue;
        }
        pack_str(&f->b, names[i]);
        if (i == 1) {
            pack_str(&f->b, "00000000000000ff");
        } else if (i == 4 || i == 5) {
            pack_array(&f->b, 0);
        } else if (i == 17) {
            pack_nil(&f->b);
        } else {
            pack_uint(&f->b, i == 0 ? version : i == 6 ? level : 7);
        }
    }
}

/* All of a format. */
static void pack_format(struct fixture *f, const struct format *format)
{
    pack_empty(f, format->v, format->level, all_of(format));
}

static void reads_keys_in_any_order_and_as_bin(void **state)
{
    struct fixture *f = *state;

    pack_map(&f->b, 6);
    pack_bin(&f->b, kv_bytes_str("groups"));
    pack_array(&f->b, 0);
    pack_str(&f->b, "nodes");
    pack_array(&f->b, 0);
    pack_str(&f->b, "vnodes");
    pack_uint(&f->b, 3);
    pack_str(&f->b, "epoch");
    pack_uint(&f->b, UINT64_MAX);
    pack_str(&f->b, "cluster");
    pack_str(&f->b, "ffffffffffffffff");
    pack_str(&f->b, "v");
    pack_uint(&f->b, MAP_FORMAT);
    assert_int_equal(decode(f), 0);
    assert_true(f->got.epoch == UINT64_MAX);
    assert_true(f->got.cluster == UINT64_MAX);
    assert_int_equal(f->got.vnodes, 3);
}

static void refuses_a_map_without_one_of_its_keys(void **state)
{
    struct fixture *f = *state;

    for (size_t k = 0; k < KV_ARRAY_COUNT(formats); k++) {
        pack_format(f, &formats[k]);
        assert_int_equal(decode(f), 0);
        assert_int_equal(f->got.level, formats[k].level);
        assert_int_equal(f->got.next, k == 0 ? 0 : 7);
        assert_int_equal(f->got.copies, k < 2 ? 0 : 7);
        assert_int_equal(f->got.w, k < 2 ? 0 : 7);
        assert_int_equal(f->got.last_node, k < 2 ? 0 : 7);
        assert_int_equal(f->got.heal_ms, k < 2 ? 0 : 7);
        assert_int_equal(f->got.closed, k < 3 ? 0 : 7);
        for (uint32_t i = 0; i < MAP_NOTES_COUNT; i++) {
            assert_int_equal(f->got.notes_ms[i], k < 3 ? 0 : 7);
        }
        for (uint32_t i = 0; i < formats[k].keys; i++) {
            pack_empty(f, formats[k].v, formats[k].level,
                       all_of(&formats[k]) & ~(1u << i));
            assert_int_equal(decode(f), KV_EPROTO);
        }
    }
}

/* Neither its keys nor its level. */
static void refuses_what_belongs_to_another_format(void **state)
{
    struct fixture *f = *state;

    for (size_t k = 0; k < KV_ARRAY_COUNT(formats); k++) {
        for (size_t other = 0; other < KV_ARRAY_COUNT(formats); other++) {
            if (k == other) {
                continue;
            }
            pack_empty(f, formats[k].v, formats[k].level, all_of(&formats[other]));
            assert_int_equal(decode(f), KV_EPROTO);
            pack_empty(f, formats[k].v, formats[other].level, all_of(&formats[k]));
            assert_int_equal(decode(f), k == 0 ? 0 : KV_EPROTO); /* It says no level. */
        }
    }
}

/* A newer kvd wrote it: that is no damage. */
static void refuses_newer_formats_and_levels(void **state)
{
    const struct format *newest = &formats[KV_ARRAY_COUNT(formats) - 1];
    struct fixture *f = *state;

    pack_empty(f, newest->v + 1, newest->level, all_of(newest));
    assert_int_equal(decode(f), KV_EFORMAT);
    pack_empty(f, newest->v, LEVEL_NEWEST + 1, all_of(newest));
    assert_int_equal(decode(f), KV_EFORMAT);
    pack_empty(f, newest->v, UINT32_MAX, all_of(newest));
    assert_int_equal(decode(f), KV_EFORMAT);
    pack_empty(f, 0, 0, all_of(&formats[0]));
    assert_int_equal(decode(f), KV_EPROTO);
}

/* The same bytes with one more pair. */
static void pack_with_pair(struct fixture *f, const struct format *format,
                           const char *key)
{
    pack_format(f, format);
    f->b.data[format->keys < 16 ? 0 : 2]++; /* Above 15 the count has two bytes. */
    pack_str(&f->b, key);
    pack_uint(&f->b, 7);
}

static void refuses_unknown_keys_in_state_and_takes_them_in_replies(void **state)
{
    struct fixture *f = *state;

    for (size_t k = 0; k < KV_ARRAY_COUNT(formats); k++) {
        pack_with_pair(f, &formats[k], "epoch");
        assert_int_equal(decode(f), KV_EPROTO);
        pack_with_pair(f, &formats[k], "moves");
        assert_int_equal(decode(f), KV_EPROTO);
        assert_int_equal(map_decode_reply(buf_bytes(&f->b), &f->scratch, &f->got),
                         k == 0 ? 0 : KV_EFORMAT);
    }
    pack_with_pair(f, &formats[0], "epoch");
    assert_int_equal(map_decode_reply(buf_bytes(&f->b), &f->scratch, &f->got),
                     KV_EPROTO);
}

/* Clients are sent "v": 1 only, which may have keys of any name behind it. */
static void a_reply_is_of_the_first_format(void **state)
{
    struct fixture *f = *state;

    pack_empty(f, MAP_FORMAT, LEVEL_NEWEST + 1, (1u << KEYS_MAX) - 1);
    assert_int_equal(map_decode_reply(buf_bytes(&f->b), &f->scratch, &f->got), 0);
    assert_int_equal(f->got.level, LEVEL_FIRST);
}

static void refuses_bytes_behind_it_and_bombs(void **state)
{
    static const char *const bad[] = {
        "\xdf\xff\xff\xff\xff", "\xdd\xff\xff\xff\xff", "\xc0", "\x90", "\x80", ""};
    struct fixture *f = *state;

    pack_format(f, &formats[0]);
    pack_nil(&f->b);
    assert_int_equal(decode(f), KV_EPROTO);
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        buf_reset(&f->b);
        buf_append_bytes(&f->b, kv_bytes_str(bad[i]));
        assert_int_equal(decode(f), KV_EPROTO);
    }
}

/* One node and one group. */
static void fill(struct map *m, uint32_t level)
{
    map_init(m, 1);
    m->vnodes = 1;
    m->nodes_count = 1;
    m->nodes[0] =
        (struct map_node){.id = 1, .host = "h", .client_port = 1, .peer_port = 2};
    m->groups_count = 1;
    m->groups[0] =
        (struct map_group){.id = 1, .replicas_count = 1, .replicas = {{1, 1}}};
    if (level >= LEVEL_MEMBERS) {
        m->level = level;
        m->next = 3;
        m->nodes[0].incarnation = 4;
        m->nodes[0].meta = 2;
        m->groups[0].bootstrap_nodes_count = 1;
        m->groups[0].bootstrap_nodes[0] = 1;
        m->copies = level >= LEVEL_NODES;
    }
}

static void refuses_every_truncation_and_survives_every_flip(void **state)
{
    struct fixture *f = *state;
    static struct map m;

    for (uint32_t level = LEVEL_FIRST; level <= LEVEL_NEWEST; level++) {
        size_t len;

        fill(&m, level);
        buf_reset(&f->b);
        map_encode(&f->b, &m);
        assert_int_equal(decode(f), 0);
        len = f->b.len;
        for (size_t cut = 0; cut < len; cut++) {
            uint8_t *copy = test_copy(f->b.data, cut);

            arena_reset(&f->scratch);
            assert_int_equal(map_decode(kv_bytes(copy, cut), &f->scratch, &f->got),
                             KV_EPROTO);
            free(copy);
        }
        for (size_t bit = 0; bit < 8 * len; bit++) {
            uint8_t *copy = test_copy(f->b.data, len);
            int rc;

            copy[bit / 8] ^= (uint8_t)(1u << (bit % 8));
            arena_reset(&f->scratch);
            rc = map_decode(kv_bytes(copy, len), &f->scratch, &f->got);
            assert_true(rc == 0 || rc == KV_EPROTO || rc == KV_EFORMAT);
            if (rc == 0) {
                assert_int_equal(map_validate(&f->got, NULL), 0);
            }
            free(copy);
        }
    }
}

/* Puts a pair of a name and a number. */
static void pack_pair(struct buf *b, const char *name, uint64_t number)
{
    pack_str(b, name);
    pack_uint(b, number);
}

/* A map with one node and one group, which have the keys of their own formats. `meta`
 * is what that key of the node is called. */
static void pack_mixed(struct fixture *f, bool members, bool node_members,
                       bool group_members, const char *meta)
{
    struct buf *b = &f->b;

    buf_reset(b);
    pack_map(b, members ? 8 : 6);
    pack_pair(b, "v", members ? MAP_FORMAT_MEMBERS : MAP_FORMAT);
    pack_str(b, "cluster");
    pack_str(b, "00000000000000ff");
    pack_pair(b, "epoch", 1);
    pack_pair(b, "vnodes", 1);
    pack_str(b, "nodes");
    pack_array(b, 1);
    pack_map(b, node_members ? 8 : 6);
    pack_pair(b, "id", 1);
    pack_str(b, "host");
    pack_str(b, "h");
    pack_pair(b, "client", 1);
    pack_pair(b, "peer", 2);
    pack_pair(b, "http", 3);
    pack_str(b, "zone");
    pack_str(b, "");
    if (node_members) {
        pack_pair(b, "incarnation", 4);
        pack_pair(b, meta, 2);
    }
    pack_str(b, "groups");
    pack_array(b, 1);
    pack_map(b, group_members ? 4 : 3);
    pack_pair(b, "id", 1);
    pack_pair(b, "w", 0);
    pack_str(b, "replicas");
    pack_array(b, 0);
    if (group_members) {
        pack_str(b, "founders");
        pack_array(b, 1);
        pack_uint(b, 1);
    }
    if (members) {
        pack_pair(b, "level", LEVEL_MEMBERS);
        pack_pair(b, "next", 3);
    }
}

/* Nodes and groups are read as strictly as the map that they are in. */
static void the_format_says_which_keys_are_inside(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < 8; i++) {
        bool members = (i & 1) != 0;
        bool node = (i & 2) != 0;
        bool group = (i & 4) != 0;

        pack_mixed(f, members, node, group, "meta");
        assert_int_equal(decode(f),
                         members == node && members == group ? 0 : KV_EPROTO);
    }
    pack_mixed(f, true, true, true, "http"); /* Double. */
    assert_int_equal(decode(f), KV_EPROTO);
    pack_mixed(f, true, true, true, "moves");
    assert_int_equal(decode(f), KV_EPROTO);
}

static void each_field_comes_back_and_must_have_its_type(void **state)
{
    struct fixture *f = *state;
    char field[SPOIL_FIELD_BYTES];
    static struct map m;
    struct buf whole;

    fill(&m, LEVEL_NEWEST);
    m.epoch = 30;
    m.next = 20;
    m.copies = 3;
    m.w = 2;
    m.last_node = 9;
    m.heal_ms = 600000;
    m.closed = 31;
    for (uint32_t i = 0; i < MAP_NOTES_COUNT; i++) {
        m.notes_ms[i] = 40 + i;
    }
    m.groups[0].since = 29;
    m.groups[0].w = 1;
    m.nodes_count = 2;
    m.nodes[1] =
        (struct map_node){7, 3, 4, 5, "i", "z", 11, 12, MAP_AWAY, true, 13, true};
    buf_init(&whole, 1 << 20);
    map_encode(&whole, &m);
    buf_append_bytes(&f->b, buf_bytes(&whole));
    assert_int_equal(decode(f), 0);
    buf_reset(&f->b);
    map_encode(&f->b, &f->got);
    test_assert_bytes(buf_bytes(&f->b), buf_bytes(&whole));
    assert_true(f->got.nodes[1].is_reader && f->got.nodes[1].gone == 13);
    assert_true(map_node_is_drained(&f->got, 7) && !f->got.nodes[0].is_drained);
    for (uint32_t n = 0; spoil(buf_bytes(&whole), n, &f->b, field); n++) {
        assert_int_equal(decode(f), KV_EPROTO);
    }
    buf_close(&whole);
}

static void only_nodes_at_level_18_read_of_a_drained_node(void **state)
{
    struct fixture *f = *state;
    static struct map m;

    fill(&m, LEVEL_AGE - 1);
    m.copies = 1;
    map_encode(&f->b, &m);
    assert_int_equal(decode(f), 0);
    m.nodes[0].is_drained = true;
    buf_reset(&f->b);
    map_encode(&f->b, &m);
    assert_int_equal(decode(f), KV_EPROTO);
    buf_reset(&f->b);
    m.level = LEVEL_AGE;
    map_encode_nodes(&f->b, &m);
    assert_null(memmem(f->b.data, f->b.len, "drained", 7));
}

static const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    TEST(reads_keys_in_any_order_and_as_bin),
    TEST(refuses_a_map_without_one_of_its_keys),
    TEST(refuses_what_belongs_to_another_format),
    TEST(refuses_newer_formats_and_levels),
    TEST(refuses_unknown_keys_in_state_and_takes_them_in_replies),
    TEST(a_reply_is_of_the_first_format),
    TEST(refuses_bytes_behind_it_and_bombs),
    TEST(refuses_every_truncation_and_survives_every_flip),
    TEST(the_format_says_which_keys_are_inside),
    TEST(each_field_comes_back_and_must_have_its_type),
    TEST(only_nodes_at_level_18_read_of_a_drained_node),
};

TEST_MAIN("rpc/map_decode", tests)
