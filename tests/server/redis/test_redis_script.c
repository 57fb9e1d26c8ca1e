/* tests/server/redis/test_redis_script.c - EVALSHA in a MULTI, on a cluster. */
#include "tests/lib/node_fixture.h"

/* Calls a loaded script of 3 KB `count` times in a MULTI. Returns all replies. */
static const char *multi_of_scripts(struct net *net, struct net_client *c,
                                    uint32_t count)
{
    char name[41];

    say(net, c, "del k\nscript load \"return redis.call('incr', 'k')%3000s\"\n", "");
    (void)hear(net, c, 1);
    (void)snprintf(name, sizeof name, "%s", hear(net, c, 1));
    say(net, c, "multi\n");
    for (uint32_t i = 0; i < count; i++) {
        say(net, c, "evalsha %s 1 k\n", name);
    }
    (void)hear(net, c, count + 1);
    return ask(net, c, "exec");
}

static void a_multi_carries_each_script_once(void **state)
{
    struct net *net = *state;
    uint32_t leader = leader_of(net, "k");
    struct net_client *c = net_connect(net, follower_of(net, "k"));

    assert_has(multi_of_scripts(net, c, 600), "*600 :1 :2");
    net_kill(net, leader);
    net_run_ms(net, 3000);
    assert_has(multi_of_scripts(net, c, 600), "*600 :1 :2");
}

/* A MULTI block remembers the names of 256 scripts. */
static void a_multi_repeats_the_text_of_further_scripts(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char names[258][41], want[4096] = "*516";
    size_t count = KV_ARRAY_COUNT(names), len = strlen(want);

    for (size_t i = 0; i < count; i++) {
        say(net, c, "script load \"return %128zu\"\n", i);
        (void)snprintf(names[i], sizeof names[i], "%s", hear(net, c, 1));
    }
    assert_asks(c, "multi", "+OK");
    for (size_t i = 0; i < 2 * count; i++) {
        say(net, c, "evalsha %s 1 k\n", names[i % count]);
        len += (size_t)snprintf(want + len, sizeof want - len, " :%zu", i % count);
    }
    assert_no_errors(net, c, 2 * KV_ARRAY_COUNT(names));
    assert_string_equal(ask(net, c, "exec"), want);
}

REDIS_TESTS_MAIN(REDIS_TEST(a_multi_carries_each_script_once),
                 ALONE_TEST(a_multi_repeats_the_text_of_further_scripts))
