/* tests/sim/large.c - clients that put and get large values.
 *
 * A value is a number from s->next_value, repeated. The number goes into the history,
 * so the keys are checked for linearizability like the shared keys. */
#include <stdio.h>

#include "common/base/arena.h"
#include "tests/sim/ask.h"
#include "tests/sim/wan.h"

static bool large_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    uint32_t key = (uint32_t)prng_below(&c->prng, LARGE_KEYS);
    char name[ASK_NAME_BYTES];
    uint8_t *value = NULL;
    struct rpc_request q;

    if (ask_chance(c, 4)) {
        ask_begin(s, c, &q, RPC_KV_GET, LINEAR_READ);
    } else {
        ask_begin(s, c, &q, RPC_KV_PUT, LINEAR_WRITE);
        c->op.value = ++s->next_value;
        value = kv_mem_zalloc(s->swarm.value_bytes + 8);
        KV_ASSERT(value != NULL);
        for (uint32_t at = 0; at < s->swarm.value_bytes; at += 8) {
            kv_put_u64le(value + at, c->op.value);
        }
        q.value = kv_bytes(value, s->swarm.value_bytes);
    }
    snprintf(name, sizeof name, "large-%u", key);
    q.key = kv_bytes_str(name);
    c->op.key = s->swarm.keys + SIM_GROUPS_MAX + key;
    c->in_history = true;
    ask_send(s, c, &q, b);
    kv_mem_free(value);
    return true;
}

static void large_answer(struct sim *s, struct sim_client *c, const struct rpc_reply *r)
{
    if (r->error != 0) {
        ask_finish(s, c, ask_outcome(r->error), r->error);
        return;
    }
    if (c->method == RPC_KV_GET && r->found) {
        if (r->value.len != s->swarm.value_bytes ||
            memcmp(r->value.data, r->value.data + 8, r->value.len - 8) != 0) {
            sim_fail(s, "node %u returns a large value that nobody wrote", c->node);
            return;
        }
        c->op.value = kv_get_u64le(r->value.data);
        s->counts.large_gets++;
    }
    s->counts.large_puts += c->method == RPC_KV_PUT;
    ask_finish(s, c, LINEAR_OK, 0);
}

const struct client_kind kind_large = {.choose = large_choose, .answer = large_answer};
