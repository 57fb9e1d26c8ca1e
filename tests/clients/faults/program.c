/* tests/clients/faults/program.c - the program for libkv; see README.md.
 *
 * Each thread has its own client. The main thread runs the watch on a libuv loop. */
#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>
#include <uv.h>

#include "client/kv.h"

enum {
    PACE_MS = 200,
    WAIT_MS = 2000,
    TEXT_BYTES = 128
};

struct contender {
    const char *name;
    double hold_seconds;
};

/* One acquisition of a lock. */
struct hold {
    struct kv_client *client;
    const char *name;
    uint64_t token;
};

static const char *copy;
static uint32_t ttl_ms;
static FILE *records;

static const char *setting(const char *name)
{
    const char *value = getenv(name);

    if (value == NULL) {
        fprintf(stderr, "%s is not set; run this program through launch.py\n", name);
        exit(2);
    }
    return value;
}

static double now(void)
{
    struct timespec t;

    clock_gettime(CLOCK_REALTIME, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static bool is_stopped(void)
{
    return access(setting("FAULTS_STOP"), F_OK) == 0;
}

__attribute__((format(printf, 1, 2))) static void record(const char *format, ...)
{
    char text[1024];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    fprintf(records, "%.6f %s %s\n", now(), copy, text);
}

static struct kv_client *client_new(uv_loop_t *loop)
{
    struct kv_options options;
    struct kv_client *client;

    kv_options_init(&options);
    options.endpoints = setting("KVCTL_ENDPOINTS");
    options.loop = loop;
    if (kv_new(&options, &client) != 0) {
        fprintf(stderr, "KVCTL_ENDPOINTS is invalid\n");
        exit(2);
    }
    return client;
}

/* Executes and records a request. Returns the number that it has read or the token that
 * it was granted, or -1 after a failure. */
static int64_t call(struct kv_client *client, const char *kind, const char *args,
                    struct kv_request request)
{
    double began = now();
    const struct kv_result *r = kv_wait(client, request);
    int64_t number = r->number;

    if (r->op == KV_OP_LOCK) {
        number = (int64_t)r->token;
    } else if (r->op == KV_OP_CAS) {
        number = r->swapped;
    } else if (r->found) {
        number = strtoll(r->value.data, NULL, 10);
    }
    if (r->error != 0 || (r->op == KV_OP_LOCK && !r->held)) {
        record("%s %.6f %s %s # %s", kind, began,
               r->outcome == KV_UNKNOWN ? "unknown" : "failed", args, r->text);
        number = -1;
    } else {
        record("%s %.6f ok %s %" PRId64, kind, began, args, number);
    }
    kv_result_free(r);
    return number;
}

static void transact(struct kv_client *client, int number)
{
    char keys[4][TEXT_BYTES] = {"total"}, args[TEXT_BYTES];
    struct kv_txn_op ops[4];
    struct kv_txn txn = {.then = ops, .then_count = 4};

    snprintf(keys[1], TEXT_BYTES, "pair/%s/a", copy);
    snprintf(keys[2], TEXT_BYTES, "pair/%s/b", copy);
    snprintf(keys[3], TEXT_BYTES, "txn/%s/%d", copy, number);
    for (size_t i = 0; i < txn.then_count; i++) {
        ops[i] =
            (struct kv_txn_op){.op = KV_OP_INCR, .key = kv_str(keys[i]), .delta = 1};
    }
    snprintf(args, sizeof args, "%d", number);
    call(client, "txn", args, kv_transact(&txn));
}

static void *count(void *unused)
{
    struct kv_client *client = client_new(NULL);
    struct kv_request read = kv_get(kv_str("total"));
    struct kv_view missing = {0};
    char key[TEXT_BYTES], new_key[TEXT_BYTES];

    read.level = KV_LEVEL_SESSION;
    snprintf(key, sizeof key, "count/%s", copy);
    for (int number = 1; !is_stopped(); number++) {
        call(client, "incr", "", kv_incr(kv_str(key), 1));
        transact(client, number);
        snprintf(new_key, sizeof new_key, "new/%s/%d", copy, number);
        call(client, "create", "", kv_cas(kv_str(new_key), missing, kv_str("1")));
        call(client, "session", "", read);
        uv_sleep(PACE_MS);
    }
    kv_free(client);
    return unused;
}

static struct kv_request fenced(const struct hold *hold, struct kv_request request)
{
    request.fence_lock = kv_str(hold->name);
    request.fence_token = hold->token;
    return request;
}

/* Returns false if the lease may have ended. It counts from before the request. */
static bool renew(const struct hold *hold)
{
    double sent = now();
    const struct kv_result *r =
        kv_wait(hold->client, kv_lock_keepalive(kv_str(hold->name), hold->token));
    double received = now();
    bool is_held = r->error == 0 && received < sent + ttl_ms / 1e3;

    if (is_held) {
        record("holds %s %" PRIu64 " %.6f", hold->name, hold->token, received);
    } else {
        record("lost %s # %s", hold->name, r->text);
    }
    kv_result_free(r);
    return is_held;
}

/* Returns whether the lock's holder may continue. */
static bool update(const struct hold *hold)
{
    char key[TEXT_BYTES], value[24], args[TEXT_BYTES];
    int64_t number;
    bool is_held;

    snprintf(key, sizeof key, "guarded/%s", hold->name);
    number = call(hold->client, "get", "", fenced(hold, kv_get(kv_str(key))));
    if (number < 0) {
        return false;
    }
    uv_sleep(PACE_MS);
    /* It also writes after a loss, which the token must make harmless. */
    is_held = renew(hold);
    snprintf(value, sizeof value, "%" PRId64, number + 1);
    snprintf(args, sizeof args, "%s %" PRIu64 " %s", hold->name, hold->token, value);
    record("writing %s", hold->name);
    number = call(hold->client, "put", args,
                  fenced(hold, kv_put(kv_str(key), kv_str(value))));
    return is_held && number >= 0;
}

static void *contend(void *ctx)
{
    const struct contender *contender = ctx;
    struct hold hold = {.client = client_new(NULL), .name = contender->name};
    char owner[TEXT_BYTES];

    for (int number = 1; !is_stopped(); number++) {
        struct kv_request lock, release = kv_lock_release(kv_str(hold.name), 0);
        int64_t token;

        snprintf(owner, sizeof owner, "%s/%d", copy, number);
        lock = kv_lock(kv_str(hold.name), kv_str(owner));
        lock.ttl_ms = ttl_ms;
        lock.wait_ms = WAIT_MS;
        token = call(hold.client, "lock", hold.name, lock);
        if (token > 0) {
            double end = now() + contender->hold_seconds;

            hold.token = release.lock_token = (uint64_t)token;
            while (update(&hold) && now() < end && !is_stopped()) {
            }
        } else {
            release.owner =
                lock.owner; /* A request without a response may be granted. */
        }
        call(hold.client, "release", "", release);
        uv_sleep(PACE_MS);
    }
    kv_free(hold.client);
    return NULL;
}

static void *run_writers(void *unused)
{
    struct contender locks[] = {{"short", 0}, {"long", ttl_ms * 1.5 / 1e3}};
    pthread_t threads[2];

    for (size_t i = 0; i < 2; i++) {
        if (pthread_create(&threads[i], NULL, contend, &locks[i]) != 0) {
            exit(2);
        }
    }
    count(NULL);
    for (size_t i = 0; i < 2; i++) {
        pthread_join(threads[i], NULL);
    }
    record("done");
    return unused;
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    (void)client;
    (void)watch;
    (void)ctx;
    if (batch->error == KV_ERR_COMPACTED) {
        record("compacted # %s", batch->text);
    } else if (batch->error != 0) {
        fprintf(stderr, "%s\n", batch->text);
        exit(1);
    }
    for (size_t i = 0; i < batch->events_count; i++) {
        const struct kv_event *event = &batch->events[i];

        record("event %.*s %.*s", (int)event->key.len, (const char *)event->key.data,
               (int)event->value.len, (const char *)event->value.data);
    }
    if (batch->marked) {
        record("mark");
    }
}

/* kvctl stores a position in hexadecimal. The result borrows `bytes`. */
static struct kv_view position_parse(const char *hex, uint8_t *bytes, size_t bytes_max)
{
    size_t length = 0;

    for (; hex[0] != '\0' && hex[1] != '\0' && length < bytes_max; hex += 2) {
        char digits[] = {hex[0], hex[1], '\0'};

        bytes[length++] = (uint8_t)strtoul(digits, NULL, 16);
    }
    return kv_mem(bytes, length);
}

int main(void)
{
    static const struct sigaction ignore = {.sa_handler = SIG_IGN};
    struct kv_watch_options options;
    struct kv_watch *watch;
    pthread_t writers;
    uint8_t position[4096];
    char path[4096];

    sigaction(SIGPIPE, &ignore, NULL);
    copy = setting("KVJEPSEN_COPY");
    ttl_ms = 1000 * (uint32_t)strtoul(setting("FAULTS_TTL"), NULL, 10);
    snprintf(path, sizeof path, "%s/records", setting("KVJEPSEN_DIR"));
    records = fopen(path, "a");
    if (records == NULL) {
        perror(path);
        return 2;
    }
    setvbuf(records, NULL, _IOLBF, 0); /* Each record is one write. */

    kv_watch_options_init(&options);
    options.what = KV_WATCH_PREFIX;
    options.key = kv_str("pair/");
    options.pos = position_parse(setting("FAULTS_POSITION"), position, sizeof position);
    options.callback = on_batch;
    if (kv_watch_start_consistent(client_new(uv_default_loop()), &options, false,
                                  PACE_MS, &watch) != 0) {
        return 2;
    }
    if (pthread_create(&writers, NULL, run_writers, NULL) != 0) {
        return 2;
    }
    uv_run(uv_default_loop(), UV_RUN_DEFAULT);
    pause(); /* The watch has ended, but only launch.py ends the program. */
    return 0;
}
