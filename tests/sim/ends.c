/* tests/sim/ends.c - clients that check when keys expire (invariant 21).
 *
 * Each key is written once and read until it is gone, which must not happen before its
 * TTL has passed in simulated time, whatever the nodes' clocks show. Half of the keys
 * outlive the faults, and their remaining TTL must not fall faster than time passes.
 * The others must have expired after the liveness phase. */
#include <stdio.h>

#include "common/base/arena.h"
#include "tests/sim/kinds.h"
#include "tests/sim/vanish.h"

enum {
    ENDS_KEYS = 6,
    ENDS_TTL_MS = 3000,                /* Longest short TTL. */
    ENDS_LONG_MS = 3600 * 1000,        /* The long TTL. */
    ENDS_AGED_MS = 100 * ENDS_LONG_MS, /* In aged seeds, it is drawn up to this. */
    ENDS_AGED_READS = 8,               /* There, a key is read about so often. */
};
_Static_assert(ENDS_TTL_MS * 11 / 10 < (int)KINDS_OVER_MS, "by clocks 5 % slow");

struct ends_key {
    uint32_t number; /* Suffix of its name; 0: unused. */
    uint32_t ttl_ms;
    uint64_t put_us; /* When the put was sent. */
};

struct ends {
    uint32_t count; /* Keys put so far. */
    uint32_t at;    /* Key of the request in flight. */
    struct ends_key keys[ENDS_KEYS];
};

static struct kv_bytes name_of(const struct sim_client *c, const struct ends_key *k,
                               char out[ASK_NAME_BYTES])
{
    snprintf(out, ASK_NAME_BYTES, "ttl-%u-%u", c->number, k->number);
    return kv_bytes_str(out);
}

static uint32_t ttl_draw(const struct sim *s, struct sim_client *c)
{
    if (!ask_chance(c, 2)) {
        return 1 + (uint32_t)prng_below(&c->prng, ENDS_TTL_MS);
    }
    return s->swarm.is_aged ? (uint32_t)ENDS_AGED_MS >> prng_below(&c->prng, 12)
                            : ENDS_LONG_MS;
}

static bool ends_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct ends *e = c->own;
    struct ends_key *k;
    char name[ASK_NAME_BYTES];
    struct rpc_request q;

    e->at = (uint32_t)prng_below(&c->prng, ENDS_KEYS);
    k = &e->keys[e->at];
    if (k->number != 0) {
        ask_begin(s, c, &q, RPC_KV_GET, LINEAR_READ);
    } else {
        ask_begin(s, c, &q, RPC_KV_PUT, LINEAR_WRITE);
        k->number = ++e->count;
        k->put_us = s->now_us;
        k->ttl_ms = ttl_draw(s, c);
        q.value = kv_bytes_str("v");
        q.options.ttl_ms = k->ttl_ms;
        q.options.has |= RPC_OPT_BIT(RPC_OPT_ttl_ms);
        s->counts.ends_put++;
    }
    c->op.key = ASK_OTHER_KEYS;
    q.key = name_of(c, k, name);
    ask_send(s, c, &q, b);
    return true;
}

static void ends_answer(struct sim *s, struct sim_client *c, const struct rpc_reply *r)
{
    struct ends *e = c->own;
    struct ends_key *k = &e->keys[e->at];

    ask_finish(s, c, r->error == 0 ? LINEAR_OK : ask_outcome(r->error), r->error);
    if (c->method == RPC_KV_PUT) {
        k->number = r->error == 0 ? k->number : 0; /* Abandons the key. */
        return;
    }
    if (r->error != 0) {
        return;
    }
    s->counts.ends_there += r->found;
    s->counts.ends_gone += !r->found;
    if (!r->found && s->now_us < vanish_end_us(s, k->put_us, k->ttl_ms)) {
        judge_fail(&s->judge, JUDGE_TIME,
                   "client %u: key %u was put for %u ms, and is gone after %llu",
                   c->number, k->number, k->ttl_ms,
                   (unsigned long long)(s->now_us - k->put_us) / 1000);
    }
    if (r->found && r->ttl_ms < k->ttl_ms &&
        s->now_us < vanish_end_us(s, k->put_us, k->ttl_ms - (uint32_t)r->ttl_ms)) {
        judge_fail(&s->judge, JUDGE_TIME,
                   "client %u: key %u was put for %u ms, and has %llu left after %llu",
                   c->number, k->number, k->ttl_ms, (unsigned long long)r->ttl_ms,
                   (unsigned long long)(s->now_us - k->put_us) / 1000);
    }
    /* In an aged seed, new TTLs begin after each episode. */
    if (!r->found || (s->swarm.is_aged && ask_chance(c, ENDS_AGED_READS))) {
        k->number = 0;
    }
}

static void ends_silence(struct sim *s, struct sim_client *c)
{
    struct ends *e = c->own;

    ask_finish(s, c, LINEAR_UNKNOWN, 0);
    if (c->method == RPC_KV_PUT) {
        e->keys[e->at].number = 0;
    }
}

/* ---- lifecycle ---- */

static void ends_open(struct sim *s, struct sim_client *c)
{
    (void)s;
    c->own = kv_mem_zalloc(sizeof(struct ends));
    KV_ASSERT(c->own != NULL);
}

static bool ends_are_over(struct sim *s, struct sim_client *c, const struct peace *p)
{
    const struct ends *e = c->own;

    for (uint32_t i = 0; i < ENDS_KEYS; i++) {
        const struct ends_key *k = &e->keys[i];
        char name[ASK_NAME_BYTES];
        struct kv_bytes value;

        if (k->number != 0 && k->ttl_ms <= ENDS_TTL_MS &&
            kinds_peek(s, p, name_of(c, k, name), &value) && value.len > 0) {
            return false;
        }
    }
    return true;
}

const struct client_kind kind_ends = {.open = ends_open,
                                      .choose = ends_choose,
                                      .answer = ends_answer,
                                      .silence = ends_silence,
                                      .is_over = ends_are_over};
