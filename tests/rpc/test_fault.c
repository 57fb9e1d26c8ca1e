/* tests/rpc/test_fault.c - decoding when allocations fail. */
#include "tests/rpc/rpc_test.h"

#include "rpc/map.h"
#include "rpc/msg.h"
#include "rpc/pack.h"
#include "tests/lib/fault_malloc.h"

static uint32_t taken;
static uint32_t fail_at; /* 0: no allocation fails. */

static bool malloc_fails(void)
{
    return fail_at != 0 && ++taken == fail_at;
}

enum {
    PARTS = 2000 /* Exceeds a decoder's initial capacity. */
};

static void parts_put(struct buf *b)
{
    pack_array(b, PARTS);
    for (uint32_t i = 0; i < PARTS; i++) {
        pack_uint(b, i);
    }
}

/* The error carries the request's msgid, and the next request is decoded normally. */
static void an_allocation_failure_keeps_the_msgid(void **state)
{
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_error error;
    struct buf b;
    int rc;

    (void)state;
    buf_init(&b, 1 << 20);
    pack_array(&b, 4);
    pack_uint(&b, RPC_REQUEST);
    pack_uint(&b, 77);
    pack_str(&b, "kv.get");
    parts_put(&b);
    assert_int_equal(rpc_decoder_init(&d), 0);
    for (uint32_t n = 1, failed = true; failed; n++) {
        taken = 0;
        fail_at = n;
        rc = rpc_request_decode(&d, buf_bytes(&b), &q, &error);
        failed = taken >= n;
        fail_at = 0;
        assert_int_equal(rc, failed ? KV_ENOMEM : KV_EBADREQUEST);
        assert_int_equal(q.type, RPC_REQUEST);
        assert_int_equal(q.msgid, 77);
        assert_true(n > 1 || failed);
    }
    rpc_decoder_close(&d);
    buf_close(&b);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_allocation_failure_keeps_the_msgid),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("rpc/fault", tests, NULL, NULL);
}
