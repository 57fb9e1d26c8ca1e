/* tests/rpc/test_peer_time.c - the body of the frame TIME. */
#include "rpc/peer/peer_time.h"
#include "tests/rpc/spoil.h"

static struct peer_time_group groups[KV_GROUPS_MAX + 1];

static void encode(struct buf *b, uint32_t count)
{
    struct peer_time t = {UINT64_MAX, UINT64_MAX - 1, true, count, groups};

    for (uint32_t i = 0; i < count; i++) {
        groups[i] = (struct peer_time_group){
            i % KV_GROUPS_MAX, INT64_MAX, i, {UINT64_MAX, UINT64_MAX - i}, i % 2 == 0};
    }
    buf_init(b, PEER_FRAME_BYTES_MAX);
    peer_time_encode(b, &t);
}

/* Returns the decoder's result. What it accepts must encode to the same bytes. */
static int decode(const struct buf *b)
{
    struct rpc_decoder d;
    struct arena arena;
    struct peer_time t;
    struct buf again;
    int rc;

    assert_int_equal(rpc_decoder_init(&d), 0);
    arena_init(&arena, 4096, 0);
    buf_init(&again, PEER_FRAME_BYTES_MAX);
    rc = peer_time_decode(&d, buf_bytes(b), &arena, &t);
    if (rc == 0) {
        peer_time_encode(&again, &t);
        assert_int_equal(again.len, b->len);
        assert_memory_equal(again.data, b->data, b->len);
    }
    buf_close(&again);
    arena_close(&arena);
    rpc_decoder_close(&d);
    return rc;
}

static void a_body_has_up_to_all_groups(void **state)
{
    static const uint32_t counts[] = {0, KV_GROUPS_MAX, KV_GROUPS_MAX + 1};
    struct buf b;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(counts); i++) {
        encode(&b, counts[i]);
        assert_int_equal(decode(&b), counts[i] <= KV_GROUPS_MAX ? 0 : KV_ETOOLARGE);
        buf_close(&b);
    }
}

static void a_body_with_one_wrong_type_is_refused(void **state)
{
    char field[SPOIL_FIELD_BYTES];
    struct buf whole, b;
    uint32_t n = 0;

    (void)state;
    encode(&whole, 2);
    buf_init(&b, PEER_FRAME_BYTES_MAX);
    while (spoil(buf_bytes(&whole), n, &b, field)) {
        assert_int_equal(decode(&b), KV_EPROTO);
        n++;
    }
    assert_int_equal(n, 5 + 2 * 7);
    buf_close(&b);
    buf_close(&whole);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_body_has_up_to_all_groups),
        cmocka_unit_test(a_body_with_one_wrong_type_is_refused),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("rpc/peer_time", tests, NULL, NULL);
}
