/* tests/apps/c/cleanup.c - runs a periodic job unless a key says that it is running.
 *
 * Bug: the key gets its TTL in a second request, so it can stay forever. */
#include <err.h>

#include "tests/apps/c/app.h"

#define BUSY_KEY "cleanup/running"

enum {
    BUSY_TTL_MS = 10000
};

void app_step(struct kv_client *client, const char *id, bool has_bug)
{
    const struct kv_view key = kv_str(BUSY_KEY);
    struct kv_request create = kv_cas(key, kv_nil(), kv_str(id));
    const struct kv_result *created;

    if (!has_bug) {
        create.ttl_ms = BUSY_TTL_MS;
    }
    created = app_call(client, create);
    if (created->error == 0 && created->swapped) {
        if (has_bug) {
            kv_result_free(app_call(client, kv_touch(key, BUSY_TTL_MS)));
        }
        app_sleep_ms(50); /* The job. */
        kv_result_free(app_call(client, kv_cas(key, kv_str(id), kv_nil())));
    }
    kv_result_free(created);
}

void app_check(struct kv_client *client)
{
    const struct kv_result *get = app_call(client, kv_get(kv_str(BUSY_KEY)));

    if (get->error != 0) {
        errx(1, "cannot read " BUSY_KEY);
    }
    if (get->found && get->ttl_ms == 0) {
        errx(1, "the job will never run again: " BUSY_KEY " has no TTL");
    }
    kv_result_free(get);
}
