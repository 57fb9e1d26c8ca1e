/* tests/client/test_result_reply.c - conversion of each reply to a result and to its
 * copy. The replies set more fields than a real server would, so that none is zero by
 * accident. */
#include "common/base/arena.h"
#include "tests/lib/fake_server_fixture.h"
#include "tests/lib/fake_server_fixture_text.h"
#include "tests/lib/replies.h"

#define BYTES(text) kv_bytes(text, sizeof(text) - 1)

/* ---- what the server says ---- */

static const struct rpc_at ats[] = {
    {.group = 3, .node = 4, .rev = 50, .term = 6, .level = RPC_STALE, .age_ms = 7},
    {.group = 9, .node = 2, .rev = 51, .term = 8, .level = RPC_LINEARIZABLE},
};

static const struct rpc_item items[] = {
    {.key = {(const uint8_t *)"a", 1}, .value = {(const uint8_t *)"x", 1}, .rev = 11},
    {.key = {(const uint8_t *)"b", 1},
     .value = {(const uint8_t *)"", 0},
     .rev = 12,
     .ttl_ms = 13},
};

static void say_get(struct buf *b, const struct rpc_request *q)
{
    struct rpc_at at = ats[0];

    at.ttl_ms = 77;
    rpc_reply_get(b, q->msgid, &at, &items[0]);
}

static void say_nothing_found(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_get(b, q->msgid, &ats[0], NULL);
}

static void say_put(struct buf *b, const struct rpc_request *q)
{
    struct rpc_at at = ats[0];

    at.replicas = 2;
    at.repeated = true;
    at.has_swapped = true;
    at.swapped = true;
    rpc_reply_put(b, q->msgid, &at, 52);
}

static void say_getset(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_getset(b, q->msgid, &ats[0], &items[0], 53);
}

static void say_del(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_del(b, q->msgid, &ats[0], true, 54);
}

static void say_cas(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_cas_result result = {
        .rev = 55, .has_value = true, .value = BYTES("now")};

    rpc_reply_cas(b, q->msgid, &ats[0], &result);
}

static void say_swapped(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_cas_result result = {.swapped = true, .rev = 56};

    rpc_reply_cas(b, q->msgid, &ats[0], &result);
}

static void say_incr(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_incr(b, q->msgid, &ats[0], -57, 58);
}

static void say_range(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_range_result result = {.ats = ats,
                                            .ats_count = 2,
                                            .items = items,
                                            .items_count = 2,
                                            .more = true,
                                            .next = BYTES("b0")};

    rpc_reply_range(b, q->msgid, &result);
}

static void say_no_items(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_range_result result = {.ats = ats};

    rpc_reply_range(b, q->msgid, &result);
}

static void say_count(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_count_result result = {.ats = ats, .ats_count = 2, .keys = 59};

    rpc_reply_count(b, q->msgid, &result);
}

static void say_delrange(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_delrange_result result = {
        .ats = ats, .ats_count = 1, .deleted = 60, .more = true, .next = BYTES("c")};

    rpc_reply_delrange(b, q->msgid, &result);
}

static void say_txn(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_txn_result results[] = {
        {.verb = RPC_TXN_GET, .found = true, .value = BYTES("v"), .rev = 61},
        {.verb = RPC_TXN_GET},
        {.verb = RPC_TXN_PUT, .rev = 62},
        {.verb = RPC_TXN_DEL, .deleted = true, .rev = 63},
        {.verb = RPC_TXN_INCR, .number = 64, .rev = 65},
        {.verb = RPC_TXN_RANGE,
         .more = true,
         .next = BYTES("c"),
         .items = items,
         .items_count = 2},
    };

    rpc_reply_txn(b, q->msgid, &ats[0], true, 66, results, KV_ARRAY_COUNT(results));
}

static void say_no_results(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_txn(b, q->msgid, &ats[0], false, 67, NULL, 0);
}

static void say_held(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_lock_result result = {true, 68, 65, 69, 0, {0}};

    rpc_reply_acquire(b, q->msgid, &ats[0], &result);
}

static void say_the_only_one(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_lock_result result = {true, 68, 68, 69, 0, {0}};

    rpc_reply_acquire(b, q->msgid, &ats[0], &result);
}

static void say_queued(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_lock_result result = {false, 0, 0, 70, 2, {0}};

    rpc_reply_acquire(b, q->msgid, &ats[0], &result);
}

static void say_keepalive(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_keepalive(b, q->msgid, &ats[0], 71);
}

static void say_released(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_release(b, q->msgid, &ats[0], true);
}

static void say_info(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_lock_holder holders[] = {
        {72, BYTES("me"), BYTES("shown"), 73},
        {74, BYTES("you"), BYTES(""), 75},
    };
    const struct rpc_lock_info info = {holders, 2, 76, 77, 78};

    rpc_reply_info(b, q->msgid, &ats[0], &info);
}

static void say_set_w(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_set_w(b, q->msgid, &ats[0], 3);
}

static void say_change(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_change change = {.epoch = 87, .level = 88, .replicas = 89};

    rpc_reply_change(b, q->msgid, &ats[0], &change);
}

/* Two nodes; group 2 owns all slots, group 4 none, 0 is `meta`. */
static void map_make(struct map *map)
{
    map_init(map, 0xabc);
    map->epoch = 79;
    map->vnodes = 1;
    map->nodes_count = 2;
    map->nodes[0] = (struct map_node){.id = 4,
                                      .host = "10.0.0.4",
                                      .client_port = 1,
                                      .peer_port = 2,
                                      .http_port = 3,
                                      .zone = "west"};
    map->nodes[1] =
        (struct map_node){.id = 6, .host = "six", .client_port = 4, .peer_port = 5};
    map->groups_count = 2;
    map->groups[1] = (struct map_group){
        .id = 2, .w = 2, .replicas_count = 2, .replicas = {{7, 4}, {8, 6}}};
    map->groups[0] =
        (struct map_group){.id = 0, .replicas_count = 1, .replicas = {{9, 6}}};
}

static void say_map(struct buf *b, const struct rpc_request *q)
{
    static const uint32_t leaders[] = {6, 4};
    struct map *map = kv_mem_zalloc(sizeof *map);

    KV_ASSERT(map != NULL);
    map_make(map);
    rpc_reply_map(b, q->msgid, &ats[0], map, leaders, false);
    kv_mem_free(map);
}

static void say_status(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_cluster levels = {.level = 85, .level_max = 86};
    static const struct rpc_group_status groups[] = {
        {.id = 0,
         .leader = 4,
         .term = 80,
         .commit = 81,
         .voters_count = 1,
         .voters = {6}},
        {.id = 2,
         .term = 82,
         .commit = 83,
         .applied = 84,
         .w = 2,
         .voters_count = 2,
         .voters = {4, 6}},
    };
    struct map *map = kv_mem_zalloc(sizeof *map);

    KV_ASSERT(map != NULL);
    map_make(map);
    rpc_reply_status(b, q->msgid, &ats[0], map, &levels, groups, 2);
    kv_mem_free(map);
}

/* ---- what it becomes ---- */

#define AT " at=3/50/6/4/4/7"
#define ITEMS \
    " { key=\"a\" value=\"x\" rev=11 } { key=\"b\" value=\"\" rev=12 ttl_ms=13 }"

struct seen {
    int calls;
    struct result_text text, copy;
    char endpoint[64];
};

static void on_seen(struct kv_client *c, const struct kv_result *r, void *ctx)
{
    const struct kv_result *copy = kv_result_copy(r);
    struct seen *seen = ctx;

    (void)c;
    seen->calls++;
    result_print(r, &seen->text);
    result_print(copy, &seen->copy);
    assert_string_equal(copy->endpoint, r->endpoint);
    if (r->cluster != NULL && r->cluster->slots != NULL) {
        assert_memory_equal(r->cluster->slots, copy->cluster->slots,
                            KV_SLOTS_COUNT * sizeof r->cluster->slots[0]);
    }
    (void)snprintf(seen->endpoint, sizeof seen->endpoint, "%s", r->endpoint);
    kv_result_free(copy);
}

static void each_reply_becomes_a_whole_result(void **state)
{
    struct kv_extension attempt = {.attempt = 9};
    const struct kv_view k = kv_str("k");
    const struct kv_txn_op op = {.op = KV_OP_GET, .key = k};
    const struct kv_txn txn = {.then = &op, .then_count = 1};
    const struct {
        struct kv_request request;
        void (*says)(struct buf *b, const struct rpc_request *q);
        const char *text; /* The text after the op. */
    } rows[] = {
        {kv_get(k), say_get, " found=1 value=\"x\" rev=11 ttl_ms=77" AT},
        {kv_get(k), say_nothing_found, AT},
        {kv_put(k, k), say_put, " swapped=1 rev=52 replicas=2" AT " repeated=1"},
        {kv_getset(k, k), say_getset, " found=1 value=\"x\" rev=53" AT},
        {kv_del(k), say_del, " deleted=1 rev=54" AT},
        {kv_cas(k, k, k), say_cas, " found=1 value=\"now\" rev=55" AT},
        {kv_cas(k, k, k), say_swapped, " swapped=1 rev=56" AT},
        {kv_incr(k, 1), say_incr, " number=-57 rev=58" AT},
        {kv_range(k, k), say_range,
         " more=1" ITEMS " next=\"b0\"" AT " at=9/51/8/2/1/0"},
        {kv_range(k, k), say_no_items, ""},
        {kv_count(k, k), say_count, " number=59" AT " at=9/51/8/2/1/0"},
        {kv_delrange(k, k), say_delrange, " more=1 number=60 next=\"c\"" AT},
        {kv_transact(&txn), say_txn,
         " rev=66 succeeded=1 [ found=1 value=\"v\" rev=61 ] [ ] [ rev=62 ]"
         " [ deleted=1 rev=63 ] [ number=64 rev=65 ] [ more=1" ITEMS
         " next=\"c\" ]" AT},
        {kv_transact(&txn), say_no_results, " rev=67" AT},
        {kv_lock(k, k), say_held, " held=1 token=68 oldest=65 ttl_ms=69" AT},
        {kv_lock(k, k), say_the_only_one, " held=1 token=68 oldest=68 ttl_ms=69" AT},
        {kv_extend(kv_lock(k, k), &attempt, sizeof attempt), say_queued,
         " number=9 ttl_ms=70 place=2" AT},
        {kv_lock_keepalive(k, 1), say_keepalive, " ttl_ms=71" AT},
        {kv_lock_release(k, 1), say_released, " released=1" AT},
        {kv_lock_info(k), say_info,
         " token=78 waiting=76 permits=77 { key=\"me\" value=\"shown\" rev=72 "
         "ttl_ms=73 }"
         " { key=\"you\" value=\"\" rev=74 ttl_ms=75 }" AT},
        {kv_set_w(3, 3), say_set_w, " w=3" AT},
        {kv_upgrade(0), say_change, " replicas=89 level=88 epoch=87" AT},
        {kv_replace(6), say_change, " replicas=89 level=88 epoch=87" AT},
        {kv_node_add(6, 1, k), say_change, " replicas=89 level=88 epoch=87" AT},
        {kv_node_remove(6), say_change, " replicas=89 level=88 epoch=87" AT},
        {kv_set_replicas(5), say_change, " replicas=89 level=88 epoch=87" AT},
        {kv_map(), say_map,
         " epoch=79" AT
         " cluster=abc epoch=79 node=4 node4=10.0.0.4:1/2/3/west node6=six:4/5/0/"
         " group0=6 leader=6 group2=4,6 leader=4 w=2 slots=16384"},
        {kv_status(), say_status,
         " level=85 epoch=79" AT
         " cluster=abc epoch=79 node=4 level=85 level_max=86 group0=6 leader=4"
         " term=80 commit=81"
         " group2=4,6 w=2 term=82 commit=83 applied=84"},
    };
    struct rig *rig = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        static struct seen seen;
        char want[RESULT_TEXT_MAX];

        memset(&seen, 0, sizeof seen);
        fake_server_script(
            rig->server, (struct fake_step){.action = FAKE_SAYS, .says = rows[i].says});
        assert_int_equal(kv_start(rig->client, rows[i].request, on_seen, &seen), 0);
        while (seen.calls == 0) {
            (void)uv_run(&rig->loop, UV_RUN_ONCE);
        }
        (void)snprintf(want, sizeof want, "op=%d%s sendings=1", (int)rows[i].request.op,
                       rows[i].text);
        assert_string_equal(seen.text.text, want);
        assert_string_equal(seen.copy.text, want);
        assert_string_equal(seen.endpoint, fake_server_endpoint(rig->server));
        fake_server_forget_script(rig->server);
    }
}

/* ---- memory ---- */

/* What the client holds after a call does not depend on how many there were. The
 * server's thread may still hold its last answer: that goes back by itself. */
static void results_leak_no_memory(void **state)
{
    enum {
        SLACK = 512 /* Requests that the server keeps differ by some bytes. */
    };
    struct rig *rig = *state;
    char key[16];
    size_t held;

    for (int i = 0; i < 500; i++) {
        (void)snprintf(key, sizeof key, "%d", i);
        fake_server_put(rig->server, key, "value");
    }
    (void)rig_call(rig, kv_range(kv_str(""), kv_str("")));
    (void)rig_call(rig, kv_map());
    held = kv_mem_held().bytes;
    for (int i = 0; i < 5; i++) {
        assert_int_equal(rig_call(rig, kv_range(kv_str(""), kv_str(""))).error, 0);
        assert_int_equal(rig_call(rig, kv_map()).error, 0);
    }
    for (int i = 0; i < PROBE_WAIT_MS && kv_mem_held().bytes > held + SLACK; i++) {
        uv_sleep(1);
    }
    assert_true(kv_mem_held().bytes <= held + SLACK);
}

#define WITH_RIG(test) cmocka_unit_test_setup_teardown(test, rig_setup, rig_teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_RIG(each_reply_becomes_a_whole_result),
        WITH_RIG(results_leak_no_memory),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/result_reply", tests, NULL, NULL);
}
