/* tests/server/request/test_conn_rpc.c - framing and refusal of MessagePack-RPC
 * messages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/reply.h"
#include "rpc/request.h"
#include "server/request/conn_rpc.h"

static void get_add(struct buf *b, uint32_t msgid)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_GET, msgid);
    q.key = kv_bytes_str("a key that is longer than any head");
    rpc_request_encode(b, &q);
    assert_int_equal(b->error, 0);
}

/* Returns the msgid for an error reply, or 0 if no reply is possible. */
static uint32_t refused(const struct conn_rpc *r)
{
    struct rpc_decoder d;
    struct rpc_reply reply = {0};
    struct buf out;

    buf_init(&out, 4096);
    conn_rpc_refuse(r, KV_EBUSY, "later", &out);
    if (out.len > 0) {
        assert_int_equal(rpc_decoder_init(&d), 0);
        assert_int_equal(rpc_reply_decode(&d, buf_bytes(&out), RPC_KV_GET, &reply), 0);
        assert_int_equal(reply.error, KV_EBUSY);
        assert_true(kv_bytes_equal(reply.error_detail, kv_bytes_str("later")));
        rpc_decoder_close(&d);
    }
    buf_close(&out);
    return reply.msgid;
}

static void finds_each_message_in_pieces_of_any_size(void **state)
{
    struct buf b;
    size_t one;

    (void)state;
    buf_init(&b, 4096);
    get_add(&b, 70001);
    one = b.len;
    get_add(&b, 70002);
    for (size_t piece = 1; piece <= b.len; piece++) {
        struct conn_rpc r;
        size_t at = 0, found = 0, part;

        conn_rpc_init(&r);
        while (at < b.len) {
            size_t len = KV_MIN(piece, b.len - at);
            int rc = conn_rpc_feed(&r, b.data + at, len, &part);

            if (rc == KV_EAGAIN) {
                at += len;
                assert_int_equal(conn_rpc_seen(&r), at - found * one);
                continue;
            }
            assert_int_equal(rc, 0);
            at += part;
            found++;
            assert_int_equal(at, found * one);
            assert_int_equal(refused(&r), 70000 + found);
        }
        assert_int_equal(found, 2);
    }
    buf_close(&b);
}

static void only_a_known_request_is_refused(void **state)
{
    struct conn_rpc r;
    struct buf b;
    size_t part;

    (void)state;
    buf_init(&b, 4096);
    get_add(&b, 70001);
    conn_rpc_init(&r);
    assert_int_equal(conn_rpc_feed(&r, b.data, 1, &part), KV_EAGAIN);
    assert_int_equal(refused(&r), 0);
    assert_int_equal(conn_rpc_feed(&r, b.data + 1, 9, &part), KV_EAGAIN);
    assert_int_equal(refused(&r), 70001);
    buf_close(&b);
}

static void knows_requests_notifications_and_others(void **state)
{
    static const uint8_t note[] = {0x93, 2, 0xa1, 'x', 0x90};
    static const uint8_t response[] = {0x94, 1, 7, 0xc0, 0xc0};
    bool is_request = false;
    struct buf b;

    (void)state;
    buf_init(&b, 4096);
    get_add(&b, 1);
    assert_int_equal(conn_rpc_check(buf_bytes(&b), &is_request), 0);
    assert_true(is_request);
    assert_int_equal(conn_rpc_check(kv_bytes(note, sizeof note), &is_request), 0);
    assert_false(is_request);
    assert_int_equal(conn_rpc_check(kv_bytes(response, sizeof response), &is_request),
                     KV_EPROTO);
    buf_close(&b);
}

static void identifies_other_protocols_by_their_first_bytes(void **state)
{
    static const struct {
        const char *bytes, *word;
    } rows[] = {
        {"\x16\x03\x01\x02", "TLS"},  {"GET / HTTP/1.1", "HTTP"},
        {"PRI * HTTP/2.0", "gRPC"},   {"PROXY TCP4", "PROXY"},
        {"hello", "MessagePack-RPC"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct conn_rpc r;
        size_t part;

        conn_rpc_init(&r);
        assert_int_equal(conn_rpc_feed(&r, (const uint8_t *)rows[i].bytes,
                                       strlen(rows[i].bytes), &part),
                         KV_EPROTO);
        assert_non_null(strstr(conn_rpc_guess_protocol(&r), rows[i].word));
        assert_true(conn_rpc_why(&r)[0] != '\0');
        assert_int_equal(refused(&r), 0);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(finds_each_message_in_pieces_of_any_size),
        cmocka_unit_test(only_a_known_request_is_refused),
        cmocka_unit_test(knows_requests_notifications_and_others),
        cmocka_unit_test(identifies_other_protocols_by_their_first_bytes),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/conn_rpc", tests, NULL, NULL);
}
