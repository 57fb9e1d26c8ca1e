/* jepsen/worker.c - begins operations, sends requests, notes what came of them. */
#include "jepsen/worker.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "jepsen/http.h"
#include "jepsen/redis.h"
#include "common/base/arena.h"
#include "common/base/check.h"
#include "common/base/err.h"
#include "common/util/address.h"

enum {
    WORKER_TICK_MS = 1,
    WORKER_CONNECT_MS = 500,       /* Or half of the deadline, if that is longer. */
    WORKER_CONNECT_ERRORS_MAX = 2, /* Per node, in workers_connect(). */
    WORKER_FINAL_DEADLINE_MS = 5000,
    WORKER_FINAL_PAUSE_MS = 100, /* Before a final read is tried again. */
    WORKER_TEXT_BYTES = 200,
    WORKER_BURST = 6,
    WORKER_ENDPOINTS_BYTES = (ADDRESS_HOST_BYTES + 10) * WORKERS_NODES_MAX,
    WORKER_TOKENS_PART = 3, /* Before one read of so many a token is taken over. */
};

#define NS_PER_MS UINT64_C(1000000)
#define NS_PER_S  UINT64_C(1000000000)

struct worker {
    struct workers *all;
    struct kv_client *client;
    struct redis_client *redis; /* In its place, for Redis and HTTP. */
    struct kv_client *roaming;  /* Knows all nodes; see client_of(). */
    struct work work;
    struct kv_watch *watch;       /* Open, of an operation HISTORY_WATCH. */
    struct kv_watch_options poll; /* The same over HTTP; its position is in `pos`. */
    uint8_t pos[WORKLOAD_POS_BYTES];
    enum work_step poll_step;
    uint32_t number;    /* 0..workers-1 */
    uint32_t node;      /* 1..nodes */
    uint32_t id;        /* That node's id in the cluster. */
    int32_t process;    /* Grows by the number of workers after each info. */
    int32_t former;     /* The one before, until a read has taken it over; -1. */
    uint64_t begin_ns;  /* Of the operation under way. */
    uint64_t end_ns;    /* Deadline of the operation under way. */
    uint64_t paused_ns; /* Begins nothing before. */
    uint64_t wake_ns;   /* Sleeps until then, between two requests; 0: does not. */
    uint32_t final_at;  /* Final read in hand. */
    bool final_has;     /* There is one in hand. */
    bool busy;
};

/* ---- history ---- */

/* What the answer names besides the position of the row that was just added. */
static int marks_add(struct worker *w, const struct kv_result *r)
{
    struct history *h = w->all->o.history;
    int rc = 0;

    for (size_t i = 1; r->op == KV_OP_TXN && i < r->ats_count && rc == 0; i++) {
        rc = history_mark_add(
            h, (struct history_mark){HISTORY_MARK_AT, r->ats[i].group, r->ats[i].rev});
    }
    if (rc == 0 && r->repeated) {
        rc = history_mark_add(
            h, (struct history_mark){HISTORY_MARK_RETRY, r->at.group, r->at.rev});
    }
    return rc;
}

static void row_add(struct worker *w, enum history_type type, const struct kv_result *r,
                    const char *text)
{
    struct workers *all = w->all;
    struct history_op op = {
        .time_ns = (int64_t)(uv_hrtime() - all->o.begin_ns),
        .process = w->process,
        .type = type,
        .f = w->work.f,
        .key = w->work.key,
        .node = w->id,
        .text = text,
    };

    if (r != NULL) { /* Answered: where and when it was true. */
        op.node = r->at.node;
        op.group = r->at.group;
        op.term = r->at.term;
        op.rev = r->rev; /* Of a cas that did not match: what it saw. */
        op.at_rev = r->at.rev;
    }
    if (history_append(all->o.history, &op, w->work.kind, w->work.ints,
                       w->work.ints_count) != 0 ||
        (r != NULL && marks_add(w, r) != 0)) {
        all->failed = true;
    }
}

/* ---- the end of an operation ---- */

static void idle_check(struct workers *all)
{
    if (all->idle_owed && all->busy == 0) {
        all->idle_owed = false;
        all->reading = false;
        all->o.on_idle(all->o.ctx);
    }
}

static void worker_end(struct worker *w, enum history_type type,
                       const struct kv_result *r, const char *text)
{
    struct workers *all = w->all;

    KV_ASSERT(w->busy);
    if (type != HISTORY_OK && w->work.f == HISTORY_READ &&
        w->work.kind != HISTORY_STEPS) {
        w->work.kind = HISTORY_NIL; /* Not half an answer. */
        w->work.ints_count = 0;
    }
    if (type != HISTORY_OK && r == NULL && w->work.kind == HISTORY_STEPS) {
        w->work.ints_count = 0; /* An error shows no step. */
    }
    row_add(w, type, r, text);
    w->busy = false;
    all->busy--;
    if (type == HISTORY_OK) {
        all->count.ok++;
        all->ok_by_f[w->work.f]++;
        w->final_has = false;
    } else if (type == HISTORY_FAIL) {
        all->count.fail++;
    } else {
        all->count.info++;
        w->former = w->process;
        w->process += (int32_t)all->o.setup.workers;
    }
    if (type != HISTORY_OK && all->reading) {
        w->paused_ns = uv_hrtime() + WORKER_FINAL_PAUSE_MS * NS_PER_MS;
    }
    all->failed = all->failed || w->work.failed;
    if (!all->reading) {
        idle_check(all);
    }
}

static void worker_end_error(struct worker *w, enum kv_result_outcome outcome,
                             int error, const char *why)
{
    char text[WORKER_TEXT_BYTES];

    snprintf(text, sizeof text, "%s: %s", kv_errname(error), why);
    if (outcome != KV_NOT_DONE || w->work.may_be_applied) {
        worker_end(w, HISTORY_INFO, NULL, text);
    } else if (error == KV_ERR_FENCED) {
        w->all->count.mismatch++;
        worker_end(w, HISTORY_FAIL, NULL, HISTORY_FENCED);
    } else {
        worker_end(w, HISTORY_FAIL, NULL, text);
    }
}

/* DENIED is an anomaly: the workers' user never loses a permission, and a node that may
 * be behind must not reject a login. */
static void refusal_note(struct worker *w, int error, const char *text)
{
    struct workers *all = w->all;
    bool is_denied = error == KV_ERR_DENIED;
    bool is_refusal = error == KV_ERR_BAD_REQUEST || error == KV_ERR_CROSS_SLOT ||
                      error == KV_ERR_TOO_LARGE;

    if (is_denied ? all->refusal != error : is_refusal && all->refusal == 0) {
        all->refusal = error;
        snprintf(all->refusal_text, sizeof all->refusal_text, "through node %u: %s",
                 w->id, text);
    }
    if (is_denied && all->bad[0] == '\0') {
        snprintf(all->bad, sizeof all->bad, "%.255s", all->refusal_text);
    }
}

/* An answer that no kvd may give: kept for the verdict. */
static void worker_end_bad(struct worker *w, const struct kv_result *r)
{
    struct workers *all = w->all;

    if (all->bad[0] == '\0' && w->work.objection != NULL) {
        snprintf(all->bad, sizeof all->bad,
                 "invalid response to a %s through node %u: %s",
                 history_f_name(w->work.f), w->id, w->work.objection);
    } else if (all->bad[0] == '\0') {
        snprintf(all->bad, sizeof all->bad,
                 "%s of key %u through node %u: invalid response: \"%.*s\"",
                 history_f_name(w->work.f), w->work.key, w->id,
                 (int)KV_MIN(r->value.len, 64),
                 r->value.data == NULL ? "" : (const char *)r->value.data);
        for (char *p = all->bad; *p != '\0'; p++) {
            *p = *p < 0x20 || *p > 0x7e ? '?' : *p;
        }
    }
    worker_end(w, HISTORY_INFO, NULL, "invalid response");
}

/* ---- one watch ---- */

/* Returns NULL for a request over Redis or HTTP. */
static struct kv_client *client_of(const struct worker *w)
{
    const bool roams =
        w->work.f == HISTORY_WATCH || (w->work.f == HISTORY_RANGE && w->redis != NULL);

    return roams && w->roaming != NULL ? w->roaming : w->client;
}

static enum work_step heard(struct worker *w, const struct kv_watch_batch *batch)
{
    w->work.elapsed_ms = (uint32_t)((uv_hrtime() - w->begin_ns) / NS_PER_MS);
    return w->all->o.workload->heard(&w->all->state, &w->work, batch);
}

static void watch_over(struct worker *w, enum work_step step)
{
    struct kv_result nothing = {.value = kv_nil()};

    kv_watch_stop(w->watch);
    w->watch = NULL;
    w->all->sleeping -= w->wake_ns != 0;
    w->wake_ns = 0;
    if (step == WORK_OK) {
        worker_end(w, HISTORY_OK, NULL, NULL);
    } else if (step == WORK_BAD) {
        worker_end_bad(w, &nothing);
    } else {
        w->work.ints_count = 0;
        worker_end(w, HISTORY_FAIL, NULL, "the watch did not start or catch up");
    }
}

static void worker_on_watch(struct kv_client *client, struct kv_watch *watch,
                            const struct kv_watch_batch *batch, void *ctx)
{
    struct worker *w = ctx;
    enum work_step step = heard(w, batch);

    (void)client;
    (void)watch;
    refusal_note(w, batch->error, batch->text);
    if (batch->error != 0) {
        w->watch = NULL; /* Freed behind this call. */
    }
    if (batch->error != 0 || step != WORK_MORE) {
        watch_over(w, step);
    }
}

/* A poll without a position returns at once, with the position at which it began. */
static void poll_send(struct worker *w, uint64_t now)
{
    uint32_t wait_ms =
        w->poll.pos.len == 0 ? 0 : (uint32_t)((w->end_ns - now) / NS_PER_MS);

    redis_client_poll(w->redis, &w->poll, wait_ms, wait_ms + w->all->o.deadline_ms);
}

static void poll_on_batch(const struct kv_watch_batch *batch, void *ctx)
{
    struct worker *w = ctx;

    if (w->work.stage++ == 0 && w->poll.pos.len > 0) { /* As libkv does on resuming. */
        w->poll_step =
            heard(w, &(struct kv_watch_batch){.text = "", .pos = w->poll.pos});
    }
    if (w->poll_step == WORK_MORE) {
        w->poll_step = heard(w, batch);
    }
    memcpy(w->pos, batch->pos.data, batch->pos.len);
    w->poll.pos = kv_mem(w->pos, batch->pos.len);
}

static void poll_on_result(struct worker *w, const struct kv_result *r)
{
    uint64_t now = uv_hrtime();

    w->poll_step = WORK_MORE;
    if (r->error == 0 && !http_poll_read(r->value, poll_on_batch, w)) {
        w->poll_step = WORK_BAD;
    }
    if (w->poll_step != WORK_MORE) {
        watch_over(w, w->poll_step);
    } else if (r->error != 0 || now >= w->end_ns) {
        watch_over(w,
                   heard(w, r->error != 0 ? &(struct kv_watch_batch){.error = r->error,
                                                                     .text = r->text}
                                          : NULL));
    } else {
        poll_send(w, now);
    }
}

static void watch_begin(struct worker *w)
{
    struct workers *all = w->all;
    struct kv_watch_options options = all->o.workload->watch(&all->state, &w->work);
    int error;

    if (w->redis != NULL) {
        uint64_t now = uv_hrtime();

        w->poll = options;
        w->end_ns = now + w->work.watch_ms * NS_PER_MS;
        poll_send(w, now);
        return;
    }
    options.callback = worker_on_watch;
    options.ctx = w;
    w->wake_ns = uv_hrtime() + w->work.watch_ms * NS_PER_MS;
    all->sleeping++;
    error = w->work.is_consistent
                ? kv_watch_start_consistent(client_of(w), &options, w->work.mark_now,
                                            w->work.mark_ms, &w->watch)
                : kv_watch_start(client_of(w), &options, &w->watch);
    if (error != 0) {
        w->watch = NULL;
        watch_over(w, WORK_FAIL);
    }
}

/* ---- one request ---- */

static void worker_send(struct worker *w);

static bool is_watching(const struct worker *w)
{
    return w->work.f == HISTORY_WATCH && !w->work.reads_first;
}

/* Starts the watch or sends the next request of an operation, or sleeps before. */
static void worker_go_on(struct worker *w)
{
    if (is_watching(w)) {
        watch_begin(w);
        return;
    }
    if (w->work.sleep_ms == 0) {
        worker_send(w);
        return;
    }
    w->wake_ns = uv_hrtime() + w->work.sleep_ms * NS_PER_MS;
    w->work.sleep_ms = 0;
    w->all->sleeping++;
}

static void wake_due(struct workers *all, uint64_t now)
{
    for (uint32_t i = 0; i < all->o.setup.workers && all->sleeping > 0; i++) {
        struct worker *w = &all->list[i];

        if (w->wake_ns != 0 && w->wake_ns <= now && w->watch != NULL) {
            watch_over(w, heard(w, NULL));
        } else if (w->wake_ns != 0 && w->wake_ns <= now) {
            w->wake_ns = 0;
            all->sleeping--;
            worker_send(w);
        }
    }
}

static void worker_on_result(struct kv_client *client, const struct kv_result *r,
                             void *ctx)
{
    struct worker *w = ctx;
    struct workers *all = w->all;

    (void)client;
    if (all->connecting) {
        all->busy--;
        all->connects_failed += r->error != 0;
        return;
    }
    refusal_note(w, r->error, r->text);
    if ((w->redis != NULL && r->error == KV_ERR_PROTOCOL) ||
        r->error == KV_ERR_DENIED) {
        worker_end_bad(w, r);
        return;
    }
    if (is_watching(w)) {
        poll_on_result(w, r);
        return;
    }
    if (r->error != 0 || r->outcome != KV_DONE) {
        if (w->work.is_settled) {
            worker_end(w, HISTORY_OK, NULL, NULL);
        } else { /* A lock that may be held has changed no key. */
            worker_end_error(w, r->op == KV_OP_LOCK ? KV_NOT_DONE : r->outcome,
                             r->error, r->text);
        }
        return;
    }
    w->work.session = w->work.reads_first ? kv_token(client_of(w)) : kv_nil();
    switch (all->o.workload->result(&all->state, &w->work, r)) {
    case WORK_OK:
        worker_end(w, HISTORY_OK, r, NULL);
        break;
    case WORK_FAIL:
        all->count.mismatch++;
        worker_end(w, HISTORY_FAIL, r, HISTORY_MISMATCH);
        break;
    case WORK_MORE:
        w->work.stage++;
        worker_go_on(w);
        break;
    case WORK_BAD:
        worker_end_bad(w, r);
        break;
    }
}

static void worker_send(struct worker *w)
{
    struct workers *all = w->all;
    struct kv_request request = all->o.workload->request(&all->state, &w->work);
    uint64_t now = uv_hrtime();
    int error;

    if (w->work.failed) {
        worker_end_error(w, KV_NOT_DONE, KV_ERR_NO_MEMORY, "out of memory");
        return;
    }
    KV_ASSERT(workload_is_confined(&w->work, &request));
    if (w->work.f == HISTORY_READ &&
        (request.op == KV_OP_GET || request.op == KV_OP_RANGE)) {
        request.level = all->o.level;
    }
    request.deadline_ms =
        w->end_ns <= now ? 1 : (uint32_t)((w->end_ns - now) / NS_PER_MS + 1);
    if (client_of(w) == NULL) {
        redis_client_start(w->redis, request);
        return;
    }
    error = kv_start(client_of(w), request, worker_on_result, w);
    if (error != 0 && w->work.is_settled) {
        worker_end(w, HISTORY_OK, NULL, NULL);
    } else if (error != 0) {
        worker_end_error(w, KV_NOT_DONE, error, kv_last_error(client_of(w)));
    }
}

static void worker_reset(struct worker *w)
{
    struct work *k = &w->work;

    k->worker = w->number;
    k->prng = &w->all->prng;
    k->kind = HISTORY_NIL;
    k->ints_count = 0;
    k->key = k->stage = 0;
    k->extra = 0;
    k->text_len = k->expected_len = 0;
    k->token = 0;
    k->objection = NULL;
    k->sleep_ms = 0;
    k->watch_ms = 0;
    k->is_settled = k->may_be_applied = k->reads_first = k->is_consistent = false;
}

/* Sometimes takes another worker's token; the read's value says whose. The client still
 * has that of its former process. */
static void token_take(struct worker *w)
{
    struct workers *all = w->all;
    struct worker *from = &all->list[prng_below(&all->prng, all->o.setup.workers)];

    if (w->former >= 0) {
        w->work.kind = HISTORY_INT;
        workload_push(&w->work, w->former);
        w->former = -1;
        return;
    }
    if (from == w || prng_below(&all->prng, WORKER_TOKENS_PART) != 0) {
        return;
    }
    if (kv_token_add(w->client, kv_token(from->client)) != 0) {
        all->failed = true;
        return;
    }
    w->work.kind = HISTORY_INT;
    workload_push(&w->work, from->process);
}

static void worker_begin(struct worker *w, uint64_t deadline_ms)
{
    if (w->all->o.workload->passes_tokens && w->work.f == HISTORY_READ) {
        token_take(w);
    }
    w->busy = true;
    w->all->busy++;
    w->begin_ns = uv_hrtime();
    w->end_ns = w->begin_ns + deadline_ms * NS_PER_MS;
    row_add(w, HISTORY_INVOKE, NULL, NULL);
    worker_go_on(w);
}

/* ---- whose turn it is ---- */

/* Operations of the mixed workload begin in bursts on one lane, so that they race each
 * other. */
static uint64_t burst_of(const struct workers *all)
{
    return all->o.workload->preset != NULL ? WORKER_BURST : 1;
}

/* A free worker, drawn at random; NULL when all are busy. */
static struct worker *worker_free(struct workers *all)
{
    const uint32_t n = all->o.setup.workers, lanes = all->o.setup.keys;
    const uint32_t at = (uint32_t)prng_below(&all->prng, n);
    struct worker *other = NULL;

    for (uint32_t i = 0; i < n; i++) {
        struct worker *w = &all->list[(at + i) % n];

        if (w->busy) {
            continue;
        }
        if (burst_of(all) == 1 ||
            w->number % lanes == all->begun / WORKER_BURST % lanes) {
            return w;
        }
        other = w;
    }
    return other;
}

/* Begins what is due. Time in which all workers are busy is not made up for: a burst
 * after a fault would tell nothing. */
static void begin_due(struct workers *all, uint64_t now)
{
    const uint64_t mean = NS_PER_S / all->o.rate;

    while (all->next_ns <= now) {
        struct worker *w = worker_free(all);

        if (w == NULL) {
            all->next_ns = now;
            return;
        }
        all->begun++;
        if (all->begun % burst_of(all) == 0) {
            all->next_ns += prng_between(&all->prng, 0, 2 * mean * burst_of(all));
        }
        do { /* A new process reads first: that says whose token it goes on with. */
            worker_reset(w);
            all->o.workload->next(&all->state, &w->work);
        } while (all->o.workload->passes_tokens && w->former >= 0 &&
                 w->work.f != HISTORY_READ);
        worker_begin(w, all->o.deadline_ms);
    }
}

/* Gives a worker its next final read; false when its node has none left. */
static bool final_take(struct worker *w)
{
    struct workers *all = w->all;

    worker_reset(w);
    if (!w->final_has) {
        if (!all->o.workload->last(&all->state, all->final_next[w->node], &w->work)) {
            return false;
        }
        w->final_at = all->final_next[w->node]++;
        w->final_has = true;
        return true;
    }
    return all->o.workload->last(&all->state, w->final_at, &w->work);
}

static void begin_final(struct workers *all, uint64_t now)
{
    bool late = now >= all->final_end_ns;
    bool left = false;

    for (uint32_t i = 0; i < all->o.setup.workers; i++) {
        struct worker *w = &all->list[i];

        if (w->busy || late) {
            left = left || w->busy;
            if (!w->busy && w->final_has) {
                all->final_failed |= 1u << (w->node - 1);
            }
            w->final_has = w->final_has && w->busy;
            continue;
        }
        if (w->paused_ns > now) {
            left = true;
        } else if (final_take(w)) {
            left = true;
            worker_begin(w, WORKER_FINAL_DEADLINE_MS);
        }
    }
    if (late) { /* Reads that were not begun count as failed. */
        for (uint32_t node = 1; node <= all->o.setup.nodes && !left; node++) {
            struct work probe = {.prng = &all->prng};

            if (all->o.workload->last(&all->state, all->final_next[node], &probe)) {
                all->final_failed |= 1u << (node - 1);
            }
            workload_work_close(&probe);
        }
    }
    if (!left) {
        idle_check(all);
    }
}

static void workers_on_timer(uv_timer_t *timer)
{
    struct workers *all = timer->data;
    uint64_t now = uv_hrtime();

    wake_due(all, now);
    if (all->running) {
        begin_due(all, now);
    } else if (all->reading) {
        begin_final(all, now);
    } else {
        idle_check(all);
    }
}

/* ---- life ---- */

/* All nodes, those behind the worker's own first. */
static void endpoints_join(const struct workers *all, uint32_t node, char *out)
{
    size_t len = 0;

    for (uint32_t i = 0; i < all->o.setup.nodes; i++) {
        len += (size_t)snprintf(out + len, WORKER_ENDPOINTS_BYTES - len, "%s%s",
                                i == 0 ? "" : ",",
                                all->o.endpoints[(node - 1 + i) % all->o.setup.nodes]);
        KV_ASSERT(len < WORKER_ENDPOINTS_BYTES);
    }
}

static uint32_t connect_ms_of(const struct workers *all)
{
    return KV_MAX(all->o.deadline_ms / 2, (uint32_t)WORKER_CONNECT_MS);
}

/* Sets the endpoints and the credentials. */
static void options_make(const struct workers *all, const char *endpoints,
                         struct kv_options *out)
{
    kv_options_init(out);
    out->endpoints = endpoints;
    if (all->o.login != NULL) {
        all->o.login(all->o.login_ctx, out);
    }
}

static int redis_open(struct worker *w)
{
    const struct workers *all = w->all;
    struct kv_options options;

    options_make(all, all->o.endpoints[w->node - 1], &options);
    return redis_client_new(
        &(const struct redis_client_options){
            .tls_dir = options.tls_dir,
            .user = options.user,
            .secret = options.secret,
            .loop = all->o.loop,
            .endpoint = options.endpoints,
            .node = w->id,
            .connect_ms = connect_ms_of(all),
            .is_http = all->o.workload->speaks_http,
            .on_result = worker_on_result,
            .ctx = w,
        },
        &w->redis);
}

static int client_open(const struct worker *w, bool knows_all, bool retries,
                       struct kv_client **out)
{
    const struct workers *all = w->all;
    char endpoints[WORKER_ENDPOINTS_BYTES];
    struct kv_options options;
    int rc;

    endpoints_join(all, w->node, endpoints);
    options_make(all, knows_all ? endpoints : all->o.endpoints[w->node - 1], &options);
    options.loop = all->o.loop;
    options.deadline_ms = all->o.deadline_ms;
    options.connect_ms = connect_ms_of(all);
    options.retries = retries ? KV_RETRIES_UNLIMITED : 0;
    if (!retries && (options.tls_dir != NULL || options.secret != NULL)) {
        /* libkv then paces the handshakes after a fault. Without retries it shares no
         * connection. */
        options.beside = all->list[0].client;
    }
    options.routing = KV_ROUTE_ENDPOINTS;
    options.seed = all->o.seed + w->number + 1;
    rc = kv_new(&options, out);
    return rc == 0 ? 0 : rc == KV_ERR_NO_MEMORY ? KV_ENOMEM : KV_EINVAL;
}

static int worker_open(struct workers *all, uint32_t number)
{
    const struct workload *load = all->o.workload;
    const bool is_other_half = number / all->o.setup.keys / 2 % 2 == 1;
    struct worker *w = &all->list[number];
    int rc;

    w->all = all;
    w->number = number;
    w->process = (int32_t)number;
    w->former = -1;
    w->node = workload_node(&all->o.setup, number);
    w->id = all->o.ids != NULL ? all->o.ids[w->node - 1] : w->node;
    snprintf(w->work.prefix, sizeof w->work.prefix, "%s",
             all->o.prefix != NULL ? all->o.prefix : "");
    if (load->speaks_redis || load->speaks_http) {
        rc = redis_open(w);
    } else {
        rc = client_open(w, load->retries || load->knows_all,
                         load->retries || (load->half_retry && is_other_half),
                         &w->client);
    }
    /* http.h has no ranges, which the final reads and watches need. */
    if (rc == 0 && (load->watches_roam || (load->speaks_http && load->watch != NULL))) {
        rc = client_open(w, true, false, &w->roaming);
    }
    return rc;
}

int workers_open(struct workers *w, const struct workers_options *o)
{
    int rc = 0;

    KV_ASSERT(o->setup.workers >= 1 && o->setup.workers <= WORKERS_MAX);
    KV_ASSERT(o->setup.nodes >= 1 && o->setup.nodes <= WORKERS_NODES_MAX);
    KV_ASSERT(o->rate >= 1);
    *w = (struct workers){.o = *o};
    prng_init(&w->prng, o->seed);
    workload_state_init(&w->state, &o->setup, &w->prng);
    w->state.preset = o->workload->preset;
    w->state.level = o->level;
    w->list = kv_mem_zalloc(o->setup.workers * sizeof *w->list);
    if (w->list == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < o->setup.workers && rc == 0; i++) {
        rc = worker_open(w, i);
    }
    if (rc != 0) {
        workers_close(w);
        return rc;
    }
    uv_timer_init(o->loop, &w->timer);
    w->timer.data = w;
    w->timer_open = true;
    return 0;
}

void workers_connect(struct workers *w)
{
    const struct workload_setup *setup = &w->o.setup;
    char key[WORKLOAD_PREFIX_BYTES + sizeof "connect"];
    struct kv_request request;
    uint32_t next = 0;

    snprintf(key, sizeof key, "%sconnect", w->list[0].work.prefix);
    request = kv_get(kv_str(key));
    request.deadline_ms = WORKER_FINAL_DEADLINE_MS;
    w->connecting = true;
    while (next < setup->workers &&
           w->connects_failed < WORKER_CONNECT_ERRORS_MAX * setup->nodes) {
        while (next < setup->workers && w->busy < setup->nodes) {
            struct worker *one = &w->list[next++];

            if (one->redis != NULL) {
                redis_client_start(one->redis, request);
                w->busy++;
            } else if (kv_start(one->client, request, worker_on_result, one) == 0) {
                w->busy++;
            }
        }
        while (w->busy > 0) {
            uv_run(w->o.loop, UV_RUN_ONCE);
        }
    }
    w->connecting = false;
}

void workers_start(struct workers *w)
{
    w->running = true;
    w->next_ns = uv_hrtime();
    uv_timer_start(&w->timer, workers_on_timer, WORKER_TICK_MS, WORKER_TICK_MS);
}

void workers_stop(struct workers *w)
{
    w->running = false;
    w->idle_owed = true;
}

void workers_read_last(struct workers *w, uint64_t ms)
{
    KV_ASSERT(w->busy == 0 && !w->running);
    w->idle_owed = true;
    w->reading = w->o.workload->last != NULL;
    w->final_end_ns = uv_hrtime() + ms * NS_PER_MS;
    uv_timer_start(&w->timer, workers_on_timer, WORKER_TICK_MS, WORKER_TICK_MS);
}

void workers_close(struct workers *w)
{
    w->running = w->reading = w->idle_owed = false;
    for (uint32_t i = 0; w->list != NULL && i < w->o.setup.workers; i++) {
        kv_free(w->list[i].client);
        kv_free(w->list[i].roaming);
        redis_client_free(w->list[i].redis);
        workload_work_close(&w->list[i].work);
    }
    if (w->timer_open) {
        uv_close((uv_handle_t *)&w->timer, NULL);
        w->timer_open = false;
    }
    kv_mem_free(w->list);
    w->list = NULL;
}
