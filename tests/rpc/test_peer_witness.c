/* tests/rpc/test_peer_witness.c - the body of WITNESS, and its limits. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/peer/peer_witness.h"

enum {
    MOST = PEER_WITNESS_ENTRIES_MAX,
};

static void a_body_is_decoded_only_within_its_limits(void **state)
{
    static const uint8_t digests[(MOST + 1) * PEER_WITNESS_DIGEST_BYTES] = {7};
    static const struct {
        struct peer_witness w;
        int want;
    } rows[] = {
        {{0, PEER_WITNESS_ASK, 1, 1, {digests, 0}}, 0},
        {{1, PEER_WITNESS_DISPUTE, 1, MOST, {digests, 0}}, 0},
        {{KV_GROUPS_MAX - 1, PEER_WITNESS_REPORT, INT64_MAX, 2, {digests, 8}}, 0},
        {{KV_GROUPS_MAX, PEER_WITNESS_ASK, 1, 1, {digests, 0}}, KV_EPROTO},
        {{1, PEER_WITNESS_PREVIEW - 1, 1, 1, {digests, 0}}, KV_EPROTO},
        {{1, PEER_WITNESS_PREVIEW, 1, 5, {digests, 12}}, 0},
        {{1, PEER_WITNESS_PREVIEW, 1, 1, {digests, 12 + 3 * 8}}, 0},
        {{1, PEER_WITNESS_PREVIEW, 1, 1, {digests, 4}}, KV_EPROTO},
        {{1, PEER_WITNESS_PREVIEW, 1, 1, {digests, 12 + 4}}, KV_EPROTO},
        {{1, PEER_WITNESS_PREVIEW + 1, 1, 1, {digests, 0}}, KV_EPROTO},
        {{1, PEER_WITNESS_ASK, 0, 1, {digests, 0}}, KV_EPROTO},
        {{1, PEER_WITNESS_ASK, UINT64_MAX, 1, {digests, 0}}, KV_EPROTO},
        {{1, PEER_WITNESS_ASK, 1, 0, {digests, 0}}, KV_EPROTO},
        {{1, PEER_WITNESS_ASK, 1, 1, {digests, 4}}, KV_EPROTO},
        {{1, PEER_WITNESS_REPORT, 1, 2, {digests, 7}}, KV_EPROTO},
        {{1, PEER_WITNESS_REPORT, 1, MOST + 1, {digests, sizeof digests}}, KV_EPROTO},
    };
    struct rpc_decoder d;
    struct buf b;

    (void)state;
    assert_int_equal(rpc_decoder_init(&d), 0);
    buf_init(&b, PEER_FRAME_BYTES_MAX);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct peer_witness *w = &rows[i].w;
        struct peer_witness back = {0};

        buf_reset(&b);
        peer_witness_encode(&b, w);
        assert_int_equal(peer_witness_decode(&d, buf_bytes(&b), &back), rows[i].want);
        assert_true(rows[i].want != 0 ||
                    (back.group == w->group && back.verb == w->verb &&
                     back.first == w->first && back.count == w->count &&
                     kv_bytes_equal(back.digests, w->digests)));
    }
    buf_close(&b);
    rpc_decoder_close(&d);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_body_is_decoded_only_within_its_limits),
    };

    return cmocka_run_group_tests_name("rpc/peer_witness", tests, NULL, NULL);
}
