/* tests/bench/cross.c - kvcross: puts and transactions on keys of chosen groups.
 *
 *     kvcross ENDPOINTS WORK CLIENTS MS        prints: per_s p50_us p99_us
 *     kvcross ENDPOINTS sum                    prints the total of all accounts: 0
 *
 * Each client has one call in flight, and first warms up for a fifth of MS. A transfer
 * moves 1 from one account to another. WORK is one of:
 *
 *     put     one key                           slot   a transfer within a slot
 *     two     a transfer between two groups     read   gets of keys of two groups
 *     first   as two, from one hot account      other  as two, to that account
 *
 * Exits with status 1 if a call fails.
 *
 * Threads: one. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <uv.h>

#include "client/kv.h"
#include "client/kvctl/bench/hist.h"
#include "common/base/check.h"
#include "common/base/prng.h"

enum {
    CLIENTS_MAX = 256,
    ACCOUNTS = 100000,
    KEY_BYTES = 32,
    MS_MAX = 600000,
    NS_PER_MS = 1000 * 1000,
};

enum work {
    WORK_PUT,
    WORK_SLOT,
    WORK_TWO,
    WORK_READ,
    WORK_FIRST,
    WORK_OTHER,
    WORKS_COUNT,
};

static const char *const work_names[] = {"put",  "slot",  "two",
                                         "read", "first", "other"};

struct caller {
    struct bench *bench;
    struct kv_client *client;
    uint64_t begun_ns;
};

struct bench {
    enum work work;
    const uint16_t *slots;
    struct prng prng;
    uint64_t begin_ns, end_ns; /* Only calls that complete in this interval count. */
    struct hist hist;
    struct caller callers[CLIENTS_MAX];
};

static void must(int error, const char *text)
{
    if (error != 0) {
        fprintf(stderr, "kvcross: %s\n", text != NULL ? text : kv_strerror(error));
        exit(1);
    }
}

/* Writes an account's key to `out`, and returns its group. */
static uint16_t account_name(const struct bench *b, uint64_t number, char *out)
{
    (void)snprintf(out, KEY_BYTES, "a/{%u}", (unsigned)number);
    return b->slots[kv_slot(kv_str(out))];
}

static void keys_choose(struct bench *b, char one[KEY_BYTES], char two[KEY_BYTES])
{
    bool is_hot = b->work == WORK_FIRST || b->work == WORK_OTHER;
    uint64_t number = is_hot ? 0 : prng_between(&b->prng, 1, ACCOUNTS);
    uint16_t group = account_name(b, number, one);

    if (b->work <= WORK_SLOT) {
        (void)snprintf(two, KEY_BYTES, "%c/{%u}b", b->work == WORK_PUT ? 'p' : 'a',
                       (unsigned)number);
        return;
    }
    while (account_name(b, prng_between(&b->prng, 1, ACCOUNTS), two) == group) {
    }
}

static void on_done(struct kv_client *client, const struct kv_result *r, void *ctx);

static void call_begin(struct caller *c)
{
    struct bench *b = c->bench;
    enum kv_op op = b->work == WORK_READ ? KV_OP_GET : KV_OP_INCR;
    bool swaps = b->work == WORK_OTHER;
    char one[KEY_BYTES], two[KEY_BYTES];
    struct kv_txn_op ops[] = {{.op = op, .delta = -1}, {.op = op, .delta = 1}};
    const struct kv_txn txn = {.then = ops, .then_count = 2};
    struct kv_request request = kv_transact(&txn);

    keys_choose(b, one, two);
    ops[0].key = kv_str(swaps ? two : one);
    ops[1].key = kv_str(swaps ? one : two);
    if (b->work == WORK_PUT) {
        request = kv_put(kv_str(two), kv_str("1"));
    }
    c->begun_ns = uv_hrtime();
    must(kv_start(c->client, request, on_done, c), NULL);
}

static void on_done(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct caller *c = ctx;
    uint64_t now = uv_hrtime();

    must(r->error, r->text);
    if (now >= c->bench->end_ns) {
        kv_free(client);
        return;
    }
    if (now >= c->bench->begin_ns) {
        hist_record(&c->bench->hist, now - c->begun_ns);
    }
    call_begin(c);
}

static void measure(struct bench *b, const char *endpoints, long clients, long ms)
{
    struct kv_options options;
    uv_loop_t loop;

    must(uv_loop_init(&loop), "cannot create an event loop");
    kv_options_init(&options);
    options.endpoints = endpoints;
    options.loop = &loop;
    options.deadline_ms = 30000;
    b->begin_ns = uv_hrtime() + (uint64_t)ms * NS_PER_MS / 5;
    b->end_ns = b->begin_ns + (uint64_t)ms * NS_PER_MS;
    prng_init(&b->prng, b->begin_ns);
    for (long i = 0; i < clients; i++) {
        b->callers[i].bench = b;
        must(kv_new(&options, &b->callers[i].client), NULL);
        kv_separate_connections(b->callers[i].client);
        options.beside = b->callers[0].client;
        call_begin(&b->callers[i]);
    }
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    (void)uv_loop_close(&loop);
    must(b->hist.count == 0, "no call completed in the measured interval");
    printf("%.0f %.1f %.1f\n", (double)b->hist.count * 1e3 / (double)ms,
           (double)hist_quantile(&b->hist, 0.5) / 1e3,
           (double)hist_quantile(&b->hist, 0.99) / 1e3);
}

static void sum_print(struct kv_client *client)
{
    const struct kv_result *r = NULL;
    long long sum = 0;

    do {
        const struct kv_result *before = r;

        r = kv_wait(client, kv_range(r == NULL ? kv_str("a/") : r->next, kv_str("a0")));
        kv_result_free(before);
        must(r->error, r->text);
        for (size_t i = 0; i < r->items_count; i++) {
            char text[24];

            (void)snprintf(text, sizeof text, "%.*s", (int)r->items[i].value.len,
                           (const char *)r->items[i].value.data);
            sum += strtoll(text, NULL, 10);
        }
    } while (r->more);
    kv_result_free(r);
    printf("%lld\n", sum);
}

int main(int argc, char **argv)
{
    static struct bench b;
    const struct sigaction ignore = {.sa_handler = SIG_IGN};
    long clients = argc == 5 ? strtol(argv[3], NULL, 10) : 0;
    long ms = argc == 5 ? strtol(argv[4], NULL, 10) : 0;
    bool sums = argc == 3 && strcmp(argv[2], "sum") == 0;
    struct kv_client *client = NULL;
    const struct kv_result *map;

    while (argc == 5 && b.work < WORKS_COUNT &&
           strcmp(argv[2], work_names[b.work]) != 0) {
        b.work++;
    }
    if (!sums && (b.work == WORKS_COUNT || clients < 1 || clients > CLIENTS_MAX ||
                  ms < 1 || ms > MS_MAX)) {
        fputs("usage: kvcross ENDPOINTS put|slot|two|read|first|other CLIENTS MS\n"
              "       kvcross ENDPOINTS sum\n",
              stderr);
        return 2;
    }
    (void)sigaction(SIGPIPE, &ignore, NULL);
    must(kv_open(argv[1], &client), NULL);
    map = kv_wait(client, kv_map());
    must(map->error, map->text);
    b.slots = map->cluster->slots;
    must(memcmp(b.slots, b.slots + 1, (KV_SLOTS_COUNT - 1) * sizeof *b.slots) == 0,
         "the cluster needs two groups");
    if (sums) {
        sum_print(client);
    } else {
        measure(&b, argv[1], clients, ms);
    }
    kv_result_free(map);
    kv_free(client);
    return 0;
}
