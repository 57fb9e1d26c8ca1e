/* tests/server/recovery/test_rescue.c - parsing a rescue plan, and the cluster map that
 * it produces.
 *
 * tests/client/test_kvctl_rescue.c executes plans. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "common/base/hash.h"
#include "rpc/feature_level.h"
#include "server/recovery/rescue.h"

enum {
    TEXT_BYTES = 4096,
};

/* Three nodes at the first feature level, with two groups on all of them. */
static void map_make(struct map *m)
{
    map_init(m, 7);
    m->epoch = 5;
    m->nodes_count = 3;
    m->groups_count = 2;
    for (uint32_t i = 0; i < 3; i++) {
        m->nodes[i] = (struct map_node){
            .id = i + 1, .host = "h", .client_port = 1, .peer_port = 2};
        for (uint32_t g = 0; g < 2; g++) {
            m->groups[g].id = (uint16_t)(g + 1);
            m->groups[g].replicas[i] = (struct map_replica){i + 1, i + 1};
            m->groups[g].replicas_count = 3;
        }
    }
    m->groups[1].w = 3;
    assert_int_equal(map_validate(m, NULL), 0);
}

static size_t check_add(char *text, size_t len)
{
    return len + (size_t)snprintf(text + len, TEXT_BYTES - len, "check %016llx\n",
                                  (unsigned long long)kv_hash64(text, len));
}

/* Builds a plan with `lines` after its map. Returns its length. */
static size_t plan_make(char *text, const char *lines)
{
    struct map *m = kv_mem_zalloc(sizeof *m);
    struct buf b;
    size_t len = (size_t)snprintf(text, TEXT_BYTES,
                                  "kvd-rescue 1\ncluster 0000000000000007\nmap ");

    assert_non_null(m);
    map_make(m);
    buf_init(&b, TEXT_BYTES);
    map_encode(&b, m);
    for (size_t i = 0; i < b.len; i++) {
        len += (size_t)snprintf(text + len, TEXT_BYTES - len, "%02x", b.data[i]);
    }
    len += (size_t)snprintf(text + len, TEXT_BYTES - len, "\n%s", lines);
    buf_close(&b);
    kv_mem_free(m);
    return check_add(text, len);
}

static const char lines[] = "lost 2\nlost 3\nleft 1 0000000000000065\n"
                            "log 0 1 40 2 00000000000000ff 4 1\nnew 2 1\n";

static void a_plan_is_read_whole_or_not_at_all(void **state)
{
    struct rescue_order *p = kv_mem_zalloc(sizeof *p);
    char text[TEXT_BYTES];
    size_t len = plan_make(text, lines);

    (void)state;
    assert_int_equal(rescue_order_read(kv_bytes(text, len), p), 0);
    assert_true(p->cluster == 7 && p->map.epoch == 5);
    assert_true(p->lost_count == 2 && p->lost[0] == 2 && p->lost[1] == 3);
    assert_true(p->left_count == 1 && p->left[0].node == 1 &&
                p->left[0].incarnation == 0x65);
    assert_int_equal(p->groups_count, 2);
    assert_true(p->groups[0].node == 1 && p->groups[0].end.index == 40 &&
                p->groups[0].end.term == 2 && p->groups[0].hash == 0xff &&
                p->groups[0].term == 4 && p->groups[0].voters_count == 1);
    assert_true(p->groups[1].is_new && p->groups[1].id == 2);
    for (size_t i = 0; i < len; i++) {
        assert_int_equal(
            rescue_order_read(kv_bytes(text, i), p),
            i == len - 1 ? 0 : KV_EPROTO); /* The last newline may be missing. */
        text[i] ^= 0x40;
        assert_int_equal(rescue_order_read(kv_bytes(text, len), p), KV_EPROTO);
        text[i] ^= 0x40;
    }
    kv_mem_free(p);
}

static void a_plan_is_read_however_it_was_saved(void **state)
{
    static const struct {
        const char *head, *newline, *tail;
    } rows[] = {
        {"", "\r\n", ""},     {"\xef\xbb\xbf", "\n", ""},       {"", "\n", "\n\n"},
        {"\n", " \n\n", " "}, {"\xef\xbb\xbf", "\r\n", "\r\n"},
    };
    struct rescue_order *p = kv_mem_zalloc(sizeof *p);
    char text[TEXT_BYTES];
    size_t len = plan_make(text, lines);

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct buf b;

        buf_init(&b, (size_t)2 * TEXT_BYTES);
        buf_append_bytes(&b, kv_bytes_str(rows[i].head));
        for (size_t k = 0; k < len; k++) {
            buf_append_bytes(&b, text[k] == '\n' ? kv_bytes_str(rows[i].newline)
                                                 : kv_bytes(&text[k], 1));
        }
        buf_append_bytes(&b, kv_bytes_str(rows[i].tail));
        assert_int_equal(rescue_order_read(buf_bytes(&b), p), 0);
        assert_int_equal(p->groups_count, 2);
        buf_close(&b);
    }
    kv_mem_free(p);
}

static void a_line_that_no_plan_has_is_refused(void **state)
{
    static const char *const wrong[] = {
        "lost\n",
        "lost x\n",
        "lost 2 3\n",
        "lost 4294967296\n",
        "left 1\n",
        "left 1 65\n",
        "log 1 1 40 2 00000000000000ff 4\n",
        "log 1 1 40 2 00000000000000ff 2 1\n",
        "log 1 1 0 2 00000000000000ff 4 1\n",
        "log 1 1 40 2 00000000000000ff 4 2 1\n",
        "log 1 1 40 2 00000000000000ff 4 0\n",
        "log 1 1 99999999999999999999 2 00000000000000ff 4 1\n",
        "new 1024 1\n",
        "new 1\n",
        "drop 1 1 40 2\n",
        "drop 1 1 40 2 00000000000000ff 4 1\n",
        "resharded 5\n",
        "resharded 5 1024\n",
        "else 1\n",
        "map 00\n",
    };
    struct rescue_order *p = kv_mem_zalloc(sizeof *p);
    char text[TEXT_BYTES];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(wrong); i++) {
        size_t len = plan_make(text, wrong[i]);

        if (rescue_order_read(kv_bytes(text, len), p) != KV_EPROTO) {
            fail_msg("read: %s", wrong[i]);
        }
    }
    kv_mem_free(p);
}

static void the_next_map_has_no_lost_disk(void **state)
{
    const struct store_identity id = {.cluster = 7,
                                      .node = 1,
                                      .incarnation = 101,
                                      .peers_count = 2,
                                      .peers = {{2, 102}, {3, 103}}};
    struct rescue_order *p = kv_mem_zalloc(sizeof *p);
    struct map *m = kv_mem_zalloc(sizeof *m);
    char text[TEXT_BYTES];
    size_t len = plan_make(text, lines);

    (void)state;
    assert_int_equal(rescue_order_read(kv_bytes(text, len), p), 0);
    assert_int_equal(rescue_map(p, &id, m), 0);
    assert_int_equal(m->level, LEVEL_MIN);
    assert_int_equal(m->epoch, 5 + RESCUE_STEP);
    assert_int_equal(m->nodes[0].incarnation, 101);
    assert_int_equal(m->nodes[0].meta, 1);
    for (uint32_t i = 1; i < 3; i++) {
        assert_true(m->nodes[i].incarnation == RESCUE_NO_DIR);
        assert_true(m->nodes[i].meta >= RESCUE_STEP);
        assert_int_equal(map_replica_on_node(&m->groups[0], i + 1), m->nodes[i].meta);
    }
    assert_int_equal(m->groups[0].bootstrap_nodes_count, 3);
    assert_int_equal(m->groups[1].bootstrap_nodes_count,
                     1); /* The group restarts empty there. */
    assert_int_equal(m->groups[1].bootstrap_nodes[0], 1);
    assert_int_equal(m->groups[1].w, 0);

    p->groups[1].node = 9;
    assert_int_equal(rescue_map(p, &id, m), KV_EINVAL);
    p->groups[1].is_new = false;
    assert_int_equal(rescue_map(p, &id, m), KV_EINVAL);
    p->groups_count = 1;
    assert_int_equal(rescue_map(p, &id, m), 0);
    p->groups[0].node = 9;
    assert_int_equal(rescue_map(p, &id, m), KV_EINVAL);
    kv_mem_free(m);
    kv_mem_free(p);
}

/* The surviving replica replaces a lost one or is added, and its node does not
 * leave. */
static void the_map_assigns_a_group_to_its_surviving_replica(void **state)
{
    const struct store_identity id = {.cluster = 7,
                                      .node = 1,
                                      .incarnation = 101,
                                      .peers_count = 2,
                                      .peers = {{2, 102}, {3, 103}}};
    struct rescue_order *p = kv_mem_zalloc(sizeof *p);
    struct map *m = kv_mem_zalloc(sizeof *m);
    char text[TEXT_BYTES];
    size_t len = plan_make(text, lines);
    raft_id replica;

    (void)state;
    assert_int_equal(rescue_order_read(kv_bytes(text, len), p), 0);
    p->map.groups[1].replicas[0] = p->map.groups[1].replicas[2];
    p->map.groups[1].replicas_count = 2;
    p->map.groups[1].w = 0;
    assert_int_equal(rescue_map(p, &id, m), 0);
    replica = map_replica_on_node(&m->groups[1], 1);
    assert_int_equal(replica, m->nodes[0].meta); /* A node has one number. */
    assert_int_equal(m->groups[1].bootstrap_nodes[0], replica);
    assert_int_equal(m->groups[1].replicas_count, 2);
    p->lost_count = 0; /* No lost replica to replace. */
    p->groups[1].is_new = false;
    p->map = *m;
    p->map.nodes[0].state = MAP_LEAVING;
    p->map.nodes[0].is_reader = true;
    for (uint32_t i = 0; i < 2; i++) {
        p->map.groups[1].replicas[i] =
            (struct map_replica){m->nodes[1 + i].meta, m->nodes[1 + i].id};
    }
    assert_int_equal(rescue_map(p, &id, m), 0);
    assert_int_equal(m->groups[1].replicas_count, 3);
    assert_int_equal(map_replica_on_node(&m->groups[1], 1), m->nodes[0].meta);
    assert_int_equal(m->nodes[0].state, MAP_HERE);
    assert_false(m->nodes[0].is_reader);
    kv_mem_free(m);
    kv_mem_free(p);
}

static int plan_read(const char *more, struct rescue_order *out)
{
    char text[TEXT_BYTES];
    size_t len = plan_make(text, more);

    return rescue_order_read(kv_bytes(text, len), out);
}

static void numbers_and_lists_are_read_up_to_their_limits(void **state)
{
    static const struct {
        const char *line;
        int rc;
    } rows[] = {
        {"lost 4294967295\n", 0},
        {"lost 00000000000000000009\n", 0},
        {"lost 000000000000000000009\n", KV_EPROTO},
        {"lost 1:\n", KV_EPROTO},
        {"lost 1", KV_EPROTO},
        {"new 1023 1\n", 0},
        {"log 1 1 18446744073709551615 2 00000000000000ff 3 1\n", 0},
        {"log 1 1 18446744073709551616 2 00000000000000ff 3 1\n", KV_EPROTO},
        {"log 1 1 1 2 00000000000000ff 3 1 1\n", KV_EPROTO},
        {"log 1 1 1 2 ff 3 1\n", KV_EPROTO},
        {"log 1 1 1 2 00000000000000ff 3 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16\n", 0},
        {"log 1 1 1 2 00000000000000ff 3 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17\n",
         KV_EPROTO},
    };
    static const char *const listed[] = {"lost 2\n", "left 1 0000000000000065\n"};
    struct rescue_order *p = kv_mem_zalloc(sizeof *p);
    char text[TEXT_BYTES] = "kvd-rescue 1\nlost 2\n";

    (void)state;
    assert_int_equal(
        rescue_order_read(kv_bytes(text, check_add(text, strlen(text))), p),
        KV_EPROTO); /* No map. */
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(plan_read(rows[i].line, p), rows[i].rc);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(listed); i++) {
        size_t len = 0;

        for (uint32_t count = 1; count <= KV_NODES_MAX + 1; count++) {
            len += (size_t)snprintf(text + len, sizeof text - len, "%s", listed[i]);
            if (count >= KV_NODES_MAX) {
                assert_int_equal(plan_read(text, p),
                                 count == KV_NODES_MAX ? 0 : KV_EPROTO);
            }
        }
    }
    kv_mem_free(p);
}

static void a_node_that_never_came_is_forgotten_and_a_full_group_makes_room(
    void **state)
{
    const struct store_identity id = {.cluster = 7,
                                      .node = 1,
                                      .incarnation = 101,
                                      .peers_count = 2,
                                      .peers = {{2, 102}, {3, 103}}};
    struct rescue_order *p = kv_mem_zalloc(sizeof *p);
    struct map *m = kv_mem_zalloc(sizeof *m);

    (void)state;
    assert_int_equal(plan_read("", p), 0);
    for (uint32_t node = 1; node <= 4; node++) {
        assert_int_equal(rescue_incarnation(&p->map, &id, node),
                         node < 4 ? 100 + node : 0);
    }
    assert_int_equal(rescue_map(p, &id, m), 0);
    assert_int_equal(rescue_incarnation(m, &(struct store_identity){0}, 3), 103);
    assert_int_equal(rescue_incarnation(m, &id, 4), 0);
    for (uint32_t node = 4; node <= 9; node++) {
        m->nodes[m->nodes_count] = m->nodes[0];
        m->nodes[m->nodes_count].id = m->nodes[m->nodes_count].meta = node;
        m->nodes_count++;
        if (node <= KV_REPLICAS_MAX) {
            m->groups[0].replicas[m->groups[0].replicas_count++] =
                (struct map_replica){node, node};
        }
    }
    m->last_node = 9;
    m->nodes[8].state = MAP_JOINING;
    p->map = *m;
    p->groups[p->groups_count++] = (struct rescue_order_group){.id = 1, .node = 8};
    assert_int_equal(rescue_map(p, &id, m), 0);
    assert_int_equal(m->nodes_count, 8);
    assert_int_equal(m->groups[0].replicas_count, KV_REPLICAS_MAX);
    assert_int_equal(m->groups[0].replicas[KV_REPLICAS_MAX - 1].node, 8);
    assert_int_equal(m->groups[0].since, m->epoch);
    assert_int_equal(m->groups[1].since, m->epoch);
    p->groups[0].is_drop = true; /* The group does not restart empty. */
    assert_int_equal(rescue_map(p, &id, m), KV_EINVAL);
    p->groups[0] = (struct rescue_order_group){.id = 3, .node = 8};
    assert_int_equal(rescue_map(p, &id, m), KV_EINVAL);
    p->groups[0] = (struct rescue_order_group){.id = 0, .node = 8, .is_new = true};
    assert_int_equal(rescue_map(p, &id, m), KV_EINVAL);
    kv_mem_free(m);
    kv_mem_free(p);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_plan_is_read_whole_or_not_at_all),
        cmocka_unit_test(a_plan_is_read_however_it_was_saved),
        cmocka_unit_test(a_line_that_no_plan_has_is_refused),
        cmocka_unit_test(the_next_map_has_no_lost_disk),
        cmocka_unit_test(the_map_assigns_a_group_to_its_surviving_replica),
        cmocka_unit_test(numbers_and_lists_are_read_up_to_their_limits),
        cmocka_unit_test(
            a_node_that_never_came_is_forgotten_and_a_full_group_makes_room),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
