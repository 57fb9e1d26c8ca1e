/* tests/server/request/test_fanout_moves.c - fan-outs whose scripted group leaders
 * reply at other versions, are retired, or return empty pages. */
#include "common/base/step_size.h"
#include "server/request/range.h"
#include "server/request/request.h"
#include "tests/lib/node_peer_fixture.h"
#include "tests/lib/node_peer_fixture_client.h"

#define assert_traced(part)                                   \
    do {                                                      \
        if (strstr(trace_buf, part) == NULL) {                \
            fail_msg("no \"%s\" in:\n%s", (part), trace_buf); \
        }                                                     \
    } while (0)

static uint64_t versions[FAR + 1]; /* At which the groups reply. */

static void start(void)
{
    memset(versions, 0, sizeof versions);
    start_led_remotely();
    self->map.last_group = FAR;
}

/* The node's map shows a handoff between groups 1 and 2. */
static void map_switch(uint64_t move)
{
    self->map.layout = move;
    self->map.groups[0].version = self->map.groups[1].version = move;
}

/* FAR is the map's last group. */
static void map_retire_far(void)
{
    self->map.groups_count--;
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        self->map.slots[slot] = (uint16_t)(1 + slot % 2);
    }
}

static struct rpc_at at_now(group_id group)
{
    struct rpc_at at = at_of(group);

    at.version = versions[group];
    return at;
}

/* Each letter is a key. An empty `next` ends the range. */
static void lists(group_id group, const char *keys, const char *next)
{
    struct rpc_at at = at_now(group);
    struct rpc_item items[26];
    struct rpc_range_result r = {.ats = &at,
                                 .ats_count = 1,
                                 .items = items,
                                 .more = next[0] != '\0',
                                 .next = kv_bytes_str(next)};

    for (; keys[r.items_count] != '\0'; r.items_count++) {
        items[r.items_count] = (struct rpc_item){kv_bytes(keys + r.items_count, 1),
                                                 kv_bytes_str("v"), group, 0, false};
    }
    rpc_reply_range(&clients.reply, 0, &r);
    leader_replies(clients.last[group]);
}

static void counts(group_id group, uint64_t keys, const char *next)
{
    struct rpc_at at = at_now(group);

    rpc_reply_count(&clients.reply, 0,
                    &(struct rpc_count_result){.ats = &at,
                                               .ats_count = 1,
                                               .keys = keys,
                                               .more = next[0] != '\0',
                                               .next = kv_bytes_str(next)});
    leader_replies(clients.last[group]);
}

static void deletes(group_id group, uint64_t keys)
{
    struct rpc_at at = at_now(group);

    rpc_reply_delrange(
        &clients.reply, 0,
        &(struct rpc_delrange_result){.ats = &at, .ats_count = 1, .deleted = keys});
    leader_replies(clients.last[group]);
}

static void a_range_pauses_after_a_mismatch_and_asks_leaders(void **state)
{
    (void)state;
    start();
    ask("kv.range [a y {level stale, max_age_ms 700, limit 9}]");
    trace_restart();
    versions[1] = 30; /* It has released b. */
    lists(1, "a", "");
    lists(2, "c", "");
    lists(FAR, "d", "");
    assert_trace("");
    node_check(self, false);
    advance_linked(20);
    assert_traced("kv.range [a y {limit 9, limit_bytes 1398102}]");
    versions[2] = 30;
    map_switch(30);
    lists(1, "a", "");
    lists(2, "bc", "");
    trace_restart();
    lists(FAR, "d", "");
    assert_traced("FORWARD 9"); /* The layout has changed, so there is no pause. */
    lists(1, "a", "");
    lists(2, "bc", "");
    lists(FAR, "d", "");
    assert_traced("more false, next nil, items [[a v 1] [b v 2] [c v 2] [d v 70]]}");
    assert_int_equal(ranges_count(self->ranges), 0);
}

static void a_lasting_mismatch_ends_at_the_deadline(void **state)
{
    (void)state;
    start();
    versions[2] = 30;
    ask("kv.count [a y {deadline_ms 500}]");
    while (request_pool_count(self->requests) > 0) {
        uint64_t last = clients.last[FAR];

        counts(1, 1, "");
        counts(2, 1, "");
        counts(FAR, 1, "");
        while (request_pool_count(self->requests) > 0 && clients.last[FAR] == last) {
            advance(1);
        }
    }
    assert_traced("#1 TIMEOUT slots were still moving");
    assert_in_range(clients.last[FAR] / 3, 5, 12); /* The pause grows. */
}

static void a_count_starts_over_if_a_later_step_has_another_version(void **state)
{
    (void)state;
    start();
    ask("kv.count [a y]");
    counts(1, 100, "m");
    counts(2, 100, "");
    counts(FAR, 100, "");
    versions[1] = versions[2] = 30;
    map_switch(30);
    trace_restart();
    counts(1, 100, "p");
    assert_null(strstr(trace_buf, "[p y"));
    counts(1, 1, "");
    counts(2, 2, "");
    counts(FAR, 4, "");
    assert_traced("count 7}");
}

static void a_retired_group_fails_no_request(void **state)
{
    (void)state;
    start();
    ask("kv.range [a y]");
    lists(1, "a", "");
    lists(2, "b", "");
    map_retire_far();
    leader_fails(FAR, KV_ENOLEADER, "retired");
    advance_linked(50);
    lists(1, "a", "");
    lists(2, "bc", "");
    assert_traced("more false, next nil, items [[a v 1] [b v 2] [c v 2]]}");
}

static void a_merged_page_ends_at_the_lowest_resume_key(void **state)
{
    (void)state;
    start();
    ask("kv.range [a y]");
    lists(1, "bdf", "g");
    lists(2, "", "e");
    lists(FAR, "", "d");
    assert_traced("more true, next d, items [[b v 1]]}");
    ask("kv.range [d y]");
    lists(1, "", "");
    lists(2, "", "e");
    lists(FAR, "x", "");
    assert_traced("more true, next e, items []}");
    ask("kv.range [e y {limit 1}]"); /* A full page ends at its last key. */
    lists(1, "fg", "");
    lists(2, "", "p");
    lists(FAR, "", "");
    assert_traced("more true, next f~, items [[f v 1]]}");
    ask("kv.range [g y]"); /* So does a page that a group cannot extend. */
    lists(2, "", "p");
    lists(FAR, "k", "");
    while (request_pool_count(self->requests) > 0) {
        lists(1, "h", "i");
    }
    assert_traced("more true, next h~, items [[h v 1]]}");
}

static void a_range_delete_keeps_its_count_after_a_mismatch(void **state)
{
    (void)state;
    start();
    ask("kv.delrange [b y]");
    versions[1] = 30;
    deletes(1, 1);
    deletes(2, 2);
    deletes(FAR, 4);
    assert_traced("deleted 7, more true, next b}");
    assert_null(strstr(trace_buf, "version"));
    versions[2] = 30;
    map_switch(30);
    ask("kv.delrange [c y]");
    deletes(1, 0);
    deletes(2, 0);
    map_retire_far();
    leader_fails(FAR, KV_ENOLEADER, "retired");
    advance_linked(50);
    assert_traced("deleted 0, more true, next c}");
}

static void a_range_delete_skips_groups_without_slots(void **state)
{
    (void)state;
    start();
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        self->map.slots[slot] = FAR;
    }
    ask("kv.delrange [b y]");
    assert_int_equal(clients.last[1] + clients.last[2], 0);
    versions[1] = versions[2] = 30;
    map_switch(30);
    map_retire_far(); /* The only group that was asked. */
    leader_fails(FAR, KV_ENOLEADER, "retired");
    advance_linked(50);
    deletes(1, 1);
    deletes(2, 2);
    assert_traced("deleted 3, more false, next nil}");
}

static void the_only_group_is_asked_again_if_a_job_has_started(void **state)
{
    (void)state;
    fx.map.groups[0] = fx.map.groups[1];
    fx.map.groups_count = 1;
    start_led();
    ask("kv.range [a y]");
    self->map.last_group = 2;
    self->map.layout = self->map.groups[0].version = versions[2] = 30;
    trace_restart();
    lists(2, "b", "");
    assert_traced("FORWARD 2");
    lists(2, "bc", "");
    assert_traced("items [[b v 2] [c v 2]]}");
    assert_null(strstr(trace_buf, "version"));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CLIENT_TEST(a_range_pauses_after_a_mismatch_and_asks_leaders),
        CLIENT_TEST(a_lasting_mismatch_ends_at_the_deadline),
        CLIENT_TEST(a_count_starts_over_if_a_later_step_has_another_version),
        CLIENT_TEST(a_retired_group_fails_no_request),
        CLIENT_TEST(a_merged_page_ends_at_the_lowest_resume_key),
        CLIENT_TEST(a_range_delete_keeps_its_count_after_a_mismatch),
        CLIENT_TEST(a_range_delete_skips_groups_without_slots),
        CLIENT_TEST(the_only_group_is_asked_again_if_a_job_has_started),
    };

    step_size_set(UINT32_MAX); /* The scripted replies assume the usual page sizes. */
    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/fanout_moves", tests, NULL, NULL);
}
