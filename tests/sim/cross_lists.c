/* tests/sim/cross_lists.c - clients of a list-append workload over all groups.
 *
 *   list format       read                       append
 *   sequential keys   range                      add, unconditionally
 *   one value         get, or a compare with     put, guarded by a compare with
 *                     the last value read        the last value read
 *
 * A transaction of one operation may be sent as kv.get, kv.range, kv.add, kv.cas or
 * GET. Consecutive reads of that kind must not see half of a transaction either. */
#include <stdio.h>

#include "common/base/arena.h"
#include "rpc/resp.h"
#include "tests/sim/cross.h"

enum {
    CROSS_ADDS_MAX = 600, /* Per seed: truth.h tracks a bounded number of keys. */
    CROSS_ELEMENT_BYTES = 4,
    CROSS_TXN_LISTS_MAX = LISTS_OPS_MAX / 2,
};

struct lister {
    struct lists_txn t;
    uint32_t places[LISTS_OPS_MAX]; /* Each operation's index in `in_use`. */
    bool is_compare[LISTS_OPS_MAX]; /* The operation is a compare, without a result. */
};

/* A kv.txn and its buffers. */
struct txn_builder {
    struct rpc_txn txn;
    struct rpc_txn_compare compares[LISTS_OPS_MAX];
    struct rpc_txn_op ops[2][LISTS_OPS_MAX];
    char names[LISTS_OPS_MAX][2][ASK_NAME_BYTES];
    uint8_t values[LISTS_OPS_MAX][LISTS_LENGTH_MAX * CROSS_ELEMENT_BYTES];
};

/* ---- lists ---- */

static bool is_numbered(uint32_t key)
{
    return key % 2 == 1;
}

static struct kv_bytes name_of(uint32_t key, const char *tail, char out[ASK_NAME_BYTES])
{
    snprintf(out, ASK_NAME_BYTES, "{x%u}%s", key, tail);
    return kv_bytes_str(out);
}

static struct kv_bytes list_encode(const struct list *l, uint8_t *out)
{
    for (size_t i = 0; i < l->count; i++) {
        kv_put_u32le(out + i * CROSS_ELEMENT_BYTES, (uint32_t)l->elements[i]);
    }
    return kv_bytes(out, (size_t)l->count * CROSS_ELEMENT_BYTES);
}

static void list_extend(struct sim *s, struct list *l, struct kv_bytes value)
{
    if (value.len % CROSS_ELEMENT_BYTES != 0 ||
        l->count + value.len / CROSS_ELEMENT_BYTES > LISTS_LENGTH_MAX) {
        judge_fail(&s->judge, JUDGE_SERIAL, "a list has more than was appended");
        return;
    }
    for (size_t at = 0; at < value.len; at += CROSS_ELEMENT_BYTES) {
        l->elements[l->count++] = kv_get_u32le(value.data + at);
    }
}

static struct list list_of(struct sim *s, struct kv_bytes value,
                           const struct rpc_list *items)
{
    struct list l = {0};

    list_extend(s, &l, value);
    for (uint32_t i = 0; items != NULL && i < items->count; i++) {
        struct rpc_item item;

        rpc_reply_list_item_get(items, i, &item);
        list_extend(s, &l, item.value);
    }
    return l;
}

/* Replaces a full list with a new list. */
static struct cross_list *list_at(struct crossers *x, uint32_t place)
{
    struct cross_list *l = &x->in_use[place];

    if (l->key == 0 || KV_MAX(l->adds, l->seen.count) == LISTS_LENGTH_MAX) {
        *l = (struct cross_list){.key = 2 * ++x->keys +
                                        (place % 2 == 1 && x->adds < CROSS_ADDS_MAX)};
    }
    return l;
}

static void list_seen(struct crossers *x, const struct lister *k, uint32_t i,
                      const struct list *seen)
{
    struct cross_list *l = &x->in_use[k->places[i]];

    if (l->key == k->t.ops[i].key && seen->count > l->seen.count) {
        l->seen = *seen;
    }
}

/* ---- requests ---- */

static struct lists_op *op_new(struct lister *k, uint32_t place, uint32_t key)
{
    k->places[k->t.count] = place;
    k->t.ops[k->t.count].key = key;
    return &k->t.ops[k->t.count++];
}

static void add_read(struct lister *k, struct txn_builder *w, uint32_t place,
                     uint32_t key)
{
    char(*names)[ASK_NAME_BYTES] = w->names[k->t.count];

    (void)op_new(k, place, key);
    w->ops[0][w->txn.ops_count[0]++] =
        (struct rpc_txn_op){.verb = is_numbered(key) ? RPC_TXN_RANGE : RPC_TXN_GET,
                            .key = name_of(key, "", names[0]),
                            .value = name_of(key, "~", names[1])};
}

/* If the compare fails, the else branch reads the current list. */
static void add_compare(struct lister *k, struct txn_builder *w, uint32_t place,
                        const struct cross_list *l)
{
    uint32_t i = k->t.count;
    struct kv_bytes name = name_of(l->key, "", w->names[i][0]);

    op_new(k, place, l->key)->read = l->seen;
    k->is_compare[i] = true;
    w->compares[w->txn.compares_count++] = (struct rpc_txn_compare){
        .what = l->seen.count == 0 ? RPC_TXN_EXISTS : RPC_TXN_VALUE,
        .test = RPC_TXN_EQ,
        .key = name,
        .value = list_encode(&l->seen, w->values[i])};
    w->ops[1][w->txn.ops_count[1]++] =
        (struct rpc_txn_op){.verb = RPC_TXN_GET, .key = name};
}

static void add_append(struct crossers *x, struct lister *k, struct txn_builder *w,
                       uint32_t place)
{
    struct cross_list *l = &x->in_use[place];
    bool adds = is_numbered(l->key);
    uint32_t i = k->t.count;
    struct lists_op *op = op_new(k, place, l->key);

    op->element = ++x->elements;
    op->read = adds ? (struct list){0} : l->seen; /* The value to write. */
    op->read.elements[op->read.count++] = op->element;
    l->adds += adds;
    x->adds += adds;
    w->ops[0][w->txn.ops_count[0]++] =
        (struct rpc_txn_op){.verb = adds ? RPC_TXN_ADD : RPC_TXN_PUT,
                            .key = name_of(l->key, "", w->names[i][0]),
                            .value = list_encode(&op->read, w->values[i])};
}

static void add_list_ops(struct sim *s, struct sim_client *c, struct txn_builder *w,
                         uint32_t place, bool appends)
{
    const struct cross_list *l = list_at(s->crossers, place);
    struct lister *k = c->own;
    bool compares = !is_numbered(l->key) && (appends || ask_chance(c, 3));

    if (compares) {
        add_compare(k, w, place, l);
    }
    if (appends) {
        add_append(s->crossers, k, w, place);
    }
    if (!compares && (!appends || ask_chance(c, 4))) {
        add_read(k, w, place, l->key);
    }
}

/* Sends a transaction of one operation as the equivalent method. */
static void ask_alone(struct sim *s, struct sim_client *c, const struct txn_builder *w,
                      struct buf *b)
{
    static const enum rpc_method methods[] = {[RPC_TXN_GET] = RPC_KV_GET,
                                              [RPC_TXN_PUT] = RPC_KV_CAS,
                                              [RPC_TXN_RANGE] = RPC_KV_RANGE,
                                              [RPC_TXN_ADD] = RPC_KV_ADD};
    const struct rpc_txn_op *op = &w->ops[0][0];
    struct rpc_request q;

    ask_begin(s, c, &q, methods[op->verb], LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS;
    q.key = q.begin = op->key;
    q.value = q.replacement = q.end = op->value;
    q.expected = w->compares[0].value;
    q.has_expected = q.expected.len > 0;
    q.has_replacement = true;
    ask_send(s, c, &q, b);
}

static bool lister_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct lister *k = c->own;
    struct txn_builder w = {
        .txn = {.compares = w.compares, .ops = {w.ops[0], w.ops[1]}}};
    uint32_t count, place, stride;
    struct rpc_request q;
    bool writes;

    /* After a single read, the next request follows immediately. */
    if (c->method != RPC_KV_GET && c->method != RPC_KV_RANGE && !cross_is_beat(s, c)) {
        return false;
    }
    count = 1 + (uint32_t)prng_below(&c->prng, CROSS_TXN_LISTS_MAX);
    place = (uint32_t)prng_below(&c->prng, CROSS_LISTS);
    stride = 1 + 2 * (uint32_t)prng_below(&c->prng, CROSS_LISTS / 2);
    writes = !ask_chance(c, 3);
    *k = (struct lister){.t = {.client = c->number}};
    for (uint32_t i = 0; i < count; i++) {
        add_list_ops(s, c, &w, (place + i * stride) % CROSS_LISTS,
                     writes && !ask_chance(c, 3));
    }
    lists_call(s->crossers->lists, &k->t, s->now_us);
    if (count == 1 && w.txn.ops_count[0] == 1) {
        ask_alone(s, c, &w, b);
        c->wake_us = c->op.call_us + (writes ? s->crossers->beat_us / 2 : 0);
        return true;
    }
    ask_begin(s, c, &q, RPC_KV_TXN, LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS;
    cross_send(s, c, &q, &w.txn, b);
    return true;
}

/* ---- replies ---- */

static void lister_end(struct sim *s, struct sim_client *c, enum linear_outcome outcome,
                       int error)
{
    const struct lister *k = c->own;

    for (uint32_t i = 0; i < k->t.count && outcome == LINEAR_OK; i++) {
        list_seen(s->crossers, k, i, &k->t.ops[i].read);
    }
    if (k->t.count > 0) {
        lists_return(s->crossers->lists, &k->t, s->now_us, outcome);
    }
    s->counts.cross_lists += outcome == LINEAR_OK;
    ask_finish(s, c, outcome, error);
}

/* Results belong to the operations on success, and otherwise to the compares. */
static void results_take(struct sim *s, struct lister *k, const struct rpc_reply *r)
{
    uint32_t taken = 0;

    for (uint32_t i = 0; i < k->t.count; i++) {
        struct lists_op *op = &k->t.ops[i];
        struct rpc_reply_op result;

        if (k->is_compare[i] == r->succeeded) {
            continue;
        }
        if (taken == r->results.count) {
            sim_fail(s, "a transaction over lists has too few results");
            return;
        }
        rpc_reply_result_get(r, taken++, &result);
        if (op->element == 0) {
            op->read = list_of(s, result.value, &result.items);
            list_seen(s->crossers, k, i, &op->read);
        }
    }
}

static void lister_answer(struct sim *s, struct sim_client *c,
                          const struct rpc_reply *r)
{
    enum linear_outcome outcome = cross_outcome(s, c, r);
    struct lister *k = c->own;

    if (outcome == LINEAR_OK && c->method == RPC_KV_TXN) {
        results_take(s, k, r);
        outcome = r->succeeded ? LINEAR_OK : LINEAR_FAIL;
    } else if (outcome == LINEAR_OK && c->method == RPC_KV_CAS) {
        outcome = r->swapped ? LINEAR_OK : LINEAR_FAIL;
    } else if (outcome == LINEAR_OK && c->method != RPC_KV_ADD) {
        k->t.ops[0].read = list_of(s, r->value, &r->items);
        outcome = r->more ? LINEAR_FAIL : LINEAR_OK;
    }
    lister_end(s, c, outcome, r->error);
}

static void lister_silence(struct sim *s, struct sim_client *c)
{
    lister_end(s, c, LINEAR_UNKNOWN, 0);
}

static void lister_open(struct sim *s, struct sim_client *c)
{
    (void)s;
    c->own = kv_mem_zalloc(sizeof(struct lister));
    KV_ASSERT(c->own != NULL);
}

const struct client_kind kind_cross_lists = {.open = lister_open,
                                             .choose = lister_choose,
                                             .answer = lister_answer,
                                             .silence = lister_silence};

/* ---- RESP: GET of a list, and INCRBY of an account by 0 ---- */

static bool resp_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct kv_bytes words[] = {kv_bytes_str("INCRBY"), {0}, kv_bytes_str("0")};
    uint32_t place = 2 * (uint32_t)prng_below(&c->prng, CROSS_LISTS / 2);
    struct lister *k = c->own;
    char name[ASK_NAME_BYTES];
    struct rpc_request q;
    bool reads = !ask_chance(c, 3);

    if (c->method != RPC_REDIS_READ && !cross_is_beat(s, c)) {
        return false;
    }
    ask_begin(s, c, &q, reads ? RPC_REDIS_READ : RPC_REDIS_WRITE, LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS;
    *k = (struct lister){.t = {.client = c->number}};
    words[1] =
        kv_bytes_str(s->crossers->accounts[prng_below(&c->prng, CROSS_ACCOUNTS)]);
    if (reads) {
        words[0] = kv_bytes_str("GET");
        words[1] =
            name_of(op_new(k, place, list_at(s->crossers, place)->key)->key, "", name);
        lists_call(s->crossers->lists, &k->t, s->now_us);
        c->wake_us = s->now_us;
    }
    resp_command(b, (struct resp_args){words, reads ? 2 : 3});
    ask_tell(s, c);
    return true;
}

static bool resp_hear(struct sim *s, struct sim_client *c, struct kv_bytes *io)
{
    struct lister *k = c->own;
    struct resp_item item;

    if (!c->busy || !resp_next(io, &item)) {
        return false;
    }
    if (item.type == '$') {
        k->t.ops[0].read = list_of(s, item.text, NULL);
    }
    s->counts.cross_redis += item.type != '-';
    lister_end(s, c, item.type == '-' ? LINEAR_UNKNOWN : LINEAR_OK, 0);
    return true;
}

const struct client_kind kind_cross_redis = {.open = lister_open,
                                             .choose = resp_choose,
                                             .hear = resp_hear,
                                             .silence = lister_silence};
