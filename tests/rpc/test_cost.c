/* tests/rpc/test_cost.c - once its buffers exist, the codec allocates no memory for a
 * put or an append, and copies no value while decoding. */
#include "tests/rpc/rpc_test.h"

#include "raft/record.h"
#include "rpc/msg.h"
#include "rpc/peer/peer.h"
#include "rpc/scan.h"
#include "tests/lib/fault_malloc.h"

static uint64_t allocations;

static bool malloc_fails(void)
{
    allocations++;
    return false;
}

static uint64_t allocations_of(void (*work)(void *ctx), void *ctx)
{
    uint64_t before;

    work(ctx);
    assert_true(allocations > 0); /* Setup has allocated, so the counter works. */
    before = allocations;
    for (int i = 0; i < 1000; i++) {
        work(ctx);
    }
    return allocations - before;
}

static void assert_borrowed(struct kv_bytes part, const struct buf *whole)
{
    assert_in_range((uintptr_t)part.data, (uintptr_t)whole->data,
                    (uintptr_t)whole->data + whole->len - part.len);
}

/* ---- a put ---- */

struct put {
    struct rpc_decoder decoder;
    struct rpc_request q;
    struct rpc_request got;
    struct rpc_error error;
    struct rpc_reply reply;
    struct buf request;
    struct buf out;
    struct scan scan;
};

static void scan_put(void *ctx)
{
    struct put *p = ctx;
    size_t used = 0;

    if (scan_feed(&p->scan, p->request.data, p->request.len, &used) != 0) {
        abort();
    }
}

static void scan_and_decode_put(void *ctx)
{
    struct put *p = ctx;

    scan_put(p);
    if (rpc_request_decode(&p->decoder, buf_bytes(&p->request), &p->got, &p->error) !=
        0) {
        abort();
    }
}

static void encode_put(void *ctx)
{
    struct put *p = ctx;

    buf_reset(&p->out);
    rpc_request_encode(&p->out, &p->q);
}

static const struct rpc_at at = {
    .group = 3, .rev = 123456, .term = 7, .node = 1, .level = RPC_LINEARIZABLE};

static void encode_put_reply(void *ctx)
{
    struct put *p = ctx;

    buf_reset(&p->out);
    rpc_reply_put(&p->out, 123456, &at, 654321);
}

static void decode_put_reply(void *ctx)
{
    struct put *p = ctx;

    if (rpc_reply_decode(&p->decoder, buf_bytes(&p->out), RPC_KV_PUT, &p->reply) != 0) {
        abort();
    }
}

static void a_put_needs_no_allocation_or_copy(void **state)
{
    static uint8_t value[256];
    struct put p = {0};

    (void)state;
    assert_int_equal(rpc_decoder_init(&p.decoder), 0);
    buf_init(&p.request, 4096);
    buf_init(&p.out, 4096);
    scan_init(&p.scan, &scan_limits_request);
    rpc_request_init(&p.q, RPC_KV_PUT, 123456);
    p.q.key = kv_bytes_str("user:0000012345");
    p.q.value = kv_bytes(value, sizeof value);
    rpc_request_encode(&p.request, &p.q);
    assert_int_equal(allocations_of(encode_put, &p), 0);
    assert_int_equal(allocations_of(scan_and_decode_put, &p), 0);
    assert_borrowed(p.got.value, &p.request);
    assert_int_equal(allocations_of(encode_put_reply, &p), 0);
    assert_int_equal(allocations_of(decode_put_reply, &p), 0);
    p.q.options.has = RPC_OPT_BIT(RPC_OPT_deadline_ms);
    p.q.options.deadline_ms = 5000;
    buf_reset(&p.request);
    rpc_request_encode(&p.request, &p.q);
    assert_int_equal(allocations_of(scan_and_decode_put, &p), 0);
    rpc_decoder_close(&p.decoder);
    buf_close(&p.request);
    buf_close(&p.out);
}

/* ---- an append ---- */

enum {
    ENTRIES = 16,
    ENTRY_BYTES = 300
};

struct append {
    struct rpc_decoder decoder;
    struct arena arena;
    struct buf out;
    struct peer_head head;
    struct peer_raft m;
    struct peer_raft *got;
    struct peer_frame frame;
    struct kv_bytes views[ENTRIES];
    uint8_t records[ENTRIES][RAFT_RECORD_HEAD_BYTES + ENTRY_BYTES];
    uint32_t count;
};

static void encode_append(void *ctx)
{
    struct append *a = ctx;
    size_t mark;

    buf_reset(&a->out);
    mark = peer_frame_begin(&a->out, &a->head);
    peer_raft_begin(&a->out, 1);
    peer_raft_encode(&a->out, &a->m);
    if (peer_frame_end(&a->out, mark) != 0) {
        abort();
    }
}

static void decode_append(void *ctx)
{
    struct append *a = ctx;
    size_t need;

    arena_reset(&a->arena);
    if (peer_frame_decode(a->out.data, a->out.len, &a->frame, &need) != 0 ||
        peer_raft_decode(&a->decoder, a->frame.body, &a->arena, &a->got, &a->count) !=
            0) {
        abort();
    }
}

static void an_append_needs_no_allocation_or_copy(void **state)
{
    static struct append a;
    static uint8_t payload[ENTRY_BYTES];

    (void)state;
    assert_int_equal(rpc_decoder_init(&a.decoder), 0);
    arena_init(&a.arena, 16 * 1024, 0);
    buf_init(&a.out, 64 * 1024);
    for (uint32_t i = 0; i < ENTRIES; i++) {
        struct raft_entry e = {.pos = {101 + i, 7},
                               .type = RAFT_ENTRY_COMMAND,
                               .payload = kv_bytes(payload, sizeof payload)};

        raft_record_encode(&e, a.records[i]);
        a.views[i] = kv_bytes(a.records[i], sizeof a.records[i]);
    }
    a.head = (struct peer_head){.kind = PEER_RAFT, .cluster = 1, .from = 1, .to = 2};
    a.m = (struct peer_raft){.group = 3,
                             .msg = {.type = RAFT_MSG_APPEND,
                                     .from = 1,
                                     .to = 2,
                                     .term = 7,
                                     .prev = {100, 7},
                                     .prev_hash = 12345678901234u,
                                     .commit = 90,
                                     .round = 1000,
                                     .entries_count = ENTRIES},
                             .records = a.views};
    assert_int_equal(allocations_of(encode_append, &a), 0);
    assert_int_equal(allocations_of(decode_append, &a), 0);
    assert_borrowed(a.got->msg.entries[ENTRIES - 1].payload, &a.out);
    a.m.msg = (struct raft_msg){.type = RAFT_MSG_HEARTBEAT,
                                .from = 1,
                                .to = 2,
                                .term = 7,
                                .commit = 90,
                                .round = 9};
    assert_int_equal(allocations_of(encode_append, &a), 0);
    assert_int_equal(allocations_of(decode_append, &a), 0);
    arena_close(&a.arena);
    rpc_decoder_close(&a.decoder);
    buf_close(&a.out);
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(a_put_needs_no_allocation_or_copy),
    cmocka_unit_test(an_append_needs_no_allocation_or_copy),
};

TEST_MAIN("rpc/cost", tests)
