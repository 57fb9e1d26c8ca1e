/* client/fill.c - kv_fill(): cache fill with stampede protection.
 *
 *   reading ──fill token──► computing ──kv_fill_done()──► storing ──► complete
 *    │  ▲ └──value──► complete
 *    └──┘ another client is computing
 *
 * Concurrent calls for one key share a struct kv_filling. A call receives a value only
 * if a request that started after the call has confirmed it. Otherwise the caller could
 * get a value from before its own kv_del(). Calls that arrive too late for one request
 * wait for the next. The refresh of a key that still has a value is a filling without
 * callers, which no call joins. */
#include "client/fill.h"

#include <stdio.h>

#include "client/client.h"
#include "common/base/hash.h"

enum {
    FILL_BUCKETS = 1024,
    FILL_MS_DEFAULT = 10000,
    FILL_MS_MIN = 100,
    FILL_WAIT_MS_DEFAULT = 30000,
    FILL_RENEWALS = 3, /* Renewals of the fill token per fill_ms. */
    /* A get waits for at most this fraction of the deadline, because the client
     * repeats a wait at another node after a third of it. */
    FILL_WAIT_DIVISOR = 4,
    FILL_LOG_BITS = 16,
};

struct caller {
    struct call_link link; /* Must be the first member. */
    struct kv_fill_options options;
    uint64_t number;   /* Sequence number, in order of arrival. */
    uint64_t until_at; /* When the caller stops waiting for another client. */
};

struct kv_filling {
    struct call_link link;    /* In a hash bucket. Must be the first member. */
    struct kv_client *client; /* NULL once the filling has ended. */
    struct call_link callers;
    /* The oldest caller's options; options.key points to `key`. */
    struct kv_fill_options options;
    /* The newest caller's number when the get, and when the put, started. */
    uint64_t asked, stored;
    uint64_t token;
    uint64_t began_at; /* When the computation started. */
    bool is_computing;
    bool is_blocking; /* Belongs to kv_fill_wait(), so it has no timer or callers. */
    bool has_timer;
    uv_timer_t timer;
    int error;      /* Set if the computed value could not be copied. */
    uint8_t *value; /* The computed value, or NULL. */
    size_t value_len;
    uint8_t key[KV_KEY_BYTES_MAX];
};

struct kv_fills {
    struct call_link buckets[FILL_BUCKETS];
    uint32_t compute_ms[FILL_BUCKETS]; /* Each bucket's last computation time. */
    uint64_t callers;                  /* The number of callers so far. */
    uint32_t waiting;                  /* Callers that have no result yet. */
};

/* ---- shared by kv_fill() and kv_fill_wait() ---- */

/* Returns -ln((random + 1) / 2^32), without depending on libm. */
static double exponential(uint32_t random)
{
    double u = ((double)random + 1) / 4294967296.0, halvings = 0, bit = 1;

    while (u < 1) {
        u *= 2;
        halvings++;
    }
    for (int i = 0; i < FILL_LOG_BITS; i++) {
        u *= u;
        bit /= 2;
        if (u >= 2) {
            u /= 2;
            halvings -= bit;
        }
    }
    return halvings * 0.6931471805599453;
}

uint32_t kv_fill_early_ms(const struct kv_fill_options *o, uint32_t compute_ms,
                          uint32_t random)
{
    double ms = compute_ms * o->beta * exponential(random);
    uint32_t most = o->ttl_ms / 2;

    return o->stale_ms + (ms < most ? (uint32_t)ms : most);
}

void kv_fill_options_init_sized(struct kv_fill_options *options, size_t size)
{
    memset(options, 0, size);
    options->size = size;
    options->wait_ms = FILL_WAIT_MS_DEFAULT;
    options->fill_ms = FILL_MS_DEFAULT;
    options->beta = 1;
}

static uint32_t bucket_of(struct kv_view key)
{
    return (uint32_t)(kv_hash64(key.data, key.len) % FILL_BUCKETS);
}

static int refuse(struct kv_client *c, int error, const char *what)
{
    (void)snprintf(c->last_error, sizeof c->last_error, "%s: %s", kv_errname(error),
                   what);
    return error;
}

/* Validates the options, and allocates the client's fill table on first use. */
static int admit(struct kv_client *c, const struct kv_fill_options *o)
{
    if (c->state != CLIENT_OPEN) {
        return refuse(c, KV_ECLOSED, "the client was closed");
    }
    if (o == NULL || o->size != sizeof *o || o->compute == NULL) {
        return refuse(
            c, KV_EINVAL,
            "the options must come from kv_fill_options_init() and have a compute "
            "function");
    }
    if (o->key.data == NULL || o->key.len == 0 || o->key.len > KV_KEY_BYTES_MAX) {
        return refuse(c, o->key.len > KV_KEY_BYTES_MAX ? KV_ETOOLARGE : KV_EINVAL,
                      "the key must be 1 to 480 bytes long");
    }
    if ((uint64_t)o->ttl_ms + o->stale_ms > KV_TTL_MS_MAX ||
        (o->ttl_ms == 0 && o->stale_ms > 0)) {
        return refuse(
            c, KV_EINVAL,
            "stale_ms requires ttl_ms, and their sum must not exceed 30 days");
    }
    if (o->fill_ms < FILL_MS_MIN || o->fill_ms > KV_OPTION_MS_MAX || !(o->beta >= 0)) {
        return refuse(
            c, KV_EINVAL,
            "fill_ms must be between 100 ms and 7 days, and beta must not be negative");
    }
    if (c->fills != NULL) {
        return 0;
    }
    c->fills = kv_mem_zalloc(sizeof *c->fills);
    if (c->fills == NULL) {
        return refuse(c, KV_ENOMEM, kv_strerror(KV_ENOMEM));
    }
    for (uint32_t i = 0; i < FILL_BUCKETS; i++) {
        call_link_init(&c->fills->buckets[i]);
    }
    return 0;
}

static struct kv_request get_request(const struct kv_filling *f, uint64_t until_at)
{
    struct kv_client *c = f->client;
    const struct kv_fill_options *o = &f->options;
    uint32_t compute_ms = c->fills->compute_ms[bucket_of(o->key)];
    uint32_t random = (uint32_t)prng_below(&c->prng, (uint64_t)1 << 32);
    struct kv_request q = kv_get_fill(
        o->key, o->fill_ms,
        kv_fill_early_ms(o, compute_ms != 0 ? compute_ms : o->compute_ms, random));
    uint64_t now = kv_client_now(c);

    q.level = o->level;
    q.wait_ms = (uint32_t)KV_MIN(until_at - KV_MIN(until_at, now),
                                 (uint64_t)c->options.deadline_ms / FILL_WAIT_DIVISOR);
    return q;
}

/* Returns the request that stores the computed value or, if there is nothing to store,
 * releases the fill token. */
static struct kv_request end_request(const struct kv_filling *f)
{
    const struct kv_fill_options *o = &f->options;
    struct kv_request q;

    if (f->value == NULL || f->value_len > KV_VALUE_BYTES_MAX) {
        return kv_keep_fill(o->key, f->token, 0);
    }
    q = kv_put_fill(o->key, kv_mem(f->value, f->value_len), f->token);
    q.ttl_ms = o->ttl_ms + o->stale_ms;
    return q;
}

static struct kv_result failure(int error, const char *text)
{
    return (struct kv_result){.op = KV_OP_GET,
                              .error = error,
                              .outcome = KV_NOT_DONE,
                              .text = text,
                              .endpoint = ""};
}

static struct kv_result too_late(void)
{
    return failure(
        KV_ETIMEOUT,
        "TIMEOUT: another client is still computing the value; try again, or raise "
        "wait_ms");
}

/* Builds the result from the computed value, whether or not `put` succeeded. `put` is
 * NULL if it was not sent. */
static struct kv_result computed(const struct kv_filling *f,
                                 const struct kv_result *put)
{
    struct kv_result r = {.op = KV_OP_GET, .text = "", .endpoint = ""};

    if (f->error != 0) {
        return failure(f->error, "NO_MEMORY: out of memory for the computed value");
    }
    if (put != NULL && put->error == 0 && put->swapped) {
        r = *put;
        r.op = KV_OP_GET;
        r.ttl_ms = f->options.ttl_ms + f->options.stale_ms;
    } else if (put != NULL && put->error != 0) {
        kv_client_log(f->client, KV_LOG_WARN,
                      "the computed value may not have been stored: %s", put->text);
    }
    r.found = f->value != NULL;
    r.value = r.found ? kv_mem(f->value, f->value_len) : kv_nil();
    return r;
}

static void compute(struct kv_filling *f, uint64_t token)
{
    f->token = token;
    f->began_at = kv_client_now(f->client);
    f->is_computing = true;
    f->options.compute(f->client, f, f->options.key, f->options.ctx);
}

/* ---- kv_fill(): fillings ---- */

/* Returns NULL if out of memory. */
static struct kv_filling *filling_new(struct kv_client *c,
                                      const struct kv_fill_options *o)
{
    struct kv_filling *f = kv_mem_zalloc(sizeof *f);

    if (f == NULL) {
        return NULL;
    }
    f->client = c;
    f->options = *o;
    memcpy(f->key, o->key.data, o->key.len);
    f->options.key.data = f->key;
    call_link_init(&f->callers);
    call_link_append(&c->fills->buckets[bucket_of(o->key)], &f->link);
    (void)uv_timer_init(c->loop, &f->timer);
    f->timer.data = c;
    f->has_timer = true;
    c->handles++;
    return f;
}

static struct kv_filling *filling_of(uv_timer_t *timer)
{
    return (void *)((char *)timer - offsetof(struct kv_filling, timer));
}

static void filling_release(struct kv_filling *f)
{
    if (!f->has_timer && !f->is_computing) {
        kv_mem_free(f->value);
        kv_mem_free(f);
    }
}

static void on_closed(uv_handle_t *handle)
{
    struct kv_filling *f = filling_of((uv_timer_t *)handle);
    struct kv_client *c = handle->data;

    f->has_timer = false;
    filling_release(f);
    kv_client_unhold(c);
}

/* The filling's memory stays valid until the timer's close callback. */
static void filling_end(struct kv_filling *f)
{
    call_link_remove(&f->link);
    f->client = NULL;
    uv_close((uv_handle_t *)&f->timer, on_closed);
}

static bool has_callers(const struct kv_filling *f)
{
    return f->callers.next != &f->callers;
}

static struct kv_filling *filling_find(struct kv_client *c, struct kv_view key)
{
    struct call_link *ring = &c->fills->buckets[bucket_of(key)];

    for (struct call_link *l = ring->next; l != ring; l = l->next) {
        struct kv_filling *f = (struct kv_filling *)l;

        if (has_callers(f) && f->options.key.len == key.len &&
            memcmp(f->key, key.data, key.len) == 0) {
            return f;
        }
    }
    return NULL;
}

/* ---- kv_fill(): state transitions ---- */

static void on_got(struct kv_client *c, const struct kv_result *r, void *ctx);

/* Starts one get for all current callers, with the oldest caller's options. */
static int get_start(struct kv_filling *f)
{
    struct kv_view key = f->options.key;
    uint64_t until_at = UINT64_MAX;

    for (struct call_link *l = f->callers.next; l != &f->callers; l = l->next) {
        /* The analyzer does not know that a list head is never in another list. */
        /* NOLINTNEXTLINE(clang-analyzer-core.*) */
        until_at = KV_MIN(until_at, ((struct caller *)l)->until_at);
    }
    f->options = ((struct caller *)f->callers.next)->options;
    f->options.key = key;
    f->asked = f->client->fills->callers;
    return kv_start(f->client, get_request(f, until_at), on_got, f);
}

static void call_back(struct kv_client *c, struct call_link *ring,
                      const struct kv_result *r)
{
    struct call_link *next;

    for (struct call_link *l = ring->next; l != ring; l = next) {
        struct caller *caller = (struct caller *)l;

        next = l->next;
        caller->options.callback(c, r, caller->options.ctx);
        kv_mem_free(caller);
    }
}

/* Moves to `out` the callers whose number is at most `number` and whose wait ends by
 * `until_at`. */
static void callers_take(struct kv_filling *f, uint64_t number, uint64_t until_at,
                         struct call_link *out)
{
    struct call_link *next;

    for (struct call_link *l = f->callers.next; l != &f->callers; l = next) {
        const struct caller *caller = (struct caller *)l;

        next = l->next;
        if (caller->number <= number && caller->until_at <= until_at) {
            call_link_remove(l);
            call_link_append(out, l);
            f->client->fills->waiting--;
        }
    }
}

/* Completes the callers that callers_take() selects, and starts a new get for the rest.
 * The callbacks run last, because they may start fills or free the client. */
static void callers_complete(struct kv_filling *f, const struct kv_result *r,
                             uint64_t number, uint64_t until_at)
{
    struct kv_client *c = f->client;
    struct call_link completed, failed;
    const struct kv_result *copy = NULL;
    int rc = 0;

    call_link_init(&completed);
    call_link_init(&failed);
    callers_take(f, number, until_at, &completed);
    if (has_callers(f)) {
        rc = get_start(f);
    }
    if (rc != 0) {
        callers_take(f, UINT64_MAX, UINT64_MAX, &failed);
    }
    if (!has_callers(f)) {
        filling_end(f);
    }
    if (completed.next != completed.prev) { /* The first callback may invalidate `r`. */
        copy = kv_result_copy(r);
    }
    call_back(c, &completed, copy != NULL ? copy : r);
    kv_result_free(copy);
    if (rc != 0) {
        struct kv_result error = failure(rc, kv_strerror(rc));

        call_back(c, &failed, &error);
    }
}

static void on_renewed(struct kv_client *c, const struct kv_result *r, void *ctx)
{
    (void)c; /* If the token was lost, the put detects it. */
    (void)r;
    (void)ctx;
}

static void on_timer(uv_timer_t *timer)
{
    const struct kv_filling *f = filling_of(timer);

    (void)kv_start(f->client,
                   kv_keep_fill(f->options.key, f->token, f->options.fill_ms),
                   on_renewed, NULL);
}

static void compute_on_loop(struct kv_filling *f, uint64_t token)
{
    uint32_t ms = f->options.fill_ms / FILL_RENEWALS;

    (void)uv_timer_start(&f->timer, on_timer, ms, ms);
    compute(f, token);
}

static void on_got(struct kv_client *c, const struct kv_result *r, void *ctx)
{
    struct kv_filling *f = ctx;
    struct kv_filling *refresh = NULL;

    if (r->error != 0) {
        callers_complete(f, r, UINT64_MAX, UINT64_MAX);
    } else if (r->found) {
        if (r->token != 0) {
            refresh = filling_new(c, &f->options);
        }
        if (refresh != NULL) {
            /* Start before the callback, while the caller's ctx is still valid. */
            compute_on_loop(refresh, r->token);
        }
        if (f->client != NULL) {
            callers_complete(f, r, f->asked, UINT64_MAX);
        }
    } else if (r->token != 0) {
        compute_on_loop(f, r->token);
    } else {
        struct kv_result late = too_late();

        callers_complete(f, &late, f->asked, kv_client_now(c));
    }
}

static void on_stored(struct kv_client *c, const struct kv_result *put, void *ctx)
{
    struct kv_filling *f = ctx;
    struct kv_result r = computed(f, put);
    uint8_t *value = f->value;

    (void)c;
    f->value = NULL;
    callers_complete(f, &r, r.swapped || !r.found ? f->stored : f->asked, UINT64_MAX);
    kv_mem_free(value);
}

void kv_fill_done(struct kv_filling *f, struct kv_view value)
{
    struct kv_client *c = f->client;

    KV_ASSERT(f->is_computing);
    f->is_computing = false;
    if (c == NULL) {
        filling_release(f);
        return;
    }
    f->error = 0;
    if (value.data != NULL) {
        c->fills->compute_ms[bucket_of(f->options.key)] =
            (uint32_t)KV_MIN(kv_client_now(c) - f->began_at + 1, (uint64_t)UINT32_MAX);
        f->value = kv_mem_zalloc(value.len + 1);
        f->value_len = value.len;
        if (f->value == NULL) {
            f->error = KV_ENOMEM;
        } else {
            memcpy(f->value, value.data, value.len);
        }
    }
    if (f->is_blocking) {
        return;
    }
    (void)uv_timer_stop(&f->timer);
    f->stored = c->fills->callers;
    if (kv_start(c, end_request(f), on_stored, f) != 0) {
        on_stored(c, NULL, f);
    }
}

int kv_fill(struct kv_client *c, const struct kv_fill_options *o)
{
    struct kv_filling *f;
    struct caller *caller;
    bool is_first;
    int rc = admit(c, o);

    if (rc != 0) {
        return rc;
    }
    rc = kv_fork_enter(c);
    if (rc != 0) {
        return rc;
    }
    if (o->callback == NULL || c->own_loop != NULL) {
        return refuse(c, KV_EINVAL,
                      "kv_fill() needs a callback and a client on your own loop");
    }
    if (c->fills->waiting >= CLIENT_CALLS_MAX) {
        return refuse(c, KV_EBUSY, "too many kv_fill() calls in flight");
    }
    caller = kv_mem_zalloc(sizeof *caller);
    /* Only the first caller for a key starts a get. Later ones join its filling. */
    f = filling_find(c, o->key);
    is_first = f == NULL;
    if (is_first && caller != NULL) {
        f = filling_new(c, o);
    }
    if (f == NULL || caller == NULL) {
        kv_mem_free(caller);
        return refuse(c, KV_ENOMEM, kv_strerror(KV_ENOMEM));
    }
    *caller = (struct caller){.options = *o,
                              .number = ++c->fills->callers,
                              .until_at = kv_client_now(c) + o->wait_ms};
    call_link_append(&f->callers, &caller->link);
    if (is_first) {
        rc = get_start(f);
    }
    if (rc != 0) {
        kv_mem_free(caller);
        filling_end(f);
        return rc;
    }
    c->fills->waiting++;
    return 0;
}

void kv_fill_end_all(struct kv_client *c)
{
    struct kv_result closed = failure(
        KV_ECLOSED, "CLOSED: the client was closed while the value was being computed");

    for (uint32_t i = 0; c->fills != NULL && i < FILL_BUCKETS; i++) {
        struct call_link *ring = &c->fills->buckets[i];

        while (ring->next != ring) {
            callers_complete((struct kv_filling *)ring->next, &closed, UINT64_MAX,
                             UINT64_MAX);
        }
    }
}

/* ---- kv_fill_wait() ---- */

/* Computes and stores the value. Takes ownership of `old`, the result that carried the
 * fill token. */
static const struct kv_result *compute_here(struct kv_filling *f,
                                            const struct kv_result *old)
{
    const struct kv_result *put, *out = old;
    struct kv_result r;

    compute(f, old->token);
    put = kv_wait(f->client, end_request(f));
    r = computed(f, put);
    if (r.found || !old->found) {
        out = kv_result_copy(&r);
        kv_result_free(old);
    }
    kv_result_free(put);
    kv_mem_free(f->value);
    return out;
}

const struct kv_result *kv_fill_wait(struct kv_client *c,
                                     const struct kv_fill_options *o)
{
    struct kv_filling f = {.client = c, .is_blocking = true};
    struct kv_result late = too_late();
    uint64_t until_at;
    int rc = admit(c, o);

    if (rc != 0) {
        return kv_result_error(KV_OP_GET, rc, c->last_error);
    }
    f.options = *o;
    until_at = kv_client_now(c) + o->wait_ms;
    do {
        const struct kv_result *r = kv_wait(c, get_request(&f, until_at));

        if (r->token != 0) {
            return compute_here(&f, r);
        }
        if (r->error != 0 || r->found) {
            return r;
        }
        kv_result_free(r);
    } while (kv_client_now(c) < until_at);
    return kv_result_copy(&late);
}
