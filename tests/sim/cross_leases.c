/* tests/sim/cross_leases.c - clients that bind keys to leases (invariant 43).
 *
 * The clients compete for a few locks, and release each other's grants, often during a
 * transaction that binds a key. Each key has one writer, which abandons it after an
 * unknown outcome. A value names the token that its put was bound to, or 0. */
#include <inttypes.h>
#include <stdio.h>

#include "common/base/arena.h"
#include "tests/sim/cross.h"
#include "tests/sim/tries.h"

enum {
    LEASES_KEYS = 96,
    LEASES_TTL_MS = 1500,
    LEASES_RACE_US = 20000, /* A release follows a transaction within this time. */
};

struct leased_key {
    uint32_t lock;
    bool is_written;
    uint64_t token; /* Of the last acknowledged put; 0: it was not leased. */
};

struct leaser {
    struct leased_key keys[LEASES_KEYS];
    uint32_t keys_count;
    uint32_t in_use[CROSS_LEASES]; /* For each lock, an index of `keys` plus 1. */
    uint64_t tokens[CROSS_LEASES];
    bool must_read; /* A lease has just ended. */
    /* The request in flight. */
    uint32_t lock;
    uint64_t token;
    const struct leaser *writer; /* A get reads the key of any client. */
    struct leased_key expected;
    struct cross_lease known; /* What was known of the lock when it was sent. */
};

static struct kv_bytes lock_name(uint32_t lock, char out[ASK_NAME_BYTES])
{
    snprintf(out, ASK_NAME_BYTES, "{ls%u}", lock);
    return kv_bytes_str(out);
}

static struct kv_bytes key_name(const struct sim_client *c, uint32_t index,
                                char out[ASK_NAME_BYTES])
{
    const struct leaser *l = c->own;

    snprintf(out, ASK_NAME_BYTES, "{ls%u}%u-%u", l->keys[index].lock, c->number, index);
    return kv_bytes_str(out);
}

static struct sim_client *other_of(struct sim *s, struct sim_client *c)
{
    for (uint32_t i = 0; i < s->swarm.clients; i++) {
        if (s->clients[i].kind == &kind_cross_leases && i != c->number) {
            return &s->clients[i];
        }
    }
    return c;
}

/* ---- requests ---- */

static void ask_lock(struct sim *s, struct sim_client *c, enum rpc_method method,
                     uint64_t token, struct buf *b)
{
    char name[ASK_NAME_BYTES], owner[ASK_NAME_BYTES];
    struct leaser *l = c->own;
    struct rpc_request q;

    ask_begin(s, c, &q, method, LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS;
    q.key = lock_name(l->lock, name);
    q.token = l->token = token;
    if (method == RPC_LOCK_ACQUIRE) {
        snprintf(owner, sizeof owner, "ls%u", c->number);
        q.permits = 1;
        q.options.owner = kv_bytes_str(owner);
        q.options.ttl_ms = ask_chance(c, 3) ? KV_LOCK_TTL_MS_MIN : LEASES_TTL_MS;
        q.options.wait_ms = ask_chance(c, 2) ? 0 : 100;
        q.options.has |= RPC_OPT(owner) | RPC_OPT(ttl_ms) | RPC_OPT(wait_ms);
    }
    ask_send(s, c, &q, b);
}

static void ask_put(struct sim *s, struct sim_client *c, struct buf *b)
{
    char lock[ASK_NAME_BYTES], key[ASK_NAME_BYTES];
    struct leaser *l = c->own;
    uint8_t value[8];
    struct rpc_txn_op ops[] = {
        {.verb = RPC_TXN_INCR,
         .key = kv_bytes_str(s->crossers->accounts[c->msgid % CROSS_ACCOUNTS])},
        {.verb = RPC_TXN_PUT, .value = kv_bytes(value, sizeof value)}};
    struct rpc_request q;

    ask_begin(s, c, &q, ask_chance(c, 2) ? RPC_KV_PUT : RPC_KV_TXN, LINEAR_WRITE);
    c->op.key = ASK_OTHER_KEYS;
    l->token = ask_chance(c, 8) ? 0 : l->tokens[l->lock];
    kv_put_u64le(value, l->token);
    ops[1].key = key_name(c, l->in_use[l->lock] - 1, key);
    ops[1].lease = (struct rpc_under){lock_name(l->lock, lock), l->token};
    if (c->method == RPC_KV_PUT) {
        q.key = ops[1].key;
        q.value = ops[1].value;
        q.options.lease = ops[1].lease;
        q.options.has |= l->token != 0 ? RPC_OPT(lease) : 0;
        ask_send(s, c, &q, b);
        return;
    }
    if (!s->healed && ask_chance(c, 3)) {
        s->crossers->racing_lease = l->lock + 1;
        client_prompt(s, other_of(s, c)->number,
                      s->now_us + 1 + prng_below(&c->prng, LEASES_RACE_US));
    }
    cross_send(s, c, &q, &(struct rpc_txn){.ops = {ops}, .ops_count = {2}}, b);
}

static bool ask_get(struct sim *s, struct sim_client *c, struct buf *b)
{
    const struct sim_client *writer = ask_chance(c, 2) ? c : other_of(s, c);
    struct leaser *l = c->own;
    char key[ASK_NAME_BYTES];
    struct rpc_request q;

    l->writer = writer->own;
    if (l->writer->in_use[l->lock] == 0) {
        return false;
    }
    ask_begin(s, c, &q, RPC_KV_GET, LINEAR_READ);
    c->op.key = ASK_OTHER_KEYS;
    l->expected = l->writer->keys[l->writer->in_use[l->lock] - 1];
    q.key = key_name(writer, l->writer->in_use[l->lock] - 1, key);
    if (ask_chance(c, 3)) {
        c->level = q.options.level = RPC_QUORUM;
        q.options.has |= RPC_OPT(level);
    }
    ask_send(s, c, &q, b);
    return true;
}

static bool leases_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct crossers *x = s->crossers;
    struct leaser *l = c->own;
    uint32_t dice = (uint32_t)prng_below(&c->prng, 20);
    bool races = c->is_extra && x->racing_lease != 0;

    if (!l->must_read && (races || ask_chance(c, 4))) {
        l->lock = races ? x->racing_lease - 1 : dice % CROSS_LEASES;
    }
    x->racing_lease = races ? 0 : x->racing_lease;
    l->known = x->leases[l->lock];
    if (l->in_use[l->lock] == 0 && l->keys_count < LEASES_KEYS) {
        l->keys[l->keys_count].lock = l->lock;
        l->in_use[l->lock] = ++l->keys_count;
    }
    if (l->must_read || (!races && dice >= 15)) {
        l->must_read = false;
        return ask_get(s, c, b);
    }
    if ((races || dice == 0) && l->known.granted != 0) {
        ask_lock(s, c, RPC_LOCK_RELEASE, l->known.granted, b);
    } else if (l->tokens[l->lock] == 0) {
        ask_lock(s, c, RPC_LOCK_ACQUIRE, 0, b);
    } else if (dice < 7 || l->in_use[l->lock] == 0) {
        ask_lock(s, c, RPC_LOCK_KEEPALIVE, l->tokens[l->lock], b);
    } else {
        ask_put(s, c, b);
    }
    return true;
}

/* ---- checks ---- */

static void get_take(struct sim *s, struct sim_client *c, const struct rpc_reply *r)
{
    const struct leaser *l = c->own;
    struct cross_lease *lease = &s->crossers->leases[l->lock];
    uint64_t token = r->found ? kv_get_u64le(r->value.data) : 0;

    if (token != 0 && token <= l->known.cleared) {
        judge_fail(&s->judge, JUDGE_LEASE,
                   "lock %u: a key of the lease %" PRIu64
                   " is read after its release or its successor's grant",
                   l->lock, token);
    }
    if (r->found && c->level != RPC_QUORUM && r->leased != (token != 0)) {
        judge_fail(&s->judge, JUDGE_LEASE,
                   "lock %u: a key that was put with the lease %" PRIu64 " is%s leased",
                   l->lock, token, r->leased ? "" : " not");
    }
    if (r->found || l->writer != l || !l->expected.is_written) {
        return;
    }
    if (l->expected.token == 0) {
        judge_fail(&s->judge, JUDGE_LEASE,
                   "lock %u: a key that was written again without a lease is gone",
                   l->lock);
    }
    lease->ended = KV_MAX(lease->ended, l->expected.token);
    s->counts.leased_gone++;
}

static void lock_take(struct sim *s, struct sim_client *c, const struct rpc_reply *r)
{
    struct leaser *l = c->own;
    struct cross_lease *lease = &s->crossers->leases[l->lock];

    if (r->acquired) {
        l->tokens[l->lock] = r->lock_token;
        lease->granted = KV_MAX(lease->granted, r->lock_token);
    }
    if (r->acquired || c->method == RPC_LOCK_RELEASE) {
        lease->cleared =
            KV_MAX(lease->cleared, r->acquired ? r->lock_token - 1 : l->token);
        l->must_read = !s->healed;
        c->wake_us = s->now_us;
        if (c->is_extra && l->must_read) {
            client_prompt(s, c->number, s->now_us + 1);
        }
    }
}

static void put_end(struct sim_client *c, enum linear_outcome outcome)
{
    struct leaser *l = c->own;

    if (c->method != RPC_KV_PUT && c->method != RPC_KV_TXN) {
        return;
    }
    if (outcome == LINEAR_OK) {
        l->keys[l->in_use[l->lock] - 1] = (struct leased_key){l->lock, true, l->token};
    } else if (outcome == LINEAR_UNKNOWN) {
        l->in_use[l->lock] = 0;
    }
}

static void leases_answer(struct sim *s, struct sim_client *c,
                          const struct rpc_reply *r)
{
    enum linear_outcome outcome = cross_outcome(s, c, r);
    struct leaser *l = c->own;

    put_end(c, outcome);
    ask_finish(s, c, outcome, r->error);
    if (r->error == KV_EFENCED) {
        s->counts.leased_fenced += c->method != RPC_LOCK_KEEPALIVE;
        l->tokens[l->lock] = 0;
    } else if (r->error != 0) {
        return;
    } else if (c->method == RPC_KV_GET) {
        get_take(s, c, r);
    } else if (c->method == RPC_LOCK_ACQUIRE || c->method == RPC_LOCK_RELEASE) {
        lock_take(s, c, r);
    } else if (l->token != 0 && l->token <= KV_MAX(l->known.ended, l->known.cleared)) {
        judge_fail(&s->judge, JUDGE_LEASE,
                   "lock %u: %s accepts the lease %" PRIu64 " after its keys were gone",
                   l->lock, rpc_method_name(c->method), l->token);
    } else {
        s->counts.leased_puts += c->method != RPC_LOCK_KEEPALIVE && l->token != 0;
    }
}

static void leases_silence(struct sim *s, struct sim_client *c)
{
    put_end(c, LINEAR_UNKNOWN);
    ask_finish(s, c, LINEAR_UNKNOWN, 0);
}

/* Nobody renews a lease any more, so all leased keys must expire. */
static bool leases_are_over(struct sim *s, struct sim_client *c, const struct peace *p)
{
    const struct leaser *l = c->own;

    for (uint32_t i = 0; i < l->keys_count && tries_can_all_end(s, p); i++) {
        char name[ASK_NAME_BYTES];
        struct kv_bytes value;

        if (kinds_peek(s, p, key_name(c, i, name), &value) && value.len > 0 &&
            kv_get_u64le(value.data) != 0) {
            return false;
        }
    }
    return true;
}

static void leases_open(struct sim *s, struct sim_client *c)
{
    (void)s;
    c->own = kv_mem_zalloc(sizeof(struct leaser));
    KV_ASSERT(c->own != NULL);
}

const struct client_kind kind_cross_leases = {.open = leases_open,
                                              .choose = leases_choose,
                                              .answer = leases_answer,
                                              .silence = leases_silence,
                                              .is_over = leases_are_over};
