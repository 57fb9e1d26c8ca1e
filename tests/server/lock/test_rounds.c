/* tests/server/lock/test_rounds.c - the timing of periodic polls: deadlock detection
 * and diagnostics collection.
 *
 * server/lock/deadlock.c and server/admin/diagnostics_collect.c are real; groups, other
 * nodes and the clock are stubs. The node has id 2 of 1 to 4. */
#include "rpc/feature_level.h"
#include "rpc/slot.h"
#include "server/admin/diagnostics.h"
#include "server/admin/diagnostics_collect.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "server/lock/deadlock.h"
#include "server/node_parts.h"
#include "server/request/subrequest.h"
#include "server/request/admission.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/lock/wait_graph.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/node_trace.h"

enum {
    NODES = 4,
    FAR = 70,
    WALL_MS = 5000000,
    ROUND_BYTES = 4 * 1024 * 1024,
};

struct group {
    bool leads;
};

static struct world {
    struct node node;
    struct env env;
    struct group meta, *open[1];
    request_done *done; /* Of the last subrequest. */
    void *owner;
    struct {
        bool is_down, is_silent;
    } peers[NODES + 1];
    struct request requests[DIAG_COLLECT_WAITING_MAX + 1];
    uint64_t questions, more_us;
    int report_error;
    bool is_full;
} world;

static struct node *const self = &world.node;
static uint32_t fails_in;

static bool malloc_fails(void)
{
    return fails_in > 0 && --fails_in == 0;
}

/* ---- stubs ---- */

#define SAY_LINE(format)                                  \
    do {                                                  \
        char line[256];                                   \
        va_list args;                                     \
        va_start(args, format);                           \
        (void)vsnprintf(line, sizeof line, format, args); \
        va_end(args);                                     \
        trace("%s\n", line);                              \
    } while (0)

void node_log(struct node *n, enum log_level level, const char *format, ...)
{
    (void)n;
    assert_int_equal(level, LOG_INFO);
    SAY_LINE(format);
}

void reply_error(struct request *req, int code, const char *format, ...)
{
    trace("%d: %s ", (int)(req - world.requests), kv_err_word(code));
    SAY_LINE(format);
}

void admission_reply(struct request *req, uint64_t length, const char *format, ...)
{
    trace("%d: BUSY behind %llu, ", (int)(req - world.requests), LLU(length));
    SAY_LINE(format);
}

bool reply_has_room(const struct request *req)
{
    (void)req;
    return !world.is_full;
}

bool node_bits_next(const uint64_t *bits, uint32_t *cursor, group_id *out)
{
    for (; *cursor < NODE_GROUP_WORDS * 64; ++*cursor) {
        if ((bits[*cursor / 64] >> (*cursor % 64) & 1) != 0) {
            *out = (*cursor)++;
            return true;
        }
    }
    return false;
}

bool group_is_leader(const struct group *g)
{
    return g->leads;
}

void subrequest_group(struct node *n, group_id group, const struct rpc_request *q,
                      uint64_t deadline_ms, request_done *done, void *owner)
{
    assert_int_equal(q->method, RPC_LOCK_WAITS);
    assert_int_equal(deadline_ms, n->now_ms + 1000);
    trace("group %u: ", group);
    for (size_t i = 0; i < q->value.len; i++) {
        trace(q->value.data[i] < ' ' ? "<%d>" : "%c", q->value.data[i]);
    }
    trace("\n");
    world.done = done;
    world.owner = owner;
}

bool peers_is_up(const struct node *n, uint32_t node)
{
    (void)n;
    return !world.peers[node].is_down;
}

bool peers_is_responsive(const struct node *n, uint32_t node)
{
    (void)n;
    return !world.peers[node].is_silent;
}

uint64_t router_ask(struct node *n, uint32_t node, struct kv_bytes message,
                    uint32_t deadline_ms, bool may_overtake)
{
    (void)may_overtake;
    (void)n;
    assert_non_null(memmem(message.data, message.len, "cluster.facts", 13));
    assert_int_equal(deadline_ms, DIAG_COLLECT_ROUND_MS);
    trace("ask %u #%llu\n", node, LLU(++world.questions));
    return world.questions;
}

/* Without is_whole, the report covers only this node. */
int diag_own_report(struct node *n, bool is_whole, struct arena *arena,
                    struct diag_report *out)
{
    *out = (struct diag_report){.nodes_count = is_whole ? n->map.nodes_count : 1};
    out->nodes = arena_zalloc(arena, NODES * sizeof *out->nodes);
    assert_non_null(out->nodes);
    for (uint32_t i = 0; i < out->nodes_count; i++) {
        out->nodes[i] =
            (struct diag_node){.id = is_whole ? i + 1 : 2, .host = "h", .zone = ""};
    }
    return world.report_error;
}

static void trace_report(const struct diag_report *r)
{
    for (const struct diag_node *n = r->nodes; n < r->nodes + r->nodes_count; n++) {
        trace(" %llu", LLU(n->id));
        if (n->answer == DIAG_RECEIVED) {
            trace("(reads=%llu trip=%llu clock=%lld)", LLU(n->diag.reads),
                  LLU(n->trip_ms), (long long)n->clock_ms);
        }
    }
    trace("\n");
}

bool reply_encoded(struct request *req, struct buf *b)
{
    struct diag_report report;
    struct rpc_reply reply;
    struct arena arena;

    arena_init(&arena, 4096, 0);
    assert_int_equal(
        rpc_reply_decode(&self->decoder, buf_bytes(b), RPC_CLUSTER_FACTS, &reply), 0);
    assert_true(reply.at.node == 2 && reply.at.level == RPC_LINEARIZABLE);
    assert_int_equal(diag_decode(reply.value, &arena, &report), 0);
    trace("%d:", (int)(req - world.requests));
    trace_report(&report);
    arena_close(&arena);
    return true;
}

void request_move(struct request *req, enum request_phase to)
{
    req->phase = to;
}

void request_list_push(struct request_list *l, struct request *req)
{
    assert_int_equal(req->phase, REQ_WAITING);
    *(l->count++ == 0 ? &l->head : &l->tail->next) = req;
    l->tail = req;
    req->next = NULL;
}

struct request *request_list_pop(struct request_list *l)
{
    struct request *req = l->head;

    l->head = req->next;
    l->count--;
    return req;
}

struct request_list request_list_expire(struct request_list *l, uint64_t now_ms,
                                        uint64_t *io_next_ms)
{
    struct request_list late = {0};

    for (uint32_t left = l->count; left > 0; left--) {
        struct request *req = request_list_pop(l);

        request_list_push(req->deadline_ms > now_ms ? l : &late, req);
        if (req->deadline_ms > now_ms) {
            *io_next_ms = KV_MIN(*io_next_ms, req->deadline_ms);
        }
    }
    return late;
}

static uint64_t env_now_ms(struct env *e)
{
    (void)e;
    return self->now_ms + world.more_us / 1000;
}

static uint64_t env_now_us(struct env *e)
{
    (void)e;
    return self->now_ms * 1000 + world.more_us;
}

static uint64_t env_wall_ms(struct env *e)
{
    (void)e;
    return WALL_MS;
}

static void after(uint64_t ms)
{
    self->now_ms += ms;
    deadlock_tick(self);
    diag_collect_tick(self);
}

/* The next tick is due in `ms`, and nothing happens before. */
static void due_in(uint64_t ms)
{
    assert_int_equal(KV_MIN(deadlock_deadline_ms(self), diag_collect_deadline_ms(self)),
                     self->now_ms + ms);
    if (ms > 0) {
        after(ms - 1);
    }
    assert_trace("");
    after(ms > 0);
}

static int setup(void **state)
{
    static const struct env_ops ops = {
        .now_ms = env_now_ms, .now_us = env_now_us, .wall_ms = env_wall_ms};

    (void)state;
    memset(&world, 0, sizeof world);
    trace_clear();
    world.env.ops = &ops;
    world.meta.leads = true;
    world.open[0] = &world.meta;
    self->env = &world.env;
    self->config.id = 2;
    self->now_ms = 100;
    self->groups = world.open;
    self->groups_cap = 1;
    self->map.nodes_count = NODES;
    for (uint32_t i = 0; i < NODES; i++) {
        self->map.nodes[i].id = i + 1;
    }
    self->map.slots[slot_of(kv_bytes_str("b"))] = FAR;
    return rpc_decoder_init(&self->decoder);
}

static int teardown(void **state)
{
    (void)state;
    rpc_decoder_close(&self->decoder);
    assert_trace("");
    assert_true(self->deadlock == NULL && self->diag_collect == NULL);
    assert_int_equal(deadlock_deadline_ms(self) & diag_collect_deadline_ms(self),
                     UINT64_MAX);
    return 0;
}

/* ---- deadlocks ---- */

static void group_answers(group_id group, int error, struct kv_bytes list)
{
    assert_int_equal(deadlock_deadline_ms(self), UINT64_MAX);
    world.done(self, world.owner,
               &(struct rpc_reply){.error = error, .at.group = group, .value = list});
}

/* Each of these locks is held, and wanted by the holder of the next of a, b, c. The
 * wait for b is the youngest. */
static void group_lists(group_id group, int error, const char *locks)
{
    struct buf b;

    buf_init(&b, 4096);
    for (const char *p = locks; *p != '\0'; p++) {
        struct rpc_under one = {kv_bytes(&"bca"[*p - 'a'], 1), 5};
        struct rpc_wait w = {RPC_WAIT_LOCK, true, 1, 0, 5, kv_bytes(p, 1), {0}};
        uint8_t under[RPC_UNDER_BYTES_MAX];

        rpc_wait_append(&b, &w);
        w.kind = RPC_WAIT_HOLDER;
        rpc_wait_append(&b, &w);
        w.kind = RPC_WAIT_WAITER;
        w.id = 0x0809;
        w.age_ms = *p == 'b' ? 10 : 20;
        w.under = kv_bytes(under, (size_t)(rpc_under_put(under, &one) - under));
        rpc_wait_append(&b, &w);
    }
    group_answers(group, error, buf_bytes(&b));
    buf_close(&b);
}

static void waits_are_reported_to_meta(void **state)
{
    (void)state;
    deadlock_notify(self, 0x0203);
    assert_trace("group 0: t<3><2>\n");
    group_answers(0, KV_ENOLEADER, kv_bytes_str(""));
    deadlock_on_notify(self, NODE_META_GROUP);
    deadlock_on_notify(self, KV_GROUPS_MAX);
    fails_in = 1;
    deadlock_on_notify(self, 3);
}

static void a_cycle_seen_in_two_rounds_loses_its_youngest_wait(void **state)
{
    (void)state;
    for (int has_auth = 0; has_auth <= 1; has_auth++) {
        self->auth = has_auth ? (struct auth *)(void *)&world : NULL;
        deadlock_on_notify(self, FAR);
        deadlock_on_notify(self, 1);
        for (uint64_t round = 0; round < 2; round++) {
            due_in(300 * round);
            assert_trace("group 1: l\ngroup 70: l\n");
            group_lists(FAR, 0, "b");
            after(40);
            group_lists(1, 0, "ac");
            due_in(0);
        }
        assert_trace(
            has_auth
                ? "deadlocks=1: canceling the newest wait in each cycle\n"
                  "group 70: e<9><8><0><0><0><0><0><0><1><0>bb is held by \"b\", who "
                  "waits, through 1 more lock, for c, which you hold\n"
                : "deadlocks=1: canceling the newest wait in each cycle\n"
                  "group 70: e<9><8><0><0><0><0><0><0><1><0>bb is held by \"b\", who "
                  "waits for a, held by \"a\", who waits for c, which you hold\n");
        group_lists(FAR, 0, "");
        due_in(300);
        assert_trace("group 1: l\ngroup 70: l\n");
        group_lists(FAR, 0, "");
        group_lists(1, KV_ENOLEADER, "abc");
        due_in(0);
        due_in(300);
        assert_null(self->deadlock);
    }
}

static void a_cycle_must_appear_in_consecutive_rounds(void **state)
{
    static const char *const lists[] = {"abc", "a", "abc", "a"};

    (void)state;
    deadlock_on_notify(self, KV_GROUPS_MAX - 1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(lists); i++) {
        due_in(i == 0 ? 0 : 300);
        assert_trace("group 1023: l\n");
        group_lists(KV_GROUPS_MAX - 1, 0, lists[i]);
        due_in(0);
    }
    world.meta.leads = false;
    due_in(300);
    assert_null(self->deadlock);
    deadlock_on_notify(self, 3);
    world.open[0] = NULL;
    due_in(0);
}

static void a_list_that_does_not_fit_is_left_out_alone(void **state)
{
    static const uint8_t large[ROUND_BYTES + 1];

    (void)state;
    deadlock_on_notify(self, 1);
    deadlock_on_notify(self, 3);
    for (uint64_t round = 0; round < 2; round++) {
        due_in(300 * round);
        assert_trace("group 1: l\ngroup 3: l\n");
        group_answers(1, 0, kv_bytes(large, sizeof large));
        group_lists(3, 0, "abc");
        due_in(0);
    }
    assert_non_null(strstr(trace_buf, "deadlocks=1"));
    trace_clear();
    deadlock_free(self);
}

/* ---- diagnostics ---- */

static void client_asks(uint32_t number, uint64_t left_ms)
{
    struct request *req = &world.requests[number];

    *req = (struct request){
        .node = self, .origin = REQ_FROM_CONN, .deadline_ms = self->now_ms + left_ms};
    req->rpc.options.forward = true;
    diag_collect_request(self, req);
}

/* Replies with the diagnostics of node `of`, whose clock lags by 1000 ms, or with an
 * error. */
static bool node_answers(uint32_t node, uint64_t id, uint32_t of, int error)
{
    struct diag_node one = {.id = of, .host = "h", .zone = "", .answer = DIAG_RECEIVED};
    struct buf diag, b;
    struct kv_bytes tail;
    uint32_t msgid;
    bool is_heard;

    one.diag.reads = 11 * (uint64_t)of;
    one.diag.wall_at_ms = WALL_MS - 1000;
    buf_init(&diag, 65536);
    buf_init(&b, 65536);
    diag_encode(&diag, &(struct diag_report){.nodes = &one, .nodes_count = 1});
    if (error != 0) {
        rpc_reply_error(&b, 0, &(struct rpc_error){error, 1, "x"});
    } else {
        rpc_reply_get(&b, 0, &(struct rpc_at){.node = node, .level = RPC_LINEARIZABLE},
                      &(struct rpc_item){.value = buf_bytes(&diag)});
    }
    assert_int_equal(rpc_response_split(buf_bytes(&b), &msgid, &tail), 0);
    is_heard = diag_collect_on_reply(self, node, id, tail);
    buf_close(&diag);
    buf_close(&b);
    return is_heard;
}

static void a_report_has_each_answer_with_its_trip_and_clock(void **state)
{
    (void)state;
    assert_false(node_answers(1, 1, 1, 0));
    client_asks(0, 5000);
    assert_trace("ask 1 #1\nask 3 #2\nask 4 #3\n");
    after(20);
    client_asks(1, 5000);
    assert_false(node_answers(1, 2, 1, 0));
    assert_true(node_answers(1, 1, 1, 0));
    assert_false(node_answers(1, 1, 1, 0) || node_answers(1, 0, 1, 0));
    assert_true(node_answers(3, 2, 3, KV_EBADREQUEST));
    after(9);
    world.more_us = 1;
    assert_true(node_answers(4, 3, 4, 0));
    assert_trace(
        "0: 1(reads=11 trip=20 clock=-990) 2 3 4(reads=44 trip=30 clock=-985)\n"
        "1: 1(reads=11 trip=20 clock=-990) 2 3 4(reads=44 trip=30 clock=-985)\n");
}

static void what_is_no_answer_to_the_question_counts_as_none(void **state)
{
    (void)state;
    client_asks(0, 5000);
    trace_clear();
    assert_true(node_answers(1, 1, 3, 0));
    assert_true(node_answers(3, 2, 3, KV_EBUSY));
    self->map.nodes_count = 3; /* The fourth has left. */
    assert_true(diag_collect_on_reply(self, 4, 3, kv_bytes_str("\xc1")));
    assert_trace("0: 1 2 3\n");
}

static void replies_after_three_quarters_of_a_short_deadline(void **state)
{
    (void)state;
    client_asks(0, 5000);
    trace_clear();
    client_asks(1, 200);
    client_asks(2, 40);
    due_in(30);
    assert_trace("2: 1 2 3 4\n");
    assert_true(node_answers(3, 2, 3, KV_EBADREQUEST));
    due_in(120);
    assert_trace("1: 1 2 3 4\n");
    due_in(150);
    assert_trace("0: 1 2 3 4\n");
}

static void a_peer_hears_of_this_node_alone_and_at_once(void **state)
{
    struct request *req = &world.requests[0];

    (void)state;
    *req = (struct request){.node = self, .origin = REQ_FROM_PEER};
    req->rpc.options.forward = true;
    diag_collect_request(self, req);
    *req = (struct request){.node = self, .origin = REQ_FROM_CONN};
    diag_collect_request(self, req);
    assert_trace("0: 2\n0: 1 2 3 4\n");
    for (int i = 0; i < 2; i++) {
        world.is_full = i == 0;
        world.report_error = i == 0 ? 0 : KV_ENOMEM;
        diag_collect_request(self, req);
        assert_trace("0: BUSY out of memory for the diagnostics report; try again\n");
    }
}

static void limits_waiting_requests_and_fails_them_at_shutdown(void **state)
{
    static char want[sizeof trace_buf];
    uint64_t age_ms = 7;
    size_t len = 0;

    (void)state;
    fails_in = 1;
    assert_null(diag_collect_newest(self, DIAG_COLLECT_PAGE, &age_ms));
    assert_int_equal(age_ms, 0);
    fails_in = 1;
    client_asks(0, 5000);
    for (uint32_t i = 0; i <= DIAG_COLLECT_WAITING_MAX; i++) {
        client_asks(i, 5000);
    }
    assert_trace(
        "0: BUSY behind 256, too many requests are waiting for diagnostics; try "
        "again\n"
        "ask 1 #1\n"
        "ask 3 #2\n"
        "ask 4 #3\n"
        "256: BUSY behind 256, too many requests are waiting for diagnostics; try "
        "again\n");
    diag_collect_free(self);
    for (uint32_t i = 0; i < DIAG_COLLECT_WAITING_MAX; i++) {
        len += (size_t)snprintf(want + len, sizeof want - len,
                                "%u: NO_LEADER the node has stopped\n", i);
    }
    assert_trace(want);
}

static void the_newest_report_is_renewed_while_somebody_looks(void **state)
{
    uint64_t age_ms;

    (void)state;
    world.peers[1].is_down = world.peers[4].is_down = true;
    assert_null(diag_collect_newest(self, DIAG_COLLECT_PAGE, &age_ms));
    due_in(0);
    assert_trace("ask 3 #1\n");
    after(8);
    assert_true(node_answers(3, 1, 3, 0));
    due_in(992);
    assert_trace("ask 3 #2\n");
    world.report_error = KV_ENOMEM; /* The previous report is kept. */
    due_in(DIAG_COLLECT_ROUND_MS);
    world.report_error = 0;
    world.more_us = 2000;
    trace_report(diag_collect_newest(self, DIAG_COLLECT_PAGE, &age_ms));
    assert_trace(" 1 2 3(reads=33 trip=8 clock=-996) 4\n");
    assert_int_equal(age_ms, 1294);
    world.more_us = 0;
    world.peers[3].is_down = true;
    due_in(700);
    trace_report(diag_collect_newest(self, DIAG_COLLECT_PAGE, &age_ms));
    assert_trace(" 1 2 3 4\n");
    for (int i = 0; i < 4; i++) {
        due_in(1000);
    }
    after(999);
    assert_non_null(self->diag_collect);
    self->now_ms++;
    due_in(0);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(waits_are_reported_to_meta),
        T(a_cycle_seen_in_two_rounds_loses_its_youngest_wait),
        T(a_cycle_must_appear_in_consecutive_rounds),
        T(a_list_that_does_not_fit_is_left_out_alone),
        T(a_report_has_each_answer_with_its_trip_and_clock),
        T(what_is_no_answer_to_the_question_counts_as_none),
        T(replies_after_three_quarters_of_a_short_deadline),
        T(a_peer_hears_of_this_node_alone_and_at_once),
        T(limits_waiting_requests_and_fails_them_at_shutdown),
        T(the_newest_report_is_renewed_while_somebody_looks),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/rounds", tests, NULL, NULL);
}
