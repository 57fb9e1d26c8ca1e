/* tests/clients/driver.c - executes the commands of conformance.txt with libkv.
 *
 * Clients block, unless the command use-loop precedes them. A client on the loop also
 * runs between commands, and has watches and the command `start`. The process serves
 * one scenario and is then killed, so it frees nothing. */
#include "client/kv.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <uv.h>

enum {
    LINE_BYTES = 1024,
    WORDS_MAX = 12,
    EVENTS_MAX = 16,
    LOCK_WAIT_MS = 45000,
};

struct holder {
    char name[LINE_BYTES], owner[32];
    uint64_t token;
};

struct call {
    const struct kv_result *result; /* NULL while in flight. */
    struct holder *holder;          /* For an acquire. */
};

static struct {
    uv_loop_t *loop;
    struct kv_client *client;
    struct holder holders[UINT8_MAX + 1]; /* By their first letter. */
    uint32_t owners_count;
    uint32_t burst_count; /* Calls of `burst` in flight. */
    uint32_t within_ms;   /* The current command's bound, or 0. */
    bool is_starting;     /* The current command runs in the background. */
    struct call *started; /* NULL after `start next`. */
    struct kv_watch *watch;
    bool is_watching, has_input, is_due;
    char events[EVENTS_MAX][LINE_BYTES];
    uint32_t events_count, events_read;
    uv_timer_t timer;
    char answer[LINE_BYTES];
} g;

#define ANSWER(...) ((void)snprintf(g.answer, sizeof g.answer, __VA_ARGS__), g.answer)
#define VIEW(view)  (int)(view).len, (const char *)(view).data

static bool is(const char *word, const char *text)
{
    return strcmp(word, text) == 0;
}

static uint32_t milliseconds(const char *seconds)
{
    return (uint32_t)(strtod(seconds, NULL) * 1000);
}

/* ---- calls ---- */

static const char *describe_error(const struct kv_result *r)
{
    (void)fprintf(stderr, "%s\n", r->text);
    if (r->outcome == KV_UNKNOWN) {
        return "unknown";
    }
    switch (r->error) {
    case KV_ERR_FENCED:
        return "not-applied fenced";
    case KV_ERR_DENIED:
        return "not-applied denied";
    case KV_ERR_CLOSED:
    case KV_ERR_CONNECT:
    case KV_ERR_TIMEOUT:
    case KV_ERR_NO_LEADER:
        return "not-applied unavailable";
    default:
        return ANSWER("not-applied %s", kv_errname(r->error));
    }
}

static const char *finish(const struct call *call)
{
    const struct kv_result *r;

    while (call->result == NULL || g.burst_count > 0) {
        (void)uv_run(g.loop, UV_RUN_ONCE);
    }
    r = call->result;
    if (r->error != 0) {
        return describe_error(r);
    }
    if (call->holder != NULL) {
        call->holder->token = r->token;
        return r->held ? "ok" : "not-applied locked";
    }
    switch (r->op) {
    case KV_OP_GET:
        return r->found ? ANSWER("%.*s", VIEW(r->value)) : "none";
    case KV_OP_RANGE:
        return ANSWER("%zu %.*s %.*s", r->items_count, VIEW(r->items[0].key),
                      VIEW(r->items[r->items_count - 1].key));
    case KV_OP_INCR:
        return ANSWER("%lld", (long long)r->number);
    case KV_OP_TXN:
        if (r->results_count == 0) {
            return "lost";
        }
        if (r->results[0].found && r->succeeded) { /* Of `pop`. */
            return ANSWER("%zu", r->results[0].value.len);
        }
        return r->succeeded ? ANSWER("true %lld %lld", (long long)r->results[0].number,
                                     (long long)r->results[1].number)
                            : ANSWER("false %.*s", VIEW(r->results[0].value));
    default:
        return "ok";
    }
}

static void on_result(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    (void)client;
    ((struct call *)ctx)->result = kv_result_copy(r);
    uv_stop(g.loop); /* After a timer, the loop would go on to poll. */
}

static const char *submit(struct kv_request request, struct holder *holder)
{
    static struct call calls[2];
    struct call *call = &calls[g.is_starting];

    *call = (struct call){.holder = holder};
    if (request.deadline_ms == 0) {
        request.deadline_ms = g.within_ms;
    }
    if (g.loop == NULL) {
        call->result = kv_wait(g.client, request);
    } else if (kv_start(g.client, request, on_result, call) != 0) {
        return kv_last_error(g.client);
    }
    if (g.is_starting) {
        g.started = call;
        return "ok";
    }
    return finish(call);
}

/* ---- commands ---- */

static const char *read_line(const char *dir, const char *name, char *out_line)
{
    FILE *file = fopen(ANSWER("%s/%s", dir, name), "r");
    int count;

    if (file == NULL) {
        return NULL;
    }
    count = fscanf(file, "%1023s", out_line);
    (void)fclose(file);
    return count == 1 ? out_line : NULL;
}

static const char *client_connect(const char **a)
{
    char url[LINE_BYTES];
    char secret[LINE_BYTES];
    struct kv_options options;

    kv_options_init(&options);
    options.loop = g.loop;
    options.endpoints = a[0];
    options.deadline_ms = milliseconds(a[1]);
    options.connect_ms = options.deadline_ms / 5; /* The ratio of the defaults. */
    if (is(a[2], "ordered")) {
        options.routing = KV_ROUTE_ENDPOINTS;
    } else if (a[2][0] != '\0') {
        options.tls_dir = a[2] + strlen("context=");
        options.endpoints = read_line(options.tls_dir, "url", url);
        options.secret = read_line(options.tls_dir, "secret", secret);
    }
    return kv_new(&options, &g.client) == 0 ? "ok" : "invalid";
}

static const char *transfer(const char **a)
{
    int64_t amount = strtoll(a[2], NULL, 10);
    struct kv_compare compare = kv_compare_number(kv_str(a[0]), KV_TEST_GE, amount);
    struct kv_txn_op ops[] = {
        {.op = KV_OP_INCR, .key = kv_str(a[0]), .delta = -amount},
        {.op = KV_OP_INCR, .key = kv_str(a[1]), .delta = amount},
        {.op = KV_OP_GET, .key = kv_str(a[0])},
    };
    struct kv_txn txn = {&compare, ops, ops + 2, 1, 2, 1};

    return submit(kv_transact(&txn), NULL);
}

static const char *pop(const char *key)
{
    struct kv_txn_op ops[] = {{.op = KV_OP_GET, .key = kv_str(key)},
                              {.op = KV_OP_DEL, .key = kv_str(key)}};
    struct kv_txn txn = {NULL, ops, NULL, 0, 2, 0};

    return submit(kv_transact(&txn), NULL);
}

static const char *put_size(const char **a)
{
    size_t size = strtoul(a[1], NULL, 10);
    char *value = calloc(size + 1, 1);

    memset(value, 'x', size);
    return submit(kv_put(kv_str(a[0]), kv_str(value)), NULL);
}

static const char *value_size(const char *key)
{
    const struct kv_result *r = kv_wait(g.client, kv_get(kv_str(key)));

    return r->error != 0 ? describe_error(r) : ANSWER("%zu", r->value.len);
}

/* The prefix must have a key. */
static const char *range(const char *prefix)
{
    char end[LINE_BYTES];

    (void)snprintf(end, sizeof end, "%s\xff", prefix);
    return submit(kv_range(kv_str(prefix), kv_str(end)), NULL);
}

static void on_flood(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    (void)client;
    (void)r;
    (void)ctx;
}

/* Starts gets, and ignores their results. */
static const char *flood(const char **a)
{
    for (size_t i = 0; i < strtoul(a[1], NULL, 10); i++) {
        if (kv_start(g.client, kv_get(kv_str(a[0])), on_flood, NULL) != 0) {
            return kv_last_error(g.client);
        }
    }
    return "ok";
}

static void on_burst(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    (void)client;
    (void)ctx;
    if (r->error != 0) {
        (void)describe_error(r);
        abort();
    }
    g.burst_count--;
}

static const char *burst(const char **a)
{
    for (; g.burst_count < strtoul(a[1], NULL, 10); g.burst_count++) {
        if (kv_start(g.client, kv_incr(kv_str(a[0]), 1), on_burst, NULL) != 0) {
            return kv_last_error(g.client);
        }
    }
    return submit(kv_put(kv_str("burst"), kv_str("")), NULL);
}

static const char *release(const struct holder *h)
{
    struct kv_request request = kv_lock_release(kv_str(h->name), 0);

    request.owner = kv_str(h->owner);
    return submit(request, NULL);
}

static const char *lock_command(const char *command, const char **a)
{
    struct holder *h = &g.holders[(uint8_t)a[0][0]];
    struct kv_request request;

    if (is(command, "release")) {
        return release(h);
    }
    if (is(command, "reason")) {
        const char *answer = submit(kv_lock_keepalive(kv_str(h->name), h->token), NULL);
        const char *space = strchr(answer, ' ');

        return space != NULL ? space + 1 : is(answer, "ok") ? "none" : answer;
    }
    if (is(command, "put-leased")) {
        struct kv_extension lease = {.lease_lock = kv_str(h->name),
                                     .lease_token = h->token};

        return submit(
            kv_extend(kv_put(kv_str(a[1]), kv_str(a[2])), &lease, sizeof lease), NULL);
    }
    if (!is(command, "lock") && !is(command, "try-lock") && !is(command, "lease")) {
        return "error: unknown command";
    }
    (void)snprintf(h->name, sizeof h->name, "%s", a[1]);
    (void)snprintf(h->owner, sizeof h->owner, "owner-%u", g.owners_count++);
    request = kv_lock(kv_str(h->name), kv_str(h->owner));
    request.ttl_ms = milliseconds(a[2]);
    if (is(command, "lock")) {
        request.wait_ms = g.within_ms != 0 ? g.within_ms : LOCK_WAIT_MS;
        request.deadline_ms = 2 * LOCK_WAIT_MS;
    }
    return submit(request, h);
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    (void)client;
    (void)watch;
    (void)ctx;
    if (batch->error != 0 || g.events_count + batch->events_count > EVENTS_MAX) {
        (void)fprintf(stderr, "the watch has failed: %s\n", batch->text);
        abort();
    }
    g.is_watching |= batch->text[0] == '\0';
    for (size_t i = 0; i < batch->events_count; i++) {
        const struct kv_event *e = &batch->events[i];

        (void)snprintf(g.events[g.events_count++], LINE_BYTES, "%s %.*s %.*s",
                       e->type == KV_EVENT_PUT ? "put" : "del", VIEW(e->key),
                       VIEW(e->value));
    }
}

static const char *watch_begin(const char *prefix)
{
    struct kv_watch_options options;

    kv_watch_options_init(&options);
    options.what = KV_WATCH_PREFIX;
    options.key = kv_str(prefix);
    options.callback = on_batch;
    if (kv_watch_start(g.client, &options, &g.watch) != 0) {
        return "invalid";
    }
    while (!g.is_watching) {
        (void)uv_run(g.loop, UV_RUN_ONCE);
    }
    return "ok";
}

static void on_due(uv_timer_t *timer)
{
    g.is_due = true;
    uv_stop(timer->loop);
}

static const char *watch_next(void)
{
    g.is_due = false;
    if (g.within_ms != 0) {
        (void)uv_timer_start(&g.timer, on_due, g.within_ms, 0);
    }
    while (g.events_read == g.events_count && !g.is_due) {
        (void)uv_run(g.loop, UV_RUN_ONCE);
    }
    (void)uv_timer_stop(&g.timer);
    return g.is_due ? "timeout" : g.events[g.events_read++];
}

static const char *cancel(void)
{
    if (g.started == NULL) {
        kv_watch_stop(g.watch);
        return "cancelled";
    }
    return is(release(g.started->holder), "ok") ? "cancelled" : "not released";
}

static const char *execute(const char *command, const char **a)
{
    if (is(command, "use-loop")) {
        g.loop = uv_default_loop();
        return "ok";
    }
    if (is(command, "connect")) {
        return client_connect(a);
    }
    if (is(command, "get")) {
        return submit(kv_get(kv_str(a[0])), NULL);
    }
    if (is(command, "put")) {
        return submit(kv_put(kv_str(a[0]), kv_str(a[1])), NULL);
    }
    if (is(command, "incr")) {
        return submit(kv_incr(kv_str(a[0]), strtoll(a[1], NULL, 10)), NULL);
    }
    if (is(command, "put-size")) {
        return put_size(a);
    }
    if (is(command, "size")) {
        return value_size(a[0]);
    }
    if (is(command, "range")) {
        return range(a[0]);
    }
    if (is(command, "flood")) {
        return flood(a);
    }
    if (is(command, "burst")) {
        return burst(a);
    }
    if (is(command, "transfer")) {
        return transfer(a);
    }
    if (is(command, "pop")) {
        return pop(a[0]);
    }
    if (is(command, "watch")) {
        return watch_begin(a[0]);
    }
    if (is(command, "next")) {
        g.started = NULL;
        return g.is_starting ? "ok" : watch_next();
    }
    if (is(command, "finish")) {
        return g.started != NULL ? finish(g.started) : watch_next();
    }
    return is(command, "cancel") ? cancel() : lock_command(command, a);
}

static void on_input(uv_poll_t *poll, int status, int events)
{
    (void)status;
    (void)events;
    (void)uv_poll_stop(poll);
    g.has_input = true;
}

/* A command is written at once, and only after the previous answer. */
static bool command_read(uv_poll_t *input, char *out_line)
{
    g.has_input = false;
    (void)uv_poll_start(input, UV_READABLE, on_input);
    while (!g.has_input) {
        (void)uv_run(input->loop, UV_RUN_ONCE);
    }
    return fgets(out_line, LINE_BYTES, stdin) != NULL;
}

int main(void)
{
    char line[LINE_BYTES];
    uv_poll_t input;

    (void)sigaction(SIGPIPE, &(struct sigaction){.sa_handler = SIG_IGN}, NULL);
    (void)uv_timer_init(uv_default_loop(), &g.timer);
    if (uv_poll_init(uv_default_loop(), &input, 0) != 0) {
        return 2;
    }
    while (command_read(&input, line)) {
        const char *words[WORDS_MAX];
        char *rest = NULL;
        size_t first;

        for (size_t i = 0; i < WORDS_MAX; i++) {
            const char *word = strtok_r(i == 0 ? line : NULL, " \n", &rest);

            words[i] = word != NULL ? word : "";
        }
        g.is_starting = is(words[0], "start");
        g.within_ms = is(words[0], "within") ? milliseconds(words[1]) : 0;
        first = g.within_ms != 0 ? 2 : g.is_starting;
        (void)fprintf(stdout, "%s\n", execute(words[first], words + first + 1));
        (void)fflush(stdout);
    }
    return 0;
}
