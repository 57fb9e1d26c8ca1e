/* tests/sim/cross_ranges.c - clients that read several keys of cross_steps.c at once
 * (invariant 54).
 *
 * They send ranges and counts without a consistency option, within a {tag} and across
 * groups, snapshot ranges, and read-only transactions whose branches read different
 * keys. A reply with `more` covers the keys before `next`. */
#include <stdio.h>

#include "common/base/arena.h"
#include "rpc/resp.h"
#include "tests/sim/cross.h"

enum {
    READS_PER_BEAT = 4,
    READ_LIMIT_MAX = 8,
    READ_GETS_MAX = 6,
};

/* The keys from `begin` up to `end`, and those two bounds as names. */
struct span {
    uint32_t begin, end;
    char names[2][ASK_NAME_BYTES];
};

struct reader {
    uint32_t left;  /* Reads of this beat. */
    bool is_atomic; /* The request must show one point in time. */
    bool has_ttl;
    uint32_t limit;
    uint32_t compared;    /* kv.txn: the key that must exist for `then`. */
    struct span spans[2]; /* kv.txn: `then` is a range, and `else` has gets. */
    struct steps_view view;
};

static uint32_t draw(struct sim_client *c, uint32_t below)
{
    return (uint32_t)prng_below(&c->prng, below);
}

static void span_set(struct span *span, uint32_t begin, uint32_t end)
{
    size_t len;

    span->begin = begin;
    span->end = end;
    (void)cross_step_key(begin, span->names[0]);
    /* The bound keeps the last key's tag. */
    len = cross_step_key(end - 1, span->names[1]).len;
    span->names[1][len - 1]++;
}

static void span_draw(struct sim_client *c, struct span *span)
{
    uint32_t dice = draw(c, 8), begin = draw(c, STEPS_KEYS);

    if (dice == 0) {
        begin -= begin % STEPS_TAG_KEYS;
        span_set(span, begin, begin + STEPS_TAG_KEYS);
    } else if (dice < 3) {
        span_set(span, begin, begin + 1 + draw(c, STEPS_KEYS - begin));
    } else {
        span_set(span, 0, STEPS_KEYS);
    }
}

/* Returns false outside a beat. */
static bool read_begin(struct sim *s, struct sim_client *c)
{
    struct reader *k = c->own;

    if (k->left == 0 && !cross_is_beat(s, c)) {
        return false;
    }
    *k = (struct reader){.left = k->left == 0 ? READS_PER_BEAT - 1 : k->left - 1,
                         .is_atomic = cross_reads_are_atomic(s, c),
                         .view = {.known = s->crossers->steps.known}};
    span_draw(c, &k->spans[0]);
    return true;
}

static void read_end(struct sim *s, struct sim_client *c, enum linear_outcome outcome,
                     int error)
{
    struct reader *k = c->own;

    k->left = outcome == LINEAR_OK ? k->left : 0;
    cross_continue(s, c, k->left > 0);
    ask_finish(s, c, outcome, error);
}

static void view_check(struct sim *s, const struct sim_client *c, const char *what)
{
    const struct reader *k = c->own;
    const struct steps_view *v = &k->view;
    char text[STEPS_KEYS * sizeof " 4294967295"] = "";
    size_t len = 0;

    s->counts.cross_reads_beside += v->known < s->crossers->steps.begun;
    if (steps_accept(&s->crossers->steps, v)) {
        return;
    }
    for (uint32_t key = 0; key < STEPS_KEYS && !v->is_count; key++) {
        if ((v->keys >> key & 1) != 0) {
            len += (size_t)snprintf(text + len, sizeof text - len, " %u",
                                    v->state.values[key]);
        }
    }
    if (v->is_count) {
        snprintf(text, sizeof text, " %llu", (unsigned long long)v->count);
    }
    judge_fail(&s->judge, JUDGE_ATOMIC,
               "node %u: %s of client %u for the keys %#x shows no state of the steps "
               "%u to %u:%s",
               c->node, what, c->number, v->keys, v->known, s->crossers->steps.begun,
               text);
}

/* ---- requests ---- */

static void ask_txn(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct reader *k = c->own;
    char names[1 + READ_GETS_MAX][ASK_NAME_BYTES];
    struct rpc_txn_op gets[READ_GETS_MAX];
    struct rpc_txn_op range = {.verb = RPC_TXN_RANGE,
                               .key = kv_bytes_str(k->spans[0].names[0]),
                               .value = kv_bytes_str(k->spans[0].names[1])};
    struct rpc_txn_compare compare = {
        .what = RPC_TXN_EXISTS, .test = RPC_TXN_EQ, .exists = true};
    uint32_t first = draw(c, STEPS_KEYS - READ_GETS_MAX + 1);
    uint32_t count = 1 + draw(c, READ_GETS_MAX);
    struct rpc_request q;

    k->is_atomic = true;
    k->compared = draw(c, STEPS_KEYS);
    compare.key = cross_step_key(k->compared, names[READ_GETS_MAX]);
    span_set(&k->spans[1], first, first + count);
    for (uint32_t i = 0; i < count; i++) {
        gets[i] = (struct rpc_txn_op){.verb = RPC_TXN_GET,
                                      .key = cross_step_key(first + i, names[i])};
    }
    ask_begin(s, c, &q, RPC_KV_TXN, LINEAR_READ);
    c->op.key = ASK_OTHER_KEYS;
    cross_send(s, c, &q,
               &(struct rpc_txn){.compares = &compare,
                                 .compares_count = 1,
                                 .ops = {&range, gets},
                                 .ops_count = {1, count}},
               b);
}

static void range_options_draw(struct sim_client *c, struct rpc_options *o)
{
    struct reader *k = c->own;

    if (ask_chance(c, 8)) {
        k->is_atomic = o->snapshot = true;
        o->has |= RPC_OPT(snapshot);
        return;
    }
    if (ask_chance(c, 2)) {
        k->limit = o->limit = 1 + draw(c, READ_LIMIT_MAX);
        o->has |= RPC_OPT(limit);
    }
    if (ask_chance(c, 3)) {
        k->has_ttl = o->ttl = true;
        o->has |= RPC_OPT(ttl);
    }
}

static bool reader_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct reader *k = c->own;
    struct rpc_request q;

    if (!read_begin(s, c)) {
        return false;
    }
    if (ask_chance(c, 5)) {
        ask_txn(s, c, b);
        return true;
    }
    ask_begin(s, c, &q, ask_chance(c, 3) ? RPC_KV_COUNT : RPC_KV_RANGE, LINEAR_READ);
    c->op.key = ASK_OTHER_KEYS;
    q.begin = kv_bytes_str(k->spans[0].names[0]);
    q.end = kv_bytes_str(k->spans[0].names[1]);
    if (c->method == RPC_KV_RANGE) {
        range_options_draw(c, &q.options);
    } else if (k->is_atomic && ask_chance(c, 2)) { /* As libkv sends it. */
        q.options.partial = true;
        q.options.has |= RPC_OPT(partial);
    }
    ask_send(s, c, &q, b);
    return true;
}

/* ---- replies ---- */

/* Returns the set of the span's keys that lie before `next`, or of all without one. */
static uint32_t span_keys(const struct span *span, struct kv_bytes next)
{
    char name[ASK_NAME_BYTES];
    uint32_t keys = 0;

    for (uint32_t key = span->begin; key < span->end; key++) {
        if (next.len == 0 || kv_bytes_compare(cross_step_key(key, name), next) < 0) {
            keys |= 1u << key;
        }
    }
    return keys;
}

static void items_take(struct sim *s, const struct sim_client *c,
                       const struct rpc_list *items, struct kv_bytes next)
{
    struct reader *k = c->own;
    char name[ASK_NAME_BYTES];
    uint32_t taken = 0;

    k->view.keys = span_keys(&k->spans[0], next);
    for (uint32_t key = 0; key < STEPS_KEYS && taken < items->count; key++) {
        struct rpc_item item;
        uint32_t step;

        rpc_reply_list_item_get(items, taken, &item);
        if ((k->view.keys >> key & 1) == 0 ||
            !kv_bytes_equal(item.key, cross_step_key(key, name))) {
            continue;
        }
        taken++;
        step = k->view.state.values[key] = (uint32_t)cross_amount(s, item.value);
        if (k->has_ttl && (item.ttl_ms != 0) != cross_step_has_ttl(s, step)) {
            judge_fail(&s->judge, JUDGE_ATOMIC,
                       "node %u: %s has the value of step %u without its TTL", c->node,
                       name, step);
        }
    }
    if (taken < items->count || (k->limit != 0 && taken > k->limit)) {
        sim_fail(s, "node %u: a range has keys out of order, or beyond its bounds",
                 c->node);
    }
}

static void txn_take(struct sim *s, const struct sim_client *c,
                     const struct rpc_reply *r)
{
    struct reader *k = c->own;
    const struct span *gets = &k->spans[1];
    struct rpc_reply_op result;

    if (r->results.count != (r->succeeded ? 1 : gets->end - gets->begin)) {
        sim_fail(s, "node %u: a branch has %u results", c->node, r->results.count);
        return;
    }
    if (r->succeeded) {
        k->view.present = 1u << k->compared;
        rpc_reply_result_get(r, 0, &result);
        items_take(s, c, &result.items, result.more ? result.next : kv_bytes(NULL, 0));
        return;
    }
    k->view.missing = 1u << k->compared;
    k->view.keys = span_keys(gets, kv_bytes(NULL, 0));
    for (uint32_t i = 0; i < r->results.count; i++) {
        rpc_reply_result_get(r, i, &result);
        k->view.state.values[gets->begin + i] = (uint32_t)cross_amount(s, result.value);
    }
}

static void reply_check(struct sim *s, const struct sim_client *c,
                        const struct rpc_reply *r)
{
    struct kv_bytes next = r->more ? r->next : kv_bytes(NULL, 0);
    struct reader *k = c->own;

    if (c->method == RPC_KV_TXN) {
        txn_take(s, c, r);
    } else if (c->method == RPC_KV_RANGE) {
        items_take(s, c, &r->items, next);
        s->counts.cross_pages += r->more;
        if (r->more && (k->limit == 0 || r->items.count < k->limit)) {
            cross_short_page_check(s, c);
        }
    } else {
        /* So few keys are counted in one reply, so this one covers all of them. */
        k->view.keys = span_keys(&k->spans[0], kv_bytes(NULL, 0));
        k->view.is_count = true;
        k->view.count = r->count;
        s->counts.cross_counts++;
    }
    view_check(s, c, rpc_method_name(c->method));
}

static void reader_answer(struct sim *s, struct sim_client *c,
                          const struct rpc_reply *r)
{
    enum linear_outcome outcome = cross_outcome(s, c, r);
    const struct reader *k = c->own;

    if (outcome == LINEAR_OK && k->is_atomic) {
        reply_check(s, c, r);
    }
    read_end(s, c, outcome, r->error);
}

static void reader_open(struct sim *s, struct sim_client *c)
{
    (void)s;
    c->own = kv_mem_zalloc(sizeof(struct reader));
    KV_ASSERT(c->own != NULL);
}

const struct client_kind kind_cross_ranges = {
    .open = reader_open, .choose = reader_choose, .answer = reader_answer};

/* ---- RESP: MGET and EXISTS ---- */

static bool resp_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    char names[STEPS_KEYS][ASK_NAME_BYTES];
    struct kv_bytes words[1 + STEPS_KEYS];
    struct reader *k = c->own;
    struct rpc_request q;
    uint32_t count = 0;

    if (!read_begin(s, c)) {
        return false;
    }
    ask_begin(s, c, &q, RPC_REDIS_READ, LINEAR_READ);
    c->op.key = ASK_OTHER_KEYS;
    k->view.keys = span_keys(&k->spans[0], kv_bytes(NULL, 0));
    k->view.is_count = ask_chance(c, 3);
    words[count++] = kv_bytes_str(k->view.is_count ? "EXISTS" : "MGET");
    for (uint32_t key = k->spans[0].begin; key < k->spans[0].end; key++) {
        words[count++] = cross_step_key(key, names[key]);
    }
    resp_command(b, (struct resp_args){words, count});
    ask_tell(s, c);
    return true;
}

static bool resp_hear(struct sim *s, struct sim_client *c, struct kv_bytes *io)
{
    struct reader *k = c->own;
    const struct span *span = &k->spans[0];
    struct kv_bytes reply = *io, rest = *io;
    struct resp_item head, item;

    if (!c->busy || !resp_skip(&rest)) {
        return false;
    }
    *io = rest;
    KV_ASSERT(resp_next(&reply, &head));
    if (head.type == '-') {
        /* An allocation may have failed. */
        if (k->is_atomic && head.text.len >= 3 &&
            memcmp(head.text.data, "ERR", 3) == 0 &&
            !kv_bytes_equal(head.text, kv_bytes_str("ERR no memory for the reply"))) {
            sim_fail(s, "node %u: MGET or EXISTS was refused: %.*s", c->node,
                     (int)head.text.len, (const char *)head.text.data);
        }
        read_end(s, c, LINEAR_UNKNOWN, 0);
        return true;
    }
    if (head.type != (k->view.is_count ? ':' : '*') ||
        (head.type == '*' && head.number != span->end - span->begin)) {
        sim_fail(s, "node %u: a reply to MGET or EXISTS has the wrong form", c->node);
    }
    k->view.count = (uint64_t)head.number;
    for (uint32_t key = span->begin; key < span->end && resp_next(&reply, &item);
         key++) {
        if (item.type == '$') {
            k->view.state.values[key] = (uint32_t)cross_amount(s, item.text);
        }
    }
    if (k->is_atomic) {
        view_check(s, c, k->view.is_count ? "EXISTS" : "MGET");
        s->counts.cross_mgets++;
    }
    read_end(s, c, LINEAR_OK, 0);
    return true;
}

const struct client_kind kind_cross_mget = {
    .open = reader_open, .choose = resp_choose, .hear = resp_hear};
