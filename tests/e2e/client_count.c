/* tests/e2e/client_count.c - increments counters and checks every result.
 *
 *     client_count ENDPOINTS PREFIX STOP_FILE
 *
 * One client increments 16 keys in turn until STOP_FILE exists, and reads each back at
 * the next consistency level. It exits with status 1 at the first failure or wrong
 * value. It uses only the API of libkv 0.1.0, so it builds with every release. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "client/kv.h"

enum {
    KEYS = 16,
    DEADLINE_MS = 30000,
    REST_US = 5000,
};

static bool counts(struct kv_client *c, const char *key, int round)
{
    static const enum kv_level levels[] = {KV_LEVEL_LINEARIZABLE, KV_LEVEL_QUORUM,
                                           KV_LEVEL_SESSION};
    struct kv_request incr = kv_incr(kv_str(key), 1), get = kv_get(kv_str(key));
    const struct kv_result *sum, *read;
    char want[16];
    size_t len = (size_t)snprintf(want, sizeof want, "%d", round);
    bool is_right;

    incr.deadline_ms = get.deadline_ms = DEADLINE_MS;
    get.level = levels[round % 3];
    sum = kv_wait(c, incr);
    read = kv_wait(c, get);
    is_right = sum->error == 0 && sum->number == round && read->error == 0 &&
               read->value.len == len && memcmp(read->value.data, want, len) == 0;
    if (!is_right) {
        printf("%s should be %d; incr: %lld %s; get: %.*s %s\n", key, round,
               (long long)sum->number, sum->text, (int)read->value.len,
               (const char *)read->value.data, read->text);
    }
    kv_result_free(sum);
    kv_result_free(read);
    return is_right;
}

int main(int argc, char **argv)
{
    struct kv_client *c = NULL;
    bool is_right = true;
    char key[128];

    if (argc != 4 || kv_open(argv[1], &c) != 0) {
        return 2;
    }
    for (int i = 0; is_right && access(argv[3], F_OK) != 0; i++) {
        (void)snprintf(key, sizeof key, "%s%d", argv[2], i % KEYS);
        is_right = counts(c, key, i / KEYS + 1);
        (void)usleep(REST_US);
    }
    kv_free(c);
    return is_right ? 0 : 1;
}
