/* tests/sim/cross_guards.c - transactions that hold a key without a gap while it
 * becomes due. progress.c bounds its expiry and the handover of its lock (45).
 *
 * One client takes a lock, which it never renews, and puts a guard key. The others send
 * transactions without pause until that key is gone or the lock is granted again. They
 * rest otherwise, which saves CPU time. */
#include <stdio.h>

#include "tests/sim/cross.h"

enum {
    GUARDS_TTL_MS = 200,   /* Of the lease and of the key. */
    GUARDS_EARLY_MS = 40,  /* The transactions begin so long before its end, */
    GUARDS_BUSY_MS = 5000, /* and go on for at most so long. */
    GUARDS_REST_MS = 2000,
    GUARDS_POLL_US = 20000,
    GUARDS_SALTS = 8, /* Names that are tried for a key in another group. */
};

#define GUARDS_LOCK kv_bytes_str("{gd}")
#define GUARDS_KEY  kv_bytes_str("{gd}guard")

/* ---- the holder ---- */

static bool holder_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct cross_guard *guard = &s->crossers->guard;
    char owner[ASK_NAME_BYTES];
    struct rpc_request q;

    if (s->healed || (guard->use == GUARD_EXPIRES && s->now_us < guard->until_us)) {
        return false;
    }
    ask_begin(s, c, &q, guard->is_granted ? RPC_KV_PUT : RPC_LOCK_ACQUIRE, LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS;
    q.options.ttl_ms = GUARDS_TTL_MS;
    if (guard->is_granted) {
        q.key = q.value = GUARDS_KEY;
        q.options.lease = (struct rpc_under){GUARDS_LOCK, guard->token};
        q.options.has |= guard->use == GUARD_EXPIRES ? RPC_OPT(ttl_ms) : RPC_OPT(lease);
    } else {
        snprintf(owner, sizeof owner, "gd-%u", c->msgid);
        q.key = GUARDS_LOCK;
        q.permits = 1;
        q.options.owner = kv_bytes_str(owner);
        q.options.wait_ms = GUARDS_BUSY_MS;
        q.options.has |= RPC_OPT(owner) | RPC_OPT(ttl_ms) | RPC_OPT(wait_ms);
    }
    guard->is_granted = false;
    ask_send(s, c, &q, b);
    return true;
}

static void holder_answer(struct sim *s, struct sim_client *c,
                          const struct rpc_reply *r)
{
    struct cross_guard *guard = &s->crossers->guard;

    ask_finish(s, c, cross_outcome(s, c, r), r->error);
    if (r->error != 0) {
        return;
    }
    c->wake_us = s->now_us;
    if (c->method == RPC_KV_PUT) {
        guard->from_us = s->now_us + (GUARDS_TTL_MS - GUARDS_EARLY_MS) * 1000;
        guard->until_us = guard->from_us + GUARDS_BUSY_MS * 1000;
    } else if (guard->until_us != 0) {
        s->counts.guards_passed += r->acquired;
        guard->until_us = 0;
        c->wake_us += GUARDS_REST_MS * 1000;
    } else if (r->acquired) {
        guard->is_granted = true;
        guard->token = r->lock_token;
        guard->use = (enum cross_guard_use)prng_below(&c->prng, GUARD_USES);
    }
}

const struct client_kind kind_cross_holder = {.choose = holder_choose,
                                              .answer = holder_answer};

/* ---- the transactions ---- */

static bool guarded_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    const struct cross_guard *guard = &s->crossers->guard;
    char own[ASK_NAME_BYTES], leased[ASK_NAME_BYTES];
    struct rpc_txn_op ops[2] = {{.verb = RPC_TXN_PUT}, {.verb = RPC_TXN_GET}};
    uint32_t salt = 0;
    struct rpc_request q;

    c->wake_us = s->healed ? 0 : s->now_us + 1 + prng_below(&c->prng, GUARDS_POLL_US);
    if (s->healed || s->now_us < guard->from_us || s->now_us >= guard->until_us) {
        return false;
    }
    ask_begin(s, c, &q, RPC_KV_TXN, LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS;
    /* The guard comes second, because the first key's group may lock nothing. */
    do {
        snprintf(own, sizeof own, "x-guarded-%u-%u", c->number, salt++);
    } while (salt < GUARDS_SALTS &&
             kinds_group_of(s, kv_bytes_str(own)) == kinds_group_of(s, GUARDS_KEY));
    ops[0].key = ops[0].value = kv_bytes_str(own);
    ops[1].key = GUARDS_KEY;
    if (guard->use == GUARD_FORMER_HOLDER) {
        snprintf(leased, sizeof leased, "{gd}%u", c->number);
        ops[1] = (struct rpc_txn_op){.verb = RPC_TXN_PUT,
                                     .key = kv_bytes_str(leased),
                                     .value = ops[0].value,
                                     .lease = {GUARDS_LOCK, guard->token}};
    } else if (ask_chance(c, 4)) {
        ops[1].verb = RPC_TXN_RANGE;
        ops[1].value = kv_bytes_str("{gd}h");
    }
    cross_send(s, c, &q, &(struct rpc_txn){.ops = {ops}, .ops_count = {2}}, b);
    return true;
}

static void guarded_answer(struct sim *s, struct sim_client *c,
                           const struct rpc_reply *r)
{
    struct cross_guard *guard = &s->crossers->guard;
    struct rpc_reply_op op;

    ask_finish(s, c, cross_outcome(s, c, r), r->error);
    if (r->error != 0 && r->error != KV_EFENCED) {
        c->wake_us = 0;
        return;
    }
    /* Clients that stay in step would leave gaps. */
    c->wake_us = s->now_us + prng_below(&c->prng, 1 + (s->now_us - c->op.call_us) / 4);
    if (r->error == 0 && guard->use == GUARD_EXPIRES && guard->until_us > s->now_us) {
        rpc_reply_result_get(r, 1, &op);
        if (!op.found && op.items.count == 0) {
            s->counts.guards_expired++;
            guard->until_us = s->now_us;
        }
    }
}

const struct client_kind kind_cross_guarded = {.choose = guarded_choose,
                                               .answer = guarded_answer};
