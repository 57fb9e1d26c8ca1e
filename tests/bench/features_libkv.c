/* tests/bench/features_libkv.c - the load of features.sh through libkv.
 *
 * features.sh describes the arguments and the output. All callers share one client with
 * default options, and each has one operation in flight.
 *
 * Threads: one, on a libuv loop. */
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>
#include <uv.h>

#include "client/kv.h"
#include "client/kvctl/bench/hist.h"
#include "common/base/arena.h"
#include "common/base/check.h"
#include "common/base/prng.h"

enum {
    KEY_BYTES = 32,
    COUNT_MAX = 100,  /* Of the operations of a transaction. */
    TTL_MS = 3600000, /* No key expires while later rows run. */
    PATIENCE_S = 60,  /* After the time of the run. */
    INSERT_PERCENT = 5,
    INSERT_KEYS = 1000 * 1000 * 1000,
};

/* A prime, which spreads the popular keys of YCSB. */
static const uint64_t scatter = 4294967311u;

struct caller;

struct load {
    struct kv_client *client;
    void (*begin)(struct caller *c);
    const char *prefix;
    uint32_t count; /* The keys of one operation. */
    uint32_t keys_count;
    char (*keys)[KEY_BYTES];  /* One more, which only ends ranges. */
    struct kv_view values[2]; /* Different, and of the same size. */
    struct prng prng;
    uint64_t end_ns, done;
    uint32_t active; /* Callers that have not finished. */
    struct hist inserts;
};

struct caller {
    struct load *load;
    uint32_t id;
    char own[KEY_BYTES]; /* The key or lock that no other caller uses. */
    uint64_t total;      /* Completed operations. */
    uint32_t next, end;  /* The numbers of the keys that a read still owes. */
    uint64_t begun_ns;   /* Of an insert. */
    uint32_t awaited;    /* Of a watched put's response and event. */
    bool is_watching;
};

static _Noreturn void die(const char *why)
{
    fprintf(stderr, "kvfeatures: %s\n", why);
    exit(1);
}

static void expect(bool is_right)
{
    if (!is_right) {
        die("an operation returned a wrong result");
    }
}

static void *allocate(size_t bytes)
{
    void *memory = kv_mem_zalloc(bytes);

    if (memory == NULL) {
        die("out of memory");
    }
    return memory;
}

static bool is_equal(struct kv_view a, struct kv_view b)
{
    return a.len == b.len && memcmp(a.data, b.data, a.len) == 0;
}

static struct kv_view key_at(const struct caller *c, uint32_t number)
{
    return kv_str(c->load->keys[number]);
}

/* The value that the caller's key has after `total` operations. */
static struct kv_view value_after(const struct caller *c, uint64_t total)
{
    return c->load->values[total % 2];
}

static void request_send(struct caller *c, struct kv_request request,
                         kv_callback on_result)
{
    if (kv_start(c->load->client, request, on_result, c) != 0) {
        die(kv_last_error(c->load->client));
    }
}

/* Returns the caller of a request, which must have succeeded. */
static struct caller *caller_of(const struct kv_result *r, void *ctx)
{
    if (r->error != 0) {
        die(r->text);
    }
    return ctx;
}

/* Counts an operation, and begins the next one until the end of the phase. */
static void operation_end(struct caller *c)
{
    struct load *l = c->load;

    c->total++;
    l->done++;
    if (uv_hrtime() < l->end_ns) {
        l->begin(c);
    } else if (--l->active == 0) {
        uv_stop(uv_default_loop());
    }
}

/* Checks the result of an operation's last request, unless that lists keys. */
static void on_last(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct caller *c = caller_of(r, ctx);
    const struct load *l = c->load;

    (void)client;
    expect(r->op != KV_OP_GET || r->value.len == l->values[0].len);
    expect(r->op != KV_OP_COUNT || r->number == l->count);
    expect(r->op != KV_OP_DEL || r->deleted);
    expect(r->op != KV_OP_CAS || r->swapped);
    expect(r->op != KV_OP_INCR || (uint64_t)r->number == c->total + 1);
    expect(r->op != KV_OP_TXN || r->results_count == l->count);
    expect(r->op != KV_OP_LOCK_RELEASE || r->released);
    operation_end(c);
}

/* ---- reads ---- */

/* Chooses the keys of an operation. */
static void span_choose(struct caller *c)
{
    struct load *l = c->load;

    c->next = (uint32_t)prng_below(&l->prng, l->keys_count - l->count + 1);
    c->end = c->next + l->count;
}

static void get_begin(struct caller *c)
{
    span_choose(c);
    request_send(c, kv_get(key_at(c, c->next)), on_last);
}

static void txn_send(struct caller *c, enum kv_op op, uint32_t first,
                     kv_callback on_result)
{
    struct kv_txn_op ops[COUNT_MAX];
    struct kv_txn txn = {.then = ops, .then_count = c->load->count};

    expect(txn.then_count <= COUNT_MAX);
    for (uint32_t i = 0; i < txn.then_count; i++) {
        ops[i] = (struct kv_txn_op){.op = op,
                                    .key = key_at(c, first + i),
                                    .value = op == KV_OP_PUT ? c->load->values[0]
                                                             : kv_nil()};
    }
    request_send(c, kv_transact(&txn), on_result);
}

static void on_values(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    const struct caller *c = ctx;

    for (size_t i = 0; i < r->results_count; i++) {
        expect(r->results[i].value.len == c->load->values[0].len);
    }
    on_last(client, r, ctx);
}

static void multi_get_begin(struct caller *c)
{
    span_choose(c);
    txn_send(c, KV_OP_GET, c->next, on_values);
}

static void on_page(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct caller *c = caller_of(r, ctx);

    (void)client;
    expect(r->items_count <= c->end - c->next);
    for (size_t i = 0; i < r->items_count; i++) {
        expect(is_equal(r->items[i].key, key_at(c, c->next)));
        expect(r->items[i].value.len == c->load->values[0].len);
        c->next++;
    }
    if (c->next == c->end) {
        operation_end(c);
        return;
    }
    expect(r->more);
    request_send(c, kv_range(r->next, key_at(c, c->end)), on_page);
}

static void range_begin(struct caller *c)
{
    span_choose(c);
    request_send(c, kv_range(key_at(c, c->next), key_at(c, c->end)), on_page);
}

static void snapshot_begin(struct caller *c)
{
    struct kv_extension extension = {.snapshot = 1};
    struct kv_request range;

    span_choose(c);
    range = kv_range(key_at(c, c->next), key_at(c, c->end));
    request_send(c, kv_extend(range, &extension, sizeof extension), on_page);
}

static void count_begin(struct caller *c)
{
    span_choose(c);
    request_send(c, kv_count(key_at(c, c->next), key_at(c, c->end)), on_last);
}

/* ---- YCSB E ---- */

static void on_inserted(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct caller *c = ctx;

    hist_record(&c->load->inserts, uv_hrtime() - c->begun_ns);
    on_last(client, r, ctx);
}

static void key_format(const struct load *l, uint64_t number, char *out)
{
    (void)snprintf(out, KEY_BYTES, "%s%010" PRIu64, l->prefix, number);
}

static void ycsb_e_begin(struct caller *c)
{
    struct load *l = c->load;
    char key[KEY_BYTES];
    struct kv_request scan;
    uint64_t rank;

    if (prng_below(&l->prng, 100) < INSERT_PERCENT) {
        key_format(l, l->keys_count + prng_below(&l->prng, INSERT_KEYS), key);
        c->begun_ns = uv_hrtime();
        request_send(c, kv_put(kv_str(key), l->values[0]), on_inserted);
        return;
    }
    rank = (uint64_t)pow(l->keys_count, (double)(prng_next(&l->prng) >> 11) * 0x1p-53);
    c->next = (uint32_t)(rank * scatter % (l->keys_count - l->count));
    c->end = c->next + (uint32_t)prng_between(&l->prng, 1, l->count);
    (void)snprintf(key, sizeof key, "%s:", l->prefix);
    scan = kv_range(key_at(c, c->next), kv_str(key));
    scan.limit = c->end - c->next;
    request_send(c, scan, on_page);
}

/* ---- writes ---- */

static void put_begin(struct caller *c)
{
    span_choose(c);
    request_send(c, kv_put(key_at(c, c->next), c->load->values[0]), on_last);
}

static void put_ttl_begin(struct caller *c)
{
    struct kv_request put = kv_put(kv_str(c->own), c->load->values[0]);

    request_send(c, kv_with_ttl(put, TTL_MS), on_last);
}

static void on_created(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct caller *c = caller_of(r, ctx);

    (void)client;
    request_send(c, kv_del(kv_str(c->own)), on_last);
}

static void put_delete_begin(struct caller *c)
{
    request_send(c, kv_put(kv_str(c->own), c->load->values[0]), on_created);
}

static void cas_begin(struct caller *c)
{
    struct kv_view expected = c->total == 0 ? kv_nil() : value_after(c, c->total);

    request_send(c, kv_cas(kv_str(c->own), expected, value_after(c, c->total + 1)),
                 on_last);
}

static void incr_begin(struct caller *c)
{
    request_send(c, kv_incr(kv_str(c->own), 1), on_last);
}

static void txn_begin(struct caller *c)
{
    txn_send(c, KV_OP_PUT, c->id * c->load->count, on_last);
}

static void txn_same_begin(struct caller *c)
{
    txn_send(c, KV_OP_PUT, 0, on_last);
}

static void on_updated(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    expect(r->error != 0 || r->succeeded);
    on_last(client, r, ctx);
}

/* Sends what kv_atomic() would, which cannot run on a shared loop. */
static void on_old_values(struct kv_client *client, const struct kv_result *r,
                          void *ctx)
{
    struct caller *c = caller_of(r, ctx);
    const struct load *l = c->load;
    struct kv_compare compares[COUNT_MAX];
    struct kv_txn_op ops[COUNT_MAX];
    struct kv_txn txn = {.compares = compares,
                         .compares_count = l->count,
                         .then = ops,
                         .then_count = l->count};

    (void)client;
    expect(r->results_count == l->count);
    for (uint32_t i = 0; i < l->count; i++) {
        struct kv_view key = key_at(c, c->id * l->count + i), old = r->results[i].value;

        expect(old.len == l->values[0].len);
        compares[i] = (struct kv_compare){
            .what = KV_WHAT_REV, .key = key, .rev = r->results[i].rev};
        ops[i] = (struct kv_txn_op){.op = KV_OP_PUT,
                                    .key = key,
                                    .value = l->values[is_equal(old, l->values[0])]};
    }
    request_send(c, kv_transact(&txn), on_updated);
}

static void update_begin(struct caller *c)
{
    txn_send(c, KV_OP_GET, c->id * c->load->count, on_old_values);
}

static void on_locked(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct caller *c = caller_of(r, ctx);

    (void)client;
    expect(r->held);
    request_send(c, kv_lock_release(kv_str(c->own), r->token), on_last);
}

static void lock_begin(struct caller *c)
{
    request_send(c, kv_lock(kv_str(c->own), kv_str(c->own)), on_locked);
}

/* ---- watches ---- */

static void watch_advance(struct caller *c)
{
    expect(c->awaited > 0);
    if (--c->awaited == 0) {
        operation_end(c);
    }
}

static void on_watched_put(struct kv_client *client, const struct kv_result *r,
                           void *ctx)
{
    (void)client;
    watch_advance(caller_of(r, ctx));
}

static void watched_put_send(struct caller *c)
{
    c->awaited = 2;
    request_send(c, kv_put(kv_str(c->own), value_after(c, c->total + 1)),
                 on_watched_put);
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct caller *c = ctx;

    (void)client, (void)watch;
    if (batch->error != 0) {
        die(batch->text);
    }
    if (!c->is_watching && batch->text[0] == '\0') {
        c->is_watching = true;
        watched_put_send(c);
    }
    for (size_t i = 0; i < batch->events_count; i++) {
        expect(is_equal(batch->events[i].value, value_after(c, c->total + 1)));
        watch_advance(c);
    }
}

static void watch_begin(struct caller *c)
{
    struct kv_watch_options options;
    struct kv_watch *watch;

    if (c->is_watching) {
        watched_put_send(c);
        return;
    }
    kv_watch_options_init(&options);
    options.what = KV_WATCH_KEY;
    options.key = kv_str(c->own);
    options.callback = on_batch;
    options.ctx = c;
    if (kv_watch_start(c->load->client, &options, &watch) != 0) {
        die(kv_last_error(c->load->client));
    }
}

/* ---- the run ---- */

static const struct {
    const char *name;
    void (*begin)(struct caller *c);
} operations[] = {
    {"get", get_begin},
    {"multi-get", multi_get_begin},
    {"range", range_begin},
    {"snapshot", snapshot_begin},
    {"count", count_begin},
    {"ycsb-e", ycsb_e_begin},
    {"put", put_begin},
    {"put-ttl", put_ttl_begin},
    {"put-delete", put_delete_begin},
    {"cas", cas_begin},
    {"incr", incr_begin},
    {"txn", txn_begin},
    {"txn-same", txn_same_begin},
    {"update", update_begin},
    {"lock", lock_begin},
    {"watch", watch_begin},
};

static uint32_t number_parse(const char *text)
{
    return (uint32_t)strtoul(text, NULL, 10);
}

static void load_init(struct load *l, char **argv)
{
    struct kv_options options;
    uint32_t value_bytes = number_parse(argv[7]);
    char *values = allocate(value_bytes + 1);
    int rc;

    for (size_t i = 0; i < KV_ARRAY_COUNT(operations); i++) {
        if (strcmp(operations[i].name, argv[2]) == 0) {
            l->begin = operations[i].begin;
        }
    }
    if (l->begin == NULL) {
        die("the operation is unknown; see tests/bench/features.tsv");
    }
    l->count = number_parse(argv[3]);
    l->prefix = argv[5];
    l->keys_count = number_parse(argv[6]);
    l->keys = allocate((l->keys_count + 1) * sizeof *l->keys);
    for (uint32_t i = 0; i <= l->keys_count; i++) {
        key_format(l, i, l->keys[i]);
    }
    memset(values, 'v', value_bytes);
    values[value_bytes] = 'w';
    l->values[0] = kv_mem(values, value_bytes);
    l->values[1] = kv_mem(values + 1, value_bytes);
    prng_init(&l->prng, uv_hrtime());
    kv_options_init(&options);
    options.endpoints = argv[1];
    options.loop = uv_default_loop();
    rc = kv_new(&options, &l->client);
    if (rc != 0) {
        die(kv_strerror(rc));
    }
}

/* Runs all callers for at least one operation each. Returns the elapsed seconds. */
static double phase_run(struct load *l, struct caller *callers, uint32_t count,
                        double seconds)
{
    uint64_t begun_ns = uv_hrtime();

    l->end_ns = begun_ns + (uint64_t)(seconds * 1e9);
    l->done = 0;
    l->active = count;
    memset(&l->inserts, 0, sizeof l->inserts);
    for (uint32_t i = 0; i < count; i++) {
        l->begin(&callers[i]);
    }
    (void)uv_run(uv_default_loop(), UV_RUN_DEFAULT);
    return (double)(uv_hrtime() - begun_ns) / 1e9;
}

int main(int argc, char **argv)
{
    static struct load load;
    static struct caller *callers;
    uint32_t count;
    uint64_t warmup_done;
    double seconds, elapsed, cpu_us;
    clock_t cpu;

    if (argc != 9) {
        die("wrong arguments; run: make bench-features");
    }
    load_init(&load, argv);
    count = number_parse(argv[4]);
    seconds = strtod(argv[8], NULL);
    (void)alarm(2 * (unsigned)seconds + PATIENCE_S);
    callers = allocate(count * sizeof *callers);
    for (uint32_t i = 0; i < count; i++) {
        callers[i] = (struct caller){.load = &load, .id = i};
        (void)snprintf(callers[i].own, KEY_BYTES, "own/%d/%" PRIu32, (int)getpid(), i);
    }
    (void)phase_run(&load, callers, count, seconds / 4);
    warmup_done = load.done;
    cpu = clock();
    elapsed = phase_run(&load, callers, count, seconds);
    cpu_us = (double)(clock() - cpu) * 1e6 / CLOCKS_PER_SEC;
    printf("%.2f %.2f %" PRIu64 " %.3f %.3f\n", (double)load.done / elapsed,
           cpu_us / (double)load.done, warmup_done + load.done,
           (double)hist_quantile(&load.inserts, 0.5) / 1e6,
           (double)hist_quantile(&load.inserts, 0.99) / 1e6);
    return 0;
}
