/* tests/sim/feed.c - appends sequential keys to a feed, and reads them. */
#include "tests/sim/feed.h"

#include <stdio.h>

#include "tests/sim/ask.h"

enum {
    FEED_PAGE = 32,
};

static const char feed_prefix[] = "{feed}q/";

void feed_ask(struct sim *s, struct sim_client *c, struct feed *f, struct buf *b)
{
    const struct rpc_txn_op add = {.verb = RPC_TXN_ADD,
                                   .key = kv_bytes_str(feed_prefix),
                                   .value = kv_bytes_str("1")};
    const struct rpc_txn_op both[] = {add, add};
    struct rpc_request q;
    struct buf packed;

    buf_init(&packed, 256);
    if (f->owed_count + 2 > FEED_OWED_MAX || ask_chance(c, 3)) {
        ask_begin(s, c, &q, RPC_KV_RANGE, LINEAR_READ);
        c->is_range = false; /* Not a range of the shared keys. */
        q.begin =
            f->offset[0] == '\0' ? add.key : kv_bytes(f->offset, strlen(f->offset) + 1);
        q.end = kv_bytes_str("{feed}q0");
        q.options.limit = FEED_PAGE;
        q.options.has |= RPC_OPT_BIT(RPC_OPT_limit);
    } else if (ask_chance(c, 2)) {
        ask_begin(s, c, &q, RPC_KV_ADD, LINEAR_ADD);
        q.key = add.key;
        q.value = add.value;
    } else {
        ask_begin(s, c, &q, RPC_KV_TXN, LINEAR_ADD);
        rpc_txn_encode(&packed, &(struct rpc_txn){.ops = {both}, .ops_count = {2}});
        q.txn_packed = buf_bytes(&packed);
    }
    c->op.key = ASK_OTHER_KEYS;
    ask_send(s, c, &q, b);
    buf_close(&packed);
}

static void key_copy(struct kv_bytes key, char out[FEED_KEY_BYTES])
{
    snprintf(out, FEED_KEY_BYTES, "%.*s", (int)key.len, (const char *)key.data);
}

static void take_added(struct sim *s, struct sim_client *c, struct feed *f,
                       struct kv_bytes key)
{
    if (kv_bytes_compare(key, kv_bytes_str(f->highest)) <= 0) {
        judge_fail(&s->judge, JUDGE_LINEAR,
                   "node %u: the new key %.*s does not sort after %s", c->node,
                   (int)key.len, (const char *)key.data, f->highest);
    }
    KV_ASSERT(f->owed_count < FEED_OWED_MAX);
    key_copy(key, f->highest);
    key_copy(key, f->owed[f->owed_count++]);
}

static void take_read(struct sim *s, struct sim_client *c, struct feed *f,
                      const struct rpc_reply *r)
{
    for (uint32_t i = 0; i < r->items.count; i++) {
        struct rpc_item item;

        rpc_reply_item_get(r, i, &item);
        key_copy(item.key, f->offset);
        if (f->owed_count > 0 && strcmp(f->owed[0], f->offset) == 0) {
            memmove(f->owed, f->owed + 1, --f->owed_count * sizeof f->owed[0]);
        }
    }
    if (strcmp(f->offset, f->highest) > 0) {
        memcpy(f->highest, f->offset, sizeof f->highest);
    }
    if (f->owed_count > 0 && (!r->more || strcmp(f->owed[0], f->offset) < 0)) {
        judge_fail(&s->judge, JUDGE_LINEAR, "node %u: a reader at %s has missed %s",
                   c->node, f->offset, f->owed[0]);
    }
}

void feed_take(struct sim *s, struct sim_client *c, struct feed *f,
               const struct rpc_reply *r)
{
    if (c->method == RPC_KV_RANGE) {
        take_read(s, c, f, r);
    } else if (c->method == RPC_KV_ADD) {
        take_added(s, c, f, r->value);
    }
    for (uint32_t i = 0; i < r->results.count; i++) {
        struct rpc_reply_op op;

        rpc_reply_result_get(r, i, &op);
        take_added(s, c, f, op.value);
    }
}
