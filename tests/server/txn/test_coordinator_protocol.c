/* tests/server/txn/test_coordinator_protocol.c - two-phase commit at the coordinator,
 * with scripted participants: every message and its timing. */
#include "common/base/step_size.h"
#include "server/txn/coordinator.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/node_peer_fixture.h"
#include "tests/lib/node_peer_fixture_client.h"

#define WRITE_TWO   "kv.txn [nil [[put @70 a] [get @2]] nil"
#define WRITE_THREE "kv.txn [nil [[put @70 a] [get @1] [get @2]] nil"
#define READ_TWO \
    "kv.txn [[[exists @70 = false] [exists @2 = true]] [[get @2]] [[get @70]]"

struct voice {
    enum vote_word word;
    bool is_false;      /* The compares fail. */
    const char *value;  /* Result of the only get. */
    struct txn_sum sum; /* Of `then`. */
    uint32_t replicas;
};

static void votes_so(group_id group, struct voice v)
{
    struct rpc_at at = at_of(group);
    struct rpc_txn_result got = {.verb = RPC_TXN_GET,
                                 .found = true,
                                 .rev = 33,
                                 .value = kv_bytes_str(v.value != NULL ? v.value : "")};
    uint8_t room[PART_VOTE_BYTES];
    struct rpc_txn_more more = {.vote =
                                    vote_encode(&(struct vote){v.word, {v.sum}}, room)};

    at.replicas = v.replicas;
    rpc_reply_txn_more(&clients.reply, 0, &at, !v.is_false, at.rev + 1, &got,
                       v.value != NULL, &more);
    leader_replies(clients.last[group]);
    advance_linked(0);
}

#define votes(group, ...) votes_so(group, (struct voice){.word = __VA_ARGS__})

/* Groups 1 and 2 are on other nodes. */
static void begin(void)
{
    fx.map.groups[0] = fx.map.groups[1];
    fx.map.groups[0].id = 1;
    start_led();
}

/* Lets the coordinator's own group make progress. */
static void goes_on(void)
{
    fx.zero_ms = fx.now_ms;
    advance_linked(2);
}

static bool is_open(uint64_t number)
{
    return coordinator_is_open(
        self,
        &(struct attempt_id){FAR, 1, __builtin_bswap64(self->boot_nonce + number)});
}

static void all_groups_vote_and_then_get_the_decision(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    begin();
    ask(WRITE_THREE " {w 1}]");
    assert_trace(
        "link 101 to 1: FORWARD 1 flags=8001 left=75 txn.prepare flags=128 list=0 "
        "rev=4 try=70.1.1 items=0,1,0\n"
        "link 101 to 1: FORWARD 2 flags=8002 left=75 txn.prepare flags=128 list=0 "
        "rev=4 try=70.1.1 items=0,1,0\n");
    assert_true(is_open(1) && !is_open(2));
    votes(2, VOTE_DONE);
    assert_trace("");
    votes(1, VOTE_DONE);
    goes_on();
    assert_trace("link 101 to 1: FORWARD 3 flags=8001 left=4950 txn.end flags=0 list=1 "
                 "rev=112 try=70.1.1\n"
                 "link 101 to 1: FORWARD 4 flags=8002 left=4950 txn.end flags=0 list=1 "
                 "rev=212 try=70.1.1\n");
    assert_false(is_open(1));
    votes(2, VOTE_DONE, .value = "two");
    votes(1, VOTE_DONE, .value = "one");
    goes_on();
    assert_trace("link 101 to 1: FORWARD 5 flags=8001 left=4948 txn.end flags=0 list=0 "
                 "rev=0 try=70.1.1 {w 1}\n"
                 "link 101 to 1: FORWARD 6 flags=8002 left=4948 txn.end flags=0 list=0 "
                 "rev=0 try=70.1.1 {w 1}\n");
    votes(1, VOTE_GONE, .replicas = 3);
    votes(2, VOTE_GONE, .replicas = 2);
    goes_on();
    assert_trace(
        "#1 {at [70 3 1 2 linearizable 0], replicas 1, ats [[70 3 1 2 linearizable "
        "0] [1 111 7 1 linearizable 0] [2 211 7 1 linearizable 0]], tries 1, "
        "waited_ms 0, succeeded true, rev 3, results [{rev 3} {found true, rev 33, "
        "value one} {found true, rev 33, value two}]}\n");
    step_size_set(0);
}

static void validates_one_byte_keys_and_lock_names_like_others(void **state)
{
    (void)state;
    begin();
    ask("kv.txn [[[exists @70 = false] [lock l = 5]] [[del @70]] nil]");
    ask("kv.txn [[[lock k = 4] [lock l = 5]] nil nil]");
    ask("kv.txn [nil [[put a x] [put b x]] nil {one_slot true}]");
    ask("kv.txn [[[exists a = true]] nil [[get b]] {one_slot true}]");
    assert_trace(
        "#1 BAD_REQUEST kv.txn: the lock \"l\" must be in the slot of the first "
        "compare; put the lock first. Nothing was changed\n"
        "#2 BAD_REQUEST kv.txn: the lock \"l\" must be in the slot of the first "
        "compare; put the lock first. Nothing was changed\n"
        "#3 CROSS_SLOT kv.txn: \"a\" (slot 15495) and \"b\" (slot 3300) are in "
        "different slots; give all keys the same {tag}\n"
        "#4 CROSS_SLOT kv.txn: \"a\" (slot 15495) and \"b\" (slot 3300) are in "
        "different slots; give all keys the same {tag}\n");
}

static void a_conflict_retries_with_the_locked_group_first(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    begin();
    ask(WRITE_THREE "]");
    trace_restart();
    advance_linked(7);
    votes(1, VOTE_DONE);
    votes(2, VOTE_LOCKED);
    assert_trace(
        "link 101 to 1: FORWARD 3 flags=8001 left=75 txn.end flags=0 list=0 "
        "rev=112 try=70.1.1\n"
        "link 101 to 1: FORWARD 4 flags=8002 left=4943 txn.prepare flags=129 list=0 "
        "rev=4 try=70.1.2 items=0,1,0\n");
    votes(2, VOTE_DONE);
    assert_trace(
        "link 101 to 1: FORWARD 5 flags=8001 left=75 txn.prepare flags=128 list=0 "
        "rev=4 try=70.1.2 items=0,1,0\n");
    votes(1, VOTE_VOID);
    advance_linked(10);
    assert_trace(
        "link 101 to 1: FORWARD 6 flags=8001 left=75 txn.end flags=0 list=0 "
        "rev=112 try=70.1.2\n"
        "link 101 to 1: FORWARD 7 flags=8002 left=75 txn.end flags=0 list=0 "
        "rev=212 try=70.1.2\n"
        "17 ms, link 101 to 1: FORWARD 8 flags=8001 left=4933 txn.prepare flags=129 "
        "list=0 rev=4 try=70.1.3 items=0,1,0\n");
    votes(1, VOTE_DONE);
    votes(2, VOTE_DONE);
    goes_on();
    votes(1, VOTE_DONE, .value = "one");
    votes(2, VOTE_DONE, .value = "two");
    assert_trace(
        "link 101 to 1: FORWARD 9 flags=8002 left=75 txn.prepare flags=128 list=0 "
        "rev=4 try=70.1.3 items=0,1,0\n"
        "link 101 to 1: FORWARD 10 flags=8001 left=4933 txn.end flags=0 list=1 "
        "rev=112 try=70.1.3\n"
        "link 101 to 1: FORWARD 11 flags=8002 left=4933 txn.end flags=0 list=1 "
        "rev=212 try=70.1.3\n"
        "#1 {at [70 3 1 2 linearizable 0], ats [[70 3 1 2 linearizable 0] [1 111 7 "
        "1 linearizable 0] [2 211 7 1 linearizable 0]], tries 3, waited_ms 17, "
        "succeeded true, rev 3, results [{rev 3} {found true, rev 33, value one} "
        "{found true, rev 33, value two}]}\n");
    step_size_set(0);
}

static void the_prepare_timeout_doubles_up_to_a_limit(void **state)
{
    begin();
    ask(WRITE_THREE " {deadline_ms 9000}]");
    votes(1, VOTE_DONE);
    for (int i = 0; i < 6; i++) {
        group_id slow = i % 2 == 0 ? 2 : 1;
        const char *last;

        (void)state;
        leader_fails(slow, KV_ETIMEOUT, "slow");
        advance_linked(10);
        trace_clear();
        votes(slow, VOTE_DONE);
        last = strstr(trace_buf, "left=");
        assert_non_null(last);
        assert_int_equal(strtoul(last + 5, NULL, 10), KV_MIN(200 << i, 1600) - 50);
    }
}

static void a_refusal_aborts_all_participants(void **state)
{
    (void)state;
    begin();
    ask(WRITE_THREE "]");
    trace_restart();
    leader_fails(1, KV_ETIMEOUT, "slow");
    leader_fails(2, KV_EBUSY, "full");
    assert_trace(
        "link 101 to 1: FORWARD 3 flags=8001 left=75 txn.end flags=0 list=0 rev=0 "
        "try=70.1.1\n"
        "link 101 to 1: FORWARD 4 flags=8002 left=75 txn.end flags=0 list=0 rev=0 "
        "try=70.1.1\n"
        "#1 BUSY full\n");
    ask(WRITE_TWO " {deadline_ms 30}]");
    trace_restart();
    advance_linked(25);
    leader_fails(2, KV_ETIMEOUT, "slow");
    advance_linked(10);
    assert_trace(
        "link 101 to 1: FORWARD 6 flags=8002 left=75 txn.end flags=0 list=0 rev=0 "
        "try=70.1.2\n"
        "35 ms, #2 TIMEOUT slow\n");
    ask(WRITE_TWO " {deadline_ms 30}]");
    trace_restart();
    advance_linked(100);
    assert_trace(
        "65 ms, link 101 to 1: FORWARD 8 flags=8002 left=75 txn.end flags=0 list=0 "
        "rev=0 try=70.1.3\n"
        "65 ms, #3 TIMEOUT group 2 did not reply for its keys before the deadline; "
        "nothing was changed; see kvctl status\n");
    ask(WRITE_TWO " {deadline_ms 30}]");
    trace_restart();
    fx.now_ms += 30;
    votes(2, VOTE_LOCKED);
    advance(0);
    assert_non_null(strstr(
        trace_buf,
        "#4 TIMEOUT group 70: the deadline passed while other transactions held the "
        "keys; nothing was changed; try again\n"));
}

static void the_votes_determine_the_outcome(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    begin();
    ask("kv.txn [[[exists @70 = false] [exists @2 = true]] [[put @2 a]] [[get @70]]]");
    votes(2, VOTE_DONE, .is_false = true);
    goes_on();
    assert_trace(
        "link 101 to 1: FORWARD 1 flags=8002 left=4950 txn.prepare flags=129 list=0 "
        "rev=4 try=70.1.1 items=1,1,0\n"
        "link 101 to 1: FORWARD 2 flags=8002 left=75 txn.end flags=0 list=0 "
        "rev=212 try=70.1.1\n"
        "#1 {at [70 3 1 2 linearizable 0], ats [[70 3 1 2 linearizable 0] [2 211 7 "
        "1 linearizable 0]], tries 1, waited_ms 0, succeeded false, rev 3, results "
        "[{found false, rev 0, value nil}]}\n");
    ask(WRITE_TWO " {fence [@70 5]}]");
    votes(2, VOTE_FENCED);
    goes_on();
    assert_trace(
        "link 101 to 1: FORWARD 3 flags=8002 left=4950 txn.prepare flags=129 list=0 "
        "rev=0 try=70.1.2 items=0,1,0 {fence [k1 5]}\n"
        "link 101 to 1: FORWARD 4 flags=8002 left=75 txn.end flags=0 list=0 rev=212 "
        "try=70.1.2\n"
        "#2 FENCED group 70: token 5 of the lock has been superseded or is no longer "
        "held; acquire the lock again\n");
    ask(WRITE_TWO "]");
    votes(2, VOTE_DONE, .sum = {.code = KV_EOVERFLOW});
    goes_on();
    assert_trace(
        "link 101 to 1: FORWARD 5 flags=8002 left=4950 txn.prepare flags=129 list=0 "
        "rev=4 try=70.1.3 items=0,1,0\n"
        "link 101 to 1: FORWARD 6 flags=8002 left=75 txn.end flags=0 list=0 rev=212 "
        "try=70.1.3\n"
        "#3 OVERFLOW a value that the then branch increments would overflow a 64-bit "
        "integer; nothing was changed\n");
    step_size_set(0);
}

static void a_decision_is_resent_until_acknowledged(void **state)
{
    (void)state;
    begin();
    ask(WRITE_TWO " {deadline_ms 30}]");
    votes(2, VOTE_DONE);
    goes_on();
    trace_restart();
    leader_fails(2, KV_EBUSY, "later");
    advance_linked(25);
    leader_fails(2, KV_EBUSY, "later");
    advance_linked(15);
    assert_trace(
        "10 ms, link 101 to 1: FORWARD 3 flags=8002 left=14 txn.end flags=0 list=1 "
        "rev=212 try=70.1.1\n"
        "35 ms, link 101 to 1: FORWARD 4 flags=8002 left=950 txn.end flags=0 list=1 "
        "rev=212 try=70.1.1\n"
        "35 ms, #1 UNKNOWN the transaction is decided, but group 2 has not applied its "
        "part yet and will do so later; see kvctl status\n");
    rpc_reply_txn(&clients.reply, 0, &(struct rpc_at){.group = 2, .node = 1}, true, 5,
                  NULL, 0);
    leader_replies(clients.last[2]); /* Without a vote. */
    advance_linked(10);
    assert_trace("50 ms, link 101 to 1: FORWARD 5 flags=8002 left=1950 txn.end flags=0 "
                 "list=1 rev=212 try=70.1.1\n");
    votes(2, VOTE_DONE);
    advance_linked(2000);
    assert_trace("");
}

static void missing_results_are_reported_as_lost(void **state)
{
    (void)state;
    begin();
    ask(READ_TWO "]");
    goes_on();
    trace_restart();
    votes(2, VOTE_DONE);
    assert_trace("#1 BUSY the transaction's results are lost; try again\n");
    ask(WRITE_TWO "]");
    votes(2, VOTE_DONE);
    goes_on();
    trace_restart();
    votes(2, VOTE_GONE);
    assert_trace(
        "#2 UNKNOWN the transaction was applied, but its results are lost; read the "
        "keys\n");
}

static void a_recovered_decision_goes_to_groups_with_work(void **state)
{
    uint8_t members[2 * PART_MEMBER_BYTES];
    struct part decision = {.list = RPC_TXN_ELSE,
                            .members = kv_bytes(members, sizeof members)};

    (void)state;
    begin();
    decision.id = (struct attempt_id){FAR, 1, __builtin_bswap64(self->boot_nonce + 9)};
    (void)part_member_put(
        part_member_put(members, &(struct part_member){1, 41, 1 << RPC_TXN_THEN}),
        &(struct part_member){2, 42, 1 << RPC_TXN_ELSE});
    assert_int_equal(coordinator_resume(self, decision.id.group, &decision), 0);
    assert_int_equal(coordinator_resume(self, decision.id.group, &decision), 0);
    assert_int_equal(coordinator_deadline_ms(self), self->now_ms);
    run_loop();
    assert_trace("link 101 to 1: FORWARD 1 flags=8002 left=950 txn.end flags=0 list=2 "
                 "rev=42 try=70.1.9\n");
    leader_fails(2, KV_EBUSY, "later");
    advance_linked(4);
    decision.id.number = __builtin_bswap64(self->boot_nonce + 10);
    assert_int_equal(coordinator_resume(self, decision.id.group, &decision), 0);
    run_loop();
    leader_fails(2, KV_EBUSY, "later");
    advance_linked(10); /* Each decision has its own backoff. */
    assert_trace("link 101 to 1: FORWARD 2 flags=8002 left=950 txn.end flags=0 list=2 "
                 "rev=42 try=70.1.10\n"
                 "10 ms, link 101 to 1: FORWARD 3 flags=8002 left=1950 txn.end flags=0 "
                 "list=2 rev=42 try=70.1.9\n"
                 "14 ms, link 101 to 1: FORWARD 4 flags=8002 left=1950 txn.end flags=0 "
                 "list=2 rev=42 try=70.1.10\n");
    decision.id.group = 2; /* That group's next leader resumes it. */
    assert_int_equal(coordinator_resume(self, decision.id.group, &decision), 0);
    run_loop();
    assert_trace("");
}

static void recognizes_attempts_of_older_terms(void **state)
{
    (void)state;
    begin();
    assert_false(coordinator_is_outdated(self, &(struct attempt_id){2, 1, 1}));
    coordinator_term_observe(self, 2, 5);
    coordinator_term_observe(self, 2, 3);
    assert_true(coordinator_is_outdated(self, &(struct attempt_id){2, 4, 1}));
    assert_false(coordinator_is_outdated(self, &(struct attempt_id){2, 5, 1}));
    assert_false(coordinator_is_outdated(self, &(struct attempt_id){1, 4, 1}));
}

static void a_read_needs_an_entry_only_for_w_or_idem(void **state)
{
    static const char *const options[] = {"{}", "{fence [@70 1]}", "{w 1}",
                                          "{idem i, stamp 1700000101000}"};
    char text[160];

    (void)state;
    step_size_set(UINT32_MAX); /* The parts leave in the same turn. */
    begin();
    for (size_t i = 0; i < KV_ARRAY_COUNT(options); i++) {
        (void)snprintf(text, sizeof text, READ_TWO " %s]", options[i]);
        ask(text);
        assert_non_null(strstr(trace_buf, i < 2 ? " txn.read " : " txn.prepare "));
        trace_clear();
    }
    step_size_set(0);
}

static void a_repeated_transaction_drops_its_parts(void **state)
{
    (void)state;
    begin();
    for (int i = 0; i < 2; i++) {
        trace_restart();
        ask(WRITE_TWO " {idem i, stamp 1700000101000}]");
        votes(2, VOTE_DONE);
        goes_on();
        votes(2, VOTE_DONE, .value = "two");
    }
    assert_non_null(strstr(trace_buf, "txn.end flags=0 list=0 rev=212 try=70.1.2\n"));
    assert_null(strstr(trace_buf, "list=1"));
    assert_non_null(strstr(trace_buf, "#2 UNKNOWN 3 is the rev of the first attempt"));
}

static void a_group_that_does_not_count_its_replicas_has_one(void **state)
{
    (void)state;
    begin();
    ask(WRITE_TWO " {w 1}]");
    votes(2, VOTE_DONE);
    goes_on();
    votes(2, VOTE_DONE, .value = "two");
    goes_on();
    trace_restart();
    leader_fails(2, KV_EBUSY, "later");
    assert_trace(
        "#1 {at [70 3 1 2 linearizable 0], replicas 1, ats [[70 3 1 2 linearizable "
        "0] [2 211 7 1 linearizable 0]], tries 1, waited_ms 0, succeeded true, rev "
        "3, results [{rev 3} {found true, rev 33, value two}]}\n");
}

static uint32_t fails_in; /* Counts allocations during frame input. */

static bool malloc_fails(void)
{
    return fx.is_reading && fails_in > 0 && --fails_in == 0;
}

/* Group 2 reports the results of a del, an incr and a get of `bytes` bytes. */
static void has_results(size_t bytes)
{
    static char value[4096];
    struct rpc_at at = at_of(2);
    struct rpc_txn_result got[] = {
        {.verb = RPC_TXN_DEL, .deleted = true, .rev = 31},
        {.verb = RPC_TXN_INCR, .number = -8, .rev = 32},
        {.verb = RPC_TXN_GET,
         .found = true,
         .rev = 33,
         .value = kv_bytes(memset(value, 'v', sizeof value), bytes)}};
    uint8_t room[PART_VOTE_BYTES];
    struct rpc_txn_more more = {.vote = vote_encode(&(struct vote){0}, room)};

    rpc_reply_txn_more(&clients.reply, 0, &at, true, at.rev, got, 3, &more);
    leader_replies(clients.last[2]);
}

static void results_of_another_group_are_whole_or_called_lost(void **state)
{
    static const char txn[] =
        "kv.txn [nil [[get @70] [del @2] [get @70] [incr @2 3] [get @2]] nil]";
    bool has_failed = true;
    uint32_t lost = 0;

    (void)state;
    begin();
    for (uint32_t nth = 0; has_failed; nth++) {
        ask(txn);
        votes(2, VOTE_DONE);
        goes_on();
        trace_restart();
        fails_in = nth;
        has_results(nth == 0 ? 2 : 4096);
        has_failed = fails_in == 0;
        fails_in = 0;
        if (nth == 0) {
            assert_trace(
                "#1 {at [70 3 1 2 linearizable 0], ats [[70 3 1 2 linearizable 0] "
                "[2 211 7 1 linearizable 0]], tries 1, waited_ms 0, succeeded "
                "true, rev 3, results [{found false, rev 0, value nil} {deleted "
                "true, rev 31} {found false, rev 0, value nil} {value -8, rev 32} "
                "{found true, rev 33, value vv}]}\n");
            continue;
        }
        advance_linked(10);
        if (strstr(trace_buf, "txn.end") != NULL) { /* The reply was dropped. */
            has_results(4096);
        }
        if (strstr(trace_buf, "value <4096 bytes>}]}\n") == NULL) {
            assert_non_null(strstr(
                trace_buf,
                " UNKNOWN the transaction was applied, but its results are lost"));
            lost++;
        }
    }
    assert_true(lost > 0);
}

static void trace_outcome(struct node *n, void *owner, const struct rpc_reply *reply)
{
    (void)n;
    trace("%s: %s %.*s\n", (const char *)owner, kv_err_name(reply->error),
          TEXT(reply->error_detail));
}

static void own_request(char *name, const char *text)
{
    struct request *req;

    request_pack(&fx.body, text);
    assert_int_equal(request_new(self->requests, buf_bytes(&fx.body), &req), 0);
    buf_reset(&fx.body);
    req->origin = REQ_FROM_INTERNAL;
    req->on_done = trace_outcome;
    req->owner = name;
    node_request(self, req);
    run_loop();
}

static void at_shutdown_only_a_decided_write_is_unknown(void **state)
{
    static char names[][16] = {"decided", "voting", "reading"};

    (void)state;
    begin();
    own_request(names[0], WRITE_TWO "]");
    votes(2, VOTE_DONE);
    goes_on();
    own_request(names[1], WRITE_TWO "]");
    own_request(names[2], READ_TWO "]");
    trace_restart();
    stop_node();
    assert_trace("reading: KV_ENOLEADER the node has stopped\n"
                 "voting: KV_ENOLEADER the node has stopped\n"
                 "decided: KV_EUNKNOWN the node has stopped\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CLIENT_TEST(all_groups_vote_and_then_get_the_decision),
        CLIENT_TEST(validates_one_byte_keys_and_lock_names_like_others),
        CLIENT_TEST(a_conflict_retries_with_the_locked_group_first),
        CLIENT_TEST(the_prepare_timeout_doubles_up_to_a_limit),
        CLIENT_TEST(a_refusal_aborts_all_participants),
        CLIENT_TEST(the_votes_determine_the_outcome),
        CLIENT_TEST(a_decision_is_resent_until_acknowledged),
        CLIENT_TEST(missing_results_are_reported_as_lost),
        CLIENT_TEST(a_recovered_decision_goes_to_groups_with_work),
        CLIENT_TEST(recognizes_attempts_of_older_terms),
        CLIENT_TEST(a_read_needs_an_entry_only_for_w_or_idem),
        CLIENT_TEST(a_repeated_transaction_drops_its_parts),
        CLIENT_TEST(a_group_that_does_not_count_its_replicas_has_one),
        CLIENT_TEST(results_of_another_group_are_whole_or_called_lost),
        CLIENT_TEST(at_shutdown_only_a_decided_write_is_unknown),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/coordinator_protocol", tests, NULL,
                                       NULL);
}
