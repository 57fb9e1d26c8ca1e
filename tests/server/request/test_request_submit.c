/* tests/server/request/test_request_submit.c - work that precedes routing: ReadIndex
 * for follower reads (index_read.c), lock lookups for fenced requests (lock_view.c) and
 * command batch encoding (eval_request.c).
 *
 * Groups, the router and subrequest.c are stubs that trace their calls. The trace
 * identifies a request by its msgid. */
#include "rpc/feature_level.h"
#include "rpc/slot.h"
#include "server/group/group.h"
#include "server/lock/group_fence.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"
#include "server/request/subrequest.h"
#include "server/request/index_read.h"
#include "server/lock/lock_view.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/request/eval_request.h"
#include "server/redis/eval/eval.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/node_trace.h"

#define STUB_TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

enum {
    NOW_MS = 10000,
    MOST = 32,
};

struct group {
    bool is_hidden;
};

static struct world {
    struct node node;
    struct env env;
    struct group groups[8], *open[KV_GROUPS_MAX];
    struct request requests[MOST];
    uint32_t requests_count, asks_count;
    struct {
        request_done *done;
        void *owner;
    } asks[MOST];
    uint32_t fails_in; /* Calls of malloc(). */
} w;

static struct node *const self = &w.node;

static bool malloc_fails(void)
{
    return w.fails_in > 0 && --w.fails_in == 0;
}

/* ---- stubs ---- */

static void asked(const struct rpc_request *q, uint64_t deadline_ms, request_done *done,
                  void *owner)
{
    trace(": %s for %lld ms\n", rpc_method_name(q->method),
          (long long)(deadline_ms - self->now_ms));
    assert_int_equal(q->options.level, RPC_LINEARIZABLE);
    w.asks[w.asks_count].done = done;
    w.asks[w.asks_count++].owner = owner;
}

void subrequest_group(struct node *n, group_id group, const struct rpc_request *q,
                      uint64_t deadline_ms, request_done *done, void *owner)
{
    (void)n;
    assert_true(q->begin.len > 0 && kv_bytes_equal(q->begin, q->end)); /* No keys. */
    trace("ask %u, group %u", w.asks_count, group);
    asked(q, deadline_ms, done, owner);
}

void subrequest_key(struct node *n, const struct rpc_request *q, uint64_t deadline_ms,
                    request_done *done, void *owner)
{
    (void)n;
    trace("ask %u, key %.*s", w.asks_count, TEXT(q->key));
    asked(q, deadline_ms, done, owner);
}

void router_submit(struct node *n, struct request *req)
{
    (void)n;
    assert_true(req->prev == NULL && req->next == NULL);
    trace("#%u routed, tries=%u\n", req->rpc.msgid, req->tries);
}

bool group_can_show(const struct group *g)
{
    return !g->is_hidden;
}

enum request_verdict group_submit_at(struct group *g, struct request *req, uint64_t rev)
{
    assert_ptr_equal(g, &w.groups[req->group]);
    if (!g->is_hidden) {
        trace("#%u read here at %llu\n", req->rpc.msgid, LLU(rev));
    }
    return g->is_hidden ? REQUEST_PASSED : REQUEST_TAKEN;
}

/* Every group is followed and needs a round. test_index_read.c tests the batches. */
bool group_is_leader(const struct group *g)
{
    (void)g;
    return false;
}

uint32_t group_leader_node(const struct group *g)
{
    (void)g;
    return 2;
}

struct raft_confirmation group_read_question(const struct group *g, raft_id follower)
{
    (void)g, (void)follower;
    return (struct raft_confirmation){0};
}

bool group_read_has_pairs(const struct group *g)
{
    (void)g;
    KV_UNREACHABLE();
}

raft_index group_read_index(struct group *g, struct raft_confirmation c)
{
    (void)g, (void)c;
    KV_UNREACHABLE();
}

bool group_read_confirms(const struct group *g, struct raft_confirmation c)
{
    (void)g, (void)c;
    KV_UNREACHABLE();
}

void group_submit(struct group *g, struct request *req)
{
    (void)g, (void)req;
    KV_UNREACHABLE();
}

raft_id node_replica_on(const struct node *n, group_id group, uint32_t node)
{
    (void)n, (void)group, (void)node;
    KV_UNREACHABLE();
}

bool peers_is_responsive(const struct node *n, uint32_t node)
{
    (void)n, (void)node;
    KV_UNREACHABLE();
}

uint32_t peers_level(const struct node *n, uint32_t node)
{
    (void)n, (void)node;
    KV_UNREACHABLE();
}

bool peers_read_index(struct node *n, uint32_t node, const struct peer_read_index *ask)
{
    (void)n, (void)node, (void)ask;
    KV_UNREACHABLE();
}

static void trace_view(const struct lock_view *v)
{
    trace("rev=%llu newest=%llu oldest=%llu\n", LLU(v->rev), LLU(v->newest),
          LLU(v->oldest));
}

void group_fence_heard(struct node *n, struct request *req,
                       const struct lock_view *view)
{
    (void)n;
    trace("#%u hears %s", req->rpc.msgid, view == NULL ? "nothing\n" : "");
    if (view != NULL) {
        trace_view(view);
    }
}

void reply_error(struct request *req, int code, const char *format, ...)
{
    char text[KV_ERROR_TEXT_MAX + 1];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    trace("#%u %s %s\n", req->rpc.msgid, kv_err_name(code), text);
}

static uint64_t now_us(struct env *e)
{
    (void)e;
    return self->now_ms * 1000;
}

static int begin(void **state)
{
    static const struct env_ops ops = {.now_us = now_us};

    (void)state;
    memset(&w, 0, sizeof w);
    trace_clear();
    w.env.ops = &ops;
    self->env = &w.env;
    self->now_ms = NOW_MS;
    self->groups = w.open;
    self->groups_cap = KV_GROUPS_MAX;
    self->groups_end = KV_ARRAY_COUNT(w.groups);
    w.open[3] = &w.groups[3];
    w.open[5] = &w.groups[5];
    return index_reads_new(&self->index_reads) | lock_views_new(&self->lock_views);
}

static int end(void **state)
{
    (void)state;
    index_reads_free(self);
    lock_views_free(self);
    for (uint32_t i = 0; i < w.requests_count; i++) {
        arena_close(&w.requests[i].arena);
    }
    assert_trace("");
    return 0;
}

static struct request *request(enum rpc_method method, group_id group)
{
    struct request *req = &w.requests[w.requests_count++];

    assert_true(w.requests_count <= MOST);
    *req = (struct request){.magic = REQUEST_MAGIC,
                            .node = self,
                            .phase = REQ_READING,
                            .origin = REQ_FROM_CONN,
                            .group = group,
                            .deadline_ms = self->now_ms + 5000};
    rpc_request_init(&req->rpc, method, w.requests_count);
    arena_init(&req->arena, 256, 0);
    return req;
}

static void answer(uint32_t ask, int error, uint64_t rev)
{
    uint32_t cursor = 0;

    w.asks[ask].done(self, w.asks[ask].owner,
                     &(struct rpc_reply){.error = error, .at.rev = rev});
    for (; cursor < 64; cursor++) {
        if ((self->touched[0] >> cursor & 1) != 0) {
            trace("touched %u\n", cursor);
        }
    }
    self->touched[0] = 0;
}

/* ---- follower reads ---- */

static void reads(group_id group)
{
    struct request *req = request(RPC_KV_GET, group);

    assert_true(index_read_submit(self, req) == REQUEST_TAKEN);
    assert_int_equal(req->phase, REQ_WAITING);
}

static void each_group_gets_one_read_index_per_iteration(void **state)
{
    (void)state;
    reads(3);
    reads(5);
    self->now_ms += 7;
    reads(3);
    assert_trace("");
    index_reads_flush(self);
    index_reads_flush(self);
    /* The ReadIndex in flight may predate a write that this client has seen. */
    reads(3);
    index_reads_flush(self);
    assert_trace("ask 0, group 5: kv.range for 93 ms\n"
                 "ask 1, group 3: kv.range for 93 ms\n"
                 "ask 2, group 3: kv.range for 100 ms\n");
    answer(1, 0, 44);
    answer(2, 0, 1);
    answer(0, KV_ETIMEOUT, 55);
    assert_trace("#1 read here at 44\n#3 read here at 44\ntouched 3\n"
                 "#4 read here at 1\ntouched 3\n"
                 "#2 routed, tries=1\ntouched 5\n");
}

static void reads_go_to_the_leader_when_their_replica_is_of_no_use(void **state)
{
    (void)state;
    reads(3);
    reads(5);
    index_reads_flush(self);
    trace_clear();
    w.groups[5].is_hidden = true;
    w.open[3] = NULL;
    answer(0, 0, 44);
    answer(1, 0, 44);
    assert_trace("#2 routed, tries=1\ntouched 5\n#1 routed, tries=1\n");
    w.groups[5].is_hidden = false;
    w.open[3] = &w.groups[3];
    reads(3);
    reads(5);
    index_reads_free(self);
    assert_null(self->index_reads);
    assert_trace("#4 routed, tries=1\n#3 routed, tries=1\n");
}

static void only_plain_reads_with_enough_time_are_served_locally(void **state)
{
    struct request *r[16];

    (void)state;
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(r); i++) {
        r[i] = request(i == 0 ? RPC_KV_PUT : RPC_KV_RANGE, 3);
    }
    r[1]->rpc.begin = r[1]->rpc.end = kv_bytes_str("a"); /* Itself a ReadIndex. */
    r[2]->tries = 1;
    r[3]->origin = REQ_FROM_PEER;
    r[4]->rpc.options.level = RPC_SESSION;
    r[5]->rpc.options.fence_lock = kv_bytes_str("l");
    r[6]->rpc.options.forward = false;
    r[7]->deadline_ms = NOW_MS + 200;
    r[8]->group = 4;
    r[9]->group = 5;
    w.groups[5].is_hidden = true;
    /* Request 10 fails to allocate; the later ones are served locally. */
    r[11]->deadline_ms = NOW_MS + 201;
    r[12]->origin = REQ_FROM_INTERNAL;
    r[13]->rpc.begin = r[14]->rpc.begin = r[14]->rpc.end = kv_bytes_str("a");
    r[14]->rpc.method = RPC_KV_COUNT;
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(r); i++) {
        bool stays;

        w.fails_in = i == 10;
        stays = index_read_submit(self, r[i]) == REQUEST_TAKEN;
        assert_int_equal(stays, i > 10);
        assert_int_equal(r[i]->phase, i > 10 ? REQ_WAITING : REQ_READING);
    }
    index_reads_flush(self);
    answer(0, 0, 9);
    assert_trace("ask 0, group 3: kv.range for 100 ms\n"
                 "#12 read here at 9\n#13 read here at 9\n#14 read here at 9\n"
                 "#15 read here at 9\n#16 read here at 9\ntouched 3\n");
}

/* ---- lock views ---- */

static void fenced(const char *lock, int64_t left_ms)
{
    struct request *req = request(RPC_KV_GET, 3);

    req->phase = REQ_WAITING;
    req->rpc.options.fence_lock = kv_bytes_str(lock);
    req->deadline_ms = self->now_ms + (uint64_t)left_ms;
    lock_view_query(self, req);
}

static void view_of(const char *lock)
{
    struct lock_view v = lock_view_find(self, kv_bytes_str(lock));

    trace_view(&v);
}

/* Replies that the lock has `count` holders with tokens from 31 on, and that the last
 * token was 38. */
static void info(uint32_t ask, uint64_t rev, uint32_t count)
{
    const struct rpc_lock_holder holders[] = {{.token = 31}, {.token = 32}};
    struct rpc_decoder decoder;
    struct rpc_reply reply;
    struct buf b;

    buf_init(&b, 4096);
    rpc_reply_info(&b, 0, &(struct rpc_at){.group = 5, .node = 1, .rev = rev},
                   &(struct rpc_lock_info){holders, count, 0, count, 38});
    assert_int_equal(rpc_decoder_init(&decoder), 0);
    assert_int_equal(rpc_reply_decode(&decoder, buf_bytes(&b), RPC_LOCK_INFO, &reply),
                     0);
    w.asks[ask].done(self, w.asks[ask].owner, &reply);
    rpc_decoder_close(&decoder);
    buf_close(&b);
}

static void a_lookup_times_out_before_its_earliest_request(void **state)
{
    (void)state;
    fenced("a", 5000);
    fenced("b", 5000);
    fenced("b", 200);
    fenced("b", 3000);
    fenced("c", -5);
    lock_views_flush(self);
    fenced("a", 399);
    lock_views_flush(self);
    assert_trace("ask 0, key c: lock.info for -5 ms\n"
                 "ask 1, key b: lock.info for 150 ms\n"
                 "ask 2, key a: lock.info for 4900 ms\n"
                 "ask 3, key a: lock.info for 300 ms\n");
    answer(0, KV_ETIMEOUT, 70);
    info(1, 40, 2);
    info(3, 50, 0);
    info(2, 45, 1); /* Older than the cached view. */
    assert_trace("#5 hears nothing\n"
                 "#2 hears rev=40 newest=38 oldest=31\n"
                 "#3 hears rev=40 newest=38 oldest=31\n"
                 "#4 hears rev=40 newest=38 oldest=31\n"
                 "#6 hears rev=50 newest=50 oldest=50\n"
                 "#1 hears rev=45 newest=38 oldest=31\n");
    lock_view_note(self, kv_bytes_str("b"), &(struct lock_view){40, 39, 39});
    view_of("a");
    view_of("b");
    view_of("c");
    assert_trace("rev=50 newest=50 oldest=50\n"
                 "rev=40 newest=38 oldest=31\n"
                 "rev=0 newest=0 oldest=0\n");
}

static void a_lock_is_never_taken_for_the_one_that_displaced_it(void **state)
{
    char name[KV_LOCK_NAME_BYTES_MAX + 1];
    uint32_t i = 0;

    (void)state;
    lock_view_note(self, kv_bytes_str("a"), &(struct lock_view){9, 8, 7});
    do {
        assert_true(i < 100000);
        (void)snprintf(name, sizeof name, "%0*u", (int)KV_LOCK_NAME_BYTES_MAX, i++);
        assert_int_equal(lock_view_find(self, kv_bytes_str(name)).rev, 0);
        lock_view_note(self, kv_bytes_str(name), &(struct lock_view){4, 3, 2});
    } while (lock_view_find(self, kv_bytes_str("a")).rev == 9);
    view_of("a");
    view_of(name);
    assert_trace("rev=0 newest=0 oldest=0\nrev=4 newest=3 oldest=2\n");
    fenced("a", 5000);
    fenced(name, 5000);
    lock_views_flush(self);
    trace_clear();
    info(1, 40, 0);
    info(0, 50, 0);
    assert_trace(
        "#1 hears rev=40 newest=40 oldest=40\n#2 hears rev=50 newest=50 oldest=50\n");
}

static enum lock_token_state token_of_a(uint64_t token)
{
    return lock_view_check_token(self, kv_bytes_str("a"), token);
}

/* Notes a view of "a" with the holders 31 and 32, as a replica of group 5 does. */
static void replica_shows(uint64_t rev)
{
    uint64_t *tokens;

    lock_view_note(self, kv_bytes_str("a"), &(struct lock_view){rev, 38, 31});
    tokens = lock_view_add_holders(self, kv_bytes_str("a"), rev, 5, 2);
    assert_non_null(tokens);
    tokens[0] = 31;
    tokens[1] = 32;
}

static void only_a_view_at_or_above_the_barrier_is_recent(void **state)
{
    (void)state;
    fenced("a", 5000);
    lock_views_flush(self);
    lock_views_outdate(self);
    info(0, 40, 2); /* Requested too early. */
    assert_int_equal(token_of_a(31), LOCK_TOKEN_UNKNOWN);
    fenced("b", 5000);
    lock_views_flush(self);
    info(1, 50, 0);
    replica_shows(49);
    assert_int_equal(token_of_a(31), LOCK_TOKEN_UNKNOWN);
    replica_shows(50);
    assert_int_equal(token_of_a(32), LOCK_TOKEN_HELD);
    assert_int_equal(token_of_a(33), LOCK_TOKEN_NOT_HELD);
    assert_int_equal(token_of_a(39), LOCK_TOKEN_UNKNOWN);
    lock_views_outdate(self);
    assert_int_equal(token_of_a(32), LOCK_TOKEN_UNKNOWN);
    trace_clear();
}

static void a_lagging_replica_cannot_undo_a_refusal(void **state)
{
    (void)state;
    lock_views_outdate(self);
    for (uint32_t i = 0; i < 2; i++) {
        fenced("a", 5000);
        lock_views_flush(self);
        info(i, 40 + i, 2 - i);
    }
    assert_int_equal(token_of_a(32), LOCK_TOKEN_NOT_HELD);
    for (uint32_t i = 0; lock_view_find(self, kv_bytes_str("a")).rev != 0; i++) {
        char name[16];

        assert_true(i < 100000);
        (void)snprintf(name, sizeof name, "%u", i);
        lock_view_note(self, kv_bytes_str(name), &(struct lock_view){4, 3, 2});
    }
    replica_shows(40);
    assert_int_equal(token_of_a(32), LOCK_TOKEN_UNKNOWN);
    trace_clear();
}

static void no_request_is_left_without_memory_or_at_the_end(void **state)
{
    struct index_reads *no_reads;
    struct lock_views *no_views;

    (void)state;
    w.fails_in = 1;
    assert_int_equal(index_reads_new(&no_reads), KV_ENOMEM);
    w.fails_in = 1;
    assert_int_equal(lock_views_new(&no_views), KV_ENOMEM);
    w.fails_in = 1;
    fenced("a", 5000);
    fenced("a", 5000);
    lock_views_flush(self);
    fenced("b", 5000);
    fenced("c", 5000);
    lock_views_free(self);
    info(0, 40, 1);
    assert_trace("#1 KV_EBUSY no memory to verify the fencing token; try again\n"
                 "ask 0, key a: lock.info for 4900 ms\n"
                 "#4 hears nothing\n"
                 "#3 hears nothing\n"
                 "#2 hears nothing\n");
}

/* ---- command batches ---- */

static struct request *filter(enum rpc_method method)
{
    struct request *req = request(method, 0);

    req->rpc.key = kv_bytes_str("f");
    req->rpc.value = kv_bytes_str("one");
    req->rpc.one_in = 4;
    req->rpc.capacity = 700;
    return req;
}

static void a_bloom_filter_call_becomes_a_redis_command(void **state)
{
    static const struct {
        enum rpc_method method;
        uint32_t items;
        const char *command;
    } rows[] = {
        {RPC_BF_RESERVE, 0,
         "*4\r\n$10\r\nbf.reserve\r\n$1\r\nf\r\n$4\r\n0.25\r\n$3\r\n700\r\n"},
        {RPC_BF_ADD, 0, "*3\r\n$6\r\nbf.add\r\n$1\r\nf\r\n$3\r\none\r\n"},
        {RPC_BF_EXISTS, 0, "*3\r\n$9\r\nbf.exists\r\n$1\r\nf\r\n$3\r\none\r\n"},
        {RPC_BF_DUMP, 0, "*3\r\n$7\r\nbf.dump\r\n$1\r\nf\r\n$3\r\none\r\n"},
        {RPC_BF_LOAD, 0, "*3\r\n$7\r\nbf.load\r\n$1\r\nf\r\n$3\r\none\r\n"},
        {RPC_BF_INFO, 0, "*2\r\n$7\r\nbf.info\r\n$1\r\nf\r\n"},
        {RPC_BF_MADD, 2, "*4\r\n$7\r\nbf.madd\r\n$1\r\nf\r\n$1\r\nx\r\n$2\r\nyz\r\n"},
    };
    struct kv_bytes items[] = {kv_bytes_str("x"), kv_bytes_str("yz")};
    struct buf b;

    (void)state;
    buf_init(&b, 4096);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct request *req = filter(rows[i].method);
        uint16_t slot = slot_of(req->rpc.key);

        req->rpc.items = items;
        req->rpc.items_count = rows[i].items;
        eval_request_submit(self, req);
        buf_reset(&b);
        eval_header_encode(&b,
                           &(struct eval_header){.flags = EVAL_RESP3, .slot = slot});
        buf_append_bytes(&b, kv_bytes_str(rows[i].command));
        assert_int_equal(req->run.body.len, b.len);
        assert_memory_equal(req->run.body.data, b.data, b.len);
        assert_true(req->slot == slot && !req->run.frees);
        assert_non_null(strstr(trace_buf, "routed, tries=0\n"));
        trace_clear();
    }
    buf_close(&b);
}

static void commands_of_another_node_stay_as_they_are(void **state)
{
    struct request *req = request(RPC_REDIS_WRITE, 0);
    struct buf b;

    (void)state;
    self->map_known = true;
    buf_init(&b, 4096);
    eval_header_encode(&b, &(struct eval_header){.flags = EVAL_FREES, .slot = 77});
    buf_append_bytes(&b, kv_bytes_str("*2\r\n$3\r\ndel\r\n$1\r\nf\r\n"));
    req->rpc.value = buf_bytes(&b);
    req->origin = REQ_FROM_PEER;
    eval_request_submit(self, req);
    assert_int_equal(req->run.body.len, b.len);
    assert_memory_equal(req->run.body.data, b.data, b.len);
    assert_true(req->slot == 77 && req->run.frees);
    req = filter(RPC_BF_EXISTS);
    req->rpc.options.level = RPC_STALE;
    for (uint32_t nth = 1; nth <= 2; nth++) {
        w.fails_in = nth;
        eval_request_submit(self, req);
    }
    eval_request_submit(self, req);
    assert_trace("#1 routed, tries=0\n"
                 "#2 KV_EBUSY no memory for the request; try again\n"
                 "#2 KV_EBUSY no memory for the request; try again\n"
                 "#2 routed, tries=0\n");
    buf_close(&b);
}

static void an_error_after_other_replies_is_unknown(void **state)
{
    static const char *const answers[] = {
        ":1\r\n",      "-ERR no room\r\n",   "-WRONGTYPE a list\r\n",    "-ERR x\r\n",
        "-ERRS x\r\n", "*2\r\n#t\r\n#f\r\n", "*2\r\n#t\r\n-ERR full\r\n"};
    struct request *req = filter(RPC_BF_MADD);
    struct rpc_error error;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(answers); i++) {
        req->run.answers = kv_bytes_str(answers[i]);
        if (eval_request_failed(req, &error)) {
            trace("%zu %s %s\n", i, kv_err_name(error.code), error.text);
        }
    }
    assert_trace("1 KV_EBADREQUEST bf.madd: no room\n"
                 "2 KV_EBADREQUEST bf.madd: WRONGTYPE a list\n"
                 "3 KV_EBADREQUEST bf.madd: x\n"
                 "4 KV_EBADREQUEST bf.madd: ERRS x\n"
                 "6 KV_EUNKNOWN bf.madd: full\n");
    req->rpc.method = RPC_REDIS_READ; /* Errors of Redis commands are replies. */
    assert_false(eval_request_failed(req, &error));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        STUB_TEST(each_group_gets_one_read_index_per_iteration),
        STUB_TEST(reads_go_to_the_leader_when_their_replica_is_of_no_use),
        STUB_TEST(only_plain_reads_with_enough_time_are_served_locally),
        STUB_TEST(a_lookup_times_out_before_its_earliest_request),
        STUB_TEST(a_lock_is_never_taken_for_the_one_that_displaced_it),
        STUB_TEST(only_a_view_at_or_above_the_barrier_is_recent),
        STUB_TEST(a_lagging_replica_cannot_undo_a_refusal),
        STUB_TEST(no_request_is_left_without_memory_or_at_the_end),
        STUB_TEST(a_bloom_filter_call_becomes_a_redis_command),
        STUB_TEST(commands_of_another_node_stay_as_they_are),
        STUB_TEST(an_error_after_other_replies_is_unknown),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/request_submit", tests, NULL, NULL);
}
