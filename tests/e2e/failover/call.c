/* tests/e2e/failover/call.c - makes one call with a new libkv client, and prints the
 * result as JSON.
 *
 *   call ENDPOINTS TLS_DIR SEED RETRIES OP [FIELD=VALUE...]
 *
 * OP is a number of enum kv_op, or 0 to watch `key` until its first event. FIELD is a
 * member of struct kv_request, with bytes in hex. The fields `get` and `put` add an
 * operation on that key to a transaction; a put writes the preceding `value`. */
#include "client/kv.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <uv.h>

enum {
    FIRST_FIELD = 6,
    TXN_OPS_MAX = 16,
};

/* Decodes in place. */
static struct kv_view unhex(char *text)
{
    size_t len = strlen(text) / 2;

    for (size_t i = 0; i < len; i++) {
        char digits[3] = {text[2 * i], text[2 * i + 1], '\0'};

        text[i] = (char)strtoul(digits, NULL, 16);
    }
    return kv_mem(text, len);
}

static bool field_set(struct kv_request *request, const char *name, char *text)
{
    static struct kv_txn_op ops[TXN_OPS_MAX];
    static struct kv_txn txn = {.then = ops};
    uint64_t number = strtoull(text, NULL, 10);
    bool is_get = strcmp(name, "get") == 0;

#define FIELD(member, value) \
    (strcmp(name, #member) == 0 && (request->member = (value), true))

    if ((is_get || strcmp(name, "put") == 0) && txn.then_count < TXN_OPS_MAX) {
        ops[txn.then_count++] = (struct kv_txn_op){
            .op = is_get ? KV_OP_GET : KV_OP_PUT,
            .key = unhex(text),
            .value = is_get ? kv_nil() : request->value,
        };
        request->txn = &txn;
        return true;
    }
    return FIELD(key, unhex(text)) || FIELD(value, unhex(text)) ||
           FIELD(expected, unhex(text)) || FIELD(owner, unhex(text)) ||
           FIELD(delta, (int64_t)number) || FIELD(lock_token, number) ||
           FIELD(node, (uint32_t)number) || FIELD(group, (uint32_t)number) ||
           FIELD(w, (uint32_t)number) || FIELD(permits, (uint32_t)number) ||
           FIELD(ttl_ms, (uint32_t)number) || FIELD(deadline_ms, (uint32_t)number) ||
           FIELD(level, (enum kv_level)number);
}

/* Prints a JSON string with one Latin-1 character per byte, and then a comma. */
static void view_print(struct kv_view view)
{
    putchar('"');
    for (size_t i = 0; i < view.len; i++) {
        printf("\\u%04x", ((const uint8_t *)view.data)[i]);
    }
    printf("\",");
}

static void bytes_print(const char *name, struct kv_view view)
{
    printf("\"%s\":", name);
    view_print(view);
}

/* Each list ends with null, which spares the logic for commas. */
static void lists_print(const struct kv_result *r)
{
    printf("\"keys\":[");
    for (size_t i = 0; i < r->items_count; i++) {
        view_print(r->items[i].key);
    }
    printf("null],\"values\":[");
    for (size_t i = 0; i < r->items_count; i++) {
        view_print(r->items[i].value);
    }
    for (size_t i = 0; i < r->results_count; i++) {
        view_print(r->results[i].value);
    }
    printf("null],\"leaders\":[");
    for (size_t i = 0; r->cluster != NULL && i < r->cluster->groups_count; i++) {
        printf("[%u,%u],", r->cluster->groups[i].id, r->cluster->groups[i].leader);
    }
    printf("null],");
}

static void on_result(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    (void)ctx;
#define NUMBER(name, value) printf("\"%s\":%" PRId64 ",", name, (int64_t)(value))
#define MEMBER(member)      NUMBER(#member, r->member)
    putchar('{');
    bytes_print("error", kv_str(r->error == 0 ? "" : kv_errname(r->error)));
    bytes_print("text", kv_str(r->text));
    bytes_print("endpoint", kv_str(r->endpoint));
    bytes_print("user", kv_str(kv_user(client)));
    bytes_print("value", r->value);
    bytes_print("told", r->told);
    lists_print(r);
    MEMBER(found);
    MEMBER(deleted);
    MEMBER(swapped);
    MEMBER(succeeded);
    MEMBER(held);
    MEMBER(released);
    MEMBER(number);
    MEMBER(rev);
    MEMBER(token);
    MEMBER(ttl_ms);
    MEMBER(level);
    MEMBER(moves_count);
    NUMBER("has_job", r->error == 0 && kv_result_job(r) != NULL);
    NUMBER("node", r->cluster != NULL ? r->cluster->node : 0);
    NUMBER("nodes_count", r->cluster != NULL ? r->cluster->nodes_count : 0);
    NUMBER("is_locked", r->door != NULL && r->door->state == KV_DOOR_LOCKED);
    printf("\"is_unknown\":%d}\n", r->outcome == KV_UNKNOWN);
    kv_free(client);
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct kv_result result = {.error = batch->error, .text = "", .endpoint = ""};

    if (batch->error != 0) {
        result.text = batch->text;
        on_result(client, &result, ctx);
    } else if (batch->events_count > 0) {
        result.value = batch->events[0].value;
        kv_watch_stop(watch);
        on_result(client, &result, ctx);
    }
}

static int start(struct kv_client *client, struct kv_request request)
{
    struct kv_watch_options options;
    struct kv_watch *watch;

    if (request.op != 0) {
        return kv_start(client, request, on_result, NULL);
    }
    kv_watch_options_init(&options);
    options.key = request.key;
    options.callback = on_batch;
    return kv_watch_start(client, &options, &watch);
}

static void on_log(void *ctx, enum kv_log_level level, const char *line)
{
    (void)ctx;
    (void)level;
    (void)fprintf(stderr, "%s\n", line);
}

int main(int argc, char **argv)
{
    struct kv_request request = {0};
    struct kv_options options;
    struct kv_client *client;

    if (argc < FIRST_FIELD) {
        return 2;
    }
    (void)sigaction(SIGPIPE, &(struct sigaction){.sa_handler = SIG_IGN}, NULL);
    request.op = (enum kv_op)strtol(argv[5], NULL, 10);
    for (int i = FIRST_FIELD; i < argc; i++) {
        const char *name = strsep(&argv[i], "=");

        if (argv[i] == NULL || !field_set(&request, name, argv[i])) {
            (void)fprintf(stderr, "call: invalid field %s\n", name);
            return 2;
        }
    }
    kv_options_init(&options);
    options.endpoints = argv[1];
    options.tls_dir = argv[2];
    options.seed = strtoull(argv[3], NULL, 10);
    options.retries = (int32_t)strtol(argv[4], NULL, 10);
    options.deadline_ms = request.deadline_ms;
    options.loop = uv_default_loop();
    options.log = on_log;
    if (kv_new(&options, &client) != 0) {
        return 1;
    }
    if (start(client, request) != 0) {
        (void)fprintf(stderr, "call: %s\n", kv_last_error(client));
        kv_free(client);
        return 1;
    }
    return uv_run(options.loop, UV_RUN_DEFAULT);
}
