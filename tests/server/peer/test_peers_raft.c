/* tests/server/peer/test_peers_raft.c - traffic on established links: Raft messages,
 * fetched entries, forwarded requests, and the limits of each. */
#include "common/base/step_size.h"
#include "raft/record.h"
#include "rpc/feature_level.h"
#include "server/group/group_internal.h"
#include "tests/lib/node_peer_fixture.h"

enum {
    FORWARD_BYTES = 32 * 1024 * 1024,
    VALUES_BYTES = PEERS_APPEND_QUEUE_BYTES_MAX / 2,
};

/* The node leads FAR, whose log has entries. */
static struct group *leading(void)
{
    start_linked();
    advance(900);
    assert_true(node_leads(self, FAR));
    trace_restart();
    fx.seen.messages_out = self->peers->stats.messages_out;
    fx.seen.messages_dropped = self->peers->stats.messages_dropped;
    return node_group(self, FAR);
}

static void sent(void)
{
    fx.shown |= KIND(RAFT);
    run_loop();
    trace_count("messages_out", &fx.seen.messages_out, self->peers->stats.messages_out);
    trace_count("messages_dropped", &fx.seen.messages_dropped,
                self->peers->stats.messages_dropped);
}

static void send(raft_id to, struct raft_msg msg)
{
    msg.from = SELF;
    msg.to = to;
    msg.term = 1;
    peers_send_raft(self, node_group(self, FAR), &msg);
}

static const struct raft_msg beat = {.type = RAFT_MSG_HEARTBEAT, .round = 1};
static const struct raft_msg entry = {
    .type = RAFT_MSG_APPEND, .entries_count = 1, .round = 1};

static void messages_share_frames_up_to_a_bound(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    (void)leading();
    for (int i = 0; i < KV_PEER_MSGS_MAX + 2; i++) {
        send(3, beat);
    }
    send(1, entry);
    send(9, beat);
    sent();
    assert_trace("link 101 to 1: RAFT 1, first of r70 with 1 entries\n"
                 "link 1 to 3: RAFT 2048, first of r70 with 0 entries\n"
                 "link 1 to 3: RAFT 2, first of r70 with 0 entries\n"
                 "messages_out +2051\n"
                 "messages_dropped +1\n");
    send(3, (struct raft_msg){
                .type = RAFT_MSG_APPEND, .prev = {900, 1}, .entries_count = 1});
    send(3, (struct raft_msg){.type = RAFT_MSG_SNAPSHOT,
                              .chunk.len = KV_SNAPSHOT_CHUNK_BYTES_MAX + 1});
    send(3, (struct raft_msg){.type = RAFT_MSG_SNAPSHOT,
                              .chunk = {.snapshot_id = 9, .len = 10}});
    sent();
    assert_trace("messages_dropped +3\n");
    close_link(101, false);
    trace_restart();
    send(1, beat);
    sent();
    assert_trace("messages_dropped +1\n");
    step_size_set(0);
}

/* Adds an entry to the log. Returns the size of its record. */
static size_t log_gets(struct group *g, raft_index *io_last, size_t value_bytes)
{
    static const uint8_t value[KV_VALUE_BYTES_MAX];
    struct command put = {.kind = COMMAND_KV_PUT,
                          .key = kv_bytes_str("k"),
                          .value = kv_bytes(value, value_bytes)};
    struct kv_bytes record;

    assert_int_equal(group_propose(g, &put), 0);
    run_loop();
    assert_int_equal(group_records(g, (*io_last)++, 1, &record), 1);
    return record.len;
}

static void send_entries(raft_index behind, uint32_t count)
{
    send(3, (struct raft_msg){.type = RAFT_MSG_APPEND,
                              .prev = {behind, 1},
                              .entries_count = count,
                              .round = 1});
}

/* An entry counts as its record and 16 bytes. */
static void a_message_has_entries_for_half_a_frame_at_most(void **state)
{
    const size_t eighth = KV_PEER_BODY_BYTES_MAX / 2 / 8 - 16;
    struct group *g = leading();
    raft_index last = group_applied(g), first;
    size_t around;

    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    fx.is_disk_held = true;
    around = log_gets(g, &last, eighth) - eighth;
    first = last;
    for (size_t i = 0; i <= 8; i++) {
        size_t bytes = eighth + (i == 8);

        assert_int_equal(log_gets(g, &last, bytes - around), bytes);
    }
    send_entries(first, 9);
    sent();
    send_entries(first + 1, 8); /* One byte more. */
    sent();
    assert_trace("link 1 to 3: RAFT 1, first of r70 with 8 entries\n"
                 "messages_out +1\n"
                 "link 1 to 3: RAFT 1, first of r70 with 7 entries\n"
                 "messages_out +1\n");
    send_entries(first, 8);
    send_entries(first, 7);
    send_entries(first, 2); /* Does not fit into the frame. */
    send(3, beat);
    sent();
    assert_trace("link 1 to 3: RAFT 2, first of r70 with 8 entries\n"
                 "link 1 to 3: RAFT 2, first of r70 with 2 entries\n"
                 "messages_out +4\n");
    fx.is_disk_held = false;
    run_loop();
    step_size_set(0);
}

static void a_link_keeps_the_memory_of_a_chunk_and_no_more(void **state)
{
    struct group *g = leading();
    raft_index first = group_applied(g), last = first;
    const struct peer *p = self->peers->peers;

    (void)state;
    while (p->node != 3) {
        p++;
    }
    for (int i = 0; i < 2; i++) {
        (void)log_gets(g, &last, KV_SNAPSHOT_CHUNK_BYTES_MAX / 4 * 3);
    }
    for (uint32_t i = 0; i < 4; i++) {
        size_t kept = i % 2 == 0 ? KV_SNAPSHOT_CHUNK_BYTES_MAX : 0;

        send_entries(first, 1 + i % 2);
        run_loop();
        assert_int_equal(p->out.msgs.cap, kept);
        assert_int_equal(p->out.frames.cap, kept);
    }
}

static void entries_wait_when_a_link_is_full(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    (void)leading();
    fx.queued = PEERS_APPEND_QUEUE_BYTES_MAX;
    send(3, entry);
    send(3, entry); /* The first one counts. */
    send(3, (struct raft_msg){.type = RAFT_MSG_APPEND, .round = 1});
    send(3, beat);
    sent();
    assert_trace("link 1 to 3: RAFT 3, first of r70 with 1 entries\n"
                 "messages_out +3\n"
                 "messages_dropped +1\n");
    step_size_set(0);
}

static void a_link_has_room_for_its_window_less_what_is_queued(void **state)
{
    (void)state;
    start_linked();
    assert_int_equal(peers_raft_room(self, 1, 3), LINK_WINDOW_BYTES_FIRST);
    fx.queued = LINK_WINDOW_BYTES_FIRST - 7;
    assert_int_equal(peers_raft_room(self, 1, 3), 7);
    assert_int_equal(peers_raft_room(self, 1, 9), 0);
    fx.queued += 8;
    assert_int_equal(peers_raft_room(self, 1, 3), 0);
}

static void raft_comes(uint32_t group, raft_id from, raft_id to)
{
    struct peer_raft m = {
        .group = group,
        .msg = {
            .type = RAFT_MSG_HEARTBEAT, .from = from, .to = to, .term = 3, .round = 1}};

    peer_raft_encode(&fx.body, &m);
}

static void a_node_speaks_for_its_own_replicas_only(void **state)
{
    (void)state;
    start_linked();
    peer_raft_begin(&fx.body, 4);
    raft_comes(2, 3, SELF);
    raft_comes(1, 1, SELF);
    raft_comes(1, 3, 1);
    raft_comes(1, 3, SELF);
    receive_frame(1, PEER_RAFT, 0);
    assert_trace("messages_strange +3\n"
                 "messages_in +1\n");
    assert_int_equal(group_leader_node(node_group(self, 1)), 3);
    buf_append(&fx.body, "\xc1", 1);
    receive_frame(1, PEER_RAFT, 0);
    assert_trace(
        "warn: link=1 node=2 peer=3 closed=protocol error=KV_EPROTO why=\"invalid "
        "frame type or body\"\n"
        "link 1 closed\n"
        "info: peer=3 node=2 link=down\n"
        "link 102 dials h3:301\n"
        "closed_protocol +1\n");
}

static void fetch_comes(uint32_t group, raft_index index, uint64_t hash)
{
    peer_fetch_encode(
        &fx.body,
        &(struct peer_fetch){.id = 44, .group = group, .index = index, .hash = hash});
    receive_frame(1, PEER_FETCH_ENTRY, 0);
}

static void a_fetch_returns_an_entry_only_if_index_and_hash_match(void **state)
{
    struct group *g = leading();
    struct kv_bytes record;
    struct raft_entry first;

    (void)state;
    assert_int_equal(group_records(g, 0, 1, &record), 1);
    assert_int_equal(raft_record_decode(record, &first), 0);
    fetch_comes(FAR, 1, first.hash);
    fetch_comes(FAR, 1, 0);
    fetch_comes(FAR, 1, first.hash + 1);
    fetch_comes(FAR, 900, 0);
    fetch_comes(2, 1, 0);
    assert_trace("link 1 to 3: FETCHED 44 r70 index=1 found=1\n"
                 "link 1 to 3: FETCHED 44 r70 index=1 found=1\n"
                 "link 1 to 3: FETCHED 44 r70 index=1 found=0\n"
                 "link 1 to 3: FETCHED 44 r70 index=900 found=0\n"
                 "link 1 to 3: FETCHED 44 r2 index=1 found=0\n");
    peers_fetch_entry(self, node_group(self, 1), 7, 55);
    peers_fetch_entry(self, g, 7, 55); /* No other node has the entry. */
    run_loop();
    close_link(101, false);
    peers_fetch_entry(self, node_group(self, 1), 8, 0);
    run_loop();
    assert_trace("link 101 to 1: FETCH 1 r1 index=7 hash=55\n"
                 "link 1 to 3: FETCH 2 r1 index=7 hash=55\n"
                 "info: peer=1 node=2 link=down\n"
                 "link 102 dials h1:101\n"
                 "link 1 to 3: FETCH 3 r1 index=8 hash=0\n");
}

/* ---- requests ---- */

static int forward(uint32_t node, enum priority priority, group_id part_of)
{
    static const uint8_t nil = 0xc0;
    struct peers_forward f = {node,     44,        250, part_of != 0, part_of,
                              priority, {&nil, 1}, {0}, false};

    return peers_forward(self, &f);
}

static void forwarded_writes_get_a_small_share_of_a_full_link(void **state)
{
    const uint32_t share_bytes = PEERS_WINDOW_BYTES / 32;
    struct peer *p;

    (void)state;
    start_linked();
    p = peers_find(self->peers, 3);
    p->window_bytes = PEERS_WINDOW_BYTES;
    fx.queued = PEERS_WINDOW_BYTES / 2;
    assert_false(peers_forward_admit(self, 3, 10 * share_bytes, PEERS_FORWARD_NEW));
    assert_true(peers_forward_admit(self, 3, 10 * share_bytes, PEERS_FORWARD_OVERDUE));
    assert_false(peers_forward_admit(self, 3, share_bytes + 1, PEERS_FORWARD_OVERDUE));
    assert_true(peers_forward_admit(self, 3, share_bytes, PEERS_FORWARD_OVERDUE));
    assert_false(peers_forward_admit(self, 3, 1, PEERS_FORWARD_OVERDUE));
    assert_true(peers_forward_admit(self, 3, 1, PEERS_FORWARD_PART));
    fx.queued = PEERS_WINDOW_BYTES / 4 * 3;
    assert_false(peers_forward_admit(self, 3, 1, PEERS_FORWARD_PART));
    self->now_ms += PEERS_LOOK_MS;
    assert_true(peers_forward_admit(self, 3, 1, PEERS_FORWARD_OVERDUE));
    assert_false(peers_forward_admit(self, 3, share_bytes + 1, PEERS_FORWARD_OVERDUE));
    self->now_ms += 4 * PEERS_LOOK_MS;
    assert_true(peers_forward_admit(self, 3, share_bytes + 1, PEERS_FORWARD_OVERDUE));
    fx.queued = 0;
    assert_true(peers_forward_admit(self, 3, 10 * share_bytes, PEERS_FORWARD_OVERDUE));
    fx.queued = PEERS_WINDOW_BYTES / 2; /* It is full again, and faster. */
    assert_true(peers_forward_admit(self, 3, share_bytes + 1, PEERS_FORWARD_OVERDUE));
    p->sent_bytes = 80 * share_bytes;
    assert_true(peers_forward_admit(self, 3, 10 * share_bytes, PEERS_FORWARD_OVERDUE));
    assert_false(peers_forward_admit(self, 3, 1, PEERS_FORWARD_OVERDUE));
    fx.queued = PEERS_WINDOW_BYTES / 4;
    assert_true(peers_forward_admit(self, 3, 1, PEERS_FORWARD_OVERDUE));
    peers_forward_refused(self, 3);
    assert_false(peers_forward_admit(self, 3, 1, PEERS_FORWARD_OVERDUE));
    assert_true(peers_forward_admit(self, 3, 1, PEERS_FORWARD_PART));
    self->now_ms += 2000;
    for (int i = 0; i < 2; i++) {
        assert_true(
            peers_forward_admit(self, 3, PEERS_WINDOW_BYTES, PEERS_FORWARD_OVERDUE));
    }
}

static void each_priority_has_its_room_on_a_link(void **state)
{
    start_linked();
    assert_int_equal(forward(9, PRIORITY_ORDINARY, 0), KV_ECLOSED);
    for (enum priority priority = PRIORITY_ORDINARY; priority < PRIORITIES_COUNT;
         priority++) {
        struct request_asker to = {.node = 3, .is_urgent = priority == PRIORITY_URGENT};

        (void)state;
        fx.queued = priority_bound(priority, FORWARD_BYTES) - 1;
        assert_true(peers_forward_has_room(self, &to));
        fx.queued++;
        assert_int_equal(peers_forward_has_room(self, &to), priority == PRIORITY_BULK);
        assert_int_equal(forward(3, priority, priority == PRIORITY_BULK ? FAR : 0), 0);
        assert_int_equal(forward(3, priority, 0), KV_EBUSY);
        run_loop();
    }
    assert_trace("link 1 to 3: FORWARD 44 flags=0 left=250\n"
                 "link 1 to 3: FORWARD 44 flags=0 left=250\n"
                 "link 1 to 3: FORWARD 44 flags=8046 left=250\n");
    fx.queued = VALUES_BYTES;
    assert_true(peers_channels(self, 3, kv_bytes_str("x")));
    assert_false(peers_channels(self, 3, kv_bytes_str("x")));
    assert_false(peers_channels(self, 9, kv_bytes_str("x")));
    run_loop();
    assert_trace("link 1 to 3: CHANNELS\n");
    close_link(101, false); /* It is being dialled. */
    assert_int_equal(forward(1, PRIORITY_ORDINARY, 0), KV_ECLOSED);
    assert_false(peers_channels(self, 1, kv_bytes_str("x")));
    assert_false(peers_forward_has_room(self, &(struct request_asker){.node = 1}));
}

/* Replies to node 3 with an error of `bytes` bytes. */
static void reply(uint64_t id, uint16_t bytes, bool is_write, bool is_urgent)
{
    static uint8_t tail[2048] = {0xa4, 'B', 'U', 'S', 'Y', 0xc5};
    struct request_asker to = {3, fx.heads[1].boot_nonce, id, is_urgent};

    tail[6] = (uint8_t)((bytes - 8) >> 8);
    tail[7] = (uint8_t)(bytes - 8);
    peers_forward_reply(self, &to, kv_bytes(tail, bytes), is_write);
    run_loop();
}

static void large_answers_to_reads_give_way(void **state)
{
    (void)state;
    start_linked();
    fx.queued = VALUES_BYTES;
    reply(1, 1025, false, false);
    fx.queued++;
    reply(2, 1024, false, false);
    reply(3, 1025, true, false);
    reply(4, 1025, false, false);
    fx.queued = priority_bound(PRIORITY_URGENT, FORWARD_BYTES);
    reply(5, 1025, false, true);
    fx.queued++;
    reply(6, 1025, false, true);
    assert_trace(
        "link 1 to 3: REPLY 1 KV_EBUSY\n"
        "link 1 to 3: REPLY 2 KV_EBUSY\n"
        "link 1 to 3: REPLY 3 KV_EBUSY\n"
        "link 1 to 3: REPLY 4 KV_EBUSY 163 ms: the link to the forwarding node is "
        "congested; try again\n"
        "link 1 to 3: REPLY 5 KV_EBUSY\n"
        "link 1 to 3: REPLY 6 KV_EBUSY 163 ms: the link to the forwarding node is "
        "congested; try again\n");
    assert_int_equal(request_pool_refusals(self->requests)[PRIORITY_URGENT], 1);
    assert_int_equal(request_pool_refusals(self->requests)[PRIORITY_ORDINARY], 1);
}

static void forward_comes(uint64_t link, uint64_t id, const char *request)
{
    peer_forward_encode(
        &fx.body, &(struct peer_forward){
                      .id = id, .deadline_ms = 100, .request = kv_bytes_str(request)});
    receive_frame(link, PEER_FORWARD, 0);
}

static void detects_duplicate_forwards_of_one_process(void **state)
{
    static const uint64_t ids[] = {100, 100, 37, 37, 36, 163, 100, 101, 227, 164, 163};

    (void)state;
    start_linked();
    for (size_t i = 0; i < KV_ARRAY_COUNT(ids); i++) {
        forward_comes(1, ids[i], "\x94");
    }
    assert_trace(
        "link 1 to 3: REPLY 100 KV_EBADREQUEST the forwarded request is malformed\n"
        "link 1 to 3: REPLY 37 KV_EBADREQUEST the forwarded request is malformed\n"
        "link 1 to 3: REPLY 163 KV_EBADREQUEST the forwarded request is malformed\n"
        "link 1 to 3: REPLY 101 KV_EBADREQUEST the forwarded request is malformed\n"
        "link 1 to 3: REPLY 227 KV_EBADREQUEST the forwarded request is malformed\n"
        "link 1 to 3: REPLY 164 KV_EBADREQUEST the forwarded request is malformed\n");
    close_link(1, false);
    hello(accept_link(), .from = 3, .flags = USUAL);
    trace_restart();
    forward_comes(2, 227, "\x94");
    assert_trace("");
    close_link(2, false);
    hello(accept_link(), .from = 3, .flags = USUAL, .start = 6);
    trace_restart();
    forward_comes(3, 1, "\x94");
    self->phase = NODE_STOPPING;
    forward_comes(3, 2, "\x94");
    assert_trace(
        "link 3 to 3: REPLY 1 KV_EBADREQUEST the forwarded request is malformed\n"
        "link 3 to 3: REPLY 2 KV_ENOLEADER the node is starting or stopping\n");
}

static void quorum_frames_need_room_and_the_process_that_asked(void **state)
{
    const struct peer_quorum_ask ask = {.id = 4, .group = 1, .key = kv_bytes_str("k")};
    const struct peer_quorum_answer answer = {.id = 4, .group = 1, .replica = SELF};

    (void)state;
    start_linked();
    peers_quorum_ask(self, 1, &ask);
    peers_quorum_answer(self, 3, fx.heads[1].boot_nonce, &answer);
    peers_quorum_answer(self, 1, fx.heads[1].boot_nonce, &answer);
    run_loop();
    assert_trace("link 101 to 1: ASK 4 r1 k goal=0\n"
                 "link 1 to 3: ANSWER 4 r1 replica=2 ok=0 found=0\n");
    fx.queued = FORWARD_BYTES;
    peers_quorum_ask(self, 1, &ask);
    peers_quorum_answer(self, 3, fx.heads[1].boot_nonce, &answer);
    run_loop();
    assert_trace("");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        PEER_TEST(messages_share_frames_up_to_a_bound),
        PEER_TEST(a_message_has_entries_for_half_a_frame_at_most),
        PEER_TEST(a_link_keeps_the_memory_of_a_chunk_and_no_more),
        PEER_TEST(entries_wait_when_a_link_is_full),
        PEER_TEST(a_link_has_room_for_its_window_less_what_is_queued),
        PEER_TEST(a_node_speaks_for_its_own_replicas_only),
        PEER_TEST(a_fetch_returns_an_entry_only_if_index_and_hash_match),
        PEER_TEST(forwarded_writes_get_a_small_share_of_a_full_link),
        PEER_TEST(each_priority_has_its_room_on_a_link),
        PEER_TEST(large_answers_to_reads_give_way),
        PEER_TEST(detects_duplicate_forwards_of_one_process),
        PEER_TEST(quorum_frames_need_room_and_the_process_that_asked),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/peers_raft", tests, NULL, NULL);
}
