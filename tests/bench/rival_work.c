/* tests/bench/rival_work.c - kvrival -W: the workloads and the checks of results.
 *
 *     fill      puts every key once            get, put  uniform keys
 *     scan      50 keys from a uniform key
 *     ycsb-a    50 % gets, 50 % puts           ycsb-b    95 % gets, 5 % puts
 *     ycsb-e    95 % scans of 1 to 100 keys, 5 % inserts
 *     ycsb-f    50 % gets, 50 % a get and then an unconditional put of the same key
 *     lock      all clients acquire one lock, get a key, and release the lock
 *     watch     all clients watch one key; one of them puts it whenever all have
 *               received the previous put
 *     cache     all clients watch the prefix; -f of them each put a key whenever all
 *               have their previous put in a whole version
 *     renew     renews the leases in turn; `fill` with -l grants them
 *     renew-batch  the same, but libkv gets the renewals that are due in one call
 *     overload  puts, with -f of them in flight per client. Prints a line for each: its
 *               start and end in ns of the monotonic clock, and "ok" or its error
 *
 * The YCSB mixes draw zipfian keys. The unit that is counted is a transaction: one of
 * the above, for `lock` one that changes the holder, and for `watch` and `cache` one
 * event. As in kvctl bench, those count that begin after the warm-up, and the
 * measurement ends with the last response. The result line has an eighth field, the
 * number of transactions including the warm-up, and a ninth, the longest time in ms
 * between two successes after it.
 *
 * With -R, transactions are due at fixed times, and their latency counts from then,
 * also if all clients are busy. This corrects for coordinated omission.
 *
 * Reads must return exactly the expected keys with values of the full size, a lock must
 * have one holder at a time, each watch must deliver each put once and in order, and no
 * lease may expire.
 *
 * Threads: one. */
#include "tests/bench/rival_work.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "client/kvctl/bench/keys.h"
#include "common/base/arena.h"
#include "common/base/check.h"

enum {
    NS_PER_MS = 1000 * 1000,
    NS_PER_S = 1000 * NS_PER_MS,
    KEY_DIGITS = 10,
    SCAN_ROWS = 50,
    YCSB_SCAN_ROWS_MAX = 100,
    DEADLINE_MS = 5000,  /* libkv's default. */
    PATIENCE_MS = 30000, /* Without any response. */
    LEASE_SPARE_S = 60,
};

enum kind {
    KIND_MIX,
    KIND_FILL,
    KIND_LOCK,
    KIND_WATCH,
    KIND_RENEW,
};

struct workload {
    const char *name;
    enum kind kind;
    uint32_t writes_percent;
    uint32_t rows_min, rows_max; /* Reads are scans, and writes inserts, if not 0. */
    bool is_zipfian;
    bool reads_before_write;
    bool caches;
    bool batches;
    bool overloads;
};

static const struct workload workloads[] = {
    {.name = "fill", .kind = KIND_FILL},
    {.name = "get"},
    {.name = "put", .writes_percent = 100},
    {.name = "scan", .rows_min = SCAN_ROWS, .rows_max = SCAN_ROWS},
    {.name = "ycsb-a", .writes_percent = 50, .is_zipfian = true},
    {.name = "ycsb-b", .writes_percent = 5, .is_zipfian = true},
    {.name = "ycsb-e",
     .writes_percent = 5,
     .rows_min = 1,
     .rows_max = YCSB_SCAN_ROWS_MAX,
     .is_zipfian = true},
    {.name = "ycsb-f",
     .writes_percent = 50,
     .is_zipfian = true,
     .reads_before_write = true},
    {.name = "lock", .kind = KIND_LOCK},
    {.name = "watch", .kind = KIND_WATCH},
    {.name = "cache", .kind = KIND_WATCH, .caches = true},
    {.name = "renew", .kind = KIND_RENEW},
    {.name = "renew-batch", .kind = KIND_RENEW, .batches = true},
    {.name = "overload", .writes_percent = 100, .overloads = true},
};

/* The beginning of a watched key's value. */
struct stamp {
    uint32_t writer, put;
};

struct rival_work {
    struct rival_setup setup;
    const struct rival_store *store;
    const struct workload *load;
    struct keys keys;
    struct rival_worker *workers;
    uint32_t ready, active; /* Workers that are connected; that have not finished. */
    uint64_t warmup_ms, ms;
    uint64_t last_ns; /* Of the latest response. */
    uint64_t total;   /* Successful transactions, including the warm-up. */
    struct rival_worker *holder, *last_holder;
    uint32_t writers; /* The workers that send requests; the others only watch. */
    uint64_t success_ns, gap_ns; /* The latest success; the longest time before one. */
    /* The open loop. */
    struct rival_worker *idle;
    uint64_t due_ns; /* Of the next transaction. */
    int timer_fd;    /* libuv's timers have only milliseconds. */
    uv_poll_t timer;
};

static size_t key_format(const struct rival *r, uint64_t number, char *out)
{
    return (size_t)snprintf(out, RIVAL_KEY_BYTES, "%s%0*" PRIu64, r->prefix, KEY_DIGITS,
                            number);
}

static void op_send(struct rival_worker *w, enum rival_op op, uint64_t number,
                    uint32_t rows)
{
    w->op = op;
    w->number = number;
    w->rows_left = w->rows_asked = rows;
    (void)key_format(w->work->setup.rival, number, w->key);
    w->work->store->send(&w->work->setup, w);
}

static void mix_begin(struct rival_worker *w)
{
    const struct workload *load = w->work->load;
    struct rival *r = w->work->setup.rival;
    uint64_t number = keys_next(&w->work->keys);
    bool writes = prng_below(&r->prng, 100) < load->writes_percent;

    w->writes_back = writes && load->reads_before_write;
    if (load->rows_max > 0 && writes) {
        op_send(w, RIVAL_PUT, r->keys + prng_below(&r->prng, KEYS_MAX), 0);
    } else if (load->rows_max > 0) {
        uint32_t rows =
            (uint32_t)prng_between(&r->prng, load->rows_min, load->rows_max);

        op_send(w, RIVAL_SCAN, KV_MIN(number, r->keys - rows), rows);
    } else if (writes && !w->writes_back) {
        op_send(w, RIVAL_PUT, number, 0);
    } else {
        op_send(w, RIVAL_GET, number, 1);
    }
}

/* Begins the worker's next transaction, or stops the worker at the end of the run. */
static void transaction_begin(struct rival_worker *w)
{
    struct rival_work *work = w->work;
    struct rival *r = work->setup.rival;
    enum kind kind = work->load->kind;

    w->begun_ns = rival_now_ns();
    if (r->rate != 0 && work->due_ns > w->begun_ns) {
        w->next_idle = work->idle;
        work->idle = w;
        return;
    }
    if (r->rate != 0) {
        w->begun_ns = work->due_ns;
        work->due_ns += work->due_ns < r->end_ns ? NS_PER_S / r->rate : 0;
    }
    w->counts = true;
    if (kind == KIND_FILL ? r->next_key == r->keys : w->begun_ns >= r->end_ns) {
        if (--work->active == 0) {
            uv_stop(work->setup.loop);
        }
    } else if (kind == KIND_FILL) {
        op_send(w, r->lease_s > 0 ? RIVAL_GRANT : RIVAL_PUT, r->next_key++, 0);
    } else if (kind == KIND_RENEW) {
        op_send(w, RIVAL_RENEW, r->next_key++ % r->keys, 0);
    } else if (kind == KIND_LOCK) {
        op_send(w, RIVAL_LOCK, 0, 0);
    } else if (kind == KIND_WATCH) {
        struct stamp stamp = {w->id, ++w->puts};

        w->awaited = r->clients + 1;
        memcpy(r->value, &stamp, sizeof stamp);
        op_send(w, RIVAL_PUT, w->id, 0);
    } else {
        mix_begin(w);
    }
}

static void on_due(uv_poll_t *timer, int status, int events)
{
    struct rival_work *work = timer->data;
    uint64_t ticks;

    (void)status, (void)events;
    (void)!read(work->timer_fd, &ticks, sizeof ticks);
    while (work->idle != NULL && work->due_ns <= rival_now_ns()) {
        struct rival_worker *w = work->idle;

        work->idle = w->next_idle;
        transaction_begin(w);
    }
}

static struct timespec timespec_of(uint64_t ns)
{
    return (struct timespec){(time_t)(ns / NS_PER_S), (long)(ns % NS_PER_S)};
}

static void schedule_start(struct rival_work *work)
{
    struct itimerspec times = {.it_value = timespec_of(work->last_ns),
                               .it_interval =
                                   timespec_of(NS_PER_S / work->setup.rival->rate)};

    work->due_ns = work->last_ns;
    work->timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK);
    work->timer.data = work;
    if (timerfd_settime(work->timer_fd, TFD_TIMER_ABSTIME, &times, NULL) != 0 ||
        uv_poll_init(work->setup.loop, &work->timer, work->timer_fd) != 0 ||
        uv_poll_start(&work->timer, UV_READABLE, on_due) != 0) {
        rival_die("cannot start a timer");
    }
}

static void failure_count(struct rival *r, const char *error)
{
    if (r->failed++ == 0) {
        fprintf(stderr, "kvrival: the first failure: %s\n", error);
    }
}

static void success_count(struct rival_work *work, uint64_t begun_ns)
{
    struct rival *r = work->setup.rival;

    if (work->last_ns - begun_ns > (uint64_t)work->setup.deadline_ms * NS_PER_MS) {
        failure_count(r, "the response arrived after the deadline");
        return;
    }
    if (work->last_ns > r->count_ns) {
        work->gap_ns =
            KV_MAX(work->gap_ns, work->last_ns - KV_MAX(work->success_ns, r->count_ns));
    }
    work->success_ns = work->last_ns;
    work->total++;
    if (begun_ns >= r->count_ns) {
        r->done++;
        hist_record(&r->hist, work->last_ns - begun_ns);
    }
}

void rival_work_ready(struct rival_worker *w)
{
    struct rival_work *work = w->work;
    struct rival *r = work->setup.rival;

    work->last_ns = rival_now_ns();
    if (++work->ready < r->clients) {
        return;
    }
    r->count_ns = work->last_ns + work->warmup_ms * NS_PER_MS;
    r->end_ns = r->count_ns + work->ms * NS_PER_MS;
    work->active = work->writers;
    if (r->rate != 0) {
        schedule_start(work);
    }
    for (uint32_t i = 0; i < work->writers; i++) {
        transaction_begin(&work->workers[i]);
    }
}

void rival_work_row(struct rival_worker *w, const void *key, size_t key_len,
                    size_t value_len)
{
    const struct rival *r = w->work->setup.rival;
    char expected[RIVAL_KEY_BYTES];

    if (w->rows_left == 0 || key_len != key_format(r, w->number, expected) ||
        memcmp(key, expected, key_len) != 0 || value_len != r->value_bytes) {
        rival_die("a read returned an unexpected key, or a value of the wrong size");
    }
    w->rows_left--;
    w->number++;
}

static void watch_advance(struct rival_worker *writer)
{
    if (--writer->awaited == 0) {
        transaction_begin(writer);
    }
}

void rival_work_event(struct rival_worker *w, const void *value, size_t len)
{
    struct rival_work *work = w->work;
    const struct rival *r = work->setup.rival;
    struct stamp stamp;

    if (len != r->value_bytes ||
        memcmp((const uint8_t *)value + sizeof stamp, r->value + sizeof stamp,
               len - sizeof stamp) != 0) {
        rival_die("a watch changed an event");
    }
    memcpy(&stamp, value, sizeof stamp);
    if (stamp.writer >= work->writers || stamp.put != ++w->seen[stamp.writer] ||
        stamp.put != work->workers[stamp.writer].puts) {
        rival_die("a watch lost or repeated an event");
    }
    w->unmarked |= UINT64_C(1) << stamp.writer;
}

void rival_work_mark(struct rival_worker *w)
{
    struct rival_work *work = w->work;

    for (uint32_t i = 0; w->unmarked != 0; i++, w->unmarked >>= 1) {
        if (w->unmarked & 1) {
            work->last_ns = rival_now_ns();
            success_count(work, work->workers[i].begun_ns);
            watch_advance(&work->workers[i]);
        }
    }
}

/* Sends the next operation of the transaction. Returns false if there is none. The get
 * keeps a lock held for a round trip, in which a second holder would be noticed. */
static bool transaction_continue(struct rival_worker *w)
{
    struct rival_work *work = w->work;

    if (w->rows_left > 0 && w->rows_left == w->rows_asked) {
        rival_die("a read found no key; run -W fill first");
    }
    if (w->rows_left > 0) { /* A store may return a scan in pages. */
        op_send(w, RIVAL_SCAN, w->number, w->rows_left);
    } else if (w->op == RIVAL_LOCK) {
        if (work->holder != NULL) {
            rival_die("two clients hold the lock");
        }
        w->counts = w != work->last_holder;
        work->holder = work->last_holder = w;
        op_send(w, RIVAL_GET, 0, 1);
    } else if (w == work->holder) {
        work->holder = NULL;
        op_send(w, RIVAL_UNLOCK, 0, 0);
    } else if (w->op == RIVAL_GET && w->writes_back) {
        op_send(w, RIVAL_PUT, w->number - 1, 0);
    } else {
        return false;
    }
    return true;
}

void rival_work_done(struct rival_worker *w, const char *error)
{
    struct rival_work *work = w->work;

    work->last_ns = rival_now_ns();
    if (error != NULL && work->load->kind != KIND_MIX) {
        rival_die(error);
    }
    if (work->load->kind == KIND_WATCH) {
        watch_advance(w);
        return;
    }
    if (work->load->overloads) {
        printf("%" PRIu64 " %" PRIu64 " %s\n", w->begun_ns, work->last_ns,
               error != NULL ? error : "ok");
        (void)fflush(stdout);
    }
    if (error != NULL) {
        failure_count(work->setup.rival, error);
    } else if (transaction_continue(w)) {
        return;
    } else if (w->counts) {
        success_count(work, w->begun_ns);
    }
    transaction_begin(w);
}

static void on_patience(uv_timer_t *timer)
{
    const struct rival_work *work = timer->data;

    if (rival_now_ns() - work->last_ns > (uint64_t)PATIENCE_MS * NS_PER_MS) {
        rival_die("a response or an event is missing after 30 s");
    }
}

static const struct workload *workload_find(const struct rival *r)
{
    size_t len = strlen(r->prefix);

    if (r->wire == &rival_redis) {
        rival_die("-W needs etcd or kvd");
    }
    if (len == 0 || len + KEY_DIGITS >= RIVAL_KEY_BYTES) {
        rival_die("a prefix has 1 to 13 bytes");
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(workloads); i++) {
        if (strcmp(workloads[i].name, r->workload) != 0) {
            continue;
        }
        if (workloads[i].kind == KIND_WATCH && !workloads[i].caches && r->flight > 1) {
            rival_die("-W watch has one writer; remove -f");
        }
        if (r->keys < workloads[i].rows_max || r->value_bytes < sizeof(uint64_t)) {
            rival_die(
                "-W needs values of at least 8 bytes, and enough keys for a scan");
        }
        return &workloads[i];
    }
    rival_die("unknown workload; see the top of tests/bench/rival_work.c");
}

int rival_work_run(struct rival *r, const char *endpoints, uint64_t warmup_ms,
                   uint64_t ms)
{
    static struct rival_work work;
    static uv_timer_t patience;
    const struct workload *load = workload_find(r);
    uint32_t workers_per_client = load->overloads ? r->flight : 1;

    r->clients *= workers_per_client;
    work = (struct rival_work){
        .setup = {.rival = r,
                  .loop = uv_default_loop(),
                  .endpoints = endpoints,
                  .watches = load->kind == KIND_WATCH,
                  .caches = load->caches,
                  .batches = load->batches,
                  .cancels = load->overloads,
                  .workers_per_client = workers_per_client},
        .store = r->wire == &rival_etcd ? &rival_store_etcd : &rival_store_libkv,
        .load = load,
        .workers = kv_mem_zalloc(r->clients * sizeof *work.workers),
        .writers =
            load->kind == KIND_WATCH ? KV_MIN(r->flight, r->clients) : r->clients,
        .warmup_ms = load->kind == KIND_FILL ? 0 : warmup_ms,
        .ms = ms,
        .last_ns = rival_now_ns(),
    };
    if (work.workers == NULL || work.setup.loop == NULL) {
        rival_die("out of memory");
    }
    work.setup.deadline_ms = load->kind == KIND_FILL ? PATIENCE_MS : DEADLINE_MS;
    if (load->kind == KIND_LOCK) {
        work.setup.lease_s = (uint32_t)((warmup_ms + ms) / 1000) + LEASE_SPARE_S;
    }
    (void)snprintf(work.setup.prefix_end, RIVAL_KEY_BYTES, "%s:", r->prefix);
    (void)keys_init(&work.keys, load->is_zipfian ? "zipfian" : "uniform", r->keys,
                    prng_next(&r->prng));
    (void)sigaction(SIGPIPE, &(struct sigaction){.sa_handler = SIG_IGN}, NULL);
    (void)uv_timer_init(work.setup.loop, &patience);
    patience.data = &work;
    (void)uv_timer_start(&patience, on_patience, 1000, 1000);
    for (uint32_t i = 0; i < r->clients; i++) {
        work.workers[i] = (struct rival_worker){.work = &work, .id = i};
        (void)key_format(r, 0, work.workers[i].key);
        work.store->open(&work.setup, &work.workers[i]);
    }
    (void)uv_run(work.setup.loop, UV_RUN_DEFAULT);
    rival_print(r, work.last_ns > r->count_ns ? work.last_ns - r->count_ns : 1);
    printf(" %" PRIu64 " %.1f\n", work.total, (double)work.gap_ns / NS_PER_MS);
    return r->done > 0 && r->failed == 0 ? 0 : 1;
}
