/* tests/server/txn_test.h - builds transaction bodies item by item, as txn.h specifies.
 *
 * Threads: one. */
#ifndef KV_TESTS_SERVER_TXN_TEST_H
#define KV_TESTS_SERVER_TXN_TEST_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "server/apply/txn.h"

static inline struct rpc_txn_op op_on(enum rpc_txn_verb verb, const char *key,
                                      const char *value)
{
    return (struct rpc_txn_op){.verb = verb,
                               .key = kv_bytes_str(key),
                               .value = kv_bytes_str(value),
                               .delta = verb == RPC_TXN_INCR};
}

static inline struct rpc_txn_compare value_is(const char *key, const char *value)
{
    return (struct rpc_txn_compare){
        .what = RPC_TXN_VALUE, .key = kv_bytes_str(key), .value = kv_bytes_str(value)};
}

static inline uint8_t *body_put_compare(uint8_t *p, const struct rpc_txn_compare *c)
{
    p = fields_put_u8(fields_put_u8(p, c->what + 1), c->test + 1);
    p = fields_put_bytes(fields_put_u16(p, c->key.len), c->key);
    if (c->what == RPC_TXN_VALUE) {
        return fields_put_bytes(fields_put_u32(p, c->value.len), c->value);
    }
    return c->what == RPC_TXN_EXISTS ? fields_put_u8(p, c->exists)
                                     : fields_put_u64(p, c->rev);
}

static inline uint8_t *body_put_op(uint8_t *p, const struct rpc_txn_op *op)
{
    bool ends = op->verb == RPC_TXN_PUT && op->ttl_ms != 0;

    p = fields_put_u8(p, op->verb == RPC_TXN_ADD ? 7 : ends ? 6 : op->verb + 1);
    p = fields_put_bytes(fields_put_u16(p, op->key.len), op->key);
    if (ends || op->verb == RPC_TXN_ADD) {
        p = fields_put_u32(p, op->ttl_ms);
    }
    if (op->verb == RPC_TXN_PUT || op->verb == RPC_TXN_ADD) {
        return fields_put_bytes(fields_put_u32(p, op->value.len), op->value);
    }
    if (op->verb == RPC_TXN_RANGE) {
        p = fields_put_bytes(fields_put_u16(p, op->value.len), op->value);
        return fields_put_u32(p, op->limit);
    }
    return op->verb == RPC_TXN_INCR ? fields_put_u64(p, (uint64_t)op->delta) : p;
}

/* `room` is large enough. */
static inline struct kv_bytes body_of(const struct rpc_txn *txn, uint8_t *room)
{
    uint8_t *p = fields_put_u8(room, txn->compares_count);

    p = fields_put_u8(fields_put_u8(p, txn->ops_count[0]), txn->ops_count[1]);
    for (uint32_t i = 0; i < txn->compares_count; i++) {
        p = body_put_compare(p, &txn->compares[i]);
    }
    for (int list = 0; list < 2; list++) {
        for (uint32_t i = 0; i < txn->ops_count[list]; i++) {
            p = body_put_op(p, &txn->ops[list][i]);
        }
    }
    assert_true(txn_is_valid(kv_bytes(room, (size_t)(p - room))));
    return kv_bytes(room, (size_t)(p - room));
}

/* A transaction without compares, with `ops` as its `then` branch. */
static inline struct kv_bytes body_of_ops(const struct rpc_txn_op *ops, uint32_t count,
                                          uint8_t *room)
{
    return body_of(&(struct rpc_txn){NULL, {ops, NULL}, 0, {count, 0}}, room);
}

static inline void expect_bytes(struct kv_bytes got, const char *want)
{
    assert_int_equal(got.len, strlen(want));
    assert_memory_equal(got.data, want, got.len);
}

#endif
