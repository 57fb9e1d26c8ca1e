/* tests/apps/c/invoices.c - numbers invoices under a lock.
 *
 * Bug: the requests do not carry the lock's fencing token. */
#include <err.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/apps/c/app.h"

#define LOCK_NAME "invoices"

static struct kv_request fenced(struct kv_request request, uint64_t token, bool has_bug)
{
    if (!has_bug) {
        request.fence_lock = kv_str(LOCK_NAME);
        request.fence_token = token;
    }
    return request;
}

/* Returns 0 for the value of a missing key. */
static long number_parse(struct kv_view value)
{
    char text[24] = "";

    if (value.data != NULL) {
        snprintf(text, sizeof text, "%.*s", (int)value.len, (const char *)value.data);
    }
    return strtol(text, NULL, 10);
}

static void invoice_store(struct kv_client *client, long number, uint64_t token,
                          bool has_bug)
{
    char value[24], key[40];
    struct kv_txn_op writes[2];
    const struct kv_txn txn = {.then = writes, .then_count = 2};

    snprintf(value, sizeof value, "%ld", number);
    snprintf(key, sizeof key, "issued/%ld", number);
    writes[0] = (struct kv_txn_op){
        .op = KV_OP_PUT, .key = kv_str("last"), .value = kv_str(value)};
    writes[1] = (struct kv_txn_op){.op = KV_OP_INCR, .key = kv_str(key), .delta = 1};
    kv_result_free(app_call(client, fenced(kv_transact(&txn), token, has_bug)));
}

static void invoice_issue(struct kv_client *client, uint64_t token, bool has_bug)
{
    const struct kv_request get = fenced(kv_get(kv_str("last")), token, has_bug);
    const struct kv_result *last = app_call(client, get);

    if (last->error == 0) {
        app_sleep_ms(50); /* Rendering the invoice. */
        invoice_store(client, number_parse(last->value) + 1, token, has_bug);
    }
    kv_result_free(last);
}

void app_step(struct kv_client *client, const char *id, bool has_bug)
{
    struct kv_request lock = kv_lock(kv_str(LOCK_NAME), kv_str(id));
    struct kv_request release = kv_lock_release(kv_str(LOCK_NAME), 0);
    const struct kv_result *grant;

    lock.wait_ms = 4000;
    grant = app_call(client, lock);
    if (grant->error == 0 && grant->held) {
        invoice_issue(client, grant->token, has_bug);
    }
    kv_result_free(grant);
    /* A release by owner also covers an acquire whose outcome is unknown. */
    release.owner = kv_str(id);
    kv_result_free(app_call(client, release));
}

void app_check(struct kv_client *client)
{
    const struct kv_request range = kv_range(kv_str("issued/"), kv_str("issued0"));
    const struct kv_result *issued = app_call(client, range);

    if (issued->error != 0) {
        errx(1, "cannot read the invoices");
    }
    for (size_t i = 0; i < issued->items_count; i++) {
        const struct kv_item *item = &issued->items[i];

        if (number_parse(item->value) != 1) {
            errx(1, "two invoices have one number: %.*s", (int)item->key.len,
                 (const char *)item->key.data);
        }
    }
    kv_result_free(issued);
}
