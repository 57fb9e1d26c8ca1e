/* tests/rpc/test_history_page.c - the format of the pages of kv.history. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "rpc/history_page.h"

/* As docs/protocol.md describes it. */
static const char documented[] = "\1\0\0\0\0\0\0\0"
                                 "\2\0\0\0\0\0\0\0"
                                 "\3\0\0\0\0\0\0\0"
                                 "\4\0\0\0\0\0\0\0"
                                 "\5\0\0\0\1"
                                 "\6\0\0\0\0\0\0\0"
                                 "\7\0\0\0\0\0\0\0"
                                 "\2\0\0\0\1\0\0kv\0";

enum {
    PAGE_BYTES = sizeof documented - 1,
    TYPE_AT = HISTORY_PAGE_HEADER_BYTES + HISTORY_PAGE_CHANGE_BYTES - 1,
};

static void encodes_and_decodes_the_documented_format(void **state)
{
    struct history_page page = {1, 2, true, 3, {4, 5}, {0}};
    struct history_page_change c = {RPC_EVENT_PUT, 6, 7, kv_bytes_str("k"),
                                    kv_bytes("v", 2)};
    struct buf b;

    (void)state;
    buf_init(&b, 1024);
    history_page_begin(&b);
    history_page_add(&b, &c);
    history_page_end(&b, &page);
    assert_true(kv_bytes_equal(buf_bytes(&b), kv_bytes(documented, PAGE_BYTES)));
    buf_close(&b);

    page = (struct history_page){0};
    c = (struct history_page_change){.type = RPC_EVENT_DEL};
    assert_true(history_page_decode(kv_bytes(documented, PAGE_BYTES), &page));
    assert_true(page.floor == 1 && page.since_ms == 2 && page.applied_rev == 3);
    assert_true(page.next.rev == 4 && page.next.skip == 5 && page.is_complete);
    assert_true(history_page_take(&page.changes, &c));
    assert_true(c.type == RPC_EVENT_PUT && c.rev == 6 && c.time_ms == 7);
    assert_true(kv_bytes_equal(c.key, kv_bytes_str("k")));
    assert_true(kv_bytes_equal(c.value, kv_bytes("v", 2)));
    assert_false(history_page_take(&page.changes, &c));
}

static void rejects_a_truncated_page_and_an_unknown_type(void **state)
{
    struct history_page page;
    char bytes[PAGE_BYTES];

    (void)state;
    for (size_t len = 0; len < PAGE_BYTES; len++) {
        assert_int_equal(history_page_decode(kv_bytes(documented, len), &page),
                         len == HISTORY_PAGE_HEADER_BYTES);
    }
    memcpy(bytes, documented, sizeof bytes);
    bytes[TYPE_AT] = RPC_EVENT_PROGRESS;
    assert_false(history_page_decode(kv_bytes(bytes, sizeof bytes), &page));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(encodes_and_decodes_the_documented_format),
        cmocka_unit_test(rejects_a_truncated_page_and_an_unknown_type),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("rpc/history_page", tests, NULL, NULL);
}
