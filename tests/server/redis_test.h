/* tests/server/redis_test.h - Redis clients of whole nodes, for the tests of the door.
 *
 * Answers are compared as one line: items with a blank between them, a bulk string as
 * its text, everything else as it travels: "*2 a :1", "_" for nil.
 */
#ifndef KV_TESTS_SERVER_REDIS_TEST_H
#define KV_TESTS_SERVER_REDIS_TEST_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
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

static inline int setup(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = NODES, .groups = GROUPS, .replicas = 3});

    for (uint32_t id = 1; id <= NODES; id++) {
        net->nodes[id].config.memory_bytes_max = (size_t)256 * 1024 * 1024;
        net->nodes[id].config.limits.retention_ms = RETENTION_MS;
    }
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, PATIENCE_MS));
    net_run_ms(net, 500);
    *state = net;
    return 0;
}

static inline int teardown(void **state)
{
    net_free(*state);
    return 0;
}

/* Sends inline commands; each ends with a newline. */
KV_PRINTF(3, 4)
static inline void say(struct net *net, struct net_client *c, const char *format, ...)
{
    char text[4096];
    va_list args;

    va_start(args, format);
    assert_true((size_t)vsnprintf(text, sizeof text, format, args) < sizeof text);
    va_end(args);
    net_send(net, c, text, strlen(text));
}

/* Sends a command whose last argument is so many bytes. */
static inline void say_large(struct net *net, struct net_client *c, const char *command,
                             const char *key, size_t bytes)
{
    struct buf b;
    struct resp_out out = {.buf = &b};
    char head[RESP_NUMBER_BYTES];

    buf_init(&b, bytes + 4096);
    resp_list(out, RESP_ARRAY, 3);
    resp_str(out, command);
    resp_str(out, key);
    resp_line(out, '$', resp_print_int((int64_t)bytes, head));
    memset(buf_reserve(&b, bytes), 'x', bytes);
    buf_append(&b, "\r\n", 2);
    for (size_t at = 0; at < b.len; at += 65536) {
        net_send(net, c, b.data + at, KV_MIN(b.len - at, (size_t)65536));
    }
    buf_close(&b);
}

static inline bool has_answer(struct net *net, void *ctx)
{
    const struct net_client *c = ctx;
    struct kv_bytes rest = kv_bytes(c->in.data, c->in.len);

    (void)net;
    rest = c->at == 0 ? rest : kv_bytes(rest.data + c->at, rest.len - c->at);
    return rest.len > 0 && resp_skip(&rest);
}

/* The next answer as it travels; valid until time passes. */
static inline struct kv_bytes hear_raw(struct net *net, struct net_client *c)
{
    struct kv_bytes rest, answer;

    assert_true(has_answer(net, c) || net_run_until(net, has_answer, c, PATIENCE_MS));
    answer = rest = kv_bytes(c->in.data + c->at, c->in.len - c->at);
    assert_true(resp_skip(&rest));
    answer.len -= rest.len;
    c->at += answer.len;
    return answer;
}

/* The next `count` answers as a line; valid until the next call. */
static inline const char *hear(struct net *net, struct net_client *c, uint32_t count)
{
    static char line[64 * 1024];
    size_t len = 0;

    line[0] = '\0';
    while (count-- > 0) {
        struct kv_bytes answer = hear_raw(net, c);
        struct resp_item item;

        while (answer.len > 0 && resp_next(&answer, &item)) {
            len += (size_t)snprintf(line + len, sizeof line - len, "%s%.*s%.*s",
                                    len > 0 ? " " : "", item.type != '$', &item.type,
                                    item.type == '_' ? 0 : (int)item.text.len,
                                    (const char *)item.text.data);
            assert_true(len < sizeof line);
        }
    }
    return line;
}

/* Sends commands in one piece, and returns the answers to all. */
static inline const char *ask(struct net *net, struct net_client *c, const char *lines)
{
    uint32_t count = 1;

    for (const char *at = strchr(lines, '\n'); at != NULL; at = strchr(at + 1, '\n')) {
        count++;
    }
    say(net, c, "%s\n", lines);
    return hear(net, c, count);
}

#define assert_asks(c, lines, want) assert_string_equal(ask(net, c, lines), want)

#define assert_has(text, part)                         \
    do {                                               \
        const char *text_ = (text);                    \
        if (strstr(text_, part) == NULL) {             \
            fail_msg("no \"%s\" in: %s", part, text_); \
        }                                              \
    } while (0)

static inline uint32_t group_of(struct net *net, const char *key)
{
    uint32_t id = net->nodes[1].up ? 1 : 2;

    return net->nodes[id].node->map.slots[slot_of(kv_bytes_str(key))];
}

static inline uint32_t leader_of(struct net *net, const char *key)
{
    return net_leader(net, group_of(net, key));
}

static inline uint32_t follower_of(struct net *net, const char *key)
{
    return leader_of(net, key) % NODES + 1;
}

#define REDIS_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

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

#endif
