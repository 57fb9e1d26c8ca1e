/* jepsen/remote/prefix.c - chooses and removes the key prefix; see prefix.h. */
#include "jepsen/remote/prefix.h"

#include <inttypes.h>
#include <stdio.h>
#include <uv.h>

#include "common/base/duration.h"
#include "common/base/err.h"
#include "common/io/monotonic.h"

enum {
    PREFIX_PAUSE_MS = 1000, /* For writes with an unknown outcome to arrive. */
};

/* The first key after those with the prefix, which ends in a slash. */
static void end_of(const char *prefix, char out[WORKLOAD_PREFIX_BYTES])
{
    size_t len = strlen(prefix);

    KV_ASSERT(len > 1 && len < WORKLOAD_PREFIX_BYTES && prefix[len - 1] == '/');
    memcpy(out, prefix, len + 1);
    out[len - 1] = '/' + 1;
}

/* Executes a count or a delrange to its end, and adds up the keys. */
static int pages_run(struct kv_client *client, struct kv_request request,
                     uint64_t *io_count, char *why)
{
    const struct kv_result *r = kv_wait(client, request);
    int rc;

    for (;;) {
        const struct kv_result *last = r;

        if (r->error == 0) {
            *io_count += (uint64_t)r->number;
        }
        if (r->error != 0 || !r->more) {
            break;
        }
        request.key = last->next;
        r = kv_wait(client, request);
        kv_result_free(last);
    }
    rc = r->error == 0 ? 0 : KV_EIO;
    snprintf(why, PREFIX_WHY_BYTES, "%s", r->text);
    kv_result_free(r);
    return rc;
}

int prefix_choose(struct kv_client *client, const char *base,
                  char out[WORKLOAD_PREFIX_BYTES], char out_why[PREFIX_WHY_BYTES])
{
    char end[WORKLOAD_PREFIX_BYTES];
    uint64_t random = 0, count = 0;

    /* Not from the seed, because two runs with one seed must not share keys. */
    if (uv_random(NULL, NULL, &random, sizeof random, 0, NULL) != 0) {
        snprintf(out_why, PREFIX_WHY_BYTES, "the system provides no random numbers");
        return KV_EIO;
    }
    snprintf(out, WORKLOAD_PREFIX_BYTES, "%s%016" PRIx64 "/", base, random);
    end_of(out, end);
    if (pages_run(client, kv_count(kv_str(out), kv_str(end)), &count, out_why) != 0) {
        return KV_EIO;
    }
    if (count > 0) {
        snprintf(out_why, PREFIX_WHY_BYTES, "it has keys; run kvjepsen again");
        return KV_EIO;
    }
    return pages_run(client, kv_delrange(kv_str(out), kv_str(end)), &count, out_why);
}

static bool has_locks(struct kv_client *client, const char *prefix, const char *end)
{
    const struct kv_result *r =
        kv_wait(client, kv_lock_list(kv_str(prefix), kv_str(end)));
    bool has = r->error == 0 && r->items_count > 0;

    kv_result_free(r);
    return has;
}

int prefix_remove(struct kv_client *client, const char *prefix, uint32_t timeout_ms,
                  uint64_t *out_count, char out_why[PREFIX_WHY_BYTES])
{
    uint64_t end_ns = monotonic_ns() + timeout_ms * (uint64_t)NS_PER_MS;
    char end[WORKLOAD_PREFIX_BYTES];
    bool was_emptied = false;

    end_of(prefix, end);
    *out_count = 0;
    for (;;) {
        uint64_t before = *out_count;
        bool is_emptied = pages_run(client, kv_delrange(kv_str(prefix), kv_str(end)),
                                    out_count, out_why) == 0;

        if (is_emptied && was_emptied && *out_count == before &&
            !has_locks(client, prefix, end)) {
            return 0;
        }
        if (monotonic_ns() >= end_ns && (was_emptied || !is_emptied)) {
            break;
        }
        was_emptied = is_emptied;
        uv_sleep(PREFIX_PAUSE_MS);
    }
    if (out_why[0] == '\0') {
        snprintf(out_why, PREFIX_WHY_BYTES, "keys or locks keep appearing");
    }
    return KV_EIO;
}
