/* tests/client/test_watch_resume.c - opening, resuming and failing watches, including
 * joint watches over several groups, on a fake clock. */
#include "client/watch_parts.h"
#include "tests/lib/client_fixture.h"

#define ALL    NODE1 "," NODE2 "," NODE3
#define CLOSED "CLOSED \"CLOSED: the client was closed\""
#define COMPACTED                                                           \
    "COMPACTED \"COMPACTED: no node retains the events after this watch's " \
    "position, or it covers fewer keys; read the keys again and watch from there\""
#define WAITING(names)                                                         \
    "OK \"waiting for " names ": no other node retains the events after this " \
    "watch's position\""
#define TRYING "OK \"retrying until the watch can resume: later\""

static char big[KV_TOKEN_BYTES_MAX + 1];
static struct kv_watch *watch; /* The last one that was started. */
static bool stops;             /* Each callback stops its watch. */

static void on_batch(struct kv_client *c, struct kv_watch *w,
                     const struct kv_watch_batch *batch, void *ctx)
{
    (void)c;
    if (stops) {
        kv_watch_stop(w); /* The batch stays valid. */
    }
    TRACE("%s: %s", (const char *)ctx, kv_errname(batch->error));
    if (batch->text[0] != '\0') {
        TRACE(" \"%s\"", batch->text);
    }
    for (size_t i = 0; i < batch->events_count; i++) {
        const struct kv_event *e = &batch->events[i];

        trace_bytes("", kv_bytes(e->key.data, e->key.len));
        trace_number("rev", e->rev);
        trace_number("ttl_ms", batch->ttl_ms != NULL ? batch->ttl_ms[i] : 0);
    }
    trace_pos(kv_bytes(batch->pos.data, batch->pos.len));
    TRACE("\n");
}

/* Disables call retries, so that every retry comes from the watch. */
static void client_make(const char *endpoints)
{
    struct kv_options options = fx_options(endpoints);

    options.retries = 0;
    stops = false;
    fx_new_client(&options);
}

static struct kv_watch_options options_of(const char *name, enum kv_watch_what what)
{
    struct kv_watch_options o;

    memset(&o, 0x55, sizeof o);
    kv_watch_options_init(&o);
    o.what = what;
    o.key = kv_str("k");
    o.callback = on_batch;
    o.ctx = (void *)name;
    return o;
}

static void start_with(struct kv_watch_options o)
{
    assert_int_equal(kv_watch_start(fx.client, &o, &watch), 0);
}

static void start(const char *name)
{
    start_with(options_of(name, KV_WATCH_KEY));
}

/* A position in groups 1 and 2, valid until the next call. */
static struct kv_bytes pos_of(uint64_t first, uint64_t second)
{
    static uint8_t token[KV_TOKEN_BYTES_MAX];
    const uint64_t revs[] = {0, first, second};

    return kv_bytes(token, token_pack(token_fold(FX_CLUSTER), revs, 3, token));
}

static struct kv_view view_of(struct kv_bytes bytes)
{
    return kv_mem(bytes.data, bytes.len);
}

static void send_watch(uint32_t node, uint64_t id, struct kv_bytes pos)
{
    const struct rpc_at at = fx_at(node);

    rpc_reply_watch(&fx.out, fx_pop_request(node), &at, id, pos);
    fx_send(node);
}

static void send_unwatched(uint32_t node)
{
    const struct rpc_at at = fx_at(node);

    rpc_reply_unwatch(&fx.out, fx_pop_request(node), &at, true);
    fx_send(node);
}

static void send_event(uint32_t node, uint64_t id, struct rpc_event e,
                       struct kv_bytes pos)
{
    struct rpc_event_writer w;

    rpc_event_begin(&w, &fx.out, id);
    rpc_event_add(&w, &e);
    rpc_event_end(&w, pos);
    fx_send(node);
}

static struct rpc_event put_at(uint64_t rev, uint32_t ttl_ms)
{
    return (struct rpc_event){.type = RPC_EVENT_PUT,
                              .key = kv_bytes_str("k"),
                              .has_value = true,
                              .value = kv_bytes_str("v"),
                              .rev = rev,
                              .ttl_ms = ttl_ms};
}

static struct rpc_event end_with(const char *why)
{
    return (struct rpc_event){
        .type = RPC_EVENT_END, .has_value = true, .value = kv_bytes_str(why)};
}

/* Watch 7 at node 1. */
static void open_one(void)
{
    start("w");
    send_watch(1, 7, pos_of(5, 0));
    EXPECT("1< kv.watch k\nw: OK @1:5\n");
}

/* ---- beginning ---- */

static void all_options_reach_the_node_and_are_copied(void **state)
{
    struct kv_watch_options o = options_of("w", KV_WATCH_RANGE);
    char key[] = "a", end[] = "z";

    (void)state;
    client_make(NODE1);
    fx.traces_deadlines = true;
    o.key = kv_str(key);
    o.end = kv_str(end);
    o.pos = view_of(pos_of(3, 4));
    o.prev = o.ttl = true;
    o.only = KV_WATCH_DELETES;
    start_with(o);
    key[0] = end[0] = 'x';
    (void)pos_of(1, 1);
    EXPECT("1< kv.watch a to z prev=1 ttl=1 only=2 @1:3,2:4 deadline_ms=2900\n");
    o = options_of("all", KV_WATCH_PREFIX);
    o.key = kv_nil();
    start_with(o);
    EXPECT("1< kv.watch prefix=1 deadline_ms=2900\n");
}

static void expect_refused(const struct kv_watch_options *o, int error,
                           const char *text)
{
    struct kv_watch *none = NULL;

    assert_int_equal(kv_watch_start(fx.client, o, &none), error);
    assert_string_equal(kv_last_error(fx.client), text);
    assert_null(none);
}

static void reports_each_invalid_option(void **state)
{
    static const char init[] =
        "INVALID: the options must come from kv_watch_options_init() and have a "
        "callback";
    struct kv_options blocking = fx_options(NODE1);
    struct kv_watch_options o[6];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(o); i++) {
        o[i] = options_of("w", KV_WATCH_KEY);
    }
    o[0].size++;
    o[1].callback = NULL;
    o[2].key = kv_str("");
    o[3].pos = kv_mem(big, sizeof big);
    o[4].pos = kv_mem(big, sizeof big - 1);
    expect_refused(NULL, KV_ERR_INVALID, init);
    expect_refused(&o[2], KV_ERR_INVALID, "INVALID: the key is empty");
    expect_refused(&o[0], KV_ERR_INVALID, init);
    expect_refused(&o[3], KV_ERR_TOO_LARGE,
                   "TOO_LARGE: the key is longer than 480 bytes");
    expect_refused(&o[1], KV_ERR_INVALID, init);
    start_with(o[4]);
    kv_watch_stop(watch);
    kv_watch_stop(NULL);
    fx_start("get", kv_get(kv_str("k")));
    kv_close(fx.client, NULL, NULL);
    expect_refused(&o[5], KV_ERR_CLOSED,
                   "CLOSED: a watch needs an open client on your own loop");
    blocking.loop = NULL;
    fx_new_client(&blocking);
    expect_refused(&o[5], KV_ERR_INVALID,
                   "INVALID: a watch needs an open client on your own loop");
}

static void permanent_errors_fail_the_watch(void **state)
{
    static const struct {
        int error;
        const char *lines;
    } rows[] = {
        {KV_EBADREQUEST, "w: BAD_REQUEST \"BAD_REQUEST: never\" @1:5\n"},
        {KV_ETOOLARGE, "w: TOO_LARGE \"TOO_LARGE: never\" @1:5\n"},
        {KV_EDENIED, "w: DENIED \"DENIED: never\" @1:5\n"},
        {KV_ECOMPACTED, "w: " COMPACTED " @1:5\n"},
    };

    (void)state;
    client_make(NODE1);
    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(rows); i++) {
        open_one();
        fx_disconnect(1);
        EXPECT("1< kv.watch k @1:5\n");
        stops = i % 2 == 1; /* Stopping a failed watch is harmless. */
        fx_reply_error(1, rows[i / 2].error, "never");
        EXPECT(rows[i / 2].lines);
        stops = false;
    }
    start("w");
    EXPECT("1< kv.watch k\n");
    buf_append(&fx.out, "\x94\x00\x01\xa1x\x90", 6);
    fx_send(1);
    EXPECT(
        "w: PROTOCOL \"PROTOCOL: the server sent a message that is not a response\"\n");
}

/* ---- resuming ---- */

/* Only the second consecutive failure is reported. */
static void backoff_doubles_up_to_a_second(void **state)
{
    static const uint64_t tops[] = {40, 80, 160, 320, 640, 1000, 1000, 1000};

    (void)state;
    client_make(NODE1);
    open_one();
    for (int round = 0; round < 2; round++) {
        fx_disconnect(1);
        EXPECT("1< kv.watch k @1:5\n");
        for (size_t i = 0; i < KV_ARRAY_COUNT(tops); i++) {
            uint64_t ms = fx_next_backoff(tops[i]);

            fx_reply_error(1, KV_EBUSY, "later");
            EXPECT(i == 1 ? "w: " TRYING " @1:5\n" : "");
            AFTER(ms, "1< kv.watch k @1:5\n");
        }
        send_watch(1, 8, pos_of(5, 0));
        EXPECT("w: OK @1:5\n");
    }
}

static void tries_the_hinted_node_or_else_the_next(void **state)
{
    static const struct {
        uint32_t node;
        int error;
        const char *text, *next;
    } rows[] = {
        {1, KV_ENOTLEADER, NODE3, "3< kv.watch k\n"},
        {3, KV_EBUSY, "later", "1< kv.watch k\n"},
        {1, KV_EBUSY, NODE3, "2< kv.watch k\n"},
        {2, KV_ENOTLEADER, "", "3< kv.watch k\n"},
        {3, KV_ENOTLEADER, NODE2, "2< kv.watch k\n"},
    };

    (void)state;
    client_make(ALL);
    start("w");
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t ms = fx_next_backoff((uint64_t)40 << i);

        fx_reply_error(rows[i].node, rows[i].error, rows[i].text);
        fx_clear_trace();
        AFTER(ms, rows[i].next);
    }
    fx_disconnect(1);
    fx_disconnect(3);
    send_watch(2, 7, pos_of(5, 0));
    fx_start("get", kv_get(kv_str("k")));
    EXPECT("w: OK @1:5\n2< kv.get k\n");
}

/* Reopening a watch forgets which nodes failed it. */
static void fails_over_when_a_node_cancels_the_watch(void **state)
{
    uint64_t ms;

    (void)state;
    client_make(ALL);
    open_one();
    ms = fx_next_backoff(40);
    send_event(1, 7, end_with("OVERFLOW read faster"), pos_of(6, 0));
    AFTER(ms, "2< kv.watch k @1:6\n");
    send_watch(2, 7, pos_of(6, 0));
    EXPECT("w: OK @1:6\n");
    send_event(1, 7, put_at(8, 0), pos_of(8, 0)); /* An id from the old node. */
    EXPECT("");
    fx_disconnect(2);
    EXPECT("1< kv.watch k @1:6\n");
    send_watch(1, 9, pos_of(6, 0));
    EXPECT("w: OK @1:6\n");
    ms = fx_next_backoff(40);
    send_event(1, 9, end_with("DENIED"), kv_bytes(NULL, 0));
    AFTER(ms, "2< kv.watch k @1:6\n");
}

static void revoked_permission_is_reported_with_the_last_position(void **state)
{
    (void)state;
    client_make(NODE1);
    open_one();
    send_event(1, 7, end_with("DENIED not k, nor any other"), pos_of(6, 0));
    EXPECT("w: DENIED \"DENIED: not k, nor any other\" @1:6\n");
    open_one();
    send_event(1, 7, end_with("DENIED "), kv_bytes(NULL, 0));
    EXPECT("w: DENIED \"DENIED: \" @1:5\n");
}

static void events_go_to_their_own_watch(void **state)
{
    struct kv_watch_options o = options_of("b", KV_WATCH_KEY);
    struct kv_watch *a, *b;

    (void)state;
    client_make(ALL);
    start("a");
    a = watch;
    send_watch(1, 1, pos_of(5, 0));
    o.ttl = true;
    start_with(o);
    b = watch;
    send_watch(1, 2, pos_of(5, 0));
    start("c");
    send_watch(1, 3, pos_of(5, 0));
    fx_clear_trace();
    for (uint64_t id = 1; id <= 4; id++) {
        send_event(1, id, put_at(5 + id, 300), pos_of(5 + id, 0));
    }
    EXPECT("a: OK k rev=6 @1:6\nb: OK k rev=7 ttl_ms=300 @1:7\nc: OK k rev=8 @1:8\n");
    kv_watch_stop(b);
    EXPECT("1< kv.unwatch watch=2\n");
    send_unwatched(1);
    fx_disconnect(1);
    EXPECT("1< kv.watch k @1:8\n1< kv.watch k @1:6\n");
    send_watch(1, 4, pos_of(8, 0));
    send_watch(1, 5, pos_of(6, 0));
    kv_watch_stop(a);
    stops = true;
    send_event(1, 4, put_at(9, 0), pos_of(9, 0));
    EXPECT("c: OK @1:8\na: OK @1:6\nc: OK k rev=9 @1:9\n"
           "1< kv.unwatch watch=5\n1< kv.unwatch watch=4\n");
}

/* ---- silence ---- */

static void pings_a_node_after_two_silent_seconds(void **state)
{
    (void)state;
    client_make(NODE1);
    open_one();
    start("second");
    send_watch(1, 8, pos_of(5, 0));
    fx_clear_trace();
    fx.traces_deadlines = true;
    AFTER(2000, "1< hello deadline_ms=2900\n");
    fx_advance(300);
    fx_reply_hello(1);
    AFTER(2000, "1< hello deadline_ms=2900\n");
    fx_reply_hello(1);
    fx_advance(1999);
    send_event(1, 7, (struct rpc_event){.type = RPC_EVENT_PROGRESS}, pos_of(6, 0));
    EXPECT("w: OK @1:6\n");
    AFTER(2000, "1< hello deadline_ms=2900\n");
}

static void leaves_a_silent_node_and_unwatches_when_it_returns(void **state)
{
    (void)state;
    client_make(ALL);
    open_one();
    AFTER(2000, "1< hello\n");
    AFTER(2000, "1< hello\n");
    AFTER(1000, "2< kv.watch k @1:5\n");
    send_watch(2, 8, pos_of(5, 0));
    EXPECT("w: OK @1:5\n");
    send_event(1, 7, put_at(6, 0), pos_of(6, 0));
    EXPECT("1< kv.unwatch watch=7\n");
    fx_disconnect(1);
    fx_disconnect(2);
    send_watch(1, 9, pos_of(5, 0));
    fx_clear_trace();
    /* Ids do not carry over to a new connection. */
    send_event(1, 7, put_at(6, 0), pos_of(6, 0));
    EXPECT("");
}

/* ---- finding a node with the position ---- */

static void fails_when_the_last_candidate_rejects_it(void **state)
{
    static const struct {
        int error;
        const char *lines;
    } rows[] = {
        {KV_ECOMPACTED, "w: " COMPACTED " @1:5\n"},
        {KV_ENOTLEADER, "w: " COMPACTED " @1:5\n"},
        {KV_EBADREQUEST, "w: " COMPACTED " @1:5\n"},
        {KV_EDENIED, "w: DENIED \"DENIED: no\" @1:5\n"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_watch_options o = options_of("w", KV_WATCH_KEY);

        client_make(ALL);
        o.pos = view_of(pos_of(5, 0));
        start_with(o);
        fx_reply_error(1, KV_ECOMPACTED, "gone");
        fx_reply_error(3, KV_ECOMPACTED, "gone");
        EXPECT("1< kv.watch k @1:5\n3< kv.watch k @1:5\n2< kv.watch k @1:5\n");
        for (uint64_t top = 40; top <= 80; top *= 2) {
            uint64_t ms = fx_next_backoff(top);

            fx_reply_error(2, KV_EBUSY, "later");
            EXPECT(top == 40 ? "w: " WAITING(NODE2) " @1:5\n" : "");
            AFTER(ms, "2< kv.watch k @1:5\n");
        }
        fx_reply_error(2, rows[i].error, "no");
        EXPECT(rows[i].lines);
    }
}

static void expect_candidates(uint32_t count, const char *names, const char *next)
{
    char text[CLIENT_CAUSE_MAX] = "before";
    struct kv_conn *conn;

    assert_int_equal(kv_watch_keepers(watch, &conn, text), count);
    assert_string_equal(text, names);
    assert_string_equal(conn != NULL ? conn->name : "", next);
}

#define N(n) "node " #n " (127.0.0.1:700" #n ")"

static void candidate_nodes_come_from_the_map(void **state)
{
    struct kv_options options = fx_options(NODE1);

    (void)state;
    options.routing = KV_ROUTE_LEADER;
    fx_new_client(&options);
    start("w");
    EXPECT("1< cluster.map\n1< kv.watch k\n");
    watch->turn = 0;
    expect_candidates(1, NODE1, NODE1);
    assert_true(kv_watch_refuse(watch, 1));
    assert_false(kv_watch_refuse(watch, 1));
    expect_candidates(1, "nodes that are not known yet", "");
    fx_reply_map(1, 5, "5123 5123");
    expect_candidates(3, N(2) ", " N(3) ", " N(5), NODE2);
    watch->options.what = KV_WATCH_PREFIX;
    watch->turn = 5;
    expect_candidates(4, N(2) ", " N(3) ", " N(4) " and others", NODE3);
    watch->group = 2;
    assert_true(kv_watch_refuse(watch, 3));
    assert_true(kv_watch_refuse(watch, 2));
    expect_candidates(1, N(5), "127.0.0.1:7005");
    assert_true(kv_watch_refuse(watch, 5));
    expect_candidates(0, "", "");
    watch->group = 3; /* The map does not know it. */
    expect_candidates(1, N(4), "127.0.0.1:7004");
    for (uint32_t node = 6; node <= KV_NODES_MAX + 1; node++) {
        assert_true(kv_watch_refuse(watch, node));
    }
    assert_false(kv_watch_refuse(watch, 4));
}

/* ---- the end ---- */

static void watch_stopped_while_opening_is_cancelled(void **state)
{
    (void)state;
    client_make(NODE1);
    start("a");
    EXPECT("1< kv.watch k\n");
    kv_watch_stop(watch);
    start("b");
    EXPECT("1< kv.watch k\n");
    kv_watch_stop(watch);
    start("c");
    kv_watch_stop(watch);
    send_watch(1, 7, pos_of(5, 0));
    fx_reply_error(1, KV_EBUSY, "later");
    EXPECT("1< kv.unwatch watch=7\n");
    send_unwatched(1);
    fx_advance(10000);
    EXPECT("");
}

static void reports_client_shutdown_in_each_state(void **state)
{
    (void)state;
    client_make(NODE1);
    open_one();
    start("asking");
    fx_clear_trace();
    start("waiting");
    fx_free_client();
    EXPECT("asking: " CLOSED "\nwaiting: " CLOSED "\nw: " CLOSED " @1:5\n");
    client_make(NODE1);
    open_one();
    start("asking");
    EXPECT("1< kv.watch k\n");
    fx_start("get", kv_get(kv_str("k")));
    EXPECT("1< kv.get k\n");
    kv_close(fx.client, NULL, NULL);
    fx.client = NULL;
    send_watch(1, 8, pos_of(5, 0));
    EXPECT("asking: " CLOSED "\n");
    fx_advance(2500); /* No ping is sent. */
    fx_reply_get(1, NULL, 0);
    EXPECT("get: OK\nw: " CLOSED " @1:5\n");
}

/* ---- joint watches: no node has all groups ---- */

#define WHOLE   "1< kv.watch k prefix=1"
#define PART(g) WHOLE " group=" #g

/* Starts a prefix watch and runs until it waits for the map. */
static void joint_ask(struct kv_bytes pos)
{
    struct kv_watch_options o = options_of("w", KV_WATCH_PREFIX);

    client_make(NODE1);
    o.pos = view_of(pos);
    start_with(o);
    fx_clear_trace();
    fx.traces_deadlines = true;
    fx_reply_error(1, KV_EBADREQUEST, "no replica of group 2");
    EXPECT("1< cluster.map deadline_ms=2900\n");
    fx.traces_deadlines = false;
}

/* Watch 22 has group 2, watch 11 group 1. */
static void joint_open(void)
{
    joint_ask(pos_of(5, 7));
    fx_reply_map(1, 2, "1 2");
    EXPECT("w: OK @1:5,2:7\n" PART(2) " @1:5,2:7\n" PART(1) " @1:5,2:7\n");
    send_watch(1, 22, pos_of(0, 7));
    send_watch(1, 11, pos_of(5, 0));
    EXPECT("w: OK @1:5,2:7\nw: OK @1:5,2:7\n");
}

static void no_part_begins_before_all_have_a_position(void **state)
{
    (void)state;
    joint_ask(pos_of(0, 0));
    fx_reply_map(1, 2, "1 2");
    EXPECT(PART(2) "\n" PART(1) "\n");
    send_watch(1, 20, pos_of(0, 7));
    send_event(1, 20, put_at(8, 0), pos_of(0, 8));
    EXPECT("1< kv.unwatch watch=20\n");
    send_watch(1, 10, pos_of(5, 0));
    EXPECT(
        "w: OK @1:5,2:7\n1< kv.unwatch watch=10\n" PART(2) " @2:7\n" PART(1) " @1:5\n");

    joint_ask(pos_of(0, 7));
    fx_reply_map(1, 2, "1 2");
    EXPECT(PART(1) " @2:7\n");
    send_watch(1, 10, pos_of(5, 0));
    EXPECT(
        "w: OK @1:5,2:7\n1< kv.unwatch watch=10\n" PART(2) " @2:7\n" PART(1) " @1:5\n");
}

static void parts_report_the_combined_position(void **state)
{
    (void)state;
    joint_open();
    send_event(1, 11, put_at(6, 0), pos_of(6, 0));
    send_event(1, 22, put_at(300, 0), pos_of(0, 300));
    EXPECT("w: OK k rev=6 @1:6,2:7\nw: OK k rev=300 @1:6,2:300\n");
    stops = true;
    send_event(1, 11, put_at(8, 0), pos_of(8, 0));
    EXPECT(
        "w: OK k rev=8 @1:8,2:300\n1< kv.unwatch watch=11\n1< kv.unwatch watch=22\n");
}

static void only_one_part_reports_a_stall(void **state)
{
    (void)state;
    joint_open();
    for (int round = 0; round < 2; round++) {
        fx_disconnect(1);
        fx_reply_error(1, KV_EBUSY, "later");
        fx_reply_error(1, KV_EBUSY, "later");
        fx_advance(40);
        fx_clear_trace();
        fx_reply_error(1, KV_EBUSY, "later");
        fx_reply_error(1, KV_EBUSY, "later");
        EXPECT("w: " TRYING " @1:5,2:7\n");
        fx_advance(80);
        send_watch(1, 1, pos_of(5, 7));
        send_watch(1, 2, pos_of(5, 7));
    }
}

static void failure_of_one_part_stops_all(void **state)
{
    (void)state;
    for (int i = 0; i < 2; i++) {
        joint_open();
        stops = i == 1;
        send_event(1, 22, end_with("DENIED no more"), pos_of(0, 7));
        EXPECT("w: DENIED \"DENIED: no more\" @1:5,2:7\n1< kv.unwatch watch=11\n");
    }
    joint_open();
    fx_disconnect(1);
    fx_clear_trace();
    fx_reply_error(1, KV_EBADREQUEST, "never");
    send_watch(1, 12, pos_of(5, 0));
    fx_advance(40);
    EXPECT("1< cluster.map\nw: OK @1:5,2:7\n"); /* Resharding could be the reason. */
    fx_reply_map(1, 2, "1 2");
    EXPECT(PART(2) " @2:7\n");
    fx_reply_error(1, KV_EBADREQUEST, "never");
    EXPECT("w: BAD_REQUEST \"BAD_REQUEST: never\" @1:5,2:7\n1< kv.unwatch watch=12\n");
    joint_open();
    fx_free_client();
    EXPECT("w: " CLOSED " @1:5,2:7\n");
}

static void repeats_the_whole_watch_if_the_map_request_fails(void **state)
{
    uint64_t ms;

    (void)state;
    joint_ask(pos_of(5, 0));
    ms = fx_next_backoff(40);
    fx_reply_error(1, KV_EBUSY, "later");
    AFTER(ms, WHOLE " @1:5\n");
    fx_reply_error(1, KV_EBADREQUEST, "no replica of group 2");
    EXPECT("1< cluster.map\n");
    kv_watch_stop(watch);
    fx_reply_map(1, 2, "1 2");
    EXPECT("");
    joint_ask(pos_of(5, 0));
    fx_free_client();
    EXPECT("w: " CLOSED " @1:5\n");
    joint_ask(kv_bytes_str("junk"));
    fx_reply_map(1, 2, "1 2");
    EXPECT("w: BAD_REQUEST \"BAD_REQUEST: the watch position is invalid\" @junk\n");
    joint_ask(pos_of(5, 0));
    fx_reply_map(1, 2, "2");
    EXPECT("w: OK @1:5\n" PART(1) " @1:5\n");
}

/* ---- without memory ---- */

static bool has_happened(const char *words)
{
    return strstr(fx.trace.text, words) != NULL;
}

static void failed_allocation_at_start_leaks_nothing(void **state)
{
    struct kv_watch_options o = options_of("w", KV_WATCH_KEY);

    (void)state;
    o.pos = view_of(pos_of(5, 0));
    for (uint32_t n = 1; n <= 2 && FX_HAS_FAULTS; n++) {
        fx.fail_alloc_in = n;
        expect_refused(&o, KV_ERR_NO_MEMORY,
                       "NO_MEMORY: out of memory, or at a memory limit");
        EXPECT("");
    }
}

static void joint_watch_without_memory_continues_or_reports_failure(void **state)
{
    uint32_t ends = 0;

    (void)state;
    for (uint32_t n = 1; FX_HAS_FAULTS; n++) {
        joint_ask(pos_of(5, 7));
        fx.fail_alloc_in = n;
        fx_reply_map(1, 2, "1 2");
        fx_advance(200);
        if (fx.fail_alloc_in > 0) {
            break;
        }
        if (has_happened("NO_MEMORY")) {
            EXPECT(
                "w: NO_MEMORY \"NO_MEMORY: out of memory for the per-group watches\" "
                "@1:5,2:7\n");
            ends++;
        } else if (!has_happened(WHOLE " @1:5,2:7\n")) {
            assert_true(has_happened(PART(1) " @1:5,2:7\n"));
            assert_true(has_happened(PART(2) " @1:5,2:7\n"));
        }
    }
    fx.fail_alloc_in = 0;
    assert_true(ends >= 3 || !FX_HAS_FAULTS);
}

static void a_joint_position_without_memory_ends_all_parts(void **state)
{
    uint32_t ends = 0;

    (void)state;
    for (uint32_t n = 1; n <= 6 && FX_HAS_FAULTS; n++) {
        joint_open();
        fx.fail_alloc_in = n;
        send_event(1, 11, put_at(6, 0), pos_of(6, 0));
        fx.fail_alloc_in = 0;
        if (has_happened("NO_MEMORY")) {
            EXPECT("w: NO_MEMORY \"NO_MEMORY: out of memory for the watch position\" "
                   "@1:5,2:7\n"
                   "1< kv.unwatch watch=22\n");
            ends++;
        }
    }
    assert_int_equal(ends, FX_HAS_FAULTS);
}

/* A longer position needs more memory. Without it, the previous position must
 * remain. */
static void a_lack_of_memory_leaves_no_gap(void **state)
{
    static uint64_t revs[KV_GROUPS_MAX];
    static uint8_t token[KV_TOKEN_BYTES_MAX];
    struct kv_bytes pos;

    (void)state;
    for (uint32_t group = 1; group < KV_GROUPS_MAX; group++) {
        revs[group] = group < 8 ? 0 : UINT32_MAX;
    }
    revs[1] = 6;
    pos =
        kv_bytes(token, token_pack(token_fold(FX_CLUSTER), revs, KV_GROUPS_MAX, token));
    for (uint32_t i = 0; i < 3 * 4 && FX_HAS_FAULTS; i++) {
        client_make(NODE1);
        open_one();
        if (i % 3 == 2) {
            fx_disconnect(1);
            fx_clear_trace();
        }
        fx.fail_alloc_in = 1 + i / 3;
        if (i % 3 == 2) {
            send_watch(1, 8, pos);
        } else {
            send_event(1, 7, i % 3 == 0 ? put_at(6, 0) : end_with("BUSY"), pos);
        }
        fx_advance(100);
        fx.fail_alloc_in = 0;
        assert_false(has_happened("1< kv.watch k\n"));
        /* The watch must not end without a position. */
        assert_false(has_happened("position\"\n"));
        assert_false(has_happened("watches\"\n"));
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_FAKE_UV(all_options_reach_the_node_and_are_copied),
        WITH_FAKE_UV(reports_each_invalid_option),
        WITH_FAKE_UV(permanent_errors_fail_the_watch),
        WITH_FAKE_UV(backoff_doubles_up_to_a_second),
        WITH_FAKE_UV(tries_the_hinted_node_or_else_the_next),
        WITH_FAKE_UV(fails_over_when_a_node_cancels_the_watch),
        WITH_FAKE_UV(revoked_permission_is_reported_with_the_last_position),
        WITH_FAKE_UV(events_go_to_their_own_watch),
        WITH_FAKE_UV(pings_a_node_after_two_silent_seconds),
        WITH_FAKE_UV(leaves_a_silent_node_and_unwatches_when_it_returns),
        WITH_FAKE_UV(fails_when_the_last_candidate_rejects_it),
        WITH_FAKE_UV(candidate_nodes_come_from_the_map),
        WITH_FAKE_UV(watch_stopped_while_opening_is_cancelled),
        WITH_FAKE_UV(reports_client_shutdown_in_each_state),
        WITH_FAKE_UV(no_part_begins_before_all_have_a_position),
        WITH_FAKE_UV(parts_report_the_combined_position),
        WITH_FAKE_UV(only_one_part_reports_a_stall),
        WITH_FAKE_UV(failure_of_one_part_stops_all),
        WITH_FAKE_UV(repeats_the_whole_watch_if_the_map_request_fails),
        WITH_FAKE_UV(failed_allocation_at_start_leaks_nothing),
        WITH_FAKE_UV(joint_watch_without_memory_continues_or_reports_failure),
        WITH_FAKE_UV(a_joint_position_without_memory_ends_all_parts),
        WITH_FAKE_UV(a_lack_of_memory_leaves_no_gap),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/watch_resume", tests, NULL, NULL);
}
