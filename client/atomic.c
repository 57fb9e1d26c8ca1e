/* client/atomic.c - kv_atomic(): optimistic transactions built on kv_transact().
 *
 * A draft accumulates the transaction: a revision comparison for each key that the body
 * reads, and an operation for each key that it writes. Revisions are never reused, so
 * if all comparisons succeed, the body read exactly what the keys hold at commit time.
 * This also holds for a missing key (revision 0), whatever it contained in between. */
#include "client/client.h"

#include <stdio.h>

#include "client/jitter.h"

enum {
    DRAFT_BYTES_MAX = 64 * 1024 * 1024, /* Limits the values of one run. */
    DRAFT_BLOCK_BYTES = 4096,
    /* Divides the retry backoff (giving 0 to 2 ms at first, and at most 62 ms): after a
     * conflict the client waits only for another commit, not for a node to recover. */
    PAUSE_DIVISOR = 8,
    /* No run starts in the last tenth of the deadline, because its commit would
     * probably end with an unknown outcome. */
    RESERVE_DIVISOR = 10,
};

struct kv_draft {
    struct kv_client *client;
    uint64_t deadline_at;
    uint32_t runs;
    /* The fields below are reset for each run. */
    struct arena arena;
    size_t bytes;
    const struct kv_result *failure; /* The first error, or NULL. */
    /* `value` caches what was read, and is nil for a missing key. It is not sent. */
    struct kv_compare reads[KV_TXN_OPS_MAX];
    struct kv_txn_op writes[KV_TXN_OPS_MAX]; /* `value` is nil for a delete. */
    size_t reads_count, writes_count;
};

/* ---- errors and calls ---- */

static const struct kv_result *refusal(int error, const char *what)
{
    char text[CLIENT_TEXT_MAX];

    (void)snprintf(text, sizeof text, "kv_atomic: %s: %s; nothing was written",
                   kv_errname(error), what);
    return kv_result_error(KV_OP_TXN, error, text);
}

static int draft_fail(struct kv_draft *d, int error, const char *what)
{
    d->failure = refusal(error, what);
    return d->failure->error;
}

static const struct kv_result *draft_call(struct kv_draft *d, struct kv_request request)
{
    uint64_t now = kv_client_now(d->client);

    if (now >= d->deadline_at) {
        return refusal(KV_ETIMEOUT, "the deadline passed while the body ran");
    }
    request.deadline_ms = (uint32_t)(d->deadline_at - now);
    return kv_wait(d->client, request);
}

/* ---- functions for the body ---- */

static bool is_same(struct kv_view a, struct kv_view b)
{
    return a.len == b.len && memcmp(a.data, b.data, a.len) == 0;
}

static int key_check(struct kv_draft *d, struct kv_view key)
{
    if (d->failure != NULL) {
        return d->failure->error;
    }
    if (key.data == NULL || key.len < KV_KEY_BYTES_MIN) {
        return draft_fail(d, KV_EINVAL, "a key is empty");
    }
    if (key.len > KV_KEY_BYTES_MAX) {
        return draft_fail(d, KV_ETOOLARGE, "a key is longer than 480 bytes");
    }
    return 0;
}

/* Copies a view into the run's arena and NUL-terminates it. A nil view stays nil. */
static int view_keep(struct kv_draft *d, struct kv_view from, struct kv_view *out)
{
    char *to;

    if (from.data == NULL) {
        *out = kv_nil();
        return 0;
    }
    d->bytes += from.len + 1;
    if (d->bytes > DRAFT_BYTES_MAX) {
        return draft_fail(d, KV_ETOOLARGE,
                          "the values that the body reads and writes exceed 64 MiB");
    }
    to = arena_alloc(&d->arena, from.len + 1);
    if (to == NULL) {
        return draft_fail(d, KV_ENOMEM, "out of memory");
    }
    memcpy(to, from.data, from.len);
    to[from.len] = '\0';
    *out = kv_mem(to, from.len);
    return 0;
}

static struct kv_txn_op *write_find(struct kv_draft *d, struct kv_view key)
{
    for (size_t i = 0; i < d->writes_count; i++) {
        if (is_same(d->writes[i].key, key)) {
            return &d->writes[i];
        }
    }
    return NULL;
}

/* Returns the value that this run wrote or read for `key`, or NULL. */
static const struct kv_view *value_find(struct kv_draft *d, struct kv_view key)
{
    const struct kv_txn_op *write = write_find(d, key);

    if (write != NULL) {
        return &write->value;
    }
    for (size_t i = 0; i < d->reads_count; i++) {
        if (is_same(d->reads[i].key, key)) {
            return &d->reads[i].value;
        }
    }
    return NULL;
}

/* Adds a comparison for a key that has been read. `rev` is 0 if it is missing. */
static int read_keep(struct kv_draft *d, struct kv_view key, struct kv_view value,
                     uint64_t rev)
{
    struct kv_compare read = {.what = KV_WHAT_REV, .test = KV_TEST_EQ, .rev = rev};
    int rc = view_keep(d, value, &read.value);

    if (rc == 0) {
        rc = view_keep(d, key, &read.key);
    }
    if (rc == 0) {
        d->reads[d->reads_count++] = read;
    }
    return rc;
}

static int reads_refuse(struct kv_draft *d)
{
    return draft_fail(d, KV_ETOOLARGE, "the body reads more than 128 keys");
}

static int read_add(struct kv_draft *d, struct kv_view key, struct kv_view *out_value)
{
    struct kv_request request = kv_get(key);
    const struct kv_result *r;
    int rc;

    if (d->reads_count == KV_TXN_OPS_MAX) {
        return reads_refuse(d);
    }
    request.level = KV_LEVEL_LINEARIZABLE;
    r = draft_call(d, request);
    if (r->error != 0) {
        d->failure = r;
        return r->error;
    }
    rc = read_keep(d, key, r->value, r->found ? r->rev : 0);
    kv_result_free(r);
    if (rc == 0) {
        *out_value = d->reads[d->reads_count - 1].value;
    }
    return rc;
}

/* Reads the keys of `gets` with one transaction. */
static int reads_add(struct kv_draft *d, const struct kv_txn_op *gets, size_t count)
{
    const struct kv_txn txn = {.then = gets, .then_count = count};
    const struct kv_result *r = draft_call(d, kv_transact(&txn));
    int rc = 0;

    /* If the values are too large together, kv_atomic_get() reads each of them. */
    if (r->error != 0 && r->error != KV_ETOOLARGE) {
        d->failure = r;
        return r->error;
    }
    for (size_t i = 0; rc == 0 && i < KV_MIN(r->results_count, count); i++) {
        const struct kv_txn_result *got = &r->results[i];

        rc = read_keep(d, gets[i].key, got->found ? got->value : kv_nil(),
                       got->found ? got->rev : 0);
    }
    kv_result_free(r);
    return rc;
}

static bool gets_have(const struct kv_txn_op *gets, size_t count, struct kv_view key)
{
    for (size_t i = 0; i < count; i++) {
        if (is_same(gets[i].key, key)) {
            return true;
        }
    }
    return false;
}

int kv_atomic_fetch(struct kv_draft *d, const struct kv_view *keys, size_t keys_count)
{
    struct kv_txn_op gets[KV_TXN_OPS_MAX];
    size_t count = 0;

    for (size_t i = 0; i < keys_count; i++) {
        int rc = key_check(d, keys != NULL ? keys[i] : kv_nil());

        if (rc != 0) {
            return rc;
        }
        if (value_find(d, keys[i]) != NULL || gets_have(gets, count, keys[i])) {
            continue;
        }
        if (d->reads_count + count == KV_TXN_OPS_MAX) {
            return reads_refuse(d);
        }
        gets[count++] = (struct kv_txn_op){.op = KV_OP_GET, .key = keys[i]};
    }
    if (count == 0) {
        return d->failure != NULL ? d->failure->error : 0;
    }
    return reads_add(d, gets, count);
}

int kv_atomic_get(struct kv_draft *d, struct kv_view key, struct kv_view *out_value)
{
    const struct kv_view *known;
    int rc = key_check(d, key);

    *out_value = kv_nil();
    if (rc != 0) {
        return rc;
    }
    known = value_find(d, key);
    if (known == NULL) {
        return read_add(d, key, out_value);
    }
    *out_value = *known;
    return 0;
}

/* Buffers a write, replacing any earlier write of the key. A nil value deletes. */
static int write_set(struct kv_draft *d, struct kv_view key, struct kv_view value)
{
    struct kv_txn_op *write = write_find(d, key);
    int rc = 0;

    if (write == NULL) {
        if (d->writes_count == KV_TXN_OPS_MAX) {
            return draft_fail(d, KV_ETOOLARGE, "the body writes more than 128 keys");
        }
        write = &d->writes[d->writes_count++];
        rc = view_keep(d, key, &write->key);
    }
    write->op = value.data != NULL ? KV_OP_PUT : KV_OP_DEL;
    write->limit = value.data != NULL ? KV_TXN_KEEP_TTL : 0;
    if (rc != 0) {
        return rc;
    }
    return view_keep(d, value, &write->value);
}

int kv_atomic_put(struct kv_draft *d, struct kv_view key, struct kv_view value)
{
    int rc = key_check(d, key);

    if (rc != 0) {
        return rc;
    }
    if (value.data == NULL) {
        return draft_fail(d, KV_EINVAL, "a value is nil");
    }
    if (value.len > KV_VALUE_BYTES_MAX) {
        return draft_fail(d, KV_ETOOLARGE, "a value is longer than 1 MiB");
    }
    return write_set(d, key, value);
}

int kv_atomic_del(struct kv_draft *d, struct kv_view key)
{
    int rc = key_check(d, key);

    if (rc != 0) {
        return rc;
    }
    return write_set(d, key, kv_nil());
}

/* ---- runs ---- */

/* Builds the caller's result from `from`, and frees `from`. `verdict` is the body's
 * return value. */
static const struct kv_result *result_make(const struct kv_draft *d,
                                           const struct kv_result *from, int verdict)
{
    struct kv_result all = *from;
    const struct kv_result *copy;

    all.op = KV_OP_TXN;
    all.runs = d->runs;
    all.results_count = 0;
    if (from->error == 0) {
        all.outcome = KV_DONE;
        all.succeeded = verdict == 0;
        all.number = verdict;
    } else {
        all.succeeded = false;
        all.number = 0;
        (void)snprintf(d->client->last_error, CLIENT_TEXT_MAX, "%s", from->text);
    }
    copy = kv_result_copy(&all);
    kv_result_free(from);
    return copy;
}

/* Runs the body once. Returns NULL after a conflict, in which case nothing was
 * written. */
static const struct kv_result *run(struct kv_draft *d, kv_atomic_body body, void *ctx)
{
    struct kv_txn txn = {.compares = d->reads, .then = d->writes};
    const struct kv_result *r;
    int verdict;

    arena_reset(&d->arena);
    d->bytes = d->reads_count = d->writes_count = 0;
    d->failure = NULL;
    d->runs++;
    verdict = body(d, ctx);
    txn.compares_count = d->reads_count;
    txn.then_count = verdict == 0 && d->failure == NULL ? d->writes_count : 0;
    if (txn.then_count == 0 && txn.compares_count <= 1) {
        /* A single read is consistent without validation. */
        r = d->failure;
        if (r == NULL) {
            r = kv_result_error(KV_OP_TXN, 0, "");
        }
        return result_make(d, r, verdict);
    }
    /* Validate even without writes: inconsistent reads may be the reason why the body
     * aborted or failed. */
    r = draft_call(d, kv_transact(&txn));
    if (r->error == 0 && !r->succeeded) {
        kv_result_free(r);
        kv_result_free(d->failure);
        return NULL;
    }
    if (d->failure != NULL) {
        kv_result_free(r);
        r = d->failure;
    }
    return result_make(d, r, verdict);
}

static const struct kv_result *run_until_done(struct kv_draft *d, kv_atomic_body body,
                                              void *ctx)
{
    struct kv_client *c = d->client;
    uint32_t jitter_ms = 0;

    for (;;) {
        uint64_t begin = kv_client_now(c);
        const struct kv_result *r = run(d, body, ctx);
        uint64_t now = kv_client_now(c);
        uint64_t reserve =
            KV_MAX(now - begin, c->options.deadline_ms / RESERVE_DIVISOR);

        if (r != NULL) {
            return r;
        }
        jitter_ms = kv_jitter_ms(c->options.jitter, d->runs, jitter_ms, &c->prng);
        if (now + jitter_ms / PAUSE_DIVISOR + reserve >= d->deadline_at) {
            r = refusal(KV_ETIMEOUT,
                        "every run conflicted with another write until the deadline");
            return result_make(d, r, 0);
        }
        uv_sleep(jitter_ms / PAUSE_DIVISOR);
    }
}

const struct kv_result *kv_atomic(struct kv_client *c, kv_atomic_body body, void *ctx)
{
    struct kv_draft *d = kv_mem_zalloc(sizeof *d);
    const struct kv_result *r;

    if (d == NULL) {
        return refusal(KV_ENOMEM, "out of memory");
    }
    d->client = c;
    d->deadline_at = kv_client_now(c) + c->options.deadline_ms;
    arena_init(&d->arena, DRAFT_BLOCK_BYTES, 0);
    if (body == NULL || c->own_loop == NULL) {
        r = refusal(KV_EINVAL, "the body is NULL, or the client has no private loop");
        r = result_make(d, r, 0);
    } else {
        r = run_until_done(d, body, ctx);
    }
    arena_close(&d->arena);
    kv_mem_free(d);
    return r;
}
