/* tests/jepsen/nemesis_test.h - injects faults into real nodes while a client
 * writes. */
#ifndef KV_TESTS_JEPSEN_NEMESIS_TEST_H
#define KV_TESTS_JEPSEN_NEMESIS_TEST_H

#include "tests/jepsen/env_test.h"

#include <pthread.h>
#include <stdatomic.h>
#include <time.h>

#include "jepsen/nemesis/nemesis.h"

enum {
    KEYS_MAX = 4000,
    VALUE_BYTES = 4096,
    FILL_BYTES = 65536, /* Even 20 of these a second make the files grow. */
    FAULT_MS = 150,     /* Between a fault's beginning and its end. */
};

/* Writes keys one after another, and remembers which were acknowledged. */
struct writer {
    struct env_test *t;
    struct kv_client *kv;
    pthread_t thread;
    atomic_bool stop;
    size_t value_bytes;
    unsigned count;
    bool acked[KEYS_MAX];
};

static inline void rest_ms(unsigned ms)
{
    struct timespec t = {.tv_sec = ms / 1000, .tv_nsec = (long)(ms % 1000) * 1000000};

    nanosleep(&t, NULL);
}

static inline void *writer_run(void *arg)
{
    struct writer *w = arg;
    static char value[FILL_BYTES];

    memset(value, 'v', sizeof value);
    for (; w->count < KEYS_MAX && !atomic_load(&w->stop); w->count++) {
        char key[32];
        struct kv_request q;
        const struct kv_result *r;

        snprintf(key, sizeof key, "w%u", w->count);
        q = kv_put(kv_str(key), (struct kv_view){.data = value, .len = w->value_bytes});
        q.deadline_ms = 500;
        r = kv_wait(w->kv, q);
        w->acked[w->count] = r->outcome == KV_DONE;
        kv_result_free(r);
        rest_ms(2);
    }
    return NULL;
}

static inline void writer_start(struct writer *w, struct env_test *t,
                                size_t value_bytes)
{
    *w = (struct writer){.t = t, .value_bytes = value_bytes};
    w->kv = env_client(t);
    assert_true(env_put(t, "w0", "v")); /* All later writes may time out. */
    w->acked[w->count++] = true;
    assert_int_equal(pthread_create(&w->thread, NULL, writer_run, w), 0);
}

/* Stops the writer and checks that every acknowledged key exists. */
static inline void writer_check(struct writer *w)
{
    unsigned lost = 0;

    atomic_store(&w->stop, true);
    assert_int_equal(pthread_join(w->thread, NULL), 0);
    for (unsigned i = 0; i < w->count; i++) {
        char key[32];
        const struct kv_result *r;

        if (!w->acked[i]) {
            continue;
        }
        snprintf(key, sizeof key, "w%u", i);
        r = kv_wait(w->kv, kv_get(kv_str(key)));
        if (r->outcome != KV_DONE || !r->found) {
            lost++;
            print_message("lost: %s: %s\n", key, r->text);
        }
        kv_result_free(r);
    }
    assert_int_equal(lost, 0);
}

/* Injects one fault and prints what happened. Returns false if it had no effect or did
 * not heal. It does not assert, because the caller must stop the writer first. */
static inline bool fault_once(struct env_test *t, const char *text, uint64_t seed)
{
    struct nemesis_options o = {.text = text, .seed = seed, .interval_ms = 1000};
    char error[CLUSTER_ERROR_BYTES] = "";
    struct nemesis *n = NULL;
    struct nemesis_step s;
    struct nemesis_outcome out;
    struct nemesis_summary sum;
    bool good = nemesis_open(t->c, &o, &n, error) == 0;

    if (!good) {
        print_error("%s: %s\n", text, error);
        return false;
    }
    for (int i = 0; good && i < 2; i++) {
        good = nemesis_next(n, &s) && s.begins == (i == 0);
        if (good) {
            nemesis_do(n, &s, &out);
            print_message("%s %s %s -> %s %s\n", text, s.f, s.value, out.value,
                          out.why);
            good = out.effective || out.pending;
            rest_ms(i == 0 ? FAULT_MS : 0);
        }
    }
    nemesis_heal(n, ENV_READY_MS, &out);
    if (!out.effective) {
        print_error("%s: not healed: %s\n", text, out.why);
    }
    nemesis_summary(n, &sum);
    nemesis_close(n);
    return good && out.effective && sum.effective == 1;
}

/* Runs each given fault under a write load. */
static inline void kind_run(enum cluster_env env, uint32_t nodes, size_t value_bytes,
                            const char *const *texts)
{
    static struct writer w;
    struct env_test t;
    bool good = true;

    env_open(&t, env, nodes);
    writer_start(&w, &t, value_bytes);
    for (uint64_t i = 0; good && texts[i] != NULL; i++) {
        good = fault_once(&t, texts[i], i + 1);
    }
    writer_check(&w);
    env_close(&t);
    assert_true(good);
}

#define KIND_TEST(name, env, nodes, ...) \
    KIND_TEST_OF(name, env, nodes, VALUE_BYTES, __VA_ARGS__)
#define KIND_TEST_OF(name, env, nodes, value_bytes, ...) \
    static void name(void **state)                       \
    {                                                    \
        const char *const texts[] = {__VA_ARGS__, NULL}; \
                                                         \
        (void)state;                                     \
        kind_run(env, nodes, value_bytes, texts);        \
    }

#endif
