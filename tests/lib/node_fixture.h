/* tests/lib/node_fixture.h - a running node_net cluster with Redis clients.
 *
 * Replies are compared as one line of space-separated items. A bulk string appears as
 * its text, nil as "_", and everything else as on the wire: "*2 a :1".
 *
 * Functions fail the current cmocka test on any unexpected error.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_LIB_NODE_FIXTURE_H
#define KV_TESTS_LIB_NODE_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "rpc/slot.h"
#include "server/redis/redis_internal.h"
#include "tests/lib/node_net.h"

enum {
    NODES = 3,
    GROUPS = 4,
    RETENTION_MS = 5000,
    PATIENCE_MS = 20000,
};

/* ---- setup; the cmocka state is a struct net ---- */

/* NODES nodes with GROUPS groups. */
int setup(void **state);
/* One node with two groups. */
int setup_alone(void **state);
int teardown(void **state);

#define REDIS_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
#define ALONE_TEST(name) cmocka_unit_test_setup_teardown(name, setup_alone, teardown)

#define REDIS_TESTS_MAIN(...)                             \
    int main(int argc, char **argv)                       \
    {                                                     \
        const struct CMUnitTest tests[] = {__VA_ARGS__};  \
                                                          \
        if (argc > 1) {                                   \
            cmocka_set_test_filter(argv[1]);              \
        }                                                 \
        return cmocka_run_group_tests(tests, NULL, NULL); \
    }

/* The key's group, the node that leads it, and another node. */
uint32_t group_of(struct net *net, const char *key);
uint32_t leader_of(struct net *net, const char *key);
uint32_t follower_of(struct net *net, const char *key);

/* ---- commands ---- */

/* Sends inline commands, each terminated by a newline. */
KV_PRINTF(3, 4)
void say(struct net *net, struct net_client *c, const char *format, ...);
/* Sends a command with a key and a value of `bytes` bytes. */
void say_large(struct net *net, struct net_client *c, const char *command,
               const char *key, size_t bytes);
/* Sends a step (node_transcript.h) in one write. Returns the number of commands. */
uint32_t send_step(struct net *net, struct net_client *c, const char *step);
/* Sends newline-separated commands in one write and returns all replies, as hear(). */
const char *ask(struct net *net, struct net_client *c, const char *lines);

/* ---- replies ---- */

/* For net_run_until(): has the client `ctx` received a whole RESP reply? */
bool has_answer(struct net *net, void *ctx);
/* Waits for the next reply and returns its bytes, valid until the network runs. */
struct kv_bytes hear_raw(struct net *net, struct net_client *c);
/* Waits for `count` replies and returns them as a line, valid until the next call. */
const char *hear(struct net *net, struct net_client *c, uint32_t count);
/* Consumes `count` replies. */
void assert_no_errors(struct net *net, struct net_client *c, uint32_t count);
KV_PRINTF(2, 3)
void assert_formatted(const char *got, const char *format, ...);

#define assert_asks(c, lines, want) assert_string_equal(ask(net, c, lines), want)

#define assert_has(text, part)                         \
    do {                                               \
        const char *text_ = (text);                    \
        if (strstr(text_, part) == NULL) {             \
            fail_msg("no \"%s\" in: %s", part, text_); \
        }                                              \
    } while (0)

#endif
