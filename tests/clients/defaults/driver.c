/* tests/clients/defaults/driver.c - performs the calls of interfaces.py with libkv. */
#include "client/kv.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    LINE_BYTES = 1024,
    STEPS_MAX = 4,
    LOCKS_MAX = 2,
    PERMITS = 2,
    WORDS_MAX = 4 + 3 * STEPS_MAX + 1,
    TOUCH_MS = 2 * 3600 * 1000,
    HANG_MS = 60000,
};

/* The memory that a request borrows. */
struct parts {
    struct kv_compare compares[STEPS_MAX];
    struct kv_txn_op then[STEPS_MAX];
    struct kv_txn txn;
    struct kv_extension extension;
    struct kv_held locks[LOCKS_MAX];
    char end[LINE_BYTES];
};

static bool is(const char *word, const char *text)
{
    return strcmp(word, text) == 0;
}

static struct kv_view end_of(struct parts *p, const char *prefix)
{
    (void)snprintf(p->end, sizeof p->end, "%s~", prefix);
    return kv_str(p->end);
}

static struct kv_request transaction_of(struct parts *p, const char **words)
{
    p->txn = (struct kv_txn){.compares = p->compares, .then = p->then};
    for (; words[0][0] != '\0'; words += 3) {
        struct kv_view key = kv_str(words[1]);
        struct kv_view value = kv_str(words[2]);
        struct kv_txn_op op = {.key = key, .value = value, .delta = 1};

        if (is(words[0], "if")) {
            p->compares[p->txn.compares_count++] =
                (struct kv_compare){.key = key, .value = value};
            continue;
        }
        op.op = is(words[0], "get")    ? KV_OP_GET
                : is(words[0], "put")  ? KV_OP_PUT
                : is(words[0], "del")  ? KV_OP_DEL
                : is(words[0], "incr") ? KV_OP_INCR
                : is(words[0], "add")  ? KV_OP_ADD
                                       : KV_OP_RANGE;
        if (op.op == KV_OP_RANGE) {
            op.value = end_of(p, words[1]);
        }
        p->then[p->txn.then_count++] = op;
    }
    return kv_transact(&p->txn);
}

/* The words are KIND NAME TTL_MS WAIT_MS. */
static struct kv_request acquire_of(const char **words)
{
    struct kv_request request = kv_lock(kv_str(words[1]), kv_str("holder"));

    request.permits = is(words[0], "semaphore") ? PERMITS : 0;
    if (is(words[0], "election")) {
        request.value = kv_str("5");
    }
    request.ttl_ms = (uint32_t)strtoul(words[2], NULL, 10);
    request.wait_ms = (uint32_t)strtoul(words[3], NULL, 10);
    return request;
}

static struct kv_request request_of(struct parts *p, const char *verb,
                                    const char **words)
{
    struct kv_view key = kv_str(words[0]);
    struct kv_view value = is(words[1], "nil") ? kv_nil() : kv_str(words[1]);
    struct kv_view end = end_of(p, words[0]);
    const struct {
        const char *verb;
        struct kv_request request;
    } rows[] = {
        {"get", kv_get(key)},
        {"put", kv_put(key, value)},
        {"del", kv_del(key)},
        {"getset", kv_getset(key, value)},
        {"incr", kv_incr(key, 1)},
        {"cas", kv_cas(key, value, kv_str(words[2]))},
        {"touch", kv_touch(key, TOUCH_MS)},
        {"add", kv_add(key, value)},
        {"range", kv_range(key, end)},
        {"count", kv_count(key, end)},
        {"del-prefix", kv_delrange(key, end)},
        {"del-range", kv_delrange(key, value)},
        {"acquire", acquire_of(words)},
        {"release", kv_lock_release(key, strtoull(words[1], NULL, 10))},
    };

    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        if (is(verb, rows[i].verb)) {
            return rows[i].request;
        }
    }
    if (is(verb, "snapshot")) {
        p->extension.snapshot = 1;
        return kv_extend(kv_range(key, end), &p->extension, sizeof p->extension);
    }
    return transaction_of(p, words);
}

static void option_set(struct parts *p, const char *option, struct kv_request *request)
{
    if (strncmp(option, "idem=", strlen("idem=")) == 0) {
        request->idem = kv_str(option + strlen("idem="));
    }
    request->has_if_rev = is(option, "if_rev=0");
    request->level = is(option, "level=quorum")    ? KV_LEVEL_QUORUM
                     : is(option, "level=session") ? KV_LEVEL_SESSION
                     : is(option, "level=stale")   ? KV_LEVEL_STALE
                                                   : request->level;
    if (is(option, "keep_ttl=False")) {
        p->extension.drop_ttl = 1;
        *request = kv_extend(*request, &p->extension, sizeof p->extension);
    }
}

/* `text` is a list of NAME:TOKEN, innermost first. */
static void locks_set(struct parts *p, const char *text, struct kv_request *request)
{
    const char *colon;
    size_t count = 0;

    while (count < LOCKS_MAX && (colon = strchr(text, ':')) != NULL) {
        char *end;

        p->locks[count].name = kv_mem(text, (size_t)(colon - text));
        p->locks[count++].token = strtoull(colon + 1, &end, 10);
        text = end + (*end == ',');
    }
    if (request->op == KV_OP_LOCK) {
        *request = kv_under(*request, p->locks, count);
        return;
    }
    request->fence_lock = p->locks[0].name;
    request->fence_token = p->locks[0].token;
    if (count > 1) {
        *request = kv_outer_fences(*request, p->locks + 1, count - 1);
    }
}

static int delete_key(struct kv_draft *draft, void *key)
{
    return kv_atomic_del(draft, kv_str(key));
}

static int append_one(struct kv_draft *draft, void *key)
{
    char text[LINE_BYTES];
    struct kv_view old;
    int rc = kv_atomic_get(draft, kv_str(key), &old);

    if (rc != 0) {
        return rc;
    }
    (void)snprintf(text, sizeof text, "%.*s1", (int)old.len, (const char *)old.data);
    return kv_atomic_put(draft, kv_str(key), kv_str(text));
}

static void values_print(enum kv_op op, const struct kv_txn_result *r)
{
    if (op == KV_OP_GET || op == KV_OP_GETSET) {
        struct kv_view value = r->found ? r->value : kv_str("nil");

        printf(" %.*s", (int)value.len, value.len > 0 ? (const char *)value.data : "");
    } else if (op == KV_OP_INCR || op == KV_OP_COUNT || op == KV_OP_DELRANGE) {
        printf(" %lld", (long long)r->number);
    }
    for (size_t i = 0; i < r->items_count; i++) {
        printf(" %.*s", (int)r->items[i].value.len,
               (const char *)r->items[i].value.data);
    }
}

static bool is_refused(const struct kv_request *q, const struct kv_result *r)
{
    bool has_condition = q->has_if_rev || q->op == KV_OP_CAS || q->op == KV_OP_TOUCH;

    return (has_condition && !r->swapped) || (q->op == KV_OP_GET && !r->found) ||
           (q->op == KV_OP_DEL && !r->deleted) ||
           (q->op == KV_OP_TXN && !r->succeeded) || (q->op == KV_OP_LOCK && !r->held) ||
           (q->op == KV_OP_LOCK_RELEASE && !r->released);
}

static void outcome_print(const struct kv_request *q, const struct kv_result *r)
{
    if (r->error != 0) {
        printf(r->outcome == KV_UNKNOWN    ? "unknown"
               : r->error == KV_ERR_FENCED ? "fenced"
                                           : "not-applied");
    } else if (is_refused(q, r)) {
        printf(q->op == KV_OP_LOCK && r->told.len > 0 ? "deadlock" : "refused");
    } else if (q->op == KV_OP_LOCK) {
        printf("applied %llu", (unsigned long long)r->token);
    } else {
        printf("applied");
        values_print(q->op, &(struct kv_txn_result){.found = r->found,
                                                    .value = r->value,
                                                    .number = r->number,
                                                    .items = r->items,
                                                    .items_count = r->items_count});
        for (size_t i = 0; q->op == KV_OP_TXN && i < r->results_count; i++) {
            values_print(q->txn->then[i].op, &r->results[i]);
        }
    }
    printf("\n");
}

static void perform(struct kv_client *client, const char **words)
{
    struct kv_request request = {0};
    struct parts parts = {0};
    const struct kv_result *r;

    if (is(words[3], "update")) {
        r = kv_atomic(client, is(words[5], "delete") ? delete_key : append_one,
                      (void *)words[4]);
    } else {
        request = request_of(&parts, words[3], words + 4);
        option_set(&parts, words[2], &request);
        locks_set(&parts, words[1], &request);
        r = kv_wait(client, request);
    }
    outcome_print(&request, r);
    kv_result_free(r);
}

int main(void)
{
    char line[LINE_BYTES];

    while (fgets(line, sizeof line, stdin) != NULL) {
        const char *words[WORDS_MAX];
        struct kv_options options;
        struct kv_client *client;
        char *rest = NULL;

        for (size_t i = 0; i < WORDS_MAX; i++) {
            const char *word = strtok_r(i == 0 ? line : NULL, " \n", &rest);

            words[i] = word != NULL ? word : "";
        }
        kv_options_init(&options);
        options.endpoints = words[0];
        options.deadline_ms = HANG_MS;
        options.routing = KV_ROUTE_ENDPOINTS; /* The endpoint may be a proxy. */
        if (kv_new(&options, &client) != 0) {
            return 2;
        }
        perform(client, words);
        kv_free(client);
        (void)fflush(stdout);
    }
    return 0;
}
