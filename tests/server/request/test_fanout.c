/* tests/server/request/test_fanout.c - scatter-gather requests with scripted group
 * leaders: the subrequests and the merging of their replies. */
#include "common/base/step_size.h"
#include "rpc/waits.h"
#include "server/request/range.h"
#include "server/request/request.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/node_peer_fixture.h"
#include "tests/lib/node_peer_fixture_client.h"

static uint32_t fails_in;         /* Countdown to an allocation failure; 0: off. */
static uint32_t reading_fails_in; /* As above, during frame input only. */

static bool malloc_fails(void)
{
    if (fx.is_reading && reading_fails_in > 0) {
        return --reading_fails_in == 0;
    }
    return fails_in > 0 && --fails_in == 0;
}

/* ---- ranges ---- */

/* Each letter is a key. */
static void lists(group_id group, const char *keys, bool more)
{
    struct rpc_at at = at_of(group);
    struct rpc_item items[26];
    struct rpc_range_result r = {.ats = &at,
                                 .ats_count = 1,
                                 .items = items,
                                 .more = more,
                                 .next = kv_bytes_str(more ? "z" : "")};

    for (; keys[r.items_count] != '\0'; r.items_count++) {
        items[r.items_count] = (struct rpc_item){kv_bytes(keys + r.items_count, 1),
                                                 kv_bytes_str("v"), group, 0, false};
    }
    rpc_reply_range(&clients.reply, 0, &r);
    leader_replies(clients.last[group]);
}

static void a_group_that_runs_out_is_asked_for_twice_as_much(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* This test checks the page sizes. */
    start_led_remotely();
    ask("kv.range [a y {limit 90, ttl true, trace false, deadline_ms 1000}]");
    assert_trace(
        "link 101 to 1: FORWARD 1 flags=8001 left=950 kv.range [a y {limit 53, ttl "
        "true, limit_bytes 1398102, since 5}]\n"
        "link 101 to 1: FORWARD 2 flags=8002 left=950 kv.range [a y {limit 53, ttl "
        "true, limit_bytes 1398102, since 5}]\n"
        "link 101 to 1: FORWARD 3 flags=8046 left=950 kv.range [a y {limit 53, ttl "
        "true, limit_bytes 1398102, since 5}]\n");
    lists(1, "ad", true);
    lists(2, "be", false);
    lists(FAR, "cf", true);
    assert_trace(
        "link 101 to 1: FORWARD 4 flags=8001 left=950 kv.range [a y {limit 90, ttl "
        "true, limit_bytes 2097152, since 5}]\n"
        "link 101 to 1: FORWARD 5 flags=8046 left=950 kv.range [a y {limit 90, ttl "
        "true, limit_bytes 2097152, since 5}]\n");
    lists(1, "adg", false);
    lists(FAR, "cf", false);
    assert_trace(
        "#1 {at [[1 111 7 1 linearizable 0] [2 211 7 1 linearizable 0] [70 7011 7 "
        "1 linearizable 0]], more false, next nil, items [[a v 1] [b v 2] [c v 70] "
        "[d v 1] [e v 2] [f v 70] [g v 1]]}\n");
    ask("kv.range [a y {limit 3}]");
    lists(FAR, "abc", true);
    lists(2, "", false);
    lists(1, "d", false);
    assert_trace(
        "link 101 to 1: FORWARD 6 flags=8001 left=4950 kv.range [a y {limit 3, "
        "limit_bytes 1398102, since 111}]\n"
        "link 101 to 1: FORWARD 7 flags=8002 left=4950 kv.range [a y {limit 3, "
        "limit_bytes 1398102, since 211}]\n"
        "link 101 to 1: FORWARD 8 flags=8046 left=4950 kv.range [a y {limit 3, "
        "limit_bytes 1398102, since 7011}]\n"
        "#2 {at [[1 111 7 1 linearizable 0] [2 211 7 1 linearizable 0] [70 7011 7 "
        "1 linearizable 0]], more true, next c~, items [[a v 70] [b v 70] [c v "
        "70]]}\n");
    ask("kv.range [a y]");
    leader_fails(2, KV_EBUSY, "first");
    leader_fails(1, KV_EFENCED, "second");
    assert_int_equal(ranges_count(self->ranges), 1);
    lists(FAR, "a", true);
    assert_int_equal(ranges_count(self->ranges), 0);
    assert_trace(
        "link 101 to 1: FORWARD 9 flags=8001 left=4950 kv.range [a y {limit 3935, "
        "limit_bytes 1398102, since 111}]\n"
        "link 101 to 1: FORWARD 10 flags=8002 left=4950 kv.range [a y {limit 3935, "
        "limit_bytes 1398102, since 211}]\n"
        "link 101 to 1: FORWARD 11 flags=8046 left=4950 kv.range [a y {limit 3935, "
        "limit_bytes 1398102, since 7011}]\n"
        "#3 BUSY first\n");
    step_size_set(0);
}

static void ranges_share_their_memory(void **state)
{
    (void)state;
    fx.config.memory_bytes_max = (size_t)16 * 1024 * 1024;
    start_led_remotely();
    while (trace_buf[0] == '\0' || strstr(trace_buf, "BUSY") == NULL) {
        trace_clear();
        ask("kv.range [a y {limit 10000}]");
    }
    assert_non_null(strstr(trace_buf, "the node's memory for ranges is used up"));
    assert_in_range(ranges_count(self->ranges), 100, 140);
    trace_clear();
    lists(1, "a", false); /* A range without any items yet is refused. */
    assert_non_null(strstr(trace_buf, "the node's memory for ranges is used up"));
}

/* ---- counts ---- */

static void counts(group_id group, uint64_t keys, const char *next)
{
    struct rpc_at at = at_of(group);

    rpc_reply_count(&clients.reply, 0,
                    &(struct rpc_count_result){.ats = &at,
                                               .ats_count = 1,
                                               .keys = keys,
                                               .more = next[0] != '\0',
                                               .next = kv_bytes_str(next)});
    leader_replies(clients.last[group]);
}

static void a_count_goes_on_where_each_group_stopped(void **state)
{
    (void)state;
    start_led_remotely();
    ask("kv.count [a y {level stale, max_age_ms 700, deadline_ms 1000}]");
    counts(2, 5, "m");
    counts(1, 70, "");
    counts(2, 300, "");
    counts(FAR, 4000, "");
    assert_trace(
        "link 101 to 1: FORWARD 1 flags=8001 left=950 kv.count [a y {level stale, "
        "max_age_ms 700}]\n"
        "link 101 to 1: FORWARD 2 flags=8002 left=950 kv.count [a y {level stale, "
        "max_age_ms 700}]\n"
        "link 101 to 1: FORWARD 3 flags=8046 left=950 kv.count [a y {level stale, "
        "max_age_ms 700}]\n"
        "link 101 to 1: FORWARD 4 flags=8002 left=950 kv.count [m y {level stale, "
        "max_age_ms 700}]\n"
        "#1 {at [[1 111 7 1 linearizable 0] [2 211 7 1 linearizable 0] [70 7011 7 "
        "1 linearizable 0]], more false, next nil, count 4375}\n");
    ask("kv.count [a y]");
    trace_restart();
    leader_fails(2, KV_EBUSY, "x");
    counts(1, 70, "m"); /* No further subrequest follows. */
    assert_trace("");
    leader_fails(FAR, KV_EFENCED, "second");
    assert_trace("#2 BUSY x\n");
}

/* ---- range deletes ---- */

static void deletes(group_id group, uint64_t keys, const char *next, uint32_t replicas)
{
    struct rpc_at at = at_of(group);

    at.replicas = replicas;
    at.repeated = replicas == 2;
    rpc_reply_delrange(&clients.reply, 0,
                       &(struct rpc_delrange_result){.ats = &at,
                                                     .ats_count = 1,
                                                     .deleted = keys,
                                                     .more = next[0] != '\0',
                                                     .next = kv_bytes_str(next)});
    leader_replies(clients.last[group]);
}

static void a_range_delete_adds_up_what_groups_did(void **state)
{
    (void)state;
    start_led_remotely();
    ask("kv.delrange [a y {limit 9, w 2, session 4, seq 6, ack 5, stamp 8, fence "
        "[l 3]}]");
    deletes(1, 5, "p", 3);
    deletes(2, 70, "m", 2);
    deletes(FAR, 300, "", 4);
    assert_trace(
        "link 101 to 1: FORWARD 1 flags=8001 left=4950 kv.delrange [a y {w 2, "
        "session 4, seq 6, ack 5, stamp 8, fence [l 3], limit 9}]\n"
        "link 101 to 1: FORWARD 2 flags=8002 left=4950 kv.delrange [a y {w 2, "
        "session 4, seq 6, ack 5, stamp 8, fence [l 3], limit 9}]\n"
        "link 101 to 1: FORWARD 3 flags=8046 left=4950 kv.delrange [a y {w 2, "
        "session 4, seq 6, ack 5, stamp 8, fence [l 3], limit 9}]\n"
        "#1 {at [[1 111 7 1 linearizable 0] [2 211 7 1 linearizable 0] [70 7011 7 "
        "1 linearizable 0]], replicas 2, repeated true, deleted 375, more true, "
        "next m}\n");
    ask("kv.delrange ['' y {idem i, idem_ttl_ms 5000, stamp 8}]");
    leader_fails(1, KV_EBUSY, "later");
    deletes(2, 0, "", 0);
    deletes(FAR, 1, "", 0);
    assert_trace(
        "link 101 to 1: FORWARD 4 flags=8001 left=4950 kv.delrange ['' y {idem i, "
        "idem_ttl_ms 5000, stamp 8}]\n"
        "link 101 to 1: FORWARD 5 flags=8002 left=4950 kv.delrange ['' y {idem i, "
        "idem_ttl_ms 5000, stamp 8}]\n"
        "link 101 to 1: FORWARD 6 flags=8046 left=4950 kv.delrange ['' y {idem i, "
        "idem_ttl_ms 5000, stamp 8}]\n"
        "#2 {at [[2 211 7 1 linearizable 0] [70 7011 7 1 linearizable 0]], deleted "
        "1, more true, next ~}\n");
    ask("kv.delrange [b y]");
    trace_restart();
    deletes(1, 1, "m", 0);
    leader_fails(2, KV_EBUSY, "later");
    deletes(FAR, 0, "", 0);
    assert_trace(
        "#3 {at [[1 111 7 1 linearizable 0] [70 7011 7 1 linearizable 0]], deleted "
        "1, more true, next b}\n");
    ask("kv.delrange [b y]");
    trace_restart();
    leader_fails(1, KV_EFENCED, "x");
    leader_fails(2, KV_EBUSY, "later");
    deletes(FAR, 0, "", 0);
    assert_trace("#4 FENCED x\n");
    ask("kv.delrange [b y]");
    trace_restart();
    leader_fails(1, KV_EBUSY, "a longer text");
    leader_fails(2, KV_EUNKNOWN, "first");
    leader_fails(FAR, KV_EUNKNOWN, "second");
    assert_trace("#5 UNKNOWN 0 keys were deleted, and possibly more: first\n");
}

/* ---- backup barriers ---- */

static void says(group_id group, bool yes, struct kv_bytes value)
{
    struct rpc_at at = at_of(group);
    struct rpc_item item = {.value = value, .rev = 5000 + group};

    rpc_reply_get(&clients.reply, 0, &at, yes ? &item : NULL);
    leader_replies(clients.last[group]);
}

/* All groups accept, except group `no`. */
static void all_but(group_id no)
{
    says(1, no != 1, kv_bytes_str(""));
    says(2, no != 2, kv_bytes_str(""));
    says(FAR, no != FAR, kv_bytes_str(""));
}

static void a_backup_barrier_takes_four_rounds(void **state)
{
    (void)state;
    start_led_remotely();
    ask("cluster.moment [2000]");
    for (int round = 0; round < 4; round++) {
        all_but(0);
    }
    assert_trace(
        "link 101 to 1: FORWARD 1 flags=8001 left=4950 moment.hold round=0 ticket=0\n"
        "link 101 to 1: FORWARD 2 flags=8002 left=4950 moment.hold round=0 ticket=0\n"
        "link 101 to 1: FORWARD 3 flags=8046 left=4950 moment.hold round=0 ticket=0\n"
        "link 101 to 1: FORWARD 4 flags=8001 left=1950 moment.hold round=1 ticket=0\n"
        "link 101 to 1: FORWARD 5 flags=8002 left=1950 moment.hold round=1 ticket=0\n"
        "link 101 to 1: FORWARD 6 flags=8046 left=1950 moment.hold round=1 ticket=0\n"
        "link 101 to 1: FORWARD 7 flags=8001 left=1950 moment.hold round=2 "
        "ticket=5001\n"
        "link 101 to 1: FORWARD 8 flags=8002 left=1950 moment.hold round=2 "
        "ticket=5002\n"
        "link 101 to 1: FORWARD 9 flags=8046 left=1950 moment.hold round=2 "
        "ticket=5070\n"
        "link 101 to 1: FORWARD 10 flags=8001 left=1950 moment.hold round=3 "
        "ticket=5001\n"
        "link 101 to 1: FORWARD 11 flags=8002 left=1950 moment.hold round=3 "
        "ticket=5002\n"
        "link 101 to 1: FORWARD 12 flags=8046 left=1950 moment.hold round=3 "
        "ticket=5070\n"
        "#1 {at [0 0 0 2 linearizable 0], found true, rev 0, value <17 bytes>}\n");
    ask("cluster.moment [1]");
    all_but(0);
    trace_restart();
    says(2, false, kv_bytes_str(""));
    leader_fails(1, KV_EBUSY, "later");
    says(FAR, true, kv_bytes_str(""));
    says(FAR, true, kv_bytes_str(""));
    assert_trace(
        "link 101 to 1: FORWARD 19 flags=8046 left=1 moment.hold round=3 ticket=5070\n"
        "#2 {at [2 0 0 2 linearizable 0], found false, rev 0, value nil}\n");
    ask("cluster.moment [100]");
    trace_restart();
    leader_fails(2, KV_EBUSY, "first");
    leader_fails(1, KV_EFENCED, "second");
    says(FAR, true, kv_bytes_str(""));
    assert_trace("#3 BUSY first\n");
}

/* ---- lock waits ---- */

/* A group reports `locks` locks with one holder each, and truncation if `is_cut`. */
static void waits(group_id group, uint32_t locks, bool is_cut)
{
    struct buf b;

    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    for (uint32_t i = 0; i < locks; i++) {
        rpc_wait_append(&b, &(struct rpc_wait){.kind = RPC_WAIT_LOCK,
                                               .number = 1,
                                               .text = kv_bytes_str("twelve bytes")});
        rpc_wait_append(&b, &(struct rpc_wait){.kind = RPC_WAIT_HOLDER,
                                               .id = 5,
                                               .text = kv_bytes_str("twelve bytes")});
    }
    if (is_cut) {
        rpc_wait_append(&b, &(struct rpc_wait){.kind = RPC_WAIT_CUT});
    }
    says(group, b.len > 0, buf_bytes(&b));
    buf_close(&b);
}

/* A lock or holder record has 32 bytes here, and a truncation record 20. */
static void the_list_of_waits_is_cut_between_locks(void **state)
{
    static const uint32_t rows[][3] = {
        {0, 0, 0}, {1, 2, 0}, {1, 2, 1}, {8192, 8192, 0}, {8192, 8193, 0}};

    (void)state;
    start_led_remotely();
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        size_t before = strlen(trace_buf);

        ask("cluster.waits []");
        trace_buf[before] = '\0';
        waits(1, rows[i][0], rows[i][2] != 0);
        waits(2, 0, false);
        waits(FAR, rows[i][1], false);
    }
    assert_trace(
        "#1 {at [0 0 0 2 linearizable 0], found false, rev 0, value nil}\n"
        "#2 {at [0 0 0 2 linearizable 0], found true, rev 0, value <192 bytes>}\n"
        "#3 {at [0 0 0 2 linearizable 0], found true, rev 0, value <212 bytes>}\n"
        "#4 {at [0 0 0 2 linearizable 0], found true, rev 0, value <1048576 bytes>}\n"
        "#5 {at [0 0 0 2 linearizable 0], found true, rev 0, value <1048596 bytes>}\n");
    ask("cluster.waits []");
    leader_fails(2, KV_EBUSY, "first");
    leader_fails(1, KV_EFENCED, "second");
    waits(FAR, 1, false);
    assert_trace("link 101 to 1: FORWARD 16 flags=8001 left=4950 lock.waits [a]\n"
                 "link 101 to 1: FORWARD 17 flags=8002 left=4950 lock.waits [a]\n"
                 "link 101 to 1: FORWARD 18 flags=8046 left=4950 lock.waits [a]\n"
                 "#6 BUSY first\n");
}

/* ---- memory ---- */

/* With this many groups, a request's per-group state exceeds its first arena block. */
static void a_request_without_memory_is_answered_all_the_same(void **state)
{
    static const char *const requests[] = {
        "cluster.status []",
        "cluster.moves []",
        "cluster.map []",
        "kv.count [a b {deadline_ms 1}]",
        "kv.range [a b {deadline_ms 1}]",
        "kv.delrange [a b {deadline_ms 1}]",
        "cluster.waits [{deadline_ms 1}]",
        "cluster.moment [5 {deadline_ms 1}]",
        "kv.get [a {level quorum, deadline_ms 1}]",
    };
    struct buf b;

    (void)state;
    fx.map.groups[0] = fx.map.groups[1];
    for (fx.map.groups_count = 0; fx.map.groups_count < 300; fx.map.groups_count++) {
        fx.map.groups[fx.map.groups_count] = fx.map.groups[0];
        fx.map.groups[fx.map.groups_count].id = (uint16_t)(fx.map.groups_count + 1);
    }
    start_serving();
    clients.is_quiet = true;
    ask("hello []"); /* Allocates the reply buffer. */
    buf_init(&b, 4096);
    for (size_t i = 0; i < KV_ARRAY_COUNT(requests); i++) {
        for (uint32_t nth = 1; nth <= 6; nth++) {
            uint64_t before = clients.bytes_out;

            buf_reset(&b);
            request_pack(&b, requests[i]);
            fails_in = nth;
            node_conn_data(self, 1, b.data, b.len);
            fails_in = 0;
            run_loop();
            advance_linked(20);
            assert_true(clients.bytes_out > before);
            assert_int_equal(request_pool_count(self->requests), 0);
        }
    }
    buf_close(&b);
}

/* Groups answer a range (0), a count (1) or a range delete (2). */
static void answers(int kind, group_id group)
{
    if (kind == 0) {
        lists(group, group == FAR ? "b" : "", false);
    } else if (kind == 1) {
        counts(group, 5, "");
    } else {
        deletes(group, 5, "", 0);
    }
}

static void deleted_keys_are_never_denied_for_lack_of_memory(void **state)
{
    static const char *const requests[] = {"kv.range [a y {level session}]",
                                           "kv.count [a y {level session}]",
                                           "kv.delrange [a y {token ''}]"};
    static const char *const whole[] = {"items [[b v 70]]", "count 15", "deleted 15"};

    (void)state;
    start_led_remotely();
    for (int kind = 0; kind < 3; kind++) {
        uint32_t refusals = 0;
        bool has_failed = true;

        for (uint32_t nth = 1; has_failed; nth++) {
            ask(requests[kind]);
            answers(kind, 1);
            answers(kind, 2);
            trace_restart();
            reading_fails_in = nth;
            answers(kind, FAR);
            has_failed = reading_fails_in == 0;
            reading_fails_in = 0;
            if (strstr(trace_buf, whole[kind]) == NULL) {
                assert_true(has_failed);
                assert_non_null(strstr(trace_buf, kind == 2 ? " UNKNOWN " : " BUSY "));
                assert_non_null(strstr(trace_buf, "no memory "));
                refusals++;
            } else {
                assert_non_null(strstr(trace_buf, "token <"));
            }
            node_check(self, false);
            assert_int_equal(request_pool_count(self->requests), 0);
        }
        assert_true(refusals > 0);
    }
}

static void a_group_that_gives_all_that_fits_is_not_asked_again(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX);
    start_led_remotely();
    ask("kv.range [a y {limit 10}]");
    trace_restart();
    lists(2, "ad", false);
    lists(FAR, "e", false);
    lists(1, "b", true);
    lists(1, "bc", true);
    assert_trace(
        "link 101 to 1: FORWARD 4 flags=8001 left=4950 kv.range [a y {limit 10, "
        "limit_bytes 2097152, since 5}]\n"
        "#1 {at [[1 111 7 1 linearizable 0] [2 211 7 1 linearizable 0] [70 7011 7 "
        "1 linearizable 0]], more true, next c~, items [[a v 2] [b v 1] [c v 1]]}\n");
    ask("kv.range [a y {limit 10000}]");
    trace_restart();
    lists(2, "", false);
    lists(FAR, "", false);
    lists(1, "b", true);
    lists(1, "b", false);
    assert_trace(
        "link 101 to 1: FORWARD 8 flags=8001 left=4950 kv.range [a y {limit "
        "7870, limit_bytes 2097152, since 111}]\n"
        "#2 {at [[1 111 7 1 linearizable 0] [2 211 7 1 linearizable 0] [70 7011 7 "
        "1 linearizable 0]], more false, next nil, items [[b v 1]]}\n");
    step_size_set(0);
}

static void the_only_group_answers_a_range_itself(void **state)
{
    (void)state;
    fx.map.groups[0] = fx.map.groups[1];
    fx.map.groups_count = 1;
    start_led();
    ask("kv.range [a y]");
    lists(2, "b", true);
    ask("kv.delrange [a y]");
    deletes(2, 7, "", 0);
    assert_trace(
        "link 101 to 1: FORWARD 1 flags=8002 left=4950 kv.range [a y]\n"
        "#1 {at [[2 211 7 1 linearizable 0]], more true, next z, items [[b v 2]]}\n"
        "link 101 to 1: FORWARD 2 flags=8002 left=4950 kv.delrange [a y]\n"
        "#2 {at [[2 211 7 1 linearizable 0]], deleted 7, more false, next nil}\n");
}

static void without_a_map_no_group_is_asked(void **state)
{
    static const char *const requests[] = {
        "kv.range [a y]",   "kv.count [a y]",     "kv.delrange [a y]",
        "cluster.waits []", "cluster.moment [5]", "kv.txn [nil [[get a] [get b]] nil]"};

    (void)state;
    start_without_map();
    for (size_t i = 0; i < KV_ARRAY_COUNT(requests); i++) {
        char wanted[160];

        ask(requests[i]);
        (void)snprintf(
            wanted, sizeof wanted,
            "#%zu NO_LEADER the cluster has no map yet; waiting: for the first cluster "
            "map; a majority of the nodes must be up\n",
            i + 1);
        assert_trace(wanted);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CLIENT_TEST(a_group_that_runs_out_is_asked_for_twice_as_much),
        CLIENT_TEST(ranges_share_their_memory),
        CLIENT_TEST(a_count_goes_on_where_each_group_stopped),
        CLIENT_TEST(a_range_delete_adds_up_what_groups_did),
        CLIENT_TEST(a_backup_barrier_takes_four_rounds),
        CLIENT_TEST(the_list_of_waits_is_cut_between_locks),
        CLIENT_TEST(a_request_without_memory_is_answered_all_the_same),
        CLIENT_TEST(deleted_keys_are_never_denied_for_lack_of_memory),
        CLIENT_TEST(a_group_that_gives_all_that_fits_is_not_asked_again),
        CLIENT_TEST(the_only_group_answers_a_range_itself),
        CLIENT_TEST(without_a_map_no_group_is_asked),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/fanout", tests, NULL, NULL);
}
