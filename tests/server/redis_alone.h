/* tests/server/redis_alone.h - a cluster of one node, and pipelines of any size. */
#ifndef KV_TESTS_SERVER_REDIS_ALONE_H
#define KV_TESTS_SERVER_REDIS_ALONE_H

#include "tests/server/redis_test.h"
#include "tests/server/eval_golden.h"

static inline int setup_alone(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 1, .groups = 2, .replicas = 1});

    net->nodes[1].config.memory_bytes_max = (size_t)256 * 1024 * 1024;
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, PATIENCE_MS));
    net_run_ms(net, 500);
    *state = net;
    return 0;
}

#define ALONE_TEST(name) cmocka_unit_test_setup_teardown(name, setup_alone, teardown)

/* Commands as a step of eval_golden.h has them, in one piece. Returns how many. */
static inline uint32_t tell(struct net *net, struct net_client *c, const char *step)
{
    struct buf expanded, b;
    uint32_t count;

    buf_init(&expanded, BOOK_BYTES);
    buf_init(&b, BOOK_BYTES);
    book_expand(&expanded, step);
    count = book_commands(&b, (const char *)expanded.data);
    net_send(net, c, b.data, b.len);
    buf_close(&expanded);
    buf_close(&b);
    return count;
}

/* Of so many answers none is an error. */
static inline void hear_well(struct net *net, struct net_client *c, uint32_t count)
{
    while (count-- > 0) {
        assert_int_not_equal(hear_raw(net, c).data[0], '-');
    }
}

KV_PRINTF(2, 3)
static inline void assert_is(const char *got, const char *format, ...)
{
    char want[2048];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(want, sizeof want, format, args);
    va_end(args);
    assert_string_equal(got, want);
}

#endif
