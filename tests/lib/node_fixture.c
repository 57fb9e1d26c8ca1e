/* tests/lib/node_fixture.c - cluster setup and Redis clients. */
#include "tests/lib/node_fixture.h"

#include "tests/lib/node_transcript.h"

int setup(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = NODES, .groups = GROUPS, .replicas = 3});

    for (uint32_t id = 1; id <= NODES; id++) {
        net->nodes[id].config.memory_bytes_max = (size_t)256 * 1024 * 1024;
        net->nodes[id].config.limits.retention_ms = RETENTION_MS;
    }
    net_start_ready(net);
    net_run_ms(net, 500);
    *state = net;
    return 0;
}

int teardown(void **state)
{
    net_free(*state);
    return 0;
}

void say(struct net *net, struct net_client *c, const char *format, ...)
{
    char text[4096];
    va_list args;

    va_start(args, format);
    assert_true((size_t)vsnprintf(text, sizeof text, format, args) < sizeof text);
    va_end(args);
    net_send(net, c, text, strlen(text));
}

void say_large(struct net *net, struct net_client *c, const char *command,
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

bool has_answer(struct net *net, void *ctx)
{
    const struct net_client *c = ctx;
    struct kv_bytes rest = kv_bytes(c->in.data, c->in.len);

    (void)net;
    rest = c->at == 0 ? rest : kv_bytes(rest.data + c->at, rest.len - c->at);
    return rest.len > 0 && resp_skip(&rest);
}

struct kv_bytes hear_raw(struct net *net, struct net_client *c)
{
    struct kv_bytes rest, answer;

    assert_true(has_answer(net, c) || net_run_until(net, has_answer, c, PATIENCE_MS));
    answer = rest = kv_bytes(c->in.data + c->at, c->in.len - c->at);
    assert_true(resp_skip(&rest));
    answer.len -= rest.len;
    c->at += answer.len;
    return answer;
}

const char *hear(struct net *net, struct net_client *c, uint32_t count)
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

const char *ask(struct net *net, struct net_client *c, const char *lines)
{
    uint32_t count = 1;

    for (const char *at = strchr(lines, '\n'); at != NULL; at = strchr(at + 1, '\n')) {
        count++;
    }
    say(net, c, "%s\n", lines);
    return hear(net, c, count);
}

uint32_t group_of(struct net *net, const char *key)
{
    return net_group_of(net, key);
}

uint32_t leader_of(struct net *net, const char *key)
{
    return net_leader(net, group_of(net, key));
}

uint32_t follower_of(struct net *net, const char *key)
{
    return leader_of(net, key) % NODES + 1;
}

int setup_alone(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 1, .groups = 2, .replicas = 1});

    net->nodes[1].config.memory_bytes_max = (size_t)256 * 1024 * 1024;
    net_start_ready(net);
    net_run_ms(net, 500);
    *state = net;
    return 0;
}

uint32_t send_step(struct net *net, struct net_client *c, const char *step)
{
    struct buf expanded, b;
    uint32_t count;

    buf_init(&expanded, STEP_BYTES_MAX);
    buf_init(&b, STEP_BYTES_MAX);
    step_expand(&expanded, step);
    count = step_encode(&b, (const char *)expanded.data);
    net_send(net, c, b.data, b.len);
    buf_close(&expanded);
    buf_close(&b);
    return count;
}

void assert_no_errors(struct net *net, struct net_client *c, uint32_t count)
{
    while (count-- > 0) {
        assert_int_not_equal(hear_raw(net, c).data[0], '-');
    }
}

void assert_formatted(const char *got, const char *format, ...)
{
    char want[2048];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(want, sizeof want, format, args);
    va_end(args);
    assert_string_equal(got, want);
}
