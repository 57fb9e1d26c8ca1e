/* tests/bench/storm.c - kvstorm: many clients connect at once while others write.
 *
 *     KVCTL_ENDPOINTS=URL kvstorm CLIENTS WRITERS QUIET_MS [PID]
 *
 * The writers warm up for a quarter of QUIET_MS and then put alone for QUIET_MS. Then
 * each client connects to the first node of the URL, logs in and gets a key. Prints one
 * line:
 *
 *     in_ms failed quiet_p99_us storm_p99_us failed_puts clients_cpu_ms lost kb_each
 *
 * `lost` counts connections that broke before their client had logged in. With a PID,
 * kb_each is the anonymous memory that this process gained per client; otherwise it is
 * 0. The clients then connect a few at a time, so that the temporary memory of
 * handshakes is not measured.
 *
 * Threads: the clients run on the main thread, and the writers on another. */
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <uv.h>

#include "client/kv.h"
#include "client/kvctl/bench/hist.h"
#include "client/url.h"
#include "common/util/address.h"

enum {
    CLIENTS_MAX = 20000,
    WRITERS_MAX = 256,
    FEW = 8,
    VALUE_BYTES = 256,
    KEYS_EACH = 1000,
    /* One loop runs all handshakes, so the timeouts must cover that backlog. */
    PATIENCE_MS = 300000,
};

enum phase {
    PHASE_WARM,
    PHASE_QUIET,
    PHASE_STORM,
    PHASE_OVER,
};

struct writer {
    struct storm *storm;
    struct kv_client *client;
    uint32_t count;
    uint64_t begun_ns;
    enum phase begun_in;
};

struct storm {
    const char *url;
    _Atomic enum phase phase;
    /* Owned by the writers' thread. */
    struct writer writers[WRITERS_MAX];
    uint32_t writers_count;
    struct hist quiet, stormy;
    uint32_t failed_puts;
    /* Owned by the main thread. */
    struct kv_client *clients[CLIENTS_MAX];
    uint32_t clients_count, ended, failed, lost;
};

static void on_log(void *ctx, enum kv_log_level level, const char *line)
{
    bool *has_told = ctx;

    if (level == KV_LOG_WARN && !*has_told) {
        *has_told = true;
        fprintf(stderr, "kvstorm: %s\n", line);
    }
}

static struct kv_client *client_make(const struct kv_options *options)
{
    struct kv_client *client;
    int rc = kv_new(options, &client);

    if (rc != 0) {
        fprintf(stderr, "kvstorm: no client: %s\n", kv_strerror(rc));
        exit(2);
    }
    kv_separate_connections(client);
    return client;
}

/* ---- the writers ---- */

static void writer_put(struct writer *w);

/* A put counts for the storm if it overlaps the storm at all. */
static void on_put(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct writer *w = ctx;
    struct storm *s = w->storm;
    enum phase phase = s->phase;

    s->failed_puts += r->error != 0;
    if (phase >= PHASE_STORM) {
        hist_record(&s->stormy, uv_hrtime() - w->begun_ns);
    } else if (w->begun_in == PHASE_QUIET) {
        hist_record(&s->quiet, uv_hrtime() - w->begun_ns);
    }
    if (phase == PHASE_OVER) {
        kv_free(client);
    } else {
        writer_put(w);
    }
}

static void writer_put(struct writer *w)
{
    static const char value[VALUE_BYTES];
    char key[48];
    int rc;

    snprintf(key, sizeof key, "storm/%td/%u", w - w->storm->writers,
             w->count++ % KEYS_EACH);
    w->begun_ns = uv_hrtime();
    w->begun_in = w->storm->phase;
    rc = kv_start(w->client, kv_put(kv_str(key), kv_mem(value, sizeof value)), on_put,
                  w);
    KV_ASSERT(rc == 0);
}

static void writers_run(void *ctx)
{
    struct storm *s = ctx;
    struct kv_options options;
    bool has_told = false;
    uv_loop_t loop;

    (void)uv_loop_init(&loop);
    kv_options_init(&options);
    options.endpoints = s->url;
    options.loop = &loop;
    options.log = on_log;
    options.log_ctx = &has_told;
    for (uint32_t i = 0; i < s->writers_count; i++) {
        s->writers[i] = (struct writer){.storm = s, .client = client_make(&options)};
        options.beside = s->writers[i].client;
        writer_put(&s->writers[i]);
    }
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    (void)uv_loop_close(&loop);
}

/* ---- the clients ---- */

static void on_in(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct storm *s = ctx;

    (void)client;
    s->ended++;
    if (r->error != 0 && s->failed++ == 0) {
        fprintf(stderr, "kvstorm: %s\n", r->text);
    }
}

static void on_lost(void *ctx, enum kv_log_level level, const char *line)
{
    struct storm *s = ctx;

    if (level == KV_LOG_WARN && s->lost++ == 0) {
        fprintf(stderr, "kvstorm: %s\n", line);
    }
}

static void clients_make(struct storm *s, uv_loop_t *loop)
{
    struct kv_options options;
    struct kv_bytes hosts;
    struct url url;
    struct buf first;
    const char *wrong = url_parse(kv_bytes_str(s->url), &url);

    hosts = url.hosts;
    if (wrong != NULL || !address_next(&hosts, &url.hosts)) {
        fprintf(stderr, "kvstorm: the URL %s\n", wrong != NULL ? wrong : "has no host");
        exit(2);
    }
    buf_init(&first, 4 * sizeof url);
    url_print_whole(&url, &first);
    KV_ASSERT(first.error == 0);
    kv_options_init(&options);
    options.endpoints = (const char *)first.data;
    options.loop = loop;
    options.routing = KV_ROUTE_ENDPOINTS;
    options.log = on_lost;
    options.log_ctx = s;
    options.connect_ms = PATIENCE_MS;
    options.deadline_ms = PATIENCE_MS;
    for (uint32_t i = 0; i < s->clients_count; i++) {
        s->clients[i] = client_make(&options);
        options.beside = s->clients[i];
    }
    buf_close(&first);
}

static void clients_come(struct storm *s, uv_loop_t *loop, uint32_t at_once)
{
    for (uint32_t i = 0; i < s->clients_count; i++) {
        int rc = kv_start(s->clients[i], kv_get(kv_str("storm/none")), on_in, s);

        KV_ASSERT(rc == 0);
        while (i + 1 - s->ended >= at_once) {
            (void)uv_run(loop, UV_RUN_ONCE);
        }
    }
    while (s->ended < s->clients_count) {
        (void)uv_run(loop, UV_RUN_ONCE);
    }
}

/* ---- measuring ---- */

static double anon_kb(const char *pid)
{
    char line[128];
    double kb = 0;
    FILE *status;

    snprintf(line, sizeof line, "/proc/%s/status", pid);
    status = fopen(line, "r");
    if (status == NULL) {
        fprintf(stderr, "kvstorm: there is no process %s\n", pid);
        exit(2);
    }
    while (fgets(line, sizeof line, status) != NULL) {
        if (strncmp(line, "RssAnon:", 8) == 0) {
            kb = strtod(line + 8, NULL);
        }
    }
    (void)fclose(status);
    return kb;
}

static double thread_cpu_ms(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (double)t.tv_sec * 1e3 + (double)t.tv_nsec / 1e6;
}

static void storm_run(struct storm *s, uint32_t quiet_ms, const char *pid)
{
    double cpu_ms, in_ms, kb;
    uv_thread_t writers;
    uint64_t begin_ns;
    uv_loop_t loop;

    (void)uv_loop_init(&loop);
    clients_make(s, &loop);
    (void)uv_thread_create(&writers, writers_run, s);
    uv_sleep(quiet_ms / 4);
    s->phase = PHASE_QUIET;
    uv_sleep(quiet_ms);
    kb = pid != NULL ? anon_kb(pid) : 0;
    cpu_ms = thread_cpu_ms();
    begin_ns = uv_hrtime();
    s->phase = PHASE_STORM;
    clients_come(s, &loop, pid != NULL ? FEW : CLIENTS_MAX);
    s->phase = PHASE_OVER;
    in_ms = (double)(uv_hrtime() - begin_ns) / 1e6;
    cpu_ms = thread_cpu_ms() - cpu_ms;
    (void)uv_thread_join(&writers);
    kb = pid != NULL ? anon_kb(pid) - kb : 0;
    printf("%.0f %u %.0f %.0f %u %.0f %u %.2f\n", in_ms, s->failed,
           (double)hist_quantile(&s->quiet, 0.99) / 1e3,
           (double)hist_quantile(&s->stormy, 0.99) / 1e3, s->failed_puts, cpu_ms,
           s->lost, kb / s->clients_count);
    for (uint32_t i = 0; i < s->clients_count; i++) {
        kv_free(s->clients[i]);
    }
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    (void)uv_loop_close(&loop);
}

static bool number_read(const char *text, uint32_t least, uint32_t most, uint32_t *out)
{
    char *end;
    unsigned long n = strtoul(text, &end, 10);

    *out = (uint32_t)n;
    return end != text && *end == '\0' && n >= least && n <= most;
}

int main(int argc, char **argv)
{
    static const struct sigaction ignore = {.sa_handler = SIG_IGN};
    static struct storm s;
    uint32_t quiet_ms;

    s.url = getenv("KVCTL_ENDPOINTS");
    if (argc < 4 || argc > 5 || s.url == NULL ||
        !number_read(argv[1], 1, CLIENTS_MAX, &s.clients_count) ||
        !number_read(argv[2], 0, WRITERS_MAX, &s.writers_count) ||
        !number_read(argv[3], 0, PATIENCE_MS, &quiet_ms)) {
        fprintf(stderr,
                "usage: KVCTL_ENDPOINTS=URL kvstorm CLIENTS WRITERS QUIET_MS "
                "[PID]; at most %d clients and %d writers\n",
                CLIENTS_MAX, WRITERS_MAX);
        return 2;
    }
    (void)sigaction(SIGPIPE, &ignore, NULL);
    storm_run(&s, quiet_ms, argc == 5 ? argv[4] : NULL);
    return 0;
}
