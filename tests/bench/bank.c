/* tests/bench/bank.c - kvbank: a bank of cross-group transactions, and caches of it.
 *
 *     kvbank ENDPOINTS write PER_S SECONDS    prints: per_s p50_ms p99_ms
 *     kvbank ENDPOINTS follow CACHES          prints "ready", and when a writer has
 *                                             ended: versions mixed p50_ms p99_ms
 *     kvbank ENDPOINTS watch CACHES           the same with plain watches, of which
 *                                             each batch counts as a version
 *
 * The writer creates the accounts if there are none. Half of its transactions transfer
 * an amount, and half delete an account and insert another with its balance. Amounts
 * are random 64-bit numbers, and the balances add up to 0 modulo 2^64, so a version
 * that has only part of a transaction has another sum. Such a version is *mixed*.
 *
 * Each cache is a libkv client that reads a snapshot and then applies a consistent
 * watch. The lag of a version is the time since its oldest new transaction was sent.
 * The writer's last put is a checksum of all accounts, which each cache must match.
 *
 * Exits with status 1 if a call fails or a checksum differs.
 *
 * Threads: one. */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <uv.h>

#include "client/kv.h"
#include "client/kvctl/bench/hist.h"
#include "common/base/arena.h"
#include "common/base/prng.h"

#define PREFIX     "bank/"
#define PREFIX_END "bank0"

enum {
    NUMBERS = 2000, /* Of accounts. Half of them exist at any time. */
    CHECKSUM_NUMBER = NUMBERS,
    KEY_BYTES = 16,
    FLIGHT_MAX = 128, /* Transactions. */
    READS_MAX = 8,    /* Caches that start at once. */
    ARGUMENT_MAX = 100000,
    DEADLINE_MS = 30000,
    NS_PER_S = 1000 * 1000 * 1000,
};

/* The value of a key. */
struct account {
    uint64_t balance;
    uint64_t sent_ns; /* On the machine's monotonic clock. */
};

struct ledger {
    uint64_t balances[NUMBERS]; /* 0: the account does not exist. */
    uint64_t sum;
};

struct writer {
    struct kv_client *client;
    struct ledger ledger; /* Includes the transactions in flight. */
    bool is_busy[NUMBERS];
    uint32_t groups[NUMBERS];
    struct prng prng;
    uint64_t per_s, sent_count, count, begin_ns;
    struct hist latency;
};

struct transfer {
    struct writer *writer;
    uint32_t numbers[2];
    uint64_t sent_ns;
};

struct cache {
    struct fleet *fleet;
    struct kv_client *client;
    struct ledger ledger;
    uint64_t oldest_ns; /* Of the changes since the last version; 0 without any. */
    uint64_t checksum;
    bool is_watching, has_checksum;
};

struct fleet {
    struct cache *caches;
    uint32_t count, started_count, ready_count, ended_count;
    bool is_consistent;
    uint64_t mixed_count;
    struct hist lag;
};

static void require(bool condition, const char *text)
{
    if (!condition) {
        fprintf(stderr, "kvbank: %s\n", text);
        exit(1);
    }
}

static struct kv_client *client_new(const char *endpoints, struct kv_client *beside)
{
    struct kv_options options;
    struct kv_client *client = NULL;

    kv_options_init(&options);
    options.endpoints = endpoints;
    options.loop = uv_default_loop();
    options.deadline_ms = DEADLINE_MS;
    options.beside = beside;
    require(kv_new(&options, &client) == 0, "cannot create a client");
    return client;
}

static void call(struct kv_client *client, struct kv_request request,
                 kv_callback callback, void *ctx)
{
    if (kv_start(client, request, callback, ctx) != 0) {
        require(false, kv_last_error(client));
    }
}

static void quantiles_print(const struct hist *h)
{
    printf(" %.2f %.2f\n", (double)hist_quantile(h, 0.5) / 1e6,
           (double)hist_quantile(h, 0.99) / 1e6);
}

/* ---- accounts ---- */

static struct kv_view key_format(uint32_t number, char out[KEY_BYTES])
{
    (void)snprintf(out, KEY_BYTES, PREFIX "%04u", (unsigned)number);
    return kv_str(out);
}

static uint32_t key_number(struct kv_view key)
{
    uint32_t number = 0;

    for (size_t i = strlen(PREFIX); i < key.len; i++) {
        number = 10 * number + (uint32_t)(((const char *)key.data)[i] - '0');
    }
    require(number <= CHECKSUM_NUMBER, "a key is not an account");
    return number;
}

/* A deleted account is all zero. */
static struct account account_read(struct kv_view value)
{
    struct account account = {0};

    if (value.data != NULL) {
        require(value.len == sizeof account, "a value is not an account");
        memcpy(&account, value.data, sizeof account);
    }
    return account;
}

static void ledger_set(struct ledger *l, uint32_t number, uint64_t balance)
{
    l->sum += balance - l->balances[number];
    l->balances[number] = balance;
}

static uint64_t ledger_checksum(const struct ledger *l)
{
    uint64_t checksum = 0;

    for (uint64_t i = 0; i < NUMBERS; i++) {
        checksum += l->balances[i] * (2 * i + 1);
    }
    return checksum;
}

static void snapshot_start(struct kv_client *client, kv_callback callback, void *ctx)
{
    struct kv_extension extension = {.snapshot = 1};
    struct kv_request range = kv_range(kv_str(PREFIX), kv_str(PREFIX_END));

    call(client, kv_extend(range, &extension, sizeof extension), callback, ctx);
}

static void snapshot_load(struct ledger *l, const struct kv_result *r)
{
    require(r->error == 0, r->text);
    for (size_t i = 0; i < r->items_count; i++) {
        uint32_t number = key_number(r->items[i].key);

        if (number != CHECKSUM_NUMBER) {
            ledger_set(l, number, account_read(r->items[i].value).balance);
        }
    }
    require(l->sum == 0, "the balances of a snapshot do not add up");
}

/* ---- the writer ---- */

static void on_step(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    (void)client, (void)ctx;
    require(r->error == 0, r->text);
    uv_stop(uv_default_loop());
}

static void on_map(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct writer *w = ctx;
    char key[KEY_BYTES];

    on_step(client, r, NULL);
    require(r->cluster->groups_count > 2, "the cluster needs two data groups");
    for (uint32_t i = 0; i < NUMBERS; i++) {
        w->groups[i] = r->cluster->slots[kv_slot(key_format(i, key))];
    }
}

static void on_accounts(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    snapshot_load(ctx, r);
    on_step(client, r, NULL);
}

/* Runs the loop until on_step(), or until the last transfer has completed. */
static void loop_run(void)
{
    (void)uv_run(uv_default_loop(), UV_RUN_DEFAULT);
}

static void account_put(struct writer *w, uint32_t number, uint64_t balance)
{
    struct account account = {balance, uv_hrtime()};
    char key[KEY_BYTES];

    call(w->client, kv_put(key_format(number, key), kv_mem(&account, sizeof account)),
         on_step, NULL);
    loop_run();
}

/* Returns an idle account that exists or not, outside `group`. */
static uint32_t account_choose(struct writer *w, bool exists, uint32_t group)
{
    for (;;) {
        uint32_t n = (uint32_t)prng_below(&w->prng, NUMBERS);

        if (!w->is_busy[n] && (w->ledger.balances[n] != 0) == exists &&
            w->groups[n] != group) {
            w->is_busy[n] = true;
            return n;
        }
    }
}

static void on_transfer(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct transfer *t = ctx;
    struct writer *w = t->writer;

    (void)client;
    require(r->error == 0, r->text);
    hist_record(&w->latency, uv_hrtime() - t->sent_ns);
    w->is_busy[t->numbers[0]] = w->is_busy[t->numbers[1]] = false;
    kv_mem_free(t);
    if (w->latency.count == w->count) {
        uv_stop(uv_default_loop());
    }
}

static void transfer_start(struct writer *w)
{
    struct transfer *t = kv_mem_zalloc(sizeof *t);
    bool moves_all = w->sent_count++ % 2 == 0;
    uint32_t from = account_choose(w, true, 0);
    uint32_t to = account_choose(w, !moves_all, w->groups[from]);
    uint64_t amount = moves_all ? w->ledger.balances[from] : prng_next(&w->prng);
    struct account accounts[2];
    struct kv_txn_op ops[2];
    const struct kv_txn txn = {.then = ops, .then_count = 2};
    char keys[2][KEY_BYTES];

    require(t != NULL, "out of memory");
    *t = (struct transfer){w, {from, to}, uv_hrtime()};
    ledger_set(&w->ledger, from, w->ledger.balances[from] - amount);
    ledger_set(&w->ledger, to, w->ledger.balances[to] + amount);
    for (uint32_t i = 0; i < 2; i++) {
        accounts[i] = (struct account){w->ledger.balances[t->numbers[i]], t->sent_ns};
        ops[i] = (struct kv_txn_op){.op = KV_OP_DEL,
                                    .key = key_format(t->numbers[i], keys[i])};
        if (accounts[i].balance != 0) {
            ops[i].op = KV_OP_PUT;
            ops[i].value = kv_mem(&accounts[i], sizeof accounts[i]);
        }
    }
    call(w->client, kv_transact(&txn), on_transfer, t);
}

static void on_tick(uv_timer_t *timer)
{
    struct writer *w = timer->data;
    uint64_t due_count = (uv_hrtime() - w->begin_ns) * w->per_s / NS_PER_S;

    while (w->sent_count < due_count && w->sent_count < w->count &&
           w->sent_count - w->latency.count < FLIGHT_MAX) {
        transfer_start(w);
    }
}

static void writer_run(const char *endpoints, uint32_t per_s, uint32_t seconds)
{
    static struct writer w;
    static uv_timer_t timer;

    w.client = client_new(endpoints, NULL);
    w.per_s = per_s;
    w.count = w.per_s * seconds;
    prng_init(&w.prng, uv_hrtime());
    call(w.client, kv_map(), on_map, &w);
    loop_run();
    snapshot_start(w.client, on_accounts, &w.ledger);
    loop_run();
    if (ledger_checksum(&w.ledger) == 0) {
        for (uint32_t i = 0; i < NUMBERS / 2; i++) {
            bool is_last = i + 1 == NUMBERS / 2;

            ledger_set(&w.ledger, i, is_last ? 0 - w.ledger.sum : prng_next(&w.prng));
            account_put(&w, i, w.ledger.balances[i]);
        }
    }
    w.begin_ns = uv_hrtime();
    (void)uv_timer_init(uv_default_loop(), &timer);
    timer.data = &w;
    (void)uv_timer_start(&timer, on_tick, 1, 1);
    loop_run();
    printf("%.1f", (double)w.count * NS_PER_S / (double)(uv_hrtime() - w.begin_ns));
    quantiles_print(&w.latency);
    account_put(&w, CHECKSUM_NUMBER, ledger_checksum(&w.ledger));
}

/* ---- caches ---- */

static void on_snapshot(struct kv_client *client, const struct kv_result *r, void *ctx);

static void cache_start_next(struct fleet *f)
{
    if (f->started_count < f->count) {
        struct cache *c = &f->caches[f->started_count++];

        snapshot_start(c->client, on_snapshot, c);
    }
}

static void cache_apply(struct cache *c, const struct kv_event *event)
{
    struct account account = account_read(event->value);
    uint32_t number = key_number(event->key);

    if (number == CHECKSUM_NUMBER) {
        c->checksum = account.balance;
        c->has_checksum = true;
        return;
    }
    ledger_set(&c->ledger, number, account.balance);
    if (account.sent_ns != 0 && (c->oldest_ns == 0 || account.sent_ns < c->oldest_ns)) {
        c->oldest_ns = account.sent_ns;
    }
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct cache *c = ctx;
    struct fleet *f = c->fleet;

    (void)client;
    require(batch->error == 0, batch->text);
    if (!c->is_watching && batch->text[0] == '\0') {
        c->is_watching = true;
        cache_start_next(f);
        if (++f->ready_count == f->count) {
            puts("ready");
            (void)fflush(stdout);
        }
    }
    for (size_t i = 0; i < batch->events_count; i++) {
        cache_apply(c, &batch->events[i]);
    }
    if (f->is_consistent ? !batch->marked : batch->events_count == 0) {
        return;
    }
    f->mixed_count += c->ledger.sum != 0;
    if (c->oldest_ns != 0) {
        hist_record(&f->lag, uv_hrtime() - c->oldest_ns);
        c->oldest_ns = 0;
    }
    if (c->has_checksum) {
        require(!f->is_consistent || c->checksum == ledger_checksum(&c->ledger),
                "the last version of a cache differs from the writer's accounts");
        kv_watch_stop(watch);
        if (++f->ended_count == f->count) {
            uv_stop(uv_default_loop());
        }
    }
}

static void on_snapshot(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct cache *c = ctx;
    struct kv_watch_options options;
    struct kv_watch *watch;
    int rc;

    snapshot_load(&c->ledger, r);
    kv_watch_options_init(&options);
    options.what = KV_WATCH_PREFIX;
    options.key = kv_str(PREFIX);
    options.pos = r->value;
    options.callback = on_batch;
    options.ctx = c;
    rc = c->fleet->is_consistent
             ? kv_watch_start_consistent(client, &options, false, 0, &watch)
             : kv_watch_start(client, &options, &watch);
    require(rc == 0, kv_last_error(client));
}

static void fleet_run(const char *endpoints, uint32_t count, bool is_consistent)
{
    static struct fleet f;

    f.caches = kv_mem_zalloc(count * sizeof *f.caches);
    f.count = count;
    f.is_consistent = is_consistent;
    require(f.caches != NULL, "out of memory");
    for (uint32_t i = 0; i < count; i++) {
        f.caches[i].fleet = &f;
        f.caches[i].client = client_new(endpoints, i > 0 ? f.caches[0].client : NULL);
        kv_separate_connections(f.caches[i].client);
    }
    for (uint32_t i = 0; i < READS_MAX; i++) {
        cache_start_next(&f);
    }
    loop_run();
    printf("%" PRIu64 " %" PRIu64, f.lag.count, f.mixed_count);
    quantiles_print(&f.lag);
}

static uint32_t argument(const char *text)
{
    unsigned long value = strtoul(text, NULL, 10);

    require(value >= 1 && value <= ARGUMENT_MAX, "a number must be 1 to 100000");
    return (uint32_t)value;
}

int main(int argc, char **argv)
{
    (void)sigaction(SIGPIPE, &(struct sigaction){.sa_handler = SIG_IGN}, NULL);
    if (argc == 5 && strcmp(argv[2], "write") == 0) {
        writer_run(argv[1], argument(argv[3]), argument(argv[4]));
    } else if (argc == 4 && strcmp(argv[2], "follow") == 0) {
        fleet_run(argv[1], argument(argv[3]), true);
    } else if (argc == 4 && strcmp(argv[2], "watch") == 0) {
        fleet_run(argv[1], argument(argv[3]), false);
    } else {
        require(false, "usage: kvbank ENDPOINTS write PER_S SECONDS | follow CACHES");
    }
    return 0;
}
