/* tests/server/request/test_quorum_read_protocol.c - quorum reads with scripted
 * replicas: hedging, pending writes and limits. */
#include "common/base/step_size.h"
#include "server/group/group.h"
#include "server/request/quorum_read.h"
#include "tests/lib/node_peer_fixture.h"
#include "tests/lib/node_peer_fixture_client.h"

/* A replica of group 2 replies. `value` is NULL if it has no readable state. */
static void tells(uint32_t node, uint64_t id, raft_index applied, raft_index pending,
                  const char *value)
{
    struct peer_quorum_answer a = {.id = id,
                                   .group = 2,
                                   .replica = node,
                                   .ok = value != NULL,
                                   .applied = applied,
                                   .pending = pending,
                                   .term = 7,
                                   .rev = applied + 1000,
                                   .is_committed = true,
                                   .config = {.voters_count = 2, .voters = {1, 3}},
                                   .found = value != NULL,
                                   .value = kv_bytes_str(value != NULL ? value : ""),
                                   .key_rev = applied + 900};

    a.before = a.config;
    peer_quorum_answer_encode(&fx.body, &a);
    receive_frame(node == 1 ? 101 : 1, PEER_QUORUM_ANSWER, 0);
}

static void a_quorum_read_asks_a_quorum_first_and_then_all_replicas(void **state)
{
    (void)state;
    start_serving();
    ask("kv.get [@2 {level quorum, deadline_ms 100}]");
    advance_linked(100);
    assert_trace(
        "link 1 to 3: ASK 1 r2 k7 goal=0\n"
        "15 ms, link 101 to 1: ASK 1 r2 k7 goal=0\n"
        "15 ms, link 1 to 3: ASK 1 r2 k7 goal=0\n"
        "65 ms, link 101 to 1: ASK 1 r2 k7 goal=0\n"
        "65 ms, link 1 to 3: ASK 1 r2 k7 goal=0\n"
        "100 ms, #1 TIMEOUT group 2: only 0 of 2 replicas replied before the deadline; "
        "check that its nodes are up and reachable: kvctl status\n");
    ask("kv.get [@2 {level quorum}]");
    tells(1, 2, 40, 0, "v");
    assert_trace("link 101 to 1: ASK 2 r2 k7 goal=0\n"
                 "#2 {at [2 1040 7 1 quorum 0], found true, rev 940, value v}\n");
    ask("kv.get [@2 {level quorum, r 2}]");
    tells(1, 3, 41, 0, "newer");
    tells(3, 3, 40, 0, "older");
    ask("kv.get [@2 {level quorum, r 3}]");
    tells(1, 4, 41, 0, "v");
    assert_trace(
        "link 101 to 1: ASK 3 r2 k7 goal=0\n"
        "link 1 to 3: ASK 3 r2 k7 goal=0\n"
        "#3 {at [2 1041 7 1 quorum 0], found true, rev 941, value newer}\n"
        "link 101 to 1: ASK 4 r2 k7 goal=0\n"
        "link 1 to 3: ASK 4 r2 k7 goal=0\n"
        "#4 BAD_QUORUM group 2: r is 3; it must be 1 to 2 so that the read and write "
        "quorums overlap\n");
    advance(PEERS_QUIET_MS_MAX);
    receive_state(101, 2, 0, 0);
    trace_restart();
    ask("kv.get [@2 {level quorum}]"); /* Responsive replicas are preferred. */
    ask("kv.get [@2 {level quorum}]");
    assert_trace("link 101 to 1: ASK 5 r2 k7 goal=0\n"
                 "link 101 to 1: ASK 6 r2 k7 goal=0\n");
}

static void a_trace_names_the_replies_that_set_the_goal(void **state)
{
    (void)state;
    start_serving();
    ask("kv.get [@2 {level quorum, trace true}]");
    tells(3, 1, 40, 42, "old");
    trace_restart();
    tells(1, 1, 42, 0, "new");
    assert_trace("#1 {at [2 1042 7 1 quorum 0], found true, rev 942, value new, "
                 "quorums [{n 2, w 2, r 1, replied [3]}], trace {node 2, asked 2, "
                 "queue 0, disk 0, peers 0, apply 0, answer 0}}\n");
}

static void a_quorum_read_waits_for_a_pending_write(void **state)
{
    (void)state;
    start_serving();
    ask("kv.get [@2 {level quorum, deadline_ms 120}]");
    advance_linked(5);
    tells(3, 1, 40, 42, "old");
    advance_linked(115);
    assert_trace(
        "link 1 to 3: ASK 1 r2 k7 goal=0\n"
        "link 101 to 1: ASK 1 r2 k7 goal=42\n"
        "link 1 to 3: ASK 1 r2 k7 goal=42\n"
        "55 ms, link 101 to 1: ASK 1 r2 k7 goal=42\n"
        "55 ms, link 1 to 3: ASK 1 r2 k7 goal=42\n"
        "105 ms, link 101 to 1: ASK 1 r2 k7 goal=42\n"
        "105 ms, link 1 to 3: ASK 1 r2 k7 goal=42\n"
        "120 ms, #1 TIMEOUT group 2: a write of the key was still pending at the "
        "deadline; 1 of 2 replicas replied (N=2 W=2 R=1 replied=3); check that the "
        "group has a leader: kvctl status\n");
    ask("kv.get [@2 {level quorum}]");
    tells(1, 2, 40, 42, "old");
    tells(1, 2, 41, 45, "longer");
    tells(1, 2, 42, 45, "new");
    assert_trace("link 101 to 1: ASK 2 r2 k7 goal=0\n"
                 "link 101 to 1: ASK 2 r2 k7 goal=42\n"
                 "link 1 to 3: ASK 2 r2 k7 goal=42\n"
                 "#2 {at [2 1042 7 1 quorum 0], found true, rev 942, value new}\n");
}

static void quorum_ask_comes(uint64_t id, group_id group, raft_index goal)
{
    peer_quorum_ask_encode(&fx.body, &(struct peer_quorum_ask){
                                         id, group, kv_bytes_str(key_of(group)), goal});
    receive_frame(1, PEER_QUORUM_ASK, 0);
}

static void a_replica_answers_when_it_has_the_goal_or_after_a_while(void **state)
{
    raft_index applied;

    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    start_serving();
    applied = group_state_meta(node_group(self, FAR))->applied.pos.index;
    quorum_ask_comes(1, FAR, applied);
    quorum_ask_comes(2, 2, 0);
    quorum_ask_comes(3, FAR, applied + 1);
    quorum_ask_comes(4, FAR, applied + 90);
    assert_trace("link 1 to 3: ANSWER 1 r70 replica=2 ok=1 found=0\n"
                 "link 1 to 3: ANSWER 2 r2 replica=2 ok=0 found=0\n");
    clients.is_quiet = true;
    ask("kv.put [@70 v]");
    advance_linked(QUORUM_AGAIN_MS);
    assert_trace("link 1 to 3: ANSWER 3 r70 replica=2 ok=1 found=1\n"
                 "50 ms, link 1 to 3: ANSWER 4 r70 replica=2 ok=1 found=1\n");
    for (uint64_t i = 0; i <= QUORUM_PARKED_MAX; i++) {
        quorum_ask_comes(10 + i, FAR, applied + 90);
    }
    assert_trace("link 1 to 3: ANSWER 1034 r70 replica=2 ok=1 found=1\n");
    step_size_set(0);
}

static void quorum_reads_in_flight_are_limited(void **state)
{
    start_serving();
    fx.shown = 0;
    for (uint32_t i = 0; i < QUORUMS_MAX; i++) {
        uint64_t conn = 2 + i % (CLIENTS - 2);

        (void)state;
        assert_true(i >= CLIENTS - 2 || node_conn_open(self, conn, NULL));
        ask_on(conn, "kv.get [@2 {level quorum}]");
    }
    ask("kv.get [@2 {level quorum}]");
    assert_trace("#4097 BUSY 81 ms: too many quorum reads are in flight; try again\n");
}

static void a_replica_without_a_state_is_not_asked_again_at_once(void **state)
{
    (void)state;
    start_serving();
    ask("kv.get [@2 {level quorum}]");
    assert_trace("link 1 to 3: ASK 1 r2 k7 goal=0\n");
    tells(3, 1, 0, 0, NULL);
    assert_trace("link 101 to 1: ASK 1 r2 k7 goal=0\n");
    tells(1, 1, 0, 0, NULL);
    advance_linked(QUORUM_HEDGE_MS - 1);
    assert_trace("");
    advance_linked(1);
    tells(1, 1, 40, 0, "v");
    assert_trace("15 ms, link 101 to 1: ASK 1 r2 k7 goal=0\n"
                 "15 ms, link 1 to 3: ASK 1 r2 k7 goal=0\n"
                 "#1 {at [2 1040 7 1 quorum 0], found true, rev 940, value v}\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CLIENT_TEST(a_quorum_read_asks_a_quorum_first_and_then_all_replicas),
        CLIENT_TEST(a_quorum_read_waits_for_a_pending_write),
        CLIENT_TEST(a_trace_names_the_replies_that_set_the_goal),
        CLIENT_TEST(a_replica_answers_when_it_has_the_goal_or_after_a_while),
        CLIENT_TEST(quorum_reads_in_flight_are_limited),
        CLIENT_TEST(a_replica_without_a_state_is_not_asked_again_at_once),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/quorum_read_protocol", tests, NULL,
                                       NULL);
}
