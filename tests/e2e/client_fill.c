/* tests/e2e/client_fill.c - kv_fill() against real nodes; run by 420.
 *
 *   client_fill ENDPOINTS KEY loop|wait
 *
 * Prints "computed" for each computation, and the value for each call: ten on a loop,
 * or one that blocks.
 */
#include <stdio.h>
#include <uv.h>

#include "client/kv.h"

enum {
    CALLS = 10,
    COMPUTE_MS = 300,
};

struct program {
    uv_timer_t timer;
    int waiting;
};

static void print(const struct kv_result *r)
{
    if (r->error != 0 || !r->found) {
        printf("%s\n", r->error != 0 ? r->text : "none");
    } else {
        printf("%.*s\n", (int)r->value.len, (const char *)r->value.data);
    }
}

static void on_computed(uv_timer_t *timer)
{
    kv_fill_done(timer->data, kv_str("value"));
}

static void compute(struct kv_client *client, struct kv_filling *filling,
                    struct kv_view key, void *ctx)
{
    struct program *p = ctx;

    (void)client;
    (void)key;
    printf("computed\n");
    if (p == NULL) {
        uv_sleep(COMPUTE_MS);
        kv_fill_done(filling, kv_str("value"));
        return;
    }
    p->timer.data = filling;
    (void)uv_timer_start(&p->timer, on_computed, COMPUTE_MS, 0);
}

static void on_value(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct program *p = ctx;

    print(r);
    if (--p->waiting == 0) {
        uv_close((uv_handle_t *)&p->timer, NULL);
        kv_free(client);
    }
}

static int on_a_loop(const char *endpoints, struct kv_fill_options *fill)
{
    struct program p = {0};
    struct kv_options options;
    struct kv_client *client;

    kv_options_init(&options);
    options.endpoints = endpoints;
    options.loop = uv_default_loop();
    options.deadline_ms = 60000;
    if (kv_new(&options, &client) != 0) {
        return 1;
    }
    (void)uv_timer_init(options.loop, &p.timer);
    fill->callback = on_value;
    fill->ctx = &p;
    for (int i = 0; i < CALLS; i++) {
        p.waiting += kv_fill(client, fill) == 0;
    }
    (void)uv_run(options.loop, UV_RUN_DEFAULT);
    fill->ctx = NULL;
    return uv_loop_close(options.loop) != 0;
}

int main(int argc, char **argv)
{
    struct kv_fill_options fill;
    const struct kv_result *r;
    struct kv_client *client;

    if (argc != 4) {
        return 2;
    }
    kv_fill_options_init(&fill);
    fill.key = kv_str(argv[2]);
    fill.ttl_ms = 3600 * 1000;
    fill.compute = compute;
    if (strcmp(argv[3], "loop") == 0) {
        return on_a_loop(argv[1], &fill);
    }
    if (kv_open(argv[1], &client) != 0) {
        return 1;
    }
    r = kv_fill_wait(client, &fill);
    print(r);
    kv_result_free(r);
    kv_free(client);
    return 0;
}
