/* tests/lib/history_gen_mixed.c - runs the mixed workload on a tiny store. */
#include "tests/lib/history_gen.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "jepsen/workload/mixed.h"
#include "rpc/token.h"

enum {
    GROUP = 1,
    NODES = 5,
    STEP_US_MAX = 600,
};

/* A state of a key. Value 0 means that it is absent. */
struct state {
    int64_t value;
    uint64_t rev;
    int64_t expires_ns; /* 0: never. */
};

struct cell {
    struct state now, was;
};

struct change {
    uint32_t key;
    enum kv_event_type type;
    int64_t value, prev;
    uint64_t rev;
};

struct text {
    char bytes[WORKLOAD_KEY_BYTES];
};

enum phase {
    PHASE_IDLE,
    PHASE_SENT,
    PHASE_ABANDONED, /* Its outcome is unknown, and it is still to be applied. */
    PHASE_APPLIED,
};

struct client {
    enum phase phase;
    int32_t process;
    int64_t begin_ns;
    struct work work;
    struct kv_request request;
    struct kv_result result;
    struct kv_txn_result results[MIXED_OPS_MAX];
    struct kv_item items[MIXED_OPS_MAX][MIXED_KEYS];
    struct text
        texts[2 * MIXED_OPS_MAX * MIXED_KEYS + 1]; /* The result points into them. */
    uint32_t texts_count;
};

struct store {
    const struct gen_options *o;
    struct history *h;
    struct prng prng;
    struct mixed_preset preset;
    struct workload_state state;
    struct client *clients;
    struct cell *cells;
    struct change *changes;
    size_t changes_count;
    uint64_t rev, fences[WORKLOAD_LANES_MAX];
    int64_t time_ns;
    int32_t next_process;
    uint32_t struck;
};

static bool strikes(struct store *s, enum gen_bug bug)
{
    const bool yes = s->o->bug == bug && prng_below(&s->prng, 1000) < s->o->bug_rate;

    s->struck += yes;
    return yes;
}

/* ---- names and values ---- */

static int64_t value_of(struct kv_view text)
{
    int64_t value = 0;

    (void)workload_number(text, &value);
    return value;
}

/* The end of a range can have ':' as its last digit. */
static uint32_t key_of(struct kv_view name)
{
    const char *last = (const char *)name.data + name.len - 1;

    return (uint32_t)(value_of(kv_mem(last - 7, 7)) * 10 + *last - '0');
}

static struct kv_view value_text(struct text *text, int64_t value)
{
    snprintf(text->bytes, sizeof text->bytes, "%" PRId64, value);
    return value == 0 ? kv_nil() : kv_str(text->bytes);
}

static struct kv_view name_text(const struct store *s, struct text *text, uint32_t key)
{
    mixed_name(&s->state, &s->clients[0].work, key, text->bytes);
    return kv_str(text->bytes);
}

/* ---- requests ---- */

static void change(struct store *s, uint32_t key, enum kv_event_type type,
                   int64_t value, uint32_t ttl_ms)
{
    struct cell *cell = &s->cells[key];

    s->changes[s->changes_count++] =
        (struct change){key, type, value, cell->now.value, s->rev};
    cell->was = cell->now;
    cell->now = (struct state){value, value == 0 ? 0 : s->rev,
                               ttl_ms == 0 ? 0 : s->time_ns + ttl_ms * NS_PER_MS};
}

static void range_apply(struct store *s, struct client *c, const struct kv_txn_op *op,
                        size_t at)
{
    struct kv_txn_result *r = &c->results[at];

    r->items = c->items[at];
    for (uint32_t key = key_of(op->key); key < key_of(op->value) && !r->more; key++) {
        const struct state found =
            strikes(s, GEN_STALE) ? s->cells[key].was : s->cells[key].now;

        if (found.value != 0 && r->items_count == c->request.limit &&
            c->request.limit != 0) {
            r->more = true;
            r->next = name_text(s, &c->texts[c->texts_count++], key);
        } else if (found.value != 0) {
            struct kv_item *item = &c->items[at][r->items_count++];

            item->key = name_text(s, &c->texts[c->texts_count++], key);
            item->value = value_text(&c->texts[c->texts_count++], found.value);
            item->rev = found.rev;
        }
    }
    r->number = (int64_t)r->items_count;
}

static void op_apply(struct store *s, struct client *c, const struct kv_txn_op *op,
                     size_t at)
{
    const uint32_t key = key_of(op->key);
    const struct state now = s->cells[key].now;
    struct kv_txn_result *r = &c->results[at];

    *r = (struct kv_txn_result){0};
    if (op->op == KV_OP_RANGE || op->op == KV_OP_COUNT) {
        range_apply(s, c, op, at);
    } else if (op->op == KV_OP_GET) {
        *r = (struct kv_txn_result){
            .found = now.value != 0,
            .value = value_text(&c->texts[c->texts_count++], now.value),
            .rev = now.rev};
    } else {
        *r = (struct kv_txn_result){.deleted = op->value.data == NULL && now.value != 0,
                                    .rev = s->rev};
        if ((r->deleted || op->value.data != NULL) && !strikes(s, GEN_LOSE)) {
            change(s, key, r->deleted ? KV_EVENT_DEL : KV_EVENT_PUT,
                   value_of(op->value), op->ttl_ms);
        }
    }
}

/* Executes any request on keys as a transaction. */
static void keys_apply(struct store *s, struct client *c)
{
    const struct kv_request *q = &c->request;
    const struct kv_compare condition = {.what = q->has_if_rev ? KV_WHAT_REV
                                                               : KV_WHAT_VALUE,
                                         .key = q->key,
                                         .value = q->expected,
                                         .rev = q->if_rev};
    const struct kv_txn single = {
        .compares = &condition,
        .compares_count = q->op == KV_OP_CAS || q->has_if_rev,
        .then =
            &(struct kv_txn_op){
                .op = q->op, .key = q->key, .value = q->value, .ttl_ms = q->ttl_ms},
        .then_count = 1,
        .otherwise = &(struct kv_txn_op){.op = KV_OP_GET, .key = q->key},
        .otherwise_count = 1};
    const struct kv_txn *t = q->op == KV_OP_TXN ? q->txn : &single;
    const struct kv_txn_result *first = c->results;
    bool is_met = true;

    for (const struct kv_compare *x = t->compares; x != t->compares + t->compares_count;
         x++) {
        const struct state *now = &s->cells[key_of(x->key)].now;

        is_met &= x->what == KV_WHAT_REV ? now->rev == x->rev
                                         : now->value == value_of(x->value);
    }
    is_met = is_met || strikes(s, GEN_BLIND);
    for (size_t i = 0; i < (is_met ? t->then_count : t->otherwise_count); i++) {
        op_apply(s, c, is_met ? &t->then[i] : &t->otherwise[i], i);
    }
    c->result =
        (struct kv_result){.succeeded = is_met,
                           .swapped = is_met,
                           .results = c->results,
                           .results_count = is_met ? t->then_count : t->otherwise_count,
                           .found = first->found,
                           .deleted = first->deleted,
                           .more = first->more,
                           .value = first->value,
                           .number = first->number,
                           .rev = first->rev,
                           .items = first->items,
                           .items_count = first->items_count,
                           .next = first->next};
}

static void request_apply(struct store *s, struct client *c)
{
    uint64_t *fence = &s->fences[c->work.plan.lock];

    c->phase = PHASE_APPLIED;
    if (c->work.stage > 0 && !strikes(s, GEN_TWICE)) {
        return; /* The first result is still there. */
    }
    s->rev++;
    c->texts_count = 0;
    if (c->request.op == KV_OP_LOCK || c->request.op == KV_OP_LOCK_RELEASE) {
        c->result = (struct kv_result){.held = true, .token = s->rev};
    } else if (c->request.fence_token != 0 && c->request.fence_token < *fence &&
               !strikes(s, GEN_BLIND)) {
        c->result = (struct kv_result){.error = KV_ERR_FENCED};
    } else {
        *fence = KV_MAX(*fence, c->request.fence_token);
        keys_apply(s, c);
    }
}

/* ---- clients ---- */

static void row_add(struct store *s, struct client *c, enum history_type type,
                    const char *text, uint32_t ints)
{
    const struct history_op op = {.time_ns = s->time_ns,
                                  .process = c->process,
                                  .type = type,
                                  .f = c->work.f,
                                  .key = c->work.key,
                                  .node =
                                      workload_node(&s->state.setup, c->work.worker),
                                  .text = text};
    const int rc = history_append(s->h, &op, HISTORY_STEPS, c->work.ints, ints);

    KV_ASSERT(rc == 0);
    c->phase = type == HISTORY_INVOKE ? PHASE_SENT : PHASE_IDLE;
    c->process = type == HISTORY_INFO ? s->next_process++ : c->process;
}

/* Delivers one event, or with NULL only the position. */
static enum work_step deliver(struct store *s, struct client *c, const struct change *x,
                              uint64_t rev)
{
    uint8_t pos[TOKEN_ONE_BYTES_MAX];
    struct kv_event event = {0};

    if (x != NULL) {
        event = (struct kv_event){x->type, name_text(s, &c->texts[0], x->key),
                                  value_text(&c->texts[1], x->value),
                                  value_text(&c->texts[2], x->prev), x->rev};
    }
    return mixed_watch_heard(
        &s->state, &c->work,
        &(struct kv_watch_batch){.events = &event,
                                 .events_count = x != NULL,
                                 .pos = kv_mem(pos, token_make(1, GROUP, rev, pos))});
}

static void watch_answer(struct store *s, struct client *c)
{
    const struct workload_watcher *watcher = &s->state.watchers[c->work.key];
    const struct kv_watch_options o = mixed_watch_options(&s->state, &c->work);
    const uint64_t from =
        o.pos.len > 0 ? token_rev(kv_bytes(o.pos.data, o.pos.len), GROUP) : s->rev;
    size_t at = s->changes_count;

    c->work.elapsed_ms = (uint32_t)((s->time_ns - c->begin_ns) / NS_PER_MS);
    while (at > 0 && s->changes[at - 1].rev > from) {
        at--;
    }
    for (const struct change *x = s->changes + at; x != s->changes + s->changes_count;
         x++) {
        if (x->key >= watcher->first && x->key < watcher->end) {
            (void)deliver(s, c, x, from);
        }
    }
    if (deliver(s, c, NULL, s->rev) == WORK_MORE) {
        (void)mixed_watch_heard(&s->state, &c->work, NULL);
    }
    row_add(s, c, HISTORY_OK, NULL, c->work.ints_count);
}

static void answer(struct store *s, struct client *c)
{
    enum work_step step;

    if (c->result.error != 0) {
        row_add(s, c, c->work.stage > 0 ? HISTORY_INFO : HISTORY_FAIL, HISTORY_FENCED,
                0);
        return;
    }
    if (c->work.stage == 0 && strikes(s, GEN_FAILED)) {
        row_add(s, c, HISTORY_FAIL, "TIMEOUT", 0);
        return;
    }
    step = mixed_result(&s->state, &c->work, &c->result);
    KV_ASSERT(step != WORK_BAD);
    if (step == WORK_MORE) {
        c->work.stage++;
        c->request = mixed_request(&s->state, &c->work);
        c->phase = PHASE_SENT;
    } else {
        row_add(s, c, step == WORK_OK ? HISTORY_OK : HISTORY_FAIL,
                step == WORK_OK ? NULL : HISTORY_MISMATCH, c->work.ints_count);
    }
}

static void invoke(struct store *s, struct client *c)
{
    c->begin_ns = s->time_ns;
    row_add(s, c, HISTORY_INVOKE, NULL, c->work.ints_count);
    if (c->work.f != HISTORY_WATCH) {
        c->request = mixed_request(&s->state, &c->work);
    }
}

static void work_reset(struct client *c)
{
    c->work.ints_count = c->work.stage = 0;
    c->work.token = 0;
}

static void client_step(struct store *s, struct client *c)
{
    const enum phase phase = c->phase;

    if (c->work.f == HISTORY_WATCH) {
        watch_answer(s, c);
    } else if (phase == PHASE_ABANDONED) {
        if (prng_below(&s->prng, 20) == 0) {
            request_apply(s, c);
            c->phase = PHASE_IDLE;
        }
    } else if (prng_below(&s->prng, 2000) < s->o->unknown) {
        row_add(s, c, HISTORY_INFO, NULL, 0);
        c->phase = phase == PHASE_SENT && prng_below(&s->prng, 2) == 0 ? PHASE_ABANDONED
                                                                       : PHASE_IDLE;
    } else if (phase == PHASE_SENT) {
        request_apply(s, c);
    } else {
        answer(s, c);
    }
}

/* Lets time pass, and expires one of the keys in use if it is due. */
static void time_step(struct store *s)
{
    const uint32_t key =
        s->state.lanes[prng_below(&s->prng, s->o->keys)].key * MIXED_KEYS +
        (uint32_t)prng_below(&s->prng, MIXED_KEYS);

    s->time_ns += (int64_t)prng_below(&s->prng, STEP_US_MAX) * NS_PER_US;
    if (s->cells[key].now.expires_ns != 0 &&
        s->cells[key].now.expires_ns <= s->time_ns) {
        s->rev++;
        change(s, key, KV_EVENT_EXPIRE, 0, 0);
    }
}

static void final_reads(struct store *s, struct client *c)
{
    for (uint32_t at = 0; work_reset(c), workload_mixed.last(&s->state, at, &c->work);
         at++) {
        invoke(s, c);
        if (c->work.f == HISTORY_WATCH) {
            (void)mixed_result(
                &s->state, &c->work,
                &(struct kv_result){.ats =
                                        &(struct kv_at){.group = GROUP, .rev = s->rev},
                                    .ats_count = 1});
        }
        while (c->phase != PHASE_IDLE) {
            client_step(s, c);
        }
    }
}

uint32_t gen_mixed(struct history *h, const struct gen_options *o)
{
    const struct workload_setup setup = {.keys = o->keys,
                                         .workers = o->clients,
                                         .nodes = NODES,
                                         .ops_per_key = o->key_ops,
                                         .deadline_ms = 1000};
    struct store *s = kv_mem_zalloc(sizeof *s);
    uint32_t left = o->ops, busy = 0, struck;

    KV_ASSERT(s != NULL);
    *s = (struct store){.o = o, .h = h, .rev = 1, .next_process = (int32_t)o->clients};
    s->clients = kv_mem_zalloc(o->clients * sizeof *s->clients);
    s->cells = kv_mem_zalloc((2 * o->ops / o->key_ops + o->keys + 1) * MIXED_KEYS *
                             sizeof *s->cells);
    s->changes = kv_mem_zalloc((size_t)o->ops * 4 * MIXED_OPS_MAX * sizeof *s->changes);
    KV_ASSERT(s->clients != NULL && s->cells != NULL && s->changes != NULL);
    prng_init(&s->prng, o->seed);
    workload_state_init(&s->state, &setup, &s->prng);
    s->preset = *workload_mixed.preset;
    if (o->lacks_watchers) {
        s->preset.watchers = 0;
    }
    s->state.preset = &s->preset;
    for (uint32_t i = 0; i < o->clients; i++) {
        s->clients[i] = (struct client){.process = (int32_t)i,
                                        .work = {.worker = i, .prng = &s->prng}};
    }
    while (left > 0 || busy > 0) {
        struct client *c = &s->clients[prng_below(&s->prng, o->clients)];

        time_step(s);
        if (c->phase != PHASE_IDLE) {
            client_step(s, c);
            busy -= c->phase == PHASE_IDLE;
        } else if (left > 0 && prng_below(&s->prng, 4) == 0) {
            left--;
            busy++;
            work_reset(c);
            workload_mixed.next(&s->state, &c->work);
            invoke(s, c);
        }
    }
    for (uint32_t i = 0; i < o->clients; i++) {
        if (i % (2 * o->keys) == 0 && i < 2 * o->keys * NODES) { /* One per node. */
            final_reads(s, &s->clients[i]);
        }
        workload_work_close(&s->clients[i].work);
    }
    struck = s->struck;
    kv_mem_free(s->clients);
    kv_mem_free(s->cells);
    kv_mem_free(s->changes);
    kv_mem_free(s);
    return struck;
}
