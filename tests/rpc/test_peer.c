/* tests/rpc/test_peer.c - frames and the bodies that are not Raft's. */
#include "tests/rpc/spoil.h"

#include "common/base/err.h"
#include "rpc/pack.h"
#include "rpc/peer/peer_generation.h"
#include "rpc/peer/peer_ping.h"
#include "rpc/peer/peer_read_index.h"
#include "rpc/peer/peer_tunnel.h"

#define BYTES(text) kv_bytes((text), sizeof(text) - 1)

static const struct peer_head head = {.kind = PEER_FORWARD,
                                      .flags = 0x0102,
                                      .cluster = 0x1112131415161718u,
                                      .from = 1,
                                      .to = 2,
                                      .boot_nonce = 0x2122232425262728u,
                                      .incarnation = 0x3132333435363738u};

struct fixture {
    struct buf b;
    struct rpc_decoder decoder;
    struct arena arena;
    struct peer_frame frame;
    size_t need;
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);

    assert_non_null(f);
    buf_init(&f->b, 2 * PEER_FRAME_BYTES_MAX);
    assert_int_equal(rpc_decoder_init(&f->decoder), 0);
    arena_init(&f->arena, 64 * 1024, 4 << 20);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    buf_close(&f->b);
    rpc_decoder_close(&f->decoder);
    arena_close(&f->arena);
    free(f);
    return 0;
}

/* Puts one frame with this body into the buffer. */
static void frame_of(struct fixture *f, struct kv_bytes body)
{
    size_t mark = peer_frame_begin(&f->b, &head);

    buf_append_bytes(&f->b, body);
    assert_int_equal(peer_frame_end(&f->b, mark), 0);
}

static void a_frame_comes_back_as_it_was(void **state)
{
    struct fixture *f = *state;

    frame_of(f, BYTES("body"));
    assert_int_equal(f->b.len, PEER_HEAD_BYTES + 4);
    assert_int_equal(peer_frame_decode(f->b.data, f->b.len, &f->frame, &f->need), 0);
    assert_int_equal(f->frame.head.kind, head.kind);
    assert_int_equal(f->frame.head.flags, head.flags);
    assert_true(f->frame.head.cluster == head.cluster);
    assert_int_equal(f->frame.head.from, head.from);
    assert_int_equal(f->frame.head.to, head.to);
    assert_true(f->frame.head.boot_nonce == head.boot_nonce);
    assert_true(f->frame.head.incarnation == head.incarnation);
    test_assert_text(f->frame.body, "body");
    assert_int_equal(f->frame.frame_bytes, f->b.len);
}

/* The layout is a promise to other versions. */
static void has_the_documented_layout(void **state)
{
    static const uint8_t want[] = {
        'K',  'V',  'P',  '1',  1,    3,    2,    1,    4,    0,    0,    0,    0xa6,
        0x40, 0x18, 0x22, 0x18, 0x17, 0x16, 0x15, 0x14, 0x13, 0x12, 0x11, 1,    0,
        0,    0,    2,    0,    0,    0,    0x28, 0x27, 0x26, 0x25, 0x24, 0x23, 0x22,
        0x21, 0x38, 0x37, 0x36, 0x35, 0x34, 0x33, 0x32, 0x31, 'b',  'o',  'd',  'y'};
    struct fixture *f = *state;

    frame_of(f, BYTES("body"));
    assert_int_equal(f->b.len, sizeof want);
    assert_memory_equal(f->b.data, want, sizeof want);
}

static void frames_stand_one_behind_the_other(void **state)
{
    struct fixture *f = *state;
    size_t at = 0;

    frame_of(f, BYTES("one"));
    frame_of(f, BYTES(""));
    frame_of(f, BYTES("three"));
    for (int i = 0; i < 3; i++) {
        static const char *const bodies[] = {"one", "", "three"};

        assert_int_equal(
            peer_frame_decode(f->b.data + at, f->b.len - at, &f->frame, &f->need), 0);
        test_assert_text(f->frame.body, bodies[i]);
        at += f->frame.frame_bytes;
    }
    assert_int_equal(at, f->b.len);
}

static void asks_for_the_bytes_that_are_missing(void **state)
{
    struct fixture *f = *state;

    frame_of(f, BYTES("some body"));
    for (size_t cut = 0; cut < f->b.len; cut++) {
        uint8_t *copy = test_copy(f->b.data, cut);

        assert_int_equal(peer_frame_decode(copy, cut, &f->frame, &f->need), KV_EAGAIN);
        assert_int_equal(f->need, cut < PEER_HEAD_BYTES ? PEER_HEAD_BYTES : f->b.len);
        free(copy);
    }
}

/* A changed bit anywhere is noticed, or (in the length) leaves the frame incomplete. */
static void notices_every_single_flipped_bit(void **state)
{
    struct fixture *f = *state;

    frame_of(f, BYTES("some body"));
    for (size_t bit = 0; bit < 8 * f->b.len; bit++) {
        uint8_t *copy = test_copy(f->b.data, f->b.len);
        int rc;

        copy[bit / 8] ^= (uint8_t)(1u << (bit % 8));
        rc = peer_frame_decode(copy, f->b.len, &f->frame, &f->need);
        assert_int_not_equal(rc, 0);
        if (rc == KV_EAGAIN) {
            assert_in_range(bit / 8, 8, 11);
        }
        free(copy);
    }
}

static void judges_the_length_before_it_waits_for_the_body(void **state)
{
    struct fixture *f = *state;

    frame_of(f, BYTES(""));
    kv_put_u32le(f->b.data + 8, KV_PEER_BODY_BYTES_MAX);
    assert_int_equal(peer_frame_decode(f->b.data, f->b.len, &f->frame, &f->need),
                     KV_EAGAIN);
    assert_int_equal(f->need, PEER_FRAME_BYTES_MAX);
    kv_put_u32le(f->b.data + 8, KV_PEER_BODY_BYTES_MAX + 1);
    assert_int_equal(peer_frame_decode(f->b.data, f->b.len, &f->frame, &f->need),
                     KV_ETOOLARGE);
    kv_put_u32le(f->b.data + 8, UINT32_MAX);
    assert_int_equal(peer_frame_decode(f->b.data, f->b.len, &f->frame, &f->need),
                     KV_ETOOLARGE);
}

static void sends_strangers_away(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(
        peer_frame_decode((const uint8_t *)"GET / HTTP/1.1", 14, &f->frame, &f->need),
        KV_EPROTO);
    assert_int_equal(
        peer_frame_decode((const uint8_t *)"\x94\0\1\xa5", 4, &f->frame, &f->need),
        KV_EPROTO);
    frame_of(f, BYTES(""));
    f->b.data[4] = PEER_VERSION + 1;
    assert_int_equal(peer_frame_decode(f->b.data, f->b.len, &f->frame, &f->need),
                     KV_EFORMAT);
    f->b.data[4] = PEER_VERSION;
    f->b.data[5] = 0;
    assert_int_equal(peer_frame_decode(f->b.data, f->b.len, &f->frame, &f->need),
                     KV_EPROTO);
    f->b.data[5] = PEER_KINDS_END;
    assert_int_equal(peer_frame_decode(f->b.data, f->b.len, &f->frame, &f->need),
                     KV_EPROTO);
}

static void takes_a_frame_that_grew_too_large_out_again(void **state)
{
    static uint8_t large[KV_PEER_BODY_BYTES_MAX + 1];
    struct fixture *f = *state;
    size_t mark;

    frame_of(f, BYTES("kept"));
    mark = peer_frame_begin(&f->b, &head);
    buf_append(&f->b, large, sizeof large);
    assert_int_equal(peer_frame_end(&f->b, mark), KV_ETOOLARGE);
    assert_int_equal(f->b.len, PEER_HEAD_BYTES + 4);

    mark = peer_frame_begin(&f->b, &head);
    buf_append(&f->b, large, KV_PEER_BODY_BYTES_MAX);
    assert_int_equal(peer_frame_end(&f->b, mark), 0);
    f->b.len = mark;

    mark = peer_frame_begin(&f->b, &head);
    buf_append(&f->b, large, sizeof large);
    buf_append(&f->b, large, sizeof large);
    assert_int_equal(peer_frame_end(&f->b, mark), KV_ENOMEM);
    assert_int_equal(f->b.len, PEER_HEAD_BYTES + 4);
    assert_int_equal(f->b.error, 0);
}

/* ---- bodies ---- */

static void hello_comes_back_as_it_was(void **state)
{
    struct fixture *f = *state;
    struct peer_hello hello = {.host = "node-1.example",
                               .client_port = 7410,
                               .peer_port = 65535,
                               .http_port = 0,
                               .zone = "",
                               .level_min = 1,
                               .level_max = 255,
                               .epoch = (UINT64_C(1) << 48) - 1};
    struct peer_hello got = {.client_port = 9};

    peer_hello_encode(&f->b, &hello);
    assert_int_equal(peer_hello_decode(&f->decoder, buf_bytes(&f->b), &got), 0);
    assert_string_equal(got.host, hello.host);
    assert_string_equal(got.zone, "");
    assert_int_equal(got.client_port, 7410);
    assert_int_equal(got.peer_port, 65535);
    assert_int_equal(got.level_min, 1);
    assert_int_equal(got.level_max, 255);
    assert_true(got.epoch == hello.epoch);

    hello.host[0] = '\n';
    buf_reset(&f->b);
    peer_hello_encode(&f->b, &hello);
    assert_int_equal(peer_hello_decode(&f->decoder, buf_bytes(&f->b), &got), KV_EPROTO);
}

/* The number `features` says which levels a node speaks, and which map it has. */
static void hello_tells_levels_and_epoch(void **state)
{
    static const struct {
        uint64_t features;
        uint8_t level_min, level_max;
        uint64_t epoch;
    } rows[] = {
        {0, 1, 1, 0}, /* kvd 0.1.0 */
        {0x0201, 1, 2, 0},
        {0x0302, 2, 3, 0},
        {0x0000000000070201, 1, 2, 7},
        {0x0105, 5, 5, 0}, /* Never less than the lowest. */
        {UINT64_MAX, 255, 255, UINT64_MAX >> 16},
    };
    struct fixture *f = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct peer_hello got;

        buf_reset(&f->b);
        pack_array(&f->b, 6);
        pack_str(&f->b, "h");
        pack_uint(&f->b, 1);
        pack_uint(&f->b, 2);
        pack_uint(&f->b, 3);
        pack_str(&f->b, "");
        pack_uint(&f->b, rows[i].features);
        assert_int_equal(peer_hello_decode(&f->decoder, buf_bytes(&f->b), &got), 0);
        assert_int_equal(got.level_min, rows[i].level_min);
        assert_int_equal(got.level_max, rows[i].level_max);
        assert_true(got.epoch == rows[i].epoch);
    }
}

static void maps_come_back_as_they_were(void **state)
{
    struct fixture *f = *state;
    struct kv_bytes got;

    peer_map_encode(&f->b, BYTES("a map"));
    assert_int_equal(peer_map_decode(&f->decoder, buf_bytes(&f->b), &got), 0);
    test_assert_text(got, "a map");
}

static void forwards_come_back_as_they_were(void **state)
{
    struct fixture *f = *state;
    struct peer_forward forward = {.id = UINT64_MAX,
                                   .deadline_ms = 4000,
                                   .request = BYTES("\x94\0\1\xa5hello\x90")};
    struct peer_forward_reply reply = {.id = 9, .tail = BYTES("\xc0\x80")};
    struct peer_forward got;
    struct peer_forward_reply got_reply;

    peer_forward_encode(&f->b, &forward);
    assert_int_equal(peer_forward_decode(&f->decoder, buf_bytes(&f->b), &got), 0);
    assert_true(got.id == UINT64_MAX);
    assert_int_equal(got.deadline_ms, 4000);
    test_assert_bytes(got.request, forward.request);
    assert_int_equal(f->b.data[0], 0x93); /* Older nodes accept only three items. */
    assert_int_equal(got.confirmation.term, 0);

    buf_reset(&f->b);
    forward.confirmation = (struct raft_confirmation){.term = 7, .from = 3};
    forward.group = KV_GROUPS_MAX - 1;
    peer_forward_encode(&f->b, &forward);
    assert_int_equal(peer_forward_decode(&f->decoder, buf_bytes(&f->b), &got), 0);
    test_assert_bytes(got.request, forward.request);
    assert_int_equal(got.confirmation.term, 7);
    assert_int_equal(got.confirmation.from, 3);
    assert_int_equal(got.group, KV_GROUPS_MAX - 1);

    buf_reset(&f->b);
    forward.group++;
    peer_forward_encode(&f->b, &forward);
    assert_int_equal(peer_forward_decode(&f->decoder, buf_bytes(&f->b), &got),
                     KV_EPROTO);
    forward.group--;

    buf_reset(&f->b);
    forward.deadline_ms = 0;
    peer_forward_encode(&f->b, &forward);
    assert_int_equal(peer_forward_decode(&f->decoder, buf_bytes(&f->b), &got),
                     KV_EPROTO);

    buf_reset(&f->b);
    peer_forward_reply_encode(&f->b, &reply);
    assert_int_equal(
        peer_forward_reply_decode(&f->decoder, buf_bytes(&f->b), &got_reply), 0);
    assert_int_equal(got_reply.id, 9);
    test_assert_bytes(got_reply.tail, reply.tail);
}

/* Bytes of a body that is encoded, decoded and encoded again. */
struct body {
    struct fixture *f;
    struct buf again;
    uint8_t bytes[KV_RESPONSE_BYTES_MAX + 1];
};

static int news_of(struct body *b, uint32_t more)
{
    struct buf *out = &b->f->b;
    struct peer_status news;
    int rc;

    pack_array(out, 6);
    pack_uint(out, UINT64_MAX);
    pack_uint(out, UINT32_MAX);
    pack_bool(out, true);
    pack_array(out, KV_GROUPS_MAX);
    for (uint32_t i = 0; i < KV_GROUPS_MAX; i++) {
        uint32_t voters = RAFT_REPLICAS_MAX + (i + 1 == KV_GROUPS_MAX ? more : 0);

        pack_array(out, 10);
        pack_uint(out, i);
        pack_uint(out, UINT32_MAX);
        pack_uint(out, RAFT_REPLICAS_MAX);
        pack_uint(out, UINT64_MAX);
        pack_uint(out, UINT64_MAX - i);
        pack_uint(out, UINT32_MAX - 1);
        pack_uint(out, UINT32_MAX - 2);
        pack_array(out, voters);
        for (uint32_t k = 0; k < voters; k++) {
            pack_uint(out, UINT32_MAX - k);
        }
        pack_uint(out, UINT64_MAX - 1);
        pack_uint(out, UINT64_MAX - 2);
    }
    pack_uint(out, UINT64_MAX - 3);
    pack_array(out, 7);
    pack_uint(out, UINT64_MAX - 4);
    pack_uint(out, PEER_MOVE_STAGES_COUNT - 1);
    pack_uint(out, PEER_MOVE_WAITS_COUNT - 1);
    pack_uint(out, UINT32_MAX);
    pack_uint(out, UINT64_MAX - 5);
    pack_uint(out, UINT32_MAX - 1);
    pack_uint(out, UINT32_MAX - 2);
    rc = peer_status_decode(&b->f->decoder, buf_bytes(out), &b->f->arena, &news);
    if (rc == 0) {
        peer_status_encode(&b->again, &news);
    }
    return rc;
}

static struct generation_report report;

static int generation_of(struct body *b, uint32_t more)
{
    int rc;

    memset(&report, 0xee, sizeof report);
    report.state = GENERATION_RESCUED;
    report.members_count = report.generation.founders_count = KV_NODES_MAX;
    report.logs_count = report.details_count = report.configs_count = KV_GROUPS_MAX;
    report.generation.starts_count = KV_GROUPS_MAX + more;
    peer_generation_encode(&b->f->b, &report);
    memset(&report, 0, sizeof report);
    rc = peer_generation_decode(&b->f->decoder, buf_bytes(&b->f->b), &report);
    peer_generation_encode(&b->again, &report);
    return rc;
}

static int tunnel_of(struct body *b, uint32_t more)
{
    struct peer_tunnel in = {PEER_TUNNEL_OPS_COUNT - 1 + more, UINT32_MAX, 7},
                       out = {0};
    int rc;

    peer_tunnel_encode(&b->f->b, &in);
    rc = peer_tunnel_decode(&b->f->decoder, buf_bytes(&b->f->b), &out);
    peer_tunnel_encode(&b->again, &out);
    return rc;
}

static int ping_of(struct body *b)
{
    struct peer_ping ping = {.stamp = UINT64_MAX,
                             .is_reply = true,
                             .is_extended = true,
                             .counters = {UINT32_MAX, 2, 3},
                             .links_count = PEER_PING_LINKS_MAX,
                             .links = {{4, UINT32_MAX, true}, {5, 6, false}},
                             .pad_bytes = PEER_PING_PAD_BYTES_MAX};
    int rc;

    peer_ping_encode(&b->f->b, &ping);
    rc = peer_ping_decode(&b->f->decoder, buf_bytes(&b->f->b), &ping);
    peer_ping_encode(&b->again, &ping);
    return rc;
}

static int hashes_of(struct body *b, uint32_t more)
{
    struct buf *out = &b->f->b;
    struct peer_hash *hashes;
    uint32_t count;
    int rc;

    pack_array(out, KV_GROUPS_MAX + more);
    for (uint32_t i = 0; i < 3 * (KV_GROUPS_MAX + more); i++) {
        if (i % 3 == 0) {
            pack_array(out, 3);
        }
        pack_uint(out, i % 3 == 0 ? KV_GROUPS_MAX - 1 : UINT64_MAX);
    }
    rc = peer_hashes_decode(&b->f->decoder, buf_bytes(out), &b->f->arena, &hashes,
                            &count);
    if (rc == 0) {
        peer_hashes_encode(&b->again, hashes, count);
    }
    return rc;
}

static int read_index_of(struct body *b, bool is_reply, uint32_t more)
{
    struct peer_read_index_reply reply = {0};
    struct peer_read_index ask = {0};
    struct buf *out = &b->f->b;
    int rc;

    pack_array(out, 2);
    pack_uint(out, UINT64_MAX);
    pack_array(out, PEER_QUESTIONS_MAX + more);
    for (uint32_t i = 0; i < PEER_QUESTIONS_MAX + more; i++) {
        if (!is_reply) {
            pack_array(out, 4);
            pack_uint(out, KV_GROUPS_MAX - 1);
            pack_uint(out, UINT32_MAX);
        }
        pack_uint(out, UINT64_MAX - i);
        if (!is_reply) {
            pack_bool(out, i % 2 == 0);
        }
    }
    if (is_reply) {
        rc = peer_read_index_reply_decode(&b->f->decoder, buf_bytes(out), &reply);
        peer_read_index_reply_encode(&b->again, &reply);
    } else {
        rc = peer_read_index_decode(&b->f->decoder, buf_bytes(out), &ask);
        peer_read_index_encode(&b->again, &ask);
    }
    return rc;
}

/* A body of this kind whose longest field has `more` bytes or items than it may have;
 * the numbers are the greatest. Returns what its decoder does. */
static int body_of(struct body *b, enum peer_kind kind, uint32_t more)
{
    struct rpc_decoder *d = &b->f->decoder;
    struct buf *out = &b->f->b;
    const uint32_t group = KV_GROUPS_MAX - 1;
    struct peer_hello hello = {0};
    struct kv_bytes request = kv_bytes(b->bytes, KV_REQUEST_BYTES_MAX + more);
    struct peer_forward forward = {
        UINT64_MAX, UINT32_MAX, request, {~0ull, ~0u}, group};
    struct peer_forward_reply reply = {
        UINT64_MAX, kv_bytes(b->bytes, KV_RESPONSE_BYTES_MAX + more)};
    struct peer_fetch fetch = {
        UINT64_MAX, UINT32_MAX, UINT64_MAX,
        UINT64_MAX, true,       kv_bytes(b->bytes, KV_RECORD_BYTES_MAX + more)};
    struct peer_quorum_ask ask = {
        UINT64_MAX, group, kv_bytes(b->bytes, KV_KEY_BYTES_MAX + more), UINT64_MAX};
    struct peer_quorum_answer answer = {
        .id = UINT64_MAX,
        .group = group,
        .replica = UINT32_MAX,
        .ok = true,
        .config = {.voters_count = 1, .voters = {UINT32_MAX}},
        .before = {.voters_count = 1, .voters = {UINT32_MAX}},
        .found = true,
        .value = kv_bytes(b->bytes, KV_VALUE_BYTES_MAX + more),
        .key_rev = UINT64_MAX};
    struct kv_bytes map = kv_bytes(b->bytes, KV_VALUE_BYTES_MAX + more);
    struct peer_state *states;
    uint32_t count;
    int rc;

    buf_reset(out);
    buf_reset(&b->again);
    switch (kind) {
    case PEER_HELLO:
        pack_array(out, 6);
        pack_str_bytes(out, kv_bytes(b->bytes + 6, KV_HOST_BYTES_MAX + more));
        pack_uint(out, UINT16_MAX);
        pack_uint(out, UINT16_MAX);
        pack_uint(out, UINT16_MAX);
        pack_str_bytes(out, kv_bytes(b->bytes + 6, KV_ZONE_BYTES_MAX));
        pack_uint(out, UINT64_MAX);
        rc = peer_hello_decode(d, buf_bytes(out), &hello);
        peer_hello_encode(&b->again, &hello);
        return rc;
    case PEER_RAFT:     /* test_peer_raft.c */
    case PEER_CHANNELS: /* RESP, which the server reads: server/peer/test_peers.c */
        return more == 0 ? 0 : KV_ETOOLARGE;
    case PEER_FORWARD:
        peer_forward_encode(out, &forward);
        rc = peer_forward_decode(d, buf_bytes(out), &forward);
        peer_forward_encode(&b->again, &forward);
        return rc;
    case PEER_FORWARD_REPLY:
        kv_put_u32be(b->bytes + 2, (uint32_t)reply.tail.len - 6);
        peer_forward_reply_encode(out, &reply);
        rc = peer_forward_reply_decode(d, buf_bytes(out), &reply);
        peer_forward_reply_encode(&b->again, &reply);
        return rc;
    case PEER_FETCH_ENTRY: /* Nothing but numbers. */
        peer_fetch_encode(out, &fetch);
        rc = peer_fetch_decode(d, buf_bytes(out), &fetch);
        peer_fetch_encode(&b->again, &fetch);
        return more == 0 ? rc : KV_EPROTO;
    case PEER_FETCH_ENTRY_REPLY:
        peer_fetch_reply_encode(out, &fetch);
        rc = peer_fetch_reply_decode(d, buf_bytes(out), &fetch);
        peer_fetch_reply_encode(&b->again, &fetch);
        return rc;
    case PEER_STATE:
        pack_array(out, KV_GROUPS_MAX + more);
        for (uint32_t i = 0; i < 4 * (KV_GROUPS_MAX + more); i++) {
            if (i % 4 == 0) {
                pack_array(out, 4);
            }
            pack_uint(out, i % 4 < 2 ? UINT32_MAX : UINT64_MAX);
        }
        rc = peer_state_decode(d, buf_bytes(out), &b->f->arena, &states, &count);
        if (rc == 0) {
            peer_state_encode(&b->again, states, count);
        }
        return rc;
    case PEER_QUORUM_ASK:
        peer_quorum_ask_encode(out, &ask);
        rc = peer_quorum_ask_decode(d, buf_bytes(out), &ask);
        peer_quorum_ask_encode(&b->again, &ask);
        return rc;
    case PEER_QUORUM_ANSWER:
        peer_quorum_answer_encode(out, &answer);
        rc = peer_quorum_answer_decode(d, buf_bytes(out), &answer);
        peer_quorum_answer_encode(&b->again, &answer);
        return rc;
    case PEER_HASHES:
        return hashes_of(b, more);
    case PEER_STATUS:
        return news_of(b, more);
    case PEER_MAP:
        peer_map_encode(out, map);
        rc = peer_map_decode(d, buf_bytes(out), &map);
        peer_map_encode(&b->again, map);
        return rc;
    case PEER_PING:
        return more == 0 ? ping_of(b) : KV_ETOOLARGE; /* It cannot be larger. */
    case PEER_TUNNEL:
        return tunnel_of(b, more);
    case PEER_GENERATION:
        return generation_of(b, more);
    case PEER_READ_INDEX:
    case PEER_READ_INDEX_REPLY:
        return read_index_of(b, kind == PEER_READ_INDEX_REPLY, more);
    case PEER_TIME:    /* test_peer_time.c */
    case PEER_WITNESS: /* test_peer_witness.c */
    case PEER_KINDS_END:
        break;
    }
    fail_msg("no such kind");
    return 0;
}

static void each_kind_of_body_has_its_limits(void **state)
{
    struct body *b = calloc(1, sizeof *b);

    assert_non_null(b);
    b->f = *state;
    buf_init(&b->again, PEER_FRAME_BYTES_MAX);
    memset(b->bytes, 'x', sizeof b->bytes);
    memcpy(b->bytes, "\xc0\xc6", 2); /* nil and bin: the tail of a reply. */
    for (int kind = PEER_HELLO; kind < PEER_KINDS_END; kind++) {
        if (kind == PEER_TIME || kind == PEER_WITNESS) {
            continue;
        }
        assert_int_equal(body_of(b, (enum peer_kind)kind, 0), 0);
        test_assert_bytes(buf_bytes(&b->again), buf_bytes(&b->f->b));
        assert_true(b->again.len <= KV_PEER_BODY_BYTES_MAX);
        assert_int_not_equal(body_of(b, (enum peer_kind)kind, 1), 0);
    }
    buf_close(&b->again);
    free(b);
}

/* What a peer says goes on to clients and into decoders. */
static void refuses_tails_that_are_no_tail(void **state)
{
    static const struct {
        const char *tail;
        size_t len;
        int want;
    } rows[] = {{"\xc0\x80", 2, 0},
                {"\xa4"
                 "BUSY"
                 "\xc0",
                 6, 0},
                {"", 0, KV_EPROTO},
                {"\xc0", 1, KV_EPROTO},
                {"\xc0\x81\xa1k", 4, KV_EPROTO},
                {"\xc0\x80\xc0", 3, KV_EPROTO},
                {"\xc0\xc1", 2, KV_EPROTO},
                {"\xc0\xdd\xff\xff\xff\xff", 6, KV_ETOOLARGE}};
    struct fixture *f = *state;

    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct peer_forward_reply reply = {.id = 1,
                                           .tail = kv_bytes(rows[i].tail, rows[i].len)};

        buf_reset(&f->b);
        peer_forward_reply_encode(&f->b, &reply);
        assert_int_equal(
            peer_forward_reply_decode(&f->decoder, buf_bytes(&f->b), &reply),
            rows[i].want);
    }
}

static void fetches_come_back_as_they_were(void **state)
{
    struct fixture *f = *state;
    struct peer_fetch fetch = {.id = 1, .group = 2, .index = 3, .hash = UINT64_MAX};
    struct peer_fetch got;

    peer_fetch_encode(&f->b, &fetch);
    assert_int_equal(peer_fetch_decode(&f->decoder, buf_bytes(&f->b), &got), 0);
    assert_int_equal(got.group, 2);
    assert_int_equal(got.index, 3);
    assert_true(got.hash == UINT64_MAX);

    buf_reset(&f->b);
    peer_fetch_reply_encode(&f->b, &fetch);
    assert_int_equal(peer_fetch_reply_decode(&f->decoder, buf_bytes(&f->b), &got), 0);
    assert_false(got.found);

    fetch.found = true;
    fetch.record = BYTES("record");
    buf_reset(&f->b);
    peer_fetch_reply_encode(&f->b, &fetch);
    assert_int_equal(peer_fetch_reply_decode(&f->decoder, buf_bytes(&f->b), &got), 0);
    assert_true(got.found);
    test_assert_text(got.record, "record");
}

static void quorum_asks_and_answers_come_back_as_they_were(void **state)
{
    struct fixture *f = *state;
    struct peer_quorum_ask ask = {.id = 1, .group = 2, .goal = 3}, got_ask;
    struct peer_quorum_answer a = {.id = 1, .group = 2, .replica = 3}, got;

    ask.key = BYTES("key");
    peer_quorum_ask_encode(&f->b, &ask);
    assert_int_equal(peer_quorum_ask_decode(&f->decoder, buf_bytes(&f->b), &got_ask),
                     0);
    assert_int_equal(got_ask.goal, 3);
    test_assert_text(got_ask.key, "key");
    ask.key = kv_bytes(NULL, 0);
    buf_reset(&f->b);
    peer_quorum_ask_encode(&f->b, &ask);
    assert_int_equal(peer_quorum_ask_decode(&f->decoder, buf_bytes(&f->b), &got_ask),
                     KV_EPROTO);

    buf_reset(&f->b);
    peer_quorum_answer_encode(&f->b, &a);
    assert_int_equal(peer_quorum_answer_decode(&f->decoder, buf_bytes(&f->b), &got), 0);
    assert_false(got.ok);
    assert_int_equal(got.replica, 3);
    a.ok = a.found = a.is_committed = true;
    a.applied = 10;
    a.pending = 11;
    a.term = 12;
    a.rev = 13;
    a.config_index = 14;
    a.before_index = 15;
    a.key_rev = 16;
    a.config = (struct raft_config){.voters_count = 2, .w = 2, .voters = {1, 3}};
    a.before = (struct raft_config){.voters_count = 1, .voters = {7}};
    a.value = BYTES("value");
    buf_reset(&f->b);
    peer_quorum_answer_encode(&f->b, &a);
    assert_int_equal(peer_quorum_answer_decode(&f->decoder, buf_bytes(&f->b), &got), 0);
    assert_true(got.ok && got.found && got.is_committed);
    assert_true(got.applied == 10 && got.pending == 11 && got.term == 12);
    assert_true(got.rev == 13 && got.config_index == 14 && got.before_index == 15);
    assert_int_equal(got.key_rev, 16);
    assert_memory_equal(&got.config, &a.config, sizeof a.config);
    assert_memory_equal(&got.before, &a.before, sizeof a.before);
    test_assert_text(got.value, "value");
}

static void states_come_back_as_they_were(void **state)
{
    struct fixture *f = *state;
    struct peer_state states[3] = {
        {.group = 1, .leader = 2, .term = 3, .applied = 4, .rev = 5},
        {.group = UINT32_MAX, .term = UINT64_MAX, .applied = UINT64_MAX},
        {0}};
    struct peer_state *got;
    uint32_t count;

    peer_state_encode(&f->b, states, 3);
    assert_int_equal(
        peer_state_decode(&f->decoder, buf_bytes(&f->b), &f->arena, &got, &count), 0);
    assert_int_equal(count, 3);
    assert_memory_equal(got, states, sizeof states);
}

static void bodies_of_wrong_shape_are_refused(void **state)
{
    static const char *const bad[] = {
        "\xdd\xff\xff\xff\xff", "\xc0",     "\x90", "\x91\x01",
        "\x94\xc0\xc0\xc0\xc0", "\x92\x01", "",     "\x96\x01\x01\x01\x01\x01\x01"};
    struct fixture *f = *state;

    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        struct kv_bytes body = kv_bytes_str(bad[i]);
        struct peer_hello hello;
        struct peer_forward forward;
        struct peer_forward_reply reply;
        struct peer_fetch fetch;
        struct peer_state *states;
        struct kv_bytes map;
        uint32_t count;

        assert_int_not_equal(peer_map_decode(&f->decoder, body, &map), 0);
        assert_int_not_equal(peer_hello_decode(&f->decoder, body, &hello), 0);
        assert_int_not_equal(peer_forward_decode(&f->decoder, body, &forward), 0);
        assert_int_not_equal(peer_forward_reply_decode(&f->decoder, body, &reply), 0);
        assert_int_not_equal(peer_fetch_decode(&f->decoder, body, &fetch), 0);
        assert_int_not_equal(peer_fetch_reply_decode(&f->decoder, body, &fetch), 0);
        if (i != 2) { /* an empty list of states is one */
            assert_int_not_equal(
                peer_state_decode(&f->decoder, body, &f->arena, &states, &count), 0);
        }
    }
}

/* What the decoder of a kind says of the fixture's buffer. */
static int decode_as(struct fixture *f, enum peer_kind kind)
{
    struct rpc_decoder *d = &f->decoder;
    struct kv_bytes body = buf_bytes(&f->b);
    struct peer_hello hello;
    struct peer_forward forward;
    struct peer_forward_reply reply;
    struct peer_fetch fetch;
    struct peer_quorum_ask ask;
    struct peer_quorum_answer answer;
    struct peer_state *states;
    struct peer_hash *hashes;
    struct kv_bytes map;
    struct peer_status news;
    uint32_t count;

    switch (kind) {
    case PEER_HELLO:
        return peer_hello_decode(d, body, &hello);
    case PEER_FORWARD:
        return peer_forward_decode(d, body, &forward);
    case PEER_FORWARD_REPLY:
        return peer_forward_reply_decode(d, body, &reply);
    case PEER_FETCH_ENTRY:
        return peer_fetch_decode(d, body, &fetch);
    case PEER_FETCH_ENTRY_REPLY:
        return peer_fetch_reply_decode(d, body, &fetch);
    case PEER_STATE:
        return peer_state_decode(d, body, &f->arena, &states, &count);
    case PEER_QUORUM_ASK:
        return peer_quorum_ask_decode(d, body, &ask);
    case PEER_QUORUM_ANSWER:
        return peer_quorum_answer_decode(d, body, &answer);
    case PEER_HASHES:
        return peer_hashes_decode(d, body, &f->arena, &hashes, &count);
    case PEER_STATUS:
        return peer_status_decode(d, body, &f->arena, &news);
    case PEER_MAP:
        return peer_map_decode(d, body, &map);
    case PEER_PING:
        return peer_ping_decode(d, body, &(struct peer_ping){0});
    case PEER_TUNNEL:
        return peer_tunnel_decode(d, body, &(struct peer_tunnel){0});
    case PEER_GENERATION:
        return peer_generation_decode(d, body, &report);
    case PEER_READ_INDEX:
        return peer_read_index_decode(d, body, &(struct peer_read_index){0});
    case PEER_READ_INDEX_REPLY:
        return peer_read_index_reply_decode(d, body,
                                            &(struct peer_read_index_reply){0});
    case PEER_RAFT: /* test_peer_raft.c */
    case PEER_CHANNELS:
    case PEER_TIME:    /* test_peer_time.c */
    case PEER_WITNESS: /* test_peer_witness.c */
    case PEER_KINDS_END:
        break;
    }
    return KV_EPROTO;
}

static void a_body_with_one_wrong_type_is_refused(void **state)
{
    struct body *b = calloc(1, sizeof *b);
    struct fixture *f = *state;
    char field[SPOIL_FIELD_BYTES];
    struct buf whole;

    assert_non_null(b);
    b->f = f;
    buf_init(&b->again, PEER_FRAME_BYTES_MAX);
    buf_init(&whole, PEER_FRAME_BYTES_MAX);
    memset(b->bytes, 'x', sizeof b->bytes);
    memcpy(b->bytes, "\xc0\xc6", 2); /* nil and bin: the tail of a reply. */
    for (int kind = PEER_HELLO; kind < PEER_KINDS_END; kind++) {
        if (kind == PEER_TIME || kind == PEER_WITNESS) {
            continue;
        }
        buf_reset(&whole);
        assert_int_equal(body_of(b, (enum peer_kind)kind, 0), 0);
        buf_append_bytes(&whole, buf_bytes(&f->b));
        for (uint32_t n = 0; n < 20 && kind != PEER_RAFT && kind != PEER_CHANNELS &&
                             spoil(buf_bytes(&whole), n, &f->b, field);
             n++) {
            if (decode_as(f, (enum peer_kind)kind) != KV_EPROTO) {
                fail_msg("value %u of kind %d is taken", n, kind);
            }
        }
    }
    buf_close(&whole);
    buf_close(&b->again);
    free(b);
}

static int status_again(struct fixture *f, const struct peer_status *sent,
                        struct peer_status *out)
{
    buf_reset(&f->b);
    peer_status_encode(&f->b, sent);
    return peer_status_decode(&f->decoder, buf_bytes(&f->b), &f->arena, out);
}

static void status_has_a_recovery_point_only_if_there_is_one(void **state)
{
    struct peer_status got, sent = {.point = {3, 4, 5}};
    struct fixture *f = *state;

    assert_int_equal(status_again(f, &sent, &got), 0);
    assert_string_equal(test_print(&f->b),
                        "[0, 0, false, [], 0, [0, 0, 0, 0, 0, 0, 0], 3, 4, 5]");
    assert_true(got.point.stamp == 3 && got.point.at_ms == 4 &&
                got.point.every_ms == 5);
    f->b.data[0]--; /* Without the last item. */
    f->b.len--;
    assert_int_equal(decode_as(f, PEER_STATUS), KV_EPROTO);
    sent.point.stamp = 0;
    assert_int_equal(status_again(f, &sent, &got), 0);
    assert_string_equal(test_print(&f->b),
                        "[0, 0, false, [], 0, [0, 0, 0, 0, 0, 0, 0]]");
}

static void status_may_end_with_a_ticket_and_a_latency(void **state)
{
    for (uint32_t i = 0; i < 8; i++) {
        struct peer_status got, sent = {.point.stamp = i & 1,
                                        .checkpoint_ticket = i & 2,
                                        .commit_ms = i & 4};

        assert_int_equal(status_again(*state, &sent, &got), 0);
        assert_int_equal(got.point.stamp, i & 1);
        assert_int_equal(got.checkpoint_ticket, i & 2);
        assert_int_equal(got.commit_ms, i & 4);
    }
}

static void status_has_the_fields_of_resharding(void **state)
{
    struct peer_status_group group = {.group = 2, .version = 7, .rev = 8};
    struct peer_status got, sent = {.epoch = 1,
                                    .groups_count = 1,
                                    .groups = &group,
                                    .stored_epoch = 9,
                                    .move = {10, 1, 2, 11, 12, 13, 14}};
    struct fixture *f = *state;
    char field[SPOIL_FIELD_BYTES];
    struct buf whole;

    assert_int_equal(status_again(f, &sent, &got), 0);
    assert_string_equal(test_print(&f->b),
                        "[1, 0, false, [[2, 0, 0, 0, 0, 0, 0, [], 7, "
                        "8]], 9, [10, 1, 2, 11, 12, 13, 14]]");
    buf_init(&whole, 4096);
    peer_status_encode(&whole, &got);
    test_assert_bytes(buf_bytes(&whole), buf_bytes(&f->b));
    for (uint32_t n = 0; spoil(buf_bytes(&whole), n, &f->b, field); n++) {
        assert_int_equal(decode_as(f, PEER_STATUS), KV_EPROTO);
    }
    /* Without the last item, and without the last two. */
    for (uint8_t items = 4; items <= 5; items++) {
        buf_reset(&f->b);
        buf_append(&f->b, whole.data, whole.len - 8 - (items == 4));
        f->b.data[0] = (uint8_t)(0x90 | items);
        assert_int_equal(decode_as(f, PEER_STATUS), KV_EPROTO);
    }
    buf_close(&whole);

    sent.move.stage = PEER_MOVE_STAGES_COUNT;
    assert_int_equal(status_again(f, &sent, &got), KV_EPROTO);
    sent.move = (struct peer_status_move){.id = 10, .wait = PEER_MOVE_WAITS_COUNT};
    assert_int_equal(status_again(f, &sent, &got), KV_EPROTO);
}

static const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    TEST(a_frame_comes_back_as_it_was),
    TEST(has_the_documented_layout),
    TEST(frames_stand_one_behind_the_other),
    TEST(asks_for_the_bytes_that_are_missing),
    TEST(notices_every_single_flipped_bit),
    TEST(judges_the_length_before_it_waits_for_the_body),
    TEST(sends_strangers_away),
    TEST(takes_a_frame_that_grew_too_large_out_again),
    TEST(hello_comes_back_as_it_was),
    TEST(hello_tells_levels_and_epoch),
    TEST(maps_come_back_as_they_were),
    TEST(forwards_come_back_as_they_were),
    TEST(each_kind_of_body_has_its_limits),
    TEST(a_body_with_one_wrong_type_is_refused),
    TEST(refuses_tails_that_are_no_tail),
    TEST(fetches_come_back_as_they_were),
    TEST(quorum_asks_and_answers_come_back_as_they_were),
    TEST(states_come_back_as_they_were),
    TEST(status_has_a_recovery_point_only_if_there_is_one),
    TEST(status_may_end_with_a_ticket_and_a_latency),
    TEST(status_has_the_fields_of_resharding),
    TEST(bodies_of_wrong_shape_are_refused),
};

TEST_MAIN("rpc/peer", tests)
